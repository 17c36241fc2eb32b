//! Ranked searches over cached postings, compared with a node that has no derived cache and
//! therefore scores every stored entry.

use std::sync::atomic::{AtomicUsize, Ordering};

use aerodb_proto::effect::Kind;
use prost::Message;
use tempfile::TempDir;

use super::*;
use crate::apply::ApplyPayload;
use crate::base::limits::Limits;
use crate::catalog::policy::DocumentAccess;
use crate::testing::{TestEngine, drop_index, index_upkeep, insert, seeds};

const TEXT_INDEX: &str =
    r#"{"name":"words","text":{"fields":[{"path":"title","weight":3},"body"]}}"#;
const DOCUMENTS: u64 = 300;
/// Earlier words are more frequent.
const WORDS: [&str; 12] = [
    "raft",
    "log",
    "node",
    "rafts",
    "rank",
    "happy",
    "logic",
    "the",
    "wi-fi",
    "ran",
    "東京都",
    "paxos",
];
const SEARCHES: [&str; 16] = [
    "raft",
    "paxos",
    "raft log",
    "raft raft",
    "node log happy",
    "raft nothing",
    "log or paxos",
    "rank or node or happy",
    "raft log or logic",
    "log -node",
    "\"raft log\"",
    "ra*",
    "lo* ra*",
    "happy* or w1*",
    "wi-fi node",
    "京",
];
/// A cache that holds everything, and one that evicts constantly and rejects large segments.
const CACHE_BYTES: [usize; 2] = [1 << 20, 12_000];

fn generate_text(dice: &mut SeededRandom, words_max: u64) -> String {
    let mut words = Vec::new();
    for _ in 0..dice.below(words_max + 1) {
        let end = 1 + dice.below(WORDS.len() as u64);
        // The numbered words vary the length of documents.
        words.push(if dice.once_in(2) {
            WORDS[dice.below(end) as usize].to_owned()
        } else {
            format!("w{}", dice.below(60))
        });
    }
    words.join(" ")
}

