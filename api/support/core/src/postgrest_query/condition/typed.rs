//! Reads a condition on a column with a SQL type as the comparison that PostgREST would generate.

use std::borrow::Cow;

use aerodb_engine::search::text::{TextAnalysis, TextSearch};
use aerodb_engine::sql::interpreter::{RowType, SqlType, StructuredType};
use aerodb_engine::sql::{ColumnComparison, JsonStep};

use super::{ColumnCondition, ColumnOperator, RowCondition};
use crate::postgrest_query::{QuerySyntaxError, scan};

/// An array literal, without the quotes of a SQL string.
pub(in crate::postgrest_query) fn format_array(
    items: impl Iterator<Item = impl AsRef<str>>,
) -> String {
    let escape = |item: &str| item.replace('\\', "\\\\").replace('"', "\\\"");
    let items: Vec<_> = items.map(|item| format!("\"{}\"", escape(item.as_ref()))).collect();
    format!("{{{}}}", items.join(","))
}

/// Splits the list of `in`. Whitespace after a comma is part of the next value.
fn split_list(operand: &str) -> Result<impl Iterator<Item = Cow<'_, str>>, QuerySyntaxError> {
    let items = scan::elements(scan::within(operand.trim(), '(', ')')?.trim_start()).into_iter();
    Ok(items.map(|item| if item.trim() == item { scan::unquoted(item) } else { item.into() }))
}

/// Replaces words such as `now` in a literal. Without a current time, they are refused.
pub(in crate::postgrest_query) fn resolve_times(
    literal: String,
    column_type: &SqlType,
    now_ms: Option<u64>,
) -> Result<String, QuerySyntaxError> {
    let now_micros = now_ms.unwrap_or_default().cast_signed().saturating_mul(1_000);
    match column_type.resolve_relative_times(&literal, now_micros) {
        Some(_) if now_ms.is_none() => {
            let message = "this filter cannot depend on the current time: use a fixed timestamp";
            Err(QuerySyntaxError { code: "0A000", ..QuerySyntaxError::new(&literal, message) })
        }
        resolved => Ok(resolved.unwrap_or(literal)),
    }
}

impl RowCondition {
    /// Whether it has a text search of a JSON value in a row of this type, which needs SQL.
    pub fn has_json_search(&self, row_type: &RowType) -> bool {
        self.has(&|condition| {
            let Self::Compare(compared) = condition else { return false };
            let column = row_type.find(compared.column());
            column.is_some_and(|at| compared.searches_json(&row_type.fields()[at].1))
        })
    }

    /// Whether it depends on what ordinary JSON lacks in a row of this type: a collation,
    /// the length of a `name`, the spacing of `json`, or the bounds of an array.
    pub fn has_inexact_filter(&self, row_type: &RowType) -> bool {
        self.has(&|condition| matches!(condition, Self::Compare(it) if it.is_inexact(row_type)))
    }
}

impl ColumnCondition {
    fn is_inexact(&self, row_type: &RowType) -> bool {
        use ColumnOperator::{Distinct, Equal, In, Like, Match, Range};
        let Some(at) = row_type.find(self.column()) else { return false };
        let uses_collation =
            matches!(self.operator, Range(_) | Like { any_case: true } | Match { .. });
        if uses_collation && row_type.declared_types()[at].has_byte_order() {
            return true;
        }
        let icu_collation = row_type.declared_types()[at].icu_collation();
        if icu_collation.is_some_and(|it| uses_collation || !it.is_deterministic()) {
            return true;
        }
        let is_equality = matches!(self.operator, Equal | Distinct | In);
        if let Some(bytes_max) = self.find_name_bytes_max(row_type) {
            return matches!(self.operator, Range(_))
                || (is_equality && self.operand.len() > bytes_max);
        }
        match &row_type.fields()[at].1 {
            // Only objects and arrays have spacing.
            SqlType::Json if self.as_text == Some(true) => {
                matches!(self.operator, Like { .. } | Match { .. } | Range(_))
                    || (is_equality && self.operand.contains(['{', '[']))
            }
            SqlType::Array(_) if row_type.declared_types()[at].truncating_type().is_some() => true,
            SqlType::Array(_) => self.operand.starts_with('[') && self.operand.contains('='),
            _ => false,
        }
    }

    /// The length to which its column truncates values, if that is a `name` or a `"char"`.
    pub(in crate::postgrest_query) fn find_name_bytes_max(
        &self,
        row_type: &RowType,
    ) -> Option<usize> {
        let at = row_type.find(&self.path)?;
        if row_type.fields()[at].1 != SqlType::Text {
            return None;
        }
        row_type.declared_types().get(at)?.string_type()?.bytes_max()
    }

    /// The list of `in` as an array, extended with the truncated form of each long value. The whole
    /// value stays, because earlier versions stored names without truncating them.
    pub(in crate::postgrest_query) fn format_name_list(
        &self,
        bytes_max: usize,
    ) -> Result<String, QuerySyntaxError> {
        let mut names = Vec::new();
        for item in split_list(&self.operand)? {
            let name = item.into_owned();
            if name.len() > bytes_max {
                names.push(name[..name.floor_char_boundary(bytes_max)].to_owned());
            }
            names.push(name);
        }
        Ok(format_array(names.iter()))
    }

    /// Whether it searches all strings in a JSON column, at any depth.
    pub(in crate::postgrest_query) fn searches_json(&self, column_type: &SqlType) -> bool {
        matches!(self.operator, ColumnOperator::Text { is_forgiving: false, .. })
            && matches!(column_type, SqlType::Json | SqlType::Jsonb)
            && !self.path.contains('.')
    }

