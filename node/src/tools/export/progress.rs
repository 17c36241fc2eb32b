//! How far an export is, in a file beside its part: what was asked for, at which revision, and
//! where the next page begins. A later run of the same command goes on there, and ends with the
//! very bytes that one run would have written.

use std::collections::BTreeSet;
use std::io::Write;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use super::ExportCommand;
use super::file::ExportPaths;
use super::format::{ExportForm, ExportFormat, ExportWriter};
use crate::shared::exit::UserError;
use crate::shared::units;
use crate::tools::commands::query_args::AsOf;

/// How often it is written at most. Later output is read again.
const SAVE_EVERY: Duration = Duration::from_secs(1);

/// Options that decide which documents an export has, and their format. A run can only be continued
/// with equal options.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ExportSettings {
    collection: String,
    format: ExportFormat,
    #[serde(default)]
    form: ExportForm,
    filter: Option<String>,
    select: Option<String>,
    as_of: Option<AsOf>,
}

impl ExportSettings {
    pub(super) fn of(command: &ExportCommand) -> Self {
        Self {
            collection: command.collection.clone(),
            format: command.format,
            form: command.form,
            filter: command.filter.clone(),
            select: command.select.clone(),
            as_of: command.as_of.clone(),
        }
    }
}

/// Content of a partial file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ExportCounts {
    pub(super) documents: u64,
    pub(super) bytes: u64,
    /// CSV: the columns of these documents.
    pub(super) columns: BTreeSet<String>,
    /// CSV in the row form: the columns in the header.
    #[serde(default)]
    pub(super) header: Vec<String>,
}

/// How far an export is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ExportPosition {
    /// The revision that all pages are read at.
    pub(super) revision: Option<u64>,
    /// How many documents there are in all, if that is known.
    pub(super) count: Option<u64>,
    /// Where the next page begins; none behind the last one.
    pub(super) cursor: Option<String>,
    pub(super) written: ExportCounts,
}

/// The stored progress.
#[derive(Serialize, Deserialize)]
struct SavedExport {
    settings: ExportSettings,
    place: ExportPosition,
}

/// The position that an earlier run of the same export came to, if there is one.
pub(super) fn load_resumable(
    paths: &ExportPaths,
    settings: &ExportSettings,
) -> Result<Option<ExportPosition>, UserError> {
    const REMEDY: &str = "use --restart to start over, or choose another --out";
    let unusable = |why: String| {
        UserError::usage(format!("cannot resume {}", paths.part.display())).why(why).remedy(REMEDY)
    };
    let found = std::fs::metadata(&paths.part).map(|part| part.len());
    let state = match std::fs::read(&paths.state) {
        Ok(state) => state,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
            return match found {
                Ok(bytes) if bytes > 0 => {
                    Err(unusable(format!("the progress file {} is missing", paths.state.display())))
                }
                _ => Ok(None),
            };
        }
        Err(error) => return Err(unusable(format!("{}: {error}", paths.state.display()))),
    };
    let kept: Result<SavedExport, _> = serde_json::from_slice(&state);
    let kept = kept.map_err(|error| unusable(format!("{}: {error}", paths.state.display())))?;
    if kept.settings != *settings {
        let done = units::plural(kept.place.written.documents, "document");
        return Err(UserError::usage(format!(
            "an earlier export to this file stopped after {done} and used different settings"
        ))
        .why(format!(
            "the earlier settings were {}",
            serde_json::to_string(&kept.settings).unwrap_or_default()
        ))
        .remedy(
            "use the same flags to resume, use --restart to start over, or choose another --out",
        ));
    }
    match found {
        Ok(bytes) if bytes >= kept.place.written.bytes => Ok(Some(kept.place)),
        Ok(bytes) => Err(unusable(format!(
            "the file has {bytes} bytes, but {} were written earlier",
            kept.place.written.bytes
        ))),
        Err(error) => Err(unusable(error.to_string())),
    }
}

/// Keeps how far an export is.
pub(super) struct ExportProgress {
    /// None for standard output.
    paths: Option<ExportPaths>,
    settings: ExportSettings,
    saved: Option<Instant>,
}

impl ExportProgress {
    pub(super) fn new(paths: Option<ExportPaths>, settings: ExportSettings) -> Self {
        Self { paths, settings, saved: None }
    }

    /// Whether a later run can go on.
    pub(super) fn is_resumable(&self) -> bool {
        self.paths.is_some()
    }

    /// Notes where the next page begins, if the last time is a while ago.
    pub(super) fn save_if_due(
        &mut self,
        writer: &mut ExportWriter,
        place: &ExportPosition,
    ) -> anyhow::Result<()> {
        match self.saved {
            Some(saved) if saved.elapsed() < SAVE_EVERY => Ok(()),
            _ => self.save(writer, place),
        }
    }

    /// Notes it now: first what is in the part is made safe, then the word of it.
    pub(super) fn save(
        &mut self,
        writer: &mut ExportWriter,
        place: &ExportPosition,
    ) -> anyhow::Result<()> {
        self.saved = Some(Instant::now());
        let Some(paths) = &self.paths else { return Ok(()) };
        writer.settle()?;
        let kept = SavedExport { settings: self.settings.clone(), place: place.clone() };
        let mut file = tempfile::NamedTempFile::with_prefix_in(".aerodb-export-", paths.folder())?;
        file.write_all(&serde_json::to_vec(&kept)?)?;
        file.as_file().sync_all()?;
        file.persist(&paths.state)?;
        Ok(())
    }
}
