//! Trials of policies say what requests get, and warnings name what is doubtful.

use serde_json::json;

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn policy_trials_predict_the_result_of_requests() {
    let api = TestApi::start().await;
    api.create("notes").await;
    let own = json!({ "name": "own", "operation": "all", "using": { "owner": "$auth.uid" } });
    let written = api.done("POST", "/admin/collections/notes/policies", Some(KEY), &own).await;
    let codes: Vec<&str> = written["warnings"]
        .as_array()
        .unwrap()
        .iter()
        .map(|one| one["code"].as_str().unwrap())
        .collect();
    assert_eq!(codes, ["no_index"], "{written}");

    let new = json!({ "email": "ann@x.example", "password": "correct horse" });
    let session = api.done("POST", "/auth/v1/signup", None, &new).await;
    let (token, ann) = (session["access_token"].as_str(), session["user"]["id"].as_str().unwrap());
    api.write(Method::PUT, "/api/notes/a", json!({ "owner": ann }).to_string()).await;
    api.write(Method::PUT, "/api/notes/b", r#"{"owner":"bob"}"#).await;

    let test =
        async |trial: Value| api.done("POST", "/admin/policies/test", Some(KEY), &trial).await;
    for (id, operation, method, body) in [
        ("a", "select", "GET", json!(null)),
        ("b", "select", "GET", json!(null)),
        ("a", "update", "PATCH", json!({ "owner": "bob" })),
        ("b", "delete", "DELETE", json!(null)),
    ] {
        let mut trial = json!({ "collection": "notes", "caller": "Ann@x.example", "operation": operation, "id": id });
        if operation == "update" {
            trial["change"] = body.clone();
        }
        let found = test(trial).await;
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let bearer = format!("Bearer {}", token.unwrap());
        let headers = [("authorization", &*bearer), ("content-type", "application/json")];
        let answer =
            api.send(method.parse().unwrap(), &format!("/api/notes/{id}"), &headers, body).await;
        assert_eq!(
            found["items"][0]["status"],
            answer.status.as_u16(),
            "{operation} {id}: {found}"
        );
        assert_eq!(found["allowed"], answer.status.is_success(), "{operation} {id}: {found}");
    }

    // Policies that are not saved, for a user that does not exist, about all documents.
    let team = json!({
        "name": "team", "operation": "select",
        "using": { "owner": { "$in": { "$from": "members", "field": "user", "where": { "boss": "$auth.uid" } } } },
    });
    let trial = json!({
        "collection": "notes", "caller": { "sub": "eve" }, "operation": "select", "filter": {}, "policies": [team],
        "others": { "members": [{ "boss": "eve", "user": "bob" }] },
    });
    let found = test(trial.clone()).await;
    let allowed = |id: &str| {
        let item = found["items"].as_array().unwrap().iter().find(|item| item["id"] == id).unwrap();
        (
            item["allowed"].as_bool().unwrap(),
            item["deciding"][0]["policy"].as_str().unwrap().to_owned(),
        )
    };
    assert_eq!(
        (allowed("a"), allowed("b")),
        ((false, "team".into()), (true, "team".into())),
        "{found}"
    );

    let explain = json!({ "caller": "ann@x.example" });
    let explained = api.done("POST", "/api/notes/explain", Some(KEY), &explain).await;
    assert_eq!(explained["policy"], json!({ "owner": { "$eq": ann } }), "{explained}");
    let mut wrong = trial;
    wrong["policies"][0]["using"] = json!({ "owner": "$auth.id" });
    let refused = api.ask("POST", "/admin/policies/test", Some(KEY), &wrong.to_string()).await;
    assert_eq!(
        refused.refused(400, "invalid_filter")["errors"][0]["path"],
        "/policies/0/using/owner"
    );
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn policy_trials_apply_defaults_to_inserts() {
    let api = TestApi::start().await;
    let notes = json!({ "name": "notes", "defaults": { "owner": "$auth.uid" } });
    api.done("POST", "/admin/collections", Some(KEY), &notes).await;
    let own = json!({ "name": "own", "operation": "all", "using": { "owner": "$auth.uid" } });
    api.done("POST", "/admin/collections/notes/policies", Some(KEY), &own).await;
    for (document, allowed) in [(json!({}), true), (json!({ "owner": "bob" }), false)] {
        let trial = json!({ "collection": "notes", "caller": { "sub": "ann" }, "operation": "insert", "document": document });
        let found = api.done("POST", "/admin/policies/test", Some(KEY), &trial).await;
        assert_eq!(found["allowed"], allowed, "{found}");
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn policies_reject_arrays_of_owners_unless_they_are_intended() {
    let api = TestApi::start().await;
    api.create("notes").await;
    let new = json!({ "email": "ann@x.example", "password": "correct horse" });
    let session = api.done("POST", "/auth/v1/signup", None, &new).await;
    let token = session["access_token"].as_str();
    let ann = &session["user"]["id"];
    let put_policy = async |policy: Value| {
        api.done("PUT", "/admin/collections/notes/policies/own", Some(KEY), &policy).await
    };
    let insert = async |owner: Value| {
        api.ask("POST", "/api/notes", token, &json!({ "owner": owner }).to_string()).await
    };
    let own = json!({ "owner": "$auth.uid" });
    let shared = json!([ann, "bob"]);

    for policy in [
        json!({ "operation": "insert", "check": own }),
        json!({ "operation": "all", "using": own }),
    ] {
        put_policy(policy).await;
        assert_eq!(insert(ann.clone()).await.status, 201);
        let refusal = insert(shared.clone()).await.refused(403, "forbidden");
        assert!(refusal["detail"].as_str().unwrap().contains("\"owner\" is an array"), "{refusal}");
    }
    api.write(Method::PUT, "/api/notes/a", json!({ "owner": ann }).to_string()).await;
    let change = json!({ "owner": shared }).to_string();
    api.ask("PATCH", "/api/notes/a", token, &change).await.refused(403, "forbidden");

    let written = put_policy(json!({ "operation": "all", "using": own, "check": own })).await;
    assert_eq!(written["warnings"][0]["code"], "may_be_array");
    assert_eq!(insert(shared.clone()).await.status, 201);

    put_policy(json!({ "operation": "all", "using": own })).await;
    let schema = json!({ "properties": { "owner": { "type": ["array", "string"] } } });
    api.done("PATCH", "/admin/collections/notes", Some(KEY), &json!({ "schema": schema })).await;
    let deadline = tokio::time::Instant::now() + std::time::Duration::from_secs(30);
    while insert(shared.clone()).await.status != 201 {
        assert!(tokio::time::Instant::now() < deadline, "the schema never took effect");
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
    api.end().await;
}
