//! `aerodb function deploy`: a new version, and how it is called.

use std::path::{Path, PathBuf};
use std::pin::pin;
use std::time::Duration;

use clap::Args;
use serde_json::{Map, Value, json};
use tokio::time::timeout;

use super::config::apply_config;
use super::path;
use super::source::{FunctionArtifact, SourceFile};
use crate::shared::client::{ApiRequest, ClusterClient, ConnectArgs, segment};
use crate::shared::exit::UserError;
use crate::shared::output::{CommandOutput, cell};
use crate::tools::env_file::EnvFile;

/// How long deploying may take: all nodes compile a new component, on machines that have other
/// work.
pub(super) const TIME: Duration = Duration::from_secs(600);
/// After this time it is said what takes so long.
const PATIENCE: Duration = Duration::from_secs(3);

/// The function to deploy.
#[derive(Debug, Args)]
#[command(
    after_help = r#"TypeScript files and JavaScript files with imports are bundled, which requires Node.js. Packages that the project lacks are installed in ~/.cache/aerodb.

Examples:
  aerodb function deploy hello.js --access public
  aerodb function deploy supabase/functions/hello
  aerodb function deploy mail.js --env SMTP_HOST=smtp.example.com --env-file secrets.env
  aerodb function deploy count.wasm --on-change orders:insert,delete
  aerodb function deploy report.js --schedule "0 3 * * *" --time-zone Europe/Oslo"#
)]
pub(crate) struct DeployCommand {
    /// JavaScript or TypeScript file, directory that contains index.ts, or WebAssembly component
    /// (.wasm)
    file: PathBuf,
    #[command(flatten)]
    settings: FunctionSettingsArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// How a function is called. Absent settings stay unchanged.
#[derive(Debug, Args)]
pub(super) struct FunctionSettingsArgs {
    /// Function name [default: the file or directory name]
    #[arg(long)]
    name: Option<String>,
    /// Who can invoke the function: public, key, user, or a comma-separated list of roles
    #[arg(long, value_name = "WHO")]
    access: Option<String>,
    /// Set an environment variable (repeatable)
    #[arg(long, value_name = "NAME=VALUE")]
    env: Vec<String>,
    /// A .env file of environment variables. Use this for secrets
    #[arg(long, value_name = "FILE")]
    env_file: Option<PathBuf>,
    /// Invoke the function when this collection changes: orders, or orders:insert,update,delete
    /// (repeatable)
    #[arg(long, value_name = "COLLECTION[:EVENTS]")]
    on_change: Vec<String>,
    /// Invoke the function when a user signs up
    #[arg(long)]
    on_sign_up: bool,
    /// Invoke the function on a cron schedule: minute, hour, day, month, day of week (repeatable)
    #[arg(long, value_name = "CRON")]
    schedule: Vec<String>,
    /// Time zone for the schedules
    #[arg(long, value_name = "ZONE", default_value = "UTC")]
    time_zone: String,
}

/// Deploys the file, and changes what the flags name.
pub(super) async fn run(command: DeployCommand, output: CommandOutput) -> anyhow::Result<()> {
    let file = SourceFile::find(&command.file)?;
    let built = file.build().await?;
    let client = command.connect.query_client(Some(TIME))?;
    let (name, deployed) = deploy(&file, built, &command.settings, &client, output).await?;
    Ok(output.result(&deployed, || {
        let version = cell(deployed.get("version"));
        format!("deployed {name}, version {version}. To invoke it: aerodb function invoke {name}")
    })?)
}

/// Deploys what was built. Returns the function's name and the node's answer.
pub(super) async fn deploy(
    file: &SourceFile,
    built: FunctionArtifact,
    settings: &FunctionSettingsArgs,
    client: &ClusterClient,
    output: CommandOutput,
) -> anyhow::Result<(String, Value)> {
    let (name, mut change) = (settings.name(file), settings.change(output)?);
    let configured = apply_config(file, &name, client, output).await?;
    if let Some(access) = configured.filter(|_| settings.access.is_none()) {
        output.note(format!("verify_jwt: setting the access of {name} to {access}"));
        change.insert("access".to_owned(), access.into());
    }
    if let Some(Value::Array(triggers)) = change.get_mut("triggers") {
        choose_record_forms(client, &name, triggers).await?;
    }
    upload(name, built, change, client, output).await
}

/// Makes the `triggers` on SQL tables send rows instead of stored documents. If the function
/// already follows a table, it keeps the form that its code expects.
async fn choose_record_forms(
    client: &ClusterClient,
    function: &str,
    triggers: &mut [Value],
) -> anyhow::Result<()> {
    let deployed = describe_if_present(client, path(function)).await?;
    for trigger in triggers {
        let Some(collection) = trigger["collection"].as_str() else { continue };
        let mut known = deployed["triggers"].as_array().into_iter().flatten();
        let sends_rows = match known.find(|known| known["collection"] == collection) {
            Some(known) => known["form"] == "row",
            None => {
                let path = format!("/admin/collections/{}", segment(collection));
                describe_if_present(client, path).await?["defined_in_sql"] == true
            }
        };
        if sends_rows {
            trigger["form"] = "row".into();
        }
    }
    Ok(())
}

/// The resource at `path`, or null.
async fn describe_if_present(client: &ClusterClient, path: String) -> anyhow::Result<Value> {
    match client.send(&ApiRequest::get(path)).await {
        Ok(response) => Ok(response.json()?),
        Err(error) if error.problem().is_some_and(|it| it.status == 404) => Ok(Value::Null),
        Err(error) => Err(error.into()),
    }
}

/// Stores a new version together with a `change` of the function's settings.
pub(super) async fn upload(
    name: String,
    built: FunctionArtifact,
    change: Map<String, Value>,
    client: &ClusterClient,
    output: CommandOutput,
) -> anyhow::Result<(String, Value)> {
    // Before the new version, so that a mistake in them leaves everything as it is.
    let is_changed = change.is_empty() || is_changed(client, &name, &change).await?;
    let call =
        ApiRequest::put(path(&name)).body(built.body).header("content-type", built.content_type);
    let mut sending = pin!(client.send(&call));
    let answer = match timeout(PATIENCE, &mut sending).await {
        Ok(answer) => answer,
        Err(_) => {
            output.hint(
                "Compiling on all nodes. The first JavaScript function takes a minute or more; \
                 later ones need no compilation.",
            );
            sending.await
        }
    };
    let deployed = answer?.json()?;
    if !is_changed
        && let Err(error) = client.send(&ApiRequest::patch(path(&name)).json(&change)?).await
    {
        // The function is new: without its settings it would be open to others than it should.
        client.send(&ApiRequest::delete(path(&name))).await?;
        return Err(error.into());
    }
    Ok((name, deployed))
}

/// Changes how the function is called; false if there is none yet.
async fn is_changed(
    client: &ClusterClient,
    name: &str,
    change: &Map<String, Value>,
) -> anyhow::Result<bool> {
    match client.send(&ApiRequest::patch(path(name)).json(change)?).await {
        Ok(_) => Ok(true),
        Err(error)
            if error.problem().is_some_and(|problem| problem.code() == "function_not_found") =>
        {
            Ok(false)
        }
        Err(error) => Err(error.into()),
    }
}

impl FunctionSettingsArgs {
    /// The name that the function is to have.
    pub(super) fn name(&self, file: &SourceFile) -> String {
        self.name.clone().unwrap_or_else(|| file.name.clone())
    }

