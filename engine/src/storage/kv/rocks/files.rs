//! Lists a store's tables. The `rocksdb` crate omits their sequence numbers, so this uses RocksDB's
//! C API.

use std::cmp::Reverse;
use std::ffi::{CStr, c_char};

use librocksdb_sys as ffi;
use rocksdb::{AsRawPtr, DB};

use crate::storage::kv::{FamilyFiles, StoreFile};

/// A table and its position in the store.
struct ListedTable {
    family: String,
    level: usize,
    file: StoreFile,
}

/// The tables of the column families with these names, in the same order.
pub(super) fn list_files(db: &DB, names: &[&str]) -> Vec<FamilyFiles> {
    let mut families = vec![FamilyFiles::default(); names.len()];
    for ListedTable { family, level, file } in list_tables(db) {
        let Some(position) = names.iter().position(|name| *name == family) else { continue };
        let family = &mut families[position];
        if level == 0 {
            family.flushed.push(file);
        } else {
            family.levels.resize_with(family.levels.len().max(level), Vec::new);
            family.levels[level - 1].push(file);
        }
    }
    for family in &mut families {
        family.flushed.sort_by_key(|file| Reverse(file.newest_sequence));
        for level in &mut family.levels {
            level.sort_by(|a, b| a.keys.start().cmp(b.keys.start()));
        }
    }
    families
}

#[allow(unsafe_code)]
fn list_tables(db: &DB) -> Vec<ListedTable> {
    // SAFETY: the database is borrowed, and every index is below the count. The names and keys
    // belong to the list, and are copied before it is destroyed.
    unsafe {
        let list = ffi::rocksdb_livefiles(db.as_raw_ptr());
        let copy_key =
            |key: *const c_char, length| std::slice::from_raw_parts(key.cast(), length).to_vec();
        let mut tables = Vec::new();
        for index in 0..ffi::rocksdb_livefiles_count(list) {
            let mut length = 0;
            let first = ffi::rocksdb_livefiles_smallestkey(list, index, &mut length);
            let first: Vec<u8> = copy_key(first, length);
            let last = ffi::rocksdb_livefiles_largestkey(list, index, &mut length);
            let last: Vec<u8> = copy_key(last, length);
            let family = CStr::from_ptr(ffi::rocksdb_livefiles_column_family_name(list, index));
            tables.push(ListedTable {
                family: family.to_string_lossy().into_owned(),
                level: ffi::rocksdb_livefiles_level(list, index) as usize,
                file: StoreFile {
                    keys: first..=last,
                    bytes: ffi::rocksdb_livefiles_size(list, index) as u64,
                    entries: ffi::rocksdb_livefiles_entries(list, index),
                    deletions: ffi::rocksdb_livefiles_deletions(list, index),
                    newest_sequence: ffi::rocksdb_livefiles_largest_seqno(list, index),
                },
            });
        }
        ffi::rocksdb_livefiles_destroy(list);
        tables
    }
}
