//! `aerodb secrets set | list | unset`.

use std::path::{Path, PathBuf};

use clap::Subcommand;
use serde_json::{Map, Value, json};

use super::deploy::read_variables;
use crate::shared::client::{ApiRequest, ClusterClient, ConnectArgs};
use crate::shared::exit::UserError;
use crate::shared::output::{Align, CommandOutput, TextTable, cell};
use crate::tools::commands::items;

const SECRETS: &str = "/admin/secrets";

/// Commands for the environment variables that all functions share.
#[derive(Debug, Subcommand)]
pub(crate) enum SecretsCommand {
    /// Set secrets. Functions get them without a redeployment
    #[command(after_help = "Examples:
  aerodb secrets set --env-file production.env
  aerodb secrets set MAIL_FROM=shop@example.com")]
    Set {
        /// Secrets to set. They override those of the file
        #[arg(value_name = "NAME=VALUE", required_unless_present = "env_file")]
        pairs: Vec<String>,
        /// A .env file of secrets, which keeps them out of the shell's history
        #[arg(long, value_name = "FILE")]
        env_file: Option<PathBuf>,
        #[command(flatten)]
        connect: ConnectArgs,
    },
    /// List the names of the secrets
    List {
        #[command(flatten)]
        connect: ConnectArgs,
    },
    /// Remove secrets
    Unset {
        /// Names of the secrets
        #[arg(value_name = "NAME", required = true)]
        names: Vec<String>,
        #[command(flatten)]
        connect: ConnectArgs,
    },
}

/// Runs the command.
pub(crate) async fn run(command: SecretsCommand, output: CommandOutput) -> anyhow::Result<()> {
    match command {
        SecretsCommand::Set { pairs, env_file, connect } => {
            let secrets = collect_secrets(&pairs, env_file.as_deref(), output)?;
            let client = connect.client()?;
            let list = change_secrets(&client, &secrets).await?;
            let names: Vec<String> = secrets.keys().cloned().collect();
            output.result(&list, || format!("set {}", names.join(", ")))?;
            warn_of_overrides(&client, &names, output).await
        }
        SecretsCommand::List { connect } => {
            let list = send(&connect.client()?, ApiRequest::get(SECRETS)).await?;
            Ok(output.result(&list, || render_secrets(items(&list, "items")))?)
        }
        SecretsCommand::Unset { names, connect } => {
            let client = connect.client()?;
            let known = send(&client, ApiRequest::get(SECRETS)).await?;
            for name in &names {
                if !items(&known, "items").iter().any(|secret| secret["name"] == *name) {
                    let error = UserError::failed(format!("the secret {name} does not exist"));
                    return Err(error.remedy("list the names with `aerodb secrets list`").into());
                }
            }
            let removed = names.iter().map(|name| (name.clone(), Value::Null)).collect();
            let list = change_secrets(&client, &removed).await?;
            output.result(&list, || format!("removed {}", names.join(", ")))?;
            warn_of_overrides(&client, &names, output).await
        }
    }
}

fn collect_secrets(
    pairs: &[String],
    env_file: Option<&Path>,
    output: CommandOutput,
) -> Result<Map<String, Value>, UserError> {
    let of_file = env_file.map(|file| read_variables(file, output)).transpose()?;
    let mut secrets = of_file.unwrap_or_default();
    for pair in pairs {
        // The message omits the argument, which may be a value.
        let (name, value) = pair
            .split_once('=')
            .ok_or_else(|| UserError::usage("invalid secret: expected NAME=VALUE"))?;
        secrets.insert(name.to_owned(), value.into());
    }
    if secrets.is_empty() {
        return Err(UserError::usage("the file has no secrets").remedy("add lines with NAME=VALUE"));
    }
    Ok(secrets)
}

async fn change_secrets(
    client: &ClusterClient,
    secrets: &Map<String, Value>,
) -> anyhow::Result<Value> {
    send(client, ApiRequest::patch(SECRETS).json(&json!({ "secrets": secrets }))?).await
}

async fn send(client: &ClusterClient, request: ApiRequest) -> anyhow::Result<Value> {
    Ok(client.send(&request).await?.json()?)
}

/// Rotating a secret has no effect on a function that has its own variable of that name.
async fn warn_of_overrides(
    client: &ClusterClient,
    names: &[String],
    output: CommandOutput,
) -> anyhow::Result<()> {
    let functions: Value = client.send(&ApiRequest::get(super::FUNCTIONS)).await?.json()?;
    for function in items(&functions, "items") {
        let own = items(function, "env");
        for name in names.iter().filter(|name| own.iter().any(|known| *known == **name)) {
            let function = cell(function.get("name"));
            output.note(format!("warning: the function {function} keeps its own value of {name}"));
        }
    }
    Ok(())
}

fn render_secrets(secrets: &[Value]) -> String {
    let mut table = TextTable::new([("name", Align::Left), ("updated", Align::Left)]);
    for secret in secrets {
        table.row([cell(secret.get("name")), cell(secret.get("updated_at"))]);
    }
    table.to_string()
}
