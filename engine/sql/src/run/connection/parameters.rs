//! The configuration parameters that a connection knows, and the values that each accepts.

use std::sync::LazyLock;
use std::time::Duration;

use super::quantities::QuantityRange;
use crate::base::{SqlError, SqlResult, sqlstate};
use crate::syntax::commands::definitions::list_tuning_declarations;
use crate::syntax::tokens::{TokenCursor, tokenize};
use crate::value::SessionZone;
use crate::value::datetime::date_style::DateStyle;

pub(super) const DEFAULT_SEARCH_PATH: &str = "\"$user\", public";
/// Every name is looked up in each schema of the path.
const SEARCH_PATH_BYTES_MAX: usize = 1 << 10;
/// Longer application names are truncated, as in PostgreSQL.
const NAME_CHARS_MAX: usize = 63;

const ISOLATION_LEVELS: &str = "serializable|repeatable read|read committed|read uncommitted";
const MESSAGE_LEVELS: &str = "debug5|debug4|debug3|debug2|debug1|log|notice|warning|error";
const INTERVAL_STYLES: &str = "postgres|postgres_verbose|sql_standard|iso_8601";
const LOCALES: &[&str] = &["", "c", "cutf8", "posix", "enus", "enusutf8"];
const FLOAT_DIGITS: QuantityRange =
    QuantityRange { is_integer: true, min: -15.0, max: 3.0, unit: None };
const TIMEOUT: ParameterKind = ParameterKind::Quantity(QuantityRange::TIMEOUT);

#[derive(Clone, Copy)]
pub(super) enum ParameterKind {
    Boolean,
    /// The values, separated by `|`.
    Choice(&'static str),
    Dates,
    /// `UTF8`, or `SQL_ASCII`, with which a client asks for the server's encoding unconverted.
    Encoding,
    /// Only the default is supported. The list has its spellings, without case and punctuation.
    Fixed(&'static [&'static str]),
    /// Only the default is supported.
    FixedBoolean,
    Name,
    Quantity(QuantityRange),
    ReadOnly,
    SearchPath,
    Text,
    Zone,
}

/// A parameter with a default.
pub(super) struct KnownParameter {
    pub(super) name: &'static str,
    pub(super) default: &'static str,
    pub(super) kind: ParameterKind,
}

const fn declare(name: &'static str, default: &'static str, kind: ParameterKind) -> KnownParameter {
    KnownParameter { name, default, kind }
}

const PARAMETERS: &[KnownParameter] = {
    use ParameterKind::*;
    &[
        declare("aerodb.batched_ddl", "off", Boolean),
        declare("application_name", "", Name),
        declare("array_nulls", "on", FixedBoolean),
        declare("bytea_output", "hex", Choice("escape|hex")),
        declare("check_function_bodies", "on", Boolean),
        declare("client_encoding", "UTF8", Encoding),
        declare("client_min_messages", "notice", Choice(MESSAGE_LEVELS)),
        declare("createrole_self_grant", "", Fixed(&[""])),
        declare("DateStyle", "ISO, MDY", Dates),
        declare("default_table_access_method", "heap", Fixed(&["heap"])),
        declare("default_tablespace", "", Fixed(&["", "pgdefault"])),
        declare(
            "default_text_search_config",
            "pg_catalog.english",
            Fixed(&["english", "pgcatalogenglish"]),
        ),
        declare("default_transaction_deferrable", "off", Boolean),
        declare("default_transaction_isolation", "read committed", Choice(ISOLATION_LEVELS)),
        declare("default_transaction_read_only", "off", Boolean),
        declare("default_with_oids", "off", FixedBoolean),
        declare("escape_string_warning", "on", Boolean),
        declare("event_triggers", "on", FixedBoolean),
        declare("exit_on_error", "off", FixedBoolean),
        declare("extra_float_digits", "1", Quantity(FLOAT_DIGITS)),
        declare("idle_in_transaction_session_timeout", "0", TIMEOUT),
        declare("idle_session_timeout", "0", TIMEOUT),
        declare("in_hot_standby", "off", ReadOnly),
        declare("IntervalStyle", "postgres", Choice(INTERVAL_STYLES)),
        declare("is_superuser", "off", ReadOnly),
        declare("lc_collate", "en_US.UTF-8", ReadOnly),
        declare("lc_ctype", "en_US.UTF-8", ReadOnly),
        declare("lc_messages", "C", Text),
        declare("lc_monetary", "en_US.UTF-8", Fixed(LOCALES)),
        declare("lc_numeric", "en_US.UTF-8", Fixed(LOCALES)),
        declare("lc_time", "en_US.UTF-8", Fixed(LOCALES)),
        declare("lock_timeout", "0", TIMEOUT),
        declare("max_connections", "1000", ReadOnly),
        declare("max_prepared_transactions", "0", ReadOnly),
        declare("password_encryption", "scram-sha-256", Fixed(&["scramsha256"])),
        declare("role", "none", Text),
        declare("row_security", "on", Boolean),
        declare("search_path", DEFAULT_SEARCH_PATH, SearchPath),
        declare("session_authorization", "postgres", Text),
        declare("session_replication_role", "origin", Choice("origin|replica|local")),
        declare("standard_conforming_strings", "on", FixedBoolean),
        declare("statement_timeout", "0", TIMEOUT),
        declare("TimeZone", "UTC", Zone),
        declare("timezone_abbreviations", "Default", Fixed(&["default"])),
        declare("transaction_deferrable", "off", Boolean),
        declare("transaction_isolation", "read committed", Choice(ISOLATION_LEVELS)),
        declare("transaction_read_only", "off", Boolean),
        declare("transaction_timeout", "0", TIMEOUT),
        declare("transform_null_equals", "off", FixedBoolean),
        declare("xmloption", "content", Choice("content|document")),
    ]
};

