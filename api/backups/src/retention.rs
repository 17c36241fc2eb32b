//! Which backups stay, and what goes with the others.

use std::collections::HashSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use aerodb_backup_target::{
    BackupName, BackupPlace, Error, ObjectKind, StoredObject, backups, listed_files, read_manifest,
    segment_name,
};
use jiff::Timestamp;
use jiff::tz::TimeZone;

use super::plan::BackupRetention;

/// Stored logs and log filters refer to this name.
const LOG_TARGET: &str = "aerodb_api::backups::retention";
/// Objects that no backup refers to stay for a day: one that is under way may.
const REMOVED_AFTER_MS: u64 = 24 * 3_600_000;
/// By how much the clocks of the target and the cluster may differ.
const CLOCKS_DIFFER_MS: u64 = 3_600_000;
/// Objects that are removed together.
const REMOVED_TOGETHER: usize = 1_000;

/// The backups that stay, the newest first. `proven`: the last one that was restored, which always
/// does.
pub(super) fn kept(
    backups: &[BackupName],
    keep: BackupRetention,
    time_zone: &TimeZone,
    proven: Option<BackupName>,
) -> Vec<BackupName> {
    // The last backup of each period is the first one that is met.
    let mut periods: [(usize, HashSet<(i16, i16)>); 3] =
        [keep.daily, keep.weekly, keep.monthly].map(|count| (count, HashSet::new()));
    let newest_first = backups.iter().rev().enumerate();
    let stays = newest_first.filter(|(number, backup)| {
        let time = i64::try_from(backup.time_ms).unwrap_or(i64::MAX);
        let time = Timestamp::from_millisecond(time).unwrap_or(Timestamp::MAX);
        let date = time.to_zoned_datetime(time_zone.clone()).date();
        let week = date.iso_week_date();
        let days = [
            (date.year(), date.day_of_year()),
            (week.year(), week.week().into()),
            (date.year(), date.month().into()),
        ];
        let mut is_last = false;
        for ((count, met), period) in periods.iter_mut().zip(days) {
            is_last |= met.len() < *count && met.insert(period);
        }
        *number < keep.last.max(1) || is_last || proven == Some(**backup)
    });
    stays.map(|(_, backup)| *backup).collect()
}

/// Removes backups that do not stay, and objects that only they needed.
pub(super) async fn tidy(
    place: &BackupPlace,
    keep: BackupRetention,
    time_zone: &TimeZone,
    proven: Option<BackupName>,
) -> Result<Vec<BackupName>, Error> {
    let all = backups(place).await?;
    let mut kept = kept(&all, keep, time_zone, proven);
    let gone = all.iter().filter(|backup| !kept.contains(backup)).map(BackupName::object);
    place.delete(gone.collect()).await?;

    // Any moment from here on can be restored: its log stays, and so do files that were removed
    // before the next backup, which are in no manifest.
    let oldest = kept.iter().take(keep.last.max(1)).next_back();
    let log_from = oldest.map_or(u64::MAX, |oldest| oldest.index);
    let files_from =
        oldest.map_or(u64::MAX, |oldest| oldest.time_ms.saturating_sub(CLOCKS_DIFFER_MS));
    let (mut needed, mut damaged, mut has_all_names) = (HashSet::new(), Vec::new(), true);
    for backup in &kept {
        let manifest = match read_manifest(place, backup).await {
            // Nothing can be restored from it.
            Err(fault) if fault.is_damage() => {
                tracing::warn!(
                    target: LOG_TARGET, event = "backup_damaged",
                    "deleting a damaged backup: {fault}"
                );
                damaged.push(*backup);
                continue;
            }
            manifest => manifest?,
        };
        let folder = &manifest.folder;
        for range in &manifest.ranges {
            needed.insert(digest(&ObjectKind::Ranges.hashed(folder, &range.hash)));
        }
        for segment in &manifest.log {
            needed.insert(digest(&segment_name(folder, segment.first, segment.last)));
        }
        for list in &manifest.files {
            needed.insert(digest(&ObjectKind::Lists.hashed(folder, &list.hash)));
        }
        match listed_files(place, &manifest).await {
            // Any file may belong to this backup.
            Err(fault) if fault.is_damage() => has_all_names = false,
            files => {
                for file in files? {
                    needed.insert(digest(&ObjectKind::Files.object(folder, &file.name)));
                }
            }
        }
    }
    place.delete(damaged.iter().map(BackupName::object).collect()).await?;
    kept.retain(|backup| !damaged.contains(backup));
    for folder in place.folders().await? {
        for kind in ObjectKind::ALL {
            remove_unneeded(place, &kind.folder(&folder), |object| {
                let last = object.name.rsplit('-').next().and_then(|last| last.parse::<u64>().ok());
                let is_recent_log = kind == ObjectKind::Log && last > Some(log_from);
                let is_kept_file = kind == ObjectKind::Files
                    && (object.written_ms >= files_from || !has_all_names);
                needed.contains(&digest(&object.name)) || is_recent_log || is_kept_file
            })
            .await?;
        }
    }
    Ok(kept)
}

