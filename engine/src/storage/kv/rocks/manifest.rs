//! Replaces a store's MANIFEST, which has the first and last key of every table that existed since
//! the store was opened. Those keys can be deleted values, and backups include the file.

use std::ffi::CStr;
use std::ptr;

use librocksdb_sys as ffi;
use rocksdb::{AsRawPtr, DB, WriteOptions};

use super::{check_c_error, error};
use crate::storage::kv::Result;

/// The options that decide when RocksDB starts a new MANIFEST.
const OPTION_NAMES: [&CStr; 2] = [c"max_manifest_file_size", c"max_manifest_space_amp_pct"];
/// The values of those options that start a new MANIFEST at the next write to it.
const AT_NEXT_CHANGE: [&CStr; 2] = [c"1", c"0"];
const ROCKSDB_DEFAULTS: [&CStr; 2] = [c"1073741824", c"500"];
const ACTION: &str = "replacing the MANIFEST";

/// Starts a new MANIFEST that lists only the current tables.
pub(super) fn replace_manifest(db: &DB) -> Result<()> {
    // Only a change of the tables writes to the MANIFEST. Cause one by flushing a dummy deletion in
    // the unused default column family.
    let mut options = WriteOptions::default();
    options.disable_wal(true);
    set_options(db, AT_NEXT_CHANGE)?;
    let flushed = db.delete_opt(b"", &options).and_then(|()| db.flush());
    set_options(db, ROCKSDB_DEFAULTS)?;
    flushed.map_err(|failure| error(ACTION, &failure))
}

/// Sets [`OPTION_NAMES`] to `values` through the C API, because the `rocksdb` crate can change only
/// the options of column families.
#[allow(unsafe_code)]
fn set_options(db: &DB, values: [&CStr; 2]) -> Result<()> {
    let names = OPTION_NAMES.map(CStr::as_ptr);
    let values = values.map(CStr::as_ptr);
    let mut failure = ptr::null_mut();
    // SAFETY: both arrays hold two NUL-terminated strings, which RocksDB copies.
    unsafe {
        ffi::rocksdb_set_db_options(
            db.as_raw_ptr(),
            2,
            names.as_ptr(),
            values.as_ptr(),
            &mut failure,
        );
        check_c_error(ACTION, failure)
    }
}
