//! Views: their rights, their barrier, the scans beneath them, and text search.

use std::sync::Arc;

use aerodb_sql::testing::MemoryDatabase;
use aerodb_sql::{SqlStatement, ViewDefinition};

use crate::{check, set_up};

const TABLES: &str = "
    create table teams (id int primary key, name text, secret text, listed boolean);
    create table players (id int primary key, team_id int references teams, score int);
    insert into teams values (1, 'red', '11', true), (2, 'blue', 'classified', false),
                             (3, 'green', '33', true);
    insert into players values (1, 1, 5), (2, 1, 7), (3, 2, 9);
    create function reveal(value text) returns boolean language plpgsql stable as $$
    begin if value = 'classified' then raise exception '%', value; end if; return true; end $$;";

fn add_view(database: &mut MemoryDatabase, name: &str, is_invoker: bool, query: &str) {
    let definition = ViewDefinition {
        schema: "public".to_owned(),
        name: name.to_owned(),
        is_invoker,
        grantees: (name != "private").then(|| "anon".to_owned()).into_iter().collect(),
        ..ViewDefinition::default()
    };
    let query = database.catalog.pin_view_query(query).unwrap();
    database.catalog.add_view(definition, Arc::new(SqlStatement::parse(&query).unwrap())).unwrap();
}

/// An anonymous caller, from whom a policy hides all teams.
fn set_up_closed() -> MemoryDatabase {
    let mut database = set_up(TABLES);
    database.host.policies.insert("teams".to_owned(), |_, _, _| false);
    database.host.sign_in(None);
    database
}

#[test]
fn the_innermost_view_decides_whose_rights_apply() {
    let db = &mut set_up_closed();
    add_view(db, "as_owner", false, "select id from teams where listed");
    add_view(db, "as_caller", true, "select id from teams");
    add_view(db, "nested", false, "select id from as_caller");
    add_view(db, "private", false, "select id from teams");
    add_view(db, "over_private", false, "select id from private");
    add_view(db, "invoker_over_private", true, "select id from private");
    check(
        db,
        "create function count_teams() returns bigint language sql as 'select count(*) from teams'",
        "",
    );
    add_view(db, "calling", false, "select count_teams() from teams where id = 1");
    for (view, expected) in [
        ("as_owner", "(1) (3)"),
        ("as_caller", ""),
        ("nested", ""),
        ("private", "42501"),
        ("over_private", "(1) (2) (3)"),
        ("invoker_over_private", "42501"),
        ("calling", "(0)"),
    ] {
        check(db, &format!("select * from {view} order by 1"), expected);
    }
    check(db, "select (select count(*) from teams) from as_owner where id = 1", "(0)");
    check(db, "delete from as_owner", "42501");
    db.host.allows_definers = false;
    check(db, "select * from as_owner", "42501");
}

#[test]
fn conditions_never_see_the_rows_that_a_view_hides() {
    let db = &mut set_up_closed();
    // The join removes team 2 only after the scan of teams.
    let query = "select t.id, t.secret from teams t join players p on p.team_id = t.id \
                 where p.score = 5";
    add_view(db, "shown", false, query);
    for (condition, expected) in [
        ("secret::int > 0", "(1)"),
        ("reveal(secret)", "(1)"),
        ("1 / (id - 2) <> 0", "(1)"),
        ("id = 2 and secret::int > 0", ""),
        // The outcome must not depend on whether a hidden row has the id.
        ("id = 2 and secret = (1 / 0)::text", "22012"),
        ("id = 9 and secret = (1 / 0)::text", "22012"),
    ] {
        check(db, &format!("select id from shown where {condition}"), expected);
    }
    add_view(db, "failing", false, "select id from teams where secret::int > 0");
    let error = db.run("select * from failing").unwrap_err();
    assert!(error.code == "22P02" && !error.message.contains("classified"), "{error}");
}

#[test]
fn filters_reach_the_scans_beneath_a_view() {
    let db = &mut set_up("create table events (id int primary key, n int)");
    db.run("insert into events select i, i from generate_series(1, 200) i").unwrap();
    db.host.sign_in(None);
    for (name, query) in [
        ("joined", "select a.id from events b join events a on a.id = b.id"),
        ("grouped", "select id, count(*) from events group by id"),
        ("ranked", "select id, rank() over (partition by id order by n) from events"),
        ("latest", "select distinct on (id) id, n from events order by id, n desc"),
        ("united", "select id from events union select id from events"),
    ] {
        add_view(db, name, false, query);
        db.host.examined_rows = 0;
        check(db, &format!("select id from {name} where id = 3 + 4"), "(7)");
        assert!(db.host.examined_rows <= 2, "{name}: {}", db.host.examined_rows);
    }
    db.run("create table tags (id int primary key, event int index, label int index)").unwrap();
    db.run("insert into tags select i, i, i from generate_series(1, 200) i").unwrap();
    for kind in ["inner", "left"] {
        let query = format!(
            "select a.id, b.n, t.label from events a {kind} join tags t on t.event = a.id
             {kind} join events b on b.id = t.id"
        );
        add_view(db, &format!("{kind}_triple"), false, &query);
        for column in ["id", "label"] {
            db.host.examined_rows = 0;
            check(db, &format!("select n from {kind}_triple where {column} = 7"), "(7)");
            assert_eq!(db.host.examined_rows, 3, "{kind} join, by {column}");
        }
    }
    // A filter must not change the rows that a window counts.
    add_view(db, "numbered", false, "select id, row_number() over (order by id) n from events");
    check(db, "select n from numbered where id = 7", "(7)");
}

#[test]
fn a_new_view_names_its_columns_exactly() {
    let database = set_up(TABLES);
    for (query, expected) in [
        (
            "select * from players",
            r#"select "players"."id", "players"."team_id", "players"."score" from players"#,
        ),
        (
            "select p.*, -- é\n name from players p, teams where listed",
            "select p.\"id\", \"p\".\"team_id\", \"p\".\"score\", -- é\n \"teams\".name from \
             players p, teams where \"teams\".listed",
        ),
        ("select count(*), 2 * 3 from teams", "select count(*), 2 * 3 from teams"),
    ] {
        assert_eq!(database.catalog.pin_view_query(query).unwrap(), expected);
        assert_eq!(database.catalog.pin_view_query(expected).unwrap(), expected);
    }
}

#[test]
fn text_search_stems_words_and_ranks_by_weight() {
    let db = &mut MemoryDatabase::default();
    let text = "to_tsvector('english', 'The foxes were running')";
    for (query, expected) in [
        ("plainto_tsquery('fox runs')", "(t)"),
        ("to_tsquery('english', 'fox & !run')", "(f)"),
        ("websearch_to_tsquery('wolf or fox')", "(t)"),
        ("to_tsquery('fox &')", "42601"),
        ("to_tsquery('klingon', 'fox')", "42704"),
    ] {
        check(db, &format!("select {text} @@ {query}"), expected);
    }
    let ranks = format!(
        "select round(ts_rank({text}, q)::numeric, 4), \
         round(ts_rank(setweight({text}, 'A'), q)::numeric, 4) from to_tsquery('fox') q"
    );
    check(db, &ranks, "(0.0608,0.6079)");
}
