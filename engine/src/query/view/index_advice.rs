//! Suggests an index for a scan that has read far more rows than its query needed. Document queries
//! and SQL scans share these rules. Both include the conditions of policies.

use aerodb_proto::Collection;
use aerodb_sql::catalog::names::{quote_key, quote_name};
use aerodb_sql::{FullName, SqlType, TableField};
use serde::{Deserialize, Serialize};

use super::StateView;
use super::list::{CountMode, ListQuery, QueryCost};
use crate::catalog::sql::MappedTable;
use crate::catalog::{Catalog, is_system};
use crate::document::filter::{FieldTest, Filter, FilterCondition, HintKind};
use crate::document::index::CompiledIndex;
use crate::document::json::FieldPath;
use crate::document::order::{SortDirection, SortOrder, StringOrder, list_sql_columns};

/// Smaller scans are not worth an index.
pub const ADVISED_ROWS_MIN: u64 = 250;
/// The factor by which an index must be able to reduce the rows read.
const SAVING_FACTOR_MIN: u64 = 10;
/// The maximum number of fields in a suggested index.
const ADVISED_FIELDS_MAX: usize = 4;

/// A suggested index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndexAdvice {
    /// The collection.
    pub collection: String,
    /// The fields, such as `email.$lower` or `created_at.desc`.
    pub fields: Vec<String>,
    /// How many leading fields are compared for equality, and so can be in any order.
    equal_count: usize,
    /// How many leading fields reduce the rows read. The others only save a sort.
    required_count: usize,
}

/// An index field without the suffixes `.desc` (the direction) and `.$nulls` (nulls are equal in a
/// unique index), which do not affect which rows the index finds.
fn normalize_field(field: &str) -> &str {
    field.trim_end_matches(".desc").trim_end_matches(".$nulls")
}

impl IndexAdvice {
    /// The index that finds the rows with given values of `fields`.
    pub fn for_lookup(collection: &str, fields: Vec<String>) -> Self {
        let (collection, count) = (collection.to_owned(), fields.len());
        Self { collection, fields, equal_count: count, required_count: count }
    }

    /// Whether the index that `other` suggests makes this one unnecessary.
    pub fn is_covered_by(&self, other: &Self) -> bool {
        self.collection == other.collection && self.matches_prefix(other.fields.iter())
    }

    /// The statement that creates the index on `table`. `None` if SQL does not manage the table, or
    /// a field is not a column.
    pub fn render_sql(&self, table: &MappedTable) -> Option<String> {
        let definition = &table.table.definition;
        if definition.is_schemaless {
            return None;
        }
        let mut keys = Vec::new();
        let mut method = "";
        for field in &self.fields {
            let mut parts = field.split('.');
            let TableField::Column(at) = table.find_column(parts.next()?)? else { return None };
            let column = definition.columns.get(at)?;
            let is_array = matches!(column.column_type, SqlType::Array(_));
            if self.fields.len() == 1 && (is_array || field.ends_with(".$substrings")) {
                method = " using gin";
            }
            let mut key = quote_name(&column.name);
            for part in parts {
                key = match part {
                    "$lower" | "$upper" => format!("{}({key})", &part[1..]),
                    "$trim" => format!("btrim({key})"),
                    "$collate1" => format!("{key} collate \"default\""),
                    "$substrings" => format!("{key} gin_trgm_ops"),
                    "desc" => format!("{key} desc"),
                    _ => return None,
                };
            }
            keys.push(key);
        }
        let name = quote_key(&FullName::new(&definition.schema, &definition.name));
        Some(format!("create index on {name}{method} ({});", keys.join(", ")))
    }

    fn is_served_by(&self, index: &CompiledIndex) -> bool {
        self.matches_prefix(index.definition.fields.iter().map(|field| &field.path))
    }

    /// Whether an index on `fields` starts with the required fields of this suggestion.
    fn matches_prefix<'f>(&self, fields: impl Iterator<Item = &'f String>) -> bool {
        let fields: Vec<&str> = fields.map(|field| normalize_field(field)).collect();
        self.fields.iter().take(self.required_count).enumerate().all(|(at, required)| {
            // An equality field can be anywhere among the leading equality fields. Any other field
            // must have the same position in both.
            let positions = if at < self.equal_count { 0..self.equal_count } else { at..at + 1 };
            fields.get(positions).is_some_and(|found| found.contains(&normalize_field(required)))
        })
    }
}

