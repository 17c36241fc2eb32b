//! Enforces unique indexes for the rows of a statement, and finds the conflicts of upserts.
//!
//! As in PostgreSQL with row-level security, an error names the constraint but no other row.
//!
//! An index *claims* the keys that must be unique, which normally excludes keys with a null. JSON
//! `null` is indexed like `NULL` but is an ordinary value to SQL, so it needs a separate check.

use std::sync::Arc;

use aerodb_proto::SqlColumn;
use aerodb_sql::base::sqlstate;
use aerodb_sql::{IndexKind, LockMode, SqlError, SqlMeter, SqlValue, StoredRow, TableField};

use super::changes::{ChangeOrigin, DocumentChange};
use super::index_lookups::{LOOKUP_UNITS, READ_BYTES_PER_UNIT};
use crate::catalog::sql::MappedTable;
use crate::catalog::sql::row_formats::has_same_cells;
use crate::decide::base::stored::parse_members;
use crate::decide::locks::LockTarget;
use crate::decide::overlay::index_entries::{read_unique_value, refuse_duplicate};
use crate::decide::sql::host::{HostError, OverlayHost};
use crate::document::ids::parse_integer_id;
use crate::document::index::{CompiledIndex, DeclaredKey, apply_key_functions};
use crate::document::json::{JsonType, Value};
use crate::storage::error::Error;
use crate::storage::state::keys;
use crate::storage::state::record::DocumentRecord;

fn violate_unique(constraint: &str) -> SqlError {
    let message = format!("duplicate key value violates unique constraint \"{constraint}\"");
    SqlError::new(sqlstate::UNIQUE_VIOLATION, message).with_constraint(constraint)
}

/// Whether `members` have JSON `null`, and no SQL `NULL` in the key of `index`.
fn has_json_null_key(index: &CompiledIndex, members: &Value) -> bool {
    let is_json_null =
        |value: &Value| matches!(value, Value::Verbatim(_)) && value.kind() == JsonType::Null;
    let members = members.as_object().unwrap_or_default();
    if !members.iter().any(|(_, value)| is_json_null(value)) {
        return false;
    }
    // Substitute a non-null value for each JSON `null`. If the index then claims the key, the key
    // has no SQL `NULL`.
    let mut replaced = members.to_vec();
    for (_, value) in replaced.iter_mut().filter(|(_, value)| is_json_null(value)) {
        *value = Value::Bool(false);
    }
    let entries = index.entries(&Value::Object(replaced)).unwrap_or_default();
    entries.keys().any(|values| index.claims(values))
}

/// Whether `change` is an update that certainly leaves the fields of `index` as they were.
fn keeps_key(change: &DocumentChange, index: &CompiledIndex) -> bool {
    let (Some(old), Some(new)) = (&change.old, &change.new) else { return false };
    old.id == new.id && has_same_cells(&old.record, &new.record, &index.members)
}

impl OverlayHost<'_, '_> {
    /// Returns the ID of a document, other than `except`, that has the same unique key. `members`
    /// are the indexed fields of the new row, and `values` is their encoded key.
    fn find_equal_key(
        &self,
        (collection, index): (u32, &Arc<CompiledIndex>),
        values: &[u8],
        members: &Value,
        except: &str,
        meter: &mut SqlMeter,
    ) -> Result<Option<String>, HostError> {
        if index.claims(values) {
            return self.find_conflicting_id((collection, index), values, except, meter);
        }
        if !has_json_null_key(index, members) {
            return Ok(None);
        }
        // Writes lock only the values that an index claims.
        let value = LockTarget::of_value(collection, (index.definition.id, values));
        self.writer.overlay.request_lock(value, LockMode::Exclusive);
        // An index does not tell JSON `null` from `NULL`, so the documents must be read.
        let key = keys::index_position(collection, index.definition.id, values);
        for id in self.list_indexed_ids((collection, index), &key, usize::MAX, meter)? {
            let Some(other) = self.writer.overlay.document(collection, &id)? else { continue };
            meter.spend(LOOKUP_UNITS + other.body.measure_memory() / READ_BYTES_PER_UNIT)?;
            if id != except && has_json_null_key(index, &parse_members(&other, &index.members)?) {
                return Ok(Some(id));
            }
        }
        Ok(None)
    }

