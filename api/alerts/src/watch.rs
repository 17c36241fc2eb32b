//! The leader evaluates all rules periodically. Each alert is a document that records who has been
//! notified, so a new leader continues where the previous one stopped.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::time::Duration;

use aerodb_engine::prepare::SystemWrite;
use aerodb_proto::precondition::Kind as Condition;
use serde_json::json;
use tokio::time::{MissedTickBehavior, interval};
use uuid::Uuid;

use super::evaluate::{self, AlertLabels};
use super::message::{ALERT, AlertEvent, AlertMessage};
use super::records::{
    self, ALERTS, AlertReceiver, AlertRecord, AlertSilence, FiringAlert, RECEIVERS, SILENCES,
};
use super::rule::AlertRule;
use super::warnings::describe_unknown_receivers;
use aerodb_api_core::outbox::enqueue;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::panics::of_cluster;

/// Stored logs and log filters refer to this name.
const LOG_TARGET: &str = "aerodb_api::alerts::watch";
/// How often rules are looked at.
const LOOK: Duration = Duration::from_secs(15);
/// Alerts of one rule at once; more would tell nothing new.
const ALERTS_PER_RULE_MAX: usize = 50;

/// Looks at the rules for as long as this node leads.
pub(super) async fn run(state: ApiState) {
    let mut looks = interval(LOOK);
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let stopped = state.shutdown().clone();
    while stopped.run_until_cancelled(looks.tick()).await.is_some() {
        // A copy of another cluster must not send that cluster's alerts.
        if !state.handle().is_leader() || state.handle().are_side_effects_suspended() {
            continue;
        }
        if let Err(problem) = look(&state).await {
            let cause = problem.cause().unwrap_or(problem.detail());
            tracing::warn!(
                target: LOG_TARGET, code = problem.code().name(), cause,
                "failed to evaluate alert rules"
            );
        }
    }
}

async fn look(state: &ApiState) -> Result<(), Problem> {
    let view = state.local()?;
    let rules = records::rules(&view)?;
    let mut known: BTreeMap<String, FiringAlert> = records::alerts::<FiringAlert>(&view, true)?
        .into_iter()
        .map(|firing| (AlertRecord::id(&firing.alert.rule, &firing.alert.labels), firing))
        .collect();
    let receivers: Vec<AlertReceiver> = records::all(&view, &RECEIVERS)?;
    let now_ms = state.now_ms();
    let silenced: HashSet<String> = records::all::<AlertSilence>(&view, &SILENCES)?
        .into_iter()
        .filter(|silence| silence.until_ms > now_ms)
        .map(|silence| silence.rule)
        .collect();
    drop(view);
    // A silence postpones the notification that an alert fired, for as long as the alert is firing.
    for (id, firing) in &mut known {
        let name = &firing.alert.rule;
        if let Some(rule) = rules.get(name).filter(|rule| rule.enabled && !silenced.contains(name))
        {
            notify_remaining(state, id, firing, select_receivers(rule, &receivers)).await?;
        }
    }
    let topology = of_cluster(state.handle().topology()).await;
    let leader = state.node_id().to_string();
    let members: HashSet<String> = topology.nodes.iter().map(|node| node.id.to_string()).collect();
    for (name, rule) in rules.iter().filter(|(_, rule)| rule.enabled) {
        let found = match evaluate::evaluate(state, rule, now_ms).await {
            Ok(found) => found,
            Err(error) => {
                tracing::warn!(
                    target: LOG_TARGET, rule = name, %error, "failed to evaluate an alert rule"
                );
                known.retain(|_, firing| firing.alert.rule != *name);
                continue;
            }
        };
        // An alert without samples keeps firing, unless its node has left the cluster.
        known.retain(|_, FiringAlert { alert, .. }| {
            alert.rule != *name
                || found.holding.contains_key(&alert.labels)
                || found.refuted.contains(&alert.labels)
                || is_about_former_member(&alert.labels, &members)
                // The leader has no figure about itself, and is well.
                || alert.labels.get("peer") == Some(&leader)
        });
        let (former, new): (Vec<_>, Vec<_>) = found
            .holding
            .into_iter()
            .partition(|(labels, _)| known.remove(&AlertRecord::id(name, labels)).is_some());
        let is_silenced = silenced.contains(name);
        for (labels, value) in
            new.into_iter().take(ALERTS_PER_RULE_MAX.saturating_sub(former.len()))
        {
            if let Some(warning) = describe_unknown_receivers(name, rule, &receivers) {
                tracing::warn!(
                    target: LOG_TARGET, warning, "an alert cannot reach all of its receivers"
                );
            }
            let alert = AlertRecord::begin(name, rule, &labels, value, now_ms);
            let names =
                if is_silenced { BTreeSet::new() } else { select_receivers(rule, &receivers) };
            let write =
                enqueue_messages(SystemWrite::new(), &names, AlertEvent::Began, &alert, now_ms)?;
            let firing = FiringAlert { revision: 0, notified: Some(names), alert };
            commit_change(state, write.insert(&ALERTS, &AlertRecord::id(name, &labels), &firing)?)
                .await?;
        }
    }
    // The remaining alerts have resolved, or their rule was disabled or deleted. Every receiver
    // that was notified learns of that, even during a silence.
    for (id, FiringAlert { revision, notified, alert }) in known {
        let names = notified.unwrap_or_else(|| {
            let rule = rules.get(&alert.rule);
            rule.map(|rule| select_receivers(rule, &receivers)).unwrap_or_default()
        });
        let alert = alert.end(now_ms);
        let write = SystemWrite::new().delete(&ALERTS, &id)?.when(Condition::IfRevision(revision));
        let write = write.insert(&ALERTS, &Uuid::now_v7().to_string(), &alert)?;
        commit_change(state, enqueue_messages(write, &names, AlertEvent::Ended, &alert, now_ms)?)
            .await?;
    }
    Ok(())
}

