//! The session's time zone.
//!
//! The other modules parse, format and store `timestamptz` values (instants) only in UTC. For
//! another zone, this module rewrites input to UTC before it is parsed, and replaces instants by
//! local strings before they are formatted.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::{LazyLock, OnceLock};

use jiff::tz::{AmbiguousOffset, Offset, TimeZone, TimeZoneDatabase};

use super::calendar::CYCLE_DAYS;
use super::date_input::DateTimeInput;
use super::time::{
    DAY, SECOND, add_interval, add_micros, check_timestamp, format_time, format_timestamp,
    join_timestamp, map_finite,
};
use crate::base::{SqlMeter, SqlResult, sqlstate};
use crate::value::range::ValueRange;
use crate::value::structured::build_zoned_time;
use crate::value::{JsonValue, SqlType, SqlValue, StructuredType, TimeInterval};

/// The cost of converting one instant to or from a local string.
const CONVERSION_STEPS: usize = 16;

/// The start of 2100, in seconds since 1970. Later transitions only repeat earlier ones.
const HISTORY_END_SECONDS: i64 = 4_102_444_800;

/// What an abbreviation means in a zone from an instant on. Both fields are in microseconds.
pub(crate) struct AbbreviationMeaning {
    pub(in crate::value) since: i64,
    pub(in crate::value) east: i64,
}

/// The meanings of each uppercase abbreviation of a zone, oldest first.
type AbbreviationHistory = BTreeMap<String, Vec<AbbreviationMeaning>>;

/// By zone name. Each is built on first use, because a zone has hundreds of transitions.
static HISTORIES: LazyLock<BTreeMap<String, OnceLock<AbbreviationHistory>>> = LazyLock::new(|| {
    SessionZone::list_names().into_iter().map(|name| (name, OnceLock::new())).collect()
});

fn build_history(zone: &TimeZone) -> AbbreviationHistory {
    let mut history = AbbreviationHistory::new();
    let mut previous = jiff::Timestamp::MIN;
    for transition in zone.following(jiff::Timestamp::MIN) {
        let instant = transition.timestamp();
        if instant <= previous || instant.as_second() >= HISTORY_END_SECONDS {
            break;
        }
        previous = instant;
        let east = i64::from(transition.offset().seconds()) * SECOND;
        let meanings = history.entry(transition.abbreviation().to_ascii_uppercase()).or_default();
        if meanings.last().is_none_or(|last| last.east != east) {
            meanings.push(AbbreviationMeaning { since: instant.as_microsecond(), east });
        }
    }
    history
}

/// A zone of the IANA database. The default is UTC.
#[derive(Clone, Debug, Default)]
pub struct SessionZone(Option<TimeZone>);

/// An instant with the same offset that `jiff` supports. Its range ends with the year 9999, and the
/// rules of the far future repeat with the calendar.
fn find_instant(micros: i64) -> jiff::Timestamp {
    const CYCLE: i64 = CYCLE_DAYS * DAY;
    let folded = if micros > CYCLE { CYCLE + micros % CYCLE } else { micros };
    jiff::Timestamp::from_second(folded.div_euclid(SECOND)).unwrap_or(jiff::Timestamp::MIN)
}

/// Formats an offset east of UTC as `+09`, or as `+09:00` if it `needs_minutes`.
pub(crate) fn format_offset(offset: i64, needs_minutes: bool) -> String {
    let clock = format_time(offset);
    let short = clock.trim_end_matches(":00");
    let digits = if needs_minutes && short.len() == 2 { &clock[..5] } else { short };
    format!("{}{digits}", if offset < 0 { '-' } else { '+' })
}

impl SqlType {
    /// Whether the text form of this type depends on the session's time zone.
    pub fn has_time_zone(&self) -> bool {
        match self {
            Self::TimestampTz
            | Self::RoundedTimestamp { has_zone: true, .. }
            | Self::Structured(StructuredType::TimeTz | StructuredType::TimestampTzRange) => true,
            Self::Array(element) => element.has_time_zone(),
            Self::Row(row) => row.fields.iter().any(|field| field.1.has_time_zone()),
            _ => false,
        }
    }
}

/// Whether the value of a literal of type `target` can depend on the session's time zone.
pub(crate) fn is_local_literal(text: &str, target: &SqlType) -> bool {
    match target.base() {
        SqlType::TimestampTz => {
            DateTimeInput::parse_date(text).is_ok_and(|it| it.depends_on_session())
        }
        SqlType::Structured(StructuredType::TimeTz) => {
            DateTimeInput::parse_time(text).is_ok_and(|it| it.depends_on_session())
        }
        other => other.has_time_zone(),
    }
}

