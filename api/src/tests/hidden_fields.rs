//! No response depends on a field that is hidden from the caller.
//!
//! Two nodes get the same documents except for their hidden fields, and then the same requests.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::json;

use super::sockets::{SocketServer, everything};
use super::*;

const ROUNDS: u64 = 4;
/// Every hidden string contains it.
const MARK: &str = "hush";
const PLAIN: (&str, &str) = ("accept", "*/*");
const JSON_PATCH: (&str, &str) = ("content-type", "application/json-patch+json");
const RETURNING: (&str, &str) = ("prefer", "return=representation");

/// Anonymous callers can read and write `title`. `score` and `list` are read-only, and `pin` is
/// write-only.
const FIELD_LISTS: [(&str, &[&str]); 3] = [
    ("select", &["title", "score", "list"]),
    ("insert", &["title", "pin"]),
    ("update", &["title", "pin"]),
];

const FUNCTIONS: &str = "
    create function titles() returns setof text language sql as 'select title from c order by id';
    create function secrets() returns setof text language sql as 'select secret from c';
    create function whole_rows() returns setof jsonb language sql as 'select to_jsonb(c) from c';
    create function guess() returns bigint language sql
      as $$ select count(*) from c where secret = 'hush-a' $$;
    create function steal() returns void language sql as 'update c set title = secret';
    create function cheat() returns void language sql as 'update c set score = 9';
    create function retitle() returns void language sql
      as $$ update c set title = 'sql' where id = 'b' $$;";

