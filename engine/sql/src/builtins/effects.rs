//! Identifies the built-in functions whose calls have side effects, unlike those that are only
//! volatile, such as `random`.

use super::{BuiltInFunction, find_overloads};

/// The functions that have side effects although they are allowed in a read.
const EFFECTS_WITHOUT_WRITES: [&str; 14] = [
    "pg_advisory_lock",
    "pg_advisory_lock_shared",
    "pg_advisory_unlock",
    "pg_advisory_unlock_all",
    "pg_advisory_unlock_shared",
    "pg_advisory_xact_lock",
    "pg_advisory_xact_lock_shared",
    "pg_notify",
    "pg_try_advisory_lock",
    "pg_try_advisory_lock_shared",
    "pg_try_advisory_xact_lock",
    "pg_try_advisory_xact_lock_shared",
    "set_config",
    "setseed",
];

impl BuiltInFunction {
    pub(crate) fn has_effects(&self) -> bool {
        let is_called = |name: &str| find_overloads(name).contains(self);
        self.is_writing || (self.is_volatile && EFFECTS_WITHOUT_WRITES.into_iter().any(is_called))
    }
}
