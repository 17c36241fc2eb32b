//! Change subscriptions for services with many subscribers. Each change is filtered and serialized
//! once for all subscribers with the same filters and permissions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aerodb_engine::InCollection;
use aerodb_engine::credential::{
    AccessOperation, CLIENT_KEYS, SERVICE_KEYS, SESSIONS, SIGN_IN_SETTINGS, USERS,
};
use aerodb_engine::filter::Filter;
use aerodb_engine::policy::{DocumentAccess, PolicySide};
use aerodb_engine::view::{ChangeKind, StateView};
use aerodb_engine::work::WorkMeter;
use aerodb_proto::{Collection, SqlClientRules};
use aerodb_raft::ReadConsistency;
use tokio::sync::Notify;

use super::{PolicyChanges, check_revision, find_readable_in_history, refuse_field};
use crate::audit::AuditedReader;
use crate::caller::Caller;
use crate::feed::{CollectionAccess, EventBatch, GroupFollower};
use crate::postgrest_query::{QuerySyntaxError, RowCondition, TableSchema};
use crate::state::ApiState;
use aerodb_api_http::error::{Code, Problem};

/// Selects the changes that a subscriber receives.
#[derive(Clone, Debug)]
pub struct ChangeFilter {
    /// `None`: all collections that the caller may read.
    pub collection: Option<String>,
    /// Condition on the documents.
    pub condition: Option<RowCondition>,
    /// Whether a document that stops matching the condition is reported as deleted.
    pub tells_exits: bool,
    /// Identifies the serialization format. Only subscribers with the same format share a group.
    pub form: String,
}

/// Subscribes to all `interests` as one ordered stream, starting after revision `since` or, without
/// it, now. `continued` are the collections that the caller was subscribed to at `since`. `woken`
/// is notified when events may be available.
///
/// # Errors
/// If the caller cannot read one of the collections, or a condition is invalid for it.
pub async fn follow(
    state: &ApiState,
    caller: &Caller,
    interests: &[ChangeFilter],
    since: Option<u64>,
    continued: &BTreeSet<u32>,
    woken: &Arc<Notify>,
) -> Result<FollowedChanges, Problem> {
    let freshness = match since {
        Some(revision) => ReadConsistency::AtLeast { revision },
        // Every write acknowledged from now on must be delivered.
        None => ReadConsistency::Linearizable,
    };
    let (view, _) = state.read(caller, freshness).await?;
    let (mut seen, mut may_change) = (Vec::with_capacity(interests.len()), false);
    let (mut collections, mut unpublished) = (BTreeSet::new(), None);
    for interest in interests {
        let mut sights = resolve_interest(state, &view, caller, interest).await?;
        sights.retain(|sight| sight.rules.as_ref().is_none_or(|it| !it.published.is_empty()));
        if sights.is_empty() {
            unpublished = unpublished.or_else(|| interest.collection.clone());
        }
        for sight in &sights {
            collections.insert(sight.collection.id);
            if let Some(since) = since {
                let is_continued = continued.contains(&sight.collection.id);
                let start = if is_continued { since } else { view.revision() };
                check_revision(&view, caller, &sight.collection, since, start)?;
            }
            if let Some(audited) = AuditedReader::of(caller, &sight.collection) {
                audited.note_following(state);
            }
        }
        may_change |= caller.is_bound_by_policies()
            && sights.iter().any(|sight| has_dynamic_policies(&view, &sight.collection));
        seen.push((sights, interest.form.clone()));
    }
    let (since, settled) = match since {
        Some(since) => (since, SettledCollections::default()),
        None => {
            let sights = seen.iter().flat_map(|(sights, _)| sights);
            let reached =
                sights.map(|sight| (sight.collection.id, view.settled_revision(&sight.collection)));
            from_now_on(view.revision(), &reached.collect::<Vec<_>>())
        }
    };
    let policy_changes = if may_change && view.sql_schema().can_reads_notify() {
        Some(Box::new(PolicyChanges::follow(state, &view, caller, seen.clone(), since)))
    } else {
        None
    };
    let has_closed_history = caller.is_bound_by_policies()
        && seen
            .iter()
            .flat_map(|(sights, _)| sights)
            .any(|it| view.has_private_history(&it.collection));
    let follower = state.feed().follow(&view, seen, since, woken);
    Ok(FollowedChanges {
        follower,
        may_change,
        settled,
        collections,
        has_closed_history,
        unpublished,
        policy_changes,
    })
}

