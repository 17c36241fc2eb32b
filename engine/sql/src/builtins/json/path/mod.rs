//! Evaluates SQL/JSON paths. [`PathQuery`] is the entry point.
//!
//! A path yields a sequence of JSON values, called items. Evaluation is depth-first: each item that
//! an accessor produces passes through the remaining accessors, and ends up in [`FoundItems`]. In
//! lax mode, the default, arrays are unwrapped as needed and missing members yield nothing. In
//! strict mode, such a mismatch is an error.

mod functions;
mod items;
mod times;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

pub(in crate::builtins) use self::functions::register;
pub(in crate::builtins) use self::items::PathItem;
use self::times::{PathTime, PathZone};
use crate::base::limits::{BYTES_PER_UNIT, with_stack};
use crate::base::{ErrorKind, SqlError, SqlResult, SqlState, sqlstate};
use crate::builtins::text::patterns;
use crate::builtins::{CallContext, sizes};
use crate::value::SqlValue::{self, Json};
use crate::value::json::path::{
    JsonPath, LAST_LEVEL, PATH_EXPANSION, PathAccessor, PathExpr, PathPredicate,
};
use crate::value::number::decimal::RoundingMode;
use crate::value::{ExactDecimal, JsonValue};

/// The work units for a method that converts an item.
const METHOD_UNITS: usize = 16;
/// `keyvalue()` numbers the objects outside the document with multiples of this.
const OBJECT_ID_STRIDE: usize = 10_000_000_000;

/// The values of `@` (the item that a filter tests) and `last` (the current array's last index).
#[derive(Clone, Copy)]
struct PathScope<'v> {
    current: &'v PathItem,
    last: i64,
    /// Whether an accessor fails on an item that lacks the structure for it: in strict mode, except
    /// after `.**`.
    reports_mismatches: bool,
}

impl PathScope<'_> {
    fn report_mismatch(self, code: SqlState, problem: &str) -> SqlResult<()> {
        if self.reports_mismatches { Err(error!(code, "the JSON path {problem}")) } else { Ok(()) }
    }
}

/// The items that an expression has produced.
#[derive(Default)]
struct FoundItems {
    items: Vec<PathItem>,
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
        && error.code.class() == sqlstate::DATA_EXCEPTION
        && error.code != sqlstate::INVALID_REGULAR_EXPRESSION
}

pub(in crate::builtins) fn suppress<T>(result: SqlResult<T>) -> SqlResult<Option<T>> {
    match result {
        Err(error) if is_suppressible(&error) => Ok(None),
        other => other.map(Some),
    }
}

fn find_single_number(items: &[PathItem]) -> Option<&ExactDecimal> {
    if let [PathItem { json: JsonValue::Number(number), .. }] = items { Some(number) } else { None }
}

/// How lax mode treats an array among the items of an operand.
#[derive(Clone, Copy, PartialEq)]
enum OperandArrays {
    /// The array is replaced by its elements.
    Unwrap,
    Keep,
}

/// The state of one evaluation of a path on the document `root`.
struct PathRun<'r, 'c, 'a> {
    context: &'r mut CallContext<'c, 'a>,
    root: &'r JsonValue,
    variables: &'r SqlValue,
    zone: PathZone,
    /// The IDs that `keyvalue()` gives to objects, by the memory address of their members.
    object_ids: BTreeMap<usize, usize>,
    identified_objects: usize,
    is_strict: bool,
}

