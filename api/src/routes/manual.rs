//! `/llms.txt`, `/llms-full.txt` and `/docs`: the manual of this node's version, as Markdown.
//!
//! The binary passes the pages in [`ApiOptions`](crate::ApiOptions), so that editing a page does
//! not recompile this crate.

use std::sync::OnceLock;

use axum::extract::{Path, State};
use axum::response::Response;
use bytes::Bytes;
use http::StatusCode;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::typed;

/// In `/llms-full.txt`, each page follows a line that has its path between these strings.
pub const MANUAL_PAGE_MARKER: (&str, &str) = ("<!-- page: ", " -->");
/// The page whose tables list all others.
const CONTENTS_PAGE: &str = "README.md";
const PLAIN_TEXT: &str = "text/plain; charset=utf-8";

/// `/llms-full.txt`, which is assembled on the first request.
#[derive(Default)]
struct FullManual(OnceLock<Bytes>);

/// The routes of the manual.
pub(crate) fn routes() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(read_index))
        .routes(routes!(read_full_manual))
        .routes(routes!(read_page))
}

/// Returns the manual's table of contents in the `llms.txt` format.
#[utoipa::path(
    get, path = "/llms.txt", tag = "operations", operation_id = "readManualIndex", security(()),
    responses((status = 200, description = "Links to all pages", content_type = "text/plain", body = String))
)]
async fn read_index(State(state): State<ApiState>) -> Result<Response, Problem> {
    let index = render_index(find_page(&state, CONTENTS_PAGE)?, &state.options().version);
    Ok(typed(StatusCode::OK, PLAIN_TEXT, index))
}

/// Returns all pages of the manual as one Markdown document.
#[utoipa::path(
    get, path = "/llms-full.txt", tag = "operations", operation_id = "readFullManual", security(()),
    responses((status = 200, description = "The manual", content_type = "text/plain", body = String))
)]
async fn read_full_manual(State(state): State<ApiState>) -> Response {
    let cache = state.service::<FullManual>();
    let text = cache.0.get_or_init(|| join_pages(state.options().manual).into());
    typed(StatusCode::OK, PLAIN_TEXT, text.clone())
}

/// Returns a page of the manual as Markdown, or a JSON example.
#[utoipa::path(
    get, path = "/docs/{*path}", tag = "operations", operation_id = "readManualPage", security(()),
    params(("path" = String, Path, description = "The path of the page, such as `guides/sql.md`")),
    responses((status = 200, description = "The page", content_type = "text/plain", body = String))
)]
async fn read_page(
    State(state): State<ApiState>,
    Path(path): Path<String>,
) -> Result<Response, Problem> {
    Ok(typed(StatusCode::OK, PLAIN_TEXT, find_page(&state, &path)?))
}

fn find_page(state: &ApiState, path: &str) -> Result<&'static str, Problem> {
    let found = state.options().manual.iter().find(|(known, _)| *known == path);
    found.map(|(_, text)| *text).ok_or_else(|| {
        Problem::new(Code::RouteNotFound, "the manual has no such page; /llms.txt lists its pages")
    })
}

fn join_pages(pages: &[(&str, &str)]) -> String {
    let (before, after) = MANUAL_PAGE_MARKER;
    let markdown = pages.iter().filter(|(path, _)| path.ends_with(".md"));
    markdown.flat_map(|&(path, text)| [before, path, after, "\n", text, "\n"]).collect()
}

/// Turns the tables of the contents page into lists of links. The links are relative, so that they
/// also work under a path prefix.
fn render_index(contents: &str, version: &str) -> String {
    let mut index = format!(
        "# AeroDB {version}\n\n\
         > A replicated document database with a Supabase-compatible API: auth, REST, SQL, file \
         storage, functions and realtime.\n\n\
         These pages describe the version that this node runs. [llms-full.txt](llms-full.txt) \
         contains all of them, and [openapi.json](openapi.json) describes the HTTP API.\n"
    );
    let mut heading = None;
    for line in contents.lines() {
        if line.starts_with("##") {
            heading = Some(line.trim_start_matches(['#', ' ']));
        } else if let Some((title, rest)) =
            line.strip_prefix("| [").and_then(|row| row.split_once("]("))
            && let Some((path, topics)) = rest.split_once(") | ")
        {
            if let Some(heading) = heading.take() {
                index.push_str(&format!("\n## {heading}\n\n"));
            }
            let topics = topics.trim_end_matches([' ', '|']);
            index.push_str(&format!("- [{title}](docs/{path}): {topics}\n"));
        }
    }
    index
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn llms_txt_lists_the_pages_under_their_nearest_heading() {
        let contents = "# Manual\n## Guides\n### Data\n| Page | Topics |\n|---|---|\n\
                        | [A](guides/a.md) | One (1) |\n| [B](b.md) | Two |\n## Empty\nText\n";
        let index = render_index(contents, "1.2.3");
        assert!(index.starts_with("# AeroDB 1.2.3\n\n> "), "{index}");
        let links = "API.\n\n## Data\n\n- [A](docs/guides/a.md): One (1)\n- [B](docs/b.md): Two\n";
        assert!(index.ends_with(links), "{index}");
    }
}
