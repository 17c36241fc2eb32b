//! Binds expressions: resolves the type of each [`SyntaxExpr`], inserts implicit casts, and returns
//! a [`BoundExpr`]. Overloaded functions and operators are resolved in `call`.

use super::name_order::{truncate_branch, truncate_compared, truncate_literal};
use super::type_names::{is_type_of, unify_declared};
use super::{QueryBinder, describe_columns, read_member};
use crate::catalog::expand_search_path;
use crate::limits::with_stack;
use crate::names::{NameForm, NameTarget};
use crate::plan::*;
use crate::syntax::rewrite::ALL_FIELDS;
use crate::syntax::tree::{QuerySyntax, SubqueryKind, SyntaxExpr, TypeSyntax};
use crate::value::relative_times::has_relative_word;
use crate::value::types::{CastContext, TypeCategory};
use crate::value::zone::is_local_literal;
use crate::{
    ObjectClass, RowType, SqlResult, SqlType, SqlValue, StructuredType, UNDECLARED_FIELDS, sqlstate,
};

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

/// Converts `expr` to `target`. The caller has checked that this is allowed.
pub(super) fn convert(mut expr: BoundExpr, target: &SqlType) -> SqlResult<BoundExpr> {
    super::parameters::note_conversion(&mut expr, target);
    let source = expr.result.clone();
    let is_widening = source.is_integer()
        && target.is_integer()
        && source.casts_to(target, CastContext::Implicit);
    if source == *target || source.base() == *target || is_widening {
        expr.result = target.clone();
        return Ok(expr);
    }
    Ok(match (&expr.kind, &source) {
        (ExprKind::Constant(SqlValue::Null), _) => {
            BoundExpr::constant(SqlValue::Null, target.clone())
        }
        // A name is looked up when the statement runs, with the caller's rights.
        (_, SqlType::Unknown | SqlType::Varchar(_)) if target.has_object_names() => {
            let lookup = ExprKind::Cast(SqlType::Text, target.clone());
            BoundExpr::new(lookup, vec![convert(expr, &SqlType::Text)?], target.clone())
        }
        // Resolve `today` when the statement runs. A definition is refused, because PostgreSQL
        // would keep the day of its creation.
        (ExprKind::Constant(SqlValue::Text(text)), SqlType::Unknown)
            if expr.operands.is_empty() && target.is_relative_literal(text) =>
        {
            BoundExpr::new(ExprKind::Cast(source, target.clone()), vec![expr], target.clone())
        }
        (ExprKind::Constant(SqlValue::Text(text)), SqlType::Unknown) => {
            let value = SqlValue::parse(text, target)?;
            // Parse a time without a zone at run time, because sessions in different time zones
            // share a plan. The exception is a literal that `bind_node` has marked as UTC by giving
            // it a dummy operand.
            if expr.operands.is_empty() && is_local_literal(text, target) {
                BoundExpr::new(ExprKind::Cast(source, target.clone()), vec![expr], target.clone())
            } else {
                BoundExpr::constant(value, target.clone())
            }
        }
        _ => BoundExpr::new(ExprKind::Cast(source, target.clone()), vec![expr], target.clone()),
    })
}

/// Like [`convert`], but also casts a row that differs from `target` only in its string types. A
/// comparison must not truncate its fields.
fn convert_declared(expr: BoundExpr, target: &SqlType) -> SqlResult<BoundExpr> {
    if let (SqlType::Row(from), SqlType::Row(to)) = (&expr.result, target)
        && from == to
        && to.truncates_fields_of(from)
    {
        let kind = ExprKind::Cast(expr.result.clone(), target.clone());
        return Ok(BoundExpr::new(kind, vec![expr], target.clone()));
    }
    convert(expr, target)
}

/// Applies an assignment cast to `target`. `place` names the clause or column in the error.
pub(super) fn assign(expr: BoundExpr, target: &SqlType, place: &str) -> SqlResult<BoundExpr> {
    if !expr.result.casts_to(target, CastContext::Assignment) {
        bail!(sqlstate::DATATYPE_MISMATCH, "{place} must be of type {target}, not {}", expr.result);
    }
    convert_declared(expr, target)
}

