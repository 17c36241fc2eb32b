//! `/cluster`: its nodes, their leader and their lag; and making a replica the leader. Answers come
//! from this node's current knowledge, also without a leader.

mod integrity;
mod members;

use std::time::Duration;

use aerodb_raft::{self as raft, PromoteError};
use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
use bytes::Bytes;
use futures::stream;
use http::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::{MissedTickBehavior, interval};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use aerodb_api_core::audit::record_action;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::negotiate::MediaFormat;
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::request::path::NodePath;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::panics::of_cluster;
use aerodb_api_http::response::events::event;
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_api_http::response::{ReadRevision, endless, serialized, typed};

/// How often `/cluster/events` looks.
const EVENTS_LOOK: Duration = Duration::from_millis(200);
/// At least every how many looks it sends what it saw, changed or not.
const EVENTS_LOOKS_SILENT: u32 = 5;

/// The routes of `/cluster`.
pub(crate) fn routes() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(cluster))
        .routes(routes!(events))
        .routes(routes!(lag))
        .routes(routes!(node, members::remove))
        .routes(routes!(members::make_voter))
        .routes(routes!(members::drain))
        .routes(routes!(members::restart))
        .routes(routes!(members::pause))
        .routes(routes!(members::resume))
        .routes(routes!(integrity::scrub))
        .routes(routes!(promotion))
        .routes(routes!(promote))
}

/// The cluster as this node sees it.
#[derive(Default, Serialize, Deserialize, ToSchema)]
pub struct Topology {
    pub cluster_id: String,
    /// The node that served this request.
    pub node: u64,
    pub term: u64,
    /// The leader's node ID, or null if no leader with a quorum is known.
    pub leader: Option<u64>,
    pub revision: u64,
    /// The cluster time, in milliseconds since the epoch.
    pub time_ms: Option<u64>,
    /// The data format level. It increases automatically when all nodes support a higher one.
    pub feature_level: u32,
    /// Null unless some nodes run a newer version than others.
    pub upgrade: Option<UpgradeProgress>,
    pub quorum: QuorumStatus,
    pub nodes: Vec<ClusterNode>,
}

/// A rolling upgrade in progress.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = Upgrade)]
pub struct UpgradeProgress {
    /// The feature level after the upgrade.
    pub feature_level: u32,
    /// The nodes that run an older version or are unreachable.
    pub waits_for: Vec<u64>,
}

/// The state of the quorum.
#[derive(Default, Serialize, Deserialize, ToSchema)]
#[schema(as = Quorum)]
pub struct QuorumStatus {
    /// The number of voters.
    pub size: usize,
    /// The number of voters whose state is `healthy`.
    pub healthy: usize,
    /// Whether a majority of the voters follows a leader or is able to elect one.
    pub ok: bool,
}

