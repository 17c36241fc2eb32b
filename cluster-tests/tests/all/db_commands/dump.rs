//! A dump loads into PostgreSQL, and equals the project as PostgreSQL itself runs it.

use std::os::unix::fs::PermissionsExt;

use cluster_tests::{PostgresServer, skip_test};
use serde_json::{Value, json};

use super::*;

/// More than the documents of one chunk.
const DOCUMENTS: usize = 3_000;

/// Runs `psql` in `database`. It must skip nothing.
fn run_psql(server: &PostgresServer, database: &str, arguments: &[&str]) -> Result<String> {
    let url = format!("{}?dbname={database}", server.url());
    let output = server.build_psql().args(["-d", &url]).args(arguments).output()?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success() && !errors.contains("skipped"), "{database}: {errors}");
    Ok(String::from_utf8(output.stdout)?)
}

async fn add_schemaless_collection(node: &ProjectNode) -> Result<()> {
    let service = node.cluster.client(1);
    service.post("/admin/collections", &json!({ "name": "docs", "ids": "integer" })).await?.ok()?;
    for _ in 0..DOCUMENTS / 1_000 {
        let documents = vec![json!({ "text": "a\\u0000\n", "list": [1.5, null] }); 1_000];
        service.post("/api/docs", &Value::from(documents)).await?.ok()?;
    }
    service.post("/api/docs", &json!({ "text": "\0" })).await?.ok()?;
    node.cluster.define_sql("create view texts as select text from docs").await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dump_equals_the_project_on_postgres() -> Result<()> {
    let binaries = PostgresServer::find_binaries().inspect_err(|it| skip_test(&it.to_string()));
    let Ok(binaries) = binaries else { return Ok(()) };
    let (server, node) =
        tokio::try_join!(PostgresServer::start(binaries, &[]), ProjectNode::start())?;
    let path = |name: &str| node.root.path().join(name).to_string_lossy().into_owned();
    // The dump of an empty cluster creates what Supabase provides.
    node.run("db dump --schema-only --file empty.sql", 0).await?;
    node.run("migration up", 0).await?;
    add_schemaless_collection(&node).await?;
    let report = node.run("db dump --file dump.sql", 0).await?;
    assert_contains(&report, &["omitted: view texts", "omitted: NUL characters"]);
    assert_eq!(std::fs::metadata(path("dump.sql"))?.permissions().mode() & 0o077, 0);

    for database in ["restored", "original", "closed"] {
        server.run_sql(&format!("create database {database}"))?;
    }
    run_psql(&server, "restored", &["-f", &path("dump.sql")])?;
    let describe = |database| run_psql(&server, database, &["-c", include_str!("describe.sql")]);
    let restored = describe("restored")?;
    // The databases share their roles.
    let project = PROJECT.replace("create role editor;", "create publication supabase_realtime;");
    run_psql(&server, "original", &["-f", &path("empty.sql")])?;
    run_psql(&server, "original", &["-c", &project])?;
    let original = describe("original")?;
    let difference = original.lines().zip(restored.lines()).find(|(a, b)| a != b);
    assert_eq!((difference, original.len()), (None, restored.len()));

    let documents = r#"insert into docs (data) values ('{}');
        select count(*), max(id), has_table_privilege('anon', 'docs', 'select'),
          count(*) filter (where data = '{"text": "a\\u0000\n", "list": [1.5, null]}') from docs"#;
    let expected = format!("{0}|{0}|f|{DOCUMENTS}\n", DOCUMENTS + 2);
    assert_eq!(run_psql(&server, "restored", &["-c", documents])?, expected);

    // A restriction that the dump cannot express closes its operation.
    let service = node.cluster.client(1);
    let policy = json!({
        "name": "only red", "operation": "select", "roles": ["anon"], "kind": "restrictive",
        "using": { "name": "red" },
    });
    service.post("/admin/collections/teams/policies", &policy).await?.ok()?;
    let developer = json!({
        "email": "dev@example.com", "password": "a long password 7", "email_confirm": true,
        "role": "admin", "operator_role": "developer",
    });
    let admin = service.post("/auth/v1/admin/users", &developer).await?.ok()?.body;
    service.post("/rest/v1/players", &json!({ "team_id": 1, "owner": admin["id"] })).await?.ok()?;
    assert_contains(&node.run("db dump -f dump.sql", 0).await?, &["native policy only red"]);
    run_psql(&server, "closed", &["-f", &path("dump.sql")])?;
    let count = ["-c", "set role anon; select count(*) from teams"];
    assert_eq!(run_psql(&server, "restored", &count)?, "2\n");
    assert_eq!(run_psql(&server, "closed", &count)?, "0\n");
    let admins = "select role, encrypted_password from auth.users where email like 'dev@%'";
    assert_eq!(run_psql(&server, "closed", &["-c", admins])?, "authenticated|\n");

    let audit = service.get("/admin/audit?action=database_dumped").await?.ok()?.body;
    assert_eq!(audit["items"].as_array().map(Vec::len), Some(3), "{audit}");
    let anonymous = service.with_token(None);
    let session =
        anonymous.post("/auth/v1/token?grant_type=password", &developer).await?.ok()?.body;
    let developer = service.with_token(session["access_token"].as_str());
    developer.get("/admin/backups/dump").await?.expect_status(403)?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dump_warns_of_a_sequence_behind_its_keys() -> Result<()> {
    let node = ProjectNode::start().await?;
    let seed = "create table seeded (id serial primary key); insert into seeded values (1), (7);
        create table counted (id serial primary key); insert into counted default values;
        create table unused (id serial primary key)";
    node.cluster.define_sql(seed).await?;
    let report = node.run("db dump --file dump.sql", 0).await?;
    assert_contains(&report, &["select setval('public.seeded_id_seq', 7)"]);
    assert!(!report.contains("counted_id_seq") && !report.contains("unused_id_seq"), "{report}");
    Ok(())
}
