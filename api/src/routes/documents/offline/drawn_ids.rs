//! Ids that clients have drawn for new documents, where the cluster numbers them. It remembers
//! which document each stands for: later changes may name it, the fields of other documents may
//! refer to it, and the response to the first may be lost.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use aerodb_engine::StateView;
use aerodb_engine::credential::AccessOperation;
use aerodb_engine::decide::{is_placeholder_id, take_free_ids, take_ids, taken_ids};
use aerodb_engine::json::Value;
use aerodb_engine::prepare::{SystemCollection, SystemWrite};
use aerodb_proto as proto;
use aerodb_raft::ReadConsistency;
use proto::command::Op;
use serde::{Deserialize, Serialize};

use super::client_record::{ClientRecord, record_id};
use aerodb_api_core::access::{TypedCollection, check_open};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};

/// Given ids by the digest of caller, collection and drawn id. They go when `expires_at` is over.
pub(crate) const GIVEN_IDS: SystemCollection = SystemCollection {
    name: "_offline_ids",
    indexes: &[r#"{"name":"expiry","fields":["expires_at"],"ttl_seconds":0}"#],
    history_seconds: 0,
};

/// Takes the place of the collection in a second record of each id, which fields are resolved by. A
/// field need not declare which collection it refers to. Anonymous callers have no such record:
/// they share one ID, so each could have the values in the others' fields replaced.
const ANY_COLLECTION: &str = "*";

/// What a drawn id stands for. It is written once, with the document.
#[derive(Debug, Deserialize, Serialize)]
pub(super) struct GivenId {
    /// The id of the document.
    given: String,
    /// The key of the change that has inserted it.
    change_key: String,
    expires_at: String,
    /// The revision of that change.
    #[serde(rename = "_revision", default, skip_serializing)]
    revision: u64,
}

/// The drawn ids of a push.
#[derive(Default)]
pub(super) struct DrawnIds {
    /// All that its operations name; none where ids are texts.
    drawn: Vec<String>,
    /// What is known of them.
    given: HashMap<String, GivenId>,
    /// Numbers for new documents that are not written yet.
    taken: HashMap<String, String>,
    /// The ids that earlier pushes to any collection have given to those in its fields.
    referenced: HashMap<String, String>,
}

impl DrawnIds {
    /// Those that the operations of `changes` name.
    pub(super) fn of(changes: &[Value]) -> Self {
        let operations = changes.iter().filter_map(Value::as_array).flatten();
        let drawn = operations.filter_map(drawn_id).map(str::to_owned).collect();
        Self { drawn, ..Self::default() }
    }

    /// Reads what they stand for.
    pub(super) fn read(
        &mut self,
        view: &StateView,
        caller: &Caller,
        collection: &str,
    ) -> Result<(), Problem> {
        for drawn in &self.drawn {
            if let Some(given) = GIVEN_IDS.get(view, &record_id(caller, collection, drawn))? {
                self.given.insert(drawn.clone(), given);
            }
        }
        Ok(())
    }

    /// Reads what the drawn ids in the fields of `changes` stand for.
    pub(super) fn read_referenced(
        &mut self,
        view: &StateView,
        caller: &Caller,
        changes: &mut [Value],
    ) -> Result<(), Problem> {
        if caller.is_anonymous() {
            return Ok(());
        }
        let mut candidates = BTreeSet::new();
        for operations in changes {
            visit_field_ids(operations, &mut |id| {
                candidates.insert(id.clone());
            });
        }
        for drawn in candidates {
            let found: Option<GivenId> =
                GIVEN_IDS.get(view, &record_id(caller, ANY_COLLECTION, &drawn))?;
            self.referenced.extend(found.map(|id| (drawn, id.given)));
        }
        Ok(())
    }

    /// Replaces the drawn ids in the fields of a change that inserts `inserted`.
    pub(super) fn replace_referenced(&self, operations: &mut Value, inserted: &[String]) {
        visit_field_ids(operations, &mut |id| {
            // A number that a later change has taken is not final, because that change can fail.
            let is_own = self.given.contains_key(id.as_str()) || inserted.contains(id);
            let given =
                if is_own { self.document_id(id) } else { self.referenced.get(id.as_str()) };
            if let Some(given) = given {
                id.clone_from(given);
            }
        });
    }

    /// Takes numbers for the documents that `changes` insert, but those that have one.
    pub(super) async fn take_numbers(
        &mut self,
        state: &ApiState,
        caller: &Caller,
        collection: &proto::Collection,
        changes: &[Value],
    ) -> Result<(), Problem> {
        let mut new: Vec<String> = changes.iter().flat_map(inserted_ids).collect();
        new.retain(|drawn| !self.given.contains_key(drawn));
        if new.is_empty() {
            return Ok(());
        }
        match check_open(state, caller, &collection.name, &[AccessOperation::Insert]).await {
            Ok(()) => {}
            Err(problem) if problem.code() == Code::RateLimited => return Err(problem),
            // A caller without the right to insert is refused later, and uses up no numbers.
            Err(_) => return Ok(()),
        }
        let count = new.len() as u64;
        let op = Some(Op::System(take_ids(collection.id, count)));
        let outcome = state.submit(caller, proto::Command { op, ..Default::default() }).await?;
        let taken = match &outcome.result {
            Some(proto::outcome::Result::Transacted(taken)) => taken_ids(taken, count),
            _ => None,
        };
        let mut taken = taken.ok_or_else(report_failed_allocation)?;
        if collection.sql_table.is_some() {
            taken = replace_used_ids(state, caller, collection, &taken).await?;
        }
        self.taken = new.into_iter().zip(taken).collect();
        Ok(())
    }

    /// The id of the document that `drawn` stands for.
    pub(super) fn document_id(&self, drawn: &str) -> Option<&String> {
        self.given.get(drawn).map(|id| &id.given).or_else(|| self.taken.get(drawn))
    }

    /// The revision of the change with this key, if it has inserted documents: under another name
    /// of the client, if its record does not tell.
    pub(super) fn revision_of(&self, change_key: &str) -> Option<u64> {
        self.given.values().find(|id| id.change_key == change_key).map(|id| id.revision)
    }

    /// The ids of new documents, for an answer.
    pub(super) fn given_ids(&self, inserted: &[String]) -> Option<BTreeMap<String, String>> {
        let given = |drawn: &String| Some((drawn.clone(), self.given.get(drawn)?.given.clone()));
        let ids: BTreeMap<_, _> = inserted.iter().filter_map(given).collect();
        (!ids.is_empty()).then_some(ids)
    }

    /// What is to be remembered of a change that inserts `inserted`, as long as `record` is.
    pub(super) fn to_remember(
        &self,
        inserted: &[String],
        record: &ClientRecord,
    ) -> BTreeMap<String, GivenId> {
        let new = inserted.iter().filter(|drawn| !self.given.contains_key(*drawn));
        let remembered = new.filter_map(|drawn| {
            let id = GivenId {
                given: self.taken.get(drawn)?.clone(),
                change_key: record.accepted_key.clone(),
                expires_at: record.expires_at.clone(),
                revision: 0,
            };
            Some((drawn.clone(), id))
        });
        remembered.collect()
    }

    /// Notes that these were written at `revision`.
    pub(super) fn remember(&mut self, ids: BTreeMap<String, GivenId>, revision: u64) {
        let written = ids.into_iter().map(|(drawn, id)| (drawn, GivenId { revision, ..id }));
        self.given.extend(written);
    }
}

fn report_failed_allocation() -> Problem {
    Problem::new(Code::Overloaded, "failed to allocate document IDs: retry the push")
}

/// Replaces the `reserved` IDs that rows already have as explicit keys. Inserting one would be
/// refused, and the client would lose its change.
async fn replace_used_ids(
    state: &ApiState,
    caller: &Caller,
    collection: &proto::Collection,
    reserved: &[String],
) -> Result<Vec<String>, Problem> {
    let (view, _) = state.read(caller, ReadConsistency::Linearizable).await?;
    let mut ids = Vec::with_capacity(reserved.len());
    for id in reserved {
        if view.get(collection, id)?.is_none() {
            ids.push(id.clone());
        }
    }
    if ids.len() == reserved.len() {
        return Ok(ids);
    }
    let reservation = take_free_ids(&view, collection, reserved.len() - ids.len())?;
    drop(view);
    ids.extend(reservation.ids);
    let op = Some(Op::System(reservation.write));
    match state.submit(caller, proto::Command { op, ..Default::default() }).await {
        Ok(_) => Ok(ids),
        Err(problem) if problem.code() == Code::Conflict => Err(report_failed_allocation()),
        Err(problem) => Err(problem),
    }
}

/// `write`, which remembers `ids` as well.
pub(super) fn remembering(
    mut write: SystemWrite,
    ids: &BTreeMap<String, GivenId>,
    caller: &Caller,
    collection: &str,
) -> Result<SystemWrite, Problem> {
    for (drawn, id) in ids {
        write = write.insert(&GIVEN_IDS, &record_id(caller, collection, drawn), id)?;
        if !caller.is_anonymous() {
            write = write.put(&GIVEN_IDS, &record_id(caller, ANY_COLLECTION, drawn), id)?;
        }
    }
    Ok(write)
}

/// The ids that the client has drawn for documents that `operations` insert.
pub(super) fn inserted_ids(operations: &Value) -> Vec<String> {
    let is_insert =
        |operation: &&Value| operation.get("op").and_then(Value::as_str) == Some("insert");
    let inserts = operations.as_array().unwrap_or_default().iter().filter(is_insert);
    inserts.filter_map(drawn_id).map(str::to_owned).collect()
}

/// Whether the counter of `collection` fills a `GENERATED ALWAYS AS IDENTITY` key.
pub(super) fn has_counted_identity(catalog: &aerodb_engine::Catalog, collection: &str) -> bool {
    let table = catalog.get(collection).and_then(|found| found.sql_table.as_ref());
    let mut columns = table.into_iter().flat_map(|table| &table.columns);
    columns.any(|it| it.source() == proto::SqlColumnSource::Identity && it.expression.is_empty())
}

fn drawn_id(operation: &Value) -> Option<&str> {
    let id = operation.get("id").or_else(|| operation.get("document")?.get("id"))?;
    id.as_str().filter(|id| is_placeholder_id(id))
}

/// Calls `visit` with each string that can be a drawn id in the fields that `operations` write.
fn visit_field_ids(operations: &mut Value, visit: &mut dyn FnMut(&mut String)) {
    let Value::Array(operations) = operations else { return };
    for operation in operations {
        let Value::Object(members) = operation else { continue };
        for (name, written) in members {
            if let ("document" | "patch", Value::Object(fields)) = (name.as_str(), written) {
                for (_, value) in fields.iter_mut().filter(|(name, _)| name != "id") {
                    visit_ids(value, visit);
                }
            }
        }
    }
}

fn visit_ids(value: &mut Value, visit: &mut dyn FnMut(&mut String)) {
    match value {
        Value::String(id) if is_placeholder_id(id) => visit(id),
        Value::Array(items) => items.iter_mut().for_each(|item| visit_ids(item, visit)),
        Value::Object(members) => members.iter_mut().for_each(|(_, it)| visit_ids(it, visit)),
        _ => {}
    }
}
