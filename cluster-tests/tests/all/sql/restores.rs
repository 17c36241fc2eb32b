//! A restore brings back rows with matching definitions, or changes nothing.

use anyhow::{Context, Result, ensure};
use cluster_tests::{Cluster, Options, TestClient};
use serde_json::{Value, json};

use super::{SOON, TestAccount, expect_rows, expect_sqlstate};
use crate::backups::check;

const SHOP: &str = "
    create type stage as enum ('open', 'paid');
    create table shops (region int, code int, primary key (region, code));
    create function stamp() returns trigger language plpgsql as $$
    begin new.note := 'stamped'; return new; end $$;
    create function is_mine(who uuid) returns boolean language sql stable
    as 'select who = auth.uid()';
    create table orders (
      id bigint generated always as identity primary key, number serial, note text,
      owner uuid not null default auth.uid(), state stage not null default 'open',
      region int default 1, code int default 1, foreign key (region, code) references shops);
    create trigger stamp before insert on orders for each row execute function stamp();
    alter table orders enable row level security;
    create policy own on orders using (is_mine(owner));
    insert into shops values (1, 1);";

async fn start_cluster(nodes: usize, schema: &str) -> Result<Cluster> {
    let cluster = Cluster::start(nodes, Options::unproxied()).await?;
    cluster.define_sql(schema).await?;
    Ok(cluster)
}

/// Restores all of `snapshot`, and returns the snapshot that undoes that.
async fn restore(cluster: &Cluster, snapshot: &str) -> Result<String> {
    let client = cluster.client(1);
    let begun = client.post(&format!("/admin/snapshots/{snapshot}/restore"), &json!({})).await?;
    let begun = begun.expect_status(202)?.body;
    let path = format!("/admin/restores/{}", begun["id"].as_str().context("no ID")?);
    let is_done = || async {
        let job = client.get(&path).await?.ok()?.body;
        ensure!(job["state"] == "done", "{job}");
        Ok(job["undo"].as_str().unwrap_or_default().to_owned())
    };
    cluster.wait_until(SOON, "the restore", is_done).await
}

