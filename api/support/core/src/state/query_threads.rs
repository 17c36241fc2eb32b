//! The query thread pool. Long-running queries yield to short requests.
//!
//! A thread can lower its priority but cannot raise it again, so tokio's blocking pool is
//! unsuitable. A thread that has lowered its priority exits after its query.
//!
//! Many low-priority threads still delay others, so only one long query per core runs at a time, in
//! round-robin order.

use std::cell::{Cell, RefCell};
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread::{self, ThreadId};
use std::time::{Duration, Instant};

use aerodb_engine::sql::interpreter::{SQL_THREAD_STACK_BYTES, SqlLimits};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

/// The time slice after which a query yields. The OS scheduler alone would let it run for several
/// milliseconds at a time.
const TURN: Duration = Duration::from_millis(1);
/// After this many time slices, a query counts as long and its thread lowers its priority.
const SHORT_TURNS_MAX: u32 = 10;
/// The number of time slices for which a long query keeps its slot while others are waiting.
const SLOT_TURNS: u32 = 20;
/// The nice value of low-priority threads.
const NICENESS: i32 = 10;
/// The nice value of a long report, which gives it five times the scheduling weight of other long
/// queries. With less, a busy node would starve it until its deadline.
const REPORT_NICENESS: i32 = 3;
/// An idle thread exits after this time.
const IDLE_MAX: Duration = Duration::from_secs(10);

/// Runs a query and returns a closure that delivers its result.
type QueryJob = Box<dyn FnOnce() -> Box<dyn FnOnce()> + Send>;

thread_local! {
    static TURNS: Cell<QueryTurns> = Cell::default();
    /// Set on pool threads only. A query's auxiliary threads do not wait for a slot.
    static SLOT: RefCell<Option<LongQuerySlot>> = const { RefCell::new(None) };
}

/// A thread's permit to run a long query.
struct LongQuerySlot {
    slots: Arc<Semaphore>,
    held: Option<OwnedSemaphorePermit>,
}

impl LongQuerySlot {
    /// Releases the slot and rejoins the back of the queue.
    fn renew(&mut self) {
        self.held = None;
        self.held = futures::executor::block_on(self.slots.clone().acquire_owned()).ok();
    }
}

/// How a query is scheduled once it counts as long.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum LongQueryPriority {
    /// It runs at [`NICENESS`], and needs a slot.
    #[default]
    Low,
    /// It runs at [`REPORT_NICENESS`], and needs a slot.
    Report,
    /// It runs like a short query.
    Normal,
}

/// The time slices used by this thread's current query.
#[derive(Clone, Copy, Default)]
struct QueryTurns {
    /// When the current time slice started.
    began: Option<Instant>,
    count: u32,
    priority: LongQueryPriority,
}

impl QueryTurns {
    fn is_lowered(self) -> bool {
        self.count > SHORT_TURNS_MAX && self.priority != LongQueryPriority::Normal
    }
}

/// Keeps this thread's query at normal priority, however long it runs.
pub(crate) fn keep_priority() {
    TURNS.set(QueryTurns { priority: LongQueryPriority::Normal, ..TURNS.get() });
}

/// Lets this thread's SQL read keep most of its priority, if its caller has no work limit.
pub fn choose_read_priority(limits: &SqlLimits) {
    if limits.is_timed {
        TURNS.set(QueryTurns { priority: LongQueryPriority::Report, ..TURNS.get() });
    }
}

/// Yields to other threads if the current time slice has ended.
pub(super) fn give_way(now: Instant) {
    let before = TURNS.get();
    let Some(began) = before.began else {
        return TURNS.set(QueryTurns { began: Some(now), ..before });
    };
    if now.duration_since(began) < TURN {
        return;
    }
    let turns = QueryTurns { count: before.count.saturating_add(1), ..before };
    if turns.is_lowered() && !before.is_lowered() {
        let lowered =
            if turns.priority == LongQueryPriority::Report { REPORT_NICENESS } else { NICENESS };
        // This affects only the current thread. If it fails, the work runs at normal priority.
        let _ = rustix::process::setpriority_process(None, lowered.max(niceness()));
    }
    if turns.is_lowered() && (turns.count - SHORT_TURNS_MAX - 1).is_multiple_of(SLOT_TURNS) {
        SLOT.with_borrow_mut(|slot| slot.as_mut().map(LongQuerySlot::renew));
    }
    thread::yield_now();
    TURNS.set(QueryTurns { began: Some(Instant::now()), ..turns });
}

