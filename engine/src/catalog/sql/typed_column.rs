//! Translates a SQL comparison on a column into an equivalent document filter.
//!
//! If the stored JSON compares in the same way as the SQL values, the filter uses ordinary
//! operators such as `$lt`, which can use indexes. Otherwise it uses the `$typed` operator, which
//! calls the SQL interpreter.

use aerodb_proto::Collection;
use aerodb_sql::{SqlResult, SqlType, SqlValue, StructuredType, TranslatedRegex, translate_regex};

use super::tables::{ID_FIELD, MappedTable};
use crate::document::filter::comparison::{ColumnComparison, JsonStep};
use crate::document::filter::{FILTER_LIST_LEN_MAX, TypedComparison};
use crate::document::json::{self, FieldPath, Value};
use crate::document::sql_values::{StoredForm, write_value};

/// A column of a SQL table.
#[derive(Clone, Copy, Debug)]
pub struct TypedColumn<'t> {
    pub(super) field: &'t str,
    /// The declared type.
    pub column_type: &'t SqlType,
    pub(super) form: StoredForm,
    is_not_null: bool,
    is_exact: bool,
    collection: &'t Collection,
}

impl MappedTable {
    /// The column `name` of this table, which `collection` stores.
    pub fn find_typed_column<'t>(
        &'t self,
        collection: &'t Collection,
        name: &str,
    ) -> Option<TypedColumn<'t>> {
        let at = self.table.definition.columns.iter().position(|column| column.name == name)?;
        Some(self.describe_column(collection, at))
    }

    pub(super) fn describe_column<'t>(
        &'t self,
        collection: &'t Collection,
        at: usize,
    ) -> TypedColumn<'t> {
        let column = &self.table.definition.columns[at];
        let storage = &self.columns[at];
        TypedColumn {
            field: &storage.field,
            column_type: &column.column_type,
            form: storage.form,
            is_not_null: column.is_not_null,
            is_exact: storage.is_exact,
            collection,
        }
    }
}

fn build_object(name: &str, value: Value) -> Value {
    Value::Object(vec![(name.to_owned(), value)])
}

/// Converts a `LIKE` pattern to a regular expression.
pub fn translate_like(pattern: &str, ignores_case: bool) -> String {
    let mut regex = String::from(if ignores_case { "(?is)^" } else { "(?s)^" });
    let mut characters = pattern.chars();
    while let Some(character) = characters.next() {
        match character {
            '%' => regex += ".*",
            '_' => regex.push('.'),
            _ => {
                let literal = if character == '\\' { characters.next() } else { Some(character) };
                regex.extend(
                    literal.filter(|it| regex_syntax::is_meta_character(*it)).and(Some('\\')),
                );
                regex.extend(literal);
            }
        }
    }
    regex + "$"
}

impl<'t> TypedColumn<'t> {
    /// Builds a filter for the rows in which `comparison` is true (false if `is_negated`).
    /// `comparison.steps` are the `->` and `->>` accessors applied to the column, if any.
    ///
    /// # Errors
    /// As in PostgreSQL, if the literal or the operator does not fit the column's type.
    pub fn build_filter(&self, comparison: ColumnComparison, is_negated: bool) -> SqlResult<Value> {
        // Reject comparisons of a whole composite value. It is stored as a JSON object, which
        // compares differently from a SQL row: for example, a row of nulls satisfies `IS NULL`.
        if comparison.steps.is_empty()
            && super::tables::is_composite(self.column_type)
            && !(comparison.operator == "is" && matches!(self.column_type, SqlType::Array(_)))
        {
            let message = "this request cannot filter by a whole composite value";
            return Err(super::errors::unsupported(message, "Filter by its fields with ->>."));
        }
        if comparison.steps.is_empty()
            && let Some(tests) = self.build_native_tests(&comparison, is_negated)?
        {
            return Ok(build_object(self.field, tests));
        }
        let prefilter = if is_negated {
            None
        } else {
            self.build_regex_prefilter(&comparison)
                .or_else(|| self.build_index_prefilter(&comparison))
        };
        let typed =
            TypedComparison::new(self.column_type, self.is_not_null, comparison, is_negated)?;
        let exact = build_object(self.field, build_object("$typed", typed.to_value()));
        Ok(match prefilter {
            Some(prefilter) => build_object("$and", Value::Array(vec![prefilter, exact])),
            None => exact,
        })
    }

