//! `aerodb collection list | create | update | describe | stats | drop`.

mod settings;

use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::{index, items, stats};
use crate::shared::client::{ApiRequest, ConnectArgs, segment};
use crate::shared::exit::UserError;
use crate::shared::keys::random_key;
use crate::shared::output::{Align, CommandOutput, TextTable, cell};
use crate::shared::units;
use settings::CollectionSettingsArgs;

/// Commands for collections.
#[derive(Debug, Subcommand)]
pub(crate) enum CollectionCommand {
    /// List collections
    List {
        #[command(flatten)]
        connect: ConnectArgs,
    },
    /// Create a collection
    Create(CollectionCreateCommand),
    /// Update a collection's settings, such as its schema, references and history
    Update(CollectionUpdateCommand),
    /// Show a collection's settings and size, and the progress of index builds and validation
    Describe {
        /// Collection name
        collection: String,
        #[command(flatten)]
        connect: ConnectArgs,
    },
    /// Show a collection's size, and the size and usage of its indexes
    Stats {
        /// Collection name
        collection: String,
        #[command(flatten)]
        connect: ConnectArgs,
    },
    /// Drop a collection and all its documents
    Drop(CollectionDropCommand),
}

/// The collection to create.
#[derive(Debug, Args)]
#[command(after_help = r#"Examples:
  aerodb collection create users --schema users.json --validation warn
  aerodb collection create posts --reference author_id:users:cascade"#)]
