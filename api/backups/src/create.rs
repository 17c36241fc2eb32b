//! Makes a backup in the target: the log since the last one, or the whole state, cut anew. Nothing
//! is gathered on the way: one range after the other is compressed and sent.

use std::collections::{HashMap, HashSet};
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use aerodb_backup_target::{
    BackupName, CutRange, Error, ListedFile, LogChain, NameList, NameLists, ObjectKind,
    RangeCutter, StoredObject, backups, find_missing_object, open_object, read_manifest,
    read_names, segments, write_manifest,
};
use aerodb_proto::{BackupEncryption, BackupHeader, BackupManifest, FileList, StateRange};
use aerodb_raft::{Checkpoint, ReadConsistency};
use bytes::Bytes;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::archive::{begin_log, is_kept, send_file, send_log};
use super::job::MadeBackup;
use super::plan::{BackupPlan, OpenedTarget};
use crate::routes::throttle::{CpuThrottle, RevisionSource};
use aerodb_api_blobs::ContentFile;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;

/// Stored logs and log filters refer to this name.
const LOG_TARGET: &str = "aerodb_api::backups::create";
/// The state is cut anew once the log since then takes this part of its ranges: a restore replays
/// it.
const CHANGES_PART: u64 = 4;
/// Niceness of the thread that reads the state: it gets a tenth of a request's share of a busy
/// processor.
const NICENESS: i32 = 10;
/// Free bytes of the node's disk at which a backup gives up.
const ROOM_BYTES: u64 = 1 << 30;
/// Bytes that are read between two looks at the processor time.
const PAUSE_BYTES: usize = 256 << 10;

/// The work on one backup.
pub(super) struct BackupMaker<'b> {
    pub(super) state: &'b ApiState,
    pub(super) plan: &'b BackupPlan,
    /// Cancelled when another node has the job.
    pub(super) stop: &'b CancellationToken,
    /// False: the last backup could not be restored, and nothing that is there counts.
    pub(super) trusts_target: bool,
}

/// Ranges that the target has, by their hashes: how many bytes each takes there.
type KnownRanges = HashMap<Bytes, u64>;

/// What a thread of its own found in a checkpoint.
struct ReadState {
    /// Empty unless they were asked for.
    ranges: Vec<StateRange>,
    sent_bytes: u64,
    digest: String,
}