    /// Translates `comparison` into ordinary filter operators, or returns `None` if none are
    /// equivalent.
    fn build_native_tests(
        &self,
        comparison: &ColumnComparison,
        is_negated: bool,
    ) -> SqlResult<Option<Value>> {
        use SqlType::*;
        let (operator, literal) = (&*comparison.operator, &*comparison.literal);
        let base = self.column_type.base();
        // These types can hold arrays, and ordinary operators would match their individual
        // elements.
        if matches!(base, Array(_) | Json | Jsonb | Vector(_) | Row(_) | Record) {
            return Ok(None);
        }
        // Builds a null-safe test for equality (`is_same`) or inequality, and applies the negation.
        let test_identity = |value: Value, is_same: bool| {
            build_object(if is_same == is_negated { "$ne" } else { "$eq" }, value)
        };
        let encode_literal = || SqlValue::parse(literal, &base).map(|value| self.encode(&value));
        let is_string = matches!(base, Text | Citext | Structured(StructuredType::Char(_)));
        let ignores_case = base == Citext || matches!(operator, "ilike" | "~*");
        let (name, operand) = match (operator, literal) {
            ("is", "null" | "not null") => {
                return Ok(Some(test_identity(Value::Null, literal == "null")));
            }
            ("is", "true" | "false") if base == Bool => {
                return Ok(encode_literal()?.map(|value| test_identity(value, true)));
            }
            ("is distinct from", _) => {
                return Ok(encode_literal()?.map(|value| test_identity(value, false)));
            }
            ("=", _) => ("$in", self.encode_list(&[SqlValue::parse(literal, &base)?])),
            ("in", _) => match SqlValue::parse(literal, &base.to_array())? {
                // Leave `NOT IN ()` to `$typed`: it is true even for null, which the negation below
                // would exclude.
                SqlValue::Array(items) if !(items.is_empty() && is_negated) => {
                    ("$in", self.encode_list(&items))
                }
                _ => return Ok(None),
            },
            ("<", _) if self.is_ordered() => ("$lt", encode_literal()?),
            ("<=", _) if self.is_ordered() => ("$lte", encode_literal()?),
            (">", _) if self.is_ordered() => ("$gt", encode_literal()?),
            (">=", _) if self.is_ordered() => ("$gte", encode_literal()?),
            ("like" | "ilike", _) if is_string && !literal.ends_with('\\') => {
                ("$regex", Some(translate_like(literal, ignores_case).into()))
            }
            ("~" | "~*", _) if is_string => match translate_regex(literal, ignores_case)? {
                TranslatedRegex::Exact(pattern) => ("$regex", Some(pattern.into())),
                TranslatedRegex::Superset(_) => return Ok(None),
            },
            _ => return Ok(None),
        };
        let test = operand.map(|operand| build_object(name, operand));
        // In SQL, a comparison with null is not true even when negated, so exclude nulls.
        let negate = |test| Value::Object(vec![("$ne".into(), Value::Null), ("$not".into(), test)]);
        Ok(if is_negated { test.map(negate) } else { test })
    }

    /// Whether filters order the stored values as SQL orders the column.
    pub(super) fn is_ordered(&self) -> bool {
        use SqlType::*;
        let is_date_time = || self.collection.date_time_fields().iter().any(|it| it == self.field);
        match self.column_type.base() {
            Uuid | Date | Time | Timestamp => true,
            TimestampTz => self.field == ID_FIELD || is_date_time(),
            // `Filter::with_column_types` gives all fields but the ID their SQL order.
            Text | Enum(_) => self.field != ID_FIELD,
            Bool | Int2 | Int4 | Int8 | Numeric(_) | Float4 | Float8 => {
                self.form != StoredForm::TextId
            }
            _ => false,
        }
    }

