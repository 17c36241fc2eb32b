//! Calls a function for every change of documents, in the order of each document's changes.

use std::collections::HashSet;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use aerodb_engine::credential::find_email_confirmation_ms;
use aerodb_engine::json;
use aerodb_engine::prepare::SystemWrite;
use aerodb_engine::sql::{RowCodec, RowForm};
use aerodb_engine::view::{FeedEvent, TRIGGER_POSITIONS, UnreadChanges};
use aerodb_proto::Collection;
use aerodb_proto::precondition::Kind as Condition;
use aerodb_raft::ReadConsistency;
use serde_json::{Value, json};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, sleep};
use tokio_util::sync::CancellationToken;

use super::changes::ChangeSource;
use super::events::{self, CallEvent, deliver};
use super::node::FunctionHost;
use super::queue::{ChangeKey, ChangeQueue};
use super::receiver::{FailedAttempts, TriggerReceiver};
use super::trigger_handover::{FINISH_TIME_MAX, wait_for_release};
use super::triggers::{ChangeEvent, RecordForm, Trigger, TriggerPosition};
use aerodb_api_core::access::TypedCollection;
use aerodb_api_core::feed::{has_large_rows, omit_large_values};
use aerodb_api_core::outbox::JobOutcome;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};

/// How often the trigger's position is written.
const SAVE: Duration = Duration::from_secs(1);
/// Calls of one trigger that run at once.
const CALLS_RUNNING_MAX: usize = 8;
/// Documents with refused changes that are remembered.
const REFUSED_MAX: usize = 10_000;
/// The wait after the first failure; each doubles it.
const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(60);

/// How the calls for one change ended.
enum ChangeOutcome {
    Accepted,
    /// The receiver refuses it, so its retries have moved to the outbox.
    Refused,
    /// The trigger stopped first. The change stays undelivered.
    Postponed,
}

/// Takes over the trigger whose position has the ID `id`, and runs it until `stop` is cancelled.
pub(super) async fn run_trigger(
    state: &ApiState,
    id: &str,
    trigger: &Trigger,
    stop: &CancellationToken,
) -> Result<(), Problem> {
    wait_for_release(state, id).await;
    let time_max = state.live_limits().request_time_max();
    let view = state.handle().read(ReadConsistency::Linearizable, time_max).await?.view;
    let Some(place) = TRIGGER_POSITIONS.get(&view, id)? else { return Ok(()) };
    drop(view);
    // Register before checking the leadership, so that the next leader cannot miss this run.
    let receiver = Arc::new(TriggerReceiver::new());
    FunctionHost::of(state).receivers.add(id, &receiver);
    if !state.handle().is_leader() {
        return Ok(());
    }
    let Some(_delivery) = state.acquire_delivery() else { return Ok(()) };
    follow(state, place, trigger, &receiver, stop).await
}

