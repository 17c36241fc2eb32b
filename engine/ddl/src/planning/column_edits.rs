//! Adds, renames and drops columns without rewriting rows.
//!
//! `ADD COLUMN n int DEFAULT 5` becomes an entry in the catalog, which says that older rows have 5
//! in that field. The engine applies such entries when it reads a row. To *follow* a name means to
//! apply the renames and drops to it.

use std::collections::BTreeMap;

use aerodb_engine::column_fields::choose_fields;
use aerodb_engine::sql::SqlSchema;
use aerodb_proto::{ChangeColumns, ColumnChange, SqlColumn, SqlColumnSource, SqlTableSchema};
use aerodb_sql::catalog::names::{apply_edits, list_row_references};
use aerodb_sql::{FullName, SqlValue};

use super::{CollectionChange, DefinitionPlan};
use crate::derivation::validate::DefiningSession;
use crate::model::api_bodies::read_json;
use crate::model::column_edits::ColumnEdit;
use crate::model::{DefinitionModel, ModelTable, find_id_column};
use crate::rendering::quote_name;

/// The maximum size of a default in the catalog. A larger one is written to each row.
const DEFAULT_BYTES_MAX: usize = 8 << 10;

/// What the existing rows have in an added column.
pub(crate) enum InitialValue {
    Null,
    /// The value of this expression, which is not null.
    Constant(String),
    /// Each row has to be written.
    Computed,
}

/// The added columns of a table, by their final names.
pub(crate) type InitialValues = BTreeMap<String, InitialValue>;

/// The name that the column `name` has after `edits`. `None` if they drop it.
pub(crate) fn follow_column<'e>(edits: &'e [ColumnEdit], name: &'e str) -> Option<&'e str> {
    edits.iter().try_fold(name, |name, edit| match edit {
        ColumnEdit::Rename { from, to } if from == name => Some(to.as_str()),
        ColumnEdit::Drop(dropped) if dropped == name => None,
        _ => Some(name),
    })
}

/// Applies the renames and drops in `model` to the stored `record` of the table `key`, so that
/// comparing it with the new record shows only the other changes.
pub(super) fn follow_edits(
    model: &DefinitionModel,
    key: &FullName,
    mut record: SqlTableSchema,
) -> SqlTableSchema {
    let follow = |table: Option<&ModelTable>, name: &mut String| {
        let edits = table.map_or(&[][..], |table| &table.column_edits);
        // A dropped column gets the empty name, which matches no column of the new record.
        *name = follow_column(edits, name).unwrap_or_default().to_owned();
    };
    let edited_table = model.tables().get(key);
    record.columns.iter_mut().for_each(|column| follow(edited_table, &mut column.name));
    record.columns.retain(|column| !column.name.is_empty());
    record.primary_key.iter_mut().for_each(|name| follow(edited_table, name));
    for foreign_key in &mut record.foreign_keys {
        let target = model.find_stored_in(&foreign_key.collection);
        foreign_key.columns.iter_mut().for_each(|name| follow(edited_table, name));
        foreign_key.referenced.iter_mut().for_each(|name| follow(target.map(|it| it.1), name));
    }
    for edit in edited_table.iter().flat_map(|table| &table.column_edits) {
        match edit {
            ColumnEdit::Rename { from, to } => {
                for source in list_constraint_sources(&mut record) {
                    *source = replace_column(source, from, to);
                }
            }
            ColumnEdit::Reword { from, to } => {
                for source in list_constraint_sources(&mut record).filter(|source| *source == from)
                {
                    source.clone_from(to);
                }
            }
            ColumnEdit::Drop(name) => {
                record.checks.retain(|check| !reads_column(&check.expression, name));
            }
            ColumnEdit::Add(_) => {}
        }
    }
    record
}

/// The checks and generation expressions, which existing rows are known to satisfy.
fn list_constraint_sources(record: &mut SqlTableSchema) -> impl Iterator<Item = &mut String> {
    let checks = record.checks.iter_mut().map(|check| &mut check.expression);
    let generated =
        record.columns.iter_mut().filter(|it| it.source() == SqlColumnSource::Generated);
    checks.chain(generated.map(|column| &mut column.expression))
}

/// Whether an expression reads the column `name`. It is assumed to if it does not parse.
pub(crate) fn reads_column(expression: &str, name: &str) -> bool {
    list_row_references(expression).map_or(true, |all| all.iter().any(|it| it.name == name))
}

pub(crate) fn replace_column(expression: &str, from: &str, to: &str) -> String {
    let references = list_row_references(expression).into_iter().flatten();
    let edits = references.filter(|it| it.name == from).map(|it| (it.bytes, quote_name(to)));
    apply_edits(expression, edits.collect())
}

