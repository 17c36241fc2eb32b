//! A node's memory budget for one direction of traffic, with a share for each caller.
//!
//! A transfer may grow while all *other* transfers together hold less than the limit, and the same
//! holds within its caller's share. The transfer that grew last can therefore always continue, so
//! transfers that wait for each other cannot deadlock, and one that is larger than a share runs
//! alone. Usage exceeds a limit by at most one transfer.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use super::metrics::BudgetMetrics;
use super::pace::TransferPace;
use crate::address::client_network;
use crate::error::{Code, Problem};

/// How long a transfer waits for memory before it is refused.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(20);
/// How often transfers are searched for slow ones while memory is short.
const SCAN_INTERVAL: Duration = Duration::from_millis(100);

/// Whose share of a budget a transfer uses.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum BudgetCaller {
    /// An unauthenticated client: an IPv4 address or an IPv6 network. `None` for requests that
    /// functions make without a credential.
    Network(Option<IpAddr>),
    /// A user or a scoped key, by id.
    Client(Arc<str>),
    /// A service key or an S3 key, by id. One such key often stands for a whole backend.
    Service(Arc<str>),
}

impl BudgetCaller {
    /// The unauthenticated client at `address`.
    pub fn at(address: Option<IpAddr>) -> Self {
        Self::Network(address.map(client_network))
    }

    pub(super) fn share_of(&self, bytes: usize) -> usize {
        match self {
            Self::Network(_) | Self::Client(_) => bytes / 4,
            Self::Service(_) => bytes / 4 * 3,
        }
    }
}

/// The memory that request bodies, or responses, may occupy on a node.
pub struct MemoryBudget {
    /// What it holds, as errors name it.
    content: &'static str,
    bytes_max: usize,
    /// Transfers up to this size are limited by their number, so that large ones cannot keep them
    /// out.
    small_bytes: usize,
    ledger: Mutex<Ledger>,
    released: Notify,
    metrics: BudgetMetrics,
}

#[derive(Default)]
struct Ledger {
    bytes: usize,
    transfers: usize,
    callers: HashMap<BudgetCaller, CallerUsage>,
    scanned_at: Option<Instant>,
}

#[derive(Default)]
struct CallerUsage {
    bytes: usize,
    /// Those that hold memory, by the address of their state.
    transfers: HashMap<usize, Arc<TransferState>>,
    scanned_at: Option<Instant>,
}

struct TransferState {
    /// Fixed by authentication or by the first reserved byte, whichever comes first.
    caller: OnceLock<BudgetCaller>,
    default_caller: BudgetCaller,
    /// Written under the ledger's lock, like `is_cut`.
    bytes: AtomicUsize,
    is_cut: AtomicBool,
    pace: Mutex<TransferPace>,
    /// Frees the transfer's memory, or wakes the task that does.
    on_cut: OnceLock<Box<dyn Fn() + Send + Sync>>,
}

impl TransferState {
    fn caller(&self) -> &BudgetCaller {
        self.caller.get_or_init(|| self.default_caller.clone())
    }

    fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }
}

/// Why a transfer cannot grow.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Shortage {
    Share,
    Total,
    Cut,
}

/// What a transfer does when memory is short.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Urgency {
    /// It is refused, or waits for other transfers of its caller to finish.
    Refusable,
    /// It waits, and stalled transfers of the same caller are cut off for it.
    Waiting,
    /// It cannot be repeated, and may exceed each limit by a quarter of the budget.
    Committed,
}

impl MemoryBudget {
    pub(super) fn new(
        content: &'static str,
        bytes_max: usize,
        small_bytes: usize,
        metrics: BudgetMetrics,
    ) -> Arc<Self> {
        let (ledger, released) = (Mutex::default(), Notify::new());
        Arc::new(Self { content, bytes_max, small_bytes, ledger, released, metrics })
    }

    /// An empty reservation of `caller`.
    pub fn open(self: &Arc<Self>, caller: BudgetCaller) -> Reservation {
        let state = Arc::new(TransferState {
            caller: OnceLock::new(),
            default_caller: caller,
            bytes: AtomicUsize::new(0),
            is_cut: AtomicBool::new(false),
            pace: Mutex::default(),
            on_cut: OnceLock::new(),
        });
        Reservation { budget: self.clone(), state }
    }

    /// The bytes that are reserved now.
    pub fn reserved_bytes(&self) -> usize {
        self.ledger.lock().bytes
    }

    /// Whether `caller` has used up its share.
    pub fn is_share_full(&self, caller: &BudgetCaller) -> bool {
        let share = caller.share_of(self.bytes_max);
        self.ledger.lock().callers.get(caller).is_some_and(|usage| usage.bytes >= share)
    }

