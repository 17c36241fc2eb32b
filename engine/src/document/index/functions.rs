//! Functions in the path of an index field, such as `email.$lower`. Entries hold their results
//! instead of the stored strings, so a released function must never change.

use aerodb_proto::Index;
use aerodb_search::unicode17;
use aerodb_sql::{SqlType, SqlValue};

use super::IndexedField;
use crate::document::json::Value;
use crate::document::sql_values::to_sql_json;

/// The maximum number of functions on one field.
const KEY_FUNCTIONS_MAX: usize = 5;
/// The maximum length in bytes of a key truncated by [`KeyFunction::Shorten`].
const SHORTENED_BYTES_MAX: usize = 256;

/// A string transform or an index option. Transforms leave non-string values unchanged. The options
/// (`Nulls`, `Collate` and `Substrings`) are applied outside this module. `Text`, `Verbatim` and
/// `Json` determine how the field is read, and so apply before all others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyFunction {
    Lower,
    Upper,
    /// Makes `Lower` and `Upper` change only ASCII letters, as under the SQL collation `C`.
    Ascii,
    /// Removes spaces from both ends, as SQL's `trim` does.
    Trim,
    /// Replaces a SQL interval by its length, so that `1 day` equals `24:00:00`.
    Interval,
    /// Reads the field as SQL's `->>` does, so that `1` equals `"1"`.
    Text,
    /// Like `Text`, for a `json` column: numbers, arrays and objects are read as they were written.
    Verbatim,
    /// Reads the field as SQL's `->` does: an array is one value, and so is JSON `null`.
    Json,
    /// Changes no value, but makes null equal to null, as `NULLS NOT DISTINCT` does.
    Nulls,
    /// Orders strings by version 1 of the linguistic sort key.
    Collate,
    /// Makes the index a substring index.
    Substrings,
    /// Truncates the string. It implicitly follows `Lower`, `Upper` and `Trim` in a non-unique
    /// index.
    Shorten,
}

impl KeyFunction {
    /// Whether different strings can have the same result. `Shorten` is not listed because it only
    /// ever follows one of these functions.
    pub(super) fn is_lossy(&self) -> bool {
        matches!(self, Self::Lower | Self::Upper | Self::Trim | Self::Interval)
    }

    /// Whether it gives a unique index the equality of a SQL type.
    fn is_sql_equality(&self) -> bool {
        matches!(self, Self::Ascii | Self::Interval | Self::Text | Self::Verbatim | Self::Json)
    }
}

/// The combined effect of `lower`, `upper` and `trim`, whose order does not matter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TextTransform {
    lowers: bool,
    uppers: bool,
    trims: bool,
}

impl TextTransform {
    /// Formats the transform as the suffix of an index field path, such as `.$trim.$lower`.
    pub(crate) fn to_suffix(self) -> String {
        let functions =
            [(self.trims, ".$trim"), (self.lowers, ".$lower"), (self.uppers, ".$upper")];
        functions.into_iter().filter(|it| it.0).map(|it| it.1).collect()
    }

    /// Combines `functions` into one transform. Returns `None` if they include none of `Lower`,
    /// `Upper` and `Trim`, or both `Lower` and `Upper`.
    pub(crate) fn compose(functions: impl Iterator<Item = KeyFunction>) -> Option<Self> {
        let mut all = Self::default();
        for function in functions {
            all.lowers |= function == KeyFunction::Lower;
            all.uppers |= function == KeyFunction::Upper;
            all.trims |= function == KeyFunction::Trim;
        }
        if all.lowers && all.uppers { None } else { (all != Self::default()).then_some(all) }
    }
}

/// Truncates a string to fit an entry. It also drops the combining dot above and replaces the final
/// sigma, which are the differences between Rust's lowercase and SQL's `lower`.
pub(super) fn normalize_and_truncate(text: &str) -> String {
    let kept = text.chars().filter(|it| *it != '\u{307}').take(SHORTENED_BYTES_MAX);
    let mut key: String = kept.map(|it| if it == 'ς' { 'σ' } else { it }).collect();
    key.truncate(key.floor_char_boundary(SHORTENED_BYTES_MAX));
    key
}

/// Why the functions of `index` are invalid, or `None` if they are valid.
pub(crate) fn find_function_problem(index: &Index) -> Option<&'static str> {
    index.fields.iter().find_map(|field| {
        let functions = split_key_functions(&field.path).1;
        let is_misused = index.unique || functions.len() > 1;
        functions.iter().find_map(|function| match function {
            _ if index.ttl_seconds.is_some() => {
                Some("an index with `ttl_seconds` cannot have functions such as `$lower`")
            }
            _ if function.is_sql_equality() && !index.unique => Some(
                "`$ascii`, `$interval`, `$text`, `$verbatim` and `$json` require a unique index",
            ),
            KeyFunction::Interval
                if TextTransform::compose(functions.iter().copied()).is_some() =>
            {
                Some("`$interval` cannot be combined with `$lower`, `$upper` or `$trim`")
            }
            KeyFunction::Nulls if !index.unique => Some("`$nulls` requires a unique index"),
            KeyFunction::Collate | KeyFunction::Substrings if is_misused => Some(
                "`$collate1` and `$substrings` cannot be combined with `unique` or other functions",
            ),
            KeyFunction::Substrings if index.fields.len() > 1 => {
                Some("an index with `$substrings` must have exactly one field")
            }
            _ => None,
        })
    })
}

