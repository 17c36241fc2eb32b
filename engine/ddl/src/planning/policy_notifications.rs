//! Warns of file policies that call `pg_notify` for reads, which the storage API runs outside any
//! transaction. Refusing them would break existing apps.

use aerodb_sql::CodeFacts;

use crate::derivation::CatalogDerivation;

/// Returns a warning for each such policy.
pub(super) fn list_notification_warnings(new: &CatalogDerivation) -> Vec<String> {
    let mut warnings = Vec::new();
    for policy in &new.model.file_policies {
        let Some(condition) = &policy.using else { continue };
        let mut facts = CodeFacts::of_expression(condition);
        new.compiled.catalog().add_called_code(&mut facts);
        if facts.calls.iter().any(|call| call.name == "pg_notify") {
            warnings.push(format!(
                "policy \"{}\" calls pg_notify, which sends nothing when the storage API reads",
                policy.name
            ));
        }
    }
    warnings
}
