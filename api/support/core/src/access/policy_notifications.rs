//! Sends the `pg_notify` calls of read policies for a subscriber's changes.
//!
//! As in Supabase, policies run for each change that matches the subscriber's filter, even if they
//! then hide the row. That happens in a task with its own position in the change feed, so a hidden
//! row can neither fail the subscription nor hold up its events.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock};

use aerodb_api_http::budget::SocketBacklog;
use aerodb_api_http::error::Problem;
use aerodb_api_http::panics;
use aerodb_engine::credential::AccessOperation;
use aerodb_engine::filter::Filter;
use aerodb_engine::policy::PolicySide;
use aerodb_engine::view::{ChangeKind, ReadNotifications, StateView};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio_util::task::AbortOnDropHandle;

use crate::caller::Caller;
use crate::feed::{CollectionAccess, EventBatch, GroupEvent, GroupFollower};
use crate::state::{ApiState, QueryPermits};

/// The maximum number of patterns that a node tests on hidden rows at a time.
const PATTERNS_RUNNING_MAX: usize = 1;
/// No request or delivery waits for these permits, so none can time the patterns through them.
/// Callers take turns, however many subscriptions each has.
static PATTERN_PERMITS: LazyLock<QueryPermits> =
    LazyLock::new(|| QueryPermits::new(PATTERNS_RUNNING_MAX, 1));

/// The changes for which a subscriber's policies run. They include hidden rows.
pub struct PolicyChanges {
    caller: Caller,
    follower: GroupFollower,
    woken: Arc<Notify>,
    /// The filters whose cost depends on the row, by group. The change feed does not apply them.
    patterns: BTreeMap<usize, Arc<Filter>>,
}

impl PolicyChanges {
    /// Follows a subscriber's `groups`, with all rows of the tables whose own policies can notify.
    pub(super) fn follow(
        state: &ApiState,
        view: &StateView,
        caller: &Caller,
        mut groups: Vec<(Vec<CollectionAccess>, String)>,
        since: u64,
    ) -> Self {
        let mut patterns = BTreeMap::new();
        for (group, (sights, _)) in groups.iter_mut().enumerate() {
            for sight in sights {
                if !view.sql_schema().can_collection_notify(sight.collection.id) {
                    continue;
                }
                sight.visible = None;
                // A group with a filter has only one collection.
                if let Some(pattern) = sight.wanted.take_if(|filter| filter.has_pattern()) {
                    patterns.insert(group, Arc::new(pattern));
                }
            }
        }
        let woken = Arc::new(Notify::new());
        let follower = state.feed().follow(view, groups, since, &woken);
        Self { caller: caller.clone(), follower, woken, patterns }
    }
}

/// Passes the latest renewal of a subscription to the task.
type RenewalSlot = Mutex<Option<Box<PolicyChanges>>>;

/// The handle of the task that notifies for one subscription. Dropping it stops the task.
pub struct PolicyNotifier {
    renewals: watch::Sender<RenewalSlot>,
    _task: AbortOnDropHandle<()>,
}

impl PolicyNotifier {
    /// Starts the task. `kinds` has, for each interest, the kinds of changes that run policies.
    pub fn start(
        state: &ApiState,
        changes: Box<PolicyChanges>,
        kinds: Vec<Vec<ChangeKind>>,
    ) -> Self {
        let (renewals, receiver) = watch::channel(RenewalSlot::default());
        let backlog = state.front().budgets().policy_changes.open(changes.caller.budget_caller());
        let task = NotifierTask { state: state.clone(), changes, kinds, backlog };
        Self { renewals, _task: AbortOnDropHandle::new(panics::spawn(task.run(receiver))) }
    }

    /// False once the task's change feed has ended.
    pub fn is_running(&self) -> bool {
        !self.renewals.is_closed()
    }

    /// Switches to the `changes` of the renewed subscription. The task keeps its position.
    pub fn renew(&self, changes: Box<PolicyChanges>) {
        self.renewals.send_replace(Mutex::new(Some(changes)));
    }
}

