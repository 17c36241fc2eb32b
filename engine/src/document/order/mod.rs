//! Sorting: what `order=age.desc,name.asc` means.

mod numbers;
mod strings;

use std::borrow::Cow;
use std::cmp::Ordering;
use std::fmt;

use aerodb_proto::{Collection, SqlColumn};

pub(crate) use numbers::{NumberMark, is_number_column};
pub(crate) use strings::StringOrder;
pub use strings::list_sql_columns;

use crate::document::date_time::{InCollection, comparable, is_among};
use crate::document::json::{FieldPath, PathError, PathMatch, Value};

/// The maximum number of keys in an order.
pub const ORDER_KEYS_MAX: usize = 8;

/// The sort key for the relevance of a text search.
pub const RELEVANCE: &str = "_relevance";

/// The sort key for the distance from the target of a `$near`.
pub const DISTANCE: &str = "_distance";

/// The order of a result. Ascending IDs break ties, so every order is total. Without keys, it is by
/// ID.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct SortOrder {
    keys: Vec<SortKey>,
}

/// One key of an order.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SortKey {
    /// The compared field; a missing one counts as null.
    pub path: FieldPath,
    /// The sort direction.
    pub direction: SortDirection,
    /// Whether null comes before all other values, instead of after them.
    pub nulls_first: bool,
}

/// The direction of a sort key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SortDirection {
    /// The smallest first.
    Ascending,
    /// The greatest first.
    Descending,
}

/// Why an order is invalid. The code is always `invalid_order`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A key without a field.
    #[error(
        "`{0}` does not specify a field to order by; for a field with that name, use `{0}.asc` or \
         `{0}.desc`"
    )]
    NoField(String),
    /// A field that no document can have.
    #[error("cannot order by `{path}`: {error}")]
    InvalidPath {
        /// The path as it was given.
        path: String,
        /// Why it is invalid.
        error: PathError,
    },
    /// A field that occurs twice.
    #[error("duplicate sort key `{0}`")]
    Duplicate(String),
    /// More than [`ORDER_KEYS_MAX`].
    #[error("an order can have at most {ORDER_KEYS_MAX} keys")]
    TooManyKeys,
    /// Other keys together with [`RELEVANCE`] or [`DISTANCE`].
    #[error(
        "`{RELEVANCE}` and `{DISTANCE}` cannot be combined with other sort keys: ties are ordered \
         by ID"
    )]
    BesideRank,
    /// [`DISTANCE`] in descending order.
    #[error("`{DISTANCE}` supports only ascending order (nearest first)")]
    FarthestFirst,
    /// A document for which the path has no single value.
    #[error("cannot order by `{0}`: the path traverses an array of objects")]
    ArrayOfObjects(String),
}

impl Error {
    /// The stable error code.
    pub const fn code(&self) -> &'static str {
        "invalid_order"
    }
}

impl SortOrder {
    /// Parses an order such as `age.desc,name.asc`. An empty string means by ID. A last segment of
    /// `asc` or `desc` is the direction, which defaults to ascending. Null is less than any other
    /// value, unless `.nullsfirst` or `.nullslast` follows the direction.
    ///
    /// IDs are unique, so keys after `id` have no effect and are dropped, as is an ascending `id`
    /// itself.
    ///
    /// # Errors
    /// See [`Error`]; all but [`Error::ArrayOfObjects`].
    pub fn parse(text: &str) -> Result<Self, Error> {
        Self::parse_for_groups(text).map(Self::for_documents)
    }

    /// As [`SortOrder::parse`], for a SQL table whose IDs are a text column and sort like one.
    ///
    /// # Errors
    /// As [`SortOrder::parse`].
    pub fn parse_with_text_id(text: &str) -> Result<Self, Error> {
        let mut order = Self::parse_for_groups(text)?;
        order.mark_string_orders(|path| {
            (*path == FieldPath::id()).then_some(StringOrder::Linguistic)
        });
        Ok(order)
    }

