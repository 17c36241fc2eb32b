//! The hint of a `permission denied` error, which names the `GRANT` that is missing.

use super::SqlFunction;
use super::names::{quote_key, quote_name};
use crate::base::FullName;

/// A function as the object of a `GRANT`.
pub fn name_function(function: &SqlFunction) -> String {
    let (schema, name) = function.name();
    let types: Vec<_> = function.inputs().map(|(_, input, _)| input.to_string()).collect();
    format!("FUNCTION {}({})", quote_key(&FullName::new(schema, name)), types.join(", "))
}

/// The `GRANT` statement that gives `role` the `privilege` on `object`, such as `public.notes`.
pub fn render_grant(privilege: &str, object: &str, role: &str) -> String {
    format!("GRANT {} ON {object} TO {};", privilege.to_uppercase(), quote_name(role))
}

/// The hint that suggests `statements`, which [`render_grant`] has written.
pub fn suggest_grants(statements: &[String]) -> String {
    format!("If this role should have access, run: {}", statements.join(" "))
}
