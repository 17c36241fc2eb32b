//! `POST /offline/v1/{collection}/compare`: where a copy differs, by checksums of ranges of ids.

use aerodb_engine::filter::Filter;
use aerodb_engine::json::Value;
use aerodb_engine::projection::Projection;
use aerodb_engine::view::ListQuery;
use axum::extract::{Request, State};
use axum::response::Response;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use utoipa::ToSchema;

use super::members::{BodyMembers, invalid};
use super::pull::page;
use super::{FRESH, between, respond_to_read};
use aerodb_api_core::access::DocumentReader;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::request::path::CollectionPath;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_api_http::response::shapes::ProblemResponses;

/// Ranges of one request.
const RANGES_MAX: usize = 4_096;
/// Documents that one request looks at. A client goes on behind them.
const DOCUMENTS_MAX: usize = 50_000;
/// Bytes of the hash that a checksum shows, as hex digits.
const CHECKSUM_BYTES: usize = 8;

/// Checksums of part of a client's local copy.
#[derive(ToSchema)]
#[expect(dead_code, reason = "only its schema is used")]
pub(crate) struct CompareRequest {
    /// The filter that the copy was pulled with.
    #[schema(value_type = Option<Object>)]
    filter: Option<()>,
    /// The ID of the user who owns the local copy, or null. A different caller receives 401.
    user: Option<String>,
    /// The first range starts after this ID.
    after: Option<String>,
    /// 1 to 4,096 ranges, in byte order of their IDs.
    ranges: Vec<RangeChecksum>,
}

/// A range of IDs that starts after the previous range.
#[derive(Debug, ToSchema)]
pub(crate) struct RangeChecksum {
    /// The last ID in the range, or null for no upper bound.
    to: Option<String>,
    /// The first 16 hex digits of the SHA-256 hash of one `id revision` line per document.
    checksum: String,
}

/// The differences between the copy and the collection.
#[derive(Serialize, ToSchema)]
pub(crate) struct CompareAnswer {
    /// The ranges that differ.
    ranges: Vec<DifferingRange>,
    /// The last ID that was compared; continue after it. Null if the comparison is complete.
    reached: Option<String>,
    /// When the comparison is complete, pull the changes since the revision of its first response.
    revision: u64,
    /// A digest of the caller's read permissions. Send it together with `revision`.
    access: String,
}

/// The current contents of a range of IDs.
#[derive(Debug, PartialEq, Serialize, ToSchema)]
struct DifferingRange {
    /// The range starts after this ID. Null for no lower bound.
    after: Option<String>,
    /// The last ID in the range, or null for no upper bound.
    to: Option<String>,
    /// The ID and revision of each document. The client deletes any other documents in the range.
    #[schema(value_type = Vec<Object>)]
    documents: Vec<(String, u64)>,
}

/// Id and revision of a document.
#[derive(Deserialize)]
struct DocumentVersion {
    id: String,
    #[serde(rename = "_revision")]
    revision: u64,
}

/// Compares ranges of a client's local copy with the documents that the caller can read.
#[utoipa::path(
    post, path = "/offline/v1/{collection}/compare", tag = "offline", operation_id = "compareDocuments", security((), ("bearer" = ["user", "scoped"])),
    params(CollectionPath), request_body = CompareRequest,
    responses((status = 200, body = CompareAnswer), ProblemResponses)
)]
pub(super) async fn compare(
    State(state): State<ApiState>,
    caller: Caller,
    CollectionPath(name): CollectionPath,
    _: NoQuery,
    request: Request,
) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    let mut members =
        BodyMembers::read(&state, &parts.headers, body, ("ranges", RANGES_MAX)).await?;
    members.check_user(&caller)?;
    let filter = members.take_filter()?;
    let after = members.take_text("after")?;
    let ranges = members.take_items("ranges", RANGES_MAX)?.unwrap_or_default();
    let ranges = ranges.into_iter().map(RangeChecksum::of).collect::<Result<Vec<_>, _>>()?;
    members.finish()?;
    if ranges.is_empty() {
        return Err(invalid("ranges", "expected at least one range"));
    }
    state.in_background(compared(state.clone(), caller, name, filter, after, ranges)).await
}

