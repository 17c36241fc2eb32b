//! Document expiry (TTL). The leader deletes expired documents in batches between client commands.
//! A new leader restarts the scan.
//!
//! Each batch reads one page of a TTL index and proposes deleting its expired documents. A document
//! is *kept* if a reference or a trigger prevents its deletion. The scan moves past kept documents
//! and retries them later.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use aerodb_engine::disk_budget::STORAGE_FULL;
use aerodb_engine::view::{ExpirySearch, QueryError};
use aerodb_proto as proto;
use proto::command::Op;
use proto::{Command, outcome};
use tokio::time::{Instant, sleep};

use super::COMMAND_TIMEOUT;
use crate::base::runtime::spawn::run_blocking;
use crate::base::time::clock::Clock;
use crate::node::RaftNode;

/// How often the leader scans for expired documents.
const EXPIRE_EVERY: Duration = Duration::from_secs(1);
/// The maximum number of index entries scanned, and documents deleted, per command.
const EXPIRE_ENTRIES_PER_BATCH: usize = 500;
/// The number of batches on one index before moving to the next.
const EXPIRE_BATCHES_PER_TURN: usize = 20;
/// The maximum number of kept documents that are remembered.
const KEPT_DOCUMENTS_MAX: usize = 10_000;
/// How long kept documents are remembered, and therefore not proposed again.
const KEPT_FOR: Duration = Duration::from_secs(10);

/// On the leader, proposes deleting documents that have expired under an index with `ttl_seconds`.
pub(super) async fn expire_documents(node: Arc<RaftNode>) {
    let (mut catalog, mut leadership) =
        (node.storage.catalog.clone(), node.consensus.leadership.clone());
    // The unfinished scans, by collection ID and index ID.
    let mut cursors: HashMap<(u32, u32), ExpiryCursor> = HashMap::new();
    let mut kept = RetainedDocuments::default();
    loop {
        let ttl_indexes = if node.consensus.is_leader() {
            node.storage.engine.view().map(|view| view.expiring()).unwrap_or_default()
        } else {
            Vec::new()
        };
        cursors.retain(|index, _| ttl_indexes.contains(index));
        kept.forget_old();
        // Nothing expires until a majority has agreed on the time.
        for &index in ttl_indexes.iter().filter(|_| node.upkeep.time.is_agreed()) {
            let cursor = cursors.remove(&index).unwrap_or_default();
            let cursor = expire_from_index(&node, index, cursor, &mut kept).await;
            cursors.extend(cursor.map(|cursor| (index, cursor)));
        }
        let idle = ttl_indexes.is_empty();
        let changed = tokio::select! {
            () = node.upkeep.stop.cancelled() => return,
            // Without TTL indexes, wait for a catalog or leader change instead of polling.
            () = sleep(EXPIRE_EVERY), if !idle => Ok(()),
            changed = catalog.changed(), if idle => changed,
            changed = leadership.changed(), if idle => changed,
        };
        if changed.is_err() {
            return;
        }
    }
}

/// Where the scan of an index resumes. Earlier documents have not expired, or were kept.
#[derive(Default)]
struct ExpiryCursor {
    /// The first key of the page.
    from: Option<Vec<u8>>,
    /// The last document of the page that was kept.
    last_kept: Option<String>,
}

impl ExpiryCursor {
    /// Removes the documents up to `last_kept` from `page`. An earlier command has handled them.
    fn skip_decided(&self, page: &mut proto::ExpireDocuments) {
        let Some(last_kept) = &self.last_kept else { return };
        if let Some(at) = page.documents.iter().position(|seen| seen.id == *last_kept) {
            page.documents.drain(..=at);
        }
    }

    /// Positions the cursor after the last `kept` document, and returns whether `page` has more.
    /// That document's trigger may have used up the command's budget, and would otherwise starve
    /// the later documents in every pass.
    fn resume_after(&mut self, page: &proto::ExpireDocuments, kept: &[String]) -> bool {
        let last_seen = page.documents.last().map(|seen| &seen.id);
        self.last_kept = kept.last().filter(|id| Some(*id) != last_seen).cloned();
        self.last_kept.is_some()
    }
}

