//! Parses a JSON filter into a [`Filter`], within limits on its size and depth. This file handles
//! logical operators and paths, `operators` the tests of a field, and `policy` the syntax that only
//! policies allow.

mod error;
mod operators;
mod policy;

pub use error::{Error, FilterErrorKind};
pub(crate) use policy::{MembershipQuery, ResolvedFilter, VariableScope};

use std::cell::RefCell;

use super::{ElemMatch, FieldTest, Filter, FilterCondition, TextCondition, times};
use crate::base::work::{WorkExceeded, WorkMeter};
use crate::document::json::{FieldPath, Value};

/// Maximum nesting depth of `$and`, `$or`, `$nor`, `$not` and `$elemMatch`.
pub const FILTER_DEPTH_MAX: usize = 16;

/// Maximum operators in a filter. An implicit `$eq` and a nested empty filter each count as one.
pub const FILTER_NODES_MAX: usize = 256;

/// Maximum list length for `$in`, `$nin` and `$all`.
pub const FILTER_LIST_LEN_MAX: usize = 1000;

/// Maximum nesting depth of an operand. It keeps the printed form of the deepest filter within the
/// default JSON depth limit.
pub const FILTER_OPERAND_DEPTH_MAX: usize = 24;

impl Filter {
    /// Parses a filter: an object of fields and logical operators, all of which must match. System
    /// timestamps are compared as instants, whichever ISO 8601 form an operand has.
    ///
    /// # Errors
    /// See [`FilterErrorKind`].
    pub fn parse(value: &Value) -> FilterResult<Self, Error> {
        FilterParser::default().parse_filter(value)
    }

    /// Like [`Filter::parse`], for a filter that was accepted and stored earlier. The limit on
    /// compiling patterns does not apply, because older versions did not have it.
    ///
    /// # Errors
    /// See [`FilterErrorKind`].
    pub fn parse_stored(value: &Value) -> FilterResult<Self, Error> {
        FilterParser { is_stored: true, ..FilterParser::default() }.parse_filter(value)
    }

    /// Like [`Filter::parse`], and charges the compilation of patterns to `meter`.
    ///
    /// # Errors
    /// When the meter's budget runs out.
    pub fn parse_metered(
        value: &Value,
        meter: &WorkMeter<'_>,
    ) -> Result<FilterResult<Self>, WorkExceeded> {
        let filter =
            FilterParser { meter: Some(meter), ..FilterParser::default() }.parse_filter(value);
        meter.unless_exceeded(filter)
    }

    /// Parses a policy's filter. Operands can be variables, which `scope` resolves, and lists can
    /// come from another collection. A value is never interpreted as an operator.
    ///
    /// # Errors
    /// See [`FilterErrorKind`].
    pub(crate) fn parse_in(
        value: &Value,
        scope: &dyn VariableScope,
    ) -> FilterResult<ResolvedFilter> {
        let mut parser = FilterParser { scope: Some(scope), ..FilterParser::default() };
        let filter = parser.parse_filter(value)?;
        Ok(match parser.unset.into_inner() {
            Some(variable) => ResolvedFilter::Unset { variable, filter },
            None => ResolvedFilter::Filter(filter),
        })
    }

    /// Parses the filter of a partial index, whose meaning must not change while the index exists.
    /// With `reads_times`, timestamps are normalized as in [`Filter::parse`], but invalid ones are
    /// kept. Otherwise no operand is normalized.
    ///
    /// # Errors
    /// See [`FilterErrorKind`].
    pub(crate) fn parse_index_filter(
        value: &Value,
        reads_times: bool,
    ) -> FilterResult<Self, Error> {
        let times = if reads_times { TimeStrictness::Lenient } else { TimeStrictness::AsText };
        FilterParser { times, is_stored: true, ..FilterParser::default() }.parse_filter(value)
    }
}

impl ElemMatch {
    /// Parses the operand of `$elemMatch`: operators on the element, or a filter on an object
    /// element.
    ///
    /// # Errors
    /// See [`FilterErrorKind`].
    pub fn parse(value: &Value) -> FilterResult<Self, Error> {
        FilterParser { times: TimeStrictness::AsText, ..FilterParser::default() }
            .parse_elem_match(value)
    }
}

type FilterResult<T, E = Error> = std::result::Result<T, E>;

/// How to parse operands that are compared with system timestamps.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum TimeStrictness {
    /// Normalize timestamps, and reject other values.
    #[default]
    Strict,
    /// Normalize timestamps, and keep other values.
    Lenient,
    /// Keep all values unchanged.
    AsText,
}

