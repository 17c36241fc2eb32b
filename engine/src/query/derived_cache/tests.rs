//! The cache's rules for revisions and memory, without a store.

use super::*;

/// Collects keys, and counts 100 bytes for each.
#[derive(Default)]
struct KeyCollector(Vec<Vec<u8>>);

impl SegmentBuilder for KeyCollector {
    type Segment = Vec<Vec<u8>>;

    fn push(&mut self, key: &[u8], _: EntryRole) -> Result<(), Error> {
        self.0.push(key.to_vec());
        Ok(())
    }

    fn bytes(&self) -> usize {
        self.0.len() * 100
    }

    fn finish(self) -> Self::Segment {
        self.0
    }
}

type KeysRead = SegmentRead<Vec<Vec<u8>>>;

fn make_key(text: &str) -> Vec<u8> {
    keys::index_position(7, 1, text.as_bytes())
}

fn look_up<'a>(
    cache: &'a DerivedCache,
    prefix: &str,
    revision: u64,
) -> SegmentLookup<'a, Vec<Vec<u8>>> {
    cache.look_up(&make_key(prefix), revision)
}

fn begin_build<'a>(cache: &'a DerivedCache, prefix: &str, revision: u64) -> SegmentBuild<'a> {
    let SegmentLookup::Miss(build) = look_up(cache, prefix, revision) else {
        panic!("{prefix} is not a miss at {revision}")
    };
    build
}

fn complete_build(mut build: SegmentBuild<'_>, entries: usize) -> Option<KeysRead> {
    let mut builder = KeyCollector::default();
    for _ in 0..entries {
        builder.push(b"key", EntryRole::Member).unwrap();
        if !build.grow(builder.bytes()) {
            return None;
        }
    }
    Some(build.finish(builder))
}

/// The changes of a cached segment: `+key` if added and `-key` if removed.
fn read_changes(cache: &DerivedCache, prefix: &str, revision: u64) -> Vec<String> {
    let SegmentLookup::Hit(read) = look_up(cache, prefix, revision) else {
        panic!("{prefix} is not a hit at {revision}")
    };
    let describe = |change: &EntryChange| {
        let sign = if change.role.is_some() { '+' } else { '-' };
        format!("{sign}{}", String::from_utf8_lossy(&change.key))
    };
    read.changes.iter().map(describe).collect()
}

fn add_entries(cache: &DerivedCache, texts: &[&str], revision: u64) {
    let mut batch = WriteBatch::new();
    for text in texts {
        batch.put(INDEX, make_key(text), IndexEntry { revision, role: EntryRole::Member }.encode());
    }
    cache.record(&batch, revision).unwrap();
}

#[test]
fn changes_reach_every_segment_with_a_matching_prefix() {
    let cache = DerivedCache::new(1 << 20, 1);
    for prefix in ["a", "ab", "abc", "aa", "b"] {
        complete_build(begin_build(&cache, prefix, 1), 1).unwrap();
    }
    add_entries(&cache, &["abd", "ac", "c"], 2);
    // An entry that exists only within the batch, at revision 3.
    let mut batch = WriteBatch::new();
    let former = IndexEntry { revision: 4, role: EntryRole::Member };
    batch.put(INDEX_HISTORY, keys::index_history_key(&make_key("abcx"), 3), former.encode());
    cache.record(&batch, 4).unwrap();
    assert_eq!(read_changes(&cache, "a", 2), ["+abd", "+ac"]);
    assert_eq!(read_changes(&cache, "ab", 3), ["+abcx", "+abd"]);
    assert_eq!(read_changes(&cache, "abc", 4), ["-abcx"]);
    for (prefix, revision) in [("a", 1), ("aa", 4), ("b", 4)] {
        assert!(read_changes(&cache, prefix, revision).is_empty(), "{prefix}");
    }
}

#[test]
fn builds_never_miss_concurrent_writes() {
    let cache = DerivedCache::new(1 << 20, 1);
    add_entries(&cache, &["a1"], 2);
    // No tail has revision 2, so a segment from revision 1 must not be kept.
    complete_build(begin_build(&cache, "a", 1), 1).unwrap();
    let build = begin_build(&cache, "a", 2);
    assert!(matches!(look_up(&cache, "a", 2), SegmentLookup::Unavailable));
    add_entries(&cache, &["a2"], 3);
    complete_build(build, 1).unwrap();
    assert_eq!(read_changes(&cache, "a", 3), ["+a2"]);

    // The slot is evicted during the build and created again, without revision 4.
    let build = begin_build(&cache, "b", 3);
    cache.clear();
    add_entries(&cache, &["b1"], 4);
    drop(begin_build(&cache, "b", 4));
    complete_build(build, 1).unwrap();
    assert!(matches!(look_up(&cache, "b", 4), SegmentLookup::Miss(_)));
}

