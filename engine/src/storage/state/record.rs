//! The state's value formats. A document is a small header followed by the JSON that readers
//! receive, so a point read copies bytes without parsing.

use bytes::{Buf, Bytes};

use crate::storage::kv::Error;
use crate::storage::state::entry_role::EntryRole;

const VERSION: u8 = 1;
/// The format version of a document whose header ends with a reserved `xmin`.
const VERSION_WITH_XMIN: u8 = 2;
/// The format version of an event that lists former index entries.
const VERSION_WITH_ENTRIES: u8 = 2;
/// The format version of an event that includes the cumulative size of history.
const VERSION_WITH_BYTES: u8 = 3;
const VERSION_WITH_BYTES_AND_ENTRIES: u8 = 4;
/// The size of an event's key: the collection, the revision and the position.
const CHANGE_KEY_BYTES: usize = 16;
/// The size of an event's value before its ID: the format version, `kind`, `previous` and
/// `written`.
const CHANGE_HEADER_BYTES: usize = 18;

/// A document as it is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DocumentRecord {
    /// The revision that wrote this version.
    pub(crate) revision: u64,
    /// The document's creation time, in Unix milliseconds.
    pub(crate) created_ms: u64,
    /// The revision that its transaction had reserved as its `xmin`, or 0.
    pub(crate) reserved_xmin: u64,
    /// The final JSON.
    pub(crate) body: Bytes,
}

impl DocumentRecord {
    const HEADER: usize = 17;
    const HEADER_WITH_XMIN: usize = Self::HEADER + 8;

    /// The revision by which SQL identifies the transaction that wrote this version.
    pub(crate) fn xmin(&self) -> u64 {
        if self.reserved_xmin == 0 { self.revision } else { self.reserved_xmin }
    }

    fn encoded_len(&self) -> usize {
        let header = if self.reserved_xmin == 0 { Self::HEADER } else { Self::HEADER_WITH_XMIN };
        header + self.body.len()
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.encoded_len());
        self.encode_to(&mut bytes);
        bytes
    }

    fn encode_to(&self, bytes: &mut Vec<u8>) {
        bytes.push(if self.reserved_xmin == 0 { VERSION } else { VERSION_WITH_XMIN });
        bytes.extend_from_slice(&self.revision.to_le_bytes());
        bytes.extend_from_slice(&self.created_ms.to_le_bytes());
        if self.reserved_xmin != 0 {
            bytes.extend_from_slice(&self.reserved_xmin.to_le_bytes());
        }
        bytes.extend_from_slice(&self.body);
    }

    pub(crate) fn decode(bytes: impl Into<Bytes>) -> Result<Self, Error> {
        let mut body: Bytes = bytes.into();
        let DocumentHeader { revision, created_ms, reserved_xmin, size_bytes } =
            DocumentHeader::parse(&body).ok_or_else(|| corruption_error("document"))?;
        // Advance in place, because slicing would create a second owner of the buffer.
        body.advance(size_bytes);
        Ok(Self { revision, created_ms, reserved_xmin, body })
    }

    /// Returns the revision and the body without copying.
    pub(crate) fn split(bytes: &[u8]) -> Result<(u64, &[u8]), Error> {
        let header = DocumentHeader::parse(bytes).ok_or_else(|| corruption_error("document"))?;
        Ok((header.revision, &bytes[header.size_bytes..]))
    }
}

/// The part of an encoded [`DocumentRecord`] before its body.
struct DocumentHeader {
    revision: u64,
    created_ms: u64,
    reserved_xmin: u64,
    size_bytes: usize,
}

impl DocumentHeader {
    /// Success implies that the header is complete.
    #[inline]
    fn parse(bytes: &[u8]) -> Option<Self> {
        let (reserved_xmin, size_bytes) = match *bytes.first()? {
            VERSION => (0, DocumentRecord::HEADER),
            VERSION_WITH_XMIN => {
                (read_u64(bytes, DocumentRecord::HEADER)?, DocumentRecord::HEADER_WITH_XMIN)
            }
            _ => return None,
        };
        let revision = read_u64(bytes, 1)?;
        let created_ms = read_u64(bytes, 9)?;
        Some(Self { revision, created_ms, reserved_xmin, size_bytes })
    }
}

/// An earlier version, which was current from the revision in its key until `to` (exclusive).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HistoryRecord {
    /// The revision that replaced or deleted this version.
    pub(crate) to: u64,
    /// The version itself.
    pub(crate) document: DocumentRecord,
}

