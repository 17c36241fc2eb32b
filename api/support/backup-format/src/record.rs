//! Records: what the file consists of, and how they are framed.

use std::io::{self, Read};

use aerodb_proto as proto;
use prost::Message;

use crate::error::{Error, Result};

/// First bytes of a backup; the last byte is the version of the format.
pub(crate) const MAGIC: &[u8; 8] = b"AEROBAK\x01";

/// Bytes of content in one record, at most.
pub(crate) const CONTENT_BYTES_MAX: usize = 256 << 10;
/// Bytes of any record, at most. A longer one is damage, and is not read into memory.
const BODY_BYTES_MAX: usize = 4 << 20;
/// Entries of one `Directory`.
pub(crate) const DIRECTORY_ENTRIES_MAX: usize = 4_096;

const HEAD_BYTES: usize = 9;
/// The last record: its head and an offset.
pub(crate) const END_BYTES: u64 = HEAD_BYTES as u64 + 8;

/// A record of a backup.
#[derive(Clone, Debug, PartialEq)]
pub enum ArchiveRecord {
    /// The first one.
    Header(proto::BackupHeader),
    /// Begins a part.
    Part(proto::BackupPart),
    /// Bytes of the part that was begun last.
    Content(Vec<u8>),
    /// Ends a part.
    PartEnd(proto::BackupPartEnd),
    /// Where parts are.
    Directory(proto::BackupDirectory),
    /// The last but one.
    Summary(proto::BackupSummary),
    /// The last one: the offset of the summary.
    End(u64),
    /// The node is at work, and has nothing to send yet. Only in streams, never in files.
    Wait,
    /// The node gave up, and why. Only in streams.
    Stopped(String),
}

impl ArchiveRecord {
    fn kind(&self) -> u8 {
        match self {
            Self::Header(_) => 1,
            Self::Part(_) => 2,
            Self::Content(_) => 3,
            Self::PartEnd(_) => 4,
            Self::Directory(_) => 5,
            Self::Summary(_) => 6,
            Self::End(_) => 7,
            Self::Wait => 8,
            Self::Stopped(_) => 9,
        }
    }

    fn body(self) -> Vec<u8> {
        match self {
            Self::Header(message) => message.encode_to_vec(),
            Self::Part(message) => message.encode_to_vec(),
            Self::Content(bytes) => bytes,
            Self::PartEnd(message) => message.encode_to_vec(),
            Self::Directory(message) => message.encode_to_vec(),
            Self::Summary(message) => message.encode_to_vec(),
            Self::End(offset) => offset.to_le_bytes().to_vec(),
            Self::Wait => Vec::new(),
            Self::Stopped(why) => why.into_bytes(),
        }
    }

    /// The record's head and body, to be written one after the other.
    pub(crate) fn encode(self) -> ([u8; HEAD_BYTES], Vec<u8>) {
        let kind = self.kind();
        let body = self.body();
        let mut head = [0; HEAD_BYTES];
        head[0] = kind;
        head[1..5].copy_from_slice(&(body.len() as u32).to_le_bytes());
        let crc = checksum(&head, &body);
        head[5..].copy_from_slice(&crc.to_le_bytes());
        (head, body)
    }

    /// Reads the next record, and says how many bytes it takes; `place` says where in the file that
    /// is.
    pub(crate) fn read(input: &mut impl Read, place: &dyn Fn() -> String) -> Result<(Self, u64)> {
        let mut head = [0; HEAD_BYTES];
        fill(input, &mut head, place)?;
        let (length, crc) = (word(&head[1..5]), word(&head[5..]));
        let damaged = |what: &str| Error::Damaged { place: place(), what: what.to_owned() };
        if length as usize > BODY_BYTES_MAX {
            return Err(damaged("invalid record length"));
        }
        let mut body = vec![0; length as usize];
        fill(input, &mut body, place)?;
        if checksum(&head, &body) != crc {
            return Err(damaged("checksum mismatch"));
        }
        let bytes = HEAD_BYTES as u64 + u64::from(length);
        Ok((Self::decode(head[0], body, place)?, bytes))
    }

    fn decode(kind: u8, body: Vec<u8>, place: &dyn Fn() -> String) -> Result<Self> {
        let wrong = |what: String| Error::Damaged { place: place(), what };
        let malformed = |error: prost::DecodeError| wrong(format!("malformed record ({error})"));
        Ok(match kind {
            1 => Self::Header(Message::decode(&*body).map_err(malformed)?),
            2 => Self::Part(Message::decode(&*body).map_err(malformed)?),
            3 => Self::Content(body),
            4 => Self::PartEnd(Message::decode(&*body).map_err(malformed)?),
            5 => Self::Directory(Message::decode(&*body).map_err(malformed)?),
            6 => Self::Summary(Message::decode(&*body).map_err(malformed)?),
            7 => Self::End(u64::from_le_bytes(
                body.try_into().map_err(|_| wrong("malformed end record".to_owned()))?,
            )),
            8 => Self::Wait,
            9 => Self::Stopped(String::from_utf8_lossy(&body).into_owned()),
            // Its checksum holds: it is meant.
            other => {
                return Err(Error::Newer(format!("unknown record kind {other}")));
            }
        })
    }
}

fn word(bytes: &[u8]) -> u32 {
    bytes.iter().rev().fold(0, |word, &byte| word << 8 | u32::from(byte))
}

/// The checksum of a record: over its kind, its length and its body.
fn checksum(head: &[u8; HEAD_BYTES], body: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&head[..5]), body)
}

fn fill(input: &mut impl Read, buffer: &mut [u8], place: &dyn Fn() -> String) -> Result<()> {
    input.read_exact(buffer).map_err(|error| match error.kind() {
        io::ErrorKind::UnexpectedEof => Error::CutShort { place: place() },
        _ => Error::unwrapped(error, Error::Read),
    })
}
