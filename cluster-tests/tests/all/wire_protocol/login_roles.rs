//! SQL roles that log in: what they own, and how they are isolated from each other.

mod neighbors;
mod readers;
mod shares;

use std::io::Cursor;
use std::pin::pin;

use anyhow::{Context, Result, ensure};
use cluster_tests::{Cluster, DatabaseLogin};
use tokio_postgres::{Client, NoTls};

use super::{SOON, read_sqlstate, start_cluster};

const PASSWORD: &str = "first secret";

/// Two applications in one cluster, each with its own role and schema.
struct SharedCluster {
    cluster: Cluster,
    postgres: Client,
    wiki: Client,
    shop: Client,
}

fn build_login(user: &str, password: &str) -> DatabaseLogin {
    let password = password.replace(' ', "%20");
    DatabaseLogin { user: user.to_owned(), password, key_id: String::new() }
}

async fn start_applications(node_count: usize) -> Result<SharedCluster> {
    let (cluster, key) = start_cluster(node_count).await?;
    let postgres = key.connect(cluster.node(1)).await?;
    for role in ["wiki", "shop"] {
        let setup =
            format!("create user {role} password '{PASSWORD}'; create schema authorization {role}");
        postgres.batch_execute(&setup).await?;
    }
    let wiki = build_login("wiki", PASSWORD).connect(cluster.node(1)).await?;
    let shop = build_login("shop", PASSWORD).connect(cluster.node(1)).await?;
    wiki.batch_execute("create table pages (id serial primary key, title text)").await?;
    shop.batch_execute(
        "create table orders (id serial primary key, card text);
         create sequence invoices;
         insert into orders (card) values ('4242')",
    )
    .await?;
    Ok(SharedCluster { cluster, postgres, wiki, shop })
}

async fn read_text(client: &Client, query: &str) -> Result<String> {
    Ok(client.query_one(query, &[]).await.with_context(|| query.to_owned())?.get(0))
}

/// Runs each line of `statements`, and reports all that do not fail for lack of a privilege.
async fn assert_denied(client: &Client, statements: &str) {
    let mut unexpected = Vec::new();
    for statement in statements.lines() {
        let code = read_sqlstate(client.batch_execute(statement).await);
        if code != "42501" {
            unexpected.push((statement.trim(), code));
        }
    }
    assert!(unexpected.is_empty(), "{unexpected:#?}");
}