impl HistoryRecord {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(8 + self.document.encoded_len());
        bytes.extend_from_slice(&self.to.to_le_bytes());
        self.document.encode_to(&mut bytes);
        bytes
    }

    pub(crate) fn decode(mut bytes: Vec<u8>) -> Result<Self, Error> {
        let to = read_u64(&bytes, 0).ok_or_else(|| corruption_error("earlier version"))?;
        Ok(Self { to, document: DocumentRecord::decode(bytes.split_off(8))? })
    }

    /// Returns the end of the interval and the encoded [`DocumentRecord`] without copying.
    pub(crate) fn split(bytes: &[u8]) -> Result<(u64, &[u8]), Error> {
        Ok((Self::decode_to(bytes)?, &bytes[8..]))
    }

    /// Decodes only the end of the interval, which is all that most readers need.
    pub(crate) fn decode_to(bytes: &[u8]) -> Result<u64, Error> {
        read_u64(bytes, 0).ok_or_else(|| corruption_error("earlier version"))
    }
}

/// Kind of change to a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeKind {
    /// It did not exist before.
    Insert,
    /// It was replaced or patched.
    Update,
    /// It was deleted.
    Delete,
}

/// A change feed event. The before and after images are in `doc` and `history`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ChangeRecord {
    pub(crate) kind: ChangeKind,
    /// The revision of the previous version, or 0 if there was none.
    pub(crate) previous: u64,
    pub(crate) id: Bytes,
    /// The cumulative size of the collection's history ([`ChangeRecord::bytes`]) up to and
    /// including this event, or 0 if the event predates this counter.
    pub(crate) written: u64,
    /// The `index_history` keys of the entries that this change removed. They are garbage-collected
    /// with the event. After `TRUNCATE`, they can be those of other documents.
    pub(crate) former_entries: Vec<Vec<u8>>,
}

impl ChangeRecord {
    /// Size of the event in the feed, with the former index entries.
    pub(crate) fn bytes(&self) -> u64 {
        // Each former entry's key is stored twice: in `index_history` with its value, and in this
        // event with a four-byte length.
        let entries =
            self.former_entries.iter().map(|entry| 2 * entry.len() + 4 + IndexEntry::BYTES);
        (CHANGE_KEY_BYTES + CHANGE_HEADER_BYTES + self.id.len() + entries.sum::<usize>()) as u64
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let kind = match self.kind {
            ChangeKind::Insert => 1,
            ChangeKind::Update => 2,
            ChangeKind::Delete => 3,
        };
        // The layout is: version (1 byte), kind (1), `previous` (8), `written` (8, unless it is
        // zero) and the ID. If former entries follow, the ID and each entry have a length prefix.
        let version = match (self.written != 0, self.former_entries.is_empty()) {
            (false, true) => VERSION,
            (false, false) => VERSION_WITH_ENTRIES,
            (true, true) => VERSION_WITH_BYTES,
            (true, false) => VERSION_WITH_BYTES_AND_ENTRIES,
        };
        let mut bytes = Vec::with_capacity(CHANGE_HEADER_BYTES + self.id.len());
        bytes.extend_from_slice(&[version, kind]);
        bytes.extend_from_slice(&self.previous.to_le_bytes());
        if self.written != 0 {
            bytes.extend_from_slice(&self.written.to_le_bytes());
        }
        if self.former_entries.is_empty() {
            bytes.extend_from_slice(&self.id);
            return bytes;
        }
        for part in std::iter::once(&*self.id).chain(self.former_entries.iter().map(Vec::as_slice))
        {
            bytes.extend_from_slice(&(part.len() as u32).to_le_bytes());
            bytes.extend_from_slice(part);
        }
        bytes
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Error> {
        let (has_written, with_entries) = match bytes.first() {
            Some(&VERSION) => (false, false),
            Some(&VERSION_WITH_ENTRIES) => (false, true),
            Some(&VERSION_WITH_BYTES) => (true, false),
            Some(&VERSION_WITH_BYTES_AND_ENTRIES) => (true, true),
            _ => return Err(corruption_error("change")),
        };
        let kind = match bytes.get(1) {
            Some(1) => ChangeKind::Insert,
            Some(2) => ChangeKind::Update,
            Some(3) => ChangeKind::Delete,
            _ => return Err(corruption_error("change")),
        };
        let previous = read_u64(bytes, 2).ok_or_else(|| corruption_error("change"))?;
        let written = if has_written {
            read_u64(bytes, 10).ok_or_else(|| corruption_error("change"))?
        } else {
            0
        };
        let mut rest = &bytes[if has_written { 18 } else { 10 }..];
        if !with_entries {
            let id = Bytes::copy_from_slice(rest);
            return Ok(Self { kind, previous, written, id, former_entries: Vec::new() });
        }
        let mut parts = Vec::new();
        while let Some((length, after)) = rest.split_first_chunk::<4>() {
            let (part, after) = after
                .split_at_checked(u32::from_le_bytes(*length) as usize)
                .ok_or_else(|| corruption_error("change"))?;
            parts.push(part.to_vec());
            rest = after;
        }
        if parts.is_empty() || !rest.is_empty() {
            return Err(corruption_error("change"));
        }
        Ok(Self { kind, previous, written, id: parts.remove(0).into(), former_entries: parts })
    }
}

/// The value of an index entry: its role, and the revision that added it or, for a former entry,
/// removed it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct IndexEntry {
    pub(crate) revision: u64,
    pub(crate) role: EntryRole,
}

