//! Certificate names: a peer may act only as the node that `_nodes` records for its name.

use std::collections::{BTreeMap, BTreeSet};

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use subtle::ConstantTimeEq;

use crate::node::options::Options;

/// Certificate names known to this node. Without TLS there are none, and no peer is rejected.
#[derive(Debug, Default)]
pub(crate) struct CertificateNames {
    recorded: ArcSwap<RecordedNames>,
    /// The first name seen for each node that has no recorded name.
    seen: Mutex<BTreeMap<u64, String>>,
    /// `None` if the CA serves only this cluster, so that any of its certificates is sufficient.
    shared_ca: Option<SharedCa>,
}

/// The requirements for new nodes if the CA also issues certificates outside the cluster.
#[derive(Debug)]
struct SharedCa {
    /// The allowed certificate names.
    names: BTreeSet<String>,
    join_token: String,
}

/// Names recorded in `_nodes`.
#[derive(Debug, Default)]
pub(super) struct RecordedNames {
    /// The names of members and joining nodes, by node ID.
    pub(super) names: BTreeMap<u64, String>,
    /// Removed nodes.
    pub(super) removed: BTreeSet<u64>,
}

impl CertificateNames {
    /// `is_ca_shared` is true if the CA also issues certificates outside the cluster.
    pub(crate) fn new(options: &Options, is_ca_shared: bool) -> Self {
        let shared_ca = is_ca_shared.then(|| SharedCa {
            names: options.peer_names.iter().map(|name| name.to_lowercase()).collect(),
            join_token: options.join_token.clone(),
        });
        Self { shared_ca, ..Self::default() }
    }

    /// Checks whether a new node may join with this certificate name and token.
    ///
    /// # Errors
    /// Describes the unmet requirement.
    pub(super) fn check_new(&self, name: &str, token: &str) -> Result<(), String> {
        let Some(shared) = &self.shared_ca else { return Ok(()) };
        self.check_listed(name)?;
        if shared.join_token.is_empty() {
            return Err(
                "the CA is shared, so a join token is required: set the same join_token_file on \
                 all members and then on the joining node"
                    .to_owned(),
            );
        }
        let is_match: bool = shared.join_token.as_bytes().ct_eq(token.as_bytes()).into();
        if is_match {
            Ok(())
        } else {
            Err("the join token does not match the cluster's: use the same join_token_file as \
                 the members"
                .to_owned())
        }
    }

    fn check_listed(&self, name: &str) -> Result<(), String> {
        match &self.shared_ca {
            Some(shared) if !shared.names.contains(name) => Err(format!(
                "the certificate name {name} is not allowed, and the CA is shared: add {name} to \
                 peer_names on the members"
            )),
            _ => Ok(()),
        }
    }

    /// Checks whether a peer with this certificate name may act as node `id`, which may or may not
    /// be a member yet.
    ///
    /// # Errors
    /// Describes why it may not.
    pub(crate) fn check(&self, name: Option<&str>, id: u64, is_member: bool) -> Result<(), String> {
        let Some(name) = name else { return Ok(()) };
        let recorded = self.recorded.load();
        match recorded.names.get(&id) {
            Some(recorded_name) if recorded_name == name => return Ok(()),
            Some(recorded_name) => {
                return Err(format!(
                    "the peer claims to be node {id}, but that node's certificate is issued for \
                     {recorded_name}"
                ));
            }
            None if recorded.removed.contains(&id) => {
                return Err(format!("node {id} was removed from the cluster"));
            }
            None => {}
        }
        if let Some((other, _)) =
            recorded.names.iter().find(|(_, recorded_name)| *recorded_name == name)
        {
            return Err(format!(
                "the peer claims to be node {id}, but presented the certificate of node {other}"
            ));
        }
        // Members skip the allowlist, because founding members are configured by network address
        // only.
        if !is_member {
            self.check_listed(name)?;
        }
        self.seen.lock().entry(id).or_insert_with(|| name.to_owned());
        Ok(())
    }

    pub(super) fn set(&self, recorded: RecordedNames) {
        self.seen.lock().retain(|id, _| !recorded.names.contains_key(id));
        self.recorded.store(recorded.into());
    }

    /// Names that have been seen but not yet recorded.
    pub(super) fn unrecorded_names(&self) -> BTreeMap<u64, String> {
        self.seen.lock().clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shared_ca_admits_listed_names_with_the_token() {
        let options = Options {
            peer_names: vec!["DB3.example".into()],
            join_token: "t0".into(),
            ..Options::new(1, "")
        };
        let own = CertificateNames::new(&options, false);
        assert_eq!((own.check_new("web", ""), own.check(Some("web"), 9, false)), (Ok(()), Ok(())));
        let shared = CertificateNames::new(&options, true);
        assert_eq!(shared.check(Some("db1"), 1, true), Ok(()), "the first members");
        let recorded = [(1, "db1".to_owned())].into();
        shared.set(RecordedNames { names: recorded, removed: [].into() });
        assert_eq!(shared.check(Some("db1"), 1, true), Ok(()), "present members stay");
        assert_eq!(shared.check(Some("db3.example"), 3, false), Ok(()));
        assert_eq!(shared.check_new("db3.example", "t0"), Ok(()));
        for (wrong, why) in [
            (shared.check(Some("web"), 9, false), "add web to peer_names"),
            (shared.check_new("web", "t0"), "add web to peer_names"),
            (shared.check_new("db3.example", ""), "join token"),
            (shared.check_new("db3.example", "t1"), "join token"),
        ] {
            assert!(wrong.as_ref().is_err_and(|said| said.contains(why)), "{wrong:?}");
        }
    }

    #[test]
    fn certificate_names_bind_a_peer_to_its_own_node() {
        let names = CertificateNames::default();
        assert_eq!(names.check(None, 1, true), Ok(()), "without TLS");
        assert_eq!(names.check(Some("db1"), 1, true), Ok(()), "nothing is recorded yet");
        assert_eq!(names.unrecorded_names(), [(1, "db1".to_owned())].into());
        let recorded = [(1, "db1".to_owned()), (2, "db2".to_owned())].into();
        names.set(RecordedNames { names: recorded, removed: [3].into() });
        assert!(names.unrecorded_names().is_empty());
        assert_eq!(names.check(Some("db2"), 2, true), Ok(()));
        for (name, id, why) in [
            (
                "db2",
                1,
                "the peer claims to be node 1, but that node's certificate is issued for db1",
            ),
            ("db2", 4, "the peer claims to be node 4, but presented the certificate of node 2"),
            ("db3", 3, "node 3 was removed from the cluster"),
        ] {
            assert_eq!(names.check(Some(name), id, true), Err(why.to_owned()));
        }
    }
}
