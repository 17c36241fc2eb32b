//! The limit on open connections.
//!
//! One address may use all regular slots: it may be a proxy or a NAT gateway. Further slots are
//! reserved for addresses that have few connections, so that it cannot lock others out.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::address::client_network;

/// Connections that any address may open.
const REGULAR_SLOTS: usize = 16_384;
/// Further connections, for addresses that have fewer than [`FEW_CONNECTIONS`].
const RESERVED_SLOTS: usize = 1_024;
const FEW_CONNECTIONS: usize = 64;

/// The open connections of a listener. Cheap to clone.
#[derive(Clone, Default)]
pub struct ConnectionSlots(Arc<Mutex<SlotUsage>>);

#[derive(Default)]
struct SlotUsage {
    total: usize,
    by_network: HashMap<IpAddr, usize>,
}

/// The slot of one connection, until it is dropped.
pub struct ConnectionSlot {
    slots: ConnectionSlots,
    network: IpAddr,
}

impl ConnectionSlots {
    /// A slot for a connection from `address`, if there is one.
    pub fn take(&self, address: IpAddr) -> Option<ConnectionSlot> {
        let network = client_network(address.to_canonical());
        let mut usage = self.0.lock();
        let has_few = usage.by_network.get(&network).is_none_or(|open| *open < FEW_CONNECTIONS);
        if usage.total >= REGULAR_SLOTS + if has_few { RESERVED_SLOTS } else { 0 } {
            return None;
        }
        usage.total += 1;
        *usage.by_network.entry(network).or_default() += 1;
        Some(ConnectionSlot { slots: self.clone(), network })
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        let mut usage = self.slots.0.lock();
        usage.total -= 1;
        if let Some(open) = usage.by_network.get_mut(&self.network) {
            *open -= 1;
            if *open == 0 {
                usage.by_network.remove(&self.network);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_address_cannot_take_every_connection_slot() {
        let slots = ConnectionSlots::default();
        let take_all = |last: u8| -> Vec<_> {
            std::iter::from_fn(|| slots.take([192, 0, 2, last].into())).collect()
        };
        let first = take_all(0);
        assert_eq!(first.len(), REGULAR_SLOTS);
        let others: Vec<_> = (1..=20).map(take_all).collect();
        assert_eq!(others[0].len(), FEW_CONNECTIONS);
        assert_eq!(others.iter().map(Vec::len).sum::<usize>(), RESERVED_SLOTS);
        drop((first, others));
        assert!(slots.0.lock().by_network.is_empty());
    }
}
