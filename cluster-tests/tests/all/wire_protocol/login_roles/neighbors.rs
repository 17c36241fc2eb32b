//! What one login role can learn from, or impose on, another that shares its cluster.

use anyhow::Result;

use super::{SharedCluster, assert_denied, read_sqlstate, read_text, start_applications};
use crate::backups::aerodb;

/// `wiki` can read and update only the first 2,500 of these orders.
const SHARED_ORDERS: &str = "
    insert into orders (card) select 'sample' from generate_series(2, 2500);
    insert into orders (card) select 'secret' from generate_series(1, 2500);
    alter table orders enable row level security;
    create policy samples on orders using (card <> 'secret');
    grant usage on schema shop to wiki;
    grant usage on sequence orders_id_seq to wiki;
    grant select, insert, update on orders to wiki";

#[tokio::test]
async fn code_of_a_login_role_reads_under_its_own_policies() -> Result<()> {
    let SharedCluster { cluster: _cluster, wiki, shop, .. } = start_applications(1).await?;
    shop.batch_execute(SHARED_ORDERS).await?;
    wiki.batch_execute(
        "create function count_orders() returns text language sql
           as $$ select count(*) || ' ' || max(card) from shop.orders $$;
         create function steal(wanted int) returns text language sql as $$
           insert into shop.orders (id, card) values (wanted, 'new')
           on conflict (id) do update set card = orders.card returning card $$;
         create function annotate() returns trigger language plpgsql as $$
           begin new.title := (select card from shop.orders where id = new.id); return new; end $$;
         create table inbox (id int, title text, total text default count_orders());
         create trigger annotate before insert on inbox for each row execute function annotate();
         grant usage on schema wiki to shop;
         grant insert on inbox to shop",
    )
    .await?;

    shop.batch_execute("insert into wiki.inbox (id) values (1), (5000)").await?;
    let stored = "select string_agg(concat(title, '/', total), ',' order by id) from inbox";
    assert_eq!(read_text(&wiki, stored).await?, "4242/2500 sample,/2500 sample");
    assert_eq!(read_text(&shop, "select wiki.count_orders()").await?, "2500 sample");
    assert_eq!(read_text(&shop, "select wiki.steal(1)").await?, "4242");
    assert_denied(&shop, "select wiki.steal(5000)").await;
    assert_eq!(read_text(&shop, "select count(*)::text from orders").await?, "5000");
    Ok(())
}

#[tokio::test]
async fn code_of_a_login_role_writes_under_its_own_policies() -> Result<()> {
    let SharedCluster { cluster: _cluster, wiki, shop, .. } = start_applications(1).await?;
    shop.batch_execute(SHARED_ORDERS).await?;
    wiki.batch_execute(
        "create function place_order() returns trigger language plpgsql as $$
           begin insert into shop.orders (card) values (new.card); return new; end $$;
         create table inbox (card text);
         create trigger place_order after insert on inbox
           for each row execute function place_order();
         create function relabel(label text) returns void language sql
           as $$ update shop.orders set card = label where id = 1 $$;
         grant usage on schema wiki to shop;
         grant insert on inbox to shop",
    )
    .await?;

    shop.batch_execute("insert into wiki.inbox values ('new'); select wiki.relabel('new')").await?;
    let count = "select count(*)::text from orders where card = 'new'";
    assert_eq!(read_text(&shop, count).await?, "2");
    assert_denied(
        &shop,
        "insert into wiki.inbox values ('secret')
         select wiki.relabel('secret')",
    )
    .await;
    Ok(())
}

#[tokio::test]
async fn the_views_of_a_reader_follow_the_changes_of_an_owner() -> Result<()> {
    let SharedCluster { cluster: _cluster, wiki, shop, .. } = start_applications(1).await?;
    let grants = "grant usage on schema shop to wiki; grant select on orders to wiki";
    shop.batch_execute(grants).await?;
    wiki.batch_execute(
        "create view cards as select card from shop.orders;
         create view first_card as select min(card) as card from cards;
         create materialized view saved_cards as select card from shop.orders;
         grant usage on schema wiki to shop",
    )
    .await?;
    assert_denied(
        &shop,
        "drop view wiki.cards cascade
         alter view wiki.cards rename to taken
         create or replace view wiki.cards as select 'forged' as card",
    )
    .await;

    shop.batch_execute("alter table orders rename card to number").await?;
    shop.batch_execute("alter table orders rename to sales").await?;
    assert_eq!(read_text(&wiki, "select card from first_card").await?, "4242");
    assert_eq!(read_sqlstate(shop.batch_execute("drop table sales").await), "2BP01");
    shop.batch_execute("drop table sales cascade").await?;
    let left = "select string_agg(relname, ',') from pg_class where relname like '%card%'";
    assert_eq!(wiki.query_one(left, &[]).await?.get::<_, Option<String>>(0), None);
    Ok(())
}

#[tokio::test]
async fn a_login_role_cannot_take_the_http_name_of_a_public_table() -> Result<()> {
    let SharedCluster { cluster: _cluster, postgres, wiki, .. } = start_applications(1).await?;
    let create = "create table trap (id int) with (aerodb.collection = 'invoices')";
    assert_denied(&wiki, create).await;
    // `wiki.pages` has had this name first.
    for statement in [
        "create table public.wiki_pages (id int)",
        "create table public.other (id int); alter table public.other rename to wiki_pages",
    ] {
        assert_eq!(read_sqlstate(postgres.batch_execute(statement).await), "42P07");
    }
    postgres.batch_execute("grant create on schema public to wiki").await?;
    wiki.batch_execute(create).await?;
    Ok(())
}

#[tokio::test]
async fn a_dump_keeps_the_rights_of_a_login_role() -> Result<()> {
    let SharedCluster { cluster, wiki, .. } = start_applications(1).await?;
    wiki.batch_execute(
        "create domain rank as int;
         revoke usage on domain rank from public;
         create function is_short(text) returns boolean language sql immutable
           as 'select length($1) < 9';
         alter table pages add check (is_short(title));
         insert into pages (title) values ('Home');
         create materialized view titles as select title from pages",
    )
    .await?;
    let privileges = "select typacl::text from pg_type where typname = 'rank'";
    assert_eq!(read_text(&wiki, privileges).await?, "{wiki=U/wiki}");

    let dump = aerodb(&cluster, &["db", "dump"]).output().await?.stdout;
    let dump = String::from_utf8(dump)?;
    let mut rest = dump.as_str();
    for expected in [
        "alter table wiki.pages owner to wiki",
        "wiki.is_short(text) owner to wiki",
        "wiki.is_short(text) security definer",
        "Home",
        "wiki.titles owner to wiki",
        "wiki.is_short(text) security invoker",
        "refresh materialized view wiki.titles",
    ] {
        let Some((_, after)) = rest.split_once(expected) else { panic!("{expected}: {dump}") };
        rest = after;
    }
    Ok(())
}
