//! BSON: its documents in a file, and their elements.

use std::borrow::Cow;
use std::io::{ErrorKind, Read};

use crate::SourceError;

/// Bytes of a document at most. MongoDB takes 16 MiB, and a little more from its own programs.
const DOCUMENT_BYTES_MAX: usize = 20 << 20;
/// Bytes of the smallest document: its length and its end.
const DOCUMENT_BYTES_MIN: usize = 5;

/// What ends a block of an archive, where the length of a document would be.
const BLOCK_END: [u8; 4] = [0xff; 4];

/// What a file has, one after the other.
pub(super) enum BsonItem {
    Document(BsonDocument),
    /// The end of a block, in archives.
    BlockEnd,
    /// The end of the file.
    End,
}

/// The documents of a file, one after the other.
pub(super) struct BsonReader<R> {
    source: R,
    /// What the file is called in messages.
    file: String,
    /// Where the next document begins, in bytes of the unpacked file.
    position: u64,
    /// Documents that were read.
    count: u64,
    is_finished: bool,
}

/// A document, with its place.
pub(super) struct BsonDocument {
    pub(super) bytes: Vec<u8>,
    pub(super) place: String,
    /// Where its bytes begin in the unpacked file.
    pub(super) position: u64,
}

impl<R: Read> BsonReader<R> {
    pub(super) fn new(source: R, file: String) -> Self {
        Self { source, file, position: 0, count: 0, is_finished: false }
    }

    /// What comes next.
    pub(super) fn read(&mut self) -> Result<BsonItem, SourceError> {
        let place = format!("{}: document {}, byte {}", self.file, self.count + 1, self.position);
        let damaged = |problem: String| {
            SourceError::new(problem).at(&place).advise("copy the file again, or rerun mongodump")
        };
        let failed = |error: std::io::Error| match error.kind() {
            ErrorKind::UnexpectedEof => {
                damaged("the file ends in the middle of this document".to_owned())
            }
            _ => damaged(format!("cannot read the file: {error}")),
        };
        let mut length = Vec::with_capacity(4);
        (&mut self.source).take(4).read_to_end(&mut length).map_err(failed)?;
        if length.is_empty() {
            return Ok(BsonItem::End);
        }
        let Ok(length) = <[u8; 4]>::try_from(length.as_slice()) else {
            return Err(failed(ErrorKind::UnexpectedEof.into()));
        };
        if length == BLOCK_END {
            self.position += BLOCK_END.len() as u64;
            return Ok(BsonItem::BlockEnd);
        }
        let bytes = usize::try_from(i32::from_le_bytes(length)).unwrap_or_default();
        if !(DOCUMENT_BYTES_MIN..=DOCUMENT_BYTES_MAX).contains(&bytes) {
            return Err(damaged("invalid BSON document".to_owned()));
        }
        let mut document = Vec::with_capacity(bytes);
        document.extend(length);
        let rest = bytes - length.len();
        let read =
            (&mut self.source).take(rest as u64).read_to_end(&mut document).map_err(failed)?;
        if read < rest {
            return Err(failed(ErrorKind::UnexpectedEof.into()));
        }
        let position = self.position;
        self.position += bytes as u64;
        self.count += 1;
        Ok(BsonItem::Document(BsonDocument { bytes: document, place, position }))
    }
}

impl<R: Read> Iterator for BsonReader<R> {
    type Item = Result<BsonDocument, SourceError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.is_finished {
            return None;
        }
        let next = match self.read() {
            Ok(BsonItem::Document(document)) => return Some(Ok(document)),
            Ok(BsonItem::End) => None,
            Ok(BsonItem::BlockEnd) => {
                let error = SourceError::new("invalid BSON document").at(&self.file);
                Some(Err(error.end_reading()))
            }
            Err(error) => Some(Err(error.end_reading())),
        };
        self.is_finished = true;
        next
    }
}

