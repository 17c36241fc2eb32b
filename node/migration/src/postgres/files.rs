//! Buckets and files of Supabase's storage.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use crate::postgres::accounts::{object, time};
use crate::postgres::documents::{ArrayItem, array_items};
use crate::postgres::table_reader::{NamedRow, TableReader};
use crate::{BucketPlan, NoteCause, NoteKind, PlanNote, RecordStream, SourceError, SourceFile};

/// The buckets, with what they hold.
pub(crate) fn bucket_plans(
    mut buckets: TableReader<'_>,
    mut objects: TableReader<'_>,
    notes: &mut Vec<PlanNote>,
) -> Result<Vec<BucketPlan>, SourceError> {
    let mut plans = BTreeMap::new();
    while let Some(read) = buckets.next_named(read_bucket) {
        let (id, kind, definition) = read?;
        // Buckets for analytics and vectors hold tables in formats of their own.
        if kind.is_some_and(|kind| kind != "STANDARD") {
            notes.push(PlanNote {
                kind: NoteKind::Missing,
                cause: NoteCause::Other,
                subject: format!("bucket {id}").into(),
                place: String::new(),
                text: "the bucket is not migrated, because it contains analytics or vector tables \
                     instead of files"
                    .to_owned(),
                advice: String::new(),
            });
            continue;
        }
        plans.insert(id, BucketPlan { definition, files: Some(0), bytes: Some(0) });
    }
    let size = |row: &NamedRow<'_>| {
        let bytes = object(row, "metadata")?.get("size").and_then(Value::as_u64);
        Ok((row.text("bucket_id").unwrap_or_default(), bytes))
    };
    while let Some(read) = objects.next_named(size) {
        let (bucket, bytes) = read?;
        if let Some(plan) = plans.get_mut(&bucket) {
            plan.files = plan.files.map(|files| files + 1);
            plan.bytes = plan.bytes.zip(bytes).map(|(sum, bytes)| sum + bytes);
        }
    }
    Ok(plans.into_values().collect())
}

/// The files of all buckets.
pub(crate) fn read_files(mut objects: TableReader<'_>) -> RecordStream<'_, SourceFile> {
    Box::new(std::iter::from_fn(move || objects.next_named(read_file)))
}

type ReadBucket = (String, Option<String>, Map<String, Value>);

fn read_bucket(row: &NamedRow<'_>) -> Result<ReadBucket, SourceError> {
    let id = row.text("id").ok_or_else(|| SourceError::new("a bucket record has no ID"))?;
    let mut definition = Map::new();
    definition.insert("id".to_owned(), json!(id));
    definition.insert("name".to_owned(), json!(row.get("name").unwrap_or(&id)));
    let is_public = matches!(row.get("public"), Some("t" | "true"));
    definition.insert("public".to_owned(), json!(is_public));
    if let Some(limit) = row.get("file_size_limit").and_then(|limit| limit.parse::<u64>().ok()) {
        definition.insert("file_size_limit".to_owned(), json!(limit));
    }
    if let Some(types) = row.get("allowed_mime_types").and_then(array_items) {
        let name = |item| match item {
            ArrayItem::Value(name) => name,
            _ => None,
        };
        let types: Vec<String> = types.into_iter().filter_map(name).collect();
        if !types.is_empty() {
            definition.insert("allowed_mime_types".to_owned(), json!(types));
        }
    }
    Ok((id, row.text("type"), definition))
}

fn read_file(row: &NamedRow<'_>) -> Result<SourceFile, SourceError> {
    let missing = |what| move || SourceError::new(format!("a file has no {what}"));
    let name = row.text("name").ok_or_else(missing("name"))?;
    let stored = object(row, "metadata")?;
    let text = |member: &str| stored.get(member).and_then(Value::as_str).map(str::to_owned);
    Ok(SourceFile {
        bucket: row.text("bucket_id").ok_or_else(missing("bucket"))?,
        key: name.clone(),
        name,
        bytes: stored.get("size").and_then(Value::as_u64),
        content_type: text("mimetype"),
        cache_control: text("cacheControl"),
        // The column `owner` has the same in dumps of 2023 and before.
        owner: row.text("owner_id").or_else(|| row.text("owner")),
        metadata: object(row, "user_metadata")?,
        created_at: time(row, "created_at")?,
    })
}
