//! The fork that the tests run on, and the connection of each file.

use std::time::Duration;

use aerodb_engine::sql::interpreter::EXPOSE_CONNECTION_OBJECTS;
use anyhow::Context;
use serde_json::{Value, json};
use tokio_postgres::{Client, Config, NoTls, SimpleQueryMessage};

use super::library;
use crate::shared::client::{ApiRequest, ClusterClient};
use crate::shared::output::CommandOutput;
use crate::tools::admin_requests::{DEFINITIONS, read_json, run_sql};
use crate::tools::fork::{ForkPorts, TemporaryFork};

/// How long one statement may take.
const STATEMENT_TIME: Duration = Duration::from_secs(120);
/// The user and the database of the tests, as on Supabase.
const POSTGRES: &str = "postgres";

/// A fork that has the assertions.
pub(super) struct TestDatabase {
    _fork: TemporaryFork,
    login: Config,
}

/// A session on the fork.
pub(super) struct TestConnection {
    client: Client,
}

impl TestDatabase {
    pub(super) async fn start(
        source: &ClusterClient,
        output: CommandOutput,
    ) -> anyhow::Result<Self> {
        let fork = TemporaryFork::start(source, ForkPorts::HttpAndPostgres, output).await?;
        let client = fork.client(STATEMENT_TIME)?;
        let definitions = read_json(&client, DEFINITIONS).await?;
        // The objects of a test start with the same grants as those of a migration.
        let is_open = definitions["supabase_default_grants"] == true;
        let script = format!(
            "alter database postgres set {EXPOSE_CONNECTION_OBJECTS} = {is_open};
            alter role postgres reset {EXPOSE_CONNECTION_OBJECTS};
            {}",
            library::render_script(&definitions)
        );
        run_sql(&client, &script)
            .await
            .context("cannot install the assertions in the schema tap")?;

        let body = json!({ "name": "tests", "kind": "service", "database_user": POSTGRES });
        let created: Value =
            client.send(&ApiRequest::post("/admin/api-keys").json(&body)?).await?.json()?;
        let address = fork.postgres_address.context("the fork accepts no connections")?;
        let mut login = Config::new();
        login.hostaddr(address.ip()).port(address.port()).user(POSTGRES).dbname(POSTGRES);
        login.password(created["key"].as_str().context("the fork has returned no key")?);
        login.options(format!("-c statement_timeout={}", STATEMENT_TIME.as_millis()));
        Ok(Self { _fork: fork, login })
    }

    pub(super) async fn connect(&self) -> anyhow::Result<TestConnection> {
        let (client, connection) =
            self.login.connect(NoTls).await.context("cannot connect to the fork")?;
        // It ends with the client, which also reports its errors.
        tokio::spawn(connection);
        Ok(TestConnection { client })
    }
}

impl TestConnection {
    /// Returns the text of all values that `sql` returns, or else a description of its error.
    pub(super) async fn run(&self, sql: &str) -> Result<String, String> {
        let mut text = String::new();
        for message in self.client.simple_query(sql).await.map_err(describe_error)? {
            if let SimpleQueryMessage::Row(row) = message {
                text.extend((0..row.len()).filter_map(|column| row.get(column)));
            }
        }
        Ok(text)
    }

    /// Rolls back what the file has left open, so that the next one does not wait for its locks.
    pub(super) async fn close(self) {
        // A connection that has failed has no transaction.
        let _ = self.run("rollback").await;
    }
}

/// Omits the position, because it refers to the translated statement.
fn describe_error(error: tokio_postgres::Error) -> String {
    let Some(error) = error.as_db_error() else {
        return format!("{:#}", anyhow::Error::from(error));
    };
    let mut text = format!("{} (SQLSTATE {})", error.message(), error.code().code());
    for (label, line) in [("DETAIL", error.detail()), ("HINT", error.hint())] {
        text.extend(line.map(|line| format!("\n{label}:  {line}")));
    }
    text
}
