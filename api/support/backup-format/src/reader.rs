//! Reading a backup, record by record.

use std::io::{self, Read, Seek, SeekFrom, Write};

use aerodb_proto as proto;
use proto::{
    BackupCompression, BackupEncryption, BackupEntry, BackupHeader, BackupPart, BackupPartEnd,
    BackupSummary,
};

use crate::error::{Error, Result};
use crate::keys::Identities;
use crate::record::{ArchiveRecord, CONTENT_BYTES_MAX, END_BYTES, MAGIC};

/// Reads a backup from `R`, in small pieces: buffer it.
pub struct ArchiveReader<R> {
    input: R,
    header: BackupHeader,
    /// Where in the file the next record begins.
    offset: u64,
    /// The part that was begun and has not ended.
    current: Option<(BackupPart, u64)>,
    /// The parts that were read to their end.
    entries: Vec<BackupEntry>,
    summary: Option<BackupSummary>,
    /// Where the first part begins.
    begins_at: u64,
    /// How many parts this stream leaves out at its beginning.
    left_out: u64,
}

impl<R: Read> ArchiveReader<R> {
    /// Reads the beginning of a backup.
    ///
    /// # Errors
    /// When it is none, or damaged.
    pub fn open(mut input: R) -> Result<Self> {
        let mut magic = [0; MAGIC.len()];
        input.read_exact(&mut magic).map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => Error::NotABackup,
            _ => Error::unwrapped(error, Error::Read),
        })?;
        let (name, version) = magic.split_at(MAGIC.len() - 1);
        let known = &MAGIC[MAGIC.len() - 1..];
        // No program wrote an older version.
        if name != &MAGIC[..MAGIC.len() - 1] || version < known {
            return Err(Error::NotABackup);
        }
        if version != known {
            return Err(Error::Newer(format!("unsupported format version {}", version[0])));
        }
        let place = || "the header".to_owned();
        let (ArchiveRecord::Header(header), bytes) = ArchiveRecord::read(&mut input, &place)?
        else {
            return Err(Error::Damaged {
                place: place(),
                what: "unexpected record type".to_owned(),
            });
        };
        let offset = MAGIC.len() as u64 + bytes;
        Ok(Self {
            input,
            header,
            offset,
            current: None,
            entries: Vec::new(),
            summary: None,
            begins_at: offset,
            left_out: 0,
        })
    }

    /// Counts parts from `parts` on, for a stream that goes on behind the first ones.
    #[must_use]
    pub fn skip_parts(self, parts: u64) -> Self {
        Self { left_out: parts, ..self }
    }

    /// Which state it is.
    pub fn header(&self) -> &BackupHeader {
        &self.header
    }

    /// Bytes read so far.
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// The parts that were read to their end.
    pub fn entries(&self) -> &[BackupEntry] {
        &self.entries
    }

    /// The bytes up to the end of the last whole part: what an interrupted backup goes on from.
    pub fn whole_bytes(&self) -> u64 {
        self.entries.last().map_or(self.begins_at, |last| last.offset + last.stored_bytes)
    }

    /// The next record.
    ///
    /// # Errors
    /// When the backup is damaged, ends too early or cannot be read.
    pub fn record(&mut self) -> Result<ArchiveRecord> {
        let (current, parts, all) = (&self.current, self.parts(), self.header.parts);
        let (record, bytes) =
            ArchiveRecord::read(&mut self.input, &|| place(current.as_ref(), parts, all))?;
        let fits = match &record {
            ArchiveRecord::Part(_) | ArchiveRecord::Directory(_) | ArchiveRecord::Summary(_) => {
                self.current.is_none()
            }
            ArchiveRecord::Content(_) | ArchiveRecord::PartEnd(_) => self.current.is_some(),
            ArchiveRecord::Header(_) => false,
            ArchiveRecord::End(_) | ArchiveRecord::Wait | ArchiveRecord::Stopped(_) => true,
        };
        if !fits {
            return Err(self.damaged("out-of-order record"));
        }
        let begins = self.offset;
        self.offset += bytes;
        match &record {
            ArchiveRecord::Part(part) => self.current = Some((part.clone(), begins)),
            ArchiveRecord::PartEnd(end) => {
                if let Some((part, offset)) = self.current.take() {
                    let stored_bytes = self.offset - offset;
                    self.entries.push(BackupEntry {
                        part: Some(part),
                        end: Some(end.clone()),
                        offset,
                        stored_bytes,
                    });
                }
            }
            ArchiveRecord::Summary(summary) => self.summary = Some(summary.clone()),
            _ => {}
        }
        Ok(record)
    }

    fn damaged(&self, what: &str) -> Error {
        let place = place(self.current.as_ref(), self.parts(), self.header.parts);
        Error::Damaged { place, what: what.to_owned() }
    }

    /// How many parts lie before this place.
    fn parts(&self) -> u64 {
        self.left_out + self.entries.len() as u64
    }

    /// The next part; none behind the last. The part before must have been read to its end.
    ///
    /// # Errors
    /// As [`ArchiveReader::record`].
    pub fn part(&mut self) -> Result<Option<BackupPart>> {
        loop {
            match self.record()? {
                ArchiveRecord::Part(part) => return Ok(Some(part)),
                ArchiveRecord::Wait => {}
                ArchiveRecord::Stopped(why) => return Err(Error::Stopped(why)),
                _ if self.parts() == self.header.parts => return Ok(None),
                _ => return Err(self.damaged("missing parts")),
            }
        }
    }

    /// Reads what follows the last part, up to the end.
    ///
    /// # Errors
    /// As [`ArchiveReader::record`].
    pub fn finish(&mut self) -> Result<BackupSummary> {
        loop {
            match self.record()? {
                ArchiveRecord::End(_) => {
                    return self.summary.take().ok_or_else(|| self.damaged("missing summary"));
                }
                ArchiveRecord::Stopped(why) => return Err(Error::Stopped(why)),
                _ => {}
            }
        }
    }

    /// Writes the content of `part`, which was begun last, to `output`, and checks all of it.
    ///
    /// # Errors
    /// As [`ArchiveReader::record`]; when there is no key to an encrypted part; when `output`
    /// cannot be written.
    pub fn extract(
        &mut self,
        part: &BackupPart,
        keys: Option<&Identities>,
        output: &mut impl Write,
    ) -> Result<()> {
        let sealed = self.header.encryption() == BackupEncryption::Age;
        let mut content = PartReader { reader: self, buffer: Vec::new(), read: 0, end: None };
        let (bytes, hash) = match (sealed, keys) {
            (false, _) => expand(&mut content, part, output)?,
            (true, Some(keys)) => expand(keys.open(&mut content)?, part, output)?,
            (true, None) => {
                return Err(Error::Key(
                    "the backup is encrypted; specify the key file to decrypt it".to_owned(),
                ));
            }
        };
        let end = content.end()?;
        let wrong = |what: &str| Error::Damaged {
            place: format!("part {}", part.name),
            what: what.to_owned(),
        };
        if bytes != part.content_bytes {
            return Err(wrong("length mismatch"));
        }
        if !sealed && *end.content_hash != *hash.as_bytes() {
            return Err(wrong("hash mismatch"));
        }
        Ok(())
    }

    /// Reads all that is left and checks every checksum, without a key.
    ///
    /// # Errors
    /// As [`ArchiveReader::record`].
    pub fn check(&mut self, mut progress: impl FnMut(u64)) -> Result<BackupSummary> {
        let mut listed = Vec::new();
        loop {
            match self.record()? {
                ArchiveRecord::Directory(some) => listed.extend(some.entries),
                ArchiveRecord::Stopped(why) => return Err(Error::Stopped(why)),
                ArchiveRecord::End(_) => break,
                _ => progress(self.offset),
            }
        }
        if self.parts() != self.header.parts {
            return Err(self.damaged("missing parts"));
        }
        if listed != self.entries {
            return Err(self.damaged("the list of parts does not match the parts that were read"));
        }
        self.summary.take().ok_or_else(|| self.damaged("missing summary"))
    }
}

