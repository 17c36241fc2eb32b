//! The memory budget for data that waits to be sent on WebSockets.
//!
//! It differs from [`super::MemoryBudget`] in that one message is shared by many sockets. An item
//! counts once against the node, and once against each caller that has a socket waiting for it.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use super::memory::BudgetCaller;
use super::metrics::BudgetMetrics;

/// A socket reads no further page from disk while it holds this many bytes.
const PREFETCH_BYTES_MAX: usize = 8 << 20;
/// How long a socket that found the budget full waits before it tries again.
pub const BACKLOG_RETRY: Duration = Duration::from_millis(100);

/// The backlog of all sockets of a node.
pub struct BacklogBudget {
    bytes_max: usize,
    ledger: Mutex<BacklogLedger>,
    metrics: BudgetMetrics,
}

#[derive(Default)]
struct BacklogLedger {
    node: HeldItems,
    callers: HashMap<BudgetCaller, HeldItems>,
}

/// Identifies shared data by its address and size.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct BacklogItem {
    address: usize,
    bytes: usize,
}

impl BacklogItem {
    /// The `bytes` that belong to `data`, which must stay at its address while it is held.
    pub fn of<T: ?Sized>(data: &T, bytes: usize) -> Self {
        Self { address: std::ptr::from_ref(data).addr(), bytes }
    }
}

#[derive(Default)]
struct HeldItems {
    bytes: usize,
    holds: HashMap<BacklogItem, usize>,
}

impl HeldItems {
    /// As in the other budgets, usage can exceed the limit by one item.
    fn admits(&self, item: BacklogItem, bytes_max: usize) -> bool {
        self.bytes < bytes_max || self.holds.contains_key(&item)
    }

    fn add(&mut self, item: BacklogItem) {
        let holds = self.holds.entry(item).or_default();
        if *holds == 0 {
            self.bytes += item.bytes;
        }
        *holds += 1;
    }

    fn remove(&mut self, item: BacklogItem) {
        let Entry::Occupied(mut holds) = self.holds.entry(item) else { return };
        *holds.get_mut() -= 1;
        if *holds.get() == 0 {
            holds.remove();
            self.bytes -= item.bytes;
        }
    }
}

impl BacklogBudget {
    pub(super) fn new(bytes_max: usize, metrics: BudgetMetrics) -> Arc<Self> {
        Arc::new(Self { bytes_max, ledger: Mutex::default(), metrics })
    }

    /// The backlog of a new socket of `caller`.
    pub fn open(self: &Arc<Self>, caller: BudgetCaller) -> SocketBacklog {
        SocketBacklog(Arc::new(SocketState { budget: self.clone(), caller, bytes: 0.into() }))
    }

    /// The bytes that are held now.
    pub fn reserved_bytes(&self) -> usize {
        self.ledger.lock().node.bytes
    }
}

/// One socket's part of the budget. Cheap to clone.
#[derive(Clone)]
pub struct SocketBacklog(Arc<SocketState>);

struct SocketState {
    budget: Arc<BacklogBudget>,
    caller: BudgetCaller,
    bytes: AtomicUsize,
}

/// Counts an item against the budget until it is dropped.
pub struct BacklogHold {
    socket: SocketBacklog,
    item: BacklogItem,
}

impl SocketBacklog {
    /// Holds `item`, unless the node's budget or the caller's share is full.
    pub fn try_hold(&self, item: BacklogItem) -> Option<BacklogHold> {
        let SocketState { budget, caller, .. } = &*self.0;
        let mut ledger = budget.ledger.lock();
        let share = caller.share_of(budget.bytes_max);
        if ledger.node.admits(item, budget.bytes_max)
            && ledger.callers.get(caller).is_none_or(|held| held.admits(item, share))
        {
            return Some(self.record(&mut ledger, item));
        }
        budget.metrics.refused.inc();
        None
    }

    /// Holds `item` even if the budget is full. Only for parts of an item that is already held.
    pub fn hold(&self, item: BacklogItem) -> BacklogHold {
        self.record(&mut self.0.budget.ledger.lock(), item)
    }

