//! A function as it is stored: its versions, and how it may be called.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aerodb_engine::StateView;
use aerodb_engine::prepare::{SystemCollection, SystemWrite};
use aerodb_engine::view::ListQuery;
use aerodb_proto::precondition::Kind as Condition;
use aerodb_raft::ReadConsistency;
use aerodb_wasm::Limits;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::admission::CALLS_RUNNING_MAX;
use super::node::FunctionHost;
use super::triggers::Trigger;
use aerodb_api_core::access::TypedCollection;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};

/// Functions by their names.
pub(super) const FUNCTIONS: SystemCollection =
    SystemCollection { name: "_functions", indexes: &[], history_seconds: 0 };

/// Functions of a cluster.
pub(super) const FUNCTIONS_MAX: usize = 1_000;
/// How old what a node knows of a function may be when it calls it.
const AGE_MAX: Duration = Duration::from_secs(1);
const NAME_BYTES_MAX: usize = 64;

/// A function's document.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct FunctionDocument {
    #[serde(rename = "id", default, skip_serializing)]
    pub(super) name: String,
    #[serde(rename = "_revision", default, skip_serializing)]
    pub(super) revision: u64,
    #[serde(rename = "_created_at", default, skip_serializing)]
    pub(super) created_at: String,
    #[serde(rename = "_updated_at", default, skip_serializing)]
    pub(super) updated_at: String,
    /// The version that is called.
    pub(super) version: u64,
    /// Those that are kept, the newest last.
    pub(super) versions: Vec<FunctionVersion>,
    #[serde(default)]
    pub(super) settings: FunctionSettings,
}

/// A version of a function.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct FunctionVersion {
    /// Counts from 1.
    pub(super) version: u64,
    pub(super) kind: FunctionKind,
    /// Bytes of the component or the source.
    pub(super) size: u64,
    /// The BLAKE3 digest of them.
    pub(super) digest: String,
    /// RFC 3339.
    pub(super) deployed_at: String,
    /// Names its parts.
    pub(super) content: String,
    pub(super) parts: u32,
    /// A developer has deployed it, rolled back to it or changed the function's settings since: it
    /// runs without the rights that only owners have.
    #[serde(default, skip_serializing_if = "is_false")]
    pub(super) by_developer: bool,
    /// The environment variables that its code reads without a fallback.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) required_variables: Vec<String>,
}

fn is_false(value: &bool) -> bool {
    !value
}

/// The format of a function's code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = FunctionKind)]
pub(crate) enum FunctionKind {
    /// A WebAssembly component.
    Component,
    /// JavaScript source.
    Javascript,
}

/// Who can invoke a function.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(untagged)]
#[schema(as = FunctionAccess)]
pub(crate) enum FunctionAccess {
    /// `public`, `key` or `user`.
    Everybody(AllowedCallers),
    /// Users with one of these roles.
    Roles(Vec<String>),
}

/// Who can invoke a function.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = FunctionCallers)]
pub(crate) enum AllowedCallers {
    /// Anyone. Credentials are not checked.
    Public,
    /// Callers with any API key, and signed-in users.
    Key,
    /// Signed-in users.
    User,
}

impl Default for FunctionAccess {
    fn default() -> Self {
        Self::Everybody(AllowedCallers::Key)
    }
}

/// How a function may be called, and what it has.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct FunctionSettings {
    #[serde(default)]
    pub(super) access: FunctionAccess,
    #[serde(default)]
    pub(super) env: BTreeMap<String, String>,
    #[serde(default)]
    pub(super) limits: LimitOverrides,
    /// Hosts that it may reach; all public ones without a list.
    #[serde(default)]
    pub(super) allowed_hosts: Option<Vec<String>>,
    #[serde(default)]
    pub(super) triggers: Vec<Trigger>,
}

impl FunctionSettings {
    /// Whether both give the code the same callers, events, variables, hosts and state. Limits can
    /// only stop an invocation, so they are not compared.
    pub(super) fn has_same_inputs(&self, other: &Self) -> bool {
        let Self { access, env, limits: _, allowed_hosts, triggers } = self;
        *access == other.access
            && *env == other.env
            && *allowed_hosts == other.allowed_hosts
            && *triggers == other.triggers
    }
}