impl<R: Read + Seek> ArchiveReader<R> {
    /// Reads the end of the backup, without what lies between; the reader stands behind its header
    /// again then.
    ///
    /// # Errors
    /// When there is no end: the file is cut short or something else follows.
    pub fn summary(&mut self) -> Result<BackupSummary> {
        let cut =
            || Error::CutShort { place: "the body (the backup may not have finished)".to_owned() };
        let place = || "the trailer".to_owned();
        let length = self.input.seek(SeekFrom::End(0)).map_err(Error::Read)?;
        let end =
            length.checked_sub(END_BYTES).filter(|end| *end >= self.offset).ok_or_else(cut)?;
        self.input.seek(SeekFrom::Start(end)).map_err(Error::Read)?;
        let Ok((ArchiveRecord::End(summary), _)) = ArchiveRecord::read(&mut self.input, &place)
        else {
            return Err(cut());
        };
        self.input.seek(SeekFrom::Start(summary)).map_err(Error::Read)?;
        let (ArchiveRecord::Summary(found), _) = ArchiveRecord::read(&mut self.input, &place)?
        else {
            return Err(Error::Damaged {
                place: place(),
                what: "unexpected record type".to_owned(),
            });
        };
        self.input.seek(SeekFrom::Start(self.offset)).map_err(Error::Read)?;
        Ok(found)
    }

    /// The parts of the backup and where each begins, in the order of the file. Several readers can
    /// then extract parts side by side ([`ArchiveReader::seek_part`]).
    ///
    /// # Errors
    /// As [`ArchiveReader::summary`], and when the directory is damaged.
    pub fn directory(&mut self) -> Result<Vec<BackupEntry>> {
        let begin = self.summary()?.directory_offset;
        let place = || "the directory".to_owned();
        self.input.seek(SeekFrom::Start(begin)).map_err(Error::Read)?;
        let mut entries = Vec::new();
        while let (ArchiveRecord::Directory(some), _) =
            ArchiveRecord::read(&mut self.input, &place)?
        {
            entries.extend(some.entries);
        }
        self.input.seek(SeekFrom::Start(self.offset)).map_err(Error::Read)?;
        match entries.len() as u64 == self.header.parts {
            true => Ok(entries),
            false => Err(Error::Damaged { place: place(), what: "missing parts".to_owned() }),
        }
    }

