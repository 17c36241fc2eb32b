//! `docs/reference/errors.md` lists every error code.

use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};

use aerodb_api_http::error::Code;

/// Set to write the generated page instead of comparing it.
const UPDATE: &str = "AERODB_UPDATE_DOCS";

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().to_owned()
}

/// `docs/reference/errors.md`.
fn errors_page() -> String {
    let mut page = String::from(
        "# Error codes\n\n\
         Errors are returned as `application/problem+json` (RFC 9457). Handle them by `code`, which\n\
         is stable across releases. `detail` describes the problem, `errors` identifies the invalid\n\
         parts of the request, and `request_id` identifies the request in the node's logs. Every\n\
         503 response includes a `Retry-After` header.\n\n\
         ```\n\
         {\"code\":\"not_found\",\"status\":404,\"title\":\"Document not found\",\"detail\":\"…\",\"request_id\":\"…\"}\n\
         ```\n\n\
         This page is generated from the source code.\n\n\
         | Code | Status | Description |\n|---|--:|---|\n",
    );
    for code in Code::ALL {
        let meaning = code.meaning().replace('|', "\\|");
        writeln!(page, "| `{}` | {} | {meaning} |", code.name(), code.status()).unwrap();
    }
    page
}

#[test]
fn every_error_code_is_listed() {
    let path = root().join("docs/reference/errors.md");
    if std::env::var_os(UPDATE).is_some() {
        fs::write(&path, errors_page()).unwrap();
    }
    let found = fs::read_to_string(&path).unwrap_or_default();
    assert!(
        found == errors_page(),
        "docs/reference/errors.md is not what the code says: run this test with {UPDATE}=1"
    );
}
