//! Cuts what a backup holds into objects. What ends one is in the content itself: nodes that hold
//! the same cut it alike, and a change moves no cut but its own.

use std::io;

use crc32c::crc32c;

use crate::error::{Error, Result};

/// Bytes of a range: at least, beyond that on the average, and at most.
const RANGE_BYTES_MIN: usize = 1 << 20;
const RANGE_BYTES_MORE: usize = 4 << 20;
const RANGE_BYTES_MAX: usize = 16 << 20;
/// Names of a list: at least, and beyond that on the average.
const LIST_NAMES_MIN: u64 = 500;
const LIST_NAMES_MORE: u32 = 4_000;

/// Pairs of one family of the state, in the order of their keys.
pub struct CutRange<'c> {
    /// The family.
    pub family: u8,
    /// The pairs, for [`RangePairs`].
    pub content: &'c [u8],
}

/// Takes the ranges that a cutter has finished.
type RangeSink<'s> = dyn FnMut(CutRange<'_>) -> io::Result<()> + 's;

/// Cuts the pairs of a state into ranges, all in one buffer.
#[derive(Default)]
pub struct RangeCutter {
    family: u8,
    content: Vec<u8>,
}

impl RangeCutter {
    /// Adds the next pair, and hands over what ends before it or with it.
    ///
    /// # Errors
    /// Those of `take`.
    pub fn push(
        &mut self,
        (family, key, value): (u8, &[u8], &[u8]),
        take: &mut RangeSink<'_>,
    ) -> io::Result<()> {
        if family != self.family {
            self.finish(take)?;
            self.family = family;
        }
        let before = self.content.len();
        if before == 0 {
            // Only pages that are written take memory. Growing would leave copies behind.
            self.content.reserve(2 * RANGE_BYTES_MAX);
        }
        for length in [key.len(), value.len()] {
            self.content.extend_from_slice(&(length as u32).to_le_bytes());
        }
        self.content.extend_from_slice(key);
        self.content.extend_from_slice(value);
        match ends_range(key, self.content.len() - before, self.content.len()) {
            true => self.finish(take),
            false => Ok(()),
        }
    }

    /// Hands over what is left.
    ///
    /// # Errors
    /// Those of `take`.
    pub fn finish(&mut self, take: &mut RangeSink<'_>) -> io::Result<()> {
        if self.content.is_empty() {
            return Ok(());
        }
        take(CutRange { family: self.family, content: &self.content })?;
        self.content.clear();
        Ok(())
    }
}

/// Whether a range of `bytes` ends with a pair of `pair_bytes`.
fn ends_range(key: &[u8], pair_bytes: usize, bytes: usize) -> bool {
    let one_in = (RANGE_BYTES_MORE / pair_bytes).max(1);
    let may_end = bytes >= RANGE_BYTES_MIN && (crc32c(key) as usize).is_multiple_of(one_in);
    may_end || bytes >= RANGE_BYTES_MAX
}

/// Reads the pairs of a range.
pub struct RangePairs {
    content: Vec<u8>,
    at: usize,
}

impl RangePairs {
    /// The pairs in `content`, from the first.
    pub fn new(content: Vec<u8>) -> Self {
        Self { content, at: 0 }
    }

    /// Whether the last pair was given.
    pub fn is_over(&self) -> bool {
        self.at == self.content.len()
    }

    /// The next pair; `None` behind the last.
    ///
    /// # Errors
    /// When the content is something else.
    pub fn pair(&mut self) -> Result<Option<(&[u8], &[u8])>> {
        let rest = &self.content[self.at..];
        if rest.is_empty() {
            return Ok(None);
        }
        let pair = split_pair(rest);
        let (key, value) =
            pair.ok_or_else(|| Error::damaged("key range", "truncated key-value pair"))?;
        self.at += 8 + key.len() + value.len();
        Ok(Some((key, value)))
    }
}

fn split_pair(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (key, rest) = bytes.split_first_chunk::<4>()?;
    let (value, rest) = rest.split_first_chunk::<4>()?;
    let (key, rest) = rest.split_at_checked(u32::from_le_bytes(*key) as usize)?;
    Some((key, rest.get(..u32::from_le_bytes(*value) as usize)?))
}

/// A file that users have stored, or a part of one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedFile {
    /// Its path below the folder `content` of a node.
    pub name: String,
    /// Its length.
    pub bytes: u64,
}

/// Names of files, in order.
#[derive(Default)]
pub struct NameList {
    /// The names, for [`read_names`].
    pub content: String,
    /// How many they are.
    pub files: u64,
    /// Bytes of the files.
    pub bytes: u64,
}

/// Cuts names of files into lists.
#[derive(Default)]
pub struct NameLists(NameList);

impl NameLists {
    /// Adds the next name, and gives the list that ends with it.
    pub fn push(&mut self, file: &ListedFile) -> Option<NameList> {
        self.0.content.push_str(&format!("{} {}\n", file.name, file.bytes));
        self.0.files += 1;
        self.0.bytes += file.bytes;
        let ends = self.0.files >= LIST_NAMES_MIN
            && crc32c(file.name.as_bytes()).is_multiple_of(LIST_NAMES_MORE);
        ends.then(|| std::mem::take(&mut self.0))
    }

    /// What is left.
    pub fn finish(self) -> Option<NameList> {
        Some(self.0).filter(|list| list.files > 0)
    }
}

/// The names in the list that is the object `name`.
///
/// # Errors
/// When it is no list.
pub fn read_names(name: &str, content: &[u8]) -> Result<Vec<ListedFile>> {
    let file = |line: &str| {
        let (name, bytes) = line.rsplit_once(' ')?;
        Some(ListedFile { name: name.to_owned(), bytes: bytes.parse().ok()? })
    };
    let text = std::str::from_utf8(content).ok();
    let files = text.and_then(|text| text.lines().map(file).collect());
    files.ok_or_else(|| Error::damaged(name, "invalid file list"))
}
