//! Converts the state of a former cluster into that of a new one: after a restore, or after the
//! loss of a majority.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use aerodb_proto::effect::Kind;
use aerodb_proto::{
    Batch, DropCollectionEffect, Effect, Effects, FEATURE_LEVEL, Identity, LogId, Membership,
    RevisionGap, StoredMembership,
};
use prost::Message;
use sha2::{Digest as _, Sha256};

use super::{Engine, load_state};
use crate::apply::{ApplyEntry, ApplyPayload};
use crate::base::limits::Limits;
use crate::query::view::StateView;
use crate::storage::error::Error;
use crate::storage::kv::WriteBatch;
use crate::storage::state::{META, SPEC, keys};
use crate::storage::state_dir::StateDir;

/// The minimum increase of the revision, so that the new cluster never issues a revision that a
/// client of the former cluster has seen.
const REVISIONS_SKIPPED_MIN: u64 = 1 << 32;
/// The largest random addition to that. The IDs of transactions and HTTP requests are multiples of
/// the revision, and should remain exact as JSON numbers.
const REVISIONS_SKIPPED_SPREAD: u64 = 1 << 33;
/// Revisions are JSON numbers, which represent integers exactly up to this value.
const REVISION_MAX: u64 = 1 << 53;
/// Collections that do not apply to a new cluster: the former members and their settings, user
/// sessions, and backup records.
const DISCARDED_COLLECTIONS: &[&str] = &["_nodes", "_node_settings", "_sessions", "_backups"];
/// Cache for reading a checkpoint, which reads each document once.
const COPY_CACHE_BYTES: usize = 1 << 20;

impl Engine {
    /// Creates a state directory at `dir`, and returns the subdirectory for the state's files.
    ///
    /// # Errors
    /// If `dir` already exists or cannot be created.
    pub fn create_store_dir(dir: &Path) -> Result<PathBuf, Error> {
        if dir.exists() {
            return Err(Error::Inconsistent(format!("{} already exists", dir.display())));
        }
        StateDir::open(dir)?.current()
    }

    /// The directory that holds the files of the state in `dir`.
    ///
    /// # Errors
    /// When there is none.
    pub fn find_store_dir(dir: &Path) -> Result<PathBuf, Error> {
        StateDir::open(dir)?.current()
    }

    /// [`StateView::collections_digest`] of a checkpoint's copy in `dir`. `pause` is called after
    /// every MiB that was read.
    ///
    /// # Errors
    /// When the copy is damaged.
    pub fn digest_checkpoint(&self, dir: &Path, pause: &mut dyn FnMut()) -> Result<String, Error> {
        let store = self.env.open_read_only(dir, &SPEC)?;
        let limits = Limits { document_cache_bytes_max: COPY_CACHE_BYTES, ..self.limits.clone() };
        let current = load_state(store, dir.to_path_buf(), &limits)?;
        StateView::new(&current, limits)?.collections_digest_with_pauses(pause)
    }

