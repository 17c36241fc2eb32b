//! A load on PostgreSQL in which each connection has its own user and prepared statements.

use std::sync::Arc;

use aerodb_load::{LoadRequest, LoadSession, LoadTarget, RequestFailure};
use anyhow::{Context, Result};
use tokio_postgres::{Client, Config, Statement};

use super::postgres::{connect, failure};

#[derive(Clone)]
pub(crate) struct PostgresUser {
    pub(crate) config: Arc<Config>,
    /// The SQL that runs once after connecting.
    pub(crate) sign_in: String,
    /// Each returns one row. A read's number selects one, and other requests run the first.
    pub(crate) queries: Vec<String>,
}

/// One user for each connection.
pub(crate) struct PostgresUsers(pub(crate) Vec<PostgresUser>);

impl LoadTarget for PostgresUsers {
    type Session = PostgresUserSession;

    fn session(&self, worker: u32) -> Result<PostgresUserSession, String> {
        let user = self.0.get(worker as usize).ok_or("more connections than users")?.clone();
        Ok(PostgresUserSession { user, prepared: None })
    }
}

pub(crate) struct PostgresUserSession {
    user: PostgresUser,
    prepared: Option<(Client, Vec<Statement>)>,
}

impl PostgresUserSession {
    async fn connect(&mut self) -> Result<&(Client, Vec<Statement>)> {
        if self.prepared.is_none() {
            let client = connect(&self.user.config).await?;
            client.batch_execute(&self.user.sign_in).await?;
            let mut statements = Vec::new();
            for query in &self.user.queries {
                statements.push(client.prepare(query).await?);
            }
            self.prepared = Some((client, statements));
        }
        self.prepared.as_ref().context("no connection")
    }
}

impl LoadSession for PostgresUserSession {
    async fn open(&mut self) {
        // The first request reports a failure.
        let _ = self.connect().await;
    }

    async fn perform(&mut self, request: &LoadRequest) -> Result<(), RequestFailure> {
        let index = if let LoadRequest::Read { number } = request { *number as usize } else { 0 };
        let (client, statements) = self.connect().await.map_err(|_| RequestFailure::CONNECT)?;
        client.query_one(&statements[index], &[]).await.map(drop).map_err(failure)
    }

    fn switch_node(&mut self) {
        self.prepared = None;
    }
}
