//! `aerodb status`: the URLs and keys of the running project, under the Supabase CLI's names.

use std::collections::BTreeMap;

use clap::Args;

use super::ProjectLocationArgs;
use crate::shared::client::{ClusterClient, Options};
use crate::shared::dashboard;
use crate::shared::exit::UserError;
use crate::shared::local_node::{RunningProject, StateDirectory};
use crate::shared::output::CommandOutput;
use crate::shared::secret::Secret;
use crate::tools::commands::project::TIME;

/// The dashboard's page with the captured emails.
const INBOX_PAGE: &str = "sign-in?tab=kept";

/// Arguments of `aerodb status`.
#[derive(Debug, Args)]
pub(crate) struct StatusCommand {
    #[command(flatten)]
    location: ProjectLocationArgs,
    /// Rename a variable of -o env or -o json, as in api.url=NEXT_PUBLIC_SUPABASE_URL (repeatable)
    #[arg(long, value_name = "KEY=NAME", value_delimiter = ',')]
    override_name: Vec<String>,
}

pub(crate) async fn status(command: StatusCommand, output: CommandOutput) -> anyhow::Result<()> {
    let running =
        StateDirectory::of(&command.location.find()?).read_running().ok_or_else(|| {
            UserError::unavailable("the project is not running").remedy("run `aerodb start`")
        })?;
    let variables = list_variables(&running, &command.override_name)?;
    if output.is_env() {
        let quote = |value: &str| value.replace('\\', "\\\\").replace('"', "\\\"");
        let lines = variables.iter().map(|(name, value)| format!("{name}=\"{}\"", quote(value)));
        return Ok(output.line(lines.collect::<Vec<_>>().join("\n"))?);
    }
    if output.is_json() {
        return Ok(output.json(&variables)?);
    }
    print_status(&running, output).await
}

fn list_variables(
    RunningProject { url, database_url, keys, .. }: &RunningProject,
    renames: &[String],
) -> Result<BTreeMap<String, String>, UserError> {
    let mut variables = [
        ("api.url", "API_URL", url.clone()),
        ("api.rest_url", "REST_URL", format!("{url}/rest/v1")),
        ("api.functions_url", "FUNCTIONS_URL", format!("{url}/functions/v1")),
        ("db.url", "DB_URL", database_url.clone()),
        ("studio.url", "STUDIO_URL", format!("{url}/_/")),
        ("inbox.url", "INBOX_URL", format!("{url}/_/{INBOX_PAGE}")),
        ("auth.publishable_key", "PUBLISHABLE_KEY", keys.publishable_key.clone()),
        ("auth.secret_key", "SECRET_KEY", keys.secret_key.clone()),
        ("auth.anon_key", "ANON_KEY", keys.anon_key.clone()),
        ("auth.service_role_key", "SERVICE_ROLE_KEY", keys.service_role_key.clone()),
    ];
    let known = variables.iter().map(|(key, ..)| *key).collect::<Vec<_>>().join(", ");
    for rename in renames {
        let (key, name) = rename.split_once('=').unwrap_or_default();
        let found = variables.iter_mut().find(|it| it.0 == key && !name.is_empty());
        let variable = found.ok_or_else(|| {
            UserError::usage(format!("invalid --override-name {rename:?}"))
                .why(format!("expected KEY=NAME, where KEY is one of {known}"))
        })?;
        variable.1 = name;
    }
    Ok(variables.into_iter().map(|(_, name, value)| (name.to_owned(), value)).collect())
}

/// Prints the URLs and keys. The links to the dashboard sign in once.
pub(super) async fn print_status(
    running: &RunningProject,
    output: CommandOutput,
) -> anyhow::Result<()> {
    if output.is_json() {
        return Ok(output.json(&list_variables(running, &[])?)?);
    }
    let RunningProject { url, database_url, service_key, keys } = running;
    let options = Options::plain(vec![url.clone()], Some(Secret::new(service_key)), TIME);
    let client = ClusterClient::new(options)?;
    let rows = [
        ("API", url),
        ("DB_URL", database_url),
        ("dashboard", &dashboard::link(&client, "").await?),
        ("email inbox", &dashboard::link(&client, INBOX_PAGE).await?),
        ("publishable key", &keys.publishable_key),
        ("secret key", &keys.secret_key),
    ];
    let rows: String = rows.map(|(name, value)| format!("  {name:<17}{value}\n")).concat();
    Ok(output.line(format!("\nAeroDB is running.\n\n{rows}"))?)
}
