//! Each way to read shows a caller the same documents: those that policies admit. A former version
//! is shown only if they also admit the document as it is now, or as it last was.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::json;

use super::functions::with_functions;
use super::random_policies::{PolicyCase, RULES, RandomPolicies};
use super::sockets::{SocketServer, everything};
use super::*;

/// A caller that policies bind: the id of its user, and its access token. An anonymous one has
/// neither.
#[derive(Debug)]
struct PolicyReader {
    user: String,
    token: Option<String>,
}

impl PolicyReader {
    async fn all(api: &TestApi) -> Vec<Self> {
        let mut readers = vec![Self { user: String::new(), token: None }];
        for name in ["ann", "bob"] {
            let token = api.sign_up(&format!("{name}@x.example"), "authenticated").await;
            let user = api.done("GET", "/auth/v1/user", Some(&token), &Value::Null).await;
            let user = user["id"].as_str().unwrap().to_owned();
            readers.push(Self { user, token: Some(token) });
        }
        readers
    }

    async fn send(
        &self,
        api: &TestApi,
        (method, path): (&str, &str),
        header: (&str, &str),
        body: &Value,
    ) -> TestResponse {
        let mut request = Request::builder().method(method).uri(path).header(header.0, header.1);
        if let Some(token) = &self.token {
            request = request.header("authorization", format!("Bearer {token}"));
        }
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let answer = api.service.answer(request.body(Body::from(body)).unwrap()).await;
        let (parts, body) = answer.into_parts();
        let body = axum::body::to_bytes(body, ANSWER_BYTES_MAX).await.unwrap();
        TestResponse { status: parts.status, headers: parts.headers, body }
    }

    async fn get(&self, api: &TestApi, path: &str) -> TestResponse {
        self.send(api, ("GET", path), PLAIN, &Value::Null).await
    }
}

/// A header that says nothing.
const PLAIN: (&str, &str) = ("accept", "*/*");

/// The versions of each document. Each has a number of its own in `write`.
#[derive(Default)]
struct VersionLog(BTreeMap<String, Vec<(u64, Value)>>);

impl VersionLog {
    /// The numbers of the versions that held at `revision`, or of all, as far as `user` may see
    /// them.
    fn visible(
        &self,
        policies: &RandomPolicies,
        user: &str,
        revision: Option<u64>,
    ) -> BTreeSet<u64> {
        let mut numbers = BTreeSet::new();
        for versions in self.0.values() {
            let last = versions.iter().rfind(|(_, document)| !document.is_null());
            if !last.is_some_and(|(_, last)| policies.admit(user, last)) {
                continue;
            }
            let held = versions.iter().rfind(|(from, _)| Some(*from) <= revision);
            let of_revision = held.filter(|_| revision.is_some()).into_iter();
            let all = versions.iter().filter(|_| revision.is_none());
            let shown = of_revision.chain(all).map(|(_, document)| document);
            numbers.extend(
                shown
                    .filter(|document| !document.is_null() && policies.admit(user, document))
                    .map(|document| document["write"].as_u64().unwrap()),
            );
        }
        numbers
    }
}

/// The values of `write` anywhere in `value`.
fn numbers(value: &Value) -> BTreeSet<u64> {
    match value {
        Value::Array(items) => items.iter().flat_map(numbers).collect(),
        Value::Object(members) => {
            let own = members.get("write").and_then(Value::as_u64);
            members.values().flat_map(numbers).chain(own).collect()
        }
        _ => BTreeSet::new(),
    }
}

/// The values of `write` in an answer of any form.
fn numbers_in(answer: &TestResponse) -> BTreeSet<u64> {
    let text = std::str::from_utf8(&answer.body).unwrap();
    if answer.header("content-type").starts_with("text/csv") {
        let mut lines = text.lines().map(|line| line.split(',').collect::<Vec<_>>());
        let Some(column) = lines.next().and_then(|head| head.iter().position(|of| *of == "write"))
        else {
            return BTreeSet::new();
        };
        return lines.filter_map(|cells| cells[column].parse().ok()).collect();
    }
    text.lines().flat_map(|line| numbers(&serde_json::from_str(line).unwrap())).collect()
}

