//! Converts the stored access rules of login roles (their grants, owned objects and sequence
//! privileges) to the `LoginCatalog` that the SQL interpreter enforces.

use std::sync::Arc;

use aerodb_proto::SqlLoginAccess;
use aerodb_sql::catalog::logins::{ConfinedRole, LoginCatalog, ObjectOwner};

pub(super) fn compile_logins(access: &SqlLoginAccess) -> LoginCatalog {
    let mut logins = LoginCatalog::default();
    for role in &access.roles {
        let confined = ConfinedRole {
            name: role.name.clone(),
            grantees: role.grantees.iter().cloned().collect(),
            assumable: role.assumable.iter().cloned().collect(),
        };
        logins.roles.insert(role.name.clone(), Arc::new(confined));
    }
    for ownership in &access.owners {
        let object = ownership.object.clone().unwrap_or_default();
        let owner = ObjectOwner {
            role: ownership.role.clone(),
            is_subject_to_policies: ownership.is_subject_to_policies,
        };
        logins.owners.entry(object.schema).or_default().insert(object.name, owner);
    }
    for usage in &access.sequence_usage {
        let key = (usage.sequence.clone(), usage.function.clone());
        logins.sequence_grantees.insert(key, usage.grantees.iter().cloned().collect());
    }
    logins
}
