//! Enforces unique indexes and references at the end of each SQL statement. A *reference* is a
//! foreign key from one field to a document ID, backed by an index. Other foreign keys are enforced
//! in `foreign_keys.rs`.
//!
//! The interpreter calls `find_cascade` repeatedly and performs each `ON DELETE` action that it
//! returns. `check_statement` then validates all of the statement's writes.
//!
//! The checks bypass policies. As in PostgreSQL with row-level security, an error names the
//! constraint but reveals no other row.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use aerodb_proto::OnDelete;
use aerodb_sql::{
    CascadeAction, IndexKind, RowOperation, SqlError, SqlMeter, SqlValue, StoredRow, TableField,
};

use super::host::{HostError, OverlayHost};
use crate::catalog::sql::MappedTable;
use crate::decide::references::{
    check_not_restoring, exists, has_checked_references, name_collection,
};
use crate::decide::stored::{parse_members, parse_stored};
use crate::document::index::{CompiledIndex, INDEX_ENTRIES_MAX};
use crate::document::json::Value;
use crate::query::sql::ScanSource;
use crate::storage::error::Error;
use crate::storage::state::keys;
use crate::storage::state::record::DocumentRecord;

/// SQL steps for one lookup in the store.
const LOOKUP_STEPS: usize = 48;
/// SQL steps for each index entry that a lookup passes.
const ENTRY_STEPS: usize = 4;
/// Bytes of a document that count as one SQL step when its indexed fields are read.
const READ_BYTES_PER_STEP: usize = 64;

/// What a statement did to a document.
#[derive(Clone)]
pub(super) enum RowChange {
    Written {
        before: Option<DocumentRecord>,
    },
    /// `cascades` is false if the row's key changed, so that no `ON DELETE` action applies.
    Removed {
        cascades: bool,
    },
}

/// A queued `ON DELETE` action: document `id` refers to the deleted document `target`.
struct PendingCascade {
    collection: u32,
    index: Arc<CompiledIndex>,
    id: String,
    target: String,
}

/// The writes of one statement, without those of the statements inside it.
#[derive(Default)]
pub(super) struct StatementWrites {
    /// The collection ID, document ID and kind of each write, in order.
    pub(super) changes: Vec<(u32, String, RowChange)>,
    /// How many of `changes` were searched for cascades.
    searched: usize,
    /// The range of `changes` at the current depth of the cascade. The statement's own writes are
    /// the first depth, and the writes that they cause are the next.
    depth: std::ops::Range<usize>,
    cascades: VecDeque<PendingCascade>,
    /// Set once the statement has written its own rows. Later writes come from foreign key actions.
    pub(super) is_cascading: bool,
}

impl StatementWrites {
    pub(super) fn add(&mut self, collection: u32, id: String, change: RowChange) {
        self.changes.push((collection, id, change));
    }
}

pub(super) fn violate_unique(constraint: &str) -> SqlError {
    let message = format!("duplicate key value violates unique constraint \"{constraint}\"");
    SqlError::new("23505", message).with_constraint(constraint)
}

fn parse_id(bytes: &[u8]) -> Result<String, Error> {
    String::from_utf8(bytes.to_vec()).map_err(|e| Error::malformed("an index entry", e))
}

impl OverlayHost<'_, '_> {
    /// The SQL name of a collection.
    fn name_table(&self, collection: u32) -> &str {
        match self.schema.table(collection) {
            Some(table) => &table.table.definition.name,
            None => name_collection(self.writer.overlay.catalog(), collection),
        }
    }

    /// The SQL name of an index or reference.
    fn name_constraint<'n>(&'n self, collection: u32, index: &'n CompiledIndex) -> &'n str {
        let native = index.definition.name.as_str();
        self.schema.table(collection).map_or(native, |table| table.constraint_name(native))
    }

