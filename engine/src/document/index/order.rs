//! Uses an index scan to satisfy a query's sort order, fully or for a prefix of the sort keys, and
//! resumes such a scan for the next page.
//!
//! An index key consists of the field values and then the document ID. It sorts null first and
//! strings by their bytes. For another null order or for an enum, the index is split into key
//! ranges called *segments*, which are read in the required sequence. For example, ascending
//! `NULLS LAST` reads the non-null keys and then the nulls.

use super::{EntryRange, IndexScan, IndexedField};
use crate::document::json::{FieldPath, Value};
use crate::document::order::{SortDirection, SortKey, SortOrder, StringOrder};
use crate::storage::kv::prefix_end;
use crate::storage::state::keys;

/// The maximum number of labels of an enum whose order an index provides. Each costs two seeks.
const ENUM_LABELS_MAX: usize = 256;

/// The sequence in which a scan reads its entries.
#[derive(Clone, Debug, Default)]
pub(crate) struct EntrySequence {
    /// The number of leading sort keys that the scan's order satisfies.
    pub(crate) sorted_keys: usize,
    /// The number of index fields, after those with an equality condition, that provide these keys.
    sorted_fields: usize,
    /// Whether entries with equal values are returned in descending ID order.
    pub(crate) reverses_ties: bool,
    /// The parts of the index that are read, in sequence. Empty for all keys in their own order.
    segments: Vec<EntryRange>,
}

impl IndexScan {
    /// Chooses the direction and the segments that yield as much of `order` as possible.
    pub(crate) fn fit_order(&mut self, order: &SortOrder) {
        if self.search.is_some() {
            self.ordered = !self.repeats && order.is_by_id();
            return;
        }
        // Leave the sorting to the query in two cases, unless equality conditions fix all fields
        // and the order is by ID:
        // - Some document cannot be sorted. The query must reach it in order to report the error.
        // - Documents have several entries (`roles.members`) and the scan is bounded. A document
        //   can then match through one entry while its sort key lies outside the bounds.
        let is_by_id = order.by_id().is_some() && self.equal_fields == self.index.fields.len();
        if !is_by_id && (self.roles.unsortable || (self.roles.members && self.bounded > 0)) {
            return;
        }
        let Some((sequence, reverse, is_total)) = self.match_keys(order.keys()) else { return };
        // Use a partial order only if all sort keys are top-level fields. A nested path can reach
        // several values, which is an error that a scan that ends early would miss.
        let is_flat = |key: &SortKey| key.path.segments().len() == 1;
        if is_total || (!self.roles.members && order.keys().iter().all(is_flat)) {
            (self.sequence, self.reverse, self.ordered) = (sequence, reverse, is_total);
            self.sort_keys_only = self.roles.members && !is_by_id;
            self.repeats &= !self.sort_keys_only;
        }
    }

    /// Matches the sort `keys` against the index fields. Returns the sequence, whether to scan
    /// backwards, and whether the scan provides the complete order, including the final tie-breaker
    /// by ID. Returns `None` if the index provides no part of the order.
    ///
    /// Sort keys that an equality condition fixes are skipped. Each other key must match the next
    /// index field, and all must need the same scan direction.
    fn match_keys(&self, keys: &[SortKey]) -> Option<(EntrySequence, bool, bool)> {
        let (equal, fields) = self.index.fields.split_at(self.equal_fields);
        let direction = SortDirection::Ascending;
        let tie_breaker = SortKey { path: FieldPath::id(), direction, nulls_first: true };
        let (mut sequence, mut reverse, mut is_total) = (EntrySequence::default(), None, false);
        let mut ascends_in_ties = false;
        for (at, key) in keys.iter().chain([&tie_breaker]).enumerate() {
            let is_fixed = |it: &IndexedField| it.stores(&key.path) || it.sorts_as(&key.path);
            if !key.is_id() && equal.iter().any(is_fixed) {
                sequence.sorted_keys = at + 1;
                continue;
            }
            let Some(field) = fields.get(sequence.sorted_fields) else {
                // No index fields are left, and the entry's key continues with the ID.
                if key.is_id() {
                    ascends_in_ties = key.direction == SortDirection::Ascending;
                    let is_backward = *reverse.get_or_insert(!ascends_in_ties);
                    // A backward scan can return ties in either ID order, a forward scan only in
                    // ascending order.
                    is_total = is_backward || ascends_in_ties;
                    // If the IDs also follow the scan's direction, all sort keys are satisfied.
                    if is_backward != ascends_in_ties {
                        sequence.sorted_keys = keys.len();
                    }
                }
                break;
            };
            let is_backward = field.direction != key.direction;
            if reverse == Some(!is_backward) {
                break;
            }
            if !(field.sorts_as(&key.path) && key.has_index_null_order()) {
                // The key's order differs from the index's, so it needs segments. Only the first
                // sorted field can have them: a later one would need them for each earlier value.
                match reverse.is_none().then(|| list_segments(field, key, &self.prefix)) {
                    Some(Some(segments)) => sequence.segments = segments,
                    _ => break,
                }
            }
            reverse = Some(is_backward);
            sequence.sorted_fields += 1;
            sequence.sorted_keys = if key.is_id() { keys.len() } else { at + 1 };
            if key.is_id() {
                is_total = sequence.sorted_fields == fields.len();
                break;
            }
        }
        let reverse = reverse?;
        sequence.reverses_ties = reverse && !ascends_in_ties;
        Some((sequence, reverse, is_total))
    }

