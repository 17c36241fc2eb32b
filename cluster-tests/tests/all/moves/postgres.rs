//! `aerodb move` from a running PostgreSQL server.

use std::io::Write;
use std::path::Path;
use std::process::Stdio;

use cluster_tests::{PostgresServer, skip_test, spawn};

use super::integrity::check_source_report;
use super::target::MoveTarget;

/// Reports the test as skipped if PostgreSQL is not installed.
async fn start_server() -> Option<PostgresServer> {
    let binaries = PostgresServer::find_binaries().inspect_err(|it| skip_test(&it.to_string()));
    Some(PostgresServer::start(binaries.ok()?, &[]).await.unwrap())
}

/// A rewritten table looks empty to a snapshot that was taken before the rewrite committed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn table_rewritten_during_a_move_keeps_its_rows() {
    let Some(server) = start_server().await else { return };
    let schema = "CREATE TABLE items (id text PRIMARY KEY, amount int);
        INSERT INTO items SELECT 'item' || n, n FROM generate_series(1, 50) n";
    server.run_sql(schema).unwrap();
    let target = MoveTarget::start(Path::new(server.url()), None).await;

    let mut command = server.build_psql();
    command.stdin(Stdio::piped());
    let mut session = spawn(command).unwrap();
    let mut input = session.stdin.take().unwrap();
    writeln!(input, "BEGIN; ALTER TABLE items ALTER amount TYPE bigint;").unwrap();
    let locks = "SELECT 1 FROM pg_locks WHERE relation = 'items'::regclass";
    server
        .wait_for_row(&format!("{locks} AND mode = 'AccessExclusiveLock' AND granted"))
        .await
        .unwrap();
    let commit_when_blocked = async {
        server.wait_for_row(&format!("{locks} AND NOT granted")).await.unwrap();
        writeln!(input, "COMMIT;").unwrap();
    };
    tokio::join!(target.run(), commit_when_blocked);
    drop(input);
    assert!(session.wait().unwrap().success());
    assert_eq!(target.rows("items", None).await.len(), 50);
}

#[tokio::test]
async fn report_names_child_tables_of_a_live_database() {
    let Some(server) = start_server().await else { return };
    let schema = "CREATE TABLE animals (id text PRIMARY KEY);
        CREATE TABLE cats (lives int) INHERITS (animals)";
    server.run_sql(schema).unwrap();
    check_source_report(Path::new(server.url()), 0, "child table of public.animals").await;
}

#[tokio::test]
async fn report_names_custom_settings_of_a_live_database() {
    let Some(server) = start_server().await else { return };
    let schema = "CREATE TABLE items (id text PRIMARY KEY);
        CREATE ROLE editor;
        ALTER DATABASE postgres SET app.settings.key = 'hush';
        ALTER ROLE editor SET app.mode = 'hush'";
    server.run_sql(schema).unwrap();
    for subject in ["setting app.settings.key of the database", "setting app.mode of role editor"] {
        check_source_report(Path::new(server.url()), 0, subject).await;
    }
}
