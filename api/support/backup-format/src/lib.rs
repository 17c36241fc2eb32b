//! The backup file format. A file is a stream of records that is written and read sequentially, in
//! bounded memory:
//!
//! ```text
//! "AEROBAK" version:u8
//! record*             kind:u8 length:u32 crc32c:u32 body
//!                     (little-endian; the CRC covers kind, length and body)
//!
//! Header              identifies the backed-up state (BackupHeader)
//! ( Part              one file of the state (BackupPart)
//!   Content*          the file's bytes, compressed and then encrypted
//!   PartEnd )*        the file's hash
//! Directory*          the offset of each part
//! Summary
//! End                 the offset of Summary; always the last bytes of the file
//! ```
//!
//! Each part is compressed, encrypted and checksummed independently. An interrupted backup can
//! therefore resume after its last complete part, and object stores and incremental backups can
//! store parts individually.
//!
//! In an encrypted backup, the content of each part is a separate age file. The header, names,
//! lengths and checksums are not encrypted, so corruption can be detected without the key.

mod error;
mod keys;
mod reader;
mod record;
#[cfg(test)]
mod tests;
mod writer;

pub use error::{Error, Result};
pub use keys::{BackupRecipients, Identities, new_identity};
pub use reader::ArchiveReader;
pub use record::ArchiveRecord;
pub use writer::{ArchiveWriter, PartWriter};
