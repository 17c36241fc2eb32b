//! `aerodb db dump`: downloads the cluster as a script for `psql`.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use serde_json::json;

use crate::shared::client::{ApiRequest, ConnectArgs};
use crate::shared::exit::UserError;
use crate::shared::output::{CommandOutput, data_output};

/// The end of a dump that is kept in memory. It is larger than the list of omissions.
const TAIL_BYTES_MAX: usize = 1 << 20;
/// How long a node may send nothing.
const SILENCE_MAX: Duration = Duration::from_secs(120);

/// The flags of `aerodb db dump`.
#[derive(Debug, Args)]
#[command(after_help = "Example:
  aerodb db dump --file dump.sql
  psql postgres://postgres@localhost/app --file dump.sql

The dump contains password hashes, so it needs the service key or an owner's token.")]
pub(crate) struct DumpCommand {
    /// File to write, which only its owner can read [default: standard output]
    #[arg(long, short, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Omit the rows, users and sequence values
    #[arg(long)]
    schema_only: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

pub(super) async fn dump_database(
    command: DumpCommand,
    output: CommandOutput,
) -> anyhow::Result<()> {
    let Some(path) = &command.file else {
        let omissions = download_dump(&command, &mut data_output()).await?;
        omissions.iter().for_each(|omission| output.note(format!("omitted: {omission}")));
        return Ok(());
    };
    let unwritable = || format!("cannot write {}", path.display());
    if path.exists() && !path.is_file() {
        let error = UserError::usage(unwritable()).why("it is not a regular file");
        return Err(error.remedy("name a file, or omit --file to write to standard output").into());
    }
    // An earlier dump stays until the new one is complete.
    let directory = path.parent().filter(|it| *it != Path::new("")).unwrap_or(Path::new("."));
    let mut file = tempfile::NamedTempFile::new_in(directory).with_context(unwritable)?;
    let omissions = download_dump(&command, &mut file).await?;
    file.as_file().sync_all().with_context(unwritable)?;
    file.persist(path).with_context(unwritable)?;
    omissions.iter().for_each(|omission| output.hint(format!("omitted: {omission}")));
    let result = json!({ "file": path.to_string_lossy(), "omitted": omissions });
    Ok(output.result(&result, || format!("wrote {}", path.display()))?)
}

/// Returns what the dump omits.
async fn download_dump(command: &DumpCommand, to: &mut impl Write) -> anyhow::Result<Vec<String>> {
    let request = ApiRequest::get("/admin/backups/dump")
        .maybe_query("schema_only", command.schema_only.then_some("true"));
    let mut response = command.connect.client()?.open(&request, None).await?;
    let mut tail = Vec::new();
    while let Ok(Ok(Some(chunk))) = tokio::time::timeout(SILENCE_MAX, response.chunk()).await {
        to.write_all(&chunk).context("cannot write the dump")?;
        tail.extend_from_slice(&chunk);
        if tail.len() > 2 * TAIL_BYTES_MAX {
            tail.drain(..tail.len() - TAIL_BYTES_MAX);
        }
    }
    to.flush().context("cannot write the dump")?;
    let incomplete = || {
        UserError::failed("the dump is incomplete")
            .why("the response ended early; the node logs the cause as `dump aborted`")
            .remedy("run the command again")
    };
    Ok(read_omissions(&String::from_utf8_lossy(&tail)).ok_or_else(incomplete)?)
}

/// `None` unless `tail` is the end of a complete dump.
fn read_omissions(tail: &str) -> Option<Vec<String>> {
    let (_, trailer) = tail.strip_suffix("-- End of the dump.\n")?.rsplit_once("\ncommit;\n")?;
    trailer.lines().map(|line| line.strip_prefix("-- Omitted: ").map(str::to_owned)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_dump_has_omissions() {
        let dump = "\\.\n\ncommit;\n-- Omitted: a\n-- Omitted: b\n-- End of the dump.\n";
        assert_eq!(read_omissions(dump).unwrap(), ["a", "b"]);
        assert!((0..dump.len()).all(|end| read_omissions(&dump[..end]).is_none()));
    }
}
