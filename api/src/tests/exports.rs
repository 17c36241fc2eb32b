//! Lists as streams: they wait for their turn, and are not sorted again for every few documents.

use futures::StreamExt;

use super::*;

/// Documents of a page of these nodes' streams, where they need not be sorted.
const PAGE: usize = 10;

fn options() -> ApiOptions {
    ApiOptions { export_page_items: PAGE, ..ApiOptions::default() }
}

/// A node with documents from 0 on, each with a text of so many bytes.
async fn with_texts(
    options: ApiOptions,
    limits: Limits,
    texts: impl Iterator<Item = usize>,
) -> TestApi {
    let api = TestApi::with(options, limits, Router::new()).await;
    api.create("c").await;
    let document = |(n, bytes): (usize, usize)| {
        format!(r#"{{"id":"{n:03}","n":{n},"text":"{}"}}"#, "x".repeat(bytes))
    };
    let documents: Vec<String> = texts.enumerate().map(document).collect();
    api.write(Method::POST, "/api/c", format!("[{}]", documents.join(","))).await;
    api
}

/// Values of `n` in a stream's documents, page by page.
async fn pages(api: &TestApi, order: &str, query: &str) -> Vec<Vec<u64>> {
    let headers = [("accept", "application/x-ndjson"), ("content-type", "application/json")];
    let body = format!(r#"{{"order":"{order}"{query}}}"#);
    let answer = api.open(Method::POST, "/api/c/query", &headers, Body::from(body)).await;
    assert_eq!(answer.status(), StatusCode::OK);
    let page = |part: Result<Bytes, axum::Error>| {
        let text = String::from_utf8(part.expect("the stream is whole").to_vec()).unwrap();
        let n = |line| serde_json::from_str::<Value>(line).unwrap()["n"].as_u64().unwrap();
        text.lines().map(n).collect::<Vec<u64>>()
    };
    timeout(PATIENCE, answer.into_body().into_data_stream().map(page).collect())
        .await
        .expect("the stream ends")
}

#[tokio::test(flavor = "multi_thread")]
async fn exports_read_sorted_or_grouped_lists_in_few_pages() {
    let api = with_texts(options(), Limits::default(), [20; 300].into_iter()).await;
    for (order, query, count) in
        [("id", "", 30), ("n.desc", "", 2), ("n.desc", r#","group_by":"n""#, 2)]
    {
        let found = pages(&api, order, query).await;
        assert_eq!((found.len(), found[0].len()), (count, PAGE), "{order} {query}");
        let mut found = found.concat();
        if order == "n.desc" {
            found.reverse();
        }
        assert_eq!(found, (0..300).collect::<Vec<_>>(), "{order} {query}");
    }
    api.end().await;
}

/// Ids that are gathered come in the order asked for, and yet each page goes through all of them.
#[tokio::test(flavor = "multi_thread")]
async fn exports_read_gathered_ids_in_few_pages() {
    let api = with_texts(options(), Limits::default(), [20; 300].into_iter()).await;
    api.write(Method::POST, "/admin/collections/c/indexes", r#"{"name":"n","fields":["n"]}"#).await;
    let built = async {
        while api.get("/admin/collections/c/indexes/n").await.json()["state"] != "ready" {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(PATIENCE, built).await.expect("the index is built");
    let found = pages(&api, "id", r#","filter":{"n":{"$lt":30}}"#).await;
    assert_eq!((found.len(), found[0].len()), (2, PAGE));
    assert_eq!(found.concat(), (0..30).collect::<Vec<_>>());
    api.end().await;
}

/// As many as usually fit are too many of those that come first: a page has room for two of them.
#[tokio::test(flavor = "multi_thread")]
async fn exports_sort_unusually_large_documents() {
    const BYTES: usize = 64 << 10;
    let limits = Limits { query_bytes_max: BYTES, ..Limits::default() };
    let texts = (0..120).map(|n| if n < 100 { 20 } else { 8 << 10 });
    let options = ApiOptions { export_page_items: 2, export_sorted_page_bytes: BYTES, ..options() };
    let api = with_texts(options, limits, texts).await;
    let found = pages(&api, "n.desc", "").await.concat();
    assert_eq!(found, (0..120).rev().collect::<Vec<_>>());
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn exports_wait_for_a_query_permit() {
    let request_timeout = Duration::from_secs(2);
    let options = ApiOptions { queries_running_max: 1, request_timeout, ..options() };
    let api = with_texts(options, Limits::default(), [20; 300].into_iter()).await;
    let answer =
        api.open(Method::GET, "/api/c", &[("accept", "application/x-ndjson")], Body::empty()).await;
    let turn = api.state.query_permit(None).await.unwrap();
    let mut reading = tokio::spawn(axum::body::to_bytes(answer.into_body(), ANSWER_BYTES_MAX));
    let ended = timeout(request_timeout + request_timeout / 2, &mut reading).await;
    assert!(
        ended.is_err(),
        "it ended while another query ran, longer than a request waits: {ended:?}"
    );
    drop(turn);
    let lines =
        timeout(PATIENCE, reading).await.expect("the stream ends").unwrap().expect("it is whole");
    assert_eq!(lines.iter().filter(|byte| **byte == b'\n').count(), 300);
    api.end().await;
}
