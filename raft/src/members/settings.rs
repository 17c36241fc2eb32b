//! Finds the members whose settings differ from those that the cluster needs.
//!
//! Nodes exchange only fingerprints. A value is right if a majority of the voters has it, or no
//! voter reports another. The Vault key is the exception once there are secrets: the right key is
//! the one that decrypts them, however few nodes have it.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;

use aerodb_engine::sql::VAULT_SECRETS;
use aerodb_proto as proto;
use parking_lot::Mutex;

use super::leader_fitness::{LeaderFitness, defer_elections};
use crate::base::runtime::spawn::run_blocking;
use crate::node::RaftNode;

/// The name under which the Vault key is reported.
const VAULT_KEY: &str = "vault_key";

/// The results of this node's periodic check of its own settings.
#[derive(Default)]
pub(crate) struct SettingsMonitor {
    vault_check: Mutex<VaultKeyCheck>,
    /// The mismatches that were logged last.
    logged: Mutex<Vec<String>>,
    /// Whether this node leaves elections to a fitter voter.
    pub(super) defers_elections: AtomicBool,
}

/// The last test of the Vault key.
#[derive(Default)]
struct VaultKeyCheck {
    revision: u64,
    decrypts_secrets: Option<bool>,
}

impl SettingsMonitor {
    /// Whether this node's key decrypts the stored secrets, or `None` if it knows of none.
    pub(crate) fn decrypts_secrets(&self) -> Option<bool> {
        self.vault_check.lock().decrypts_secrets
    }
}

/// What one member has reported.
#[derive(Clone, Default)]
struct MemberSettings {
    shared: BTreeMap<String, proto::SharedSetting>,
    /// Empty if it has no key.
    vault_fingerprint: String,
    decrypts_secrets: Option<bool>,
}

/// The last reported settings of all members.
pub(crate) struct SettingsComparison {
    members: BTreeMap<u64, MemberSettings>,
    voters: Vec<u64>,
}

impl SettingsComparison {
    /// The names of the settings that are wrong on member `id`.
    pub(crate) fn list_mismatches(&self, id: u64) -> Vec<String> {
        let Some(member) = self.members.get(&id) else { return Vec::new() };
        let mut names: Vec<String> =
            member.shared.keys().filter(|name| self.is_mismatched(member, name)).cloned().collect();
        let has_right_key = self.can_decrypt(member).unwrap_or_else(|| {
            self.is_agreed(|voter| Some(voter.vault_fingerprint == member.vault_fingerprint))
        });
        if !has_right_key {
            names.push(VAULT_KEY.to_owned());
        }
        names
    }

    /// How well the settings of member `id` suit a leader.
    pub(super) fn rate_fitness(&self, id: u64) -> LeaderFitness {
        let Some(member) = self.members.get(&id) else { return LeaderFitness::Fit };
        let mut leader_settings =
            member.shared.iter().filter(|(_, setting)| setting.affects_leader);
        if self.can_decrypt(member) == Some(false) {
            LeaderFitness::CannotDecrypt
        } else if leader_settings.any(|(name, _)| self.is_mismatched(member, name)) {
            LeaderFitness::Mismatched
        } else {
            LeaderFitness::Fit
        }
    }

    /// Whether the Vault key of `member` decrypts the secrets, or `None` if that is unknown. A
    /// member that has not tested its key yet is compared with the members that have.
    fn can_decrypt(&self, member: &MemberSettings) -> Option<bool> {
        let infer_from = |other: &MemberSettings| {
            let is_same_key = other.vault_fingerprint == member.vault_fingerprint;
            // If the other key works, only that key is right. If it fails, the same key fails too,
            // and nothing follows for a different one.
            if other.decrypts_secrets? { Some(is_same_key) } else { is_same_key.then_some(false) }
        };
        member.decrypts_secrets.or_else(|| self.members.values().find_map(infer_from))
    }

    fn is_mismatched(&self, member: &MemberSettings, name: &str) -> bool {
        !self.is_agreed(|voter| {
            Some(voter.shared.get(name)?.fingerprint == member.shared.get(name)?.fingerprint)
        })
    }

