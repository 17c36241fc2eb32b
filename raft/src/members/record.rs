//! Reads and writes the system collection `_nodes`, which holds the desired membership: one
//! document per node, with its role, addresses and certificate name.

use std::collections::BTreeMap;

use aerodb_engine::json::Value;
use aerodb_engine::prepare::{SystemCollection, SystemWrite};
use aerodb_engine::view::{ListQuery, QueryError};
use aerodb_engine::{StateView, json};
use aerodb_proto as proto;
use proto::Command;
use serde::Serialize;

use crate::base::audit::AuditStamp;
use crate::base::types::MemberAddresses;

const NODES: SystemCollection =
    SystemCollection { name: "_nodes", indexes: &[], history_seconds: 0 };
/// The number of documents read per page.
const PAGE_DOCUMENTS: usize = 1_000;

/// The desired role of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum DesiredRole {
    /// It votes, once it has caught up.
    #[default]
    Voter,
    /// It is a read replica.
    Learner,
    /// It is removed from the cluster.
    Removed,
}

/// A node's record in `_nodes`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(super) struct MemberRecord {
    pub(super) wanted: DesiredRole,
    /// The node's client and peer addresses.
    pub(super) http_addr: String,
    pub(super) peer_addr: String,
    /// Identifies the data directory that was assigned the ID, in hex. Empty for founding members.
    pub(super) incarnation: String,
    /// Increases when the node moves. The reconciler replaces a member of an earlier generation.
    #[serde(skip_serializing_if = "is_zero")]
    pub(super) generation: u64,
    /// The name in its certificate; empty without TLS.
    pub(super) certificate: String,
    /// The member that it replaces once it can vote.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) replaces: Option<u64>,
}

fn is_zero(value: &u64) -> bool {
    *value == 0
}

pub(super) type MemberRecords = BTreeMap<u64, MemberRecord>;

/// The replacement of one member by another.
pub(super) struct MemberReplacement {
    pub(super) replaced: u64,
    pub(super) replaced_by: u64,
    /// The wall-clock time in Unix milliseconds.
    pub(super) now_ms: u64,
    pub(super) random: [u8; 16],
}

#[derive(Serialize)]
struct ReplacementDetail {
    replaced_by: u64,
}

impl MemberReplacement {
    fn add_audit_entry(
        &self,
        write: SystemWrite,
    ) -> Result<SystemWrite, aerodb_engine::prepare::Error> {
        let stamp = AuditStamp { now_ms: self.now_ms, random: self.random };
        let detail = ReplacementDetail { replaced_by: self.replaced_by };
        stamp.add_entry(write, "node_replaced", &self.replaced.to_string(), detail)
    }
}

impl MemberRecord {
    /// Creates a record for a member that has none.
    pub(super) fn new(peer: &MemberAddresses, wanted: DesiredRole) -> Self {
        let (http_addr, peer_addr) = (peer.http_addr.clone(), peer.peer_addr.clone());
        Self { wanted, http_addr, peer_addr, generation: peer.generation, ..Self::default() }
    }

    pub(super) fn peer(&self) -> MemberAddresses {
        MemberAddresses {
            http_addr: self.http_addr.clone(),
            peer_addr: self.peer_addr.clone(),
            generation: self.generation,
        }
    }

    fn read(document: &Value) -> Self {
        let text =
            |name: &str| document.get(name).and_then(Value::as_str).unwrap_or_default().to_owned();
        Self {
            wanted: match &*text("wanted") {
                "removed" => DesiredRole::Removed,
                "learner" => DesiredRole::Learner,
                _ => DesiredRole::Voter,
            },
            http_addr: text("http_addr"),
            peer_addr: text("peer_addr"),
            incarnation: text("incarnation"),
            generation: document.get("generation").and_then(Value::as_u64).unwrap_or(0),
            certificate: text("certificate"),
            replaces: document.get("replaces").and_then(Value::as_u64),
        }
    }
}

/// Reads all records of `_nodes`.
pub(super) fn read(view: &StateView) -> Result<MemberRecords, QueryError> {
    let mut records = MemberRecords::new();
    let Some(nodes) = view.system_collection(NODES.name) else { return Ok(records) };
    let mut query = ListQuery::of(PAGE_DOCUMENTS);
    loop {
        let page = view.list(&nodes, &query, &|| false)?;
        for document in page.items.iter().filter_map(|item| json::parse(item, &json::STORED).ok()) {
            if let Some(id) =
                document.get("id").and_then(Value::as_str).and_then(|id| id.parse().ok())
            {
                records.insert(id, MemberRecord::read(&document));
            }
        }
        match page.next_cursor {
            Some(cursor) => query.cursor = Some(cursor),
            None => return Ok(records),
        }
    }
}

/// Whether the document of `node` marks it as removed.
pub(super) fn removed(view: &StateView, node: u64) -> Result<bool, QueryError> {
    let Some(nodes) = view.system_collection(NODES.name) else { return Ok(false) };
    let document = view.get(&nodes, &node.to_string())?;
    let document = document.and_then(|document| json::parse(&document.body, &json::STORED).ok());
    Ok(document
        .is_some_and(|document| MemberRecord::read(&document).wanted == DesiredRole::Removed))
}

/// Builds the command that writes `new`, `changed` and the audit log entry for `replacement`. It is
/// rejected if one of these documents has changed since `read_revision`, or if the previously
/// unused ID in `new` has been taken.
pub(super) fn write(
    read_revision: u64,
    new: Option<(u64, &MemberRecord)>,
    changed: &MemberRecords,
    replacement: Option<&MemberReplacement>,
) -> Result<Command, aerodb_engine::prepare::Error> {
    let mut write = SystemWrite::new().read_at(read_revision);
    if let Some((id, record)) = new {
        write = write.insert(&NODES, &id.to_string(), record)?;
    }
    for (id, record) in changed {
        write = write.put(&NODES, &id.to_string(), record)?;
    }
    if let Some(replacement) = replacement {
        write = replacement.add_audit_entry(write)?;
    }
    Ok(write.command(None))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replacement_has_an_entry_in_the_audit_log() {
        let now_ms = 0x0199_1234_5678;
        let replacement =
            MemberReplacement { replaced: 2, replaced_by: 4, now_ms, random: [0xff; 16] };
        let command = write(7, None, &MemberRecords::new(), Some(&replacement)).unwrap();
        let Some(proto::command::Op::System(write)) = command.op else { panic!("no system write") };
        let operations = write.transaction.unwrap().operations;
        assert_eq!(operations.len(), 1);
        assert_eq!(operations[0].collection, "_audit");
        assert_eq!(operations[0].id, "01991234-5678-7fff-bfff-ffffffffffff");
    }
}
