//! The leader looks at all rules again and again. Alerts are documents, so that a new leader goes
//! on where the one before was.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use aerodb_engine::prepare::SystemWrite;
use serde_json::json;
use tokio::time::{MissedTickBehavior, interval};
use uuid::Uuid;

use super::evaluate::{self, AlertLabels};
use super::message::{ALERT, AlertEvent, AlertMessage};
use super::records::{self, ALERTS, AlertReceiver, AlertRecord, AlertSilence, RECEIVERS, SILENCES};
use super::rule::AlertRule;
use aerodb_api_core::outbox::enqueue;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::panics::of_cluster;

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
        // A copy of another cluster must not tell of that one's troubles.
        if !state.handle().is_leader() || state.handle().holds_outside_effects() {
            continue;
        }
        if let Err(problem) = look(&state).await {
            let cause = problem.cause().unwrap_or(problem.detail());
            tracing::warn!(code = problem.code().name(), cause, "failed to evaluate alert rules");
        }
    }
}

async fn look(state: &ApiState) -> Result<(), Problem> {
    let view = state.local()?;
    let rules = records::rules(&view)?;
    let mut known: BTreeMap<String, AlertRecord> = records::alerts(&view, true)?
        .into_iter()
        .map(|alert| (AlertRecord::id(&alert.rule, &alert.labels), alert))
        .collect();
    let receivers: Vec<AlertReceiver> = records::all(&view, &RECEIVERS)?;
    let now_ms = state.now_ms();
    let silenced: HashSet<String> = records::all::<AlertSilence>(&view, &SILENCES)?
        .into_iter()
        .filter(|silence| silence.until_ms > now_ms)
        .map(|silence| silence.rule)
        .collect();
    drop(view);
    let topology = of_cluster(state.handle().topology()).await;
    let leader = state.node_id().to_string();
    let members: HashSet<String> = topology.nodes.iter().map(|node| node.id.to_string()).collect();
    for (name, rule) in rules.iter().filter(|(_, rule)| rule.enabled) {
        let found = match evaluate::evaluate(state, rule, now_ms).await {
            Ok(found) => found,
            Err(error) => {
                tracing::warn!(rule = name, %error, "failed to evaluate an alert rule");
                known.retain(|_, alert| alert.rule != *name);
                continue;
            }
        };
        let told = if silenced.contains(name) { Vec::new() } else { told(rule, &receivers) };
        // Without samples an alert stays, but for a node that has left the cluster.
        known.retain(|_, alert| {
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
        for (labels, value) in
            new.into_iter().take(ALERTS_PER_RULE_MAX.saturating_sub(former.len()))
        {
            begin(state, (name, rule), (&labels, value), &told, now_ms).await?;
        }
    }
    // The rest holds no more, or its rule is gone.
    for (id, alert) in known {
        let rule = rules.get(&alert.rule);
        let told = rule.filter(|_| !silenced.contains(&alert.rule));
        let told = told.map(|rule| self::told(rule, &receivers)).unwrap_or_default();
        end(state, &id, alert, &told, now_ms).await?;
    }
    Ok(())
}

/// Whether an alert is about a node that was removed.
fn is_about_former_member(labels: &AlertLabels, members: &HashSet<String>) -> bool {
    ["node", "peer"].iter().filter_map(|name| labels.get(*name)).any(|id| !members.contains(id))
}

/// The names of those who are told of a rule's alerts.
fn told(rule: &AlertRule, receivers: &[AlertReceiver]) -> Vec<String> {
    let is_told = |name: &String| rule.receivers.is_empty() || rule.receivers.contains(name);
    receivers.iter().map(|receiver| receiver.name.clone()).filter(is_told).collect()
}

async fn begin(
    state: &ApiState,
    (name, rule): (&str, &AlertRule),
    (labels, value): (&AlertLabels, f64),
    told: &[String],
    now_ms: u64,
) -> Result<(), Problem> {
    let alert = AlertRecord::begin(name, rule, labels, value, now_ms);
    let write = SystemWrite::new().insert(&ALERTS, &AlertRecord::id(name, labels), &alert)?;
    let write = with_messages(write, told, AlertEvent::Began, &alert, now_ms)?;
    match state.write_as_service(write, None).await {
        // The leader before has begun it, and this node had not applied that.
        Err(problem) if problem.code() == Code::AlreadyExists => Ok(()),
        written => written.map(drop),
    }
}

async fn end(
    state: &ApiState,
    id: &str,
    alert: AlertRecord,
    told: &[String],
    now_ms: u64,
) -> Result<(), Problem> {
    let alert = alert.end(now_ms);
    let write = SystemWrite::new().delete(&ALERTS, id)?;
    let write = write.insert(&ALERTS, &Uuid::now_v7().to_string(), &alert)?;
    let write = with_messages(write, told, AlertEvent::Ended, &alert, now_ms)?;
    match state.write_as_service(write, None).await {
        Err(problem) if problem.code() == Code::NotFound => Ok(()),
        written => written.map(drop),
    }
}

/// `write`, which also has each of `told` be told.
fn with_messages(
    write: SystemWrite,
    told: &[String],
    event: AlertEvent,
    alert: &AlertRecord,
    now_ms: u64,
) -> Result<SystemWrite, Problem> {
    told.iter().try_fold(write, |write, receiver| {
        let message = AlertMessage { receiver: receiver.clone(), event, alert: alert.clone() };
        enqueue(write, ALERT, json!(message), now_ms)
    })
}
