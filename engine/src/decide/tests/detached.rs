//! Detached runs: their limits, their validation, and the holds that let them commit.

use super::sql_host::{describe, script};
use super::transactions::hidden::apply_hidden_batches;
use super::*;
use crate::storage::state::keys;
use crate::testing::{delete, insert, keyed, replay, user_caller};

const SHOP: &str = r#"
    index c {"name":"by_code","fields":["code"],"unique":true}
    build
    create lines [{"field":"item","collection":"c","on_delete":"cascade"}]
    create notes [{"field":"line","collection":"lines","on_delete":"set_null"}]
    create locks [{"field":"item","collection":"c"}]
    index notes {"name":"by_stamp","fields":["_revision","_updated_at"]}
    index lines {"name":"by_n","fields":["n"]}
    number orders
    policy c {"name":"p","operation":"all","roles":["anon","authenticated"],"using":{}}
    user ann authenticated
    insert c [{"id":"a","code":1},{"id":"b","code":2}]
    insert lines [{"id":"0","item":"a","n":0},{"id":"1","item":"a","n":1}]
    insert lines {"id":"2","item":"a","n":1}
    insert lines [{"id":"3","item":"a","n":1},{"id":"4","item":"b","n":4}]
    insert notes [{"id":"0","line":"0"},{"id":"1","line":"4"}]
"#;

/// A leader on which an ordinary write changes up to `ordinary` documents, and a large one `large`.
pub(super) fn open_shop(ordinary: usize, large: usize) -> TestLeader {
    let limits = Limits {
        bulk_documents_max: ordinary,
        entry_documents_max: ordinary,
        large_documents_max: large,
        ..Limits::default()
    };
    let mut leader = check_with(limits, SHOP);
    leader.build(usize::MAX);
    leader
}

/// Also writes the hidden batches that the command needs.
fn decide_within(
    leader: &mut TestLeader,
    command: &Command,
    grant: WorkGrant,
) -> Result<CommandVerdict, CommandDeferral> {
    let decided = leader.decider.decide_within(None, command, leader.clock_ms, grant).unwrap();
    if !matches!(decided.verdict, Err(CommandDeferral::WritingBatches { .. })) {
        return decided.verdict;
    }
    apply_hidden_batches(leader);
    decide_within(leader, command, WorkGrant::AfterBatches)
}

/// Runs `command` on the worker, decides `others` meanwhile, and then commits it.
pub(super) fn race(
    leader: &mut TestLeader,
    command: &Command,
    others: &[Command],
) -> Result<CommandVerdict, CommandDeferral> {
    let run = leader.run_detached(command, WriteHold::Nothing);
    for other in others {
        leader.clock_ms += 5;
        leader.decide(other);
    }
    let verdict = decide_within(leader, command, WorkGrant::Detached(run));
    leader.decider.end_journal();
    verdict
}

fn find_id(leader: &TestLeader, collection: &str) -> u32 {
    leader.node.view().collection(collection).unwrap().id
}

