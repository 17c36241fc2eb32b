//! Built-in functions on arrays and enums, and those that accept any type, such as `IS NULL` and
//! `greatest`.

use std::collections::BTreeSet;

use super::{CallContext, FunctionBody, FunctionRegistry};
use crate::SqlValue::{self, *};
use crate::{SqlResult, SqlType};

fn contains_all(outer: &SqlValue, inner: &SqlValue) -> bool {
    let present: BTreeSet<_> = outer.items().iter().collect();
    inner.items().iter().all(|item| !item.is_null() && present.contains(item))
}

/// Applies `describe` to the length of dimension `arguments[1]` of the array `arguments[0]`.
/// Returns null if the array is empty or lacks that dimension.
fn describe_dimension(
    arguments: &[SqlValue],
    describe: impl Fn(i64) -> i64,
) -> SqlResult<SqlValue> {
    let at = usize::try_from(arguments[1].int()).ok().and_then(|number| number.checked_sub(1));
    let length = at.and_then(|at| arguments[0].list_dimensions().get(at).copied());
    Ok(length.filter(|length| *length > 0).map_or(Null, |length| Int(describe(length as i64))))
}

/// The labels of the enum that the call returns, or returns an array of.
fn list_labels(context: &mut CallContext<'_, '_>) -> SqlResult<Vec<SqlValue>> {
    let result = context.result;
    let SqlType::Enum(enum_type) = result.element().unwrap_or(result) else {
        bail!("42883", "the argument must be of an enum type")
    };
    context.meter().spend(enum_type.labels.len())?;
    Ok((0..enum_type.labels.len()).map(|at| Enum(enum_type.clone(), at)).collect())
}

