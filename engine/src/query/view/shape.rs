//! The shape of a query: its fields, operators, order and groups, and none of its values. Queries
//! of one shape cost about the same, and one index serves them all.
//!
//! This module also reports query cost and index usage.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::mem::discriminant;

use aerodb_proto::Collection;

use super::StateView;
use super::list::{DocumentPage, ListQuery, QueryCost};
use crate::document::filter::{ElemMatch, FieldTest, Filter, FilterCondition};
use crate::document::json::Value;
use crate::document::order::{SortDirection, SortOrder};
use crate::document::query_error::QueryError;
use crate::storage::state::returned_body::ReturnedBody;

/// Replaces each value in a query shape.
const PLACEHOLDER: &str = "?";

/// The shape of a query.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct QueryShape {
    /// The filter with `?` for each value.
    pub filter: String,
    /// The order in request syntax. Empty means by ID.
    pub order: String,
    /// The fields to group by. Empty if the query returns documents.
    pub group_by: Vec<String>,
}

impl ListQuery {
    /// The shape of this query.
    pub fn shape(&self) -> QueryShape {
        let filter = self.filter.as_ref().map(|filter| mask_values(&filter.to_value()).to_string());
        let group_by = self.grouping.iter().flat_map(|grouping| &grouping.group_by);
        QueryShape {
            filter: filter.unwrap_or_else(|| "{}".to_owned()),
            order: format_order(&self.order).join(","),
            group_by: group_by.map(ToString::to_string).collect(),
        }
    }

    /// A hash of the query's shape, which is faster to compute than the shape.
    pub fn shape_hash(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.filter.iter().for_each(|filter| hash_filter(filter, &mut hasher));
        self.order.hash(&mut hasher);
        self.grouping.iter().for_each(|grouping| grouping.group_by.hash(&mut hasher));
        hasher.finish()
    }
}

impl StateView {
    /// Like [`StateView::list`], but also returns the cost.
    ///
    /// # Errors
    /// As [`StateView::list`].
    pub fn list_measured<Body: ReturnedBody>(
        &self,
        collection: &Collection,
        query: &ListQuery,
        expired: &(dyn Fn() -> bool + Sync),
    ) -> Result<(DocumentPage<Body>, QueryCost), QueryError> {
        self.run_as(collection, query, expired)
    }

    /// How many queries on this node have used the index with the ID `index`.
    pub fn count_index_uses(&self, collection: &Collection, index: u32) -> u64 {
        self.uses.use_count(collection.id, index)
    }

    /// A hash that changes when the set of usable indexes of `collection` changes.
    pub fn index_fingerprint(&self, collection: &Collection) -> u64 {
        let mut hasher = DefaultHasher::new();
        let ready = self.catalog.indexes(collection.id).iter().filter(|index| !index.is_building());
        ready.for_each(|index| index.definition.id.hash(&mut hasher));
        hasher.finish()
    }
}

/// Formats an order, omitting the default `.asc`.
fn format_order(order: &SortOrder) -> Vec<String> {
    let text = |key: &crate::document::order::SortKey| match key.direction {
        SortDirection::Ascending => key.path.to_string(),
        SortDirection::Descending => format!("{}.desc", key.path),
    };
    order.keys().iter().map(text).collect()
}

/// A filter, or the tests of a field, with `?` for each value.
fn mask_values(value: &Value) -> Value {
    let Value::Object(members) = value else { return PLACEHOLDER.into() };
    let entry = |(name, value): &(String, Value)| {
        let value = match (name.as_str(), value) {
            ("$and" | "$or" | "$nor", Value::Array(filters)) => {
                let mut filters: Vec<Value> = filters.iter().map(mask_values).collect();
                filters.dedup();
                Value::Array(filters)
            }
            ("$not" | "$elemMatch", value) => mask_values(value),
            (operator, _) if operator.starts_with('$') => PLACEHOLDER.into(),
            (_, tests) => mask_values(tests),
        };
        (name.clone(), value)
    };
    Value::Object(members.iter().map(entry).collect())
}

fn hash_filter(filter: &Filter, hasher: &mut DefaultHasher) {
    filter.conditions.len().hash(hasher);
    for condition in &filter.conditions {
        discriminant(condition).hash(hasher);
        match condition {
            FilterCondition::And(filters)
            | FilterCondition::Or(filters)
            | FilterCondition::Nor(filters) => {
                filters.len().hash(hasher);
                filters.iter().for_each(|filter| hash_filter(filter, hasher));
            }
            FilterCondition::Not(filter) => hash_filter(filter, hasher),
            FilterCondition::Field { path, tests } => {
                path.hash(hasher);
                hash_tests(tests, hasher);
            }
            FilterCondition::Text(_) | FilterCondition::Predicate(_) => {}
        }
    }
}

fn hash_tests(tests: &[FieldTest], hasher: &mut DefaultHasher) {
    tests.len().hash(hasher);
    for test in tests {
        discriminant(test).hash(hasher);
        match test {
            FieldTest::Not(tests) | FieldTest::ElemMatch(ElemMatch::Value(tests)) => {
                hash_tests(tests, hasher);
            }
            FieldTest::ElemMatch(ElemMatch::Object(filter)) => hash_filter(filter, hasher),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn query(filter: &str, order: &str) -> ListQuery {
        let filter = crate::document::json::parse(
            filter.as_bytes(),
            &crate::document::json::Limits::default(),
        )
        .unwrap();
        ListQuery {
            filter: Some(Filter::parse(&filter).unwrap()),
            order: SortOrder::parse(order).unwrap(),
            ..ListQuery::of(10)
        }
    }

    #[test]
    fn query_shapes_have_fields_and_operators_but_no_values() {
        let filter = r#"{"owner":"ada","tags":{"$elemMatch":{"name":"secret"}},
            "$or":[{"n":{"$gt":17}},{"n":{"$gt":18}}],"at":{"$not":{"$in":["secret"]}}}"#;
        let shape = query(filter, "at.desc,name").shape();
        assert_eq!(
            shape.filter,
            r#"{"owner":{"$eq":"?"},"tags":{"$elemMatch":{"name":{"$eq":"?"}}},"$or":[{"n":{"$gt":"?"}}],"at":{"$not":{"$in":"?"}}}"#
        );
        assert_eq!(shape.order, "at.desc,name");
    }

    #[test]
    fn queries_of_one_shape_have_one_hash() {
        let hash = |filter: &str, order: &str| query(filter, order).shape_hash();
        let or = hash(r#"{"$or":[{"a":1},{"b":2}]}"#, "");
        assert_ne!(or, hash(r#"{"$or":[{"a":1}],"b":2}"#, ""));
        assert_eq!(hash(r#"{"a":1,"b":{"$gt":2}}"#, "c"), hash(r#"{"a":"x","b":{"$gt":9}}"#, "c"));
        for (filter, order) in [
            (r#"{"a":1,"b":{"$gte":2}}"#, "c"),
            (r#"{"a":1,"c":{"$gt":2}}"#, "c"),
            (r#"{"a":1,"b":{"$gt":2}}"#, "c.desc"),
        ] {
            assert_ne!(hash(filter, order), hash(r#"{"a":1,"b":{"$gt":2}}"#, "c"), "{filter}");
        }
    }
}