/// Signs the description of a subscriber's position with the cluster's key.
pub fn seal_position(state: &ApiState, description: &str) -> Result<u128, Problem> {
    Ok(state.local()?.seal_position(description)?)
}

/// Whether `seal` is from [`seal_position`], on any node.
pub fn has_sealed_position(
    state: &ApiState,
    description: &str,
    seal: u128,
) -> Result<bool, Problem> {
    Ok(state.local()?.has_sealed_position(description, seal)?)
}

/// Removes the events of published SQL tables whose rows `caller` can no longer read. A group's
/// filter holds the results of policy lookups from its last refresh, whereas Supabase evaluates
/// policies for each change.
pub async fn retain_readable(
    state: &ApiState,
    caller: &Caller,
    batch: &mut EventBatch,
) -> Result<(), Problem> {
    let mut rows = BTreeMap::<u32, BTreeSet<String>>::new();
    for (_, event) in &batch.events {
        if event.rules.is_some() && event.kind != ChangeKind::Delete {
            rows.entry(event.collection.id).or_default().insert(event.change.id.clone());
        }
    }
    for (id, keys) in rows {
        let view = state.local()?;
        let collection = view.collection_by_id(id).filter(|it| has_dynamic_policies(&view, it));
        let Some(collection) = collection else { continue };
        let who = caller.who(&view)?;
        let (now_ms, runs_sql) = (state.now_ms(), view.policies_run_sql(&collection, &who));
        let find_hidden = move || {
            let (select, mut hidden) = (AccessOperation::Select, BTreeSet::new());
            let access = view.access(&collection, &who, select, PolicySide::Before, now_ms)?;
            for key in keys {
                if !view.admits_latest(&access, &collection, &key)? {
                    hidden.insert(key);
                }
            }
            Ok(hidden)
        };
        let hidden = state.run_policies(Some(caller), runs_sql, find_hidden).await?;
        batch.events.retain(|(_, it)| {
            it.collection.id != id
                || it.kind == ChangeKind::Delete
                || !hidden.contains(&it.change.id)
        });
    }
    Ok(())
}

fn find_rules(
    view: &StateView,
    caller: &Caller,
    collection: &Collection,
) -> Option<Arc<SqlClientRules>> {
    let rules = view.find_client_rules(collection).filter(|_| caller.is_bound_by_policies())?;
    Some(Arc::new(rules.into_owned()))
}

/// Computes the starting point of a subscriber that joins at `revision`, from each collection's
/// settled revision. It receives all changes of a restore in progress, but no earlier changes to
/// other collections.
fn from_now_on(revision: u64, reached: &[(u32, u64)]) -> (u64, SettledCollections) {
    let since = reached.iter().map(|(_, reached)| *reached).min().unwrap_or(revision);
    let settled = reached.iter().filter(|(_, reached)| *reached > since);
    (since, SettledCollections { revision, ids: settled.map(|(id, _)| *id).collect() })
}

/// The collections that were not being restored when a subscriber joined.
#[derive(Clone, Debug, Default)]
pub struct SettledCollections {
    /// The revision at which the subscriber joined.
    revision: u64,
    /// The collection IDs. Empty if no restore was in progress.
    ids: Vec<u32>,
}

impl SettledCollections {
    /// The revision up to which [`Self::had`] can hold.
    pub fn revision(&self) -> u64 {
        if self.ids.is_empty() { 0 } else { self.revision }
    }

