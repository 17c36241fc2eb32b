//! Orders `name` and `"char"` by their bytes, as their collation `C` does. They share the values of
//! `text`, so inequalities and extremes convert them to keys; a sort key has a [`TextOrder`].
//! Also truncates the expressions that take one of these types from their context.

use super::build_row;
use super::casts::{convert, unify};
use super::collations::{StringTest, decode_key, encode_reversibly};
use super::comparisons::find_comparison_type;
use super::overloads::MatchedParameter;
use super::type_names::unify_declared;
use crate::base::SqlResult;
use crate::base::limits::with_stack;
use crate::bind::QueryBinder;
use crate::builtins::{AggregateKind, FunctionBody, find_overloads};
use crate::plan::{BoundExpr, ExprKind};
use crate::syntax::tree::CallSyntax;
use crate::value::types::TypeCategory;
use crate::value::{DeclaredType, RowType, SqlType, SqlValue, StringType, TextOrder};

fn is_name(value: &BoundExpr) -> bool {
    value.result == SqlType::Text
        && matches!(value.declared.string_type(), Some(StringType::Name | StringType::Char))
}

fn is_byte(value: &BoundExpr) -> bool {
    find_name_type(value) == Some(StringType::Char)
}

/// The type of `NULLIF(value, other)`, if that is `name` or `"char"`.
pub(in crate::bind) fn find_nullif_type(
    value: &BoundExpr,
    other: &BoundExpr,
) -> Option<StringType> {
    if value.result == SqlType::Unknown {
        find_name_type(other)
    } else if is_byte(value) && !is_byte(other) && other.result != SqlType::Unknown {
        None
    } else {
        find_name_type(value)
    }
}

/// The type of `value`, if it is a name.
fn find_name_type(value: &BoundExpr) -> Option<StringType> {
    if is_name(value) { value.declared.string_type() } else { None }
}

/// Truncates `value` if it is an untyped literal that is too long for `target`.
pub(in crate::bind) fn truncate_literal(
    value: &BoundExpr,
    target: StringType,
) -> Option<BoundExpr> {
    match (&value.kind, &value.result) {
        (ExprKind::Constant(literal @ SqlValue::Text(text)), SqlType::Unknown)
            if target.bytes_max().is_some_and(|bytes_max| text.len() > bytes_max) =>
        {
            Some(BoundExpr::constant(target.truncate(literal), SqlType::Unknown))
        }
        _ => None,
    }
}

/// Converts `value` to `target`, if it is `text` or an array of it.
pub(in crate::bind) fn truncate_to(mut value: BoundExpr, target: StringType) -> BoundExpr {
    let is_text = *value.result.element().unwrap_or(&value.result) == SqlType::Text;
    if !is_text || value.declared.string_type() == Some(target) {
        return value;
    }
    let function = match target {
        StringType::Varchar => return value,
        StringType::Name => "aerodb_guards.to_name",
        StringType::Char => "aerodb_guards.to_byte",
    };
    match &mut value.kind {
        ExprKind::Constant(constant) => *constant = target.truncate(constant),
        ExprKind::Array => {
            value.operands = value.operands.into_iter().map(|it| truncate_to(it, target)).collect();
        }
        _ => {
            let kind = ExprKind::BuiltIn(&find_overloads(function)[0]);
            let result = value.result.clone();
            return BoundExpr::new(kind, vec![value], result);
        }
    }
    value
}

/// Converts a branch of a construct such as `CASE` or `UNION` to the `common` declared type.
pub(in crate::bind) fn truncate_branch(branch: BoundExpr, common: &DeclaredType) -> BoundExpr {
    match common.truncating_type() {
        // Only a literal becomes a `"char"` implicitly.
        Some(StringType::Char) if !matches!(branch.kind, ExprKind::Constant(_)) => branch,
        Some(target) => truncate_to(branch, target),
        None => branch,
    }
}

/// Truncates `value` if it is an untyped literal and `subject` is a name.
pub(in crate::bind) fn truncate_compared(subject: &BoundExpr, value: BoundExpr) -> BoundExpr {
    find_name_type(subject).and_then(|target| truncate_literal(&value, target)).unwrap_or(value)
}

/// Gives the collation of `target` to a literal or parameter that takes that type.
fn collate_untyped(value: BoundExpr, target: StringType) -> BoundExpr {
    let collation = value.text_order().max(DeclaredType::from(target).effective_collation());
    value.collated_as(collation)
}

/// Reads `array` as an array of `target`, if it is an untyped literal.
fn truncate_array_literal(array: BoundExpr, target: StringType) -> SqlResult<BoundExpr> {
    if array.result != SqlType::Unknown || !matches!(array.kind, ExprKind::Constant(_)) {
        return Ok(array);
    }
    let array = truncate_to(convert(array, &SqlType::Text.to_array())?, target);
    Ok(collate_untyped(array, target))
}

