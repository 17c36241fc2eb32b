//! Interactive transactions: waits for locks, promotions, failovers and leases.

use std::time::Duration;

use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_engine::view::api_key_id;
use aerodb_proto as proto;
use proto::command::Op;
use proto::savepoint_change::Change;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;

use super::group::{GroupMember, RaftGroup, until};
use super::{KEY, Outcome, PATIENCE, create, insert};
use crate::connections::SLEEPING_REQUESTS_MAX;
use crate::{Error, LeaderConnection, Options, StatementControl, TransactionError};

const INCREMENT: &str = "update notes set n = n::int + 1 returning n";

/// Starts a cluster with one document, whose `n` is 1.
async fn start_group(nodes: u64, tweak: impl Fn(&mut Options)) -> RaftGroup {
    let group = RaftGroup::start(nodes, |options| {
        // An election on a busy machine would abort the transactions.
        options.election_min = Duration::from_millis(800);
        options.election_max = Duration::from_millis(1_200);
        tweak(options);
    })
    .await;
    let member = group.node(1);
    member.write(create()).await;
    member.write(insert("a")).await;
    group
}

fn build_caller() -> Option<proto::Caller> {
    Some(proto::Caller { key_id: api_key_id(KEY), ..Default::default() })
}

fn build_run(sql: &str) -> proto::RunSql {
    proto::RunSql { statements: vec![sql.to_owned()], ..Default::default() }
}

/// The rows as JSON, or the SQLSTATE of a refusal.
fn describe(outcome: proto::Outcome) -> String {
    match outcome.result {
        Some(Outcome::Sql(sql)) => {
            sql.results.iter().map(|result| String::from_utf8_lossy(&result.json)).collect()
        }
        Some(Outcome::Refusal(proto::Refusal { sql: Some(failure), .. })) => failure.sqlstate,
        other => panic!("{other:?}"),
    }
}

async fn run_with(
    connection: &mut LeaderConnection,
    sql: &str,
    control: &StatementControl,
) -> Result<String, TransactionError> {
    let action = Some(proto::interactive_request::Action::Run(build_run(sql)));
    let is_write = sql.starts_with("update");
    let request = proto::InteractiveRequest {
        caller: build_caller(),
        action,
        is_write,
        is_point: is_write,
        ..Default::default()
    };
    connection
        .run_request(request, proto::IsolationLevel::ReadCommitted, control)
        .await
        .map(describe)
}

async fn run(connection: &mut LeaderConnection, sql: &str) -> Result<String, TransactionError> {
    let control = StatementControl { statement_timeout: Some(PATIENCE), ..Default::default() };
    run_with(connection, sql, &control).await
}

async fn commit(connection: &mut LeaderConnection) {
    let command = proto::Command { caller: build_caller(), ..Default::default() };
    let outcome = connection.commit(command, &StatementControl::default()).await.unwrap();
    assert_eq!(describe(outcome), "");
}

async fn increment_inline(member: &GroupMember, limit: Duration) -> Result<String, Error> {
    member.try_write(Op::RunSql(build_run(INCREMENT)), limit).await.map(describe)
}

async fn wait_for_waiters(leader: &GroupMember, count: i64) {
    let waiters = &leader.node.upkeep.metrics.transactions.lock_waiters;
    until("the waiters", || (waiters.get() == count).then_some(())).await;
}