    /// Adds the fields that name the table of a violated constraint.
    pub(in crate::decide::sql) fn attach_table(
        &self,
        error: SqlError,
        collection: u32,
    ) -> SqlError {
        let Some(mapped) = self.schema.table(collection) else { return error };
        error.with_table(&mapped.table.definition.schema, &mapped.table.definition.name)
    }

    /// The error for a duplicate primary key. Drivers read its columns from the detail.
    pub(in crate::decide::sql) fn violate_primary_key(
        &self,
        table: &MappedTable,
        values: &[SqlValue],
    ) -> SqlError {
        let mut error = violate_unique(table.primary_key_name());
        let is_connection = self.request.is_some_and(|request| request.connection.is_some());
        let collection = self.writer.overlay.catalog().by_id(table.id());
        if let Some(stored) = collection.and_then(|it| it.sql_table.as_deref())
            && is_connection
            && self.is_privileged(table.id())
        {
            let key = stored.primary_key.iter().filter_map(|name| table.table.row_type.find(name));
            let shown: Vec<_> = key.filter_map(|at| Some(values.get(at)?.to_string())).collect();
            let names = stored.primary_key.join(", ");
            error.detail = Some(format!("Key ({names})=({}) already exists.", shown.join(", ")));
        }
        self.attach_table(error, table.id())
    }

    /// The declared columns of a collection. A schemaless one has none.
    pub(in crate::decide::sql) fn list_declared_columns(&self, collection: u32) -> &[SqlColumn] {
        let collection = self.writer.overlay.catalog().by_id(collection);
        let Some(table) = collection.and_then(|it| it.sql_table.as_deref()) else { return &[] };
        &table.columns
    }

