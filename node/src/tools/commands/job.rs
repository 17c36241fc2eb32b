//! `aerodb job schedule | list | cancel`.

use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::items;
use crate::shared::client::{ApiRequest, ConnectArgs, segment};
use crate::shared::output::{Align, CommandOutput, TextTable, cell};
use crate::shared::units;

const JOBS: &str = "/admin/jobs";

/// Commands for delayed jobs.
#[derive(Debug, Subcommand)]
pub(crate) enum JobCommand {
    /// Invoke a function or webhook later
    #[command(after_help = r#"Examples:
  aerodb job schedule remind --in 1h --payload '{"order":17}' --key order-17
  aerodb job schedule webhook.billing --at 2030-01-31T09:00:00Z"#)]
    Schedule {
        #[command(flatten)]
        job: NewJobArgs,
        #[command(flatten)]
        connect: ConnectArgs,
    },
    /// List the jobs that have not started, earliest first
    List {
        /// Show only the jobs of this function, or of webhook.NAME
        #[arg(long, value_name = "NAME")]
        target: Option<String>,
        /// Maximum number of jobs, up to 1000
        #[arg(long, value_name = "N", default_value_t = 100)]
        limit: u32,
        /// Continue after an earlier page
        #[arg(long, value_name = "CURSOR")]
        cursor: Option<String>,
        #[command(flatten)]
        connect: ConnectArgs,
    },
    /// Cancel a job that has not started
    Cancel {
        /// Function name, or webhook.NAME
        target: String,
        /// The job's key
        #[arg(value_name = "KEY")]
        job_key: String,
        #[command(flatten)]
        connect: ConnectArgs,
    },
}

/// The fields of a job.
#[derive(Debug, Args)]
pub(crate) struct NewJobArgs {
    /// Function name, or webhook.NAME
    target: String,
    /// Run after this delay, such as 30s, 1h or 7d [default: now]
    #[arg(long = "in", value_name = "TIME", value_parser = units::parse_duration)]
    delay: Option<Duration>,
    /// Run at this time, such as 2030-01-31T09:00:00Z
    #[arg(long, value_name = "TIMESTAMP", conflicts_with = "delay")]
    at: Option<String>,
    /// JSON body that the target receives
    #[arg(long, value_name = "JSON", default_value = "{}", value_parser = parse_payload)]
    payload: Value,
    /// Identifies the job; a pending job with this key is kept [default: generated]
    #[arg(long = "key", value_name = "KEY")]
    job_key: Option<String>,
    /// Overwrite a pending job with this key
    #[arg(long, requires = "job_key")]
    replace: bool,
}

fn parse_payload(text: &str) -> Result<Value, String> {
    serde_json::from_str(text).map_err(|error| format!("invalid JSON: {error}"))
}

impl NewJobArgs {
    fn to_json(&self) -> Value {
        json!({
            "target": self.target,
            "payload": self.payload,
            "run_at": self.at,
            "delay_seconds": self.delay.map(|delay| delay.as_secs_f64()),
            "key": self.job_key,
            "replace": self.replace,
        })
    }
}

/// Runs the command.
pub(crate) async fn run(command: JobCommand, output: CommandOutput) -> anyhow::Result<()> {
    match command {
        JobCommand::Schedule { job, connect } => {
            let request = ApiRequest::post(JOBS).json(&job.to_json())?;
            let stored: Value = connect.client()?.send(&request).await?.json()?;
            let (key, run_at) = (cell(stored.get("key")), cell(stored.get("run_at")));
            Ok(output.result(&stored, || format!("job {key} is due at {run_at}"))?)
        }
        JobCommand::List { target, limit, cursor, connect } => {
            let request = ApiRequest::get(JOBS).query("limit", limit.to_string());
            let request = request.maybe_query("target", target).maybe_query("cursor", cursor);
            let page: Value = connect.client()?.send(&request).await?.json()?;
            output.result(&page, || render_jobs(items(&page, "items")))?;
            if let Some(cursor) = page["next_cursor"].as_str() {
                output.hint(format!("more jobs are pending: repeat with --cursor {cursor}"));
            }
            Ok(())
        }
        JobCommand::Cancel { target, job_key, connect } => {
            let path = format!("{JOBS}/{}/{}", segment(&target), segment(&job_key));
            connect.client()?.send(&ApiRequest::delete(path)).await?;
            let result = json!({ "target": target, "key": job_key, "cancelled": true });
            Ok(output.result(&result, || format!("cancelled job {job_key}"))?)
        }
    }
}

fn render_jobs(jobs: &[Value]) -> String {
    let columns = ["run_at", "target", "key", "payload"];
    let mut table = TextTable::new(columns.map(|name| (name, Align::Left)));
    for job in jobs {
        table.row(columns.map(|name| cell(job.get(name))));
    }
    table.to_string()
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct JobCommandLine {
        #[command(flatten)]
        job: NewJobArgs,
    }

    fn parse(flags: &str) -> Option<Value> {
        let line = format!("x remind {flags}");
        JobCommandLine::try_parse_from(line.split_whitespace()).ok().map(|it| it.job.to_json())
    }

    #[test]
    fn job_flags_become_a_request() {
        let expected = json!({
            "target": "remind", "payload": { "n": 1 }, "run_at": null, "delay_seconds": 3600.0,
            "key": "k", "replace": true,
        });
        assert_eq!(parse(r#"--in 1h --payload {"n":1} --key k --replace"#), Some(expected));
        for flags in ["--in 1h --at 2030-01-31T09:00:00Z", "--payload {", "--replace"] {
            assert_eq!(parse(flags), None, "{flags}");
        }
    }
}
