//! A cgroup that caps the memory of one node.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

/// The memory of each node.
pub(super) const NODE_BYTES_MAX: u64 = 1 << 30;

/// The memory limit and the swap limit, in cgroup v2 and v1. The v1 swap limit includes memory.
const LIMIT_FILES: [(&str, &str, u64); 2] = [
    ("memory.max", "memory.swap.max", 0),
    ("memory.limit_in_bytes", "memory.memsw.limit_in_bytes", NODE_BYTES_MAX),
];

/// Removed when dropped, which succeeds once its processes have exited.
pub(super) struct MemoryCap(PathBuf);

impl MemoryCap {
    /// Creates a cgroup for the node `id` below `parent`.
    pub(super) fn create(parent: &Path, id: u64) -> Result<Self> {
        let directory = parent.join(format!("aerodb-abuse-{}-{id}", std::process::id()));
        fs::create_dir(&directory).with_context(|| format!("creating {}", directory.display()))?;
        let cap = Self(directory);
        let files = LIMIT_FILES.into_iter().find(|(memory, ..)| cap.0.join(memory).exists());
        let (memory, swap, swap_bytes) = files.with_context(|| {
            format!("{} does not give its children the memory controller", parent.display())
        })?;
        cap.write(memory, NODE_BYTES_MAX)?;
        if cap.0.join(swap).exists() {
            cap.write(swap, swap_bytes)?;
        }
        Ok(cap)
    }

    fn write(&self, name: &str, value: u64) -> Result<()> {
        let file = self.0.join(name);
        fs::write(&file, value.to_string()).with_context(|| format!("writing {}", file.display()))
    }

    /// Writes a script into `directory` that enters the cgroup and then executes `binary`. A node
    /// reads its memory limit at startup, and memory stays charged to the cgroup in which it was
    /// allocated, so moving a running node would not cap it.
    pub(super) fn write_launcher(&self, directory: &Path, binary: &Path) -> Result<PathBuf> {
        let name = self.0.file_name().context("the cgroup has no name")?;
        let (launcher, procs) = (directory.join(name), self.0.join("cgroup.procs"));
        let script =
            format!("#!/bin/sh\necho $$ > {} && exec {} \"$@\"\n", quote(&procs), quote(binary));
        fs::write(&launcher, script).with_context(|| format!("writing {}", launcher.display()))?;
        fs::set_permissions(&launcher, PermissionsExt::from_mode(0o755))?;
        Ok(launcher)
    }

    /// Fails unless the process `pid` is in this cgroup.
    pub(super) fn check_member(&self, pid: u32) -> Result<()> {
        let members = fs::read_to_string(self.0.join("cgroup.procs"))?;
        let is_member = members.lines().any(|line| line.parse() == Ok(pid));
        ensure!(is_member, "process {pid} is not in {}", self.0.display());
        Ok(())
    }
}

fn quote(path: &Path) -> String {
    format!("'{}'", path.display().to_string().replace('\'', r"'\''"))
}

impl Drop for MemoryCap {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir(&self.0) {
            eprintln!("failed to remove {}: {error}", self.0.display());
        }
    }
}
