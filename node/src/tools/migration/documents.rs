//! Copies a collection's documents in batches.
//!
//! A batch that is probably new is inserted in one transaction. Otherwise, or if that is rejected,
//! each document is compared with the cluster's copy and the ledger to reach a [`Decision`]. A
//! batch that is still rejected is bisected to find the invalid documents.

use std::cell::Cell;

use aerodb_migration::{SourceDocument, SourceError, SourceProject};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Map, Value, json};
use tokio::sync::mpsc;

use super::compare::{has_same_digits, is_same_document};
use super::early_keys::EarlyKeys;
use super::ledger::EarlierMoves;
use super::result::{RefusedRecord, one_line};
use super::taken_ids::{SourceReference, TakenIds};
use crate::shared::client::{
    ApiRequest, ClusterClient, DocumentAddress, Error, Problem, ReadSet, transact_with,
};
use crate::shared::keys::random_key;

/// Maximum documents and bytes per batch; a single document can be larger. The ledger entry takes
/// the last of a transaction's 1,000 operations.
const BATCH_DOCUMENTS_MAX: usize = 999;
const BATCH_BYTES_MAX: usize = 1 << 20;
/// Maximum documents compared at once, because one response must hold them all.
const COMPARED_DOCUMENTS_MAX: usize = 250;
/// Maximum retries of a comparison that conflicts with concurrent writes.
const CONFLICTS_MAX: u32 = 10;
/// HTTP statuses that reject a batch's content, so that part of the batch may still succeed.
const REFUSALS_OF_CONTENT: [u16; 5] = [400, 409, 412, 413, 422];
/// The reason reported for an ID collision.
const ID_TAKEN: &str = "the document's ID is already used by a document created in the cluster";

/// A source document, with its ID and its location in the source.
#[derive(Clone, Debug)]
pub(super) struct MovedDocument {
    pub(super) id: String,
    pub(super) json: String,
    pub(super) place: String,
}

/// A message from the reader thread.
pub(super) enum ReadDocuments {
    Batch(Vec<MovedDocument>),
    /// A record that cannot be converted to a document.
    Refused(RefusedRecord),
}

/// The outcome of sending a batch.
#[derive(Debug, Default)]
pub(super) struct BatchOutcome {
    pub(super) created: u64,
    /// Documents overwritten with the source's version.
    pub(super) updated: u64,
    pub(super) unchanged: u64,
    /// The IDs of documents that were modified in the cluster and are kept.
    pub(super) kept: Vec<String>,
    /// Documents that were deleted in the cluster and are not restored.
    pub(super) deleted: u64,
    pub(super) refused: Vec<RefusedRecord>,
    /// Documents deferred because they reference a missing document or a colliding ID.
    pub(super) waiting: Vec<MovedDocument>,
    /// Migrated IDs that are not in the ledger yet.
    pub(super) moved: Vec<String>,
    /// The IDs and revisions of documents that equal the source, although the ledger has no record
    /// of writing them.
    pub(super) same: Vec<(String, u64)>,
}

impl BatchOutcome {
    fn add(&mut self, other: Self) {
        self.created += other.created;
        self.updated += other.updated;
        self.unchanged += other.unchanged;
        self.deleted += other.deleted;
        self.kept.extend(other.kept);
        self.refused.extend(other.refused);
        self.waiting.extend(other.waiting);
        self.moved.extend(other.moved);
        self.same.extend(other.same);
    }
}

