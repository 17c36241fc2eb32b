//! Garbage collection of history. A collection's *watermark* is the oldest revision that can still
//! be read. Each node deletes the change events up to it, and the versions that they replaced,
//! independently and in small batches. Nothing readable is removed, so this needs no log entries
//! and does not affect the state digest.
//!
//! A named snapshot of a collection *pins* its revision. A version that was current at a pin is
//! kept. So is the event that replaced it, because that is how the version is found once the pin is
//! gone.
//!
//! A pin is only created at a revision that no watermark has passed. Pins and watermarks are both
//! replicated and read from one view, so no node deletes a pinned version, even if the leader that
//! advanced a watermark did not know of the pin.

use crate::catalog::snapshots::{SnapshotPins, last_pin};
use crate::engine::Engine;
use crate::query::view::StateView;
use crate::storage::error::Error;
use crate::storage::kv::{KvSnapshot, KvStore, WriteBatch};
use crate::storage::retained_versions::RetainedVersions;
use crate::storage::state::record;
use crate::storage::state::stored_event::StoredEvent;
use crate::storage::state::{self, CHANGE, HISTORY, INDEX_HISTORY, META, keys};

/// The maximum size of the events that one batch examines.
const BATCH_BYTES_MAX: usize = 4 << 20;
/// The maximum number of events that one batch examines.
const BATCH_EVENTS_MAX: usize = 2_000;

impl Engine {
    /// Deletes a bounded amount of garbage. Returns true if more remains.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn collect_batch(&self) -> Result<bool, Error> {
        let mut pending_purge = self.collecting.lock();
        let current = self.current();
        let view = StateView::new(&current, self.limits().clone())?;
        let (snapshot, catalog) = view.storage();
        let pins = SnapshotPins::load(snapshot, catalog, &current.snapshot_index)?;
        self.purge_dropped_collections(&current, snapshot, &mut pending_purge)?;
        let mut more = false;
        let mut oldest = current.meta.revision;
        for id in view.list_active_collections() {
            if catalog.by_id(id).is_none() {
                current.event_revisions.note_idle(id, view.revision());
                continue;
            }
            let watermark = state::watermark(snapshot, id)?;
            let retention = (pins.of(id), &*current.retained);
            let is_unfinished = trim_history(&*current.store, snapshot, id, watermark, retention)?;
            more |= is_unfinished;
            // Track the oldest remaining event rather than the oldest watermark. An idle
            // collection's watermark does not advance, and would keep revision times from being
            // trimmed.
            if let Some(next) = find_first_event(snapshot, id, watermark)? {
                oldest = oldest.min(next);
            } else if !is_unfinished
                && catalog.marks().find_open(id).is_none()
                && !has_pinned_events(snapshot, id, retention)?
            {
                current.event_revisions.note_idle(id, view.revision());
            }
        }
        // Forget the progress of dropped collections, once there certainly are some.
        let mut progress = current.retained.0.lock();
        if progress.len() > catalog.len() {
            progress.retain(|id, _| catalog.by_id(*id).is_some());
        }
        drop(progress);
        trim_revision_times(&*current.store, snapshot, oldest)?;
        // Drop the view that readers share. It would otherwise keep the deleted data alive until
        // the next write.
        current.forget_view();
        Ok(more)
    }
}

/// Removes the events up to the watermark and the versions that they replaced, except versions that
/// were current at one of the `pins`. `retained` records where to resume and how many bytes each
/// pin keeps. Returns true if events remain.
fn trim_history(
    store: &dyn KvStore,
    snapshot: &dyn KvSnapshot,
    collection: u32,
    watermark: u64,
    (pins, retained): (&[u64], &RetainedVersions),
) -> Result<bool, Error> {
    let to = keys::change(collection, watermark.saturating_add(1), 0);
    let mut progress = retained.resume(collection, pins);
    let mut batch = WriteBatch::new();
    let (mut events, mut bytes) = (0, 0);
    let mut resume_key = None;
    if progress.next < to {
        let mut scan = snapshot.scan(CHANGE, &progress.next, &to, false);
        while let Some((key, value)) = scan.next()? {
            if events == BATCH_EVENTS_MAX || bytes > BATCH_BYTES_MAX {
                resume_key = Some(key.to_vec());
                break;
            }
            events += 1;
            bytes += value.len();
            // Inserts replace nothing, and the leader discards the generation of a truncation.
            let StoredEvent::Row(event) = StoredEvent::decode(value)? else {
                batch.delete(CHANGE, key);
                continue;
            };
            let (revision, _) = keys::change_parts(key)
                .ok_or_else(|| Error::malformed("an event", "corrupt key"))?;
            let mut is_needed = false;
            // `previous` is the revision of the replaced version, or 0 for an insert.
            if event.previous != 0 {
                let version = keys::history(collection, &event.id, event.previous);
                match last_pin(pins, event.previous, revision) {
                    Some(pin) => {
                        is_needed = true;
                        let size = snapshot.get(HISTORY, &version)?.map_or(0, |found| found.len());
                        *progress.bytes.entry(pin).or_default() += size as u64;
                    }
                    None => batch.delete(HISTORY, version),
                }
            }
            for former in event.former_entries {
                // Check each removed index entry's own lifetime, which can begin before the
                // version's.
                let added = keys::split_index_history_key(&former).map_or(0, |(_, added)| added);
                match last_pin(pins, added, revision) {
                    Some(pin) => {
                        is_needed = true;
                        if keys::is_value_chunk(&former) {
                            let chunk =
                                snapshot.share_files(collection)?.get(INDEX_HISTORY, &former)?;
                            let size = chunk.map_or(0, |it| it.len());
                            *progress.bytes.entry(pin).or_default() += size as u64;
                            bytes += size;
                        }
                    }
                    None if crate::planted!("chunks-kept") && keys::is_value_chunk(&former) => {}
                    None => batch.delete(INDEX_HISTORY, former),
                }
            }
            if !is_needed {
                batch.delete(CHANGE, key);
            }
        }
    }
    if !batch.is_empty() {
        store.write(batch, false)?;
    }
    let more = resume_key.is_some();
    // Resume here next time. Starting over would scan the tombstones of all removed events.
    progress.next = match resume_key {
        Some(key) => key,
        None => progress.next.max(to),
    };
    retained.0.lock().insert(collection, progress);
    Ok(more)
}

