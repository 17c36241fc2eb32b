//! Replays a script on a real node, and compares the outcomes with the expected results.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use cluster_tests::{Cluster, Options, SERVICE_KEY};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::connection;
use crate::outcome::{Outcome, SqlError, SqlResult, fill_record};
use crate::rest::{Request, Response};
use crate::role::{PASSWORD, Role, User};
use crate::script::{Action, Record, Script, Step};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
const WRAPPER_FUNCTION: &str = "sql_test_statement";

/// A cluster of one node.
pub(crate) struct Node {
    cluster: Cluster,
    /// Used instead of the cluster's client, which rounds the numbers in a response.
    http: reqwest::Client,
    /// The access token of each user.
    tokens: BTreeMap<User, String>,
    /// Set if SQL goes over connections.
    connection_url: Option<String>,
}

/// A response of `/admin/sql`.
#[derive(Deserialize)]
struct ScriptResponse {
    /// One result for each statement, if the script succeeded.
    #[serde(default)]
    results: Vec<SqlResult>,
    /// The error, if it failed.
    sql: Option<SqlError>,
}

impl Node {
    pub(crate) async fn start(users: &BTreeSet<User>, flags: &[&str]) -> Result<Self> {
        let env = vec![("AERODB_VAULT_KEY".to_owned(), "0".repeat(32))];
        let args = flags.iter().map(|flag| (*flag).to_owned()).collect();
        let cluster =
            Cluster::start(1, Options { args, env, postgres: true, ..Options::unproxied() })
                .await?;
        cluster.define_sql("select 1").await?;
        let mut tokens = BTreeMap::new();
        for user in users {
            cluster.client(1).query_rows(&user.build_insert()).await?;
            let login = json!({ "email": user.email(), "password": PASSWORD });
            let anonymous = cluster.client(1).with_token(None);
            let session = anonymous.post("/auth/v1/token?grant_type=password", &login).await?;
            let token = session.body["access_token"].as_str();
            tokens.insert(*user, token.with_context(|| session.to_string())?.to_owned());
        }
        let http = cluster_tests::http().no_proxy().timeout(REQUEST_TIMEOUT).build()?;
        Ok(Self { cluster, http, tokens, connection_url: None })
    }

    /// Sends all later SQL over connections, where a record allows that.
    pub(crate) async fn use_connections(&mut self) -> Result<()> {
        let setting = "alter database postgres set aerodb.expose_connection_objects = on";
        self.cluster.client(1).query_rows(setting).await?;
        let login = self.cluster.create_login("postgres", "service").await?;
        self.connection_url = Some(login.url(self.cluster.node(1)));
        Ok(())
    }

    /// Reports every failing record up to the first failing `statement`, on which the rest depends.
    pub(crate) async fn replay(&self, script: &Script) -> Result<()> {
        let mut failures = Vec::new();
        for step in script.steps.iter().filter(|step| step.is_for_aerodb) {
            if let Err(error) = self.check_step(step, &script.records[step.index]).await {
                self.cluster.check_alive().with_context(|| step.location.clone())?;
                failures.push(format!("{}: {error:#}", step.location));
                if matches!(step.action, Action::Statement(_)) {
                    break;
                }
            }
        }
        ensure!(failures.is_empty(), "{}", failures.join("\n"));
        self.cluster.check_alive()
    }

    /// Runs a script of the owner, which must succeed.
    pub(crate) async fn apply_script(&self, sql: &str) -> Result<()> {
        match self.run_script(Role::Owner, sql).await? {
            Ok(_) => Ok(()),
            Err(error) => bail!("error {}: {}", error.sqlstate, error.message),
        }
    }

    /// Applies `sql` as an atomic migration file.
    pub(crate) async fn apply_migration(&self, version: &str, sql: &str) -> Result<()> {
        let file = json!({ "version": version, "name": "record", "sql": sql });
        let start = json!({ "action": "start", "file": file, "snapshot": "none" });
        let response = self.post(Role::Owner, "/admin/sql/migrations", &start).await?;
        let status: Value = serde_json::from_str(&response.body)?;
        let last = status["applied"].as_array().and_then(|applied| applied.last());
        ensure!(last.is_some_and(|it| it["version"] == version), "not applied: {status}");
        Ok(())
    }

    /// Returns what `aerodb db dump` writes.
    pub(crate) async fn read_dump(&self) -> Result<String> {
        let request = self.build_request(Role::Owner, "GET", "/admin/backups/dump")?;
        let Response { status, body, .. } = send(request).await?;
        ensure!(body.ends_with("-- End of the dump.\n"), "incomplete dump: {status} {body}");
        Ok(body)
    }