    /// Refuses a caller that has used up its share.
    pub fn check_share(&self, caller: &BudgetCaller) -> Result<(), Problem> {
        if self.is_share_full(caller) { Err(self.refuse(Shortage::Share)) } else { Ok(()) }
    }

    /// Waits until `caller` is below its share. It aborts no transfer, and has no timeout.
    pub(super) async fn wait_for_share(&self, caller: &BudgetCaller) {
        loop {
            let released = self.released.notified();
            if !self.is_share_full(caller) {
                return;
            }
            let _ = timeout(SCAN_INTERVAL, released).await;
        }
    }

    pub(super) fn count_refusal(&self) {
        self.metrics.refused.inc();
    }

    pub(super) fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    fn find_shortage(
        &self,
        ledger: &Ledger,
        transfer: &TransferState,
        wanted: usize,
        urgency: Urgency,
    ) -> Option<Shortage> {
        let (own, caller) = (transfer.bytes(), transfer.caller());
        let usage = ledger.callers.get(caller);
        let (of_caller, of_all) = if wanted > self.small_bytes {
            (usage.map_or(0, |usage| usage.bytes) - own, ledger.bytes - own)
        } else if own == 0 {
            // Twice their size: a stalled request also occupies a task and buffers.
            let each = 2 * self.small_bytes;
            (usage.map_or(0, |usage| usage.transfers.len()) * each, ledger.transfers * each)
        } else {
            return None;
        };
        let extra = if urgency == Urgency::Committed { self.bytes_max / 4 } else { 0 };
        if of_caller >= caller.share_of(self.bytes_max) + extra {
            Some(Shortage::Share)
        } else if of_all >= self.bytes_max.saturating_add(extra) {
            Some(Shortage::Total)
        } else {
            None
        }
    }

    fn grow(
        &self,
        transfer: &Arc<TransferState>,
        bytes: usize,
        urgency: Urgency,
    ) -> Result<(), Shortage> {
        let mut ledger = self.ledger.lock();
        if transfer.is_cut.load(Ordering::Relaxed) {
            return Err(Shortage::Cut);
        }
        let wanted = transfer.bytes() + bytes;
        let mut shortage = self.find_shortage(&ledger, transfer, wanted, urgency);
        let slow = match shortage {
            Some(Shortage::Total) => ledger.find_slow(),
            Some(Shortage::Share) if urgency == Urgency::Waiting => {
                ledger.find_stalled(transfer.caller())
            }
            _ => Vec::new(),
        };
        let slow: Vec<_> = slow.into_iter().filter(|one| !Arc::ptr_eq(one, transfer)).collect();
        for one in &slow {
            one.is_cut.store(true, Ordering::Relaxed);
            ledger.resize(one, 0);
            self.metrics.cut.inc();
        }
        if !slow.is_empty() {
            shortage = self.find_shortage(&ledger, transfer, wanted, urgency);
        }
        if shortage.is_none() {
            ledger.resize(transfer, wanted);
        }
        self.metrics.set_reserved(ledger.bytes);
        // Freeing a transfer may release other reservations.
        drop(ledger);
        slow.iter().filter_map(|one| one.on_cut.get()).for_each(|free| free());
        shortage.map_or(Ok(()), Err)
    }

    fn shrink(&self, transfer: &Arc<TransferState>, size: impl FnOnce(usize) -> usize) {
        let mut ledger = self.ledger.lock();
        let before = transfer.bytes();
        let after = size(before);
        if after >= before {
            return;
        }
        ledger.resize(transfer, after);
        self.metrics.set_reserved(ledger.bytes);
        drop(ledger);
        // Waiters notice smaller amounts at their next scan.
        if before - after > self.small_bytes {
            self.released.notify_waiters();
        }
    }

    fn refuse(&self, shortage: Shortage) -> Problem {
        let content = self.content;
        let detail = match shortage {
            Shortage::Cut => return cut_off(),
            Shortage::Share => format!(
                "this caller's share of the memory budget for {content} is full: finish other transfers, then retry"
            ),
            Shortage::Total => {
                format!("the node's memory budget for {content} is full: retry later")
            }
        };
        self.count_refusal();
        Problem::new(Code::Overloaded, detail)
    }
}

impl Ledger {
    fn resize(&mut self, transfer: &Arc<TransferState>, bytes: usize) {
        let before = transfer.bytes.swap(bytes, Ordering::Relaxed);
        if before == bytes {
            return;
        }
        let (caller, key) = (transfer.caller(), Arc::as_ptr(transfer).addr());
        let usage = self.callers.entry(caller.clone()).or_default();
        usage.bytes = usage.bytes - before + bytes;
        self.bytes = self.bytes - before + bytes;
        if before == 0 {
            usage.transfers.insert(key, transfer.clone());
            self.transfers += 1;
        } else if bytes == 0 {
            usage.transfers.remove(&key);
            self.transfers -= 1;
            if usage.transfers.is_empty() {
                self.callers.remove(caller);
            }
        }
    }

