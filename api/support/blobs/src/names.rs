//! Names of content: uploads, their chunks, and the reference in a document.

use std::fmt;
use std::ops::Range;
use std::str::FromStr;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use uuid::Uuid;

/// Bytes of a chunk, at most. A message between nodes has room for twice as many.
pub const CHUNK_BYTES_MAX: usize = 4 << 20;
/// Chunks that a document lists itself. The list of longer content is content too.
const LISTED_MAX: usize = 64;
/// Bytes of one chunk in a packed list: its hash and its length.
const PACKED_BYTES: usize = 36;

/// A BLAKE3 hash.
pub(crate) type ChunkHash = [u8; 32];

/// The id of an upload, never used again: the revision that wrote its document in `_uploads`, and
/// the document's id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct UploadId {
    /// The revision with which the upload began.
    pub revision: u64,
    /// The id of the upload's document.
    pub document: Uuid,
}

impl fmt::Display for UploadId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}-{}", self.revision, self.document.simple())
    }
}

impl FromStr for UploadId {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse = || {
            let (revision, document) = text.split_once('-')?;
            let id = Self {
                revision: u64::from_str_radix(revision, 16).ok()?,
                document: Uuid::try_parse(document).ok()?,
            };
            // One upload has one name.
            (id.to_string() == text).then_some(id)
        };
        parse().ok_or("invalid upload ID")
    }
}

impl Serialize for UploadId {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for UploadId {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        String::deserialize(from)?.parse().map_err(de::Error::custom)
    }
}

/// A part of an upload. It has the name of its hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Chunk {
    pub hash: ChunkHash,
    pub bytes: u32,
}

impl Chunk {
    pub(super) fn of(content: &[u8]) -> Self {
        let bytes = u32::try_from(content.len()).unwrap_or(u32::MAX);
        Self { hash: *blake3::hash(content).as_bytes(), bytes }
    }
}

/// Chunks of one upload, in the order of its content. Written as one text.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ChunkList(Vec<Chunk>);

impl ChunkList {
    /// Bytes of the content.
    pub fn bytes(&self) -> u64 {
        self.0.iter().map(|chunk| u64::from(chunk.bytes)).sum()
    }

    /// Adds what follows.
    pub fn extend(&mut self, other: Self) {
        self.0.extend(other.0);
    }

    pub(super) fn push(&mut self, chunk: Chunk) {
        self.0.push(chunk);
    }

    pub(super) fn as_slice(&self) -> &[Chunk] {
        &self.0
    }

    pub(super) fn pack(&self) -> Vec<u8> {
        let packed =
            self.0.iter().flat_map(|chunk| [&chunk.hash[..], &chunk.bytes.to_le_bytes()].concat());
        packed.collect()
    }

    pub(super) fn unpack(packed: &[u8]) -> Option<Self> {
        let (chunks, rest) = packed.as_chunks::<PACKED_BYTES>();
        let chunk = |packed: &[u8; PACKED_BYTES]| {
            let (hash, bytes) = packed.split_at(32);
            let bytes = u32::from_le_bytes(bytes.try_into().ok()?);
            let fits = (1..=CHUNK_BYTES_MAX).contains(&(bytes as usize));
            fits.then_some(Chunk { hash: hash.try_into().ok()?, bytes })
        };
        rest.is_empty().then(|| chunks.iter().map(chunk).collect::<Option<_>>().map(Self))?
    }

    /// The chunks that hold `range`, each with what it holds of it.
    pub(super) fn within(&self, range: &Range<u64>) -> Vec<(Chunk, Range<usize>)> {
        let (mut at, mut found) = (0, Vec::new());
        for chunk in &self.0 {
            let end = at + u64::from(chunk.bytes);
            let (from, to) = (range.start.max(at), range.end.min(end));
            if from < to {
                // Within a chunk.
                found.push((*chunk, (from - at) as usize..(to - at) as usize));
            }
            at = end;
        }
        found
    }
}

impl Serialize for ChunkList {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&URL_SAFE_NO_PAD.encode(self.pack()))
    }
}

impl<'de> Deserialize<'de> for ChunkList {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let packed =
            URL_SAFE_NO_PAD.decode(String::deserialize(from)?).map_err(de::Error::custom)?;
        Self::unpack(&packed).ok_or_else(|| de::Error::custom("invalid chunk list"))
    }
}

/// Where chunks are: on the nodes, or in an object store of another service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ContentLocation(Option<Arc<str>>);

impl ContentLocation {
    /// In the store `key`, written by `cluster`: a cluster that was restored from a backup reads
    /// what the former one has stored, and never changes it.
    pub(super) fn remote(key: &str, cluster: &str) -> Self {
        Self(Some(format!("{key}/{cluster}").into()))
    }

