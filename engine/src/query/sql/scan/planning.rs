//! Translates a scan request into a query for the planner.

use std::borrow::Cow;

use aerodb_proto::Collection;
use aerodb_sql::{
    ScanCondition, ScanOperator, ScanOrder, ScanPath, ScanRequest, SqlMeter, SqlType, TableField,
};

use super::columns::DECODED_BYTES_PER_UNIT;
use super::statistics::MeteredStatistics;
use super::{ScanError, ScanSource};
use crate::catalog::policy::DocumentAccess;
use crate::catalog::sql::tables::{ID_FIELD, MappedTable};
use crate::document::date_time::InCollection;
use crate::document::filter::Filter;
use crate::document::json::FieldPath;
use crate::document::order::{SortDirection, SortKey, SortOrder, StringOrder};
use crate::query::sql::narrowing::{StoredField, narrow_conditions};
use crate::query::view::ListQuery;
use crate::query::view::plan::{
    ALL, AccessPlan, MergeKind, PlanReader, PlannedAccess, QueryPlanner, remove_implied,
};

/// How `EXPLAIN` shows a scan of known IDs.
pub(super) const ID_LOOKUP: &str = "ID lookup";

/// A table in the state that a scan reads.
#[derive(Clone, Copy)]
pub(super) struct ScannedTable<'a> {
    pub(super) source: &'a dyn ScanSource,
    pub(super) table: &'a MappedTable,
    /// The collection that stores the rows. For a system table such as `auth.users`, its ID can
    /// differ from the table's.
    pub(super) collection: &'a Collection,
}

impl ScannedTable<'_> {
    /// The ID in `request`, if its only condition is `id = value` and it has no order.
    pub(super) fn find_single_id(&self, request: &ScanRequest<'_>) -> Option<String> {
        let [ScanCondition::Test(test)] = request.conditions else { return None };
        let is_equality = test.operator == ScanOperator::Equal && test.functions.is_empty();
        if !is_equality || request.order.is_some() {
            return None;
        }
        StoredField::new(self.table, self.collection, test.field).encode_id(&test.value)
    }

    /// The query for the conditions of `request` and the policies, without an order or a limit.
    pub(super) fn build_query(
        &self,
        request: &ScanRequest<'_>,
        access: &DocumentAccess,
        meter: &mut SqlMeter,
    ) -> Result<ListQuery, ScanError> {
        let operand_bytes: usize = request.conditions.iter().map(ScanCondition::count_bytes).sum();
        meter.spend(operand_bytes / DECODED_BYTES_PER_UNIT)?;
        let mut filter = narrow_conditions(self.table, self.collection, request.conditions);
        if let DocumentAccess::Where(policy) = access {
            meter.spend(policy.tests())?;
            filter.conditions.extend(policy.conditions.iter().cloned());
        }
        if let Cow::Owned(simplified) = remove_implied(&filter) {
            filter = simplified;
        }
        let filter = Some(filter).filter(|it: &Filter| !it.conditions.is_empty());
        Ok(ListQuery { filter, ..ListQuery::of(ALL) })
    }

    /// The longest prefix of `order` that stored values can be sorted by.
    pub(super) fn translate_order(&self, order: &ScanOrder) -> SortOrder {
        let keys = order.keys.iter().map_while(|(at, requested)| {
            let (field, column) =
                (TableField::Column(*at), self.table.table.definition.columns.get(*at)?);
            let stored = StoredField::new(self.table, self.collection, &field);
            let mut path =
                FieldPath::parse(stored.name).ok().filter(|it| it.segments().len() == 1)?;
            match &column.column_type {
                SqlType::Enum(enum_type) => {
                    let positions = enum_type.labels.iter().cloned().zip(0..).collect();
                    path.set_string_order(StringOrder::Labels(positions));
                }
                SqlType::Numeric(_) | SqlType::Float8 if stored.preserves_order() => {
                    path.mark_number()
                }
                _ if stored.preserves_order() => {}
                _ if !stored.is_plain_text() => return None,
                // The query sorts this column by its bytes, which is the stored order.
                _ if order.encoded_columns.contains(at) => {}
                _ => path.set_string_order(StringOrder::Linguistic),
            }
            let direction = if requested.is_descending {
                SortDirection::Descending
            } else {
                SortDirection::Ascending
            };
            // Without nulls, their position is irrelevant, so choose the one that a default index
            // has.
            let has_no_nulls = column.is_not_null || stored.name == ID_FIELD;
            let nulls_first =
                if has_no_nulls { !requested.is_descending } else { requested.nulls_first };
            Some(SortKey { path, direction, nulls_first })
        });
        SortOrder::from_keys(keys.collect())
            .comparing_date_times(self.collection.date_time_fields())
    }

    /// Whether reading all of `access` is a full scan that the collection forbids.
    pub(super) fn forbids(&self, access: &PlannedAccess) -> bool {
        self.collection.full_scans_forbidden
            && match access {
                PlannedAccess::Ids(by_id) => !by_id.bounded,
                PlannedAccess::Index(scan) => scan.bounded == 0,
                PlannedAccess::Merged(_) => false,
            }
    }

    /// The best path for `query`, which reads the fields `columns` or else whole documents.
    pub(super) fn choose_access(
        &self,
        query: &ListQuery,
        columns: Option<&[&str]>,
        meter: &mut SqlMeter,
    ) -> Result<AccessPlan, ScanError> {
        let statistics = MeteredStatistics::new(self.source, self.collection);
        let planner = QueryPlanner {
            collection: self.collection,
            indexes: self.source.catalog().indexes(self.collection.id),
            query,
            reader: PlanReader::Sql { columns },
            statistics: &statistics,
            rounds: statistics.list_rounds(query.limit < ALL && query.order.keys().is_empty()),
            explains: false,
        };
        let plan = planner.choose_plan()?;
        meter.spend(statistics.units.get())?;
        Ok(plan)
    }
}

/// How `EXPLAIN` shows `access`.
pub(crate) fn describe_access(access: &PlannedAccess) -> ScanPath {
    let kind = match access {
        PlannedAccess::Ids(by_id) if by_id.points().is_some() => ID_LOOKUP,
        PlannedAccess::Ids(by_id) if by_id.bounded => "ID range scan",
        PlannedAccess::Ids(_) => "full scan",
        PlannedAccess::Index(scan) if !scan.is_narrowed() => "full index scan",
        PlannedAccess::Index(scan) if scan.index_only => "index-only scan",
        PlannedAccess::Merged(merged) if merged.parts.len() > 1 => match merged.kind {
            MergeKind::Union => "index union",
            MergeKind::Intersection => "index intersection",
        },
        PlannedAccess::Index(_) | PlannedAccess::Merged(_) => "index scan",
    };
    let mut names: Vec<String> = Vec::new();
    access.each_index(&mut |index| {
        if !names.contains(&index.definition.name) {
            names.push(index.definition.name.clone());
        }
    });
    ScanPath { access: kind, index: names.into_iter().reduce(|all, name| format!("{all}, {name}")) }
}
