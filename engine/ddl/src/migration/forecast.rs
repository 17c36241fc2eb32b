//! Plans ahead the statements that depend on their session, for checks, dry runs and diffs.
//!
//! The forecast follows the session's settings and savepoints, and plans each series of definitions
//! as the session will. Data statements are not checked, because they can name temporary objects.

use aerodb_sql::{
    ConnectionSettings, SessionCommand, SettingChange, SettingLifetime, SqlResult, TemporaryUse,
    TransactionCommand, parse_session_script,
};

use super::dumps::read_switch;
use super::joined::JoinedStatements;
use super::routing::{
    NameResolution, RoutedStatement, StatementRoute, StatementRouter, StatementSource,
    choose_route, contains_text, count_planned, find_select_into,
};
use super::{MigrationInputs, MigrationStep, MigrationSteps, PlanReviewer, StepAction, plan_steps};
use crate::commands::reader::accept_setting;
use crate::commands::script::{ScriptStatement, StatementKind};
use crate::commands::table_copies::expand_table;
use crate::planning::local_times::resolve_local_times;
use crate::planning::search_path::{is_default_path, qualify_definition};
use crate::planning::stored_state::StoredState;
use crate::planning::{DefinitionError, StoredCatalog, run_guarded};
use crate::syntax::cursor::StatementCursor;
use crate::syntax::tokens::{TokenCursor, TokenKind, tokenize};
use crate::translation::custom_settings::is_custom_setting;

/// Reads `SELECT set_config('name', 'value', is_local)`.
fn read_set_config(statement: &ScriptStatement<'_>) -> Option<SettingChange> {
    if statement.command != "SELECT" || !contains_text(statement.text, "set_config") {
        return None;
    }
    let tokens = tokenize(statement.text);
    let mut cursor = TokenCursor(&tokens);
    if !cursor.eat_any(&["select set_config (", "select pg_catalog . set_config ("]) {
        return None;
    }
    let [name, _, value, _, is_local, _] = cursor.0 else { return None };
    if name.kind != TokenKind::Literal || value.kind != TokenKind::Literal {
        return None;
    }
    let lifetime =
        if is_local.is("true") { SettingLifetime::Transaction } else { SettingLifetime::Session };
    Some(SettingChange {
        name: name.text.to_lowercase(),
        value: Some(value.text.clone()),
        lifetime,
    })
}

/// Whether a `SET` can change what a later statement does.
fn has_effect(statement: &ScriptStatement<'_>) -> bool {
    let tokens = tokenize(statement.text);
    let mut cursor = StatementCursor::new(statement.text, &tokens);
    !cursor.eat("set") || accept_setting(&mut cursor).is_err()
}

/// Whether `statement` creates a temporary object that only a session can hold.
fn needs_temporary_storage(statement: &ScriptStatement<'_>, source: StatementSource) -> bool {
    // A file can replace most temporary tables, and all temporary functions, by ordinary ones.
    let can_be_replaced = match statement.command.as_str() {
        "CREATE TABLE" => expand_table(statement.text, &mut Default::default()).is_some(),
        command => !matches!(command, "CREATE VIEW" | "CREATE GLOBAL" | "CREATE LOCAL"),
    };
    if source == StatementSource::File && can_be_replaced {
        return false;
    }
    let routed = StatementRouter::default().route(statement);
    routed.is_ok_and(|routed| matches!(routed.route, StatementRoute::Temporary(_)))
}

/// Finds the first of `statements` that needs a session which lasts for all of them.
pub fn find_session_use<'a, 's>(
    statements: &'a [ScriptStatement<'s>],
    source: StatementSource,
) -> Option<&'a ScriptStatement<'s>> {
    let reads_settings = |it: &ScriptStatement<'_>| {
        it.kind == StatementKind::Definition
            && matches!(it.command.as_str(), "DO" | "ALTER TABLE")
            && contains_text(it.text, "current_setting")
    };
    let last_reader = statements.iter().rposition(reads_settings);
    let needs_session = |(index, statement): &(usize, &ScriptStatement<'_>)| {
        if let Some(change) = read_set_config(statement) {
            let value = change.value.unwrap_or_default();
            let schemas = value.split(',').map(|schema| schema.trim().replace('"', ""));
            let path: Vec<_> = schemas.filter(|it| !it.is_empty() && it != "$user").collect();
            return match change.name.as_str() {
                "search_path" => !is_default_path(&path),
                name => is_custom_setting(name) && last_reader > Some(*index),
            };
        }
        match (choose_route(statement), statement.command.as_str()) {
            (Err(_) | Ok(StatementRoute::Indirect), _) => true,
            (Ok(StatementRoute::Boundary), _) => {
                statement.kind == StatementKind::Rollback
                    || statement.check_transaction_options().is_err()
            }
            (Ok(StatementRoute::Session), "RESET") => false,
            // The planner divides a file into steps that have this setting.
            (Ok(StatementRoute::Session), _) if read_switch(statement).is_some() => {
                source != StatementSource::File && has_effect(statement)
            }
            (Ok(StatementRoute::Session), _) => has_effect(statement),
            (Ok(StatementRoute::Planner), _) => {
                contains_text(statement.text, "temp") && needs_temporary_storage(statement, source)
            }
            _ => find_select_into(statement).is_some(),
        }
    };
    statements.iter().enumerate().find(needs_session).map(|(_, statement)| statement)
}