    /// Parses the order of an aggregation's groups. There, `id` is an ordinary field, so no key is
    /// dropped.
    ///
    /// # Errors
    /// As [`SortOrder::parse`].
    pub fn parse_for_groups(text: &str) -> Result<Self, Error> {
        if text.is_empty() {
            return Ok(Self::default());
        }
        if text.split(',').count() > ORDER_KEYS_MAX {
            return Err(Error::TooManyKeys);
        }
        let mut keys: Vec<SortKey> = Vec::new();
        for part in text.split(',') {
            let key = SortKey::parse(part)?;
            if keys.iter().any(|other| other.path == key.path) {
                return Err(Error::Duplicate(key.path.to_string()));
            }
            keys.push(key);
        }
        if keys.iter().any(SortKey::is_rank) && !keys.iter().all(SortKey::is_rank) {
            return Err(Error::BesideRank);
        }
        if keys.iter().any(|key| key.is_distance() && key.direction == SortDirection::Descending) {
            return Err(Error::FarthestFirst);
        }
        Ok(Self { keys })
    }

    /// This order for documents, without the keys that have no effect because IDs are unique.
    pub fn for_documents(mut self) -> Self {
        if let Some(at) = self.keys.iter().position(SortKey::is_id) {
            // An ID is never null, so reset its null order to the default.
            self.keys[at].nulls_first = self.keys[at].direction == SortDirection::Ascending;
            let kept =
                if self.keys[at].direction == SortDirection::Descending { at + 1 } else { at };
            self.keys.truncate(kept);
        }
        self
    }

    /// This order without [`RELEVANCE`] or [`DISTANCE`], for a query that has no such search.
    #[must_use]
    pub fn without_rank(mut self, rank: &str) -> Self {
        self.keys.retain(|key| !(key.is_rank() && key.path.to_string() == rank));
        self
    }

    /// Marks the paths that `is_date_time` accepts to be compared as timestamps.
    pub(crate) fn mark_date_times(&mut self, is_date_time: impl Fn(&FieldPath) -> bool) {
        for key in self.keys.iter_mut().filter(|key| is_date_time(&key.path)) {
            key.path = key.path.clone().into_date_time();
        }
    }

    /// This order for a SQL table with these columns, whose types decide how strings sort.
    #[must_use]
    pub fn with_column_types(mut self, columns: &[SqlColumn]) -> Self {
        self.mark_string_orders(|path| StringOrder::find(columns, path));
        self.mark_numbers(|path| is_number_column(columns, path));
        self
    }

    /// Marks the paths that `is_number` accepts as number columns.
    pub(crate) fn mark_numbers(&mut self, is_number: impl Fn(&FieldPath) -> bool) {
        for key in self.keys.iter_mut().filter(|key| is_number(&key.path)) {
            key.path.mark_number();
        }
    }

    pub(crate) fn mark_string_orders(&mut self, find: impl Fn(&FieldPath) -> Option<StringOrder>) {
        for key in &mut self.keys {
            if let Some(order) = find(&key.path) {
                key.path.set_string_order(order);
            }
        }
    }

    pub(crate) fn from_keys(keys: Vec<SortKey>) -> Self {
        Self { keys }
    }

    /// Its keys, the most significant first.
    pub fn keys(&self) -> &[SortKey] {
        &self.keys
    }

    /// Whether documents are ordered by the relevance of a text search, highest first.
    pub fn is_by_relevance(&self) -> bool {
        self.keys.first().is_some_and(SortKey::is_relevance)
    }

    /// Whether documents come in the order of a search: by relevance, or the nearest first.
    pub fn is_ranked(&self) -> bool {
        self.keys.first().is_some_and(SortKey::is_rank)
    }

    /// Whether it combines both rankings, as in a hybrid search.
    pub(crate) fn is_hybrid(&self) -> bool {
        self.is_ranked() && self.keys.len() > 1
    }

    /// Whether this is the order by id, ascending.
    pub fn is_by_id(&self) -> bool {
        self.keys.is_empty()
    }

