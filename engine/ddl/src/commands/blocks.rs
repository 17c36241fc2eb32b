//! `DO` blocks that execute DDL or read the catalog, such as
//! `IF NOT EXISTS (SELECT FROM pg_type ...) THEN CREATE TYPE ...`.
//!
//! The interpreter runs such a block during planning, with the planner as its [`host`]. The result
//! is the list of plain statements that the block executes. Those that write rows cannot run yet,
//! so they are only added to that list ([`deferral`], [`statements`]).

mod bucket_table;
mod deferral;
mod host;
mod statements;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aerodb_sql::catalog::names::quote_string;
use aerodb_sql::{CodeFacts, CodeFeature, QualifiedName, SqlResult, SqlStatement, TableDefinition};
use serde_json::{Map, Value};

use super::reader::DefinitionReader;
use super::script::{ScriptStatement, StatementKind, find_block_body, shift_error};
use crate::system_catalog::uses_catalog;
pub(crate) use deferral::calls_defining;
use deferral::{DividedBlock, calls_with_effects};
use host::BlockHost;

/// Returns the rows that a table has before the migration, with each column as text.
pub type RowSampler = dyn Fn(&TableDefinition) -> Vec<Vec<Option<String>>> + Send + Sync;

/// What a migration's blocks can use besides the definitions.
#[derive(Clone, Default)]
pub struct BlockContext {
    /// The value of `now()`, in microseconds since 1970.
    pub now_micros: i64,
    /// The secret from which random values are derived.
    pub seed: [u8; 32],
    /// The settings of each bucket, by ID.
    pub buckets: BTreeMap<String, Map<String, Value>>,
    /// The tables that the file has written to so far. Their sampled rows would be outdated.
    pub written_tables: BTreeSet<QualifiedName>,
    /// How many queries in the file's blocks have so far depended on the rows of a table.
    pub row_assumptions: usize,
    /// Provides the rows that blocks read. Without it, tables are assumed to be empty.
    pub sampler: Option<Arc<RowSampler>>,
}

impl DefinitionReader {
    /// Applies the body of a `DO` block outside a migration, where it must not need rows.
    pub(super) fn apply_block(&mut self, body: &str) -> SqlResult<()> {
        let migration_context = None;
        BlockHost::new(self, migration_context).run_body(body)
    }

    /// Applies a statement of a migration. If the planner has to run it, returns the plain
    /// statements that replace it. Returns `None` if it stays in the migration unchanged.
    pub(crate) fn expand_statement(
        &mut self,
        statement: &ScriptStatement<'_>,
        context: &mut BlockContext,
    ) -> SqlResult<Option<Vec<String>>> {
        let text = statement.text;
        let is_definition = statement.kind == StatementKind::Definition;
        let facts = if is_definition { CodeFacts::default() } else { CodeFacts::of_script(text) };
        let has_calls = !facts.calls.is_empty();
        let executes_ddl =
            is_definition || (has_calls && calls_defining(&facts, self.compile()?.catalog()));

        // Run a `DO` block that executes DDL. The host collects its statements in `effects`.
        if executes_ddl && let Some(body) = find_block_body(text) {
            let mut host = BlockHost::new(self, Some(context));
            host.run_body(&body.code).map_err(|error| shift_error(error, body.start))?;
            return Ok(Some(host.effects));
        }

        // Apply plain DDL to the model, so that later blocks see it.
        if is_definition {
            return self.apply(text).map(|()| None);
        }

        // An ordinary data statement runs later, with the migration.
        if !executes_ddl && !uses_catalog(&facts) {
            context.written_tables.extend(facts.writes);
            return Ok(None);
        }
        // A migration discards query results, so a catalog query without effects is dropped.
        if statement.command == "SELECT"
            && facts.writes.is_empty()
            && !calls_with_effects(&facts, self.compile()?.catalog())
        {
            return Ok(Some(Vec::new()));
        }
        // Any other statement that needs the planner runs as a block of one statement.
        let mut host = BlockHost::new(self, Some(context));
        let body = format!("begin execute {}; end", quote_string(text));
        host.run_divided(DividedBlock { body, ..DividedBlock::default() })?;
        Ok(Some(host.effects))
    }
}

/// Whether a statement creates a function that executes definitions.
pub(crate) fn is_defining(source: &str) -> bool {
    SqlStatement::parse(source).is_ok_and(|statement| {
        statement.function_facts().is_some_and(|facts| facts.has(CodeFeature::Definition))
    })
}
