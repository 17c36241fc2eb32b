//! `aerodb move` from a running PostgreSQL server.

use std::fs::File;
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::{PortLease, skip_test, spawn, wait_until};
use rustix::process::{Pid, Signal, geteuid, kill_process};
use tempfile::TempDir;

use super::integrity::check_source_report;
use super::target::MoveTarget;

const MISSING: &str = "PostgreSQL is not installed (Debian package: postgresql)";
/// The user `nobody`, because PostgreSQL refuses to run as root.
const NOBODY: u32 = 65534;
const WAIT_MAX: Duration = Duration::from_secs(60);

/// A temporary PostgreSQL server on a loopback port.
struct PostgresServer {
    process: Child,
    binaries: PathBuf,
    url: String,
    _port: PortLease,
    _directory: TempDir,
}

impl PostgresServer {
    /// Returns `None` if PostgreSQL is not installed.
    async fn start() -> Option<Self> {
        let binaries = find_binaries()?;
        let (directory, port) = (tempfile::tempdir().unwrap(), PortLease::take().unwrap());
        let is_root = geteuid().is_root();
        if is_root {
            std::os::unix::fs::chown(directory.path(), Some(NOBODY), None).unwrap();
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
        let output = build_command("initdb").args(options).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        let mut command = build_command("postgres");
        command.args(["-F", "-h", "127.0.0.1", "-k", "", "-p", &port.port().to_string()]);
        command.stderr(File::create(directory.path().join("server.log")).unwrap());
        let process = spawn(command).unwrap();
        let url = format!("postgres://postgres@127.0.0.1:{}/postgres", port.port());
        let server = Self { process, binaries, url, _port: port, _directory: directory };
        server.wait_for_row("SELECT 1").await;
        Some(server)
    }

    fn build_psql(&self) -> Command {
        let mut command = Command::new(self.binaries.join("psql"));
        command.env_clear().args(["-XqAt", "-v", "ON_ERROR_STOP=1", "-d", &self.url]);
        command
    }

    fn run_sql(&self, sql: &str) -> Result<String> {
        let output = self.build_psql().args(["-c", sql]).output()?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?)
    }

    async fn wait_for_row(&self, query: &str) {
        let has_row = || async {
            ensure!(!self.run_sql(query)?.is_empty(), "no rows");
            Ok(())
        };
        wait_until(WAIT_MAX, query, has_row).await.unwrap();
    }
}

impl Drop for PostgresServer {
    fn drop(&mut self) {
        // Unlike SIGKILL, an immediate shutdown releases the server's shared memory.
        let _ = kill_process(Pid::from_child(&self.process), Signal::QUIT);
        let _ = self.process.wait();
    }
}

/// Finds the directory with the server's binaries. Debian does not put them on the `PATH`.
fn find_binaries() -> Option<PathBuf> {
    let versions = std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let path = std::env::var_os("PATH").unwrap_or_default();
    versions.map(|version| version.path().join("bin")).chain(std::env::split_paths(&path)).find(
        |directory| ["initdb", "postgres", "psql"].iter().all(|name| directory.join(name).exists()),
    )
}

/// A rewritten table looks empty to a snapshot that was taken before the rewrite committed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn table_rewritten_during_a_move_keeps_its_rows() {
    let Some(server) = PostgresServer::start().await else { return skip_test(MISSING) };
    let schema = "CREATE TABLE items (id text PRIMARY KEY, amount int);
        INSERT INTO items SELECT 'item' || n, n FROM generate_series(1, 50) n";
    server.run_sql(schema).unwrap();
    let target = MoveTarget::start(Path::new(&server.url), None).await;

    let mut command = server.build_psql();
    command.stdin(Stdio::piped());
    let mut session = spawn(command).unwrap();
    let mut input = session.stdin.take().unwrap();
    writeln!(input, "BEGIN; ALTER TABLE items ALTER amount TYPE bigint;").unwrap();
    let locks = "SELECT 1 FROM pg_locks WHERE relation = 'items'::regclass";
    server.wait_for_row(&format!("{locks} AND mode = 'AccessExclusiveLock' AND granted")).await;
    let commit_when_blocked = async {
        server.wait_for_row(&format!("{locks} AND NOT granted")).await;
        writeln!(input, "COMMIT;").unwrap();
    };
    tokio::join!(target.run(), commit_when_blocked);
    drop(input);
    assert!(session.wait().unwrap().success());
    assert_eq!(target.rows("items", None).await.len(), 50);
}

#[tokio::test]
async fn report_names_child_tables_of_a_live_database() {
    let Some(server) = PostgresServer::start().await else { return skip_test(MISSING) };
    let schema = "CREATE TABLE animals (id text PRIMARY KEY);
        CREATE TABLE cats (lives int) INHERITS (animals)";
    server.run_sql(schema).unwrap();
    check_source_report(Path::new(&server.url), 0, "child table of public.animals").await;
}

#[tokio::test]
async fn report_names_custom_settings_of_a_live_database() {
    let Some(server) = PostgresServer::start().await else { return skip_test(MISSING) };
    let schema = "CREATE TABLE items (id text PRIMARY KEY);
        CREATE ROLE editor;
        ALTER DATABASE postgres SET app.settings.key = 'hush';
        ALTER ROLE editor SET app.mode = 'hush'";
    server.run_sql(schema).unwrap();
    for subject in ["setting app.settings.key of the database", "setting app.mode of role editor"] {
        check_source_report(Path::new(&server.url), 0, subject).await;
    }
}
