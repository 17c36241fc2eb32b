//! What Supabase provides besides PostgreSQL: users that SQL writes, and scheduled jobs.

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, Options, TestClient, wait_until};
use serde_json::json;

use super::{PASSWORD, SOON, TestAccount, assert_checks_pass};
use super::{expect_result, expect_rows, expect_sqlstate};

const ACCOUNTS: &str = "
    create table profiles (id uuid primary key references auth.users on delete cascade,
      slug text, country char(3), last_ip inet);
    create function add_profile() returns trigger language plpgsql security definer as $$ begin
      insert into profiles (id, slug)
        values (new.id, lower(unaccent(new.raw_user_meta_data ->> 'name')));
      return new;
    end $$;
    create trigger add_profile after insert on auth.users
      for each row execute function add_profile();
    create function leave() returns void language sql security definer
      as 'delete from auth.users where id = auth.uid()';
    create function expel() returns void language sql as 'delete from auth.users';
    create function plan() returns bigint language sql
      as $$ select cron.schedule('* * * * *', 'select 1') $$;
    create function list_jobs() returns bigint language sql as 'select count(*) from cron.job';
    create function list_buckets() returns bigint language sql
      as 'select count(*) from storage.buckets';";
const SEEDED: &str = "00000000-0000-4000-8000-0000000000aa";

#[tokio::test(flavor = "multi_thread")]
async fn sql_writes_users_and_reads_the_relations_of_supabase() {
    let cluster = Cluster::start(1, Options::unproxied()).await.unwrap();
    cluster.define_sql(ACCOUNTS).await.unwrap();
    let service = cluster.client(1);
    assert_checks_pass(&[
        ("a seeded user signs in and deletes itself", check_seeded_user(&service).await),
        ("a new password ends sessions and is audited", check_new_password(&service).await),
        ("operators are not rows", check_operators(&service).await),
        ("users reach neither jobs nor buckets", check_privileges(&service).await),
    ]);
}

async fn check_seeded_user(service: &TestClient) -> Result<()> {
    let seed = format!(
        r#"insert into auth.users (instance_id, id, aud, role, email, encrypted_password,
             email_confirmed_at, raw_user_meta_data, confirmation_token, recovery_sent_at)
           values (uuid_nil(), '{SEEDED}', 'authenticated', 'authenticated', 'zoe@example.com',
             crypt('{PASSWORD}', gen_salt('bf', 8)), now(), '{{"name":"Zoë"}}', '', now());
           insert into auth.identities (user_id, provider_id, provider, identity_data)
           values ('{SEEDED}', '{SEEDED}', 'email', '{{"email":"zoe@example.com"}}');
           insert into auth.identities (user_id, provider_id, provider, identity_data)
           values ('{SEEDED}', '{SEEDED}', 'email', '{{}}')
           on conflict (provider_id, provider) do update set last_sign_in_at = now();
           update profiles set country = 'NO', last_ip = '2001:DB8:0::1'"#
    );
    service.query_rows(&seed).await?;
    let joined = "select slug, country, last_ip, i.email, encrypted_password from profiles p
                  join auth.identities i on user_id = p.id join auth.users u on u.id = p.id";
    let row = json!([["zoe", "NO ", "2001:db8::1", "zoe@example.com", "[hidden]"]]);
    expect_rows(service, joined, row).await?;

    let anonymous = service.with_token(None);
    let login = json!({ "email": "zoe@example.com", "password": PASSWORD });
    let session = anonymous.post("/auth/v1/token?grant_type=password", &login).await?.ok()?;
    let zoe = TestAccount::from_session(service, &session.body)?;
    expect_sqlstate(&zoe.client.call_rpc("expel", &json!({})).await?, "42501")?;
    zoe.client.call_rpc("leave", &json!({})).await?.ok()?;
    expect_rows(service, "select count(*) from profiles", json!([[0]])).await?;

    // A new user with the same ID inherits neither the password nor the sessions.
    let again = format!(
        "insert into auth.users (id, email, email_confirmed_at)
         values ('{SEEDED}', 'zoe@example.com', now())"
    );
    service.query_rows(&again).await?;
    let user = zoe.client.get("/auth/v1/user").await?;
    ensure!(user.status.is_client_error(), "the session survived: {user}");
    let session = anonymous.post("/auth/v1/token?grant_type=password", &login).await?;
    ensure!(session.status.is_client_error(), "the password survived: {session}");
    Ok(())
}

