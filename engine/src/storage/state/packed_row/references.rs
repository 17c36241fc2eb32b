//! The operations on a packed row that concern its [large values](super::super::large_value).

use bytes::Bytes;

use super::{PackedRow, RowPacker, RowView, TAG_BYTES, TAG_JSON, TAG_LARGE, TAG_TEXT};
use crate::storage::kv::{Error, KvSnapshot};
use crate::storage::state::large_value::{
    LargeValue, LargeValues, ValueDigest, ValueLocation, ValueReference, compute_digest,
};
use crate::storage::state::row_cell::RowCell;

impl<'a> RowView<'a> {
    /// The slot and the reference of each large value.
    pub(crate) fn list_references(self) -> impl Iterator<Item = (usize, ValueReference)> {
        let slot_count = if self.has_large_values() { self.field_count() } else { 0 };
        (0..slot_count).filter_map(move |slot| Some((slot, self.find_reference(slot)?)))
    }

    fn find_reference(self, slot: usize) -> Option<ValueReference> {
        let (tag, bytes) = self.read_stored(slot);
        (tag == TAG_LARGE).then(|| ValueReference::decode(bytes))
    }

    /// The large values. Their contents are not loaded.
    pub(crate) fn large_values(self) -> &'a [LargeValue] {
        self.values.map_or(&[], |values| &values.0)
    }

    /// The large value with this digest, in any slot.
    pub(crate) fn find_equal_value(self, digest: &ValueDigest) -> Option<&'a LargeValue> {
        self.values?.find(digest)
    }

    /// The value in `slot`, if it is large.
    pub(crate) fn find_large_value(self, slot: usize) -> Option<&'a LargeValue> {
        let reference = self.find_reference(slot)?;
        Some(self.find_equal_value(&reference.digest).expect("a row is read with its large values"))
    }

    #[cold]
    pub(super) fn load_cell(self, slot: usize) -> RowCell<'a> {
        let value = self.find_large_value(slot).expect("the slot has a reference");
        to_cell(value.reference.tag, value.content())
    }

    /// Whether `field` has the same cell in `other`. This compares large values by their digests.
    pub(crate) fn has_same_cell(self, other: Self, field: &str) -> bool {
        let (Some(slot), Some(other_slot)) = (self.find_slot(field), other.find_slot(field)) else {
            return self.find_slot(field).is_none() && other.find_slot(field).is_none();
        };
        match (self.find_reference(slot), other.find_reference(other_slot)) {
            (Some(a), Some(b)) => a.digest == b.digest,
            _ => self.read_cell(slot) == other.read_cell(other_slot),
        }
    }

    /// The part of the row's JSON that its large values take.
    pub(crate) fn measure_large_json(self) -> usize {
        self.list_references().map(|(_, reference)| reference.json_bytes as usize).sum()
    }

    /// The total length of the large values.
    pub(crate) fn count_large_bytes(self) -> usize {
        self.list_references().map(|(_, reference)| reference.length as usize).sum()
    }

    /// The memory of the large values that every copy of the row keeps.
    pub(crate) fn count_held_bytes(self) -> usize {
        self.large_values().iter().map(LargeValue::count_held_bytes).sum()
    }

    /// The bytes of large values that have been loaded through this copy of the row.
    pub(crate) fn count_loaded_bytes(self) -> usize {
        self.large_values().iter().map(LargeValue::count_loaded_bytes).sum()
    }

    /// The large values that `replaced` lacks, which a write must log.
    pub(crate) fn list_new_values(
        self,
        replaced: Option<Self>,
    ) -> impl Iterator<Item = &'a LargeValue> {
        self.large_values().iter().filter(move |value| {
            replaced.is_none_or(|row| row.find_equal_value(&value.reference.digest).is_none())
        })
    }

    /// Returns the row `id` with references instead of its values beyond `inline_bytes_max`, or
    /// `None` if it has no such value. Those that the `replaced` version has too are shared with
    /// it, and the others are in memory.
    pub(crate) fn separate_values(
        self,
        id: &[u8],
        replaced: Option<Self>,
        inline_bytes_max: usize,
    ) -> Option<PackedRow> {
        let is_large = |slot: usize| match self.read_stored(slot) {
            (TAG_TEXT | TAG_JSON | TAG_BYTES, bytes) => bytes.len() > inline_bytes_max,
            (tag, _) => tag == TAG_LARGE,
        };
        if !(0..self.field_count()).any(is_large) {
            return None;
        }
        let mut packer = RowPacker::new(id, self.field_count(), 0);
        for (slot, name) in self.names().enumerate() {
            if !is_large(slot) {
                packer.push(name, self.read_cell(slot));
                continue;
            }
            let (tag, bytes) = self.read_stored(slot);
            let known = self.find_large_value(slot);
            let digest = known.map_or_else(|| compute_digest(tag, bytes), |it| it.reference.digest);
            let value = match (replaced.and_then(|row| row.find_equal_value(&digest)), known) {
                (Some(shared), _) => shared.clone(),
                (None, Some(moved)) => {
                    LargeValue::in_memory(moved.reference, moved.content().clone())
                }
                (None, None) => {
                    let reference = ValueReference {
                        tag,
                        length: u32::try_from(bytes.len()).ok()?,
                        json_bytes: u32::try_from(to_cell(tag, bytes).measure_json()).ok()?,
                        digest,
                        location: ValueLocation::default(),
                    };
                    LargeValue::in_memory(reference, Bytes::copy_from_slice(bytes))
                }
            };
            packer.push_large(name, value);
        }
        packer.finish()
    }

    /// Returns the row `id` with its large values loaded into it.
    pub(crate) fn inline_values(self, id: &[u8]) -> PackedRow {
        let mut packer = RowPacker::new(id, self.field_count(), self.count_large_bytes());
        for (name, cell) in self.fields() {
            packer.push(name, cell);
        }
        packer.finish().expect("the row has been packed with these names and sizes")
    }

    /// Returns the bytes of this row with other locations. `locate` receives the slot and the
    /// reference of each large value.
    pub(crate) fn relocate_values<E>(
        self,
        mut locate: impl FnMut(usize, &ValueReference) -> Result<ValueLocation, E>,
    ) -> Result<Vec<u8>, E> {
        let mut bytes = self.bytes.to_vec();
        for (slot, reference) in self.list_references() {
            let located = ValueReference { location: locate(slot, &reference)?, ..reference };
            bytes[self.find_start(slot)..][..ValueReference::BYTES]
                .copy_from_slice(&located.encode());
        }
        Ok(bytes)
    }
}

