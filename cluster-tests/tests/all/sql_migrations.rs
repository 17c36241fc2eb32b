//! `aerodb migration`, and definitions that rewrite populated tables.

use std::fs;
use std::time::Duration;

use anyhow::ensure;
use cluster_tests::{Cluster, Options, TestClient};
use serde_json::json;
use tempfile::TempDir;

use crate::backups::check;

const SOON: Duration = Duration::from_secs(60);
/// Rows that one transaction can insert.
const INSERTED_ROWS: u64 = 300;

const ITEMS: &str = "
begin;
create table items (id int primary key, label text, amount text, hits int not null default 0);
insert into storage.buckets (id, name, public) values ('covers', 'covers', true);
alter table items enable row level security;
create function count_hit() returns trigger language plpgsql as $$
begin new.hits := old.hits + 1; return new; end $$;
create trigger count_hit before update on items for each row execute function count_hit();
do $$ begin
  if not exists (select 1 from pg_policies where tablename = 'items' and policyname = 'all') then
    create policy \"all\" on items for select using (true);
  end if;
  if not exists (select 1 from pg_catalog.pg_policies where policyname = 'all') then
    drop table items;
  end if;
end $$;
commit;
";

/// A directory of migrations.
struct TestProject(TempDir);

impl TestProject {
    /// Applies [`ITEMS`], saved as Windows PowerShell saves it, and inserts `rows` rows.
    async fn create(cluster: &Cluster, rows: u64) -> Self {
        // This enables the default grants.
        cluster.define_sql("select 1").await.unwrap();
        let project = Self(tempfile::tempdir().unwrap());
        let script = format!("\u{feff}{}", ITEMS.replace('\n', "\r\n"));
        let bytes: Vec<u8> = script.encode_utf16().flat_map(u16::to_le_bytes).collect();
        project.write("10_items.sql", bytes);
        project.run(cluster, &["up"], 0, &["applied 10"]).await;
        for first in (1..=rows).step_by(INSERTED_ROWS as usize) {
            let last = rows.min(first + INSERTED_ROWS - 1);
            let insert = format!(
                "insert into items (id, label, amount) \
                 select n, 'item ' || n, n::text from generate_series({first}, {last}) n"
            );
            cluster.define_sql(&insert).await.unwrap();
        }
        project
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::write(self.0.path().join(name), content).unwrap();
    }

    async fn run(&self, cluster: &Cluster, args: &[&str], code: i32, says: &[&str]) {
        let args = [&["migration"][..], args, &["--dir", self.0.path().to_str().unwrap()]].concat();
        check(cluster, &args, code, says).await;
    }
}

async fn count_visible_rows(client: &TestClient, table: &str) -> usize {
    let response = client.with_token(None).get(&format!("/rest/v1/{table}")).await.unwrap();
    response.ok().unwrap().body.as_array().unwrap().len()
}

