//! Names in certificates: a peer speaks only for the node that `_nodes` records for its name.

use std::collections::{BTreeMap, BTreeSet};

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use subtle::ConstantTimeEq;

use crate::options::Options;

/// Certificate names known to this node. Without TLS there are none, and nothing is refused.
#[derive(Debug, Default)]
pub(crate) struct CertificateNames {
    recorded: ArcSwap<RecordedNames>,
    /// Names of nodes that have none recorded, as they were seen first.
    seen: Mutex<BTreeMap<u64, String>>,
    /// `None`: the CA serves this cluster only, and its certificates suffice.
    shared_ca: Option<SharedCa>,
}

/// What new nodes need where the CA signs for others, too.
#[derive(Debug)]
struct SharedCa {
    /// Names in their certificates.
    names: BTreeSet<String>,
    join_token: String,
}

/// Names recorded in `_nodes`.
#[derive(Debug, Default)]
pub(super) struct RecordedNames {
    /// By node: members, and nodes that are to be.
    pub(super) names: BTreeMap<u64, String>,
    /// Nodes that are no members any more.
    pub(super) removed: BTreeSet<u64>,
}

impl CertificateNames {
    /// Names of a cluster whose CA may sign for others, too.
    pub(crate) fn of(options: &Options, is_ca_shared: bool) -> Self {
        let shared_ca = is_ca_shared.then(|| SharedCa {
            names: options.peer_names.iter().map(|name| name.to_lowercase()).collect(),
            join_token: options.join_token.clone(),
        });
        Self { shared_ca, ..Self::default() }
    }

    /// Whether a node that is no member yet may join with this certificate and token.
    ///
    /// # Errors
    /// Says what is missing.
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
        let is_right: bool = shared.join_token.as_bytes().ct_eq(token.as_bytes()).into();
        match is_right {
            true => Ok(()),
            false => {
                Err("the join token does not match the cluster's: use the same join_token_file as \
                 the members"
                    .to_owned())
            }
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

    /// Whether a peer whose certificate has this name may speak for node `id`, which may be a
    /// member already.
    ///
    /// # Errors
    /// Says why it may not.
    pub(crate) fn check(&self, name: Option<&str>, id: u64, is_member: bool) -> Result<(), String> {
        let Some(name) = name else { return Ok(()) };
        let recorded = self.recorded.load();
        match recorded.names.get(&id) {
            Some(own) if own == name => return Ok(()),
            Some(own) => {
                return Err(format!(
                    "the peer claims to be node {id}, but that node's certificate is issued for \
                     {own}"
                ));
            }
            None if recorded.removed.contains(&id) => {
                return Err(format!("node {id} was removed from the cluster"));
            }
            None => {}
        }
        if let Some((other, _)) = recorded.names.iter().find(|(_, own)| *own == name) {
            return Err(format!(
                "the peer claims to be node {id}, but presented the certificate of node {other}"
            ));
        }
        // A new cluster knows its first members by their addresses only.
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

    /// Names that are to be recorded.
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
        let own = CertificateNames::of(&options, false);
        assert_eq!((own.check_new("web", ""), own.check(Some("web"), 9, false)), (Ok(()), Ok(())));
        let shared = CertificateNames::of(&options, true);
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
