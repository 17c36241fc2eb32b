//! Writes names and strings as SQL.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use crate::catalog::ObjectKey;

/// PostgreSQL's reserved words, and others that start a clause where a name can stand.
const RESERVED_WORDS: &str = "all analyse analyze and any array as asc asymmetric authorization \
    between binary both case cast check collate collation column compression concurrently \
    constraint create cross current_catalog current_date current_role current_schema current_time \
    current_timestamp current_user default deferrable desc distinct do domain else end except \
    exclude false fetch for foreign freeze from full function generated grant group having if \
    ilike in initially inner intersect into is isnull join lateral leading left like limit \
    localtime localtimestamp natural none not notnull null offset on only or order outer overlaps \
    placing primary references returning right routine schema select sequence session_user \
    similar some storage symmetric table tablesample then to trailing true union unique user \
    using variadic verbose when where window with";

static RESERVED: LazyLock<BTreeSet<&str>> = LazyLock::new(|| RESERVED_WORDS.split(' ').collect());

/// A name, quoted only if necessary.
pub fn quote_name(name: &str) -> String {
    let is_plain = name.starts_with(|first: char| first.is_ascii_lowercase() || first == '_')
        && name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_'))
        && !RESERVED.contains(name);
    if is_plain { name.to_owned() } else { quote_always(name) }
}

/// A name in double quotes.
pub fn quote_always(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// A name with its schema.
pub fn quote_key((schema, name): &ObjectKey) -> String {
    format!("{}.{}", quote_name(schema), quote_name(name))
}

/// A string literal.
pub fn quote_string(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}
