//! Creates a plan's collections, indexes, references, policies and stored queries through the admin
//! API. A rejected definition is recorded in the result, and the migration continues.

use std::time::Duration;

use aerodb_migration::CollectionPlan;
use serde_json::{Value, json};

use super::cluster::{KnownCollection, is_system};
use super::result::MoveResult;
use crate::shared::client::{ApiRequest, ClusterClient, Error, Problem, segment};
use crate::shared::keys::random_key;

const COLLECTIONS: &str = "/admin/collections";
/// The polling interval for index and reference builds.
const POLL_EVERY: Duration = Duration::from_millis(100);
/// The error code for a duplicate policy name.
const POLICY_EXISTS: &str = "policy_exists";

fn path(collection: &str) -> String {
    format!("{COLLECTIONS}/{}", segment(collection))
}

/// Whether the error is specific to this request's content, so that other requests can succeed.
fn is_refusal(problem: &Problem) -> bool {
    [400, 404, 409, 413, 422].contains(&problem.status)
}

/// Posts a definition. The inner `Err` has the code and reason of a rejection.
async fn create(
    client: &ClusterClient,
    path: &str,
    body: &Value,
) -> Result<Result<Value, (String, String)>, anyhow::Error> {
    let call = ApiRequest::post(path).json(body)?.idempotency_key(random_key());
    match client.send(&call).await {
        Ok(answer) => Ok(Ok(answer.json()?)),
        Err(Error::Problem(problem)) if is_refusal(&problem) => {
            Ok(Err((problem.code(), problem.reason())))
        }
        Err(error) => Err(error.into()),
    }
}

/// Creates a collection without references or policies, so users cannot access it yet.
pub(super) async fn create_collection(
    client: &ClusterClient,
    planned: &CollectionPlan,
    result: &mut MoveResult,
) -> anyhow::Result<Option<KnownCollection>> {
    let mut body = planned.definition.clone();
    body.insert("name".to_owned(), planned.name.as_str().into());
    match create(client, COLLECTIONS, &Value::Object(body)).await? {
        Ok(description) => Ok(Some(KnownCollection { description, ..KnownCollection::default() })),
        Err((_, why)) => {
            result.refuse(format!("collection {}", planned.name), why);
            Ok(None)
        }
    }
}

/// Starts building the planned indexes that do not exist yet.
pub(super) async fn create_indexes(
    client: &ClusterClient,
    planned: &CollectionPlan,
    result: &mut MoveResult,
) -> anyhow::Result<()> {
    let known: Value =
        client.send(&ApiRequest::get(format!("{}/indexes", path(&planned.name)))).await?.json()?;
    let is_known = |index: &Value| {
        known["items"].as_array().into_iter().flatten().any(|one| one["name"] == index["name"])
    };
    for index in planned.indexes.iter().filter(|index| !is_known(index)) {
        let created = create(client, &format!("{}/indexes", path(&planned.name)), index).await?;
        if let Err((_, why)) = created {
            let name = index["name"].as_str().unwrap_or_default();
            result.refuse(format!("{}, index {name}", planned.name), why);
        }
    }
    Ok(())
}

/// Waits for a collection's index builds, and reports those that failed.
pub(super) async fn wait_for_indexes(
    client: &ClusterClient,
    planned: &CollectionPlan,
    result: &mut MoveResult,
) -> anyhow::Result<()> {
    let call = ApiRequest::get(format!("{}/indexes", path(&planned.name)));
    loop {
        let known: Value = client.send(&call).await?.json()?;
        let known = known["items"].as_array().cloned().unwrap_or_default();
        let is_planned =
            |index: &&Value| planned.indexes.iter().any(|one| one["name"] == index["name"]);
        if known.iter().filter(is_planned).any(|index| index["state"] == "building") {
            tokio::time::sleep(POLL_EVERY).await;
            continue;
        }
        for index in known.iter().filter(is_planned).filter(|index| index["state"] == "failed") {
            let why = index["failure"].as_str().unwrap_or("the index build failed");
            let name = index["name"].as_str().unwrap_or_default();
            let advice = format!("fix the data, run `aerodb index drop {} {name}`", planned.name);
            result.refuse(
                format!("{}, index {name}", planned.name),
                format!("{why}; {advice}, then migrate again"),
            );
        }
        return Ok(());
    }
}

