//! `aerodb move` accepts intact dumps of the real tools, and exits with an error for damaged ones.

use std::path::Path;

use cluster_tests::binary;
use tokio::net::TcpSocket;
use tokio::process::Command;

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../node/migration/src/fixtures");

fn read_fixture(name: &str) -> Vec<u8> {
    std::fs::read(Path::new(FIXTURES).join(name)).unwrap()
}

fn find_last(content: &[u8], marker: &[u8]) -> usize {
    content.windows(marker.len()).rposition(|window| window == marker).unwrap()
}

/// Requests the report for a dump, and checks the exit code and the output.
async fn check_report(dump: &[u8], code: i32, expected: &str) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("dump");
    std::fs::write(&path, dump).unwrap();
    check_source_report(&path, code, expected).await;
}

/// Does the same for a path or a connection string.
pub(super) async fn check_source_report(source: &Path, code: i32, expected: &str) {
    let directory = tempfile::tempdir().unwrap();
    // A report needs no cluster. The port is reserved, and never listening.
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let output = Command::new(binary().unwrap())
        .arg("move")
        .arg(source)
        .arg("--report")
        .env("AERODB_URL", format!("http://{}", socket.local_addr().unwrap()))
        .env("AERODB_STATE_DIR", directory.path().join("state"))
        .output()
        .await
        .unwrap();
    let shown = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(code), "{shown}");
    assert!(shown.contains(expected), "{expected}: {shown}");
}

#[tokio::test]
async fn damaged_mongodump_archive_fails() {
    let mut archive = read_fixture("mongodb/shop.archive");
    let terminator = [0xff; 4];
    let last_block = find_last(&archive[..archive.len() - 4], &terminator) + terminator.len();
    check_report(&archive[..last_block], 1, "has no end marker").await;
    let value = find_last(&archive, b"Refund");
    archive[value] = b'r';
    check_report(&archive, 1, "the checksum of `shop.payments` does not match").await;
}

#[tokio::test]
async fn damaged_pg_dump_archive_fails() {
    let mut archive = read_fixture("postgres/archive.tar");
    let name = find_last(&archive, b"restore.sql");
    archive[name] = b'R';
    check_report(&archive, 1, "the checksum of a TAR header does not match").await;
}

#[tokio::test]
async fn archive_from_redirected_pg_dump_is_read() {
    check_report(&read_fixture("postgres/redirected.dump"), 0, "public.jars").await;
}

#[tokio::test]
async fn report_names_what_is_dropped_or_cannot_be_verified() {
    let (archive, script) = (read_fixture("mongodb/oplog.archive"), b"CREATE TABLE t (id text);");
    tokio::join!(
        check_report(&archive, 0, "the oplog is not replayed"),
        check_report(&archive, 0, "`steps.at` is a string instead of a date"),
        check_report(script, 0, "Could not be verified:\n  dump: no end marker"),
    );
}