impl BackupMaker<'_> {
    /// Makes the backup.
    pub(super) async fn make(&self) -> Result<MadeBackup, Error> {
        let target = self.plan.open(&self.state.handle().cluster_id()).await?;
        target.place.check_mark(&self.plan.mark).await?;
        begin_log(self.state, &target).await?;
        // Before the copy: nothing that it refers to is removed.
        let frozen = self.state.content().freeze().await;
        let checkpoint = self.checkpoint().await?;
        let meta = checkpoint.contents.meta;
        let index = meta.applied.map_or(0, |last| last.index);
        let mut files = frozen.files(meta.revision, true).await.map_err(refused)?;
        files.sort_unstable_by(|one, other| one.name.cmp(&other.name));

        let former = self.former(&target).await?;
        // Before the log: whoever restores an entry needs the files that it refers to.
        let (lists, files_sent) = self.send_lists(&target, former.as_ref(), &files).await?;
        // All files are there: the state may take long, and removed files need not wait for it.
        drop(frozen);
        let chain = match &former {
            Some(former) => self.log_since(&target, former, index).await?,
            None => None,
        };
        let is_continuous = chain.is_some();
        let former_ranges = former.iter().flat_map(|former| &former.ranges);
        let ranges_bytes: u64 = former_ranges.clone().map(|range| range.stored_bytes).sum();
        let log = chain.filter(|chain| chain.stored_bytes() <= ranges_bytes / CHANGES_PART);
        let known = log
            .is_none()
            .then(|| former_ranges.map(|range| (range.hash.clone(), range.stored_bytes)).collect());
        let read = self.read_state(&target, &checkpoint, known).await?;
        let mut manifest = BackupManifest {
            index,
            digest: read.digest,
            ranges_index: index,
            ranges: read.ranges,
            files: lists,
            sent_bytes: read.sent_bytes + files_sent,
            folder: target.sealer.folder().to_owned(),
            ..BackupManifest::default()
        };
        if let (Some(former), Some(chain)) = (former, log) {
            let new = chain.segments.iter().filter(|segment| segment.last > former.index);
            manifest.sent_bytes += new.map(|segment| segment.stored_bytes).sum::<u64>();
            (manifest.ranges, manifest.ranges_index) = (former.ranges, former.ranges_index);
            manifest.log = chain.segments;
        }
        let content_bytes = manifest.ranges.iter().map(|range| range.content_bytes).sum::<u64>()
            + manifest.files.iter().map(|list| list.content_bytes).sum::<u64>();
        let encryption = match target.sealer.encrypts() {
            true => BackupEncryption::Age,
            false => BackupEncryption::None,
        };
        manifest.header = Some(BackupHeader {
            id: index.to_string(),
            cluster_id: checkpoint.contents.cluster_id.clone(),
            node_id: self.state.node_id(),
            version: self.state.options().backup_version(),
            revision: meta.revision,
            time_ms: meta.last_clock_ms(),
            feature_level: meta.level_in_force(),
            parts: (manifest.ranges.len() + manifest.log.len()) as u64
                + manifest.files.iter().map(|list| 1 + list.files).sum::<u64>(),
            content_bytes,
            encryption: encryption.into(),
            ..BackupHeader::default()
        });
        // If a disk was unmounted meanwhile, the rest went into the empty folder below it.
        target.place.check_mark(&self.plan.mark).await?;
        write_manifest(&target.place, &target.sealer, &manifest).await?;
        // Rewriting the marker keeps lifecycle rules from expiring it.
        if let Err(error) = target.place.mark(&self.plan.mark).await {
            tracing::warn!(
                target: LOG_TARGET,
                "failed to rewrite the marker in the backup destination: {error}"
            );
        }
        let (name, sent_bytes) = (BackupName::of(&manifest), manifest.sent_bytes);
        Ok(MadeBackup { name, content_bytes, sent_bytes, is_continuous })
    }

    async fn checkpoint(&self) -> Result<Checkpoint, Error> {
        let (handle, mut id) = (self.state.handle(), [0; 16]);
        handle.random(&mut id);
        let id = hex::encode(id);
        let time = self.state.options().read_timeout;
        let copied = handle.checkpoint(&id, ReadConsistency::Linearizable, time).await;
        copied.map_err(|error| Error::Node(format!("failed to create a checkpoint: {error}")))
    }

    /// The last backup, unless it is encrypted for other keys, damaged or incomplete.
    async fn former(&self, target: &OpenedTarget) -> Result<Option<BackupManifest>, Error> {
        let last = backups(&target.place).await?.pop().filter(|_| self.trusts_target);
        let Some(last) = last else { return Ok(None) };
        let manifest = match read_manifest(&target.place, &last).await {
            Ok(found) if found.folder == target.sealer.folder() => found,
            Err(error) if !error.is_damage() => return Err(error),
            _ => return Ok(None),
        };
        let Some(object) = find_missing_object(&target.place, &manifest).await? else {
            return Ok(Some(manifest));
        };
        tracing::warn!(
            target: LOG_TARGET,
            event = "backup_object_missing",
            "starting a full backup because {object} of the previous one is missing or damaged; \
             check that no lifecycle rule applies to the backup destination"
        );
        Ok(None)
    }

    /// The log from the ranges of `former` up to the entry `index`; `None` where it has a gap.
    async fn log_since(
        &self,
        target: &OpenedTarget,
        former: &BackupManifest,
        index: u64,
    ) -> Result<Option<LogChain>, Error> {
        let mut log = segments(&target.place, target.sealer.folder()).await?;
        let mut chain = LogChain::of(&log, former.ranges_index);
        if chain.reaches < index {
            let sent = send_log(self.state, target, chain.reaches + 1, index).await?;
            let Some(sent) = sent else { return Ok(None) };
            log.extend(sent);
            log.sort_unstable_by_key(|segment| (segment.first, segment.last));
            chain = LogChain::of(&log, former.ranges_index);
        }
        Ok(Some(chain.up_to(index)).filter(|chain| chain.reaches >= index))
    }

    /// Sends files of users that are not in the target yet, and the lists of all.
    async fn send_lists(
        &self,
        target: &OpenedTarget,
        former: Option<&BackupManifest>,
        files: &[ContentFile],
    ) -> Result<(Vec<FileList>, u64), Error> {
        let folder = target.sealer.folder();
        let (mut lists, mut sent_bytes) = (Vec::new(), 0);
        let (mut changed, former) =
            (Vec::new(), former.map_or(&[][..], |former| &former.files[..]));
        for (list, range) in cut(files) {
            let hash = target.sealer.hash(list.content.as_bytes());
            let known = former.iter().find(|known| known.hash == hash);
            let name = ObjectKind::Lists.hashed(folder, &hash);
            let mut listed = FileList {
                hash: hash.into(),
                files: list.files,
                content_bytes: list.bytes,
                stored_bytes: 0,
            };
            match known {
                Some(known) => listed.stored_bytes = known.stored_bytes,
                None => {
                    // Nodes, which have no secret key, must be able to read it.
                    let object = target.sealer.seal_open(&name, list.content.as_bytes())?;
                    listed.stored_bytes = object.len() as u64;
                    target.place.put(&name, object).await?;
                    changed.push(range);
                }
            }
            lists.push(listed);
        }
        // Most files of a list that has changed were in a former one.
        let is_gone = |known: &&FileList| lists.iter().all(|list| list.hash != known.hash);
        let gone: Vec<&FileList> = former.iter().filter(is_gone).collect();
        let there = match changed.is_empty() {
            true => HashSet::new(),
            false => names(target, &gone).await?,
        };
        let changed = changed.into_iter().flat_map(|range| &files[range]);
        let new: Vec<&ContentFile> = changed.filter(|file| !there.contains(&file.name)).collect();
        for file in new {
            self.check_stopped()?;
            let name = ObjectKind::Files.object(folder, &file.name);
            let found = target.place.find(&name).await?;
            let is_there =
                |found: StoredObject| is_kept(&found, self.state.now_ms()) && self.trusts_target;
            if !found.is_some_and(is_there) {
                sent_bytes += send_file(self.state, target, file).await?;
            }
        }
        Ok((lists, sent_bytes))
    }

    /// Reads a checkpoint on a thread with a low priority: its digest and, with `known`, its
    /// ranges, which are sent unless they are there.
    async fn read_state(
        &self,
        target: &OpenedTarget,
        checkpoint: &Checkpoint,
        known: Option<KnownRanges>,
    ) -> Result<ReadState, Error> {
        let (state, target, checkpoint) = (self.state.clone(), target.clone(), checkpoint.clone());
        let (runtime, stop, trusts_target) =
            (Handle::current(), self.stop.clone(), self.trusts_target);
        let (done, read) = oneshot::channel();
        let work = move || {
            // If this fails, the work is done at the normal priority.
            let _ = rustix::process::setpriority_process(None, NICENESS);
            let read_by = state.clone();
            let revision: RevisionSource =
                Arc::new(move || read_by.local().map_or(0, |view| view.revision()));
            let (pace, ranges) = (CpuThrottle::new(revision), Vec::new());
            // A disk that was short before has room for some more of the same.
            let free_bytes_min = ROOM_BYTES.min(free_bytes(state.handle().data_dir()) / 2);
            let mut reader = StateReader {
                free_bytes_min,
                state,
                target,
                runtime,
                stop,
                trusts_target,
                pace,
                ranges,
                sent_bytes: 0,
            };
            let read = reader.read(&checkpoint, known);
            let read = read.map(|digest| {
                let StateReader { ranges, sent_bytes, .. } = reader;
                ReadState { ranges, sent_bytes, digest }
            });
            drop(done.send(read));
        };
        let thread = std::thread::Builder::new().name("backup".to_owned()).spawn(work);
        thread.map_err(|error| Error::Node(error.to_string()))?;
        let read =
            read.await.map_err(|_| Error::Node("failed to read the checkpoint".to_owned()))?;
        read.map_err(|error| {
            error.downcast().unwrap_or_else(|error| Error::Node(error.to_string()))
        })
    }

    fn check_stopped(&self) -> Result<(), Error> {
        match self.stop.is_cancelled() {
            true => Err(Error::Node(STOPPED.to_owned())),
            false => Ok(()),
        }
    }
}