/// Splits a field's path from its functions, which are returned in order of application.
pub(crate) fn split_key_functions(mut path: &str) -> (&str, Vec<KeyFunction>) {
    let mut functions = Vec::new();
    while functions.len() < KEY_FUNCTIONS_MAX
        && let Some((inner, name)) = path.rsplit_once(".$")
    {
        let function = match name {
            "lower" => KeyFunction::Lower,
            "upper" => KeyFunction::Upper,
            "ascii" => KeyFunction::Ascii,
            "trim" => KeyFunction::Trim,
            "interval" => KeyFunction::Interval,
            "text" => KeyFunction::Text,
            "verbatim" => KeyFunction::Verbatim,
            "json" => KeyFunction::Json,
            "nulls" => KeyFunction::Nulls,
            "collate1" => KeyFunction::Collate,
            "substrings" => KeyFunction::Substrings,
            _ => break,
        };
        functions.insert(0, function);
        path = inner;
    }
    (path, functions)
}

/// Whether `index` needs `collates_whole_strings` .
pub(crate) fn needs_whole_collation(index: &Index) -> bool {
    let mut functions = index.fields.iter().flat_map(|field| split_key_functions(&field.path).1);
    functions.any(|function| function == KeyFunction::Collate)
}

pub(crate) fn has_key_function(path: &str) -> bool {
    !split_key_functions(path).1.is_empty()
}

/// Applies `functions` to `value`. Returns `None` if no string transform applies.
pub(crate) fn apply_key_functions(functions: &[KeyFunction], value: &Value) -> Option<Value> {
    let text = value.as_str().filter(|_| functions.iter().any(KeyFunction::is_lossy))?;
    let is_ascii = functions.contains(&KeyFunction::Ascii);
    let apply = |text: String, function: &KeyFunction| match function {
        KeyFunction::Lower if is_ascii => text.to_ascii_lowercase(),
        KeyFunction::Upper if is_ascii => text.to_ascii_uppercase(),
        KeyFunction::Lower => unicode17::lowercase_text(&text),
        KeyFunction::Upper => unicode17::uppercase_text(&text),
        KeyFunction::Trim => text.trim_matches(' ').to_owned(),
        KeyFunction::Shorten => normalize_and_truncate(&text),
        KeyFunction::Interval => match SqlValue::parse(&text, &SqlType::Interval) {
            Ok(SqlValue::Interval(interval)) => format!("{} us", interval.total_micros()),
            _ => text,
        },
        KeyFunction::Ascii
        | KeyFunction::Text
        | KeyFunction::Verbatim
        | KeyFunction::Json
        | KeyFunction::Nulls
        | KeyFunction::Collate
        | KeyFunction::Substrings => text,
    };
    Some(Value::String(functions.iter().fold(text.to_owned(), apply)))
}

impl IndexedField {
    /// Whether different strings can have the same key. If so, matches must be rechecked against
    /// the document, and the field cannot be used for sorting.
    pub(crate) fn is_transformed(&self) -> bool {
        self.functions.iter().any(KeyFunction::is_lossy) || self.is_sql_path()
    }

    /// Whether the field has `$text`, `$verbatim` or `$json`. It then serves no filter, because
    /// filters also match the elements of arrays.
    pub(super) fn is_sql_path(&self) -> bool {
        self.functions
            .iter()
            .any(|it| matches!(it, KeyFunction::Text | KeyFunction::Verbatim | KeyFunction::Json))
    }

    /// The only value of such a field. Its path does not enter arrays.
    pub(super) fn read_sql_path(&self, document: &Value) -> Value {
        let mut segments = self.path.segments().iter();
        match segments.try_fold(document, |parent, segment| parent.get(segment.name())) {
            None => Value::Null,
            // The wrapper keeps JSON `null` apart from a missing value.
            Some(value) if self.functions.contains(&KeyFunction::Json) => {
                Value::Object(vec![(String::new(), value.clone())])
            }
            Some(value) if value.is_null() => Value::Null,
            Some(Value::String(text)) => Value::String(text.clone()),
            Some(_) if self.functions.contains(&KeyFunction::Verbatim) => {
                document.find_json_text(&self.path).map_or(Value::Null, Value::String)
            }
            Some(value) => Value::String(to_sql_json(value).to_string()),
        }
    }

    pub(crate) fn is_collated(&self) -> bool {
        self.functions.contains(&KeyFunction::Collate)
    }
}

#[cfg(test)]
mod tests {
    use aerodb_proto::{IndexField, IndexState};

    use super::*;
    use crate::document::index::CompiledIndex;
    use crate::document::json::tests::value;

    #[test]
    fn entries_hold_the_results() {
        let fields = vec![IndexField { path: "name.$trim.$lower".into(), descending: false }];
        let state = IndexState::Ready.into();
        let index = CompiledIndex::compile(Index { fields, state, ..Index::default() }).unwrap();
        let list_entries = |document: &str| index.entries(&value(document)).unwrap();
        assert_eq!(list_entries(r#"{"name":" Åsa "}"#), list_entries(r#"{"name":"åsa"}"#));
        assert_ne!(list_entries(r#"{"name":"asa"}"#), list_entries(r#"{"name":"åsa"}"#));
        assert!(!has_key_function("name.$reverse"));
    }
}
