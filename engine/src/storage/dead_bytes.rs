//! Estimates how many bytes a compaction would free, and how many it needs, from a list of files.
//!
//! *Dead* bytes belong to overwritten or deleted values. A file does not tell which keys it has, so
//! the estimates assume that each entry hides one of the largest values below it. A wrong guess
//! costs one compaction, which splits the file so that the next estimate is more precise.

use std::cmp::Reverse;

use crate::storage::kv::{FamilyFiles, KeySpan, StoreFile, find_overlapping, sum_bytes};

/// A compaction is worthwhile if it frees at least this fraction of the bytes that it rewrites.
/// RocksDB's own compactions leave about a tenth, so steady writes rarely reach it.
const WORTHWHILE_DIVISOR: u64 = 6;
/// The assumed size of a value in a file whose entries the store has not counted yet.
const UNKNOWN_VALUE_BYTES: u64 = 1 << 10;

/// A worthwhile compaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DeadSpan {
    /// Compacting these keys moves the file down to the last level.
    pub(crate) keys: KeySpan,
    /// The estimated size of what that frees.
    pub(crate) bytes: u64,
    /// The compaction frees nothing until all readers have seen this write.
    pub(crate) newest_sequence: u64,
}

/// What is known about the keys of a column family.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FamilyKeys {
    /// They can be overwritten, and this many exist.
    Counted(u64),
    /// They can be overwritten.
    Uncounted,
    /// Each is written once, so only deletions hide values.
    WrittenOnce,
}

/// `bytes` times `part / whole`, and at most `bytes`.
pub(crate) fn take_share(bytes: u64, part: u64, whole: u64) -> u64 {
    (u128::from(bytes) * u128::from(part.min(whole)) / u128::from(whole.max(1))) as u64
}

/// Whether freeing `dead_bytes` justifies rewriting `rewritten_bytes`.
pub(crate) fn is_worthwhile(dead_bytes: u64, rewritten_bytes: u64) -> bool {
    dead_bytes > 0 && dead_bytes.saturating_mul(WORTHWHILE_DIVISOR) >= rewritten_bytes
}

/// The most bytes that `entries` newer entries can hide in the `older` files.
pub(crate) fn estimate_hidden_bytes(mut entries: u64, mut older: Vec<&StoreFile>) -> u64 {
    let count_values = |file: &StoreFile| match file.entries {
        0 => file.bytes.div_ceil(UNKNOWN_VALUE_BYTES),
        _ => file.count_values(),
    };
    older.retain(|file| count_values(file) > 0);
    older.sort_by_key(|file| Reverse(file.bytes / count_values(file)));
    let mut bytes = 0;
    for file in older {
        bytes += take_share(file.bytes, entries, count_values(file));
        entries = entries.saturating_sub(count_values(file));
    }
    bytes
}

/// Lists the files that hide enough overwritten or deleted values.
pub(crate) fn find_dead_spans(family: &FamilyFiles, family_keys: FamilyKeys) -> Vec<DeadSpan> {
    // A compaction keeps the versions that a reader needs, next to the current ones. Only the
    // number of values reveals them.
    let stored_values: u64 = family.iter().map(StoreFile::count_values).sum();
    let surplus_values = match family_keys {
        FamilyKeys::Counted(live_values) => stored_values.saturating_sub(live_values),
        FamilyKeys::Uncounted | FamilyKeys::WrittenOnce => 0,
    };
    let unsettled = family.iter().filter(|file| file.newest_sequence != 0);
    let unsettled_values: u64 = unsettled.map(StoreFile::count_values).sum();

    let mut spans = Vec::new();
    let mut examine = |file: &StoreFile, older: Vec<&StoreFile>, peer_count: u64| {
        let rewritten_bytes = file.bytes + sum_bytes(older.iter().copied());
        let mut own_bytes = take_share(file.bytes, file.deletions, file.count_values().max(1));
        if older.is_empty() && file.newest_sequence != 0 {
            own_bytes = own_bytes.max(take_share(file.bytes, surplus_values, unsettled_values));
        }
        let hiding_entries =
            if family_keys == FamilyKeys::WrittenOnce { file.deletions } else { file.entries };
        let bytes = own_bytes.max(estimate_hidden_bytes(hiding_entries, older));
        if is_worthwhile(bytes * peer_count, rewritten_bytes) {
            let first = file.keys.start();
            let keys = first.clone()..=first.clone();
            spans.push(DeadSpan { keys, bytes, newest_sequence: file.newest_sequence });
        }
    };
    // Flushed files are compacted together, so they share the cost.
    for (position, file) in family.flushed.iter().enumerate() {
        let flushed = family.flushed[position + 1..].iter().filter(|it| it.overlaps(&file.keys));
        let sorted = family.levels.iter().flat_map(|level| find_overlapping(level, &file.keys));
        examine(file, flushed.chain(sorted).collect(), family.flushed.len() as u64);
    }
    for (depth, level) in family.levels.iter().enumerate() {
        for file in level {
            let lower = family.levels[depth + 1..].iter();
            examine(file, lower.flat_map(|it| find_overlapping(it, &file.keys)).collect(), 1);
        }
    }
    spans
}

