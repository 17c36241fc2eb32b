//! The manual's list of built-in functions matches the registry.

use std::collections::BTreeSet;

use aerodb_sql::SqlType;
use aerodb_sql::testing::BuiltInOverload;

#[test]
fn manual_lists_every_function() {
    let page = include_str!("../../../../docs/reference/sql.md");
    let section = page.split("\n## ").find(|it| it.starts_with("Built-in functions")).unwrap();
    let listed: BTreeSet<&str> = section.split('`').skip(1).step_by(2).collect();

    // The registry also has operators, such as `+` and `is null`, and internal functions.
    let overloads = BuiltInOverload::list_all(&[SqlType::Text], &SqlType::Record).unwrap();
    let registered: BTreeSet<&str> = overloads
        .iter()
        .map(|overload| overload.name)
        .filter(|name| name.starts_with(char::is_alphabetic) && !name.contains(' '))
        .filter(|name| !name.starts_with("aerodb_") && !name.starts_with("pg_catalog."))
        .collect();
    let different: Vec<_> = listed.symmetric_difference(&registered).collect();
    assert!(different.is_empty(), "update docs/reference/sql.md for {different:?}");
}
