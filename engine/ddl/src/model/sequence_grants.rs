//! The privileges on sequences.

use std::collections::BTreeSet;

use super::ModelSequence;

pub(crate) const SEQUENCE_PRIVILEGES: [&str; 3] = ["select", "update", "usage"];

/// Pairs of a role and a privilege.
pub(crate) type SequenceGrants = BTreeSet<(String, &'static str)>;

/// Supabase's defaults: `anon` and `authenticated` have all privileges.
pub(crate) fn list_default_grants() -> SequenceGrants {
    let roles = ["anon", "authenticated"].into_iter();
    roles.flat_map(|role| SEQUENCE_PRIVILEGES.map(|it| (role.to_owned(), it))).collect()
}

impl ModelSequence {
    pub(crate) fn change_grants(&mut self, change: impl FnOnce(&mut SequenceGrants)) {
        let mut grants = self.grants.take().unwrap_or_else(list_default_grants);
        change(&mut grants);
        // The defaults are stored as `None`, so that equal privileges always compare as equal.
        self.grants = Some(grants).filter(|grants| *grants != list_default_grants());
    }

    pub(crate) fn list_grants(&self) -> SequenceGrants {
        self.grants.clone().unwrap_or_else(list_default_grants)
    }
}