/// Takes all but `free_count` of the permits for running requests, as long statements would.
fn occupy_permits(leader: &GroupMember, free_count: usize) -> OwnedSemaphorePermit {
    let permits = leader.node.consensus.proposer.host().running_requests.clone();
    let count = u32::try_from(permits.available_permits() - free_count).unwrap();
    permits.try_acquire_many_owned(count).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_never_sleeps_in_decide() {
    let group = start_group(1, |_| {}).await;
    let request = build_run("update notes set n = n::int + 1 where pg_sleep(0.01) is not null");
    let autocommit = proto::RunSql { connection: Some(Box::default()), ..request.clone() };
    let outcome = group.node(1).try_write(Op::RunSql(autocommit), PATIENCE).await.unwrap();
    assert_eq!(describe(outcome), sqlstate::NO_ACTIVE_SQL_TRANSACTION);
    let outcome = group.node(1).try_write(Op::RunSql(request), PATIENCE).await.unwrap();
    assert_eq!(describe(outcome), sqlstate::FEATURE_NOT_SUPPORTED);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sleeping_statement_lets_another_one_run() {
    let group = start_group(1, |_| {}).await;
    let member = group.node(1);
    let _occupied = occupy_permits(member, 1);
    let mut sleeper = member.handle.open_connection(1);
    let mut other = member.handle.open_connection(2);
    let request =
        proto::RunSql { connection: Some(Box::default()), ..build_run("select pg_sleep(600)") };
    let action = Some(proto::interactive_request::Action::Run(request));
    let interactive =
        proto::InteractiveRequest { caller: build_caller(), action, ..Default::default() };
    let control = StatementControl::default();
    let reading = async {
        let sleeping = &member.node.consensus.proposer.host().sleeping_requests;
        until("the sleep", || (sleeping.available_permits() < SLEEPING_REQUESTS_MAX).then_some(()))
            .await;
        let read = timeout(PATIENCE, run_with(&mut other, "select 1", &control)).await;
        control.cancel.cancel();
        read
    };
    let (slept, read) = tokio::join!(
        sleeper.run_request(interactive, proto::IsolationLevel::ReadCommitted, &control),
        reading
    );
    assert_eq!(read.expect("the sleep has kept its permit").unwrap(), "[[1]]");
    assert_eq!(slept, Err(TransactionError::Cancelled));
}

#[tokio::test(flavor = "multi_thread")]
async fn commits_and_rollbacks_do_not_wait_for_running_statements() {
    let group = start_group(1, |_| {}).await;
    let member = group.node(1);
    // The commit of so many rows needs a thread.
    let build_document =
        |id: u32| proto::NewDocument { id: id.to_string(), fields: r#"{"n":1}"#.into() };
    let documents = (0..300).map(build_document).collect();
    let collection = "notes".to_owned();
    let rows = proto::InsertDocuments { collection, documents, ..Default::default() };
    member.write(Op::Insert(rows)).await;
    let mut writer = member.handle.open_connection(1);
    let mut aborted = member.handle.open_connection(2);
    run(&mut writer, INCREMENT).await.unwrap();
    run(&mut aborted, "select 1").await.unwrap();

    let _occupied = occupy_permits(member, 0);
    let changes = [Change::Create(true), Change::RollBackTo(0)];
    let savepoints = changes.map(|it| proto::SavepointChange { change: Some(it) }).to_vec();
    let request =
        proto::InteractiveRequest { caller: build_caller(), savepoints, ..Default::default() };
    let control = StatementControl::default();
    let undoing = writer.run_request(request, proto::IsolationLevel::ReadCommitted, &control);
    let undone = timeout(PATIENCE, undoing).await.expect("ROLLBACK TO has waited");
    assert_eq!(describe(undone.unwrap()), "");
    timeout(PATIENCE, aborted.roll_back()).await.expect("ROLLBACK has waited");
    timeout(PATIENCE, commit(&mut writer)).await.expect("COMMIT has waited");
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_wait_within_their_deadline_and_cannot_starve_the_commit() {
    let group = start_group(1, |options| options.session_window_max = 1).await;
    let member = group.node(1);
    let mut holder = member.handle.open_connection(1);
    assert_eq!(run(&mut holder, INCREMENT).await.unwrap(), "[[2]]");
    let refused = increment_inline(member, Duration::from_millis(1_900)).await;
    assert_eq!(refused.unwrap(), sqlstate::LOCK_NOT_AVAILABLE);

    // A request that is given up leaves the queue, and has no effect.
    tokio::select! {
        result = increment_inline(member, PATIENCE) => panic!("it did not wait: {result:?}"),
        () = wait_for_waiters(member, 1) => {}
    }
    wait_for_waiters(member, 0).await;

    let committing = async {
        wait_for_waiters(member, 1).await;
        assert!(!member.handle.has_room());
        commit(&mut holder).await;
    };
    let (waited, ()) = tokio::join!(increment_inline(member, PATIENCE), committing);
    assert_eq!(waited.unwrap(), "[[3]]");
}

#[tokio::test(flavor = "multi_thread")]
async fn waits_are_listed_and_interrupted_and_end_with_the_holder() {
    let group = start_group(1, |_| {}).await;
    let member = group.node(1);
    let mut holder = member.handle.open_connection(1);
    let mut waiter = member.handle.open_connection(2);
    run(&mut holder, INCREMENT).await.unwrap();
    let short = Some(Duration::from_millis(20));
    let lock_limit = StatementControl { lock_timeout: short, ..Default::default() };
    let time_limit = StatementControl { statement_timeout: short, ..Default::default() };
    for (control, error) in [
        (lock_limit, TransactionError::LockTimeout),
        (time_limit, TransactionError::StatementTimeout),
    ] {
        assert_eq!(run_with(&mut waiter, INCREMENT, &control).await, Err(error));
        waiter.roll_back().await;
    }

    let control = StatementControl::default();
    let cancelling = async {
        wait_for_waiters(member, 1).await;
        let locks = member.handle.list_locks(PATIENCE).await.unwrap();
        assert_eq!(locks[0].process_id, 2);
        assert_eq!(locks[0].blocking_process_ids, [1]);
        control.cancel.cancel();
    };
    let (cancelled, ()) = tokio::join!(run_with(&mut waiter, INCREMENT, &control), cancelling);
    assert_eq!(cancelled, Err(TransactionError::Cancelled));
    waiter.roll_back().await;

    drop(holder);
    assert_eq!(run(&mut waiter, INCREMENT).await.unwrap(), "[[2]]");
    let paged = run(&mut waiter, "select repeat('x', 10000) from generate_series(1, 300)").await;
    assert_eq!(paged.unwrap().matches('x').count(), 3_000_000);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_transaction_fails_across_promotions() {
    let group = &start_group(3, |_| {}).await;
    let promoted = &tokio_util::sync::CancellationToken::new();
    let clients = (0..6).map(|client: u32| async move {
        let mut connection = group.node(u64::from(client % 3 + 1)).handle.open_connection(client);
        let mut commits: u64 = 0;
        while !promoted.is_cancelled() {
            run(&mut connection, "select 1").await.unwrap();
            run(&mut connection, INCREMENT).await.unwrap();
            commit(&mut connection).await;
            commits += 1;
        }
        commits
    });
    let promoting = async {
        for _ in 0..3 {
            let id = group.leader().await.leader.unwrap();
            let leader = group.node(id);
            let metrics = &leader.node.upkeep.metrics.transactions;
            let enough = metrics.committed.get() + 3;
            until("commits", || (metrics.committed.get() >= enough).then_some(())).await;
            leader.handle.promote(id % 3 + 1, PATIENCE).await.unwrap();
        }
        promoted.cancel();
    };
    let (commits, ()) = tokio::join!(futures::future::join_all(clients), promoting);

    // `n` starts at 1, and the final statement increments it once more.
    let expected = format!("[[{}]]", commits.iter().sum::<u64>() + 2);
    assert_eq!(increment_inline(group.node(1), PATIENCE).await.unwrap(), expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failover_aborts_transactions_and_never_grants_a_session_lock_twice() {
    let group = start_group(3, |_| {}).await;
    let leader = group.leader().await.leader.unwrap();
    let mut locker = group.node(leader).handle.open_connection(1);
    run(&mut locker, "select pg_advisory_lock(7)").await.unwrap();
    commit(&mut locker).await;
    assert!(locker.holds_session_locks());
    locker.claim_locks().unwrap();
    let mut survivor = group.node(leader % 3 + 1).handle.open_connection(2);
    run(&mut survivor, INCREMENT).await.unwrap();

    group.isolate(leader);
    for _ in 0..2 {
        assert_eq!(run(&mut survivor, INCREMENT).await, Err(TransactionError::Lost));
    }
    survivor.roll_back().await;
    assert_eq!(run(&mut survivor, INCREMENT).await.unwrap(), "[[2]]");
    run(&mut survivor, "select pg_advisory_xact_lock(7)").await.unwrap();
    assert!(futures::FutureExt::now_or_never(locker.watch_locks().wait_for_loss()).is_some());
    assert_eq!(run(&mut locker, "select 1").await, Err(TransactionError::LocksLost));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_locks_of_an_unreachable_node_expire() {
    let group = start_group(3, |_| {}).await;
    let leader = group.leader().await.leader.unwrap();
    let follower = leader % 3 + 1;
    let mut holder = group.node(follower).handle.open_connection(1);
    run(&mut holder, INCREMENT).await.unwrap();
    group.isolate(follower);
    // The command is resent several times while it waits.
    let waited = increment_inline(group.node(follower % 3 + 1), PATIENCE).await;
    assert_eq!(waited.unwrap(), "[[2]]");
    assert_eq!(run(&mut holder, INCREMENT).await, Err(TransactionError::Lost));
}

#[tokio::test(flavor = "multi_thread")]
async fn transactions_survive_a_stall_of_the_followers() {
    let group = start_group(3, |_| {}).await;
    let id = group.leader().await.leader.unwrap();
    let leader = group.node(id);
    for follower in group.others(id) {
        group.node(follower).node.consensus.raft.runtime_config().elect(false);
    }
    let mut open = leader.handle.open_connection(1);
    run(&mut open, INCREMENT).await.unwrap();

    group.isolate(id);
    let lease = leader.node.options.election_max;
    until("the lease to expire", || leader.node.quorum_age().filter(|age| *age > lease)).await;
    // Raft rejects the entry of this write.
    assert!(leader.try_write(insert("b"), Duration::from_millis(100)).await.is_err());
    group.net.heal();
    commit(&mut open).await;
    let value = run(&mut open, "select n from notes where id = 'a'").await;
    assert_eq!(value.unwrap(), "[[2]]");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_holder_cannot_commit_on_a_leader_without_a_quorum() {
    let group = start_group(3, |_| {}).await;
    let leader = group.leader().await.leader.unwrap();
    // This opens the node's session, without which a commit would never be sent.
    group.node(leader).write(insert("b")).await;
    let mut reader = group.node(leader).handle.open_connection(1);
    run(&mut reader, "select pg_advisory_xact_lock(1)").await.unwrap();
    let mut writer = group.node(leader).handle.open_connection(2);
    run(&mut writer, "select pg_advisory_lock(2)").await.unwrap();
    run(&mut writer, INCREMENT).await.unwrap();
    writer.claim_locks().unwrap();

    group.isolate(leader);
    let command = proto::Command { caller: build_caller(), ..Default::default() };
    let control = StatementControl::default();
    let loss = writer.watch_locks().wait_for_loss();
    let writing = async {
        tokio::select! {
            error = loss => error,
            result = writer.commit(command.clone(), &control) => result.unwrap_err(),
        }
    };
    let (read, written) = tokio::join!(reader.commit(command.clone(), &control), writing);
    assert_eq!(read, Err(TransactionError::Lost));
    assert_eq!(written, TransactionError::OutcomeUnknown);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_isolated_leader_returns_only_results_that_a_commit_must_confirm() {
    let group = start_group(3, |_| {}).await;
    let id = group.leader().await.leader.unwrap();
    let [mut reader, mut failing, mut locker, mut empty] =
        [1, 2, 3, 4].map(|process_id| group.node(id).handle.open_connection(process_id));
    for connection in [&mut reader, &mut failing, &mut locker, &mut empty] {
        run(connection, "select 1").await.unwrap();
    }

    group.isolate(id);
    assert_eq!(run(&mut locker, INCREMENT).await.unwrap(), "[[2]]");
    assert_eq!(run(&mut locker, "select n from notes").await.unwrap(), "[[2]]");
    let update = "update notes set n = 0 where id = 'b' returning n";
    assert_eq!(run(&mut empty, update).await.unwrap(), "[]");

    let command = proto::Command { caller: build_caller(), ..Default::default() };
    let control = StatementControl::default();
    let (read, failed, locked, committed) = tokio::join!(
        run(&mut reader, "select n from notes"),
        run(&mut failing, "update missing set n = 0"),
        run(&mut locker, "select pg_advisory_xact_lock(1)"),
        empty.commit(command, &control),
    );
    for result in [read, failed, locked, committed.map(describe)] {
        assert_eq!(result, Err(TransactionError::Lost));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_frees_its_slot_although_the_lease_stays() {
    let group = start_group(3, |_| {}).await;
    let id = group.leader().await.leader.unwrap();
    let open = &group.node(id).node.upkeep.metrics.transactions.open;
    for (node_id, values) in [(id, 2..4), (id % 3 + 1, 4..6)] {
        let mut connection = group.node(node_id).handle.open_connection(1);
        for value in values {
            assert_eq!(run(&mut connection, INCREMENT).await.unwrap(), format!("[[{value}]]"));
            commit(&mut connection).await;
            assert_eq!(open.get(), 0);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_point_statement_that_needs_a_thread_takes_effect_once() {
    let group = start_group(1, |_| {}).await;
    let mut connection = group.node(1).handle.open_connection(1);
    let slow = format!("{INCREMENT}, (select count(*) from generate_series(1, 100000))");
    assert_eq!(run(&mut connection, &slow).await.unwrap(), "[[2,100000]]");
    assert_eq!(run(&mut connection, INCREMENT).await.unwrap(), "[[3]]");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_after_a_partition_has_a_known_outcome() {
    let group = start_group(3, |_| {}).await;
    let leader = group.leader().await.leader.unwrap();
    let follower = group.node(leader % 3 + 1);
    // This opens the node's session, without which a commit would never be sent.
    follower.write(insert("b")).await;
    let mut connection = follower.handle.open_connection(1);
    run(&mut connection, INCREMENT).await.unwrap();

    group.isolate(leader);
    let is_silent = |age: &Duration| *age > Duration::from_millis(500);
    until("the silence", || group.node(leader).node.majority_response_age().filter(is_silent))
        .await;
    group.isolate(leader % 3 + 1);
    let command = proto::Command { caller: build_caller(), ..Default::default() };
    let committed = connection.commit(command, &StatementControl::default()).await;
    assert_eq!(committed, Err(TransactionError::Lost));
}
