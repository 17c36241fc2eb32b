//! `storage.buckets` in a migration. Its statements change a copy of the buckets' settings while
//! the file is planned, and the difference is applied after its other statements.

use std::collections::BTreeMap;

use aerodb_sql::base::sqlstate;
use aerodb_sql::{SqlError, SqlResult, SqlValue, StoredRow};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

/// The settings that SQL can change.
const SETTINGS: [&str; 3] = ["public", "file_size_limit", "allowed_mime_types"];
/// The columns of `storage.buckets` after the settings, which the storage service maintains itself
/// or does not have.
const IGNORED_COLUMN_COUNT: usize = 6;

/// The settings of each bucket, by its ID.
type BucketSettings = BTreeMap<String, Map<String, Value>>;

/// A bucket that a migration creates, changes or deletes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MigrationBucket {
    /// The body of `POST /storage/v1/bucket`.
    pub settings: Map<String, Value>,
    /// The settings to change if the bucket exists.
    pub updates: Map<String, Value>,
    /// Whether it is deleted instead.
    #[serde(default)]
    pub is_deleted: bool,
}

pub(super) fn build_row(id: &str, settings: &Map<String, Value>) -> StoredRow {
    let [public, size, types] = SETTINGS.map(|name| settings.get(name).unwrap_or(&Value::Null));
    let name = settings.get("name").and_then(Value::as_str).unwrap_or(id);
    let types =
        types.as_array().map(|all| all.iter().filter_map(Value::as_str).map(SqlValue::text));
    let mut values = vec![
        SqlValue::text(id),
        SqlValue::text(name),
        SqlValue::Bool(*public == true),
        size.as_i64().map_or(SqlValue::Null, SqlValue::Int),
        types.map_or(SqlValue::Null, |all| SqlValue::array(all.collect())),
    ];
    values.resize(values.len() + IGNORED_COLUMN_COUNT, SqlValue::Null);
    StoredRow { key: id.into(), values }
}

/// Inserts (no `old_id`), deletes (no `new`) or updates a bucket. Returns a warning if its name
/// differs from its ID, because the storage service keeps only the ID.
pub(super) fn write_row(
    buckets: &mut BucketSettings,
    old_id: Option<&str>,
    new: Option<&[SqlValue]>,
) -> SqlResult<Option<String>> {
    if let Some(id) = old_id {
        buckets.remove(id);
    }
    let Some([id, name, public, size, types, ..]) = new else { return Ok(None) };
    let name = if name.is_null() { id } else { name }.to_string();
    let id = id.to_string();
    if buckets.contains_key(&id) {
        let message = format!("bucket \"{id}\" already exists; add ON CONFLICT (id) DO NOTHING");
        return Err(
            SqlError::new(sqlstate::UNIQUE_VIOLATION, message).with_constraint("buckets_pkey")
        );
    }
    let types = match types {
        SqlValue::Array(all) => all.iter().map(ToString::to_string).collect(),
        _ => Value::Null,
    };
    let size = if let SqlValue::Int(bytes) = size { json!(bytes) } else { Value::Null };
    let values = [json!(*public == SqlValue::Bool(true)), size, types];
    let settings = SETTINGS.map(str::to_owned).into_iter().zip(values);
    let warning = (name != id).then(|| format!("bucket {id} is named {id}, and not {name}"));
    buckets.insert(id, settings.chain([("name".to_owned(), name.into())]).collect());
    Ok(warning)
}

/// The requests that turn `before` into `after`.
pub(crate) fn list_changes(
    before: &BucketSettings,
    after: &BucketSettings,
) -> Vec<MigrationBucket> {
    let identify = |id: &String| ("id".to_owned(), json!(id));
    let mut changes = Vec::new();
    for (id, wanted) in after {
        let known = before.get(id);
        let wanted = wanted.iter().filter(|(name, _)| SETTINGS.contains(&name.as_str()));
        let differs = |it: &(&String, &Value)| known.is_none_or(|old| old.get(it.0) != Some(it.1));
        let clone_entry = |(name, value): (&String, &Value)| (name.clone(), value.clone());
        let updates: Map<_, _> = wanted.clone().filter(differs).map(clone_entry).collect();
        if !updates.is_empty() {
            let settings = wanted.map(clone_entry).chain([identify(id)]).collect();
            changes.push(MigrationBucket { settings, updates, is_deleted: false });
        }
    }
    let deleted = before.keys().filter(|id| !after.contains_key(*id));
    changes.extend(deleted.map(|id| MigrationBucket {
        settings: Map::from_iter([identify(id)]),
        updates: Map::new(),
        is_deleted: true,
    }));
    changes
}
