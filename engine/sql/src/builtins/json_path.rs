//! Evaluates SQL/JSON paths: the `jsonb_path_*` functions and the operator `@?`.
//!
//! A path yields a sequence of JSON values, called items. Evaluation is depth-first: each item that
//! an accessor produces passes through the remaining accessors, and ends up in [`FoundItems`]. In
//! lax mode, the default, arrays are unwrapped as needed and missing members yield nothing. In
//! strict mode, such a mismatch is an error.

use super::{CallContext, FunctionRegistry, patterns};
use crate::SqlValue::{self, Bool, Json, Null};
use crate::limits::{BYTES_PER_STEP, with_stack};
use crate::syntax::json_path::{JsonPath, PathAccessor, PathExpr, PathPredicate};
use crate::value::decimal::RoundingMode;
use crate::{ErrorKind, ExactDecimal, JsonValue, SqlError, SqlResult};

/// The memory that the syntax tree of a path takes for each of its bytes.
const TREE_EXPANSION: usize = 64;

/// The values of `@` (the item that a filter tests) and `last` (the current array's last index).
#[derive(Clone, Copy)]
struct PathScope<'v> {
    current: &'v JsonValue,
    last: i64,
}

/// The items that an expression has produced.
#[derive(Default)]
struct FoundItems {
    items: Vec<JsonValue>,
    bytes: usize,
    /// Whether evaluation ends at the first item, as for an existence test in lax mode. Errors that
    /// later items would cause are then not raised.
    stops_at_first: bool,
}

impl FoundItems {
    fn is_complete(&self) -> bool {
        self.stops_at_first && !self.items.is_empty()
    }
}

/// Whether this is a data error, which predicates and the `silent` argument suppress.
fn is_suppressible(error: &SqlError) -> bool {
    error.kind == ErrorKind::Ordinary
        && (error.code.starts_with("2203") || matches!(error.code.as_str(), "22003" | "22012"))
}

fn suppress<T>(result: SqlResult<T>) -> SqlResult<Option<T>> {
    match result {
        Err(error) if is_suppressible(&error) => Ok(None),
        other => other.map(Some),
    }
}

/// Compares two items. `None` is the truth value unknown.
fn compare_items(operator: &str, a: &JsonValue, b: &JsonValue) -> Option<bool> {
    if operator == "starts" {
        let (JsonValue::String(text), JsonValue::String(start)) = (a, b) else { return None };
        return Some(text.starts_with(&**start));
    }
    if a.kind() != b.kind() {
        let has_null = matches!(a, JsonValue::Null) || matches!(b, JsonValue::Null);
        return has_null.then_some(matches!(operator, "!=" | "<>"));
    }
    a.is_scalar().then(|| match operator {
        "==" => a == b,
        "<" => a < b,
        "<=" => a <= b,
        ">" => a > b,
        ">=" => a >= b,
        _ => a != b,
    })
}

struct PathRun<'r, 'c, 'a> {
    context: &'r mut CallContext<'c, 'a>,
    root: &'r JsonValue,
    variables: Option<&'r JsonValue>,
    is_strict: bool,
}

