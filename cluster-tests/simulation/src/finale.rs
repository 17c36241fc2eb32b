//! After the faults: every node serves, all hold the same state, and everything is read back from
//! each of them.

use std::sync::Arc;
use std::time::Duration;

use aerodb_raft::ReadConsistency;
use tokio::time::{Instant, sleep};

use crate::call::{SimReadSubject, SimRefusalReason, SimReply, SimRequest};
use crate::check::hidden_log::HiddenLog;
use crate::check::model::query::OracleQuery;
use crate::check::model::{OracleFields, SimOperation, SimPrecondition};
use crate::check::observed_history::{ObservedRead, ObservedReadSubject, ObservedWriteEnd};
use crate::client::{COLLECTIONS, ObservedAnswer, SimClient};
use crate::clocks;
use crate::plan::SimWorkload;
use crate::run::DEADLINE;
use crate::store::SimStoreRole;
use crate::world::SimWorld;

const PATIENCE: Duration = Duration::from_secs(2);

/// Events of one page of a feed.
const EVENTS: usize = 300;

/// From the moment at which everything is healed every node must serve within the deadline,
/// whatever clients still do.
pub(crate) async fn check_recovery(world: &Arc<SimWorld>) {
    while !*world.healed.lock() {
        sleep(Duration::from_millis(20)).await;
    }
    let deadline = Instant::now() + DEADLINE;
    let mut client = SimClient::new(world.clone());
    while let Err(owed) = serves(world, &mut client).await {
        if Instant::now() >= deadline {
            let problem = format!("{} s after everything was healed: {owed}", DEADLINE.as_secs());
            return world.checker.lock().violate(problem);
        }
        sleep(Duration::from_millis(100)).await;
    }
}

/// Looks at everything, or says what the cluster owes after the deadline.
pub(crate) async fn check_final_state(world: &Arc<SimWorld>) {
    let deadline = Instant::now() + DEADLINE;
    let mut client = SimClient::new(world.clone());
    while let Some((node, role)) = find_damage(world).filter(|_| world.plan.has_scrubs()) {
        if Instant::now() >= deadline {
            let problem = format!("n{node}: no scrub led to a repair of its damaged {role:?}");
            return world.checker.lock().violate(problem);
        }
        sleep(Duration::from_millis(100)).await;
    }
    loop {
        let owed = match serves(world, &mut client).await {
            Ok(()) => match agrees(world, &mut client).await {
                Ok(()) => return,
                Err(owed) => owed,
            },
            Err(owed) => owed,
        };
        if Instant::now() >= deadline {
            let problem = format!("{} s after the clients were done: {owed}", DEADLINE.as_secs());
            return world.checker.lock().violate(problem);
        }
        sleep(Duration::from_millis(100)).await;
    }
}

/// Finds a store that is still damaged.
fn find_damage(world: &SimWorld) -> Option<(u64, SimStoreRole)> {
    world.places.iter().find_map(|(node, place)| {
        let mut roles = [SimStoreRole::Log, SimStoreRole::State].into_iter();
        Some((*node, roles.find(|role| place.disk.is_damaged(*role))?))
    })
}

/// A stale copy must end up as a voter, and its original must have been fenced.
fn check_move(world: &SimWorld) -> Result<(), String> {
    let Some(copy) = world.plan.stale_copy else { return Ok(()) };
    let checker = world.checker.lock();
    if !checker.has_joined(copy.host) {
        return Err(format!("the copy of n{} is not a voter", copy.node));
    }
    if copy.keeps_original && checker.coverage.originals_fenced == 0 {
        return Err(format!("the original of n{} was not fenced", copy.node));
    }
    Ok(())
}

