//! Triggers: changes of documents, new users, and schedules. `watch` looks after them.

use std::collections::HashMap;
use std::sync::Arc;

use aerodb_engine::credential::USERS;
use aerodb_engine::filter::Filter;
use aerodb_engine::json;
use aerodb_engine::prepare::{SystemWrite, check_collection_name};
use aerodb_engine::schedule::CronSchedule;
use aerodb_engine::view::{ChangeKind, ListQuery, StateView, TRIGGER_POSITIONS, UnreadChanges};
use aerodb_proto::Collection;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use super::queue::DeliveredChanges;
use super::trigger_filter::{FuzzyName, rename_in_filter};
use aerodb_api_core::access::TypedCollection;
use aerodb_api_http::error::{Code, Problem};

/// Triggers of a cluster, and of a function.
const PLACES_MAX: usize = 1_000;
const TRIGGERS_MAX: usize = 20;
/// Changes that wait for less are on their way.
const BEHIND_MS_MIN: u64 = 10_000;

/// An event source that invokes a function automatically.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "kind", rename_all = "lowercase", deny_unknown_fields)]
#[schema(as = NewFunctionTrigger)]
pub(crate) enum Trigger {
    /// Changes to documents in a collection.
    Database {
        collection: String,
        /// The event types. Defaults to all.
        #[serde(default = "ChangeEvent::all")]
        events: Vec<ChangeEvent>,
        /// Only documents that match this filter before or after the change.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[serde(deserialize_with = "crate::trigger_filter::deserialize")]
        #[schema(value_type = Option<Object>)]
        filter: Option<Value>,
        /// The form of `record` and `old_record` for a SQL table. Defaults to `document`.
        #[serde(default, skip_serializing_if = "RecordForm::is_document")]
        form: RecordForm,
    },
    /// User sign-ups.
    Signup {},
    /// A cron schedule.
    Cron {
        /// A cron expression: minute, hour, day, month and day of week.
        schedule: String,
        /// A time zone such as `Europe/Oslo`. Defaults to `UTC`.
        #[serde(default = "utc")]
        time_zone: String,
    },
}

/// The type of a document change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = DocumentEvent)]
pub(crate) enum ChangeEvent {
    Insert,
    Update,
    Delete,
}

/// How an event presents a row of a SQL table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum RecordForm {
    /// As the native API returns it.
    #[default]
    Document,
    /// As `to_jsonb` returns it.
    Row,
}

impl RecordForm {
    fn is_document(&self) -> bool {
        *self == Self::Document
    }
}

fn utc() -> String {
    "UTC".to_owned()
}

impl ChangeEvent {
    fn all() -> Vec<Self> {
        vec![Self::Insert, Self::Update, Self::Delete]
    }

    pub(super) fn of(kind: ChangeKind) -> Self {
        match kind {
            ChangeKind::Insert => Self::Insert,
            ChangeKind::Update => Self::Update,
            ChangeKind::Delete => Self::Delete,
        }
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Insert => "insert",
            Self::Update => "update",
            Self::Delete => "delete",
        }
    }
}

/// A trigger and its position.
#[derive(Serialize, ToSchema)]
#[schema(as = FunctionTrigger)]
pub(crate) struct TriggerInfo {
    #[serde(flatten)]
    trigger: Trigger,
    /// For schedules: the next run time.
    #[serde(skip_serializing_if = "Option::is_none")]
    next_at: Option<String>,
    /// For change triggers: the revision up to which all changes have been processed.
    #[serde(skip_serializing_if = "Option::is_none")]
    revision: Option<u64>,
    /// For change triggers: the first revision after a gap caused by expired history.
    #[serde(skip_serializing_if = "Option::is_none")]
    missed_before: Option<u64>,
    /// The time of the oldest pending change.
    #[serde(skip_serializing_if = "Option::is_none")]
    waiting_since: Option<String>,
    /// The fraction of backlog capacity in use. At 1, the oldest pending changes are lost.
    #[serde(skip_serializing_if = "Option::is_none")]
    room_used: Option<f64>,
    /// For change triggers: the current delivery error.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

/// The position of a trigger.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct TriggerPosition {
    #[serde(default, skip_serializing)]
    pub(super) id: String,
    #[serde(rename = "_revision", default, skip_serializing)]
    pub(super) written: u64,
    pub(super) function: String,
    /// The collection whose changes it follows. With `revision` it has their history kept
    /// ([`TRIGGER_POSITIONS`]).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) collection: Option<String>,
    /// The ID of that collection, which a rename keeps. Earlier releases omit it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) collection_id: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) revision: Option<u64>,
    /// The changes after `revision` that were delivered too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) delivered: Option<DeliveredChanges>,
    /// Why calls fail, since the last one that was taken.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) error: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) missed_before: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) due_ms: Option<u64>,
}

