//! Predicts which non-empty tables a migration file would block for writers if it ran as one
//! transaction.

use std::collections::BTreeSet;

use aerodb_ddl::CollectionSet;
use aerodb_ddl::{CollectionChange, MigrationSteps, StoredCatalog};
use aerodb_engine::StateView;
use aerodb_engine::sql::interpreter::{CodeFacts, CodeFeature};

use super::online_request::NO_TRANSACTION;
use super::planning::{can_mean_table, name_table, read_facts};
use crate::catalog::migration_records::MigrationPlan;
use crate::catalog::stored;

/// The collections that `change` locks: its own, and the targets of its new foreign keys.
pub(super) fn list_locked(change: &CollectionChange) -> Vec<String> {
    let known = change.before.as_ref().map(|it| it.references.as_slice()).unwrap_or_default();
    let references = change.after.iter().flat_map(|it| &it.references);
    let targets = references.filter(|it| !known.contains(it)).map(|it| it.collection.clone());
    targets.chain([change.stored_name().to_owned()]).collect()
}

/// Lists the collections in which `script` can write an unbounded number of rows, also through the
/// code that it calls and through foreign keys. `catalog` is the catalog after the script.
pub(super) fn list_bulk_writes(
    view: &StateView,
    catalog: &StoredCatalog,
    script: &MigrationSteps,
) -> BTreeSet<String> {
    let mut facts = CodeFacts::default();
    script.steps.iter().for_each(|step| facts.merge(&read_facts(&step.action)));
    if facts.writes.is_empty() && facts.calls.is_empty() {
        return BTreeSet::new();
    }
    stored::compile_catalog(catalog, view).catalog().add_reachable_code(&mut facts);
    let deletes = facts.has(CodeFeature::Deletion);
    // The script only inserts rows that it lists literally, so their number is bounded.
    if !deletes && !facts.has(CodeFeature::InsertedQuery) && facts.assigned_columns.is_empty() {
        return BTreeSet::new();
    }
    let mut written = BTreeSet::new();
    // Deletions can cascade along foreign keys, so repeat until no more tables are added.
    loop {
        let known = written.len();
        for found in catalog.collections.iter() {
            let table = name_table(found);
            let is_child = view.collection(&found.name).is_some_and(|collection| {
                let mut references =
                    collection.indexes.iter().filter_map(|it| it.reference.as_ref());
                references.any(|it| written.contains(&it.collection))
            });
            if (deletes && is_child) || facts.writes.iter().any(|it| can_mean_table(it, &table)) {
                written.insert(found.name.clone());
            }
        }
        if known == written.len() {
            return written;
        }
    }
}

/// Returns a message that says which of the `populated` collections `plan` blocks and how to avoid
/// that, or `None` if it blocks none.
pub(super) fn describe_waits(
    view: &StateView,
    catalog: &StoredCatalog,
    populated: &CollectionSet,
    plan: &MigrationPlan,
) -> Option<String> {
    let locked = &plan.altered | &plan.script.locked_collections;
    let written = &list_bulk_writes(view, catalog, &plan.script) - &locked;
    let mut clauses = Vec::new();
    for (tables, condition) in [(locked, "until it commits"), (written, "if it writes many rows")] {
        let names: Vec<_> =
            tables.iter().map(String::as_str).filter(|it| populated.contains(it)).collect();
        if !names.is_empty() {
            clauses.push(format!("writers of {} wait {condition}", names.join(", ")));
        }
    }
    if clauses.is_empty() {
        return None;
    }
    Some(format!(
        "{}. To avoid that, add the line `{NO_TRANSACTION}`, which runs the file in steps",
        clauses.join(", and ")
    ))
}
