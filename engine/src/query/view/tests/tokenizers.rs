//! Tokenizer versions of text indexes, and online rebuilds.

use aerodb_proto::{Command, CreateIndex, Index, IndexState};

use super::*;
use crate::document::index::{CompiledIndex, TEXT_WORDS_MAX};
use crate::testing::replay;

const TEXT_INDEX: &str = r#"{"name":"words","text":{"fields":["title"],"language":"simple"}}"#;

fn read_indexes(leader: &TestLeader) -> Vec<Index> {
    leader.node.view().collection("c").unwrap().indexes.clone()
}

fn read_versions(leader: &TestLeader) -> Vec<u32> {
    let texts = read_indexes(leader).into_iter().filter_map(|index| index.text);
    texts.map(|text| text.analysis_version).collect()
}

/// The command that rebuilds the index at `position`.
fn rebuild(leader: &TestLeader, position: usize) -> Command {
    let name = read_indexes(leader).swap_remove(position).name;
    let index = Some(Index { name, replaces: aerodb_proto::REPLACES_BY_NAME, ..Index::default() });
    command(Op::CreateIndex(CreateIndex { collection: "c".into(), index }))
}

/// Counts matches in relevance order, which fails unless an index serves the search.
fn count_matches(leader: &TestLeader, search: &str) -> usize {
    let filter = filter(&format!(r#"{{"$text":"{search}"}}"#));
    let order = SortOrder::parse("_relevance").unwrap();
    list(leader, "c", &ListQuery { filter, order, ..query(100) }).unwrap().items.len()
}

fn create_with_version_1(leader: &mut TestLeader, definition: &str) {
    leader.submit_as_earlier_version(&create_index("c", definition), |collection| {
        let texts = collection.indexes.iter_mut().flat_map(|index| &mut index.text);
        texts.for_each(|text| text.analysis_version = 1);
    });
}

/// A cluster with an earlier version's text index on 20 documents.
fn start_with_version_1() -> TestLeader {
    let mut leader = TestLeader::new();
    fill(&mut leader, 20, |_| r#""title":"Pump KX-450""#.to_owned());
    create_with_version_1(&mut leader, TEXT_INDEX);
    leader
}

#[test]
fn an_existing_index_keeps_its_tokenizer() {
    let mut leader = start_with_version_1();
    assert_eq!(read_versions(&leader), [1]);

    leader.submit(&put("c", "new", r#"{"title":"Pump KX-450"}"#));
    assert_eq!((count_matches(&leader, "kx-450"), count_matches(&leader, "kx450")), (21, 0));
    leader.submit(&create_index("c", r#"{"name":"other","text":["body"]}"#));
    assert_eq!(read_versions(&leader), [1, 2]);

    let mut unknown = read_indexes(&leader).swap_remove(0);
    unknown.text.as_mut().unwrap().analysis_version = 99;
    assert!(matches!(CompiledIndex::compile(unknown), Err(crate::Error::UnknownOperation(_))));
}

/// Invariant A1: replicas that apply the rebuild in other batches, with restarts, reach the same
/// state.
#[test]
fn rebuild_keeps_searches_working_and_replicas_identical() {
    let mut leader = start_with_version_1();

    let request = rebuild(&leader, 0);
    leader.submit(&request);
    let building = read_indexes(&leader);
    leader.submit(&request);
    assert_eq!(read_indexes(&leader), building, "a second request does not restart the rebuild");
    let mut batches = 0;
    while read_versions(&leader) == [1, 2] {
        assert_eq!((count_matches(&leader, "pump"), count_matches(&leader, "kx450")), (20, 0));
        leader.submit(&put("c", &format!("d{:05}", 19 - batches), r#"{"title":"Pump AB-12"}"#));
        leader.new_term();
        assert!(leader.build_batch(4).is_some());
        leader.append();
        leader.apply();
        batches += 1;
    }
    assert!(batches > 1);
    assert_eq!(read_versions(&leader), [2]);
    assert_eq!(count_matches(&leader, "kx450"), 20 - batches);
    assert_eq!(count_matches(&leader, "ab12"), batches);
    let view = leader.node.view();
    assert_eq!(view.index_problems(&view.collection("c").unwrap()).unwrap(), Vec::<String>::new());
    let replica = replay(&leader.log, &mut SeededRandom::new(1));
    assert_eq!(replica.digest(), leader.node.digest());
}

#[test]
fn failed_rebuild_keeps_the_index_and_can_be_retried() {
    let mut leader = start_with_version_1();
    // Two terms each in version 1, and three in version 2.
    let pairs: Vec<String> = (0..TEXT_WORDS_MAX / 3 + 1).map(|n| format!("a{n}-b{n}")).collect();
    leader.submit(&put("c", "long", &format!(r#"{{"title":"{}"}}"#, pairs.join(" "))));
    create_with_version_1(&mut leader, r#"{"name":"other","text":["body"]}"#);

    for position in [0, 1] {
        let request = rebuild(&leader, position);
        leader.submit(&request);
        leader.build(7);
    }
    assert_eq!(read_versions(&leader), [1, 2, 2], "the failure does not block the other rebuild");
    assert_eq!(read_indexes(&leader)[2].state(), IndexState::Failed);
    assert_eq!(count_matches(&leader, "pump"), 20);
    leader.submit(&delete("c", "long"));
    let request = rebuild(&leader, 0);
    leader.submit(&request);
    leader.build(7);
    assert_eq!((read_versions(&leader), count_matches(&leader, "kx450")), (vec![2, 2], 20));
}