#[test]
fn tails_are_bounded() {
    let cache = DerivedCache::new(1 << 20, 1);
    complete_build(begin_build(&cache, "a", 1), 1).unwrap();
    add_entries(&cache, &["a1"], 2);
    let is_hit = |_: &usize| matches!(look_up(&cache, "a", 2), SegmentLookup::Hit(_));
    assert_eq!((0..1_000).take_while(is_hit).count(), REBUILD_OVERHEAD_ENTRIES + 2);
    add_entries(&cache, &["a2"; 600], 3);
    assert_eq!(cache.usage.bytes(), 0, "a tail that nobody reads is dropped with its segment");
}

#[test]
fn segments_count_against_the_limit_while_they_are_held() {
    let cache = DerivedCache::new(10_000, 1);
    let held = ["a", "b"].map(|prefix| complete_build(begin_build(&cache, prefix, 1), 40).unwrap());
    assert!(complete_build(begin_build(&cache, "c", 1), 40).is_none());
    assert!((8_000..=10_000).contains(&cache.usage.bytes()));
    drop(held);
    for prefix in ["a", "b", "c", "d"] {
        complete_build(begin_build(&cache, prefix, 1), 40).unwrap();
        assert!(cache.usage.bytes() <= 10_000);
    }
    assert!(read_changes(&cache, "d", 1).is_empty());
    assert!(complete_build(begin_build(&cache, "large", 1), 51).is_none());
    assert!(matches!(look_up(&cache, "large", 1), SegmentLookup::Unavailable));
    cache.clear();
    assert_eq!(cache.usage.bytes(), 0);
}

#[test]
fn attempts_to_cache_a_table_back_off_until_a_hit() {
    let cache = DerivedCache::new(1 << 20, 1);
    let begin = || cache.begin_rows_build::<u8>(7, 1);
    let attempts: Vec<u32> = (1..256).filter(|_| begin().is_some()).collect();
    assert_eq!(attempts, [1, 2, 4, 8, 16, 32, 64, 128, 192]);

    begin().unwrap().store(0_u8, 0);
    assert!(cache.find_built::<u8>(&encode_rows_prefix(7), 1, 0).is_some());
    cache.evict_collection(7);
    assert!(begin().is_some());
}

#[test]
fn a_table_has_one_build_which_notices_its_eviction() {
    let cache = DerivedCache::new(1 << 20, 1);
    let build = cache.begin_rows_build::<u8>(7, 1).unwrap();
    assert!(cache.begin_rows_build::<u8>(7, 1).is_none());
    assert!(build.will_be_cached());
    cache.evict_collection(7);
    assert!(!build.will_be_cached());
}

#[test]
fn a_row_that_is_written_during_a_build_is_changed_for_later_views() {
    let cache = DerivedCache::new(1 << 20, 1);
    let mut build = cache.begin_rows_build::<u8>(7, 1).unwrap();
    let mut batch = WriteBatch::new();
    batch.delete(DOC, keys::doc(7, b"a"));
    cache.record(&batch, 2).unwrap();
    build.store(0_u8, 0);
    let counts = [0, 1, 2].map(|revision| {
        cache.find_built::<u8>(&encode_rows_prefix(7), revision, 1).map(|it| it.changes.len())
    });
    assert_eq!(counts, [None, Some(0), Some(1)]);
}

#[test]
fn only_writes_to_the_same_table_make_a_scan_too_old_to_cache() {
    let cache = DerivedCache::new(1 << 20, 1);
    let mut batch = WriteBatch::new();
    batch.delete(DOC, keys::doc(8, b"a"));
    cache.record(&batch, 2).unwrap();
    assert!(cache.begin_rows_build::<u8>(7, 1).is_some());
    assert!(cache.begin_rows_build::<u8>(8, 1).is_none());
    assert!(cache.begin_rows_build::<u8>(8, 2).is_some());

    // A rollback changes the rows too.
    cache.record(&WriteBatch::new(), 3).unwrap();
    cache.evict_collection(9);
    assert!(cache.begin_rows_build::<u8>(9, 2).is_none());
}
