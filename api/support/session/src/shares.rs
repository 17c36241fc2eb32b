//! Keeps one login from taking all of a node's connections, memory or temporary files.
//!
//! The last part of each resource is a *reserve*. Half of it is open to logins that use little, and
//! the other half only to service keys, so that an owner can always connect.

use std::collections::HashMap;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

/// A login uses little of a resource while it has at most this fraction of the reserve.
const LITTLE_DIVISOR: usize = 4;

/// What a login may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoginRights {
    /// Anything.
    Service,
    /// What a SQL role is granted.
    Role,
    /// Only read.
    ReadOnly,
}

/// How much of a resource a node has.
#[derive(Clone, Copy)]
pub struct NodeCapacity {
    /// The name of the limit in errors.
    pub name: &'static str,
    /// The amount for all logins together.
    pub total: usize,
    /// The part of it that one login cannot take.
    pub reserve: usize,
}

impl NodeCapacity {
    /// Up to which use of the whole node a login can take more, if it then has `own`.
    pub fn find_limit(self, rights: LoginRights, own: usize) -> usize {
        if rights == LoginRights::Service {
            self.total
        } else if own <= self.reserve / LITTLE_DIVISOR {
            self.total - self.reserve / 2
        } else {
            self.total - self.reserve
        }
    }
}

/// The bytes that all connections of one login use on this node.
#[derive(Default)]
pub struct LoginUsage {
    /// In memory.
    pub memory_bytes: AtomicUsize,
    /// In temporary files.
    pub spool_bytes: AtomicUsize,
}

/// The usage of each connected login, by name.
#[derive(Default)]
pub struct LoginUsages(Mutex<HashMap<String, Weak<LoginUsage>>>);

impl LoginUsages {
    /// Returns the usage of `login`, which is empty if it has no connection.
    pub fn find(&self, login: &str) -> Arc<LoginUsage> {
        let mut usages = self.0.lock();
        if let Some(usage) = usages.get(login).and_then(Weak::upgrade) {
            return usage;
        }
        usages.retain(|_, usage| usage.strong_count() > 0);
        let usage = Arc::default();
        usages.insert(login.to_owned(), Arc::downgrade(&usage));
        usage
    }
}
