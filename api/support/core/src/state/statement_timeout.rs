//! The `statement_timeout` of a caller's role.

use std::time::Duration;

use super::ApiState;
use crate::caller::Caller;

/// The timeouts of a new Supabase project, in milliseconds.
const DEFAULTS_MS: [(&str, u64); 3] =
    [("anon", 3_000), ("authenticated", 8_000), ("authenticator", 8_000)];

impl ApiState {
    /// The time limit for the queries of an anonymous caller or a user.
    pub(crate) fn find_statement_timeout(&self, caller: &Caller) -> Option<Duration> {
        let is_client = caller.is_anonymous() || caller.user_id().is_some();
        if !is_client || !caller.is_bound_by_policies() {
            return None;
        }
        let catalog = self.catalog();
        let stored = &catalog.sql_definitions()?.statement_timeouts_ms;
        // PostgREST connects as `authenticator`, whose timeout applies to roles without one.
        let milliseconds = [caller.role(), "authenticator"].into_iter().find_map(|role| {
            let default = DEFAULTS_MS.iter().find(|it| it.0 == role).map(|it| it.1);
            stored.get(role).copied().or(default)
        })?;
        (milliseconds > 0).then(|| Duration::from_millis(milliseconds))
    }
}
