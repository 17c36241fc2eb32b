//! Tests transactions whose rows *spill* to the log before they commit ("Hidden writes" in
//! docs/design/replication.md). A threshold of three rows makes even small transactions spill.
//!
//! Each spill is a *hidden batch*. Before the first one, the transaction *marks* the table, which
//! hides its batches from other readers until it commits. The tests call its connection the
//! *owner*.

mod definitions;
mod differential;
mod policies;
mod queues;
mod readers;
mod recovery;
mod rollbacks;
mod truncation;
mod writers;

use anyhow::{Context, Result, ensure};
use cluster_tests::{Cluster, DatabaseLogin, Exposition, Options, SPILL_EARLY_FLAG, TestClient};
use serde_json::Value;
use tokio_postgres::Client;

use super::{OK, SOON, expect, wait_for_waiter};

const SCHEMA: &str = "
    create table items (id int primary key, code int unique, amount int, body text);
    create index on items (amount);
    create index on items using gin (to_tsvector('english', body));
    create table parts (id int primary key, item int references items);
    create table notes (id int primary key);
    insert into items select n, n, 1, 'apple' from generate_series(1, 30) n";

/// Each statement spills. Together they delete 1 to 10, update 11 to 20 and insert 31 to 50.
const CHANGES: [&str; 3] = [
    "insert into items select n, n, 5, 'plum' from generate_series(31, 60) n",
    "update items set amount = 2, body = 'pear' where id <= 20 or id > 30",
    "delete from items where id <= 10 or id > 50",
];
const TOTALS: &str = "select count(*), sum(amount) from items";
const TOTALS_BEFORE: &str = "30,30";
const TOTALS_AFTER: &str = "40,70";

/// A cluster whose clients use a follower, if it has one.
struct SpillFixture {
    cluster: Cluster,
    login: DatabaseLogin,
}

impl SpillFixture {
    /// Starts nodes that spill early, with [`SCHEMA`].
    async fn start(node_count: usize) -> Result<Self> {
        let fixture = Self::start_empty(node_count, &[SPILL_EARLY_FLAG]).await?;
        fixture.cluster.define_sql(SCHEMA).await?;
        Ok(fixture)
    }

    async fn start_empty(node_count: usize, flags: &[&str]) -> Result<Self> {
        let args = flags.iter().map(|flag| (*flag).to_owned()).collect();
        let options = Options { postgres: true, args, ..Options::unproxied() };
        let cluster = Cluster::start(node_count, options).await?;
        let login = cluster.create_login("app", "service").await?;
        Ok(Self { cluster, login })
    }

    async fn choose_node(&self) -> Result<u64> {
        let leader = self.cluster.wait_leader(SOON).await?.id;
        let is_follower = |id: &u64| *id != leader && self.cluster.node(*id).is_running();
        Ok(self.cluster.ids().find(is_follower).unwrap_or(leader))
    }

    async fn connect(&self) -> Result<Client> {
        self.login.connect(self.cluster.node(self.choose_node().await?)).await
    }

    async fn connect_http(&self) -> Result<TestClient> {
        Ok(self.cluster.client(self.choose_node().await?))
    }

    async fn count_batches(&self) -> Result<f64> {
        self.count_batches_of(self.cluster.wait_leader(SOON).await?.id).await
    }

    /// Counts the hidden batches and reverts that `node` has proposed since it started.
    async fn count_batches_of(&self, node: u64) -> Result<f64> {
        let response = self.cluster.client(node).get("/metrics").await?.ok()?;
        let metrics = Exposition::parse(response.body.as_str().context("no metrics")?)?;
        Ok(metrics.all("aerodb_hidden_steps_total").iter().map(|(_, value)| *value).sum())
    }

    async fn wait_for_batches_above(&self, earlier: f64) -> Result<()> {
        let has_risen = || async {
            ensure!(self.count_batches().await? > earlier, "no rows have spilled");
            Ok(())
        };
        self.cluster.wait_until(SOON, "a hidden step", has_risen).await
    }

    /// Runs a script that must succeed and spill.
    async fn spill(&self, client: &Client, script: &str) -> Result<()> {
        let earlier = self.count_batches().await?;
        expect(client, script, OK).await?;
        self.wait_for_batches_above(earlier).await.with_context(|| script.to_owned())
    }

    /// Returns a new connection whose open transaction has spilled in each of `statements`.
    async fn begin_with(&self, statements: &[&str]) -> Result<Client> {
        let client = self.connect().await?;
        expect(&client, "begin", OK).await?;
        for statement in statements {
            self.spill(&client, statement).await?;
        }
        Ok(client)
    }

    async fn read_revision(&self) -> Result<u64> {
        let response = self.connect_http().await?.get("/api/items").await?.ok()?;
        response.revision().context("no revision")
    }

    /// The changes of `items` after the revision `since`.
    async fn read_feed(&self, since: u64) -> Result<Vec<Value>> {
        let path = format!("/api/items/_changes?since={since}");
        let body = self.connect_http().await?.get(&path).await?.ok()?.body;
        // A response with only one line is valid JSON, so the test client has already parsed it.
        let mut events: Vec<Value> = match body {
            Value::String(lines) => {
                lines.lines().map(serde_json::from_str).collect::<Result<_, _>>()?
            }
            event => vec![event],
        };
        let last = events.last().context("an empty feed")?;
        ensure!(last["type"] == "bookmark" && last["more"] == false, "an incomplete feed: {last}");
        events.retain(|event| event["type"] != "bookmark");
        Ok(events)
    }
}
