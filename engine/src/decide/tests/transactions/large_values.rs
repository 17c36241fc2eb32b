//! Tests the log, the reads and the lifetime of large values.

use super::generations::expire_history;
use super::hidden::apply_hidden_batches;
use super::*;
use crate::catalog::snapshots::SNAPSHOTS;
use crate::prepare::SystemWrite;
use crate::storage::kv::WriteBatch;
use crate::storage::state::large_value::CHUNK_BYTES;
use crate::storage::state::{INDEX_HISTORY, keys};
use crate::testing::{SeededRandom, restore, seeds, snapshot};

/// The length of a value that is large and has one chunk.
const VALUE_BYTES: usize = 9_000;

/// The table `files (id text, n integer, body text)`.
fn describe_files() -> proto::ChangeSqlTable {
    let mut table = describe_table(&["n", "body"]);
    table.columns[2].sql_type = "text".to_owned();
    proto::ChangeSqlTable { collection: "files".into(), table: Some(table), ..Default::default() }
}

fn define(leader: &mut TestLeader, table: proto::ChangeSqlTable) {
    let change = proto::catalog_change::Change::ChangeSql(proto::ChangeSql {
        catalog_revision: leader.node.view().catalog_revision(),
        tables: vec![table],
        ..Default::default()
    });
    let changes = vec![proto::CatalogChange { change: Some(change) }];
    let change = proto::ChangeCatalog { changes, documents: None };
    let defined = leader.submit(&command(Op::ChangeCatalog(change)));
    assert!(defined.changed, "{defined:?}");
}

fn add_table(mut clients: TestClients) -> TestClients {
    assert!(clients.leader.submit(&crate::testing::create("files")).changed);
    define(&mut clients.leader, describe_files());
    clients
}

fn start() -> TestClients {
    add_table(TestClients::new(IsolationLevel::ReadCommitted))
}

fn list_chunks(leader: &TestLeader) -> Vec<Vec<u8>> {
    let (from, to) = keys::all_values(leader.node.view().collection("files").unwrap().id);
    let files = leader.node.engine().current().store.snapshot();
    let mut scan = files.scan(INDEX_HISTORY, &from, &to, false);
    std::iter::from_fn(|| scan.next().unwrap().map(|(key, _)| key.to_vec())).collect()
}

/// The `body` of each row at `revision`, by ID.
fn read_bodies(leader: &TestLeader, revision: u64) -> BTreeMap<u64, String> {
    let view = leader.node.view();
    let table = view.collection("files").unwrap();
    let read = |id: u64| {
        let row = view.get_at(&table, &id.to_string(), revision).unwrap()?;
        let row: serde_json::Value = serde_json::from_slice(&row.body).unwrap();
        Some((id, row["body"].as_str().unwrap().to_owned()))
    };
    (0..8).filter_map(read).collect()
}

#[test]
fn an_update_logs_only_the_values_that_it_changes() {
    let mut clients = start();
    let bytes = CHUNK_BYTES + 1;
    clients.play(&format!("http insert into files values ('1', 0, repeat('a', {bytes}))"));
    let chunks = list_chunks(&clients.leader);
    assert_eq!(chunks.len(), 2);

    let logged_before = clients.leader.log.len();
    // The second update finds its row among the unapplied commands.
    clients.is_lagging = true;
    clients.play(&format!(
        "http update files set n = n + 1
         http update files set n = n + 1, body = repeat('a', {bytes})"
    ));
    clients.is_lagging = false;
    clients.apply();
    clients.play(&format!(
        "a update files set body = 'short'
         a update files set n = n + 1, body = repeat('a', {bytes})
         a commit"
    ));
    for entry in &clients.leader.log[logged_before..] {
        assert!(entry.batch_bytes() < 1_500, "{}", entry.batch_bytes());
    }
    assert_eq!(list_chunks(&clients.leader), chunks);
    clients.play(&format!("b select n, length(body) from files => [[3,{bytes}]] \n b commit"));
    clients.finish();
}

