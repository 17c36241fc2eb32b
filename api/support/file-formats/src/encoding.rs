//! The text of a file as UTF-8, whatever encoding it is in. A byte-order mark is not part of the
//! text.

use std::io::{self, Read, Seek, SeekFrom};

use encoding_rs::{DecoderResult, UTF_8, UTF_16BE, UTF_16LE};

/// How many bytes at the start of a file tell its encoding.
const MARK_BYTES: usize = 4;
/// Bytes that are decoded at once.
const PIECE_BYTES: usize = 1 << 16;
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

/// An encoding of text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TextEncoding(&'static encoding_rs::Encoding);

impl TextEncoding {
    /// The encoding that a name stands for, such as `utf-16`, `windows-1252` or `latin1`.
    #[must_use]
    pub fn by_name(name: &str) -> Option<Self> {
        // Python's and Windows' names that the standard list lacks.
        let name = match name.trim().to_ascii_lowercase().as_str() {
            "ansi" | "cp-1252" => "windows-1252".to_owned(),
            "mac-roman" | "macroman" => "macintosh".to_owned(),
            "utf-8-sig" | "utf8-bom" => "utf-8".to_owned(),
            other => other.replace('_', "-"),
        };
        let known = encoding_rs::Encoding::for_label_no_replacement(name.as_bytes());
        known
            .or_else(|| {
                encoding_rs::Encoding::for_label_no_replacement(
                    name.replace("cp", "windows-").as_bytes(),
                )
            })
            .map(Self)
    }

    /// Its standard name.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.0.name()
    }
}

/// The text of a file.
pub struct Utf8Reader<R> {
    input: io::Chain<io::Cursor<Vec<u8>>, R>,
    /// Nothing for UTF-8, which passes as it is.
    decoder: Option<TextDecoder>,
}

struct TextDecoder {
    decoder: encoding_rs::Decoder,
    /// Bytes of the file that are still to be decoded.
    pending: Vec<u8>,
    /// Decoded text of which `given` bytes were handed out.
    text: Vec<u8>,
    given: usize,
    ended: bool,
}

impl<R: Read> Utf8Reader<R> {
    /// The text of an input that begins at the start of its file. Without an encoding, the first
    /// bytes tell it.
    ///
    /// # Errors
    /// When the input cannot be read, or is no text.
    pub fn new(mut input: R, asked: Option<TextEncoding>) -> io::Result<Self> {
        let (encoding, head) = begin(&mut input, asked)?;
        let decoder = (encoding != UTF_8).then(|| TextDecoder {
            decoder: encoding.new_decoder_without_bom_handling(),
            pending: Vec::new(),
            text: Vec::new(),
            given: 0,
            ended: false,
        });
        Ok(Self { input: io::Cursor::new(head).chain(input), decoder })
    }
}

impl<R: Read + Seek> Utf8Reader<R> {
    /// The text of a file from a place in it on.
    ///
    /// # Errors
    /// When the file cannot be read, or is no text.
    pub fn at(mut input: R, asked: Option<TextEncoding>, offset: u64) -> io::Result<Self> {
        input.rewind()?;
        let mut text = Self::new(input, asked)?;
        if text.decoder.is_some() {
            io::copy(&mut text.by_ref().take(offset), &mut io::sink())?;
        } else {
            let (head, mut file) = text.input.into_inner();
            let mark = file.stream_position()? - head.get_ref().len() as u64;
            file.seek(SeekFrom::Start(mark + offset))?;
            text.input = io::Cursor::new(Vec::new()).chain(file);
        }
        Ok(text)
    }
}

impl<R: Read> Read for Utf8Reader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match &mut self.decoder {
            None => self.input.read(buffer),
            Some(decoder) => decoder.read(&mut self.input, buffer),
        }
    }
}

impl TextDecoder {
    fn read(&mut self, input: &mut impl Read, buffer: &mut [u8]) -> io::Result<usize> {
        while self.given == self.text.len() && !self.ended {
            self.fill(input)?;
        }
        let read = (&self.text[self.given..]).read(buffer)?;
        self.given += read;
        Ok(read)
    }

    /// Decodes the next piece of the file.
    fn fill(&mut self, input: &mut impl Read) -> io::Result<()> {
        let begun = self.pending.len();
        self.pending.resize(PIECE_BYTES, 0);
        let read = input.read(&mut self.pending[begun..])?;
        self.pending.truncate(begun + read);
        let last = read == 0;
        // Each byte becomes at most three.
        self.text.resize(3 * PIECE_BYTES + 16, 0);
        let (result, taken, written) =
            self.decoder.decode_to_utf8_without_replacement(&self.pending, &mut self.text, last);
        self.text.truncate(written);
        self.given = 0;
        self.pending.drain(..taken);
        match result {
            DecoderResult::Malformed(..) => {
                let name = self.decoder.encoding().name();
                Err(io::Error::other(format!(
                    "the file is not valid {name}: specify the correct encoding with \
                     --encoding"
                )))
            }
            DecoderResult::InputEmpty => {
                self.ended = last;
                Ok(())
            }
            DecoderResult::OutputFull => Ok(()),
        }
    }
}

