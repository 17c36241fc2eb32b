//! SQL on the tables of the auth and storage services, with writes through their APIs.

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, Options, TestClient};
use serde_json::json;

use super::{PASSWORD, TestAccount, assert_checks_pass, expect_rows};

const DEFINITIONS: &str = "
    create table events (id serial primary key, what text);
    create function note() returns trigger language plpgsql security definer as $$ begin
      insert into events (what) values (tg_op || ' ' || tg_table_name); return null; end $$;
    create trigger note after insert or delete on auth.identities
      for each row execute function note();
    create trigger note after insert or delete on auth.mfa_factors
      for each row execute function note();
    create function forbid() returns trigger language plpgsql as $$ begin raise 'no'; end $$;
    create trigger forbid before insert on auth.mfa_factors
      for each row when (new.friendly_name = 'shared') execute function forbid();
    create table scans (file uuid primary key references storage.objects on delete cascade);
    create table holds (file uuid references storage.objects,
      bucket text references storage.buckets);
    create policy download on storage.objects for select
      using (storage.allow_only_operation('object.get_authenticated'));
    create policy listed on storage.buckets for select to authenticated using (id <> 'private');";

#[tokio::test(flavor = "multi_thread")]
async fn services_honor_triggers_keys_and_policies_on_their_tables() {
    let cluster = Cluster::start(1, Options::unproxied()).await.unwrap();
    cluster.define_sql(DEFINITIONS).await.unwrap();
    let service = cluster.client(1);
    assert_checks_pass(&[
        ("triggers on identities and factors", check_user_triggers(&service).await),
        ("keys to files and buckets", check_storage_keys(&service).await),
        ("policies on operations and buckets", check_storage_policies(&service).await),
        ("usage of the schema storage", check_storage_usage(&cluster).await),
        ("the current password", check_current_password(&service).await),
        ("sessions", check_sessions(&cluster).await),
    ]);
}

async fn check_user_triggers(service: &TestClient) -> Result<()> {
    let ann = TestAccount::sign_up(service, "ann").await?;
    for (name, is_allowed) in [("shared", false), ("phone", true)] {
        let factor = json!({ "factor_type": "totp", "friendly_name": name });
        let response = ann.client.post("/auth/v1/factors", &factor).await?;
        ensure!(response.status.is_success() == is_allowed, "{response}");
    }
    service.query_rows("delete from auth.users").await?;
    let bob = TestAccount::sign_up(service, "bob").await?;
    service.delete(&format!("/auth/v1/admin/users/{}", bob.id)).await?.ok()?;
    let counts = json!([
        ["DELETE identities", 2],
        ["DELETE mfa_factors", 1],
        ["INSERT identities", 2],
        ["INSERT mfa_factors", 1]
    ]);
    expect_rows(service, "select what, count(*) from events group by 1 order by 1", counts).await
}

async fn check_sessions(cluster: &Cluster) -> Result<()> {
    let trigger = "create trigger note after insert or delete on auth.sessions
        for each row execute function note()";
    cluster.define_sql(trigger).await?;
    let service = cluster.client(1);
    let sam = TestAccount::sign_up(&service, "sam").await?;
    let of_sam = format!("from auth.sessions where user_id = '{}'", sam.id);
    let listing = format!("select aal, refreshed_at {of_sam}");
    expect_rows(&service, &listing, json!([["aal1", null]])).await?;
    service.query_rows(&format!("delete {of_sam}")).await?;
    let response = sam.client.get("/auth/v1/user").await?;
    ensure!(!response.status.is_success(), "{response}");

    let tess = TestAccount::sign_up(&service, "tess").await?;
    let response = tess.client.post("/auth/v1/logout", &json!({})).await?;
    ensure!(response.status.is_success(), "{response}");
    let counts = "select what, count(*) from events where what ~ 'sessions' group by 1 order by 1";
    expect_rows(&service, counts, json!([["DELETE sessions", 2], ["INSERT sessions", 2]])).await
}

async fn check_storage_keys(service: &TestClient) -> Result<()> {
    let (bucket, file) = ("/storage/v1/bucket/inbox", "/storage/v1/object/inbox/b");
    service.post("/storage/v1/bucket", &json!({ "name": "inbox" })).await?.ok()?;
    service.post("/storage/v1/object/inbox/a", &json!(1)).await?.ok()?;
    service.query_rows("insert into scans select id from storage.objects").await?;
    service.query_rows("insert into holds select id, bucket_id from storage.objects").await?;
    let moved = json!({ "bucketId": "inbox", "sourceKey": "a", "destinationKey": "b" });
    service.post("/storage/v1/object/move", &moved).await?.ok()?;
    service.put(file, &json!(2)).await?.ok()?;
    ensure!(!service.delete(file).await?.status.is_success(), "a referenced file was deleted");
    let joined = "select name from scans left join storage.objects on id = file";
    expect_rows(service, joined, json!([["b"]])).await?;
    service.query_rows("update holds set file = null").await?;
    service.delete(file).await?.ok()?;
    expect_rows(service, joined, json!([])).await?;
    ensure!(!service.delete(bucket).await?.status.is_success(), "a referenced bucket was deleted");
    service.query_rows("delete from holds").await?;
    service.delete(bucket).await?.ok()?;
    Ok(())
}

