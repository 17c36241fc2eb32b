//! Read auditing for collections that enable it. Reads are aggregated by caller and collection and
//! written in batches, because an entry per read would turn every read into a write. A node that
//! crashes loses the last few seconds of entries.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use aerodb_engine::BodyHeader;
use aerodb_engine::ReturnedBody;
use aerodb_engine::prepare::SystemWrite;
use aerodb_proto::{AuditScope, Collection};
use parking_lot::Mutex;
use serde::Serialize;
use serde_json::json;
use tokio::time::sleep;

use super::with_audit_entry_by;
use crate::caller::Caller;
use crate::state::ApiState;
use aerodb_api_http::error::Problem;

/// How long reads are aggregated before they are written.
const SUMMED_FOR: Duration = Duration::from_secs(5);
/// Maximum entries in one write.
const ENTRIES_MAX: usize = 100;
/// Maximum document IDs in one entry.
const DOCUMENT_IDS_MAX: usize = 100;

/// One caller's aggregated reads of one collection.
#[derive(Debug, Default, PartialEq, Serialize)]
struct DocumentReads {
    /// The number of documents returned.
    documents: u64,
    /// The IDs of the first documents returned.
    ids: Vec<String>,
    /// Whether the caller subscribed to changes.
    follows: bool,
    /// Whether SQL read the collection. Its rows are not counted.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    sql: bool,
}

/// Reads that have not been written yet, by caller and collection.
#[derive(Default)]
pub(crate) struct DocumentReadLog(Mutex<HashMap<(String, String), DocumentReads>>);

/// Records one caller's reads of one collection.
#[derive(Clone)]
pub(crate) struct AuditedReader {
    caller: Arc<str>,
    collection: Arc<str>,
}

impl AuditedReader {
    /// Returns `None` unless the collection audits reads.
    pub(crate) fn of(caller: &Caller, collection: &Collection) -> Option<Self> {
        (collection.audit() == AuditScope::ReadsAndWrites)
            .then(|| Self { caller: caller.id().into(), collection: (&*collection.name).into() })
    }

    /// Records returned documents, whether complete or projected.
    pub(crate) fn note<'a, Body: ReturnedBody>(
        &self,
        state: &ApiState,
        documents: impl IntoIterator<Item = &'a Body>,
    ) {
        self.add(state, |reads| {
            for document in documents {
                reads.documents += 1;
                let document = document.as_view().to_json();
                let id = BodyHeader::of(&document).map(|header| header.id);
                // A document whose system fields are hidden has no header.
                let id = id
                    .or_else(|| aerodb_engine::json::member_as_text(&document, 0, "id").flatten());
                let id = id.and_then(|id| serde_json::from_slice::<String>(id).ok());
                if let Some(id) = id.filter(|id| !reads.ids.contains(id))
                    && reads.ids.len() < DOCUMENT_IDS_MAX
                {
                    reads.ids.push(id);
                }
            }
        });
    }

    /// Records a read of the history of document `id`.
    pub(crate) fn note_history(&self, state: &ApiState, id: &str) {
        self.add(state, |reads| {
            reads.documents += 1;
            if reads.ids.len() < DOCUMENT_IDS_MAX && !reads.ids.iter().any(|known| known == id) {
                reads.ids.push(id.to_owned());
            }
        });
    }

    /// Records a subscription to the collection's changes.
    pub(crate) fn note_following(&self, state: &ApiState) {
        self.add(state, |reads| reads.follows = true);
    }

    /// Records that a SQL statement or function read the collection.
    pub(crate) fn note_sql(&self, state: &ApiState) {
        self.add(state, |reads| reads.sql = true);
    }

    /// Records what the SQL of a refused write has read, because its error can quote the data.
    pub(crate) fn note_failed_sql(state: &ApiState, caller: Option<&Caller>, problem: &Problem) {
        if let Some(failure) = problem.sql() {
            Self::note_uncommitted_sql(state, caller, &failure.audited_collections);
        }
    }

    /// Records the reads of SQL on the leader that no commit has recorded.
    pub(crate) fn note_uncommitted_sql(
        state: &ApiState,
        caller: Option<&Caller>,
        collections: &[String],
    ) {
        for collection in collections {
            let caller = caller.map_or("system", Caller::id).into();
            Self { caller, collection: collection.as_str().into() }.note_sql(state);
        }
    }

    /// The first pending read schedules a delayed flush.
    fn add(&self, state: &ApiState, add: impl FnOnce(&mut DocumentReads)) {
        let (is_first, is_full) = {
            let mut waiting = state.document_reads().0.lock();
            let is_first = waiting.is_empty();
            let key = (self.caller.to_string(), self.collection.to_string());
            let reads = waiting.entry(key).or_default();
            add(reads);
            // Grouped and empty pages reveal no documents.
            if *reads == DocumentReads::default() {
                let key = (self.caller.to_string(), self.collection.to_string());
                waiting.remove(&key);
                return;
            }
            (is_first, waiting.len() == ENTRIES_MAX)
        };
        if is_first || is_full {
            let state = state.clone();
            tokio::spawn(async move {
                if !is_full {
                    // Flush early on shutdown.
                    state.shutdown().run_until_cancelled(sleep(SUMMED_FOR)).await;
                }
                if let Err(problem) = flush_reads(&state).await {
                    let code = problem.code().name();
                    tracing::warn!(
                        event = "audit_entry_lost",
                        code,
                        "failed to record document reads in the audit log"
                    );
                }
            });
        }
    }
}

async fn flush_reads(state: &ApiState) -> Result<(), Problem> {
    let waiting = std::mem::take(&mut *state.document_reads().0.lock());
    if waiting.is_empty() {
        return Ok(());
    }
    let mut write = SystemWrite::new();
    for ((caller, collection), reads) in waiting {
        let now_ms = state.now_ms();
        let detail = json!(reads);
        write = with_audit_entry_by(write, now_ms, &caller, "documents_read", &collection, detail)?;
    }
    state.write_as_service(write, None).await.map(drop)
}
