//! `aerodb api-key create | list | revoke`.

use clap::{Args, Subcommand, ValueEnum};
use serde_json::{Value, json};

use super::items;
use crate::shared::client::{ApiRequest, ConnectArgs, segment};
use crate::shared::output::{Align, CommandOutput, TextTable, cell};

const KEYS: &str = "/admin/api-keys";

/// Commands for keys.
#[derive(Debug, Subcommand)]
pub(crate) enum ApiKeyCommand {
    /// Create an API key. Secret keys are shown only once
    Create(ApiKeyCreateCommand),
    /// List API keys. Publishable keys are shown in full, secret keys by ID
    List {
        #[command(flatten)]
        connect: ConnectArgs,
    },
    /// Revoke an API key
    Revoke {
        /// Key ID, as shown by `aerodb api-key list`
        id: String,
        #[command(flatten)]
        connect: ConnectArgs,
    },
}

/// The key to create.
#[derive(Debug, Args)]
pub(crate) struct ApiKeyCreateCommand {
    /// Descriptive name for the key
    name: String,
    /// Key type
    #[arg(long, short, value_enum)]
    kind: ApiKeyKindArg,
    /// Collection that a scoped key can access (repeatable) [default: all]
    #[arg(long = "collection", short, value_name = "NAME")]
    collections: Vec<String>,
    /// Operation that a scoped key can perform: select, insert, update or delete (repeatable)
    /// [default: all]
    #[arg(long = "operation", value_name = "NAME")]
    operations: Vec<String>,
    /// Expiration time, such as 2027-01-31T12:00:00Z
    #[arg(long, value_name = "TIME")]
    expires_at: Option<String>,
    /// User name with which a service or read-only key opens PostgreSQL connections. The key is the
    /// password
    #[arg(long, value_name = "NAME")]
    database_user: Option<String>,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Kind of a key.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum ApiKeyKindArg {
    /// Public key for web pages and apps; grants only anonymous access
    Publishable,
    /// Restricted to specific collections and operations
    Scoped,
    /// Reads all documents, schemas, policies and logs, as for `aerodb mcp`
    ReadOnly,
    /// Full access
    Service,
}

/// Does what was asked.
pub(crate) async fn run(command: ApiKeyCommand, output: CommandOutput) -> anyhow::Result<()> {
    match command {
        ApiKeyCommand::Create(command) => {
            let made: Value = command.connect.client()?.send(&call(&command)?).await?.json()?;
            let note = match command.kind {
                ApiKeyKindArg::Publishable => {
                    "This key is public. You can view it again with `aerodb api-key list`."
                }
                ApiKeyKindArg::Scoped | ApiKeyKindArg::ReadOnly | ApiKeyKindArg::Service => {
                    "It will not be shown again."
                }
            };
            Ok(output.result(&made, || format!("{}\n{note}", cell(made.get("key"))))?)
        }
        ApiKeyCommand::List { connect } => {
            let keys: Value = connect.client()?.send(&ApiRequest::get(KEYS)).await?.json()?;
            Ok(output.result(&keys, || table(items(&keys, "keys")).to_string())?)
        }
        ApiKeyCommand::Revoke { id, connect } => {
            connect.client()?.send(&ApiRequest::delete(format!("{KEYS}/{}", segment(&id)))).await?;
            Ok(output.result(&json!({ "id": id, "revoked": true }), || format!("revoked {id}"))?)
        }
    }
}

fn call(command: &ApiKeyCreateCommand) -> serde_json::Result<ApiRequest> {
    let kind = match command.kind {
        ApiKeyKindArg::Publishable => "publishable",
        ApiKeyKindArg::Scoped => "scoped",
        ApiKeyKindArg::ReadOnly => "read_only",
        ApiKeyKindArg::Service => "service",
    };
    let mut body = json!({ "name": command.name, "kind": kind });
    for (name, list) in [("collections", &command.collections), ("operations", &command.operations)]
    {
        if !list.is_empty() {
            body[name] = json!(list);
        }
    }
    if let Some(time) = &command.expires_at {
        body["expires_at"] = time.as_str().into();
    }
    if let Some(user) = &command.database_user {
        body["database_user"] = user.as_str().into();
    }
    ApiRequest::post(KEYS).json(&body)
}

fn table(keys: &[Value]) -> TextTable {
    let names = ["name", "kind", "collections", "operations", "expires", "last used", "id", "key"];
    let is_whole = |name: &str| ["id", "key"].contains(&name);
    let mut table = TextTable::new(
        names.map(|name| (name, if is_whole(name) { Align::Whole } else { Align::Left })),
    );
    let list = |value: &Value| {
        value.as_array().map_or(String::new(), |all| {
            all.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(",")
        })
    };
    for key in keys {
        let mut name = cell(key.get("name"));
        if let Some(user) = key["database_user"].as_str() {
            name = format!("{name} (database user {user})");
        }
        table.row([
            name,
            cell(key.get("kind")),
            list(&key["collections"]),
            list(&key["operations"]),
            cell(key.get("expires_at")),
            cell(key.get("last_used_at")),
            cell(key.get("id")),
            cell(key.get("key")),
        ]);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn api_keys_are_listed_as_rows() {
        let keys = [
            json!({"id":"a1","name":"web","kind":"publishable","key":"aerodb_publishable_x","expires_at":null,"last_used_at":"2026-12-20T13:00:00.000Z"}),
            json!({"id":"b2","name":"job","kind":"scoped","collections":["notes","tags"],"operations":["select"]}),
        ];
        let expected = "\
NAME  KIND         COLLECTIONS  OPERATIONS  EXPIRES  LAST USED                 ID  KEY
web   publishable                                    2026-12-20T13:00:00.000Z  a1  aerodb_publishable_x
job   scoped       notes,tags   select                                         b2";
        assert_eq!(table(&keys).to_string(), expected);
    }
}
