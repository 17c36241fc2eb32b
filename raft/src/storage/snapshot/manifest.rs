//! A snapshot's manifest: the names, sizes and checksums of its files.
//!
//! It is stored next to the files as `MANIFEST.aerodb`. It is sent before them, and is validated
//! before use. RocksDB's own `CURRENT`, `MANIFEST-*` and `OPTIONS-*` are treated as ordinary files.

use std::fs::{self, File, Metadata};
use std::io::{self, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use aerodb_proto as proto;
use prost::Message;

use super::SnapshotDir;
use crate::base::convert;
use crate::base::types::SnapshotMeta;

/// The manifest's own file, which is not part of the snapshot.
pub(crate) const FILE_NAME: &str = "MANIFEST.aerodb";

/// The maximum number of files in a snapshot.
pub(crate) const FILES_MAX: usize = 100_000;

/// The maximum length of a file name.
pub(crate) const NAME_BYTES_MAX: usize = 128;

/// The maximum total size of the files.
pub(crate) const SIZE_BYTES_MAX: u64 = 1 << 50;

/// The read buffer size for computing checksums.
const READ_BYTES: usize = 256 << 10;

/// First bytes of a manifest file.
const MAGIC: &[u8; 8] = b"AERODBS1";

/// A manifest that cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("invalid snapshot manifest: {0}")]
pub(crate) struct InvalidManifest(String);

impl From<InvalidManifest> for io::Error {
    fn from(error: InvalidManifest) -> Self {
        io::Error::new(io::ErrorKind::InvalidData, error)
    }
}

/// Lists the files in `dir` with their checksums, sorted by name. Reads only the files not shared
/// with the `former` snapshot, so the cost depends on the writes since then, not on the data size.
pub(crate) fn scan(
    dir: &Path,
    former: Option<&SnapshotDir>,
) -> io::Result<Vec<proto::SnapshotFile>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name();
        let name =
            name.to_str().ok_or_else(|| InvalidManifest(format!("invalid file name {name:?}")))?;
        if name == FILE_NAME {
            continue;
        }
        if !entry.file_type()?.is_file() {
            return Err(InvalidManifest(format!("{name} is not a regular file")).into());
        }
        check_name(name)?;
        let metadata = entry.metadata()?;
        let (size_bytes, crc32c) =
            match former.and_then(|former| find_linked_file(former, name, &metadata)) {
                Some(known) => (known.size_bytes, known.crc32c),
                None => checksum(&entry.path())?,
            };
        files.push(proto::SnapshotFile { name: name.to_owned(), size_bytes, crc32c });
    }
    files.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(files)
}

/// The manifest entry for `name`, if `snapshot` has a hard link to the same file. Checkpoints link
/// only immutable files.
fn find_linked_file<'s>(
    snapshot: &'s SnapshotDir,
    name: &str,
    metadata: &Metadata,
) -> Option<&'s proto::SnapshotFile> {
    let files = &snapshot.manifest.files;
    let known = &files[files.binary_search_by(|file| file.name.as_str().cmp(name)).ok()?];
    let existing = fs::metadata(snapshot.path().join(name)).ok()?;
    let is_same = (existing.dev(), existing.ino()) == (metadata.dev(), metadata.ino());
    is_same.then_some(known)
}