/// Calls the function for every change. Undelivered changes stay in the collection's history, which
/// the engine retains from the trigger's position on. Once `stop` is cancelled, this finishes the
/// calls in progress and saves the position.
async fn follow(
    state: &ApiState,
    mut place: TriggerPosition,
    trigger: &Trigger,
    receiver: &Arc<TriggerReceiver>,
    stop: &CancellationToken,
) -> Result<(), Problem> {
    let view = state.local()?;
    if place.find_new_name(&view).is_some() {
        // The trigger starts again under that name.
        return Ok(());
    }
    let source = trigger.collection_in(&view);
    drop(view);
    let collection_id = source.as_ref().map(|source| source.id).or(place.collection_id);
    // Earlier releases omit these fields, and a table that is created again has another ID.
    if place.collection.is_none() || place.collection_id != collection_id {
        place.collection = Some(trigger.source().to_owned());
        place.collection_id = collection_id;
        write(state, &place).await?;
    }
    let copied_until = source.and_then(|it| find_end_of_copy(&it));
    let since = place.revision.max(copied_until).unwrap_or_default();
    let mut changes = ChangeSource::open(state, trigger, since).await?;
    let mut queue = ChangeQueue::new(since, place.delivered.clone());
    let mut calls = JoinSet::new();
    let turns = Arc::new(Semaphore::new(CALLS_RUNNING_MAX));
    let mut has_unsaved_calls = false;
    let mut overdue = pin!(async {
        stop.cancelled().await;
        sleep(FINISH_TIME_MAX).await;
    });
    // Documents whose last change was refused.
    let mut refused = HashSet::new();
    let gauges = FunctionHost::of(state).activity.trigger(&place.function, trigger.source());
    let mut save = interval(SAVE);
    save.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        while let Some((document, event)) = queue.next() {
            let (state, turns, receiver) = (state.clone(), turns.clone(), receiver.clone());
            let attempts = FailedAttempts::none(&receiver, refused.contains(&document));
            let stop = stop.clone();
            calls.spawn(async move {
                (see_to(&state, &turns, &receiver, attempts, event, &stop).await, document)
            });
        }
        gauges.waiting(queue.waiting);
        tokio::select! {
            () = stop.cancelled(), if calls.is_empty() => break,
            () = &mut overdue => break,
            part = changes.next(), if !queue.is_full() && !stop.is_cancelled() => match part {
                Ok(Some((changes, revision))) => {
                    let table = match trigger {
                        Trigger::Database { collection, .. } => {
                            RowCodec::find(&state.catalog(), collection)
                        }
                        _ => None,
                    };
                    for change in changes {
                        let event = event(&place.function, trigger, &change, table.as_ref());
                        if let Some(event) = event {
                            let FeedEvent { revision, position, .. } = *change;
                            queue.add(ChangeKey { revision, position }, &change.id, event);
                        }
                    }
                    queue.read_to = revision;
                }
                Ok(None) => return Ok(()),
                Err(problem) if problem.code() == Code::Compacted => {
                    let read_to = queue.read_to;
                    let Some(oldest) = oldest_behind(state, trigger, read_to)? else {
                        // The cluster was restored: its revisions mean something else now.
                        place.revision = Some(state.local()?.revision());
                        place.delivered = None;
                        return write(state, &place).await;
                    };
                    tracing::warn!(
                        function = place.function,
                        collection = trigger.source(),
                        read_to,
                        oldest,
                        "trigger missed changes: the receiver did not accept them and the backlog \
                         is full"
                    );
                    gauges.missed();
                    // What waits in memory is called for all the same.
                    changes = ChangeSource::open(state, trigger, oldest).await?;
                    queue.read_to = oldest;
                    place.missed_before = Some(oldest);
                    write(state, &place).await?;
                }
                // A rename ends the subscription. Finish the calls, so that none is repeated.
                Err(_) if place.find_new_name(&*state.local()?).is_some() => stop.cancel(),
                Err(problem) => return Err(problem),
            },
            Some(done) = calls.join_next() => {
                let (outcome, document) = done.map_err(Problem::from_join_error)?;
                match outcome {
                    ChangeOutcome::Postponed => continue,
                    ChangeOutcome::Accepted => drop(refused.remove(&document)),
                    ChangeOutcome::Refused if refused.len() < REFUSED_MAX => {
                        refused.insert(document.clone());
                    }
                    ChangeOutcome::Refused => {}
                }
                queue.done(&document);
                has_unsaved_calls = true;
            }
            _ = save.tick() => {
                gauges.unread(unread(state, trigger, &queue).await?, state.now_ms());
                save_position(state, &mut place, &queue, receiver).await?;
                has_unsaved_calls = false;
            }
        }
    }
    if has_unsaved_calls {
        save_position(state, &mut place, &queue, receiver).await?;
    }
    Ok(())
}

/// If a restore brought a dropped table back by copying its rows, the last revision of that copy.
/// The rows are not new to the table's triggers.
fn find_end_of_copy(collection: &Collection) -> Option<u64> {
    let restore = collection.past.as_ref()?.unsettled.first()?;
    let is_copy = collection.sql_table.is_some() && restore.first == collection.created_revision;
    is_copy.then_some(restore.last)
}

/// Stores the progress of `queue`, if it has changed.
async fn save_position(
    state: &ApiState,
    place: &mut TriggerPosition,
    queue: &ChangeQueue,
    receiver: &TriggerReceiver,
) -> Result<(), Problem> {
    let revision = place.revision.max(Some(queue.completed_revision()));
    let delivered = queue.list_delivered();
    let error = receiver.error();
    if place.revision == revision
        && place.delivered == delivered
        && place.error.is_some() == error.is_some()
    {
        return Ok(());
    }
    place.revision = revision;
    place.delivered = delivered;
    place.error = error;
    write(state, place).await
}

