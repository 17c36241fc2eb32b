//! Sequences of random operations on three nodes, each through another one, beside the naive model:
//! the same answers, the same documents, and in the end one state on all nodes. A sequence that
//! shows a difference shrinks.

use std::cell::Cell;
use std::time::Duration;

use aerodb_model::{
    DatabaseModel, DocumentAction, DocumentOperation, DocumentPrecondition, FILTERS,
    ModelOperation, ModelResult, OperationResponse, pieces, sequence,
};
use cluster_tests::{Cluster, Options, TestAnswer as Told, TestClient, figure, rounds};
use proptest::prelude::*;
use proptest::test_runner::{Config, RngAlgorithm, TestCaseError, TestRng, TestRunner};
use reqwest::Method;
use serde_json::{Value, json};

const SOON: Duration = Duration::from_secs(30);

/// Operations of a sequence at most.
const LONGEST: usize = 20;

/// A cluster and how many sequences it has seen: each is in collections of its own.
struct SequencePlayer {
    cluster: Cluster,
    clients: Vec<TestClient>,
    sequences: Cell<usize>,
    operations: Cell<usize>,
}

#[test]
fn random_operations_match_the_model_on_three_nodes() {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    let cluster = runtime.block_on(Cluster::start(3, Options::unproxied())).unwrap();
    let clients = cluster.ids().map(|id| cluster.client(id)).collect();
    let stage =
        SequencePlayer { cluster, clients, sequences: Cell::new(0), operations: Cell::new(0) };
    let cases = rounds(60, 3_000) as u32;
    let config =
        Config { cases, failure_persistence: None, max_shrink_iters: 300, ..Config::default() };
    let mut runner =
        TestRunner::new_with_rng(config, TestRng::from_seed(RngAlgorithm::ChaCha, &[3; 32]));
    let played = runner.run(&sequence(LONGEST), |ops| runtime.block_on(stage.play(&ops)));
    played.unwrap_or_else(|problem| panic!("{problem}"));
    let converged = runtime.block_on(stage.cluster.wait_converged(SOON)).unwrap();
    assert!(converged.digest.is_some(), "{converged:?}");
    figure(
        "model",
        json!({"sequences": stage.sequences.get(), "operations": stage.operations.get()}),
    );
    // The cluster ends its nodes within a runtime.
    let _inside = runtime.enter();
    drop(stage);
}

impl SequencePlayer {
    async fn play(&self, ops: &[ModelOperation]) -> Result<(), TestCaseError> {
        self.sequences.set(self.sequences.get() + 1);
        let prefix = format!("x{}", self.sequences.get());
        let before = self.client(0).get("/admin/collections").await.unwrap().revision().unwrap();
        let mut model = DatabaseModel::new(before);
        for (turn, op) in ops.iter().enumerate() {
            self.operations.set(self.operations.get() + 1);
            let (told, done) =
                (self.ask(turn, op, &prefix, model.revision()).await, model.play(op));
            if done.changed || matches!(done.answer, OperationResponse::Refused(_)) {
                // Requests that wait for an index or a schema get its result.
                let at = [Some(done.revision), done.settles.as_ref().map(|_| model.revision())];
                prop_assert!(
                    at.contains(&told.revision()) || told.revision().is_none(),
                    "{:?}: {} {:?}",
                    op,
                    told,
                    done
                );
            }
            if !matches!(op, ModelOperation::CreateIndex(..) | ModelOperation::SetSchema(..))
                || done.settles.is_none()
            {
                prop_assert_eq!(
                    answer(op, &told),
                    over_http(&model, op, &done.answer),
                    "{:?}: {}",
                    op,
                    told
                );
            }
            self.settle(&done, &prefix, model.revision()).await;
        }
        self.look(&model, &prefix).await?;
        for name in model.collections() {
            self.client(0)
                .delete(&format!("/admin/collections/{prefix}{name}"))
                .await
                .unwrap()
                .ok()
                .unwrap();
        }
        Ok(())
    }

    fn client(&self, turn: usize) -> &TestClient {
        &self.clients[(self.sequences.get() + turn) % self.clients.len()]
    }

    async fn ask(&self, turn: usize, op: &ModelOperation, prefix: &str, revision: u64) -> Told {
        let client = self.client(turn);
        let admin = |name: &str| format!("/admin/collections/{prefix}{name}");
        let told = match op {
            ModelOperation::Create(name) => {
                client.post("/admin/collections", &json!({"name": format!("{prefix}{name}")})).await
            }
            ModelOperation::Drop(name) => client.delete(&admin(name)).await,
            ModelOperation::CreateIndex(name, index) => {
                client.post(&format!("{}/indexes", admin(name)), &index.body()).await
            }
            ModelOperation::DropIndex(name, index) => {
                client.delete(&format!("{}/indexes/{index}", admin(name))).await
            }
            ModelOperation::SetSchema(name, None, _) => {
                client.patch(&admin(name), &json!({"schema": null})).await
            }
            ModelOperation::SetSchema(name, Some(schema), validation) => {
                client
                    .patch(&admin(name), &json!({"schema": schema, "validation": validation}))
                    .await
            }
            ModelOperation::Insert(name, documents) | ModelOperation::Upsert(name, documents) => {
                let documents: Vec<_> =
                    documents.iter().map(|(id, fields)| pieces::document(id, fields)).collect();
                let upsert =
                    if matches!(op, ModelOperation::Upsert(..)) { "?upsert=true" } else { "" };
                client.post(&format!("/api/{prefix}{name}{upsert}"), &json!(documents)).await
            }
            ModelOperation::One(step) => one(client, step, prefix, revision).await,
            ModelOperation::Bulk(name, filter, change, max) => {
                let method = if change.is_some() { Method::PATCH } else { Method::DELETE };
                let (filter, max) = (filter.to_string(), max.map(|max| max.to_string()));
                let mut parameters = vec![("filter", filter.as_str())];
                parameters.extend(max.as_deref().map(|max| ("max_affected", max)));
                let request =
                    client.request(method, &format!("/api/{prefix}{name}")).query(&parameters);
                match change {
                    Some(change) => request.json(change).send().await,
                    None => request.send().await,
                }
            }
            ModelOperation::Transact(steps, read_back) => {
                client
                    .post(
                        "/transactions",
                        &pieces::transaction(steps, *read_back, prefix, revision),
                    )
                    .await
            }
        };
        told.unwrap()
    }

