//! A client for etcd's gRPC key-value service. The messages declare only the fields that it uses.

use aerodb_load::{LoadRequest, LoadSession, LoadTarget, RequestFailure, id};
use anyhow::{Result, anyhow};
use prost::Message;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};
use tonic_prost::ProstCodec;

use super::workload::{
    ReadGuarantee, StoredDocument, TableOperation, TableWorkload, require_match,
};

/// etcd's default limit on the operations in a transaction.
const TRANSACTION_OPERATIONS_MAX: usize = 128;

#[derive(Clone, PartialEq, Message)]
struct RangeRequest {
    #[prost(string, tag = "1")]
    key: String,
    /// Exclusive. Empty to read a single key.
    #[prost(string, tag = "2")]
    range_end: String,
    #[prost(bool, tag = "7")]
    serializable: bool,
}

#[derive(Clone, PartialEq, Message)]
struct RangeResponse {
    /// The key-value pairs, left encoded.
    #[prost(bytes = "vec", repeated, tag = "2")]
    pairs: Vec<Vec<u8>>,
}

#[derive(Clone, PartialEq, Message)]
struct PutRequest {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct TransactionOperation {
    #[prost(message, optional, tag = "2")]
    put: Option<PutRequest>,
}

/// A transaction without conditions.
#[derive(Clone, PartialEq, Message)]
struct TransactionRequest {
    #[prost(message, repeated, tag = "2")]
    operations: Vec<TransactionOperation>,
}

/// A connection to one node, which is opened by the first call.
struct EtcdConnection {
    url: String,
    channel: Option<Channel>,
}

impl EtcdConnection {
    async fn connect(&mut self) -> Result<Channel, RequestFailure> {
        if self.channel.is_none() {
            let endpoint =
                Endpoint::from_shared(self.url.clone()).map_err(|_| RequestFailure::CONNECT)?;
            self.channel = Some(endpoint.connect().await.map_err(|_| RequestFailure::CONNECT)?);
        }
        self.channel.clone().ok_or(RequestFailure::CONNECT)
    }

    async fn call<Q, R>(&mut self, method: &'static str, request: Q) -> Result<R, RequestFailure>
    where
        Q: Message + Send + Sync + 'static,
        R: Message + Default + Send + Sync + 'static,
    {
        let mut client = Grpc::new(self.connect().await?);
        client.ready().await.map_err(|_| RequestFailure::LOST)?;
        let (request, path) = (tonic::Request::new(request), PathAndQuery::from_static(method));
        match client.unary(request, path, ProstCodec::<Q, R>::new()).await {
            Ok(response) => Ok(response.into_inner()),
            Err(status) => Err(RequestFailure::Refused(status.message().to_owned())),
        }
    }
}

fn build_key(table: &str, id: &str) -> String {
    format!("{table}/{id}")
}

/// Stores documents under the key prefix of `table`, through the node at `url`.
pub(super) async fn load_documents(
    url: &str,
    table: &str,
    documents: &[StoredDocument],
) -> Result<()> {
    let mut connection = EtcdConnection { url: url.to_owned(), channel: None };
    for batch in documents.chunks(TRANSACTION_OPERATIONS_MAX) {
        let operations = batch.iter().map(|document| {
            let (key, value) = (build_key(table, &document.id), document.json.clone().into_bytes());
            TransactionOperation { put: Some(PutRequest { key, value }) }
        });
        let request = TransactionRequest { operations: operations.collect() };
        let stored = connection.call::<_, ()>("/etcdserverpb.KV/Txn", request).await;
        stored.map_err(|failure| anyhow!("cannot load {table} into etcd: {}", failure.code()))?;
    }
    Ok(())
}

/// The keys with a table's prefix.
pub(crate) struct EtcdTable {
    /// The nodes that connections are spread over.
    pub(super) urls: Vec<String>,
    pub(super) workload: TableWorkload,
}

impl LoadTarget for EtcdTable {
    type Session = EtcdSession;

    fn session(&self, worker: u32) -> Result<EtcdSession, String> {
        let url = self.urls[worker as usize % self.urls.len()].clone();
        let connection = EtcdConnection { url, channel: None };
        Ok(EtcdSession { connection, workload: self.workload.clone() })
    }
}

pub(crate) struct EtcdSession {
    connection: EtcdConnection,
    workload: TableWorkload,
}

impl EtcdSession {
    async fn read_range(&mut self, key: String, range_end: String) -> Result<(), RequestFailure> {
        let serializable = self.workload.guarantee == ReadGuarantee::Local;
        let request = RangeRequest { key, range_end, serializable };
        let response: RangeResponse =
            self.connection.call("/etcdserverpb.KV/Range", request).await?;
        require_match(!response.pairs.is_empty())
    }
}

impl LoadSession for EtcdSession {
    async fn open(&mut self) {
        // A failure is reported by the first request.
        let _ = self.connection.connect().await;
    }

    async fn perform(&mut self, request: &LoadRequest) -> Result<(), RequestFailure> {
        match self.workload.choose_operation(request) {
            TableOperation::Get { id } => {
                let key = build_key(&self.workload.table, &id);
                self.read_range(key, String::new()).await
            }
            // With an open range and a limit, etcd would count all remaining keys.
            TableOperation::Scan { first, length } => {
                let key = build_key(&self.workload.table, &id(first));
                let end = build_key(&self.workload.table, &id(first + u64::from(length)));
                self.read_range(key, end).await
            }
            TableOperation::Replace { id, json } | TableOperation::Insert { id, json } => {
                let key = build_key(&self.workload.table, &id);
                let request = PutRequest { key, value: json.to_vec() };
                self.connection.call::<_, ()>("/etcdserverpb.KV/Put", request).await
            }
            TableOperation::Increment { .. } => {
                Err(RequestFailure::Refused("etcd has no increment operation".to_owned()))
            }
        }
    }

    fn switch_node(&mut self) {
        self.connection.channel = None;
    }
}
