//! `aerodb delete --cascade`: deletes documents with any number of descendants, in batches.
//!
//! It first reads all descendants and checks that nothing restricts their deletion. It then deletes
//! each document before those that it references. The remaining descendants therefore always stay
//! reachable from their parent, and running the command again resumes it without any saved state.

mod order;
mod plan;
mod schema;

use indicatif::ProgressBar;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use self::plan::{DeletionGroup, DeletionPlan, PlannedDocument};
use self::schema::{Reference, ReferenceSchema, USERS};
use super::{BulkAnswer, BulkArgs};
use crate::shared::client::{ApiRequest, ClusterClient, Error, segment};
use crate::shared::exit::{self, UserError};
use crate::shared::keys::random_key;
use crate::shared::output::CommandOutput;
use crate::shared::units;
use crate::tools::progress_bar::build_bar;

/// The server's limit on the operations of a transaction.
const OPERATIONS_MAX: usize = 1_000;

/// Shown before anything is deleted.
pub(super) const NOT_ATOMIC: &str = "--cascade is not atomic: other clients see each batch as it \
     commits, and a failure does not undo earlier batches";

/// Deletes the documents that match `filter`, and their descendants.
pub(super) async fn run(
    which: &BulkArgs,
    filter: &RawValue,
    client: &ClusterClient,
    output: CommandOutput,
) -> anyhow::Result<()> {
    let schema = ReferenceSchema::read(client).await?;
    let collection = schema.resolve_collection(&which.collection);
    let plan = DeletionPlan::read(client, &schema, collection, filter).await?;
    let groups = plan.list_groups()?;
    let (matched, total) = (plan.matched as u64, plan.documents.len() as u64);
    let describe = |verb: &str| {
        let descendants = units::plural(total - matched, "descendant");
        format!("{} and {descendants} {verb}", units::plural(matched, "document"))
    };
    if which.dry_run {
        let value = json!({"matched": matched, "descendants": total - matched, "complete": false});
        return Ok(output.result(&value, || describe("would be deleted"))?);
    }
    let bar = if output.shows_progress() {
        build_bar(Some(total), "{bar:30} {percent:>3} %  {human_pos} documents  {eta} left")
    } else {
        ProgressBar::hidden()
    };
    let batch_size = (which.batch_size as usize).min(OPERATIONS_MAX);
    let mut deleter = BatchDeleter { client, bar: &bar, batch_size, deleted: 0 };
    let result = tokio::select! {
        result = deleter.delete_all(&groups) => result,
        _ = tokio::signal::ctrl_c() => Err(UserError::failed("interrupted by a signal").into()),
    };
    bar.finish_and_clear();
    if let Err(error) = result {
        let (deleted, total) = (units::count(deleter.deleted), units::plural(total, "document"));
        return Err(UserError::failed(format!("stopped after deleting {deleted} of {total}"))
            .why(error.to_string())
            .remedy("to resume, run the same command again")
            .with_exit(exit::code_of(&error))
            .into());
    }
    let value = json!({"matched": matched, "descendants": total - matched, "complete": true});
    Ok(output.result(&value, || describe("deleted"))?)
}

#[derive(Deserialize)]
struct TransactionResponse {
    results: Vec<OperationResult>,
}

#[derive(Deserialize)]
struct OperationResult {
    collection: String,
    id: String,
    /// Whether a BEFORE trigger kept the document.
    #[serde(default)]
    skipped: bool,
}

/// Sends the deletions of a plan.
struct BatchDeleter<'a> {
    client: &'a ClusterClient,
    bar: &'a ProgressBar,
    /// Documents per transaction. A cycle can exceed it.
    batch_size: usize,
    deleted: u64,
}

