//! A record, as code writes it and as readers get it.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::RecordTime;
use crate::stages::RecordedStage;

/// Bytes of a record's text, at most.
const TEXT_BYTES_MAX: usize = 8 << 10;
/// Bytes of a name among a record's fields, at most.
const NAME_BYTES_MAX: usize = 512;
/// Memory of a record beside its texts, about.
const RECORD_BYTES: usize = 256;

/// How much a record matters.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum RecordLevel {
    /// For whoever looks for a fault.
    Debug,
    /// What happens in good order.
    Info,
    /// A failure that the node or its caller deals with.
    Warn,
    /// Somebody has to do something.
    Error,
}

impl RecordLevel {
    /// All levels, the least first.
    pub const ALL: [Self; 4] = [Self::Debug, Self::Info, Self::Warn, Self::Error];

    /// The level as records name it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Debug => "debug",
            Self::Info => "info",
            Self::Warn => "warn",
            Self::Error => "error",
        }
    }
}

impl FromStr for RecordLevel {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        Self::ALL.into_iter().find(|level| text.eq_ignore_ascii_case(level.name())).ok_or(())
    }
}

/// The value of a field: a figure, or the name of a thing. There is no way to put in what a client
/// has sent.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(untagged)]
pub enum FieldValue {
    /// A whole number.
    Count(i64),
    /// A measured number.
    Measure(f64),
    /// Yes or no.
    Flag(bool),
    /// The name of a route, collection, function, error code or the like.
    Name(Cow<'static, str>),
    /// The stages of a request.
    Stages(Vec<RecordedStage>),
}

impl From<Vec<RecordedStage>> for FieldValue {
    fn from(stages: Vec<RecordedStage>) -> Self {
        Self::Stages(stages)
    }
}

impl From<u16> for FieldValue {
    fn from(count: u16) -> Self {
        Self::Count(count.into())
    }
}

impl From<u64> for FieldValue {
    fn from(count: u64) -> Self {
        Self::Count(i64::try_from(count).unwrap_or(i64::MAX))
    }
}

impl From<i64> for FieldValue {
    fn from(count: i64) -> Self {
        Self::Count(count)
    }
}

impl From<f64> for FieldValue {
    fn from(measure: f64) -> Self {
        Self::Measure(measure)
    }
}

impl From<bool> for FieldValue {
    fn from(flag: bool) -> Self {
        Self::Flag(flag)
    }
}

impl From<&'static str> for FieldValue {
    fn from(name: &'static str) -> Self {
        Self::Name(name.into())
    }
}

impl FieldValue {
    /// The name of a thing that this node knows: never what a client has sent.
    pub fn name_of(name: &str) -> Self {
        Self::Name(cut(name, NAME_BYTES_MAX).into_owned().into())
    }

    fn bytes(&self) -> usize {
        match self {
            Self::Name(Cow::Owned(name)) => name.len(),
            Self::Stages(stages) => size_of_val(stages.as_slice()),
            _ => 0,
        }
    }
}

/// At most how many equal records there are in a minute; more are counted.
#[derive(Clone, Copy, Debug)]
pub(super) struct RepeatBound {
    /// What equal records have in common.
    pub(super) key: u64,
    pub(super) records_per_minute: u32,
    pub(super) from_stranger: bool,
}

/// Something that happened on this node.
#[derive(Clone, Debug)]
pub struct Record {
    pub(super) level: RecordLevel,
    pub(super) name: Cow<'static, str>,
    pub(super) text: Cow<'static, str>,
    pub(super) request_id: Option<Arc<str>>,
    pub(super) trace_id: Option<Box<str>>,
    pub(super) caller: Option<Arc<str>>,
    pub(super) fields: Vec<(&'static str, FieldValue)>,
    pub(super) bound: Option<RepeatBound>,
}

impl Record {
    /// A record of the kind `name`, such as `request`, or of the module of a log line.
    pub fn new(
        level: RecordLevel,
        name: impl Into<Cow<'static, str>>,
        text: impl Into<Cow<'static, str>>,
    ) -> Self {
        let text = match text.into() {
            Cow::Owned(text) if text.len() > TEXT_BYTES_MAX => {
                Cow::Owned(cut(&text, TEXT_BYTES_MAX).into_owned())
            }
            text => text,
        };
        Self {
            level,
            name: name.into(),
            text,
            request_id: None,
            trace_id: None,
            caller: None,
            fields: Vec::new(),
            bound: None,
        }
    }

    /// The ID of the related request.
    #[must_use]
    pub fn of_request(self, id: Arc<str>) -> Self {
        Self { request_id: Some(id), ..self }
    }