    fn change(&self, output: CommandOutput) -> anyhow::Result<Map<String, Value>> {
        let mut change = Map::new();
        if let Some(access) = &self.access {
            let is_word = ["public", "key", "user"].contains(&access.as_str());
            let roles = || access.split(',').map(str::trim).collect::<Vec<_>>();
            change
                .insert("access".to_owned(), if is_word { json!(access) } else { json!(roles()) });
        }
        let env = self.variables(output)?;
        if !env.is_empty() {
            change.insert("env".to_owned(), env.into());
        }
        let changes = self.on_change.iter().map(|wanted| match wanted.split_once(':') {
            Some((collection, events)) => {
                let events: Vec<_> = events.split(',').map(str::trim).collect();
                json!({ "kind": "database", "collection": collection, "events": events })
            }
            None => json!({ "kind": "database", "collection": wanted }),
        });
        let sign_ups = self.on_sign_up.then(|| json!({ "kind": "signup" }));
        let times = self.schedule.iter();
        let times = times.map(
            |schedule| json!({ "kind": "cron", "schedule": schedule, "time_zone": self.time_zone }),
        );
        let triggers: Vec<_> = changes.chain(sign_ups).chain(times).collect();
        if !triggers.is_empty() {
            change.insert("triggers".to_owned(), triggers.into());
        }
        Ok(change)
    }

