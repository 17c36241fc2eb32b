//! The settings that must be the same on all nodes, as fingerprints that the nodes compare.
//!
//! API keys, JWT secrets and the settings of services are replicated, so they cannot differ. The
//! configured service key only founds a cluster. Limits that depend on the machine may differ.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_proto::SharedSetting;

use super::ServerConfig;
use crate::shared::secret::Secret;

/// Returns the fingerprints by setting name. Their encoding must not change between versions.
pub(super) fn fingerprint_settings(config: &ServerConfig) -> BTreeMap<String, SharedSetting> {
    let limits = &config.limits;
    // These affect what the leader does on behalf of the whole cluster.
    let leader_settings = [
        ("join_token", config.join_token.as_ref().map_or("", Secret::expose).to_owned()),
        ("peer_names", encode_set(&config.peer_names)),
        ("private_networks", encode_set(&config.private_networks)),
        ("command_bytes_max", limits.command_bytes_max.to_string()),
        ("document_bytes_max", limits.document_bytes_max.to_string()),
        ("idempotency_bytes_max", limits.idempotency_bytes_max.to_string()),
        ("history_seconds", limits.history_seconds.to_string()),
        ("trigger_history_seconds", limits.trigger_history_seconds.to_string()),
        ("trigger_history_bytes_max", limits.trigger_history_bytes_max.to_string()),
    ];
    let node_settings = [
        ("cors_origins", encode_set(&config.cors_origins)),
        ("trusted_proxies", encode_set(&config.trusted_proxies)),
        ("path_prefix", config.path_prefix.clone()),
        (
            "https_domain",
            config.acme.as_ref().map(|it| encode_set(&it.domains)).unwrap_or_default(),
        ),
        ("leader_zone", config.leader_zone.clone().unwrap_or_default()),
        ("leader_leases", config.leader_leases.to_string()),
        ("heartbeat_ms", config.heartbeat_ms.to_string()),
        ("election_min_ms", config.election_min_ms.to_string()),
        ("election_max_ms", config.election_max_ms.to_string()),
    ];
    let mut settings = BTreeMap::new();
    for (name, value) in leader_settings {
        let setting = SharedSetting { fingerprint: hash_value(&value), affects_leader: true };
        settings.insert(name.to_owned(), setting);
    }
    for (name, value) in node_settings {
        let setting = SharedSetting { fingerprint: hash_value(&value), affects_leader: false };
        settings.insert(name.to_owned(), setting);
    }
    settings
}

/// Encodes a list whose order and letter case do not matter.
fn encode_set(items: &[String]) -> String {
    let sorted: BTreeSet<String> = items.iter().map(|item| item.to_lowercase()).collect();
    Vec::from_iter(sorted).join(",")
}

fn hash_value(value: &str) -> u64 {
    let mut hasher = blake3::Hasher::new_derive_key("AeroDB shared setting v1");
    let mut fingerprint = [0; 8];
    hasher.update(value.as_bytes()).finalize_xof().fill(&mut fingerprint);
    u64::from_le_bytes(fingerprint)
}