    /// The trace that the caller has named.
    #[must_use]
    pub fn of_trace(self, id: Option<&str>) -> Self {
        Self { trace_id: id.map(Into::into), ..self }
    }

    /// The id of the request's caller.
    #[must_use]
    pub fn by(self, caller: Option<Arc<str>>) -> Self {
        Self { caller, ..self }
    }

    /// Adds a field.
    #[must_use]
    pub fn with(mut self, name: &'static str, value: impl Into<FieldValue>) -> Self {
        self.fields.push((name, value.into()));
        self
    }

    /// Bounds how many records there are in a minute that have `alike` in common, so that nobody
    /// fills the store. What comes beyond is counted in the field `repeated` of one more record.
    #[must_use]
    pub fn at_most(self, records_per_minute: u32, alike: impl Hash) -> Self {
        self.bound(records_per_minute, alike, false)
    }

    /// The same for what somebody without a valid credential causes.
    #[must_use]
    pub fn at_most_of_stranger(self, records_per_minute: u32, alike: impl Hash) -> Self {
        self.bound(records_per_minute, alike, true)
    }

    fn bound(self, records_per_minute: u32, alike: impl Hash, from_stranger: bool) -> Self {
        let mut hasher = DefaultHasher::new();
        alike.hash(&mut hasher);
        let key = hasher.finish();
        Self { bound: Some(RepeatBound { key, records_per_minute, from_stranger }), ..self }
    }

    /// Memory that it takes, about.
    pub(super) fn bytes(&self) -> usize {
        let fields: usize = self.fields.iter().map(|(_, value)| value.bytes() + 32).sum();
        RECORD_BYTES + self.text.len() + fields
    }

    /// Its line in a file.
    pub(super) fn write(&self, time: RecordTime, to: &mut Vec<u8>) -> serde_json::Result<()> {
        let line = WrittenRecord {
            time,
            level: self.level,
            name: &self.name,
            text: &self.text,
            request_id: self.request_id.as_deref(),
            trace_id: self.trace_id.as_deref(),
            caller: self.caller.as_deref(),
            fields: WrittenFields(&self.fields),
        };
        serde_json::to_writer(&mut *to, &line)?;
        to.push(b'\n');
        Ok(())
    }
}

#[derive(Serialize)]
struct WrittenRecord<'r> {
    /// First, so that its place in a line is known.
    time: RecordTime,
    level: RecordLevel,
    name: &'r str,
    text: &'r str,
    #[serde(skip_serializing_if = "Option::is_none")]
    request_id: Option<&'r str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    trace_id: Option<&'r str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    caller: Option<&'r str>,
    #[serde(skip_serializing_if = "WrittenFields::is_empty")]
    fields: WrittenFields<'r>,
}

struct WrittenFields<'r>(&'r [(&'static str, FieldValue)]);

impl WrittenFields<'_> {
    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Serialize for WrittenFields<'_> {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(name, value)| (name, value)))
    }
}

/// A log entry.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(as = LogRecord)]
pub struct RecordLine {
    /// RFC 3339 with microseconds.
    #[schema(value_type = String)]
    pub time: RecordTime,
    /// `debug`, `info`, `warn` or `error`.
    pub level: RecordLevel,
    /// `request`, `function`, the name of an event, or the module of a log line.
    pub name: String,
    /// The message.
    pub text: String,
    /// The node that wrote the entry.
    #[serde(default)]
    pub node: u64,
    /// The ID of the related request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request_id: Option<String>,
    /// The trace ID that the caller sent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trace_id: Option<String>,
    /// The request's caller: `user` and an id, the id of a key, or `anonymous`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub caller: Option<String>,
    /// Structured fields.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schema(value_type = Object)]
    pub fields: BTreeMap<String, serde_json::Value>,
}

impl RecordLine {
    /// All its texts.
    pub(super) fn texts(&self) -> impl Iterator<Item = &str> {
        let own = [&self.text, &self.name].into_iter().map(String::as_str);
        let ids = [&self.request_id, &self.trace_id, &self.caller].into_iter().flatten();
        let fields = self.fields.values().filter_map(serde_json::Value::as_str);
        own.chain(ids.map(String::as_str)).chain(fields)
    }
}

impl fmt::Display for RecordLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {:5} {} {}", self.time, self.level.name(), self.name, self.text)
    }
}

/// `text` with at most `max` bytes.
fn cut(text: &str, max: usize) -> Cow<'_, str> {
    if text.len() <= max {
        return text.into();
    }
    let end = (0..=max).rfind(|&at| text.is_char_boundary(at)).unwrap_or(0);
    format!("{}…", &text[..end]).into()
}
