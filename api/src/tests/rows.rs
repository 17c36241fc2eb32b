//! `/rest/v1` as supabase-js calls it: what is refused has changed nothing, filters select what
//! they say, and a repeated write gets its first answer.

use aerodb_proto as proto;
use axum::routing::any;
use proto::command::Op;
use serde_json::json;
use tower::ServiceExt;

use super::*;

const JSON: (&str, &str) = ("content-type", "application/json");
const SINGLE: (&str, &str) = ("accept", "application/vnd.pgrst.object+json");
const STRIPPED: (&str, &str) = ("accept", "application/vnd.pgrst.array+json;nulls=stripped");
const RETURN: (&str, &str) = ("prefer", "return=representation");
const MERGE: (&str, &str) = ("prefer", "resolution=merge-duplicates,return=representation");
const IGNORE: (&str, &str) = ("prefer", "resolution=ignore-duplicates,return=representation");

impl TestApi {
    /// People, and notes that refer to them.
    async fn with_notes() -> Self {
        let api = Self::start().await;
        api.create("people").await;
        let notes = json!({ "name": "notes", "references": [{ "field": "author", "collection": "people" }] });
        api.write(Method::POST, "/admin/collections", notes.to_string()).await;
        let people = json!([{ "id": "ann" }, { "id": "bob" }, { "id": "cat" }]);
        api.write(Method::POST, "/api/people", people.to_string()).await;
        let notes = json!([
            { "id": "a", "n": 1, "author": "ann" },
            { "id": "b", "n": 2, "author": "ann" },
            { "id": "c", "n": 3, "author": "bob" },
        ]);
        api.write(Method::POST, "/api/notes", notes.to_string()).await;
        api
    }

    /// Sends `asked`, which is `METHOD PATH BODY`, to `/rest/v1`.
    async fn rest(&self, asked: &str, headers: &[(&str, &str)]) -> TestResponse {
        let mut parts = asked.splitn(3, ' ');
        let mut next = || parts.next().unwrap_or_default().to_owned();
        let (method, path, body) = (next(), format!("/rest/v1/{}", next()), next());
        self.send(method.parse().unwrap(), &path, &[&[JSON][..], headers].concat(), body).await
    }

    /// Sends `asked` and expects the status, then the ids of the rows or the code of the error.
    async fn expect(&self, asked: &str, headers: &[(&str, &str)], expected: &str) -> TestResponse {
        let answer = self.rest(asked, headers).await;
        let shown = match answer.body.is_empty() {
            true => String::new(),
            false => ids(&answer.json()),
        };
        let shown = format!("{} {shown}", answer.status.as_u16());
        assert_eq!(shown.trim(), expected, "{asked} {headers:?}: {answer:?}");
        answer
    }

    /// Makes a unique index on `fields` of `c`, and waits until it is built.
    async fn unique_index(&self, fields: &[&str]) {
        self.built_index(json!({ "name": fields[0], "fields": fields, "unique": true })).await;
    }

