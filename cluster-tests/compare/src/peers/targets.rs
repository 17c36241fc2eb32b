//! Load targets that send one of a list of prepared queries. The load generator's document number
//! selects the query.

use std::sync::Arc;

use aerodb_load::http::{Api, HttpEndpoint, HttpTarget, RequestWriter};
use aerodb_load::{LoadRequest, LoadSession, LoadTarget, RequestFailure};
use anyhow::{Context, Result};
use serde_json::Value;
use tokio_postgres::types::ToSql;
use tokio_postgres::{Client, Config, Statement};

use crate::product::Postgres;
use crate::product::aerodb::code;
use crate::product::postgres::{connect, failure};

fn select_query<'a, T>(queries: &'a [T], request: &LoadRequest) -> Option<&'a T> {
    let LoadRequest::Read { number } = request else { return None };
    queries.get(usize::try_from(*number).ok()?)
}

/// Requests to one path.
pub(super) struct HttpQueries {
    path: String,
    /// The bodies of `POST` requests. If there are none, requests use `GET`.
    bodies: Vec<String>,
}

impl HttpQueries {
    pub(super) fn build_target(
        nodes: Vec<HttpEndpoint>,
        path: &str,
        bodies: impl IntoIterator<Item = Value>,
    ) -> HttpTarget<Self> {
        let bodies = bodies.into_iter().map(|body| body.to_string()).collect();
        HttpTarget::new(nodes, Self { path: path.to_owned(), bodies })
    }
}

impl Api for HttpQueries {
    fn call(&self, request: &LoadRequest, call: &mut RequestWriter<'_>) {
        let body = select_query(&self.bodies, request).map(String::as_bytes);
        let method = if body.is_some() { "POST" } else { "GET" };
        call.write(method, &[self.path.as_str()], body);
    }

    fn refusal(&self, status: u16, body: &[u8]) -> String {
        code(status, body)
    }
}

/// Executions of a prepared statement with one parameter.
#[derive(Clone)]
pub(super) struct PostgresQueries<P> {
    config: Arc<Config>,
    /// Runs once on each connection.
    setup: String,
    statement: &'static str,
    parameters: Arc<[P]>,
}

impl<P: Clone> PostgresQueries<P> {
    pub(super) fn new(
        postgres: &Postgres,
        setup: String,
        statement: &'static str,
        parameters: &[P],
    ) -> Self {
        Self { config: postgres.config(), setup, statement, parameters: Arc::from(parameters) }
    }
}

impl<P: ToSql + Clone + Send + Sync + 'static> LoadTarget for PostgresQueries<P> {
    type Session = PostgresQuerySession<P>;

    fn session(&self, _worker: u32) -> Result<Self::Session, String> {
        Ok(PostgresQuerySession { queries: self.clone(), open: None })
    }
}

pub(super) struct PostgresQuerySession<P> {
    queries: PostgresQueries<P>,
    open: Option<(Client, Statement)>,
}

impl<P> PostgresQuerySession<P> {
    async fn connect(&mut self) -> Result<&(Client, Statement)> {
        if self.open.is_none() {
            let client = connect(&self.queries.config).await?;
            client.batch_execute(&self.queries.setup).await?;
            let statement = client.prepare(self.queries.statement).await?;
            self.open = Some((client, statement));
        }
        self.open.as_ref().context("no connection")
    }
}

impl<P: ToSql + Send + Sync + 'static> LoadSession for PostgresQuerySession<P> {
    async fn open(&mut self) {
        // A failure is reported by the first request.
        let _ = self.connect().await;
    }

    async fn perform(&mut self, request: &LoadRequest) -> Result<(), RequestFailure> {
        let parameters = Arc::clone(&self.queries.parameters);
        let Some(parameter) = select_query(&parameters[..], request) else {
            return Err(RequestFailure::Refused("no_such_query".to_owned()));
        };
        let (client, statement) = self.connect().await.map_err(|_| RequestFailure::CONNECT)?;
        client.query(statement, &[parameter]).await.map(drop).map_err(failure)
    }

    fn switch_node(&mut self) {
        self.open = None;
    }
}