pub(super) fn unify_types<'t>(
    types: impl IntoIterator<Item = &'t SqlType>,
    place: &str,
) -> SqlResult<SqlType> {
    let types: Vec<_> = types.into_iter().collect();
    // A length or precision is kept if all types have it.
    if let Some(&first) = types.first()
        && types.iter().all(|it| *it == first)
    {
        return Ok(first.or_text());
    }
    // `char` and the other strings convert to each other, so the first of them decides.
    let mut known = types.iter().filter(|it| ***it != SqlType::Unknown).map(|it| it.base());
    if known.next() == Some(SqlType::PADDED)
        && known.all(|it| it == SqlType::Text || it == SqlType::PADDED)
    {
        return Ok(SqlType::PADDED);
    }
    SqlType::unify(types)
        .ok_or_else(|| error!(sqlstate::DATATYPE_MISMATCH, "{place} types cannot be matched"))
}

/// Casts `exprs` to their common type, and returns them with that type.
pub(super) fn unify(exprs: Vec<BoundExpr>, place: &str) -> SqlResult<(Vec<BoundExpr>, SqlType)> {
    let common = unify_types(exprs.iter().map(|expr| &expr.result), place)?;
    Ok((exprs.into_iter().map(|expr| convert(expr, &common)).collect::<SqlResult<_>>()?, common))
}

pub(super) fn build_row(fields: Vec<BoundExpr>) -> SqlResult<BoundExpr> {
    let names = (1..).map(|number| format!("f{number}"));
    let declared: Vec<_> = fields.iter().map(|field| field.declared.clone()).collect();
    let types = fields.iter().map(|field| field.result.clone());
    let row_type = RowType::with_declared(names.zip(types).collect(), &declared)?;
    Ok(BoundExpr::new(ExprKind::Row(row_type.clone()), fields, SqlType::Row(row_type)))
}

/// The type in which values of `a` and `b` are compared.
fn find_comparison_type(a: &SqlType, b: &SqlType) -> Option<SqlType> {
    use SqlType::*;
    match (a, b) {
        (Json, _) | (_, Json) => None,
        // Compare a type such as `regtype` with `text` by name, because `pg_typeof` returns `text`.
        (Text, other) | (other, Text) if other.is_object_name() => Some(Text),
        (name, other) | (other, name)
            if name.is_object_name() && name != other && !other.is_untyped() =>
        {
            SqlType::unify([&SqlType::OID, other])
        }
        // Compare a schemaless field (`Dynamic`) as JSON, so that a document with another type in
        // the field does not fail the query.
        (Dynamic, other) | (other, Dynamic) if other.category().0 != TypeCategory::DateTime => {
            Some(Dynamic)
        }
        (Row(a), Row(b)) if a != b => {
            let fields: Option<_> = (0..a.fields.len().min(b.fields.len()))
                .map(|at| Some((a.fields[at].0.clone(), find_field_comparison_type(a, b, at)?)))
                .collect();
            RowType::new(fields?).ok().filter(|_| a.fields.len() == b.fields.len()).map(Row)
        }
        (Array(a), Array(b)) if a.base() != b.base() => None,
        (Float4, other) | (other, Float4) if !matches!(other, Float4 | Unknown) => {
            SqlType::unify([other, &Float8])
        }
        _ => SqlType::unify([a, b]),
    }
}

/// The type in which the fields at position `at` of two rows are compared.
fn find_field_comparison_type(a: &RowType, b: &RowType, at: usize) -> Option<SqlType> {
    let [a, b] = [a, b].map(|row| {
        BoundExpr::slot(at, row.fields[at].1.clone()).declared_as(row.declared[at].clone())
    });
    match find_comparison_type(&a.result, &b.result)? {
        SqlType::Text if ignores_padding(&a, &b) => Some(SqlType::PADDED),
        common => Some(common),
    }
}

fn require_comparison_type(symbol: &str, a: &SqlType, b: &SqlType) -> SqlResult<SqlType> {
    find_comparison_type(a, b).ok_or_else(|| {
        error!(sqlstate::UNDEFINED_FUNCTION, "operator does not exist: {a} {symbol} {b}")
    })
}

