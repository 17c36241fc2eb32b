//! Optimistic transactions: read, decide, write, and repeat it all when another client wrote in
//! between.
//!
//! A transaction that was turned away because a document has changed is never sent again as it is:
//! what it writes may follow from what is no longer so. [`transact`] reads and decides again.
//! [`resend`] is for transactions that rest on nothing but conditions which may come to hold by
//! themselves.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::json;
use serde_json::value::RawValue;

use super::{ApiRequest, ApiResponse, ClusterClient, Error, Problem};
use crate::shared::exit::UserError;
use crate::shared::units;

/// The first wait between two attempts is up to this long, each further one up to twice as long, to
/// the longest.
const WAIT_FIRST: Duration = Duration::from_millis(10);
const WAIT_LONGEST: Duration = Duration::from_secs(1);

/// Where a document is.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub(crate) struct DocumentAddress {
    /// The collection's name.
    pub(crate) collection: String,
    /// The document's id.
    pub(crate) id: String,
}

/// Documents as they were at one revision.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ReadSet {
    /// That revision.
    pub(crate) revision: u64,
    /// In the order in which they were asked for.
    #[serde(rename(deserialize = "results"))]
    pub(crate) documents: Vec<ReadDocument>,
}

/// A document that was asked for.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ReadDocument {
    /// The collection's name.
    pub(crate) collection: String,
    /// The document's id.
    pub(crate) id: String,
    /// The document; null when it is not there.
    pub(crate) document: Option<Box<RawValue>>,
}

/// Result of a transaction.
#[derive(Debug)]
pub(crate) struct TransactOutcome {
    /// The node's answer; nothing when there was nothing to do.
    pub(crate) answer: Option<ApiResponse>,
    /// How often it was tried.
    pub(crate) attempts: u32,
    /// How many of the results are of the caller's operations; what follows was only read.
    pub(crate) operations: usize,
}

/// Reads documents at one revision, lets `decide` say what follows from them, and writes that,
/// provided that neither they nor any other document that is written has changed since. If one has,
/// everything is repeated, up to `retries` times.
///
/// `decide` returns operations as `POST /transactions` has them; none to leave everything as it is.
///
/// # Errors
/// Those of `decide`; [`Error::Problem`] with an [`UserError`] around it when another client was
/// quicker each time; others of [`ClusterClient::send`].
pub(crate) async fn transact(
    client: &ClusterClient,
    reads: &[DocumentAddress],
    retries: u32,
    decide: impl AsyncFnMut(&ReadSet) -> anyhow::Result<Vec<Box<RawValue>>>,
) -> anyhow::Result<TransactOutcome> {
    transact_with(client, reads, retries, |call| call, decide).await
}

/// Like [`transact`], but `adapt` can change its requests, for example to add a header.
pub(crate) async fn transact_with(
    client: &ClusterClient,
    reads: &[DocumentAddress],
    retries: u32,
    adapt: impl Fn(ApiRequest) -> ApiRequest,
    mut decide: impl AsyncFnMut(&ReadSet) -> anyhow::Result<Vec<Box<RawValue>>>,
) -> anyhow::Result<TransactOutcome> {
    let mut attempts = 0;
    loop {
        attempts += 1;
        let seen: ReadSet = client.send(&adapt(build_read(reads)?)).await?.json()?;
        let operations = decide(&seen).await?;
        if operations.is_empty() {
            return Ok(TransactOutcome { answer: None, attempts, operations: 0 });
        }
        let error = match client.send(&adapt(validated(&seen, reads, &operations)?)).await {
            Ok(answer) => {
                return Ok(TransactOutcome {
                    answer: Some(answer),
                    attempts,
                    operations: operations.len(),
                });
            }
            Err(error) => error,
        };
        // History that is no longer kept cannot tell whether something has changed: that too ends
        // with a new read.
        if !error
            .problem()
            .is_some_and(|problem| matches!(problem.code().as_str(), "conflict" | "compacted"))
        {
            return Err(error.into());
        }
        if attempts > retries {
            return Err(given_up(error, attempts));
        }
        tokio::time::sleep(wait(attempts, rand::random())).await;
    }
}

/// Sends a transaction, and while a condition of it does not hold, sends it again, up to `retries`
/// times.
///
/// # Errors
/// [`Error::Problem`] with an [`UserError`] around it when it does not hold and, as that says,
/// cannot come to hold by itself; others of [`ClusterClient::send`].
pub(crate) async fn resend(
    client: &ClusterClient,
    body: &RawValue,
    key: &str,
    retries: u32,
) -> anyhow::Result<TransactOutcome> {
    let mut attempts = 0;
    loop {
        attempts += 1;
        // Always the same key: refusals are not stored, and a repeated run gets the answer of the
        // successful attempt.
        let call =
            ApiRequest::post("/transactions").raw_json(body.get().to_owned()).idempotency_key(key);
        let error = match client.send(&call).await {
            Ok(answer) => {
                return Ok(TransactOutcome {
                    answer: Some(answer),
                    attempts,
                    operations: usize::MAX,
                });
            }
            Err(error) => error,
        };
        match error.problem().filter(|problem| problem.code() == "conflict") {
            None => return Err(error.into()),
            // No retry was asked for: the problem says enough.
            Some(_) if retries == 0 => return Err(error.into()),
            Some(problem) => {
                if let Err(advice) = may_hold_later(body, problem) {
                    return Err(anyhow::Error::from(error).context(advice));
                }
            }
        }
        if attempts > retries {
            return Err(given_up(error, attempts));
        }
        tokio::time::sleep(wait(attempts, rand::random())).await;
    }
}

