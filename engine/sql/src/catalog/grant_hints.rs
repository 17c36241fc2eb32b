//! The hint of a `permission denied` error, which names the `GRANT` that is missing.

use super::names::quote_name;

/// The `GRANT` statement that gives `role` the `privilege` on `object`, such as `public.notes`.
pub fn render_grant(privilege: &str, object: &str, role: &str) -> String {
    format!("GRANT {} ON {object} TO {};", privilege.to_uppercase(), quote_name(role))
}

/// The hint that suggests `statements`, which [`render_grant`] has written.
pub fn suggest_grants(statements: &[String]) -> String {
    format!("If this role should have access, run: {}", statements.join(" "))
}
