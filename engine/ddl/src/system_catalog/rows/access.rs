//! The rows that describe roles, policies and the privileges on tables.

use crate::model::PartKind;
use crate::model::grants::COLUMN_PRIVILEGES;
use crate::model::table_parts::PolicyStatement;
use crate::system_catalog::declarations::find_declaration;
use crate::system_catalog::objects::{Grant, OWNER, RelationEntry, is_superuser};
use crate::system_catalog::printing::TextKind;
use crate::system_catalog::row_set::{RowSet, RowSubject};
use crate::system_catalog::snapshot::CatalogSnapshot;

/// As in Supabase, `authenticator` is the login role of the API, which switches to client roles.
fn can_log_in(catalog: &CatalogSnapshot, role: &str) -> bool {
    is_superuser(role) || role == "authenticator" || catalog.model.roles.get(role).can_log_in
}

/// Fills `pg_roles`.
pub(super) fn add_roles(catalog: &CatalogSnapshot, rows: &mut RowSet) {
    for (name, oid) in catalog.roles() {
        let is_bypassing =
            name == "service_role" || catalog.model.roles.get(name).bypasses_policies;
        add_row!(rows, {
            oid: *oid,
            rolname: name,
            rolconfig: super::parameter_defaults::list_defaults(catalog, Some(name.as_str())),
            rolsuper: is_superuser(name),
            rolinherit: catalog.model.roles.get(name).inherits,
            rolcreaterole: is_superuser(name),
            rolcanlogin: can_log_in(catalog, name),
            rolconnlimit: catalog.model.roles.get(name).show_connection_limit(),
            rolbypassrls: is_superuser(name) || is_bypassing,
        });
    }
}

/// Fills `pg_authid` from `pg_roles`, for `pg_dumpall`. Password verifiers are never shown.
pub(super) fn add_role_attributes(catalog: &CatalogSnapshot, rows: &mut RowSet) {
    let roles = find_declaration("pg_roles").expect("a declared relation");
    for role in super::build_rows(catalog, roles, None).rows {
        rows.add_defaults();
        for (column, value) in roles.columns.iter().zip(role.values) {
            if !matches!(column.name, "rolconfig" | "rolpassword") {
                rows.set(column.name, value.into());
            }
        }
    }
}

/// Fills `pg_user`.
pub(super) fn add_users(catalog: &CatalogSnapshot, rows: &mut RowSet) {
    for (name, oid) in catalog.roles().iter().filter(|(name, _)| can_log_in(catalog, name)) {
        add_row!(rows, {
            usename: name,
            usesysid: *oid,
            usesuper: is_superuser(name),
            usebypassrls: is_superuser(name),
        });
    }
}

/// Fills `pg_auth_members`.
pub(super) fn add_memberships(catalog: &CatalogSnapshot, rows: &mut RowSet) {
    for (role, member) in catalog.list_memberships() {
        add_row!(rows, {
            roleid: catalog.find_role_oid(role),
            member: catalog.find_role_oid(member),
        });
    }
}

/// Returns the roles of a policy. `PUBLIC` is the default, and replaces any other listed roles.
fn list_policy_roles(policy: &PolicyStatement) -> Vec<&str> {
    let roles: Vec<_> = policy.roles.iter().map(String::as_str).collect();
    if roles.is_empty() || roles.contains(&"public") { vec!["public"] } else { roles }
}

/// Fills `pg_policy`.
pub(super) fn add_policies(catalog: &CatalogSnapshot, relation: &RelationEntry, rows: &mut RowSet) {
    for policy in catalog.model.list_policies_on(&relation.key) {
        let oid = catalog.find_part_oid(&relation.key, PartKind::Policy, &policy.name);
        let refer = |kind: TextKind| kind.of_part(relation.oid, oid);
        let command = match policy.operation.as_str() {
            "select" => "r",
            "insert" => "a",
            "update" => "w",
            "delete" => "d",
            _ => "*",
        };
        let roles = list_policy_roles(policy).into_iter().map(|role| catalog.find_role_oid(role));
        add_row!(rows, {
            oid: oid,
            polname: &policy.name,
            polrelid: relation.oid,
            polcmd: command,
            polpermissive: !policy.restrictive,
            polroles: roles.collect::<Vec<_>>(),
            polqual: policy.using.is_some().then(|| refer(TextKind::PolicyUsing)),
            polwithcheck: policy.check.is_some().then(|| refer(TextKind::PolicyCheck)),
        });
    }
}

/// Fills `pg_policies`.
pub(super) fn add_named_policies(
    catalog: &CatalogSnapshot,
    relation: &RelationEntry,
    rows: &mut RowSet,
) {
    for policy in catalog.model.list_policies_on(&relation.key) {
        let oid = catalog.find_part_oid(&relation.key, PartKind::Policy, &policy.name);
        let refer = |kind: TextKind| kind.of_part(relation.oid, oid);
        let mut roles = list_policy_roles(policy);
        roles.sort_unstable();
        add_row!(rows, {
            schemaname: relation.schema(),
            tablename: relation.name(),
            policyname: &policy.name,
            permissive: if policy.restrictive { "RESTRICTIVE" } else { "PERMISSIVE" },
            roles: roles,
            cmd: policy.operation.to_uppercase(),
            qual: policy.using.is_some().then(|| refer(TextKind::PolicyUsing)),
            with_check: policy.check.is_some().then(|| refer(TextKind::PolicyCheck)),
        });
    }
}

/// Adds a row of `information_schema` for a grant, without its object.
/// The caller names the object with `set_columns!`, which fills in the row that was added last.
pub(super) fn add_grant(catalog: &CatalogSnapshot, (role, privilege): &Grant, rows: &mut RowSet) {
    let role = if role == aerodb_sql::BACKEND_ROLE { "public" } else { role.as_str() };
    // Hide the row from roles that neither are the grantee nor inherit from it.
    rows.subject = RowSubject::Grantee(catalog.find_role_oid(role));
    add_row!(rows, {
        grantee: if role == "public" { "PUBLIC" } else { role },
        privilege_type: privilege.to_uppercase(),
        is_grantable: role == OWNER,
    });
}

/// Fills `information_schema.table_privileges` and `role_table_grants`.
pub(super) fn add_table_grants(
    catalog: &CatalogSnapshot,
    relation: &RelationEntry,
    rows: &mut RowSet,
) {
    if !relation.kind.is_table_or_view() {
        return;
    }
    let mut grants = catalog.list_relation_grants(relation);
    // PostgreSQL omits it too.
    grants.retain(|(_, privilege)| *privilege != "maintain");
    for grant in grants {
        add_grant(catalog, &grant, rows);
        set_columns!(rows, {
            table_schema: relation.schema(),
            table_name: relation.name(),
            with_hierarchy: grant.1 == "select",
        });
    }
}

/// Fills `information_schema.column_privileges` and `role_column_grants`.
pub(super) fn add_column_grants(
    catalog: &CatalogSnapshot,
    relation: &RelationEntry,
    rows: &mut RowSet,
) {
    if !relation.kind.is_table_or_view() {
        return;
    }
    let mut whole = catalog.list_relation_grants(relation);
    whole.retain(|(_, privilege)| COLUMN_PRIVILEGES.contains(privilege));
    for column in catalog.list_columns(relation) {
        for grant in whole.union(&catalog.list_column_grants(relation, Some(&column.name))) {
            add_grant(catalog, grant, rows);
            set_columns!(rows, {
                table_schema: relation.schema(),
                table_name: relation.name(),
                column_name: &column.name,
            });
        }
    }
}
