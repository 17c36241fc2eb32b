//! The session's time zone, and the styles in which it reads and prints values.
//!
//! The other modules parse, format and store `timestamptz` values (instants) only in UTC. For
//! another zone, this module rewrites input to UTC before it is parsed, and replaces instants by
//! local strings before they are formatted. Other styles than the default work the same way.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::{LazyLock, OnceLock};

use jiff::tz::{AmbiguousOffset, Offset, TimeZone, TimeZoneDatabase};

use super::calendar::CYCLE_DAYS;
use super::date_input::DateTimeInput;
use super::date_style::DateNotation;
use super::interval_style::{IntervalStyle, read_standard_negation};
use super::styles::{ValueStyles, is_styled_literal};
use super::time::{
    DAY, SECOND, add_interval, add_micros, check_timestamp, format_time, format_timestamp,
    join_timestamp, map_finite,
};
use crate::base::{SqlResult, sqlstate};
use crate::value::range::{ValueRange, find_element_type};
use crate::value::structured::build_zoned_time;
use crate::value::{JsonValue, SqlMeter, SqlType, SqlValue, StructuredType, TimeInterval};

/// The cost of converting one instant to or from a local string.
const CONVERSION_UNITS: usize = 16;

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

/// A zone of the IANA database, by default UTC. That of a connection also has its styles, such as
/// `DateStyle`, because they apply in the same places.
#[derive(Clone, Debug, Default)]
pub struct SessionZone {
    /// `None` for UTC.
    rules: Option<TimeZone>,
    /// `None` for the default.
    styles: Option<ValueStyles>,
}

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
            Self::RoundedTime { .. } => self.base().has_time_zone(),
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

    /// Reads a connection's value of `TimeZone`, which can be an offset, followed by a line
    /// `name=value` for each style that it has set. Empty means the default.
    pub fn of_connection(settings: &str) -> Self {
        let mut lines = settings.lines();
        let zone = lines.next().and_then(Self::from_setting).unwrap_or_default();
        zone.with_styles(ValueStyles::from_settings(lines.filter_map(|it| it.split_once('='))))
    }

    pub(crate) fn with_styles(self, styles: ValueStyles) -> Self {
        Self { styles: (styles != ValueStyles::default()).then_some(styles), ..self }
    }

    pub(crate) fn styles(&self) -> ValueStyles {
        self.styles.unwrap_or_default()
    }

    /// Whether this is UTC with the default styles.
    pub fn is_default(&self) -> bool {
        self.is_utc() && self.styles.is_none()
    }

    /// Whether some literal has another value than by default.
    pub fn changes_input(&self) -> bool {
        !self.is_utc() || self.styles.is_some_and(ValueStyles::changes_input)
    }

    /// Like [`Self::changes_input`], for the literals of type `target`.
    pub(crate) fn changes_input_of(&self, target: &SqlType) -> bool {
        (!self.is_utc() && target.has_time_zone())
            || (self.styles.is_some_and(ValueStyles::changes_input) && target.has_styled_input())
    }

    /// Finds a zone by its name, in any case. The database is bundled, so all nodes agree.
    pub fn find(name: &str) -> SqlResult<Self> {
        if name.eq_ignore_ascii_case("utc") {
            return Ok(Self::default());
        }
        let zone = TimeZoneDatabase::bundled().get(name).ok().filter(|it| it.iana_name().is_some());
        if zone.is_none() {
            bail!(
                sqlstate::INVALID_PARAMETER_VALUE,
                "time zone \"{name}\" not recognized; use a name such as Europe/Paris"
            );
        }
        Ok(Self { rules: zone, styles: None })
    }

    /// A zone with daylight saving time, such as `EST5EDT,M3.2.0,M11.1.0`.
    pub(crate) fn from_posix(specification: &str) -> Option<Self> {
        TimeZone::posix(specification).ok().map(|zone| Self { rules: Some(zone), styles: None })
    }

    /// The zone with an IANA name or a POSIX specification, in which the abbreviation is optional.
    pub(crate) fn from_setting(name: &str) -> Option<Self> {
        let named = Self::find(name).ok().or_else(|| Self::from_posix(name));
        named.or_else(|| Self::from_posix(&format!("UTC{name}")))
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
            SqlValue::Bool(self.rules.as_ref().is_some_and(is_summer)),
        ]
    }

    /// The meanings of the abbreviation `name`, if this zone has ever used it.
    pub(in crate::value) fn find_meanings(
        &self,
        name: &str,
    ) -> Option<&'static [AbbreviationMeaning]> {
        let zone = self.rules.as_ref()?;
        let history = HISTORIES.get(zone.iana_name()?)?.get_or_init(|| build_history(zone));
        history.get(&name.to_ascii_uppercase()).map(Vec::as_slice)
    }

    /// Whether the offset has never changed.
    pub(in crate::value) fn is_fixed(&self) -> bool {
        self.rules.as_ref().is_none_or(|zone| zone.following(jiff::Timestamp::MIN).next().is_none())
    }

    /// Whether this is the default zone.
    pub fn is_utc(&self) -> bool {
        self.rules.is_none()
    }

    /// The name, as the IANA database spells it.
    pub fn name(&self) -> &str {
        self.rules.as_ref().and_then(TimeZone::iana_name).unwrap_or("UTC")
    }

    /// A cache key, which also tells zones without a name apart. `None` for the default.
    pub fn to_key(&self) -> Option<String> {
        if self.styles.is_some() {
            return Some(format!("{self:?}"));
        }
        let zone = self.rules.as_ref()?;
        Some(zone.iana_name().map_or_else(|| format!("{zone:?}"), str::to_owned))
    }

    /// The microseconds east of UTC at an instant.
    pub fn find_offset(&self, micros: i64) -> i64 {
        let Some(zone) = &self.rules else { return 0 };
        i64::from(zone.to_offset(find_instant(micros)).seconds()) * SECOND
    }

    /// The abbreviation at an instant, such as `CEST`.
    pub(crate) fn find_abbreviation(&self, micros: i64) -> String {
        let Some(zone) = &self.rules else { return "UTC".to_owned() };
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
        let Some(zone) = &self.rules else { return Ok(local) };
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

    /// Interprets a literal of type `target` in this zone and its styles, and rewrites it in UTC
    /// and the default styles.
    pub fn resolve_literal<'t>(&self, text: &'t str, target: &SqlType) -> SqlResult<Cow<'t, str>> {
        if !self.changes_input_of(target)
            || !(is_local_literal(text, target) || is_styled_literal(text, target))
        {
            return Ok(Cow::Borrowed(text));
        }
        let parse = || DateTimeInput::parse_ordered(text, self.styles().date.order);
        Ok(Cow::Owned(match target.base() {
            SqlType::Date => SqlValue::Date(parse()?.to_date()).to_string(),
            SqlType::Timestamp => format_timestamp(parse()?.to_local()?, 'T', ""),
            SqlType::Interval => match (self.styles().interval, read_standard_negation(text)) {
                (IntervalStyle::SqlStandard, Some(negated)) => negated.to_string(),
                _ => text.to_owned(),
            },
            SqlType::TimestampTz => format_timestamp(parse()?.to_instant(self)?, 'T', "Z"),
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
            SqlType::Structured(kind) => {
                let delimiters = ['[', '(', ',', '"', ')', ']'];
                let mut resolved = String::new();
                for part in text.split_inclusive(delimiters) {
                    let bound = part.trim_end_matches(delimiters);
                    resolved.push_str(&self.resolve_literal(bound, &find_element_type(kind))?);
                    resolved.push_str(&part[bound.len()..]);
                }
                resolved
            }
            _ => text.to_owned(),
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
            _ if !self.changes_input() => json.clone(),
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
    /// `is_json` and the text format otherwise. Applies the session's styles too. The result no
    /// longer has its declared type, so it is only fit for output.
    pub(crate) fn localize(&self, is_json: bool, meter: &mut SqlMeter) -> SqlResult<Self> {
        if meter.zone.is_default() || self.is_infinite() {
            return Ok(self.clone());
        }
        Ok(match self {
            Self::TimestampTz(micros) => {
                meter.spend(CONVERSION_UNITS)?;
                // Fall back to UTC if the local time is outside the supported years, because it
                // could not be parsed again.
                let local = meter.zone.to_local(*micros).unwrap_or(*micros);
                let style = meter.zone.styles().date;
                if !is_json && style.notation != DateNotation::Iso {
                    let zone = format!(" {}", meter.zone.find_abbreviation(*micros));
                    return Ok(Self::text(style.format_timestamp(local, &zone)));
                }
                let offset = format_offset(local - micros, is_json);
                Self::text(format_timestamp(local, if is_json { 'T' } else { ' ' }, &offset))
            }
            Self::Structured(range) if SqlType::Structured(range.kind).has_styled_input() => {
                let Some((mut lower, mut upper)) = ValueRange::from_value(self).0 else {
                    return Ok(self.clone());
                };
                lower.value = lower.value.localize(false, meter)?;
                upper.value = upper.value.localize(false, meter)?;
                Self::text(crate::value::range::format_bounds(&lower, &upper))
            }
            Self::Array(items) | Self::Row(_, items) if !self.is_catalog_vector() => {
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
            other => match meter.zone.styles {
                Some(styles) => {
                    if let Self::Bytes(bytes) = other {
                        // An escaped byte has up to four characters.
                        meter.check_memory(4 * bytes.len())?;
                    }
                    styles.apply(other, is_json)
                }
                None => other.clone(),
            },
        })
    }

    /// Prepares a result for rendering as JSON in `zone`, outside a session.
    pub fn localize_json(&self, zone: &SessionZone) -> SqlResult<std::borrow::Cow<'_, Self>> {
        if zone.is_default() {
            return Ok(std::borrow::Cow::Borrowed(self));
        }
        let mut meter = SqlMeter::new(crate::base::SqlLimits::STREAMING);
        meter.zone = zone.clone();
        self.localize(true, &mut meter).map(std::borrow::Cow::Owned)
    }

    /// Applies the session's time zone before a cast to `target`, so that the cast itself can
    /// assume UTC.
    pub(in crate::value) fn prepare_cast(
        self,
        target: &SqlType,
        meter: &mut SqlMeter,
    ) -> SqlResult<Self> {
        use {SqlType as To, SqlValue::*};
        if meter.zone.is_default() || self.is_infinite() {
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
                if zone.changes_input_of(target) =>
            {
                let bytes = self.measure().0;
                meter.spend(CONVERSION_UNITS + 2 * bytes)?;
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
