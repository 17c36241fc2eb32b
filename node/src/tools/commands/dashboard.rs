//! `aerodb dashboard`: a link that signs in.

use clap::Args;
use serde_json::json;

use crate::shared::client::ConnectArgs;
use crate::shared::dashboard::link;
use crate::shared::output::CommandOutput;

/// Arguments of `aerodb dashboard`.
#[derive(Debug, Args)]
pub(crate) struct DashboardCommand {
    /// Dashboard page to open, such as documents/cities
    #[arg(default_value = "")]
    page: String,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Prints the link.
pub(crate) async fn run(command: DashboardCommand, output: CommandOutput) -> anyhow::Result<()> {
    let link = link(&command.connect.client()?, &command.page).await?;
    output.result(&json!({"link": link}), || link.clone())?;
    output.hint("this link grants full access, works once and expires in ten minutes");
    Ok(())
}
