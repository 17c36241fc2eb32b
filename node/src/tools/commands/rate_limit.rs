//! `aerodb rate-limit list | set | delete`.

use clap::{ArgGroup, Args, Subcommand};
use serde_json::{Value, json};

use crate::shared::client::{ApiRequest, ConnectArgs, segment};
use crate::shared::output::{Align, CommandOutput, TextTable, cell};
use crate::shared::units;

const RULES: &str = "/admin/rate-limits";

/// Commands for rate limit rules.
#[derive(Debug, Subcommand)]
pub(crate) enum RateLimitCommand {
    /// List all rules
    List {
        #[command(flatten)]
        connect: ConnectArgs,
    },
    /// Create or replace a rule
    #[command(after_help = "Examples:
  aerodb rate-limit set comments --collection comments --operation insert --requests 10 --period 1m
  aerodb rate-limit set guests --bucket '*' --caller anonymous --per ip --requests 100 --period 10s")]
    Set {
        /// Rule name
        name: String,
        #[command(flatten)]
        rule: RateLimitRuleArgs,
        #[command(flatten)]
        connect: ConnectArgs,
    },
    /// Delete a rule
    Delete {
        /// Rule name
        name: String,
        #[command(flatten)]
        connect: ConnectArgs,
    },
}

/// The fields of a rule.
#[derive(Debug, Args)]
#[command(group(
    ArgGroup::new("target").required(true).args(["collection", "rpc", "function", "bucket"])
))]
pub(crate) struct RateLimitRuleArgs {
    /// Limit requests to this collection; * for all
    #[arg(long, value_name = "NAME")]
    collection: Option<String>,
    /// Limit calls of this stored query or function; * for all
    #[arg(long, value_name = "NAME")]
    rpc: Option<String>,
    /// Limit calls of this function; * for all
    #[arg(long, value_name = "NAME")]
    function: Option<String>,
    /// Limit requests to this bucket; * for all
    #[arg(long, value_name = "NAME")]
    bucket: Option<String>,
    /// Operation to count, for collections and buckets (repeatable) [default: all]
    #[arg(long = "operation", value_name = "NAME", value_parser = ["select", "insert", "update", "delete"])]
    operations: Vec<String>,
    /// Callers that the rule applies to (repeatable) [default: all except service keys]
    #[arg(long = "caller", value_name = "KIND", value_parser = ["anonymous", "user", "scoped_key", "service_key"])]
    callers: Vec<String>,
    /// How to group requests when counting them toward the limit
    #[arg(long, value_name = "KEY", default_value = "user", value_parser = ["user", "api_key", "ip"])]
    per: String,
    /// Requests allowed per period, on each node
    #[arg(long, value_name = "N")]
    requests: u32,
    /// Length of the period, such as 10s or 1h
    #[arg(long, value_name = "TIME", value_parser = units::parse_seconds)]
    period: u64,
}

impl RateLimitRuleArgs {
    fn to_json(&self) -> Value {
        let mut rule = json!({
            "operations": self.operations,
            "callers": self.callers,
            "per": self.per,
            "requests": self.requests,
            "period_seconds": self.period,
        });
        for (kind, target) in [
            ("collection", &self.collection),
            ("rpc", &self.rpc),
            ("function", &self.function),
            ("bucket", &self.bucket),
        ] {
            if let Some(target) = target {
                rule["kind"] = kind.into();
                rule["target"] = target.as_str().into();
            }
        }
        rule
    }
}

/// Runs the command.
pub(crate) async fn run(command: RateLimitCommand, output: CommandOutput) -> anyhow::Result<()> {
    match command {
        RateLimitCommand::List { connect } => {
            let list: Value = connect.client()?.send(&ApiRequest::get(RULES)).await?.json()?;
            Ok(output.result(&list, || render_rules(&list["rules"]))?)
        }
        RateLimitCommand::Set { name, rule, connect } => {
            let request = ApiRequest::put(rule_path(&name)).json(&rule.to_json())?;
            let stored: Value = connect.client()?.send(&request).await?.json()?;
            Ok(output.result(&stored, || format!("set rate limit {name}"))?)
        }
        RateLimitCommand::Delete { name, connect } => {
            connect.client()?.send(&ApiRequest::delete(rule_path(&name))).await?;
            let result = json!({ "name": name, "deleted": true });
            Ok(output.result(&result, || format!("deleted rate limit {name}"))?)
        }
    }
}

fn rule_path(name: &str) -> String {
    format!("{RULES}/{}", segment(name))
}

fn render_rules(rules: &Value) -> String {
    let columns = ["name", "kind", "target", "operations", "callers", "per", "limit"];
    let mut table = TextTable::new(columns.map(|name| (name, Align::Left)));
    for (name, rule) in rules.as_object().into_iter().flatten() {
        table.row([
            name.clone(),
            cell(rule.get("kind")),
            cell(rule.get("target")),
            join_words(&rule["operations"], "all"),
            join_words(&rule["callers"], "all except service_key"),
            cell(rule.get("per")),
            format!("{} per {} s", rule["requests"], rule["period_seconds"]),
        ]);
    }
    table.to_string()
}

fn join_words(list: &Value, if_empty: &str) -> String {
    let words: Vec<&str> =
        list.as_array().into_iter().flatten().filter_map(Value::as_str).collect();
    if words.is_empty() { if_empty.to_owned() } else { words.join(", ") }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct RuleCommandLine {
        #[command(flatten)]
        rule: RateLimitRuleArgs,
    }

    fn parse(flags: &str) -> Option<Value> {
        let line = format!("x --requests 10 --period 1m {flags}");
        RuleCommandLine::try_parse_from(line.split_whitespace()).ok().map(|it| it.rule.to_json())
    }

    #[test]
    fn rate_limit_flags_become_a_rule_with_exactly_one_target() {
        let rule = parse("--bucket photos --operation insert --per ip").unwrap();
        let expected = json!({
            "kind": "bucket", "target": "photos", "operations": ["insert"], "callers": [],
            "per": "ip", "requests": 10, "period_seconds": 60,
        });
        assert_eq!(rule, expected);
        let table = render_rules(&json!({ "uploads": rule }));
        assert!(table.contains("uploads") && table.contains("10 per 60 s"), "{table}");
        for flags in ["", "--bucket a --rpc b", "--rpc a --per session"] {
            assert_eq!(parse(flags), None, "{flags}");
        }
    }
}
