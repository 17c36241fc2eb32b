//! Functions, triggers and rules, which can restrict access.

use super::SchemaReader;
use super::settings::file_of;
use super::signatures::{can_match, read_argument_types, select_overloads};
use crate::definitions::names::is_app_schema;
use crate::definitions::routines::called_bodies;
use crate::definitions::tokens::{TokenCursor, WrittenName, tokenize};
use crate::{ROW_OPERATIONS, Routine, SqlStatement, TableTrigger, TriggerAction};

/// A rule and a trigger of one table can have the same name.
fn is_rule(trigger: &TableTrigger) -> bool {
    trigger.action == TriggerAction::Instead
}

impl SchemaReader {
    /// Records what a statement does to functions, triggers and rules.
    pub(super) fn read_code(
        &mut self,
        mut statement: TokenCursor<'_>,
        text: &str,
        source: &SqlStatement,
    ) -> Option<()> {
        if let Some((table, trigger)) = parse_trigger(statement, source) {
            let stored = crate::server::lower_rule(text).unwrap_or_else(|_| text.to_owned());
            let trigger = TableTrigger { source: Some(stored), ..trigger };
            self.add_trigger(&table.resolve(), trigger);
        } else if let Some(mut routine) = parse_routine(statement, text) {
            // With another search path, a name without a schema is not in `public`.
            let is_misplaced = !statement.take_until(&["("]).contains(".")
                && self.search_path.as_ref().is_some_and(|(file, _)| file == file_of(source));
            let created = SqlStatement { text: text.to_owned(), place: source.place.clone() };
            routine.source = (!is_misplaced).then_some(created);
            self.add_routine(routine);
        } else if statement.eat_any(&["alter function", "alter routine"]) {
            let name = statement.qualified_name()?.resolve();
            let types = read_argument_types(&mut statement);
            let is_meant = select_overloads(&self.schema.routines, &name.1, types);
            for known in &mut self.schema.routines {
                if known.name == name && is_meant(known) {
                    known.alterations.push(text.to_owned());
                }
            }
        } else if statement.eat_any(&["drop function", "drop routine", "drop procedure"]) {
            statement.eat("if exists");
            self.drop_routines(statement);
        } else if statement.starts_with("drop trigger") || statement.starts_with("drop rule") {
            let drops_rule = statement.eat("drop rule");
            statement.eat("drop trigger");
            statement.eat("if exists");
            let name = statement.name()?;
            statement.eat("on");
            let table = statement.qualified_name()?.resolve();
            let is_kept = |it: &TableTrigger| it.name != name || is_rule(it) != drops_rule;
            self.schema.service_triggers.retain(|(of, it)| *of != table || is_kept(it));
            self.table_named(&table)?.triggers.retain(is_kept);
        } else if statement.eat("create event trigger") {
            // It enables row-level security on each table that is created later.
            let bodies = called_bodies(&self.schema, statement.0);
            let mut literals = bodies.iter().flat_map(|body| TokenCursor(body).literals());
            self.schema.secures_new_tables |=
                literals.any(|sql| sql.to_lowercase().contains("enable row level security"));
        } else if statement.eat("alter table") {
            self.switch_triggers(statement)?;
        }
        Some(())
    }

    pub(super) fn add_trigger(&mut self, table: &(String, String), trigger: TableTrigger) {
        let is_other =
            |it: &TableTrigger| it.name != trigger.name || is_rule(it) != is_rule(&trigger);
        if !is_app_schema(&table.0) && (table.0 != "storage" || table.1 != "objects") {
            self.schema.service_triggers.retain(|(of, it)| of != table || is_other(it));
            self.schema.service_triggers.push((table.clone(), trigger));
        } else if let Some(table) = self.table_or_objects(table, &trigger.place) {
            table.triggers.retain(|known| is_other(known) || known.name.contains('%'));
            table.triggers.push(trigger);
        }
    }

    /// Adds a function. One that replaces another keeps its privileges.
    pub(super) fn add_routine(&mut self, mut routine: Routine) {
        (routine.executors, routine.assumed_executors) =
            self.new_functions.in_schema(&routine.name.0);
        match self.routine_like(&routine) {
            Some(known) => {
                (known.body, known.language) = (routine.body, routine.language);
                known.is_uncertain = false;
                let both = known.source.as_ref().zip(routine.source.as_ref());
                known.is_ambiguous |= both.is_some_and(|(old, new)| {
                    list_parameters(&old.text) != list_parameters(&new.text)
                });
                known.source = routine.source;
                // A replacement resets every option, but keeps the owner.
                known.alterations.retain(|it| TokenCursor(&tokenize(it)).contains("owner to"));
            }
            None => self.schema.routines.push(routine),
        }
    }

    /// The known function with the same name and argument types.
    pub(super) fn routine_like(&mut self, other: &Routine) -> Option<&mut Routine> {
        let mut routines = self.schema.routines.iter_mut();
        routines.find(|known| known.name == other.name && can_match(&known.types, &other.types))
    }

