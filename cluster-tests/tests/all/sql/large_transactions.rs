//! Writes beyond the limits of the decide task: their size, their atomicity when the leader fails,
//! and what they cost other clients. `AERODB_TEST_FULL=1` runs them with 100,000 rows.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, Options, SeededDice, TestAnswer, TestClient, figure, rounds};
use reqwest::Method;
use serde_json::{Value, json};

use super::{SOON, TestAccount, assert_checks_pass, expect_rows, expect_sqlstate};

const SCHEMA: &str = "
    create table events (id bigint generated always as identity primary key,
                         owner uuid not null references auth.users on delete cascade,
                         is_seen boolean not null default false);
    create index on events (owner);
    create function mark_seen() returns void language sql
    as 'update events set is_seen = true where owner = auth.uid()';
    create function mark_all() returns void language sql as 'update events set is_seen = true';
    create table tally (id int primary key, removed int not null);
    insert into tally values (1, 0);
    create function count_removed() returns trigger language plpgsql security definer
    as $$ begin update tally set removed = removed + 1 where id = 1; return old; end $$;";

async fn start_cluster(nodes: usize) -> Result<Cluster> {
    let cluster = Cluster::start(nodes, Options::unproxied()).await?;
    cluster.define_sql(SCHEMA).await?;
    Ok(cluster)
}

async fn create_owner(service: &TestClient, name: &str, rows: usize) -> Result<TestAccount> {
    let owner = TestAccount::sign_up(service, name).await?;
    let id = &owner.id;
    let fill = format!("insert into events (owner) select '{id}' from generate_series(1, {rows})");
    service.query_rows(&fill).await?;
    Ok(owner)
}

async fn delete_user(service: &TestClient, user: &TestAccount) -> Result<TestAnswer> {
    service.delete(&format!("/auth/v1/admin/users/{}", user.id)).await
}

/// The number of users with the ID of `owner`, and the number of their events.
async fn count_rows(service: &TestClient, owner: &TestAccount) -> Result<Value> {
    let id = &owner.id;
    let query = format!(
        "select (select count(*) from auth.users where id = '{id}'),
                (select count(*) from events where owner = '{id}')"
    );
    service.query_rows(&query).await
}

