//! `aerodb policy list | create | drop | test`: which callers may see and change which documents.

mod table;

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand, ValueEnum};
use serde_json::{Value, json};

use super::{items, query_args};
use crate::shared::client::{ApiRequest, ClusterClient, ConnectArgs, segment};
use crate::shared::exit::UserError;
use crate::shared::keys::random_key;
use crate::shared::output::{Align, CommandOutput, TextTable, cell};
use table::{PolicyMismatch, PolicyTestResults, PolicyTests};

/// Commands for policies.
#[derive(Debug, Subcommand)]
pub(crate) enum PolicyCommand {
    /// List the policies of a collection
    List {
        /// Collection name
        collection: String,
        #[command(flatten)]
        connect: ConnectArgs,
    },
    /// Create a policy, or create policies from a template or file
    Create(Box<PolicyCreateCommand>),
    /// Drop a policy
    Drop {
        /// Collection name
        collection: String,
        /// Policy name
        name: String,
        #[command(flatten)]
        connect: ConnectArgs,
    },
    /// Test policies against a file of expected results. Exits with code 1 if any test fails
    ///
    /// SQL defaults, generated columns, checks and triggers are not run.
    Test {
        /// Policy test file. Policies not defined in the file are read from the cluster
        file: PathBuf,
        #[command(flatten)]
        connect: ConnectArgs,
    },
}

/// Arguments of `aerodb policy create`.
#[derive(Debug, Args)]
pub(crate) struct PolicyCreateCommand {
    /// Collection name
    collection: String,
    /// Policy name, such as "own notes"
    #[arg(required_unless_present_any = ["template", "file"], conflicts_with_all = ["template", "file"])]
    name: Option<String>,
    /// Operation that the policy applies to
    #[arg(long, value_enum, value_name = "NAME", default_value = "all")]
    operation: PolicyOperationArg,
    /// Role that the policy applies to: anon, authenticated or a custom role (repeatable) [default:
    /// authenticated]
    #[arg(long = "role", value_name = "NAME")]
    roles: Vec<String>,
    /// Filter that existing documents must match, such as '{"owner": "$auth.uid"}'
    #[arg(long, value_name = "JSON", required_unless_present_any = ["template", "file", "check", "fields"])]
    using: Option<String>,
    /// Filter that inserted or updated documents must match [default: same as --using]
    #[arg(long, value_name = "JSON")]
    check: Option<String>,
    /// Create a field policy: the only fields that the roles can use, such as name,avatar, or '*'
    #[arg(long, value_name = "NAMES", value_delimiter = ',', conflicts_with_all = ["template", "file", "using", "check"])]
    fields: Vec<String>,
    /// Create a restrictive policy, which must pass in addition to the other policies
    #[arg(long)]
    restrictive: bool,
    /// Policy template: owner, public-read, authenticated-read or team
    #[arg(long, value_name = "NAME", conflicts_with_all = ["file", "using", "check", "restrictive", "roles"])]
    template: Option<String>,
    /// File that contains a policy, an array of policies, or tests for `aerodb policy test`
    #[arg(long, short, value_name = "FILE", conflicts_with_all = ["using", "check", "restrictive", "roles"])]
    file: Option<PathBuf>,
    /// Replace existing policies with the same name
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Operation of a policy.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum PolicyOperationArg {
    Select,
    Insert,
    Update,
    Delete,
    /// All operations
    All,
}

impl PolicyOperationArg {
    fn name(self) -> &'static str {
        match self {
            Self::Select => "select",
            Self::Insert => "insert",
            Self::Update => "update",
            Self::Delete => "delete",
            Self::All => "all",
        }
    }
}

/// Does what was asked.
pub(crate) async fn run(command: PolicyCommand, output: CommandOutput) -> anyhow::Result<()> {
    match command {
        PolicyCommand::List { collection, connect } => {
            let found: Value =
                connect.client()?.send(&ApiRequest::get(path(&collection))).await?.json()?;
            if found["redacted"] == true {
                output.note("warning: this token sees `?` instead of the strings in policies");
            }
            Ok(output.result(&found, || match items(&found, "policies") {
                [] => format!(
                    "{collection} has no policies: only admins and secret API keys can access \
                     its documents"
                ),
                policies => listed(policies).to_string(),
            })?)
        }
        PolicyCommand::Create(command) => create(&command, output).await,
        PolicyCommand::Drop { collection, name, connect } => {
            let call = ApiRequest::delete(format!("{}/{}", path(&collection), segment(&name)))
                .idempotency_key(random_key());
            connect.client()?.send(&call).await?;
            let value = json!({ "dropped": name, "collection": collection });
            Ok(output.result(&value, || format!("dropped the policy {name:?} of {collection}"))?)
        }
        PolicyCommand::Test { file, connect } => test(&file, &connect, output).await,
    }
}