impl SessionZone {
    /// The request setting for a zone in the form that [`Self::of_connection`] reads.
    pub const CONNECTION_SETTING: &str = "aerodb.connection_zone";

    /// The zone for a connection's value of `TimeZone`, which can be an offset. Empty means UTC.
    pub fn of_connection(name: &str) -> Self {
        if name.is_empty() {
            return Self::default();
        }
        let values = BTreeMap::from([("timezone".to_owned(), name.to_owned())]);
        crate::run::connection::ConnectionSettings::from_map(&values).zone()
    }

    /// Finds a zone by its name, in any case. The database is bundled, so all nodes agree.
    pub fn find(name: &str) -> SqlResult<Self> {
        if name.eq_ignore_ascii_case("utc") {
            return Ok(Self(None));
        }
        let zone = TimeZoneDatabase::bundled().get(name).ok().filter(|it| it.iana_name().is_some());
        if zone.is_none() {
            bail!(
                sqlstate::INVALID_PARAMETER_VALUE,
                "time zone \"{name}\" not recognized; use a name such as Europe/Paris"
            );
        }
        Ok(Self(zone))
    }

    /// A zone with daylight saving time, such as `EST5EDT,M3.2.0,M11.1.0`.
    pub(crate) fn from_posix(specification: &str) -> Option<Self> {
        TimeZone::posix(specification).ok().map(|zone| Self(Some(zone)))
    }

    /// The names of all zones.
    pub fn list_names() -> Vec<String> {
        TimeZoneDatabase::bundled().available().map(|name| name.to_string()).collect()
    }

    /// The columns `abbrev`, `utc_offset` and `is_dst` of `pg_timezone_names` at an instant.
    pub fn describe(&self, micros: i64) -> [SqlValue; 3] {
        let is_summer = |zone: &TimeZone| zone.to_offset_info(find_instant(micros)).dst().is_dst();
        [
            SqlValue::text(self.find_abbreviation(micros)),
            SqlValue::Interval(TimeInterval::from_micros(self.find_offset(micros))),
            SqlValue::Bool(self.0.as_ref().is_some_and(is_summer)),
        ]
    }

