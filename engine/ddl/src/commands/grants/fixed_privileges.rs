//! Reviews statements on the built-in objects whose privileges cannot change.
//!
//! If a statement would change access in a new Supabase project, a `GRANT` gets a warning and a
//! `REVOKE` is refused. Dumps repeat the initial privileges of such a project, which is no change.

use aerodb_engine::sql::AUTH_SERVICE_ROLE;
use aerodb_sql::{FullName, SqlResult};

use super::change::PrivilegeChange;
use super::target::GrantTarget;
use crate::commands::reader::DefinitionReader;
use crate::model::names::is_app_schema;
use crate::model::roles::is_server_role;
use crate::syntax::cursor::StatementCursor;

/// The schemas whose built-in relations Supabase grants to clients.
const GRANTED_SCHEMAS: [&str; 6] =
    ["graphql", "graphql_public", "net", "realtime", "storage", "supabase_functions"];
/// The schemas that clients cannot use.
const PRIVATE_SCHEMAS: [&str; 3] = ["cron", "supabase_migrations", "vault"];
/// The schemas whose objects PostgreSQL grants to `public`.
const SYSTEM_SCHEMAS: [&str; 2] = ["information_schema", "pg_catalog"];

/// Whether the app's SQL can run as `role`, with limited privileges in `schema`.
fn is_limited_role(role: &str, schema: &str) -> bool {
    if role == AUTH_SERVICE_ROLE {
        return schema != "auth";
    }
    !is_server_role(role) && role != "pgbouncer" && !role.starts_with("pgsodium_")
}

/// Whether a `GRANT` would give `role` access that it does not get here.
fn is_grant_ignored(key: &FullName, target: GrantTarget, role: &str) -> bool {
    let schema = target.find_schema(key);
    match target {
        GrantTarget::Schema | GrantTarget::Function | GrantTarget::AllFunctions => {
            PRIVATE_SCHEMAS.contains(&schema)
        }
        _ => role == AUTH_SERVICE_ROLE || !GRANTED_SCHEMAS.contains(&schema),
    }
}

/// Whether a `REVOKE` would take access from `role` that it keeps here.
fn is_revocation_ignored(
    key: &FullName,
    target: GrantTarget,
    role: &str,
    change: &PrivilegeChange,
) -> bool {
    let schema = target.find_schema(key);
    if target.covers_tables() && !change.includes("select") {
        return false;
    }
    if SYSTEM_SCHEMAS.contains(&schema) {
        return role == "public";
    }
    // Supabase grants schemas and tables to each role, and functions to `public`.
    match target {
        GrantTarget::Schema => role != "public" && schema == "auth",
        GrantTarget::AllFunctions => {
            role == "public" && matches!(schema, "auth" | "realtime" | "storage")
        }
        _ => role != "public" && target.covers_table(key, "storage", "buckets"),
    }
}

fn describe_objects(key: &FullName, target: GrantTarget) -> String {
    let schema = target.find_schema(key);
    match target {
        GrantTarget::Schema => format!("the schema {schema}"),
        GrantTarget::AllTables if schema == "storage" => "storage.buckets".to_owned(),
        _ if target.names_schemas() => format!("the built-in objects in {schema}"),
        _ => format!("{schema}.{}", key.name),
    }
}

impl DefinitionReader {
    /// Reviews a statement about `key`, which is a built-in schema or one of its objects.
    pub(super) fn review_fixed_privileges(
        &mut self,
        key: &FullName,
        target: GrantTarget,
        change: &PrivilegeChange,
    ) -> SqlResult<()> {
        if target == GrantTarget::Schema && !change.includes("usage") {
            return Ok(());
        }
        let schema = target.find_schema(key);
        let objects = describe_objects(key, target);
        let mut roles = change.roles.iter().filter(|role| is_limited_role(role, schema));
        if change.is_granted {
            if roles.any(|role| is_grant_ignored(key, target, role)) {
                let message = format!(
                    "no privileges on {objects} were granted; use a security definer function"
                );
                self.notify("warning", message);
            }
        } else if roles.any(|role| is_revocation_ignored(key, target, role, change)) {
            let alternative = "Remove it. The privileges on this built-in object are fixed.";
            self.reject_restriction(&format!("REVOKE on {objects}"), alternative)?;
        }
        Ok(())
    }

    /// Reviews a statement about functions. `cursor` is at the names of its functions or schemas.
    pub(super) fn review_built_in_functions(
        &mut self,
        mut cursor: StatementCursor<'_>,
        target: GrantTarget,
        mut change: PrivilegeChange,
    ) -> SqlResult<()> {
        let mut keys = cursor.read_list(|cursor| {
            let key = cursor.read_key()?;
            if cursor.is_at("(") {
                cursor.take_group()?;
            }
            Ok(key)
        })?;
        keys.retain(|key| !is_app_schema(target.find_schema(key)));
        if keys.is_empty() {
            return Ok(());
        }
        change.read_grantees(&mut cursor, self)?;
        for key in &keys {
            if PRIVATE_SCHEMAS.contains(&target.find_schema(key)) {
                self.review_service_access(key, target, &change)?;
            }
            self.review_fixed_privileges(key, target, &change)?;
        }
        Ok(())
    }

    /// Reviews a `REVOKE` from `service_role`, which keeps its privileges in Supabase's schemas.
    pub(super) fn review_service_access(
        &mut self,
        key: &FullName,
        target: GrantTarget,
        change: &PrivilegeChange,
    ) -> SqlResult<()> {
        if !change.names("service_role") || change.is_granted || self.is_reading_files {
            return Ok(());
        }
        // Supabase grants these to the role. Generated migrations also revoke on internal tables
        // that do not exist here.
        let schema = target.find_schema(key);
        let is_granted_in_supabase = schema == "vault"
            || (schema == "storage" && target == GrantTarget::Schema)
            || ["buckets", "objects"].iter().any(|it| target.covers_table(key, "storage", it));
        if is_granted_in_supabase {
            let what = format!("REVOKE from service_role in the schema {schema}");
            return self.reject_restriction(&what, "Give the server a scoped key or a login role.");
        }
        let message = "service_role keeps its privileges in Supabase's own schemas";
        self.notify("warning", message.to_owned());
        Ok(())
    }
}