async fn check_storage_policies(service: &TestClient) -> Result<()> {
    let cat = TestAccount::sign_up(service, "cat").await?.client;
    for name in ["photos", "private"] {
        service.post("/storage/v1/bucket", &json!({ "name": name })).await?.ok()?;
    }
    service.post("/storage/v1/object/photos/a", &json!(1)).await?.ok()?;
    cat.get("/storage/v1/object/photos/a").await?.ok()?;
    let files = cat.post("/storage/v1/object/list/photos", &json!({ "prefix": "" })).await?;
    ensure!(files.body == json!([]), "{files}");
    let buckets = cat.get("/storage/v1/bucket").await?;
    ensure!(buckets.body[0]["id"] == "photos" && buckets.body[1].is_null(), "{buckets}");
    cat.get("/storage/v1/bucket/photos").await?.ok()?;
    ensure!(cat.get("/storage/v1/bucket/private").await?.status.is_client_error());
    ensure!(service.with_token(None).get("/storage/v1/bucket").await?.body == json!([]));
    Ok(())
}

async fn check_storage_usage(cluster: &Cluster) -> Result<()> {
    let service = cluster.client(1);
    service.post("/storage/v1/bucket", &json!({ "name": "logos", "public": true })).await?.ok()?;
    service.post("/storage/v1/object/logos/a", &json!(1)).await?.ok()?;
    let anon = service.with_token(None);
    let eve = TestAccount::sign_up(&service, "eve").await?.client;
    for (role, client, other) in [("anon", &anon, &eve), ("authenticated", &eve, &anon)] {
        cluster.define_sql(&format!("revoke all on schema storage from {role}")).await?;
        for path in ["/storage/v1/object/photos/a", "/storage/v1/bucket"] {
            let response = client.get(path).await?;
            ensure!(response.body["code"] == "AccessDenied", "{role} {path}: {response}");
            other.get(path).await?.ok()?;
        }
        client.get("/storage/v1/object/public/logos/a").await?.ok()?;
        cluster.define_sql(&format!("grant usage on schema storage to {role}")).await?;
        client.get("/storage/v1/object/photos/a").await?.ok()?;
    }
    Ok(())
}

async fn check_current_password(service: &TestClient) -> Result<()> {
    let dan = TestAccount::sign_up(service, "dan").await?.client;
    for (current, status) in [("wrong", 400), (PASSWORD, 200)] {
        let change = json!({ "password": "a new long passphrase", "current_password": current });
        let response = dan.put("/auth/v1/user", &change).await?;
        ensure!(response.status == status, "{response}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn auth_triggers_have_the_privileges_of_the_auth_role() -> Result<()> {
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    let definitions = "
        create table events (id uuid primary key default gen_random_uuid(), who text);
        create table profiles (id uuid primary key references auth.users on delete cascade);
        create function note() returns trigger language plpgsql as $$ begin
          insert into public.events (who) values (tg_table_name || ' ' || current_user);
          return null; end $$;
        create trigger note after delete on auth.users for each row execute function note();
        create trigger note after delete on profiles for each row execute function note();";
    cluster.define_sql(definitions).await?;
    let service = cluster.client(1);
    let (owner, auth) = (Some("users postgres"), Some("users supabase_auth_admin"));
    let steps = [
        ("select 1", None),
        ("grant insert on events to supabase_auth_admin", auth),
        ("alter table events enable row level security", None),
        ("create policy p on events for insert to supabase_auth_admin with check (true)", auth),
        ("alter policy p on events with check (who = '')", None),
        ("alter policy p on events with check (true)", auth),
        ("revoke insert on events from supabase_auth_admin", None),
        ("alter function note() security definer", owner),
        ("grant all on events to supabase_auth_admin", owner),
        ("grant usage on schema public to supabase_auth_admin", owner),
    ];
    for (number, (change, expected)) in steps.into_iter().enumerate() {
        cluster.define_sql(change).await?;
        let user = json!({ "email": format!("user{number}@example.com") });
        let user = service.post("/auth/v1/admin/users", &user).await?.ok()?;
        let id = user.body["id"].as_str().unwrap_or_default();
        service
            .query_rows(&format!("delete from events; insert into profiles values ('{id}')"))
            .await?;
        let deleted = service.delete(&format!("/auth/v1/admin/users/{id}")).await?;
        ensure!(deleted.status.is_success() == expected.is_some(), "{change}: {deleted}");
        let events = expected.map_or(json!([]), |it| json!([["profiles postgres"], [it]]));
        expect_rows(&service, "select who from events order by 1", events).await?;
    }
    Ok(())
}