    /// Lists the IDs of up to `limit` unapplied documents that have an index entry starting with
    /// `key`.
    fn list_unapplied_ids(
        &self,
        (collection, index): (u32, &Arc<CompiledIndex>),
        key: &[u8],
        limit: usize,
    ) -> Result<Vec<String>, Error> {
        // The rest of an entry's key is its document's ID. No ID contains 0xff, so this ends the
        // range.
        let end = [key, &[u8::MAX]].concat();
        let overlay = &*self.writer.overlay;
        let found =
            overlay.list_changed_keys((collection, Some(index)), (key, &end), false, limit)?;
        found.iter().map(|found| parse_id(&found[key.len()..])).collect()
    }

    /// Returns the ID of a document other than `except` that has `values` in a unique index.
    fn find_conflicting_id(
        &self,
        (collection, index): (u32, &Arc<CompiledIndex>),
        values: &[u8],
        except: &str,
        meter: &mut SqlMeter,
    ) -> Result<Option<String>, HostError> {
        meter.spend(LOOKUP_STEPS)?;
        let key = keys::index_entry(collection, index.definition.id, values, &[]);
        let changed = self.list_unapplied_ids((collection, index), &key, 2)?;
        if let Some(conflicting_id) = changed.into_iter().find(|id| id != except) {
            return Ok(Some(conflicting_id));
        }
        let overlay = &*self.writer.overlay;
        Ok(overlay.owner(&key)?.filter(|id| !overlay.is_changed(collection, id)))
    }

    /// The row that `values` collides with in the table's unique index at `position`.
    pub(super) fn find_duplicate(
        &self,
        table: &MappedTable,
        position: usize,
        values: &[SqlValue],
        meter: &mut SqlMeter,
    ) -> Result<Option<StoredRow>, HostError> {
        meter.spend(LOOKUP_STEPS)?;
        if table.kind == crate::catalog::sql::TableKind::AuthIdentities {
            return self.find_duplicate_identity((table, position), values, meter);
        }
        // Find the ID of the document that may already have the key. A unique key without a stored
        // index includes the document ID, so the ID can be derived from the row.
        let equal_id = self.find_equal_decimal_key(table, values, None, meter)?;
        let mut conflicting_id = equal_id.or(table.derive_id(values)?);
        if let Some(native) = table.native_index(position) {
            let mut fields = table.write_fields(&mut values.to_vec(), None)?;
            fields.expand_verbatim();
            if let (Value::Object(members), Some(id)) = (&mut fields, conflicting_id.take()) {
                members.push(("id".to_owned(), Value::String(id)));
            }
            let indexes = self.writer.overlay.catalog().indexes(table.id());
            let Some(index) = indexes.iter().find(|index| index.definition.id == native) else {
                return Ok(None);
            };
            // Values that do not fit the index are refused when they are written.
            let entries = index.entries(&fields).unwrap_or_default();
            for values in entries.keys().filter(|values| index.claims(values)) {
                conflicting_id =
                    self.find_conflicting_id((table.id(), index), values, "", meter)?;
                if conflicting_id.is_some() {
                    break;
                }
            }
        }
        let Some(id) = conflicting_id else { return Ok(None) };
        let row = meter.convert(table.table.definition.columns.len(), |charge| {
            self.fetch_row(table, &id, charge)
        })?;
        meter.count_read(0)?;
        let key = &table.table.definition.indexes[position];
        if key.kind == IndexKind::Primary || table.native_index(position).is_some() {
            return Ok(row);
        }
        // The row was found by its ID, which is only a part of this key.
        Ok(row.filter(|row| {
            key.fields.iter().all(|field| match field {
                TableField::Column(at) => !values[*at].is_null() && values[*at] == row.values[*at],
                TableField::Undeclared(_) => false,
            })
        }))
    }

    /// Up to `limit` documents of `collection` that refer to `target` through `index`.
    pub(super) fn list_referrers(
        &self,
        (collection, index): (u32, &Arc<CompiledIndex>),
        target: &str,
        limit: usize,
        meter: &mut SqlMeter,
    ) -> Result<Vec<String>, HostError> {
        let overlay = &*self.writer.overlay;
        check_not_restoring(overlay, collection)?;
        let key = index.referrers_key(collection, target);
        let mut ids = self.list_unapplied_ids((collection, index), &key, limit)?;
        meter.spend(LOOKUP_STEPS + ids.len() * ENTRY_STEPS)?;
        let (_, snapshot) = self.source().applied();
        let mut others = overlay.referrers(&*snapshot, &key);
        while ids.len() < limit
            && let Some(id) = others.next()?
        {
            meter.spend(ENTRY_STEPS)?;
            if !overlay.is_changed(collection, &id) {
                ids.push(id);
            }
        }
        // The order must not depend on how far the log is applied.
        ids.sort_unstable();
        Ok(ids)
    }

