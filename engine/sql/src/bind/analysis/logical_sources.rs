//! Binds a policy condition or the body of a function as a [`LogicalSource`]: its unoptimized
//! query, and the tables, columns, functions and settings that it uses.
//!
//! The two public methods return no error. SQL that does not bind becomes [`OpaqueQuery::Unbound`],
//! and the caller decides what that means for the policy.
//!
//! Earlier releases accepted policies with mismatched types. [`TypeRules::Lenient`] keeps them
//! working: the binder then *relaxes* a comparison or call that would be a type error, with the
//! methods at the end of this file.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::logical_form::LogicalConverter;
use crate::base::{FullName, SqlResult, contain_panics};
use crate::bind::definitions::recorder::{NameRecorder, RecordedSource};
use crate::bind::expr::casts::convert;
use crate::bind::{QueryBinder, QueryOutput};
use crate::catalog::names::{BoundNames, CatalogObject, NameForm, NameTarget};
use crate::catalog::{SqlCatalog, SqlFunction};
use crate::plan::logical::{LogicalQuery, LogicalSource, OpaqueQuery, SourceUses, TypeRules};
use crate::plan::patterns::is_call_of;
use crate::plan::{BoundExpr, ByIdentity, CallInputs, ExprKind, PlanNode};
use crate::syntax::commands::definitions::parse_standalone;
use crate::syntax::program::{ProgramStatement, QueryId, RowCommand, StatementKind};
use crate::syntax::tokens::{tokenize, with_parser_stack};
use crate::syntax::tree::CallSyntax;
use crate::value::{SqlType, SqlValue};

/// The ID of the query that [`parse_standalone`] makes of a condition.
const CONDITION_QUERY: QueryId = 0;

impl SqlCatalog {
    /// Binds a condition on the rows of `table`.
    pub fn bind_logical_condition(
        &self,
        table: &FullName,
        source: &str,
        rules: TypeRules,
    ) -> LogicalSource {
        let bound = contain_panics(|| {
            let program = with_parser_stack(|| parse_standalone(&tokenize(source)?, &[]))?;
            let mut binder = QueryBinder::new(self, None, &program, &[]);
            binder.start_logical(rules);
            binder.enter_own_table(table)?;
            let enclosing_function = None;
            Ok(binder.bind_logical(CONDITION_QUERY, enclosing_function))
        });
        bound.unwrap_or_else(|_| LogicalSource {
            query: Err(OpaqueQuery::Unbound),
            uses: SourceUses::default(),
            search_path: None,
        })
    }

    /// Binds the body of `function` for a call under the search path `caller_path`. Returns `None`
    /// unless a call only returns the result of one query. The caller must account for privileges,
    /// `SECURITY DEFINER` and `STRICT`.
    pub fn bind_logical_body(
        &self,
        function: &SqlFunction,
        caller_path: Option<&[String]>,
        rules: TypeRules,
    ) -> Option<LogicalSource> {
        let syntax = &function.syntax;
        let program = &syntax.program;
        let id = find_only_query(&program.body)?;
        let mut types = syntax.parameters.iter().map(|it| &it.declared).chain(&syntax.returns);
        // A call of these functions does more than run the query: it resolves polymorphic types,
        // switches the time zone, or checks the constraints of a domain.
        if function.is_polymorphic
            || syntax.options.zone.as_ref().is_some_and(|zone| !zone.is_utc())
            || types.any(|declared| self.find_domain(declared, None).is_some())
        {
            return None;
        }
        // A SQL-standard body was resolved at its definition, so it ignores the caller's path.
        let inherited_path = if program.is_resolved_early { None } else { caller_path };
        let path = syntax.options.search_path.as_deref().or(inherited_path);
        let bound = contain_panics(|| {
            let prepared = self.prepare_program(program, &function.parameter_types, path)?;
            let mut binder = QueryBinder::new(self, path, program, &prepared.variable_types);
            binder.start_logical(rules);
            Ok(binder.bind_logical(id, Some(function)))
        });
        bound.ok()
    }