    /// Whether a change to `collection` happened before the subscriber joined.
    pub fn had(&self, collection: u32, revision: u64) -> bool {
        revision <= self.revision && self.ids.contains(&collection)
    }
}

/// An active subscription to changes.
pub struct FollowedChanges {
    /// The subscriber's membership in its groups.
    pub follower: GroupFollower,
    /// Whether the caller's access depends on other documents or on the time, and must therefore be
    /// re-evaluated periodically.
    pub may_change: bool,
    /// Collections whose earlier changes are also delivered and must be skipped.
    pub settled: SettledCollections,
    /// The IDs of the collections whose changes are delivered.
    pub collections: BTreeSet<u32>,
    /// Whether the caller cannot read the history of one of them.
    pub has_closed_history: bool,
    /// A requested table whose changes are not delivered, because the publication lacks it.
    pub unpublished: Option<String>,
    /// The input of a [`super::PolicyNotifier`], if policies can call `pg_notify`.
    pub policy_changes: Option<Box<PolicyChanges>>,
}

/// Resolves `interest` to the collections and documents that `caller` can read.
async fn resolve_interest(
    state: &ApiState,
    view: &Arc<StateView>,
    caller: &Caller,
    interest: &ChangeFilter,
) -> Result<Vec<CollectionAccess>, Problem> {
    match &interest.collection {
        Some(name) => {
            caller.check(&caller.who(view)?, AccessOperation::Select, name)?;
            let collection = view.collection(name).ok_or_else(|| caller.no_collection(name))?;
            let visible = read_policy_filter(state, view, caller, &collection).await?;
            let types = Arc::new(TableSchema::for_filters(&state.catalog(), &collection, None));
            let wanted = interest
                .condition
                .as_ref()
                .map(|condition| compile_condition(condition, &types))
                .transpose()?
                .in_collection(&collection);
            let fields = find_readable_in_history(view, caller, &collection)?;
            if let Some(wanted) = &wanted {
                fields.check_filter(&collection, wanted).map_err(refuse_field)?;
            }
            let tells_exits = interest.tells_exits && wanted.is_some();
            let rules = find_rules(view, caller, &collection);
            Ok(vec![CollectionAccess {
                collection,
                types,
                visible,
                fields,
                wanted,
                tells_exits,
                rules,
            }])
        }
        None => {
            let mut sights = Vec::new();
            for collection in view.collections() {
                match read_policy_filter(state, view, caller, &collection).await {
                    Ok(visible) => {
                        let types = Arc::new(TableSchema::of(&collection));
                        sights.push(CollectionAccess {
                            rules: find_rules(view, caller, &collection),
                            fields: find_readable_in_history(view, caller, &collection)?,
                            collection,
                            types,
                            visible,
                            wanted: None,
                            tells_exits: false,
                        });
                    }
                    Err(problem) if problem.code().status() < 500 => {}
                    Err(problem) => return Err(problem),
                }
            }
            Ok(sights)
        }
    }
}

/// Returns the filter for the documents that the caller can read, or `None` if all are readable.
async fn read_policy_filter(
    state: &ApiState,
    view: &Arc<StateView>,
    caller: &Caller,
    collection: &Arc<Collection>,
) -> Result<Option<Filter>, Problem> {
    let who = caller.who(view)?;
    match state.access((caller, who), view, collection, AccessOperation::Select).await? {
        DocumentAccess::Open => Ok(None),
        DocumentAccess::Where(filter) => Ok(Some(filter.detach_predicates())),
        DocumentAccess::Closed => {
            Err(caller.report_closed(view, collection, AccessOperation::Select))
        }
    }
}

/// Whether a collection's policies depend on other documents or on the time.
fn has_dynamic_policies(view: &StateView, collection: &Collection) -> bool {
    let names_time = |text: &[u8]| text.windows(TIME.len()).any(|part| part == TIME);
    view.policies_have_lookups(collection)
        || collection.policies.iter().any(|policy| names_time(&policy.using))
}

/// The policy variable for the current time.
const TIME: &[u8] = b"$now";