static TUNING_PARAMETERS: LazyLock<Vec<KnownParameter>> =
    LazyLock::new(|| list_tuning_declarations().map(parse_declaration).collect());

fn parse_declaration((name, declaration): (&'static str, &'static str)) -> KnownParameter {
    let words: Vec<&str> = declaration.split(' ').collect();
    let kind = match words[1] {
        "bool" => ParameterKind::Boolean,
        "enum" => ParameterKind::Choice(words[2]),
        "string" => ParameterKind::Text,
        number => ParameterKind::Quantity(QuantityRange {
            is_integer: number == "integer",
            min: words[2].parse().expect("the minimum is a number"),
            max: words[3].parse().expect("the maximum is a number"),
            unit: words.get(4).copied(),
        }),
    };
    declare(name, words[0], kind)
}

pub(super) fn list_parameters() -> impl Iterator<Item = &'static KnownParameter> {
    PARAMETERS.iter().chain(TUNING_PARAMETERS.iter())
}

pub(super) fn find_parameter(name: &str) -> Option<&'static KnownParameter> {
    list_parameters().find(|parameter| parameter.name.eq_ignore_ascii_case(name))
}

pub(super) fn refuse_change(name: &str) -> SqlError {
    error!(sqlstate::CANT_CHANGE_RUNTIME_PARAM, "parameter \"{name}\" cannot be changed")
}