#[test]
fn a_read_of_other_columns_does_not_load_a_value() {
    let mut clients = start();
    clients.play(&format!("http insert into files values ('1', 7, repeat('a', {VALUE_BYTES}))"));
    let digest = clients.leader.node.view().digest().unwrap();
    let mut batch = WriteBatch::new();
    batch.delete(INDEX_HISTORY, list_chunks(&clients.leader).remove(0));
    let current = clients.leader.node.engine().current();
    current.store.write(batch, false).unwrap();
    current.forget_view();

    assert_ne!(clients.leader.node.view().digest().unwrap(), digest);
    clients.play(
        "a select sum(n) from files where n > 0 => [[7]]
         a select n from files where id = '1' => [[7]]",
    );
}

#[test]
fn a_row_is_limited_by_the_total_of_its_values() {
    let mut clients = start();
    let too_long = crate::base::limits::LARGE_VALUES_BYTES_MAX + 1;
    clients.play(&format!(
        "a insert into files values ('1', 0, repeat('a', {too_long})) => error document_too_large"
    ));
}

#[test]
fn a_snapshot_keeps_the_values_of_its_rows() {
    let mut clients = start();
    clients.play(&format!(
        "http insert into files values ('1', 0, repeat('a', {VALUE_BYTES}))
         http update files set n = 1"
    ));
    assert!(clients.leader.submit(&snapshot("kept")).changed);
    for letter in ['b', 'c'] {
        clients.play(&format!("http update files set body = repeat('{letter}', {VALUE_BYTES})"));
    }
    assert_eq!(list_chunks(&clients.leader).len(), 3);
    expire_history(&mut clients.leader);
    assert_eq!(list_chunks(&clients.leader).len(), 2);

    assert!(clients.leader.submit(&restore("job", "kept", "files", "")).changed);
    clients.leader.restore(4);
    for kept in clients.leader.node.view().snapshots().unwrap() {
        let deletion = SystemWrite::new().delete(&SNAPSHOTS, &kept.name).unwrap();
        assert!(clients.leader.submit(&deletion.command(None)).changed);
    }
    expire_history(&mut clients.leader);
    assert_eq!(list_chunks(&clients.leader).len(), 1);
    let revision = clients.leader.node.view().revision();
    assert_eq!(read_bodies(&clients.leader, revision)[&1], "a".repeat(VALUE_BYTES));
    clients.finish();
}

#[test]
fn a_vacuum_keeps_the_value_of_a_dropped_column_while_history_has_it() {
    let mut clients = start();
    clients.play(&format!(
        "http insert into files values ('1', 0, repeat('a', {VALUE_BYTES}))
         http update files set n = 1"
    ));
    let mut change = describe_files();
    change.table.as_mut().unwrap().columns.pop();
    let dropped = proto::ColumnChange { from: "body".into(), ..Default::default() };
    define(&mut clients.leader, change);
    let columns = proto::ChangeColumns { changes: vec![dropped], ..Default::default() };
    let settings = proto::ChangeSettings {
        collection: "files".into(),
        columns: Some(Box::new(columns)),
        ..Default::default()
    };
    assert!(clients.leader.submit(&command(Op::ChangeSettings(settings))).changed);

    let collection_id = clients.leader.node.view().collection("files").unwrap().id;
    let ids = vec!["1".to_owned()];
    let batch = proto::EraseDroppedValues { collection_id, up_to_revision: u64::MAX, ids };
    let erase = command(Op::EraseDroppedValues(batch));
    assert!(!clients.leader.submit(&erase).changed);
    assert_eq!(list_chunks(&clients.leader).len(), 1);
    expire_history(&mut clients.leader);
    assert!(clients.leader.submit(&erase).changed);
    assert_eq!(list_chunks(&clients.leader).len(), 0);
    clients.play("b select * from files => [[1,1]] \n b commit");
    clients.finish();
}

#[test]
fn the_digest_of_a_backup_covers_a_marked_table() {
    let mut clients = add_table(TestClients::with_early_spills(IsolationLevel::ReadCommitted));
    let insert = |first: u64| {
        format!(
            "insert into files select g::text, 0, repeat('a', {VALUE_BYTES}) \
             from generate_series({first}, {first} + 9) g"
        )
    };
    clients.play(&format!("http {}", insert(0)));
    let digest = clients.leader.node.view().collections_digest().unwrap();
    clients.play(&format!("a {}", insert(10)));
    apply_hidden_batches(&mut clients.leader);
    assert!(list_chunks(&clients.leader).len() > 10);
    assert_eq!(clients.leader.node.view().collections_digest().unwrap(), digest);
}

