//! Parses field operators and their operands. The parser has a `scope` only for a policy's filter,
//! which can use variables but not the expensive operators.

use super::policy::{FROM_SHAPE, MISPLACED_FROM_MESSAGE};
use super::{
    Error, FILTER_LIST_LEN_MAX, FilterErrorKind, FilterParser, FilterResult, TimeStrictness,
    truncate_for_error,
};
use crate::base::work::{WorkExceeded, WorkNeed, offload};
use crate::document::filter::near::{NearTest, read_area};
use crate::document::filter::pattern::{ParsedPattern, REGEX_COMPILE_UNITS_MAX};
use crate::document::filter::{
    ElemMatch, FieldTest, FilterRegex, REGEX_PATTERN_BYTES_MAX, REGEXES_PER_FILTER_MAX, TextTest,
    TypedComparison, TypedTest, ValueSet,
};
use crate::document::json::{JsonType, Value};

/// The maximum work for compiling a filter's patterns on the request's thread: about 2 ms.
const INLINE_COMPILE_UNITS_MAX: usize = 1_000_000;

/// The size of all operands of `$typed` in one filter.
const TYPED_BYTES_MAX: usize = 128 << 10;
/// The work units for type-checking one `$typed` operand, and for each of its bytes.
const TYPED_BIND_UNITS: usize = 10_000;
const TYPED_BYTE_UNITS: usize = 32;

/// Operators at the top of a filter or between fields.
const LOGICAL_OPERATORS: [&str; 4] = ["$and", "$or", "$nor", "$not"];

/// Operators on a field.
const FIELD_OPERATORS: [&str; 20] = [
    "$eq",
    "$ne",
    "$gt",
    "$gte",
    "$lt",
    "$lte",
    "$in",
    "$nin",
    "$exists",
    "$type",
    "$not",
    "$all",
    "$elemMatch",
    "$size",
    "$contains",
    "$startsWith",
    "$regex",
    "$text",
    "$near",
    "$within",
];

