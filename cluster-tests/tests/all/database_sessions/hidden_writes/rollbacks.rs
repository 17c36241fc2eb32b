//! A transaction that ends without a commit leaves no rows, index entries, events or locks.

use anyhow::Result;
use serde_json::Value;

use super::readers::{VisibleChanges, check_readers};
use super::{CHANGES, OK, SOON, SpillFixture, TOTALS, TOTALS_BEFORE, expect, wait_for_waiter};

async fn check_reverted(fixture: &SpillFixture, since: u64) -> Result<()> {
    let client = fixture.connect().await?;
    expect(&client, TOTALS, TOTALS_BEFORE).await?;
    // This waits for the revert, and needs the keys of a hidden row.
    expect(&client, "begin; insert into items values (31, 31); rollback", OK).await?;
    check_readers(fixture, VisibleChanges::None).await?;
    assert_eq!(fixture.read_feed(since).await?, Vec::<Value>::new());
    fixture.cluster.wait_converged(SOON).await.map(drop)
}

async fn check_retry_commits(fixture: &SpillFixture) -> Result<()> {
    expect(&fixture.begin_with(&CHANGES).await?, "commit", OK).await?;
    check_readers(fixture, VisibleChanges::All).await
}

#[tokio::test]
async fn a_rollback_or_a_disconnect_reverts_spilled_rows() -> Result<()> {
    let fixture = SpillFixture::start(3).await?;
    let since = fixture.read_revision().await?;
    for count in 1..=CHANGES.len() {
        let owner = fixture.begin_with(&CHANGES[..count]).await?;
        expect(&owner, "rollback", OK).await?;
        check_reverted(&fixture, since).await?;
        drop(fixture.begin_with(&CHANGES[..count]).await?);
        check_reverted(&fixture, since).await?;
    }
    check_retry_commits(&fixture).await
}

#[tokio::test]
async fn a_cancel_reverts_spilled_rows() -> Result<()> {
    let fixture = SpillFixture::start(3).await?;
    let since = fixture.read_revision().await?;
    let blocker = fixture.connect().await?;
    expect(&blocker, "select pg_try_advisory_lock(1)", "t").await?;
    for (count, change) in CHANGES.into_iter().enumerate() {
        let owner = fixture.begin_with(&CHANGES[..count]).await?;
        let pid: i32 = owner.query_one("select pg_backend_pid()", &[]).await?.get(0);
        let earlier = fixture.count_steps().await?;
        let block = format!("do $$ begin {change}; perform pg_advisory_xact_lock(1); end $$");
        let cancel = async {
            fixture.wait_for_steps_above(earlier).await?;
            wait_for_waiter(&fixture.cluster, &blocker).await?;
            expect(&blocker, &format!("select pg_cancel_backend({pid})"), "t").await
        };
        tokio::try_join!(expect(&owner, &block, "57014"), cancel)?;
        expect(&owner, "commit", OK).await?;
        check_reverted(&fixture, since).await?;
    }
    check_retry_commits(&fixture).await
}

#[tokio::test]
async fn a_new_leader_reverts_spilled_rows() -> Result<()> {
    let fixture = SpillFixture::start(3).await?;
    let cluster = &fixture.cluster;
    let since = fixture.read_revision().await?;
    for count in 1..=CHANGES.len() {
        let leader = cluster.wait_leader(SOON).await?;
        let owner = fixture.begin_with(&CHANGES[..count]).await?;
        cluster.node(leader.id).kill()?;
        cluster.wait_leader_after(leader.term, SOON).await?;
        expect(&owner, "commit", "40001").await?;
        expect(&owner, TOTALS, TOTALS_BEFORE).await?;
        cluster.node(leader.id).start()?;
        cluster.wait_ready(SOON).await?;
        check_reverted(&fixture, since).await?;
    }
    check_retry_commits(&fixture).await
}
