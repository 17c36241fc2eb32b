//! Who has read documents of collections that ask for it. Reads are summed by caller and collection
//! and written a few at a time: an entry for each would make every read a write. A node that dies
//! loses those of the last seconds.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use aerodb_engine::BodyHeader;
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

/// How long reads are summed.
const SUMMED_FOR: Duration = Duration::from_secs(5);
/// Entries of one write.
const ENTRIES_MAX: usize = 100;
/// Ids of documents that one entry names, at most.
const DOCUMENT_IDS_MAX: usize = 100;

/// What a caller has read of a collection.
#[derive(Debug, Default, PartialEq, Serialize)]
struct DocumentReads {
    /// How often documents were answered.
    documents: u64,
    /// Ids of the first ones.
    ids: Vec<String>,
    /// The caller follows changes.
    follows: bool,
}

/// Reads that are not written yet, by caller and collection.
#[derive(Default)]
pub(crate) struct DocumentReadLog(Mutex<HashMap<(String, String), DocumentReads>>);

/// Notes what one caller reads of one collection.
#[derive(Clone)]
pub(crate) struct AuditedReader {
    caller: Arc<str>,
    collection: Arc<str>,
}

impl AuditedReader {
    /// For a collection that asks for it.
    pub(crate) fn of(caller: &Caller, collection: &Collection) -> Option<Self> {
        (collection.audit() == AuditScope::ReadsAndWrites)
            .then(|| Self { caller: caller.id().into(), collection: (&*collection.name).into() })
    }

    /// Notes documents that are answered, as they are stored or in parts.
    pub(crate) fn note<'a>(
        &self,
        state: &ApiState,
        documents: impl IntoIterator<Item = &'a bytes::Bytes>,
    ) {
        self.add(state, |reads| {
            for document in documents {
                reads.documents += 1;
                let id = BodyHeader::of(document).map(|header| header.id);
                let id = id.and_then(|id| serde_json::from_slice::<String>(id).ok());
                if let Some(id) = id.filter(|id| !reads.ids.contains(id))
                    && reads.ids.len() < DOCUMENT_IDS_MAX
                {
                    reads.ids.push(id);
                }
            }
        });
    }

    /// Notes that the caller reads the past of the document `id`.
    pub(crate) fn note_history(&self, state: &ApiState, id: &str) {
        self.add(state, |reads| {
            reads.documents += 1;
            if reads.ids.len() < DOCUMENT_IDS_MAX && !reads.ids.iter().any(|known| known == id) {
                reads.ids.push(id.to_owned());
            }
        });
    }

    /// Notes that the caller follows changes of the collection.
    pub(crate) fn note_following(&self, state: &ApiState) {
        self.add(state, |reads| reads.follows = true);
    }

    /// The first read after a while has all be written a little later.
    fn add(&self, state: &ApiState, add: impl FnOnce(&mut DocumentReads)) {
        let (is_first, is_full) = {
            let mut waiting = state.document_reads().0.lock();
            let is_first = waiting.is_empty();
            let key = (self.caller.to_string(), self.collection.to_string());
            let reads = waiting.entry(key).or_default();
            add(reads);
            // A page of groups or an empty one tells no document.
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
                    // A node that stops writes what it has.
                    state.shutdown().run_until_cancelled(sleep(SUMMED_FOR)).await;
                }
                if let Err(problem) = write(&state).await {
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

async fn write(state: &ApiState) -> Result<(), Problem> {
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