impl PathRun<'_, '_, '_> {
    /// Counts a visit of `item` against the call's work limit, and checks for cancellation.
    fn charge(&mut self, item: &PathItem) -> SqlResult<()> {
        let bytes = if item.json.is_scalar() { item.json.measure().0 } else { 0 };
        self.context.spend(1 + bytes / BYTES_PER_UNIT)
    }

    fn read_variable(&mut self, name: &str) -> SqlResult<PathItem> {
        match self.variables {
            Json(all) if let Some(value) = all.get(name) => Ok(value.clone().into()),
            SqlValue::Row(names, values) if let Some(at) = names.find(name) => {
                self.context.meter().reserve(values[at].measure().0)?;
                match PathTime::from_sql(&values[at])? {
                    Some(time) => Ok(PathItem::from_time(time)),
                    None => self.context.convert_to_json(&values[at]).map(PathItem::from),
                }
            }
            _ => bail!(sqlstate::UNDEFINED_OBJECT, "could not find jsonpath variable \"{name}\""),
        }
    }

    /// The `id` of `keyvalue()`, which in PostgreSQL is the object's offset in the document.
    fn identify_object(&mut self, object: &JsonValue) -> SqlResult<usize> {
        if self.object_ids.is_empty() {
            self.context.meter().reserve(2 * self.root.measure().0)?;
            self.object_ids.insert(self.root.members().as_ptr().addr(), 0);
            sizes::lay_out_jsonb(0, self.root, &mut |object, offset| {
                self.object_ids.insert(object.members().as_ptr().addr(), offset);
            });
        }
        self.identified_objects += 1;
        let offset = self.object_ids.get(&object.members().as_ptr().addr());
        Ok(offset.copied().unwrap_or(self.identified_objects * OBJECT_ID_STRIDE))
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
            PathExpr::Current => return self.apply_chain(scope.current, rest, scope, found),
            PathExpr::Last => JsonValue::Number(scope.last.into()),
            PathExpr::Literal(value) => value.clone(),
            PathExpr::Variable(name) => {
                let item = self.read_variable(name)?;
                return self.apply_chain(&item, rest, scope, found);
            }
            // `rest` is empty here, because the parser merges nested chains into one.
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
                for item in self.list_items(operand, scope, OperandArrays::Unwrap)? {
                    let signed = match &item.json {
                        _ if found.is_complete() => break,
                        JsonValue::Number(it) if *sign == "-" => JsonValue::Number(it.negate()),
                        JsonValue::Number(_) => item.json.clone(),
                        // As in PostgreSQL, a lax existence test skips items that are not numbers.
                        _ if found.stops_at_first && rest.is_empty() => continue,
                        _ => bail!(
                            sqlstate::SQL_JSON_NUMBER_NOT_FOUND,
                            "the operand of {sign} in a JSON path is not a number"
                        ),
                    };
                    self.apply_chain(&signed.into(), rest, scope, found)?;
                }
                return Ok(());
            }
        };
        self.apply_chain(&item.into(), rest, scope, found)
    }

    /// Returns the items of an operand. Strict mode never unwraps arrays.
    fn list_items(
        &mut self,
        expr: &PathExpr,
        scope: PathScope<'_>,
        arrays: OperandArrays,
    ) -> SqlResult<Vec<PathItem>> {
        let mut found = FoundItems::default();
        let mut unwrapped = FoundItems::default();
        with_stack(|| self.evaluate(expr, &[], scope, &mut found))?;
        if self.is_strict || arrays == OperandArrays::Keep {
            return Ok(found.items);
        }
        for item in &found.items {
            self.apply_accessor(item, &PathAccessor::AllElements, &[], scope, &mut unwrapped)?;
        }
        Ok(unwrapped.items)
    }

    fn calculate(
        &mut self,
        operator: &str,
        [left, right]: &[PathExpr; 2],
        scope: PathScope<'_>,
    ) -> SqlResult<ExactDecimal> {
        let left = self.list_items(left, scope, OperandArrays::Unwrap)?;
        let right = self.list_items(right, scope, OperandArrays::Unwrap)?;
        let Some((a, b)) = find_single_number(&left).zip(find_single_number(&right)) else {
            bail!(
                sqlstate::SINGLETON_SQL_JSON_ITEM_REQUIRED,
                "an operand of {operator} in a JSON path is not a single number"
            );
        };
        self.context.meter().spend(8 + (a.weight() + b.weight()) / BYTES_PER_UNIT)?;
        match operator {
            "+" => a.add(b),
            "-" => a.add(&b.negate()),
            "*" => a.multiply(b),
            "/" => a.divide(b),
            _ => a.remainder(b),
        }
    }

    fn read_subscript(&mut self, expr: &PathExpr, scope: PathScope<'_>) -> SqlResult<i64> {
        let items = self.list_items(expr, scope, OperandArrays::Keep)?;
        let index = match find_single_number(&items) {
            Some(number) => number.round(0, RoundingMode::TowardZero)?.to_integer(),
            _ => None,
        };
        index.filter(|index| i32::try_from(*index).is_ok()).ok_or_else(|| {
            error!(
                sqlstate::INVALID_SQL_JSON_SUBSCRIPT,
                "a subscript in a JSON path is not a single integer"
            )
        })
    }

    /// Applies `accessors` to `item`, and adds the results to `found`.
    fn apply_chain(
        &mut self,
        item: &PathItem,
        accessors: &[PathAccessor],
        scope: PathScope<'_>,
        found: &mut FoundItems,
    ) -> SqlResult<()> {
        self.charge(item)?;
        if found.is_complete() {
            return Ok(());
        }
        let Some((accessor, rest)) = accessors.split_first() else {
            let computed =
                if item.json.is_scalar() { item.json.measure().0 } else { size_of::<PathItem>() };
            found.bytes += size_of::<PathItem>() + computed;
            found.items.push(item.clone());
            return self.context.meter().check_memory(found.bytes);
        };
        // In lax mode, an accessor that does not expect an array applies to each of its elements.
        let takes_arrays = matches!(
            accessor,
            PathAccessor::AllElements
                | PathAccessor::Elements(_)
                | PathAccessor::Descendants(_)
                | PathAccessor::Method("type" | "size", _)
        );
        let items = match &item.json {
            JsonValue::Array(elements) if !self.is_strict && !takes_arrays => &elements[..],
            _ => return with_stack(|| self.apply_accessor(item, accessor, rest, scope, found)),
        };
        for item in items {
            if found.is_complete() {
                break;
            }
            with_stack(|| self.apply_accessor(&item.clone().into(), accessor, rest, scope, found))?;
        }
        Ok(())
    }

    /// `.**`: passes the values at `levels` on to `rest`. `item` is at `level`.
    fn descend(
        &mut self,
        (item, level): (&PathItem, u32),
        levels: &RangeInclusive<u32>,
        rest: &[PathAccessor],
        scope: PathScope<'_>,
        found: &mut FoundItems,
    ) -> SqlResult<()> {
        self.charge(item)?;
        // `.**{last}` selects the scalars at any depth.
        let is_leaf = level > 0 && item.json.is_scalar();
        if levels.contains(&level) || (is_leaf && *levels == (LAST_LEVEL..=LAST_LEVEL)) {
            self.apply_chain(item, rest, scope, found)?;
        }
        let elements =
            if let JsonValue::Array(elements) = &item.json { &elements[..] } else { &[] };
        for child in elements.iter().chain(item.json.members().iter().map(|(_, value)| value)) {
            if level >= *levels.end() || found.is_complete() {
                break;
            }
            with_stack(|| {
                self.descend((&child.clone().into(), level + 1), levels, rest, scope, found)
            })?;
        }
        Ok(())
    }

    /// `keyvalue()`: passes an object for each member on to `rest`.
    fn apply_keyvalue(
        &mut self,
        object: &JsonValue,
        rest: &[PathAccessor],
        scope: PathScope<'_>,
        found: &mut FoundItems,
    ) -> SqlResult<()> {
        let JsonValue::Object(members) = object else {
            bail!(
                sqlstate::SQL_JSON_OBJECT_NOT_FOUND,
                "the JSON path method keyvalue() needs an object"
            )
        };
        let id = JsonValue::Number((self.identify_object(object)? as i64).into());
        for (key, value) in members.iter() {
            self.context.meter().spend(METHOD_UNITS)?;
            let pair = JsonValue::object(vec![
                ("id".into(), id.clone()),
                ("key".into(), JsonValue::String(key.clone())),
                ("value".into(), value.clone()),
            ]);
            self.apply_chain(&pair.into(), rest, scope, found)?;
        }
        Ok(())
    }

    /// Applies one accessor to `item`, and passes each result on to the accessors in `rest`.
    fn apply_accessor(
        &mut self,
        item: &PathItem,
        accessor: &PathAccessor,
        rest: &[PathAccessor],
        scope: PathScope<'_>,
        found: &mut FoundItems,
    ) -> SqlResult<()> {
        self.charge(item)?;
        // Lax mode treats a non-array as an array of one element.
        let elements = match &item.json {
            JsonValue::Array(elements) => Some(&elements[..]),
            other => (!self.is_strict).then_some(std::slice::from_ref(other)),
        };
        // A scalar is its own only element. Reusing the item keeps its date or time value.
        let to_item = |element: &JsonValue| {
            if item.json.is_scalar() { item.clone() } else { element.clone().into() }
        };
        match (accessor, elements) {
            (PathAccessor::Member(name), _) => match item.json.get(name) {
                Some(member) => self.apply_chain(&to_item(member), rest, scope, found),
                None => scope.report_mismatch(
                    sqlstate::SQL_JSON_MEMBER_NOT_FOUND,
                    "names a member that does not exist",
                ),
            },
            (PathAccessor::AllMembers, _) if matches!(item.json, JsonValue::Object(_)) => item
                .json
                .members()
                .iter()
                .try_for_each(|it| self.apply_chain(&to_item(&it.1), rest, scope, found)),
            (PathAccessor::AllMembers, _) => {
                scope.report_mismatch(sqlstate::SQL_JSON_OBJECT_NOT_FOUND, "needs an object")
            }
            (PathAccessor::AllElements, Some(elements)) => elements
                .iter()
                .try_for_each(|it| self.apply_chain(&to_item(it), rest, scope, found)),
            (PathAccessor::Elements(ranges), Some(elements)) => {
                let scope = PathScope { last: elements.len() as i64 - 1, ..scope };
                for (from, to) in ranges {
                    if found.is_complete() {
                        break;
                    }
                    let from = self.read_subscript(from, scope)?;
                    let to = to.as_ref().map_or(Ok(from), |to| self.read_subscript(to, scope))?;
                    if from < 0 || from > to || to > scope.last {
                        scope.report_mismatch(
                            sqlstate::INVALID_SQL_JSON_SUBSCRIPT,
                            "has a subscript that is out of bounds",
                        )?;
                    }
                    for index in from.max(0)..=to.min(scope.last) {
                        self.apply_chain(&to_item(&elements[index as usize]), rest, scope, found)?;
                    }
                }
                Ok(())
            }
            (PathAccessor::Method("size", _), Some(elements)) => self.apply_chain(
                &JsonValue::Number((elements.len() as i64).into()).into(),
                rest,
                scope,
                found,
            ),
            (
                PathAccessor::AllElements
                | PathAccessor::Elements(_)
                | PathAccessor::Method("size", _),
                None,
            ) => scope.report_mismatch(sqlstate::SQL_JSON_ARRAY_NOT_FOUND, "needs an array"),
            (PathAccessor::Descendants(levels), _) => {
                let scope = PathScope { reports_mismatches: false, ..scope };
                self.descend((item, 0), levels, rest, scope, found)
            }
            (PathAccessor::Method("keyvalue", _), _) => {
                self.apply_keyvalue(&item.json, rest, scope, found)
            }
            (PathAccessor::Method(method, arguments), _) => {
                let template_bytes = arguments.first().map_or(0, |it| it.measure().0);
                self.context.meter().spend(METHOD_UNITS + template_bytes)?;
                let result = item.call_method(method, arguments, &self.zone)?;
                self.apply_chain(&result, rest, scope, found)
            }
            (PathAccessor::Filter(condition), _) => {
                if self.test(condition, PathScope { current: item, ..scope })? == Some(true) {
                    self.apply_chain(item, rest, scope, found)?;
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
                let left = with_stack(|| self.test(&sides[0], scope))?;
                let decisive = Some(*is_or);
                if left == decisive {
                    return Ok(left);
                }
                let right = self.test(&sides[1], scope)?;
                let neutral = Some(!*is_or);
                if right == neutral { left } else { right }
            }
            PathPredicate::Exists(expr) => {
                let mut found =
                    FoundItems { stops_at_first: !self.is_strict, ..Default::default() };
                suppress(self.evaluate(expr, &[], scope, &mut found))?
                    .map(|()| !found.items.is_empty())
            }
            PathPredicate::Compare(operator, left, right) => {
                let Some(left) = suppress(self.list_items(left, scope, OperandArrays::Unwrap))?
                else {
                    return Ok(None);
                };
                // The prefix of `starts with` is not unwrapped.
                let arrays =
                    if *operator == "starts" { OperandArrays::Keep } else { OperandArrays::Unwrap };
                let Some(right) = suppress(self.list_items(right, scope, arrays))? else {
                    return Ok(None);
                };
                let pairs = left.iter().flat_map(|a| right.iter().map(move |b| (a, b)));
                self.test_any(pairs, |run, (a, b)| {
                    run.charge(a)?;
                    run.charge(b)?;
                    a.compare(operator, b, &run.zone)
                })?
            }
            PathPredicate::Matches(expr, pattern, flags) => {
                let Some(items) = suppress(self.list_items(expr, scope, OperandArrays::Unwrap))?
                else {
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
        let mut outcome = Some(false);
        let decisive = if self.is_strict { None } else { Some(true) };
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
        item: &PathItem,
        pattern: &str,
        flags: &str,
    ) -> SqlResult<Option<bool>> {
        self.charge(item)?;
        let Some(text) = item.as_string() else { return Ok(None) };
        // XQuery's flags, as those of PostgreSQL's regular expressions.
        let mode = match (flags.contains('s'), flags.contains('m')) {
            _ if flags.contains('q') => "q",
            (false, false) => "p",
            (false, true) => "n",
            (true, false) => "s",
            (true, true) => "w",
        };
        let flags = [mode, if flags.contains('i') { "i" } else { "" }].concat();
        let arguments = [SqlValue::text(text), SqlValue::text(pattern)];
        patterns::is_match(self.context, &arguments, &flags).map(Some)
    }
}

/// A path, and how to evaluate it.
pub(in crate::builtins) struct PathQuery<'v> {
    /// A `jsonpath`.
    pub(in crate::builtins) path: &'v SqlValue,
    /// A JSON object or a row.
    pub(in crate::builtins) variables: &'v SqlValue,
    /// Whether the result can depend on the session's time zone.
    pub(in crate::builtins) uses_zone: bool,
    pub(in crate::builtins) tests_existence: bool,
}

impl PathQuery<'_> {
    pub(in crate::builtins) fn list_items(
        &self,
        context: &mut CallContext<'_, '_>,
        root: &JsonValue,
    ) -> SqlResult<Vec<PathItem>> {
        let mut found = FoundItems::default();
        self.run(context, root, &mut found).map(|()| found.items)
    }

    fn run(
        &self,
        context: &mut CallContext<'_, '_>,
        root: &JsonValue,
        found: &mut FoundItems,
    ) -> SqlResult<()> {
        let SqlValue::Structured(path) = self.path else { return Ok(()) };
        let source = path.parts[0].str();
        context.meter().reserve(source.len() * PATH_EXPANSION)?;
        let JsonPath { is_strict, expr } = JsonPath::parse(source)?;
        found.stops_at_first = self.tests_existence && !is_strict;
        let zone = PathZone {
            zone: context.zone().clone(),
            now_micros: if self.uses_zone { context.session.now_micros() } else { 0 },
            is_allowed: self.uses_zone,
        };
        let mut run = PathRun {
            context,
            root,
            variables: self.variables,
            zone,
            object_ids: BTreeMap::new(),
            identified_objects: 0,
            is_strict,
        };
        let scope =
            PathScope { current: &root.clone().into(), last: 0, reports_mismatches: is_strict };
        run.evaluate(&expr, &[], scope, found)
    }
}