/// What a compaction of some keys rewrites, at most.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CompactionExtent {
    /// The keys of all files that it can involve.
    pub(crate) keys: KeySpan,
    /// The size of its input.
    pub(crate) bytes: u64,
}

/// Estimates the extent of compacting `keys`. Each file that has them is merged with the files that
/// it overlaps in the next level.
pub(crate) fn estimate_extent(family: &FamilyFiles, keys: &KeySpan) -> CompactionExtent {
    let widen = |span: KeySpan, file: &StoreFile| {
        span.start().min(file.keys.start()).clone()..=span.end().max(file.keys.end()).clone()
    };
    let mut extent = CompactionExtent { keys: keys.clone(), bytes: 0 };
    if family.flushed.iter().any(|file| file.overlaps(keys)) {
        extent.keys = family.flushed.iter().fold(extent.keys, widen);
        extent.bytes = sum_bytes(&family.flushed);
    }
    // The keys of the last existing files that move down. Unlike the compaction's own output, those
    // that were written on an emptier disk can overlap more than `merge_bytes_max`.
    let mut moved = keys.clone();
    for (number, level) in (1..).zip(&family.levels) {
        let own = find_overlapping(level, keys);
        let reached = find_overlapping(level, &extent.keys);
        // Nothing limits what flushed files are merged with.
        let mut of_output = sum_bytes(reached);
        if number > family.base_level {
            of_output = of_output.min(sum_bytes(own) + family.merge_bytes_max);
        }
        extent.bytes += of_output.max(sum_bytes(find_overlapping(level, &moved)));
        if !own.is_empty() {
            moved = own.iter().fold(keys.clone(), widen);
        }
        extent.keys = reached.first().into_iter().chain(reached.last()).fold(extent.keys, widen);
    }
    extent
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn file(first: u8, last: u8, bytes: u64, entries: u64) -> StoreFile {
        let keys = vec![first]..=vec![last];
        StoreFile { keys, bytes, entries, deletions: 0, newest_sequence: 0 }
    }

    /// Files of 32 MiB, each with ten keys of the span and the given number of values.
    fn family(values: &[u64], flushed: Vec<StoreFile>) -> FamilyFiles {
        let last = (0..).zip(values).map(|(n, values)| file(n * 10, n * 10 + 9, 32 * MIB, *values));
        let levels = vec![Vec::new(), last.collect()];
        let merge_bytes_max = 64 * MIB;
        FamilyFiles { flushed, levels, base_level: 1, unflushed_deletions: 0, merge_bytes_max }
    }

    fn count_dead_mib(family: &FamilyFiles, keys: FamilyKeys) -> u64 {
        find_dead_spans(family, keys).iter().map(|span| span.bytes).sum::<u64>() / MIB
    }

    #[test]
    fn few_overwrites_do_not_justify_a_compaction() {
        let check = |entries, expected_mib| {
            let family = family(&[1_000; 4], vec![file(0, 39, MIB, entries)]);
            assert_eq!(count_dead_mib(&family, FamilyKeys::Uncounted), expected_mib, "{entries}");
            assert_eq!(count_dead_mib(&family, FamilyKeys::WrittenOnce), 0, "{entries}");
        };
        check(400, 0);
        check(1_000, 32);
        check(9_000, 128);
    }

    #[test]
    fn tombstones_of_large_values_are_found_among_small_ones() {
        let tombstones = StoreFile { deletions: 64, ..file(0, 39, 4_096, 64) };
        let family = family(&[1_000_000, 32, 32, 1_000_000], vec![tombstones]);
        assert_eq!(count_dead_mib(&family, FamilyKeys::WrittenOnce), 64);
    }

    #[test]
    fn versions_that_a_reader_kept_in_the_last_level_are_found() {
        let mut family = family(&[1_000, 1_000], Vec::new());
        family.levels[1][0].newest_sequence = 7;
        assert_eq!(count_dead_mib(&family, FamilyKeys::Counted(2_000)), 0);
        assert_eq!(count_dead_mib(&family, FamilyKeys::Counted(1_500)), 16);
    }

    #[test]
    fn the_extent_of_a_compaction_does_not_grow_with_the_data() {
        let key = vec![15]..=vec![15];
        assert_eq!(estimate_extent(&family(&[1; 20], Vec::new()), &key).bytes, 32 * MIB);
        let with_flushed = family(&[1; 20], vec![file(0, 199, MIB, 1)]);
        assert_eq!(estimate_extent(&with_flushed, &key).bytes, (1 + 32 + 64) * MIB);
    }

    #[test]
    fn flushed_files_are_merged_with_the_whole_base_level() {
        let family = FamilyFiles { base_level: 2, ..family(&[1; 20], vec![file(0, 199, MIB, 1)]) };
        assert_eq!(estimate_extent(&family, &(vec![15]..=vec![15])).bytes, (1 + 20 * 32) * MIB);
    }

    #[test]
    fn an_existing_file_is_merged_with_everything_that_it_overlaps() {
        let mut family = family(&[1; 20], Vec::new());
        family.levels[0].push(file(0, 99, MIB, 1));
        assert_eq!(estimate_extent(&family, &(vec![15]..=vec![15])).bytes, (1 + 10 * 32) * MIB);
    }
}
