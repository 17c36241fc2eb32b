//! Determines from syntax alone whether code can write, and which functions it calls that do not
//! exist. Both use the [`SyntaxSummary`] that the parser records for each body.

use std::collections::BTreeSet;

use super::{SqlCatalog, SqlFunction};
use crate::builtins::{self, BuiltInFunction, FunctionBody};
use crate::catalog::lookup::is_built_in_call;
use crate::syntax::commands::definitions::{FunctionSyntax, SqlStatement, TopLevelSyntax};
use crate::syntax::tree::{QualifiedName, SyntaxSummary};
use crate::value::SqlType;

/// The relations and functions that only the node of a connection can serve.
const CONNECTION_OBJECTS: [&str; 8] = [
    "pg_blocking_pids",
    "pg_cancel_backend",
    "pg_cursors",
    "pg_locks",
    "pg_prepared_statements",
    "pg_stat_activity",
    "pg_stat_database",
    "pg_terminate_backend",
];

/// The summaries of a function's body and defaults.
pub(super) fn summarize(function: &FunctionSyntax) -> impl Iterator<Item = &SyntaxSummary> {
    let defaults = function.parameters.iter().filter_map(|parameter| parameter.default.as_ref());
    defaults.chain([&function.program]).map(|program| &program.summary)
}

fn has_writes(summary: &SyntaxSummary) -> bool {
    summary.has_writes || summary.calls.iter().any(builtins::is_writing)
}

fn has_locks(summary: &SyntaxSummary) -> bool {
    summary.has_locks || summary.calls.iter().any(builtins::session::locks::is_advisory)
}

fn reads_sequence_state(summary: &SyntaxSummary) -> bool {
    summary.calls.iter().any(|call| matches!(call.name.as_str(), "currval" | "lastval"))
}

impl SqlCatalog {
    /// Whether a call of `function` can write, itself or through any function that it names.
    pub fn can_call_write(&self, function: &SqlFunction) -> bool {
        self.reaches(summarize(&function.syntax).collect(), has_writes)
    }

    /// Whether the code of `summary`, or a function that it names, calls `currval` or `lastval`.
    pub(crate) fn can_read_sequence_state(&self, summary: &SyntaxSummary) -> bool {
        !summary.calls.is_empty() && self.reaches(vec![summary], reads_sequence_state)
    }

    /// Whether a call of `function` can take or release a lock other than by writing.
    pub fn can_call_lock(&self, function: &SqlFunction) -> bool {
        self.reaches(summarize(&function.syntax).collect(), has_locks)
    }

    /// Whether a call of `function` can take or release an advisory lock.
    pub fn can_use_advisory_locks(&self, function: &SqlFunction) -> bool {
        self.reaches(summarize(&function.syntax).collect(), |summary| {
            summary.calls.iter().any(builtins::session::locks::is_advisory)
        })
    }

    /// Whether a call of `function` can write, lock, notify or change a setting.
    pub(crate) fn can_have_effects(&self, function: &SqlFunction) -> bool {
        self.reaches(summarize(&function.syntax).collect(), |summary| {
            let mut called = summary.calls.iter().flat_map(builtins::find_function);
            summary.has_writes || summary.has_locks || called.any(|it| it.has_effects())
        })
    }

    /// Whether a call of `function` can run dynamic SQL.
    pub(crate) fn can_run_dynamic_sql(&self, function: &SqlFunction) -> bool {
        self.reaches(summarize(&function.syntax).collect(), |summary| summary.is_dynamic)
    }

    /// Whether `statement` can write.
    pub fn can_statement_write(&self, statement: &SqlStatement) -> bool {
        match &statement.0 {
            TopLevelSyntax::Query(program) | TopLevelSyntax::Do(program) => {
                self.reaches(vec![&program.summary], has_writes)
            }
            _ => true,
        }
    }

    /// Whether `statement` calls a function that has a definition.
    pub(crate) fn can_statement_define(&self, statement: &SqlStatement) -> bool {
        let (TopLevelSyntax::Query(program) | TopLevelSyntax::Do(program)) = &statement.0 else {
            return false;
        };
        !program.summary.calls.is_empty()
            && self.reaches(vec![&program.summary], |summary| !summary.refused_verbs.is_empty())
    }

