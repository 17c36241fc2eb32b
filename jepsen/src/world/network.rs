//! The network of a run, and what is wrong with it now.
//!
//! Nodes in namespaces talk over the kernel's own TCP and bridge ([`NamespaceNetwork`]); without
//! root they share the loopback and talk through our proxy ([`TestNetwork`]). Both are told the
//! same [`NetworkFaults`].

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result};
use cluster_tests::{BlockedTraffic, LinkTreatment, ProxyCounts, ProxyOptions, TestNetwork};

use super::kernel::NamespaceNetwork;
use super::sync::UnpoisonedMutex;

/// Chunks in transit through the proxy, per connection and direction.
const PROXY_CHUNKS_MAX: usize = 256;

/// One end of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LinkParty {
    /// A node of the cluster.
    Node(u64),
    /// The clients, all of them: they are in this process.
    Clients,
}

/// A way from one party to another.
pub type LinkDirection = (LinkParty, LinkParty);

/// All that is wrong with the network. The default is a network without faults.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NetworkFaults {
    /// Ways on which nothing arrives. Data that TCP sends again arrives after the healing.
    pub cut: BTreeSet<LinkDirection>,
    /// Of 1,000 packets on a way, how many are lost.
    pub loss_permille: BTreeMap<LinkDirection, u32>,
    /// Nodes whose sending is slowed down to so many kbit/s.
    pub rate_kbit: BTreeMap<u64, u32>,
    /// Connections between nodes that are dead while newer ones are not: packets of these are lost,
    /// by node that receives, sender, and the two ports (from, to).
    pub dead_connections: BTreeSet<(u64, u64, u16, u16)>,
    /// Ways through our proxy that are not as good as they could be.
    pub treatment: BTreeMap<(u64, u64), LinkTreatment>,
}

impl NetworkFaults {
    /// Cuts every way between a node of `left` and one of `right`, both directions.
    pub fn split(&mut self, left: &[u64], right: &[u64]) {
        for &a in left {
            for &b in right {
                self.cut.insert((LinkParty::Node(a), LinkParty::Node(b)));
                self.cut.insert((LinkParty::Node(b), LinkParty::Node(a)));
            }
        }
    }

    /// Whether nothing is wrong.
    pub fn is_none(&self) -> bool {
        *self == Self::default()
    }
}

/// Effects of the network on traffic since the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NetworkToll {
    /// Packets (in our proxy: pieces) that met a cut.
    pub cut: u64,
    /// Packets that were lost by chance.
    pub lost: u64,
    /// Packets of dead connections.
    pub dead: u64,
    /// How often the slowed-down sending had to wait.
    pub over_rate: u64,
    /// Pieces that were delayed by our proxy.
    pub delayed: u64,
    /// Answers that were lost with their connection.
    pub answers_lost: u64,
}

impl std::ops::Add for NetworkToll {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            cut: self.cut + other.cut,
            lost: self.lost + other.lost,
            dead: self.dead + other.dead,
            over_rate: self.over_rate + other.over_rate,
            delayed: self.delayed + other.delayed,
            answers_lost: self.answers_lost + other.answers_lost,
        }
    }
}

/// Starts the proxy, which adds delays and loses responses. Without namespaces it also cuts links.
pub(crate) fn start_proxy(seed: u64) -> Result<TestNetwork> {
    TestNetwork::new(ProxyOptions { seed, chunks_max: PROXY_CHUNKS_MAX, blocks_only_data: true })
}

/// The network of a run.
#[derive(Debug)]
pub struct FaultyNetwork {
    faults: UnpoisonedMutex<NetworkFaults>,
    pub(crate) kernel: Option<NamespaceNetwork>,
    pub(crate) proxy: Option<TestNetwork>,
}

impl FaultyNetwork {
    pub(crate) fn new(kernel: Option<NamespaceNetwork>, proxy: Option<TestNetwork>) -> Self {
        Self { faults: UnpoisonedMutex::default(), kernel, proxy }
    }

