//! Filter parse errors.

/// The kind of a filter parse error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FilterErrorKind {
    /// A malformed filter or operand.
    InvalidFilter,
    /// A name that starts with `$` but is not an operator.
    UnknownOperator,
    /// An invalid field path.
    InvalidPath,
    /// Deeper than [`FILTER_DEPTH_MAX`](crate::document::filter::FILTER_DEPTH_MAX) or
    /// [`FILTER_OPERAND_DEPTH_MAX`](crate::document::filter::FILTER_OPERAND_DEPTH_MAX).
    TooDeep,
    /// More than [`FILTER_NODES_MAX`](crate::document::filter::FILTER_NODES_MAX),
    /// [`FILTER_LIST_LEN_MAX`](crate::document::filter::FILTER_LIST_LEN_MAX),
    /// [`REGEXES_PER_FILTER_MAX`](crate::document::filter::REGEXES_PER_FILTER_MAX) or
    /// [`REGEX_PATTERN_BYTES_MAX`](crate::document::filter::REGEX_PATTERN_BYTES_MAX).
    TooLarge,
}

impl FilterErrorKind {
    /// The stable error code.
    pub const fn code(self) -> &'static str {
        match self {
            FilterErrorKind::InvalidFilter => "invalid_filter",
            FilterErrorKind::UnknownOperator => "unknown_operator",
            FilterErrorKind::InvalidPath => "invalid_path",
            FilterErrorKind::TooDeep => "filter_too_deep",
            FilterErrorKind::TooLarge => "filter_too_large",
        }
    }
}

/// A filter parse error and its location.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}{}", format_location(path))]
pub struct Error {
    /// Kind of the error.
    pub kind: FilterErrorKind,
    /// The location in the filter, as a JSON Pointer (RFC 6901); empty for the whole filter.
    pub path: String,
    /// A human-readable message.
    pub message: String,
}

fn format_location(path: &str) -> String {
    if path.is_empty() { String::new() } else { format!(" (at `{path}`)") }
}

impl Error {
    /// The stable error code.
    pub const fn code(&self) -> &'static str {
        self.kind.code()
    }
}
