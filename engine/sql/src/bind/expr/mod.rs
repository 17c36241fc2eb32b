//! Binds expressions: resolves the type of each [`SyntaxExpr`], inserts implicit casts, and returns
//! a [`BoundExpr`]. Overloaded functions and operators are resolved in `call`.

pub(super) mod aggregate;
pub(super) mod call;
pub(super) mod casts;
pub(super) mod collations;
pub(super) mod comparisons;
mod defined_aggregates;
pub(super) mod name_order;
pub(super) mod operators;
pub(super) mod overload_variants;
pub(super) mod overloads;
pub(super) mod parts;
pub(super) mod pending_calls;
pub(crate) mod polymorphic;
pub(super) mod sql_json;
pub(super) mod type_names;
pub(super) mod untyped_parameters;

use super::{QueryBinder, describe_columns, read_member};
use crate::base::limits::with_stack;
use crate::base::{SqlResult, sqlstate};
use crate::catalog::expand_search_path;
use crate::catalog::names::{NameForm, NameTarget};
use crate::plan::*;
use crate::syntax::rewrite::ALL_FIELDS;
use crate::syntax::tree::{COLLATE_OPERATOR, QuerySyntax, SubqueryKind, SyntaxExpr, TypeSyntax};
use crate::value::datetime::relative_times::has_relative_word;
use crate::value::types::TypeCategory;
use crate::value::{RowType, SqlType, SqlValue, StringType, UNDECLARED_FIELDS};
use casts::{assign, convert, unify};
use collations::{StringTest, encode_collated};
use comparisons::{bind_in_list, choose_comparison, compare, fold_long_list};
use name_order::{truncate_branch, truncate_compared};
use type_names::{is_type_of, unify_declared};

/// Binds `(row).name`. A schemaless row falls back to its undeclared fields.
pub(super) fn read_field(row: BoundExpr, name: &str) -> SqlResult<BoundExpr> {
    let row_type = match &row.result {
        SqlType::Row(row_type) => row_type.clone(),
        SqlType::Dynamic => return Ok(read_member(row, name)),
        SqlType::Record => bail!(
            sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
            "the record has no field \"{name}\": it is not assigned yet, or its type is unknown"
        ),
        other => bail!(
            sqlstate::WRONG_OBJECT_TYPE,
            "column notation .{name} applied to type {other}, which is not a composite type"
        ),
    };
    let read = |at: usize| {
        BoundExpr::new(ExprKind::Field(at), vec![row], row_type.fields[at].1.clone())
            .declared_as(row_type.declared[at].clone())
    };
    match (row_type.find_identifier(name), row_type.find(UNDECLARED_FIELDS)) {
        (Some(at), _) => Ok(read(at)),
        (None, Some(rest)) => super::read_undeclared(read(rest), name),
        (None, None) => bail!(sqlstate::UNDEFINED_COLUMN, "the record has no field \"{name}\""),
    }
}

pub(super) fn build_row(fields: Vec<BoundExpr>) -> SqlResult<BoundExpr> {
    let names = (1..).map(|number| format!("f{number}"));
    let declared: Vec<_> = fields.iter().map(|field| field.declared.clone()).collect();
    let types = fields.iter().map(|field| field.result.clone());
    let row_type = RowType::with_declared(names.zip(types).collect(), &declared)?;
    Ok(BoundExpr::new(ExprKind::Row(row_type.clone()), fields, SqlType::Row(row_type)))
}

/// Builds an expression that uses `subject` several times but evaluates it once.
pub(super) fn evaluate_once(
    subject: BoundExpr,
    build: impl FnOnce(BoundExpr) -> SqlResult<BoundExpr>,
) -> SqlResult<BoundExpr> {
    if matches!(subject.kind, ExprKind::Constant(_) | ExprKind::Slot(_) | ExprKind::Variable(_)) {
        return build(subject);
    }
    let placeholder = BoundExpr::new(ExprKind::Subject, Vec::new(), subject.result.clone());
    let body = build(placeholder.declared_as(subject.declared.clone()))?;
    let result = body.result.clone();
    let declared = body.declared.clone();
    Ok(BoundExpr::new(ExprKind::Let, vec![subject, body], result).declared_as(declared))
}

