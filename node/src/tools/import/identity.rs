//! Identity of a batch: the file, the position in it, and the target collection.

use std::collections::BTreeMap;

use aerodb_file_formats::{ColumnSchema, SqlFileColumn, column_schemas};
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::input::ImportInput;
use super::options::ImportSettings;
use crate::shared::client::{ApiRequest, ClusterClient, segment};
use crate::shared::exit::UserError;
use crate::shared::keys::random_key;

/// The members of a description that tell a collection from one of the same name that was dropped
/// before.
const INCARNATION_MEMBERS: [&str; 5] =
    ["id", "collection_id", "created_at", "_created_at", "created_revision"];

/// Where the records go.
#[derive(Clone, Debug, Default)]
pub(super) struct ImportCollection {
    /// The cluster, the collection, and which one of that name it is.
    pub(super) name: String,
    /// The revision of the cluster before anything was sent. An answer at or below it was given
    /// before.
    pub(super) revision: Option<u64>,
    /// The fields of the collection that hold ids of other documents.
    pub(super) references: Vec<String>,
    /// Types of its fields, by its schema.
    pub(super) schema: BTreeMap<String, ColumnSchema>,
    /// Its columns, if it is a SQL table.
    pub(super) sql_columns: Vec<SqlFileColumn>,
}

/// Asks the cluster where the records will go. Says so if there is no such collection.
pub(super) async fn target(
    client: &ClusterClient,
    collection: &str,
) -> anyhow::Result<ImportCollection> {
    let page = client
        .send(&ApiRequest::get(format!("/api/{}", segment(collection))).query("limit", "1"))
        .await;
    let page = page.map_err(|error| match error.problem() {
        Some(problem) if problem.status == 404 => {
            let what = format!("collection {collection} does not exist");
            anyhow::Error::new(
                UserError::failed(what).why(problem.to_string()).remedy("create it with --create"),
            )
        }
        _ => error.into(),
    })?;
    let revision = page.revision.or_else(|| page.json::<Value>().ok()?["revision"].as_u64());
    // A token for documents only may not see the rest; then the nodes' addresses have to do.
    let cluster = match client.send(&ApiRequest::get("/cluster")).await {
        Ok(answer) => answer.json::<Value>()?["cluster_id"].to_string(),
        Err(error) if error.problem().is_some() => client.urls().join(","),
        Err(error) => return Err(error.into()),
    };
    let description = match client
        .send(&ApiRequest::get(format!("/admin/collections/{}", segment(collection))))
        .await
    {
        Ok(answer) => answer.json()?,
        Err(error) if error.problem().is_some() => Value::Null,
        Err(error) => return Err(error.into()),
    };
    let may_be_table = description.is_null() || description["defined_in_sql"] == true;
    let sql_columns =
        if may_be_table { read_sql_columns(client, collection).await? } else { Vec::new() };
    let name = format!("{cluster}/{collection}/{}", incarnation(&description));
    Ok(ImportCollection {
        name,
        revision,
        references: references(&description),
        schema: schema(&description),
        sql_columns,
    })
}

/// There are none for a schemaless collection.
async fn read_sql_columns(
    client: &ClusterClient,
    collection: &str,
) -> anyhow::Result<Vec<SqlFileColumn>> {
    #[derive(serde::Deserialize)]
    struct RowPage {
        columns: Vec<SqlFileColumn>,
    }
    let request = ApiRequest::get(format!("/api/{}", segment(collection)));
    match client.send(&request.query("limit", "1").query("form", "row")).await {
        Ok(response) => Ok(response.json::<RowPage>()?.columns),
        Err(error) if error.problem().is_some_and(|it| it.status == 400) => Ok(Vec::new()),
        Err(error) => Err(error.into()),
    }
}

fn references(description: &Value) -> Vec<String> {
    let references = description["references"].as_array().into_iter().flatten();
    references.filter_map(|reference| reference["field"].as_str().map(str::to_owned)).collect()
}

/// A schema that refuses documents decides types; one that only warns does not.
fn schema(description: &Value) -> BTreeMap<String, ColumnSchema> {
    match description["validation"].as_str() {
        Some("strict") => column_schemas(&description["schema"]),
        _ => BTreeMap::new(),
    }
}

fn incarnation(description: &Value) -> String {
    let known = INCARNATION_MEMBERS
        .iter()
        .filter_map(|name| description.get(*name).map(|value| format!("{name}={value}")));
    known.collect::<Vec<_>>().join(",")
}

