//! Decides which functions and triggers are installed. One is left out if anything that it needs is
//! missing, or if it could get around a restriction that is not migrated.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_engine::sql::SqlSchema;
use aerodb_proto::Collection;

use super::policies::name_policy;
use super::{
    ObjectKey, PartSelection, SourcePart, TableRights, find_collection, is_objects, key_of,
    name_part, name_trigger,
};
use crate::definitions::names::is_app_schema;
use crate::definitions::routines::{find_routines, may_execute, may_use_schema};
use crate::definitions::tokens::{SqlToken, TokenCursor, WrittenName, tokenize};
use crate::{DefinitionPlan, NoteKind, PlanNote, Routine, TableTrigger, TriggerAction};

/// The roles of the app's callers.
const CLIENT_ROLES: [&str; 2] = ["anon", "authenticated"];
/// Why code that a migration file creates conditionally is left out.
const SKIPPED: &str = "a statement that was skipped, or the search path, decides how it is defined";

pub(super) fn name_function(function: &Routine) -> SourcePart {
    (function.name.clone(), format!("function/{}", function.types.join(",")))
}

/// The name and the parameters in a `CREATE FUNCTION` statement.
pub(super) fn find_signature(source: &str) -> &str {
    let tokens = tokenize(source);
    let mut statement = TokenCursor(&tokens);
    statement.eat_any(&["create or replace function", "create function"]);
    let start = statement.0.first().map_or(0, |token| token.offset);
    statement.take_until(&["("]);
    statement.parenthesized();
    let read = &tokens[..tokens.len() - statement.0.len()];
    source.get(start..read.last().map_or(start, |token| token.end)).unwrap_or_default()
}

/// Whether the statement that creates a function has this phrase outside of the body.
fn declares(function: &Routine, phrase: &str) -> bool {
    function.source.as_ref().is_some_and(|it| TokenCursor(&tokenize(&it.text)).contains(phrase))
}

fn is_definer(function: &Routine) -> bool {
    let is_invoker = |text: &String| TokenCursor(&tokenize(text)).contains("security invoker");
    declares(function, "security definer") && !function.alterations.iter().any(is_invoker)
}

fn may_be_definer(function: &Routine) -> bool {
    let makes_definer = |text: &String| TokenCursor(&tokenize(text)).contains("security definer");
    declares(function, "security definer") || function.alterations.iter().any(makes_definer)
}

/// The `ALTER FUNCTION` statements that matter. The owner matters only to a definer.
pub(super) fn list_alterations(function: &Routine) -> Vec<String> {
    let sets_owner = |text: &str| TokenCursor(&tokenize(text)).contains("owner to");
    let all = function.alterations.iter();
    all.filter(|text| may_be_definer(function) || !sets_owner(text)).cloned().collect()
}

pub(super) fn describe_hidden_table(table: &str) -> String {
    format!("it reads {table} as the caller, who can see fewer rows than in the source")
}

/// The table that a `CREATE TRIGGER` statement names.
fn find_trigger_table(source: &str) -> Option<ObjectKey> {
    let tokens = tokenize(source);
    let mut rest = TokenCursor(&tokens).after_each("on").next()?;
    rest.qualified_name().map(WrittenName::resolve)
}

/// The names that stand where a statement expects a table.
pub(super) fn list_relations(body: &[SqlToken]) -> Vec<WrittenName> {
    let body = TokenCursor(body);
    let openers = ["from", "join", "insert into", "update", "using", "truncate"];
    let mut names = Vec::new();
    for opener in openers {
        for mut rest in body.after_each(opener) {
            while rest.eat_any(&["(", "only", "lateral"]) {}
            while let Some(name) = rest.qualified_name() {
                if opener == "insert into" || !rest.starts_with("(") {
                    names.push(name);
                }
                // An alias can precede the next table of a list.
                rest.eat("as");
                rest.name();
                if !rest.eat(",") {
                    break;
                }
            }
        }
    }
    names
}

pub(super) fn is_named(written: &WrittenName, key: &ObjectKey) -> bool {
    written.name == key.1 && written.schema.as_ref().is_none_or(|schema| *schema == key.0)
}

