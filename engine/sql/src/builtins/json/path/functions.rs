//! The `jsonb_path_*` functions, and the operators `@?` and `@@`.
//!
//! A *silent* call suppresses the data errors of its path, such as a missing member in strict mode.

use super::{FoundItems, PathQuery, is_suppressible};
use crate::base::{SqlResult, sqlstate};
use crate::builtins::{CallContext, FunctionRegistry};
use crate::value::JsonValue;
use crate::value::SqlValue::{self, Bool, Json, Null};

#[derive(Clone, Copy, PartialEq)]
enum PathGoal {
    AllItems,
    Existence,
}

struct PathOutcome {
    items: Vec<JsonValue>,
    /// Whether a suppressed error ended the evaluation early.
    has_failed: bool,
}

/// Evaluates a path. `USES_ZONE` is set for the `_tz` variants of the functions.
/// `a` is `[target, path, vars, silent]`, or `[target, path]` for an operator, which is silent.
fn run_path<const USES_ZONE: bool>(
    context: &mut CallContext<'_, '_>,
    a: &[SqlValue],
    goal: PathGoal,
) -> SqlResult<PathOutcome> {
    let tests_existence = goal == PathGoal::Existence;
    a.get(2).map_or(Ok(()), |variables| variables.require_json_type("object"))?;
    let variables = a.get(2).unwrap_or(&Null);
    let query = PathQuery { path: &a[1], variables, uses_zone: USES_ZONE, tests_existence };
    let mut found = FoundItems::default();
    match query.run(context, a[0].json(), &mut found) {
        Err(error) if !is_silent(a) || !is_suppressible(&error) => Err(error),
        result => Ok(PathOutcome {
            items: found.items.into_iter().map(|item| item.json).collect(),
            has_failed: result.is_err(),
        }),
    }
}

fn is_silent(a: &[SqlValue]) -> bool {
    a.get(3).is_none_or(SqlValue::is_true)
}

fn test_existence<const USES_ZONE: bool>(
    context: &mut CallContext<'_, '_>,
    a: &[SqlValue],
) -> SqlResult<SqlValue> {
    let outcome = run_path::<USES_ZONE>(context, a, PathGoal::Existence)?;
    Ok(if outcome.has_failed { Null } else { Bool(!outcome.items.is_empty()) })
}

fn test_predicate<const USES_ZONE: bool>(
    context: &mut CallContext<'_, '_>,
    a: &[SqlValue],
) -> SqlResult<SqlValue> {
    match &run_path::<USES_ZONE>(context, a, PathGoal::AllItems)?.items[..] {
        [JsonValue::Bool(result)] => Ok(Bool(*result)),
        [JsonValue::Null] => Ok(Null),
        _ if is_silent(a) => Ok(Null),
        _ => bail!(sqlstate::SINGLETON_SQL_JSON_ITEM_REQUIRED, "single boolean result is expected"),
    }
}

fn register_functions<const USES_ZONE: bool>(r: &mut FunctionRegistry) {
    const TEST: &str =
        "target: jsonb, path: jsonpath, vars: jsonb = {}, silent: bool = false -> bool";
    const ONE: &str =
        "target: jsonb, path: jsonpath, vars: jsonb = {}, silent: bool = false -> jsonb";
    const SET: &str =
        "target: jsonb, path: jsonpath, vars: jsonb = {}, silent: bool = false -> setof jsonb";
    let name = |base: &str| [base, if USES_ZONE { "_tz" } else { "" }].concat();
    r.add(&name("jsonb_path_exists"), TEST, test_existence::<USES_ZONE>);
    r.add(&name("jsonb_path_match"), TEST, test_predicate::<USES_ZONE>);
    r.add(&name("jsonb_path_query"), SET, |c, a| {
        let items = run_path::<USES_ZONE>(c, a, PathGoal::AllItems)?.items;
        c.collect(items.into_iter().map(|item| Ok(Json(item))))
    });
    r.add(&name("jsonb_path_query_array"), ONE, |c, a| {
        Ok(Json(JsonValue::array(run_path::<USES_ZONE>(c, a, PathGoal::AllItems)?.items)))
    });
    r.add(&name("jsonb_path_query_first"), ONE, |c, a| {
        Ok(run_path::<USES_ZONE>(c, a, PathGoal::AllItems)?
            .items
            .into_iter()
            .next()
            .map_or(Null, Json))
    });
}

pub(in crate::builtins) fn register(r: &mut FunctionRegistry) {
    r.add("@?", "jsonb, jsonpath -> bool", test_existence::<false>);
    r.add_typed("@@", "jsonb, jsonpath -> bool", test_predicate::<false>);
    register_functions::<false>(r);
    register_functions::<true>(r);
}