struct NotifierTask {
    state: ApiState,
    changes: Box<PolicyChanges>,
    kinds: Vec<Vec<ChangeKind>>,
    backlog: SocketBacklog,
}

impl NotifierTask {
    async fn run(mut self, mut renewals: watch::Receiver<RenewalSlot>) {
        loop {
            match self.changes.follower.take(&self.backlog) {
                Ok(None) => {}
                Ok(Some(batch)) => {
                    if let Err(problem) = self.notify_for_batch(&batch).await {
                        log_failure(&problem);
                    }
                    self.changes.woken.notify_one();
                }
                Err(problem) => {
                    log_failure(&problem);
                    return;
                }
            }
            let is_current = !self.changes.follower.is_outdated();
            let renewal = tokio::select! {
                biased;
                renewal = renewals.changed() => renewal,
                () = self.changes.woken.notified(), if is_current => continue,
            };
            if renewal.is_err() {
                return;
            }
            let renewed = renewals.borrow_and_update().lock().take();
            if let Some(mut renewed) = renewed {
                renewed.follower.continue_from(&mut self.changes.follower);
                self.changes = renewed;
            }
        }
    }

    async fn notify_for_batch(&self, batch: &EventBatch) -> Result<(), Problem> {
        let mut rows = BTreeMap::<u32, BTreeSet<String>>::new();
        for (group, event) in &batch.events {
            if !self.kinds[*group].contains(&event.kind) {
                continue;
            }
            let matched = match self.changes.patterns.get(group) {
                Some(pattern) => {
                    test_pattern(&self.changes.caller, pattern.clone(), event.clone()).await
                }
                None => Ok(true),
            };
            if matched.inspect_err(log_failure).unwrap_or(false) {
                rows.entry(event.collection.id).or_default().insert(event.change.id.clone());
            }
        }
        if rows.is_empty() {
            return Ok(());
        }
        Box::pin(notify_for_rows(&self.state, &self.changes.caller, rows)).await
    }
}

fn log_failure(problem: &Problem) {
    let code = problem.code().name();
    tracing::warn!(code, "cannot send the notifications of a policy");
}

/// Whether the new row of `event` matches `pattern`, which runs at a low priority.
async fn test_pattern(
    caller: &Caller,
    pattern: Arc<Filter>,
    event: Arc<GroupEvent>,
) -> Result<bool, Problem> {
    let holder = caller.quota_key();
    let permit = PATTERN_PERMITS.acquire(holder.as_deref(), || false).await;
    let permit = permit.map_err(Problem::internal)?;
    let test = panics::spawn_background(move || {
        // The thread keeps the permit, because it outlives an aborted task.
        let _permit = permit;
        event.matches_new_document(&pattern)
    });
    Ok(test.await.map_err(Problem::from_join_error)??)
}

/// Evaluates the read policies for changed `rows`, and sends their `pg_notify` calls. `rows` has
/// the keys by collection ID. A group's filter cannot send them, because subscribers share it.
async fn notify_for_rows(
    state: &ApiState,
    caller: &Caller,
    rows: BTreeMap<u32, BTreeSet<String>>,
) -> Result<(), Problem> {
    let notifications = ReadNotifications::default();
    let view = Arc::new(state.local()?.with_notifications(&notifications));
    let who = caller.who(&view)?;
    let now_ms = state.now_ms();
    let evaluate = move || {
        for (id, keys) in rows {
            let Some(collection) = view.collection_by_id(id) else { continue };
            let select = AccessOperation::Select;
            let access = view.access(&collection, &who, select, PolicySide::Before, now_ms)?;
            for key in keys {
                view.admits_latest(&access, &collection, &key)?;
            }
        }
        Ok(())
    };
    let runs_sql = true;
    state.run_policies(Some(caller), runs_sql, evaluate).await?;
    crate::sql::send_read_notifications(state, caller, &notifications).await
}
