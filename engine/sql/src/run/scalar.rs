//! Evaluates a SQL expression of a single parameter, without a catalog, caller or data. The
//! engine's document filters use it to compare typed columns as SQL does.

use std::sync::LazyLock;

use super::QueryFrame;
use crate::bind::bind_query;
use crate::plan::{BoundExpr, PlanNode};
use crate::syntax::definitions::TopLevelSyntax;
use crate::{
    FieldUse, ScanPage, ScanRequest, SqlCaller, SqlCatalog, SqlHost, SqlLimits, SqlMeter,
    SqlResult, SqlSession, SqlStatement, SqlType, SqlValue, contain_panics,
};

static EMPTY_CATALOG: LazyLock<SqlCatalog> = LazyLock::new(|| {
    let mut catalog = SqlCatalog::default();
    catalog.set_postgres_rules(true);
    catalog
});

/// A bound expression of the parameter `$1`.
#[derive(Debug)]
pub struct ScalarExpression(BoundExpr);

impl ScalarExpression {
    /// The built-in type with this name.
    pub fn parse_type(name: &str) -> SqlResult<SqlType> {
        EMPTY_CATALOG.parse_type(name)
    }

    /// Binds `source` for a parameter of type `input`. The source must be generated, and call only
    /// immutable built-in functions.
    pub fn bind(source: &str, input: &SqlType) -> SqlResult<Self> {
        let statement = SqlStatement::parse(&format!("select {source}"))?;
        contain_panics(|| {
            if let TopLevelSyntax::Query(program) = &statement.0 {
                let types = vec![input.clone(); program.variables.len()];
                let query = bind_query(&EMPTY_CATALOG, None, program, 0, &types).0?;
                if let (PlanNode::Unit, [expr]) = (&query.plan, &query.outputs[..]) {
                    return Ok(Self(expr.clone()));
                }
            }
            bail!("42601", "expected one expression")
        })
    }

    /// The result for `input`, within `steps_max` steps.
    pub fn evaluate(&self, input: &SqlValue, steps_max: u64) -> SqlResult<SqlValue> {
        let mut host = EmptyHost(SqlCaller::default());
        let limits = SqlLimits { steps_max, ..SqlLimits::READING };
        let mut frame =
            QueryFrame { variables: std::slice::from_ref(input), ..QueryFrame::default() };
        let mut session = SqlSession::new(&EMPTY_CATALOG, &mut host, limits);
        contain_panics(|| session.eval(&mut frame, &self.0))
    }
}

/// Immutable functions never ask their host for anything.
struct EmptyHost(SqlCaller);

impl SqlHost for EmptyHost {
    fn now_micros(&self) -> i64 {
        unreachable!("a scalar expression read the clock")
    }

    fn fill_random(&mut self, _: &mut [u8]) {
        unreachable!("a scalar expression used random values")
    }

    fn caller(&self) -> &SqlCaller {
        &self.0
    }

    fn authorize_definer(&self) -> SqlResult<()> {
        bail!("XX000", "a scalar expression called a definer function")
    }

    fn authorize_fields(&self, _: &[FieldUse]) -> SqlResult<()> {
        bail!("XX000", "a scalar expression read a column")
    }

    fn set_definer(&mut self, _: bool) {}

    fn scan(&mut self, _: &ScanRequest<'_>, _: &mut SqlMeter) -> SqlResult<ScanPage> {
        bail!("XX000", "a scalar expression read a table")
    }
}