    /// The meanings of the abbreviation `name`, if this zone has ever used it.
    pub(in crate::value) fn find_meanings(
        &self,
        name: &str,
    ) -> Option<&'static [AbbreviationMeaning]> {
        let zone = self.0.as_ref()?;
        let history = HISTORIES.get(zone.iana_name()?)?.get_or_init(|| build_history(zone));
        history.get(&name.to_ascii_uppercase()).map(Vec::as_slice)
    }

    /// Whether the offset has never changed.
    pub(in crate::value) fn is_fixed(&self) -> bool {
        self.0.as_ref().is_none_or(|zone| zone.following(jiff::Timestamp::MIN).next().is_none())
    }

    /// Whether this is the default zone.
    pub fn is_utc(&self) -> bool {
        self.0.is_none()
    }

    /// The name, as the IANA database spells it.
    pub fn name(&self) -> &str {
        self.0.as_ref().and_then(TimeZone::iana_name).unwrap_or("UTC")
    }

    /// A cache key, which also tells zones without a name apart. `None` for UTC.
    pub fn to_key(&self) -> Option<String> {
        let zone = self.0.as_ref()?;
        Some(zone.iana_name().map_or_else(|| format!("{zone:?}"), str::to_owned))
    }

    /// The microseconds east of UTC at an instant.
    pub fn find_offset(&self, micros: i64) -> i64 {
        let Some(zone) = &self.0 else { return 0 };
        i64::from(zone.to_offset(find_instant(micros)).seconds()) * SECOND
    }

    /// The abbreviation at an instant, such as `CEST`.
    pub(crate) fn find_abbreviation(&self, micros: i64) -> String {
        let Some(zone) = &self.0 else { return "UTC".to_owned() };
        zone.to_offset_info(find_instant(micros)).abbreviation().to_owned()
    }

    pub(crate) fn to_local(&self, micros: i64) -> SqlResult<i64> {
        map_finite(micros, |it| check_timestamp(it + self.find_offset(it)))
    }

    /// The local time of a `timestamp` or `timestamptz`.
    pub(crate) fn read_local(&self, value: &SqlValue) -> SqlResult<i64> {
        if let SqlValue::TimestampTz(micros) = value {
            self.to_local(*micros)
        } else {
            Ok(value.int())
        }
    }

    /// Converts a local time to UTC. If a daylight saving change skips or repeats that time, picks
    /// the later of the two candidates, as PostgreSQL does.
    pub(crate) fn to_utc(&self, local: i64) -> SqlResult<i64> {
        let Some(zone) = &self.0 else { return Ok(local) };
        let civil = Offset::UTC.to_datetime(find_instant(local));
        let (AmbiguousOffset::Unambiguous { offset }
        | AmbiguousOffset::Gap { before: offset, .. }
        | AmbiguousOffset::Fold { after: offset, .. }) =
            zone.to_ambiguous_timestamp(civil).offset();
        map_finite(local, |it| check_timestamp(it - i64::from(offset.seconds()) * SECOND))
    }

    /// The `timetz` of an instant.
    pub(crate) fn to_zoned_time(&self, micros: i64) -> SqlValue {
        let offset = self.find_offset(micros);
        build_zoned_time((micros + offset).rem_euclid(DAY), offset)
    }

    /// Adds the months and then the days on the local calendar, and the rest as elapsed time.
    pub(crate) fn add_interval(&self, mut micros: i64, interval: TimeInterval) -> SqlResult<i64> {
        if self.is_utc() || interval.find_infinity() != 0 {
            return add_interval(micros, interval);
        }
        for (months, days) in [(interval.months, 0), (0, interval.days)] {
            if months != 0 || days != 0 {
                let step = TimeInterval { months, days, micros: 0 };
                micros = self.to_utc(add_interval(self.to_local(micros)?, step)?)?;
            }
        }
        map_finite(micros, |it| add_micros(it, interval.micros))
    }

    /// Interprets the local times in a literal of type `target` in this zone, and rewrites them in
    /// UTC.
    pub fn resolve_literal<'t>(&self, text: &'t str, target: &SqlType) -> SqlResult<Cow<'t, str>> {
        if self.is_utc() || !is_local_literal(text, target) {
            return Ok(Cow::Borrowed(text));
        }
        Ok(Cow::Owned(match target.base() {
            SqlType::TimestampTz => {
                format_timestamp(DateTimeInput::parse_date(text)?.to_instant(self)?, 'T', "Z")
            }
            SqlType::Structured(StructuredType::TimeTz) => {
                if DateTimeInput::parse_time(text)?.is_local() {
                    refuse!(
                        format!("a timetz without an offset in the time zone {}", self.name()),
                        "Add the offset, as in 10:00+09."
                    );
                }
                DateTimeInput::parse_zoned_time(text, self)?.to_string()
            }
            SqlType::Array(element) => {
                let strings = SqlValue::parse(text, &SqlType::Text.to_array())?;
                self.resolve_elements(&strings, &element)?.to_string()
            }
            SqlType::Row(row) => {
                let fields = row.fields.iter().map(|(name, _)| (name.clone(), SqlType::Text));
                let untyped = crate::value::RowType::new(fields.collect())?;
                let strings = SqlValue::parse(text, &SqlType::Row(untyped.clone()))?;
                let mut values = Vec::new();
                for (string, (_, field_type)) in strings.items().iter().zip(&row.fields) {
                    values.push(self.resolve_elements(string, field_type)?);
                }
                SqlValue::row(&untyped, values).to_string()
            }
            // A range. Its parser reports malformed input.
            _ => {
                let delimiters = ['[', '(', ',', '"', ')', ']'];
                let mut resolved = String::new();
                for part in text.split_inclusive(delimiters) {
                    let bound = part.trim_end_matches(delimiters);
                    resolved.push_str(&self.resolve_literal(bound, &SqlType::TimestampTz)?);
                    resolved.push_str(&part[bound.len()..]);
                }
                resolved
            }
        }))
    }

    fn resolve_elements(&self, strings: &SqlValue, element: &SqlType) -> SqlResult<SqlValue> {
        Ok(match strings {
            SqlValue::Text(text) => SqlValue::text(self.resolve_literal(text, element)?),
            SqlValue::Array(items) => {
                let items = items.iter().map(|item| self.resolve_elements(item, element));
                strings.with_items(items.collect::<SqlResult<_>>()?)
            }
            other => other.clone(),
        })
    }

    /// [`Self::resolve_literal`] for the JSON form of a value.
    pub(crate) fn resolve_json(&self, json: &JsonValue, target: &SqlType) -> SqlResult<JsonValue> {
        Ok(match (json, target) {
            _ if self.is_utc() => json.clone(),
            (JsonValue::String(text), _) => {
                JsonValue::String(self.resolve_literal(text, target)?.into())
            }
            (JsonValue::Array(items), SqlType::Array(element)) => {
                let items = items.iter().map(|item| match item {
                    JsonValue::Array(_) => self.resolve_json(item, target),
                    _ => self.resolve_json(item, element),
                });
                JsonValue::array(items.collect::<SqlResult<_>>()?)
            }
            (JsonValue::Object(_), SqlType::Row(row)) => {
                let mut members = json.members().to_vec();
                for (name, member) in &mut members {
                    if let Some(at) = row.find(name) {
                        *member = self.resolve_json(member, &row.fields[at].1)?;
                    }
                }
                JsonValue::object(members)
            }
            _ => json.clone(),
        })
    }
}

