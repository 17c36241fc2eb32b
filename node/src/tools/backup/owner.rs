//! Files that root makes for a node belong to the node's user, or its service could not open them.

use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::Path;

/// Gives `path`, and everything in it, the owner and group that the folder `like` has. Only root
/// can, and nobody else needs it.
pub(in crate::tools) fn give_to_owner_of(like: &Path, path: &Path) -> io::Result<()> {
    let owner = fs::metadata(like)?;
    match rustix::process::geteuid().is_root() {
        true => give(path, owner.uid(), owner.gid()),
        false => Ok(()),
    }
}

fn give(path: &Path, user: u32, group: u32) -> io::Result<()> {
    let is = fs::symlink_metadata(path)?;
    if (is.uid(), is.gid()) != (user, group) {
        lchown(path, Some(user), Some(group))?;
    }
    if is.is_dir() {
        for entry in fs::read_dir(path)? {
            give(&entry?.path(), user, group)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restored_files_belong_to_the_owner_of_their_folder() {
        let folder = tempfile::tempdir().unwrap();
        let (dir, inner) = (folder.path().join("data"), folder.path().join("data/state"));
        fs::create_dir_all(&inner).unwrap();
        fs::write(inner.join("a"), "").unwrap();
        if !rustix::process::geteuid().is_root() {
            return give_to_owner_of(&dir, &inner).unwrap();
        }
        lchown(&dir, Some(1234), Some(1235)).unwrap();
        give_to_owner_of(&dir, &inner).unwrap();
        for path in [inner.join("a"), inner] {
            let is = fs::metadata(path).unwrap();
            assert_eq!((is.uid(), is.gid()), (1234, 1235));
        }
    }
}
