//! Keeps the log lines of a node as records, too.
//!
//! Texts of fields may quote what clients have sent: only those of fields that name things of the
//! cluster are kept, and of modules that never see a request errors as well.

use std::fmt::{Debug, Write};

use aerodb_api::telemetry::records::{FieldValue, Record, RecordLevel, RecordLog};
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

/// Fields whose texts name things that the cluster has.
const NAMES: [&str; 16] = [
    "backup",
    "code",
    "collection",
    "column",
    "domains",
    "function",
    "index",
    "kind",
    "planned",
    "place",
    "route",
    "step",
    "store",
    "thread",
    "trigger",
    "version",
];
/// Fields whose texts say why something failed.
const REASONS: [&str; 7] = ["cause", "error", "fatal", "from", "reason", "to", "why"];
/// Modules of this program.
const OWN: &str = "aerodb";
/// Modules that see requests: their errors may quote them.
const OF_REQUESTS: &str = "aerodb_api";
/// It logs requests, which have records of their own.
const REQUESTS: &str = "aerodb_api::service";
/// Events of which each one matters, with its time: they are never counted together.
const SINGLE_EVENTS: [&str; 10] = [
    "large_write_applied",
    "leader_elected",
    "leader_left",
    "leader_promoted",
    "node_draining",
    "node_paused",
    "node_resumed",
    "node_started",
    "node_stopped",
    "sql_values_repaired",
];
/// Equal lines in a minute; more are counted. Those of requests are found by the request's id.
const EQUAL_PER_MINUTE: u32 = 1;
const OF_REQUESTS_PER_MINUTE: u32 = 30;

/// Writes each event of `tracing` to the records.
pub(super) struct RecordLayer(pub(super) RecordLog);

impl<S: Subscriber> Layer<S> for RecordLayer {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let about = event.metadata();
        // Below that, libraries log what they send and receive.
        let is_own = about.target().starts_with(OWN);
        if about.target() == REQUESTS || (*about.level() > Level::INFO && !is_own) {
            return;
        }
        let level = match *about.level() {
            Level::ERROR => RecordLevel::Error,
            Level::WARN => RecordLevel::Warn,
            Level::INFO => RecordLevel::Info,
            Level::DEBUG | Level::TRACE => RecordLevel::Debug,
        };
        let mut fields = LineFields {
            sees_requests: about.target().starts_with(OF_REQUESTS),
            text: String::new(),
            event: None,
            request_id: None,
            fields: Vec::new(),
        };
        event.record(&mut fields);
        let name = fields.event.unwrap_or_else(|| about.target().to_owned());
        let texts: Vec<String> = fields
            .fields
            .iter()
            // Other figures differ each time.
            .filter(|(name, value)| *name == "node" || matches!(value, FieldValue::Name(_)))
            .map(|(_, value)| format!("{value:?}"))
            .collect();
        let is_single = SINGLE_EVENTS.contains(&name.as_str());
        let alike = (name.clone(), fields.text.clone(), texts);
        let per_minute = match fields.request_id {
            Some(_) => OF_REQUESTS_PER_MINUTE,
            None => EQUAL_PER_MINUTE,
        };
        let mut record = Record::new(level, name, fields.text);
        if !is_single {
            record = record.at_most(per_minute, alike);
        }
        for (name, value) in fields.fields {
            record = record.with(name, value);
        }
        if let Some(id) = fields.request_id {
            record = record.of_request(id.into());
        }
        self.0.write(record);
    }
}

/// The parts of a line that are kept.
struct LineFields {
    sees_requests: bool,
    text: String,
    event: Option<String>,
    request_id: Option<String>,
    fields: Vec<(&'static str, FieldValue)>,
}

impl LineFields {
    fn is_kept(&self, name: &str) -> bool {
        NAMES.contains(&name) || (!self.sees_requests && REASONS.contains(&name))
    }
}

impl Visit for LineFields {
    fn record_f64(&mut self, field: &Field, value: f64) {
        self.fields.push((field.name(), value.into()));
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.fields.push((field.name(), value.into()));
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.fields.push((field.name(), value.into()));
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.fields.push((field.name(), value.into()));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        match field.name() {
            "message" => self.text.push_str(value),
            "event" => self.event = Some(value.to_owned()),
            "request_id" => self.request_id = Some(value.to_owned()),
            name if self.is_kept(name) => self.fields.push((name, FieldValue::name_of(value))),
            _ => {}
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        match field.name() {
            // Writing to a string does not fail.
            "message" => drop(write!(self.text, "{value:?}")),
            name if self.is_kept(name) => {
                self.fields.push((name, FieldValue::name_of(&format!("{value:?}"))));
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use aerodb_api::telemetry::records::{RecordLimits, RecordQuery};
    use tracing_subscriber::prelude::*;

    use super::*;

    #[test]
    fn log_lines_are_records_without_what_clients_sent() {
        let folder = tempfile::tempdir().unwrap();
        let log = RecordLog::open(folder.path(), RecordLimits::default()).unwrap();
        let subscriber = tracing_subscriber::registry().with(RecordLayer(log.clone()));
        tracing::subscriber::with_default(subscriber, || {
            tracing::info!(event = "leader_elected", term = 7_u64, "this node leads");
            tracing::info!(event = "leader_elected", term = 9_u64, "this node leads");
            for _ in 0..9 {
                tracing::warn!(target: "aerodb_raft", error = "refused", node = 3_u64, "no answer");
            }
            let (error, id) = ("ada@example.com is unknown", "r-1");
            tracing::warn!(target: "aerodb_api_auth", error, request_id = id, "a mail failed");
            tracing::debug!(target: "tungstenite::protocol", "Received message secret");
            tracing::warn!(target: "aerodb_api::service", status = 500_u64, "request failed");
        });
        log.flush(Duration::from_secs(30));
        let query = RecordQuery { limit: 100, time_ms_max: 60_000, ..RecordQuery::default() };
        let mut found = log.search(&query).unwrap().records;
        found.reverse();
        let texts: Vec<_> = found.iter().map(|record| record.text.as_str()).collect();
        assert_eq!(texts, ["this node leads", "this node leads", "no answer", "a mail failed"]);
        assert_eq!(found.remove(1).fields["term"], 9);
        assert_eq!(
            (found[0].name.as_str(), &found[0].fields["term"]),
            ("leader_elected", &7.into())
        );
        assert_eq!(found[1].fields["error"], "refused");
        assert_eq!((found[2].request_id.as_deref(), found[2].fields.len()), (Some("r-1"), 0));
    }
}
