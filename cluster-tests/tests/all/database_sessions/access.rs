//! What a login can do, and what the audit log records of it.

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::{OK, SOON, expect, start_cluster, wait_for_waiter, wait_until_closed};

#[tokio::test]
async fn a_read_only_login_cannot_write_lock_or_change_its_role() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let owner = login.connect(cluster.node(1)).await?;
    let definitions = "create sequence numbers;
        create function wipe() returns void language sql as 'delete from test';
        create function peek() returns int language sql security definer as 'select 1'";
    expect(&owner, definitions, OK).await?;
    let read_only = cluster.create_login("reader", "read_only").await?;
    let reader = read_only.connect(cluster.node(1)).await?;
    // 25006 is `read_only_sql_transaction`, and 42501 is `insufficient_privilege`.
    for (script, expected) in [
        ("delete from test", "25006"),
        ("create temp table scratch (id int)", "25006"),
        ("begin read write; delete from test", "25006"),
        ("with gone as (delete from test returning 1) select * from gone", "25006"),
        ("do $$ begin execute 'delete from test'; end $$", "25006"),
        ("select wipe()", "25006"),
        ("select nextval('numbers')", "25006"),
        ("truncate test", "25006"),
        ("drop table test", "25006"),
        ("vacuum full", "25006"),
        ("notify jobs", "25006"),
        ("listen jobs", "25006"),
        ("select * from test for share", "25006"),
        ("begin; lock table test", "25006"),
        ("select pg_try_advisory_lock(1)", "25006"),
        ("set role service_role", "42501"),
        ("set role postgres", "42501"),
        ("set session authorization authenticated", "42501"),
        ("set request.jwt.claims = '{}'", "42501"),
        ("select set_config('ROLE', 'service_role', false)", "42501"),
        ("select peek()", "42501"),
        ("select * from auth.users", "42501"),
        ("begin isolation level serializable; select sum(value) from test", "30"),
    ] {
        expect(&reader, script, expected).await?;
        expect(&reader, "rollback", OK).await?;
    }
    Ok(())
}

#[tokio::test]
async fn api_callers_cannot_define_through_functions_or_triggers() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let owner = login.connect(cluster.node(1)).await?;
    let definitions = "create function make(n int) returns int security definer language plpgsql
          as $$ begin
            if n = 3 then create table made (id int); else execute 'create table made (id int)';
            end if;
            return n;
          end $$;
        create function make_for_row() returns trigger security definer language plpgsql
          as $$ begin perform make(new.id); return new; end $$;
        create trigger making after insert on test for each row execute function make_for_row();
        alter table test enable row level security;
        create policy everyone on test using (true);
        grant all on test to anon, authenticated;
        grant execute on function make to anon, authenticated";
    expect(&owner, definitions, OK).await?;
    let service = cluster.client(1);
    let anonymous = service.with_token(None);
    let account = json!({ "email": "ann@example.com", "password": "Tall-Window-42" });
    let session = anonymous.post("/auth/v1/signup", &account).await?.ok()?.body;
    let user = service.with_token(Some(session["access_token"].as_str().context("no token")?));
    let key = json!({ "name": "device", "kind": "scoped", "collections": ["test"] });
    let key = service.post("/admin/api-keys", &key).await?.ok()?.body;
    let scoped = service.with_token(Some(key["key"].as_str().context("no key")?));
    // A scoped key can already be refused the rights of the function's owner.
    let codes = [Some("0A000"), Some("42501")];
    for (client, codes) in [(anonymous, &codes[..1]), (user, &codes[..1]), (scoped, &codes[..])] {
        for n in [3, 4] {
            let called = client.call_rpc("make", &json!({ "n": n })).await?;
            ensure!(codes.contains(&called.code()), "{called}");
            let inserted = client.post("/rest/v1/test", &json!({ "id": n })).await?;
            ensure!(codes.contains(&inserted.code()), "{inserted}");
        }
    }
    expect(&owner, "select to_regclass('made') is null", "t").await?;
    expect(&owner, "insert into test values (3, 0); select count(*) from made", "0").await
}

#[tokio::test]
async fn revocation_ends_connections_and_their_transactions_on_every_node() -> Result<()> {
    let (cluster, login) = start_cluster(3).await?;
    let idle = login.connect(cluster.node(1)).await?;
    let reader = login.connect(cluster.node(2)).await?;
    let writer = login.connect(cluster.node(3)).await?;
    expect(&reader, "begin isolation level repeatable read read only; select 1", "1").await?;
    expect(&writer, "begin; delete from test", OK).await?;
    let service = cluster.client(1);
    service.delete(&format!("/admin/api-keys/{}", login.key_id)).await?.ok()?;
    ensure!(reader.simple_query("table test").await.is_err());
    ensure!(writer.simple_query("commit").await.is_err());
    for client in [&idle, &reader, &writer] {
        wait_until_closed(&cluster, client).await?;
    }
    let rows = service.query_rows("delete from test where id = 1 returning value").await?;
    ensure!(rows == json!([[10]]), "{rows}");
    Ok(())
}