async fn read_definitions(client: &TestClient) -> Result<Value> {
    let mut definitions = client.get("/admin/sql/definitions").await?.ok()?.body;
    definitions.as_object_mut().context("no definitions")?.remove("revision");
    Ok(definitions)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dropped_table_returns_with_everything_that_it_uses() -> Result<()> {
    let cluster = start_cluster(3, SHOP).await?;
    let client = cluster.client(1);
    let ann = TestAccount::sign_up(&client, "ann").await?;
    let bob = TestAccount::sign_up(&client, "bob").await?;
    ann.client.post("/rest/v1/orders", &json!({})).await?.ok()?;
    let before = read_definitions(&client).await?;
    client.query_rows("drop table orders").await?;
    let snapshots = client.get("/admin/snapshots").await?.ok()?.body;
    let mut items = snapshots["items"].as_array().into_iter().flatten();
    let snapshot = items.find(|it| it["before"] == "drop").and_then(|it| it["name"].as_str());
    let snapshot = snapshot.context("no snapshot")?;

    // A type of the same name must not silently take the place of the dropped one.
    client.query_rows("drop type stage; create type stage as enum ('open')").await?;
    check(&cluster, &["snapshot", "restore", snapshot], 1, &["paid"]).await;
    client.query_rows("drop type stage; drop function stamp; drop function is_mine").await?;
    let undo = restore(&cluster, snapshot).await?;
    let after = read_definitions(&client).await?;
    ensure!(after == before, "expected {before}, got {after}");

    // Undoing the restore drops the table again, and undoing that brings it back.
    let redo = restore(&cluster, &undo).await?;
    client.query_rows("create sequence orders_number_seq; drop sequence orders_number_seq").await?;
    restore(&cluster, &redo).await?;
    bob.client.post("/rest/v1/orders", &json!({ "state": "paid" })).await?.ok()?;
    let rows = bob.client.get("/rest/v1/orders?select=id,number,note").await?.ok()?.body;
    ensure!(rows == json!([{ "id": 2, "number": 2, "note": "stamped" }]), "{rows}");
    expect_sqlstate(&client.delete("/rest/v1/shops?region=eq.1").await?, "23503")?;
    client.query_rows("alter table orders add column total int").await?;
    expect_rows(&cluster.client(2), "select count(*) from orders", json!([[2]])).await?;

    // A policy follows a function that has changed while its table was dropped.
    check(&cluster, &["snapshot", "create", "open"], 0, &[]).await;
    client.query_rows("drop table orders").await?;
    let close = "create or replace function is_mine(who uuid) returns boolean language sql stable
        as 'select false'";
    client.query_rows(close).await?;
    restore(&cluster, "open").await?;
    let rows = bob.client.get("/rest/v1/orders").await?.ok()?.body;
    ensure!(rows == json!([]), "{rows}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_are_restored_only_into_definitions_that_they_fit() -> Result<()> {
    const TABLE: &str = "
        create table people (id int primary key, number serial, note text check (note <> ''), age int)";
    const ROW: &str = "insert into people (id, note, age) values (1, 'keep me', 7)";
    let cluster = start_cluster(1, &format!("{TABLE}; {ROW}")).await?;
    let (client, url) = (cluster.client(1), cluster.node(1).url());
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("people.aero");
    let file = file.to_str().context("a path")?;
    check(&cluster, &["backup", "create", file], 0, &[]).await;
    check(&cluster, &["snapshot", "create", "good"], 0, &[]).await;
    let into = ["backup", "restore", file, "--into", &url, "--collection", "people"];

    // A backup cannot follow the columns of its table.
    client.query_rows("delete from people").await?;
    client.query_rows("alter table people rename column note to comment").await?;
    client.query_rows("alter table people drop column age").await?;
    check(&cluster, &into, 1, &["\"note\" was dropped or renamed", "\"age\""]).await;
    // A column that takes the name of a dropped one must not show its values, or lose its own.
    client.query_rows("alter table people rename column comment to note").await?;
    client.query_rows("alter table people add column age int").await?;
    check(&cluster, &into, 1, &["\"age\" was replaced"]).await;
    check(&cluster, &["snapshot", "restore", "good"], 1, &["\"age\" was replaced"]).await;
    expect_rows(&client, "select count(*) from people", json!([[0]])).await?;

    for (change, difference) in [
        ("alter column age type text", "\"age\" was changed from integer to text"),
        ("add constraint adult check (age > 17)", "constraint \"adult\" was added"),
        ("add column twice int generated always as (age * 2) stored", "\"twice\" was added"),
        ("alter column age set not null", "\"age\" was made NOT NULL"),
    ] {
        client.query_rows("drop table people").await?;
        client.query_rows(&format!("{TABLE}; alter table people {change}")).await?;
        check(&cluster, &["snapshot", "restore", "good"], 1, &[difference]).await;
        check(&cluster, &into, 1, &[difference]).await;
        expect_rows(&client, "select count(*) from people", json!([[0]])).await?;
    }

    // A table that was created again takes the rows, and its sequence continues after them.
    client.query_rows("drop table people").await?;
    client.query_rows(TABLE).await?;
    restore(&cluster, "good").await?;
    client.query_rows("insert into people (id) values (2)").await?;
    let rows = json!([[1, 1, "keep me", 7], [2, 2, null, null]]);
    expect_rows(&client, "select * from people order by id", rows).await?;

    // A snapshot follows the columns of its table.
    check(&cluster, &["snapshot", "create", "two"], 0, &[]).await;
    for change in ["rename note to comment", "drop age", "add is_new boolean not null default true"]
    {
        client.query_rows(&format!("alter table people {change}")).await?;
    }
    client.query_rows("delete from people").await?;
    restore(&cluster, "two").await?;
    let rows = client.get("/rest/v1/people?id=eq.1").await?.ok()?.body;
    let expected = json!([{ "id": 1, "number": 1, "comment": "keep me", "is_new": true }]);
    ensure!(rows == expected, "{rows}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_returns_or_names_every_column() -> Result<()> {
    const SCHEMA: &str = "
        create table contacts (id serial primary key, name text, phone text unique, age int);
        create table calls (id int primary key, contact int references contacts);
        insert into contacts (name, phone, age) values ('Ann', '555', 7);
        insert into calls values (1, 1)";
    let cluster = start_cluster(1, SCHEMA).await?;
    let client = cluster.client(1);
    let definitions = read_definitions(&client).await?;
    check(&cluster, &["snapshot", "create", "good"], 0, &[]).await;
    client.query_rows("alter table contacts drop phone").await?;
    client.query_rows("alter table contacts rename name to title").await?;
    let changes = ["contacts.phone was dropped", "contacts.name was renamed to title"];
    check(&cluster, &["snapshot", "diff", "good"], 0, &changes).await;
    check(&cluster, &["snapshot", "restore", "good"], 0, &["\"phone\"", "not restored"]).await;

    client.query_rows("alter table contacts add phone text default 'new'").await?;
    check(&cluster, &["sql", "--batched", "alter table contacts alter age type text"], 0, &[])
        .await;
    let changes = ["phone was dropped", "phone was added", "contacts.age was"];
    check(&cluster, &["snapshot", "diff", "good"], 0, &changes).await;
    check(&cluster, &["snapshot", "create", "altered"], 0, &[]).await;
    client.query_rows("drop table calls, contacts").await?;
    restore(&cluster, "good").await?;
    let restored = read_definitions(&client).await?;
    ensure!(restored == definitions, "expected {definitions}, got {restored}");
    client.query_rows("insert into contacts (name) values ('Bob')").await?;
    let rows = json!([[1, "Ann", "555", 7], [2, "Bob", null, null]]);
    expect_rows(&client, "select * from contacts order by id", rows).await?;
    expect_sqlstate(&client.post("/rest/v1/contacts", &json!({ "phone": "555" })).await?, "23505")?;
    expect_sqlstate(&client.delete("/rest/v1/contacts?id=eq.1").await?, "23503")?;

    // The later snapshot still has its own columns.
    client.query_rows("drop table calls, contacts").await?;
    restore(&cluster, "altered").await?;
    expect_rows(&client, "select title, phone, age from contacts", json!([["Ann", "new", "7"]]))
        .await
}

/// Before version 0.3.0, a deferrable key was stored like the immediate ones of this backup.
#[tokio::test(flavor = "multi_thread")]
async fn a_backup_is_restored_into_tables_whose_primary_keys_are_deferrable() -> Result<()> {
    let define = |timing: &str| {
        format!(
            "create table seats (id serial primary key {timing}, guest text);
            create table codes (code text primary key {timing});
            create table pairs (a int, b int, primary key (a, b) {timing});"
        )
    };
    let rows = "insert into seats (guest) values ('ann'), ('bob');
        insert into codes values ('x'); insert into pairs values (1, 2)";
    let cluster = start_cluster(1, &(define("") + rows)).await?;
    let client = cluster.client(1);
    let url = cluster.node(1).url();
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("keys.aero");
    let file = file.to_str().context("a path")?;
    check(&cluster, &["backup", "create", file], 0, &[]).await;
    client.query_rows("drop table seats, codes, pairs").await?;
    client.query_rows(&define("deferrable")).await?;

    // A repeated restore replaces the rows of the first.
    for table in ["seats", "codes", "codes", "pairs"] {
        let into = ["backup", "restore", file, "--into", &url, "--collection", table];
        check(&cluster, &into, 0, &[]).await;
    }
    client.query_rows("update seats set id = 3 - id").await?;
    client.query_rows("insert into seats (guest) values ('cy')").await?;
    let seats = json!([[1, "bob"], [2, "ann"], [3, "cy"]]);
    expect_rows(&client, "select * from seats order by id", seats).await?;
    expect_rows(&client, "select * from codes, pairs", json!([["x", 1, 2]])).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_reserves_the_keys_above_the_counter_before_it_writes_rows() -> Result<()> {
    let schema = "create table parts (id serial primary key); insert into parts values (-1), (70)";
    let cluster = start_cluster(1, schema).await?;
    let url = cluster.node(1).url();
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("parts.aero");
    let file = file.to_str().context("a path")?;
    check(&cluster, &["backup", "create", file], 0, &[]).await;
    // The rows still exist, so only the reservation can advance the sequence.
    let into = ["backup", "restore", file, "--into", &url, "--collection", "parts"];
    check(&cluster, &into, 0, &[]).await;
    expect_rows(&cluster.client(1), "select nextval('parts_id_seq')", json!([[71]])).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_copy_has_the_columns_of_its_table() -> Result<()> {
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    let schema = "create type stage as enum ('new', 'paid');
        create table customers (id int primary key);
        create table orders (number serial primary key, total numeric(10, 2) not null,
          customer int references customers on delete cascade, stage stage);
        insert into customers values (7), (8);
        insert into orders (total, customer, stage) values (1.5, 7, 'new'), (3, 8, 'paid')";
    cluster.define_sql(schema).await?;
    let client = cluster.client(1);
    check(&cluster, &["snapshot", "create", "good"], 0, &[]).await;
    client.query_rows("delete from customers where id = 7").await?;
    let restore = ["snapshot", "restore", "good", "-c", "orders", "--as"];
    check(&cluster, &[&restore[..], &["orders_old"]].concat(), 0, &["2 documents"]).await;
    check(&cluster, &[&restore[..], &["customers"]].concat(), 1, &["already exists"]).await;
    let recovery = "insert into customers values (7);
        insert into orders select * from orders_old where customer = 7";
    client.query_rows(recovery).await?;
    let query = "select total::text, customer, stage from orders where number = 1";
    expect_rows(&client, query, json!([["1.50", 7, "new"]])).await?;
    expect_sqlstate(&client.with_token(None).get("/rest/v1/orders_old").await?, "42501")?;

    client.query_rows("drop table orders, orders_old; drop type stage").await?;
    check(&cluster, &[&restore[..], &["orders_old"]].concat(), 0, &[]).await;
    expect_rows(&client, "select stage from orders_old order by 1", json!([["new"], ["paid"]]))
        .await
}

const VISITS: &str = "
    create table shops (id int primary key, region int, code int, unique (region, code));
    create table visits (id int primary key, region int, code int,
      foreign key (region, code) references shops (region, code));
    create table notes (id int primary key, shop int references shops on delete cascade);
    insert into shops values (1, 1, 1), (2, 1, 2)";

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_restore_orphans_no_row_of_a_composite_key() -> Result<()> {
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    cluster.define_sql(VISITS).await?;
    let client = cluster.client(1);
    check(&cluster, &["snapshot", "create", "good"], 0, &[]).await;
    client
        .query_rows("insert into shops values (3, 2, 1); insert into visits values (1, 2, 1)")
        .await?;
    let restore = ["snapshot", "restore", "good", "-c", "shops"];
    check(&cluster, &restore, 1, &["visits_region_code_fkey"]).await;
    client.query_rows("update visits set region = 1").await?;
    check(&cluster, &restore, 0, &["1 deleted"]).await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_restore_compares_a_key_under_its_collation() -> Result<()> {
    let schema = "
        create collation folded (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
        create table teams (id int primary key, name text collate folded unique);
        create table members (id int primary key, team text collate folded references teams (name));
        insert into teams values (1, 'blue')";
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    cluster.define_sql(schema).await?;
    let client = cluster.client(1);
    check(&cluster, &["snapshot", "create", "good"], 0, &[]).await;
    let later = "update teams set name = 'Blue'; insert into teams values (2, 'Red');
                 insert into members values (1, 'RED')";
    client.query_rows(later).await?;
    let restore = ["snapshot", "restore", "good", "-c", "teams"];
    check(&cluster, &restore, 1, &["members_team_fkey"]).await;
    client.query_rows("update members set team = 'Blue'").await?;
    check(&cluster, &restore, 0, &["1 deleted"]).await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_to_a_point_in_time_removes_later_rows() -> Result<()> {
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    cluster.define_sql(VISITS).await?;
    let client = cluster.client(1);
    client.query_rows("insert into notes values (1, 1)").await?;
    let directory = tempfile::tempdir()?;
    let archive = directory.path().to_str().context("the path is not UTF-8")?;
    check(&cluster, &["backup", "schedule", "--to", archive, "--cron", "0 0 1 1 *"], 0, &[]).await;
    let url = cluster.node(1).url();
    let merge = ["backup", "restore", "--from", archive, "--into", &url, "--collection", "shops"];
    let read_revision = || async {
        let schedule = client.get("/admin/backups/schedule").await?.ok()?.body;
        ensure!(schedule["recovery"] == "available", "{schedule}");
        schedule["backups"][0]["revision"].as_u64().with_context(|| format!("none in {schedule}"))
    };
    let revision = cluster.wait_until(SOON, "the first backup", read_revision).await?.to_string();
    let saved = directory.path().join("saved.aero");
    let saved = saved.to_str().context("the path is not UTF-8")?;
    check(&cluster, &["backup", "create", saved], 0, &[]).await;
    let later = "insert into shops values (3, 2, 1); insert into visits values (1, 2, 1);
                 update notes set shop = 3; insert into notes values (2, 3)";
    client.query_rows(later).await?;
    let from_file = [&merge[..2], &[saved], &merge[4..]].concat();
    check(&cluster, &from_file, 0, &["kept 1 document", "before-backup-restore-"]).await;

    let restore = [&merge[..], &["--at", &revision]].concat();
    check(&cluster, &restore, 1, &["rows of notes reference"]).await;
    let restore = [&restore[..], &["--collection", "notes"]].concat();
    check(&cluster, &restore, 1, &["rows of visits reference"]).await;
    // Another row takes the unique key of a saved one.
    let replace =
        "delete from visits; delete from shops where id = 2; insert into shops values (4, 1, 2)";
    client.query_rows(replace).await?;
    check(&cluster, &restore, 0, &["removed 3 documents", "before-backup-restore-"]).await;
    expect_rows(&client, "select id from shops order by id", json!([[1], [2]])).await?;
    expect_rows(&client, "select * from notes", json!([[1, 1]])).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_restore_fails_if_its_rows_violate_a_constraint_that_sql_enforces() -> Result<()> {
    let schema = "
        create table stays (id int primary key, during int4range,
          constraint no_overlap exclude using gist (during with &&));
        create table codes (id int primary key, n int);
        create unique index one_per_ten on codes ((n / 10));
        create table shops (region int, code int, primary key (region, code));
        create table orders (id int primary key, region int, code int,
          constraint in_shop foreign key (region, code) references shops);
        insert into stays values (1, '[1,5)'); insert into codes values (1, 11);
        insert into shops values (1, 1); insert into orders values (1, 1, 1);";
    let cluster = start_cluster(1, schema).await?;
    let client = cluster.client(1);
    let url = cluster.node(1).url();
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("rows.aero");
    let file = file.to_str().context("a path")?;
    check(&cluster, &["backup", "create", file], 0, &[]).await;
    let changes = "
        delete from stays; insert into stays values (2, '[4,9)');
        delete from codes; insert into codes values (2, 12);
        delete from orders; delete from shops";
    client.query_rows(changes).await?;

    for (table, constraint, repair) in [
        ("stays", "no_overlap", "delete from stays where id = 2"),
        ("codes", "one_per_ten", "delete from codes where id = 2"),
        ("orders", "in_shop", "insert into shops values (1, 1)"),
    ] {
        let into = ["backup", "restore", file, "--into", &url, "--collection", table];
        check(&cluster, &into, 1, &[constraint, "is violated", "snapshot restore"]).await;
        client.query_rows(repair).await?;
        check(&cluster, &into, 0, &[]).await;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_restore_fails_if_it_orphans_the_rows_of_another_table() -> Result<()> {
    let schema = "
        create table customers (id int primary key, email text unique);
        create table orders (id int primary key,
          email text constraint of_customer references customers (email));
        insert into customers values (1, 'old');";
    let cluster = start_cluster(1, schema).await?;
    let url = cluster.node(1).url();
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("rows.aero");
    let file = file.to_str().context("a path")?;
    check(&cluster, &["backup", "create", file], 0, &[]).await;
    let changes = "update customers set email = 'new'; insert into orders values (1, 'new')";
    cluster.client(1).query_rows(changes).await?;

    let into = ["backup", "restore", file, "--into", &url, "--collection", "customers"];
    check(&cluster, &into, 1, &["rows of orders reference rows of customers"]).await;
    Ok(())
}
