//! One seed, from an empty cluster to the verdict.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use serde::{Deserialize, Serialize};
use tracing_subscriber::Layer as _;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::SubscriberExt;
use turmoil::Sim;

use crate::call;
use crate::check::oracle::{self, OracleReport};
use crate::check::{SimCoverage, disk_space, hidden_writes};
use crate::client::SimClient;
use crate::echo;
use crate::finale;
use crate::nemesis::Nemesis;
use crate::node;
use crate::plan::{SimOptions, SimPlan, SimWorkload, name};
use crate::scratch;
use crate::store::SimStoreRole;
use crate::trace;
use crate::world::{SimHost, SimWorld};

/// After everything is healed the cluster must be whole again within this time, simulated.
pub const DEADLINE: Duration = Duration::from_secs(60);

/// The simulated time between two comparisons of all that the nodes hold.
const COMPARED_EVERY: Duration = Duration::from_millis(250);

/// Result of a seed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SeedReport {
    /// The seed.
    pub seed: u64,
    /// A hash over all that happened: equal for the same seed, in any process.
    pub hash: String,
    /// Events in that hash.
    pub events: u64,
    /// Nodes.
    pub nodes: u64,
    /// Simulated time, milliseconds.
    pub simulated_ms: u64,
    /// Revisions committed.
    pub revisions: u64,
    /// Observed events.
    pub coverage: SimCoverage,
    /// Violations.
    pub violations: Vec<String>,
    /// The last events, when something went wrong.
    pub last: Vec<String>,
}

/// Runs `seed`. `aloud` prints each event as it comes; `log` adds lines of the libraries to them.
///
/// # Errors
/// When the simulation itself cannot run: that says nothing about the product.
pub fn seed(
    seed: u64,
    asked: &SimOptions,
    aloud: bool,
    log: Option<&Targets>,
) -> Result<SeedReport> {
    // Runs share nothing but the thread, and thread-local state is reset here.
    trace::begin(aloud);
    aerodb_raft::seed_this_thread(Some(seed));
    let lines = Targets::new()
        .with_target("aerodb_raft", if aloud { LevelFilter::DEBUG } else { LevelFilter::INFO })
        .with_targets(trace::DEBUG_TARGETS.map(|target| (target, LevelFilter::DEBUG)))
        .with_target("aerodb_engine", LevelFilter::INFO)
        .with_target("turmoil::sim", LevelFilter::INFO)
        .with_targets(log.cloned().unwrap_or_default());
    let subscriber = tracing_subscriber::registry().with(trace::TraceLogLayer.with_filter(lines));
    tracing::subscriber::with_default(subscriber, || {
        let plan = SimPlan::draw(seed, asked);
        trace::note(format!("{plan:?}"));
        let own;
        let root = match &asked.folder {
            Some(folder) => {
                std::fs::create_dir_all(folder).context("a folder for real files")?;
                folder.as_path()
            }
            None => {
                own = scratch::folder()?;
                own.path()
            }
        };
        let world = Arc::new(SimWorld::new(plan, root));
        let simulated = play(&world);
        Ok(judge(&world, simulated))
    })
}

/// Plays until the clients are done or something went wrong; gives the simulated time.
fn play(world: &Arc<SimWorld>) -> Duration {
    let plan = &world.plan;
    let mut sim = turmoil::Builder::new()
        .rng_seed(plan.seed)
        .epoch(std::time::UNIX_EPOCH + Duration::from_secs(1_767_225_600))
        .simulation_duration(Duration::from_secs(3_600))
        .tick_duration(Duration::from_millis(1))
        .min_message_latency(plan.latency.0)
        .max_message_latency(plan.latency.1)
        .tcp_capacity(1 << 14)
        .enable_random_order()
        .build();
    for (id, place) in &world.places {
        let (world, place) = (world.clone(), place.clone());
        sim.host(name(*id), move || node::run_node(world.clone(), place.clone()));
    }
    let clients = world.clone();
    sim.client("clients", async move {
        everybody(clients).await;
        Ok(())
    });
    let mut nemesis = Nemesis::new(world.clone());
    let mut rng = SmallRng::seed_from_u64(plan.seed ^ 0xdead);
    stagger(&mut sim, world, &mut nemesis, &mut rng);
    let mut compared = Duration::ZERO;
    loop {
        let done = sim.step();
        let now = sim.elapsed();
        trace::set_now(now);
        let mut failed = None;
        match done {
            Ok(true) => return now,
            Ok(false) => {}
            Err(error) => failed = Some(format!("a node or a client ended: {error}")),
        }
        if let Some(alarm) = trace::alarms().first() {
            failed = Some(format!("a node raised an alarm: {alarm}"));
        }
        if now > plan.chaos + DEADLINE * 2 {
            failed = Some("the clients did not end: somebody waits for ever".to_owned());
        }
        if let Some(failed) = failed {
            world.checker.lock().violate(failed);
        }
        if !world.checker.lock().violations().is_empty() {
            return now;
        }
        if now >= plan.chaos && !*world.healed.lock() {
            nemesis.heal(&mut sim, now);
            *world.healed.lock() = true;
        }
        if now >= compared + COMPARED_EVERY {
            compared = now;
            compare(world);
            verify_indexes(world);
            disk_space::check_free_space(world);
        }
        nemesis.step(&mut sim, now);
    }
}

