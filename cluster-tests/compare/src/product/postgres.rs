//! PostgreSQL, by itself or with synchronous standbys of which one must have a commit on disk: over
//! its own protocol, with prepared statements, documents as `jsonb`.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use aerodb_load::{LoadRequest, LoadSession, LoadTarget, RequestFailure, id};
use anyhow::{Context, Result, ensure};
use cluster_tests::{PortLease, wait_until};
use tempfile::TempDir;
use tokio_postgres::{Client, NoTls, Statement};

use super::workload::{
    ReadKind, StoredDocument, TableOperation, TableWorkload, WriteKind, require_match,
};
use super::{ProductProcess, READY_WITHIN};
use crate::conda;
use crate::packages::{self, run};

/// The user `nobody`: PostgreSQL does not run as root.
const NOBODY: u32 = 65534;
/// Documents per statement when a table is loaded.
const LOAD_BATCH_DOCUMENTS: usize = 1_000;

pub(crate) struct Postgres {
    pub(crate) version: String,
    programs: PostgresPrograms,
    primary: ProductProcess,
    standbys: Vec<ProductProcess>,
    config: Arc<tokio_postgres::Config>,
    ports: Vec<PortLease>,
    folder: TempDir,
}

/// PostgreSQL's programs, and what they need to run.
struct PostgresPrograms {
    folder: PathBuf,
    libraries: Option<PathBuf>,
    user: Option<u32>,
}

impl PostgresPrograms {
    fn find_beside(server: &Path) -> Result<Self> {
        let folder = server.parent().context("the binary has no parent directory")?.to_owned();
        let user = rustix::process::geteuid().is_root().then_some(NOBODY);
        Ok(Self { libraries: packages::libraries(server), folder, user })
    }

    fn env(&self) -> Vec<(String, String)> {
        let path = self
            .libraries
            .iter()
            .map(|path| ("LD_LIBRARY_PATH".to_owned(), path.display().to_string()));
        path.chain([("LC_ALL".to_owned(), "C".to_owned())]).collect()
    }

    fn run(&self, program: &str, args: &[&str]) -> Result<String> {
        use std::os::unix::process::CommandExt;
        let mut command = Command::new(self.folder.join(program));
        command.args(args).envs(self.env()).current_dir("/");
        if let Some(user) = self.user {
            command.uid(user);
        }
        run(&mut command)
    }

    fn serve(&self, data: &Path, port: u16, settings: &[&str]) -> Result<ProductProcess> {
        let port = format!("port={port}");
        let fixed = [
            "listen_addresses=127.0.0.1",
            "unix_socket_directories=",
            "max_connections=400",
            &port,
        ];
        let settings = fixed
            .iter()
            .chain(settings)
            .flat_map(|setting| ["-c".to_owned(), (*setting).to_owned()]);
        let args =
            ["-D".to_owned(), data.display().to_string()].into_iter().chain(settings).collect();
        let log = data.with_extension("log");
        ProductProcess::start_as(&self.folder.join("postgres"), args, self.env(), self.user, &log)
    }
}

impl Postgres {
    /// Starts a primary and its standbys from Debian's package, with these additional settings.
    pub(crate) async fn start(standbys: usize, settings: &[&str]) -> Result<Self> {
        Self::start_binary(&packages::POSTGRES.find()?, standbys, settings).await
    }

    /// Like [`Postgres::start`], but with the current major version, which includes pgvector.
    pub(crate) async fn start_current(standbys: usize, settings: &[&str]) -> Result<Self> {
        Self::start_binary(&conda::POSTGRES.find_or_install()?, standbys, settings).await
    }

