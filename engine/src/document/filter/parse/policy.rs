//! Parses the filter syntax that only policies allow: variables such as `$auth.uid`, `$sql`
//! predicates, and `$from` lookups in other collections (also called membership queries).
//!
//! Variables and lookups are replaced by their values during parsing. A variable is *unset* if the
//! caller has no usable value for it. The whole filter then matches nothing.

use super::{
    FILTER_LIST_LEN_MAX, FILTER_OPERAND_DEPTH_MAX, FilterErrorKind, FilterParser, FilterResult,
};
use crate::document::filter::{
    FieldTest, Filter, FilterCondition, PREDICATE_BYTES_MAX, RowPredicate, ValueSet,
};
use crate::document::json::{FieldPath, Value};

/// The syntax of a lookup in another collection, for `$in` and `$nin`.
pub(super) const FROM_SHAPE: &str =
    r#"{"$from":"members","field":"team","where":{"user":"$auth.uid"}}"#;
pub(super) const MISPLACED_FROM_MESSAGE: &str =
    r#"`$from` is only allowed inside $in or $nin: `{"$in":{"$from":…}}`"#;
/// Maximum nesting depth of lookups in a policy.
const MEMBERSHIP_DEPTH_MAX: usize = 3;

/// Resolves the variables in a filter.
pub(crate) trait VariableScope {
    /// The value of a variable, whose name starts with `$`, or `None` if it is unset.
    ///
    /// # Errors
    /// When there is no such variable: a message for its author.
    fn value(&self, name: &str) -> FilterResult<Option<Value>, String>;

    /// The values of a field in another collection's documents, or `None` if they are unavailable.
    ///
    /// # Errors
    /// If the lookup is invalid: a message for the policy's author.
    fn members(&self, of: &MembershipQuery) -> FilterResult<Option<Vec<Value>>, String>;
}

/// A subquery that provides the list for `$in` or `$nin`, such as
/// `{"$from":"members","field":"team","where":{…}}`.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct MembershipQuery {
    /// The collection's name.
    pub(crate) collection: String,
    /// The field whose values are listed.
    pub(crate) field: FieldPath,
    /// Selects the documents to read.
    pub(crate) filter: Filter,
    /// The number of enclosing lookups.
    pub(crate) depth: usize,
    /// Whether the lookup can be skipped, because an unset variable already makes the policy fail.
    pub(crate) is_idle: bool,
}

/// A filter whose variables have been looked up.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum ResolvedFilter {
    /// All variables are set.
    Filter(Filter),
    /// A variable is unset, so the whole filter matches nothing.
    Unset {
        /// The unset variable.
        variable: String,
        /// The filter, with null substituted for the variable.
        filter: Filter,
    },
}