    /// Converts the state into that of a new cluster without members. The next node that opens it
    /// becomes the only member ([`Engine::set_first_membership`]). Documents, settings and API keys
    /// are kept. The revision is raised, so that ETags and change feed positions of the former
    /// cluster cannot be mistaken for new ones. External side effects are suspended until they are
    /// released. Durable on return.
    ///
    /// # Errors
    /// When nothing was ever written to the state, or the storage fails.
    pub fn convert_to_new_cluster(&self, identity: &Identity) -> Result<(), Error> {
        let last_kept = self.meta().revision;
        let mut skipped = self.view()?.read_revision_gaps()?;
        self.drop_collections_of_the_former_cluster()?;
        let _writing = self.writing.lock();
        self.state_dir.lock_out_older_binaries(FEATURE_LEVEL)?;
        let current = self.current();
        let mut meta = *current.meta;
        let applied = meta.applied.ok_or_else(|| {
            Error::Inconsistent(
                "cannot create a new cluster because no log entries have been applied on this node"
                    .to_owned(),
            )
        })?;
        // Skip past the last applied entry, which makes the former cluster's log and snapshots
        // obsolete.
        meta.applied = Some(LogId { index: applied.index + 1, ..applied });
        meta.revision = choose_first_revision(meta.revision, identity);
        skipped.gaps.push(RevisionGap { after: last_kept, before: meta.revision });
        if meta.revision >= REVISION_MAX {
            return Err(Error::Inconsistent(format!(
                "cannot create a new cluster: revision {} is too close to the maximum revision",
                current.meta.revision
            )));
        }
        meta.epoch += 1;
        meta.raise_level(FEATURE_LEVEL);
        meta.outside_effects_held = true;
        let mut batch = WriteBatch::new();
        batch.put(META, keys::STATE, meta.encode_to_vec());
        batch.put(META, keys::IDENTITY, identity.encode_to_vec());
        batch.put(META, keys::REVISION_GAPS, skipped.encode_to_vec());
        batch.delete(META, keys::MEMBERSHIP);
        // The backup record belongs to the former cluster.
        batch.delete(META, keys::BACKUP);
        for (from, to) in keys::all_sessions() {
            batch.delete_range(META, from, to);
        }
        current.store.write(batch, false)?;
        current.store.flush()?;
        self.current.store(Arc::new(current.followed_by(meta, current.catalog.clone())));
        Ok(())
    }

    /// Drops [`DISCARDED_COLLECTIONS`] by applying a synthetic log entry.
    fn drop_collections_of_the_former_cluster(&self) -> Result<(), Error> {
        let (meta, catalog) = (self.meta(), self.catalog());
        let dropped =
            DISCARDED_COLLECTIONS.iter().filter_map(|name| catalog.get(name)).map(|collection| {
                let (collection_id, name) = (collection.id, collection.name.clone());
                let kind = Some(Kind::DropCollection(DropCollectionEffect { collection_id, name }));
                Effect { kind }
            });
        let effects: Vec<Effect> = dropped.collect();
        let Some(applied) = meta.applied.filter(|_| !effects.is_empty()) else { return Ok(()) };
        let revision = meta.revision + 1;
        let batch = Batch {
            decided_term: applied.term,
            base_seq: meta.seq,
            revision,
            time_ms: meta.time_ms,
            clock_ms: meta.clock_ms,
            feature_level: meta.level_in_force(),
            effects: vec![Effects { revision, effects, ..Effects::default() }],
            ..Batch::default()
        };
        let log_id = LogId { index: applied.index + 1, ..applied };
        self.apply(&[ApplyEntry {
            log_id,
            payload: ApplyPayload::Batch(batch.encode_to_vec().into()),
        }])?;
        Ok(())
    }

    /// Whether the state belongs to a new cluster that has no members yet.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn lacks_members(&self) -> Result<bool, Error> {
        Ok(self.meta().applied.is_some() && self.membership()?.membership.is_none())
    }

    /// Sets the first membership of a state that [has none](Engine::lacks_members). Durable on
    /// return.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn set_first_membership(&self, membership: Membership) -> Result<(), Error> {
        let _writing = self.writing.lock();
        let current = self.current();
        let stored =
            StoredMembership { log_id: current.meta.applied, membership: Some(membership) };
        let mut batch = WriteBatch::new();
        batch.put(META, keys::MEMBERSHIP, stored.encode_to_vec());
        current.store.write(batch, false)?;
        Ok(current.store.flush()?)
    }
}

/// The revision at which a new cluster starts. It depends on the random cluster ID, so that two
/// restores of one backup do not use the same revisions for different writes.
fn choose_first_revision(last: u64, identity: &Identity) -> u64 {
    let digest = Sha256::digest(identity.cluster_id.as_bytes());
    let random = u64::from_be_bytes(std::array::from_fn(|index| digest[index]));
    last + REVISIONS_SKIPPED_MIN + random % REVISIONS_SKIPPED_SPREAD
}
