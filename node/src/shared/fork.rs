//! What the node of a fork and the command that creates it both need.

use std::path::{Path, PathBuf};

use clap::Args;

/// The file that marks the data directory of a fork. Every node that runs on it is isolated.
pub(crate) const FORK_MARKER: &str = "fork";

/// The flags of `aerodb dev --from`.
#[derive(Debug, Args)]
#[command(next_help_heading = "Fork")]
pub(crate) struct ForkArgs {
    /// Run a temporary, isolated copy of this cluster or backup file. A cluster needs a token that
    /// can create backups, in AERODB_TOKEN or --token-file
    #[arg(long, value_name = "URL|FILE")]
    #[arg(conflicts_with_all = ["project", "data_dir", "private_networks"])]
    pub(crate) from: Option<String>,
    /// File that contains the token for the cluster
    #[arg(long, value_name = "FILE", requires = "from")]
    pub(crate) token_file: Option<PathBuf>,
    /// PEM file with the cluster's CA certificate [default: the system trust store]
    #[arg(long, value_name = "FILE", requires = "from")]
    pub(crate) ca: Option<PathBuf>,
    /// File that contains the secret key for an encrypted backup
    #[arg(long, value_name = "FILE", requires = "from")]
    pub(crate) key_file: Option<PathBuf>,
}

pub(crate) fn is_fork(data_dir: &Path) -> bool {
    data_dir.join(FORK_MARKER).is_file()
}