/// The conditions of a filter, as the index fields that could serve them.
#[derive(Default)]
struct IndexableConditions<'f> {
    /// Fields that must equal one value.
    equal: Vec<String>,
    /// Fields that must equal one of several values. An index reads one key range for each value,
    /// so it cannot also provide a sort order.
    in_lists: Vec<String>,
    /// Fields with a lower bound, an upper bound or a string prefix.
    ranges: Vec<String>,
    /// Fields that are searched for array elements or substrings. Each needs a separate index.
    contained: Vec<String>,
    /// The branches of `$or` conditions, which are not analyzed further here.
    branches: Vec<&'f Filter>,
    /// The paths of all tested fields.
    paths: Vec<String>,
    /// Some field has a test that no index serves.
    has_residual: bool,
    /// Some equality, such as `lower(email) = $1`, is *deferred*: the SQL interpreter evaluates it
    /// after the scan. The scan's count of matches then includes the rows that fail it.
    has_deferred_test: bool,
}

impl<'f> IndexableConditions<'f> {
    /// Classifies the conditions of `filter`. `is_table` says whether the collection has SQL
    /// columns; substring indexes are suggested only for such tables.
    fn collect(filter: &'f Filter, is_table: bool) -> Self {
        let (mut found, mut pending) = (Self::default(), vec![filter]);
        while let Some(filter) = pending.pop() {
            for condition in &filter.conditions {
                match condition {
                    FilterCondition::Or(all) if all.len() > 1 => found.branches.extend(all),
                    FilterCondition::And(all) | FilterCondition::Or(all) => {
                        pending.extend(all.iter().rev());
                    }
                    FilterCondition::Field { path, tests } => {
                        found.paths.push(path.to_string());
                        let is_served = tests.iter().any(|it| found.add_test(path, it, is_table));
                        found.has_residual |= !is_served;
                    }
                    _ => {}
                }
            }
        }
        found
    }

    /// Adds `path` to the list for this kind of `test`. Returns false if no index serves the test.
    fn add_test(&mut self, path: &FieldPath, test: &FieldTest, is_table: bool) -> bool {
        // A hint describes the index keys that can match a SQL condition: a transformed value, such
        // as a lowercase string, or array elements.
        match (test, test.hints().first().map(|hint| &hint.0)) {
            (FieldTest::In(values), _) if values.as_slice().len() > 1 => {
                self.in_lists.push(path.to_string());
            }
            (FieldTest::Eq(_) | FieldTest::In(_), _) => self.equal.push(path.to_string()),
            (
                FieldTest::Gt(_)
                | FieldTest::Gte(_)
                | FieldTest::Lt(_)
                | FieldTest::Lte(_)
                | FieldTest::OrNonFinite(_),
                _,
            ) => {
                self.ranges.extend(name_ordered_field(path));
            }
            (FieldTest::StartsWith(_), _) => self.ranges.push(path.to_string()),
            (_, Some(HintKind::Transformed { transform, is_prefix: false, .. })) => {
                self.has_deferred_test |= matches!(test, FieldTest::Hint(_));
                self.equal.push(format!("{path}{}", transform.to_suffix()));
            }
            (_, Some(HintKind::Elements(_))) => self.contained.push(path.to_string()),
            _ if is_table && test.find_substrings().is_some() => {
                self.contained.push(format!("{path}.$substrings"));
            }
            _ => return false,
        }
        true
    }

    /// The *lookup fields*: those that must equal one value, or one of a list.
    fn list_lookup_fields(&self) -> Vec<String> {
        self.equal.iter().chain(&self.in_lists).cloned().collect()
    }
}

/// The index field that sorts as `path` does. No index has the order of an enum or a parsed value.
fn name_ordered_field(path: &FieldPath) -> Option<String> {
    match path.string_order() {
        None | Some(StringOrder::IntegerId) => Some(path.to_string()),
        Some(StringOrder::Linguistic) => Some(format!("{path}.$collate1")),
        Some(StringOrder::Labels(_) | StringOrder::Interval | StringOrder::Network) => None,
    }
}

/// The index fields that provide `order`, or none if no index can. Every index ends with the ID.
pub(crate) fn list_order_fields(order: &SortOrder) -> Vec<String> {
    let fields = order.keys().iter().take_while(|key| !key.is_id()).map(|key| {
        let suffix = if key.direction == SortDirection::Descending { ".desc" } else { "" };
        name_ordered_field(&key.path).map(|field| field + suffix)
    });
    fields.collect::<Option<Vec<_>>>().unwrap_or_default()
}

