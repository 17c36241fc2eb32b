//! Sends the documents of a backup to a running cluster, in batches.

use std::collections::BTreeMap;

use aerodb_engine::StateView;
use serde_json::json;

use super::reference_order::{DocumentKey, OrderedDocument, ReferenceOrder, RestoredCollection};
use crate::shared::client::{ApiRequest, ClusterClient};
use crate::shared::exit::UserError;
use crate::shared::units;

const ROUTE: &str = "/admin/backups/documents";
const BATCH_DOCUMENTS_MAX: usize = 500;
/// A batch is sent once its documents reach this size.
const BATCH_BYTES: usize = 2 << 20;
/// The restore stops when more rejected documents than this wait for a retry.
const REJECTED_DOCUMENTS_MAX: usize = 10_000;
/// The number of rejected documents that an error lists.
const LISTED_DOCUMENTS_MAX: usize = 10;
/// Errors that may not apply to a part of the batch, or after other documents are restored.
const PARTIAL_ERROR_CODES: [&str; 8] = [
    "body_too_large",
    "document_too_large",
    "index_entry_too_large",
    "query_too_expensive",
    "reference_violation",
    "schema_violation",
    "too_large",
    "unique_violation",
];

/// Fails if the caller cannot restore documents. Writes nothing.
pub(super) async fn check_permission(client: &ClusterClient) -> anyhow::Result<()> {
    let request = ApiRequest::read_with_body(ROUTE).json(&json!({ "documents": [] }))?;
    client.send(&request).await?;
    Ok(())
}

/// Restores the documents of some collections.
pub(super) struct DocumentSender<'a> {
    client: &'a ClusterClient,
    collections: &'a [RestoredCollection],
    batch: Vec<OrderedDocument>,
    batch_bytes: usize,
    /// Rejected documents that wait for a retry, each with the reason.
    rejected: Vec<(OrderedDocument, String)>,
    /// Documents that could not be restored, each with the reason.
    failures: BTreeMap<DocumentKey, String>,
}

impl<'a> DocumentSender<'a> {
    pub(super) fn new(client: &'a ClusterClient, collections: &'a [RestoredCollection]) -> Self {
        let (batch, rejected, failures) = (Vec::new(), Vec::new(), BTreeMap::new());
        Self { client, collections, batch, batch_bytes: 0, rejected, failures }
    }

    /// Sends all documents, and returns their number in each collection. Call
    /// [`Self::check_complete`] afterwards.
    pub(super) async fn send_all(&mut self, view: &StateView) -> anyhow::Result<Vec<u64>> {
        let mut order = ReferenceOrder::new(view, self.collections);
        let (mut counts, mut in_cycles) = (vec![0_u64; self.collections.len()], Vec::new());
        while let Some(document) = order.read_next()? {
            counts[document.key.collection] += 1;
            if !document.pending.is_empty() {
                in_cycles.push(document.key.clone());
            }
            self.push(document).await?;
        }
        self.retry_rejected().await?;
        // These may have been written without some references. The cluster skips those that were
        // written in full.
        for key in in_cycles {
            self.failures.remove(&key);
            let document = order.read_document(key)?;
            self.push(document).await?;
        }
        self.retry_rejected().await?;
        Ok(counts)
    }

    /// Fails if any document could not be restored.
    pub(super) fn check_complete(&self) -> Result<(), UserError> {
        if self.failures.is_empty() {
            return Ok(());
        }
        let count = units::plural(self.failures.len() as u64, "document");
        Err(self.describe_failures(format!("cannot restore {count}; all others were restored")))
    }

    async fn push(&mut self, document: OrderedDocument) -> anyhow::Result<()> {
        self.batch_bytes += document.body.len();
        self.batch.push(document);
        if self.batch.len() >= BATCH_DOCUMENTS_MAX || self.batch_bytes >= BATCH_BYTES {
            self.flush().await?;
        }
        Ok(())
    }

    /// Sends the batch. If it is rejected, bisects it to find the documents that are at fault.
    async fn flush(&mut self) -> anyhow::Result<()> {
        self.batch_bytes = 0;
        let mut parts = vec![std::mem::take(&mut self.batch)];
        while let Some(mut part) = parts.pop().filter(|part| !part.is_empty()) {
            let request = ApiRequest::read_with_body(ROUTE).raw_json(self.encode(&part)?);
            let Err(error) = self.client.send(&request).await else { continue };
            let problem = error
                .problem()
                .filter(|problem| PARTIAL_ERROR_CODES.contains(&problem.code().as_str()));
            let Some(reason) = problem.map(|problem| problem.reason()) else {
                return Err(error.into());
            };
            if part.len() > 1 {
                let second_half = part.split_off(part.len() / 2);
                parts.extend([second_half, part]);
            } else {
                self.rejected.extend(part.pop().map(|document| (document, reason)));
            }
        }
        if self.rejected.len() > REJECTED_DOCUMENTS_MAX {
            self.give_up_rejected();
            let what = format!(
                "the restore is incomplete: it stopped after {REJECTED_DOCUMENTS_MAX} rejected \
                 documents"
            );
            return Err(self.describe_failures(what).into());
        }
        Ok(())
    }

    /// Resends rejected documents for as long as some of them succeed. A unique value may have been
    /// held by a document that has been restored since.
    async fn retry_rejected(&mut self) -> anyhow::Result<()> {
        self.flush().await?;
        while !self.rejected.is_empty() {
            let rejected = std::mem::take(&mut self.rejected);
            let count = rejected.len();
            for (document, _) in rejected {
                self.push(document).await?;
            }
            self.flush().await?;
            if self.rejected.len() == count {
                self.give_up_rejected();
            }
        }
        Ok(())
    }

    fn give_up_rejected(&mut self) {
        let rejected = std::mem::take(&mut self.rejected);
        self.failures.extend(rejected.into_iter().map(|(document, why)| (document.key, why)));
    }

    fn describe_failures(&self, what: String) -> UserError {
        let describe = |(key, reason): (&DocumentKey, &String)| {
            format!("{}/{}: {reason}", self.collections[key.collection].name, key.id)
        };
        let listed: Vec<_> =
            self.failures.iter().take(LISTED_DOCUMENTS_MAX).map(describe).collect();
        UserError::failed(what).why(listed.join("\n       ")).remedy(
            "resolve the conflicts, or add --collection for the collections that these documents \
             reference, and run the command again; until then, documents in a reference cycle may \
             lack references",
        )
    }

    /// Builds the request body. The stored JSON is copied, so that numbers stay as they are.
    fn encode(&self, documents: &[OrderedDocument]) -> serde_json::Result<Vec<u8>> {
        let name = |key: &DocumentKey| self.collections[key.collection].name.clone();
        let mut body = b"{\"documents\":[".to_vec();
        for (index, document) in documents.iter().enumerate() {
            if index > 0 {
                body.push(b',');
            }
            let pending = document.pending.iter();
            let pending: Vec<_> =
                pending.map(|key| json!({ "collection": name(key), "id": key.id })).collect();
            body.extend_from_slice(b"{\"collection\":");
            serde_json::to_writer(&mut body, &name(&document.key))?;
            body.extend_from_slice(b",\"pending\":");
            serde_json::to_writer(&mut body, &pending)?;
            body.extend_from_slice(b",\"document\":");
            body.extend_from_slice(&document.body);
            body.push(b'}');
        }
        body.extend_from_slice(b"]}");
        Ok(body)
    }
}
