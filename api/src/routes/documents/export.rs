//! A whole list as a stream of lines or rows.

use aerodb_engine::json::{self, FieldPath, Value};
use aerodb_engine::view::DocumentPage;
use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use futures::stream;
use http::{HeaderValue, StatusCode};

use super::csv::{ColumnDiscovery, ExportColumns};
use super::row_forms::RowExporter;
use aerodb_api_core::access::{ListRequest, ListTotals, PageWalker};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::negotiate::MediaFormat;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_api_http::response::{self, typed, untrusted};

/// The answer, with headers that say what is known of the list.
fn marked(head: ListTotals, response: Response) -> Response {
    let mut response = head.at.add_to(response);
    if let Some(count) = head.count {
        response.headers_mut().insert(response::COUNT, HeaderValue::from(count));
    }
    if let Some(cursor) = head.next_cursor.and_then(|cursor| HeaderValue::from_str(&cursor).ok()) {
        response.headers_mut().insert(response::NEXT_CURSOR, cursor);
    }
    response
}

/// One document a line.
pub(super) async fn ndjson(
    state: &ApiState,
    caller: &Caller,
    name: &str,
    request: ListRequest,
) -> Result<Response, Problem> {
    let (pages, head) = PageWalker::begin(state, caller, name, request).await?;
    let body = streamed(pages, |page| {
        let mut lines = Vec::with_capacity(page.items.iter().map(|item| item.len() + 1).sum());
        for item in &page.items {
            lines.extend_from_slice(item);
            lines.push(b'\n');
        }
        Ok(lines)
    });
    Ok(marked(head, untrusted(typed(StatusCode::OK, MediaFormat::NdJson.content_type(), body))))
}

/// One document a row. The columns are those of `select`, or, without it, all fields of all
/// documents of the list, found by reading the same revision twice: no field is left out in
/// silence.
pub(super) async fn csv(
    state: &ApiState,
    caller: &Caller,
    name: &str,
    mut request: ListRequest,
) -> Result<Response, Problem> {
    // Cells are taken from whole documents: a projection moves the elements of arrays.
    let selected = request.query.select.take();
    let (mut pages, head) = PageWalker::begin(state, caller, name, request.clone()).await?;
    let table = match (&request.query.grouping, selected) {
        (Some(grouping), _) => ExportColumns::groups(grouping),
        (None, Some(select)) => {
            ExportColumns::selected(select.paths().iter().map(FieldPath::to_string))
        }
        (None, None) => {
            let mut found = ColumnDiscovery::new(state.options().csv_columns_max);
            while let Some(page) = pages.next().await? {
                for item in &page.items {
                    found.add(&parse(item)?)?;
                }
            }
            pages = pages.restart_at(request, head.at.revision).await?;
            found.table()
        }
    };
    let mut header = Some(table.header());
    let body = streamed(pages, move |page| {
        let mut rows = header.take().unwrap_or_default();
        for item in &page.items {
            table.row(&parse(item)?, &mut rows);
        }
        Ok(rows)
    });
    Ok(marked(head, untrusted(typed(StatusCode::OK, MediaFormat::Csv.content_type(), body))))
}

/// The rows of a SQL table, as CSV or NDJSON.
pub(super) async fn stream_rows(
    state: &ApiState,
    caller: &Caller,
    name: &str,
    request: ListRequest,
    rows: RowExporter,
    format: MediaFormat,
) -> Result<Response, Problem> {
    let (pages, head) = PageWalker::begin(state, caller, name, request).await?;
    let is_csv = matches!(format, MediaFormat::Csv);
    let mut header = is_csv.then(|| rows.render_csv_header());
    let body = streamed(pages, move |page| {
        let mut lines = header.take().unwrap_or_default();
        for item in &page.items {
            if is_csv {
                rows.write_csv(item, &mut lines)?;
            } else {
                lines.extend_from_slice(&rows.render_json(item)?);
                lines.push(b'\n');
            }
        }
        Ok(lines)
    });
    Ok(marked(head, untrusted(typed(StatusCode::OK, format.content_type(), body))))
}

fn parse(item: &Bytes) -> Result<Value, Problem> {
    json::parse(item, &json::STORED).map_err(Problem::internal)
}

/// A body that sends page after page. One that fails is cut off, so that a client does not take a
/// part for the whole.
fn streamed(
    pages: PageWalker,
    render: impl FnMut(&DocumentPage) -> Result<Vec<u8>, Problem> + Send + 'static,
) -> Body {
    Body::from_stream(stream::try_unfold((pages, render), |(mut pages, mut render)| async move {
        let next = pages.next().await;
        match next.and_then(|page| page.map(|page| render(&page)).transpose()) {
            Ok(None) => Ok(None),
            Ok(Some(part)) => Ok(Some((Bytes::from(part), (pages, render)))),
            Err(problem) => {
                tracing::warn!(
                    code = problem.code().name(),
                    detail = problem.detail(),
                    "export aborted"
                );
                Err(std::io::Error::other(problem.detail().to_owned()))
            }
        }
    }))
}
