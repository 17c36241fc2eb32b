//! Unusual clients over real connections: they send on after a refusal, wait for `100 Continue`,
//! close their side early, or speak HTTP/1.0.

use std::io::ErrorKind;
use std::net::SocketAddr;

use axum::routing::get;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use super::*;
use crate::{SwitchService, serve};

/// A node that serves on a port.
struct ListeningNode {
    api: TestApi,
    addr: SocketAddr,
    shutdown: CancellationToken,
    serving: JoinHandle<std::io::Result<()>>,
}

impl ListeningNode {
    async fn start(options: ApiOptions, more: Router<ApiState>) -> Self {
        let api = TestApi::with(options, Limits::default(), more).await;
        api.create("c").await;
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (addr, shutdown) = (listener.local_addr().unwrap(), CancellationToken::new());
        let door = SwitchService::new(api.service.clone());
        let serving = tokio::spawn(serve(listener, door, shutdown.clone(), Duration::ZERO));
        Self { api, addr, shutdown, serving }
    }

    /// A connection over which this was sent.
    async fn sent(&self, request: &str) -> TcpStream {
        let mut stream = TcpStream::connect(self.addr).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        stream
    }

    async fn end(self) {
        self.shutdown.cancel();
        self.serving.await.unwrap().unwrap();
        self.api.end().await;
    }
}

/// A request with the service key; `more` are lines of its head.
fn request(line: &str, more: &str, body: &str) -> String {
    format!("{line}\r\nhost: test\r\napikey: {KEY}\r\n{more}\r\n{body}")
}

/// All that comes until the connection ends, and how it ends.
async fn rest(stream: &mut TcpStream) -> (String, Result<(), ErrorKind>) {
    let mut found = Vec::new();
    let ended =
        timeout(PATIENCE, stream.read_to_end(&mut found)).await.expect("the connection ends");
    (String::from_utf8_lossy(&found).into_owned(), ended.map(drop).map_err(|error| error.kind()))
}

