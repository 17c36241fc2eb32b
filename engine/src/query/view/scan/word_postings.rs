//! Loads the posting lists of a search word from the derived cache, for relevance ranking.
//!
//! A *posting* is a document ID with the word's weight in that document. A word can match several
//! index terms, as in a prefix search; a document then has the highest of their weights. A cached
//! list can be older than the query, so the documents that have changed since are listed as
//! *overrides*.

use std::collections::BTreeMap;
use std::sync::Arc;

use aerodb_search::text::{PostingList, WordWeight};

use super::segments::SegmentSource;
use crate::document::index::{CompiledIndex, EntryRange, EntryRole};
use crate::document::query_error::QueryError;
use crate::query::derived_cache::{ChargedSegment, SegmentBuilder, SegmentRead};
use crate::storage::error::Error;

/// The postings of all terms that match a word.
pub(super) struct WordPostings {
    /// One for each key range that has entries.
    pub(super) ranges: Vec<RangePostings>,
    /// The number of index entries in all ranges.
    pub(super) entries: u64,
}

impl WordPostings {
    /// Loads the postings in `ranges`. Each range must consist of all keys that start with its
    /// lower bound. Returns `None` if the cache cannot provide a range.
    pub(super) fn load(
        source: SegmentSource<'_>,
        ranges: &[EntryRange],
    ) -> Result<Option<Self>, QueryError> {
        let mut word = Self { ranges: Vec::new(), entries: 0 };
        for (prefix, _) in ranges {
            let builder = PostingsBuilder::new(source.index, prefix);
            let Some(read) = source.read(prefix, builder)? else { return Ok(None) };
            let (range, entries) = RangePostings::resolve(source.index, read)?;
            word.entries += entries as u64;
            if entries > 0 {
                word.ranges.push(range);
            }
        }
        Ok(Some(word))
    }
}

/// The postings of one term, or of all terms with one prefix.
pub(super) struct RangePostings {
    base: Arc<ChargedSegment<PostingSegment>>,
    /// The documents that have changed since `base` was built, sorted by ID, with their weight at
    /// the query's revision.
    pub(super) overrides: Vec<(Vec<u8>, Option<WordWeight>)>,
}

/// A term and its new weight in a document, or `None` if the document no longer has the term.
type TermChange<'a> = (&'a [u8], Option<WordWeight>);

impl RangePostings {
    pub(super) fn list(&self) -> &PostingList {
        &self.base.list
    }

    /// Computes the overrides from the index entries that have changed since the list was cached.
    /// Also returns the number of index entries at the query's revision.
    fn resolve(
        index: &CompiledIndex,
        read: SegmentRead<PostingSegment>,
    ) -> Result<(Self, usize), Error> {
        let SegmentRead { base, changes } = read;
        let mut by_id: BTreeMap<&[u8], Vec<TermChange<'_>>> = BTreeMap::new();
        for change in &changes {
            let (term, id) = split_key(index, &change.key)?;
            by_id.entry(id).or_default().push((term, change.role.map(read_weight).transpose()?));
        }
        // A single-term segment stores no `entries`: it has one index entry per posting.
        let mut entries = base.entries.len().max(base.list.weights().len());
        let (mut overrides, mut cursor) = (Vec::with_capacity(by_id.len()), base.list.cursor());
        // Apply each document's changes to its cached terms, and keep the highest weight.
        for (id, changed) in by_id {
            let before = cursor.seek(id).map(|position| base.list_terms(position));
            let before = before.unwrap_or_default();
            // The changes are sorted by key, and therefore by term.
            let is_changed = |term: &[u8]| {
                changed.binary_search_by(|term_weight| term_weight.0.cmp(term)).is_ok()
            };
            let kept = before
                .iter()
                .filter(|term_weight| !is_changed(term_weight.0))
                .map(|term_weight| term_weight.1);
            let after: Vec<WordWeight> =
                kept.chain(changed.iter().filter_map(|term_weight| term_weight.1)).collect();
            entries = entries + after.len() - before.len();
            overrides.push((id.to_vec(), after.into_iter().max()));
        }
        Ok((Self { base, overrides }, entries))
    }
}

/// The cached form of a key range.
#[derive(Default)]
struct PostingSegment {
    /// One posting for each document, with the highest weight of its terms.
    list: PostingList,
    /// The encoded terms, in order.
    terms: Vec<Vec<u8>>,
    /// The index entries that make up the postings, sorted by position. Empty if the range is a
    /// single term.
    entries: Vec<TermEntry>,
}

/// The weight of one term in one document. It is kept so that the document's highest weight can be
/// recomputed when another of its terms changes.
struct TermEntry {
    /// The position of the document in the posting list.
    position: u32,
    /// An index into the segment's `terms`.
    term: u32,
    weight: WordWeight,
}

