//! A query ends when its time is over: the node's, or less where the request says so.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn query_timeouts_end_queries() {
    let api = TestApi::with(
        ApiOptions::default(),
        Limits { query_ms_max: 60_000, ..Limits::default() },
        Router::new(),
    )
    .await;
    api.create("c").await;
    // Six MB to look at take longer than a millisecond anywhere.
    let document = format!(r#"{{"text":"{}"}}"#, "x\\n".repeat(2_000));
    api.write(Method::POST, "/api/c", format!("[{}]", vec![document; 1_000].join(","))).await;
    let hard = r#""filter":{"text":{"$regex":"(x|y)+z"}},"order":"text""#;
    for (time, status) in [("", 200), (r#","timeout_ms":60000"#, 200), (r#","timeout_ms":1"#, 400)]
    {
        let answer = api.send(Method::POST, "/api/c/query", &[], format!("{{{hard}{time}}}")).await;
        assert_eq!(answer.status.as_u16(), status, "{time}: {answer:?}");
        if status == 400 {
            let problem = answer.refused(400, "query_too_expensive");
            assert!(problem["detail"].as_str().unwrap().contains("timed out"), "{problem}");
        }
    }
    api.get("/api/c?timeout_ms=60001").await.refused(400, "invalid_parameter");
    api.end().await;
}