    /// The next write that the deletions of the current statement require.
    pub(super) fn find_cascade(
        &mut self,
        meter: &mut SqlMeter,
    ) -> Result<Option<CascadeAction>, HostError> {
        loop {
            while let Some(cascade) = self.statement.writes.cascades.pop_front() {
                if let Some(action) = self.describe_cascade(cascade, meter)? {
                    self.statement.writes.is_cascading = true;
                    return Ok(Some(action));
                }
            }
            self.finish_depth(meter)?;
            let writes = &mut self.statement.writes;
            let Some((collection, target, change)) = writes.changes.get(writes.searched) else {
                return Ok(None);
            };
            writes.searched += 1;
            if matches!(change, RowChange::Removed { cascades: true }) {
                let (collection, target) = (*collection, target.clone());
                self.statement.writes.cascades = self.list_cascades(collection, &target, meter)?;
            }
        }
    }

    /// When all changes at one depth of the cascade have been searched, checks their `RESTRICT`
    /// references and advances to the next depth. As in PostgreSQL, a referring row blocks a
    /// deletion even if a deeper cascade would delete that row.
    fn finish_depth(&mut self, meter: &mut SqlMeter) -> Result<(), HostError> {
        let writes = &mut self.statement.writes;
        let next = writes.searched..writes.changes.len();
        // Continue only at the end of a depth that has a successor. Skip the check if foreign keys
        // from `foreign_keys.rs` are involved, because their actions do not run in depth order.
        if next.start != writes.depth.end
            || next.is_empty()
            || self.statement.keys.has_actions
            || !self.writer.overlay.catalog().has_postgres_rules()
        {
            return Ok(());
        }
        let finished = std::mem::replace(&mut writes.depth, next);
        let restricts = |referrer: u32, index: &CompiledIndex| {
            let name = self.name_constraint(referrer, index);
            index.reference().is_some_and(|it| it.on_delete() == OnDelete::Restrict)
                && self.writer.is_sql_table(referrer)
                && !self.is_deferred(referrer, name, Some(RowOperation::Delete))
        };
        for (collection, id, change) in &self.statement.writes.changes[finished] {
            if matches!(change, RowChange::Removed { cascades: true })
                && self.writer.overlay.document(*collection, id)?.is_none()
            {
                self.check_unreferenced(*collection, id, restricts, meter)?;
            }
        }
        Ok(())
    }

    fn list_cascades(
        &self,
        collection: u32,
        target: &str,
        meter: &mut SqlMeter,
    ) -> Result<VecDeque<PendingCascade>, HostError> {
        let (overlay, mut cascades) = (&*self.writer.overlay, VecDeque::new());
        // Queue deletions first: a row that is deleted does not need its other references cleared.
        for rule in [OnDelete::Cascade, OnDelete::SetNull] {
            for (referrer, index) in overlay.catalog().referrers(collection) {
                if index.reference().is_none_or(|reference| reference.on_delete() != rule) {
                    continue;
                }
                for id in self.list_referrers((*referrer, index), target, usize::MAX, meter)? {
                    let (index, target) = (index.clone(), target.to_owned());
                    cascades.push_back(PendingCascade { collection: *referrer, index, id, target });
                }
            }
        }
        Ok(cascades)
    }

