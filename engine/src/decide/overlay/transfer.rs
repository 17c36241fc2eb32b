//! Transfers the writes of a large command between overlays.
//!
//! Such a command runs on a worker thread, against a snapshot and with a provisional revision and
//! timestamp. To commit it, the decide task moves its staged documents into the main overlay and
//! gives them their final revision and timestamp.

use aerodb_proto::effect::Kind;
use aerodb_proto::{Effect, IndexChange};

use super::{Overlay, StagedDocument};
use crate::base::hash_maps::{DocKey, DocRef, HashMap, IndexMap};
use crate::catalog::credential::stores_accounts;
use crate::catalog::delayed_jobs::PENDING_JOBS;
use crate::catalog::sql::stores_messages;
use crate::catalog::{Catalog, is_system};
use crate::decide::base::CommitStamp;
use crate::decide::write::references::ReferenceEntry;
use crate::document::body;
use crate::document::index::CompiledIndex;
use crate::prepare::SYSTEM_FIELDS;
use crate::storage::error::Error;
use crate::storage::state::body::RowStamp;

/// The documents that a command has staged, with their index changes, unique values (`owners`) and
/// reference entries (`referrers`).
pub(in crate::decide) struct StagedWrites {
    documents: IndexMap<DocKey, StagedDocument>,
    collections: Vec<u32>,
    index_changes: Vec<Option<Vec<IndexChange>>>,
    owners: HashMap<Vec<u8>, Option<String>>,
    referrers: Vec<ReferenceEntry>,
    needs_reindexing: bool,
}

impl StagedWrites {
    /// The collections that may have documents here.
    pub(in crate::decide) fn collections(&self) -> &[u32] {
        &self.collections
    }

    /// Makes the new versions keep `revision` as their `xmin`.
    pub(in crate::decide) fn set_xmin(&mut self, revision: u64) {
        for now in self.documents.values_mut().filter_map(|staged| staged.now.as_mut()) {
            now.reserved_xmin = revision;
        }
    }

    /// Makes the commit compute all index changes and check all unique values again.
    pub(in crate::decide) fn require_reindexing(&mut self) {
        self.needs_reindexing = true;
    }
}

fn is_stamp(field: &str) -> bool {
    SYSTEM_FIELDS.contains(&field)
}

/// Whether `index` contains the revision or a time of its documents.
pub(in crate::decide) fn has_stamps(index: &CompiledIndex) -> bool {
    index.members.names().any(is_stamp)
}

/// Whether batches can write the collection `name`. Of the system collections, only accounts,
/// messages and delayed jobs qualify: SQL checks their keys, and no commit writes them itself.
fn accepts_batches(name: &str) -> bool {
    !is_system(name) || stores_accounts(name) || stores_messages(name) || name == PENDING_JOBS.name
}

/// Whether the index entries of a collection's documents can change at the commit: they contain the
/// revision or a time, or the commit itself may write the documents again.
pub(super) fn needs_reindexing_at_commit(catalog: &Catalog, collection: u32) -> bool {
    catalog.by_id(collection).is_none_or(|found| is_system(&found.name))
        || indexes_stamps(catalog, collection)
}

/// Whether an index of `collection` contains the revision or a time of its documents.
pub(super) fn indexes_stamps(catalog: &Catalog, collection: u32) -> bool {
    catalog.indexed_members(collection).is_some_and(|it| it.names().any(is_stamp))
}

impl Overlay {
    /// Whether the batches of a transaction can give the rows of `collection` correct index
    /// entries. The decide task recomputes those with stamps, but checks no unique values, and
    /// assumes that all stored rows have theirs.
    pub(super) fn can_index_batches(&self, collection: u32) -> bool {
        let Some(record) = self.catalog().by_id(collection) else { return false };
        // A system collection is created together with its indexes.
        let is_new_service = is_system(&record.name) && self.catalog.by_id(collection).is_none();
        let mut stamped = self.catalog().indexes(collection).iter().filter(|it| has_stamps(it));
        accepts_batches(&record.name)
            && stamped.all(|index| {
                !index.definition.unique
                    && (is_new_service || !self.is_new_index(collection, index))
            })
    }

    /// Whether `collection` needs reindexing, and the decide task can do that for a hidden batch
    /// with the committed definitions.
    pub(super) fn can_reindex_batches(&self, collection: u32) -> bool {
        needs_reindexing_at_commit(&self.catalog, collection)
            && self.catalog.by_id(collection) == self.catalog().by_id(collection)
            && self.can_index_batches(collection)
    }