    /// Returns the direction if this order sorts only by ID.
    pub fn by_id(&self) -> Option<SortDirection> {
        match self.keys.first() {
            None => Some(SortDirection::Ascending),
            Some(key) => key.is_id().then_some(key.direction),
        }
    }

    /// The values by which `document` is sorted, one for each key. An array at the end of a path
    /// sorts as an array.
    ///
    /// # Errors
    /// [`Error::ArrayOfObjects`]
    pub fn key(&self, document: &Value) -> Result<Vec<Value>, Error> {
        self.keys.iter().map(|key| Ok(key.extract_sort_value(document)?.into_owned())).collect()
    }

    /// Compares a document with another that is given by its [`SortOrder::key`] and its ID.
    ///
    /// # Errors
    /// [`Error::ArrayOfObjects`]
    pub fn compare_document(
        &self,
        document: &Value,
        id: &str,
        (other_key, other_id): (&[Value], &str),
    ) -> Result<Ordering, Error> {
        for (key, other) in self.keys.iter().zip(other_key) {
            let value = key.extract_sort_value(document)?;
            let ordering = key.compare(&value, other);
            if ordering.is_ne() {
                return Ok(ordering);
            }
        }
        Ok(id.cmp(other_id))
    }

    /// Whether `document` ties in the first `keys` keys with a [`SortOrder::key`].
    pub(crate) fn is_tied(&self, document: &Value, other: &[Value], keys: usize) -> bool {
        let mut pairs = self.keys.iter().zip(other).take(keys);
        pairs.all(|(key, other)| key.extract_sort_value(document).is_ok_and(|it| it.equals(other)))
    }

    /// Which of two documents comes first, each given by its [`SortOrder::key`] and its id.
    pub fn compare<K, I>(&self, a: &(K, I), b: &(K, I)) -> Ordering
    where
        K: AsRef<[Value]>,
        I: AsRef<str>,
    {
        let (left, right) = (a.0.as_ref(), b.0.as_ref());
        debug_assert!(
            left.len() == self.keys.len() && right.len() == self.keys.len(),
            "both sort keys must have one value per key of the order"
        );
        let by_key = self.keys.iter().zip(left.iter().zip(right));
        let unequal =
            by_key.map(|(key, (a, b))| key.compare(a, b)).find(|ordering| ordering.is_ne());
        unequal.unwrap_or_else(|| a.1.as_ref().cmp(b.1.as_ref()))
    }
}

impl InCollection for SortOrder {
    fn in_collection(self, collection: &Collection) -> Self {
        self.comparing_date_times(collection.date_time_fields())
            .with_column_types(list_sql_columns(collection))
    }

    fn comparing_date_times(mut self, fields: &[String]) -> Self {
        if !fields.is_empty() {
            self.mark_date_times(|path| is_among(fields, "", path));
        }
        self
    }
}

impl SortKey {
    /// Reads one key, as [`SortOrder::parse`] does.
    ///
    /// # Errors
    /// [`Error::NoField`], [`Error::InvalidPath`]
    pub(crate) fn parse(text: &str) -> Result<Self, Error> {
        let (text, nulls_first) = match text.rsplit_once('.') {
            Some((key, nulls @ ("nullsfirst" | "nullslast")))
                if key.ends_with(".asc") || key.ends_with(".desc") =>
            {
                (key, Some(nulls == "nullsfirst"))
            }
            _ => (text, None),
        };
        let (path, direction) = match text.rsplit_once('.') {
            Some((path, "asc")) => (path, SortDirection::Ascending),
            Some((path, "desc")) => (path, SortDirection::Descending),
            _ if matches!(text, "asc" | "desc") => return Err(Error::NoField(text.to_owned())),
            _ => (text, SortDirection::Ascending),
        };
        match FieldPath::parse(path) {
            Ok(path) => {
                let nulls_first = nulls_first.unwrap_or(direction == SortDirection::Ascending);
                Ok(Self { path, direction, nulls_first })
            }
            Err(error) => Err(Error::InvalidPath { path: path.chars().take(64).collect(), error }),
        }
    }

