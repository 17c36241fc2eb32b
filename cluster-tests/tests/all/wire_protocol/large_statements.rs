//! Statements, parameters and rows of `COPY` are limited only by the memory of their connection.

use anyhow::{Context, Result, ensure};
use tokio::io::AsyncWriteExt;
use tokio_postgres::Client;

use super::messages::{build_message, open_raw, read_responses};
use super::streaming::{MEMORY_BYTES, read_gauge, wait_for_release};
use super::{SOON, read_sqlstate, start_cluster};

const MIB: usize = 1 << 20;
const NOTES: &str = "create table notes (id int primary key, body text)";

/// An `INSERT` of one row, whose body is the MD5 hash of the literal `value`.
fn build_insert(id: usize, value: &str) -> String {
    format!("insert into notes values ({id}, md5('{value}'))")
}

async fn count_rows(client: &Client, query: &str) -> Result<i64> {
    Ok(client.query_one(&format!("select count(*) from {query}"), &[]).await?.get(0))
}

#[tokio::test]
async fn large_statements_and_parameters_reach_the_leader_from_every_node() -> Result<()> {
    let (cluster, login) = start_cluster(3).await?;
    login.connect(cluster.node(1)).await?.batch_execute(NOTES).await?;
    // Parts must not end within a character.
    let value = "é€".repeat(2 * MIB);
    let with_parameter = "insert into notes values ($1, md5($2))";
    for node in 1..=3 {
        let client = login.connect(cluster.node(node)).await?;
        client.batch_execute(&build_insert(1, &value)).await?;
        client.execute(with_parameter, &[&2, &value]).await?;
        client.batch_execute("begin; savepoint before").await?;
        // A failed statement leaves none of its parts on the leader.
        assert_eq!(read_sqlstate(client.batch_execute(&build_insert(1, &value)).await), "23505");
        client.batch_execute("rollback to before").await?;
        let with_both = format!("{}, ($1, md5($2))", build_insert(3, &value));
        client.execute(&with_both, &[&4, &value]).await?;
        client.batch_execute("commit").await?;
        assert_eq!(count_rows(&client, &format!("notes where body = md5('{value}')")).await?, 4);
        client.batch_execute("delete from notes").await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_large_statement_runs_again_after_it_has_waited_for_a_lock() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let holder = login.connect(cluster.node(1)).await?;
    let waiter = login.connect(cluster.node(1)).await?;
    holder.batch_execute(NOTES).await?;
    holder.batch_execute("begin; lock table notes").await?;
    let insert = build_insert(1, &"x".repeat(5 * MIB));
    let waiting = tokio::spawn(async move { waiter.batch_execute(&insert).await });
    let is_waiting = || async {
        ensure!(count_rows(&holder, "pg_locks where not granted").await? == 1);
        Ok(())
    };
    cluster.wait_until(SOON, "the wait for the lock", is_waiting).await?;
    holder.batch_execute("commit").await?;
    waiting.await??;
    assert_eq!(count_rows(&holder, "notes").await?, 1);
    Ok(())
}

#[tokio::test]
async fn an_insert_can_have_more_values_than_a_query_has_expressions() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let client = login.connect(cluster.node(1)).await?;
    client.batch_execute("create table points (a int, b int, c text, d date)").await?;
    for date in ["'2026-01-02'", "'2026-01-02'::date"] {
        let rows: Vec<_> = (0..30_000).map(|n| format!("({n}, 1, 'label', {date})")).collect();
        client.batch_execute(&format!("insert into points values {}", rows.join(", "))).await?;
    }
    assert_eq!(count_rows(&client, "points").await?, 60_000);
    Ok(())
}

