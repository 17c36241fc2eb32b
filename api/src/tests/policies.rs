//! Policies at every door: what a caller may not see is in no answer, and what nothing opens is
//! refused.

use serde_json::json;

use super::*;

/// Text that only stands in documents of another user.
const SECRET: &str = "xyzzy";

/// A collection `c` where users own documents, one each, and every signed-in user reads those that
/// are `open`; with the access tokens of two users.
struct NotesFixture {
    api: TestApi,
    ann: String,
    bob: String,
}

impl NotesFixture {
    async fn new() -> Self {
        let api = TestApi::start().await;
        api.create("c").await;
        let (ann, bob) = (
            api.sign_up("ann@x.example", "authenticated").await,
            api.sign_up("bob@x.example", "authenticated").await,
        );
        for policy in [
            json!({ "name": "own", "operation": "all", "roles": ["authenticated"], "using": { "owner": "$auth.uid" } }),
            json!({ "name": "open", "operation": "select", "roles": ["authenticated"], "using": { "open": true } }),
        ] {
            api.done("POST", "/admin/collections/c/policies", Some(KEY), &policy).await;
        }
        let settings = json!({ "defaults": { "owner": "$auth.uid" } });
        api.done("PATCH", "/admin/collections/c", Some(KEY), &settings).await;
        let notes = Self { api, ann, bob };
        notes.done(&notes.ann, "POST", "/api/c", json!({ "id": "a", "text": "first" })).await;
        notes.done(&notes.ann, "PATCH", "/api/c/a", json!({ "text": "mine" })).await;
        notes
            .done(&notes.bob, "POST", "/api/c", json!({ "id": "b", "text": SECRET, "n": 7 }))
            .await;
        notes.done(&notes.bob, "PATCH", "/api/c/b", json!({ "n": 8 })).await;
        notes
    }

    async fn done(&self, who: &str, method: &str, path: &str, body: Value) -> Value {
        self.api.done(method, path, Some(who), &body).await
    }