pub(crate) struct CollectionCreateCommand {
    /// Collection name
    collection: String,
    #[command(flatten)]
    settings: CollectionSettingsArgs,
    /// Assign auto-incrementing integer IDs, as Supabase tables do
    #[arg(long)]
    integer_ids: bool,
    /// Name of the ID column in /rest/v1 rows, such as user_id
    #[arg(long, value_name = "NAME")]
    id_name: Option<String>,
    /// Do not fail if the collection already exists
    #[arg(long)]
    if_not_exists: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// The collection to change, and how. Absent settings stay unchanged.
#[derive(Debug, Args)]
pub(crate) struct CollectionUpdateCommand {
    /// Collection name
    collection: String,
    #[command(flatten)]
    settings: CollectionSettingsArgs,
    /// Remove the schema
    #[arg(long, conflicts_with_all = ["schema", "validation"])]
    no_schema: bool,
    /// Remove all references
    #[arg(long, conflicts_with = "references")]
    no_references: bool,
    /// Allow queries that require a full collection scan
    #[arg(long, conflicts_with = "no_full_scans")]
    full_scans: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// The collection to drop.
#[derive(Debug, Args)]
pub(crate) struct CollectionDropCommand {
    /// Collection name
    collection: String,
    /// Skip the confirmation prompt
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Does what was asked.
pub(crate) async fn run(command: CollectionCommand, output: CommandOutput) -> anyhow::Result<()> {
    match command {
        CollectionCommand::List { connect } => {
            let answer: Value =
                connect.client()?.send(&ApiRequest::get("/admin/collections")).await?.json()?;
            Ok(output.result(&answer, || list(items(&answer, "collections")))?)
        }
        CollectionCommand::Create(command) => create(command, output).await,
        CollectionCommand::Update(command) => update(command, output).await,
        CollectionCommand::Describe { collection, connect } => {
            let client = connect.client()?;
            let mut answer: Value =
                client.send(&ApiRequest::get(path(&collection))).await?.json()?;
            match client.send(&ApiRequest::get(format!("{}/stats", path(&collection)))).await {
                Ok(stats) => merge(&mut answer, stats.json()?),
                // The summary works without the count.
                Err(error) => output.note(format!("cannot count the documents: {error}")),
            }
            output.try_result(&answer, || describe(&answer))
        }
        CollectionCommand::Stats { collection, connect } => {
            let client = connect.client()?;
            stats::run(&client, &collection, output).await
        }
        CollectionCommand::Drop(command) => drop(command, output).await,
    }
}

async fn create(command: CollectionCreateCommand, output: CommandOutput) -> anyhow::Result<()> {
    let mut body = command.settings.body()?;
    body.name = Some(&command.collection);
    body.ids = command.integer_ids.then_some("integer");
    body.id_name = command.id_name.as_deref();
    let call = ApiRequest::post("/admin/collections").json(&body)?.idempotency_key(random_key());
    match command.connect.client()?.send(&call).await {
        Ok(answer) => {
            let created: Value = answer.json()?;
            Ok(output.result(&created, || format!("created collection {}", command.collection))?)
        }
        Err(error)
            if command.if_not_exists
                && error.problem().is_some_and(|problem| problem.status == 409) =>
        {
            let value = json!({"name": command.collection, "existed": true});
            Ok(output
                .result(&value, || format!("collection {} already exists", command.collection))?)
        }
        Err(error) => Err(error.into()),
    }
}

async fn update(command: CollectionUpdateCommand, output: CommandOutput) -> anyhow::Result<()> {
    let name = &command.collection;
    let mut body = command.settings.body()?;
    if command.no_schema {
        body.schema = Some(None);
    }
    if command.no_references {
        body.references = Some(&[]);
    }
    if command.full_scans {
        body.full_scans = Some(true);
    }
    if body.is_empty() {
        return Err(UserError::usage(format!("no changes specified for collection {name}"))
            .remedy(
                "specify a setting, such as --history 7d; see `aerodb collection update --help`",
            )
            .into());
    }
    let call = ApiRequest::patch(path(name)).json(&body)?.idempotency_key(random_key());
    let collection: Value = command.connect.client()?.send(&call).await?.json()?;
    Ok(output.result(&collection, || match is_settled(&collection) {
        true => format!("updated collection {name}"),
        false => format!(
            "collection {name} will be updated once its documents pass validation; run `aerodb \
             collection describe {name}` to see the progress"
        ),
    })?)
}

/// Whether nothing is left to look at for a new schema or new references.
fn is_settled(collection: &Value) -> bool {
    let references = items(&collection["references"], "references");
    collection["schema_change"]["state"] != "checking"
        && references.iter().all(|one| one["state"] != "building")
}

async fn drop(command: CollectionDropCommand, output: CommandOutput) -> anyhow::Result<()> {
    let name = &command.collection;
    if !command.yes
        && !output.confirm(&format!("Drop collection {name} with all its documents?"))?
    {
        return Err(UserError::usage(format!("collection {name} was not dropped"))
            .why("the operation was not confirmed")
            .remedy("enter y or pass --yes")
            .into());
    }
    let answer = command
        .connect
        .client()?
        .send(&ApiRequest::delete(path(name)).idempotency_key(random_key()))
        .await?;
    let value = json!({"dropped": name, "revision": answer.revision});
    Ok(output.result(&value, || format!("dropped collection {name}"))?)
}

fn path(collection: &str) -> String {
    format!("/admin/collections/{}", segment(collection))
}

/// Adds the figures of a collection to its description.
fn merge(description: &mut Value, figures: Value) {
    if let (Value::Object(description), Value::Object(figures)) = (description, figures) {
        description.extend(figures);
    }
}

fn list(collections: &[Value]) -> String {
    let mut table = TextTable::new([
        ("name", Align::Left),
        ("history", Align::Right),
        ("created", Align::Left),
    ]);
    for collection in collections {
        table.row([
            cell(collection.get("name")),
            collection["history"]["retention_seconds"].as_u64().map(kept).unwrap_or_default(),
            cell(collection.get("created_at")),
        ]);
    }
    table.to_string()
}

/// For how long history is kept.
fn kept(seconds: u64) -> String {
    match seconds {
        s if s % 86_400 == 0 => format!("{} d", s / 86_400),
        s if s % 3_600 == 0 => format!("{} h", s / 3_600),
        s if s % 60 == 0 => format!("{} min", s / 60),
        s => format!("{s} s"),
    }
}

/// Every member of a description on its own line, what has members itself as JSON; and the indexes.
fn describe(collection: &Value) -> Result<String, UserError> {
    let mut table = TextTable::new([("property", Align::Left), ("value", Align::Left)]);
    let indexes = items(&collection["indexes"], "indexes");
    for (name, value) in collection.as_object().into_iter().flatten() {
        match name.as_str() {
            "indexes" => {}
            // Their table shows how far they are.
            "builds" if !indexes.is_empty() => {}
            "schema_change" | "schema_check" => table.row([name.clone(), checked(value)]),
            _ => table.row([name.clone(), cell(Some(value))]),
        }
    }
    Ok(match indexes {
        [] => table.to_string(),
        _ => format!("{table}\n\n{}", index::render(indexes)?),
    })
}

/// How far the check of a schema is, or what came of it.
fn checked(check: &Value) -> String {
    let count = |name: &str| units::count(check[name].as_u64().unwrap_or_default());
    let checked = match check["checked_documents"].is_null() {
        true => String::new(),
        false => format!(" {} documents checked,", count("checked_documents")),
    };
    format!("{}:{checked} {} invalid", cell(check.get("state")), count("offending_documents"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn collection_lists_are_read_in_either_shape() {
        let answer = json!({"items":[{"name":"notes","history":{"retention_seconds":7200},"created_at":"2026-01-02"}]});
        assert_eq!(
            list(items(&answer, "collections")),
            "NAME   HISTORY  CREATED\nnotes      2 h  2026-01-02"
        );
        assert_eq!(items(&json!([1]), "x").len(), 1);
        assert_eq!(items(&json!({"collections":[1]}), "collections").len(), 1);
        assert_eq!(items(&json!({"other":1}), "collections").len(), 0);
    }

    #[test]
    fn collection_description_has_figures() {
        let mut description = json!({"name":"notes","builds":[{"index":"n","progress":0.4}],
            "schema_change":{"state":"checking","checked_documents":1200,"offending_documents":0},
            "schema_check":{"state":"checked","checked_documents":3,"offending_documents":1}});
        let index = json!({"name":"n","fields":[{"path":"n","order":"asc"}],"state":"building","entries":1,"progress":0.4});
        merge(&mut description, json!({"documents":3,"indexes":[index]}));
        let text = describe(&description).unwrap();
        for part in [
            "documents      3",
            "checking: 1,200 documents checked, 0 invalid",
            "schema_check   checked: 3 documents checked, 1 invalid",
            "building 40 %",
        ] {
            assert!(text.contains(part), "{part} is missing in: {text}");
        }
        assert!(!text.contains("builds"), "{text}");
    }

    #[test]
    fn collection_change_is_settled_once_checks_and_builds_end() {
        let check = |answer: Value, expected| assert_eq!(is_settled(&answer), expected, "{answer}");
        check(json!({"name":"c"}), true);
        check(json!({"schema_change":{"state":"failed"},"references":[{"state":"ready"}]}), true);
        check(json!({"schema_change":{"state":"checking"}}), false);
        check(json!({"references":[{"state":"ready"},{"state":"building"}]}), false);
    }
}
