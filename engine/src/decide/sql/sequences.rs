//! Implements SQL sequences. The last value of each is stored in the system collection `_sql`, in a
//! document whose ID is `schema.name`.
//!
//! As in PostgreSQL, sequences do not roll back: all callers share the allocator in
//! `locks/sequences.rs`.

use aerodb_sql::base::sqlstate;
use aerodb_sql::{SequenceRow, SqlError};

use super::host::{HostError, OverlayHost, stage_system_document};
use crate::base::hash_maps::DocKey;
use crate::catalog::credential::AccessOperation;
use crate::catalog::sql::SQL_COLLECTION;
use crate::decide::base::error::DecideError;
use crate::decide::locks::DrawKind;
use crate::decide::write::numbers::NUMBER_MAX;
use crate::decide::write::target::TargetCollection;
use crate::query::sql::sequences::{SequenceLayout, StoredSequence, find_counter_owner};

fn report_exhausted(name: &str) -> SqlError {
    let message = format!("sequence \"{name}\" has reached the limit of its values");
    SqlError::new(sqlstate::SEQUENCE_GENERATOR_LIMIT_EXCEEDED, message)
}

impl OverlayHost<'_, '_> {
    /// Implements `nextval`, or `setval` if `restart` has its arguments `(value, is_called)`.
    pub(super) fn change_sequence(
        &mut self,
        name: &str,
        restart: Option<(i64, bool)>,
    ) -> Result<i64, HostError> {
        let Some(sequence) = self.schema.sequence(name) else {
            // The name may be that of a primary key's sequence, which is the collection's ID
            // counter.
            let collection = find_counter_owner(self.schema, name)?;
            return self.change_counter(collection, name, restart);
        };
        let bounds = sequence.bounds.or_else(|| self.schema.find_implied_bounds(name));
        if let Some(((value, _), bounds)) = restart.zip(bounds)
            && !(bounds.minimum..=bounds.maximum).contains(&value)
        {
            return Err(SqlError::new(
                sqlstate::NUMERIC_VALUE_OUT_OF_RANGE,
                format!("{value} is out of bounds for sequence {name}"),
            )
            .into());
        }
        let wrap = |last: Option<i64>| match bounds {
            Some(bounds) if last.is_none_or(|last| last > bounds.maximum) => {
                bounds.cycles.then_some(bounds.minimum)
            }
            _ => last,
        };
        let advance = |last: Option<i64>| {
            wrap(last.map_or(Some(sequence.start), |last| last.checked_add(sequence.increment)))
        };
        let collection = self.open_sequences()?.id;
        // A sequence that the transaction has created or altered rolls back with its value.
        let is_committed =
            || self.writer.overlay.decided_catalog().sql().sequence(name) == Some(sequence);
        let is_shared = (restart.is_none() || self.is_setval_lasting())
            && !self.sequences.contains_key(name)
            && self.writer.overlay.is_shared_sequence(collection, name)
            && is_committed();
        let key = (collection, name.to_owned());
        let last = match restart {
            Some((value, true)) => wrap(Some(value)),
            Some((value, false)) => wrap(value.checked_sub(sequence.increment)),
            None if is_shared => {
                let stored = self.writer.overlay.read_shared_sequence(&key)?;
                self.writer.overlay.locks.draw(&key, stored, DrawKind::Nextval, advance)?
            }
            None => advance(self.read_last_value(name)?),
        };
        let last = last.ok_or_else(|| report_exhausted(name))?;
        if !is_shared {
            self.sequences.insert(name.to_owned(), last);
            if self.is_stored_as_restart(restart) {
                self.restarts.insert(name.to_owned(), last);
            } else {
                self.restarts.remove(name);
            }
            self.record_private_change(key, last, restart);
        } else if restart.is_some() {
            let stored = self.writer.overlay.read_shared_sequence(&key)?;
            let restarted_at = self.is_stored_as_restart(restart).then_some(last);
            self.writer.overlay.locks.set_sequence(&key, stored, last, restarted_at)?;
        }
        Ok(last)
    }