/// A node. Unknown values are null.
#[derive(Default, Serialize, Deserialize, ToSchema)]
#[schema(as = Node)]
pub struct ClusterNode {
    pub id: u64,
    /// `leader`, `follower` or `learner`.
    pub role: String,
    /// `healthy`, `lagging`, `recovering`, `paused`, `drained` or `unreachable`.
    pub state: String,
    /// Why the process that responds at the node's address does not count as this member.
    pub unreachable_reason: Option<String>,
    pub http_addr: String,
    pub peer_addr: String,
    pub version: String,
    /// The commit that the binary was built from, or null if unknown.
    pub commit: Option<String>,
    /// The time of that commit, in RFC 3339 format.
    pub committed_at: Option<String>,
    /// Whether the binary is fully optimized. False for a development build, which is slower.
    pub optimized: Option<bool>,
    /// The highest feature level that the node supports.
    pub feature_level: Option<u32>,
    /// The offset of the node's clock from the majority's. Negative if it is behind.
    pub clock_ahead_ms: Option<i64>,
    /// When the peer certificate expires, in milliseconds since the epoch. Null without TLS.
    pub certificate_expires_ms: Option<u64>,
    /// When the HTTPS certificate expires, in milliseconds since the epoch. Null without HTTPS.
    pub https_certificate_expires_ms: Option<u64>,
    pub zone: String,
    /// Whether it is in the zone that `leader_zone` names, and ready to lead.
    #[serde(default)]
    pub preferred_leader: bool,
    pub uptime_ms: Option<u64>,
    /// The CPU time used by the process.
    pub cpu_seconds: Option<f64>,
    pub memory_bytes: Option<u64>,
    pub disk_used_bytes: Option<u64>,
    pub disk_free_bytes: Option<u64>,
    /// Whether only the reserve of its disk is left, so that it has no space for growth.
    #[serde(default)]
    pub disk_full: bool,
    /// The time since the node last responded.
    pub last_contact_ms: Option<u64>,
    /// The index of the last entry in the node's Raft log.
    pub last_index: Option<u64>,
    /// The highest index known to be replicated to the node. Reported only by the leader.
    pub matched_index: Option<u64>,
    /// The index of the last applied entry, which is visible to reads on the node.
    pub applied_index: Option<u64>,
    /// The index of the last entry that is flushed to the state files. Later entries are replayed
    /// from the log after a crash, so this can safely be far behind `applied_index`.
    pub durable_index: Option<u64>,
    /// The last applied revision.
    pub revision: Option<u64>,
    pub lag: ReplicationLag,
    /// While the node is lagging or recovering, the estimated seconds until it has its snapshot or
    /// has caught up. Null if its lag is not decreasing.
    pub catch_up_seconds: Option<f64>,
    /// Whether the node is still checking for or fetching missing file chunks.
    pub fetches_files: bool,
    /// The number of file chunks that the node could not fetch from any other node.
    pub chunks_missing: u64,
    /// The Raft snapshot that is being sent to the node.
    pub snapshot_transfer: Option<SnapshotProgress>,
    /// Why the node is recovering, and which node it is waiting for.
    pub recovery: Option<String>,
    /// Whether the node's state digest differs from the majority's at the same log index.
    pub diverged: bool,
    /// The settings that must be the same on all nodes but differ on this one, such as `vault_key`.
    #[serde(default)]
    pub mismatched_settings: Vec<String>,
    /// Whether the node has a Vault key, which a new node then needs too.
    #[serde(default)]
    pub has_vault_key: bool,
    pub integrity: integrity::NodeIntegrity,
}

/// The progress of a Raft snapshot transfer.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = Transfer)]
pub struct SnapshotProgress {
    pub sent_bytes: u64,
    pub total_bytes: u64,
}

/// How far a node is behind the leader.
#[derive(Default, Serialize, Deserialize, ToSchema)]
#[schema(as = Lag)]
pub struct ReplicationLag {
    pub entries: u64,
    /// An estimate by the node that served this request.
    pub bytes: u64,
    /// How long the node has been behind.
    pub seconds: f64,
}

/// The replication lag of each node, now and during the last hour.
#[derive(Serialize, ToSchema)]
pub(crate) struct LagReport {
    nodes: Vec<NodeLag>,
    /// Oldest first.
    history: Vec<LagSample>,
}

/// How far one node is behind.
#[derive(Serialize, ToSchema)]
pub(crate) struct NodeLag {
    id: u64,
    /// `leader`, `follower` or `learner`. Omitted in the history.
    #[serde(skip_serializing_if = "Option::is_none")]
    role: Option<String>,
    #[serde(flatten)]
    lag: ReplicationLag,
}

/// How far the nodes were behind at one time.
#[derive(Serialize, ToSchema)]
pub(crate) struct LagSample {
    /// Milliseconds since the epoch.
    time_ms: u64,
    nodes: Vec<NodeLag>,
}

/// Whether a node is eligible to become the leader.
#[derive(Serialize, ToSchema)]
#[schema(as = Promotion)]
pub(crate) struct PromotionReadiness {
    eligible: bool,
    checks: Vec<PromotionCondition>,
}

/// A precondition for a leadership transfer.
#[derive(Serialize, ToSchema)]
#[schema(as = Check)]
pub(crate) struct PromotionCondition {
    name: String,
    ok: bool,
    /// The observed value.
    detail: String,
}

/// The result of a leadership transfer.
#[derive(Serialize, ToSchema)]
#[schema(as = Promoted)]
pub(crate) struct PromotionResponse {
    leader: u64,
    term: u64,
    /// The duration of the transfer, or 0 if the node was already the leader.
    took_ms: u64,
}

fn checks(checks: Vec<raft::EligibilityCheck>) -> Vec<PromotionCondition> {
    checks
        .into_iter()
        .map(|raft::EligibilityCheck { name, ok, detail }| PromotionCondition { name, ok, detail })
        .collect()
}

pub(super) async fn topology(state: &ApiState) -> Topology {
    let topology = of_cluster(state.handle().topology()).await;
    shapes::topology(state.handle().node_id(), state.now_ms(), topology)
}