/// Removes the volatile outputs of a plain query under `EXISTS`, which PostgreSQL never evaluates.
fn drop_volatile_outputs(plan: &mut PlanNode) {
    match plan {
        PlanNode::Limit { input, offset: None, .. } => drop_volatile_outputs(input),
        PlanNode::Sort(sort) => drop_volatile_outputs(&mut sort.input),
        PlanNode::Project(input, outputs, _) => {
            let PlanNode::Filter(rows, _) = &**input else { return };
            if !matches!(**rows, PlanNode::Aggregate { .. }) {
                for output in outputs.iter_mut().filter(|it| it.is_volatile() && !it.locks_row()) {
                    *output = BoundExpr::constant(SqlValue::Null, output.result.clone());
                }
            }
        }
        _ => {}
    }
}

pub(super) fn combine(kind: ExprKind, operands: Vec<BoundExpr>) -> BoundExpr {
    BoundExpr::new(kind, operands, SqlType::Bool)
}

/// Gives the integers in the comparisons of an `IN` or `BETWEEN` their written types again.
fn restore_test_widths(
    test: &mut BoundExpr,
    subject: &SqlType,
    others: &mut dyn Iterator<Item = &SqlType>,
) {
    match test.kind {
        ExprKind::And | ExprKind::Or | ExprKind::Let => {
            for operand in test.operands.iter_mut().filter(|it| it.result == SqlType::Bool) {
                restore_test_widths(operand, subject, others);
            }
        }
        ExprKind::Compare(_) => {
            test.operands[0].result = subject.clone();
            if let Some(other) = others.next() {
                test.operands[1].result = other.clone();
            }
        }
        ExprKind::Quantified { .. } => {
            test.operands[0].result = subject.clone();
            for (item, written) in test.operands[1].operands.iter_mut().zip(others) {
                item.result = written.clone();
            }
        }
        _ => {}
    }
}

