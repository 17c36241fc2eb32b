//! Tests the offline sync protocol. A minimal client pulls, compares and pushes, and its local copy
//! must end with exactly the documents that its user may read.

use std::collections::BTreeMap;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::json;
use sha2::{Digest, Sha256};

use super::random_policies::{RULES, RandomPolicies};
use super::*;
use aerodb_api_core::access::DocumentReader;
use aerodb_api_core::caller::RouteAccess;
use aerodb_api_core::request::authenticate::authorize_request;
use aerodb_api_core::state::{Freshness, FreshnessMode};

/// A client with the copy of one user.
#[derive(Default)]
struct CopyClient {
    name: &'static str,
    /// Empty: an anonymous caller.
    user: String,
    token: Option<String>,
    documents: BTreeMap<String, Value>,
    /// The revision that the copy has reached, and the digest that came with it.
    reached: Option<(u64, String)>,
    /// The key of its last accepted change, or null.
    accepted: Value,
    pushes: u64,
}

impl CopyClient {
    async fn ask(&self, api: &TestApi, action: &str, mut body: Value) -> Value {
        body["user"] = if self.user.is_empty() { Value::Null } else { self.user.as_str().into() };
        api.done("POST", &format!("/offline/v1/c/{action}"), self.token.as_deref(), &body).await
    }

    fn take(&mut self, answer: &Value) {
        for document in answer["documents"].as_array().unwrap() {
            self.documents.insert(document["id"].as_str().unwrap().to_owned(), document.clone());
        }
        for id in answer["removed"].as_array().unwrap() {
            self.documents.remove(id.as_str().unwrap());
        }
    }

    /// Brings the copy up to date: by pages at first, then by changes, or by comparing it.
    async fn pull(&mut self, api: &TestApi) {
        let place = |answer: &Value| {
            let access = answer["access"].as_str().unwrap().to_owned();
            (answer["revision"].as_u64().unwrap(), access)
        };
        let mut after = Value::Null;
        while self.reached.is_none() || !after.is_null() {
            let page = self.ask(api, "pull", json!({ "after": after, "limit": 3 })).await;
            self.take(&page);
            self.reached.get_or_insert(place(&page));
            let last = page["documents"].as_array().unwrap().last();
            let last = last.map_or(Value::Null, |document| document["id"].clone());
            after = if page["more"] == true { last } else { Value::Null };
        }
        loop {
            let (since, access) = self.reached.clone().unwrap();
            let wanted = json!({ "since": since, "access": access, "limit": 3 });
            let answer = self.ask(api, "pull", wanted).await;
            if answer["compare"] == true {
                self.reached = Some(place(&self.compare(api).await));
                continue;
            }
            self.take(&answer);
            self.reached = Some(place(&answer));
            if answer["more"] == false {
                return;
            }
        }
    }

    /// Compares the copy in two ranges, and takes what differs.
    async fn compare(&mut self, api: &TestApi) -> Value {
        let middle = "d5".to_owned();
        let checksum = |is_first: bool| {
            let own = self.documents.iter().filter(|(id, _)| (**id <= middle) == is_first);
            let lines: String =
                own.map(|(id, document)| format!("{id} {}\n", document["_revision"])).collect();
            let hash = Sha256::digest(lines);
            hex::encode(&hash[..8])
        };
        let ranges = json!([
            { "to": middle, "checksum": checksum(true) },
            { "to": null, "checksum": checksum(false) },
        ]);
        let answer = self.ask(api, "compare", json!({ "ranges": ranges })).await;
        assert!(answer["reached"].is_null(), "{answer}");
        for range in answer["ranges"].as_array().unwrap() {
            let is_first = !range["to"].is_null();
            self.documents.retain(|id, _| (*id <= middle) != is_first);
            let there = range["documents"].as_array().unwrap();
            let ids: Vec<&Value> = there.iter().map(|version| &version[0]).collect();
            let found = self.ask(api, "pull", json!({ "ids": ids })).await;
            self.take(&found);
        }
        answer
    }

