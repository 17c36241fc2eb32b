//! OpenAPI schemas for requests and responses that have no Rust type of their own.

use std::collections::BTreeMap;

use utoipa::openapi::schema::Type;
use utoipa::openapi::{
    ContentBuilder, Header, HeaderBuilder, Ref, RefOr, Response as Documented, ResponseBuilder,
    Schema,
};
use utoipa::{IntoResponses, ToSchema};

use crate::error::Code;

/// A JSON object with an `id`. The system sets `_revision`, `_created_at` and `_updated_at`, and
/// ignores them in request bodies.
#[derive(serde::Serialize, ToSchema)]
#[schema(as = Document, value_type = Object, example = json!({"id": "a", "_revision": 7, "_created_at": "2026-01-02T03:04:05.678Z", "_updated_at": "2026-01-02T03:04:05.678Z", "text": "hello"}))]
pub struct DocumentShape(serde_json::Value);

/// The response to an insert.
#[derive(serde::Serialize, ToSchema)]
#[serde(untagged)]
#[schema(as = Inserted)]
pub enum InsertShape {
    /// The inserted document.
    One(DocumentShape),
    /// The inserted documents, if the request was an array.
    Many {
        /// The documents, in request order.
        items: Vec<DocumentShape>,
    },
}

/// An operation of a JSON Patch (RFC 6902).
#[derive(ToSchema)]
#[expect(dead_code, reason = "only its schema is used")]
pub struct PatchOperation {
    /// `add`, `remove`, `replace`, `move`, `copy` or `test`.
    op: String,
    /// A JSON pointer, such as `/address/city`.
    path: String,
    /// The source path, for `move` and `copy`.
    from: Option<String>,
    /// Any JSON value, for `add`, `replace` and `test`.
    value: Option<serde_json::Value>,
}

/// A page of documents.
#[derive(ToSchema)]
#[expect(dead_code, reason = "only its schema is used")]
pub struct ListPage {
    items: Vec<DocumentShape>,
    /// The cursor of the next page, if more documents match.
    next_cursor: Option<String>,
    /// The number of matching documents, if `count` was requested.
    count: Option<u64>,
    /// The revision at which the page was read.
    revision: u64,
}

/// The versions of a document.
#[derive(ToSchema)]
#[expect(dead_code, reason = "only its schema is used")]
#[schema(as = History)]
pub struct HistoryPage {
    /// The versions, oldest first unless `order` is set.
    items: Vec<HistoryItem>,
    /// The cursor of the next page, if more versions are retained.
    next_cursor: Option<String>,
    revision: u64,
}

/// A document version and the range of revisions in which it was current.
#[derive(ToSchema)]
#[expect(dead_code, reason = "only its schema is used")]
pub(crate) struct HistoryItem {
    from: u64,
    /// The exclusive end of the range, or null for the current version.
    to: Option<u64>,
    document: DocumentShape,
}

/// A query, sent as a request body.
#[derive(ToSchema)]
#[expect(dead_code, reason = "only its schema is used")]
pub struct QueryBody {
    /// The filter, such as `{"age":{"$gte":21}}`.
    #[schema(value_type = Option<Object>)]
    filter: Option<serde_json::Value>,
    select: Option<Vec<String>>,
    /// Fields for which `_excerpts` returns the passages that match `$text`.
    excerpts: Option<Vec<String>>,
    /// The sort order, such as `age.desc,name`.
    order: Option<String>,
    limit: Option<u32>,
    offset: Option<u32>,
    cursor: Option<String>,
    /// How to count matching documents: `exact` (may scan all of them), `estimated` or `none` (the
    /// default). An estimate is exact if there is no filter or all matches fit on the page;
    /// otherwise it tends to be too high.
    count: Option<String>,
    as_of: Option<u64>,
    /// The query timeout in milliseconds. The node's `query_ms_max` is the default and the maximum.
    timeout_ms: Option<u64>,
    /// Fields to group by. `order` then applies to the fields of the groups.
    group_by: Option<Vec<String>>,
    /// Aggregates for each group, such as `{"n":{"count":"*"},"total":{"sum":"amount"}}`. The
    /// functions are `count`, `sum`, `avg`, `min` and `max`.
    #[schema(value_type = Option<Object>)]
    aggregates: Option<serde_json::Value>,
    /// Return each distinct combination of these fields' values once.
    distinct: Option<Vec<String>>,
}

