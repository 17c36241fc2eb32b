//! `aerodb cluster settings`: what a node runs with, and changes at runtime.

use std::collections::BTreeMap;

use clap::Args;
use serde_json::Value;

use super::items;
use crate::shared::client::{ApiRequest, ConnectArgs};
use crate::shared::exit::UserError;
use crate::shared::output::{Align, CommandOutput, TextTable, cell};

/// The node, and what is to change there.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  aerodb cluster settings 2
  aerodb cluster settings 2 --set query_ms_max=60000
  aerodb cluster settings 2 --set query_ms_max=60000 --persist
  aerodb cluster settings 2 --set query_ms_max=        restore the startup value")]
pub(crate) struct SettingsCommand {
    /// The node ID
    #[arg(value_name = "NODE")]
    id: u64,
    /// Change a setting until the node restarts; an empty value restores the startup value
    /// (repeatable)
    #[arg(long, value_name = "NAME=VALUE")]
    set: Vec<String>,
    /// Keep the changes across restarts; an empty value removes a persisted value
    #[arg(long, requires = "set")]
    persist: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Makes the changes and shows all settings.
pub(crate) async fn run(command: SettingsCommand, output: CommandOutput) -> anyhow::Result<()> {
    let query = if command.persist { "?persist=true" } else { "" };
    let path = format!("/admin/nodes/{}/settings{query}", command.id);
    let request = match command.set.is_empty() {
        true => ApiRequest::get(path),
        false => ApiRequest::patch(path).json(&changes(&command.set)?)?,
    };
    let found: Value = command.connect.client()?.send(&request).await?.json()?;
    Ok(output.result(&found, || render(items(&found, "settings")))?)
}

fn changes(pairs: &[String]) -> Result<BTreeMap<&str, Option<&str>>, UserError> {
    let mut changes = BTreeMap::new();
    for pair in pairs {
        let Some((name, value)) = pair.split_once('=') else {
            return Err(UserError::usage(format!("invalid --set value '{pair}'"))
                .remedy("use NAME=VALUE, such as query_ms_max=60000"));
        };
        changes.insert(name, Some(value).filter(|value| !value.is_empty()));
    }
    Ok(changes)
}

fn render(settings: &[Value]) -> String {
    let columns = ["name", "value", "default", "source", "changes at"];
    let mut table = TextTable::new(columns.map(|name| (name, Align::Left)));
    for setting in settings {
        let value = match (setting["is_secret"] == true, setting["is_set"] == true) {
            (true, true) => "(set, hidden)".to_owned(),
            _ => with_unit(setting, "value"),
        };
        let source = match setting["source"].as_str() {
            Some("environment") => cell(setting.get("variable")),
            _ => cell(setting.get("source")),
        };
        let changes_at = if setting["is_changeable"] == true { "any time" } else { "restart" };
        let default = with_unit(setting, "default");
        table.row([cell(setting.get("name")), value, default, source, changes_at.to_owned()]);
    }
    table.to_string()
}

fn with_unit(setting: &Value, field: &str) -> String {
    match (setting[field].as_str(), setting["unit"].as_str()) {
        (Some(value), Some(unit)) => format!("{value} {unit}"),
        (value, _) => value.unwrap_or_default().to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn settings_are_a_table_without_secrets() {
        let text = render(&[
            json!({"name": "query_ms_max", "value": "5", "unit": "ms", "default": "30000",
                "source": "environment", "variable": "AERODB_LIMITS", "is_changeable": true}),
            json!({"name": "service-key", "value": null, "is_secret": true, "is_set": true,
                "source": "file"}),
        ]);
        for word in ["5 ms", "30000 ms", "AERODB_LIMITS", "any time", "(set, hidden)", "restart"] {
            assert!(text.contains(word), "'{word}' is missing in: {text}");
        }
    }

    #[test]
    fn changes_are_pairs_and_an_empty_value_takes_one_back() {
        let pairs = ["log=info,aerodb_raft=debug".to_owned(), "query_ms_max=".to_owned()];
        let expected = [("log", Some("info,aerodb_raft=debug")), ("query_ms_max", None)];
        assert_eq!(changes(&pairs).unwrap(), BTreeMap::from(expected));
        assert!(changes(&["query_ms_max".to_owned()]).is_err());
    }
}
