//! The configuration parameters that a connection knows, and the values that each accepts.

use std::time::Duration;

use crate::base::{SqlError, SqlResult, sqlstate};
use crate::syntax::tokens::{TokenCursor, tokenize};
use crate::value::SessionZone;

pub(super) const DEFAULT_SEARCH_PATH: &str = "\"$user\", public";
/// Every name is looked up in each schema of the path.
const SEARCH_PATH_BYTES_MAX: usize = 1 << 10;
/// Longer application names are truncated, as in PostgreSQL.
const NAME_CHARS_MAX: usize = 63;

const ISOLATION_LEVELS: &[&str] =
    &["read uncommitted", "read committed", "repeatable read", "serializable"];
const MESSAGE_LEVELS: &[&str] = &[
    "debug5", "debug4", "debug3", "debug2", "debug1", "debug", "log", "info", "notice", "warning",
    "error",
];
/// The units of a duration in milliseconds, from the largest.
const TIME_UNITS: [(&str, u64); 5] =
    [("d", 86_400_000), ("h", 3_600_000), ("min", 60_000), ("s", 1_000), ("ms", 1)];

#[derive(Clone, Copy)]
enum ParameterKind {
    Boolean,
    Choice(&'static [&'static str]),
    /// `UTF8`, or `SQL_ASCII`, with which a client asks for the server's encoding unconverted.
    Encoding,
    /// Only the default is supported. The list has its spellings, without case and punctuation.
    Fixed(&'static [&'static str]),
    Name,
    ReadOnly,
    SearchPath,
    Text,
    Timeout,
    Zone,
}

/// A parameter with a default.
pub(super) struct KnownParameter {
    pub(super) name: &'static str,
    pub(super) default: &'static str,
    kind: ParameterKind,
}

const fn declare(name: &'static str, default: &'static str, kind: ParameterKind) -> KnownParameter {
    KnownParameter { name, default, kind }
}

pub(super) const PARAMETERS: &[KnownParameter] = {
    use ParameterKind::*;
    &[
        declare("aerodb.batched_ddl", "off", Boolean),
        declare("application_name", "", Name),
        declare("bytea_output", "hex", Fixed(&["hex"])),
        declare("check_function_bodies", "on", Boolean),
        declare("client_encoding", "UTF8", Encoding),
        declare("client_min_messages", "notice", Choice(MESSAGE_LEVELS)),
        declare("DateStyle", "ISO, MDY", Fixed(&["iso", "mdy", "isomdy", "mdyiso", "isous"])),
        declare("default_table_access_method", "heap", Fixed(&["heap"])),
        declare("default_tablespace", "", Fixed(&["", "pgdefault"])),
        declare("default_transaction_deferrable", "off", Boolean),
        declare("default_transaction_isolation", "read committed", Choice(ISOLATION_LEVELS)),
        declare("default_transaction_read_only", "off", Boolean),
        declare("default_with_oids", "off", Fixed(&["off", "false"])),
        declare("escape_string_warning", "on", Boolean),
        declare("extra_float_digits", "1", Choice(&["1", "2", "3"])),
        declare("idle_in_transaction_session_timeout", "0", Timeout),
        declare("idle_session_timeout", "0", Timeout),
        declare("in_hot_standby", "off", ReadOnly),
        declare("IntervalStyle", "postgres", Fixed(&["postgres"])),
        declare("is_superuser", "off", ReadOnly),
        declare("jit", "off", Boolean),
        declare("lc_collate", "en_US.UTF-8", ReadOnly),
        declare("lc_ctype", "en_US.UTF-8", ReadOnly),
        declare("lc_messages", "C", Text),
        declare("lock_timeout", "0", Timeout),
        declare("max_connections", "1000", ReadOnly),
        declare("max_prepared_transactions", "0", ReadOnly),
        declare("password_encryption", "scram-sha-256", Fixed(&["scramsha256"])),
        declare("role", "none", Text),
        declare("row_security", "on", Boolean),
        declare("search_path", DEFAULT_SEARCH_PATH, SearchPath),
        declare("session_authorization", "postgres", Text),
        declare("session_replication_role", "origin", Fixed(&["origin", "local"])),
        declare("standard_conforming_strings", "on", Fixed(&["on", "true"])),
        declare("statement_timeout", "0", Timeout),
        declare("synchronous_commit", "on", Text),
        declare("TimeZone", "UTC", Zone),
        declare("transaction_deferrable", "off", Boolean),
        declare("transaction_isolation", "read committed", Choice(ISOLATION_LEVELS)),
        declare("transaction_read_only", "off", Boolean),
        declare("transaction_timeout", "0", Timeout),
        declare("work_mem", "4MB", Text),
        declare("xmloption", "content", Text),
    ]
};

pub(super) fn find_parameter(name: &str) -> Option<&'static KnownParameter> {
    PARAMETERS.iter().find(|parameter| parameter.name.eq_ignore_ascii_case(name))
}

pub(super) fn refuse_change(name: &str) -> SqlError {
    error!(sqlstate::CANT_CHANGE_RUNTIME_PARAM, "parameter \"{name}\" cannot be changed")
}

impl KnownParameter {
    /// The form of `value` that `SHOW` returns.
    pub(super) fn normalize(&self, value: &str) -> SqlResult<String> {
        let name = self.name;
        let lowercase = value.trim().to_ascii_lowercase();
        let normalized = match self.kind {
            ParameterKind::Boolean => match lowercase.as_str() {
                "on" | "true" | "t" | "yes" | "y" | "1" => Some("on".to_owned()),
                "off" | "false" | "f" | "no" | "n" | "0" => Some("off".to_owned()),
                _ => None,
            },
            ParameterKind::Choice(all) => all.contains(&lowercase.as_str()).then_some(lowercase),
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
            ParameterKind::Timeout => parse_timeout(value).map(format_timeout),
            ParameterKind::Zone => normalize_zone(value),
        };
        normalized.ok_or_else(|| {
            let mut error = error!(
                sqlstate::INVALID_PARAMETER_VALUE,
                "invalid value for parameter \"{name}\": \"{value}\""
            );
            if let ParameterKind::Choice(all) = self.kind {
                error.hint = Some(format!("Available values: {}.", all.join(", ")));
            }
            error
        })
    }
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
    let value = value.trim();
    let number = value.trim_end_matches(|it: char| it.is_ascii_alphabetic());
    let unit_ms = match &value[number.len()..] {
        "" => 1,
        unit => TIME_UNITS.iter().find(|(name, _)| *name == unit)?.1,
    };
    let milliseconds = (number.trim().parse::<f64>().ok()? * unit_ms as f64).round();
    let is_in_range = (0.0..=f64::from(i32::MAX)).contains(&milliseconds);
    is_in_range.then(|| Duration::from_millis(milliseconds as u64))
}

fn format_timeout(timeout: Duration) -> String {
    let milliseconds = timeout.as_millis() as u64;
    match TIME_UNITS.iter().find(|(_, unit_ms)| milliseconds.is_multiple_of(*unit_ms)) {
        Some((unit, unit_ms)) if milliseconds > 0 => format!("{}{unit}", milliseconds / unit_ms),
        _ => "0".to_owned(),
    }
}

/// The zone with an IANA name or a POSIX specification, in which the abbreviation is optional.
pub(super) fn find_zone(name: &str) -> Option<SessionZone> {
    let named = SessionZone::find(name).ok().or_else(|| SessionZone::from_posix(name));
    named.or_else(|| SessionZone::from_posix(&format!("UTC{name}")))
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
    find_zone(&name).map(|_| name)
}
