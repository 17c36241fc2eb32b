//! State of services on this node: one value of each type.

use std::any::{Any, TypeId};
use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;

use super::ApiState;

/// The values, keyed by type.
#[derive(Default)]
pub(super) struct ServiceRegistry(Mutex<HashMap<TypeId, Arc<dyn Any + Send + Sync>>>);

impl ApiState {
    /// State of a service on this node, created on first use.
    pub fn service<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        let mut services = self.0.services.0.lock();
        let found =
            services.entry(TypeId::of::<T>()).or_insert_with(|| Arc::new(T::default())).clone();
        drop(services);
        found.downcast().unwrap_or_else(|_| unreachable!("services are keyed by their type"))
    }
}