#[tokio::test]
async fn a_statement_that_is_too_large_names_its_limit() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let client = login.connect(cluster.node(1)).await?;
    let padding = "x".repeat(2 * MIB);
    for (statement, limit) in [
        (format!("select '{}'", "x".repeat(50 * MIB)), "connection_memory_bytes_max"),
        (format!("select {} 1", " ".repeat(3 * MIB)), "statement_tokens_max"),
        // The lexer takes these commas for a part of a string, but the tokenizer does not.
        (format!("select x'\\'' {} '", ",".repeat(3 * MIB)), "statement_tokens_max"),
        (format!("do $$ begin perform '{padding}'; end $$"), "_bytes_max"),
        (format!("create view padded as select '{padding}' as padding"), "_bytes_max"),
    ] {
        let error = client.batch_execute(&statement).await.err().context(limit)?;
        let message = error.as_db_error().context("the connection has closed")?.message();
        ensure!(message.contains(limit), "{message}");
        client.batch_execute("select 1").await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_refused_message_is_discarded_and_its_connection_continues() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let node = cluster.node(1);
    login.connect(node).await?.batch_execute(NOTES).await?;
    let mut stream = open_raw(&login, node).await?;
    let peak_before = node.peak_bytes()?;
    let oversized = vec![b'x'; 129 * MIB];
    let parse = build_message(b'P', b"\0select $1::text\0\0\0");
    let execute = [build_message(b'E', &[0; 5]), build_message(b'S', b"")].concat();
    let copy = build_message(b'Q', b"copy notes from stdin\0");
    for (before, tag, after, expected) in [
        (Vec::new(), b'Q', Vec::new(), "53400 Z"),
        (parse, b'B', execute, "1 53400 Z"),
        (copy, b'd', build_message(b'c', b""), "G 53400 Z"),
    ] {
        stream.write_all(&before).await?;
        stream.write_all(&build_message(tag, &oversized)).await?;
        stream.write_all(&[after, build_message(b'Q', b"select 1\0")].concat()).await?;
        assert_eq!(read_responses(&mut stream).await?.join(" "), expected);
        assert_eq!(read_responses(&mut stream).await?.join(" "), "T D C Z");
    }
    let growth = node.peak_bytes()?.saturating_sub(peak_before);
    ensure!(growth < 64 << 20, "the peak memory grew by {growth} bytes");
    Ok(())
}

#[tokio::test]
async fn a_row_of_copy_counts_against_the_memory_of_its_connection() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    login.connect(cluster.node(1)).await?.batch_execute(NOTES).await?;
    let mut stream = open_raw(&login, cluster.node(1)).await?;
    // The condition keeps the row out of the table, which has limits of its own.
    let copy = build_message(b'Q', b"copy notes from stdin where length(body) < 10\0");
    let piece = build_message(b'd', &vec![b'x'; MIB]);
    for (piece_count, expected) in [(12, "G C Z"), (130, "G 53400 Z")] {
        stream.write_all(&[copy.clone(), build_message(b'd', b"1\t")].concat()).await?;
        for _ in 0..piece_count {
            stream.write_all(&piece).await?;
        }
        stream.write_all(&[build_message(b'd', b"\n"), build_message(b'c', b"")].concat()).await?;
        assert_eq!(read_responses(&mut stream).await?.join(" "), expected);
    }
    wait_for_release(&cluster).await
}

#[tokio::test]
async fn unfinished_messages_count_against_the_memory_of_the_node() -> Result<()> {
    const LENGTH: u32 = 120 << 20;
    let (cluster, login) = start_cluster(1).await?;
    let mut senders = Vec::new();
    for _ in 0..4 {
        let mut stream = open_raw(&login, cluster.node(1)).await?;
        stream.write_all(&[&b"Q"[..], &LENGTH.to_be_bytes()[..]].concat()).await?;
        senders.push(stream);
    }
    let is_reserved = || async {
        ensure!(read_gauge(&cluster, MEMORY_BYTES).await? >= 4.0 * f64::from(LENGTH));
        Ok(())
    };
    cluster.wait_until(SOON, "the reservations", is_reserved).await?;
    let client = login.connect(cluster.node(1)).await?;
    let statement = client.prepare("select length($1::text)").await?;
    let value = "x".repeat(33 * MIB);
    let error = client.execute(&statement, &[&value]).await.err().context("it has fit")?;
    ensure!(format!("{error:?}").contains("node_memory_bytes_max"), "{error:?}");
    drop(senders);
    wait_for_release(&cluster).await?;
    client.execute(&statement, &[&value]).await?;
    Ok(())
}
