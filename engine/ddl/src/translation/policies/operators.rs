//! Translates SQL operators into filter operators: `n < 5` becomes `{"n": {"$lt": 5}}`, and
//! `name LIKE 'a%'` becomes `{"name": {"$startsWith": "a"}}`.
//!
//! Two differences explain most special cases. Filters treat null as an ordinary value, so negative
//! tests must exclude it. And a filter on an array matches if any element does.
//!
//! With `wanted` set to false, a function returns the formula for the rows where the operator is
//! false, which does not include those where it is null.
//!
//! A `Variable` is a JWT claim or the current time. `Metadata` is a member of the user's metadata
//! that is read as JSON, and `Flag` is one that is cast to `boolean`. An *exact* translation must
//! match the same rows as SQL; on an error, the SQL interpreter evaluates the condition instead.

use aerodb_sql::SqlValue;
use aerodb_sql::plan::logical::LogicalComparison;
use serde_json::{Value, json};

use super::SERVICE_ROLES;
use super::facts::FilterObstacle;
use super::fields::StoredField;
use super::formula::{FieldCondition, Formula, about_roles};
use super::translator::{FilterTranslator, FilterUse};
use super::values::FilterValue::{Constant, Field, Flag, List, Metadata, Null, Variable};
use super::values::{FilterValue, PolicyVariable, VariableKind};
use crate::model::columns::ColumnKind;

const INCOMPARABLE: FilterObstacle =
    FilterObstacle::new("values of these types cannot be compared in a policy");
const UNORDERED: FilterObstacle = FilterObstacle::new("strings sort differently in AeroDB");
const UNKNOWN_OPERATOR: FilterObstacle =
    FilterObstacle::new("the operator has no policy equivalent");

/// The comparison that is true where `=` has the result `wanted`.
pub(super) fn choose_equality(wanted: bool) -> LogicalComparison {
    if wanted { LogicalComparison::Equal } else { LogicalComparison::Different }
}

