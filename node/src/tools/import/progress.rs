//! How far an import is, in a file of its own that is gone once the import is done.

use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use aerodb_file_formats::FilePosition;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::identity::{self, ImportCollection, ImportIdentity};
use super::input::ImportInput;
use super::options::{ImportCommand, ImportFormat, ImportSettings};
use super::source::ParsePlan;
use crate::shared::exit::UserError;
use crate::shared::keys::random_key;

/// How often it is written at most. Later batches are sent again; their idempotency keys prevent a
/// second execution.
const SAVE_EVERY: Duration = Duration::from_millis(500);

/// The stored progress.
#[derive(Debug, Serialize, Deserialize)]
struct SavedImport {
    file: PathBuf,
    collection: String,
    identity: String,
    /// Salt that distinguishes this import's keys from those of earlier imports of the file.
    salt: String,
    settings: ImportSettings,
    /// The cluster and the collection.
    #[serde(default)]
    target: String,
    /// How records are read. The first version did not write it.
    #[serde(default)]
    manner: Option<String>,
    /// Where a batch begins: batches must be the same ones whenever they are sent.
    position: FilePosition,
    /// The place within that batch up to which all is dealt with, once it is sent one by one.
    #[serde(default)]
    within: Option<FilePosition>,
    /// The digest of the text up to there, where the import stopped at something that is wrong with
    /// the file: nothing was under way, and the file may be another one from there on.
    #[serde(default)]
    settled: Option<String>,
}

/// Where an import goes on, or begins.
#[derive(Debug)]
struct ImportStart {
    salt: String,
    position: FilePosition,
    within: Option<FilePosition>,
}

impl ImportStart {
    /// A new import from a position on: nothing that was sent before is sent again.
    fn anew(position: FilePosition) -> Self {
        Self { salt: random_key(), position, within: None }
    }
}

impl SavedImport {
    fn reached(&self) -> &FilePosition {
        self.within.as_ref().unwrap_or(&self.position)
    }
}

/// The progress of an import.
#[derive(Debug)]
pub(super) struct ImportProgress {
    /// Where it is kept; nothing for what comes through a pipe, or where there is no place for it.
    path: Option<PathBuf>,
    kept: SavedImport,
    saved: Instant,
    is_new: bool,
}

impl ImportProgress {
    /// Finds what an interrupted run left, or begins at the start. Returns the identity of the
    /// import, too.
    pub(super) fn open(
        input: &ImportInput,
        plan: &ParsePlan,
        target: &ImportCollection,
        command: &ImportCommand,
    ) -> Result<(Self, ImportIdentity), UserError> {
        let path = place(input, command);
        let mut kept = SavedImport {
            file: input.file.as_ref().map(|file| file.path.clone()).unwrap_or_default(),
            collection: command.collection.clone(),
            identity: String::new(),
            salt: String::new(),
            settings: command.settings(input.format),
            target: target.name.clone(),
            manner: Some(plan.manner.clone()),
            position: FilePosition::START,
            within: None,
            settled: None,
        };
        let start = match path.as_deref().filter(|path| path.exists() && !command.restart) {
            Some(path) => continue_at(&read(path)?, &kept, input, target)?,
            None => ImportStart::anew(FilePosition::START),
        };
        let identity = ImportIdentity::new(input, target, &kept.settings, &start.salt);
        kept = SavedImport {
            identity: identity.text(),
            salt: start.salt,
            position: start.position,
            within: start.within,
            ..kept
        };
        let is_new = kept.reached().offset == 0;
        let mut progress = Self { path, kept, saved: Instant::now(), is_new };
        progress.begin();
        Ok((progress, identity))
    }

    /// Writes down the salt before anything is sent: without it, a run after a crash would send
    /// records again under other keys.
    fn begin(&mut self) {
        let Some(path) = &self.path else { return };
        if let Err(error) = write(path, &self.kept, FileDurability::Yes) {
            tracing::warn!(path = %path.display(), %error, "cannot create the progress file; this import cannot be resumed if it is \
                 interrupted");
            self.path = None;
        }
    }

    /// Whether this run began at the start of the file.
    pub(super) fn is_new(&self) -> bool {
        self.is_new
    }

    /// The import stopped at something that is wrong with the file. Everything before it is done,
    /// and a later run continues there if that part is unchanged.
    pub(super) fn save_checked_position(&mut self, input: &ImportInput) {
        if !self.is_resumable() {
            return;
        }
        self.kept.settled = digest(input, self.reached().offset).ok();
        self.save();
    }

    /// All before this place is dealt with.
    pub(super) fn reached(&self) -> &FilePosition {
        self.kept.reached()
    }

    /// Where the next batch begins.
    pub(super) fn position(&self) -> &FilePosition {
        &self.kept.position
    }

    /// How far that batch is, if it is sent one by one.
    pub(super) fn within(&self) -> Option<&FilePosition> {
        self.kept.within.as_ref()
    }

    /// Whether a later run can go on from here.
    pub(super) fn is_resumable(&self) -> bool {
        self.path.is_some()
    }

    /// Moves on to the next batch, and writes that down if the last time is a while ago.
    pub(super) fn advance(&mut self, position: FilePosition) {
        debug_assert!(position.offset >= self.reached().offset, "an import only moves forward");
        self.kept.position = position;
        self.kept.within = None;
        self.save_now_and_then();
    }