/// What a scan was asked for, and what it has read.
pub(crate) struct MeasuredScan<'a> {
    pub(crate) filter: &'a Filter,
    /// The index fields of the wanted order.
    pub(crate) order: Vec<String>,
    /// The number of matches after which a scan in that order could stop.
    pub(crate) limit: u64,
    /// The number of rows read.
    pub(crate) examined: u64,
    /// The number of those rows that passed the filter.
    pub(crate) matched: u64,
}

impl MeasuredScan<'_> {
    /// Whether the scan has read at least [`SAVING_FACTOR_MIN`] times `needed_rows`.
    fn is_wasteful(&self, needed_rows: u64) -> bool {
        self.examined / SAVING_FACTOR_MIN >= needed_rows
    }

    /// The index that would have saved most of the scan, unless it exists.
    pub(crate) fn suggest_index(
        &self,
        catalog: &Catalog,
        collection: &Collection,
    ) -> Option<IndexAdvice> {
        let (name, is_table) = (&collection.name, !list_sql_columns(collection).is_empty());
        let conditions = IndexableConditions::collect(self.filter, is_table);
        let lookups = conditions.list_lookup_fields();
        if is_system(name) || lookups.iter().any(|field| field == "id") {
            return None;
        }
        // A partial index is assumed to apply if the query tests all fields of its filter.
        let is_applicable = |index: &CompiledIndex| {
            index.filter.as_ref().is_none_or(|filter| {
                let index_conditions = IndexableConditions::collect(filter, is_table);
                index_conditions.paths.iter().all(|path| conditions.paths.contains(path))
            })
        };
        let exists = |advice: &IndexAdvice| {
            let mut indexes = catalog.indexes(collection.id).iter();
            indexes.any(|index| advice.is_served_by(index) && is_applicable(index))
        };
        let single_field_index =
            |field: &String| IndexAdvice::for_lookup(name, vec![field.clone()]);
        let is_indexed = |field: &String| field == "id" || exists(&single_field_index(field));

        // The filter rejects most rows. A deferred test is assumed to, since its matches are
        // unknown.
        let is_selective = conditions.has_deferred_test || self.is_wasteful(self.matched);
        let has_indexed_lookup = lookups.iter().any(is_indexed);
        // An index returns sorted rows only within one key range. Lists and `$or` need several
        // ranges, unless an equality bounds the scan instead.
        let reads_one_key_range = !conditions.equal.is_empty()
            || (conditions.in_lists.is_empty() && conditions.branches.is_empty());
        // An index in the requested order would let the scan stop at a small limit, provided that
        // enough rows match to reach the limit.
        let can_stop_early = !self.order.is_empty()
            && reads_one_key_range
            && self.is_wasteful(self.limit)
            && (self.matched >= self.limit || self.filter.conditions.is_empty());

        // In order of preference, suggest an index for array elements or substrings, for the sort
        // order, for a range, for equalities, or for a branch of an `$or`.
        let advice = match conditions.contained.first() {
            Some(field) if is_selective && (has_indexed_lookup || lookups.is_empty()) => {
                single_field_index(field)
            }
            _ if can_stop_early => build_advice(name, [&conditions.equal, &self.order, &[]]),
            // Suggest nothing if the filter keeps many rows, or if a test that no index serves may
            // be what rejected them.
            _ if !is_selective || conditions.has_residual => return None,
            _ if !conditions.ranges.is_empty() => {
                // An index can bound only one range field. If the query also sorts by that field,
                // use the direction of the sort.
                let range = &conditions.ranges[..1];
                let ordered = self.order.get(..1).filter(|it| normalize_field(&it[0]) == range[0]);
                build_advice(name, [&lookups, ordered.unwrap_or(range), &[]])
            }
            _ if !lookups.is_empty() => build_advice(name, [&lookups, &[], &self.order]),
            _ => {
                // A union of index scans needs an index for every branch.
                let branches: Vec<Vec<String>> = (conditions.branches.iter())
                    .map(|it| IndexableConditions::collect(it, is_table).list_lookup_fields())
                    .collect();
                if branches.iter().any(Vec::is_empty) {
                    return None;
                }
                let missing = branches.iter().find(|fields| !fields.iter().any(is_indexed))?;
                build_advice(name, [missing, &[], &[]])
            }
        };
        (advice.required_count > 0 && !exists(&advice)).then_some(advice)
    }
}