#[test]
fn a_write_beyond_the_ordinary_limits_commits_beside_other_writes() {
    let mut leader = open_shop(2, 6);
    let command = Command { caller: Some(user_caller("ann")), ..delete("c", "a") };
    let deferred = decide_within(&mut leader, &command, WorkGrant::Large);
    assert_eq!(deferred, Err(CommandDeferral::Expensive("ann".into(), CallerKind::User)));
    assert!(leader.run_detached(&command, WriteHold::Nothing).is_large());
    // Other rows of the same collections, and an index entry beside the scanned range.
    let others = [put("lines", "9", r#"{"item":"b"}"#), put("c", "d", "{}")];
    assert!(outcome(race(&mut leader, &command, &others).unwrap()).changed);
    assert_eq!(describe(&leader.submit(&script(&["select id from lines"]))), r#"[["4"],["9"]]"#);
    assert_eq!(replay(&leader.log, &mut SeededRandom::new(1)).digest(), leader.node.digest());
}

#[test]
fn the_large_limits_name_a_command_and_exclude_anonymous_callers() {
    let refused = outcome(race(&mut open_shop(2, 4), &delete("c", "a"), &[]).unwrap());
    let Some(proto::outcome::Result::Refusal(refused)) = refused.result else { panic!() };
    assert!(refused.code == "too_large" && refused.detail.contains("--cascade"), "{refused:?}");

    let mut leader = open_shop(2, 6);
    let command = Command { caller: Some(proto::Caller::default()), ..delete("c", "a") };
    let inline = decide_within(&mut leader, &command, WorkGrant::Large).unwrap();
    for verdict in [inline, race(&mut leader, &command, &[]).unwrap()] {
        assert!(show(&verdict).starts_with("too_large"), "{verdict:?}");
    }
}

#[test]
fn an_entry_that_could_not_be_replicated_is_refused() {
    let mut leader = check_with(Limits { large_bytes_max: 2_000, ..Limits::default() }, "");
    let fill = "insert into c (id) select 'r' || i from generate_series(1, 17) i";
    let refused = outcome(race(&mut leader, &script(&[fill]), &[]).unwrap());
    let Some(proto::outcome::Result::Refusal(refused)) = refused.result else { panic!() };
    assert!(refused.detail.contains("bytes of documents and index entries"), "{refused:?}");
}

#[test]
fn writes_to_what_a_run_has_read_are_conflicts() {
    let by_filter =
        |leader: &TestLeader| leader.bulk("lines", r#"{"item":"a"}"#, Some(r#"{"m":1}"#));
    let cascade = |_: &TestLeader| delete("c", "a");
    let claim = |_: &TestLeader| put("c", "d", r#"{"code":7}"#);
    let copy = |_: &TestLeader| script(&["insert into notes (id) select 'n' || id from lines"]);
    type BuildCommand = fn(&TestLeader) -> Command;
    let cases: [(BuildCommand, Command, &str); 6] = [
        (cascade, put("lines", "9", r#"{"item":"a"}"#), "lines"),
        (cascade, put("locks", "9", r#"{"item":"a"}"#), "locks"),
        (cascade, put("notes", "0", r#"{"line":"0","x":1}"#), "notes"),
        (by_filter, put("lines", "4", r#"{"item":"a"}"#), "lines"),
        (claim, put("c", "e", r#"{"code":7}"#), "c"),
        (copy, put("lines", "9", "{}"), "lines"),
    ];
    for (build, other, collection) in cases {
        let mut leader = open_shop(2, 20);
        let (command, id) = (build(&leader), find_id(&leader, collection));
        let expected = CommandDeferral::Conflict(WriteHold::Collections([id].into()));
        assert_eq!(
            race(&mut leader, &command, std::slice::from_ref(&other)),
            Err(expected),
            "{other:?}"
        );
    }
    let verdict = race(&mut open_shop(2, 20), &delete("c", "a"), &[crate::testing::create("new")]);
    assert_eq!(verdict, Err(CommandDeferral::Conflict(WriteHold::All)));
}

#[test]
fn a_run_keeps_the_xmin_that_it_has_returned() {
    let mut leader = open_shop(2, 20);
    let write = script(&["insert into c (id) values ('x') returning xmin::text"]);
    let read = script(&["select xmin::text from c where id = 'x'"]);
    let alone = outcome(race(&mut leader, &write, &[]).unwrap());
    assert_eq!(describe(&alone), describe(&leader.submit(&read)));
    leader.submit(&delete("c", "x"));

    let overtaken = race(&mut leader, &write, &[put("c", "d", "{}")]);
    let Err(CommandDeferral::Reserved { xmin, hold }) = overtaken else { panic!("{overtaken:?}") };
    assert_eq!(hold, WriteHold::Nothing);
    let run = leader.run_with_xmin(&write, hold, Some(xmin));
    leader.decide(&put("c", "e", "{}"));
    let written = outcome(decide_within(&mut leader, &write, WorkGrant::Detached(run)).unwrap());
    assert_eq!(written.revision, xmin + 2);
    // The first read finds the row in the overlay, and the second one in the applied state.
    for found in [written, leader.submit(&read), leader.submit(&read)] {
        assert_eq!(describe(&found), format!(r#"[["{xmin}"]]"#));
    }
    assert_eq!(replay(&leader.log, &mut SeededRandom::new(1)).digest(), leader.node.digest());
}

/// The applied record of the document `id` in the collection `c`.
fn read_record(node: &TestEngine, id: &str) -> DocumentRecord {
    let view = node.view();
    let key = keys::doc(view.collection("c").unwrap().id, id.as_bytes());
    view.read_stored_document(&key).unwrap().unwrap()
}

#[test]
fn a_reserved_xmin_survives_a_snapshot_install_and_a_crash() {
    let mut leader = TestLeader::new();
    let write = script(&["insert into c (id) values ('x') returning xmin::text"]);
    let xmin = leader.submit(&crate::testing::command(Op::ReserveRevision(true))).revision;
    let run = leader.run_with_xmin(&write, WriteHold::Nothing, Some(xmin));
    decide_within(&mut leader, &write, WorkGrant::Detached(run)).unwrap();
    leader.append();
    leader.apply();

    let directory = tempfile::TempDir::new().unwrap();
    let snapshot = directory.path().join("snapshot");
    leader.node.engine().checkpoint(&snapshot).unwrap();
    let mut follower = TestEngine::new();
    follower.engine().install(&snapshot).unwrap();
    follower.crash();
    let record = read_record(&follower, "x");
    assert_eq!(record.xmin(), xmin);
    assert_eq!(record.revision, xmin + 1);

    // The next version has its own `xmin`, and moves this one to the history.
    let replaced = leader.submit(&put("c", "x", r#"{"n":1}"#));
    follower.apply(&leader.log, leader.log.len() as u64);
    assert_eq!(read_record(&follower, "x").xmin(), replaced.revision);
    assert_eq!(follower.digest(), leader.node.digest());
}

#[test]
fn a_hold_defers_only_writes_to_its_collections() {
    let mut leader = open_shop(2, 20);
    let (command, held) = (delete("c", "a"), put("lines", "9", r#"{"item":"a"}"#));
    let hold = WriteHold::Collections([find_id(&leader, "lines")].into());
    let run = leader.run_detached(&command, hold);
    for waiting in [&held, &crate::testing::create("new")] {
        assert_eq!(
            decide_within(&mut leader, waiting, WorkGrant::Large),
            Err(CommandDeferral::Held)
        );
    }
    assert!(
        outcome(decide_within(&mut leader, &put("c", "d", "{}"), WorkGrant::Large).unwrap())
            .changed
    );
    assert!(
        outcome(decide_within(&mut leader, &command, WorkGrant::Detached(run)).unwrap()).changed
    );
    leader.decider.end_journal();
    assert!(show(&leader.decide(&held)).starts_with("reference_violation"));
}

#[test]
fn a_run_does_not_commit_after_a_duplicate_or_a_revocation() {
    let mut leader = open_shop(2, 20);
    let once = keyed(insert("notes", r#"{"id":"new"}"#), "notes", "key", "body");
    let replayed = race(&mut leader, &once, std::slice::from_ref(&once)).unwrap();
    assert!(matches!(replayed, CommandVerdict::Read { .. }), "{replayed:?}");

    let run = leader.run_detached(&delete("c", "a"), WriteHold::Nothing);
    leader.decider.note_key(crate::testing::SECRET, false);
    let verdict = decide_within(&mut leader, &delete("c", "a"), WorkGrant::Detached(run));
    assert!(!outcome(verdict.unwrap()).changed);
}

#[test]
fn sql_that_exceeds_its_work_limit_succeeds_on_the_worker() {
    let mut leader = open_shop(2_000, 101_000);
    let hash = script(&["insert into c (id, hash) values ('k', crypt('key', gen_salt('bf', 9)))"]);
    let deferred = decide_within(&mut leader, &hash, WorkGrant::Large);
    assert!(matches!(deferred, Err(CommandDeferral::Expensive(_, CallerKind::Trusted))));
    assert!(outcome(race(&mut leader, &hash, &[]).unwrap()).changed);
}

#[test]
fn a_run_creates_the_outbox_and_its_requests_keep_their_own_ids() {
    let mut leader = open_shop(2, 20);
    let post = script(&["select net.http_post('https://example.com/hook', '{}')"]);
    let first = outcome(race(&mut leader, &post, &[put("c", "d", "{}")]).unwrap());
    // The ordinary command gets the revision that the run has assumed.
    let second = outcome(race(&mut leader, &post, std::slice::from_ref(&post)).unwrap());
    assert!(first.changed && second.changed);
    leader.append();
    leader.apply();
    let view = leader.node.view();
    let outbox = view.system_collection(SQL_OUTBOX.name).unwrap();
    assert_eq!(
        (view.stats(&outbox).unwrap().documents, outbox.created_revision),
        (3, first.revision)
    );
}

fn draw_small_write(dice: &mut SeededRandom) -> Command {
    let (id, item) = (dice.below(8).to_string(), dice.one_of(&["a", "b", "d"]));
    let n = dice.one_of(&["0", "1", "4", "[0,9]", "null"]);
    match dice.below(8) {
        0 => put("c", item, &format!(r#"{{"code":{}}}"#, dice.below(6))),
        1 | 2 => put("lines", &id, &format!(r#"{{"item":"{item}","n":{n}}}"#)),
        3 => delete("lines", &id),
        4 => put("notes", &id, &format!(r#"{{"line":"{}"}}"#, dice.below(8))),
        5 => put("locks", "0", &format!(r#"{{"item":"{item}"}}"#)),
        6 => delete("locks", "0"),
        _ => put("orders", "0000000000000001", &format!(r#"{{"n":{n}}}"#)),
    }
}

fn build_large_write(leader: &TestLeader, (kind, item): (u64, &str)) -> Command {
    match kind {
        0 => delete("c", item),
        1 => leader.bulk("lines", r#"{"n":{"$gte":1,"$lt":5}}"#, Some(r#"{"$inc":{"m":1}}"#)),
        2 => leader.bulk("notes", "{}", Some(r#"{"$inc":{"m":1}}"#)),
        3 => script(&[&format!("update lines set n = 1 where item = '{item}' returning id")]),
        4 => script(&["insert into orders (n) select count(*) from lines where n = 1"]),
        5 => script(&["update c set code = 5 where id = (select min(item::text) from lines)"]),
        _ => insert("notes", r#"{"id":"7","line":"1"}"#),
    }
}

/// A valid run has the effects that its command would have if it were decided at the commit.
#[test]
fn committed_runs_equal_a_serial_execution() {
    let (mut detached, mut serial) = (open_shop(20, 100), open_shop(100, 100));
    let (mut dice, mut commits, mut conflicts) = (SeededRandom::new(84), 0, 0);
    for round in 0..600 {
        let drawn = (dice.below(7), *dice.one_of(&["a", "b", "d"]));
        let mut command = build_large_write(&detached, drawn);
        if let Some(Op::Bulk(bulk)) = &mut command.op {
            bulk.more = dice.once_in(2);
        }
        let others: Vec<_> = (0..dice.below(4)).map(|_| draw_small_write(&mut dice)).collect();
        let verdict = race(&mut detached, &command, &others);
        serial.append();
        serial.apply();
        let command = build_large_write(&serial, drawn);
        for other in &others {
            serial.clock_ms += 5;
            serial.decide(other);
        }
        match verdict {
            Ok(CommandVerdict::Proposed(found)) => {
                assert_eq!(found, outcome(serial.decide(&command)), "round {round}");
                commits += usize::from(!others.is_empty());
            }
            Ok(_) => {}
            Err(_) => conflicts += 1,
        }
        assert_eq!(
            detached.decider.building.effects, serial.decider.building.effects,
            "round {round}"
        );
        for leader in [&mut detached, &mut serial] {
            leader.append();
            leader.apply();
        }
    }
    assert!(commits > 50 && conflicts > 20, "{commits} commits, {conflicts} conflicts");
}