impl PathRun<'_, '_, '_> {
    /// Counts a visit of `item` against the call's work limit, and checks for cancellation.
    fn charge(&mut self, item: &JsonValue) -> SqlResult<()> {
        let bytes = if item.is_scalar() { item.measure().0 } else { 0 };
        self.context.meter().spend(1 + bytes / BYTES_PER_STEP)?;
        self.context.session.poll_interrupt()
    }

    /// Handles an item that lacks the structure for an accessor: fails only in strict mode.
    fn report_mismatch(&self, code: &str, problem: &str) -> SqlResult<()> {
        if self.is_strict { Err(error!(code, "the JSON path {problem}")) } else { Ok(()) }
    }

    /// Evaluates `expr`, applies the accessors in `rest` to each item, and adds the results to
    /// `found`.
    fn evaluate(
        &mut self,
        expr: &PathExpr,
        rest: &[PathAccessor],
        scope: PathScope<'_>,
        found: &mut FoundItems,
    ) -> SqlResult<()> {
        let item = match expr {
            PathExpr::Root => self.root.clone(),
            PathExpr::Current => scope.current.clone(),
            PathExpr::Last => JsonValue::Number(scope.last.into()),
            PathExpr::Literal(value) => value.clone(),
            PathExpr::Variable(name) => match self.variables.and_then(|all| all.get(name)) {
                Some(value) => value.clone(),
                None => bail!("42704", "could not find jsonpath variable \"{name}\""),
            },
            PathExpr::Chain(head, accessors) => {
                return self.evaluate(head, accessors, scope, found);
            }
            PathExpr::Predicate(predicate) => {
                self.test(predicate, scope)?.map_or(JsonValue::Null, JsonValue::Bool)
            }
            PathExpr::Arithmetic(operator, sides) => {
                JsonValue::Number(self.calculate(operator, sides, scope)?)
            }
            PathExpr::Sign(sign, operand) => {
                for item in self.list_items(operand, scope, true)? {
                    let signed = match &item {
                        _ if found.is_complete() => break,
                        JsonValue::Number(it) if *sign == "-" => JsonValue::Number(it.negate()),
                        JsonValue::Number(_) => item.clone(),
                        _ if found.stops_at_first && rest.is_empty() => continue,
                        _ => bail!("2203B", "the operand of {sign} in a JSON path is not a number"),
                    };
                    self.follow(&signed, rest, scope, found)?;
                }
                return Ok(());
            }
        };
        self.follow(&item, rest, scope, found)
    }

    /// The items of an operand. With `unwraps`, lax mode replaces an array by its elements.
    fn list_items(
        &mut self,
        expr: &PathExpr,
        scope: PathScope<'_>,
        unwraps: bool,
    ) -> SqlResult<Vec<JsonValue>> {
        let (mut found, mut unwrapped) = (FoundItems::default(), FoundItems::default());
        with_stack(|| self.evaluate(expr, &[], scope, &mut found))?;
        if self.is_strict || !unwraps {
            return Ok(found.items);
        }
        for item in &found.items {
            self.apply(item, &PathAccessor::AllElements, &[], scope, &mut unwrapped)?;
        }
        Ok(unwrapped.items)
    }

    fn calculate(
        &mut self,
        operator: &str,
        [left, right]: &[PathExpr; 2],
        scope: PathScope<'_>,
    ) -> SqlResult<ExactDecimal> {
        let (left, right) =
            (self.list_items(left, scope, true)?, self.list_items(right, scope, true)?);
        let ([JsonValue::Number(a)], [JsonValue::Number(b)]) = (&left[..], &right[..]) else {
            bail!("22038", "an operand of {operator} in a JSON path is not a single number");
        };
        self.context.meter().spend(8 + (a.weight() + b.weight()) / BYTES_PER_STEP)?;
        match operator {
            "+" => a.add(b),
            "-" => a.add(&b.negate()),
            "*" => a.multiply(b),
            "/" => a.divide(b),
            _ => a.remainder(b),
        }
    }

    fn read_subscript(&mut self, expr: &PathExpr, scope: PathScope<'_>) -> SqlResult<i64> {
        let items = self.list_items(expr, scope, false)?;
        let index = match &items[..] {
            [JsonValue::Number(number)] => number.round(0, RoundingMode::TowardZero)?.to_integer(),
            _ => None,
        };
        index
            .filter(|index| i32::try_from(*index).is_ok())
            .ok_or_else(|| error!("22033", "a subscript in a JSON path is not a single integer"))
    }

    /// Applies `accessors` to `item`, and adds the results to `found`.
    fn follow(
        &mut self,
        item: &JsonValue,
        accessors: &[PathAccessor],
        scope: PathScope<'_>,
        found: &mut FoundItems,
    ) -> SqlResult<()> {
        self.charge(item)?;
        if found.is_complete() {
            return Ok(());
        }
        let Some((accessor, rest)) = accessors.split_first() else {
            let computed = if let JsonValue::Number(number) = item { number.weight() } else { 0 };
            found.bytes += size_of::<JsonValue>() + computed;
            found.items.push(item.clone());
            return self.context.meter().check_memory(found.bytes);
        };
        let takes_arrays = matches!(
            accessor,
            PathAccessor::AllElements
                | PathAccessor::Elements(_)
                | PathAccessor::Method("type" | "size")
        );
        let items = match item {
            JsonValue::Array(elements) if !self.is_strict && !takes_arrays => &elements[..],
            other => std::slice::from_ref(other),
        };
        for item in items {
            if found.is_complete() {
                break;
            }
            with_stack(|| self.apply(item, accessor, rest, scope, found))?;
        }
        Ok(())
    }

    /// Applies one accessor to `item`, and passes each result on to the accessors in `rest`.
    fn apply(
        &mut self,
        item: &JsonValue,
        accessor: &PathAccessor,
        rest: &[PathAccessor],
        scope: PathScope<'_>,
        found: &mut FoundItems,
    ) -> SqlResult<()> {
        self.charge(item)?;
        // Lax mode treats a non-array as an array of one element.
        let elements = match item {
            JsonValue::Array(elements) => Some(&elements[..]),
            other => (!self.is_strict).then_some(std::slice::from_ref(other)),
        };
        match (accessor, elements) {
            (PathAccessor::Member(name), _) => match item.get(name) {
                Some(member) => self.follow(member, rest, scope, found),
                None => self.report_mismatch("2203A", "names a member that does not exist"),
            },
            (PathAccessor::AllMembers, _) if matches!(item, JsonValue::Object(_)) => {
                item.members().iter().try_for_each(|it| self.follow(&it.1, rest, scope, found))
            }
            (PathAccessor::AllMembers, _) => self.report_mismatch("2203C", "needs an object"),
            (PathAccessor::AllElements, Some(elements)) => {
                elements.iter().try_for_each(|it| self.follow(it, rest, scope, found))
            }
            (PathAccessor::Elements(ranges), Some(elements)) => {
                let scope = PathScope { last: elements.len() as i64 - 1, ..scope };
                for (from, to) in ranges {
                    if found.is_complete() {
                        break;
                    }
                    let from = self.read_subscript(from, scope)?;
                    let to = to.as_ref().map_or(Ok(from), |to| self.read_subscript(to, scope))?;
                    if from < 0 || from > to || to > scope.last {
                        self.report_mismatch("22033", "has a subscript that is out of bounds")?;
                    }
                    for index in from.max(0)..=to.min(scope.last) {
                        self.follow(&elements[index as usize], rest, scope, found)?;
                    }
                }
                Ok(())
            }
            (PathAccessor::Method("size"), Some(elements)) => {
                self.follow(&JsonValue::Number((elements.len() as i64).into()), rest, scope, found)
            }
            (
                PathAccessor::AllElements
                | PathAccessor::Elements(_)
                | PathAccessor::Method("size"),
                None,
            ) => self.report_mismatch("22039", "needs an array"),
            (PathAccessor::Method("type"), _) => {
                self.follow(&JsonValue::String(item.kind().1.into()), rest, scope, found)
            }
            (PathAccessor::Method(method), _) => {
                let JsonValue::Number(number) = item else {
                    bail!("22036", "the JSON path method {method}() needs a number");
                };
                let result = match *method {
                    "floor" => number.round(0, RoundingMode::Floor)?,
                    "ceiling" => number.round(0, RoundingMode::Ceiling)?,
                    _ if number.sign() < 0 => number.negate(),
                    _ => number.clone(),
                };
                self.follow(&JsonValue::Number(result), rest, scope, found)
            }
            (PathAccessor::Filter(condition), _) => {
                if self.test(condition, PathScope { current: item, last: scope.last })?
                    == Some(true)
                {
                    self.follow(item, rest, scope, found)?;
                }
                Ok(())
            }
        }
    }

    /// Evaluates a predicate. `None` is the truth value unknown.
    fn test(&mut self, predicate: &PathPredicate, scope: PathScope<'_>) -> SqlResult<Option<bool>> {
        self.context.meter().spend(2)?;
        Ok(match predicate {
            PathPredicate::Not(inner) => self.test(inner, scope)?.map(|is_true| !is_true),
            PathPredicate::IsUnknown(inner) => Some(self.test(inner, scope)?.is_none()),
            // Three-valued logic: true decides an OR, and false decides an AND.
            PathPredicate::Combine(is_or, sides) => {
                let (left, decisive) = (with_stack(|| self.test(&sides[0], scope))?, Some(*is_or));
                if left == decisive {
                    return Ok(left);
                }
                let right = self.test(&sides[1], scope)?;
                if right == Some(!*is_or) { left } else { right }
            }
            PathPredicate::Exists(expr) => {
                let mut found =
                    FoundItems { stops_at_first: !self.is_strict, ..Default::default() };
                suppress(self.evaluate(expr, &[], scope, &mut found))?
                    .map(|()| !found.items.is_empty())
            }
            PathPredicate::Compare(operator, left, right) => {
                let Some(left) = suppress(self.list_items(left, scope, true))? else {
                    return Ok(None);
                };
                let Some(right) = suppress(self.list_items(right, scope, *operator != "starts"))?
                else {
                    return Ok(None);
                };
                let pairs = left.iter().flat_map(|a| right.iter().map(move |b| (a, b)));
                self.test_any(pairs, |run, (a, b)| {
                    run.charge(a)?;
                    run.charge(b).map(|()| compare_items(operator, a, b))
                })?
            }
            PathPredicate::Matches(expr, pattern, flags) => {
                let Some(items) = suppress(self.list_items(expr, scope, true))? else {
                    return Ok(None);
                };
                self.test_any(items.iter(), |run, item| run.match_item(item, pattern, flags))?
            }
        })
    }

    /// Whether any candidate passes. Strict mode returns unknown as soon as one result is unknown,
    /// and lax mode returns true as soon as one is true.
    fn test_any<T>(
        &mut self,
        candidates: impl Iterator<Item = T>,
        test: impl Fn(&mut Self, T) -> SqlResult<Option<bool>>,
    ) -> SqlResult<Option<bool>> {
        let (mut outcome, decisive) = (Some(false), (!self.is_strict).then_some(true));
        for candidate in candidates {
            match test(self, candidate)? {
                result if result == decisive => return Ok(result),
                Some(false) => {}
                result => outcome = result,
            }
        }
        Ok(outcome)
    }

    fn match_item(
        &mut self,
        item: &JsonValue,
        pattern: &str,
        flags: &str,
    ) -> SqlResult<Option<bool>> {
        self.charge(item)?;
        let JsonValue::String(text) = item else { return Ok(None) };
        // With both or neither of `s` and `m`, `.` and the anchors disagree on whether a line break
        // is special. The regex translation cannot express that.
        if flags.contains('s') == flags.contains('m') && text.contains('\n') {
            refuse!("this like_regex on several lines", "Give it one of the flags s and m.");
        }
        let arguments = [SqlValue::Text(text.clone()), SqlValue::text(pattern)];
        patterns::is_match(self.context, &arguments, &flags.replace('s', "")).map(Some)
    }
}

