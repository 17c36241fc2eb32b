//! The nodes that a cluster starts with: `db1,db2,db3`, `1=host:port,2=host:port`, or a table in
//! TOML.

use std::collections::BTreeMap;
use std::fmt;
use std::net::Ipv6Addr;
use std::path::Path;
use std::str::FromStr;

use serde::de::{Error, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

use crate::shared::address;
use crate::shared::exit::UserError;
use crate::shared::tls::{CERTIFICATE_FILE, CertificateDetails, WatchedFile, certificates};

/// The port of a node that is named without one.
const PEER_PORT: u16 = 7500;

/// Peer addresses by node id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct InitialPeers(pub(crate) BTreeMap<u64, String>);

impl InitialPeers {
    fn insert(&mut self, id: &str, addr: &str) -> Result<(), String> {
        let id: u64 = id
            .trim()
            .parse()
            .map_err(|_| format!("invalid node ID '{}': expected a positive integer", id.trim()))?;
        match self.0.insert(id, addr.trim().to_owned()) {
            None => Ok(()),
            Some(_) => Err(format!("node {id} is listed twice")),
        }
    }
}

impl FromStr for InitialPeers {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut peers = Self::default();
        let parts: Vec<_> = text.split(',').filter(|part| !part.trim().is_empty()).collect();
        let named = parts.iter().filter(|part| !part.contains('=')).count();
        for (part, place) in parts.iter().zip(1_u64..) {
            match part.split_once('=') {
                Some((id, addr)) if named == 0 => peers.insert(id, addr)?,
                None if named == parts.len() => {
                    peers.insert(&place.to_string(), &with_port(part.trim()))?;
                }
                _ => {
                    return Err(format!(
                        "'{text}' mixes nodes with and without IDs; use db1,db2,db3 or \
                         1=db1:7500,2=db2:7500"
                    ));
                }
            }
        }
        Ok(peers)
    }
}

/// The address of a node that is named by its machine alone, or by `host:port`.
fn with_port(host: &str) -> String {
    match host.parse::<Ipv6Addr>() {
        Ok(ip) => format!("[{ip}]:{PEER_PORT}"),
        Err(_) if host.contains(':') && !host.ends_with(']') => host.to_owned(),
        Err(_) => format!("{host}:{PEER_PORT}"),
    }
}

/// The number of this node in `peers`, by the names in its certificate: so one configuration fits
/// all machines.
pub(crate) fn own_number(peers: &BTreeMap<u64, String>, cert_dir: &Path) -> Result<u64, UserError> {
    let file = cert_dir.join(CERTIFICATE_FILE);
    let remedy = format!(
        "`aerodb cert node` creates a directory for each machine; copy this machine's directory \
         to {}",
        cert_dir.display()
    );
    let chain = WatchedFile::read(file.clone()).and_then(|file| certificates(&file));
    let chain = chain.map_err(|error| match error.has_remedy() {
        true => error,
        false => error.remedy(remedy.clone()),
    })?;
    let own = CertificateDetails::of(&chain[0]).map_err(UserError::usage)?.names;
    let is_own = |addr: &str| {
        let host = address::split(addr).map(|(host, _)| host.to_lowercase());
        host.is_ok_and(|host| own.contains(&host))
    };
    let fitting: Vec<_> = peers.iter().filter(|(_, addr)| is_own(addr)).collect();
    if let [(id, _)] = fitting[..] {
        return Ok(*id);
    }
    let listed = peers.values().map(String::as_str).collect::<Vec<_>>().join(", ");
    let what = match fitting.is_empty() {
        true => "peers does not list this machine",
        false => "peers lists this machine more than once",
    };
    Err(UserError::usage(what)
        .why(format!(
            "peers lists {listed}, and {} is valid for {}",
            file.display(),
            own.join(", ")
        ))
        .remedy(match fitting.is_empty() {
            true => remedy,
            false => "list each machine once; to run several nodes on one machine, set node_id"
                .to_owned(),
        }))
}

impl<'de> Deserialize<'de> for InitialPeers {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct PeersVisitor;
        impl<'de> Visitor<'de> for PeersVisitor {
            type Value = InitialPeers;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(
                    "a string such as db1,db2,db3 or 1=host:port,2=host:port, or a table of \
                     addresses by node ID",
                )
            }

            fn visit_str<E: Error>(self, text: &str) -> Result<InitialPeers, E> {
                text.parse().map_err(E::custom)
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<InitialPeers, A::Error> {
                let mut peers = InitialPeers::default();
                while let Some((id, addr)) = map.next_entry::<String, String>()? {
                    peers.insert(&id, &addr).map_err(A::Error::custom)?;
                }
                Ok(peers)
            }
        }
        deserializer.deserialize_any(PeersVisitor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peers_are_parsed_from_a_list() {
        let peers: InitialPeers = "1=127.0.0.1:7501, 2=localhost:7502".parse().unwrap();
        assert_eq!(peers.0[&2], "localhost:7502");
        let machines: InitialPeers = "db1, db2:7600,fd00::3".parse().unwrap();
        let addresses: Vec<_> = machines.0.values().map(String::as_str).collect();
        assert_eq!(addresses, ["db1:7500", "db2:7600", "[fd00::3]:7500"]);
        for (wrong, why) in [
            ("1=a:1,b", "with and without IDs"),
            ("x=a:1", "invalid node ID"),
            ("1=a:1,1=b:1", "twice"),
        ] {
            let error = wrong.parse::<InitialPeers>().unwrap_err();
            assert!(error.contains(why), "{wrong}: {error}");
        }
    }

    #[test]
    fn node_finds_its_number_by_its_certificate() {
        use crate::shared::tls::authority::Authority;
        let folder = tempfile::tempdir().unwrap();
        let ca = Authority::create(folder.path(), 10).unwrap();
        let own = ca.issue(folder.path(), &"DB2=10.0.0.2".parse().unwrap(), 5).unwrap();
        let number = |peers: &str, folder: &Path| {
            let peers: InitialPeers = peers.parse().unwrap();
            own_number(&peers.0, folder).map_err(|error| error.to_string())
        };
        for peers in ["db1,Db2,db3", "10.0.0.1,10.0.0.2,10.0.0.3"] {
            assert_eq!(number(peers, &own), Ok(2), "{peers}");
        }
        for (peers, folder, says) in [
            ("db1,db3", &*own, "copy this machine's"),
            ("db1,db2,db2", &own, "list each machine once"),
            ("db1,db2", folder.path(), "copy this machine's"),
        ] {
            let error = number(peers, folder).unwrap_err();
            assert!(error.contains(says), "{peers}: {error}");
        }
    }
}
