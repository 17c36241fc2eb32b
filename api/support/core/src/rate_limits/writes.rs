//! Counts the operations that a command performs on each collection.

use std::collections::HashMap;

use aerodb_engine::credential::AccessOperation::{self, Delete, Insert, Select, Update};
use aerodb_proto as proto;
use proto::command::Op;
use proto::operation::Action;
use proto::precondition::Kind as Condition;

/// The operations that a write may perform: an upsert is an insert or an update.
type Operations = &'static [AccessOperation];

/// Numbers of documents, by collection and operations.
type OperationCounts<'a> = HashMap<(&'a str, Operations), u64>;

/// Counts the documents that `op` names. A write by filter names none, and counts as one.
pub(super) fn count_operations(op: &Op) -> OperationCounts<'_> {
    let (collection, operations, count): (&str, Operations, usize) = match op {
        Op::Insert(insert) => (insert.collection.as_str(), &[Insert], insert.documents.len()),
        Op::Upsert(insert) => {
            (insert.collection.as_str(), &[Insert, Update], insert.documents.len())
        }
        Op::Put(put) => (put.collection.as_str(), upsert_operations(&put.preconditions), 1),
        Op::Patch(patch) => (patch.collection.as_str(), &[Update], 1),
        Op::PatchOrCreate(patch) => {
            (patch.collection.as_str(), upsert_operations(&patch.preconditions), 1)
        }
        Op::Delete(delete) => (delete.collection.as_str(), &[Delete], 1),
        Op::Bulk(bulk) if matches!(bulk.action, Some(proto::bulk_write::Action::Delete(_))) => {
            (bulk.collection.as_str(), &[Delete], 1)
        }
        Op::Bulk(bulk) => (bulk.collection.as_str(), &[Update], 1),
        Op::Transaction(transaction) => return count_transaction(transaction),
        // Offline sync writes the caller's documents together with system documents.
        Op::System(write) => {
            return write.transaction.as_ref().map(count_transaction).unwrap_or_default();
        }
        _ => return HashMap::new(),
    };
    HashMap::from([((collection, operations), count as u64)])
}

fn count_transaction(transaction: &proto::Transaction) -> OperationCounts<'_> {
    let mut counts = OperationCounts::new();
    for operation in &transaction.operations {
        // System collections are not counted.
        if operation.collection.starts_with('_') {
            continue;
        }
        let operations: Operations = match &operation.action {
            Some(Action::Insert(_)) => &[Insert],
            Some(Action::Put(_) | Action::PatchOrCreate(_)) => {
                upsert_operations(&operation.preconditions)
            }
            Some(Action::Patch(_)) => &[Update],
            Some(Action::Delete(_)) => &[Delete],
            Some(Action::Get(_)) | None => &[Select],
        };
        *counts.entry((operation.collection.as_str(), operations)).or_default() += 1;
    }
    counts
}

/// A write that requires a revision cannot insert.
fn upsert_operations(preconditions: &[proto::Precondition]) -> Operations {
    let needs_document = |condition: &proto::Precondition| {
        matches!(condition.kind, Some(Condition::IfRevision(1..)))
    };
    if preconditions.iter().any(needs_document) { &[Update] } else { &[Insert, Update] }
}
