//! Translates the operands of a condition into what a filter can use: fields, constants and
//! variables. In `owner = auth.uid()`, the left operand is a field and the right one a variable. A
//! computed operand such as `length(title)` has no equivalent.

use aerodb_sql::plan::logical::{LogicalExpr, SubqueryUse, TypeCast};
use aerodb_sql::{SqlType, SqlValue};

use super::facts::FilterObstacle;
use super::fields::StoredField;
use super::translator::{FilterTranslator, FilterUse, unwrap_value};

/// The variable for the current time.
pub(super) const NOW: &str = "$now";

/// An operand of a filter.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum FilterValue {
    Field(StoredField),
    /// A scalar constant other than null.
    Constant(SqlValue),
    Variable(PolicyVariable),
    /// The variable for a member of the caller's metadata that is read as JSON, with `->`.
    Metadata(String),
    /// The variable for a member of the caller's metadata that is cast to `boolean`.
    Flag(String),
    List(Vec<FilterValue>),
    Null,
}

/// A variable of native policies, such as `$auth.uid`.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct PolicyVariable {
    pub(super) name: String,
    pub(super) kind: VariableKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum VariableKind {
    Timestamp,
    Boolean,
    /// A string that every user has.
    Required,
    /// A string that some users lack.
    Optional,
    /// A member of the metadata, which can be missing or have any JSON type.
    Metadata,
}

impl FilterValue {
    fn from_constant(value: SqlValue) -> Self {
        match value {
            SqlValue::Null => Self::Null,
            SqlValue::Array(items) => {
                Self::List(items.iter().cloned().map(Self::from_constant).collect())
            }
            value => Self::Constant(value),
        }
    }

    /// Whether it is a variable that some users lack.
    pub(super) fn may_lack(&self) -> bool {
        match self {
            Self::Variable(it) => {
                matches!(it.kind, VariableKind::Optional | VariableKind::Metadata)
            }
            Self::Metadata(_) | Self::Flag(_) => true,
            Self::Field(_) | Self::Constant(_) | Self::List(_) | Self::Null => false,
        }
    }

    pub(super) fn may_be_null(&self) -> bool {
        match self {
            Self::Field(field) => !field.is_not_null,
            Self::Null => true,
            other => other.may_lack(),
        }
    }

    /// Whether it is a constant, or a variable that every user has.
    pub(super) fn is_certain(&self) -> bool {
        matches!(self, Self::Constant(_) | Self::Variable(_)) && !self.may_lack()
    }
}

