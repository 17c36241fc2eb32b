//! One caller's work beside that of others.

use aerodb_api_core::request::authenticate::authorize_request;
use axum::extract::State;
use axum::routing::post;
use parking_lot::Mutex;

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn queries_of_a_busy_caller_wait_and_those_of_others_run() {
    let permits = Arc::new(Mutex::new(Vec::new()));
    let held = permits.clone();
    // Stands for a query that runs long.
    let hold = move |State(state): State<ApiState>, request: Request<Body>| async move {
        let (headers, extensions) = (request.headers().clone(), request.extensions().clone());
        drop(request);
        let authorized = authorize_request(&state, &headers, &extensions, Default::default());
        let (_admitted, caller) = authorized.await.unwrap();
        let permit = state.query_permit(Some(&caller)).await.unwrap();
        held.lock().push(permit);
    };
    let options = ApiOptions { queries_running_max: 4, ..ApiOptions::default() };
    let routes = Router::new().route("/test/hold", post(hold));
    let api = TestApi::with(options, Limits::default(), routes).await;
    api.create("c").await;
    let busy = api.sign_up("busy@x.example", "admin").await;
    let other = api.sign_up("other@x.example", "admin").await;
    api.done("POST", "/test/hold", Some(&busy), &Value::Null).await;

    for path in ["/api/c?count=exact", "/rest/v1/c?select=count()"] {
        let waited =
            timeout(Duration::from_millis(300), api.ask("GET", path, Some(&busy), "")).await;
        assert!(waited.is_err(), "{path}: a caller has a quarter of the queries");
        assert!(api.ask("GET", path, Some(&other), "").await.status.is_success(), "{path}");
    }
    permits.lock().clear();
    assert!(api.ask("GET", "/api/c?count=exact", Some(&busy), "").await.status.is_success());
    api.end().await;
}