    /// Saves the index changes from `effects`, so that the commit does not recompute them.
    /// `effects` must be in the order of the staged documents.
    pub(in crate::decide) fn keep_index_changes(&mut self, effects: Vec<Effect>) {
        let mut changes = effects.into_iter().map(|effect| match effect.kind {
            Some(Kind::PutDoc(put)) => Some(put.indexes),
            Some(Kind::DeleteDoc(delete)) => Some(delete.indexes),
            _ => None,
        });
        let pair = |staged: &StagedDocument| {
            // A document that was inserted and then deleted has no effect.
            let has_effect = staged.base.is_some() || staged.now.is_some();
            if has_effect { changes.next().flatten() } else { None }
        };
        self.index_changes = self.staged.values().map(pair).collect();
    }

    pub(in crate::decide) fn take_staged(&mut self) -> StagedWrites {
        // A rollback may have left the map with much unused capacity.
        self.staged.shrink_to_fit();
        StagedWrites {
            documents: std::mem::take(&mut self.staged),
            collections: std::mem::take(&mut self.staged_collections),
            index_changes: std::mem::take(&mut self.index_changes),
            owners: std::mem::take(&mut self.staged_owners),
            referrers: self.referrers.take_staged(),
            needs_reindexing: false,
        }
    }

    /// Whether the versions that `writes` replace are still the latest.
    pub(in crate::decide) fn has_bases_of(&self, writes: &StagedWrites) -> Result<bool, Error> {
        for ((collection, id), staged) in &writes.documents {
            let is_dropped = *collection < self.next_collection_id
                && self.catalog().by_id(*collection).is_none();
            let latest = self.read_decided(*collection, id)?.map(|latest| latest.revision);
            if crate::planted!("write-after-truncate") && latest.is_none() {
                continue;
            }
            if is_dropped || latest != staged.base.as_ref().map(|base| base.revision) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Stages the worker's `writes`, and replaces their provisional revision and time (`from`) with
    /// those of the commit (`to`). Index changes that this could invalidate are dropped, to be
    /// recomputed.
    pub(in crate::decide) fn adopt_staged(
        &mut self,
        mut writes: StagedWrites,
        from: CommitStamp,
        to: CommitStamp,
    ) -> Result<(), Error> {
        let mut reindexed = writes.collections.clone();
        reindexed.retain(|collection| {
            writes.needs_reindexing || needs_reindexing_at_commit(self.catalog(), *collection)
        });
        let documents = writes.documents.iter_mut().zip(&mut writes.index_changes);
        for (((collection, _), staged), index_changes) in documents {
            staged.last_write = None;
            if reindexed.contains(collection) {
                *index_changes = None;
            }
            let Some(now) = &mut staged.now else { continue };
            // Detect whether the run created the document. Its creation time alone does not prove
            // that, because earlier commands can have the same time if the clock is behind.
            let is_created = now.created_ms == from.time_ms
                && staged.base.as_ref().is_none_or(|base| base.created_ms != from.time_ms);
            let created_ms = if is_created { to.time_ms } else { now.created_ms };
            let stamp = RowStamp { revision: to.revision, created_ms, updated_ms: to.time_ms };
            body::set_stamp(now, stamp)?;
        }
        // Drop the unique values of those documents too, but not those that an index build has
        // found in others. An index key starts with its collection's ID.
        writes.owners.retain(|key, owner| {
            !reindexed.iter().any(|collection| {
                key.starts_with(&collection.to_be_bytes())
                    && owner
                        .as_deref()
                        .is_none_or(|id| writes.documents.contains_key(&DocRef(*collection, id)))
            })
        });
        self.forget_changed_keys();
        // The commit may have staged a snapshot. It goes last, because `index_changes` is by
        // position.
        let earlier = std::mem::replace(&mut self.staged, writes.documents);
        self.staged.extend(earlier);
        self.staged_collections.extend(writes.collections);
        self.index_changes = writes.index_changes;
        self.staged_owners = writes.owners;
        self.referrers.stage(writes.referrers);
        Ok(())
    }

    /// Frees the capacity that a large write has left, which small commands would iterate over.
    pub(in crate::decide) fn shrink(&mut self) {
        self.staged.shrink_to_fit();
        self.staged_owners.shrink_to_fit();
        self.documents.shrink_to_fit();
        self.owners.shrink_to_fit();
        self.prune_queue.shrink_to_fit();
        self.referrers.shrink();
    }
}
