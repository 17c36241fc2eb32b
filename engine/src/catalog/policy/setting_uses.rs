//! Rejects a request that sets a custom parameter with `set_config` if one of its policies reads
//! the same parameter with `current_setting`.
//!
//! Policies run in their own sessions and their results are cached, so they never see the values of
//! `set_config`. Ignoring such a value could admit rows that PostgreSQL hides. A request and all
//! its policies run on one thread without yielding, so the names are collected in a thread-local.
//!
//! Each statement of a PostgreSQL connection is a request with its own caches. Its policies see the
//! values that earlier statements have set.

use std::cell::RefCell;
use std::collections::BTreeSet;

use aerodb_sql::base::sqlstate;
use aerodb_sql::{ConnectionSettings, ErrorKind, SqlError, SqlResult};

/// The maximum number of names recorded of each kind. A full set is assumed to contain every name.
const NAMES_MAX: usize = 256;
/// The number of leading characters by which names are compared.
const NAME_CHARS_MAX: usize = 128;

#[derive(Default)]
struct SettingUses {
    inherited: Option<ConnectionSettings>,
    changed: BTreeSet<String>,
    read_by_policies: BTreeSet<String>,
}

thread_local! {
    static USES: RefCell<Option<SettingUses>> = const { RefCell::new(None) };
}

/// Collects the uses of one request until it is dropped.
pub(crate) struct SettingScope {
    outer: Option<SettingUses>,
}

impl SettingScope {
    pub(crate) fn begin() -> Self {
        Self { outer: USES.replace(Some(SettingUses::default())) }
    }

    /// Begins the scope of a connection's statement.
    pub(crate) fn inherit(settings: ConnectionSettings) -> Self {
        let uses = SettingUses { inherited: Some(settings), ..SettingUses::default() };
        Self { outer: USES.replace(Some(uses)) }
    }

    /// Begins a scope, unless one is active.
    pub(crate) fn ensure() -> Option<Self> {
        USES.with_borrow(Option::is_none).then(Self::begin)
    }
}

impl Drop for SettingScope {
    fn drop(&mut self) {
        USES.set(self.outer.take());
    }
}

/// Adds `name` to `recorded`, and fails if it is in `conflicting`. One of the two sets holds the
/// changed parameters, and the other holds those that policies have read.
fn record_use(
    name: &str,
    recorded: &mut BTreeSet<String>,
    conflicting: &BTreeSet<String>,
) -> SqlResult<()> {
    let name: String = name.chars().take(NAME_CHARS_MAX).collect();
    if conflicting.len() >= NAMES_MAX || conflicting.contains(&name) {
        let message = format!("a request cannot set \"{name}\" if one of its policies reads it");
        let mut error = SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message);
        error.hint = Some("Base the policy on the caller's claims or on a table.".to_owned());
        return Err(error.with_kind(ErrorKind::Unsupported));
    }
    if recorded.len() < NAMES_MAX {
        recorded.insert(name);
    }
    Ok(())
}

/// Records that the request sets the parameter `name`. Fails if a policy has read it.
pub(crate) fn record_setting_change(name: &str) -> SqlResult<()> {
    USES.with_borrow_mut(|uses| {
        let Some(uses) = uses else { return Ok(()) };
        record_use(name, &mut uses.changed, &uses.read_by_policies)
    })
}

/// Records that a policy reads the parameter `name`. Fails if the request has set it.
pub(crate) fn record_policy_read(name: &str) -> SqlResult<()> {
    USES.with_borrow_mut(|uses| {
        let Some(uses) = uses else { return Ok(()) };
        record_use(name, &mut uses.read_by_policies, &uses.changed)
    })
}

/// The value that a connection's parameter had at the start of the running statement.
pub(crate) fn read_inherited(name: &str) -> Option<String> {
    USES.with_borrow(|uses| uses.as_ref()?.inherited.as_ref()?.get(name).map(str::to_owned))
}
