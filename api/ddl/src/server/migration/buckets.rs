//! Reads `INSERT INTO storage.buckets`. Buckets are not a table here; the storage API creates them.

use aerodb_sql::{SqlError, SqlResult};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::super::catalog_views::evaluate_constant;
use super::super::cursor::{StatementCursor, refuse};
use crate::definitions::tokens::tokenize;

/// The columns that are settings of a bucket, with their types.
const SETTINGS: [(&str, &str); 5] = [
    ("id", "text"),
    ("name", "text"),
    ("public", "boolean"),
    ("file_size_limit", "bigint"),
    ("allowed_mime_types", "text[]"),
];
/// Columns that the storage service maintains itself or does not have.
const IGNORED_COLUMNS: [&str; 5] =
    ["owner", "owner_id", "created_at", "updated_at", "avif_autodetection"];
const ALTERNATIVE: &str = "Use INSERT INTO storage.buckets (id, name, ...) VALUES (...).";

/// A bucket that a migration inserts.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MigrationBucket {
    /// The body of `POST /storage/v1/bucket`.
    pub settings: Map<String, Value>,
    /// The settings to change if the bucket exists.
    pub updates: Map<String, Value>,
}

/// The buckets of an insert into `storage.buckets`, or `None` for any other statement.
pub(super) fn read_insert(text: &str) -> SqlResult<Option<Vec<MigrationBucket>>> {
    let tokens = tokenize(text);
    let cursor = &mut StatementCursor::new(text, &tokens);
    if !cursor.eat("insert into")
        || !cursor.read_key().is_ok_and(|key| key.0 == "storage" && key.1 == "buckets")
    {
        return Ok(None);
    }
    let columns = cursor.read_group(StatementCursor::read_name)?;
    if !cursor.eat("values") {
        return Err(cursor.refuse_next(ALTERNATIVE));
    }
    let rows = cursor.read_list(|row| row.read_group(|value| value.read_expression(&[","])))?;
    let mut assignments = Vec::new();
    if cursor.eat("on conflict") {
        if cursor.is_at("(") {
            cursor.take_group()?;
        }
        if !cursor.eat("do nothing") {
            cursor.expect("do update set")?;
            assignments = cursor.read_list(|cursor| {
                let column = cursor.read_name()?;
                cursor.expect("=")?;
                Ok((column, cursor.read_expression(&[",", "where", "returning"])?))
            })?;
        }
    }
    cursor.expect_end()?;
    let buckets = rows.iter().map(|row| evaluate_row(&columns, row, &assignments));
    buckets.collect::<SqlResult<Vec<_>>>().map(Some)
}

fn evaluate_row(
    columns: &[String],
    row: &[String],
    assignments: &[(String, String)],
) -> SqlResult<MigrationBucket> {
    if columns.len() != row.len() {
        return Err(SqlError::new("42601", "INSERT has a different number of columns and values"));
    }
    let values = cast_settings(columns.iter().zip(row))?;
    let excluded: Vec<_> = values.iter().map(|(name, it)| format!("{it} as \"{name}\"")).collect();
    let evaluate = |values: &[(&str, String)]| -> SqlResult<Map<String, Value>> {
        let members: Vec<_> = values.iter().map(|(name, it)| format!("'{name}', {it}")).collect();
        let (members, excluded) = (members.join(", "), excluded.join(", "));
        let query =
            format!("select jsonb_build_object({members})::text from (select {excluded}) excluded");
        serde_json::from_str(&evaluate_constant(&query)?.to_string())
            .map_err(|error| SqlError::new("22023", format!("invalid bucket: {error}")))
    };
    let settings = evaluate(&values)?;
    let id = settings.get("id").filter(|id| id.is_string());
    if id.is_none() || settings.get("name").is_some_and(|name| Some(name) != id) {
        return Err(refuse("a bucket whose id and name differ", "Give both the same value."));
    }
    let updates = evaluate(&cast_settings(assignments.iter().map(|(name, it)| (name, it)))?)?;
    Ok(MigrationBucket { settings, updates })
}

fn cast_settings<'v>(
    values: impl Iterator<Item = (&'v String, &'v String)>,
) -> SqlResult<Vec<(&'static str, String)>> {
    let mut settings = Vec::new();
    for (column, value) in values.filter(|(it, _)| !IGNORED_COLUMNS.contains(&it.as_str())) {
        let Some((name, sql_type)) = SETTINGS.into_iter().find(|it| it.0 == column.as_str()) else {
            return Err(refuse(&format!("the bucket column \"{column}\""), "Remove it."));
        };
        settings.push((name, format!("({value})::{sql_type}")));
    }
    Ok(settings)
}