    /// Whether null sorts as it does in an index, below all other values.
    pub(crate) fn has_index_null_order(&self) -> bool {
        self.nulls_first == (self.direction == SortDirection::Ascending)
    }

    fn compare(&self, a: &Value, b: &Value) -> Ordering {
        let ordering = self.direction.apply(self.path.compare_values(a, b));
        match a.is_null() || b.is_null() {
            true if !self.has_index_null_order() => ordering.reverse(),
            _ => ordering,
        }
    }

    /// The value that `document` is sorted by.
    fn extract_sort_value<'v>(&self, document: &'v Value) -> Result<Cow<'v, Value>, Error> {
        match self.path.single(document) {
            PathMatch::One(value) if self.path.is_date_time() => Ok(comparable(value)),
            PathMatch::One(value) => Ok(Cow::Borrowed(value)),
            PathMatch::Missing => Ok(Cow::Borrowed(&Value::Null)),
            PathMatch::Many => Err(Error::ArrayOfObjects(self.path.to_string())),
        }
    }

    fn is_rank(&self) -> bool {
        self.is_relevance() || self.is_distance()
    }

    fn is_distance(&self) -> bool {
        matches!(self.path.segments(), [only] if only.name() == DISTANCE)
    }

    fn is_relevance(&self) -> bool {
        matches!(self.path.segments(), [only] if only.name() == RELEVANCE)
    }

    /// Whether this key sorts by ID in storage order, rather than with a collation.
    pub(crate) fn is_id(&self) -> bool {
        matches!(self.path.segments(), [only] if only.name() == "id")
            && !self.path.is_linguistic_id()
    }
}

impl SortDirection {
    fn apply(self, ordering: Ordering) -> Ordering {
        match self {
            SortDirection::Ascending => ordering,
            SortDirection::Descending => ordering.reverse(),
        }
    }
}

/// The order as [`SortOrder::parse`] reads it, every direction spelled out.
impl fmt::Display for SortOrder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (position, key) in self.keys.iter().enumerate() {
            let comma = if position > 0 { "," } else { "" };
            let direction = match key.direction {
                SortDirection::Ascending => "asc",
                SortDirection::Descending => "desc",
            };
            let nulls = match key.nulls_first {
                _ if key.has_index_null_order() => "",
                true => ".nullsfirst",
                false => ".nullslast",
            };
            write!(f, "{comma}{}.{direction}{nulls}", key.path)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::document::json::tests::{value, value_of};

    /// Sorts `documents` and returns their IDs.
    #[track_caller]
    fn sorted(order: &str, documents: &[&str]) -> Vec<String> {
        let order = SortOrder::parse(order).unwrap();
        let mut rows: Vec<(Vec<Value>, String)> = Vec::new();
        for document in documents {
            let document = value(document);
            let id = document.get("id").and_then(Value::as_str).unwrap().to_owned();
            rows.push((order.key(&document).unwrap(), id));
        }
        rows.sort_by(|a, b| order.compare(a, b));
        rows.into_iter().map(|(_, id)| id).collect()
    }

    #[test]
    fn sort_order_parses_and_prints() {
        for (text, printed) in [
            ("age.desc,name.asc", "age.desc,name.asc"),
            ("age", "age.asc"),
            ("a.b.desc", "a.b.desc"),
            ("desc.desc", "desc.desc"),
            ("a.asc.desc", "a.asc.desc"),
            ("", ""),
            ("id", ""),
            ("id.asc,age", ""),
            ("age,id.desc,name", "age.asc,id.desc"),
            ("age,id,name", "age.asc"),
            ("a.id", "a.id.asc"),
            ("a.asc.nullsfirst,b.asc.nullslast", "a.asc,b.asc.nullslast"),
            ("a.desc.nullslast,b.desc.nullsfirst", "a.desc,b.desc.nullsfirst"),
            ("a.nullslast", "a.nullslast.asc"),
            ("id.desc.nullsfirst", "id.desc"),
        ] {
            let order = SortOrder::parse(text).unwrap();
            assert_eq!(order.to_string(), printed);
            assert_eq!(order.is_by_id(), printed.is_empty());
            assert_eq!(SortOrder::parse(printed).unwrap(), order);
        }
    }

