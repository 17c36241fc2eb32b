//! The files in a TAR file, as `pg_dump -Ft` writes it.

use std::collections::HashMap;
use std::io::Read;
use std::ops::Range;

use crate::SourceError;
use crate::postgres::archive::fields::{damaged, truncated};
use crate::postgres::dump::InputFile;

/// Headers and contents begin at multiples of this.
const BLOCK_BYTES: u64 = 512;
/// Where a header has its checksum.
const CHECKSUM_FIELD: Range<usize> = 148..156;

/// The position and length of each file, by its name.
pub(crate) fn tar_files(file: &InputFile) -> Result<HashMap<String, (u64, u64)>, SourceError> {
    let (mut files, mut position) = (HashMap::new(), 0);
    loop {
        let mut header = [0_u8; BLOCK_BYTES as usize];
        file.reader_at(position)?.read_exact(&mut header).map_err(truncated)?;
        if header.iter().all(|byte| *byte == 0) {
            // The end marker is two blocks of zeros.
            file.reader_at(position + BLOCK_BYTES)?.read_exact(&mut header).map_err(truncated)?;
            return Ok(files);
        }
        position += BLOCK_BYTES;
        let name = header[..100].split(|byte| *byte == 0).next().unwrap_or_default();
        let name = String::from_utf8_lossy(name).into_owned();
        let bytes = length(&header[124..136])
            .ok_or_else(|| damaged("a TAR header contains an invalid file length"))?;
        files.insert(name, (position, bytes));
        let end = bytes.checked_next_multiple_of(BLOCK_BYTES);
        let end = end.and_then(|bytes| position.checked_add(bytes));
        position = end.ok_or_else(|| damaged("a file length is out of range"))?;
        if !has_valid_checksum(&header) {
            return Err(damaged("the checksum of a TAR header does not match"));
        }
    }
}

/// The checksum is the sum of the header's bytes, with spaces in place of its own field.
fn has_valid_checksum(header: &[u8]) -> bool {
    let bytes = header
        .iter()
        .enumerate()
        .map(|(at, byte)| u64::from(if CHECKSUM_FIELD.contains(&at) { b' ' } else { *byte }));
    length(&header[CHECKSUM_FIELD]) == Some(bytes.sum::<u64>())
}

/// Octal digits, or a binary number for files of more than 8 GiB.
fn length(field: &[u8]) -> Option<u64> {
    if field[0] == 0x80 {
        return Some(u64::from_be_bytes(field[4..].try_into().ok()?));
    }
    let text = std::str::from_utf8(field).ok()?;
    u64::from_str_radix(text.trim_matches([' ', '\0']), 8).ok()
}
