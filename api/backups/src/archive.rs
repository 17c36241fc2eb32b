//! The log archive: every ten seconds the leader sends what was written since, so that any moment
//! can be restored. Nodes keep the entries that it lacks, within the log's budget. An outage of the
//! target that exceeds the budget leaves a gap, and a backup is made behind it.

use std::collections::HashSet;
use std::time::{Duration, Instant, SystemTime};

use aerodb_backup_target::{
    BackupName, Error, ObjectKind, SegmentWriter, StoredObject, backups, last_stretch,
    read_manifest, segment_name, segments,
};
use aerodb_proto::LogSegment;
use aerodb_raft::ArchiveNeed;
use tokio::time::sleep;

use super::delay::ArchiveDelay;
use super::job::BackupJob;
use super::metrics::BackupMetrics;
use super::plan::{BackupPlan, OpenedTarget, PLAN};
use aerodb_api_blobs::ContentFile;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};

/// Stored logs and log filters refer to this name.
const LOG_TARGET: &str = "aerodb_api::backups::archive";
/// For how long an object counts as there that no backup refers to. It is removed much later.
const TRUSTED_MS: u64 = 12 * 3_600_000;
/// How often the archive is brought up to date.
const INTERVAL: Duration = Duration::from_secs(10);
/// How often the target is looked at while there is nothing to send.
const LOOK_INTERVAL: Duration = Duration::from_secs(60);
/// Entries that change no document are sent once there are so many: the log may be cut behind them.
const IDLE_ENTRIES_MAX: u64 = 5_000;
/// How far the clocks of a node and the target may differ.
const FILES_LOOK_BACK: Duration = Duration::from_secs(120);
/// A file is found by the time of its first byte: one that takes longer waits for the next backup.
const FILE_TIME_MAX: Duration = Duration::from_secs(15);

/// How often a job is taken from a node that works for the former target.
const MOVES_TRIED: usize = 5;

/// How far the archive of one target has come.
struct ArchivePosition {
    target: OpenedTarget,
    /// The plan that the target was opened for.
    plan: BackupPlan,
    /// The first entry that is missing there, and the revision before it.
    next: u64,
    revision: u64,
    /// The last entry before the log that is there without a gap, until a backup is known that has
    /// it: without one nothing behind it can be restored.
    gap: Option<u64>,
    /// Since when files are new, and those of them that were sent.
    files_since: SystemTime,
    files: HashSet<String>,
    looked_at: Instant,
}

/// Keeps the archive up to date while this node leads.
pub(super) async fn run(state: ApiState, metrics: BackupMetrics) {
    // The target has what was written before `good_at`.
    let (mut position, mut good_at, mut error) = (None, Instant::now(), None);
    loop {
        wait_for_next_round(&state, position.as_ref()).await;
        let Some(plan) = plan_to_archive(&state) else {
            (position, good_at) = (None, Instant::now());
            let taken = match state.handle().is_leader() {
                true => {
                    // A delay that is noted belongs to a former plan or another cluster.
                    note_delay(&state, None).await;
                    BackupPlan::take_over(&state).await
                }
                false => Ok(()),
            };
            metrics.set_archive(Duration::ZERO, taken.is_ok());
            let failure = taken.err().map(|problem| problem.detail().to_owned());
            if let Some(text) = failure.as_ref().filter(|_| failure != error) {
                tracing::warn!(
                    target: LOG_TARGET,
                    event = "backup_plan_not_taken_over",
                    "failed to resume scheduled backups after a restore: {text}"
                );
            }
            error = failure;
            continue;
        };
        let (begun, revision) = (Instant::now(), plan.revision);
        let mut updating = Box::pin(update(&state, &mut position, plan));
        let updated = loop {
            tokio::select! {
                updated = &mut updating => break Some(updated),
                // A target may be slow, or never answer.
                () = sleep(INTERVAL) => {
                    metrics.set_archive_behind(good_at.elapsed());
                    if plan_to_archive(&state).is_none_or(|plan| plan.revision != revision) {
                        break None;
                    }
                    note_delay(&state, Some(good_at.elapsed())).await;
                }
            }
        };
        drop(updating);
        // Another node archives the log now, or this one does so elsewhere.
        let Some(updated) = updated else { continue };
        let is_behind = !matches!(updated, Ok(true));
        match updated {
            Ok(true) => {
                (good_at, error) = (begun, None);
                metrics.set_archive(good_at.elapsed(), true);
            }
            Ok(false) => {
                error = None;
                metrics.set_archive(good_at.elapsed(), true);
            }
            Err(failure) => {
                let text = failure.to_string();
                // An outage is logged once.
                if error.as_ref() != Some(&text) {
                    tracing::warn!(
                        target: LOG_TARGET,
                        event = "backup_archive_behind",
                        "failed to archive the log: {text}"
                    );
                    error = Some(text);
                }
                metrics.set_archive(good_at.elapsed(), false);
            }
        }
        note_delay(&state, is_behind.then(|| good_at.elapsed())).await;
    }
}

