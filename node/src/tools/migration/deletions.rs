//! Handles the rows, users, files, tables and buckets that an earlier run has migrated and the
//! source has since deleted. Left in the cluster, they would restore access that the app has
//! revoked.
//!
//! The ledger does not identify sources, so a partial dump or another project looks the same as a
//! deletion. The run therefore fails unless the user chooses to remove or keep these records.

use std::collections::{BTreeSet, HashSet};

use serde_json::{Value, json};

use super::cluster::COLLECTIONS;
use super::files::{BUCKETS, BucketTimes, FILES, format_file_key};
use super::ledger::{EarlierMoves, MoveLedger, digest};
use super::options::DeletedRecords;
use super::result::USER_COUNTS;
use super::taken_ids::scan_ids;
use super::transfer::{MoveInterrupted, ProjectTransfer, USERS};
use super::users::reason_of;
use crate::shared::accounts::USERS as USERS_PATH;
use crate::shared::client::{ApiRequest, ClusterClient, Error, segment};
use crate::shared::keys::random_key;
use crate::shared::units::plural;

/// The name under which the ledger records buckets.
const MOVED_BUCKETS: &str = "_buckets";
/// The page size for listing users and files.
const PAGE_RECORDS_MAX: usize = 1_000;
/// The documents that one transaction deletes, and the records of one ledger entry.
const BATCH_RECORDS_MAX: usize = 500;
/// The records that a message names as examples.
const NAMED_RECORDS_MAX: usize = 5;

pub(super) enum RecordKind {
    Documents {
        collection: String,
        created_revision: u64,
    },
    Users,
    /// The files of these buckets.
    Files(BucketTimes),
}

/// The migrated records of one kind that the current run has not found in the source.
pub(super) struct AbsentRecords {
    pub(super) kind: RecordKind,
    /// The digests of their ledger keys.
    pub(super) digests: HashSet<u64>,
    /// Whether the source has unreadable records, which can be among the absent ones.
    pub(super) has_unreadable: bool,
}

/// An absent record that the cluster still has.
struct StaleRecord {
    /// The digest of its ledger key.
    digest: u64,
    /// The ID of a document or user, or the URL path of a file.
    id: String,
    /// What messages call it.
    name: String,
    /// Why the cluster has refused to delete it.
    refusal: Option<String>,
}

impl RecordKind {
    fn label(&self) -> &str {
        match self {
            Self::Documents { collection, .. } => collection,
            Self::Users => USER_COUNTS,
            Self::Files(_) => "(files)",
        }
    }

    fn open_ledger(&self) -> MoveLedger {
        match self {
            Self::Documents { collection, created_revision } => {
                MoveLedger::new(collection, *created_revision)
            }
            Self::Users => MoveLedger::new(USERS, 0),
            Self::Files(_) => MoveLedger::new(FILES, 0),
        }
    }

