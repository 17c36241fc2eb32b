//! Conditions: `age=gte.21`, `or=(a.eq.1,and(b.gt.2,c.is.null))`.

mod filter;
mod reader;
pub(super) mod typed;

use std::collections::BTreeMap;

use aerodb_engine::json::Value;
use aerodb_engine::search::text::{SearchSyntax, TextLanguage};

/// Condition on rows.
#[derive(Clone, Debug, PartialEq)]
pub enum RowCondition {
    /// All conditions are true.
    All(Vec<RowCondition>),
    /// At least one condition is true.
    Any(Vec<RowCondition>),
    /// The condition is false.
    Not(Box<RowCondition>),
    /// Compares a column with an operand.
    Compare(ColumnCondition),
    /// The document matches this engine filter. The result is never unknown.
    Selected(Value),
    /// Neither true nor false: a comparison with null.
    Unknown,
}

/// A column, an operator and an operand.
#[derive(Clone, Debug, PartialEq)]
pub struct ColumnCondition {
    /// The column, as a path in the document.
    pub(super) path: String,
    /// Whether the last arrow of the path is `->>`, if it has arrows.
    pub(super) as_text: Option<bool>,
    /// The comparison operator.
    pub(super) operator: ColumnOperator,
    /// The operand, as the client wrote it.
    pub(super) operand: String,
    /// The whitespace after the operand in `and` and `or`. On a typed column it is part of the
    /// value, as in PostgREST.
    pub(super) padding: String,
    /// The operand for a JSON column, if a stored query has bound an array.
    pub(super) json_array: Option<String>,
}

