//! Cluster membership and membership changes.
//!
//! Raft's membership is the authoritative list of members. The system collection `_nodes` holds the
//! desired state: one document per node, written when it joins ([`join`]) or is to be removed
//! ([`remove`]). The leader reconciles the two ([`reconcile_members`]) one step at a time
//! ([`plan`]). A step runs only if the membership is unchanged since it was planned, so requests
//! can be retried and a new leader continues where the previous one stopped.
//!
//! A member that has a new address is removed and added again ([`rejoin`]).
//!
//! Node IDs are never reused, because the documents of removed nodes are kept.

pub(crate) mod health;
mod join;
pub(crate) mod leader_fitness;
pub(crate) mod leader_zone;
mod make_voter;
mod names;
pub(crate) mod pause;
mod plan;
pub(crate) mod promotion;
mod reconcile;
mod record;
mod rejoin;
mod remove;
pub(crate) mod reports;
pub(crate) mod settings;
pub(crate) mod survey;
pub(crate) mod topology;
pub(crate) mod vault_keys;

use crate::base::runtime::Random;
pub(crate) use names::CertificateNames;
pub use pause::PauseError;
pub(crate) use reconcile::reconcile_members;
pub use remove::MembershipError;

/// A random cluster ID.
pub(crate) fn generate_cluster_id(random: &Random) -> String {
    let mut id = [0; 16];
    random(&mut id);
    hex::encode(id)
}
