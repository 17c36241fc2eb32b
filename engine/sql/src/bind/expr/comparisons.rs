//! Binds comparisons, `IN` lists, `ANY` and `ALL`: chooses the type in which the two sides are
//! compared, and how nulls are handled.

use super::casts::{convert, unify_types};
use super::collations::{
    StringTest, encode_collated, encode_with_elements, refuse_nondeterministic,
};
use super::name_order::{convert_key, describe_element, find_key_type, truncate_literal};
use super::untyped_parameters::{
    compare_in_type_of, expand_item, is_untyped_parameter, list_readings, tests_membership,
};
use super::{combine, evaluate_once};
use crate::base::limits::RETAINED_NODES_MAX;
use crate::base::{SqlResult, sqlstate};
use crate::bind::QueryBinder;
use crate::bind::parameters::note_document_id;
use crate::optimize::rules::semi_join::plan_probe;
use crate::plan::{BoundExpr, ElementTest, ExprKind, NullHandling, ValueComparison};
use crate::syntax::tree::{SubqueryKind, SyntaxExpr};
use crate::value::types::TypeCategory;
use crate::value::{RowType, SqlType, SqlValue, StructuredType};

/// The type in which values of `a` and `b` are compared.
pub(in crate::bind) fn find_comparison_type(a: &SqlType, b: &SqlType) -> Option<SqlType> {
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
pub(in crate::bind) fn choose_comparison(
    symbol: &str,
    left: &BoundExpr,
) -> Option<ValueComparison> {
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
    let is_varchar =
        |it: &BoundExpr| it.declared.string_type() == Some(crate::value::StringType::Varchar);
    (is_padded(a) && is_varchar(b)) || (is_varchar(a) && is_padded(b))
}

pub(in crate::bind) fn compare(symbol: &str, a: BoundExpr, b: BoundExpr) -> SqlResult<BoundExpr> {
    let test = StringTest::of_operator(symbol);
    if !test.needs_key(&a) && !test.needs_key(&b) {
        return compare_values(symbol, a, b);
    }
    let mut keys = encode_collated(vec![a, b], test)?;
    compare_values(symbol, keys.remove(0), keys.remove(0))
}

/// Like [`compare`], but ignores ICU collations.
pub(in crate::bind) fn compare_values(
    symbol: &str,
    a: BoundExpr,
    b: BoundExpr,
) -> SqlResult<BoundExpr> {
    let comparison = choose_comparison(symbol, &a).unwrap_or(ValueComparison::EQUAL);
    let mut common = require_comparison_type(symbol, &a.result, &b.result)?;
    if common == SqlType::Text && ignores_padding(&a, &b) {
        common = SqlType::PADDED;
    }
    if common == SqlType::Dynamic && is_untyped_parameter(&b) {
        return compare_in_type_of(a, comparison, b);
    }
    if common == SqlType::Dynamic && is_untyped_parameter(&a) {
        let [less, equal, greater] = comparison.accepts;
        let mirrored = ValueComparison { accepts: [greater, equal, less], ..comparison };
        return compare_in_type_of(b, mirrored, a);
    }
    note_document_id(&a, &b.declared, SqlType::Text);
    note_document_id(&b, &a.declared, SqlType::Text);
    let a = convert(a, &common)?;
    let b = convert(b, &common)?;
    Ok(combine(ExprKind::Compare(comparison.for_type(&common)), vec![a, b]))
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
    for item in &items {
        note_document_id(item, &subject.declared, SqlType::Text);
    }
    let items = if *common == SqlType::Dynamic {
        items.into_iter().flat_map(expand_item).collect()
    } else {
        items
    };
    let items = items.into_iter().map(|item| convert(item, common)).collect::<SqlResult<_>>()?;
    let array = BoundExpr::new(ExprKind::Array, items, common.to_array());
    Ok(combine(
        ExprKind::Quantified { test, is_all: false },
        vec![convert(subject, common)?, array],
    ))
}

/// Binds `operands[0] IN (operands[1..])` as `= ANY (array)` if the values have a suitable common
/// type, and otherwise as an `OR` of equalities. An array has at least `items_min` items.
pub(in crate::bind) fn bind_in_list(
    mut operands: Vec<BoundExpr>,
    items_min: usize,
) -> SqlResult<BoundExpr> {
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

/// Turns a long list of constants in a bound `IN` into one array, which all copies of the condition
/// in a plan share.
pub(in crate::bind) fn fold_long_list(mut test: BoundExpr) -> BoundExpr {
    let read_constant = |item: &BoundExpr| match &item.kind {
        ExprKind::Constant(value) if item.result.element().is_none() => Some(value.clone()),
        _ => None,
    };
    if let (ExprKind::Quantified { .. }, [_, list]) = (&test.kind, &mut test.operands[..])
        && list.operands.len() > RETAINED_NODES_MAX
        && matches!(list.kind, ExprKind::Array)
        && let Some(items) = list.operands.iter().map(read_constant).collect::<Option<Vec<_>>>()
    {
        *list = BoundExpr::constant(SqlValue::array(items), list.result.clone());
    }
    test
}

impl QueryBinder<'_> {
    /// Binds `left symbol ANY (right)` or `ALL (right)`, where `right` is an array or a subquery.
    pub(in crate::bind) fn bind_quantified(
        &mut self,
        left: &SyntaxExpr,
        symbol: &str,
        is_all: bool,
        right: &SyntaxExpr,
    ) -> SqlResult<BoundExpr> {
        let mut left = self.bind_expr(left)?;
        let is_comparison = ValueComparison::from_symbol(symbol).is_some();
        let is_inequality = matches!(symbol, "<" | "<=" | ">" | ">=");
        let string_test = StringTest::of_operator(symbol);
        let mut ordered_sides = Vec::new();
        let element_type;
        let is_lenient = self.is_lenient();
        // Returns the test for one element, and the types to which the two sides are cast.
        let choose_test = |left: &BoundExpr, right: &BoundExpr, element: &SqlType| {
            let Some(comparison) = choose_comparison(symbol, left) else {
                let collations = [left.derive_collation(), right.derive_collation()];
                if collations[0].max(collations[1]).is_nondeterministic() {
                    return refuse_nondeterministic("searching or pattern matching");
                }
                return super::operators::find_predicate(symbol, &left.result, element, collations);
            };
            let common = match require_comparison_type(symbol, &left.result, element) {
                Err(_) if is_lenient => SqlType::Text,
                Ok(SqlType::Text) if ignores_padding(left, right) => SqlType::PADDED,
                other => other?,
            };
            Ok((ElementTest::Compare(comparison.for_type(&common)), [common.clone(), common]))
        };
        let (test, common, array) = if let SyntaxExpr::Subquery(SubqueryKind::Rows, query) = right {
            let mut subquery = self.bind_subquery(SubqueryKind::Rows, query)?;
            if is_comparison {
                let mut sides = encode_collated(vec![left, subquery.output], string_test)?;
                left = sides.remove(0);
                subquery.output = sides.remove(0);
            }
            if is_inequality {
                let sides = self.share_name_type(vec![left, subquery.output])?;
                let mut sides = self.encode_compared_names(sides)?;
                left = sides.remove(0);
                subquery.output = sides.remove(0);
            } else if is_comparison {
                self.resolve_compared_ctids(&mut left, std::slice::from_mut(&mut subquery.output))?;
            }
            let (test, [left_type, common]) =
                choose_test(&left, &subquery.output, &subquery.output.result)?;
            element_type = subquery.output.declared.truncating_type();
            subquery.output = convert(subquery.output, &common)?;
            // `= ANY (subquery)` is a membership test, which can look up one key (a probe) instead
            // of comparing with every row.
            let is_search = !is_all && test == ElementTest::Compare(ValueComparison::EQUAL);
            if is_search {
                subquery.probe = plan_probe(&subquery, self)?;
            }
            let array = self.finish_subquery(subquery, common.to_array())?;
            (if is_search { ElementTest::Search } else { test }, left_type, array)
        } else {
            let mut array = self.bind_expr(right)?;
            if is_comparison {
                (left, array) = encode_with_elements(left, array, string_test)?;
            }
            element_type = array.declared.truncating_type();
            if is_inequality {
                ordered_sides = vec![describe_element(&left), describe_element(&array)];
            }
            if is_comparison {
                array = self.share_element_type(&left, array)?;
            }
            let element = if array.result.is_untyped() {
                Some(&array.result)
            } else {
                array.result.element()
            };
            let (test, [left_type, common]) = choose_test(
                &left,
                &array,
                element.ok_or_else(|| {
                    error!(
                        sqlstate::WRONG_OBJECT_TYPE,
                        "ANY and ALL require an array on the right side"
                    )
                })?,
            )?;
            note_document_id(&array, &left.declared, SqlType::Text.to_array());
            if let ElementTest::Compare(comparison) = test
                && common == SqlType::Dynamic
                && tests_membership(comparison, is_all)
                && is_untyped_parameter(&array)
            {
                array = list_readings(array);
            }
            let mut array = convert(array, &common.to_array())?;
            if is_comparison && !is_inequality {
                self.resolve_compared_ctids(&mut left, std::slice::from_mut(&mut array))?;
            }
            (test, left_type, array)
        };
        if is_comparison
            && common == SqlType::Text
            && let Some(target) = element_type
        {
            self.infer_string_type(&left, element_type);
            left = truncate_literal(&left, target).unwrap_or(left);
        }
        let left = convert(left, &common)?;
        let operands = match find_key_type(&common, &ordered_sides) {
            Some(key) => vec![convert_key(left, &key), convert_key(array, &key.to_array())],
            None => vec![left, array],
        };
        Ok(combine(ExprKind::Quantified { test, is_all }, operands))
    }
}
