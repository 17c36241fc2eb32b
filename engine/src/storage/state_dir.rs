//! The state directory, which holds generations of the store and a pointer to the current one.
//!
//! ```text
//! state/CURRENT     the name of the current generation, and advice for older binaries; replaced
//!                   by rename
//! state/g-7/        one store
//! ```
//!
//! A snapshot is installed as a new generation next to the old one, and then the pointer is
//! switched. A crash at any point leaves either the old state or the new one, never a mixture.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use aerodb_proto::FEATURE_LEVEL_7;

use crate::storage::error::Error;

const POINTER: &str = "CURRENT";
const POINTER_NEW: &str = "CURRENT.new";
const PREFIX: &str = "g-";
/// Appended to the name in `CURRENT` from feature level 7 on. The first release does not check
/// feature levels, and would corrupt newer data. However, it rejects a name that it cannot parse
/// and prints that name, so the suffix both stops it and tells the operator what to do.
const UPGRADE_SUFFIX: &str = ": install the newer program, keep this folder";

/// The directory that holds the generations of a state.
#[derive(Clone, Debug)]
pub(crate) struct StateDir {
    dir: PathBuf,
}

impl StateDir {
    /// Opens the directory, creating it if it is missing.
    pub(crate) fn open(dir: &Path) -> Result<Self, Error> {
        let new = !dir.exists();
        fs::create_dir_all(dir).map_err(Error::files("creating the state directory"))?;
        if let Some(parent) = dir.parent().filter(|_| new) {
            sync_dir(if parent.as_os_str().is_empty() { Path::new(".") } else { parent })?;
        }
        Ok(Self { dir: dir.to_path_buf() })
    }

    /// Removes all generations except the current one. Only the engine that has the current one
    /// open may call this, because then no other process uses the directory.
    pub(crate) fn clean(&self) -> Result<(), Error> {
        let current = self.current()?;
        for generation in self.list_generations()? {
            if generation != current {
                fs::remove_dir_all(generation)
                    .map_err(Error::files("removing a previous state directory"))?;
            }
        }
        Ok(())
    }

    fn list_generations(&self) -> Result<Vec<PathBuf>, Error> {
        let mut found = Vec::new();
        for entry in fs::read_dir(&self.dir).map_err(Error::files("listing the state directory"))? {
            let entry = entry.map_err(Error::files("listing the state directory"))?;
            if entry.file_name().to_str().is_some_and(|name| parse_generation(name).is_some()) {
                found.push(entry.path());
            }
        }
        Ok(found)
    }

    /// The number of the current generation, or `None` before the first.
    fn read_pointer(&self) -> Result<Option<u64>, Error> {
        let bytes = fs::read(self.dir.join(POINTER));
        match bytes.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()) {
            Ok(name) => match parse_generation(name.trim()) {
                Some(number) => Ok(Some(number)),
                None => Err(ambiguous_state_error(format!(
                    "the {POINTER} file contains {name:?}, which is not a valid state directory \
                     name"
                ))),
            },
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(Error::files("reading the current state pointer")(error)),
        }
    }

    /// Makes older binaries reject the current state if they would misread its feature level.
    pub(crate) fn lock_out_older_binaries(&self, feature_level: u32) -> Result<(), Error> {
        let text = fs::read_to_string(self.dir.join(POINTER))
            .map_err(Error::files("reading the current state pointer"))?;
        if feature_level < FEATURE_LEVEL_7 || text.ends_with(UPGRADE_SUFFIX) {
            Ok(())
        } else {
            self.activate(&self.current()?, feature_level)
        }
    }

    fn generation_path(&self, number: u64) -> PathBuf {
        self.dir.join(format!("{PREFIX}{number}"))
    }

    /// The current generation, or the first if there is none yet. A missing state is an error, and
    /// is never replaced with an empty one (A7).
    pub(crate) fn current(&self) -> Result<PathBuf, Error> {
        let generation = match self.read_pointer()? {
            Some(number) => self.generation_path(number),
            None => return self.prepare_first_generation(),
        };
        match generation.is_dir() {
            true => Ok(generation),
            false => Err(ambiguous_state_error(format!(
                "the current state directory {} does not exist",
                generation.display()
            ))),
        }
    }

    fn prepare_first_generation(&self) -> Result<PathBuf, Error> {
        let first = self.generation_path(1);
        for other in self.list_generations()? {
            // An interrupted first start can leave an empty first generation. Anything else is data
            // whose pointer has been lost.
            let empty = fs::read_dir(&other)
                .map_err(Error::files("listing the files in a state directory"))?
                .next()
                .is_none();
            if other != first || !empty {
                return Err(ambiguous_state_error(format!(
                    "{} exists, but the {POINTER} file that names the current state directory is \
                     missing",
                    other.display()
                )));
            }
        }
        fs::create_dir_all(&first).map_err(Error::files("creating the first state directory"))?;
        self.activate(&first, 0)?;
        Ok(first)
    }

    /// The directory of the next generation. Removes whatever an earlier attempt left there.
    pub(crate) fn next(&self) -> Result<PathBuf, Error> {
        let next = self.generation_path(self.read_pointer()?.unwrap_or(0) + 1);
        if next.exists() {
            fs::remove_dir_all(&next)
                .map_err(Error::files("removing an incomplete state directory"))?;
        }
        Ok(next)
    }

    /// Makes `generation`, whose state has this feature level, the current one. Durable on return.
    pub(crate) fn activate(&self, generation: &Path, feature_level: u32) -> Result<(), Error> {
        let name = generation.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let advice = if feature_level >= FEATURE_LEVEL_7 { UPGRADE_SUFFIX } else { "" };
        sync_dir(generation)?;
        let new = self.dir.join(POINTER_NEW);
        fs::write(&new, format!("{name}{advice}"))
            .map_err(Error::files("writing the current state pointer"))?;
        sync_file(&new)?;
        fs::rename(&new, self.dir.join(POINTER))
            .map_err(Error::files("switching to the new state"))?;
        sync_dir(&self.dir)
    }
}

/// Copies the store in `from` to the new directory `to`. Immutable files are hard-linked.
pub(crate) fn copy_store(from: &Path, to: &Path) -> Result<(), Error> {
    fs::create_dir_all(to).map_err(Error::files("creating a directory for a new state"))?;
    for entry in fs::read_dir(from).map_err(Error::files("listing a snapshot"))? {
        let path = entry.map_err(Error::files("listing a snapshot"))?.path();
        let Some(name) = path.file_name() else { continue };
        let target = to.join(name);
        let immutable = path.extension().is_some_and(|extension| extension == "sst");
        if !(immutable && fs::hard_link(&path, &target).is_ok()) {
            fs::copy(&path, &target).map_err(Error::files("copying a snapshot file"))?;
            sync_file(&target)?;
        }
    }
    sync_dir(to)
}

fn parse_generation(name: &str) -> Option<u64> {
    name.strip_suffix(UPGRADE_SUFFIX).unwrap_or(name).strip_prefix(PREFIX)?.parse().ok()
}

fn ambiguous_state_error(detail: String) -> Error {
    crate::storage::kv::Error::corruption("locating the current state", detail).into()
}

fn sync_file(path: &Path) -> Result<(), Error> {
    File::open(path)
        .and_then(|file| file.sync_all())
        .map_err(Error::files("syncing a file to disk"))
}

fn sync_dir(path: &Path) -> Result<(), Error> {
    File::open(path)
        .and_then(|dir| dir.sync_all())
        .map_err(Error::files("syncing a directory to disk"))
}
