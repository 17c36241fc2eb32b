//! `pg_dump` reads a cluster, and PostgreSQL restores the dump.

use anyhow::{Result, ensure};
use cluster_tests::{PostgresServer, skip_test};
use tokio::process::Command;

use super::{read_sqlstate, start_cluster};

const APP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/all/wire_protocol/pg_dump.sql");

async fn run_client(name: &str, url: &str, arguments: &[&str]) -> Result<String> {
    let mut command = Command::new(PostgresServer::find_binaries()?.join(name));
    let output = command.args(["-d", url]).args(arguments).kill_on_drop(true).output().await?;
    let messages = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success() && !messages.contains("warning:"), "{name}: {messages}");
    Ok(String::from_utf8(output.stdout)?)
}

async fn run_file(url: &str, path: &str) -> Result<String> {
    run_client("psql", url, &["-Xq", "-v", "ON_ERROR_STOP=1", "-f", path]).await
}

/// Dumps the definitions, rows and sequences of the schema `app`. It omits the `\restrict` and
/// `\unrestrict` lines, whose key is random.
async fn describe_app(url: &str) -> Result<Vec<String>> {
    let dump = run_client("pg_dump", url, &["--schema=app"]).await?;
    Ok(dump.lines().filter(|line| !line.contains("restrict ")).map(str::to_owned).collect())
}

