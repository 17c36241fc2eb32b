//! The format in which an index build sorts and logs its entries.
//!
//! A *record* consists of an entry's values, its document ID, a zero byte, its role
//! (`entry_role.rs`), and the length of the ID in two bytes. Records sort as their index keys do. A
//! *run* is a prefix-compressed block of records in ascending order.

use aerodb_proto::{IndexBatch, IndexedDocument};
use aerodb_sql::{PrefixDecoder, PrefixEncoder};

use super::entry_role::EntryRole;
use super::keys;
use crate::storage::error::Error;

/// The size of what follows the ID: the zero byte, the role and the ID's length.
const TRAILER_BYTES: usize = 4;

/// A decoded record.
#[derive(Clone, Copy)]
pub(crate) struct RunEntry<'a> {
    pub(crate) record: &'a [u8],
    pub(crate) values: &'a [u8],
    pub(crate) id: &'a str,
    pub(crate) role: EntryRole,
}

impl<'a> RunEntry<'a> {
    pub(crate) fn decode(record: &'a [u8]) -> Result<Self, Error> {
        Self::parse(record).ok_or_else(|| Error::malformed("an index entry", "corrupt record"))
    }

    fn parse(record: &'a [u8]) -> Option<Self> {
        let (key, &[_, role, high, low]) = record.split_last_chunk::<TRAILER_BYTES>()?;
        let id_length = usize::from(u16::from_be_bytes([high, low]));
        let (values, id) = key.split_at(key.len().checked_sub(id_length)?);
        let id = std::str::from_utf8(id).ok()?;
        Some(Self { record, values, id, role: EntryRole::from_byte(role)? })
    }
}

/// Appends the ID and the trailer to `record`, which must already contain the entry's values.
pub(crate) fn finish_record(id: &[u8], role: EntryRole, record: &mut Vec<u8>) -> Result<(), Error> {
    let id_length = u16::try_from(id.len()).map_err(|e| Error::malformed("a document ID", e))?;
    let [high, low] = id_length.to_be_bytes();
    record.extend_from_slice(id);
    record.extend_from_slice(&[0, role.byte(), high, low]);
    Ok(())
}

/// Sorts the entries of `documents` into one run.
pub(crate) fn encode_run(documents: &[IndexedDocument]) -> Result<Vec<u8>, Error> {
    let mut records = Vec::new();
    for document in documents {
        for entry in &document.added {
            let (role, values) = split_entry(entry)?;
            let mut record = values.to_vec();
            finish_record(&document.id, role, &mut record)?;
            records.push(record);
        }
    }
    records.sort_unstable();
    let mut run = PrefixEncoder::default();
    records.iter().for_each(|record| run.push(record));
    Ok(run.finish())
}

/// Reads the entries of a run.
pub(crate) struct RunEntries<'a>(PrefixDecoder<&'a [u8]>);

impl<'a> RunEntries<'a> {
    pub(crate) fn new(run: &'a [u8]) -> Self {
        Self(PrefixDecoder::new(run))
    }

    pub(crate) fn read_next(&mut self) -> Result<Option<RunEntry<'_>>, Error> {
        let record = self.0.read_next().map_err(|e| Error::malformed("index entries", e))?;
        record.map(RunEntry::decode).transpose()
    }
}

/// Splits an entry in its log format into role and values.
#[inline]
pub(crate) fn split_entry(entry: &[u8]) -> Result<(EntryRole, &[u8]), Error> {
    let parts =
        entry.split_first().and_then(|(role, values)| Some((EntryRole::from_byte(*role)?, values)));
    parts.ok_or_else(|| Error::UnknownOperation("an index entry with an unknown role".into()))
}

/// Visits the key and the role of each entry that `batch` adds.
pub(crate) fn visit_batch_keys(
    batch: &IndexBatch,
    mut visit: impl FnMut(&[u8], EntryRole),
) -> Result<(), Error> {
    let mut key = Vec::new();
    let id_form = batch.id_form();
    let mut visit_entry = |values: &[u8], id: &[u8], role: EntryRole| {
        keys::write_index_entry(batch.collection_id, batch.index_id, values, id, id_form, &mut key);
        visit(&key, role);
    };
    for document in &batch.documents {
        for entry in &document.added {
            let (role, values) = split_entry(entry)?;
            visit_entry(values, &document.id, role);
        }
    }
    let mut entries = RunEntries::new(&batch.run);
    while let Some(entry) = entries.read_next()? {
        visit_entry(entry.values, entry.id.as_bytes(), entry.role);
    }
    Ok(())
}
