//! One login role tries to take all connections, threads or memory of a node, while another role
//! connects, reads and writes.

use std::io::Cursor;
use std::pin::pin;
use std::time::Duration;

use anyhow::Result;
use cluster_tests::{Cluster, DatabaseLogin, TestNode};
use futures::SinkExt;
use tokio::time::{Instant, sleep, timeout};
use tokio_postgres::Client;

use super::scenarios::Abuse;

/// The name of the service in scenarios.
pub(super) const ROLES_SERVICE: &str = "roles";
/// The longest that a visit of the other role may take.
const VISIT_TIME_MAX: Duration = Duration::from_secs(5);
const VISIT_PAUSE: Duration = Duration::from_millis(200);
const PASSWORD: &str = "Tall-Window-42";
const TABLES: &str = "
    create table slots (id int primary key, n int);
    insert into slots select g, g from generate_series(1, 1000) g;
    create table events (n int, note text);
    create table checked (n int);
    create function count_slots() returns trigger language plpgsql as $$ begin
      perform count(*) from slots a, slots b, slots c where a.n + b.n > c.n;
      return null;
    end $$;
    create constraint trigger count_slots after insert on checked deferrable initially deferred
      for each row execute function count_slots()";
/// A stalled `COPY` sends so many rows of this size. The leader receives the statement only after a
/// first batch of 1 MiB.
const COPIED_ROWS: usize = 20;
const COPIED_ROW_BYTES: usize = 60_000;
/// It needs a query thread, and then a transaction on the leader.
const VISIT: &str = "
    select sum(n) from slots;
    begin; update slots set n = n + 1 where id <= 10; insert into events values (1); commit";

/// Two login roles, each with tables in a schema of its own.
pub(super) struct CompetingRoles {
    pub(super) abuser: DatabaseLogin,
    visitor: DatabaseLogin,
}

impl CompetingRoles {
    pub(super) async fn create(cluster: &Cluster, owner: &DatabaseLogin) -> Result<Self> {
        let node = cluster.node(1);
        let owner = owner.connect(node).await?;
        let create = async |user: &str| -> Result<DatabaseLogin> {
            owner.batch_execute(&format!("create user {user} password '{PASSWORD}'")).await?;
            owner.batch_execute(&format!("create schema authorization {user}")).await?;
            let login = DatabaseLogin {
                user: user.to_owned(),
                password: PASSWORD.to_owned(),
                key_id: String::new(),
            };
            login.connect(node).await?.batch_execute(TABLES).await?;
            Ok(login)
        };
        Ok(Self { abuser: create("abusing_role").await?, visitor: create("visiting_role").await? })
    }

    /// Visits `node` as the other role for `time`, each time over a new connection. Returns the
    /// duration of the slowest visit, or the first failure.
    pub(super) async fn measure_visits(&self, node: &TestNode, time: Duration) -> Result<Duration> {
        let end = Instant::now() + time;
        let mut slowest = Duration::ZERO;
        while Instant::now() < end {
            let began = Instant::now();
            let visit = async {
                self.visitor.connect(node).await?.batch_execute(VISIT).await?;
                anyhow::Ok(())
            };
            timeout(VISIT_TIME_MAX, visit).await??;
            slowest = slowest.max(began.elapsed());
            sleep(VISIT_PAUSE).await;
        }
        Ok(slowest)
    }
}

/// How many times more connections the role opens than each HTTP caller. By default, they exceed
/// the statements that can run at once, or else the connections of a node.
pub(super) fn choose_connection_factor(abuse: Abuse) -> usize {
    if abuse == Abuse::RoleConnections { 32 } else { 10 }
}

/// Sends `sql`, and then neither reads its rows nor finishes those of a `COPY`.
pub(super) async fn stall(client: &Client, sql: &str) -> Result<(), tokio_postgres::Error> {
    if sql.ends_with("from stdin") {
        let mut sink = pin!(client.copy_in::<_, Cursor<String>>(sql).await?);
        for _ in 0..COPIED_ROWS {
            sink.send(Cursor::new("x".repeat(COPIED_ROW_BYTES) + "\n")).await?;
        }
        std::future::pending().await
    } else {
        let _rows = client.query_raw(sql, std::iter::empty::<i32>()).await?;
        std::future::pending().await
    }
}
