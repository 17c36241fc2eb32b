//! The task that reads newly applied changes once, and passes them to the change cache and the
//! subscriber groups.

use std::sync::Arc;
use std::time::Duration;

use aerodb_engine::view::{EventImages, FeedRange, QueryError, StateView};
use aerodb_raft::Handle;
use tokio::sync::watch;
use tokio::task::{JoinError, spawn_blocking};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::change_cache::{ChangeCache, FollowedCollection};
use super::groups::{DeliveryPass, SubscriberGroups};
use super::{Options, is_there};

/// How long to wait for further changes, so that a busy node reads them in batches.
const GATHER: Duration = Duration::from_millis(2);
/// The parts of one revision that this task reads, during which all other collections wait.
const REVISION_PARTS_MAX: usize = 64;

/// The task that reads new changes. It is idle while there are no subscribers.
pub(super) struct FeedTailer {
    pub(super) node: Handle,
    /// The revision applied on this node.
    pub(super) changed: watch::Receiver<u64>,
    pub(super) options: Options,
    pub(super) recent: Arc<ChangeCache>,
    pub(super) groups: Arc<SubscriberGroups>,
    pub(super) stopped: CancellationToken,
}

impl FeedTailer {
    /// Runs until the node stops, or the last subscription and handle of the feed are dropped.
    pub(super) async fn run(mut self) {
        // Waiting subscribers must end if this task ends.
        let _stop = self.stopped.clone().drop_guard();
        let mut more = false;
        while more || self.wait().await {
            let Ok(read) = self.read().await else { return };
            more = read && !self.stopped.is_cancelled();
        }
    }

    /// Waits until there may be changes to read. Returns false when the feed stops.
    async fn wait(&mut self) -> bool {
        let is_followed = self.recent.is_followed();
        tokio::select! {
            biased;
            () = self.stopped.cancelled() => false,
            // Changes made before the subscriber joined are not signalled again.
            () = self.recent.joined() => true,
            changed = self.changed.changed(), if is_followed => {
                sleep(GATHER).await;
                changed.is_ok()
            }
        }
    }

    /// Reads one batch from each changed collection. Returns whether more are available.
    async fn read(&self) -> Result<bool, JoinError> {
        // Read this before taking the view, so that the view includes everything subscribers have
        // seen.
        let followed = self.recent.followed();
        let Ok(view) = self.node.local_view() else {
            self.recent.forget_all();
            self.groups.end_all();
            return Ok(false);
        };
        let (recent, groups, options) = (self.recent.clone(), self.groups.clone(), self.options);
        spawn_blocking(move || read(&recent, &groups, &view, &followed, &options)).await
    }
}

fn read(
    recent: &ChangeCache,
    groups: &SubscriberGroups,
    view: &StateView,
    followed: &[FollowedCollection],
    options: &Options,
) -> bool {
    match view.keys_mark() {
        Ok(mark) => recent.note_keys(mark),
        Err(_) => {
            recent.forget_all();
            groups.end_all();
        }
    }
    let mut more = false;
    let mut pass = groups.pass(followed, options.events_bytes_max);
    for one in followed {
        match read_on(recent, &mut pass, view, one, options) {
            Ok(Some(has_more)) => more |= has_more,
            // Each subscriber then reads from disk and finds any error itself.
            Ok(None) | Err(_) => {
                recent.forget(one.place);
                groups.end(one.place);
            }
        }
    }
    pass.end();
    more
}

/// Reads the next batch of one collection, and returns whether more are available. Returns `None`
/// if subscribers must read from disk, because the collection was dropped.
fn read_on(
    recent: &ChangeCache,
    pass: &mut DeliveryPass<'_>,
    view: &StateView,
    followed: &FollowedCollection,
    options: &Options,
) -> Result<Option<bool>, QueryError> {
    let FollowedCollection { place, collection, to, mark } = followed;
    if place.epoch != view.epoch() || !is_there(collection, view) {
        return Ok(None);
    }
    if let Some(current) = view.collection(&collection.name)
        && current.column_changes.last() != collection.column_changes.last()
    {
        recent.replace_record(*place, current);
    }
    let revision = view.revision();
    if view.settled_revision(collection) < revision {
        // Changes written by a restore are read after it finishes.
        recent.add(*place, Vec::new(), *to, None);
        pass.hold(*place, revision);
        return Ok(Some(false));
    }
    if !view.may_have_changed(collection, *to) {
        recent.add(*place, Vec::new(), revision, *mark);
        pass.add(*place, &[], revision)?;
        return Ok(Some(false));
    }
    let now = view.events_mark(collection)?;
    if *mark == Some(now) {
        recent.add(*place, Vec::new(), revision, *mark);
        pass.add(*place, &[], revision)?;
        return Ok(Some(false));
    }
    let mut range = FeedRange {
        since: *to,
        position: 0,
        limit: options.page_events_max,
        bytes_max: options.batch_bytes_max,
        split_bytes: options.split_bytes(),
        split_events: options.split_events(),
    };
    let (mut found, mut split) = view.changes_in(EventImages::Both, collection, range)?;
    if let Some((large, _)) = split {
        // This revision is too large for the change cache. Groups still get it part by part, so
        // that only those with many events in it have to read it from disk.
        let mut parts = 0;
        while pass.has_groups(*place) {
            // If the rest of the revision had no net changes, the part has run past its end.
            found.items.retain(|change| change.revision <= large);
            let changes: Vec<_> = found.items.into_iter().map(Arc::new).collect();
            pass.deliver(*place, &changes, large)?;
            pass.trim();
            let Some((_, position)) = split.filter(|(next, _)| *next == large) else { break };
            parts += 1;
            if parts == REVISION_PARTS_MAX {
                pass.skip(*place, large);
                break;
            }
            // With a limit of 1, the last part ends with the revision.
            range = FeedRange { since: large - 1, position, limit: 1, ..range };
            (found, split) = view.changes_in(EventImages::Both, collection, range)?;
        }
        recent.skip(*place, large);
        pass.add(*place, &[], large)?;
        return Ok(Some(true));
    }
    let more = found.more;
    let last = found.items.last().map(|change| change.revision).filter(|_| more);
    let to = last.unwrap_or(revision);
    let batch = recent.add(*place, found.items, to, (!more).then_some(now));
    pass.add(*place, batch.as_ref().map_or(&[], |batch| &batch.changes), to)?;
    Ok(Some(more))
}
