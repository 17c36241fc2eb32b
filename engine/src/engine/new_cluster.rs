//! Converts the state of a former cluster into that of a new one: after a restore, or after the
//! loss of a majority.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use aerodb_proto::effect::Kind;
use aerodb_proto::{
    Batch, DropCollectionEffect, Effect, Effects, FEATURE_LEVEL, Identity, LogId, Membership,
    StoredMembership,
};
use prost::Message;

use super::{Engine, current_of};
use crate::apply::{ApplyEntry, ApplyPayload};
use crate::error::Error;
use crate::kv::WriteBatch;
use crate::limits::Limits;
use crate::state::{META, SPEC, keys};
use crate::state_dir::StateDir;
use crate::view::StateView;

/// How far the revision is raised: no client of the former cluster can have seen a revision that
/// the new one gives.
const REVISIONS_SKIPPED: u64 = 1 << 32;
/// Revisions are numbers in JSON, which carries integers exactly up to here.
const REVISION_MAX: u64 = 1 << 53;
/// Collections that say nothing of a new cluster: the members of the former one and their
/// settings, the sessions of users, and backups that are another cluster's.
const FORMER: &[&str] = &["_nodes", "_node_settings", "_sessions", "_backups"];
/// Cache for reading a checkpoint, which reads each document once.
const COPY_CACHE_BYTES: usize = 1 << 20;

impl Engine {
    /// Makes the folder `dir` one of a state, and gives the folder in it where the state's files
    /// belong.
    ///
    /// # Errors
    /// When it cannot be made, or holds a state already.
    pub fn folder_for_files(dir: &Path) -> Result<PathBuf, Error> {
        if dir.exists() {
            return Err(Error::Inconsistent(format!("{} already exists", dir.display())));
        }
        StateDir::open(dir)?.current()
    }

    /// The folder that holds the files of the state in `dir`.
    ///
    /// # Errors
    /// When there is none.
    pub fn folder_of_files(dir: &Path) -> Result<PathBuf, Error> {
        StateDir::open(dir)?.current()
    }

    /// [`StateView::collections_digest`] of a checkpoint's copy in `dir`. `pause` is called after
    /// every MiB that was read.
    ///
    /// # Errors
    /// When the copy is damaged.
    pub fn digest_of_copy(&self, dir: &Path, pause: &mut dyn FnMut()) -> Result<String, Error> {
        let store = self.env.open_read_only(dir, &SPEC)?;
        let limits = Limits { document_cache_bytes_max: COPY_CACHE_BYTES, ..self.limits.clone() };
        let current = current_of(store, dir.to_path_buf(), &limits)?;
        StateView::new(&current, limits)?.collections_digest_with_pauses(pause)
    }

    /// Makes the state that of a new cluster, which has no members yet: the next node that opens it
    /// becomes the only one ([`Engine::set_first_membership`]). Documents, settings and API keys
    /// stay. The revision is raised, so that no ETag and no position of the former cluster can mean
    /// something else here; what acts on the outside world is held until it is released. Durable on
    /// return.
    ///
    /// # Errors
    /// When nothing was ever written to the state, or the storage fails.
    pub fn convert_to_new_cluster(&self, identity: &Identity) -> Result<(), Error> {
        self.drop_collections_of_the_former_cluster()?;
        let _writing = self.writing.lock();
        self.home.advise_older_programs(FEATURE_LEVEL)?;
        let current = self.current();
        let mut meta = *current.meta;
        let applied = meta.applied.ok_or_else(|| {
            Error::Inconsistent(
                "cannot create a new cluster because no log entries have been applied on this node"
                    .to_owned(),
            )
        })?;
        // Behind every entry that the former cluster had here: its log and its snapshots are of no
        // use any more.
        meta.applied = Some(LogId { index: applied.index + 1, ..applied });
        meta.revision += REVISIONS_SKIPPED;
        if meta.revision >= REVISION_MAX {
            return Err(Error::Inconsistent(format!(
                "cannot create a new cluster: revision {} is too close to the maximum revision",
                current.meta.revision
            )));
        }
        meta.epoch += 1;
        meta.feature_level = FEATURE_LEVEL;
        meta.outside_effects_held = true;
        let mut batch = WriteBatch::new();
        batch.put(META, keys::STATE, meta.encode_to_vec());
        batch.put(META, keys::IDENTITY, identity.encode_to_vec());
        batch.delete(META, keys::MEMBERSHIP);
        // That was another cluster's.
        batch.delete(META, keys::BACKUP);
        for (from, to) in keys::all_sessions() {
            batch.delete_range(META, from, to);
        }
        current.store.write(batch, false)?;
        current.store.flush()?;
        self.current.store(Arc::new(current.followed_by(meta, current.catalog.clone())));
        Ok(())
    }

    /// Drops them as an entry of the log would.
    fn drop_collections_of_the_former_cluster(&self) -> Result<(), Error> {
        let (meta, catalog) = (self.meta(), self.catalog());
        let dropped = FORMER.iter().filter_map(|name| catalog.get(name)).map(|collection| {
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

    /// Gives a state that [lacks members](Engine::lacks_members) its first ones. Durable on return.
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