impl KnownParameter {
    /// The form of `value` that `SHOW` returns after it has replaced `current`.
    pub(super) fn normalize(&self, value: &str, current: &str) -> SqlResult<String> {
        let name = self.name;
        let lowercase = value.trim().to_ascii_lowercase();
        let normalized = match self.kind {
            ParameterKind::Boolean => normalize_boolean(&lowercase).map(str::to_owned),
            ParameterKind::FixedBoolean => {
                let found = normalize_boolean(&lowercase);
                if found.is_some_and(|it| it != self.default) {
                    refuse!(format!("{name} = '{value}'"), &format!("Keep '{}'.", self.default));
                }
                found.map(str::to_owned)
            }
            ParameterKind::Choice(all) => normalize_choice(all, &lowercase).map(str::to_owned),
            ParameterKind::Dates => {
                let current = DateStyle::default().apply(current).unwrap_or_default();
                current.apply(value).map(|style| style.to_string())
            }
            ParameterKind::Encoding => match remove_punctuation(&lowercase).as_str() {
                "utf8" | "unicode" => Some("UTF8".to_owned()),
                "sqlascii" => Some("SQL_ASCII".to_owned()),
                _ => refuse!(format!("{name} = '{value}'"), "Keep 'UTF8'."),
            },
            ParameterKind::Fixed(spellings) => {
                if !spellings.contains(&remove_punctuation(&lowercase).as_str()) {
                    refuse!(format!("{name} = '{value}'"), &format!("Keep '{}'.", self.default));
                }
                Some(self.default.to_owned())
            }
            ParameterKind::Name => {
                let mask = |it: char| if it.is_control() { '?' } else { it };
                Some(value.chars().take(NAME_CHARS_MAX).map(mask).collect())
            }
            ParameterKind::ReadOnly => return Err(refuse_change(name)),
            ParameterKind::SearchPath => parse_search_path(value).map(|_| value.to_owned()),
            ParameterKind::Text => Some(value.to_owned()),
            ParameterKind::Quantity(range) => range.parse(value).map(|amount| range.format(amount)),
            ParameterKind::Zone => normalize_zone(value),
        };
        normalized.ok_or_else(|| {
            let mut error = error!(
                sqlstate::INVALID_PARAMETER_VALUE,
                "invalid value for parameter \"{name}\": \"{value}\""
            );
            if let ParameterKind::Choice(all) = self.kind {
                error.hint = Some(format!("Available values: {}.", all.replace('|', ", ")));
            } else if let ParameterKind::Quantity(QuantityRange { min, max, unit, .. }) = self.kind
            {
                let [min, max] = [min, max].map(crate::value::SqlValue::Float);
                let unit = unit.map(|unit| format!(", in units of {unit}")).unwrap_or_default();
                error.hint = Some(format!("Use a number from {min} to {max}{unit}."));
            }
            error
        })
    }
}

/// Accepts any unambiguous prefix, as PostgreSQL does.
fn normalize_boolean(lowercase: &str) -> Option<&'static str> {
    let starts = |words: [&str; 4]| words.iter().any(|word| word.starts_with(lowercase));
    match (starts(["on", "true", "yes", "1"]), starts(["off", "false", "no", "0"])) {
        (true, false) => Some("on"),
        (false, true) => Some("off"),
        _ => None,
    }
}

fn normalize_choice(all: &'static str, lowercase: &str) -> Option<&'static str> {
    // PostgreSQL does not list these spellings.
    let wanted = match lowercase {
        "info" if all == MESSAGE_LEVELS => return Some("info"),
        "debug" => "debug2",
        other => normalize_boolean(other).unwrap_or(other),
    };
    all.split('|').find(|choice| *choice == wanted)
}

fn remove_punctuation(value: &str) -> String {
    value.replace(|it: char| !it.is_ascii_alphanumeric(), "")
}

pub(super) fn parse_search_path(value: &str) -> Option<Vec<String>> {
    if value.len() > SEARCH_PATH_BYTES_MAX {
        return None;
    }
    let tokens = tokenize(value).ok()?;
    let mut cursor = TokenCursor::new(&tokens);
    if cursor.is_done() {
        return Some(Vec::new());
    }
    let schemas = cursor.read_list(",", |cursor| {
        if cursor.eat("$user") { Ok("$user".to_owned()) } else { cursor.read_name() }
    });
    cursor.expect_end().and(schemas).ok()
}

pub(super) fn parse_timeout(value: &str) -> Option<Duration> {
    QuantityRange::TIMEOUT
        .parse(value)
        .map(|milliseconds| Duration::from_millis(milliseconds as u64))
}

/// Returns the canonical name of a time zone. A number counts hours east of UTC, and becomes a
/// POSIX specification, whose offset has the opposite sign: `-7` gives `<-07>+07`.
fn normalize_zone(value: &str) -> Option<String> {
    if let Ok(zone) = SessionZone::find(value) {
        return Some(zone.name().to_owned());
    }
    let name = match value.parse::<f64>() {
        Ok(hours) if hours.abs() < 24.0 => {
            let minutes = (hours.abs() * 60.0).round() as u32;
            let clock = format!("{:02}:{:02}", minutes / 60, minutes % 60);
            let clock = clock.strip_suffix(":00").unwrap_or(&clock);
            let label = clock.replace(':', "");
            if hours < 0.0 { format!("<-{label}>+{clock}") } else { format!("<+{label}>-{clock}") }
        }
        Ok(_) => return None,
        Err(_) => value.to_ascii_uppercase(),
    };
    SessionZone::from_setting(&name).map(|_| name)
}
