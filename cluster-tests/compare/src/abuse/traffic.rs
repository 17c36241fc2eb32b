//! The connections of the abusers, and the writes of the other user.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, LazyLock, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;
use tokio::time::{Instant, interval, sleep};

use super::fixture::AbusedCluster;
use super::postgres::{AbusiveSession, OpenConnection, POSTGRES_SERVICE};
use super::roles::{ROLES_SERVICE, choose_connection_factor};
use super::scenarios::{Abuse, Scenario};

/// The time between two writes of the other user.
const WRITE_INTERVAL: Duration = Duration::from_millis(20);
/// The pause before an abuser reconnects. It stands for a network's round trip, and keeps the
/// abusers from taking the CPU that the nodes share with them.
const RECONNECT_PAUSE: Duration = Duration::from_millis(20);

/// Runs the PostgreSQL abusers. A client hashes its password for each login, which would otherwise
/// block the tasks that time the writes.
static SESSION_RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
    Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("starting a runtime")
});

pub(super) struct WriteLatency {
    pub(super) median_ms: f64,
    pub(super) p99_ms: f64,
    /// The writes without a 2xx response, by status.
    pub(super) failed: BTreeMap<String, u64>,
}

/// Writes at a steady pace for `time`, to all nodes in turn, without waiting for responses.
pub(super) async fn measure_writes(
    cluster: &AbusedCluster,
    time: Duration,
) -> Result<WriteLatency> {
    let nodes = &cluster.aerodb.cluster;
    let clients: Vec<_> =
        nodes.ids().map(|id| nodes.client(id).with_token(Some(&cluster.writer))).collect();
    let (end, mut ticks, mut writes) =
        (Instant::now() + time, interval(WRITE_INTERVAL), JoinSet::new());
    for client in clients.iter().cycle() {
        if ticks.tick().await >= end {
            break;
        }
        let client = client.clone();
        writes.spawn(async move {
            let began = Instant::now();
            let response = client.post("/rest/v1/writes", &json!({ "n": 1 })).await;
            (began.elapsed(), response.ok().map(|response| response.status.as_u16()))
        });
    }
    let mut writes = writes.join_all().await;
    ensure!(!writes.is_empty(), "no write was sent in {time:?}");
    writes.sort();
    let median_ms = writes[writes.len() / 2].0.as_secs_f64() * 1e3;
    let p99_ms = writes[(writes.len() - 1) * 99 / 100].0.as_secs_f64() * 1e3;
    let mut failed = BTreeMap::new();
    for (_, status) in writes.iter().filter(|(_, status)| !matches!(status, Some(200..300))) {
        count_status(&mut failed, *status);
    }
    Ok(WriteLatency { median_ms, p99_ms, failed })
}

/// Lists how often each status occurred.
pub(super) fn describe_statuses(statuses: &BTreeMap<String, u64>) -> String {
    let counts = statuses.iter().map(|(status, count)| format!("{count} × {status}"));
    if statuses.is_empty() { "none".to_owned() } else { counts.collect::<Vec<_>>().join(" + ") }
}

/// How often the abusers got each HTTP status or SQLSTATE.
type StatusCounts = Arc<Mutex<BTreeMap<String, u64>>>;

/// Counts a response, or a connection that failed without one.
fn count_status(statuses: &mut BTreeMap<String, u64>, status: Option<impl ToString>) {
    let name = status.map_or_else(|| "reset".to_owned(), |status| status.to_string());
    *statuses.entry(name).or_default() += 1;
}

async fn repeat_session(
    session: AbusiveSession,
    mut opened: Option<OpenConnection>,
    statuses: StatusCounts,
) {
    loop {
        let sqlstate = session.run(opened.take()).await;
        count_status(&mut statuses.lock().unwrap_or_else(PoisonError::into_inner), sqlstate);
        sleep(RECONNECT_PAUSE).await;
    }
}

/// The abusers' connections.
pub(super) struct Abusers {
    connections: JoinSet<()>,
    statuses: StatusCounts,
}