/// A recursive descent parser that tracks its location and its usage of the limits.
#[derive(Default)]
struct FilterParser<'s> {
    times: TimeStrictness,
    nodes: usize,
    regexes: usize,
    /// The size of the operands of `$typed` so far.
    typed_bytes: usize,
    /// The estimated cost of compiling the regular expressions so far, which is limited.
    compile_units: usize,
    /// Like `compile_units`, plus the cost of the automata built. It decides when compilation moves
    /// to another thread.
    compiled_units: usize,
    /// The filter was accepted earlier, so `compile_units` is not limited.
    is_stored: bool,
    /// The meter that is charged for compiling patterns.
    meter: Option<&'s WorkMeter<'s>>,
    depth: usize,
    /// The keys that lead to the value being parsed, for the location of an error.
    at: Vec<String>,
    /// The variables, when parsing a policy.
    scope: Option<&'s dyn VariableScope>,
    /// The first variable without a value.
    unset: RefCell<Option<String>>,
    /// The number of enclosing `$from` lookups in other collections.
    memberships: usize,
    /// Whether the current filter applies to array elements.
    is_in_elem_match: bool,
}

impl FilterParser<'_> {
    fn parse_filter(&mut self, value: &Value) -> FilterResult<Filter> {
        let Value::Object(entries) = value else {
            return Err(
                self.invalid(format!("a filter must be an object, not {}", value.kind().name()))
            );
        };
        if entries.is_empty() {
            self.count_operator()?;
        }
        let mut conditions = Vec::with_capacity(entries.len());
        for (key, value) in entries {
            conditions.push(self.parse_at_key(key, |parser| parser.parse_condition(key, value))?);
        }
        // A policy's `$auth.` condition that the caller satisfies is parsed as an empty `$and`.
        // Drop it, because that would not be valid syntax when the filter is printed.
        conditions.retain(|condition| *condition != FilterCondition::And(Vec::new()));
        Ok(Filter { conditions })
    }

    fn parse_condition(&mut self, key: &str, value: &Value) -> FilterResult<FilterCondition> {
        match key {
            "$and" => self.parse_filter_list(key, value).map(FilterCondition::And),
            "$or" => self.parse_filter_list(key, value).map(FilterCondition::Or),
            "$nor" => self.parse_filter_list(key, value).map(FilterCondition::Nor),
            "$not" => {
                self.count_operator()?;
                self.parse_nested(|parser| parser.parse_filter(value)).map(FilterCondition::Not)
            }
            "$text" if self.is_in_elem_match => {
                Err(self.invalid("inside $elemMatch, $text must be applied to a field"))
            }
            "$text" => {
                let test = self.parse_text_search(value)?;
                Ok(FilterCondition::Text(TextCondition { test, fields: Vec::new() }))
            }
            "$sql" if self.scope.is_some() => self.parse_predicate(value),
            _ if key.starts_with("$auth.") && self.scope.is_some() => {
                self.parse_caller_condition(key, value)
            }
            _ if key.starts_with('$') => {
                Err(self.build_operator_error(key, "at the top level of a filter"))
            }
            _ => {
                let path = FieldPath::parse(key)
                    .map_err(|error| self.error(FilterErrorKind::InvalidPath, error.to_string()))?;
                if let Some([(operator, operand)]) = value.as_object()
                    && operator == "$typed"
                    && path.segments().len() == 1
                    && !self.is_in_elem_match
                {
                    let test = self.parse_at_key(operator, |parser| parser.parse_typed(operand))?;
                    return Ok(FilterCondition::Field { path, tests: vec![test] });
                }
                let mut tests = self.parse_tests(value)?;
                if self.times != TimeStrictness::AsText && times::is_system_time(&path) {
                    self.read_times(&path, &mut tests)?;
                }
                Ok(FilterCondition::Field { path, tests })
            }
        }
    }

    fn read_times(&self, path: &FieldPath, tests: &mut [FieldTest]) -> FilterResult<()> {
        match times::normalize_operands(tests) {
            Err(value) if self.times == TimeStrictness::Strict => Err(self.invalid(format!(
                "`{path}` must be compared with a timestamp such as \"2026-01-02T03:04:05Z\", not \
                 {}",
                truncate_for_error(&value)
            ))),
            _ => Ok(()),
        }
    }

    /// Parses the operand of `$and`, `$or` or `$nor`.
    fn parse_filter_list(&mut self, operator: &str, value: &Value) -> FilterResult<Vec<Filter>> {
        self.count_operator()?;
        let items = match value {
            Value::Array(items) if !items.is_empty() => items,
            _ => {
                return Err(
                    self.invalid(format!("{operator} expects a non-empty array of filters"))
                );
            }
        };
        self.parse_nested(|parser| {
            let filters = items.iter().enumerate();
            filters
                .map(|(position, item)| {
                    parser.parse_at_key(&position.to_string(), |parser| parser.parse_filter(item))
                })
                .collect()
        })
    }

    /// Parses the conditions on a field: an object of operators, or a value to equal.
    fn parse_tests(&mut self, value: &Value) -> FilterResult<Vec<FieldTest>> {
        match value {
            Value::Object(entries) if entries.iter().any(|(key, _)| key.starts_with('$')) => {
                self.parse_operators(entries)
            }
            _ => {
                self.count_operator()?;
                Ok(vec![FieldTest::Eq(self.parse_operand(value)?)])
            }
        }
    }

    fn parse_operators(&mut self, entries: &[(String, Value)]) -> FilterResult<Vec<FieldTest>> {
        let mut tests = Vec::with_capacity(entries.len());
        for (key, value) in entries {
            tests.push(self.parse_at_key(key, |parser| parser.parse_test(key, value))?);
        }
        Ok(tests)
    }

    /// Parses the operand of a comparison.
    fn parse_operand(&self, value: &Value) -> FilterResult<Value> {
        if value.depth() > FILTER_OPERAND_DEPTH_MAX {
            let message = format!(
                "a filter value can be nested at most {FILTER_OPERAND_DEPTH_MAX} levels deep"
            );
            return Err(self.error(FilterErrorKind::TooDeep, message));
        }
        match self.scope {
            Some(scope) => self.resolve_operand(scope, value),
            None => Ok(value.clone()),
        }
    }

    /// Counts one more operator.
    fn count_operator(&mut self) -> FilterResult<()> {
        self.nodes += 1;
        if self.nodes > FILTER_NODES_MAX {
            return Err(self.error(
                FilterErrorKind::TooLarge,
                format!("a filter can have at most {FILTER_NODES_MAX} operators"),
            ));
        }
        Ok(())
    }

    /// Runs `read` one nesting level deeper.
    fn parse_nested<T>(
        &mut self,
        read: impl FnOnce(&mut Self) -> FilterResult<T>,
    ) -> FilterResult<T> {
        if self.depth == FILTER_DEPTH_MAX {
            return Err(self.error(
                FilterErrorKind::TooDeep,
                format!("a filter can be nested at most {FILTER_DEPTH_MAX} levels deep"),
            ));
        }
        self.depth += 1;
        let read = read(self);
        self.depth -= 1;
        read
    }

    /// Runs `read` with `key` appended to the location. After an error the location is kept, so
    /// that it points to the error.
    fn parse_at_key<T>(
        &mut self,
        key: &str,
        read: impl FnOnce(&mut Self) -> FilterResult<T>,
    ) -> FilterResult<T> {
        self.at.push(key.to_owned());
        let read = read(self)?;
        self.at.pop();
        Ok(read)
    }

    fn invalid(&self, message: impl Into<String>) -> Error {
        self.error(FilterErrorKind::InvalidFilter, message)
    }

    fn error(&self, kind: FilterErrorKind, message: impl Into<String>) -> Error {
        let mut path = String::new();
        for token in &self.at {
            path.push('/');
            path.push_str(&truncate_for_error(token).replace('~', "~0").replace('/', "~1"));
        }
        Error { kind, path, message: message.into() }
    }
}