/// The interpreter's catalog of a plan for an empty cluster, unless it defines only tables.
pub(super) fn compile_defined(defined: &DefinitionPlan) -> Option<SqlSchema> {
    let tables = defined.collections.iter().zip(1..).map(|(change, id)| Collection {
        id,
        name: change.name.clone(),
        sql_table: change.table.clone().map(Box::new),
        integer_ids: change.after.as_ref().is_some_and(|it| it.definition.contains_key("ids")),
        ..Collection::default()
    });
    Some(SqlSchema::compile(&tables.collect::<Vec<_>>(), defined.definitions.as_ref()?, None))
}

impl<'s> PartSelection<'s> {
    /// The app's functions that are installed.
    pub(super) fn list_functions(&self) -> Vec<&'s Routine> {
        let own = self.schema.routines.iter().filter(|function| is_app_schema(&function.name.0));
        own.filter(|function| self.has(&name_function(function))).collect()
    }

    /// The app's enabled triggers and rules with their tables, whether or not they are installed.
    pub(super) fn list_triggers(&self) -> Vec<(ObjectKey, &'s TableTrigger)> {
        let objects = self.schema.tables.iter().filter(|table| is_objects(table));
        let tables = self.tables.iter().map(|(table, _)| *table).chain(objects);
        let own = tables.flat_map(|table| table.triggers.iter().map(move |it| (key_of(table), it)));
        let service = self.schema.service_triggers.iter().map(|(key, it)| (key.clone(), it));
        let belongs_to_app = |(table, trigger): &(ObjectKey, &TableTrigger)| {
            // Supabase has no triggers of its own on `auth.users`.
            is_app_schema(&table.0)
                || (table.0 == "auth" && table.1 == "users")
                || !matches!(&trigger.action, TriggerAction::Function((schema, _))
                    if !is_app_schema(schema) && schema != "supabase_functions")
        };
        own.chain(service).filter(|(_, it)| !it.is_disabled).filter(belongs_to_app).collect()
    }

    /// Whether it is unknown which clients could call the source's functions.
    pub(super) fn has_uncertain_grants(&self) -> bool {
        self.schema.lacks_grants
            || self.schema.pre_request.is_some()
            || !(self.schema.fails_closed || self.schema.is_exposed("public"))
    }

    /// The roles that can execute a function. The script does not revoke `USAGE` on `public`, so
    /// roles that lack it are left out. The server checks `USAGE` on other schemas.
    pub(super) fn list_executors(&self, function: &Routine) -> BTreeSet<String> {
        let schema = self.schema;
        let mut roles = function.executors.clone();
        if !schema.has_all_grants {
            roles.extend(
                function
                    .assumed_executors
                    .iter()
                    .filter(|_| !schema.has_no_default_grants)
                    .cloned(),
            );
            roles.insert("service_role".to_owned());
        }
        let is_public = roles.contains("public");
        let may_reach = |role: &str| {
            !self.has_uncertain_grants()
                && (function.name.0 != "public" || may_use_schema(schema, "public", role))
        };
        roles.retain(|role| match role.as_str() {
            "service_role" => true,
            "public" => CLIENT_ROLES.into_iter().all(may_reach),
            role => role != "postgres" && !role.starts_with("supabase_") && may_reach(role),
        });
        if !roles.contains("public") {
            let clients = CLIENT_ROLES.into_iter();
            let clients =
                clients.filter(|role| may_reach(role) && may_execute(schema, function, role));
            roles.extend(clients.chain(is_public.then_some("service_role")).map(str::to_owned));
        }
        roles
    }

    /// Leaves out the functions and triggers whose definition is unknown or cannot be parsed.
    pub(super) fn reject_unreadable_routines(&mut self) {
        let find_problem = |source: Option<&String>| match source {
            Some(source) => {
                aerodb_sql::SqlStatement::parse(source).err().map(|it| it.message.clone())
            }
            None => Some(SKIPPED.to_owned()),
        };
        for function in self.list_functions() {
            let source = function.source.as_ref().filter(|_| !function.is_uncertain);
            let problem = if function.is_ambiguous {
                Some("it has overloads whose argument types cannot be told apart".to_owned())
            } else {
                find_problem(source.map(|source| &source.text))
            };
            if let Some(problem) = problem {
                self.reject(name_function(function), problem);
            }
        }
        for (table, trigger) in self.list_triggers() {
            if let Some(problem) = find_problem(trigger.source.as_ref()) {
                self.reject(name_trigger(&table, trigger), problem);
            }
        }
    }

    /// The tables and views of the source that SQL cannot read.
    pub(super) fn list_missing_relations(&self) -> Vec<ObjectKey> {
        let views = self.schema.others.iter().filter_map(|statement| {
            let tokens = tokenize(&statement.text);
            let mut statement = TokenCursor(&tokens);
            statement.eat_any(&["create or replace", "create"]).then_some(())?;
            statement.eat_any(&["view", "materialized view", "recursive view"]).then_some(())?;
            statement.eat("if not exists");
            Some(statement.qualified_name()?.resolve())
        });
        let tables = self.schema.tables.iter().map(key_of).filter(|key| is_app_schema(&key.0));
        tables.chain(views).filter(|key| !self.has_table(key) && !self.has_view(key)).collect()
    }

    /// A table that `query` reads, but that is not a SQL table.
    pub(super) fn find_missing_table(&self, query: &str) -> Option<String> {
        let read = list_relations(&tokenize(query));
        let mut keys = self.schema.tables.iter().map(key_of).filter(|key| is_app_schema(&key.0));
        let found =
            keys.find(|key| !self.has_table(key) && read.iter().any(|it| is_named(it, key)));
        found.map(|key| key.1)
    }

    /// Leaves out the functions and triggers that need a table, view or function that is missing.
    pub(super) fn reject_incomplete_routines(&mut self) {
        let missing = self.list_missing_relations();
        for function in self.list_functions() {
            let is_missing = |written: &WrittenName| match &written.schema {
                Some(schema) if !is_app_schema(schema) => {
                    !self.has_table(&(schema.clone(), written.name.clone()))
                }
                _ => {
                    written.name.starts_with("pg_")
                        || missing.iter().any(|key| is_named(written, key))
                }
            };
            let found = list_relations(&tokenize(&function.body)).into_iter().find(is_missing);
            if let Some((schema, name)) = found.map(WrittenName::resolve) {
                let reason = format!("it uses {schema}.{name}, which is not available to SQL");
                self.reject(name_function(function), reason);
            }
            // A function that authorizes a call of a definer is a guard too.
            if self.calls_definer(function)
                && !declares(function, "returns trigger")
                && let Some(hidden) = self.find_hidden_table(function)
            {
                self.reject(name_function(function), describe_hidden_table(&hidden));
            }
        }
        for (table, trigger) in self.list_triggers() {
            if let Some(problem) = self.find_trigger_problem(&table, trigger) {
                self.reject(name_trigger(&table, trigger), problem);
            }
        }
        for (table, _) in self.list_adopted() {
            for check in &table.checks {
                if let Some(problem) = self.find_call_problem(&check.expression) {
                    self.reject(name_part(table, format!("check {}", check.name)), problem);
                }
            }
        }
    }

    /// Why a function that `code` calls could return another result than in the source. The planner
    /// does not notice a function that is left out if another overload accepts the call.
    pub(super) fn find_call_problem(&self, code: &str) -> Option<String> {
        self.list_called(code).into_iter().find_map(|function| {
            match self.rejected.get(&name_function(function)) {
                Some(why) => Some(format!("function {} is not migrated: {why}", function.name.1)),
                None => self.find_hidden_table(function).as_deref().map(describe_hidden_table),
            }
        })
    }

    /// The functions that code calls directly.
    fn list_called(&self, code: &str) -> Vec<&'s Routine> {
        let (schema, tokens) = (self.schema, tokenize(code));
        TokenCursor(&tokens).calls().flat_map(|it| find_routines(schema, &it)).collect()
    }

    /// Whether a function reaches one of the app's `SECURITY DEFINER` functions that clients cannot
    /// call directly.
    pub(super) fn calls_definer(&self, function: &Routine) -> bool {
        let (mut pending, mut seen) = (self.list_called(&function.body), BTreeSet::new());
        while let Some(called) = pending.pop() {
            if called.name.0 != "public" && is_app_schema(&called.name.0) && may_be_definer(called)
            {
                return true;
            }
            if seen.insert(name_function(called)) {
                pending.extend(self.list_called(&called.body));
            }
        }
        false
    }

    fn find_trigger_problem(&self, table: &ObjectKey, trigger: &TableTrigger) -> Option<String> {
        if !self.has_table(table) {
            return Some("its table is not a SQL table".to_owned());
        }
        // Another table can have the old name, and would get the trigger.
        if trigger.source.as_deref().and_then(find_trigger_table).is_some_and(|it| it != *table) {
            return Some("its table was renamed".to_owned());
        }
        // A rule that the server cannot store has already been left out as unreadable.
        let TriggerAction::Function(name) = &trigger.action else { return None };
        let mut routines = self.schema.routines.iter();
        let function = routines.find(|it| it.name == *name && it.arguments == 0)?;
        if let Some(reason) = self.rejected.get(&name_function(function)) {
            return Some(format!("function {} is not migrated: {reason}", name.1));
        }
        // Triggers on users run without a caller.
        let hidden = self.find_hidden_table(function).filter(|_| table.0 != "auth")?;
        Some(describe_hidden_table(&hidden))
    }

    /// A table that `function` reads with the caller's rights, although not all of those rights are
    /// migrated. A guard could then miss the row that should make it reject a write.
    pub(super) fn find_hidden_table(&self, function: &Routine) -> Option<String> {
        let (mut pending, mut seen) = (vec![function], BTreeSet::new());
        while let Some(function) = pending.pop() {
            if is_definer(function) || !seen.insert(name_function(function)) {
                continue;
            }
            let body = tokenize(&function.body);
            pending
                .extend(TokenCursor(&body).calls().flat_map(|it| find_routines(self.schema, &it)));
            let mut read = list_relations(&body);
            for view in self.list_views().into_iter().rev() {
                if read.iter().any(|it| is_named(it, &view.key)) {
                    read.extend(list_relations(&tokenize(&view.statements[0])));
                }
            }
            let objects = self.schema.tables.iter().filter(|table| is_objects(table));
            let tables = self.tables.iter().filter_map(|(table, name)| {
                Some((*table, &find_collection(&self.native, name)?.notes))
            });
            for (table, notes) in tables.chain(objects.map(|it| (it, &self.native.file_notes))) {
                let hides_rows = |note: &PlanNote| {
                    let kinds =
                        ["column privileges", "privileges", "schema ", "table ", "policies"];
                    let mut reading = table
                        .policies
                        .iter()
                        .filter(|policy| matches!(policy.operation.as_str(), "select" | "all"));
                    let is_skipped =
                        note.subject.contains("policy") && note.text.contains("skipped");
                    // SQL can read the tables of a schema that is not exposed.
                    let is_unexposed =
                        note.subject.starts_with("schema ") && note.text.contains("expose");
                    note.kind == NoteKind::Missing
                        && !is_unexposed
                        && (is_skipped
                            || kinds.iter().any(|kind| note.subject.starts_with(kind))
                            || reading.any(|it| {
                                let part = name_policy(table, it);
                                note.subject == part.1
                                    && (!self.has(&part) || super::report::closes_access(note))
                            }))
                };
                let key = key_of(table);
                if read.iter().any(|it| is_named(it, &key)) && notes.iter().any(hides_rows) {
                    return Some(key.1);
                }
            }
        }
        None
    }

    /// Leaves out the functions that can make a write whose guard is missing. Policies keep clients
    /// from making it, but not a `SECURITY DEFINER` function, nor one that such a function calls.
    pub(super) fn reject_unguarded_writers(&mut self, rights: &BTreeMap<ObjectKey, TableRights>) {
        for function in self.list_functions() {
            let body = tokenize(&function.body);
            let (used, code) = (list_relations(&body), TokenCursor(&body));
            for (key, rights) in rights {
                let uses = |key: &ObjectKey| used.iter().any(|written| is_named(written, key));
                let writes = uses(key) && rights.guarded.iter().any(|it| code.contains(it));
                let cascades = code.contains("delete")
                    && self.list_cascade_sources(key, &rights.guarded).into_iter().any(uses);
                let propagates = code.contains("update")
                    && rights.guarded.contains(&"update")
                    && self.list_update_sources(key).into_iter().any(uses);
                if writes || cascades || propagates {
                    let reason = format!("it can write to {}, whose guard is not migrated", key.1);
                    self.reject(name_function(function), reason);
                }
            }
        }
    }

    /// The tables whose deletes can make one of `operations` on `table` through foreign keys.
    fn list_cascade_sources(
        &self,
        table: &ObjectKey,
        operations: &[&str],
    ) -> BTreeSet<&'s ObjectKey> {
        let schema = self.schema;
        let list_parents = |child: &ObjectKey, action: &str| -> Vec<&'s ObjectKey> {
            let tables = schema.tables.iter().filter(|it| key_of(it) == *child);
            let keys = tables.flat_map(|it| &it.foreign_keys);
            keys.filter(|it| it.on_delete == action).map(|it| &it.table).collect()
        };
        let (mut pending, mut sources) = (Vec::<&'s ObjectKey>::new(), BTreeSet::new());
        for (operation, action) in [("delete", "cascade"), ("update", "set null")] {
            if operations.contains(&operation) {
                pending.extend(list_parents(table, action));
            }
        }
        while let Some(parent) = pending.pop() {
            if sources.insert(parent) {
                pending.extend(list_parents(parent, "cascade"));
            }
        }
        sources
    }

    /// The tables whose updates can update `table` through `ON UPDATE` actions.
    fn list_update_sources(&self, table: &ObjectKey) -> BTreeSet<&'s ObjectKey> {
        let schema = self.schema;
        let (mut pending, mut sources) = (vec![table.clone()], BTreeSet::new());
        while let Some(child) = pending.pop() {
            let tables = schema.tables.iter().filter(|it| key_of(it) == child);
            for key in tables.flat_map(|it| &it.foreign_keys) {
                let has_action = matches!(key.on_update.as_str(), "cascade" | "set null");
                if has_action && sources.insert(&key.table) {
                    pending.push(key.table.clone());
                }
            }
        }
        sources
    }

    /// Leaves out the functions that call something which the server does not have.
    pub(super) fn reject_missing_calls(&mut self, defined: &DefinitionPlan) {
        let Some(definitions) = &defined.definitions else { return };
        let Some(compiled) = compile_defined(defined) else { return };
        let catalog = compiled.catalog();
        for function in self.list_functions() {
            let name = (function.name.0.as_str(), function.name.1.as_str());
            let overloads = catalog.functions().filter(|it| it.name() == name);
            let found: Vec<_> =
                overloads.filter(|it| it.inputs().count() == function.arguments).collect();
            let mut missing: Vec<_> =
                found.iter().flat_map(|it| catalog.list_missing_calls(it)).collect();
            missing.extend(found.is_empty().then(|| function.name.1.clone()));
            let body = tokenize(&function.body);
            // The catalog resolves calls by name alone, so it misses an overload that is left out.
            let called = TokenCursor(&body).calls().flat_map(|it| find_routines(self.schema, &it));
            let lost = called.filter(|it| !self.has(&name_function(it)));
            missing.extend(lost.map(|it| it.name.1.clone()));
            for call in ["nextval (", "currval (", "setval ("] {
                let literals = TokenCursor(&body).after_each(call);
                let literals =
                    literals.filter_map(|it| TokenCursor(it.0.get(..1)?).literals().next());
                missing.extend(literals.map(str::to_owned).filter(|literal| {
                    let written = TokenCursor(&tokenize(literal)).qualified_name();
                    let mut sequences = definitions.sequences.iter();
                    written.is_some_and(|written| sequences.all(|it| it.name != written.name))
                }));
            }
            if let Some(missing) = missing.first() {
                let reason = format!("it calls {missing}, which is not available");
                self.reject(name_function(function), reason);
            }
        }
    }
}
