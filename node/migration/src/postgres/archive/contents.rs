//! Definitions and rows of an archive, in the same form as those of a script.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;
use std::sync::Arc;

use aerodb_ddl::FullName;

use aerodb_file_formats::Utf8Reader;

use crate::SourceError;
use crate::postgres::archive::block::{ArchiveBlock, BlockPlace};
use crate::postgres::archive::entries::{
    ArchiveCompression, ArchiveEntry, ArchiveHeader, read_entries, read_header,
};
use crate::postgres::archive::fields::{FieldReader, damaged, truncated};
use crate::postgres::archive::tar::tar_files;
use crate::postgres::dump::{
    DumpContent, DumpEncoding, InputFile, InsertStart, copy_target, insert_start, split_statements,
};
use crate::postgres::rows::{RowFormat, RowPart, RowSource, RowValues, skip_copy_rows};

/// A block of rows, and one of large objects.
const ROW_BLOCK: u8 = 1;
const LARGE_OBJECT_BLOCK: u8 = 3;
/// The first byte of a table of contents: the sign of its entry count. pg_dump finishes by
/// rewriting the table in place. If its output is redirected to a file, recent versions have that
/// file in append mode, so the copy lands after the last block.
const REPEATED_CONTENTS: u8 = 0;
/// The kind of the entries that hold the contents of large objects.
const LARGE_OBJECTS: &str = "BLOBS";
/// Bytes that the beginning of an `INSERT` has at most: a table has up to 1,600 columns, whose
/// names have up to 63 bytes, or twice as many if all are quotes.
const INSERT_START_BYTES: u64 = 1 << 18;

/// Reads an archive of one file.
pub(crate) fn read_archive(file: Arc<InputFile>) -> Result<DumpContent, SourceError> {
    let mut fields = FieldReader::new(file.reader_at(0)?, 0, 4);
    let header = read_header(&mut fields)?;
    let entries = read_entries(&mut fields, &header)?;
    let blocks = find_blocks(&mut fields, &header, &entries)?;
    let integer_bytes = fields.integer_bytes;
    gather(&file.name, &header, entries, file.has_checksum, |entry| {
        let start = *blocks.get(&entry.id)?;
        let lies = BlockPlace::Chunks { file: file.clone(), start, integer_bytes };
        Some((lies, header.compression))
    })
}

/// Reads an archive that is a folder, of which `contents` is the table of contents.
pub(crate) fn read_folder(folder: &Path, contents: &InputFile) -> Result<DumpContent, SourceError> {
    let mut fields = FieldReader::new(contents.reader_at(0)?, 0, 4);
    let header = read_header(&mut fields)?;
    let entries = read_entries(&mut fields, &header)?;
    let name = folder.file_name().unwrap_or(folder.as_os_str()).to_string_lossy();
    gather(&name, &header, entries, false, |entry| {
        // The archive's own files only, whatever its table of contents names.
        let name = Path::new(&entry.file).file_name()?.to_string_lossy();
        [
            ("", ArchiveCompression::None),
            (".gz", ArchiveCompression::Deflate),
            (".zst", ArchiveCompression::Zstd),
            (".lz4", ArchiveCompression::Lz4),
        ]
        .into_iter()
        .map(|(ending, compression)| (folder.join(format!("{name}{ending}")), compression))
        .find(|(path, _)| path.is_file())
        .map(|(path, compression)| (BlockPlace::File(path), compression))
    })
}

/// Reads an archive that is a TAR file.
pub(crate) fn read_tar(file: Arc<InputFile>) -> Result<DumpContent, SourceError> {
    let files = tar_files(&file)?;
    let start = files.get("toc.dat").map_or(0, |(start, _)| *start);
    let mut fields = FieldReader::new(file.reader_at(start)?, start, 4);
    let header = read_header(&mut fields)?;
    let entries = read_entries(&mut fields, &header)?;
    gather(&file.name, &header, entries, file.has_checksum, |entry| {
        let (start, bytes) = *files.get(&entry.file)?;
        let lies = BlockPlace::Range { file: file.clone(), start, bytes };
        Some((lies, ArchiveCompression::None))
    })
}

/// Where the data of each entry starts. The blocks follow the table of contents.
fn find_blocks(
    fields: &mut FieldReader<BufReader<File>>,
    header: &ArchiveHeader,
    entries: &[ArchiveEntry],
) -> Result<HashMap<i64, u64>, SourceError> {
    let mut blocks = HashMap::new();
    while let Some(first) = peek_byte(fields)? {
        if first == REPEATED_CONTENTS {
            let repeated = read_entries(fields, header)?;
            let is_same = repeated.iter().map(|it| it.id).eq(entries.iter().map(|it| it.id));
            if !is_same || peek_byte(fields)?.is_some() {
                return Err(damaged("unexpected data after the last block"));
            }
            break;
        }
        let kind = fields.byte()?;
        let id = fields.integer()?;
        match kind {
            ROW_BLOCK => {
                blocks.insert(id, fields.position);
                pass_chunks(fields)?;
            }
            LARGE_OBJECT_BLOCK => {
                blocks.insert(id, fields.position);
                while fields.integer()? != 0 {
                    pass_chunks(fields)?;
                }
            }
            _ => return Err(damaged("unknown block type")),
        }
    }
    let is_missing = |entry: &ArchiveEntry| {
        entry.kind == LARGE_OBJECTS && entry.has_rows && !blocks.contains_key(&entry.id)
    };
    if entries.iter().any(is_missing) {
        return Err(truncated("the large objects are missing"));
    }
    Ok(blocks)
}

