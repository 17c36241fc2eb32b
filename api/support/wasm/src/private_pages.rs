//! Measures how much of a copy-on-write mapping has been written.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::LazyLock;

/// Has eight bytes for each page of this process. Some sandboxes do not offer it.
static PAGEMAP: LazyLock<Option<File>> = LazyLock::new(|| File::open("/proc/self/pagemap").ok());

const PRESENT: u64 = 1 << 63;
const SWAPPED: u64 = 1 << 62;
/// The page belongs to a file or to shared memory.
const SHARED: u64 = 1 << 61;

/// The size of the pages of `memory` that no other mapping shares, if the system reports them.
pub(crate) fn measure_private_bytes(memory: &[u8]) -> Option<usize> {
    let page_bytes = rustix::param::page_size();
    let first_page = memory.as_ptr().addr() / page_bytes;
    let mut entries = vec![0; memory.len().div_ceil(page_bytes) * size_of::<u64>()];
    PAGEMAP.as_ref()?.read_exact_at(&mut entries, (first_page * size_of::<u64>()) as u64).ok()?;
    let is_private = |entry: &u64| entry & (PRESENT | SWAPPED) != 0 && entry & SHARED == 0;
    let entries = entries.as_chunks().0.iter().copied().map(u64::from_ne_bytes);
    Some(entries.filter(is_private).count() * page_bytes)
}
