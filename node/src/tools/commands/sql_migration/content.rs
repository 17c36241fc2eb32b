//! The content of a SQL file, which stays on disk if it is too large for one migration.

use std::collections::VecDeque;
use std::io;
use std::path::Path;
use std::sync::Arc;

use aerodb_ddl::{ScriptPart, ScriptSplitter, ScriptSummary};
use aerodb_engine::sql::interpreter::SqlError;
use sha2::{Digest, Sha256};

use crate::shared::exit::UserError;
use crate::tools::commands::sql::{ScriptChunks, ScriptFile};

/// A file up to this size is one migration, whatever it contains.
const SMALL_BYTES_MAX: u64 = 1 << 20;
/// A file above this size is refused if it cannot be split into parts.
const WHOLE_BYTES_MAX: u64 = 4 << 20;

pub(crate) enum ScriptContent {
    Whole(String),
    Streamed(Arc<StreamedScript>),
}

/// How the parts of a script may commit.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum PartCommits {
    Together,
    /// Together if the script and the cluster allow it.
    PreferablyTogether,
    Separately,
}

/// A script that is sent in parts.
#[derive(Clone)]
pub(crate) struct StreamedScript {
    file: ScriptFile,
    pub(crate) summary: ScriptSummary,
    pub(super) checksum: String,
    pub(crate) commits: PartCommits,
}

/// Reads a file once, splitting it into parts and computing its checksum.
pub(super) struct PartReader {
    chunks: ScriptChunks,
    /// `None` at the end of the file.
    splitter: Option<ScriptSplitter>,
    ready: VecDeque<ScriptPart>,
    digest: Sha256,
    summary: ScriptSummary,
}

impl ScriptContent {
    /// Reads `path`, or standard input for `-`.
    pub(crate) fn read(path: &Path) -> Result<Self, UserError> {
        let file = ScriptFile::open(path)?;
        if file.bytes > SMALL_BYTES_MAX {
            match StreamedScript::examine(&file) {
                Ok(script) if !script.summary.fits_one_migration() => {
                    return Ok(Self::Streamed(Arc::new(script)));
                }
                Err(error) if file.bytes > WHOLE_BYTES_MAX => return Err(file.refuse(&error)),
                // The file fits one migration, or cannot be split but is small enough to send.
                _ => {}
            }
        }
        file.read().map(Self::Whole)
    }
}

impl StreamedScript {
    /// Reads the whole file to count its parts and compute its checksum.
    fn examine(file: &ScriptFile) -> io::Result<Self> {
        let mut parts = PartReader::open(file, ScriptSplitter::default());
        while parts.read_next()?.is_some() {}
        Ok(Self {
            file: file.clone(),
            checksum: parts.compute_checksum(),
            summary: parts.summary,
            commits: PartCommits::PreferablyTogether,
        })
    }

    pub(super) fn read_parts(&self) -> PartReader {
        PartReader::open(&self.file, ScriptSplitter::with_summary(&self.summary))
    }
}

impl PartReader {
    fn open(file: &ScriptFile, splitter: ScriptSplitter) -> Self {
        Self {
            chunks: file.read_chunks(),
            splitter: Some(splitter),
            ready: VecDeque::new(),
            digest: Sha256::new(),
            summary: ScriptSummary::default(),
        }
    }

    pub(super) fn read_next(&mut self) -> io::Result<Option<ScriptPart>> {
        while self.ready.is_empty()
            && let Some(mut splitter) = self.splitter.take()
        {
            if let Some(chunk) = self.chunks.read_next()? {
                self.digest.update(&chunk);
                self.ready.extend(splitter.push(&chunk).map_err(describe_error)?);
                self.splitter = Some(splitter);
            } else {
                let (parts, summary) = splitter.finish().map_err(describe_error)?;
                self.ready.extend(parts);
                self.summary = summary;
            }
        }
        Ok(self.ready.pop_front())
    }

    /// The checksum of what was read so far.
    pub(super) fn compute_checksum(&self) -> String {
        hex::encode(self.digest.clone().finalize())
    }
}

fn describe_error(error: SqlError) -> io::Error {
    let line = error.position.map_or(1, |position| position.line);
    let hint = error.hint.as_deref().unwrap_or_default();
    io::Error::other(format!("line {line}: {}. {hint}", error.message).trim_end())
}
