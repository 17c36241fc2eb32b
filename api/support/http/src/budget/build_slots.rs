//! Admission control for large responses that are still being built.
//!
//! While a response is built, it needs memory for the documents and for the output. A request that
//! reads more than [`LARGE_RESPONSE_BYTES`] therefore needs one of a few *build slots*, and keeps
//! it until its response is counted. Smaller requests take no lock and never wait.
//!
//! Slots suffice for responses of one page. A handler that collects many pages also reserves their
//! bytes from the response budget as it goes. This cannot deadlock: a request reserves only after
//! it has its slot, and the budget always lets the reservation that grew last grow again.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::memory::{BudgetCaller, WAIT_MAX};
use super::{MemoryBudgets, REQUEST_ACCOUNT, RequestAccount, response_reservation};
use crate::error::{Code, Problem};

/// Bytes of documents that a request may read without a build slot.
pub const LARGE_RESPONSE_BYTES: usize = 1 << 20;
/// One response may take an eighth of the node's memory to build, but at least this much.
const BUILD_BYTES_MAX_FLOOR: usize = 128 << 20;
/// The least that the reservation of an unfinished response grows by.
const RESERVATION_STEP_BYTES: usize = 256 << 10;
/// Requests of one caller that may wait for a slot. Each holds up to [`LARGE_RESPONSE_BYTES`].
const WAITING_MAX: usize = 64;
/// The same for a service key, which often stands for a whole backend.
const SERVICE_WAITING_MAX: usize = 1_024;

/// The build slots of a node. Each caller gets a share.
pub(super) struct BuildSlots {
    all: Arc<Semaphore>,
    count: usize,
    /// Each request that holds a slot or waits for one has a strong reference.
    shares: Mutex<HashMap<BudgetCaller, Weak<Semaphore>>>,
}

/// The right to build one large response.
pub(super) struct BuildSlot {
    _of_node: OwnedSemaphorePermit,
    _of_caller: OwnedSemaphorePermit,
}

impl BuildSlots {
    pub(super) fn new(count: usize) -> Self {
        Self { all: Arc::new(Semaphore::new(count)), count, shares: Mutex::default() }
    }

    /// The slots of `caller`; `None` if too many of its requests wait for them.
    fn find_share(&self, caller: &BudgetCaller) -> Option<Arc<Semaphore>> {
        let slots = caller.share_of(self.count);
        let is_service = matches!(caller, BudgetCaller::Service(_));
        let waiting_max = if is_service { SERVICE_WAITING_MAX } else { WAITING_MAX };
        let mut shares = self.shares.lock();
        if let Some(share) = shares.get(caller).and_then(Weak::upgrade) {
            return (Arc::strong_count(&share) <= slots + waiting_max).then_some(share);
        }
        if shares.len() == shares.capacity() {
            shares.retain(|_, share| share.strong_count() > 0);
        }
        let share = Arc::new(Semaphore::new(slots));
        shares.insert(caller.clone(), Arc::downgrade(&share));
        Some(share)
    }

    fn try_acquire(&self, caller: &BudgetCaller) -> Option<BuildSlot> {
        let _of_caller = self.find_share(caller)?.try_acquire_owned().ok()?;
        Some(BuildSlot { _of_node: self.all.clone().try_acquire_owned().ok()?, _of_caller })
    }
}

/// Whether the current request may read any amount. Background work may.
pub fn has_build_slot() -> bool {
    with_account(|account| account.build_slot.is_some()).unwrap_or(true)
}

fn with_account<T>(action: impl FnOnce(&mut RequestAccount) -> T) -> Option<T> {
    REQUEST_ACCOUNT.try_with(|account| action(&mut account.borrow_mut())).ok()
}

impl MemoryBudgets {
    /// Counts `bytes` that the current request has read for its response, and returns `found` if
    /// the request may keep it. Otherwise drops `found`, waits for a build slot and returns `None`:
    /// the handler then repeats the read.
    ///
    /// # Errors
    /// As [`Self::acquire_build_slot`].
    pub async fn admit_read<T>(&self, found: T, bytes: usize) -> Result<Option<T>, Problem> {
        if with_account(|account| self.try_count_read(account, bytes)).unwrap_or(true) {
            return Ok(Some(found));
        }
        drop(found);
        self.acquire_build_slot().await.map(|()| None)
    }

