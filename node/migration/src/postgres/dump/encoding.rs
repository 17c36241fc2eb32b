//! Dumps in other encodings than UTF-8.

use aerodb_file_formats::TextEncoding;

use crate::SourceError;

/// The encoding of a dump, by PostgreSQL's names. `None`: UTF-8.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DumpEncoding(pub(crate) Option<TextEncoding>);

impl DumpEncoding {
    /// The encoding that `SET client_encoding` names.
    pub(crate) fn named(name: &str) -> Result<Self, SourceError> {
        let plain: String = name.chars().filter(char::is_ascii_alphanumeric).collect();
        let plain = plain.to_ascii_uppercase();
        let label = match &plain[..] {
            // SQL_ASCII says nothing about the bytes: nearly always they are UTF-8, and if not, the
            // row that is none is an error.
            "UTF8" | "UNICODE" | "SQLASCII" => return Ok(Self(None)),
            "LATIN1" | "ISO88591" => "windows-1252",
            "LATIN2" => "iso-8859-2",
            "LATIN3" => "iso-8859-3",
            "LATIN4" => "iso-8859-4",
            "LATIN5" => "windows-1254",
            "LATIN6" => "iso-8859-10",
            "LATIN7" => "iso-8859-13",
            "LATIN8" => "iso-8859-14",
            "LATIN9" => "iso-8859-15",
            "LATIN10" => "iso-8859-16",
            "ISO88595" => "iso-8859-5",
            "ISO88596" => "iso-8859-6",
            "ISO88597" => "iso-8859-7",
            "ISO88598" => "iso-8859-8",
            "KOI8R" | "KOI8" => "koi8-r",
            "KOI8U" => "koi8-u",
            "WIN866" | "ALT" => "ibm866",
            "WIN874" => "windows-874",
            "WIN1250" => "windows-1250",
            "WIN1251" | "WIN" => "windows-1251",
            "WIN1252" => "windows-1252",
            "WIN1253" => "windows-1253",
            "WIN1254" => "windows-1254",
            "WIN1255" => "windows-1255",
            "WIN1256" => "windows-1256",
            "WIN1257" => "windows-1257",
            "WIN1258" => "windows-1258",
            "SJIS" | "SHIFTJIS" | "MSKANJI" | "WIN932" => "shift_jis",
            "EUCJP" => "euc-jp",
            "EUCKR" | "UHC" | "WIN949" => "euc-kr",
            "EUCCN" | "GBK" | "WIN936" => "gbk",
            "GB18030" => "gb18030",
            "BIG5" | "WIN950" => "big5",
            _ => {
                return Err(SourceError::new(format!("unsupported dump encoding {name}"))
                    .advise("dump the database again with `pg_dump --encoding=UTF8`"));
            }
        };
        Ok(Self(TextEncoding::by_name(label)))
    }
}