    fn drop_routines(&mut self, list: TokenCursor<'_>) {
        for mut function in list.split(",") {
            let Some(name) = function.qualified_name().map(WrittenName::resolve) else { continue };
            let types = read_argument_types(&mut function);
            let can_be_trigger = types.as_ref().is_none_or(Vec::is_empty);
            let is_meant = select_overloads(&self.schema.routines, &name.1, types);
            self.schema.routines.retain(|known| known.name != name || !is_meant(known));
            if list.contains("cascade") && can_be_trigger {
                let action = TriggerAction::Function(name);
                self.schema.service_triggers.retain(|(_, trigger)| trigger.action != action);
                for table in &mut self.schema.tables {
                    table.triggers.retain(|trigger| trigger.action != action);
                }
            }
        }
    }

    /// `ALTER TABLE … ENABLE TRIGGER`, `DISABLE TRIGGER`, and the same for rules.
    fn switch_triggers(&mut self, mut statement: TokenCursor<'_>) -> Option<()> {
        let key = altered_table(&mut statement)?.resolve();
        let tables = self.schema.tables.iter_mut();
        let own = tables.filter(|table| table.schema == key.0 && table.name == key.1);
        let service = self.schema.service_triggers.iter_mut().filter(|entry| entry.0 == key);
        let mut triggers: Vec<&mut TableTrigger> =
            own.flat_map(|table| &mut table.triggers).chain(service.map(|it| &mut it.1)).collect();
        for mut action in statement.split(",") {
            let is_disabled = action.eat_any(&["disable", "enable replica"]);
            if !is_disabled && !action.eat_any(&["enable always", "enable"]) {
                continue;
            }
            let is_rule = action.eat("rule");
            if !is_rule && !action.eat("trigger") {
                continue;
            }
            let is_all = action.eat_any(&["all", "user"]);
            let name = action.name();
            for trigger in &mut triggers {
                if is_rule == (trigger.action == TriggerAction::Instead)
                    && (is_all || name == Some(trigger.name.as_str()))
                {
                    trigger.is_disabled = is_disabled;
                }
            }
        }
        Some(())
    }
}

/// Consumes the name that follows `ALTER TABLE`.
pub(super) fn altered_table(statement: &mut TokenCursor<'_>) -> Option<WrittenName> {
    statement.eat("if exists");
    statement.eat("only");
    statement.qualified_name()
}

/// The tokens of the parameters in a `CREATE FUNCTION` statement, without their defaults.
fn list_parameters(text: &str) -> Vec<String> {
    let tokens = tokenize(text);
    let mut statement = TokenCursor(&tokens);
    statement.take_until(&["("]);
    let parameters = statement.parenthesized().unwrap_or_default().into_iter();
    let declared = parameters.flat_map(|mut parameter| parameter.take_until(&["default", "="]).0);
    declared.map(|token| token.text.clone()).collect()
}

/// Reads `CREATE FUNCTION` or `CREATE PROCEDURE`. `text` is what the tokens were read from.
pub(super) fn parse_routine(mut statement: TokenCursor<'_>, text: &str) -> Option<Routine> {
    if !statement.eat_any(&["create or replace", "create"])
        || !statement.eat_any(&["function", "procedure"])
    {
        return None;
    }
    let name = statement.qualified_name()?.resolve();
    let types = read_argument_types(&mut statement)?;
    let quoted = statement.after_each("as").find_map(|body| body.literals().next());
    let inline = || statement.0.first().and_then(|token| text.get(token.offset..));
    let language = statement.after_each("language").find_map(|rest| rest.0.first());
    Some(Routine {
        name,
        arguments: types.len(),
        types,
        body: quoted.or_else(inline).unwrap_or_default().to_owned(),
        language: language.map_or("sql".to_owned(), |token| token.text.to_lowercase()),
        ..Routine::default()
    })
}

/// Reads `CREATE TRIGGER`, or `CREATE RULE … DO INSTEAD`, and returns it with its table.
pub(super) fn parse_trigger(
    mut statement: TokenCursor<'_>,
    source: &SqlStatement,
) -> Option<(WrittenName, TableTrigger)> {
    if !statement.eat_any(&["create or replace", "create"]) {
        return None;
    }
    let is_rule = statement.eat("rule");
    if !is_rule && !statement.eat_any(&["trigger", "constraint trigger"]) {
        return None;
    }
    let name = statement.name()?.to_owned();
    let events = statement.take_until(&[if is_rule { "to" } else { "on" }]);
    statement.eat_any(&["to", "on"]);
    let table = statement.qualified_name()?;
    let action = if is_rule {
        statement.contains("do instead").then_some(TriggerAction::Instead)?
    } else {
        let mut call = statement.after_each("execute").last()?;
        call.eat_any(&["function", "procedure"]);
        TriggerAction::Function(call.qualified_name()?.resolve())
    };
    let trigger = TableTrigger {
        name,
        operations: ROW_OPERATIONS.into_iter().filter(|one| events.contains(one)).collect(),
        is_before_row: events.contains("before") && statement.contains("row"),
        is_disabled: false,
        action,
        source: None,
        place: source.place.clone(),
    };
    Some((table, trigger))
}