    /// Encodes `value` as it would be stored. Returns `None` unless it has exactly one stored form.
    pub(super) fn encode(&self, value: &SqlValue) -> Option<Value> {
        let stored = match value {
            // Filters do not order its string relative to numbers.
            _ if value.is_non_finite() => return None,
            // Equal values of these types can have different stored forms.
            SqlValue::Null | SqlValue::Citext(_) | SqlValue::Interval(_) => return None,
            SqlValue::Numeric(_) | SqlValue::Real(_) | SqlValue::Float(_)
                if self.form != StoredForm::Plain =>
            {
                return None;
            }
            SqlValue::Structured(_) => match self.column_type {
                SqlType::Structured(
                    StructuredType::Char(Some(_))
                    | StructuredType::Inet
                    | StructuredType::Cidr
                    | StructuredType::MacAddress
                    | StructuredType::MacAddress8
                    | StructuredType::LabelPath,
                ) => SqlValue::parse(&value.to_string(), self.column_type).ok()?.to_string().into(),
                _ => return None,
            },
            _ => write_value(value, self.column_type, self.form).ok()?,
        };
        // Use a decimal only for a column that stores exact numbers.
        (self.is_exact || !matches!(stored, Value::Decimal(_))).then_some(stored)
    }

    fn encode_list(&self, values: &[SqlValue]) -> Option<Value> {
        let stored = values.iter().map(|value| self.encode(value));
        let stored: Vec<_> = if self.form == StoredForm::IntegerId {
            // Drop integers that are not valid IDs, because no row can match them.
            stored.flatten().collect()
        } else {
            stored.collect::<Option<_>>()?
        };
        (stored.len() <= FILTER_LIST_LEN_MAX).then_some(Value::Array(stored))
    }

    /// For a pattern that only the interpreter matches exactly, a faster filter for a superset of
    /// its rows.
    fn build_regex_prefilter(&self, comparison: &ColumnComparison) -> Option<Value> {
        let ignores_case = match (self.column_type.base(), &*comparison.operator) {
            (SqlType::Text, "~") => false,
            (SqlType::Text, "~*") | (SqlType::Citext, "~" | "~*") => true,
            _ => return None,
        };
        match translate_regex(&comparison.literal, ignores_case) {
            Ok(TranslatedRegex::Superset(pattern)) if comparison.steps.is_empty() => {
                Some(build_object(self.field, build_object("$regex", pattern.into())))
            }
            _ => None,
        }
    }

    /// A filter that an index on a JSON path can serve. It matches a superset of the rows that
    /// `comparison` matches, so the exact test must be applied too.
    fn build_index_prefilter(&self, comparison: &ColumnComparison) -> Option<Value> {
        let ColumnComparison { steps, operator, literal, .. } = comparison;
        let mut path = self.field.to_owned();
        for step in steps {
            let JsonStep::Key(key) = step else { return None };
            path.extend([".", key]);
        }
        let mut fields = self.collection.indexes.iter().flat_map(|index| &index.fields);
        if !fields.any(|field| field.path == path) || FieldPath::parse(&path).is_err() {
            return None;
        }
        let values = match (&**operator, SqlValue::parse(literal, &SqlType::Text.to_array())) {
            _ if !matches!(self.column_type, SqlType::Json | SqlType::Jsonb) => return None,
            ("=", _) => list_json_candidates([literal])?,
            ("in", Ok(SqlValue::Array(items))) => list_json_candidates(items.iter())?,
            _ => return None,
        };
        Some(build_object(&path, build_object("$in", values)))
    }
}

/// Lists the stored JSON scalars that could equal one of `literals` after `->` or `->>`: `1` gives
/// both the number and the string. Returns `None` for arrays, objects or too many values.
fn list_json_candidates(literals: impl IntoIterator<Item = impl ToString>) -> Option<Value> {
    let mut candidates = Vec::new();
    for literal in literals {
        let literal = literal.to_string();
        if literal.trim_start().starts_with(['[', '{']) {
            return None;
        }
        candidates.extend(json::parse(literal.as_bytes(), &json::STORED));
        candidates.push(literal.into());
    }
    (candidates.len() <= FILTER_LIST_LEN_MAX).then_some(Value::Array(candidates))
}
