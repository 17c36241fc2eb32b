//! Auto-increment integer IDs, which number the documents of a collection in insertion order.
//!
//! [`crate::document::ids`] defines how they are stored. Each collection has a counter with the
//! last assigned number, stored as a document in [`SEQUENCES`]. Only SQL lowers a counter, so
//! otherwise no number is assigned twice. A SQL table can have keys above its counter, because an
//! explicit key does not advance a sequence.

use aerodb_proto as proto;
use aerodb_sql::base::sqlstate;
use proto::operation::Action;
use proto::{
    NewDocument, Operation, SqlColumnSource, SystemCollection, SystemWrite, Transacted, Transaction,
};

use super::free_numbers::find_free_number;
use super::target::TargetCollection;
use super::writer::OverlayWriter;
use crate::base::hash_maps::DocKey;
use crate::catalog::Catalog;
use crate::catalog::credential::AccessOperation;
use crate::catalog::sql::sequence_limits::find_counter_maximum;
use crate::decide::base::error::{DecideError, refuse_with_sqlstate};
use crate::decide::base::refusal;
use crate::decide::base::stored::parse_members;
use crate::decide::locks::DrawKind;
use crate::document::ids::{INTEGER_ID_DIGITS, format_integer_id, parse_integer_id};
use crate::document::json::{self, MemberNames, Value};
use crate::document::order::list_sql_columns;
use crate::document::query_error::QueryError;
use crate::query::sql::sequences::{COUNTER_COLLECTION, StoredSequence};
use crate::query::view::StateView;
use crate::storage::state::record::DocumentRecord;

/// The work units that are charged for skipping an ID that is already in use.
const SKIP_UNITS: usize = 500;
/// The largest integer that JavaScript represents safely.
pub const NUMBER_MAX: u64 = (1 << 53) - 1;
/// The system collection of counters. A counter's document ID is the ID of its collection.
pub(in crate::decide) const SEQUENCES: &str = COUNTER_COLLECTION;
const LAST: &str = "last";

/// The kind of write that has given a document its ID.
#[derive(Clone, Copy, PartialEq)]
pub(in crate::decide) enum IdOrigin {
    /// An insert of the document API, an import or a restore.
    Document,
    /// An insert of SQL or `/rest/v1`.
    SqlInsert,
    /// An update of a primary key, whose privileges are already checked.
    KeyUpdate,
}

/// The system collection that holds the last integer id of each collection.
pub(in crate::decide) fn declare_sequences() -> SystemCollection {
    SystemCollection { name: SEQUENCES.to_owned(), ..SystemCollection::default() }
}

/// The ID for a value of the counter.
pub(in crate::decide) fn format_counter_id(number: u64) -> String {
    format_integer_id(number.cast_signed())
}

/// Whether `id` is a generated placeholder (a UUIDv7), which a collection with integer IDs replaces
/// with a number. Nodes generate one for a request without an ID, and so do offline clients.
pub fn is_placeholder_id(id: &str) -> bool {
    let bytes = id.as_bytes();
    // Check the positions of a UUID's hyphens and its version digit.
    bytes.len() == 36 && [8, 13, 18, 23].iter().all(|at| bytes[*at] == b'-') && bytes[14] == b'7'
}

/// A write that reserves the next `count` integer IDs of a collection, so that a service can refer
/// to them in the command that inserts the documents. In a SQL table, they can be in use.
pub fn take_ids(collection_id: u32, count: u64) -> SystemWrite {
    let count = Value::Object(vec![(LAST.to_owned(), Value::UInt(count))]);
    let patch = Value::Object(vec![("$inc".to_owned(), count)]);
    let operation = Operation {
        collection: SEQUENCES.to_owned(),
        id: collection_id.to_string(),
        preconditions: Vec::new(),
        action: Some(Action::PatchOrCreate(patch.to_bytes().into())),
    };
    let transaction = Transaction { operations: vec![operation], ..Transaction::default() };
    SystemWrite { transaction: Some(transaction), ..SystemWrite::default() }
}

/// A write that reserves all unassigned IDs below `next`, or `None` if there are none. If
/// concurrent inserts take some of them, as many IDs from `next` on are reserved instead.
///
/// # Errors
/// When the storage fails.
pub fn take_ids_before(
    view: &StateView,
    collection_id: u32,
    next: u64,
) -> Result<Option<SystemWrite>, QueryError> {
    let free = next.saturating_sub(1).saturating_sub(read_last_id(view, collection_id)?);
    Ok((free > 0).then(|| take_ids(collection_id, free)))
}

