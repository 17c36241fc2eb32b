//! Operations as a node hands them to the leader.

use aerodb_engine::{Limits, prepare};
use aerodb_proto as proto;
use proto::command::Op as Wire;
use proto::operation::Action;

use crate::check::model::catalog::OracleIndex;
use crate::check::model::{
    OracleFields, SimOperation, SimPrecondition, SimStepAction, SimTransactionStep,
};
use crate::node::SERVICE_KEY;

/// The command that asks for `op`.
pub(super) fn command(
    op: &SimOperation,
    idempotency: Option<proto::IdempotencyKey>,
) -> proto::Command {
    let wire = match op {
        SimOperation::Create { name, retention_seconds } => {
            Wire::CreateCollection(proto::CreateCollection {
                name: name.clone(),
                history_retention_seconds: *retention_seconds,
                ..Default::default()
            })
        }
        SimOperation::Insert { collection, documents } => Wire::Insert(proto::InsertDocuments {
            collection: collection.clone(),
            documents: documents.iter().map(|(id, fields)| document(id, fields)).collect(),
            many: true,
            ..Default::default()
        }),
        SimOperation::Put { collection, id, fields, pre } => Wire::Put(proto::PutDocument {
            collection: collection.clone(),
            document: Some(document(id, fields)),
            preconditions: preconditions(*pre),
            ..Default::default()
        }),
        SimOperation::Patch { collection, id, changes, pre } => Wire::Patch(proto::PatchDocument {
            collection: collection.clone(),
            id: id.clone(),
            patch: patch(id, &json(changes)),
            preconditions: preconditions(*pre),
        }),
        SimOperation::Delete { collection, id, pre } => Wire::Delete(proto::DeleteDocument {
            collection: collection.clone(),
            id: id.clone(),
            preconditions: preconditions(*pre),
        }),
        SimOperation::Transact { steps, read_revision } => Wire::Transaction(proto::Transaction {
            operations: steps.iter().map(operation).collect(),
            read_revision: *read_revision,
            ..Default::default()
        }),
        SimOperation::CreateIndex { collection, index } => Wire::CreateIndex(proto::CreateIndex {
            collection: collection.clone(),
            index: prepared(index),
        }),
        SimOperation::DropIndex { collection, name } => {
            Wire::DropIndex(proto::DropIndex { collection: collection.clone(), name: name.clone() })
        }
    };
    wrap_operation(wire, idempotency)
}

/// The command in which the service key asks for `wire`.
pub(super) fn wrap_operation(
    wire: Wire,
    idempotency: Option<proto::IdempotencyKey>,
) -> proto::Command {
    let caller = Some(proto::Caller {
        key_id: aerodb_engine::view::api_key_id(SERVICE_KEY),
        ..Default::default()
    });
    proto::Command { caller, idempotency, op: Some(wire), ..Default::default() }
}

fn preconditions(pre: SimPrecondition) -> Vec<proto::Precondition> {
    use proto::precondition::Kind;
    let kind = match pre {
        SimPrecondition::Any => return Vec::new(),
        SimPrecondition::Revision(revision) => Kind::IfRevision(revision),
        SimPrecondition::Exists => Kind::IfExists(true),
        SimPrecondition::Absent => Kind::IfAbsent(true),
    };
    vec![proto::Precondition { kind: Some(kind) }]
}

fn operation(
    SimTransactionStep { collection, id, pre, act }: &SimTransactionStep,
) -> proto::Operation {
    let action = match act {
        SimStepAction::Insert(fields) => Action::Insert(document(id, fields).fields),
        SimStepAction::Put(fields) => Action::Put(document(id, fields).fields),
        SimStepAction::Patch(changes) => Action::Patch(patch(id, &json(changes))),
        SimStepAction::Append(field, value) => {
            let update = serde_json::json!({ "$push": { field: value } });
            Action::Patch(patch(id, update.to_string().as_bytes()))
        }
        SimStepAction::Delete => Action::Delete(true),
        SimStepAction::Get => Action::Get(true),
    };
    let preconditions = preconditions(*pre);
    proto::Operation {
        collection: collection.clone(),
        id: id.clone(),
        preconditions,
        action: Some(action),
    }
}

fn prepared(index: &OracleIndex) -> Option<proto::Index> {
    let order = |descending: &bool| if *descending { "desc" } else { "asc" };
    let fields =
        index.fields.iter().map(|(path, d)| serde_json::json!({ "path": path, "order": order(d) }));
    let fields: Vec<_> = fields.collect();
    let filter = index.least.map(|least| serde_json::json!({ "a": { "$gte": least } }));
    let mut body = serde_json::json!({ "name": index.name, "fields": fields, "unique": index.unique, "filter": filter });
    if let Some(seconds) = index.ttl_seconds {
        body["ttl_seconds"] = seconds.into();
    }
    prepare::index(body.to_string().as_bytes(), &Limits::default()).ok()
}

/// As a node prepares a document that it is sent. Ours are always sound.
fn document(id: &str, fields: &OracleFields) -> proto::NewDocument {
    prepare::put(id, &json(fields), &Limits::default()).unwrap_or_default()
}

fn patch(id: &str, json: &[u8]) -> bytes::Bytes {
    prepare::patch(id, json, &Limits::default()).unwrap_or_default()
}

/// Fields as a body. Whole numbers and lists of them always have one.
fn json(fields: &impl serde::Serialize) -> Vec<u8> {
    serde_json::to_vec(fields).unwrap_or_default()
}
