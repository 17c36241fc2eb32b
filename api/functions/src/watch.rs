//! Looks after triggers, on the leader.
//!
//! How far a trigger has come is one document, written at most once a second: a new leader goes on
//! from there, and makes some calls once more. So a call happens at least once, always with the
//! same `ce-id`.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use aerodb_engine::prepare::SystemWrite;
use aerodb_engine::schedule::CronSchedule;
use aerodb_engine::view::TRIGGER_POSITIONS;
use aerodb_proto::precondition::Kind as Condition;
use serde_json::json;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use super::change_triggers::follow;
use super::events::{CALL, CallEvent};
use super::record::all;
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

/// Has this node look after triggers whenever it leads.
pub(super) fn start(state: ApiState) {
    tokio::spawn(async move {
        let stopped = state.shutdown().clone();
        stopped.run_until_cancelled(look_after(state)).await;
    });
}

async fn look_after(state: ApiState) {
    let mut following: HashMap<String, AbortOnDropHandle<()>> = HashMap::new();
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
    following: &mut HashMap<String, AbortOnDropHandle<()>>,
) -> Result<(), Problem> {
    // A copy of another cluster must not do its work once more.
    if !state.handle().is_leader() || state.handle().are_side_effects_suspended() {
        following.clear();
        return Ok(());
    }
    let view = state.local()?;
    let places = TriggerPositions::of(&view)?;
    if places.0.is_empty() {
        following.clear();
        return Ok(());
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
    following.retain(|id, task| wanted.contains_key(id) && !task.is_finished());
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
            Trigger::Database { .. } | Trigger::Signup {} => {
                let (state, place) = (state.clone(), place.clone());
                following.entry(id).or_insert_with(|| {
                    AbortOnDropHandle::new(tokio::spawn(async move {
                        let function = place.function.clone();
                        if let Err(problem) = follow(&state, place, &trigger).await {
                            let (code, detail) = (problem.code().name(), problem.detail());
                            tracing::warn!(
                                function,
                                code,
                                detail,
                                "trigger stopped; restarting it"
                            );
                        }
                    }))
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