impl PostingSegment {
    /// The terms and weights of the document at `position`.
    fn list_terms(&self, position: usize) -> Vec<(&[u8], WordWeight)> {
        if self.entries.is_empty() {
            let weight = self.list.weights()[position];
            return self.terms.iter().map(|term| (term.as_slice(), weight)).collect();
        }
        let first = self.entries.partition_point(|entry| (entry.position as usize) < position);
        let following = self.entries[first..].iter();
        following
            .take_while(|entry| entry.position as usize == position)
            .map(|entry| (self.terms[entry.term as usize].as_slice(), entry.weight))
            .collect()
    }
}

struct PostingsBuilder<'a> {
    index: &'a CompiledIndex,
    /// The entries of a single term arrive in the order of IDs. All others must be sorted.
    is_one_term: bool,
    segment: PostingSegment,
    terms_bytes: usize,
    unsorted: Vec<UnsortedEntry>,
    /// The IDs of `unsorted`, concatenated.
    unsorted_ids: Vec<u8>,
}

struct UnsortedEntry {
    id_offset: usize,
    id_length: u16,
    term: u32,
    weight: WordWeight,
}

impl<'a> PostingsBuilder<'a> {
    fn new(index: &'a CompiledIndex, prefix: &[u8]) -> Self {
        Self {
            index,
            is_one_term: index.values_length(prefix) == Some(prefix.len()),
            segment: PostingSegment::default(),
            terms_bytes: 0,
            unsorted: Vec::new(),
            unsorted_ids: Vec::new(),
        }
    }
}

impl SegmentBuilder for PostingsBuilder<'_> {
    type Segment = PostingSegment;

    fn push(&mut self, key: &[u8], role: EntryRole) -> Result<(), Error> {
        let (terms, weight) = (&mut self.segment.terms, read_weight(role)?);
        // No encoded term is a prefix of another, so only a term's first entry needs parsing.
        let id = if let Some(id) = terms.last().and_then(|last| key.strip_prefix(last.as_slice())) {
            id
        } else {
            let (term, id) = split_key(self.index, key)?;
            terms.push(term.to_vec());
            self.terms_bytes += size_of::<Vec<u8>>() + term.len();
            id
        };
        if id.len() > PostingList::ID_BYTES_MAX {
            return Err(Error::malformed("a text index", "an entry has an overlong ID"));
        }
        if self.is_one_term {
            self.segment.list.push(id, weight);
        } else {
            let id_offset = self.unsorted_ids.len();
            let id_length = id.len() as u16;
            let term = (terms.len() - 1) as u32;
            self.unsorted.push(UnsortedEntry { id_offset, id_length, term, weight });
            self.unsorted_ids.extend_from_slice(id);
        }
        Ok(())
    }

    /// The memory in use. It also bounds the finished segment, because an unsorted entry is at
    /// least as large as its `TermEntry` and its posting together.
    fn bytes(&self) -> usize {
        let unsorted = self.unsorted.len() * size_of::<UnsortedEntry>() + self.unsorted_ids.len();
        self.segment.list.bytes() + self.terms_bytes + unsorted
    }

    fn finish(self) -> PostingSegment {
        let Self { mut segment, mut unsorted, unsorted_ids, .. } = self;
        let ids = unsorted_ids.as_slice();
        // A stable sort merges the terms' runs, which are already in order.
        unsorted.sort_by_key(|entry| entry.read_id(ids));
        segment.entries.reserve_exact(unsorted.len());
        for document in unsorted.chunk_by(|a, b| a.read_id(ids) == b.read_id(ids)) {
            let Some(best) = document.iter().max_by_key(|entry| entry.weight) else { continue };
            let position = segment.list.weights().len() as u32;
            segment.list.push(best.read_id(ids), best.weight);
            for &UnsortedEntry { term, weight, .. } in document {
                segment.entries.push(TermEntry { position, term, weight });
            }
        }
        segment.list.shrink_to_fit();
        segment.terms.shrink_to_fit();
        segment
    }
}

impl UnsortedEntry {
    fn read_id<'i>(&self, ids: &'i [u8]) -> &'i [u8] {
        &ids[self.id_offset..][..usize::from(self.id_length)]
    }
}

/// The encoded term and the ID in the key of an entry.
fn split_key<'k>(index: &CompiledIndex, key: &'k [u8]) -> Result<(&'k [u8], &'k [u8]), Error> {
    let parts = index.values_length(key).and_then(|length| key.split_at_checked(length));
    parts.ok_or_else(|| Error::malformed("an index entry", "corrupt values"))
}

/// The weight in an entry of a text index.
pub(super) fn read_weight(role: EntryRole) -> Result<WordWeight, Error> {
    match role {
        EntryRole::Word(weight) => Ok(weight),
        _ => Err(Error::malformed("a text index", "an entry is not a valid term")),
    }
}