    /// The ranges to read. A forward scan begins with the first, a backward scan with the last.
    pub(crate) fn list_ranges(&self) -> Vec<EntryRange> {
        if self.sequence.segments.is_empty() {
            return self.ranges.clone();
        }
        let mut segments: Vec<&EntryRange> = self.sequence.segments.iter().collect();
        if self.reverse {
            segments.reverse();
        }
        let mut ranges = Vec::new();
        for (start, end) in segments.into_iter().filter(|(start, end)| start < end) {
            let first = self.ranges.partition_point(|(_, to)| to <= start);
            for (from, to) in self.ranges[first..].iter().take_while(|(from, _)| from < end) {
                ranges.push((from.max(start).clone(), to.min(end).clone()));
            }
        }
        ranges
    }

    /// Resumes this scan after the document with these sort values and this ID. If the scan
    /// provides only a prefix of the order, it resumes at the first document that ties with that
    /// one.
    pub(crate) fn resume_after(mut self, order: &SortOrder, values: &[Value], id: &str) -> Self {
        let mut key = self.prefix.clone();
        for field in &self.index.fields[self.equal_fields..][..self.sequence.sorted_fields] {
            match order.keys().iter().position(|key| key.path.is_same_field(&field.path)) {
                // The index provides the order, so it no longer contains `-Infinity`. Resume at
                // the key that precedes all numbers.
                Some(at)
                    if values.get(at).is_some_and(|it| field.path.is_negative_infinity(it)) =>
                {
                    field.encode(&Value::Bool(true), &mut key);
                }
                Some(at) => field.encode(values.get(at).unwrap_or(&Value::Null), &mut key),
                // An order leaves out its last key if that is the ascending ID.
                None => field.encode(&Value::from(id), &mut key),
            }
        }
        let segments = &mut self.sequence.segments;
        if segments.is_empty() {
            segments.push(span_prefix(self.prefix.clone()));
        }
        let at = segments.iter().position(|(from, to)| (from..to).contains(&&key)).unwrap_or(0);
        let (from, to) = segments[at].clone();
        let entry = self.index.join_id(&key, id.as_bytes());
        // The first key after `entry` and its historical versions, which have a 0 after the ID.
        let next = [&entry[..], &[keys::AFTER_ID]].concat();
        let (ties_start, ties_end) = span_prefix(key);
        // Drop the segments before the position, and keep the unread part of the current one.
        let rest = match (self.ordered, self.reverse) {
            (false, false) => vec![(ties_start, to)],
            (false, true) => vec![(from, ties_end)],
            (true, false) => vec![(next, to)],
            (true, true) if self.sequence.reverses_ties => vec![(from, entry)],
            // Ties ascend by ID in this backward scan: finish them, then read the lower keys.
            (true, true) => vec![(next, ties_end), (from, ties_start)],
        };
        segments.splice(..=at, rest);
        self
    }
}

impl IndexedField {
    /// Whether its keys are the unchanged values at `path`.
    pub(super) fn stores(&self, path: &FieldPath) -> bool {
        !self.is_transformed()
            && self.path.string_order().is_none()
            && self.path.is_same_field(path)
    }

    /// Whether its keys sort as the values at `path` do, apart from null.
    fn sorts_as(&self, path: &FieldPath) -> bool {
        !self.is_transformed() && self.path == *path
    }
}

/// The keys that begin with `prefix`. No value or ID begins with the greatest byte.
fn span_prefix(prefix: Vec<u8>) -> EntryRange {
    let end = prefix_end(&prefix).unwrap_or_else(|| vec![u8::MAX]);
    (prefix, end)
}

/// Divides the keys that start with `prefix` into segments, listed in the order of `key`. `field`
/// is the index field after the prefix. Returns `None` if no segments give that order.
fn list_segments(field: &IndexedField, key: &SortKey, prefix: &[u8]) -> Option<Vec<EntryRange>> {
    let mut labels: Vec<(usize, &str)> = match key.path.string_order() {
        _ if field.sorts_as(&key.path) => Vec::new(),
        Some(StringOrder::Labels(all))
            if field.stores(&key.path) && all.len() <= ENUM_LABELS_MAX =>
        {
            all.iter().map(|(label, position)| (*position, label.as_str())).collect()
        }
        _ => return None,
    };
    labels.sort_unstable();
    let span_value = |value: &Value| {
        let mut start = prefix.to_vec();
        field.encode(value, &mut start);
        span_prefix(start)
    };
    let (all, null) = (span_prefix(prefix.to_vec()), span_value(&Value::Null));
    // Split the keys into the nulls, which are at one end, and the rest, from `start` to `end`.
    let (nulls, (mut start, end)) = if field.is_descending() {
        ((null.0.clone(), all.1), (all.0, null.0))
    } else {
        ((all.0, null.1.clone()), (null.1, all.1))
    };
    let labels: Vec<_> = labels.iter().map(|(_, label)| span_value(&Value::from(*label))).collect();
    let mut by_key = labels.clone();
    by_key.sort_unstable();
    // The gaps between the labels' keys come first, because values that are not labels sort before
    // all labels. Such values occur at earlier revisions, if a label was renamed.
    let mut segments = Vec::new();
    for (from, to) in by_key {
        segments.push((std::mem::replace(&mut start, to), from));
    }
    segments.push((start, end));
    if field.is_descending() {
        segments.reverse();
    }
    segments.extend(labels);
    if key.direction == SortDirection::Descending {
        segments.reverse();
    }
    segments.insert(if key.nulls_first { 0 } else { segments.len() }, nulls);
    Some(segments)
}