/// Why a backup that another node makes ends here.
const STOPPED: &str = "another node took over the backup, or this node is shutting down";

fn refused(problem: Problem) -> Error {
    Error::Node(problem.detail().to_owned())
}

/// The names in `lists`. Those of a damaged list are unknown, and its files are sent again.
async fn names(target: &OpenedTarget, lists: &[&FileList]) -> Result<HashSet<String>, Error> {
    let mut names = HashSet::new();
    for list in lists {
        let name = ObjectKind::Lists.hashed(target.sealer.folder(), &list.hash);
        let object = target.place.get(&name).await;
        let opened = object.and_then(|object| open_object(&name, &object, None));
        match opened.and_then(|content| read_names(&name, &content)) {
            Ok(files) => names.extend(files.into_iter().map(|file| file.name)),
            Err(fault) if fault.is_damage() => {}
            Err(error) => return Err(error),
        }
    }
    Ok(names)
}

/// Lists of the names of `files`, each with the place of its files.
fn cut(files: &[ContentFile]) -> Vec<(NameList, Range<usize>)> {
    let (mut lists, mut found, mut from) = (NameLists::default(), Vec::new(), 0);
    for (at, file) in files.iter().enumerate() {
        let ended = lists.push(&ListedFile { name: file.name.clone(), bytes: file.bytes });
        if let Some(list) = ended {
            found.push((list, from..at + 1));
            from = at + 1;
        }
    }
    found.extend(lists.finish().map(|list| (list, from..files.len())));
    found
}