/// Adds the planned references to the existing ones, and waits until they are validated.
pub(super) async fn set_references(
    client: &ClusterClient,
    planned: &CollectionPlan,
    result: &mut MoveResult,
) -> anyhow::Result<()> {
    let describe = ApiRequest::get(path(&planned.name));
    let here: Value = client.send(&describe).await?.json()?;
    let here = here["references"].as_array().cloned().unwrap_or_default();
    let is_same = |one: &Value, wanted: &Value| is_same_reference(one, wanted, &planned.references);
    let is_here =
        |wanted: &&Value| here.iter().any(|one| is_same(one, wanted) && one["state"] != "failed");
    let new: Vec<&Value> = planned.references.iter().filter(|wanted| !is_here(wanted)).collect();
    if new.is_empty() {
        return Ok(());
    }
    let is_new = |one: &&Value| new.iter().any(|wanted| is_same(one, wanted));
    let kept = here.iter().filter(|one| !is_new(one)).map(declare_reference);
    let all: Vec<Value> = kept.chain(new.iter().map(|one| (*one).clone())).collect();
    let call = ApiRequest::patch(path(&planned.name))
        .json(&json!({ "references": all }))?
        .idempotency_key(random_key());
    match client.send(&call).await {
        Ok(_) => {}
        // The loop below reports violated references with their reasons.
        Err(Error::Problem(problem)) if problem.code() == "reference_failed" => {}
        Err(Error::Problem(problem)) if is_refusal(&problem) => {
            result.refuse(format!("references of {}", planned.name), problem.reason());
            return Ok(());
        }
        Err(error) => return Err(error.into()),
    }
    loop {
        let now: Value = client.send(&describe).await?.json()?;
        let now = now["references"].as_array().cloned().unwrap_or_default();
        if now.iter().any(|one| one["state"] == "building") {
            tokio::time::sleep(POLL_EVERY).await;
            continue;
        }
        for failed in now.iter().filter(|one| one["state"] == "failed") {
            let field = failed["field"].as_str().unwrap_or_default();
            let why = failed["failure"]
                .as_str()
                .unwrap_or("a document references a document that does not exist");
            result.refuse(format!("{}, reference {field}", planned.name), why);
        }
        return Ok(());
    }
}

/// Whether the existing reference `described` corresponds to `wanted`, one of `planned`. The field
/// identifies a reference, unless several are planned on it.
fn is_same_reference(described: &Value, wanted: &Value, planned: &[Value]) -> bool {
    let is_single = planned.iter().filter(|other| other["field"] == wanted["field"]).count() == 1;
    described["field"] == wanted["field"]
        && (is_single || described["collection"] == wanted["collection"])
}

