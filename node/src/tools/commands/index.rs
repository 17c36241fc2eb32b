//! `aerodb index list | create | rebuild | drop`.

mod build;
mod rebuild;
mod table;

use aerodb_api::responses::IndexDescription;
use clap::{Args, Subcommand};
use serde::Serialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::{items, query_args};
use crate::shared::client::{ApiRequest, ClusterClient, ConnectArgs, decode, segment};
use crate::shared::exit::UserError;
use crate::shared::keys::random_key;
use crate::shared::output::CommandOutput;
use crate::shared::units;
pub(super) use table::render;

/// The longest name that an index may have.
const NAME_BYTES_MAX: usize = 64;

/// Commands for the indexes of a collection.
#[derive(Debug, Subcommand)]
pub(crate) enum IndexCommand {
    /// List the indexes of a collection, with their state
    List {
        /// Collection name
        collection: String,
        #[command(flatten)]
        connect: ConnectArgs,
    },
    /// Create an index without blocking reads or writes
    Create(IndexCreateCommand),
    /// Rebuild a full-text index with the latest tokenizer, without blocking searches or writes
    Rebuild(rebuild::IndexRebuildCommand),
    /// Drop an index
    Drop(IndexDropCommand),
}

/// The index to create.
#[derive(Debug, Args)]
pub(crate) struct IndexCreateCommand {
    /// Collection name
    collection: String,
    /// Field to index, ascending by default: age, address.city:desc (repeatable; order matters)
    #[arg(long = "field", short = 'F', value_name = "PATH[:asc|desc]", required_unless_present_any = ["text", "geo", "vector"], value_parser = field)]
    fields: Vec<IndexFieldArg>,
    /// Fields to index for full-text search with `$text`, with optional weights, such as
    /// title:3,body
    #[arg(long, value_name = "PATH[:WEIGHT]", value_delimiter = ',', value_parser = text_field, conflicts_with_all = ["fields", "unique", "ttl"])]
    text: Vec<TextFieldArg>,
    /// Field to index for geospatial queries with $near and $within
    #[arg(long, value_name = "PATH", conflicts_with_all = ["fields", "text", "unique", "ttl"])]
    geo: Option<String>,
    /// Field and number of dimensions to index for vector search with $near, such as embedding:384
    #[arg(long, value_name = "PATH:DIMENSIONS", value_parser = vector_field, conflicts_with_all = ["fields", "text", "geo", "unique", "ttl"])]
    vector: Option<VectorFieldArg>,
    /// Vector distance metric: cosine, product or euclidean [default: cosine]
    #[arg(long, requires = "vector")]
    distance: Option<String>,
    /// Language for full-text search; simple disables stemming [default: english]
    #[arg(long, requires = "text")]
    language: Option<String>,
    /// Index name [default: derived from the fields]
    #[arg(long, short)]
    name: Option<String>,
    /// Require the indexed values to be unique
    #[arg(long)]
    unique: bool,
    /// Index only documents that match this filter (a partial index), such as '{"active": true}'
    #[arg(long, short, value_name = "JSON")]
    filter: Option<String>,
    /// Time to live, such as 30d, measured from the indexed timestamp. Expired documents are
    /// deleted. Requires a single field with ISO 8601 timestamps such as 2026-01-02T03:04:05Z
    #[arg(long, value_name = "TIME", value_parser = units::parse_seconds)]
    ttl: Option<u64>,
    /// Wait until the index is ready, and fail if the build fails
    #[arg(long, short)]
    wait: bool,
    /// Do not fail if an identical index already exists
    #[arg(long)]
    if_not_exists: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// The index to drop.
#[derive(Debug, Args)]
pub(crate) struct IndexDropCommand {
    /// Collection name
    collection: String,
    /// Index name
    name: String,
    /// Skip the confirmation prompt
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// A field of an index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct IndexFieldArg {
    path: String,
    order: &'static str,
}

/// A field of a text index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct TextFieldArg {
    path: String,
    weight: u32,
}

/// The field of a vector index.
#[derive(Clone, Debug, PartialEq, Eq)]
struct VectorFieldArg {
    path: String,
    dimensions: u32,
}

