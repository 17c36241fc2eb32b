//! Counts the tombstones and old versions that iterators step over.

use std::ffi::c_int;
use std::sync::atomic::{AtomicU64, Ordering};

use librocksdb_sys as ffi;
use rocksdb::statistics::Ticker;
use rocksdb::{AsRawPtr, Options};

/// The number of keys that a store's iterators have skipped.
pub(super) struct SkippedKeys {
    /// Shares its statistics with the store.
    options: Options,
    /// The count at the last call of `take`.
    taken: AtomicU64,
}

impl SkippedKeys {
    /// Counts for the store that is opened with `options`.
    #[allow(unsafe_code)]
    pub(super) fn enable(options: &mut Options) -> Self {
        options.enable_statistics();
        // The crate's `StatsLevel` is off by one, and so cannot select counters without histograms.
        let level = ffi::rocksdb_statistics_level_except_histogram_or_timers as c_int;
        // SAFETY: the options are borrowed exclusively, and RocksDB does not retain the pointer.
        unsafe { ffi::rocksdb_options_set_statistics_level(options.as_raw_ptr(), level) };
        Self { options: options.clone(), taken: AtomicU64::new(0) }
    }

    /// The keys skipped by the iterators that were dropped since the last call.
    pub(super) fn take(&self) -> u64 {
        let total = self.options.get_ticker_count(Ticker::NumberIterSkip);
        total.saturating_sub(self.taken.fetch_max(total, Ordering::Relaxed))
    }
}