    /// Whether `statement` can take or release a lock other than by writing.
    pub fn can_statement_lock(&self, statement: &SqlStatement) -> bool {
        match &statement.0 {
            TopLevelSyntax::Query(program) | TopLevelSyntax::Do(program) => {
                self.reaches(vec![&program.summary], has_locks)
            }
            _ => false,
        }
    }

    /// Whether `statement` inspects connections, and cannot read a table.
    pub fn only_inspects_connections(&self, statement: &SqlStatement) -> bool {
        let TopLevelSyntax::Query(program) = &statement.0 else { return false };
        let SyntaxSummary { relations, calls, .. } = &program.summary;
        let is_system =
            |name| matches!(crate::catalog::system::find_relation(name, None), Ok(Some(_)));
        relations.iter().chain(calls).any(|name| CONNECTION_OBJECTS.contains(&name.name.as_str()))
            && relations.iter().all(is_system)
            && calls.iter().all(|call| self.functions.keys().all(|key| key.name != call.name))
    }

    /// The functions of extensions that `name` means in an app's schema that has no function of
    /// that name. Project files omit the schema of an extension, so any of them can hold it.
    pub(crate) fn find_relocated_functions(
        &self,
        name: &QualifiedName,
    ) -> Vec<&'static BuiltInFunction> {
        let is_app_schema = name
            .schema
            .as_ref()
            .is_some_and(|it| it != "storage" && self.schema_grantees.contains_key(it));
        if !is_app_schema || name.name.contains('.') || !self.find_functions(name, None).is_empty()
        {
            return Vec::new();
        }
        // This function of `uuid-ossp` is registered as an alias of a core function.
        let is_alias = name.name == "uuid_generate_v4";
        // Functions with effects are excluded, because the analyses above would miss them.
        builtins::find_overloads(&name.name)
            .iter()
            .filter(|it| (it.is_extension || is_alias) && !it.has_effects())
            .filter(|it| !matches!(it.body, FunctionBody::System(_)))
            .collect()
    }

    /// Lists the unavailable things that `function` uses: unknown functions, pgsodium tables and
    /// administrative statements.
    pub fn list_missing_calls(&self, function: &SqlFunction) -> Vec<String> {
        let path = function.syntax.options.search_path.as_deref();
        let calls = summarize(&function.syntax).flat_map(|summary| &summary.calls);
        let missing = calls.filter(|name| {
            // Only a PostgreSQL connection can sleep.
            (!is_built_in_call(name) || name.name == "pg_sleep")
                && self.find_functions(name, path).is_empty()
                && self.find_relocated_functions(name).is_empty()
                && !self.is_field(name)
        });
        let verbs = function.syntax.program.summary.refused_verbs.iter();
        let statements = verbs.map(|verb| format!("{} in a function", verb.to_uppercase()));
        let relations = function.syntax.program.summary.relations.iter();
        let tables = relations.filter(|name| builtins::is_pgsodium_object(name));
        missing.chain(tables).map(ToString::to_string).chain(statements).collect()
    }

    /// Whether `name(row)` could be the functional notation for a field of a composite type.
    fn is_field(&self, name: &QualifiedName) -> bool {
        name.schema.is_none()
            && self.types.iter().any(|(key, named)| {
                matches!(named, SqlType::Row(row) if row.find(&name.name).is_some())
                    && !self.tables.contains_key(key)
            })
    }

    /// Whether the code in `pending` or a function that it calls passes `test`. Follows calls by
    /// name alone, to every overload in every schema, so it never misses one.
    pub(crate) fn reaches<'a>(
        &'a self,
        mut pending: Vec<&'a SyntaxSummary>,
        test: impl Fn(&SyntaxSummary) -> bool,
    ) -> bool {
        let mut seen = BTreeSet::new();
        while let Some(summary) = pending.pop() {
            if test(summary) {
                return true;
            }
            for call in summary.calls.iter().filter(|call| seen.insert(&call.name)) {
                let overloads = self
                    .functions
                    .iter()
                    .filter(|(key, _)| key.name == call.name)
                    .flat_map(|(_, all)| all);
                pending.extend(overloads.flat_map(|function| summarize(&function.syntax)));
            }
        }
        false
    }
}
