//! Turns the bytes of a file into text. A byte order mark decides the encoding. Without one, it is
//! the encoding that the user names, or UTF-8. Nothing is guessed, and no byte is replaced.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, Read};
use std::path::Path;

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};

/// The size of the buffers for bytes and for decoded text.
const BUFFER_BYTES: usize = 1 << 16;
/// Files of other kinds by their first bytes, and what to do with them.
const OTHER_KINDS: [(&[u8], &str); 6] = [
    (
        b"\x1f\x8b",
        "the file is compressed with gzip: decompress it first, for example with `zcat \
         FILE | aerodb import -`",
    ),
    (
        b"\x28\xb5\x2f\xfd",
        "the file is compressed with zstd: decompress it first, for example with \
         `zstdcat FILE | aerodb import -`",
    ),
    (b"BZh", "the file is compressed with bzip2: decompress it first"),
    (b"\xfd7zX", "the file is compressed with xz: decompress it first"),
    (
        b"PK\x03\x04",
        "the file is a ZIP archive or an Excel workbook: extract it, or save the sheet as CSV",
    ),
    (b"\xd0\xcf\x11\xe0", "the file is an Excel workbook: save the sheet as CSV"),
];
const NUL_CAUSE: &str =
    "contains NUL bytes, so the file is binary, UTF-32, or UTF-16 without a byte order mark";
const CONVERT_REMEDY: &str = "save the file as UTF-8";
const IMPORT_REMEDY: &str = "save the file as UTF-8, or name its encoding with --encoding, such \
                             as windows-1252 or utf-16le";

/// An encoding of text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TextEncoding(&'static Encoding);

impl TextEncoding {
    /// The encoding with this label in the WHATWG Encoding Standard, such as `windows-1252`.
    #[must_use]
    pub fn by_name(name: &str) -> Option<Self> {
        Encoding::for_label_no_replacement(name.as_bytes()).map(Self)
    }

    /// The encoding whose byte order mark starts `bytes`.
    #[must_use]
    pub fn by_mark(bytes: &[u8]) -> Option<Self> {
        Encoding::for_bom(bytes).map(|(encoding, _)| Self(encoding))
    }

    /// Its standard name.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.0.name()
    }
}

/// Reads a whole file that is UTF-8 or has a byte order mark.
///
/// # Errors
/// When the file cannot be read or decoded.
pub fn read_text(path: &Path) -> io::Result<String> {
    io::read_to_string(Utf8Reader::new(File::open(path)?, None))
}

/// The text of source code or JSON that is used without conversion, and so must be UTF-8.
///
/// # Errors
/// When it has another encoding. The error names the cause.
pub fn require_utf8(bytes: &[u8]) -> io::Result<&str> {
    if let Some(marked) = TextEncoding::by_mark(bytes).filter(|marked| marked.0 != UTF_8) {
        let name = marked.name();
        let message = format!("the file starts with a {name} byte order mark: {CONVERT_REMEDY}");
        return Err(io::Error::new(io::ErrorKind::InvalidData, message));
    }
    let mut text = Utf8Reader::new(bytes, None);
    // The first character is ASCII, which has a NUL byte in UTF-16. A later NUL can be data.
    if matches!(bytes, [0, ..] | [_, 0, ..]) {
        return Err(text.refuse(NUL_CAUSE));
    }
    std::str::from_utf8(bytes).map_err(|error| {
        // The decoder finds the line.
        io::copy(&mut text, &mut io::sink()).err().unwrap_or_else(|| io::Error::other(error))
    })
}

/// The text of a file, as valid UTF-8. All text before an invalid byte is returned, and the next
/// read fails with its line.
pub struct Utf8Reader<R> {
    input: BufReader<R>,
    decoder: Decoder,
    /// Decoded text that is being returned.
    text: Cursor<Vec<u8>>,
    /// The line on which `text` ends.
    line: u64,
    progress: DecodingProgress,
    /// What the user can do about bytes that do not decode.
    remedy: &'static str,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum DecodingProgress {
    Reading,
    Ended,
    Malformed,
    /// UTF-16 without a byte order mark can be valid UTF-8 in which every other byte is NUL.
    NulInFirstLine,
}