    async fn start_binary(server: &Path, standbys: usize, settings: &[&str]) -> Result<Self> {
        let programs = PostgresPrograms::find_beside(server)?;
        let version = programs.run("postgres", &["--version"])?;
        let version = version.split_whitespace().nth(2).unwrap_or_default().to_owned();
        let folder = tempfile::Builder::new().prefix("aerodb-compare-postgres-").tempdir()?;
        if let Some(user) = programs.user {
            std::os::unix::fs::chown(folder.path(), Some(user), None)?;
        }
        let ports: Vec<PortLease> =
            (0..=standbys).map(|_| PortLease::take()).collect::<Result<_>>()?;
        let data = folder.path().join("primary");
        programs
            .run("initdb", &["-D", &data.display().to_string(), "-U", "bench", "--auth=trust"])?;
        let replicated =
            ["max_wal_senders=8", "wal_keep_size=1GB"].into_iter().filter(|_| standbys > 0);
        let sync = ["fsync=on", "synchronous_commit=on"]
            .into_iter()
            .chain(replicated)
            .chain(settings.iter().copied());
        let primary = programs.serve(&data, ports[0].port(), &sync.collect::<Vec<_>>())?;
        let mut config = tokio_postgres::Config::new();
        config.host("127.0.0.1").port(ports[0].port()).user("bench").dbname("postgres");
        let config = Arc::new(config);
        let client =
            wait_until(READY_WITHIN, "PostgreSQL to serve", || async { connect(&config).await })
                .await
                .with_context(|| primary.read_log_tail())?;
        let mut postgres =
            Self { version, programs, primary, standbys: Vec::new(), config, ports, folder };
        if standbys > 0 {
            postgres.add_standbys(&client, settings).await?;
        }
        Ok(postgres)
    }

    /// Each begins as a copy of the primary; from then on one of them must have what is committed.
    async fn add_standbys(&mut self, client: &Client, settings: &[&str]) -> Result<()> {
        let at = format!("host=127.0.0.1 port={} user=bench", self.ports[0].port());
        for (number, port) in self.ports.iter().enumerate().skip(1) {
            let data = self.folder.path().join(format!("standby{number}"));
            // With the slot's name and where the primary is, for the standby to begin from.
            self.programs.run(
                "pg_basebackup",
                &["-D", &data.display().to_string(), "-R", "-X", "stream", "-d", &at],
            )?;
            let name = format!("primary_conninfo={at} application_name=standby{number}");
            self.standbys.push(self.programs.serve(
                &data,
                port.port(),
                &[settings, &[&name]].concat(),
            )?);
        }
        client.batch_execute("ALTER SYSTEM SET synchronous_standby_names = 'ANY 1 (*)'").await?;
        client.batch_execute("SELECT pg_reload_conf()").await?;
        let wanted = i64::try_from(self.standbys.len())?;
        wait_until(READY_WITHIN, "all standbys to be in the quorum", || async {
            let quorum = "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum' AND state = 'streaming'";
            let count: i64 = client.query_one(quorum, &[]).await?.get(0);
            ensure!(count == wanted, "{count} of them");
            Ok(())
        })
        .await
    }

    /// A connection of its own.
    pub(crate) async fn connect(&self) -> Result<Client> {
        connect(&self.config).await
    }

    /// How it is connected to.
    pub(crate) fn config(&self) -> Arc<tokio_postgres::Config> {
        self.config.clone()
    }

    /// The address of a database, for its own programs and for others.
    pub(crate) fn url(&self, database: &str) -> String {
        format!("postgres://bench@127.0.0.1:{}/{database}", self.ports[0].port())
    }

    /// A folder that the server's user can write to, too.
    pub(crate) fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Runs a program of its clients, such as `pg_dump`, as the server's user.
    pub(crate) fn run_client(&self, program: &str, args: &[&str]) -> Result<String> {
        self.programs.run(program, args)
    }

    pub(crate) fn pids(&self) -> Vec<u32> {
        self.standbys.iter().chain([&self.primary]).filter_map(ProductProcess::pid).collect()
    }

    /// Creates a table that contains these documents.
    pub(crate) async fn create_table(
        &self,
        table: &str,
        documents: &[StoredDocument],
    ) -> Result<()> {
        let client = self.connect().await?;
        // The other products compare IDs as bytes. The environment's locale could be much slower.
        let create = format!(
            r#"CREATE TABLE {table} (id text COLLATE "C" PRIMARY KEY, doc jsonb NOT NULL)"#
        );
        client.batch_execute(&create).await?;
        let insert = format!(
            "INSERT INTO {table} SELECT id, doc::jsonb \
             FROM unnest($1::text[], $2::text[]) AS batch (id, doc)"
        );
        for batch in documents.chunks(LOAD_BATCH_DOCUMENTS) {
            let ids: Vec<&str> = batch.iter().map(|document| document.id.as_str()).collect();
            let bodies: Vec<&str> = batch.iter().map(|document| document.json.as_str()).collect();
            client.execute(insert.as_str(), &[&ids, &bodies]).await?;
        }
        // Statistics of an empty table would make the planner choose sequential scans.
        if !documents.is_empty() {
            client.batch_execute(&format!("VACUUM (ANALYZE) {table}")).await?;
        }
        Ok(())
    }

