//! Size estimates for key ranges, including memtables. The `rocksdb` crate reports only data on
//! disk, so this uses RocksDB's C API.

use std::ffi::c_char;
use std::ptr;

use librocksdb_sys as ffi;
use rocksdb::{AsColumnFamilyRef, AsRawPtr, ColumnFamily, DB};

use super::super::{Result, UnflushedData};
use super::check_c_error;

/// An upper bound on all keys: none starts with this many `0xff` bytes.
const KEYS_END: [u8; 32] = [u8::MAX; 32];

const FILES: u32 = ffi::rocksdb_size_approximation_flags_include_files;
const MEMORY: u32 = ffi::rocksdb_size_approximation_flags_include_memtable;

/// Approximate size of all pairs in `from..to`.
pub(super) fn bytes_between(db: &DB, family: &ColumnFamily, from: &[u8], to: &[u8]) -> Result<u64> {
    estimate_size(db, family, from, to, FILES | MEMORY)
}

/// Estimates the data in `from..to` that is only in memtables.
pub(super) fn unflushed_between(
    db: &DB,
    family: &ColumnFamily,
    from: &[u8],
    to: &[u8],
) -> Result<UnflushedData> {
    let bytes = estimate_size(db, family, from, to, MEMORY)?;
    if bytes == 0 {
        return Ok(UnflushedData::default());
    }
    // RocksDB's size is an estimated pair count times the family's average pair size, so the count
    // can be recovered from it.
    let all_bytes = estimate_size(db, family, &[], &KEYS_END, MEMORY)?.max(bytes);
    let count = |name| db.property_int_value_cf(family, name).ok().flatten().unwrap_or(0);
    let entries =
        count("rocksdb.num-entries-active-mem-table") + count("rocksdb.num-entries-imm-mem-tables");
    let tombstones =
        count("rocksdb.num-deletes-active-mem-table") + count("rocksdb.num-deletes-imm-mem-tables");
    // A tombstone is not a pair, and it cancels one.
    let all_pairs = entries.saturating_sub(2 * tombstones);
    Ok(UnflushedData {
        bytes,
        pairs: (all_pairs as f64 * bytes as f64 / all_bytes as f64).round() as u64,
    })
}

#[allow(unsafe_code)]
fn estimate_size(
    db: &DB,
    family: &ColumnFamily,
    from: &[u8],
    to: &[u8],
    flags: u32,
) -> Result<u64> {
    let (from_key, from_len) = (from.as_ptr().cast::<c_char>(), from.len());
    let (to_key, to_len) = (to.as_ptr().cast::<c_char>(), to.len());
    let (mut bytes, mut error) = (0, ptr::null_mut());
    // SAFETY: the database, the family and both keys are borrowed, and the count of 1 matches the
    // single range. RocksDB retains none of these pointers.
    unsafe {
        ffi::rocksdb_approximate_sizes_cf_with_flags(
            db.as_raw_ptr(),
            family.inner(),
            1,
            &from_key,
            &from_len,
            &to_key,
            &to_len,
            flags as u8,
            &mut bytes,
            &mut error,
        );
        check_c_error("estimating a size", error)?;
    }
    Ok(bytes)
}
