//! A digest of the whole state. Two nodes have equal digests exactly if they have the same state at
//! the same log entry.

use std::collections::BTreeMap;

use aerodb_proto::Collection;
use xxhash_rust::xxh3::Xxh3;

use crate::catalog::is_system;
use crate::document::query_error::QueryError;
use crate::query::view::StateView;
use crate::storage::error::Error;
use crate::storage::kv::Cf;
use crate::storage::state::record::{HistoryRecord, IndexEntry, RecordView};
use crate::storage::state::{self, CHANGE, DOC, HISTORY, INDEX, INDEX_HISTORY, META, keys};

/// A digest and the log position that it describes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EngineDigest {
    /// The index of the last entry applied.
    pub applied_index: u64,
    /// The revision.
    pub revision: u64,
    /// 128 bits, hexadecimal.
    pub digest: String,
}

/// Bytes that are read between two calls of `pause`.
const PAUSE_BYTES: usize = 1 << 20;

/// The keys by which a view reads the rows of truncated tables.
#[derive(Clone, Copy, PartialEq)]
enum KeysForm {
    /// Those of all [generations](crate::storage::generations).
    Stored,
    Ordinary,
}

/// Hashes what is read.
struct DigestHasher<'p> {
    hash: Xxh3,
    /// Bytes since the last pause.
    bytes: usize,
    /// Called after every [`PAUSE_BYTES`], so that the thread can sleep.
    pause: &'p mut dyn FnMut(),
}

impl<'p> DigestHasher<'p> {
    fn new(pause: &'p mut dyn FnMut()) -> Self {
        Self { hash: Xxh3::new(), bytes: 0, pause }
    }

    fn hash_pair(&mut self, cf: Cf, key: &[u8], value: &[u8]) {
        self.hash.update(&[cf.0]);
        for part in [key, value] {
            self.hash.update(&(part.len() as u64).to_le_bytes());
            self.hash.update(part);
        }
        self.bytes += key.len() + value.len();
        if self.bytes >= PAUSE_BYTES {
            self.bytes = 0;
            (self.pause)();
        }
    }

    fn finish(self) -> String {
        format!("{:032x}", self.hash.digest128())
    }
}

impl StateView {
    /// Reads and hashes the whole state, except data below the watermarks, which each node removes
    /// independently.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn digest(&self) -> Result<EngineDigest, QueryError> {
        Ok(self.digest_with_pauses(&mut || {})?)
    }

    /// [`StateView::digest`] for a background thread: `pause` is called after every MiB.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn digest_with_pauses(&self, pause: &mut dyn FnMut()) -> Result<EngineDigest, Error> {
        let mut hasher = DigestHasher::new(pause);
        // Replicas must also agree on hidden writes, whose collection may not be in the catalog.
        let ids = self.catalog.iter().map(|it| it.id).chain(self.catalog.marks().list_open());
        // The stored keys also reveal generations that one replica has failed to delete.
        let stored = self.with_snapshot(self.generations.files().clone());
        stored.digest_collections(&mut hasher, ids, KeysForm::Stored)?;
        self.digest_range(&mut hasher, META, &[], &[u8::MAX], |key, _| Ok(!keys::is_local(key)))?;
        Ok(EngineDigest {
            applied_index: self.applied_index(),
            revision: self.revision(),
            digest: hasher.finish(),
        })
    }

    /// A digest of the user collections: their settings, documents, history, events and indexes. A
    /// cluster restored from a backup has the same digest, regardless of its members and revision.
    /// Hidden writes are excluded, because that cluster reverts them.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn collections_digest(&self) -> Result<String, Error> {
        self.collections_digest_with_pauses(&mut || {})
    }

    /// The digest of the user collections, for a background thread. `pause` is called after every
    /// MiB.
    pub(crate) fn collections_digest_with_pauses(
        &self,
        pause: &mut dyn FnMut(),
    ) -> Result<String, Error> {
        let mut hasher = DigestHasher::new(pause);
        let is_user_collection = |collection: &Collection| !is_system(&collection.name);
        let ids = self.catalog.iter().filter(|it| is_user_collection(it)).map(|it| it.id);
        self.digest_collections(&mut hasher, ids, KeysForm::Ordinary)?;
        for collection in self.catalog.iter().filter(|collection| is_user_collection(collection)) {
            let key = keys::collection(collection.id);
            hasher.hash.update(&self.snapshot.get(META, &key)?.unwrap_or_default());
        }
        Ok(hasher.finish())
    }

    fn digest_collections(
        &self,
        hasher: &mut DigestHasher<'_>,
        ids: impl Iterator<Item = u32>,
        keys_form: KeysForm,
    ) -> Result<(), Error> {
        let mut watermarks = BTreeMap::new();
        for id in ids {
            watermarks.insert(id, state::watermark(&*self.snapshot, id)?);
        }
        for cf in [DOC, CHANGE, HISTORY, INDEX, INDEX_HISTORY] {
            for (&id, &watermark) in &watermarks {
                // A vacuum deletes rows from the generations whose history has expired.
                let retired = self.generations.list_retired(id).iter();
                let expired = retired.filter(|it| it.lifetime().end <= watermark);
                let expired: Vec<_> = expired.map(|it| it.id.range()).collect();
                let kept = |key: &[u8], value: &[u8]| -> Result<bool, Error> {
                    Ok(match cf {
                        DOC | INDEX if keys_form == KeysForm::Stored => {
                            !expired.iter().any(|(from, to)| (&from[..]..&to[..]).contains(&key))
                        }
                        HISTORY => HistoryRecord::decode_to(value)? > watermark,
                        INDEX_HISTORY => IndexEntry::decode(value)?.revision > watermark,
                        CHANGE => keys::change_parts(key)
                            .is_some_and(|(revision, _)| revision > watermark),
                        _ => true,
                    })
                };
                // Large values are hashed with their rows, because their keys do not say whether
                // they have expired.
                let end = if cf == INDEX_HISTORY {
                    keys::all_values(id).0
                } else {
                    keys::collection_end(id)
                };
                self.digest_range(hasher, cf, &keys::collection_prefix(id), &end, kept)?;
            }
        }
        Ok(())
    }

    fn digest_range(
        &self,
        hasher: &mut DigestHasher<'_>,
        cf: Cf,
        from: &[u8],
        to: &[u8],
        kept: impl Fn(&[u8], &[u8]) -> Result<bool, Error>,
    ) -> Result<(), Error> {
        let mut scan = self.snapshot.scan(cf, from, to, false);
        while let Some((key, value)) = scan.next()? {
            if kept(key, value)? {
                hasher.hash_pair(cf, key, value);
                if cf == DOC {
                    self.digest_large_values(hasher, keys::doc_collection(key), value)?;
                }
            }
        }
        Ok(())
    }

    fn digest_large_values(
        &self,
        hasher: &mut DigestHasher<'_>,
        collection: u32,
        record: &[u8],
    ) -> Result<(), Error> {
        for reference in RecordView::parse(record)?.list_references()? {
            let files = self.snapshot.share_files(collection)?;
            for key in reference.list_keys(collection) {
                let chunk = files.get(INDEX_HISTORY, &key)?.unwrap_or_default();
                hasher.hash_pair(INDEX_HISTORY, &key, &chunk);
            }
        }
        Ok(())
    }
}
