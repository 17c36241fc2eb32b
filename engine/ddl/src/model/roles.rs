//! The roles that exist in every project.

use super::{API_ROLES, DefaultPrivilege};

/// In a generated `REVOKE`, this stands for all roles besides [`API_ROLES`] that have default
/// privileges. PostgreSQL reserves the prefix `pg_`.
pub(crate) const DEFAULT_GRANTEES: &str = "pg_default_grantees";
/// In a dump, this comment marks an `ALTER DEFAULT PRIVILEGES` that only repeats built-in defaults.
/// Restoring it must not open the objects that connections create.
pub(crate) const BUILT_IN_MARK: &str = "/* aerodb: built-in */";
/// The internal role that can read all data.
pub(crate) const READ_ONLY_ROLE: &str = "supabase_read_only_user";
/// The internal roles that inherit the privileges of the roles that are granted to them.
pub(crate) const INHERITING_INTERNAL_ROLES: [&str; 2] = ["dashboard_user", READ_ONLY_ROLE];

/// Whether `role` is one of Supabase's administrative roles, which API requests never use.
pub(crate) fn is_internal_role(role: &str) -> bool {
    role.starts_with("supabase_") || ["postgres", "authenticator", "dashboard_user"].contains(&role)
}

/// Whether the settings of `role` can apply to a PostgreSQL connection.
pub(crate) fn can_be_login(role: &str) -> bool {
    ["postgres", "service_role", "supabase_admin", READ_ONLY_ROLE].contains(&role)
        || !is_built_in(role)
}

/// Whether only servers and administrators use `role`, and never an app's users.
pub(crate) fn is_server_role(role: &str) -> bool {
    role == "service_role" || is_internal_role(role)
}

pub(crate) fn is_built_in(role: &str) -> bool {
    API_ROLES.contains(&role) || is_internal_role(role)
}

/// Whether `default` is one through which clients reach the new objects of every Supabase project.
pub(crate) fn is_built_in_default((schema, role, privilege): &DefaultPrivilege) -> bool {
    matches!(
        (schema.as_str(), role.as_str(), *privilege),
        ("public", "anon" | "authenticated", _) | ("", "public", "execute")
    )
}
