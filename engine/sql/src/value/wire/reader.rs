//! Reads integers and strings from untrusted bytes.

use crate::base::{SqlError, SqlResult, sqlstate};

pub(super) fn report_invalid_format() -> SqlError {
    error!(sqlstate::INVALID_BINARY_REPRESENTATION, "incorrect binary data format")
}

/// Checks that `bytes` are UTF-8 without a null character, which no string can contain.
pub fn decode_utf8(bytes: &[u8]) -> SqlResult<&str> {
    let invalid = match str::from_utf8(bytes) {
        Ok(text) if !bytes.contains(&0) => return Ok(text),
        Ok(_) => 0,
        Err(error) => bytes[error.valid_up_to()],
    };
    bail!(
        sqlstate::CHARACTER_NOT_IN_REPERTOIRE,
        "invalid byte sequence for encoding \"UTF8\": 0x{invalid:02x}"
    )
}

/// The unread part of a message or value. Integers are in network byte order.
#[derive(Clone, Debug)]
pub struct ByteReader<'a>(pub &'a [u8]);

impl<'a> ByteReader<'a> {
    /// Reads `length` bytes.
    pub fn read_bytes(&mut self, length: usize) -> SqlResult<&'a [u8]> {
        let Some((bytes, rest)) = self.0.split_at_checked(length) else {
            bail!(sqlstate::PROTOCOL_VIOLATION, "insufficient data left in message")
        };
        self.0 = rest;
        Ok(bytes)
    }

    /// Reads all remaining bytes.
    pub fn read_rest(&mut self) -> &'a [u8] {
        std::mem::take(&mut self.0)
    }

    /// Reads `N` bytes.
    pub fn read_array<const N: usize>(&mut self) -> SqlResult<[u8; N]> {
        let mut array = [0; N];
        array.copy_from_slice(self.read_bytes(N)?);
        Ok(array)
    }

    /// Reads one byte.
    pub fn read_u8(&mut self) -> SqlResult<u8> {
        self.read_array().map(u8::from_be_bytes)
    }

    /// Reads an unsigned 16-bit integer.
    pub fn read_u16(&mut self) -> SqlResult<u16> {
        self.read_array().map(u16::from_be_bytes)
    }

    /// Reads an unsigned 32-bit integer.
    pub fn read_u32(&mut self) -> SqlResult<u32> {
        self.read_array().map(u32::from_be_bytes)
    }

    /// Reads a signed 32-bit integer.
    pub fn read_i32(&mut self) -> SqlResult<i32> {
        self.read_array().map(i32::from_be_bytes)
    }

    /// Reads a signed 64-bit integer.
    pub fn read_i64(&mut self) -> SqlResult<i64> {
        self.read_array().map(i64::from_be_bytes)
    }

    /// Reads a null-terminated string.
    pub fn read_string(&mut self) -> SqlResult<&'a str> {
        let length = self.0.iter().position(|byte| *byte == 0).unwrap_or(self.0.len());
        decode_utf8(&self.read_bytes(length + 1)?[..length])
    }

    /// Reads a length and that many bytes. The length -1 stands for a null.
    pub fn read_field(&mut self) -> SqlResult<Option<&'a [u8]>> {
        match self.read_u32()? {
            u32::MAX => Ok(None),
            length => self.read_bytes(length as usize).map(Some),
        }
    }
}