impl FilterParser<'_> {
    pub(super) fn parse_test(&mut self, operator: &str, value: &Value) -> FilterResult<FieldTest> {
        self.count_operator()?;
        Ok(match operator {
            "$eq" => FieldTest::Eq(self.parse_operand(value)?),
            "$ne" => FieldTest::Ne(self.parse_operand(value)?),
            "$gt" => FieldTest::Gt(self.parse_operand(value)?),
            "$gte" => FieldTest::Gte(self.parse_operand(value)?),
            "$lt" => FieldTest::Lt(self.parse_operand(value)?),
            "$lte" => FieldTest::Lte(self.parse_operand(value)?),
            "$in" => FieldTest::In(self.parse_list(operator, value)?),
            "$nin" => FieldTest::Nin(self.parse_list(operator, value)?),
            "$exists" => match value {
                Value::Bool(wanted) => FieldTest::Exists(*wanted),
                _ => return Err(self.invalid("$exists expects true or false")),
            },
            "$type" => FieldTest::Type(self.parse_types(value)?),
            "$not" => FieldTest::Not(self.parse_negation(value)?),
            "$all" => match self.parse_list(operator, value)? {
                // An empty list is not an error if an unset policy variable may have produced it.
                values if values.as_slice().is_empty() && self.unset.borrow().is_none() => {
                    return Err(self.invalid("$all expects at least one value"));
                }
                values => FieldTest::All(values),
            },
            "$elemMatch" => FieldTest::ElemMatch(self.parse_elem_match(value)?),
            "$size" => FieldTest::Size(self.parse_size(value)?),
            "$contains" => FieldTest::Contains(self.parse_string(operator, value)?),
            "$startsWith" => FieldTest::StartsWith(self.parse_string(operator, value)?),
            "$regex" => FieldTest::Regex(self.parse_regex(value)?),
            "$text" => FieldTest::Text(self.parse_text_search(value)?),
            "$near" => {
                self.check_search(operator)?;
                FieldTest::Near(NearTest::parse(value).map_err(|problem| self.invalid(problem))?)
            }
            "$within" => {
                self.check_search(operator)?;
                FieldTest::Within(read_area(value).map_err(|problem| self.invalid(problem))?)
            }
            "$typed" => {
                return Err(self.invalid("$typed must be the only operator of a top-level field"));
            }
            "$options" => {
                return Err(self.invalid(
                    "put $regex options in the pattern, such as `(?i)` for case-insensitive \
                         matching",
                ));
            }
            "$from" if self.scope.is_some() => return Err(self.invalid(MISPLACED_FROM_MESSAGE)),
            _ if operator.starts_with('$') => {
                return Err(self.build_operator_error(operator, "on a field"));
            }
            _ => {
                return Err(self.invalid(format!(
                    "`{}` is not an operator and cannot be mixed with operators",
                    truncate_for_error(operator)
                )));
            }
        })
    }

    pub(super) fn parse_typed(&mut self, operand: &Value) -> FilterResult<FieldTest> {
        self.count_operator()?;
        if self.scope.is_some() {
            return Err(self.invalid("policies cannot use $typed: use $sql"));
        }
        let bytes = operand.to_bytes().len();
        self.typed_bytes += bytes;
        if self.typed_bytes > TYPED_BYTES_MAX {
            let message =
                format!("a filter can have at most {TYPED_BYTES_MAX} bytes of typed values");
            return Err(self.error(FilterErrorKind::TooLarge, message));
        }
        let units = TYPED_BIND_UNITS + bytes * TYPED_BYTE_UNITS;
        if self.meter.is_some_and(|meter| meter.spend(units).is_err()) {
            return Err(self.error(FilterErrorKind::TooLarge, "the filter exceeds the work limit"));
        }
        let bound =
            TypedComparison::parse(operand).map_err(|error| self.invalid(&*error.message))?;
        let regex = bound.pattern.as_deref().map(|it| self.parse_regex(&it.into())).transpose()?;
        Ok(FieldTest::Typed(TypedTest { bound: bound.into(), regex }))
    }

    fn parse_list(&mut self, operator: &str, value: &Value) -> FilterResult<ValueSet> {
        if let Some(scope) = self.scope
            && let Some(values) = self.resolve_list(scope, operator, value)?
        {
            return Ok(values);
        }
        let Value::Array(items) = value else {
            let message = match (self.scope, value) {
                (Some(_), Value::Object(_)) => {
                    format!("{operator} expects an array, a variable, or `{FROM_SHAPE}`")
                }
                _ => format!("{operator} expects an array"),
            };
            return Err(self.invalid(message));
        };
        if items.len() > FILTER_LIST_LEN_MAX {
            let message = format!("{operator} accepts at most {FILTER_LIST_LEN_MAX} values");
            return Err(self.error(FilterErrorKind::TooLarge, message));
        }
        let mut values = Vec::with_capacity(items.len());
        for (position, item) in items.iter().enumerate() {
            values.push(
                self.parse_at_key(&position.to_string(), |parser| parser.parse_operand(item))?,
            );
        }
        Ok(ValueSet::new(values))
    }

    fn parse_types(&self, value: &Value) -> FilterResult<Vec<JsonType>> {
        let names = match value {
            Value::Array(items) => items.as_slice(),
            single => std::slice::from_ref(single),
        };
        let kind = |name: &Value| name.as_str().and_then(JsonType::from_name);
        match names.iter().map(kind).collect::<Option<Vec<_>>>() {
            Some(mut kinds) if !kinds.is_empty() => {
                kinds.sort_unstable();
                kinds.dedup();
                Ok(kinds)
            }
            _ => {
                let known = JsonType::ALL.map(JsonType::name).join(", ");
                Err(self.invalid(format!(
                    "$type expects a type name or an array of type names; valid types are {known}"
                )))
            }
        }
    }

    fn parse_negation(&mut self, value: &Value) -> FilterResult<Vec<FieldTest>> {
        match value {
            Value::Object(entries) if !entries.is_empty() => {
                self.parse_nested(|parser| parser.parse_operators(entries))
            }
            _ => Err(self.invalid(
                "$not on a field expects an object of operators; use $ne to exclude a value",
            )),
        }
    }

    pub(super) fn parse_elem_match(&mut self, value: &Value) -> FilterResult<ElemMatch> {
        let entries = match value {
            Value::Object(entries) if !entries.is_empty() => entries,
            _ => {
                return Err(self.invalid(
                    "$elemMatch expects a non-empty object of operators or a non-empty filter",
                ));
            }
        };
        // Array elements have no system fields.
        let times = std::mem::replace(&mut self.times, TimeStrictness::AsText);
        let is_in_elem_match = std::mem::replace(&mut self.is_in_elem_match, true);
        let read = self.parse_nested(|parser| match tests_the_element_itself(entries) {
            true => parser.parse_operators(entries).map(ElemMatch::Value),
            false => parser.parse_filter(value).map(ElemMatch::Object),
        });
        (self.times, self.is_in_elem_match) = (times, is_in_elem_match);
        read
    }

    fn parse_size(&self, value: &Value) -> FilterResult<u64> {
        value.as_u64().ok_or_else(|| self.invalid("$size expects a non-negative integer"))
    }

    fn parse_string(&self, operator: &str, value: &Value) -> FilterResult<String> {
        match (value, self.scope) {
            (Value::String(text), None) => Ok(text.clone()),
            (Value::String(name), Some(scope)) => match self.resolve_operand(scope, value)? {
                Value::String(text) => Ok(text),
                _ => {
                    // A number cannot match a string, so treat the variable as unset.
                    self.unset.borrow_mut().get_or_insert_with(|| name.clone());
                    Ok(String::new())
                }
            },
            _ => Err(self.invalid(format!("{operator} expects a string"))),
        }
    }

    pub(super) fn parse_text_search(&mut self, value: &Value) -> FilterResult<TextTest> {
        self.check_search("$text")?;
        TextTest::parse(value).map_err(|problem| self.invalid(problem))
    }

    /// Checks that the filter may have another search. The cost of a search grows with the size of
    /// a value, so policies allow none, and other filters share a limit with regular expressions.
    fn check_search(&mut self, operator: &str) -> FilterResult<()> {
        if self.scope.is_some() {
            let message = format!(
                "policies cannot use {operator}, because it can be slow and would block other \
                 writes: use $contains, $in or comparisons"
            );
            return Err(self.invalid(message));
        }
        self.regexes += 1;
        if self.regexes > REGEXES_PER_FILTER_MAX {
            let message = format!(
                "a filter can have at most {REGEXES_PER_FILTER_MAX} regular expressions and \
                 searches"
            );
            return Err(self.error(FilterErrorKind::TooLarge, message));
        }
        Ok(())
    }

    fn parse_regex(&mut self, value: &Value) -> FilterResult<FilterRegex> {
        if self.scope.is_some() {
            let message = "policies cannot use $regex, because it can be slow and would block other writes: \
                 use $startsWith, $contains or $in";
            return Err(self.invalid(message));
        }
        let Value::String(pattern) = value else {
            return Err(self.invalid(
                "$regex expects a string pattern; put flags in the pattern, as in `(?i)oslo`",
            ));
        };
        self.regexes += 1;
        if self.regexes > REGEXES_PER_FILTER_MAX {
            let message =
                format!("a filter can have at most {REGEXES_PER_FILTER_MAX} regular expressions");
            return Err(self.error(FilterErrorKind::TooLarge, message));
        }
        if pattern.len() > REGEX_PATTERN_BYTES_MAX {
            let message =
                format!("a regular expression can be at most {REGEX_PATTERN_BYTES_MAX} bytes");
            return Err(self.error(FilterErrorKind::TooLarge, message));
        }
        let parsed = ParsedPattern::parse(pattern).map_err(|error| self.invalid_regex(&error))?;
        let units = parsed.estimate_units();
        self.compile_units += units;
        if self.compile_units > REGEX_COMPILE_UNITS_MAX && !self.is_stored {
            let message = "the filter's regular expressions are too expensive to compile: use \
                           fewer large character classes, such as `[\\s\\S]` or `\\p{Any}`, where \
                           case is ignored";
            return Err(self.error(FilterErrorKind::TooLarge, message));
        }
        let Some(meter) = self.meter else { return self.compile(&parsed, units) };
        let mut compile = || {
            meter.spend(units)?;
            let regex = self.compile(&parsed, units);
            meter.spend(regex.as_ref().map_or(0, FilterRegex::automaton_units))?;
            Ok::<_, WorkExceeded>(regex)
        };
        match compile() {
            Ok(regex) => regex,
            Err(WorkExceeded) => {
                Err(self.error(FilterErrorKind::TooLarge, "the filter exceeds the work limit"))
            }
        }
    }

    /// Compiles a pattern that is estimated at `units`.
    fn compile(&mut self, parsed: &ParsedPattern<'_>, units: usize) -> FilterResult<FilterRegex> {
        let compile = || FilterRegex::compile_parsed(parsed);
        self.compiled_units += units;
        // Move a request's expensive compilation off its thread, which can be refused under load.
        // Stored filters and policies compile in place, because they must never fail that way.
        let is_of_request = !self.is_stored && self.scope.is_none();
        let regex = if is_of_request && self.compiled_units > INLINE_COMPILE_UNITS_MAX {
            let message = "too many expensive patterns are being compiled: retry later";
            offload(WorkNeed::Required, compile)
                .ok_or_else(|| self.error(FilterErrorKind::TooLarge, message))?
        } else {
            compile()
        };
        let regex = regex.map_err(|error| self.invalid_regex(&error))?;
        self.compiled_units += regex.automaton_units();
        Ok(regex)
    }

    fn invalid_regex(&self, reason: &str) -> Error {
        self.invalid(format!("invalid regular expression: {reason}"))
    }

    pub(super) fn build_operator_error(&self, name: &str, place: &str) -> Error {
        if LOGICAL_OPERATORS.contains(&name) || FIELD_OPERATORS.contains(&name) {
            return self.invalid(format!("{name} is not allowed {place}"));
        }
        let only_logical =
            LOGICAL_OPERATORS.into_iter().filter(|operator| !FIELD_OPERATORS.contains(operator));
        let known: Vec<_> = FIELD_OPERATORS.into_iter().chain(only_logical).collect();
        let message = format!(
            "unknown operator `{}`; expected one of {}",
            truncate_for_error(name),
            known.join(" ")
        );
        self.error(FilterErrorKind::UnknownOperator, message)
    }
}

/// Whether the operand of `$elemMatch` has operators on the element itself, as opposed to a filter
/// on an object. `$not` can be either, so its sibling keys decide or, without any, its operand.
fn tests_the_element_itself(entries: &[(String, Value)]) -> bool {
    if let Some((key, _)) = entries.iter().find(|(key, _)| key != "$not") {
        return key.starts_with('$') && !LOGICAL_OPERATORS.contains(&key.as_str());
    }
    let negated = entries.first().and_then(|(_, negated)| negated.as_object());
    negated.is_some_and(|entries| !entries.is_empty() && tests_the_element_itself(entries))
}
