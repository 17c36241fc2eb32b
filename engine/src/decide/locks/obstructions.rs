//! Finds the transactions that must not stay idle, because they keep other users waiting.
//!
//! An application's connections can wait for each other for as long as they like. But an HTTP
//! request must not wait for them indefinitely, and neither must a definition of another role,
//! because all roles share the lock on the catalog.

use std::collections::{BTreeMap, BTreeSet};

use super::queues::{LockOwner, LockState};
use super::{LockTable, LockTarget};

impl LockOwner {
    fn is_defining(&self) -> bool {
        self.awaited.iter().chain(&self.held).any(|request| request.target == LockTarget::Catalog)
    }
}

impl LockState {
    /// Whether the session of `owner` holds `target`, so that it outlasts the transaction.
    fn is_held_by_session(&self, owner: u64, target: &LockTarget) -> bool {
        self.owners.get(&owner).is_some_and(|it| it.session.keys().any(|it| it.target == *target))
    }

    /// The owners whose transactions `waiters` wait for, directly or through others.
    fn collect_blockers(&self, mut waiters: Vec<u64>) -> BTreeSet<u64> {
        let mut blockers = BTreeSet::new();
        while let Some(waiter) = waiters.pop() {
            let awaited = self.owners.get(&waiter).and_then(|it| it.awaited.as_ref());
            let Some(awaited) = awaited else { continue };
            for blocker in self.list_blockers(waiter) {
                if !self.is_held_by_session(blocker, &awaited.target) && blockers.insert(blocker) {
                    waiters.push(blocker);
                }
            }
        }
        blockers
    }
}

impl LockTable {
    /// The owners whose transactions keep a request, or a definition of another role, waiting.
    /// `roles` has the role of each database connection. All other owners are requests.
    pub fn list_obstructing(&self, roles: &BTreeMap<u64, String>) -> BTreeSet<u64> {
        let state = self.state();
        let mut waiters_by_role: BTreeMap<Option<&String>, Vec<u64>> = BTreeMap::new();
        for (owner, locks) in state.owners.iter().filter(|(_, locks)| locks.awaited.is_some()) {
            let role = roles.get(owner);
            let is_request = role.is_none() && !crate::planted!("idle-transaction-stops-requests");
            if is_request || locks.is_defining() {
                waiters_by_role.entry(role).or_default().push(*owner);
            }
        }
        let mut obstructing = BTreeSet::new();
        for (role, waiters) in waiters_by_role {
            let blockers = state.collect_blockers(waiters).into_iter();
            obstructing.extend(blockers.filter(|blocker| roles.get(blocker) != role));
        }
        obstructing
    }
}

#[cfg(test)]
mod tests {
    use aerodb_sql::{AdvisoryKey, LockMode, LockScope};

    use super::*;
    use crate::decide::locks::FIRST_COMMAND_OWNER as REQUEST;

    /// Lists the obstructing owners, where 1 and 2 belong to one role and 3 to another.
    fn list(held: &[(u64, LockTarget, LockScope)], awaited: &[(u64, LockTarget)]) -> Vec<u64> {
        let table = LockTable::new(0);
        for (owner, target, scope) in held {
            let request = target.clone().in_mode(LockMode::Exclusive);
            if *scope == LockScope::Session {
                table.state().set_session_count(*owner, &request, 1);
            } else {
                table.state().grant(*owner, &request, *scope);
            }
        }
        for (owner, target) in awaited {
            table.state().enqueue(*owner, &target.clone().in_mode(LockMode::Exclusive));
        }
        let roles = [(1, "shop"), (2, "shop"), (3, "wiki")].map(|(id, role)| (id, role.to_owned()));
        table.list_obstructing(&BTreeMap::from(roles)).into_iter().collect()
    }

    #[test]
    fn only_requests_and_the_definitions_of_other_roles_are_obstructed() {
        use LockScope::{Session, Transaction};
        use LockTarget::{Advisory, Catalog, Table};
        let orders = (1, Table(1), Transaction);
        let catalog = (1, Catalog, Transaction);
        let held = [orders.clone(), catalog];
        assert!(list(&held, &[(2, Table(1)), (3, Table(1))]).is_empty());
        assert!(list(&held, &[(2, Catalog)]).is_empty());
        assert_eq!(list(&held, &[(3, Catalog)]), [1]);
        assert_eq!(list(&held, &[(REQUEST, Table(1))]), [1]);
        assert_eq!(list(&[orders.clone(), (3, Catalog, Transaction)], &[(3, Table(1))]), [1]);

        let chain = [orders, (2, Table(2), Transaction)];
        assert_eq!(list(&chain, &[(2, Table(1)), (REQUEST, Table(2))]), [1, 2]);
        let key = Advisory(AdvisoryKey { value: 7, is_pair: false });
        assert!(list(&[(1, key.clone(), Session)], &[(REQUEST, key)]).is_empty());
    }
}
