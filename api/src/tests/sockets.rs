//! WebSockets over real connections: messages, database changes, rights, and the end of the node.

use std::collections::HashMap;
use std::net::SocketAddr;

use futures::{SinkExt, StreamExt};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::json;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::{WebSocketStream, client_async};

use super::budgets::wait_until;
use super::random_policies::{RULES, RandomPolicies};
use super::*;
use crate::{SwitchService, serve};

/// A node that serves on a port.
pub(super) struct SocketServer {
    pub(super) api: TestApi,
    addr: SocketAddr,
    shutdown: CancellationToken,
    serving: JoinHandle<std::io::Result<()>>,
}

impl SocketServer {
    pub(super) async fn start(options: ApiOptions) -> Self {
        let api = TestApi::with(options, Limits::default(), Router::new()).await;
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (addr, shutdown) = (listener.local_addr().unwrap(), CancellationToken::new());
        let door = SwitchService::new(api.service.clone());
        let serving = tokio::spawn(serve(listener, door, shutdown.clone(), PATIENCE));
        Self { api, addr, shutdown, serving }
    }

    /// A WebSocket of the caller with `key`, which speaks version 2.0.0.
    pub(super) async fn client(&self, key: &str) -> WebSocketClient {
        let url = format!(
            "ws://{}/realtime/v1/websocket?vsn=2.0.0&apikey={}",
            self.addr,
            key.replace(' ', "%20")
        );
        let stream = TcpStream::connect(self.addr).await.unwrap();
        WebSocketClient(client_async(url, stream).await.unwrap().0)
    }

    /// Ends the node; connections end in order.
    pub(super) async fn end(self) {
        self.shutdown.cancel();
        timeout(PATIENCE, self.serving).await.expect("connections end").unwrap().unwrap();
        self.api.end().await;
    }
}

/// A client of the socket.
pub(super) struct WebSocketClient(WebSocketStream<TcpStream>);

impl WebSocketClient {
    async fn send(&mut self, message: Value) {
        self.0.send(Message::text(message.to_string())).await.unwrap();
    }

    async fn next(&mut self) -> Message {
        timeout(PATIENCE, self.0.next())
            .await
            .expect("a message comes")
            .expect("the socket is open")
            .unwrap()
    }

    /// The payload of the next message that is called `event`.
    pub(super) async fn event(&mut self, event: &str) -> Value {
        loop {
            let message: Value =
                serde_json::from_str(self.next().await.to_text().unwrap()).unwrap();
            if message[3] == event {
                return message[4].clone();
            }
        }
    }

    /// Joins a channel, and returns the answer.
    pub(super) async fn join(&mut self, name: &str, payload: Value) -> Value {
        self.send(json!(["1", "1", format!("realtime:{name}"), "phx_join", payload])).await;
        self.event("phx_reply").await
    }

    /// The changes before one that writes `"end":true`: type, bindings, and the document after and
    /// before.
    async fn changes_until_end(&mut self) -> Vec<Value> {
        let mut found = Vec::new();
        loop {
            let change = self.event("postgres_changes").await;
            let data = &change["data"];
            if data["record"]["end"] == true {
                return found;
            }
            found.push(json!([data["type"], change["ids"], data["record"], data["old_record"]]));
        }
    }

    /// The next changes, as type, id and bindings.
    async fn changes(&mut self, count: usize) -> Vec<(String, String, Value)> {
        let mut changes = Vec::new();
        while changes.len() < count {
            let mut change = self.event("postgres_changes").await;
            let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
            let data = &change["data"];
            let row = if data["record"].is_null() { &data["old_record"] } else { &data["record"] };
            let (kind, id) = (text(&data["type"]), text(&row["id"]));
            changes.push((kind, id, change["ids"].take()));
        }
        changes
    }
}

pub(super) fn everything(table: &str) -> Value {
    json!({ "config": { "presence": { "enabled": false }, "postgres_changes": [{ "event": "*", "schema": "public", "table": table }] } })
}

