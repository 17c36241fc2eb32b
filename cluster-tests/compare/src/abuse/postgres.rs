//! Abuses of the PostgreSQL port: by a client without a login, by a read-only login, by a login
//! role, and by an application that leaves transactions open.

use anyhow::{Context, Result};
use cluster_tests::{Cluster, DatabaseLogin, TestNode};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio_postgres::error::SqlState;
use tokio_postgres::tls::NoTlsStream;
use tokio_postgres::{Client, Connection, NoTls, Socket};

use super::roles::{CompetingRoles, ROLES_SERVICE, stall};
use super::scenarios::{Abuse, Scenario};

/// The name of the service in scenarios.
pub(super) const POSTGRES_SERVICE: &str = "postgres";
/// The length and the protocol version of a startup message, whose remainder never follows.
const PARTIAL_STARTUP: [u8; 8] = [0, 0, 32, 0, 0, 3, 0, 0];
/// The padding of each prepared statement. It is small enough for the plan cache to keep it.
const STATEMENT_PADDING_BYTES: usize = 20_000;
/// The padding of a setting. It is just below the limit for all settings of a connection.
const SETTING_PADDING_BYTES: usize = 60_000;
const SCHEMA: &str = "
    create table slots (id int primary key, n int);
    insert into slots select g, g from generate_series(1, 1000) g";

pub(super) struct AbusingLogins {
    reader: DatabaseLogin,
    service: DatabaseLogin,
    pub(super) roles: CompetingRoles,
}

impl AbusingLogins {
    /// Creates the logins, and the table that they use.
    pub(super) async fn create(cluster: &Cluster) -> Result<Self> {
        cluster.define_sql(SCHEMA).await?;
        let service = cluster.create_login("abusing_app", "service").await?;
        Ok(Self {
            reader: cluster.create_login("abusing_reader", "read_only").await?,
            roles: CompetingRoles::create(cluster, &service).await?,
            service,
        })
    }
}

/// A connection that has logged in, and that nothing polls yet.
pub(super) type OpenConnection = (Client, Connection<Socket, NoTlsStream>);

/// One connection's part in a scenario.
pub(super) struct AbusiveSession {
    abuse: Abuse,
    sql: &'static str,
    address: String,
    url: String,
}

impl AbusiveSession {
    pub(super) fn new(scenario: &Scenario, logins: &AbusingLogins, node: &TestNode) -> Self {
        let login = match scenario.abuse {
            Abuse::PostgresPasswords => {
                DatabaseLogin { password: "wrong".to_owned(), ..logins.reader.clone() }
            }
            Abuse::PostgresTransactions => logins.service.clone(),
            _ if scenario.service == ROLES_SERVICE => logins.roles.abuser.clone(),
            _ => logins.reader.clone(),
        };
        Self {
            abuse: scenario.abuse,
            sql: scenario.line,
            address: node.postgres_addr(),
            url: login.url(node),
        }
    }

    /// Opens a connection in advance, unless the node accepts no more.
    pub(super) async fn open(&self) -> Result<Option<OpenConnection>> {
        match tokio_postgres::connect(&self.url, NoTls).await {
            Ok(opened) => Ok(Some(opened)),
            Err(error) if error.code() == Some(&SqlState::TOO_MANY_CONNECTIONS) => Ok(None),
            Err(error) => Err(error).context("opening a connection of the abusing role"),
        }
    }

    /// Abuses `opened`, or else a new connection, until it fails. Returns the SQLSTATE, unless it
    /// was only closed.
    pub(super) async fn run(&self, opened: Option<OpenConnection>) -> Option<String> {
        if self.abuse == Abuse::PostgresStartups {
            let mut stream = TcpStream::connect(&self.address).await.ok()?;
            stream.write_all(&PARTIAL_STARTUP).await.ok()?;
            tokio::io::copy(&mut stream, &mut tokio::io::sink()).await.ok()?;
            return None;
        }
        let connected = match opened {
            Some(opened) => Ok(opened),
            None => tokio_postgres::connect(&self.url, NoTls).await,
        };
        let outcome = match connected {
            // The connection is polled here, so that stopping the abuse closes its socket.
            Ok((client, connection)) => tokio::select! {
                outcome = self.send_statements(&client) => outcome,
                outcome = connection => outcome,
            },
            Err(error) => Err(error),
        };
        Some(outcome.err()?.code()?.code().to_owned())
    }

    async fn send_statements(&self, client: &Client) -> Result<(), tokio_postgres::Error> {
        match self.abuse {
            Abuse::PostgresUnreadRows | Abuse::RoleStalls => stall(client, self.sql).await,
            Abuse::PostgresTransactions | Abuse::RoleTransactions | Abuse::RoleConnections => {
                client.batch_execute(self.sql).await?;
                std::future::pending().await
            }
            Abuse::PostgresStatements => {
                let padding = "x".repeat(STATEMENT_PADDING_BYTES);
                let mut statements = Vec::new();
                loop {
                    let value = format!("{padding}{}", rand::random::<u64>());
                    statements.push(client.prepare(&self.sql.replace("{n}", &value)).await?);
                }
            }
            Abuse::PostgresSavepoints => {
                let padding = "x".repeat(SETTING_PADDING_BYTES);
                client.batch_execute("begin").await?;
                loop {
                    let value = format!("{padding}{}", rand::random::<u64>());
                    client.batch_execute(&self.sql.replace("{n}", &value)).await?;
                }
            }
            _ => loop {
                client.batch_execute(self.sql).await?;
            },
        }
    }
}