/// A comparison operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ColumnOperator {
    Equal,
    Distinct,
    Range(&'static str),
    In,
    Is,
    /// `%` matches any string, and `_` any single character.
    Like {
        any_case: bool,
    },
    Match {
        any_case: bool,
    },
    Contains,
    ContainedBy,
    Overlaps,
    /// The position of one range relative to another, as a SQL operator.
    Position(&'static str),
    /// Full-text search.
    Text {
        syntax: SearchSyntax,
        language: Option<TextLanguage>,
        /// Enables fuzzy matching: a word with no exact match can match with one typo.
        is_forgiving: bool,
    },
    /// `near` and `within`, which extend PostgREST with geospatial and vector search.
    Around(&'static str),
}

impl ColumnOperator {
    fn from_name(name: &str) -> Option<Self> {
        let text = |syntax| Self::Text { syntax, language: None, is_forgiving: false };
        Some(match name {
            "fts" => text(SearchSyntax::Expression),
            "plfts" => text(SearchSyntax::Plain),
            "phfts" => text(SearchSyntax::Phrase),
            "wfts" => text(SearchSyntax::Web),
            "near" => Self::Around("$near"),
            "within" => Self::Around("$within"),
            "eq" => Self::Equal,
            "isdistinct" => Self::Distinct,
            "gt" => Self::Range("$gt"),
            "gte" => Self::Range("$gte"),
            "lt" => Self::Range("$lt"),
            "lte" => Self::Range("$lte"),
            "in" => Self::In,
            "is" => Self::Is,
            "like" => Self::Like { any_case: false },
            "ilike" => Self::Like { any_case: true },
            "match" => Self::Match { any_case: false },
            "imatch" => Self::Match { any_case: true },
            "cs" => Self::Contains,
            "cd" => Self::ContainedBy,
            "ov" => Self::Overlaps,
            "sl" => Self::Position("<<"),
            "sr" => Self::Position(">>"),
            "nxr" => Self::Position("&<"),
            "nxl" => Self::Position("&>"),
            "adj" => Self::Position("-|-"),
            _ => return None,
        })
    }
}

impl RowCondition {
    /// For a null test, returns the column and whether it must be null.
    pub fn null_test(&self) -> Option<(&str, bool)> {
        match self {
            Self::Not(condition) => condition.null_test().map(|(path, is_null)| (path, !is_null)),
            Self::Compare(ColumnCondition {
                path, operator: ColumnOperator::Is, operand, ..
            }) => match operand.to_ascii_lowercase().as_str() {
                "null" => Some((path, true)),
                "not_null" => Some((path, false)),
                _ => None,
            },
            _ => None,
        }
    }

    /// Collects the columns that are tested for null, at any depth.
    pub fn null_tested<'c>(&'c self, columns: &mut Vec<&'c str>) {
        match self {
            Self::All(items) | Self::Any(items) => {
                items.iter().for_each(|item| item.null_tested(columns));
            }
            Self::Not(condition) => condition.null_tested(columns),
            Self::Compare(_) => columns.extend(self.null_test().map(|(column, _)| column)),
            Self::Selected(_) | Self::Unknown => {}
        }
    }

    /// Returns the first top-level column in this condition that `is_wanted`.
    pub fn find_column(&self, is_wanted: &dyn Fn(&str) -> bool) -> Option<&str> {
        match self {
            Self::All(items) | Self::Any(items) => {
                items.iter().find_map(|item| item.find_column(is_wanted))
            }
            Self::Not(condition) => condition.find_column(is_wanted),
            Self::Compare(compared) => Some(compared.column()).filter(|name| is_wanted(name)),
            Self::Selected(_) | Self::Unknown => None,
        }
    }

    /// Whether it uses `near`, `within` or fuzzy search, which SQL does not have.
    pub fn has_document_operator(&self) -> bool {
        use ColumnOperator::{Around, Text};
        self.has(&|condition| {
            matches!(condition, Self::Compare(compared)
                if matches!(compared.operator, Around(_) | Text { is_forgiving: true, .. }))
        })
    }

    /// Maps this condition's columns through `find`. Returns `None` if any column has no mapping.
    pub fn on_columns(&self, find: &dyn Fn(&str) -> Option<String>) -> Option<Self> {
        let all = |items: &[Self]| {
            items.iter().map(|item| item.on_columns(find)).collect::<Option<Vec<_>>>()
        };
        Some(match self {
            Self::All(items) => Self::All(all(items)?),
            Self::Any(items) => Self::Any(all(items)?),
            Self::Not(condition) => Self::Not(Box::new(condition.on_columns(find)?)),
            Self::Compare(compared) => {
                Self::Compare(ColumnCondition { path: find(&compared.path)?, ..compared.clone() })
            }
            Self::Selected(_) | Self::Unknown => self.clone(),
        })
    }

    /// Replaces null tests on the columns in `present`: such a column is non-null if its filter
    /// matches the document.
    #[must_use]
    pub fn with_presence(&self, present: &BTreeMap<&str, Value>) -> Self {
        let all = |items: &[Self]| items.iter().map(|item| item.with_presence(present)).collect();
        match self {
            Self::All(items) => Self::All(all(items)),
            Self::Any(items) => Self::Any(all(items)),
            Self::Not(condition) => Self::Not(Box::new(condition.with_presence(present))),
            Self::Compare(_) | Self::Selected(_) | Self::Unknown => {
                let test = self.null_test();
                let found =
                    test.and_then(|(column, is_null)| Some((present.get(column)?, is_null)));
                match found {
                    Some((filter, false)) => Self::Selected(filter.clone()),
                    Some((filter, true)) => Self::Not(Box::new(Self::Selected(filter.clone()))),
                    None => self.clone(),
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use aerodb_engine::filter::Filter;

    use super::filter::object;
    use super::*;
    use crate::postgrest_query::TableSchema;

    /// Returns the indexes of the documents in `all` that `name=text` matches.
    pub(super) fn selected(name: &str, text: &str, all: &[&str]) -> Vec<usize> {
        matching(&RowCondition::parameter(name, text).unwrap(), all)
    }

    /// Returns the indexes of the documents in `all` that match `condition`.
    pub(super) fn matching(condition: &RowCondition, all: &[&str]) -> Vec<usize> {
        let filter =
            Filter::parse(&condition.filter(&TableSchema::default(), false).unwrap()).unwrap();
        let limits = aerodb_engine::prepare::json_limits(&aerodb_engine::Limits::default());
        let parsed =
            all.iter().map(|text| aerodb_engine::json::parse(text.as_bytes(), &limits).unwrap());
        parsed
            .enumerate()
            .filter(|(_, document)| filter.matches(document))
            .map(|(at, _)| at)
            .collect()
    }

    pub(super) const ROWS: [&str; 6] = [
        r#"{"id":"0","n":5,"s":"Oslo","tags":["a","b"],"data":{"a":{"b":"x"},"c":1}}"#,
        r#"{"id":"1","n":"5","s":"oslo","tags":["c"],"data":{"a":{"b":"y"}}}"#,
        r#"{"id":"2","n":7,"s":"50% (a,b)","tags":[]}"#,
        r#"{"id":"3","n":null,"s":null}"#,
        r#"{"id":"4","done":true}"#,
        r#"{"id":"5","n":-1.5,"s":"a_b","done":false}"#,
    ];

    #[test]
    fn presence_of_embedded_rows_replaces_tests_for_null() {
        let condition =
            RowCondition::parameter("or", "(notes.is.null,and(done.is.true,notes.not.is.null))");
        let condition = condition.unwrap();
        let mut columns = Vec::new();
        condition.null_tested(&mut columns);
        assert_eq!(columns, ["notes", "notes"]);
        let noted = object([("id", object([("$in", Value::Array(vec!["4".into(), "5".into()]))]))]);
        let condition = condition.with_presence(&BTreeMap::from([("notes", noted)]));
        assert_eq!(matching(&condition, &ROWS), [0, 1, 2, 3, 4]);
        assert_eq!(matching(&RowCondition::Not(Box::new(condition)), &ROWS), [5]);
    }
}
