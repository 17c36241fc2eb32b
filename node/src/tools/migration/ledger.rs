//! The ledger records what each run of a migration has written. It is stored in the cluster, so any
//! machine can resume, and a later run can distinguish changes in the cluster from changes in the
//! source.
//!
//! All documents of a transaction share its revision. A document is therefore unmodified if a run
//! wrote its revision, and a few revisions cover thousands of documents. A missing document whose
//! ID is in the ledger was deleted in the cluster.
//!
//! An entry commits in the same transaction as its documents, so a killed run loses none. If
//! another client wrote a document that equals the source, its ID and revision are recorded
//! together, because other documents of that revision may differ from the source.

use std::cell::RefCell;
use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::shared::client::{ApiRequest, ClusterClient, segment};
use crate::shared::keys::random_key;

/// The collection that stores the ledger.
pub(super) const MOVES: &str = "aerodb_moves";
/// How often buffered digests are flushed.
const SAVE_EVERY: Duration = Duration::from_millis(500);
/// The digest count that forces a flush. At 16 hex digits each, an entry stays below the document
/// size limit.
const ENTRY_DIGESTS_MAX: usize = 40_000;
/// The page size for reading entries.
const PAGE: &str = "16";
/// Maximum ID digests loaded per collection, 8 bytes each. Beyond that, documents deleted in the
/// cluster are migrated again.
const DOCUMENTS_MAX: usize = 64 << 20;

/// A stored record of part of one run's writes to a collection.
#[derive(Debug, Default, Serialize, Deserialize)]
struct LedgerEntry {
    /// The collection's name.
    collection: String,
    /// Distinguishes the collection from a dropped one with the same name.
    created_revision: u64,
    /// Whether the entry was committed with its documents, and so shares their revision.
    #[serde(default)]
    has_written: bool,
    /// The revision of the entry itself.
    #[serde(default, rename = "_revision", skip_serializing)]
    revision: u64,
    /// Concatenated ID digests, 16 hex digits each.
    documents: String,
    /// Concatenated digests of the ID and revision of documents that already equaled the source.
    #[serde(default)]
    same: String,
    /// Whether `documents` were deleted because the source had deleted them. They count as new if
    /// they return to the source.
    #[serde(default)]
    has_removed: bool,
    /// See [`SettledParts::policies`].
    #[serde(default)]
    is_open: bool,
    /// See [`SettledParts::all`].
    #[serde(default)]
    is_settled: bool,
}

/// The definitions of a collection that earlier runs have completed. Later runs leave them alone,
/// unless `--replace` is given.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct SettledParts {
    pub(super) policies: bool,
    /// Indexes and references as well as policies.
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

/// One collection's ledger, loaded into memory.
#[derive(Debug, Default)]
pub(super) struct EarlierMoves {
    /// The revision at which the collection was created.
    created_revision: u64,
    revisions: HashSet<u64>,
    /// Revisions written by the current run, because a source can have two rows with the same ID.
    written: RefCell<HashSet<u64>>,
    /// Sorted digests of the migrated IDs.
    documents: Vec<u64>,
    /// For each of `documents`, whether the current run has found it in the source.
    is_in_source: RefCell<Vec<bool>>,
    /// Whether `documents` was truncated at [`DOCUMENTS_MAX`].
    is_cut: bool,
    /// Sorted digests from [`LedgerEntry::same`].
    same: Vec<u64>,
    pub(super) settled: SettledParts,
}

/// Buffers and writes the current run's ledger entries for one collection.
pub(super) struct MoveLedger {
    collection: String,
    created_revision: u64,
    /// The entry that has not been flushed yet.
    new: LedgerEntry,
    new_digests: usize,
    saved: Instant,
}

impl EarlierMoves {
    /// Loads the ledger of the collection that was created at `created_revision`.
    pub(super) async fn read(
        client: &ClusterClient,
        collection: &str,
        created_revision: u64,
    ) -> anyhow::Result<Self> {
        let mut earlier = Self { created_revision, ..Self::default() };
        let mut filter = build_filter(collection, created_revision);
        filter["has_removed"] = true.into();
        // The last revision at which each ID was removed.
        let mut removals = HashMap::<u64, u64>::new();
        read_entries(client, &filter, |entry| {
            for digest in digests(&entry.documents) {
                let last = removals.entry(digest).or_default();
                *last = entry.revision.max(*last);
            }
        })
        .await?;
        read_entries(client, &build_filter(collection, created_revision), |entry| {
            earlier.settled.policies |= entry.is_open;
            earlier.settled.all |= entry.is_settled;
            earlier.revisions.extend(entry.has_written.then_some(entry.revision));
            let room = DOCUMENTS_MAX.saturating_sub(earlier.documents.len());
            let is_current = |it: &u64| removals.get(it).is_none_or(|last| *last < entry.revision);
            earlier.documents.extend(digests(&entry.documents).filter(is_current).take(room));
            let room = DOCUMENTS_MAX.saturating_sub(earlier.same.len());
            earlier.same.extend(digests(&entry.same).take(room));
        })
        .await?;
        earlier.is_cut = earlier.documents.len() >= DOCUMENTS_MAX;
        for digests in [&mut earlier.documents, &mut earlier.same] {
            digests.sort_unstable();
            digests.dedup();
        }
        earlier.is_in_source = RefCell::new(vec![false; earlier.documents.len()]);
        Ok(earlier)
    }

