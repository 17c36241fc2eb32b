//! SQL over collections, on a leader with real storage.

mod constraints;
mod definitions;
mod foreign_keys;
mod object_records;
mod packed_rows;
mod predicates;
mod reading;
mod reports;
mod rows;
mod scans;

use aerodb_proto as proto;
use proto::catalog_change::Change;
use proto::command::Op;
use proto::{
    ChangeSql, ChangeSqlTable, Command, Outcome, Refusal, RunSql, SqlCall, SqlColumn,
    SqlDefinitions, SqlFunctionSource, SqlTableSchema,
};

use super::{SqlReadContext, SqlReadOutcome};
use crate::base::limits::Limits;
use crate::catalog::credential::Principal;
use crate::prepare;
use crate::testing::{START_MS, TestLeader, command, user_caller};

const ANN: &str = "00000000-0000-4000-8000-00000000000a";
const BOB: &str = "00000000-0000-4000-8000-00000000000b";

/// A table with these columns. A type that ends in `!` is `NOT NULL`.
fn table(columns: &[(&str, &str)], primary_key: &[&str]) -> SqlTableSchema {
    let column = |(name, sql_type): &(&str, &str)| SqlColumn {
        name: (*name).to_owned(),
        sql_type: sql_type.trim_end_matches('!').to_owned(),
        not_null: sql_type.ends_with('!'),
        ..SqlColumn::default()
    };
    SqlTableSchema {
        columns: columns.iter().map(column).collect(),
        primary_key: primary_key.iter().map(|name| (*name).to_owned()).collect(),
        ..SqlTableSchema::default()
    }
}

/// Definitions of functions that everyone can execute.
fn functions(sources: &[&str]) -> SqlDefinitions {
    let function = |source: &&str| SqlFunctionSource {
        source: (*source).to_owned(),
        grantees: vec!["public".to_owned()],
        owner: None,
    };
    SqlDefinitions { functions: sources.iter().map(function).collect(), ..Default::default() }
}

/// A change that is planned on the applied catalog.
fn plan_change(
    leader: &TestLeader,
    definitions: Option<SqlDefinitions>,
    tables: &[(&str, SqlTableSchema)],
) -> ChangeSql {
    let change = |(collection, table): &(&str, SqlTableSchema)| ChangeSqlTable {
        collection: (*collection).to_owned(),
        table: Some(table.clone()),
        requires_empty: false,
    };
    let catalog_revision = leader.node.view().catalog_revision();
    ChangeSql {
        catalog_revision,
        definitions,
        tables: tables.iter().map(change).collect(),
        ..Default::default()
    }
}

fn to_command(change: ChangeSql) -> Command {
    let changes = vec![proto::CatalogChange { change: Some(Change::ChangeSql(change)) }];
    command(Op::ChangeCatalog(proto::ChangeCatalog { changes, ..Default::default() }))
}

/// The SQLSTATE of a refusal, or else its code.
fn name_refusal(refusal: &Refusal) -> String {
    refusal.sql.as_ref().map_or(&refusal.code, |failure| &failure.sqlstate).clone()
}

fn find_refusal(outcome: &Outcome) -> Option<String> {
    match &outcome.result {
        Some(proto::outcome::Result::Refusal(refusal)) => Some(name_refusal(refusal)),
        _ => None,
    }
}

#[track_caller]
fn accept(leader: &mut TestLeader, command: &Command) {
    let outcome = leader.submit(command);
    assert_eq!(find_refusal(&outcome), None, "{outcome:?}");
}

#[track_caller]
fn define(
    leader: &mut TestLeader,
    definitions: Option<SqlDefinitions>,
    tables: &[(&str, SqlTableSchema)],
) {
    let change = plan_change(leader, definitions, tables);
    accept(leader, &to_command(change));
}

/// Restores a row from a backup, under any ID.
fn restore_row(collection: &str, id: &str, fields: &str) -> Command {
    let time = r#""2020-01-02T03:04:05.678Z""#;
    let header = format!(r#""id":"{id}","_revision":9,"_created_at":{time},"_updated_at":{time}"#);
    let json = format!("{{{header},{fields}}}");
    let saved = prepare::backup_document(collection, json.as_bytes(), &Limits::default()).unwrap();
    command(Op::RestoreDocuments(proto::RestoreDocuments { documents: vec![saved] }))
}

fn identify(leader: &TestLeader, user: &str) -> Principal {
    leader.node.view().identify_caller(&user_caller(user), START_MS).unwrap().unwrap()
}

fn run(leader: &TestLeader, who: &Principal, run: &RunSql) -> SqlReadOutcome {
    let context = SqlReadContext { who, now_ms: START_MS, seed: [7; 32], is_cancelled: &|| false };
    leader.node.view().run_sql(run, &context).unwrap()
}

/// The JSON of the first result, or the SQLSTATE.
fn show(outcome: &SqlReadOutcome) -> String {
    match &outcome.result {
        Ok(results) => String::from_utf8(results.results[0].json.to_vec()).unwrap(),
        Err(refusal) => name_refusal(refusal),
    }
}

fn statement(source: &str) -> RunSql {
    RunSql { statements: vec![source.to_owned()], ..RunSql::default() }
}

fn query(leader: &TestLeader, source: &str) -> String {
    show(&run(leader, &Principal::Service, &statement(source)))
}

fn rpc(name: &str) -> RunSql {
    let call = SqlCall { schema: "public".to_owned(), name: name.to_owned(), ..SqlCall::default() };
    RunSql { call: Some(call), ..RunSql::default() }
}

fn call(leader: &TestLeader, who: &Principal, name: &str) -> String {
    show(&run(leader, who, &rpc(name)))
}
