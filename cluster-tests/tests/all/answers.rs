//! Every answer is true: writes through every service while nodes are killed and cut off.
//!
//! What was answered with 2xx is there exactly once. What was refused with 4xx has changed nothing.
//! After a 5xx, or without an answer, the same request is sent again with the same key until it is
//! answered, and has not happened twice.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::{
    BlockedTraffic, Cluster, Options, SeededDice, TestAnswer, TestClient, figure, rounds,
};
use object_store::aws::AmazonS3Builder;
use object_store::path::Path;
use object_store::{ClientOptions, ObjectStore, PutMode, PutOptions, RetryConfig};
use reqwest::Method;
use serde_json::{Value, json};

const SOON: Duration = Duration::from_secs(60);
const TIMEOUT: Duration = Duration::from_secs(4);
/// Writes to each service.
const WRITES_MIN: usize = 5;
const GUEST: &[u8] = include_bytes!("../../../api/support/wasm/tests/guest.wasm");

/// A service that is written to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum WrittenService {
    Documents,
    Rows,
    Files,
    S3,
    Users,
    Functions,
}

const SERVICES: [WrittenService; 6] = [
    WrittenService::Documents,
    WrittenService::Rows,
    WrittenService::Files,
    WrittenService::S3,
    WrittenService::Users,
    WrittenService::Functions,
];

/// What became of a write, by the answer that it got in the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WriteFate {
    Done,
    Refused,
}

/// One client of one service, which asks the nodes in turn.
struct ServiceWriter {
    service: WrittenService,
    nodes: Vec<TestClient>,
    turn: usize,
    s3: Arc<[Box<dyn ObjectStore>]>,
    dice: SeededDice,
}

impl ServiceWriter {
    fn next(&mut self) -> usize {
        self.turn += 1;
        self.turn % self.nodes.len()
    }