impl PackedRow {
    /// Makes the large values of this row readable. It must have been read from `snapshot`.
    #[cold]
    pub(in crate::storage::state) fn open_values(
        &mut self,
        snapshot: &dyn KvSnapshot,
        collection: u32,
    ) -> Result<(), Error> {
        let files = snapshot.share_files(collection)?;
        self.attach_values(|reference| {
            Some(LargeValue::in_store(reference, files.clone(), collection))
        })
    }

    /// Takes the large values of this row from `find`.
    pub(in crate::storage::state) fn attach_values(
        &mut self,
        mut find: impl FnMut(ValueReference) -> Option<LargeValue>,
    ) -> Result<(), Error> {
        let mut values = LargeValues::default();
        for (_, reference) in self.view().list_references() {
            if values.find(&reference.digest).is_none() {
                let missing = || Error::corruption("reading a row", "a large value is missing");
                values.0.push(find(reference).ok_or_else(missing)?);
            }
        }
        self.values = Some(Box::new(values));
        Ok(())
    }
}

impl<'n> RowPacker<'n> {
    fn push_large(&mut self, name: &'n [u8], value: LargeValue) {
        self.json_bytes += value.reference.json_bytes as usize;
        self.push_bytes(name, TAG_LARGE, &value.reference.encode());
        let values = self.values.get_or_insert_default();
        if values.find(&value.reference.digest).is_none() {
            values.0.push(value);
        }
    }

    /// Adds the value that `row` has in `slot`, without loading it.
    pub(crate) fn push_copy(&mut self, name: &'n [u8], row: RowView<'_>, slot: usize) {
        match row.find_large_value(slot) {
            Some(value) => self.push_large(name, value.clone()),
            None => self.push(name, row.read_cell(slot)),
        }
    }
}

fn to_cell(tag: u8, content: &[u8]) -> RowCell<'_> {
    match tag {
        TAG_TEXT => RowCell::Text(content),
        TAG_BYTES => RowCell::Bytes(content),
        _ => RowCell::Json(content),
    }
}
