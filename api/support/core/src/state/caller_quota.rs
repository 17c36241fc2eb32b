//! Per-caller quotas, which keep one caller from taking all of a node's shared permits.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;

/// The number of permits that each caller holds. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct CallerQuotas(Arc<Mutex<HashMap<Arc<str>, usize>>>);

/// A caller's permit, released on drop.
pub struct CallerQuota {
    shares: CallerQuotas,
    holder: Arc<str>,
}

impl CallerQuotas {
    /// Acquires a permit for `holder`, unless it already has `max`.
    pub(super) fn take(&self, holder: &str, max: usize) -> Option<CallerQuota> {
        let mut held = self.0.lock();
        let holder = match held.get_key_value(holder) {
            Some((_, count)) if *count >= max => return None,
            Some((known, _)) => known.clone(),
            None => holder.into(),
        };
        *held.entry(holder.clone()).or_default() += 1;
        Some(CallerQuota { shares: self.clone(), holder })
    }
}

impl Drop for CallerQuota {
    fn drop(&mut self) {
        let mut held = self.shares.0.lock();
        let left = held.get_mut(&self.holder).map_or(0, |count| {
            *count -= 1;
            *count
        });
        if left == 0 {
            held.remove(&self.holder);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn caller_quotas_are_counted_per_caller() {
        let shares = CallerQuotas::default();
        let first = shares.take("ada", 2);
        let second = shares.take("ada", 2);
        assert!(first.is_some() && second.is_some() && shares.take("ada", 2).is_none());
        assert!(shares.take("bob", 2).is_some());
        drop(first);
        assert!(shares.take("ada", 2).is_some());
        drop(second);
        assert!(shares.0.lock().is_empty());
    }
}