impl QueryBinder<'_> {
    pub(super) fn bind_expr(&mut self, expr: &SyntaxExpr) -> SqlResult<BoundExpr> {
        self.infer_cast_names(expr);
        self.count_nodes(1)?;
        let bound = with_stack(|| self.bind_node(expr))?;
        self.complete_type(expr, bound)
    }

    /// Binds one value of `SET (a, b) = row`. The first evaluates the row, and keeps it in a slot.
    fn bind_assigned_field(
        &mut self,
        row: Option<&SyntaxExpr>,
        index: usize,
        count: usize,
    ) -> SqlResult<BoundExpr> {
        let mut source = self.assigned_row.clone();
        if let Some(row) = row {
            let row = self.bind_expr(row)?;
            let slot = self.allocate_slots(1)?;
            let result = row.result.clone();
            self.assigned_row = Some(BoundExpr::slot(slot, result.clone()));
            source = Some(BoundExpr::new(ExprKind::Store(slot), vec![row], result));
        }
        if let Some(source) = source
            && let SqlType::Row(row_type) = source.result.clone()
            && row_type.fields.len() == count
        {
            let result = row_type.fields[index].1.or_text();
            return Ok(BoundExpr::new(ExprKind::Field(index), vec![source], result));
        }
        bail!(sqlstate::SYNTAX_ERROR, "number of columns does not match number of values")
    }

    pub(super) fn bind_all<'e>(
        &mut self,
        exprs: impl IntoIterator<Item = &'e SyntaxExpr>,
    ) -> SqlResult<Vec<BoundExpr>> {
        // `collect` would allocate for at least four expressions, in each row of `VALUES` too.
        let exprs = exprs.into_iter();
        let mut bound = Vec::with_capacity(exprs.size_hint().0);
        for expr in exprs {
            bound.push(self.bind_expr(expr)?);
        }
        Ok(bound)
    }

    /// Binds the fields of a row constructor, in which `row.*` stands for all fields of `row`.
    pub(super) fn bind_row_fields(&mut self, exprs: &[SyntaxExpr]) -> SqlResult<Vec<BoundExpr>> {
        let mut fields = Vec::new();
        for expr in exprs {
            match expr {
                SyntaxExpr::Field(row, name, _) if name == ALL_FIELDS => {
                    for (_, field) in self.spread_row(row)? {
                        self.note_implied(&field);
                        fields.push(self.record_use(field)?);
                    }
                }
                _ => fields.push(self.bind_expr(expr)?),
            }
        }
        Ok(fields)
    }

    pub(super) fn bind_condition(
        &mut self,
        expr: Option<&SyntaxExpr>,
        place: &str,
    ) -> SqlResult<Vec<BoundExpr>> {
        self.bind_all(expr)?
            .into_iter()
            .map(|condition| assign(condition, &SqlType::Bool, place))
            .collect()
    }

    fn bind_node(&mut self, expr: &SyntaxExpr) -> SqlResult<BoundExpr> {
        let catalog = self.catalog;
        if let SyntaxExpr::Cast(_, target) = expr {
            self.note_type(target);
        }
        match expr {
            SyntaxExpr::Constant(value, result, position) => {
                let mut constant = BoundExpr::constant(value.clone(), result.clone());
                // A date literal in a view, check or default is read in UTC, the zone in which it
                // was defined. Mark every string that could be a date with a dummy operand, which
                // `convert` looks for.
                if (self.view.depth > 0 || self.program.is_resolved_early)
                    && let SqlValue::Text(text) = value
                    && (text.contains(char::is_numeric) || has_relative_word(text))
                {
                    constant
                        .operands
                        .push(BoundExpr::constant(SqlValue::text("UTC"), SqlType::Text));
                }
                self.note_literal(&mut constant, *position);
                Ok(constant)
            }
            SyntaxExpr::Name(path, position) => {
                if let Some(oid) = self.bind_trigger_relation(path)? {
                    return Ok(oid);
                }
                let bound = match self.bind_name(path) {
                    Ok(bound) => bound,
                    Err(error) => {
                        let name = path.last().map_or("", String::as_str);
                        return self.skip_unresolved(name, error.at(*position));
                    }
                };
                self.note_name(path, &bound, *position);
                Ok(bound)
            }
            SyntaxExpr::Parameter(number) => match self.program.positional.get(number - 1) {
                Some(&slot) if self.variable_types[slot] != SqlType::Void => {
                    self.note_target(NameTarget::Variable(slot));
                    Ok(self.bind_parameter(slot))
                }
                _ => bail!(sqlstate::UNDEFINED_PARAMETER, "there is no parameter ${number}"),
            },
            SyntaxExpr::Default => {
                bail!(sqlstate::SYNTAX_ERROR, "DEFAULT is not allowed in this context")
            }
            SyntaxExpr::Call(call) => self.bind_call(call).map_err(|error| error.at(call.position)),
            SyntaxExpr::Operator(symbol, operands, position) if symbol == COLLATE_OPERATOR => {
                self.bind_collate(operands).map_err(|error| error.at(*position))
            }
            SyntaxExpr::Operator(symbol, operands, position) => {
                let lists_types = *symbol == "in" && is_type_of(&operands[0]);
                let mut operands = self.bind_all(operands)?;
                if lists_types {
                    self.normalize_type_literals(&mut operands);
                }
                if matches!(symbol.as_str(), "is null" | "is not null") {
                    operands = operands.into_iter().map(untyped_parameters::remove_check).collect();
                }
                self.bind_written_operator(symbol, operands)
                    .or_else(|error| self.skip_unresolved(symbol, error.at(*position)))
            }
            // A cast to a domain casts to its base type, and then checks its constraints.
            SyntaxExpr::Cast(operand, TypeSyntax::Named(name, _))
                if let Some((key, domain)) = expand_search_path(name, self.path)
                    .find_map(|key| catalog.domains.get_key_value(&key)) =>
            {
                let text = |it: &str| BoundExpr::constant(SqlValue::text(it), SqlType::Text);
                let value = self.bind_cast(operand, &domain.field_types[0])?;
                self.call_built_in(
                    "aerodb_guards.check_domain",
                    vec![value, text(&key.schema), text(&key.name)],
                )
            }
            SyntaxExpr::Cast(operand, TypeSyntax::Array(element))
                if let TypeSyntax::Named(name, _) = &**element
                    && let Some((key, domain)) = expand_search_path(name, self.path)
                        .find_map(|key| catalog.domains.get_key_value(&key)) =>
            {
                let text = |it: &str| BoundExpr::constant(SqlValue::text(it), SqlType::Text);
                let array = self.bind_cast(operand, &domain.field_types[0].to_array())?;
                self.call_built_in(
                    "aerodb_guards.check_elements",
                    vec![array, text(&key.schema), text(&key.name)],
                )
            }
            SyntaxExpr::Cast(operand, target) => match catalog.resolve_type(target, self.path) {
                Ok(target) => self.bind_cast(operand, &target),
                Err(error) => {
                    let unresolved = self.skip_unresolved("::", error)?;
                    self.bind_expr(operand)?;
                    Ok(unresolved)
                }
            },
            SyntaxExpr::Case { operand, arms, otherwise } => match operand {
                None => self.bind_case(None, arms, otherwise),
                Some(operand) => {
                    let operand = self.bind_expr(operand)?;
                    let result = operand.result.or_text();
                    evaluate_once(convert(operand, &result)?, |subject| {
                        self.bind_case(Some(&subject), arms, otherwise)
                    })
                }
            },
            SyntaxExpr::Array(items) if items.is_empty() => {
                bail!(sqlstate::INDETERMINATE_DATATYPE, "cannot determine type of empty array")
            }
            SyntaxExpr::Array(items) => {
                let items = self.bind_all(items)?;
                let declared = unify_declared(&items).to_array();
                self.infer_names(&items, declared.string_type());
                let (items, element) = unify(items, "ARRAY")?;
                let items = items.into_iter().map(|it| truncate_branch(it, &declared)).collect();
                // The number of dimensions is not part of the type.
                let result = element.element().unwrap_or(&element).to_array();
                Ok(BoundExpr::new(ExprKind::Array, items, result).declared_as(declared))
            }
            SyntaxExpr::Row(fields) => build_row(self.bind_row_fields(fields)?),
            SyntaxExpr::Field(row, name, position) => {
                let bound_row = self.bind_expr(row)?;
                // `(alias).name` can use the names in the column list of the alias.
                if let (SyntaxExpr::Name(path, _), ExprKind::Case, SqlType::Row(row_type)) =
                    (&**row, &bound_row.kind, &bound_row.result)
                    && row_type.find(name).is_none()
                {
                    return self.bind_name(&[&path[..], std::slice::from_ref(name)].concat());
                }
                let field = read_field(bound_row, name)?;
                self.note_field(&field, NameForm::Word, *position);
                Ok(field)
            }
            SyntaxExpr::Quantified { left, operator, is_all, right } => {
                self.bind_quantified(left, operator, *is_all, right)
            }
            SyntaxExpr::AssignedField { row, index, count } => {
                self.bind_assigned_field(row.as_deref(), *index, *count)
            }
            SyntaxExpr::Subquery(kind, query) => {
                let subquery = self.bind_subquery(*kind, query)?;
                let result = match kind {
                    SubqueryKind::Exists => SqlType::Bool,
                    SubqueryKind::Scalar | SubqueryKind::Row => subquery.output.result.clone(),
                    SubqueryKind::Array | SubqueryKind::Rows => {
                        let output = &subquery.output.result;
                        output.element().unwrap_or(output).to_array()
                    }
                };
                let declared = match kind {
                    SubqueryKind::Array => subquery.output.declared.to_array(),
                    _ => subquery.output.declared.clone(),
                };
                Ok(self.finish_subquery(subquery, result)?.declared_as(declared))
            }
        }
    }

    /// Like [`Self::bind_operator`]. PostgreSQL's operators take integers of different widths
    /// without a cast, so the `id` of `id + total` must not match the grouping key `id::bigint`.
    fn bind_written_operator(
        &mut self,
        symbol: &str,
        operands: Vec<BoundExpr>,
    ) -> SqlResult<BoundExpr> {
        let is_binary = matches!(symbol, "+" | "-" | "*" | "/")
            || ValueComparison::from_symbol(symbol).is_some();
        let keeps_widths = self.pending.aggregates.is_some()
            && (is_binary || matches!(symbol, "in" | "between" | "between symmetric"))
            && operands.iter().all(|it| it.result.is_integer());
        if !keeps_widths {
            return self.bind_operator(symbol, operands);
        }
        let written: Vec<_> = operands.iter().map(|it| it.result.clone()).collect();
        let mut bound = self.bind_operator(symbol, operands)?;
        if !is_binary {
            // `BETWEEN SYMMETRIC` tests its bounds again in reverse order.
            let mut others = written[1..].iter().chain(written[1..].iter().rev());
            restore_test_widths(&mut bound, &written[0], &mut others);
            return Ok(bound);
        }
        for (operand, written_type) in bound.operands.iter_mut().zip(written) {
            if operand.result.is_integer() {
                operand.result = written_type;
            }
        }
        Ok(bound)
    }

    /// Binds `CASE`. The operands are `[condition, value, .., ELSE value]`.
    fn bind_case(
        &mut self,
        subject: Option<&BoundExpr>,
        arms: &[(SyntaxExpr, SyntaxExpr)],
        otherwise: &SyntaxExpr,
    ) -> SqlResult<BoundExpr> {
        let mut results = self.bind_all(arms.iter().map(|arm| &arm.1).chain([otherwise]))?;
        // Among strings, the type of `ELSE` is considered first.
        let shift =
            usize::from(results.iter().all(|it| {
                it.result.is_untyped() || it.result.category().0 == TypeCategory::String
            }));
        results.rotate_right(shift);
        let declared = unify_declared(&results);
        self.infer_names(&results, declared.string_type());
        let (mut results, result) = unify(results, "CASE")?;
        results.rotate_left(shift);
        let mut operands = Vec::new();
        for (index, value) in results.into_iter().enumerate() {
            if let Some((condition, _)) = arms.get(index) {
                let condition = self.bind_expr(condition)?;
                operands.push(match subject {
                    Some(subject) => {
                        self.infer_string_type(&condition, subject.declared.truncating_type());
                        compare("=", subject.clone(), truncate_compared(subject, condition))?
                    }
                    None => assign(condition, &SqlType::Bool, "argument of CASE/WHEN")?,
                });
            }
            operands.push(truncate_branch(value, &declared));
        }
        Ok(BoundExpr::new(ExprKind::Case, operands, result).declared_as(declared))
    }

    pub(super) fn bind_subquery(
        &mut self,
        kind: SubqueryKind,
        query: &QuerySyntax,
    ) -> SqlResult<BoundSubquery> {
        let volatile_before = self.volatile_calls;
        let (mut bound, outer_slots) =
            self.track_outer(|this| this.bind_statement(query, false))?;
        if kind == SubqueryKind::Exists && self.logical_rules.is_none() {
            drop_volatile_outputs(&mut bound.plan);
        }
        let is_volatile = self.volatile_calls > volatile_before && !outer_slots.is_empty();
        let row_type = describe_columns(&bound.columns)?;
        let mut columns: Vec<_> = bound.columns.into_iter().map(|(_, column)| column).collect();
        let output = match kind {
            SubqueryKind::Exists => BoundExpr::constant(SqlValue::Bool(true), SqlType::Bool),
            _ if columns.len() == 1 => {
                BoundExpr { result: row_type.fields[0].1.clone(), ..columns.remove(0) }
            }
            SubqueryKind::Row | SubqueryKind::Rows => build_row(columns)?,
            _ => bail!(sqlstate::SYNTAX_ERROR, "subquery must return only one column"),
        };
        Ok(BoundSubquery {
            kind,
            plan: bound.plan,
            probe: None,
            reuse: SubqueryReuse::Never,
            output,
            outer_slots,
            is_volatile,
            buffer: self.allocate_buffer(),
        })
    }

    pub(super) fn bind_operator(
        &mut self,
        symbol: &str,
        mut operands: Vec<BoundExpr>,
    ) -> SqlResult<BoundExpr> {
        let to_conditions = |operands: Vec<BoundExpr>| -> SqlResult<Vec<_>> {
            operands
                .into_iter()
                .map(|it| {
                    assign(it, &SqlType::Bool, &format!("argument of {}", symbol.to_uppercase()))
                })
                .collect()
        };
        if matches!(symbol, "in" | "between" | "@>" | "<@" | "&&")
            || ValueComparison::from_symbol(symbol).is_some()
        {
            self.check_system_comparison(&operands)?;
            self.resolve_row_versions(symbol, &mut operands)?;
            operands = self.share_name_type(operands)?;
            if !matches!(symbol, "@>" | "<@" | "&&") {
                operands = encode_collated(operands, StringTest::of_operator(symbol))?;
            }
        }
        if matches!(symbol, "<" | "<=" | ">" | ">=" | "between") {
            operands = self.encode_compared_names(operands)?;
        } else if symbol == "in" {
            name_order::add_truncated_literals(&mut operands);
        } else if let Some(test) = self.bind_long_name_equality(symbol, &operands)? {
            return Ok(test);
        }
        match symbol {
            "and" => Ok(combine(ExprKind::And, to_conditions(operands)?)),
            "or" => Ok(combine(ExprKind::Or, to_conditions(operands)?)),
            "not" => Ok(combine(ExprKind::Not, to_conditions(operands)?)),
            "is true" | "is not true" | "is false" | "is not false" | "is unknown"
            | "is not unknown" => {
                let value = if symbol.ends_with("unknown") {
                    SqlValue::Null
                } else {
                    SqlValue::Bool(symbol.ends_with("true"))
                };
                let test = if symbol.contains("not") {
                    "is distinct from"
                } else {
                    "is not distinct from"
                };
                compare(
                    test,
                    to_conditions(operands)?.remove(0),
                    BoundExpr::constant(value, SqlType::Bool),
                )
            }
            // A `name` is an array of characters that starts at 0.
            "[]" if operands[0].result == SqlType::Text
                && operands[0].declared.string_type() == Some(StringType::Name) =>
            {
                let one = BoundExpr::constant(SqlValue::Int(1), SqlType::Int4);
                let index = assign(operands.remove(1), &SqlType::Int4, "a subscript")?;
                let start = self.bind_built_in_operator("+", vec![index, one.clone()])?;
                self.call_built_in("substr", vec![operands.remove(0), start, one])
            }
            "[row]" if operands[0].result.element().is_none() => {
                self.bind_built_in_operator("[]", operands)
            }
            "in" if self.logical_rules.is_some() => bind_in_list(self.relax_operands(operands)?, 1),
            "in" => bind_in_list(operands, 2).map(fold_long_list),
            "between symmetric" => {
                let swapped = [0, 2, 1].map(|at: usize| self.record_use(operands[at].clone()));
                let swapped = swapped.into_iter().collect::<SqlResult<_>>()?;
                let tests = vec![
                    self.bind_operator("between", operands)?,
                    self.bind_operator("between", swapped)?,
                ];
                Ok(combine(ExprKind::Or, tests))
            }
            "between" => {
                let (subject, low, high) =
                    (operands.remove(0), operands.remove(0), operands.remove(0));
                // Choose the comparisons first: `evaluate_once` replaces the subject with a
                // placeholder, which hides that it is a row constructor.
                let [at_least, at_most] = [">=", "<="].map(|it| choose_comparison(it, &subject));
                evaluate_once(subject, |it| {
                    let mut tests = vec![compare(">=", it.clone(), low)?, compare("<=", it, high)?];
                    for (test, comparison) in
                        tests.iter_mut().zip(at_least.into_iter().chain(at_most))
                    {
                        if let ExprKind::Compare(bound) = &mut test.kind {
                            bound.nulls = comparison.nulls;
                        }
                    }
                    Ok(combine(ExprKind::And, tests))
                })
            }
            _ if ValueComparison::from_symbol(symbol).is_some() => {
                let mut operands = self.relax_operands(operands)?;
                compare(symbol, operands.remove(0), operands.remove(0))
            }
            _ => self.bind_built_in_operator(symbol, operands),
        }
    }
}