    /// The SQL name of an index or reference.
    pub(in crate::decide::sql) fn name_constraint<'n>(
        &'n self,
        collection: u32,
        index: &'n CompiledIndex,
    ) -> &'n str {
        let native = index.definition.name.as_str();
        self.schema.table(collection).map_or(native, |table| table.constraint_name(native))
    }

    /// The row that `values` collides with in the table's unique index at `position`.
    pub(in crate::decide::sql) fn find_duplicate(
        &self,
        table: &MappedTable,
        position: usize,
        values: &[SqlValue],
        meter: &mut SqlMeter,
    ) -> Result<Option<StoredRow>, HostError> {
        meter.spend(LOOKUP_UNITS)?;
        if table.kind == crate::catalog::sql::TableKind::AuthIdentities {
            return self.find_duplicate_identity((table, position), values, meter);
        }
        // Find the ID of the document that may already have the key. A unique key without a stored
        // index includes the document ID, so the ID can be derived from the row.
        let equal_id = self.find_equal_decimal_key(table, values, None, meter)?;
        let derived_id = equal_id.or(table.derive_id(values)?);
        let conflicting_id = match table.native_index(position) {
            Some(index_id) => {
                self.find_indexed_duplicate(table, index_id, values, derived_id, meter)?
            }
            None => derived_id,
        };

        let Some(id) = conflicting_id else { return Ok(None) };
        let row = meter.convert(table.table.definition.columns.len(), |charge| {
            self.fetch_row(table, &id, charge)
        })?;
        // Count one row against the read limit, without charging for its bytes.
        meter.count_read(0)?;
        if row.is_some() {
            // Wait for any transaction that may be deleting the conflicting row.
            self.writer.overlay.await_row(table.id(), &id, LockMode::AccessShare);
        }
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

    /// Returns the ID of a document that has the key of the proposed `row` in the index `index_id`.
    /// `row_id` is the ID that `row` would get, which can be a field of that key.
    fn find_indexed_duplicate(
        &self,
        table: &MappedTable,
        index_id: u32,
        row: &[SqlValue],
        row_id: Option<String>,
        meter: &mut SqlMeter,
    ) -> Result<Option<String>, HostError> {
        let indexes = self.writer.overlay.catalog().indexes(table.id());
        let Some(index) = indexes.iter().find(|index| index.definition.id == index_id) else {
            return Ok(None);
        };
        // The row is not stored yet, so no document is excluded from the search.
        let except = "";
        let mut values = Vec::new();
        if table.encode_index_entry(index, row, &mut values).is_some() && index.claims(&values) {
            return self.find_conflicting_id((table.id(), index), &values, except, meter);
        }
        let mut fields = table.write_fields(&mut row.to_vec(), None)?;
        fields.expand_verbatim();
        if let (Value::Object(members), Some(id)) = (&mut fields, row_id) {
            members.push(("id".to_owned(), Value::String(id)));
        }
        // Values that do not fit the index are refused when they are written.
        let entries = index.entries(&fields).unwrap_or_default();
        for key in entries.keys() {
            let duplicate =
                self.find_equal_key((table.id(), index), key, &fields, except, meter)?;
            if duplicate.is_some() {
                return Ok(duplicate);
            }
        }
        Ok(None)
    }

    /// Checks the unique values that `change` has added, if its document still has them.
    pub(in crate::decide::sql) fn check_unique_keys(
        &mut self,
        change: &Arc<DocumentChange>,
        meter: &mut SqlMeter,
    ) -> Result<(), HostError> {
        let collection = change.collection;
        let mut has_deferred_key = false;
        let indexes = self.writer.overlay.catalog().indexes(collection).iter();
        // Writes maintain (*keep*) every index except one whose build has failed.
        for index in indexes.filter(|index| index.definition.unique && index.is_kept()) {
            if self.is_deferred(collection, self.name_constraint(collection, index), None) {
                has_deferred_key = true;
            } else {
                self.check_unique(change, index, meter)?;
            }
        }
        if has_deferred_key {
            self.defer_check(change)?;
        }
        Ok(())
    }

    /// False if `change` is known to add no value to a unique index.
    pub(in crate::decide::sql) fn may_add_unique_key(&self, change: &DocumentChange) -> bool {
        let mut indexes = self.writer.overlay.catalog().indexes(change.collection).iter();
        indexes.any(|index| index.definition.unique && !keeps_key(change, index))
    }

    /// Whether no other row has a unique value that `change` has added, even of a deferred key.
    pub(in crate::decide::sql) fn has_unique_keys(
        &self,
        change: &DocumentChange,
        meter: &mut SqlMeter,
    ) -> Result<bool, HostError> {
        let indexes = self.writer.overlay.catalog().indexes(change.collection).iter();
        for index in indexes.filter(|index| index.definition.unique && index.is_kept()) {
            match self.check_unique(change, index, meter) {
                Err(HostError::Sql(error)) if error.code == sqlstate::UNIQUE_VIOLATION => {
                    return Ok(false);
                }
                checked => checked?,
            }
        }
        Ok(true)
    }

    /// Whether no row but the new one, `id`, has `values` in a unique index.
    pub(in crate::decide::sql) fn is_inserted_key_free(
        &self,
        (collection, index): (u32, &Arc<CompiledIndex>),
        values: &[u8],
        id: &str,
        meter: &mut SqlMeter,
    ) -> Result<bool, HostError> {
        let overlay = &*self.writer.overlay;
        let index_id = index.definition.id;
        // A row that is given this primary key also gets the ID `id`, which was free. Only a row
        // from before the key can have another ID, and a complete index has stored its entry. That
        // saves keeping the keys of all changed rows in order.
        if self.schema.table(collection).is_some_and(|it| it.is_index_of_derived_ids(index_id))
            && !index.is_building()
            && !index.is_incomplete()
            && !overlay.is_new_index(collection, index)
            && overlay.owner(&keys::index_position(collection, index_id, values))?.is_none()
        {
            meter.spend(LOOKUP_UNITS)?;
            return Ok(true);
        }
        Ok(self.find_conflicting_id((collection, index), values, id, meter)?.is_none())
    }

    /// Fails if `change` has given its row a key in `index` that another row has.
    fn check_unique(
        &self,
        change: &DocumentChange,
        index: &Arc<CompiledIndex>,
        meter: &mut SqlMeter,
    ) -> Result<(), HostError> {
        if keeps_key(change, index) {
            return Ok(());
        }
        let collection = change.collection;
        let Some(id) = change.new.as_ref().map(|new| new.id.as_str()) else { return Ok(()) };
        let Some(current_row) = self.writer.overlay.document(collection, id)? else {
            return Ok(());
        };
        meter.spend(current_row.body.measure_memory() / READ_BYTES_PER_UNIT)?;
        if change.old.is_none()
            && let Some(value) = read_unique_value(index, &current_row)
            && self.is_inserted_key_free((collection, index), &value, id, meter)?
        {
            return Ok(());
        }
        let members = parse_members(&current_row, &index.members)?;
        let old = change.old.as_ref().filter(|old| old.id == id);
        let before = old.map(|old| parse_members(&old.record, &index.members)).transpose()?;
        if before.as_ref() == Some(&members) {
            return Ok(());
        }

        // A document API request has its own error codes.
        let is_native_request = change.origin == ChangeOrigin::Request;
        let entries = match index.entries(&members) {
            Ok(entries) => entries,
            // The document is refused with its native code when its entries are stored.
            Err(_) if is_native_request => return Ok(()),
            Err(error) => {
                return Err(SqlError::oversized_value(error.to_string()).restricted().into());
            }
        };
        let old_entries = before.and_then(|before| index.entries(&before).ok()).unwrap_or_default();
        // Check the new keys. Keys with a null are checked even if unchanged, because an entry
        // stays the same when `NULL` becomes JSON `null`.
        for values in
            entries.keys().filter(|it| !old_entries.contains_key(*it) || !index.claims(it))
        {
            let Some(other) =
                self.find_equal_key((collection, index), values, &members, id, meter)?
            else {
                continue;
            };
            if is_native_request {
                // Of two new documents, the later one is the duplicate.
                let is_later = self.statement.constraints.is_inserted_after(change, &other);
                let duplicate = if is_later { other.as_str() } else { id };
                return Err(HostError::Request(refuse_duplicate(
                    duplicate,
                    &index.definition.name,
                )));
            }
            let mut error = violate_unique(self.name_constraint(collection, index));
            if self.is_privileged(collection) {
                let columns = self.list_declared_columns(collection);
                let key = describe_key(index, columns, &current_row)?;
                error.detail = Some(format!("{key} already exists."));
            }
            return Err(self.attach_table(error, collection).into());
        }
        Ok(())
    }
}

/// A document's values in an index, as in `Key (email)=(ann@example.com)`.
pub(in crate::decide::sql) fn describe_key(
    index: &CompiledIndex,
    columns: &[SqlColumn],
    document: &DocumentRecord,
) -> Result<String, Error> {
    let members = parse_members(document, &index.members)?;
    let has_integer_ids = index.definition.reference.as_ref().is_some_and(|it| it.integer_ids);
    let describe = |value: Option<&Value>| match value {
        Some(Value::String(id)) if has_integer_ids => {
            parse_integer_id(id).map_or_else(|| id.clone(), |number| number.to_string())
        }
        Some(Value::String(text)) => text.clone(),
        Some(other) => String::from_utf8_lossy(&other.to_bytes()).into_owned(),
        None => "…".to_owned(),
    };
    let mut names = Vec::new();
    let mut values = Vec::new();
    for field in &index.definition.fields {
        let key = DeclaredKey::new(&field.path, columns);
        names.push(key.render());
        let stored = members.get(key.path);
        let computed = stored.and_then(|value| apply_key_functions(&key.functions, value));
        values.push(describe(computed.as_ref().or(stored)));
    }
    Ok(format!("Key ({})=({})", names.join(", "), values.join(", ")))
}