/// Returns the leader, the quorum and the state of each node.
#[utoipa::path(
    get, path = "/cluster", tag = "cluster", operation_id = "readCluster",
    responses((status = 200, body = Topology), ProblemResponses)
)]
async fn cluster(
    State(state): State<ApiState>,
    _caller: Caller,
    _: NoQuery,
) -> Result<Response, Problem> {
    let topology = topology(&state).await;
    Ok(ReadRevision::revision(topology.revision).add_to(serialized(StatusCode::OK, &topology)?))
}

/// Streams the cluster status as Server-Sent Events, on every change and once per second.
#[utoipa::path(
    get, path = "/cluster/events", tag = "cluster", operation_id = "followCluster",
    responses((status = 200, content_type = "text/event-stream", body = String), ProblemResponses)
)]
async fn events(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
) -> Result<Response, Problem> {
    let open = (state.acquire_stream()?, state.metrics().stream());
    let mut ticks = interval(EVENTS_LOOK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let watch = TopologyWatcher { state, caller, ticks, silent: 0, last: None };
    let parts = stream::unfold((watch, open), |(mut watch, open)| async move {
        let part = watch.next().await?;
        Some((Ok::<_, std::convert::Infallible>(part), (watch, open)))
    });
    Ok(endless(typed(
        StatusCode::OK,
        MediaFormat::EventStream.content_type(),
        Body::from_stream(parts),
    )))
}

/// A client that watches the cluster.
struct TopologyWatcher {
    state: ApiState,
    caller: Caller,
    ticks: tokio::time::Interval,
    /// Looks since something was sent.
    silent: u32,
    last: Option<TopologySummary>,
}

/// Parts of a topology whose change is an event.
#[derive(PartialEq)]
struct TopologySummary {
    term: u64,
    leader: Option<u64>,
    quorum_ok: bool,
    nodes: Vec<(u64, String, String)>,
}

impl TopologySummary {
    fn of(topology: &Topology) -> Self {
        let nodes = topology
            .nodes
            .iter()
            .map(|node| (node.id, node.role.clone(), node.state.clone()))
            .collect();
        Self { term: topology.term, leader: topology.leader, quorum_ok: topology.quorum.ok, nodes }
    }
}

impl TopologyWatcher {
    async fn next(&mut self) -> Option<Bytes> {
        loop {
            tokio::select! {
                biased;
                () = self.state.shutdown().cancelled() => return None,
                _ = self.ticks.tick() => {}
            }
            self.silent += 1;
            let topology = topology(&self.state).await;
            let outline = TopologySummary::of(&topology);
            if self.silent < EVENTS_LOOKS_SILENT && self.last.as_ref() == Some(&outline) {
                continue;
            }
            // A key that was revoked ends what it opened.
            self.caller.confirm(&*self.state.local().ok()?).ok()?;
            (self.silent, self.last) = (0, Some(outline));
            let mut text = String::new();
            event(&mut text, "cluster", None, &serde_json::to_string(&topology).ok()?);
            return Some(text.into());
        }
    }
}

/// Returns the replication lag of each node, now and during the last hour.
#[utoipa::path(
    get, path = "/cluster/lag", tag = "cluster", operation_id = "readLag",
    responses((status = 200, body = LagReport), ProblemResponses)
)]
async fn lag(
    State(state): State<ApiState>,
    _caller: Caller,
    _: NoQuery,
) -> Result<Response, Problem> {
    let nodes = topology(&state)
        .await
        .nodes
        .into_iter()
        .map(|node| NodeLag { id: node.id, role: Some(node.role), lag: node.lag })
        .collect();
    let history = state.handle().lag().into_iter().map(shapes::lag_sample).collect();
    serialized(StatusCode::OK, &LagReport { nodes, history })
}

/// Returns the status of one node.
#[utoipa::path(
    get, path = "/cluster/nodes/{node}", tag = "cluster", operation_id = "readNode",
    params(NodePath),
    responses((status = 200, body = ClusterNode), ProblemResponses)
)]
async fn node(
    State(state): State<ApiState>,
    _caller: Caller,
    NodePath(id): NodePath,
    _: NoQuery,
) -> Result<Response, Problem> {
    let found = topology(&state).await.nodes.into_iter().find(|node| node.id == id);
    serialized(StatusCode::OK, &found.ok_or_else(|| unknown(id))?)
}

fn unknown(id: u64) -> Problem {
    Problem::new(Code::NodeNotFound, format!("node {id} is not a member of the cluster"))
}

