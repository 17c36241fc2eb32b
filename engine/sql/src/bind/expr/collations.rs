//! Binds `COLLATE`, and makes comparisons follow ICU collations.
//!
//! As for names (see `name_order`), the operands are converted to keys whose bytes have the wanted
//! order. Joins, grouping and scans then see only a computed `bytea`, so none of them can mistake
//! it for the stored string. Sorts instead have the collation in their [`TextOrder`].

use super::build_row;
use super::casts::convert;
use crate::base::limits::with_stack;
use crate::base::{QualifiedName, SqlResult, sqlstate};
use crate::bind::QueryBinder;
use crate::builtins::text::collation_keys::{DECODE_KEY, ENCODE_KEY};
use crate::builtins::{BuiltInFunction, find_overloads};
use crate::plan::{BoundExpr, ExprKind};
use crate::syntax::tree::SyntaxExpr;
use crate::value::types::TypeCategory;
use crate::value::{IcuCollation, SqlType, SqlValue, TextOrder};

/// The functions whose results depend on the case rules of a language.
const CASE_FUNCTIONS: &str = "casefold initcap lower upper";
/// The functions that search for equal substrings or elements, besides those with an ASCII form.
const SEARCH_FUNCTIONS: &str = "~~ !~~ ^@ @> <@ && array_position array_positions array_remove \
    array_replace position replace split_part starts_with string_to_array string_to_table strpos";

/// What is asked of strings. Only a nondeterministic collation affects their equality.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::bind) enum StringTest {
    Equality,
    Order,
}

impl StringTest {
    pub(in crate::bind) fn of_operator(symbol: &str) -> Self {
        if matches!(symbol, "<" | "<=" | ">" | ">=" | "between") {
            Self::Order
        } else {
            Self::Equality
        }
    }

    /// The ICU collation in `order`, if it affects this test.
    fn select(self, order: TextOrder) -> Option<IcuCollation> {
        order.as_icu().filter(|it| self == Self::Order || !it.is_deterministic())
    }

    /// Whether an ICU collation affects this test of `value`, or of one of its fields.
    pub(in crate::bind) fn needs_key(self, value: &BoundExpr) -> bool {
        self.select(value.declared.collation).is_some() || self.needs_field_keys(&value.result)
    }

    fn needs_field_keys(self, value_type: &SqlType) -> bool {
        let SqlType::Row(row) = value_type.element().unwrap_or(value_type) else { return false };
        row.declared.iter().any(|it| self.select(it.collation).is_some())
            || row.fields.iter().any(|(_, field)| self.needs_field_keys(field))
    }

    /// The common collation of `values`, if it affects this test.
    pub(in crate::bind) fn find_collation(
        self,
        values: &[BoundExpr],
    ) -> SqlResult<Option<IcuCollation>> {
        let orders = values.iter().map(BoundExpr::text_order);
        let common = orders.clone().max().unwrap_or_default();
        let Some(collation) = self.select(common) else { return Ok(None) };
        for order in orders {
            match (order, common) {
                (TextOrder::Icu(own), TextOrder::Icu(_)) if own != collation => bail!(
                    sqlstate::INDETERMINATE_COLLATION,
                    "could not determine which collation to use for string comparison"
                ),
                (TextOrder::ExplicitIcu(own), _) if own != collation => bail!(
                    sqlstate::COLLATION_MISMATCH,
                    "collation mismatch between explicit collations"
                ),
                _ => {}
            }
        }
        Ok(Some(collation))
    }
}

/// Whether `value` can be read as a string, or as an array of strings.
fn is_textual(value: &BoundExpr) -> bool {
    let element = value.result.element().unwrap_or(&value.result);
    element.is_untyped() || element.category().0 == TypeCategory::String
}

fn wrap_type(element: SqlType, is_array: bool) -> SqlType {
    if is_array { element.to_array() } else { element }
}

/// Converts a string, or the strings of an array, to keys.
pub(in crate::bind) fn encode_key(
    value: BoundExpr,
    collation: IcuCollation,
    is_array: bool,
) -> SqlResult<BoundExpr> {
    let text = convert(value, &wrap_type(SqlType::Text, is_array))?;
    let rules = SqlValue::Bytes(collation.to_bytes().to_vec().into());
    let operands = vec![text, BoundExpr::constant(rules, SqlType::Bytea)];
    let kind = ExprKind::BuiltIn(&find_overloads(ENCODE_KEY)[usize::from(is_array)]);
    Ok(BoundExpr::new(kind, operands, wrap_type(SqlType::Bytea, is_array)))
}

/// Like [`encode_key`], for a function that returns one of its inputs. [`decode_key`] reverses it.
pub(in crate::bind) fn encode_reversibly(
    value: BoundExpr,
    collation: IcuCollation,
) -> SqlResult<BoundExpr> {
    let is_array = value.result.element().is_some();
    encode_key(value, collation.to_deterministic(), is_array)
}

pub(in crate::bind) fn decode_key(key: BoundExpr, target: &SqlType) -> BoundExpr {
    let is_array = target.element().is_some();
    let kind = ExprKind::BuiltIn(&find_overloads(DECODE_KEY)[usize::from(is_array)]);
    BoundExpr::new(kind, vec![key], target.clone())
}

