//! SQL defaults, checks and triggers on every write path that does not come from SQL.

mod services;
mod tables;

use serde_json::{Value as Json, json};

use super::*;
use crate::prepare;
use crate::testing::{
    command, create, create_index, create_with, delete, insert, keyed, patch, patch_or_create,
    policy, sign_in, transact, upsert, user_caller,
};

/// Appends `when operation table id` to the field `lines` of the document `log/log`.
const LOG_FUNCTION: &str = "create function log_row() returns trigger language plpgsql
    security definer as $$
    begin
      update log set lines = lines::text || lower(tg_when || ' ' || tg_op) || ' ' || tg_table_name
        || ' ' || (case when tg_op = 'DELETE' then old.id else new.id end)::text || ';';
      if tg_op = 'DELETE' then return old; end if;
      return new;
    end $$";

fn trigger_function(name: &str, body: &str) -> String {
    format!("create function {name}() returns trigger language plpgsql as $$ begin {body} end $$")
}

fn trigger(name: &str, event: &str, table: &str, function: &str) -> String {
    format!("create trigger {name} {event} on {table} for each row execute function {function}()")
}

/// Triggers that log every change of `table`, before and after it.
fn log_triggers(table: &str) -> Vec<String> {
    let define = |when| {
        let event = format!("{when} insert or update or delete");
        trigger(&format!("log_{when}"), &event, table, "log_row")
    };
    vec![define("before"), define("after")]
}

fn with_triggers(triggers: Vec<String>) -> proto::SqlTableSchema {
    proto::SqlTableSchema { triggers, ..Default::default() }
}