/// Evaluates a path. Returns the items found, and false if a suppressed error ended the evaluation.
/// `arguments` is `[target, path, vars, silent]`, or `[target, path]` for `@?`, which is silent.
fn run_path(
    context: &mut CallContext<'_, '_>,
    arguments: &[SqlValue],
    tests_existence: bool,
) -> SqlResult<(Vec<JsonValue>, bool)> {
    let (root, source) = (arguments[0].json(), arguments[1].str());
    context.meter().reserve(source.len() * TREE_EXPANSION)?;
    let JsonPath { is_strict, expr } = JsonPath::parse(source)?;
    let variables = arguments.get(2).map(SqlValue::json);
    if variables.is_some_and(|it| !matches!(it, JsonValue::Object(_))) {
        bail!("22023", "\"vars\" argument is not an object");
    }
    let is_silent = arguments.get(3).is_none_or(SqlValue::is_true);
    let mut found =
        FoundItems { stops_at_first: tests_existence && !is_strict, ..Default::default() };
    let mut run = PathRun { context, root, variables, is_strict };
    match run.evaluate(&expr, &[], PathScope { current: root, last: 0 }, &mut found) {
        Err(error) if !is_silent || !is_suppressible(&error) => Err(error),
        result => Ok((found.items, result.is_ok())),
    }
}

