//! Batched bulk writes. Each batch covers the next matching documents in ID order, so a write of
//! any size terminates even if updated documents still match the filter.

use aerodb_engine::filter::{FieldTest, Filter, FilterCondition};
use aerodb_engine::json::{FieldPath, Value};
use aerodb_engine::view::ListQuery;
use aerodb_proto as proto;
use proto::command::Op;
use serde::Deserialize;

use super::{CallerWriter, DocumentReader};
use crate::state::keep_priority;
use aerodb_api_http::error::{Code, Problem};

/// The prefix that distinguishes batch cursors from list cursors.
const CURSOR: &str = "after:";
/// A batch reads at most `transaction_bytes_max` divided by this, because an update can make
/// documents larger.
const BYTES_SHARE: usize = 2;

/// The requested batch.
pub struct BulkPart {
    /// The last ID of the previous batch.
    after: Option<String>,
    limit: usize,
}

/// The upper bound of a batch.
pub(super) struct BulkPartEnd {
    /// The last ID in the batch, or `None` if nothing matches.
    id: Option<String>,
    /// Whether more documents match after this batch.
    is_followed: bool,
}

impl BulkPart {
    /// Selects the next `limit` documents after `cursor`, the previous batch's `next_cursor`.
    pub fn new(limit: usize, cursor: Option<&str>) -> Result<Self, Problem> {
        let after = cursor.map(|cursor| match cursor.strip_prefix(CURSOR) {
            Some(id) => Ok(id.to_owned()),
            None => {
                let detail = "invalid cursor: expected the `next_cursor` of a previous bulk write";
                Err(Problem::new(Code::InvalidCursor, detail).with_mistake("cursor", detail))
            }
        });
        Ok(Self { after: after.transpose()?, limit })
    }

    /// Restricts `filter` to this batch's ID range.
    pub(super) fn restrict_filter(
        &self,
        filter: &Filter,
        end: &BulkPartEnd,
    ) -> Result<Filter, Problem> {
        let from = self.after.iter().map(|id| FieldTest::Gt(Value::from(id.as_str())));
        let to = end.id.iter().map(|id| FieldTest::Lte(Value::from(id.as_str())));
        add_id_tests(filter, from.chain(to).collect())
    }

    /// Finds the end of this batch: after `limit` documents, or at the size limit of one write.
    pub(super) async fn find_end(
        &self,
        documents: &DocumentReader<'_>,
        filter: &Filter,
    ) -> Result<BulkPartEnd, Problem> {
        let behind = add_id_tests(
            filter,
            self.after.iter().map(|id| FieldTest::Gt(Value::from(id.as_str()))).collect(),
        )?;
        let query = ListQuery { filter: Some(behind), ..ListQuery::of(self.limit) };
        let query = documents.restrict_query(&query).into_owned();
        let DocumentReader { state, caller, reading, .. } = documents;
        let (view, collection) = (reading.view.clone(), reading.collection.clone());
        let bytes_max = state.limits().transaction_bytes_max / BYTES_SHARE;
        let found = state.blocking_of(caller.as_ref(), move |expired| {
            // Run at full priority, like the search that follows: concurrent writes can invalidate
            // both.
            keep_priority();
            let page = view.list(&collection, &query, expired)?;
            let mut bytes = 0;
            let fits = |item: &&bytes::Bytes| {
                bytes += item.len();
                bytes <= bytes_max
            };
            let fitting = page.items.iter().take_while(fits).count().max(1);
            let last = page.items.get(fitting - 1).or(page.items.last()).cloned();
            Ok((last, fitting < page.items.len() || page.next_cursor.is_some()))
        });
        let (last, is_followed) = found.await.map_err(|problem| problem.at(reading.at))?;
        Ok(BulkPartEnd { id: last.map(|last| id_of(&last)).transpose()?, is_followed })
    }
}

impl BulkPartEnd {
    /// The cursor of the next batch.
    pub(super) fn next_cursor(&self) -> Option<String> {
        self.id.as_ref().filter(|_| self.is_followed).map(|id| format!("{CURSOR}{id}"))
    }

    /// Pins the end of the batch across retries with the same idempotency key. A retry would
    /// otherwise find different documents, because this batch has already been changed. The end is
    /// stored as the response to a no-op write.
    ///
    /// # Errors
    /// [`Code::NotFound`] if the last document was deleted. The caller must find the end again.
    pub(super) async fn pin_for_retries(
        self,
        writer: &CallerWriter<'_>,
        collection: &str,
    ) -> Result<Self, Problem> {
        let (Some(key), Some(found)) = (&writer.key, &self.id) else { return Ok(self) };
        let key = proto::IdempotencyKey {
            scope: format!("{} end", key.scope),
            minimal: false,
            ..key.clone()
        };
        let op = Op::Patch(proto::PatchDocument {
            collection: collection.to_owned(),
            id: found.clone(),
            patch: "{}".into(),
            preconditions: Vec::new(),
        });
        let written = CallerWriter { key: Some(key), ..*writer }.submit_for_documents(op).await?;
        let [proto::DocumentRef { id, .. }] = &written.documents.documents[..] else {
            return Err(Problem::internal(
                "a single-document write returned an unexpected number of documents",
            ));
        };
        let is_followed = self.is_followed || id < found;
        Ok(Self { id: Some(id.clone()), is_followed })
    }
}

/// Adds the ID conditions `tests` to `filter`.
fn add_id_tests(filter: &Filter, tests: Vec<FieldTest>) -> Result<Filter, Problem> {
    let mut filter = filter.clone();
    if tests.is_empty() {
        return Ok(filter);
    }
    let path = FieldPath::parse("id").map_err(Problem::internal)?;
    let ids = Filter { conditions: vec![FilterCondition::Field { path, tests }] };
    // A filter can contain each operator only once.
    let all = filter.conditions.iter_mut().find_map(|condition| match condition {
        FilterCondition::And(filters) => Some(filters),
        _ => None,
    });
    match all {
        Some(filters) => filters.push(ids),
        None => filter.conditions.push(FilterCondition::And(vec![ids])),
    }
    Ok(filter)
}

fn id_of(document: &[u8]) -> Result<String, Problem> {
    #[derive(Deserialize)]
    struct DocumentId {
        id: String,
    }
    serde_json::from_slice(document).map(|DocumentId { id }| id).map_err(Problem::internal)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bulk_parts_are_ranges_of_ids() {
        let parse =
            |text: &str| aerodb_engine::json::parse(text.as_bytes(), &Default::default()).unwrap();
        let part = BulkPart { after: Some("a".into()), limit: 2 };
        let end = BulkPartEnd { id: Some("c".into()), is_followed: true };
        let check = |filter: &str, expected: &str| {
            let filter =
                part.restrict_filter(&Filter::parse(&parse(filter)).unwrap(), &end).unwrap();
            assert_eq!(filter.to_value().to_string(), expected);
            assert_eq!(Filter::parse(&filter.to_value()).unwrap(), filter);
        };
        check(r#"{}"#, r#"{"$and":[{"id":{"$gt":"a","$lte":"c"}}]}"#);
        check(
            r#"{"id":{"$ne":"b"}}"#,
            r#"{"id":{"$ne":"b"},"$and":[{"id":{"$gt":"a","$lte":"c"}}]}"#,
        );
        check(
            r#"{"$and":[{"n":{"$eq":1}}]}"#,
            r#"{"$and":[{"n":{"$eq":1}},{"id":{"$gt":"a","$lte":"c"}}]}"#,
        );
        assert_eq!(end.next_cursor().as_deref(), Some("after:c"));
    }
}
