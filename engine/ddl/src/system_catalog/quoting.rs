//! Quotes identifiers in catalog output exactly where PostgreSQL does. The functions of the same
//! names in `rendering`, which write stored definitions, quote more words, such as `storage`.

use aerodb_sql::FullName;

pub(super) use aerodb_sql::catalog::names::quote_printed as quote_name;

pub(super) fn quote_key(FullName { schema, name }: &FullName) -> String {
    format!("{}.{}", quote_name(schema), quote_name(name))
}

/// Quotes `names` where necessary, and joins them with commas.
pub(super) fn list_names(names: &[String]) -> String {
    names.iter().map(|name| quote_name(name)).collect::<Vec<_>>().join(", ")
}
