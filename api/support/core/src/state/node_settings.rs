//! This node's settings, and the limits that can be changed at runtime.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::ApiOptions;

/// The source of a setting's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum SettingSource {
    /// A command-line flag.
    Flag,
    /// The environment variable named in `variable`.
    Environment,
    /// The configuration file.
    File,
    /// The default value.
    Default,
    /// A change at runtime.
    Changed,
    /// A change at runtime that is stored in the cluster and survives restarts.
    Persisted,
}

/// A node setting.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeSetting {
    /// The flag name without dashes, such as `data-dir`, or the name of a `--limit`, such as
    /// `query_ms_max`.
    pub name: String,
    /// The flag that sets it, such as `--limit query_ms_max=…`. The service key has no flag.
    pub flag: Option<String>,
    /// The value in command-line syntax. Null for secrets and for settings without a value.
    pub value: Option<String>,
    /// The unit of a numeric value: `ms`, `s` or `bytes`.
    pub unit: Option<String>,
    /// The default value.
    pub default: Option<String>,
    /// The source of the value.
    pub source: SettingSource,
    /// The environment variable that sets it.
    pub variable: Option<String>,
    /// When a temporary change expires, in milliseconds since the Unix epoch. Other changes last
    /// until the node restarts, unless they are persisted.
    pub until_ms: Option<u64>,
    /// A description of the setting.
    pub description: String,
    /// Whether the setting can be changed at runtime.
    pub is_changeable: bool,
    /// Whether the value is a secret, which is never returned.
    pub is_secret: bool,
    /// Whether the setting has a value.
    pub is_set: bool,
}

/// Parses a limit from its name and value with the same rules as at startup.
type ParseLimit = dyn Fn(&str, &str) -> Result<u64, String> + Send + Sync;

/// The settings that a node started with. Cheap to clone.
#[derive(Clone, Default)]
pub struct NodeSettings(Option<Arc<SettingsAtStart>>);

struct SettingsAtStart {
    settings: Vec<NodeSetting>,
    parse: Box<ParseLimit>,
}

impl fmt::Debug for NodeSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("NodeSettings").field(&self.at_start().len()).finish()
    }
}

impl NodeSettings {
    /// Takes the node's `settings`, in help order, and its parser for limits.
    pub fn new(
        settings: Vec<NodeSetting>,
        parse: impl Fn(&str, &str) -> Result<u64, String> + Send + Sync + 'static,
    ) -> Self {
        Self(Some(Arc::new(SettingsAtStart { settings, parse: Box::new(parse) })))
    }

    /// The settings at startup.
    pub fn at_start(&self) -> &[NodeSetting] {
        self.0.as_ref().map_or(&[], |start| &start.settings)
    }

    /// Parses `text` as a value of the limit `name`.
    ///
    /// # Errors
    /// If the value would be rejected at startup.
    pub fn parse_limit(&self, name: &str, text: &str) -> Result<u64, String> {
        match &self.0 {
            Some(start) => (start.parse)(name, text),
            None => Err("node settings cannot be changed at runtime on this node".to_owned()),
        }
    }
}

/// Limits that can be changed at runtime. Requests in flight keep the values that they started
/// with.
#[derive(Debug)]
pub struct LiveLimits {
    body_bytes_max: AtomicU64,
    request_ms_max: AtomicU64,
    query_ms_max: AtomicU64,
    slow_request_ms: AtomicU64,
    /// The limits changed since startup, by name.
    changed: Mutex<BTreeMap<String, u64>>,
}

impl LiveLimits {
    /// Initializes the limits from the startup options.
    pub(super) fn new(options: &ApiOptions) -> Self {
        let ms = |time: Duration| AtomicU64::new(time.as_millis() as u64);
        Self {
            body_bytes_max: AtomicU64::new(options.body_bytes_max as u64),
            request_ms_max: ms(options.request_timeout),
            // Set later, from the engine limits.
            query_ms_max: AtomicU64::new(0),
            slow_request_ms: ms(options.slow_request),
            changed: Mutex::default(),
        }
    }

    /// Sets the initial query timeout.
    pub(super) fn begin_with_query_ms_max(&self, ms: u64) {
        self.query_ms_max.store(ms, Ordering::Relaxed);
    }

    /// Maximum size of a buffered request body.
    pub fn body_bytes_max(&self) -> usize {
        self.body_bytes_max.load(Ordering::Relaxed) as usize
    }

    /// How long a request waits for the cluster.
    pub fn request_time_max(&self) -> Duration {
        Duration::from_millis(self.request_ms_max.load(Ordering::Relaxed))
    }

    /// The query timeout, in milliseconds.
    pub fn query_ms_max(&self) -> u64 {
        self.query_ms_max.load(Ordering::Relaxed)
    }

    /// The threshold for slow requests.
    pub fn slow_request(&self) -> Duration {
        Duration::from_millis(self.slow_request_ms.load(Ordering::Relaxed))
    }

    /// Whether `name` is one of these limits.
    pub fn has(&self, name: &str) -> bool {
        self.by_name(name).is_some()
    }

    /// The limits changed since startup, by name.
    pub fn changed(&self) -> BTreeMap<String, u64> {
        self.changed.lock().clone()
    }

    /// Overrides the limit `name` until the node restarts.
    pub fn change(&self, name: &str, value: u64) {
        let mut changed = self.changed.lock();
        if let Some(bound) = self.by_name(name) {
            bound.store(value, Ordering::Relaxed);
            changed.insert(name.to_owned(), value);
        }
    }

    /// Resets the limit `name` to its startup `value`.
    pub fn restore(&self, name: &str, value: u64) {
        let mut changed = self.changed.lock();
        if let Some(bound) = self.by_name(name) {
            bound.store(value, Ordering::Relaxed);
            changed.remove(name);
        }
    }

    fn by_name(&self, name: &str) -> Option<&AtomicU64> {
        match name {
            "body_bytes_max" => Some(&self.body_bytes_max),
            "request_ms_max" => Some(&self.request_ms_max),
            "query_ms_max" => Some(&self.query_ms_max),
            "slow_request_ms" => Some(&self.slow_request_ms),
            _ => None,
        }
    }
}