/// A cluster with the collections `c` and `log`.
fn start() -> TestLeader {
    let mut leader = TestLeader::new();
    accept(&mut leader, &create("log"));
    accept(&mut leader, &put("log", "log", r#"{"lines":""}"#));
    leader
}

/// Defines [`LOG_FUNCTION`], `functions`, triggers on the service tables, and `tables`.
#[track_caller]
fn define(
    leader: &mut TestLeader,
    functions: &[String],
    service_triggers: Vec<String>,
    tables: Vec<(&str, proto::SqlTableSchema)>,
) {
    let sources = functions.iter().cloned().chain([LOG_FUNCTION.to_owned()]);
    let functions = sources.map(|source| proto::SqlFunctionSource {
        source,
        grantees: vec!["public".into()],
        owner: None,
    });
    let definitions = proto::SqlDefinitions {
        functions: functions.collect(),
        service_triggers,
        ..Default::default()
    };
    let tables = tables.into_iter().map(|(name, table)| proto::ChangeSqlTable {
        collection: name.into(),
        table: Some(table),
        ..Default::default()
    });
    let change = proto::catalog_change::Change::ChangeSql(proto::ChangeSql {
        catalog_revision: leader.node.view().catalog_revision(),
        definitions: Some(definitions),
        tables: tables.collect(),
        ..Default::default()
    });
    let changes = vec![proto::CatalogChange { change: Some(change) }];
    let change = proto::ChangeCatalog { changes, ..Default::default() };
    accept(leader, &command(Op::ChangeCatalog(change)));
}

/// A cluster whose collection `c` has one trigger, which runs `body` on `event`.
fn start_with_trigger(event: &str, body: &str) -> TestLeader {
    let mut leader = start();
    let table = with_triggers(vec![trigger("t", event, "c", "f")]);
    define(&mut leader, &[trigger_function("f", body)], Vec::new(), vec![("c", table)]);
    leader
}

#[track_caller]
fn accept(leader: &mut TestLeader, command: &Command) -> proto::outcome::Result {
    match leader.submit(command).result.unwrap() {
        proto::outcome::Result::Refusal(refusal) => panic!("{refusal:?}"),
        result => result,
    }
}

/// The SQLSTATE of the command's refusal, or else its code.
#[track_caller]
fn refuse(leader: &mut TestLeader, command: &Command) -> String {
    match leader.submit(command).result.unwrap() {
        proto::outcome::Result::Refusal(refusal) => {
            refusal.sql.map_or(refusal.code, |sql| sql.sqlstate)
        }
        result => panic!("the command was accepted: {result:?}"),
    }
}

fn by_user(id: &str, command: Command) -> Command {
    Command { caller: Some(user_caller(id)), ..command }
}

/// The fields of a stored document, or null.
fn read(leader: &TestLeader, collection: &str, id: &str) -> Json {
    let view = leader.node.view();
    let collection = view.collection(collection).or_else(|| view.system_collection(collection));
    let Some(stored) = collection.and_then(|it| view.get(&it, id).unwrap()) else {
        return Json::Null;
    };
    let mut document: Json = serde_json::from_slice(&stored.body).unwrap();
    document.as_object_mut().unwrap().retain(|name, _| name != "id" && !name.starts_with('_'));
    document
}

/// Returns the log and empties it.
fn take_log(leader: &mut TestLeader) -> String {
    let lines = read(leader, "log", "log")["lines"].as_str().unwrap().to_owned();
    accept(leader, &put("log", "log", r#"{"lines":""}"#));
    lines
}

/// The log of one statement that does `operation` to the documents `ids` of `c`.
fn statement_log(operation: &str, ids: &[&str]) -> String {
    let lines = |when| ids.iter().map(move |id| format!("{when} {operation} c {id};"));
    lines("before").chain(lines("after")).collect()
}

#[test]
fn every_write_path_fires_triggers() {
    let mut leader = start();
    define(&mut leader, &[], Vec::new(), vec![("c", with_triggers(log_triggers("c")))]);
    for (command, operation, ids) in [
        (insert("c", r#"[{"id":"a"},{"id":"b"}]"#), "insert", &["a", "b"][..]),
        (put("c", "d", "{}"), "insert", &["d"]),
        (put("c", "d", r#"{"n":1}"#), "update", &["d"]),
        (patch("c", "d", r#"{"n":2}"#), "update", &["d"]),
        (patch("c", "d", r#"{"n":2}"#), "update", &["d"]),
        (patch_or_create("c", "e", r#"{"$inc":{"n":1}}"#), "insert", &["e"]),
        (upsert("c", r#"[{"id":"d"},{"id":"e"}]"#), "update", &["d", "e"]),
        (upsert("c", r#"{"id":"f"}"#), "insert", &["f"]),
        (delete("c", "f"), "delete", &["f"]),
    ] {
        accept(&mut leader, &command);
        assert_eq!(take_log(&mut leader), statement_log(operation, ids), "{command:?}");
    }
    for (body, operation) in [(Some(r#"{"n":3}"#), "update"), (None, "delete")] {
        let bulk = leader.bulk("c", "{}", body);
        let affected = proto::Affected { matched: 4, modified: 4 };
        assert_eq!(accept(&mut leader, &bulk), proto::outcome::Result::Affected(affected));
        assert_eq!(take_log(&mut leader), statement_log(operation, &["a", "b", "d", "e"]));
    }
    let operations = r#"{"operations":[{"op":"put","collection":"c","id":"a","document":{}},
        {"op":"delete","collection":"c","id":"a"}]}"#;
    accept(&mut leader, &transact(operations));
    let expected = statement_log("insert", &["a"]) + &statement_log("delete", &["a"]);
    assert_eq!(take_log(&mut leader), expected);
    // Offline pushes are writes of a service.
    let pushed = prepare::SystemWrite::new().insert("c", "a", &json!({})).unwrap();
    accept(&mut leader, &pushed.command(None));
    assert_eq!(take_log(&mut leader), statement_log("insert", &["a"]));
}

#[test]
fn write_by_filter_with_many_triggers_is_deferred_without_an_attempt() {
    // An attempt would end with this error at the first row.
    let mut leader = start_with_trigger("before update", "raise exception 'attempted';");
    accept(&mut leader, &sign_in("ann", "authenticated", "{}"));
    accept(&mut leader, &policy("c", r#"{"name":"all","operation":"all","using":{}}"#));
    for number in 0..30 {
        accept(&mut leader, &put("c", &format!("row{number}"), "{}"));
    }
    let update = by_user("ann", leader.bulk("c", "{}", Some(r#"{"n":1}"#)));
    let delete = by_user("ann", leader.bulk("c", "{}", None));
    for (command, grant, is_deferred) in [
        (&update, WorkGrant::Minimal, true),
        (&update, WorkGrant::Small, false),
        (&delete, WorkGrant::Minimal, false),
    ] {
        let decided = leader.decider.decide_within(None, command, leader.clock_ms, grant).unwrap();
        assert_eq!(decided.verdict.is_err(), is_deferred, "{:?}", decided.verdict);
    }
}

#[test]
fn cascades_from_a_plain_collection_fire_triggers() {
    let mut leader = start();
    let references = r#"[{"field":"owner","collection":"c","on_delete":"cascade"},
        {"field":"editor","collection":"c","on_delete":"set_null"}]"#;
    accept(&mut leader, &create_with("d", references));
    accept(&mut leader, &put("c", "a", "{}"));
    accept(&mut leader, &insert("d", r#"[{"id":"x","owner":"a"},{"id":"y","editor":"a"}]"#));
    let keep = trigger_function("keep", "return null;");
    let table = with_triggers(vec![trigger("t", "before delete", "d", "keep")]);
    define(&mut leader, &[keep], Vec::new(), vec![("d", table)]);
    assert_eq!(refuse(&mut leader, &delete("c", "a")), "23503");
    define(&mut leader, &[], Vec::new(), vec![("d", with_triggers(log_triggers("d")))]);
    accept(&mut leader, &delete("c", "a"));
    let expected = "before delete d x;before update d y;after delete d x;after update d y;";
    assert_eq!(take_log(&mut leader), expected);
}

#[test]
fn trigger_error_of_a_set_null_action_precedes_a_restricting_reference() {
    for order in [["holds", "trail"], ["trail", "holds"]] {
        let mut leader = start();
        for name in order {
            let action = if name == "trail" { "set_null" } else { "restrict" };
            let reference = json!([{ "field": "who", "collection": "c", "on_delete": action }]);
            accept(&mut leader, &create_with(name, &reference.to_string()));
        }
        accept(&mut leader, &put("c", "a", "{}"));
        for name in order {
            accept(&mut leader, &put(name, "x", r#"{"who":"a"}"#));
        }
        for (body, expected) in [
            ("raise exception 'frozen';", "P0001"),
            ("raise exception 'invalid' using errcode = '23514';", "23514"),
            ("return new;", "reference_violation"),
        ] {
            let table = with_triggers(vec![trigger("t", "before update", "trail", "f")]);
            define(&mut leader, &[trigger_function("f", body)], Vec::new(), vec![("trail", table)]);
            assert_eq!(refuse(&mut leader, &delete("c", "a")), expected, "{order:?}: {body}");
            assert_eq!(read(&leader, "trail", "x"), json!({ "who": "a" }));
        }
        accept(&mut leader, &delete("holds", "x"));
        accept(&mut leader, &delete("c", "a"));
        assert!(read(&leader, "trail", "x")["who"].is_null());
    }
}

#[test]
fn failing_trigger_does_not_block_expiry() {
    let body = "if old.id = 'a' then raise exception 'no'; end if;
        while old.id = 'b' loop null; end loop; return old;";
    let mut leader = start_with_trigger("after delete", body);
    accept(&mut leader, &create_index("c", r#"{"name":"t","fields":["at"],"ttl_seconds":0}"#));
    leader.build(10);
    let expired = |id| json!({ "id": id, "at": "2000-01-01T00:00:00Z" });
    accept(&mut leader, &insert("c", &json!([expired("a"), expired("d")]).to_string()));
    assert!(show(&leader.expire(10).unwrap()).contains("kept a"));
    leader.append();
    leader.apply();
    assert!(!read(&leader, "c", "a").is_null() && read(&leader, "c", "d").is_null());
    accept(&mut leader, &insert("c", &expired("b").to_string()));
    assert!(show(&leader.expire(10).unwrap()).contains("kept a b"));
}

#[test]
fn update_of_sees_the_fields_that_a_request_names() {
    let mut leader = start();
    let table = with_triggers(vec![trigger("t", "after update of n", "c", "log_row")]);
    define(&mut leader, &[], Vec::new(), vec![("c", table)]);
    accept(&mut leader, &put("c", "a", r#"{"n":1}"#));
    for (command, fires) in [
        (patch("c", "a", r#"{"m":1}"#), false),
        (patch("c", "a", r#"{"n":1}"#), true),
        (patch("c", "a", r#"{"$inc":{"n":0}}"#), true),
        (put("c", "a", "{}"), true),
    ] {
        accept(&mut leader, &command);
        assert_eq!(!take_log(&mut leader).is_empty(), fires, "{command:?}");
    }
}

#[test]
fn empty_patch_fires_no_trigger() {
    let mut leader = start_with_trigger("before update", "raise exception 'append only';");
    accept(&mut leader, &put("c", "a", r#"{"n":1}"#));
    assert_eq!(refuse(&mut leader, &patch("c", "a", r#"{"n":1}"#)), "P0001");
    accept(&mut leader, &patch("c", "a", "{}"));
}

#[test]
fn policies_check_the_row_that_triggers_leave() {
    let body = "if new.fail is not null then raise exception 'secret'; end if;
        new.owner := new.wanted; return new;";
    let mut leader = start_with_trigger("before insert", body);
    accept(&mut leader, &sign_in("ann", "authenticated", "{}"));
    let by_ann = |body| by_user("ann", insert("c", body));
    assert_eq!(refuse(&mut leader, &by_ann(r#"{"id":"a","fail":1}"#)), "forbidden");
    let own = r#"{"name":"own","operation":"insert","check":{"owner":"$auth.uid"}}"#;
    accept(&mut leader, &policy("c", own));
    let forged = by_ann(r#"{"id":"a","owner":"ann","wanted":"bob"}"#);
    assert_eq!(refuse(&mut leader, &forged), "forbidden");
    accept(&mut leader, &by_ann(r#"{"id":"a","wanted":"ann"}"#));
    assert_eq!(read(&leader, "c", "a"), json!({ "wanted": "ann", "owner": "ann" }));
}

#[test]
fn before_trigger_skips_rows_and_changes_ids() {
    let body = "if new.id = 'skip' then return null; end if; new.id := upper(new.id); return new;";
    let mut leader = start_with_trigger("before insert", body);
    let rows = insert("c", r#"[{"id":"skip"},{"id":"a","n":1}]"#);
    let proto::outcome::Result::Documents(written) = accept(&mut leader, &rows) else { panic!() };
    assert_eq!(written.documents.iter().map(|it| &*it.id).collect::<Vec<_>>(), ["A"]);
    assert_eq!(read(&leader, "c", "A"), json!({ "n": 1 }));
    assert_eq!(refuse(&mut leader, &insert("c", r#"{"id":"a"}"#)), "already_exists");
}

#[test]
fn insert_does_not_overwrite_what_its_trigger_inserted() {
    let body = "if new.n = 1 then insert into c (id, n) values (new.id, 2); end if; return new;";
    let mut leader = start_with_trigger("before insert", body);
    assert_eq!(refuse(&mut leader, &insert("c", r#"{"id":"a","n":1}"#)), "already_exists");
    assert_eq!(refuse(&mut leader, &put("c", "a", r#"{"n":1}"#)), "already_exists");
    accept(&mut leader, &insert("c", r#"{"id":"a","n":3}"#));
    assert_eq!(refuse(&mut leader, &insert("c", r#"{"id":"a","n":4}"#)), "already_exists");
}

#[test]
fn writes_of_a_trigger_that_skips_its_row_are_kept() {
    let body = "update c set deleted = true where id = old.id; return null;";
    let mut leader = start_with_trigger("before delete", body);
    accept(&mut leader, &put("c", "a", "{}"));
    accept(&mut leader, &delete("c", "a"));
    assert_eq!(read(&leader, "c", "a"), json!({ "deleted": true }));
}

#[test]
fn response_shows_what_after_triggers_made_of_the_row() {
    let body = "update c set n = 2 where id = new.id; return null;";
    let mut leader = start_with_trigger("after insert", body);
    let command = keyed(insert("c", r#"{"id":"a","n":1}"#), "POST /api/c", "k", "");
    let proto::outcome::Result::Documents(written) = accept(&mut leader, &command) else {
        panic!()
    };
    assert!(written.documents[0].body.ends_with(br#""n":2}"#));
}

#[test]
fn only_operators_and_restores_skip_triggers() {
    let mut leader = start_with_trigger("before insert", "raise exception 'no';");
    accept(&mut leader, &sign_in("ann", "authenticated", "{}"));
    accept(&mut leader, &policy("c", r#"{"name":"all","operation":"insert","check":{}}"#));
    assert_eq!(refuse(&mut leader, &put("c", "a", "{}")), "P0001");
    let skipping = Command { skips_triggers: true, ..insert("c", r#"{"id":"a"}"#) };
    assert_eq!(refuse(&mut leader, &by_user("ann", skipping.clone())), "forbidden");
    accept(&mut leader, &skipping);
    let saved = proto::BackupDocument {
        collection: "c".into(),
        id: "b".into(),
        fields: "{}".into(),
        ..Default::default()
    };
    let restore = proto::RestoreDocuments { documents: vec![saved] };
    accept(&mut leader, &command(Op::RestoreDocuments(restore)));
}

#[test]
fn large_insert_with_ordinary_triggers_fits_its_budget() {
    let mut leader = start();
    let functions = [
        trigger_function("slug", "new.slug := regexp_replace(new.t, '[^a-z]+', '-'); return new;"),
        trigger_function(
            "tally",
            "update log set n = coalesce(n, 0) + 1 where id = 'log';
             insert into d (id, slug) values (new.id, new.slug); return null;",
        ),
    ];
    let triggers = vec![
        trigger("a", "before insert", "c", "slug"),
        trigger("b", "after insert", "c", "tally"),
    ];
    accept(&mut leader, &create("d"));
    define(&mut leader, &functions, Vec::new(), vec![("c", with_triggers(triggers))]);
    let rows: Vec<_> = (0..1_000).map(|n| json!({ "id": format!("r{n}"), "t": "a b" })).collect();
    accept(&mut leader, &insert("c", &Json::from(rows).to_string()));
    assert_eq!(read(&leader, "log", "log")["n"], 1_000);
    assert_eq!(read(&leader, "d", "r999"), json!({ "slug": "a-b" }));
}

/// A new write path has to use the methods of `OverlayWriter` that run triggers.
#[test]
fn only_known_modules_stage_documents_without_triggers() {
    let known = [
        "definitions/sql_definitions.rs",
        "maintenance/backup_documents.rs",
        // It stages only the documents of sequences, which cannot have triggers.
        "locks/sequences/private.rs",
        "overlay",
        "maintenance/restore.rs",
        "maintenance/snapshots.rs",
        // The rows that it stages are unchanged.
        "maintenance/vacuum.rs",
        "write/writer.rs",
    ];
    let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("src/decide");
    let mut paths = vec![root.clone()];
    while let Some(path) = paths.pop() {
        let name = path.strip_prefix(&root).unwrap().to_str().unwrap();
        if known.iter().chain(&["sql", "tests"]).any(|known| name.starts_with(known)) {
            continue;
        }
        if path.is_dir() {
            paths.extend(std::fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()));
            continue;
        }
        let source = std::fs::read_to_string(&path).unwrap();
        let bypasses = [".stage_document(", ".stage_created_at(", ".stage_version("]
            .iter()
            .any(|call| source.contains(call));
        assert!(!bypasses, "{name} writes documents without running their triggers");
    }
}
