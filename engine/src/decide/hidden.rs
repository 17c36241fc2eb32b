//! Decides the *hidden batches* by which a large transaction moves its rows to the log before it
//! commits. "Hidden writes" in `docs/design/replication.md` has the rules.
//!
//! A batch is a log entry that changes one table, usually by writing rows. The first batch *marks*
//! the table: until the commit, others read it as it was before.
//!
//! 1. The transaction's overlay marks its largest tables (`overlay/own_marks.rs`), and turns their
//!    rows into batches (`overlay/spill.rs`). A load bypasses it (`overlay/bulk_writer.rs`).
//! 2. The batches wait in a queue (`locks/hidden_batches.rs`). The statement continues until it
//!    needs their rows (`overlay/awaited_batches.rs`).
//! 3. The decide task checks each batch here, and gives it a revision and a log entry.
//! 4. Once they are applied, the statement continues on a snapshot that contains them.

use std::sync::Arc;

use aerodb_proto::effect::Kind;
use aerodb_proto::hidden_batch::Action;
use aerodb_proto::{Effect, HiddenBatch, HiddenWrites, SqlResults, outcome};

use super::base::error::{DecideError, refuse_concurrent};
use super::base::{CommitStamp, OperationDecision};
use super::decider::Decider;
use super::overlay::disk_demand::refuse_for_disk_space;
use super::overlay::index_entries::{IndexFieldReader, compute_changes};
use super::overlay::{Overlay, has_stamps};
use crate::base::disk_budget::DiskDemand;
use crate::base::packed_keys::PackedKeys;
use crate::catalog::Catalog;
use crate::document::body;
use crate::storage::error::Error;
use crate::storage::state::record::{DocumentRecord, RecordView};
use crate::storage::state::{self, DOC, keys};

/// A detached run or a transaction uses batches if its effects exceed this size.
pub(super) const ENTRY_BYTES_MAX: usize = 4 << 20;
/// A write with fewer bytes of documents is not measured: it is assumed to fit into one log entry
/// together with its index entries.
pub(super) const MEASURED_BYTES_MIN: usize = 256 << 10;
/// A batch ends once it has this size. Other writes wait while one is applied.
pub(super) const BATCH_BYTES: usize = 512 << 10;
/// The maximum number of rows in a batch.
pub(super) const BATCH_ROWS_MAX: usize = 2_000;
/// The maximum number of entries in a batch that has only index entries.
pub(super) const BATCH_ENTRIES_MAX: usize = 4_000;

/// A hidden batch that has no revision yet.
pub(super) struct PlannedBatch {
    pub(super) collection: u32,
    pub(super) action: BatchAction,
}

/// What a batch does to its table. `RevertWrite` undoes the latest `Write` or `Truncate`, and
/// `RevertMark` removes the mark.
pub(super) enum BatchAction {
    Mark,
    Write {
        effects: Vec<Effect>,
        /// The creation time that the transaction has given to its new rows.
        provisional_ms: u64,
        demand: DiskDemand,
        indexes: BatchIndexes,
    },
    /// Empties the table by retiring its storage generation, which needs no disk space.
    Truncate,
    RevertWrite,
    RevertMark,
}

/// Whether the index changes of a batch must be computed again once it has its revision and time.
pub(super) enum BatchIndexes {
    /// They depend on neither, so they are used as they are.
    Final,
    /// They depend on the batch's revision or time.
    Provisional,
    /// They depend on the batch's revision or time, and the transaction has redefined the
    /// collection, so they must be computed with this catalog of the transaction.
    Redefined(Arc<Catalog>),
}

/// How hidden batches follow each other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BatchPacing {
    /// Only one batch is in flight at a time, so other requests wait for at most one.
    #[default]
    Sequential,
    /// A batch can be decided and replicated while the previous one is applied.
    Pipelined,
}

/// The marked collections that `effects` would change.
pub(super) fn list_marked_targets(catalog: &Catalog, effects: &[Effect]) -> Vec<u32> {
    if !catalog.marks().has_open() || crate::planted!("mark-unlocked") {
        return Vec::new();
    }
    let targets = effects.iter().filter_map(|effect| match effect.kind.as_ref()? {
        Kind::PutDoc(put) => Some(put.collection_id),
        Kind::DeleteDoc(delete) => Some(delete.collection_id),
        Kind::RewriteDoc(rewrite) => Some(rewrite.collection_id),
        Kind::IndexBatch(batch) => Some(batch.collection_id),
        Kind::CreateCollection(collection) => Some(collection.id),
        Kind::ChangeCollection(change) => change.collection.as_ref().map(|it| it.id),
        Kind::DropCollection(dropped) => Some(dropped.collection_id),
        _ => None,
    });
    targets.filter(|id| catalog.marks().find_open(*id).is_some()).collect()
}

