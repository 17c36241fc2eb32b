//! Warns of policies that call `pg_notify`. Their notifications are not sent, because policies also
//! run outside transactions, as for realtime. Refusing them would break existing apps.

use std::collections::BTreeSet;

use aerodb_sql::{CodeFacts, SqlCatalog};

use crate::derivation::CatalogDerivation;

fn calls_any(facts: &CodeFacts, names: &BTreeSet<&str>) -> bool {
    facts.calls.iter().any(|call| names.contains(call.name.as_str()))
}

/// The names of `pg_notify` and of the functions through which a policy can reach it.
fn list_notifying_functions(catalog: &SqlCatalog) -> BTreeSet<&str> {
    let mut names = BTreeSet::from(["pg_notify"]);
    // Add the callers of the known functions until a pass finds no more.
    let mut known_count = 0;
    while known_count < names.len() {
        known_count = names.len();
        for function in catalog.functions().filter(|function| !function.is_trigger()) {
            if calls_any(function.facts(), &names) {
                let (_, name) = function.name();
                names.insert(name);
            }
        }
    }
    names
}

/// Returns a warning for each policy in `new` that can call `pg_notify`. To avoid repeating
/// warnings, unchanged tables are checked only if the notifying functions differ from `old`.
/// The policies of `storage.objects` (`file_policies`) are always checked.
pub(super) fn list_notification_warnings(
    old: &CatalogDerivation,
    new: &CatalogDerivation,
) -> Vec<String> {
    let names = list_notifying_functions(new.compiled.catalog());
    let has_wrappers = names.iter().any(|name| *name != "pg_notify");
    let have_wrappers_changed =
        has_wrappers && names != list_notifying_functions(old.compiled.catalog());
    let notifies = |condition: &String| {
        // Searching the text first avoids parsing most conditions.
        let lowercase = condition.to_lowercase();
        names.iter().any(|name| lowercase.contains(&name.to_lowercase()))
            && calls_any(&CodeFacts::of_expression(condition), &names)
    };
    let tables = new.model.tables.values().filter(|table| {
        // `origin` is the statement that last changed the table, among those being planned.
        let has_changed = table.origin.is_some();
        has_changed || have_wrappers_changed
    });
    let mut warnings = Vec::new();
    for policy in tables.flat_map(|table| &table.policies).chain(&new.model.file_policies) {
        if policy.using.iter().chain(&policy.check).any(notifies) {
            warnings.push(format!(
                "policy \"{}\" calls pg_notify, which sends nothing from a policy: use a trigger",
                policy.name
            ));
        }
    }
    warnings
}