struct VisibilityTest<'a> {
    api: &'a TestApi,
    log: &'a VersionLog,
    policies: &'a RandomPolicies,
    reader: &'a PolicyReader,
}

impl VisibilityTest<'_> {
    /// Reads the collection in every way, at an earlier revision if there is one.
    async fn check_reads(&self, as_of: Option<u64>) -> usize {
        let Self { api, log, policies, reader } = self;
        let expected = log.visible(policies, &reader.user, Some(as_of.unwrap_or(u64::MAX)));
        let place = |way: &str| format!("{way} as of {as_of:?} by {reader:?} with {policies:?}");
        let at = as_of.map(|revision| format!("&as_of={revision}")).unwrap_or_default();
        let rest = as_of.map(|revision| revision.to_string());
        let rest = rest.as_ref().map_or(PLAIN, |revision| ("aerodb-as-of", revision.as_str()));
        let query = |mut body: Value| {
            if let Some(revision) = as_of {
                body["as_of"] = revision.into();
            }
            ("POST", "/api/c/query".to_owned(), PLAIN, body)
        };
        let get = |path: String, header| ("GET", path, header, Value::Null);
        let mut ways = vec![
            get(format!("/api/c?limit=1000{at}"), PLAIN),
            get(format!("/api/c?limit=1000&order=n.desc{at}"), PLAIN),
            get(format!("/api/c?{}", at.trim_start_matches('&')), ("accept", "text/csv")),
            get(
                format!("/api/c?{}", at.trim_start_matches('&')),
                ("accept", "application/x-ndjson"),
            ),
            get("/rest/v1/c?select=write".to_owned(), rest),
            get("/rest/v1/lists?select=id,c(write)".to_owned(), rest),
            query(json!({ "filter": { "write": { "$gte": 0 } }, "limit": 1000 })),
            query(json!({ "filter": { "owner": { "$exists": true } }, "limit": 1000 })),
            query(
                json!({ "group_by": ["write"], "aggregates": { "all": { "count": "*" } }, "limit": 1000 }),
            ),
            query(json!({ "distinct": "write", "limit": 1000 })),
        ];
        if reader.token.is_some() {
            // Without a token this function reads as the service.
            let path = format!("/functions/v1/guest/fetch/api/c?limit=1000{at}");
            ways.push(("POST", path, PLAIN, Value::Null));
        }
        for (method, path, header, body) in &ways {
            let answer = reader.send(api, (method, path), *header, body).await;
            assert!(answer.status.is_success(), "{}: {answer:?}", place(path));
            assert_eq!(numbers_in(&answer), expected, "{}: {body}", place(path));
        }
        let mut found = BTreeSet::new();
        for id in log.0.keys() {
            let path = format!("/api/c/{id}?{}", at.trim_start_matches('&'));
            let answer = reader.get(api, &path).await;
            assert!([200, 404].contains(&answer.status.as_u16()), "{answer:?}");
            found.extend(numbers_in(&answer));
        }
        assert_eq!(found, expected, "{}", place("each id"));

        let total = expected.len() as u64;
        let page = reader.get(api, &format!("/api/c?limit=1&count=exact{at}")).await.json();
        assert_eq!(page["count"], total, "{}", place("an exact count"));
        let page = reader.get(api, &format!("/api/c?limit=1&count=estimated{at}")).await.json();
        assert_eq!(page["count"], total, "{}", place("an estimate"));
        let (_, path, header, body) = query(
            json!({ "aggregates": { "all": { "count": "*" }, "writes": { "count": "write" } } }),
        );
        let groups = reader.send(api, ("POST", &path), header, &body).await.json();
        let all = json!([{ "all": total, "writes": total }]);
        // Without any document there is no group.
        assert!(
            groups["items"] == all || total == 0,
            "{}: {groups} {total}",
            place("an aggregate")
        );
        let path = "/rest/v1/lists?select=c(count)";
        let rows = reader.send(api, ("GET", path), rest, &Value::Null).await.json();
        let counts = rows.as_array().unwrap().iter().map(|row| &row["c"][0]["count"]);
        let sum: u64 = counts.map(|count| count.as_u64().unwrap()).sum();
        assert_eq!(sum, total, "{}: {rows}", place("embedded counts"));
        expected.len()
    }

    /// Reads all versions in every way. The document `end` was written last, and everybody sees it.
    async fn check_history(&self, served: &SocketServer, end: &str) {
        let Self { api, log, policies, reader } = self;
        let place = |way: &str| format!("{way} by {reader:?} with {policies:?}");
        let (all, now) = (
            log.visible(policies, &reader.user, None),
            log.visible(policies, &reader.user, Some(u64::MAX)),
        );
        let mut found = BTreeSet::new();
        for id in log.0.keys() {
            let answer = reader.get(api, &format!("/api/c/{id}/_history")).await;
            found.extend(numbers_in(&answer));
        }
        assert_eq!(found, all, "{}", place("_history"));

        let changes = reader.get(api, "/api/c/_changes?limit=1000").await;
        let lines = std::str::from_utf8(&changes.body).unwrap().lines();
        let lines = lines.map(|line| serde_json::from_str::<Value>(line).unwrap());
        let mut copy = VersionCopy::default();
        for line in lines.filter(|line| line["type"] != "bookmark") {
            copy.apply(&line["id"], &line["document"], &line["previous"]);
        }
        assert_eq!((&copy.met, copy.now()), (&all, now.clone()), "{}", place("_changes"));
        // Not even a filter finds a former version.
        let filter = "/api/c/_changes?limit=1000&filter=%7B%22write%22:%7B%22$gte%22:0%7D%7D";
        let none = filter.replace("$gte%22:0", "$lt%22:0");
        let (with, without) = (reader.get(api, filter).await, reader.get(api, &none).await);
        let departed = |answer: &TestResponse| {
            let lines = std::str::from_utf8(&answer.body).unwrap().lines();
            let is_empty = |line: &Value| line["type"] == "delete" && line["previous"].is_null();
            let lines = lines.map(|line| serde_json::from_str::<Value>(line).unwrap());
            lines.filter(is_empty).map(|line| line["revision"].as_u64()).collect::<Vec<_>>()
        };
        assert_eq!(numbers_in(&with), all, "{}", place("a filter"));
        assert_eq!(numbers_in(&without), BTreeSet::new(), "{}", place("a filter"));
        let hidden = |revision: &Option<u64>| {
            let of = log
                .0
                .values()
                .find(|versions| versions.iter().any(|(from, _)| Some(*from) == *revision));
            let last = of.and_then(|versions| versions.iter().rfind(|(_, one)| !one.is_null()));
            last.is_some_and(|(_, last)| !policies.admit(&reader.user, last))
        };
        let mut told = departed(&with);
        told.retain(hidden);
        assert_eq!(told, departed(&without), "{}", place("a filter of departures"));

        let mut socket = served.client("").await;
        let mut join = everything("c");
        (join["resume"], join["access_token"]) =
            (json!({ "since": 1 }), reader.token.clone().unwrap_or_default().into());
        let answer = socket.join("replay", join).await;
        assert_eq!(answer["status"], "ok", "{answer}");
        let mut copy = VersionCopy::default();
        loop {
            let change = socket.event("postgres_changes").await;
            let data = &change["data"];
            let row = if data["record"].is_null() { "old_record" } else { "record" };
            let id = &data[row]["id"];
            if *id == end {
                break;
            }
            copy.apply(id, &data["record"], &data["old_record"]);
        }
        assert_eq!((&copy.met, copy.now()), (&all, now), "{}", place("a socket"));
    }
}