    /// Whether a majority of the voters has a value, or no voter reports another. `has_value`
    /// returns `None` for a voter that does not report the setting.
    fn is_agreed(&self, has_value: impl Fn(&MemberSettings) -> Option<bool>) -> bool {
        let reports = self.voters.iter().filter_map(|id| has_value(self.members.get(id)?));
        let agreeing = reports.clone().filter(|is_same| *is_same).count();
        agreeing > self.voters.len() / 2 || agreeing == reports.count()
    }
}

impl RaftNode {
    /// Collects this node's settings and those that the other members last reported.
    pub(crate) fn compare_settings(&self) -> SettingsComparison {
        let own = MemberSettings {
            shared: self.options.shared_settings.clone(),
            vault_fingerprint: super::vault_keys::compute_fingerprint(&self.storage.engine),
            decrypts_secrets: self.upkeep.settings.decrypts_secrets(),
        };
        let mut members = BTreeMap::from([(self.options.node_id, own)]);
        for (id, report) in self.upkeep.member_reports.lock().iter() {
            let status = &report.status;
            let settings = MemberSettings {
                shared: status.shared_settings.clone(),
                vault_fingerprint: status.vault_key_fingerprint.clone(),
                decrypts_secrets: status.decrypts_secrets,
            };
            members.insert(*id, settings);
        }
        SettingsComparison { members, voters: self.network.peers.voters() }
    }
}

/// Checks this node's settings, and reports mismatches in the log and as a metric.
pub(crate) async fn monitor_settings(node: &RaftNode) {
    test_vault_key(node).await;
    let comparison = node.compare_settings();
    defer_elections(node, &comparison);
    let mismatches = comparison.list_mismatches(node.options.node_id);
    node.upkeep.metrics.mismatched_settings.set(mismatches.len() as i64);
    let mut logged = node.upkeep.settings.logged.lock();
    if !mismatches.is_empty() && mismatches != *logged {
        tracing::warn!(
            event = "settings_mismatched",
            settings = mismatches.join(", "),
            "settings of this node do not match the cluster's; correct them and restart it"
        );
    }
    *logged = mismatches;
}

async fn test_vault_key(node: &RaftNode) {
    let engine = node.storage.engine.clone();
    let check = &node.upkeep.settings.vault_check;
    let revision = engine.meta().revision;
    if engine.catalog().get(VAULT_SECRETS.name).is_none() || check.lock().revision == revision {
        return;
    }
    // A storage error fences the node, so it needs no handling here.
    let test =
        move || engine.view().ok()?.can_decrypt_secrets(engine.limits().vault_key.as_ref()).ok();
    if let Some(decrypts_secrets) = run_blocking(node.storage.spawner.as_ref(), test).await {
        *check.lock() = VaultKeyCheck { revision, decrypts_secrets };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The members with a mismatch. Nodes 1 to 3 vote.
    fn find_mismatched(members: &[MemberSettings]) -> Vec<u64> {
        let members = (1..).zip(members.iter().cloned()).collect();
        let comparison = SettingsComparison { members, voters: vec![1, 2, 3] };
        (1..=5).filter(|id| !comparison.list_mismatches(*id).is_empty()).collect()
    }

    #[test]
    fn majority_of_the_voters_defines_a_setting() {
        let with_value = |fingerprint| {
            let setting = proto::SharedSetting { fingerprint, affects_leader: true };
            MemberSettings { shared: [("a".to_owned(), setting)].into(), ..Default::default() }
        };
        assert_eq!(find_mismatched(&[7, 7, 8, 8, 8].map(with_value)), [3, 4, 5]);
        assert_eq!(find_mismatched(&[7, 8].map(with_value)), [1, 2]);
        assert!(find_mismatched(&[with_value(7), MemberSettings::default()]).is_empty());
    }

    #[test]
    fn stored_secrets_define_the_vault_key() {
        let key = |name: &str, decrypts_secrets| MemberSettings {
            vault_fingerprint: name.to_owned(),
            decrypts_secrets,
            ..Default::default()
        };
        assert_eq!(
            find_mismatched(&[key("a", Some(true)), key("b", None), key("b", None)]),
            [2, 3]
        );
        assert_eq!(find_mismatched(&[key("", Some(false)), key("", None)]), [1, 2]);
        assert_eq!(find_mismatched(&[key("a", None), key("a", None), key("", None)]), [3]);
    }
}
