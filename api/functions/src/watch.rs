//! Looks after triggers, on the leader.
//!
//! A trigger's position is one document, written once a second and when the trigger stops. After a
//! crash, the next leader repeats the calls since the last write, with the same `ce-id`.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use aerodb_engine::prepare::SystemWrite;
use aerodb_engine::schedule::CronSchedule;
use aerodb_engine::view::TRIGGER_POSITIONS;
use aerodb_proto::precondition::Kind as Condition;
use serde_json::json;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::change_triggers::run_trigger;
use super::events::{CALL, CallEvent};
use super::record::all;
use super::trigger_handover;
use super::trigger_renames::follow_renames;
use super::triggers::{Trigger, TriggerPosition, TriggerPositions};
use super::webhooks;
use aerodb_api_core::outbox;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;

/// How often the leader looks for new triggers and for schedules that are due.
const LOOK: Duration = Duration::from_secs(1);
/// Times of a schedule that are made up for after a long time without a leader. Older ones are
/// passed over.
const MISSED_TIMES_MAX: usize = 60;

/// A change trigger that this node runs. Dropping it interrupts its calls.
struct RunningTrigger {
    task: AbortOnDropHandle<()>,
    /// Makes the task finish its calls, save its position and exit.
    stop: CancellationToken,
}

impl RunningTrigger {
    fn start(state: ApiState, place: TriggerPosition, trigger: Trigger) -> Self {
        let stop = state.watch_delivery_drain();
        let stopped = stop.clone();
        let task = tokio::spawn(async move {
            if let Err(problem) = run_trigger(&state, &place.id, &trigger, &stopped).await {
                tracing::warn!(
                    function = place.function,
                    code = problem.code().name(),
                    detail = problem.detail(),
                    "trigger stopped; restarting it"
                );
            }
        });
        Self { task: AbortOnDropHandle::new(task), stop }
    }
}

/// Has this node look after triggers whenever it leads.
pub(super) fn start(state: ApiState) {
    let serving = trigger_handover::serve_requests(state.clone());
    tokio::spawn(state.shutdown().clone().run_until_cancelled_owned(serving));
    tokio::spawn(async move {
        let stopped = state.shutdown().clone();
        stopped.run_until_cancelled(look_after(state)).await;
    });
}

async fn look_after(state: ApiState) {
    let mut following: HashMap<String, RunningTrigger> = HashMap::new();
    loop {
        match look(&state, &mut following).await {
            Ok(()) => {}
            // The next look may do.
            Err(problem) => {
                tracing::debug!(code = problem.code().name(), "failed to process triggers")
            }
        }
        if let Err(problem) = super::cron_jobs::run_due_jobs(&state).await {
            tracing::debug!(code = problem.code().name(), "failed to run a scheduled SQL job");
        }
        sleep(LOOK).await;
    }
}

/// Begins to follow new triggers, ends others, and sees to schedules that are due.
async fn look(
    state: &ApiState,
    following: &mut HashMap<String, RunningTrigger>,
) -> Result<(), Problem> {
    following.retain(|_, running| !running.task.is_finished());
    // A copy of another cluster must not do its work once more.
    if !state.handle().is_leader() || state.handle().are_side_effects_suspended() {
        following.values().for_each(|running| running.stop.cancel());
        return Ok(());
    }
    let view = state.local()?;
    let places = TriggerPositions::of(&view)?;
    if places.0.is_empty() {
        following.clear();
        return Ok(());
    }
    let renamed = places.0.values().filter(|place| place.find_new_name(&view).is_some());
    let renamed: Vec<_> = renamed.map(|place| following.get(&place.id)).collect();
    renamed.iter().flatten().for_each(|running| running.stop.cancel());
    if !renamed.is_empty()
        && renamed.iter().all(Option::is_none)
        && let Err(problem) = follow_renames(state, &view, &places).await
    {
        tracing::warn!(detail = problem.detail(), "failed to move the triggers of a renamed table");
    }
    let mut wanted = HashMap::new();
    for function in all(&view)? {
        for trigger in function.settings.triggers {
            wanted.insert(trigger.place_id(&function.name), trigger);
        }
    }
    wanted.extend(
        webhooks::all_triggers(&view)?
            .into_iter()
            .map(|(owner, trigger)| (trigger.place_id(&owner), trigger)),
    );
    following.retain(|id, _| wanted.contains_key(id));
    for (id, trigger) in wanted {
        let Some(place) = places.0.get(&id) else { continue };
        match trigger {
            Trigger::Cron { schedule, time_zone } => {
                if place.due_ms.is_some_and(|due| due <= state.now_ms()) {
                    run_due(
                        state,
                        place,
                        &CronSchedule::parse(&schedule, &time_zone).map_err(Problem::internal)?,
                    )
                    .await?;
                }
            }
            Trigger::Database { .. } if place.find_new_name(&view).is_some() => {}
            Trigger::Database { .. } | Trigger::Signup {} => {
                following.entry(id).or_insert_with(|| {
                    RunningTrigger::start(state.clone(), place.clone(), trigger)
                });
            }
        }
    }
    Ok(())
}

/// Puts a job into the outbox for each time that is due, in the same write as the next one.
async fn run_due(
    state: &ApiState,
    place: &TriggerPosition,
    schedule: &CronSchedule,
) -> Result<(), Problem> {
    let (now_ms, mut due) = (state.now_ms(), VecDeque::new());
    let mut next = place.due_ms;
    while let Some(time) = next.filter(|time| *time <= now_ms) {
        due.push_back(time);
        if due.len() > MISSED_TIMES_MAX {
            due.pop_front();
        }
        next = schedule.next_after_ms(time);
    }
    let mut write = SystemWrite::new();
    for time in due {
        let time = aerodb_engine::rfc3339(time);
        let headers = [
            ("ce-id", time.clone()),
            ("ce-type", "aerodb.schedule".to_owned()),
            ("ce-source", format!("/functions/v1/{}", place.function)),
            ("ce-time", time.clone()),
        ];
        let event = CallEvent::cloud(
            &place.function,
            "schedule",
            &headers,
            &json!({ "scheduled_at": time }),
        );
        write = outbox::enqueue(
            write,
            CALL,
            serde_json::to_value(event).map_err(Problem::internal)?,
            now_ms,
        )?;
    }
    let moved = TriggerPosition { due_ms: next, ..place.clone() };
    // Another leader may have been first.
    let write = write.put(&TRIGGER_POSITIONS, &place.id, &moved)?;
    let write = write.when(Condition::IfRevision(place.written));
    state.write_as_service(write, None).await.map(drop)
}