impl Abusers {
    /// Closes the connections, and describes the responses that they got.
    pub(super) async fn stop(mut self) -> String {
        self.connections.shutdown().await;
        describe_statuses(&self.statuses.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

/// Has an anonymous caller and a user each run `scenario` on so many connections to the leader.
pub(super) async fn start_abuse(
    cluster: &AbusedCluster,
    scenario: &Scenario,
    connections: usize,
) -> Result<Abusers> {
    let leader = cluster.find_leader().await?;
    let mut abusers = Abusers { connections: JoinSet::new(), statuses: StatusCounts::default() };
    let is_role = scenario.service == ROLES_SERVICE;
    if is_role || scenario.service == POSTGRES_SERVICE {
        let factor = if is_role { choose_connection_factor(scenario.abuse) } else { 2 };
        let mut sessions = Vec::new();
        for _ in 0..factor * connections {
            let session = AbusiveSession::new(scenario, &cluster.logins, leader);
            // The client takes seconds to hash a role's password so often, so it logs in before the
            // measured time. Concurrent logins could exceed the node's startup timeout.
            let opened = if is_role { session.open().await? } else { None };
            sessions.push((session, opened));
        }
        for (session, opened) in sessions {
            let abuse = repeat_session(session, opened, abusers.statuses.clone());
            abusers.connections.spawn_on(abuse, SESSION_RUNTIME.handle());
        }
        return Ok(abusers);
    }
    let address: SocketAddr = leader.url().trim_start_matches("http://").parse()?;
    let user = match scenario.abuse {
        Abuse::FileMetadata => &cluster.abuser_without_quota,
        _ => &cluster.abuser,
    };
    let body: Arc<[u8]> = scenario.body.as_slice().into();
    for credential in [String::new(), format!("authorization: Bearer {user}\r\n")] {
        for number in 0..connections {
            let is_stalled = scenario.abuse == Abuse::StalledBodies;
            let body = if is_stalled && number % 2 == 0 { body[..1].into() } else { body.clone() };
            let framing = if is_stalled {
                format!("transfer-encoding: chunked\r\n\r\n{:x}\r\n", body.len())
            } else {
                format!("content-length: {}\r\n\r\n", body.len())
            };
            let Scenario { line, headers, .. } = scenario;
            let head =
                format!("{line} HTTP/1.1\r\nhost: {address}\r\n{credential}{headers}{framing}");
            let request = AbusiveRequest { abuse: scenario.abuse, address, head, body };
            abusers.connections.spawn(request.repeat(abusers.statuses.clone()));
        }
    }
    Ok(abusers)
}

struct AbusiveRequest {
    abuse: Abuse,
    address: SocketAddr,
    head: String,
    body: Arc<[u8]>,
}

impl AbusiveRequest {
    async fn repeat(self, statuses: StatusCounts) {
        loop {
            let sent = self.send().await;
            let status = sent.as_ref().ok().map(|(status, _)| *status);
            count_status(&mut statuses.lock().unwrap_or_else(PoisonError::into_inner), status);
            match (self.abuse, sent) {
                (Abuse::UnreadResponses, Ok((200, _open))) => std::future::pending().await,
                // A streaming route responds before the body has ended.
                (Abuse::StalledBodies, Ok((200, mut open))) => {
                    let _ = tokio::io::copy(&mut open, &mut tokio::io::sink()).await;
                }
                _ => {}
            }
            sleep(RECONNECT_PAUSE).await;
        }
    }

    /// Sends the request, and reads the status of the response.
    async fn send(&self) -> io::Result<(u16, TcpStream)> {
        let socket = TcpSocket::new_v4()?;
        socket.set_recv_buffer_size(4_096)?;
        let mut stream = socket.connect(self.address).await?;
        let head = self.head.replacen("{n}", &rand::random::<u64>().to_string(), 1);
        stream.write_all(head.as_bytes()).await?;
        stream.write_all(&self.body).await?;
        let mut line = [0; "HTTP/1.1 200".len()];
        stream.read_exact(&mut line).await?;
        let status = String::from_utf8_lossy(&line["HTTP/1.1 ".len()..]).parse();
        Ok((status.map_err(io::Error::other)?, stream))
    }
}