/// A copy that follows changes.
#[derive(Default)]
struct VersionCopy {
    documents: BTreeMap<String, BTreeSet<u64>>,
    /// All versions that it has met.
    met: BTreeSet<u64>,
}

impl VersionCopy {
    fn apply(&mut self, id: &Value, after: &Value, before: &Value) {
        let id = id.as_str().unwrap().to_owned();
        self.met.extend(numbers(after).into_iter().chain(numbers(before)));
        match after.is_null() {
            true => self.documents.remove(&id),
            false => self.documents.insert(id, numbers(after)),
        };
    }

    fn now(&self) -> BTreeSet<u64> {
        self.documents.values().flatten().copied().collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_way_to_read_shows_the_same_documents() {
    const ROUNDS: u64 = 8;
    const WRITES: u64 = 25;
    let dir = TempDir::new().unwrap();
    let served = SocketServer::start(with_functions(&dir)).await;
    let api = &served.api;
    api.deploy_guest().await;

    let everybody = ["anon", "authenticated"];
    let references = json!([{ "field": "list", "collection": "lists" }]);
    for (settings, using) in [
        (json!({ "name": "lists" }), json!({})),
        // So that the collection is open to every caller.
        (
            json!({ "name": "c", "references": references, "client_history": true }),
            json!({ "end": true }),
        ),
    ] {
        api.done("POST", "/admin/collections", Some(KEY), &settings).await;
        let policy =
            json!({ "name": "all", "operation": "select", "roles": everybody, "using": using });
        let path = format!("/admin/collections/{}/policies", settings["name"].as_str().unwrap());
        api.done("POST", &path, Some(KEY), &policy).await;
    }
    for fields in [&["write"][..], &["owner", "n"], &["n"], &["list"]] {
        let index = json!({ "name": fields.join("_"), "fields": fields });
        api.done("POST", "/admin/collections/c/indexes", Some(KEY), &index).await;
    }
    let lists = ["l0", "l1"];
    for list in lists {
        api.write(Method::PUT, &format!("/api/lists/{list}"), "{}").await;
    }
    let readers = PolicyReader::all(api).await;

    let mut dice = StdRng::seed_from_u64(41);
    let (mut log, mut shown) = (VersionLog::default(), 0);
    for round in 0..ROUNDS {
        let policies = RandomPolicies::set(api, "c", &RULES, &mut dice).await;
        let mut begun = Vec::new();
        for reader in &readers {
            begun.push(reader.get(api, "/api/c?limit=1").await.json());
        }
        for write in 0..WRITES {
            let id = format!("d{}", dice.random_range(0..10));
            let versions = log.0.entry(id.clone()).or_default();
            let is_there = versions.last().is_some_and(|(_, document)| !document.is_null());
            let document = match is_there && dice.random_bool(0.2) {
                true => Value::Null,
                false => json!({
                    "write": 100 * round + write, "n": dice.random_range(0..4), "open": dice.random_bool(0.5),
                    "owner": readers[dice.random_range(0..readers.len())].user, "list": lists[dice.random_range(0..2)],
                }),
            };
            let method = if document.is_null() { Method::DELETE } else { Method::PUT };
            let body = if document.is_null() { String::new() } else { document.to_string() };
            let revision = api.write(method, &format!("/api/c/{id}"), body).await;
            versions.push((revision, document));
        }
        let end = format!("end{round}");
        api.write(Method::PUT, &format!("/api/c/{end}"), r#"{"end":true}"#).await;
        api.write(Method::DELETE, &format!("/api/c/{end}"), "").await;
        for (reader, begun) in readers.iter().zip(begun) {
            let test = VisibilityTest { api, log: &log, policies: &policies, reader };
            shown += test.check_reads(None).await;
            let all: Vec<u64> = log.0.values().flatten().map(|(revision, _)| *revision).collect();
            for _ in 0..3 {
                shown += test.check_reads(Some(all[dice.random_range(0..all.len())])).await;
            }
            test.check_history(&served, &end).await;
            // A list that began before the writes goes on at its revision.
            let Some(cursor) = begun["next_cursor"].as_str() else { continue };
            let path = format!("/api/c?limit=1000&cursor={cursor}");
            let rest = numbers_in(&reader.get(api, &path).await);
            let revision = begun["revision"].as_u64();
            let mut expected = log.visible(&policies, &reader.user, revision);
            let first = begun["items"][0]["write"].as_u64().unwrap();
            expected.remove(&first);
            assert_eq!(rest, expected, "a cursor of {reader:?} with {policies:?}");
        }
    }
    assert!(shown > 100, "{shown}");
    served.end().await;
}

/// Policies of files: by the uploader, by metadata and by folder.
const FILE_RULES: [PolicyCase; 4] = [
    (r#"{"owner":"$auth.uid"}"#, |file, user| !user.is_empty() && file["owner"] == user),
    (r#"{"metadata.open":true}"#, |file, _| file["metadata"]["open"] == true),
    (r#"{"folders":"a"}"#, |file, _| file["folder"] == "a"),
    (r#"{"$not":{"folders":"a"}}"#, |file, _| file["folder"] != "a"),
];

#[tokio::test(flavor = "multi_thread")]
async fn every_way_to_read_shows_the_same_files() {
    let api = TestApi::start().await;
    let bucket = api.send(Method::POST, "/storage/v1/bucket", &[], r#"{"id":"photos"}"#).await;
    assert_eq!(bucket.status, 200, "{bucket:?}");
    let insert = json!({ "name": "upload", "operation": "insert", "roles": ["anon", "authenticated"], "using": {} });
    api.done("POST", "/admin/collections/_objects/policies", Some(KEY), &insert).await;
    let readers = PolicyReader::all(&api).await;
    let mut dice = StdRng::seed_from_u64(42);
    let mut files = BTreeMap::new();
    for number in 0..12 {
        let (reader, folder) = (&readers[number % 3], ["a", "b"][dice.random_range(0..2)]);
        let (name, metadata) =
            (format!("{folder}/{number}"), json!({ "open": dice.random_bool(0.5) }));
        let encoded = STANDARD.encode(metadata.to_string());
        let path = format!("/storage/v1/object/photos/{name}");
        let uploaded =
            reader.send(&api, ("POST", &path), ("x-metadata", &encoded), &json!(number)).await;
        assert_eq!(uploaded.status, 200, "{uploaded:?}");
        files.insert(name, json!({ "owner": reader.user, "metadata": metadata, "folder": folder }));
    }
    let (mut shown, mut hidden) = (0, 0);
    for _ in 0..8 {
        let policies = RandomPolicies::set(&api, "_objects", &FILE_RULES, &mut dice).await;
        for reader in &readers {
            let place = format!("{reader:?} with {policies:?}");
            let expected: BTreeSet<&String> = files
                .iter()
                .filter(|(_, file)| policies.admit(&reader.user, file))
                .map(|(name, _)| name)
                .collect();
            let ask = async |method: &str, path: String, body: &Value| {
                reader.send(&api, (method, &path), PLAIN, body).await
            };
            let mut listed = BTreeSet::new();
            for folder in ["a", "b"] {
                let path = "/storage/v1/object/list/photos".to_owned();
                let found = ask("POST", path, &json!({ "prefix": folder })).await.json();
                let names = found.as_array().unwrap().iter().map(|file| file["name"].as_str());
                listed.extend(names.map(|name| format!("{folder}/{}", name.unwrap())));
            }
            assert_eq!(listed.iter().collect::<BTreeSet<_>>(), expected, "folders: {place}");
            let (mut listed, mut cursor) = (BTreeSet::new(), Value::Null);
            loop {
                let asked = json!({ "limit": 2, "cursor": cursor });
                let path = "/storage/v1/object/list-v2/photos".to_owned();
                let mut page = ask("POST", path, &asked).await.json();
                let names = page["objects"].as_array().unwrap().iter();
                listed.extend(names.map(|file| file["name"].as_str().unwrap().to_owned()));
                cursor = page["nextCursor"].take();
                if cursor.is_null() {
                    break;
                }
            }
            assert_eq!(listed.iter().collect::<BTreeSet<_>>(), expected, "pages: {place}");
            for name in files.keys() {
                for (method, path, body) in [
                    ("GET", "authenticated/photos", Value::Null),
                    ("HEAD", "authenticated/photos", Value::Null),
                    ("GET", "info/photos", Value::Null),
                    ("POST", "sign/photos", json!({ "expiresIn": 60 })),
                ] {
                    let path = format!("/storage/v1/object/{path}/{name}");
                    let answer = ask(method, path, &body).await;
                    let is_shown = answer.status.is_success();
                    assert_eq!(is_shown, expected.contains(name), "{method} {name}: {place}");
                }
            }
            (shown, hidden) = (shown + expected.len(), hidden + files.len() - expected.len());
        }
    }
    assert!(shown > 30 && hidden > 30, "{shown} {hidden}");
    api.end().await;
}