/// Truncates user input for quoting in an error message.
fn truncate_for_error(text: &str) -> String {
    text.chars().take(64).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn match_any(pattern: &str, count: usize) -> Value {
        let filters = vec![serde_json::json!({ "a": { "$regex": pattern } }); count];
        let text = serde_json::json!({ "$or": filters }).to_string();
        crate::document::json::parse(text.as_bytes(), &crate::document::json::STORED).unwrap()
    }

    #[test]
    fn compiling_is_limited_for_requests_but_not_for_stored_filters() {
        // Estimated as one wide class, but quick to compile: these code points have no case.
        let expensive = match_any(r"(?i)[\x{20000}-\x{10FFFF}]", 16);
        assert_eq!(Filter::parse(&expensive).unwrap_err().code(), "filter_too_large");
        Filter::parse_stored(&expensive).unwrap();
        Filter::parse_index_filter(&expensive, true).unwrap();
        Filter::parse(&match_any(r"(?i)^[\w.+-]+@[\w-]+(\.[\w-]+)+$", 16)).unwrap();
    }

    #[test]
    fn compiling_is_charged_to_the_meter() {
        let meter = WorkMeter::with_limit(100_000);
        Filter::parse_metered(&match_any("(?is)^.*oslo.*$", 1), &meter).unwrap().unwrap();
        assert!(meter.spent() > 0);
        let wide = match_any(r"(?i)[\s\S]", 1);
        assert_eq!(Filter::parse_metered(&wide, &meter).err(), Some(WorkExceeded));
    }
}
