//! Tests the conversion to feature level 12, which gives each table its own record of who can use
//! its sequences and how closed operations fail.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, NodeId, Options, wait_until};
use serde_json::json;

use super::{SOON, find_release, start_release, upgrade_node};

const TABLES: usize = 150;

/// The tables that the audit log of node `id` lists as converted.
async fn list_converted(cluster: &Cluster, id: NodeId) -> Result<BTreeSet<String>> {
    let page = cluster.client(id).get("/admin/audit?action=sql_upgraded&limit=500").await?.ok()?;
    let entries = page.body["items"].as_array().into_iter().flatten();
    let tables = entries.filter_map(|entry| entry["detail"]["tables"].as_array()).flatten();
    Ok(tables.filter_map(|name| name.as_str().map(str::to_owned)).collect())
}

async fn check_access(cluster: &Cluster, id: NodeId) -> Result<()> {
    let anonymous = cluster.client(id).with_token(None);
    for number in [0, TABLES / 2, TABLES - 1] {
        let table = format!("/rest/v1/items_{number:03}");
        // Row-level security without a policy finds no rows, and a missing grant is an error.
        ensure!(anonymous.get(&table).await?.ok()?.body == json!([]));
        ensure!(anonymous.post(&table, &json!({})).await?.body["code"] == "42501");
        let sequence = json!({ "name": format!("items_{number:03}_id_seq") });
        let drawn = anonymous.call_rpc("draw", &sequence).await?.body;
        ensure!(drawn["code"] == "42501", "{drawn}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_leader_finishes_the_conversion_of_tables() -> Result<()> {
    let Some(release) = find_release() else { return Ok(()) };
    let cluster = start_release(&release, Options::unproxied()).await;
    let mut schema = "alter database postgres set aerodb.postgres_rules = on;
        create function draw(name text) returns bigint language sql as 'select nextval(name)';"
        .to_owned();
    for number in 0..TABLES {
        schema += &format!(
            "create table items_{number:03} (id serial primary key);
             alter table items_{number:03} enable row level security;
             revoke insert on items_{number:03} from anon;
             revoke all on sequence items_{number:03}_id_seq from anon;"
        );
    }
    cluster.client(1).run_sql(&schema).await?.ok()?;
    check_access(&cluster, 1).await?;

    upgrade_node(&cluster, 1).await?;
    upgrade_node(&cluster, 2).await?;
    cluster.promote(1, SOON).await?;
    // Until the last node is upgraded, definitions keep the form that it reads.
    cluster.define_sql("create table later (id serial primary key)").await?;
    check_access(&cluster, 3).await?;
    ensure!(list_converted(&cluster, 1).await?.is_empty());

    let upgraded = upgrade_node(&cluster, 3);
    let has_begun = || async {
        ensure!(!list_converted(&cluster, 2).await?.is_empty());
        Ok(())
    };
    let (upgraded, begun) = tokio::join!(upgraded, wait_until(SOON, "a table", has_begun));
    upgraded.and(begun)?;
    cluster.node(1).kill()?;
    let has_finished = || async {
        check_access(&cluster, 2).await?;
        ensure!(list_converted(&cluster, 2).await?.len() == TABLES + 1);
        Ok(())
    };
    cluster.wait_until(2 * SOON, "all tables", has_finished).await?;

    cluster.node(1).start()?;
    cluster.wait_ready(SOON).await?;
    cluster.define_sql("alter table later add note text").await?;
    for id in cluster.ids() {
        check_access(&cluster, id).await?;
    }
    cluster.wait_converged(SOON).await.map(drop)
}