#[tokio::test]
async fn revocation_ends_a_running_statement() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let holder = cluster.create_login("holder", "service").await?.connect(cluster.node(1)).await?;
    let sleeper = login.connect(cluster.node(1)).await?;
    let writer = login.connect(cluster.node(1)).await?;
    expect(&holder, "begin; update test set value = 1", OK).await?;
    let revoke = async {
        wait_for_waiter(&cluster, &login.connect(cluster.node(1)).await?).await?;
        cluster.client(1).delete(&format!("/admin/api-keys/{}", login.key_id)).await?.ok()
    };
    // 28000 is `invalid_authorization_specification`.
    tokio::try_join!(
        expect(&sleeper, "select pg_sleep(15), 'secret'", "28000"),
        expect(&writer, "delete from test", "28000"),
        revoke,
    )?;
    expect(&holder, "commit; select count(*) from test", "2").await
}

#[tokio::test]
async fn assumed_claims_apply_unless_the_email_address_is_unverified() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let client = login.connect(cluster.node(1)).await?;
    let definitions = "alter table test enable row level security;
        grant select on test to authenticated;
        create policy invited on test using (id = 1 and auth.email() = 'a@example.com');
        create policy signed_in on test using (id = 2 and auth.jwt() ->> 'sub' = 'ann')";
    expect(&client, definitions, OK).await?;
    // The result is the ID of the visible row, or `OK` if the policies hide both rows.
    for (name, value, expected) in [
        ("claims", r#"{"email": "a@example.com"}"#, "1"),
        ("claims", r#"{"email": "a@example.com", "email_verified": false}"#, OK),
        ("claims", r#"{"role": "service_role"}"#, OK),
        ("claim.sub", "ann", "2"),
    ] {
        let identity = format!("set local role authenticated; set local request.jwt.{name}");
        expect(&client, &format!("{identity} = '{value}'; select id from test"), expected).await?;
    }
    let roles = cluster.client(1).query_rows("select current_user, session_user").await?;
    ensure!(roles == json!([["postgres", "postgres"]]), "{roles}");
    Ok(())
}

#[tokio::test]
async fn definitions_and_rolled_back_reads_of_documents_are_audited() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let service = cluster.client(1);
    let collection = json!({ "name": "patients", "audit": "reads_and_writes" });
    service.post("/admin/collections", &collection).await?.ok()?;
    let client = login.connect(cluster.node(1)).await?;
    expect(&client, "alter table test add note text default 'confidential'", OK).await?;
    let script = "begin; insert into patients (id, age) values ('a', 7);
        select id, age from patients; rollback";
    expect(&client, script, r#""a",7"#).await?;
    let has_entries = || async {
        let log = service.get("/admin/audit").await?.ok()?.body.to_string();
        ensure!(log.contains("add note text") && log.contains("documents_read"), "{log}");
        Ok(log)
    };
    let log = cluster.wait_until(SOON, "the audit entries", has_entries).await?;
    ensure!(!log.contains("confidential") && !log.contains("sql_executed"), "{log}");
    Ok(())
}

#[tokio::test]
async fn the_temporary_tables_of_savepoints_count_as_memory() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let owner = login.connect(cluster.node(1)).await?;
    let definition = "create function stage() returns int language plpgsql as $$ begin
        create temp table wide as select 0 n, repeat('x', 250000) body; return 1; end $$";
    expect(&owner, definition, OK).await?;
    expect(&owner, "begin; select stage()", "1").await?;
    // Savepoints share unchanged tables.
    expect(&owner, &"savepoint s;".repeat(600), OK).await?;
    expect(&owner, "commit; begin", OK).await?;
    let changes = "update wide set n = n + 1 where true; savepoint s;".repeat(100);
    for _ in 0..5 {
        expect(&owner, &changes, OK).await?;
    }
    // 53400 is `configuration_limit_exceeded`.
    expect(&owner, &changes, "53400").await?;
    expect(&owner, "rollback; begin; savepoint s; select n from wide", "0").await
}

#[tokio::test]
async fn a_request_releases_only_the_advisory_locks_that_it_holds() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let owner = login.connect(cluster.node(1)).await?;
    let definition = "create function unlock_twice() returns boolean[] language sql as '
        select pg_advisory_lock(1), pg_advisory_xact_lock(2);
        select array[pg_advisory_unlock_shared(1), pg_advisory_unlock(1), pg_advisory_unlock(1),
            pg_advisory_unlock(2)]'";
    expect(&owner, definition, OK).await?;
    let service = cluster.client(1);
    let path = "/rest/v1/rpc/unlock_twice";
    let expected = json!([false, true, false, false]);
    assert_eq!(service.get(path).await?.body, expected);
    assert_eq!(service.post(path, &json!({})).await?.body, expected);
    Ok(())
}

