//! Excerpts: the passages of each document that match a text search.

use aerodb_proto::Collection;
use aerodb_search::text::TextSearch;
use bytes::Bytes;

use super::list::{DocumentPage, ListQuery, QueryCost};
use super::scan::deadline::DeadlineCheck;
use super::{QueryError, StateView};
use crate::document::filter::{FieldTest, FilterCondition};
use crate::document::index::collect_strings_at;
use crate::document::json::{self, FieldPath, Value};
use crate::prepare::EXCERPTS;
use crate::storage::error::Error;

impl StateView {
    /// The page of a query that shows excerpts. Their fields need not be selected.
    pub(super) fn list_with_excerpts(
        &self,
        collection: &Collection,
        query: &ListQuery,
        expired: DeadlineCheck<'_>,
    ) -> Result<(DocumentPage, QueryCost), QueryError> {
        let whole = ListQuery { select: None, excerpts: Vec::new(), ..query.clone() };
        let (mut page, cost) = self.run(collection, &whole, expired)?;
        for item in &mut page.items {
            let document = json::parse(item, &json::STORED);
            let document = document.map_err(|error| Error::malformed("a document", error))?;
            let excerpts = query.build_excerpts(&document);
            let mut projected = match &query.select {
                Some(select) => select.apply(&document),
                None => document,
            };
            if let Value::Object(members) = &mut projected {
                members.push((EXCERPTS.to_owned(), excerpts));
            }
            *item = Bytes::from(projected.to_bytes());
        }
        Ok((page, cost))
    }
}

impl ListQuery {
    /// The excerpts of a document, by field. Fields without a match are omitted.
    fn build_excerpts(&self, document: &Value) -> Value {
        let build_excerpt = |path: &FieldPath| {
            let mut searches = Vec::new();
            add_searches(self.own_conditions(), path, &mut searches);
            let texts = collect_strings_at(path, document);
            let mut found = searches
                .iter()
                .flat_map(|search| texts.iter().filter_map(move |text| search.excerpt(text)));
            Some((path.to_string(), Value::from(found.next()?.as_str())))
        };
        Value::Object(self.excerpts.iter().filter_map(build_excerpt).collect())
    }
}

/// Collects the text searches on `path` in `conditions`.
fn add_searches<'f>(
    conditions: &'f [FilterCondition],
    path: &FieldPath,
    searches: &mut Vec<&'f TextSearch>,
) {
    for condition in conditions {
        match condition {
            FilterCondition::And(filters) | FilterCondition::Or(filters) => {
                filters.iter().for_each(|filter| add_searches(&filter.conditions, path, searches));
            }
            FilterCondition::Text(text) if text.fields.contains(path) => {
                searches.push(&text.test.search);
            }
            FilterCondition::Field { path: field, tests } if field == path => {
                searches.extend(tests.iter().filter_map(|test| match test {
                    FieldTest::Text(test) => Some(&test.search),
                    _ => None,
                }));
            }
            _ => {}
        }
    }
}
