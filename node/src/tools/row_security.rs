//! Prevents a deployment from silently disabling row-level security on a table that API clients can
//! access.

use crate::shared::exit::UserError;

/// What to do if an exposed table would lose its row-level security.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum RowSecurityGuard {
    #[default]
    Allow,
    Refuse,
}

impl RowSecurityGuard {
    /// Fails if the guard is `Refuse` and any table would lose its row-level security. `losses` has
    /// one sentence for each such table.
    pub(crate) fn check(self, losses: impl Iterator<Item = String>) -> Result<(), UserError> {
        let losses: Vec<_> = losses.collect();
        if self == Self::Allow || losses.is_empty() {
            return Ok(());
        }
        Err(UserError::failed("the deployment would open all rows of a table to clients")
            .why(losses.join("; "))
            .remedy("revoke the privileges of clients too, or pass --allow-disable-rls"))
    }
}
