//! `/admin/nodes/{node}/settings`: what can change takes effect without a restart.

use serde_json::json;

use super::*;
use crate::{NodeSetting, NodeSettings, SettingSource};

const PATH: &str = "/admin/nodes/1/settings";

fn setting(name: &str, value: &str) -> NodeSetting {
    NodeSetting {
        name: name.to_owned(),
        flag: Some(format!("--limit {name}=…")),
        value: Some(value.to_owned()),
        unit: None,
        default: Some(value.to_owned()),
        source: SettingSource::Default,
        variable: Some("AERODB_LIMITS".to_owned()),
        until_ms: None,
        description: "A bound".to_owned(),
        is_changeable: false,
        is_secret: false,
        is_set: true,
    }
}

async fn start() -> TestApi {
    let settings = [
        setting("body_bytes_max", "8388608"),
        setting("request_ms_max", "10000"),
        setting("query_ms_max", "30000"),
        setting("slow_request_ms", "1000"),
        setting("drain_ms_max", "10000"),
    ];
    let parse = |_: &str, text: &str| text.parse::<u64>().map_err(|_| "a whole number".to_owned());
    let node_settings = NodeSettings::new(settings.to_vec(), parse);
    let options = ApiOptions { node_settings, ..ApiOptions::default() };
    TestApi::with(options, Limits::default(), Router::new()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn changed_settings_take_effect_without_a_restart() {
    let api = start().await;
    api.create("notes").await;
    let long = json!({ "text": "x".repeat(5_000) }).to_string();
    let status = async |method: Method, path: &str, body: &str| {
        let headers = [("content-type", "application/json")];
        api.send(method, path, &headers, body.to_owned()).await.status.as_u16()
    };
    let query = "/api/notes?timeout_ms=40000";
    assert_eq!(status(Method::GET, query, "").await, 400);
    assert_eq!(status(Method::PUT, "/api/notes/a", &long).await, 201);

    let changes = json!({
        "query_ms_max": 60_000, "body_bytes_max": "4096", "slow_request_ms": 5, "request_ms_max": 7_000,
    });
    let changed = api.done("PATCH", PATH, Some(KEY), &changes).await;
    assert_eq!(changed["settings"][2]["value"], "60000", "{changed}");
    assert_eq!(changed["settings"][2]["source"], "changed", "{changed}");
    assert_eq!(changed["settings"][4]["is_changeable"], false, "{changed}");
    assert_eq!(status(Method::GET, query, "").await, 200);
    assert_eq!(status(Method::PUT, "/api/notes/a", &long).await, 413);
    assert_eq!(api.state.live_limits().slow_request(), Duration::from_millis(5));
    assert_eq!(api.state.live_limits().request_time_max(), Duration::from_secs(7));

    let restored = json!({ "query_ms_max": null, "body_bytes_max": null });
    let restored = api.done("PATCH", PATH, Some(KEY), &restored).await;
    assert_eq!(restored["settings"][2]["source"], "default", "{restored}");
    assert_eq!(restored["settings"][3]["source"], "changed", "{restored}");
    assert_eq!(status(Method::GET, query, "").await, 400);
    assert_eq!(status(Method::PUT, "/api/notes/a", &long).await, 200);
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn refused_changes_of_settings_say_what_to_do_and_change_nothing() {
    let api = start().await;
    for (changes, place, says) in [
        (json!({ "drain_ms_max": 5 }), "/drain_ms_max", "AERODB_LIMITS and restart the node"),
        (json!({ "query_ms_max": "soon" }), "/query_ms_max", "whole number"),
        (json!({ "query_ms_max": 5, "slow_request_ms": [5] }), "/slow_request_ms", "a number"),
        (json!({ "query_ms_max": 5, "speed": 5 }), "/speed", "unknown setting"),
        (json!({ "body_bytes_max": 5 }), "/body_bytes_max", "4096"),
    ] {
        let refused = api.ask("PATCH", PATH, Some(KEY), &changes.to_string()).await;
        let refused = refused.refused(400, "invalid_parameter");
        assert_eq!(refused["errors"][0]["path"], place, "{refused}");
        assert!(refused["detail"].as_str().unwrap().contains(says), "{refused}");
    }
    let unchanged = api.done("GET", PATH, Some(KEY), &Value::Null).await;
    let unchanged = unchanged["settings"].as_array().unwrap();
    assert!(unchanged.iter().all(|setting| setting["source"] == "default"), "{unchanged:?}");
    let unknown = api.get("/admin/nodes/9/settings").await.refused(404, "node_not_found");
    assert!(unknown["detail"].as_str().unwrap().ends_with("the members are 1"), "{unknown}");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn persisted_settings_are_applied_at_the_next_start() {
    let api = start().await;
    let persist = format!("{PATH}?persist=true");
    let change = async |path: &str, value: Value| {
        let changed = api.done("PATCH", path, Some(KEY), &json!({ "query_ms_max": value })).await;
        json!([changed["settings"][2]["value"], changed["settings"][2]["source"]])
    };
    let restart = async || {
        api.state.live_limits().restore("query_ms_max", 30_000);
        crate::routes::telemetry::restore_persisted(api.state.clone()).await;
        api.state.live_limits().query_ms_max()
    };
    assert_eq!(change(PATH, json!(40_000)).await, json!(["40000", "changed"]));
    assert_eq!(restart().await, 30_000);
    assert_eq!(change(&persist, json!(60_000)).await, json!(["60000", "persisted"]));
    assert_eq!(restart().await, 60_000);

    assert_eq!(change(PATH, json!(5_000)).await, json!(["5000", "changed"]));
    assert_eq!(change(PATH, Value::Null).await, json!(["60000", "persisted"]));
    for refused in [r#"{"query_ms_max":"soon"}"#, r#"{"query_ms_max":7000,"log":"debug"}"#] {
        api.ask("PATCH", &persist, Some(KEY), refused).await.refused(400, "invalid_parameter");
    }
    assert_eq!(restart().await, 60_000);

    assert_eq!(change(&persist, Value::Null).await, json!(["30000", "default"]));
    assert_eq!(restart().await, 30_000);
    api.end().await;
}