impl FilterTranslator<'_> {
    /// Returns `value` as a field, if it is a field of the row that the filter tests.
    pub(super) fn as_tested<'v>(&self, value: &'v FilterValue) -> Option<&'v StoredField> {
        match value {
            Field(field) if field.row == self.tested_row => Some(field),
            _ => None,
        }
    }

    /// Translates a comparison. A field with an array stands for any of its elements.
    pub(super) fn compare(
        &self,
        left: &FilterValue,
        comparison: LogicalComparison,
        right: &FilterValue,
    ) -> Result<Formula, FilterObstacle> {
        let is_equal = comparison == LogicalComparison::Equal;
        let is_equality = is_equal || comparison == LogicalComparison::Different;
        match (left, right) {
            (Null, _) | (_, Null) => Ok(Formula::NEVER),
            (Constant(left), Constant(right))
                if is_equality && std::mem::discriminant(left) == std::mem::discriminant(right) =>
            {
                Ok(Formula::constant((left == right) == is_equal))
            }
            (Constant(SqlValue::Text(text)), Constant(label @ SqlValue::Enum(..)))
            | (Constant(label @ SqlValue::Enum(..)), Constant(SqlValue::Text(text)))
                if is_equality =>
            {
                let label = label.to_string();
                Ok(Formula::constant((label.as_str() == &**text) == is_equal))
            }
            (Field(field), Constant(_) | Variable(_)) if field.row == self.tested_row => {
                let value = self.encode(field, right).ok_or(INCOMPARABLE)?;
                let test = compare_field(field, comparison, value).ok_or(UNORDERED)?;
                Ok(test_with(&field.path, test, right))
            }
            (Flag(name), Constant(SqlValue::Bool(value))) if is_equality => {
                // `flag <> true` becomes `flag = false`, because a negated test would also match
                // values that are not booleans. The claim can be a JSON boolean or a string.
                let value = *value == is_equal;
                let values = json!([value, value.to_string()]);
                Ok(test_with(name, json!({ "$in": values, "$not": { "$type": "array" } }), left))
            }
            // An optional claim can be null, an array or an object, for which a filter's `<>` does
            // not agree with SQL.
            (Variable(_), Constant(_)) if self.is_exact() && left.may_lack() && !is_equal => {
                Err(FilterObstacle::new("the claim may not be a string"))
            }
            (Variable(variable), Constant(value)) if variable.kind != VariableKind::Timestamp => {
                if !is_equality {
                    return Err(UNORDERED);
                }
                let text = match value {
                    SqlValue::Bool(value) => value.to_string(),
                    other => other.to_string(),
                };
                // A user is `authenticated` unless they have a custom role, and is never `anon` or
                // a service role.
                let is_role = variable.name == "$auth.role";
                Ok(if is_role && text == "authenticated" {
                    about_roles(&self.facts.user_roles, !is_equal)
                } else if is_role && (text == "anon" || SERVICE_ROLES.contains(&text.as_str())) {
                    Formula::constant(!is_equal)
                } else {
                    test_with(&variable.name, self.compare_claim(variable, comparison, &text), left)
                })
            }
            (Constant(_), Field(_) | Variable(_) | Flag(_)) | (Variable(_), Field(_)) => {
                self.compare(right, comparison.mirror(), left)
            }
            (Field(_), Field(_)) => {
                Err(FilterObstacle::new("a policy cannot compare a field with another field")
                    .advise("store the result of the comparison in a separate field"))
            }
            _ => Err(FilterObstacle::NO_EQUIVALENT),
        }
    }

    /// The test for `claim = text` or `claim <> text`.
    fn compare_claim(
        &self,
        claim: &PolicyVariable,
        comparison: LogicalComparison,
        text: &str,
    ) -> Value {
        // PostgreSQL compares the text of a number or boolean in the token.
        let typed = serde_json::from_str::<Value>(text).ok().filter(|value| {
            let printed = value.to_string();
            printed == text && (value.is_number() || value.is_boolean())
        });
        let values: Vec<_> = typed.into_iter().chain([json!(self.escape(text))]).collect();
        let mut test = match (comparison, &values[..]) {
            (LogicalComparison::Equal, [value]) => json!({ "$eq": value }),
            (LogicalComparison::Equal, _) => json!({ "$in": values }),
            _ => return json!({ "$nin": values }),
        };
        if claim.kind == VariableKind::Metadata {
            // An array would match if one of its elements did.
            test["$not"] = json!({ "$type": "array" });
        }
        test
    }

    /// Translates `value IS NULL`.
    pub(super) fn test_null(
        &self,
        value: &FilterValue,
        wanted: bool,
    ) -> Result<Formula, FilterObstacle> {
        let test = if wanted { json!({ "$eq": null }) } else { json!({ "$ne": null }) };
        match (self.as_tested(value), value) {
            (Some(field), _) if !field.needs_null_test() => Ok(Formula::constant(!wanted)),
            // A filter also tests the elements of an array.
            (Some(field), _)
                if self.is_exact() && (field.is_array() || field.kind == ColumnKind::Json) =>
            {
                Err(FilterObstacle::new("a filter cannot test this value for null"))
            }
            (Some(field), _)
                if self.has_typed_null_tests
                    && (field.is_array() || field.kind == ColumnKind::Json) =>
            {
                let keyword = if wanted { "null" } else { "not null" };
                let typed = json!({ "type": "jsonb", "operator": "is", "value": keyword });
                Ok(Formula::test(&field.path, json!({ "$typed": typed })))
            }
            (Some(field), _) => Ok(Formula::test(&field.path, test)),
            (_, Null) => Ok(Formula::constant(wanted)),
            // A constant would remove the policy, although `SET ROLE` needs no claims.
            (_, Variable(_)) if wanted && self.has_predicate_form => {
                Err(FilterObstacle::new("the claim can be missing"))
            }
            _ if value.is_certain() => Ok(Formula::constant(!wanted)),
            (_, Variable(variable)) if !wanted => Ok(test_with(&variable.name, test, value)),
            _ => Err(FilterObstacle::new("a policy cannot test this value for null")),
        }
    }

    /// Translates `value = ANY (array)`, and so `value IN (...)`.
    pub(super) fn test_membership(
        &self,
        value: &FilterValue,
        array: &FilterValue,
        wanted: bool,
    ) -> Result<Formula, FilterObstacle> {
        // The array is either a column, which one test covers, or a list of values.
        let items = match (self.as_tested(array), array) {
            (_, List(items)) => items,
            (_, Null) => return Ok(Formula::NEVER),
            (Some(_), _) if *value == Null => return Ok(Formula::NEVER),
            (Some(field), _) if field.is_array() => {
                let item = self.encode(field, value).ok_or(INCOMPARABLE)?;
                // With a null element, the result cannot be false.
                let test =
                    if wanted { json!({ "$eq": item }) } else { json!({ "$nin": [item, null] }) };
                return Ok(test_with(&field.path, test, value));
            }
            _ => return Err(FilterObstacle::NO_EQUIVALENT),
        };
        // A list of constants becomes one `$in`. Other lists need a comparison for each item.
        if let Some(field) = self.as_tested(value)
            && items.iter().all(|item| matches!(item, Constant(_)))
        {
            let mut list = self.encode_all(field, items)?;
            if !wanted && field.needs_null_test() {
                list.push(Value::Null);
            }
            let test = if wanted { json!({ "$in": list }) } else { json!({ "$nin": list }) };
            return Ok(Formula::test(&field.path, test));
        }
        let parts = items.iter().map(|item| self.compare(value, choose_equality(wanted), item));
        let parts = parts.collect::<Result<Vec<_>, _>>()?;
        Ok(if wanted { Formula::any(parts) } else { Formula::all(parts) })
    }

    fn encode_all(
        &self,
        field: &StoredField,
        items: &[FilterValue],
    ) -> Result<Vec<Value>, FilterObstacle> {
        items.iter().map(|item| self.encode(field, item).ok_or(INCOMPARABLE)).collect()
    }

    /// Translates `LIKE` (`~~`), `ILIKE` (`~~*`), their negations, `?`, `@>` and `&&`.
    pub(super) fn test_operator(
        &self,
        left: &FilterValue,
        operator: &str,
        right: &FilterValue,
        wanted: bool,
    ) -> Result<Formula, FilterObstacle> {
        match (left, operator, right) {
            (_, "~~", _) => self.test_pattern(left, right, wanted),
            (_, "!~~", _) => self.test_pattern(left, right, !wanted),
            // `LIKE` on `citext`. The filter is case-sensitive, so its negation matches too much.
            (Field(field), "~~*" | "!~~*", _) if !field.is_plain_text() => {
                let must_match = (operator == "~~*") == wanted;
                if self.usage != FilterUse::Index && (!must_match || self.is_negated) {
                    return Err(UNKNOWN_OPERATOR);
                }
                self.test_pattern(left, right, must_match)
            }
            // The remaining operators have no negated filter.
            _ if !wanted => Err(UNKNOWN_OPERATOR),
            (Null, "?", _) | (_, "?", Null) => Ok(Formula::NEVER),
            (Metadata(name), "?", Constant(SqlValue::Text(text))) => {
                Ok(test_with(name, json!({ "$eq": self.escape(text) }), left))
            }
            (Metadata(name), "?", Field(field))
                if field.row == self.tested_row && field.kind == ColumnKind::Text =>
            {
                Ok(test_with(&field.path, json!({ "$in": name }), left))
            }
            (Field(field), "@>" | "&&", List(items))
                if field.row == self.tested_row
                    && field.is_array()
                    && !items.is_empty()
                    && items.iter().all(FilterValue::is_certain) =>
            {
                let list = self.encode_all(field, items)?;
                let test =
                    if operator == "@>" { json!({ "$all": list }) } else { json!({ "$in": list }) };
                Ok(Formula::test(&field.path, test))
            }
            _ => Err(UNKNOWN_OPERATOR),
        }
    }

    /// Translates `value LIKE pattern` for the patterns `'text%'` and `'%text%'`.
    fn test_pattern(
        &self,
        value: &FilterValue,
        pattern: &FilterValue,
        wanted: bool,
    ) -> Result<Formula, FilterObstacle> {
        let unsupported =
            FilterObstacle::new("policies support only prefix and substring patterns");
        let (Some(field), Constant(SqlValue::Text(pattern))) = (self.as_tested(value), pattern)
        else {
            return Err(unsupported);
        };
        let prefix = pattern.strip_suffix('%').ok_or(unsupported)?;
        let (text, test) = match prefix.strip_prefix('%') {
            Some(part) => (part, json!({ "$contains": self.escape(part) })),
            None => (prefix, json!({ "$startsWith": self.escape(prefix) })),
        };
        if field.kind != ColumnKind::Text
            || (self.is_exact() && !field.is_plain_text())
            || text.is_empty()
            || text.contains(['%', '_', '\\'])
        {
            return Err(unsupported);
        }
        let test = if wanted { test } else { json!({ "$type": "string", "$not": test }) };
        Ok(Formula::test(&field.path, test))
    }
}

