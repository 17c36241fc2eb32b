//! Lists the index scans that can serve a filter. This step does not estimate their sizes.
//!
//! The planner serves two executors: *native* list queries of the document API, and SQL scans.

use std::borrow::Cow;
use std::sync::Arc;

use aerodb_proto::SqlColumn;

use super::merge::{flatten, has_disjunction};
use super::{PlanReader, QueryPlanner};
use crate::document::filter::{Filter, FilterCondition};
use crate::document::index::{CompiledIndex, EntryRoles, FilterPremises, IndexScan};
use crate::document::json::FieldPath;
use crate::document::order::list_sql_columns;
use crate::document::query_error::QueryError;

/// The first words of the SQL types whose values are never stored as arrays.
const SCALAR_TYPES: [&str; 16] = [
    "bigint",
    "boolean",
    "character",
    "citext",
    "date",
    "double",
    "int",
    "integer",
    "numeric",
    "real",
    "smallint",
    "text",
    "time",
    "timestamp",
    "timestamptz",
    "uuid",
];
const UNUSABLE_REASON: &str = "the filter does not constrain the leading index fields, and the \
                               index does not provide the requested order";

/// Removes each `$or` that the filter's other conditions imply. For example, permissive policies
/// are joined by `$or`. If the query already has the tenant condition of one policy, the other
/// policies need not be planned or checked.
pub(crate) fn remove_implied(filter: &Filter) -> Cow<'_, Filter> {
    let is_implied = |condition: &FilterCondition| match condition {
        FilterCondition::Or(branches) => {
            branches.iter().any(|branch| FilterPremises::of(filter).imply_filter(branch))
        }
        _ => false,
    };
    let mut conditions: Vec<&FilterCondition> = Vec::new();
    if has_disjunction(filter) {
        flatten(filter, &mut conditions);
    }
    let count = conditions.len();
    conditions.retain(|it| !is_implied(it));
    if conditions.len() == count {
        return Cow::Borrowed(filter);
    }
    Cow::Owned(Filter { conditions: conditions.into_iter().cloned().collect() })
}

/// Whether `path` is a SQL column whose type rules out arrays.
fn is_scalar_column(columns: &[SqlColumn], path: &FieldPath) -> bool {
    let [name] = path.segments() else { return false };
    columns.iter().any(|column| {
        let field = if column.field.is_empty() { &column.name } else { &column.field };
        let word = column.sql_type.split(['(', ' ']).next().unwrap_or_default();
        field == name.name()
            && !column.sql_type.ends_with(']')
            && (!column.enum_labels.is_empty() || SCALAR_TYPES.contains(&word))
    })
}

