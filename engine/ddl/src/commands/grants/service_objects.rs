//! Privileges on Supabase's schemas and their built-in tables.

use aerodb_sql::{FullName, SqlResult};

use super::change::PrivilegeChange;
use super::target::GrantTarget;
use crate::commands::reader::DefinitionReader;
use crate::model::grants::{GrantObject, is_inert};
use crate::model::names::{EXTENSIONS_SCHEMA, is_app_schema};
use crate::model::roles::{CLIENT_ROLES, is_built_in, is_internal_role, is_server_role};
use crate::model::{API_ROLES, CHANNEL_OPERATIONS};

impl DefinitionReader {
    /// Removes Supabase's own schemas or their relations from `objects`, and applies the statement
    /// to those that have grants.
    pub(super) fn take_service_objects(
        &mut self,
        objects: &mut Vec<FullName>,
        target: GrantTarget,
        change: &PrivilegeChange,
    ) -> SqlResult<()> {
        let is_service_object = |key: &mut FullName| match target {
            GrantTarget::Schema => !is_app_schema(&key.name),
            _ if target.names_schemas() => {
                !is_app_schema(&key.name) && key.name != EXTENSIONS_SCHEMA
            }
            _ => self.model.is_service_relation(key),
        };
        let taken: Vec<_> = objects.extract_if(.., is_service_object).collect();
        for key in &taken {
            self.review_service_access(key, target, change)?;
            self.review_fixed_privileges(key, target, change)?;
            self.change_service_object(key, target, change)?;
        }
        self.spend(objects.len() / 8)
    }

    fn change_service_object(
        &mut self,
        key: &FullName,
        target: GrantTarget,
        change: &PrivilegeChange,
    ) -> SqlResult<()> {
        if change.roles.iter().all(|role| is_server_role(role)) {
            return Ok(());
        }
        let schema = target.find_schema(key);
        let changes_usage = target == GrantTarget::Schema && change.includes("usage");
        if target.covers_table(key, "realtime", "messages")
            || (changes_usage && schema == "realtime")
        {
            self.change_channel_privileges(target, change)?;
        } else if target.covers_table(key, "storage", "objects") {
            self.change_file_privileges(change);
        } else if changes_usage && schema == "storage" {
            self.change_storage_usage(change)?;
        }
        Ok(())
    }

    /// Changes `USAGE` on the schema `storage`, which `anon` and `authenticated` start with.
    fn change_storage_usage(&mut self, change: &PrivilegeChange) -> SqlResult<()> {
        for role in change.roles.iter().filter(|role| !is_server_role(role)) {
            let storage = GrantObject::schema("storage");
            if matches!(role.as_str(), "anon" | "authenticated") {
                self.model.grants.change_implied(storage, role, &["usage"], change.is_granted);
            } else {
                self.model.grants.change(storage, [(role, "usage")], change.is_granted);
            }
        }
        self.is_stale = true;
        // A custom role reaches files only with a privilege on them, which it can also inherit.
        let keeps_access = |role: &String| {
            let grantees = self.model.list_grantees(role);
            !is_built_in(role)
                && self.model.can_use_storage(role)
                && !grantees.iter().any(|it| CLIENT_ROLES.contains(it))
                && self.model.list_file_grants().iter().any(|(it, _)| grantees.contains(it))
        };
        if !change.is_granted && change.roles.iter().any(keeps_access) {
            let what = "revoking the schema storage from a custom role";
            self.reject_restriction(what, "Revoke its privileges on storage.objects first.")?;
        }
        Ok(())
    }

    /// Applies a statement about `storage.objects`, on which the API's roles start with everything.
    fn change_file_privileges(&mut self, change: &PrivilegeChange) {
        let mut grants = change.list_table_grants();
        grants.retain(|(_, privilege)| !is_inert(privilege));
        // A statement that names only internal roles is skipped, so theirs would not load again.
        grants.retain(|(role, _)| !is_internal_role(role));
        let mut is_ignored = !change.columns.is_empty();
        for (role, privilege) in
            grants.extract_if(.., |(role, _)| API_ROLES.contains(&role.as_str()))
        {
            if role == "public" {
                is_ignored |= !change.is_granted || !self.model.list_file_revocations().is_empty();
            } else {
                self.model.grants.change_implied(
                    GrantObject::Files,
                    &role,
                    &[privilege],
                    change.is_granted,
                );
            }
        }
        self.model.grants.change(GrantObject::Files, grants, change.is_granted);
        if is_ignored {
            let message = "on storage.objects, privileges of public and on columns have no effect";
            self.notify("warning", message.to_owned());
        }
    }

    /// Applies a statement about `realtime.messages` or `USAGE` on its schema.
    fn change_channel_privileges(
        &mut self,
        target: GrantTarget,
        change: &PrivilegeChange,
    ) -> SqlResult<()> {
        if target.covers_tables() {
            let mut grants = change.list_table_grants();
            grants.retain(|(role, operation)| {
                API_ROLES.contains(&role.as_str()) && CHANNEL_OPERATIONS.contains(operation)
            });
            self.model.grants.change(GrantObject::Channels, grants, change.is_granted);
        }
        if !change.is_granted {
            if target == GrantTarget::Schema && CLIENT_ROLES.iter().any(|role| change.names(role)) {
                let alternative = "Revoke the privileges on realtime.messages.";
                self.reject_restriction("REVOKE on the schema realtime", alternative)?;
            }
            return Ok(());
        }
        let is_custom = |role: &String| !is_built_in(role);
        if target.covers_tables()
            && (!change.columns.is_empty() || change.roles.iter().any(is_custom))
        {
            let message = "private channels follow only the privileges of anon, authenticated and \
                           public on the whole table realtime.messages; grant those";
            self.notify("warning", message.to_owned());
        }
        Ok(())
    }
}
