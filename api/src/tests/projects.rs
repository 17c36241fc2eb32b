//! `/admin/project`: the whole setup as files.

mod settings;

use serde_json::json;

use super::*;

impl TestApi {
    async fn project(&self) -> Value {
        self.get("/admin/project").await.json()["files"].clone()
    }

    async fn push(&self, query: &str, files: &Value) -> TestResponse {
        self.push_with(query, files, &json!({})).await
    }

    async fn push_with(&self, query: &str, files: &Value, secrets: &Value) -> TestResponse {
        let path = format!("/admin/project?{query}");
        let body = json!({ "files": files, "secrets": secrets });
        let kind = ("content-type", "application/json");
        self.send(Method::PUT, &path, &[kind], body.to_string()).await
    }

    /// Waits until the index `n` of `notes` is in this state.
    async fn wait_for_index(&self, state: &str) {
        let waiting = async {
            while self.get("/admin/collections/notes/indexes/n").await.json()["state"] != state {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        timeout(PATIENCE, waiting).await.expect("its build ends");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn mistakes_of_a_project_are_named_and_nothing_is_changed() {
    let api = TestApi::start().await;
    api.create("notes").await;
    let files = api.project().await;
    assert_eq!(api.push("dry_run=true", &files).await.json()["changes"], json!([]));
    let reference = json!({ "references": [{ "field": "a", "collection": "gone" }] });
    let policy = json!([{ "name": "a", "operation": "read", "using": {} }]);
    let webhook = json!({ "url": "nowhere", "triggers": [], "secret": "$AERODB_SECRET_A" });
    let hook = json!({ "url": "https://a.example", "triggers": [], "secret": "hush" });
    for (file, content, place) in [
        ("policies/gone", policy.clone(), "policies/gone"),
        ("policies/notes", policy, "policies/notes#/0/operation"),
        ("collections/Notes", json!({}), "collections/Notes"),
        ("collections/more", json!({ "schemas": {} }), "collections/more"),
        ("collections/more", reference, "collections/more"),
        ("collections/notes", json!({ "ids": "integer" }), "collections/notes#/ids"),
        ("queries/q", json!({ "query": "gone?select=id" }), "queries/q"),
        ("settings/mail", json!({}), "settings/mail"),
        ("webhooks/w", webhook, "webhooks/w#/url"),
        ("webhooks/w", hook, "webhooks/w#/secret"),
    ] {
        let mut wrong = files.clone();
        if file == "collections/Notes" {
            // As a file system has it that changes letter case.
            wrong.as_object_mut().unwrap().remove("collections/notes");
        }
        wrong["collections/first"] = json!({});
        wrong[file] = content;
        let refused = api.push("", &wrong).await.refused(400, "invalid_parameter");
        assert_eq!(refused["errors"][0]["path"], place, "{refused}");
        assert_eq!(api.project().await, files, "{file}");
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn address_of_a_cluster_stays_with_it() {
    let api = TestApi::start().await;
    let settings = r#"{"public_url":"https://one.example","site_url":"https://app.example"}"#;
    api.write(Method::PATCH, "/admin/settings/auth", settings).await;
    let mut files = api.project().await;
    assert!(files["settings/auth"]["public_url"].is_null(), "{files}");
    files["settings/auth"]["public_url"] = "https://two.example".into();
    files["settings/auth"]["site_url"] = "https://other.example".into();
    assert!(api.push("", &files).await.status.is_success());
    let found = api.get("/admin/settings/auth").await.json();
    assert_eq!(found["public_url"], "https://one.example", "{found}");
    assert_eq!(found["site_url"], "https://other.example", "{found}");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn project_is_pushed_in_one_write() {
    let api = TestApi::start().await;
    let mut files = api.project().await;
    for (name, other) in [("a", "b"), ("b", "a")] {
        let references = json!([{ "field": "other", "collection": other }]);
        files[format!("collections/{name}")] =
            json!({ "references": references, "indexes": [{ "name": "n", "fields": ["n"] }] });
    }
    files["policies/a"] = json!([{ "name": "all", "operation": "select", "using": {} }]);
    files["buckets/pictures"] = json!({ "file_size_limit": "20MB" });
    files["queries/of_a"] = json!({ "query": "a?select=id" });
    let pushed = api.push("", &files).await;
    assert_eq!(pushed.json()["changes"].as_array().map(Vec::len), Some(5), "{pushed:?}");
    let found = api.project().await;
    assert_eq!(found["buckets/pictures"]["file_size_limit"], 20_000_000);
    assert_eq!(api.push("dry_run=true", &files).await.json()["changes"], json!([]), "{found}");

    // A changed index is built anew, and what has no file goes only if it is said.
    files["collections/a"]["indexes"][0]["unique"] = true.into();
    files.as_object_mut().unwrap().remove("queries/of_a");
    let kept = api.push("dry_run=true", &files).await.json();
    let [change] = &kept["changes"].as_array().unwrap()[..] else { panic!("{kept}") };
    assert_eq!(change["members"][0]["path"], "/indexes/n/unique");
    assert!(change["danger"].is_string(), "{change}");
    let done = api.push("delete=true", &files).await.json();
    assert_eq!(done["changes"][1]["action"], "delete", "{done}");
    assert!(api.project().await["queries/of_a"].is_null());
    api.end().await;
}

/// Definitions of each kind but functions and backups, with all that can be set of collections and
/// indexes.
fn definitions() -> Value {
    let at = json!({ "type": "string", "format": "date-time" });
    let title = json!({ "path": "title", "weight": 3 });
    json!({
        "collections/people": {
            "ids": "integer", "id_name": "person_id", "audit": "writes", "full_scans": false,
            "history": { "retention_seconds": 60, "revisions_max": 9, "bytes_max": 1_000_000 },
            "schema": { "properties": { "at": at, "n": { "type": "integer" } } },
            "validation": "warn",
            "defaults": { "owner": "$auth.uid" },
            "references": [{ "field": "user", "collection": "_users", "on_delete": "cascade" }],
            "indexes": [
                { "name": "a", "fields": ["at.desc", "n"], "unique": true, "filter": { "n": 1 } },
                { "name": "old", "fields": ["at"], "ttl_seconds": 60 },
                { "name": "place", "place": "home", "filter": { "open": true } },
                { "name": "text", "text": { "fields": [title, "body"], "language": "german" } },
                { "name": "v", "vector": { "path": "v", "dimensions": 8, "distance": "product" } },
            ],
        },
        "policies/people": [
            {
                "name": "own", "operation": "select", "roles": ["editor"], "kind": "restrictive",
                "using": { "owner": "$auth.uid" }, "enabled": false,
            },
            { "name": "add", "operation": "insert", "check": { "n": 1 } },
        ],
        "policies/_objects": [{ "name": "all", "operation": "select", "using": {} }],
        "queries/of_people": { "query": "people?select=n&n=eq.$n", "defaults": { "n": 1 } },
        "buckets/a:b": { "public": true, "quota_bytes": "20MB", "allowed_mime_types": ["image/*"] },
        "topics/room/1:*": { "keep_seconds": 60 },
        "webhooks/orders": {
            "url": "http://127.0.0.1:1/orders", "secret": "$AERODB_SECRET_WEBHOOK_ORDERS",
            "triggers": [{ "kind": "database", "collection": "people" }],
        },
        "alert_rules/busy": {
            "summary": "Busy", "severity": "warning",
            "conditions": [{ "metric": "app_jobs", "above": 1e9 }],
        },
        "alert_receivers/ops": {
            "url": "$AERODB_SECRET_ALERT_OPS_URL", "secret": "$AERODB_SECRET_ALERT_OPS_SECRET",
        },
        "settings/auth": {
            "site_url": "https://app.example",
            "providers": {
                "github": { "client_id": "app", "client_secret": "$AERODB_SECRET_AUTH_GITHUB" },
            },
        },
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn definitions_of_every_kind_come_and_go() {
    let api = TestApi::start().await;
    let (empty, definitions) = (api.project().await, definitions());
    let key = "whsec_aHVzaGh1c2hodXNoaHVzaA==";
    let secrets = json!({
        "AERODB_SECRET_WEBHOOK_ORDERS": key, "AERODB_SECRET_ALERT_OPS_SECRET": key,
        "AERODB_SECRET_ALERT_OPS_URL": "http://127.0.0.1:1/hush",
        "AERODB_SECRET_WEBHOOK_ORDERS__URL": "http://127.0.0.1:1/orders",
        "AERODB_SECRET_AUTH_GITHUB": "hush",
    });
    api.push("", &definitions).await.refused(400, "invalid_parameter");
    assert_eq!(api.project().await, empty, "secrets are missing");
    let pushed = api.push_with("", &definitions, &secrets).await.json();
    let count = definitions.as_object().unwrap().len();
    assert_eq!(pushed["changes"].as_array().map(Vec::len), Some(count), "{pushed}");
    assert_eq!(api.push("dry_run=true", &definitions).await.json()["changes"], json!([]));
    let files = api.project().await;
    assert_eq!(files["collections/people"]["indexes"].as_array().map(Vec::len), Some(5));

    let removed = api.push("delete=true", &empty).await;
    assert_eq!(api.project().await, empty, "{removed:?}");
    let again = api.push_with("delete=true", &files, &secrets).await;
    assert_eq!(api.project().await, files, "{again:?}");

    let audited = api.get("/admin/audit?action=project_pushed").await.json();
    assert_eq!(audited["items"].as_array().map(Vec::len), Some(3), "{audited}");
    for told in [files, audited, pushed].map(|told| told.to_string()) {
        assert!(!told.contains("hush") && !told.contains(key), "{told}");
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn index_that_failed_is_tried_again_by_the_next_push() {
    let api = TestApi::start().await;
    api.create("notes").await;
    api.write(Method::POST, "/api/notes", r#"[{"id":"a","n":1},{"id":"b","n":1}]"#).await;
    let mut files = api.project().await;
    files["collections/notes"]["indexes"] =
        json!([{ "name": "n", "fields": ["n"], "unique": true }]);
    assert!(api.push("", &files).await.status.is_success());
    api.wait_for_index("failed").await;
    assert_eq!(api.project().await["collections/notes"]["indexes"], json!([]));

    let deleted = api.send(Method::DELETE, "/api/notes/b", &[], Body::empty()).await;
    assert!(deleted.status.is_success(), "{deleted:?}");
    let pushed = api.push("", &files).await.json();
    let [change] = &pushed["changes"].as_array().unwrap()[..] else { panic!("{pushed}") };
    assert_eq!((&change["action"], &change["danger"]), (&json!("change"), &Value::Null));
    api.wait_for_index("ready").await;
    assert_eq!(api.push("dry_run=true", &files).await.json()["changes"], json!([]));
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn collections_without_policies_have_empty_files() {
    let api = TestApi::start().await;
    api.create("notes").await;
    let mut files = api.project().await;
    for file in ["policies/notes", "policies/_objects", "policies/_messages"] {
        assert_eq!(files[file], json!([]), "{files}");
    }
    // Earlier versions wrote no such files, so their absence is not a difference.
    let earlier = json!({ "collections/notes": { "client_history": true } });
    let compared = api.push("dry_run=true&delete=true", &earlier).await.json();
    assert_eq!((&compared["changes"], &compared["kept"]), (&json!([]), &json!(["settings/auth"])));

    files.as_object_mut().unwrap().remove("collections/notes");
    let dropped = api.push("delete=true", &files).await.json();
    assert_eq!(dropped["changes"][0]["file"], "collections/notes", "{dropped}");
    assert!(dropped["snapshots"][0].as_str().unwrap().starts_with("before-drop"), "{dropped}");
    let compared = api.push("dry_run=true&delete=true", &files).await.json();
    assert_eq!(compared["changes"], json!([]), "{compared}");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pushes_and_dry_runs_warn_about_policies() {
    let api = TestApi::start().await;
    let lookup = json!({ "$from": "profiles", "field": "id",
        "where": { "id": "$auth.uid", "role": "boss" } });
    let mut files = json!({
        "collections/profiles": {},
        "collections/notes": { "indexes": [{ "name": "team", "fields": [{ "path": "team" }] }] },
        "policies/profiles": [{ "name": "own", "operation": "update", "using": { "id": "$auth.uid" } }],
        "policies/notes": [
            { "name": "bosses", "operation": "select", "using": { "$auth.uid": { "$in": lookup } } },
            { "name": "claim", "operation": "select",
              "using": { "team": "a", "$auth.claims.user_metadata.plan": "pro" } },
        ],
    });
    let warnings = async |query: &str, files: &Value| {
        let response = api.push(query, files).await.json();
        let all = response["warnings"].as_array().unwrap_or_else(|| panic!("{response}")).iter();
        Value::from_iter(all.map(|one| json!([one["file"], one["policy"], one["code"]])))
    };
    let metadata = json!(["policies/notes", "claim", "own_metadata"]);
    let expected = json!([
        ["policies/notes", "bosses", "writable_field"],
        metadata,
        ["policies/profiles", "own", "writable_field"],
    ]);
    // The index that the push creates counts already, and the last push changes nothing.
    for query in ["dry_run=true", "", ""] {
        assert_eq!(warnings(query, &files).await, expected, "{query}");
    }
    let stored_role =
        json!({ "$from": "profiles", "field": "role", "where": { "id": "$auth.uid" } });
    files["policies/profiles"][0]["check"] =
        json!({ "id": "$auth.uid", "role": { "$in": stored_role, "$not": { "$type": "array" } } });
    assert_eq!(warnings("", &files).await, json!([metadata]));

    let insert = json!({ "name": "new", "operation": "insert", "check": { "id": "$auth.uid" } });
    let created =
        api.done("POST", "/admin/collections/profiles/policies", Some(KEY), &insert).await;
    assert_eq!(created["warnings"][0]["code"], "writable_field", "{created}");
    api.end().await;
}
