//! Finds the changes that would have to rewrite or validate existing rows, such as `SET NOT NULL`
//! or a new column type. A plain catalog change can make them only on an empty table. Otherwise,
//! they need a migration that processes the rows in batches.

use aerodb_engine::sql::SqlSchema;
use aerodb_proto::{SqlCheck, SqlColumn, SqlColumnSource, SqlForeignKey, SqlTableSchema};
use aerodb_sql::catalog::names::list_row_references;
use aerodb_sql::{FullName, SqlValue};

use super::column_edits::{InitialValue, InitialValues, follow_column};
use crate::derivation::records::can_count_ids;
use crate::derivation::validate::DefiningSession;
use crate::model::column_edits::ColumnEdit;
use crate::model::{DefinitionModel, ModelTable, describe_key};
use crate::rendering::{quote_always, quote_name};
use crate::syntax::tokens::tokenize;

/// A table before or after the statements.
#[derive(Clone, Copy)]
pub(crate) struct TableVersion<'t> {
    pub(crate) model: &'t DefinitionModel,
    pub(crate) table: &'t ModelTable,
    pub(crate) record: &'t SqlTableSchema,
}

/// What is known about the rows that a table already has.
#[derive(Clone, Copy)]
pub(crate) struct ExistingRows<'t> {
    /// The values of the added columns. It is `Some` if columns change in the catalog alone. The
    /// old record then already has the new column names, and lacks the dropped columns.
    pub(crate) initial: Option<&'t InitialValues>,
    pub(crate) compiled: &'t SqlSchema,
    pub(crate) session: &'t DefiningSession,
}

impl<'t> ExistingRows<'t> {
    fn find_value(self, added: &SqlColumn) -> &'t InitialValue {
        match self.initial.and_then(|all| all.get(&added.name)) {
            Some(value) => value,
            None if added.source() == SqlColumnSource::Plain => &InitialValue::Null,
            None => &InitialValue::Computed,
        }
    }

    fn must_be_filled(self, added: &SqlColumn) -> bool {
        match self.find_value(added) {
            InitialValue::Null => added.not_null,
            InitialValue::Constant(_) => false,
            InitialValue::Computed => true,
        }
    }
}

impl<'t> TableVersion<'t> {
    fn find_column(self, name: &str) -> Option<&'t SqlColumn> {
        self.record.columns.iter().find(|column| column.name == name)
    }

    /// The checks that all rows satisfy.
    fn list_valid_checks(self) -> impl Iterator<Item = &'t SqlCheck> {
        self.record.checks.iter().filter(move |check| {
            !self.table.checks.iter().any(|it| it.is_unvalidated && it.name == check.name)
        })
    }

    /// The sequence of the primary key, if it is the ID counter whenever no other column uses it.
    fn find_counting_sequence(self) -> Option<&'t FullName> {
        let sequence = self.model.find_integer_id(self.table)?.source.sequence()?;
        can_count_ids(self.model, sequence).then_some(sequence)
    }

    fn find_labels(self, column: &str) -> &'t [String] {
        let column_type = self.table.find_column(column).map(|it| &it.column_type);
        let key = column_type.and_then(|it| self.model.resolve_type(it).named());
        key.and_then(|key| self.model.enums().get(key)).map_or(&[], Vec::as_slice)
    }
}

/// Returns `None` if the existing rows can stay as they are, and otherwise the error message for a
/// table that has rows.
pub(super) fn describe_rewrite(
    key: &FullName,
    old: TableVersion<'_>,
    new: TableVersion<'_>,
    rows: ExistingRows<'_>,
) -> Option<String> {
    const COPY: &str = "create a new table and copy the rows";
    let (change, alternative) = if old.table.is_partitioned() != new.table.is_partitioned() {
        ("changing how rows are partitioned".to_owned(), COPY)
    } else if !keeps_ids(old.record, new.record) || new.model.may_share_ids(old.table, new.table) {
        ("changing the primary key".to_owned(), COPY)
    } else if changes_id_counter(old.record, new.record) && !keeps_id_sequence(old, new, rows) {
        ("changing the sequence of the primary key".to_owned(), COPY)
    } else if let Some(change) = find_changed_column(old, new, rows.initial.is_some()) {
        change
    } else if let Some(foreign_key) = list_new_keys(Some(old.record), new.record)
        .find(|it| it.columns.iter().all(|name| old.find_column(name).is_some()))
    {
        (format!("validating foreign key {}", foreign_key.name), COPY)
    } else if let Some(column) = new
        .record
        .columns
        .iter()
        .find(|column| old.find_column(&column.name).is_none() && rows.must_be_filled(column))
    {
        (
            format!("computing or validating the values of the new column {}", column.name),
            "add a nullable column, then set its default in another request and update the rows",
        )
    } else {
        let known: Vec<_> = old.list_valid_checks().map(|it| normalize(&it.expression)).collect();
        let check = new.list_valid_checks().find(|check| {
            !known.contains(&normalize(&check.expression))
                && !holds_for_new_columns(key, check, old, new, rows)
        })?;
        (
            format!("validating check {}", check.name),
            "add it as NOT VALID, which checks only writes",
        )
    };
    Some(format!(
        "{change} requires table {} to be empty, unless a migration can rewrite its rows (`aerodb \
         sql --batched`); otherwise {alternative}",
        describe_key(key)
    ))
}

