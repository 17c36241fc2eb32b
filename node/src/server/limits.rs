//! The bounds of a node that an operator may change, each with its unit in its name.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use clap::Args;
use serde::{Deserialize, Serialize};

use super::machine_memory;
use crate::shared::exit::UserError;
use crate::shared::similar::similar_name;

/// Bounds on what a node takes. Past a bound there is a clear error, and nothing is lost.
///
/// `Args` is for their descriptions, which `/admin/nodes/{node}/settings` shows.
#[derive(Clone, Debug, PartialEq, Eq, Args, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Limits {
    /// Maximum size of a request body, or of each line of an NDJSON stream. Larger requests return
    /// 413.
    pub(crate) body_bytes_max: u64,
    /// Maximum size of a document. Larger documents return 413.
    pub(crate) document_bytes_max: u64,
    /// Maximum size of a Raft log command, which holds all changes of one request. Requests that
    /// exceed this limit return 413.
    pub(crate) command_bytes_max: u64,
    /// Maximum time to process a request before returning 503 or 504.
    pub(crate) request_ms_max: u64,
    /// Maximum run time of a query; `timeout_ms` can lower it. Slower queries return 400
    /// `query_too_expensive`.
    pub(crate) query_ms_max: u64,
    /// Maximum memory per query for IDs, grouping and sorting, in bytes. Queries that need more
    /// return 400 `query_too_expensive`. SQL with full or read-only rights spills to disk instead.
    pub(crate) query_bytes_max: u64,
    /// Rows that a SQL operator keeps in memory before it spills to disk. For tests.
    pub(crate) query_memory_rows_max: u64,
    /// Maximum total size of the temporary files of SQL queries, in bytes.
    pub(crate) query_disk_bytes_max: u64,
    /// Changed rows that a transaction with full rights keeps in memory. Beyond that, it locks the
    /// table against other writers and spills the rows to disk.
    pub(crate) transaction_memory_rows_max: u64,
    /// Percentage of written SQL rows that are packed. The others are stored as JSON. For tests.
    pub(crate) packed_rows_percent: u64,
    /// A longer value of a SQL row is stored apart from the row. For tests.
    pub(crate) inline_value_bytes_max: u64,
    /// Maximum number of concurrent requests. Additional requests return 503 `overloaded`.
    pub(crate) requests_in_flight_max: u64,
    /// Duration after which a request is logged as slow.
    pub(crate) slow_request_ms: u64,
    /// Time allowed for in-flight deliveries, and then again for requests, during shutdown.
    pub(crate) drain_ms_max: u64,
    /// The memory for which the node sizes its caches and budgets; by default, that of the machine
    /// or container. It is not a hard limit.
    pub(crate) memory_bytes: u64,
    /// Maximum cache size, allocated on demand and shared by documents, file blocks, search indexes
    /// and write buffers. From 1 MiB to 1 TiB.
    pub(crate) cache_bytes_max: u64,
    /// Maximum total memory for function invocations; a quarter of `memory_bytes` by default.
    /// When this memory is exhausted, invocations return 503 `overloaded`.
    pub(crate) function_memory_bytes_max: u64,
    /// Maximum total size of idempotency keys and their responses, in bytes. When it is exceeded,
    /// requests with new keys return 503.
    pub(crate) idempotency_bytes_max: u64,
    /// Retention period for earlier versions of documents.
    pub(crate) history_seconds: u64,
    /// Retention period for changes that a trigger has not yet delivered.
    pub(crate) trigger_history_seconds: u64,
    /// Maximum size of the history that each collection retains for changes that triggers have not
    /// yet delivered, in bytes.
    pub(crate) trigger_history_bytes_max: u64,
    /// Retention period for file content that is no longer referenced.
    pub(crate) unused_content_seconds: u64,
    /// Number of bytes appended to the Raft log that triggers a snapshot and log compaction.
    pub(crate) snapshot_log_bytes: u64,
    /// Number of entries appended to the Raft log that triggers a snapshot and log compaction.
    pub(crate) snapshot_log_entries: u64,
    /// Maximum size of the Raft log that is retained for a lagging node or the log archive. By
    /// default the size of the data, but at least 1 GiB and at most a tenth of the disk.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) log_keep_bytes: Option<u64>,
    /// The time between automatic scrubs, which verify the checksums of all data on the node.
    pub(crate) scrub_interval_seconds: u64,
    /// The rate at which a scrub reads data.
    pub(crate) scrub_bytes_per_second: u64,
    /// The maximum number of automatic repairs per hour. When the limit is reached, the node waits
    /// at startup before it repairs again.
    pub(crate) repairs_per_hour_max: u64,
}

