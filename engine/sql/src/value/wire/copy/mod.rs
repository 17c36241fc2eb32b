//! The text, CSV and binary formats of `COPY`, for connections, seed files and dumps.

mod decoder;
mod fields;
mod format;
mod reader;
mod writer;

pub use decoder::CopyDecoder;
pub use fields::unescape;
pub use format::{CopyDirection, CopyFormat};
pub use reader::{CopyReader, CopyRow};

pub use super::packed::copy_batch::CopyBatch;
pub(crate) use super::packed::copy_batch::CopyBatchReader;

/// The start of the binary format. Flags and the length of a header extension follow.
const BINARY_SIGNATURE: &[u8] = b"PGCOPY\n\xff\r\n\0";
/// The field count that ends the binary format.
const BINARY_TRAILER: u16 = u16::MAX;
/// The line that ends the text format.
const END_MARKER: &[u8] = b"\\.";

/// An option of `COPY`. Its name is the one in `WITH (name value, ...)`, even if the statement used
/// the older syntax.
#[derive(Clone, Debug)]
pub struct CopyOption {
    /// Its name.
    pub name: String,
    /// Its value, if it has one, or its list of columns. `*` is an empty list.
    pub values: Vec<String>,
}