fn generate_members(dice: &mut SeededRandom) -> String {
    let (title, body, owner) = (generate_text(dice, 3), generate_text(dice, 30), dice.below(20));
    format!(r#""title":"{title}","body":"{body}","owner":{owner}"#)
}

fn generate_query(dice: &mut SeededRandom, revisions: std::ops::RangeInclusive<u64>) -> ListQuery {
    let search = Value::from(*dice.one_of(&SEARCHES));
    let text = match dice.below(6) {
        0 => format!(r#"{{"$text":{search},"owner":3}}"#),
        1 => format!(r#"{{"body":{{"$text":{search}}}}}"#),
        _ => format!(r#"{{"$text":{search}}}"#),
    };
    let age = dice.below(12).min(revisions.end() - revisions.start());
    let query = ListQuery {
        filter: filter(&text),
        order: SortOrder::parse("_relevance").unwrap(),
        offset: *dice.one_of(&[0, 0, 0, 7]),
        as_of: dice.once_in(3).then_some(revisions.end() - age),
        ..query(*dice.one_of(&[1, 3, 10, 40]))
    };
    match dice.below(8) {
        0 => query.within(&DocumentAccess::Where(filter(r#"{"owner":{"$lt":15}}"#).unwrap())),
        1 => query.within(&DocumentAccess::Where(filter(r#"{"owner":5}"#).unwrap())),
        _ => query,
    }
}

fn read_page(view: &StateView, query: &ListQuery) -> DocumentPage {
    view.list(&view.collection("c").unwrap(), query, &|| false).unwrap()
}

fn read_figure(node: &TestEngine, name: &str) -> usize {
    let figures = node.engine().figures();
    figures.into_iter().find(|(own, _)| *own == name).unwrap().1 as usize
}

/// A leader without a derived cache, with indexed documents.
fn start_reference(dice: &mut SeededRandom) -> TestLeader {
    let mut leader = TestLeader::with(Limits { derived_cache_bytes_max: 0, ..Limits::default() });
    leader.submit(&create_index("c", TEXT_INDEX));
    leader.build(500);
    leader.submit(&create_index("c", r#"{"name":"by_owner","fields":["owner"]}"#));
    leader.build(500);
    let members: Vec<String> = (0..DOCUMENTS).map(|_| generate_members(dice)).collect();
    fill(&mut leader, members.len(), |n| members[n].clone());
    leader
}

fn write_randomly(leader: &mut TestLeader, dice: &mut SeededRandom) {
    // Few IDs are hot, so that one batch often changes a document several times.
    let end = if dice.once_in(2) { 3 } else { DOCUMENTS + 20 };
    let id = format!("d{:05}", dice.below(end));
    if dice.once_in(4) {
        leader.submit(&delete("c", &id));
    } else {
        leader.submit(&put("c", &id, &format!("{{{}}}", generate_members(dice))));
    }
}

/// Leaves the text index without the entries of a document, and lets the leader repair it.
fn damage_and_repair_index(leader: &mut TestLeader) {
    leader.decide(&insert("c", r#"{"id":"unindexed","title":"raft log"}"#));
    let (_, mut batch) = leader.decider.close().unwrap();
    for effect in batch.effects.iter_mut().flat_map(|effects| &mut effects.effects) {
        if let Some(Kind::PutDoc(put)) = &mut effect.kind {
            put.indexes.retain(|change| change.index_id != 1);
        }
    }
    leader.push(ApplyPayload::Batch(batch.encode_to_vec().into()));
    leader.apply();
    leader.submit(&delete("c", "unindexed"));
    let due = leader.node.view().find_due_rebuild().unwrap().expect("the index needs a repair");
    leader.submit(&index_upkeep(due));
    leader.build(500);
}

/// Replaces the replica's state with the leader's, as a snapshot install or a disk repair does.
fn install_snapshot(leader: &TestLeader, replica: &TestEngine) {
    let dir = TempDir::new().unwrap();
    let copy = dir.path().join("copy");
    leader.node.engine().checkpoint(&copy).unwrap();
    replica.engine().install(&copy).unwrap();
}

#[test]
fn cached_postings_rank_like_stored_entries() {
    for seed in seeds(10) {
        let dice = &mut SeededRandom::new(seed);
        let mut leader = start_reference(dice);
        let derived_cache_bytes_max = CACHE_BYTES[seed as usize % CACHE_BYTES.len()];
        let mut replica = TestEngine::with(Limits { derived_cache_bytes_max, ..Limits::default() });
        replica.apply(&leader.log, leader.log.len() as u64);
        let (mut oldest, mut hits) = (leader.node.view().revision(), 0);
        let mut next_pages: Vec<ListQuery> = Vec::new();
        for round in 0..30 {
            let mut earlier_views = Some((leader.node.view(), replica.view()));
            for _ in 0..dice.below(8) {
                write_randomly(&mut leader, dice);
            }
            match round {
                6 | 12 => {
                    earlier_views = None;
                    if round == 6 {
                        replica.crash();
                    } else {
                        replica.open().unwrap();
                    }
                }
                18 => install_snapshot(&leader, &replica),
                24 => {
                    damage_and_repair_index(&mut leader);
                    // The new index cannot rank earlier revisions.
                    oldest = leader.node.view().revision();
                    earlier_views = None;
                    next_pages.clear();
                }
                _ => {}
            }
            // One batch with several revisions.
            replica.apply(&leader.log, leader.log.len() as u64);
            let revisions = oldest..=leader.node.view().revision();
            let mut queries = std::mem::take(&mut next_pages);
            queries.extend((0..8).map(|_| generate_query(dice, revisions.clone())));
            for query in queries {
                let context = format!("seed {seed}, round {round}: {query:?}");
                let page = read_page(&leader.node.view(), &query);
                assert_eq!(read_page(&replica.view(), &query), page, "{context}");
                // A view from before the writes shares the cache with the current one.
                if let Some((reference, cached)) = &earlier_views
                    && query.as_of.is_none()
                    && query.cursor.is_none()
                {
                    let expected = read_page(reference, &query);
                    assert_eq!(read_page(cached, &query), expected, "{context}");
                }
                if page.next_cursor.is_some() && dice.once_in(3) {
                    next_pages.push(ListQuery { cursor: page.next_cursor, offset: 0, ..query });
                }
                assert!(read_figure(&replica, "derived_cache_bytes") <= derived_cache_bytes_max);
            }
            hits = hits.max(read_figure(&replica, "derived_cache_hits"));
        }
        assert!(hits > 5, "seed {seed}: only {hits} hits");
        assert_eq!(read_figure(&leader.node, "derived_cache_builds"), 0);
    }
}

#[test]
fn repeated_searches_skip_most_postings_and_see_new_writes() {
    let mut leader = TestLeader::new();
    leader.submit(&create_index("c", TEXT_INDEX));
    leader.build(500);
    fill(&mut leader, 6_000, |_| r#""body":"raft log""#.to_owned());
    let order = SortOrder::parse("_relevance").unwrap();
    let search = ListQuery { filter: filter(r#"{"$text":"raft log"}"#), order, ..query(3) };
    read_page(&leader.node.view(), &search);
    leader.submit(&put("c", "new", r#"{"title":"raft log"}"#));
    {
        // The deadline is checked once for every 1,024 documents that are scored.
        let checks = AtomicUsize::new(0);
        let expired = || checks.fetch_add(1, Ordering::Relaxed) >= 6;
        let view = leader.node.view();
        let page = view.list(&view.collection("c").unwrap(), &search, &expired).unwrap();
        let read_id = |item: &bytes::Bytes| model::parse(item).get("id").cloned();
        let ids: Vec<Option<Value>> = page.items.iter().map(read_id).collect();
        assert_eq!(ids, ["new", "d00000", "d00001"].map(|id| Some(Value::from(id))));
    }
    assert_eq!(read_figure(&leader.node, "derived_cache_builds"), 2);
    leader.submit(&drop_index("c", "words"));
    assert_eq!(read_figure(&leader.node, "derived_cache_bytes"), 0);
}
