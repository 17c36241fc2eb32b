//! `aerodb function invoke`: calls a function and prints its answer as it comes.

use std::io::Write;
use std::time::Duration;

use clap::Args;
use reqwest::Response;
use serde_json::Value;

use crate::shared::client::{ApiRequest, ConnectArgs, Problem};
use crate::shared::exit::UserError;
use crate::shared::output::{CommandOutput, data_output};

/// The longest that a function may run.
const CALL_TIME: Duration = Duration::from_secs(900);

/// The call to make.
#[derive(Debug, Args)]
pub(crate) struct InvokeCommand {
    /// Function name, optionally followed by a path, such as hello/there
    name: String,
    /// Request body: text, JSON, or @FILE [default: none]
    #[arg(long, short)]
    data: Option<String>,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Calls the function once. Its answer goes to standard output whatever the status is.
pub(super) async fn run(command: InvokeCommand, output: CommandOutput) -> anyhow::Result<()> {
    let data = match command.data {
        Some(data) => match data.strip_prefix('@') {
            Some(file) => std::fs::read(file)?,
            None => data.into_bytes(),
        },
        None => Vec::new(),
    };
    let mut call = ApiRequest::post(format!("/functions/v1/{}", command.name));
    if !data.is_empty() {
        call = match serde_json::from_slice::<Value>(&data) {
            Ok(_) => call.raw_json(data),
            Err(_) => call.body(data).header("content-type", "text/plain; charset=utf-8"),
        };
    }
    let answer = command.connect.query_client(Some(CALL_TIME))?.exchange(&call).await?;
    let header = |name: &str| {
        answer.headers().get(name).and_then(|value| value.to_str().ok()).map(str::to_owned)
    };
    let (status, request_id) = (answer.status(), header("x-request-id"));
    if header("x-relay-error").is_some() {
        let body = answer.bytes().await?;
        return Err(crate::shared::client::Error::Problem(
            Problem::from_answer(status.as_u16(), request_id, &body).into(),
        )
        .into());
    }
    print(answer, output).await?;
    match status.is_success() || status.is_redirection() {
        true => Ok(()),
        false => {
            let name = command.name.split('/').next().unwrap_or_default();
            let only = request_id.map(|id| format!(" --request-id {id}")).unwrap_or_default();
            Err(UserError::failed(format!("{name} returned {status}"))
                .remedy(format!("check the function's logs: aerodb function logs {name}{only}"))
                .into())
        }
    }
}

async fn print(mut answer: Response, output: CommandOutput) -> anyhow::Result<()> {
    let (mut stdout, mut last) = (data_output(), b'\n');
    while let Some(part) = answer.chunk().await? {
        stdout.write_all(&part)?;
        stdout.flush()?;
        last = part.last().copied().unwrap_or(last);
    }
    drop(stdout);
    // The prompt begins a line of its own.
    if last != b'\n' {
        output.line("")?;
    }
    Ok(())
}
