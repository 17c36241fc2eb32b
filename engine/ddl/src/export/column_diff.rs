//! The statements that change the columns and the primary key of a table and keep its rows.

use aerodb_sql::FullName;

use super::objects::render_primary_key;
use crate::model::{DefinitionModel, ElementType, ModelColumn, ModelTable, ValueSource};
use crate::planning::column_edits::reads_column;
use crate::planning::rewrites::is_widened;
use crate::rendering::{
    quote_key, quote_name, render_collated_type, render_column, render_next_value, render_steps,
    render_type,
};

/// A cast to one of these types truncates a value that is too long, while an assignment fails.
const TRUNCATING_TYPES: [&str; 4] = ["bit", "bit varying", "character", "character varying"];

#[derive(Default)]
pub(super) struct ColumnDiff {
    /// What runs among the drops, because other objects may have to go afterwards.
    pub(super) removals: Vec<String>,
    pub(super) changes: Vec<String>,
    /// The columns whose values are lost.
    pub(super) dropped: Vec<String>,
    /// The columns whose values can change, because they are cast or become generated.
    pub(super) converted: Vec<String>,
    /// The columns that are dropped, added again or retyped. Nothing can depend on them meanwhile.
    pub(super) replaced: Vec<String>,
    pub(super) changes_key: bool,
}

/// `model` has the table `new`.
pub(super) fn diff_columns(
    model: &DefinitionModel,
    key: &FullName,
    old: &ModelTable,
    new: &ModelTable,
) -> ColumnDiff {
    let mut diff = ColumnDiff::default();
    // The statements for its parent change the columns of a partition.
    if old.partition_of.is_some() && old.partition_of == new.partition_of {
        return diff;
    }
    let new_key = render_primary_key(new);
    diff.changes_key = render_primary_key(old) != new_key;
    if diff.changes_key && !old.primary_key.is_empty() {
        diff.removals.push(format!("drop constraint {}", quote_name(&old.primary_key_name)));
    }
    let can_alter = |from: &ModelColumn, to: &ModelColumn| {
        can_alter(from, to) && !reads_retyped_column(to, old, new)
    };
    // A generated column has to go before the columns that it reads.
    for column in old.columns.iter().rev() {
        let kept = new.find_column(&column.name);
        if !kept.is_some_and(|kept| can_alter(column, kept)) {
            diff.removals.push(format!("drop column {}", quote_name(&column.name)));
            diff.replaced.push(column.name.clone());
            if kept.is_none() {
                diff.dropped.push(column.name.clone());
            } else if !matches!(column.source, ValueSource::Generated(_)) {
                diff.converted.push(column.name.clone());
            }
        }
    }
    for column in &new.columns {
        match old.find_column(&column.name).filter(|old| can_alter(old, column)) {
            Some(old) => diff.alter_column(model, old, column),
            None => diff.changes.push(format!("add column {}", render_column(model, column))),
        }
    }
    diff.changes.extend(new_key.filter(|_| diff.changes_key).map(|it| format!("add {it}")));
    for action in diff.removals.iter_mut().chain(&mut diff.changes) {
        *action = format!("alter table {} {action}", quote_key(key));
    }
    diff
}

/// A column cannot change its type while a generated column reads it.
fn reads_retyped_column(column: &ModelColumn, old: &ModelTable, new: &ModelTable) -> bool {
    let ValueSource::Generated(expression) = &column.source else { return false };
    old.columns.iter().any(|input| {
        new.find_column(&input.name).is_some_and(|it| !it.has_type_and_collation_of(input))
            && reads_column(expression, &input.name)
    })
}

/// A column cannot get a generation expression later.
fn can_alter(old: &ModelColumn, new: &ModelColumn) -> bool {
    old.source == new.source || !matches!(new.source, ValueSource::Generated(_))
}

/// The `USING` clause of a type change, unless an assignment has to convert the values.
fn render_conversion(
    model: &DefinitionModel,
    old: &ModelColumn,
    new: &ModelColumn,
) -> Option<String> {
    let name = quote_name(&new.name);
    let sql_type = render_type(&new.column_type);
    match &model.resolve_type(&new.column_type).element {
        ElementType::BuiltIn(base) if is_truncating(base) => None,
        // There are no casts between enums, or between composite types.
        ElementType::Named(_) if old.column_type.named().is_some() => {
            Some(format!(" using {name}::text::{sql_type}"))
        }
        _ => Some(format!(" using {name}::{sql_type}")),
    }
}

fn is_truncating(sql_type: &str) -> bool {
    let name = sql_type.split_once('(').map_or(sql_type, |(name, _)| name);
    TRUNCATING_TYPES.contains(&name)
}

impl ColumnDiff {
    fn alter_column(&mut self, model: &DefinitionModel, old: &ModelColumn, new: &ModelColumn) {
        let name = quote_name(&new.name);
        let alter = |action: &str| format!("alter column {name} {action}");
        let is_retyped = !old.has_type_and_collation_of(new);
        // PostgreSQL does not convert a default with the column's values.
        let has_new_source =
            old.source != new.source || is_retyped && matches!(old.source, ValueSource::Default(_));
        let identities = (&old.source, &new.source);
        let keeps_identity =
            matches!(identities, (ValueSource::Identity { .. }, ValueSource::Identity { .. }));
        if has_new_source && !keeps_identity {
            self.removals.extend(match old.source {
                ValueSource::Plain => None,
                ValueSource::Default(_) | ValueSource::Sequence(_) => Some(alter("drop default")),
                ValueSource::Identity { .. } => Some(alter("drop identity")),
                ValueSource::Generated(_) => Some(alter("drop expression")),
            });
        }
        if is_retyped {
            let sql_type = render_type(&new.column_type);
            let mut action = format!("type {}", render_collated_type(new));
            if !is_widened(&render_type(&old.column_type), &sql_type) {
                action.extend(render_conversion(model, old, new));
                self.converted.push(new.name.clone());
            }
            self.changes.push(alter(&action));
            self.replaced.push(new.name.clone());
        }
        if old.is_not_null != new.is_not_null {
            let action = if new.is_not_null { "set not null" } else { "drop not null" };
            self.changes.push(alter(action));
        }
        let action = match &new.source {
            _ if !has_new_source => return,
            ValueSource::Plain | ValueSource::Generated(_) => return,
            ValueSource::Default(expression) => format!("set default {expression}"),
            ValueSource::Sequence(key) => format!("set default {}", render_next_value(key)),
            ValueSource::Identity { sequence, is_always } => {
                let when = if *is_always { "always" } else { "by default" };
                let steps = render_steps(model, sequence);
                if keeps_identity {
                    format!("set generated {when}")
                } else {
                    let sequence = quote_key(sequence);
                    format!("add generated {when} as identity (sequence name {sequence}{steps})")
                }
            }
        };
        self.changes.push(alter(&action));
    }
}
