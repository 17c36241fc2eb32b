//! Tests that a transaction that has spilled rows to the log, and ends without a commit, leaves no
//! rows, index entries, events or locks.

use std::os::fd::AsRawFd;

use anyhow::{Context, Result, ensure};
use cluster_tests::TestNode;
use serde_json::Value;
use tokio::time::timeout;
use tokio_postgres::Client;

use super::readers::{VisibleChanges, check_readers};
use super::{CHANGES, OK, SOON, SpillFixture, TOTALS, TOTALS_BEFORE, expect, wait_for_waiter};
use crate::backups::check;
use crate::disk_full::{TmpfsDisk, move_to_small_disks};

pub(super) const NO_TIMEOUTS: &str =
    "set idle_in_transaction_session_timeout = 0; set transaction_timeout = 0";
/// Inserts a row with the same keys as a spilled one. It blocks until the spilled rows are
/// reverted, and fails if their keys are left behind.
const WRITE_HIDDEN_KEY: &str = "begin; insert into items values (31, 31); rollback";

/// The digest of all stored rows, old versions, index entries and events of the tables.
pub(super) async fn read_digest(fixture: &SpillFixture) -> Result<String> {
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("digest.aero");
    let file = file.to_str().context("an invalid path")?;
    check(&fixture.cluster, &["backup", "create", file], 0, &[]).await;
    let verify = ["backup", "verify", file, "--checksums", "--output", "json"];
    let report: Value = serde_json::from_str(&check(&fixture.cluster, &verify, 0, &[]).await)?;
    report["digest"].as_str().map(str::to_owned).context("no digest")
}

/// Checks that no reader sees the transaction's changes, that its keys can be written again, and
/// that the change feed has no event after the revision `since`.
async fn check_reverted(fixture: &SpillFixture, since: u64) -> Result<()> {
    let client = fixture.connect().await?;
    expect(&client, TOTALS, TOTALS_BEFORE).await?;
    expect(&client, WRITE_HIDDEN_KEY, OK).await?;
    check_readers(fixture, VisibleChanges::None).await?;
    assert_eq!(fixture.read_feed(since).await?, Vec::<Value>::new());
    fixture.cluster.wait_converged(SOON).await.map(drop)
}

/// Checks that nothing of the reverted transactions is still stored, and that a retry commits.
async fn check_freed(fixture: &SpillFixture, digest: &str) -> Result<()> {
    assert_eq!(read_digest(fixture).await?, digest);
    expect(&fixture.begin_with(&CHANGES).await?, "commit", OK).await?;
    check_readers(fixture, VisibleChanges::All).await
}

#[tokio::test]
async fn a_rollback_or_a_disconnect_reverts_spilled_rows() -> Result<()> {
    let fixture = SpillFixture::start(3).await?;
    let digest = read_digest(&fixture).await?;
    let since = fixture.read_revision().await?;
    for count in 1..=CHANGES.len() {
        let owner = fixture.begin_with(&CHANGES[..count]).await?;
        expect(&owner, "rollback", OK).await?;
        check_reverted(&fixture, since).await?;
        drop(fixture.begin_with(&CHANGES[..count]).await?);
        check_reverted(&fixture, since).await?;
    }
    check_freed(&fixture, &digest).await
}

#[tokio::test]
async fn a_cancel_reverts_spilled_rows() -> Result<()> {
    let fixture = SpillFixture::start(3).await?;
    let digest = read_digest(&fixture).await?;
    let since = fixture.read_revision().await?;
    let blocker = fixture.connect().await?;
    expect(&blocker, "select pg_try_advisory_lock(1)", "t").await?;
    for (count, change) in CHANGES.into_iter().enumerate() {
        let owner = fixture.begin_with(&CHANGES[..count]).await?;
        let pid: i32 = owner.query_one("select pg_backend_pid()", &[]).await?.get(0);
        let earlier = fixture.count_batches().await?;
        let block = format!("do $$ begin {change}; perform pg_advisory_xact_lock(1); end $$");
        let cancel = async {
            fixture.wait_for_batches_above(earlier).await?;
            wait_for_waiter(&fixture.cluster, &blocker).await?;
            expect(&blocker, &format!("select pg_cancel_backend({pid})"), "t").await
        };
        tokio::try_join!(expect(&owner, &block, "57014"), cancel)?;
        expect(&owner, "commit", OK).await?;
        check_reverted(&fixture, since).await?;
    }
    check_freed(&fixture, &digest).await
}

