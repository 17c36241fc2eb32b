//! Enforces the SQL foreign keys that [native references](crate::decide::references), which link
//! one field to a document ID, cannot express:
//!
//! - composite keys, and keys to unique columns or to the tables of built-in services;
//! - the actions `ON UPDATE` and `SET DEFAULT`. If such a key also has a native reference
//!   (`has_reference`), the reference checks it, and only these actions run here.
//!
//! When a statement ends, the referential actions run first. Then this module checks each key value
//! that was added to a referencing row or removed from a referenced row. If a row still references
//! the value, the target table must have it. Lookups bypass policies.

use std::collections::VecDeque;
use std::sync::Arc;

use aerodb_proto::{SqlForeignKey, SqlKeyAction};
use aerodb_sql::{
    CascadeAction, RowOperation, ScanCondition, ScanRequest, SqlError, SqlMeter, SqlResult,
    SqlValue, StoredRow, TableField,
};

use super::host::{HostError, OverlayHost};
use crate::catalog::policy::DocumentAccess;
use crate::catalog::sql::{MappedTable, SqlSchema, TableKind};
use crate::query::sql;

/// The rows that one page of a lookup asks for.
const PAGE_ROWS_MAX: usize = 256;
/// SQL steps for resolving one key of one row.
const KEY_STEPS: usize = 4;

/// A write to a table on either side of a foreign key that this module enforces.
#[derive(Clone)]
pub(super) struct KeyChange {
    pub(super) table: u32,
    old: Option<Vec<SqlValue>>,
    new: Option<Vec<SqlValue>>,
    /// The row's previous ID, if a native write has changed its primary key.
    pub(super) vacated_id: Option<String>,
}

impl KeyChange {
    /// `None` if the write cannot affect a key.
    pub(super) fn describe(
        table: &MappedTable,
        old: Option<&StoredRow>,
        new: Option<&[SqlValue]>,
    ) -> Option<Self> {
        let gains_keys = new.is_some() && table.foreign_keys().iter().any(|it| !it.has_reference);
        let loses_keys = old.is_some() && !table.referenced_by().is_empty();
        (gains_keys || loses_keys).then(|| Self {
            table: table.id(),
            old: old.map(|old| old.values.clone()),
            new: new.map(<[SqlValue]>::to_vec),
            vacated_id: None,
        })
    }
}

/// A key value, as (column position, value) pairs. No value is `NULL`.
#[derive(Clone, PartialEq)]
struct KeyValues(Vec<(usize, SqlValue)>);

impl KeyValues {
    /// The values of `row` in `columns`, or `None` if there is no row or a value is `NULL`.
    fn read(columns: &[usize], row: Option<&[SqlValue]>) -> Option<Self> {
        let read = |at: &usize| Some((*at, row?.get(*at).filter(|it| !it.is_null())?.clone()));
        columns.iter().map(read).collect::<Option<_>>().map(Self)
    }

    /// The same values in the columns on the other side of the key.
    fn transfer(&self, columns: &[usize]) -> Self {
        Self(columns.iter().zip(&self.0).map(|(at, (_, value))| (*at, value.clone())).collect())
    }

    fn matches(&self, row: &StoredRow) -> bool {
        self.0.iter().all(|(at, value)| row.values[*at] == *value)
    }
}

/// A foreign key from `columns` of the table `referrer` to the `referenced` columns of `target`.
struct ResolvedKey<'s> {
    definition: &'s SqlForeignKey,
    referrer: &'s Arc<MappedTable>,
    columns: Vec<usize>,
    target: &'s MappedTable,
    referenced: Vec<usize>,
}