fn path(collection: &str) -> String {
    format!("/admin/collections/{}/policies", segment(collection))
}

async fn create(command: &PolicyCreateCommand, output: CommandOutput) -> anyhow::Result<()> {
    let client = command.connect.client()?;
    let (policies, defaults) = match (&command.template, &command.file) {
        (Some(name), _) => template(&client, name).await?,
        (None, Some(file)) => (from_file(file, &command.collection)?, Value::Null),
        (None, None) => (vec![described(command)?], Value::Null),
    };
    let mut created = Vec::new();
    for policy in &policies {
        let path = path(&command.collection);
        let call = match policy["name"].as_str().filter(|_| command.replace) {
            Some(name) => ApiRequest::put(format!("{path}/{}", segment(name))),
            None => ApiRequest::post(path),
        };
        let call = call.json(policy)?.idempotency_key(random_key());
        created.push(client.send(&call).await?.json::<Value>()?);
    }
    let has_defaults =
        !defaults.is_null() && set_defaults(&client, &command.collection, &defaults).await?;
    for warning in created.iter().flat_map(|policy| items_of(policy, "warnings")) {
        output.hint(format!("warning: {}", cell(warning.get("message"))));
    }
    Ok(output.result(&json!({ "items": created }), || {
        let mut text = listed(&created).to_string();
        if has_defaults {
            text.push_str(&format!("\nnew documents get these default values: {defaults}"));
        }
        text
    })?)
}

fn items_of<'v>(value: &'v Value, name: &str) -> &'v [Value] {
    value[name].as_array().map_or(&[], Vec::as_slice)
}

fn described(command: &PolicyCreateCommand) -> anyhow::Result<Value> {
    let filter = |text: &Option<String>| text.as_deref().map(query_args::filter).transpose();
    let mut policy = json!({ "name": command.name, "operation": command.operation.name() });
    for (name, filter) in [("using", filter(&command.using)?), ("check", filter(&command.check)?)] {
        if let Some(filter) = filter {
            policy[name] = serde_json::from_str(filter.get())?;
        }
    }
    if !command.roles.is_empty() {
        policy["roles"] = json!(command.roles);
    }
    if !command.fields.is_empty() {
        policy["fields"] = json!(command.fields);
    }
    if command.restrictive {
        policy["kind"] = "restrictive".into();
    }
    Ok(policy)
}

/// The policies of a template, and the defaults that go with them.
async fn template(client: &ClusterClient, name: &str) -> anyhow::Result<(Vec<Value>, Value)> {
    let known: Value = client.send(&ApiRequest::get("/admin/policies/templates")).await?.json()?;
    let known = items(&known, "items");
    match known.iter().find(|template| template["name"] == name) {
        Some(template) => {
            Ok((items_of(template, "policies").to_vec(), template["defaults"].clone()))
        }
        None => {
            let names: Vec<String> =
                known.iter().map(|template| cell(template.get("name"))).collect();
            Err(UserError::usage(format!("unknown template {name:?}"))
                .remedy(format!("use one of: {}", names.join(", ")))
                .into())
        }
    }
}

/// Gives new documents these fields, unless the collection has defaults already.
async fn set_defaults(
    client: &ClusterClient,
    collection: &str,
    defaults: &Value,
) -> anyhow::Result<bool> {
    let path = format!("/admin/collections/{}", segment(collection));
    let described: Value = client.send(&ApiRequest::get(path.clone())).await?.json()?;
    if !described["defaults"].is_null() {
        return Ok(false);
    }
    let call = ApiRequest::patch(path)
        .json(&json!({ "defaults": defaults }))?
        .idempotency_key(random_key());
    client.send(&call).await?;
    Ok(true)
}

/// The policies in a file: one, several, or those of a collection in a table.
fn from_file(file: &Path, collection: &str) -> anyhow::Result<Vec<Value>> {
    let content: Value = serde_json::from_str(&super::text::read(file)?).map_err(|error| {
        UserError::usage(format!("{} is not valid JSON", file.display())).why(error.to_string())
    })?;
    Ok(match &content {
        Value::Array(policies) => policies.clone(),
        table if table["collections"].is_object() => {
            let policies = items_of(&table["collections"][collection], "policies");
            if policies.is_empty() {
                let names: Vec<&String> = table["collections"]
                    .as_object()
                    .into_iter()
                    .flatten()
                    .map(|(name, _)| name)
                    .collect();
                return Err(UserError::usage(format!(
                    "{} contains no policies for {collection:?}",
                    file.display()
                ))
                .remedy(format!("specify one of its collections: {names:?}"))
                .into());
            }
            policies.to_vec()
        }
        policy => vec![policy.clone()],
    })
}

