//! The cache of prepared statements. It is bounded in bytes, and evicts with the second-chance
//! (CLOCK) algorithm, so that a hit needs only a read lock.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock};

use super::PreparedStatement;
use crate::catalog::SearchPath;
use crate::value::{DeclaredType, SqlType};

/// The maximum estimated size of all statements that a catalog keeps.
const CACHE_BYTES_MAX: usize = 32 << 20;
/// The maximum estimated size of a cached statement. A larger one is prepared for each run.
pub(super) const STATEMENT_BYTES_MAX: usize = 2 << 20;
/// The maximum number of combinations of parameter types and search path for one source.
const VARIANTS_MAX: usize = 64;

/// Where the parameters of a source come from. Their types are inferred differently.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SourceForm {
    /// The client has written them.
    Written,
    /// They replace literals.
    Template,
}

/// Everything besides the catalog that a plan depends on.
#[derive(Clone, Copy)]
pub(super) struct StatementKey<'a> {
    pub(super) source: &'a str,
    pub(super) form: SourceForm,
    pub(super) declared_types: &'a [SqlType],
    pub(super) details: &'a [DeclaredType],
    pub(super) path: SearchPath<'a>,
}

impl<'a> StatementKey<'a> {
    pub(super) fn new(
        source: &'a str,
        declared_types: &'a [SqlType],
        path: SearchPath<'a>,
    ) -> Self {
        Self { source, form: SourceForm::Written, declared_types, details: &[], path }
    }
}

/// Prepared statements by source, declared parameter types and search path.
#[derive(Debug, Default)]
pub(crate) struct StatementCache(RwLock<CacheContents>);

#[derive(Debug, Default)]
struct CacheContents {
    variants: BTreeMap<Arc<str>, Vec<Arc<CacheEntry>>>,
    /// All entries. The first is the next candidate for eviction.
    queue: VecDeque<Arc<CacheEntry>>,
    bytes: usize,
}

#[derive(Debug)]
struct CacheEntry {
    source: Arc<str>,
    form: SourceForm,
    declared_types: Vec<SqlType>,
    /// What `declared_types` omit. It is empty unless the plan depends on that.
    details: Vec<DeclaredType>,
    prepared: Arc<PreparedStatement>,
    /// Whether it has been found since it last joined the queue.
    is_referenced: AtomicBool,
}

impl CacheEntry {
    fn matches(&self, key: StatementKey<'_>) -> bool {
        self.form == key.form
            && self.declared_types == key.declared_types
            && self.details == key.details
            && self.prepared.plan.search_path.as_deref() == key.path
    }
}

impl CacheContents {
    /// Removes entries until the rest fit into the cache, and returns the removed ones.
    fn evict_to_limit(&mut self) -> Vec<Arc<CacheEntry>> {
        let mut evicted = Vec::new();
        while self.bytes > CACHE_BYTES_MAX
            && let Some(entry) = self.queue.pop_front()
        {
            if entry.is_referenced.swap(false, Ordering::Relaxed) {
                self.queue.push_back(entry);
                continue;
            }
            self.bytes -= entry.prepared.plan.bytes;
            if let Some(variants) = self.variants.get_mut(&entry.source) {
                variants.retain(|other| !Arc::ptr_eq(other, &entry));
                if variants.is_empty() {
                    self.variants.remove(&entry.source);
                }
            }
            evicted.push(entry);
        }
        evicted
    }
}

impl StatementCache {
    pub(super) fn find(&self, key: StatementKey<'_>) -> Option<Arc<PreparedStatement>> {
        let contents = self.0.read().unwrap_or_else(PoisonError::into_inner);
        let entry = contents.variants.get(key.source)?.iter().find(|it| it.matches(key))?;
        entry.is_referenced.store(true, Ordering::Relaxed);
        Some(entry.prepared.clone())
    }

    /// Finds `source` with any parameter types and search path.
    pub(super) fn find_any(&self, source: &str) -> Option<Arc<PreparedStatement>> {
        let contents = self.0.read().unwrap_or_else(PoisonError::into_inner);
        Some(contents.variants.get(source)?.first()?.prepared.clone())
    }

    pub(super) fn insert(&self, key: StatementKey<'_>, prepared: &Arc<PreparedStatement>) {
        if prepared.plan.bytes > STATEMENT_BYTES_MAX {
            return;
        }
        let entry = Arc::new(CacheEntry {
            source: key.source.into(),
            form: key.form,
            declared_types: key.declared_types.to_vec(),
            details: key.details.to_vec(),
            prepared: prepared.clone(),
            is_referenced: AtomicBool::new(false),
        });
        let mut contents = self.0.write().unwrap_or_else(PoisonError::into_inner);
        let variants = contents.variants.entry(entry.source.clone()).or_default();
        if variants.len() == VARIANTS_MAX || variants.iter().any(|it| it.matches(key)) {
            return;
        }
        variants.push(entry.clone());
        contents.queue.push_back(entry);
        contents.bytes += prepared.plan.bytes;
        let evicted = contents.evict_to_limit();
        // Release the lock first, so that lookups do not wait while plans are freed.
        drop(contents);
        drop(evicted);
    }

    pub(super) fn bytes(&self) -> usize {
        self.0.read().unwrap_or_else(PoisonError::into_inner).bytes
    }
}