impl QueryPlanner<'_> {
    /// Lists the scans that each find all matches of `filter`. Calls `reject` with each unusable
    /// index and the reason.
    pub(super) fn list_scans(
        &self,
        filter: Option<&Filter>,
        reject: &mut dyn FnMut(&CompiledIndex, &'static str),
    ) -> Result<Vec<IndexScan>, QueryError> {
        let mut scans = Vec::new();
        for index in self.indexes {
            let extended = filter.and_then(|filter| self.add_index_condition(filter, index));
            let filter = extended.as_ref().or(filter);
            match self.find_scans(index, filter)? {
                Ok(found) => scans.extend(found),
                Err(reason) => reject(index, reason),
            }
            // If an array must contain several elements, the scan above looks up only one of them.
            // Add a scan for each other element, so that the planner can choose the rarest.
            for element_filter in
                filter.map(|it| index.list_element_filters(it)).unwrap_or_default()
            {
                scans.extend(self.find_scans(index, Some(&element_filter))?.unwrap_or_default());
            }
        }
        if !self.is_relational() {
            return Ok(scans);
        }
        // On a SQL table, drop each scan that another one dominates (is at least as good as,
        // whatever the data). This saves estimating its size.
        let mut kept: Vec<IndexScan> = Vec::new();
        for scan in scans {
            let dominated = if kept.iter().any(|other| other.dominates(&scan)) {
                vec![scan]
            } else {
                let dominated: Vec<_> =
                    kept.extract_if(.., |other| scan.dominates(other)).collect();
                kept.push(scan);
                dominated
            };
            dominated.iter().for_each(|it| reject(&it.index, "another index is at least as good"));
        }
        Ok(kept)
    }

    /// Adds the condition of the partial `index` to `filter`, if that makes the index usable
    /// without changing the matches.
    ///
    /// A partial index is usable only if the filter implies its condition. The usual test assumes
    /// that any field can be an array, so it misses implications that hold for scalar SQL columns.
    fn add_index_condition(&self, filter: &Filter, index: &CompiledIndex) -> Option<Filter> {
        let index_filter = index.filter.as_ref()?;
        let is_scalar =
            |path: &FieldPath| is_scalar_column(list_sql_columns(self.collection), path);
        let typed_premises =
            FilterPremises { conditions: &filter.conditions, is_scalar: &is_scalar };
        (typed_premises.imply_filter(index_filter)
            && !FilterPremises::of(filter).imply_filter(index_filter))
        .then(|| Filter {
            conditions: [&filter.conditions[..], &index_filter.conditions[..]].concat(),
        })
    }

    /// Finds the useful scans of `index`. The inner error explains why there are none.
    fn find_scans(
        &self,
        index: &Arc<CompiledIndex>,
        filter: Option<&Filter>,
    ) -> Result<Result<Vec<IndexScan>, &'static str>, QueryError> {
        let revision = self.statistics.revision();
        if index.search.is_some() {
            let mut scans = IndexScan::find_search_scans(index, filter, revision);
            scans.iter_mut().flatten().for_each(|scan| self.fit_scan(scan, filter));
            return Ok(scans);
        }
        // An index on `id` can exist to support a reference (foreign key).
        if index.path() == "id" {
            return Ok(Err("lookups and sorting by `id` need no index"));
        }
        if self.is_unrelated(index, filter) {
            return Ok(Err(UNUSABLE_REASON));
        }
        let find = |roles: EntryRoles| {
            let mut scan = IndexScan::find(index, filter, roles, revision)?;
            self.fit_scan(&mut scan, filter);
            if self.is_useful(&scan) { Ok(scan) } else { Err(UNUSABLE_REASON) }
        };
        // `EntryRoles` says whether the index has entries for array elements (`members`) or for
        // unsortable values. Such entries can only make a scan less useful. So plan as if there
        // were none, and only if that succeeds, read the real roles and plan again as needed.
        let mut found = find(EntryRoles::default());
        if let Ok(scan) = &mut found {
            let roles = self.statistics.read_roles(index)?;
            scan.roles = roles;
            if roles.members || roles.unsortable || self.query.grouping.is_some() {
                found = find(roles);
            }
        }
        Ok(found.map(|scan| {
            // With arrays, the bounded scan may not provide the requested order. For a native
            // query, also offer a scan of the whole index, which does.
            let full_scan =
                scan.find_full_ordered_scan(&self.query.order).filter(|_| !self.is_for_sql());
            full_scan.into_iter().chain([scan]).collect()
        }))
    }

    /// Whether a SQL scan has no order, and plainly no condition on the first field of `index`. A
    /// join plans a scan for each lookup, and this test is much cheaper than building key ranges.
    fn is_unrelated(&self, index: &CompiledIndex, filter: Option<&Filter>) -> bool {
        let (Some(filter), [first, ..]) = (filter, &index.fields[..]) else { return false };
        let is_on_other_field = |condition: &FilterCondition| {
            matches!(condition, FilterCondition::Field { path, .. }
                if path.segments()[0].name() != first.path.segments()[0].name())
        };
        self.is_for_sql()
            && index.filter.is_none()
            && self.query.order.keys().is_empty()
            && filter.conditions.iter().all(is_on_other_field)
    }

    /// Records in `scan` how much of the requested order it provides, and whether it can be an
    /// index-only scan, which reads no documents.
    fn fit_scan(&self, scan: &mut IndexScan, filter: Option<&Filter>) {
        let order = &self.query.order;
        match self.reader {
            PlanReader::Documents { checks_latest } => {
                scan.fit_order(order);
                if let Some(grouping) = self.query.grouping.as_ref().filter(|_| !checks_latest) {
                    let mut paths = Vec::new();
                    grouping.each_path(&mut |path| paths.push(path));
                    scan.check_index_only(filter, &paths, grouping.aggregates.is_empty());
                }
            }
            PlanReader::Sql { columns } => {
                // A scan that `repeats` documents, once per array element, provides no order.
                if !order.keys().is_empty() && !scan.repeats {
                    scan.fit_order(order);
                }
                scan.ordered = scan.sequence.sorted_keys == order.keys().len();
                let all = Filter::default();
                scan.index_only = self.is_useful(scan)
                    && columns.is_some_and(|it| scan.holds_columns(filter.unwrap_or(&all), it));
            }
        }
    }

    /// Whether `scan` excludes documents, helps with the order, or saves reading documents.
    fn is_useful(&self, scan: &IndexScan) -> bool {
        scan.is_narrowed()
            || scan.sequence.sorted_keys > 0
            || match self.reader {
                PlanReader::Documents { .. } => scan.ordered || scan.index_only,
                // An unfiltered `count(*)` can use any index with one entry per row. Other full
                // scans read by ID, so that rows come in primary key order.
                PlanReader::Sql { columns } => {
                    self.query.filter.is_none()
                        && self.query.limit >= super::ALL
                        && !scan.roles.members
                        && columns.is_some_and(|it| it.is_empty())
                }
            }
    }
}