/// Declares which entries the archive needs, and again whenever the plan changes.
async fn wait_for_next_round(state: &ApiState, position: Option<&ArchivePosition>) {
    let mut plans = state.handle().watch_collection(PLAN.name);
    let mut interval = std::pin::pin!(sleep(INTERVAL));
    loop {
        let need = match (BackupPlan::in_force(state), position) {
            (Ok(None), _) => ArchiveNeed::Nothing,
            (Ok(Some(plan)), Some(position)) if plan.revision == position.plan.revision => {
                ArchiveNeed::From(position.next)
            }
            _ => ArchiveNeed::Unknown,
        };
        state.handle().set_archive_need(need);
        tokio::select! {
            () = &mut interval => return,
            () = plans.wait_for_write() => {}
        }
    }
}

/// Has all nodes know until when the archive reaches. What cannot be written is noted next time.
async fn note_delay(state: &ApiState, behind: Option<Duration>) {
    if let Err(problem) = ArchiveDelay::note(state, behind).await {
        tracing::debug!(
            target: LOG_TARGET, detail = problem.detail(),
            "failed to record the log archive's delay"
        );
    }
}

/// The plan, if this node is to archive the log.
fn plan_to_archive(state: &ApiState) -> Option<BackupPlan> {
    BackupPlan::in_force(state).ok().flatten().filter(|_| state.handle().is_leader())
}

/// Sends what is new. False: it cannot be restored before there is another backup.
async fn update(
    state: &ApiState,
    known: &mut Option<ArchivePosition>,
    plan: BackupPlan,
) -> Result<bool, Error> {
    if known.as_ref().is_none_or(|known| known.plan.revision != plan.revision) {
        *known = None;
    }
    let position = match known {
        Some(position) => position,
        None => known.insert(ArchivePosition::find(state, plan).await?),
    };
    // Before the look at new files: what documents up to here refer to is sent before them.
    let applied = state.handle().applied();
    let (begun, files) = (SystemTime::now(), position.find_files(state).await?);
    let last = applied.applied.map_or(0, |last| last.index);
    let has_entries = applied.revision != position.revision
        || last.saturating_sub(position.next) >= IDLE_ENTRIES_MAX;
    let has_files = files.iter().any(|file| !position.files.contains(&file.name));
    if has_entries || has_files || position.looked_at.elapsed() >= LOOK_INTERVAL {
        // A folder may have been unmounted: what was sent last is looked for again then.
        let marked = position.target.place.check_mark(&position.plan.mark).await;
        if let Err(error) = marked {
            if matches!(error, Error::Settings(_)) {
                *known = None;
            }
            return Err(error);
        }
        position.looked_at = Instant::now();
    }
    position.send_files(state, files, begun).await?;
    if !has_entries {
        return position.bridge_gap(state).await;
    }
    let sent = send_log(state, &position.target, position.next, last).await?;
    (position.next, position.revision) = (last + 1, applied.revision);
    if sent.is_none() {
        tracing::warn!(
            target: LOG_TARGET,
            event = "backup_archive_gap",
            "the log archive has a gap: the destination outage outlasted log retention"
        );
        position.gap = Some(last);
    }
    position.bridge_gap(state).await
}

impl ArchivePosition {
    async fn find(state: &ApiState, plan: BackupPlan) -> Result<Self, Error> {
        let target = plan.open(&state.handle().cluster_id()).await?;
        target.place.check_mark(&plan.mark).await?;
        // Before the look at the target: the first backup leaves a segment there before it takes
        // the state (`begin_log`), so it has either this entry or that segment.
        let applied = last_entry(state);
        let log = segments(&target.place, target.sealer.folder()).await?;
        let next = log.iter().map(|segment| segment.last).max().unwrap_or(applied) + 1;
        // A former leader may have left a gap, and a new target has no backup.
        let gap = Some(last_stretch(&log).map_or(0, |first| first.saturating_sub(1)));
        let objects = target.place.list(&ObjectKind::Log.folder(target.sealer.folder())).await?;
        let newest = backups(&target.place).await?.pop();
        let files_since = files_since(newest, &objects, SystemTime::now());
        Ok(Self {
            target,
            plan,
            next,
            revision: 0,
            gap,
            files_since,
            files: HashSet::new(),
            looked_at: Instant::now(),
        })
    }

