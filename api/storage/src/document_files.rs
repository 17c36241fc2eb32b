//! Files that go with their documents. A collection's schema says of a field that it holds names of
//! objects, and that they are deleted with it:
//!
//! ```json
//! {"photo": {"type": "string", "x-file": {"bucket": "photos", "delete_with_document": true}}}
//! ```
//!
//! The leader reads the change feed of such collections, so all clients count. A file that a
//! document has lost is deleted an hour later, unless a document has it again by then: an undone
//! deletion finds its files.
//!
//! Only files in the folder of the collection and field go (`notes/photo/…`). Decide sees to it
//! that users name no files of others there (`decide/access/file_names.rs` of the engine).

mod deletion;
mod fields;

use std::sync::Arc;
use std::time::Duration;

use aerodb_engine::CollectionProperty;
use aerodb_engine::StateView;
use aerodb_engine::prepare::{SystemCollection, SystemWrite};
use aerodb_engine::view::{EventImages, FeedCursor};
use aerodb_proto::Collection;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use aerodb_api_core::access::SystemDocuments;
use aerodb_api_core::outbox;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
pub(super) use deletion::delete;
use fields::{FileField, LostFile, file_fields, lost_files};

/// How far the changes of each collection were read, by the collection's number.
pub(crate) const POSITIONS: SystemCollection =
    SystemCollection { name: "_document_files", indexes: &[], history_seconds: 0 };

/// The kind of job that deletes files.
pub(super) const LOST_FILES: &str = "lost_files";

/// How often the leader looks for changes.
const LOOK: Duration = Duration::from_secs(5);
/// Changes that are read at a time, and bytes of their documents.
const CHANGES_MAX: usize = 500;
const CHANGES_BYTES_MAX: usize = 4 << 20;
/// For how long a file stays once its document has lost it.
const KEPT_MS: u64 = 3_600_000;
/// Files of one job, and of all jobs that are written together.
const FILES_MAX: usize = 100;
const FILES_TOGETHER_MAX: usize = 1_000;

/// What a job deletes.
#[derive(Debug, Serialize, Deserialize)]
struct LostFiles {
    collection: String,
    files: Vec<LostFile>,
}

/// How far the changes of a collection were read.
#[derive(Debug, Serialize, Deserialize)]
struct ReadPosition {
    revision: u64,
}

/// Has this node look after files of documents whenever it leads.
pub(super) fn start(state: ApiState) {
    tokio::spawn(async move {
        let stopped = state.shutdown().clone();
        stopped.run_until_cancelled(look_after(state)).await;
    });
}

async fn look_after(state: ApiState) {
    loop {
        // A copy of another cluster may share its object store.
        let is_due = state.handle().is_leader() && !state.handle().are_side_effects_suspended();
        let has_more = is_due && look(&state).await;
        if !has_more {
            sleep(LOOK).await;
        }
    }
}

/// Reads a page of changes of each collection. Returns whether one of them has more.
async fn look(state: &ApiState) -> bool {
    let Ok(view) = state.local() else { return false };
    let mut has_more = false;
    for collection in view.list_with(CollectionProperty::FileFields) {
        if collection.name.starts_with('_') {
            continue;
        }
        let fields = file_fields(&collection);
        match read_changes(state, &view, &collection, &fields).await {
            Ok(more) => has_more |= more,
            // The next look may do. The other collections do not wait for it.
            Err(problem) => {
                let (code, collection) = (problem.code().name(), &collection.name);
                tracing::debug!(code, collection, "failed to clean up document files");
            }
        }
    }
    has_more
}

/// Reads a page of what has changed since the last look, and enqueues the files that documents have
/// lost. Returns whether there is more.
async fn read_changes(
    state: &ApiState,
    view: &Arc<StateView>,
    collection: &Arc<Collection>,
    fields: &[FileField],
) -> Result<bool, Problem> {
    let id = collection.id.to_string();
    let known: Option<ReadPosition> = SystemDocuments::on_this_node(state, &POSITIONS)?.get(&id)?;
    // After a restore of the cluster, revisions mean something else.
    let known = known.filter(|position| position.revision <= view.revision());
    // What a restore writes can be read once it has come to its end.
    let settled = view.settled_revision(collection);
    let Some(position) = known else {
        // The option is new: it is about what happens from now on.
        write_position(state, &id, settled).await?;
        return Ok(false);
    };
    let since = position.first_unread(collection);
    if since >= settled || !view.may_have_changed(collection, since) {
        return Ok(false);
    }
    // Files of changes that are no longer kept stay.
    let since = since.max(view.oldest_revision(collection)?);
    let mut cursor = FeedCursor::after(since);
    loop {
        let (reading, changed) = (view.clone(), collection.clone());
        let read = move || {
            let images = EventImages::Both;
            reading.read_feed_part(images, &changed, cursor, CHANGES_MAX, CHANGES_BYTES_MAX)
        };
        let (page, next) = state.fetching(read).await?;
        let lost: Vec<LostFile> =
            page.items.iter().flat_map(|change| lost_files(fields, change)).collect();
        enqueue_deletions(state, collection, &lost).await?;
        // The stored position is a whole revision, so a large one is finished first.
        if next.resume_at.is_none() {
            // The last write: jobs that are enqueued twice do no harm, and a missing one would.
            write_position(state, &id, next.revision).await?;
            return Ok(page.more);
        }
        cursor = next;
    }
}

async fn enqueue_deletions(
    state: &ApiState,
    collection: &Collection,
    lost: &[LostFile],
) -> Result<(), Problem> {
    for together in lost.chunks(FILES_TOGETHER_MAX) {
        let mut write = SystemWrite::new();
        for files in together.chunks(FILES_MAX) {
            let job = LostFiles { collection: collection.name.clone(), files: files.to_vec() };
            let job = serde_json::to_value(job).map_err(Problem::internal)?;
            write = outbox::enqueue(write, LOST_FILES, job, state.now_ms() + KEPT_MS)?;
        }
        state.write_as_service(write, None).await?;
    }
    Ok(())
}

async fn write_position(state: &ApiState, id: &str, revision: u64) -> Result<(), Problem> {
    let write = SystemWrite::new().put(&POSITIONS, id, &ReadPosition { revision })?;
    state.write_as_service(write, None).await.map(drop)
}

impl ReadPosition {
    /// The revision behind which changes are read. Before the schema was last changed the option
    /// may have been off, and what documents lost then is to stay.
    fn first_unread(&self, collection: &Collection) -> u64 {
        self.revision.max(collection.schema_version)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_before_the_schema_are_not_read() {
        let collection = Collection { schema_version: 7, ..Collection::default() };
        let begins = |revision| ReadPosition { revision }.first_unread(&collection);
        assert_eq!([3, 7, 9].map(begins), [7, 7, 9]);
    }
}
