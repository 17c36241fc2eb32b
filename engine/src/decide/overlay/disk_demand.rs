//! Classifies writes by the disk space that they need, and refuses those that exceed the
//! [budget](crate::base::disk_budget).
//!
//! | Write | Is refused |
//! |---|---|
//! | Inserts, updates, uploads, sign-ups, index builds, restores | Once only the reserve is left |
//! | Deletions and changes of users, which add to history | If they do not fit the reserve |
//! | Sign-ins, and other changes of definitions and of system collections | Never |
//!
//! An update counts as growth even if the document shrinks, because its old version is kept. A
//! transaction that does both is a deletion if its [balance](weigh_change) is negative.

use aerodb_proto::command::Op;
use aerodb_proto::effect::Kind;
use aerodb_proto::{Collection, Effect, IndexState, Refusal, SystemWrite};
use aerodb_sql::base::sqlstate;
use prost::Message;

use super::quota::measure_growth;
use super::spill::measure_body;
use super::{BatchSummary, Overlay};
use crate::base::disk_budget::{DiskBudget, DiskDemand, STORAGE_FULL, describe_storage_full};
use crate::catalog::credential::{SESSIONS, USERS};
use crate::catalog::is_system;
use crate::decide::base::error::refuse_with_sqlstate;
use crate::storage::state::record::DocumentRecord;

/// The system collections in which a new document is application data. The others record how the
/// cluster and its existing users operate.
const SYSTEM_DATA_COLLECTIONS: [&str; 9] = [
    "_function_parts",
    "_jobs",
    "_messages",
    "_objects",
    "_s3_parts",
    "_sql_outbox",
    "_uploads",
    "_users",
    "_vault_secrets",
];
/// No single command needs this much, so with more headroom commands are not examined.
const AMPLE_BYTES: u64 = 1 << 30;
/// The most that a large deletion keeps free for its rollback. Beyond that, compaction frees space
/// while the rollback runs.
const SPARE_BYTES_MAX: u64 = 512 << 20;

pub(in crate::decide) fn refuse_for_disk_space() -> Refusal {
    let refusal = refuse_with_sqlstate(sqlstate::DISK_FULL, describe_storage_full());
    Refusal { code: STORAGE_FULL.to_owned(), ..refusal }
}

/// The disk space of a write. Its effects go to the log. They also go to the state, unless the
/// document versions that it stores and copies to history are larger.
pub(in crate::decide) fn estimate_disk_bytes(effect_bytes: usize, version_bytes: usize) -> u64 {
    (effect_bytes + effect_bytes.max(version_bytes)) as u64
}

/// What a change adds to the *balance* of its transaction: the bytes that it writes, less those
/// that it deletes. An update that shrinks a document adds nothing, because a deletion does that to
/// the documents that refer to it.
pub(super) fn weigh_change(before: Option<&DocumentRecord>, after: Option<&DocumentRecord>) -> i64 {
    if after.is_none() {
        -(measure_body(before) as i64)
    } else if measure_growth(before, after) < 0 {
        0
    } else {
        measure_body(after) as i64
    }
}

/// Whether `write` names only system collections. Its triggers may still write to others.
fn is_service_write(write: &SystemWrite) -> bool {
    write.transaction.iter().flat_map(|it| &it.operations).all(|it| is_system(&it.collection))
}

impl Overlay {
    fn disk_budget(&self) -> &DiskBudget {
        self.engine.disk_budget()
    }

    /// The size of the staged documents and of the versions that they replace.
    pub(in crate::decide) fn count_version_bytes(&self) -> usize {
        let versions = self.staged_versions();
        versions.map(|(_, before, after)| measure_body(before) + measure_body(after)).sum()
    }

    /// Refuses work that would grow the data in the background. Unlike other commands, it is
    /// checked before it is staged.
    pub(in crate::decide) fn check_background_growth(&self, op: &Op) -> Result<(), Refusal> {
        if !self.disk_budget().remaining().is_nearly_full() {
            return Ok(());
        }
        match op {
            Op::BuildIndex(batch) if !self.is_system_id(batch.collection_id) => {
                Err(refuse_for_disk_space())
            }
            Op::BeginRestore(_) => Err(refuse_for_disk_space()),
            _ => Ok(()),
        }
    }

    /// Refuses the staged command `op` if its `effects` do not fit on the disks.
    pub(in crate::decide) fn check_disk_space(
        &self,
        op: &Op,
        effects: &[Effect],
    ) -> Result<(), Refusal> {
        let remaining = self.disk_budget().remaining();
        if !remaining.is_nearly_full() && remaining.deletion_bytes >= AMPLE_BYTES {
            return Ok(());
        }
        match self.find_demand(op, effects) {
            Some(demand) if !self.disk_budget().allows(demand) => Err(refuse_for_disk_space()),
            _ => Ok(()),
        }
    }