/// A test that involves `value`, which can be a variable that some users lack.
fn test_with(path: &str, test: Value, value: &FilterValue) -> Formula {
    Formula::Test(FieldCondition { field: path.to_owned(), test, may_lack: value.may_lack() })
}

/// Compares `field` with `value` in a way that never matches null. Returns `None` if filters order
/// such values differently than SQL.
fn compare_field(
    field: &StoredField,
    comparison: LogicalComparison,
    value: Value,
) -> Option<Value> {
    let is_ordered =
        !matches!(field.kind, ColumnKind::Text | ColumnKind::Boolean | ColumnKind::Array(_));
    Some(match comparison {
        LogicalComparison::Equal => json!({ "$eq": value }),
        LogicalComparison::Different if value.is_boolean() => {
            json!({ "$eq": value == json!(false) })
        }
        LogicalComparison::Different if !field.needs_null_test() => json!({ "$ne": value }),
        LogicalComparison::Different => json!({ "$nin": [value, null] }),
        _ if !is_ordered => return None,
        LogicalComparison::Less => json!({ "$lt": value }),
        LogicalComparison::LessOrEqual => json!({ "$lte": value }),
        LogicalComparison::Greater => json!({ "$gt": value }),
        LogicalComparison::GreaterOrEqual => json!({ "$gte": value }),
    })
}