    async fn status(&self, who: Option<&str>, method: &str, path: &str, body: &Value) -> u16 {
        self.api.ask(method, path, who, &body.to_string()).await.status.as_u16()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn policies_hide_documents_on_every_route() {
    let notes = NotesFixture::new().await;
    let revision = notes.api.get("/api/c").await.header("aerodb-revision").to_owned();
    let get = json!({ "operations": [{ "op": "get", "collection": "c", "id": "b" }] });
    let query = |body: Value| ("POST", "/api/c/query".to_owned(), body);
    let read = |path: &str| ("GET", path.to_owned(), Value::Null);
    let doors = [
        read("/api/c"),
        read("/api/c?filter=%7B%22owner%22:%7B%22$exists%22:true%7D%7D&order=text.desc"),
        read("/api/c?filter=%7B%22$or%22:%5B%7B%22n%22:8%7D,%7B%22id%22:%22b%22%7D%5D%7D"),
        read("/api/c/b"),
        read(&format!("/api/c/b?as_of={revision}")),
        read(&format!("/api/c?as_of={revision}")),
        read("/api/c/b/_history"),
        read("/api/c/_changes"),
        read("/api/c/_changes?filter=%7B%22n%22:8%7D"),
        read("/api/c/_changes?images=none"),
        read("/rest/v1/c?select=*"),
        read("/rest/v1/c?text=eq.xyzzy"),
        query(json!({ "group_by": ["text"], "aggregates": { "n": { "max": "n" } } })),
        query(json!({ "distinct": "text" })),
        query(json!({ "filter": { "n": { "$gte": 1 } }, "count": "exact" })),
        ("POST", "/transactions".to_owned(), get),
    ];
    for (method, path, body) in &doors {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let ask = |who| notes.api.ask(method, path, who, &body);
        let text = |answer: &TestResponse| String::from_utf8_lossy(&answer.body).into_owned();
        let bobs = ask(Some(&notes.bob)).await;
        let shows = text(&bobs).contains(SECRET) || path.contains("images");
        assert!(bobs.status.is_success() && shows, "{path}: {bobs:?}");
        for who in [Some(&*notes.ann), None] {
            let answer = ask(who).await;
            let shown = text(&answer);
            assert!(
                !shown.contains(SECRET) && !shown.contains("\"n\":8"),
                "{method} {path}: {shown}"
            );
            let names = shown.contains(r#""id":"b""#) && !path.starts_with("/transactions");
            assert!(!names, "{method} {path}: {shown}");
            if who.is_none() && !path.starts_with("/rest") {
                assert_eq!(answer.status, 401, "{method} {path}: {shown}");
            }
        }
    }
    // Streams of other forms.
    for form in ["application/x-ndjson", "text/csv"] {
        let bearer = format!("Bearer {}", notes.ann);
        let request = Request::get("/api/c").header("accept", form).header("authorization", bearer);
        let answer = notes.api.service.answer(request.body(Body::empty()).unwrap()).await;
        let body = axum::body::to_bytes(answer.into_body(), ANSWER_BYTES_MAX).await.unwrap();
        let text = String::from_utf8_lossy(&body);
        assert!(text.contains("mine") && !text.contains(SECRET), "{form}: {text}");
    }
    notes.api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn write_by_filter_on_one_id_treats_a_forbidden_document_as_missing() {
    let notes = NotesFixture::new().await;
    notes.done(&notes.bob, "POST", "/api/c", json!({ "id": "o", "open": true })).await;
    for (method, body) in [("PATCH", r#"{"n":0}"#), ("DELETE", "")] {
        // Ann cannot see `b`, can only read `o`, and owns `a`.
        for (id, expected) in [("missing", 0), ("b", 0), ("o", 0), ("a", 1)] {
            let path = format!("/api/c?filter=%7B%22id%22:%22{id}%22%7D");
            let response = notes.api.ask(method, &path, Some(&notes.ann), body).await;
            let result: Value = serde_json::from_slice(&response.body).unwrap();
            assert_eq!(result["matched"], expected, "{method} {id}: {result}");
        }
    }
    assert_eq!(notes.done(&notes.bob, "GET", "/api/c/b", Value::Null).await["n"], 8);
    assert_eq!(notes.done(&notes.bob, "GET", "/api/c/o", Value::Null).await["n"], Value::Null);
    notes.api.end().await;
}

/// A document that became private is hidden in every earlier revision. One that was deleted counts
/// as it last was.
#[tokio::test(flavor = "multi_thread")]
async fn former_versions_are_hidden_with_their_document() {
    let notes = NotesFixture::new().await;
    let help = json!({ "name": "help", "operation": "update", "using": { "open": true } });
    notes.api.done("POST", "/admin/collections/c/policies", Some(KEY), &help).await;
    let opened = notes.done(&notes.bob, "PATCH", "/api/c/b", json!({ "open": true })).await;
    let revision = opened["_revision"].to_string();
    let first = notes.done(&notes.ann, "GET", "/api/c?limit=1", Value::Null).await;
    let cursor = first["next_cursor"].as_str().unwrap();
    let query = |body: Value| ("POST", "/api/c/query".to_owned(), PLAIN, body);
    let read = |path: &str| ("GET", path.to_owned(), PLAIN, Value::Null);
    let as_of = opened["_revision"].clone();
    let bearer = format!("Bearer {}", notes.ann);
    let shown = async |(method, path, header, body): &(&str, String, (&str, &str), Value)| {
        let headers = [("authorization", &*bearer), ("content-type", "application/json"), *header];
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let answer = notes.api.send(method.parse().unwrap(), path, &headers, body).await;
        String::from_utf8_lossy(&answer.body).contains(SECRET)
    };
    let ways = [
        read(&format!("/api/c/b?as_of={revision}")),
        read(&format!("/api/c?as_of={revision}")),
        read(&format!("/api/c?limit=1&cursor={cursor}")),
        read("/api/c/b/_history"),
        read("/api/c/_changes"),
        ("GET", "/rest/v1/c".to_owned(), ("aerodb-as-of", &*revision), Value::Null),
        query(json!({ "group_by": ["text"], "as_of": as_of })),
        // The answer to a repeated request is a former version, too.
        ("PATCH", "/api/c/b".to_owned(), ("idempotency-key", "k"), json!({ "seen": true })),
    ];
    for way in &ways {
        assert!(shown(way).await, "{way:?}");
    }
    notes.done(&notes.bob, "PATCH", "/api/c/b", json!({ "open": false })).await;
    for way in &ways {
        assert!(!shown(way).await, "{way:?}");
    }
    let changes = notes.api.ask("GET", "/api/c/_changes", Some(&notes.ann), "").await;
    let changes = String::from_utf8(changes.body.to_vec()).unwrap();
    let of_b = changes.lines().filter(|line| line.contains(r#""id":"b""#)).collect::<Vec<_>>();
    assert!(of_b.len() == 1 && of_b[0].contains(r#""type":"delete""#), "{changes}");

    notes.done(&notes.bob, "PATCH", "/api/c/b", json!({ "open": true })).await;
    notes.done(&notes.bob, "DELETE", "/api/c/b", Value::Null).await;
    for way in &ways {
        assert!(shown(way).await, "deleted: {way:?}");
    }
    notes.api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn policies_limit_counts_to_visible_documents() {
    let notes = NotesFixture::new().await;
    for count in ["exact", "estimated"] {
        let page =
            notes.done(&notes.ann, "GET", &format!("/api/c?count={count}"), Value::Null).await;
        assert_eq!(
            (&page["count"], page["items"].as_array().unwrap().len()),
            (&json!(1), 1),
            "{count}: {page}"
        );
    }
    let sum = json!({ "aggregates": { "all": { "count": "*" }, "n": { "sum": "n" } } });
    let groups = notes.done(&notes.ann, "POST", "/api/c/query", sum).await;
    assert_eq!(groups["items"], json!([{ "all": 1, "n": 0 }]));
    for path in ["/api/c/explain", "/admin/collections/c/stats"] {
        let method = if path.starts_with("/api") { "POST" } else { "GET" };
        assert_eq!(notes.status(Some(&notes.ann), method, path, &json!({})).await, 403, "{path}");
    }
    notes.api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn collections_without_policies_are_refused_and_tables_are_empty() {
    let notes = NotesFixture::new().await;
    notes.api.create("closed").await;
    notes.api.write(Method::PUT, "/api/closed/a", r#"{"n":1}"#).await;
    let document = json!({ "n": 1 });
    for (method, path, body) in [
        ("GET", "/api/closed", &Value::Null),
        ("GET", "/api/closed/a", &Value::Null),
        ("GET", "/api/closed/a/_history", &Value::Null),
        ("GET", "/api/closed/_changes", &Value::Null),
        ("POST", "/api/closed/query", &json!({})),
        ("POST", "/api/closed", &document),
        ("POST", "/api/closed?dry_run=true", &document),
        ("PUT", "/api/closed/a", &document),
        ("PATCH", "/api/closed/a", &document),
        ("DELETE", "/api/closed/a", &Value::Null),
        ("PATCH", "/api/closed?filter=%7B%7D", &document),
        ("DELETE", "/api/closed?filter=%7B%7D", &Value::Null),
        ("POST", "/rest/v1/closed", &document),
        ("PATCH", "/rest/v1/closed?id=eq.a", &document),
        ("DELETE", "/rest/v1/closed?id=eq.a", &Value::Null),
        (
            "POST",
            "/transactions",
            &json!({ "operations": [{ "op": "delete", "collection": "closed", "id": "a" }] }),
        ),
    ] {
        assert_eq!(
            notes.status(Some(&notes.ann), method, path, body).await,
            403,
            "{method} {path}"
        );
        assert_eq!(notes.status(None, method, path, body).await, 401, "{method} {path}");
    }
    for who in [Some(&*notes.ann), None] {
        let rows = notes.api.ask("GET", "/rest/v1/closed", who, "").await;
        assert_eq!((rows.status.as_u16(), rows.json()), (200, json!([])));
    }
    assert_eq!(notes.api.get("/api/closed/a").await.json()["n"], 1);
    notes.api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hidden_documents_are_404_for_every_method() {
    let notes = NotesFixture::new().await;
    let bearer = format!("Bearer {}", notes.ann);
    let revision = notes.api.get("/api/c/b").await.json()["_revision"].to_string();
    for (method, id) in
        [("PATCH", "b"), ("DELETE", "b"), ("PUT", "b"), ("GET", "b"), ("PATCH", "nothing")]
    {
        for tag in [format!("\"{revision}\""), "\"1\"".to_owned()] {
            let headers = [
                ("authorization", &*bearer),
                ("if-match", &*tag),
                ("content-type", "application/json"),
            ];
            let request = headers
                .iter()
                .fold(Request::builder(), |request, (name, value)| request.header(*name, *value));
            let request = request
                .method(method)
                .uri(format!("/api/c/{id}"))
                .body(Body::from(r#"{"n":1}"#))
                .unwrap();
            let answer = notes.api.service.answer(request).await;
            assert_eq!(answer.status(), 404, "{method} {id} {tag}");
            assert!(answer.headers().get("etag").is_none());
        }
    }
    // One that is shown to all and changed by its owner.
    notes.done(&notes.bob, "PATCH", "/api/c/b", json!({ "open": true })).await;
    assert_eq!(notes.status(Some(&notes.ann), "GET", "/api/c/b", &Value::Null).await, 200);
    assert_eq!(notes.status(Some(&notes.ann), "PATCH", "/api/c/b", &json!({ "n": 1 })).await, 403);
    assert_eq!(notes.status(Some(&notes.ann), "DELETE", "/api/c/b", &Value::Null).await, 403);
    let changed =
        notes.done(&notes.ann, "PATCH", "/api/c?filter=%7B%7D", json!({ "seen": true })).await;
    assert_eq!((&changed["matched"], &changed["modified"]), (&json!(1), &json!(1)));
    assert_eq!(
        notes.status(Some(&notes.ann), "PATCH", "/api/c/a", &json!({ "owner": "bob" })).await,
        403
    );
    notes.api.end().await;
}

/// A header that says nothing.
const PLAIN: (&str, &str) = ("accept", "*/*");

/// Each way to ask for a hidden document is answered as if there were none.
#[tokio::test(flavor = "multi_thread")]
async fn hidden_documents_have_no_side_channel() {
    let notes = NotesFixture::new().await;
    let early =
        notes.done(&notes.bob, "POST", "/api/c", json!({ "id": "hidden", "text": SECRET })).await;
    let late = notes.done(&notes.bob, "PATCH", "/api/c/hidden", json!({ "n": 8 })).await;
    let (bearer, tag) = (format!("Bearer {}", notes.ann), format!("\"{}\"", late["_revision"]));
    let filter = "filter=%7B%22id%22:%22ID%22%7D";
    let transaction = |operation: Value| {
        json!({ "read_revision": early["_revision"], "operations": [operation] }).to_string()
    };
    let get = json!({ "op": "get", "collection": "c", "id": "ID" });
    let with = |name: &str, value: Value| {
        let mut operation = get.clone();
        operation[name] = value;
        transaction(operation)
    };
    let patch = json!({ "op": "patch", "collection": "c", "id": "ID", "patch": {}, "if": { "text": SECRET } });
    let test = json!([{ "op": "test", "path": "/text", "value": SECRET }]).to_string();
    let channels = [
        ("its id", "GET", "/api/c/ID".to_owned(), PLAIN, String::new()),
        ("If-None-Match", "GET", "/api/c/ID".to_owned(), ("if-none-match", &*tag), String::new()),
        ("If-Match", "PATCH", "/api/c/ID".to_owned(), ("if-match", &*tag), r#"{"n":1}"#.to_owned()),
        ("If-Match: *", "DELETE", "/api/c/ID".to_owned(), ("if-match", "*"), String::new()),
        (
            "a test of its fields",
            "PATCH",
            "/api/c/ID".to_owned(),
            ("content-type", "application/json-patch+json"),
            test,
        ),
        ("history", "GET", "/api/c/ID/_history".to_owned(), PLAIN, String::new()),
        ("as_of", "GET", format!("/api/c/ID?as_of={}", late["_revision"]), PLAIN, String::new()),
        ("changes", "GET", format!("/api/c/_changes?{filter}"), PLAIN, String::new()),
        ("an exact count", "GET", format!("/api/c?count=exact&{filter}"), PLAIN, String::new()),
        ("an estimate", "GET", format!("/api/c?count=estimated&{filter}"), PLAIN, String::new()),
        (
            "an estimate of rows",
            "GET",
            "/rest/v1/c?id=eq.ID".into(),
            ("prefer", "count=estimated"),
            String::new(),
        ),
        (
            "explain",
            "POST",
            "/api/c/explain".to_owned(),
            PLAIN,
            r#"{"filter":{"id":"ID"}}"#.to_owned(),
        ),
        ("a change by filter", "PATCH", format!("/api/c?{filter}"), PLAIN, r#"{"n":1}"#.to_owned()),
        ("a deletion by filter", "DELETE", format!("/api/c?{filter}"), PLAIN, String::new()),
        ("read_revision", "POST", "/transactions".to_owned(), PLAIN, transaction(get.clone())),
        ("if_revision", "POST", "/transactions".to_owned(), PLAIN, with("if_revision", json!(1))),
        ("if_exists", "POST", "/transactions".to_owned(), PLAIN, with("if_exists", json!(true))),
        ("a condition", "POST", "/transactions".to_owned(), PLAIN, transaction(patch)),
    ];
    for (channel, method, path, header, body) in channels {
        let ask = async |id: &str| {
            let mut headers = vec![("authorization", &*bearer), header];
            if header.0 != "content-type" {
                headers.push(("content-type", "application/json"));
            }
            let path = path.replace("ID", id);
            let answer = notes
                .api
                .send(method.parse().unwrap(), &path, &headers, body.replace("ID", id))
                .await;
            let mut shown: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
            if let Some(members) = shown.as_object_mut() {
                members.remove("request_id");
            }
            let headers = ["etag", "content-range"].map(|name| answer.header(name).to_owned());
            (answer.status, shown.to_string().replace(id, "ID"), headers)
        };
        let (hidden, missing) = (ask("hidden").await, ask("missing").await);
        assert_eq!(hidden, missing, "{channel}");
    }
    notes.api.end().await;
}

/// That an id or a unique value is taken shows, and nothing else of the document that has it.
#[tokio::test(flavor = "multi_thread")]
async fn conflicts_with_hidden_documents_do_not_name_them() {
    let notes = NotesFixture::new().await;
    let index = json!({ "name": "code", "fields": ["code"], "unique": true });
    notes.api.done("POST", "/admin/collections/c/indexes", Some(KEY), &index).await;
    let taken = json!({ "id": "hidden", "code": 5, "text": SECRET });
    notes.done(&notes.bob, "POST", "/api/c", taken).await;
    let operation =
        json!({ "op": "insert", "collection": "c", "id": "new", "document": { "code": 5 } });
    for (method, path, body, code) in [
        ("POST", "/api/c", json!({ "id": "hidden" }), "already_exists"),
        ("POST", "/api/c", json!({ "id": "new", "code": 5 }), "unique_violation"),
        ("PUT", "/api/c/new", json!({ "code": 5 }), "unique_violation"),
        ("PATCH", "/api/c/a", json!({ "code": 5 }), "unique_violation"),
        ("POST", "/transactions", json!({ "operations": [operation] }), "unique_violation"),
    ] {
        let answer = notes.api.ask(method, path, Some(&notes.ann), &body.to_string()).await;
        let mut shown = answer.refused(409, code);
        shown.as_object_mut().unwrap().remove("request_id");
        let (shown, is_named) = (shown.to_string(), code == "already_exists");
        assert!(
            !shown.contains(SECRET) && !shown.contains("_revision"),
            "{method} {path}: {shown}"
        );
        assert!(is_named || !shown.contains("hidden"), "{method} {path}: {shown}");
    }
    notes.api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cursors_and_idempotency_keys_are_of_one_caller() {
    let notes = NotesFixture::new().await;
    let send = async |who: &str, method: Method, path: &str, body: Value| {
        let bearer = format!("Bearer {who}");
        let headers = [
            ("authorization", &*bearer),
            ("content-type", "application/json"),
            ("idempotency-key", "the same"),
        ];
        let body = if body.is_null() { String::new() } else { body.to_string() };
        notes.api.send(method, path, &headers, body).await
    };
    // Neither the other's answer nor that there was one.
    let of_bob = send(&notes.bob, Method::POST, "/api/c", json!({ "text": "theirs" })).await;
    let of_ann = send(&notes.ann, Method::POST, "/api/c", json!({ "text": "other" })).await;
    assert_eq!(
        (of_bob.status, of_ann.status, &of_ann.json()["text"]),
        (of_ann.status, StatusCode::CREATED, &json!("other"))
    );
    let path = "/api/c?limit=1";
    let cursor = notes.done(&notes.bob, "GET", path, Value::Null).await["next_cursor"].clone();
    let next = format!("{path}&cursor={}", cursor.as_str().unwrap());
    assert_eq!(send(&notes.bob, Method::GET, &next, Value::Null).await.status, 200);
    send(&notes.ann, Method::GET, &next, Value::Null).await.refused(400, "invalid_cursor");
    notes.api.end().await;
}

/// A caller that may write but not read gets no content back, also by a repeated request.
#[tokio::test(flavor = "multi_thread")]
async fn writes_return_documents_only_to_callers_that_may_read_them() {
    let notes = NotesFixture::new().await;
    notes.api.create("inbox").await;
    let policy = json!({ "name": "write to us", "operation": "insert", "roles": ["anon"], "check": { "seen": false } });
    notes.api.done("POST", "/admin/collections/inbox/policies", Some(KEY), &policy).await;
    let written = notes
        .api
        .ask("POST", "/api/inbox", None, r#"{"id":"m","text":"hello","seen":false}"#)
        .await;
    assert_eq!(written.status, 201, "{written:?}");
    let shown = written.json();
    assert_eq!(
        (shown.as_object().unwrap().len(), &shown["id"]),
        (2, &json!("m")),
        "its id and revision: {shown}"
    );
    let refused = notes.api.ask("POST", "/api/inbox", None, r#"{"id":"n","seen":true}"#).await;
    refused.refused(403, "forbidden");
    assert_eq!(notes.api.get("/api/inbox").await.json()["items"].as_array().unwrap().len(), 1);
    notes.api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn policies_are_changed_disabled_and_dropped() {
    let notes = NotesFixture::new().await;
    let api = &notes.api;
    let path = "/admin/collections/c/policies";
    let listed = api.done("GET", path, Some(KEY), &Value::Null).await;
    let own = json!({
        "name": "own", "operation": "all", "roles": ["authenticated"], "using": { "owner": "$auth.uid" },
        "kind": "permissive", "enabled": true,
    });
    assert_eq!((listed["items"].as_array().unwrap().len(), &listed["items"][0]), (2, &own));
    api.ask("POST", path, Some(KEY), &own.to_string()).await.refused(409, "policy_exists");
    let unknown = json!({ "name": "x", "operation": "all", "using": { "owner": "$auth.id" } });
    let refused =
        api.ask("POST", path, Some(KEY), &unknown.to_string()).await.refused(400, "invalid_filter");
    assert_eq!(refused["errors"][0]["path"], "/using/owner");
    let misspelt =
        json!({ "name": "x", "operation": "select", "roles": ["editors"], "using": { "id": "a" } });
    let written = api.done("POST", path, Some(KEY), &misspelt).await;
    assert_eq!(written["warnings"][0]["code"], "no_user", "{written}");
    api.done("DELETE", &format!("{path}/x"), Some(KEY), &Value::Null).await;
    let sees = || notes.status(Some(&notes.ann), "GET", "/api/c/a", &Value::Null);
    assert_eq!(sees().await, 200);
    let disabled =
        api.done("PATCH", &format!("{path}/own"), Some(KEY), &json!({ "enabled": false })).await;
    assert_eq!((&disabled["enabled"], &disabled["using"]), (&json!(false), &own["using"]));
    assert_eq!(sees().await, 404);
    api.done(
        "PUT",
        &format!("{path}/own"),
        Some(KEY),
        &json!({ "operation": "select", "using": {} }),
    )
    .await;
    assert_eq!(sees().await, 200);
    for name in ["own", "open"] {
        api.done("DELETE", &format!("{path}/{name}"), Some(KEY), &Value::Null).await;
    }
    assert_eq!(sees().await, 403);
    api.ask("DELETE", &format!("{path}/own"), Some(KEY), "").await.refused(404, "policy_not_found");
    notes.api.end().await;
}
