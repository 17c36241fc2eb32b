//! The `no_leader` alert. Without a leader nothing can be written, so rules and the outbox do not
//! work, and each node notifies the receivers directly. Whatever is undelivered when a leader
//! returns goes through the outbox. All nodes use the same message IDs.

use std::collections::BTreeSet;
use std::time::Duration;

use aerodb_engine::prepare::SystemWrite;
use serde_json::json;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::evaluate::AlertLabels;
use super::message::{ALERT, AlertEvent, AlertMessage};
use super::peer_states::PeerStates;
use super::records::{self, AlertReceiver, AlertRecord, RECEIVERS};
use super::rule::{AlertRule, AlertSeverity};
use super::unreachable_peers::UnreachablePeers;
use aerodb_api_core::outbox::{JobOutcome, enqueue_with_id};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::panics::of_cluster;

/// Stored logs and log filters refer to this name.
const LOG_TARGET: &str = "aerodb_api::alerts::without_leader";
/// How often the cluster is looked at.
const LOOK: Duration = Duration::from_secs(5);
/// How long the cluster may be without a leader before receivers are notified.
const PATIENCE: Duration = Duration::from_secs(30);

/// A time without a leader.
struct LeaderOutage {
    since: Instant,
    alert: AlertRecord,
    /// Whether the outage has lasted long enough for the alert to fire.
    has_fired: bool,
    /// The receivers that accepted the notification, or rejected it permanently.
    notified: BTreeSet<String>,
}

/// Looks at the cluster until the node stops.
pub(super) async fn run(state: ApiState) {
    let mut looks = interval(LOOK);
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let stopped = state.shutdown().clone();
    // The last term in which there was a leader: all nodes have known it.
    let (mut led_in, mut outage) = (0, None::<LeaderOutage>);
    let mut peers = UnreachablePeers::new(Instant::now());
    let peer_states = PeerStates::register(state.front().registry()).inspect_err(|error| {
        tracing::error!(target: LOG_TARGET, %error, "failed to register a metric");
    });
    while stopped.run_until_cancelled(looks.tick()).await.is_some() {
        let topology = of_cluster(state.handle().topology()).await;
        peers.log_changes(&topology.nodes, Instant::now());
        if let Ok(peer_states) = &peer_states {
            peer_states.update(&topology.nodes, state.handle().is_leader());
        }
        // The topology names a leader only while it has a quorum.
        if topology.leader.is_some() {
            if let Some(ended) = outage.as_ref().filter(|outage| outage.has_fired)
                && let Err(problem) = enqueue_resolution(&state, ended, led_in).await
            {
                let code = problem.code().name();
                tracing::warn!(
                    target: LOG_TARGET, code, "failed to enqueue no_leader notifications; retrying"
                );
                continue;
            }
            outage = None;
            led_in = topology.term;
            continue;
        }
        let (up, all) = (topology.quorum.healthy, topology.quorum.size);
        let outage = outage.get_or_insert_with(|| LeaderOutage {
            since: Instant::now(),
            alert: alert(&state, (up, all)),
            has_fired: false,
            notified: BTreeSet::new(),
        });
        if outage.since.elapsed() < PATIENCE || state.handle().are_side_effects_suspended() {
            continue;
        }
        outage.has_fired = true;
        notify_directly(&state, outage, led_in).await;
    }
}

fn alert(state: &ApiState, (up, all): (usize, usize)) -> AlertRecord {
    let rule = AlertRule {
        summary: "The cluster has no leader and cannot accept writes.".to_owned(),
        advice: format!(
            "Node {} reports that {up} of {all} nodes can vote. Start the stopped nodes and check connectivity on the peer port. `aerodb cluster status` shows the state of each node.",
            state.node_id()
        ),
        severity: AlertSeverity::Critical,
        conditions: Vec::new(),
        by: Vec::new(),
        for_seconds: PATIENCE.as_secs(),
        receivers: Vec::new(),
        enabled: true,
    };
    AlertRecord::begin("no_leader", &rule, &AlertLabels::new(), 0.0, state.now_ms())
}

/// The ID of a message about the outage that followed the term `led_in`.
fn derive_message_id(state: &ApiState, message: &AlertMessage, led_in: u64) -> String {
    let kind = if message.event == AlertEvent::Ended { "leader-again" } else { "no-leader" };
    let key = format!("{}-{led_in}-{}", state.handle().cluster_id(), message.receiver);
    format!("{kind}-{}", AlertRecord::id(&key, &AlertLabels::new()))
}

/// Sends the alert to the receivers that have not been notified yet.
async fn notify_directly(state: &ApiState, outage: &mut LeaderOutage, led_in: u64) {
    let receivers = state.local().and_then(|view| records::all(&view, &RECEIVERS));
    let mut receivers: Vec<AlertReceiver> = receivers.unwrap_or_default();
    receivers.retain(|receiver| !outage.notified.contains(&receiver.name));
    for receiver in receivers {
        let (name, alert) = (receiver.name.clone(), outage.alert.clone());
        let message = AlertMessage { receiver: name.clone(), event: AlertEvent::Began, alert };
        let id = derive_message_id(state, &message, led_in);
        let outcome = message.send_to(state, &receiver, &id).await;
        if let JobOutcome::Failed(error) | JobOutcome::Hopeless(error) = &outcome {
            tracing::warn!(
                target: LOG_TARGET, receiver = name, error,
                "failed to send a no_leader notification"
            );
        }
        if !matches!(outcome, JobOutcome::Failed(_)) {
            outage.notified.insert(name);
        }
    }
}

/// Enqueues the resolution for all receivers, after the alert itself for those that missed it.
async fn enqueue_resolution(
    state: &ApiState,
    outage: &LeaderOutage,
    led_in: u64,
) -> Result<(), Problem> {
    let receivers: Vec<AlertReceiver> = records::all(&*state.local()?, &RECEIVERS)?;
    let now_ms = state.now_ms();
    let mut messages = Vec::new();
    for AlertReceiver { name, .. } in receivers {
        if !outage.notified.contains(&name) {
            let alert = outage.alert.clone();
            messages.push(AlertMessage { receiver: name.clone(), event: AlertEvent::Began, alert });
        }
        let alert = outage.alert.clone().end(now_ms);
        messages.push(AlertMessage { receiver: name, event: AlertEvent::Ended, alert });
    }
    for message in messages {
        let id = derive_message_id(state, &message, led_in);
        let write = enqueue_with_id(SystemWrite::new(), &id, ALERT, json!(message), now_ms)?;
        // Another node may have enqueued the same message.
        if let Err(problem) = state.write_as_service(write, None).await
            && problem.code() != Code::AlreadyExists
        {
            return Err(problem);
        }
    }
    Ok(())
}
