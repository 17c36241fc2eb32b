//! A set of collection names whose members are determined on demand. A plan concerns few tables, so
//! it must not read the row counts of all others.

use std::collections::BTreeMap;
use std::sync::Arc;

type MemberTest = dyn Fn(&str) -> bool + Send + Sync;

/// A test for the initial members, with the names that were inserted or removed since.
#[derive(Clone, Default)]
pub struct CollectionSet {
    is_initial_member: Option<Arc<MemberTest>>,
    changes: BTreeMap<String, bool>,
}

impl CollectionSet {
    /// The names that pass `is_member`, whose results must not change.
    pub fn matching(is_member: impl Fn(&str) -> bool + Send + Sync + 'static) -> Self {
        Self { is_initial_member: Some(Arc::new(is_member)), changes: BTreeMap::new() }
    }

    /// Whether `name` is a member.
    pub fn contains(&self, name: &str) -> bool {
        match self.changes.get(name) {
            Some(is_member) => *is_member,
            None => self.is_initial_member.as_ref().is_some_and(|test| test(name)),
        }
    }

    /// Adds `name`, and returns whether it is new.
    pub fn insert(&mut self, name: String) -> bool {
        let is_new = !self.contains(&name);
        self.changes.insert(name, true);
        is_new
    }

    /// Removes `name`, and returns whether it was a member.
    pub fn remove(&mut self, name: &str) -> bool {
        let was_member = self.contains(name);
        self.changes.insert(name.to_owned(), false);
        was_member
    }
}