    /// Whether this is in the object store with that key, whichever cluster has written it. Without
    /// a key: whether the nodes have it.
    pub fn is_in(&self, store: Option<&str>) -> bool {
        self.store().map(|(key, _)| key) == store
    }

    /// Whether the nodes have it.
    pub(super) fn is_local(&self) -> bool {
        self.0.is_none()
    }

    /// The key of the store and the id of the cluster that writes there.
    pub(super) fn store(&self) -> Option<(&str, &str)> {
        self.0.as_deref()?.split_once('/')
    }
}

impl Serialize for ContentLocation {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        self.0.as_deref().serialize(to)
    }
}

impl<'de> Deserialize<'de> for ContentLocation {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Ok(Self(Option::<String>::deserialize(from)?.map(Into::into)))
    }
}

/// Content as a document refers to it, by fields of its own (`#[serde(flatten)]`).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContentRef {
    /// The upload that brought it. Copies share it.
    #[serde(rename = "content")]
    pub upload: UploadId,
    /// Where the chunks are.
    #[serde(rename = "stored_in", default, skip_serializing_if = "ContentLocation::is_local")]
    pub place: ContentLocation,
    /// Bytes.
    pub size: u64,
    /// Its chunks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) chunks: Option<ChunkList>,
    /// The chunks that hold the list of its chunks, if that is long.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) chunk_list: Option<ChunkList>,
}

impl ContentRef {
    /// Content of which nothing is known yet.
    pub fn empty() -> Self {
        let upload = UploadId { revision: 0, document: Uuid::nil() };
        Self { upload, place: ContentLocation::default(), size: 0, chunks: None, chunk_list: None }
    }

    /// Content whose chunks a document lists itself. `None`: the list is too long for that.
    pub(super) fn listed(
        upload: UploadId,
        place: &ContentLocation,
        chunks: &ChunkList,
    ) -> Option<Self> {
        let is_short = chunks.0.len() <= LISTED_MAX;
        is_short.then(|| Self {
            upload,
            place: place.clone(),
            size: chunks.bytes(),
            chunks: Some(chunks.clone()),
            chunk_list: None,
        })
    }

    /// The hash of the chunks' hashes: the same for the same bytes in the same chunks.
    pub fn digest(&self) -> String {
        let list = self.chunks.as_ref().or(self.chunk_list.as_ref());
        blake3::hash(&list.map(ChunkList::pack).unwrap_or_default()).to_hex()[..32].to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chunks(sizes: &[u32]) -> ChunkList {
        ChunkList(
            sizes
                .iter()
                .zip(1..)
                .map(|(bytes, n)| Chunk { hash: [n; 32], bytes: *bytes })
                .collect(),
        )
    }

    #[test]
    fn chunk_list_is_one_text() {
        for list in [chunks(&[]), chunks(&[1]), chunks(&[4 << 20, 77])] {
            let text = serde_json::to_string(&list).unwrap();
            assert_eq!(serde_json::from_str::<ChunkList>(&text).unwrap(), list);
        }
        let damaged =
            [&chunks(&[5]).pack()[..35], &chunks(&[0]).pack(), &chunks(&[(4 << 20) + 1]).pack()]
                .map(|packed| ChunkList::unpack(packed).is_none());
        assert_eq!(damaged, [true; 3]);
    }

    #[test]
    fn chunk_list_gives_only_the_chunks_of_a_range() {
        let list = chunks(&[10, 10, 5]);
        let within = |range: Range<u64>| {
            list.within(&range)
                .into_iter()
                .map(|(chunk, part)| (chunk.hash[0], part))
                .collect::<Vec<_>>()
        };
        assert_eq!(within(0..25), [(1, 0..10), (2, 0..10), (3, 0..5)]);
        assert_eq!(within(9..11), [(1, 9..10), (2, 0..1)]);
        assert_eq!(within(20..21), [(3, 0..1)]);
        assert_eq!(within(7..7), []);
    }

    #[test]
    fn upload_id_has_one_text_form() {
        let id = UploadId { revision: 255, document: Uuid::from_u128(7) };
        assert_eq!(id.to_string(), "ff-00000000000000000000000000000007");
        assert_eq!(id.to_string().parse(), Ok(id));
        for bad in [
            "",
            "ff",
            "FF-00000000000000000000000000000007",
            "0ff-00000000000000000000000000000007",
            "../x",
        ] {
            assert!(bad.parse::<UploadId>().is_err(), "{bad}");
        }
    }
}