    async fn check_step(&self, step: &Step, expected: &Record) -> Result<()> {
        let mut note = String::new();
        let actual = match &step.action {
            _ if step.is_for_connection && self.connection_url.is_some() => {
                let url = self.connection_url.as_deref().unwrap_or_default();
                connection::run_step(url, step, expected).await?
            }
            Action::Statement(sql) if step.role != Role::Owner => {
                fill_record(expected, self.run_in_function(step.role, sql).await?)?
            }
            Action::Statement(sql) | Action::Query(sql) => {
                fill_record(expected, self.run_script(step.role, sql).await?)?
            }
            Action::Request(request) => {
                let response = self.send_request(step.role, request).await?;
                note = format!("--- body\n{}\n", response.body);
                request.fill_from_response(expected, &response)?
            }
        };
        ensure!(
            actual == *expected,
            "wrong result\n--- expected\n{expected}--- actual\n{actual}{note}"
        );
        Ok(())
    }

    /// Runs SQL through `/admin/sql`, where only the owner can write.
    async fn run_script(&self, role: Role, sql: &str) -> Result<Outcome> {
        let body = match role {
            Role::Owner => json!({ "sql": sql }),
            Role::Anon => json!({ "sql": sql, "as_user": "anon" }),
            Role::User(user) => json!({ "sql": sql, "as_user": user.id }),
        };
        let Response { status, body, .. } = self.post(Role::Owner, "/admin/sql", &body).await?;
        let context = || format!("no result or SQLSTATE: {status} {body}");
        let mut response: ScriptResponse = serde_json::from_str(&body).with_context(context)?;
        response.sql.map(Err).or(response.results.pop().map(Ok)).with_context(context)
    }

    /// Runs a statement that may write with the rights of `role`, which takes a function call.
    async fn run_in_function(&self, role: Role, sql: &str) -> Result<Outcome> {
        let owner = self.cluster.client(1);
        let definition = format!(
            "create function public.{WRAPPER_FUNCTION}() returns bigint language plpgsql
             as $wrapper$ declare _count bigint; begin
               {}
               ; get diagnostics _count = row_count; return _count;
             end $wrapper$;
             grant execute on function public.{WRAPPER_FUNCTION}() to anon, authenticated",
            sql.trim_end().trim_end_matches(';')
        );
        if let Err(error) = self.run_script(Role::Owner, &definition).await? {
            return Ok(Err(error));
        }
        let path = format!("/rest/v1/rpc/{WRAPPER_FUNCTION}");
        let response = self.post(role, &path, &json!({})).await?;
        owner.query_rows(&format!("drop function public.{WRAPPER_FUNCTION}()")).await?;
        let body: Value = serde_json::from_str(&response.body)?;
        if let Some(row_count) = body.as_u64() {
            return Ok(Ok(SqlResult { row_count, ..SqlResult::default() }));
        }
        let sqlstate = body["code"].as_str().with_context(|| body.to_string())?.to_owned();
        Ok(Err(SqlError { sqlstate, message: body["message"].to_string() }))
    }

    async fn post(&self, role: Role, path: &str, body: &Value) -> Result<Response> {
        send(self.build_request(role, "POST", path)?.json(body)).await
    }

    async fn send_request(&self, role: Role, request: &Request) -> Result<Response> {
        let mut builder = self.build_request(role, &request.method, &request.path)?;
        for (name, value) in &request.headers {
            builder = builder.header(name.as_str(), value.as_str());
        }
        let has_type = request.headers.iter().any(|it| it.0.eq_ignore_ascii_case("content-type"));
        if !has_type && !request.body.is_empty() {
            builder = builder.header("content-type", "application/json");
        }
        send(builder.body(request.body.clone())).await
    }

    fn build_request(
        &self,
        role: Role,
        method: &str,
        path: &str,
    ) -> Result<reqwest::RequestBuilder> {
        let url = format!("{}{path}", self.cluster.node(1).url());
        let builder = self.http.request(method.parse()?, url);
        Ok(match role {
            Role::Owner => builder.bearer_auth(SERVICE_KEY),
            Role::Anon => builder,
            Role::User(user) => builder.bearer_auth(&self.tokens[&user]),
        })
    }
}

async fn send(builder: reqwest::RequestBuilder) -> Result<Response> {
    let response = builder.send().await?;
    let (status, headers) = (response.status().as_u16(), response.headers().clone());
    Ok(Response { status, headers, body: response.text().await? })
}
