use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::AtomicBool;

use super::*;
use crate::testing::SeededRandom;

fn key(number: usize) -> Vec<u8> {
    format!("key {number}").into_bytes()
}

fn update(
    cache: &DocumentCache,
    documents: impl IntoIterator<Item = (usize, Option<Vec<u8>>)>,
    revision: u64,
) {
    let written: Vec<_> =
        documents.into_iter().map(|(number, document)| (key(number), document)).collect();
    cache.update(written.iter().map(|(key, document)| (&**key, document.as_deref())), revision);
}

/// A hit returns the latest version, and a document that was just inserted is a hit.
#[test]
fn cache_returns_the_latest_version() {
    for (bytes_max, hits_min) in
        [(0, 0), (100, 0), (1_500, 300), (20_000, 5_000), (3 << 20, 50_000)]
    {
        let (cache, mut dice) =
            (DocumentCache::new(bytes_max), SeededRandom::new(bytes_max as u64));
        let mut model: HashMap<usize, Vec<u8>> = HashMap::new();
        let mut hits = 0;
        for revision in 1..60_000 {
            let number = dice.below(300) as usize;
            match dice.below(5) {
                0 | 1 => {
                    let document = vec![
                        revision as u8;
                        dice.below(if bytes_max > 10_000 { 600 } else { 100 })
                            as usize
                    ];
                    update(&cache, [(number, Some(document.clone()))], revision);
                    let found = cache.get(&key(number));
                    assert!(found.is_none_or(|found| found == document), "{number} at {revision}");
                    assert!(
                        bytes_max < 20_000 || cache.get(&key(number)).is_some(),
                        "{number} at {revision}"
                    );
                    model.insert(number, document);
                }
                2 if dice.below(4) == 0 => {
                    update(&cache, [(number, None)], revision);
                    assert_eq!(cache.get(&key(number)), None);
                    model.remove(&number);
                }
                2 => {
                    if let Some(document) = model.get(&number) {
                        cache.fill(&key(number), document, revision);
                    }
                }
                3 => {
                    let found = cache.get(&key(number));
                    hits += usize::from(found.is_some());
                    assert!(
                        found.is_none()
                            || found.as_deref() == model.get(&number).map(Vec::as_slice)
                    );
                }
                _ => {
                    let numbers: Vec<usize> =
                        (0..dice.below(70)).map(|_| dice.below(300) as usize).collect();
                    let keys: Vec<Vec<u8>> = numbers.iter().map(|number| key(*number)).collect();
                    let keys: Vec<&[u8]> = keys.iter().map(Vec::as_slice).collect();
                    for (number, found) in numbers.iter().zip(cache.get_many(&keys)) {
                        hits += usize::from(found.is_some());
                        assert!(
                            found.is_none()
                                || found.as_deref() == model.get(number).map(Vec::as_slice)
                        );
                    }
                }
            }
        }
        assert!(hits >= hits_min, "{hits} with {bytes_max} bytes");
    }
}

#[test]
fn cache_refuses_versions_older_than_the_last_write() {
    let cache = DocumentCache::new(1 << 20);
    update(&cache, [(1, Some(b"new".to_vec()))], 5);
    cache.fill(&key(1), b"old", 4);
    assert_eq!(cache.get(&key(1)).as_deref(), Some(&b"new"[..]));
    update(&cache, [(1, None)], 6);
    cache.fill(&key(1), b"old", 5);
    assert_eq!(cache.get(&key(1)), None);
}

#[test]
fn cache_evicts_unread_documents_first() {
    let cache = DocumentCache::new(1 << 20);
    for number in 0..100_000 {
        cache.fill(&key(number), &[1; 200], 1);
        for hot in 0..number.min(100) {
            if (number + hot) % 100 == 0 {
                assert!(cache.get(&key(hot)).is_some(), "{hot} after {number}");
            }
        }
    }
    let found = (0..100_000).filter(|number| cache.get(&key(*number)).is_some()).count();
    assert!((2_500..5_000).contains(&found), "{found} documents of 240 bytes in a MiB");
}