/// Runs a random statement in the transaction of `a`, and applies it to `rows`.
fn write_randomly(
    clients: &mut TestClients,
    rows: &mut BTreeMap<u64, String>,
    dice: &mut SeededRandom,
) {
    let id = dice.below(8);
    let other_id = dice.below(8);
    let letter = *dice.one_of(&["a", "b", "c"]);
    let length = if dice.once_in(5) { 1 } else { VALUE_BYTES };
    let statement = match dice.below(12) {
        0 => {
            rows.clear();
            "do $$ begin execute 'truncate files'; end $$".to_owned()
        }
        1 => {
            rows.remove(&id);
            format!("delete from files where id = '{id}'")
        }
        2 | 3 if !rows.contains_key(&other_id) => {
            if let Some(body) = rows.remove(&id) {
                rows.insert(other_id, body);
            }
            format!("update files set id = '{other_id}' where id = '{id}'")
        }
        2..=5 => "update files set n = n + 1".to_owned(),
        _ => {
            rows.insert(id, letter.repeat(length));
            format!(
                "insert into files values ('{id}', 0, repeat('{letter}', {length})) \
                 on conflict (id) do update set body = excluded.body"
            )
        }
    };
    clients.play(&format!("a {statement}"));
}

#[test]
fn every_version_has_its_values_and_none_outlives_its_history() {
    for seed in seeds(12) {
        let mut dice = SeededRandom::new(seed);
        let mut clients = if seed % 3 == 0 {
            start()
        } else {
            add_table(TestClients::with_early_spills(IsolationLevel::ReadCommitted))
        };
        let mut committed = BTreeMap::new();
        let mut states = Vec::new();
        for _ in 0..10 {
            let mut rows = committed.clone();
            for _ in 0..=dice.below(10) {
                write_randomly(&mut clients, &mut rows, &mut dice);
            }
            if dice.once_in(4) {
                clients.play("a rollback");
            } else {
                clients.play("a commit");
                committed = rows;
            }
            apply_hidden_batches(&mut clients.leader);
            states.push((clients.leader.node.view().revision(), committed.clone()));
        }
        for (revision, expected) in &states {
            assert!(read_bodies(&clients.leader, *revision) == *expected, "seed {seed}");
        }

        expire_history(&mut clients.leader);
        let large_count = committed.values().filter(|body| body.len() == VALUE_BYTES).count();
        assert_eq!(list_chunks(&clients.leader).len(), large_count, "seed {seed}");
        let revision = clients.leader.node.view().revision();
        assert!(read_bodies(&clients.leader, revision) == committed, "seed {seed}");
        clients.finish();
    }
}

#[test]
fn a_vacuum_packs_json_rows_without_changing_them() {
    let mut clients = TestClients::new(IsolationLevel::ReadCommitted);
    let stored = crate::testing::put("files", "1", r#"{"n":7,"body":"a \"quoted\" text"}"#);
    assert!(clients.leader.submit(&crate::testing::create("files")).changed);
    assert!(clients.leader.submit(&stored).changed);
    define(&mut clients.leader, describe_files());
    let read = |leader: &TestLeader| {
        let view = leader.node.view();
        view.read_settled_record(&view.collection("files").unwrap(), "1").unwrap().unwrap()
    };
    let before = read(&clients.leader);
    assert!(before.body.packed_row().is_none());

    let view = clients.leader.node.view();
    let id = view.collection("files").unwrap().id;
    let (batch, _) = view.find_rows_to_rewrite(id, u64::MAX, None).unwrap().unwrap();
    assert!(clients.leader.submit(&command(Op::EraseDroppedValues(batch))).changed);
    let after = read(&clients.leader);
    assert!(after.body.packed_row().is_some());
    assert_eq!((after.revision, &after.body[..]), (before.revision, &before.body[..]));
}
