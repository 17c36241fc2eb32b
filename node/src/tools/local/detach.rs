//! `aerodb start --detach`: runs the same command in the background, and relays its messages until
//! the project is applied.

use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::process::Stdio;

use tokio::process::Command;

use super::control::{POLL_INTERVAL, read_start_outcome};
use super::session::create_state_directory;
use super::status::print_status;
use crate::shared::exit::UserError;
use crate::shared::os;
use crate::shared::output::CommandOutput;

const LOG_FILE: &str = "start.log";

pub(super) async fn start_detached(directory: &Path, output: CommandOutput) -> anyhow::Result<()> {
    let state = create_state_directory(directory)?;
    if let Some(running) = state.read_running() {
        output.note("The project is already running.");
        return print_status(&running, output).await;
    }
    let log = state.path().join(LOG_FILE);
    let mut command = Command::new(os::find_installed_binary());
    command.args(std::env::args_os().skip(1).filter(|argument| argument != "--detach"));
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(File::create(&log)?);
    os::leave_terminal(&mut command);
    let (mut child, mut messages) = (command.spawn()?, File::open(&log)?);
    let pid = child.id().unwrap_or_default();
    let outcome = loop {
        let (outcome, exit) = (read_start_outcome(&state, pid), child.try_wait()?);
        let mut bytes = Vec::new();
        messages.read_to_end(&mut bytes)?;
        output.prompt(&String::from_utf8_lossy(&bytes))?;
        if outcome.is_some() || exit.is_some() {
            break outcome.filter(|_| exit.is_none());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    };
    if let Some(running) = state.read_running()
        && outcome.as_ref().is_some_and(|outcome| outcome.error.is_none())
    {
        print_status(&running, output).await?;
        output.hint(format!("Messages go to {}. Stop it with `aerodb stop`.", log.display()));
        return Ok(());
    }
    if outcome.is_some() {
        os::terminate(pid);
        child.wait().await?;
    }
    Err(UserError::failed("the project did not start").into())
}
