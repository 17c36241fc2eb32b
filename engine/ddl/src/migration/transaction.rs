//! Plans `SET`, `RESET` and data statements for a migration whose steps share one transaction, as
//! in a `BEGIN ... COMMIT` script.
//!
//! Settings then carry over from step to step, so a `RESET` must really run. And data statements
//! are never divided into batches, so that each returns its result and fires its statement triggers
//! once.

use aerodb_sql::{SqlResult, is_identity_setting};

use super::{MigrationPlanner, StepAction};
use crate::commands::script::{ScriptStatement, StatementKind};
use crate::rendering::quote_string;
use crate::syntax::cursor::{StatementCursor, refuse};
use crate::syntax::tokens::tokenize;
use crate::translation::custom_settings::is_custom_setting;

/// The name of the setting in a `SET` or `RESET` statement.
fn read_setting_name(statement: &ScriptStatement<'_>) -> Option<String> {
    let is_setting = matches!(statement.command.as_str(), "SET" | "RESET");
    let tokens = is_setting.then(|| tokenize(statement.text))?;
    let mut cursor = StatementCursor::new(statement.text, &tokens);
    if cursor.eat_any(&["reset session authorization", "set session authorization"]).is_some() {
        return Some("role".to_owned());
    }
    cursor.eat_any(&["set local", "set session", "set", "reset"])?;
    if cursor.eat("time zone") {
        return Some("timezone".to_owned());
    }
    let mut parts = vec![cursor.tokens.name()?.to_lowercase()];
    while cursor.eat(".") {
        parts.push(cursor.tokens.name()?.to_lowercase());
    }
    Some(parts.join("."))
}

/// Refuses `RESET ALL` where it would have to undo the `set_config` of an earlier statement.
pub(super) fn check_reset_all(statements: &[ScriptStatement<'_>]) -> SqlResult<()> {
    let mut later = statements.iter().skip_while(|it| it.kind != StatementKind::Data);
    match later.find(|it| read_setting_name(it).as_deref() == Some("all")) {
        Some(reset) => {
            let error = refuse("RESET ALL after a data statement", "Reset each setting by name.");
            Err(reset.locate_error(error))
        }
        None => Ok(()),
    }
}

/// Reclassifies each `SET CONSTRAINTS` as a data statement, so that it is executed. Its mode must
/// also apply to writes that follow later DDL.
pub(super) fn keep_constraint_modes(statements: &mut [ScriptStatement<'_>]) {
    for statement in statements.iter_mut().filter(|statement| statement.sets_constraints()) {
        statement.kind = StatementKind::Data;
    }
}

impl MigrationPlanner<'_, '_> {
    /// Adds a step for each `RESET` in `definitions`, to undo a `set_config` call that an earlier
    /// step may have made. A `SET` in `definitions` can only assign the default or UTC, so it gets
    /// such a step too.
    pub(super) fn plan_resets(&mut self, definitions: &[ScriptStatement<'_>]) {
        // If only DDL has run so far, no setting has changed.
        let is_unchanged =
            self.planned.steps.iter().all(|it| matches!(it.action, StepAction::Define { .. }));
        let mut defaults = self.catalog.definitions.parameter_defaults.iter();
        let has_default_zone = defaults.any(|default| default.name == "timezone");
        let zone = self.catalog.zone.clone();
        let zone_name = zone.name();
        for statement in definitions {
            if is_unchanged && !(has_default_zone && statement.sets_utc()) {
                continue;
            }
            let Some(name) = read_setting_name(statement) else { continue };
            // The default value of each setting that a data statement can change.
            let value = match name.as_str() {
                // A migration file needs no reset of the role or claims: once it has set them,
                // any data statement that follows a definition is refused.
                name if is_identity_setting(name) && !self.inputs.is_transaction => continue,
                "role" => "none",
                "timezone" if statement.sets_utc() => "UTC",
                "timezone" => zone_name,
                name if is_identity_setting(name) || is_custom_setting(name) => "",
                _ => continue,
            };
            let reset = format!("select set_config({}, '{value}', false)", quote_string(&name));
            self.push(statement.position, StepAction::Run(vec![reset]));
        }
    }

    /// Adds `statement` unchanged as a step of its own. Through functions and triggers it can fill
    /// or empty any table, so all tables are marked as possibly having rows.
    pub(super) fn plan_verbatim(&mut self, statement: &ScriptStatement<'_>) {
        // A table that is in both sets may or may not have rows.
        for collection in &self.catalog.collections {
            if !self.inputs.uncertain.contains(&collection.name)
                || !self.inputs.populated.contains(&collection.name)
            {
                self.inputs.populated.insert(collection.name.clone());
                self.inputs.uncertain.insert(collection.name.clone());
            }
        }
        let statements = vec![statement.text.to_owned()];
        // Under `session_replication_role = replica`, use a `Load` step, which fires no triggers.
        let action = if self.replica_sections.contains(statement.position) {
            StepAction::Load(statements)
        } else {
            StepAction::Run(statements)
        };
        self.push(statement.position, action);
    }
}
