//! Encodes the document ID at the end of an index key. In every [`KeyForm`], encoded IDs sort as
//! the IDs do, and never start with 0xff.
//!
//! An ID of the kind that the form expects, such as a UUID, is *native*, and is stored as a number,
//! its *ordinal* (`ordinals.rs`). There are three layouts:
//!
//! ```text
//! tag ordinal      an ID that the form stores natively
//! tag ordinal id   any other ID, after the greatest native one below it
//! id               an ID below all native ones, and every ID in the plain form
//! ```

use std::ops::Deref;

use aerodb_proto::KeyForm;

use super::ordinals::{self, OrdinalText};
use crate::storage::error::Error;

/// A tag is this value plus the number of the form. These bytes never occur in UTF-8, so a tag
/// cannot be mistaken for the start of a plain ID.
const TAG_MIN: u8 = 0xf8;

/// Appends the encoding of `id`.
pub(crate) fn append_id(form: KeyForm, id: &[u8], out: &mut Vec<u8>) {
    let exact = ordinals::parse(form, id);
    let is_below = |ordinal: i128| *ordinals::render(form, ordinal) < *id;
    if let Some(ordinal) = exact.or_else(|| ordinals::find_floor(form, is_below)) {
        out.push(TAG_MIN + form as u8);
        ordinals::append(form, ordinal, out);
    }
    if exact.is_none() {
        out.extend_from_slice(id);
    }
}

/// A decoded ID.
pub(crate) enum EntryId<'k> {
    Borrowed(&'k [u8]),
    Rendered(OrdinalText),
}

impl<'k> EntryId<'k> {
    /// Decodes the bytes that follow the values of an index key.
    #[inline]
    pub(crate) fn decode(bytes: &'k [u8]) -> Result<Self, Error> {
        match bytes.split_first() {
            Some((tag, rest)) if *tag >= TAG_MIN => Self::decode_tagged(*tag, rest)
                .ok_or_else(|| Error::malformed("an index entry", "corrupt ID")),
            _ => Ok(Self::Borrowed(bytes)),
        }
    }

    fn decode_tagged(tag: u8, bytes: &'k [u8]) -> Option<Self> {
        let form = KeyForm::try_from(i32::from(tag - TAG_MIN)).ok()?;
        let (ordinal, length) = ordinals::read(form, bytes, 0)?;
        Some(match &bytes[length..] {
            [] => Self::Rendered(ordinals::render(form, ordinal)),
            id => Self::Borrowed(id),
        })
    }

    pub(crate) fn as_str(&self) -> Result<&str, Error> {
        std::str::from_utf8(self).map_err(|error| Error::malformed("a document ID", error))
    }
}

impl Deref for EntryId<'_> {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match self {
            Self::Borrowed(id) => id,
            Self::Rendered(id) => id,
        }
    }
}

/// Like [`EntryId::decode`], but returns a string.
pub(crate) fn decode_id(bytes: &[u8]) -> Result<String, Error> {
    EntryId::decode(bytes)?.as_str().map(str::to_owned)
}
