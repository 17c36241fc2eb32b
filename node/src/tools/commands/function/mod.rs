//! `aerodb function new | deploy | dev | list | invoke | logs | rollback | delete`.

mod compile;
mod config;
mod deploy;
mod dev;
mod invoke;
mod local;
mod logs;
mod new;
pub(crate) mod secrets;
pub(super) mod source;

use std::path::Path;

use clap::Subcommand;
use serde_json::{Value, json};

use super::items;
use crate::shared::client::{ApiRequest, ClusterClient, ConnectArgs, segment};
use crate::shared::exit::UserError;
use crate::shared::output::{Align, CommandOutput, TextTable, cell};
pub(crate) use compile::{CompileCommand, run as compile};
pub(crate) use local::{LocalFunctions, list_function_directories};

const FUNCTIONS: &str = "/admin/functions";

/// Commands for functions.
#[derive(Debug, Subcommand)]
pub(crate) enum FunctionCommand {
    /// Create a function from a template
    New(new::NewCommand),
    /// Deploy a JavaScript or TypeScript file, or a WebAssembly component
    Deploy(deploy::DeployCommand),
    /// Redeploy a function on every save and stream its logs
    Dev(dev::FunctionDevCommand),
    /// List functions and their invocation statistics
    List {
        #[command(flatten)]
        connect: ConnectArgs,
    },
    /// Invoke a function and print its response
    Invoke(invoke::InvokeCommand),
    /// Show a function's recent logs from all nodes
    Logs(logs::LogsCommand),
    /// Roll back to an earlier version
    Rollback {
        /// Function name
        name: String,
        /// Version to activate [default: the previous version]
        #[arg(long)]
        version: Option<u64>,
        #[command(flatten)]
        connect: ConnectArgs,
    },
    /// Delete a function, with all its versions and triggers
    Delete {
        /// Function name
        name: String,
        #[command(flatten)]
        connect: ConnectArgs,
    },
}

/// Does what was asked.
pub(crate) async fn run(command: FunctionCommand, output: CommandOutput) -> anyhow::Result<()> {
    match command {
        FunctionCommand::New(command) => new::run(&command, output),
        FunctionCommand::Deploy(command) => deploy::run(command, output).await,
        FunctionCommand::Dev(command) => dev::run(command, output).await,
        FunctionCommand::List { connect } => {
            let functions: Value =
                connect.client()?.send(&ApiRequest::get(FUNCTIONS)).await?.json()?;
            Ok(output.result(&functions, || table(items(&functions, "functions")).to_string())?)
        }
        FunctionCommand::Invoke(command) => invoke::run(command, output).await,
        FunctionCommand::Logs(command) => logs::run(command, output).await,
        FunctionCommand::Rollback { name, version, connect } => {
            let body = version.map_or_else(|| json!({}), |version| json!({ "version": version }));
            let call = ApiRequest::post(format!("{}/rollback", path(&name))).json(&body)?;
            let now: Value = connect.query_client(Some(deploy::TIME))?.send(&call).await?.json()?;
            Ok(output.result(&now, || {
                format!("rolled back {name} to version {}", cell(now.get("version")))
            })?)
        }
        FunctionCommand::Delete { name, connect } => {
            connect.client()?.send(&ApiRequest::delete(path(&name))).await?;
            Ok(output
                .result(&json!({ "name": name, "deleted": true }), || format!("deleted {name}"))?)
        }
    }
}

/// A client that waits until all nodes have compiled a function.
pub(crate) fn deploy_client(connect: &ConnectArgs) -> Result<ClusterClient, UserError> {
    connect.query_client(Some(deploy::TIME))
}

/// Deploys a file, or the folder of an `index.ts`, as `aerodb function deploy` does. `access` says
/// who may call. Returns the function's name.
pub(crate) async fn deploy_source(
    source: &Path,
    access: Option<&str>,
    client: &ClusterClient,
    output: CommandOutput,
) -> anyhow::Result<String> {
    let file = source::SourceFile::find(source)?;
    let built = file.build().await?;
    let change = access.map(|access| ("access".to_owned(), access.into())).into_iter().collect();
    Ok(deploy::upload(file.name, built, change, client, output).await?.0)
}

fn path(name: &str) -> String {
    format!("{FUNCTIONS}/{}", segment(name))
}

fn table(functions: &[Value]) -> TextTable {
    let names = ["name", "version", "kind", "access", "triggers", "calls", "errors", "updated"];
    let mut table = TextTable::new(names.map(|name| {
        let is_number = ["version", "triggers", "calls", "errors"].contains(&name);
        (name, if is_number { Align::Right } else { Align::Left })
    }));
    for function in functions {
        let access = match &function["access"] {
            Value::Array(roles) => {
                roles.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(",")
            }
            other => cell(Some(other)),
        };
        table.row([
            cell(function.get("name")),
            cell(function.get("version")),
            cell(function.get("kind")),
            access,
            function["triggers"].as_array().map_or(0, Vec::len).to_string(),
            cell(function["stats"].get("calls")),
            cell(function["stats"].get("errors")),
            cell(function.get("updated_at")),
        ]);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_function_is_a_row() {
        let functions = [json!({
            "name": "hello", "version": 3, "kind": "javascript", "access": ["editor", "admin"], "triggers": [{}],
            "stats": {"calls": 12, "errors": 1}, "updated_at": "2026-12-20T13:00:00.000Z",
        })];
        let expected = "\
NAME   VERSION  KIND        ACCESS        TRIGGERS  CALLS  ERRORS  UPDATED
hello        3  javascript  editor,admin         1     12       1  2026-12-20T13:00:00.000Z";
        assert_eq!(table(&functions).to_string(), expected);
    }
}
