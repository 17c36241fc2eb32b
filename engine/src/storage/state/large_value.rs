//! *Large values*, which are stored in chunks apart from their [packed row](super::packed_row). The
//! row has a *reference* instead, and a value is loaded when its cell is first read.
//!
//! "Large values" in `docs/design/storage.md` has the rules.

use std::fmt;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;

use super::{INDEX_HISTORY, keys};
use crate::storage::kv::{Error, KvSnapshot, Result};

/// The size of each chunk of a value but the last.
pub(crate) const CHUNK_BYTES: usize = 256 << 10;

/// The hash of a value's type tag and content.
pub(crate) type ValueDigest = [u8; blake3::OUT_LEN];

/// Where the chunks of a value are: the write that first stored it. Apply assigns this, and ignores
/// the location in a logged row.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ValueLocation {
    pub(crate) revision: u64,
    /// The position of the write within its revision.
    pub(crate) position: u32,
    /// The slot that the value had in that row.
    pub(crate) slot: u16,
}

/// The cell that stands for a large value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ValueReference {
    /// The type tag that the value would have inside the row.
    pub(crate) tag: u8,
    pub(crate) length: u32,
    pub(crate) json_bytes: u32,
    pub(crate) digest: ValueDigest,
    pub(crate) location: ValueLocation,
}

impl ValueReference {
    pub(super) const BYTES: usize = 55;

    pub(super) fn encode(&self) -> [u8; Self::BYTES] {
        let mut bytes = [self.tag; Self::BYTES];
        bytes[1..5].copy_from_slice(&self.length.to_le_bytes());
        bytes[5..9].copy_from_slice(&self.json_bytes.to_le_bytes());
        bytes[9..41].copy_from_slice(&self.digest);
        bytes[41..49].copy_from_slice(&self.location.revision.to_le_bytes());
        bytes[49..53].copy_from_slice(&self.location.position.to_le_bytes());
        bytes[53..].copy_from_slice(&self.location.slot.to_le_bytes());
        bytes
    }

    /// Decodes a cell of a well-formed row.
    pub(super) fn decode(bytes: &[u8]) -> Self {
        fn read<const LENGTH: usize>(bytes: &[u8], at: usize) -> [u8; LENGTH] {
            *bytes[at..].first_chunk().expect("the row is well-formed")
        }
        Self {
            tag: bytes[0],
            length: u32::from_le_bytes(read(bytes, 1)),
            json_bytes: u32::from_le_bytes(read(bytes, 5)),
            digest: read(bytes, 9),
            location: ValueLocation {
                revision: u64::from_le_bytes(read(bytes, 41)),
                position: u32::from_le_bytes(read(bytes, 49)),
                slot: u16::from_le_bytes(read(bytes, 53)),
            },
        }
    }

    /// The keys of the value's chunks, in order.
    pub(crate) fn list_keys(&self, collection: u32) -> impl Iterator<Item = Vec<u8>> + use<> {
        let ValueLocation { revision, position, slot } = self.location;
        let chunks = 0..self.length.div_ceil(CHUNK_BYTES as u32);
        chunks.map(move |chunk| keys::value_chunk(collection, revision, position, slot, chunk))
    }

    /// Reads the value from `files`.
    pub(crate) fn load(&self, files: &dyn KvSnapshot, collection: u32) -> Result<Bytes> {
        let mut content = Vec::with_capacity(self.length as usize);
        for key in self.list_keys(collection) {
            content.extend(files.get(INDEX_HISTORY, &key)?.unwrap_or_default());
        }
        if content.len() != self.length as usize {
            return Err(Error::corruption(
                "reading the state",
                "a part of a large value is missing",
            ));
        }
        Ok(content.into())
    }
}

pub(super) fn compute_digest(tag: u8, content: &[u8]) -> ValueDigest {
    blake3::Hasher::new().update(&[tag]).update(content).finalize().into()
}

/// A reference, and access to its content.
#[derive(Clone)]
pub(crate) struct LargeValue {
    pub(crate) reference: ValueReference,
    source: ValueSource,
}

enum ValueSource {
    /// The value has not been read from the store, and may not be there yet.
    Memory(Bytes),
    Store {
        files: Arc<dyn KvSnapshot>,
        collection: u32,
        loaded: OnceLock<Bytes>,
    },
}

/// A copy does not keep what has been loaded, so a reader's memory is freed with its own copy.
impl Clone for ValueSource {
    fn clone(&self) -> Self {
        match self {
            Self::Memory(content) => Self::Memory(content.clone()),
            Self::Store { files, collection, .. } => Self::Store {
                files: files.clone(),
                collection: *collection,
                loaded: OnceLock::new(),
            },
        }
    }
}

impl LargeValue {
    pub(super) fn in_memory(reference: ValueReference, content: Bytes) -> Self {
        Self { reference, source: ValueSource::Memory(content) }
    }

    /// A value of a row that was read from `files`.
    pub(super) fn in_store(
        reference: ValueReference,
        files: Arc<dyn KvSnapshot>,
        collection: u32,
    ) -> Self {
        Self {
            reference,
            source: ValueSource::Store { files, collection, loaded: OnceLock::new() },
        }
    }

    /// The content, which may block on the disk.
    ///
    /// # Panics
    /// If the store fails. Cells are read without a result, and no reader may continue with a wrong
    /// value. The store has fenced the node by then (A7).
    pub(crate) fn content(&self) -> &Bytes {
        match &self.source {
            ValueSource::Memory(content) => content,
            ValueSource::Store { files, collection, loaded } => loaded.get_or_init(|| {
                let content = self.reference.load(&**files, *collection);
                content.unwrap_or_else(|error| panic!("cannot load a large value: {error}"))
            }),
        }
    }

    /// The memory that every copy of this value keeps.
    pub(super) fn count_held_bytes(&self) -> usize {
        match &self.source {
            ValueSource::Memory(content) => content.len(),
            ValueSource::Store { .. } => 0,
        }
    }

    /// The bytes that this copy has read from the store.
    pub(super) fn count_loaded_bytes(&self) -> usize {
        match &self.source {
            ValueSource::Memory(_) => 0,
            ValueSource::Store { loaded, .. } => loaded.get().map_or(0, Bytes::len),
        }
    }
}

impl PartialEq for LargeValue {
    fn eq(&self, other: &Self) -> bool {
        self.reference.digest == other.reference.digest
    }
}

impl Eq for LargeValue {}

impl fmt::Debug for LargeValue {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.reference.fmt(formatter)
    }
}

/// The large values of one row.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LargeValues(pub(super) Vec<LargeValue>);

impl LargeValues {
    pub(super) fn find(&self, digest: &ValueDigest) -> Option<&LargeValue> {
        self.0.iter().find(|value| value.reference.digest == *digest)
    }
}