/// The checks read a node's whole state, which would find damage on the node's behalf.
fn hosts_with_intact_state(world: &SimWorld) -> impl Iterator<Item = &Arc<SimHost>> {
    world.places.values().filter(|place| !place.disk.is_damaged(SimStoreRole::State))
}

/// All that a node has, earlier versions and the feed too, must be what the others had at the same
/// applied index.
fn compare(world: &SimWorld) {
    for place in hosts_with_intact_state(world) {
        let Some(handle) = place.handle.lock().clone() else { continue };
        // A read can fail on a faulty disk.
        let Some(digest) = handle.local_view().ok().and_then(|view| view.digest().ok()) else {
            continue;
        };
        world.checker.lock().check_digest(place.id, digest.applied_index, digest.digest);
    }
}

/// The entries of each index on each node must be those that its documents have there.
fn verify_indexes(world: &SimWorld) {
    for place in hosts_with_intact_state(world) {
        let Some(handle) = place.handle.lock().clone() else { continue };
        // A read can fail on a faulty disk.
        let Some((_, problems)) =
            handle.local_view().ok().and_then(|view| call::indexes(&view).ok())
        else {
            continue;
        };
        let checker = &mut *world.checker.lock();
        checker.coverage.indexes_verified += 1;
        problems
            .into_iter()
            .for_each(|problem| checker.violate(format!("n{}: {problem}", place.id)));
    }
}

/// Nodes do not start at the same moment.
fn stagger(sim: &mut Sim<'_>, world: &SimWorld, nemesis: &mut Nemesis, rng: &mut SmallRng) {
    if let Some(copy) = world.plan.stale_copy {
        sim.crash(name(copy.host));
    }
    for id in 1..=world.plan.nodes {
        if rng.random_bool(0.3) {
            nemesis.start_late(sim, id, Duration::from_millis(rng.random_range(1..800)));
        }
    }
}

/// All clients, and then a look at everything.
async fn everybody(world: Arc<SimWorld>) {
    let mut first = SimClient::new(world.clone());
    first.prepare().await;
    let workload = world.plan.workload;
    let workers = (0..world.plan.clients).map(|n| {
        let client = SimClient::new(world.clone());
        client.work_at(workload.assign_to(n))
    });
    let collections = world.plan.collections().into_iter();
    let subscribers =
        collections.map(|(collection, _)| SimClient::new(world.clone()).subscribe(collection));
    let client = || SimClient::new(world.clone());
    let beside = futures::future::join3(
        echo::repeat_commands(world.clone()),
        client().watch_leaders(),
        client().query_deposed_leaders(),
    );
    let (workers, subscribers) =
        (futures::future::join_all(workers), futures::future::join_all(subscribers));
    futures::future::join4(workers, subscribers, beside, finale::check_recovery(&world)).await;
    if world.plan.workload == SimWorkload::Partitions {
        SimClient::new(world.clone()).check_leaks().await;
    }
    finale::check_final_state(&world).await;
}

fn judge(world: &SimWorld, simulated: Duration) -> SeedReport {
    let checker = &mut *world.checker.lock();
    if checker.violations().is_empty() {
        let OracleReport { wrong, built, failed } =
            oracle::judge(&checker.canon, &world.history.lock(), &world.pruned_collections());
        (checker.coverage.indexes_ready, checker.coverage.indexes_failed) = (built, failed);
        wrong.into_iter().take(10).for_each(|wrong| checker.violate(wrong));
        let history = world.history.lock();
        if let Err(problem) = hidden_writes::check(&checker.canon, &history, &mut checker.coverage)
        {
            checker.violate(problem);
        }
    }
    trace::copy_log_counts(&mut checker.coverage);
    checker.coverage.voids = checker.canon.voids;
    let violations = checker.violations().to_vec();
    let (hash, events) = trace::hash();
    SeedReport {
        seed: world.plan.seed,
        hash: format!("{hash:016x}"),
        events,
        nodes: world.plan.nodes,
        simulated_ms: simulated.as_millis() as u64,
        revisions: checker.canon.revision(),
        coverage: checker.coverage.clone(),
        last: if violations.is_empty() { Vec::new() } else { trace::last() },
        violations,
    }
}
