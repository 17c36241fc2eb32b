//! The roles that exist in every project.

use super::API_ROLES;

/// Whether `role` is one of Supabase's administrative roles, which API requests never use.
pub(crate) fn is_internal_role(role: &str) -> bool {
    role.starts_with("supabase_") || ["postgres", "authenticator", "dashboard_user"].contains(&role)
}

/// Whether only servers and administrators use `role`, and never an app's users.
pub(crate) fn is_server_role(role: &str) -> bool {
    role == "service_role" || is_internal_role(role)
}

pub(crate) fn is_built_in(role: &str) -> bool {
    API_ROLES.contains(&role) || is_internal_role(role)
}