/// Applies edits to a table's columns, and records how their fields change. An edit can also move
/// other columns: adding `name` takes that field from `_name`.
struct FieldTracker<'e> {
    columns: Vec<&'e str>,
    /// The current field of each column. It is empty for one that is being added.
    fields: Vec<String>,
    /// The column that is stored as the document ID, whatever its name is.
    id_column: Option<&'e str>,
    /// An empty `from` means an added column, and an empty `to` a dropped one.
    changes: Vec<ColumnChange>,
}

impl<'e> FieldTracker<'e> {
    fn new(stored: &'e SqlTableSchema) -> Self {
        let columns: Vec<&str> = stored.columns.iter().map(|it| it.name.as_str()).collect();
        let id_column = find_id_column(&stored.primary_key);
        let fields = choose_fields(&columns, id_column);
        Self { columns, fields, id_column, changes: Vec::new() }
    }

    /// Adds a column, in which existing rows have the JSON `value`, or null if that is empty.
    fn add_column(&mut self, name: &'e str, value: Vec<u8>) {
        self.columns.push(name);
        self.fields.push(String::new());
        self.assign_fields();
        // The new column is the last to get its field.
        if let Some(change) = self.changes.last_mut() {
            change.value = value.into();
        }
    }

    fn rename_column(&mut self, from: &str, to: &'e str) {
        let Some(at) = self.columns.iter().position(|name| *name == from) else { return };
        self.columns[at] = to;
        if self.id_column == Some(from) {
            self.id_column = Some(to);
        }
        self.assign_fields();
    }

    fn drop_column(&mut self, dropped: &str) {
        let Some(at) = self.columns.iter().position(|name| *name == dropped) else { return };
        if self.id_column == Some(dropped) {
            self.id_column = None;
        } else {
            self.move_column(at, String::new());
        }
        self.columns.remove(at);
        self.fields.remove(at);
        self.assign_fields();
    }

    /// Moves each column to its field, after moving away any column that still occupies it.
    fn assign_fields(&mut self) {
        let wanted = choose_fields(&self.columns, self.id_column);
        for (at, field) in wanted.iter().enumerate() {
            if self.fields[at] == *field {
                continue;
            }
            if let Some(occupant) = self.fields.iter().position(|it| it == field) {
                let mut spare = wanted[occupant].clone();
                while self.fields.contains(&spare) {
                    spare.push('_');
                }
                self.move_column(occupant, spare);
            }
            self.move_column(at, field.clone());
        }
    }

    fn move_column(&mut self, at: usize, to: String) {
        let from = std::mem::replace(&mut self.fields[at], to.clone());
        self.changes.push(ColumnChange { from, to, ..Default::default() });
    }
}

/// A table whose columns the statements change.
pub(crate) struct EditedTable<'t> {
    pub(crate) key: &'t FullName,
    pub(crate) table: &'t ModelTable,
    pub(crate) stored: &'t SqlTableSchema,
    pub(crate) wanted: &'t SqlTableSchema,
    pub(crate) compiled: &'t SqlSchema,
    pub(crate) session: &'t DefiningSession,
}

