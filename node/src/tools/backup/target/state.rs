//! Puts a state together: ranges become tables, several at once, and the log goes on from there.

use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::slice;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Instant;

use aerodb_backup_target::{
    BackupName, Error, LogChain, ObjectKind, RangePairs, StoredObject, backups, listed_files,
    segments,
};
use aerodb_engine::kv::rocks::RocksEnv;
use aerodb_engine::kv::{self, KeyValue, KvScan, StoreErrorKind};
use aerodb_engine::{Engine, Limits, StateLoader};
use aerodb_proto::{LogSegment, StateRange};
use anyhow::{Context, anyhow, ensure};
use indicatif::ProgressBar;
use tokio::runtime::Handle;

use super::replay::{RestorePoint, fetch, replay};
use super::{FoundBackup, describe};
use crate::shared::exit::UserError;
use crate::shared::output::CommandOutput;
use crate::tools::backup::restore::{RestoreReport, into_data_dir, refuse_local_backup};
use crate::tools::backup::{RestoreCommand, create, keys, unpack};

/// Bytes of the cache of a state that is being made.
const CACHE_BYTES: usize = 64 << 20;
/// Threads that fetch objects. There are more than processors, because they wait for the target.
const THREADS_MAX: usize = 8;
/// Content of ranges that become one table.
const TABLE_BYTES: u64 = 64 << 20;
/// How long before a backup a file may have been sent that it lacks: an upload in parts may take a
/// week, and clocks differ.
const UPLOAD_TIME_MAX_MS: u64 = 8 * 24 * 3_600_000;

/// What becomes of files that users have stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum UserFiles {
    /// They are written beside the state.
    Restored,
    /// They are read and compared with their checksums.
    Checked,
    /// The state is looked into, and no more.
    LeftOut,
}

/// A state to be made, and of what.
pub(super) struct StateAssembly<'a> {
    pub(super) backup: &'a FoundBackup,
    pub(super) point: RestorePoint,
    pub(super) files: UserFiles,
    /// The runtime of the thread that waits for this one.
    pub(super) runtime: &'a Handle,
    pub(super) bar: &'a ProgressBar,
    /// Tells of a gap behind the last state; a backup by itself has none.
    pub(super) output: Option<CommandOutput>,
}

/// `aerodb backup restore --from`.
pub(in crate::tools::backup) async fn restore(
    command: RestoreCommand,
    output: CommandOutput,
) -> anyhow::Result<()> {
    let (begun, keys) = (Instant::now(), keys::identities(&command.key)?);
    let point = command.at.unwrap_or(RestorePoint::Last);
    let mut backup = command.target.find(point, keys).await?;
    backup.check_key()?;
    let runtime = Handle::current();
    let work = move || -> anyhow::Result<()> {
        let (dir, header) =
            (command.data_dir()?, backup.manifest.header.clone().unwrap_or_default());
        refuse_local_backup(&header)?;
        let source = command.target.from.clone().unwrap_or_default();
        let vault_key = command.vault_key.read_or_warn(dir, output);
        let bar = create::bar(output);
        let restored = into_data_dir(dir, &source, vault_key.as_ref(), |state| {
            unpack::check_room(dir, header.content_bytes)?;
            backup.make_state(state, &runtime, output, |backup| {
                let (runtime, bar) = (&runtime, &bar);
                let (files, output) = (UserFiles::Restored, Some(output));
                StateAssembly { backup, point, files, runtime, bar, output }.make(state)
            })
        });
        bar.finish_and_clear();
        RestoreReport { source, dir, begun, header: &header, restored: restored? }.print(output)
    };
    tokio::task::spawn_blocking(work).await?
}

