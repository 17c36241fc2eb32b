//! Converts operations of the naive model into commands.

use aerodb_model::{
    DocumentAction, DocumentOperation, DocumentPrecondition, ModelOperation, pieces,
};
use aerodb_proto as proto;
use proto::Command;
use proto::precondition::Kind;
use serde_json::Value;

use super::{
    TestLeader, create, create_index, delete, drop, drop_index, insert, patch, patch_or_create,
    put, set_schema, transact, upsert, when,
};

/// The command for `op`, in collections whose names start with `prefix`. Returns `None` for a bulk
/// write to a missing collection, which fails in its search, before there is a command.
pub(crate) fn command_of(
    leader: &TestLeader,
    op: &ModelOperation,
    prefix: &str,
) -> Option<Command> {
    let revision = leader.node.view().revision();
    let of = |name: &str| format!("{prefix}{name}");
    Some(match op {
        ModelOperation::Create(name) => create(&of(name)),
        ModelOperation::Drop(name) => drop(&of(name)),
        ModelOperation::CreateIndex(name, index) => {
            create_index(&of(name), &index.body().to_string())
        }
        ModelOperation::DropIndex(name, index) => drop_index(&of(name), index),
        ModelOperation::SetSchema(name, schema, validation) => {
            let validation = match *validation {
                "warn" => proto::Validation::Warn,
                _ => proto::Validation::Strict,
            };
            let schema = schema.as_ref().map_or("none".to_owned(), Value::to_string);
            set_schema(&of(name), &schema, validation)
        }
        ModelOperation::Insert(name, documents) => insert(&of(name), &array(documents)),
        ModelOperation::Upsert(name, documents) => upsert(&of(name), &array(documents)),
        ModelOperation::One(step) => one(step, &of(&step.collection), revision),
        ModelOperation::Bulk(name, filter, change, max) => {
            leader.node.view().collection(&of(name))?;
            let change = change.as_ref().map(Value::to_string);
            let mut command = leader.bulk(&of(name), &filter.to_string(), change.as_deref());
            if let Some(proto::command::Op::Bulk(bulk)) = &mut command.op {
                bulk.max_affected = max.unwrap_or(0);
            }
            command
        }
        ModelOperation::Transact(steps, read_back) => {
            transact(&pieces::transaction(steps, *read_back, prefix, revision).to_string())
        }
    })
}

fn array(documents: &[(String, Value)]) -> String {
    Value::Array(documents.iter().map(|(id, fields)| pieces::document(id, fields)).collect())
        .to_string()
}

fn one(
    DocumentOperation { id, condition, action: what, .. }: &DocumentOperation,
    name: &str,
    revision: u64,
) -> Command {
    let command = match what {
        DocumentAction::Put(fields) => put(name, id, &fields.to_string()),
        DocumentAction::Patch(change) => patch(name, id, &change.to_string()),
        DocumentAction::PatchOrCreate(change) => patch_or_create(name, id, &change.to_string()),
        DocumentAction::Delete => delete(name, id),
        other => panic!("{other:?} is no operation by itself"),
    };
    match condition {
        None => command,
        Some(DocumentPrecondition::Exists) => when(command, Kind::IfExists(true)),
        Some(DocumentPrecondition::Absent) => when(command, Kind::IfAbsent(true)),
        Some(DocumentPrecondition::Revision(back)) => {
            when(command, Kind::IfRevision(pieces::before(revision, *back)))
        }
        Some(DocumentPrecondition::Matches(_)) => {
            panic!("only a transaction has a filter as a condition")
        }
    }
}
