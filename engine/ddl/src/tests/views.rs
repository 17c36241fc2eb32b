//! Views, their dependencies, and search indexes.

use super::*;
use crate::commands::script::split_mixed_statement;
use crate::export::{DumpPlan, plan_dump};
use crate::planning::{SqlFile, StoredCatalog, plan_files};
use crate::rendering::{render_definitions_file, render_table_file};

/// Each of these needs the one before it, and a project file lists them in the opposite order.
const VIEWS: &str = "
    create table books (id int primary key, title text, price int);
    create function halve(n int) returns int language sql immutable as 'select n / 2';
    create view offers as select *, halve(price) as half from books;
    create view cheap with (security_invoker = on) as select id from offers where half < 5;
    create function find_cheap() returns setof cheap language sql as 'select * from cheap';
    revoke all on offers from anon;";

fn define_views() -> StoredCatalog {
    let mut stored = StoredCatalog::default();
    apply(&mut stored, VIEWS);
    stored
}

#[test]
fn views_keep_their_columns_and_privileges() {
    let mut stored = define_views();
    apply(&mut stored, "alter table books add column cost int");
    let [cheap, offers] = &stored.definitions.views[..] else { panic!("{stored:?}") };
    assert!(cheap.is_invoker && !offers.is_invoker);
    assert_eq!(offers.grantees, ["authenticated"]);
    assert!(!offers.query.contains('*'), "{}", offers.query);

    let definitions = render_definitions_file(&stored.definitions);
    let books =
        render_table_file(stored.collections.iter().next().unwrap().table.as_ref().unwrap());
    let files = [
        SqlFile { name: "_sql", content: &definitions },
        SqlFile { name: "books", content: &books },
    ];
    assert_eq!(plan_files(&stored, &files).unwrap().definitions, None);

    apply(&mut stored, "revoke select on all tables in schema public from authenticated");
    assert!(stored.definitions.views[1].grantees.is_empty());
}

#[test]
fn objects_that_a_view_needs_are_dropped_only_with_it() {
    let mut stored = define_views();
    for (statement, code) in [
        ("drop table books", "2BP01"),
        ("alter table books drop column price", "2BP01"),
        ("drop function halve", "2BP01"),
        ("drop view offers", "2BP01"),
        ("drop view cheap", "2BP01"),
        ("drop view books", "42809"),
        ("create view offers as select 1", "42P07"),
        ("create view twice as select id, id from books", "42701"),
        ("create view v with (security_invoker = maybe) as select 1", "22023"),
        ("create or replace view offers as select id from books", "42P16"),
        ("create or replace view cheap as select id from cheap", "42P17"),
        ("grant select (id) on cheap to anon", "0A000"),
    ] {
        assert_eq!(try_plan(&stored, statement).unwrap_err().error.code, code, "{statement}");
    }
    apply(&mut stored, "drop table books cascade");
    assert!(stored.definitions.views.is_empty());
    assert_eq!(stored.definitions.functions.len(), 1);
}

#[test]
fn search_indexes_get_a_native_form() {
    let script = "
        create table pages (id int primary key, body text, meaning vector(3),
          words tsvector generated always as (to_tsvector('german', body)) stored);
        create index by_meaning on pages using hnsw (meaning vector_cosine_ops);
        create index by_words on pages using gin (words);";
    let plan = apply(&mut StoredCatalog::default(), script);
    let indexes = render_bodies(&plan, "pages").indexes;
    assert_eq!(
        indexes[0]["vector"],
        json!({ "path": "meaning", "dimensions": 3, "distance": "cosine" })
    );
    assert_eq!(indexes[1]["text"]["language"], "tsvector:german");
}

#[test]
fn a_dump_has_materialized_views_and_opens_no_definer_view() {
    let mut stored = StoredCatalog::default();
    let [definition, _] =
        split_mixed_statement("create materialized view sizes as select count(*) from shelves")
            .unwrap();
    let script = format!(
        "create table shelves (id int primary key); {definition};
        create view as_owner as select id from shelves;
        create view as_caller with (security_invoker) as select id from shelves with check option"
    );
    apply(&mut stored, &script);
    let DumpPlan { before_rows, after_rows, tables, .. } = plan_dump(&stored, &[]).unwrap();
    assert_eq!(tables.len(), 1);
    assert!(before_rows.contains("create materialized view public.sizes as"), "{before_rows}");
    assert!(before_rows.contains("with check option") && !before_rows.contains("aerodb_material"));
    for statement in [
        "refresh materialized view public.sizes;",
        "grant select on table public.as_owner to anon, authenticated;",
        "grant delete, insert, select, update on table public.as_caller to anon, authenticated,",
    ] {
        assert!(after_rows.contains(statement), "{after_rows}");
    }
}