    /// The delete or update that `ON DELETE` requires for a referring row. Returns `None` if an
    /// earlier cascade or trigger has removed the reference.
    fn describe_cascade(
        &self,
        PendingCascade { collection, index, id, target }: PendingCascade,
        meter: &mut SqlMeter,
    ) -> Result<Option<CascadeAction>, HostError> {
        let Some(document) = self.writer.overlay.document(collection, &id)? else {
            return Ok(None);
        };
        meter.count_read(document.body.len())?;
        if !index.ids(&parse_members(&document, &index.members)?).ids.contains(&target) {
            return Ok(None);
        }
        let Some(table) = self.schema.table(collection) else {
            let message = format!("the definition of {:?} is invalid", self.name_table(collection));
            return Err(SqlError::new("42P17", message).into());
        };
        let mut assignments = None;
        if index.reference().is_some_and(|reference| reference.on_delete() == OnDelete::SetNull) {
            let mut fields = parse_stored(&document)?;
            index.remove_ids(&mut fields, &BTreeSet::from([target]));
            let member = index.path().split('.').next().unwrap_or_default();
            let value = fields.get(member).cloned().unwrap_or(Value::Null);
            let changed = Value::Object(vec![(member.to_owned(), value)]);
            assignments = Some(table.read_assignments(None, &changed)?);
        }
        let row = meter.convert(0, |charge| table.read_row_within(&document.body, charge))?;
        Ok(Some(CascadeAction {
            table: table.table.clone(),
            row,
            assignments,
            assigns_defaults: false,
        }))
    }

    /// Checks the unique indexes and then the foreign keys for the current statement's writes.
    pub(super) fn check_statement(&mut self, meter: &mut SqlMeter) -> Result<(), HostError> {
        let writes = std::mem::take(&mut self.statement.writes);
        let overlay = &*self.writer.overlay;
        let mut postponed = BTreeSet::new();
        // Returns whether to check a constraint now. Otherwise it postpones the write at `at`.
        let mut check_now_or_postpone =
            |at: usize, (collection, index): (u32, &CompiledIndex), removal| {
                let is_deferred =
                    self.is_deferred(collection, self.name_constraint(collection, index), removal);
                postponed.extend(is_deferred.then_some(at));
                !is_deferred
            };
        let mut written = Vec::new();
        for (at, (collection, id, change)) in writes.changes.iter().enumerate() {
            if let RowChange::Written { before } = change
                && let Some(now) = overlay.document(*collection, id)?
            {
                written.push((at, *collection, id, before.as_ref(), now));
            }
        }
        for (at, collection, id, before, now) in &written {
            for index in overlay.catalog().indexes(*collection) {
                if index.definition.unique
                    && index.is_kept()
                    && check_now_or_postpone(*at, (*collection, index), None)
                {
                    self.check_unique((*collection, index), id, (*before, now), meter)?;
                }
            }
        }
        for (at, collection, _, before, now) in &written {
            for index in overlay.catalog().indexes(*collection) {
                if index.reference().is_some()
                    && check_now_or_postpone(*at, (*collection, index), None)
                {
                    self.check_reference((*collection, index), (*before, now), meter)?;
                }
            }
        }
        for (at, (collection, id, change)) in writes.changes.iter().enumerate() {
            if let RowChange::Removed { cascades } = change
                && overlay.document(*collection, id)?.is_none()
            {
                let removal = if *cascades { RowOperation::Delete } else { RowOperation::Update };
                // If the deletions caused no cascade, no row refers to them through a key with an
                // action. Only `RESTRICT` references then need a lookup.
                let only_restricting = *cascades && !writes.is_cascading;
                let is_checked = |referrer: u32, index: &CompiledIndex| {
                    let restricts =
                        index.reference().is_some_and(|it| it.on_delete() == OnDelete::Restrict);
                    (restricts || !only_restricting)
                        && check_now_or_postpone(at, (referrer, index), Some(removal))
                };
                self.check_unreferenced(*collection, id, is_checked, meter)?;
            }
        }
        self.writer
            .overlay
            .sql
            .deferred
            .rows
            .extend(postponed.into_iter().map(|at| writes.changes[at].clone()));
        Ok(())
    }

