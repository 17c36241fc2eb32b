//! Verification of the state's files.

use std::path::Path;

use super::Engine;
use crate::storage::error::Error;
use crate::storage::kv::{self, StoreEnv};
use crate::storage::state::SPEC;
use crate::storage::state_dir::StateDir;

impl Engine {
    /// Verifies every block of the state in `dir`, which must not be open.
    ///
    /// # Errors
    /// If the state is damaged or cannot be read.
    pub fn verify_closed(env: &dyn StoreEnv, dir: &Path) -> Result<(), Error> {
        Ok(kv::verify_if_present(env, &StateDir::open(dir)?.current()?, &SPEC)?)
    }

    /// Verifies every block of the checkpoint in `dir`, reading at most `bytes_per_second`.
    ///
    /// # Errors
    /// If the checkpoint is damaged or cannot be read.
    pub fn verify_copy(&self, dir: &Path, bytes_per_second: Option<u64>) -> Result<(), Error> {
        Ok(self.env.verify(dir, &SPEC, bytes_per_second)?)
    }

    /// [`Engine::verify_copy`] at full speed, before an engine is open.
    ///
    /// # Errors
    /// If the checkpoint is damaged or cannot be read.
    pub fn verify_copy_with(env: &dyn StoreEnv, dir: &Path) -> Result<(), Error> {
        Ok(env.verify(dir, &SPEC, None)?)
    }

    /// Checks that the `CURRENT` file names the state directory in use, so that a restart would
    /// open the same data.
    ///
    /// # Errors
    /// If that file is damaged or cannot be read.
    pub fn verify_pointer(&self) -> Result<(), Error> {
        let _writing = self.writing.lock();
        if self.state_dir.current()? == self.current().generation.path() {
            return Ok(());
        }
        Err(kv::Error::corruption(
            "checking the state",
            "the CURRENT file points to a different state directory than the one in use",
        )
        .into())
    }
}
