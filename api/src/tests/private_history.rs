//! Clients cannot read the overwritten or deleted documents of a collection until it opts in.

use serde_json::json;

use super::*;

const SETTINGS: &str = "/admin/collections/notes";

async fn lists_open_history(api: &TestApi) -> bool {
    let report = api.get("/admin/advisors").await.json();
    report["readiness"].as_array().unwrap().iter().any(|it| it["kind"] == "open_history")
}

#[tokio::test(flavor = "multi_thread")]
async fn old_values_are_private_until_the_collection_opts_in() {
    let api = TestApi::start().await;
    api.done("POST", "/admin/collections", Some(KEY), &json!({ "name": "notes" })).await;
    let policy = json!({ "name": "all", "operation": "all", "using": {} });
    api.done("POST", "/admin/collections/notes/policies", Some(KEY), &policy).await;
    let token = api.sign_up("ann@x.example", "authenticated").await;
    let get = async |path: &str| api.ask("GET", path, Some(&token), "").await;
    api.write(Method::PUT, "/api/notes/a", "{}").await;
    let old = api.write(Method::PUT, "/api/notes/b", r#"{"text":"regretted"}"#).await;
    let cursor = get("/api/notes?limit=1").await.json()["next_cursor"].as_str().unwrap().to_owned();
    let new = api.write(Method::PUT, "/api/notes/b", r#"{"text":"edited"}"#).await;

    let reads = [
        ("/api/notes/b/_history".to_owned(), 403, "forbidden"),
        ("/api/notes/_changes?since=0".to_owned(), 403, "forbidden"),
        (format!("/api/notes/b?as_of={old}"), 410, "compacted"),
        (format!("/api/notes?as_of={old}"), 410, "compacted"),
    ];
    for (path, status, code) in &reads {
        get(path).await.refused(*status, code);
    }
    let page = get(&format!("/api/notes?limit=1&cursor={cursor}")).await.json();
    assert_eq!(page["items"][0]["text"], "edited", "{page}");
    assert_eq!(page["items"][0]["_revision"], new, "{page}");
    for (revision, status) in [(old, 409), (new, 200)] {
        let write =
            json!({ "op": "delete", "collection": "notes", "id": "b", "if_revision": revision });
        let body = json!({ "operations": [write] }).to_string();
        let answer = api.ask("POST", "/transactions", Some(&token), &body).await;
        assert_eq!(answer.status, status, "{answer:?}");
    }
    assert!(!lists_open_history(&api).await);

    let opt_in = json!({ "client_history": true });
    assert_eq!(api.done("PATCH", SETTINGS, Some(KEY), &opt_in).await["client_history"], true);
    for (path, ..) in &reads {
        let answer = get(path).await;
        assert!(String::from_utf8_lossy(&answer.body).contains("regretted"), "{answer:?}");
    }
    assert!(!lists_open_history(&api).await);

    api.run_sql("alter table notes reset (aerodb.client_history)").await;
    get(&reads[0].0).await.refused(403, "forbidden");
    api.run_sql("alter table notes set (aerodb.client_history = on)").await;
    assert_eq!(get(&reads[0].0).await.status, 200);
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_kind_of_cursor_continues_after_a_write() {
    let api = TestApi::start().await;
    let token = api.sign_up("ann@x.example", "authenticated").await;
    let search = json!({ "$text": { "search": "laeders", "fuzzy": true } });
    let lists = [
        json!({ "order": "title" }),
        json!({ "group_by": ["title"], "order": "title" }),
        json!({ "filter": search, "order": "_relevance" }),
        json!({ "filter": search, "select": ["title"], "excerpts": ["body"] }),
    ];
    for (number, mut query) in lists.into_iter().enumerate() {
        let name = format!("notes{number}");
        let settings = format!("/admin/collections/{name}");
        api.done("POST", "/admin/collections", Some(KEY), &json!({ "name": name })).await;
        let policy = json!({ "name": "all", "operation": "all", "using": {} });
        api.done("POST", &format!("{settings}/policies"), Some(KEY), &policy).await;
        let index = json!({ "name": "words", "text": { "fields": [{ "path": "body" }] } });
        api.done("POST", &format!("{settings}/indexes"), Some(KEY), &index).await;
        let title = |id: &str| id.repeat(2_000);
        for id in ["a", "b", "c"] {
            let note = json!({ "title": title(id), "body": "leaders" }).to_string();
            api.write(Method::PUT, &format!("/api/{name}/{id}"), note).await;
        }
        let path = format!("/api/{name}/query");
        query["limit"] = 1.into();
        query["cursor"] = api.done("POST", &path, Some(&token), &query).await["next_cursor"].take();

        // The last item of the page no longer exists.
        api.write(Method::DELETE, &format!("/api/{name}/a"), "").await;
        let next = api.done("POST", &path, Some(&token), &query).await;
        assert_eq!(next["items"][0]["title"], title("b"), "{query}: {next}");
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_project_files_from_before_the_setting_keep_their_history_open() {
    let api = TestApi::start().await;
    let notes = json!({ "name": "notes", "client_history": true });
    api.done("POST", "/admin/collections", Some(KEY), &notes).await;
    let mut edited = api.get("/admin/project").await.json()["files"]["collections/notes"].clone();
    assert_eq!(edited.as_object_mut().unwrap().remove("client_history"), Some(json!(true)));
    let mut older = edited.clone();
    older.as_object_mut().unwrap().remove("format");
    let files = json!({
        "collections/notes": edited, "collections/edited": edited, "collections/written": {},
        "collections/older": older,
        "policies/older": [{ "name": "all", "operation": "all", "using": {} }],
    });
    let project = json!({ "files": files });
    api.done("PUT", "/admin/project", Some(KEY), &project).await;
    let again = api.done("PUT", "/admin/project", Some(KEY), &project).await;
    assert_eq!(again["changes"], json!([]));
    let expected = [("notes", false), ("edited", false), ("written", false), ("older", true)];
    for (name, is_open) in expected {
        let description = api.get(&format!("/admin/collections/{name}")).await.json();
        assert_eq!(description["client_history"], is_open, "{name}");
    }
    assert!(lists_open_history(&api).await);
    api.run_sql("alter table older set (aerodb.client_history = on)").await;
    api.done("PUT", "/admin/project", Some(KEY), &project).await;
    assert_eq!(api.get("/admin/collections/older").await.json()["client_history"], true);
    assert!(!lists_open_history(&api).await);
    api.end().await;
}