/// Reads `embedding:384`.
fn vector_field(text: &str) -> Result<VectorFieldArg, String> {
    let parts =
        text.rsplit_once(':').and_then(|(path, numbers)| Some((path, numbers.parse().ok()?)));
    match parts {
        Some((path, dimensions)) if !path.is_empty() => {
            Ok(VectorFieldArg { path: path.to_owned(), dimensions })
        }
        _ => Err("expected a field and its number of dimensions, such as embedding:384".to_owned()),
    }
}

/// Reads `title:3`.
fn text_field(text: &str) -> Result<TextFieldArg, String> {
    let (path, weight) = match text.rsplit_once(':') {
        Some((path, weight)) => {
            let weight = weight.parse().ok().filter(|weight| *weight > 0);
            (path, weight.ok_or("expected a numeric weight after the colon, such as title:3")?)
        }
        None => (text, 1),
    };
    if path.is_empty() {
        return Err("the field name must not be empty".to_owned());
    }
    Ok(TextFieldArg { path: path.to_owned(), weight })
}

/// Reads `address.city:desc`. A path may have colons in it: only what follows the last one can be a
/// direction.
fn field(text: &str) -> Result<IndexFieldArg, String> {
    let (path, order) = match text.rsplit_once(':') {
        Some((path, "asc")) => (path, "asc"),
        Some((path, "desc")) => (path, "desc"),
        Some((_, order)) if matches!(order.to_ascii_lowercase().as_str(), "asc" | "desc" | "") => {
            return Err(format!("invalid sort direction '{order}': expected :asc or :desc"));
        }
        _ => (text, "asc"),
    };
    if path.is_empty() {
        return Err("the field name must not be empty".to_owned());
    }
    if path.contains(',') {
        return Err("expected a single field; repeat --field for each additional field".to_owned());
    }
    Ok(IndexFieldArg { path: path.to_owned(), order })
}

/// Does what was asked.
pub(crate) async fn run(command: IndexCommand, output: CommandOutput) -> anyhow::Result<()> {
    match command {
        IndexCommand::List { collection, connect } => {
            let answer = indexes_of(&connect.client()?, &collection).await?;
            output.try_result(&answer, || match items(&answer, "indexes") {
                [] => Ok(format!("{collection} has no indexes")),
                indexes => render(indexes),
            })
        }
        IndexCommand::Create(command) => create(command, output).await,
        IndexCommand::Rebuild(command) => rebuild::run(command, output).await,
        IndexCommand::Drop(command) => drop(command, output).await,
    }
}

/// The list of a collection's indexes, as the node gives it.
async fn indexes_of(client: &ClusterClient, collection: &str) -> anyhow::Result<Value> {
    Ok(client.send(&ApiRequest::get(path(collection))).await?.json()?)
}

fn path(collection: &str) -> String {
    format!("/admin/collections/{}/indexes", segment(collection))
}

fn path_of(collection: &str, name: &str) -> String {
    format!("{}/{}", path(collection), segment(name))
}

/// The index as a request has it.
#[derive(Serialize)]
struct IndexBody<'a> {
    name: &'a str,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    fields: &'a [IndexFieldArg],
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<TextIndexBody<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    place: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    vector: Option<VectorIndexBody<'a>>,
    unique: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    filter: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl_seconds: Option<u64>,
}

/// The texts of an index.
#[derive(Serialize)]
struct TextIndexBody<'a> {
    fields: &'a [TextFieldArg],
    language: &'a str,
}

/// The vectors of an index.
#[derive(Serialize)]
struct VectorIndexBody<'a> {
    path: &'a str,
    dimensions: u32,
    distance: &'a str,
}

