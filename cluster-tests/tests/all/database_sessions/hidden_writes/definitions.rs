//! Tests DDL on a table whose uncommitted rows the same transaction has already spilled to the log.

use std::io::Cursor;
use std::pin::pin;

use anyhow::Result;
use futures::SinkExt;
use tokio_postgres::Client;

use super::{OK, SOON, SpillFixture, TOTALS, TOTALS_BEFORE, expect};

const CONSTRAINTS: &str = "
    alter table loaded add primary key (id);
    alter table loaded add unique (code);
    alter table loaded add foreign key (item) references items";
/// Rows that violate one of [`CONSTRAINTS`], with the SQLSTATE.
const VIOLATIONS: [(&str, &str); 4] =
    [("9,99,1", "23505"), ("null,99,1", "23502"), ("99,9,1", "23505"), ("99,99,99", "23503")];

/// Creates and fills a table in an open transaction, as `pg_restore` does.
async fn begin_load(fixture: &SpillFixture, first_row: &str) -> Result<Client> {
    let owner = fixture.connect().await?;
    expect(&owner, "begin; create table loaded (id int, code int, item int)", OK).await?;
    let earlier = fixture.count_batches().await?;
    let rows: Vec<String> = (2..=20).map(|id| format!("{id},{id},{id}\n")).collect();
    let copy = "copy loaded from stdin (format csv, null 'null')";
    let mut sink = pin!(owner.copy_in::<_, Cursor<String>>(copy).await?);
    sink.send(Cursor::new(format!("{first_row}\n{}", rows.concat()))).await?;
    assert_eq!(sink.finish().await?, 20);
    fixture.wait_for_batches_above(earlier).await?;
    Ok(owner)
}

#[tokio::test]
async fn new_constraints_cover_the_spilled_rows_of_a_new_table() -> Result<()> {
    let fixture = SpillFixture::start(3).await?;
    let reader = fixture.connect().await?;
    let totals = "select count(*), sum(id) from loaded";
    for (row, sqlstate) in VIOLATIONS {
        let owner = begin_load(&fixture, row).await?;
        expect(&owner, CONSTRAINTS, sqlstate).await?;
        expect(&owner, "rollback", OK).await?;
        expect(&reader, totals, "42P01").await?;
    }
    let owner = begin_load(&fixture, "1,1,1").await?;
    expect(&owner, CONSTRAINTS, OK).await?;
    expect(&reader, totals, "42P01").await?;
    expect(&owner, "commit", OK).await?;
    expect(&reader, totals, "20,210").await?;
    for column in ["id", "code", "item"] {
        expect(&reader, &format!("select * from loaded where {column} = 2"), "2,2,2").await?;
    }
    for (row, sqlstate) in VIOLATIONS {
        expect(&reader, &format!("insert into loaded values ({row})"), sqlstate).await?;
    }
    expect(&reader, "delete from items where id = 2", "23503").await?;
    fixture.cluster.wait_converged(SOON).await.map(drop)
}

#[tokio::test]
async fn column_changes_apply_to_rows_spilled_before_and_after_them() -> Result<()> {
    let fixture = SpillFixture::start(3).await?;
    let reader = fixture.connect().await?;
    let statements = [
        "update items set amount = 2 where id <= 27",
        "alter table items add column extra int default 7;
         update items set extra = extra + amount where id <= 18",
        "alter table items rename column amount to total;
         update items set total = total + extra where id <= 9",
    ];
    let groups = "select total, extra, count(*) from items group by 1, 2 order by 1, 2";
    let changed = "1,7,3 2,7,9 2,9,9 11,9,9";
    for (end, expected) in [("rollback", "42703"), ("commit", changed)] {
        let owner = fixture.begin_with(&statements).await?;
        expect(&owner, groups, changed).await?;
        expect(&reader, TOTALS, TOTALS_BEFORE).await?;
        expect(&owner, end, OK).await?;
        expect(&reader, groups, expected).await?;
    }
    expect(&reader, "select count(*) from items where total = 2", "18").await?;
    fixture.cluster.wait_converged(SOON).await.map(drop)
}

#[tokio::test]
async fn users_commit_in_batches_with_a_new_trigger_and_foreign_key() -> Result<()> {
    let fixture = SpillFixture::start(1).await?;
    let owner = fixture.connect().await?;
    let reader = fixture.connect().await?;
    let add_users = |first: u32, last: u32| {
        format!(
            "insert into auth.users (id, email) select gen_random_uuid(), 'u' || n || '@example.com'
             from generate_series({first}, {last}) n"
        )
    };
    let definitions = "create table profiles (id uuid primary key references auth.users);
        create function enroll() returns trigger language plpgsql security definer as $$
          begin insert into profiles values (new.id); return new; end $$;
        create trigger enroll after insert on auth.users for each row execute function enroll()";
    expect(&owner, "begin", OK).await?;
    expect(&owner, &add_users(1, 20), OK).await?;
    expect(&owner, definitions, OK).await?;
    expect(&owner, &add_users(21, 40), OK).await?;
    expect(&reader, "select count(*) from auth.users", "0").await?;
    fixture.spill(&owner, "commit").await?;
    let counts = "select count(*), count(p.id) from auth.users u left join profiles p using (id)";
    expect(&reader, counts, "40,20").await?;
    expect(&reader, &add_users(1, 1), "23505").await
}
