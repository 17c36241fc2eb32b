//! Writes names and strings as SQL, for the whole workspace.

use std::collections::BTreeSet;
use std::sync::LazyLock;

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

/// The keywords that PostgreSQL does not accept as a name in every position.
const QUOTED_KEYWORDS: &str = "all analyse analyze and any array as asc asymmetric authorization \
    between bigint binary bit boolean both case cast char character check coalesce collate \
    collation column concurrently constraint create cross current_catalog current_date \
    current_role current_schema current_time current_timestamp current_user dec decimal default \
    deferrable desc distinct do else end except exists extract false fetch float for foreign \
    freeze from full grant greatest group grouping having ilike in initially inner inout int \
    integer intersect interval into is isnull join lateral leading least left like limit \
    localtime localtimestamp national natural nchar none normalize not notnull null nullif \
    numeric offset on only or order out outer overlaps overlay placing position precision \
    primary real references returning right row select session_user setof similar smallint some \
    substring symmetric table tablesample then time timestamp to trailing treat trim true union \
    unique user using values varchar variadic verbose when where window with";

/// Further keywords that PostgreSQL 18 quotes. `quote_ident` does not, because values that earlier
/// versions computed with it are stored.
const FURTHER_KEYWORDS: &str = "json json_array json_arrayagg json_exists json_object \
    json_objectagg json_query json_scalar json_serialize json_table json_value merge_action \
    system_user xmlattributes xmlconcat xmlelement xmlexists xmlforest xmlnamespaces xmlparse \
    xmlpi xmlroot xmlserialize xmltable";

/// Quotes a name, unless it is in lowercase and not one of `keywords`.
fn quote_if_needed(name: &str, keywords: &BTreeSet<&str>) -> String {
    let is_plain = name.starts_with(|first: char| first.is_ascii_lowercase() || first == '_')
        && name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_'))
        && !keywords.contains(name);
    if is_plain { name.to_owned() } else { quote_always(name) }
}

/// A name as stored definitions and dumps write it.
pub fn quote_name(name: &str) -> String {
    static KEYWORDS: LazyLock<BTreeSet<&str>> =
        LazyLock::new(|| RESERVED_WORDS.split(' ').collect());
    quote_if_needed(name, &KEYWORDS)
}

/// The SQL function `quote_ident`.
pub(crate) fn quote_ident(name: &str) -> String {
    static KEYWORDS: LazyLock<BTreeSet<&str>> =
        LazyLock::new(|| QUOTED_KEYWORDS.split(' ').collect());
    quote_if_needed(name, &KEYWORDS)
}

/// A name as PostgreSQL 18 prints it in the system catalog.
pub fn quote_printed(name: &str) -> String {
    static KEYWORDS: LazyLock<BTreeSet<&str>> =
        LazyLock::new(|| QUOTED_KEYWORDS.split(' ').chain(FURTHER_KEYWORDS.split(' ')).collect());
    quote_if_needed(name, &KEYWORDS)
}

/// A name in double quotes.
pub fn quote_always(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// A string literal.
pub fn quote_string(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}