    fn variables(&self, output: CommandOutput) -> anyhow::Result<Map<String, Value>> {
        let read = |file: &Path| read_variables(file, output);
        let mut env = self.env_file.as_deref().map(read).transpose()?.unwrap_or_default();
        for pair in &self.env {
            let Some((name, value)) = pair.split_once('=') else {
                // Not with the line itself, which may be a secret.
                return Err(
                    UserError::usage("invalid environment variable: expected NAME=VALUE").into()
                );
            };
            env.insert(name.trim().to_owned(), unquoted(value).into());
        }
        Ok(env)
    }
}

/// The variables of a `.env` file that a function can have.
pub(super) fn read_variables(
    path: &Path,
    output: CommandOutput,
) -> Result<Map<String, Value>, UserError> {
    let file = EnvFile::read(path)?;
    for warning in &file.warnings {
        output.note(format!("warning: {warning}; single quotes make a value literal"));
    }
    let mut env = Map::new();
    for (name, value) in file.variables {
        if name.starts_with("SUPABASE_") {
            output.note(format!("warning: skipping {name}: the prefix SUPABASE_ is reserved"));
        } else {
            env.insert(name, value.into());
        }
    }
    Ok(env)
}

/// A value as shells write it.
fn unquoted(value: &str) -> &str {
    let value = value.trim();
    let inner = |quote: char| value.strip_prefix(quote)?.strip_suffix(quote);
    inner('"').or_else(|| inner('\'')).unwrap_or(value)
}

#[cfg(test)]
mod tests {
    use clap::{Args, FromArgMatches};

    use super::*;
    use crate::shared::output::OutputFormat;

    #[test]
    fn function_flags_become_settings() {
        let command = DeployCommand::augment_args(clap::Command::new("deploy"));
        let check = |flags: &[&str]| {
            let given = [&["deploy", "a.js"], flags].concat();
            let command =
                DeployCommand::from_arg_matches(&command.clone().get_matches_from(given)).unwrap();
            Value::Object(command.settings.change(CommandOutput::new(OutputFormat::Json)).unwrap())
        };
        assert_eq!(check(&[]), json!({}));
        assert_eq!(
            check(&["--access=public", "--env=A='b c'"]),
            json!({"access": "public", "env": {"A": "b c"}})
        );
        assert_eq!(check(&["--access=editor,admin"]), json!({"access": ["editor", "admin"]}));
        let triggers = json!([
            {"kind": "database", "collection": "orders", "events": ["insert"]},
            {"kind": "signup"},
            {"kind": "cron", "schedule": "0 3 * * *", "time_zone": "Europe/Oslo"},
        ]);
        let flags = [
            "--on-change=orders:insert",
            "--on-sign-up",
            "--schedule=0 3 * * *",
            "--time-zone=Europe/Oslo",
        ];
        assert_eq!(check(&flags), json!({ "triggers": triggers }));
    }
}
