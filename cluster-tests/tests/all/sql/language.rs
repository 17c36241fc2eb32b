//! Statement triggers, dynamic SQL and the rights of writes, observed through `/rest/v1`.

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, Options, TestClient};
use serde_json::json;

use super::{TestAccount, assert_checks_pass, expect_result, expect_rows, expect_sqlstate};

const SCHEMA: &str = "
    create table lists (id int primary key);
    create table cards (id int primary key, list int references lists on delete cascade,
                        title text, is_hidden boolean not null default false);
    create unique index on cards (lower(title)) where not is_hidden;
    create table journal (line text primary key);
    alter table lists enable row level security;
    alter table cards enable row level security;
    alter table journal enable row level security;
    create policy everyone on lists using (true);
    create policy shown on cards for select using (not is_hidden);
    create policy adding on cards for insert with check (true);
    create policy editing on cards for update using (true);
    insert into lists values (1), (2);

    create function count_added() returns trigger language plpgsql security definer as $$
    begin insert into journal select 'added ' || count(*) from added; return null; end $$;
    create trigger count_added after insert on cards referencing new table as added
    for each statement execute function count_added();
    create function note_removal() returns trigger language plpgsql as $$
    begin insert into journal values ('removed ' || old.title); return old; end $$;
    create trigger note_removal before delete on cards
    for each row execute function note_removal();

    create function read_card(field text, wanted int) returns text language plpgsql stable as $$
    declare result text; begin
      execute format('select %I from cards where id = $1', field) into result using wanted;
      return result;
    end $$;
    create function save_card(name text) returns int language sql as $$
      insert into cards values (9, 1, name)
      on conflict (lower(title)) where not is_hidden do update set title = name returning id $$;
    create function hide_card(wanted int) returns void language sql
    as 'update cards set is_hidden = true where id = wanted';
    create function count_cards() returns table (total int) language plpgsql
    as $$ begin return query select count(*) from cards; end $$;";

#[tokio::test(flavor = "multi_thread")]
async fn statements_and_their_triggers_behave_as_in_postgresql() {
    let cluster = Cluster::start(1, Options::unproxied()).await.unwrap();
    cluster.define_sql(SCHEMA).await.unwrap();
    let service = cluster.client(1);
    let user = TestAccount::sign_up(&service, "ada").await.unwrap().client;
    assert_checks_pass(&[
        ("one request is one statement", check_statement_trigger(&service, &user).await),
        ("functions have the caller's rights", check_functions(&user).await),
        ("cascades have the owner's rights", check_cascade(&service, &user).await),
    ]);
}

async fn check_statement_trigger(service: &TestClient, user: &TestClient) -> Result<()> {
    let cards = json!([
        { "id": 1, "list": 1, "title": "Paint", "is_hidden": false },
        { "id": 2, "list": 2, "title": "Sand", "is_hidden": true },
    ]);
    let response = user.post("/rest/v1/cards", &cards).await?;
    ensure!(response.status.is_success(), "{response}");
    // The duplicate is reported, and not the missing list.
    let invalid = json!({ "id": 3, "list": 7, "title": "paint" });
    expect_sqlstate(&user.post("/rest/v1/cards", &invalid).await?, "23505")?;
    expect_rows(service, "select line from journal", json!([["added 2"]])).await
}

async fn check_functions(user: &TestClient) -> Result<()> {
    let title = |id: u32| json!({ "field": "title", "wanted": id });
    expect_result(user, "save_card", json!({ "name": "PAINT" }), json!(1)).await?;
    expect_result(user, "read_card", title(1), json!("PAINT")).await?;
    expect_result(user, "read_card", title(2), json!(null)).await?;
    expect_sqlstate(&user.call_rpc("hide_card", &json!({ "wanted": 1 })).await?, "42501")?;
    expect_sqlstate(&user.call_rpc("count_cards", &json!({})).await?, "42804")
}

async fn check_cascade(service: &TestClient, user: &TestClient) -> Result<()> {
    let response = user.delete("/rest/v1/lists?id=eq.2").await?;
    ensure!(response.status.is_success(), "{response}");
    let query = "select line from journal where line like 'removed%'";
    expect_rows(service, query, json!([["removed Sand"]])).await
}