/// The last integer ID that a collection has assigned, or 0.
///
/// # Errors
/// When the storage fails.
pub fn read_last_id(view: &StateView, collection_id: u32) -> Result<u64, QueryError> {
    let last = match view.system_collection(SEQUENCES) {
        Some(sequences) => view.get(&sequences, &collection_id.to_string())?,
        None => None,
    };
    let last =
        last.and_then(|last| json::parse(&last.body, &json::STORED).ok()?.get(LAST)?.as_u64());
    Ok(last.unwrap_or(0))
}

/// The IDs that a write from [`take_ids`] has reserved, or `None` if its response lacks the
/// counter.
pub fn taken_ids(taken: &Transacted, count: u64) -> Option<Vec<String>> {
    let document = taken.operations.first()?.document.as_ref()?;
    let last = json::parse(&document.body, &json::STORED).ok()?.get(LAST)?.as_u64()?;
    Some((last.checked_sub(count)? + 1..=last).map(format_counter_id).collect())
}

fn read_counter(counter: &DocumentRecord) -> Result<u64, DecideError> {
    let mut members = MemberNames::default();
    members.add_name(LAST);
    Ok(parse_members(counter, &members)?.get(LAST).and_then(Value::as_u64).unwrap_or(0))
}

/// Whether SQL sees the counter of `target` as a sequence.
fn is_sql_sequence(catalog: &Catalog, target: &TargetCollection) -> bool {
    target.may_run_sql
        && catalog.sql().table(target.id).is_some_and(|it| it.id_sequence().is_some())
}