/// Reads as a transaction does: of any collections, and all at one revision.
fn build_read(reads: &[DocumentAddress]) -> anyhow::Result<ApiRequest> {
    let operations: Vec<_> = reads.iter().map(get).collect();
    Ok(ApiRequest::read_with_body("/transactions").json(&json!({ "operations": operations }))?)
}

fn get(place: &DocumentAddress) -> serde_json::Value {
    json!({"op": "get", "collection": place.collection, "id": place.id})
}

/// The transaction of these operations. It names all that was read: what is only read must not have
/// changed either.
fn validated(
    seen: &ReadSet,
    reads: &[DocumentAddress],
    operations: &[Box<RawValue>],
) -> anyhow::Result<ApiRequest> {
    let named: Vec<DocumentAddress> =
        operations.iter().filter_map(|text| serde_json::from_str(text.get()).ok()).collect();
    let only_read = reads.iter().filter(|place| !named.contains(place));
    let only_read: Vec<_> = only_read
        .map(|place| serde_json::value::to_raw_value(&get(place)))
        .collect::<Result<_, _>>()?;
    #[derive(Serialize)]
    struct TransactionBody<'a> {
        read_revision: u64,
        operations: Vec<&'a RawValue>,
    }
    let operations = operations.iter().chain(&only_read).map(|text| &**text).collect();
    let body = TransactionBody { read_revision: seen.revision, operations };
    Ok(ApiRequest::post("/transactions")
        .json(&body)?
        .idempotency_key(format!("{:032x}", rand::random::<u128>())))
}

/// Whether the condition that a conflict names can hold another time, with the transaction as it
/// is; else why not.
fn may_hold_later(body: &RawValue, problem: &Problem) -> Result<(), UserError> {
    #[derive(Deserialize)]
    struct SentTransaction {
        read_revision: Option<u64>,
        operations: Vec<SentOperation>,
    }
    #[derive(Deserialize)]
    struct SentOperation {
        if_revision: Option<u64>,
    }
    let never = |why: String| {
        let remedy =
            "read the documents again and retry; --read with --build does this automatically";
        UserError::failed(format!("not retried: {why} ({remedy})"))
    };
    let index = problem.body["index"].as_u64().and_then(|index| usize::try_from(index).ok());
    let body: SentTransaction =
        serde_json::from_str(body.get()).map_err(|error| never(error.to_string()))?;
    if let Some(revision) = body.read_revision {
        return Err(never(format!(
            "the transaction depends on data that has changed since revision {revision}"
        )));
    }
    // A node that does not say which operation it was may mean any of them.
    let meant: Vec<&SentOperation> = match index.and_then(|index| body.operations.get(index)) {
        Some(operation) => vec![operation],
        None => body.operations.iter().collect(),
    };
    match meant.into_iter().find_map(|operation| operation.if_revision) {
        Some(revision) => Err(never(format!("the document is no longer at revision {revision}"))),
        None => Ok(()),
    }
}

fn given_up(error: Error, attempts: u32) -> anyhow::Error {
    let advice = UserError::failed(format!(
        "gave up after {}; nothing was written",
        units::plural(attempts.into(), "attempt")
    ));
    anyhow::Error::from(error).context(advice)
}

/// How long to wait before the attempt that follows this one. The wait is random, so that
/// transactions that conflicted do not do so again. `luck` is between 0 and 1.
fn wait(attempts: u32, luck: f64) -> Duration {
    let longest = WAIT_FIRST.saturating_mul(2_u32.saturating_pow(attempts - 1)).min(WAIT_LONGEST);
    longest.mul_f64(luck)
}

#[cfg(test)]
mod tests {
    use super::super::tests::{FakeNode, ScriptedReply, client};
    use super::*;

    fn raw(text: &str) -> Box<RawValue> {
        RawValue::from_string(text.to_owned()).unwrap()
    }

    fn say(status: u16, body: &str) -> ScriptedReply {
        ScriptedReply::Say(status, "", body.to_owned())
    }

    fn place(id: &str) -> DocumentAddress {
        DocumentAddress { collection: "c".into(), id: id.into() }
    }

    /// Answer to reads: document `a` with a counter.
    fn seen(revision: u64, n: u64) -> ScriptedReply {
        let found = json!({"op":"get","collection":"c","id":"a","document":{"id":"a","n":n}});
        let missing = json!({"op":"get","collection":"c","id":"b","document":null});
        say(200, &json!({"revision": revision, "results": [found, missing]}).to_string())
    }

    const CONFLICT: &str = r#"{"title":"Conflict","code":"conflict","index":0,"document_id":"a"}"#;

