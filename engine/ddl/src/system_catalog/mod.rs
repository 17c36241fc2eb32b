//! The content of `pg_catalog` and `information_schema`, for nodes and for the planner.
//!
//! A [`CatalogSnapshot`] describes one version of the definitions. `objects` gives them OIDs and
//! resolves names, `rows` turns them into the rows of the relations in `declarations`, and `scan`
//! and `functions` serve the interpreter. Everything is built at its first use. `printing` produces
//! the text of a definition each time that a query uses it.

pub(crate) mod declarations;
pub(crate) mod functions;
mod live_columns;
mod objects;
mod printing;
mod quoting;
mod row_set;
mod rows;
mod scan;
pub(crate) mod snapshot;
mod source_access;
#[cfg(test)]
mod tests;
mod wire_types;

use aerodb_sql::{CodeFacts, QualifiedName};

pub(crate) use snapshot::CatalogSnapshot;

use declarations::{INFORMATION_SCHEMA, PG_CATALOG, SystemRelation};

fn find_system_relation(name: &QualifiedName) -> Option<&'static SystemRelation> {
    let relation = declarations::find_declaration(&name.name)?;
    (name.schema.as_deref().unwrap_or(PG_CATALOG) == relation.schema).then_some(relation)
}

/// Whether `name` is a system relation that queries can read.
pub(crate) fn is_supported_relation(name: &QualifiedName) -> bool {
    find_system_relation(name).is_some_and(|relation| relation.table.is_some())
}

/// Whether code reads or writes `storage.buckets`.
pub fn uses_buckets(facts: &CodeFacts) -> bool {
    facts.relations().any(|it| it.schema.as_deref() == Some("storage") && it.name == "buckets")
}

/// Whether code uses a system relation, a function that reads one, or `storage.buckets`. A
/// migration runs such a statement during planning.
pub(crate) fn uses_catalog(facts: &CodeFacts) -> bool {
    let mut relations = facts.relations().filter_map(find_system_relation);
    let reads_definitions = |call: &QualifiedName| {
        call.can_mean(PG_CATALOG, &call.name) && functions::reads_definitions(&call.name)
    };

    // A relation has no `table` if AeroDB knows its name but does not support it.
    relations.any(|it| it.table.is_some() || it.schema == INFORMATION_SCHEMA)
        || facts.calls.iter().any(reads_definitions)
        || uses_buckets(facts)
}

/// Whether code names a column or calls a function whose value is a printed definition.
pub(crate) fn uses_printed_text(facts: &CodeFacts) -> bool {
    let mut columns = declarations::list_declarations().flat_map(|relation| &relation.columns);
    columns.any(|column| column.is_printed && facts.identifiers.contains(column.name))
        || facts.calls.iter().any(|call| functions::prints_definition(&call.name))
}
