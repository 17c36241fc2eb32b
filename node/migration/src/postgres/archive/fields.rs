//! Numbers and texts as archives write them.

use std::io::Read;

use crate::SourceError;

/// The longest text: a definition of a function or view.
const TEXT_BYTES_MAX: u64 = 64 << 20;

/// Reads the fields of an archive, and knows how far it is.
pub(crate) struct FieldReader<R> {
    pub(crate) input: R,
    /// Bytes from the beginning.
    pub(crate) position: u64,
    /// Bytes of a number.
    pub(crate) integer_bytes: u8,
}

impl<R: Read> FieldReader<R> {
    pub(crate) fn new(input: R, position: u64, integer_bytes: u8) -> Self {
        Self { input, position, integer_bytes }
    }

    pub(crate) fn bytes<const N: usize>(&mut self) -> Result<[u8; N], SourceError> {
        let mut bytes = [0; N];
        self.input.read_exact(&mut bytes).map_err(truncated)?;
        self.position += N as u64;
        Ok(bytes)
    }

    pub(crate) fn byte(&mut self) -> Result<u8, SourceError> {
        Ok(self.bytes::<1>()?[0])
    }

    /// A number: its sign, and then its bytes from the lowest on.
    pub(crate) fn integer(&mut self) -> Result<i64, SourceError> {
        let is_negative = match self.byte()? {
            0 => false,
            1 => true,
            _ => return Err(damaged("a number has an invalid sign byte")),
        };
        let mut value = 0_i64;
        for place in 0..self.integer_bytes {
            let byte = i64::from(self.byte()?);
            if byte != 0 && place > 6 {
                return Err(damaged("a number is too large"));
            }
            value |= byte.checked_shl(8 * u32::from(place)).unwrap_or(0);
        }
        Ok(if is_negative { -value } else { value })
    }

    /// A text with its length; `None` for none.
    pub(crate) fn text(&mut self) -> Result<Option<Vec<u8>>, SourceError> {
        let Ok(length) = u64::try_from(self.integer()?) else { return Ok(None) };
        if length > TEXT_BYTES_MAX {
            return Err(damaged("a string exceeds 64 MiB"));
        }
        let mut text = Vec::new();
        self.input.by_ref().take(length).read_to_end(&mut text).map_err(truncated)?;
        self.position += text.len() as u64;
        if (text.len() as u64) < length {
            return Err(truncated("the file ends in the middle of a string"));
        }
        Ok(Some(text))
    }
}

pub(crate) fn damaged(problem: &str) -> SourceError {
    SourceError::new(format!("the archive is corrupt: {problem}")).advise(
        "copy the archive again and compare its checksum with the original, or create a new \
             dump",
    )
}

/// The archive has an end where more should follow.
pub(crate) fn truncated(error: impl std::fmt::Display) -> SourceError {
    SourceError::new(format!("the archive is truncated: {error}")).advise(
        "copy the archive again and compare its size with the original, or create a new \
             dump",
    )
}