/// Converts `operands`, which are compared with each other, to keys if an ICU collation affects
/// `test`. A row constructor stays one, because that decides how its nulls compare.
pub(in crate::bind) fn encode_collated(
    operands: Vec<BoundExpr>,
    test: StringTest,
) -> SqlResult<Vec<BoundExpr>> {
    if !operands.iter().any(|it| test.needs_key(it)) {
        return Ok(operands);
    }
    if operands.iter().any(|it| test.needs_field_keys(&it.result)) {
        return encode_fields(&operands, test);
    }
    let is_array = operands.iter().any(|it| it.result.element().is_some());
    let is_comparable = |it: &BoundExpr| {
        is_textual(it) && (it.result.is_untyped() || it.result.element().is_some() == is_array)
    };
    match test.find_collation(&operands)? {
        Some(collation) if operands.iter().all(is_comparable) => {
            operands.into_iter().map(|it| encode_key(it, collation, is_array)).collect()
        }
        _ => Ok(operands),
    }
}

fn encode_fields(rows: &[BoundExpr], test: StringTest) -> SqlResult<Vec<BoundExpr>> {
    let width = rows[0].operands.len();
    if !rows.iter().all(|it| matches!(it.kind, ExprKind::Row(_)) && it.operands.len() == width) {
        refuse!("comparing whole rows that have an ICU collation", "Compare their fields.");
    }
    let mut encoded: Vec<Vec<BoundExpr>> = vec![Vec::new(); rows.len()];
    for at in 0..width {
        let fields = rows.iter().map(|row| row.operands[at].clone()).collect();
        let fields = with_stack(|| encode_collated(fields, test))?;
        for (row, field) in encoded.iter_mut().zip(fields) {
            row.push(field);
        }
    }
    encoded.into_iter().map(build_row).collect()
}

/// Returns an expression whose results are identical wherever those of `value` are equal.
pub(in crate::bind) fn encode_for_equality(value: BoundExpr) -> SqlResult<BoundExpr> {
    if !StringTest::Equality.needs_key(&value) {
        return Ok(value);
    }
    Ok(encode_collated(vec![value], StringTest::Equality)?.remove(0))
}

/// Converts the two sides of `ANY` or `ALL` over an array to keys, if their collation needs that.
pub(in crate::bind) fn encode_with_elements(
    left: BoundExpr,
    array: BoundExpr,
    test: StringTest,
) -> SqlResult<(BoundExpr, BoundExpr)> {
    if !test.needs_key(&left) && !test.needs_key(&array) {
        return Ok((left, array));
    }
    if test.needs_field_keys(&left.result) || test.needs_field_keys(&array.result) {
        refuse!("comparing whole rows that have an ICU collation", "Compare their fields.");
    }
    let is_comparable = left.result.element().is_none()
        && (array.result.is_untyped() || array.result.element().is_some());
    let sides = [left, array];
    let collation = test.find_collation(&sides)?;
    let [left, array] = sides;
    match collation {
        Some(collation) if is_comparable && is_textual(&left) && is_textual(&array) => {
            Ok((encode_key(left, collation, false)?, encode_key(array, collation, true)?))
        }
        _ => Ok((left, array)),
    }
}

/// Refuses `what`, which would compare strings by their bytes.
pub(in crate::bind) fn refuse_nondeterministic<T>(what: &str) -> SqlResult<T> {
    refuse!(
        format!("{what} with a nondeterministic collation"),
        "Apply a deterministic collation, such as COLLATE \"default\"."
    )
}

/// Refuses a call of a function that would ignore the ICU collation of its `arguments`.
pub(in crate::bind) fn check_collated_call(
    function: &BuiltInFunction,
    arguments: &[BoundExpr],
) -> SqlResult<()> {
    if arguments.iter().all(|it| it.declared.collation.as_icu().is_none()) {
        return Ok(());
    }
    let common = arguments.iter().map(BoundExpr::text_order).max().unwrap_or_default();
    let Some(collation) = common.as_icu() else { return Ok(()) };
    let is_among = |names: &str| names.split(' ').any(|it| find_overloads(it).contains(function));
    let matches_pattern =
        function.ascii_form.is_some() && arguments.iter().filter(|it| is_textual(it)).count() > 1;
    if !collation.is_deterministic() && (matches_pattern || is_among(SEARCH_FUNCTIONS)) {
        return refuse_nondeterministic("searching or pattern matching");
    }
    if collation.has_own_case_rules() && is_among(CASE_FUNCTIONS) {
        refuse!(
            format!("case conversion in the locale {}", collation.name_locale()),
            "Apply COLLATE \"default\" for the rules of other languages."
        );
    }
    if is_among("width_bucket") {
        refuse!("width_bucket with an ICU collation", "Use CASE.");
    }
    Ok(())
}

impl QueryBinder<'_> {
    /// Binds `value COLLATE name`. The operands are the value, the name and an optional schema.
    pub(in crate::bind) fn bind_collate(
        &mut self,
        operands: &[SyntaxExpr],
    ) -> SqlResult<BoundExpr> {
        let read_part = |at: usize| match operands.get(at) {
            Some(SyntaxExpr::Constant(part, ..)) => Some(part.str().to_owned()),
            _ => None,
        };
        let name = QualifiedName { schema: read_part(2), name: read_part(1).unwrap_or_default() };
        let order = self.catalog.find_collation(&name, self.path)?.to_explicit();
        let mut value = self.bind_expr(&operands[0])?;
        if order == TextOrder::Explicit {
            return Ok(value.collated_as(order));
        }
        // The implicit cast of an untyped parameter would lose the collation.
        if value.result == SqlType::Unknown {
            value = convert(value, &SqlType::Text)?;
        }
        let value = value.collated_as(order);
        if value.text_order() == order {
            return Ok(value);
        }
        if is_textual(&value) {
            refuse!(format!("this collation on type {}", value.result), "Cast the value to text.");
        }
        bail!(sqlstate::DATATYPE_MISMATCH, "collations are not supported by type {}", value.result)
    }
}
