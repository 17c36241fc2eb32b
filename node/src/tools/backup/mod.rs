//! `aerodb backup`: the whole state of a cluster as one file, and back. The file's format is in
//! `api/support/backup-format`. [`target`] has the backups that a cluster makes by itself.

mod create;
mod download;
mod file;
mod files;
mod fork_data;
mod keys;
pub(super) mod owner;
mod recover;
mod restore;
mod schedule;
mod target;
mod unpack;
mod vault_check;
mod verify;

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};

use crate::shared::client::ConnectArgs;
use crate::shared::exit::UserError;
use crate::shared::output::CommandOutput;
pub(crate) use create::download_for_fork;
pub(crate) use fork_data::restore_fork;
pub(crate) use recover::{RecoverCommand, recover, release};
pub(crate) use target::prove;
use target::{RestorePoint, TargetArgs};
use vault_check::VaultKeyArgs;

/// Back a cluster up, and restore it.
#[derive(Debug, Subcommand)]
pub(crate) enum BackupCommand {
    /// Back up the whole cluster to a file without blocking writes
    Create(BackupCreateCommand),
    /// Verify a backup's checksums and test-restore it into a temporary directory
    Verify(VerifyCommand),
    /// Restore a backup into a data directory. A node started on it forms a single-node cluster
    /// that other nodes can join
    Restore(Box<RestoreCommand>),
    /// Show a backup's metadata without reading the whole file
    Info {
        /// Backup file
        file: PathBuf,
    },
    /// List the backups in a directory or backup destination, newest first
    List {
        /// Directory that contains files written by `aerodb backup create`
        #[arg(value_name = "DIR", required_unless_present = "from", conflicts_with = "from")]
        folder: Option<PathBuf>,
        #[command(flatten)]
        target: TargetArgs,
    },
    /// Configure, inspect or disable scheduled backups
    Schedule(schedule::ScheduleCommand),
    /// Start the next scheduled backup now
    Now(schedule::NowCommand),
    /// Delete backup files, or a scheduled backup
    Delete {
        /// Backup files to delete. The command fails if a file is not a backup
        #[arg(required_unless_present = "id", conflicts_with = "id")]
        files: Vec<PathBuf>,
        /// ID of a scheduled backup, as listed by `aerodb backup schedule`. The latest verified
        /// backup and those needed for point-in-time recovery cannot be deleted
        #[arg(long, value_name = "ID")]
        id: Option<u64>,
        #[command(flatten)]
        connect: ConnectArgs,
    },
    /// Generate a key pair for encrypted backups, compatible with age-keygen
    Key {
        /// Output file for the secret key; the public key is written to FILE.pub
        file: PathBuf,
    },
}

