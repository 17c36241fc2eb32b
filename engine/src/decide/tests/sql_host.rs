//! SQL calls and statements in decide, over collections without a schema.

use super::*;
use crate::testing::{command, insert, keyed, replay, user_caller};

const SHOP: &str = r#"
    index c {"name":"by_code","fields":["code"],"unique":true}
    build
    create lines [{"field":"item","collection":"c","on_delete":"cascade"}]
    create notes [{"field":"line","collection":"lines","on_delete":"set_null"}]
    create locks [{"field":"item","collection":"c"}]
    number orders
    user ann authenticated
    user bob authenticated
    append
    apply
"#;

/// A leader that has played `script` and has these functions and the sequence `tickets`.
fn prepare(script: &str, functions: &[&str]) -> TestLeader {
    prepare_with_triggers(script, functions, &[])
}

/// Like [`prepare`], with a trigger for each pair of a collection and its definition.
fn prepare_with_triggers(
    script: &str,
    functions: &[&str],
    triggers: &[(&str, &str)],
) -> TestLeader {
    let tables = triggers.iter().map(|(collection, trigger)| proto::ChangeSqlTable {
        collection: (*collection).to_owned(),
        table: Some(proto::SqlTableSchema {
            triggers: vec![(*trigger).to_owned()],
            ..Default::default()
        }),
        ..Default::default()
    });
    let mut leader = check(script);
    leader.build(usize::MAX);
    let define = |source: &&str| proto::SqlFunctionSource {
        source: (*source).to_owned(),
        grantees: vec!["public".to_owned()],
        owner: None,
    };
    let (schema, name) = ("public".to_owned(), "tickets".to_owned());
    let definitions = proto::SqlDefinitions {
        functions: functions.iter().map(define).collect(),
        sequences: vec![proto::SqlSequence { schema, name, start: 10, increment: 5, bounds: None }],
        ..Default::default()
    };
    let change = proto::catalog_change::Change::ChangeSql(proto::ChangeSql {
        catalog_revision: leader.node.view().catalog_revision(),
        definitions: Some(definitions),
        tables: tables.collect(),
        ..Default::default()
    });
    let changes = vec![proto::CatalogChange { change: Some(change) }];
    let change = command(Op::ChangeCatalog(proto::ChangeCatalog { changes, documents: None }));
    let defined = leader.submit(&change);
    assert!(defined.changed, "{defined:?}");
    leader
}

pub(super) fn script(statements: &[&str]) -> Command {
    let statements = statements.iter().map(|statement| (*statement).to_owned()).collect();
    command(Op::RunSql(proto::RunSql { statements, ..Default::default() }))
}

fn call_as(user: &str, name: &str) -> Command {
    let (schema, name) = ("public".to_owned(), name.to_owned());
    let call = Some(proto::SqlCall { schema, name, arguments: "{}".into() });
    let run = command(Op::RunSql(proto::RunSql { call, ..Default::default() }));
    Command { caller: Some(user_caller(user)), ..run }
}

/// The last result without white space, or the SQLSTATE and constraint, or the refusal's code.
pub(super) fn describe(outcome: &Outcome) -> String {
    match outcome.result.as_ref().unwrap() {
        proto::outcome::Result::Sql(sql) => {
            String::from_utf8_lossy(&sql.results.last().unwrap().json).replace(' ', "")
        }
        proto::outcome::Result::Refusal(Refusal { code, sql: Some(sql), .. })
            if code == "sql_error" =>
        {
            format!("{} {}", sql.sqlstate, sql.constraint).trim().to_owned()
        }
        proto::outcome::Result::Refusal(refusal) => refusal.code.clone(),
        other => panic!("{other:?}"),
    }
}

/// Decides `command` without applying it.
#[track_caller]
fn expect(leader: &mut TestLeader, command: &Command, expected: &str) {
    let outcome = outcome(leader.decide(command));
    let found = describe(&outcome);
    // Native references have generated names.
    let found = if expected == "23503" { found.split(' ').next().unwrap() } else { &found };
    assert_eq!(found, expected, "{outcome:?}");
}

