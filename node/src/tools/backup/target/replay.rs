//! Goes on from the ranges of a backup with the log, up to the moment that is asked for.

use std::str::FromStr;
use std::sync::atomic::Ordering;

use aerodb_backup_target::{
    BackupName, BackupPlace, Error, open_object, read_entries, segment_name,
};
use aerodb_engine::Engine;
use aerodb_engine::apply::{ApplyEntry, ApplyPayload};
use aerodb_proto::{Batch, BatchPart, LogEntry, LogSegment, log_entry};
use anyhow::Context;
use prost::Message;
use tokio::runtime::Handle;

use super::FoundBackup;
use crate::shared::exit::UserError;
use crate::tools::backup::files::time;

/// Entries that are applied together.
const ENTRIES_TOGETHER: usize = 256;

/// The moment that a restore goes back to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RestorePoint {
    /// The last one that the target has.
    Last,
    /// The one at which a backup was taken: its digest is known.
    Backup(BackupName),
    /// After this revision.
    Revision(u64),
    /// Before this time, milliseconds since the epoch, to a second: as `GET /admin/revision` finds
    /// it.
    Time(u64),
}

impl FromStr for RestorePoint {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if let Ok(revision) = text.parse() {
            return Ok(Self::Revision(revision));
        }
        let time = text.parse::<jiff::Timestamp>().ok();
        let Some(time_ms) = time.and_then(|time| u64::try_from(time.as_millisecond()).ok()) else {
            return Err(match text.parse::<jiff::civil::DateTime>() {
                Ok(time) => format!("missing time zone: for UTC, use {time}Z"),
                Err(_) => {
                    "expected a timestamp such as 2026-12-20T09:41:00Z, or a revision".to_owned()
                }
            });
        };
        Ok(Self::Time(time_ms))
    }
}

impl RestorePoint {
    /// Whether the log leads from `backup` to this moment.
    pub(super) fn follows(self, backup: &BackupName) -> bool {
        match self {
            Self::Last => true,
            Self::Backup(wanted) => *backup == wanted,
            Self::Revision(revision) => backup.revision <= revision,
            Self::Time(time_ms) => backup.time_ms / 1_000 < time_ms / 1_000,
        }
    }
}

/// The state while the log is replayed: what its next entry has to build on.
struct ReplayCursor {
    point: RestorePoint,
    seq: u64,
    revision: u64,
}

impl ReplayCursor {
    /// The entry as it is to be applied; `None` once the moment is reached. `join_parts` returns
    /// the batch that a part completes.
    fn take(
        &mut self,
        entry: LogEntry,
        join_parts: impl FnOnce(&BatchPart) -> anyhow::Result<Option<Batch>>,
    ) -> anyhow::Result<Option<ApplyEntry>> {
        let log_id = entry.log_id.context("a log entry has no index")?;
        // Whatever the entry holds: segments go on behind a backup.
        if matches!(self.point, RestorePoint::Backup(backup) if log_id.index > backup.index) {
            return Ok(None);
        }
        let bytes = match entry.payload.context("a log entry was written by a newer version")? {
            log_entry::Payload::Blank(_) => {
                return Ok(Some(ApplyEntry { log_id, payload: ApplyPayload::Blank }));
            }
            log_entry::Payload::Membership(members) => {
                let payload = ApplyPayload::Membership(members);
                return Ok(Some(ApplyEntry { log_id, payload }));
            }
            log_entry::Payload::Batch(bytes) => bytes,
        };
        let whole = ApplyEntry { log_id, payload: ApplyPayload::Batch(bytes.clone()) };
        let wanted = match self.point {
            RestorePoint::Last | RestorePoint::Backup(_) => return Ok(Some(whole)),
            RestorePoint::Revision(revision) => Some(revision),
            RestorePoint::Time(_) => None,
        };
        let mut batch = Batch::decode(bytes)?;
        if batch.decided_term != log_id.term || batch.base_seq != self.seq {
            // It is void, as it was on every node.
            return Ok(Some(whole));
        }
        if let Some(part) = batch.part.take() {
            let Some(joined) = join_parts(&part)? else { return Ok(Some(whole)) };
            batch = joined;
        }
        if let RestorePoint::Time(time_ms) = self.point {
            let clock_ms = if batch.clock_ms == 0 { batch.time_ms } else { batch.clock_ms };
            if clock_ms / 1_000 >= time_ms / 1_000 {
                return Ok(None);
            }
        }
        let Some(revision) = wanted.filter(|wanted| batch.revision > *wanted) else {
            (self.seq, self.revision) = (self.seq + 1, batch.revision);
            return Ok(Some(whole));
        };
        if revision == self.revision {
            return Ok(None);
        }
        // Several commands share an entry: those behind the moment are left out.
        let behind = batch.effects.iter().position(|effects| effects.revision > revision);
        batch.effects.truncate(behind.unwrap_or(batch.effects.len()));
        batch.revision = revision;
        (self.seq, self.revision) = (self.seq + 1, revision);
        let payload = ApplyPayload::Batch(batch.encode_to_vec().into());
        Ok(Some(ApplyEntry { log_id, payload }))
    }

    /// Whether the moment is reached without looking at the next entry.
    fn is_there(&self) -> bool {
        matches!(self.point, RestorePoint::Revision(revision) if revision == self.revision)
    }
}