/// Extends the operands of `name IN (...)` with the truncated form of each long literal. The whole
/// literal stays, because earlier versions stored values without truncating them.
pub(in crate::bind) fn add_truncated_literals(operands: &mut Vec<BoundExpr>) {
    let Some(target) = operands.first().and_then(find_name_type) else { return };
    let truncated: Vec<_> = operands.iter().filter_map(|it| truncate_literal(it, target)).collect();
    operands.extend(truncated);
}

/// The operand that `call` orders, if it is `min`, `max` or `array_sort`.
pub(in crate::bind) fn find_ordered_operand(call: &BoundExpr) -> Option<&BoundExpr> {
    let ExprKind::BuiltIn(function) = call.kind else { return None };
    let value = call.operands.first()?;
    let is_ordering = matches!(function.body, FunctionBody::Aggregate(AggregateKind::Extreme(_)))
        || find_overloads("array_sort").contains(function);
    is_ordering.then_some(value)
}

/// The type of the keys by which `call` must order that operand, if it contains names.
pub(in crate::bind) fn find_call_key_type(call: &BoundExpr) -> Option<SqlType> {
    let value = find_ordered_operand(call)?;
    // `min` and `max` cast a single `"char"` to `text`.
    if is_byte(value) {
        return None;
    }
    find_key_type(&value.result, std::slice::from_ref(value))
}

/// A placeholder with the type of `value`, or of its elements if it is an array.
pub(in crate::bind) fn describe_element(value: &BoundExpr) -> BoundExpr {
    let element = value.result.element().unwrap_or(&value.result);
    BoundExpr::slot(0, element.clone()).declared_as(value.declared.clone())
}

/// A placeholder with the type of a field of `value`, which is a row or an array of rows.
fn describe_field(value: &BoundExpr, at: usize) -> Option<BoundExpr> {
    let SqlType::Row(row) = value.result.element().unwrap_or(&value.result) else { return None };
    let (_, field_type) = row.fields.get(at)?;
    Some(BoundExpr::slot(0, field_type.clone()).declared_as(row.declared[at].clone()))
}

/// The type of the keys that order `values`: their `common` type, with `bytea` for each `name` and
/// `smallint` for each `"char"`. Returns `None` if they need no keys.
pub(in crate::bind) fn find_key_type(common: &SqlType, values: &[BoundExpr]) -> Option<SqlType> {
    let is_array = common.element().is_some();
    let are_bytes = values.iter().all(|it| is_byte(it) || it.result == SqlType::Unknown);
    let element = match (common.element().unwrap_or(common), find_common_order(values)) {
        (SqlType::Text | SqlType::Varchar(_), TextOrder::Bytes) => SqlType::Bytea,
        (SqlType::Text, TextOrder::Char) if is_array || are_bytes => SqlType::Int2,
        (SqlType::Row(row), _) => {
            let mut fields = row.fields.clone();
            for (at, (_, field_type)) in fields.iter_mut().enumerate() {
                let parts: Vec<_> = values.iter().filter_map(|it| describe_field(it, at)).collect();
                if let Some(key_type) = find_key_type(field_type, &parts) {
                    *field_type = key_type;
                }
            }
            if fields == row.fields {
                return None;
            }
            SqlType::Row(RowType::new(fields).ok()?)
        }
        _ => return None,
    };
    Some(if is_array { element.to_array() } else { element })
}

/// Converts `value` to the `target` that [`find_key_type`] has returned, or such a key back.
pub(in crate::bind) fn convert_key(value: BoundExpr, target: &SqlType) -> BoundExpr {
    if value.result == *target {
        return value;
    }
    let kind = ExprKind::BuiltIn(&find_overloads("aerodb_guards.order_key")[0]);
    BoundExpr::new(kind, vec![value], target.clone())
}

/// Converts the rows or arrays of an inequality to their keys, if they contain names.
fn encode_compared_containers(operands: Vec<BoundExpr>) -> SqlResult<Vec<BoundExpr>> {
    let first = operands[0].result.clone();
    let common = operands[1..].iter().try_fold(first, |a, b| find_comparison_type(&a, &b.result));
    let Some(common) = common else { return Ok(operands) };
    let Some(key_type) = find_key_type(&common, &operands) else { return Ok(operands) };
    let mut keys = Vec::new();
    for operand in operands {
        // A row constructor stays one, because that decides how its nulls compare.
        if matches!(operand.kind, ExprKind::Row(_))
            && let (SqlType::Row(row), SqlType::Row(key_row)) = (&common, &key_type)
        {
            let mut fields = Vec::new();
            for (at, field) in operand.operands.into_iter().enumerate() {
                fields.push(convert_key(convert(field, &row.fields[at].1)?, &key_row.fields[at].1));
            }
            keys.push(build_row(fields)?);
        } else {
            keys.push(convert_key(convert(operand, &common)?, &key_type));
        }
    }
    Ok(keys)
}