/// Reads a checkpoint and sends its ranges, on a thread of its own.
struct StateReader {
    state: ApiState,
    target: OpenedTarget,
    runtime: Handle,
    stop: CancellationToken,
    trusts_target: bool,
    pace: CpuThrottle,
    ranges: Vec<StateRange>,
    sent_bytes: u64,
    /// Below this the work ends. Until then files that the node has replaced stay on its disk.
    free_bytes_min: u64,
}

/// Free bytes on the disk of `dir`; a disk that does not say is never short.
fn free_bytes(dir: &Path) -> u64 {
    rustix::fs::statvfs(dir).map_or(u64::MAX, |disk| disk.f_bavail * disk.f_frsize)
}

impl StateReader {
    /// Gives the digest.
    fn read(&mut self, checkpoint: &Checkpoint, known: Option<KnownRanges>) -> io::Result<String> {
        if let Some(known) = known {
            let (mut cutter, mut bytes) = (RangeCutter::default(), 0);
            checkpoint.read_pairs(&mut |family, key, value| {
                bytes += key.len() + value.len();
                if bytes >= PAUSE_BYTES {
                    bytes = 0;
                    self.pause()?;
                }
                cutter.push((family, key, value), &mut |range| self.add(&range, &known))
            })?;
            cutter.finish(&mut |range| self.add(&range, &known))?;
        }
        let pace = &mut self.pace;
        Ok(checkpoint.digest(&mut || pace.give_way())?)
    }

    fn pause(&mut self) -> io::Result<()> {
        self.pace.give_way();
        let free = free_bytes(self.state.handle().data_dir());
        if free < self.free_bytes_min {
            let detail = format!("backup aborted: only {} MiB of disk space is free", free >> 20);
            return Err(io::Error::other(detail));
        }
        match self.stop.is_cancelled() {
            true => Err(io::Error::other(STOPPED)),
            false => Ok(()),
        }
    }

    /// Adds a range, and sends it if the target does not have it.
    fn add(&mut self, range: &CutRange<'_>, known: &KnownRanges) -> io::Result<()> {
        let hash = Bytes::from(self.target.sealer.hash(range.content));
        let stored_bytes = match known.get(&hash) {
            Some(stored_bytes) => *stored_bytes,
            None => self.send(&hash, range.content).map_err(io::Error::other)?,
        };
        self.ranges.push(StateRange {
            hash,
            family: range.family.into(),
            content_bytes: range.content.len() as u64,
            stored_bytes,
        });
        self.pause()
    }

    /// Sends a range; how many bytes it takes in the target.
    fn send(&mut self, hash: &[u8], content: &[u8]) -> Result<u64, Error> {
        let OpenedTarget { place, sealer } = &self.target;
        let name = ObjectKind::Ranges.hashed(sealer.folder(), hash);
        let found = self.runtime.block_on(place.find(&name))?;
        let is_there =
            |found: &StoredObject| is_kept(found, self.state.now_ms()) && self.trusts_target;
        if let Some(found) = found.filter(is_there) {
            return Ok(found.bytes);
        }
        let object = sealer.seal(&name, content)?;
        let bytes = object.len() as u64;
        self.runtime.block_on(place.put(&name, object))?;
        self.sent_bytes += bytes;
        Ok(bytes)
    }
}