/// A BSON value, borrowed from its document.
#[derive(Clone, Debug, PartialEq)]
pub enum BsonValue<'a> {
    /// A 64-bit floating-point number.
    Double(f64),
    /// A string, a symbol or JavaScript code.
    Text(Cow<'a, str>),
    /// An embedded document, still encoded.
    Document(&'a [u8]),
    /// An array, encoded as a document whose names are the indexes.
    Array(&'a [u8]),
    /// Binary data.
    Binary {
        /// The kind of data, such as 4 for a UUID.
        subtype: u8,
        /// The data.
        bytes: &'a [u8],
    },
    /// The 12 bytes of an ObjectId.
    ObjectId(&'a [u8]),
    /// The deprecated DBPointer type.
    Pointer {
        /// The collection of the referenced document.
        collection: Cow<'a, str>,
        /// The ObjectId of the referenced document.
        id: &'a [u8],
    },
    /// A boolean.
    Bool(bool),
    /// Milliseconds since 1970.
    Date(i64),
    /// Null, or the deprecated `undefined`.
    Null,
    /// A regular expression.
    Regex {
        /// The expression.
        pattern: Cow<'a, str>,
        /// Its flags.
        options: Cow<'a, str>,
    },
    /// JavaScript code with variable bindings.
    CodeWithScope {
        /// The source code.
        code: Cow<'a, str>,
        /// The bindings, as an encoded document.
        scope: &'a [u8],
    },
    /// A 32-bit integer.
    Int32(i32),
    /// A 64-bit integer.
    Int64(i64),
    /// A replication timestamp.
    Timestamp {
        /// Seconds since 1970.
        seconds: u32,
        /// The position within that second.
        increment: u32,
    },
    /// An IEEE 754 decimal128 number.
    Decimal([u8; 16]),
    /// Sorts before all other values.
    MinKey,
    /// Sorts after all other values.
    MaxKey,
}

/// The error for bytes that are not a valid BSON document.
#[derive(Debug, PartialEq, Eq)]
pub struct DamagedBson;

type BsonResult<T> = Result<T, DamagedBson>;

/// Returns the elements of a BSON document in order.
///
/// # Errors
/// If the document is malformed.
pub fn elements(document: &[u8]) -> BsonResult<Vec<(Cow<'_, str>, BsonValue<'_>)>> {
    let mut bytes = BsonBytes(document);
    let length = bytes.length()?;
    if length != document.len() || document.last() != Some(&0) {
        return Err(DamagedBson);
    }
    let mut elements = Vec::new();
    loop {
        let kind = bytes.take(1)?[0];
        if kind == 0 {
            return if bytes.0.is_empty() { Ok(elements) } else { Err(DamagedBson) };
        }
        let name = bytes.name()?;
        elements.push((name, bytes.value(kind)?));
    }
}

struct BsonBytes<'a>(&'a [u8]);

impl<'a> BsonBytes<'a> {
    fn take(&mut self, count: usize) -> BsonResult<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(count).ok_or(DamagedBson)?;
        self.0 = rest;
        Ok(taken)
    }

    fn array<const N: usize>(&mut self) -> BsonResult<[u8; N]> {
        self.take(N)?.try_into().map_err(|_| DamagedBson)
    }

    fn length(&mut self) -> BsonResult<usize> {
        usize::try_from(i32::from_le_bytes(self.array()?)).map_err(|_| DamagedBson)
    }

    /// A text that ends with a zero.
    fn name(&mut self) -> BsonResult<Cow<'a, str>> {
        let end = self.0.iter().position(|byte| *byte == 0).ok_or(DamagedBson)?;
        let text = self.take(end)?;
        self.take(1)?;
        Ok(String::from_utf8_lossy(text))
    }

    /// A text behind its length. Older drivers let other bytes than UTF-8 through.
    fn text(&mut self) -> BsonResult<Cow<'a, str>> {
        let length = self.length()?;
        match self.take(length)?.split_last() {
            Some((0, text)) => Ok(String::from_utf8_lossy(text)),
            _ => Err(DamagedBson),
        }
    }

    fn document(&mut self) -> BsonResult<&'a [u8]> {
        let length = BsonBytes(self.0).length()?;
        if length < DOCUMENT_BYTES_MIN {
            return Err(DamagedBson);
        }
        self.take(length)
    }

    fn value(&mut self, kind: u8) -> BsonResult<BsonValue<'a>> {
        Ok(match kind {
            0x01 => BsonValue::Double(f64::from_le_bytes(self.array()?)),
            // Text, code and symbols.
            0x02 | 0x0d | 0x0e => BsonValue::Text(self.text()?),
            0x03 => BsonValue::Document(self.document()?),
            0x04 => BsonValue::Array(self.document()?),
            0x05 => {
                let length = self.length()?;
                let subtype = self.take(1)?[0];
                let bytes = self.take(length)?;
                // An old form, with a length of its own.
                let bytes = if subtype == 2 { bytes.get(4..).ok_or(DamagedBson)? } else { bytes };
                BsonValue::Binary { subtype, bytes }
            }
            // `undefined`, and null.
            0x06 | 0x0a => BsonValue::Null,
            0x07 => BsonValue::ObjectId(self.take(12)?),
            0x08 => BsonValue::Bool(self.take(1)?[0] != 0),
            0x09 => BsonValue::Date(i64::from_le_bytes(self.array()?)),
            0x0b => BsonValue::Regex { pattern: self.name()?, options: self.name()? },
            0x0c => BsonValue::Pointer { collection: self.text()?, id: self.take(12)? },
            0x0f => {
                self.length()?;
                BsonValue::CodeWithScope { code: self.text()?, scope: self.document()? }
            }
            0x10 => BsonValue::Int32(i32::from_le_bytes(self.array()?)),
            0x11 => {
                let increment = u32::from_le_bytes(self.array()?);
                BsonValue::Timestamp { seconds: u32::from_le_bytes(self.array()?), increment }
            }
            0x12 => BsonValue::Int64(i64::from_le_bytes(self.array()?)),
            0x13 => BsonValue::Decimal(self.array()?),
            0x7f => BsonValue::MaxKey,
            0xff => BsonValue::MinKey,
            _ => return Err(DamagedBson),
        })
    }
}
