//! Checks the `large` workload against the committed log. Each revision must have the effects of
//! running one request on the revision before it, and every response must match the log.

use std::collections::BTreeMap;

use aerodb_engine::LogRenderer;
use aerodb_proto as proto;
use proto::effect::Kind;
use proto::hidden_batch::Action;
use proto::outcome::Result as OutcomeResult;
use serde_json::{Value, json};

use super::canon::CommittedHistory;
use super::observed_history::ObservedWriteEnd;

/// The collection whose deletes cascade.
pub const PARENTS: &str = "parents";
/// The collection whose field `parent` references [`PARENTS`].
pub const CHILDREN: &str = "children";
/// The workload's collections, in the order of their creation. The reference model ignores them.
pub const COLLECTIONS: [&str; 2] = [PARENTS, CHILDREN];
/// The documents that a write can change without running on the worker.
pub const INLINE_DOCUMENTS_MAX: usize = 3;

/// The refusals that do not depend on the documents. They guarantee that nothing has changed.
const TRANSIENT_CODES: [&str; 3] = ["rate_limited", "prepared_too_early", "idempotency_full"];

/// The children whose field has a value.
pub type ChildFilter = (&'static str, Value);

/// A write of the workload. It stores its request's token in the field `mark`.
#[derive(Clone, Debug)]
pub enum FamilyOperation {
    /// Creates or replaces the parent with this ID.
    PutParent(String),
    /// Deletes the parent with this ID, and its children.
    DeleteParent(String),
    /// Inserts children of this parent, each with an ID and a group.
    InsertChildren(String, Vec<(String, u64)>),
    /// Moves the child with this ID to a group.
    MoveChild(String, u64),
    /// Updates children by filter.
    MarkChildren(ChildFilter),
    /// Deletes children by filter.
    DeleteChildren(ChildFilter),
}

/// One request, with all its retries.
#[derive(Clone, Debug)]
pub struct ObservedFamilyWrite {
    /// Identifies the request.
    pub token: String,
    /// What it asked for.
    pub op: FamilyOperation,
    /// The highest revision that any client had seen before the request.
    pub floor: u64,
    /// How it ended.
    pub end: ObservedWriteEnd,
}

/// A collection and an ID.
type DocumentKey = (&'static str, String);
/// The fields of each document, without its system fields.
type FamilyDocuments = BTreeMap<DocumentKey, Value>;
/// The new fields of each changed document; `None` if it is deleted.
type FamilyChanges = BTreeMap<DocumentKey, Option<Value>>;

/// Returns the first violation.
pub fn find_violation(
    canon: &CommittedHistory,
    requests: &[ObservedFamilyWrite],
) -> Option<String> {
    read_changes(canon).and_then(|log| check_requests(&log, requests)).err()
}

/// The effects of the batches since each collection's last mark, with their revisions.
type HiddenEffects = BTreeMap<u32, Vec<(u64, proto::Effect)>>;

/// The effects that become visible at `revision`, each with the revision that has stored it. A
/// large write reverts either all of its batches or none.
fn list_visible_effects(
    canon: &CommittedHistory,
    revision: u64,
    hidden: &mut HiddenEffects,
) -> Vec<(u64, proto::Effect)> {
    let mut visible = Vec::new();
    for effect in canon.effects(revision).iter().flat_map(|effects| &effects.effects) {
        match &effect.kind {
            Some(Kind::HiddenBatch(batch)) => {
                let stored = hidden.entry(batch.collection_id).or_default();
                if let Some(Action::Write(writes)) = &batch.action {
                    stored.extend(writes.effects.iter().map(|it| (revision, it.clone())));
                } else {
                    stored.clear();
                }
            }
            Some(Kind::CommitHidden(id)) => visible.extend(hidden.remove(id).unwrap_or_default()),
            _ => visible.push((revision, effect.clone())),
        }
    }
    visible
}

/// The changes of each revision that has written the workload's collections.
fn read_changes(canon: &CommittedHistory) -> Result<BTreeMap<u64, FamilyChanges>, String> {
    let mut log: BTreeMap<u64, FamilyChanges> = BTreeMap::new();
    let mut names: BTreeMap<u32, &'static str> = BTreeMap::new();
    let mut created_at: BTreeMap<DocumentKey, Value> = BTreeMap::new();
    let mut hidden = HiddenEffects::new();
    let mut renderer = LogRenderer::default();
    for revision in 1..=canon.revision() {
        for (written_at, effect) in list_visible_effects(canon, revision, &mut hidden) {
            let (collection, id, body) = match &effect.kind {
                Some(Kind::CreateCollection(created)) => {
                    let name = COLLECTIONS.into_iter().find(|name| *name == created.name);
                    names.extend(name.map(|name| (created.id, name)));
                    continue;
                }
                Some(Kind::PutDoc(put)) => {
                    let body = renderer.render(put, written_at).map_err(|e| e.to_string())?;
                    (put.collection_id, &put.id, Some(body))
                }
                Some(Kind::DeleteDoc(delete)) => (delete.collection_id, &delete.id, None),
                _ => continue,
            };
            let Some(name) = names.get(&collection) else { continue };
            let key: DocumentKey = (*name, String::from_utf8_lossy(id).into_owned());
            let Some(body) = body else {
                created_at.remove(&key);
                log.entry(revision).or_default().insert(key, None);
                continue;
            };
            let mut document: Value = serde_json::from_slice(&body).unwrap_or_default();
            // The commit of a large write replaces the revision and the time in its documents.
            let created = document["_created_at"].clone();
            let earlier = created_at.insert(key.clone(), created.clone());
            if document["_revision"] != written_at || earlier.is_some_and(|it| it != created) {
                return Err(format!("revision {revision} wrote wrong system fields: {document}"));
            }
            if let Some(fields) = document.as_object_mut() {
                fields.retain(|name, _| name != "id" && !name.starts_with('_'));
            }
            log.entry(revision).or_default().insert(key, Some(document));
        }
    }
    Ok(log)
}

fn check_requests(
    log: &BTreeMap<u64, FamilyChanges>,
    requests: &[ObservedFamilyWrite],
) -> Result<(), String> {
    let mut documents = FamilyDocuments::new();
    let mut states = BTreeMap::from([(0_u64, documents.clone())]);
    for (&revision, changes) in log {
        let mut candidates = requests.iter().filter(|request| request.may_have_written(revision));
        if !candidates.any(|request| request.predict(&documents).as_ref() == Ok(changes)) {
            return Err(format!(
                "revision {revision} is not serializable: no request changes {documents:?} by \
                 {changes:?}"
            ));
        }
        for (key, fields) in changes {
            match fields {
                Some(fields) => documents.insert(key.clone(), fields.clone()),
                None => documents.remove(key),
            };
        }
        states.insert(revision, documents.clone());
    }
    for request in requests {
        let ObservedWriteEnd::Answered(outcome) = &request.end else { continue };
        let read_at = outcome.revision.saturating_sub(u64::from(outcome.changed));
        let before = states.range(..=read_at).next_back().map_or(&documents, |(_, state)| state);
        let expected = request.predict(before);
        if read_at < request.floor || !matches_outcome(outcome, &expected, log) {
            return Err(format!("{request:?} should have had the result {expected:?}"));
        }
    }
    Ok(())
}

fn matches_outcome(
    outcome: &proto::Outcome,
    expected: &Result<FamilyChanges, &'static str>,
    log: &BTreeMap<u64, FamilyChanges>,
) -> bool {
    match (&outcome.result, expected) {
        (Some(OutcomeResult::Refusal(refusal)), _) => {
            let code = refusal.code.as_str();
            TRANSIENT_CODES.contains(&code) || matches!(expected, Err(it) if *it == code)
        }
        (_, Err(_)) => false,
        (Some(OutcomeResult::Affected(it)), Ok(changes)) if it.matched != changes.len() as u64 => {
            false
        }
        (_, Ok(changes)) if outcome.changed => log.get(&outcome.revision) == Some(changes),
        (_, Ok(changes)) => changes.is_empty(),
    }
}

impl ObservedFamilyWrite {
    fn may_have_written(&self, revision: u64) -> bool {
        match &self.end {
            ObservedWriteEnd::Answered(outcome) => outcome.changed && outcome.revision == revision,
            ObservedWriteEnd::Nothing => false,
            ObservedWriteEnd::Unknown => self.floor < revision,
        }
    }

    /// What the request changes in `documents`, or the code of its refusal.
    fn predict(&self, documents: &FamilyDocuments) -> Result<FamilyChanges, &'static str> {
        let mark = |fields: &Value| {
            let mut fields = fields.clone();
            fields["mark"] = json!(self.token);
            Some(fields)
        };
        let mut changes = FamilyChanges::new();
        match &self.op {
            FamilyOperation::PutParent(id) => {
                changes.insert((PARENTS, id.clone()), mark(&json!({})));
            }
            FamilyOperation::DeleteParent(id) => {
                documents.get(&(PARENTS, id.clone())).ok_or("not_found")?;
                changes.insert((PARENTS, id.clone()), None);
                let children = find_children(documents, &("parent", json!(id)));
                changes.extend(children.into_keys().map(|key| (key, None)));
            }
            FamilyOperation::InsertChildren(parent, children) => {
                documents.get(&(PARENTS, parent.clone())).ok_or("reference_violation")?;
                for (id, group) in children {
                    let fields = json!({ "parent": parent, "group": group });
                    changes.insert((CHILDREN, id.clone()), mark(&fields));
                }
            }
            FamilyOperation::MoveChild(id, group) => {
                let key = (CHILDREN, id.clone());
                let mut fields = documents.get(&key).ok_or("not_found")?.clone();
                fields["group"] = json!(group);
                changes.insert(key, mark(&fields));
            }
            FamilyOperation::MarkChildren(filter) => {
                let children = find_children(documents, filter);
                changes.extend(children.into_iter().map(|(key, fields)| (key, mark(&fields))));
            }
            FamilyOperation::DeleteChildren(filter) => {
                let children = find_children(documents, filter);
                changes.extend(children.into_keys().map(|key| (key, None)));
            }
        }
        Ok(changes)
    }
}

fn find_children(documents: &FamilyDocuments, (field, value): &ChildFilter) -> FamilyDocuments {
    let mut children = documents.clone();
    children.retain(|(collection, _), fields| *collection == CHILDREN && fields[*field] == *value);
    children
}

#[cfg(test)]
mod tests {
    use super::*;

    fn respond(revision: u64, code: Option<&str>) -> ObservedWriteEnd {
        let refusal = code.map(|code| proto::Refusal { code: code.into(), ..Default::default() });
        let (changed, result) = (code.is_none(), refusal.map(OutcomeResult::Refusal));
        let outcome = proto::Outcome { revision, changed, result, ..Default::default() };
        ObservedWriteEnd::Answered(outcome)
    }

    /// Checks a log that creates the parent `p` and its children `a` and `b`, and whose revision 3
    /// deletes the documents `deleted`.
    fn accepts(op: FamilyOperation, end: ObservedWriteEnd, deleted: &[&str]) -> bool {
        let key = |id: &str| (if id == "p" { PARENTS } else { CHILDREN }, id.to_owned());
        let child = Some(json!({ "parent": "p", "group": 0, "mark": "t" }));
        let mut log = BTreeMap::from([
            (1, FamilyChanges::from([(key("p"), Some(json!({ "mark": "t" })))])),
            (2, FamilyChanges::from([(key("a"), child.clone()), (key("b"), child)])),
        ]);
        for &id in deleted {
            log.entry(3).or_default().insert(key(id), None);
        }
        let request = |op, floor, end| ObservedFamilyWrite { token: "t".into(), op, floor, end };
        let children = vec![("a".to_owned(), 0), ("b".to_owned(), 0)];
        let requests = [
            request(FamilyOperation::PutParent("p".into()), 0, respond(1, None)),
            request(FamilyOperation::InsertChildren("p".into(), children), 1, respond(2, None)),
            request(op, 2, end),
        ];
        check_requests(&log, &requests).is_ok()
    }

    #[test]
    fn a_large_write_must_not_miss_a_document() {
        let cascade = || FamilyOperation::DeleteParent("p".into());
        let by_filter = || FamilyOperation::DeleteChildren(("group", json!(0)));
        for end in [respond(3, None), ObservedWriteEnd::Unknown] {
            assert!(accepts(cascade(), end.clone(), &["p", "a", "b"]));
            assert!(!accepts(cascade(), end.clone(), &["p", "a"]));
            assert!(accepts(by_filter(), end.clone(), &["a", "b"]));
            assert!(!accepts(by_filter(), end, &["a"]));
        }
    }

    #[test]
    fn a_refusal_must_be_justified_and_change_nothing() {
        let cascade = || FamilyOperation::DeleteParent("p".into());
        assert!(accepts(cascade(), respond(2, Some("rate_limited")), &[]));
        assert!(!accepts(cascade(), respond(2, Some("rate_limited")), &["p", "a", "b"]));
        assert!(!accepts(cascade(), respond(2, Some("too_large")), &[]));
        assert!(!accepts(cascade(), respond(0, Some("not_found")), &[]), "the refusal is stale");
        assert!(!accepts(cascade(), respond(3, None), &[]), "the write is lost");
    }
}