impl Trigger {
    /// As [`Invocation::cause`](super::activity::Invocation::cause).
    pub(super) fn cause(&self) -> &'static str {
        match self {
            Self::Database { .. } => "database",
            Self::Signup {} => "signup",
            Self::Cron { .. } => "schedule",
        }
    }

    /// The collection whose changes it follows.
    pub(super) fn source(&self) -> &str {
        match self {
            Self::Database { collection, .. } => collection,
            Self::Signup {} => USERS.name,
            Self::Cron { .. } => "",
        }
    }

    /// That collection, also if it is one of the system's own.
    pub(super) fn collection_in(&self, view: &StateView) -> Option<Arc<Collection>> {
        view.collection(self.source()).or_else(|| view.system_collection(self.source()))
    }

    /// Names its place: another trigger has another one.
    pub(super) fn place_id(&self, function: &str) -> String {
        // The IDs of positions are stored, so the text that they are computed from cannot change.
        let mut trigger = self.clone();
        if let Self::Database { filter: Some(filter), .. } = &mut trigger {
            rename_in_filter(filter, FuzzyName::Former);
        }
        let text = serde_json::to_string(&trigger).unwrap_or_default();
        format!("{function}.{}", &blake3::hash(text.as_bytes()).to_hex()[..32])
    }
}

/// The places of all triggers.
pub(super) struct TriggerPositions(pub(super) HashMap<String, TriggerPosition>);

impl TriggerPositions {
    pub(super) fn of(view: &StateView) -> Result<Self, Problem> {
        let places: Vec<TriggerPosition> =
            TRIGGER_POSITIONS.list(view, &ListQuery::of(PLACES_MAX))?;
        Ok(Self(places.into_iter().map(|place| (place.id.clone(), place)).collect()))
    }

    /// A trigger as `view` has it.
    pub(super) fn show(
        &self,
        (view, now_ms): (&StateView, u64),
        function: &str,
        trigger: &Trigger,
    ) -> Result<TriggerInfo, Problem> {
        let place = self.0.get(&trigger.place_id(function));
        let position = place.and_then(|place| place.revision);
        let waiting: Option<UnreadChanges> = match (position, trigger.collection_in(view)) {
            (Some(position), Some(source)) => view.unread_changes(&source, position, now_ms)?,
            _ => None,
        };
        let waiting = waiting.filter(|waiting| now_ms >= waiting.since_ms + BEHIND_MS_MIN);
        Ok(TriggerInfo {
            trigger: trigger.clone(),
            next_at: place.and_then(|place| place.due_ms).map(aerodb_engine::rfc3339),
            revision: place.and_then(|place| place.revision),
            missed_before: place.and_then(|place| place.missed_before),
            waiting_since: waiting.map(|waiting| aerodb_engine::rfc3339(waiting.since_ms)),
            room_used: waiting.map(|waiting| (waiting.room_used * 1e3).round() / 1e3),
            error: place.and_then(|place| place.error.clone()),
        })
    }
}

/// Refuses triggers that cannot work.
pub(super) fn check(view: &StateView, triggers: &[Trigger]) -> Result<(), Problem> {
    check_among(&|name| view.collection(name).is_some(), triggers)
}

/// Like [`check`], where `has_collection` tells which collections exist.
pub(super) fn check_among(
    has_collection: &dyn Fn(&str) -> bool,
    triggers: &[Trigger],
) -> Result<(), Problem> {
    let refused = |at: usize, name: &str, message: String| {
        Err(Problem::new(Code::InvalidParameter, format!("triggers/{at}/{name}: {message}"))
            .with_mistake(format!("/triggers/{at}/{name}"), message))
    };
    if triggers.len() > TRIGGERS_MAX {
        return Err(Problem::new(
            Code::TooLarge,
            format!("a function can have at most {TRIGGERS_MAX} triggers"),
        ));
    }
    for (at, trigger) in triggers.iter().enumerate() {
        if triggers[..at].contains(trigger) {
            return refused(at, "kind", "the function already has an identical trigger".to_owned());
        }
        match trigger {
            Trigger::Database { collection, events, filter, .. } => {
                check_collection_name(collection)?;
                if !has_collection(collection) {
                    return Err(Problem::collection_not_found(collection));
                }
                if events.is_empty() {
                    return refused(
                        at,
                        "events",
                        "expected at least one of insert, update and delete".to_owned(),
                    );
                }
                parsed(filter.as_ref(), Filter::parse)
                    .map_err(|problem| problem.under_path(&format!("/triggers/{at}/filter")))?;
            }
            Trigger::Signup {} => {}
            Trigger::Cron { schedule, time_zone } => {
                if let Err(error) = CronSchedule::parse(schedule, time_zone) {
                    return refused(at, "schedule", error.to_string());
                }
            }
        }
    }
    Ok(())
}