/// Checks whether the node is eligible to become the leader, and lists each precondition.
#[utoipa::path(
    get, path = "/cluster/nodes/{node}/promotion", tag = "cluster", operation_id = "checkPromotion",
    params(NodePath),
    responses((status = 200, body = PromotionReadiness), ProblemResponses)
)]
async fn promotion(
    State(state): State<ApiState>,
    _caller: Caller,
    NodePath(id): NodePath,
    _: NoQuery,
) -> Result<Response, Problem> {
    let promotion =
        of_cluster(state.handle().promotion(id)).await.map_err(|error| not_promoted(id, error))?;
    serialized(
        StatusCode::OK,
        &PromotionReadiness { eligible: promotion.eligible, checks: checks(promotion.checks) },
    )
}

/// Transfers leadership to the node. No acknowledged write is lost, and in-flight requests succeed.
/// If the node is not eligible, returns 409 with the failed preconditions.
#[utoipa::path(
    post, path = "/cluster/nodes/{node}/promote", tag = "cluster", operation_id = "promoteNode",
    params(NodePath),
    responses((status = 200, body = PromotionResponse, description = "The node is the leader"), ProblemResponses)
)]
async fn promote(
    State(state): State<ApiState>,
    caller: Caller,
    NodePath(id): NodePath,
    _: NoQuery,
) -> Result<Response, Problem> {
    let promoted = of_cluster(state.handle().promote(id, state.options().promote_timeout)).await;
    let raft::LeaderPromotion { leader, term, took_ms } =
        promoted.map_err(|error| not_promoted(id, error))?;
    if took_ms > 0 {
        tracing::info!(event = "leader_promoted", leader, term, took_ms, "leadership transferred");
        let detail = json!({ "term": term });
        record_action(&state, &caller, "node_promoted", &leader.to_string(), detail).await;
    }
    serialized(StatusCode::OK, &PromotionResponse { leader, term, took_ms })
}

fn not_promoted(id: u64, error: PromoteError) -> Problem {
    match error {
        PromoteError::NotEligible(failed) => {
            let failed = checks(failed);
            let reasons: Vec<_> =
                failed.iter().map(|check| format!("{}: {}", check.name, check.detail)).collect();
            let detail = format!("cannot promote node {id}: {}", reasons.join("; "));
            Problem::new(Code::NotEligible, detail)
                .with("checks", serde_json::to_value(failed).unwrap_or_default())
        }
        PromoteError::UnknownNode(_) => unknown(id),
        PromoteError::Failed(error) => describe_failure(id, error),
    }
}

/// The problem for a failed operation on node `id`. Unlike a write, it has no idempotency key.
fn describe_failure(id: u64, error: raft::Error) -> Problem {
    if error != raft::Error::OutcomeUnknown {
        return error.into();
    }
    let detail = format!(
        "the operation on node {id} was not confirmed and may still take effect: check \
         `aerodb cluster status` or GET /cluster"
    );
    Problem::new(Code::OutcomeUnknown, detail)
}

/// From what replication reports to what is shown.
mod shapes {
    use super::{
        ClusterNode, LagSample, NodeLag, QuorumStatus, ReplicationLag, SnapshotProgress, Topology,
        UpgradeProgress, raft,
    };
    use crate::ProgramVersion;

    pub(super) fn topology(node: u64, now_ms: u64, topology: raft::Topology) -> Topology {
        let raft::Topology { cluster_id, term, leader, revision, feature_level, quorum, nodes } =
            topology;
        let upgrade = upgrade(feature_level, &nodes);
        let quorum = quorum_status(quorum.size, leader, &nodes);
        let nodes = nodes.into_iter().map(member).collect();
        Topology {
            cluster_id,
            node,
            term,
            leader,
            revision,
            time_ms: Some(now_ms),
            feature_level,
            upgrade,
            quorum,
            nodes,
        }
    }

    /// A recovering voter cannot elect a leader, but it acknowledges entries from an existing one.
    pub(super) fn quorum_status(
        size: usize,
        leader: Option<u64>,
        nodes: &[raft::NodeStatus],
    ) -> QuorumStatus {
        let reachable =
            nodes.iter().filter(|node| node.role != "learner" && node.state != "unreachable");
        let healthy = reachable.clone().filter(|node| node.state == "healthy").count();
        let available =
            reachable.filter(|node| leader.is_some() || node.state != "recovering").count();
        QuorumStatus { size, healthy, ok: available > size / 2 }
    }