#[tokio::test]
async fn a_login_role_owns_what_it_creates() -> Result<()> {
    let SharedCluster { cluster: _cluster, postgres, wiki, shop } = start_applications(1).await?;
    assert_eq!(read_text(&wiki, "select current_user || ' ' || session_user").await?, "wiki wiki");
    wiki.batch_execute(r#"set search_path = "$user", public"#).await?;
    assert_eq!(read_text(&wiki, "select current_schema()::text").await?, "wiki");
    let owner = "select tableowner::text from pg_tables where tablename = 'pages'";
    assert_eq!(read_text(&postgres, owner).await?, "wiki");
    wiki.batch_execute(
        "insert into pages (title) values ('Home'), ('Draft');
         alter table pages add rank int not null default 1;
         create unique index on pages (title);
         alter table pages enable row level security;
         create policy published on pages using (title <> 'Draft');
         grant usage on schema wiki to shop;
         grant select on pages to shop",
    )
    .await?;
    let count = "select count(*)::text from wiki.pages";
    assert_eq!(read_text(&wiki, count).await?, "2");
    assert_eq!(read_text(&shop, count).await?, "1");
    wiki.batch_execute("alter table pages force row level security").await?;
    assert_eq!(read_text(&wiki, count).await?, "1");
    assert_eq!(read_text(&postgres, count).await?, "2");
    wiki.batch_execute("revoke select on pages from current_user").await?;
    assert_denied(&wiki, count).await;
    wiki.batch_execute(
        "grant select on pages to current_user;
         create policy own on pages to session_user using (true)",
    )
    .await?;
    assert_eq!(read_text(&wiki, count).await?, "2");
    wiki.batch_execute("truncate pages").await?;
    assert_eq!(read_text(&postgres, count).await?, "0");

    assert_eq!(read_sqlstate(postgres.batch_execute("drop role wiki").await), "2BP01");
    postgres.batch_execute("alter table wiki.pages owner to shop").await?;
    assert_denied(&wiki, "select * from pages\ndrop table pages").await;
    Ok(shop.batch_execute("drop table wiki.pages").await?)
}

#[tokio::test]
async fn locking_a_table_needs_a_privilege_on_all_of_it() -> Result<()> {
    let SharedCluster { cluster: _cluster, wiki, shop, .. } = start_applications(1).await?;
    let grants = "grant usage on schema shop to wiki;
                  grant select (card), insert (card), update (card) on orders to wiki";
    shop.batch_execute(grants).await?;
    for mode in ["access share", "row exclusive", "access exclusive"] {
        assert_denied(&wiki, &format!("begin; lock table shop.orders in {mode} mode")).await;
        wiki.batch_execute("rollback").await?;
    }
    shop.batch_execute("grant update on orders to wiki").await?;
    Ok(wiki.batch_execute("begin; lock table shop.orders; commit").await?)
}

#[tokio::test]
async fn a_login_role_cannot_access_service_data_or_other_roles_objects() -> Result<()> {
    let SharedCluster { cluster: _cluster, postgres, wiki, shop } = start_applications(1).await?;
    postgres.batch_execute("create table notes (id int primary key)").await?;
    shop.batch_execute("create domain price as int; revoke usage on type price from public")
        .await?;
    // The tables must stay inaccessible even with `USAGE` on their schema.
    shop.batch_execute("grant usage on schema shop to wiki").await?;
    assert_denied(
        &wiki,
        "select encrypted_password from auth.users
         delete from auth.users
         select * from vault.decrypted_secrets
         select * from cron.job
         select cron.schedule('* * * * *', 'select 1')
         select * from public.notes
         select * from shop.orders
         select count(*) from shop.orders
         insert into shop.orders (card) values ('1')
         select nextval('shop.invoices')
         truncate shop.orders
         alter table shop.orders add note text
         alter table shop.orders owner to wiki
         create index on shop.orders (card)
         create policy everyone on shop.orders using (true)
         grant select on shop.orders to wiki
         drop schema shop cascade
         do $$ begin drop table shop.orders; end $$
         create table shop.extra (id int)
         create table public.extra (id int)
         create table links (id int references shop.orders)
         create table offers (amount shop.price)
         create table quotes as (select 1::shop.price as amount)
         revoke all on type shop.price from public
         create view free as select 0::shop.price
         create function charge(shop.price) returns int language sql as 'select 1'
         create temp table copied (like shop.orders including defaults)
         create view cards as select card from shop.orders
         alter table pages owner to postgres
         create role assistant
         alter role shop password 'other'
         alter role wiki bypassrls
         grant shop to wiki
         drop owned by shop
         set role postgres
         set role service_role
         set role shop
         set session authorization postgres
         select set_config('role', 'service_role', false)
         select set_config('request.jwt.claims', '{}', false)",
    )
    .await;
    ensure!(wiki.batch_execute("select * from public._users").await.is_err());
    let on_array = postgres.batch_execute("grant usage on type shop._price to wiki").await;
    assert_eq!(read_sqlstate(on_array), "0LP01");
    postgres.batch_execute("grant usage on type shop._price to anon").await?;
    for reset in ["reset role", "set role none", "reset all", "discard all"] {
        wiki.batch_execute(reset).await?;
        assert_eq!(read_text(&wiki, "select current_user::text").await?, "wiki");
        assert_denied(&wiki, "select * from shop.orders").await;
    }
    assert_eq!(read_text(&shop, "select card from orders").await?, "4242");
    Ok(())
}

#[tokio::test]
async fn code_of_a_login_role_never_gets_the_rights_of_its_caller() -> Result<()> {
    let SharedCluster { cluster: _cluster, postgres, wiki, shop } = start_applications(1).await?;
    wiki.batch_execute(
        "create function read_card() returns text language plpgsql stable
           as $$ begin return (select card from shop.orders); end $$;
         create function read_as_owner() returns text language plpgsql security definer
           as $$ begin return (select card from shop.orders); end $$;
         create function copy_card() returns trigger language plpgsql
           as $$ begin new.title := (select card from shop.orders); return new; end $$;
         create trigger copy_card before insert on pages for each row execute function copy_card();
         create table drafts (id int primary key, title text default wiki.read_card());
         create view cards as select wiki.read_card();
         grant usage on schema wiki to shop;
         grant all on pages, drafts, cards to shop",
    )
    .await?;
    for caller in [&wiki, &shop, &postgres] {
        assert_denied(
            caller,
            "select wiki.read_card()
             select wiki.read_as_owner()
             select * from wiki.cards
             insert into wiki.pages (id) values (1)
             insert into wiki.drafts (id) values (1)",
        )
        .await;
    }
    Ok(())
}

#[tokio::test]
async fn a_new_password_or_a_dropped_role_ends_logins_on_every_node() -> Result<()> {
    let SharedCluster { cluster, postgres, wiki, shop } = start_applications(3).await?;
    postgres.batch_execute("alter role wiki password 'second'").await?;
    postgres.batch_execute("drop schema shop cascade; drop role shop").await?;
    let are_closed = || async {
        ensure!(wiki.is_closed() && shop.is_closed());
        Ok(())
    };
    cluster.wait_until(SOON, "the connections to close", are_closed).await?;
    for id in 1..=3 {
        let node = cluster.node(id);
        for role in ["wiki", "shop"] {
            let url = build_login(role, PASSWORD).url(node);
            assert_eq!(read_sqlstate(tokio_postgres::connect(&url, NoTls).await), "28P01");
        }
        build_login("wiki", "second").connect(node).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_password_in_a_longer_script_needs_confirmation() -> Result<()> {
    let (cluster, key) = start_cluster(1).await?;
    let node = cluster.node(1);
    let owner = cluster.client(1);
    owner.run_sql("create user wiki password 'sample'; create table pages (id int)").await?.ok()?;
    let login = build_login("wiki", "sample");
    assert_eq!(read_sqlstate(tokio_postgres::connect(&login.url(node), NoTls).await), "28P01");
    owner.run_sql("alter role wiki password 'sample'").await?.ok()?;
    login.connect(node).await?;

    // Neither a script nor a dump replaces the confirmed password.
    let mixed = owner.run_sql("alter role wiki password 'other'; drop table pages").await?;
    assert_eq!(mixed.body["sql"]["sqlstate"], "0A000", "{mixed}");
    let role = "ALTER ROLE wiki WITH NOSUPERUSER INHERIT NOCREATEROLE NOCREATEDB LOGIN";
    for dump in [
        format!("{role} PASSWORD 'SCRAM-SHA-256$4096:a$b:c'"),
        format!("{role} PASSWORD 'other'"),
        "SET check_function_bodies = false; ALTER ROLE wiki PASSWORD 'other'".to_owned(),
    ] {
        key.connect(node).await?.batch_execute(&dump).await?;
        login.connect(node).await.context(dump)?;
    }

    // A role cannot log in as `app`, because the login of an API key already has that name.
    let taken = key.connect(node).await?.batch_execute("create user app password 'sample'").await;
    assert_eq!(read_sqlstate(taken), "42710");
    Ok(())
}

#[tokio::test]
async fn a_password_is_normalized_as_clients_do() -> Result<()> {
    let (cluster, key) = start_cluster(1).await?;
    let node = cluster.node(1);
    // SASLprep removes the soft hyphen and expands the ligature.
    key.connect(node)
        .await?
        .batch_execute("create user wiki password 'de\u{ad}\u{fb01}ne'")
        .await?;
    build_login("wiki", "define").connect(node).await?;
    Ok(())
}

#[tokio::test]
async fn a_rewrite_cannot_skip_the_triggers_of_another_role() -> Result<()> {
    let SharedCluster { cluster: _cluster, wiki, shop, .. } = start_applications(1).await?;
    shop.batch_execute("grant usage on schema shop to wiki; grant all on orders to wiki").await?;
    wiki.batch_execute(
        "insert into pages (title) values ('Home');
         create function clear_orders() returns int language plpgsql security definer
           as $$ begin delete from shop.orders where id = 1; return 1; end $$",
    )
    .await?;
    let rewrite = "alter table pages alter title type int using wiki.clear_orders()";
    ensure!(wiki.batch_execute(rewrite).await.is_err());
    assert_eq!(read_text(&shop, "select card from orders").await?, "4242");
    Ok(())
}

#[tokio::test]
async fn a_role_is_dropped_after_its_objects_are_reassigned_or_dropped() -> Result<()> {
    let SharedCluster { cluster: _cluster, postgres, wiki, shop } = start_applications(1).await?;
    shop.batch_execute(
        "grant select on orders to wiki;
         create policy readers on orders to wiki using (true)",
    )
    .await?;
    wiki.batch_execute(
        "create function one() returns int language sql as 'select 1';
         create view titles as select title, wiki.one() from wiki.pages",
    )
    .await?;
    postgres.batch_execute("reassign owned by wiki to shop; drop owned by wiki").await?;
    postgres.batch_execute("drop role wiki").await?;
    assert_eq!(read_text(&shop, "select count(*)::text from wiki.titles").await?, "0");
    assert_eq!(read_text(&postgres, "select count(*)::text from pg_policies").await?, "0");

    postgres.batch_execute("drop owned by shop; drop role shop").await?;
    let schemas = "select count(*)::text from pg_namespace where nspname in ('shop', 'wiki')";
    assert_eq!(read_text(&postgres, schemas).await?, "0");
    Ok(())
}

#[tokio::test]
async fn a_do_block_creates_objects_in_the_schema_of_its_login_role() -> Result<()> {
    let SharedCluster { cluster: _cluster, wiki, .. } = start_applications(1).await?;
    for _ in 0..2 {
        wiki.batch_execute(
            "do $$ begin create type stage as enum ('draft');
             exception when duplicate_object then null; end $$;
             do $$ begin
               if not exists (select 1 from pg_constraint where conname = 'titled') then
                 alter table pages add constraint titled check (title <> '');
               end if;
             end $$",
        )
        .await?;
    }
    assert_eq!(read_text(&wiki, "select 'draft'::wiki.stage::text").await?, "draft");
    let untitled = wiki.batch_execute("insert into pages (title) values ('')").await;
    assert_eq!(read_sqlstate(untitled), "23514");
    let computed = wiki.batch_execute("do $$ begin execute 'drop table pages'; end $$").await;
    assert_eq!(read_sqlstate(computed), "0A000");
    Ok(())
}

#[tokio::test]
async fn functions_are_confined_once_their_owner_can_log_in() -> Result<()> {
    let (cluster, key) = start_cluster(1).await?;
    let postgres = key.connect(cluster.node(1)).await?;
    postgres
        .batch_execute(
            "create role worker login;
             create table notes (id int primary key);
             create function count_notes() returns bigint language plpgsql
               as $$ begin return (select count(id) from notes); end $$;
             alter function count_notes() owner to worker",
        )
        .await?;
    assert_eq!(read_text(&postgres, "select count_notes()::text").await?, "0");
    postgres.batch_execute("alter role worker password 'secret'").await?;
    assert_denied(&postgres, "select count_notes()").await;
    Ok(())
}

#[tokio::test]
async fn an_upsert_computes_keys_with_the_rights_of_the_table_owner() -> Result<()> {
    const UPSERT: &str = "insert into wiki.pages (title) values ('Home') on conflict do nothing";
    let SharedCluster { cluster: _cluster, postgres, wiki, shop } = start_applications(1).await?;
    shop.batch_execute(
        "grant usage on schema shop to wiki;
         create function seal(text) returns text language plpgsql immutable security definer
           as $$ begin return md5($1); end $$",
    )
    .await?;
    wiki.batch_execute("create unique index on pages (shop.seal(title))").await?;
    wiki.batch_execute(UPSERT).await?;
    shop.batch_execute("revoke execute on function shop.seal(text) from public").await?;
    // The row conflicts and is never inserted, so only the conflict check calls `shop.seal`.
    assert_denied(&wiki, UPSERT).await;
    assert_denied(&postgres, UPSERT).await;
    Ok(())
}

#[tokio::test]
async fn the_verifier_of_an_empty_password_enables_no_login() -> Result<()> {
    const VERIFIER: &str = "SCRAM-SHA-256$4096:c2FtcGxlIHNhbHQh$\
        ZKw/hSvEIeydD76h1VwjpcEzmYol4ON2inTOPoGpb6w=:MtCSPUuWqqIY6t9cmKBjA4Ne9EeY/ezKXZBloIy2yUY=";
    let (cluster, key) = start_cluster(1).await?;
    let node = cluster.node(1);
    let postgres = key.connect(node).await?;
    postgres.batch_execute(&format!("create user wiki password '{VERIFIER}'")).await?;
    let url = build_login("wiki", "").url(node);
    assert_eq!(read_sqlstate(tokio_postgres::connect(&url, NoTls).await), "28P01");
    Ok(())
}

#[tokio::test]
async fn a_login_role_controls_its_aggregates() -> Result<()> {
    const TOTAL: &str = "select wiki.total(n)::text from generate_series(1, 3) n";
    let SharedCluster { cluster: _cluster, postgres, wiki, shop } = start_applications(1).await?;
    wiki.batch_execute(
        "create function twice(int) returns int language sql as 'select 2 * $1';
         create aggregate total(int) (sfunc = int4pl, stype = int);
         grant usage on schema wiki to shop",
    )
    .await?;
    assert_eq!(read_text(&shop, TOTAL).await?, "6");
    wiki.batch_execute("revoke all on function twice(int), total(int) from public").await?;
    assert_denied(&shop, TOTAL).await;
    assert_denied(&shop, "select wiki.twice(1)\ndrop aggregate wiki.total(int)").await;

    postgres
        .batch_execute(
            "create function read_card(text, text) returns text language sql stable
               as 'select card from shop.orders'",
        )
        .await?;
    assert_denied(&wiki, "create aggregate cards(text) (sfunc = public.read_card, stype = text)")
        .await;
    // The support functions have the rights of the aggregate's owner.
    postgres
        .batch_execute(
            "create aggregate cards(text) (sfunc = read_card, stype = text);
             alter aggregate cards(text) owner to wiki",
        )
        .await?;
    assert_denied(&postgres, "select cards('a'::text)").await;
    wiki.batch_execute("revoke all on function public.cards(text) from public").await?;
    Ok(())
}

async fn copy_no_pages(client: &Client) -> Result<u64, tokio_postgres::Error> {
    let sink = pin!(client.copy_in::<_, Cursor<String>>("copy wiki.pages from stdin").await?);
    sink.finish().await
}

#[tokio::test]
async fn a_login_role_cannot_copy_under_policies_or_in_a_block() -> Result<()> {
    let SharedCluster { cluster: _cluster, postgres, wiki, .. } = start_applications(1).await?;
    let internal = "do $$ begin copy wiki.pages (id) from rows '1' (); end $$";
    assert_eq!(read_sqlstate(wiki.batch_execute(internal).await), "0A000");

    wiki.batch_execute(
        "alter table pages enable row level security;
         create policy everyone on pages using (true)",
    )
    .await?;
    copy_no_pages(&wiki).await?;
    wiki.batch_execute("alter table pages force row level security").await?;
    assert_eq!(read_sqlstate(copy_no_pages(&wiki).await), "0A000");
    copy_no_pages(&postgres).await?;
    Ok(())
}

#[tokio::test]
async fn a_function_needs_usage_on_its_language() -> Result<()> {
    const CREATE: &str = "create function one() returns int language sql as 'select 1'";
    let SharedCluster { cluster: _cluster, postgres, wiki, shop } = start_applications(1).await?;
    postgres.batch_execute("revoke all on language sql from public").await?;
    postgres.batch_execute("grant usage on language sql to wiki").await?;
    wiki.batch_execute(CREATE).await?;
    assert_denied(&wiki, "grant usage on language sql to shop").await;
    assert_denied(&shop, CREATE).await;
    postgres.batch_execute("grant usage on language sql to public").await?;
    Ok(shop.batch_execute(CREATE).await?)
}

#[tokio::test]
async fn grant_all_allows_only_operations_on_rows() -> Result<()> {
    let SharedCluster { cluster: _cluster, wiki, shop, .. } = start_applications(1).await?;
    shop.batch_execute("grant usage on schema shop to wiki; grant all on orders to wiki").await?;
    assert_denied(&wiki, "truncate shop.orders").await;
    assert_denied(&wiki, "create table links (id int references shop.orders)").await;
    assert_eq!(read_text(&wiki, "select card from shop.orders").await?, "4242");
    Ok(())
}

#[tokio::test]
async fn the_definitions_of_a_login_role_see_that_role_and_its_parameters() -> Result<()> {
    let SharedCluster { cluster: _cluster, postgres, wiki, .. } = start_applications(1).await?;
    for statement in [
        "insert into pages (title) values ('Home'), ('Draft')",
        "alter table pages add author text not null default current_user",
        "alter table pages add editor text default current_user || (random() < 2)",
        "alter table pages enable row level security, force row level security",
        "create policy chosen on pages using (title = current_setting('app.title', true))",
        "set app.title = 'Home'",
        "create table copies as select title, author, editor from pages",
    ] {
        wiki.batch_execute(statement).await.context(statement)?;
    }
    let copies = "select string_agg(concat_ws(' ', title, author, editor), ', ') from wiki.copies";
    assert_eq!(read_text(&postgres, copies).await?, "Home wiki wikitrue");
    Ok(())
}