    /// Has a backup made behind the gap. One that is under way may have begun before it, so this is
    /// asked again until there is one that has the gap's last entry. False: writes wait for it.
    async fn bridge_gap(&mut self, state: &ApiState) -> Result<bool, Error> {
        let Some(gap) = self.gap else { return Ok(true) };
        // Before the look at the target: a job that ends in between has left its backup there.
        let jobs = state.local().and_then(|view| BackupJob::all(&view));
        let jobs = jobs.map_err(|problem| Error::Node(problem.detail().to_owned()))?;
        let there = backups(&self.target.place).await?;
        if let Some(newest) = there.last().filter(|newest| newest.index >= gap) {
            match read_manifest(&self.target.place, newest).await {
                Ok(found) if found.folder == self.target.sealer.folder() => {
                    self.gap = None;
                    return Ok(true);
                }
                // It is encrypted for other keys, and so is the log that leads on from it.
                Ok(_) => {}
                Err(fault) if fault.is_damage() => {}
                Err(error) => return Err(error),
            }
        }
        let last = jobs.last();
        if last.is_none_or(|last| last.next_ms.is_none()) {
            let begun = BackupJob::after(last, state.now_ms()).write(state).await;
            // Another node may have begun it.
            if let Err(problem) = begun
                && problem.code() != Code::Conflict
            {
                return Err(Error::Node(problem.detail().to_owned()));
            }
        }
        // Until the first backup is whole there is nothing to go on from, and no gap either.
        Ok(there.is_empty())
    }

    /// Files of users that may be new.
    async fn find_files(&self, state: &ApiState) -> Result<Vec<ContentFile>, Error> {
        let files = state.content().written_since(self.files_since - FILE_TIME_MAX).await;
        files.map_err(|problem| Error::Node(problem.detail().to_owned()))
    }

    /// Sends those of `files` that are new, before the documents that refer to them. `begun`: when
    /// they were looked for.
    async fn send_files(
        &mut self,
        state: &ApiState,
        files: Vec<ContentFile>,
        begun: SystemTime,
    ) -> Result<(), Error> {
        for file in &files {
            if self.files.contains(&file.name) {
                continue;
            }
            // A former leader may have sent it.
            let name = ObjectKind::Files.object(self.target.sealer.folder(), &file.name);
            if self.target.place.find(&name).await?.is_none() {
                send_file(state, &self.target, file).await?;
            }
            // At once: a round that fails later does not send it again.
            self.files.insert(file.name.clone());
        }
        self.files = files.into_iter().map(|file| file.name).collect();
        self.files_since = begun;
        Ok(())
    }
}

/// Since when files may be missing in a target with this log, the oldest segment first. The newest
/// backup has all files up to its state; the first one will have those from before the log. Later
/// segments tell nothing: one round may write several, and a backup writes some, too.
fn files_since(newest: Option<BackupName>, log: &[StoredObject], now: SystemTime) -> SystemTime {
    let since_ms = newest.map(|newest| newest.time_ms);
    let since_ms = since_ms.or(log.first().map(|first| first.written_ms));
    let since = since_ms.map(|since| SystemTime::UNIX_EPOCH + Duration::from_millis(since));
    since.map_or(now, |since| since.min(now)) - FILES_LOOK_BACK
}

/// The last entry of the log that this node has applied.
fn last_entry(state: &ApiState) -> u64 {
    state.handle().applied().applied.map_or(0, |last| last.index)
}

/// Begins the archive, if there is none yet: whoever leads goes on from there, and leaves out
/// nothing behind a state that is taken after this.
pub(super) async fn begin_log(state: &ApiState, target: &OpenedTarget) -> Result<(), Error> {
    if !segments(&target.place, target.sealer.folder()).await?.is_empty() {
        return Ok(());
    }
    let last = last_entry(state);
    send_log(state, target, last, last).await.map(drop)
}

/// Sends a file of users; how many bytes that took.
pub(super) async fn send_file(
    state: &ApiState,
    target: &OpenedTarget,
    file: &ContentFile,
) -> Result<u64, Error> {
    let content = match state.content().read_for_backup(file).await {
        Ok(content) => content,
        // No document refers to it any more.
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(0),
        Err(error) => return Err(Error::Node(format!("{}: {error}", file.path.display()))),
    };
    let name = ObjectKind::Files.object(target.sealer.folder(), &file.name);
    send(target, name, content).await
}