/// Whether the rows can keep their IDs. An ID that was derived from several columns stays valid
/// without them, and partitions rely on that instead of copying their rows.
pub(crate) fn keeps_ids(old: &SqlTableSchema, new: &SqlTableSchema) -> bool {
    let is_in_partition_tree = new.partitioning.is_some() || new.partition_of.is_some();
    let adds_or_drops_key =
        matches!((old.primary_key.len(), new.primary_key.len()), (0, 2..) | (2.., 0));
    old.primary_key == new.primary_key || (is_in_partition_tree && adds_or_drops_key)
}

/// Whether the key keeps its sequence, which another column only starts or stops to use, as with
/// `LIKE`. The plan of a statement then moves its state (see `sequence_moves`), so that no value is
/// issued twice. Project files have no such moves.
fn keeps_id_sequence(old: TableVersion<'_>, new: TableVersion<'_>, rows: ExistingRows<'_>) -> bool {
    let is_from_statements = rows.initial.is_some();
    let sequence = old.find_counting_sequence();
    is_from_statements && sequence.is_some() && sequence == new.find_counting_sequence()
}

/// Whether the collection's counter of IDs and a sequence replace each other. In project files,
/// neither knows the numbers that the other has assigned.
pub(crate) fn changes_id_counter(old: &SqlTableSchema, new: &SqlTableSchema) -> bool {
    let has_expression = |record: &SqlTableSchema| {
        let mut ids = record.columns.iter().filter(|it| it.field == "id" && it.stores_integer_id);
        ids.any(|id| !id.expression.is_empty())
    };
    let is_counted = |record: &SqlTableSchema| {
        let mut ids = record.columns.iter().filter(|it| it.field == "id" && it.stores_integer_id);
        ids.any(|id| id.expression.is_empty() && id.source() != SqlColumnSource::Plain)
    };
    (is_counted(old) && has_expression(new)) || (has_expression(old) && is_counted(new))
}

/// The foreign keys that are new since `old`, except those that a native reference validates.
pub(crate) fn list_new_keys<'t>(
    old: Option<&'t SqlTableSchema>,
    new: &'t SqlTableSchema,
) -> impl Iterator<Item = &'t SqlForeignKey> {
    new.foreign_keys.iter().filter(move |key| {
        let is_same = |known: &SqlForeignKey| {
            known.collection == key.collection
                && known.columns == key.columns
                && known.referenced == key.referenced
                && known.partition == key.partition
        };
        !key.has_reference && !old.is_some_and(|old| old.foreign_keys.iter().any(is_same))
    })
}

/// Describes the first change of an existing column that affects its rows, with an alternative for
/// the user. `maps_columns` says whether renames and drops need no rewrite.
fn find_changed_column(
    old: TableVersion<'_>,
    new: TableVersion<'_>,
    maps_columns: bool,
) -> Option<(String, &'static str)> {
    const REPLACE: &str = "add a new column and copy the values";
    old.record.columns.iter().find_map(|before| {
        let name = &before.name;
        let Some(after) = new.find_column(name) else {
            return Some((format!("dropping column {name}"), "set it to NULL and stop using it"));
        };
        let edits = if maps_columns { &new.table.column_edits[..] } else { &[] };
        let mut stored_name = old.table.columns.iter().map(|column| column.name.as_str());
        let stored_name = stored_name.find(|it| follow_column(edits, it) == Some(name.as_str()));
        let is_replaced = |edit: &ColumnEdit| match edit {
            ColumnEdit::Rename { from: gone, .. } | ColumnEdit::Drop(gone) => gone == name,
            ColumnEdit::Add(_) | ColumnEdit::Reword { .. } => false,
        };
        let labels: std::collections::BTreeSet<_> = new.find_labels(name).iter().collect();
        let is_generated = |column: &SqlColumn| column.source() == SqlColumnSource::Generated;
        // Labels are stored as strings, whatever their type is called.
        let is_same_enum = !before.enum_labels.is_empty()
            && before.sql_type.ends_with(']') == after.sql_type.ends_with(']');
        let is_same_form = match old
            .table
            .find_column(stored_name.unwrap_or(name))
            .zip(new.table.find_column(name))
        {
            Some((from, to)) if old.model.is_composite(&from.column_type) => {
                new.model.extends_type(&to.column_type, old.model, &from.column_type)
            }
            _ => is_same_enum || is_widened(&before.sql_type, &after.sql_type),
        };
        if new.table.rewritten_columns.contains(name)
            || (!maps_columns && new.table.column_edits.iter().any(is_replaced))
            || !is_same_form
            || old
                .find_labels(stored_name.unwrap_or(name))
                .iter()
                .any(|label| !labels.contains(label))
        {
            Some((format!("replacing column {name} or changing its type"), REPLACE))
        } else if !maps_columns && old.table.name_field(name) != new.table.name_field(name) {
            let alternative = "give the new column a different name";
            Some((format!("moving column {name} to another field"), alternative))
        } else if recollates_constraint(new.table, before, after) {
            let alternative =
                "drop its checks, foreign keys, and partial and expression indexes first";
            Some((format!("changing the collation of column {name}"), alternative))
        } else if before.stores_integer_id != after.stores_integer_id {
            Some((format!("adding or dropping the integer foreign key on {name}"), REPLACE))
        } else if is_generated(after)
            && !(is_generated(before)
                && normalize(&before.expression) == normalize(&after.expression))
        {
            Some((format!("computing column {name}"), "fill an ordinary column with a trigger"))
        } else if after.not_null && !before.not_null {
            let alternative = "add CHECK (column IS NOT NULL) NOT VALID, which checks only writes";
            Some((format!("setting column {name} to NOT NULL"), alternative))
        } else {
            None
        }
    })
}

