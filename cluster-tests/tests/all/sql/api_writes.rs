//! Responses to API writes whose rows a trigger completes, skips or refuses.

use anyhow::{Context, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use cluster_tests::{Cluster, Options, TestAnswer, TestClient};
use reqwest::Method;
use serde_json::{Value, json};

use super::{PASSWORD, TestAccount, assert_checks_pass, expect_rows};

const SCHEMA: &str = "
    create table tasks (id text primary key);
    create function spare_task() returns trigger language plpgsql as 'begin return null; end';
    create trigger spare_task before insert on tasks
    for each row execute function spare_task();
    create function screen_user() returns trigger language plpgsql as $$
    begin
      if new.email like 'spam%' then raise exception 'a private reason'; end if;
      return new;
    end $$;
    create trigger screen_user after insert on auth.users
    for each row execute function screen_user();
    create function assign_plan() returns trigger language plpgsql as $$
    begin
      new.raw_app_meta_data := new.raw_app_meta_data || jsonb_build_object('plan', 'free');
      return new;
    end $$;
    create trigger assign_plan before insert on auth.users
    for each row execute function assign_plan();
    create table accounts (id text primary key, label text, secret text);
    create function keep_secret() returns trigger language plpgsql as $$
    begin new.secret := old.secret; return new; end $$;
    create trigger keep_secret before update on accounts
    for each row execute function keep_secret();
    create function screen_file() returns trigger language plpgsql as $$
    begin raise exception 'a private reason'; end $$;
    create trigger screen_file after insert on storage.objects
    for each row execute function screen_file();";

#[tokio::test(flavor = "multi_thread")]
async fn api_writes_report_what_sql_made_of_their_rows() {
    let cluster = Cluster::start(3, Options::unproxied()).await.unwrap();
    cluster.define_sql(SCHEMA).await.unwrap();
    let service = cluster.client(1);
    let ann = TestAccount::sign_up(&service, "ann").await.unwrap();
    assert_checks_pass(&[
        ("operators can skip triggers", check_skip_header(&service, &ann).await),
        ("a trigger fails a sign-up", check_failed_sign_up(&service).await),
        ("new users show what triggers set", check_new_user_metadata(&service, &ann).await),
        ("write-only keys see no row", check_write_only_key(&service).await),
        ("a trigger fails an upload", check_failed_upload(&service).await),
    ]);
}

fn expect_body(response: &TestAnswer, expected: Value) -> Result<()> {
    ensure!(response.body == expected, "expected {expected}, got {response}");
    Ok(())
}

async fn check_skip_header(service: &TestClient, ann: &TestAccount) -> Result<()> {
    for (client, status) in [(&ann.client, 403), (service, 201)] {
        let insert = client.request(Method::POST, "/api/tasks").json(&json!({ "id": "draft-2" }));
        insert.header("aerodb-skip-triggers", "true").send().await?.expect_status(status)?;
    }
    Ok(())
}

async fn check_failed_sign_up(service: &TestClient) -> Result<()> {
    let user = json!({ "email": "spam@example.com", "password": PASSWORD });
    let response = service.with_token(None).post("/auth/v1/signup", &user).await?;
    let message = "Database error saving new user";
    expect_body(
        &response,
        json!({ "code": 500, "error_code": "unexpected_failure", "msg": message }),
    )?;
    expect_rows(service, "select email from auth.users", json!([["ann@example.com"]])).await
}

async fn check_new_user_metadata(service: &TestClient, ann: &TestAccount) -> Result<()> {
    let payload = ann.token.split('.').nth(1).context("the token is not a JWT")?;
    let claims: Value = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(payload)?)?;
    ensure!(claims["app_metadata"]["plan"] == "free", "the first token has the claims {claims}");
    let user = json!({ "email": "bob@example.com" });
    let created = service.post("/auth/v1/admin/users", &user).await?.ok()?;
    ensure!(created.body["app_metadata"]["plan"] == "free", "{created}");
    Ok(())
}

async fn check_write_only_key(service: &TestClient) -> Result<()> {
    service.post("/api/accounts", &json!({ "id": "a", "secret": "hidden" })).await?.ok()?;
    for (name, operations, expected) in [
        ("writer", json!(["insert", "update"]), Value::Null),
        ("editor", json!(["insert", "update", "select"]), json!("hidden")),
    ] {
        let key = json!({ "name": name, "kind": "scoped", "operations": operations });
        let created = service.post("/admin/api-keys", &key).await?.ok()?;
        let client = service.with_token(Some(created.body["key"].as_str().context("no key")?));
        let written = client.put("/api/accounts/a", &json!({ "label": name })).await?.ok()?;
        ensure!(written.body["id"] == "a" && written.body["secret"] == expected, "{written}");
    }
    Ok(())
}

async fn check_failed_upload(service: &TestClient) -> Result<()> {
    service.post("/storage/v1/bucket", &json!({ "name": "files" })).await?.ok()?;
    let upload = service.request(Method::POST, "/storage/v1/object/files/a.txt");
    let response = upload.bytes("text/plain", "a").send().await?.expect_status(500)?;
    ensure!(response.body["message"] == "database error, code: P0001", "{response}");
    expect_rows(service, "select name from storage.objects", json!([])).await
}
