//! Tests `ALTER FUNCTION ... OWNER TO` a custom role. A `SECURITY DEFINER` function then runs under
//! the grants and policies of that role, which the planner stores in `owner_roles`.

use aerodb_sql::base::sqlstate;

use super::exports::diff_change;
use super::*;
use crate::planning::{SqlFile, StoredCatalog, plan_files};
use crate::rendering::render_definitions_file;

const REPORTS: &str = "create role reporter;
    create table sales (id int primary key, region text);
    alter table sales enable row level security;
    create policy north on sales to reporter using (region = 'north');
    grant select (id) on sales to reporter;
    create function has_sale(wanted int) returns boolean language sql stable security definer
      as 'select exists (select 1 from sales where id = wanted)';";
const TRANSFER: &str = "alter function has_sale owner to reporter;";

#[test]
fn a_policy_does_not_inline_the_function_of_a_custom_role() {
    let mut stored = StoredCatalog::default();
    // An inlined `is_member` appears in the policy's filter as a `$from` lookup.
    assert!(list_policies(&apply(&mut stored, NOTES), "notes").contains("$from"));
    let plan = apply(&mut stored, "create role clerk; alter function is_member owner to clerk");
    assert!(!list_policies(&plan, "notes").contains("$from"));
}

#[test]
fn the_rights_of_an_owner_follow_the_definitions() {
    let mut stored = StoredCatalog::default();
    apply(&mut stored, &format!("{REPORTS}{TRANSFER}"));
    let error = try_plan(&stored, "alter function has_sale set row_security = off").unwrap_err();
    assert_eq!(error.error.code, sqlstate::FEATURE_NOT_SUPPORTED);
    // Each case has the owner's row condition on `sales` after the script. Empty means all rows.
    for (script, expected) in [
        ("alter table sales rename region to area", "((area = 'north'\n))"),
        ("alter function has_sale rename to is_sold; drop policy north on sales", "false"),
        ("alter role reporter bypassrls", ""),
        ("alter function is_sold set row_security = off", ""),
    ] {
        apply(&mut stored, script);
        assert_eq!(stored.definitions.owner_roles[0].grants[0].using, expected, "{script}");
    }
    apply(&mut stored, "revoke all on sales from reporter");
    assert!(stored.definitions.owner_roles[0].grants.is_empty());
    let error = try_plan(&stored, "drop role reporter").unwrap_err().error;
    assert_eq!(error.code, sqlstate::DEPENDENT_OBJECTS_STILL_EXIST);
}

#[test]
fn diffs_and_project_files_keep_owners() {
    assert!(diff_change(REPORTS, TRANSFER).script.contains("owner to reporter"));
    let owned = format!("{REPORTS}{TRANSFER}");
    let back = diff_change(&owned, "alter function has_sale owner to postgres");
    assert!(back.script.contains("owner to postgres"));
    assert!(diff_change(&owned, "alter role reporter bypassrls").script.contains("bypassrls"));

    let mut stored = StoredCatalog::default();
    apply(&mut stored, &owned);
    let content = render_definitions_file(&stored.definitions);
    let files = [SqlFile { name: "definitions.sql", content: &content }];
    let pushed = plan_files(&StoredCatalog::default(), &files).unwrap().definitions.unwrap();
    assert_eq!(pushed.functions[0].owner.as_deref(), Some("reporter"));
}

#[test]
fn the_columns_of_an_owner_are_stored_in_the_order_of_their_grantees() {
    let mut stored = StoredCatalog::default();
    apply(&mut stored, &format!("{REPORTS}{TRANSFER} grant select (region) on sales to public"));
    assert_eq!(stored.definitions.owner_roles[0].grants[0].columns, ["region", "id"]);
}