    /// Deletes `records`, and sets the refusal of those that remain.
    async fn delete(
        &self,
        client: &ClusterClient,
        records: &mut [StaleRecord],
    ) -> anyhow::Result<()> {
        if let Self::Documents { collection, .. } = self {
            match send_deletion(client, build_transaction(collection, records)).await {
                Ok(()) => {
                    records.iter_mut().for_each(|record| record.refusal = None);
                    return Ok(());
                }
                // Find the documents that have caused the refusal.
                Err(Error::Problem(_)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        for record in records {
            let request = match self {
                Self::Documents { collection, .. } => {
                    build_transaction(collection, std::slice::from_ref(&*record))
                }
                Self::Users => ApiRequest::delete(format!("{USERS_PATH}/{}", segment(&record.id))),
                Self::Files(_) => ApiRequest::delete(format!("/storage/v1/object/{}", record.id)),
            };
            record.refusal = match send_deletion(client, request).await {
                Ok(()) => None,
                // A cascade has deleted it.
                Err(Error::Problem(it)) if it.status == 404 || it.code() == "NoSuchKey" => None,
                Err(Error::Problem(problem)) => Some(reason_of(&problem)),
                Err(error) => return Err(error.into()),
            };
        }
        Ok(())
    }
}

fn build_transaction(collection: &str, records: &[StaleRecord]) -> ApiRequest {
    let delete =
        |it: &StaleRecord| json!({ "op": "delete", "collection": collection, "id": it.id });
    let operations: Vec<Value> = records.iter().map(delete).collect();
    ApiRequest::post("/transactions")
        .raw_json(json!({ "operations": operations }).to_string())
        .idempotency_key(random_key())
}

/// Skips triggers, because the source's rows already have their effects.
async fn send_deletion(client: &ClusterClient, request: ApiRequest) -> Result<(), Error> {
    client.send(&request.header("aerodb-skip-triggers", "true")).await.map(drop)
}

impl AbsentRecords {
    /// Lists those that the cluster still has.
    async fn find_stale(&self, client: &ClusterClient) -> anyhow::Result<Vec<StaleRecord>> {
        let mut stale = Vec::new();
        let mut visit = |key: &str, id: &str, name: &str| {
            let digest = digest(key);
            if self.digests.contains(&digest) {
                let id = id.to_owned();
                stale.push(StaleRecord { digest, id, name: name.to_owned(), refusal: None });
            }
        };
        match &self.kind {
            RecordKind::Documents { collection, .. } => {
                scan_ids(client, collection, |id, _| visit(&id, &id, &id)).await?;
            }
            RecordKind::Users => scan_users(client, |id, name| visit(id, id, name)).await?,
            RecordKind::Files(times) => {
                for (bucket, created_at) in times {
                    scan_files(client, bucket, |name| {
                        let parts = [bucket.as_str()].into_iter().chain(name.split('/'));
                        let path = parts.map(segment).collect::<Vec<_>>().join("/");
                        let key = format_file_key(created_at, bucket, name);
                        visit(&key, &path, &format!("{bucket}/{name}"));
                    })
                    .await?;
                }
            }
        }
        Ok(stale)
    }
}

/// Calls `visit` with the ID and a name of each user. Operators belong to the cluster, even if they
/// were once migrated.
async fn scan_users(
    client: &ClusterClient,
    mut visit: impl FnMut(&str, &str),
) -> Result<(), Error> {
    for page in 1_u64.. {
        let request = ApiRequest::get(USERS_PATH)
            .query("page", page.to_string())
            .query("per_page", PAGE_RECORDS_MAX.to_string());
        let listed: Value = client.send(&request).await?.json()?;
        let users = listed["users"].as_array().map_or(&[][..], Vec::as_slice);
        for user in users.iter().filter(|user| user["role"] != "admin") {
            let id = user["id"].as_str().unwrap_or_default();
            visit(id, user["email"].as_str().filter(|it| !it.is_empty()).unwrap_or(id));
        }
        if users.len() < PAGE_RECORDS_MAX {
            break;
        }
    }
    Ok(())
}

/// Calls `visit` with the name of each file of a bucket.
async fn scan_files(
    client: &ClusterClient,
    bucket: &str,
    mut visit: impl FnMut(&str),
) -> Result<(), Error> {
    let mut query = json!({ "limit": PAGE_RECORDS_MAX });
    loop {
        let path = format!("/storage/v1/object/list-v2/{}", segment(bucket));
        let request = ApiRequest::read_with_body(path).raw_json(query.to_string());
        let listed: Value = client.send(&request).await?.json()?;
        let files = listed["objects"].as_array().into_iter().flatten();
        files.filter_map(|file| file["name"].as_str()).for_each(&mut visit);
        if listed["hasNext"] != true {
            return Ok(());
        }
        query["cursor"] = listed["nextCursor"].clone();
    }
}

fn describe_records(records: &[StaleRecord]) -> String {
    let names = records.iter().take(NAMED_RECORDS_MAX).map(|record| record.name.as_str());
    let names = names.collect::<Vec<_>>().join(", ");
    let more = if records.len() > NAMED_RECORDS_MAX { ", …" } else { "" };
    format!("{} deleted in the source ({names}{more})", plural(records.len() as u64, "record"))
}

impl ProjectTransfer {
    /// Removes, keeps or reports the stale records. It runs after the copy, so that rows no longer
    /// reference the parents that it deletes.
    pub(super) async fn settle_deletions(
        &mut self,
        choice: Option<DeletedRecords>,
    ) -> anyhow::Result<()> {
        // A row that could not be updated can still reference a stale one. A cascade would delete
        // it, and only `--replace` restores it.
        let has_refusals = self.result.records.iter().any(|counts| counts.refused > 0);
        let can_lose_rows = has_refusals && !self.replaces;
        let mut removed = Vec::new();
        for absent in std::mem::take(&mut self.absent) {
            if absent.digests.is_empty() {
                continue;
            }
            let stale = absent.find_stale(self.client()).await?;
            if stale.is_empty() {
                continue;
            }
            let label = absent.kind.label();
            let records = describe_records(&stale);
            let remedy = match choice {
                None => "pass --deleted remove to delete them too, or --deleted keep",
                Some(DeletedRecords::Keep) => {
                    self.result.remark(format!("{label}: kept {records}"));
                    continue;
                }
                Some(DeletedRecords::Remove) if absent.has_unreadable => {
                    "they may be among the unreadable records, so fix those first"
                }
                Some(DeletedRecords::Remove) if can_lose_rows => {
                    "fix the other records first. If they conflict with these, run the command \
                     twice with --replace"
                }
                Some(DeletedRecords::Remove) => {
                    removed.push((absent.kind, stale));
                    continue;
                }
            };
            self.result.refuse(label, format!("the cluster still has {records}: {remedy}"));
        }
        self.remove_stale(removed).await
    }

    /// Records the source's `buckets`, and reports the collections and buckets that only earlier
    /// runs have found. It must precede the copy, which adds the `collections` to the ledger.
    pub(super) async fn report_dropped_objects(
        &mut self,
        collections: &BTreeSet<String>,
        buckets: &BucketTimes,
        choice: Option<DeletedRecords>,
    ) -> anyhow::Result<()> {
        let client = self.client();
        // Each object that was migrated, and whether the source still has it.
        let mut migrated = Vec::new();
        let listed: Value = client.send(&ApiRequest::get(COLLECTIONS)).await?.json()?;
        for collection in listed["items"].as_array().into_iter().flatten() {
            let name = collection["name"].as_str().unwrap_or_default();
            let created_revision = collection["created_revision"].as_u64().unwrap_or_default();
            if EarlierMoves::are_known(client, name, created_revision).await? {
                migrated.push((format!("collection {name}"), collections.contains(name)));
            }
        }
        let earlier = EarlierMoves::read(client, MOVED_BUCKETS, 0).await?;
        let mut ledger = MoveLedger::new(MOVED_BUCKETS, 0);
        let listed: Value = client.send(&ApiRequest::get(BUCKETS)).await?.json()?;
        for bucket in listed.as_array().into_iter().flatten() {
            let id = bucket["id"].as_str().unwrap_or_default();
            let key = format_file_key(bucket["created_at"].as_str().unwrap_or_default(), id, "");
            if earlier.have_moved(&key) {
                migrated.push((format!("bucket {id}"), buckets.contains_key(id)));
            } else if buckets.contains_key(id) {
                ledger.note_document(&key);
            }
        }
        ledger.save(client).await?;
        // A source that shares nothing with the earlier runs is another project.
        if migrated.iter().any(|(_, is_in_source)| *is_in_source) {
            for (object, _) in migrated.iter().filter(|(_, is_in_source)| !is_in_source) {
                self.report_dropped(object, choice);
            }
        }
        Ok(())
    }

    /// A table or bucket is never removed, because it can hold data and have dependents that were
    /// created in the cluster.
    fn report_dropped(&mut self, object: &str, choice: Option<DeletedRecords>) {
        if matches!(choice, Some(DeletedRecords::Keep)) {
            self.result.remark(format!("kept {object}, which the source no longer has"));
        } else {
            let why =
                "the source no longer has it: drop it in the cluster too, or pass --deleted keep";
            self.result.refuse(object, why);
        }
    }

    /// Deletes in passes until one makes no progress, because references dictate the order.
    async fn remove_stale(
        &mut self,
        mut groups: Vec<(RecordKind, Vec<StaleRecord>)>,
    ) -> anyhow::Result<()> {
        let totals: Vec<usize> = groups.iter().map(|(_, records)| records.len()).collect();
        let mut has_progress = true;
        while std::mem::take(&mut has_progress) {
            for (kind, records) in groups.iter_mut().rev() {
                for batch in records.chunks_mut(BATCH_RECORDS_MAX) {
                    if self.stop.is_cancelled() {
                        return Err(MoveInterrupted.into());
                    }
                    kind.delete(self.client(), batch).await?;
                    let deleted = batch.iter().filter(|record| record.refusal.is_none());
                    let digests: Vec<u64> = deleted.map(|record| record.digest).collect();
                    if !digests.is_empty() {
                        kind.open_ledger().save_removal(self.client(), &digests).await?;
                        has_progress = true;
                    }
                }
                records.retain(|record| record.refusal.is_some());
            }
        }
        for ((kind, remaining), total) in groups.into_iter().zip(totals) {
            let label = kind.label();
            let count = plural((total - remaining.len()) as u64, "record");
            self.result.remark(format!("{label}: removed {count} deleted in the source"));
            for StaleRecord { name, refusal, .. } in remaining {
                let why = format!("deleted in the source, but: {}", refusal.unwrap_or_default());
                self.result.refuse(format!("{label} {name}"), why);
            }
        }
        Ok(())
    }
}
