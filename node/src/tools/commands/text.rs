//! A text that a command takes as a whole: a file, or `-` for standard input.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use aerodb_file_formats::Utf8Reader;

use crate::shared::exit::UserError;
use crate::shared::units;

/// The longest text that is taken. A node takes less.
pub(super) const BYTES_MAX: u64 = 64 << 20;

/// Name of the file in messages.
pub(super) fn name_of(file: &Path) -> String {
    if file == Path::new("-") { "standard input".to_owned() } else { file.display().to_string() }
}

/// Reads `file`, or standard input for `-`.
pub(super) fn read(file: &Path) -> Result<String, UserError> {
    let text = if file == Path::new("-") {
        decode(io::stdin().lock())
    } else {
        File::open(file).and_then(decode)
    };
    text.map_err(|error| {
        UserError::usage(format!("cannot read {}", name_of(file))).why(error.to_string())
    })
}

/// Decodes all of `input`, which is UTF-8 or has a byte order mark.
pub(super) fn decode(input: impl Read) -> io::Result<String> {
    let mut bytes = Vec::new();
    Utf8Reader::new(input, None).take(BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > BYTES_MAX {
        let limit = units::bytes(BYTES_MAX);
        return Err(io::Error::other(format!("it exceeds the size limit of {limit}")));
    }
    String::from_utf8(bytes).map_err(io::Error::other)
}