    /// Whether its subject is a `tsvector`, whose lexemes are not analyzed again.
    pub(in crate::postgrest_query) fn searches_vector(&self, column_type: &SqlType) -> bool {
        *column_type == SqlType::TEXT_VECTOR && !self.path.contains('.')
    }

    /// Converts this condition to a text search with PostgreSQL semantics. Returns `None` for fuzzy
    /// searches and other operators.
    pub(super) fn to_postgres_search(
        &self,
        column_type: &SqlType,
    ) -> Result<Option<TextSearch>, QuerySyntaxError> {
        let ColumnOperator::Text { syntax, language, is_forgiving: false } = self.operator else {
            return Ok(None);
        };
        let reject = |code, message: String| QuerySyntaxError {
            code,
            ..QuerySyntaxError::new(&self.path, message)
        };
        if matches!(column_type, SqlType::Array(_)) && !self.path.contains('.') {
            let message = format!("this operator does not exist for the type {column_type}");
            return Err(reject("42883", message));
        }
        let analysis = if self.searches_vector(column_type) {
            TextAnalysis::load_for_vectors(language.unwrap_or_default())
        } else {
            TextAnalysis::load(language.unwrap_or_default(), true)
        };
        let search = TextSearch::new(&self.operand, syntax, analysis);
        search.map(Some).map_err(|error| reject(error.sqlstate(), error.to_string()))
    }

    /// `search` as a comparison, if it applies to a JSON value.
    pub(super) fn to_json_search(
        &self,
        column_type: &SqlType,
        search: &TextSearch,
    ) -> Option<ColumnComparison> {
        let steps = self.list_steps();
        (!steps.is_empty() || self.searches_json(column_type)).then(|| ColumnComparison {
            as_text: !steps.is_empty() && self.as_text.unwrap_or(true),
            steps,
            operator: ColumnComparison::name_search(search.syntax(), search.analysis()),
            literal: self.operand.clone(),
        })
    }

    fn list_steps(&self) -> Vec<JsonStep> {
        let steps = self.path.split('.').skip(1).map(|step| match step.parse() {
            Ok(index) => JsonStep::Index(index),
            Err(_) => JsonStep::Key(step.trim_matches('"').to_owned()),
        });
        steps.collect()
    }

    /// Rejects operators that PostgreSQL does not define for the type, even if they could be
    /// evaluated.
    fn check_operator(&self, column_type: &SqlType) -> Result<(), QuerySyntaxError> {
        use SqlType::*;
        let exists = match (self.operator, column_type.base()) {
            _ if self.path.contains('.') => true,
            (ColumnOperator::Text { .. }, Array(element)) => *element == Text,
            (ColumnOperator::Text { .. }, base) => {
                matches!(
                    base,
                    Text | Citext
                        | Json
                        | Jsonb
                        | Dynamic
                        | Structured(StructuredType::Char(_) | StructuredType::TextVector)
                )
            }
            (ColumnOperator::Range(_), Structured(StructuredType::Point)) => false,
            _ => true,
        };
        if exists {
            return Ok(());
        }
        let message = format!("this operator does not exist for the type {column_type}");
        Err(QuerySyntaxError { code: "42883", ..QuerySyntaxError::new(&self.path, message) })
    }

    /// The name of the column, without a JSON path.
    pub(in crate::postgrest_query) fn column(&self) -> &str {
        self.path.split('.').next().unwrap_or_default()
    }

    /// The comparison for a column of `column_type`. `None` for a search.
    pub(in crate::postgrest_query) fn to_comparison(
        &self,
        column_type: &SqlType,
        now_ms: Option<u64>,
    ) -> Result<Option<ColumnComparison>, QuerySyntaxError> {
        self.check_operator(column_type)?;
        let operator = match self.operator {
            ColumnOperator::Equal => "=",
            ColumnOperator::Distinct => "is distinct from",
            ColumnOperator::Range("$gt") => ">",
            ColumnOperator::Range("$gte") => ">=",
            ColumnOperator::Range("$lt") => "<",
            ColumnOperator::Range(_) => "<=",
            ColumnOperator::In => "in",
            ColumnOperator::Is => "is",
            ColumnOperator::Like { any_case: false } => "like",
            ColumnOperator::Like { any_case: true } => "ilike",
            ColumnOperator::Match { any_case: false } => "~",
            ColumnOperator::Match { any_case: true } => "~*",
            ColumnOperator::Contains => "@>",
            ColumnOperator::ContainedBy => "<@",
            ColumnOperator::Overlaps => "&&",
            ColumnOperator::Position(symbol) => symbol,
            ColumnOperator::Text { .. } | ColumnOperator::Around(_) => return Ok(None),
        };
        let operand = &self.operand;
        let mut literal = match operator {
            "in" => format_array(split_list(operand)?),
            "like" | "ilike" => operand.replace('*', "%") + &self.padding,
            "is" => match operand.to_ascii_lowercase().as_str() {
                word @ ("null" | "not_null" | "true" | "false" | "unknown") => {
                    word.replace('_', " ")
                }
                _ => {
                    let expected = "null, not_null, true, false or unknown after `is`";
                    return Err(QuerySyntaxError::new(operand, expected));
                }
            },
            _ => match &self.json_array {
                Some(json) if *column_type == SqlType::Jsonb || self.path.contains('.') => {
                    json.clone()
                }
                _ => operand.clone() + &self.padding,
            },
        };
        let steps = self.list_steps();
        if steps.is_empty() {
            literal = resolve_times(literal, column_type, now_ms)?;
        }
        // A path has no arrow if it comes from an alias in a stored query.
        let as_text = !steps.is_empty() && self.as_text.unwrap_or(!matches!(operator, "@>" | "<@"));
        Ok(Some(ColumnComparison { steps, as_text, operator: operator.to_owned(), literal }))
    }
}