    /// Moves on within a batch that is sent one by one.
    pub(super) fn advance_within(&mut self, place: FilePosition) {
        debug_assert!(place.offset >= self.reached().offset, "an import only moves forward");
        self.kept.within = Some(place);
        self.save_now_and_then();
    }

    fn save_now_and_then(&mut self) {
        if self.saved.elapsed() >= SAVE_EVERY {
            self.save();
            self.saved = Instant::now();
        }
    }

    /// Writes it down now. That it cannot is not worth failing for: the keys still keep all from
    /// being done twice.
    pub(super) fn save(&self) {
        let Some(path) = &self.path else { return };
        if let Err(error) = write(path, &self.kept, FileDurability::No) {
            tracing::warn!(path = %path.display(), %error, "cannot save the import progress");
        }
    }

    /// The import is done; there is nothing to go on with.
    pub(super) fn remove(&self) {
        if let Some(path) = &self.path
            && let Err(error) = std::fs::remove_file(path)
            && error.kind() != std::io::ErrorKind::NotFound
        {
            tracing::warn!(path = %path.display(), %error, "cannot remove the progress file of the completed import");
        }
    }
}

/// Where an interrupted run stopped, if this one may go on from there.
fn continue_at(
    earlier: &SavedImport,
    now: &SavedImport,
    input: &ImportInput,
    target: &ImportCollection,
) -> Result<ImportStart, UserError> {
    // The first version read the values of CSV in another way.
    let is_read_alike = match &earlier.manner {
        Some(manner) => now.manner.as_ref() == Some(manner),
        None => now.settings.format != ImportFormat::Csv,
    } && earlier.settings.parses_like(&now.settings);
    let identity = ImportIdentity::new(input, target, &now.settings, &earlier.salt);
    if is_read_alike && earlier.identity == identity.text() {
        return Ok(ImportStart {
            salt: earlier.salt.clone(),
            position: earlier.position.clone(),
            within: earlier.within.clone(),
        });
    }
    let reached = earlier.reached();
    let is_same_before = || earlier.settled == digest(input, reached.offset).ok();
    if is_read_alike
        && earlier.settled.is_some()
        && earlier.target == now.target
        && is_same_before()
    {
        return Ok(ImportStart::anew(reached.clone()));
    }
    let begun = format!("an earlier import of this file stopped at line {}", reached.line);
    let anew = "use --restart to start over; add --upsert to replace documents with the same IDs";
    if earlier.settings != now.settings {
        return Err(UserError::usage(format!("{begun} and used different settings"))
            .why(format!(
                "the earlier settings were {}",
                serde_json::to_string(&earlier.settings).unwrap_or_default()
            ))
            .remedy(format!("use the same flags to resume, or {anew}")));
    }
    if !is_read_alike {
        return Err(UserError::usage(format!("{begun} and detected different column types"))
            .why("resuming would produce documents with inconsistent types")
            .remedy(anew));
    }
    Err(UserError::usage(format!(
        "{begun}, but the file before that line, the cluster or the collection has changed"
    ))
    .why("the records that were already imported cannot be identified")
    .remedy(anew))
}

/// The digest of the text before a place.
fn digest(input: &ImportInput, offset: u64) -> std::io::Result<String> {
    let (mut hash, mut text) = (Sha256::new(), input.text_from(0)?.take(offset));
    let mut piece = vec![0; 1 << 16];
    loop {
        match text.read(&mut piece)? {
            0 if text.limit() > 0 => return Err(std::io::ErrorKind::UnexpectedEof.into()),
            0 => return Ok(hex::encode(hash.finalize())),
            bytes => hash.update(&piece[..bytes]),
        }
    }
}

/// The file that keeps how far an import is, in the user's folder for such things: nothing is left
/// beside the data.
fn place(input: &ImportInput, command: &ImportCommand) -> Option<PathBuf> {
    let name = identity::progress_name(input, &command.collection)?;
    let folder = command.state_dir.clone().unwrap_or_else(|| {
        let absolute = |name: &str| {
            std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute())
        };
        let states =
            absolute("XDG_STATE_HOME").or_else(|| Some(absolute("HOME")?.join(".local/state")));
        states.unwrap_or_else(std::env::temp_dir).join("aerodb").join("imports")
    });
    Some(folder.join(format!("{name}.json")))
}

fn read(path: &Path) -> Result<SavedImport, UserError> {
    let wrong = |why: String| {
        UserError::usage(format!(
            "cannot read the progress of the earlier import from {}",
            path.display()
        ))
        .why(why)
        .remedy("use --restart to start over")
    };
    let bytes = std::fs::read(path).map_err(|error| wrong(error.to_string()))?;
    serde_json::from_slice(&bytes).map_err(|error| wrong(error.to_string()))
}

/// Whether a file must still be there after a power cut.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FileDurability {
    Yes,
    No,
}

fn write(path: &Path, kept: &SavedImport, lasting: FileDurability) -> std::io::Result<()> {
    let folder = path.parent().unwrap_or(Path::new("."));
    std::fs::create_dir_all(folder)?;
    let mut file = tempfile::NamedTempFile::new_in(folder)?;
    file.write_all(&serde_json::to_vec(kept)?)?;
    if lasting == FileDurability::Yes {
        file.as_file().sync_all()?;
    }
    file.persist(path)?;
    if lasting == FileDurability::Yes {
        std::fs::File::open(folder)?.sync_all()?;
    }
    Ok(())
}
