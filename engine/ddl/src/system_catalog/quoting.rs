//! Quotes names as PostgreSQL does. Stored definitions quote more words, such as `storage`.

pub(super) use aerodb_sql::names::quote_printed as quote_name;

use crate::syntax::names::ObjectKey;

pub(super) fn quote_key((schema, name): &ObjectKey) -> String {
    format!("{}.{}", quote_name(schema), quote_name(name))
}

pub(super) fn list_names(names: &[String]) -> String {
    names.iter().map(|name| quote_name(name)).collect::<Vec<_>>().join(", ")
}
