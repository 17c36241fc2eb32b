//! Changes the members' addresses in a stopped node's data directory, for moves that leave no
//! quorum to commit them.
//!
//! The log is not rewritten, because it must stay identical on all nodes. The new addresses are
//! stored as overrides with the members' next generations, which fences the former processes. The
//! next leader commits them. A node that has moved waits until all voters have the overrides, and
//! votes only for the most up-to-date log, because the directories may be copies of different ages.
//!
//! A member's *generation* rises with each move. Nodes reject (*fence*) a process with an older
//! one.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;

use aerodb_engine::kv::{KvStore, StoreEnv};
use aerodb_engine::{Engine, Limits};
use aerodb_proto::{self as proto, LogLoss};

use crate::base::convert;
use crate::members::survey::{name_nodes, newest_membership};
use crate::storage::log::{self, LOG_SPEC};
use crate::storage::loss_marker;

/// The move of one member.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct AddressChange {
    /// The member's ID.
    pub node: u64,
    /// Its peer address in the membership.
    pub from: String,
    /// Its new peer address.
    pub to: String,
}

/// Stores the members' peer `addresses` in `data_dir`, replacing those of an earlier call. Blocks.
///
/// Directories that disagree about earlier moves derive different generations. An explicit
/// `generation` applies to all listed members instead.
///
/// # Errors
/// If the directory cannot be opened, or the addresses do not match its members.
pub fn readdress(
    env: &Arc<dyn StoreEnv>,
    data_dir: &Path,
    addresses: &BTreeMap<u64, String>,
    generation: Option<u32>,
) -> io::Result<Vec<AddressChange>> {
    let engine = Engine::open(env.clone(), &data_dir.join("state"), Limits::default())?;
    if engine.lacks_members()? {
        return Err(io::Error::other("it was restored or recovered, and can start at any address"));
    }
    let store = env.open(&data_dir.join("log"), &LOG_SPEC)?;
    let members = read_membership(&engine, &*store)?;
    check_addresses(&members, addresses).map_err(io::Error::other)?;
    let mut record = log::read_node_record(&*store)?.unwrap_or_default();
    let id = record.node_id;
    let (Some(own_entry), Some(own_addr)) = (members.nodes.get(&id), addresses.get(&id)) else {
        return Err(io::Error::other(format!("its own node, {id}, is not in the list")));
    };

    let mut changes = Vec::new();
    record.address_overrides.clear();
    for (&node, addr) in addresses {
        let listed = &members.nodes[&node];
        let next_generation = generation.map_or(listed.generation + 1, u64::from);
        if next_generation <= listed.generation {
            let why = format!("--generation must be greater than {}", listed.generation);
            return Err(io::Error::other(why));
        }
        if listed.peer_addr != *addr || generation.is_some() {
            let moved = proto::NodeInfo {
                http_addr: String::new(),
                peer_addr: addr.clone(),
                generation: next_generation,
            };
            record.address_overrides.insert(node, moved);
            changes.push(AddressChange { node, from: listed.peer_addr.clone(), to: addr.clone() });
        }
    }
    record.peer_addr.clone_from(own_addr);
    record.generation = record.address_overrides.get(&id).unwrap_or(own_entry).generation;
    if own_entry.peer_addr != *own_addr {
        // Mark the log as possibly stale, which restricts this node's votes as described above.
        loss_marker::add_loss(&*store, LogLoss::Moved)?;
    }
    log::write_node_record(&*store, &record)?;
    Ok(changes)
}

fn read_membership(engine: &Engine, store: &dyn KvStore) -> io::Result<proto::Membership> {
    let next_index = engine.meta().applied.map_or(0, |id| id.index + 1);
    let of_log = log::last_membership(store, next_index)?;
    let of_log = of_log.as_ref().map(convert::stored_membership_proto);
    newest_membership([Some(engine.membership()?), of_log])
        .and_then(|stored| stored.membership)
        .ok_or_else(|| io::Error::other("its node has not been a member of a cluster yet"))
}

/// Requires a distinct address for every voter, and none for a node that is not a member.
fn check_addresses(
    members: &proto::Membership,
    addresses: &BTreeMap<u64, String>,
) -> Result<(), String> {
    if let Some(unknown) = addresses.keys().find(|id| !members.nodes.contains_key(id)) {
        let known = name_nodes(members.nodes.keys().copied());
        return Err(format!("node {unknown} is not a member; the members are {known}"));
    }
    let mut voters = members.configs.iter().flat_map(|voters| &voters.ids);
    if let Some(missing) = voters.find(|id| !addresses.contains_key(id)) {
        return Err(format!("node {missing} is a voter, but is not in the list"));
    }
    let mut seen = BTreeSet::new();
    match addresses.values().find(|addr| !seen.insert(*addr)) {
        Some(addr) => Err(format!("{addr} is listed twice")),
        None => Ok(()),
    }
}