    /// Like [`Self::change_sequence`], for the counter of a collection's integer IDs.
    fn change_counter(
        &mut self,
        collection: &str,
        name: &str,
        restart: Option<(i64, bool)>,
    ) -> Result<i64, HostError> {
        // Allow only definers and privileged callers. The counter's sequence name is derived from
        // its table, so the grants of a renamed sequence would not apply to it.
        if !self.is_definer
            && !self.principal().is_some_and(|it| it.is_developer())
            && self.find_login_grant(collection, AccessOperation::Insert).is_none()
        {
            let message = format!("permission denied for sequence {name}");
            return Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message).into());
        }
        let target =
            TargetCollection::find_any(self.writer.overlay, collection, "nothing was written")?;
        let maximum = self.schema.find_implied_maximum(name).unwrap_or(NUMBER_MAX.cast_signed());
        let Some((value, is_called)) = restart else {
            return Ok(self.writer.draw_number(&target)?.cast_signed());
        };
        if !(1..=maximum).contains(&value) {
            let message = format!("{value} is out of bounds for sequence {name} (1..{maximum})");
            return Err(SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, message)
                .restricted_if(value > maximum && maximum == NUMBER_MAX.cast_signed())
                .into());
        }
        let last = value - i64::from(!is_called);
        let restarted_at = self.is_stored_as_restart(restart).then_some(last);
        if self.is_setval_lasting()
            && let Some(key) = self.writer.find_shared_counter(&target)
        {
            let stored = self.writer.read_stored_number(&target)?.cast_signed();
            self.writer.overlay.locks.set_sequence(&key, Some(stored), last, restarted_at)?;
        } else {
            self.writer
                .store_counter(&target, StoredSequence { last: Some(last), restarted_at })?;
            if let Some(key) = self.writer.find_private_counter(&target) {
                self.record_private_change(key, last, restart);
            }
        }
        Ok(last)
    }

    /// Whether `setval` survives a rollback. The calls that implement `RESTART` do not.
    fn is_setval_lasting(&self) -> bool {
        !self.writer.overlay.locks.sequences.is_transactional
    }

    /// Tells the savepoints about a change that has bypassed the allocator.
    fn record_private_change(&mut self, key: DocKey, last: i64, restart: Option<(i64, bool)>) {
        if restart.is_some() && !self.is_setval_lasting() {
            self.writer.overlay.locks.sequences.private.record_reset(key);
        } else {
            let restarted_at = self.is_stored_as_restart(restart).then_some(last);
            let value = StoredSequence { last: Some(last), restarted_at };
            self.writer.overlay.locks.sequences.private.record_value(key, value);
        }
    }

    pub(super) fn read_last_value(&self, name: &str) -> Result<Option<i64>, DecideError> {
        if let Some(last) = self.sequences.get(name) {
            return Ok(Some(*last));
        }
        Ok(self.read_current(self.open_sequences()?.id, name)?.last)
    }

    /// Reads the document of a sequence, and adds the changes that only the allocator has.
    fn read_current(&self, collection: u32, id: &str) -> Result<StoredSequence, DecideError> {
        let overlay = &self.writer.overlay;
        let stored = match overlay.document(collection, id)? {
            Some(document) => StoredSequence::parse(&document.body)?,
            None => StoredSequence::default(),
        };
        if !overlay.is_shared_sequence(collection, id) {
            return Ok(stored);
        }
        Ok(overlay.locks.peek_sequence(&(collection, id.to_owned()), stored))
    }

    /// Whether these arguments of `setval` set [`StoredSequence::restarted_at`].
    fn is_stored_as_restart(&self, restart: Option<(i64, bool)>) -> bool {
        restart.is_some_and(|(_, is_called)| !is_called)
    }

    /// Reads a sequence, including the values that this run and open transactions have drawn.
    pub(super) fn read_sequence_row(&self, name: &str) -> Result<SequenceRow, HostError> {
        let overlay = &self.writer.overlay;
        let layout = SequenceLayout::find(overlay.catalog(), self.schema, name)?;
        let mut stored = StoredSequence {
            last: self.sequences.get(name).copied(),
            restarted_at: self.restarts.get(name).copied(),
        };
        if stored.last.is_none()
            && let Some(collection) = overlay.catalog().get(layout.collection)
        {
            stored = self.read_current(collection.id, &layout.document_id)?;
        }
        Ok(layout.build_row(stored))
    }

    fn open_sequences(&self) -> Result<TargetCollection, DecideError> {
        Ok(TargetCollection::find_any(self.writer.overlay, SQL_COLLECTION, "define a sequence")?)
    }

    /// Stages the sequences that the run has changed.
    pub(super) fn stage_sequences(&mut self) -> Result<(), DecideError> {
        for (name, last) in std::mem::take(&mut self.sequences) {
            let restarted_at = self.restarts.remove(&name);
            let fields = StoredSequence { last: Some(last), restarted_at }.to_bytes();
            let target = self.open_sequences()?;
            let existing = self.writer.overlay.document(target.id, &name)?;
            stage_system_document(self.writer, &target, (name, fields), existing)?;
        }
        Ok(())
    }
}
