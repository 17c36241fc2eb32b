//! Plans `DISABLE TRIGGER ALL` in a script that enables the triggers again, as a backfill does.
//!
//! PostgreSQL then also suspends the actions of the foreign keys that reference the table, which a
//! leader of release 0.4.0 cannot. The statement therefore runs as `DISABLE TRIGGER USER`, and the
//! script is refused before it runs if a statement in between could start such an action.

use std::collections::BTreeMap;
use std::ops::Range;

use aerodb_sql::{CodeFacts, CodeFeature, FullName, SourcePosition, SqlResult};

use super::MigrationPlanner;
use super::dumps::read_altered_table;
use crate::commands::script::ScriptStatement;
use crate::commands::triggers::{REPLACED_ALL_COMMENT, is_writing_action, refuse_suspension};
use crate::model::DefinitionModel;
use crate::model::table_parts::ForeignKey;
use crate::planning::stored_state::StoredState;
use crate::rendering::quote_key;

/// The part of a script between `DISABLE TRIGGER ALL` and `ENABLE TRIGGER ALL` on one table.
pub(super) struct KeySuspension {
    table: FullName,
    span: Range<SourcePosition>,
    /// The index of the `DISABLE` statement in the script.
    pub(super) statement_index: usize,
    /// The statement that runs instead.
    pub(super) replacement: String,
}

pub(super) fn list_suspensions(statements: &[ScriptStatement<'_>]) -> Vec<KeySuspension> {
    let mut disabled: BTreeMap<FullName, usize> = BTreeMap::new();
    let mut suspensions = Vec::new();
    for (index, statement) in statements.iter().enumerate() {
        if let Some(table) = read_altered_table(statement, "disable trigger all") {
            disabled.insert(table, index);
        } else if let Some(table) = read_altered_table(statement, "enable trigger all")
            && let Some(statement_index) = disabled.remove(&table)
        {
            // If the table is missing but required, the `ENABLE` statement reports that.
            let replacement = format!(
                "alter table if exists {} disable trigger {REPLACED_ALL_COMMENT} user",
                quote_key(&table)
            );
            let span = statements[statement_index].position..statement.position;
            suspensions.push(KeySuspension { table, span, statement_index, replacement });
        }
    }
    suspensions
}

/// Whether code with these `facts` could run the `ON DELETE` or `ON UPDATE` action of `key`.
fn can_start_action(model: &DefinitionModel, key: &ForeignKey, facts: &CodeFacts) -> bool {
    let referenced = match model.tables().get(&key.table) {
        Some(table) if key.referred.is_empty() => &table.primary_key,
        _ => &key.referred,
    };
    let is_unknown = facts.has(CodeFeature::DynamicSql) || facts.has(CodeFeature::InvalidSyntax);
    let can_delete = is_unknown || facts.has(CodeFeature::Deletion);
    let can_update =
        is_unknown || referenced.iter().any(|column| facts.assigned_columns.contains(column));
    (can_delete && is_writing_action(&key.on_delete))
        || (can_update && is_writing_action(&key.on_update))
}

impl MigrationPlanner<'_, '_> {
    /// Refuses consecutive data `statements` if they could start a suspended action.
    pub(super) fn check_suspended_keys(
        &self,
        suspensions: &[KeySuspension],
        statements: &[ScriptStatement<'_>],
    ) -> SqlResult<()> {
        let Some(first) = statements.first() else { return Ok(()) };
        let active = suspensions.iter().filter(|it| it.span.contains(&first.position));
        let tables: Vec<_> = active.map(|suspension| &suspension.table).collect();
        if tables.is_empty() {
            return Ok(());
        }
        let stored = StoredState::load(self.catalog).map_err(|failure| failure.error)?;
        let mut facts = CodeFacts::default();
        for statement in statements {
            facts.merge(&CodeFacts::of_script(statement.text));
        }
        stored.derivation.compiled.catalog().add_reachable_code(&mut facts);
        for key in stored.model.tables().values().flat_map(|table| &table.foreign_keys) {
            if tables.contains(&&key.table) && can_start_action(&stored.model, key, &facts) {
                return Err(first.locate_error(refuse_suspension(&key.name)));
            }
        }
        Ok(())
    }
}