/// Reads a collection into batches on the reader thread, until the receiver is dropped. Any number
/// of unreadable records are reported and skipped, so that later records and collections still
/// migrate.
pub(super) fn read_documents(
    project: &mut dyn SourceProject,
    collection: &str,
    batches: &mpsc::Sender<ReadDocuments>,
) -> Result<(), SourceError> {
    let (mut batch, mut bytes) = (Vec::new(), 0);
    let mut held: Option<RefusedRecord> = None;
    for record in project.documents(collection)? {
        if let Some(refused) = held.take()
            && batches.blocking_send(ReadDocuments::Refused(refused)).is_err()
        {
            return Ok(());
        }
        let document = match record {
            Ok(document) => with_id(document),
            Err(error) if error.ends_reading => return Err(error),
            Err(SourceError { place, problem, .. }) => Err(RefusedRecord { place, why: problem }),
        };
        let document = match document {
            Ok(document) => document,
            Err(refused) => {
                held = Some(refused);
                continue;
            }
        };
        let is_full = batch.len() >= BATCH_DOCUMENTS_MAX
            || (!batch.is_empty() && bytes + document.json.len() > BATCH_BYTES_MAX);
        if is_full {
            let full = ReadDocuments::Batch(std::mem::take(&mut batch));
            if batches.blocking_send(full).is_err() {
                return Ok(());
            }
            bytes = 0;
        }
        bytes += document.json.len();
        batch.push(document);
    }
    if !batch.is_empty() {
        drop(batches.blocking_send(ReadDocuments::Batch(batch)));
    }
    if let Some(mut refused) = held {
        // Either this was the last record, or the source is truncated.
        refused.why.push_str("; the rest of the source could not be read");
        drop(batches.blocking_send(ReadDocuments::Refused(refused)));
    }
    Ok(())
}

/// Extracts the document's ID, which makes its write idempotent.
fn with_id(document: SourceDocument) -> Result<MovedDocument, RefusedRecord> {
    #[derive(Deserialize)]
    struct DocumentId {
        id: String,
    }
    let SourceDocument { json, place } = document;
    match serde_json::from_str::<DocumentId>(&json) {
        Ok(DocumentId { id }) => Ok(MovedDocument { id, json, place }),
        Err(error) => {
            Err(RefusedRecord { place, why: format!("the document has no string ID: {error}") })
        }
    }
}

/// Sends the documents of one collection.
pub(super) struct DocumentSender<'a> {
    pub(super) collection: &'a str,
    /// The default values that the cluster adds to new documents.
    pub(super) defaults: &'a Map<String, Value>,
    /// The ledger of earlier runs.
    pub(super) earlier: &'a EarlierMoves,
    /// Fields that hold ids of other documents.
    pub(super) references: &'a [SourceReference],
    /// IDs that identify different documents in the cluster and the source.
    pub(super) taken: &'a TakenIds,
    /// Indexes and references that are dropped if a write is rejected.
    pub(super) early_keys: Option<&'a EarlyKeys>,
    /// Whether to try inserting the next batch without comparing it, because the collection was
    /// empty or the previous batch was entirely new.
    pub(super) is_new: Cell<bool>,
    /// Whether to overwrite changes made in the cluster since an earlier run.
    pub(super) replaces: bool,
}

/// What to do with one source document.
#[derive(Debug, PartialEq, Eq)]
enum Decision {
    Create,
    Update,
    Unchanged,
    /// The document equals the source, but the ledger does not have this revision.
    Same(u64),
    Keep,
    KeepDeleted,
    /// A document created in the cluster has the same ID.
    Refuse,
}

