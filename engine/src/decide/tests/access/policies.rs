//! Writes by users and anonymous callers, as tables.

use crate::decide::tests::*;

/// Notes that belong to `owner`; every signed-in user reads those that are `open`.
const NOTES: &str = r#"
    user ann authenticated
    user bob authenticated
    user eve editor
    policy c {"name":"own","operation":"all","using":{"owner":"$auth.uid"}}
    policy c {"name":"open","operation":"select","using":{"open":true}}
    insert c [{"id":"a","owner":"ann"},{"id":"b","owner":"bob"},{"id":"o","owner":"bob","open":true}]
"#;

#[track_caller]
fn check_notes(script: &str) -> TestLeader {
    check(&format!("{NOTES}{script}"))
}

#[test]
fn policies_are_required_for_any_access() {
    check(
        r#"
        user ann authenticated
        insert c {"id":"a"}
        insert c {"id":"b"} by=@ann                     => forbidden after 3
        put c a {} by=@ann                              => forbidden after 3
        patch c a {} by=@ann                            => forbidden after 3
        delete c a by=@ann                              => forbidden after 3
        delete c a by=@                                 => unauthorized after 3
        transact {"operations":[{"op":"get","collection":"c","id":"a"}]} by=@ann => forbidden [0] a after 3
        create d by=@ann                                => forbidden after 3
        policy c {"name":"p","operation":"all","using":{}} by=@ann => forbidden after 3
        "#,
    );
}

#[test]
fn policies_answer_not_found_for_hidden_documents() {
    check_notes(
        r#"
        patch c a {"n":1} by=@ann                       => changed 9 a@9
        patch c b {"n":1} by=@ann                       => not_found b after 3
        patch c b {"n":1} if=8 by=@ann                  => not_found b after 3
        patch c x {"n":1} if=8 by=@ann                  => not_found x after 3
        delete c b if=1 by=@ann                         => not_found b after 3
        put c b {"owner":"ann"} absent by=@ann          => not_found b after 3
        patch c o {"n":1} by=@ann                       => forbidden o after 3
        delete c o by=@ann                              => forbidden o after 3
        put c o {"owner":"ann"} by=@ann                 => forbidden o after 3
        delete c a by=@                                 => unauthorized after 3
        delete c a by=@ann                              => changed 10
        "#,
    );
}

#[test]
fn policies_check_documents_as_written() {
    check_notes(
        r#"
        insert c {"id":"n","owner":"ann"} by=@ann       => changed 9 n@9 created
        insert c {"id":"m","owner":"bob"} by=@ann       => forbidden [0] m after 3
        insert c [{"id":"m","owner":"ann"},{"id":"k"}] by=@ann => forbidden [1] k after 3
        insert c {"id":"b","owner":"ann"} by=@ann       => already_exists [0] b after 3
        upsert c [{"id":"n","owner":"ann","n":2}] by=@ann => changed 10 n@10
        upsert c [{"id":"b","owner":"ann"}] by=@ann     => not_found [0] b after 3
        patch c a {"owner":"bob"} by=@ann               => forbidden a after 3
        put c a {"owner":"bob"} by=@ann                 => forbidden a after 3
        upsert c new {"owner":"ann"} by=@ann            => changed 11 new@11 created
        upsert c other {"owner":"bob"} by=@ann          => forbidden other after 3
        "#,
    );
}

#[test]
fn policies_limit_bulk_writes() {
    check_notes(
        r#"
        append
        apply
        change c {} {"n":1} by=@ann                     => changed 9 matched 1 modified 1
        change c {} {"n":1} max=1 by=@bob               => too_many_affected after 4
        remove c {"id":{"$in":["a","b"]}} by=@bob       => changed 10 matched 1 modified 1
        change c {} {"owner":"eve"} by=@ann             => forbidden a after 4
        remove c {} by=@                                => unauthorized after 4
        "#,
    );
}