#[tokio::test(flavor = "multi_thread")]
async fn postgresql_restores_each_format() -> Result<()> {
    let binaries = PostgresServer::find_binaries().inspect_err(|it| skip_test(&it.to_string()));
    let Ok(binaries) = binaries else { return Ok(()) };
    let postgres = PostgresServer::start(binaries, &[]).await?;
    postgres.run_sql("create schema auth")?;
    postgres.run_sql("create function auth.uid() returns uuid return null::uuid")?;
    run_file(postgres.url(), APP).await?;
    let expected = describe_app(postgres.url()).await?;

    let (cluster, login) = start_cluster(1).await?;
    let source = login.url(cluster.node(1));
    run_file(&source, APP).await?;
    let directory = tempfile::tempdir()?;
    for (format, jobs) in [("plain", "1"), ("custom", "1"), ("directory", "2")] {
        let path = directory.path().join(format).display().to_string();
        let options = ["--no-privileges", "-F", format, "-j", jobs, "-f", path.as_str()];
        run_client("pg_dump", &source, &options).await?;
        postgres.run_sql(&format!("create database {format}"))?;
        let target = format!("{}?dbname={format}", postgres.url());
        if format == "plain" {
            run_file(&target, &path).await?;
        } else {
            run_client("pg_restore", &target, &["-j", jobs, path.as_str()]).await?;
        }
        assert_eq!(describe_app(&target).await?, expected, "{format}");
    }

    let client = login.connect(cluster.node(1)).await?;
    // The dump of a Supabase project starts with this statement.
    client.batch_execute("create schema extensions").await?;

    // Built-in objects have their initial privileges, so only the app's grants are dumped.
    client.batch_execute("grant select on app.teams to anon").await?;
    let dump = run_client("pg_dump", &source, &["--schema-only"]).await?;
    assert!(dump.contains("GRANT SELECT ON TABLE app.teams TO anon;"), "{dump}");
    let mut grants = dump.lines().filter(|line| line.starts_with("GRANT"));
    assert_eq!(grants.find(|line| line.contains("pg_catalog") || line.contains("vault")), None);

    let roles = run_client("pg_dumpall", &source, &["--globals-only"]).await?;
    assert!(roles.contains("CREATE ROLE anon;"), "{roles}");
    assert_eq!(
        read_sqlstate(client.batch_execute("set role anon; table pg_authid").await),
        "42501"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn grants_and_owners_survive_a_round_trip() -> Result<()> {
    const ROLES: &str = "create role author; create role reader";
    const OBJECTS: &str = "
        create schema app authorization author;
        grant all on schema app to public;
        create table app.notes (id serial primary key, body text);
        create view app.bodies as select body from app.notes;
        create type app.stage as enum ('open');
        create function app.shared() returns int language sql as 'select 1';
        create function app.guarded() returns int language sql as 'select 2';
        alter table app.notes owner to author;
        alter type app.stage owner to author;
        alter function app.guarded() owner to author;
        grant select, update (body) on app.notes to reader;
        grant usage on sequence app.notes_id_seq to reader;
        grant select on app.bodies to public;
        create table app.tags (id int primary key, label text);
        create table app.events (id int primary key);
        create table app.links (id int primary key, url text);
        create view app.labels as select label from app.tags;
        grant all on app.tags, app.events, app.labels to reader;
        revoke select, insert, update, delete on app.events from reader;
        grant truncate, references (id), trigger on app.links to reader;
        grant all (url) on app.links to reader;
        alter default privileges for role author in schema app grant all on tables to reader;
        revoke execute on function app.guarded() from public;
        grant execute on function app.guarded() to reader";
    let binaries = PostgresServer::find_binaries().inspect_err(|it| skip_test(&it.to_string()));
    let Ok(binaries) = binaries else { return Ok(()) };
    let postgres = PostgresServer::start(binaries, &[]).await?;
    let api_roles = "create role anon; create role authenticated; create role service_role";
    for script in [ROLES, OBJECTS, api_roles, "create database returned"] {
        postgres.run_sql(script)?;
    }
    let (cluster, login) = start_cluster(1).await?;
    let client = login.connect(cluster.node(1)).await?;
    client.batch_execute(ROLES).await?;
    // Otherwise `PUBLIC` would exclude clients, and return as `aerodb_backend`.
    client
        .batch_execute("alter database postgres set aerodb.expose_connection_objects = on")
        .await?;

    let aerodb = login.url(cluster.node(1));
    let returned = format!("{}?dbname=returned", postgres.url());
    let directory = tempfile::tempdir()?;
    let path = directory.path().join("app.dump").display().to_string();
    for route in [postgres.url(), aerodb.as_str(), returned.as_str()].windows(2) {
        run_client("pg_dump", route[0], &["--schema=app", "-Fc", "-f", path.as_str()]).await?;
        run_client("pg_restore", route[1], &[path.as_str()]).await?;
    }
    // AeroDB's dump lists the implicit privileges of the API's roles as grants. Remove them,
    // because the original database has none.
    let removal = "drop owned by anon, authenticated, service_role";
    run_client("psql", &returned, &["-Xc", removal]).await?;
    assert_eq!(describe_app(&returned).await?, describe_app(postgres.url()).await?);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dump_keeps_the_access_of_clients_and_logins() -> Result<()> {
    const ROLES: &str = "create role reporter";
    const OF_CONNECTION: &str = "
        create schema app; grant usage on schema app to public;
        create table app.internal (id int primary key); grant select on app.internal to public;
        create table app.published (id int primary key);
        create function app.closed() returns int language sql as 'select 1';
        create function app.shared() returns int language sql as 'select 2'";
    const OF_SCRIPT: &str =
        "grant select on app.published to public; grant execute on function app.shared to public";
    const ACCESS: &str = "
        select role, has_table_privilege(role, 'app.internal', 'select'),
          has_function_privilege(role, 'app.closed()', 'execute'),
          has_table_privilege(role, 'app.published', 'select'),
          has_function_privilege(role, 'app.shared()', 'execute')
        from unnest(array['anon', 'reporter']) role order by role";
    const EXPECTED: &str = "anon|f|f|t|t\nreporter|t|t|t|t\n";
    let binaries = PostgresServer::find_binaries().inspect_err(|it| skip_test(&it.to_string()));
    let Ok(binaries) = binaries else { return Ok(()) };
    let (cluster, login) = start_cluster(1).await?;
    let source = login.url(cluster.node(1));
    run_client("psql", &source, &["-Xc", ROLES, "-c", OF_CONNECTION]).await?;
    let run_script = async |sql: &str| cluster.client(1).query_rows(sql).await.map(drop);
    run_script(OF_SCRIPT).await?;
    assert_eq!(run_client("psql", &source, &["-XAtc", ACCESS]).await?, EXPECTED);
    let directory = tempfile::tempdir()?;
    let path = directory.path().join("app.sql").display().to_string();
    run_client("pg_dump", &source, &["--schema=app", "--schema-only", "-f", path.as_str()]).await?;

    run_script("drop schema app cascade").await?;
    run_file(&source, &path).await?;
    assert_eq!(run_client("psql", &source, &["-XAtc", ACCESS]).await?, EXPECTED, "psql");

    run_script("drop schema app cascade").await?;
    let dump = std::fs::read_to_string(&path)?;
    let statements: Vec<_> = dump.lines().filter(|line| !line.starts_with('\\')).collect();
    run_script(&statements.join("\n")).await?;
    assert_eq!(run_client("psql", &source, &["-XAtc", ACCESS]).await?, EXPECTED, "script");

    let postgres = PostgresServer::start(binaries, &[]).await?;
    let roles = run_client("pg_dumpall", &source, &["--roles-only"]).await?;
    for line in roles.lines().filter(|line| !line.contains(" postgres;")) {
        if line.starts_with("CREATE ROLE") {
            postgres.run_sql(line)?;
        }
    }
    let mut memberships = roles.lines().filter(|line| line.starts_with("GRANT aerodb_backend TO"));
    assert!(!memberships.clone().any(|line| line.contains("anon")), "{roles}");
    assert!(memberships.any(|line| line.contains("reporter")), "{roles}");
    postgres.run_sql("grant aerodb_backend to reporter")?;
    run_file(postgres.url(), &path).await?;
    assert_eq!(run_client("psql", postgres.url(), &["-XAtc", ACCESS]).await?, EXPECTED);
    Ok(())
}

#[tokio::test]
async fn an_imported_snapshot_hides_later_commits() -> Result<()> {
    const BEGIN: &str = "begin isolation level repeatable read, read only";
    let (cluster, login) = start_cluster(1).await?;
    let exporter = login.connect(cluster.node(1)).await?;
    let worker = login.connect(cluster.node(1)).await?;
    worker.batch_execute("create table notes (id int primary key)").await?;
    exporter.batch_execute(BEGIN).await?;
    let id: String = exporter.query_one("select pg_export_snapshot()", &[]).await?.get(0);
    worker.batch_execute("insert into notes values (1)").await?;

    let import = format!("set transaction snapshot '{id}'");
    for (script, code) in [
        (format!("begin isolation level repeatable read; {import}"), "0A000"),
        (format!("{BEGIN}; select 1; {import}"), "25001"),
        (format!("{BEGIN}; set transaction snapshot '0'"), "42704"),
        ("begin; select pg_export_snapshot()".to_owned(), "0A000"),
    ] {
        assert_eq!(read_sqlstate(worker.batch_execute(&script).await), code, "{script}");
        worker.batch_execute("rollback").await?;
    }
    worker.batch_execute(&format!("{BEGIN}; {import}")).await?;
    assert!(worker.query("table notes", &[]).await?.is_empty());

    let counters = "select xact_commit > 0 and xact_rollback >= 4 from pg_stat_database";
    assert!(worker.query_one(counters, &[]).await?.get::<_, bool>(0));
    Ok(())
}