async fn create(command: IndexCreateCommand, output: CommandOutput) -> anyhow::Result<()> {
    let filter = command.filter.as_deref().map(query_args::filter).transpose()?;
    let text = (!command.text.is_empty()).then(|| TextIndexBody {
        fields: &command.text,
        language: command.language.as_deref().unwrap_or("english"),
    });
    let place = command.geo.as_deref();
    let vector = command.vector.as_ref().map(|field| VectorIndexBody {
        path: &field.path,
        dimensions: field.dimensions,
        distance: command.distance.as_deref().unwrap_or("cosine"),
    });
    let name = command.name.clone().unwrap_or_else(|| match (&text, place, &vector) {
        (Some(_), _, _) => name_of_text(&command.text),
        (_, Some(path), _) => plain_name(&format!("{path}_place")),
        (_, _, Some(vector)) => plain_name(&format!("{}_vector", vector.path)),
        _ => name_of(&command.fields),
    });
    let (fields, unique) = (&command.fields, command.unique);
    let ttl_seconds = command.ttl;
    let new = IndexBody { name: &name, fields, text, place, vector, unique, filter, ttl_seconds };
    let client =
        if command.wait { command.connect.patient_client()? } else { command.connect.client()? };
    let call =
        ApiRequest::post(path(&command.collection)).json(&new)?.idempotency_key(random_key());
    let mut index: Value = match client.send(&call).await {
        Ok(answer) => answer.json()?,
        Err(error) => match error.problem().map(|problem| problem.code()).as_deref() {
            Some("index_exists") if command.if_not_exists => {
                same(&client, &command.collection, &new).await?
            }
            Some("index_exists") => {
                let advice = UserError::failed(
                    "choose another --name, or pass --if-not-exists to accept the existing index",
                );
                return Err(anyhow::Error::from(error).context(advice));
            }
            _ => return Err(error.into()),
        },
    };
    if command.wait && decode::<IndexDescription>(&index)?.state == "building" {
        index = build::wait(&client, &command.collection, &name, output).await?;
    }
    let IndexDescription { state, entries, built_documents, failure, .. } = decode(&index)?;
    if state == "failed" {
        return Err(build::failed(&command.collection, &name, &failure.unwrap_or_default()).into());
    }
    let is_empty = state == "ready" && entries == 0;
    let documents =
        if is_empty { build::documents_of(&client, &command.collection).await } else { None };
    Ok(output.result(&index, || {
        if state == "ready" {
            return ready(&name, &json!(entries), documents);
        }
        format!(
            "building index {name}, {} documents so far; run `aerodb index list {}` to see the \
             progress",
            built_documents.map(units::count).unwrap_or_default(),
            command.collection,
        )
    })?)
}

/// What is said of an index that is ready. `documents`: how many there are, if it has no entries.
fn ready(name: &str, entries: &Value, documents: Option<u64>) -> String {
    match documents {
        Some(1..) => format!(
            "index {name} is ready but has no entries: check that its field names match the \
             documents"
        ),
        _ => format!("index {name} is ready, with {} entries", table::number(entries)),
    }
}

/// The index that is there already, if it is the one that was to be made.
async fn same(
    client: &ClusterClient,
    collection: &str,
    new: &IndexBody<'_>,
) -> anyhow::Result<Value> {
    let there: Value =
        client.send(&ApiRequest::get(path_of(collection, new.name))).await?.json()?;
    let wanted = json!(new);
    // An absent property is null or empty on one side and missing on the other.
    let is_there =
        |value: &&Value| !value.is_null() && value.as_array().is_none_or(|items| !items.is_empty());
    let members = [
        "fields",
        "text/fields",
        "text/language",
        "place",
        "vector",
        "unique",
        "filter",
        "ttl_seconds",
    ];
    let differs = members.into_iter().find(|member| {
        let place = format!("/{member}");
        there.pointer(&place).filter(is_there) != wanted.pointer(&place).filter(is_there)
    });
    match differs {
        None => Ok(there),
        Some(member) => Err(UserError::failed(format!(
            "index {} already exists with a different definition",
            new.name
        ))
        .why(format!(
            "the existing index has {member} set to {}, but {} was requested",
            there.pointer(&format!("/{member}")).unwrap_or(&Value::Null),
            wanted.pointer(&format!("/{member}")).unwrap_or(&Value::Null)
        ))
        .remedy("choose another --name, or drop the existing index first")
        .into()),
    }
}

