//! Privileges on Supabase's schemas and their built-in tables.

use aerodb_sql::SqlResult;

use super::change::PrivilegeChange;
use crate::commands::reader::DefinitionReader;
use crate::model::names::{EXTENSIONS_SCHEMA, is_app_schema};
use crate::model::roles::{is_built_in, is_internal_role, is_server_role};
use crate::model::{API_ROLES, CHANNEL_OPERATIONS, is_key};
use crate::syntax::names::ObjectKey;

impl DefinitionReader {
    /// Removes Supabase's own schemas or their tables from `objects`. Except on
    /// `realtime.messages` and `storage.objects`, callers have no privileges there.
    pub(super) fn skip_service_objects(
        &mut self,
        objects: &mut Vec<ObjectKey>,
        kind: &str,
        change: &PrivilegeChange,
    ) -> SqlResult<()> {
        let are_schemas = kind.ends_with("schema");
        let names_callers = change.roles.iter().any(|role| !is_server_role(role));
        let is_skipped = |key: &mut ObjectKey| match kind {
            "schema" => !is_app_schema(&key.1),
            _ if are_schemas => !is_app_schema(&key.1) && key.1 != EXTENSIONS_SCHEMA,
            _ => self.model.is_service_relation(key),
        };
        let skipped: Vec<_> = objects.extract_if(.., is_skipped).collect();
        let names_service = change.roles.iter().any(|role| role == "service_role");
        if names_service && !change.is_granted && !skipped.is_empty() && !self.is_reading_files {
            let message = "service_role keeps its privileges in Supabase's own schemas";
            self.notify("warning", message.to_owned());
        }
        for key in skipped.iter().filter(|_| names_callers) {
            if is_key(key, "realtime", "messages") || (are_schemas && key.1 == "realtime") {
                self.change_channel_privileges(kind, change);
                continue;
            }
            let is_files = is_key(key, "storage", "objects") || are_schemas && key.1 == "storage";
            if is_files && kind.contains("table") {
                self.change_file_privileges(change);
            } else if is_files && kind == "schema" && change.includes("usage") {
                self.change_storage_usage(change);
            } else if !is_files && change.is_granted && !are_schemas {
                let message = format!(
                    "no privileges on {}.{} were granted; read it in a security definer function",
                    key.0, key.1
                );
                self.notify("warning", message);
            }
        }
        self.spend(objects.len() / 8)
    }

    /// Changes `USAGE` on the schema `storage`, which `anon` and `authenticated` start with.
    fn change_storage_usage(&mut self, change: &PrivilegeChange) {
        for role in change.roles.iter().filter(|role| !is_server_role(role)) {
            if matches!(role.as_str(), "anon" | "authenticated") {
                let revocation = (role.clone(), "usage");
                if change.is_granted {
                    self.model.file_revocations.remove(&revocation);
                } else {
                    self.model.file_revocations.insert(revocation);
                }
            } else if !self.is_below_level_10 {
                change.apply(&mut self.model.schema_usage, [("storage".to_owned(), role.clone())]);
            }
        }
        let keeps_access = |role: &String| !is_built_in(role) && self.model.can_use_storage(role);
        if !change.is_granted && change.roles.iter().any(keeps_access) {
            let message = "custom roles can still use the schema storage; revoke their privileges \
                           on storage.objects";
            self.notify("warning", message.to_owned());
        }
    }

    /// Applies a statement about `storage.objects`, on which the API's roles start with everything.
    fn change_file_privileges(&mut self, change: &PrivilegeChange) {
        let mut grants = change.list_table_grants();
        // A statement that names only internal roles is skipped, so theirs would not load again.
        grants.retain(|(role, _)| !is_internal_role(role));
        let mut is_ignored = !change.columns.is_empty();
        for grant in grants.extract_if(.., |(role, _)| API_ROLES.contains(&role.as_str())) {
            if grant.0 == "public" {
                is_ignored |= !change.is_granted || !self.model.file_revocations.is_empty();
            } else if change.is_granted {
                self.model.file_revocations.remove(&grant);
            } else {
                self.model.file_revocations.insert(grant);
            }
        }
        change.apply(&mut self.model.file_grants, grants);
        if is_ignored {
            let message = "on storage.objects, privileges of public and on columns have no effect";
            self.notify("warning", message.to_owned());
        }
    }

    /// Applies a statement about `realtime.messages` or its schema.
    fn change_channel_privileges(&mut self, kind: &str, change: &PrivilegeChange) {
        if matches!(kind, "table" | "all tables in schema") {
            let mut grants = change.list_table_grants();
            grants.retain(|(role, operation)| {
                API_ROLES.contains(&role.as_str()) && CHANNEL_OPERATIONS.contains(operation)
            });
            change.apply(&mut self.model.channel_grants, grants);
        }
        let is_ignored = if change.is_granted {
            let is_custom = |role: &String| !is_built_in(role);
            kind == "table" && (!change.columns.is_empty() || change.roles.iter().any(is_custom))
        } else {
            kind == "schema" && change.includes("usage")
        };
        if is_ignored {
            let message = "private channels follow only the privileges of anon, authenticated and \
                           public on the whole table realtime.messages; grant or revoke those";
            self.notify("warning", message.to_owned());
        }
    }
}
