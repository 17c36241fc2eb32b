//! Malformed and oversized messages.
//!
//! Expected responses are SQLSTATEs and the protocol's message tags: `R` authentication request,
//! `1` parsed, `2` bound, `T` row description, `D` row, `C` complete, and `Z` ready for a query.

use anyhow::Result;
use cluster_tests::{DatabaseLogin, TestNode};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_postgres::{Config, NoTls};

use super::{SOON, read_sqlstate, start_cluster};

/// Logs in, and returns the socket for sending raw messages.
pub(super) async fn open_raw(login: &DatabaseLogin, node: &TestNode) -> Result<TcpStream> {
    let mut stream = TcpStream::connect(node.postgres_addr()).await?;
    drop(login.url(node).parse::<Config>()?.connect_raw(&mut stream, NoTls).await?);
    Ok(stream)
}

pub(super) fn build_message(tag: u8, body: &[u8]) -> Vec<u8> {
    [&[tag][..], &(body.len() as u32 + 4).to_be_bytes()[..], body].concat()
}

/// The tags of the responses up to `ReadyForQuery` or the end, with the SQLSTATE for an error.
pub(super) async fn read_responses(stream: &mut TcpStream) -> Result<Vec<String>> {
    let mut responses = Vec::new();
    while let Ok(tag) = timeout(SOON, stream.read_u8()).await? {
        let mut body = vec![0_u8; stream.read_u32().await? as usize - 4];
        stream.read_exact(&mut body).await?;
        if tag == b'E' {
            let fields = str::from_utf8(&body)?.split('\0');
            responses.extend(fields.filter_map(|it| it.strip_prefix('C')).map(str::to_owned));
        } else {
            responses.push(char::from(tag).to_string());
        }
        if tag == b'Z' {
            break;
        }
    }
    Ok(responses)
}

#[tokio::test]
async fn a_bad_message_affects_only_its_connection() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let node = cluster.node(1);
    let bystander = login.connect(node).await?;
    for (bytes, expected) in [
        // Not PostgreSQL; protocol 2.0; an unterminated parameter; a query before authentication.
        (&b"GET / HTTP/1.1\r\n\r\n"[..], "08P01"),
        (&b"\0\0\0\x08\0\x02\0\0"[..], "0A000"),
        (&b"\0\0\0\x0c\0\x03\0\0user"[..], "08P01"),
        (&b"\0\0\0\x10\0\x03\0\0user\0a\0\0Q\0\0\0\x05\0"[..], "R 08P01"),
        // A password message of 64 KiB.
        (&b"\0\0\0\x10\0\x03\0\0user\0a\0\0p\0\x01\0\0"[..], "R 08P01"),
    ] {
        let mut stream = TcpStream::connect(node.postgres_addr()).await?;
        stream.write_all(bytes).await?;
        assert_eq!(read_responses(&mut stream).await?.join(" "), expected, "{bytes:?}");
    }
    let bind = |body: &[u8]| {
        let parse = build_message(b'P', b"\0select $1::int2\0\0\0");
        let execute = build_message(b'E', &[0; 5]);
        [parse, build_message(b'B', body), execute, build_message(b'S', b"")].concat()
    };
    for (bytes, expected) in [
        // Invalid lengths and an unknown tag close the connection.
        (b"Q\0\0\0\x03".to_vec(), "08P01"),
        (b"Q\xff\xff\xff\xff".to_vec(), "08P01"),
        (build_message(b'?', b""), "08P01"),
        // A missing terminator and invalid UTF-8 fail only the query.
        (build_message(b'Q', b"select 1"), "08P01 Z"),
        (build_message(b'Q', b"select '\xff'\0"), "22021 Z"),
        // Bind messages: truncated, without the parameter, with three bytes for `int2`, and valid.
        (bind(b"\0\0\xff\xff"), "1 08P01 Z"),
        (bind(b"\0\0\0\0\0\0\0\0"), "1 08P01 Z"),
        (bind(b"\0\0\0\x01\0\x01\0\x01\0\0\0\x03abc\0\0"), "1 22P03 Z"),
        (bind(b"\0\0\0\x01\0\x01\0\x01\0\0\0\x02ab\0\0"), "1 2 D C Z"),
    ] {
        let mut stream = open_raw(&login, node).await?;
        stream.write_all(&bytes).await?;
        assert_eq!(read_responses(&mut stream).await?.join(" "), expected);
    }
    Ok(bystander.batch_execute("select 1").await?)
}

#[tokio::test]
async fn portals_cannot_exceed_the_memory_of_their_connection() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let mut client = login.connect(cluster.node(1)).await?;
    let statement = client.prepare("select length($1::bytea)").await?;
    let value = vec![0_u8; 4 << 20];
    let transaction = client.transaction().await?;
    let mut portals = Vec::new();
    let refusal = loop {
        match transaction.bind(&statement, &[&value]).await {
            Ok(portal) if portals.len() < 32 => portals.push(portal),
            result => break read_sqlstate(result),
        }
    };
    assert_eq!(refusal, "53400");
    transaction.rollback().await?;
    client.execute(&statement, &[&value]).await?;
    Ok(())
}

#[tokio::test]
async fn a_statement_with_changed_columns_fails_at_bind() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let client = login.connect(cluster.node(1)).await?;
    client.batch_execute("create table drafts (id int primary key)").await?;
    let mut stream = open_raw(&login, cluster.node(1)).await?;
    let sync = build_message(b'S', b"");
    stream.write_all(&build_message(b'P', b"s\0select * from drafts\0\0\0")).await?;
    stream.write_all(&sync).await?;
    assert_eq!(read_responses(&mut stream).await?.join(" "), "1 Z");
    let bind = [build_message(b'B', b"\0s\0\0\0\0\0\0\0"), sync].concat();
    for (change, expected) in [
        ("create table unrelated (id int)", "2 Z"),
        ("alter table drafts add title text", "0A000 Z"),
        ("drop table drafts", "42P01 Z"),
    ] {
        client.batch_execute(change).await?;
        stream.write_all(&bind).await?;
        assert_eq!(read_responses(&mut stream).await?.join(" "), expected, "{change}");
    }
    Ok(())
}