/// Deletes some batches from one index. Returns where to resume, or `None` at the index's end.
async fn expire_from_index(
    node: &Arc<RaftNode>,
    index: (u32, u32),
    mut cursor: ExpiryCursor,
    kept: &mut RetainedDocuments,
) -> Option<ExpiryCursor> {
    let mut limit = EXPIRE_ENTRIES_PER_BATCH;
    for _ in 0..EXPIRE_BATCHES_PER_TURN {
        let (engine, from, now_ms) =
            (node.storage.engine.clone(), cursor.from.clone(), node.upkeep.time.now_ms());
        let find = move || engine.view()?.find_expired(index, from.as_deref(), now_ms, limit);
        let expired: Result<ExpirySearch, QueryError> =
            run_blocking(node.storage.spawner.as_ref(), find).await;
        let ExpirySearch { mut command, next } = match expired {
            Ok(expired) => expired,
            Err(error) => {
                tracing::warn!(%error, "cannot scan for expired documents");
                return None;
            }
        };
        cursor.skip_decided(&mut command);
        kept.exclude_from(&mut command);
        let documents = command.documents.len();
        if documents > 0 {
            let proposed = command.clone();
            let command = Command { op: Some(Op::Expire(command)), ..Command::default() };
            match node
                .consensus
                .submitter
                .submit_internal(command, Instant::now() + COMMAND_TIMEOUT)
                .await
            {
                Ok(outcome) => match outcome.result {
                    // No later document would fit either.
                    Some(outcome::Result::Refusal(refusal)) if refusal.code == STORAGE_FULL => {
                        return None;
                    }
                    // The batch may be too large, so retry with fewer documents. If even a single
                    // document is rejected, skip it.
                    Some(outcome::Result::Refusal(refusal)) if limit == 1 => {
                        tracing::warn!(
                            refusal = refusal.detail.as_str(),
                            "cannot delete an expired document"
                        );
                    }
                    Some(outcome::Result::Refusal(_)) => {
                        limit = (limit / 8).max(1);
                        continue;
                    }
                    Some(outcome::Result::Done(done)) if !done.kept.is_empty() => {
                        let is_unfinished = cursor.resume_after(&proposed, &done.kept);
                        kept.record_kept(&proposed, done, outcome.revision);
                        if is_unfinished {
                            continue;
                        }
                    }
                    _ => tracing::debug!(documents, "deleted expired documents"),
                },
                // The leader has changed or is unknown. Retry later.
                Err(_) => return Some(cursor),
            }
        }
        cursor = ExpiryCursor { from: Some(next?), last_kept: None };
    }
    Some(cursor)
}

/// Expired documents that a reference or a trigger has kept. They are not proposed again for a
/// while, because that would only delay other writes.
#[derive(Default)]
struct RetainedDocuments {
    /// The revision of the command that kept a document, by collection and ID. The document's own
    /// revision is not enough, because the trigger that keeps it may also update it.
    documents: HashMap<(u32, String), u64>,
    /// When the first of these documents was recorded.
    since: Option<Instant>,
}

impl RetainedDocuments {
    /// Forgets all documents after [`KEPT_FOR`], so that their deletion is retried. The references
    /// to them may be gone by then.
    fn forget_old(&mut self) {
        if self.since.is_some_and(|since| since.elapsed() > KEPT_FOR) {
            *self = Self::default();
        }
    }

    /// Removes the documents that were kept and have not changed since.
    fn exclude_from(&self, command: &mut proto::ExpireDocuments) {
        if !self.documents.is_empty() {
            let collection_id = command.collection_id;
            command.documents.retain(|seen| {
                let kept_at = self.documents.get(&(collection_id, seen.id.clone()));
                kept_at.is_none_or(|revision| seen.revision > *revision)
            });
        }
    }

    /// Remembers the `proposed` documents that the command at `revision` has kept.
    fn record_kept(&mut self, proposed: &proto::ExpireDocuments, done: proto::Done, revision: u64) {
        if self.since.is_none() {
            let (documents, because) = (done.kept.len(), done.kept_because.as_str());
            tracing::warn!(
                documents,
                because,
                "expired documents were kept because of references or triggers"
            );
            self.since = Some(Instant::now());
        }
        let ids: HashSet<String> = done.kept.into_iter().collect();
        let retained = proposed.documents.iter().filter(|document| ids.contains(&document.id));
        let retained = retained.map(|document| {
            ((proposed.collection_id, document.id.clone()), revision.max(document.revision))
        });
        let capacity = KEPT_DOCUMENTS_MAX.saturating_sub(self.documents.len());
        self.documents.extend(retained.take(capacity));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn build_page(documents: &[(&str, u64)]) -> proto::ExpireDocuments {
        let documents = documents
            .iter()
            .map(|&(id, revision)| proto::SeenDocument { id: id.to_owned(), revision });
        proto::ExpireDocuments { collection_id: 1, index_id: 1, documents: documents.collect() }
    }

    #[test]
    fn document_that_its_trigger_updates_is_not_proposed_again() {
        let mut kept = RetainedDocuments::default();
        let done = proto::Done { kept: vec!["a".into(), "b".into()], ..proto::Done::default() };
        kept.record_kept(&build_page(&[("a", 3), ("b", 4)]), done, 7);
        // The trigger has updated `a`, and a later write has updated `b`.
        let mut page = build_page(&[("a", 7), ("b", 8), ("c", 5)]);
        kept.exclude_from(&mut page);
        assert_eq!(page, build_page(&[("b", 8), ("c", 5)]));
    }

    #[test]
    fn scan_resumes_after_a_document_that_ended_its_command() {
        let (mut cursor, mut page) = (ExpiryCursor::default(), build_page(&[("a", 3), ("b", 4)]));
        assert!(cursor.resume_after(&page, &["a".into()]));
        cursor.skip_decided(&mut page);
        assert_eq!(page, build_page(&[("b", 4)]));
        assert!(!cursor.resume_after(&page, &["b".into()]));
    }
}