/// An error (RFC 9457).
#[derive(ToSchema)]
#[schema(as = Problem)]
#[expect(dead_code, reason = "only its schema is used")]
pub struct ProblemShape {
    #[schema(rename = "type")]
    r#type: String,
    title: String,
    status: u16,
    code: ErrorCode,
    detail: String,
    request_id: String,
    /// The individual errors and their locations.
    errors: Option<Vec<InputErrorShape>>,
    /// How long to wait before retrying, in milliseconds.
    retry_after_ms: Option<u64>,
    /// The error in PostgreSQL's terms, if SQL raised it.
    #[schema(inline)]
    sql: Option<SqlFailureShape>,
}

/// An error of a SQL statement, function, trigger or check constraint.
#[derive(ToSchema)]
#[schema(as = SqlFailure)]
#[expect(dead_code, reason = "only its schema is used")]
pub struct SqlFailureShape {
    sqlstate: String,
    message: String,
    detail: Option<String>,
    hint: Option<String>,
    /// The name of the violated constraint.
    constraint: Option<String>,
    /// The line of the error in the source, counted from 1.
    line: Option<u64>,
    /// The character in that line, counted from 1.
    column: Option<u64>,
    /// For `POST /admin/sql`, the statement that failed.
    statement: Option<u64>,
    /// For `POST /admin/sql`, the number of statements that were committed before the error.
    committed_statements: Option<u64>,
}

/// An error at one location in a request.
#[derive(ToSchema)]
#[schema(as = Mistake)]
#[expect(dead_code, reason = "only its schema is used")]
pub struct InputErrorShape {
    /// A JSON pointer into the body, or the name of a parameter or header.
    path: String,
    code: ErrorCode,
    message: String,
}

/// The schema of an error code.
pub struct ErrorCode;

impl utoipa::PartialSchema for ErrorCode {
    fn schema() -> RefOr<utoipa::openapi::Schema> {
        let row =
            |code: &Code| format!("- `{}` ({}): {}", code.name(), code.status(), code.meaning());
        utoipa::openapi::ObjectBuilder::new()
            .schema_type(utoipa::openapi::schema::Type::String)
            .enum_values(Some(Code::ALL.iter().map(|code| code.name())))
            .description(Some(Code::ALL.iter().map(row).collect::<Vec<_>>().join("\n")))
            .into()
    }
}

impl ToSchema for ErrorCode {}

/// The error responses of an authenticated route.
pub struct ProblemResponses;

impl IntoResponses for ProblemResponses {
    fn responses() -> BTreeMap<String, RefOr<Documented>> {
        let problem = |description: &str| {
            let schema = RefOr::Ref(Ref::from_schema_name("Problem"));
            let content = ContentBuilder::new().schema(Some(schema)).build();
            RefOr::T(
                ResponseBuilder::new()
                    .description(description)
                    .content("application/problem+json", content)
                    .build(),
            )
        };
        BTreeMap::from([
            ("401".to_owned(), problem("The API key or access token is missing or invalid")),
            ("4XX".to_owned(), problem("The request was rejected; see `code` for the reason")),
            (
                "5XX".to_owned(),
                problem(
                    "The node cannot serve the request; retry after `Retry-After` seconds, if present",
                ),
            ),
        ])
    }
}

/// The responses of a list route: a page, or a stream of all matching documents.
pub struct ListResponses;

impl IntoResponses for ListResponses {
    fn responses() -> BTreeMap<String, RefOr<Documented>> {
        let page = RefOr::Ref(Ref::from_schema_name("ListPage"));
        let text = RefOr::from(utoipa::openapi::ObjectBuilder::new().schema_type(Type::String));
        let content =
            |schema: &RefOr<Schema>| ContentBuilder::new().schema(Some(schema.clone())).build();
        let answer = ResponseBuilder::new()
            .description("A page of results, or a stream of all matching documents")
            .content("application/json", content(&page))
            .content("application/x-ndjson", content(&text))
            .content("text/csv", content(&text))
            .header(
                "Aerodb-Next-Cursor",
                header("For a streamed page, the cursor of the next page"),
            )
            .header(
                "Aerodb-Count",
                header("For a stream requested with `count`, the number of matching documents"),
            );
        BTreeMap::from([("200".to_owned(), RefOr::T(answer.build()))])
    }
}

/// A header with this description, as text.
pub fn header(description: &str) -> Header {
    let text = utoipa::openapi::ObjectBuilder::new().schema_type(Type::String);
    HeaderBuilder::new().schema(Some(text)).description(Some(description)).build()
}
