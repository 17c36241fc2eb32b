//! Writing a backup, record by record.

use std::io::{self, Read, Write};

use aerodb_proto as proto;
use proto::{BackupEncryption, BackupEntry, BackupHeader, BackupPart, BackupPartEnd};

use crate::keys::BackupRecipients;
use crate::record::{ArchiveRecord, CONTENT_BYTES_MAX, DIRECTORY_ENTRIES_MAX, MAGIC};

/// Most parts are compressed already, block by block; this takes a fifth to a third off for little
/// processor time.
const ZSTD_LEVEL: i32 = 1;

/// Writes a backup to `W`, which gets many small and some large pieces: buffer it.
pub struct ArchiveWriter<W> {
    output: W,
    /// Where in the file the next record begins.
    offset: u64,
    entries: Vec<BackupEntry>,
    recipients: Option<BackupRecipients>,
}

impl<W: Write> ArchiveWriter<W> {
    /// Begins a backup; with `recipients` only they can read it.
    ///
    /// # Errors
    /// When `output` cannot be written to, as with all that follows.
    pub fn begin(
        output: W,
        header: BackupHeader,
        recipients: Option<BackupRecipients>,
    ) -> io::Result<Self> {
        let (encryption, digest) = match &recipients {
            Some(keys) => (BackupEncryption::Age, keys.digest(&header.id)),
            None => (BackupEncryption::None, Vec::new()),
        };
        let mut writer = Self { output, offset: 0, entries: Vec::new(), recipients };
        writer.output.write_all(MAGIC)?;
        writer.offset = MAGIC.len() as u64;
        writer.record(ArchiveRecord::Header(BackupHeader {
            encryption: encryption.into(),
            recipients: digest.into(),
            ..header
        }))?;
        Ok(writer)
    }

    /// Goes on with a backup that has `entries` and `offset` bytes, at the end of which `output`
    /// stands.
    pub fn resume(
        output: W,
        offset: u64,
        entries: Vec<BackupEntry>,
        recipients: Option<BackupRecipients>,
    ) -> Self {
        Self { output, offset, entries, recipients }
    }

    fn record(&mut self, record: ArchiveRecord) -> io::Result<()> {
        let (head, body) = record.encode();
        self.output.write_all(&head)?;
        self.output.write_all(&body)?;
        self.offset += (head.len() + body.len()) as u64;
        Ok(())
    }

    /// Bytes written so far.
    pub fn bytes(&self) -> u64 {
        self.offset
    }