/// Runs `wait` without this thread's slot, which the queries that it waits for may need.
pub(super) fn wait_without_slot<T>(wait: impl FnOnce() -> T) -> T {
    let had_slot = SLOT.with_borrow_mut(|slot| slot.as_mut()?.held.take()).is_some();
    let result = wait();
    if had_slot {
        SLOT.with_borrow_mut(|slot| slot.as_mut().map(LongQuerySlot::renew));
    }
    result
}

/// Starts a new time slice, so that a sleep does not count as work.
pub(super) fn restart_turn() {
    TURNS.set(QueryTurns { began: None, ..TURNS.get() });
}

/// The nice value of the calling thread, which new threads inherit.
fn niceness() -> i32 {
    rustix::process::getpriority_process(None).unwrap_or(0)
}

fn configure_thread() -> thread::Builder {
    thread::Builder::new().name("query".into()).stack_size(SQL_THREAD_STACK_BYTES)
}

/// The pool. Threads are started on demand.
#[derive(Clone)]
pub(super) struct QueryThreads {
    /// The most recently used thread is last.
    idle: Arc<Mutex<Vec<IdleThread>>>,
    /// The nice value of the pool's threads.
    niceness: i32,
    long_query_slots: Arc<Semaphore>,
}

struct IdleThread {
    id: ThreadId,
    jobs: Sender<QueryJob>,
}

impl QueryThreads {
    /// Creates a pool with the calling thread's priority and one long-query slot per core.
    pub(super) fn new() -> Self {
        let processors = thread::available_parallelism().map_or(1, usize::from);
        let long_query_slots = Arc::new(Semaphore::new(processors));
        Self { idle: Arc::default(), niceness: niceness(), long_query_slots }
    }

    /// Starts `work`. The receiver gets its result or its panic. A lower-priority caller gets a
    /// dedicated thread at that priority, outside the pool.
    pub(super) fn spawn<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<oneshot::Receiver<thread::Result<T>>> {
        let (sender, result) = oneshot::channel();
        let job: QueryJob = Box::new(move || {
            let done = catch_unwind(AssertUnwindSafe(work));
            // The caller may have dropped the receiver.
            Box::new(move || drop(sender.send(done)))
        });
        if niceness() > self.niceness {
            configure_thread().spawn(move || job()())?;
            return Ok(result);
        }
        let idle = self.idle.lock().pop();
        match idle {
            Some(idle) => idle.jobs.send(job).map_err(|_| {
                io::Error::other("cannot run the query because its worker thread has exited")
            })?,
            None => {
                let threads = self.clone();
                configure_thread().spawn(move || threads.serve(job))?;
            }
        }
        Ok(result)
    }

    fn serve(&self, first: QueryJob) {
        let (id, (sender, jobs)) = (thread::current().id(), mpsc::channel());
        SLOT.set(Some(LongQuerySlot { slots: self.long_query_slots.clone(), held: None }));
        let mut next = Some(first);
        while let Some(job) = next {
            let deliver = job();
            if TURNS.take().is_lowered() {
                SLOT.take();
                return deliver();
            }
            // Become idle before delivering the result, so that the caller's next query reuses this
            // thread.
            self.idle.lock().push(IdleThread { id, jobs: sender.clone() });
            deliver();
            next = self.next_job(id, &jobs);
        }
    }

