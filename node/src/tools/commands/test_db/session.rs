//! Runs the statements of a test on a fork, each with the role and claims that earlier ones set.

use std::collections::BTreeMap;
use std::time::Duration;

use aerodb_ddl::TestAction;
use aerodb_engine::sql::quote_string;
use anyhow::Context;
use serde_json::{Map, Value, json};

use super::library;
use crate::shared::client::{ApiRequest, ClusterClient, Error};
use crate::shared::output::CommandOutput;
use crate::tools::admin_requests::{DEFINITIONS, read_json};
use crate::tools::commands::sql_migration::apply_script;
use crate::tools::fork::TemporaryFork;

/// How long one statement may take.
const STATEMENT_TIME: Duration = Duration::from_secs(120);
/// The settings that have one claim each.
const CLAIM_PREFIX: &str = "request.jwt.claim.";

pub(super) struct TestSession {
    _fork: TemporaryFork,
    client: ClusterClient,
    /// The rows of `tap.settings` after the last statement.
    settings: BTreeMap<String, String>,
    has_helpers: bool,
}

/// Positions are omitted, because they refer to the translated statement.
fn describe_error(error: anyhow::Error) -> anyhow::Error {
    let problem = error.downcast_ref::<Error>().and_then(Error::problem);
    let Some(sql) = problem.map(|it| &it.body["sql"]).filter(|sql| sql.is_object()) else {
        return error;
    };
    let read = |name: &str| sql[name].as_str().unwrap_or_default();
    let mut text = format!("{} (SQLSTATE {})", read("message"), read("sqlstate"));
    for (label, name) in [("DETAIL", "detail"), ("HINT", "hint")] {
        text.extend(sql[name].as_str().map(|line| format!("\n{label}:  {line}")));
    }
    anyhow::anyhow!(text)
}

fn read_sqlstate(error: &Error) -> Option<&str> {
    error.problem()?.body["sql"]["sqlstate"].as_str()
}

impl TestSession {
    pub(super) async fn start(
        source: &ClusterClient,
        output: CommandOutput,
    ) -> anyhow::Result<Self> {
        let fork = TemporaryFork::start(source, output).await?;
        let client = fork.client(STATEMENT_TIME)?;
        let script = library::render_script(&read_json(&client, DEFINITIONS).await?);
        let session = Self { _fork: fork, client, settings: BTreeMap::new(), has_helpers: false };
        session
            .send_sql(&script)
            .await
            .context("cannot install the assertions in the schema tap")?;
        Ok(session)
    }

    /// Forgets the role and the settings, as a new connection would.
    pub(super) async fn reset(&mut self) -> anyhow::Result<()> {
        self.settings.clear();
        Ok(self.send_sql("delete from tap.settings").await.map(drop)?)
    }

    /// Returns text that contains the results of the statement's assertions.
    pub(super) async fn run(&mut self, action: &TestAction) -> anyhow::Result<String> {
        self.run_action(action).await.map_err(describe_error)
    }

    async fn run_action(&mut self, action: &TestAction) -> anyhow::Result<String> {
        match action {
            TestAction::Begin | TestAction::Commit | TestAction::Rollback => {}
            TestAction::Savepoint(_) | TestAction::RollbackTo(_) => {}
            TestAction::InstallHelpers if self.has_helpers => {}
            TestAction::InstallHelpers => {
                self.send_sql(library::HELPERS).await?;
                self.has_helpers = true;
            }
            TestAction::Define(sql) => self.define(sql).await?,
            TestAction::Run(sql) => return self.run_as_role(sql).await,
            TestAction::RunBlock { body, has_queries } => {
                let function = "function tap.run_block()";
                self.send_sql(&format!(
                    "create or replace {function} returns void language plpgsql as {};\n\
                     grant execute on {function} to public",
                    quote_string(body)
                ))
                .await?;
                let switches = self.settings.get("switches").cloned();
                self.run_as_role("select tap.run_block()").await?;
                anyhow::ensure!(
                    !has_queries || self.settings.get("switches") == switches.as_ref(),
                    "a new role or claim takes effect only with the next statement, so move it \
                     out of this block"
                );
            }
        }
        Ok(String::new())
    }

    /// `None` for the owner.
    fn find_role(&self) -> Option<&str> {
        let role = self.settings.get("role").map(String::as_str);
        role.filter(|role| !matches!(*role, "" | "none" | "postgres" | "supabase_admin"))
    }

    async fn send_sql(&self, sql: &str) -> Result<Value, Error> {
        let request = ApiRequest::post("/admin/sql").raw_json(json!({ "sql": sql }).to_string());
        self.client.send(&request).await?.json()
    }

    async fn define(&self, sql: &str) -> anyhow::Result<()> {
        let is_block = sql.get(..2).is_some_and(|verb| verb.eq_ignore_ascii_case("do"));
        // Its queries would bypass the role's policies.
        if let Some(role) = self.find_role().filter(|_| is_block) {
            anyhow::bail!("a block that has definitions or reads the catalog cannot run as {role}");
        }
        match self.send_sql(sql).await {
            // Only a migration can fill or rewrite a table.
            Err(error) if matches!(read_sqlstate(&error), Some("0A000" | "55000")) => {
                apply_script(&self.client, sql).await
            }
            sent => Ok(sent.map(drop)?),
        }
    }

    async fn run_as_role(&mut self, sql: &str) -> anyhow::Result<String> {
        let mut claims = self.build_claims()?;
        // The owner keeps a user's claims by calling a `security definer` function as that user.
        let caller = match self.find_role() {
            None => claims.contains_key("sub").then_some(("authenticated", "run_as_owner")),
            Some(role) => Some((role, "run")),
        };
        let results: Value = match caller {
            None => self.send_sql(&format!("select tap.restore_settings();\n{sql}")).await?,
            Some((role, name)) => {
                claims.insert("role".to_owned(), role.into());
                let arguments = json!({ "statement": sql });
                let call = json!({
                    "schema": "tap", "name": name, "arguments": arguments, "claims": claims,
                });
                self.client
                    .send(&ApiRequest::post("/admin/sql/calls").json(&call)?)
                    .await?
                    .json()?
            }
        };
        let mut settings = self.send_sql("select name, value from tap.settings").await?;
        let rows: Vec<(String, String)> =
            serde_json::from_value(settings["results"][0]["rows"].take())?;
        self.settings = rows.into_iter().collect();
        Ok(results.get("result").unwrap_or(&results["results"]).to_string())
    }

    fn build_claims(&self) -> anyhow::Result<Map<String, Value>> {
        let all = self.settings.get("request.jwt.claims").filter(|all| !all.is_empty());
        let mut claims: Map<String, Value> = serde_json::from_str(all.map_or("{}", String::as_str))
            .context("request.jwt.claims is not a JSON object")?;
        for (name, value) in self.settings.iter().filter(|(_, value)| !value.is_empty()) {
            let claim = name.strip_prefix(CLAIM_PREFIX);
            claims.extend(claim.map(|claim| (claim.to_owned(), value.as_str().into())));
        }
        // Policies see only a verified email address.
        if claims.contains_key("email") {
            claims.entry("email_verified").or_insert(true.into());
        }
        Ok(claims)
    }
}
