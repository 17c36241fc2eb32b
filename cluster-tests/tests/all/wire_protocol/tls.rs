//! Connections over TLS, with the node's HTTPS certificate.

use anyhow::{Context, Result, ensure};
use cluster_tests::{
    PortLease, PostgresServer, SERVICE_KEY, binary, make_certificates, skip_test, wait_until,
};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::process::Command;
use tokio::time::timeout;

use super::SOON;
use crate::tls::SeparateServer;

const TLS_REQUEST: &[u8] = b"\0\0\0\x08\x04\xd2\x16\x2f";

async fn read_output(command: &mut Command) -> Result<String> {
    let output = timeout(SOON, command.kill_on_drop(true).output()).await??;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

#[tokio::test]
async fn psql_verifies_the_certificate_and_early_plaintext_is_refused() -> Result<()> {
    let Ok(binaries) = PostgresServer::find_binaries() else {
        skip_test("psql is missing; run deploy/test all");
        return Ok(());
    };
    let directory = tempfile::tempdir()?;
    let path = |name: &str| directory.path().join(name).display().to_string();
    make_certificates(&binary()?, &directory.path().join("certs"), ["db=127.0.0.1".to_owned()])?;
    let authority = path("certs/ca.crt");
    let http = PortLease::take()?;
    let peer = PortLease::take()?;
    let postgres = PortLease::take()?;
    let flags = [
        ("--node-id", "1".to_owned()),
        ("--data-dir", path("data")),
        ("--http-addr", http.addr()),
        ("--peer-addr", peer.addr()),
        ("--peers", format!("1={}", peer.addr())),
        ("--postgres-addr", postgres.addr()),
        ("--https-cert", path("certs/db/node.crt")),
        ("--https-key", path("certs/db/node.key")),
    ];
    let _node = SeparateServer::start(&flags, &directory.path().join("log"));
    let create_login = || async {
        let mut command = Command::new(binary()?);
        command.args(["api-key", "create", "app", "--kind=service", "--database-user=app"]);
        command.args([
            "--output=json",
            "--url",
            &format!("https://{}", http.addr()),
            "--ca",
            &authority,
        ]);
        read_output(command.env("AERODB_TOKEN", SERVICE_KEY)).await
    };
    let login: Value = serde_json::from_str(&wait_until(SOON, "a login", create_login).await?)?;
    let password = login["key"].as_str().context("not an API key")?;

    let url = format!("postgresql://app:{password}@{}/postgres", postgres.addr());
    let mut psql = Command::new(binaries.join("psql"));
    psql.args(["-XAt", "-d", &url, "-c", "select repeat('x', 100000)"]);
    psql.env("PGSSLMODE", "verify-full").env("PGSSLROOTCERT", &authority);
    assert_eq!(read_output(&mut psql).await?.trim().len(), 100_000);

    // Bytes between the TLS request and the handshake must cause an `ErrorResponse`.
    let mut stream = TcpStream::connect(postgres.addr()).await?;
    stream.write_all(&[TLS_REQUEST, &b"plaintext"[..]].concat()).await?;
    assert_eq!(timeout(SOON, stream.read_u8()).await??, b'E');
    Ok(())
}