async fn check_new_password(service: &TestClient) -> Result<()> {
    let bob = TestAccount::sign_up(service, "bob").await?;
    let reset = format!(
        "update auth.users set encrypted_password = crypt('another', gen_salt('bf', 4))
         where id = '{}'",
        bob.id
    );
    service.query_rows(&reset).await?;
    let user = bob.client.get("/auth/v1/user").await?;
    ensure!(user.status.is_client_error(), "the session survived: {user}");
    let log = service.get("/admin/audit?action=documents_written").await?.ok()?.body;
    let detail = json!({ "inserted": 0, "changed": 1, "deleted": 0, "ids": [bob.id] });
    let mut entries = log["items"].as_array().into_iter().flatten();
    ensure!(entries.any(|it| it["target"] == "_users" && it["detail"] == detail), "{log}");
    Ok(())
}

async fn check_operators(service: &TestClient) -> Result<()> {
    let owner = TestAccount::create_operator(service, "owner").await?;
    let id = &owner.id;
    let count = format!("select count(*) from auth.users where id = '{id}'");
    expect_rows(service, &count, json!([[0]])).await?;
    for statement in [
        format!("insert into auth.users (id, encrypted_password) values ('{id}', '')"),
        format!(
            "insert into auth.users (id) values ('{id}') on conflict (id)
             do update set encrypted_password = crypt('stolen', gen_salt('bf', 4))"
        ),
        format!(
            "insert into auth.users (id) values ('{id}') on conflict (id)
             do update set email = null where false"
        ),
        format!(
            "insert into auth.identities (user_id, provider_id, provider, identity_data)
             values ('{id}', '1', 'github', '{{}}')"
        ),
    ] {
        let response = service.run_sql(&statement).await?;
        ensure!(response.status.as_u16() == 403, "{statement}: {response}");
    }
    service.query_rows("delete from auth.identities; delete from auth.users").await?;
    owner.client.get("/auth/v1/user").await?.ok().map(drop)
}

async fn check_privileges(service: &TestClient) -> Result<()> {
    let ann = TestAccount::sign_up(service, "ann").await?;
    for function in ["plan", "list_jobs"] {
        expect_sqlstate(&ann.client.call_rpc(function, &json!({})).await?, "42501")?;
    }
    service.post("/storage/v1/bucket", &json!({ "name": "covers" })).await?.ok()?;
    let buckets = "select name, public from storage.buckets where id = 'covers'";
    expect_rows(service, buckets, json!([["covers", false]])).await?;
    expect_result(&ann.client, "list_buckets", json!({}), json!(0)).await
}

async fn wait_for_true(client: &TestClient, condition: &str) {
    let query = format!("select {condition}");
    wait_until(SOON, condition, || expect_rows(client, &query, json!([[true]]))).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn scheduled_sql_runs_once_for_each_record_across_a_leader_change() {
    let cluster = Cluster::start(3, Options::unproxied()).await.unwrap();
    cluster.define_sql("create table ticks (id serial primary key, role text)").await.unwrap();
    let leader = cluster.wait_leader(SOON).await.unwrap();
    let client = cluster.client(leader.id % 3 + 1);
    let schedule = "
        select cron.schedule('tick', '0 0 1 1 *', 'select 1');
        select cron.schedule('tick', '1 second', 'insert into ticks (role) values (current_user)');
        select cron.schedule('fail', '1 second', 'insert into ticks values (999); select 1/0')";
    client.query_rows(schedule).await.unwrap();
    let jobs = "select jobid, jobname, schedule, active from cron.job order by jobid";
    let expected = json!([[1, "tick", "1 second", true], [2, "fail", "1 second", true]]);
    expect_rows(&client, jobs, expected).await.unwrap();
    let failures = "from cron.job_run_details where jobid = 2 and status = 'failed'";
    wait_for_true(&client, &format!("bool_or(return_message like '%by zero%') {failures}")).await;

    cluster.node(leader.id).kill().unwrap();
    cluster.wait_leader_after(leader.term, SOON).await.unwrap();
    let before = client.query_rows("select count(*) from ticks").await.unwrap();
    wait_for_true(&client, &format!("count(*) > {} from ticks", before[0][0])).await;

    let stop = "select cron.alter_job(1, active := false), cron.unschedule('fail')";
    client.query_rows(stop).await.unwrap();
    let compared = "select count(*) = (select count(*) from cron.job_run_details where jobid = 1),
                      bool_and(role = 'postgres') from ticks";
    expect_rows(&client, compared, json!([[true, true]])).await.unwrap();
    expect_rows(&client, jobs, json!([[1, "tick", "1 second", false]])).await.unwrap();
    for refused in ["cron.unschedule('fail')", "cron.schedule('every day', 'select 1')"] {
        let response = client.run_sql(&format!("select {refused}")).await.unwrap();
        assert!(!response.status.is_success(), "{refused}: {response}");
    }
}
