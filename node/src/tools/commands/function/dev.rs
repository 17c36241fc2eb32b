//! `aerodb function dev`: deploys a function on each save, and prints what it prints.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use clap::Args;

use super::deploy::{FunctionSettingsArgs, deploy};
use super::logs::FunctionLogTail;
use super::source::SourceFile;
use crate::shared::client::{ClusterClient, ConnectArgs};
use crate::shared::output::CommandOutput;

/// How often files are looked at, and lines asked for.
const LOOK: Duration = Duration::from_millis(300);

/// The function to work on.
#[derive(Debug, Args)]
#[command(after_help = "Example:
  aerodb dev &
  aerodb function dev hello.ts --env GREETING=Hello")]
pub(crate) struct FunctionDevCommand {
    /// JavaScript or TypeScript file, or directory that contains index.ts
    file: PathBuf,
    #[command(flatten)]
    settings: FunctionSettingsArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Goes on until Ctrl-C. Faults in the source are printed, and the next save is tried again.
pub(super) async fn run(command: FunctionDevCommand, output: CommandOutput) -> anyhow::Result<()> {
    let file = SourceFile::find(&command.file)?;
    let name = command.settings.name(&file);
    let client = command.connect.query_client(Some(super::deploy::TIME))?;
    let mut tail = FunctionLogTail::since(&name, jiff::Timestamp::now().to_string());
    let (mut files, mut is_deployed) = (vec![file.path.clone()], false);
    loop {
        let mut seen = times(&files);
        match renew(&file, &command.settings, &client, output, &mut files).await {
            Ok(()) => is_deployed = true,
            Err(error) => output.note(format!("error: {error:#}")),
        }
        for (path, time) in times(&files) {
            // A file that was saved while it was deployed is deployed again.
            seen.entry(path).or_insert(time);
        }
        while times(&files) == seen {
            if is_deployed && let Err(error) = tail.print(&client, output).await {
                output.note(format!("error: {error:#}"));
            }
            tokio::time::sleep(LOOK).await;
        }
    }
}

async fn renew(
    file: &SourceFile,
    settings: &FunctionSettingsArgs,
    client: &ClusterClient,
    output: CommandOutput,
    files: &mut Vec<PathBuf>,
) -> anyhow::Result<()> {
    let built = file.build().await?;
    // Files that it was made of before stay: one of them may come back.
    files.extend(
        built.files.iter().filter(|file| !files.contains(file)).cloned().collect::<Vec<_>>(),
    );
    let (name, deployed) = deploy(file, built, settings, client, output).await?;
    let url = client.urls().first().map(String::as_str).unwrap_or_default();
    output.hint(format!("version {} of {name}: {url}/functions/v1/{name}", deployed["version"]));
    Ok(())
}

pub(super) fn times(files: &[PathBuf]) -> HashMap<PathBuf, Option<SystemTime>> {
    let time = |path: &Path| path.metadata().and_then(|metadata| metadata.modified()).ok();
    files.iter().map(|path| (path.clone(), time(path))).collect()
}
