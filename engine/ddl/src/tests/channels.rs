//! Tests that `GRANT` and `REVOKE` on `realtime.messages` and `storage.objects` control access to
//! realtime channels and to files.

use super::alterations::render_after;
use super::exports::diff_change;
use super::*;
use crate::planning::StoredCatalog;

#[test]
fn a_revoked_privilege_closes_channels_until_it_is_granted_again() {
    let mut stored = StoredCatalog::default();
    let revoke = "revoke insert on realtime.messages from authenticated";
    apply(&mut stored, revoke);
    for (script, is_denied) in [
        ("create policy members on realtime.messages using (true)", true),
        ("grant insert on realtime.messages to public", false),
        ("revoke all on all tables in schema realtime from public", true),
        ("grant all on realtime.messages to authenticated", false),
    ] {
        apply(&mut stored, script);
        // Channel access is compiled into a generated function, which excludes a revoked role.
        let source = &stored.definitions.functions[0].source;
        assert_eq!(source.contains("else current_user <> 'authenticated'"), is_denied, "{script}");
    }
}

#[test]
fn policies_open_no_operation_on_files_that_is_revoked() {
    let mut stored = StoredCatalog::default();
    apply(&mut stored, "create policy photos on storage.objects using (bucket_id = 'photos')");
    let revoke = "revoke all on storage.objects from anon, authenticated";
    assert!(apply(&mut stored, revoke).file_policies_after.is_empty());
    let plan = apply(&mut stored, "grant select on storage.objects to anon");
    let [policy] = &plan.file_policies_after[..] else { panic!("expected one policy") };
    assert_eq!(policy.operation(), aerodb_proto::PolicyOperation::Select);
    assert_eq!(policy.roles, ["anon"]);
}

#[test]
fn a_revocation_of_the_schema_storage_is_kept_in_files_and_diffs() {
    let mut stored = StoredCatalog::default();
    let revoke = "revoke usage on schema storage from anon";
    assert!(render_after(&mut stored, revoke).contains(revoke));
    assert!(render_after(&mut stored, "grant all on storage.objects to anon").contains(revoke));
    assert!(!render_after(&mut stored, "grant all on schema storage to anon").contains(revoke));
    assert!(diff_change("", revoke).script.contains(revoke));
}