async fn write(state: &ApiState, place: &TriggerPosition) -> Result<(), Problem> {
    // Deleted with its trigger, it stays so.
    let write = SystemWrite::new()
        .put(&TRIGGER_POSITIONS, &place.id, place)?
        .when(Condition::IfExists(true));
    state.write_as_service(write, None).await.map(drop)
}

/// The oldest revision behind which the trigger's changes are kept, if that is not `read_to` or
/// before.
fn oldest_behind(
    state: &ApiState,
    trigger: &Trigger,
    read_to: u64,
) -> Result<Option<u64>, Problem> {
    let view = state.local()?;
    let Some(collection) = trigger.collection_in(&view) else { return Ok(None) };
    Ok(Some(view.oldest_revision(&collection)?).filter(|oldest| *oldest > read_to))
}

/// The changes that the function was not called for yet.
async fn unread(
    state: &ApiState,
    trigger: &Trigger,
    queue: &ChangeQueue,
) -> Result<Option<UnreadChanges>, Problem> {
    if queue.waiting == 0 {
        return Ok(None);
    }
    let (view, reached, now_ms) = (state.local()?, queue.completed_revision(), state.now_ms());
    let Some(collection) = trigger.collection_in(&view) else { return Ok(None) };
    state.fetching(move || view.unread_changes(&collection, reached, now_ms)).await
}

/// Calls the function for one change, until it succeeds, is refused for good or `stop` is
/// cancelled.
async fn see_to(
    state: &ApiState,
    turns: &Semaphore,
    receiver: &TriggerReceiver,
    mut attempts: FailedAttempts,
    event: CallEvent,
    stop: &CancellationToken,
) -> ChangeOutcome {
    let mut wait = RETRY_MIN;
    loop {
        let attempt = {
            let _turn = turns.acquire().await;
            if stop.is_cancelled() {
                return ChangeOutcome::Postponed;
            }
            deliver(state, &event, u64::MAX).await
        };
        let error = match attempt {
            JobOutcome::Done => {
                receiver.took();
                return ChangeOutcome::Accepted;
            }
            JobOutcome::Hopeless(error) | JobOutcome::Failed(error) => error,
        };
        receiver.failed(&error);
        tracing::debug!(
            function = event.function,
            event_id = event.id,
            error,
            "trigger invocation failed"
        );
        if !attempts.add(receiver) {
            tokio::select! {
                () = sleep(wait) => wait = (wait * 2).min(RETRY_MAX),
                () = receiver.is_back() => {}
                () = stop.cancelled() => {}
            }
            continue;
        }
        match events::enqueue(state, events::CALL, event.clone()).await {
            Ok(_) => return ChangeOutcome::Refused,
            Err(problem) if problem.code() == Code::DocumentTooLarge => {
                tracing::warn!(
                    function = event.function,
                    event_id = event.id,
                    "dropped an invocation that is too large to store for retry"
                );
                return ChangeOutcome::Refused;
            }
            Err(_) => {
                stop.run_until_cancelled(sleep(wait)).await;
            }
        }
    }
}

/// The call for a change, in the form of Supabase's webhooks. `None`: the trigger does not ask for
/// it. `table` is set if the collection is a SQL table.
fn event(
    function: &str,
    trigger: &Trigger,
    change: &FeedEvent,
    table: Option<&RowCodec>,
) -> Option<CallEvent> {
    let kind = ChangeEvent::of(change.kind);
    let image = |body: &Option<bytes::Bytes>| -> Value {
        body.as_ref().and_then(|body| serde_json::from_slice(body).ok()).unwrap_or_default()
    };
    let (record, old_record) = (image(&change.after), image(&change.before));
    let time = record["_updated_at"].as_str().map(str::to_owned);
    let (name, source, body) = match trigger {
        Trigger::Database { collection, events, .. } if events.contains(&kind) => (
            format!("aerodb.document.{}", kind.name()),
            format!("/api/{collection}"),
            json!({
                "type": kind.name().to_ascii_uppercase(),
                "schema": "public",
                "table": collection,
                "record": record,
                "old_record": old_record,
            }),
        ),
        // Who was imported has signed up elsewhere.
        Trigger::Signup {} if kind == ChangeEvent::Insert && record["import"].is_null() => (
            "aerodb.user.signup".to_owned(),
            "/auth/v1".to_owned(),
            json!({ "type": "INSERT", "schema": "auth", "table": "users", "record": user(&record), "old_record": null }),
        ),
        _ => return None,
    };
    // Receivers deduplicate by this ID, and one function can have triggers on several tables.
    let id = if change.has_unique_position() {
        format!("{}-{}", change.revision, change.position)
    } else {
        format!("{}-{}-{}", change.revision, change.position, trigger.source())
    };
    let mut headers = vec![
        ("ce-id", id),
        ("ce-type", name),
        ("ce-source", source),
        ("ce-revision", change.revision.to_string()),
    ];
    if change.id.is_ascii() {
        headers.push(("ce-subject", change.id.clone()));
    }
    headers.extend(time.map(|time| ("ce-time", time)));
    let mut body = match (trigger, table) {
        (Trigger::Database { form: RecordForm::Row, .. }, Some(rows)) => {
            render_row_payload(rows, change)
        }
        _ => body.to_string(),
    };
    if table.is_some() && has_large_rows(change) {
        body = shorten_payload(&body).unwrap_or(body);
    }
    Some(CallEvent::cloud(function, trigger.cause(), &headers, &body))
}

