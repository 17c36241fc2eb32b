//! Binds casts: the implicit and assignment casts that the binder inserts, explicit casts, and the
//! common type of several expressions.

use super::type_names::is_type_of;
use crate::base::{SqlResult, sqlstate};
use crate::bind::QueryBinder;
use crate::plan::{BoundExpr, ExprKind};
use crate::syntax::tree::SyntaxExpr;
use crate::value::datetime::styles::is_styled_literal;
use crate::value::datetime::zone::is_local_literal;
use crate::value::types::CastContext;
use crate::value::{ObjectClass, SqlType, SqlValue, StructuredType, TextOrder};

/// Converts `expr` to `target`. The caller has checked that this is allowed.
pub(in crate::bind) fn convert(mut expr: BoundExpr, target: &SqlType) -> SqlResult<BoundExpr> {
    crate::bind::parameters::note_conversion(&mut expr, target);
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
        // would keep the day of its creation. `01/02/03` waits for the `DateStyle` of the session.
        (ExprKind::Constant(SqlValue::Text(text)), SqlType::Unknown)
            if expr.operands.is_empty()
                && (target.is_relative_literal(text) || is_styled_literal(text, target)) =>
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
                BoundExpr::constant(value, target.clone()).collated_as(expr.declared.collation)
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
        && to.changes_strings_of(from)
    {
        let kind = ExprKind::Cast(expr.result.clone(), target.clone());
        return Ok(BoundExpr::new(kind, vec![expr], target.clone()));
    }
    convert(expr, target)
}

/// Applies an assignment cast to `target`. `place` names the clause or column in the error.
pub(in crate::bind) fn assign(
    expr: BoundExpr,
    target: &SqlType,
    place: &str,
) -> SqlResult<BoundExpr> {
    if !expr.result.casts_to(target, CastContext::Assignment) {
        bail!(sqlstate::DATATYPE_MISMATCH, "{place} must be of type {target}, not {}", expr.result);
    }
    convert_declared(expr, target)
}

pub(in crate::bind) fn unify_types<'t>(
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
pub(in crate::bind) fn unify(
    exprs: Vec<BoundExpr>,
    place: &str,
) -> SqlResult<(Vec<BoundExpr>, SqlType)> {
    let common = unify_types(exprs.iter().map(|expr| &expr.result), place)?;
    Ok((exprs.into_iter().map(|expr| convert(expr, &common)).collect::<SqlResult<_>>()?, common))
}

impl QueryBinder<'_> {
    pub(in crate::bind) fn bind_cast(
        &mut self,
        operand: &SyntaxExpr,
        target: &SqlType,
    ) -> SqlResult<BoundExpr> {
        if let (SyntaxExpr::Array(items), Some(element)) = (operand, target.element()) {
            let items = items.iter().map(|item| {
                if matches!(item, SyntaxExpr::Array(_)) {
                    return self.bind_cast(item, target);
                }
                let item = self.bind_expr(item)?;
                let is_nested = item.result.element().is_some();
                self.cast_explicitly(item, if is_nested { target } else { element })
            });
            let items: Vec<BoundExpr> = items.collect::<SqlResult<_>>()?;
            let inherits = !items.is_empty()
                && items.iter().all(|it| it.declared.collation == TextOrder::Inherited);
            let array = BoundExpr::new(ExprKind::Array, items, target.clone());
            return Ok(if inherits { array.collated_as(TextOrder::Inherited) } else { array });
        }
        // `pg_typeof` returns `text` instead of `regtype`, so its OID must be looked up.
        let is_type_name = is_type_of(operand);
        let mut operand = self.bind_expr(operand)?;
        if !target.is_json() {
            operand = super::untyped_parameters::remove_check(operand);
        }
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
        if operand.declared == crate::value::StringType::Char.into() && *target == SqlType::Int4 {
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
        if matches!(target, SqlType::Structured(StructuredType::Bits(_)))
            && operand.result != *target
        {
            // An explicit cast pads or truncates a bit string, which the cast from `text` does.
            if operand.result == SqlType::Unknown && matches!(operand.kind, ExprKind::Constant(_)) {
                operand = convert(operand, &SqlType::VARYING_BITS)?;
            }
            if operand.result.is_bit_string() {
                operand = convert(operand, &SqlType::Text)?;
            }
        }
        // `complete_type` needs this mark if the written target is `name`.
        let inherits = self.has_database_collation(&operand);
        let cast = convert_declared(operand, target)?;
        Ok(if inherits { cast.collated_as(TextOrder::Inherited) } else { cast })
    }
}