/// Registers each function with its space-separated SQL names, its `;`-separated signatures and its
/// body. In a body, `c` is the call context and `a` holds the arguments in signature order.
pub(super) fn register(r: &mut FunctionRegistry) {
    for (name, body) in [
        (
            "is_null",
            (|_, a| {
                Ok(Bool(if let Row(_, fields) = &a[0] {
                    fields.iter().all(SqlValue::is_null)
                } else {
                    a[0].is_null()
                }))
            }) as super::ScalarBody,
        ),
        ("is_not_null", |_, a| {
            Ok(Bool(if let Row(_, fields) = &a[0] {
                !fields.iter().any(SqlValue::is_null)
            } else {
                !a[0].is_null()
            }))
        }),
    ] {
        r.register(name, "any -> bool", FunctionBody::Scalar(body), |it| {
            (it.is_strict, it.reads_arguments, it.steps) = (false, false, 1)
        });
    }
    r.add_non_strict("greatest", "T, T... -> T", |_, a| {
        let values = a.iter().filter(|it| !it.is_null()).rev();
        Ok(values.max_by(|x, y| x.collate(y)).cloned().unwrap_or_default())
    });
    r.add_non_strict("least", "T, T... -> T", |_, a| {
        Ok(a.iter().min_by(|x, y| x.collate(y)).cloned().unwrap_or_default())
    });
    r.add_non_strict("num_nulls", "any, any... -> int4", |_, a| {
        Ok(Int(a.iter().filter(|it| it.is_null()).count() as i64))
    });
    r.add_non_strict("num_nonnulls", "any, any... -> int4", |_, a| {
        Ok(Int(a.iter().filter(|it| !it.is_null()).count() as i64))
    });

    r.add_accessor("[]", "T[], int8 -> T", |_, a| {
        a[0].require_one_dimension()?;
        let at = usize::try_from(a[1].int().saturating_sub(a[0].lower_bound())).ok();
        Ok(at.and_then(|at| a[0].items().get(at)).cloned().unwrap_or_default())
    });
    // An internal operator that selects a subarray: `a[1][2]` uses it for `[1]`.
    r.add_accessor("[row]", "T[], int8 -> T[]", |_, a| {
        let at = usize::try_from(a[1].int()).ok().and_then(|index| index.checked_sub(1));
        let row = at.and_then(|at| a[0].items().get(at)).filter(|_| a[0].is_multidimensional());
        Ok(row.cloned().unwrap_or_default())
    });
    r.add_accessor("[:]", "T[], int8, int8 -> T[]", |_, a| {
        let first = a[0].lower_bound();
        let start = (a[1].int().max(first) - first) as usize;
        let end = a[2].int().saturating_add(1 - first).clamp(0, a[0].items().len() as i64) as usize;
        Ok(SqlValue::array(a[0].items().get(start..end).unwrap_or_default().to_vec()))
    });
    r.add_accessor("cardinality", "T[] -> int4", |_, a| {
        Ok(Int(a[0].list_dimensions().iter().product::<usize>() as i64))
    });
    r.add_accessor("array_length", "T[], int4 -> int4", |_, a| {
        describe_dimension(a, std::convert::identity)
    });
    r.add_accessor("array_lower", "T[], int4 -> int4", |_, a| {
        describe_dimension(a, |_| a[0].lower_bound())
    });
    r.add_accessor("array_upper", "T[], int4 -> int4", |_, a| {
        describe_dimension(a, |length| a[0].lower_bound() + length - 1)
    });
    r.add("@>", "T[], T[] -> bool", |_, a| Ok(Bool(contains_all(&a[0], &a[1]))));
    r.add("<@", "T[], T[] -> bool", |_, a| Ok(Bool(contains_all(&a[1], &a[0]))));
    r.add("&&", "T[], T[] -> bool", |_, a| {
        let present: BTreeSet<_> = a[0].items().iter().collect();
        Ok(Bool(a[1].items().iter().any(|item| !item.is_null() && present.contains(item))))
    });
    r.add_non_strict("array_append", "T[], T -> T[]", |_, a| {
        Ok(SqlValue::array([a[0].items(), &a[1..]].concat()))
    });
    r.add_non_strict("array_prepend", "T, T[] -> T[]", |_, a| {
        Ok(SqlValue::array([&a[..1], a[1].items()].concat()))
    });
    r.add_non_strict("array_cat", "T[], T[] -> T[]", |_, a| {
        Ok(if a.iter().all(SqlValue::is_null) {
            Null
        } else {
            SqlValue::array([a[0].items(), a[1].items()].concat())
        })
    });
    r.add_non_strict("array_remove", "T[], T -> T[]", |_, a| {
        Ok(if a[0].is_null() {
            Null
        } else {
            SqlValue::array(a[0].items().iter().filter(|it| **it != a[1]).cloned().collect())
        })
    });
    r.add_non_strict("array_replace", "T[], T, T -> T[]", |_, a| {
        let replace = |item: &SqlValue| if *item == a[1] { a[2].clone() } else { item.clone() };
        Ok(if a[0].is_null() {
            Null
        } else {
            SqlValue::array(a[0].items().iter().map(replace).collect())
        })
    });
    r.add_non_strict("array_position", "T[], T -> int4", |_, a| {
        Ok(a[0]
            .items()
            .iter()
            .position(|it| *it == a[1])
            .map_or(Null, |at| Int(at as i64 + a[0].lower_bound())))
    });
    r.add_non_strict("array_to_string", "T[], text -> text; T[], text, text -> text", |c, a| {
        if a[0].is_null() || a[1].is_null() {
            return Ok(Null);
        }
        let null = a.get(2).filter(|it| !it.is_null());
        c.meter().reserve(a[0].items().len() * SqlValue::count_bytes(&a[1..]))?;
        let items =
            a[0].items().iter().filter_map(|item| if item.is_null() { null } else { Some(item) });
        Ok(SqlValue::text(
            items.map(|item| c.format(item)).collect::<SqlResult<Vec<_>>>()?.join(a[1].str()),
        ))
    });
    r.add_non_strict("array_positions", "T[], T -> int4[]", |_, a| {
        let found = (a[0].lower_bound()..).zip(a[0].items()).filter(|(_, item)| **item == a[1]);
        Ok(if a[0].is_null() { Null } else { SqlValue::array(found.map(|it| Int(it.0)).collect()) })
    });
    r.add_accessor("array_ndims", "T[] -> int4", |_, a| {
        Ok(if a[0].items().is_empty() { Null } else { Int(a[0].list_dimensions().len() as i64) })
    });
    r.add("trim_array", "T[], int4 -> T[]", |_, a| {
        let (items, count) = (a[0].items(), usize::try_from(a[1].int()).ok());
        let Some(kept) = count.and_then(|count| items.len().checked_sub(count)) else {
            bail!("2202E", "number of elements to trim must be between 0 and {}", items.len())
        };
        Ok(SqlValue::array(items[..kept].to_vec()))
    });
    r.add_non_strict("array_fill", "T, int4[] -> T[]", |c, a| {
        let [Int(count @ 0..)] = a[1].items() else {
            refuse!("array_fill with these dimensions", "Give one length that is not negative.")
        };
        c.collect((0..*count).map(|_| Ok(a[0].clone())))
    });
    r.add_non_strict("enum_range", "T -> T[]", |c, _| list_labels(c).map(SqlValue::array));
    r.add_non_strict("enum_range", "T, T -> T[]", |c, a| {
        let mut labels = list_labels(c)?;
        // A null upper bound needs no special case, because null sorts after every label.
        labels.retain(|label| (a[0].is_null() || *label >= a[0]) && *label <= a[1]);
        Ok(SqlValue::array(labels))
    });
    r.add_non_strict("enum_first", "T -> T", |c, _| {
        Ok(list_labels(c)?.into_iter().next().unwrap_or_default())
    });
    r.add_non_strict("enum_last", "T -> T", |c, _| Ok(list_labels(c)?.pop().unwrap_or_default()));
    r.add("unnest", "T[] -> setof T", |_, a| Ok(a[0].clone()));
    r.add("generate_subscripts", "T[], int4 -> setof int4", |c, a| {
        let count = if a[1].int() == 1 { a[0].items().len() } else { 0 };
        c.collect((a[0].lower_bound()..).take(count).map(Int).map(Ok))
    });
    r.add_collector("array_agg", "T -> T[]", |_, a| Ok(SqlValue::array(a.to_vec())));
}
