//! Converts the custom roles of users. Under the former rules, any such role:
//!
//! - had the privileges and the restrictive policies of `authenticated`;
//! - also had its permissive policies, unless some policy named the role;
//! - could use a table privilege of its own only through a policy that named it.

use std::collections::BTreeSet;

use super::AccessConversion;
use crate::model::DefinitionModel;
use crate::model::grants::{Grant, GrantObject, GrantSet};
use crate::model::roles::{AUTHENTICATOR, Role};
use crate::model::table_parts::PolicyStatement;
use crate::syntax::signatures::find_signature;
use crate::translation::policies::{is_user_role, list_user_roles};

/// Starts the name of the role that holds another role's dormant grants. Granting the holder to
/// that role puts them in force.
pub(crate) const DORMANT_ROLE_PREFIX: &str = "dormant_";

const AUTHENTICATED: &str = "authenticated";

impl DefinitionModel {
    /// Whether connections or functions act with the privileges of `role`. Those never included the
    /// privileges of `authenticated`.
    fn is_used_by_backend(&self, role: &str) -> bool {
        let owners = self.functions.iter().filter_map(|function| function.owner.as_deref());
        let owners = owners.chain(self.list_owners().into_iter().map(|(_, owner)| owner));
        let logins = self.roles.select(Role::is_for_logins).map(String::as_str);
        owners.chain(logins).any(|name| self.roles.list_all_groups(name).contains(role))
    }
}