fn to_document(filter: &Value) -> Result<json::Value, Problem> {
    json::parse(filter.to_string().as_bytes(), &json::STORED).map_err(Problem::internal)
}

pub(super) fn parsed(
    filter: Option<&Value>,
    parse: fn(&json::Value) -> Result<Filter, aerodb_engine::filter::Error>,
) -> Result<Option<Filter>, Problem> {
    let Some(filter) = filter else { return Ok(None) };
    let read = parse(&to_document(filter)?);
    read.map(Some)
        .map_err(|error| Problem::new(Code::InvalidFilter, format!("invalid filter: {error}")))
}

/// `write`, which also gives the function exactly these triggers. Those that stay keep their place,
/// also under the new name of their table.
pub(super) fn replace_triggers(
    mut write: SystemWrite,
    view: &StateView,
    function: &str,
    triggers: &[Trigger],
    now_ms: u64,
) -> Result<SystemWrite, Problem> {
    let places = TriggerPositions::of(view)?;
    let wanted: Vec<_> =
        triggers.iter().map(|trigger| (trigger.place_id(function), trigger)).collect();
    for (id, place) in &places.0 {
        if place.function == function && !wanted.iter().any(|(wanted, _)| wanted == id) {
            write = write.delete(&TRIGGER_POSITIONS, id)?;
        }
    }
    for (id, trigger) in &wanted {
        let is_former = |place: &&TriggerPosition| {
            let former_name = place.collection.as_deref().unwrap_or_default();
            place.find_new_name(view).is_some_and(|name| name == trigger.source())
                && place.id == trigger.with_collection(former_name).place_id(function)
        };
        if let Some(former) = places.0.values().find(is_former) {
            let collection = Some(trigger.source().to_owned());
            let moved = TriggerPosition { collection, ..former.clone() };
            write = write.put(&TRIGGER_POSITIONS, id, &moved)?;
            continue;
        }
        if places.0.get(id).is_some_and(|place| place.find_new_name(view).is_none()) {
            continue;
        }
        let place = match trigger {
            Trigger::Database { .. } | Trigger::Signup {} => TriggerPosition {
                collection: Some(trigger.source().to_owned()),
                collection_id: trigger.collection_in(view).map(|source| source.id),
                revision: Some(view.revision()),
                ..TriggerPosition::default()
            },
            Trigger::Cron { schedule, time_zone } => {
                let schedule = CronSchedule::parse(schedule, time_zone).ok();
                TriggerPosition {
                    due_ms: schedule.and_then(|schedule| schedule.next_after_ms(now_ms)),
                    ..TriggerPosition::default()
                }
            }
        };
        let place = TriggerPosition { function: function.to_owned(), ..place };
        write = write.put(&TRIGGER_POSITIONS, id, &place)?;
    }
    Ok(write)
}

/// The filters of the triggers on the collection `name`, as JSON. Each follows a description of the
/// function or webhook that has it.
///
/// # Errors
/// If the state cannot be read.
pub fn list_trigger_filters(
    view: &StateView,
    name: &str,
) -> Result<Vec<(String, String)>, Problem> {
    let mut filters = Vec::new();
    let mut add = |owner: String, triggers: &[Trigger]| {
        for trigger in triggers {
            if let Trigger::Database { collection, filter: Some(filter), .. } = trigger
                && collection == name
            {
                filters.push((owner.clone(), filter.to_string()));
            }
        }
    };
    for function in super::record::all(view)? {
        add(format!("the function {:?}", function.name), &function.settings.triggers);
    }
    for webhook in super::webhooks::stored(view)? {
        add(format!("the webhook {:?}", webhook.id), &webhook.triggers);
    }
    Ok(filters)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trigger_settings_are_parsed_strictly() {
        let read = |text: &str| serde_json::from_str::<Trigger>(text);
        let database = read(
            r#"{"kind":"database","collection":"notes","events":["insert"],"filter":{"n":1}}"#,
        )
        .unwrap();
        assert!(
            matches!(&database, Trigger::Database { events, .. } if *events == [ChangeEvent::Insert])
        );
        let cron = read(r#"{"kind":"cron","schedule":"0 3 * * *"}"#).unwrap();
        assert!(matches!(&cron, Trigger::Cron { time_zone, .. } if time_zone == "UTC"));
        assert_ne!(database.place_id("f"), cron.place_id("f"));
        assert_eq!(read(r#"{"kind":"signup"}"#).unwrap(), Trigger::Signup {});
        assert!(read(r#"{"kind":"cron","schedule":"0 3 * * *","zone":"UTC"}"#).is_err());
    }
}