/// The size and CRC-32C of a file.
pub(crate) fn checksum(path: &Path) -> io::Result<(u64, u32)> {
    let mut file = File::open(path)?;
    let mut buffer = vec![0; READ_BYTES];
    let (mut size, mut crc) = (0, 0);
    loop {
        match file.read(&mut buffer) {
            Ok(0) => return Ok((size, crc)),
            Ok(n) => {
                size += n as u64;
                crc = crc32c::crc32c_append(crc, &buffer[..n]);
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}

/// Checks that a file in `dir` has the size and checksum that the manifest lists for it.
pub(crate) fn verify_file(dir: &Path, file: &proto::SnapshotFile) -> io::Result<()> {
    let path = dir.join(&file.name);
    match checksum(&path) {
        Ok(found) if found == (file.size_bytes, file.crc32c) => Ok(()),
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Err(io::Error::new(
            io::ErrorKind::InvalidData,
            format!("{} is missing or does not match its checksum", path.display()),
        )),
    }
}

/// Writes the manifest into the snapshot's directory, atomically and durably.
pub(crate) fn write(dir: &Path, manifest: &proto::SnapshotManifest) -> io::Result<()> {
    let body = manifest.encode_to_vec();
    let temporary = dir.join(format!("{FILE_NAME}.new"));
    let mut file = File::create(&temporary)?;
    file.write_all(MAGIC)?;
    file.write_all(&crc32c::crc32c(&body).to_le_bytes())?;
    file.write_all(&body)?;
    file.sync_all()?;
    drop(file);
    fs::rename(&temporary, dir.join(FILE_NAME))?;
    sync_dir(dir)
}

/// Reads and validates the manifest in `dir`, without checking the files.
pub(crate) fn read(dir: &Path) -> io::Result<proto::SnapshotManifest> {
    let bytes = fs::read(dir.join(FILE_NAME))?;
    let damaged = || InvalidManifest("the manifest file is corrupt".to_owned());
    let (magic, rest) = bytes.split_first_chunk::<8>().ok_or_else(damaged)?;
    let (crc, body) = rest.split_first_chunk::<4>().ok_or_else(damaged)?;
    if magic != MAGIC || crc32c::crc32c(body) != u32::from_le_bytes(*crc) {
        return Err(damaged().into());
    }
    let manifest = proto::SnapshotManifest::decode(body)
        .map_err(|error| InvalidManifest(error.to_string()))?;
    check(&manifest)?;
    Ok(manifest)
}

/// Checks that `dir` contains exactly the manifest's files, with matching checksums. Reads all of
/// them.
#[cfg(test)]
pub(crate) fn verify(dir: &Path, manifest: &proto::SnapshotManifest) -> io::Result<()> {
    let mut expected = manifest.files.clone();
    expected.sort_by(|a, b| a.name.cmp(&b.name));
    let found = scan(dir, None)?;
    if found == expected {
        return Ok(());
    }
    let odd = expected
        .iter()
        .find(|file| !found.contains(file))
        .or_else(|| found.iter().find(|f| !expected.contains(f)));
    let name = odd.map_or("", |file| file.name.as_str());
    Err(InvalidManifest(format!(
        "snapshot file {name} is missing, corrupt or not listed in the manifest"
    ))
    .into())
}

/// Rejects a manifest that [`scan`] could not have produced. Manifests are untrusted input.
pub(crate) fn check(manifest: &proto::SnapshotManifest) -> Result<(), InvalidManifest> {
    if manifest.last_log_id.is_none() {
        return Err(InvalidManifest("the log ID is missing".to_owned()));
    }
    if manifest.files.len() > FILES_MAX {
        return Err(InvalidManifest(format!(
            "it lists {} files, but the limit is {FILES_MAX}",
            manifest.files.len()
        )));
    }
    let mut names = std::collections::BTreeSet::new();
    let mut total: u64 = 0;
    for file in &manifest.files {
        check_name(&file.name)?;
        if !names.insert(&file.name) {
            return Err(InvalidManifest(format!("the file {} is listed twice", file.name)));
        }
        total = total.saturating_add(file.size_bytes);
    }
    if total > SIZE_BYTES_MAX {
        return Err(InvalidManifest(format!(
            "the total size is {total} bytes, but the limit is {SIZE_BYTES_MAX}"
        )));
    }
    Ok(())
}

/// A plain name: letters, digits, `.`, `_` and `-`, not hidden, and not the manifest's own.
fn check_name(name: &str) -> Result<(), InvalidManifest> {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    let good = !name.is_empty()
        && name.len() <= NAME_BYTES_MAX
        && !name.starts_with('.')
        && !name.starts_with(FILE_NAME)
        && name.bytes().all(plain);
    if good { Ok(()) } else { Err(InvalidManifest(format!("invalid snapshot file name {name:?}"))) }
}

/// A name derived from the log ID and the files, so that snapshots with the same log ID but
/// different contents get different names.
pub(crate) fn name(manifest: &proto::SnapshotManifest) -> String {
    let id = manifest.last_log_id.unwrap_or_default();
    let mut digest = 0;
    for file in &manifest.files {
        digest = crc32c::crc32c_append(digest, &file.encode_length_delimited_to_vec());
    }
    format!("{:020}-{:020}-{digest:08x}", id.index, id.term)
}

/// The snapshot's metadata for openraft.
pub(crate) fn meta(manifest: &proto::SnapshotManifest) -> Result<SnapshotMeta, InvalidManifest> {
    let stored = manifest.membership.clone().unwrap_or_default();
    let last_membership =
        convert::stored_membership(&stored).map_err(|error| InvalidManifest(error.to_string()))?;
    Ok(SnapshotMeta {
        last_log_id: manifest.last_log_id.as_ref().map(convert::log_id),
        last_membership,
    })
}

/// Fsyncs a directory, which makes its entries durable.
pub(crate) fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn manifest(files: Vec<proto::SnapshotFile>) -> proto::SnapshotManifest {
        let last_log_id = Some(proto::LogId { term: 3, index: 17 });
        proto::SnapshotManifest {
            last_log_id,
            files,
            revision: 9,
            cluster_id: "c".to_owned(),
            membership: None,
        }
    }

    fn file(name: &str) -> proto::SnapshotFile {
        proto::SnapshotFile { name: name.to_owned(), size_bytes: 1, crc32c: 0 }
    }

    #[test]
    fn a_manifest_comes_back_and_matches_its_files() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("CURRENT"), b"MANIFEST-000004\n").unwrap();
        fs::write(dir.path().join("000012.sst"), vec![7; READ_BYTES + 1]).unwrap();
        fs::write(dir.path().join("000013.log"), b"").unwrap();
        let made = manifest(scan(dir.path(), None).unwrap());
        assert_eq!(
            made.files.iter().map(|f| f.name.as_str()).collect::<Vec<_>>(),
            ["000012.sst", "000013.log", "CURRENT"]
        );
        write(dir.path(), &made).unwrap();
        assert_eq!(read(dir.path()).unwrap(), made);
        verify(dir.path(), &made).unwrap();

        fs::write(dir.path().join("000012.sst"), vec![8; READ_BYTES + 1]).unwrap();
        assert!(verify(dir.path(), &made).unwrap_err().to_string().contains("000012.sst"));
    }

    /// Damage to a shared file gets no new checksum either: it is found when the file is sent.
    #[test]
    fn files_of_the_former_snapshot_are_not_read_again() {
        let root = tempfile::tempdir().unwrap();
        let [first, second] = ["first", "second"].map(|name| root.path().join(name));
        for dir in [&first, &second] {
            fs::create_dir(dir).unwrap();
            fs::write(dir.join("CURRENT"), &dir.file_name().unwrap().as_encoded_bytes()[..5])
                .unwrap();
        }
        fs::write(first.join("000012.sst"), b"table").unwrap();
        fs::hard_link(first.join("000012.sst"), second.join("000012.sst")).unwrap();
        fs::write(second.join("000013.sst"), b"new table").unwrap();
        let former = SnapshotDir::new(first.clone(), manifest(scan(&first, None).unwrap()));
        let whole = scan(&second, None).unwrap();
        assert_eq!(scan(&second, Some(&former)).unwrap(), whole);

        fs::write(second.join("000012.sst"), b"tabld").unwrap();
        assert_eq!(scan(&second, Some(&former)).unwrap(), whole);
        assert_ne!(scan(&second, None).unwrap(), whole);
    }

    #[test]
    fn a_damaged_manifest_is_noticed() {
        let dir = tempfile::tempdir().unwrap();
        write(dir.path(), &manifest(vec![file("a")])).unwrap();
        let path = dir.path().join(FILE_NAME);
        let whole = fs::read(&path).unwrap();
        for at in 0..whole.len() {
            let mut bytes = whole.clone();
            bytes[at] ^= 1;
            fs::write(&path, &bytes).unwrap();
            assert!(read(dir.path()).is_err(), "byte {at}");
            fs::write(&path, &whole[..at]).unwrap();
            assert!(read(dir.path()).is_err(), "cut at {at}");
        }
    }

    #[test]
    fn hostile_file_names_are_refused() {
        let long = "x".repeat(NAME_BYTES_MAX + 1);
        for name in [
            "",
            ".",
            "..",
            "../x",
            "a/b",
            "/etc/passwd",
            "a\\b",
            "a\0b",
            ".hidden",
            "ü",
            FILE_NAME,
            &long,
        ] {
            assert!(check(&manifest(vec![file(name)])).is_err(), "{name:?}");
        }
        for name in ["CURRENT", "MANIFEST-000004", "OPTIONS-000007", "000012.sst", "IDENTITY"] {
            check(&manifest(vec![file(name)])).unwrap();
        }
        assert!(check(&manifest(vec![file("a"), file("a")])).is_err());
        let huge = proto::SnapshotFile { size_bytes: u64::MAX, ..file("a") };
        assert!(check(&manifest(vec![huge, file("b")])).is_err());
    }

    #[test]
    fn snapshot_name_follows_from_its_files() {
        let first = manifest(vec![file("a")]);
        assert_eq!(name(&first), name(&first.clone()));
        assert_ne!(name(&first), name(&manifest(vec![file("b")])));
    }
}
