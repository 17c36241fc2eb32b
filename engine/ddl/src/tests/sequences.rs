//! The bounds of sequences.

use super::*;
use crate::planning::StoredCatalog;

#[test]
fn a_sequence_keeps_its_maximum_unless_its_column_enforces_it() {
    let mut stored = StoredCatalog::default();
    apply(&mut stored, "create table t (small smallint, large bigint)");
    for (options, expected) in [
        ("maxvalue 32767", Some(32_767)),
        ("as integer", Some(2_147_483_647)),
        ("as smallint owned by t.large", Some(32_767)),
        ("as smallint; alter sequence s owned by t.small", None),
        ("as smallint; alter sequence s as bigint", None),
    ] {
        let plan = try_plan(&stored, &format!("create sequence s {options}")).unwrap();
        let bounds = plan.definitions.unwrap().sequences[0].bounds;
        assert_eq!(bounds.map(|it| it.maximum), expected, "{options}");
    }
}

#[test]
fn revocations_from_the_service_role_are_stored_from_level_10() {
    for is_below_level_10 in [false, true] {
        let mut stored = StoredCatalog { is_below_level_10, ..StoredCatalog::default() };
        apply(&mut stored, crate::POSTGRES_RULES_ON);
        let revoke = "revoke update on sequence public.s from service_role";
        apply(&mut stored, &format!("create sequence s; {revoke}"));
        assert_eq!(stored.definitions.source.contains(revoke), !is_below_level_10);
        for usage in &stored.definitions.sequence_usage {
            let is_denied = usage.function == "setval" && !is_below_level_10;
            assert_eq!(usage.is_denied_to_service, is_denied, "{}", usage.function);
        }
    }
}

#[test]
fn the_upgrade_lets_only_roles_with_select_read_a_sequence() {
    let list_readers = |definitions: &SqlDefinitions| -> Vec<String> {
        let records = definitions.sequence_usage.iter().filter(|it| it.function == "select");
        records.flat_map(|it| it.grantees.clone()).collect()
    };
    let mut stored = StoredCatalog { is_below_level_10: true, ..StoredCatalog::default() };
    apply(&mut stored, crate::POSTGRES_RULES_ON);
    apply(&mut stored, "create sequence s; revoke select on sequence s from anon");
    assert!(list_readers(&stored.definitions).is_empty());

    stored.is_below_level_10 = false;
    let readers = list_readers(&crate::plan_upgrade(&stored).unwrap().definitions);
    for (role, can_read) in [("authenticated", true), ("anon", false), ("scoped_key", false)] {
        assert_eq!(readers.iter().any(|it| it == role), can_read, "{role}");
    }
}

#[test]
fn the_minimum_is_stored_from_level_10() {
    for is_below_level_10 in [false, true] {
        let mut stored = StoredCatalog { is_below_level_10, ..StoredCatalog::default() };
        apply(&mut stored, "create sequence s minvalue 0 start 1");
        let is_stored =
            stored.definitions.source.contains("start with 1 increment by 1 minvalue 0");
        assert_eq!(is_stored, !is_below_level_10);
    }
}

#[test]
fn a_widened_serial_of_an_earlier_release_keeps_its_type() {
    let mut stored = StoredCatalog::default();
    apply(&mut stored, "create table t (n serial)");
    let mut stored = stored_records::remove_typed_records(&stored);
    apply(&mut stored, "alter table t alter n type bigint");
    let identities = &stored.collections[0].table.as_ref().unwrap().identities;
    let mut annotations = identities.iter().flat_map(|it| &it.parts).flat_map(|it| &it.annotations);
    assert!(annotations.any(|it| it.values == ["integer"]));
}
