//! Reads a script so that its encoding and line endings do not affect the result.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use aerodb_file_formats::Utf8Reader;

use crate::shared::exit::UserError;
use crate::shared::units;
use crate::tools::commands::text::{BYTES_MAX, name_of};

/// Reads `file`, or standard input for `-`.
pub(crate) fn read_script(file: &Path) -> Result<String, UserError> {
    let script = if file == Path::new("-") {
        decode_script(io::stdin().lock())
    } else {
        File::open(file).and_then(decode_script)
    };
    script.map_err(|error| {
        UserError::usage(format!("cannot read {}", name_of(file))).why(error.to_string())
    })
}

fn decode_script(input: impl Read) -> io::Result<String> {
    let mut bytes = Vec::new();
    Utf8Reader::new(input, None)?.take(BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > BYTES_MAX {
        let limit = units::bytes(BYTES_MAX);
        return Err(io::Error::other(format!("it exceeds the size limit of {limit}")));
    }
    if bytes.contains(&0) {
        return Err(io::Error::other(
            "it contains NUL bytes, so it is binary or UTF-16 without a byte order mark; save it \
             as UTF-8",
        ));
    }
    let script = std::str::from_utf8(&bytes).map_err(|error| {
        let line = bytes[..error.valid_up_to()].split(|byte| *byte == b'\n').count();
        io::Error::other(format!("line {line} is not valid UTF-8; save the file as UTF-8"))
    })?;
    Ok(script.replace("\r\n", "\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SCRIPT: &str = "select 'Å\nb';\n";

    #[test]
    fn encodings_and_line_endings_give_the_same_script() {
        let windows = format!("\u{feff}{}", SCRIPT.replace('\n', "\r\n"));
        let utf16 = |order: fn(u16) -> [u8; 2]| windows.encode_utf16().flat_map(order).collect();
        let files: [Vec<u8>; 4] = [
            SCRIPT.into(),
            windows.clone().into(),
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
        ];
        for file in files {
            assert_eq!(decode_script(&file[..]).unwrap(), SCRIPT);
        }
    }

    #[test]
    fn other_encodings_are_refused_with_the_cause() {
        let error = decode_script(&b"select 1;\nselect '\xc5';"[..]).unwrap_err();
        assert!(error.to_string().contains("line 2 is not valid UTF-8"), "{error}");
        let error = decode_script(&b"select \0;"[..]).unwrap_err();
        assert!(error.to_string().contains("UTF-16"), "{error}");
    }
}
