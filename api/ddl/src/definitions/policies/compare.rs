//! Comparisons of two values.

use serde_json::{Value, json};
use sqlparser::ast::{BinaryOperator, Expr};

use super::SERVICE_ROLES;
use super::formula::{FieldCondition, Formula};
use super::operands::{ColumnOperand, PolicyOperand, boolean};
use super::scope::{Refusal, RuleScope};
use crate::definitions::columns::ColumnKind;

/// A comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Comparison {
    Equal,
    Different,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

impl Comparison {
    pub(super) fn of(operator: &BinaryOperator) -> Option<Self> {
        Some(match operator {
            BinaryOperator::Eq => Self::Equal,
            BinaryOperator::NotEq => Self::Different,
            BinaryOperator::Lt => Self::Less,
            BinaryOperator::LtEq => Self::LessOrEqual,
            BinaryOperator::Gt => Self::Greater,
            BinaryOperator::GtEq => Self::GreaterOrEqual,
            _ => return None,
        })
    }

    /// The one that is true where this one is false.
    pub(super) fn inverted(self) -> Self {
        match self {
            Self::Equal => Self::Different,
            Self::Different => Self::Equal,
            Self::Less => Self::GreaterOrEqual,
            Self::LessOrEqual => Self::Greater,
            Self::Greater => Self::LessOrEqual,
            Self::GreaterOrEqual => Self::Less,
        }
    }

    /// The same with its sides exchanged.
    pub(super) fn mirrored(self) -> Self {
        match self {
            Self::Less => Self::Greater,
            Self::LessOrEqual => Self::GreaterOrEqual,
            Self::Greater => Self::Less,
            Self::GreaterOrEqual => Self::LessOrEqual,
            same => same,
        }
    }
}

impl RuleScope<'_> {
    /// When `left` stands to `right` as `comparison` says.
    pub(super) fn relate(
        &self,
        whole: &Expr,
        left: &PolicyOperand,
        comparison: Comparison,
        right: &PolicyOperand,
        row: usize,
    ) -> Result<Formula, Refusal> {
        match (left, right) {
            (PolicyOperand::Null, _) | (_, PolicyOperand::Null) => Ok(Formula::NEVER),
            (PolicyOperand::Constant(left), PolicyOperand::Constant(right))
                if matches!(comparison, Comparison::Equal | Comparison::Different) =>
            {
                let holds = (left == right) == (comparison == Comparison::Equal);
                Ok(if holds { Formula::ALWAYS } else { Formula::NEVER })
            }
            (
                PolicyOperand::Column(column),
                PolicyOperand::Constant(_) | PolicyOperand::Variable(..),
            ) if column.row == row => {
                let value = self.value_for(column, right).ok_or_else(|| {
                    Refusal::new(whole, "values of these types cannot be compared in a policy")
                })?;
                let test = column_test(column, comparison, value)
                    .ok_or_else(|| Refusal::new(whole, "strings sort differently in AeroDB"))?;
                let may_lack = matches!(right, PolicyOperand::Variable(_, true));
                Ok(Formula::Test(FieldCondition { field: column.field.clone(), test, may_lack }))
            }
            (PolicyOperand::Flag(name), PolicyOperand::Constant(text))
                if matches!(comparison, Comparison::Equal | Comparison::Different) =>
            {
                let value = boolean(text).ok_or_else(|| {
                    Refusal::new(whole, "values of these types cannot be compared in a policy")
                })?;
                // Both are asked for as what they are: `not (…)` is also false for other values.
                let value = value == (comparison == Comparison::Equal);
                let values = json!([value, value.to_string()]);
                let test = json!({ "$in": values, "$not": { "$type": "array" } });
                Ok(about_caller(name, test, true))
            }
            (PolicyOperand::Variable(name, _), PolicyOperand::Constant(text))
                if name == "$auth.role"
                    && matches!(comparison, Comparison::Equal | Comparison::Different)
                    && (text == "authenticated"
                        || text == "anon"
                        || SERVICE_ROLES.contains(&text.as_str())) =>
            {
                let is_different = comparison == Comparison::Different;
                Ok(match text.as_str() {
                    "authenticated" => about_roles(&self.facts.user_roles, is_different),
                    _ if is_different => Formula::ALWAYS,
                    _ => Formula::NEVER,
                })
            }
            // A claim that is null, an array or an object differs from every value of a filter.
            (PolicyOperand::Variable(_, true), PolicyOperand::Constant(_))
                if self.is_exact && comparison != Comparison::Equal =>
            {
                Err(Refusal::new(whole, "the claim may not be a string"))
            }
            (PolicyOperand::Variable(name, may_lack), PolicyOperand::Constant(text))
                if name != "$now" =>
            {
                // PostgreSQL compares the text of a number or boolean in the token.
                let own = serde_json::from_str::<Value>(text).ok().filter(|value| {
                    let printed = value.to_string();
                    printed == *text && (value.is_number() || value.is_boolean())
                });
                let values: Vec<_> = own.into_iter().chain([json!(self.escaped(text))]).collect();
                let mut test = match (comparison, &values[..]) {
                    (Comparison::Equal, [value]) => json!({ "$eq": value }),
                    (Comparison::Equal, _) => json!({ "$in": values }),
                    (Comparison::Different, _) => json!({ "$nin": values }),
                    _ => return Err(Refusal::new(whole, "strings sort differently in AeroDB")),
                };
                if name.contains("_metadata.") && comparison == Comparison::Equal {
                    // A list would match if one of its elements did.
                    test["$not"] = json!({ "$type": "array" });
                }
                Ok(about_caller(name, test, *may_lack))
            }
            (
                PolicyOperand::Constant(_),
                PolicyOperand::Column(_) | PolicyOperand::Variable(..) | PolicyOperand::Flag(_),
            )
            | (PolicyOperand::Variable(..), PolicyOperand::Column(_)) => {
                self.relate(whole, right, comparison.mirrored(), left, row)
            }
            (PolicyOperand::Column(_), PolicyOperand::Column(_)) => {
                Err(Refusal::new(whole, "a policy cannot compare a field with another field")
                    .advise("store the result of the comparison in a separate field"))
            }
            _ => Err(Refusal::new(whole, "the expression has no policy equivalent")),
        }
    }
}

