//! Starts the current build on the data directories of 0.3.0 in `stored`, and tests the conversion
//! of their grants and indexes.

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, Options};
use serde_json::{Value, json};
use tokio::process::Command;

use super::SOON;

/// A single node on the data of the archive `name`.
pub(super) async fn start_stored_node(name: &str) -> Result<Cluster> {
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    let node = cluster.node(1);
    node.kill()?;
    node.wipe()?;
    std::fs::create_dir_all(node.data_dir())?;
    let archive = format!("{}/tests/all/upgrade/stored/{name}.tar.gz", env!("CARGO_MANIFEST_DIR"));
    let mut tar = Command::new("tar");
    let status = tar.args(["-xzf", &archive, "-C"]).arg(node.data_dir()).status().await?;
    ensure!(status.success(), "cannot unpack {archive}");
    node.start()?;
    cluster.wait_ready(SOON).await?;
    Ok(cluster)
}

/// Checks the status of each request for each role, and the rows that it returns.
async fn check_access(cluster: &Cluster) -> Result<()> {
    let anonymous = cluster.client(1).with_token(None);
    let user = json!({ "email": "ann@example.com", "password": "a long password 7" });
    let session = anonymous.post("/auth/v1/token?grant_type=password", &user).await?.ok()?.body;
    let mut decisions = String::new();
    for (role, client) in [
        ("anon", anonymous),
        ("authenticated", cluster.client(1).with_token(session["access_token"].as_str())),
        ("service_role", cluster.client(1)),
    ] {
        let card = "/rest/v1/cards?id=eq.1";
        for (request, response) in [
            ("reads drafts", client.get("/rest/v1/drafts?select=id&order=id").await?),
            ("reads label", client.get("/rest/v1/cards?select=label").await?),
            ("reads pin", client.get("/rest/v1/cards?select=pin").await?),
            ("writes label", client.patch(card, &json!({ "label": "a" })).await?),
            ("writes pin", client.patch(card, &json!({ "pin": "1234" })).await?),
            ("deletes", client.delete(card).await?),
            ("draws an ID", client.post("/rest/v1/tickets", &json!({ "note": "a" })).await?),
        ] {
            decisions += &format!("{role} {request}: {}", response.status.as_u16());
            if response.body.is_array() {
                decisions += &format!(" {}", response.body);
            }
            decisions.push('\n');
        }
    }
    assert_eq!(decisions, include_str!("stored/access.txt"));
    Ok(())
}

/// Waits until the leader has converted the grants and the indexes, and returns those of `tasks`.
async fn wait_for_conversions(cluster: &Cluster) -> Result<Vec<Value>> {
    let client = cluster.client(1);
    let have_finished = || async {
        let entries = client.get("/admin/audit?action=sql_upgraded").await?.ok()?.body;
        // A pass over the catalog ends with a command that names no table.
        let mut items = entries["items"].as_array().into_iter().flatten();
        ensure!(items.any(|it| it["detail"]["tables"] == json!([])), "{entries}");
        let mut body = client.get("/admin/collections/tasks/indexes").await?.ok()?.body;
        let indexes: Vec<Value> = serde_json::from_value(body["items"].take())?;
        ensure!(indexes.iter().all(|index| index.get("replacement").is_none()), "{indexes:?}");
        Ok(indexes)
    };
    cluster.wait_until(SOON, "the conversions", have_finished).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn grants_and_indexes_of_0_3_0_are_converted_although_the_node_is_killed() -> Result<()> {
    let cluster = start_stored_node("definitions").await?;
    cluster.node(1).restart()?;
    cluster.wait_ready(SOON).await?;
    check_access(&cluster).await?;
    for index in wait_for_conversions(&cluster).await? {
        ensure!(index["entries"] == 200, "{index}");
    }
    check_access(&cluster).await?;

    let client = cluster.client(1);
    for condition in ["true", "n > 0", "owner_id = 1", "due > '2000-01-01'"] {
        let query = format!("select count(id) from tasks where {condition}");
        assert_eq!(client.query_rows(&query).await?, json!([[200]]), "{query}");
    }
    // A change derives the policies again, now from the converted grants.
    for table in ["cards", "drafts", "tickets"] {
        client.query_rows(&format!("alter table {table} add remark text")).await?;
    }
    check_access(&cluster).await?;

    client.query_rows("create table later as select 1 as n").await?;
    assert_eq!(client.with_token(None).get("/rest/v1/later").await?.body["code"], "42501");
    Ok(())
}