impl SqlValue {
    /// Replaces each `timestamptz` with a string in the session's zone, in the JSON format if
    /// `is_json` and the text format otherwise. The result no longer has its declared type, so it
    /// is only fit for output.
    pub(crate) fn localize(&self, is_json: bool, meter: &mut SqlMeter) -> SqlResult<Self> {
        if meter.zone.is_utc() || self.is_infinite() {
            return Ok(self.clone());
        }
        Ok(match self {
            Self::TimestampTz(micros) => {
                meter.spend(CONVERSION_STEPS)?;
                // Fall back to UTC if the local time is outside the supported years, because it
                // could not be parsed again.
                let local = meter.zone.to_local(*micros).unwrap_or(*micros);
                let offset = format_offset(local - micros, is_json);
                Self::text(format_timestamp(local, if is_json { 'T' } else { ' ' }, &offset))
            }
            Self::Structured(range) if range.kind == StructuredType::TimestampTzRange => {
                let Some((mut lower, mut upper)) = ValueRange::from_value(self).0 else {
                    return Ok(self.clone());
                };
                lower.value = lower.value.localize(false, meter)?;
                upper.value = upper.value.localize(false, meter)?;
                Self::text(crate::value::range::format_bounds(&lower, &upper))
            }
            Self::Array(items) | Self::Row(_, items) => {
                meter.spend(items.len())?;
                meter.check_memory(self.measure().0.saturating_mul(4))?;
                let items = items.iter().map(|item| item.localize(is_json, meter));
                let items = items.collect::<SqlResult<Vec<_>>>()?;
                if let Self::Row(row, _) = self {
                    Self::row(row, items)
                } else {
                    self.with_items(items)
                }
            }
            other => other.clone(),
        })
    }

    /// Applies the session's time zone before a cast to `target`, so that the cast itself can
    /// assume UTC.
    pub(in crate::value) fn prepare_cast(
        self,
        target: &SqlType,
        meter: &mut SqlMeter,
    ) -> SqlResult<Self> {
        use {SqlType as To, SqlValue::*};
        if meter.zone.is_utc() || self.is_infinite() {
            return Ok(self);
        }
        let zone = meter.zone.clone();
        Ok(match (&self, target) {
            (TimestampTz(at), To::Timestamp | To::Date | To::Time) => {
                Timestamp(zone.to_local(*at)?)
            }
            (TimestampTz(at), To::Structured(StructuredType::TimeTz)) => zone.to_zoned_time(*at),
            (Timestamp(local), To::TimestampTz) => TimestampTz(zone.to_utc(*local)?),
            (Date(days), To::TimestampTz) => TimestampTz(zone.to_utc(join_timestamp(*days, 0)?)?),
            (
                _,
                To::Text | To::Varchar(_) | To::Citext | To::Structured(StructuredType::Char(_)),
            ) => self.localize(false, meter)?,
            (Text(_) | Citext(_) | Structured(_) | Time(_) | Json(_), _)
                if target.has_time_zone() =>
            {
                let bytes = self.measure().0;
                meter.spend(CONVERSION_STEPS + 2 * bytes)?;
                // One byte of text can become a whole element.
                meter.check_memory(bytes * 32)?;
                match &self {
                    Json(json) => Json(zone.resolve_json(json, target)?),
                    other => Self::text(zone.resolve_literal(&other.to_string(), target)?),
                }
            }
            _ => self,
        })
    }
}