    /// Begins a part. Its bytes are to be written compressed, as `part` says.
    ///
    /// # Errors
    /// As [`ArchiveWriter::begin`].
    pub fn part(&mut self, part: BackupPart) -> io::Result<PartWriter<'_, W>> {
        let offset = self.offset;
        self.record(ArchiveRecord::Part(part.clone()))?;
        let encryptor = self.recipients.as_ref().map(BackupRecipients::encryptor).transpose()?;
        let content = RecordChunker { writer: self, buffer: Vec::with_capacity(CONTENT_BYTES_MAX) };
        let sink = match encryptor {
            None => PartSink::Plain(content),
            Some(encryptor) => PartSink::Sealed(encryptor.wrap_output(content)?),
        };
        Ok(PartWriter { sink, part, offset })
    }

    /// Adds the file `name`, which `input` holds and which has `bytes`.
    ///
    /// # Errors
    /// As [`ArchiveWriter::begin`], and when `input` cannot be read or has another length.
    pub fn add(&mut self, name: &str, bytes: u64, input: impl Read) -> io::Result<()> {
        let compression = proto::BackupCompression::Zstd.into();
        let part =
            self.part(BackupPart { name: name.to_owned(), content_bytes: bytes, compression })?;
        let mut hash = blake3::Hasher::new();
        let mut input = input.take(bytes);
        let mut compressor = zstd::Encoder::new(part, ZSTD_LEVEL)?;
        let mut buffer = vec![0; CONTENT_BYTES_MAX];
        let mut left = bytes;
        loop {
            let read = match input.read(&mut buffer) {
                Ok(0) => break,
                Ok(read) => read,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => return Err(error),
            };
            hash.update(&buffer[..read]);
            compressor.write_all(&buffer[..read])?;
            left -= read as u64;
        }
        if left > 0 {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!("{name} is {left} bytes shorter than expected"),
            ));
        }
        compressor
            .finish()?
            .finish(BackupPartEnd { content_hash: hash.finalize().as_bytes().to_vec().into() })
    }

    /// Tells the reader of the stream that more will follow.
    ///
    /// # Errors
    /// As [`ArchiveWriter::begin`].
    pub fn wait(&mut self) -> io::Result<()> {
        self.record(ArchiveRecord::Wait)?;
        self.output.flush()
    }

    /// Tells the reader of the stream why it ends here.
    ///
    /// # Errors
    /// As [`ArchiveWriter::begin`].
    pub fn stop(mut self, why: &str) -> io::Result<()> {
        self.record(ArchiveRecord::Stopped(why.to_owned()))?;
        self.output.flush()
    }

    /// Ends the backup.
    ///
    /// # Errors
    /// As [`ArchiveWriter::begin`].
    pub fn finish(mut self, digest: String) -> io::Result<W> {
        let directory_offset = self.offset;
        let entries = std::mem::take(&mut self.entries);
        for some in entries.chunks(DIRECTORY_ENTRIES_MAX) {
            self.record(ArchiveRecord::Directory(proto::BackupDirectory {
                entries: some.to_vec(),
            }))?;
        }
        let summary = self.offset;
        self.record(ArchiveRecord::Summary(proto::BackupSummary { directory_offset, digest }))?;
        self.record(ArchiveRecord::End(summary))?;
        self.output.flush()?;
        Ok(self.output)
    }
}

/// Writes the bytes of one part.
pub struct PartWriter<'w, W: Write> {
    sink: PartSink<'w, W>,
    part: BackupPart,
    offset: u64,
}

enum PartSink<'w, W: Write> {
    Plain(RecordChunker<'w, W>),
    Sealed(age::stream::StreamWriter<RecordChunker<'w, W>>),
}

impl<W: Write> PartWriter<'_, W> {
    /// Ends the part. Of an encrypted one the hash is left out: it would tell what it holds.
    ///
    /// # Errors
    /// As [`ArchiveWriter::begin`].
    pub fn finish(self, end: BackupPartEnd) -> io::Result<()> {
        let (mut content, end) = match self.sink {
            PartSink::Plain(content) => (content, end),
            PartSink::Sealed(sealed) => (sealed.finish()?, BackupPartEnd::default()),
        };
        content.flush()?;
        let writer = content.writer;
        writer.record(ArchiveRecord::PartEnd(end.clone()))?;
        let stored_bytes = writer.offset - self.offset;
        let entry = BackupEntry {
            part: Some(self.part),
            end: Some(end),
            offset: self.offset,
            stored_bytes,
        };
        writer.entries.push(entry);
        Ok(())
    }
}

impl<W: Write> Write for PartWriter<'_, W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match &mut self.sink {
            PartSink::Plain(content) => content.write(bytes),
            PartSink::Sealed(sealed) => sealed.write(bytes),
        }
    }

    /// Does nothing: what is there is written once it is enough for a record.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Cuts bytes into records.
struct RecordChunker<'w, W: Write> {
    writer: &'w mut ArchiveWriter<W>,
    buffer: Vec<u8>,
}

impl<W: Write> Write for RecordChunker<'_, W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = bytes.len().min(CONTENT_BYTES_MAX - self.buffer.len());
        self.buffer.extend_from_slice(&bytes[..taken]);
        if self.buffer.len() == CONTENT_BYTES_MAX {
            self.flush()?;
        }
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        let full = std::mem::replace(&mut self.buffer, Vec::with_capacity(CONTENT_BYTES_MAX));
        self.writer.record(ArchiveRecord::Content(full))
    }
}