/// Gives the rows of a batch their revision and time.
fn stamp_rows(
    effects: &mut [Effect],
    provisional_ms: u64,
    stamp: CommitStamp,
) -> Result<(), Error> {
    for effect in effects {
        if let Some(Kind::RowRun(run)) = &mut effect.kind {
            run.created_ms = stamp.time_ms;
        }
        let Some(Kind::PutDoc(put)) = &mut effect.kind else { continue };
        // A `previous_revision` of 0 means that the row is new.
        if put.previous_revision == 0 && put.created_ms == provisional_ms {
            put.created_ms = stamp.time_ms;
        }
        // A JSON body contains its system fields, whereas a packed row has them in its record.
        if put.packed_row.is_empty() {
            put.body = body::restamp(&put.body, Some(put.created_ms), stamp.into())?;
        } else {
            put.updated_ms = stamp.time_ms;
        }
    }
    Ok(())
}

impl Decider {
    /// Schedules the rollback of all stored marks when a leader starts to decide. Their
    /// transactions ended with the previous *epoch*, the period in which one leader decides
    /// commands.
    pub(super) fn revert_abandoned_marks(&self) -> Result<(), Error> {
        if crate::planted!("abandoned-mark-kept") {
            return Ok(());
        }
        for collection in self.overlay.catalog().marks().list_open() {
            let stored = self.engine.current().store.snapshot();
            let write_count = state::count_hidden_writes(&*stored, collection)?;
            self.locks().revert_abandoned_mark(collection, write_count);
        }
        Ok(())
    }

    /// Whether a large transaction, or its rollback, has begun its hidden batches and not ended.
    pub fn has_open_marks(&self) -> bool {
        self.overlay.catalog().marks().has_open()
    }

