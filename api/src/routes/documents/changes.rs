//! `GET /api/{collection}/_changes`: what happened to a collection, in the order of (revision,
//! position).

use aerodb_engine::view::EventImages;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::Response;
use futures::{StreamExt, stream};
use http::{HeaderMap, StatusCode};

use super::feed::{ChangeStream, FeedFormat};
use super::query::filter_param;
use aerodb_api_core::access::{ChangesRequest, subscribe};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::described::FreshnessParams;
use aerodb_api_core::request::negotiate::{MediaFormat, accept};
use aerodb_api_core::request::params::{QueryParams, number};
use aerodb_api_core::request::path::CollectionPath;
use aerodb_api_core::state::{ApiState, FreshnessMode};
use aerodb_api_http::error::Problem;
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_api_http::response::{endless, typed};

/// Streams a collection's change feed.
///
/// Each change is one line of JSON:
/// `{"revision","position","type":"insert|update|delete","id","document","previous"}`. `document`
/// and `previous` are null where they do not apply. The changes of one revision are never split
/// across responses.
///
/// The stream ends with `{"type":"bookmark","revision"}`, which means that all changes up to that
/// revision were sent. To resume, pass that revision as `since`. With `follow=true` or Server-Sent
/// Events (`Accept: text/event-stream`), the stream stays open and delivers new changes and
/// periodic bookmarks.
///
/// With `filter`, the feed includes only documents that match before or after the change, and
/// `"matches"` indicates whether the document matches afterward. During long runs of non-matching
/// changes, bookmarks with `"more":true` report progress.
///
/// A stream that fails ends with `{"type":"error","code"}`. A stream that ends without a bookmark
/// is incomplete; resume from the last complete revision.
///
/// `images` selects the document versions to include: `after` omits `previous`, and `none` also
/// omits `document`. `consistency` sets the consistency level of the initial read.
#[utoipa::path(
    get, path = "/api/{collection}/_changes", tag = "data", operation_id = "readChanges", security((), ("bearer" = ["user", "scoped"])),
    params(
        CollectionPath,
        ("since" = Option<u64>, Query, description = "Return changes after this revision. Defaults to 0"),
        ("filter" = Option<String>, Query, description = "Return only changes to documents that match this filter before or after the change"),
        ("images" = Option<String>, Query, description = "The document versions to include in each change: `both` (default), `after` or `none`"),
        ("limit" = Option<u32>, Query, description = "End the stream with a bookmark after approximately this many changes. A revision is never split"),
        ("follow" = Option<bool>, Query, description = "Keep the stream open and deliver new changes"),
        FreshnessParams,
        ("Last-Event-ID" = Option<u64>, Header, description = "Overrides `since` when an EventSource reconnects"),
    ),
    responses(
        (status = 200, description = "The changes", content((String = "application/x-ndjson"), (String = "text/event-stream"))),
        ProblemResponses
    )
)]
pub(super) async fn changes(
    State(state): State<ApiState>,
    caller: Caller,
    CollectionPath(name): CollectionPath,
    request: Request,
) -> Result<Response, Problem> {
    let headers = request.headers();
    let mut params = QueryParams::parse(request.uri().query())?;
    let mode = FreshnessMode::take(&mut params, headers)?;
    let since = params.take_number("since", 0, u64::MAX)?;
    let since = last_event_id(headers)?.or(since).unwrap_or(0);
    let filter = filter_param(&mut params, state.limits())?;
    let images = images(&mut params)?;
    let limit = params.take_number("limit", 1, state.limits().changes_page_max as u64)?;
    let follow = params.take_bool("follow")?;
    params.finish()?;
    let form = accept(headers, &[MediaFormat::NdJson, MediaFormat::EventStream]);
    let follows = follow.unwrap_or(form == MediaFormat::EventStream);
    if follows && limit.is_some() {
        return Err(Problem::parameter(
            "limit",
            "cannot be used with a stream that stays open (`follow=true` or Server-Sent Events)",
        ));
    }

    let open = (state.acquire_stream_of(&caller)?, state.metrics().stream());
    let limit = limit.map(|limit| limit as usize);
    let changes = ChangesRequest { mode, since, filter, images, follows, limit };
    let (at, subscription) = subscribe(&state, caller, &name, changes).await?;
    let mut feed = ChangeStream::new(
        subscription,
        FeedFormat { form, images },
        follows,
        state.options().keep_alive,
    );
    // The first part is read before the answer begins, so that its errors have a status of their
    // own.
    let first = feed.begin(state.front().budgets()).await.map_err(|problem| problem.at(at))?;
    let parts = stream::unfold((Some(first), feed, open), |(first, mut feed, open)| async move {
        let part = match first {
            Some(first) => first,
            None => feed.next().await?,
        };
        Some((Ok::<_, std::convert::Infallible>(part), (None, feed, open)))
    });
    // Compression asks once more after the end.
    let answer = typed(StatusCode::OK, form.content_type(), Body::from_stream(parts.fuse()));
    Ok(at.add_to(if follows { endless(answer) } else { answer }))
}

/// Which images of documents are to come along.
fn images(params: &mut QueryParams) -> Result<EventImages, Problem> {
    match params.take("images").as_deref() {
        None | Some("both") => Ok(EventImages::Both),
        Some("after") => Ok(EventImages::After),
        Some("none") => Ok(EventImages::None),
        Some(_) => Err(Problem::parameter("images", "expected `both`, `after` or `none`")),
    }
}

/// How far an event source says that it has come.
fn last_event_id(headers: &HeaderMap) -> Result<Option<u64>, Problem> {
    let Some(value) = headers.get("last-event-id").filter(|value| !value.is_empty()) else {
        return Ok(None);
    };
    let text = value.to_str().unwrap_or("?");
    number(text, 0, u64::MAX).map(Some).map_err(|message| Problem::header("Last-Event-ID", message))
}