impl StateAssembly<'_> {
    /// Makes the state in the new folder `state`. Blocks.
    pub(super) fn make(&self, state: &Path) -> anyhow::Result<Engine> {
        let manifest = &self.backup.manifest;
        self.bar.set_position(0);
        self.bar.set_length(manifest.header.as_ref().map_or(0, |header| header.content_bytes));
        let env = Arc::new(RocksEnv::new(CACHE_BYTES));
        let loader = StateLoader::create(&*env, state)?;
        side_by_side(&tables(&manifest.ranges), |ranges| {
            let Some(first) = ranges.first() else { return Ok(()) };
            let (assembly, current) = (self, RangePairs::new(Vec::new()));
            let mut pairs = TablePairs { assembly, ranges: ranges.iter(), current };
            Ok(loader.load(first.family, &mut pairs)?)
        })?;
        loader.finish()?;
        let limits = Limits { document_cache_bytes_max: CACHE_BYTES, ..Limits::default() };
        let engine = Engine::open(env, state, limits)?;
        let reached = engine.meta().applied.map_or(0, |last| last.index);
        ensure!(
            reached == manifest.ranges_index,
            "the backed-up ranges do not match the log index in the manifest"
        );
        self.go_on(&engine)?;
        if self.files != UserFiles::LeftOut {
            self.fetch_files(&engine, state)?;
        }
        Ok(engine)
    }

    /// Replays the log up to the moment that is asked for.
    fn go_on(&self, engine: &Engine) -> anyhow::Result<()> {
        let (place, manifest) = (&self.backup.place, &self.backup.manifest);
        let log = match self.point {
            RestorePoint::Backup(_) => manifest.log.clone(),
            _ => {
                let all = self.runtime.block_on(segments(place, &manifest.folder))?;
                LogChain::of(&all, manifest.ranges_index).segments
            }
        };
        let is_there = replay(self.backup, &log, self.point, engine, self.runtime)?;
        match is_there {
            true => Ok(()),
            false => self.explain_end(engine, &log),
        }
    }

    /// Whether the target has entries behind `index`, for whatever keys: there is a gap in between.
    fn goes_on_behind(&self, index: u64) -> anyhow::Result<bool> {
        let place = &self.backup.place;
        for folder in self.runtime.block_on(place.folders())? {
            let log = self.runtime.block_on(segments(place, &folder))?;
            if log.iter().any(|segment| segment.last > index) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The log ends before the moment. Where nothing was written after that, it has been reached.
    fn explain_end(&self, engine: &Engine, log: &[LogSegment]) -> anyhow::Result<()> {
        let (place, meta) = (&self.backup.place, engine.meta());
        let last = BackupName {
            index: log.last().map_or(self.backup.manifest.index, |last| last.last),
            revision: meta.revision,
            time_ms: meta.last_clock_ms(),
        };
        let backups = self.runtime.block_on(backups(place))?;
        // The cluster may have archived more since, which leaves no gap.
        let manifest = &self.backup.manifest;
        let all = self.runtime.block_on(segments(place, &manifest.folder))?;
        let reaches = LogChain::of(&all, manifest.ranges_index).reaches.max(last.index);
        let next = backups.iter().find(|backup| backup.index > reaches);
        let has_gap = next.is_some() || self.goes_on_behind(reaches)?;
        match (self.point, next) {
            (RestorePoint::Backup(_), _) => Err(anyhow!("the backup's log is incomplete")),
            (RestorePoint::Last, _) => {
                if let Some(output) = self.output.filter(|_| has_gap) {
                    let last = describe(&last);
                    let remark = format!("the log has a gap: writes after {last} are missing");
                    self.bar.suspend(|| output.note(remark));
                }
                Ok(())
            }
            (_, Some(next)) => {
                Err(UserError::usage("the requested point in time falls in a gap in the log")
                    .why(format!(
                        "the backup destination was unavailable after {}",
                        describe(&last)
                    ))
                    .remedy(format!("restore to that point, or to {} or later", describe(next)))
                    .into())
            }
            (_, None) if has_gap => {
                Err(UserError::usage("the requested point in time is after a gap in the log")
                    .why(format!(
                        "no backup has been created since the gap, which begins after {}",
                        describe(&last)
                    ))
                    .remedy("omit --at to restore to the start of the gap")
                    .into())
            }
            (RestorePoint::Revision(_), None) => {
                Err(UserError::usage("that revision is not in the backup destination")
                    .why(format!("the latest available is {}", describe(&last)))
                    .into())
            }
            (_, None) => {
                if let Some(output) = self.output {
                    let last = describe(&last);
                    let remark =
                        format!("that time is after the last backed-up write: restoring {last}");
                    self.bar.suspend(|| output.note(remark));
                }
                Ok(())
            }
        }
    }

    /// Fetches files that documents of the state may refer to.
    fn fetch_files(&self, engine: &Engine, state: &Path) -> anyhow::Result<()> {
        let (place, manifest) = (&self.backup.place, &self.backup.manifest);
        let listed = self.runtime.block_on(listed_files(place, manifest));
        let listed = listed.inspect_err(|fault| self.backup.note_damage(fault))?;
        let mut names: Vec<String> = listed.into_iter().map(|file| file.name).collect();
        if !matches!(self.point, RestorePoint::Backup(_)) {
            let folder = ObjectKind::Files.folder(&manifest.folder);
            let objects = self.runtime.block_on(place.list(&folder))?;
            let backup_ms = manifest.header.as_ref().map_or(0, |header| header.time_ms);
            names.extend(later_files(&objects, &folder, backup_ms, engine.meta().revision));
            names.sort_unstable();
            names.dedup();
        }
        side_by_side(&names, |name| {
            let object = ObjectKind::Files.object(&manifest.folder, name);
            let content = fetch(place, &object, self.backup, self.runtime)?;
            if self.files == UserFiles::Restored {
                let path = unpack::content_path(&format!("content/{name}"), state)?;
                let path =
                    path.with_context(|| format!("invalid file name in backup object {object}"))?;
                File::create_new(path)?.write_all(&content)?;
            }
            Ok(())
        })?;
        if self.files == UserFiles::Restored && !names.is_empty() {
            rustix::fs::syncfs(&File::open(state)?)?;
        }
        Ok(())
    }
}

/// The names of files in `folder` that a state of `revision` may have, and a backup of `backup_ms`
/// lacks. Older ones belong to other backups.
fn later_files(
    objects: &[StoredObject],
    folder: &str,
    backup_ms: u64,
    revision: u64,
) -> Vec<String> {
    // A name begins with the revision at which the file was begun.
    let is_known = |name: &str| {
        let begun = name.split_once('/').and_then(|(_, file)| file.split_once('-'));
        begun.is_some_and(|(begun, _)| {
            u64::from_str_radix(begun, 16).is_ok_and(|begun| begun <= revision)
        })
    };
    let since_ms = backup_ms.saturating_sub(UPLOAD_TIME_MAX_MS);
    let later = objects.iter().filter(|object| object.written_ms >= since_ms);
    let names = later.filter_map(|object| {
        let name = object.name.strip_prefix(folder)?.strip_prefix('/')?;
        is_known(name).then(|| name.to_owned())
    });
    names.collect()
}

/// Ranges of one family that follow each other, as many as make a table.
fn tables(ranges: &[StateRange]) -> Vec<&[StateRange]> {
    let mut bytes = 0;
    let is_one_table = |last: &StateRange, next: &StateRange| {
        bytes += last.content_bytes;
        let goes_on = last.family == next.family && bytes < TABLE_BYTES;
        if !goes_on {
            bytes = 0;
        }
        goes_on
    };
    ranges.chunk_by(is_one_table).collect()
}

/// The pairs of some ranges.
struct TablePairs<'r> {
    assembly: &'r StateAssembly<'r>,
    ranges: slice::Iter<'r, StateRange>,
    current: RangePairs,
}

