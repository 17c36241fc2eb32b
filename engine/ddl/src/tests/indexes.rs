//! The native forms of indexes, including those that earlier releases have stored.

use super::stored_records::remove_typed_records;
use super::*;
use crate::planning::upgrade::read_translations;
use crate::planning::{SqlFile, StoredCatalog, plan_files};
use crate::rendering::render_table_file;

const PEOPLE: &str = r#"
    create table people (id int primary key, name text, email citext, idle interval);
    create index by_lower on people (lower(name));
    create index by_email on people (email);
    create index by_part on people using gin (name extensions.gin_trgm_ops);
    create index by_name on people (name collate "en-x-icu");"#;
const FORM_PATHS: [&str; 5] =
    ["name.$lower", "email.$lower", "name.$substrings", "name", "name.$collate1"];

/// The first field of each index that SQL owns.
fn list_paths(stored: &StoredCatalog) -> Vec<String> {
    let tables = read_translations(stored).unwrap();
    tables["people"].indexes.iter().map(|index| index.fields[0].path.clone()).collect()
}

fn check_unchanged_by_push(stored: &StoredCatalog) {
    let content =
        &render_table_file(stored.collections.iter().next().unwrap().table.as_ref().unwrap());
    let plan = plan_files(stored, &[SqlFile { name: "people", content }]).unwrap();
    assert!(plan.collections.is_empty());
}

#[test]
fn new_indexes_keep_their_forms_in_the_stored_source() {
    let mut stored = StoredCatalog::default();
    apply(&mut stored, PEOPLE);
    assert_eq!(list_paths(&stored), FORM_PATHS);
    check_unchanged_by_push(&stored);
}

#[test]
fn indexes_without_forms_change_only_through_reindex() {
    let mut stored = StoredCatalog::default();
    apply(&mut stored, PEOPLE.split(';').next().unwrap());
    let mut stored = remove_typed_records(&stored);
    // Below feature level 9, the source had no operator classes and collations.
    stored.collections.iter_mut().next().unwrap().table.as_mut().unwrap().source += "
        create index by_lower on public.people (lower(name));
        create index by_email on public.people (email);
        create index by_part on public.people using gin (name);
        create index by_name on public.people (name);";
    apply(&mut stored, "alter table people add age int");
    assert_eq!(list_paths(&stored), ["email", "name"]);
    check_unchanged_by_push(&stored);
    apply(&mut stored, "reindex table people");
    assert_eq!(list_paths(&stored), FORM_PATHS[..4]);
}

#[test]
fn an_index_that_serves_no_query_has_a_warning() {
    let mut stored = StoredCatalog::default();
    apply(&mut stored, PEOPLE);
    for (keys, expected) in [
        ("idle", 1),
        ("md5(name)", 1),
        ("lower(upper(name))", 1),
        ("upper(name)", 0),
        ("name, idle", 0),
    ] {
        let plan = apply(&mut stored, &format!("create index on people ({keys})"));
        let warnings = plan.notices.iter().filter(|notice| notice.level == "warning");
        assert_eq!(warnings.count(), expected, "{keys}");
    }
    let plan = apply(&mut stored, "create unique index on people (name, id)");
    assert!(plan.notices.iter().any(|notice| notice.level == "warning"));
}

#[test]
fn a_unique_key_on_a_name_has_ascii_rules() {
    let script = "create table people (id int primary key, login name);
        create unique index by_login on people (lower(login))";
    let mut stored = StoredCatalog::default();
    apply(&mut stored, script);
    assert_eq!(list_paths(&stored), ["login.$lower.$ascii", "login.$lower"]);
    check_unchanged_by_push(&stored);

    // Only the upgrade replaces an existing index.
    let mut older = remove_typed_records(&stored);
    apply(&mut older, "alter table people add age int");
    assert_eq!(list_paths(&older), ["login.$lower"]);
}
