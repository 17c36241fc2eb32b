//! Migrations that rename objects in use, and constraints that need more than a plain index.

use cluster_tests::{Cluster, Options};

use super::*;
use crate::backups::check;

const SCHEMA: &str = "
create table people (id uuid primary key references auth.users on delete cascade, name text);
create table boards (id int primary key, owner uuid references auth.users references people);
create table cards (id int primary key, board int, title text, lane int);
alter table cards enable row level security;
create policy own on cards
  using (exists (select 1 from boards where boards.id = cards.board and owner = auth.uid()));
create unique index one_title on cards (board, coalesce(title, ''));
alter table cards add unique nulls not distinct (board, lane);
create function refuse() returns trigger language plpgsql as $$ begin raise 'no'; end $$;
create trigger refuse before insert on cards for each row execute function refuse();
";
const CHANGES: &str = "
alter table boards rename to walls;
alter table walls rename owner to keeper;
alter table cards rename to notes;
alter table notes disable trigger refuse;
create temporary table _numbers as select n from generate_series(1, 3) n;
create table totals as select sum(n) as total from _numbers;
create table drafts (id int primary key);
create temporary table kept (id int);
drop table kept;
alter table drafts rename to kept;
create function pg_temp.halve(n int) returns int language sql as 'select n / 2';
insert into kept values (2);
update kept set id = pg_temp.halve(id);
alter table storage.buckets add column if not exists owner_id text;
delete from storage.objects where bucket_id = 'retired';
";

#[tokio::test(flavor = "multi_thread")]
async fn renamed_objects_keep_their_policies_and_constraints() -> Result<()> {
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    cluster.define_sql("select 1").await?;
    let directory = tempfile::tempdir()?;
    let referrers = (0..40).map(|at| format!("create table t{at} (who uuid references people);"));
    let schema = SCHEMA.to_owned() + &referrers.collect::<String>();
    std::fs::write(directory.path().join("1_schema.sql"), schema)?;
    std::fs::write(directory.path().join("2_changes.sql"), CHANGES)?;
    let path = directory.path().to_str().context("the path is not UTF-8")?;
    check(&cluster, &["migration", "up", "--dir", path], 0, &[]).await;

    let service = cluster.client(1);
    expect_rows(&service, "select total from totals", json!([[6]])).await?;
    expect_rows(&service, "select id from kept", json!([[1]])).await?;
    ensure!(service.query_rows("select n from _numbers").await.is_err());
    ensure!(service.query_rows("select pg_temp.halve(2)").await.is_err());
    let ann = TestAccount::sign_up(&service, "ann").await?;
    let bob = TestAccount::sign_up(&service, "bob").await?;
    let wall = json!({ "id": 1, "keeper": ann.id });
    expect_sqlstate(&service.post("/rest/v1/walls", &wall).await?, "23503")?;
    service.post("/rest/v1/people", &json!({ "id": ann.id })).await?.ok()?;
    service.post("/rest/v1/walls", &wall).await?.ok()?;

    let notes = "/rest/v1/notes";
    service.post(notes, &json!({ "id": 9, "board": 1 })).await?.ok()?;
    for duplicate in [
        json!({ "id": 2, "board": 1, "title": "", "lane": 1 }),
        json!({ "id": 2, "board": 1, "title": "plan" }),
    ] {
        expect_sqlstate(&ann.client.post(notes, &duplicate).await?, "23505")?;
    }
    let note = json!({ "id": 2, "board": 1, "title": "plan", "lane": 1 });
    expect_sqlstate(&bob.client.post(notes, &note).await?, "42501")?;
    ann.client.post(notes, &note).await?.ok()?;
    Ok(())
}