impl FilterTranslator<'_> {
    pub(super) fn read_value(&self, expr: &LogicalExpr) -> Result<FilterValue, FilterObstacle> {
        self.facts.spend(1)?;
        let expr = unwrap_value(expr);
        if let Some(claim) = self.read_claim(expr) {
            return claim;
        }
        let value = match expr {
            LogicalExpr::Constant(value) => Some(FilterValue::from_constant(value.clone())),
            LogicalExpr::Column { table, name } => {
                self.find_field(*table, name).map(FilterValue::Field)
            }
            LogicalExpr::Parameter(position) => self.arguments.get(*position).cloned(),
            LogicalExpr::Cast(operand, cast) => self.cast(self.read_value(operand)?, cast),
            LogicalExpr::Array(items) => Some(FilterValue::List(self.read_values(items)?)),
            LogicalExpr::Subquery(SubqueryUse::Rows, query) => {
                let only = (**query).as_ref()?.as_value().ok_or(FilterObstacle::NO_EQUIVALENT)?;
                Some(FilterValue::List(vec![self.read_value(only)?]))
            }
            LogicalExpr::BuiltIn(name, operands) => self.read_built_in(name, operands),
            _ => None,
        };
        value.ok_or(FilterObstacle::NO_EQUIVALENT)
    }

    pub(super) fn read_values(
        &self,
        exprs: &[LogicalExpr],
    ) -> Result<Vec<FilterValue>, FilterObstacle> {
        exprs.iter().map(|expr| self.read_value(expr)).collect()
    }

    pub(super) fn read_constant(&self, expr: &LogicalExpr) -> Option<SqlValue> {
        if let Ok(FilterValue::Constant(value)) = self.read_value(expr) {
            Some(value)
        } else {
            None
        }
    }

    fn read_built_in(&self, name: &str, operands: &[LogicalExpr]) -> Option<FilterValue> {
        match (name, operands) {
            ("now" | "current_timestamp" | "transaction_timestamp" | "statement_timestamp", []) => {
                let now = PolicyVariable { name: NOW.to_owned(), kind: VariableKind::Timestamp };
                Some(FilterValue::Variable(now))
            }
            ("[]", [LogicalExpr::BuiltIn("storage.foldername", path), index]) => {
                match (self.read_value(path.first()?).ok()?, index) {
                    (FilterValue::Field(path), LogicalExpr::Constant(SqlValue::Int(number))) => {
                        path.find_folder(*number).map(FilterValue::Field)
                    }
                    _ => None,
                }
            }
            ("-", [operand]) => Some(FilterValue::Constant(match self.read_constant(operand)? {
                SqlValue::Int(number) => SqlValue::Int(number.checked_neg()?),
                SqlValue::Float(number) => SqlValue::Float(-number),
                number @ SqlValue::Numeric(_) => {
                    SqlValue::parse(&format!("-{number}"), &SqlType::Numeric(None)).ok()?
                }
                _ => return None,
            })),
            // A cast to `varchar(n)` or `char(n)` that truncates nothing.
            ("left", [operand, LogicalExpr::Constant(SqlValue::Int(length))]) => {
                let value = self.read_constant(operand)?;
                let fits = value.to_string().chars().count() <= usize::try_from(*length).ok()?;
                fits.then_some(FilterValue::Constant(value))
            }
            // A cast to a domain, whose constraints only a predicate can check.
            ("aerodb_guards.check_domain", [operand, ..]) if !self.is_exact() => {
                self.read_constant(operand).map(FilterValue::Constant)
            }
            _ => None,
        }
    }

    /// Applies `cast` to a constant. A filter cannot convert fields and variables, so for them this
    /// returns `None` unless the cast leaves the JSON value unchanged.
    pub(super) fn cast(&self, value: FilterValue, cast: &TypeCast) -> Option<FilterValue> {
        match (value, &cast.target) {
            (FilterValue::Null, _) => Some(FilterValue::Null),
            // Existing indexes store each number as it was written. Converting it would change
            // their filters and rebuild them.
            (
                number @ FilterValue::Constant(SqlValue::Int(_) | SqlValue::Numeric(_)),
                SqlType::Float4 | SqlType::Float8,
            ) if self.usage == FilterUse::Index => Some(number),
            (FilterValue::Constant(SqlValue::Int(number)), SqlType::Numeric(Some(_)))
                if self.usage == FilterUse::Index =>
            {
                Some(FilterValue::Constant(SqlValue::Int(number)))
            }
            // In `auth.role()::app_role`, the role may not be a label of the enum. As in released
            // versions, the cast does not fail: the role stays a string, which then equals no
            // label.
            (FilterValue::Constant(SqlValue::Text(role)), SqlType::Enum(_))
                if &*role == self.caller.role() =>
            {
                Some(FilterValue::Constant(SqlValue::Text(role)))
            }
            (FilterValue::Constant(value), _) => cast.apply(value).map(FilterValue::from_constant),
            (FilterValue::List(items), SqlType::Array(_)) => {
                let cast = cast.for_elements();
                let items = items.into_iter().map(|item| self.cast(item, &cast));
                items.collect::<Option<_>>().map(FilterValue::List)
            }
            (FilterValue::Field(field), _) => {
                self.keeps_field(&field, cast).then_some(FilterValue::Field(field))
            }
            (FilterValue::Metadata(name), SqlType::Bool) => Some(FilterValue::Flag(name)),
            (FilterValue::Variable(variable), target) => match (variable.kind, target) {
                // The cast fails for some strings, and changes the spelling of others.
                (_, SqlType::Uuid) if self.has_predicate_form && variable.name != "$auth.uid" => {
                    None
                }
                (VariableKind::Metadata, SqlType::Bool) => Some(FilterValue::Flag(variable.name)),
                (VariableKind::Boolean, SqlType::Bool)
                | (
                    VariableKind::Required | VariableKind::Optional | VariableKind::Metadata,
                    SqlType::Text | SqlType::Uuid | SqlType::Enum(_),
                ) => Some(FilterValue::Variable(variable)),
                _ => None,
            },
            _ => None,
        }
    }
}
