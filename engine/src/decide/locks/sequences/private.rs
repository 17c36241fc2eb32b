//! Keeps savepoints from rolling back the values of *private* sequences: those that the transaction
//! has created, altered or restarted. Such a statement is called a *reset* here.
//!
//! A private sequence bypasses the allocator, and has its value in a staged document. As in
//! PostgreSQL, that value rolls back only together with the reset. After any other rollback, the
//! document is staged again.

use std::collections::BTreeMap;

use aerodb_sql::LockMode;

use super::{UsedSequences, has_sequence, to_lock_target};
use crate::base::hash_maps::DocKey;
use crate::catalog::Catalog;
use crate::decide::base::error::DecideError;
use crate::decide::locks::{CommandLocks, LockPurpose};
use crate::decide::overlay::{Overlay, OverlaySavepoint};
use crate::decide::write::writer::OverlayWriter;
use crate::query::sql::sequences::StoredSequence;

#[derive(Clone, Copy, Default)]
struct PrivateChange {
    /// The last value before the first reset.
    value: Option<StoredSequence>,
    is_reset: bool,
}

/// The changes of private sequences during a statement, or since a savepoint.
#[derive(Default)]
pub(in crate::decide) struct PrivateChanges(BTreeMap<DocKey, PrivateChange>);

impl PrivateChanges {
    fn push(&mut self, key: DocKey, later: PrivateChange) {
        let change = self.0.entry(key).or_default();
        if !change.is_reset {
            change.value = later.value.or(change.value);
            change.is_reset = later.is_reset;
        }
    }

    pub(in crate::decide) fn record_value(&mut self, key: DocKey, value: StoredSequence) {
        self.push(key, PrivateChange { value: Some(value), is_reset: false });
    }

    pub(in crate::decide) fn record_reset(&mut self, key: DocKey) {
        self.push(key, PrivateChange { value: None, is_reset: true });
    }

    pub(in crate::decide) fn append(&mut self, later: Self) {
        for (key, change) in later.0 {
            self.push(key, change);
        }
    }

    /// Keeps the values that survive a rollback, which has restored `catalog`.
    pub(in crate::decide) fn roll_back(&mut self, catalog: &Catalog) {
        self.0.retain(|(collection, id), change| {
            change.is_reset = false;
            change.value.is_some() && has_sequence(catalog, *collection, id)
        });
    }

    /// Removes the sequences that `later` has too.
    pub(in crate::decide) fn remove_superseded(&mut self, later: &Self) {
        self.0.retain(|key, _| !later.0.contains_key(key));
    }
}

impl CommandLocks {
    /// Keeps others from using a sequence that the transaction alters or drops. The commit of that
    /// lock resets the allocator, so it also has to store the allocator's value.
    pub(in crate::decide) fn lock_altered_sequence(&mut self, key: DocKey) {
        self.request(to_lock_target(&key).in_mode(LockMode::Exclusive), LockPurpose::Explicit);
        self.sequences.used.entry(key.clone()).or_default();
        self.sequences.private.record_reset(key);
    }
}

impl Overlay {
    /// Undoes the writes of an exception block, except those of sequences. `used` is the state at
    /// `savepoint`, so that the explicit IDs of undone rows raise no counter.
    pub(in crate::decide) fn roll_back_block(
        &mut self,
        savepoint: OverlaySavepoint,
        used: &UsedSequences,
    ) -> Result<(), DecideError> {
        for (key, floor) in &mut self.locks.sequences.used {
            *floor = used.get(key).copied().flatten();
        }
        let private = self.locks.sequences.private.0.keys();
        let kept: Vec<_> = private
            .filter_map(|key| Some((key.clone(), self.written(key.0, &key.1)?.1?)))
            .collect();
        self.roll_back_to(savepoint);
        for ((collection, id), document) in kept {
            let found = self.document(collection, &id)?;
            if found.as_ref().is_none_or(|it| it.body != document.body) {
                self.stage_document(collection, &id, found, Some(document));
            }
        }
        Ok(())
    }
}

impl OverlayWriter<'_> {
    /// Stages the values that `ROLLBACK TO` has `undone` again.
    pub(in crate::decide) fn restore_private_sequences(
        &mut self,
        undone: &PrivateChanges,
    ) -> Result<(), DecideError> {
        for (key, change) in &undone.0 {
            let Some(value) = change.value else { continue };
            self.write_sequence(key, value)?;
            self.overlay.locks.sequences.private.record_value(key.clone(), value);
        }
        Ok(())
    }
}
