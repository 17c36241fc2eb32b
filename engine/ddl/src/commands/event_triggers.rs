//! Event triggers on the creation of tables, such as the one that enables row-level security.
//!
//! The planner runs a trigger's function as a block after each `CREATE TABLE`, so the definitions
//! that it executes are part of the same change. It cannot use rows, the clock or random values.

use aerodb_proto::SqlEventTrigger;
use aerodb_sql::base::sqlstate;
use aerodb_sql::{ErrorKind, FullName, SqlError, SqlResult};

use super::event_commands::TableCreation;
use super::reader::{DefinitionReader, read_owner};
use crate::model::names::is_app_schema;
use crate::model::{ObjectName, choose_name, describe_key};
use crate::rendering::quote_key;
use crate::syntax::cursor::{StatementCursor, advise, exceed, refuse};
use crate::syntax::tokens::tokenize;

/// The maximum number of event triggers.
const EVENT_TRIGGERS_MAX: usize = 16;
const TABLE_CREATIONS: [&str; 2] = ["create table", "create unlogged table"];
const CREATE_TABLE: &str = "CREATE TABLE";
const CREATE_TABLE_AS: &str = "CREATE TABLE AS";
/// The commands that a trigger can name. `SELECT INTO` itself is refused.
const TABLE_TAGS: [&str; 3] = [CREATE_TABLE, CREATE_TABLE_AS, "SELECT INTO"];
const SUPPORTED_EVENTS: &str = "Use ON ddl_command_end WHEN TAG IN ('CREATE TABLE', 'CREATE TABLE \
    AS'). For other commands, run the function's statements in each migration.";

/// Replaces the first word of a `CREATE TABLE` in replica mode. The mode has to be in its text,
/// because each step of a migration is planned again from that alone.
const REPLICA_CREATE: &str = "create /* aerodb: replica */";

/// If `text` creates a table, makes it fire only the triggers that are always enabled.
pub(crate) fn mark_as_replica(text: &mut String) {
    // This avoids tokenizing the rows of a dump.
    if text.starts_with("copy ")
        || text.get(..6).is_some_and(|verb| verb.eq_ignore_ascii_case("insert"))
    {
        return;
    }
    let tokens = tokenize(text);
    if StatementCursor::new(text, &tokens).eat_any(&TABLE_CREATIONS).is_some() {
        let end = tokens[0].end;
        text.replace_range(..end, REPLICA_CREATE);
    }
}

fn function_key(trigger: &SqlEventTrigger) -> FullName {
    FullName::new(trigger.function_schema.clone(), trigger.function_name.clone())
}

impl DefinitionReader {
    /// Reads what follows `CREATE EVENT TRIGGER`.
    pub(super) fn create_event_trigger(
        &mut self,
        cursor: &mut StatementCursor<'_>,
    ) -> SqlResult<()> {
        let name = cursor.read_name()?;
        cursor.expect("on")?;
        let event = cursor.read_name()?;
        if event != "ddl_command_end" {
            return Err(refuse(&format!("an event trigger on {event}"), SUPPORTED_EVENTS));
        }
        if !cursor.eat("when tag in") {
            return Err(refuse("an event trigger for all commands", SUPPORTED_EVENTS));
        }
        let tags = cursor.read_group(|cursor| Ok(cursor.read_string()?.to_uppercase()))?;
        if let Some(tag) = tags.iter().find(|tag| !TABLE_TAGS.contains(&tag.as_str())) {
            return Err(refuse(&format!("an event trigger for {tag}"), SUPPORTED_EVENTS));
        }
        if !cursor.eat("execute procedure") {
            cursor.expect("execute function")?;
        }
        let function = cursor.read_key()?;
        cursor.expect("( )")?;
        self.require_new_event_trigger(&name)?;
        if self.model.event_triggers.len() >= EVENT_TRIGGERS_MAX {
            return Err(exceed("event_triggers_max", EVENT_TRIGGERS_MAX));
        }
        self.find_event_trigger_body(&function)?;
        // A dry run finds unsupported code now instead of at the next `CREATE TABLE`. Other errors
        // are ignored, because the function may reject the test table on purpose.
        if !self.is_reading_files
            && let Err(error) = self.probe_event_function(&function, "public")
            && error.kind == ErrorKind::Unsupported
        {
            return Err(error);
        }
        let FullName { schema: function_schema, name: function_name } = function;
        let triggers = &mut self.model.event_triggers;
        triggers.push(SqlEventTrigger {
            name,
            function_schema,
            function_name,
            tags,
            is_disabled: false,
            fires_always: false,
        });
        triggers.sort_by(|left, right| left.name.cmp(&right.name));
        Ok(())
    }

