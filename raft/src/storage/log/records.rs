//! Format of the log's records on disk.
//!
//! | family | key | value |
//! |---|---|---|
//! | `entry` | index, 8 bytes big-endian | CRC-32C ‖ position, 8 bytes little-endian ‖ `proto::LogEntry` |
//! | `meta` | `vote` | CRC-32C ‖ `proto::Vote` |
//! | `meta` | `committed`, `purged` | CRC-32C ‖ `proto::LogId` |
//! | `meta` | `node` | CRC-32C ‖ `proto::NodeRecord` |
//!
//! The CRC is 4 bytes, little-endian, and covers the rest of the value. An entry's position is the
//! cumulative size of the log up to its end, so the size of a range is the difference of two
//! positions and needs no scan.
//!
//! Records of entries up to `purged` can remain in the store, and are not part of the log.

use aerodb_engine::kv::{Cf, KvSnapshot, KvStore, WriteBatch};
use aerodb_proto as proto;
use bytes::Bytes;
use prost::Message;

use super::Error;
use crate::base::convert;
use crate::base::types::{LogId, Payload, ReplicatedEntry, Vote};

/// The column families of the log's store, in the order of their [`Cf`].
pub(crate) const LOG_FAMILIES: &[&str] = &["entry", "meta"];

pub(super) const ENTRY: Cf = Cf(0);
pub(super) const META: Cf = Cf(1);

pub(super) const VOTE: &[u8] = b"vote";
pub(super) const COMMITTED: &[u8] = b"committed";
pub(super) const PURGED: &[u8] = b"purged";
const NODE: &[u8] = b"node";

const CRC_BYTES: usize = 4;
const POSITION_BYTES: usize = 8;

/// An entry's memory and disk overhead: the record's framing and its slot in the ring.
const ENTRY_OVERHEAD_BYTES: u64 = 64;

/// An entry as it was stored.
pub(super) struct StoredEntry {
    pub(super) entry: ReplicatedEntry,
    /// The cumulative size of the log at the end of this entry.
    pub(super) position: u64,
}

impl StoredEntry {
    /// The cumulative size of the log at the start of this entry.
    pub(super) fn begins_at(&self) -> u64 {
        self.position.saturating_sub(entry_bytes(&self.entry))
    }
}

/// The size in bytes that limits and metrics count for an entry.
pub(super) fn entry_bytes(entry: &ReplicatedEntry) -> u64 {
    let payload = match &entry.payload {
        Payload::Blank => 0,
        Payload::Normal(proposal) => proposal.0.len(),
        Payload::Membership(membership) => convert::membership_proto(membership).encoded_len(),
    };
    payload as u64 + ENTRY_OVERHEAD_BYTES
}

pub(super) fn entry_key(index: u64) -> [u8; 8] {
    index.to_be_bytes()
}

/// A key greater than that of every entry.
pub(super) const ENTRIES_END: &[u8] = &[0xff; 9];

/// The stored form of an entry.
pub(super) fn encode_entry(entry: &ReplicatedEntry, position: u64) -> Bytes {
    let body = convert::encode_entry(entry);
    let mut value = Vec::with_capacity(CRC_BYTES + POSITION_BYTES + body.len());
    value.extend_from_slice(&[0; CRC_BYTES]);
    value.extend_from_slice(&position.to_le_bytes());
    value.extend_from_slice(&body);
    write_checksum(value)
}

/// Decodes the entry stored under `key`, verifying its checksum and index.
pub(super) fn decode_entry(key: &[u8], value: Vec<u8>) -> Result<StoredEntry, Error> {
    let index = key_index(key)?;
    let what = || format!("entry {index}");
    let mut rest = verify_checksum(value, what)?;
    if rest.len() < POSITION_BYTES {
        return Err(Error::Damaged(format!("entry {index} is truncated")));
    }
    let mut position = [0; POSITION_BYTES];
    position.copy_from_slice(&rest.split_to(POSITION_BYTES));
    let entry = convert::decode_entry(rest)?;
    if entry.log_id.index() != index {
        return Err(Error::Damaged(format!(
            "found entry {} where entry {index} was expected",
            entry.log_id
        )));
    }
    Ok(StoredEntry { entry, position: u64::from_le_bytes(position) })
}

pub(super) fn encode_vote(vote: &Vote) -> Bytes {
    encode_message(&convert::vote_proto(vote))
}

pub(super) fn encode_log_id(id: &LogId) -> Bytes {
    encode_message(&convert::log_id_proto(id))
}

pub(super) fn read_vote(store: &dyn KvStore) -> Result<Option<Vote>, Error> {
    Ok(read_message::<proto::Vote>(store, VOTE)?.as_ref().map(convert::vote))
}

