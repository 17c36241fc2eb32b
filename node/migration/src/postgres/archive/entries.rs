//! The table of contents of an archive. Versions 1.12 to 1.16 are those of PostgreSQL 9.0 to 18.

use std::io::Read;

use crate::SourceError;
use crate::postgres::archive::fields::{FieldReader, damaged};

/// The oldest and newest minor versions of format 1 that are read.
const MINOR_VERSIONS: std::ops::RangeInclusive<u8> = 12..=16;
/// Entries of an archive: tables, columns' defaults, functions, rights.
const ENTRIES_MAX: i64 = 10_000_000;

/// How an archive is laid out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ArchiveLayout {
    /// Everything in one file.
    Custom,
    /// A file for each table, in a folder or a TAR file.
    Files,
}

/// How rows within an archive are compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ArchiveCompression {
    None,
    Deflate,
    Lz4,
    Zstd,
}

/// What stands before the entries.
#[derive(Clone, Debug)]
pub(crate) struct ArchiveHeader {
    pub(crate) layout: ArchiveLayout,
    pub(crate) compression: ArchiveCompression,
    /// When it was begun, in the time of the machine that dumped.
    pub(crate) dumped_at: String,
    pub(crate) server_version: String,
    offset_bytes: u8,
    minor_version: u8,
}

/// Something that the archive has: a table's definition, or its rows.
#[derive(Clone, Debug, Default)]
pub(crate) struct ArchiveEntry {
    pub(crate) id: i64,
    /// Its rows are in the archive.
    pub(crate) has_rows: bool,
    /// Such as `TABLE` or `TABLE DATA`.
    pub(crate) kind: String,
    /// The schema, in the archive's encoding.
    pub(crate) schema: Vec<u8>,
    /// The name, in the archive's encoding.
    pub(crate) name: Vec<u8>,
    /// The statements that make it.
    pub(crate) definition: Vec<u8>,
    /// The `COPY` that its rows belong to; empty if they are statements.
    pub(crate) copy: Vec<u8>,
    /// The file with its rows, where it has its own.
    pub(crate) file: String,
}

pub(crate) fn read_header(
    fields: &mut FieldReader<impl Read>,
) -> Result<ArchiveHeader, SourceError> {
    let mark = fields.bytes::<5>()?;
    if &mark != b"PGDMP" {
        return Err(SourceError::new("this file is not a pg_dump archive"));
    }
    let [major, minor, revision] = fields.bytes::<3>()?;
    if major != 1 || !MINOR_VERSIONS.contains(&minor) {
        let problem = format!("unsupported archive format version {major}.{minor}.{revision}");
        return Err(SourceError::new(problem).advise(
            "convert it to SQL with the matching version of pg_restore: `pg_restore -f dump.sql \
             FILE`",
        ));
    }
    let [integer_bytes, offset_bytes, layout] = fields.bytes::<3>()?;
    if !matches!(integer_bytes, 4 | 8) || !matches!(offset_bytes, 4 | 8) {
        return Err(damaged("unsupported integer size"));
    }
    fields.integer_bytes = integer_bytes;
    let layout = match layout {
        1 => ArchiveLayout::Custom,
        3 | 5 => ArchiveLayout::Files,
        _ => return Err(damaged("unknown archive format")),
    };
    let compression = if minor < 15 {
        // The level; -1 is that of zlib's choice.
        if fields.integer()? == 0 { ArchiveCompression::None } else { ArchiveCompression::Deflate }
    } else {
        match fields.byte()? {
            0 => ArchiveCompression::None,
            1 => ArchiveCompression::Deflate,
            2 => ArchiveCompression::Lz4,
            3 => ArchiveCompression::Zstd,
            _ => return Err(damaged("unknown compression method")),
        }
    };
    let mut time = [0; 7];
    for part in &mut time {
        *part = fields.integer()?;
    }
    let [_, minute, hour, day, month, year, _] = time;
    let _database = fields.text()?;
    let server_version = text(fields)?;
    let _dump_version = fields.text()?;
    Ok(ArchiveHeader {
        layout,
        compression,
        dumped_at: format!("{}-{:02}-{day:02} {hour:02}:{minute:02}", year + 1900, month + 1),
        server_version: server_version.split(' ').next().unwrap_or_default().to_owned(),
        offset_bytes,
        minor_version: minor,
    })
}

pub(crate) fn read_entries(
    fields: &mut FieldReader<impl Read>,
    header: &ArchiveHeader,
) -> Result<Vec<ArchiveEntry>, SourceError> {
    let count = fields.integer()?;
    if !(0..=ENTRIES_MAX).contains(&count) {
        return Err(damaged("invalid number of entries"));
    }
    (0..count).map(|_| read_entry(fields, header)).collect()
}

fn read_entry(
    fields: &mut FieldReader<impl Read>,
    header: &ArchiveHeader,
) -> Result<ArchiveEntry, SourceError> {
    let mut entry = ArchiveEntry { id: fields.integer()?, ..ArchiveEntry::default() };
    entry.has_rows = fields.integer()? != 0;
    let _catalog_ids = (fields.text()?, fields.text()?);
    entry.name = fields.text()?.unwrap_or_default();
    entry.kind = text(fields)?;
    let _section = fields.integer()?;
    entry.definition = fields.text()?.unwrap_or_default();
    let _drop = fields.text()?;
    entry.copy = fields.text()?.unwrap_or_default();
    entry.schema = fields.text()?.unwrap_or_default();
    let _tablespace = fields.text()?;
    if header.minor_version >= 14 {
        let _access_method = fields.text()?;
    }
    if header.minor_version >= 16 {
        let _relation_kind = fields.integer()?;
    }
    let _owner = fields.text()?;
    let _has_oids = fields.text()?;
    while fields.text()?.is_some() {
        // What it depends on.
    }
    if header.layout == ArchiveLayout::Custom {
        // Where its rows are. It is missing where pg_dump wrote to a pipe, so the rows are looked
        // for instead.
        for _ in 0..=header.offset_bytes {
            fields.byte()?;
        }
    } else {
        entry.file = text(fields)?;
    }
    Ok(entry)
}

fn text(fields: &mut FieldReader<impl Read>) -> Result<String, SourceError> {
    Ok(String::from_utf8_lossy(&fields.text()?.unwrap_or_default()).into_owned())
}
