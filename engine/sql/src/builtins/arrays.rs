//! Built-in functions on arrays and enums, and those that accept any type, such as `IS NULL` and
//! `greatest`.

use std::collections::BTreeSet;

use super::{CallContext, FunctionBody, FunctionRegistry};
use crate::base::{SqlResult, sqlstate};
use crate::value::SqlValue::*;
use crate::value::{JsonOrder, SqlType, SqlValue};

/// If either of two arrays has at most this many elements, they are compared without building a
/// set, which would allocate.
const LINEAR_SEARCH_ITEMS_MAX: usize = 8;

/// Returns, for each of `wanted`, whether it is among `items`. A null is never found.
fn search_items<'v>(items: &'v [SqlValue], wanted: &'v [SqlValue]) -> impl Iterator<Item = bool> {
    let needs_set = items.len().min(wanted.len()) > LINEAR_SEARCH_ITEMS_MAX;
    let set: Option<BTreeSet<&SqlValue>> = needs_set.then(|| items.iter().collect());
    wanted.iter().map(move |item| match &set {
        _ if item.is_null() => false,
        Some(set) => set.contains(item),
        None => items.contains(item),
    })
}

fn contains_all(outer: &SqlValue, inner: &SqlValue) -> bool {
    let outer = outer.clone().flatten();
    let inner = inner.clone().flatten();
    search_items(outer.items(), inner.items()).all(|is_found| is_found)
}

/// The subscripts at which the array `a[0]` has the element `a[1]`.
fn list_positions(a: &[SqlValue]) -> SqlResult<impl Iterator<Item = i64>> {
    a[0].require_one_dimension()?;
    let items = (a[0].lower_bound()..).zip(a[0].items());
    Ok(items.filter(|(_, item)| **item == a[1]).map(|(subscript, _)| subscript))
}

fn replace_elements(value: &SqlValue, old: &SqlValue, new: &SqlValue) -> SqlValue {
    match value {
        Array(items) => {
            value.with_items(items.iter().map(|item| replace_elements(item, old, new)).collect())
        }
        _ if value == old => new.clone(),
        _ => value.clone(),
    }
}

/// The labels of the enum that the call returns, or returns an array of.
fn list_labels(context: &mut CallContext<'_, '_>) -> SqlResult<Vec<SqlValue>> {
    let result = context.result;
    let SqlType::Enum(enum_type) = result.element().unwrap_or(result) else {
        bail!(sqlstate::UNDEFINED_FUNCTION, "the argument must be of an enum type")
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
            (it.is_strict, it.reads_arguments, it.units) = (false, false, 1)
        });
    }
    r.add_non_strict("greatest", "unprinted T, T... -> T", |c, a| {
        let json_order = JsonOrder::of(c.result);
        let values = a.iter().filter(|it| !it.is_null()).rev();
        Ok(values.max_by(|x, y| x.collate_with(y, json_order)).cloned().unwrap_or_default())
    });
    r.add_non_strict("least", "unprinted T, T... -> T", |c, a| {
        let json_order = JsonOrder::of(c.result);
        Ok(a.iter().min_by(|x, y| x.collate_with(y, json_order)).cloned().unwrap_or_default())
    });
    r.add_non_strict("num_nulls", "any, any... -> int4", |_, a| {
        Ok(Int(a.iter().filter(|it| it.is_null()).count() as i64))
    });
    r.add_non_strict("num_nonnulls", "any, any... -> int4", |_, a| {
        Ok(Int(a.iter().filter(|it| !it.is_null()).count() as i64))
    });

    r.add("@>", "T[], T[] -> bool", |_, a| Ok(Bool(contains_all(&a[0], &a[1]))));
    r.add("<@", "T[], T[] -> bool", |_, a| Ok(Bool(contains_all(&a[1], &a[0]))));
    r.add("&&", "T[], T[] -> bool", |_, a| {
        let left = a[0].clone().flatten();
        let right = a[1].clone().flatten();
        Ok(Bool(search_items(left.items(), right.items()).any(|is_found| is_found)))
    });
    r.add_non_strict(
        "array_remove",
        "anycompatiblearray, anycompatible -> anycompatiblearray",
        |_, a| {
            a[0].require_one_dimension()?;
            let kept = a[0].items().iter().filter(|item| **item != a[1]);
            Ok(if a[0].is_null() { Null } else { a[0].with_items(kept.cloned().collect()) })
        },
    );
    r.add_non_strict(
        "array_replace",
        "anycompatiblearray, anycompatible, anycompatible -> anycompatiblearray",
        |_, a| Ok(if a[0].is_null() { Null } else { replace_elements(&a[0], &a[1], &a[2]) }),
    );
    r.add_non_strict(
        "array_position",
        "anycompatiblearray, anycompatible -> int4; \
         anycompatiblearray, anycompatible, int4 -> int4",
        |_, a| {
            let start = match a.get(2) {
                Some(Null) => {
                    bail!(sqlstate::NULL_VALUE_NOT_ALLOWED, "initial position must not be null")
                }
                given => given.map_or(i64::MIN, SqlValue::int),
            };
            Ok(list_positions(a)?.find(|subscript| *subscript >= start).map_or(Null, Int))
        },
    );
    r.add_non_strict("array_to_string", "T[], text -> text; T[], text, text -> text", |c, a| {
        if a[0].is_null() || a[1].is_null() {
            return Ok(Null);
        }
        let null = a.get(2).filter(|it| !it.is_null());
        let array = a[0].clone().flatten();
        c.meter().reserve(array.items().len() * SqlValue::count_bytes(&a[1..]))?;
        let items =
            array.items().iter().filter_map(|item| if item.is_null() { null } else { Some(item) });
        Ok(SqlValue::text(
            items.map(|item| c.format(item)).collect::<SqlResult<Vec<_>>>()?.join(a[1].str()),
        ))
    });
    r.add_non_strict("array_positions", "anycompatiblearray, anycompatible -> int4[]", |_, a| {
        Ok(if a[0].is_null() {
            Null
        } else {
            SqlValue::array(list_positions(a)?.map(Int).collect())
        })
    });
    r.add_non_strict("enum_range", "anyenum -> T[]", |c, _| list_labels(c).map(SqlValue::array));
    r.add_non_strict("enum_range", "anyenum, anyenum -> T[]", |c, a| {
        let mut labels = list_labels(c)?;
        // A null upper bound needs no special case, because null sorts after every label.
        labels.retain(|label| (a[0].is_null() || *label >= a[0]) && *label <= a[1]);
        Ok(SqlValue::array(labels))
    });
    r.add_non_strict("enum_first", "anyenum -> anyenum", |c, _| {
        Ok(list_labels(c)?.into_iter().next().unwrap_or_default())
    });
    r.add_non_strict("enum_last", "anyenum -> anyenum", |c, _| {
        Ok(list_labels(c)?.pop().unwrap_or_default())
    });
    r.add("unnest", "T[] -> setof T", |_, a| Ok(a[0].clone().flatten()));
    r.add_collector("array_agg", "anynonarray -> T[]", |_, a| Ok(SqlValue::array(a.to_vec())));
}
