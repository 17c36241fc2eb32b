//! One life of one node: the real replication and engine, on what the simulation hands in.

use std::any::Any;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use aerodb_engine::Limits;
use aerodb_raft::{Fence, Handle, Options, Services, StartupStatus};
use futures::FutureExt;
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use tokio::sync::mpsc;

use crate::call::{self, SimReply};
use crate::check::hidden_writes::MEMORY_ROWS_MAX;
use crate::check::large_writes::INLINE_DOCUMENTS_MAX;
use crate::cramped_disk::{CrampedMachine, DISCARDS_STATE};
use crate::plan::{SimPlan, SimWorkload, name};
use crate::seams::{SimClock, SimConnector, SimMachine, SimThreads};
use crate::store::SimEnv;
use crate::trace;
use crate::world::{SimCall, SimHost, SimWorld};

/// The port of every node.
pub(crate) const PORT: u16 = 7_000;
/// The secret of the cluster's service key.
pub(crate) const SERVICE_KEY: &str = "the simulation's service key";

/// Lives until the node is crashed. A node that ends by itself says so in its place and waits to be
/// cleared away.
pub(crate) async fn run_node(world: Arc<SimWorld>, place: Arc<SimHost>) -> turmoil::Result {
    let life = {
        let mut lives = place.lives.lock();
        *lives += 1;
        *lives
    };
    trace::note(format!("n{} begins its life {life}", place.id));
    let fence = Fence::default();
    let (options, services) = given(&world.plan, &place, life, fence.clone());
    let starting = aerodb_raft::start(options, services);
    let handle = tokio::select! {
        biased;
        reason = fence.fenced() => return end(&place, &reason).await,
        started = starting => match started {
            Ok(handle) => handle,
            Err(error) => return end(&place, &format!("it does not start: {error}")).await,
        },
    };
    let (inbox, mut requests) = mpsc::unbounded_channel();
    *place.inbox.lock() = Some(inbox);
    *place.handle.lock() = Some(handle.clone());
    loop {
        tokio::select! {
            biased;
            reason = fence.fenced() => return end(&place, &reason).await,
            // Nothing else requests maintenance in the simulation.
            _ = handle.wait_for_maintenance() => return end(&place, DISCARDS_STATE).await,
            request = requests.recv() => {
                let Some(request) = request else { return end(&place, "nobody can reach it any more").await };
                tokio::spawn(serve(world.clone(), place.clone(), handle.clone(), request));
            }
        }
    }
}

/// Responds to a request. Every outcome of a write, even a rejection, needs a quorum after the
/// request has arrived, so a node that is isolated for the whole request must not return one.
async fn serve(world: Arc<SimWorld>, place: Arc<SimHost>, handle: Handle, request: SimCall) {
    let isolated_since = *place.isolated_since.lock();
    let responding = AssertUnwindSafe(call::answer(&world, &handle, request.ask)).catch_unwind();
    let reply = match responding.await {
        Ok(reply) => reply,
        // A large value that cannot be read panics, which the server contains in its request. The
        // store must have fenced the node by then.
        Err(panic) if is_failed_load(&*panic) && handle.fence().reason().is_some() => return,
        Err(panic) => resume_unwind(panic),
    };
    if let SimReply::Outcome(outcome) = &reply
        && isolated_since.is_some()
        && isolated_since == *place.isolated_since.lock()
    {
        let problem = format!("n{} decided a write while it was isolated: {outcome:?}", place.id);
        world.checker.lock().violate(problem);
    }
    // The caller may have given up.
    drop(request.reply.send(reply));
}

fn is_failed_load(panic: &(dyn Any + Send)) -> bool {
    panic.downcast_ref::<String>().is_some_and(|it| it.starts_with("cannot load a large value"))
}

async fn end(place: &SimHost, reason: &str) -> turmoil::Result {
    // The folder has another name in every run; the trace has not.
    let reason = &reason.replace(&*place.dir.to_string_lossy(), "the folder");
    trace::note(format!("n{} ended by itself: {reason}", place.id));
    *place.ended.lock() = Some(reason.clone());
    std::future::pending().await
}

fn given(plan: &SimPlan, place: &SimHost, life: u64, fence: Fence) -> (Options, Services) {
    let seed = plan.seed.wrapping_mul(31).wrapping_add(place.id * 1_009 + life);
    let rng = Mutex::new(SmallRng::seed_from_u64(seed));
    let address = |id: u64| format!("{}:{PORT}", name(id));
    let joins = place.joins.load(Ordering::Relaxed);
    let mut options = Options {
        node_id: if joins { 0 } else { place.id },
        data_dir: place.dir.clone(),
        http_addr: format!("{}:80", name(place.id)),
        peer_addr: address(place.id),
        listen_peer: address(place.id),
        peers: (1..=plan.nodes).filter(|_| !joins).map(|id| (id, address(id))).collect(),
        join: (1..=plan.nodes).filter(|id| joins && *id != place.id).map(address).collect(),
        service_key: SERVICE_KEY.to_owned(),
        starting: StartupStatus::default(),
        ..plan.options.clone()
    };
    if let Some(copy) = plan.stale_copy.filter(|copy| copy.host == place.id) {
        options.node_id = copy.node;
        options.peers.insert(copy.node, address(copy.host));
    }
    let services = Services {
        env: Arc::new(SimEnv::new(place.disk.clone())),
        clock: Arc::new(SimClock::new(trace::now(), place.skew_ms.clone())),
        random: Arc::new(move |bytes| rng.lock().fill_bytes(bytes)),
        connector: Arc::new(SimConnector),
        spawner: Arc::new(SimThreads::new(seed ^ 0x5eed, plan.workload, place.slowness.clone())),
        machine: Arc::new(CrampedMachine {
            machine: SimMachine(place.disk.clone()),
            is_cramped: place.is_cramped.clone(),
        }),
        registry: prometheus::Registry::new(),
        limits: Limits {
            idempotency_bytes_max: plan.idempotency_bytes_max,
            document_cache_bytes_max: plan.document_cache_bytes_max,
            bulk_documents_max: if plan.workload == SimWorkload::Large {
                INLINE_DOCUMENTS_MAX
            } else {
                Limits::default().bulk_documents_max
            },
            entry_documents_max: if plan.workload == SimWorkload::Large {
                INLINE_DOCUMENTS_MAX
            } else {
                Limits::default().entry_documents_max
            },
            transaction_memory_rows_max: if plan.workload.spills_rows() {
                MEMORY_ROWS_MAX
            } else {
                Limits::default().transaction_memory_rows_max
            },
            // Every string in a row is a large value.
            inline_value_bytes_max: 0,
            // Helpers are real threads, which the simulation cannot schedule.
            query_helpers_max: 0,
            ..Limits::default()
        },
        fence,
    };
    (options, services)
}