/// The default cache of a node with 2 GiB of memory, and of one that shares a larger machine.
const MODEST_CACHE_BYTES: u64 = 512 << 20;

/// The default of `cache_bytes_max`. A small machine needs most of its `memory_bytes` for requests.
fn choose_cache_bytes(memory_bytes: u64) -> u64 {
    let ceiling = (memory_bytes / 4).clamp(MODEST_CACHE_BYTES, *CACHE_BYTES.end());
    (memory_bytes.saturating_sub(768 << 20) / 2).clamp(64 << 20, ceiling)
}

/// Adds a modest cache size to the `named` limits of a node that shares its machine, unless they
/// set its cache or its memory.
pub(super) fn add_shared_cache_limit(mut named: BTreeMap<String, u64>) -> BTreeMap<String, u64> {
    if !named.contains_key("memory_bytes") {
        let bytes = choose_cache_bytes(machine_memory::bytes()).min(MODEST_CACHE_BYTES);
        named.entry("cache_bytes_max".to_owned()).or_insert(bytes);
    }
    named
}

/// Limits that a release had, and what has replaced each. They are ignored with a warning.
const REMOVED_LIMITS: [(&str, &str); 1] =
    [("log_keep_entries", "the log is now retained by size, which log_keep_bytes can override")];

/// Takes the limits that no longer exist out of `named`, and returns a warning for each.
pub(super) fn take_removed_limits(named: &mut BTreeMap<String, u64>) -> Vec<String> {
    let mut warnings = Vec::new();
    for (name, replacement) in REMOVED_LIMITS {
        if named.remove(name).is_some() {
            warnings.push(format!(
                "the limit '{name}' is ignored: {replacement}. Remove it from the configuration"
            ));
        }
    }
    warnings
}

/// Valid range of `cache_bytes_max`: RocksDB ends the process if it cannot create the cache.
const CACHE_BYTES: RangeInclusive<u64> = 1 << 20..=1 << 40;

impl Default for Limits {
    fn default() -> Self {
        Self::for_memory(machine_memory::bytes())
    }
}

impl Limits {
    /// The defaults of a node with `memory_bytes`.
    fn for_memory(memory_bytes: u64) -> Self {
        Self {
            body_bytes_max: 8 << 20,
            document_bytes_max: 1 << 20,
            command_bytes_max: 8 << 20,
            request_ms_max: 10_000,
            query_ms_max: 30_000,
            query_bytes_max: 64 << 20,
            query_memory_rows_max: 1_000_000_000,
            query_disk_bytes_max: 64 << 30,
            transaction_memory_rows_max: 101_000,
            packed_rows_percent: 100,
            inline_value_bytes_max: 8 << 10,
            requests_in_flight_max: 4_096,
            slow_request_ms: 1_000,
            drain_ms_max: 10_000,
            memory_bytes,
            cache_bytes_max: choose_cache_bytes(memory_bytes),
            function_memory_bytes_max: memory_bytes / 4,
            idempotency_bytes_max: 256 << 20,
            history_seconds: 3_600,
            trigger_history_seconds: 7 * 86_400,
            trigger_history_bytes_max: 4 << 30,
            unused_content_seconds: 60,
            snapshot_log_bytes: 256 << 20,
            snapshot_log_entries: 200_000,
            log_keep_bytes: None,
            scrub_interval_seconds: 7 * 86_400,
            scrub_bytes_per_second: 32 << 20,
            repairs_per_hour_max: 3,
        }
    }

    /// The defaults, with the named ones changed.
    pub(crate) fn with(named: &BTreeMap<String, u64>) -> Result<Self, UserError> {
        let memory_bytes = named.get("memory_bytes").copied().unwrap_or_else(machine_memory::bytes);
        let known = Self::for_memory(memory_bytes).by_name()?;
        let described = Self::augment_args(clap::Command::new("limits"));
        let mut names: Vec<&str> =
            described.get_arguments().map(|argument| argument.get_id().as_str()).collect();
        names.sort_unstable();
        if let Some(name) = named.keys().find(|name| !names.contains(&name.as_str())) {
            let similar = similar_name(name, names.iter().copied());
            let question = similar.map_or(String::new(), |one| format!("; did you mean '{one}'?"));
            return Err(UserError::usage(format!("unknown limit '{name}'{question}"))
                .remedy(format!("use one of: {}", names.join(", "))));
        }
        if let Some((name, _)) = named.iter().find(|(_, value)| **value == 0) {
            return Err(UserError::usage(format!("the limit '{name}' must not be 0"))
                .why("a limit of 0 would reject everything")
                .remedy("omit the limit to use the default"));
        }
        if let Some(bytes) =
            named.get("cache_bytes_max").filter(|bytes| !CACHE_BYTES.contains(bytes))
        {
            return Err(UserError::usage(format!(
                "the limit 'cache_bytes_max' is out of range: {bytes}"
            ))
            .why("the cache is sized at startup, although its memory is used on demand")
            .remedy(format!(
                "use a value from {} to {}",
                CACHE_BYTES.start(),
                CACHE_BYTES.end()
            )));
        }
        let merged: BTreeMap<String, u64> = known.into_iter().chain(named.clone()).collect();
        let value = serde_json::to_value(merged).and_then(serde_json::from_value);
        value.map_err(|error| UserError::usage("invalid limits").why(error.to_string()))
    }

