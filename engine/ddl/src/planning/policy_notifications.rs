//! Warns of read policies that call `pg_notify`, because some reads run outside any transaction.
//! Refusing them would break existing apps.

use aerodb_sql::CodeFacts;

use crate::derivation::CatalogDerivation;
use crate::model::table_parts::PolicyStatement;

fn notifies_in_reads(policy: &PolicyStatement, new: &CatalogDerivation) -> bool {
    let Some(condition) = &policy.using else { return false };
    if !matches!(policy.operation.as_str(), "all" | "select") {
        return false;
    }
    let mut facts = CodeFacts::of_expression(condition);
    new.compiled.catalog().add_called_code(&mut facts);
    facts.calls.iter().any(|call| call.name == "pg_notify")
}

/// Returns a warning for each such policy of files, and for each one of a table that `old` lacks.
pub(super) fn list_notification_warnings(
    old: &CatalogDerivation,
    new: &CatalogDerivation,
) -> Vec<String> {
    let mut warnings = Vec::new();
    let mut review = |policy: &PolicyStatement, reads: &str| {
        if notifies_in_reads(policy, new) {
            let name = &policy.name;
            warnings
                .push(format!("policy \"{name}\" calls pg_notify, which sends nothing {reads}"));
        }
    };
    for policy in &new.model.file_policies {
        review(policy, "for the source of a copy");
    }
    for (key, table) in new.model.tables.iter().filter(|(_, table)| table.origin.is_some()) {
        let known = old.model.tables.get(key).map(|it| it.policies.as_slice()).unwrap_or_default();
        for policy in &table.policies {
            if !known.iter().any(|it| it.using == policy.using) {
                review(policy, "in native reads or for changes that are hidden from realtime");
            }
        }
    }
    warnings
}
