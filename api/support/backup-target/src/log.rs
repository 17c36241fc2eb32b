//! The archive of the log: objects with entries that follow each other.

use aerodb_proto::{LogEntry, LogSegment};
use bytes::{Buf, Bytes};
use prost::Message;

use crate::error::{Error, Result};
use crate::object::ObjectKind;
use crate::place::BackupPlace;

/// The object with the entries from `first` to `last`. Names sort as their entries do.
pub fn segment_name(folder: &str, first: u64, last: u64) -> String {
    ObjectKind::Log.object(folder, &format!("{first:020}-{last:020}"))
}

/// The segments in `folder`, by their first entries.
///
/// # Errors
/// When the target does not answer.
pub async fn segments(place: &BackupPlace, folder: &str) -> Result<Vec<LogSegment>> {
    let objects = place.list(&ObjectKind::Log.folder(folder)).await?;
    let segment = |name: &str, stored_bytes| {
        let (first, last) = name.rsplit('/').next()?.split_once('-')?;
        Some(LogSegment { first: first.parse().ok()?, last: last.parse().ok()?, stored_bytes })
    };
    Ok(objects.iter().filter_map(|object| segment(&object.name, object.bytes)).collect())
}

/// Segments that lead from one entry on without a gap. Each brings entries that those before it
/// lack; the first ones of a segment may be known already.
#[derive(Clone, Debug, PartialEq)]
pub struct LogChain {
    /// The segments, in order.
    pub segments: Vec<LogSegment>,
    /// The last entry that they have.
    pub reaches: u64,
}

impl LogChain {
    /// The chain behind the entry `behind`, out of `segments` that are in order.
    pub fn of(segments: &[LogSegment], behind: u64) -> Self {
        let mut chain = Self { segments: Vec::new(), reaches: behind };
        let mut next: Option<&LogSegment> = None;
        for segment in segments {
            if segment.first > chain.reaches + 1 {
                // The farthest of those that touch the chain.
                chain.extend(next.take());
                if segment.first > chain.reaches + 1 {
                    return chain;
                }
            }
            if segment.last > next.map_or(chain.reaches, |next| next.last) {
                next = Some(segment);
            }
        }
        chain.extend(next);
        chain
    }

    fn extend(&mut self, segment: Option<&LogSegment>) {
        if let Some(segment) = segment {
            self.reaches = segment.last;
            self.segments.push(*segment);
        }
    }

    /// The chain up to the first segment that has the entry `index`.
    #[must_use]
    pub fn up_to(mut self, index: u64) -> Self {
        let needed = self.segments.partition_point(|segment| segment.last < index) + 1;
        self.segments.truncate(needed);
        self.reaches = self.segments.last().map_or(self.reaches, |last| last.last);
        self
    }

    /// Bytes that the segments take in the target.
    pub fn stored_bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.stored_bytes).sum()
    }
}

/// The first entry of the last stretch of `segments`, which are in order: it has no gap.
pub fn last_stretch(segments: &[LogSegment]) -> Option<u64> {
    let mut stretch: Option<(u64, u64)> = None;
    for segment in segments {
        stretch = match stretch {
            Some((first, last)) if segment.first <= last + 1 => {
                Some((first, segment.last.max(last)))
            }
            _ => Some((segment.first, segment.last)),
        };
    }
    stretch.map(|(first, _)| first)
}

/// The content of a segment that is being made.
#[derive(Default)]
pub struct SegmentWriter {
    content: Vec<u8>,
    ends: Option<(u64, u64)>,
}

impl SegmentWriter {
    /// Adds an entry, a serialized [`LogEntry`], with its index.
    pub fn push(&mut self, index: u64, entry: &[u8]) {
        self.content.extend_from_slice(&(entry.len() as u32).to_le_bytes());
        self.content.extend_from_slice(entry);
        self.ends = Some((self.ends.map_or(index, |(first, _)| first), index));
    }

    /// The first and the last entry, and the content; `None` if there are no entries.
    pub fn finish(self) -> Option<(u64, u64, Vec<u8>)> {
        self.ends.map(|(first, last)| (first, last, self.content))
    }
}

/// The entries in the segment that is the object `name`.
///
/// # Errors
/// When it is none.
pub fn read_entries(name: &str, content: Vec<u8>) -> Result<Vec<LogEntry>> {
    let mut rest = Bytes::from(content);
    let mut entries = Vec::new();
    while !rest.is_empty() {
        let length = rest.try_get_u32_le().unwrap_or(u32::MAX) as usize;
        if length > rest.len() {
            return Err(Error::damaged(name, "truncated log entry"));
        }
        let entry = LogEntry::decode(rest.split_to(length));
        entries.push(entry.map_err(|error| Error::damaged(name, &error.to_string()))?);
    }
    Ok(entries)
}