    fn record(&self, ledger: &mut BacklogLedger, item: BacklogItem) -> BacklogHold {
        ledger.node.add(item);
        ledger.callers.entry(self.0.caller.clone()).or_default().add(item);
        self.0.budget.metrics.set_reserved(ledger.node.bytes);
        self.0.bytes.fetch_add(item.bytes, Ordering::Relaxed);
        BacklogHold { socket: self.clone(), item }
    }

    /// Whether the socket may read another page from disk.
    pub fn may_prefetch(&self) -> bool {
        self.0.bytes.load(Ordering::Relaxed) < PREFETCH_BYTES_MAX && !self.is_budget_full()
    }

    /// Waits until [`Self::may_prefetch`].
    pub async fn wait_to_prefetch(&self) {
        while !self.may_prefetch() {
            tokio::time::sleep(BACKLOG_RETRY).await;
        }
    }

    /// Whether closing this socket would free memory that other sockets lack.
    pub fn is_blocking_others(&self) -> bool {
        self.0.bytes.load(Ordering::Relaxed) > 0 && self.is_budget_full()
    }

    /// Counts a socket that was closed because it [blocked others](Self::is_blocking_others).
    pub fn count_cutoff(&self) {
        self.0.budget.metrics.cut.inc();
    }

    fn is_budget_full(&self) -> bool {
        let SocketState { budget, caller, .. } = &*self.0;
        let ledger = budget.ledger.lock();
        let of_caller = ledger.callers.get(caller).map_or(0, |held| held.bytes);
        ledger.node.bytes >= budget.bytes_max || of_caller >= caller.share_of(budget.bytes_max)
    }
}

impl Drop for BacklogHold {
    fn drop(&mut self) {
        let SocketState { budget, caller, bytes } = &*self.socket.0;
        bytes.fetch_sub(self.item.bytes, Ordering::Relaxed);
        let mut ledger = budget.ledger.lock();
        ledger.node.remove(self.item);
        if let Some(held) = ledger.callers.get_mut(caller) {
            held.remove(self.item);
            if held.holds.is_empty() {
                ledger.callers.remove(caller);
            }
        }
        budget.metrics.set_reserved(ledger.node.bytes);
    }
}

#[cfg(test)]
mod tests {
    use prometheus::Registry;

    use super::super::MemoryBudgets;
    use super::*;

    const MIB: usize = 1 << 20;

    fn budget(bytes_max: usize) -> Arc<BacklogBudget> {
        MemoryBudgets::new(&Registry::new(), 0, bytes_max, 0).unwrap().sockets
    }

    fn socket(budget: &Arc<BacklogBudget>, user: usize) -> SocketBacklog {
        budget.open(BudgetCaller::Client(user.to_string().into()))
    }

    fn item(address: usize) -> BacklogItem {
        BacklogItem { address, bytes: MIB }
    }

    #[test]
    fn a_shared_message_counts_once() {
        let budget = budget(4 * MIB);
        let holds: Vec<_> = (0..100).map(|n| socket(&budget, n % 10).try_hold(item(1))).collect();
        assert!(holds.iter().all(Option::is_some));
        assert_eq!(budget.reserved_bytes(), MIB);
        drop(holds);
        assert_eq!(budget.reserved_bytes(), 0);
        assert!(budget.ledger.lock().callers.is_empty());
    }

    #[test]
    fn callers_are_limited_to_their_share_and_the_node_to_its_budget() {
        let budget = budget(8 * MIB);
        let fill = |user: usize| -> Vec<_> {
            (0..9).map_while(|n| socket(&budget, user).try_hold(item(user * 10 + n))).collect()
        };
        let held = [0, 1, 2, 3, 4].map(fill);
        assert_eq!(held.each_ref().map(Vec::len), [2, 2, 2, 2, 0]);
        assert!(held[0][0].socket.is_blocking_others());
        assert!(!socket(&budget, 0).is_blocking_others(), "it holds nothing");
    }

    #[test]
    fn one_socket_cannot_fill_its_callers_share_with_pages() {
        let budget = budget(256 * MIB);
        let stalled = socket(&budget, 0);
        let pages = (0..256).map_while(|n| stalled.may_prefetch().then(|| stalled.hold(item(n))));
        let pages: Vec<_> = pages.collect();
        assert_eq!(pages.len() * MIB, PREFETCH_BYTES_MAX);
        assert!(socket(&budget, 0).may_prefetch() && !stalled.is_blocking_others());
    }
}