#[test]
fn policies_hide_documents_in_transactions() {
    let get = |rest: &str| {
        format!(r#"{{"operations":[{{"op":"get","collection":"c","id":"b"{rest}}}]}}"#)
    };
    check_notes(&format!(
        r#"
        transact {} by=@ann                             => unchanged 8 - after 3
        transact {} by=@bob                             => unchanged 8 b@8 after 3
        transact {} by=@ann                             => conflict [0] b after 3
        transact {} by=@ann                             => conflict [0] b after 3
        transact {{"read_revision":7,"operations":[{{"op":"get","collection":"c","id":"b"}}]}} by=@ann => unchanged 8 - after 3
        transact {{"read_revision":7,"operations":[{{"op":"get","collection":"c","id":"a"}}]}} by=@ann => conflict [0] a after 3
        transact {{"operations":[{{"op":"insert","collection":"c","id":"b","document":{{"owner":"ann"}},"if_revision":7}}]}} by=@ann => already_exists [0] b after 3
        "#,
        get(""),
        get(""),
        get(r#","if_revision":8"#),
        get(r#","if_exists":true"#),
    ));
}

#[test]
fn policies_hide_referring_documents_in_refusals() {
    let mut leader = check_notes(
        r#"
        create d [{"field":"note","collection":"c"}]
        create e [{"field":"note","collection":"c","on_delete":"cascade"}]
        insert d {"id":"secret","note":"a"}
        insert c {"id":"n","owner":"ann"} by=@ann
        insert e {"id":"hidden","note":"n"}
        delete c n by=@ann
        "#,
    );
    let mut delete = crate::testing::delete("c", "a");
    delete.caller = Some(crate::testing::user_caller("ann"));
    let refused = outcome(leader.decide(&delete));
    let Some(proto::outcome::Result::Refusal(refusal)) = refused.result else {
        panic!("{refused:?}")
    };
    assert_eq!((&*refusal.code, &*refusal.document_id), ("reference_violation", "a"));
    assert!(
        !refusal.detail.contains("secret") && !refusal.detail.contains("\"d\""),
        "{}",
        refusal.detail
    );
    leader.append();
    leader.apply();
    let view = leader.node.view();
    assert_eq!(
        view.get(&view.collection("e").unwrap(), "hidden").unwrap(),
        None,
        "it goes with the note"
    );
}

#[test]
fn policies_see_memberships_from_pending_writes() {
    check(
        r#"
        user ann authenticated
        create members
        policy c {"name":"team","operation":"all","using":{"team":{"$in":{"$from":"members","field":"team","where":{"user":"$auth.uid"}}}}}
        insert c {"id":"a","team":"red"} by=@ann        => forbidden [0] a after 3
        insert members {"id":"1","user":"ann","team":"red"}
        insert c {"id":"a","team":"red"} by=@ann        => changed 7 a@7 created
        delete members 1
        patch c a {"n":1} by=@ann                       => not_found a after 3
        append
        apply
        insert members {"id":"2","user":"ann","team":["blue","red"]}
        index members {"name":"user","fields":["user"]}
        append
        apply
        build
        append
        apply
        patch c a {"n":1} by=@ann                       => changed 12 a@12
        drop members
        patch c a {"n":1} by=@ann                       => not_found a after 6
        policy c {"name":"team","operation":"all","using":{"team":{"$in":{"$from":"gone","field":"t","where":{}}}}} => collection_not_found after 6
        "#,
    );
}

/// A nested lookup of the projects of the caller's teams.
const NESTED: &str = r#"{"name":"p","operation":"all","using":{"project":{"$in":{"$from":"projects","field":"name","where":{"team":{"$in":{"$from":"members","field":"team","where":{"user":"$auth.uid"}}}}}}}}"#;

#[test]
fn policies_list_by_the_lists_of_others() {
    check(&format!(
        r#"
        user ann authenticated
        create members
        create projects
        policy c {NESTED}
        insert projects [{{"id":"1","name":"x","team":"red"}},{{"id":"2","name":"y","team":"blue"}}]
        insert members {{"id":"1","user":"ann","team":"red"}}
        insert c {{"id":"a","project":"y"}} by=@ann     => forbidden [0] a after 3
        insert c {{"id":"a","project":"x"}} by=@ann     => changed 9 a@9 created
        patch members 1 {{"team":"blue"}}
        patch c a {{"n":1}} by=@ann                     => not_found a after 3
        append
        apply
        patch members 1 {{"team":"red"}}
        patch c a {{"n":1}} by=@ann                     => changed 12 a@12
        append
        apply
        drop members
        patch c a {{"n":2}} by=@ann                     => not_found a after 5
        "#
    ));
}

/// A lookup runs once for many documents, and again after the command has changed its result.
#[test]
fn policies_see_memberships_that_the_command_itself_writes() {
    let operation = |rest: &str| format!(r#"{{"op":{rest}}}"#);
    let join = operation(
        r#""insert","collection":"members","document":{"id":"1","user":"ann","team":"red"}"#,
    );
    let leave = operation(r#""delete","collection":"members","id":"1""#);
    let add = |id: &str| {
        operation(&format!(r#""insert","collection":"c","document":{{"id":"{id}","team":"red"}}"#))
    };
    let (a, b, d, e) = (add("a"), add("b"), add("d"), add("e"));
    check(&format!(
        r#"
        user ann authenticated
        create members
        policy members {{"name":"all","operation":"all","using":{{}}}}
        policy c {{"name":"team","operation":"all","using":{{"team":{{"$in":{{"$from":"members","field":"team","where":{{"user":"$auth.uid"}}}}}}}}}}
        transact {{"operations":[{a},{join}]}} by=@ann        => forbidden [0] a after 3
        transact {{"operations":[{join},{a},{b}]}} by=@ann    => changed 7 1@7+ a@7+ b@7+
        transact {{"operations":[{d},{leave}]}} by=@ann       => changed 8 d@8+ -
        transact {{"operations":[{join},{leave},{e}]}} by=@ann => forbidden [2] e after 3
        "#
    ));
}

/// A lookup needs no index on IDs, and no index that covers all its conditions.
#[test]
fn lists_of_large_collections_need_few_indexes() {
    use crate::testing::{create, create_index, insert, policy, sign_in, user_caller};
    let mut leader = TestLeader::new();
    for name in ["members", "projects"] {
        leader.submit(&create(name));
    }
    leader.submit(&sign_in("ann", "authenticated", "{}"));
    leader.submit(&insert("members", r#"{"id":"1","user":"ann","project":"p7"}"#));
    // More documents than a lookup scans.
    for from in [0, 600] {
        let project = |id: usize| format!(r#"{{"id":"p{id}","open":true,"owner":"o{id}"}}"#);
        let projects: Vec<_> = (from..from + 600).map(project).collect();
        leader.submit(&insert("projects", &format!("[{}]", projects.join(","))));
    }
    let mut ids = 1..;
    let mut check = |condition: &str, project: &str, expected: &str| {
        let body = format!(
            r#"{{"name":"p","operation":"insert","check":{{"project":{{"$in":{{"$from":"projects","field":"id","where":{{"open":true,{condition}}}}}}}}}}}"#
        );
        leader.submit(&policy("c", &body));
        let id = ids.next().unwrap();
        let document = format!(r#"{{"id":"{id}","project":"{project}"}}"#);
        let mut command = insert("c", &document);
        command.caller = Some(user_caller("ann"));
        let found = show(&leader.decide(&command));
        assert!(found.starts_with(expected), "{condition} {project}: {found}");
        leader.append();
        leader.apply();
        leader.submit(&crate::testing::drop_policy("c", "p"));
        if expected == "query_too_expensive" {
            leader.submit(&create_index("projects", r#"{"name":"owner","fields":["owner"]}"#));
            leader.build(usize::MAX);
        }
    };
    let mine = r#""id":{"$in":{"$from":"members","field":"project","where":{"user":"$auth.uid"}}}"#;
    check(mine, "p7", "changed");
    check(mine, "p8", "forbidden");
    check(r#""owner":"o8""#, "p8", "query_too_expensive");
    check(r#""owner":"o8""#, "p8", "changed");
    check(r#""owner":"o8""#, "p7", "forbidden");
}

#[test]
fn defaults_fill_in_the_caller_and_the_time() {
    check_notes(
        r#"
        defaults c {"owner":"$auth.uid","kind":"note","at":"$now"}
        insert c {"id":"1"} by=@ann                     => changed 10 1@10 created
        put c 2 {"kind":"x"} by=@ann                    => changed 11 2@11 created
        put c 3 {"owner":null} by=@ann                  => forbidden 3 after 3
        insert c {"id":"4"}                             => changed 12 4@12 created
        append
        apply
        get c 2                                         => @11 {"kind":"x","owner":"ann","at":"2023-11-14T22:13:20.000Z"}
        get c 4                                         => @12 {"kind":"note","at":"2023-11-14T22:13:20.000Z"}
        "#,
    );
}

/// Otherwise an untrusted caller could exhaust the counter with one explicit ID.
#[test]
fn integer_id_counter_moves_for_trusted_callers_only() {
    const NO_ID: &str = "0197c6a0-1c1e-7f3a-8a44-6f7d3d2b1a00";
    check(&format!(
        r#"
        user ann authenticated
        number n
        policy n {{"name":"all","operation":"all","using":{{}}}}
        insert n {{"id":"{NO_ID}"}} by=@ann                 => changed 6 0000000000000001@6 created
        insert n {{"id":"0000000000000002"}} by=@ann        => invalid_id [0] 0000000000000002 after 3
        upsert n [{{"id":"9007199254740991"}}] by=@ann      => invalid_id [0] 9007199254740991 after 3
        put n 9007199254740991 {{}} by=@ann                 => invalid_id 9007199254740991 after 3
        upsert n 9007199254740991 {{}} by=@ann              => invalid_id 9007199254740991 after 3
        transact {{"operations":[{{"op":"put","collection":"n","id":"0000000000000002","document":{{}}}}]}} by=@ann => invalid_id [0] 0000000000000002 after 3
        insert n {{"id":"0000000000000005"}}                => changed 7 0000000000000005@7 created
        insert n {{"id":"{NO_ID}"}} by=@ann                 => changed 8 0000000000000006@8 created
        put n 0000000000000003 {{}} by=@ann                 => changed 9 0000000000000003@9 created
        transact {{"operations":[{{"op":"insert","collection":"n","id":"0000000000000100","document":{{}}}},{{"op":"delete","collection":"n","id":"0000000000000100"}}]}} => changed 10 -+ -
        insert n {{"id":"{NO_ID}"}} by=@ann                 => changed 11 0000000000000101@11 created
        "#
    ));
}

/// When a service writes for a caller, policies apply to the collections that it names.
#[test]
fn policies_bind_callers_of_services() {
    use crate::prepare::{SystemCollection, SystemWrite};
    const OBJECTS: SystemCollection =
        SystemCollection { name: "_objects", indexes: &[], history_seconds: 0 };
    const PARTS: SystemCollection =
        SystemCollection { name: "_parts", indexes: &[], history_seconds: 0 };
    let mut leader = TestLeader::new();
    leader.submit(&crate::testing::sign_in("ann", "authenticated", "{}"));
    let mut policy = crate::testing::policy(
        "_objects",
        r#"{"name":"own","operation":"all","using":{"owner":"$auth.uid"}}"#,
    );
    if let Some(Op::ChangePolicies(change)) = &mut policy.op {
        change.system =
            Some(proto::SystemCollection { name: "_objects".into(), ..Default::default() });
    }
    leader.submit(&policy);
    let write = |owner: &str| {
        let document = serde_json::json!({ "owner": owner });
        let write = SystemWrite::new()
            .insert(&OBJECTS, owner, &document)
            .unwrap()
            .put(&PARTS, "p", &document)
            .unwrap();
        write.under_policies_of(&OBJECTS).command(Some(crate::testing::user_caller("ann")))
    };
    assert!(show(&leader.decide(&write("bob"))).starts_with("forbidden [0] bob"));
    assert!(show(&leader.decide(&write("ann"))).starts_with("changed"));
}

/// Notes whose photos are deleted with them. Every caller can read and write all notes.
fn notes_with_photos(script: &str) -> TestLeader {
    check(&format!(
        r#"
        user ann authenticated
        policy c {{"name":"all","operation":"all","using":{{}}}}
        schema c {{"properties":{{"photo":{{"x-file":{{"bucket":"b","delete_with_document":true}}}}}}}} warn
        {script}
        "#
    ))
}

/// Ann's write of a note with these photos, which are not hers.
fn write_photos(leader: &mut TestLeader, photos: &[String]) -> String {
    let note = serde_json::json!({ "photo": photos }).to_string();
    let caller = Some(crate::testing::user_caller("ann"));
    show(&leader.decide(&proto::Command { caller, ..crate::testing::put("c", "new", &note) }))
}

#[test]
fn file_of_very_many_documents_can_be_named() {
    let mut leader = notes_with_photos(r#"index c {"name":"photo","fields":["photo"]}"#);
    leader.build(1_000);
    for from in [0, 600, 1_200] {
        let note = |n| format!(r#"{{"id":"n{n}","photo":"c/photo/shared"}}"#);
        let notes: Vec<String> = (from..from + 600).map(note).collect();
        leader.submit(&crate::testing::insert("c", &format!("[{}]", notes.join(","))));
        leader.apply();
    }
    let written = write_photos(&mut leader, &["c/photo/missing".to_owned()]);
    assert!(written.starts_with("forbidden new"), "{written}");
    let written = write_photos(&mut leader, &["c/photo/shared".to_owned()]);
    assert!(written.starts_with("changed"), "{written}");
}

#[test]
fn lookups_of_named_files_are_bounded() {
    let mut leader = notes_with_photos("");
    let photos: Vec<String> = (0..500).map(|n| format!("c/photo/{n}")).collect();
    let note = |(n, photo): (usize, &String)| format!(r#"{{"id":"n{n}","photo":"{photo}"}}"#);
    let notes: Vec<String> = photos.iter().enumerate().map(note).collect();
    leader.submit(&crate::testing::insert("c", &format!("[{}]", notes.join(","))));
    leader.apply();
    let written = write_photos(&mut leader, &photos);
    assert!(written.starts_with("query_too_expensive"), "{written}");
    let written = write_photos(&mut leader, &photos[..10]);
    assert!(written.starts_with("changed"), "{written}");
}