/// Rewrites a definition so that it means with the default settings what it means with `path` and
/// in the time zone of `catalog`. It is one of `count` that are planned together.
///
/// # Errors
/// If it cannot be rewritten.
pub fn resolve_definition(
    catalog: &StoredCatalog,
    text: &str,
    path: &[String],
    count: usize,
) -> SqlResult<String> {
    let text = qualify_definition(catalog, text, path)?;
    // The times of a series can belong to columns that it adds, so the planner resolves those.
    if count > 1 { Ok(text) } else { resolve_local_times(catalog, &text) }
}

impl NameResolution {
    /// How a session with `settings` and the search path `path` reads definitions, if it has
    /// started with the settings `initial`.
    pub fn of(
        settings: &ConnectionSettings,
        initial: &ConnectionSettings,
        path: &[String],
    ) -> Self {
        if is_default_path(path) && settings.encode_zone() == initial.encode_zone() {
            Self::Default
        } else {
            Self::Custom
        }
    }
}

/// Lists the statements that `ROLLBACK TO` does not undo, with their indexes.
fn omit_undone(statements: &[RoutedStatement]) -> (Vec<usize>, Vec<RoutedStatement>) {
    let mut kept = Vec::new();
    let mut savepoints: Vec<(String, usize)> = Vec::new();
    for (index, statement) in statements.iter().enumerate() {
        let find = |name: &str| savepoints.iter().rposition(|(known, _)| known == name);
        match read_command(statement) {
            Some(SessionCommand::Transaction(TransactionCommand::Savepoint(name))) => {
                savepoints.push((name, kept.len()));
            }
            Some(SessionCommand::Transaction(TransactionCommand::Release(name))) => {
                savepoints.truncate(find(&name).unwrap_or(savepoints.len()));
            }
            Some(SessionCommand::Transaction(TransactionCommand::RollBackTo(name))) => {
                if let Some(depth) = find(&name) {
                    kept.truncate(savepoints[depth].1);
                    savepoints.truncate(depth + 1);
                }
            }
            _ => kept.push(index),
        }
    }
    let statements = kept.iter().map(|index| statements[*index].clone()).collect();
    (kept, statements)
}

fn read_command(statement: &RoutedStatement) -> Option<SessionCommand> {
    if statement.route != StatementRoute::Session {
        return None;
    }
    Some(parse_session_script(&statement.text).ok()?.pop()?.1)
}

/// The state of a session as far as it is known before the statements run.
#[derive(Clone)]
pub struct SessionForecast {
    initial: ConnectionSettings,
    settings: ConnectionSettings,
    /// Whether a statement has had unknown effects on the definitions. Later ones are not planned.
    has_stopped: bool,
}

impl SessionForecast {
    /// Starts in the time zone of `catalog`.
    ///
    /// # Errors
    /// If that zone is invalid.
    pub fn new(catalog: &StoredCatalog) -> SqlResult<Self> {
        let mut initial = ConnectionSettings::default();
        initial.set("timezone", Some(catalog.zone.name()), SettingLifetime::Session)?;
        Ok(Self { settings: initial.clone(), initial, has_stopped: false })
    }

    /// Whether all statements so far were planned.
    pub fn is_complete(&self) -> bool {
        !self.has_stopped
    }