#[tokio::test(flavor = "multi_thread")]
async fn database_changes_reach_fast_and_slow_sockets() {
    // Room in memory for a few events only.
    let options = ApiOptions { feed_events_bytes_max: 8 << 10, ..ApiOptions::default() };
    let served = SocketServer::start(options).await;
    served.api.create("c").await;
    let (mut fast, mut slow) = (served.client(KEY).await, served.client(KEY).await);
    let bindings = json!([
        { "event": "*", "schema": "public", "table": "c" },
        { "event": "INSERT", "schema": "public", "table": "c", "filter": "n=eq.1" },
        { "event": "DELETE", "schema": "public", "table": "c", "filter": "n=eq.1" },
        { "event": "*", "schema": "public" },
    ]);
    let answer =
        fast.join("a", json!({ "config": { "postgres_changes": bindings.clone() } })).await;
    assert_eq!(answer["status"], "ok", "{answer}");
    for (place, binding) in bindings.as_array().unwrap().iter().enumerate() {
        let mut expected = binding.clone();
        expected["id"] = (place + 1).into();
        assert_eq!(answer["response"]["postgres_changes"][place], expected);
    }
    assert_eq!(slow.join("b", everything("c")).await["status"], "ok");
    assert_eq!(slow.event("system").await["message"], "Subscribed to PostgreSQL");

    served.api.write(Method::PUT, "/api/c/a", r#"{"n":1}"#).await;
    served.api.write(Method::PUT, "/api/c/a", r#"{"n":2}"#).await;
    served.api.write(Method::DELETE, "/api/c/a", "").await;
    let expected =
        [("INSERT", json!([1, 2, 4])), ("UPDATE", json!([1, 4])), ("DELETE", json!([1, 4]))];
    let expected = expected.map(|(kind, ids)| (kind.to_owned(), "a".to_owned(), ids));
    assert_eq!(fast.changes(3).await, expected);

    // Many pass before the slow one reads: most of them come from disk.
    let text = "x".repeat(500);
    let mut last = 0;
    for n in 0..100 {
        last = served
            .api
            .write(Method::PUT, &format!("/api/c/{n}"), format!(r#"{{"text":"{text}"}}"#))
            .await;
    }
    let ids = |changes: Vec<(String, String, Value)>| {
        changes.into_iter().map(|(_, id, _)| id).collect::<Vec<_>>()
    };
    let all: Vec<_> = (0..100).map(|n| n.to_string()).collect();
    assert_eq!(ids(fast.changes(100).await), all);
    assert_eq!(ids(slow.changes(103).await)[3..], all);

    // A later subscriber gets the same changes from the start, with progress reports.
    let mut late = served.client(KEY).await;
    let mut join = everything("c");
    join["resume"] = json!({ "since": 1 });
    late.join("c", join).await;
    assert_eq!(late.event("system").await["revision"], 1);
    let mut told = Value::Null;
    while told["revision"].as_u64() < Some(last) {
        told = late.event("system").await;
    }
    drop((fast, slow, late));
    served.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sockets_get_large_revisions_in_parts() {
    // The revision exceeds a part of the tailer, the groups' cache, and a page from disk.
    let options = ApiOptions {
        feed_page_bytes_max: 64 << 10,
        feed_events_bytes_max: 1 << 20,
        ..ApiOptions::default()
    };
    let served = SocketServer::start(options).await;
    for name in ["c", "d"] {
        served.api.create(name).await;
    }
    let (mut all, mut few) = (served.client(KEY).await, served.client(KEY).await);
    let bindings = json!([{ "event": "*", "schema": "public" }]);
    let join = json!({ "config": { "postgres_changes": bindings }, "resume": {} });
    assert_eq!(all.join("a", join).await["status"], "ok");
    let bindings = json!([{ "event": "*", "schema": "public", "table": "c", "filter": "n=eq.1" }]);
    let join = json!({ "config": { "postgres_changes": bindings } });
    assert_eq!(few.join("b", join).await["status"], "ok");

    let insert = |n: usize| {
        let document = json!({ "n": n % 500, "text": "x".repeat(6_000) });
        let collection = if n.is_multiple_of(3) { "d" } else { "c" };
        json!({ "op": "put", "collection": collection, "id": format!("{n:03}"), "document": document })
    };
    let body = json!({ "operations": (0..700).map(insert).collect::<Vec<_>>() });
    let large = served.api.write(Method::POST, "/transactions", body.to_string()).await;
    served.api.write(Method::PUT, "/api/c/last", r#"{"n":1}"#).await;

    let found = few.changes(2).await;
    assert_eq!([found[0].1.as_str(), found[1].1.as_str()], ["001", "last"]);
    let (mut ids, mut last_position) = (Vec::new(), None);
    while ids.len() < 700 {
        let message: Value = serde_json::from_str(all.next().await.to_text().unwrap()).unwrap();
        if message[3] == "system" {
            assert!(message[4]["revision"].as_u64() < Some(large), "reported early: {message}");
        } else if message[3] == "postgres_changes" {
            let data = &message[4]["data"];
            assert!(data["position"].as_u64() > last_position, "out of order");
            last_position = data["position"].as_u64();
            ids.push(data["record"]["id"].as_str().unwrap().to_owned());
            if ids.len() == 1 {
                // A catalog change renews the subscription, which must keep its position.
                served.api.create("e").await;
            }
        }
    }
    ids.sort();
    assert_eq!(ids, (0..700).map(|n| format!("{n:03}")).collect::<Vec<_>>());
    assert_eq!(all.changes(1).await[0].1, "last");
    drop((all, few));
    served.end().await;
}

/// A node whose backlog budget has `bytes`, and a function that returns its usage.
async fn start_with_backlog(bytes: usize) -> (SocketServer, impl Fn() -> usize) {
    let options = ApiOptions { answer_bytes_unread_max: bytes, ..ApiOptions::default() };
    let served = SocketServer::start(options).await;
    let budget = served.api.state.front().budgets().sockets.clone();
    (served, move || budget.reserved_bytes())
}

#[tokio::test(flavor = "multi_thread")]
async fn channels_that_catch_up_share_the_backlog_of_their_socket() {
    const CHANNELS: usize = 24;
    const DOCUMENTS: usize = 3;
    let (served, backlog_bytes) = start_with_backlog(256 << 20).await;
    served.api.create("c").await;
    let document = json!({ "text": "x".repeat(600_000) }).to_string();
    for id in 0..DOCUMENTS {
        served.api.write(Method::PUT, &format!("/api/c/{id}"), document.clone()).await;
    }
    let (mut client, mut join) = (served.client(KEY).await, everything("c"));
    join["resume"] = json!({ "since": 1 });
    for name in 0..CHANNELS {
        client.send(json!(["1", "1", format!("realtime:{name}"), "phx_join", join])).await;
    }
    // How many pages are read before the socket blocks depends on the order of events.
    wait_until("a page waits for the client", || backlog_bytes() >= 2 << 20).await;
    let mut peak_bytes = 0;
    for _ in 0..CHANNELS * DOCUMENTS {
        peak_bytes = peak_bytes.max(backlog_bytes());
        client.event("postgres_changes").await;
    }
    // One page of 2.4 MB per channel would be 58 MB. Eight reads can be in progress.
    assert!(peak_bytes < 32 << 20, "{peak_bytes}");
    wait_until("the backlog is released", || backlog_bytes() == 0).await;
    drop(client);
    served.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_sockets_are_limited_to_the_share_of_their_caller_and_closed() {
    const MESSAGE_BYTES: usize = 1 << 20;
    let (served, backlog_bytes) = start_with_backlog(16 * MESSAGE_BYTES).await;
    let user = served.api.sign_up("ann@x.example", "authenticated").await;
    let mut clients = Vec::new();
    for (name, key) in [("0", &*user), ("1", &user), ("2", &user), ("other", KEY)] {
        clients.push(served.client(key).await);
        assert_eq!(clients.last_mut().unwrap().join(name, json!({})).await["status"], "ok");
    }
    let broadcast = async |topic: &str| {
        let message = json!({ "topic": topic, "event": "e", "payload": "x".repeat(MESSAGE_BYTES) });
        let body = json!({ "messages": [message] });
        served.api.done("POST", "/realtime/v1/api/broadcast", Some(KEY), &body).await;
    };
    // More than the kernel's buffers take. A message counts twice: as payload and as frame.
    for topic in ["0", "1", "2"].repeat(12) {
        broadcast(topic).await;
        assert!(backlog_bytes() <= 6 * MESSAGE_BYTES, "{}", backlog_bytes());
    }
    broadcast("other").await;
    assert_eq!(clients[3].event("broadcast").await["event"], "e");
    wait_until("a stalled socket is closed", || backlog_bytes() < 4 * MESSAGE_BYTES).await;
    drop(clients);
    served.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn socket_errors_are_answered_and_the_socket_stays_open() {
    let served = SocketServer::start(ApiOptions::default()).await;
    served.api.create("c").await;
    let mut client = served.client(KEY).await;
    for (message, reason) in [
        (json!(["1", "1", "realtime:a", "phx_join", everything("nowhere")]), "nowhere"),
        (json!(["1", "1", "room", "phx_join", {}]), "realtime:<name>"),
        (
            json!(["1", "1", "realtime:a", "broadcast", { "event": "e", "payload": {} }]),
            "join the channel first",
        ),
        (json!(["1", "1", "realtime:a", "phx_join", { "config": 7 }]), "invalid join payload"),
        (json!({ "topic": "phoenix" }), "array"),
    ] {
        client.send(message.clone()).await;
        let answer = client.event("phx_reply").await;
        let found = answer["response"]["reason"].as_str().unwrap_or_default();
        assert!(answer["status"] == "error" && found.contains(reason), "{message}: {answer}");
    }
    client.send(json!([null, "9", "phoenix", "heartbeat", {}])).await;
    assert_eq!(client.event("phx_reply").await, json!({ "status": "ok", "response": {} }));

    // A browser would not show why an upgrade was refused.
    let refused = served.client("mistyped").await.join("a", json!({})).await;
    assert!(
        refused["response"]["reason"].as_str().unwrap().contains("Unauthorized: the API key"),
        "{refused}"
    );

    // Nor is a token that means nothing taken for none, whatever the channel is open to.
    for key in ["", KEY] {
        let mut client = served.client(key).await;
        for token in ["nonsense", "a.b.c", "eyJhbGciOiJub25lIn0.e30.", " "] {
            // Earlier clients call it `user_token`.
            for (name, private) in
                [("access_token", false), ("access_token", true), ("user_token", false)]
            {
                let join = json!({ name: token, "config": { "private": private } });
                let answer = client.join("a", join).await;
                let reason = answer["response"]["reason"].as_str().unwrap_or_default();
                assert!(reason.starts_with("Unauthorized"), "{key} {name} {token}: {answer}");
            }
        }
    }
    let broadcast = "/realtime/v1/api/broadcast/a/events/e";
    for (key, status) in [("", 202), ("?apikey=", 202), ("?apikey=nonsense", 401)] {
        let path = format!("{broadcast}{key}");
        assert_eq!(served.api.ask("POST", &path, None, "{}").await.status, status, "{key}");
    }
    // One message that is to be kept and would not be has all of them refused.
    for (persist, status) in
        [(json!(null), 202), (json!(false), 202), (json!(true), 400), (json!({ "ttl": 60 }), 400)]
    {
        let plain = json!({ "topic": "a", "event": "e" });
        let kept = json!({ "topic": "a", "event": "e", "persist": persist });
        let body = json!({ "messages": [plain, kept] }).to_string();
        let answer = served.api.ask("POST", "/realtime/v1/api/broadcast", None, &body).await;
        assert_eq!(answer.status, status, "{persist}");
    }

    // A stranger may talk to others, and sees no documents.
    let mut stranger = served.client("").await;
    assert!(
        stranger.join("a", everything("c")).await["response"]["reason"]
            .as_str()
            .unwrap()
            .contains("Unauthorized")
    );
    assert_eq!(
        stranger.join("a", json!({ "config": { "broadcast": { "self": true } } })).await["status"],
        "ok"
    );
    stranger
        .send(
            json!(["1", "2", "realtime:a", "broadcast", { "event": "e", "payload": { "n": 1.5 } }]),
        )
        .await;
    assert_eq!(
        stranger.event("broadcast").await,
        json!({ "type": "broadcast", "event": "e", "payload": { "n": 1.5 } })
    );
    assert_eq!(
        stranger.join("a", json!({ "config": { "private": true } })).await["status"],
        "error"
    );

    // The node stops: clients are told to come back.
    assert_eq!(client.join("b", json!({})).await["status"], "ok");
    let ending = tokio::spawn(served.end());
    for client in [&mut client, &mut stranger] {
        let closed = loop {
            if let Message::Close(Some(frame)) = client.next().await {
                break frame;
            }
        };
        assert_eq!(u16::from(closed.code), 1012);
    }
    drop((client, stranger));
    timeout(PATIENCE, ending).await.expect("the node ends").unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn sockets_receive_what_policies_open_until_the_session_ends() {
    let served = SocketServer::start(ApiOptions::default()).await;
    let api = &served.api;
    api.create("c").await;
    let own = json!({ "name": "own", "operation": "select", "roles": ["authenticated"], "using": { "owner": "$auth.uid" } });
    api.done("POST", "/admin/collections/c/policies", Some(KEY), &own).await;
    let room = json!({ "name": "room", "operation": "all", "roles": ["authenticated"], "using": { "topic": "room" } });
    api.done("POST", "/admin/collections/_messages/policies", Some(KEY), &room).await;
    let new = json!({ "email": "u@x.example", "password": "correct horse", "email_confirm": true });
    let id = api.done("POST", "/auth/v1/admin/users", Some(KEY), &new).await["id"]
        .as_str()
        .unwrap()
        .to_owned();
    let session = api.done("POST", "/auth/v1/token?grant_type=password", None, &new).await;
    let token = session["access_token"].as_str().unwrap();

    let mut client = served.client("").await;
    let with_token = |mut join: Value| {
        join["access_token"] = token.into();
        join
    };
    assert_eq!(client.join("changes", with_token(everything("c"))).await["status"], "ok");
    // The socket itself was opened without a user.
    let of_user = format!("/admin/realtime/connections?user={id}&topic=changes");
    let connections = api.done("GET", &of_user, Some(KEY), &Value::Null).await;
    assert_eq!(connections["items"][0]["user"], format!("user {id}"), "{connections}");
    let write = async |document: &str, owner: &str| {
        api.write(
            Method::PUT,
            &format!("/api/c/{document}"),
            json!({ "owner": owner }).to_string(),
        )
        .await;
    };
    for (document, owner) in [("a", &*id), ("b", "another"), ("a", "another"), ("b", &*id)] {
        write(document, owner).await;
    }
    let expected = [("INSERT", "a"), ("DELETE", "a"), ("INSERT", "b")];
    let expected = expected.map(|(kind, id)| (kind.to_owned(), id.to_owned(), json!([1])));
    assert_eq!(client.changes(3).await, expected);

    let private =
        with_token(json!({ "config": { "private": true, "broadcast": { "self": true } } }));
    assert_eq!(client.join("other", private.clone()).await["status"], "error");
    assert_eq!(client.join("room", private).await["status"], "ok");
    client
        .send(json!(["1", "2", "realtime:room", "broadcast", { "event": "e", "payload": {} }]))
        .await;
    assert_eq!(client.event("broadcast").await["event"], "e");

    // A user that is no longer a member receives nothing more, though no policy has changed.
    api.create("members").await;
    let members = json!({ "$from": "members", "field": "room", "where": { "user": "$auth.uid" } });
    let club =
        json!({ "name": "club", "operation": "all", "using": { "topic": { "$in": members } } });
    api.done("POST", "/admin/collections/_messages/policies", Some(KEY), &club).await;
    api.write(Method::PUT, "/api/members/1", json!({ "user": id, "room": "club" }).to_string())
        .await;
    assert_eq!(
        client.join("club", with_token(json!({ "config": { "private": true } }))).await["status"],
        "ok"
    );
    api.write(Method::DELETE, "/api/members/1", "").await;
    assert!(client.event("phx_close").await["reason"].as_str().unwrap().contains("club"));

    api.done("POST", "/auth/v1/logout", Some(token), &json!({})).await;
    for _ in ["changes", "room"] {
        let reason = client.event("phx_close").await["reason"].as_str().unwrap().to_owned();
        assert!(reason.contains("session"), "{reason}");
    }
    drop(client);
    served.end().await;
}

/// The change of a document as a naive reader of the policies shows it: type, bindings, and the
/// document after and before. `None`: the caller must not notice it.
fn shown(before: &Value, after: &Value, sees: impl Fn(&Value) -> bool) -> Option<Value> {
    let visible = |document: &Value| !document.is_null() && sees(document);
    let only_id = || json!({ "id": before["id"] });
    let (kind, record, old) = match (visible(before), visible(after)) {
        (false, false) => return None,
        (false, true) => ("INSERT", after.clone(), Value::Null),
        (true, true) => ("UPDATE", after.clone(), before.clone()),
        (true, false) if after.is_null() => ("DELETE", Value::Null, before.clone()),
        (true, false) => ("DELETE", Value::Null, only_id()),
    };
    let filtered = if visible(after) { after } else { before };
    let bindings = if filtered["n"].as_u64() >= Some(2) { json!([1, 2]) } else { json!([1]) };
    Some(json!([kind, bindings, record, old]))
}

/// `changes` without what need not be told: a socket that reads late from disk is told nothing of
/// documents that are hidden by then, but that they have left its sight.
fn certain(changes: Vec<Value>, sees: impl Fn(&str) -> bool) -> Vec<Value> {
    let told = changes.into_iter().filter_map(|change| {
        let id = change[2]["id"].as_str().or(change[3]["id"].as_str()).unwrap().to_owned();
        match (sees(&id), change[0] == "DELETE") {
            (true, _) => Some(change),
            (false, true) => Some(json!(["DELETE", id])),
            (false, false) => None,
        }
    });
    told.collect()
}

/// Random policies, users and documents against [`RULES`], in channels that stay open while
/// policies change.
#[tokio::test(flavor = "multi_thread")]
async fn sockets_never_receive_what_policies_forbid() {
    const ROUNDS: usize = 8;
    let served = SocketServer::start(ApiOptions::default()).await;
    let api = &served.api;
    api.create("c").await;
    // Shows every caller the end of a round.
    let end = json!({ "name": "end", "operation": "select", "roles": ["anon", "authenticated"], "using": { "end": true } });
    api.done("POST", "/admin/collections/c/policies", Some(KEY), &end).await;
    let mut clients = vec![(String::new(), served.client("").await, Value::Null)];
    for name in ["ann", "bob"] {
        let new = json!({ "email": format!("{name}@x.example"), "password": "correct horse", "email_confirm": true });
        let id = api.done("POST", "/auth/v1/admin/users", Some(KEY), &new).await["id"]
            .as_str()
            .unwrap()
            .to_owned();
        let session = api.done("POST", "/auth/v1/token?grant_type=password", None, &new).await;
        clients.push((id, served.client("").await, session["access_token"].clone()));
    }
    for (_, client, token) in &mut clients {
        let binding = |filter: &str| json!({ "event": "*", "schema": "public", "table": "c", "filter": filter });
        let config = json!({ "postgres_changes": [binding(""), binding("n=gte.2")] });
        let answer = client.join("all", json!({ "config": config, "access_token": token })).await;
        assert_eq!(answer["status"], "ok", "{answer}");
    }
    let ids: Vec<String> = clients.iter().map(|(id, ..)| id.clone()).collect();

    let mut dice = StdRng::seed_from_u64(36);
    let mut documents: HashMap<String, Value> = HashMap::new();
    // Also of deleted ones.
    let mut latest: HashMap<String, Value> = HashMap::new();
    let mut received = 0;
    for round in 0..ROUNDS {
        let policies = RandomPolicies::set(api, "c", &RULES, &mut dice).await;
        // Later changes then go by these policies, as they happen.
        api.write(Method::PUT, &format!("/api/c/begin{round}"), r#"{"end":true}"#).await;
        for (_, client, _) in &mut clients {
            assert_eq!(client.changes_until_end().await, Vec::<Value>::new());
        }
        for write in 0..15 {
            let id = format!("d{}", dice.random_range(0..5));
            let before = documents.remove(&id).unwrap_or_default();
            let after = match !before.is_null() && dice.random_bool(0.2) {
                true => Value::Null,
                false => json!({
                    "id": id, "write": round * 100 + write, "n": dice.random_range(0..4), "open": dice.random_bool(0.5),
                    "owner": ids[dice.random_range(0..ids.len())],
                }),
            };
            let method = if after.is_null() { Method::DELETE } else { Method::PUT };
            let body = if after.is_null() { String::new() } else { after.to_string() };
            api.write(method, &format!("/api/c/{id}"), body).await;
            if !after.is_null() {
                latest.insert(id.clone(), after.clone());
                documents.insert(id, after.clone());
            }
            // A socket that reads from disk hides earlier versions of a document that is hidden by
            // then, so each write is checked before the next one can change that.
            api.write(Method::PUT, &format!("/api/c/end{round}-{write}"), r#"{"end":true}"#).await;
            for (user, client, _) in &mut clients {
                let sees = |id: &str| policies.admit(user, &latest[id]);
                let expected = shown(&before, &after, |document| policies.admit(user, document));
                let expected = certain(expected.into_iter().collect(), sees);
                let found = certain(client.changes_until_end().await, sees);
                assert_eq!(found, expected, "round {round}, user {user:?}, {policies:?}");
                received += found.len();
            }
        }
    }
    assert!(received > 50, "{received}");
    drop(clients);
    served.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sql_policies_authorize_private_channels() {
    let served = SocketServer::start(ApiOptions::default()).await;
    let api = &served.api;
    api.run_sql(
        "create schema hidden;
         create function hidden.is_room() returns boolean language sql
           as $$ select realtime.topic() like 'room%' $$;
         create policy hear on realtime.messages for select to anon using (hidden.is_room());
         create policy users on realtime.messages to authenticated using (true);
         create policy speak on realtime.messages for insert
           with check (realtime.messages.topic = 'room' and extension = 'broadcast');
         create policy shut on realtime.messages as restrictive using (topic <> 'room''s end')",
    )
    .await;
    let mut client = served.client("").await;
    let private = json!({ "config": { "private": true } });
    for (topic, status) in
        [("room", "ok"), ("room2", "ok"), ("hall", "error"), ("room's end", "error")]
    {
        assert_eq!(client.join(topic, private.clone()).await["status"], status, "{topic}");
    }
    let send = async |topic: &str| {
        let path = format!("/realtime/v1/api/broadcast/{topic}/events/e?private=true");
        api.ask("POST", &path, None, "{}").await.status
    };
    assert_eq!(send("room2").await, 403);
    assert_eq!(send("room").await, 202);
    assert_eq!(client.event("broadcast").await["event"], "e");
    drop(client);

    // A native policy and the SQL policies must both allow a message.
    let using = json!({ "topic": "room2" });
    let native = json!({ "name": "two", "operation": "all", "roles": ["anon"], "using": using });
    api.done("POST", "/admin/collections/_messages/policies", Some(KEY), &native).await;
    assert_eq!(send("room").await, 403);
    assert_eq!(send("room2").await, 403);
    served.end().await;
}
