//! Serves SQL's text and vector searches from the search indexes.

use aerodb_proto::Collection;
use aerodb_sql::base::sqlstate;
use aerodb_sql::{ScanSearch, SearchKind, SqlError, SqlResult};

use super::{ListQuery, StateView};
use crate::document::filter::{Filter, find_interim_language};
use crate::document::index::SearchIndex;
use crate::document::json::{FieldPath, Value};
use crate::document::order::{DISTANCE, SortOrder};

/// A collection of at most this many documents is scanned instead of using its vector index. That
/// is about as fast, and exact.
const SCANNED_VECTORS_MAX: u64 = 200;

impl StateView {
    /// Whether an index on `field` finds all rows that `search` asks for.
    pub(super) fn has_search_index(
        &self,
        collection: &Collection,
        field: &str,
        search: &ScanSearch<'_>,
    ) -> bool {
        let is_field = |path: &FieldPath| matches!(path.segments(), [only] if only.name() == field);
        let is_worthwhile = || {
            collection.full_scans_forbidden
                || self.counts(collection).is_ok_and(|it| it.documents > SCANNED_VECTORS_MAX)
        };
        if collection.is_partitioned() {
            return false;
        }
        let indexes = self.catalog.indexes(collection.id).iter();
        let mut indexes = indexes.filter(|it| it.serves(self.revision()) && it.filter.is_none());
        indexes.any(|index| match (&index.search, &search.kind) {
            (Some(SearchIndex::Text(indexed)), SearchKind::Text(text_search)) => {
                indexed.paths().any(is_field) && indexed.analysis == *text_search.analysis()
            }
            (Some(SearchIndex::Vector(indexed)), SearchKind::Nearest { distance, vector }) => {
                is_field(&indexed.path)
                    && indexed.dimensions == vector.len()
                    && indexed.distance.name() == *distance
                    && is_worthwhile()
            }
            _ => false,
        })
    }
}

/// Whether `search` scans `field` in place of an index that an upgrade has not yet built.
pub(super) fn is_interim_search(
    collection: &Collection,
    field: &str,
    search: &ScanSearch<'_>,
) -> bool {
    let SearchKind::Text(text) = &search.kind else { return false };
    find_interim_language(collection, field, text) == Some(text.analysis().language())
}

fn build_object<const N: usize>(members: [(&str, Value); N]) -> Value {
    Value::Object(members.into_iter().map(|(name, value)| (name.to_owned(), value)).collect())
}

fn reject_search(cause: impl ToString) -> SqlError {
    SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, cause.to_string())
}

/// Restricts `query` to what `search` finds in `field`, and orders vectors by their distance.
pub(super) fn add_search(
    query: &mut ListQuery,
    field: &str,
    search: &ScanSearch<'_>,
) -> SqlResult<()> {
    let mut filter = match &search.kind {
        SearchKind::Text(text) => {
            Filter::of_search(FieldPath::parse(field).map_err(reject_search)?, text.clone())
        }
        SearchKind::Nearest { distance, vector } => {
            query.order = SortOrder::parse(DISTANCE).map_err(reject_search)?;
            let numbers = vector.iter().map(|number| Value::Float(f64::from(*number)));
            let operand = build_object([
                ("vector", Value::Array(numbers.collect())),
                ("distance", Value::from(*distance)),
            ]);
            let test = build_object([("$near", operand)]);
            Filter::parse(&build_object([(field, test)])).map_err(reject_search)?
        }
    };
    filter.conditions.extend(query.filter.take().into_iter().flat_map(|it| it.conditions));
    query.filter = Some(filter);
    Ok(())
}