/// Identity of an import: the same for each resumed run, another for each new one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ImportIdentity {
    digest: [u8; 32],
}

impl ImportIdentity {
    /// The identity of an import. Input from a pipe is a new import each time. The salt is drawn at
    /// the start of an import.
    pub(super) fn new(
        input: &ImportInput,
        target: &ImportCollection,
        settings: &ImportSettings,
        salt: &str,
    ) -> Self {
        let file = match &input.file {
            Some(file) => format!("{} {} {}", file.path.display(), file.bytes, file.modified_ns),
            None => random_key(),
        };
        let settings = serde_json::to_string(settings).unwrap_or_default();
        Self { digest: digest(&[&file, &target.name, &settings, salt]) }
    }

    /// The idempotency key of the records between two places in the file.
    pub(super) fn key(&self, kind: &str, start: u64, end: u64) -> String {
        let place = format!("{kind} {start} {end}");
        format!("import-{}", &hex::encode(digest(&[&hex::encode(self.digest), &place]))[..40])
    }

    /// The whole of it, to be compared with that of an earlier run.
    pub(super) fn text(&self) -> String {
        hex::encode(self.digest)
    }
}

/// The name of the file that remembers how far an import is: by file and collection, whatever the
/// settings.
pub(super) fn progress_name(input: &ImportInput, collection: &str) -> Option<String> {
    let file = input.file.as_ref()?;
    Some(hex::encode(digest(&[&file.path.to_string_lossy(), collection]))[..32].to_owned())
}

/// Each part with its length in front, so that no two lists of parts read alike.
fn digest(parts: &[&str]) -> [u8; 32] {
    let mut hash = Sha256::new();
    for part in parts {
        hash.update((part.len() as u64).to_be_bytes());
        hash.update(part.as_bytes());
    }
    hash.finalize().into()
}

#[cfg(test)]
mod tests {
    use super::super::input::FileFacts;
    use super::super::options::{ImportFormat, OnConflict};
    use super::*;

    fn settings() -> ImportSettings {
        ImportSettings {
            format: ImportFormat::Jsonl,
            id_field: None,
            batch: 500,
            on_conflict: OnConflict::Error,
            csv_strings: false,
        }
    }

    fn input(path: &str, bytes: u64, modified_ns: u128) -> ImportInput {
        ImportInput::of_file(
            FileFacts { path: path.into(), bytes, modified_ns },
            ImportFormat::Jsonl,
        )
    }

    fn of(input: &ImportInput, target: &str) -> ImportIdentity {
        ImportIdentity::new(
            input,
            &ImportCollection { name: target.into(), ..ImportCollection::default() },
            &settings(),
            "",
        )
    }

    #[test]
    fn import_keys_are_equal_for_an_equal_import() {
        let one = of(&input("/a", 1, 2), "c");
        assert_eq!(one.key("batch", 0, 100), of(&input("/a", 1, 2), "c").key("batch", 0, 100));
        assert!(one.key("batch", 0, 100).len() <= 64);
    }

    #[test]
    fn import_keys_differ_for_another_file_collection_or_position() {
        let one = of(&input("/a", 1, 2), "c");
        let key = one.key("batch", 0, 100);
        for other in [
            of(&input("/b", 1, 2), "c"),
            of(&input("/a", 2, 2), "c"),
            of(&input("/a", 1, 3), "c"),
            of(&input("/a", 1, 2), "d"),
        ] {
            assert_ne!(other.key("batch", 0, 100), key);
        }
        assert_ne!(one.key("batch", 0, 101), key);
        assert_ne!(one.key("batch", 1, 100), key);
        assert_ne!(one.key("record", 0, 100), key);
        let other = ImportSettings { batch: 100, ..settings() };
        let target = ImportCollection { name: "c".into(), ..ImportCollection::default() };
        assert_ne!(ImportIdentity::new(&input("/a", 1, 2), &target, &other, ""), one);
        assert_ne!(ImportIdentity::new(&input("/a", 1, 2), &target, &settings(), "salt"), one);
        let mut piped = input("/a", 1, 2);
        piped.file = None;
        assert_ne!(of(&piped, "c"), of(&piped, "c"), "what comes through a pipe is never the same");
    }

    #[test]
    fn recreated_collection_has_another_import_identity() {
        let old = incarnation(&serde_json::json!({"name":"a","id":4,"documents":3}));
        assert_eq!(old, incarnation(&serde_json::json!({"name":"a","id":4,"documents":9})));
        assert_ne!(old, incarnation(&serde_json::json!({"name":"a","id":5,"documents":3})));
    }
}