/// Whether an alert is about a node that was removed.
fn is_about_former_member(labels: &AlertLabels, members: &HashSet<String>) -> bool {
    ["node", "peer"].iter().filter_map(|name| labels.get(*name)).any(|id| !members.contains(id))
}

/// The names of the existing receivers of a rule.
fn select_receivers(rule: &AlertRule, receivers: &[AlertReceiver]) -> BTreeSet<String> {
    let is_selected = |name: &String| rule.receivers.is_empty() || rule.receivers.contains(name);
    receivers.iter().map(|receiver| receiver.name.clone()).filter(is_selected).collect()
}

/// Notifies those of `names` that do not know of the alert yet, because it fired during a silence
/// or before they were added. Updates `firing` to the stored document.
async fn notify_remaining(
    state: &ApiState,
    id: &str,
    firing: &mut FiringAlert,
    names: BTreeSet<String>,
) -> Result<(), Problem> {
    let Some(notified) = &firing.notified else { return Ok(()) };
    let remaining = &names - notified;
    if remaining.is_empty() {
        return Ok(());
    }
    let updated = FiringAlert { notified: Some(&names | notified), ..firing.clone() };
    let unchanged = Condition::IfRevision(firing.revision);
    let write = SystemWrite::new().put(&ALERTS, id, &updated)?.when(unchanged);
    let write =
        enqueue_messages(write, &remaining, AlertEvent::Began, &updated.alert, state.now_ms())?;
    if let Some(revision) = commit_change(state, write).await? {
        *firing = FiringAlert { revision, ..updated };
    }
    Ok(())
}

/// Commits a change to an alert and returns its revision. Returns `None` if the previous leader
/// changed the alert first; the next evaluation sees that change.
async fn commit_change(state: &ApiState, write: SystemWrite) -> Result<Option<u64>, Problem> {
    match state.write_as_service(write, None).await {
        Ok(outcome) => Ok(Some(outcome.revision)),
        Err(problem)
            if matches!(problem.code(), Code::AlreadyExists | Code::Conflict | Code::NotFound) =>
        {
            Ok(None)
        }
        Err(problem) => Err(problem),
    }
}

/// Adds a notification for each receiver in `names` to `write`.
fn enqueue_messages(
    write: SystemWrite,
    names: &BTreeSet<String>,
    event: AlertEvent,
    alert: &AlertRecord,
    now_ms: u64,
) -> Result<SystemWrite, Problem> {
    names.iter().try_fold(write, |write, receiver| {
        let message = AlertMessage { receiver: receiver.clone(), event, alert: alert.clone() };
        enqueue(write, ALERT, json!(message), now_ms)
    })
}
