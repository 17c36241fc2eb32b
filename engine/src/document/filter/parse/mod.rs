//! Reading a filter.

mod error;
mod operators;
mod policy;

pub use error::{Error, FilterErrorKind};
pub(crate) use policy::{MembershipQuery, ResolvedFilter, VariableScope};

use std::cell::RefCell;

use super::{ElemMatch, FieldTest, Filter, FilterCondition, TextCondition, times};
use crate::base::work::{WorkExceeded, WorkMeter};
use crate::document::json::{FieldPath, Value};

/// How deep `$and`, `$or`, `$nor`, `$not` and `$elemMatch` may lie within each other.
pub const FILTER_DEPTH_MAX: usize = 16;

/// The most operators of a filter. Implicit `$eq` counts as one, and so does an empty filter within
/// another.
pub const FILTER_NODES_MAX: usize = 256;

/// The longest list behind `$in`, `$nin` and `$all`.
pub const FILTER_LIST_LEN_MAX: usize = 1000;

/// How deep a value may be that documents are compared with. Chosen so that the deepest filter,
/// printed, is still within the depth that JSON may have by default.
pub const FILTER_OPERAND_DEPTH_MAX: usize = 24;

impl Filter {
    /// Reads a filter: an object of fields and logical operators, all of which must hold. The times
    /// that the system gives documents are compared as instants, whatever form of ISO 8601 a value
    /// has.
    ///
    /// # Errors
    /// See [`FilterErrorKind`].
    pub fn parse(value: &Value) -> FilterResult<Self, Error> {
        FilterParser::default().filter(value)
    }

    /// Like [`Filter::parse`], for a filter that was accepted and stored earlier. The limit on
    /// compiling patterns does not apply, because older versions did not have it.
    ///
    /// # Errors
    /// See [`FilterErrorKind`].
    pub fn parse_stored(value: &Value) -> FilterResult<Self, Error> {
        FilterParser { is_stored: true, ..FilterParser::default() }.filter(value)
    }

    /// Like [`Filter::parse`], and charges the compilation of patterns to `meter`.
    ///
    /// # Errors
    /// When the meter's budget runs out.
    pub fn parse_metered(
        value: &Value,
        meter: &WorkMeter<'_>,
    ) -> Result<FilterResult<Self>, WorkExceeded> {
        let filter = FilterParser { meter: Some(meter), ..FilterParser::default() }.filter(value);
        meter.unless_exceeded(filter)
    }

    /// Reads the filter of a policy: its values may be variables, which `scope` gives their values,
    /// and what is listed may come from another collection. A value is never read as an operator.
    ///
    /// # Errors
    /// See [`FilterErrorKind`].
    pub(crate) fn parse_in(
        value: &Value,
        scope: &dyn VariableScope,
    ) -> FilterResult<ResolvedFilter> {
        let mut parser = FilterParser { scope: Some(scope), ..FilterParser::default() };
        let filter = parser.filter(value)?;
        Ok(match parser.unset.into_inner() {
            Some(variable) => ResolvedFilter::Unset { variable, filter },
            None => ResolvedFilter::Filter(filter),
        })
    }

    /// Reads the filter of an index, whose entries follow from it for as long as there is the
    /// index. `reads_times`: as [`Filter::parse`], but a value that is no time stays as it is;
    /// otherwise all values do.
    ///
    /// # Errors
    /// See [`FilterErrorKind`].
    pub(crate) fn parse_of_index(value: &Value, reads_times: bool) -> FilterResult<Self, Error> {
        let times = if reads_times { TimeStrictness::Lenient } else { TimeStrictness::AsText };
        FilterParser { times, is_stored: true, ..FilterParser::default() }.filter(value)
    }
}

impl ElemMatch {
    /// Reads what stands behind `$elemMatch`: operators for an element, or a filter on an element
    /// that is an object.
    ///
    /// # Errors
    /// See [`FilterErrorKind`].
    pub fn parse(value: &Value) -> FilterResult<Self, Error> {
        FilterParser { times: TimeStrictness::AsText, ..FilterParser::default() }.elem_match(value)
    }
}

type FilterResult<T, E = Error> = std::result::Result<T, E>;

/// Treatment of values that are compared with system times.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum TimeStrictness {
    /// They are read as instants; one that is none is an error.
    #[default]
    Strict,
    /// They are read as instants where they are such.
    Lenient,
    /// They stay as they are.
    AsText,
}

/// Reads from the outside in, keeping account of where it is and what it has met.
#[derive(Default)]
struct FilterParser<'s> {
    times: TimeStrictness,
    nodes: usize,
    regexes: usize,
    /// The size of the operands of `$typed` so far.
    typed_bytes: usize,
    /// The estimated steps of compiling the patterns so far.
    compile_steps: usize,
    /// The steps that compiling them has taken, including their automata.
    compiled_steps: usize,
    /// The filter was accepted earlier, so `compile_steps` is not limited.
    is_stored: bool,
    /// Is charged for compiling patterns.
    meter: Option<&'s WorkMeter<'s>>,
    depth: usize,
    at: Vec<String>,
    /// Of a policy: its variables.
    scope: Option<&'s dyn VariableScope>,
    /// The first variable without a value.
    unset: RefCell<Option<String>>,
    /// So many memberships this is the `where` of, within each other.
    memberships: usize,
    /// This is about elements of an array.
    is_of_element: bool,
}

