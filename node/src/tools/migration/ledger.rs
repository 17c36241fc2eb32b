//! What earlier moves have written, kept in the cluster itself: another machine can go on, and a
//! later move tells what was changed or deleted here from what is new there.
//!
//! All documents of a request have its revision. So a document is as a move has left it exactly if
//! its revision is one of those that moves have written: a few numbers stand for thousands of
//! documents. What is missing here but was moved before has been deleted here.
//!
//! An entry is written in the transaction that writes its documents, so a move that is killed has
//! forgotten none. A document that others wrote as it is at the source is noted with its revision:
//! other documents of that revision may have changed here.

use std::cell::RefCell;
use std::collections::HashSet;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use serde_json::json;
use sha2::{Digest, Sha256};

use crate::shared::client::{ApiRequest, ClusterClient, segment};
use crate::shared::keys::random_key;

/// The collection that remembers moves.
pub(super) const MOVES: &str = "aerodb_moves";
/// How often new entries are written down.
const SAVE_EVERY: Duration = Duration::from_millis(500);
/// Digests of one entry: with 16 digits each it stays below the size of a document.
const ENTRY_DIGESTS_MAX: usize = 40_000;
/// Entries that one request reads.
const PAGE: &str = "16";
/// Moved documents of one collection that are remembered, 8 bytes each. Beyond that, documents
/// that were deleted here come back.
const DOCUMENTS_MAX: usize = 64 << 20;

/// A part of what a move has written to a collection.
#[derive(Debug, Default, Serialize, Deserialize)]
struct LedgerEntry {
    /// The collection's name.
    collection: String,
    /// Tells it from a former one of that name.
    created_revision: u64,
    /// It was written with its documents, and so has their revision.
    #[serde(default)]
    has_written: bool,
    /// The revision of the entry itself.
    #[serde(default, rename = "_revision", skip_serializing)]
    revision: u64,
    /// Digests of the ids, 16 digits each.
    documents: String,
    /// Digests of documents that were found as they are at the source, each with its revision.
    #[serde(default)]
    same: String,
    /// Policies are set, and are the cluster's from then on.
    #[serde(default)]
    is_open: bool,
    /// So are indexes and references.
    #[serde(default)]
    is_settled: bool,
}

/// What earlier moves have set of a collection. It belongs to the cluster since.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct SettledParts {
    pub(super) policies: bool,
    /// Indexes and references, too.
    pub(super) all: bool,
}

#[derive(Deserialize)]
struct EntryPage {
    items: Vec<LedgerEntry>,
    next_cursor: Option<String>,
}

#[derive(Deserialize)]
struct SelectedPage {
    items: Vec<serde::de::IgnoredAny>,
}

/// What earlier moves have written to one collection.
#[derive(Debug, Default)]
pub(super) struct EarlierMoves {
    /// The revision at which the collection was created.
    created_revision: u64,
    revisions: HashSet<u64>,
    /// Revisions that this move has written. A source may have two rows with one id.
    written: RefCell<HashSet<u64>>,
    /// In order.
    documents: Vec<u64>,
    /// There are more than are remembered.
    is_cut: bool,
    /// Documents with their revisions, in order.
    same: Vec<u64>,
    pub(super) settled: SettledParts,
}

/// Writes down what this move does to one collection.
pub(super) struct MoveLedger {
    collection: String,
    created_revision: u64,
    /// What is not written down yet.
    new: LedgerEntry,
    new_digests: usize,
    saved: Instant,
}

impl EarlierMoves {
    /// Reads what earlier moves have written. `created_revision` is that of the collection.
    pub(super) async fn read(
        client: &ClusterClient,
        collection: &str,
        created_revision: u64,
    ) -> anyhow::Result<Self> {
        let mut earlier = Self { created_revision, ..Self::default() };
        let mut cursor: Option<String> = None;
        loop {
            let call = entries(collection, created_revision)
                .query("limit", PAGE)
                .maybe_query("cursor", cursor.as_deref());
            let page: EntryPage = match client.send(&call).await {
                Ok(answer) => answer.json()?,
                // No move has been here.
                Err(error) if error.problem().is_some_and(|problem| problem.status == 404) => break,
                Err(error) => return Err(error.into()),
            };
            for entry in page.items {
                earlier.settled.policies |= entry.is_open;
                earlier.settled.all |= entry.is_settled;
                earlier.revisions.extend(entry.has_written.then_some(entry.revision));
                let room = DOCUMENTS_MAX.saturating_sub(earlier.documents.len());
                earlier.documents.extend(digests(&entry.documents).take(room));
                let room = DOCUMENTS_MAX.saturating_sub(earlier.same.len());
                earlier.same.extend(digests(&entry.same).take(room));
            }
            cursor = page.next_cursor;
            if cursor.is_none() {
                break;
            }
        }
        earlier.is_cut = earlier.documents.len() >= DOCUMENTS_MAX;
        for digests in [&mut earlier.documents, &mut earlier.same] {
            digests.sort_unstable();
            digests.dedup();
        }
        Ok(earlier)
    }

