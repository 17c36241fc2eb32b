//! Why a value is not a filter.

/// Kind of fault in a filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FilterErrorKind {
    /// Not the shape that a filter or an operator needs.
    InvalidFilter,
    /// A name with `$` that is no operator.
    UnknownOperator,
    /// A field that no document can have.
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
    /// The stable word for this error.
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

/// Why a value is not a filter, and where.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}{}", place(path))]
pub struct Error {
    /// Kind of the error.
    pub kind: FilterErrorKind,
    /// The place within the filter, as a JSON pointer (RFC 6901); empty for the filter as a whole.
    pub path: String,
    /// Message for people.
    pub message: String,
}

fn place(path: &str) -> String {
    if path.is_empty() { String::new() } else { format!(" (at `{path}`)") }
}

impl Error {
    /// The stable word for this error.
    pub const fn code(&self) -> &'static str {
        self.kind.code()
    }
}
