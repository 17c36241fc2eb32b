//! Tests row-level security in transactions that spill their rows to the log.

use anyhow::Result;
use cluster_tests::DatabaseLogin;

use super::{OK, SpillFixture, expect};

const INSUFFICIENT_PRIVILEGE: &str = "42501";

#[tokio::test]
async fn policies_see_the_spilled_rows_of_earlier_statements_only() -> Result<()> {
    let fixture = SpillFixture::start(1).await?;
    let schema = "create table nodes (id int primary key, parent int);
        create function has_node(wanted int) returns bool language sql stable security definer
          as $$ select exists (select 1 from nodes where id = wanted) $$;
        alter table nodes enable row level security;
        create policy attached on nodes using (true)
          with check (parent is null or has_node(parent));
        grant all on nodes to anon;
        grant execute on function has_node(int) to anon";
    fixture.connect().await?.batch_execute(schema).await?;
    let roots = "set local role anon; insert into nodes select generate_series(1, 30)";
    let children = "insert into nodes select n, n - 30 from generate_series(31, 60) n";
    let client = fixture.begin_with(&[roots, children]).await?;
    for refused in [
        "insert into nodes select n, n - 30 from generate_series(61, 91) n",
        "do $$ begin insert into nodes values (61, 1); delete from nodes;
           insert into nodes values (62, 1); end $$",
    ] {
        expect(&client, "savepoint s", OK).await?;
        expect(&client, refused, INSUFFICIENT_PRIVILEGE).await?;
        expect(&client, "rollback to s", OK).await?;
    }
    expect(&client, "commit; select count(*) from nodes", "60").await
}

#[tokio::test]
async fn a_policy_refuses_the_last_row_of_a_login_role_after_a_spill() -> Result<()> {
    let fixture = SpillFixture::start(1).await?;
    let postgres = fixture.connect().await?;
    let role = "create user shop password 'first-secret'; create schema authorization shop";
    postgres.batch_execute(role).await?;
    let login = DatabaseLogin {
        user: "shop".to_owned(),
        password: "first-secret".to_owned(),
        key_id: String::new(),
    };
    let shop = login.connect(fixture.cluster.node(1)).await?;
    let schema = "create table shop.orders (id int primary key, amount int);
        alter table shop.orders enable row level security;
        alter table shop.orders force row level security;
        create policy small on shop.orders using (true) with check (amount < 60)";
    shop.batch_execute(schema).await?;
    let load = "begin; insert into shop.orders select n, n from generate_series(1, 30) n";
    fixture.spill(&shop, load).await?;
    for refused in [
        "insert into shop.orders select n, n from generate_series(31, 60) n",
        "update shop.orders set amount = amount + 30",
    ] {
        expect(&shop, "savepoint s", OK).await?;
        expect(&shop, refused, INSUFFICIENT_PRIVILEGE).await?;
        expect(&shop, "rollback to s", OK).await?;
    }
    let totals = "select count(*), sum(amount) from shop.orders";
    expect(&postgres, totals, "0,").await?;
    expect(&shop, "commit", OK).await?;
    expect(&postgres, totals, "30,465").await
}