pub(super) fn read_log_id(store: &dyn KvStore, key: &[u8]) -> Result<Option<LogId>, Error> {
    Ok(read_message::<proto::LogId>(store, key)?.as_ref().map(convert::log_id))
}

/// Reads the entry at `index`, which must exist.
pub(super) fn read_entry(store: &dyn KvStore, index: u64) -> Result<StoredEntry, Error> {
    let key = entry_key(index);
    let value = store
        .get(ENTRY, &key)?
        .ok_or_else(|| Error::Damaged(format!("entry {index} is missing")))?;
    decode_entry(&key, value)
}

/// The first entry at or after `from`, or with `reverse` the last.
pub(super) fn read_end(
    view: &dyn KvSnapshot,
    from: u64,
    reverse: bool,
) -> Result<Option<StoredEntry>, Error> {
    let mut scan = view.scan(ENTRY, &entry_key(from), ENTRIES_END, reverse);
    match scan.next()? {
        Some((key, value)) => decode_entry(key, value.to_vec()).map(Some),
        None => Ok(None),
    }
}

/// Appends the entries in `from..to`, which must all exist, until `found` reaches the limits. Adds
/// at least one entry if `found` is empty.
pub(super) fn read_range(
    view: &dyn KvSnapshot,
    from: u64,
    to: u64,
    bytes_max: u64,
    entries_max: usize,
    mut found: Vec<ReplicatedEntry>,
) -> Result<Vec<ReplicatedEntry>, Error> {
    let mut scan = view.scan(ENTRY, &entry_key(from), &entry_key(to), false);
    let mut bytes: u64 = found.iter().map(entry_bytes).sum();
    for expected in from..to {
        let Some((key, value)) = scan.next()? else {
            return Err(Error::Damaged(format!("entry {expected} is missing")));
        };
        let stored = decode_entry(key, value.to_vec())?;
        let index = stored.entry.log_id.index();
        if index != expected {
            return Err(Error::Damaged(format!(
                "entry {expected} is missing: the next entry is {index}"
            )));
        }
        bytes = bytes.saturating_add(entry_bytes(&stored.entry));
        if !found.is_empty() && bytes > bytes_max {
            break;
        }
        found.push(stored.entry);
        if found.len() >= entries_max {
            break;
        }
    }
    Ok(found)
}

fn key_index(key: &[u8]) -> Result<u64, Error> {
    let bytes = key.try_into().map_err(|_| Error::Damaged(format!("invalid entry key {key:?}")))?;
    Ok(u64::from_be_bytes(bytes))
}

fn encode_message(message: &impl Message) -> Bytes {
    let mut value = vec![0; CRC_BYTES];
    value.extend_from_slice(&message.encode_to_vec());
    write_checksum(value)
}

fn read_message<M: Message + Default>(store: &dyn KvStore, key: &[u8]) -> Result<Option<M>, Error> {
    let Some(value) = store.get(META, key)? else {
        return Ok(None);
    };
    let what = || format!("the record `{}`", String::from_utf8_lossy(key));
    let body = verify_checksum(value, what)?;
    M::decode(body).map(Some).map_err(|e| Error::Damaged(format!("{} cannot be read: {e}", what())))
}

/// Reads this node's identity record.
pub(crate) fn read_node_record(store: &dyn KvStore) -> Result<Option<proto::NodeRecord>, Error> {
    read_message(store, NODE)
}

/// Durably writes this node's identity record.
pub(crate) fn write_node_record(
    store: &dyn KvStore,
    record: &proto::NodeRecord,
) -> Result<(), Error> {
    let mut batch = WriteBatch::new();
    batch.put(META, NODE, encode_message(record));
    Ok(store.write(batch, true)?)
}

/// Durably records the ID of the node's cluster.
pub(crate) fn write_cluster_id(store: &dyn KvStore, cluster_id: &str) -> Result<(), Error> {
    let record = read_node_record(store)?.unwrap_or_default();
    write_node_record(store, &proto::NodeRecord { cluster_id: cluster_id.to_owned(), ..record })
}

/// Writes the CRC into the reserved first bytes of a record.
fn write_checksum(mut value: Vec<u8>) -> Bytes {
    let crc = crc32c::crc32c(&value[CRC_BYTES..]);
    value[..CRC_BYTES].copy_from_slice(&crc.to_le_bytes());
    value.into()
}

/// Verifies and strips a record's CRC.
fn verify_checksum(value: Vec<u8>, what: impl Fn() -> String) -> Result<Bytes, Error> {
    let mut body = Bytes::from(value);
    if body.len() < CRC_BYTES {
        return Err(Error::Damaged(format!("{} is truncated", what())));
    }
    let crc = body.split_to(CRC_BYTES);
    if crc[..] != crc32c::crc32c(&body).to_le_bytes() {
        return Err(Error::Damaged(format!("checksum mismatch in {}", what())));
    }
    Ok(body)
}