/// Drops the planned indexes and references, if they exist.
pub(super) async fn remove_keys(
    client: &ClusterClient,
    planned: &CollectionPlan,
) -> anyhow::Result<()> {
    let collection = path(&planned.name);
    let here: Value = client.send(&ApiRequest::get(collection.as_str())).await?.json()?;
    let here = here["references"].as_array().cloned().unwrap_or_default();
    let is_other = |one: &&Value| planned.references.iter().all(|it| it["field"] != one["field"]);
    let kept: Vec<Value> = here.iter().filter(is_other).map(declare_reference).collect();
    if kept.len() < here.len() {
        let call = ApiRequest::patch(collection.as_str()).json(&json!({ "references": kept }))?;
        client.send(&call.idempotency_key(random_key())).await?;
    }
    for name in planned.indexes.iter().filter_map(|index| index["name"].as_str()) {
        let call = ApiRequest::delete(format!("{collection}/indexes/{}", segment(name)));
        match client.send(&call.idempotency_key(random_key())).await {
            Ok(_) => {}
            Err(Error::Problem(problem)) if problem.status == 404 => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// The declaration of a reference that the cluster has described.
fn declare_reference(described: &Value) -> Value {
    let members = ["field", "collection", "on_delete"].into_iter();
    members.map(|name| (name, described[name].clone())).collect()
}

/// Creates a collection's policies. Restrictive ones come first, and if one fails the rest are
/// skipped, because they would grant more access than in the source.
pub(super) async fn set_policies(
    client: &ClusterClient,
    planned: &CollectionPlan,
    result: &mut MoveResult,
) -> anyhow::Result<()> {
    let is_restrictive = |policy: &&Value| policy["kind"] == "restrictive";
    let (first, rest): (Vec<&Value>, Vec<&Value>) =
        planned.policies.iter().partition(is_restrictive);
    let path = format!("{}/policies", path(&planned.name));
    for (policies, is_first) in [(first, true), (rest, false)] {
        let mut is_open = true;
        for policy in policies {
            let name = policy["name"].as_str().unwrap_or_default();
            match create(client, &path, policy).await? {
                Ok(_) => {}
                // An interrupted run has already created it.
                Err((code, _)) if code == POLICY_EXISTS => {}
                Err((_, why)) => {
                    result.refuse(format!("{}, policy {name}", planned.name), why);
                    is_open = false;
                }
            }
        }
        if is_first && !is_open {
            let why = "these policies were not created, because a restrictive policy could not be \
                 created; users cannot access the collection until that is fixed";
            result.refuse(format!("other policies of {}", planned.name), why);
            return Ok(());
        }
    }
    Ok(())
}

/// Creates the stored queries that do not exist yet.
pub(super) async fn create_queries(
    client: &ClusterClient,
    queries: &[(String, Value)],
    result: &mut MoveResult,
) -> anyhow::Result<()> {
    let known: Value = client.send(&ApiRequest::get("/admin/queries")).await?.json()?;
    let is_known =
        |name: &str| known["items"].as_array().into_iter().flatten().any(|one| one["name"] == name);
    for (name, query) in queries.iter().filter(|(name, _)| !is_known(name)) {
        let call = ApiRequest::put(format!("/admin/queries/{}", segment(name))).json(query)?;
        match client.send(&call).await {
            Ok(_) => {}
            Err(Error::Problem(problem)) if is_refusal(&problem) => {
                result.refuse(format!("stored query {name}"), problem.reason());
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// Reports the source's policies that a previously migrated collection lacks.
pub(super) async fn remark_policies(
    client: &ClusterClient,
    planned: &CollectionPlan,
    result: &mut MoveResult,
) -> anyhow::Result<()> {
    if planned.policies.is_empty() {
        return Ok(());
    }
    let known: Value =
        client.send(&ApiRequest::get(format!("{}/policies", path(&planned.name)))).await?.json()?;
    let is_known = |policy: &&Value| {
        known["items"].as_array().into_iter().flatten().any(|one| one["name"] == policy["name"])
    };
    let missing = planned.policies.iter().filter(|policy| !is_known(policy));
    let missing: Vec<&str> = missing.filter_map(|policy| policy["name"].as_str()).collect();
    if !missing.is_empty() {
        result.remark(format!(
            "{}: these policies were added in the source or dropped in the cluster, and were not \
             created: {}",
            planned.name,
            missing.join(", ")
        ));
    }
    Ok(())
}

/// Whether the migration copies documents into this collection.
pub(super) fn has_documents(planned: &CollectionPlan) -> bool {
    !is_system(&planned.name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_on_one_field_differ_by_their_collections() {
        let planned = ["_users", "profiles"].map(|it| json!({ "field": "by", "collection": it }));
        assert!(is_same_reference(&planned[0], &planned[0], &planned));
        assert!(!is_same_reference(&planned[0], &planned[1], &planned));
        assert!(is_same_reference(&planned[0], &planned[1], &planned[1..]));
    }
}