impl EditedTable<'_> {
    /// The changes for the catalog, and what they leave in the added columns.
    pub(super) fn plan_columns(&self) -> (Option<ChangeColumns>, InitialValues) {
        let mut tracker = FieldTracker::new(self.stored);
        let mut initial = InitialValues::new();
        let edits = &self.table.column_edits;
        for (at, edit) in edits.iter().enumerate() {
            match edit {
                ColumnEdit::Reword { .. } => {}
                ColumnEdit::Rename { from, to } => tracker.rename_column(from, to),
                ColumnEdit::Drop(name) => tracker.drop_column(name),
                ColumnEdit::Add(added) => {
                    let mut value = Vec::new();
                    if let Some(name) = follow_column(&edits[at + 1..], &added.name) {
                        let found = self.compute_value(added, name);
                        let (kind, json) = found.unwrap_or((InitialValue::Computed, Vec::new()));
                        initial.insert(name.to_owned(), kind);
                        value = json;
                    }
                    tracker.add_column(&added.name, value);
                }
            }
        }
        let columns = ChangeColumns { changes: tracker.changes, ..Default::default() };
        (Some(columns).filter(|it| !it.changes.is_empty()), initial)
    }

    /// The value of a column that ends up as `name`, and its JSON. `None` if it is not constant.
    fn compute_value(&self, added: &SqlColumn, name: &str) -> Option<(InitialValue, Vec<u8>)> {
        let at = self.wanted.columns.iter().position(|column| column.name == name)?;
        let column = &self.wanted.columns[at];
        let sql_type = &added.sql_type;
        let is_computed = |it: &SqlColumn| {
            matches!(it.source(), SqlColumnSource::Generated | SqlColumnSource::Identity)
        };
        if is_computed(added) || is_computed(column) || self.table.rewritten_columns.contains(name)
        {
            return None;
        }
        if added.source() == SqlColumnSource::Plain {
            return Some((InitialValue::Null, Vec::new()));
        }
        let evaluate = |query: String| self.session.evaluate(self.compiled, &query);
        let expression = format!("({})::{sql_type}", added.expression);
        let value = evaluate(format!("select {expression}"))?;
        if value.is_null() {
            return Some((InitialValue::Null, Vec::new()));
        }
        // Write an infinity to each row, because only such writes check its feature level.
        if value.has_infinite_number() {
            return None;
        }
        // A cast truncates a string that an assignment would refuse.
        let is_truncated = sql_type.starts_with("character") && sql_type.contains('(') && {
            let query = format!("select ({expression})::text = ({})::text", added.expression);
            !matches!(evaluate(query), Some(SqlValue::Bool(true)))
        };
        // A foreign key can change how the column's values are stored.
        let mut keys = self.table.foreign_keys.iter();
        if is_truncated
            || column.sql_type != *sql_type
            || keys.any(|key| key.columns.iter().any(|it| it == name))
        {
            return None;
        }
        let collection = self.table.name_collection(self.key);
        let mapped = self.compiled.find_table(&collection)?;
        let json = mapped.write_planned_column(at, &value).ok()?.to_bytes();
        (json.len() <= DEFAULT_BYTES_MAX).then_some((InitialValue::Constant(expression), json))
    }
}

impl CollectionChange {
    /// Whether it drops a column without rewriting the rows.
    pub fn drops_column(&self) -> bool {
        self.list_column_changes().any(|change| change.to.is_empty())
    }

    /// Whether existing rows read differently afterwards, although none is written.
    pub fn changes_rows(&self) -> bool {
        self.list_column_changes().any(aerodb_engine::column_changes::alters_rows)
    }

    pub(crate) fn list_column_changes(&self) -> impl Iterator<Item = &ColumnChange> {
        self.columns.iter().flat_map(|columns| &columns.changes)
    }

    /// The path that `path` becomes. `None` if its column is dropped.
    fn follow_path(&self, path: &str) -> Option<String> {
        let (field, rest) = path.split_at(path.find('.').unwrap_or(path.len()));
        let field = self.list_column_changes().try_fold(field, |field, change| {
            let followed = if change.from == field { change.to.as_str() } else { field };
            (!followed.is_empty()).then_some(followed)
        });
        Some(format!("{}{rest}", field?))
    }

    /// Whether it adds a unique index or a foreign key, which existing rows can violate.
    pub fn adds_constraint(&self) -> bool {
        // Renames are applied to the old constraints, so that those do not look new.
        let Some((before, after)) = self.before.as_ref().zip(self.after.as_ref()) else {
            return false;
        };
        let follow = |path: &mut String| *path = self.follow_path(path).unwrap_or_default();
        let mut known = before.clone();
        known.references.iter_mut().for_each(|it| follow(&mut it.field));
        for index in &mut known.indexes {
            index.fields.iter_mut().for_each(|it| follow(&mut it.path));
            if !index.filter.is_empty() {
                let mut filter = read_json(&index.filter);
                self.follow_filter(&mut filter);
                index.filter = filter.to_string().into();
            }
        }
        after.indexes.iter().any(|it| it.unique && !known.indexes.contains(it))
            || after.references.iter().any(|it| !known.references.contains(it))
    }

    fn follow_filter(&self, filter: &mut serde_json::Value) {
        match filter {
            serde_json::Value::Array(all) => all.iter_mut().for_each(|it| self.follow_filter(it)),
            serde_json::Value::Object(conditions) => {
                for (key, mut operand) in std::mem::take(conditions) {
                    if key.starts_with('$') {
                        self.follow_filter(&mut operand);
                    }
                    conditions.insert(self.follow_path(&key).unwrap_or_default(), operand);
                }
            }
            _ => {}
        }
    }
}

impl DefinitionPlan {
    /// Also undoes the columns that its tables have added, renamed or dropped after `revision`. A
    /// dropped column gets its values back, except in the rows that were written since.
    pub fn revert_columns(&mut self, revision: u64) {
        let kept = self.collections.iter_mut().filter(|it| !it.is_recreated);
        for change in kept.filter(|it| it.before.is_some() && it.after.is_some()) {
            change.columns.get_or_insert_default().revert_revision = Some(revision);
        }
    }
}