async fn compared(
    state: ApiState,
    caller: Caller,
    name: String,
    mut filter: Option<Filter>,
    after: Option<String>,
    ranges: Vec<RangeChecksum>,
) -> Result<Response, Problem> {
    let end = ranges.last().and_then(|range| range.to.clone());
    let documents = DocumentReader::open_table(&state, &caller, FRESH, &name).await?;
    documents.check_history(&caller)?;
    documents.convert_operands(&mut filter);
    let seen = documents.access_digest(&caller, filter.as_ref()).await?;
    let select = Projection::from_value(&Value::from(vec![Value::from("id")]))?;
    let mut found: Vec<(String, u64)> = Vec::new();
    let is_complete = loop {
        let behind = found.last().map(|(id, _)| id.as_str()).or(after.as_deref());
        let query = ListQuery {
            filter: between(filter.clone(), behind, end.as_deref())?,
            select: Some(select.clone()),
            caller: caller.id().to_owned(),
            ..ListQuery::of(state.limits().page_items_max)
        };
        let (items, more) = page(&state, &documents, query).await?;
        for item in items {
            let version: DocumentVersion =
                serde_json::from_slice(&item).map_err(Problem::internal)?;
            found.push((version.id, version.revision));
        }
        if !more || found.len() >= DOCUMENTS_MAX {
            break !more;
        }
    };
    let (ranges, reached) = differing(after, ranges, &found, is_complete);
    let revision = documents.at().revision;
    respond_to_read(&CompareAnswer { ranges, reached, revision, access: seen.digest })
}

impl RangeChecksum {
    fn of(value: Value) -> Result<Self, Problem> {
        let mut members = BodyMembers::of(value)?;
        let to = members.take_text("to")?;
        let checksum = members.take_text("checksum")?;
        members.finish()?;
        let checksum =
            checksum.ok_or_else(|| invalid("ranges", "each range requires a `checksum`"))?;
        Ok(Self { to, checksum })
    }
}

/// The ranges that differ from the documents that were `found`, and the id up to which they were
/// compared. Unless it `is_complete`, there are more documents behind the last one.
fn differing(
    after: Option<String>,
    ranges: Vec<RangeChecksum>,
    found: &[(String, u64)],
    is_complete: bool,
) -> (Vec<DifferingRange>, Option<String>) {
    let (mut differing, mut rest, mut reached) = (Vec::new(), found, after);
    for RangeChecksum { to, checksum } in ranges {
        let end = match &to {
            Some(to) => rest.partition_point(|(id, _)| id <= to),
            None => rest.len(),
        };
        let is_whole = is_complete || end < rest.len();
        // The last document that was found is where the next request goes on.
        let to = if is_whole { to } else { rest.last().map(|(id, _)| id.clone()) };
        let (documents, behind) = rest.split_at(end);
        if !is_whole && documents.is_empty() {
            break;
        }
        if !is_whole || checksum_of(documents) != checksum {
            let documents = documents.to_vec();
            differing.push(DifferingRange { after: reached, to: to.clone(), documents });
        }
        (rest, reached) = (behind, to);
        if !is_whole || reached.is_none() {
            break;
        }
    }
    (differing, reached)
}

fn checksum_of(documents: &[(String, u64)]) -> String {
    let mut hash = Sha256::new();
    for (id, revision) in documents {
        hash.update(format!("{id} {revision}\n"));
    }
    hex::encode(&hash.finalize()[..CHECKSUM_BYTES])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn documents(ids: &[&str]) -> Vec<(String, u64)> {
        ids.iter().map(|id| ((*id).to_owned(), 1)).collect()
    }

    /// Ranges of a copy that has these documents, as far as each range's last id.
    fn ranges(copy: &[(Option<&str>, &[&str])]) -> Vec<RangeChecksum> {
        let range = |(to, ids): &(Option<&str>, &[&str])| RangeChecksum {
            to: to.map(str::to_owned),
            checksum: checksum_of(&documents(ids)),
        };
        copy.iter().map(range).collect()
    }

    #[test]
    fn only_ranges_that_differ_are_listed() {
        let copy = [(Some("b"), &["a", "b"][..]), (Some("d"), &["d"]), (None, &["e"])];
        let found = documents(&["a", "b", "c", "d", "e"]);
        let (differing, reached) = differing(None, ranges(&copy), &found, true);
        let (after, to) = (Some("b".to_owned()), Some("d".to_owned()));
        let expected = DifferingRange { after, to, documents: documents(&["c", "d"]) };
        assert_eq!((differing, reached), (vec![expected], None));
    }

    #[test]
    fn comparison_goes_on_behind_the_documents_that_were_read() {
        let copy = [(Some("b"), &["a", "b"][..]), (None, &["c"])];
        let found = documents(&["a", "b", "c", "d"]);
        let (differing, reached) = differing(None, ranges(&copy), &found, false);
        let (after, to) = (Some("b".to_owned()), Some("d".to_owned()));
        let expected = DifferingRange { after, to, documents: documents(&["c", "d"]) };
        assert_eq!((differing, reached), (vec![expected], Some("d".to_owned())));
    }

    /// Clients in other languages compute the same.
    #[test]
    fn checksum_is_the_documented_one() {
        assert_eq!(checksum_of(&[]), "e3b0c44298fc1c14");
        assert_eq!(checksum_of(&documents(&["a"])), CHECKSUM_OF_A);
    }

    /// `printf 'a 1\n' | sha256sum | head -c 16`
    const CHECKSUM_OF_A: &str = "6a03830a1811a4a0";
}