impl ResolvedKey<'_> {
    /// The referenced values that `change` removes from the target.
    fn find_lost(&self, change: &KeyChange) -> Option<KeyValues> {
        find_difference(&self.referenced, change.old.as_deref(), change.new.as_deref())
    }

    fn report_violation(&self, is_target_written: bool) -> SqlError {
        let name = &self.definition.name;
        let referrer = &self.referrer.table.definition.name;
        let target = &self.target.table.definition.name;
        let violates = format!("violates foreign key constraint \"{name}\"");
        let (message, detail) = if is_target_written {
            (
                format!(
                    "update or delete on table \"{target}\" {violates} on table \"{referrer}\""
                ),
                format!("Key is still referenced from table \"{referrer}\"."),
            )
        } else {
            (
                format!("insert or update on table \"{referrer}\" {violates}"),
                format!("Key is not present in table \"{target}\"."),
            )
        };
        let mut error = SqlError::new("23503", message).with_constraint(name);
        error.detail = Some(detail);
        error
    }
}

/// Returns the key that `row` has in `columns`, or `None` if `other` has the same key.
fn find_difference(
    columns: &[usize],
    row: Option<&[SqlValue]>,
    other: Option<&[SqlValue]>,
) -> Option<KeyValues> {
    KeyValues::read(columns, row).filter(|it| KeyValues::read(columns, other).as_ref() != Some(it))
}

fn find_columns(table: &MappedTable, names: &[String]) -> SqlResult<Vec<usize>> {
    let definition = &table.table.definition;
    let find = |name: &String| {
        definition.columns.iter().position(|column| column.name == *name).ok_or_else(|| {
            let message =
                format!("a foreign key names the missing column {}.{name}", definition.name);
            SqlError::new("42703", message)
        })
    };
    names.iter().map(find).collect()
}

/// An action that a referencing row is waiting for.
struct PendingAction {
    table: Arc<MappedTable>,
    id: String,
    /// The values by which the row referenced the changed one.
    key: KeyValues,
    /// The new values of its columns, or `None` to delete the row.
    assignments: Option<Vec<(TableField, SqlValue)>>,
    assigns_defaults: bool,
}

/// The key changes of one statement.
#[derive(Default)]
pub(super) struct KeyWrites {
    pub(super) changes: Vec<KeyChange>,
    /// How many of `changes` were searched for actions.
    searched: usize,
    actions: VecDeque<PendingAction>,
    /// Whether any of `changes` has required an action.
    pub(super) has_actions: bool,
}

