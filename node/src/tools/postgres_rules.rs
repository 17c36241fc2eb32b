//! Switches `aerodb.postgres_rules` on in a cluster that no other app uses. No command switches it
//! off.

use std::time::{Duration, Instant};

use aerodb_ddl::POSTGRES_RULES_ON;
use serde_json::{Value, json};

use crate::shared::client::{ApiRequest, ClusterClient, Error};
use crate::shared::output::CommandOutput;

pub(crate) const DEFINITIONS: &str = "/admin/sql/definitions";
/// The project file with the policies on the quickstart's sample data.
const QUICKSTART_POLICIES: &str = "policies/cities";
/// A new cluster raises its feature level shortly after it starts.
const FEATURE_LEVEL_WAIT_MAX: Duration = Duration::from_secs(20);
const FEATURE_LEVEL_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The setting in a cluster that a command is about to fill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PostgresRules {
    On,
    /// It is off, and the command switches it on.
    Pending,
    /// It is off, and the cluster is in use or does not support it.
    Off,
}

impl PostgresRules {
    /// The setting is pending only in an empty cluster.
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

    /// As [`Self::read`], but test data does not count: the setting is pending unless an app has
    /// SQL tables or policies.
    pub(crate) async fn read_for_deployment(client: &ClusterClient) -> anyhow::Result<Self> {
        let rules = Self::read(client).await?;
        if rules != Self::Off {
            return Ok(rules);
        }
        let definitions = read_optional(client, DEFINITIONS).await?;
        if definitions["postgres_rules"] != false || definitions["tables"] != json!([]) {
            return Ok(Self::Off);
        }
        let project = read_optional(client, "/admin/project").await?;
        let Some(files) = project["files"].as_object() else { return Ok(Self::Off) };
        let has_policies = files.iter().any(|(file, content)| {
            file.starts_with("policies/") && file != QUICKSTART_POLICIES && *content != json!([])
        });
        Ok(if has_policies { Self::Off } else { Self::Pending })
    }

    /// Switches the setting on if it is pending.
    pub(crate) async fn enable(
        self,
        client: &ClusterClient,
        output: CommandOutput,
    ) -> anyhow::Result<()> {
        if self == Self::Pending {
            run_sql(client, POSTGRES_RULES_ON).await?;
            output.note("aerodb.postgres_rules is now on");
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

/// Returns null if the caller lacks the permission, or an older cluster lacks the route.
pub(crate) async fn read_optional(client: &ClusterClient, path: &str) -> Result<Value, Error> {
    match read_json(client, path).await {
        Err(Error::Problem(problem)) if matches!(problem.status, 403 | 404) => Ok(Value::Null),
        result => result,
    }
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