impl<R: Read> Utf8Reader<R> {
    /// The text of `input`, which is at the start of its file.
    pub fn new(input: R, encoding: Option<TextEncoding>) -> Self {
        Self {
            input: BufReader::with_capacity(BUFFER_BYTES, input),
            decoder: encoding.map_or(UTF_8, |named| named.0).new_decoder(),
            text: Cursor::default(),
            line: 1,
            progress: DecodingProgress::Reading,
            remedy: CONVERT_REMEDY,
        }
    }

    /// The text of a file to import, without its first `offset` bytes.
    ///
    /// # Errors
    /// When the file cannot be read, or is not text.
    pub fn for_import(input: R, encoding: Option<TextEncoding>, offset: u64) -> io::Result<Self> {
        let mut text = Self { remedy: IMPORT_REMEDY, ..Self::new(input, encoding) };
        let start = text.input.fill_buf()?;
        if let Some((_, why)) = OTHER_KINDS.iter().find(|(mark, _)| start.starts_with(mark)) {
            return Err(io::Error::other(*why));
        }
        text.start_at(offset)
    }

    /// Skips the first `offset` bytes of the text.
    ///
    /// # Errors
    /// When they cannot be read or decoded.
    pub fn start_at(mut self, offset: u64) -> io::Result<Self> {
        io::copy(&mut self.by_ref().take(offset), &mut io::sink())?;
        Ok(self)
    }

    fn decode_next(&mut self) -> io::Result<()> {
        let bytes = self.input.fill_buf()?;
        let is_last = bytes.is_empty();
        let mut text = std::mem::take(&mut self.text).into_inner();
        text.resize(BUFFER_BYTES, 0);
        let (result, read, written) =
            self.decoder.decode_to_utf8_without_replacement(bytes, &mut text, is_last);
        self.input.consume(read);
        text.truncate(written);
        if self.line == 1 && text.iter().find(|byte| matches!(byte, 0 | b'\r' | b'\n')) == Some(&0)
        {
            self.progress = DecodingProgress::NulInFirstLine;
            return Ok(());
        }
        self.line += text.iter().filter(|byte| **byte == b'\n').count() as u64;
        self.text = Cursor::new(text);
        self.progress = match result {
            DecoderResult::Malformed(..) => DecodingProgress::Malformed,
            DecoderResult::InputEmpty if is_last => DecodingProgress::Ended,
            DecoderResult::InputEmpty | DecoderResult::OutputFull => DecodingProgress::Reading,
        };
        Ok(())
    }

    fn refuse(&self, cause: &str) -> io::Error {
        let message = format!("line {} {cause}: {}", self.line, self.remedy);
        io::Error::new(io::ErrorKind::InvalidData, message)
    }
}

