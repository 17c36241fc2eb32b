//! Definitions inside functions. A statement runs with one catalog, so a connection runs them after
//! the calling statement, in the same transaction.
//!
//! The rest of the statement must not notice the delay. A write whose result is unused is therefore
//! postponed too, and any other query that could depend on a postponed statement is refused.

use std::collections::BTreeSet;

use super::ProgramRun;
use crate::base::limits::too_complex;
use crate::base::quoting::{quote_always, quote_string};
use crate::base::{SqlError, SqlResult, sqlstate};
use crate::catalog::system::find_relation;
use crate::plan::BoundQuery;
use crate::run::connection::ConnectionSettings;
use crate::run::{QueryContext, SqlSession};
use crate::syntax::keywords::SettingLifetime;
use crate::syntax::mentions::read_name;
use crate::syntax::plpgsql::ADMINISTRATIVE_VERBS;
use crate::syntax::program::{QueryId, refuse_in_function};
use crate::syntax::tokens::{TokenCursor, tokenize};
use crate::syntax::tree::{QualifiedName, SyntaxSummary};
use crate::value::{SqlType, SqlValue, StructuredType};

/// The `routine` of the error for a definition that its caller could run through the planner.
pub const UNPLANNED_DEFINITION: &str = "UnplannedDefinition";
/// The statements that one statement can postpone.
const POSTPONED_STATEMENTS_MAX: usize = 1_000;
/// The definitions that change no relation besides those that they name, unless they have a query.
const ADDITIONS: [&str; 6] =
    ["create table", "create index", "create unique index", "create schema", "comment", "grant"];
const WRITE_VERBS: [&str; 4] = ["insert", "update", "delete", "merge"];
/// The definitions that can change an expression which names no relation or function.
const CONVERSION_CHANGES: [&str; 5] =
    ["alter domain", "create cast", "drop cast", "create operator", "drop operator"];
const SEQUENCE_FUNCTIONS: [&str; 4] = ["nextval", "setval", "currval", "lastval"];

/// What a postponed statement can change.
#[derive(Clone, Copy, PartialEq)]
enum ChangeScope {
    NamedRelations,
    AnyObject,
    AnyExpression,
}

/// What runs the definitions of functions.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum DefinitionRunner {
    /// Nothing: they are refused.
    Absent,
    /// The host, which plans a migration. It defers writes until the migration runs.
    Planner,
    /// The connection, after the statement.
    Connection,
}

/// A definition, or a `DO` block with a write, that the connection must run.
pub struct PostponedStatement {
    /// The statement.
    pub source: String,
    /// The settings of the function at that point.
    pub settings: ConnectionSettings,
    names: BTreeSet<String>,
    scope: ChangeScope,
}

