//! Simulated services of a node: time, the network, threads, figures.

use std::future::Future;
use std::io;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use aerodb_raft::{BoxedIo, Clock, Connector, PeerListener, ResourceMonitor, Spawner, Traffic};
use futures::StreamExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tokio::time::{Instant, Sleep, sleep};
use turmoil::net::{TcpListener, TcpStream};

use crate::lockstep;
use crate::plan::SimWorkload;
use crate::store::SimDisk;

/// When the simulated world begins: 2026-01-01, milliseconds since the Unix epoch.
const EPOCH_MS: u64 = 1_767_225_600_000;

/// How long the thread of a detached run takes to start. The writes that are decided but not
/// applied when it does can conflict with the run.
const RUN_DELAY_MAX: Duration = Duration::from_millis(30);
/// A few of these threads stall for longer than any hold can last.
const RUN_STALL: Duration = Duration::from_millis(4_500);
const RUN_STALL_CHANCE: f64 = 0.01;

/// A node's clocks: simulated time, and a wall clock that a fault may turn.
pub struct SimClock {
    /// The simulated time at which this life began.
    began: Duration,
    here: Instant,
    skew_ms: Arc<AtomicI64>,
}

impl SimClock {
    /// A clock of a life that begins now. Call it within the node's runtime.
    pub fn new(began: Duration, skew_ms: Arc<AtomicI64>) -> Self {
        Self { began, here: Instant::now(), skew_ms }
    }
}

impl Clock for SimClock {
    fn now_ms(&self) -> u64 {
        let now = EPOCH_MS + self.monotonic().as_millis() as u64;
        now.saturating_add_signed(self.skew_ms.load(Ordering::Relaxed))
    }

    fn monotonic(&self) -> Duration {
        self.began + self.here.elapsed()
    }
}

/// Connections over the simulated network. Addresses are `host:port`.
#[derive(Clone, Copy, Debug)]
pub struct SimConnector;

impl Connector for SimConnector {
    fn connect(&self, addr: &str, _: Traffic) -> BoxFuture<'static, io::Result<BoxedIo>> {
        let addr = addr.to_owned();
        Box::pin(async move {
            let (host, port) = split(&addr)?;
            let stream = TcpStream::connect((host, port)).await?;
            Ok(BoxedIo::new(stream, addr.clone()))
        })
    }

    fn listen(&self, addr: &str) -> BoxFuture<'static, io::Result<PeerListener>> {
        let addr = addr.to_owned();
        Box::pin(async move {
            let (_, port) = split(&addr)?;
            let listener = TcpListener::bind(("0.0.0.0", port)).await?;
            let accepted = futures::stream::unfold(listener, |listener| async move {
                loop {
                    if let Ok((stream, remote)) = listener.accept().await {
                        return Some((BoxedIo::new(stream, remote.to_string()), listener));
                    }
                }
            });
            Ok(PeerListener::new(addr.clone(), accepted.boxed()))
        })
    }
}

fn split(addr: &str) -> io::Result<(&str, u16)> {
    let parts = addr.split_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
    parts.ok_or_else(|| {
        io::Error::new(io::ErrorKind::InvalidInput, format!("{addr} is no host:port"))
    })
}

/// Every node is the same machine, except for its disk.
pub struct SimMachine(pub SimDisk);

impl ResourceMonitor for SimMachine {
    fn cpu_micros(&self) -> u64 {
        1_000_000
    }

    fn memory_bytes(&self) -> u64 {
        64 << 20
    }

    fn disk_free_bytes(&self, _dir: &Path) -> u64 {
        self.0.free_bytes().unwrap_or(1 << 40)
    }

    fn disk_size_bytes(&self, _dir: &Path) -> u64 {
        self.0.size_bytes()
    }

    fn disk_used_bytes(&self, _dir: &Path) -> u64 {
        1 << 20
    }
}

/// How long work takes.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Slowness {
    /// Work away from the asynchronous threads (reading the log, building and installing snapshots)
    /// takes up to this.
    pub blocking: Duration,
    /// A batch of the log's writer waits up to this before it is written: its fsync takes that
    /// long.
    pub log: Duration,
}

/// Threads: tasks of the node's runtime. Blocking work first takes simulated time and is then done
/// at once. To other tasks that looks the same, because none sees the work before its result. The
/// log's writer is such work too: jobs that come while a batch is under way queue up behind it, as
/// they do behind an fsync.
pub struct SimThreads {
    workload: SimWorkload,
    slowness: Arc<Mutex<Slowness>>,
    rng: Arc<Mutex<SmallRng>>,
}

impl SimThreads {
    /// Threads whose delays follow from `seed`.
    pub fn new(seed: u64, workload: SimWorkload, slowness: Arc<Mutex<Slowness>>) -> Self {
        Self { workload, slowness, rng: Arc::new(Mutex::new(SmallRng::seed_from_u64(seed))) }
    }
}

fn draw(rng: &Mutex<SmallRng>, most: Duration) -> Duration {
    let most = most.as_micros() as u64;
    if most == 0 {
        Duration::ZERO
    } else {
        Duration::from_micros(rng.lock().random_range(0..=most))
    }
}

impl Spawner for SimThreads {
    fn blocking(&self, work: Box<dyn FnOnce() + Send>) {
        let delay = draw(&self.rng, self.slowness.lock().blocking);
        if delay.is_zero() {
            return work();
        }
        tokio::spawn(async move {
            sleep(delay).await;
            work();
        });
    }

    fn transaction(&self, work: Box<dyn FnOnce() + Send>) {
        // The transactions of other workloads never block, so they need no thread.
        if !self.workload.spills_rows() && self.workload != SimWorkload::Waits {
            return self.blocking(work);
        }
        let delay = draw(&self.rng, self.slowness.lock().blocking);
        tokio::spawn(async move {
            sleep(delay).await;
            lockstep::run(work).await;
        });
    }

    fn dedicated(&self, _name: &'static str, work: BoxFuture<'static, ()>) {
        let (slowness, rng) = (self.slowness.clone(), self.rng.clone());
        tokio::spawn(SimDelayedTask { work, slowness, rng, waiting: None });
    }

    fn on_demand(
        &self,
        _name: &'static str,
        _is_low_priority: bool,
        work: Box<dyn FnOnce() + Send>,
    ) {
        let is_stalled = self.rng.lock().random_bool(RUN_STALL_CHANCE);
        let delay = if is_stalled { RUN_STALL } else { draw(&self.rng, RUN_DELAY_MAX) };
        tokio::spawn(async move {
            sleep(delay).await;
            work();
        });
    }

    fn consensus(&self, work: BoxFuture<'static, ()>) {
        tokio::spawn(work);
    }
}

/// Work that is taken up only some time after something woke it.
struct SimDelayedTask {
    work: BoxFuture<'static, ()>,
    slowness: Arc<Mutex<Slowness>>,
    rng: Arc<Mutex<SmallRng>>,
    /// The delay before the next step; none while nothing woke it.
    waiting: Option<Pin<Box<Sleep>>>,
}

impl Future for SimDelayedTask {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let this = &mut *self;
        let waiting = match &mut this.waiting {
            Some(waiting) => waiting,
            // Woken by a job (or polled for the first time): the step begins after its delay.
            None => {
                let delay = draw(&this.rng, this.slowness.lock().log);
                this.waiting.insert(Box::pin(sleep(delay)))
            }
        };
        if waiting.as_mut().poll(context).is_pending() {
            return Poll::Pending;
        }
        this.waiting = None;
        this.work.as_mut().poll(context)
    }
}
