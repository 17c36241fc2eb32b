//! The whole API over one node in this process: real stores and real replication, without a socket
//! for clients.

mod account_security;
mod accounts;
mod advisors;
mod auth;
mod auth_flows;
mod auth_hooks;
mod auth_restrictions;
mod backup_schedule;
mod budgets;
mod callers;
mod channels;
mod clients;
mod conventions;
mod dashboard;
mod embedding;
mod expensive_filters;
mod exports;
mod fast_path;
mod feed;
mod function_credentials;
mod function_instances;
mod functions;
mod hidden_data;
mod hidden_fields;
mod identities;
mod imports;
mod jobs;
mod layers;
mod mails;
mod manual;
mod neighbours;
mod node_settings;
mod offline;
mod packed_rows;
mod pages;
mod panics;
mod passkeys;
mod patches;
mod phone_sign_in;
mod policies;
mod policy_predicates;
mod policy_trials;
mod private_history;
mod projects;
mod provider_presets;
mod providers;
mod quotas;
mod random_policies;
mod rate_limits;
mod read_only_keys;
mod readiness;
mod relations;
mod request_causes;
mod resumable;
mod row_errors;
mod rows;
mod rpc_sql;
mod rpc_sql_broadcasts;
mod rpc_sql_requests;
mod s3;
mod sockets;
pub(crate) mod sources;
mod sql;
mod sql_columns;
mod sql_confirmation;
mod sql_inspection;
mod sql_literals;
mod sql_migration_sessions;
mod sql_migrations;
mod sql_plans;
mod sql_script_sessions;
mod sql_upgrades;
mod starting;
mod storage;
mod stored_queries;
mod table_renames;
mod third_party;
mod time;
mod time_zones;
mod unread;
mod upserts;
mod user_import;
mod visibility;
mod webhook_secrets;
mod webhooks;

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use aerodb_engine::Limits;
use aerodb_engine::kv::rocks::RocksEnv;
use aerodb_raft::{
    Clock, Fence, Handle, Options, Services, SystemClock, SystemResourceMonitor, TcpConnector,
    ThreadSpawner,
};
use axum::Router;
use axum::body::{Body, HttpBody};
use bytes::Bytes;
use http::{HeaderMap, Method, Request, StatusCode, header};
use serde_json::Value;
use tempfile::TempDir;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::router::{routes, service_with_fast_path};
use crate::{ApiOptions, ApiService, ApiState, NodeInfo};

const KEY: &str = "a key for tests";
const PATIENCE: Duration = Duration::from_secs(30);
/// Bytes of an answer, at most.
const ANSWER_BYTES_MAX: usize = 64 << 20;

/// A node with its API.
struct TestApi {
    service: ApiService,
    state: ApiState,
    handle: Handle,
    threads: ThreadSpawner,
    dir: TempDir,
}

/// `answer` as hyper sends it, with the length of a body where no header names it yet.
fn as_sent(method: Method, mut answer: http::Response<Body>) -> http::Response<Body> {
    let has_body = method != Method::HEAD
        && ![StatusCode::NOT_MODIFIED, StatusCode::NO_CONTENT].contains(&answer.status());
    if let Some(length) = answer.body().size_hint().exact().filter(|_| has_body) {
        answer.headers_mut().entry(header::CONTENT_LENGTH).or_insert_with(|| length.into());
    }
    answer
}

/// An answer, read whole.
#[derive(Debug)]
struct TestResponse {
    status: StatusCode,
    headers: HeaderMap,
    body: Bytes,
}

impl TestResponse {
    fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }

    fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", |value| value.to_str().unwrap())
    }

    /// Checks that this is an error as all of them are, with this code.
    fn refused(&self, status: u16, code: &str) -> Value {
        let body = self.json();
        assert_eq!(
            (self.status.as_u16(), &body["code"], &body["status"]),
            (status, &code.into(), &status.into())
        );
        assert_eq!(self.header("content-type"), "application/problem+json", "{self:?}");
        assert_eq!(body["request_id"], self.header("x-request-id"), "{self:?}");
        assert_eq!(body["type"], format!("urn:aerodb:error:{code}"));
        assert!(body["title"].is_string() && body["detail"].is_string(), "{body}");
        assert_eq!(
            self.headers.contains_key("retry-after"),
            [429, 503].contains(&status),
            "{self:?}"
        );
        body
    }
}

impl TestApi {
    async fn start() -> Self {
        Self::with(ApiOptions::default(), Limits::default(), Router::new()).await
    }

