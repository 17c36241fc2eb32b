//! Scans a marked collection as it was before the mark. It merges the key-value pairs that hidden
//! writes have not touched with those that they have moved to history. The parent module defines
//! these terms.

use super::{BeforeMarkSnapshot, FormerPair, read_write_revision};
use crate::storage::kv::{Cf, EmptyScan, KeyRange, KeyValue, KvScan, Result};
use crate::storage::state::{DOC, HISTORY, INDEX, INDEX_HISTORY, keys};

/// Merges a scan of the current pairs with a scan of their history. Invisible pairs take part in
/// the merge too, and are dropped only when they come next. Otherwise, a short scan could search
/// the whole history for its next visible pair.
pub(super) struct BeforeMarkScan<'a> {
    cf: Cf,
    before: u64,
    range: KeyRange,
    reverse: bool,
    current: MergeInput<'a>,
    former: MergeInput<'a>,
}

/// A scan and its next pair, in the format of the scanned column family.
struct MergeInput<'a> {
    scan: Box<dyn KvScan + 'a>,
    head: NextPair,
    key: Vec<u8>,
    value: Vec<u8>,
}

/// The state of an input's next pair.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NextPair {
    Unread,
    Visible,
    Invisible,
    End,
}

impl<'a> MergeInput<'a> {
    fn new(scan: Box<dyn KvScan + 'a>) -> Self {
        Self { scan, head: NextPair::Unread, key: Vec::new(), value: Vec::new() }
    }
}

impl<'a> BeforeMarkScan<'a> {
    pub(super) fn new(
        snapshot: &'a BeforeMarkSnapshot,
        cf: Cf,
        from: &[u8],
        to: &[u8],
        reverse: bool,
    ) -> Self {
        // Compute the end of the history scan. A history key is the original key, a zero byte and a
        // revision. If `to` is a key followed by a zero byte, the range includes that key, so the
        // end must be extended to cover its revisions.
        let extend = |revision_end: u64| {
            if to.last() != Some(&0) {
                return to.to_vec();
            }
            let extended = [to, revision_end.to_be_bytes().as_slice()].concat();
            extended.min(keys::collection_end(snapshot.collection))
        };
        let former: Box<dyn KvScan + 'a> = match cf {
            DOC => snapshot.raw.scan(HISTORY, from, &extend(u64::MAX), reverse),
            INDEX => {
                let (first_value, _) = keys::all_values(snapshot.collection);
                let end = extend(snapshot.before + 1).min(first_value);
                snapshot.raw.scan(INDEX_HISTORY, from, &end, reverse)
            }
            _ => Box::new(EmptyScan),
        };
        Self {
            cf,
            before: snapshot.before,
            range: (from.to_vec(), to.to_vec()),
            reverse,
            current: MergeInput::new(snapshot.raw.scan(cf, from, to, reverse)),
            former: MergeInput::new(former),
        }
    }

    /// Loads the next current pair. It is invisible if it was written after the mark.
    fn read_current(&mut self) -> Result<NextPair> {
        let Some((key, value)) = self.current.scan.next()? else { return Ok(NextPair::End) };
        key.clone_into(&mut self.current.key);
        if read_write_revision(self.cf, key, value)? > self.before {
            return Ok(NextPair::Invisible);
        }
        value.clone_into(&mut self.current.value);
        Ok(NextPair::Visible)
    }

    /// Loads the next pair from history. It is visible if it was current at the mark and its
    /// original key is in the scanned range.
    fn read_former(&mut self) -> Result<NextPair> {
        let Some((key, value)) = self.former.scan.next()? else { return Ok(NextPair::End) };
        let FormerPair { key, value } = FormerPair::decode(self.cf, key, value, self.before)?;
        key.clone_into(&mut self.former.key);
        let (from, to) = &self.range;
        match value {
            Some(value) if from.as_slice() <= key && key < to.as_slice() => {
                self.former.value = value;
                Ok(NextPair::Visible)
            }
            _ => Ok(NextPair::Invisible),
        }
    }
}

impl KvScan for BeforeMarkScan<'_> {
    fn next(&mut self) -> Result<Option<KeyValue<'_>>> {
        loop {
            if self.current.head == NextPair::Unread {
                self.current.head = self.read_current()?;
            }
            if self.former.head == NextPair::Unread {
                self.former.head = self.read_former()?;
            }
            // At most one pair of each key is visible, so the order of equal keys is irrelevant.
            let is_current_next = match (self.current.head, self.former.head) {
                (NextPair::End, NextPair::End) => return Ok(None),
                (NextPair::End, _) => false,
                (_, NextPair::End) => true,
                _ if self.reverse => self.current.key >= self.former.key,
                _ => self.current.key <= self.former.key,
            };
            let head = if is_current_next { &mut self.current.head } else { &mut self.former.head };
            if std::mem::replace(head, NextPair::Unread) == NextPair::Visible {
                let input = if is_current_next { &self.current } else { &self.former };
                return Ok(Some((input.key.as_slice(), input.value.as_slice())));
            }
        }
    }
}