    fn try_count_read(&self, account: &mut RequestAccount, bytes: usize) -> bool {
        account.read_bytes = account.read_bytes.saturating_add(bytes);
        if account.read_bytes <= LARGE_RESPONSE_BYTES {
            return true;
        }
        if account.build_slot.is_none() && !self.responses.is_share_full(&account.caller) {
            account.build_slot = self.build_slots.try_acquire(&account.caller);
        }
        account.build_slot.is_some()
    }

    /// Waits until the current request has a build slot.
    ///
    /// # Errors
    /// When the wait times out, or too many requests of the caller are waiting.
    pub async fn acquire_build_slot(&self) -> Result<(), Problem> {
        let caller = with_account(|account| account.caller.clone());
        let Some(caller) = caller.filter(|_| !has_build_slot()) else { return Ok(()) };
        // Boxed: the futures of all reads would otherwise reserve space for it.
        let waited = Box::pin(timeout(WAIT_MAX, self.wait_for_slot(caller))).await;
        let slot = waited.unwrap_or_else(|_| Err(self.refuse_slot()))?;
        with_account(|account| account.build_slot = Some(slot));
        Ok(())
    }

    /// Waits until the current request may hold `bytes` in total for the response that it builds.
    /// The reservation never shrinks before [`Self::settle_response`].
    ///
    /// # Errors
    /// As [`Self::acquire_build_slot`], when the wait for memory times out, and when `bytes` is
    /// more than one response may take on this node.
    pub async fn reserve_response(&self, bytes: usize) -> Result<(), Problem> {
        if bytes <= LARGE_RESPONSE_BYTES {
            return Ok(());
        }
        // The download budget is a quarter of the node's memory.
        let bytes_max = (self.downloads.bytes_max() / 2).max(BUILD_BYTES_MAX_FLOOR);
        if bytes > bytes_max {
            let detail = format!(
                "building the response takes more than {} MiB of this node's memory: request fewer \
                 rows or columns",
                bytes_max >> 20
            );
            return Err(Problem::new(Code::QueryTooExpensive, detail));
        }
        self.acquire_build_slot().await?;
        let reservation = response_reservation(&self.responses);
        let missing = bytes.saturating_sub(reservation.bytes());
        if missing > 0 {
            // In steps, so that the ledger is not locked for every row.
            Box::pin(reservation.grow_in_turn(missing.max(RESERVATION_STEP_BYTES))).await?;
        }
        Ok(())
    }

    /// Sets the current request's reservation to `bytes`, the size of its finished response.
    ///
    /// # Errors
    /// As [`Self::reserve_response`].
    pub async fn settle_response(&self, bytes: usize) -> Result<(), Problem> {
        self.reserve_response(bytes).await?;
        if let Some(reservation) = with_account(|account| account.response.get().cloned()).flatten()
        {
            reservation.shrink(|_| bytes);
        }
        Ok(())
    }

    async fn wait_for_slot(&self, caller: BudgetCaller) -> Result<BuildSlot, Problem> {
        let share = self.build_slots.find_share(&caller).ok_or_else(|| self.refuse_slot())?;
        let _of_caller = share.acquire_owned().await.map_err(Problem::internal)?;
        // A response that the budget would reject is not worth building. This wait comes before
        // the node's slot, so that it delays no other caller.
        self.responses.wait_for_share(&caller).await;
        let of_node = self.build_slots.all.clone().acquire_owned().await;
        Ok(BuildSlot { _of_node: of_node.map_err(Problem::internal)?, _of_caller })
    }

