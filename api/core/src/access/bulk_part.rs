//! A part of a bulk write: of all that match, the next documents by id. So a write of any size
//! comes to an end, also where what it writes still matches.

use aerodb_engine::filter::{FieldTest, Filter, FilterCondition};
use aerodb_engine::json::{FieldPath, Value};
use aerodb_engine::view::ListQuery;
use aerodb_proto as proto;
use proto::command::Op;
use serde::Deserialize;

use super::{CallerWriter, DocumentReader};
use crate::state::keep_priority;
use aerodb_api_http::error::{Code, Problem};

/// Prefix of cursors of parts. Cursors of lists do not have it.
const CURSOR: &str = "after:";
/// Of the bytes that one write may change, the part that documents may have before it: a change may
/// make them longer.
const BYTES_SHARE: usize = 2;

/// Which part is wanted.
pub struct BulkPart {
    /// The last id of the part before.
    after: Option<String>,
    limit: usize,
}

/// Where a part ends.
pub(super) struct BulkPartEnd {
    /// Its last id; none where nothing matches.
    id: Option<String>,
    /// More match behind it.
    is_followed: bool,
}

impl BulkPart {
    /// The next `limit` documents, behind the part whose `next_cursor` is given.
    pub fn new(limit: usize, cursor: Option<&str>) -> Result<Self, Problem> {
        let after = cursor.map(|cursor| match cursor.strip_prefix(CURSOR) {
            Some(id) if !id.is_empty() => Ok(id.to_owned()),
            _ => {
                let detail = "invalid cursor: expected the `next_cursor` of a previous bulk write";
                Err(Problem::new(Code::InvalidCursor, detail).with_mistake("cursor", detail))
            }
        });
        Ok(Self { after: after.transpose()?, limit })
    }

    /// `filter` for documents of this part only.
    pub(super) fn of(&self, filter: &Filter, end: &BulkPartEnd) -> Result<Filter, Problem> {
        let from = self.after.iter().map(|id| FieldTest::Gt(Value::from(id.as_str())));
        let to = end.id.iter().map(|id| FieldTest::Lte(Value::from(id.as_str())));
        within(filter, from.chain(to).collect())
    }

    /// Where this part ends: after `limit` documents, or as many as one write may change.
    pub(super) async fn end(
        &self,
        documents: &DocumentReader<'_>,
        filter: &Filter,
    ) -> Result<BulkPartEnd, Problem> {
        let behind = within(
            filter,
            self.after.iter().map(|id| FieldTest::Gt(Value::from(id.as_str()))).collect(),
        )?;
        let query = ListQuery { filter: Some(behind), ..ListQuery::of(self.limit) };
        let query = documents.within(&query).into_owned();
        let DocumentReader { state, caller, reading, .. } = documents;
        let (view, collection) = (reading.view.clone(), reading.collection.clone());
        let bytes_max = state.limits().transaction_bytes_max / BYTES_SHARE;
        let found = state.blocking_of(caller.as_ref(), move |expired| {
            // As for the search behind it: both are in vain if too much is written meanwhile.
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
    /// Cursor of the next part.
    pub(super) fn next_cursor(&self) -> Option<String> {
        self.id.as_ref().filter(|_| self.is_followed).map(|id| format!("{CURSOR}{id}"))
    }

    /// Keeps the end equal for every attempt with one idempotency key. A later attempt finds other
    /// documents, since those of this part have changed. The end is remembered as the answer to a
    /// write that changes nothing.
    ///
    /// # Errors [`Code::NotFound`] when the last document is gone: the end must be found again.
    pub(super) async fn remembered(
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
        let written = CallerWriter { key: Some(key), ..*writer }.documents(op).await?;
        let [proto::DocumentRef { id, .. }] = &written.documents.documents[..] else {
            return Err(Problem::internal(
                "a single-document write returned an unexpected number of documents",
            ));
        };
        let is_followed = self.is_followed || id < found;
        Ok(Self { id: Some(id.clone()), is_followed })
    }
}

/// `filter`, with `tests` of the id.
fn within(filter: &Filter, tests: Vec<FieldTest>) -> Result<Filter, Problem> {
    let mut filter = filter.clone();
    if tests.is_empty() {
        return Ok(filter);
    }
    let path = FieldPath::parse("id").map_err(Problem::internal)?;
    let ids = Filter { conditions: vec![FilterCondition::Field { path, tests }] };
    // A filter names each operator once.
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
            let filter = part.of(&Filter::parse(&parse(filter)).unwrap(), &end).unwrap();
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