    /// Adds one to the counter of `a`.
    async fn count(seen: &ReadSet) -> anyhow::Result<Vec<Box<RawValue>>> {
        let document = seen.documents[0].document.as_ref().unwrap();
        let n = serde_json::from_str::<serde_json::Value>(document.get())?["n"].as_u64().unwrap();
        Ok(vec![raw(&format!(
            r#"{{"op":"put","collection":"c","id":"a","document":{{"n":{}}}}}"#,
            n + 1
        ))])
    }

    #[tokio::test]
    async fn transaction_reads_and_decides_again_after_a_conflict() {
        let node =
            FakeNode::start(vec![seen(7, 1), say(409, CONFLICT), seen(9, 5), say(200, "{}")]).await;
        let done =
            transact(&client(&[&node.url]), &[place("a"), place("b")], 3, count).await.unwrap();
        assert_eq!((done.attempts, done.answer.is_some(), done.operations), (2, true, 1));
        let requests = node.requests.lock().unwrap();
        let bodies: Vec<_> =
            requests.iter().map(|request| request.split("\r\n\r\n").nth(1).unwrap()).collect();
        let get = |id: &str| format!(r#"{{"collection":"c","id":"{id}","op":"get"}}"#);
        assert_eq!(bodies[0], format!(r#"{{"operations":[{},{}]}}"#, get("a"), get("b")));
        let put =
            |n: u64| format!(r#"{{"op":"put","collection":"c","id":"a","document":{{"n":{n}}}}}"#);
        // Documents that were only read are named too.
        assert_eq!(
            bodies[1],
            format!(r#"{{"read_revision":7,"operations":[{},{}]}}"#, put(2), get("b"))
        );
        assert_eq!(
            bodies[3],
            format!(r#"{{"read_revision":9,"operations":[{},{}]}}"#, put(6), get("b"))
        );
        let key = |request: &str| {
            request.lines().find(|line| line.starts_with("idempotency-key")).map(str::to_owned)
        };
        assert!(key(&requests[1]).is_some() && key(&requests[1]) != key(&requests[3]));
    }

    #[tokio::test]
    async fn transaction_gives_up_after_its_retries_and_at_once_for_other_errors() {
        let script =
            vec![seen(7, 1), say(409, CONFLICT), seen(8, 1), say(409, CONFLICT), say(200, "{}")];
        let node = FakeNode::start(script).await;
        let error = transact(&client(&[&node.url]), &[place("a")], 1, count).await.unwrap_err();
        assert!(error.to_string().contains("gave up after 2 attempts"), "{error}");
        assert_eq!(node.count(), 4);

        let taken = r#"{"title":"Value taken","code":"unique_violation","index":0}"#;
        let node = FakeNode::start(vec![seen(7, 1), say(409, taken)]).await;
        let error = transact(&client(&[&node.url]), &[place("a")], 5, count).await.unwrap_err();
        assert!(error.to_string().contains("unique_violation") && node.count() == 2, "{error}");

        let node = FakeNode::start(vec![seen(7, 1)]).await;
        let nothing = async |_: &ReadSet| Ok(Vec::new());
        let done = transact(&client(&[&node.url]), &[place("a")], 5, nothing).await.unwrap();
        assert!(done.answer.is_none() && node.count() == 1);
    }

    #[tokio::test]
    async fn transaction_with_conditions_is_resent_unchanged() {
        let node =
            FakeNode::start(vec![say(409, CONFLICT), say(409, CONFLICT), say(200, "{}")]).await;
        let body =
            raw(r#"{"operations":[{"op":"delete","collection":"c","id":"a","if":{"free":true}}]}"#);
        let done = resend(&client(&[&node.url]), &body, "k", 5).await.unwrap();
        assert_eq!(done.attempts, 3);
        let requests = node.requests.lock().unwrap();
        assert!(requests.iter().all(|request| request.ends_with(body.get())));
        assert!(
            requests.iter().all(|request| request.contains("idempotency-key: k\r\n")),
            "{requests:?}"
        );
    }

    #[tokio::test]
    async fn transaction_bound_to_a_revision_is_not_resent() {
        for (body, why) in [
            (
                r#"{"operations":[{"op":"delete","collection":"c","id":"a","if_revision":3}]}"#,
                "no longer at revision 3",
            ),
            (
                r#"{"read_revision":3,"operations":[{"op":"delete","collection":"c","id":"a"}]}"#,
                "changed since revision 3",
            ),
        ] {
            let node = FakeNode::start(vec![say(409, CONFLICT), say(200, "{}")]).await;
            let error = resend(&client(&[&node.url]), &raw(body), "k", 5).await.unwrap_err();
            assert!(format!("{error:#}").contains(why) && node.count() == 1, "{error:#}");
        }
    }

    #[test]
    fn transaction_retry_waits_grow_and_are_bounded() {
        assert_eq!(wait(1, 1.0), WAIT_FIRST);
        assert_eq!(wait(3, 0.5), WAIT_FIRST * 2);
        assert_eq!(wait(4_000, 1.0), WAIT_LONGEST);
        assert_eq!(wait(5, 0.0), Duration::ZERO);
    }
}
