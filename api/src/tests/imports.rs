//! Files that are imported as they are, and tried before.

use serde_json::json;

use super::*;

const FILE: &str = "id;name;population\n1;Oslo;1082575\n2;Bergen\n3;Trondheim;216518\n";

#[tokio::test(flavor = "multi_thread")]
async fn csv_import_skips_bad_lines_after_a_dry_run() {
    let api = TestApi::start().await;
    let schema = r#"{"name":"c","schema":{"properties":{"population":{"maximum":1000000}}}}"#;
    api.write(Method::POST, "/admin/collections", schema).await;
    let csv = [("content-type", "text/csv")];
    let tried = api.send(Method::POST, "/api/c?dry_run=true", &csv, FILE).await.json();
    assert_eq!((&tried["accepted"], &tried["rejected"]), (&1.into(), &2.into()), "{tried}");
    assert_eq!(tried["documents"][0]["population"], 216_518);
    let lines: Vec<_> =
        tried["faults"].as_array().unwrap().iter().map(|fault| fault["line"].as_u64()).collect();
    assert_eq!(lines, [Some(2), Some(3)], "{tried}");
    assert_eq!(api.get("/api/c?count=exact").await.json()["count"], 0);

    let report = api.send(Method::POST, "/api/c", &csv, FILE).await;
    let report = String::from_utf8(report.body.to_vec()).unwrap();
    assert!(
        report.ends_with("{\"complete\":true,\"failed\":2,\"inserted\":1,\"type\":\"summary\"}\n"),
        "{report}"
    );
    assert_eq!(api.get("/api/c/3").await.json()["name"], "Trondheim");

    // The schema decides the type of a column, so that a bad value is a fault of its row only.
    let schema = r#"{"name":"typed","schema":{"properties":{"age":{"type":["integer","null"]}}}}"#;
    api.write(Method::POST, "/admin/collections", schema).await;
    let file = "id,age\na,7\nb,n/a\nc,9\n";
    let tried = api.send(Method::POST, "/api/typed?dry_run=true", &csv, file).await.json();
    assert_eq!(
        (&tried["accepted"], tried["faults"][0]["line"].as_u64()),
        (&2.into(), Some(3)),
        "{tried}"
    );
    api.send(Method::POST, "/api/typed", &csv, file).await;
    assert_eq!(api.get("/api/typed/c").await.json()["age"], 9);

    // An array is tried, too; what is no table at all is refused as a whole.
    let json = [("content-type", "application/json")];
    let tried =
        api.send(Method::POST, "/api/c?dry_run=true", &json, "[{\"a\":1},{\"a\":2}]").await.json();
    assert_eq!(tried["accepted"], 2, "{tried}");
    api.send(Method::POST, "/api/c", &csv, "PK\u{3}\u{4}").await.refused(400, "invalid_record");
    api.end().await;
}

/// A file is tried before its collection is there, and the request says how it is written.
#[tokio::test(flavor = "multi_thread")]
async fn files_are_read_as_the_request_says() {
    let api = TestApi::start().await;
    let csv = [("content-type", "text/csv; charset=windows-1252")];
    let file = b"ID;born;name\n7;31.12.1999;\xc5se\n9;1.2.2000;Bj\xf8rn\n";
    let options = "id_field=ID&dates=day-first&separator=semicolon";
    let path = format!("/api/new?dry_run=true&{options}");
    let tried = api.send(Method::POST, &path, &csv, &file[..]).await.json();
    let first = json!({ "id": "7", "ID": 7, "born": "1999-12-31", "name": "Åse" });
    assert_eq!((&tried["accepted"], &tried["documents"][0]), (&2.into(), &first), "{tried}");
    let path = format!("/api/new?{options}");
    api.send(Method::POST, &path, &csv, &file[..]).await.refused(404, "collection_not_found");
    api.create("new").await;
    assert!(api.send(Method::POST, &path, &csv, &file[..]).await.status.is_success());
    assert_eq!(api.get("/api/new/9").await.json()["born"], "2000-02-01");
    for (parameter, content_type, code) in [
        ("dates=x", "text/csv", "invalid_parameter"),
        ("dates=day-first", "text/plain", "unknown_parameter"),
    ] {
        let path = format!("/api/new?{parameter}");
        let answer = api.send(Method::POST, &path, &[("content-type", content_type)], "{}").await;
        answer.refused(400, code);
    }
    api.end().await;
}

