//! A temporary PostgreSQL server, as a source of migrations and a reference for SQL results.

use std::fs::File;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, geteuid, kill_process};
use tempfile::TempDir;

use crate::{PortLease, spawn, wait_until};

/// The user `nobody`, because PostgreSQL refuses to run as root.
const NOBODY: u32 = 65534;
const WAIT_MAX: Duration = Duration::from_secs(60);

/// A PostgreSQL server on a loopback port. Dropping it stops it and deletes its data.
#[derive(Debug)]
pub struct PostgresServer {
    process: Child,
    binaries: PathBuf,
    url: String,
    _port: PortLease,
    _directory: TempDir,
}

impl PostgresServer {
    /// Finds the directory with the server's binaries: `AERODB_POSTGRES_BIN`, Debian's, or one on
    /// the `PATH`.
    pub fn find_binaries() -> Result<PathBuf> {
        if let Some(directory) = std::env::var_os("AERODB_POSTGRES_BIN") {
            return Ok(directory.into());
        }
        let versions = std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
        let path = std::env::var_os("PATH").unwrap_or_default();
        versions
            .map(|version| version.path().join("bin"))
            .chain(std::env::split_paths(&path))
            .find(|it| ["initdb", "postgres", "psql"].iter().all(|name| it.join(name).exists()))
            .context("PostgreSQL is not installed (Debian package: postgresql)")
    }

    /// Starts an empty server, and waits until it accepts queries.
    pub async fn start(binaries: PathBuf, initdb_options: &[&str]) -> Result<Self> {
        let (directory, port) = (tempfile::tempdir()?, PortLease::take()?);
        let is_root = geteuid().is_root();
        if is_root {
            std::os::unix::fs::chown(directory.path(), Some(NOBODY), None)?;
        }
        let build_command = |name: &str| {
            let mut command = Command::new(binaries.join(name));
            command.env_clear().current_dir(directory.path()).args(["-D", "data"]);
            if is_root {
                command.uid(NOBODY);
            }
            command
        };
        let options = ["--no-sync", "--auth=trust", "--username=postgres", "--encoding=UTF8"];
        let output = build_command("initdb").args(options).args(initdb_options).output()?;
        ensure!(output.status.success(), "initdb: {output:?}");
        let mut command = build_command("postgres");
        command.args(["-F", "-h", "127.0.0.1", "-k", "", "-p", &port.port().to_string()]);
        command.stderr(File::create(directory.path().join("server.log"))?);
        let process = spawn(command)?;
        let url = format!("postgres://postgres@127.0.0.1:{}/postgres", port.port());
        let server = Self { process, binaries, url, _port: port, _directory: directory };
        server.wait_for_row("SELECT 1").await?;
        Ok(server)
    }

    /// The connection string of the superuser.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Builds a `psql` command that prints only rows, and stops at the first error.
    pub fn build_psql(&self) -> Command {
        let mut command = Command::new(self.binaries.join("psql"));
        command.env_clear().args(["-XqAt", "-v", "ON_ERROR_STOP=1", "-d", &self.url]);
        command
    }

    /// Runs a script that must succeed, and returns the output of `psql`.
    pub fn run_sql(&self, sql: &str) -> Result<String> {
        let output = self.build_psql().args(["-c", sql]).output()?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Waits until `query` returns a row.
    pub async fn wait_for_row(&self, query: &str) -> Result<()> {
        let has_row = || async {
            ensure!(!self.run_sql(query)?.is_empty(), "no rows");
            Ok(())
        };
        wait_until(WAIT_MAX, query, has_row).await
    }
}

impl Drop for PostgresServer {
    fn drop(&mut self) {
        // Unlike SIGKILL, an immediate shutdown releases the server's shared memory.
        let _ = kill_process(Pid::from_child(&self.process), Signal::QUIT);
        let _ = self.process.wait();
    }
}
