//! A node that knows no leader tells that by itself: nothing can be written, and so no rule and no
//! outbox work. Every such node sends the same message under the same id, by which receivers know
//! repetitions.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::{Instant, MissedTickBehavior, interval};

use super::evaluate::AlertLabels;
use super::message::{AlertEvent, AlertMessage};
use super::records::{self, AlertReceiver, AlertRecord, RECEIVERS};
use super::recovering_peers::RecoveringPeers;
use super::rule::{AlertRule, AlertSeverity};
use super::unreachable_peers::UnreachablePeers;
use aerodb_api_core::outbox::JobOutcome;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::panics::of_cluster;

/// How often the cluster is looked at.
const LOOK: Duration = Duration::from_secs(5);
/// How long there may be no leader before somebody is told.
const PATIENCE: Duration = Duration::from_secs(30);

/// A time without a leader.
struct LeaderOutage {
    since: Instant,
    alert: AlertRecord,
    /// The names of those who were told of it.
    told: BTreeSet<String>,
}

/// Looks at the cluster until the node stops.
pub(super) async fn run(state: ApiState) {
    let mut looks = interval(LOOK);
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let stopped = state.shutdown().clone();
    // The last term in which there was a leader: all nodes have known it.
    let (mut led_in, mut outage) = (0, None::<LeaderOutage>);
    let mut peers = UnreachablePeers::new(Instant::now());
    let recovering = RecoveringPeers::register(state.front().registry())
        .inspect_err(|error| tracing::error!(%error, "failed to register a metric"));
    while stopped.run_until_cancelled(looks.tick()).await.is_some() {
        let topology = of_cluster(state.handle().topology()).await;
        peers.log_changes(&topology.nodes, Instant::now());
        if let Ok(recovering) = &recovering {
            recovering.update(&topology.nodes);
        }
        // The topology names a leader only while it has a quorum.
        if topology.leader.is_some() {
            if let Some(LeaderOutage { alert, told, .. }) = outage.take() {
                let ended = alert.end(state.now_ms());
                tell(&state, AlertEvent::Ended, &ended, led_in, |name| told.contains(name)).await;
            }
            led_in = topology.term;
            continue;
        }
        let (up, all) = (topology.quorum.healthy, topology.quorum.size);
        let outage = outage.get_or_insert_with(|| LeaderOutage {
            since: Instant::now(),
            alert: alert(&state, (up, all)),
            told: BTreeSet::new(),
        });
        if outage.since.elapsed() < PATIENCE || state.handle().holds_outside_effects() {
            continue;
        }
        let told = &outage.told;
        let new =
            tell(&state, AlertEvent::Began, &outage.alert, led_in, |name| !told.contains(name));
        let new = new.await;
        outage.told.extend(new);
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

/// Tells the receivers that are `wanted`; the names of those who need not be told again.
async fn tell(
    state: &ApiState,
    event: AlertEvent,
    alert: &AlertRecord,
    led_in: u64,
    wanted: impl Fn(&str) -> bool,
) -> Vec<String> {
    let receivers = state.local().and_then(|view| records::all(&view, &RECEIVERS));
    let receivers: Vec<AlertReceiver> = receivers.unwrap_or_default();
    let kind = if event == AlertEvent::Ended { "leader-again" } else { "no-leader" };
    let id = format!("{kind}-{}-{led_in}", state.handle().cluster_id());
    let mut told = Vec::new();
    for receiver in receivers.into_iter().filter(|receiver| wanted(&receiver.name)) {
        let name = receiver.name.clone();
        let message = AlertMessage { receiver: name.clone(), event, alert: alert.clone() };
        match message.send_to(state, &receiver, &id).await {
            JobOutcome::Failed(error) => {
                tracing::warn!(receiver = name, error, "failed to send a no_leader notification");
            }
            JobOutcome::Done | JobOutcome::Hopeless(_) => told.push(name),
        }
    }
    told
}