    pub(super) fn check_unique(
        &self,
        (collection, index): (u32, &Arc<CompiledIndex>),
        id: &str,
        (before, now): (Option<&DocumentRecord>, &DocumentRecord),
        meter: &mut SqlMeter,
    ) -> Result<(), HostError> {
        meter.spend(now.body.len() / READ_BYTES_PER_STEP)?;
        let entries = index.entries(&parse_members(now, &index.members)?);
        let entries =
            entries.map_err(|indexing_error| SqlError::new("54000", indexing_error.to_string()))?;
        let before = before.map(|before| parse_members(before, &index.members)).transpose()?;
        let before = before.and_then(|before| index.entries(&before).ok()).unwrap_or_default();
        for values in entries.keys().filter(|it| !before.contains_key(*it) && index.claims(it)) {
            if self.find_conflicting_id((collection, index), values, id, meter)?.is_some() {
                let mut error = violate_unique(self.name_constraint(collection, index));
                if self.is_privileged() {
                    error.detail = Some(format!("{} already exists.", describe_key(index, now)?));
                }
                return Err(error.into());
            }
        }
        Ok(())
    }

    fn check_reference(
        &self,
        (collection, index): (u32, &CompiledIndex),
        (before, now): (Option<&DocumentRecord>, &DocumentRecord),
        meter: &mut SqlMeter,
    ) -> Result<(), HostError> {
        let Some(reference) = index.reference() else { return Ok(()) };
        meter.spend(now.body.len() / READ_BYTES_PER_STEP)?;
        let overlay = &*self.writer.overlay;
        let found = index.ids(&parse_members(now, &index.members)?);
        let mut is_valid = found.invalid_type.is_none() && found.ids.len() <= INDEX_ENTRIES_MAX;
        let before = before.filter(|before| has_checked_references(index, before));
        let before = before.map(|before| parse_members(before, &index.members)).transpose()?;
        let before = before.map(|before| index.ids(&before)).unwrap_or_default();
        for target in found.ids.difference(&before.ids) {
            meter.spend(LOOKUP_STEPS)?;
            check_not_restoring(overlay, reference.collection_id)?;
            is_valid = is_valid && exists(overlay, reference.collection_id, target)?;
        }
        if is_valid {
            return Ok(());
        }
        let (table, constraint) =
            (self.name_table(collection), self.name_constraint(collection, index));
        let message = format!(
            "insert or update on table \"{table}\" violates foreign key constraint \"{constraint}\""
        );
        let mut error = SqlError::new("23503", message).with_constraint(constraint);
        let key = if self.is_privileged() { describe_key(index, now)? } else { "Key".to_owned() };
        let target = self.name_table(reference.collection_id);
        error.detail = Some(format!("{key} is not present in table \"{target}\"."));
        Err(error.into())
    }

    fn check_unreferenced(
        &self,
        collection: u32,
        id: &str,
        mut is_checked: impl FnMut(u32, &CompiledIndex) -> bool,
        meter: &mut SqlMeter,
    ) -> Result<(), HostError> {
        for (referrer, index) in self.writer.overlay.catalog().referrers(collection) {
            if is_checked(*referrer, index)
                && !self.list_referrers((*referrer, index), id, 1, meter)?.is_empty()
            {
                let (table, other) = (self.name_table(collection), self.name_table(*referrer));
                let constraint = self.name_constraint(*referrer, index);
                let message = format!(
                    "update or delete on table \"{table}\" violates foreign key constraint \
                     \"{constraint}\" on table \"{other}\""
                );
                let mut error = SqlError::new("23503", message).with_constraint(constraint);
                error.detail = Some(format!("Key is still referenced from table \"{other}\"."));
                return Err(error.into());
            }
        }
        Ok(())
    }
}

/// A document's values in an index, as in `Key (email)=(ann@example.com)`.
fn describe_key(index: &CompiledIndex, document: &DocumentRecord) -> Result<String, Error> {
    let members = parse_members(document, &index.members)?;
    let describe = |name: &&str| match members.get(name) {
        Some(Value::String(text)) => text.clone(),
        Some(other) => String::from_utf8_lossy(&other.to_bytes()).into_owned(),
        None => "…".to_owned(),
    };
    let names: Vec<&str> = index.definition.fields.iter().map(|field| &*field.path).collect();
    let values: Vec<String> = names.iter().map(describe).collect();
    Ok(format!("Key ({})=({})", names.join(", "), values.join(", ")))
}
