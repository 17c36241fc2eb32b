//! Quotes names as PostgreSQL does. Stored definitions quote more words, such as `storage`.

use std::sync::LazyLock;

use aerodb_sql::names::quote_always;
use aerodb_sql::{ScalarExpression, SqlType, SqlValue};

use crate::syntax::names::ObjectKey;

/// Far more than the longest name needs.
const QUOTING_STEPS_MAX: u64 = 10_000;

static QUOTE_IDENT: LazyLock<ScalarExpression> = LazyLock::new(|| {
    ScalarExpression::bind("quote_ident($1)", &SqlType::Text).expect("a built-in function")
});

pub(super) fn quote_name(name: &str) -> String {
    match QUOTE_IDENT.evaluate(&SqlValue::text(name), QUOTING_STEPS_MAX) {
        Ok(quoted) => quoted.to_string(),
        Err(_) => quote_always(name),
    }
}

pub(super) fn quote_key((schema, name): &ObjectKey) -> String {
    format!("{}.{}", quote_name(schema), quote_name(name))
}

pub(super) fn list_names(names: &[String]) -> String {
    names.iter().map(|name| quote_name(name)).collect::<Vec<_>>().join(", ")
}