    /// Checks that one of `keys` opens all parts. Earlier versions of AeroDB could go on with an
    /// interrupted backup for another key.
    ///
    /// # Errors
    /// When none does; as [`ArchiveReader::directory`].
    pub fn check_keys(&mut self, keys: &Identities) -> Result<()> {
        if self.header.encryption() != BackupEncryption::Age {
            return Ok(());
        }
        let mut open_all: Option<Vec<bool>> = None;
        for (number, entry) in self.directory()?.iter().enumerate() {
            self.seek_part(number as u64, entry.offset)?;
            self.part()?;
            let content = PartReader { reader: self, buffer: Vec::new(), read: 0, end: None };
            let mut head = Vec::new();
            content
                .take(CONTENT_BYTES_MAX as u64)
                .read_to_end(&mut head)
                .map_err(|error| Error::unwrapped(error, Error::Read))?;
            let open_this = keys.that_open(&head);
            if !open_this.contains(&true) {
                return Err(Error::Key("the backup was encrypted with a different key".to_owned()));
            }
            let open_all = open_all.get_or_insert_with(|| open_this.clone());
            for (all, this) in open_all.iter_mut().zip(open_this) {
                *all &= this;
            }
            if !open_all.contains(&true) {
                return Err(Error::Key(format!(
                    "the backup requires more than one key: parts from {} onward were encrypted \
                     with a different key",
                    number + 1
                )));
            }
        }
        Ok(())
    }

    /// Goes to the part `number`, counted from 0, which begins at `offset`: [`ArchiveReader::part`]
    /// gives it next.
    ///
    /// # Errors
    /// When the input cannot be read there.
    pub fn seek_part(&mut self, number: u64, offset: u64) -> Result<()> {
        self.input.seek(SeekFrom::Start(offset)).map_err(Error::Read)?;
        self.entries.clear();
        (self.offset, self.current, self.left_out) = (offset, None, number);
        Ok(())
    }
}

/// Where in the file the reader is, in words.
fn place(current: Option<&(BackupPart, u64)>, parts: u64, all: u64) -> String {
    match current {
        Some((part, _)) => format!("part {}", part.name),
        None if parts >= all => "the directory".to_owned(),
        None => format!("part {} of {all}", parts + 1),
    }
}

/// Decompresses `input`, the content of `part`, to `output`; how many bytes those are, and their
/// hash.
fn expand(
    input: impl Read,
    part: &BackupPart,
    output: &mut impl Write,
) -> Result<(u64, blake3::Hash)> {
    match part.compression() {
        BackupCompression::None => copy(input, part, output),
        BackupCompression::Zstd => {
            copy(zstd::Decoder::new(input).map_err(Error::Read)?, part, output)
        }
    }
}

fn copy(
    mut input: impl Read,
    part: &BackupPart,
    output: &mut impl Write,
) -> Result<(u64, blake3::Hash)> {
    let (mut bytes, mut hash) = (0, blake3::Hasher::new());
    let mut buffer = vec![0; CONTENT_BYTES_MAX];
    loop {
        match input.read(&mut buffer) {
            Ok(0) => return Ok((bytes, hash.finalize())),
            Ok(read) => {
                hash.update(&buffer[..read]);
                output.write_all(&buffer[..read]).map_err(Error::Write)?;
                bytes += read as u64;
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => {
                let place = format!("part {}", part.name);
                return Err(Error::unwrapped(error, |error| Error::Damaged {
                    place,
                    what: error.to_string(),
                }));
            }
        }
    }
}

/// The stored bytes of a part, as a stream.
struct PartReader<'r, R> {
    reader: &'r mut ArchiveReader<R>,
    buffer: Vec<u8>,
    /// How much of the buffer is read.
    read: usize,
    end: Option<BackupPartEnd>,
}

impl<R: Read> PartReader<'_, R> {
    /// Fills the buffer; false at the end of the part.
    fn fill(&mut self) -> Result<bool> {
        while self.read == self.buffer.len() {
            if self.end.is_some() {
                return Ok(false);
            }
            match self.reader.record()? {
                ArchiveRecord::Content(bytes) => (self.buffer, self.read) = (bytes, 0),
                ArchiveRecord::PartEnd(end) => self.end = Some(end),
                ArchiveRecord::Stopped(why) => return Err(Error::Stopped(why)),
                _ => {}
            }
        }
        Ok(true)
    }

    /// Reads what is left: a decoder stops at the end of what it needs.
    fn end(mut self) -> Result<BackupPartEnd> {
        while self.fill()? {
            self.read = self.buffer.len();
        }
        Ok(self.end.unwrap_or_default())
    }
}

impl<R: Read> Read for PartReader<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if !self.fill().map_err(io::Error::other)? {
            return Ok(0);
        }
        let read = buffer.len().min(self.buffer.len() - self.read);
        buffer[..read].copy_from_slice(&self.buffer[self.read..self.read + read]);
        self.read += read;
        Ok(read)
    }
}