async fn drop(command: IndexDropCommand, output: CommandOutput) -> anyhow::Result<()> {
    let (collection, name) = (&command.collection, &command.name);
    if !command.yes && !output.confirm(&format!("Drop index {name} of collection {collection}?"))? {
        return Err(UserError::usage(format!("index {name} was not dropped"))
            .why("the operation was not confirmed")
            .remedy("enter y or pass --yes")
            .into());
    }
    let call = ApiRequest::delete(path_of(collection, name)).idempotency_key(random_key());
    let answer = command.connect.client()?.send(&call).await?;
    let value = json!({"dropped": name, "collection": collection, "revision": answer.revision});
    Ok(output.result(&value, || format!("dropped index {name} of {collection}"))?)
}

/// A name that tells the fields: `age_desc_address_city`. It begins with a letter and holds what a
/// name may hold.
fn name_of(fields: &[IndexFieldArg]) -> String {
    let of_field = |field: &IndexFieldArg| match field.order {
        "desc" => format!("{}_desc", field.path),
        _ => field.path.clone(),
    };
    plain_name(&fields.iter().map(of_field).collect::<Vec<_>>().join("_"))
}

/// `title_body_text`
fn name_of_text(fields: &[TextFieldArg]) -> String {
    let fields: Vec<&str> = fields.iter().map(|field| &*field.path).collect();
    plain_name(&format!("{}_text", fields.join("_")))
}

fn plain_name(text: &str) -> String {
    let plain = |c: char| if c.is_ascii_alphanumeric() || c == '-' { c } else { '_' };
    let text: String = text.chars().map(plain).collect();
    let text = if text.starts_with(|c: char| c.is_ascii_alphabetic()) {
        text
    } else {
        format!("by_{text}")
    };
    text[..text.len().min(NAME_BYTES_MAX)].to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::client::tests::{FakeNode, ScriptedReply, client};

    #[test]
    fn index_fields_have_a_direction() {
        let read = |text| field(text).map(|field| (field.path, field.order));
        assert_eq!(read("age"), Ok(("age".into(), "asc")));
        assert_eq!(read("a.b:desc"), Ok(("a.b".into(), "desc")));
        assert_eq!(read("a:b"), Ok(("a:b".into(), "asc")));
        for wrong in ["", ":desc", "a:", "a:DESC", "a,b"] {
            assert!(field(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn index_without_entries_is_told_from_one_of_no_documents() {
        assert!(ready("a", &json!(0), Some(7)).contains("has no entries"));
        assert!(ready("a", &json!(0), Some(0)).contains("with 0 entries"));
        assert!(ready("a", &json!(7), None).contains("with 7 entries"));
    }

    #[test]
    fn index_names_are_made_of_fields() {
        let name = |fields: &[&str]| {
            name_of(&fields.iter().map(|text| field(text).unwrap()).collect::<Vec<_>>())
        };
        assert_eq!(name(&["age:desc", "address.city"]), "age_desc_address_city");
        assert_eq!(name(&["0"]), "by_0");
        assert_eq!(name(&["é"]), "by__");
        assert_eq!(name(&["x".repeat(100).as_str()]).len(), NAME_BYTES_MAX);
    }

    #[tokio::test]
    async fn existing_index_must_equal_the_new_one() {
        let there = r#"{"name":"a","fields":[{"path":"a","order":"asc"}],"unique":false,"state":"ready","entries":1}"#;
        let node = FakeNode::start(vec![ScriptedReply::Say(200, "", there.into())]).await;
        let client = client(&[&node.url]);
        let fields = [field("a").unwrap()];
        let new = |unique, ttl_seconds| IndexBody {
            name: "a",
            fields: &fields,
            text: None,
            place: None,
            vector: None,
            unique,
            filter: None,
            ttl_seconds,
        };
        assert_eq!(same(&client, "c", &new(false, None)).await.unwrap()["state"], "ready");
        let error = same(&client, "c", &new(true, None)).await.unwrap_err().to_string();
        assert!(error.contains("has unique set to false, but true was requested"), "{error}");
        let error = same(&client, "c", &new(false, Some(60))).await.unwrap_err().to_string();
        assert!(error.contains("has ttl_seconds set to null, but 60 was requested"), "{error}");
    }
}
