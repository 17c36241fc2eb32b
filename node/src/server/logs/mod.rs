//! Logs: for people on a terminal, JSON otherwise, always on standard error. Those of a node are
//! kept as records, too.

mod peer_errors;
mod record_layer;

use std::io::{self, IsTerminal};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use aerodb_api::telemetry::LogLevelControl;
use aerodb_api::telemetry::records::RecordLog;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::filter::FilterExt;
use tracing_subscriber::prelude::*;
use tracing_subscriber::{EnvFilter, Registry, fmt, reload};

use peer_errors::PeerErrorLimit;
use record_layer::RecordLayer;

use crate::shared::exit::UserError;
use crate::shared::node_config::LogFormat;
use crate::shared::output::{SanitizedFields, json_log_output};

/// Log lines that are kept as records. What openraft does in good order has events of its own. What
/// a leader refuses is for records only: an app may write such things all day.
const KEPT: &str = "info,openraft=warn,aerodb_raft::refusals=debug";

/// Checks a filter such as `info` or `info,aerodb_raft=debug`.
pub(crate) fn check_filter(filter: &str) -> Result<(), UserError> {
    parse(filter).map(drop)
}

/// Starts the log of a client command. Called once, before anything logs.
pub(crate) fn start(filter: &str, format: LogFormat) -> Result<(), UserError> {
    start_with_records(filter, format, None).map(drop)
}

/// Whether the log is written to a terminal.
pub(crate) fn is_terminal() -> bool {
    io::stderr().is_terminal()
}

/// Starts the log of a node, whose lines are kept in `records` from the level `info` on. Its level
/// can be changed.
pub(crate) fn start_with_records(
    filter: &str,
    format: LogFormat,
    records: Option<RecordLog>,
) -> Result<LogLevelControl, UserError> {
    let terminal = is_terminal();
    let lines = fmt::layer().with_ansi(terminal);
    let human = match format {
        LogFormat::Auto => terminal,
        LogFormat::Human => true,
        LogFormat::Json => false,
    };
    let lines = if human {
        lines.fmt_fields(SanitizedFields).with_writer(io::stderr).boxed()
    } else {
        lines.json().flatten_event(true).with_writer(json_log_output).boxed()
    };
    let is_unlimited = Arc::new(AtomicBool::new(is_verbose(&parse(filter)?)));
    let limit = || PeerErrorLimit::new(is_unlimited.clone());
    let (shown, shown_level) = reload::Layer::new(parse(filter)?);
    let records = match records {
        Some(records) => {
            let (kept, kept_level) = reload::Layer::new(parse(KEPT)?);
            Some((RecordLayer(records).with_filter(kept.and(limit())), kept_level))
        }
        None => None,
    };
    let (records, kept_level) = records.unzip();
    Registry::default()
        .with(lines.with_filter(shown.and(limit())))
        .with(records)
        .try_init()
        .map_err(|error| UserError::failed("cannot start logging").why(error.to_string()))?;
    if !is_unlimited.load(Ordering::Relaxed) {
        disable_library_debug_logs();
    }
    let usual = filter.to_owned();
    Ok(LogLevelControl::new(usual.clone(), move |filter| {
        let shown = parse(filter).map_err(|error| error.to_string())?;
        // The records follow a level that was raised, and keep `info` otherwise.
        let kept = if filter == usual || !is_verbose(&shown) { KEPT } else { filter };
        let kept = parse(kept).map_err(|error| error.to_string())?;
        is_unlimited.store(is_verbose(&shown), Ordering::Relaxed);
        if let Some(kept_level) = &kept_level {
            kept_level.reload(kept).map_err(|error| error.to_string())?;
        }
        shown_level.reload(shown).map_err(|error| error.to_string())?;
        if !is_unlimited.load(Ordering::Relaxed) {
            disable_library_debug_logs();
        }
        Ok(())
    }))
}

/// The `log` crate has one level for all targets, which each change of a filter raises to `debug`
/// because of [`KEPT`]. `sqlparser` would then pass several lines per expression to the filters.
fn disable_library_debug_logs() {
    tracing::log::set_max_level(tracing::log::LevelFilter::Info);
}

/// Whether the filter lets nothing through.
pub(crate) fn is_silent(filter: &str) -> bool {
    parse(filter).is_ok_and(|filter| filter.max_level_hint() == Some(LevelFilter::OFF))
}

/// Whether the filter lets more through than `info`.
fn is_verbose(filter: &EnvFilter) -> bool {
    filter.max_level_hint().is_none_or(|level| level > LevelFilter::INFO)
}