/// Fills the disks of nodes 2 and 3 during a transaction, with node `leader` as the leader.
async fn check_full_disk(leader: u64) -> Result<()> {
    const DISK_BYTES: u64 = 320 << 20;
    let fixture = SpillFixture::start(3).await?;
    let cluster = &fixture.cluster;
    cluster.promote(1, SOON).await?;
    let Some(disks) = move_to_small_disks(cluster, &[2, 3], DISK_BYTES).await? else {
        return Ok(());
    };
    cluster.promote(leader, SOON).await?;
    let digest = read_digest(&fixture).await?;
    let since = fixture.read_revision().await?;

    let owner = fixture.begin_with(&CHANGES).await?;
    // This leaves enough space for the nodes to run, but none for growth.
    disks.iter().for_each(|disk| disk.fill_except(DISK_BYTES / 5));
    let grow = "insert into items (id)
        select (select max(id) from items) + n from generate_series(1, 9) n";
    cluster.wait_until(SOON, "a refusal", || expect(&owner, grow, "53100")).await?;
    expect(&owner, "commit", OK).await?;
    check_reverted(&fixture, since).await?;

    disks.iter().for_each(TmpfsDisk::empty);
    let retry = format!("rollback; begin; {grow}; rollback");
    cluster.wait_until(SOON, "free space", || expect(&owner, &retry, OK)).await?;
    check_reverted(&fixture, since).await?;
    check_freed(&fixture, &digest).await
}

#[tokio::test]
async fn full_disks_of_the_leader_and_a_follower_revert_spilled_rows() -> Result<()> {
    check_full_disk(3).await
}

#[tokio::test]
async fn full_disks_of_the_followers_revert_spilled_rows() -> Result<()> {
    check_full_disk(1).await
}

async fn spill_without_timeouts(fixture: &SpillFixture, owner: &Client) -> Result<()> {
    expect(owner, NO_TIMEOUTS, OK).await?;
    fixture.spill(owner, &format!("begin; {}", CHANGES.join(";"))).await
}

/// Checks that a transaction is reverted after the loss of its *relay*, the follower to which its
/// client is connected.
async fn check_lost_relay(
    stop: fn(&TestNode) -> Result<()>,
    recover: fn(&TestNode) -> Result<()>,
) -> Result<()> {
    let fixture = SpillFixture::start(3).await?;
    let cluster = &fixture.cluster;
    let digest = read_digest(&fixture).await?;
    let since = fixture.read_revision().await?;
    let writer = fixture.login.connect(cluster.node(cluster.wait_leader(SOON).await?.id)).await?;
    let relay = cluster.node(fixture.choose_node().await?);
    let owner = fixture.login.connect(relay).await?;
    spill_without_timeouts(&fixture, &owner).await?;

    stop(relay)?;
    expect(&writer, WRITE_HIDDEN_KEY, OK).await?;
    recover(relay)?;
    cluster.wait_ready(SOON).await?;
    ensure!(timeout(SOON, owner.batch_execute("commit")).await?.is_err(), "the commit succeeded");
    check_reverted(&fixture, since).await?;
    check_freed(&fixture, &digest).await
}

#[tokio::test]
async fn a_killed_relay_reverts_spilled_rows() -> Result<()> {
    check_lost_relay(TestNode::kill, TestNode::start).await
}

#[tokio::test]
async fn a_frozen_relay_reverts_spilled_rows() -> Result<()> {
    check_lost_relay(TestNode::pause, TestNode::resume).await
}

/// Makes `socket` ignore all incoming packets, including keepalive probes.
#[allow(unsafe_code)]
fn drop_incoming_packets(socket: &std::net::TcpStream) {
    let code = (libc::BPF_RET | libc::BPF_K) as u16;
    let mut accept_nothing = libc::sock_filter { code, jt: 0, jf: 0, k: 0 };
    let program = libc::sock_fprog { len: 1, filter: &raw mut accept_nothing };
    // SAFETY: the call only reads `program` and its one instruction, which both outlive it.
    let status = unsafe {
        libc::setsockopt(
            socket.as_raw_fd(),
            libc::SOL_SOCKET,
            libc::SO_ATTACH_FILTER,
            (&raw const program).cast(),
            size_of_val(&program) as libc::socklen_t,
        )
    };
    assert_eq!(status, 0, "{}", std::io::Error::last_os_error());
}

#[tokio::test]
#[ignore = "TCP keepalive takes a minute; `deploy/soak tests` runs it"]
async fn a_vanished_client_reverts_spilled_rows() -> Result<()> {
    let fixture = SpillFixture::start(3).await?;
    let digest = read_digest(&fixture).await?;
    let since = fixture.read_revision().await?;
    let node = fixture.cluster.node(fixture.choose_node().await?);
    let socket = std::net::TcpStream::connect(node.postgres_addr())?;
    socket.set_nonblocking(true)?;
    let stream = tokio::net::TcpStream::from_std(socket.try_clone()?)?;
    let config: tokio_postgres::Config = fixture.login.url(node).parse()?;
    let (owner, connection) = config.connect_raw(stream, tokio_postgres::NoTls).await?;
    tokio::spawn(connection);
    spill_without_timeouts(&fixture, &owner).await?;

    drop_incoming_packets(&socket);
    let writer = fixture.connect().await?;
    expect(&writer, "set statement_timeout = 0; set lock_timeout = 0", OK).await?;
    timeout(SOON * 4, writer.batch_execute(WRITE_HIDDEN_KEY)).await??;
    ensure!(!owner.is_closed(), "the client has noticed the end of its connection");
    check_reverted(&fixture, since).await?;
    check_freed(&fixture, &digest).await
}