/// `METHOD PATH BODY`, with a header and the expected status. `{…}` in a path is percent-encoded.
type ProbeRequest = (&'static str, (&'static str, &'static str), u16);

const PROBES: &[ProbeRequest] = &[
    ("GET /api/c/a", PLAIN, 200),
    ("GET /api/c?count=exact", PLAIN, 200),
    ("GET /api/c?order=score.desc&limit=1", PLAIN, 200),
    ("GET /api/c?select=title", PLAIN, 200),
    ("GET /api/c", ("accept", "text/csv"), 200),
    ("GET /api/c", ("accept", "application/x-ndjson"), 200),
    ("GET /api/c/a/_history", PLAIN, 200),
    ("GET /api/c/_changes?limit=1000", PLAIN, 200),
    (r#"POST /api/c/query {"group_by":["score"],"aggregates":{"n":{"count":"*"}}}"#, PLAIN, 200),
    (r#"POST /offline/v1/c/pull {"user":null}"#, PLAIN, 200),
    ("GET /rest/v1/c?select=*,lists!list(id)", PLAIN, 200),
    ("GET /rest/v1/lists?select=c!list(*)", PLAIN, 200),
    ("GET /rest/v1/stored_all", PLAIN, 200),
    ("POST /rest/v1/rpc/titles {}", PLAIN, 200),
    ("GET /api/c?select=secret", PLAIN, 403),
    ("GET /api/c?order=secret", PLAIN, 403),
    (r#"GET /api/c?filter={"secret":"hush-a"}"#, PLAIN, 403),
    (r#"GET /api/c?filter={"secret":"hush-a"}"#, ("accept", "text/csv"), 403),
    (r#"GET /api/c/_changes?filter={"secret":"hush-a"}"#, PLAIN, 403),
    (r#"POST /api/c/query {"filter":{"$text":"hush"}}"#, PLAIN, 403),
    (r#"POST /api/c/query {"filter":{"title":{"$text":"tea"}}}"#, PLAIN, 403),
    (r#"POST /api/c/query {"distinct":"secret"}"#, PLAIN, 403),
    (r#"POST /api/c/query {"aggregates":{"n":{"count":"secret"}}}"#, PLAIN, 403),
    ("GET /rest/v1/c?select=secret", PLAIN, 401),
    ("GET /rest/v1/c?secret=is.null", PLAIN, 401),
    ("GET /rest/v1/c?select=secret.max()", PLAIN, 401),
    ("GET /rest/v1/c?select=lists!vault(id)", PLAIN, 401),
    ("GET /rest/v1/lists?select=c!vault(count)", PLAIN, 401),
    ("GET /rest/v1/lists?select=c!list(secret)", PLAIN, 401),
    ("GET /rest/v1/stored_secret", PLAIN, 401),
    ("POST /rest/v1/rpc/secrets {}", PLAIN, 401),
    ("POST /rest/v1/rpc/whole_rows {}", PLAIN, 401),
    ("POST /rest/v1/rpc/guess {}", PLAIN, 401),
    ("POST /rest/v1/rpc/steal {}", PLAIN, 401),
    ("POST /rest/v1/rpc/cheat {}", PLAIN, 401),
    ("POST /rest/v1/rpc/retitle {}", PLAIN, 204),
    (r#"PATCH /api/c/a {"title":"new"}"#, PLAIN, 200),
    (r#"PATCH /api/c/a {"$set":{"pin":"hush-a"}}"#, PLAIN, 200),
    (r#"PATCH /api/c?filter={} {"pin":"hush-a"}"#, PLAIN, 200),
    (r#"PATCH /api/c/a {"score":7}"#, PLAIN, 403),
    (r#"PATCH /api/c/a {"secret":"hush-a"}"#, PLAIN, 403),
    (r#"PATCH /api/c/b {"$max":{"pin":"hush-b"}}"#, PLAIN, 403),
    (r#"PATCH /api/c?filter={"secret":"hush-a"} {"title":"hit"}"#, PLAIN, 403),
    (r#"DELETE /api/c?filter={"secret":"hush-a"}"#, PLAIN, 403),
    (r#"PUT /api/c/a {"title":"put","score":1,"list":"l"}"#, PLAIN, 200),
    (r#"PUT /api/c/a {"title":"put","score":2,"list":"l"}"#, PLAIN, 403),
    (r#"PUT /api/c/a {"title":"put","list":"l"}"#, PLAIN, 403),
    (r#"PUT /api/c/a {"title":"put","score":1,"list":"l","secret":"hush-a"}"#, PLAIN, 403),
    (r#"PUT /api/c/a {"title":5,"score":1,"list":"l"}"#, PLAIN, 422),
    (r#"POST /api/c {"id":"new","title":"t","score":1}"#, PLAIN, 403),
    (r#"POST /api/c {"id":"new","title":"t","pin":"hush-c"}"#, PLAIN, 201),
    (r#"PATCH /api/c/a [{"op":"replace","path":"/title","value":"p"}]"#, JSON_PATCH, 200),
    (r#"PATCH /api/c/a [{"op":"test","path":"/secret","value":"hush-a"}]"#, JSON_PATCH, 0),
    (r#"PATCH /api/c/a [{"op":"copy","from":"/secret","path":"/title"}]"#, JSON_PATCH, 0),
    (r#"PATCH /api/c/a [{"op":"move","from":"/secret","path":"/title"}]"#, JSON_PATCH, 0),
    (r#"POST /transactions {"operations":[{"op":"get","collection":"c","id":"a"}]}"#, PLAIN, 200),
    (
        r#"POST /transactions {"operations":[{"op":"get","collection":"c","id":"a","if":{"secret":"hush-a"}}]}"#,
        PLAIN,
        403,
    ),
    (r#"PATCH /rest/v1/c?id=eq.b {"title":"rest"}"#, RETURNING, 200),
    (r#"PATCH /rest/v1/c?id=eq.b&select=secret {"title":"no"}"#, RETURNING, 401),
    (r#"PATCH /rest/v1/c?id=eq.none {"score":1}"#, RETURNING, 401),
    ("DELETE /rest/v1/c?id=eq.new", RETURNING, 200),
];

async fn define_collections(api: &TestApi) {
    let references =
        ["list", "vault"].map(|field| json!({ "field": field, "collection": "lists" }));
    // The violation of `anyOf` is about the whole document.
    let schema = json!({ "anyOf": [{ "properties": { "title": { "type": "string" } } }] });
    let index = json!({ "name": "words", "text": ["title", "secret"] });
    let open = json!({ "name": "open", "operation": "all", "roles": ["anon"], "using": {} });
    for (method, path, body) in [
        ("POST", "/admin/collections", json!({ "name": "lists" })),
        (
            "POST",
            "/admin/collections",
            json!({ "name": "c", "references": references, "schema": schema }),
        ),
        ("POST", "/admin/collections/c/indexes", index),
        ("POST", "/admin/collections/lists/policies", open.clone()),
        ("POST", "/admin/collections/c/policies", open),
        ("PUT", "/api/lists/l", json!({})),
        ("PUT", "/admin/queries/stored_all", json!({ "query": "c?order=id" })),
        ("PUT", "/admin/queries/stored_secret", json!({ "query": "c?select=secret" })),
    ] {
        api.done(method, path, Some(KEY), &body).await;
    }
    for (operation, fields) in FIELD_LISTS {
        let policy = json!({ "name": operation, "operation": operation, "roles": ["anon"], "fields": fields });
        api.done("POST", "/admin/collections/c/policies", Some(KEY), &policy).await;
    }
    api.run_sql(FUNCTIONS).await;
}

/// Writes the documents with random hidden fields, and returns the `secret` of the first.
async fn write_documents(api: &TestApi, random: &mut StdRng) -> Value {
    let mut first = None;
    for (id, score) in [("a", 1), ("b", 2), ("d", 2)] {
        let mut document = json!({ "title": format!("tea {id}"), "score": score, "list": "l" });
        let values =
            [json!("hush-a"), json!("hush-b"), json!(7), json!(["hush-a"]), json!({ "hush": 1 })];
        for field in ["secret", "pin"] {
            // An index past the end leaves the field out.
            if let Some(value) = values.get(random.random_range(0..=values.len())) {
                document[field] = value.clone();
            }
        }
        if random.random_bool(0.5) {
            document["vault"] = "l".into();
        }
        api.done("PUT", &format!("/api/c/{id}"), Some(KEY), &document).await;
        first.get_or_insert_with(|| document["secret"].clone());
    }
    first.unwrap()
}

/// Removes revisions, times, and what is derived from them or from the node.
fn remove_stamps(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(remove_stamps),
        Value::Object(members) => {
            for (name, member) in members {
                let is_stamp =
                    ["revision", "_at", "timestamp"].iter().any(|end| name.ends_with(end))
                        || ["from", "to", "request_id", "next_cursor", "access"]
                            .contains(&name.as_str());
                if is_stamp {
                    *member = member.is_null().into();
                } else {
                    remove_stamps(member);
                }
            }
        }
        _ => {}
    }
}

async fn probe(api: &TestApi, (request, header, expected): ProbeRequest) -> (u16, Vec<Value>) {
    let mut parts = request.splitn(3, ' ');
    let (method, path) = (parts.next().unwrap(), parts.next().unwrap());
    let path = path.replace('{', "%7B").replace('}', "%7D").replace('"', "%22");
    let built = Request::builder().method(method).uri(path).header(header.0, header.1);
    let body = Body::from(parts.next().unwrap_or_default());
    let (head, body) = api.service.answer(built.body(body).unwrap()).await.into_parts();
    let body = axum::body::to_bytes(body, ANSWER_BYTES_MAX).await.unwrap();
    let (status, text) = (head.status.as_u16(), std::str::from_utf8(&body).unwrap());
    // 0 stands for any refusal.
    let is_expected = status == expected || (expected == 0 && head.status.is_client_error());
    assert!(is_expected, "{request}: {status} {text}");
    assert!(status >= 400 || !text.contains(MARK), "{request}: {text}");
    let lines = text.lines().map(|line| match serde_json::from_str::<Value>(line) {
        Ok(mut value) => {
            remove_stamps(&mut value);
            value
        }
        // A row of CSV has revisions and times without names.
        Err(_) => line.replace(|one: char| one.is_ascii_digit(), "").into(),
    });
    (status, lines.collect())
}

/// All changes, as a realtime subscriber receives them.
async fn replay_changes(served: &SocketServer) -> Vec<Value> {
    served.api.done("PUT", "/api/c/end", Some(KEY), &json!({ "secret": MARK })).await;
    let mut socket = served.client("").await;
    let mut join = everything("c");
    (join["resume"], join["access_token"]) = (json!({ "since": 1 }), "".into());
    assert_eq!(socket.join("replay", join).await["status"], "ok");
    let mut changes = Vec::new();
    loop {
        let mut change = socket.event("postgres_changes").await["data"].take();
        assert!(!change.to_string().contains(MARK), "{change}");
        if change["record"]["id"] == "end" {
            return changes;
        }
        remove_stamps(&mut change);
        changes.push(change);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn responses_do_not_depend_on_hidden_fields() {
    let first = SocketServer::start(ApiOptions::default()).await;
    let second = SocketServer::start(ApiOptions::default()).await;
    define_collections(&first.api).await;
    define_collections(&second.api).await;
    let mut random = StdRng::seed_from_u64(68);
    for round in 0..ROUNDS {
        let secret = write_documents(&first.api, &mut random).await;
        write_documents(&second.api, &mut random).await;
        for request in PROBES {
            let (one, other) =
                (probe(&first.api, *request).await, probe(&second.api, *request).await);
            assert_eq!(one, other, "round {round}: {}", request.0);
        }
        let stored = first.api.get("/api/c/a").await.json();
        assert_eq!((&stored["title"], &stored["secret"]), (&json!("p"), &secret));
        assert_eq!(stored["pin"], "hush-a", "a replacement keeps hidden fields");
    }
    let changes = replay_changes(&first).await;
    assert!(changes.len() > 3 * ROUNDS as usize);
    assert_eq!(changes, replay_changes(&second).await);
    first.end().await;
    second.end().await;
}
