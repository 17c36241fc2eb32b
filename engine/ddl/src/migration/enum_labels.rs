//! Plans `ALTER TYPE ... RENAME VALUE` for an enum that is used in tables. Rows store the label
//! itself, so they must be rewritten. The migration renames the label and adds the old one back,
//! updates the rows, removes the old label, and verifies that no row still has it.

use aerodb_proto::SqlColumnSource;
use aerodb_sql::base::sqlstate;

use super::StepAction;
use super::rewrite::TableState;
use crate::commands::type_changes::{LabelRename, RETIRE_LABEL};
use crate::rendering::{quote_always, quote_key, quote_string};

/// Returns the migration steps for the statement `text`. `tables` are the affected tables as they
/// are after it. Returns `None` if a column of the enum type is generated or is part of a foreign
/// key, because such a column cannot simply be updated.
pub(super) fn list_label_actions(
    text: &str,
    rename: &LabelRename,
    tables: &[TableState],
) -> Option<Vec<StepAction>> {
    let define = |statements| StepAction::Define { statements, is_rewrite: true, temporary: None };
    let alter = format!("alter type {}", quote_key(&rename.enum_type));
    let from = quote_string(&rename.from);
    let to = quote_string(&rename.to);
    let keep_former = format!("{alter} add value {from} after {to}");
    let mut actions = vec![define(vec![text.to_owned(), keep_former])];
    let mut verifications = Vec::new();
    for state in tables {
        let mut assignments = Vec::new();
        let mut conditions = Vec::new();
        for name in &state.table.rewritten_columns {
            let column = state.find_column(name)?;
            let is_reference = state.table.foreign_keys.iter().any(|it| it.columns.contains(name));
            if is_reference || column.source() == SqlColumnSource::Generated {
                return None;
            }
            let name = quote_always(name);
            let value = if column.sql_type.ends_with(']') {
                conditions.push(format!("{from} = any({name}::text[])"));
                format!("array_replace({name}::text[], {from}, {to})")
            } else {
                conditions.push(format!("{name}::text = {from}"));
                format!("case when {name}::text = {from} then {to} else {name}::text end")
            };
            assignments.push(format!("{name} = ({value})::{}", column.sql_type));
        }
        // This table has no column to update. It only mentions the label, for example in a check,
        // whose result stays the same.
        if assignments.is_empty() {
            continue;
        }
        let filter = conditions.join(" or ");
        actions.push(state.update(&assignments.join(", "), filter.clone()));
        // Verify at the end, because without a transaction a client can write the old label between
        // the steps.
        let message = format!("some row still has the label {from}");
        verifications.push(state.verify(filter, sqlstate::INVALID_TEXT_REPRESENTATION, message));
    }
    actions.push(define(vec![format!("{alter} {RETIRE_LABEL} {from}")]));
    actions.extend(verifications);
    Some(actions)
}