    /// Writes something with the mark `mark`. Now and then it is what no service may take: then all
    /// of it is refused, also the part that could have been written.
    async fn write(&mut self, mark: &str) -> WriteFate {
        let is_wrong = self.dice.below(4) == 0;
        if self.service == WrittenService::S3 {
            return self.put_object(mark, is_wrong).await;
        }
        let mut is_unknown = false;
        loop {
            let node = self.next();
            let answer = self.request(node, mark, is_wrong).await;
            let Ok(answer) = answer else {
                is_unknown = true;
                continue;
            };
            match answer.status.as_u16() {
                200..300 if is_wrong => panic!("{:?} took {mark}: {answer}", self.service),
                200..300 => return WriteFate::Done,
                // The name is taken: by the request whose answer was lost.
                400 | 409 | 422 if is_unknown && !is_wrong && self.names_what_it_writes() => {
                    return WriteFate::Done;
                }
                429 | 500.. => is_unknown = true,
                _ if is_wrong => return WriteFate::Refused,
                _ => panic!("{:?} refused {mark}: {answer}", self.service),
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Whether a second write of the same thing is refused, and not answered as the first one.
    fn names_what_it_writes(&self) -> bool {
        matches!(self.service, WrittenService::Files | WrittenService::Users)
    }

    async fn request(&self, node: usize, mark: &str, is_wrong: bool) -> Result<TestAnswer> {
        let node = &self.nodes[node];
        let document = json!({ "by": mark });
        let both = json!([document, { "id": "taken", "by": mark }]);
        let request = match self.service {
            WrittenService::Documents => node
                .request(Method::POST, "/api/things")
                .json(if is_wrong { &both } else { &document }),
            WrittenService::Rows if is_wrong => node
                .request(Method::POST, "/rest/v1/things?select=no_such_relation(id)")
                .header("prefer", "return=representation")
                .json(&document),
            WrittenService::Rows => node.request(Method::POST, "/rest/v1/things").json(&document),
            WrittenService::Files => {
                let name = if is_wrong { "taken" } else { mark };
                node.request(Method::POST, &format!("/storage/v1/object/files/{name}"))
                    .bytes("text/plain", mark)
            }
            WrittenService::Users => {
                let name = if is_wrong { "taken" } else { mark };
                let email = format!("{name}@example.org");
                let user = json!({ "email": email, "user_metadata": { "by": mark } });
                node.request(Method::POST, "/auth/v1/admin/users").json(&user)
            }
            WrittenService::Functions => {
                let name = if is_wrong { "missing" } else { "guest" };
                node.request(Method::POST, &format!("/functions/v1/{name}"))
                    .header("prefer", "respond-async")
                    // The guest writes what names an event, under that name.
                    .header("ce-id", mark)
                    .json(&document)
            }
            WrittenService::S3 => unreachable!("it has a client of its own"),
        };
        request.header("idempotency-key", mark).timeout(TIMEOUT).send().await
    }

    /// Puts an object that must not be there yet.
    async fn put_object(&mut self, mark: &str, is_wrong: bool) -> WriteFate {
        let path = Path::from(format!("s3/{}", if is_wrong { "taken" } else { mark }));
        let mut is_unknown = false;
        loop {
            let node = self.next();
            let options = PutOptions { mode: PutMode::Create, ..PutOptions::default() };
            match self.s3[node].put_opts(&path, mark.to_owned().into(), options).await {
                Ok(_) if is_wrong => panic!("S3 took {mark}"),
                Ok(_) => return WriteFate::Done,
                Err(object_store::Error::AlreadyExists { .. }) if is_wrong => {
                    return WriteFate::Refused;
                }
                Err(object_store::Error::AlreadyExists { .. }) if is_unknown => {
                    return WriteFate::Done;
                }
                Err(object_store::Error::AlreadyExists { .. }) => panic!("S3 refused {mark}"),
                Err(_) => is_unknown = true,
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}

/// Clients of S3 for each node.
async fn s3_clients(cluster: &Cluster) -> Arc<[Box<dyn ObjectStore>]> {
    let key = cluster.client(1).post("/admin/s3-keys", &json!({ "name": "s3" })).await.unwrap();
    let key = key.ok().unwrap().body;
    let text = |name: &str| key[name].as_str().unwrap().to_owned();
    let client = |node: &cluster_tests::TestNode| -> Box<dyn ObjectStore> {
        let options = ClientOptions::new().with_allow_http(true).with_timeout(TIMEOUT);
        let built = AmazonS3Builder::new()
            .with_endpoint(format!("{}/storage/v1/s3", node.url()))
            .with_region("us-east-1")
            .with_bucket_name("files")
            .with_access_key_id(text("access_key_id"))
            .with_secret_access_key(text("secret_access_key"))
            .with_client_options(options)
            .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() });
        Box::new(built.build().unwrap())
    };
    cluster.nodes().iter().map(client).collect()
}

async fn set_up(cluster: &Cluster) {
    let client = cluster.client(1);
    for name in ["things", "effects"] {
        client.post("/admin/collections", &json!({ "name": name })).await.unwrap().ok().unwrap();
    }
    client.post("/api/things", &json!({ "id": "taken" })).await.unwrap().ok().unwrap();
    client.post("/storage/v1/bucket", &json!({ "name": "files" })).await.unwrap().ok().unwrap();
    for name in ["taken", "s3/taken"] {
        let path = format!("/storage/v1/object/files/{name}");
        let request = client.request(Method::POST, &path).bytes("text/plain", "first");
        request.send().await.unwrap().ok().unwrap();
    }
    let user = json!({ "email": "taken@example.org" });
    client.post("/auth/v1/admin/users", &user).await.unwrap().ok().unwrap();
    let request =
        client.request(Method::PUT, "/admin/functions/guest").bytes("application/wasm", GUEST);
    request.send().await.unwrap().ok().unwrap();
}

/// Pages of a list, by its members `items`.
async fn all(client: &TestClient, path: &str) -> Result<Vec<Value>> {
    let (mut found, mut cursor) = (Vec::new(), String::new());
    loop {
        let mut query = vec![("limit", "1000")];
        if !cursor.is_empty() {
            query.push(("cursor", &cursor));
        }
        let page =
            client.request(Method::GET, path).query(&query).send().await?.expect_status(200)?.body;
        found.extend(page["items"].as_array().cloned().unwrap_or_default());
        match page["next_cursor"].as_str() {
            Some(next) => cursor = next.to_owned(),
            None => return Ok(found),
        }
    }
}

/// How often each mark is found, by service.
async fn marks(client: &TestClient) -> Result<BTreeMap<String, usize>> {
    let mut found: BTreeMap<String, usize> = BTreeMap::new();
    let mut add = |mark: Option<&str>| {
        if let Some(mark) = mark {
            *found.entry(mark.to_owned()).or_default() += 1;
        }
    };
    for path in ["/api/things", "/api/effects"] {
        all(client, path).await?.iter().for_each(|document| add(document["by"].as_str()));
    }
    for prefix in ["", "s3"] {
        let mut offset = 0;
        loop {
            let wanted = json!({ "prefix": prefix, "limit": 100, "offset": offset });
            let page = client.post("/storage/v1/object/list/files", &wanted).await?;
            let page = page.expect_status(200)?.body;
            let files = page.as_array().cloned().unwrap_or_default();
            for file in &files {
                // Folders have no id.
                add(file["name"].as_str().filter(|name| *name != "taken" && !file["id"].is_null()));
            }
            if files.is_empty() {
                break;
            }
            offset += files.len();
        }
    }
    let mut page = 1;
    loop {
        let path = format!("/auth/v1/admin/users?page={page}&per_page=200");
        let users = client.get(&path).await?.expect_status(200)?.body["users"].clone();
        let users = users.as_array().cloned().unwrap_or_default();
        users.iter().for_each(|user| add(user["user_metadata"]["by"].as_str()));
        if users.is_empty() {
            return Ok(found);
        }
        page += 1;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_answer_is_true_while_nodes_are_killed_and_cut_off() {
    let seed = rand::random();
    eprintln!("seed {seed}");
    let cluster = Cluster::start(3, Options::default()).await.unwrap();
    set_up(&cluster).await;
    let s3 = s3_clients(&cluster).await;
    let is_over = Arc::new(AtomicBool::new(false));
    let writers: Vec<_> = SERVICES
        .into_iter()
        .zip(0..)
        .map(|(service, number)| {
            let nodes = cluster.ids().map(|id| cluster.client(id)).collect();
            let (s3, is_over) = (s3.clone(), is_over.clone());
            let dice = SeededDice(seed ^ number);
            let mut writer = ServiceWriter { service, nodes, turn: 0, s3, dice };
            tokio::spawn(async move {
                let mut fates = BTreeMap::new();
                // On a busy machine some have hardly begun when the last fault is over.
                while !is_over.load(Ordering::Relaxed) || fates.len() < WRITES_MIN {
                    let mark = format!("{service:?}-{}", fates.len()).to_lowercase();
                    let fate = writer.write(&mark).await;
                    fates.insert(mark, fate);
                }
                fates
            })
        })
        .collect();
    let mut dice = SeededDice(seed);
    for _ in 0..rounds(4, 60) {
        let leader = cluster.wait_leader(SOON).await.unwrap();
        // The leader more often than another one.
        let victim = match dice.below(3) {
            0 => leader.id % 3 + 1,
            _ => leader.id,
        };
        match dice.below(3) {
            0 => {
                cluster.node(victim).kill().unwrap();
                tokio::time::sleep(Duration::from_millis(dice.below(2_000))).await;
                cluster.node(victim).start().unwrap();
            }
            fault => {
                let fault =
                    if fault == 1 { BlockedTraffic::Swallow } else { BlockedTraffic::Reset };
                cluster.network().isolate_with(victim, fault);
                tokio::time::sleep(Duration::from_millis(1_000 + dice.below(3_000))).await;
                cluster.heal();
            }
        }
        cluster.wait_ready(SOON).await.unwrap();
    }
    is_over.store(true, Ordering::Relaxed);
    let mut fates = BTreeMap::new();
    for writer in writers {
        fates.extend(writer.await.unwrap());
    }
    let done: Vec<&String> =
        fates.iter().filter(|(_, fate)| **fate == WriteFate::Done).map(|(mark, _)| mark).collect();
    let client = cluster.client(1);
    // Calls of functions follow their answer.
    let settled = || async {
        let found = marks(&client).await?;
        let missing: Vec<_> = done.iter().filter(|mark| !found.contains_key(**mark)).collect();
        ensure!(missing.is_empty(), "answered with 2xx, and not there: {missing:?}");
        Ok(found)
    };
    let found = cluster.wait_until(SOON, "all that was answered", settled).await.unwrap();
    let twice: Vec<_> = found.iter().filter(|(_, times)| **times != 1).collect();
    assert!(twice.is_empty(), "there more than once: {twice:?}");
    let refused: Vec<_> =
        found.keys().filter(|mark| fates.get(*mark) != Some(&WriteFate::Done)).collect();
    assert!(refused.is_empty(), "refused, and there: {refused:?}");
    let counts = SERVICES.map(|service| {
        let name = format!("{service:?}").to_lowercase();
        let all = fates.keys().filter(|mark| mark.starts_with(&format!("{name}-"))).count();
        (name, all)
    });
    figure("true_answers", json!({ "writes": counts, "done": done.len(), "all": fates.len() }));
    cluster.check_alive().unwrap();
}