/// Whether [`trim_history`] has kept events for the `pins`. It must remove them after the pins.
fn has_pinned_events(
    snapshot: &dyn KvSnapshot,
    collection: u32,
    (pins, retained): (&[u64], &RetainedVersions),
) -> Result<bool, Error> {
    // The sizes usually answer without a scan, which would pass the tombstones of removed events.
    Ok(!pins.is_empty()
        && (pins.iter().any(|pin| retained.bytes(collection, *pin) > 0)
            || find_first_event(snapshot, collection, 0)?.is_some()))
}

/// The revision of the first event after the watermark.
fn find_first_event(
    snapshot: &dyn KvSnapshot,
    collection: u32,
    watermark: u64,
) -> Result<Option<u64>, Error> {
    let (from, to) = (
        keys::change(collection, watermark.saturating_add(1), 0),
        keys::collection_end(collection),
    );
    let mut scan = snapshot.scan(CHANGE, &from, &to, false);
    let Some((key, _)) = scan.next()? else { return Ok(None) };
    let (revision, _) =
        keys::change_parts(key).ok_or_else(|| Error::malformed("an event", "corrupt key"))?;
    Ok(Some(revision))
}

/// Trims the records that map times to revisions, from which watermarks are computed. Of those
/// below the revision `oldest`, only the last is kept.
fn trim_revision_times(
    store: &dyn KvStore,
    snapshot: &dyn KvSnapshot,
    oldest: u64,
) -> Result<(), Error> {
    let (from, to) = keys::revision_times_until(u64::MAX - 1);
    let mut scan = snapshot.scan(META, &from, &to, false);
    let mut batch = WriteBatch::new();
    let mut events = 0;
    let mut last: Option<Vec<u8>> = None;
    while let Some((key, value)) = scan.next()? {
        let revision = record::number(value)?;
        if revision >= oldest || events == BATCH_EVENTS_MAX {
            break;
        }
        events += 1;
        if let Some(former) = last.replace(key.to_vec()) {
            batch.delete(META, former);
        }
    }
    if batch.is_empty() { Ok(()) } else { Ok(store.write(batch, false)?) }
}

#[cfg(test)]
mod tests {
    use aerodb_proto::command::Op;
    use aerodb_proto::{AdvanceWatermarks, Watermark};

    use super::*;
    use crate::testing::{TestLeader, command, create, put};

    fn expire_history(leader: &mut TestLeader) {
        let watermarks = leader.node.view().watermarks_due(u64::MAX / 2).unwrap();
        leader.submit(&command(Op::AdvanceWatermarks(AdvanceWatermarks { watermarks })));
        leader.apply();
        while leader.node.engine().collect_batch().unwrap() {}
    }

    #[test]
    fn a_collection_is_visited_only_while_it_has_history() {
        let mut leader = TestLeader::new();
        leader.submit(&create("c"));
        leader.apply();
        let collection = leader.node.view().collection("c").unwrap();
        let is_active = |leader: &TestLeader| {
            leader.node.view().list_active_collections().contains(&collection.id)
        };
        for version in 0..3 {
            assert!(!is_active(&leader));
            leader.submit(&put("c", "a", &format!(r#"{{"version":{version}}}"#)));
            leader.apply();
            while leader.node.engine().collect_batch().unwrap() {}
            assert!(is_active(&leader));
            expire_history(&mut leader);
            let snapshot = leader.node.engine().current().store.snapshot();
            assert_eq!(find_first_event(&*snapshot, collection.id, 0).unwrap(), None);
        }
    }

    #[test]
    fn collected_events_are_not_scanned_again() {
        let mut leader = TestLeader::new();
        leader.submit(&create("c"));
        leader.submit(&put("c", "a", "{}"));
        leader.apply();
        let view = leader.node.view();
        let (collection_id, revision) = (view.collection("c").unwrap().id, view.revision());
        let watermarks = vec![Watermark { collection_id, revision }];
        leader.submit(&command(Op::AdvanceWatermarks(AdvanceWatermarks { watermarks })));
        leader.apply();
        let engine = leader.node.engine();
        while engine.collect_batch().unwrap() {}

        // A scan that returned to the collected range would fail on this value.
        let mut batch = WriteBatch::new();
        batch.put(CHANGE, keys::change(collection_id, revision, 0), vec![0xff]);
        engine.current().store.write(batch, false).unwrap();
        engine.current().event_revisions.note([collection_id].into_iter(), revision);
        assert!(!engine.collect_batch().unwrap());
    }
}