    /// Counts up in a document, and sends that twice as if the first answer had been lost.
    async fn push(&mut self, api: &TestApi, id: &str) -> Value {
        self.pushes += 1;
        let revision = self.documents[id]["_revision"].clone();
        let patch = json!({ "$inc": { "count": 1 } });
        let operation = json!({ "op": "patch", "id": id, "patch": patch, "if_revision": revision });
        let change = json!({ "key": self.pushes.to_string(), "operations": [operation] });
        let push = json!({ "client": self.name, "accepted": self.accepted, "changes": [change] });
        let first = self.ask(api, "push", push.clone()).await;
        self.accepted = first["accepted"].clone();
        if first["results"][0]["revision"].is_u64() {
            let again = self.ask(api, "push", push).await;
            assert_eq!(again["accepted"], first["accepted"], "{again}");
            assert!(again["results"][0]["revision"].is_u64(), "{again}");
        }
        first
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_end_with_what_their_users_may_see() {
    let api = TestApi::start().await;
    api.create("c").await;
    for operation in ["insert", "update"] {
        let policy = json!({ "operation": operation, "roles": ["authenticated"], "using": {} });
        let path = format!("/admin/collections/c/policies/{operation}");
        api.done("PUT", &path, Some(KEY), &policy).await;
    }
    let mut clients = vec![CopyClient { name: "none", ..Default::default() }];
    for name in ["ann", "bob"] {
        let token = api.sign_up(&format!("{name}@x.example"), "authenticated").await;
        let user = api.done("GET", "/auth/v1/user", Some(&token), &Value::Null).await;
        let user = user["id"].as_str().unwrap().to_owned();
        clients.push(CopyClient { name, user, token: Some(token), ..Default::default() });
    }
    let mut dice = StdRng::seed_from_u64(53);
    let mut policies = RandomPolicies::set(&api, "c", &RULES, &mut dice).await;
    let mut pushed = 0;
    for step in 0..150 {
        let id = format!("d{}", dice.random_range(0..10));
        match dice.random_range(0..10) {
            0 if step % 3 == 0 => {
                policies = RandomPolicies::set(&api, "c", &RULES, &mut dice).await;
            }
            0 | 1 => {
                api.ask("DELETE", &format!("/api/c/{id}"), Some(KEY), "").await;
            }
            2..6 => {
                let owner = clients[dice.random_range(0..clients.len())].user.clone();
                let (open, n) = (dice.random_bool(0.5), dice.random_range(0..5));
                let document = json!({ "owner": owner, "open": open, "n": n, "count": 0 });
                api.done("PUT", &format!("/api/c/{id}"), Some(KEY), &document).await;
            }
            _ => {
                let client = dice.random_range(0..clients.len());
                let client = &mut clients[client];
                client.pull(&api).await;
                let count = |found: &Value| found["count"].as_u64().unwrap();
                let Some(before) = client.documents.get(&id).map(count) else { continue };
                let answer = client.push(&api, &id).await;
                let refused = &answer["results"][0]["refused"];
                assert_eq!(refused.is_null(), !client.user.is_empty(), "{answer}");
                let now = api.get(&format!("/api/c/{id}")).await.json();
                assert_eq!(count(&now), before + u64::from(refused.is_null()), "{answer}");
                pushed += u64::from(refused.is_null());
            }
        }
    }
    assert!(pushed > 0, "some changes were accepted");
    let all = api.get("/api/c").await.json();
    for client in &mut clients {
        client.pull(&api).await;
        let seen = all["items"].as_array().unwrap().iter();
        let seen = seen.filter(|document| policies.admit(&client.user, document));
        let copy: Vec<&Value> = client.documents.values().collect();
        assert_eq!(copy, seen.collect::<Vec<_>>(), "{} by {policies:?}", client.name);
    }
    api.end().await;
}

/// Without the check a client whose session could not be renewed would lose its copy.
#[tokio::test(flavor = "multi_thread")]
async fn copies_are_kept_from_other_callers_and_changes_are_all_or_nothing() {
    let api = TestApi::start().await;
    api.create("c").await;
    let wrong = json!({ "user": "ann" }).to_string();
    let answer = api.ask("POST", "/offline/v1/c/pull", None, &wrong).await;
    answer.refused(401, "unauthorized");

    let insert = |id: &str| json!({ "op": "insert", "id": id, "document": { "n": 1 } });
    let next = json!({ "op": "patch", "id": "a", "patch": { "n": 2 }, "if_revision": 0 });
    let changes = json!([
        { "key": "one", "operations": [insert("a")] },
        { "key": "two", "operations": [next] },
        { "key": "three", "operations": [insert("b"), insert("a")] },
        { "key": "four", "operations": [insert("c")] },
    ]);
    let push = json!({ "client": "x", "changes": changes });
    let answer = api.done("POST", "/offline/v1/c/push", Some(KEY), &push).await;
    let results = answer["results"].as_array().unwrap();
    assert_eq!((results.len(), &answer["accepted"]), (3, &"two".into()), "{answer}");
    assert_eq!(results[2]["refused"]["code"], "already_exists");
    assert_eq!(results[2]["refused"]["index"], 1);
    let all = api.get("/api/c").await.json();
    let all: Vec<_> = all["items"].as_array().unwrap().iter().map(|found| &found["n"]).collect();
    assert_eq!(all, [2], "nothing of a refused change is done");

    // A repeated change is as old as it was, whatever others have written since.
    api.write(Method::PUT, "/api/c/other", "{}").await;
    let push = json!({ "client": "x", "changes": [{ "key": "two", "operations": [insert("a")] }] });
    let again = api.done("POST", "/offline/v1/c/push", Some(KEY), &push).await;
    assert_eq!(again["results"][0]["revision"], results[1]["revision"], "{again}");

    // The same change by two requests at once, as after a lost answer: neither refuses it.
    let mut accepted = again["accepted"].clone();
    for round in 0..20 {
        api.write(Method::PUT, "/api/c/gone", "{}").await;
        let key = round.to_string();
        let change = json!({ "key": key, "operations": [{ "op": "delete", "id": "gone" }] });
        let push = json!({ "client": "x", "accepted": accepted, "changes": [change] });
        let push = || api.done("POST", "/offline/v1/c/push", Some(KEY), &push);
        let (one, other) = futures::future::join(push(), push()).await;
        for answer in [one, other] {
            assert!(answer["results"][0]["revision"].is_u64(), "{answer}");
        }
        accepted = key.into();
    }
    api.end().await;
}

/// A restored phone, or the copy of a virtual machine, has the name of a client that has gone on.
#[tokio::test(flavor = "multi_thread")]
async fn cloned_clients_are_told_apart() {
    let api = TestApi::start().await;
    api.create("c").await;
    let push = |client: &str, accepted: Value, ids: &[&str]| {
        let change = |id: &&str| {
            let insert = json!({ "op": "insert", "id": id, "document": {} });
            json!({ "key": format!("key of {id}"), "operations": [insert] })
        };
        let changes: Vec<Value> = ids.iter().map(change).collect();
        json!({ "client": client, "accepted": accepted, "changes": changes }).to_string()
    };
    let ask = |body: String| {
        let api = &api;
        async move { api.ask("POST", "/offline/v1/c/push", Some(KEY), &body).await }
    };
    // Both have made `a` before they were cloned: it is the same change.
    assert_eq!(ask(push("x", Value::Null, &["a", "b"])).await.json()["accepted"], "key of b");
    ask(push("x", Value::Null, &["a", "c"])).await.refused(409, "client_diverged");
    ask(push("x", "key of a".into(), &["c"])).await.refused(409, "client_diverged");
    let again = ask(push("y", Value::Null, &["a", "c"])).await.json();
    assert_eq!(again["results"][0]["refused"]["code"], "already_exists", "{again}");
    let rest = ask(push("y", Value::Null, &["c"])).await.json();
    assert_eq!(rest["accepted"], "key of c", "{rest}");
    let next = ask(push("x", "key of b".into(), &["d"])).await.json();
    assert_eq!(next["accepted"], "key of d", "{next}");
    let all = api.get("/api/c").await.json();
    assert_eq!(all["items"].as_array().unwrap().len(), 4, "{all}");
    api.end().await;
}

/// Rights that are gone while a pull reads, and come back, must not hide what it reads: the digest
/// is the same before and afterwards.
#[tokio::test(flavor = "multi_thread")]
async fn changes_are_read_by_the_rights_of_their_digest() {
    let api = TestApi::start().await;
    api.create("c").await;
    let policy = json!({ "operation": "select", "roles": ["anon"], "using": {} });
    let path = "/admin/collections/c/policies/open";
    api.done("PUT", path, Some(KEY), &policy).await;
    api.write(Method::PUT, "/api/c/a", "{}").await;

    let nowhere = http::Extensions::new();
    let admitting =
        authorize_request(&api.state, &HeaderMap::new(), &nowhere, RouteAccess::OPEN).await;
    let (permit, caller) = admitting.unwrap();
    let fresh = Freshness { mode: FreshnessMode::Linearizable, as_of: None };
    let documents = DocumentReader::open_table(&api.state, &caller, fresh, "c").await.unwrap();
    api.done("DELETE", path, Some(KEY), &Value::Null).await;
    let mut changes = documents.changes(caller, 0, None, 10);
    let part = changes.next().await.unwrap().unwrap();
    assert_eq!((part.changes.len(), part.last), (1, true));
    drop((documents, changes, permit));
    api.end().await;
}

/// The cluster numbers new documents there. What a client did to them before it knew comes along,
/// also if the first answer was lost, or the client has a new name.
#[tokio::test(flavor = "multi_thread")]
async fn changes_follow_documents_that_get_integer_ids() {
    let api = TestApi::start().await;
    let numbered = json!({ "name": "c", "ids": "integer", "client_history": true });
    api.done("POST", "/admin/collections", Some(KEY), &numbered).await;
    api.write(Method::POST, "/api/c", "{}").await;
    let id = "0197c6a0-1c1e-7f3a-8a44-6f7d3d2b1a00";
    let patch = |key: &str, n: u64, revision: u64| {
        let patch = json!({ "n": n });
        let operation = json!({ "op": "patch", "id": id, "patch": patch, "if_revision": revision });
        json!({ "key": key, "operations": [operation] })
    };
    let insert = json!({ "op": "insert", "id": id, "document": { "n": 1 } });
    let insert = json!({ "key": "one", "operations": [insert] });
    let push = |client: &str, accepted: &Value, changes: &[Value]| {
        let push = json!({ "client": client, "accepted": accepted, "changes": changes });
        let api = &api;
        async move { api.done("POST", "/offline/v1/c/push", Some(KEY), &push).await }
    };
    let given = json!({ id: "0000000000000002" });

    let first = push("x", &Value::Null, &[insert.clone(), patch("two", 2, 0)]).await;
    assert_eq!((&first["accepted"], &first["results"][0]["ids"]), (&"two".into(), &given));
    // A later request; and the same after a lost answer.
    let revision = first["results"][1]["revision"].as_u64().unwrap();
    let changes = [insert.clone(), patch("two", 2, 0), patch("three", 3, revision)];
    for _ in 0..2 {
        let again = push("x", &Value::Null, &changes).await;
        assert_eq!((&again["accepted"], &again["results"][0]["ids"]), (&"three".into(), &given));
    }
    // A clone sends the insert, too, and knows of no other change.
    let revision = api.get("/api/c/0000000000000002").await.json()["_revision"].as_u64().unwrap();
    let clone = push("y", &Value::Null, &[insert, patch("four", 4, revision)]).await;
    assert_eq!((&clone["accepted"], &clone["results"][0]["ids"]), (&"four".into(), &given));

    let all = api.get("/api/c").await.json();
    let all: Vec<_> = all["items"].as_array().unwrap().iter().map(|found| &found["n"]).collect();
    assert_eq!(all, [&Value::Null, &4.into()]);
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn fields_follow_documents_that_get_integer_ids() {
    let api = TestApi::start().await;
    let lists = json!({ "name": "lists", "ids": "integer" });
    api.done("POST", "/admin/collections", Some(KEY), &lists).await;
    let references = json!([{ "field": "list", "collection": "lists" }]);
    let items = json!({ "name": "items", "references": references });
    api.done("POST", "/admin/collections", Some(KEY), &items).await;
    let [root, child, grandchild, unknown] =
        [0, 1, 2, 3].map(|n| format!("0197c6a0-1c1e-7f3a-8a44-6f7d3d2b1a0{n}"));
    let insert =
        |id: &str, document: Value| json!({ "op": "insert", "id": id, "document": document });
    let push = async |collection: &str, changes: Value| {
        let path = format!("/offline/v1/{collection}/push");
        api.done("POST", &path, Some(KEY), &json!({ "client": "x", "changes": changes })).await
    };
    let together = [insert(&root, json!({})), insert(&child, json!({ "parent": root }))];
    let later = [insert(&grandchild, json!({ "parent": child }))];
    let changes =
        json!([{ "key": "1", "operations": together }, { "key": "2", "operations": later }]);
    push("lists", changes).await;
    let item = insert("a", json!({ "list": child, "also": { "in": [root, unknown] } }));
    push("items", json!([{ "key": "1", "operations": [item] }])).await;

    let [first, second] = ["0000000000000001", "0000000000000002"];
    assert_eq!(api.get("/api/lists/0000000000000002").await.json()["parent"], first);
    assert_eq!(api.get("/api/lists/0000000000000003").await.json()["parent"], second);
    let item = api.get("/api/items/a").await.json();
    assert_eq!(item["list"], second, "{item}");
    assert_eq!(item["also"], json!({ "in": [first, unknown] }));
    api.end().await;
}

/// Documents by id are bounded by bytes, as other pages are, and none is left out.
#[tokio::test(flavor = "multi_thread")]
async fn documents_by_id_come_in_pages() {
    let limits = Limits { page_bytes_max: 4 << 10, ..Limits::default() };
    let api = TestApi::with(ApiOptions::default(), limits, Router::new()).await;
    api.create("c").await;
    let mut ids: Vec<String> = (10..60).map(|n| format!("d{n}")).collect();
    for id in &ids {
        let document = json!({ "text": "x".repeat(512) }).to_string();
        api.write(Method::PUT, &format!("/api/c/{id}"), document).await;
    }
    ids.insert(0, "missing".to_owned());
    let (mut rest, mut found, mut pages) = (&ids[..], Vec::new(), 0);
    loop {
        let wanted = json!({ "ids": rest });
        let page = api.done("POST", "/offline/v1/c/pull", Some(KEY), &wanted).await;
        let documents = page["documents"].as_array().unwrap();
        found.extend(documents.iter().map(|found| found["id"].as_str().unwrap().to_owned()));
        pages += 1;
        if page["more"] == false {
            break;
        }
        let last = rest.iter().position(|id| Some(id) == found.last()).unwrap();
        rest = &rest[last + 1..];
    }
    assert_eq!(found, ids[1..]);
    assert!(pages > 2, "{pages}");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn revisions_that_exceed_a_pull_require_a_comparison() {
    let limits = Limits { page_bytes_max: 4 << 10, ..Limits::default() };
    let api = TestApi::with(ApiOptions::default(), limits, Router::new()).await;
    api.create("c").await;
    let first = api.done("POST", "/offline/v1/c/pull", Some(KEY), &json!({})).await;
    let documents = vec![json!({ "text": "x".repeat(1_000) }); 50];
    let large = api.write(Method::POST, "/api/c", json!(documents).to_string()).await;
    api.write(Method::PUT, "/api/c/a", "{}").await;
    for (since, compare, count) in [(first["revision"].clone(), true, 0), (large.into(), false, 1)]
    {
        let request = json!({ "since": since, "access": first["access"] });
        let page = api.done("POST", "/offline/v1/c/pull", Some(KEY), &request).await;
        assert_eq!(page["compare"], compare, "{page}");
        assert_eq!(page["documents"].as_array().unwrap().len(), count, "{page}");
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn anonymous_callers_cannot_replace_the_values_of_each_other() {
    let api = TestApi::start().await;
    let lists = json!({ "name": "lists", "ids": "integer", "client_history": true });
    api.done("POST", "/admin/collections", Some(KEY), &lists).await;
    let open = json!({ "operation": "all", "roles": ["anon"], "using": {} });
    api.done("PUT", "/admin/collections/lists/policies/open", Some(KEY), &open).await;
    let [first, second] = [0, 1].map(|n| format!("0197c6a0-1c1e-7f3a-8a44-6f7d3d2b1a0{n}"));
    for (client, id, document) in [("x", &first, json!({})), ("y", &second, json!({ "of": first }))]
    {
        let operations = json!([{ "op": "insert", "id": id, "document": document }]);
        let push =
            json!({ "client": client, "changes": [{ "key": client, "operations": operations }] });
        api.done("POST", "/offline/v1/lists/push", None, &push).await;
    }
    assert_eq!(api.get("/api/lists/0000000000000002").await.json()["of"], first);
    api.end().await;
}
