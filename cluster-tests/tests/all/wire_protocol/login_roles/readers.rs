//! What the members of `pg_read_all_data` can read, and what stays closed to them.

use anyhow::Result;

use super::{SharedCluster, assert_denied, read_text, start_applications};

#[tokio::test]
async fn a_member_of_pg_read_all_data_reads_the_data_of_the_app() -> Result<()> {
    let SharedCluster { cluster: _cluster, postgres, wiki, shop } = start_applications(1).await?;
    assert_denied(&wiki, "grant pg_read_all_data to wiki\nselect * from shop.orders").await;
    postgres.batch_execute("grant pg_read_all_data to wiki").await?;
    for statement in [
        "create table public.prices (id int primary key, is_listed boolean)",
        "insert into public.prices values (1, true), (2, false)",
        "create view public.all_prices as select id from public.prices",
        "alter table public.prices enable row level security",
        "create policy listed on public.prices using (is_listed)",
        "create view public.emails as select email from auth.users",
        "create view public.contacts as select email from public.emails",
        "create materialized view public.members as select email from auth.users",
        "create view public.member_list as select email from public.members",
    ] {
        postgres.batch_execute(statement).await?;
    }
    assert_eq!(read_text(&wiki, "select card from shop.orders").await?, "4242");
    assert_eq!(read_text(&wiki, "select last_value::text from shop.invoices").await?, "1");
    assert_eq!(read_text(&wiki, "select count(*)::text from public.prices").await?, "1");
    assert_eq!(read_text(&wiki, "select count(*)::text from public.all_prices").await?, "2");
    assert_denied(
        &wiki,
        "delete from shop.orders
         select nextval('shop.invoices')
         select * from auth.users
         select * from public.emails
         select * from public.contacts
         select * from public.members
         select * from public.member_list",
    )
    .await;
    assert_denied(&shop, "select * from wiki.pages").await;

    postgres.batch_execute("revoke pg_read_all_data from wiki").await?;
    assert_denied(&wiki, "select * from shop.orders\nselect * from public.all_prices").await;
    Ok(())
}
