//! Checks that the declarations and the row builders agree. The SQL tests compare their content
//! with PostgreSQL's.

use std::collections::BTreeSet;

use super::declarations::list_declarations;
use super::rows::build_rows;
use super::snapshot::CatalogSnapshot;
use crate::commands::reader::DefinitionReader;
use crate::commands::script::classify_script;
use crate::model::DefinitionModel;
use crate::planning::{StoredCatalog, plan_statements};

const DEFINITIONS: &str = "
    create extension pg_cron;
    create type stage as enum ('open');
    create type pair as (first int, second stage);
    create domain code as varchar(4) default 'a' check (value <> '');
    create table teams (id serial primary key, code code unique, owner uuid references auth.users);
    create table logs (day date, turn int generated always as identity) partition by range (day);
    create table old_logs partition of logs default;
    create index on teams (lower(code)) where id > 0;
    create policy own on teams using (owner = auth.uid());
    create rule kept as on delete to teams do instead nothing;
    create view codes as select code from teams;
    create function pass() returns trigger language plpgsql as 'begin return new; end';
    create function echo(teams.id%type, out copy int) language sql return $1;
    create trigger passes before update of code on teams for each row execute function pass(1);
    comment on column teams.code is 'short'";

#[test]
fn every_relation_has_distinct_oids() {
    let mut reader = DefinitionReader::new(DefinitionModel::new());
    for statement in classify_script(DEFINITIONS).unwrap() {
        reader.apply(statement.text).unwrap();
    }
    reader.collect_routines();
    let (model, compiled) = reader.compile_model().unwrap();
    let catalog = CatalogSnapshot::new(model.clone(), compiled);
    for relation in list_declarations().filter(|relation| relation.table.is_some()) {
        let rows = build_rows(&catalog, relation, None).rows;
        if let Some(position) = relation.columns.iter().position(|column| column.name == "oid") {
            let oids: BTreeSet<_> = rows.iter().map(|row| row.values[position].as_oid()).collect();
            assert_eq!(oids.len(), rows.len(), "{}", relation.name);
        }
    }
}

#[test]
fn stored_definitions_can_use_the_catalog() {
    for script in [
        "create view names as select relname from pg_class",
        "create function label(regtype) returns text language sql as 'select $1::text'",
        "create table notes (id int primary key, server text default version())",
    ] {
        let plan = plan_statements(&StoredCatalog::default(), &classify_script(script).unwrap());
        assert!(plan.is_ok(), "{script}: {plan:?}");
    }
}
