//! Default settings give nobody a confirmed email address, an operator role or an app's metrics.

use super::supabase_projects::ProjectFixture;
use super::*;

const SIGN_IN: &str = "/auth/v1/token?grant_type=password";
const USERS: &str = "/auth/v1/admin/users";
const CONFIRMED: &str = "select count(email_confirmed_at), count(confirmed_at) from auth.users";

fn build_login(name: &str) -> Value {
    json!({ "email": format!("{name}@example.com"), "password": PASSWORD })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sign_up_without_email_delivery_stays_unconfirmed() -> Result<()> {
    let project = ProjectFixture::start(&[]).await?;
    let service = &project.service;
    let anonymous = &project.anonymous;
    let session = anonymous.post("/auth/v1/signup", &build_login("ann")).await?.ok()?.body;
    assert!(session["access_token"].is_string(), "{session}");
    assert_eq!(session["user"]["email_confirmed_at"], Value::Null);
    // A write of another column keeps both the missing confirmation and the ability to sign in.
    service.query_rows("update auth.users set raw_app_meta_data = '{}'").await?;
    anonymous.post(SIGN_IN, &build_login("ann")).await?.ok()?;
    assert_eq!(service.query_rows(CONFIRMED).await?, json!([[0, 0]]));

    // A user that an operator has created without confirming it still cannot sign in.
    service.post(USERS, &build_login("ben")).await?.ok()?;
    anonymous.post(SIGN_IN, &build_login("ben")).await?.expect_status(400)?;

    let ann = format!("{USERS}/{}", session["user"]["id"].as_str().context("no ID")?);
    let confirmed = service.put(&ann, &json!({ "email_confirm": true })).await?.ok()?.body;
    assert!(confirmed["email_confirmed_at"].as_str() > Some("2020"), "{confirmed}");
    service.patch("/admin/settings/auth", &json!({ "autoconfirm": true })).await?.ok()?;
    anonymous.post("/auth/v1/signup", &build_login("cat")).await?.ok()?;
    assert_eq!(service.query_rows(CONFIRMED).await?, json!([[2, 2]]));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_role_admin_needs_an_operator_role() -> Result<()> {
    let project = ProjectFixture::start(&[]).await?;
    let service = &project.service;
    let new = json!({ "email": "ben@example.com", "role": "admin" });
    let refusal = service.post(USERS, &new).await?.expect_status(400)?;
    assert!(refusal.body.to_string().contains("operator_role"), "{refusal}");

    let ann = service.post(USERS, &build_login("ann")).await?.ok()?.body;
    let ann = format!("{USERS}/{}", ann["id"].as_str().context("no ID")?);
    let admin = json!({ "role": "admin" });
    service.put(&ann, &admin).await?.expect_status(400)?;
    service.put(&ann, &json!({ "role": "admin", "operator_role": "viewer" })).await?.ok()?;
    // Repeating the role of an admin grants nothing.
    assert_eq!(service.put(&ann, &admin).await?.ok()?.body["operator_role"], "viewer");
    project.run("admin create cat@example.com", 0).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn application_metrics_need_an_operator() -> Result<()> {
    let project = ProjectFixture::start(&[]).await?;
    let service = &project.service;
    let sample = json!({ "name": "app_revenue", "kind": "gauge", "value": 7 });
    service.post("/admin/metrics", &sample).await?.ok()?;
    for (client, is_shown) in [
        (project.anonymous.clone(), false),
        (service.with_token(Some("not-a-key")), false),
        (TestAccount::sign_up(service, "ann").await?.client, false),
        (TestAccount::create_operator(service, "viewer").await?.client, true),
        (service.clone(), true),
    ] {
        let metrics = client.get("/metrics").await?.ok()?.body.to_string();
        assert!(metrics.contains("aerodb_raft_term"), "{metrics}");
        assert_eq!(metrics.contains("app_revenue"), is_shown);
    }
    Ok(())
}
