//! [`DefinitionHost`], and the behavior of a host that lacks it.

use crate::base::SqlResult;
use crate::plan::host::QueryResult;
use crate::run::program::dynamic::BlockQuery;

/// Runs the `DO` blocks that change definitions.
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
