//! Parses the deferral, `REFERENCING` and `FOR EACH` clauses of `CREATE TRIGGER`.

use crate::base::{SqlResult, sqlstate};
use crate::syntax::tokens::TokenCursor;

/// When a trigger fires, apart from the events of rows.
#[derive(Debug, Default)]
pub(crate) struct TriggerFiring {
    /// Whether it fires for each row instead of once for the statement.
    pub(crate) is_per_row: bool,
    /// Whether `TRUNCATE` is among its events.
    pub(crate) has_truncate: bool,
    /// Whether it is a constraint trigger that fires when the call ends.
    pub(crate) is_deferred: bool,
    /// Whether `SET CONSTRAINTS` can change that.
    pub(crate) is_deferrable: bool,
    /// The names of its transition tables, and whether each has the new rows.
    pub(crate) transitions: Vec<(String, bool)>,
}

/// Reads the clauses between the table and `WHEN`.
pub(in crate::syntax) fn read_firing(
    cursor: &mut TokenCursor<'_>,
    is_before: bool,
) -> SqlResult<TriggerFiring> {
    if cursor.is_at("from") {
        refuse!("FROM in a constraint trigger", "Remove it; it has no effect.");
    }
    let mut firing = TriggerFiring::default();
    let timings = ["deferrable", "not deferrable", "initially immediate", "initially deferred"];
    while let Some(timing) = cursor.eat_any(&timings) {
        firing.is_deferred |= timing == "initially deferred";
        firing.is_deferrable |= firing.is_deferred || timing == "deferrable";
    }
    if cursor.eat("referencing") {
        while let Some(rows) = cursor.eat_any(&["new table", "old table"]) {
            cursor.eat("as");
            firing.transitions.push((cursor.read_name()?, rows == "new table"));
        }
    }
    let level = cursor.eat_any(&["for each row", "for row", "for each statement", "for statement"]);
    firing.is_per_row = level.is_some_and(|level| level.ends_with("row"));
    if firing.is_deferred && (is_before || !firing.is_per_row) {
        bail!(sqlstate::SYNTAX_ERROR, "a deferred trigger must be AFTER and FOR EACH ROW");
    }
    if firing.transitions.len() > 2 || is_before && !firing.transitions.is_empty() {
        bail!(
            sqlstate::INVALID_OBJECT_DEFINITION,
            "only an AFTER trigger can have transition tables, and at most two"
        );
    }
    if firing.is_per_row && !firing.transitions.is_empty() {
        refuse!("a row trigger with transition tables", "Use FOR EACH STATEMENT.");
    }
    Ok(firing)
}