    fn refuse_slot(&self) -> Problem {
        self.responses.count_refusal();
        let detail = "too many large responses are in progress: read earlier responses first, or request smaller pages";
        Problem::new(Code::Overloaded, detail)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use futures::FutureExt;
    use prometheus::Registry;

    use super::*;

    const LARGE: usize = LARGE_RESPONSE_BYTES + 1;

    fn budgets() -> MemoryBudgets {
        MemoryBudgets::new(&Registry::new(), 0, 16 << 20, 0).unwrap()
    }

    fn user(name: &str) -> BudgetCaller {
        BudgetCaller::Client(name.into())
    }

    /// A request that makes reads of these sizes. Returns its account, which holds any slot.
    async fn read(
        budgets: &MemoryBudgets,
        caller: BudgetCaller,
        sizes: &[usize],
    ) -> Result<RequestAccount, Problem> {
        let reading = async {
            for bytes in sizes {
                while budgets.admit_read((), *bytes).await?.is_none() {}
            }
            Ok(REQUEST_ACCOUNT.with(RefCell::take))
        };
        let account = RequestAccount { caller, ..RequestAccount::default() };
        REQUEST_ACCOUNT.scope(RefCell::new(account), reading).await
    }

    #[tokio::test]
    async fn only_large_reads_wait_and_only_for_their_own_caller() {
        let budgets = budgets();
        let first = read(&budgets, user("ann"), &[LARGE]).await.unwrap();
        let mut second = Box::pin(read(&budgets, user("ann"), &[LARGE / 2, LARGE / 2, 1]));
        assert!((&mut second).now_or_never().is_none(), "the reads of a request add up");
        assert!(read(&budgets, user("ann"), &[LARGE - 1]).now_or_never().unwrap().is_ok());
        assert!(read(&budgets, user("bob"), &[LARGE]).now_or_never().unwrap().is_ok());
        drop(first);
        assert!(second.await.unwrap().build_slot.is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn responses_larger_than_the_budget_are_built_one_after_another() {
        const MIB: usize = 1 << 20;
        let budgets = &budgets();
        let requests = (0..8).map(|number| {
            let building = async move {
                for size in 1..=20 {
                    budgets.reserve_response(size * MIB).await.unwrap();
                    let reserved = budgets.responses.reserved_bytes();
                    assert!(size == 1 || (size * MIB..(16 + 20) * MIB).contains(&reserved));
                    tokio::task::yield_now().await;
                }
                budgets.settle_response(100).await.unwrap();
                assert_eq!(response_reservation(&budgets.responses).bytes(), 100);
            };
            let caller = user(&format!("user {number}"));
            let account = RequestAccount { caller, ..RequestAccount::default() };
            REQUEST_ACCOUNT.scope(RefCell::new(account), building)
        });
        futures::future::join_all(requests).await;
        assert_eq!(budgets.responses.reserved_bytes(), 0);
    }

    #[tokio::test]
    async fn a_response_that_the_node_cannot_hold_is_refused() {
        let budgets = budgets();
        let building = async {
            budgets.reserve_response(BUILD_BYTES_MAX_FLOOR).await.unwrap();
            let refused = budgets.reserve_response(BUILD_BYTES_MAX_FLOOR + 1).await.unwrap_err();
            assert_eq!(refused.code(), Code::QueryTooExpensive);
        };
        REQUEST_ACCOUNT.scope(RefCell::default(), building).await;
    }

    #[tokio::test]
    async fn service_keys_leave_a_slot_for_others() {
        let budgets = budgets();
        let try_read = |caller| read(&budgets, caller, &[LARGE]).now_or_never();
        let held: Vec<_> =
            (0..9).map_while(|_| try_read(BudgetCaller::Service("key".into()))).collect();
        assert_eq!(held.len(), 3);
        let _last = try_read(user("ann")).unwrap();
        assert!(try_read(user("bob")).is_none(), "the node has no more slots");
    }

    #[tokio::test(start_paused = true)]
    async fn waiting_is_bounded_in_number_and_time() {
        let budgets = budgets();
        let _first = read(&budgets, user("ann"), &[LARGE]).await.unwrap();
        let mut waiting: Vec<_> =
            (0..WAITING_MAX).map(|_| Box::pin(read(&budgets, user("ann"), &[LARGE]))).collect();
        assert!(waiting.iter_mut().all(|request| request.now_or_never().is_none()));
        let rejected = read(&budgets, user("ann"), &[LARGE]).now_or_never().unwrap();
        assert_eq!(rejected.err().unwrap().code(), Code::Overloaded);
        assert_eq!(waiting.remove(0).await.err().unwrap().code(), Code::Overloaded);
    }

    #[tokio::test(start_paused = true)]
    async fn nothing_is_built_while_the_response_share_is_full() {
        let budgets = budgets();
        let unread = budgets.responses.open(user("ann"));
        unread.try_grow(4 << 20).unwrap();
        unread.await_client();
        let rejected = read(&budgets, user("ann"), &[LARGE]).await;
        assert_eq!(rejected.err().unwrap().code(), Code::Overloaded);
        assert!(!unread.is_cut(), "the earlier response can still be read");
        let mut waiting = Box::pin(read(&budgets, user("ann"), &[LARGE]));
        assert!((&mut waiting).now_or_never().is_none());
        assert_eq!(budgets.build_slots.all.available_permits(), 4);
        drop(unread);
        assert!(waiting.await.is_ok());
    }
}
