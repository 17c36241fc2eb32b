//! Renders a `/rest/v1` filter, the comparison of a column with a literal, as SQL. Filters on
//! tables, views and function results all use this SQL, so they have the same meaning.

use aerodb_search::text::{SearchSyntax, TextAnalysis};
use aerodb_sql::base::sqlstate;
use aerodb_sql::catalog::names::quote_string;
use aerodb_sql::{SqlError, SqlResult, SqlType};

/// The operators whose right side is one literal.
const BINARY_OPERATORS: [&str; 18] = [
    "=",
    "<",
    "<=",
    ">",
    ">=",
    "is distinct from",
    "like",
    "ilike",
    "~",
    "~*",
    "@>",
    "<@",
    "&&",
    "<<",
    ">>",
    "&<",
    "&>",
    "-|-",
];
/// What can follow `is`.
const IS_KEYWORDS: [&str; 5] = ["null", "not null", "true", "false", "unknown"];

/// One `->` of a JSON path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JsonStep {
    /// A member of an object.
    Key(String),
    /// An element of an array. A negative index counts from the end.
    Index(i32),
}

/// A comparison whose literal has no type yet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ColumnComparison {
    /// The path inside the column.
    pub steps: Vec<JsonStep>,
    /// Whether the last step is `->>`.
    pub as_text: bool,
    /// A SQL operator, `in`, `is`, or the result of [`Self::name_search`].
    pub operator: String,
    /// The literal. It is an array for `in`, and a keyword for `is`.
    pub literal: String,
}

impl ColumnComparison {
    /// The operator for a text search of a JSON value.
    pub fn name_search(syntax: SearchSyntax, analysis: &TextAnalysis) -> String {
        format!("@@ {} {}", syntax.name(), analysis.name())
    }

    fn render_search(&self, subject: &str) -> Option<String> {
        let (syntax, configuration) = self.operator.strip_prefix("@@ ")?.split_once(' ')?;
        let function = SearchSyntax::from_name(syntax)?.sql_function();
        let (configuration, query) = (quote_string(configuration), quote_string(&self.literal));
        let cast = if self.as_text { "" } else { "::jsonb" };
        Some(format!(
            "to_tsvector({configuration}, {subject}{cast}) @@ {function}({configuration}, {query})"
        ))
    }

    /// Renders the left side of the comparison: `column` followed by its JSON path.
    pub(crate) fn render_subject(&self, column: &str, column_type: &SqlType) -> String {
        let is_json = matches!(column_type, SqlType::Json | SqlType::Jsonb);
        let mut sql = if is_json || self.steps.is_empty() {
            column.to_owned()
        } else {
            format!("to_jsonb({column})")
        };
        for (at, step) in self.steps.iter().enumerate() {
            let arrow = if self.as_text && at + 1 == self.steps.len() { "->>" } else { "->" };
            sql += &match step {
                JsonStep::Key(key) => format!(" {arrow} {}", quote_string(key)),
                JsonStep::Index(index) => format!(" {arrow} ({index})"),
            };
        }
        if self.steps.is_empty() { sql } else { format!("({sql})") }
    }

    /// Renders the whole condition. `column` is the SQL expression for the column.
    ///
    /// # Errors
    /// If the operator is unknown, or can never be evaluated.
    pub fn render(&self, column: &str, column_type: &SqlType) -> SqlResult<String> {
        self.render_with(column, column_type, quote_string)
    }

    /// Like [`Self::render`], with the SQL for the compared value from `render_value`.
    ///
    /// # Errors
    /// If the operator is unknown, or can never be evaluated.
    pub fn render_with(
        &self,
        column: &str,
        column_type: &SqlType,
        render_value: impl FnOnce(&str) -> String,
    ) -> SqlResult<String> {
        let (subject, literal) = (self.render_subject(column, column_type), &*self.literal);
        let ends_in_escape = (literal.len() - literal.trim_end_matches('\\').len()) % 2 == 1;
        match &*self.operator {
            "like" | "ilike" if ends_in_escape => Err(SqlError::new(
                sqlstate::INVALID_ESCAPE_SEQUENCE,
                "LIKE pattern must not end with escape character",
            )),
            "in" if self.steps.is_empty() && matches!(column_type, SqlType::Array(_)) => {
                let message = format!("could not find array type for data type {column_type}");
                Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, message))
            }
            "in" => Ok(format!("{subject} = any({})", render_value(literal))),
            "is" if IS_KEYWORDS.contains(&literal) => Ok(format!("{subject} is {literal}")),
            // Its negation can use an index only if the plan shows that the value is not null.
            "is distinct from" => {
                Ok(format!("{subject} is distinct from {}", quote_string(literal)))
            }
            operator if BINARY_OPERATORS.contains(&operator) => {
                Ok(format!("{subject} {operator} {}", render_value(literal)))
            }
            _ => self.render_search(&subject).ok_or_else(|| {
                SqlError::new(sqlstate::UNDEFINED_FUNCTION, "operator does not exist")
            }),
        }
    }
}