impl DocumentSender<'_> {
    /// Sends a batch. The outcome accounts for every document in it.
    pub(super) async fn send(
        &self,
        client: &ClusterClient,
        batch: Vec<MovedDocument>,
    ) -> anyhow::Result<BatchOutcome> {
        let was_moved = |document: &MovedDocument| self.earlier.have_moved(&document.id);
        let must_wait = |document: &MovedDocument| self.referred(document).is_some();
        if self.is_new.get() && !batch.iter().any(|one| was_moved(one) || must_wait(one)) {
            match self.insert(client, &batch).await {
                Ok(()) => {
                    let created = batch.len() as u64;
                    return Ok(BatchOutcome { created, ..BatchOutcome::default() });
                }
                Err(error) if error.problem().is_some_and(is_about_content) => {}
                Err(error) => return Err(error.into()),
            }
        }
        let documents = batch.len() as u64;
        let outcome = self.reconcile(client, batch).await?;
        self.is_new.set(outcome.created == documents);
        Ok(outcome)
    }

    /// Inserts all documents in one request, or none.
    async fn insert(&self, client: &ClusterClient, batch: &[MovedDocument]) -> Result<(), Error> {
        let mut body = String::from(r#"{"operations":["#);
        for document in batch {
            body.push_str(&self.operation("insert", document));
            body.push(',');
        }
        let ids = batch.iter().map(|document| &document.id);
        body.push_str(&self.earlier.entry_of(self.collection, ids));
        body.push_str("]}");
        let call = ApiRequest::post("/transactions")
            .raw_json(body)
            .header("prefer", "return=minimal")
            .header("aerodb-skip-triggers", "true")
            .idempotency_key(random_key());
        self.earlier.note_written(client.send(&call).await?.revision);
        Ok(())
    }

    /// Names a row that `document` references and that an ID collision has excluded.
    fn referred(&self, document: &MovedDocument) -> Option<String> {
        self.taken.referred(self.collection, self.references, document)
    }

    /// Renders the transaction operation that writes `document`.
    fn operation(&self, op: &str, document: &MovedDocument) -> String {
        let (collection, id) = (json!(self.collection), json!(document.id));
        let json = &document.json;
        format!(r#"{{"op":"{op}","collection":{collection},"id":{id},"document":{json}}}"#)
    }

    /// Compares documents with the cluster's copies and writes the differences. A rejected part is
    /// bisected until the invalid documents are isolated.
    async fn reconcile(
        &self,
        client: &ClusterClient,
        batch: Vec<MovedDocument>,
    ) -> anyhow::Result<BatchOutcome> {
        let (mut outcome, mut parts) = (BatchOutcome::default(), vec![batch]);
        while let Some(mut part) = parts.pop() {
            if part.len() > COMPARED_DOCUMENTS_MAX {
                let rest = part.split_off(COMPARED_DOCUMENTS_MAX);
                parts.extend([rest, part]);
                continue;
            }
            let enforced = self.early_keys.filter(|keys| keys.are_enforced());
            let error = match self.settle(client, &part).await {
                Ok(settled) => {
                    outcome.add(settled);
                    continue;
                }
                Err(error) => error,
            };
            let problem = error.downcast_ref::<Error>().and_then(Error::problem);
            let Some(problem) = problem.filter(|problem| is_about_content(problem)) else {
                return Err(error);
            };
            if let Some(keys) = enforced {
                keys.remove(client).await?;
                parts.push(part);
            } else if part.len() > 1 {
                let rest = part.split_off(part.len() / 2);
                parts.extend([rest, part]);
            } else if let Some(document) = part.pop() {
                match problem.code().as_str() {
                    "reference_violation" => outcome.waiting.push(document),
                    _ => outcome.refused.push(RefusedRecord::of(&document, problem.reason())),
                }
            }
        }
        Ok(outcome)
    }

    /// Compares and writes `part` in one optimistic transaction, together with its ledger entry.
    async fn settle(
        &self,
        client: &ClusterClient,
        part: &[MovedDocument],
    ) -> anyhow::Result<BatchOutcome> {
        let place = |document: &MovedDocument| DocumentAddress {
            collection: self.collection.to_owned(),
            id: document.id.clone(),
        };
        let places: Vec<DocumentAddress> = part.iter().map(place).collect();
        let mut settled = BatchOutcome::default();
        let skip_triggers = |call: ApiRequest| call.header("aerodb-skip-triggers", "true");
        let done =
            transact_with(client, &places, CONFLICTS_MAX, skip_triggers, async |seen: &ReadSet| {
                let (mut outcome, mut operations) = self.compare(part, seen)?;
                if !operations.is_empty() {
                    let moved = std::mem::take(&mut outcome.moved);
                    let entry = self.earlier.entry_of(self.collection, &moved);
                    operations.push(RawValue::from_string(entry)?);
                }
                settled = outcome;
                Ok::<_, anyhow::Error>(operations)
            })
            .await?;
        self.earlier.note_written(done.answer.and_then(|answer| answer.revision));
        Ok(settled)
    }

    /// Returns the outcome for `part`, and the write operations that produce it.
    fn compare(
        &self,
        part: &[MovedDocument],
        seen: &ReadSet,
    ) -> anyhow::Result<(BatchOutcome, Vec<Box<RawValue>>)> {
        let (mut outcome, mut operations) = (BatchOutcome::default(), Vec::new());
        for (document, found) in part.iter().zip(&seen.documents) {
            let decision = self.decide(document, found.document.as_deref())?;
            let is_written = matches!(decision, Decision::Create | Decision::Update);
            if is_written && self.referred(document).is_some() {
                if decision == Decision::Create {
                    self.taken.take(self.collection, &document.id);
                }
                outcome.waiting.push(document.clone());
                continue;
            }
            let op = match decision {
                Decision::Create => {
                    self.taken.free(self.collection, &document.id);
                    outcome.created += 1;
                    "insert"
                }
                Decision::Update => {
                    outcome.updated += 1;
                    "put"
                }
                Decision::Unchanged | Decision::Same(_) => {
                    self.taken.free(self.collection, &document.id);
                    outcome.unchanged += 1;
                    if let Decision::Same(revision) = decision {
                        outcome.same.push((document.id.clone(), revision));
                    }
                    if !self.earlier.have_moved(&document.id) {
                        outcome.moved.push(document.id.clone());
                    }
                    continue;
                }
                Decision::Keep => {
                    outcome.kept.push(document.id.clone());
                    continue;
                }
                Decision::KeepDeleted => {
                    outcome.deleted += 1;
                    continue;
                }
                Decision::Refuse => {
                    self.taken.take(self.collection, &document.id);
                    outcome.refused.push(RefusedRecord::of(document, ID_TAKEN.to_owned()));
                    continue;
                }
            };
            operations.push(RawValue::from_string(self.operation(op, document))?);
            outcome.moved.push(document.id.clone());
        }
        Ok((outcome, operations))
    }

    fn decide(
        &self,
        document: &MovedDocument,
        stored: Option<&RawValue>,
    ) -> anyhow::Result<Decision> {
        let Some(stored) = stored else {
            let was_deleted = self.earlier.have_moved(&document.id) && !self.replaces;
            return Ok(if was_deleted { Decision::KeepDeleted } else { Decision::Create });
        };
        let has_same_digits = has_same_digits(&document.json, stored.get());
        let given: Map<String, Value> = serde_json::from_str(&document.json)?;
        let stored: Map<String, Value> = serde_json::from_str(stored.get())?;
        let revision = stored.get("_revision").and_then(Value::as_u64).unwrap_or_default();
        let is_ours = self.earlier.have_left(&document.id, revision);
        Ok(match has_same_digits && is_same_document(&given, &stored, self.defaults) {
            true if is_ours => Decision::Unchanged,
            true => Decision::Same(revision),
            false if !self.earlier.have_brought(&document.id, revision) => Decision::Refuse,
            false if is_ours || self.replaces => Decision::Update,
            false => Decision::Keep,
        })
    }
}

fn is_about_content(problem: &Problem) -> bool {
    REFUSALS_OF_CONTENT.contains(&problem.status)
}

impl RefusedRecord {
    fn of(document: &MovedDocument, why: String) -> Self {
        let place = match document.place.is_empty() {
            true => format!("document {}", document.id),
            false => format!("{} (document {})", document.place, document.id),
        };
        Self { place, why: one_line(&why) }
    }
}

#[cfg(test)]
mod tests {
    use aerodb_migration::CollectionPlan;

    use super::super::ledger::MOVES;
    use super::super::test_project::TestProject;
    use super::*;
    use crate::shared::client::tests::{FakeNode, ScriptedReply, client};

    #[test]
    fn records_that_cannot_be_read_are_named_among_the_others() {
        let check = |documents: &[Result<&'static str, bool>], expected: &str, is_whole: bool| {
            let (batches, mut read) = mpsc::channel(10);
            let mut project =
                TestProject { documents: documents.to_vec(), ..TestProject::default() };
            assert_eq!(read_documents(&mut project, "c", &batches).is_ok(), is_whole);
            let found: Vec<String> = std::iter::from_fn(|| read.try_recv().ok())
                .map(|read| match read {
                    ReadDocuments::Batch(batch) => batch.len().to_string(),
                    ReadDocuments::Refused(refused) => refused.why,
                })
                .collect();
            assert_eq!(found.join(", "), expected);
        };
        let document = Ok(r#"{"id":"a"}"#);
        check(&[document, Err(false), document], "bad, 2", true);
        check(&[document, Err(false)], "1, bad; the rest of the source could not be read", true);
        check(&[document, Err(true)], "", false);
    }

    #[test]
    fn unreadable_records_hide_none_behind_them() {
        let (batches, mut read) = mpsc::channel(3_000);
        let mut documents = vec![Err(false); 2_000];
        documents.push(Ok(r#"{"id":"a"}"#));
        let mut project = TestProject { documents, ..TestProject::default() };
        read_documents(&mut project, "c", &batches).unwrap();
        let found: Vec<_> = std::iter::from_fn(|| read.try_recv().ok()).collect();
        assert!(matches!(&found[2_000..], [ReadDocuments::Batch(batch)] if batch.len() == 1));
    }

    #[test]
    fn changes_here_stay_and_those_of_the_source_come() {
        let (defaults, earlier) = (Map::new(), EarlierMoves::of(&[7], &["a"], &[("b", 8)]));
        let taken = TakenIds::default();
        let check = |id: &str, stored: Option<(u64, u64)>, expected: [Decision; 2]| {
            let json = json!({ "id": id, "n": 1 }).to_string();
            let document = MovedDocument { id: id.to_owned(), json, place: String::new() };
            let stored = stored.map(|(revision, n)| {
                let stored = json!({ "id": id, "_revision": revision, "n": n });
                RawValue::from_string(stored.to_string()).unwrap()
            });
            let decided = [false, true].map(|replaces| {
                let sender = DocumentSender {
                    collection: "c",
                    defaults: &defaults,
                    earlier: &earlier,
                    references: &[],
                    taken: &taken,
                    early_keys: None,
                    is_new: Cell::new(false),
                    replaces,
                };
                sender.decide(&document, stored.as_deref()).unwrap()
            });
            assert_eq!(decided, expected, "{id} {stored:?}");
        };
        check("new", None, [Decision::Create, Decision::Create]);
        check("a", None, [Decision::KeepDeleted, Decision::Create]);
        check("a", Some((7, 1)), [Decision::Unchanged, Decision::Unchanged]);
        check("a", Some((9, 1)), [Decision::Same(9), Decision::Same(9)]);
        check("a", Some((7, 2)), [Decision::Update, Decision::Update]);
        check("a", Some((9, 2)), [Decision::Keep, Decision::Update]);
        // An earlier run found `b` equal to the source. That does not cover other documents of the
        // same revision.
        check("b", Some((8, 2)), [Decision::Update, Decision::Update]);
        check("a", Some((8, 2)), [Decision::Keep, Decision::Update]);
        // No run has written this document, so its ID collides with the source's row.
        check("made here", Some((9, 2)), [Decision::Refuse, Decision::Refuse]);
        check("made here", Some((9, 1)), [Decision::Same(9), Decision::Same(9)]);
        earlier.note_written(Some(9));
        check("written by this move", Some((9, 2)), [Decision::Keep, Decision::Update]);
    }

    /// The cluster and the source each have a different post 101. The source's has a comment, which
    /// has a like.
    #[test]
    fn rows_stay_out_that_refer_to_a_row_whose_id_is_taken() {
        let (defaults, earlier, taken) = (Map::new(), EarlierMoves::default(), TakenIds::default());
        let compare = |collection: &str, field: &str, to: &str, json: Value, stored: Value| {
            let planned = CollectionPlan {
                references: vec![json!({ "field": field, "collection": to })],
                ..CollectionPlan::default()
            };
            let sender = DocumentSender {
                collection,
                defaults: &defaults,
                earlier: &earlier,
                references: &SourceReference::all_of(&planned),
                taken: &taken,
                early_keys: None,
                is_new: Cell::new(false),
                replaces: true,
            };
            let id = json["id"].as_str().unwrap().to_owned();
            let document = MovedDocument { id, json: json.to_string(), place: String::new() };
            let seen = json!({ "revision": 9, "results": [
                { "collection": collection, "id": document.id, "document": stored },
            ]});
            // Parse from a string, as for a real response.
            let seen: ReadSet = serde_json::from_str(&seen.to_string()).unwrap();
            let (outcome, operations) = sender.compare(&[document], &seen).unwrap();
            (outcome.created, outcome.refused.len(), outcome.waiting.len(), operations.len())
        };
        let here = json!({ "id": "101", "_revision": 9, "title": "here" });
        let post = json!({ "id": "101", "title": "there" });
        assert_eq!(compare("posts", "by", "people", post, here), (0, 1, 0, 0));
        for (id, post, expected) in [("7", "101", (0, 0, 1, 0)), ("8", "100", (1, 0, 0, 1))] {
            let comment = json!({ "id": id, "post": post });
            assert_eq!(compare("comments", "post", "posts", comment, Value::Null), expected);
            let like = json!({ "id": id, "comment": id });
            assert_eq!(compare("likes", "comment", "comments", like, Value::Null), expected);
        }
    }

    #[tokio::test]
    async fn ledger_is_written_with_the_documents() {
        let (defaults, earlier) = (Map::new(), EarlierMoves::default());
        let taken = TakenIds::default();
        let document = |id: &str| MovedDocument {
            id: id.to_owned(),
            json: json!({ "id": id }).to_string(),
            place: String::new(),
        };
        let say = |body: Value| ScriptedReply::Say(200, "", body.to_string());
        let missing = json!({ "collection": "c", "id": "a", "document": null });
        let seen = json!({ "revision": 7, "results": [missing] });
        for (is_new, script) in
            [(true, vec![say(json!({}))]), (false, vec![say(seen), say(json!({}))])]
        {
            let node = FakeNode::start(script).await;
            let sender = DocumentSender {
                collection: "c",
                defaults: &defaults,
                earlier: &earlier,
                references: &[],
                taken: &taken,
                early_keys: None,
                is_new: Cell::new(is_new),
                replaces: false,
            };
            let outcome = sender.send(&client(&[&node.url]), vec![document("a")]).await.unwrap();
            assert_eq!((outcome.created, outcome.moved.len()), (1, 0), "nothing is left to note");
            let requests = node.requests.lock().unwrap();
            let body = requests.last().unwrap().split("\r\n\r\n").nth(1).unwrap();
            let body: Value = serde_json::from_str(body).unwrap();
            let written = |at: usize| &body["operations"][at]["collection"];
            assert_eq!((written(0), written(1)), (&json!("c"), &json!(MOVES)), "{body}");
            assert_eq!(body["operations"][1]["document"]["has_written"], true);
        }
    }

    #[test]
    fn document_without_a_text_as_id_is_refused_with_its_place() {
        let document = |json: &str| SourceDocument { json: json.into(), place: "a.sql:3".into() };
        assert_eq!(with_id(document(r#"{"n":{"id":1},"id":"x"}"#)).unwrap().id, "x");
        assert_eq!(with_id(document(r#"{"id":1}"#)).unwrap_err().place, "a.sql:3");
    }
}
