//! `pg_get_keywords`, from which drivers learn the names that they must quote.

use aerodb_sql::{SqlResult, SqlValue};

use super::{FunctionCall, FunctionTable};
use crate::system_catalog::row_set::CatalogCell;

/// Converts an entry of `keywords.txt` into a result row. In `array:R!`, `R` is the category code,
/// which defaults to `U`, and `!` means that the word needs `AS` to be a column label.
fn describe_keyword(entry: &str) -> Vec<SqlValue> {
    let is_bare = !entry.ends_with('!');
    let entry = entry.trim_end_matches('!');
    let (word, code) = entry.split_once(':').unwrap_or((entry, "U"));
    let category = match code {
        "C" => "unreserved (cannot be function or type name)",
        "T" => "reserved (can be function or type name)",
        "R" => "reserved",
        _ => "unreserved",
    };
    vec![
        SqlValue::text(word),
        SqlValue::text(code),
        SqlValue::Bool(is_bare),
        SqlValue::text(category),
        SqlValue::text(if is_bare { "can be bare label" } else { "requires AS" }),
    ]
}

fn list_keywords(call: &FunctionCall<'_>) -> SqlResult<CatalogCell> {
    let entries = include_str!("keywords.txt").lines().skip(1).flat_map(str::split_whitespace);
    call.return_rows(entries.map(describe_keyword).collect())
}

pub(super) fn register(table: &mut FunctionTable) {
    let result = "-> setof row word:text catcode:char barelabel:bool catdesc:text baredesc:text";
    table.add("pg_get_keywords", result, list_keywords).reads_definitions = false;
}
