//! Role switching (`SET ROLE`) in the SQL scripts of owners and developers. The assumed caller's
//! privileges and policies apply, but the audit entry still names the original caller.

use std::cell::OnceCell;

use aerodb_proto::SqlOwnerGrant;
use aerodb_sql::base::sqlstate;
use aerodb_sql::{ErrorKind, SqlCaller, SqlError, SqlResult};

use super::host::OverlayHost;
use crate::catalog::credential::{AccessOperation, Principal};
use crate::decide::access::guard::PolicyGuard;
use crate::query::sql::assume_role;

/// The maximum number of distinct combinations of role and claims in one transaction.
pub(super) const ASSUMED_CALLERS_MAX: usize = 64;

/// Preallocated storage for assumed callers and their policy guards. The writer only borrows its
/// caller and guard, so they must be stored in something that outlives it.
#[derive(Clone, Copy)]
pub(super) struct AssumedCallers<'w> {
    pub(super) original: Option<&'w Principal>,
    pub(super) callers: &'w [OnceCell<Principal>],
    pub(super) guards: &'w [OnceCell<Box<PolicyGuard<'w>>>],
}

impl OverlayHost<'_, '_> {
    /// The login role that has sent the statements.
    pub(super) fn login_role(&self) -> Option<&str> {
        self.assumed?.original?.login_role()
    }

    /// The privilege that the current role of a login has for `operation` on `collection`.
    pub(super) fn find_login_grant(
        &self,
        collection: &str,
        operation: AccessOperation,
    ) -> Option<&SqlOwnerGrant> {
        self.login_role()?;
        self.writer.principal?.function_owner()?.role.find_grant(collection, operation)
    }

    /// Continues as the `wanted` role and claims, or as the original caller for `None`.
    pub(super) fn switch_caller(&mut self, wanted: Option<&SqlCaller>) -> SqlResult<()> {
        let deny =
            || SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, "permission denied to set role");
        let slots = self.assumed.ok_or_else(deny)?;
        let (mut principal, mut guard) = (slots.original, None);
        if let Some(wanted) = wanted {
            let catalog = self.writer.overlay.catalog();
            let requested = match self.login_role() {
                // A rewrite must fail instead of missing the rows that policies hide.
                Some(login) if self.writer.overlay.sql.is_internal_step => {
                    let role = catalog.compile_sql().load_role(login)?.restrict_to_owned();
                    Principal::of_custom_role(role.into(), wanted.clone())
                }
                login => assume_role(catalog, wanted, login)?,
            };
            // Reuse this caller's slot, or take the first empty one.
            let at = slots.callers.iter().position(|it| it.get().is_none_or(|it| *it == requested));
            let at = at.ok_or_else(|| {
                let message =
                    format!("the script exceeded assumed_callers_max ({ASSUMED_CALLERS_MAX})");
                SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message).with_kind(ErrorKind::Limit)
            })?;
            let caller = slots.callers[at].get_or_init(|| requested);
            let (now_ms, meter) = (self.writer.stamp.time_ms, self.writer.meter);
            let create =
                || Box::new(PolicyGuard::new(caller, now_ms, None, meter).in_outer_scope());
            guard = caller.is_bound_by_policies().then(|| &**slots.guards[at].get_or_init(create));
            principal = Some(caller);
        }
        (self.writer.principal, self.writer.guard) = (principal, guard);
        // Clear the cached description of the caller.
        self.writer.overlay.sql.caller.take();
        Ok(())
    }
}
