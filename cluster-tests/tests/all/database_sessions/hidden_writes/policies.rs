//! Row-level security for rows that spill.

use anyhow::Result;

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
