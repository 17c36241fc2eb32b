//! Installs binaries from conda-forge, for products that Debian lacks or has in an old version.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::packages::{run, tools_folder};

/// Marks a complete installation, so that an interrupted one is repeated.
const COMPLETE_MARKER: &str = ".complete";

/// A binary and the packages that provide it.
pub(crate) struct CondaProgram {
    /// The name of the binary.
    name: &'static str,
    /// The packages, as conda match specifications.
    packages: &'static [&'static str],
}

/// MongoDB 8 is not used because it refuses to start on many Linux kernels from 6.19 on.
pub(crate) const MONGODB: CondaProgram =
    CondaProgram { name: "mongod", packages: &["mongodb=7.0"] };
pub(crate) const POSTGRES: CondaProgram =
    CondaProgram { name: "postgres", packages: &["postgresql=18", "pgvector=0.8"] };
pub(crate) const MEILISEARCH: CondaProgram =
    CondaProgram { name: "meilisearch", packages: &["meilisearch=1.5"] };
pub(crate) const NODE: CondaProgram = CondaProgram { name: "node", packages: &["nodejs=24"] };

impl CondaProgram {
    /// Returns the path of the binary. The first call installs it in its own environment in
    /// `tools/peers/conda` of the target directory.
    pub(crate) fn find_or_install(&self) -> Result<PathBuf> {
        let prefix = tools_folder()?.join("conda").join(self.packages.join("_").replace('=', "-"));
        let marker = prefix.join(COMPLETE_MARKER);
        if !marker.is_file() {
            let packages = self.packages.join(" ");
            eprintln!("installing {packages} from conda-forge in {}", prefix.display());
            if prefix.exists() {
                std::fs::remove_dir_all(&prefix)?;
            }
            run(Command::new("micromamba")
                .args(["create", "--yes", "--override-channels", "--channel", "conda-forge"])
                .arg("--prefix")
                .arg(&prefix)
                .args(self.packages))
            .with_context(|| {
                format!("cannot install {packages}, which requires micromamba on PATH")
            })?;
            std::fs::write(&marker, "")?;
        }
        let path = prefix.join("bin").join(self.name);
        ensure!(path.is_file(), "{} is missing: delete {}", path.display(), prefix.display());
        Ok(path)
    }
}