impl FilterParser<'_> {
    /// Parses `{"$sql":"…"}`. A predicate that cannot be evaluated counts as false, so it must not
    /// be negated.
    pub(super) fn parse_predicate(&mut self, value: &Value) -> FilterResult<FilterCondition> {
        self.count_operator()?;
        // `self.at` has the enclosing operators and array positions. None may be a negation.
        let is_positive = |step: &String| {
            matches!(step.as_str(), "$and" | "$or" | "$sql") || step.parse::<usize>().is_ok()
        };
        if !self.at.iter().all(is_positive) {
            return Err(self.invalid(
                "`$sql` is only allowed at the top level of a policy, and inside $and and $or",
            ));
        }
        match value.as_str().filter(|source| source.len() <= PREDICATE_BYTES_MAX) {
            Some(source) => Ok(FilterCondition::Predicate(RowPredicate::unbound(source.into()))),
            None => Err(self.invalid(format!(
                "`$sql` expects a SQL expression as a string of at most {PREDICATE_BYTES_MAX} bytes"
            ))),
        }
    }

    /// Parses a condition on the caller, such as `{"$auth.aal":"aal2"}`. It does not depend on the
    /// document, so it becomes a constant.
    pub(super) fn parse_caller_condition(
        &mut self,
        name: &str,
        value: &Value,
    ) -> FilterResult<FilterCondition> {
        let caller = match self.scope {
            Some(scope) => self.resolve_variable(scope, name)?.unwrap_or(Value::Null),
            None => Value::Null,
        };
        // Evaluate the tests now, on a dummy document whose `id` is the variable, so that an array
        // variable matches like an array field. The result is an empty `$and` (always true) or an
        // empty `$in` (always false).
        let document = Value::Object(vec![("id".to_owned(), caller)]);
        let condition =
            FilterCondition::Field { path: FieldPath::id(), tests: self.parse_tests(value)? };
        Ok(match condition.matches(&document) {
            true => FilterCondition::And(Vec::new()),
            false => {
                let tests = vec![FieldTest::In(ValueSet::new(Vec::new()))];
                FilterCondition::Field { path: FieldPath::id(), tests }
            }
        })
    }

    /// Substitutes the variables in an operand. A leading `$$` escapes a literal `$`.
    pub(super) fn resolve_operand(
        &self,
        scope: &dyn VariableScope,
        value: &Value,
    ) -> FilterResult<Value> {
        Ok(match value {
            Value::String(text) if text.starts_with("$$") => Value::from(&text[1..]),
            Value::String(name) if name.starts_with('$') => {
                self.resolve_variable(scope, name)?.unwrap_or(Value::Null)
            }
            Value::Array(items) => {
                let items = items.iter().map(|item| self.resolve_operand(scope, item));
                Value::Array(items.collect::<FilterResult<_>>()?)
            }
            // Reject a misplaced lookup. It would otherwise be taken as a literal and match
            // nothing.
            Value::Object(entries) if entries.iter().any(|(key, _)| key == "$from") => {
                return Err(self.invalid(MISPLACED_FROM_MESSAGE));
            }
            Value::Object(entries) => {
                let entries = entries
                    .iter()
                    .map(|(key, value)| Ok((key.clone(), self.resolve_operand(scope, value)?)));
                Value::Object(entries.collect::<FilterResult<_>>()?)
            }
            other => other.clone(),
        })
    }

    fn resolve_variable(
        &self,
        scope: &dyn VariableScope,
        name: &str,
    ) -> FilterResult<Option<Value>> {
        let value = scope.value(name).map_err(|message| self.invalid(message))?;
        let value = value.filter(|value| value.depth() <= FILTER_OPERAND_DEPTH_MAX);
        if value.is_none() {
            self.unset.borrow_mut().get_or_insert_with(|| name.to_owned());
        }
        Ok(value)
    }

    /// Resolves a list operand that is an array variable or a `$from` lookup. Returns `None` for
    /// any other operand. Nulls are dropped, because they would match a missing field.
    pub(super) fn resolve_list(
        &mut self,
        scope: &dyn VariableScope,
        operator: &str,
        value: &Value,
    ) -> FilterResult<Option<ValueSet>> {
        let values = match value {
            Value::String(name) if name.starts_with('$') && !name.starts_with("$$") => {
                match self.resolve_variable(scope, name)? {
                    Some(Value::Array(items)) => items,
                    Some(_) => {
                        self.unset.borrow_mut().get_or_insert_with(|| name.clone());
                        Vec::new()
                    }
                    None => Vec::new(),
                }
            }
            Value::Object(entries) if entries.iter().any(|(key, _)| key == "$from") => {
                if operator == "$all" {
                    return Err(self.invalid(MISPLACED_FROM_MESSAGE));
                }
                let membership = self.parse_membership(entries)?;
                let members =
                    scope.members(&membership).map_err(|message| self.invalid(message))?;
                members.unwrap_or_else(|| {
                    self.unset.borrow_mut().get_or_insert_with(|| "$from".to_owned());
                    Vec::new()
                })
            }
            _ => return Ok(None),
        };
        if values.len() > FILTER_LIST_LEN_MAX {
            let message = format!("{operator} accepts at most {FILTER_LIST_LEN_MAX} values");
            return Err(self.error(FilterErrorKind::TooLarge, message));
        }
        Ok(Some(ValueSet::new(values.into_iter().filter(|value| !value.is_null()).collect())))
    }

    fn parse_membership(&mut self, entries: &[(String, Value)]) -> FilterResult<MembershipQuery> {
        let shape = format!("a lookup in another collection must have the form `{FROM_SHAPE}`");
        if self.memberships == MEMBERSHIP_DEPTH_MAX {
            let message =
                format!("`$from` can be nested at most {MEMBERSHIP_DEPTH_MAX} levels deep");
            return Err(self.error(FilterErrorKind::TooDeep, message));
        }
        let (mut collection, mut field, mut filter) = (None, None, None);
        for (key, value) in entries {
            self.parse_at_key(key, |parser| {
                match (key.as_str(), value) {
                    ("$from", Value::String(name)) => collection = Some(name.clone()),
                    ("field", Value::String(path)) => {
                        let path = FieldPath::parse(path);
                        field = Some(path.map_err(|e| {
                            parser.error(FilterErrorKind::InvalidPath, e.to_string())
                        })?);
                    }
                    ("where", value) => {
                        parser.memberships += 1;
                        filter = Some(parser.parse_nested(|parser| parser.parse_filter(value))?);
                        parser.memberships -= 1;
                    }
                    _ => return Err(parser.invalid(shape.clone())),
                }
                Ok(())
            })?;
        }
        match (collection, field, filter) {
            (Some(collection), Some(field), Some(filter)) => {
                let (depth, is_idle) = (self.memberships, self.unset.borrow().is_some());
                Ok(MembershipQuery { collection, field, filter, depth, is_idle })
            }
            _ => Err(self.invalid(shape)),
        }
    }
}