/// Modules that log filters may name as they were called in 0.1, and their names today. A filter
/// matches by prefix: `aerodb_api` covers the crates of all services.
const RENAMED_MODULES: [(&str, &str); 24] = [
    ("aerodb_api::admin", "aerodb_api::routes::admin"),
    ("aerodb_api::audit", "aerodb_api_core::audit"),
    ("aerodb_api::auth", "aerodb_api_auth"),
    ("aerodb_api::backups", "aerodb_api::routes::backups"),
    ("aerodb_api::caller", "aerodb_api_core::caller"),
    ("aerodb_api::cluster", "aerodb_api::routes::cluster"),
    ("aerodb_api::content", "aerodb_api_blobs"),
    ("aerodb_api::dashboard", "aerodb_api::routes::dashboard"),
    ("aerodb_api::data", "aerodb_api::routes::documents"),
    ("aerodb_api::documents", "aerodb_api_core::access"),
    ("aerodb_api::error", "aerodb_api_http::error"),
    ("aerodb_api::feed", "aerodb_api_core::feed"),
    ("aerodb_api::functions", "aerodb_api_functions"),
    ("aerodb_api::http", "aerodb_api_http"),
    ("aerodb_api::observability", "aerodb_api::routes::observability"),
    ("aerodb_api::outbox", "aerodb_api_core::outbox"),
    ("aerodb_api::realtime", "aerodb_api_realtime"),
    ("aerodb_api::request", "aerodb_api_core::request"),
    ("aerodb_api::response", "aerodb_api_http::response"),
    ("aerodb_api::rest", "aerodb_api_postgrest"),
    ("aerodb_api::state", "aerodb_api_core::state"),
    ("aerodb_api::storage", "aerodb_api_storage"),
    ("aerodb_api::tables", "aerodb_api_core::postgrest_query"),
    ("aerodb_functions", "aerodb_wasm"),
];

/// `filter` with today's names of modules.
fn with_current_modules(filter: &str) -> String {
    let renamed = |directive: &str| {
        let renamed = RENAMED_MODULES.iter().find_map(|(former, current)| {
            let rest = directive.trim_start().strip_prefix(former)?;
            let is_whole = !rest.starts_with(|next: char| next.is_alphanumeric() || next == '_');
            is_whole.then(|| format!("{current}{rest}"))
        });
        renamed.unwrap_or_else(|| directive.to_owned())
    };
    filter.split(',').map(renamed).collect::<Vec<_>>().join(",")
}

/// Libraries whose lines at `info` tell an operator nothing to act on, and their levels then.
const QUIET_LIBRARIES: [(&str, &str); 2] = [("openraft", "openraft=warn"), ("s3s", "s3s=off")];

/// `filter` with the levels of [`QUIET_LIBRARIES`] that it does not name, if it is for `info`. With
/// `debug` they say all.
fn with_quiet_libraries(mut filter: String) -> String {
    if !filter.split(',').any(|directive| directive.trim().eq_ignore_ascii_case("info")) {
        return filter;
    }
    for (library, level) in QUIET_LIBRARIES {
        if !filter.contains(library) {
            filter.push(',');
            filter.push_str(level);
        }
    }
    filter
}

fn parse(filter: &str) -> Result<EnvFilter, UserError> {
    // The caller of a connection reports why it was refused.
    let quiet = "rustls_platform_verifier=off".parse();
    // Values of fields are compared as they are: a pattern could take any time and memory.
    let complete = with_quiet_libraries(with_current_modules(filter));
    let parsed = EnvFilter::builder().with_regex(false).parse(complete);
    let parsed = parsed.map(|parsed| match quiet {
        Ok(quiet) => parsed.add_directive(quiet),
        Err(_) => parsed,
    });
    parsed.map_err(|error| {
        UserError::usage(format!("invalid log filter '{filter}'")).why(error.to_string()).remedy(
            "use error, warn, info or debug, or per-module levels such as \
                 info,aerodb_raft=debug",
        )
    })
}

#[cfg(test)]
mod tests {
    use tracing::Level;

    use super::*;

    #[test]
    fn openraft_is_quiet_at_info_unless_it_is_named() {
        for (filter, enabled) in [
            ("info", false),
            ("info,aerodb_raft=debug", false),
            ("info,openraft=info", true),
            ("debug", true),
        ] {
            let subscriber = tracing_subscriber::registry().with(parse(filter).unwrap());
            let found = tracing::subscriber::with_default(
                subscriber,
                || tracing::enabled!(target: "openraft::engine", Level::INFO),
            );
            assert_eq!(found, enabled, "{filter}");
        }
    }

    #[test]
    fn log_filters_take_the_module_names_of_earlier_versions() {
        let check = |filter: &str, enabled: [bool; 4]| {
            let subscriber = tracing_subscriber::registry().with(parse(filter).unwrap());
            let found = tracing::subscriber::with_default(subscriber, || {
                [
                    tracing::enabled!(target: "aerodb_api", Level::DEBUG),
                    tracing::enabled!(target: "aerodb_api_storage::tus", Level::DEBUG),
                    tracing::enabled!(target: "aerodb_api_postgrest", Level::DEBUG),
                    tracing::enabled!(target: "aerodb_wasm", Level::DEBUG),
                ]
            });
            assert_eq!(found, enabled, "{filter}");
        };
        check("info", [false; 4]);
        check("info,aerodb_api=debug", [true, true, true, false]);
        check("info, aerodb_api::storage=debug", [false, true, false, false]);
        check("info,aerodb_api::rest=debug,aerodb_functions=debug", [false, false, true, true]);
        check("aerodb_api::storages=debug", [false; 4]);
    }
}
