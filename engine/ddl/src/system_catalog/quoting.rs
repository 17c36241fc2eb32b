//! Quotes identifiers in catalog output exactly where PostgreSQL does. The functions of the same
//! names in `rendering`, which write stored definitions, quote more words, such as `storage`.

use aerodb_sql::FullName;
use aerodb_sql::catalog::names::{apply_edits, quote_always};

use crate::syntax::tokens::{TokenKind, tokenize};

pub(super) use aerodb_sql::catalog::names::quote_printed as quote_name;

/// The unreserved keywords that are printed in lowercase, in type names and partition bounds.
const LOWERCASE_KEYWORDS: [&str; 12] = [
    "day",
    "double",
    "hour",
    "minute",
    "modulus",
    "month",
    "remainder",
    "second",
    "varying",
    "without",
    "year",
    "zone",
];

pub(super) fn quote_key(FullName { schema, name }: &FullName) -> String {
    format!("{}.{}", quote_name(schema), quote_name(name))
}

/// Quotes `names` where necessary, and joins them with commas.
pub(super) fn list_names(names: &[String]) -> String {
    names.iter().map(|name| quote_name(name)).collect::<Vec<_>>().join(", ")
}

/// Quotes every name in `printed`, for `quote_all_identifiers`. The printer writes keywords in
/// uppercase unless they are reserved, so any other word is a name. The exceptions are
/// [`LOWERCASE_KEYWORDS`]. A name that equals one of them stays unquoted, which means the same.
pub(super) fn quote_all_names(printed: &str) -> String {
    let mut edits = Vec::new();
    for token in tokenize(printed) {
        let word = &printed[token.offset..token.end];
        if token.kind == TokenKind::Word
            && quote_name(word) == word
            && !LOWERCASE_KEYWORDS.contains(&word)
        {
            edits.push((token.offset..token.end, quote_always(word)));
        }
    }
    apply_edits(printed, edits)
}