/// Reads until `end`.
async fn until(stream: &mut TcpStream, end: &str) -> String {
    let mut found = Vec::new();
    while !found.ends_with(end.as_bytes()) {
        let byte = timeout(PATIENCE, stream.read_u8()).await.expect("it comes");
        found.push(
            byte.unwrap_or_else(|error| {
                panic!("{error} after {}", String::from_utf8_lossy(&found))
            }),
        );
    }
    String::from_utf8(found).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn refusals_reach_clients_that_are_still_sending() {
    let served = ListeningNode::start(ApiOptions::default(), Router::new()).await;
    let body = "x".repeat(9_000_000);
    let length = format!("content-length: {}\r\n", body.len());
    let json = format!("content-type: application/json\r\n{length}");
    for (head, status) in [
        (format!("POST /api/c HTTP/1.1\r\nhost: test\r\n{length}\r\n"), "401"),
        (
            request("POST /api/c HTTP/1.1", &format!("content-type: text/plain\r\n{length}"), ""),
            "415",
        ),
        (request("POST /api/c HTTP/1.1", &json, ""), "413"),
        (request("POST /api/nowhere HTTP/1.1", &json.replace("/json", "/x-ndjson"), ""), "404"),
    ] {
        let mut stream = served.sent(&head).await;
        stream.write_all(body.as_bytes()).await.unwrap_or_else(|error| panic!("{status}: {error}"));
        // The connection is good for the next request.
        stream
            .write_all(request("GET /api/c HTTP/1.1", "connection: close\r\n", "").as_bytes())
            .await
            .unwrap();
        let (answers, _) = rest(&mut stream).await;
        assert!(answers.starts_with(&format!("HTTP/1.1 {status} ")), "{status}: {answers}");
        assert!(answers.contains("HTTP/1.1 200 "), "{status}: {answers}");
    }
    served.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn expect_100_continue_is_answered_before_the_response() {
    let served = ListeningNode::start(ApiOptions::default(), Router::new()).await;
    let lines = "{\"n\":1}\n{\"n\":2}\n";
    let more =
        format!("expect: 100-continue\r\ncontent-length: {}\r\nconnection: close\r\n", lines.len());
    let lines_of = |collection: &str| {
        let line = format!("POST /api/{collection} HTTP/1.1");
        request(&line, &format!("content-type: application/x-ndjson\r\n{more}"), "")
    };
    let mut stream = served.sent(&lines_of("c")).await;
    assert_eq!(until(&mut stream, "\r\n\r\n").await, "HTTP/1.1 100 Continue\r\n\r\n");
    stream.write_all(lines.as_bytes()).await.unwrap();
    let (answer, _) = rest(&mut stream).await;
    assert!(answer.starts_with("HTTP/1.1 200 ") && answer.contains(r#""inserted":2"#), "{answer}");
    // A client does not have to send a body that is refused anyway.
    let (answer, _) = rest(&mut served.sent(&lines_of("nowhere")).await).await;
    assert!(answer.starts_with("HTTP/1.1 404 "), "{answer}");
    served.end().await;
}

/// A route that is never answered. Tells when its handler is dropped.
fn silent(gone: mpsc::UnboundedSender<()>) -> Router<ApiState> {
    struct HandlerDropSignal(mpsc::UnboundedSender<()>);
    impl Drop for HandlerDropSignal {
        fn drop(&mut self) {
            let _ = self.0.send(());
        }
    }
    let answer = move || {
        let tell = HandlerDropSignal(gone.clone());
        async move {
            std::future::pending::<()>().await;
            drop(tell);
        }
    };
    Router::new().route("/test/silent", get(answer))
}

#[tokio::test(flavor = "multi_thread")]
async fn half_closed_connections_get_their_answer_unless_it_takes_long() {
    let (gone, mut is_gone) = mpsc::unbounded_channel();
    let served = ListeningNode::start(ApiOptions::default(), silent(gone)).await;
    for (text, status) in [
        (request("PUT /api/c/a HTTP/1.1", "content-length: 7\r\n", r#"{"n":1}"#), "201"),
        (request("GET /api/c/a HTTP/1.1", "", ""), "200"),
        (request("GET /api/c HTTP/1.0", "", ""), "200"),
    ] {
        let mut stream = served.sent(&text).await;
        stream.shutdown().await.unwrap();
        let (answer, ended) = rest(&mut stream).await;
        assert_eq!((answer.get(9..12), ended), (Some(status), Ok(())), "{answer}");
    }
    for path in ["/test/silent", "/api/c/_changes?follow=true"] {
        let mut stream = served.sent(&request(&format!("GET {path} HTTP/1.1"), "", "")).await;
        stream.shutdown().await.unwrap();
        // It ends, either way.
        let _ = rest(&mut stream).await;
    }
    timeout(PATIENCE, is_gone.recv()).await.expect("it is given up").expect("the route is there");
    served.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn exports_that_are_interrupted_do_not_look_whole() {
    let options =
        ApiOptions { queries_running_max: 1, export_page_items: 10, ..ApiOptions::default() };
    let served = ListeningNode::start(options, Router::new()).await;
    let documents: Vec<String> = (0..30).map(|n| format!(r#"{{"id":"{n:02}"}}"#)).collect();
    for version in ["1.0", "1.1"] {
        for is_dropped in [false, true] {
            let api = &served.api;
            api.create("export").await;
            api.write(Method::POST, "/api/export", format!("[{}]", documents.join(","))).await;
            // The first page needs no turn, and the second one has to wait for it.
            let turn = api.state.query_permit(None).await.unwrap();
            let line = format!("GET /api/export HTTP/{version}");
            let mut stream = served
                .sent(&request(&line, "accept: application/x-ndjson\r\nconnection: close\r\n", ""))
                .await;
            until(&mut stream, "\"09\"").await;
            if is_dropped {
                api.send(Method::DELETE, "/admin/collections/export", &[], Body::empty()).await;
            }
            drop(turn);
            let (found, ended) = rest(&mut stream).await;
            let is_whole = ended.is_ok() && (version == "1.0" || found.ends_with("0\r\n\r\n"));
            assert_eq!(is_whole, !is_dropped, "HTTP/{version}: {ended:?} after {found}");
            assert_eq!(found.contains("\"29\""), !is_dropped, "HTTP/{version}: {found}");
            api.send(Method::DELETE, "/admin/collections/export", &[], Body::empty()).await;
        }
    }
    served.end().await;
}