/// Overrides of a function's default limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = FunctionLimits)]
pub(crate) struct LimitOverrides {
    /// CPU time per invocation in milliseconds. Defaults to 20,000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) cpu_ms_max: Option<u64>,
    /// Wall-clock time per invocation in milliseconds. Defaults to 150,000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) wall_ms_max: Option<u64>,
    /// Memory per invocation. Defaults to 256 MiB.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) memory_bytes_max: Option<u64>,
    /// Response size. Defaults to 64 MiB.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) response_bytes_max: Option<u64>,
    /// Log output per invocation; the rest is truncated. Defaults to 256 KiB.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) log_bytes_max: Option<u64>,
    /// Outgoing requests per invocation. Defaults to 1,000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) requests_max: Option<u64>,
    /// Concurrent invocations per node. Defaults to 1,000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) calls_running_max: Option<u64>,
}

/// A limit's name, its default, and how high it can be set.
type LimitBounds = (&'static str, u64, u64);
const CPU_MS: LimitBounds = ("cpu_ms_max", 20_000, 60_000);
const WALL_MS: LimitBounds = ("wall_ms_max", 150_000, 900_000);
const MEMORY_BYTES: LimitBounds = ("memory_bytes_max", 256 << 20, 1 << 30);
const RESPONSE_BYTES: LimitBounds = ("response_bytes_max", 64 << 20, 1 << 30);
const LOG_BYTES: LimitBounds = ("log_bytes_max", 256 << 10, 1 << 20);
const REQUESTS: LimitBounds = ("requests_max", 1_000, 10_000);
const CALLS_RUNNING: LimitBounds = ("calls_running_max", 1_000, CALLS_RUNNING_MAX as u64);

impl LimitOverrides {
    fn all(&self) -> [(Option<u64>, LimitBounds); 7] {
        [
            (self.cpu_ms_max, CPU_MS),
            (self.wall_ms_max, WALL_MS),
            (self.memory_bytes_max, MEMORY_BYTES),
            (self.response_bytes_max, RESPONSE_BYTES),
            (self.log_bytes_max, LOG_BYTES),
            (self.requests_max, REQUESTS),
            (self.calls_running_max, CALLS_RUNNING),
        ]
    }

    /// Refuses what is out of bounds.
    pub(super) fn check(&self) -> Result<(), Problem> {
        for (set, (name, _, most)) in self.all() {
            if set.is_some_and(|set| !(1..=most).contains(&set)) {
                let message = format!("expected an integer from 1 to {most}");
                return Err(Problem::new(
                    Code::InvalidParameter,
                    format!("limits/{name}: {message}"),
                )
                .with_mistake(format!("/limits/{name}"), message));
            }
        }
        Ok(())
    }

    /// All limits by name, as they are in force.
    pub(super) fn effective_limits(&self) -> BTreeMap<&'static str, u64> {
        self.all()
            .into_iter()
            .map(|(set, (name, default, _))| (name, set.unwrap_or(default)))
            .collect()
    }

    /// Limits of one call.
    pub(super) fn of_call(&self) -> Limits {
        let size = |set: Option<u64>, bound: LimitBounds| {
            usize::try_from(set.unwrap_or(bound.1)).unwrap_or(usize::MAX)
        };
        Limits {
            cpu_ms_max: self.cpu_ms_max.unwrap_or(CPU_MS.1),
            wall_ms_max: self.wall_ms_max.unwrap_or(WALL_MS.1),
            memory_bytes_max: size(self.memory_bytes_max, MEMORY_BYTES),
            response_bytes_max: self.response_bytes_max.unwrap_or(RESPONSE_BYTES.1),
            requests_max: size(self.requests_max, REQUESTS),
        }
    }

    pub(super) fn log_bytes_max(&self) -> u64 {
        self.log_bytes_max.unwrap_or(LOG_BYTES.1)
    }

    pub(super) fn calls_running_max(&self) -> u64 {
        self.calls_running_max.unwrap_or(CALLS_RUNNING.1)
    }
}

impl FunctionDocument {
    /// The version `wanted`.
    pub(super) fn version(&self, wanted: u64) -> Result<&FunctionVersion, Problem> {
        let found = self.versions.iter().find(|version| version.version == wanted);
        found.ok_or_else(|| {
            let detail = format!(
                "function {:?} has no version {wanted}, or that version is no longer retained",
                self.name
            );
            Problem::new(Code::FunctionNotFound, detail)
        })
    }