fn peek_byte(fields: &mut FieldReader<BufReader<File>>) -> Result<Option<u8>, SourceError> {
    Ok(fields.input.fill_buf().map_err(truncated)?.first().copied())
}

/// A jump behind the end is found by the next number that is read.
fn pass_chunks(fields: &mut FieldReader<BufReader<File>>) -> Result<(), SourceError> {
    loop {
        let length = fields.integer()?;
        if length < 0 {
            return Err(damaged("a block has a negative length"));
        }
        if length == 0 {
            return Ok(());
        }
        fields.input.seek_relative(length).map_err(truncated)?;
        fields.position += length.unsigned_abs();
    }
}

/// Makes statements and parts of rows of the entries. `find` says where the rows of one are.
/// `has_checksum`: a checksum of the whole file was verified.
fn gather(
    name: &str,
    header: &ArchiveHeader,
    entries: Vec<ArchiveEntry>,
    has_checksum: bool,
    find: impl Fn(&ArchiveEntry) -> Option<(BlockPlace, ArchiveCompression)>,
) -> Result<DumpContent, SourceError> {
    let named = entries.iter().find(|entry| entry.kind == "ENCODING").map(|entry| {
        let statement = String::from_utf8_lossy(&entry.definition).into_owned();
        statement.split('\'').nth(1).unwrap_or_default().to_owned()
    });
    let encoding = named.map_or(Ok(DumpEncoding::default()), |name| DumpEncoding::named(&name))?.0;
    let decode = |bytes: &[u8]| {
        std::io::read_to_string(Utf8Reader::new(bytes, encoding))
            .map_err(|error| SourceError::new(error).at(format!("{name}: table of contents")))
    };
    let mut content = DumpContent {
        server_version: Some(header.server_version.clone()),
        dumped_at: Some(header.dumped_at.clone()),
        ..DumpContent::default()
    };
    for entry in entries {
        let table = FullName::new(decode(&entry.schema)?, decode(&entry.name)?);
        content.has_large_objects |= entry.kind == LARGE_OBJECTS;
        if entry.kind != "TABLE DATA" {
            let place =
                format!("{name}: {} {}.{}", entry.kind.to_lowercase(), table.schema, table.name);
            let statements = split_statements(&decode(&entry.definition)?, &place);
            content.statements.extend(statements);
            continue;
        }
        if !entry.has_rows {
            continue;
        }
        let place = format!("{name}: {}.{}", table.schema, table.name);
        let Some((lies, compression)) = find(&entry) else {
            return Err(truncated("the rows of the table are missing").at(place));
        };
        let copy = decode(&entry.copy)?;
        // pg_dump writes zstd frames without checksums.
        if !has_checksum && compression != ArchiveCompression::Deflate {
            content.without_checksum.insert(name.to_owned());
        }
        let is_unframed =
            matches!(lies, BlockPlace::File(_)) && compression == ArchiveCompression::None;
        if is_unframed && copy.trim().is_empty() {
            content.without_end_marker.insert(name.to_owned());
        }
        let block = ArchiveBlock { lies, compression, encoding };
        let (format, columns) = if copy.trim().is_empty() {
            let columns = inserted_columns(&block).map_err(|error| error.at(&place))?;
            (RowFormat::Inserts { has_crlf: false, standard_strings: true }, columns)
        } else {
            let target = copy_target(copy.trim().trim_end_matches(';'));
            (RowFormat::Copy, target.map(|(target, _)| target.columns).unwrap_or_default())
        };
        let mut part = RowPart {
            columns,
            source: RowSource::Archive(block),
            format,
            place: format!("{place}, row "),
            first: 1,
            count: None,
        };
        part.count = Some(count_rows(&part).map_err(|error| error.at(place))?);
        content.rows.entry(table).or_default().push(part);
    }
    content.has_all_grants = content.defines_tables();
    Ok(content)
}

/// The columns that the statements of a block name, which are all alike.
fn inserted_columns(block: &ArchiveBlock) -> Result<Vec<String>, SourceError> {
    let mut start = Vec::new();
    let read = block.open()?.take(INSERT_START_BYTES).read_to_end(&mut start);
    read.map_err(truncated)?;
    Ok(match insert_start(&String::from_utf8_lossy(&start)) {
        InsertStart::Rows(target) => target.columns,
        InsertStart::Unfinished | InsertStart::Other => Vec::new(),
    })
}

/// Reads all rows, so that a damaged archive is found before anything is made of it.
fn count_rows(part: &RowPart) -> Result<u64, SourceError> {
    if let (RowSource::Archive(block), RowFormat::Copy) = (&part.source, part.format) {
        let mut input = block.open()?;
        let (count, _) = skip_copy_rows(&mut input)?;
        // The decompressor verifies its checksum only at the end of the stream.
        io::copy(&mut input, &mut io::sink()).map_err(|error| damaged(&error.to_string()))?;
        return Ok(count);
    }
    let (mut reader, mut row, mut count) = (part.open()?, RowValues::default(), 0);
    while reader.read_row(&mut row)? {
        count += 1;
    }
    Ok(count)
}
