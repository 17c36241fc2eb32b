//! Finds the collections that a policy's SQL predicate can read, and whether it reads the clock.
//!
//! The analysis is textual and conservative. Without `EXECUTE`, SQL can reach only objects whose
//! names occur in its source, so every such occurrence counts as a dependency.

use std::collections::BTreeSet;

use crate::catalog::Catalog;

/// The functions and literals whose values depend on the clock.
const TIME_WORDS: [&str; 13] = [
    "now",
    "today",
    "tomorrow",
    "yesterday",
    "age",
    "current_date",
    "current_time",
    "current_timestamp",
    "localtime",
    "localtimestamp",
    "clock_timestamp",
    "statement_timestamp",
    "transaction_timestamp",
];

/// Everything that can change the result of a predicate for the same caller and document.
#[derive(Default)]
pub(crate) struct PredicateInputs {
    /// The IDs of collections.
    pub(crate) collections: BTreeSet<u32>,
    pub(crate) reads_time: bool,
}

/// Whether `name` can occur as a whole word in `source`, which is in lower case.
fn mentions(source: &str, name: &str) -> bool {
    let name = name.to_lowercase();
    let is_word = |letter: char| letter.is_alphanumeric() || letter == '_';
    // The source escapes quotes by doubling them, so such a name may not occur literally.
    name.contains(['"', '\''])
        || source.match_indices(&name).any(|(at, _)| {
            !source[..at].ends_with(is_word) && !source[at + name.len()..].starts_with(is_word)
        })
}

impl PredicateInputs {
    /// The inputs of `predicate`, including those of every function, view, table and policy that it
    /// mentions, transitively.
    pub(crate) fn of(catalog: &Catalog, predicate: &str) -> Self {
        let schema = catalog.sql();
        let mut inputs = Self::default();
        let functions = schema.catalog().functions().map(|it| (it.name().1, it.source()));
        let mut definitions: Vec<(&str, &str)> = functions.collect();
        let views = catalog.sql_definitions().into_iter().flat_map(|all| &all.views);
        definitions.extend(views.map(|view| (view.name.as_str(), view.query.as_str())));
        // The SQL that is still to be searched for names. Each definition is queued at most once.
        let mut pending = vec![predicate.to_lowercase()];
        while let Some(source) = pending.pop() {
            // A dynamic statement can compute any name.
            let is_dynamic = mentions(&source, "execute");
            inputs.reads_time |= is_dynamic;
            inputs.reads_time |= TIME_WORDS.iter().any(|word| mentions(&source, word));
            let named = definitions.extract_if(.., |(name, _)| mentions(&source, name));
            pending.extend(named.map(|(_, definition)| definition.to_lowercase()));
            for table in schema.tables() {
                // SQL uses the table's name, but a `$from` lookup that was rewritten as a predicate
                // uses the collection's name.
                let names = [&table.table.definition.name, &table.collection];
                // A view of a system collection can have an ID of its own.
                let stored_in = catalog.get(&table.collection).map_or(table.id(), |it| it.id);
                let is_named = is_dynamic || names.iter().any(|name| mentions(&source, name));
                if !is_named || !inputs.collections.insert(stored_in) {
                    continue;
                }
                // Reading the table evaluates its policies, so their inputs count too.
                let Some(policies) = catalog.policies(table.id()) else { continue };
                for policy in &policies.all {
                    let filter = String::from_utf8_lossy(&policy.definition.using);
                    inputs.reads_time |= filter.contains("$now");
                    let predicates = super::list_predicates(&policy.using).into_iter();
                    pending.extend(predicates.map(str::to_lowercase));
                }
                let lookup_collections =
                    policies.lookup_collections().filter_map(|name| catalog.get(name));
                let lookup_collections =
                    lookup_collections.filter_map(|collection| schema.table(collection.id));
                pending.extend(
                    lookup_collections.map(|table| table.table.definition.name.to_lowercase()),
                );
            }
        }
        inputs
    }
}