    /// Lists the relations, columns and functions in `names`. Columns count only if they belong to
    /// a `FROM` item numbered `first_item` or higher, which excludes the policy's own row.
    fn list_uses(&self, mut names: BoundNames, first_item: usize) -> SourceUses {
        let mut uses = SourceUses::default();
        names.uses.sort_by_key(|used| used.position);
        for used in &names.uses {
            // A `FROM` item is recorded as `Qualified` if it has an alias. The other forms only
            // mention a relation without reading it, as `t` in `t.id` does.
            let is_from_item = matches!(used.form, NameForm::Qualified | NameForm::Unaliased);
            match &used.object {
                Some(CatalogObject::Relation(key)) if is_from_item => {
                    uses.relations.entry(key.clone()).or_default();
                }
                Some(object @ CatalogObject::Function { key, .. }) => {
                    let mut overloads = self.list_overloads(&key.schema, &key.name).iter();
                    let called = overloads.find(|it| self.identify_function(it) == *object);
                    uses.functions.extend(called.cloned());
                }
                _ => {}
            }
        }
        for used in &names.uses {
            if let Some(CatalogObject::Column { relation, name }) = &used.object
                && matches!(used.target, NameTarget::Item(item) if item >= first_item)
                && let Some(columns) = uses.relations.get_mut(relation)
            {
                columns.insert(name.clone());
            }
        }
        let calls = names.other_calls.iter().map(|FullName { name, .. }| name);
        uses.unknown_calls = calls.filter(|name| names.lacks(name)).cloned().collect();
        uses
    }
}

/// The query whose result `body` returns, if it does nothing else.
fn find_only_query(body: &[ProgramStatement]) -> Option<QueryId> {
    let [statement] = body else { return None };
    match &statement.kind {
        StatementKind::Block(block) if block.variables.is_empty() && block.handlers.is_empty() => {
            find_only_query(&block.body)
        }
        StatementKind::Return(id) => *id,
        StatementKind::ReturnQuery(RowCommand::Static(id)) => Some(*id),
        _ => None,
    }
}

/// The constant arguments of `current_setting` in `plan`.
fn list_settings(plan: &PlanNode) -> BTreeSet<String> {
    let mut settings = BTreeSet::new();
    // Expressions can share a subquery. The number of its result buffer identifies it.
    let mut visited_subqueries = BTreeSet::new();
    let mut plans = vec![plan];
    while let Some(plan) = plans.pop() {
        plans.extend(plan.list_inputs());
        let mut exprs = plan.list_exprs();
        while let Some(expr) = exprs.pop() {
            exprs.extend(&expr.operands);
            if let ExprKind::Subquery(subquery) = &expr.kind
                && visited_subqueries.insert(subquery.0.buffer)
            {
                plans.push(&subquery.0.plan);
            } else if is_call_of(expr, "current_setting")
                && let ExprKind::Constant(SqlValue::Text(name)) = &expr.operands[0].kind
            {
                settings.insert(name.to_string());
            }
        }
    }
    settings
}

