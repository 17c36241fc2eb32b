//! Tests that new objects are not accessible to clients of the HTTP API by default, and what opens
//! those of a PostgreSQL connection.

use anyhow::{Context, Result, ensure};
use cluster_tests::{Cluster, Options};
use serde_json::json;
use tokio_postgres::Client;

use super::{OK, expect};
use crate::backups::aerodb;

const DENIED: &str = "42501";
const OBJECTS: &str = "create table accounts (id serial primary key, digest text);
    insert into accounts (digest) values ('hush');
    create table copied as select * from accounts;
    do $$ begin create table nested (digest text); end $$;
    insert into nested values ('hush');
    create view listed as select * from accounts;
    create materialized view stored as select * from accounts;
    create sequence numbers;
    create function reveal() returns text language sql as $$ select 'hush' $$";

async fn start_empty_cluster() -> Result<(Cluster, Client)> {
    let cluster = Cluster::start(1, Options { postgres: true, ..Options::unproxied() }).await?;
    let client = cluster.create_login("app", "service").await?.connect(cluster.node(1)).await?;
    Ok((cluster, client))
}

/// Checks whether `anon` can read and write a new table, use its sequence, and call a new function.
async fn expect_initial_grants(client: &Client, expected: &str) -> Result<()> {
    let script = "begin; create table probe (n serial);
        create function probe() returns int language sql as 'select 1';
        select has_table_privilege('anon', 'probe', 'select'),
          has_table_privilege('anon', 'probe', 'insert'),
          has_sequence_privilege('anon', 'probe_n_seq', 'usage'),
          has_function_privilege('anon', 'probe()', 'execute');
        rollback";
    expect(client, script, expected).await
}

#[tokio::test]
async fn api_clients_cannot_use_new_objects_without_a_grant() -> Result<()> {
    let (cluster, owner) = start_empty_cluster().await?;
    owner.batch_execute(OBJECTS).await?;

    let anonymous = cluster.client(1).with_token(None);
    let account = json!({ "email": "ann@example.com", "password": "Tall-Window-42" });
    let session = anonymous.post("/auth/v1/signup", &account).await?.ok()?.body;
    let user = anonymous.with_token(Some(session["access_token"].as_str().context("no token")?));
    for client in [&anonymous, &user] {
        client.patch("/rest/v1/accounts?id=eq.1", &json!({ "digest": "own" })).await?;
        for path in [
            "/rest/v1/accounts",
            "/rest/v1/copied",
            "/rest/v1/nested",
            "/rest/v1/listed",
            "/rest/v1/stored",
            "/rest/v1/rpc/reveal",
            "/api/accounts",
            "/api/accounts/_changes?since=0",
        ] {
            let response = client.get(path).await?;
            ensure!(!response.body.to_string().contains("hush"), "{path}: {response}");
            let response = cluster.client(1).get(path).await?;
            ensure!(response.body.to_string().contains("hush"), "{path}: {response}");
        }
    }
    let draw = "set local role anon; select nextval('numbers')";
    expect(&owner, draw, DENIED).await?;

    let grants = "grant select on accounts to anon; grant usage on sequence numbers to anon;
            grant execute on function reveal to anon";
    expect(&owner, grants, OK).await?;
    expect(&owner, draw, "1").await?;
    assert_eq!(anonymous.get("/rest/v1/accounts").await?.body[0]["digest"], "hush");
    assert_eq!(anonymous.get("/rest/v1/rpc/reveal").await?.body, "hush");
    Ok(())
}