    /// The version that is called.
    pub(super) fn active(&self) -> Result<&FunctionVersion, Problem> {
        self.version(self.version)
    }

    /// Takes owner rights from the versions that `is_affected` selects by number. Returns whether
    /// any of them had those rights.
    pub(super) fn lower_rights(&mut self, is_affected: impl Fn(u64) -> bool) -> bool {
        let mut is_lowered = false;
        for version in self.versions.iter_mut().filter(|version| is_affected(version.version)) {
            is_lowered |= !version.by_developer;
            version.by_developer = true;
        }
        is_lowered
    }

    /// Adds the function's new state to `write`, which is refused if another write has changed it.
    pub(super) fn put_if_unchanged(&self, write: SystemWrite) -> Result<SystemWrite, Problem> {
        let unchanged = match self.revision {
            0 => Condition::IfExists(false),
            revision => Condition::IfRevision(revision),
        };
        Ok(write.put(&FUNCTIONS, &self.name, self)?.when(unchanged))
    }
}

/// Refuses a name that is no function's.
pub(super) fn check_name(name: &str) -> Result<(), Problem> {
    let fits = name.len() <= NAME_BYTES_MAX
        && name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'));
    match fits {
        true => Ok(()),
        false => {
            let message = "invalid function name: expected 1 to 64 of a-z, A-Z, 0-9, `_` and `-`, \
                starting with a letter or digit";
            Err(Problem::parameter("name", message))
        }
    }
}

/// The function `name` in `view`.
pub(super) fn function_in(
    view: &StateView,
    name: &str,
) -> Result<Option<FunctionDocument>, Problem> {
    FUNCTIONS.get(view, name)
}

/// All functions in `view`, by name.
pub(super) fn all(view: &StateView) -> Result<Vec<FunctionDocument>, Problem> {
    FUNCTIONS.list(view, &ListQuery::of(FUNCTIONS_MAX))
}

pub(super) fn function_not_found(name: &str) -> Problem {
    let name: String = name.chars().take(NAME_BYTES_MAX).collect();
    Problem::new(Code::FunctionNotFound, format!("function {name:?} not found: deploy it first"))
}

/// The function `name`, as new as a second ago.
pub(super) async fn find(state: &ApiState, name: &str) -> Result<Arc<FunctionDocument>, Problem> {
    let host = FunctionHost::of(state);
    let recent = state.fresh(ReadConsistency::Stale { max_staleness: Some(AGE_MAX) }).await;
    if let Ok(recent) = recent
        && let Some(found) = host.parsed.find(&recent.view, name)?
    {
        return Ok(found);
    }
    // This node may lag behind.
    let fresh = state.fresh(ReadConsistency::Linearizable).await?;
    host.parsed.find(&fresh.view, name)?.ok_or_else(|| function_not_found(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn function_access_is_a_word_or_roles() {
        let read = |text: &str| serde_json::from_str::<FunctionAccess>(text).ok();
        assert_eq!(read(r#""public""#), Some(FunctionAccess::Everybody(AllowedCallers::Public)));
        assert_eq!(read(r#"["editor"]"#), Some(FunctionAccess::Roles(vec!["editor".into()])));
        assert_eq!(read(r#""nobody""#), None);
    }

    #[test]
    fn function_limits_have_bounds_and_defaults() {
        let own: LimitOverrides = serde_json::from_str(r#"{"cpu_ms_max":500}"#).unwrap();
        own.check().unwrap();
        assert_eq!(
            (own.effective_limits()["cpu_ms_max"], own.effective_limits()["wall_ms_max"]),
            (500, 150_000)
        );
        assert_eq!(own.of_call().cpu_ms_max, 500);
        let refused =
            LimitOverrides { memory_bytes_max: Some(2 << 30), ..own }.check().unwrap_err();
        assert_eq!(refused.mistakes()[0].path, "/limits/memory_bytes_max");
    }

    #[test]
    fn function_names_can_stand_in_a_path() {
        for name in ["hello", "a-b_c", "2nd"] {
            check_name(name).unwrap();
        }
        for name in ["", "_a", "-a", "a.b", "a/b", "ä", &*"x".repeat(65)] {
            assert!(check_name(name).is_err(), "{name}");
        }
    }
}