/// The identifiers of `source`, and whether it starts with one of `verbs`.
fn scan_source(source: &str, verbs: &[&'static str]) -> SqlResult<(BTreeSet<String>, bool)> {
    let tokens = tokenize(source)?;
    let has_verb = TokenCursor::new(&tokens).eat_any(verbs).is_some();
    Ok((tokens.iter().filter_map(read_name).collect(), has_verb))
}

/// The name of a value's type, and a literal for it. A row type may have no name.
fn render_value(value: &SqlValue, value_type: &SqlType) -> Option<(String, String)> {
    let type_name = match value_type.element().unwrap_or(value_type) {
        SqlType::Row(_) | SqlType::Record => return None,
        SqlType::Unknown => "text".to_owned(),
        // Without a length, these types would truncate the value.
        SqlType::Structured(StructuredType::Char(_)) => {
            value_type.to_string().replace("character", "bpchar")
        }
        SqlType::Structured(StructuredType::Bits(length)) => {
            value_type.to_string().replace("bit", &format!("bit({length})"))
        }
        _ => value_type.to_string(),
    };
    let text = if value.is_null() { "null".to_owned() } else { quote_string(&value.to_string()) };
    let literal = format!("{text}::{type_name}");
    Some((type_name, literal))
}

/// The error for code that could depend on a postponed statement. No handler catches it.
fn refuse_dependent_query(cause: Option<&SqlError>) -> SqlError {
    let mut error = SqlError::unsupported(
        "a query that can depend on an earlier definition of the same function call",
        "Run the query before the definitions, or in a separate statement.",
    );
    error.detail = cause.map(|cause| cause.message.clone());
    error
}

impl SqlSession<'_> {
    /// Lets functions run definitions. The caller must run [`Self::take_postponed`] afterwards.
    pub fn allow_definitions(&mut self) {
        self.definition_runner = DefinitionRunner::Connection;
    }

    /// The statements that functions have postponed, in order.
    pub fn take_postponed(&mut self) -> Vec<PostponedStatement> {
        std::mem::take(&mut self.postponed)
    }

    /// Whether the running code has the rights with which a postponed statement would run.
    fn has_login_rights(&self, context: &QueryContext<'_>) -> bool {
        let is_login = match self.confinement.login.as_deref() {
            Some(login) => self.current_role() == login,
            None => self.host.caller().is_owner && self.has_owner_rights(),
        };
        is_login && !context.is_stable && !self.has_other_author()
    }

    /// Passes `source` to the runner of definitions. Returns false if that cannot run it.
    fn postpone(&mut self, context: &QueryContext<'_>, source: &str) -> SqlResult<bool> {
        if self.definition_runner == DefinitionRunner::Absent || !self.has_login_rights(context) {
            return Ok(false);
        }
        if self.definition_runner == DefinitionRunner::Planner {
            // The statements of a migration see nothing of this session.
            if context.path.is_some_and(|path| path.iter().any(|schema| !schema.is_empty()))
                || !self.settings.is_empty()
                || !self.temporary.list().is_empty()
            {
                return Ok(false);
            }
            // This session keeps its outdated catalog, so the statement is recorded too.
            self.host.apply_definition(source)?;
        }
        if self.postponed.len() >= POSTPONED_STATEMENTS_MAX {
            return Err(too_complex("postponed_statements_max", POSTPONED_STATEMENTS_MAX));
        }
        let path = context.path.map_or("public".to_owned(), |path| {
            let schemas = path.iter().filter(|schema| !schema.is_empty());
            schemas.map(|schema| quote_always(schema)).collect::<Vec<_>>().join(", ")
        });
        let mut settings = ConnectionSettings(self.settings.clone());
        settings.set("search_path", Some(path.as_str()), SettingLifetime::Transaction)?;
        self.meter.hold_for_session(source.len() + settings.count_bytes())?;
        let (names, has_verb) = scan_source(source, &ADDITIONS)?;
        let scope = if has_verb && !names.contains("as") {
            ChangeScope::NamedRelations
        } else if scan_source(source, &CONVERSION_CHANGES)?.1 {
            ChangeScope::AnyExpression
        } else {
            ChangeScope::AnyObject
        };
        let source = source.to_owned();
        self.postponed.push(PostponedStatement { source, settings, names, scope });
        self.write_count += 1;
        Ok(true)
    }

    fn mark_unplanned(&self, context: &QueryContext<'_>, mut error: SqlError) -> SqlError {
        if self.definition_runner == DefinitionRunner::Absent && self.has_login_rights(context) {
            error.object_names.push(("routine", UNPLANNED_DEFINITION.to_owned()));
        }
        error
    }

    /// Runs the current statement of a function, which is a definition that starts with `verb`.
    pub(super) fn define_static(
        &mut self,
        context: &QueryContext<'_>,
        verb: &str,
    ) -> SqlResult<()> {
        if let Some(source) = self.find_active_sql()
            && self.postpone(context, &source)?
        {
            return Ok(());
        }
        Err(self.mark_unplanned(context, refuse_in_function(verb)))
    }

    /// Runs a statement of `EXECUTE` that the interpreter does not implement.
    pub(super) fn define_dynamic(
        &mut self,
        context: &QueryContext<'_>,
        source: &str,
    ) -> SqlResult<()> {
        self.refuse_other_authors("run a definition")?;
        if self.definition_runner == DefinitionRunner::Connection
            && scan_source(source, &ADMINISTRATIVE_VERBS)?.1
            && self.postpone(context, source)?
        {
            return Ok(());
        }
        let result = self.host.apply_definition(source);
        // The errors of a delegated block come from the planner.
        if !context.program.delegated.is_empty() {
            return result;
        }
        result.map_err(|error| self.mark_unplanned(context, error))
    }

    /// Whether writes may have to wait for earlier definitions.
    pub(super) fn delays_writes(&self) -> bool {
        self.definition_runner == DefinitionRunner::Planner || !self.postponed.is_empty()
    }

    /// The identifiers of `source`, if it is a write of which the program needs no result.
    fn scan_plain_write(
        context: &QueryContext<'_>,
        source: &str,
    ) -> SqlResult<Option<BTreeSet<String>>> {
        let (names, is_write) = scan_source(source, &WRITE_VERBS)?;
        let has_result = context.program.reads_row_count || names.contains("returning");
        // The planner writes `storage.buckets` itself.
        let names_buckets = names.contains("storage") && names.contains("buckets");
        Ok((is_write && !has_result && !names_buckets).then_some(names))
    }

    /// Postpones the current statement if it is such a write, with the values of its variables.
    pub(super) fn postpone_static_write(
        &mut self,
        run: &ProgramRun<'_>,
        id: QueryId,
    ) -> SqlResult<bool> {
        let context = run.context();
        let is_planned = self.definition_runner == DefinitionRunner::Planner;
        if run.function.is_none_or(|function| function.facts().identifiers.contains("found"))
            || !(is_planned || self.names_changed_relation(&context))
        {
            return Ok(false);
        }
        let Some(source) = self.find_active_sql() else { return Ok(false) };
        let Some(names) = Self::scan_plain_write(&context, &source)? else { return Ok(false) };
        let (_, scope) = &run.program.queries[id];
        let mut declarations = String::new();
        for name in &names {
            let Some(slot) = run.program.find_variable(*scope, None, name) else { continue };
            let Some((type_name, literal)) = render_value(&run.values[slot], &run.types[slot])
            else {
                return Ok(false);
            };
            declarations += &format!("{} {type_name} := {literal}; ", quote_always(name));
        }
        let body = format!("declare {declarations} begin {source}; end");
        self.postpone(&context, &format!("do {}", quote_string(&body)))
    }

    /// Likewise for `EXECUTE source USING values`.
    pub(super) fn postpone_dynamic_write(
        &mut self,
        context: &QueryContext<'_>,
        source: &str,
        values: &[SqlValue],
        types: &[SqlType],
    ) -> SqlResult<bool> {
        if !self.delays_writes() || Self::scan_plain_write(context, source)?.is_none() {
            return Ok(false);
        }
        let mut body = format!("begin execute {}", quote_string(source));
        for (at, (value, value_type)) in values.iter().zip(types).enumerate() {
            let Some((_, literal)) = render_value(value, value_type) else { return Ok(false) };
            body += &format!("{} {literal}", if at == 0 { " using" } else { "," });
        }
        self.postpone(context, &format!("do {}", quote_string(&(body + "; end"))))
    }

    /// Replaces an error of the binder, which a postponed definition might have prevented.
    pub(in crate::run) fn blame_postponed(&self, error: SqlError) -> SqlError {
        if self.postponed.is_empty() { error } else { refuse_dependent_query(Some(&error)) }
    }

    /// Keeps `error` from the handlers of a block, if the delay can have caused it or hidden an
    /// earlier one. The block has started with `earlier_count` postponed statements.
    pub(super) fn bypass_handlers(&self, error: SqlError, earlier_count: usize) -> SqlError {
        let is_certain = self.postponed.len() == earlier_count
            && (earlier_count == 0 || error.code == sqlstate::RAISE_EXCEPTION);
        if is_certain { error } else { refuse_dependent_query(Some(&error)) }
    }

    fn can_change(&self, name: &QualifiedName) -> bool {
        self.postponed.iter().any(|it| {
            // A table's indexes and sequences are named after it.
            let is_derived = ["_pkey", "_key", "_idx", "_seq", "_excl"]
                .iter()
                .any(|suffix| name.name.trim_end_matches(char::is_numeric).ends_with(suffix));
            it.scope != ChangeScope::NamedRelations || it.names.contains(&name.name) || is_derived
        })
    }

    /// Whether a postponed statement can change a relation that the program names anywhere. This
    /// includes the functions that it calls, because they can be inlined.
    fn names_changed_relation(&self, context: &QueryContext<'_>) -> bool {
        self.catalog.reaches(vec![&context.program.summary], |summary| {
            summary.relations.iter().any(|name| {
                self.can_change(name) || !matches!(find_relation(name, context.path), Ok(None))
            })
        })
    }

    /// Whether a postponed statement can change a function that `summary` calls.
    fn calls_changed_function(&self, context: &QueryContext<'_>, summary: &SyntaxSummary) -> bool {
        let mut changes =
            self.postponed.iter().filter(|it| it.scope != ChangeScope::NamedRelations);
        changes.any(|PostponedStatement { names, .. }| {
            summary.calls.iter().any(|call| {
                if !names.contains(&call.name) {
                    return call.name.starts_with("enum_") && names.contains("type");
                }
                names.contains("function")
                    || !self.catalog.find_functions(call, context.path).is_empty()
            })
        })
    }

    fn calls_changed_sequence(&self, summary: &SyntaxSummary) -> bool {
        let mut calls = summary.calls.iter();
        calls.any(|call| SEQUENCE_FUNCTIONS.contains(&call.name.as_str()) && self.can_change(call))
    }

    /// Fails if a postponed statement can change the result of a function that reads the catalog.
    pub(crate) fn check_postponed_lookup(
        &self,
        function: &str,
        arguments: &[SqlValue],
    ) -> SqlResult<()> {
        if self.postponed.is_empty() {
            return Ok(());
        }
        if let [SqlValue::Text(object)] = arguments
            && (function.starts_with("to_reg") || function == "regclass")
            && QualifiedName::parse(object).is_ok_and(|name| !self.can_change(&name))
        {
            return Ok(());
        }
        Err(refuse_dependent_query(None))
    }

    /// Fails if the result of `query` can depend on a postponed statement.
    #[cold]
    pub(in crate::run) fn check_postponed_effects(
        &self,
        context: &QueryContext<'_>,
        query: &BoundQuery,
    ) -> SqlResult<()> {
        let summary = &context.program.summary;
        if self.postponed.iter().any(|it| it.scope == ChangeScope::AnyExpression)
            || !query.views.is_empty()
            || (query.uses_tables && self.names_changed_relation(context))
            || (query.is_volatile && self.calls_changed_sequence(summary))
            || self.catalog.reaches(vec![summary], |it| self.calls_changed_function(context, it))
        {
            return Err(refuse_dependent_query(None));
        }
        Ok(())
    }

    /// Fails if `query`, which has just run, can have overtaken a statement that its own functions
    /// or `BEFORE` triggers have postponed. Its reads have used an earlier snapshot anyway.
    #[cold]
    pub(in crate::run) fn check_postponed_order(
        &self,
        context: &QueryContext<'_>,
        query: &BoundQuery,
    ) -> SqlResult<()> {
        let summary = &context.program.summary;
        if (query.is_write && summary.relations.iter().any(|name| self.can_change(name)))
            || (query.is_volatile && self.calls_changed_sequence(summary))
            || self.calls_changed_function(context, summary)
        {
            return Err(refuse_dependent_query(None));
        }
        Ok(())
    }
}