    /// Reads `name=value`.
    pub(crate) fn parse_pair(text: &str) -> Result<(String, u64), UserError> {
        let pair = text
            .split_once('=')
            .and_then(|(name, value)| Some((name.trim(), value.trim().parse().ok()?)));
        pair.map(|(name, value)| (name.to_owned(), value)).ok_or_else(|| {
            UserError::usage(format!("invalid limit '{text}'"))
                .remedy("use NAME=VALUE with an integer value, such as body_bytes_max=16777216")
        })
    }

    /// The bounds that have a value, by their names.
    pub(crate) fn by_name(&self) -> Result<BTreeMap<String, u64>, UserError> {
        let value = serde_json::to_value(self).and_then(serde_json::from_value);
        value.map_err(|error| UserError::failed("cannot list the limits").why(error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn named_limits_replace_defaults() {
        let limits = Limits::with(&BTreeMap::from([("body_bytes_max".to_owned(), 5)])).unwrap();
        assert_eq!(limits, Limits { body_bytes_max: 5, ..Limits::default() });
        let limits = Limits::with(&BTreeMap::from([("log_keep_bytes".to_owned(), 5)])).unwrap();
        assert_eq!(limits, Limits { log_keep_bytes: Some(5), ..Limits::default() });
    }

    #[test]
    fn the_default_cache_follows_the_memory() {
        let memory_mib: [u64; 6] = [0, 512, 1_024, 1_536, 1_792, 65_536];
        let cache_mib = memory_mib.map(|memory| choose_cache_bytes(memory << 20) >> 20);
        assert_eq!(cache_mib, [64, 64, 128, 384, 512, 16_384]);
    }

    #[test]
    fn a_shared_machine_gets_a_modest_cache_unless_configured() {
        let choose = |name: &str| {
            let named = BTreeMap::from([(name.to_owned(), 8 << 30)]);
            Limits::with(&add_shared_cache_limit(named)).unwrap().cache_bytes_max
        };
        assert!(choose("log_keep_bytes") <= MODEST_CACHE_BYTES);
        assert_eq!(choose("memory_bytes"), 2 << 30);
        assert_eq!(choose("cache_bytes_max"), 8 << 30);
    }

    #[test]
    fn defaults_follow_the_configured_memory() {
        let limits = Limits::with(&BTreeMap::from([("memory_bytes".to_owned(), 1 << 30)])).unwrap();
        assert_eq!(limits.cache_bytes_max, 128 << 20);
        assert_eq!(limits.function_memory_bytes_max, 256 << 20);
    }

    #[test]
    fn wrong_limits_are_named() {
        let error =
            Limits::with(&BTreeMap::from([("body_max".to_owned(), 5)])).unwrap_err().to_string();
        assert!(error.contains("'body_max'; did you mean 'body_bytes_max'?"), "{error}");
        assert!(Limits::with(&BTreeMap::from([("body_bytes_max".to_owned(), 0)])).is_err());
        for bytes in [1, u64::MAX] {
            assert!(
                Limits::with(&BTreeMap::from([("cache_bytes_max".to_owned(), bytes)])).is_err()
            );
        }
        assert!(Limits::parse_pair("body_bytes_max").is_err());
        assert_eq!(Limits::parse_pair("a = 7").unwrap(), ("a".to_owned(), 7));
    }

    #[test]
    fn manual_lists_every_limit_with_its_default() {
        let page = include_str!("../../../docs/reference/limits.md");
        for (name, default) in Limits::default().by_name().unwrap() {
            let row = if name == "function_memory_bytes_max" || name == "cache_bytes_max" {
                format!("| `{name}` | 25% of memory |")
            } else if name == "memory_bytes" {
                format!("| `{name}` | Detected |")
            } else {
                format!("| `{name}` | {default} |")
            };
            assert!(page.contains(&row), "docs/reference/limits.md lacks {row}");
        }
    }
}
