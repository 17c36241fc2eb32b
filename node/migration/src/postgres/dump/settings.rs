//! What a script says about how it is to be read.

use aerodb_file_formats::TextEncoding;

use crate::SourceError;
use crate::postgres::dump::DumpEncoding;

/// Settings of the session that the script is written for, and what comments of `pg_dump` tell.
pub(crate) struct ScriptSettings {
    /// What the file was decoded from.
    encoding: Option<TextEncoding>,
    /// The schema of names that have none.
    pub(crate) default_schema: String,
    /// Backslashes are ordinary characters of a text without `E`.
    pub(crate) standard_strings: bool,
    /// Lines end in CR LF.
    pub(crate) has_crlf: bool,
    /// `pg_dump` has written it, and people have not.
    pub(crate) is_dump: bool,
    /// The line of the first comment of a dump whose last comment was not there yet.
    pub(crate) open_dump: Option<u64>,
    /// The script has pg_dump's closing comment, and no statement after it.
    pub(crate) has_end_marker: bool,
    /// The version of the server.
    pub(crate) server_version: Option<String>,
    /// The line of the first comment of a dump of all databases.
    open_cluster: Option<u64>,
}

impl ScriptSettings {
    pub(crate) fn new(encoding: Option<TextEncoding>) -> Self {
        Self {
            encoding,
            default_schema: "public".to_owned(),
            standard_strings: true,
            has_crlf: false,
            is_dump: false,
            open_dump: None,
            has_end_marker: false,
            server_version: None,
            open_cluster: None,
        }
    }

    /// Whether the file was UTF-16, which `pg_dump` never writes itself.
    pub(crate) fn is_from_utf16(&self) -> bool {
        self.encoding.is_some_and(|encoding| encoding.name().starts_with("UTF-16"))
    }

    pub(crate) fn read_comment(&mut self, comment: &[u8], line: u64) {
        if !comment.starts_with(b"-- ") {
            return;
        }
        let comment = String::from_utf8_lossy(comment);
        match comment.trim_end() {
            "-- PostgreSQL database dump" => {
                self.open_dump = Some(line);
                self.is_dump = true;
            }
            "-- PostgreSQL database dump complete" => {
                self.open_dump = self.open_cluster;
                self.has_end_marker = true;
            }
            "-- PostgreSQL database cluster dump" => {
                self.open_cluster = Some(line);
                self.open_dump = Some(line);
            }
            "-- PostgreSQL database cluster dump complete" => {
                self.open_dump = None;
                self.has_end_marker = true;
            }
            other => {
                if let Some(version) = other.strip_prefix("-- Dumped from database version ") {
                    self.server_version = version.split(' ').next().map(str::to_owned);
                }
            }
        }
    }

    /// Takes over what a `SET` changes.
    pub(crate) fn read_statement(&mut self, statement: &str) -> Result<(), SourceError> {
        let plain = statement.to_ascii_lowercase();
        if plain.starts_with("select pg_catalog.set_config('search_path', ''") {
            "public".clone_into(&mut self.default_schema);
            // `supabase db dump` leaves out the comments of `pg_dump`, and not this.
            self.is_dump = true;
        }
        let Some(setting) = plain.strip_prefix("set ") else { return Ok(()) };
        let setting = setting.strip_prefix("session ").unwrap_or(setting);
        let Some((name, value)) = setting.split_once('=').or_else(|| setting.split_once(" to "))
        else {
            return Ok(());
        };
        let value = value.trim();
        match name.trim() {
            "client_encoding" => {
                let named = DumpEncoding::named(value.trim_matches('\''))?.0;
                let is_decoded = self.encoding == named || self.is_from_utf16();
                if named.is_some() && !is_decoded {
                    return Err(SourceError::new("the encoding changes in the middle of the file")
                        .advise("dump each database separately with `pg_dump --encoding=UTF8`"));
                }
            }
            "standard_conforming_strings" => {
                self.standard_strings = value.trim_matches('\'') != "off"
            }
            "search_path" => {
                // Names in quotes keep their case.
                let first = statement[statement.len() - value.len()..].split(',').next();
                let first = first.unwrap_or_default().trim().trim_matches(['"', '\'']);
                let is_named = !first.is_empty() && first != "$user";
                self.default_schema = if is_named { first } else { "public" }.to_owned();
            }
            _ => {}
        }
        Ok(())
    }
}