fn find_common_order(values: &[BoundExpr]) -> TextOrder {
    let order = values.iter().map(BoundExpr::text_order).max().unwrap_or_default();
    let first_typed = values.iter().find(|it| it.result != SqlType::Unknown);
    let has_name_literal = values.iter().any(|it| it.result == SqlType::Unknown)
        && first_typed.is_some_and(|it| it.declared.string_type() == Some(StringType::Name));
    let order = if has_name_literal { order.max(TextOrder::Bytes) } else { order };
    order.to_implicit()
}

/// Whether `operands` are row constructors of one width, with a field that may be ordered by bytes.
fn are_rows_with_names(operands: &[BoundExpr]) -> bool {
    let is_row = |it: &BoundExpr| {
        matches!(it.kind, ExprKind::Row(_)) && it.operands.len() == operands[0].operands.len()
    };
    let mut fields = operands.iter().flat_map(|row| &row.operands);
    operands.iter().all(is_row)
        && fields.any(|field| is_name(field) || !field.text_order().is_linguistic())
}

fn build_encoding() -> BoundExpr {
    BoundExpr::constant(SqlValue::text("UTF8"), SqlType::Text)
}

impl QueryBinder<'_> {
    /// Whether `value` is a parameter without a declared type, whose `text` can stand for `name`.
    pub(in crate::bind) fn is_statement_parameter(&self, value: &BoundExpr) -> bool {
        let ExprKind::Variable(index) = &value.kind else { return false };
        self.program.parameter_types.is_empty()
            && self.program.column_types.is_empty()
            && self.program.positional.contains(index)
    }

    /// Whether `value` is a typed string, or an array of them, with the database's collation.
    pub(in crate::bind) fn has_database_collation(&self, value: &BoundExpr) -> bool {
        let element = value.result.element().unwrap_or(&value.result);
        element.category().0 == TypeCategory::String
            && value.text_order() == TextOrder::Database
            && value.derive_collation() == TextOrder::Database
            && !self.is_statement_parameter(value)
    }

    /// The common collation of the `arguments` of a user-defined function. An untyped argument has
    /// the collation of the parameter that receives it.
    pub(in crate::bind) fn derive_call_collation(
        &mut self,
        parameters: &[MatchedParameter],
        arguments: &[BoundExpr],
    ) -> Option<TextOrder> {
        let mut common: Option<TextOrder> = None;
        for (parameter, argument) in parameters.iter().zip(arguments) {
            let Some(own) = parameter.variant.find_collation(&parameter.sql_type) else { continue };
            let mut collation = argument.derive_collation();
            let is_inferred = matches!(argument.kind, ExprKind::Variable(index)
                if self.inferred_parameters.get(index).is_some_and(Option::is_some));
            if is_inferred || self.is_statement_parameter(argument) {
                self.needs_declared_types |= own == TextOrder::Bytes;
                collation = collation.max(own);
            } else if argument.result == SqlType::Unknown {
                collation = collation.max(own);
            }
            common = common.max(Some(collation));
        }
        common
    }

    /// If an operand of a comparison is a name or an array of names, gives its type to the untyped
    /// parameters and array literals among the others.
    pub(in crate::bind) fn share_name_type(
        &mut self,
        mut operands: Vec<BoundExpr>,
    ) -> SqlResult<Vec<BoundExpr>> {
        let Some(target) = operands.iter().find_map(|it| it.declared.truncating_type()) else {
            return Ok(operands);
        };
        for operand in &mut operands {
            self.infer_string_type(operand, Some(target));
            if self.is_statement_parameter(operand) {
                *operand = collate_untyped(operand.clone(), target);
            }
        }
        if operands.iter().all(|it| it.result.element().is_none()) {
            return Ok(operands);
        }
        operands.into_iter().map(|it| truncate_array_literal(it, target)).collect()
    }

    /// In `name = ANY (array)`, gives an untyped `array` the type of the name.
    pub(in crate::bind) fn share_element_type(
        &mut self,
        subject: &BoundExpr,
        array: BoundExpr,
    ) -> SqlResult<BoundExpr> {
        let Some(target) = find_name_type(subject) else { return Ok(array) };
        self.infer_string_type(&array, Some(target));
        truncate_array_literal(array, target)
    }

    /// The bytes by which `value` is ordered as a `target`.
    fn encode_as(&mut self, value: BoundExpr, target: StringType) -> SqlResult<BoundExpr> {
        if target == StringType::Char {
            self.call_built_in("aerodb_guards.byte_key", vec![value])
        } else {
            self.call_built_in("convert_to", vec![value, build_encoding()])
        }
    }

    /// Binds `GREATEST` or `LEAST`.
    pub(in crate::bind) fn bind_extreme(
        &mut self,
        call: &CallSyntax,
        arguments: Vec<BoundExpr>,
    ) -> SqlResult<BoundExpr> {
        let declared = unify_declared(&arguments);
        self.infer_names(&arguments, declared.string_type());
        let inputs: Vec<_> = arguments.iter().map(describe_element).collect();
        let (arguments, result) = unify(arguments, &call.name.name)?;
        let arguments: Vec<_> =
            arguments.into_iter().map(|it| truncate_branch(it, &declared)).collect();
        if let Some(collation) = StringTest::Order.find_collation(&inputs)? {
            let keys = arguments.into_iter().map(|it| encode_reversibly(it, collation));
            let (key, _) = self.resolve_function_call(call, keys.collect::<SqlResult<_>>()?)?;
            return Ok(decode_key(key, &result).declared_as(declared));
        }
        let Some(key_type) = find_key_type(&result, &inputs) else {
            return Ok(self.resolve_function_call(call, arguments)?.0);
        };
        let keys: Vec<_> = arguments.into_iter().map(|it| convert_key(it, &key_type)).collect();
        let (key, _) = self.resolve_function_call(call, keys)?;
        Ok(convert_key(key, &result).declared_as(declared))
    }

    /// Converts the fields of row constructors in an inequality, position by position.
    fn encode_compared_fields(&mut self, rows: &[BoundExpr]) -> SqlResult<Vec<BoundExpr>> {
        let mut encoded: Vec<Vec<BoundExpr>> = vec![Vec::new(); rows.len()];
        for at in 0..rows[0].operands.len() {
            let fields = rows.iter().map(|row| row.operands[at].clone()).collect();
            let fields = with_stack(|| self.encode_compared_names(fields))?;
            for (row, field) in encoded.iter_mut().zip(fields) {
                row.push(field);
            }
        }
        encoded.into_iter().map(build_row).collect()
    }

    /// Converts the operands of an inequality if they are ordered by bytes.
    pub(in crate::bind) fn encode_compared_names(
        &mut self,
        operands: Vec<BoundExpr>,
    ) -> SqlResult<Vec<BoundExpr>> {
        if are_rows_with_names(&operands) {
            return self.encode_compared_fields(&operands);
        }
        if operands.iter().any(|it| it.result.is_row() || it.result.element().is_some()) {
            return encode_compared_containers(operands);
        }
        let is_string =
            |it: &BoundExpr| matches!(it.result.base(), SqlType::Text | SqlType::Unknown);
        let are_bytes = operands.iter().all(|it| is_byte(it) || it.result == SqlType::Unknown);
        let order = match find_common_order(&operands) {
            TextOrder::Bytes if operands.iter().all(is_string) => StringType::Name,
            // Beside `text`, a `"char"` is cast to `text` and compared by the collation.
            TextOrder::Char if are_bytes => StringType::Char,
            _ => return Ok(operands),
        };
        let target = operands.iter().find_map(find_name_type);
        let truncated = operands
            .into_iter()
            .map(|it| target.and_then(|target| truncate_literal(&it, target)).unwrap_or(it));
        truncated.map(|operand| self.encode_as(operand, order)).collect()
    }

    /// Binds a test for equality between a name and a literal that is too long for it, as `IN`.
    /// Returns `None` for any other operation.
    pub(in crate::bind) fn bind_long_name_equality(
        &mut self,
        symbol: &str,
        operands: &[BoundExpr],
    ) -> SqlResult<Option<BoundExpr>> {
        let (name, literal) = match operands {
            [name, literal] if is_name(name) => (name, literal),
            [literal, name] => (name, literal),
            _ => return Ok(None),
        };
        if find_name_type(name).and_then(|target| truncate_literal(literal, target)).is_none() {
            return Ok(None);
        }
        let outer_operator = match symbol {
            "=" => None,
            "<>" => Some("not"),
            "is not distinct from" => Some("is true"),
            "is distinct from" => Some("is not true"),
            _ => return Ok(None),
        };
        let test = self.bind_operator("in", vec![name.clone(), literal.clone()])?;
        match outer_operator {
            Some(operator) => self.bind_operator(operator, vec![test]).map(Some),
            None => Ok(Some(test)),
        }
    }
}
