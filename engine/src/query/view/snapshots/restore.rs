//! Prepares the commands that restore collections from a named snapshot. The leader proposes them
//! in batches, each of which writes the documents that differ in one range of IDs. A job's progress
//! is `at`, the position of its current collection, and `after`, the last ID done.

use aerodb_proto::{EndRestore, RestoreBatch, RestoredDocument};
use bytes::Bytes;

use super::differences::{DifferenceKind, DifferenceWalk, fields};
use super::obstacles;
use crate::catalog::snapshots::{RestoreJob, RestoreState};
use crate::document::query_error::QueryError;
use crate::query::view::StateView;

/// The approximate size of the documents in one batch.
const BATCH_BYTES_MAX: usize = 1 << 20;

/// What a restore has to do next.
#[derive(Clone, Debug, PartialEq)]
pub enum RestoreWork {
    /// Write the differences in a range of IDs.
    Batch(RestoreBatch),
    /// Finish the restore.
    End(EndRestore),
}

impl StateView {
    /// The next batch of `job`, which writes up to `documents_max` documents. Before the first
    /// batch, this checks for problems that prevent the restore.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn restore_work(
        &self,
        job: &RestoreJob,
        documents_max: usize,
    ) -> Result<RestoreWork, QueryError> {
        // A restore into another collection uses the snapshot's columns, even if the source's have
        // changed since.
        let mut view: Option<Self> = None;
        for target in &job.collections {
            let Some(restoring) = self.catalog.by_id(target.id) else { continue };
            // A partition has had the same changes of columns as its parent.
            let table = self.catalog.find_parent(restoring).unwrap_or(restoring);
            let is_foreign = |id| id != target.id && id != table.id;
            if let Some(restore) = restoring.restore().filter(|it| is_foreign(it.source_id)) {
                let base = view.as_ref().unwrap_or(self);
                view = Some(base.with_columns_at(restore.source_id, restore.source_revision));
            }
        }
        view.as_ref().unwrap_or(self).find_restore_work(job, documents_max)
    }

    fn find_restore_work(
        &self,
        job: &RestoreJob,
        documents_max: usize,
    ) -> Result<RestoreWork, QueryError> {
        let mut end = EndRestore { job: job.id.clone(), ..EndRestore::default() };
        if job.state == RestoreState::Checking {
            (end.problems, end.problem_count) = obstacles::find(self, job)?;
            if !end.problems.is_empty() {
                return Ok(RestoreWork::End(end));
            }
        }
        let Some(target) = job.collections.get(job.at) else { return Ok(RestoreWork::End(end)) };
        let mut batch = RestoreBatch {
            job: job.id.clone(),
            collection: job.at as u32,
            after: job.after.clone(),
            up_to: job.after.clone(),
            last: true,
            documents: Vec::new(),
        };
        // A collection that the restore drops (`goes`) gets an empty batch.
        let restoring = self.catalog.by_id(target.id).filter(|_| !target.goes);
        let Some(source) = restoring.and_then(|it| self.select_restored_rows(it)) else {
            return Ok(RestoreWork::Batch(batch));
        };
        // Compare with the partly restored state, which is hidden from other readers.
        let now = self.select_latest_rows(target.id);
        let after = Some(&*job.after).filter(|after| !after.is_empty());
        let (mut walk, mut bytes) = (DifferenceWalk::new(self, now, source, after, &|| false), 0);
        while let Some(found) = walk.next()? {
            let is_full = batch.documents.len() >= documents_max || bytes > BATCH_BYTES_MAX;
            // A batch cannot end at the empty ID, which also stands for the start.
            if is_full && !batch.up_to.is_empty() {
                batch.last = false;
                break;
            }
            let restored = match found.kind {
                DifferenceKind::Deleted => None,
                DifferenceKind::Added | DifferenceKind::Changed => {
                    self.read_own_version(source.id, found.id.as_bytes(), source.revision)?
                }
            };
            // Empty fields stand for a deletion.
            let (fields, created_ms) = match restored {
                Some(document) => (Bytes::from(fields(&document.body)?), document.created_ms),
                None => (Bytes::new(), 0),
            };
            bytes += found.id.len() + fields.len();
            batch.up_to.clone_from(&found.id);
            batch.documents.push(RestoredDocument { id: found.id, fields, created_ms });
        }
        Ok(RestoreWork::Batch(batch))
    }
}