impl KvScan for TablePairs<'_> {
    fn next(&mut self) -> kv::Result<Option<KeyValue<'_>>> {
        let failed = |error: Error| {
            kv::Error::new(StoreErrorKind::Io, "reading the backup", error.to_string())
        };
        while self.current.is_over() {
            let Some(range) = self.ranges.next() else { return Ok(None) };
            let StateAssembly { backup, runtime, bar, .. } = self.assembly;
            let name = ObjectKind::Ranges.hashed(&backup.manifest.folder, &range.hash);
            let content = fetch(&backup.place, &name, backup, runtime);
            let content = content.inspect_err(|fault| backup.note_damage(fault)).map_err(failed)?;
            bar.inc(range.content_bytes);
            self.current = RangePairs::new(content);
        }
        self.current.pair().map_err(failed)
    }
}

/// Does `work` for each of `items`, on several threads. Of several faults the first is reported.
fn side_by_side<T: Sync>(
    items: &[T],
    work: impl Fn(&T) -> anyhow::Result<()> + Sync,
) -> anyhow::Result<()> {
    let next = AtomicUsize::new(0);
    let take = || -> Result<(), (usize, anyhow::Error)> {
        loop {
            let number = next.fetch_add(1, Ordering::Relaxed);
            let Some(item) = items.get(number) else { return Ok(()) };
            if let Err(error) = work(item) {
                // The other threads end after their present item.
                next.store(items.len(), Ordering::Relaxed);
                return Err((number, error));
            }
        }
    };
    let processors = thread::available_parallelism().map_or(1, usize::from);
    let count = (2 * processors).min(THREADS_MAX).min(items.len());
    let ended: Vec<_> = thread::scope(|scope| {
        let threads: Vec<_> = (0..count).map(|_| scope.spawn(take)).collect();
        threads
            .into_iter()
            .map(|thread| thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            .collect()
    });
    let faults = ended.into_iter().filter_map(Result::err);
    faults.min_by_key(|(number, _)| *number).map_or(Ok(()), |(_, error)| Err(error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restore_leaves_out_files_of_other_backups() {
        let backup_ms = 10 * UPLOAD_TIME_MAX_MS;
        let object = |name: &str, written_ms: u64| StoredObject {
            name: format!("open/files/{name}"),
            bytes: 1,
            written_ms,
        };
        let objects = [
            object("00/5-old", 1),
            object("00/6-unfinished", backup_ms - 1),
            object("01/9-later", backup_ms + 1),
            object("02/b-unknown", backup_ms + 2),
        ];
        let found = later_files(&objects, "open/files", backup_ms, 10);
        assert_eq!(found, ["00/6-unfinished", "01/9-later"]);
    }
}