/// Every node takes a write and answers a linearizable read of everything.
async fn serves(world: &Arc<SimWorld>, client: &mut SimClient) -> Result<(), String> {
    check_move(world)?;
    for node in &world.plan.list_final_hosts() {
        let fields = OracleFields::from([("w".to_owned(), (-(*node as i64)).into())]);
        let (collection, id) = (COLLECTIONS[0].0.to_owned(), format!("last-{node}"));
        let op = SimOperation::Put { collection, id, fields, pre: SimPrecondition::Any };
        match client.write_at(*node, op, PATIENCE).await {
            ObservedWriteEnd::Answered(outcome) => {
                clocks::check_timestamps(&outcome).map_err(|wrong| format!("n{node}: {wrong}"))?
            }
            other => return Err(format!("n{node} does not take a write: {other:?}")),
        }
    }
    for node in &world.plan.list_final_hosts() {
        for (collection, _) in world.plan.collections() {
            read_all(world, client, *node, collection).await?;
            follow_all(world, client, *node, collection).await?;
        }
        if world.plan.workload == SimWorkload::Append
            && !client.read_last_lists(*node, PATIENCE).await
        {
            return Err(format!("n{node} does not show the lists"));
        }
    }
    Ok(())
}

async fn read_all(
    world: &SimWorld,
    client: &mut SimClient,
    node: u64,
    name: &str,
) -> Result<(), String> {
    let (collection, query) = (name.to_owned(), OracleQuery::default());
    let what = ObservedReadSubject::List { collection: collection.clone(), query: query.clone() };
    let wanted = SimReadSubject::List {
        collection,
        query,
        limit: 1_000,
        cursor: None,
        as_of: None,
        count: false,
    };
    let fresh = (ReadConsistency::Linearizable, *world.floor.lock());
    let Some(Ok(sight)) = client.observe_read(node, wanted, fresh, PATIENCE).await else {
        return Err(format!("n{node} does not answer a linearizable read: {what:?}"));
    };
    let ObservedAnswer { seen, floor, by } = sight;
    if name == clocks::EXPIRING.0 {
        clocks::nothing_has_expired(&seen.bodies)
            .map_err(|late| format!("n{node} still has {late}"))?;
    }
    let read =
        ObservedRead { what, revision: seen.revision, floor, bodies: seen.bodies, count: None, by };
    world.history.lock().reads.push(read);
    Ok(())
}

/// All that is kept of a collection's feed.
async fn follow_all(
    world: &SimWorld,
    client: &mut SimClient,
    node: u64,
    collection: &str,
) -> Result<(), String> {
    let mut since = 0;
    loop {
        let fresh = (ReadConsistency::Linearizable, *world.floor.lock());
        match client.follow(node, collection, since, EVENTS, fresh, PATIENCE).await {
            Some(Ok(Some(next))) => since = next,
            Some(Ok(None)) => return Ok(()),
            Some(Err(SimRefusalReason::Compacted(oldest))) if oldest > since => since = oldest,
            other => {
                return Err(format!("n{node} does not show the feed of {collection}: {other:?}"));
            }
        }
    }
}

/// All nodes have applied the same entry and hold the same state, without a mark.
async fn agrees(world: &Arc<SimWorld>, client: &mut SimClient) -> Result<(), String> {
    HiddenLog::replay(&world.checker.lock().canon)?.check_unmarked()?;
    let mut digests = Vec::new();
    for node in &world.plan.list_final_hosts() {
        match client.ask(*node, SimRequest::Digest).await {
            Some(SimReply::Digest(index, digest)) => digests.push((*node, index, digest)),
            other => return Err(format!("n{node} gives no digest: {other:?}")),
        }
    }
    for node in &world.plan.list_final_hosts() {
        match client.ask(*node, SimRequest::Indexes).await {
            Some(SimReply::Indexes(building, problems)) => {
                let checker = &mut *world.checker.lock();
                problems
                    .into_iter()
                    .for_each(|problem| checker.violate(format!("n{node}: {problem}")));
                if !building.is_empty() {
                    return Err(format!(
                        "on n{node} these indexes are still being built: {building:?}"
                    ));
                }
            }
            other => return Err(format!("n{node} does not say how its indexes are: {other:?}")),
        }
    }
    let (_, index, digest) = &digests[0];
    if digests.iter().any(|(_, at, _)| at != index) {
        return Err(format!("the nodes are at different entries: {digests:?}"));
    }
    if digests.iter().any(|(.., other)| other != digest) {
        // Equal places and different contents will not mend themselves.
        world.checker.lock().violate(format!("the nodes hold different states: {digests:?}"));
    }
    Ok(())
}