impl QueryBinder<'_> {
    /// Makes the binder record names, and leave subqueries unoptimized.
    fn start_logical(&mut self, rules: TypeRules) {
        self.logical_rules = Some(rules);
        // As a stored `Expression`, an ambiguous call resolves to the overload that needs no
        // default, which older policies rely on. In a `Routine`, it fails as it would at run time.
        self.recorder = Some(NameRecorder::new(match rules {
            TypeRules::Strict => RecordedSource::Routine,
            TypeRules::Lenient => RecordedSource::Expression,
        }));
    }

    /// Binds the query `id`, which is the body of `function` or else a condition.
    fn bind_logical(&mut self, id: QueryId, function: Option<&SqlFunction>) -> LogicalSource {
        let program = self.program;
        let (syntax, variable_scope) = &program.queries[id];
        self.variable_scope = *variable_scope;
        // `FROM` items are numbered in binding order. A condition starts with one scope, whose only
        // item is the policy's table. A function starts with no scope and no item.
        let outer_item_count = self.scopes.len();
        let can_write = false;
        let bound = self.bind_statement(syntax, can_write);
        let names = self.finish_recording();
        // The recorder continues after an unknown name, with a null in its place.
        let is_resolved =
            !names.uses.iter().any(|used| matches!(used.target, NameTarget::Unresolved(_)));
        let mut uses = self.catalog.list_uses(names, outer_item_count);
        if !program.is_resolved_early {
            uses.called_schemas = std::mem::take(&mut self.called_schemas);
        }
        // The binder allocates a buffer for each subquery.
        let has_bound_subquery = self.buffer_count > 0;
        uses.has_subquery = has_bound_subquery || !uses.relations.is_empty();

        let query = match &bound {
            Ok(bound) if is_resolved => self.build_logical_query(bound, function),
            _ => Err(OpaqueQuery::Unbound),
        };
        if let Ok(bound) = &bound {
            uses.settings = list_settings(&bound.plan);
        }
        LogicalSource { query, uses, search_path: self.path.map(<[String]>::to_vec) }
    }

    /// Converts the body of `function`, or else a condition. It must have exactly one column.
    fn build_logical_query(
        &self,
        bound: &QueryOutput,
        function: Option<&SqlFunction>,
    ) -> Result<LogicalQuery, OpaqueQuery> {
        let [(_, column)] = &bound.columns[..] else { return Err(OpaqueQuery::Unbound) };
        // A function's result may be cast to its type, but a condition must already be boolean.
        if function.is_none() && !matches!(column.result, SqlType::Bool | SqlType::Unknown) {
            return Err(OpaqueQuery::Unbound);
        }
        let result_type = function.map_or(SqlType::Bool, |function| function.result.clone());
        let output = convert(column.clone(), &result_type).map_err(|_| OpaqueQuery::Unbound)?;

        let inputs = function.map(|function| function.inputs.as_slice()).unwrap_or_default();
        let mut converter = LogicalConverter::new(&self.field_uses.tables, inputs);
        let mut query = converter.convert_query(&bound.plan, Some(&output))?;
        // A function that does not return a set returns only the first row of its query.
        query.is_limited |= function.is_some_and(|function| !function.returns_set());
        Ok(query)
    }

    pub(in crate::bind) fn is_lenient(&self) -> bool {
        self.logical_rules == Some(TypeRules::Lenient)
    }

    /// Under [`TypeRules::Lenient`], casts compared values to `text` if they have no common type.
    pub(in crate::bind) fn relax_operands(
        &self,
        operands: Vec<BoundExpr>,
    ) -> SqlResult<Vec<BoundExpr>> {
        if !self.is_lenient() || SqlType::unify(operands.iter().map(|it| &it.result)).is_some() {
            return Ok(operands);
        }
        operands.into_iter().map(|operand| convert(operand, &SqlType::Text)).collect()
    }

    /// The function that [`TypeRules::Lenient`] chooses for a call that matches no overload.
    pub(in crate::bind) fn find_relaxed_function(
        &self,
        call: &CallSyntax,
    ) -> Option<Arc<SqlFunction>> {
        if !self.is_lenient() || !call.argument_names.is_empty() {
            return None;
        }
        let mut overloads = self.catalog.find_functions(&call.name, self.path);
        overloads.retain(|function| function.inputs.len() == call.arguments.len());
        if let [only] = overloads[..] { Some(only.clone()) } else { None }
    }

    /// Binds a call of the function that [`Self::find_relaxed_function`] chose. Only constant
    /// arguments are cast to the types of its inputs.
    pub(in crate::bind) fn bind_relaxed_call(
        &mut self,
        call: &CallSyntax,
        function: &Arc<SqlFunction>,
        arguments: Vec<BoundExpr>,
    ) -> SqlResult<BoundExpr> {
        let object = self.catalog.identify_function(function);
        self.note_object(object, NameForm::Qualified, call.position);
        let mut operands = Vec::new();
        for (argument, (_, input_type, _)) in arguments.into_iter().zip(function.inputs()) {
            let is_constant = matches!(argument.kind, ExprKind::Constant(_));
            operands.push(if is_constant { convert(argument, input_type)? } else { argument });
        }
        // The call supplies every input in order, so none takes its default.
        let inputs = CallInputs::new((0..operands.len()).collect());
        let kind = ExprKind::Call(ByIdentity(function.clone()), inputs);
        Ok(BoundExpr::new(kind, operands, function.result.clone()))
    }
}
