//! Writes roles and grants as 0.3.0 stored them, for the tests of reading that form.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_proto::SqlGrantObject::{
    Channels, Column, Files, FutureFunctions, FutureSequences, FutureTables, Relation, Schema,
};
use aerodb_proto::{
    SqlAccess, SqlColumnGrant, SqlDefaultPrivilege, SqlGrant, SqlGrantEntry, SqlGrantObject,
    SqlRoleDeclaration, SqlRoleGrant, SqlSequenceDeclaration, SqlSharedDeclaration,
    SqlTableDeclaration,
};

use crate::StoredCatalog;

const SERVICE_ROLE: &str = "service_role";
const AUTHENTICATOR: &str = "authenticator";
const CLIENT_ROLES: [&str; 2] = ["anon", "authenticated"];

pub(super) fn to_released_form(current: &StoredCatalog) -> StoredCatalog {
    let mut stored = current.clone();
    if let Some(shared) = &mut stored.definitions.declaration {
        let access = shared.access.take().unwrap();
        shared.sequences.iter_mut().for_each(write_sequence);
        write_released_grants(shared, &access);
        write_released_roles(shared, &access.roles);
    }
    for table in stored.collections.iter_mut().flat_map(|it| &mut it.table) {
        write_table(table.declaration.as_mut().unwrap());
    }
    stored
}

fn write_sequence(sequence: &mut SqlSequenceDeclaration) {
    let access = sequence.access.take().unwrap();
    let grants = group_by_role(access.list_granted(Relation));
    let open = SqlSequenceDeclaration::default().read_access().into_owned();
    sequence.has_own_grants = grants != group_by_role(open.list_granted(Relation));
    sequence.grants = if sequence.has_own_grants { grants } else { Vec::new() };
    sequence.service_revocations = list_service_revocations(&access, Relation);
}

fn write_table(table: &mut SqlTableDeclaration) {
    let access = table.access.take().unwrap();
    table.sequences.iter_mut().for_each(write_sequence);
    table.grants = group_by_role(access.list_granted(Relation));
    table.service_revocations = list_service_revocations(&access, Relation);
    let mut groups = BTreeMap::<(String, String), Vec<String>>::new();
    for grant in access.list_granted(Column).cloned() {
        groups.entry((grant.role, grant.privilege)).or_default().push(grant.name);
    }
    table.column_grants = groups
        .into_iter()
        .map(|((role, privilege), columns)| SqlColumnGrant { role, privilege, columns })
        .collect();
}

fn group_by_role<'a>(grants: impl Iterator<Item = &'a SqlGrantEntry>) -> Vec<SqlGrant> {
    let mut groups = BTreeMap::<String, BTreeSet<String>>::new();
    for grant in grants {
        groups.entry(grant.role.clone()).or_default().insert(grant.privilege.clone());
    }
    groups
        .into_iter()
        .map(|(role, held)| SqlGrant { role, privileges: held.into_iter().collect() })
        .collect()
}

fn list_service_revocations(access: &SqlAccess, object: SqlGrantObject) -> Vec<String> {
    access.list_revoked(object).map(|grant| grant.privilege.clone()).collect()
}

fn list_defaults<'a>(grants: impl Iterator<Item = &'a SqlGrantEntry>) -> Vec<SqlDefaultPrivilege> {
    let sorted: BTreeSet<_> = grants.map(|it| (&it.name, &it.role, &it.privilege)).collect();
    let defaults = sorted.into_iter().map(|(schema, role, privilege)| SqlDefaultPrivilege {
        schema: schema.clone(),
        role: role.clone(),
        privilege: privilege.clone(),
    });
    defaults.collect()
}

fn write_released_grants(shared: &mut SqlSharedDeclaration, access: &SqlAccess) {
    let usage = access.list_granted(Schema).filter(|grant| grant.privilege == "usage");
    shared.schema_usage = usage
        .map(|it| SqlRoleGrant { object: it.name.clone(), grantee: it.role.clone() })
        .collect();
    shared.is_public_revoked_from_service =
        access.list_revoked(Schema).any(|it| it.name == "public" && it.role == SERVICE_ROLE);
    shared.channel_grants = group_by_role(access.list_granted(Channels));
    shared.file_grants = group_by_role(access.list_granted(Files));
    let storage = access.list_revoked(Schema).filter(|grant| grant.name == "storage");
    shared.file_revocations = group_by_role(access.list_revoked(Files).chain(storage));
    shared.default_service_revocations = list_service_revocations(access, FutureTables);
    let functions = access.list_granted(FutureFunctions);
    shared.default_privileges = list_defaults(access.list_granted(FutureTables).chain(functions));
    shared.revoked_sequence_defaults = list_defaults(access.list_revoked(FutureSequences));
    shared.sequence_defaults = list_defaults(access.list_granted(FutureSequences));
}

fn write_released_roles(shared: &mut SqlSharedDeclaration, roles: &[SqlRoleDeclaration]) {
    let others: Vec<_> = roles.iter().filter(|role| role.name != AUTHENTICATOR).collect();
    let select = |test: fn(&SqlRoleDeclaration) -> bool| -> Vec<String> {
        others.iter().filter(|role| test(role)).map(|role| role.name.clone()).collect()
    };
    shared.roles = select(|role| role.is_created);
    shared.non_inheriting_roles = select(|role| role.is_non_inheriting);
    shared.bypassing_roles = select(|role| role.bypasses_policies);
    let mut memberships = BTreeSet::<(String, String)>::new();
    for role in others {
        memberships.extend(role.groups.iter().map(|group| (group.clone(), role.name.clone())));
    }
    shared.memberships =
        memberships.into_iter().map(|(object, grantee)| SqlRoleGrant { object, grantee }).collect();

    let clients = Vec::from(CLIENT_ROLES.map(str::to_owned));
    let authenticator = roles.iter().find(|role| role.name == AUTHENTICATOR);
    let groups = authenticator.map_or(&clients, |role| &role.groups);
    shared.assumable_roles = groups.iter().filter(|it| !clients.contains(it)).cloned().collect();
    shared.revoked_roles = clients.iter().filter(|it| !groups.contains(it)).cloned().collect();
}
