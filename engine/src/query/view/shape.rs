//! The shape of a query: its fields, operators, order and groups, and none of its values. Queries
//! of one shape cost about the same, and one index serves them all.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::mem::discriminant;

use aerodb_proto::Collection;

use super::StateView;
use super::list::{DocumentPage, ListQuery, QueryCost};
use crate::document::filter::{ElemMatch, FieldTest, Filter, FilterCondition};
use crate::document::json::Value;
use crate::document::order::{SortDirection, SortOrder};
use crate::document::query_error::QueryError;

/// Stands for a value.
const VALUE: &str = "?";
/// The maximum number of fields in a suggested index.
const ADVISED_FIELDS_MAX: usize = 4;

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
        let filter = self.filter.as_ref().map(|filter| masked(&filter.to_value()).to_string());
        let group_by = self.grouping.iter().flat_map(|grouping| &grouping.group_by);
        QueryShape {
            filter: filter.unwrap_or_else(|| "{}".to_owned()),
            order: order_text(&self.order).join(","),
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

    /// The fields of an index that would serve this query: those with an equality condition,
    /// followed by its order or a field with a range condition. Empty if no index would help.
    pub fn advised_index(&self) -> Vec<String> {
        // The order of a search comes from its own index.
        if self.order.is_ranked() {
            return Vec::new();
        }
        let (mut equal, mut compared) = (Vec::new(), Vec::new());
        for condition in self.filter.iter().flat_map(|filter| &filter.conditions) {
            let FilterCondition::Field { path, tests } = condition else { continue };
            let path = path.to_string();
            match tests.first() {
                _ if path == "id" => return Vec::new(),
                Some(FieldTest::Eq(_) | FieldTest::In(_)) => equal.push(path),
                Some(
                    FieldTest::Gt(_)
                    | FieldTest::Gte(_)
                    | FieldTest::Lt(_)
                    | FieldTest::Lte(_)
                    | FieldTest::StartsWith(_),
                ) => compared.push(path),
                _ => {}
            }
        }
        let mut fields = equal;
        let rest = match &self.grouping {
            Some(grouping) => grouping.group_by.iter().map(ToString::to_string).collect(),
            None => order_text(&self.order),
        };
        let rest = if rest.is_empty() { compared.into_iter().take(1).collect() } else { rest };
        fields.extend(rest);
        let name = |field: &String| field.trim_end_matches(".desc").to_owned();
        let mut known = std::collections::HashSet::new();
        fields.retain(|field| known.insert(name(field)));
        fields.truncate(ADVISED_FIELDS_MAX);
        fields
    }
}

impl StateView {
    /// Like [`StateView::list`], but also returns the cost.
    ///
    /// # Errors
    /// As [`StateView::list`].
    pub fn list_measured(
        &self,
        collection: &Collection,
        query: &ListQuery,
        expired: &(dyn Fn() -> bool + Sync),
    ) -> Result<(DocumentPage, QueryCost), QueryError> {
        self.run(collection, query, expired)
    }

    /// Whether a ready or building index of `collection` starts with `fields`.
    pub fn has_index_on(&self, collection: &Collection, fields: &[String]) -> bool {
        self.catalog.indexes(collection.id).iter().any(|index| {
            let own = &index.definition.fields;
            own.len() >= fields.len()
                && own.iter().zip(fields).all(|(own, field)| match own.descending {
                    true => field.strip_suffix(".desc") == Some(&own.path),
                    false => *field == own.path,
                })
        })
    }

    /// Changes whenever a query may be planned with other indexes of `collection`.
    pub fn index_fingerprint(&self, collection: &Collection) -> u64 {
        let mut hasher = DefaultHasher::new();
        let ready = self.catalog.indexes(collection.id).iter().filter(|index| !index.is_building());
        ready.for_each(|index| index.definition.id.hash(&mut hasher));
        hasher.finish()
    }
}

/// Formats an order, omitting the default `.asc`.
fn order_text(order: &SortOrder) -> Vec<String> {
    let text = |key: &crate::document::order::SortKey| match key.direction {
        SortDirection::Ascending => key.path.to_string(),
        SortDirection::Descending => format!("{}.desc", key.path),
    };
    order.keys().iter().map(text).collect()
}

/// A filter, or the tests of a field, with `?` for each value.
fn masked(value: &Value) -> Value {
    let Value::Object(members) = value else { return VALUE.into() };
    let entry = |(name, value): &(String, Value)| {
        let value = match (name.as_str(), value) {
            ("$and" | "$or" | "$nor", Value::Array(filters)) => {
                let mut filters: Vec<Value> = filters.iter().map(masked).collect();
                filters.dedup();
                Value::Array(filters)
            }
            ("$not" | "$elemMatch", value) => masked(value),
            (operator, _) if operator.starts_with('$') => VALUE.into(),
            (_, tests) => masked(tests),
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

    #[test]
    fn index_advice_has_equal_fields_before_the_order() {
        for (filter, order, expected) in [
            (r#"{"owner":"a","n":{"$gt":2}}"#, "", vec!["owner", "n"]),
            (r#"{"n":{"$gt":2},"owner":"a"}"#, "at.desc", vec!["owner", "at.desc"]),
            (r#"{"owner":"a"}"#, "owner,at", vec!["owner", "at"]),
            (r#"{"text":{"$regex":"x"}}"#, "", vec![]),
            (r#"{"id":"a","n":1}"#, "", vec![]),
            (r#"{"owner":"a"}"#, "_relevance", vec![]),
        ] {
            assert_eq!(query(filter, order).advised_index(), expected, "{filter} {order}");
        }
    }
}