    fn find_slow(&mut self) -> Vec<Arc<TransferState>> {
        let Some(now) = begin_scan(&mut self.scanned_at) else { return Vec::new() };
        let all = self.callers.values().flat_map(|usage| usage.transfers.values());
        all.filter(|one| one.pace.lock().is_slow(now)).cloned().collect()
    }

    /// Only stalled ones: a caller on a slow link gains nothing if one slow transfer replaces
    /// another.
    fn find_stalled(&mut self, caller: &BudgetCaller) -> Vec<Arc<TransferState>> {
        let Some(usage) = self.callers.get_mut(caller) else { return Vec::new() };
        let Some(now) = begin_scan(&mut usage.scanned_at) else { return Vec::new() };
        usage.transfers.values().filter(|one| one.pace.lock().is_stalled(now)).cloned().collect()
    }
}

/// The current time, if a scan is due.
fn begin_scan(scanned_at: &mut Option<Instant>) -> Option<Instant> {
    let now = Instant::now();
    if scanned_at.is_some_and(|last| now < last + SCAN_INTERVAL) {
        return None;
    }
    *scanned_at = Some(now);
    Some(now)
}

/// The error of a transfer that was cut off.
pub(super) fn cut_off() -> Problem {
    let detail =
        "the transfer was aborted because it was too slow while the node was low on memory: retry";
    Problem::new(Code::RequestTimeout, detail)
}

/// The memory of one transfer. Dropping it releases the memory.
pub struct Reservation {
    budget: Arc<MemoryBudget>,
    state: Arc<TransferState>,
}

impl Reservation {
    /// The reserved bytes.
    pub fn bytes(&self) -> usize {
        self.state.bytes()
    }

    /// Reserves `bytes` more, or fails at once.
    pub fn try_grow(&self, bytes: usize) -> Result<(), Problem> {
        let grown = self.budget.grow(&self.state, bytes, Urgency::Refusable);
        grown.map_err(|shortage| self.budget.refuse(shortage))
    }

    /// Reserves `bytes` more for a transfer that the client cannot simply repeat.
    pub(super) fn try_grow_committed(&self, bytes: usize) -> Result<(), Problem> {
        let grown = self.budget.grow(&self.state, bytes, Urgency::Committed);
        grown.map_err(|shortage| self.budget.refuse(shortage))
    }

    /// Reserves `bytes` more if that needs no waiting. A failure is not counted as a refusal.
    pub(super) fn grow_now(&self, bytes: usize) -> bool {
        self.budget.grow(&self.state, bytes, Urgency::Waiting).is_ok()
    }

    /// Reserves `bytes` more, and waits for them if necessary.
    pub async fn grow(&self, bytes: usize) -> Result<(), Problem> {
        self.wait_to_grow(bytes, Urgency::Waiting).await
    }

    /// Whether it shares the budget, or its caller's share, with others, and two thirds are in use.
    pub fn is_contended(&self) -> bool {
        let ledger = self.budget.ledger.lock();
        let caller_bytes = ledger.callers.get(self.state.caller()).map_or(0, |usage| usage.bytes);
        let is_tight =
            |used: usize, limit: usize| used > self.state.bytes() && used >= limit / 3 * 2;
        is_tight(caller_bytes, self.share_bytes()) || is_tight(ledger.bytes, self.budget.bytes_max)
    }

    /// Like [`Self::grow`], but aborts no transfer to free the caller's share.
    pub(super) async fn grow_in_turn(&self, bytes: usize) -> Result<(), Problem> {
        self.wait_to_grow(bytes, Urgency::Refusable).await
    }

    async fn wait_to_grow(&self, bytes: usize, urgency: Urgency) -> Result<(), Problem> {
        let deadline = Instant::now() + WAIT_MAX;
        loop {
            let released = self.budget.released.notified();
            let Err(shortage) = self.budget.grow(&self.state, bytes, urgency) else {
                return Ok(());
            };
            if shortage == Shortage::Cut || Instant::now() >= deadline {
                return Err(self.budget.refuse(shortage));
            }
            let _ = timeout(SCAN_INTERVAL, released).await;
        }
    }

    /// Lowers the reservation to what `size` returns for its current size.
    pub(super) fn shrink(&self, size: impl FnOnce(usize) -> usize) {
        self.budget.shrink(&self.state, size);
    }

    /// Has the transfer use the share of `caller`, unless it has reserved memory already.
    pub(super) fn assign(&self, caller: &BudgetCaller) {
        self.state.caller.get_or_init(|| caller.clone());
    }

    /// The size of its caller's share.
    pub(super) fn share_bytes(&self) -> usize {
        self.state.caller().share_of(self.budget.bytes_max)
    }

