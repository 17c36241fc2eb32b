//! Requests of a signed-in user do not pay for rows and index entries that were deleted earlier.

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, Exposition, Options};
use serde_json::{Value, json};

use super::{SOON, TestAccount, expect_result};

const SCHEMA: &str = "
    create table jobs (id bigint generated always as identity primary key, payload int);
    create function take_job() returns bigint language sql
    as 'delete from jobs where id = (select id from jobs order by id limit 1) returning id';
    create table rooms (id int primary key, activity int not null);
    create index on rooms (activity);
    insert into rooms select id, id from generate_series(1, 500) id;";
const ROUNDS: u32 = 10;
const DELETED_PER_ROUND: u32 = 100;
const POLLS_PER_ROUND: u32 = 10;
/// More than all requests of the test should skip together, and a tenth of what they would skip if
/// each one stepped over all tombstones.
const SKIPPED_KEYS_MAX: f64 = 22_000.0;

async fn read_metrics(cluster: &Cluster) -> Result<Exposition> {
    let response = cluster.client(1).get("/metrics").await?.ok()?;
    Exposition::parse(response.body.as_str().unwrap_or_default())
}

#[tokio::test(flavor = "multi_thread")]
async fn queues_and_hot_rows_do_not_slow_down_scans() -> Result<()> {
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    cluster.define_sql(SCHEMA).await?;
    let service = cluster.client(1);
    let user = TestAccount::sign_up(&service, "ann").await?.client;
    let add_jobs =
        format!("insert into jobs (payload) select generate_series(1, {DELETED_PER_ROUND})");
    let touch_rooms =
        format!("update rooms set activity = activity + 1000 where id <= {DELETED_PER_ROUND}");
    // This scan passes the updated rooms and their deleted index entries, and then finds room 500.
    let past_hot_rooms =
        format!("/rest/v1/rooms?select=id&order=activity.desc&offset={DELETED_PER_ROUND}&limit=1");
    for _ in 0..ROUNDS {
        for statement in [&add_jobs, "delete from jobs", &touch_rooms] {
            service.query_rows(statement).await?;
        }
        for _ in 0..POLLS_PER_ROUND {
            expect_result(&user, "take_job", json!({}), Value::Null).await?;
            assert_eq!(user.get(&past_hot_rooms).await?.ok()?.body, json!([{ "id": 500 }]));
        }
    }

    // The metric is updated periodically. Each of these requests skips at least 32 keys.
    let skipped_min = f64::from(ROUNDS * POLLS_PER_ROUND * 2 * 32);
    let read_skipped = || async {
        let skipped = read_metrics(&cluster).await?.value("aerodb_storage_skipped_keys_total")?;
        ensure!(skipped >= skipped_min, "only {skipped} keys were counted");
        Ok(skipped)
    };
    let skipped = cluster.wait_until(SOON, "the count of skipped keys", read_skipped).await?;
    assert!(skipped < SKIPPED_KEYS_MAX, "scans skipped {skipped} keys");
    Ok(())
}