impl IndexEntry {
    /// Size of the value.
    const BYTES: usize = 9;

    pub(crate) fn encode(self) -> Vec<u8> {
        [&self.revision.to_le_bytes()[..], &[self.role.byte()]].concat()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Error> {
        let found = read_u64(bytes, 0)
            .zip(bytes.get(8).copied().and_then(EntryRole::from_byte))
            .filter(|_| bytes.len() == Self::BYTES);
        let (revision, role) = found.ok_or_else(|| corruption_error("index entry"))?;
        Ok(Self { revision, role })
    }
}

/// Decodes a value that is a single number: a watermark, a session ID or a second's last revision.
pub(crate) fn number(bytes: &[u8]) -> Result<u64, Error> {
    Ok(u64::from_be_bytes(bytes.try_into().map_err(|_| corruption_error("number"))?))
}

fn read_u64(bytes: &[u8], at: usize) -> Option<u64> {
    Some(u64::from_le_bytes(bytes.get(at..at + 8)?.try_into().ok()?))
}

fn corruption_error(what: &'static str) -> Error {
    Error::corruption(
        "reading the state",
        format!("a stored {what} has a format that this version does not support"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_decode_as_encoded() {
        let document = DocumentRecord {
            revision: 7,
            created_ms: 9,
            reserved_xmin: 0,
            body: Bytes::from_static(b"{}"),
        };
        let reserved = DocumentRecord { reserved_xmin: 5, ..document.clone() };
        let encoded = reserved.encode();
        assert_eq!(DocumentRecord::split(&encoded).ok(), Some((7, &b"{}"[..])));
        assert!(DocumentRecord::split(&encoded[..DocumentRecord::HEADER]).is_err());
        assert_eq!(DocumentRecord::decode(encoded).ok(), Some(reserved));
        let past = HistoryRecord { to: 8, document: document.clone() };
        assert_eq!(DocumentRecord::decode(document.encode()).ok(), Some(document));
        assert_eq!(HistoryRecord::decode_to(&past.encode()).ok(), Some(8));
        assert_eq!(HistoryRecord::decode(past.encode()).ok(), Some(past));
        for former_entries in [vec![], vec![b"one".to_vec(), vec![]]] {
            for written in [0, 9] {
                let (id, former_entries) = (Bytes::from_static(b"x"), former_entries.clone());
                let change = ChangeRecord {
                    kind: ChangeKind::Delete,
                    previous: 3,
                    written,
                    id,
                    former_entries,
                };
                assert_eq!(ChangeRecord::decode(&change.encode()).ok(), Some(change));
            }
        }
        let entry = IndexEntry { revision: 7, role: EntryRole::WHOLE };
        assert_eq!(IndexEntry::decode(&entry.encode()).ok(), Some(entry));
    }

    #[test]
    fn damaged_records_are_errors() {
        assert!(DocumentRecord::decode(vec![]).is_err());
        assert!(DocumentRecord::decode(vec![9; 30]).is_err());
        assert!(HistoryRecord::decode(vec![1, 2]).is_err());
        assert!(ChangeRecord::decode(&[VERSION, 7, 0, 0]).is_err());
        assert!(
            ChangeRecord::decode(&[VERSION_WITH_ENTRIES, 1, 0, 0, 0, 0, 0, 0, 0, 0, 9, 0, 0, 0, 1])
                .is_err()
        );
        assert!(IndexEntry::decode(&[0; 8]).is_err() && IndexEntry::decode(&[0x80; 9]).is_err());
        assert!(number(&[0; 7]).is_err());
    }
}