/// Checks that reads and writes of an anonymous caller get 503, on both APIs.
async fn expect_unavailable(client: &TestClient, table: &str) {
    let anonymous = client.with_token(None);
    for path in [format!("/rest/v1/{table}"), format!("/api/{table}")] {
        let inserted = anonymous.post(&path, &json!({})).await.unwrap();
        for response in [anonymous.get(&path).await.unwrap(), inserted] {
            assert!(
                response.status == 503 && response.header("retry-after").is_some(),
                "{response}"
            );
            assert!(response.body.to_string().contains("until migration 20"), "{response}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn migrations_are_checked_recorded_and_applied_once() {
    let cluster = Cluster::start(1, Options::unproxied()).await.unwrap();
    let (project, client) = (TestProject::create(&cluster, 600).await, cluster.client(1));
    let bucket = client.get("/storage/v1/bucket/covers").await.unwrap().ok().unwrap();
    assert_eq!(bucket.body["public"], true);

    project.write(
        "20_reshape.sql",
        "alter table items add column size int not null default 7,
           add column twice int generated always as (size * 2) stored;
         alter table items alter column amount type int using amount::int + 1;
         alter table items rename column label to title;
         alter table items add constraint positive check (amount > 1);
         update items set size = size + 1 where id > 100;
         delete from items where id > 590;
         -- aerodb:no-transaction",
    );
    project.write("30_later.sql", "select 1;\ninsert into nowhere values (1);");
    project.run(&cluster, &["up"], 1, &["30_later.sql", "nowhere"]).await;
    assert!(client.query_rows("select size from items").await.is_err());

    project.write("30_later.sql", "select 1;");
    tokio::join!(project.run(&cluster, &["up"], 0, &[]), project.run(&cluster, &["up"], 0, &[]));
    let totals = "select count(title), sum(size), sum(twice), sum(hits), min(amount) from items";
    assert_eq!(client.query_rows(totals).await.unwrap(), json!([[590, 4620, 9240, 490, 2]]));

    check(&cluster, &["sql", "alter table items drop column title"], 0, &[]).await;
    let row = client.get("/rest/v1/items?id=eq.1").await.unwrap().ok().unwrap().body;
    assert_eq!(row[0]["amount"], 2, "{row}");
    for field in ["label", "title", "aerodb_converted"] {
        assert!(row[0].get(field).is_none(), "{row}");
    }

    project.write("15_old.sql", "drop table items;");
    project.write("30_later.sql", "select 2;");
    project.run(&cluster, &["status"], 0, &["out of order", "changed"]).await;
    project.run(&cluster, &["up"], 1, &["15_old.sql is older"]).await;
    // Accepting a changed file does not record one that never ran.
    project.run(&cluster, &["mark", "30"], 0, &["marked 30"]).await;
    project.run(&cluster, &["up"], 1, &["15_old.sql is older"]).await;
    project.run(&cluster, &["mark", "15"], 0, &["marked 15"]).await;
    project.write("10_items_down.sql", "drop table items;");
    project.run(&cluster, &["up"], 0, &["no pending", "skipping 10_items_down.sql"]).await;

    let history = "select version, name from supabase_migrations.schema_migrations order by 1";
    let expected = json!([["10", "items"], ["15", "old"], ["20", "reshape"], ["30", "later"]]);
    assert_eq!(client.query_rows(history).await.unwrap(), expected);
    let deleted =
        client.run_sql("delete from supabase_migrations.schema_migrations").await.unwrap();
    assert_eq!(deleted.body["sql"]["sqlstate"], "0A000", "{}", deleted.body);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_migration_stays_closed_and_is_reverted_or_resumed() {
    let cluster = Cluster::start(1, Options::unproxied()).await.unwrap();
    let (project, client) = (TestProject::create(&cluster, 5).await, cluster.client(1));
    project.write(
        "20_secrets.sql",
        "create table secrets (id text primary key);
         insert into secrets values ('a');
         alter table items drop column label;
         alter table items add constraint small check (amount <> '3');
         alter table secrets enable row level security;
         -- aerodb:no-transaction",
    );
    project.run(&cluster, &["up"], 1, &["line 4", "23514"]).await;
    expect_unavailable(&client, "secrets").await;
    assert_eq!(count_visible_rows(&client, "items").await, 5);
    check(&cluster, &["sql", "create table other (id text primary key)"], 1, &["unfinished"]).await;

    check(&cluster, &["migration", "revert"], 1, &["--yes"]).await;
    check(&cluster, &["migration", "revert", "--yes"], 0, &["reverted 20"]).await;
    assert_eq!(client.query_rows("select count(label) from items").await.unwrap(), json!([[5]]));
    assert_eq!(count_visible_rows(&client, "items").await, 5);
    assert!(client.query_rows("select id from secrets").await.is_err());

    project.run(&cluster, &["up"], 1, &["23514"]).await;
    cluster.define_sql("delete from items where id = 3").await.unwrap();
    check(&cluster, &["migration", "resume"], 0, &["applied 20"]).await;
    assert_eq!(client.query_rows("select id from secrets").await.unwrap(), json!([["a"]]));
    assert_eq!(count_visible_rows(&client, "secrets").await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backfill_writes_each_row_once_when_the_leader_is_killed() {
    let cluster = Cluster::start(3, Options::unproxied()).await.unwrap();
    let project = TestProject::create(&cluster, 4_500).await;
    // A limit of 300 rows for each transaction forces batches on a small table.
    let limit = "
        create function limit_rows() returns trigger language plpgsql as $$
        declare n int := coalesce(nullif(current_setting('test.rows', true), ''), '0')::int + 1;
        begin
          if n > 300 then raise exception 'too many rows' using errcode = '54000'; end if;
          perform set_config('test.rows', n::text, true);
          return new;
        end $$;
        create trigger limit_rows before update on items for each row execute function limit_rows()";
    cluster.define_sql(limit).await.unwrap();
    project.write(
        "20_backfill.sql",
        "alter table items add column size int not null default 1;
         update items set size = size + 1;
         -- aerodb:no-transaction",
    );
    let leader = cluster.wait_leader(SOON).await.unwrap().id;
    let survivor = cluster.client(leader % 3 + 1);
    let kill_leader = async {
        let is_backfilling = || async {
            let status = survivor.get("/admin/sql/migrations").await?.ok()?.body;
            ensure!(status["current"]["batches"].as_u64() > Some(0), "{status}");
            Ok(())
        };
        cluster.wait_until(SOON, "a batch", is_backfilling).await.unwrap();
        cluster.node(leader).kill().unwrap();
    };
    tokio::join!(project.run(&cluster, &["up"], 0, &["applied 20"]), kill_leader);
    let counts = "select count(*) from items where size = 2 and hits = 1";
    assert_eq!(survivor.query_rows(counts).await.unwrap(), json!([[4_500]]));
}

async fn sign_in_operator(service: &TestClient, role: &str) -> TestClient {
    let user = json!({
        "email": format!("{role}@example.com"), "password": "correct horse battery",
        "email_confirm": true, "role": "admin", "operator_role": role,
    });
    service.post("/auth/v1/admin/users", &user).await.unwrap().ok().unwrap();
    let anonymous = service.with_token(None);
    let session = anonymous.post("/auth/v1/token?grant_type=password", &user).await.unwrap();
    service.with_token(session.ok().unwrap().body["access_token"].as_str())
}

#[tokio::test(flavor = "multi_thread")]
async fn developers_migrate_and_support_sees_no_saved_sql() {
    let cluster = Cluster::start(1, Options::unproxied()).await.unwrap();
    cluster.define_sql("select 1").await.unwrap();
    let developer = sign_in_operator(&cluster.client(1), "developer").await;
    let support = sign_in_operator(&cluster.client(1), "support").await;
    let file = json!({ "version": "1", "name": "a", "sql": "create table a (id int primary key)" });
    for body in [
        json!({ "action": "start", "file": file, "snapshot": "unused" }),
        json!({ "action": "advance", "version": "1" }),
    ] {
        support.post("/admin/sql/migrations", &body).await.unwrap().expect_status(403).unwrap();
        developer.post("/admin/sql/migrations", &body).await.unwrap().ok().unwrap();
    }
    assert_eq!(developer.query_rows("select count(*) from a").await.unwrap(), json!([[0]]));

    let query = json!({ "query": { "sql": "select 'hush'" } });
    for path in ["/admin/saved-queries/sql:keys", "/admin/saved-queries/cities"] {
        developer.put(path, &query).await.unwrap().ok().unwrap();
        support.put(path, &query).await.unwrap().expect_status(403).unwrap();
        support.delete(path).await.unwrap().expect_status(403).unwrap();
    }
    for (client, count) in [(&developer, 2), (&support, 1)] {
        let items = client.get("/admin/saved-queries").await.unwrap().body["items"].clone();
        assert_eq!((items.as_array().unwrap().len(), &items[0]["id"]), (count, &json!("cities")));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unfinished_migration_refuses_what_would_reopen_or_corrupt_it() {
    let cluster = Cluster::start(1, Options::unproxied()).await.unwrap();
    let (project, client) = (TestProject::create(&cluster, 5).await, cluster.client(1));
    let definitions = "
        create table drafts (id int primary key);
        create table visits (id int primary key);
        create unique index items_amount on items (amount);
        create function count_items() returns bigint language sql security definer
          as 'select count(*) from items'";
    cluster.define_sql(definitions).await.unwrap();
    // The converted values violate the unique index, which stops the move halfway.
    project.write(
        "20_retype.sql",
        "insert into drafts select id from items where id not in (select id from visits);
         alter table items alter column amount type int using 1;
         alter table drafts enable row level security;
         -- aerodb:no-transaction",
    );
    project.run(&cluster, &["up"], 1, &["line 2"]).await;
    expect_unavailable(&client, "drafts").await;
    let anonymous = client.with_token(None);
    assert!(anonymous.call_rpc("count_items", &json!({})).await.unwrap().ok().is_err());
    let refused = client.run_sql("update items set amount = 9 where id = 1").await.unwrap();
    assert_eq!(refused.body["sql"]["constraint"], "column_is_being_migrated", "{}", refused.body);
    let pushed = client.put("/admin/project", &json!({ "files": {} })).await.unwrap();
    assert_eq!(pushed.body["sql"]["sqlstate"], "55006", "{}", pushed.body);
    let mixed = "insert into visits values (2); create table other (id int primary key)";
    assert_eq!(client.run_sql(mixed).await.unwrap().body["sql"]["sqlstate"], "55006");

    cluster.define_sql("insert into visits values (1)").await.unwrap();
    check(&cluster, &["migration", "revert"], 1, &["Restore drafts, items from"]).await;
    check(&cluster, &["migration", "revert", "--yes"], 0, &["reverted 20"]).await;
    assert_eq!(client.query_rows("select id from visits").await.unwrap(), json!([[1]]));
    assert_eq!(client.query_rows("select max(amount) from items").await.unwrap(), json!([["5"]]));
    assert_eq!(anonymous.call_rpc("count_items", &json!({})).await.unwrap().body, 5);
}

#[tokio::test(flavor = "multi_thread")]
async fn blocks_mix_definitions_rows_and_buckets() {
    let cluster = Cluster::start(1, Options::unproxied()).await.unwrap();
    let (project, client) = (TestProject::create(&cluster, 5).await, cluster.client(1));
    project.write(
        "20260301120000-1b9d-6bcd.sql",
        "do $$ declare t text; begin
           for t in select tablename from pg_tables where schemaname = 'public' loop
             execute format('alter table %I add column origin text', t);
             execute format('update %I set origin = %L', t, t);
           end loop;
           if not exists (select 1 from items where origin is null) then
             alter table items alter column origin set not null;
           end if;
           update storage.buckets set public = false where id = 'covers';
         end $$;",
    );
    let rows: Vec<_> = (6..=3_000).map(|id| format!("({id}, 'seed')")).collect();
    let seed = format!("insert into items (id, origin) values {};", rows.join(", "));
    project.write("20260302_first.sql", seed);
    project.write("20260302_second.sql", "delete from items where id = 3000;");
    project.run(&cluster, &["up"], 0, &["20260302, 20260302_second"]).await;
    let counts = "select origin, count(*) from items group by origin order by origin";
    assert_eq!(client.query_rows(counts).await.unwrap(), json!([["items", 5], ["seed", 2_994]]));
    assert!(client.query_rows("insert into items (id) values (0)").await.is_err());
    let bucket = client.get("/storage/v1/bucket/covers").await.unwrap().ok().unwrap();
    assert_eq!(bucket.body["public"], false);

    project.write(
        "20260303_guarded.sql",
        "do $$ begin
           if exists (select 1 from items where id = 5) then create table five (id int); end if;
           if (select count(*) from items) = 0 then drop table items; end if;
         end $$;",
    );
    project.run(&cluster, &["up"], 0, &[]).await;
    assert_eq!(client.query_rows("select count(*) from five").await.unwrap(), json!([[0]]));
    project.write(
        "20260304_surprised.sql",
        "insert into five values (5);
         do $$ begin if not exists (select 1 from five) then drop table items; end if; end $$;",
    );
    project.run(&cluster, &["up"], 1, &["depend on rows"]).await;
    assert_eq!(client.query_rows("select count(*) from items").await.unwrap(), json!([[2_999]]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_file_is_reverted_unless_that_discards_a_write() {
    let cluster = Cluster::start(1, Options::unproxied()).await.unwrap();
    let (project, client) = (TestProject::create(&cluster, 5).await, cluster.client(1));
    let anonymous = client.with_token(None);
    let sql = "create table tags (id int primary key);
               alter table items add column color text;
               alter table items rename column amount to price;
               create unique index items_hits on items (hits);
               -- aerodb:no-transaction";
    project.write("20_unique.sql", format!("alter table items drop column label; {sql}"));
    project.run(&cluster, &["up", "--dry-run"], 0, &["20 is not atomic"]).await;
    project.run(&cluster, &["up"], 1, &["items_hits", "rolled back"]).await;
    assert_eq!(count_visible_rows(&client, "items").await, 5);
    assert!(client.query_rows("select color from items").await.is_err());
    assert_eq!(client.query_rows("select count(label) from items").await.unwrap(), json!([[5]]));

    project.write("20_unique.sql", sql);
    for (write, is_kept) in [
        ("update items set price = 'new' where id = 1", false),
        ("update items set color = 'red' where id = 1", true),
        ("insert into tags values (1)", true),
    ] {
        // The write comes between the failure and the command's request to undo the file.
        let file = json!({ "version": "20", "name": "unique", "sql": sql });
        let start = json!({ "action": "start", "file": file, "snapshot": "unused" });
        client.post("/admin/sql/migrations", &start).await.unwrap().ok().unwrap();
        let advance = json!({ "action": "advance", "version": "20" });
        while client.post("/admin/sql/migrations", &advance).await.unwrap().status == 200 {}
        client.query_rows(write).await.unwrap();
        let advice = if is_kept { "aerodb migration revert" } else { "rolled back" };
        project.run(&cluster, &["up"], 1, &[advice]).await;
        if is_kept {
            expect_unavailable(&client, "items").await;
            assert_eq!(anonymous.delete("/rest/v1/items?id=eq.1").await.unwrap().status, 503);
            check(&cluster, &["migration", "revert", "--yes"], 0, &["reverted 20"]).await;
        }
        // No policy allows deletes, so they affect no row.
        assert_eq!(anonymous.delete("/rest/v1/items?id=eq.1").await.unwrap().status, 204);
    }
    let amount = client.query_rows("select amount from items where id = 1").await.unwrap();
    assert_eq!(amount, json!([["new"]]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dropped_table_survives_an_atomic_file_and_returns_with_a_revert() {
    let cluster = Cluster::start(1, Options::unproxied()).await.unwrap();
    let (project, client) = (TestProject::create(&cluster, 1).await, cluster.client(1));
    let drafts = "
        create type stage as enum ('new', 'old');
        create sequence tickets;
        create table drafts (
          id bigint generated by default as identity primary key, number serial, stage stage);
        select nextval('tickets');
        insert into drafts (stage) values ('new'), ('old')";
    cluster.define_sql(drafts).await.unwrap();
    let failing = "drop table drafts;\ndrop type stage; drop sequence tickets;\ninsert into items (id) values (1);";
    project.write("20_merge.sql", failing);
    project.run(&cluster, &["up", "--dry-run"], 0, &["20 is atomic"]).await;
    project.run(&cluster, &["up"], 1, &["line 3", "23505", "rolled back"]).await;
    assert_eq!(client.query_rows("select count(*) from drafts").await.unwrap(), json!([[2]]));

    project.write("20_merge.sql", format!("{failing}\n-- aerodb:no-transaction"));
    project.run(&cluster, &["up"], 1, &["line 3", "aerodb migration revert"]).await;
    check(&cluster, &["migration", "revert", "--yes"], 0, &["reverted 20"]).await;
    project.write("20_merge.sql", "insert into drafts (stage) values ('new');");
    project.run(&cluster, &["up"], 0, &["applied 20"]).await;
    let rows = client.query_rows("select * from drafts order by id").await.unwrap();
    assert_eq!(rows, json!([[1, 1, "new"], [2, 2, "old"], [3, 3, "new"]]));
    assert_eq!(client.query_rows("select nextval('tickets')").await.unwrap(), json!([[2]]));
}

#[tokio::test(flavor = "multi_thread")]
async fn only_an_atomic_file_restarts_the_identity_of_a_table_with_rows() {
    let cluster = Cluster::start(1, Options::unproxied()).await.unwrap();
    let project = TestProject::create(&cluster, 0).await;
    let script = "
        create table slips (id text primary key, turn serial);
        insert into slips (id) values ('a'), ('b')";
    cluster.define_sql(script).await.unwrap();
    let reset = "truncate slips restart identity; insert into slips (id) values ('c');";
    project.write("20_reset.sql", format!("{reset}\n-- aerodb:no-transaction"));
    project.run(&cluster, &["up"], 1, &["needs an atomic migration"]).await;
    project.write("20_reset.sql", reset);
    project.run(&cluster, &["up"], 0, &["applied 20"]).await;
    let rows = cluster.client(1).query_rows("select * from slips").await.unwrap();
    assert_eq!(rows, json!([["c", 1]]));
}

#[tokio::test(flavor = "multi_thread")]
async fn integer_foreign_keys_change_on_a_table_with_rows() {
    let cluster = Cluster::start(1, Options::unproxied()).await.unwrap();
    let project = TestProject::create(&cluster, 2).await;
    let client = cluster.client(1);
    let script = "
        create table parts (id int primary key, item int, spare int references items);
        alter table parts enable row level security;
        create policy listed on parts using (spare = 2 and item in (select id from items));
        insert into parts values (1, 1, 2), (2, 2, 1)";
    cluster.define_sql(script).await.unwrap();
    project.write(
        "20_keys.sql",
        "alter table parts add foreign key (item) references items on delete cascade;
         alter table parts drop constraint parts_spare_fkey;",
    );
    project.run(&cluster, &["up"], 0, &["applied 20"]).await;

    assert_eq!(count_visible_rows(&client, "parts").await, 1);
    for (select, expected) in [
        ("item,spare", json!([{ "item": 1, "spare": 2 }])),
        ("items(id)", json!([{ "items": { "id": 1 } }])),
    ] {
        let path = format!("/rest/v1/parts?spare=eq.2&select={select}");
        assert_eq!(client.get(&path).await.unwrap().ok().unwrap().body, expected);
    }
    assert!(client.query_rows("insert into parts values (3, 9, 1)").await.is_err());
    client.query_rows("delete from items where id = 1").await.unwrap();
    assert_eq!(client.query_rows("select * from parts").await.unwrap(), json!([[2, 2, 1]]));
}