/// The comparison for `symbol`. If `left` is a row constructor, nulls are handled field by field.
fn choose_comparison(symbol: &str, left: &BoundExpr) -> Option<ValueComparison> {
    let mut comparison = ValueComparison::from_symbol(symbol)?;
    if comparison.nulls == NullHandling::Strict && matches!(left.kind, ExprKind::Row(_)) {
        comparison.nulls = NullHandling::Fieldwise;
    }
    Some(comparison)
}

/// `char` ignores trailing spaces when it is compared with `varchar`, but not with `text`.
fn ignores_padding(a: &BoundExpr, b: &BoundExpr) -> bool {
    let is_padded =
        |it: &BoundExpr| it.result.element().unwrap_or(&it.result).base() == SqlType::PADDED;
    let is_varchar = |it: &BoundExpr| it.declared.string_type == Some(crate::StringType::Varchar);
    (is_padded(a) && is_varchar(b)) || (is_varchar(a) && is_padded(b))
}

pub(super) fn compare(symbol: &str, a: BoundExpr, b: BoundExpr) -> SqlResult<BoundExpr> {
    let comparison = choose_comparison(symbol, &a).unwrap_or(ValueComparison::EQUAL);
    let mut common = require_comparison_type(symbol, &a.result, &b.result)?;
    if common == SqlType::Text && ignores_padding(&a, &b) {
        common = SqlType::PADDED;
    }
    Ok(BoundExpr::new(
        ExprKind::Compare(comparison.for_type(&common)),
        vec![convert(a, &common)?, convert(b, &common)?],
        SqlType::Bool,
    ))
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

fn combine(kind: ExprKind, operands: Vec<BoundExpr>) -> BoundExpr {
    BoundExpr::new(kind, operands, SqlType::Bool)
}

/// Whether the type is or has a field of `real` or `char`. An implicit cast to these can make
/// different values equal.
fn is_lossy(checked: &SqlType) -> bool {
    match checked {
        SqlType::Row(row) => row.fields.iter().any(|(_, field)| is_lossy(field)),
        other => matches!(other, SqlType::Float4 | SqlType::Structured(StructuredType::Char(_))),
    }
}

/// Whether `subject IN (items)` mixes a lossy type with another type.
fn mixes_lossy_types(subject: &BoundExpr, items: &[BoundExpr]) -> bool {
    let types = items.iter().chain([subject]).map(|it| &it.result);
    let Some(lossy) = types.clone().find(|it| is_lossy(it)) else { return false };
    let mut known = types.filter(|it| **it != SqlType::Unknown);
    known.clone().all(|it| *it != SqlType::Dynamic) && known.any(|it| it.base() != lossy.base())
}

/// Binds `subject IN (items)` where the choice of casts decides the result. As in PostgreSQL, the
/// items that read no column get a common type, and each other item is compared by itself.
fn bind_mixed_list(subject: BoundExpr, items: Vec<BoundExpr>) -> SqlResult<BoundExpr> {
    let (mut separate, listed): (Vec<_>, Vec<_>) =
        items.into_iter().partition(|item| item.reads(|_| true));
    let types = [&subject].into_iter().chain(&listed).map(|it| &it.result);
    match unify_types(types, "IN") {
        Ok(element) if listed.len() > 1 => {
            let common = require_comparison_type("=", &subject.result, &element)?;
            let listed = listed.into_iter().map(|item| convert(item, &element));
            let listed = listed.collect::<SqlResult<Vec<_>>>()?;
            if separate.is_empty() {
                return compare_with_array(subject, listed, &common);
            }
            separate.extend(listed);
        }
        _ => separate.extend(listed),
    }
    compare_with_each(subject, separate)
}

/// Builds `subject = items[0] OR subject = items[1] ...`.
fn compare_with_each(subject: BoundExpr, items: Vec<BoundExpr>) -> SqlResult<BoundExpr> {
    evaluate_once(subject, |subject| {
        let tests = items.into_iter().map(|item| compare("=", subject.clone(), item));
        let mut tests = tests.collect::<SqlResult<Vec<_>>>()?;
        Ok(if tests.len() == 1 { tests.remove(0) } else { combine(ExprKind::Or, tests) })
    })
}

/// Builds `subject = ANY (ARRAY[items])`, which compares values of the type `common`.
fn compare_with_array(
    subject: BoundExpr,
    items: Vec<BoundExpr>,
    common: &SqlType,
) -> SqlResult<BoundExpr> {
    let test =
        ElementTest::Compare(choose_comparison("=", &subject).unwrap_or(ValueComparison::EQUAL));
    let items = items.into_iter().map(|item| convert(item, common)).collect::<SqlResult<_>>()?;
    let array = BoundExpr::new(ExprKind::Array, items, common.to_array());
    Ok(combine(
        ExprKind::Quantified { test, is_all: false },
        vec![convert(subject, common)?, array],
    ))
}

/// Binds `operands[0] IN (operands[1..])` as `= ANY (array)` if the values have a suitable common
/// type, and otherwise as an `OR` of equalities. An array has at least `items_min` items.
fn bind_in_list(mut operands: Vec<BoundExpr>, items_min: usize) -> SqlResult<BoundExpr> {
    let subject = operands.remove(0);
    let is_mixed = mixes_lossy_types(&subject, &operands);
    if is_mixed && !subject.result.is_row() {
        return bind_mixed_list(subject, operands);
    }
    let unified = SqlType::unify(operands.iter().chain([&subject]).map(|it| &it.result));
    let can_be_element = |it: &SqlType| {
        it.element().is_none() && (!it.is_row() || matches!(subject.kind, ExprKind::Row(_)))
    };
    let common = if subject.result == SqlType::Dynamic {
        Some(SqlType::Dynamic)
    } else if subject.result == SqlType::OID && unified.is_some() {
        Some(SqlType::OID)
    } else if is_mixed {
        None
    } else {
        unified.filter(can_be_element)
    };
    // Use no array for too few items, or for `json`, which has no equality. For rows, fall back to
    // a common type that is found field by field.
    let common =
        common.filter(|it| *it != SqlType::Json && operands.len() >= items_min).or_else(|| {
            let mut types = operands.iter().map(|it| &it.result);
            let first = subject.result.is_row().then(|| subject.result.clone())?;
            types.try_fold(first, |common, next| find_comparison_type(&common, next))
        });
    match common {
        Some(common) => compare_with_array(subject, operands, &common),
        None => compare_with_each(subject, operands),
    }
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
        exprs.into_iter().map(|expr| self.bind_expr(expr)).collect()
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
            SyntaxExpr::Operator(symbol, operands, position) => {
                let lists_types = *symbol == "in" && is_type_of(&operands[0]);
                let mut operands = self.bind_all(operands)?;
                if lists_types {
                    self.normalize_type_literals(&mut operands);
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
                    vec![value, text(&key.0), text(&key.1)],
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
                    vec![array, text(&key.0), text(&key.1)],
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

    fn bind_cast(&mut self, operand: &SyntaxExpr, target: &SqlType) -> SqlResult<BoundExpr> {
        if let (SyntaxExpr::Array(items), Some(element)) = (operand, target.element()) {
            let items = items.iter().map(|item| {
                if matches!(item, SyntaxExpr::Array(_)) {
                    return self.bind_cast(item, target);
                }
                let item = self.bind_expr(item)?;
                let is_nested = item.result.element().is_some();
                self.cast_explicitly(item, if is_nested { target } else { element })
            });
            let items = items.collect::<SqlResult<_>>()?;
            return Ok(BoundExpr::new(ExprKind::Array, items, target.clone()));
        }
        // `pg_typeof` returns `text` instead of `regtype`, so its OID must be looked up.
        let is_type_name = is_type_of(operand);
        let operand = self.bind_expr(operand)?;
        let operand = if is_type_name && (*target == SqlType::OID || target.is_integer()) {
            convert(operand, &SqlType::Structured(StructuredType::ObjectName(ObjectClass::Type)))?
        } else {
            operand
        };
        self.cast_explicitly(operand, target)
    }

    fn cast_explicitly(
        &mut self,
        mut operand: BoundExpr,
        target: &SqlType,
    ) -> SqlResult<BoundExpr> {
        if !operand.result.casts_to(target, CastContext::Explicit) {
            bail!(sqlstate::CANNOT_COERCE, "cannot cast type {} to {target}", operand.result);
        }
        if operand.declared == crate::StringType::Char.into() && *target == SqlType::Int4 {
            return self.call_built_in("aerodb_guards.byte_code", vec![operand]);
        }
        // A redundant cast of a JWT claim decides whether a stored policy is a filter.
        if self.logical_rules.is_some() && operand.result == *target && *target == SqlType::Jsonb {
            let kind = ExprKind::Cast(SqlType::Jsonb, SqlType::Jsonb);
            return Ok(BoundExpr::new(kind, vec![operand], SqlType::Jsonb));
        }
        if let SqlType::Varchar(length) | SqlType::Structured(StructuredType::Char(Some(length))) =
            target
        {
            // An explicit cast truncates, where an assignment fails.
            let length = BoundExpr::constant(SqlValue::Int((*length).into()), SqlType::Int4);
            operand =
                self.call_built_in("left", vec![convert(operand, &SqlType::Text)?, length])?;
        }
        convert_declared(operand, target)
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

    fn bind_subquery(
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

    /// Binds `left symbol ANY (right)` or `ALL (right)`, where `right` is an array or a subquery.
    fn bind_quantified(
        &mut self,
        left: &SyntaxExpr,
        symbol: &str,
        is_all: bool,
        right: &SyntaxExpr,
    ) -> SqlResult<BoundExpr> {
        let mut left = self.bind_expr(left)?;
        let is_comparison = ValueComparison::from_symbol(symbol).is_some();
        let element_type;
        let is_lenient = self.is_lenient();
        // Returns the test for one element, and the types to which the two sides are cast.
        let choose_test = |right: &BoundExpr, element: &SqlType| {
            let Some(comparison) = choose_comparison(symbol, &left) else {
                return super::operators::find_predicate(symbol, &left.result, element);
            };
            let common = match require_comparison_type(symbol, &left.result, element) {
                Err(_) if is_lenient => SqlType::Text,
                Ok(SqlType::Text) if ignores_padding(&left, right) => SqlType::PADDED,
                other => other?,
            };
            Ok((ElementTest::Compare(comparison.for_type(&common)), [common.clone(), common]))
        };
        let (test, common, array) = if let SyntaxExpr::Subquery(SubqueryKind::Rows, query) = right {
            let mut subquery = self.bind_subquery(SubqueryKind::Rows, query)?;
            let (test, [left_type, common]) =
                choose_test(&subquery.output, &subquery.output.result)?;
            element_type = subquery.output.declared.truncating_type();
            subquery.output = convert(subquery.output, &common)?;
            // `= ANY (subquery)` is a membership test, which can look up one key (a probe) instead
            // of comparing with every row.
            let is_search = !is_all && test == ElementTest::Compare(ValueComparison::EQUAL);
            if is_search {
                subquery.probe = self.plan_probe(&subquery)?;
            }
            let array = self.finish_subquery(subquery, common.to_array())?;
            (if is_search { ElementTest::Search } else { test }, left_type, array)
        } else {
            let mut array = self.bind_expr(right)?;
            element_type = array.declared.truncating_type();
            if is_comparison {
                array = self.share_element_type(&left, array)?;
            }
            let element = if array.result.is_untyped() {
                Some(&array.result)
            } else {
                array.result.element()
            };
            let (test, [left_type, common]) = choose_test(
                &array,
                element.ok_or_else(|| {
                    error!(
                        sqlstate::WRONG_OBJECT_TYPE,
                        "ANY and ALL require an array on the right side"
                    )
                })?,
            )?;
            let array = convert(array, &common.to_array())?;
            (test, left_type, array)
        };
        if is_comparison
            && common == SqlType::Text
            && let Some(target) = element_type
        {
            self.infer_string_type(&left, element_type);
            left = truncate_literal(&left, target).unwrap_or(left);
        }
        Ok(combine(ExprKind::Quantified { test, is_all }, vec![convert(left, &common)?, array]))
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
            operands = self.share_name_type(operands)?;
        }
        if matches!(symbol, "<" | "<=" | ">" | ">=" | "between") {
            operands = self.encode_compared_names(operands)?;
        } else if symbol == "in" {
            super::name_order::add_truncated_literals(&mut operands);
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
            "[row]" if operands[0].result.element().is_none() => {
                self.bind_built_in_operator("[]", operands)
            }
            "in" if self.logical_rules.is_some() => bind_in_list(self.relax_operands(operands)?, 1),
            "in" => bind_in_list(operands, 2),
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