/// Sends the entries of the log from `next` to `last`. `None`: this node does not have all of them.
pub(super) async fn send_log(
    state: &ApiState,
    target: &OpenedTarget,
    mut next: u64,
    last: u64,
) -> Result<Option<Vec<LogSegment>>, Error> {
    let mut sent = Vec::new();
    while next <= last {
        let entries = state.handle().applied_entries(next, last).await;
        let entries = entries.map_err(|error| Error::Node(error.to_string()))?;
        let mut segment = SegmentWriter::default();
        for (index, entry) in entries.iter().flatten() {
            segment.push(*index, entry);
        }
        let Some((first, last, content)) = segment.finish() else { return Ok(None) };
        let name = segment_name(target.sealer.folder(), first, last);
        let stored_bytes = send(target, name, content).await?;
        sent.push(LogSegment { first, last, stored_bytes });
        next = last + 1;
    }
    Ok(Some(sent))
}

/// Makes an object and writes it; its length.
pub(super) async fn send(
    target: &OpenedTarget,
    name: String,
    content: Vec<u8>,
) -> Result<u64, Error> {
    let (sealer, named) = (target.sealer.clone(), name.clone());
    // Compressing and encrypting takes a while.
    let sealing = tokio::task::spawn_blocking(move || sealer.seal(&named, &content));
    let object = sealing.await.map_err(|error| Error::Node(error.to_string()))??;
    let bytes = object.len() as u64;
    target.place.put(&name, object).await?;
    Ok(bytes)
}

/// Whether an object is there that nothing removes soon: an attempt before has sent it.
pub(super) fn is_kept(found: &StoredObject, now_ms: u64) -> bool {
    now_ms.saturating_sub(found.written_ms) < TRUSTED_MS
}

/// Has a backup made in a target that was just set: without one there is nothing to restore.
pub async fn begin_in_new_target(state: &ApiState) -> Result<(), Problem> {
    for _ in 0..MOVES_TRIED {
        let jobs = BackupJob::all(&*state.local()?)?;
        let Some(open) = jobs.last().filter(|last| last.next_ms.is_some()) else { break };
        // The node that has the job finds that it was changed, and stops.
        match open.clone().moved(state.now_ms()).write(state).await {
            Ok(moved) if moved.next_ms.is_some() => return Ok(()),
            Ok(_) => break,
            // Its node has said meanwhile that it is still at it.
            Err(problem) if problem.code() == Code::Conflict => {}
            Err(problem) => return Err(problem),
        }
    }
    begin_now(state).await.map(drop)
}

/// Has a backup made now, unless one is under way.
pub(crate) async fn begin_now(state: &ApiState) -> Result<BackupJob, Problem> {
    let jobs = BackupJob::all(&*state.local()?)?;
    let job = match jobs.last().filter(|last| last.next_ms.is_some()) {
        // One that has failed is tried again at once.
        Some(open) if open.error.is_some() => open.clone().at_once(state.now_ms()),
        Some(open) => return Ok(open.clone()),
        None => BackupJob::after(jobs.last(), state.now_ms()),
    };
    match job.clone().write(state).await {
        // Another node has begun it.
        Err(problem) if problem.code() == Code::Conflict => Ok(job),
        written => written,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_leader_looks_for_files_since_the_newest_backup() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(10_000);
        let check = |backup: Option<u64>, written: &[u64], since: u64| {
            let backup = backup.map(|seconds| BackupName {
                index: 1,
                revision: 1,
                time_ms: seconds * 1_000,
            });
            let segment = |seconds: &u64| StoredObject {
                name: String::new(),
                bytes: 1,
                written_ms: seconds * 1_000,
            };
            let log: Vec<_> = written.iter().map(segment).collect();
            let since = SystemTime::UNIX_EPOCH + Duration::from_secs(since);
            let found = files_since(backup, &log, now);
            assert_eq!(found, since - FILES_LOOK_BACK, "{backup:?} {written:?}");
        };
        check(None, &[], 10_000);
        check(None, &[4_000, 7_000], 4_000);
        // The last round wrote three segments.
        check(Some(3_000), &[1_000, 4_000, 7_000, 7_001, 7_002], 3_000);
        // The target's clock is ahead.
        check(None, &[11_000, 12_000], 10_000);
    }
}
