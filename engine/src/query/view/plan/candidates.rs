//! Lists the index scans that can serve a filter, without counting entries.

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

/// An equivalent filter without the `$or`s that its other conditions imply. For example, permissive
/// policies are joined by `$or`; if the query already has the tenant condition of one policy, the
/// others need not be planned or checked.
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
    /// The scans that find all matches of `filter`. `reject` is called with each unusable index and
    /// the reason.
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
            // A scan looks up only one of the elements that an array must contain. Add a scan for
            // each other element, so that the planner can choose the rarest.
            // Conditions on array elements can bound further scans of the same index.
            for element_filter in
                filter.map(|it| index.list_element_filters(it)).unwrap_or_default()
            {
                scans.extend(self.find_scans(index, Some(&element_filter))?.unwrap_or_default());
            }
        }
        if !self.is_relational() {
            return Ok(scans);
        }
        // Drop each scan for which another is at least as good, whatever the data.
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

    /// `filter` plus the condition of a partial index, if `filter` implies that condition only
    /// because the columns cannot hold arrays. The added condition lets a scan use the index.
    fn add_index_condition(&self, filter: &Filter, index: &CompiledIndex) -> Option<Filter> {
        let needed = index.filter.as_ref()?;
        let is_scalar =
            |path: &FieldPath| is_scalar_column(list_sql_columns(self.collection), path);
        let typed = FilterPremises { conditions: &filter.conditions, is_scalar: &is_scalar };
        (typed.imply_filter(needed) && !FilterPremises::of(filter).imply_filter(needed)).then(
            || Filter { conditions: [&filter.conditions[..], &needed.conditions[..]].concat() },
        )
    }

    /// The useful scans of `index`, or why it has none.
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
        // A reference can be defined on `id`.
        if index.path() == "id" {
            return Ok(Err("lookups and sorting by `id` need no index"));
        }
        let find = |roles: EntryRoles| {
            let mut scan = IndexScan::find(index, filter, roles, revision)?;
            self.fit_scan(&mut scan, filter);
            if self.is_useful(&scan) { Ok(scan) } else { Err(UNUSABLE_REASON) }
        };
        // First assume that each document has one sortable entry. The index's *roles* say whether
        // it also has entries for array elements (`members`) or unsortable values. Those can only
        // make a scan less useful, so the roles are not read for an index that is useless anyway.
        let mut found = find(EntryRoles::default());
        if let Ok(scan) = &mut found {
            let roles = self.statistics.read_roles(index)?;
            scan.roles = roles;
            if roles.members || roles.unsortable || self.query.grouping.is_some() {
                found = find(roles);
            }
        }
        Ok(found.map(|scan| {
            // With arrays, the bounded scan may not provide the order. A native list can then read
            // the whole index in order instead.
            // A native list can also read the whole index, just for its order.
            let full_scan =
                scan.find_full_ordered_scan(&self.query.order).filter(|_| !self.is_for_sql());
            full_scan.into_iter().chain([scan]).collect()
        }))
    }

    /// Determines which order `scan` provides, and whether its entries replace the documents.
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