/// Applies the entries in `segments` to `engine` until `point` is reached; false: they end before,
/// or nothing says whether they do. Blocks.
pub(super) fn replay(
    backup: &FoundBackup,
    segments: &[LogSegment],
    point: RestorePoint,
    engine: &Engine,
    runtime: &Handle,
) -> anyhow::Result<bool> {
    let meta = engine.meta();
    let mut cursor = ReplayCursor { point, seq: meta.seq, revision: meta.revision };
    for segment in segments {
        if cursor.is_there() {
            return Ok(true);
        }
        let name = segment_name(&backup.manifest.folder, segment.first, segment.last);
        let entries = fetch(&backup.place, &name, backup, runtime)
            .and_then(|content| read_entries(&name, content));
        let entries = match entries {
            Err(fault) if fault.is_damage() && !matches!(point, RestorePoint::Backup(_)) => {
                return Err(log_damage(&fault, engine).into());
            }
            entries => entries?,
        };
        let mut batch: Vec<ApplyEntry> = Vec::new();
        let mut next = engine.meta().applied.map_or(0, |last| last.index + 1);
        let mut is_there = false;
        for entry in entries {
            // Segments may overlap.
            if entry.log_id.is_none_or(|id| id.index < next) {
                continue;
            }
            next += 1;
            is_there = cursor.is_there();
            // The engine joins them, because the first parts can be in the backup itself.
            let join_parts = |part: &BatchPart| -> anyhow::Result<Option<Batch>> {
                if !batch.is_empty() {
                    engine.apply(&std::mem::take(&mut batch))?;
                }
                Ok(engine.join_parts(part)?)
            };
            let taken = if is_there { None } else { cursor.take(entry, join_parts)? };
            let Some(entry) = taken else {
                is_there = true;
                break;
            };
            batch.push(entry);
            if batch.len() == ENTRIES_TOGETHER {
                engine.apply(&std::mem::take(&mut batch))?;
            }
        }
        if !batch.is_empty() {
            engine.apply(&batch)?;
        }
        if is_there {
            return Ok(true);
        }
    }
    Ok(match point {
        RestorePoint::Backup(backup) => {
            engine.meta().applied.is_some_and(|last| last.index == backup.index)
        }
        RestorePoint::Revision(revision) => revision == cursor.revision,
        RestorePoint::Last | RestorePoint::Time(_) => false,
    })
}

/// The log cannot be read behind the state of `engine`, which is the last that can be restored.
fn log_damage(fault: &Error, engine: &Engine) -> UserError {
    let meta = engine.meta();
    let (revision, time) = (meta.revision, time(meta.last_clock_ms()));
    UserError::failed(format!("the log is corrupt after revision {revision} at {time}"))
        .why(fault.to_string())
        .remedy(format!("to restore up to that revision, rerun the command with --at {revision}"))
}

/// The content of an object. Blocks.
pub(super) fn fetch(
    place: &BackupPlace,
    name: &str,
    backup: &FoundBackup,
    runtime: &Handle,
) -> Result<Vec<u8>, Error> {
    let object = runtime.block_on(place.get(name));
    if object.as_ref().is_err_and(|error| !error.is_damage()) {
        backup.unanswered.store(true, Ordering::Relaxed);
    }
    open_object(name, &object?, backup.keys.as_ref())
}

#[cfg(test)]
mod tests {
    use aerodb_proto::{Effects, LogId};

    use super::*;

    #[test]
    fn time_without_a_zone_is_refused_with_one_in_utc() {
        for text in ["2026-12-22 08:53:00", "2026-12-22T08:53"] {
            let error = text.parse::<RestorePoint>().unwrap_err();
            assert!(error.contains("missing time zone"), "{error}");
            assert!(error.ends_with(" 2026-12-22T08:53:00Z"), "{error}");
        }
        assert!("yesterday".parse::<RestorePoint>().unwrap_err().contains("a timestamp such as"));
    }

    #[test]
    fn replay_can_end_inside_a_split_batch() {
        let mut cursor = ReplayCursor { point: RestorePoint::Revision(4), seq: 0, revision: 3 };
        let part = Batch { decided_term: 1, part: Some(BatchPart::default()), ..Batch::default() };
        let entry = |index| LogEntry {
            log_id: Some(LogId { term: 1, index }),
            payload: Some(log_entry::Payload::Batch(part.encode_to_vec().into())),
        };
        assert!(cursor.take(entry(7), |_| Ok(None)).unwrap().is_some());
        assert_eq!((cursor.seq, cursor.revision), (0, 3));

        let effects = [4, 5].map(|revision| Effects { revision, ..Effects::default() });
        let whole = Batch { revision: 5, effects: effects.to_vec(), ..Batch::default() };
        let taken = cursor.take(entry(8), |_| Ok(Some(whole))).unwrap().unwrap();
        let ApplyPayload::Batch(bytes) = taken.payload else { panic!("expected a batch") };
        assert_eq!(Batch::decode(bytes).unwrap().effects, effects[..1]);
        assert!(cursor.is_there());
    }

    #[test]
    fn replay_ends_with_the_entry_of_the_backup() {
        let backup = BackupName { index: 7, revision: 3, time_ms: 0 };
        let mut cursor = ReplayCursor { point: RestorePoint::Backup(backup), seq: 0, revision: 3 };
        for (index, is_taken) in [(7, true), (8, false)] {
            let entry = LogEntry {
                log_id: Some(LogId { term: 1, index }),
                payload: Some(log_entry::Payload::Blank(true)),
            };
            assert_eq!(
                cursor.take(entry, |_| Ok(None)).unwrap().is_some(),
                is_taken,
                "entry {index}"
            );
        }
    }
}
