//! HTTP requests from SQL, sent to a receiver that the test runs on loopback.

use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::*;
use crate::router::in_process;
use aerodb_api_core::outbox;
use aerodb_api_functions as functions;

const FAILURES: &str = "/admin/sql/failures";

/// Starts a node with `notify(n)`, which posts `n` to the listener and fails if it is negative.
async fn start_with_receiver(private_networks: &[&str]) -> (TestApi, TcpListener) {
    let private_networks = private_networks.iter().map(|it| it.parse().unwrap()).collect();
    let options = ApiOptions { private_networks, ..ApiOptions::default() };
    let api = TestApi::with(options, Limits::default(), Router::new()).await;
    functions::start(&api.state, in_process(&api.service));
    outbox::start(api.state.clone(), functions::outbox_jobs().into());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    api.load_rpc_script(&format!(
        r#"create function notify(n int) returns void language plpgsql as $$ begin
             perform net.http_post('http://{address}/sesame', jsonb_build_object('n', n),
               headers := '{{"Authorization":"Bearer sesame"}}', timeout_milliseconds := 30000);
             if n < 0 then raise exception 'negative'; end if;
           end $$;"#
    ))
    .await;
    (api, listener)
}

/// Responds to the next request with `status`, and returns the request.
pub(super) async fn receive(listener: &TcpListener, status: &str) -> String {
    let (mut connection, _) = timeout(PATIENCE, listener.accept()).await.unwrap().unwrap();
    let mut request = Vec::new();
    while !request.ends_with(b"}") {
        assert!(connection.read_buf(&mut request).await.unwrap() > 0, "the request is complete");
    }
    let response = format!("HTTP/1.1 {status}\r\ncontent-length: 6\r\n\r\nsesame");
    connection.write_all(response.as_bytes()).await.unwrap();
    String::from_utf8(request).unwrap()
}

async fn wait_for_failures(api: &TestApi, count: usize) -> Value {
    let waiting = async {
        loop {
            let items = api.get(FAILURES).await.json()["items"].take();
            if items.as_array().unwrap().len() == count {
                return items;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(PATIENCE, waiting).await.expect("the failures are listed")
}

#[tokio::test(flavor = "multi_thread")]
async fn sql_requests_follow_the_commit_and_failures_are_listed() {
    let (api, listener) = start_with_receiver(&["127.0.0.0/8"]).await;
    let failed = api.ask("POST", "/rest/v1/rpc/notify", None, r#"{"n":-1}"#).await;
    assert_eq!(failed.json()["code"], "P0001", "{failed:?}");
    api.done("POST", "/rest/v1/rpc/notify", None, &json!({ "n": 1 })).await;

    let first = receive(&listener, "503 Service Unavailable").await;
    assert!(first.starts_with("POST /sesame ") && first.contains("Bearer sesame"), "{first}");
    let body: Value = serde_json::from_str(first.split_once("\r\n\r\n").unwrap().1).unwrap();
    assert_eq!(body, json!({ "n": 1 }));
    let failures = wait_for_failures(&api, 1).await;
    assert_eq!(failures[0]["error"], "the receiver returned 503 Service Unavailable");
    assert!(!failures.to_string().contains("sesame"), "{failures}");

    assert_eq!(failures[0]["next_at"], Value::Null);

    let address = listener.local_addr().unwrap();
    api.run_sql(&format!("select net.http_delete('http://{address}/a', body := '{{}}')")).await;
    assert!(receive(&listener, "200 OK").await.starts_with("DELETE /a "));
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sql_requests_are_not_repeated() {
    let (api, listener) = start_with_receiver(&["127.0.0.0/8"]).await;
    let url = format!("http://{}/", listener.local_addr().unwrap());
    api.run_sql(&format!("select net.http_get('{url}', timeout_milliseconds := 50)")).await;
    let leased = json!({
        "kind": "sql_http", "created_ms": api.state.now_ms(), "due_ms": 1, "attempts": 1,
        "data": { "method": "GET", "url": url, "timeout_ms": 50 },
    });
    let queue = aerodb_engine::decide::SQL_OUTBOX;
    let write = aerodb_engine::prepare::SystemWrite::new().insert(&queue, "leased", &leased);
    api.state.write_as_service(write.unwrap(), None).await.unwrap();
    let failures = wait_for_failures(&api, 2).await;
    for (index, cause) in ["did not respond", "interrupted"].into_iter().enumerate() {
        assert!(failures[index]["error"].to_string().contains(cause), "{failures}");
        assert_eq!(failures[index]["next_at"], Value::Null);
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sql_requests_obey_the_private_network_guard() {
    let (api, _listener) = start_with_receiver(&[]).await;
    api.done("POST", "/rest/v1/rpc/notify", None, &json!({ "n": 1 })).await;
    let failures = wait_for_failures(&api, 1).await;
    assert!(failures[0]["error"].to_string().contains("not a public IP address"), "{failures}");
    assert_eq!(failures[0]["next_at"], Value::Null);

    let user = api.sign_up("ann@x.example", "authenticated").await;
    api.ask("GET", FAILURES, Some(&user), "").await.refused(403, "forbidden");
    assert_eq!(api.ask("DELETE", FAILURES, Some(KEY), "").await.json(), json!({ "discarded": 1 }));
    wait_for_failures(&api, 0).await;
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_newest_failed_sql_requests_are_retained() {
    let (api, _listener) = start_with_receiver(&[]).await;
    let queue = aerodb_engine::decide::SQL_OUTBOX;
    for batch in 0..11 {
        let mut write = aerodb_engine::prepare::SystemWrite::new();
        for n in batch * 100..(batch + 1) * 100 {
            let job = json!({
                "kind": "sql_http", "data": {}, "created_ms": 0, "attempts": 1, "error": "refused",
                "expires_at": aerodb_engine::rfc3339(api.state.now_ms() + 86_400_000 + n * 1_000),
            });
            write = write.insert(&queue, &format!("{n:04}"), &job).unwrap();
        }
        api.state.write_as_service(write, None).await.unwrap();
    }
    let trimmed = async {
        while api.get(FAILURES).await.json()["items"][0]["id"] != "0100" {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(PATIENCE, trimmed).await.expect("the oldest failures are deleted");
    wait_for_failures(&api, 1_000).await;
    api.end().await;
}
