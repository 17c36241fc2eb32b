//! Compares the voters' Vault keys by their fingerprints, so that a secret is stored only if it
//! stays readable after a failover. The keys themselves never leave their nodes.

use aerodb_engine::{Engine, VaultKey};

use crate::node::RaftNode;

/// Returns the fingerprint of this node's Vault key, or an empty string if it has none.
pub(crate) fn compute_fingerprint(engine: &Engine) -> String {
    engine.limits().vault_key.as_ref().map(VaultKey::fingerprint).unwrap_or_default()
}

/// Tells the engine which voters last reported another key or none. Voters that have never reported
/// count too, unless a majority has the key.
pub(crate) fn compare_vault_keys(node: &RaftNode) {
    let own = compute_fingerprint(&node.storage.engine);
    if own.is_empty() {
        return;
    }
    let (voters, mut lacking, mut silent) = (node.network.peers.voters(), Vec::new(), Vec::new());
    for &id in voters.iter().filter(|id| **id != node.options.node_id) {
        match node.upkeep.member_report(id) {
            Some(report) if report.status.vault_key_fingerprint == own => {}
            Some(_) => lacking.push(id),
            None => silent.push(id),
        }
    }
    if silent.len() * 2 >= voters.len() {
        lacking.append(&mut silent);
    }
    node.storage.engine.set_voters_without_vault_key(lacking);
}
