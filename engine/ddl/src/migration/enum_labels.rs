//! Plans the renaming of an enum label that rows contain. Rows store the label itself, so the type
//! keeps the former label beside the new one until they are updated.

use aerodb_proto::SqlColumnSource;
use aerodb_sql::base::sqlstate;

use super::StepAction;
use super::rewrite::TableState;
use crate::commands::type_changes::{LabelRename, RETIRE_LABEL};
use crate::rendering::{quote_always, quote_key, quote_string};

/// The steps for the statement `text`, given the `tables` after it. Returns `None` if a column of
/// the enum is generated or has a foreign key, and so cannot be assigned by itself.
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
        // Another table only mentions the label, as in a check, whose result stays the same.
        if assignments.is_empty() {
            continue;
        }
        let filter = conditions.join(" or ");
        actions.push(state.update(&assignments.join(", "), filter.clone()));
        // Without a transaction, a client can write the former label between the steps.
        let message = format!("some row still has the label {from}");
        verifications.push(state.verify(filter, sqlstate::INVALID_TEXT_REPRESENTATION, message));
    }
    actions.push(define(vec![format!("{alter} {RETIRE_LABEL} {from}")]));
    actions.extend(verifications);
    Some(actions)
}
