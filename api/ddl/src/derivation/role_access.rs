//! What each role of a client holds. Under PostgreSQL's rules, memberships are resolved before the
//! translation, so that each native policy names exactly the roles that it is for.

use std::collections::BTreeSet;

use aerodb_engine::credential::ADMIN;
use aerodb_engine::policy::{ANON, AUTHENTICATED, AUTHENTICATED_ONLY, UNEXPOSED_POLICY};
use aerodb_proto::SqlRole;

use crate::model::DefinitionModel;
use crate::model::plan::ProjectPlan;
use crate::model::roles::is_built_in;
use crate::model::source_schema::{DatabaseSchema, ROW_OPERATIONS, TableGrant};
use crate::translation::is_policy_role;

impl DefinitionModel {
    /// `anon`, `authenticated`, and the custom roles of which `authenticator` is a member.
    fn list_client_roles(&self) -> BTreeSet<&str> {
        let named = self.assumable_roles.iter().flat_map(|role| self.list_grantees(role));
        let custom = named.filter(|role| !is_built_in(role) && *role != ADMIN);
        custom.chain([ANON, AUTHENTICATED]).collect()
    }

    /// The grantees whose privileges and policies apply to `role`.
    pub(crate) fn list_grantees<'m>(&'m self, role: &'m str) -> BTreeSet<&'m str> {
        let (mut grantees, mut pending) = (BTreeSet::from(["public"]), vec![role]);
        while let Some(role) = pending.pop() {
            if grantees.insert(role) && !self.non_inheriting_roles.contains(role) {
                let groups = self.memberships.iter().filter(|(_, member)| member == role);
                pending.extend(groups.map(|(group, _)| group.as_str()));
            }
        }
        grantees
    }

    pub(super) fn describe_roles(&self) -> Vec<SqlRole> {
        let revoked = self.revoked_roles.iter().cloned();
        let mut roles: Vec<_> =
            revoked.map(|name| SqlRole { name, grantees: Vec::new() }).collect();
        if self.postgres_rules {
            let others = self.list_client_roles().into_iter();
            roles.extend(others.filter(|it| !self.revoked_roles.contains(*it)).map(|role| {
                SqlRole {
                    name: role.to_owned(),
                    grantees: self.list_grantees(role).into_iter().map(str::to_owned).collect(),
                }
            }));
        }
        roles
    }
}

/// Gives each role in `schema` the grants and policies that it inherits.
pub(super) fn resolve_roles(model: &DefinitionModel, schema: &mut DatabaseSchema) {
    schema.revoked_roles.clone_from(&model.revoked_roles);
    schema.has_postgres_rules = model.postgres_rules;
    if !model.postgres_rules {
        return;
    }
    let mut grants = std::mem::take(&mut schema.grants);
    grants.extend(list_file_grants(model));
    for role in model.list_client_roles() {
        let is_custom = !is_built_in(role);
        if is_custom && !is_policy_role(role) {
            continue;
        }
        let grantees = model.list_grantees(role);
        let is_held = |roles: &[String]| roles.iter().any(|it| grantees.contains(it.as_str()));
        let mut tables = BTreeSet::new();
        for grant in grants.iter().filter(|grant| is_held(&grant.roles)) {
            let mut own = TableGrant { roles: vec![role.to_owned()], ..grant.clone() };
            let key = (grant.schema.clone(), grant.table.clone().unwrap_or_default());
            if !model.can_use_id_counter(&key, &grantees) {
                own.operations.retain(|operation| *operation != "insert");
                own.columns.retain(|(operation, _)| *operation != "insert");
            }
            schema.grants.push(own);
            tables.insert(key);
        }
        if !is_custom {
            continue;
        }
        schema.user_roles.insert(role.to_owned());
        schema.memberships.extend(grantees.iter().map(|it| ((*it).to_owned(), role.to_owned())));
        let granted = schema.tables.iter_mut();
        let granted = granted.filter(|it| tables.contains(&(it.schema.clone(), it.name.clone())));
        for policy in granted.flat_map(|table| &mut table.policies) {
            if policy.roles.is_empty() {
                policy.roles.push("public".to_owned());
            }
            if is_held(&policy.roles) && policy.roles.iter().all(|it| it != role) {
                policy.roles.push(role.to_owned());
            }
        }
    }
}

fn list_file_grants(model: &DefinitionModel) -> Vec<TableGrant> {
    let fixed = [ANON, AUTHENTICATED].map(|role| (role.to_owned(), ROW_OPERATIONS.to_vec()));
    let own = model.file_grants.iter().map(|(role, operation)| (role.clone(), vec![*operation]));
    let grants = own.chain(fixed).map(|(role, operations)| TableGrant {
        schema: "storage".to_owned(),
        table: Some("objects".to_owned()),
        roles: vec![role],
        operations,
        ..TableGrant::default()
    });
    grants.collect()
}

/// Keeps the policies for `authenticated` from custom roles, which a native policy would include.
pub(super) fn exclude_custom_roles(plan: &mut ProjectPlan) {
    let tables = plan.collections.iter_mut().flat_map(|collection| &mut collection.policies);
    for policy in tables.chain(&mut plan.file_policies) {
        if policy["name"] == UNEXPOSED_POLICY && policy["kind"] == "restrictive" {
            continue;
        }
        for role in policy["roles"].as_array_mut().into_iter().flatten() {
            if *role == AUTHENTICATED {
                *role = AUTHENTICATED_ONLY.into();
            }
        }
    }
}
