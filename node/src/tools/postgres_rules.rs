//! Switches `aerodb.postgres_rules` on in an empty cluster. No command switches it on in a cluster
//! that has data, and none switches it off.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::shared::client::{ApiRequest, ClusterClient, Error};
use crate::shared::output::CommandOutput;

pub(crate) const DEFINITIONS: &str = "/admin/sql/definitions";
/// A new cluster raises its feature level shortly after it starts.
const FEATURE_LEVEL_WAIT_MAX: Duration = Duration::from_secs(20);
const FEATURE_LEVEL_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The setting in a cluster that a command is about to fill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PostgresRules {
    On,
    /// It is off, and the cluster is empty.
    Pending,
    /// It is off, and the cluster has data or does not support it.
    Off,
}

impl PostgresRules {
    pub(crate) async fn read(client: &ClusterClient) -> anyhow::Result<Self> {
        let definitions = match read_json(client, DEFINITIONS).await {
            Err(Error::Problem(problem)) if problem.status == 404 => return Ok(Self::Off),
            result => result?,
        };
        Ok(match definitions["postgres_rules"].as_bool() {
            Some(true) => Self::On,
            Some(false) if is_empty(client, &definitions).await? => Self::Pending,
            _ => Self::Off,
        })
    }

    /// Switches the setting on if it is pending.
    pub(crate) async fn enable(
        self,
        client: &ClusterClient,
        output: CommandOutput,
    ) -> anyhow::Result<()> {
        if self == Self::Pending {
            run_sql(client, "alter database postgres set aerodb.postgres_rules = on").await?;
            output.note("the cluster was empty, so aerodb.postgres_rules is now on");
        }
        Ok(())
    }
}

/// Operators, keys, settings and deployed functions are not data.
async fn is_empty(client: &ClusterClient, definitions: &Value) -> Result<bool, Error> {
    let has_none = |list: &Value| list.as_array().is_some_and(Vec::is_empty);
    let users = "select 1 from auth.users limit 1";
    Ok(["views", "functions", "sequences"].iter().all(|kind| has_none(&definitions[*kind]))
        && has_none(&read_json(client, "/admin/collections").await?["items"])
        && has_none(&read_json(client, "/storage/v1/bucket").await?)
        && has_none(&run_sql(client, users).await?["results"][0]["rows"]))
}

pub(crate) async fn read_json(client: &ClusterClient, path: &str) -> Result<Value, Error> {
    client.send(&ApiRequest::get(path)).await?.json()
}

/// Runs a script that can be repeated.
pub(crate) async fn run_sql(client: &ClusterClient, sql: &str) -> Result<Value, Error> {
    let request =
        ApiRequest::read_with_body("/admin/sql").raw_json(json!({ "sql": sql }).to_string());
    let deadline = Instant::now() + FEATURE_LEVEL_WAIT_MAX;
    loop {
        match client.send(&request).await {
            Err(Error::Problem(problem))
                if problem.code() == "upgrade_unfinished" && Instant::now() < deadline =>
            {
                tokio::time::sleep(FEATURE_LEVEL_POLL_INTERVAL).await;
            }
            result => return result?.json(),
        }
    }
}