    fn upgrade(in_force: u32, nodes: &[raft::NodeStatus]) -> Option<UpgradeProgress> {
        let newest = nodes
            .iter()
            .map(|node| node.feature_level)
            .max()
            .filter(|newest| *newest > in_force)?;
        let lacks =
            |node: &&raft::NodeStatus| node.feature_level < newest || node.state == "unreachable";
        Some(UpgradeProgress {
            feature_level: newest,
            waits_for: nodes.iter().filter(lacks).map(|node| node.id).collect(),
        })
    }

    fn member(node: raft::NodeStatus) -> ClusterNode {
        // A node that was never heard from has said nothing about itself: its figures are no zeros.
        let heard = !node.version.is_empty();
        let version = ProgramVersion::parse(&node.version);
        let figure = |value: u64| heard.then_some(value);
        // A node looks at its disk for the first time a moment after it has started; what it keeps
        // takes room, always.
        let on_disk = |value: u64| (node.disk_used_bytes > 0).then_some(value);
        ClusterNode {
            id: node.id,
            role: node.role.to_owned(),
            state: node.state.to_owned(),
            unreachable_reason: node.unreachable_reason.map(str::to_owned),
            // A node that is still starting says nothing of it.
            uptime_ms: Some(node.uptime_ms).filter(|uptime_ms| *uptime_ms > 0),
            cpu_seconds: heard.then_some(node.cpu_micros as f64 / 1e6),
            memory_bytes: figure(node.memory_bytes),
            disk_used_bytes: on_disk(node.disk_used_bytes),
            disk_free_bytes: on_disk(node.disk_free_bytes),
            disk_full: node.is_disk_full,
            last_contact_ms: node.last_contact_ms,
            last_index: figure(node.last_index),
            matched_index: node.matched_index,
            applied_index: figure(node.applied_index),
            durable_index: figure(node.durable_index),
            revision: figure(node.revision),
            lag: lag(&node.lag),
            catch_up_seconds: node.catch_up_seconds,
            fetches_files: node.files.fetching,
            chunks_missing: node.files.missing,
            snapshot_transfer: node
                .snapshot_transfer
                .map(|(sent_bytes, total_bytes)| SnapshotProgress { sent_bytes, total_bytes }),
            recovery: Some(node.recovery).filter(|reason| !reason.is_empty()),
            diverged: node.is_diverged,
            mismatched_settings: node.mismatched_settings,
            has_vault_key: node.has_vault_key,
            integrity: node.integrity.into(),
            http_addr: node.http_addr,
            peer_addr: node.peer_addr,
            version: version.number,
            commit: version.build.as_ref().map(|build| build.commit.clone()),
            committed_at: version.build.map(|build| build.time.to_string()),
            optimized: node.is_optimized,
            feature_level: (node.feature_level > 0).then_some(node.feature_level),
            clock_ahead_ms: node.clock_ahead_ms,
            certificate_expires_ms: node.certificate_expires_ms,
            https_certificate_expires_ms: node.https_certificate_expires_ms,
            zone: node.zone,
            preferred_leader: node.wants_leadership,
        }
    }

    fn lag(lag: &raft::Lag) -> ReplicationLag {
        ReplicationLag { entries: lag.entries, bytes: lag.bytes, seconds: lag.seconds }
    }

    pub(super) fn lag_sample(sample: raft::LagSample) -> LagSample {
        let nodes = sample.nodes.iter();
        let nodes =
            nodes.map(|(&id, behind)| NodeLag { id, role: None, lag: lag(behind) }).collect();
        LagSample { time_ms: sample.time_ms, nodes }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recovering_voters_do_not_make_a_quorum() {
        let check = |leader: Option<u64>, states: [&'static str; 3], expected: (usize, bool)| {
            let node = |role, state| raft::NodeStatus { role, state, ..Default::default() };
            let mut nodes = states.map(|state| node("follower", state)).to_vec();
            nodes.push(node("learner", "healthy"));
            let quorum = shapes::quorum_status(3, leader, &nodes);
            assert_eq!((quorum.healthy, quorum.ok), expected, "{leader:?} {states:?}");
        };
        check(Some(1), ["healthy", "lagging", "paused"], (1, true));
        check(None, ["healthy", "healthy", "recovering"], (2, true));
        check(None, ["healthy", "recovering", "recovering"], (1, false));
        check(Some(1), ["healthy", "recovering", "unreachable"], (1, true));
        check(Some(1), ["healthy", "unreachable", "unreachable"], (1, false));
    }
}