    /// Plans the `statements` of one transaction, and changes `catalog` to their result. The steps
    /// only describe the statements, and cannot run.
    ///
    /// # Errors
    /// The error of a statement, with its index.
    pub fn plan_transaction(
        &mut self,
        catalog: &mut StoredCatalog,
        inputs: &mut MigrationInputs,
        statements: &[RoutedStatement],
        review: &mut PlanReviewer<'_>,
    ) -> Result<MigrationSteps, DefinitionError> {
        let (indexes, kept) = omit_undone(statements);
        let zone = catalog.zone.clone();
        let was_transaction = std::mem::replace(&mut inputs.is_transaction, true);
        let mut planned = MigrationSteps::default();
        let result = run_guarded(|| {
            let mut start = 0;
            while start < kept.len() && !self.has_stopped {
                let rest = &kept[start..];
                start += self.plan_next(catalog, inputs, rest, review, &mut planned).map_err(
                    |DefinitionError { error, statement, file }| {
                        let at = start + statement.unwrap_or(0);
                        let error = kept[at].as_borrowed().locate_error(error);
                        DefinitionError { error, statement: Some(indexes[at]), file }
                    },
                )?;
            }
            Ok(())
        });
        self.settings.end_transaction();
        catalog.settings = ConnectionSettings::default();
        catalog.zone = zone;
        inputs.is_transaction = was_transaction;
        result.map(|()| planned)
    }

    /// Plans the first of `statements`, with those that the session would plan with it. Returns
    /// their number.
    fn plan_next(
        &mut self,
        catalog: &mut StoredCatalog,
        inputs: &mut MigrationInputs,
        statements: &[RoutedStatement],
        review: &mut PlanReviewer<'_>,
        planned: &mut MigrationSteps,
    ) -> Result<usize, DefinitionError> {
        let first = &statements[0];
        let derivation = StoredState::load(catalog)?.derivation;
        let compiled = derivation.compiled.catalog();
        let path = self.settings.search_path(compiled, None);
        let path = path.unwrap_or_else(|| vec!["public".to_owned()]);
        let names = NameResolution::of(&self.settings, &self.initial, &path);
        let mut count = count_planned(statements, names);
        if first.may_call_definitions(compiled)
            && inputs.source.needs_planner(&first.as_borrowed(), compiled)
        {
            self.has_stopped = names == NameResolution::Custom;
            count = usize::from(!self.has_stopped);
        }
        if count == 0 {
            self.observe(first, catalog, inputs, planned)?;
            return Ok(1);
        }

        catalog.settings = self.settings.clone();
        catalog.zone = self.settings.zone();
        let mut joined = JoinedStatements::default();
        for (index, statement) in statements[..count].iter().enumerate() {
            joined.push(&resolve_definition(catalog, &statement.text, &path, count)?, index);
        }
        let next = plan_steps(catalog, inputs, joined.text(), review).map_err(|mut error| {
            let statement = Some(joined.locate_error(&mut error));
            DefinitionError { error, statement, file: None }
        })?;
        for mut step in next.steps {
            step.line = statements[joined.find_statement(step.line)].position.line;
            planned.steps.push(step);
        }
        planned.buckets.extend(next.buckets);
        planned.has_expansions |= next.has_expansions;
        planned.locked_collections.extend(next.locked_collections);
        Ok(count)
    }

    /// Records the effects of a statement that the planner does not run.
    fn observe(
        &mut self,
        statement: &RoutedStatement,
        catalog: &StoredCatalog,
        inputs: &mut MigrationInputs,
        planned: &mut MigrationSteps,
    ) -> SqlResult<()> {
        let changes = match read_command(statement) {
            Some(SessionCommand::Set(changes)) => changes,
            Some(SessionCommand::Reset(Some(name))) => {
                vec![SettingChange { name, value: None, lifetime: SettingLifetime::Session }]
            }
            Some(SessionCommand::Reset(None)) => return self.settings.reset_all(&self.initial),
            _ => Vec::from_iter(read_set_config(&statement.as_borrowed())),
        };
        for SettingChange { name, value, lifetime } in &changes {
            let value = value.as_deref().or_else(|| self.initial.find_restoring_value(name));
            self.settings.set(name, value, *lifetime)?;
        }
        match statement.route {
            StatementRoute::Boundary => self.settings.end_transaction(),
            StatementRoute::Session | StatementRoute::Planner => {}
            StatementRoute::Temporary(used) => self.has_stopped = used == TemporaryUse::Indirect,
            StatementRoute::Query | StatementRoute::Load | StatementRoute::Indirect => {
                inputs.assume_any_rows(catalog);
                let action = StepAction::Run(vec![statement.text.clone()]);
                planned.steps.push(MigrationStep::new(statement.position.line, action));
            }
        }
        Ok(())
    }
}
