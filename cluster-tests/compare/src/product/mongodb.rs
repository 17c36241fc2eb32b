//! A three-member MongoDB replica set. A write is acknowledged once a majority has journaled it.

use std::path::Path;

use aerodb_load::{LoadRequest, LoadSession, LoadTarget, RequestFailure, id};
use aerodb_migration::mongodb::BsonValue;
use anyhow::{Context, Result, anyhow, bail, ensure};
use cluster_tests::{PortLease, wait_until};
use serde::Deserialize;
use tempfile::TempDir;

use super::mongodb_wire::{BsonBuilder, MongoConnection, find_field};
use super::workload::{
    ReadGuarantee, StoredDocument, TableOperation, TableWorkload, require_match,
};
use super::{ProductProcess, READY_WITHIN};
use crate::conda;

const MEMBERS: usize = 3;
const REPLICA_SET: &str = "bench";
const DATABASE: &str = "bench";
/// Documents per command when a collection is loaded.
const LOAD_BATCH_DOCUMENTS: usize = 1_000;

pub(crate) struct MongoReplicaSet {
    pub(crate) version: String,
    members: Vec<ProductProcess>,
    /// The first member is the only one that can become primary.
    ports: Vec<PortLease>,
    _directory: TempDir,
}

impl MongoReplicaSet {
    pub(crate) async fn start(cache_gib: u64) -> Result<Self> {
        let program = conda::MONGODB.find_or_install()?;
        let directory = tempfile::Builder::new().prefix("aerodb-compare-mongodb-").tempdir()?;
        let ports: Vec<PortLease> =
            (0..MEMBERS).map(|_| PortLease::take()).collect::<Result<_>>()?;
        let mut members = Vec::new();
        for port in &ports {
            let member = start_member(&program, directory.path(), port.port(), cache_gib)?;
            wait_until(READY_WITHIN, "MongoDB to accept connections", || say_hello(port))
                .await
                .with_context(|| member.read_log_tail())?;
            members.push(member);
        }
        initiate_replica_set(&ports).await?;
        let command = BsonBuilder::new().with_integer("buildInfo", 1);
        let build = run_command(&ports[0], "admin", command).await?;
        let Some(BsonValue::Text(version)) = find_field(&build, &["version"]) else {
            bail!("MongoDB did not report its version");
        };
        Ok(Self { version: version.into_owned(), members, ports, _directory: directory })
    }

    pub(crate) fn pids(&self) -> Vec<u32> {
        self.members.iter().filter_map(ProductProcess::pid).collect()
    }

    /// Inserts the documents into the collection `table`.
    pub(crate) async fn load_table(&self, table: &str, documents: &[StoredDocument]) -> Result<()> {
        for batch in documents.chunks(LOAD_BATCH_DOCUMENTS) {
            let encoded: Vec<BsonBuilder> = batch
                .iter()
                .map(|document| encode_document(&document.id, document.json.as_bytes()))
                .collect::<serde_json::Result<_>>()?;
            run_command(&self.ports[0], DATABASE, build_insert(table, encoded)).await?;
        }
        Ok(())
    }

    /// Creates an ascending index on one field, and the collection if it does not exist.
    pub(crate) async fn create_index(&self, table: &str, field: &str) -> Result<()> {
        let key = BsonBuilder::new().with_integer(field, 1);
        let index = BsonBuilder::new().with_document("key", key).with_string("name", field);
        let command =
            BsonBuilder::new().with_string("createIndexes", table).with_array("indexes", [index]);
        run_command(&self.ports[0], DATABASE, require_majority(command)).await?;
        Ok(())
    }

    pub(crate) fn target(&self, workload: TableWorkload) -> MongoTable {
        MongoTable { primary: self.ports[0].addr(), workload }
    }
}

fn start_member(
    program: &Path,
    directory: &Path,
    port: u16,
    cache_gib: u64,
) -> Result<ProductProcess> {
    let data = directory.join(port.to_string());
    std::fs::create_dir(&data)?;
    let args = vec![
        format!("--dbpath={}", data.display()),
        format!("--port={port}"),
        format!("--replSet={REPLICA_SET}"),
        format!("--wiredTigerCacheSizeGB={cache_gib}"),
        "--bind_ip=127.0.0.1".to_owned(),
        "--nounixsocket".to_owned(),
        "--quiet".to_owned(),
    ];
    ProductProcess::start(program, args, &data.with_extension("log"))
}

/// Forms the replica set and waits until every member has its role.
async fn initiate_replica_set(ports: &[PortLease]) -> Result<()> {
    let members = (0_i32..).zip(ports).map(|(number, port)| {
        BsonBuilder::new()
            .with_integer("_id", number)
            .with_string("host", &port.addr())
            .with_integer("priority", i32::from(number == 0))
    });
    let config = BsonBuilder::new().with_string("_id", REPLICA_SET).with_array("members", members);
    let command = BsonBuilder::new().with_document("replSetInitiate", config);
    run_command(&ports[0], "admin", command).await?;
    for (number, port) in ports.iter().enumerate() {
        let role = if number == 0 { "isWritablePrimary" } else { "secondary" };
        wait_until(READY_WITHIN, "MongoDB to elect a primary", || async {
            let hello = say_hello(port).await?;
            let has_role = find_field(&hello, &[role]) == Some(BsonValue::Bool(true));
            ensure!(has_role, "{role} is false on member {number}");
            Ok(())
        })
        .await?;
    }
    Ok(())
}