impl FilterParser<'_> {
    fn filter(&mut self, value: &Value) -> FilterResult<Filter> {
        let Value::Object(entries) = value else {
            return Err(
                self.invalid(format!("a filter must be an object, not {}", value.kind().name()))
            );
        };
        if entries.is_empty() {
            self.count()?;
        }
        let mut conditions = Vec::with_capacity(entries.len());
        for (key, value) in entries {
            conditions.push(self.within(key, |parser| parser.condition(key, value))?);
        }
        // Conditions on the caller that hold: an empty `$and` cannot be written.
        conditions.retain(|condition| *condition != FilterCondition::And(Vec::new()));
        Ok(Filter { conditions })
    }

    fn condition(&mut self, key: &str, value: &Value) -> FilterResult<FilterCondition> {
        match key {
            "$and" => self.filters(key, value).map(FilterCondition::And),
            "$or" => self.filters(key, value).map(FilterCondition::Or),
            "$nor" => self.filters(key, value).map(FilterCondition::Nor),
            "$not" => {
                self.count()?;
                self.deeper(|parser| parser.filter(value)).map(FilterCondition::Not)
            }
            "$text" if self.is_of_element => {
                Err(self.invalid("inside $elemMatch, $text must be applied to a field"))
            }
            "$text" => {
                let test = self.text(value)?;
                Ok(FilterCondition::Text(TextCondition { test, fields: Vec::new() }))
            }
            "$sql" if self.scope.is_some() => self.parse_predicate(value),
            _ if key.starts_with("$auth.") && self.scope.is_some() => {
                self.caller_condition(key, value)
            }
            _ if key.starts_with('$') => {
                Err(self.not_an_operator(key, "at the top level of a filter"))
            }
            _ => {
                let path = FieldPath::parse(key)
                    .map_err(|error| self.error(FilterErrorKind::InvalidPath, error.to_string()))?;
                if let Some([(operator, operand)]) = value.as_object()
                    && operator == "$typed"
                    && path.segments().len() == 1
                    && !self.is_of_element
                {
                    let test = self.within(operator, |parser| parser.parse_typed(operand))?;
                    return Ok(FilterCondition::Field { path, tests: vec![test] });
                }
                let mut tests = self.tests(value)?;
                if self.times != TimeStrictness::AsText && times::is_system_time(&path) {
                    self.read_times(&path, &mut tests)?;
                }
                Ok(FilterCondition::Field { path, tests })
            }
        }
    }

    fn read_times(&self, path: &FieldPath, tests: &mut [FieldTest]) -> FilterResult<()> {
        match times::read(tests) {
            Err(value) if self.times == TimeStrictness::Strict => Err(self.invalid(format!(
                "`{path}` must be compared with a timestamp such as \"2026-01-02T03:04:05Z\", not \
                 {}",
                shown(&value)
            ))),
            _ => Ok(()),
        }
    }

    /// The list behind `$and`, `$or` and `$nor`.
    fn filters(&mut self, operator: &str, value: &Value) -> FilterResult<Vec<Filter>> {
        self.count()?;
        let items = match value {
            Value::Array(items) if !items.is_empty() => items,
            _ => {
                return Err(
                    self.invalid(format!("{operator} expects a non-empty array of filters"))
                );
            }
        };
        self.deeper(|parser| {
            let filters = items.iter().enumerate();
            filters
                .map(|(position, item)| {
                    parser.within(&position.to_string(), |parser| parser.filter(item))
                })
                .collect()
        })
    }

    /// Parses the conditions on a field: an object of operators, or a value to equal.
    fn tests(&mut self, value: &Value) -> FilterResult<Vec<FieldTest>> {
        match value {
            Value::Object(entries) if entries.iter().any(|(key, _)| key.starts_with('$')) => {
                self.operators(entries)
            }
            _ => {
                self.count()?;
                Ok(vec![FieldTest::Eq(self.operand(value)?)])
            }
        }
    }

    fn operators(&mut self, entries: &[(String, Value)]) -> FilterResult<Vec<FieldTest>> {
        let mut tests = Vec::with_capacity(entries.len());
        for (key, value) in entries {
            tests.push(self.within(key, |parser| parser.test(key, value))?);
        }
        Ok(tests)
    }

    /// A value that documents are compared with.
    fn operand(&self, value: &Value) -> FilterResult<Value> {
        if value.depth() > FILTER_OPERAND_DEPTH_MAX {
            let message = format!(
                "a filter value can be nested at most {FILTER_OPERAND_DEPTH_MAX} levels deep"
            );
            return Err(self.error(FilterErrorKind::TooDeep, message));
        }
        match self.scope {
            Some(scope) => self.resolved(scope, value),
            None => Ok(value.clone()),
        }
    }

    /// Counts one more operator.
    fn count(&mut self) -> FilterResult<()> {
        self.nodes += 1;
        if self.nodes > FILTER_NODES_MAX {
            return Err(self.error(
                FilterErrorKind::TooLarge,
                format!("a filter can have at most {FILTER_NODES_MAX} operators"),
            ));
        }
        Ok(())
    }

    /// Reads what lies one level deeper.
    fn deeper<T>(&mut self, read: impl FnOnce(&mut Self) -> FilterResult<T>) -> FilterResult<T> {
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

    /// Reads what lies behind `key`. After an error the place stays as it is: it is the place of
    /// the error.
    fn within<T>(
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
            path.push_str(&shown(token).replace('~', "~0").replace('/', "~1"));
        }
        Error { kind, path, message: message.into() }
    }
}

/// As much of a user's text as an error message quotes.
fn shown(text: &str) -> String {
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
        Filter::parse_of_index(&expensive, true).unwrap();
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
