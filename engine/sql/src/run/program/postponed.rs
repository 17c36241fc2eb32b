//! Postpones the *definitions* (DDL statements) that a function runs. A statement uses one version
//! of the catalog throughout, so the connection runs them after the calling statement, in the same
//! transaction.
//!
//! The delay must not change what the rest of the statement observes. A later write whose result is
//! unused is therefore postponed too, and any other query that could depend on a postponed
//! statement is refused.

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

/// The maximum number of statements that one statement can postpone.
const POSTPONED_STATEMENTS_MAX: usize = 1_000;
/// The definitions that change only the relations that they name, unless they contain `AS`, which
/// can introduce a query.
const ADDITIONS: [&str; 6] =
    ["create table", "create index", "create unique index", "create schema", "comment", "grant"];
const WRITE_VERBS: [&str; 4] = ["insert", "update", "delete", "merge"];
/// The definitions that can change the result of any expression, even one that names no relation or
/// function.
const CONVERSION_CHANGES: [&str; 5] =
    ["alter domain", "create cast", "drop cast", "create operator", "drop operator"];
const SEQUENCE_FUNCTIONS: [&str; 4] = ["nextval", "setval", "currval", "lastval"];

/// What a postponed statement can change.
#[derive(Clone, Copy, PartialEq)]
enum ChangeScope {
    /// Only the relations that it names, with their indexes and sequences.
    NamedRelations,
    /// Any relation, and the functions and types that it names.
    AnyObject,
    /// The result of any expression, as a new cast or operator can.
    AnyExpression,
}

/// The component that runs the definitions that functions contain.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum DefinitionRunner {
    /// None is available, so definitions are refused.
    Absent,
    /// The host, while it plans a migration. Writes are deferred until the migration runs.
    Planner,
    /// The connection, after the statement.
    Connection,
}

/// A definition, or a `DO` block with a write, that the connection must run.
pub struct PostponedStatement {
    /// The statement.
    pub source: String,
    /// The settings that were in effect when the function reached the statement.
    pub settings: ConnectionSettings,
    /// The identifiers in `source`.
    names: BTreeSet<String>,
    scope: ChangeScope,
}

/// The identifiers of `source`, and whether it starts with one of `verbs`.
fn scan_source(source: &str, verbs: &[&'static str]) -> SqlResult<(BTreeSet<String>, bool)> {
    let tokens = tokenize(source)?;
    let has_verb = TokenCursor::new(&tokens).eat_any(verbs).is_some();
    Ok((tokens.iter().filter_map(read_name).collect(), has_verb))
}

/// Returns the SQL name of a value's type, and a literal for the value. Returns `None` for rows,
/// because their type may have no name.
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

    /// Postpones `source`, or passes it to the migration planner. Returns false if there is no
    /// runner, or if it could not run the statement with the current rights and session state.
    fn postpone(&mut self, context: &QueryContext<'_>, source: &str) -> SqlResult<bool> {
        if self.definition_runner == DefinitionRunner::Absent || !self.has_login_rights(context) {
            return Ok(false);
        }
        if self.definition_runner == DefinitionRunner::Planner {
            // A migration's statements run outside this session, so they would lack its search
            // path, settings and temporary tables.
            if context.path.is_some_and(|path| path.iter().any(|schema| !schema.is_empty()))
                || !self.settings.is_empty()
                || !self.temporary.list().is_empty()
            {
                return Ok(false);
            }
            // This session's catalog does not change, so the statement is also added to `postponed`
            // below, to detect later queries that depend on it.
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
        self.meter.hold_for_call(source.len() + settings.count_bytes())?;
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
        Err(refuse_in_function(verb))
    }

    /// Runs a statement that `EXECUTE` has built and that the interpreter does not implement, by
    /// postponing it or passing it to the host.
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
        self.host.apply_definition(source)
    }

    /// Whether writes may have to wait for earlier definitions.
    pub(super) fn delays_writes(&self) -> bool {
        self.definition_runner == DefinitionRunner::Planner || !self.postponed.is_empty()
    }

    /// Returns the identifiers of `source` if it is a write that can be postponed, because the
    /// program uses neither its returned rows nor its row count.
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

    /// Postpones the current statement if it is a write whose result is unused and that must follow
    /// an earlier definition. It becomes a `DO` block that declares its variables with their
    /// current values. Returns whether it was postponed.
    pub(super) fn postpone_static_write(
        &mut self,
        run: &ProgramRun<'_>,
        id: QueryId,
    ) -> SqlResult<bool> {
        let context = run.context();
        let is_planned = self.definition_runner == DefinitionRunner::Planner;
        // Only a write in a function is postponed, and not if the function mentions `FOUND`, which
        // the write would set. Outside a migration, it must also depend on a postponed statement.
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

    /// Like `postpone_static_write`, for `EXECUTE source USING values`.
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

    /// Replaces a binder error with the error for a dependent query if any statement is postponed,
    /// because that statement might have created the missing object.
    pub(in crate::run) fn blame_postponed(&self, error: SqlError) -> SqlError {
        if self.postponed.is_empty() { error } else { refuse_dependent_query(Some(&error)) }
    }

    /// Makes `error` uncatchable if the exception handlers of a block might not have seen it
    /// without the delay: postponing may have caused it, or a postponed statement might have failed
    /// first. `earlier_count` is the number of statements that were postponed when the block began.
    pub(super) fn bypass_handlers(&self, error: SqlError, earlier_count: usize) -> SqlError {
        // The error is independent of the delay if the block has postponed nothing, and either
        // nothing was postponed before it or the code raised the error itself.
        let is_certain = self.postponed.len() == earlier_count
            && (earlier_count == 0 || error.code == sqlstate::RAISE_EXCEPTION);
        if is_certain { error } else { refuse_dependent_query(Some(&error)) }
    }

    /// Whether a postponed statement may create, change or drop the relation `name`.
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
                // A system relation, such as `pg_class`, can reflect any definition.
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
                    // A change of a type can affect functions such as `enum_range`.
                    return call.name.starts_with("enum_") && names.contains("type");
                }
                // The statement mentions the called name. That counts if it defines a function, or
                // if a user-defined function has that name.
                names.contains("function")
                    || !self.catalog.find_functions(call, context.path).is_empty()
            })
        })
    }

    /// Whether `summary` calls a function such as `nextval` while a postponed statement may change
    /// a sequence. The sequence is an argument, so this does not check which one it is.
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
        // A lookup by name, such as `to_regclass`, is safe if nothing can change that object.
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

    /// Fails if `query`, which has just run, may have written to or called an object that a
    /// postponed statement changes. Its own functions or `BEFORE` triggers can have postponed that
    /// statement, which should then have run first. Reads need no check, because they use an
    /// earlier snapshot anyway.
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
