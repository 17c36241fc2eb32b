//! Reads and changes the grants of a view, which the model keeps as the engine compiles it.

use aerodb_proto::SqlViewSource;

use super::grants::{GrantObject, GrantSet, GrantState};
use super::roles::SERVICE_ROLE;
use super::table_parts::ROW_OPERATIONS;

impl GrantSet {
    pub(crate) fn of_view(view: &SqlViewSource) -> Self {
        let mut grants = Self::EMPTY;
        grants.grant(GrantObject::Relation, view.grantees.iter().map(|role| (role, "select")));
        for operation in ROW_OPERATIONS {
            let writers = view
                .write_grants
                .iter()
                .filter_map(|entry| entry.strip_prefix(operation)?.strip_prefix(' '));
            grants.grant(GrantObject::Relation, writers.map(|role| (role, operation)));
            if view.service_revocations.iter().any(|revoked| revoked == operation) {
                grants.set(GrantObject::Relation, SERVICE_ROLE, operation, GrantState::Revoked);
            }
        }
        grants
    }

    pub(crate) fn store_in_view(&self, view: &mut SqlViewSource) {
        view.grantees.clear();
        view.write_grants.clear();
        for (role, privilege) in self.list(GrantObject::Relation) {
            if privilege == "select" {
                view.grantees.push(role.to_owned());
            } else {
                view.write_grants.push(format!("{privilege} {role}"));
            }
        }
        view.write_grants.sort();
        view.service_revocations =
            self.list_service_revocations().into_iter().map(str::to_owned).collect();
    }

    pub(crate) fn edit_view<T>(view: &mut SqlViewSource, edit: impl FnOnce(&mut Self) -> T) -> T {
        let mut grants = Self::of_view(view);
        let result = edit(&mut grants);
        grants.store_in_view(view);
        result
    }
}
