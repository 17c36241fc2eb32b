//! Webhooks on one node, whose receiver is another part of the test.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::AtomicBool;

use aerodb_proto::{self as proto, command::Op};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::*;
use crate::router::in_process;
use aerodb_api_functions as functions;

/// Changes that a trigger reads ahead.
const READ_AHEAD: usize = 1_000;

/// A receiver that refuses everything until it is open. Then it notes the ids of the documents.
async fn receive(is_open: Arc<AtomicBool>, ids: Arc<Mutex<BTreeSet<String>>>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((mut connection, _)) = listener.accept().await {
            let (mut request, mut part) = (Vec::new(), [0; 4_096]);
            let body = loop {
                let length = connection.read(&mut part).await.unwrap_or_default();
                request.extend_from_slice(&part[..length]);
                let text = String::from_utf8_lossy(&request);
                let body = text.split_once("\r\n\r\n").map(|(_, body)| serde_json::from_str(body));
                match body {
                    Some(Ok(body)) => break body,
                    _ if length == 0 => break Value::Null,
                    _ => {}
                }
            };
            let status = match is_open.load(Ordering::Relaxed) {
                true => "204 No Content",
                false => "500 Internal Server Error",
            };
            if let Some(id) = body["record"]["id"].as_str().filter(|_| status.starts_with("204")) {
                ids.lock().unwrap().insert(id.to_owned());
            }
            let head = format!("HTTP/1.1 {status}\r\ncontent-length: 0\r\n\r\n");
            let _ = connection.write_all(head.as_bytes()).await;
        }
    });
    url
}

async fn until(what: &str, is_done: impl AsyncFn() -> bool) {
    let waiting = async {
        while !is_done().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(PATIENCE, waiting).await.unwrap_or_else(|_| panic!("{what}"));
}

/// What was lost is told, and everything else arrives: also what came after the gap.
#[tokio::test(flavor = "multi_thread")]
async fn trigger_that_lost_changes_says_so_and_goes_on_behind_them() {
    let local = vec!["127.0.0.0/8".parse().unwrap()];
    let options = ApiOptions { private_networks: local, ..ApiOptions::default() };
    let api = TestApi::with(options, Limits::default(), Router::new()).await;
    functions::start(&api.state, in_process(&api.service));
    api.create("notes").await;
    let (is_open, ids) = (Arc::new(AtomicBool::new(false)), Arc::default());
    let url = receive(is_open.clone(), Arc::clone(&ids)).await;
    let webhook =
        json!({ "url": url, "triggers": [{ "kind": "database", "collection": "notes" }] });
    api.done("PUT", "/admin/webhooks/notes", Some(KEY), &webhook).await;
    let sent = api.done("POST", "/admin/webhooks/notes/test", Some(KEY), &Value::Null).await;
    assert_eq!((&sent["delivered"], &sent["status"]), (&json!(false), &json!(500)), "{sent}");
    let notes: Vec<_> = (0..READ_AHEAD).map(|n| json!({ "id": format!("n{n}") })).collect();
    api.done("POST", "/api/notes", Some(KEY), &json!(notes)).await;
    let waiting = format!(
        "aerodb_function_trigger_waiting{{collection=\"notes\",function=\"webhook.notes\"}} {READ_AHEAD}"
    );
    until("the trigger reads ahead", async || {
        String::from_utf8_lossy(&api.get("/metrics").await.body).contains(&waiting)
    })
    .await;
    let mut revisions = Vec::new();
    for n in 0..5 {
        revisions.push(api.write(Method::PUT, &format!("/api/notes/late{n}"), "{}").await);
    }
    let collection_id = api.state.catalog().get("notes").unwrap().id;
    let watermarks = vec![proto::Watermark { collection_id, revision: revisions[2] }];
    let op = Op::AdvanceWatermarks(proto::AdvanceWatermarks { watermarks });
    let command = proto::Command { op: Some(op), ..Default::default() };
    api.handle.write(command, PATIENCE).await.unwrap();

    is_open.store(true, Ordering::Relaxed);
    api.done("POST", "/admin/webhooks/notes/resend", Some(KEY), &Value::Null).await;
    let arrived = async || ids.lock().unwrap().len() >= READ_AHEAD + 2;
    until("what is kept arrives", arrived).await;
    let late: Vec<_> =
        ids.lock().unwrap().iter().filter(|id| id.starts_with("late")).cloned().collect();
    assert_eq!(late, ["late3", "late4"]);
    let listed = api.done("GET", "/admin/webhooks", Some(KEY), &Value::Null).await;
    assert_eq!(listed["items"][0]["triggers"][0]["missed_before"], revisions[2], "{listed}");
    let sent = api.done("GET", "/admin/webhooks/notes/deliveries", Some(KEY), &Value::Null).await;
    let newest = sent["items"].as_array().and_then(|items| items.last());
    assert!(newest.is_some_and(|newest| newest["status"] == 204), "{sent}");
    api.end().await;
}
