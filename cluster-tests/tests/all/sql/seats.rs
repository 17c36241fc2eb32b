//! Clients compete for seats through a function while the leader is killed.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, NodeId, Options, TestAnswer};
use futures::future::try_join_all;
use reqwest::Method;
use serde_json::json;

use super::{SOON, TestAccount, expect_rows};

const CLIENTS: usize = 64;
/// The clients share these accounts, because each sign-up hashes a password.
const USERS: usize = 8;
const SEATS: usize = 1_000;
const BOOKINGS_BEFORE_KILL: usize = 300;
const RETRY_PAUSE: Duration = Duration::from_millis(20);
const SOLD_OUT_WITHIN: Duration = Duration::from_secs(120);

/// `token` has no unique index, so a call that takes effect twice leaves two rows.
const SCHEMA: &str = "
    create table events (id text primary key, seats int not null);
    create table bookings (id uuid primary key default gen_random_uuid(), token text not null,
      event_id text not null references events, user_id uuid not null, seat int not null);
    alter table events enable row level security;
    alter table bookings enable row level security;
    create function take_seat(event text, call_token text) returns int
    language plpgsql security definer as $$
    declare free int;
    begin
      update events set seats = seats - 1 where id = event and seats > 0 returning seats into free;
      if not found then raise exception 'sold out'; end if;
      insert into bookings (token, event_id, user_id, seat)
      values (call_token, event, auth.uid(), free);
      return free;
    end $$;";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CallOutcome {
    Booked(usize),
    SoldOut,
    Unknown,
}

struct RecordedCall {
    token: String,
    client_number: usize,
    outcome: CallOutcome,
}

struct SeatSale {
    cluster: Cluster,
    leader: NodeId,
    users: Vec<TestAccount>,
    acknowledged: AtomicUsize,
    interrupted: AtomicUsize,
}

/// Half of each user's clients send `Idempotency-Key`.
fn sends_key(client_number: usize) -> bool {
    client_number < CLIENTS / 2
}

impl SeatSale {
    async fn send_call(&self, number: usize, node: usize, token: &str) -> Result<TestAnswer> {
        let nodes = self.cluster.nodes();
        let client = self.users[number % USERS].client.at(nodes[node % nodes.len()].url());
        let mut request = client.request(Method::POST, "/rest/v1/rpc/take_seat");
        if sends_key(number) {
            request = request.header("idempotency-key", token);
        }
        request.json(&json!({ "event": "gala", "call_token": token })).send().await
    }

    /// Books seats until none are left. After an unknown outcome, a client with idempotency keys
    /// repeats the call on the next node, and any other client makes a new call.
    async fn run_client(&self, number: usize) -> Result<Vec<RecordedCall>> {
        let (mut calls, mut node) = (Vec::new(), number);
        loop {
            let token = format!("{number}-{}", calls.len());
            let outcome = match self.send_call(number, node, &token).await {
                Ok(response) if response.status == 200 => {
                    CallOutcome::Booked(serde_json::from_value(response.body)?)
                }
                Ok(response) if response.code() == Some("P0001") => CallOutcome::SoldOut,
                Ok(response) => {
                    let is_transient = matches!(response.status.as_u16(), 429 | 503 | 504);
                    ensure!(is_transient, "call {token}: {response}");
                    CallOutcome::Unknown
                }
                Err(_) => {
                    self.interrupted.fetch_add(1, Ordering::Relaxed);
                    CallOutcome::Unknown
                }
            };
            if outcome != CallOutcome::Unknown || !sends_key(number) {
                calls.push(RecordedCall { token, client_number: number, outcome });
            }
            match outcome {
                CallOutcome::Booked(_) => {
                    if self.acknowledged.fetch_add(1, Ordering::Relaxed) == BOOKINGS_BEFORE_KILL {
                        self.cluster.node(self.leader).kill()?;
                    }
                }
                CallOutcome::SoldOut => return Ok(calls),
                CallOutcome::Unknown => {
                    node += 1;
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn sql_books_each_seat_once_while_the_leader_is_killed() {
    let cluster = Cluster::start(3, Options::unproxied()).await.unwrap();
    let script = format!("{SCHEMA} insert into events values ('gala', {SEATS});");
    cluster.define_sql(&script).await.unwrap();
    let mut users = Vec::new();
    for number in 0..USERS {
        users
            .push(TestAccount::sign_up(&cluster.client(1), &format!("fan{number}")).await.unwrap());
    }
    let leader = cluster.wait_leader(SOON).await.unwrap();
    let (acknowledged, interrupted) = Default::default();
    let sale = SeatSale { cluster, leader: leader.id, users, acknowledged, interrupted };

    let clients = try_join_all((0..CLIENTS).map(|number| sale.run_client(number)));
    let calls = tokio::time::timeout(SOLD_OUT_WITHIN, clients).await.unwrap().unwrap();
    let calls: Vec<RecordedCall> = calls.into_iter().flatten().collect();
    let cluster = &sale.cluster;
    cluster.wait_leader_after(leader.term, SOON).await.unwrap();
    assert!(sale.interrupted.load(Ordering::Relaxed) > 0, "the kill interrupted no call");
    cluster.node(leader.id).start().unwrap();
    cluster.wait_ready(SOON).await.unwrap();
    cluster.wait_converged(SOON).await.unwrap();

    let client = cluster.client(leader.id);
    expect_rows(&client, "select seats from events", json!([[0]])).await.unwrap();
    let rows = client.query_rows("select token, seat, user_id from bookings order by seat").await;
    let rows: Vec<(String, usize, String)> = serde_json::from_value(rows.unwrap()).unwrap();
    assert_eq!(rows.len(), SEATS);
    assert!(rows.iter().map(|row| row.1).eq(0..SEATS), "a seat was skipped or sold twice");
    let mut bookings: BTreeMap<_, _> =
        rows.into_iter().map(|(token, seat, user)| (token, (seat, user))).collect();
    assert_eq!(bookings.len(), SEATS, "a call took effect twice");
    for RecordedCall { token, client_number, outcome } in &calls {
        let (booking, user) = (bookings.remove(token), &sale.users[client_number % USERS]);
        match outcome {
            CallOutcome::Booked(seat) => {
                assert_eq!(booking, Some((*seat, user.id.clone())), "call {token}");
            }
            CallOutcome::SoldOut => assert_eq!(booking, None, "call {token}"),
            CallOutcome::Unknown => {}
        }
    }
    assert!(bookings.is_empty(), "nobody asked for {bookings:?}");

    // A retry returns the original result, although the function would now fail.
    for call in calls.iter().filter(|call| sends_key(call.client_number)).step_by(10) {
        let CallOutcome::Booked(seat) = call.outcome else { continue };
        let response = sale.send_call(call.client_number, seat, &call.token).await.unwrap();
        assert_eq!(response.body, json!(seat), "retry of {}", call.token);
    }
}
