//! Triggers on `auth.users` and `storage.objects`.

use super::*;
use crate::catalog::credential::USERS;
use crate::prepare::{SystemCollection, SystemWrite};

const ANN: &str = "00000000-0000-4000-8000-000000000001";
const OBJECTS: SystemCollection =
    SystemCollection { name: "_objects", indexes: &[], history_seconds: 0 };

fn start_with_user_trigger(event: &str, body: &str) -> TestLeader {
    let mut leader = start();
    let triggers = vec![trigger("t", event, "auth.users", "f")];
    define(&mut leader, &[trigger_function("f", body)], triggers, Vec::new());
    leader
}

fn patch_ann(patch: Json) -> SystemWrite {
    SystemWrite::new().patch(&USERS, ANN, &patch).unwrap()
}

#[test]
fn user_triggers_fire_only_for_visible_changes() {
    let mut leader = start();
    define(&mut leader, &[], log_triggers("auth.users"), Vec::new());
    let log = |operation| format!("before {operation} users {ANN};after {operation} users {ANN};");
    accept(&mut leader, &sign_in(ANN, "authenticated", "{}"));
    assert_eq!(take_log(&mut leader), log("insert"));
    accept(&mut leader, &patch_ann(json!({ "session_epoch": 2 })).command(None));
    assert_eq!(take_log(&mut leader), "");
    accept(&mut leader, &patch_ann(json!({ "email": "ann@example.com" })).command(None));
    assert_eq!(take_log(&mut leader), log("update"));
    accept(&mut leader, &SystemWrite::new().delete(&USERS, ANN).unwrap().command(None));
    assert_eq!(take_log(&mut leader), log("delete"));
}

#[test]
fn failing_trigger_fails_a_sign_up_but_spares_operators() {
    let mut leader = start_with_user_trigger("after insert or update", "raise exception 'no';");
    assert_eq!(refuse(&mut leader, &sign_in(ANN, "authenticated", "{}")), "P0001");
    assert_eq!(read(&leader, USERS.name, ANN), Json::Null);
    accept(&mut leader, &sign_in(ANN, "admin", "{}"));
    accept(&mut leader, &patch_ann(json!({ "role": "authenticated" })).command(None));
}

#[test]
fn before_trigger_changes_only_a_users_metadata() {
    let body = "new.raw_app_meta_data := jsonb_build_object('anonymous', auth.uid() is null);
        return new;";
    let mut leader = start_with_user_trigger("before update", body);
    accept(&mut leader, &sign_in(ANN, "authenticated", "{}"));
    let change = patch_ann(json!({ "email": "ann@example.com" }));
    accept(&mut leader, &change.command(Some(user_caller(ANN))));
    assert_eq!(read(&leader, USERS.name, ANN)["app_metadata"], json!({ "anonymous": true }));
    for body in ["new.role := 'admin'; return new;", "return null;"] {
        let mut leader = start_with_user_trigger("before insert", body);
        refuse(&mut leader, &sign_in(ANN, "authenticated", "{}"));
        assert_eq!(read(&leader, USERS.name, ANN), Json::Null, "{body}");
    }
}

#[test]
fn object_triggers_fire() {
    let mut leader = start();
    define(&mut leader, &[], log_triggers("storage.objects"), Vec::new());
    let object = json!({ "object_id": ANN, "bucket_id": "b", "name": "a.txt" });
    accept(&mut leader, &SystemWrite::new().insert(&OBJECTS, ANN, &object).unwrap().command(None));
    let expected = format!("before insert objects {ANN};after insert objects {ANN};");
    assert_eq!(take_log(&mut leader), expected);
}

#[test]
fn moving_a_file_is_an_update() {
    let mut leader = start();
    let describe = |name| json!({ "object_id": ANN, "bucket_id": "b", "name": name });
    let upload = SystemWrite::new().put(&OBJECTS, "a", &describe("a")).unwrap();
    accept(&mut leader, &upload.command(None));
    define(&mut leader, &[], log_triggers("storage.objects"), Vec::new());
    let log =
        |operation| format!("before {operation} objects {ANN};after {operation} objects {ANN};");
    let moving = SystemWrite::new().delete(&OBJECTS, "a").unwrap();
    accept(&mut leader, &moving.put(&OBJECTS, "b", &describe("b")).unwrap().command(None));
    assert_eq!(take_log(&mut leader), log("update"));
    accept(&mut leader, &SystemWrite::new().delete(&OBJECTS, "b").unwrap().command(None));
    assert_eq!(take_log(&mut leader), log("delete"));
}