    /// Reads what follows `ALTER EVENT TRIGGER`.
    pub(super) fn alter_event_trigger(
        &mut self,
        cursor: &mut StatementCursor<'_>,
    ) -> SqlResult<()> {
        let position = self.find_event_trigger(&cursor.read_name()?)?;
        if let Some(state) = cursor.eat_any(&["disable", "enable always", "enable"]) {
            let trigger = &mut self.model.event_triggers[position];
            trigger.is_disabled = state == "disable";
            trigger.fires_always = state == "enable always";
        } else if cursor.eat("rename to") {
            let name = cursor.read_name()?;
            self.require_new_event_trigger(&name)?;
            let former =
                std::mem::replace(&mut self.model.event_triggers[position].name, name.clone());
            self.model
                .objects
                .rename(&ObjectName::EventTrigger(former), &ObjectName::EventTrigger(name));
            self.model.event_triggers.sort_by(|left, right| left.name.cmp(&right.name));
        } else {
            read_owner(cursor)?;
        }
        Ok(())
    }

    /// Reads what follows `DROP EVENT TRIGGER`.
    pub(super) fn drop_event_triggers(
        &mut self,
        cursor: &mut StatementCursor<'_>,
    ) -> SqlResult<()> {
        let is_optional = cursor.eat("if exists");
        for name in cursor.read_list(StatementCursor::read_name)? {
            match self.find_event_trigger(&name) {
                Ok(position) => drop(self.model.event_triggers.remove(position)),
                Err(error) => self.fail_unless(is_optional, error)?,
            }
        }
        cursor.read_cascade();
        Ok(())
    }

    /// Drops the triggers that execute `function`, which is being dropped.
    pub(super) fn drop_dependent_event_triggers(
        &mut self,
        function: &FullName,
        cascades: bool,
    ) -> SqlResult<()> {
        let dependents =
            self.model.event_triggers.iter().filter(|it| function_key(it) == *function);
        let dependents = dependents.map(|it| format!("event trigger {}", it.name)).collect();
        self.report_dependents(
            &format!("function {}()", describe_key(function)),
            dependents,
            cascades,
        )?;
        self.model.event_triggers.retain(|trigger| function_key(trigger) != *function);
        Ok(())
    }

    pub(super) fn rename_event_function(&mut self, from: &FullName, to: &FullName) {
        for trigger in self.model.event_triggers.iter_mut().filter(|it| function_key(it) == *from) {
            trigger.function_schema.clone_from(&to.schema);
            trigger.function_name.clone_from(&to.name);
        }
    }

    fn find_event_trigger(&self, name: &str) -> SqlResult<usize> {
        self.model.event_triggers.iter().position(|trigger| trigger.name == name).ok_or_else(|| {
            let message = format!("event trigger \"{name}\" does not exist");
            SqlError::new(sqlstate::UNDEFINED_OBJECT, message)
        })
    }

