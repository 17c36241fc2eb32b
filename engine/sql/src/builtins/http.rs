//! Placeholders for the extension `http`, which is unsupported: its requests wait for a response,
//! and a replicated write cannot wait. Its types are defined so that functions can declare
//! variables of them, but every call fails.

use std::sync::LazyLock;

use crate::base::{QualifiedName, SqlError, sqlstate};
use crate::value::{RowType, SqlType};

const FUNCTIONS: &str = "http http_delete http_get http_head http_header http_headers http_patch \
                         http_post http_put http_reset_curlopt http_set_curlopt";

/// Built once, because overloads are told apart by the identity of their row types.
static TYPES: LazyLock<[(&str, SqlType); 4]> = LazyLock::new(|| {
    use SqlType::{Int4, Text};
    let build = |fields: &[(&str, SqlType)]| {
        let fields = fields.iter().map(|(name, it)| ((*name).to_owned(), it.clone()));
        SqlType::Row(RowType::new(fields.collect()).expect("a small row type"))
    };
    let header = build(&[("field", Text), ("value", Text)]);
    let request = build(&[
        ("method", Text),
        ("uri", Text),
        ("headers", header.to_array()),
        ("content_type", Text),
        ("content", Text),
    ]);
    let response = build(&[
        ("status", Int4),
        ("content_type", Text),
        ("headers", header.to_array()),
        ("content", Text),
    ]);
    [
        ("http_method", Text),
        ("http_header", header),
        ("http_request", request),
        ("http_response", response),
    ]
});

fn is_in_extension_schema(name: &QualifiedName) -> bool {
    matches!(name.schema.as_deref(), None | Some("extensions" | "public"))
}

pub(crate) fn find_type(name: &QualifiedName) -> Option<&'static SqlType> {
    let found = TYPES.iter().find(|it| it.0 == name.name && is_in_extension_schema(name));
    found.map(|it| &it.1)
}

pub(crate) fn is_function(name: &QualifiedName) -> bool {
    is_in_extension_schema(name) && FUNCTIONS.split(' ').any(|known| known == name.name)
}

/// Builds the error for a call. Unlike other unsupported-feature errors, it can be caught by an
/// exception block, as a network error would be.
pub(crate) fn report_call(name: &QualifiedName) -> SqlError {
    let mut error = error!(sqlstate::FEATURE_NOT_SUPPORTED, "the function {name} is not supported");
    error.hint = Some("Use net.http_post, which does not wait for the response.".to_owned());
    error
}
