//! `DO` blocks that have definitions or read the catalog.
//!
//! The interpreter runs such a block while it is planned, with the planner as its [`host`]. The
//! result is a list of plain definitions and data statements. Statements about rows cannot run yet,
//! so they are added to that list ([`deferral`], [`statements`]).

mod bucket_table;
mod deferral;
mod host;
mod statements;
#[cfg(test)]
mod tests;
mod text_uses;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use aerodb_sql::{SqlResult, TableDefinition};
use serde_json::{Map, Value};

pub(crate) use deferral::has_definitions;

use super::data_statements::list_write_targets;
use super::reader::DefinitionReader;
use super::script::{ScriptStatement, StatementKind, find_block_body, shift_error};
use crate::syntax::cursor::{START, advance_position};
use crate::syntax::tokens::{TokenCursor, tokenize};
use crate::system_catalog::uses_catalog;
use deferral::{DividedBlock, KnownFunctions, divide_block};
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
    /// The tables that the file has written to so far, whose earlier rows predict nothing.
    pub written_tables: BTreeSet<String>,
    /// Without one, tables are taken for empty.
    pub sampler: Option<Arc<RowSampler>>,
}

impl DefinitionReader {
    /// Applies the body of a `DO` block outside a migration, where it must not need rows.
    pub(super) fn apply_block(&mut self, body: &str) -> SqlResult<()> {
        BlockHost::new(self, None).run_body(body)
    }

    /// Applies a statement of a migration. If the planner has to run it, returns the plain
    /// statements that replace it.
    pub(crate) fn expand_statement(
        &mut self,
        statement: &ScriptStatement<'_>,
        context: &mut BlockContext,
    ) -> SqlResult<Option<Vec<String>>> {
        let text = statement.text;
        let is_planned = |range: &Range<usize>| {
            let body = &text[range.clone()];
            statement.kind == StatementKind::Definition
                || self.list_known_functions(body).calls_defining(TokenCursor(&tokenize(body)))
        };
        if let Some(range) = find_block_body(text).filter(is_planned) {
            let (origin, mut host) = (
                advance_position(START, &text[..range.start]),
                BlockHost::new(self, Some(context)),
            );
            host.run_body(&text[range]).map_err(|error| shift_error(error, origin))?;
            return Ok(Some(host.effects));
        }
        if statement.kind == StatementKind::Definition {
            return self.apply(text).map(|()| None);
        }
        let tokens = tokenize(text);
        let (tokens, functions) = (TokenCursor(&tokens), self.list_known_functions(text));
        let calls_defining = functions.calls_defining(tokens);
        if !calls_defining && !uses_catalog(tokens) {
            context.written_tables.extend(list_write_targets(text));
            return Ok(None);
        }
        let mut host = BlockHost::new(self, Some(context));
        // Nobody sees the result of a query that only lists definitions.
        if !tokens.starts_with("select") || functions.calls_any(tokens) {
            let body = format!("begin execute {}; end", statements::quote_text(text));
            host.run_divided(DividedBlock { body, parts: Vec::new() })?;
        }
        Ok(Some(host.effects))
    }

    /// The functions that `sql` may call.
    fn list_known_functions(&mut self, sql: &str) -> KnownFunctions {
        self.collect_routines();
        let (mut known, tokens) = (KnownFunctions::default(), tokenize(sql));
        if TokenCursor(&tokens).calls().next().is_none() {
            return known;
        }
        for function in &self.model.functions {
            let head = tokenize(function.source.split_inclusive('(').next().unwrap_or_default());
            let Some(called) = TokenCursor(&head).calls().last() else { continue };
            if tokens.iter().any(|it| it.name() == Some(called.name.as_str()))
                && is_defining(&function.source)
            {
                known.defining.insert(called.name.clone());
            }
            known.all.insert(called.name);
        }
        known
    }

    fn divide_block(&mut self, body: &str) -> SqlResult<DividedBlock> {
        self.spend(self.model.functions.len() + body.len() / 64)?;
        divide_block(body, &self.list_known_functions(body))
    }
}

/// Whether a `CREATE FUNCTION` statement has a body that executes definitions.
pub(crate) fn is_defining(source: &str) -> bool {
    TokenCursor(&tokenize(source)).literals().any(|it| has_definitions(TokenCursor(&tokenize(it))))
}

/// Whether a statement that a block has left verifies what the block assumed about rows.
pub(crate) fn assumes_rows(statement: &str) -> bool {
    statement.contains(host::WRONG_ASSUMPTION)
}