/// Returns `payload` without the columns that are too large to send, if it has any.
fn shorten_payload(payload: &str) -> Option<String> {
    let Ok(json::Value::Object(mut members)) = json::parse(payload.as_bytes(), &json::EXACT) else {
        return None;
    };
    let mut rows = members.iter_mut().filter(|(name, _)| name == "record" || name == "old_record");
    let omitted = omit_large_values([rows.next(), rows.next()].map(|it| Some(&mut it?.1)))?;
    members.push(("omitted_columns".to_owned(), omitted));
    Some(json::Value::Object(members).to_string())
}

/// The payload for the row form. It is built as a string, so that numbers keep all their digits.
fn render_row_payload(rows: &RowCodec, change: &FeedEvent) -> String {
    let (schema, table) = rows.name();
    let [record, old_record] = [&change.after, &change.before].map(|image| {
        let Some(document) = image else { return "null".to_owned() };
        let row = rows.render(document, RowForm::Json).unwrap_or_else(|_| {
            tracing::warn!(table, "sending a document, because a column's type has changed since");
            document.to_vec()
        });
        String::from_utf8_lossy(&row).into_owned()
    });
    format!(
        r#"{{"type":"{}","schema":{},"table":{},"record":{record},"old_record":{old_record}}}"#,
        ChangeEvent::of(change.kind).name().to_ascii_uppercase(),
        json!(schema),
        json!(table),
    )
}

/// A user as a row of Supabase's table `auth.users`, without what only AeroDB needs.
fn user(stored: &Value) -> Value {
    let is_unproven = stored["email_unproven"] == true;
    let confirmed = find_email_confirmation_ms(stored["email_confirmed_ms"].as_u64(), is_unproven)
        .map(aerodb_engine::rfc3339);
    json!({
        "id": stored["id"],
        "email": stored["email"],
        "role": stored["role"],
        "is_anonymous": stored["is_anonymous"],
        "raw_app_meta_data": stored["app_metadata"],
        "raw_user_meta_data": stored["user_metadata"],
        "email_confirmed_at": confirmed,
        "created_at": stored["_created_at"],
        "updated_at": stored["_updated_at"],
    })
}

#[cfg(test)]
mod tests {
    use aerodb_engine::view::ChangeKind;

    use super::*;

    #[test]
    fn signup_trigger_ignores_later_changes_of_a_user() {
        let stored = r#"{"id":"u1","email":"ada@example.com","user_metadata":{"name":"Ada"},"session_epoch":7}"#;
        let change = |kind| FeedEvent {
            revision: 9,
            position: 1,
            kind,
            id: "u1".into(),
            after: Some(stored.into()),
            before: None,
        };
        let of = |kind| event("welcome", &Trigger::Signup {}, &change(kind), None);
        let signed_up = of(ChangeKind::Insert).unwrap();
        let body: Value = serde_json::from_slice(&signed_up.decoded().unwrap()).unwrap();
        assert_eq!((signed_up.id.as_str(), signed_up.cause.as_str()), ("9-1", "signup"));
        assert_eq!(body["record"]["raw_user_meta_data"]["name"], "Ada");
        assert_eq!(body["record"].get("session_epoch"), None);
        assert!(of(ChangeKind::Update).is_none());
    }
}