fn test_existence(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    let (items, is_complete) = run_path(context, a, true)?;
    Ok(if is_complete { Bool(!items.is_empty()) } else { Null })
}

fn test_predicate(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    match &run_path(context, a, false)?.0[..] {
        [JsonValue::Bool(result)] => Ok(Bool(*result)),
        [JsonValue::Null] => Ok(Null),
        _ if a[3].is_true() => Ok(Null),
        _ => bail!("22038", "single boolean result is expected"),
    }
}

pub(super) fn register(r: &mut FunctionRegistry) {
    const TEST: &str = "target: jsonb, path: text, vars: jsonb = {}, silent: bool = false -> bool";
    const ONE: &str = "target: jsonb, path: text, vars: jsonb = {}, silent: bool = false -> jsonb";
    const SET: &str =
        "target: jsonb, path: text, vars: jsonb = {}, silent: bool = false -> setof jsonb";
    r.add("@?", "jsonb, text -> bool", test_existence);
    r.add("jsonb_path_exists", TEST, test_existence);
    r.add("jsonb_path_match", TEST, test_predicate);
    r.add("jsonb_path_query", SET, |c, a| {
        let (items, _) = run_path(c, a, false)?;
        c.collect(items.into_iter().map(|item| Ok(Json(item))))
    });
    r.add("jsonb_path_query_array", ONE, |c, a| {
        Ok(Json(JsonValue::array(run_path(c, a, false)?.0)))
    });
    r.add("jsonb_path_query_first", ONE, |c, a| {
        Ok(run_path(c, a, false)?.0.into_iter().next().map_or(Null, Json))
    });
}