/// Evaluates the policies of the system collection `name` for `caller`.
pub async fn system_access(
    state: &ApiState,
    caller: &Caller,
    name: &str,
    operation: AccessOperation,
) -> Result<DocumentAccess, Problem> {
    let view = state.local()?;
    let who = caller.who(&view)?;
    match view.system_collection(name) {
        Some(collection) => {
            // An insert is checked against the new document.
            let side = if operation == AccessOperation::Insert {
                PolicySide::After
            } else {
                PolicySide::Before
            };
            let (now_ms, runs_sql) = (state.now_ms(), view.policies_run_sql(&collection, &who));
            let resolve = move || view.access(&collection, &who, operation, side, now_ms);
            state.run_policies(Some(caller), runs_sql, resolve).await
        }
        None if !who.is_bound_by_policies() && who.may(operation, name) => Ok(DocumentAccess::Open),
        None => Ok(DocumentAccess::Closed),
    }
}

/// Whether `caller`'s access to the system collection `name` depends on other documents or the
/// time.
pub fn system_access_may_change(
    state: &ApiState,
    caller: &Caller,
    name: &str,
) -> Result<bool, Problem> {
    let view = state.local()?;
    let may_change = |collection: Arc<Collection>| has_dynamic_policies(&view, &collection);
    Ok(caller.is_bound_by_policies() && view.system_collection(name).is_some_and(may_change))
}

/// The work limit for compiling one subscription's pattern. It is low because a channel can have
/// many subscriptions.
const CONDITION_COMPILE_UNITS_MAX: u64 = 1_500_000;

fn compile_condition(condition: &RowCondition, types: &TableSchema) -> Result<Filter, Problem> {
    let malformed = |QuerySyntaxError { at, message, .. }| {
        Problem::new(Code::InvalidFilter, format!("{at:?}: {message}"))
    };
    let filter = condition.filter(types, false).map_err(malformed)?;
    let invalid = |detail: String| Problem::new(Code::InvalidFilter, detail);
    Filter::parse_metered(&filter, &WorkMeter::with_limit(CONDITION_COMPILE_UNITS_MAX))
        .map_err(|_| invalid("the pattern is too expensive to compile: simplify it".to_owned()))?
        .map_err(|error| invalid(error.to_string()))
}

/// A counter that changes whenever keys, sessions, users or trusted issuers do, which can affect
/// permissions.
pub fn callers_version(state: &ApiState) -> Result<u64, Problem> {
    let view = state.local()?;
    let systems =
        [SERVICE_KEYS.name, CLIENT_KEYS.name, USERS.name, SESSIONS.name, SIGN_IN_SETTINGS.0];
    let collections = systems.into_iter().filter_map(|name| view.system_collection(name));
    Ok(collections.map(|collection| view.events_mark(&collection)).sum::<Result<u64, _>>()?)
}

/// Returns the `callers` whose identity has changed or become invalid, according to this node's
/// applied state.
pub async fn refresh_callers<T: Send + 'static>(
    state: &ApiState,
    callers: Vec<(T, Caller)>,
) -> Result<Vec<(T, Result<Caller, Problem>)>, Problem> {
    let view = state.local()?;
    let look = move || {
        let renew =
            |(whose, caller): (T, Caller)| Some((whose, caller.resolve_again(&view).transpose()?));
        Ok(callers.into_iter().filter_map(renew).collect())
    };
    state.fetching(look).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn follower_that_joins_during_a_restore_gets_earlier_changes_only_of_that() {
        let (since, settled) = from_now_on(9, &[(1, 9), (2, 5)]);
        assert_eq!(since, 5);
        for (collection, revision, had) in [(1, 7, true), (1, 10, false), (2, 7, false)] {
            assert_eq!(settled.had(collection, revision), had, "{collection} at {revision}");
        }
        assert_eq!(from_now_on(9, &[(1, 9), (2, 9)]).0, 9);
        assert_eq!(from_now_on(9, &[]).0, 9);
    }
}