impl OverlayWriter<'_> {
    /// Gives `document` the next number, if it has a placeholder ID and the collection has integer
    /// IDs.
    pub(in crate::decide) fn with_next_id(
        &mut self,
        target: &TargetCollection,
        document: &NewDocument,
    ) -> Result<Option<NewDocument>, DecideError> {
        if !target.integer_ids || !is_placeholder_id(&document.id) {
            return Ok(None);
        }
        let id = format_counter_id(self.take_number(target)?);
        Ok(Some(NewDocument { id, fields: document.fields.clone() }))
    }

    /// Implements `nextval` on a counter. A row may already have the value as its key.
    pub(in crate::decide) fn draw_number(
        &mut self,
        target: &TargetCollection,
    ) -> Result<u64, DecideError> {
        let last = self.last_number(target)?;
        let next = self.advance_counter(target, last)?;
        self.raise_last_number(target, next)?;
        Ok(next)
    }

    /// Takes the next unused integer ID of a collection.
    ///
    /// PostgreSQL would report a duplicate key instead of skipping it, but apps of version 0.2.0
    /// insert explicit keys without `setval`. This also applies under `ON CONFLICT`, which would
    /// otherwise drop their new row or overwrite an unrelated one.
    pub(in crate::decide) fn take_number(
        &mut self,
        target: &TargetCollection,
    ) -> Result<u64, DecideError> {
        let mut last = self.last_number(target)?;
        loop {
            let next = self.advance_counter(target, last)?;
            if !target.may_run_sql || !self.probe_number(target, next)? {
                self.raise_last_number(target, next)?;
                return Ok(next);
            }
            // A retried statement draws its earlier values again, which need no second search.
            if next > last {
                last = find_free_number(next, |number| self.probe_number(target, number))? - 1;
            }
        }
    }

    /// Returns whether a document has the ID `number`, and if so charges for skipping it.
    fn probe_number(&self, target: &TargetCollection, number: u64) -> Result<bool, DecideError> {
        let is_taken = self.overlay.document(target.id, &format_counter_id(number))?.is_some();
        if is_taken {
            self.meter.spend(SKIP_UNITS)?;
        }
        Ok(is_taken)
    }

    /// The document of a collection's counter, if its values come from the epoch's allocator. The
    /// ID of an uncommitted collection may yet be given to another one.
    pub(in crate::decide) fn find_shared_counter(
        &self,
        target: &TargetCollection,
    ) -> Option<DocKey> {
        if !self.overlay.locks.sequences.is_shared {
            return None;
        }
        let catalog = self.overlay.decided_catalog();
        if !self.overlay.locks.sequences.shares_native_counters && !is_sql_sequence(catalog, target)
        {
            return None;
        }
        let sequences = catalog.get(SEQUENCES)?.id;
        let id = catalog.by_id(target.id)?.id.to_string();
        self.overlay.is_shared_sequence(sequences, &id).then_some((sequences, id))
    }

    /// The document of a counter that is not shared, if savepoints must preserve its value.
    pub(in crate::decide) fn find_private_counter(
        &self,
        target: &TargetCollection,
    ) -> Option<DocKey> {
        let catalog = self.overlay.catalog();
        if !self.overlay.locks.sequences.is_shared || !is_sql_sequence(catalog, target) {
            return None;
        }
        Some((catalog.get(SEQUENCES)?.id, target.id.to_string()))
    }

    /// The first number above `last`, and above those that open transactions have taken.
    fn advance_counter(
        &mut self,
        target: &TargetCollection,
        last: u64,
    ) -> Result<u64, DecideError> {
        let sequence_maximum = self.find_sequence_maximum(target);
        let advance = |drawn: Option<i64>| {
            let next = last.max(drawn.unwrap_or(0).cast_unsigned()) + 1;
            (next <= sequence_maximum.unwrap_or(NUMBER_MAX)).then_some(next.cast_signed())
        };
        let next = match self.find_shared_counter(target) {
            Some(key) => {
                let stored = self.overlay.read_shared_sequence(&key)?.unwrap_or(0);
                let kind = if is_sql_sequence(self.overlay.decided_catalog(), target) {
                    DrawKind::Nextval
                } else {
                    DrawKind::Provisional
                };
                self.overlay.locks.draw(&key, Some(stored), kind, advance)?
            }
            None => {
                let next = advance(None);
                if next.is_some()
                    && let Some(key) = self.find_private_counter(target)
                {
                    let value = StoredSequence { last: next, restarted_at: None };
                    self.overlay.locks.sequences.private.record_value(key, value);
                }
                next
            }
        };
        next.map(i64::cast_unsigned).ok_or_else(|| {
            if let Some(maximum) = sequence_maximum {
                let code = sqlstate::SEQUENCE_GENERATOR_LIMIT_EXCEEDED;
                let message = format!(
                    "the key sequence of {:?} has reached its maximum ({maximum}): change the \
                     column to bigint, and run ALTER SEQUENCE ... AS bigint",
                    target.name
                );
                return refuse_with_sqlstate(code, message).into();
            }
            let detail = format!("collection {:?} has run out of integer IDs", target.name);
            refusal("too_large", detail).into()
        })
    }

    /// The maximum of a counter that SQL sees as a `smallint` or `integer` sequence.
    fn find_sequence_maximum(&self, target: &TargetCollection) -> Option<u64> {
        let table = self.overlay.catalog().by_id(target.id)?.sql_table.as_deref()?;
        find_counter_maximum(table).map(i64::cast_unsigned)
    }

    /// Records that the command uses `number`, which is above [`Self::last_number`].
    fn raise_last_number(
        &mut self,
        target: &TargetCollection,
        number: u64,
    ) -> Result<(), DecideError> {
        let Some(key) = self.find_shared_counter(target) else {
            return self.set_last_number(target, number);
        };
        self.overlay.locks.use_sequence(&key, Some(number.cast_signed()));
        Ok(())
    }

    /// Gives the next numbers to the `documents` with placeholder IDs. Returns `None` if there are
    /// none.
    pub(in crate::decide) fn with_next_ids(
        &mut self,
        target: &TargetCollection,
        documents: &[NewDocument],
    ) -> Result<Option<Vec<NewDocument>>, DecideError> {
        if !target.integer_ids || !documents.iter().any(|document| is_placeholder_id(&document.id))
        {
            return Ok(None);
        }
        let numbered = documents
            .iter()
            .map(|document| Ok(self.with_next_id(target, document)?.unwrap_or(document.clone())));
        numbered.collect::<Result<_, DecideError>>().map(Some)
    }

    /// Validates the ID of a new document, and advances the counter past it. As in PostgreSQL, SQL
    /// does not advance the sequence of a `serial` or identity key.
    pub(in crate::decide) fn check_new_id(
        &mut self,
        target: &TargetCollection,
        id: &str,
        origin: IdOrigin,
    ) -> Result<(), DecideError> {
        if !target.integer_ids {
            return Ok(());
        }
        let collection = self.overlay.catalog().by_id(target.id);
        let columns = collection.map(|it| list_sql_columns(it)).unwrap_or_default();
        let key = columns.iter().find(|column| column.field == "id");
        // A SQL key without a default is normally chosen by the caller; the counter is only a
        // fallback.
        let key_has_no_default = key.is_some_and(|it| it.source() == SqlColumnSource::Plain);
        // A key with its own default expression does not use the counter.
        let has_own_default = key.is_some_and(|it| !it.expression.is_empty());
        // If the counter is only the key's default, as for `serial`, a caller may supply another
        // value.
        let is_overridable = key.is_some_and(|it| it.source() == SqlColumnSource::Default);
        let Some(number) = parse_integer_id(id) else {
            let detail = format!(
                "invalid ID {id:?} for collection {:?}, which uses integer IDs: send \
                 {INTEGER_ID_DIGITS} digits, such as {}, or omit the ID",
                target.name,
                format_counter_id(7)
            );
            return Err(DecideError::from(refusal("invalid_id", detail)).with_document_id(id));
        };
        // A negative ID wraps to a large number, so the check below covers it too.
        let number = number.cast_unsigned();
        let keeps_counter = origin != IdOrigin::Document && key.is_some() && !key_has_no_default;
        if keeps_counter && (self.guard.is_none() || origin == IdOrigin::KeyUpdate) {
            return Ok(());
        }
        if has_own_default || number <= self.last_number(target)? {
            return Ok(());
        }
        // A caller under policies must not advance the counter, or a single insert could exhaust
        // it.
        if self.guard.is_some() && !key_has_no_default {
            if is_overridable || keeps_counter {
                return Ok(self.find_field_access(target, AccessOperation::Insert).check("id")?);
            }
            let detail = format!(
                "ID {id:?} has not been assigned yet in collection {:?}: omit the ID",
                target.name
            );
            return Err(DecideError::from(refusal("invalid_id", detail)).with_document_id(id));
        }
        let maximum = self.find_sequence_maximum(target).unwrap_or(NUMBER_MAX);
        if number > maximum { Ok(()) } else { self.raise_last_number(target, number) }
    }

    /// The last integer ID that a collection has assigned, or 0.
    pub(in crate::decide) fn last_number(
        &self,
        target: &TargetCollection,
    ) -> Result<u64, DecideError> {
        let Some(key) = self.find_shared_counter(target) else {
            return self.read_stored_number(target);
        };
        let stored = self.overlay.read_shared_sequence(&key)?.unwrap_or(0).cast_unsigned();
        let locks = &self.overlay.locks;
        let current = locks.peek_after_setval(&key).map_or(stored, i64::cast_unsigned);
        let own = locks.find_counter_floor(&key).unwrap_or(0).cast_unsigned();
        Ok(stored.min(current).max(own))
    }

    pub(in crate::decide) fn read_stored_number(
        &self,
        target: &TargetCollection,
    ) -> Result<u64, DecideError> {
        let Some(sequences) = self.overlay.catalog().get(SEQUENCES) else { return Ok(0) };
        let Some(document) = self.overlay.document(sequences.id, &target.id.to_string())? else {
            return Ok(0);
        };
        read_counter(&document)
    }

    /// Whether the counter had not reached the integer `id` before this command. The command has
    /// then assigned it, or [`Self::check_new_id`] refuses it.
    pub(in crate::decide) fn was_unassigned(
        &self,
        target: &TargetCollection,
        id: &str,
    ) -> Result<bool, DecideError> {
        let Some(sequences) = self.overlay.catalog().get(SEQUENCES) else { return Ok(true) };
        let counter = self.overlay.base(sequences.id, &target.id.to_string())?;
        let last = counter.as_ref().map_or(Ok(0), read_counter)?;
        Ok(parse_integer_id(id).is_none_or(|number| number.cast_unsigned() > last))
    }

    pub(in crate::decide) fn set_last_number(
        &mut self,
        target: &TargetCollection,
        number: u64,
    ) -> Result<(), DecideError> {
        let last = Some(number.cast_signed());
        self.store_counter(target, StoredSequence { last, restarted_at: None })
    }

    pub(in crate::decide) fn store_counter(
        &mut self,
        target: &TargetCollection,
        counter: StoredSequence,
    ) -> Result<(), DecideError> {
        let Some(sequences) =
            self.overlay.catalog().get(SEQUENCES).map(|found| TargetCollection::from(&**found))
        else {
            return Err(
                refusal("internal", "the system collection for integer IDs is missing").into()
            );
        };
        let id = target.id.to_string();
        let existing = self.overlay.document(sequences.id, &id)?;
        let fields = counter.to_bytes().into();
        self.write(&sequences, &NewDocument { id, fields }, existing)?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_ids_are_recognized() {
        assert!(
            is_placeholder_id("0197c6a0-1c1e-7f3a-8a44-6f7d3d2b1a00")
                && !is_placeholder_id("0000000000000042")
        );
    }
}