/// A test of a variable instead of a field.
pub(super) fn about_caller(name: &str, test: Value, may_lack: bool) -> Formula {
    Formula::Test(FieldCondition { field: name.to_owned(), test, may_lack })
}

/// Whether the caller has one of these roles, or (`is_wanted` is false) none.
pub(super) fn about_roles<'r>(
    roles: impl IntoIterator<Item = &'r String>,
    is_wanted: bool,
) -> Formula {
    let roles: Vec<&String> = roles.into_iter().collect();
    match (roles.is_empty(), is_wanted) {
        (true, true) => Formula::NEVER,
        (true, false) => Formula::ALWAYS,
        (false, true) => about_caller("$auth.role", json!({ "$in": roles }), false),
        (false, false) => about_caller("$auth.role", json!({ "$nin": roles }), false),
    }
}

/// The test of a column that no null satisfies. `None`: the values have another order here.
fn column_test(column: &ColumnOperand, comparison: Comparison, value: Value) -> Option<Value> {
    let is_ordered =
        !matches!(column.kind, ColumnKind::Text | ColumnKind::Boolean | ColumnKind::Array(_));
    Some(match comparison {
        Comparison::Equal => json!({ "$eq": value }),
        Comparison::Different if value.is_boolean() => json!({ "$eq": value == json!(false) }),
        Comparison::Different if column.not_null => json!({ "$ne": value }),
        Comparison::Different => json!({ "$nin": [value, null] }),
        _ if !is_ordered => return None,
        Comparison::Less => json!({ "$lt": value }),
        Comparison::LessOrEqual => json!({ "$lte": value }),
        Comparison::Greater => json!({ "$gt": value }),
        Comparison::GreaterOrEqual => json!({ "$gte": value }),
    })
}