/// Writing the same documents repeatedly takes no additional memory.
#[test]
fn cache_memory_does_not_grow_with_overwrites() {
    let cache = DocumentCache::new(64 << 20);
    for revision in 1..=200_000 {
        update(&cache, [((revision % 500) as usize, Some(vec![7; 400]))], revision);
    }
    let spanned: usize = cache.shards.iter().map(CacheShard::spanned_bytes).sum();
    assert!(spanned <= 16 * 2 * (128 << 10), "{spanned} bytes for 500 documents");
    assert!((0..500).all(|number| cache.get(&key(number)).is_some()));
}

#[test]
fn cache_has_slots_for_many_small_documents() {
    let cache = DocumentCache::new(1 << 20);
    for number in 0..50_000 {
        cache.fill(&key(number), b"x", 1);
        assert!(cache.get(&key(number)).is_some());
    }
}

#[test]
fn cache_keeps_its_documents_while_its_table_grows() {
    let cache = DocumentCache::new(64 << 20);
    for number in 0..100_000_usize {
        update(&cache, [(number, Some(number.to_le_bytes().to_vec()))], 1);
        if number % 3 == 0 {
            update(&cache, [(number / 3, None)], 1);
        }
    }
    for number in 0..100_000_usize {
        let expected = (number > 33_333).then(|| number.to_le_bytes().to_vec());
        assert_eq!(cache.get(&key(number)).map(Vec::from), expected, "{number}");
    }
}

/// Reads documents while they are being evicted. Every word of a document encodes its key and
/// revision.
#[test]
fn cache_readers_see_no_torn_documents() {
    const KEYS: usize = 40;
    let document = |number: usize, revision: u64| {
        let word = (number as u64) << 48 | revision;
        let words = 1 + (number * 7 + revision as usize) % 60;
        word.to_le_bytes().repeat(words)
    };
    for bytes_max in [6_000, 20_000] {
        let (cache, done) = (DocumentCache::new(bytes_max), AtomicBool::new(false));
        std::thread::scope(|scope| {
            let read = || {
                let (mut hits, mut latest) = (0, BTreeMap::new());
                let keys: Vec<Vec<u8>> = (0..KEYS).map(key).collect();
                let keys: Vec<&[u8]> = keys.iter().map(Vec::as_slice).collect();
                while !done.load(Ordering::Relaxed) {
                    for (number, found) in cache.get_many(&keys).into_iter().enumerate() {
                        let Some(found) = found else { continue };
                        let word = u64::from_le_bytes(*found.first_chunk().unwrap());
                        assert_eq!(word >> 48, number as u64);
                        let revision = word & 0xffff_ffff_ffff;
                        assert_eq!(found, document(number, revision));
                        assert!(
                            latest.insert(number, revision).is_none_or(|former| former <= revision)
                        );
                        hits += 1;
                    }
                }
                hits
            };
            let readers = [scope.spawn(read), scope.spawn(read)];
            let mut dice = SeededRandom::new(3);
            for revision in 1..300_000 {
                let number = dice.below(KEYS as u64) as usize;
                update(&cache, [(number, Some(document(number, revision)))], revision);
            }
            done.store(true, Ordering::Relaxed);
            for reader in readers {
                let hits = reader.join().unwrap();
                assert!(hits > 1_000, "{hits}");
            }
        });
    }
}

#[test]
fn cache_metrics_count_documents_bytes_and_misses() {
    let cache = DocumentCache::new(1 << 20);
    let figures = || cache.figures().map(|(_, figure)| figure as u64);
    assert_eq!(figures(), [0, 0, 0]);
    update(&cache, (0..3).map(|number| (number, Some(vec![1; 100]))), 1);
    assert!(cache.get(&key(1)).is_some() && cache.get(&key(7)).is_none());
    let keys: Vec<Vec<u8>> = [2, 8, 9].map(key).into();
    assert_eq!(
        cache
            .get_many(&keys.iter().map(Vec::as_slice).collect::<Vec<_>>())
            .iter()
            .flatten()
            .count(),
        1
    );
    let [documents, bytes, misses] = figures();
    assert!(
        documents == 3 && misses == 3 && (300..400).contains(&bytes),
        "{documents} {bytes} {misses}"
    );
    update(&cache, [(1, None)], 2);
    assert_eq!(figures()[0], 2);
}