impl BatchDeleter<'_> {
    async fn delete_all(&mut self, mut groups: &[DeletionGroup<'_>]) -> anyhow::Result<()> {
        let mut size = self.batch_size;
        while let Some(first) = groups.first() {
            for (reference, id) in &first.cleared {
                self.clear_references(reference, id).await?;
            }
            let (batch, rest) = groups.split_at(count_batch_groups(groups, size));
            let documents: Vec<&PlannedDocument<'_>> =
                batch.iter().flat_map(|group| group.documents.iter().copied()).collect();
            match self.delete_documents(&documents).await {
                Ok(None) => {}
                Ok(Some(OperationResult { collection, id, .. })) => {
                    anyhow::bail!("a trigger kept document {id:?} of {collection}");
                }
                // A trigger or another client has already deleted it.
                Err(error) if is_missing(&error) && documents.len() == 1 => {}
                Err(error) if batch.len() > 1 && (is_missing(&error) || is_too_large(&error)) => {
                    size = documents.len() / 2;
                    continue;
                }
                Err(error) => return Err(error.into()),
            }
            self.deleted += documents.len() as u64;
            self.bar.set_position(self.deleted);
            (groups, size) = (rest, (size * 2).min(self.batch_size));
        }
        Ok(())
    }

    /// Deletes documents atomically. Returns the first one that a trigger kept.
    async fn delete_documents(
        &self,
        documents: &[&PlannedDocument<'_>],
    ) -> Result<Option<OperationResult>, Error> {
        if let [user] = documents
            && user.collection == USERS
        {
            let request = ApiRequest::delete(format!("/auth/v1/admin/users/{}", segment(&user.id)));
            self.client.send(&request.raw_json(r#"{"should_soft_delete":false}"#)).await?;
            return Ok(None);
        }
        let operations: Vec<Value> = documents
            .iter()
            .map(|it| json!({"op": "delete", "collection": it.collection, "id": it.id}))
            .collect();
        let request = ApiRequest::post("/transactions")
            .raw_json(json!({ "operations": operations }).to_string())
            .idempotency_key(random_key());
        let response: TransactionResponse = self.client.send(&request).await?.json()?;
        Ok(response.results.into_iter().find(|result| result.skipped))
    }

    /// Applies the `set_null` action of `reference` to the documents that reference `id`.
    async fn clear_references(&self, reference: &Reference, id: &str) -> Result<(), Error> {
        let field = reference.field.as_str();
        let updates = [
            (json!({"$eq": id, "$not": {"$type": "array"}}), json!({"$set": {field: null}})),
            (json!({"$eq": id, "$type": "array"}), json!({"$pull": {field: id}})),
        ];
        for (condition, patch) in updates {
            let filter = json!({ field: condition }).to_string();
            let mut cursor: Option<String> = None;
            loop {
                let request = ApiRequest::patch(format!("/api/{}", segment(&reference.source)))
                    .raw_json(patch.to_string())
                    .query("filter", filter.as_str())
                    .query("limit", self.batch_size.to_string())
                    .maybe_query("cursor", cursor)
                    .idempotency_key(random_key());
                cursor = self.client.send(&request).await?.json::<BulkAnswer>()?.next_cursor;
                if cursor.is_none() {
                    break;
                }
            }
        }
        Ok(())
    }
}

/// How many of the first groups make a batch of about `size` documents; at least one.
fn count_batch_groups(groups: &[DeletionGroup<'_>], size: usize) -> usize {
    let mut documents = 0;
    let fitting = groups.iter().enumerate().take_while(|(at, group)| {
        documents += group.documents.len();
        // A user is deleted through another route, and references are cleared before a batch.
        let starts_batch =
            !group.cleared.is_empty() || group.documents.iter().any(|it| it.collection == USERS);
        *at == 0 || (documents <= size && !starts_batch)
    });
    fitting.count()
}

fn is_missing(error: &Error) -> bool {
    error.problem().is_some_and(|problem| problem.status == 404)
}

/// Whether a request exceeded a limit on its size or work (SQLSTATE classes 53 and 54).
fn is_too_large(error: &Error) -> bool {
    error.problem().is_some_and(|problem| {
        let sqlstate = problem.body["sql"]["sqlstate"].as_str().unwrap_or_default();
        problem.status == 413
            || problem.code() == "query_too_expensive"
            || matches!(sqlstate.get(..2), Some("53" | "54"))
    })
}