    #[test]
    fn sort_order_refuses_invalid_text() {
        for text in [
            "desc",
            "asc",
            ".desc",
            "a,,b",
            "a,",
            ",",
            "a..b",
            "$a",
            "a,a.desc",
            "1,2,3,4,5,6,7,8,9",
            "_relevance,a",
            "_distance.desc",
        ] {
            assert_eq!(SortOrder::parse(text).unwrap_err().code(), "invalid_order", "{text}");
        }
    }

    #[test]
    fn sort_order_breaks_ties_by_id() {
        let documents = [
            r#"{"id":"obj","v":{"a":1}}"#,
            r#"{"id":"arr","v":[0]}"#,
            r#"{"id":"str","v":"a"}"#,
            r#"{"id":"one","v":1}"#,
            r#"{"id":"one.0","v":1.0}"#,
            r#"{"id":"true","v":true}"#,
            r#"{"id":"false","v":false}"#,
            r#"{"id":"null","v":null}"#,
            r#"{"id":"missing"}"#,
        ];
        let ascending = ["missing", "null", "false", "true", "one", "one.0", "str", "arr", "obj"];
        assert_eq!(sorted("v", &documents), ascending);
        let descending = ["obj", "arr", "str", "one", "one.0", "true", "false", "missing", "null"];
        assert_eq!(sorted("v.desc", &documents), descending);
        assert_eq!(sorted("v,id.desc", &documents)[4..6], ["one.0", "one"]);
        let nulls_last = ["false", "true", "one", "one.0", "str", "arr", "obj", "missing", "null"];
        assert_eq!(sorted("v.asc.nullslast", &documents), nulls_last);
        assert_eq!(sorted("v.desc.nullsfirst", &documents)[..3], ["missing", "null", "obj"]);
    }

    #[test]
    fn sort_order_refuses_arrays_of_objects() {
        let key =
            |order: &str, document: &str| SortOrder::parse(order).unwrap().key(&value(document));
        assert_eq!(key("a.b", r#"{"a":[{"b":1}]}"#), Err(Error::ArrayOfObjects("a.b".to_owned())));
        assert_eq!(
            key("a.b", r#"{"a":[1,{"c":1}]}"#),
            Err(Error::ArrayOfObjects("a.b".to_owned()))
        );
        assert_eq!(key("a.b", r#"{"a":[1,2]}"#), Ok(vec![Value::Null]));
        assert_eq!(key("a.b", r#"{"a":[]}"#), Ok(vec![Value::Null]));
        assert_eq!(key("a", r#"{"a":[{"b":1}]}"#), Ok(vec![value(r#"[{"b":1}]"#)]));
        assert_eq!(key("a.0.b", r#"{"a":[{"b":1}]}"#), Ok(vec![Value::Int(1)]));
        assert_eq!(
            key("a.b,c.desc", r#"{"a":{"b":[1]},"c":2}"#),
            Ok(vec![value("[1]"), Value::Int(2)])
        );
    }

    proptest! {
        #[test]
        fn sort_order_is_total(a in value_of(3), b in value_of(3), ids in ("[a-c]", "[a-c]"), text in "(a|b)(\\.desc(\\.nullsfirst)?)?(,c)?") {
            let order = SortOrder::parse(&text).unwrap();
            let keys = order.keys().len();
            let (a, b) = ((vec![a; keys], ids.0), (vec![b; keys], ids.1));
            prop_assert_eq!(order.compare(&a, &b), order.compare(&b, &a).reverse());
            if a.1 != b.1 {
                prop_assert!(order.compare(&a, &b).is_ne());
            }
        }
    }
}
