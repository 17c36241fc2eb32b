//! What `mongodump` writes beside the documents of a collection: its options and indexes.

use std::io::Read;
use std::path::Path;

use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use serde_json::{Map, Value};

use super::documents::format_date;
use super::dump::unpacked;
use crate::SourceError;

/// The longest file of this kind.
const METADATA_BYTES_MAX: u64 = 16 << 20;

/// Options and indexes of a collection.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct CollectionMetadata {
    #[serde(deserialize_with = "null_as_default")]
    pub(super) options: CollectionOptions,
    #[serde(deserialize_with = "null_as_default")]
    pub(super) indexes: Vec<IndexMetadata>,
    /// The name, where that of the file may differ.
    pub(super) collection_name: Option<String>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct CollectionOptions {
    pub(super) validator: Option<Value>,
    pub(super) timeseries: Option<Value>,
    /// Of a view: the collection that it reads.
    pub(super) view_on: Option<String>,
    pub(super) pipeline: Option<Value>,
    pub(super) capped: Option<Value>,
    /// All other options.
    #[serde(flatten)]
    others: Map<String, Value>,
}

impl CollectionOptions {
    /// The options that are not migrated and that no other note covers.
    pub(super) fn list_dropped(&self) -> Option<String> {
        list_options(&self.others, &["size", "max", "validationLevel", "validationAction"])
    }
}

/// An index. Numbers and yes or no are extended JSON, or plain in older dumps.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct IndexMetadata {
    pub(super) name: String,
    /// The fields, whose order counts.
    pub(super) key: Option<Box<RawValue>>,
    pub(super) unique: Option<Value>,
    pub(super) sparse: Option<Value>,
    pub(super) expire_after_seconds: Option<Value>,
    pub(super) partial_filter_expression: Option<Value>,
    pub(super) collation: Option<Value>,
    /// Of an index of words: its fields, and how much each counts.
    pub(super) weights: Option<Value>,
    #[serde(rename = "default_language")]
    pub(super) default_language: Option<String>,
    /// All other options.
    #[serde(flatten)]
    others: Map<String, Value>,
}

impl IndexMetadata {
    /// The options that are not migrated, except those that only describe MongoDB's storage.
    pub(super) fn list_dropped(&self) -> Option<String> {
        let internal = ["v", "ns", "background", "textIndexVersion", "2dsphereIndexVersion"];
        list_options(&self.others, &internal)
    }
}

fn list_options(options: &Map<String, Value>, ignored: &[&str]) -> Option<String> {
    let names = options.keys().filter(|name| !ignored.contains(&name.as_str()));
    let names: Vec<String> = names.map(|name| format!("`{name}`")).collect();
    (!names.is_empty()).then(|| names.join(", "))
}

/// Empty parts are null in some versions.
fn null_as_default<'de, D, T>(from: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: Default + Deserialize<'de>,
{
    Ok(Option::deserialize(from)?.unwrap_or_default())
}

impl CollectionMetadata {
    pub(super) fn read(path: &Path) -> Result<Self, SourceError> {
        let failed = |error: &dyn std::fmt::Display| {
            SourceError::new(format!("the collection metadata is corrupt: {error}"))
                .at(path.display())
                .advise(
                    "rerun mongodump, or delete this file to migrate the documents without indexes",
                )
        };
        let mut text = String::new();
        let read = unpacked(path)?.take(METADATA_BYTES_MAX).read_to_string(&mut text);
        read.map_err(|error| failed(&error))?;
        serde_json::from_str(&text).map_err(|error| failed(&error))
    }
}

/// A number, as extended JSON has it.
pub(super) fn number_of(value: &Value) -> Option<f64> {
    let extended = ["$numberInt", "$numberLong", "$numberDouble", "$numberDecimal"];
    match value {
        Value::Number(number) => number.as_f64(),
        Value::Object(members) => {
            extended.iter().find_map(|name| members.get(*name))?.as_str()?.parse().ok()
        }
        _ => None,
    }
}

/// Whether an option is set.
pub(super) fn is_set(value: Option<&Value>) -> bool {
    value.is_some_and(|value| match value {
        Value::Bool(is) => *is,
        other => number_of(other).is_some_and(|number| number != 0.0),
    })
}

/// A value without extended types, for comparisons with documents.
pub(super) fn plain_value(value: &Value) -> Value {
    let Value::Object(members) = value else {
        return match value {
            Value::Array(items) => items.iter().map(plain_value).collect(),
            other => other.clone(),
        };
    };
    let only = if members.len() == 1 { members.iter().next() } else { None };
    match only {
        Some((name, inner)) if name.starts_with("$number") => match number_of(value) {
            Some(number) if number.fract() == 0.0 && number.abs() < 9e15 => {
                Value::from(number as i64)
            }
            Some(number) => Value::from(number),
            None => inner.clone(),
        },
        Some((name, inner)) if name == "$oid" => inner.clone(),
        Some((name, inner)) if name == "$date" => {
            let date = number_of(inner).and_then(|millis| format_date(millis as i64));
            date.map_or_else(|| inner.clone(), Value::from)
        }
        _ => members.iter().map(|(name, inner)| (name.clone(), plain_value(inner))).collect(),
    }
}
