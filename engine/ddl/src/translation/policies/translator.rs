//! [`FilterTranslator`], which turns a SQL condition into a native filter. The condition is already
//! bound, so its names, overloads and casts are resolved.
//!
//! This file has the translator's state and the inlining of functions: a filter cannot call
//! `is_member(team_id)`, so the function's query is translated in place of the call. The sibling
//! modules add the methods for each kind of expression.

use std::rc::Rc;
use std::sync::Arc;

use aerodb_sql::SqlFunction;
use aerodb_sql::plan::logical::{LogicalExpr, LogicalSource, OWN_TABLE, OpaqueQuery, SubqueryUse};

use super::USE_DUMP;
use super::facts::{CallerClass, DatabaseFacts, FilterObstacle};
use super::formula::Formula;
use super::values::FilterValue;
use crate::translation::layout::TableLayout;

/// The maximum depth to which function calls and the policies of other tables are followed.
pub(super) const DEPTH_MAX: usize = 4;

/// What a filter is for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum FilterUse {
    /// A policy whose filter must admit the same rows as SQL. If there is no such filter, the SQL
    /// interpreter evaluates the condition instead.
    Exact,
    /// A policy of a collection that has no SQL definition, as `aerodb move` can create. There is
    /// no interpreter to fall back on, so the filter may admit fewer rows than SQL.
    Fallback,
    /// A partial index, whose filter has no variables.
    Index,
}

/// A table that the current condition or function body reads.
#[derive(Clone, Copy)]
pub(super) struct TableRow<'s> {
    /// The ID by which the bound expressions refer to the table.
    pub(super) id: usize,
    /// The policy's own row is 0, and each nested lookup takes the next number.
    pub(super) number: usize,
    pub(super) table: &'s TableLayout,
}

/// The context of one expression. Each subquery and inlined function gets a modified copy.
#[derive(Clone)]
pub(super) struct FilterTranslator<'s> {
    pub(super) facts: &'s DatabaseFacts<'s>,
    pub(super) caller: &'s CallerClass,
    pub(super) usage: FilterUse,
    /// Whether JSON and arrays are tested for null with `$typed`, which only SQL `NULL` passes.
    pub(super) has_typed_null_tests: bool,
    /// Whether the interpreter can evaluate the condition if it has no filter.
    pub(super) has_predicate_form: bool,
    /// The tables whose columns are in scope.
    pub(super) rows: Vec<TableRow<'s>>,
    /// The number of the row that the filter tests.
    pub(super) tested_row: usize,
    /// The highest number of a row so far.
    pub(super) last_row: usize,
    /// The arguments of the inlined function.
    pub(super) arguments: Vec<FilterValue>,
    pub(super) search_path: Option<Vec<String>>,
    /// Inside a `SECURITY DEFINER` function, no policies or privileges apply.
    pub(super) is_definer: bool,
    /// Whether this is inside `NOT EXISTS` or `NOT IN`, where a filter that matches too few rows
    /// would grant too much access.
    pub(super) is_negated: bool,
    /// The number of enclosing functions and policies.
    pub(super) depth: usize,
}

/// The body of a called function, with the translator for it.
pub(super) struct InlinedCall<'s> {
    pub(super) translator: FilterTranslator<'s>,
    pub(super) body: Rc<LogicalSource>,
}

impl<'s> FilterTranslator<'s> {
    pub(super) fn new(
        facts: &'s DatabaseFacts<'s>,
        caller: &'s CallerClass,
        usage: FilterUse,
    ) -> Self {
        Self {
            facts,
            caller,
            usage,
            has_typed_null_tests: false,
            has_predicate_form: usage == FilterUse::Exact,
            rows: Vec::new(),
            tested_row: 0,
            last_row: 0,
            arguments: Vec::new(),
            search_path: None,
            is_definer: false,
            is_negated: false,
            depth: 0,
        }
    }

    pub(super) fn is_exact(&self) -> bool {
        self.usage == FilterUse::Exact
    }