    /// Whether the collection has any ledger entry.
    pub(super) async fn are_known(
        client: &ClusterClient,
        collection: &str,
        created_revision: u64,
    ) -> anyhow::Result<bool> {
        let call = entries(&build_filter(collection, created_revision))
            .query("limit", "1")
            .query("select", "collection");
        match client.send(&call).await {
            Ok(answer) => Ok(!answer.json::<SelectedPage>()?.items.is_empty()),
            Err(error) if error.problem().is_some_and(|problem| problem.status == 404) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Builds a ledger from written revisions, migrated IDs, and documents that equaled the source.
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

    /// Whether no earlier run has migrated a document.
    pub(super) fn are_none(&self) -> bool {
        self.revisions.is_empty() && self.documents.is_empty()
    }

    /// Whether the document is unmodified since an earlier run wrote it or found it equal to the
    /// source.
    pub(super) fn have_left(&self, id: &str, revision: u64) -> bool {
        self.revisions.contains(&revision)
            || self.same.binary_search(&version_digest(id, revision)).is_ok()
    }

    /// Records a revision that the current run has written.
    pub(super) fn note_written(&self, revision: Option<u64>) {
        self.written.borrow_mut().extend(revision);
    }

    /// Whether the document was migrated by this or an earlier run, as opposed to created in the
    /// cluster. A truncated ledger assumes that it was migrated.
    pub(super) fn have_brought(&self, id: &str, revision: u64) -> bool {
        self.is_cut
            || self.have_moved(id)
            || self.have_left(id, revision)
            || self.written.borrow().contains(&revision)
    }

    /// Renders the operation that records `ids`, for the transaction that writes those documents.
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

    /// Whether an earlier run has migrated this ID.
    pub(super) fn have_moved(&self, id: &str) -> bool {
        self.documents.binary_search(&digest(id)).is_ok()
    }

    /// Records that the source has this ID.
    pub(super) fn note_in_source(&self, id: &str) {
        // A first run need not hash its IDs for this.
        if !self.documents.is_empty()
            && let Ok(position) = self.documents.binary_search(&digest(id))
        {
            self.is_in_source.borrow_mut()[position] = true;
        }
    }

    /// The digests of the migrated IDs that the current run has not found in the source.
    pub(super) fn list_absent(&self) -> HashSet<u64> {
        let is_in_source = self.is_in_source.borrow();
        let documents = self.documents.iter().zip(is_in_source.iter());
        documents.filter(|(_, is_found)| !**is_found).map(|(digest, _)| *digest).collect()
    }
}

fn build_filter(collection: &str, created_revision: u64) -> Value {
    json!({ "collection": collection, "created_revision": created_revision })
}

fn entries(filter: &Value) -> ApiRequest {
    ApiRequest::get(format!("/api/{}", segment(MOVES))).query("filter", filter.to_string())
}

async fn read_entries(
    client: &ClusterClient,
    filter: &Value,
    mut visit: impl FnMut(LedgerEntry),
) -> anyhow::Result<()> {
    let mut cursor: Option<String> = None;
    loop {
        let call = entries(filter).query("limit", PAGE).maybe_query("cursor", cursor.as_deref());
        let page: EntryPage = match client.send(&call).await {
            Ok(answer) => answer.json()?,
            // The ledger does not exist before the first run.
            Err(error) if error.problem().is_some_and(|it| it.status == 404) => return Ok(()),
            Err(error) => return Err(error.into()),
        };
        page.items.into_iter().for_each(&mut visit);
        cursor = page.next_cursor;
        if cursor.is_none() {
            return Ok(());
        }
    }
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

    /// Writes an empty entry, so that later runs do not report the collection's documents as coming
    /// from another source.
    pub(super) async fn begin(&mut self, client: &ClusterClient) -> anyhow::Result<()> {
        self.write(client).await
    }

    /// Records a migrated ID.
    pub(super) fn note_document(&mut self, id: &str) {
        self.new.documents.push_str(&digits(digest(id)));
        self.new_digests += 1;
    }

    /// Records that the document equals the source at this revision.
    pub(super) fn note_same(&mut self, id: &str, revision: u64) {
        self.new.same.push_str(&digits(version_digest(id, revision)));
        self.new_digests += 1;
    }

    /// Records that the documents with the ID `digests` were removed, and flushes.
    pub(super) async fn save_removal(
        &mut self,
        client: &ClusterClient,
        digests: &[u64],
    ) -> anyhow::Result<()> {
        self.save(client).await?;
        self.new.has_removed = true;
        self.new.documents = digests.iter().copied().map(digits).collect();
        self.write(client).await
    }

    /// Records which definitions are complete, and flushes.
    pub(super) async fn settle(
        &mut self,
        client: &ClusterClient,
        settled: SettledParts,
    ) -> anyhow::Result<()> {
        (self.new.is_open, self.new.is_settled) = (settled.policies, settled.all);
        self.write(client).await
    }

    /// Flushes if the interval has passed or the entry is full.
    pub(super) async fn save_sometimes(&mut self, client: &ClusterClient) -> anyhow::Result<()> {
        let is_due = self.saved.elapsed() >= SAVE_EVERY;
        if is_due || self.new_digests >= ENTRY_DIGESTS_MAX {
            self.save(client).await?;
        }
        Ok(())
    }

    /// Flushes the buffered digests, if any.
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

/// The first 8 bytes of the ID's SHA-256 hash.
pub(super) fn digest(id: &str) -> u64 {
    let digest = Sha256::digest(id.as_bytes());
    digest.iter().take(8).fold(0, |number, byte| (number << 8) | u64::from(*byte))
}

/// The digest of an ID together with a revision.
fn version_digest(id: &str, revision: u64) -> u64 {
    digest(&format!("{revision} {id}"))
}

fn digits(digest: u64) -> String {
    format!("{digest:016x}")
}

fn digests(text: &str) -> impl Iterator<Item = u64> {
    text.as_bytes().as_chunks::<16>().0.iter().filter_map(|digits| {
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
