//! Rows keep their values through imports, exports, large inserts and queues.

use cluster_tests::{Cluster, Options};
use reqwest::Method;

use super::oracle::start_postgres;
use super::*;
use crate::backups::aerodb;

async fn run_cli(cluster: &Cluster, arguments: &[&str]) -> Result<String> {
    let output = aerodb(cluster, arguments).output().await?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

#[tokio::test(flavor = "multi_thread")]
async fn every_type_survives_a_round_trip_from_postgresql() -> Result<()> {
    let Some(postgres) = start_postgres().await? else { return Ok(()) };
    let script = include_str!("row_forms.sql");
    postgres.run_sql(script)?;
    let copy_out = "copy samples to stdout (format csv, header)";
    let original = postgres.run_sql(copy_out)?;
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    let client = cluster.client(1);
    client.query_rows(script.split_once("-- rows").context("no rows")?.0).await?;
    let file = tempfile::NamedTempFile::with_suffix(".csv")?;
    let path = file.path().to_string_lossy();
    std::fs::write(file.path(), &original)?;
    run_cli(&cluster, &["import", &path, "--collection", "samples"]).await?;
    let exported = run_cli(&cluster, &["export", "samples", "--format=csv", "--form=row"]).await?;

    std::fs::write(file.path(), &exported)?;
    postgres.run_sql("truncate samples")?;
    postgres.run_sql(&format!("\\copy samples from '{path}' (format csv, header match)"))?;
    assert_eq!(postgres.run_sql(copy_out)?, original);

    // The dashboard uses these two requests.
    client.query_rows("delete from samples").await?;
    let upload = client.request(Method::POST, "/api/samples").bytes("text/csv", original);
    let report = upload.send().await?.ok()?;
    let download =
        client.request(Method::GET, "/api/samples?form=row").header("accept", "text/csv");
    assert_eq!(download.send().await?.ok()?.body, json!(exported), "{report}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn exports_and_large_requests_lose_nothing() -> Result<()> {
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    cluster.define_sql("select 1").await?;
    assert_checks_pass(&[
        ("every form of export can be imported", check_exports(&cluster).await),
        ("a large insert is one transaction", check_large_inserts(&cluster.client(1)).await),
        ("a queue returns large messages", check_large_messages(&cluster.client(1)).await),
    ]);
    Ok(())
}

async fn check_exports(cluster: &Cluster) -> Result<()> {
    let client = cluster.client(1);
    let script = r#"create table parts (number int primary key, id text, sizes jsonb);
        insert into parts values (7, '', '{"a.png": 1}')"#;
    client.query_rows(script).await?;
    let file = tempfile::NamedTempFile::new()?;
    let path = file.path().to_string_lossy();
    for format in ["--format=csv", "--format=jsonl"] {
        for form in ["--form=document", "--form=row"] {
            std::fs::write(
                file.path(),
                run_cli(cluster, &["export", "parts", format, form]).await?,
            )?;
            client.query_rows("update parts set id = null, sizes = null").await?;
            run_cli(cluster, &["import", &path, "-c", "parts", format, "--upsert"]).await?;
            expect_rows(&client, "select * from parts", json!([[7, "", { "a.png": 1 }]])).await?;
        }
    }
    Ok(())
}

async fn check_large_inserts(client: &TestClient) -> Result<()> {
    client.query_rows("create table readings (id int primary key, note text)").await?;
    let rows: Vec<_> = (0..2_001).map(|id| format!("{id},NULL\n")).collect();
    let insert = |client: &TestClient, last_row: &str| {
        let csv = format!("ID,note\n{}{last_row}", rows.concat());
        client.request(Method::POST, "/rest/v1/readings").bytes("text/csv", csv)
    };
    // Anonymous callers have a lower limit. A duplicate key in the last row must undo all rows.
    insert(&client.with_token(None), "").send().await?.expect_status(413)?;
    expect_sqlstate(&insert(client, "0,again").send().await?, "23505")?;
    insert(client, "").send().await?.ok()?;
    // An empty cell is an empty string, so this row has the only note that is not null.
    insert(client, "2001,").header("prefer", "resolution=merge-duplicates").send().await?.ok()?;
    expect_rows(client, "select count(*), count(note) from readings", json!([[2_002, 1]])).await
}

async fn check_large_messages(client: &TestClient) -> Result<()> {
    let script = "create extension pgmq;
        select pgmq.create('mail');
        create function take() returns setof pgmq.message_record language sql security definer
          as $$ select * from pgmq.read('mail', 600, 100, null) $$;
        select pgmq.send('mail', to_jsonb(repeat('x', bytes)))
        from unnest(array[1000000, 10, 10, 300000]) bytes";
    client.query_rows(script).await?;
    // The size of a response is limited, so only the two small messages arrive together.
    // A retry gets the messages that its first attempt has hidden.
    for (key, count) in [("first", 1), ("first", 1), ("second", 2), ("third", 1)] {
        let request = client.request(Method::POST, "/rest/v1/rpc/take").json(&json!({}));
        let messages = request.header("idempotency-key", key).send().await?.ok()?.body;
        ensure!(messages.as_array().map(Vec::len) == Some(count), "{key} read");
    }
    Ok(())
}
