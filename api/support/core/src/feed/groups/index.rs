//! Indexes subscriber groups by an equality condition of their filters, so that a change is
//! evaluated only for the groups that it may affect.

use std::collections::HashMap;
use std::sync::Arc;

use aerodb_engine::filter::{FieldTest, Filter, FilterCondition};
use aerodb_engine::json::{FieldPath, Value};
use aerodb_engine::view::QueryError;

use super::event::LazyChange;
use super::{CollectionAccess, SubscriberGroup};

/// The longest `$in` list that is indexed. A group with a longer one is evaluated for every change.
const VALUES_MAX: usize = 16;

/// The groups that follow one collection.
#[derive(Default)]
pub(super) struct GroupIndex {
    /// Groups that are evaluated for every change.
    all: Vec<Arc<SubscriberGroup>>,
    /// Groups that require a specific value at a path.
    by_value: Vec<(FieldPath, ValueGroups)>,
}

type ValueGroups = HashMap<Scalar, Vec<Arc<SubscriberGroup>>>;

/// A hashable value. Numbers that are equal in a filter are equal here.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Scalar {
    Boolean(bool),
    Number(u64),
    Text(Box<str>),
}

impl Scalar {
    fn of(value: &Value) -> Option<Self> {
        // Integers above 2^53 can collide; the filter tells them apart. Adding 0.0 normalizes -0.0.
        let number = |number: f64| Some(Self::Number((number + 0.0).to_bits()));
        match value {
            Value::Bool(value) => Some(Self::Boolean(*value)),
            Value::Int(value) => number(*value as f64),
            Value::UInt(value) => number(*value as f64),
            Value::Float(value) => number(*value),
            Value::Decimal(value) => number(value.to_float()),
            Value::String(text) => Some(Self::Text(text.as_str().into())),
            Value::Null | Value::Verbatim(_) | Value::Array(_) | Value::Object(_) => None,
        }
    }
}

/// A path and a set of values, one of which every document matching `filter` has at that path.
fn equality(filter: &Filter) -> Option<(&FieldPath, Vec<Scalar>)> {
    filter.conditions.iter().find_map(|condition| match condition {
        FilterCondition::And(filters) => filters.iter().find_map(equality),
        // Equal timestamps can have different strings.
        FilterCondition::Field { path, .. } if path.is_date_time() => None,
        FilterCondition::Field { path, tests } => tests.iter().find_map(|test| {
            let values = match test {
                FieldTest::Eq(value) => std::slice::from_ref(value),
                FieldTest::In(values) if values.as_slice().len() <= VALUES_MAX => values.as_slice(),
                _ => return None,
            };
            Some((path, values.iter().map(Scalar::of).collect::<Option<_>>()?))
        }),
        _ => None,
    })
}

impl GroupIndex {
    pub(super) fn add(&mut self, group: &Arc<SubscriberGroup>, sight: &CollectionAccess) {
        let filters = [&sight.visible, &sight.wanted];
        let Some((path, values)) = filters.into_iter().flatten().find_map(equality) else {
            return self.all.push(group.clone());
        };
        let at = self.by_value.iter().position(|(known, _)| known == path).unwrap_or_else(|| {
            self.by_value.push((path.clone(), ValueGroups::new()));
            self.by_value.len() - 1
        });
        for value in values {
            self.by_value[at].1.entry(value).or_default().push(group.clone());
        }
    }

    pub(super) fn remove(&mut self, group: &Arc<SubscriberGroup>) {
        self.all.retain(|known| !Arc::ptr_eq(known, group));
        self.by_value.retain_mut(|(_, groups)| {
            groups.retain(|_, groups| {
                groups.retain(|known| !Arc::ptr_eq(known, group));
                !groups.is_empty()
            });
            !groups.is_empty()
        });
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty() && self.by_value.is_empty()
    }

    /// All groups, possibly with duplicates.
    pub(super) fn groups(&self) -> Vec<Arc<SubscriberGroup>> {
        let by_value = self.by_value.iter().flat_map(|(_, groups)| groups.values().flatten());
        self.all.iter().chain(by_value).cloned().collect()
    }

    /// Calls `visit` with each group that may see `change`, once.
    pub(super) fn each(
        &self,
        change: &LazyChange<'_>,
        visit: &mut dyn FnMut(&Arc<SubscriberGroup>) -> Result<(), QueryError>,
    ) -> Result<(), QueryError> {
        self.all.iter().try_for_each(&mut *visit)?;
        if self.by_value.is_empty() {
            return Ok(());
        }
        let documents = change.documents()?;
        for (path, groups) in &self.by_value {
            let mut found: Vec<&Arc<SubscriberGroup>> = Vec::new();
            let mut look_up = |value: &Value| {
                found.extend(
                    Scalar::of(value).and_then(|value| groups.get(&value)).into_iter().flatten(),
                );
            };
            for document in documents.into_iter().flatten() {
                path.any(document, &mut |value| {
                    match value {
                        // An array matches if any of its elements does.
                        Value::Array(items) => items.iter().for_each(&mut look_up),
                        scalar => look_up(scalar),
                    }
                    false
                });
            }
            found.sort_by_key(|group| Arc::as_ptr(group));
            found.dedup_by(|a, b| Arc::ptr_eq(a, b));
            found.into_iter().try_for_each(&mut *visit)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use aerodb_engine::json;

    use super::*;

    fn parsed(text: &str) -> Value {
        json::parse(text.as_bytes(), &json::STORED).unwrap()
    }

    #[test]
    fn group_index_finds_equalities_that_all_matches_meet() {
        for (text, expected) in [
            (r#"{"owner":"a"}"#, Some(("owner", 1))),
            (r#"{"n":{"$gt":1},"owner":{"$in":["a",5]}}"#, Some(("owner", 2))),
            (r#"{"$and":[{"n":{"$gt":1}},{"a.b":true}]}"#, Some(("a.b", 1))),
            (r#"{"$or":[{"owner":"a"},{"owner":"b"}]}"#, None),
            // Missing fields are null, too.
            (r#"{"owner":null}"#, None),
            (r#"{"owner":{"$ne":"a"}}"#, None),
        ] {
            let filter = Filter::parse(&parsed(text)).unwrap();
            let found = equality(&filter).map(|(path, values)| (path.to_string(), values.len()));
            assert_eq!(found, expected.map(|(path, count)| (path.to_owned(), count)), "{text}");
        }
        let number = |text: &str| Scalar::of(&parsed(text));
        assert_eq!((number("5"), number("0")), (number("5.0"), number("-0.0")));
    }
}