    /// Sets what frees the transfer's memory when it is cut off.
    pub(super) fn on_cut(&self, free: impl Fn() + Send + Sync + 'static) {
        self.state.on_cut.get_or_init(|| Box::new(free));
    }

    pub(super) fn is_cut(&self) -> bool {
        self.state.is_cut.load(Ordering::Relaxed)
    }

    /// Records that the transfer now waits for its client.
    pub(super) fn await_client(&self) {
        self.state.pace.lock().await_client(Instant::now());
    }

    /// Records that the client has sent or read `bytes`, and is no longer waited for.
    pub(super) fn record_progress(&self, bytes: usize) {
        self.state.pace.lock().record_progress(Instant::now(), bytes, self.bytes());
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if self.bytes() > 0 {
            self.shrink(|_| 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use prometheus::Registry;
    use tokio::time::advance;

    use super::super::MemoryBudgets;
    use super::*;

    const MIB: usize = 1 << 20;
    const LONG: Duration = Duration::from_secs(10);

    fn budget() -> Arc<MemoryBudget> {
        MemoryBudgets::new(&Registry::new(), 16 * MIB, 0, 0).unwrap().bodies
    }

    fn reserve(budget: &Arc<MemoryBudget>, user: &str, bytes: usize) -> Option<Reservation> {
        let reservation = budget.open(BudgetCaller::Client(user.into()));
        reservation.try_grow(bytes).ok().map(|()| reservation)
    }

    #[test]
    fn callers_are_limited_to_their_share() {
        let budget = budget();
        let held = reserve(&budget, "ann", 4 * MIB).unwrap();
        assert!(reserve(&budget, "ann", MIB).is_none());
        assert!(reserve(&budget, "ann", 100).is_some(), "small transfers are not kept out");
        assert!(reserve(&budget, "bob", MIB).is_some());
        let may_begin = |user: &str| budget.check_share(&BudgetCaller::Client(user.into())).is_ok();
        assert!(!may_begin("ann") && may_begin("bob"));
        drop(held);
        assert!(reserve(&budget, "ann", 9 * MIB).is_some(), "one transfer may exceed a share");
        assert_eq!(budget.reserved_bytes(), 0);
        assert!(budget.ledger.lock().callers.is_empty());
    }

    #[test]
    fn small_transfers_are_limited_by_number() {
        let budget = budget();
        let held: Vec<_> = (0..1_000).map_while(|_| reserve(&budget, "ann", 1)).collect();
        assert_eq!(held.len(), 128);
        assert!(reserve(&budget, "bob", 1).is_some());
    }

    #[test]
    fn addresses_of_one_ipv6_network_are_one_caller() {
        let at = |address: &str| BudgetCaller::at(Some(address.parse().unwrap()));
        assert_eq!(at("2001:db8:1:2::1"), at("2001:db8:1:2:ffff::9"));
        assert_ne!(at("2001:db8:1:2::1"), at("2001:db8:1:3::1"));
    }

    #[tokio::test(start_paused = true)]
    async fn waiting_transfers_do_not_deadlock() {
        let budget = budget();
        let transfers = (0..20).map(|_| async {
            let reservation = budget.open(BudgetCaller::Client("ann".into()));
            for _ in 0..3 {
                reservation.grow(MIB).await.unwrap();
                assert!(budget.reserved_bytes() < 4 * MIB + 3 * MIB);
                tokio::task::yield_now().await;
            }
        });
        futures::future::join_all(transfers).await;
    }

    #[tokio::test(start_paused = true)]
    async fn slow_transfers_are_cut_off_only_under_pressure() {
        let budget = budget();
        let [slow, busy, _third] =
            ["a", "b", "c"].map(|user| reserve(&budget, user, 4 * MIB).unwrap());
        for _ in 0..10 {
            slow.await_client();
            advance(LONG / 10).await;
            slow.record_progress(1);
        }
        slow.await_client();
        let _fourth = reserve(&budget, "d", 4 * MIB).unwrap();
        assert!(!slow.is_cut());
        assert!(reserve(&budget, "e", 4 * MIB).is_some());
        assert!(slow.is_cut() && !busy.is_cut());
        assert_eq!(slow.try_grow(1).unwrap_err().code(), Code::RequestTimeout);
    }

    #[tokio::test(start_paused = true)]
    async fn waiters_replace_stalled_transfers_of_their_caller_or_time_out() {
        let budget = budget();
        let held = reserve(&budget, "ann", 4 * MIB).unwrap();
        let waiter = budget.open(BudgetCaller::Client("ann".into()));
        assert_eq!(waiter.grow(MIB).await.unwrap_err().code(), Code::Overloaded);
        held.await_client();
        advance(LONG).await;
        assert!(waiter.grow(MIB).now_or_never().unwrap().is_ok());
        assert!(held.is_cut());
    }
}