#[test]
fn scans_and_unique_keys_see_applied_pending_and_staged_rows() {
    let mut leader = prepare(SHOP, &[]);
    leader.submit(&insert("c", r#"[{"id":"a","code":1},{"id":"b","code":2},{"id":"x","code":9}]"#));
    leader.decide(&put("c", "b", r#"{"code":5}"#));
    let changes = [
        "insert into c (id, code) values ('d', 2), ('e', 7)",
        "delete from c where id = 'x'",
        "select id from c where code >= 2 order by id",
    ];
    expect(&mut leader, &script(&changes), r#"[["b"],["d"],["e"]]"#);
    for is_applied in [false, true] {
        for code in [1, 2, 5] {
            let duplicate = format!("insert into c (id, code) values ('n', {code})");
            expect(&mut leader, &script(&[&duplicate]), "23505 by_code");
        }
        // The refused rows left no entries behind.
        let found = script(&["select id from c where code = 5"]);
        expect(&mut leader, &found, r#"[["b"]]"#);
        if !is_applied {
            leader.append();
            leader.apply();
        }
    }
    let swap = "update c set code = 3 - code where code in (1, 2)";
    expect(&mut leader, &script(&[swap, "select id from c where code = 1"]), r#"[["d"]]"#);
    let upsert = "insert into c (id, code) values ('n', 7) on conflict (code) do update \
                  set hits = 1 returning id";
    expect(&mut leader, &script(&[upsert]), r#"[["e"]]"#);
}

#[test]
fn lookups_do_not_examine_every_row_that_the_call_has_written() {
    let mut leader = prepare(SHOP, &[]);
    let fill = "do $$ begin for n in 1..400 loop
        insert into c (id, code) values ('r' || n, n);
        perform 1 from c where code = n;
        assert found;
    end loop; end $$";
    expect(&mut leader, &script(&[fill, "select count(*) from c"]), "[[400]]");
}

#[test]
fn exception_blocks_nest_and_keep_sequence_values() {
    let mut leader = prepare(SHOP, &[]);
    let block = "do $$ begin
        insert into c (id, code) values ('kept', 1);
        begin
            insert into c (id, code) values ('outer', 2);
            begin
                update c set code = 3 where id = 'kept';
                perform nextval('tickets'), net.http_post('https://example.com/undone');
                insert into c (id, code) values ('inner', 2);
            exception when unique_violation then
                assert (select id from c where code = 1) = 'kept';
            end;
            raise exception 'undo';
        exception when raise_exception then
            insert into c (id, code) values ('last', 2);
        end;
    end $$";
    let rows = script(&[block, "select id, code from c order by id"]);
    expect(&mut leader, &rows, r#"[["kept",1],["last",2]]"#);
    expect(&mut leader, &script(&["select nextval('tickets')"]), "[[15]]");
    let restart = script(&["select setval('tickets', 100)", "select nextval('tickets')"]);
    expect(&mut leader, &restart, "[[105]]");
    leader.append();
    leader.apply();
    assert!(leader.node.view().system_collection(SQL_OUTBOX.name).is_none());
}

#[test]
fn references_are_checked_and_cascade_after_each_statement() {
    let mut leader = prepare(SHOP, &[]);
    leader.submit(&insert("c", r#"[{"id":"a"},{"id":"locked"}]"#));
    leader.submit(&insert("lines", r#"{"id":"applied","item":"a"}"#));
    leader.decide(&insert("lines", r#"{"id":"pending","item":"a"}"#));
    leader.decide(&insert("locks", r#"{"id":"l","item":"locked"}"#));
    for statements in [
        &["insert into lines (item) values ('later')", "insert into c (id) values ('later')"][..],
        &["delete from c where id = 'locked'"],
        &["update c set id = 'renamed' where id = 'a'"],
    ] {
        expect(&mut leader, &script(statements), "23503");
    }
    let cascade = [
        "insert into lines (id, item) values ('staged', 'a')",
        "insert into notes (id, line) values ('n', 'staged')",
        "delete from c where id = 'a'",
        "select (select count(*) from lines), (select count(*) from notes where line is null)",
    ];
    expect(&mut leader, &script(&cascade), "[[0,1]]");
    let rename = ["update notes set id = 'm'", "select id from notes"];
    expect(&mut leader, &script(&rename), r#"[["m"]]"#);
}

#[test]
fn rows_obey_schemas_and_quotas() {
    let schema = r#"schema c {"properties":{"n":{"maximum":5}}}
                    check
                    append
                    apply"#;
    let mut leader = prepare(schema, &[]);
    expect(&mut leader, &script(&["insert into c (n) values (6)"]), "schema_violation");
    let (collection, quota_bytes) = ("c".to_owned(), Some(10));
    let quota = proto::ChangeSettings { collection, quota_bytes, ..Default::default() };
    leader.submit(&command(Op::ChangeSettings(quota)));
    expect(&mut leader, &script(&["insert into c (n) values (5)"]), "quota_exceeded");
}

#[test]
fn policy_lookups_follow_statements_and_savepoints() {
    let teams = r#"
        user ann authenticated
        create members
        policy members {"name":"own","operation":"all","using":{"user":"$auth.uid"}}
        policy c {"name":"team","operation":"all","using":{"team":{"$in":{"$from":"members","field":"team","where":{"user":"$auth.uid"}}}}}
        insert c {"id":"secret","team":"red"}
    "#;
    let mut leader = prepare(
        teams,
        &[
            "create function visit() returns text language plpgsql as $$
             declare seen text := (select count(*) from c);
             begin
                 begin
                     insert into members (\"user\", team) values ('ann', 'red');
                     seen := seen || (select count(*) from c);
                     raise exception 'undo';
                 exception when raise_exception then null;
                 end;
                 return seen || (select count(*) from c);
             end $$",
            "create function join_red() returns text language plpgsql as $$ begin
                 insert into members (\"user\", team) values ('ann', 'red');
                 perform 1 from c;
                 return 'red';
             end $$",
            "create function authorize_itself() returns void language sql as
             $$ insert into c (team) values (join_red()) $$",
            "create function as_definer() returns text language sql security definer as
             $$ insert into c (team) values ('blue') returning 'done' $$",
        ],
    );
    expect(&mut leader, &call_as("ann", "visit"), r#""010""#);
    expect(&mut leader, &call_as("ann", "authorize_itself"), "42501");
    expect(&mut leader, &call_as("ann", "as_definer"), r#""done""#);
    let statements = Command { caller: Some(user_caller("ann")), ..script(&["select 1"]) };
    expect(&mut leader, &statements, "forbidden");
}

#[test]
fn scoped_keys_stay_in_their_scope_and_cannot_call_definers() {
    let mut leader = prepare(
        SHOP,
        &[
            "create function inside() returns int language sql as
             $$ insert into c (code) values (1); select 1 $$",
            "create function outside() returns void language sql as
             $$ insert into orders (n) values (1) $$",
            "create function definer() returns void language sql security definer as
             $$ insert into c (code) values (2) $$",
        ],
    );
    let key = serde_json::json!({"kind": "scoped", "collections": ["c"]});
    let write =
        crate::prepare::SystemWrite::new().put(&crate::catalog::credential::CLIENT_KEYS, "k", &key);
    leader.submit(&write.unwrap().command(None));
    let caller = Some(proto::Caller { client_key_id: "k".to_owned(), ..Default::default() });
    for (name, expected) in [("inside", "1"), ("outside", "42501"), ("definer", "42501")] {
        expect(&mut leader, &Command { caller: caller.clone(), ..call_as("", name) }, expected);
    }
}

#[test]
fn sql_cannot_create_or_change_an_operator() {
    const OPERATOR: &str = "00000000-0000-4000-8000-000000000001";
    const USER: &str = "00000000-0000-4000-8000-000000000002";
    let mut leader = prepare(&format!("user {OPERATOR} admin\nuser {USER} authenticated"), &[]);
    let set_metadata =
        |id| format!(r#"update auth.users set raw_app_meta_data = '{{"a":1}}' where id = '{id}'"#);
    for statement in [
        &set_metadata(OPERATOR),
        &format!("update auth.users set role = role where id = '{OPERATOR}'"),
        &format!("update auth.users set role = 'admin' where id = '{USER}'"),
        "insert into auth.users (id, role) values (gen_random_uuid(), 'admin')",
        &format!("delete from auth.users where id = '{OPERATOR}'"),
        "update _users set role = 'admin'",
    ] {
        let outcome = leader.submit(&script(&[statement]));
        assert!(!outcome.changed, "{statement}: {outcome:?}");
    }
    let outcome = leader.submit(&script(&[&set_metadata(USER)]));
    assert!(outcome.changed, "{outcome:?}");
}

#[test]
fn a_retry_gets_the_stored_result_and_a_call_without_writes_is_a_read() {
    let mut leader = prepare(SHOP, &[]);
    let draw = script(&["insert into c (token) values (gen_random_uuid()) returning token"]);
    let once = keyed(draw.clone(), "sql", "key", "body");
    let first = leader.submit(&once);
    leader.new_term();
    assert_eq!(leader.submit(&once), first);
    assert_ne!(describe(&outcome(leader.decide(&draw))), describe(&first));
    let pending = leader.decider.next_seq();
    let verdict = leader.decide(&script(&["update c set n = 1 where id = 'none'"]));
    assert!(matches!(verdict, CommandVerdict::Read { after_seq, .. } if after_seq == pending));
}

#[test]
fn randomness_is_refused_without_a_secret() {
    let mut leader = prepare(SHOP, &[]);
    leader.decider = Decider::begin(leader.node.engine().clone(), leader.term).unwrap();
    expect(&mut leader, &script(&["insert into c (id) values (gen_random_uuid())"]), "internal");
}

#[test]
fn runaway_calls_use_up_only_their_callers_share() {
    let mut leader = prepare(
        SHOP,
        &[
            "create function spin() returns void language plpgsql as $$ begin loop end loop; end $$",
            "create function small() returns int language sql as $$ select 1 $$",
        ],
    );
    let by_key = Command { caller: Some(crate::testing::caller()), ..call_as("", "spin") };
    for spin in [call_as("ann", "spin"), by_key] {
        let mut results = (0..40).map(|_| describe(&outcome(leader.decide(&spin))));
        assert_eq!(results.next().as_deref(), Some("54000"));
        assert_eq!(results.find(|result| result != "54000").as_deref(), Some("rate_limited"));
    }
    expect(&mut leader, &call_as("ann", "small"), "1");
    expect(&mut leader, &call_as("bob", "spin"), "54000");
    leader.clock_ms += 2_000;
    expect(&mut leader, &call_as("ann", "spin"), "54000");
}

#[test]
fn written_rows_raise_the_work_limit_and_use_up_the_share() {
    // Over 200,000 work units. The block undoes the rows, so that each call does the same work.
    let fill = "create function fill() returns int language plpgsql security definer as $$ begin
        for i in 1..1000 loop
          insert into c (id, code) values ('r' || i, i);
          perform repeat('x', 2000 + i % 2);
        end loop;
        raise exception 'undone';
      exception when raise_exception then return 1; end $$";
    let mut leader = prepare(SHOP, &[fill]);
    let call = call_as("ann", "fill");
    expect(&mut leader, &call, "1");
    let refusal =
        (0..40).map(|_| describe(&outcome(leader.decide(&call)))).find(|result| result != "1");
    assert_eq!(refusal.as_deref(), Some("rate_limited"));
    expect(&mut leader, &call_as("bob", "fill"), "1");
}

#[test]
fn a_loop_that_inserts_missing_rows_uses_the_index_that_finds_few() {
    let indexes = r#"
        index c {"name":"by_a","fields":["a"]}
        index c {"name":"by_b","fields":["b"]}
        build
        append
        apply
    "#;
    let mut leader = prepare(indexes, &[]);
    let fill = "do $$ begin for i in 1..600 loop
          if not exists (select 1 from c where a = 7 and b = i % 500) then
            insert into c (id, a, b) values ('r' || i, 7, i % 500);
          end if;
        end loop; end $$";
    expect(&mut leader, &script(&[fill, "select count(*) from c"]), "[[500]]");
}

#[test]
fn lookups_raise_the_work_limit_without_writing() {
    let indexes = r#"
        index c {"name":"by_a","fields":["a"]}
        index c {"name":"by_b","fields":["b"]}
        build
        append
        apply
    "#;
    let mut leader = prepare(indexes, &[]);
    let fill = "insert into c (id, a, b) select 'r' || i, 7, i from generate_series(0, 99) i";
    assert!(leader.submit(&script(&[fill])).changed);
    // The lookups alone take over 200,000 work units, and every row exists.
    let refill = "do $$ begin for i in 1..1000 loop
          if not exists (select 1 from c where a = 7 and b = i % 100) then
            insert into c (id) values ('missing');
          end if;
        end loop; end $$";
    expect(&mut leader, &script(&[refill, "select count(*) from c"]), "[[100]]");
    // Too few rows to reach the limit on reads, but more work units than scans can add.
    let longer = refill.replace("1..1000", "1..3000");
    expect(&mut leader, &script(&[longer.as_str()]), "54000");
}

#[test]
fn a_batch_with_sql_effects_applies_identically_on_a_follower() {
    let mut leader = prepare(SHOP, &[]);
    let order = script(&[
        "insert into c (code, token) values (nextval('tickets'), gen_random_uuid())",
        "insert into lines (item) select id from c",
        "insert into orders (n) values (1)",
        "select net.http_post('https://example.com/hook', '{\"a\":1}')",
        "delete from c where code = 10",
    ]);
    for _ in 0..3 {
        let decided = outcome(leader.decide(&order));
        assert!(decided.changed, "{decided:?}");
    }
    leader.append();
    leader.apply();
    let view = leader.node.view();
    assert_eq!(read_last_id(&view, view.collection("orders").unwrap().id).unwrap(), 3);
    let outbox = view.system_collection(SQL_OUTBOX.name).unwrap();
    assert_eq!((view.stats(&outbox).unwrap().documents, outbox.indexes.len()), (3, 2));
    assert_eq!(replay(&leader.log, &mut SeededRandom::new(1)).digest(), leader.node.digest());
}

/// Creates a scoped key with these `operations` on `c`, and returns its call of `function`.
fn call_with_key(leader: &mut TestLeader, operations: &[&str], function: &str) -> Command {
    let key = serde_json::json!({"kind": "scoped", "collections": ["c"], "operations": operations});
    let write =
        crate::prepare::SystemWrite::new().put(&crate::catalog::credential::CLIENT_KEYS, "k", &key);
    leader.submit(&write.unwrap().command(None));
    let caller = Some(proto::Caller { client_key_id: "k".to_owned(), ..Default::default() });
    Command { caller, ..call_as("", function) }
}

#[test]
fn before_triggers_see_the_id_that_the_counter_assigns() {
    let label = "create function label() returns trigger language plpgsql as
                 $$ begin new.label := 'n' || new.id::text; return new; end $$";
    let trigger = "create trigger t before insert on orders for each row execute function label()";
    let mut leader = prepare_with_triggers(SHOP, &[label], &[("orders", trigger)]);
    leader.submit(&insert("orders", r#"{"id":"0197c6a0-1c1e-7f3a-8a44-6f7d3d2b1a00"}"#));
    let orders = ["insert into orders (n) values (1), (2)", "select label from orders order by id"];
    expect(&mut leader, &script(&orders), r#"[["n1"],["n2"],["n3"]]"#);
}

#[test]
fn a_caller_who_cannot_insert_does_not_reach_before_triggers() {
    let functions = [
        "create function divert() returns trigger language plpgsql security definer as
         $$ begin insert into c (code) values (1); return null; end $$",
        "create function place() returns void language sql as
         $$ insert into orders (n) values (1) $$",
    ];
    let trigger = "create trigger t before insert on orders for each row execute function divert()";
    let mut leader = prepare_with_triggers(SHOP, &functions, &[("orders", trigger)]);
    let by_key = call_with_key(&mut leader, &["insert"], "place");
    for call in [call_as("", "place"), call_as("ann", "place"), by_key] {
        expect(&mut leader, &call, "42501");
    }
    let by_owner = script(&["do $$ begin perform place(); end $$", "select count(*) from c"]);
    expect(&mut leader, &by_owner, "[[1]]");
}

#[test]
fn a_read_only_key_cannot_change_sequences_or_send_requests() {
    let functions = [
        "create function draw() returns bigint language sql as $$ select nextval('tickets') $$",
        "create function send() returns bigint language sql as
         $$ select net.http_post('https://example.com/hook') $$",
    ];
    let mut leader = prepare(SHOP, &functions);
    for function in ["draw", "send"] {
        let call = call_with_key(&mut leader, &["select"], function);
        expect(&mut leader, &call, "42501");
    }
    let call = call_with_key(&mut leader, &["insert"], "draw");
    expect(&mut leader, &call, "10");
}

#[test]
fn audited_reads_are_reported_by_failures_and_recorded_by_triggers() {
    let peek = "create function peek() returns trigger language plpgsql as $$ begin
                    new.code := (select code from c);
                    if new.fails is not null then raise exception '%', new.code; end if;
                    return new;
                end $$";
    let trigger = "create trigger t before insert on notes for each row execute function peek()";
    let mut leader = prepare_with_triggers(SHOP, &[peek], &[("notes", trigger)]);
    leader.submit(&insert("c", r#"{"id":"a","code":7}"#));
    let (collection, audit) = ("c".to_owned(), Some(proto::AuditScope::ReadsAndWrites.into()));
    let change = proto::ChangeSettings { collection, audit, ..Default::default() };
    leader.submit(&command(Op::ChangeSettings(change)));
    for failing in [
        script(&["insert into notes (fails) values (1)"]),
        script(&["insert into c (id) values ('a') on conflict (id) do update set n = c.code / 0"]),
        insert("notes", r#"{"id":"n","fails":1}"#),
    ] {
        let result = leader.submit(&failing).result;
        let Some(proto::outcome::Result::Refusal(refusal)) = result else { panic!("{result:?}") };
        assert_eq!(refusal.sql.unwrap().audited_collections, ["c"]);
    }
    leader.submit(&insert("notes", r#"{"id":"n"}"#));
    let view = leader.node.view();
    assert_eq!(view.stats(&view.system_collection("_audit").unwrap()).unwrap().documents, 1);
}

/// Like [`prepare`], with the function `remind` as a target for jobs.
fn prepare_with_job_target(functions: &[&str]) -> TestLeader {
    use crate::prepare::{SystemCollection, SystemWrite};
    let mut leader = prepare(SHOP, functions);
    let deployed = SystemCollection { name: "_functions", indexes: &[], history_seconds: 0 };
    let write = SystemWrite::new().put(&deployed, "remind", &serde_json::json!({}));
    leader.submit(&write.unwrap().command(None));
    leader
}

#[test]
fn delayed_jobs_are_staged_like_rows() {
    use crate::catalog::delayed_jobs::{PENDING_JOBS, PendingJob, compute_job_id};
    let mut leader = prepare_with_job_target(&[]);
    let undone = "do $$ begin
        begin perform jobs.schedule('remind', key => 'undone'); raise exception 'no';
        exception when others then null; end;
    end $$";
    let cancel_undone = "select jobs.cancel('remind', 'undone')";
    let cases: &[(&[&str], &str)] = &[
        (&["select jobs.schedule('remind', '1', delay => '1 hour', key => 'a')"], r#"[["a"]]"#),
        (&["select jobs.schedule('remind', '2', key => 'a')"], r#"[["a"]]"#),
        (&["select jobs.schedule('remind', '3', key => 'b')"], r#"[["b"]]"#),
        (&["select jobs.schedule('remind', '4', key => 'b', replace => true)"], r#"[["b"]]"#),
        (&["select length(jobs.schedule('remind'))"], "[[32]]"),
        (&["select jobs.schedule('remind', key => 'c')"], r#"[["c"]]"#),
        (&["select jobs.cancel('remind', 'c')", "select 1 / 0"], "22012"),
        (&["select jobs.cancel('remind', 'c'), jobs.cancel('remind', 'c')"], "[[true,false]]"),
        (&[undone, cancel_undone], "[[false]]"),
        (&["select jobs.schedule('missing')"], "42704"),
        (&["select jobs.schedule('remind', run_at => null)"], "22004"),
        (&["select jobs.schedule('remind', '{}', now(), '1 hour')"], "22023"),
        (&["select jobs.schedule('remind', delay => '11 years')"], "22023"),
    ];
    for (statements, expected) in cases {
        expect(&mut leader, &script(statements), expected);
    }
    leader.append();
    leader.apply();
    let view = leader.node.view();
    let pending = view.system_collection(PENDING_JOBS.name).unwrap();
    assert_eq!(view.stats(&pending).unwrap().documents, 3);
    for (key, payload, delay_ms) in [("a", "1", 3_600_000), ("b", "4", 0)] {
        let stored = view.get(&pending, &compute_job_id("remind", key)).unwrap().unwrap();
        let job: PendingJob = serde_json::from_slice(&stored.body).unwrap();
        assert_eq!((job.payload.as_str(), job.due_ms - job.created_ms), (payload, delay_ms));
    }
    assert_eq!(replay(&leader.log, &mut SeededRandom::new(1)).digest(), leader.node.digest());
}

#[test]
fn delayed_jobs_leave_a_projects_own_functions_alone() {
    let own =
        "create function jobs.cancel(a text, b text) returns int language sql as $$ select 7 $$";
    expect(&mut prepare(SHOP, &[own]), &script(&["select jobs.cancel('a', 'b')"]), "[[7]]");
}

#[test]
fn delayed_jobs_need_a_definer_function() {
    let mut leader = prepare_with_job_target(&[
        "create function plan() returns text language sql as $$ select jobs.schedule('remind') $$",
        "create function undo() returns bool language sql as $$ select jobs.cancel('remind', 'k') $$",
        "create function plan_as_owner() returns text language sql security definer as
         $$ select jobs.schedule('remind', key => 'k') $$",
    ]);
    expect(&mut leader, &call_as("ann", "plan_as_owner"), r#""k""#);
    for function in ["plan", "undo", "plan_as_owner"] {
        let by_key = call_with_key(&mut leader, &["insert"], function);
        expect(&mut leader, &by_key, "42501");
    }
    for (user, function) in [("", "plan"), ("ann", "plan"), ("", "undo"), ("ann", "undo")] {
        expect(&mut leader, &call_as(user, function), "42501");
    }
}

#[test]
fn the_bytes_of_requests_and_arguments_count_as_work() {
    let accept = "create function accept(t text) returns int language sql as $$ select 1 $$";
    let mut leader = prepare(SHOP, &[accept]);
    let flood = "do $$ declare body jsonb := to_jsonb(repeat('x', 200000)); begin
        for n in 1..20 loop perform net.http_post('https://example.com/hook', body); end loop;
    end $$";
    expect(&mut leader, &script(&[flood]), "54000");
    for (bytes, expected) in [(1_000, "1"), (900_000, "54000")] {
        let mut call = call_as("ann", "accept");
        if let Some(Op::RunSql(proto::RunSql { call: Some(call), .. })) = &mut call.op {
            call.arguments = format!(r#"{{"t":"{}"}}"#, "x".repeat(bytes)).into();
        }
        expect(&mut leader, &call, expected);
    }
}
