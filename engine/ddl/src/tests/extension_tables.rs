//! The app's tables in the schema `extensions`.

use super::*;
use crate::planning::StoredCatalog;

#[test]
fn a_table_in_extensions_is_like_one_in_an_unexposed_schema() {
    let script = "create table extensions.counts (id serial primary key, owner uuid);
        grant select, delete on extensions.counts to authenticated;
        revoke delete on all tables in schema extensions from authenticated;
        alter table extensions.counts enable row level security;
        create policy own on extensions.counts using (owner = auth.uid())";
    let mut stored = StoredCatalog::default();
    apply(&mut stored, "create schema hidden; grant usage on schema hidden to public");
    let expected = apply(&mut stored, &script.replace("extensions", "hidden"));
    let plan = apply(&mut stored, script);
    assert_eq!(
        list_policies(&plan, "extensions_counts").replace("extensions", "hidden"),
        list_policies(&expected, "hidden_counts")
    );
    apply(&mut stored, "drop table extensions.counts");
    assert_eq!(stored.collections.iter().count(), 1);
}