impl<R: Read> Read for Utf8Reader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.text.fill_buf()?.is_empty() {
            match self.progress {
                DecodingProgress::Reading => self.decode_next()?,
                DecodingProgress::Ended => break,
                DecodingProgress::Malformed => {
                    let name = self.decoder.encoding().name();
                    return Err(self.refuse(&format!("is not valid {name}")));
                }
                DecodingProgress::NulInFirstLine => return Err(self.refuse(NUL_CAUSE)),
            }
        }
        self.text.read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(bytes: &[u8], named: Option<&str>) -> Result<String, String> {
        let encoding = named.map(|name| TextEncoding::by_name(name).unwrap());
        let read_from = |offset: usize| {
            let input = Utf8Reader::for_import(bytes, encoding, offset as u64);
            input.and_then(io::read_to_string).map_err(|error| error.to_string())
        };
        let text = read_from(0)?;
        for (offset, _) in text.char_indices().take(100) {
            assert_eq!(read_from(offset)?, text[offset..]);
        }
        Ok(text)
    }

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn a_byte_order_mark_decides_the_encoding() {
        let text = "id,name\n1,Åse 漢字 🦀\n";
        let marked = format!("\u{feff}{text}");
        for named in [None, Some("latin1")] {
            assert_eq!(check(marked.as_bytes(), named).unwrap(), text);
            assert_eq!(check(&utf16(&marked, u16::to_le_bytes), named).unwrap(), text);
            assert_eq!(check(&utf16(&marked, u16::to_be_bytes), named).unwrap(), text);
        }
        assert_eq!(check(b"", None).unwrap(), "");
    }

    #[test]
    fn a_named_encoding_applies_without_a_mark() {
        for name in ["windows-1252", "latin1", "cp1252", "ISO-8859-1"] {
            assert_eq!(check(b"\xc5se \x80", Some(name)).unwrap(), "Åse €", "{name}");
        }
        assert_eq!(check(b"\x93\xfa\x96\x7b", Some("shift_jis")).unwrap(), "日本");
        assert_eq!(check(&utf16("Åse", u16::to_be_bytes), Some("utf-16be")).unwrap(), "Åse");
        assert!(TextEncoding::by_name("klingon").is_none());
    }

    #[test]
    fn text_that_does_not_decode_is_refused_with_its_line() {
        let long = "漢字\n".repeat(BUFFER_BYTES);
        assert_eq!(check(long.as_bytes(), None).unwrap(), long);
        for (bytes, named, cause) in [
            (b"a\n\xc5se\n".to_vec(), None, "line 2 is not valid UTF-8"),
            (b"a\nb\xc3".to_vec(), None, "line 2 is not valid UTF-8"),
            ([long.as_bytes(), b"\xff"].concat(), None, "line 65537 is not valid UTF-8"),
            (b"a\xff\xff".to_vec(), Some("gbk"), "line 1 is not valid GBK"),
            (utf16("id\n1", u16::to_le_bytes), None, "line 1 contains NUL bytes"),
            (utf16("id\n1", u16::to_be_bytes), None, "line 1 contains NUL bytes"),
            (b"\xff\xfe\0\0a\0\0\0".to_vec(), None, "line 1 contains NUL bytes"),
        ] {
            let error = check(&bytes, named).unwrap_err();
            assert!(error.starts_with(cause) && error.contains("--encoding"), "{error}");
        }
        assert_eq!(check(b"a\n\0\n", None).unwrap(), "a\n\0\n");
    }

    #[test]
    fn text_that_must_be_utf8_names_its_other_encoding() {
        for text in ["", "a", "\u{feff}'Åse'", "f('\0')"] {
            assert_eq!(require_utf8(text.as_bytes()).unwrap(), text);
        }
        for (bytes, cause) in [
            (utf16("\u{feff}f()", u16::to_le_bytes), "UTF-16LE byte order mark"),
            (utf16("\u{feff}f()", u16::to_be_bytes), "UTF-16BE byte order mark"),
            (utf16("\nf()", u16::to_le_bytes), "line 1 contains NUL bytes"),
            (utf16("f('Å')", u16::to_be_bytes), "line 1 contains NUL bytes"),
            (b"a\n\xc5se".to_vec(), "line 2 is not valid UTF-8"),
        ] {
            let error = require_utf8(&bytes).unwrap_err().to_string();
            assert!(error.contains(cause) && error.ends_with(CONVERT_REMEDY), "{error}");
        }
    }

    #[test]
    fn encoding_errors_name_compressed_and_binary_files() {
        assert!(check(b"\x1f\x8b\x08\x00", None).unwrap_err().contains("gzip"));
        assert!(check(b"PK\x03\x04....", None).unwrap_err().contains("Excel"));
    }
}
