//! Manifests: the objects that a backup consists of. Each is written when all of them are there.

use std::collections::BTreeSet;

use aerodb_proto::BackupManifest;
use futures::{StreamExt, stream};
use prost::Message;
use serde::{Deserialize, Serialize};

use crate::error::{Error, Result};
use crate::log::segment_name;
use crate::object::{ObjectKind, ObjectSealer, check_object, open_object};
use crate::place::{BackupPlace, StoredObject};
use crate::ranges::{ListedFile, read_names};

pub(crate) const FOLDER: &str = "backups";
/// Objects that are read at once while a backup is checked.
const READS_MAX: usize = 8;

/// What the name of a manifest tells. Later backups are greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct BackupName {
    /// The entry of the log at which the state was taken.
    pub index: u64,
    /// The state's revision.
    pub revision: u64,
    /// When it was taken, milliseconds since the epoch.
    pub time_ms: u64,
}

impl BackupName {
    /// The name of `manifest`.
    pub fn of(manifest: &BackupManifest) -> Self {
        let header = manifest.header.clone().unwrap_or_default();
        Self { index: manifest.index, revision: header.revision, time_ms: header.time_ms }
    }

    /// The object.
    pub fn object(&self) -> String {
        format!("{FOLDER}/{:020}-{}-{}", self.index, self.revision, self.time_ms)
    }

    fn parse(object: &str) -> Option<Self> {
        let mut numbers = object.rsplit('/').next()?.split('-').map(|part| part.parse().ok());
        let mut next = || numbers.next().flatten();
        Some(Self { index: next()?, revision: next()?, time_ms: next()? })
    }
}

/// The backups in a place, the oldest first.
///
/// # Errors
/// When the target does not answer.
pub async fn backups(place: &BackupPlace) -> Result<Vec<BackupName>> {
    let objects = place.list(FOLDER).await?;
    Ok(objects.iter().filter_map(|object| BackupName::parse(&object.name)).collect())
}

/// Reads a manifest.
///
/// # Errors
/// When it is missing or damaged, or the target does not answer.
pub async fn read_manifest(place: &BackupPlace, backup: &BackupName) -> Result<BackupManifest> {
    let name = backup.object();
    let content = open_object(&name, &place.get(&name).await?, None)?;
    BackupManifest::decode(&*content).map_err(|error| Error::damaged(&name, &error.to_string()))
}

/// Writes a manifest: from then on there is a backup.
///
/// # Errors
/// When the target does not take it.
pub async fn write_manifest(
    place: &BackupPlace,
    sealer: &ObjectSealer,
    manifest: &BackupManifest,
) -> Result<()> {
    let name = BackupName::of(manifest).object();
    place.put(&name, sealer.seal_open(&name, &manifest.encode_to_vec())?).await
}

/// The files of users that belong to a backup.
///
/// # Errors
/// When a list is missing or damaged, or the target does not answer.
pub async fn listed_files(
    place: &BackupPlace,
    manifest: &BackupManifest,
) -> Result<Vec<ListedFile>> {
    let mut files = Vec::new();
    for list in &manifest.files {
        let name = ObjectKind::Lists.hashed(&manifest.folder, &list.hash);
        files.extend(read_names(&name, &open_object(&name, &place.get(&name).await?, None)?)?);
    }
    Ok(files)
}

/// Returns an object of a backup that is no longer in the target, without checking the log. This
/// lists the objects instead of reading them.
///
/// # Errors
/// When the target is unavailable.
pub async fn find_missing_object(
    place: &BackupPlace,
    manifest: &BackupManifest,
) -> Result<Option<String>> {
    let folder = &manifest.folder;
    let ranges = manifest.ranges.iter().map(|range| ObjectKind::Ranges.hashed(folder, &range.hash));
    let mut missing: BTreeSet<String> = ranges.collect();
    match listed_files(place, manifest).await {
        Err(Error::Missing(name) | Error::Object { name, .. }) => return Ok(Some(name)),
        files => {
            missing.extend(files?.iter().map(|file| ObjectKind::Files.object(folder, &file.name)));
        }
    }
    for kind in [ObjectKind::Ranges, ObjectKind::Files] {
        let mark_found = |object: StoredObject| {
            missing.remove(&object.name);
        };
        place.visit(&kind.folder(folder), mark_found).await?;
    }
    Ok(missing.pop_first())
}

/// Reads all objects of a backup, checks their checksums, and gives those that are not as they
/// should be. It needs no key.
///
/// # Errors
/// When the target does not answer.
pub async fn faults(place: &BackupPlace, manifest: &BackupManifest) -> Result<Vec<Error>> {
    let folder = &manifest.folder;
    let ranges = manifest.ranges.iter().map(|range| ObjectKind::Ranges.hashed(folder, &range.hash));
    let log = manifest.log.iter().map(|part| segment_name(folder, part.first, part.last));
    let lists = manifest.files.iter().map(|list| ObjectKind::Lists.hashed(folder, &list.hash));
    let mut names: Vec<String> = ranges.chain(log).chain(lists).collect();
    match listed_files(place, manifest).await {
        // The list itself is found below.
        Err(fault) if fault.is_damage() => {}
        files => {
            names.extend(files?.iter().map(|file| ObjectKind::Files.object(folder, &file.name)));
        }
    }
    let check = |name: String| async move { check_object(&name, &place.get(&name).await?) };
    let mut checks = stream::iter(names).map(check).buffered(READS_MAX);
    let mut faults = Vec::new();
    while let Some(checked) = checks.next().await {
        match checked {
            Err(fault) if fault.is_damage() => faults.push(fault),
            checked => checked?,
        }
    }
    Ok(faults)
}