    /// Translates `source`, a SQL condition on a row of `table`.
    pub(super) fn translate(
        &self,
        table: &'s TableLayout,
        source: &str,
    ) -> Result<Formula, FilterObstacle> {
        let bound = self.facts.bind_condition(table, source);
        if let Some(name) = bound.uses.unknown_calls.first() {
            self.require_known(name)?;
            return Err(FilterObstacle::NOT_INLINED);
        }
        let condition = bound.query.as_ref().ok().and_then(|query| query.as_value());
        let translator = Self {
            rows: vec![TableRow { id: OWN_TABLE, number: self.tested_row, table }],
            arguments: Vec::new(),
            search_path: None,
            ..self.clone()
        };
        translator.decide(condition.ok_or(FilterObstacle::NO_EQUIVALENT)?, true)
    }

    /// Fails if a definition of `function` could not be read, so that its body is uncertain.
    fn require_known(&self, function: &str) -> Result<(), FilterObstacle> {
        if self.facts.list_unknown_routines(function).is_empty() {
            return Ok(());
        }
        Err(FilterObstacle::new("a statement that was skipped may replace this function")
            .advise(USE_DUMP))
    }

    /// Returns the body of `function`, with a translator in which its parameters are `arguments`.
    pub(super) fn inline(
        &self,
        function: &Arc<SqlFunction>,
        arguments: &[LogicalExpr],
    ) -> Result<InlinedCall<'s>, FilterObstacle> {
        self.facts.spend(1)?;
        self.require_known(function.name().1)?;
        // Such a function runs under the grants and policies of its owner.
        let has_custom_owner = function.acting_role().is_some();
        if self.depth >= DEPTH_MAX || has_custom_owner {
            return Err(FilterObstacle::NOT_INLINED);
        }
        let body = self.facts.bind_body(function, self.search_path.as_deref());
        let body = body.ok_or(FilterObstacle::NOT_INLINED)?;
        let role = self.caller.role();
        if !self.is_definer && !self.facts.may_call(function, role) {
            return Err(FilterObstacle::new(
                "these callers may not execute a function that it calls",
            ));
        }
        // The interpreter raises the error of a body that names a schema without `USAGE`.
        let is_definer = self.is_definer || function.is_definer();
        let mut schemas = body.uses.called_schemas.iter();
        let lacks_usage = schemas.any(|schema| !self.facts.may_use_schema(schema, role));
        if lacks_usage && !is_definer && self.facts.has_interpreter() {
            return Err(FilterObstacle::NOT_INLINED);
        }
        let arguments = self.read_values(arguments)?;
        // A `STRICT` function returns null for a null argument, whatever its body says.
        if self.is_exact() && function.is_strict() && arguments.iter().any(FilterValue::may_be_null)
        {
            return Err(FilterObstacle::NOT_INLINED);
        }
        let translator = Self {
            rows: Vec::new(),
            arguments,
            search_path: body.search_path.clone(),
            is_definer,
            depth: self.depth + 1,
            ..*self
        };
        Ok(InlinedCall { translator, body })
    }
}

impl From<&OpaqueQuery> for FilterObstacle {
    fn from(cause: &OpaqueQuery) -> Self {
        match cause {
            OpaqueQuery::Unbound => Self::NO_EQUIVALENT,
            OpaqueQuery::Computed => Self::new(
                "the subquery selects a function call, which can return a result even when no row \
                 matches",
            ),
            OpaqueQuery::Sliced => {
                Self::new("a policy cannot determine which of several rows the subquery selects")
            }
            OpaqueQuery::Complex => Self::COMPLEX_LOOKUP,
        }
    }
}

/// `expr` without enclosing subqueries of the form `(SELECT value)`.
pub(super) fn unwrap_value(mut expr: &LogicalExpr) -> &LogicalExpr {
    while let LogicalExpr::Subquery(SubqueryUse::Scalar, query) = expr
        && let Ok(query) = &**query
        && let Some(value) = query.as_value()
    {
        expr = value;
    }
    expr
}
