//! The *role* of an index entry: one byte that says how its key relates to the document's values.
//!
//! The key encoding loses detail. For example, 1 and 1.0 have the same bytes. The role records what
//! was lost, so that a query knows whether it can sort by an index or read values from it.
//!
//! Outside search indexes, a document has one *whole* entry, which encodes the complete values of
//! the indexed fields and determines its sort position. It can also have *member* entries, for the
//! elements of its arrays.

use aerodb_proto::{EntriesOfRole, IndexCounts};
use aerodb_search::text::WordWeight;
use bytes::Bytes;

/// The role of an entry, stored as one byte.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum EntryRole {
    /// An additional entry of a document, such as that of an array element.
    Member,
    /// The entry that the document sorts by. In an index that supports index-only scans, the
    /// original values can be decoded from it; `FloatFields` says which numbers were floats.
    Whole(FloatFields),
    /// As `Whole`, but the document cannot be sorted by these fields: a path leads through an array
    /// of objects, a number column holds `-Infinity`, or a decimal's key is [out of
    /// order](crate::document::index::encode::has_unordered_key).
    Unsortable,
    /// As `Whole`, but the original value cannot be decoded from the key. For example, the key
    /// loses the sign of -0.0 and the order of an object's fields.
    Inexact,
    /// A word in a text index, with its weight for ranking.
    Word(WordWeight),
}

/// A bit set of the index fields whose value is a whole-number float, such as 1.0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FloatFields(u8);

/// Marks the byte of a `Whole` entry with floats. The lower bits identify their fields.
const WITH_FLOATS: u8 = 0x80;
/// The first byte value of `Word` roles. The weight is added to it.
const FIRST_WORD_BYTE: u8 = 4;
/// The number of fields that have a bit.
const FLOAT_FIELDS: usize = 7;

impl FloatFields {
    pub(crate) fn has(self, field: usize) -> bool {
        field < FLOAT_FIELDS && self.0 >> field & 1 == 1
    }

    pub(crate) fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub(crate) fn with(self, field: usize) -> Option<Self> {
        (field < FLOAT_FIELDS).then(|| Self(self.0 | 1 << field))
    }
}

impl EntryRole {
    /// `Whole` without float fields. Entries start with this role, and are then refined if the
    /// index supports index-only scans or the document cannot be sorted.
    pub(crate) const WHOLE: Self = EntryRole::Whole(FloatFields(0));

    /// Turns `Whole` into `Inexact`, and leaves other roles unchanged.
    pub(crate) fn inexact(self) -> Self {
        if matches!(self, EntryRole::Whole(_)) { EntryRole::Inexact } else { self }
    }

    pub(crate) fn byte(self) -> u8 {
        match self {
            EntryRole::Member => 0,
            EntryRole::Whole(FloatFields(0)) => 1,
            EntryRole::Unsortable => 2,
            EntryRole::Inexact => 3,
            EntryRole::Whole(FloatFields(floats)) => WITH_FLOATS | floats,
            EntryRole::Word(weight) => FIRST_WORD_BYTE + weight.number(),
        }
    }

    pub(crate) fn from_byte(byte: u8) -> Option<Self> {
        match byte {
            0 => Some(EntryRole::Member),
            1 => Some(EntryRole::WHOLE),
            2 => Some(EntryRole::Unsortable),
            3 => Some(EntryRole::Inexact),
            // `WITH_FLOATS` alone never occurs, because `Whole` without floats is written as 1.
            byte if byte > WITH_FLOATS => Some(EntryRole::Whole(FloatFields(byte & !WITH_FLOATS))),
            byte => {
                WordWeight::from_number(byte.checked_sub(FIRST_WORD_BYTE)?).map(EntryRole::Word)
            }
        }
    }

    /// Encodes an entry for the Raft log: the role's byte, followed by the encoded `values`.
    pub(crate) fn entry(self, values: &[u8]) -> Bytes {
        [&[self.byte()], values].concat().into()
    }
}

/// The roles that occur among the entries of an index at a revision.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct EntryRoles {
    /// A document may have several entries.
    pub(crate) members: bool,
    /// Some document cannot be sorted by these fields.
    pub(crate) unsortable: bool,
    /// Some entry does not hold exact values.
    pub(crate) inexact: bool,
    /// Equal values may differ in type: 1 and 1.0.
    pub(crate) whole_floats: bool,
}

impl EntryRoles {
    /// Derives the roles at `revision` from the index's stored counters, in which `untold` counts
    /// the `Inexact` entries.
    pub(crate) fn at(counts: &IndexCounts, revision: u64) -> Self {
        // A role occurs if it has entries now, or its last entry was removed after `revision`.
        let occurs = |counted: &Option<EntriesOfRole>| {
            counted
                .as_ref()
                .is_some_and(|counted| counted.entries > 0 || revision < counted.gone_revision)
        };
        Self {
            members: counts.has_members || occurs(&counts.members),
            unsortable: counts.has_unsortable || occurs(&counts.unsortable),
            inexact: occurs(&counts.untold),
            whole_floats: occurs(&counts.whole_floats),
        }
    }

    /// Whether there may be entries of this role.
    pub(crate) fn may_contain(self, role: EntryRole) -> bool {
        match role {
            EntryRole::Member => self.members,
            EntryRole::Unsortable => self.unsortable,
            EntryRole::Inexact => self.inexact,
            EntryRole::Whole(floats) => floats.is_empty() || self.whole_floats,
            EntryRole::Word(_) => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::document::json::Value;

    #[test]
    fn entry_roles_count_removed_entries_at_earlier_revisions() {
        let members = |entries, gone_revision| IndexCounts {
            members: Some(EntriesOfRole { entries, gone_revision }),
            ..IndexCounts::default()
        };
        for (counts, at_7, at_6) in
            [(members(0, 7), false, true), (members(1, 7), true, true), (members(1, 0), true, true)]
        {
            assert_eq!(
                (EntryRoles::at(&counts, 7).members, EntryRoles::at(&counts, 6).members),
                (at_7, at_6),
                "{counts:?}"
            );
        }
        assert!(
            EntryRoles::at(&IndexCounts { has_unsortable: true, ..IndexCounts::default() }, 9)
                .unsortable
        );
    }

    #[test]
    fn entry_role_has_one_byte() {
        let known = || (0..=u8::MAX).filter_map(|byte| Some((byte, EntryRole::from_byte(byte)?)));
        assert_eq!(known().count(), 4 + usize::from(WordWeight::COUNT) + 127);
        assert!(known().all(|(byte, role)| role.byte() == byte));
    }

    #[test]
    fn entry_role_marks_float_fields() {
        let role = EntryRole::WHOLE
            .with(0, &Value::Int(1))
            .with(6, &Value::Float(1.0))
            .with(1, &Value::Float(1.5));
        let EntryRole::Whole(floats) = role else { panic!("{role:?}") };
        assert_eq!((0..8).filter(|field| floats.has(*field)).collect::<Vec<_>>(), [6]);
        assert_eq!(role.with(7, &Value::Float(2.0)), EntryRole::Inexact);
        assert_eq!(EntryRole::Unsortable.with(0, &Value::Float(1.0)), EntryRole::Unsortable);
    }
}
