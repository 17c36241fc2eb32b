//! Privileges on `realtime.messages`.

use super::*;
use crate::planning::StoredCatalog;
use crate::rendering::settings::POSTGRES_RULES_ON;

#[test]
fn a_revoked_privilege_closes_channels_until_it_is_granted_again() {
    let mut stored = StoredCatalog::default();
    apply(&mut stored, POSTGRES_RULES_ON);
    let revoke = "revoke insert on realtime.messages from authenticated";
    let older = StoredCatalog { is_below_level_10: true, ..stored.clone() };
    assert!(try_plan(&older, revoke).is_err());
    apply(&mut stored, revoke);
    for (script, is_denied) in [
        ("create policy members on realtime.messages using (true)", true),
        ("grant insert on realtime.messages to public", false),
        ("revoke all on all tables in schema realtime from public", true),
        ("grant all on realtime.messages to authenticated", false),
    ] {
        apply(&mut stored, script);
        let source = &stored.definitions.functions[0].source;
        assert_eq!(source.contains("else current_user <> 'authenticated'"), is_denied, "{script}");
    }
}