/// Whether a column changes its collation while a check, a foreign key or an index expression of
/// `table` reads it. Those could then have other results for the existing rows.
pub(crate) fn recollates_constraint(
    table: &ModelTable,
    before: &SqlColumn,
    after: &SqlColumn,
) -> bool {
    if before.collation == after.collation && before.named_collation == after.named_collation {
        return false;
    }
    // Project files can give a collation other rules. Its unique keys then keep their triggers.
    if let (Some(old), Some(new)) = (&before.named_collation, &after.named_collation)
        && old.name == new.name
        && new.is_nondeterministic
    {
        return true;
    }
    if before.named_collation.as_ref().is_some_and(|old| old.is_nondeterministic)
        && table.foreign_keys.iter().any(|key| key.columns.contains(&after.name))
    {
        return true;
    }
    let checks = table.checks.iter().map(|check| &check.expression);
    let conditions = table.indexes.iter().filter_map(|index| index.condition.as_ref());
    let keys = table.indexes.iter().flat_map(|index| &index.keys);
    let expressions = keys.filter(|key| key.is_expression).map(|key| &key.source);
    checks
        .chain(conditions)
        .chain(expressions)
        .any(|source| super::column_edits::reads_column(source, &after.name))
}

/// Whether every value of one type is stored in the same way as a value of the other.
pub(crate) fn is_widened(from: &str, to: &str) -> bool {
    let length = |name: &str| match name.strip_prefix("character varying") {
        Some("") => Some(u64::MAX),
        Some(modifier) => modifier.strip_prefix('(')?.strip_suffix(')')?.parse().ok(),
        None => (name == "text").then_some(u64::MAX),
    };
    from == to
        || matches!((from, to), ("smallint", "integer") | ("smallint" | "integer", "bigint"))
        || length(from).zip(length(to)).is_some_and(|(from, to)| from <= to)
}

/// An expression without its white space and comments.
fn normalize(expression: &str) -> Vec<&str> {
    tokenize(expression).iter().map(|token| &expression[token.offset..token.end]).collect()
}

/// Whether a check reads only new columns, and accepts the values that existing rows have there.
fn holds_for_new_columns(
    key: &FullName,
    check: &SqlCheck,
    old: TableVersion<'_>,
    new: TableVersion<'_>,
    rows: ExistingRows<'_>,
) -> bool {
    let added = new.record.columns.iter().filter(|it| old.find_column(&it.name).is_none());
    let select = |column: &SqlColumn| match rows.find_value(column) {
        InitialValue::Constant(value) => format!("{value} as {}", quote_always(&column.name)),
        _ => format!("null::{} as {}", column.sql_type, quote_always(&column.name)),
    };
    let Ok(references) = list_row_references(&check.expression) else { return false };
    let is_read = |column: &&SqlColumn| references.iter().any(|it| it.name == column.name);
    let values: Vec<_> = added.filter(is_read).map(select).collect();
    // The query fails if the check also reads an old column.
    let expression = &check.expression;
    let table = quote_name(&key.name);
    let query =
        format!("select ({expression}) is not false from (select {}) {table}", values.join(", "));
    !values.is_empty()
        && matches!(rows.session.evaluate(rows.compiled, &query), Some(SqlValue::Bool(true)))
}