#[tokio::test]
async fn a_request_without_writes_sees_the_row_locks_of_a_connection() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let owner = login.connect(cluster.node(1)).await?;
    let definition = "create function first_free() returns int language sql
        as 'select id from test order by id limit 1 for update skip locked'";
    expect(&owner, definition, OK).await?;
    let service = cluster.client(1);
    let path = "/rest/v1/rpc/first_free";
    expect(&owner, "begin; select id from test where id = 1 for update", "1").await?;
    assert_eq!(service.post(path, &json!({})).await?.body, 2);
    assert_eq!(service.get(path).await?.body["code"], "25006");
    let script = json!({ "sql": "select id from test for update nowait" });
    let response = service.post("/admin/sql", &script).await?;
    ensure!(response.body.to_string().contains("55P03"), "{response}");
    expect(&owner, "commit", OK).await?;
    assert_eq!(service.post(path, &json!({})).await?.body, 1);
    Ok(())
}

#[tokio::test]
async fn a_policy_test_reads_json_as_it_was_written() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let owner = login.connect(cluster.node(1)).await?;
    let definitions = "create table payloads (id text primary key, n int, body json);
        alter table payloads enable row level security;
        create policy spaced on payloads using (body::text = '[1,  2]')";
    expect(&owner, definitions, OK).await?;
    expect(&owner, "insert into payloads values ('a', 0, '[1,  2]')", OK).await?;
    for (change, is_allowed) in [(json!({ "n": 1 }), true), (json!({ "body": [3] }), false)] {
        let request = json!({
            "collection": "payloads", "caller": "anon", "operation": "update", "id": "a",
            "change": change,
        });
        let response = cluster.client(1).post("/admin/policies/test", &request).await?;
        ensure!(response.body["allowed"] == is_allowed, "{response}");
    }
    Ok(())
}

#[tokio::test]
async fn a_native_transaction_cascades_the_change_to_an_equal_key() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let owner = login.connect(cluster.node(1)).await?;
    let definitions = "create extension if not exists citext;
        create table people (id text primary key, name citext unique);
        create table mentions (id int primary key,
            name citext references people (name) on update cascade)";
    expect(&owner, definitions, OK).await?;
    let rows = "insert into people values ('a', 'ann'), ('b', 'bob');
        insert into mentions values (1, 'ann'), (2, 'bob')";
    expect(&owner, rows, OK).await?;
    let request = json!({ "operations": [
        { "op": "patch", "collection": "people", "id": "a", "patch": { "name": "Ann" } },
        { "op": "patch", "collection": "people", "id": "b", "patch": { "name": "Bob" } },
    ] });
    let response = cluster.client(1).post("/transactions", &request).await?;
    ensure!(response.status == 200, "{response}");
    expect(&owner, "select name from mentions order by id", "Ann Bob").await
}

#[tokio::test]
async fn an_rpc_without_writes_sees_the_advisory_lock_of_a_connection() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let owner = login.connect(cluster.node(1)).await?;
    let definition = "create function try_lock(wanted int) returns boolean language sql
        as 'select pg_try_advisory_xact_lock(wanted)'";
    expect(&owner, definition, OK).await?;
    owner.simple_query("select pg_advisory_lock(1)").await?;
    let service = cluster.client(1);
    for (wanted, is_free) in [(1, false), (2, true)] {
        let response = service.post("/rest/v1/rpc/try_lock", &json!({ "wanted": wanted })).await?;
        ensure!(response.body == is_free, "{wanted}: {response}");
        let response = service.get(&format!("/rest/v1/rpc/try_lock?wanted={wanted}")).await?;
        ensure!(response.body == is_free, "GET {wanted}: {response}");
    }

    // A read waits for the lock, and then sees what its holder has written.
    let definition = "create function count_locked() returns bigint language sql
        as 'select pg_advisory_xact_lock(1); select count(*) from test'";
    expect(&owner, definition, OK).await?;
    let release = "select pg_sleep(0.3); delete from test; commit;
        select pg_advisory_unlock(1)";
    let (response, released) =
        tokio::join!(service.get("/rest/v1/rpc/count_locked"), owner.batch_execute(release));
    released?;
    assert_eq!(response?.body, 0);
    Ok(())
}

#[tokio::test]
async fn a_block_resets_the_role_to_that_of_the_startup_message() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let url = format!("{}?options=-c%20role%3Dauthenticated", login.url(cluster.node(1)));
    let (client, connection) = tokio_postgres::connect(&url, tokio_postgres::NoTls).await?;
    tokio::spawn(connection);
    expect(&client, "do $$ begin set local role anon; reset role; end $$", OK).await?;
    expect(&client, "select current_user", "authenticated").await
}