#[tokio::test(flavor = "multi_thread")]
async fn every_kind_of_write_can_be_large() {
    let rows = rounds(2_500, 50_000);
    let cluster = start_cluster(1).await.unwrap();
    let service = cluster.client(1);
    let ann = create_owner(&service, "ann", rows).await.unwrap();
    let seen = "select count(*) from events where is_seen";
    let anonymous = async {
        expect_sqlstate(
            &service.with_token(None).call_rpc("mark_all", &json!({})).await?,
            "54000",
        )?;
        expect_rows(&service, seen, json!([[0]])).await
    };
    let function = async {
        ann.client.call_rpc("mark_seen", &json!({})).await?.ok()?;
        expect_rows(&service, seen, json!([[rows]])).await
    };
    let filter = async {
        let unseen = json!({ "is_seen": false });
        service.patch("/rest/v1/events?is_seen=is.true", &unseen).await?.ok()?;
        expect_rows(&service, seen, json!([[0]])).await
    };
    let returning = async {
        let request = service.request(Method::PATCH, "/rest/v1/events?id=gt.0&select=id");
        let request = request.header("prefer", "return=representation");
        let returned = request.json(&json!({ "is_seen": true })).send().await?.ok()?.body;
        ensure!(returned.as_array().map(Vec::len) == Some(rows), "not all rows were returned");
        expect_rows(&service, seen, json!([[rows]])).await
    };
    let cascade = async {
        let trigger = "create trigger count_removed after delete on events
                       for each row execute function count_removed()";
        service.query_rows(trigger).await?;
        delete_user(&service, &ann).await?.ok()?;
        ensure!(count_rows(&service, &ann).await? == json!([[0, 0]]), "rows are left");
        expect_rows(&service, "select removed from tally", json!([[rows]])).await
    };
    assert_checks_pass(&[
        ("an anonymous caller keeps the ordinary limits", anonymous.await),
        ("a user's function", function.await),
        ("an update by filter", filter.await),
        ("an update that returns its rows", returning.await),
        ("the deletion of a user fires all triggers", cascade.await),
    ]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_delete_is_atomic_when_the_leader_is_killed() {
    let rows = rounds(3_000, 100_000);
    let cluster = start_cluster(3).await.unwrap();
    let (mut dice, mut window_ms) = (SeededDice(84), 0);
    for round in 0..rounds(3, 12) {
        let leader = cluster.wait_leader(SOON).await.unwrap();
        let service = cluster.client(leader.id % 3 + 1);
        let owner = create_owner(&service, &format!("user{round}"), rows).await.unwrap();
        let (since, began) = (cluster.wait_converged(SOON).await.unwrap().revision, Instant::now());
        // The first round measures the time within which the others kill the leader.
        let kill = async {
            if round > 0 {
                tokio::time::sleep(Duration::from_millis(dice.below(window_ms))).await;
                cluster.node(leader.id).kill().unwrap();
            }
        };
        let (response, ()) = tokio::join!(delete_user(&service, &owner), kill);
        if round == 0 {
            window_ms = began.elapsed().as_millis() as u64 + 1;
        } else {
            cluster.node(leader.id).start().unwrap();
            cluster.wait_ready(SOON).await.unwrap();
        }
        let count = || count_rows(&service, &owner);
        let left = cluster.wait_until(SOON, "a read", count).await.unwrap();
        if left != json!([[0, 0]]) {
            assert_eq!(left, json!([[1, rows]]), "round {round}");
            assert!(!response.unwrap().status.is_success(), "an acknowledged delete was lost");
            delete_user(&service, &owner).await.unwrap();
            assert_eq!(count_rows(&service, &owner).await.unwrap(), json!([[0, 0]]));
        }
        let feed = format!("/api/events/_changes?since={since}&images=none");
        let feed = service.get(&feed).await.unwrap().ok().unwrap().body;
        let events =
            feed.as_str().unwrap().lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        let deletes: Vec<_> = events.filter(|event| event["type"] == "delete").collect();
        assert_eq!(deletes.len(), rows, "round {round}");
        assert!(deletes.iter().all(|event| event["revision"] == deletes[0]["revision"]));
    }
    cluster.wait_converged(SOON).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn other_writes_succeed_during_a_large_delete() {
    let rows = rounds(5_000, 100_000);
    let cluster = start_cluster(3).await.unwrap();
    let service = cluster.client(cluster.wait_leader(SOON).await.unwrap().id % 3 + 1);
    let bob = create_owner(&service, "bob", 1).await.unwrap();
    for is_conflicting in [false, true] {
        let ann = create_owner(&service, &format!("ann-{is_conflicting}"), rows).await.unwrap();
        let mut longest = Duration::ZERO;
        let write = async {
            loop {
                let began = Instant::now();
                let row = json!({ "owner": if is_conflicting { &ann.id } else { &bob.id } });
                let response = service.post("/rest/v1/events", &row).await.unwrap();
                // The owner may be gone by now.
                let is_late = is_conflicting && response.code() == Some("23503");
                assert!(response.status == 201 || is_late, "{response}");
                longest = longest.max(began.elapsed());
            }
        };
        let began = Instant::now();
        let response = tokio::select! {
            response = delete_user(&service, &ann) => response.unwrap(),
            never = write => never,
        };
        let (took_ms, longest_ms) =
            (began.elapsed().as_millis() as u64, longest.as_millis() as u64);
        response.ok().unwrap();
        assert_eq!(count_rows(&service, &ann).await.unwrap(), json!([[0, 0]]));
        figure(
            "large_delete",
            json!({ "rows": rows, "conflicts": is_conflicting, "ms": took_ms, "longest_write_ms": longest_ms }),
        );
    }
}
