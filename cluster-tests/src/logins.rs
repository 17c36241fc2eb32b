//! PostgreSQL connections to a cluster that was started with [`crate::Options::postgres`].

use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::json;

use crate::{Cluster, TestNode};

const LEADER_WITHIN: Duration = Duration::from_secs(30);

/// An API key that can open connections.
#[derive(Clone, Debug)]
pub struct DatabaseLogin {
    /// The user name.
    pub user: String,
    /// The API key.
    pub password: String,
    /// The ID by which the key is revoked.
    pub key_id: String,
}

impl DatabaseLogin {
    /// The connection string for `node`.
    pub fn url(&self, node: &TestNode) -> String {
        format!("postgresql://{}:{}@{}/postgres", self.user, self.password, node.postgres_addr())
    }

    /// Opens a connection to `node`.
    pub async fn connect(&self, node: &TestNode) -> Result<tokio_postgres::Client> {
        let (client, connection) =
            tokio_postgres::connect(&self.url(node), tokio_postgres::NoTls).await?;
        tokio::spawn(connection);
        Ok(client)
    }
}

impl Cluster {
    /// Creates a login of the kind `service` or `read_only`.
    pub async fn create_login(&self, user: &str, kind: &str) -> Result<DatabaseLogin> {
        let body = json!({ "name": user, "kind": kind, "database_user": user });
        let client = self.client(self.wait_leader(LEADER_WITHIN).await?.id);
        let key = client.post("/admin/api-keys", &body).await?.ok()?.body;
        let read = |name: &str| key[name].as_str().map(str::to_owned).context("not an API key");
        Ok(DatabaseLogin { user: user.to_owned(), password: read("key")?, key_id: read("id")? })
    }
}
