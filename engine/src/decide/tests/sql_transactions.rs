//! Transactions that mix catalog changes and SQL statements.
//!
//! `race(leader, command, others)` runs `command` on a snapshot, lets `others` write meanwhile, and
//! then tries to commit it. `build` advances the background builds of indexes.

use proto::sql_transaction_step::Action;

use super::definitions::column_changes::alter;
use super::detached::race;
use super::sql_host::{describe, script};
use super::*;
use crate::testing::{
    self, command, create, create_index, delete, drop_index, relate, replay, together,
};

const TABLES: &str = r#"
    create d
    create other
    insert d [{"id":"0"},{"id":"1"},{"id":"2"}]
    insert c [{"id":"0","a":0,"r":"0"},{"id":"1","a":1,"r":"1"},{"id":"2","a":2,"b":2}]
"#;
const UNIQUE: &str = r#"{"name":"u","fields":["a"],"unique":true}"#;
const REFERENCE: &str = r#"[{"field":"r","collection":"d","on_delete":"cascade"}]"#;

pub(super) fn open_tables(limits: Limits) -> TestLeader {
    let mut leader = check_with(limits, TABLES);
    leader.build(usize::MAX);
    leader
}

/// One transaction with a step for each of `commands`.
pub(super) fn join(leader: &TestLeader, commands: &[Command]) -> Command {
    let convert = |step: &Command| {
        let action = if let Some(Op::RunSql(run)) = &step.op {
            let statements = run.statements.clone();
            Action::Run(proto::SqlStatementStep { statements, ..Default::default() })
        } else if let Some(Op::ChangeCatalog(change)) = together(std::slice::from_ref(step)).op {
            Action::Define(change)
        } else {
            panic!("{step:?} is not a step")
        };
        proto::SqlTransactionStep { action: Some(action) }
    };
    let steps = commands.iter().map(convert).collect();
    let catalog_revision = leader.node.view().catalog_revision();
    command(Op::SqlTransaction(proto::SqlTransaction {
        steps,
        catalog_revision,
        ..Default::default()
    }))
}

fn is_refused(outcome: &Outcome) -> bool {
    matches!(outcome.result, Some(proto::outcome::Result::Refusal(_)))
}

/// Generates a random write to the table `c`, or to the table `d` that it references.
fn draw_write(random: &mut SeededRandom) -> Command {
    let field = *random.one_of(&["a", "b"]);
    let id = random.below(6);
    let value = random.below(6);
    let statement = match random.below(6) {
        0 | 1 => format!("insert into c (id, {field}, r) values ('{id}', {value}, '1')"),
        2 => format!("update c set {field} = {value} where id = '{id}'"),
        3 => format!("delete from c where {field} = {value}"),
        4 => format!("insert into d (id) values ('{id}')"),
        _ => format!("delete from d where id = '{id}'"),
    };
    script(&[statement.as_str()])
}