async fn test(file: &Path, connect: &ConnectArgs, output: CommandOutput) -> anyhow::Result<()> {
    let wrong = |why: String| {
        UserError::usage(format!("{} is not a valid policy test file", file.display())).why(why)
    };
    let mut tests = PolicyTests::read(super::text::read(file)?.as_bytes()).map_err(wrong)?;
    let missing = tests.without_policies();
    if !missing.is_empty() {
        let client = connect.client()?;
        for collection in missing {
            let found: Value = client.send(&ApiRequest::get(path(&collection))).await?.json()?;
            if found["redacted"] == true {
                let message = format!("this token cannot read the full policies of {collection:?}");
                let remedy = "use the service key, or the token of an owner or developer";
                return Err(UserError::failed(message).remedy(remedy).into());
            }
            tests.set_policies(&collection, items(&found, "policies").to_vec());
            // System collections have policies, but no description and no defaults.
            if !collection.starts_with('_') {
                let request =
                    ApiRequest::get(format!("/admin/collections/{}", segment(&collection)));
                let found: Value = client.send(&request).await?.json()?;
                tests.set_defaults(&collection, found["defaults"].clone());
            }
        }
    }
    let PolicyTestResults { count, mut differences, deferred } = tests.run().map_err(wrong)?;
    if !deferred.is_empty() {
        let client = connect.client()?;
        for (body, mut mismatch) in deferred {
            let request = ApiRequest::post("/admin/policies/test").json(&body)?;
            let result: Value = client.send(&request).await?.json()?;
            if result["allowed"] != mismatch.expected {
                mismatch.reason = cell(result["items"][0].get("reason"));
                differences.push(mismatch);
            }
        }
    }
    let value = json!({ "checked": count, "differences": differences });
    output.result(&value, || match &differences[..] {
        [] => format!("all {count} checks passed"),
        differences => shown(differences).to_string(),
    })?;
    output.hint(
        "note: policy tests do not run SQL defaults, generated columns, checks or triggers; \
         include the values that they set in the test's documents",
    );
    match differences.len() {
        0 => Ok(()),
        wrong => Err(UserError::failed(format!(
            "{wrong} of {count} checks failed in {}",
            file.display()
        ))
        .into()),
    }
}

fn shown(differences: &[PolicyMismatch]) -> TextTable {
    let columns =
        ["caller", "operation", "document", "expected", "found"].map(|name| (name, Align::Left));
    let mut table = TextTable::new(columns.into_iter().chain([("why", Align::Whole)]));
    let word = |allowed| if allowed { "allowed" } else { "refused" };
    for one in differences {
        let (expected, found) = (word(one.expected), word(!one.expected));
        table.row([&*one.caller, one.operation, &one.document, expected, found, &one.reason]);
    }
    table
}

fn listed(policies: &[Value]) -> TextTable {
    let names = ["name", "operation", "roles", "kind", "enabled"].map(|name| (name, Align::Left));
    let mut table =
        TextTable::new(names.into_iter().chain([("using", Align::Whole), ("check", Align::Whole)]));
    for policy in policies {
        let roles: Vec<&str> = items_of(policy, "roles").iter().filter_map(Value::as_str).collect();
        table.row([
            cell(policy.get("name")),
            cell(policy.get("operation")),
            roles.join(","),
            cell(policy.get("kind")),
            cell(policy.get("enabled")),
            policy
                .get("fields")
                .map_or_else(|| cell(policy.get("using")), |it| format!("fields {it}")),
            cell(policy.get("check")),
        ]);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_policy_is_a_row() {
        let policies = [json!({
            "name": "own", "operation": "all", "roles": ["authenticated", "editor"], "kind": "permissive", "enabled": true,
            "using": { "owner": "$auth.uid" },
        })];
        let expected = "\
NAME  OPERATION  ROLES                 KIND        ENABLED  USING                  CHECK
own   all        authenticated,editor  permissive  true     {\"owner\":\"$auth.uid\"}";
        assert_eq!(listed(&policies).to_string(), expected);
    }

    #[test]
    fn policies_are_read_from_files() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("policies.json");
        let own = json!({ "name": "own" });
        for content in [
            own.clone(),
            json!([own]),
            json!({ "collections": { "notes": { "policies": [own] } } }),
        ] {
            std::fs::write(&file, content.to_string()).unwrap();
            assert_eq!(from_file(&file, "notes").unwrap(), std::slice::from_ref(&own), "{content}");
        }
        let error = from_file(&file, "posts").unwrap_err().to_string();
        assert!(error.contains("contains no policies for \"posts\""), "{error}");
    }
}