/// Reads the first bytes. Returns the encoding, and those bytes that belong to the text.
fn begin(
    input: &mut impl Read,
    asked: Option<TextEncoding>,
) -> io::Result<(&'static encoding_rs::Encoding, Vec<u8>)> {
    let mut head = Vec::new();
    input.take(MARK_BYTES as u64).read_to_end(&mut head)?;
    if let Some((_, why)) = OTHER_KINDS.iter().find(|(mark, _)| head.starts_with(mark)) {
        return Err(io::Error::other(*why));
    }
    if matches!(*head, [0xff, 0xfe, 0, 0] | [0, 0, 0xfe, 0xff]) {
        return Err(io::Error::other("the file is UTF-32: save it as UTF-8"));
    }
    if let Some((marked, bytes)) = encoding_rs::Encoding::for_bom(&head) {
        head.drain(..bytes);
        return Ok((marked, head));
    }
    let found = match (asked, &*head) {
        (Some(TextEncoding(asked)), _) => asked,
        // The first two characters of a table and of JSON are of ASCII, or at least of Latin-1.
        (None, [1..=255, 0, 1..=255, 0]) => UTF_16LE,
        (None, [0, 1..=255, 0, 1..=255]) => UTF_16BE,
        _ => UTF_8,
    };
    Ok((found, head))
}

/// Why bytes are no text, with what they would be in the most frequent of the old encodings.
pub(super) fn not_utf8(bytes: &[u8]) -> String {
    let bad = std::str::from_utf8(bytes).map_or_else(|error| error.valid_up_to(), |_| 0);
    // A few characters around it are enough to recognize a word.
    let begin = bytes[..bad]
        .iter()
        .rposition(|byte| !byte.is_ascii_alphanumeric())
        .map_or(0, |place| place + 1);
    let word = &bytes[begin.max(bad.saturating_sub(16))..];
    let end = word
        .iter()
        .position(|byte| byte.is_ascii() && !byte.is_ascii_alphanumeric())
        .unwrap_or(word.len());
    let (word, ..) = encoding_rs::WINDOWS_1252.decode(&word[..end.min(32)]);
    format!("not UTF-8: use --encoding; as windows-1252 (Western Europe) it reads '{word}'")
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use super::*;

    fn check(bytes: &[u8], asked: Option<&str>) -> Result<String, String> {
        let asked = asked.map(|name| TextEncoding::by_name(name).unwrap());
        let mut text = String::new();
        Utf8Reader::new(bytes, asked)
            .and_then(|mut input| input.read_to_string(&mut text))
            .map_err(|error| error.to_string())?;
        // From behind any character the rest is the same.
        for (offset, _) in text.char_indices() {
            let mut rest = String::new();
            Utf8Reader::at(Cursor::new(bytes), asked, offset as u64)
                .unwrap()
                .read_to_string(&mut rest)
                .unwrap();
            assert_eq!(rest, text[offset..]);
        }
        Ok(text)
    }

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn encoding_is_detected_by_mark_or_first_characters() {
        let text = "id,name\n1,Åse 漢字 🦀\n";
        for marked in [text.to_owned(), format!("\u{feff}{text}")] {
            assert_eq!(check(marked.as_bytes(), None).unwrap(), text);
            assert_eq!(check(&utf16(&marked, u16::to_le_bytes), None).unwrap(), text);
            assert_eq!(check(&utf16(&marked, u16::to_be_bytes), None).unwrap(), text);
        }
        assert_eq!(check(b"", None).unwrap(), "");
        assert_eq!(check(b"a", None).unwrap(), "a");
    }

    #[test]
    fn encoding_option_selects_other_encodings() {
        for name in ["windows-1252", "latin1", "cp1252", "ISO-8859-1", "ansi"] {
            assert_eq!(check(b"\xc5se \x80", Some(name)).unwrap(), "Åse €", "{name}");
        }
        assert_eq!(check(b"\x93\xfa\x96\x7b", Some("shift_jis")).unwrap(), "日本");
        assert_eq!(
            check("\u{feff}Å".as_bytes(), Some("latin1")).unwrap(),
            "Å",
            "a mark is surer than an option"
        );
        assert!(check(b"a\xff\xff", Some("gbk")).unwrap_err().contains("--encoding"));
        assert!(TextEncoding::by_name("klingon").is_none());
        assert!(not_utf8(b"1,\xc5se,2").contains("'Åse'"), "{}", not_utf8(b"1,\xc5se,2"));
    }

    #[test]
    fn encoding_errors_name_compressed_and_binary_files() {
        assert!(check(b"\x1f\x8b\x08\x00", None).unwrap_err().contains("gzip"));
        assert!(check(b"PK\x03\x04....", None).unwrap_err().contains("Excel"));
        assert!(check(b"\xff\xfe\0\0a\0\0\0", None).unwrap_err().contains("UTF-32"));
    }
}
