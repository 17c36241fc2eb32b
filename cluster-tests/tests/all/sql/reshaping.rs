//! Migrations that rename tables with rows, or change their primary keys.

use std::path::Path;

use cluster_tests::{Cluster, Options};

use super::*;
use crate::backups::check;

const SCHEMA: &str = "
create table boards (id serial primary key, name text unique);
create table cards (id serial primary key, board int references boards on delete cascade, tag text);
create table votes (card int, voter text);
alter table cards enable row level security;
create policy named on cards
  using (exists (select 1 from boards where boards.id = cards.board and name = 'open'));
insert into boards (name) values ('open'), ('shut');
insert into cards (board, tag) values (1, 'a'), (1, 'b'), (2, 'a');
insert into votes values (1, 'ann'), (1, 'ben');";

async fn run_file(cluster: &Cluster, directory: &Path, sql: &str, code: i32) -> Result<()> {
    std::fs::write(directory.join("1_change.sql"), sql)?;
    let path = directory.to_str().context("the path is not UTF-8")?;
    check(cluster, &["migration", "up", "--dir", path], code, &[]).await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn tables_keep_their_rows_under_new_names_and_keys() -> Result<()> {
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    cluster.define_sql(SCHEMA).await?;
    let (directory, service) = (tempfile::tempdir()?, cluster.client(1));
    let anonymous = service.with_token(None);
    let renames = "alter table boards rename to walls; alter table walls rename id to number;
                   create table boards (id int primary key);";
    let new_key = "alter table cards drop constraint cards_pkey;
                   alter table cards add primary key (board, tag);
                   alter table votes add column id bigserial primary key;";

    // The first file is reverted automatically, and the second one fails while it copies rows.
    let failing = format!("{renames} alter table cards add unique (tag);\n{NO_TRANSACTION}");
    run_file(&cluster, directory.path(), &failing, 1).await?;
    let failing = format!("{renames} {}\n{NO_TRANSACTION}", new_key.replace("board, tag", "tag"));
    run_file(&cluster, directory.path(), &failing, 1).await?;
    check(&cluster, &["migration", "revert", "--yes"], 0, &["reverted 1"]).await;
    expect_rows(&service, "select id from boards order by id", json!([[1], [2]])).await?;
    let visible = anonymous.get("/rest/v1/cards?select=id&order=id").await?.ok()?.body;
    ensure!(visible == json!([{ "id": 1 }, { "id": 2 }]), "{visible}");

    run_file(&cluster, directory.path(), &format!("{renames} {new_key}"), 0).await?;
    let path = "/rest/v1/cards?select=id,walls(number)&tag=eq.b";
    let visible = anonymous.get(path).await?.ok()?.body;
    ensure!(visible == json!([{ "id": 2, "walls": { "number": 1 } }]), "{visible}");
    let duplicate = json!({ "id": 9, "board": 1, "tag": "a" });
    expect_sqlstate(&service.post("/rest/v1/cards", &duplicate).await?, "23505")?;
    let writes = "insert into walls (name) values ('new'); delete from walls where number = 1;
                  insert into cards (board, tag) values (3, 'c'); insert into votes values (4, 'cat')";
    service.query_rows(writes).await?;
    expect_rows(&service, "select id, board from cards order by id", json!([[3, 2], [4, 3]]))
        .await?;
    expect_rows(&service, "select count(*), max(id) from votes", json!([[3, 3]])).await?;
    expect_rows(&service, "select count(*) from boards", json!([[0]])).await
}