    /// Returns `None` for a command that is never refused.
    fn find_demand(&self, op: &Op, effects: &[Effect]) -> Option<DiskDemand> {
        let effect_bytes = effects.iter().map(Message::encoded_len).sum();
        let bytes = estimate_disk_bytes(effect_bytes, self.count_version_bytes());
        let growth = DiskDemand::Growth { bytes };
        let deletion = DiskDemand::Deletion { bytes, spare_bytes: 0 };
        match op {
            // What triggers write must not prevent a sign-in, an expiry or a vacuum.
            Op::System(write) if is_service_write(write) => {
                let named = || write.transaction.iter().flat_map(|it| &it.operations);
                let is_named = |name: &str| named().any(|it| it.collection == name);
                if self.inserts_system_data(is_named) {
                    return Some(growth);
                }
                let is_user_change = self.changes(USERS.name) && !self.changes(SESSIONS.name);
                return is_user_change.then_some(deletion);
            }
            Op::Expire(expire) if self.is_system_id(expire.collection_id) => return None,
            Op::Expire(_) | Op::EraseDroppedValues(_) => return Some(deletion),
            _ => {}
        }
        if effects.iter().any(|effect| self.builds_index(effect)) {
            return Some(growth);
        }
        let staged = || self.staged_versions().filter(|(id, ..)| !self.is_system_id(*id));
        let balance_bytes: i64 =
            staged().map(|(_, before, after)| weigh_change(before, after)).sum();
        // Hidden batches have been admitted already, but they show what the transaction is for.
        if balance_bytes + self.sum_batch_balances() < 0 {
            return Some(deletion);
        }
        let has_writes = staged().any(|(_, _, after)| after.is_some());
        (has_writes || self.inserts_system_data(|_| true)).then_some(growth)
    }

    pub(super) fn is_system_id(&self, collection: u32) -> bool {
        self.catalog().by_id(collection).is_some_and(|it| is_system(&it.name))
    }

    /// Whether the command changes a document of the collection `name`.
    fn changes(&self, name: &str) -> bool {
        let Some(collection) = self.catalog().get(name) else { return false };
        self.staged_versions().any(|(id, ..)| id == collection.id)
    }

    fn sum_batch_balances(&self) -> i64 {
        self.hidden.batches.iter().map(|batch| batch.balance_bytes).sum()
    }

    /// Whether the command adds more documents to one of the selected [`SYSTEM_DATA_COLLECTIONS`]
    /// than it deletes there. Moving a file does not.
    fn inserts_system_data(&self, is_selected: impl Fn(&str) -> bool) -> bool {
        let selected = SYSTEM_DATA_COLLECTIONS.into_iter().filter(|name| is_selected(name));
        selected.filter_map(|name| self.catalog().get(name)).any(|collection| {
            let staged = self.staged_versions().filter(|(id, ..)| *id == collection.id);
            let added = staged
                .map(|(_, before, after)| i64::from(after.is_some()) - i64::from(before.is_some()));
            added.sum::<i64>() > 0
        })
    }

    /// Whether `effect` adds the entries of a new index, or starts a build that will.
    fn builds_index(&self, effect: &Effect) -> bool {
        match &effect.kind {
            Some(Kind::IndexBatch(batch)) => {
                let has_entries = !batch.documents.is_empty() || !batch.run.is_empty();
                has_entries && !self.is_system_id(batch.collection_id)
            }
            Some(Kind::ChangeCollection(change)) => {
                change.collection.as_ref().is_some_and(|it| self.starts_build(it))
            }
            _ => false,
        }
    }

    /// A replacement does not count: the server asks for it, and its build waits for space.
    fn starts_build(&self, changed: &Collection) -> bool {
        let Some(before) = self.decided_catalog().by_id(changed.id) else { return false };
        let mut added = changed.indexes.iter().filter(|it| it.id > before.next_index_id);
        !is_system(&changed.name)
            && added.any(|it| it.state() == IndexState::Building && it.replaces == 0)
    }

    /// The demand of a hidden batch that needs `bytes`. A rollback copies the deleted rows back, so
    /// it needs as much space as the deletion.
    pub(super) fn count_batch_demand(&mut self, batch: &BatchSummary, bytes: u64) -> DiskDemand {
        // The updates that follow from a deletion can reach the log before it.
        let only_shrinks = batch.replaced_count > 0 && batch.balance_bytes <= 0;
        if !only_shrinks && batch.balance_bytes + self.sum_batch_balances() >= 0 {
            return DiskDemand::Growth { bytes };
        }
        self.spill.deletion_bytes += bytes;
        let spare_bytes = self.spill.deletion_bytes.min(SPARE_BYTES_MAX);
        DiskDemand::Deletion { bytes, spare_bytes }
    }
}