    /// Makes an index of `c`, and waits until it is built.
    async fn built_index(&self, index: Value) {
        self.write(Method::POST, "/admin/collections/c/indexes", index.to_string()).await;
        let ready = async {
            let path = format!("/admin/collections/c/indexes/{}", index["name"].as_str().unwrap());
            while self.get(&path).await.json()["state"] != "ready" {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        timeout(PATIENCE, ready).await.expect("the index is built");
    }

    /// The ids of all documents in a collection.
    async fn ids(&self, collection: &str) -> String {
        ids(&self.get(&format!("/api/{collection}")).await.json()["items"])
    }
}

fn ids(body: &Value) -> String {
    match body {
        Value::Array(rows) => rows.iter().map(ids).collect::<Vec<_>>().join(","),
        Value::Object(row) => {
            let text = row.get("code").or(row.get("id")).cloned().unwrap_or_default();
            text.as_str().map_or(text.to_string(), str::to_owned)
        }
        other => other.to_string(),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn refused_writes_have_changed_nothing() {
    let api = TestApi::with_notes().await;
    let before = api.get("/api/notes").await.json()["items"].clone();
    for (asked, headers, expected) in [
        (r#"POST notes [{"id":"x"},{"id":"y"}]"#, &[SINGLE][..], "406 PGRST116"),
        ("POST notes []", &[SINGLE], "406 PGRST116"),
        (r#"POST notes [{"id":"x"},{"id":"a","n":9}]"#, &[SINGLE, MERGE], "406 PGRST116"),
        (r#"POST notes {"id":"a","n":9}"#, &[SINGLE, IGNORE], "406 PGRST116"),
        (r#"POST notes?select=id,nothing(id) {"id":"x"}"#, &[RETURN], "400 PGRST200"),
        (r#"POST notes?select=people(nothing(id)) {"id":"x"}"#, &[RETURN], "400 PGRST200"),
        (r#"POST notes?select=people(...nothing(id)) {"id":"x"}"#, &[RETURN], "400 PGRST200"),
        (
            r#"POST notes?select=people(id)&people.order=id.up {"id":"x"}"#,
            &[RETURN],
            "400 PGRST100",
        ),
        (r#"POST notes?select=people(id)&people.id=is.7 {"id":"x"}"#, &[MERGE], "400 PGRST100"),
        (r#"PATCH notes?id=eq.a&select=nothing(id) {"n":9}"#, &[RETURN], "400 PGRST200"),
        (r#"PATCH notes?n=gt.1 {"n":9}"#, &[SINGLE], "406 PGRST116"),
        ("DELETE notes?id=eq.a&select=nothing(id)", &[RETURN], "400 PGRST200"),
        ("DELETE notes?id=eq.a&select=people(id),people(*)", &[RETURN], "400 42712"),
        (r#"POST notes [{"id":"a","n":9},{"id":"a","n":8}]"#, &[MERGE], "400 21000"),
    ] {
        api.expect(asked, headers, expected).await;
        assert_eq!(api.get("/api/notes").await.json()["items"], before, "{asked}");
    }
    api.end().await;
}

/// As supabase-js inserts several rows: it names the columns that any of them has.
#[tokio::test(flavor = "multi_thread")]
async fn named_columns_are_written_and_others_ignored() {
    let api = TestApi::start().await;
    let defaults = json!({ "name": "c", "defaults": { "at": "now", "n": 1 } });
    api.write(Method::POST, "/admin/collections", defaults.to_string()).await;
    let default = ("prefer", "return=representation,missing=default");
    for (asked, headers, expected) in [
        (
            r#"POST c?columns=%22id%22,%22at%22 [{"id":"a","at":"x","s":7},{"id":"b"}]"#,
            RETURN,
            json!([{ "id": "a", "at": "x", "n": 1 }, { "id": "b", "at": null, "n": 1 }]),
        ),
        (
            r#"POST c?columns=id,at [{"id":"d","at":"x"},{"id":"e"}]"#,
            default,
            json!([{ "id": "d", "at": "x", "n": 1 }, { "id": "e", "at": "now", "n": 1 }]),
        ),
        (
            r#"POST c?columns=id,at [{"id":"a"},{"id":"f"}]"#,
            MERGE,
            json!([{ "id": "a", "at": "x", "n": 1 }, { "id": "f", "at": null, "n": 1 }]),
        ),
        (
            r#"PATCH c?id=eq.a&columns=n,at {"n":2,"s":7}"#,
            RETURN,
            json!([{ "id": "a", "at": null, "n": 2 }]),
        ),
    ] {
        let answer = api.rest(asked, &[headers]).await;
        assert_eq!(answer.json(), expected, "{asked}");
    }
    let closed = json!({ "name": "d", "schema": { "additionalProperties": false, "properties": { "n": {} } } });
    api.write(Method::POST, "/admin/collections", closed.to_string()).await;
    api.expect(r#"POST d?columns=n,m [{"n":1}]"#, &[], "400 PGRST204").await;
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn limits_and_offsets_choose_the_rows() {
    let api = TestApi::with_notes().await;
    for (asked, headers, expected) in [
        ("GET notes?order=id&limit=1", &[SINGLE][..], "200 a"),
        ("GET notes?order=id.desc&offset=1&limit=1", &[SINGLE], "200 b"),
        ("GET notes?order=id", &[SINGLE, ("range", "0-0")], "200 a"),
        ("GET notes?order=id&limit=2", &[SINGLE], "406 PGRST116"),
        ("GET notes?order=id", &[SINGLE], "406 PGRST116"),
        ("GET notes?order=id&limit=0", &[SINGLE], "406 PGRST116"),
        (r#"PATCH notes?n=gt.0&limit=0 {"n":9}"#, &[RETURN], "200"),
        (r#"PATCH notes?n=gt.0&limit=0 {"n":9}"#, &[], "204"),
        (r#"PATCH notes?n=gt.0&order=id&limit=1 {"n":0}"#, &[SINGLE], "200 a"),
        ("DELETE notes?n=gte.0&limit=0", &[], "204"),
        ("DELETE notes?n=gte.0&limit=0", &[RETURN], "200"),
        ("DELETE notes?n=gte.0&order=id&limit=1&offset=1", &[RETURN], "200 b"),
        ("DELETE notes?n=gte.0&order=id&offset=1", &[], "204"),
    ] {
        api.expect(asked, headers, expected).await;
    }
    assert_eq!(api.ids("notes").await, "a");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lists_of_values_spare_what_they_name() {
    let api = TestApi::start().await;
    api.create("sizes").await;
    let sizes = json!([{ "id": "5", "s": "5\"" }, { "id": "6", "s": "6\"" }, { "id": "7", "s": "[7" }, { "id": "8", "s": "8" }]);
    api.write(Method::POST, "/api/sizes", sizes.to_string()).await;
    api.expect("GET sizes?s=in.(5%22,6%22)", &[], "200 5,6").await;
    api.expect("GET sizes?s=in.(%5B7,8)", &[], "200 7,8").await;
    api.expect("GET sizes?or=(s.eq.5%22,s.eq.%5B7)", &[], "200 5,7").await;
    api.expect("DELETE sizes?s=not.in.(5%22,6%22,%5B7)", &[RETURN], "200 8").await;
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn conditions_ask_for_embedded_rows_at_any_depth() {
    let api = TestApi::with_notes().await;
    for (asked, expected) in [
        ("GET people?select=id,notes(id)&notes=is.null", "200 cat"),
        ("GET people?select=id,notes(id)&or=(notes.is.null,id.eq.bob)", "200 bob,cat"),
        ("GET people?select=id,notes(id)&not.or=(notes.is.null,id.eq.bob)", "200 ann"),
        (
            "GET people?select=id,notes(id)&or=(and(notes.not.is.null,id.eq.bob),id.eq.cat)",
            "200 bob,cat",
        ),
        (
            "GET people?select=id,notes(id)&notes.n=gt.2&or=(notes.not.is.null,id.eq.cat)",
            "200 bob,cat",
        ),
        ("GET notes?select=id,people(id)&or=(people.is.null,id.eq.c)", "200 c"),
        ("DELETE people?select=id,notes(id)&notes=is.null", "204"),
    ] {
        api.expect(asked, &[], expected).await;
    }
    assert_eq!(api.ids("people").await, "ann,bob");
    // Within the embedded rows, too.
    let asked = "GET people?select=id,notes(id,people(id))&notes.people=is.null&id=eq.ann";
    assert_eq!(api.rest(asked, &[]).await.json(), json!([{ "id": "ann", "notes": [] }]));
    api.end().await;
}

/// supabase-js names the columns of all rows: what one of them lacks is null, which equals no key.
#[tokio::test(flavor = "multi_thread")]
async fn upserts_find_no_row_by_the_default_of_a_named_column() {
    let api = TestApi::start().await;
    let collection = json!({ "name": "c", "defaults": { "owner": "me" } });
    api.write(Method::POST, "/admin/collections", collection.to_string()).await;
    api.unique_index(&["owner"]).await;
    api.write(Method::PUT, "/api/c/a", r#"{"owner":"me","n":1}"#).await;
    let path = "POST c?columns=owner,n&on_conflict=owner&select=owner,n";
    let written = api.rest(&format!(r#"{path} [{{"owner":"x","n":1}},{{"n":2}}]"#), &[MERGE]).await;
    assert_eq!(written.json(), json!([{ "owner": "x", "n": 1 }, { "owner": null, "n": 2 }]));
    assert_eq!(api.get("/api/c/a").await.json()["n"], 1);
    let default = "return=representation,resolution=merge-duplicates,missing=default";
    let written = api.rest(&format!(r#"{path} [{{"n":3}}]"#), &[("prefer", default)]).await;
    assert_eq!(written.json(), json!([{ "owner": "me", "n": 3 }]));
    assert_eq!(api.get("/api/c/a").await.json()["n"], 3);
    api.end().await;
}

/// The collection forbids to read all documents, so each look-up goes by an index.
#[tokio::test(flavor = "multi_thread")]
async fn large_upserts_find_rows_by_an_index() {
    const ROWS: usize = 100;
    let api = TestApi::start().await;
    api.write(Method::POST, "/admin/collections", r#"{"name":"c","full_scans":false}"#).await;
    for fields in [&["mail"][..], &["a", "b"]] {
        api.unique_index(fields).await;
    }
    let rows = |from: usize, more: Value| {
        let row = |n: usize| {
            let mut row = json!({ "mail": format!("{n}@x.example"), "a": n % 10, "b": n });
            row.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
            row
        };
        Value::from((from..from + ROWS).map(row).collect::<Vec<_>>())
    };
    let first = api.rest(&format!("POST c {}", rows(0, json!({}))), &[RETURN]).await.json();
    for (round, columns) in ["mail", "a,b", "b,a"].into_iter().enumerate() {
        let asked = format!("POST c?on_conflict={columns} {}", rows(0, json!({ "round": round })));
        let merged = api.rest(&asked, &[MERGE]).await;
        assert_eq!(merged.status, 200, "{columns}: {merged:?}");
        let merged = merged.json();
        assert_eq!((ids(&merged), &merged[99]["round"]), (ids(&first), &json!(round)), "{columns}");
        let asked = format!("POST c?on_conflict={columns} {}", rows(round * 10 + 10, json!({})));
        let added = api.rest(&asked, &[IGNORE]).await.json();
        assert_eq!(added.as_array().map(Vec::len), Some(10), "{columns}");
    }
    // What the query reads that such an upsert makes, beside the one with an `$or` of all keys.
    let mails: Vec<_> = (0..33).map(|n| format!("{n}@x.example")).collect();
    let any: Vec<_> = mails.iter().map(|mail| json!({ "mail": mail })).collect();
    let read = async |filter: Value| {
        let query = json!({ "filter": filter, "analyze": true });
        api.send(Method::POST, "/api/c/explain", &[JSON], query.to_string()).await.json()
    };
    let listed = read(json!({ "mail": { "$in": mails } })).await;
    assert_eq!(listed["actual"]["examined"], 33, "{listed}");
    assert_eq!(read(json!({ "$or": any })).await["code"], "full_scan_forbidden");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn text_searches_select_rows_beside_other_filters() {
    const COUNT: (&str, &str) = ("prefer", "count=exact");
    let api = TestApi::start().await;
    api.create("c").await;
    let rows = json!([
        { "id": "a", "n": 1, "body": "Rafts elect leaders" },
        { "id": "b", "n": 2, "body": "The log of a raft" },
        { "id": "c", "n": 3, "body": "A cluster" },
        { "id": "d", "n": 4 },
    ]);
    api.write(Method::POST, "/api/c", rows.to_string()).await;
    api.built_index(json!({ "name": "fts", "text": ["body"] })).await;
    for (asked, expected) in [
        ("GET c?body=wfts.raft%20-log", "200 a"),
        ("GET c?body=phfts.elect%20leader", "200 a"),
        ("GET c?fts=fts(english).raft%20%26%20log", "200 b"),
        ("GET c?body=not.plfts.raft", "200 c"),
        ("GET c?fts=not.plfts.raft", "200 c,d"),
        ("GET c?body=wfts.laeders", "200"),
        ("GET c?body=wfts(fuzzy).laeders", "200 a"),
        ("GET c?body=wfts(forgiving).laeders", "200 a"),
        ("GET c?fts=wfts(fuzzy).laeders&order=_relevance", "200 a"),
        ("GET c?body=wfts.raft&n=gt.1", "200 b"),
        ("GET c?body=wfts.raft&n=gt.1&order=_relevance.desc", "200 b"),
    ] {
        api.expect(asked, &[COUNT], expected).await;
    }
    for (asked, excerpts) in [
        ("fts=wfts.leader", json!({ "body": "Rafts elect <mark>leaders</mark>" })),
        ("body=wfts.leader", json!({ "body": "Rafts elect <mark>leaders</mark>" })),
        ("id=eq.a", Value::Null),
    ] {
        let found = api.get(&format!("/rest/v1/c?select=id,_excerpts&{asked}")).await;
        assert_eq!(found.json(), json!([{ "id": "a", "_excerpts": excerpts }]), "{asked}");
    }
    let ranked = api.get("/rest/v1/c?select=_relevance&fts=wfts.leader&order=_relevance").await;
    assert!(ranked.json()[0]["_relevance"].is_number(), "{ranked:?}");
    api.expect("DELETE c?body=wfts.raft&n=eq.1", &[RETURN], "200 a").await;
    assert_eq!(api.ids("c").await, "b,c,d");
    api.end().await;
}

/// As in SQL, nothing is near null. That is no mistake of the caller's.
#[tokio::test(flavor = "multi_thread")]
async fn searches_for_null_find_no_rows() {
    let api = TestApi::start().await;
    api.create("c").await;
    let rows = json!([
        { "id": "a", "body": "raft", "v": [1, 0] },
        { "id": "b", "body": "log", "v": [0, 1] },
    ]);
    api.write(Method::POST, "/api/c", rows.to_string()).await;
    api.built_index(json!({ "name": "fts", "text": ["body"] })).await;
    for (name, query) in [
        ("near", "c?v=near.$v&order=_distance"),
        ("with", "c?body=wfts.$q&order=_relevance"),
        ("either", "c?or=(body.wfts.$q,v.near.$v)&order=_relevance,_distance"),
    ] {
        let body = json!({ "query": query }).to_string();
        api.write(Method::PUT, &format!("/admin/queries/{name}"), body).await;
    }
    for (name, arguments, expected) in [
        ("near", json!({ "v": [1, 0] }), "a,b"),
        ("near", json!({ "v": null }), ""),
        ("with", json!({ "q": null }), ""),
        ("either", json!({ "q": "log", "v": [1, 0] }), "b,a"),
        ("either", json!({ "q": "log", "v": null }), "b"),
        ("either", json!({ "q": null, "v": [0, 1] }), "b,a"),
        ("either", json!({ "q": null, "v": null }), ""),
    ] {
        let path = format!("/rest/v1/rpc/{name}");
        let found = api.done("POST", &path, Some(KEY), &arguments).await;
        assert_eq!(ids(&found), expected, "{name} {arguments}");
    }
    let path = "/rest/v1/rpc/near";
    let refused = api.ask("POST", path, Some(KEY), r#"{"v":"no vector"}"#).await;
    assert_eq!(refused.status.as_u16(), 400, "{refused:?}");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ignored_duplicates_are_skipped_and_others_written() {
    let api = TestApi::start().await;
    api.create("c").await;
    for policy in [
        json!({ "name": "add", "operation": "insert", "roles": ["authenticated"], "check": {} }),
        json!({ "name": "own", "operation": "select", "roles": ["authenticated"], "using": { "open": true } }),
    ] {
        api.done("POST", "/admin/collections/c/policies", Some(KEY), &policy).await;
    }
    api.write(Method::PUT, "/api/c/hidden", r#"{"n":1}"#).await;
    let rows = r#"[{"id":"hidden","open":true},{"id":"a","open":true},{"id":"a","n":2}]"#;
    let ann = format!("Bearer {}", api.sign_up("ann@x.example", "authenticated").await);
    let request = Request::post("/rest/v1/c").header("authorization", &ann);
    let request = request.header(IGNORE.0, IGNORE.1).body(Body::from(rows)).unwrap();
    let answer = api.service.answer(request).await;
    let status = answer.status();
    let body = axum::body::to_bytes(answer.into_body(), ANSWER_BYTES_MAX).await.unwrap();
    let written: Value = serde_json::from_slice(&body).unwrap();
    assert_eq!((status.as_u16(), written), (201, json!([{ "id": "a", "open": true }])));
    assert_eq!(api.get("/api/c/hidden").await.json()["n"], 1);
    api.expect(&format!("POST c {rows}"), &[IGNORE], "201").await;
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_by_id_follow_policies_and_sessions_at_once() {
    let api = TestApi::start().await;
    api.create("c").await;
    let own = json!({ "name": "own", "operation": "select", "roles": ["authenticated"], "using": { "open": true } });
    api.done("POST", "/admin/collections/c/policies", Some(KEY), &own).await;
    let ann = format!("Bearer {}", api.sign_up("ann@x.example", "authenticated").await);
    let ann = [("authorization", &*ann)];
    let seen = async || {
        let answer = api.send(Method::GET, "/rest/v1/c?id=eq.a", &ann, Body::empty()).await;
        (answer.status.as_u16(), answer.json().as_array().map(Vec::len))
    };
    assert_eq!(seen().await, (200, Some(0)));
    api.write(Method::PUT, "/api/c/a", r#"{"open":true}"#).await;
    assert_eq!(seen().await, (200, Some(1)));
    api.write(Method::PUT, "/api/c/a", r#"{"open":false}"#).await;
    assert_eq!(seen().await, (200, Some(0)));
    api.write(Method::PUT, "/api/c/a", r#"{"open":true}"#).await;
    assert_eq!(seen().await, (200, Some(1)));
    let policy = "/admin/collections/c/policies/own";
    assert!(api.send(Method::DELETE, policy, &[], Body::empty()).await.status.is_success());
    assert_eq!(seen().await, (200, Some(0)));
    api.done("POST", "/admin/collections/c/policies", Some(KEY), &own).await;
    assert_eq!(seen().await, (200, Some(1)));
    let signed_out = api.send(Method::POST, "/auth/v1/logout", &ann, Body::empty()).await;
    assert!(signed_out.status.is_success());
    assert_eq!(seen().await.0, 401);
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_writes_get_their_first_answer() {
    let api = TestApi::with_notes().await;
    let writes = [
        (r#"PATCH notes?n=eq.1&select=id,n,people(id) {"n":10}"#, &[RETURN][..]),
        (r#"PATCH notes?n=eq.10 {"n":11}"#, &[SINGLE]),
        (r#"POST notes {"id":"d","n":4}"#, &[SINGLE]),
        (r#"POST notes [{"id":"d"},{"id":"e"}]"#, &[IGNORE]),
        (r#"POST notes {"id":"f"}"#, &[IGNORE, SINGLE]),
        (r#"POST notes [{"id":"f","n":6},{"id":"g"}]"#, &[MERGE]),
        ("DELETE notes?n=gte.3&order=n&limit=1", &[RETURN]),
        ("DELETE notes?id=in.(d,e)", &[RETURN]),
        ("DELETE notes?id=eq.f", &[SINGLE]),
    ];
    let write = async |at: usize| {
        let (asked, headers) = writes[at];
        let key = at.to_string();
        let answer = api.rest(asked, &[headers, &[("idempotency-key", &key)]].concat()).await;
        assert!(answer.status.is_success(), "{asked}: {answer:?}");
        answer
    };
    let mut first = Vec::new();
    for at in 0..writes.len() {
        first.push(write(at).await);
    }
    let shown: Vec<String> = first.iter().map(|answer| ids(&answer.json())).collect();
    assert_eq!(shown, ["a", "a", "d", "e", "f", "f,g", "c", "d,e", "f"]);
    // Others match by now.
    api.write(Method::POST, "/api/notes", r#"[{"id":"x","n":1},{"id":"y","n":3}]"#).await;
    let left = api.ids("notes").await;
    for (at, first) in first.iter().enumerate() {
        let again = write(at).await;
        assert_eq!((again.status, again.json()), (first.status, first.json()), "{:?}", writes[at]);
        assert_eq!(again.header("aerodb-revision"), first.header("aerodb-revision"));
    }
    assert_eq!(api.ids("notes").await, left);
    let transact = async || {
        let operations = json!([
            { "op": "patch", "collection": "notes", "id": "b", "patch": { "$inc": { "n": 1 } } },
            { "op": "delete", "collection": "notes", "id": "x" },
        ]);
        let asked = format!("POST rpc/transaction {}", json!({ "operations": operations }));
        api.rest(&asked, &[("idempotency-key", "t")]).await.json()
    };
    let changed = transact().await;
    api.write(Method::PATCH, "/api/notes/b", r#"{"n":7}"#).await;
    assert_eq!((&changed[0]["n"], &transact().await), (&json!(3), &changed));

    let revision = api.write(Method::PUT, "/api/notes/z", "{}").await;
    for name in ["notes", "people"] {
        let collection_id = api.state.catalog().get(name).unwrap().id;
        let watermarks = vec![proto::Watermark { collection_id, revision }];
        let op = Op::AdvanceWatermarks(proto::AdvanceWatermarks { watermarks });
        let command = proto::Command { op: Some(op), ..Default::default() };
        api.handle.write(command, PATIENCE).await.unwrap();
    }
    let refused = api.get(&format!("/api/notes?as_of={}", revision - 1)).await;
    refused.refused(410, "compacted");
    for (at, first) in first.iter().enumerate() {
        let again = write(at).await;
        assert_eq!((again.status, ids(&again.json())), (first.status, ids(&first.json())));
        let again = again.json();
        let row = if again.is_array() { &again[0] } else { &again };
        // The last version of `a` is still there.
        assert_eq!(row["_revision"].is_u64(), at != 1, "{:?}: {again}", writes[at]);
    }
    let known = json!([{ "id": "b", "_revision": changed[0]["_revision"] }, null]);
    assert_eq!(transact().await, known);
    api.end().await;
}

/// More rows than one transaction can read and delete.
#[tokio::test(flavor = "multi_thread")]
async fn repeated_deletions_of_many_rows_get_their_first_answer() {
    let api = TestApi::start().await;
    api.create("c").await;
    let rows: Vec<_> = (0..600).map(|n| json!({ "id": format!("{n:03}"), "n": n })).collect();
    api.write(Method::POST, "/api/c", Value::from(rows).to_string()).await;
    let delete = async || {
        let headers = [RETURN, ("idempotency-key", "k")];
        api.rest("DELETE c?n=lt.550&order=n.desc", &headers).await.json()
    };
    let first = delete().await;
    assert_eq!(first.as_array().map(Vec::len), Some(550));
    api.write(Method::PUT, "/api/c/x", r#"{"n":1}"#).await;
    assert!(delete().await == first, "the same rows come again");
    assert_eq!(api.get("/api/c/x").await.status, 200);
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_by_filter_happen_whole_or_are_refused() {
    let limits = Limits { bulk_documents_max: 1, large_documents_max: 3, ..Limits::default() };
    let api = TestApi::with(ApiOptions::default(), limits, Router::new()).await;
    api.create("c").await;
    let rows: Vec<_> = (0..4).map(|n| json!({ "id": n.to_string(), "n": n })).collect();
    api.write(Method::POST, "/api/c", Value::from(rows).to_string()).await;
    for headers in [&[][..], &[RETURN]] {
        for (asked, command) in [
            (
                r#"PATCH c?id=gte.0 {"s":"it's"}"#,
                r#"aerodb update c --filter '{"id":{"$gte":"0"}}' --patch '{"$set":{"s":"it'\''s"}}'"#,
            ),
            ("DELETE c?id=gte.0", r#"aerodb delete c --filter '{"id":{"$gte":"0"}}'"#),
        ] {
            let refused = api.expect(asked, headers, "400 54000").await.json();
            assert!(refused["hint"].as_str().unwrap().ends_with(command), "{refused}");
        }
    }
    assert_eq!(api.ids("c").await, "0,1,2,3");
    api.expect(r#"PATCH c?id=gte.1&select=id {"s":"x"}"#, &[RETURN], "200 1,2,3").await;
    api.expect("DELETE c?id=gte.1", &[RETURN], "200 1,2,3").await;
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_of_functions_are_selected_like_others() {
    const ROWS: &str = r#"[{"id":1,"n":"b","_x":[1]},{"id":2,"n":"a"},{"id":3,"n":null}]"#;
    let api = TestApi::start().await;
    // It answers as its name says, and `echo` with the query that it got.
    let function = |request: Request<Body>| async move {
        let uri = request.uri().clone();
        let body = match uri.path().rsplit('/').next().unwrap() {
            "rows" => ROWS.to_owned(),
            "row" => r#"{"id":1,"n":"b"}"#.to_owned(),
            "numbers" => "[3,1,2]".to_owned(),
            "large" => format!("[{}0]", "0,".repeat(5 << 20)),
            "many" => format!("[{}0]", "0,".repeat(1 << 20)),
            "echo" => json!([{ "query": uri.query() }]).to_string(),
            _ => "7".to_owned(),
        };
        ([("content-type", "text/plain;charset=UTF-8"), ("x-own", "1")], body)
    };
    let routes = Router::new().route("/rest/v1/rpc/{name}", any(function));
    let routes = aerodb_api_postgrest::with_function_rows(&api.state, routes);
    let routes = routes.with_state(api.state.clone());
    let call = async |method: &str, path: &str, headers: &[(&str, &str)]| {
        let mut request = Request::builder().method(method).uri(format!("/rest/v1/rpc/{path}"));
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let answer = routes.clone().oneshot(request.body(Body::empty()).unwrap()).await.unwrap();
        let (parts, body) = answer.into_parts();
        let body = axum::body::to_bytes(body, ANSWER_BYTES_MAX).await.unwrap();
        TestResponse { status: parts.status, headers: parts.headers, body }
    };
    for (method, path, headers, expected) in [
        ("POST", "rows", &[][..], ROWS),
        ("POST", "rows?select=*&limit=1", &[], r#"[{"id":1,"n":"b","_x":[1]}]"#),
        ("POST", "rows?id=eq.2", &[], r#"[{"id":2,"n":"a"}]"#),
        ("POST", "rows?or=(id.eq.3,n.eq.b)&select=id", &[], r#"[{"id":1},{"id":3}]"#),
        ("POST", "rows?order=n&select=no:id", &[], r#"[{"no":2},{"no":1},{"no":3}]"#),
        ("POST", "rows?order=id.desc&offset=1&limit=1&select=id", &[], r#"[{"id":2}]"#),
        ("POST", "rows?id=gt.7", &[], "[]"),
        ("POST", "rows?id=eq.2", &[SINGLE], r#"{"id":2,"n":"a"}"#),
        ("POST", "row?select=n", &[], r#"{"n":"b"}"#),
        ("POST", "row", &[SINGLE], r#"{"id":1,"n":"b"}"#),
        ("POST", "row?id=eq.2", &[], "null"),
        ("POST", "numbers?limit=2", &[], "[3,1]"),
        ("POST", "number?limit=2", &[SINGLE], "7"),
        ("POST", "rows?select=id&limit=2", &[("accept", "text/csv")], "id\n1\n2\n"),
        ("POST", "rows?select=id,n&id=gt.1", &[STRIPPED], r#"[{"id":2,"n":"a"},{"id":3}]"#),
        ("POST", "row?select=n,x", &[STRIPPED], r#"{"n":"b"}"#),
        ("POST", "rows?select=id.max(),count()", &[], r#"[{"max":3,"count":3}]"#),
        ("POST", "rows?select=count", &[], r#"[{"count":3}]"#),
        ("GET", "rows?id=2&order=id.desc&limit=1&select=id", &[], r#"[{"id":3}]"#),
        ("GET", "echo?id=eq.2&limit=1&x=%26", &[], r#"[{"query":"id=eq.2&x=%26"}]"#),
        ("POST", "echo?file=report.pdf&limit=1", &[], r#"[{"query":"file=report.pdf&limit=1"}]"#),
    ] {
        let answer = call(method, path, headers).await;
        let text = String::from_utf8(answer.body.to_vec()).unwrap();
        assert_eq!((answer.status.as_u16(), &*text), (200, expected), "{method} {path}");
        assert_eq!(answer.header("x-own"), "1", "{path}");
    }
    let counted = call("POST", "rows?id=gt.1&limit=1", &[("prefer", "count=exact")]).await;
    assert_eq!(counted.header("content-range"), "0-0/2");
    for (method, path, range) in [
        ("POST", "number", "0-0/1"),
        ("POST", "rows?select=id.max()", "0-0/1"),
        ("HEAD", "rows", "0-2/3"),
    ] {
        let counted = call(method, path, &[("prefer", "count=exact")]).await;
        assert_eq!(counted.header("content-range"), range, "{method} {path}");
    }
    let ranged = call("POST", "numbers", &[("range", "1-1")]).await;
    assert_eq!(ranged.json(), json!([1]));
    for (path, headers, status, code) in [
        ("rows", &[SINGLE][..], 406, "PGRST116"),
        ("rows?select=id,notes(id)", &[], 400, "PGRST200"),
        ("rows?id=sl.x", &[], 400, "PGRST100"),
        ("rows", &[("content-profile", "personal")], 406, "PGRST106"),
        ("rows", &[("prefer", "handling=strict,max-affected=1")], 400, "PGRST128"),
        ("rows", &[("prefer", "tx=rollback")], 400, "PGRST122"),
        ("rows?select=c:count()&c=gt.1", &[], 400, "42803"),
        ("large?limit=1", &[], 400, "54000"),
        ("many?limit=1", &[], 400, "54000"),
    ] {
        let answer = call("POST", path, headers).await;
        assert_eq!(
            (answer.status.as_u16(), &answer.json()["code"]),
            (status, &json!(code)),
            "{path}"
        );
    }
    // The routes of functions have this layer: it refuses before a function is looked for.
    api.expect("POST rpc/nothing?select=notes(id)", &[], "400 PGRST200").await;
    api.expect("POST rpc/nothing?id=eq.1", &[], "404 PGRST202").await;
    // They hold the node.
    drop(routes);
    api.end().await;
}

#[tokio::test]
async fn embedded_rows_are_bounded_by_their_bytes() {
    let api = TestApi::with_notes().await;
    let large = json!({ "id": "dan", "text": "x".repeat(900_000) });
    api.write(Method::POST, "/api/people", large.to_string()).await;
    for _ in 0..21 {
        let notes = json!(vec![json!({ "author": "dan" }); 1_000]);
        api.write(Method::POST, "/api/notes", notes.to_string()).await;
    }
    let many = api.expect("GET people?id=eq.dan&select=id,notes(id)", &[], "200 dan").await.json();
    assert_eq!(many[0]["notes"].as_array().map(Vec::len), Some(21_000));
    // Each note would have a copy of the text.
    let refused = api.expect("GET notes?select=people(text)", &[], "400 54000").await.json();
    assert_eq!(refused["message"], "the embedded resources exceed the limit of 256 MiB");
    assert_eq!(api.rest("GET notes?select=people(id)", &[]).await.status, 200);
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn parameters_are_applied_or_rejected() {
    let api = TestApi::with_notes().await;
    let prefer = |value: &'static str| vec![("prefer", value)];
    let repeated: Vec<String> = (0..17).map(|number| format!("n{number}:n")).collect();
    let repeated = format!("GET notes?select={}", repeated.join(","));
    let transaction =
        r#"POST rpc/transaction {"operations":[{"op":"delete","collection":"notes","id":"a"}]}"#;
    for (asked, headers, expected) in [
        ("GET notes?_distance=lt.1", vec![], "400 42703"),
        ("DELETE notes?or=(id.eq.a,_relevance.is.null)", vec![], "400 42703"),
        ("GET notes?select=author,c:count()&c=gt.1", vec![], "400 42803"),
        ("GET people?select=notes(c:count())&notes.c=gt.1", vec![], "400 42803"),
        (repeated.as_str(), vec![], "400 54000"),
        ("GET notes?order=id&limit=3", vec![("range", "1-1")], "200 b"),
        ("GET notes?order=id&offset=2", vec![("range", "0-9")], "200 c"),
        ("GET notes", vec![("range", "2-1")], "416 PGRST103"),
        ("GET notes?id=eq.a", prefer("timezone=Asia/Tokyo"), "200 a"),
        ("GET notes?id=eq.a", prefer("handling=strict,timezone=Asia/Tokyo"), "400 PGRST122"),
        ("DELETE notes?id=eq.a", prefer("handling=strict,max-affected=0"), "400 PGRST124"),
        ("DELETE notes?id=eq.a", prefer("max-affected=one"), "400 PGRST122"),
        (r#"POST notes [{"id":"x"},{"id":"y"}]"#, prefer("max-affected=1"), "400 PGRST124"),
        (transaction, vec![("content-profile", "personal")], "406 PGRST106"),
        (transaction, prefer("tx=rollback"), "400 PGRST122"),
    ] {
        api.expect(asked, &headers, expected).await;
    }
    assert_eq!(api.ids("notes").await, "a,b,c");
    let filtered = api.rest("GET notes?select=n:n.sum()&n=gt.1", &[]).await;
    assert_eq!(filtered.json(), json!([{ "n": 5 }]));
    let insert = r#"POST notes?order=id.desc&limit=2 [{"id":"x"},{"id":"y"},{"id":"z"}]"#;
    assert_eq!(api.expect(insert, &[RETURN], "201 z,y").await.header("content-range"), "0-1/*");
    assert_eq!(api.ids("notes").await, "a,b,c,x,y,z");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn integer_ids_are_summed_and_missing_rows_are_spread() {
    let api = TestApi::start().await;
    let schema = json!({ "properties": { "title": { "type": "string" } } });
    let references = json!([{ "field": "list", "collection": "lists" }]);
    for collection in [
        json!({ "name": "lists", "ids": "integer", "schema": schema }),
        json!({ "name": "items", "ids": "integer", "references": references }),
    ] {
        api.write(Method::POST, "/admin/collections", collection.to_string()).await;
    }
    api.expect(r#"POST lists [{"title":"a"},{"title":"b"}]"#, &[], "201").await;
    let items = r#"POST items [{"kind":"x","list":2},{"kind":"x","list":2},{"kind":"y"}]"#;
    api.expect(items, &[], "201").await;
    for (path, expected) in [
        ("items?select=id.sum(),lists:list.sum()", json!([{ "sum": 6, "lists": 4 }])),
        ("items?select=id.sum()&kind=eq.z", json!([{ "sum": null }])),
        ("items?select=kind,id.sum()&order=kind&limit=1", json!([{ "kind": "x", "sum": 3 }])),
        ("items?select=id,...lists(*)&id=eq.3", json!([{ "id": 3, "title": null }])),
    ] {
        assert_eq!(api.rest(&format!("GET {path}"), &[]).await.json(), expected, "{path}");
    }
    api.end().await;
}
