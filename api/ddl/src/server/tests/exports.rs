//! Diffs and dumps.

use super::*;

/// The catalogs before and after `change`.
fn build_catalogs(base: &str, change: &str) -> (StoredCatalog, StoredCatalog) {
    let mut old = StoredCatalog::default();
    apply(&mut old, base);
    let mut new = old.clone();
    apply(&mut new, change);
    (old, new)
}

/// The diff for `change`, which must reproduce it.
fn diff_change(base: &str, change: &str) -> SchemaDiff {
    let (mut old, new) = build_catalogs(base, change);
    let diff = diff_catalogs(&old, &new).unwrap();
    apply(&mut old, &diff.script);
    assert_eq!(diff_catalogs(&old, &new).unwrap().script, "", "after {}", diff.script);
    diff
}

#[test]
fn a_diff_never_truncates_and_warns_about_conversions() {
    let base = "create domain short as varchar(3);
        create table plans (id int primary key, price numeric(8, 2), code varchar(9))";
    for (change, ending, warnings) in [
        ("code type text", "type text;\n", 0),
        ("code type varchar(3)", "type character varying(3);\n", 1),
        ("code type short", "type public.short;\n", 1),
        ("price type int using price * 100", "using price::integer;\n", 1),
    ] {
        let diff = diff_change(base, &format!("alter table plans alter {change}"));
        assert!(diff.script.ends_with(ending), "{diff:?}");
        assert_eq!(diff.warnings.len(), warnings, "{diff:?}");
    }
}

#[test]
fn a_diff_renames_an_enum() {
    let base = "create type mood as enum ('calm', 'busy');
        create table days (id int primary key, mood mood default 'calm')";
    let diff = diff_change(base, "alter type mood rename to day_mood");
    assert_eq!(diff.script, "alter type public.mood rename to day_mood;\n");
}