    /// Decides the next hidden batch, if there is one. It needs an entry of its own, so close the
    /// entry under construction before and after this call.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn decide_hidden_batch(&mut self, now_ms: u64) -> Result<(), Error> {
        if self.has_work() {
            return Err(Error::Inconsistent("a hidden step does not start its entry".into()));
        }
        let revision = self.revision + 1;
        let Some(batch) = self.locks().take_hidden_batch(revision) else { return Ok(()) };
        let time_ms = self.times.command_time_ms(now_ms);
        let needed_bytes = match &batch.action {
            BatchAction::Write { demand, .. } => demand.bytes(),
            _ => 0,
        };
        let spent_bytes = self.engine.disk_budget().spent_bytes();
        let action = match batch.action {
            BatchAction::Mark => {
                self.overlay.marks_mut().mark(batch.collection, self.revision);
                Action::Mark(true)
            }
            BatchAction::Write { demand, .. } if !self.engine.disk_budget().allows(demand) => {
                self.locks().refuse_hidden_batch(refuse_for_disk_space());
                return Ok(());
            }
            BatchAction::Truncate => Action::Truncate(true),
            BatchAction::Write { mut effects, provisional_ms, indexes, .. } => {
                let stamp = CommitStamp { revision, time_ms };
                stamp_rows(&mut effects, provisional_ms, stamp)?;
                let checked = self
                    .check_hidden_writes(batch.collection, &effects)
                    .and_then(|()| self.reindex_rows(&mut effects, revision, &indexes));
                match checked {
                    Ok(()) => {}
                    Err(DecideError::Failed(error)) => return Err(error),
                    Err(DecideError::Refused(refused)) => {
                        self.locks().refuse_hidden_batch(refused);
                        return Ok(());
                    }
                }
                if let Some(run) = &mut self.batched {
                    run.record_batch(batch.collection, &effects, stamp);
                }
                Action::Write(HiddenWrites { effects })
            }
            BatchAction::RevertWrite => Action::Revert(true),
            BatchAction::RevertMark => {
                self.overlay.marks_mut().unmark(batch.collection);
                Action::Revert(true)
            }
        };
        let batch = HiddenBatch { collection_id: batch.collection, action: Some(action) };
        let decision = OperationDecision::Change {
            effects: vec![Effect { kind: Some(Kind::HiddenBatch(batch)) }],
            result: outcome::Result::Sql(SqlResults::default()),
        };
        drop(self.accept_decision(None, None, decision, time_ms));
        // That has counted the effects, but not the rows that they copy to history.
        let budget = self.engine.disk_budget();
        budget.spend((spent_bytes + needed_bytes).saturating_sub(budget.spent_bytes()));
        Ok(())
    }

    /// Refuses a batch unless the version that each row expects to replace is the stored one. Locks
    /// should ensure that, but a mismatch during apply would stop every node.
    ///
    /// The previous batch may not be applied yet, so the two must not share a row. All earlier
    /// batches are in the store.
    fn check_hidden_writes(&self, collection: u32, effects: &[Effect]) -> Result<(), DecideError> {
        let replaced = effects.iter().filter_map(|effect| match effect.kind.as_ref()? {
            Kind::PutDoc(it) => Some((&it.id[..], it.previous_revision)),
            Kind::DeleteDoc(it) => Some((&it.id[..], it.previous_revision)),
            _ => None,
        });
        let mut replaced: Vec<_> = replaced.collect();
        replaced.sort_unstable();
        let mut packed = PackedKeys::with_capacity(replaced.len());
        for (id, _) in &replaced {
            packed.push(keys::doc_parts(&collection.to_be_bytes(), id));
        }
        let packed = Arc::new(packed);
        let keys: Vec<&[u8]> = packed.iter().collect();
        if let Some(unapplied) = self.locks().record_batch_rows(packed.clone())
            && unapplied.iter().any(|key| keys.binary_search(&key).is_ok())
        {
            return Err(refuse_concurrent("update").into());
        }
        let current = self.engine.current();
        let mut uncached: Vec<&[u8]> = Vec::with_capacity(keys.len());
        let mut revisions: Vec<u64> = Vec::with_capacity(keys.len());
        for (key, (_, expected)) in keys.into_iter().zip(replaced) {
            // A cached version is sufficient, because apply also reads replaced versions from
            // there.
            if expected != 0
                && let Some(cached) = current.document_cache.get(key)
                && RecordView::parse(&cached).map_err(Error::from)?.revision == expected
            {
                continue;
            }
            uncached.push(key);
            revisions.push(expected);
        }
        if uncached.is_empty() {
            return Ok(());
        }
        let stored = current.tables.snapshot().get_many(DOC, &uncached);
        for (stored, expected) in stored.map_err(Error::from)?.iter().zip(revisions) {
            let version = stored.as_deref().map(RecordView::parse).transpose();
            if version.map_err(Error::from)?.map_or(0, |it| it.revision) != expected {
                return Err(refuse_concurrent("update").into());
            }
        }
        Ok(())
    }

    /// Computes the index changes of a batch again, now that its rows have `revision` and a time.
    fn reindex_rows(
        &self,
        effects: &mut [Effect],
        revision: u64,
        indexes: &BatchIndexes,
    ) -> Result<(), DecideError> {
        let redefined;
        let overlay = match indexes {
            BatchIndexes::Final => return Ok(()),
            BatchIndexes::Provisional => &self.overlay,
            BatchIndexes::Redefined(catalog) => {
                let current = self.engine.current();
                redefined = Overlay::new(self.engine.clone(), &current.meta, catalog.clone());
                &redefined
            }
        };
        let stored = self.engine.current().tables.snapshot();
        let mut reader = IndexFieldReader::default();
        for effect in effects {
            let Some(Kind::PutDoc(put)) = &mut effect.kind else { continue };
            let collection = put.collection_id;
            let base = stored.get(DOC, &keys::doc(collection, &put.id)).map_err(Error::from)?;
            let base =
                base.map(|bytes| DocumentRecord::decode(&*stored, collection, &put.id, bytes));
            let base = base.transpose().map_err(Error::from)?;
            let base = overlay.catalog().upgrade_record(collection, base)?;
            let now =
                DocumentRecord::from_put(put, revision, base.as_ref()).map_err(Error::from)?;
            let id = String::from_utf8_lossy(&put.id);
            let changes =
                compute_changes(overlay, &mut reader, collection, &id, base.as_ref(), Some(&now))?;
            if matches!(indexes, BatchIndexes::Provisional) {
                put.indexes = changes.indexes;
                continue;
            }
            // Replace only the changes of indexes that contain a revision or time. The others must
            // stay, because only the transaction knows which rows have entries in its new indexes.
            let all = overlay.catalog().indexes(collection);
            let is_stamped =
                |id: u32| all.iter().any(|it| it.definition.id == id && has_stamps(it));
            put.indexes.retain(|change| !is_stamped(change.index_id));
            put.indexes.extend(changes.indexes.into_iter().filter(|it| is_stamped(it.index_id)));
            put.indexes.sort_by_key(|change| change.index_id);
        }
        Ok(())
    }

    /// Updates the leader's in-memory marks when an accepted command commits hidden writes or
    /// forgets a committed range.
    pub(super) fn record_ranges(&mut self, effects: &[Effect], revision: u64) {
        for effect in effects {
            match &effect.kind {
                Some(Kind::CommitHidden(id)) => {
                    self.overlay.marks_mut().commit(*id, revision);
                    self.overlay.sizes.forget(*id);
                }
                Some(Kind::ForgetRange(range)) => {
                    self.overlay.marks_mut().forget(range.collection_id, range.commit_revision);
                }
                _ => {}
            }
        }
    }
}