    /// Changes what is wrong. When this returns, it is so. Blocks for some milliseconds.
    pub fn change(&self, change: impl FnOnce(&mut NetworkFaults)) -> Result<()> {
        let mut faults = self.faults.lock();
        let before = faults.clone();
        change(&mut faults);
        if *faults == before {
            return Ok(());
        }
        self.apply(&before, &faults)
    }

    /// Ends all that is wrong.
    pub fn heal(&self) -> Result<()> {
        self.change(|faults| *faults = NetworkFaults::default())
    }

    /// Current faults.
    pub fn faults(&self) -> NetworkFaults {
        self.faults.lock().clone()
    }

    /// Pulls a node's cable for good, as [`NamespaceNetwork::unplug`] does. No change of the faults
    /// comes in between.
    pub(crate) fn unplug(&self, node: u64) -> Result<()> {
        let kernel = self.kernel.as_ref().context("a power cut needs network namespaces")?;
        let _faults = self.faults.lock();
        kernel.unplug(node)
    }

    /// The connections between this node and the members; none while its power is off.
    pub(crate) fn connections(&self, node: u64) -> Result<Vec<(u64, u16, u16)>> {
        let kernel = self.kernel.as_ref().context("dead connections need network namespaces")?;
        let _faults = self.faults.lock();
        kernel.connections(node)
    }

    /// Tells a namespace that is new what is wrong.
    pub(crate) fn renew(&self, node: u64) -> Result<()> {
        let Some(kernel) = &self.kernel else { return Ok(()) };
        // Held over all of it, so that no change can come in between.
        let faults = self.faults.lock();
        kernel.renew(node)?;
        if let Some(proxy) = &self.proxy {
            kernel.listen_for(node, proxy)?;
        }
        kernel.apply(node, &faults)
    }

    /// Effects on traffic since the start.
    pub fn toll(&self) -> NetworkToll {
        let kernel = self.kernel.as_ref().map(NamespaceNetwork::toll).unwrap_or_default();
        let ProxyCounts { held, delayed, answers_lost } =
            self.proxy.as_ref().map(TestNetwork::counts).unwrap_or_default();
        kernel + NetworkToll { cut: held, delayed, answers_lost, ..NetworkToll::default() }
    }

    fn apply(&self, before: &NetworkFaults, faults: &NetworkFaults) -> Result<()> {
        if let Some(proxy) = &self.proxy {
            // Cuts are the kernel's where there is one: it drops packets, which is what a real
            // network does.
            let cut = faults.cut.iter().filter_map(|way| match *way {
                (LinkParty::Node(from), LinkParty::Node(to)) if self.kernel.is_none() => {
                    Some(((from, to), BlockedTraffic::Hold))
                }
                _ => None,
            });
            proxy.replace_faults(cut.collect(), faults.treatment.clone());
        }
        let Some(kernel) = &self.kernel else { return Ok(()) };
        for node in kernel.nodes() {
            if concerns(before, node) != concerns(faults, node) {
                kernel.apply(node, faults)?;
            }
        }
        Ok(())
    }
}

/// The part of the faults that one node's namespace carries out.
fn concerns(faults: &NetworkFaults, node: u64) -> NetworkFaults {
    let here = |way: &LinkDirection| {
        way.1 == LinkParty::Node(node) || *way == (LinkParty::Node(node), LinkParty::Clients)
    };
    let mut faults = faults.clone();
    faults.cut.retain(here);
    faults.loss_permille.retain(|way, _| here(way));
    faults.rate_kbit.retain(|slowed, _| *slowed == node);
    faults.dead_connections.retain(|(to, ..)| *to == node);
    faults.treatment.clear();
    faults
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_split_cuts_both_ways_and_nothing_inside() {
        let mut faults = NetworkFaults::default();
        assert!(faults.is_none());
        faults.split(&[1], &[2, 3]);
        assert_eq!(faults.cut.len(), 4);
        assert!(!faults.cut.contains(&(LinkParty::Node(2), LinkParty::Node(3))));
        assert_eq!(concerns(&faults, 1).cut.len(), 2, "each node drops what arrives at it");
    }
}