    pub(crate) fn target(&self, workload: TableWorkload) -> PostgresTable {
        PostgresTable { config: self.config.clone(), workload }
    }
}

impl Drop for Postgres {
    /// Standbys first. Killed they would leave their shared memory behind.
    fn drop(&mut self) {
        self.standbys.iter_mut().chain([&mut self.primary]).for_each(ProductProcess::interrupt);
    }
}

/// A connection, driven by the runtime that this is called in.
pub(crate) async fn connect(config: &tokio_postgres::Config) -> Result<Client> {
    let (client, connection) = config.connect(NoTls).await?;
    // Its end shows in the next statement.
    tokio::spawn(async move { drop(connection.await) });
    Ok(client)
}

/// A table of documents, at the primary.
pub(crate) struct PostgresTable {
    config: Arc<tokio_postgres::Config>,
    workload: TableWorkload,
}

impl LoadTarget for PostgresTable {
    type Session = PostgresTableSession;

    fn session(&self, _worker: u32) -> Result<PostgresTableSession, String> {
        Ok(PostgresTableSession {
            config: self.config.clone(),
            workload: self.workload.clone(),
            open: None,
        })
    }
}

/// A connection with its prepared statements.
pub(crate) struct PostgresTableSession {
    config: Arc<tokio_postgres::Config>,
    workload: TableWorkload,
    open: Option<PostgresStatements>,
}

struct PostgresStatements {
    client: Client,
    read: Statement,
    write: Statement,
}

impl PostgresTableSession {
    async fn connect(&mut self) -> Result<&PostgresStatements> {
        if self.open.is_none() {
            let client = connect(&self.config).await?;
            let read = client.prepare(&build_read_statement(&self.workload)).await?;
            let write = client.prepare(&build_write_statement(&self.workload)).await?;
            self.open = Some(PostgresStatements { client, read, write });
        }
        self.open.as_ref().context("no connection")
    }
}

fn build_read_statement(workload: &TableWorkload) -> String {
    let table = &workload.table;
    match workload.read {
        ReadKind::Get => format!("SELECT doc::text FROM {table} WHERE id = $1"),
        ReadKind::Scan => {
            format!("SELECT id, doc::text FROM {table} WHERE id >= $1 ORDER BY id LIMIT $2")
        }
    }
}

fn build_write_statement(workload: &TableWorkload) -> String {
    let table = &workload.table;
    let insert = format!("INSERT INTO {table} (id, doc) VALUES ($1, ($2::text)::jsonb)");
    match workload.write {
        WriteKind::Replace => format!("{insert} ON CONFLICT (id) DO UPDATE SET doc = excluded.doc"),
        WriteKind::Insert => insert,
        WriteKind::Increment => format!(
            "UPDATE {table} SET doc = jsonb_set(doc, '{{n}}', to_jsonb((doc->>'n')::bigint + 1)) \
             WHERE id = $1"
        ),
    }
}

/// Maps an error for the load generator.
pub(crate) fn failure(error: tokio_postgres::Error) -> RequestFailure {
    match error.code() {
        Some(code) => RequestFailure::Refused(code.code().to_owned()),
        None => RequestFailure::LOST,
    }
}

impl LoadSession for PostgresTableSession {
    async fn open(&mut self) {
        // Whether it works shows in the first statement.
        let _ = self.connect().await;
    }

    async fn perform(&mut self, request: &LoadRequest) -> Result<(), RequestFailure> {
        let operation = self.workload.choose_operation(request);
        let PostgresStatements { client, read, write } =
            self.connect().await.map_err(|_| RequestFailure::CONNECT)?;
        let rows = match operation {
            TableOperation::Get { id } => {
                client.query(read, &[&id]).await.map(|rows| rows.len() as u64)
            }
            TableOperation::Scan { first, length } => {
                let (from, limit) = (id(first), i64::from(length));
                client.query(read, &[&from, &limit]).await.map(|rows| rows.len() as u64)
            }
            TableOperation::Replace { id, json } | TableOperation::Insert { id, json } => {
                let json = std::str::from_utf8(json).unwrap_or_default();
                client.execute(write, &[&id, &json]).await
            }
            TableOperation::Increment { id } => client.execute(write, &[&id]).await,
        };
        require_match(rows.map_err(failure)? > 0)
    }

    fn switch_node(&mut self) {
        self.open = None;
    }
}