#[tokio::test]
async fn other_roles_can_call_new_functions_as_in_postgres() -> Result<()> {
    let (cluster, owner) = start_empty_cluster().await?;
    let reader =
        cluster.create_login("reader", "read_only").await?.connect(cluster.node(1)).await?;
    owner.batch_execute(&format!("{OBJECTS}; create role clerk")).await?;
    expect(&owner, "set local role authenticated; select reveal()", DENIED).await?;
    for expected in ["hush", DENIED] {
        expect(&reader, "select reveal()", expected).await?;
        expect(&owner, "set local role clerk; select reveal()", expected).await?;
        expect(&owner, "revoke execute on function reveal from public", OK).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_grant_to_public_reaches_logins_but_not_api_clients() -> Result<()> {
    let (cluster, owner) = start_empty_cluster().await?;
    owner.batch_execute(&format!("{OBJECTS}; create user clerk password 'Tall-Window-42'")).await?;
    let address = cluster.node(1).postgres_addr();
    let url = format!("postgres://clerk:Tall-Window-42@{address}/postgres");
    let (clerk, connection) = tokio_postgres::connect(&url, tokio_postgres::NoTls).await?;
    tokio::spawn(connection);
    let uses = [
        ("select digest from accounts", "hush"),
        ("select digest from listed", "hush"),
        ("select nextval('numbers') > 0", "t"),
        ("select reveal()", "hush"),
    ];

    let objects = ["all tables", "all sequences", "all functions"];
    for objects in objects {
        expect(&owner, &format!("grant all on {objects} in schema public to public"), OK).await?;
    }
    for (query, result) in uses {
        expect(&clerk, query, result).await?;
        expect(&owner, &format!("set local role anon; {query}"), DENIED).await?;
    }
    let grantees = "select distinct grantee from information_schema.table_privileges
        where table_name = 'accounts' and grantee not in ('postgres', 'service_role')";
    expect(&owner, grantees, "PUBLIC").await?;

    for objects in objects {
        let revoke = format!("revoke all on {objects} in schema public from public");
        cluster.client(1).query_rows(&revoke).await?;
    }
    for (query, _) in uses {
        expect(&clerk, query, DENIED).await?;
    }
    Ok(())
}

#[tokio::test]
async fn default_privileges_or_the_setting_expose_new_objects() -> Result<()> {
    let (cluster, owner) = start_empty_cluster().await?;
    let defaults = "alter default privileges in schema public";
    let setting = "aerodb.expose_connection_objects";
    expect_initial_grants(&owner, "f,f,f,f").await?;
    for (statement, expected) in [
        (format!("alter database postgres set {setting} = on"), "t,t,t,t"),
        (format!("alter role other set {setting} = off"), "t,t,t,t"),
        (format!("alter role app set {setting} = off"), "f,f,f,f"),
        (format!("{defaults} grant select on tables to anon"), "f,f,f,f"),
        (format!("alter role app reset {setting}"), "t,t,t,t"),
        (format!("alter database postgres reset {setting}"), "t,f,f,f"),
        (format!("{defaults} grant usage on sequences to anon"), "t,f,t,f"),
        ("alter default privileges grant execute on functions to public".to_owned(), "t,f,t,f"),
        (format!("{defaults} grant insert on tables to public"), "t,f,t,f"),
        (format!("{defaults} grant execute on functions to anon"), "t,f,t,t"),
        ("alter database postgres set aerodb.supabase_default_grants = on".to_owned(), "t,f,t,t"),
        (format!("{defaults} revoke select on tables from anon"), "f,f,t,t"),
    ] {
        expect(&owner, &statement, OK).await?;
        expect_initial_grants(&owner, expected).await.context(statement)?;
    }
    expect(&owner, &format!("show {setting}"), "off").await?;
    expect(&owner, &format!("set {setting} = off"), "55P02").await?;

    // A dump also lists the built-in default privileges. Restoring it must not turn them into
    // explicit grants, which would expose new objects.
    let dump = aerodb(&cluster, &["db", "dump", "--schema-only"]).output().await?.stdout;
    let (_copy, restorer) = start_empty_cluster().await?;
    for line in String::from_utf8(dump)?.lines().filter(|it| it.starts_with("alter default")) {
        expect(&restorer, line, OK).await?;
    }
    expect_initial_grants(&restorer, "f,f,t,t").await
}

/// The details of the readiness issues of one kind.
async fn list_issues(cluster: &Cluster, kind: &str) -> Result<Vec<String>> {
    let report = cluster.client(1).get("/admin/advisors").await?.ok()?.body;
    let issues = report["readiness"].as_array().context("no readiness list")?.iter();
    let details = issues.filter(|it| it["kind"] == kind).filter_map(|it| it["detail"].as_str());
    Ok(details.map(str::to_owned).collect())
}

#[tokio::test]
async fn readiness_advice_revokes_anonymous_access_to_exposed_objects() -> Result<()> {
    let (cluster, owner) = start_empty_cluster().await?;
    let objects = r#"create table "user" (id int primary key);
        create table secured (id int primary key);
        alter table secured enable row level security;
        create view listed as select * from secured;
        create function total(n int) returns int language sql security definer as 'select 1'"#;
    cluster.define_sql(objects).await?;
    for detail in list_issues(&cluster, "open_objects").await? {
        expect(&owner, detail.split('`').nth(1).context("no statement")?, OK).await?;
    }
    for (source, expected) in
        [(r#""user""#, DENIED), ("listed", DENIED), ("total(1)", DENIED), ("secured", OK)]
    {
        expect(&owner, &format!("set local role anon; select * from {source}"), expected).await?;
    }
    ensure!(list_issues(&cluster, "open_objects").await?.is_empty());
    Ok(())
}

#[tokio::test]
async fn a_login_with_the_name_of_a_restricted_role_is_refused_or_reported() -> Result<()> {
    let (cluster, owner) = start_empty_cluster().await?;
    expect(&owner, "create role tenant", OK).await?;
    for (user, kind, status) in [
        ("tenant", "service", 400),
        ("tenant", "read_only", 400),
        ("anon", "read_only", 400),
        ("authenticator", "service", 400),
        ("supabase_read_only_user", "service", 400),
        ("postgres", "service", 201),
    ] {
        let key = json!({ "name": "test", "kind": kind, "database_user": user });
        cluster.client(1).post("/admin/api-keys", &key).await?.expect_status(status)?;
    }
    ensure!(list_issues(&cluster, "login_roles").await?.is_empty());
    expect(&owner, "create role app", OK).await?;
    assert_eq!(list_issues(&cluster, "login_roles").await?.len(), 1);
    Ok(())
}
