//! SQL functions and triggers, observed through HTTP. Related checks share a cluster. Tests that
//! need only statements and requests on one node are files in `cluster-tests/sql/cases`.

mod accidental_rights;
mod aged_data;
mod alterations;
mod api_writes;
mod column_grants;
mod deliveries;
mod deployments;
mod disk_space;
mod execution;
mod exposed_schemas;
mod extensions;
mod filters;
mod final_moves;
mod indexes;
mod large_transactions;
mod migration_files;
mod native_filters;
mod oracle;
mod outbound;
pub(crate) mod partitions;
mod persistence;
mod policy_routes;
mod policy_trials;
mod predicates;
mod privileges;
mod queries;
mod reshaping;
mod restores;
mod row_forms;
mod schema_changes;
mod scoped_sequences;
mod seats;
mod seeds;
mod services;
mod supabase_projects;
mod text_search;
mod transactions;
mod vacuum;
mod vault;
mod views;
mod write_paths;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::{TestAnswer, TestClient};
use serde_json::{Value, json};

const SOON: Duration = Duration::from_secs(30);
/// The line that makes a migration run in steps.
const NO_TRANSACTION: &str = "-- aerodb:no-transaction";
const PASSWORD: &str = "a long password 7";

/// A signed-in user or operator.
struct TestAccount {
    id: String,
    token: String,
    client: TestClient,
}

impl TestAccount {
    async fn sign_up(service: &TestClient, name: &str) -> Result<Self> {
        let user = json!({ "email": format!("{name}@example.com"), "password": PASSWORD });
        let session = service.with_token(None).post("/auth/v1/signup", &user).await?.ok()?;
        Self::from_session(service, &session.body)
    }

    async fn create_operator(service: &TestClient, role: &str) -> Result<Self> {
        let user = json!({
            "email": format!("{role}@example.com"), "password": PASSWORD, "email_confirm": true,
            "role": "admin", "operator_role": role,
        });
        service.post("/auth/v1/admin/users", &user).await?.ok()?;
        let anonymous = service.with_token(None);
        let session = anonymous.post("/auth/v1/token?grant_type=password", &user).await?.ok()?;
        Self::from_session(service, &session.body)
    }

    fn from_session(service: &TestClient, session: &Value) -> Result<Self> {
        let read = |value: &Value| {
            value.as_str().map(str::to_owned).with_context(|| format!("no session in {session}"))
        };
        let (id, token) = (read(&session["user"]["id"])?, read(&session["access_token"])?);
        Ok(Self { id, client: service.with_token(Some(&token)), token })
    }
}

/// Fails the test with every failed check, so that one failure does not hide the others.
#[track_caller]
fn assert_checks_pass(checks: &[(&str, Result<()>)]) {
    let failures: Vec<String> = checks
        .iter()
        .filter_map(|(name, result)| Some(format!("{name}: {:#}", result.as_ref().err()?)))
        .collect();
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

/// Checks that a `/rest/v1` request failed with `sqlstate`.
fn expect_sqlstate(response: &TestAnswer, sqlstate: &str) -> Result<()> {
    ensure!(response.code() == Some(sqlstate), "expected {sqlstate}, got {response}");
    Ok(())
}

async fn expect_rows(client: &TestClient, query: &str, expected: Value) -> Result<()> {
    let rows = client.query_rows(query).await?;
    ensure!(rows == expected, "{query}: expected {expected}, got {rows}");
    Ok(())
}

async fn expect_result(
    client: &TestClient,
    function: &str,
    arguments: Value,
    expected: Value,
) -> Result<()> {
    let response = client.call_rpc(function, &arguments).await?;
    ensure!(
        response.status.is_success() && response.body == expected,
        "{function}({arguments}): expected {expected}, got {response}"
    );
    Ok(())
}