/// People know the addresses of users, not their ids.
#[tokio::test(flavor = "multi_thread")]
async fn addresses_of_users_become_ids() {
    let api = TestApi::start().await;
    let references = json!([{ "field": "owner", "collection": "_users" }]);
    let new = json!({ "name": "chores", "references": references }).to_string();
    api.write(Method::POST, "/admin/collections", new).await;
    let user = r#"{"email":"ada@x.example","password":"correct horse"}"#;
    let typed = [("content-type", "application/json")];
    let id =
        api.send(Method::POST, "/auth/v1/admin/users", &typed, user).await.json()["id"].clone();
    let (csv, lines) = ([("content-type", "text/csv")], [("content-type", "application/x-ndjson")]);
    let file = "id,owner\na,Ada@x.example\nb,nobody@x.example\n";
    let tried = api.send(Method::POST, "/api/chores?dry_run=true", &csv, file).await.json();
    assert_eq!((&tried["accepted"], &tried["documents"][0]["owner"]), (&1.into(), &id), "{tried}");
    let fault = r#"/owner document "nobody@x.example" does not exist in collection "_users""#;
    assert_eq!(tried["faults"][0]["detail"], fault, "{tried}");
    let line = r#"{"_id":"c","owner":"ada@x.example"}"#;
    for (path, headers, file, document) in [
        ("/api/chores", csv, file, "a"),
        // The id of a JSON file may have another name, too.
        ("/api/chores?id_field=_id", lines, line, "c"),
    ] {
        assert!(api.send(Method::POST, path, &headers, file).await.status.is_success(), "{path}");
        assert_eq!(api.get(&format!("/api/chores/{document}")).await.json()["owner"], id, "{path}");
    }
    api.get("/api/chores/b").await.refused(404, "not_found");

    // A profile has the id of its user, and a field may be within another one.
    let references = json!([
        { "field": "id", "collection": "_users" },
        { "field": "team.leads", "collection": "_users" },
    ]);
    let new = json!({ "name": "profiles", "references": references }).to_string();
    api.write(Method::POST, "/admin/collections", new).await;
    let line = r#"{"id":"ada@x.example","team":{"leads":["ada@x.example"]}}"#;
    let tried = api.send(Method::POST, "/api/profiles?dry_run=true", &lines, line).await.json();
    assert_eq!((&tried["accepted"], &tried["documents"][0]["id"]), (&1.into(), &id), "{tried}");
    assert!(api.send(Method::POST, "/api/profiles", &lines, line).await.status.is_success());
    let profile = api.get(&format!("/api/profiles/{}", id.as_str().unwrap())).await.json();
    assert_eq!(profile["team"]["leads"], json!([id]), "{profile}");
    api.end().await;
}

/// What follows the place where a file is broken is counted and listed, and so are all lines of a
/// record.
#[tokio::test(flavor = "multi_thread")]
async fn import_counts_every_line_that_it_leaves_out() {
    let api = TestApi::start().await;
    api.create("c").await;
    let (csv, json) = ([("content-type", "text/csv")], [("content-type", "application/json")]);
    let check = async |headers: &[(&str, &str)], file: &str, accepted: u64, faults: &[[u64; 2]]| {
        let tried =
            api.send(Method::POST, "/api/c?dry_run=true", headers, file.to_owned()).await.json();
        let lines =
            |fault: &Value| [&fault["line"], &fault["last_line"]].map(|n| n.as_u64().unwrap());
        let found: Vec<_> = tried["faults"].as_array().unwrap().iter().map(lines).collect();
        assert_eq!((tried["accepted"].as_u64(), &found[..]), (Some(accepted), faults), "{tried}");
        tried
    };
    for end in ["\n", "\r\n", "\r"] {
        let open = "Rivers\n\nid,name\n1,Glomma\n2,\"Mjøsa\n3,Lågen\n4,Tana\n".replace('\n', end);
        let tried = check(&csv, &open, 1, &[[5, 7]]).await;
        assert_eq!((&tried["rejected"], &tried["records_line"]), (&3.into(), &4.into()), "{tried}");
        let report = api.send(Method::POST, "/api/c?upsert=true", &csv, open).await;
        let report = String::from_utf8(report.body.to_vec()).unwrap();
        assert!(report.contains("\"last_line\":7") && report.contains("\"failed\":3"), "{report}");
    }
    check(&csv, "id,name\n1,\"a\nb\",c\n2,d\n", 1, &[[2, 3]]).await;
    check(&json, "[{\"a\":1},\n{\"a\":2}\n{\"a\":3},\n{\"a\":4}]", 2, &[[3, 4]]).await;
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn revisions_are_found_by_time() {
    let api = TestApi::start().await;
    api.create("c").await;
    let written = api.write(Method::PUT, "/api/c/a", "{}").await;
    let soon = jiff::Timestamp::now() + jiff::SignedDuration::from_secs(5);
    for (at, revision) in [(soon.to_string(), written), ("1970-01-01T00:00:00Z".to_owned(), 0)] {
        assert_eq!(
            api.get(&format!("/admin/revision?at={at}")).await.json()["revision"],
            revision,
            "{at}"
        );
    }
    api.get("/admin/revision?at=yesterday").await.refused(400, "invalid_parameter");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ndjson_and_functions_in_utf16_are_refused_with_the_cause() {
    let api = TestApi::start().await;
    api.create("c").await;
    for (mark, cause) in [("", "line 1 contains NUL bytes"), ("\u{feff}", "UTF-16LE")] {
        let text = format!("{mark}{{}}\n{{}}\n");
        let body: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let ndjson = [("content-type", "application/x-ndjson")];
        let report = api.send(Method::POST, "/api/c", &ndjson, body.clone()).await;
        let report = String::from_utf8(report.body.to_vec()).unwrap();
        assert_eq!(report.lines().count(), 2, "{report}");
        assert!(report.contains(cause) && report.contains("\"complete\":false"), "{report}");

        let script = [("content-type", "text/javascript")];
        let response = api.send(Method::PUT, "/admin/functions/hello", &script, body).await;
        let problem = response.refused(400, "invalid_utf8");
        assert!(problem["detail"].as_str().unwrap().contains(cause), "{problem}");
    }
    api.end().await;
}
