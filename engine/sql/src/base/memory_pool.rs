//! Reserves a query's memory from a budget that all queries of the node share.
//!
//! The pool is thread-local, because policies run SQL deep inside any kind of read. Only query
//! threads have one. The engine's decide phase, which executes writes, does not, so the result of a
//! write depends on the load only if it needs a [`TableAllowance`].

use std::cell::{Cell, RefCell};
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::base::{ErrorKind, SqlError, SqlResult, sqlstate};

/// The memory that a query can use without a reservation, so that small queries never wait.
pub const FREE_QUERY_BYTES: usize = 2 << 20;
/// Memory is reserved in multiples of this.
const RESERVATION_BYTES: usize = 2 << 20;
/// The sum of all [`TableAllowance`]s.
const TABLE_ALLOWANCE_BYTES_MAX: usize = 512 << 20;

static FREE_ALLOWANCE_BYTES: AtomicUsize = AtomicUsize::new(TABLE_ALLOWANCE_BYTES_MAX);

struct MemoryPool {
    /// The sum of the live leases.
    leased_bytes: usize,
    /// The free allowance plus all reservations. It never shrinks, because the results of a query
    /// outlive its leases.
    available_bytes: usize,
    reserve: Box<dyn FnMut(usize) -> bool>,
}

thread_local! {
    static POOL: RefCell<Option<MemoryPool>> = const { RefCell::new(None) };
    static IS_CONTENDED: Cell<bool> = const { Cell::new(false) };
}

/// Tells this thread's query whether other queries need the rest of the budget. Its operators then
/// spill early, because queries that all wait for more memory would block each other.
pub fn set_memory_contended(is_contended: bool) {
    IS_CONTENDED.set(is_contended);
}

pub(crate) fn is_memory_contended() -> bool {
    IS_CONTENDED.get()
}

/// Runs `query`, and calls `reserve` with the additional bytes whenever it needs more memory.
/// `reserve` may block, and returns false to fail the query. It is dropped when the query ends.
pub fn with_memory_pool<T>(
    reserve: impl FnMut(usize) -> bool + 'static,
    query: impl FnOnce() -> T,
) -> T {
    /// Removes the pool even if the query panics.
    struct PoolGuard;
    impl Drop for PoolGuard {
        fn drop(&mut self) {
            POOL.set(None);
            IS_CONTENDED.set(false);
        }
    }
    let reserve = Box::new(reserve);
    POOL.set(Some(MemoryPool { leased_bytes: 0, available_bytes: FREE_QUERY_BYTES, reserve }));
    let _guard = PoolGuard;
    query()
}

/// The memory that one part of a query holds in this thread's pool, until it is dropped.
#[derive(Debug, Default)]
pub struct MemoryLease(Cell<usize>);

impl MemoryLease {
    pub(crate) fn bytes(&self) -> usize {
        self.0.get()
    }

    /// Grows the lease to at least `bytes`. Without a pool, this always succeeds.
    #[inline]
    pub fn cover(&self, bytes: usize) -> SqlResult<()> {
        if bytes <= self.bytes() { Ok(()) } else { self.grow(bytes - self.bytes()) }
    }

    fn grow(&self, added: usize) -> SqlResult<()> {
        if !POOL.with_borrow_mut(|pool| pool.as_mut().is_none_or(|pool| pool.try_lease(added))) {
            let error = SqlError::new(
                sqlstate::OUT_OF_MEMORY,
                "the node's memory budget for queries is full",
            );
            return Err(error.with_kind(ErrorKind::Limit));
        }
        self.0.set(self.bytes() + added);
        Ok(())
    }
}

impl Drop for MemoryLease {
    fn drop(&mut self) {
        POOL.with_borrow_mut(|pool| {
            if let Some(pool) = pool {
                pool.leased_bytes = pool.leased_bytes.saturating_sub(self.bytes());
            }
        });
    }
}

impl MemoryPool {
    fn try_lease(&mut self, bytes: usize) -> bool {
        let missing = (self.leased_bytes + bytes).saturating_sub(self.available_bytes);
        let missing = missing.next_multiple_of(RESERVATION_BYTES);
        if missing > 0 && !(self.reserve)(missing) {
            return false;
        }
        self.available_bytes += missing;
        self.leased_bytes += bytes;
        true
    }
}

/// The memory that a statement has for the rows of temporary tables, beyond its own limit. Writes
/// have no pool, so it comes from one budget for the process.
#[derive(Debug, Default)]
pub(crate) struct TableAllowance(usize);

impl TableAllowance {
    /// Adds `bytes`, unless the budget lacks them.
    pub(crate) fn try_grow(&mut self, bytes: usize) -> bool {
        let order = Ordering::Relaxed;
        let mut free = FREE_ALLOWANCE_BYTES.load(order);
        while let Some(rest) = free.checked_sub(bytes) {
            let Err(current) = FREE_ALLOWANCE_BYTES.compare_exchange(free, rest, order, order)
            else {
                self.0 += bytes;
                return true;
            };
            free = current;
        }
        false
    }
}

impl Drop for TableAllowance {
    fn drop(&mut self) {
        FREE_ALLOWANCE_BYTES.fetch_add(self.0, Ordering::Relaxed);
    }
}
