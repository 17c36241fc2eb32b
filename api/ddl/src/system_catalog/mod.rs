//! The content of `pg_catalog` and `information_schema`, for nodes and for the planner.
//!
//! A [`CatalogSnapshot`] describes one version of the definitions. `objects` gives them OIDs and
//! resolves names, `rows` turns them into the rows of the relations in `declarations`, and `scan`
//! and `functions` serve the interpreter. Everything is built at its first use.

mod approximate_text;
pub(crate) mod declarations;
mod exact_text;
mod expressions;
mod feature_level;
pub(crate) mod functions;
mod objects;
mod quoting;
mod row_set;
mod rows;
mod scan;
pub(crate) mod snapshot;
mod source_access;
#[cfg(test)]
mod tests;
mod texts;
mod wire_types;

use aerodb_sql::{CodeFacts, QualifiedName};

pub(crate) use approximate_text::{
    ApproximateText, ApproximateTexts, DEFINITION_COLUMN, ScannedTexts, TextPattern,
};
pub(crate) use feature_level::refuse_catalog_uses;
pub(crate) use functions::prints_definition;
pub(crate) use snapshot::CatalogSnapshot;

use declarations::{INFORMATION_SCHEMA, PG_CATALOG, SystemRelation};

/// The source columns that always have PostgreSQL's text, because it stores them as written.
const VERBATIM_COLUMNS: [&str; 5] =
    ["description", "proconfig", "prosrc", "routine_definition", "tgargs"];

fn find_system_relation(name: &QualifiedName) -> Option<&'static SystemRelation> {
    let relation = declarations::find_declaration(&name.name)?;
    (name.schema.as_deref().unwrap_or(PG_CATALOG) == relation.schema).then_some(relation)
}

/// Whether code reads or writes `storage.buckets`.
pub fn uses_buckets(facts: &CodeFacts) -> bool {
    facts.relations().any(|it| it.schema.as_deref() == Some("storage") && it.name == "buckets")
}

/// Whether a statement of a migration runs in the planner, because it uses a system relation, a
/// function that reads one, or `storage.buckets`. The leader has the same catalog.
pub(crate) fn uses_catalog(facts: &CodeFacts) -> bool {
    let mut relations = facts.relations().filter_map(find_system_relation);
    let reads_definitions = |call: &QualifiedName| {
        call.can_mean(PG_CATALOG, &call.name) && functions::reads_definitions(&call.name)
    };
    relations.any(|it| it.table.is_some() || it.schema == INFORMATION_SCHEMA)
        || facts.calls.iter().any(reads_definitions)
        || uses_buckets(facts)
}

/// A column or function through which code can read text that PostgreSQL prints differently. Only
/// the planner checks the uses of such text.
pub(crate) fn find_printed_source(facts: &CodeFacts) -> Option<&str> {
    let columns = facts.reads.iter().filter_map(find_system_relation).flat_map(|it| &it.columns);
    let mut printed = columns.filter(|it| it.is_source && !VERBATIM_COLUMNS.contains(&it.name));
    let column = printed.find(|it| facts.identifiers.contains(it.name)).map(|it| it.name);
    column.or_else(|| facts.calls.iter().map(|it| &*it.name).find(|it| prints_definition(it)))
}
