//! Answers the query planner's questions about an index scan: which conditions it enforces, which
//! columns it can return without reading documents, and whether it makes another scan redundant.
//!
//! The main inputs are these fields of [`IndexScan`]:
//!
//! - `bounded`: the number of leading index fields that the filter restricts.
//! - `roles.members`: some documents have several entries, one for each array element.
//! - `roles.unsortable`: some documents have no usable sort key.

use super::scan::covers;
use super::{IndexScan, IndexedField};
use crate::document::filter::Filter;
use crate::document::json::FieldPath;

impl IndexScan {
    /// Whether the scan's bounds or the condition of a partial index exclude any documents.
    pub(crate) fn is_narrowed(&self) -> bool {
        self.bounded > 0 || self.index.filter.is_some()
    }

    /// Whether a condition on `path` can narrow the scan.
    pub(crate) fn is_narrowed_by(&self, path: &FieldPath) -> bool {
        let mut bounded = self.index.fields.iter().take(self.bounded);
        let mut is_used = self.search.is_some() || bounded.any(|it| it.path.is_same_field(path));
        if let Some(filter) = &self.index.filter {
            filter.each_path(&mut |filtered| is_used |= filtered.is_same_field(path));
        }
        is_used
    }

    /// Whether the scan finds at most one document, because it looks up a full key of a unique
    /// index. A key with a null does not qualify if nulls can repeat.
    pub(crate) fn is_unique_lookup(&self) -> bool {
        self.index.definition.unique
            && self.equal_fields == self.index.fields.len()
            && self.index.claims(&self.prefix)
    }

    /// Whether this scan is at least as good as `other` for the same query, regardless of the data.
    /// It must restrict the same fields or more, provide as much of the sort order, and need no
    /// additional filtering or document reads.
    pub(crate) fn dominates(&self, other: &Self) -> bool {
        let is_plain = |scan: &Self| scan.search.is_none() && !scan.roles.members;
        let is_bounded = |field: &IndexedField| {
            let mut bounded = self.index.fields.iter().take(self.bounded);
            bounded.any(|it| it.path == field.path && it.functions == field.functions)
        };
        is_plain(self)
            && is_plain(other)
            && other.index.fields.iter().take(other.bounded).all(is_bounded)
            && (other.index.filter.is_none() || other.index.filter == self.index.filter)
            && self.sequence.sorted_keys >= other.sequence.sorted_keys
            && (self.ordered || !other.ordered)
            && (self.covers_filter || !other.covers_filter)
            && (self.index_only || !other.index_only)
    }

    /// The residual filter: the conditions that a document in the scanned ranges can still fail.
    pub(crate) fn find_residual(&self, filter: &Filter) -> Filter {
        if self.covers_filter {
            return Filter::default();
        }
        let is_exact = self.search.is_none() && !self.roles.members && !self.roles.unsortable;
        let parts = filter.conditions.iter().map(|it| Filter { conditions: vec![it.clone()] });
        let uncovered = parts.filter(|part| !(is_exact && covers(part, &self.index, self.bounded)));
        Filter { conditions: uncovered.flat_map(|part| part.conditions).collect() }
    }

    /// Whether the index entries alone suffice to evaluate `filter` and return `columns`.
    pub(crate) fn holds_columns(&self, filter: &Filter, columns: &[&str]) -> bool {
        let fields = &self.index.fields;
        let is_column =
            |it: &IndexedField| it.functions.is_empty() && it.path.segments().len() == 1;
        let has_field = |name: &str| fields.iter().any(|it| it.path.segments()[0].name() == name);
        let mut holds_all = self.search.is_none()
            && !self.roles.members
            && fields.iter().all(is_column)
            && columns.iter().all(|name| *name == "id" || has_field(name));
        if holds_all {
            let residual = self.find_residual(filter);
            residual.each_path(&mut |path| holds_all &= fields.iter().any(|it| it.stores(path)));
            // `$typed` needs the stored value, and an entry does not distinguish missing from null.
            holds_all &= !residual.has_typed_test() && residual.treats_missing_as_null();
        }
        holds_all
    }
}
