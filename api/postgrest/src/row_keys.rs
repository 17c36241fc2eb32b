//! The keys by which an upsert finds rows that are there already.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use aerodb_engine::json::Value;
use aerodb_engine::projection::Projection;
use aerodb_engine::sql::interpreter::base::sqlstate;

use super::embed::{FETCHED_MAX, IDS_MAX, query, query_time};
use super::error::{RestError, RestFailure};
use super::rows::DocumentRow;
use aerodb_api_core::access::DocumentReader;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::postgrest_query::TableSchema;
use aerodb_api_core::state::{ApiState, Freshness, FreshnessMode};

/// Keys of several columns that one query looks for. The planner answers an `$or` by an index up to
/// twice as many filters, those of policies included.
const COMPOUND_KEYS_MAX: usize = 16;

/// Values of a row in the columns of a unique index.
#[derive(Clone, Debug)]
pub(super) struct RowKey(Vec<Value>);

/// Keys, each once.
pub(super) type RowKeys = BTreeSet<RowKey>;

impl RowKey {
    /// `None` without a value in one of the columns: null equals nothing, so the row is a new one.
    pub(super) fn of(row: &Value, columns: &[String]) -> Option<Self> {
        let value = |column: &String| row.get(column).filter(|value| **value != Value::Null);
        columns.iter().map(|column| value(column).cloned()).collect::<Option<_>>().map(Self)
    }
}

/// As in an index: 1 and 1.0 are one key.
impl Ord for RowKey {
    fn cmp(&self, other: &Self) -> Ordering {
        let pairs = self.0.iter().zip(&other.0);
        let unequal = pairs.map(|(a, b)| a.compare(b)).find(|ordering| ordering.is_ne());
        unequal.unwrap_or(self.0.len().cmp(&other.0.len()))
    }
}

impl PartialOrd for RowKey {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for RowKey {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for RowKey {}

/// The ids of the rows that are there, by their keys in `columns`, and the revision that was read.
/// With `hidden` also those that the caller may not read.
pub(super) async fn existing(
    state: &ApiState,
    caller: &Caller,
    collection: &str,
    columns: &[String],
    keys: RowKeys,
    hidden: bool,
) -> Result<(u64, BTreeMap<RowKey, String>), RestFailure> {
    let freshness = Freshness { mode: FreshnessMode::Linearizable, as_of: None };
    let mut documents = DocumentReader::open_table(state, caller, freshness, collection).await?;
    if hidden {
        documents = documents.beyond_policies();
    }
    let is_key = columns == ["id"]
        || documents.collection().indexes.iter().any(|index| {
            index.unique
                && index.fields.len() == columns.len()
                && index.fields.iter().all(|field| columns.contains(&field.path))
        });
    if !is_key {
        return Err(RestError::new(
            400,
            sqlstate::INVALID_COLUMN_REFERENCE.as_str(),
            "there is no unique or exclusion constraint matching the ON CONFLICT specification",
        )
        .hint("create a unique index on these columns")
        .into());
    }
    let (revision, mut found) = (documents.at().revision, BTreeMap::new());
    let keys: Vec<RowKey> = keys.into_iter().collect();
    if columns == ["id"] {
        let ids = keys.iter().filter_map(|key| Some(key.0.first()?.as_str()?.to_owned()));
        let ids: Vec<String> = ids.collect();
        for ids in ids.chunks(FETCHED_MAX) {
            for document in documents.get_many(ids).await? {
                let id = DocumentRow::new(document).id();
                found.insert(RowKey(vec![Value::from(id.as_str())]), id);
            }
        }
        return Ok((revision, found));
    }
    for filter in filters(columns, &keys) {
        let mut query = query(&[], None, &TableSchema::default(), vec![filter])?;
        query.as_of = Some(revision);
        query.select = Projection::parse(&columns.join(",")).ok();
        loop {
            let page = documents.page(&query, query_time(state)).await?;
            for row in page.items.into_iter().map(DocumentRow::new) {
                found.extend(RowKey::of(&row.parsed()?, columns).map(|key| (key, row.id())));
            }
            match page.next_cursor {
                Some(cursor) => query.cursor = Some(cursor),
                None => break,
            }
        }
    }
    Ok((revision, found))
}

/// Filters that an index answers, which together select the rows with these keys.
fn filters(columns: &[String], keys: &[RowKey]) -> Vec<Value> {
    let object = |name: &str, value: Value| Value::Object(vec![(name.to_owned(), value)]);
    if let [column] = columns {
        let values = |keys: &[RowKey]| keys.iter().flat_map(|key| key.0.clone()).collect();
        let lists = keys.chunks(IDS_MAX).map(|keys| object("$in", Value::Array(values(keys))));
        return lists.map(|list| object(column, list)).collect();
    }
    let filter = |key: &RowKey| {
        let tests = columns.iter().zip(&key.0);
        let tests = tests.map(|(column, value)| (column.clone(), object("$eq", value.clone())));
        Value::Object(tests.collect())
    };
    let lists = keys.chunks(COMPOUND_KEYS_MAX);
    lists.map(|keys| object("$or", Value::Array(keys.iter().map(filter).collect()))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(columns: &[&str], rows: &str) -> (Vec<String>, Vec<RowKey>) {
        let columns: Vec<String> = columns.iter().map(|column| (*column).to_owned()).collect();
        let rows = aerodb_engine::json::parse(rows.as_bytes(), &Default::default()).unwrap();
        let rows = rows.as_array().unwrap().iter();
        let keys: RowKeys = rows.filter_map(|row| RowKey::of(row, &columns)).collect();
        (columns, keys.into_iter().collect())
    }

    #[test]
    fn row_keys_are_compared_like_index_entries() {
        let rows = r#"[{"a":1},{"a":1.0},{"a":"1"},{"a":null},{}]"#;
        assert_eq!(keys(&["a"], rows).1.len(), 2);
    }

    #[test]
    fn row_keys_become_filters_that_an_index_answers() {
        let rows = (0..33).map(|n| format!(r#"{{"a":{n},"b":"x"}}"#)).collect::<Vec<_>>().join(",");
        let rows = format!("[{rows}]");
        let (columns, one) = keys(&["a"], &rows);
        let shown: Vec<String> = filters(&columns, &one).iter().map(Value::to_string).collect();
        assert!(shown.len() == 1 && shown[0].starts_with(r#"{"a":{"$in":[0,1,2,"#), "{shown:?}");
        let (columns, both) = keys(&["a", "b"], &rows);
        let shown: Vec<String> = filters(&columns, &both).iter().map(Value::to_string).collect();
        assert_eq!(shown.len(), 3);
        assert_eq!(shown[2], r#"{"$or":[{"a":{"$eq":32},"b":{"$eq":"x"}}]}"#);
    }
}
