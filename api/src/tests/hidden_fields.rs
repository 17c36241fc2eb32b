//! No response depends on a field that is hidden from the caller.
//!
//! Two nodes get the same documents except for their hidden fields, and then the same requests,
//! from an anonymous caller or a user. `c` is a collection with field policies, and `t` is a SQL
//! table with column privileges.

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

const MERGING: (&str, &str) = ("prefer", "resolution=merge-duplicates,return=representation");
const ROLES: [&str; 2] = ["anon", "authenticated"];

/// Callers can read and write `title`. `score` and `list` are read-only, and `pin` is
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
      as $$ update c set title = 'sql' where id = 'b' $$;
    create table t (id text primary key, title text check (title <> ''), secret text);
    revoke all on t from anon, authenticated;
    grant select (id, title), insert (id, title), update (title), delete on t to anon, authenticated;
    create view t_titles with (security_invoker) as select id, title from t;
    create view t_secrets with (security_invoker) as select id, secret from t;
    create function t_rows() returns setof t language sql as 'select * from t';
    create function t_returning() returns text language sql
      as $$ update t set title = 'r' where id = 'a' returning secret $$;";

/// `METHOD PATH BODY`, with a header and the expected status. `{…}` in a path is percent-encoded.
/// `USER` stands for the caller's ID and `ROUND` for the round. A user gets 403 instead of 401.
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
    (r#"POST /offline/v1/c/pull {"user":USER}"#, PLAIN, 200),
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
    ("HEAD /api/c/a", PLAIN, 200),
    ("POST /api/c/explain {}", PLAIN, 0),
    (r#"POST /offline/v1/c/pull {"user":USER,"filter":{"secret":"hush-a"}}"#, PLAIN, 403),
    (
        r#"POST /offline/v1/c/push {"user":USER,"client":"xROUND","changes":[{"key":"k","operations":[{"op":"patch","id":"d","patch":{"title":"pushed"}}]}]}"#,
        PLAIN,
        200,
    ),
    (
        r#"POST /transactions {"operations":[{"op":"patch","collection":"c","id":"d","patch":{"title":"both"}}]}"#,
        PLAIN,
        200,
    ),
    (
        r#"POST /rest/v1/rpc/transaction {"operations":[{"op":"get","collection":"c","id":"a"}]}"#,
        PLAIN,
        200,
    ),
    (r#"POST /rest/v1/c {"id":"d","title":"merged"}"#, MERGING, 200),
    (r#"POST /api/c {"id":"d","title":"taken"}"#, PLAIN, 409),
    ("DELETE /api/c/d", PLAIN, 204),
    ("GET /rest/v1/t?select=id,title&order=id", PLAIN, 200),
    ("GET /rest/v1/t_titles?order=id", PLAIN, 200),
    ("GET /api/t/a", PLAIN, 200),
    ("GET /rest/v1/t", PLAIN, 401),
    ("GET /rest/v1/t?select=id&order=secret", PLAIN, 401),
    ("GET /rest/v1/t_secrets", PLAIN, 401),
    ("GET /rest/v1/t_secrets?select=id&secret=eq.hush-a", PLAIN, 401),
    ("POST /rest/v1/rpc/t_rows {}", PLAIN, 401),
    ("POST /rest/v1/rpc/t_returning {}", PLAIN, 401),
    (r#"PATCH /rest/v1/t?id=eq.a&select=title {"title":"rest"}"#, RETURNING, 200),
    (r#"PATCH /rest/v1/t?id=eq.a {"title":"all"}"#, RETURNING, 401),
    (r#"PATCH /rest/v1/t?id=eq.a {"id":"a"}"#, PLAIN, 401),
    (r#"PATCH /rest/v1/t?id=eq.a {"title":""}"#, PLAIN, 400),
    (r#"PATCH /rest/v1/t?secret=eq.hush-a {"title":"hit"}"#, PLAIN, 401),
    (r#"PATCH /api/t/a {"title":"native"}"#, PLAIN, 200),
    (r#"POST /rest/v1/t {"id":"a"}"#, PLAIN, 409),
    (r#"POST /rest/v1/t {"id":"n","secret":"x"}"#, PLAIN, 401),
    ("DELETE /rest/v1/t?id=eq.a&select=secret", RETURNING, 401),
    ("DELETE /rest/v1/t?id=eq.a&select=id,title", RETURNING, 200),
];

async fn define_collections(api: &TestApi) {
    let references =
        ["list", "vault"].map(|field| json!({ "field": field, "collection": "lists" }));
    // The violation of `anyOf` is about the whole document.
    let schema = json!({ "anyOf": [{ "properties": { "title": { "type": "string" } } }] });
    let index = json!({ "name": "words", "text": ["title", "secret"] });
    let open = json!({ "name": "open", "operation": "all", "roles": ROLES, "using": {} });
    for (method, path, body) in [
        ("POST", "/admin/collections", json!({ "name": "lists" })),
        (
            "POST",
            "/admin/collections",
            json!({ "name": "c", "references": references, "schema": schema, "client_history": true }),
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
        let policy =
            json!({ "name": operation, "operation": operation, "roles": ROLES, "fields": fields });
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
    let secret = ["null", "'hush-a'", "'hush-b'"][random.random_range(0..3)];
    api.run_sql(&format!("insert into t values ('a', 'tea', {secret})")).await;
    first.unwrap()
}

/// Removes revisions, times, and what is derived from them or from the node.
fn remove_stamps(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(remove_stamps),
        Value::Object(members) => {
            for (name, member) in members {
                let is_stamp = ["revision", "_at", "timestamp", "now_ms"]
                    .iter()
                    .any(|end| name.ends_with(end))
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

/// One node and the caller who sends it the requests.
struct ProbedNode {
    served: SocketServer,
    /// The ID and access token of a user.
    user: Option<(String, String)>,
}

impl ProbedNode {
    async fn start(is_signed_in: bool) -> Self {
        let served = SocketServer::start(ApiOptions::default()).await;
        define_collections(&served.api).await;
        if !is_signed_in {
            return Self { served, user: None };
        }
        let new =
            json!({ "email": "a@example.com", "password": "correct horse", "email_confirm": true });
        served.api.done("POST", "/auth/v1/admin/users", Some(KEY), &new).await;
        let session =
            served.api.done("POST", "/auth/v1/token?grant_type=password", None, &new).await;
        let read = |value: &Value| value.as_str().unwrap().to_owned();
        Self { served, user: Some((read(&session["user"]["id"]), read(&session["access_token"]))) }
    }

    /// The status and body of the response to `METHOD PATH BODY`.
    async fn send(&self, request: &str, header: (&str, &str)) -> (u16, String) {
        let mut parts = request.splitn(3, ' ');
        let (method, path) = (parts.next().unwrap(), parts.next().unwrap());
        let path = path.replace('{', "%7B").replace('}', "%7D").replace('"', "%22");
        let mut built = Request::builder().method(method).uri(path).header(header.0, header.1);
        if let Some((_, token)) = &self.user {
            built = built.header("authorization", format!("Bearer {token}"));
        }
        let user = json!(self.user.as_ref().map(|(id, _)| id)).to_string();
        let body = Body::from(parts.next().unwrap_or_default().replace("USER", &user));
        let response = self.served.api.service.answer(built.body(body).unwrap()).await;
        let (head, body) = response.into_parts();
        let body = axum::body::to_bytes(body, ANSWER_BYTES_MAX).await.unwrap();
        (head.status.as_u16(), String::from_utf8_lossy(&body).into_owned())
    }
}

/// A request for each operation of the OpenAPI document, on the document `a` of `collection`. Those
/// of `/auth` are left out, because they read no collection and would end the session.
fn list_route_requests(collection: &str) -> Vec<String> {
    let document = serde_json::to_value(crate::openapi::openapi("")).unwrap();
    let paths = document["paths"].as_object().unwrap().iter();
    let mut requests = Vec::new();
    for (path, operations) in paths.filter(|(path, _)| !path.starts_with("/auth/")) {
        let path =
            path.replace("{collection}", collection).replace("{id}", "a").replace(['{', '}'], "");
        for (method, body) in [("get", ""), ("post", "{}"), ("put", "{}"), ("patch", "{}")] {
            if operations.get(method).is_some() {
                requests.push(format!("{} {path} {body}", method.to_uppercase()));
            }
        }
    }
    requests
}

async fn probe(
    node: &ProbedNode,
    (request, header, expected): ProbeRequest,
    round: u64,
) -> (u16, Vec<Value>) {
    let (status, text) = node.send(&request.replace("ROUND", &round.to_string()), header).await;
    let expected = if expected == 401 && node.user.is_some() { 403 } else { expected };
    // 0 stands for any refusal.
    let is_expected = status == expected || (expected == 0 && (400..500).contains(&status));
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
async fn replay_changes(ProbedNode { served, user }: &ProbedNode) -> Vec<Value> {
    served.api.done("PUT", "/api/c/end", Some(KEY), &json!({ "secret": MARK })).await;
    let mut socket = served.client("").await;
    let mut join = everything("c");
    let token = user.as_ref().map_or("", |(_, token)| token.as_str());
    (join["resume"], join["access_token"]) = (json!({ "since": 1 }), token.into());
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
async fn responses_to_anonymous_callers_do_not_depend_on_hidden_fields() {
    compare_responses(false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn responses_to_users_do_not_depend_on_hidden_fields() {
    compare_responses(true).await;
}

async fn compare_responses(is_signed_in: bool) {
    let first = ProbedNode::start(is_signed_in).await;
    let second = ProbedNode::start(is_signed_in).await;
    let mut random = StdRng::seed_from_u64(68);
    for round in 0..ROUNDS {
        let secret = write_documents(&first.served.api, &mut random).await;
        write_documents(&second.served.api, &mut random).await;
        for request in PROBES {
            let one = probe(&first, *request, round).await;
            assert_eq!(one, probe(&second, *request, round).await, "round {round}: {}", request.0);
        }
        let stored = first.served.api.get("/api/c/a").await.json();
        assert_eq!((&stored["title"], &stored["secret"]), (&json!("p"), &secret));
        assert_eq!(stored["pin"], "hush-a", "a replacement keeps hidden fields");
    }
    let changes = replay_changes(&first).await;
    assert!(changes.len() > 3 * ROUNDS as usize);
    assert_eq!(changes, replay_changes(&second).await);
    // Other responses have metrics and generated IDs, so only their statuses are comparable.
    let requests = list_route_requests("c");
    assert!(requests.len() > 100, "{requests:?}");
    for request in requests {
        let (one, other) = (first.send(&request, PLAIN).await, second.send(&request, PLAIN).await);
        assert_eq!(one.0, other.0, "{request}");
        assert!(!one.1.contains("hush-") && !other.1.contains("hush-"), "{request}: {one:?}");
    }
    first.served.end().await;
    second.served.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_route_reveals_a_hidden_primary_key() {
    const MEMBERS: &str = "
        create table m (id text primary key default 'hush-' || gen_random_uuid(),
          title text unique check (title <> ''));
        revoke all on m from anon, authenticated;
        grant select (title), insert (title), update (title), delete on m to authenticated;
        insert into m (title) values ('tea'), ('rye')";
    let node = ProbedNode::start(true).await;
    node.served.api.run_sql(MEMBERS).await;
    for (request, expected) in [
        ("GET /rest/v1/m?select=title&limit=1", 200),
        ("GET /rest/v1/m?select=title&title=fts.tea", 200),
        (r#"POST /rest/v1/m?select=title {"title":"oat"}"#, 201),
        (r#"POST /rest/v1/m?select=title {"title":"oat"}"#, 409),
        (r#"PATCH /rest/v1/m?select=title&title=eq.oat {"title":""}"#, 400),
        (r#"PATCH /rest/v1/m?select=title&title=eq.oat {"title":"tea"}"#, 409),
        ("DELETE /rest/v1/m?title=eq.oat", 403),
        ("GET /rest/v1/m?select=title,_revision", 403),
        ("GET /api/m?limit=1", 403),
        ("GET /api/m/a/_history", 403),
        ("GET /api/m/_changes", 403),
        (r#"POST /api/m {"title":"own"}"#, 201),
        (r#"POST /api/m [{"title":"own"}]"#, 409),
        (r#"POST /api/m {"title":""}"#, 400),
        (r#"POST /api/m {"id":"a","title":"b"}"#, 403),
        (r#"POST /api/m?upsert=true {"title":"new"}"#, 403),
        (r#"POST /api/m/query {"filter":{"title":{"$text":"tea"}}}"#, 403),
        (r#"PATCH /api/m?filter={} {"title":"all"}"#, 403),
        (r#"POST /offline/v1/m/pull {"user":USER}"#, 403),
        (
            r#"POST /transactions {"operations":[{"op":"insert","collection":"m","document":{"title":"new"}}]}"#,
            403,
        ),
    ] {
        let (status, text) = node.send(request, RETURNING).await;
        assert!(status == expected && !text.contains(MARK), "{request}: {status} {text}");
    }
    for request in list_route_requests("m") {
        let (_, text) = node.send(&request, RETURNING).await;
        assert!(!text.contains(MARK), "{request}: {text}");
    }
    let mut join = everything("m");
    join["access_token"] = node.user.as_ref().unwrap().1.as_str().into();
    assert_eq!(node.served.client("").await.join("members", join).await["status"], "error");
    node.served.end().await;
}
