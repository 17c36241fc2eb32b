//! [`DefinitionHost`], the host capability for DDL in `DO` blocks, and its fallback for the hosts
//! that implement `WithoutDefinitions`.

use crate::base::SqlResult;
use crate::plan::host::QueryResult;
use crate::syntax::program::ProgramSyntax;
use crate::value::{DeclaredType, SqlType, SqlValue};

/// Runs the statements of `DO` blocks that contain DDL. Such a block is *delegated*: the
/// interpreter follows its control flow, and passes each statement and expression to the host.
pub trait DefinitionHost {
    /// Runs a statement other than a query or write, such as DDL. It comes from `EXECUTE` or from a
    /// `DO` block in a migration.
    fn apply_definition(&mut self, source: &str) -> SqlResult<()>;

    /// Runs an expression, query or write for [`crate::SqlSession::run_delegated`]. A write
    /// without `RETURNING` has no columns.
    fn run_block_query(&mut self, query: &BlockQuery<'_>) -> SqlResult<QueryResult>;

    /// Whether the running code never uses `pg_sequences.last_value`. A host without sequence
    /// values can then still run `SELECT *` on that view.
    fn ignores_last_values(&self) -> bool;
}

/// A host that refuses DDL.
pub trait WithoutDefinitions {}

impl<Host: WithoutDefinitions> DefinitionHost for Host {
    fn apply_definition(&mut self, source: &str) -> SqlResult<()> {
        let verb = source.split_whitespace().next().unwrap_or_default().to_uppercase();
        refuse!(format!("EXECUTE of {verb} in a function"), "Run the statement in a migration.")
    }

    fn run_block_query(&mut self, _: &BlockQuery<'_>) -> SqlResult<QueryResult> {
        refuse!("a DO block with definitions", "Run it in a migration.")
    }

    fn ignores_last_values(&self) -> bool {
        false
    }
}

/// The source of a query or write, with the variables that it can read. It comes from a delegated
/// block or from `EXECUTE`.
#[derive(Clone, Copy, Debug)]
pub struct BlockQuery<'q> {
    pub(crate) source: &'q str,
    /// The block, and the index of its innermost visible variable. `None` for `EXECUTE`, where
    /// `values` are the parameters `$1`, `$2`, etc.
    pub(crate) scope: Option<(&'q ProgramSyntax, Option<usize>)>,
    pub(crate) values: &'q [SqlValue],
    pub(crate) types: &'q [SqlType],
    /// The declared types of the parameters of `EXECUTE`.
    pub(crate) declared: &'q [DeclaredType],
}

impl BlockQuery<'_> {
    /// The statement without `INTO` and comments. An expression is preceded by `SELECT`.
    pub fn source(&self) -> &str {
        self.source
    }

    /// The visible variables, innermost first, or the unnamed parameters of `EXECUTE` in order.
    pub fn variables(&self) -> Vec<(&str, &SqlValue, &SqlType)> {
        let Some((program, scope)) = self.scope else {
            return self.values.iter().zip(self.types).map(|(value, it)| ("", value, it)).collect();
        };
        std::iter::successors(scope, |&slot| program.variables[slot].previous)
            .map(|slot| (&*program.variables[slot].name, &self.values[slot], &self.types[slot]))
            .collect()
    }
}