/// Removes the old objects of a folder that are not needed.
async fn remove_unneeded(
    place: &BackupPlace,
    folder: &str,
    is_needed: impl Fn(&StoredObject) -> bool,
) -> Result<(), Error> {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    let now_ms = now.map_or(0, |now| now.as_millis() as u64);
    let mut removed = Vec::new();
    let take = |object: StoredObject| {
        let is_old = object.written_ms + REMOVED_AFTER_MS < now_ms;
        if is_old && !is_needed(&object) {
            removed.push(object.name);
        }
    };
    place.visit(folder, take).await?;
    for some in removed.chunks(REMOVED_TOGETHER) {
        place.delete(some.to_vec()).await?;
    }
    Ok(())
}

/// Stands for a name, of which there may be millions. Two names with one digest only keep an object
/// longer.
fn digest(name: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    name.hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::time::{Duration, SystemTime, UNIX_EPOCH};

    use aerodb_backup_target::{BackupTarget, ObjectSealer, TargetSettings, write_manifest};
    use aerodb_proto::{BackupHeader, BackupManifest};

    use super::*;

    const HOUR_MS: u64 = 3_600_000;

    /// A place in `dir` with a backup of each of these ages in hours, the oldest first.
    async fn place(dir: &Path, ages: &[u64]) -> BackupPlace {
        let target = BackupTarget::open(&TargetSettings::Folder(dir.into())).unwrap();
        let (place, sealer) = (target.place("c"), ObjectSealer::new("c", &[], [0; 32]).unwrap());
        let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64;
        for (index, age) in (1..).zip(ages) {
            let time_ms = now_ms - age * HOUR_MS;
            let manifest = BackupManifest {
                header: Some(BackupHeader { time_ms, ..BackupHeader::default() }),
                index,
                folder: sealer.folder().to_owned(),
                ..BackupManifest::default()
            };
            write_manifest(&place, &sealer, &manifest).await.unwrap();
        }
        place
    }

    /// Keeps the last two backups, and nothing else.
    async fn tidied(place: &BackupPlace) -> Vec<u64> {
        let keep = BackupRetention { last: 2, daily: 0, weekly: 0, monthly: 0 };
        let kept = tidy(place, keep, &TimeZone::UTC, None).await.unwrap();
        kept.iter().map(|backup| backup.index).collect()
    }

    #[tokio::test]
    async fn file_that_was_removed_between_backups_stays_as_long_as_the_log() {
        let dir = tempfile::tempdir().unwrap();
        let place = place(dir.path(), &[200, 100, 1]).await;
        for (name, age, stays) in [("old", 150, false), ("between", 50, true)] {
            let object = ObjectKind::Files.object("open", name);
            place.put(&object, b"content".to_vec()).await.unwrap();
            let file = std::fs::File::options()
                .write(true)
                .open(dir.path().join("aerodb-backups/c").join(&object));
            let written = SystemTime::now() - Duration::from_millis(age * HOUR_MS);
            file.unwrap().set_modified(written).unwrap();
            assert_eq!(tidied(&place).await, [3, 2]);
            assert_eq!(place.find(&object).await.unwrap().is_some(), stays, "{name}");
        }
    }

    /// While nodes are upgraded, an older one may do this.
    #[tokio::test]
    async fn backup_of_a_newer_version_stays() {
        let dir = tempfile::tempdir().unwrap();
        let place = place(dir.path(), &[100, 1]).await;
        let newest = backups(&place).await.unwrap().pop().unwrap().object();
        let mut object = place.get(&newest).await.unwrap().to_vec();
        // The version of the format.
        object[7] += 1;
        place.put(&newest, object).await.unwrap();
        let keep = BackupRetention::default();
        assert!(tidy(&place, keep, &TimeZone::UTC, None).await.is_err());
        assert_eq!(backups(&place).await.unwrap().len(), 2);
    }

    /// Backups every six hours for 100 days from 1 January 2026 on.
    fn all() -> Vec<BackupName> {
        let first = "2026-01-01T00:00:00Z".parse::<Timestamp>().unwrap().as_millisecond() as u64;
        let backup = |n| BackupName { index: n, revision: n, time_ms: first + n * 6 * HOUR_MS };
        (0..400).map(backup).collect()
    }

    #[tokio::test]
    async fn damaged_manifest_is_removed_and_stops_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let place = place(dir.path(), &[200, 100, 1]).await;
        let newest = backups(&place).await.unwrap().pop().unwrap();
        place.put(&newest.object(), b"damaged".to_vec()).await.unwrap();
        assert_eq!(tidied(&place).await, [2]);
        assert_eq!(backups(&place).await.unwrap().len(), 1);
    }

    #[test]
    fn last_backup_of_each_period_stays() {
        let check = |keep: [usize; 4], proven: Option<u64>, expected: &[u64]| {
            let [last, daily, weekly, monthly] = keep;
            let keep = BackupRetention { last, daily, weekly, monthly };
            let all = all();
            let proven = proven.map(|index| all[index as usize]);
            let kept = kept(&all, keep, &TimeZone::UTC, proven);
            let kept: Vec<_> = kept.iter().map(|backup| backup.index).collect();
            assert_eq!(kept, expected, "{keep:?}");
        };
        check([2, 0, 0, 0], None, &[399, 398]);
        // Whatever is asked for, there is one.
        check([0, 0, 0, 0], None, &[399]);
        check([1, 3, 0, 0], Some(7), &[399, 395, 391, 7]);
        // 10 April 2026 is a Friday; 31 March is day 90.
        check([1, 0, 2, 2], None, &[399, 379, 359]);
    }
}