async fn say_hello(port: &PortLease) -> Result<Vec<u8>> {
    run_command(port, "admin", BsonBuilder::new().with_integer("hello", 1)).await
}

/// Runs one command on a new connection.
async fn run_command(port: &PortLease, database: &str, command: BsonBuilder) -> Result<Vec<u8>> {
    let mut connection = MongoConnection::new(port.addr());
    let reply = connection.run_command(database, command).await;
    reply.map_err(|failure| anyhow!("a MongoDB command failed: {}", failure.code()))
}

/// The fields of the load generator's documents.
#[derive(Deserialize)]
struct GeneratedFields<'a> {
    n: i32,
    text: &'a str,
}

fn encode_document(id: &str, json: &[u8]) -> serde_json::Result<BsonBuilder> {
    let GeneratedFields { n, text } = serde_json::from_slice(json)?;
    Ok(match_id(id).with_integer("n", n).with_string("text", text))
}

fn match_id(id: &str) -> BsonBuilder {
    BsonBuilder::new().with_string("_id", id)
}

fn require_majority(command: BsonBuilder) -> BsonBuilder {
    let concern = BsonBuilder::new().with_string("w", "majority").with_boolean("j", true);
    command.with_document("writeConcern", concern)
}

fn build_insert(table: &str, documents: Vec<BsonBuilder>) -> BsonBuilder {
    require_majority(
        BsonBuilder::new().with_string("insert", table).with_array("documents", documents),
    )
}

fn build_update(table: &str, id: &str, change: BsonBuilder) -> BsonBuilder {
    let update = BsonBuilder::new().with_document("q", match_id(id)).with_document("u", change);
    require_majority(
        BsonBuilder::new().with_string("update", table).with_array("updates", [update]),
    )
}

fn build_find(workload: &TableWorkload, filter: BsonBuilder, limit: u32) -> BsonBuilder {
    let is_linearizable = workload.guarantee == ReadGuarantee::Linearizable;
    let level = if is_linearizable { "linearizable" } else { "majority" };
    BsonBuilder::new()
        .with_string("find", &workload.table)
        .with_document("filter", filter)
        .with_integer("limit", limit.cast_signed())
        .with_boolean("singleBatch", true)
        .with_document("readConcern", BsonBuilder::new().with_string("level", level))
}

fn build_command(
    workload: &TableWorkload,
    operation: &TableOperation<'_>,
) -> serde_json::Result<BsonBuilder> {
    let table = workload.table.as_str();
    Ok(match operation {
        TableOperation::Get { id } => build_find(workload, match_id(id), 1),
        TableOperation::Scan { first, length } => {
            let range = BsonBuilder::new().with_string("$gte", &id(*first));
            build_find(workload, BsonBuilder::new().with_document("_id", range), *length)
                .with_document("sort", BsonBuilder::new().with_integer("_id", 1))
        }
        TableOperation::Replace { id, json } => build_update(table, id, encode_document(id, json)?),
        TableOperation::Insert { id, json } => {
            build_insert(table, vec![encode_document(id, json)?])
        }
        TableOperation::Increment { id } => {
            let step = BsonBuilder::new().with_integer("n", 1);
            build_update(table, id, BsonBuilder::new().with_document("$inc", step))
        }
    })
}

/// A collection, accessed on the primary.
pub(crate) struct MongoTable {
    primary: String,
    workload: TableWorkload,
}

impl LoadTarget for MongoTable {
    type Session = MongoSession;

    fn session(&self, _worker: u32) -> Result<MongoSession, String> {
        let connection = MongoConnection::new(self.primary.clone());
        Ok(MongoSession { connection, workload: self.workload.clone() })
    }
}

pub(crate) struct MongoSession {
    connection: MongoConnection,
    workload: TableWorkload,
}

impl LoadSession for MongoSession {
    async fn open(&mut self) {
        // A failure is reported by the first request.
        let _ = self.connection.connect().await;
    }

    async fn perform(&mut self, request: &LoadRequest) -> Result<(), RequestFailure> {
        let operation = self.workload.choose_operation(request);
        let command = build_command(&self.workload, &operation)
            .map_err(|error| RequestFailure::Refused(error.to_string()))?;
        let reply = self.connection.run_command(DATABASE, command).await?;
        let has_matched = if matches!(request, LoadRequest::Read { .. }) {
            find_field(&reply, &["cursor", "firstBatch", "0"]).is_some()
        } else {
            find_field(&reply, &["n"]) == Some(BsonValue::Int32(1))
        };
        require_match(has_matched)
    }

    fn switch_node(&mut self) {
        self.connection.disconnect();
    }
}