impl<'h> OverlayHost<'h, '_> {
    fn find_mapped(&self, collection: &str) -> Option<&'h Arc<MappedTable>> {
        let schema: &'h SqlSchema = self.schema;
        let stored =
            self.writer.overlay.catalog().get(collection).and_then(|it| schema.table(it.id));
        // Fall back to a search by name: a service's table can have a different ID from its
        // collection.
        stored.or_else(|| {
            schema
                .tables()
                .find(|it| it.collection == collection && it.kind != TableKind::DecryptedSecrets)
        })
    }

    fn resolve_key(
        &self,
        referrer: &'h Arc<MappedTable>,
        definition: &'h SqlForeignKey,
    ) -> SqlResult<ResolvedKey<'h>> {
        let Some(target) = self.find_mapped(&definition.collection) else {
            let (name, target) = (&definition.name, &definition.collection);
            let message = format!("foreign key \"{name}\" references the missing table {target}");
            return Err(SqlError::new("42P01", message));
        };
        let columns = find_columns(referrer, &definition.columns)?;
        let referenced = find_columns(target, &definition.referenced)?;
        Ok(ResolvedKey { definition, referrer, columns, target, referenced })
    }

    /// The keys that reference the table of `change`, if it changes an existing row.
    fn list_incoming_keys(
        &self,
        change: &KeyChange,
        meter: &mut SqlMeter,
    ) -> SqlResult<Vec<ResolvedKey<'h>>> {
        let mut keys = Vec::new();
        let Some(target) = self.schema.table(change.table).filter(|_| change.old.is_some()) else {
            return Ok(keys);
        };
        for referrer in target.referenced_by().iter().filter_map(|name| self.find_mapped(name)) {
            for key in
                referrer.foreign_keys().iter().filter(|it| it.collection == target.collection)
            {
                meter.spend(KEY_STEPS)?;
                keys.push(self.resolve_key(referrer, key)?);
            }
        }
        Ok(keys)
    }

    /// The IDs of the rows that have `key`. The search ends once it has found `rows_max`.
    fn find_rows(
        &self,
        table: &MappedTable,
        key: &KeyValues,
        rows_max: usize,
        meter: &mut SqlMeter,
    ) -> Result<Vec<String>, HostError> {
        let fields: Vec<_> = key.0.iter().map(|(at, _)| TableField::Column(*at)).collect();
        let conditions = fields
            .iter()
            .zip(&key.0)
            .map(|(field, (_, value))| ScanCondition::equal(field, value.clone()));
        let conditions: Vec<_> = conditions.collect();
        let (mut ids, mut cursor) = (Vec::new(), None);
        loop {
            let request = ScanRequest {
                limit: Some(rows_max).filter(|it| *it <= PAGE_ROWS_MAX),
                rows_wanted: rows_max.min(PAGE_ROWS_MAX),
                cursor,
                ..ScanRequest::new(&table.table, &conditions)
            };
            let page =
                sql::scan_page(&self.source(), table, &request, &DocumentAccess::Open, meter)?;
            let matching = page.rows.iter().filter(|row| key.matches(row));
            ids.extend(matching.map(|row| row.key.to_string()));
            if page.next.is_none() || ids.len() >= rows_max {
                return Ok(ids);
            }
            cursor = page.next;
        }
    }

    /// The actions that `change` requires.
    fn list_actions(
        &self,
        change: &KeyChange,
        meter: &mut SqlMeter,
    ) -> Result<Vec<PendingAction>, HostError> {
        let mut actions = Vec::new();
        for key in self.list_incoming_keys(change, meter)? {
            let Some(lost) = key.find_lost(change) else { continue };
            let action = match change.new {
                Some(_) => key.definition.on_update(),
                None if key.definition.has_reference
                    && key.definition.on_delete() != SqlKeyAction::SetDefault =>
                {
                    continue;
                }
                None => key.definition.on_delete(),
            };
            let values: Option<Vec<SqlValue>> = match (action, &change.new) {
                (SqlKeyAction::Restrict, _) => continue,
                (SqlKeyAction::SetNull | SqlKeyAction::SetDefault, _) => {
                    Some(vec![SqlValue::Null; key.columns.len()])
                }
                (SqlKeyAction::Cascade, None) => None,
                (SqlKeyAction::Cascade, Some(new)) => {
                    // Convert the new values to the types of the referencing columns, which can be
                    // narrower.
                    let columns = &key.referrer.table.definition.columns;
                    let convert = |(from, to): (&usize, &usize)| {
                        SqlValue::from_json(&new[*from].to_json()?, &columns[*to].column_type)
                    };
                    Some(
                        key.referenced
                            .iter()
                            .zip(&key.columns)
                            .map(convert)
                            .collect::<SqlResult<_>>()?,
                    )
                }
            };
            // `ON DELETE SET NULL (columns)` and `SET DEFAULT (columns)` assign only the named
            // columns.
            let on_delete_columns = find_columns(key.referrer, &key.definition.assigned_on_delete)?;
            let columns = if on_delete_columns.is_empty() || change.new.is_some() {
                &key.columns
            } else {
                &on_delete_columns
            };
            let fields = columns.iter().copied().map(TableField::Column);
            let assignments: Option<Vec<_>> = values.map(|values| fields.zip(values).collect());
            let referencing_values = lost.transfer(&key.columns);
            for id in self.find_rows(key.referrer, &referencing_values, usize::MAX, meter)? {
                actions.push(PendingAction {
                    table: key.referrer.clone(),
                    id,
                    key: referencing_values.clone(),
                    assignments: assignments.clone(),
                    assigns_defaults: action == SqlKeyAction::SetDefault,
                });
            }
        }
        Ok(actions)
    }

    /// The next referential action (an update or delete) that the current statement requires.
    pub(super) fn find_key_action(
        &mut self,
        meter: &mut SqlMeter,
    ) -> Result<Option<CascadeAction>, HostError> {
        // Find all referencing rows before changing any. Otherwise, if a statement changes key 1 to
        // 2 and key 2 to 3, a row that referenced 1 would be updated twice.
        while let Some(change) = self.statement.keys.changes.get(self.statement.keys.searched) {
            let actions = self.list_actions(change, meter)?;
            self.statement.keys.has_actions |= !actions.is_empty();
            self.statement.keys.actions.extend(actions);
            self.statement.keys.searched += 1;
        }
        while let Some(PendingAction { table, id, key, assignments, assigns_defaults }) =
            self.statement.keys.actions.pop_front()
        {
            // An earlier action or a trigger may have changed the row.
            let steps_min = table.table.definition.columns.len();
            let row = meter.convert(steps_min, |charge| self.fetch_row(&table, &id, charge))?;
            let Some(row) = row.filter(|row| key.matches(row)) else { continue };
            meter.count_read(0)?;
            self.statement.writes.is_cascading = true;
            return Ok(Some(CascadeAction {
                table: table.table.clone(),
                row,
                assignments,
                assigns_defaults,
            }));
        }
        Ok(None)
    }

    /// Checks the foreign keys that the current statement's writes affect, and queues deferred
    /// checks.
    pub(super) fn check_keys(&mut self, meter: &mut SqlMeter) -> Result<(), HostError> {
        let schema: &'h SqlSchema = self.schema;
        for change in std::mem::take(&mut self.statement.keys).changes {
            let Some(table) = schema.table(change.table) else { continue };
            let mut is_postponed = false;
            let mut is_due = |key: &ResolvedKey<'_>, removal| {
                let is_deferred =
                    self.is_deferred(key.referrer.id(), &key.definition.name, removal);
                is_postponed |= is_deferred;
                !is_deferred
            };
            let removal =
                if change.new.is_some() { RowOperation::Update } else { RowOperation::Delete };
            for definition in table.foreign_keys().iter().filter(|it| !it.has_reference) {
                meter.spend(KEY_STEPS)?;
                let key = self.resolve_key(table, definition)?;
                let gained =
                    find_difference(&key.columns, change.new.as_deref(), change.old.as_deref());
                if let Some(gained) = gained
                    && is_due(&key, None)
                    && self.is_dangling(&key, &gained, meter)?
                {
                    return Err(key.report_violation(false).into());
                }
            }
            for key in self.list_incoming_keys(&change, meter)? {
                if let Some(lost) = key.find_lost(&change).filter(|_| !key.definition.has_reference)
                    && is_due(&key, Some(removal))
                    && self.is_dangling(&key, &lost, meter)?
                {
                    return Err(key.report_violation(true).into());
                }
            }
            self.writer.overlay.sql.deferred.keys.extend(is_postponed.then_some(change));
        }
        Ok(())
    }

    /// Whether a row references `values` although the target has no row with them.
    fn is_dangling(
        &self,
        key: &ResolvedKey<'_>,
        values: &KeyValues,
        meter: &mut SqlMeter,
    ) -> Result<bool, HostError> {
        let (referenced, referencing_values) =
            (values.transfer(&key.referenced), values.transfer(&key.columns));
        Ok(self.find_rows(key.target, &referenced, 1, meter)?.is_empty()
            && !self.find_rows(key.referrer, &referencing_values, 1, meter)?.is_empty())
    }

    /// Records a write for the foreign key checks of the current statement. Migrations and restores
    /// (`skips_triggers`) are not checked, because they load rows in any order.
    pub(super) fn record_key_change(
        &mut self,
        table: &MappedTable,
        old: Option<&StoredRow>,
        new: Option<&[SqlValue]>,
    ) {
        if !self.writer.overlay.sql.skips_triggers {
            self.statement.keys.changes.extend(KeyChange::describe(table, old, new));
        }
    }

    /// Moves the unchecked key changes of native writes into the statement that has just begun.
    pub(super) fn adopt_native_changes(&mut self) {
        for mut change in std::mem::take(&mut self.writer.overlay.sql.native.settling) {
            if let Some(id) = change.vacated_id.take() {
                let removed = super::constraints::RowChange::Removed { cascades: false };
                self.statement.writes.add(change.table, id, removed);
            }
            self.statement.keys.changes.push(change);
        }
    }
}