    /// Waits until the system has done what it does by itself.
    async fn settle(&self, done: &ModelResult, prefix: &str, revision: u64) {
        let Some((name, _)) = &done.settles else { return };
        let reached = || async {
            let path = format!("/api/{prefix}{name}?limit=1");
            let now = self.client(0).get(&path).await?.revision();
            anyhow::ensure!(now == Some(revision), "{now:?}, not {revision}");
            Ok(())
        };
        self.cluster
            .wait_until(SOON, "an index or a schema to come into force, or not", reached)
            .await
            .unwrap();
    }

    /// All documents, by each filter, from each node.
    async fn look(&self, model: &DatabaseModel, prefix: &str) -> Result<(), TestCaseError> {
        for name in model.collections() {
            for (turn, filter) in FILTERS.iter().enumerate() {
                let expected = model.list(name, &serde_json::from_str(filter).unwrap());
                let path = format!("/api/{prefix}{name}");
                let request =
                    self.client(turn).request(Method::GET, &path).query(&[("filter", filter)]);
                let told = request.send().await.unwrap().expect_status(200).unwrap();
                let found: Vec<Value> =
                    told.body["items"].as_array().unwrap().iter().map(without_times).collect();
                prop_assert_eq!(found, expected, "{} of {}", filter, name);
            }
        }
        Ok(())
    }
}

async fn one(
    client: &TestClient,
    step: &DocumentOperation,
    prefix: &str,
    revision: u64,
) -> anyhow::Result<Told> {
    let upsert =
        if matches!(step.action, DocumentAction::PatchOrCreate(_)) { "?upsert=true" } else { "" };
    let id = step.id.replace('!', "%21").replace('ü', "%C3%BC");
    let path = format!("/api/{prefix}{}/{id}{upsert}", step.collection);
    let (method, body) = match &step.action {
        DocumentAction::Put(fields) => (Method::PUT, Some(fields)),
        DocumentAction::Patch(change) | DocumentAction::PatchOrCreate(change) => {
            (Method::PATCH, Some(change))
        }
        DocumentAction::Delete => (Method::DELETE, None),
        other => panic!("{other:?} is no operation by itself"),
    };
    let mut request = client.request(method, &path);
    request = match &step.condition {
        None => request,
        Some(DocumentPrecondition::Exists) => request.header("if-match", "*"),
        Some(DocumentPrecondition::Absent) => request.header("if-none-match", "*"),
        Some(DocumentPrecondition::Revision(back)) => {
            request.header("if-match", format!("\"{}\"", pieces::before(revision, *back)))
        }
        Some(DocumentPrecondition::Matches(_)) => {
            panic!("only a transaction has a filter as a condition")
        }
    };
    match body {
        Some(body) => request.json(body).send().await,
        None => request.send().await,
    }
}

fn without_times(shown: &Value) -> Value {
    let mut shown = shown.clone();
    if let Some(fields) = shown.as_object_mut() {
        fields.remove("_created_at");
        fields.remove("_updated_at");
    }
    shown
}

/// The model's result of an operation in terms of HTTP: preconditions of a change do not count
/// where there is nothing to change (RFC 9110, 13.2.1).
fn over_http(
    model: &DatabaseModel,
    op: &ModelOperation,
    decided: &OperationResponse,
) -> OperationResponse {
    match (op, decided) {
        (ModelOperation::One(step), OperationResponse::Refused("precondition_failed"))
            if matches!(step.action, DocumentAction::Patch(_) | DocumentAction::Delete)
                && model.list(&step.collection, &json!({"id": step.id})).is_empty() =>
        {
            OperationResponse::Refused("not_found")
        }
        _ => decided.clone(),
    }
}

/// The model's answer to a client.
fn answer(op: &ModelOperation, told: &Told) -> OperationResponse {
    if !told.status.is_success() {
        let code = told.code().unwrap_or_else(|| panic!("{told}"));
        return OperationResponse::Refused(Box::leak(code.to_owned().into_boxed_str()));
    }
    let shown =
        |document: &Value| Some(document).filter(|document| !document.is_null()).map(without_times);
    let each = |items: &Value| items.as_array().unwrap().iter().map(shown).collect();
    match op {
        ModelOperation::Insert(..) | ModelOperation::Upsert(..) => {
            OperationResponse::Documents(each(&told.body["items"]))
        }
        ModelOperation::One(step) if step.action != DocumentAction::Delete => {
            OperationResponse::Documents(vec![shown(&told.body)])
        }
        ModelOperation::Transact(..) => {
            let results = told.body["results"].as_array().unwrap().iter();
            OperationResponse::Documents(results.map(|result| shown(&result["document"])).collect())
        }
        ModelOperation::Bulk(..) => {
            let number = |name: &str| told.body[name].as_u64().unwrap_or_else(|| panic!("{told}"));
            OperationResponse::Affected(number("matched"), number("modified"))
        }
        _ => OperationResponse::Done,
    }
}