    fn next_job(&self, id: ThreadId, jobs: &Receiver<QueryJob>) -> Option<QueryJob> {
        jobs.recv_timeout(IDLE_MAX).ok().or_else(|| {
            let mut idle = self.idle.lock();
            if let Some(place) = idle.iter().position(|thread| thread.id == id) {
                idle.remove(place);
                return None;
            }
            // A query claimed this thread just as it timed out.
            drop(idle);
            jobs.recv().ok()
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;

    /// Simulates a query of `turns` time slices. Returns its thread and its final nice value.
    fn take_turns(turns: u32) -> (ThreadId, i32) {
        give_way(Instant::now());
        (0..turns).for_each(|_| give_way(Instant::now() + TURN));
        (thread::current().id(), niceness())
    }

    fn run(threads: &QueryThreads, turns: u32) -> (ThreadId, i32) {
        threads.spawn(move || take_turns(turns)).unwrap().blocking_recv().unwrap().unwrap()
    }

    #[test]
    fn reports_of_trusted_callers_keep_more_priority() {
        let threads = QueryThreads::new();
        for (limits, expected) in
            [(SqlLimits::timed(1 << 20), REPORT_NICENESS), (SqlLimits::READING, NICENESS)]
        {
            let query = threads.spawn(move || {
                choose_read_priority(&limits);
                take_turns(SHORT_TURNS_MAX + 1)
            });
            let (_, found) = query.unwrap().blocking_recv().unwrap().unwrap();
            assert_eq!(found, expected.max(niceness()));
        }
    }

    #[test]
    fn only_long_queries_lose_their_priority() {
        let threads = QueryThreads::new();
        let short = run(&threads, SHORT_TURNS_MAX);
        assert_eq!(short.1, niceness());
        assert_eq!(run(&threads, SHORT_TURNS_MAX), short, "short queries share a thread");
        assert_eq!(run(&threads, SHORT_TURNS_MAX + 1), (short.0, NICENESS.max(short.1)));
        let next = run(&threads, 0);
        assert!(next.0 != short.0 && next.1 == short.1, "{next:?} follows {short:?}");
        let kept = threads.spawn(|| {
            keep_priority();
            take_turns(SHORT_TURNS_MAX + 1)
        });
        assert_eq!(kept.unwrap().blocking_recv().unwrap().unwrap(), next);
    }

    #[test]
    fn long_queries_take_turns_and_short_ones_do_not_wait() {
        let threads =
            QueryThreads { long_query_slots: Arc::new(Semaphore::new(1)), ..QueryThreads::new() };
        let (long, ends) = (SHORT_TURNS_MAX + 1, Arc::new(AtomicBool::new(false)));
        let ((holding, holds), (resume, resumed)) = (mpsc::channel(), mpsc::channel());
        let has_ended = ends.clone();
        let endless = threads.spawn(move || {
            take_turns(long);
            holding.send(()).unwrap();
            resumed.recv().unwrap();
            while !has_ended.load(Ordering::Relaxed) {
                take_turns(1);
            }
        });
        holds.recv().unwrap();
        assert_eq!(threads.long_query_slots.available_permits(), 0);
        let mut second = threads.spawn(move || take_turns(long)).unwrap();
        run(&threads, SHORT_TURNS_MAX);
        assert!(second.try_recv().is_err(), "the slot is taken");
        resume.send(()).unwrap();
        second.blocking_recv().unwrap().unwrap();
        ends.store(true, Ordering::Relaxed);
        endless.unwrap().blocking_recv().unwrap().unwrap();
        assert_eq!(threads.long_query_slots.available_permits(), 1);
    }

    #[test]
    fn queries_of_background_threads_leave_the_pool_its_priority() {
        let (threads, lowest) = (QueryThreads::new(), 19);
        let in_background = || {
            rustix::process::setpriority_process(None, lowest).unwrap();
            run(&threads, 0).1
        };
        for _pool_is_empty_or_not in 0..2 {
            assert_eq!(thread::scope(|scope| scope.spawn(in_background).join().unwrap()), lowest);
            assert_eq!(run(&threads, 0).1, niceness());
        }
    }

    #[test]
    fn panics_of_queries_reach_their_callers() {
        let threads = QueryThreads::new();
        let panicked = threads.spawn(|| panic!("on purpose")).unwrap().blocking_recv().unwrap();
        assert_eq!(panicked.unwrap_err().downcast_ref(), Some(&"on purpose"));
        assert_eq!(threads.spawn(|| 1).unwrap().blocking_recv().unwrap().ok(), Some(1));
    }
}