/// Suggests an index on three `groups` of fields, in this order: those compared for equality, the
/// other required ones, and those that only save a sort. Duplicates and the ID are left out.
fn build_advice(collection: &str, groups: [&[String]; 3]) -> IndexAdvice {
    let mut fields: Vec<String> = Vec::new();
    let [equal_count, required_count, _] = groups.map(|group| {
        for field in group {
            let is_new = fields.iter().all(|it| normalize_field(it) != normalize_field(field));
            if is_new && field != "id" && fields.len() < ADVISED_FIELDS_MAX {
                fields.push(field.clone());
            }
        }
        fields.len()
    });
    IndexAdvice { collection: collection.to_owned(), fields, equal_count, required_count }
}

impl StateView {
    /// The missing index that would have saved most of the `cost` of `query`.
    pub fn suggest_index(
        &self,
        collection: &Collection,
        query: &ListQuery,
        cost: &QueryCost,
    ) -> Option<IndexAdvice> {
        // The order of a search comes from its own index.
        if cost.examined < ADVISED_ROWS_MIN || query.order.is_ranked() {
            return None;
        }
        let (query, no_filter) = (query.bind_to_collection(collection), Filter::default());
        let (order, limit): (Vec<String>, u64) = match &query.grouping {
            Some(grouping) => {
                // Treat the `group_by` fields as the order. Such an index saves parsing documents
                // but reads as many entries, so for SQL tables `u64::MAX` rules out suggesting it
                // just for that.
                let is_table = !list_sql_columns(collection).is_empty();
                let fields = grouping.group_by.iter().map(ToString::to_string).collect();
                (fields, if is_table { u64::MAX } else { cost.returned })
            }
            None if query.count == CountMode::Exact => (list_order_fields(&query.order), u64::MAX),
            None => {
                (list_order_fields(&query.order), query.limit.saturating_add(query.offset) as u64)
            }
        };
        let filter = query.filter.as_ref().unwrap_or(&no_filter);
        let (examined, matched) = (cost.examined, cost.matched.max(cost.returned));
        let scan = MeasuredScan { filter, order, limit, examined, matched };
        scan.suggest_index(&self.catalog, collection)
    }

    /// Whether the collection of `advice` exists and still lacks the suggested index. An index that
    /// is being built counts as present.
    pub fn lacks_index(&self, advice: &IndexAdvice) -> bool {
        self.catalog.get(&advice.collection).is_some_and(|collection| {
            let mut indexes = self.catalog.indexes(collection.id).iter();
            !indexes.any(|index| index.filter.is_none() && advice.is_served_by(index))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::document::json;

    #[test]
    fn advice_follows_the_conditions_and_the_rows_that_matched() {
        let collection = Collection { name: "c".into(), ..Collection::default() };
        for (source, order, matched, expected) in [
            (r#"{"owner":"a","n":{"$gt":2}}"#, "", 5, "owner,n"),
            (r#"{"n":{"$gt":2},"owner":"a"}"#, "at.desc", 900, "owner,at.desc"),
            (r#"{"owner":"a"}"#, "owner,at", 5, "owner,at"),
            (r#"{"owner":"a","n":{"$in":[1,2]}}"#, "at", 900, "owner,at"),
            (r#"{"$or":[{"a":1},{"b":2}]}"#, "at", 50, "a"),
            (r#"{"$or":[{"a":1},{"b":{"$ne":2}}]}"#, "", 5, ""),
            (r#"{"owner":"a"}"#, "", 900, ""),
            (r#"{"text":{"$regex":"x"}}"#, "", 5, ""),
            (r#"{"id":"a","n":1}"#, "", 1, ""),
        ] {
            let filter = json::parse(source.as_bytes(), &json::Limits::default()).unwrap();
            let filter = &Filter::parse(&filter).unwrap();
            let order = list_order_fields(&SortOrder::parse(order).unwrap());
            let scan = MeasuredScan { filter, order, limit: 10, examined: 1_000, matched };
            let advice = scan.suggest_index(&Catalog::default(), &collection);
            assert_eq!(
                advice.map(|it| it.fields.join(",")).unwrap_or_default(),
                expected,
                "{source}"
            );
        }
    }
}
