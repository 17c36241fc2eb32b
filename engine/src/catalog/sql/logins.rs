//! Converts the stored access rules of login roles and of sequences to those that the SQL
//! interpreter enforces.

use std::sync::Arc;

use aerodb_proto::sql_login_access::Ownership;
use aerodb_proto::{SqlLoginAccess, SqlSequenceUsage, SqlTableAccess};
use aerodb_sql::SqlCatalog;
use aerodb_sql::catalog::logins::{ConfinedRole, LoginCatalog, ObjectOwner};

pub(super) fn add_logins(logins: &mut LoginCatalog, access: &SqlLoginAccess) {
    for role in &access.roles {
        let confined = ConfinedRole {
            name: role.name.clone(),
            grantees: role.grantees.iter().cloned().collect(),
            assumable: role.assumable.iter().cloned().collect(),
        };
        logins.roles.insert(role.name.clone(), Arc::new(confined));
    }
    add_login_objects(logins, &access.owners, &access.sequence_usage);
}

fn add_login_objects(logins: &mut LoginCatalog, owners: &[Ownership], usage: &[SqlSequenceUsage]) {
    for ownership in owners {
        let object = ownership.object.clone().unwrap_or_default();
        let owner = ObjectOwner {
            role: ownership.role.clone(),
            is_subject_to_policies: ownership.is_subject_to_policies,
        };
        logins.owners.get_or_default(object.schema).insert(object.name, owner);
    }
    for usage in usage {
        let key = (usage.sequence.clone(), usage.function.clone());
        logins.sequence_grantees.insert(key, usage.grantees.iter().cloned().collect());
    }
}

pub(super) fn restrict_sequences(catalog: &mut SqlCatalog, usage: &[SqlSequenceUsage]) {
    for usage in usage {
        catalog.restrict_sequence(&usage.sequence, &usage.function, &usage.grantees);
        if usage.is_denied_to_service {
            catalog.deny_sequence_to_service(&usage.sequence, &usage.function);
        }
    }
}

/// Registers the owner of a table, and the privileges on its sequences.
pub(super) fn add_table_access(catalog: &mut SqlCatalog, access: &SqlTableAccess) {
    restrict_sequences(catalog, &access.sequence_usage);
    let logins = Arc::make_mut(&mut catalog.logins);
    add_login_objects(logins, access.owner.as_slice(), &access.login_sequence_usage);
}

/// Undoes [`add_table_access`].
pub(super) fn remove_table_access(catalog: &mut SqlCatalog, access: &SqlTableAccess) {
    for usage in &access.sequence_usage {
        catalog.forget_sequence_usage(&usage.sequence, &usage.function);
    }
    let logins = Arc::make_mut(&mut catalog.logins);
    for usage in &access.login_sequence_usage {
        logins.sequence_grantees.remove(&(usage.sequence.clone(), usage.function.clone()));
    }
    if let Some(table) = access.owner.as_ref().and_then(|it| it.object.as_ref())
        && let Some(owners) = logins.owners.get_mut(&table.schema)
    {
        owners.remove(&table.name);
    }
}