impl AccessConversion<'_> {
    pub(super) fn convert_client_roles(&mut self, user_roles: &BTreeSet<String>) {
        let policies = self.model.tables().values().flat_map(|table| &table.policies);
        let named = list_user_roles(policies.chain(&self.model.file_policies));
        let mut roles = user_roles.clone();
        roles.extend(self.model.roles.list_assumable().map(str::to_owned));
        for role in roles.iter().filter(|role| is_user_role(role)) {
            let is_kept = self.cluster.map(|_| user_roles.contains(role));
            if self.model.is_used_by_backend(role) {
                // Either its users or its backend would gain privileges, so the users lose theirs.
                if is_kept != Some(true) {
                    self.model.roles.change_membership(role, AUTHENTICATOR, false);
                }
            } else if is_kept != Some(false) {
                self.model.roles.edit(role, |role| role.is_created = true);
                self.model.roles.change_membership(role, AUTHENTICATOR, true);
                self.set_dormant_grants_aside(role);
                if named.contains(role) {
                    self.copy_user_access(role);
                } else {
                    self.inherit_user_access(role);
                }
            }
        }
    }

    /// Makes `role` a member of `authenticated`.
    fn inherit_user_access(&mut self, role: &str) {
        let is_member = |role: &Role| role.inherits && role.groups.contains(AUTHENTICATED);
        if self.cluster.is_none_or(|cluster| is_member(cluster.roles.get(role))) {
            self.model.roles.change_membership(AUTHENTICATED, role, true);
            self.model.roles.edit(role, |role| role.inherits = true);
        }
    }

    /// Gives `role` the privileges and the restrictive policies of `authenticated`. A membership
    /// would also give it the permissive ones.
    fn copy_user_access(&mut self, role: &str) {
        let cluster = self.cluster;
        let model = &mut *self.model;
        if cluster.is_none_or(|it| !it.roles.get(role).groups.contains(AUTHENTICATED)) {
            model.roles.change_membership(AUTHENTICATED, role, false);
        }
        let mut shared = GrantSet::EMPTY;
        for (schema, holder) in model.grants.list_usage() {
            shared.grant(GrantObject::schema(schema), [(holder, "usage")]);
        }
        if model.can_use_storage(AUTHENTICATED) {
            shared.grant(GrantObject::Files, model.list_file_grants());
        }
        let copied = list_copies(&shared, role, cluster.map(|it| Some(&it.grants)));
        add_grants(&mut model.grants, copied);
        extend_restrictions(&mut model.file_policies, role);

        for (key, table) in model.objects.tables_mut().into_iter() {
            let in_force = cluster.map(|it| it.tables().get(key).map(|it| &it.grants));
            let copied = list_copies(&table.grants, role, in_force);
            add_grants(&mut table.grants, copied);
            extend_restrictions(&mut table.policies, role);
        }
        for (key, view) in model.objects.views_mut().into_iter() {
            let in_force = cluster.map(|it| it.views().get(key).map(|it| &it.grants));
            let copied = list_copies(&view.grants, role, in_force);
            add_grants(&mut view.grants, copied);
        }
        for (key, sequence) in model.objects.sequences_mut().into_iter() {
            let in_force = cluster.map(|it| it.sequences().get(key).map(|it| &it.grants));
            let copied = list_copies(&sequence.grants, role, in_force);
            add_grants(&mut sequence.grants, copied);
        }
        for function in model.functions.iter_mut() {
            let signature = find_signature(&function.source);
            let in_force = cluster.map(|cluster| {
                cluster
                    .functions
                    .iter()
                    .find(|it| find_signature(&it.source) == signature)
                    .map(|it| &it.grants)
            });
            let copied = list_copies(&function.grants, role, in_force);
            add_grants(&mut function.grants, copied);
        }
    }

    /// Moves the table privileges that `role` could not use to a role without members.
    fn set_dormant_grants_aside(&mut self, role: &str) {
        let holder = format!("{DORMANT_ROLE_PREFIX}{role}");
        let keys: Vec<_> = self.model.tables().keys().cloned().collect();
        for key in keys {
            let table = self.model.tables().expect(&key);
            let is_dormant = |grant: &&Grant| {
                let is_held = |grants: &GrantSet, role: &str| {
                    let objects = [GrantObject::Itself, grant.object.clone()];
                    objects.into_iter().any(|object| grants.has(object, role, grant.privilege))
                };
                let has_policy = table.policies.iter().any(|policy| {
                    !policy.restrictive
                        && ["all", grant.privilege].contains(&policy.operation.as_str())
                        && policy.roles.contains(&grant.role)
                });
                let is_usable = (table.has_row_security && has_policy)
                    || is_held(&table.grants, AUTHENTICATED)
                    || is_held(&table.grants, "public");
                grant.role == role
                    && !is_usable
                    && self.cluster.is_none_or(|cluster| {
                        cluster.tables().get(&key).is_some_and(|it| is_held(&it.grants, &holder))
                    })
            };
            let dormant: Vec<_> = table.grants.iter().filter(is_dormant).cloned().collect();
            if !dormant.is_empty()
                && let Some(table) = self.model.objects.tables_mut().get_mut(&key)
            {
                table.grants.remove_if(|grant| dormant.contains(grant));
                let moved = dormant.into_iter().map(|it| Grant { role: holder.clone(), ..it });
                add_grants(&mut table.grants, moved.collect());
                self.model.roles.edit(&holder, |role| role.is_created = true);
            }
        }
    }
}

/// The grants that give `role` what `authenticated` has in `grants`. For project files, `in_force`
/// has the cluster's grants on the same object, if that exists, and limits the result.
fn list_copies(grants: &GrantSet, role: &str, in_force: Option<Option<&GrantSet>>) -> Vec<Grant> {
    let originals = grants.iter().filter(|grant| grant.role == AUTHENTICATED);
    let copies = originals.map(|grant| Grant { role: role.to_owned(), ..grant.clone() });
    let is_in_force = |copy: &Grant| {
        let has_copy = |set: &GrantSet| set.has(copy.object.clone(), role, copy.privilege);
        in_force.is_none_or(|set| set.is_some_and(has_copy))
    };
    copies.filter(is_in_force).collect()
}

fn add_grants(grants: &mut GrantSet, added: Vec<Grant>) {
    for Grant { object, role, privilege } in added {
        grants.grant(object, [(role, privilege)]);
    }
}

/// Applies the restrictive policies for `authenticated` to `role` too.
fn extend_restrictions(policies: &mut [PolicyStatement], role: &str) {
    for policy in policies.iter_mut().filter(|policy| policy.restrictive) {
        let names = |name: &str| policy.roles.iter().any(|it| it == name);
        if names(AUTHENTICATED) && !names(role) {
            policy.roles.push(role.to_owned());
        }
    }
}