/// Generates a random change of an index, foreign key, column or table, or a random write.
pub(super) fn draw_step(random: &mut SeededRandom) -> Vec<Command> {
    vec![match random.below(16) {
        0 => create_index("c", UNIQUE),
        1 => create_index("c", r#"{"name":"i","fields":["b","a"]}"#),
        2 => create_index("c", r#"{"name":"s","fields":["_revision"]}"#),
        3 => drop_index("c", random.one_of::<&str>(&["u", "i", "s"])),
        4 => relate("c", if random.once_in(3) { "[]" } else { REFERENCE }),
        // Each change is (old name, new name, default): swap two columns, drop one, or add one.
        5 => alter(&[("a", "t", ""), ("b", "a", ""), ("t", "b", "")]),
        6 => alter(&[("b", "", "")]),
        7 => alter(&[("", "b", "3")]),
        8 if random.once_in(2) => return vec![testing::drop("c"), create("c")],
        _ => draw_write(random),
    }]
}

#[track_caller]
pub(super) fn check_indexes(leader: &TestLeader) {
    let view = leader.node.view();
    // A step may have dropped it.
    let Some(table) = view.collection("c") else { return };
    assert_eq!(view.index_problems(&table).unwrap(), [""; 0]);
    for index in &table.indexes {
        assert!(index.state() != proto::IndexState::Failed && !index.lacks_entries, "{index:?}");
    }
}

#[test]
fn random_transactions_equal_their_steps_and_keep_indexes_exact() {
    let mut commits = 0;
    for seed in 0..6 {
        let mut random = SeededRandom::new(seed);
        let mut leader = open_tables(Limits::default());

        // The reference runs each step of a committed transaction as a command of its own.
        let mut reference = open_tables(Limits::default());
        for round in 0..60 {
            let steps: Vec<_> =
                (0..2 + random.below(4)).flat_map(|_| draw_step(&mut random)).collect();
            let transaction =
                Command { snapshot_first: random.once_in(2), ..join(&leader, &steps) };
            // This write gives the commit another revision than the run had.
            let others = [put("other", &round.to_string(), "{}")];
            if !is_refused(&outcome(race(&mut leader, &transaction, &others).unwrap())) {
                commits += 1;
                for step in &steps {
                    assert!(!is_refused(&reference.submit(step)), "seed {seed}: {steps:?}");
                    reference.build(usize::MAX);
                    check_indexes(&reference);
                }
            }
            // The first of these is decided before the transaction is applied.
            let read = script(&["select id, a, b, r from c order by id"]);
            for next in [draw_write(&mut random), read] {
                let expected = describe(&reference.submit(&next));
                assert_eq!(describe(&leader.submit(&next)), expected, "seed {seed}: {steps:?}");
            }
            check_indexes(&leader);
        }
        assert_eq!(replay(&leader.log, &mut random).digest(), leader.node.digest());
    }
    assert!(commits > 50, "only {commits} transactions have committed");
}

#[test]
fn writes_that_could_violate_a_new_constraint_conflict() {
    // A duplicate of `a`, the deletion of a referenced row, and a change of the catalog.
    for other in [put("c", "9", r#"{"a":1}"#), delete("d", "1"), create("e")] {
        let mut leader = open_tables(Limits::default());
        let transaction = join(&leader, &[create_index("c", UNIQUE), relate("c", REFERENCE)]);
        let verdict = race(&mut leader, &transaction, &[other]);
        assert!(matches!(verdict, Err(CommandDeferral::Conflict(_))), "{verdict:?}");

        // The concurrent change has made the transaction invalid, so a retry is refused.
        assert!(is_refused(&outcome(race(&mut leader, &transaction, &[]).unwrap())));
    }
}

#[test]
fn a_large_table_refuses_constraints_and_builds_other_indexes_later() {
    let mut leader = open_tables(Limits { large_documents_max: 2_001, ..Limits::default() });

    // These 2,000 rows fit into one transaction, but the table's 2,003 rows exceed the limit.
    let fill = "insert into c (id, a) select n::text, n from generate_series(10, 2009) n";
    assert!(outcome(race(&mut leader, &script(&[fill]), &[]).unwrap()).changed);
    let transaction = join(&leader, &[create_index("c", UNIQUE)]);
    assert_eq!(describe(&outcome(race(&mut leader, &transaction, &[]).unwrap())), "too_large");

    let steps = [
        script(&["update c set a = -1 where id = '1'"]),
        create_index("c", r#"{"name":"i","fields":["a"]}"#),
        script(&["update c set b = 1 where id = '2'", "delete from c where a = 10"]),
    ];
    let transaction = join(&leader, &steps);
    assert!(outcome(race(&mut leader, &transaction, &[put("other", "a", "{}")]).unwrap()).changed);
    leader.append();
    leader.apply();
    check_indexes(&leader);
    leader.build(500);
    check_indexes(&leader);
}