    /// A node whose API has these options and limits, and a few routes more.
    async fn with(options: ApiOptions, limits: Limits, more: Router<ApiState>) -> Self {
        Self::with_clock(options, limits, more, Arc::new(SystemClock::new())).await
    }

    /// A node whose cluster goes by this clock.
    async fn with_clock(
        options: ApiOptions,
        limits: Limits,
        more: Router<ApiState>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let dir = TempDir::new().unwrap();
        let threads = ThreadSpawner::default();
        let drawn = AtomicU8::new(7);
        let replication = Options {
            listen_peer: "127.0.0.1:0".to_owned(),
            http_addr: "127.0.0.1:2".to_owned(),
            peer_addr: "127.0.0.1:1".to_owned(),
            service_key: KEY.to_owned(),
            ..Options::new(1, dir.path())
        };
        let services = Services {
            env: Arc::new(RocksEnv::new(8 << 20)),
            clock,
            // Names that are drawn must differ.
            random: Arc::new(move |bytes| bytes.fill(drawn.fetch_add(1, Ordering::Relaxed))),
            connector: Arc::new(TcpConnector),
            spawner: Arc::new(threads.clone()),
            machine: Arc::new(SystemResourceMonitor),
            registry: prometheus::Registry::new(),
            limits: limits.clone(),
            fence: Fence::default(),
        };
        let handle = aerodb_raft::start(replication, services).await.unwrap();
        timeout(PATIENCE, handle.wait_cluster_id()).await.expect("the cluster gets its name");
        timeout(PATIENCE, handle.wait_recovered()).await.expect("it catches up with itself");
        let front =
            NodeInfo::new(1, prometheus::Registry::new(), options, CancellationToken::new())
                .unwrap();
        let state = ApiState::new(front, handle.clone(), limits);
        aerodb_api_alerts::set_dependencies(&state, &crate::router::ALERT_DEPENDENCIES);
        aerodb_api_sql::set_dependencies(&state, &crate::router::SQL_DEPENDENCIES);
        aerodb_api_postgres::start(&state, Arc::new(crate::ConnectionDefinitions));
        crate::routes::telemetry::slow_queries::start(&state);
        let service = service_with_fast_path(routes(&state).merge(more), state.clone());
        Self { service, state, handle, threads, dir }
    }

    /// Sends a request with the service key, and its answer as soon as its head is there.
    async fn open(
        &self,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
        body: Body,
    ) -> http::Response<Body> {
        let mut request = Request::builder().method(method.clone()).uri(path).header("apikey", KEY);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        as_sent(method, self.service.answer(request.body(body).unwrap()).await)
    }

    async fn send(
        &self,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
        body: impl Into<Body>,
    ) -> TestResponse {
        let answer = timeout(PATIENCE, self.open(method, path, headers, body.into()))
            .await
            .expect("there is an answer");
        let (parts, body) = answer.into_parts();
        let body = timeout(PATIENCE, axum::body::to_bytes(body, ANSWER_BYTES_MAX))
            .await
            .expect("the answer ends");
        TestResponse { status: parts.status, headers: parts.headers, body: body.unwrap() }
    }

    async fn get(&self, path: &str) -> TestResponse {
        self.send(Method::GET, path, &[], Body::empty()).await
    }

    /// Writes, and expects that it is done. Returns the revision.
    async fn write(&self, method: Method, path: &str, body: impl Into<Body>) -> u64 {
        let answer = self
            .send(method, path, &[(header::CONTENT_TYPE.as_str(), "application/json")], body)
            .await;
        assert!(answer.status.is_success(), "{answer:?}");
        answer.header("aerodb-revision").parse().unwrap()
    }

    /// Creates a collection whose history is open, so that tests can reach every route as a client.
    async fn create(&self, name: &str) {
        let settings = format!(r#"{{"name":"{name}","client_history":true}}"#);
        self.write(Method::POST, "/admin/collections", settings).await;
    }

    /// Ends the node before its folder goes.
    async fn end(self) {
        let Self { service, state, handle, threads, dir } = self;
        state.shutdown().cancel();
        drop((service, state));
        handle.shutdown().await;
        drop(handle);
        let joined = tokio::task::spawn_blocking(move || threads.join());
        timeout(PATIENCE, joined).await.expect("the node's threads end").unwrap();
        // Tasks may hold the node a moment longer, and its log writes into the folder until it is
        // closed.
        let removed = async {
            while dir.path().exists() && std::fs::remove_dir_all(dir.path()).is_err() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        timeout(PATIENCE, removed).await.expect("the node's folder can be removed");
    }
}
