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

use std::collections::BTreeSet;

pub(crate) use approximate_text::{
    ApproximateText, ApproximateTexts, DEFINITION_COLUMN, ScannedTexts, TextPattern,
};
pub(crate) use feature_level::refuse_catalog_uses;
pub(crate) use functions::prints_definition;
pub(crate) use snapshot::CatalogSnapshot;

use crate::syntax::tokens::TokenCursor;

/// Whether SQL names `storage.buckets`.
pub(crate) fn names_buckets(tokens: TokenCursor<'_>) -> bool {
    tokens
        .positions()
        .any(|mut at| at.name() == Some("storage") && at.eat(".") && at.name() == Some("buckets"))
}

/// Whether a statement of a migration runs in the planner, because it names a system relation, a
/// function that reads one, or `storage.buckets`. The leader has the same catalog.
pub(crate) fn uses_catalog(tokens: TokenCursor<'_>) -> bool {
    let is_relation = |name: &str| {
        name == "information_schema"
            || (name.starts_with("pg_")
                && declarations::find_declaration(name).is_some_and(|it| it.table.is_some()))
    };
    tokens.0.iter().filter_map(|token| token.name()).any(is_relation)
        || tokens.calls().any(|call| functions::reads_definitions(&call.name))
        || names_buckets(tokens)
}

/// Whether SQL may read text that PostgreSQL prints differently. Only the planner checks its uses.
pub(crate) fn may_read_source(tokens: TokenCursor<'_>) -> bool {
    let names: BTreeSet<_> = tokens.0.iter().filter_map(|token| token.name()).collect();
    let relations = names.iter().filter_map(|name| declarations::find_declaration(name));
    relations.flat_map(|it| &it.columns).any(|it| it.is_source && names.contains(it.name))
        || names.iter().any(|name| prints_definition(name))
}