    fn require_new_event_trigger(&self, name: &str) -> SqlResult<()> {
        if self.find_event_trigger(name).is_err() {
            return Ok(());
        }
        let message = format!("event trigger \"{name}\" already exists");
        Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, message))
    }

    /// Applies a statement other than a block, and fires its event triggers.
    pub(super) fn apply_with_event_triggers(&mut self, text: &str) -> SqlResult<()> {
        let creation = self.read_table_creation(text);
        self.copied_parts.clear();
        self.apply_authorized(text)?;
        let Some(mut creation) = creation else { return Ok(()) };
        if self.firing_command.is_some() {
            return Err(refuse(
                "CREATE TABLE in an event trigger",
                "Create the table in a migration.",
            ));
        }
        creation.add_subcommands(&self.model, &self.copied_parts);
        let is_replica = self.is_replica || text.starts_with(REPLICA_CREATE);
        for trigger in self.model.event_triggers.clone() {
            let is_enabled = if is_replica { trigger.fires_always } else { !trigger.is_disabled };
            if is_enabled && trigger.tags.iter().any(|tag| tag == creation.tag) {
                self.run_event_function(&function_key(&trigger), &creation)?;
            }
        }
        Ok(())
    }

    /// The command of `text`, if it creates a table and can fire a trigger.
    fn read_table_creation(&self, text: &str) -> Option<TableCreation> {
        let has_triggers = !self.model.event_triggers.is_empty() || self.firing_command.is_some();
        // Stored definitions and project files already include the effects of triggers.
        if !has_triggers || self.is_loading() || self.is_reading_files {
            return None;
        }
        let tokens = tokenize(text);
        let mut cursor = StatementCursor::new(text, &tokens);
        cursor.eat_any(&TABLE_CREATIONS)?;
        cursor.eat("if not exists");
        let table = cursor.read_key().ok()?;
        let tag = if cursor.is_at("as") { CREATE_TABLE_AS } else { CREATE_TABLE };
        (!self.model.has_relation(&table)).then(|| TableCreation::new(tag, table))
    }

    /// Runs `function` for a new table of `schema` in a copy of the definitions, and returns
    /// whether it enables row-level security.
    pub(crate) fn probe_event_function(
        &mut self,
        function: &FullName,
        schema: &str,
    ) -> SqlResult<bool> {
        self.spend(self.measure_model())?;
        let locate = |name: &str| FullName::new(schema, name);
        let is_taken = |name: &str| self.model.has_relation(&locate(name));
        let table = locate(&choose_name("event_trigger", "", "probe", is_taken));
        let mut copy = self.clone();
        copy.apply_plain(&format!("create table {} (id uuid primary key)", quote_key(&table)))?;
        let creation = TableCreation::new(CREATE_TABLE, table);
        let result = copy.run_event_function(function, &creation);
        self.units = copy.units;
        result?;
        Ok(copy.model.tables().get(&creation.table).is_some_and(|table| table.has_row_security))
    }

    fn run_event_function(
        &mut self,
        function: &FullName,
        creation: &TableCreation,
    ) -> SqlResult<()> {
        let body = self.find_event_trigger_body(function)?;
        let has_semicolon = tokenize(&body).last().is_some_and(|token| token.is(";"));
        let block = format!(
            "declare tg_event text := 'ddl_command_end'; tg_tag text := '{}'; begin {body}\n{} end",
            creation.tag,
            if has_semicolon { "" } else { ";" },
        );
        self.firing_command = Some(creation.clone());
        let result = self.apply_block(&block);
        self.firing_command = None;
        result.map_err(|mut error| {
            // This error normally advises running a block as a migration, which would not help
            // here.
            if error.code == sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE
                && error.kind == ErrorKind::Unsupported
            {
                let what = "an event trigger that uses rows, the clock or random values";
                error = refuse(what, "Let it only read the catalog and execute definitions.");
            }
            error.position = None;
            error.message =
                format!("in event trigger function {}: {}", describe_key(function), error.message);
            error
        })
    }

    /// Inside an event trigger, turns an unknown-name error into an "unsupported" error, which
    /// `EXCEPTION` cannot catch. The name may exist in PostgreSQL, and a trigger function that
    /// ignores all errors would silently leave the new table unprotected.
    pub(super) fn escalate_in_event_trigger(&self, error: SqlError) -> SqlError {
        let unknown_names =
            [sqlstate::UNDEFINED_COLUMN, sqlstate::UNDEFINED_FUNCTION, sqlstate::UNDEFINED_OBJECT];
        if self.firing_command.is_none() || !unknown_names.contains(&error.code) {
            return error;
        }
        let what = format!("this query ({})", error.message);
        refuse(&what, "Use only the functions and columns that the SQL reference lists.")
    }

    fn find_event_trigger_body(&mut self, key: &FullName) -> SqlResult<String> {
        let name = describe_key(key);
        let (model, compiled) = self.compile_model()?;
        let overloads = compiled.catalog().list_overloads(&key.schema, &key.name);
        let Some(function) = overloads.iter().find(|it| it.inputs().next().is_none()) else {
            let message = format!("function {name}() does not exist");
            let error = SqlError::new(sqlstate::UNDEFINED_FUNCTION, message);
            return Err(advise(error, "Create the function before its event trigger."));
        };
        let Some(body) = function.event_trigger_body() else {
            let message = format!("function {name} must return type event_trigger");
            return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message));
        };
        let confined = function.owner().filter(|it| model.is_confined(it));
        if let Some(role) = function.acting_role().or(confined) {
            let what = format!("an event trigger that runs as the role {role}");
            return Err(refuse(&what, "Give its function to postgres."));
        }
        let mut path = function.search_path().into_iter().flatten();
        let is_default =
            |schema: &str| matches!(schema, "" | "$user" | "public") || !is_app_schema(schema);
        if let Some(schema) = path.find(|schema| !is_default(schema)) {
            let what = format!("an event trigger with the schema {schema} on its search path");
            return Err(refuse(&what, "Qualify the names in its function instead."));
        }
        Ok(body.to_owned())
    }
}