    /// Whether a move has written to a collection, without reading what.
    pub(super) async fn are_known(
        client: &ClusterClient,
        collection: &str,
        created_revision: u64,
    ) -> anyhow::Result<bool> {
        let call =
            entries(collection, created_revision).query("limit", "1").query("select", "collection");
        match client.send(&call).await {
            Ok(answer) => Ok(!answer.json::<SelectedPage>()?.items.is_empty()),
            Err(error) if error.problem().is_some_and(|problem| problem.status == 404) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Moves that have written at these revisions, brought these documents, and found these as they
    /// are at the source.
    #[cfg(test)]
    pub(super) fn of(revisions: &[u64], ids: &[&str], same: &[(&str, u64)]) -> Self {
        let mut documents: Vec<u64> = ids.iter().map(|id| digest(id)).collect();
        documents.sort_unstable();
        let mut same: Vec<u64> =
            same.iter().map(|(id, revision)| version_digest(id, *revision)).collect();
        same.sort_unstable();
        let revisions = revisions.iter().copied().collect();
        Self { revisions, documents, same, ..Self::default() }
    }

    /// Whether no move has brought documents.
    pub(super) fn are_none(&self) -> bool {
        self.revisions.is_empty() && self.documents.is_empty()
    }

    /// Whether a document of this revision is as a move has left or found it.
    pub(super) fn have_left(&self, id: &str, revision: u64) -> bool {
        self.revisions.contains(&revision)
            || self.same.binary_search(&version_digest(id, revision)).is_ok()
    }

    /// Remembers the revision of documents that this move has written.
    pub(super) fn note_written(&self, revision: Option<u64>) {
        self.written.borrow_mut().extend(revision);
    }

    /// Whether a move, this one or an earlier one, has written the document. Others of its id were
    /// made here.
    pub(super) fn have_brought(&self, id: &str, revision: u64) -> bool {
        self.is_cut
            || self.have_moved(id)
            || self.have_left(id, revision)
            || self.written.borrow().contains(&revision)
    }

    /// The operation that writes documents down in the transaction that writes them.
    pub(super) fn entry_of<'i>(
        &self,
        collection: &str,
        ids: impl IntoIterator<Item = &'i String>,
    ) -> String {
        let entry = LedgerEntry {
            collection: collection.to_owned(),
            created_revision: self.created_revision,
            has_written: true,
            documents: ids.into_iter().map(|id| digits(digest(id))).collect(),
            ..LedgerEntry::default()
        };
        json!({ "op": "insert", "collection": MOVES, "document": entry }).to_string()
    }

    /// Whether a move has brought the document with this id.
    pub(super) fn have_moved(&self, id: &str) -> bool {
        self.documents.binary_search(&digest(id)).is_ok()
    }
}

fn entries(collection: &str, created_revision: u64) -> ApiRequest {
    let filter = json!({ "collection": collection, "created_revision": created_revision });
    ApiRequest::get(format!("/api/{}", segment(MOVES))).query("filter", filter.to_string())
}

impl MoveLedger {
    /// A ledger without new entries. `created_revision` is that of the collection.
    pub(super) fn new(collection: &str, created_revision: u64) -> Self {
        Self {
            collection: collection.to_owned(),
            created_revision,
            new: LedgerEntry::default(),
            new_digests: 0,
            saved: Instant::now(),
        }
    }

    /// Writes down that a move begins: what is there afterwards is not from elsewhere.
    pub(super) async fn begin(&mut self, client: &ClusterClient) -> anyhow::Result<()> {
        self.write(client).await
    }

    /// Remembers that a document is there.
    pub(super) fn note_document(&mut self, id: &str) {
        self.new.documents.push_str(&digits(digest(id)));
        self.new_digests += 1;
    }

    /// Remembers that a document of this revision is as it is at the source.
    pub(super) fn note_same(&mut self, id: &str, revision: u64) {
        self.new.same.push_str(&digits(version_digest(id, revision)));
        self.new_digests += 1;
    }

    /// Remembers what is set.
    pub(super) async fn settle(
        &mut self,
        client: &ClusterClient,
        settled: SettledParts,
    ) -> anyhow::Result<()> {
        (self.new.is_open, self.new.is_settled) = (settled.policies, settled.all);
        self.write(client).await
    }

    /// Writes new entries down now and then.
    pub(super) async fn save_sometimes(&mut self, client: &ClusterClient) -> anyhow::Result<()> {
        let is_due = self.saved.elapsed() >= SAVE_EVERY;
        if is_due || self.new_digests >= ENTRY_DIGESTS_MAX {
            self.save(client).await?;
        }
        Ok(())
    }

    /// Writes new entries down.
    pub(super) async fn save(&mut self, client: &ClusterClient) -> anyhow::Result<()> {
        self.saved = Instant::now();
        if self.new_digests == 0 { Ok(()) } else { self.write(client).await }
    }

    async fn write(&mut self, client: &ClusterClient) -> anyhow::Result<()> {
        let entry = LedgerEntry {
            collection: self.collection.clone(),
            created_revision: self.created_revision,
            ..std::mem::take(&mut self.new)
        };
        self.new_digests = 0;
        let call = ApiRequest::post(format!("/api/{}", segment(MOVES)))
            .header("prefer", "return=minimal")
            .json(&entry)?
            .idempotency_key(random_key());
        client.send(&call).await?;
        Ok(())
    }
}

/// The first bytes of an id's digest.
pub(super) fn digest(id: &str) -> u64 {
    let digest = Sha256::digest(id.as_bytes());
    digest.iter().take(8).fold(0, |number, byte| (number << 8) | u64::from(*byte))
}

/// The same of a document at a revision.
fn version_digest(id: &str, revision: u64) -> u64 {
    digest(&format!("{revision} {id}"))
}

fn digits(digest: u64) -> String {
    format!("{digest:016x}")
}

fn digests(text: &str) -> impl Iterator<Item = u64> {
    text.as_bytes().chunks_exact(16).filter_map(|digits| {
        let digits = std::str::from_utf8(digits).ok()?;
        u64::from_str_radix(digits, 16).ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moved_documents_are_found_again() {
        let text: String = ["a", "b"].map(|id| digits(digest(id))).concat();
        let found: Vec<u64> = digests(&text).collect();
        assert_eq!(found, [digest("a"), digest("b")]);
        assert_ne!(found[0], found[1]);
    }
}