/// Arguments of `aerodb backup create`.
#[derive(Debug, Args)]
pub(crate) struct BackupCreateCommand {
    /// Output file, a directory (for a timestamped file name), or - for standard output. The file
    /// appears only when the backup is complete; rerun the command to resume an interrupted backup
    file: PathBuf,
    /// Encrypt to this age public key (age1…), or to the keys in this file. Any one recipient can
    /// decrypt the backup
    #[arg(long, value_name = "KEY", env = "AERODB_BACKUP_RECIPIENT", value_delimiter = ',')]
    recipient: Vec<String>,
    /// Number of this cluster's backups to keep in the directory. Older backups are deleted after
    /// the new backup completes
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    keep: Option<u64>,
    /// Back up a node even if it cannot reach a quorum. The backup may lack recent writes
    #[arg(long)]
    stale: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Keys for an encrypted backup.
#[derive(Debug, Args)]
pub(crate) struct KeyArgs {
    /// File that contains the secret key for an encrypted backup
    #[arg(long, value_name = "FILE", env = "AERODB_BACKUP_KEY_FILE")]
    key_file: Option<PathBuf>,
}

/// Arguments of `aerodb backup verify`.
#[derive(Debug, Args)]
pub(crate) struct VerifyCommand {
    /// Backup file
    #[arg(required_unless_present = "from", conflicts_with = "from")]
    file: Option<PathBuf>,
    #[command(flatten)]
    target: TargetArgs,
    /// Verify only the checksums. This requires no disk space and no decryption key
    #[arg(long)]
    checksums: bool,
    /// Directory for the test restore; needs space for the whole backup [default: the system's
    /// temporary directory]
    #[arg(long, value_name = "DIR")]
    scratch: Option<PathBuf>,
    #[command(flatten)]
    key: KeyArgs,
    #[command(flatten)]
    vault_key: VaultKeyArgs,
}

/// Arguments of `aerodb backup restore`.
#[derive(Debug, Args)]
pub(crate) struct RestoreCommand {
    /// Backup file
    #[arg(required_unless_present = "from", conflicts_with = "from")]
    file: Option<PathBuf>,
    #[command(flatten)]
    target: TargetArgs,
    /// Point in time to restore: a timestamp such as 2026-12-20T09:41:00Z, or a revision. With
    /// --into, rows that were added later are removed [default: the latest available]
    #[arg(long, value_name = "TIME|REVISION")]
    at: Option<RestorePoint>,
    /// Data directory to restore into; must be empty or not exist
    #[arg(long, env = "AERODB_DATA_DIR", value_name = "DIR", required_unless_present = "into")]
    data_dir: Option<PathBuf>,
    /// Restore collections into this running cluster instead of creating a data directory
    #[arg(long, value_name = "URL", requires = "collection")]
    into: Option<String>,
    /// Collection to restore. Its documents replace those with the same IDs; other documents are
    /// kept. Repeat the option for collections that reference each other
    #[arg(long, value_name = "NAME", requires = "into")]
    collection: Vec<String>,
    /// Name for the restored collection [default: the original name]
    #[arg(long = "as", value_name = "NAME", requires = "into")]
    name: Option<String>,
    /// Temporary directory used when restoring collections; needs space for the whole backup
    /// [default: the system's temporary directory]
    #[arg(long, value_name = "DIR", requires = "into")]
    scratch: Option<PathBuf>,
    #[command(flatten)]
    key: KeyArgs,
    #[command(flatten)]
    vault_key: VaultKeyArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

impl RestoreCommand {
    fn data_dir(&self) -> Result<&Path, UserError> {
        self.data_dir
            .as_deref()
            .ok_or_else(|| UserError::usage("specify the data directory with --data-dir"))
    }
}

impl BackupCommand {
    /// Refuses options that choose among the backups of a target where a file or folder is named:
    /// they would change nothing.
    fn check_options(&self) -> Result<(), UserError> {
        let (verb, path, target, at) = match self {
            Self::Restore(command) => ("restore", &command.file, &command.target, command.at),
            Self::Verify(command) => ("verify", &command.file, &command.target, None),
            Self::List { folder, target } => ("list", folder, target, None),
            _ => return Ok(()),
        };
        let option = match at {
            Some(_) => "--at",
            None if target.cluster.is_some() => "--cluster",
            None => return Ok(()),
        };
        let Some(path) = path else { return Ok(()) };
        Err(UserError::usage(format!("{option} cannot be used with {}", path.display()))
            .why("this option applies only to scheduled backups (`aerodb backup schedule`)")
            .remedy(format!(
                "omit the option, or specify the backup destination: aerodb backup {verb} \
                 --from DESTINATION {option} …"
            )))
    }
}

/// Does what was asked.
pub(crate) async fn run(command: BackupCommand, output: CommandOutput) -> anyhow::Result<()> {
    command.check_options()?;
    match command {
        BackupCommand::Create(command) => create::run(command, output).await,
        BackupCommand::Verify(command) => match &command.file {
            Some(file) => verify::run(file, &command, output),
            None => target::verify(command, output).await,
        },
        BackupCommand::Restore(command) => match &command.file {
            _ if command.into.is_some() => target::restore_collections(*command, output).await,
            Some(file) => restore::run(file, &command, output),
            None => target::restore(*command, output).await,
        },
        BackupCommand::Info { file } => files::info(&file, output),
        BackupCommand::List { folder: Some(folder), .. } => files::list(&folder, output),
        BackupCommand::List { target, .. } => target::list(&target, output).await,
        BackupCommand::Schedule(command) => schedule::run(command, output).await,
        BackupCommand::Now(command) => schedule::now(&command, output).await,
        BackupCommand::Delete { id: Some(id), connect, .. } => {
            schedule::delete(id, &connect, output).await
        }
        BackupCommand::Delete { files, .. } => files::delete(&files, output),
        BackupCommand::Key { file } => keys::make(&file, output),
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct BackupArgs {
        #[command(subcommand)]
        command: BackupCommand,
    }

    #[test]
    fn options_of_a_target_are_refused_with_a_file() {
        let check = |line: &str| {
            let args = BackupArgs::try_parse_from(format!("backup {line}").split(' '));
            args.unwrap_or_else(|error| panic!("{line}: {error}")).command.check_options()
        };
        for (line, option) in [
            ("restore a.aero --data-dir d --at 7", "--at"),
            ("restore a.aero --into http://127.0.0.1:1 --collection notes --at 7", "--at"),
            ("restore a.aero --data-dir d --cluster c", "--cluster"),
            ("verify a.aero --cluster c", "--cluster"),
            ("list folder --cluster c", "--cluster"),
        ] {
            let error = check(line).unwrap_err().to_string();
            assert!(error.contains(&format!("--from DESTINATION {option}")), "{line}: {error}");
        }
        for line in [
            "restore a.aero --data-dir d",
            "restore --from t --data-dir d --at 7 --cluster c",
            "verify --from t --cluster c",
            "list --from t --cluster c",
        ] {
            check(line).unwrap();
        }
    }
}
