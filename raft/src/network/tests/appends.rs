//! Entries and heartbeats.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use futures::stream::{self, Stream, StreamExt};
use openraft::RaftNetworkFactory;
use openraft::errors::RPCError;
use openraft::network::NetStreamAppend;
use openraft::raft::AppendError;
use tokio::time::Instant;

use crate::base::types::Vote;

use super::super::wire::Append;
use super::fake::*;

#[tokio::test]
async fn append_stream_keeps_order_and_is_pipelined() {
    let server = TestPeerServer::start(FakeRaft::default()).await;
    // Without pipelining, the first response would never arrive.
    server.raft.answers_after.store(40, Ordering::SeqCst);
    let mut node = client(&server).await;
    let input = stream::iter((0..100).map(|index| append(index, 10)));
    let answers = node.stream_append(input, soft_ttl(1000)).await.unwrap();
    let answers: Vec<_> = answers.map(|answer| answer.unwrap().unwrap()).collect().await;
    assert_eq!(answers, (0..100).map(|index| Some(log_id(index))).collect::<Vec<_>>());
    let appended = server.raft.appended.lock();
    assert_eq!(appended.len(), 100);
    for (index, request) in appended.iter().enumerate() {
        let sent = append(index as u64, 10);
        assert_eq!((&request.vote, &request.prev_log_id), (&sent.vote, &sent.prev_log_id));
        assert_eq!(request.entries, sent.entries);
    }
}

/// A member's next entry may be purged while its stream is open. openraft then repeats an empty
/// request forever, and switches to a snapshot only when the stream ends.
#[tokio::test]
async fn append_stream_ends_when_its_next_entry_was_purged() {
    let server = TestPeerServer::start(FakeRaft::default()).await;
    let mut node = client_of_purged(&server, 10).await;
    let empty = |index| Append { entries: Vec::new(), ..append(index, 1) };
    let input = stream::iter([empty(5), empty(5)]).chain(stream::pending());
    let answers = node.stream_append(input, soft_ttl(1000)).await.unwrap();
    let last = answers.collect::<Vec<_>>().await.pop();
    assert!(matches!(last, Some(Err(RPCError::Network(_)))), "{last:?}");
    // A stream's first request may probe for where the logs match.
    let answers = node.stream_append(stream::iter([empty(5)]), soft_ttl(1000)).await.unwrap();
    assert_eq!(answers.map(|answer| answer.is_ok()).collect::<Vec<_>>().await, [true]);
    // An up-to-date member learns of commits through empty requests.
    let input = stream::iter([empty(10), empty(10)]);
    let answers = node.stream_append(input, soft_ttl(1000)).await.unwrap();
    assert_eq!(answers.map(|answer| answer.is_ok()).collect::<Vec<_>>().await, [true, true]);
}

/// openraft purges nothing that a stream needs, so a slow member's stream must not wait for it.
#[tokio::test]
async fn append_stream_ends_when_an_entry_in_flight_is_released() {
    let server = TestPeerServer::start(FakeRaft::default()).await;
    server.raft.answers_after.store(usize::MAX, Ordering::SeqCst);
    let mut network = network();
    let mut node = network.new_client(NODE, &server.peer()).await;
    let input = stream::iter([append(5, 1)]).chain(stream::pending());
    let mut answers = node.stream_append(input, soft_ttl(20_000)).await.unwrap();
    network.retention.release_before(5);
    assert!(futures::FutureExt::now_or_never(answers.next()).is_none(), "its entry is still kept");
    network.retention.release_before(6);
    let answer = answers.next().await;
    assert!(matches!(answer, Some(Err(RPCError::Network(_)))), "{answer:?}");
}

#[tokio::test]
async fn entries_replace_commit_notices_and_the_last_notice_arrives() {
    const WRITES: u64 = 2_000;
    for is_left_open in [true, false] {
        let server = TestPeerServer::start(FakeRaft::default()).await;
        let mut node = client(&server).await;
        let notice = |index| Append {
            entries: Vec::new(),
            leader_commit: Some(log_id(index)),
            ..append(index + 1, 1)
        };
        let writes = (0..WRITES).flat_map(move |index| [append(index, 1), notice(index)]);
        let input = stream::iter(writes).chain(stream::pending().take(usize::from(is_left_open)));
        let mut answers = node.stream_append(input, soft_ttl(5000)).await.unwrap();
        let is_last = |it: &Append| it.leader_commit == Some(log_id(WRITES - 1));
        while !server.raft.appended.lock().last().is_some_and(is_last) {
            answers.next().await.unwrap().unwrap().unwrap();
        }
        let appended = server.raft.appended.lock();
        let notices = appended.iter().filter(|it| it.entries.is_empty()).count() as u64;
        assert_eq!(appended.len() as u64 - notices, WRITES);
        assert!(notices < WRITES, "no notice was replaced");
    }
}

#[tokio::test]
async fn append_requests_in_flight_are_bounded() {
    let server = TestPeerServer::start(FakeRaft::default()).await;
    server.raft.answers_after.store(usize::MAX, Ordering::SeqCst);
    let mut node = client(&server).await;
    let input = stream::iter((0..1000).map(|index| append(index, 10)));
    let mut answers = node.stream_append(input, soft_ttl(100)).await.unwrap();
    assert!(matches!(answers.next().await, Some(Err(RPCError::Timeout(_)))));
    assert!(answers.next().await.is_none());
    assert_eq!(server.raft.appended.lock().len(), options().append_in_flight_max);
}

#[tokio::test]
async fn append_stream_carries_big_entries() {
    let server = TestPeerServer::start(FakeRaft::default()).await;
    let mut node = client(&server).await;
    let input = stream::iter((0..4).map(|index| append(index, 20 << 20)));
    let answers = node.stream_append(input, soft_ttl(5000)).await.unwrap();
    let answers: Vec<_> = answers.map(|answer| answer.unwrap().unwrap()).collect().await;
    assert_eq!(answers.last(), Some(&Some(log_id(3))));
    assert_eq!(server.raft.appended.lock()[3].entries, append(3, 20 << 20).entries);
}

/// An earlier version's log can end with a large, uncommitted entry, which cannot be purged.
#[tokio::test]
async fn append_stream_carries_the_largest_entry_of_an_earlier_version() {
    let server = TestPeerServer::start(FakeRaft::default()).await;
    let mut node = client(&server).await;
    let input = stream::iter([append(0, 10), append(1, 56 << 20), append(2, 10)]);
    let responses = node.stream_append(input, soft_ttl(5000)).await.unwrap();
    let matched = responses.map(|response| response.unwrap().unwrap().unwrap().index());
    assert_eq!(matched.collect::<Vec<_>>().await, [0, 1, 2]);
}

#[tokio::test]
async fn append_refusals_arrive_and_end_the_stream() {
    for (refusal, index) in [
        (AppendError::Conflict { log_id: log_id(1), hint: None }, 2),
        (AppendError::HigherVote(Vote::new(9, 7)), 2),
    ] {
        let server = TestPeerServer::start(FakeRaft::default()).await;
        let said = refusal.clone();
        *server.raft.answer.lock() = Some(Box::new(move |request| {
            let id = request.entries[0].log_id;
            if id.index() == index { Err(said.clone()) } else { Ok(Some(id)) }
        }));
        let mut node = client(&server).await;
        let input = stream::iter((0..10).map(|index| append(index, 10))).chain(stream::pending());
        let answers = node.stream_append(input.boxed(), soft_ttl(1000)).await.unwrap();
        let answers: Vec<_> = answers.map(|answer| answer.unwrap()).collect().await;
        assert_eq!(answers, [Ok(Some(log_id(0))), Ok(Some(log_id(1))), Err(refusal)]);
    }
}

#[tokio::test]
async fn append_stream_survives_idle_times_and_detects_a_silent_node() {
    let server = TestPeerServer::start(FakeRaft::default()).await;
    let mut node = client(&server).await;
    let (requests, input) = tokio::sync::mpsc::channel(1);
    let input = tokio_stream::wrappers::ReceiverStream::new(input);
    // The stream opens with its first request.
    requests.send(append(0, 10)).await.unwrap();
    let mut answers = node.stream_append(input, soft_ttl(10)).await.unwrap();
    assert!(matches!(answers.next().await, Some(Ok(Ok(_)))));
    let idle = tokio::time::timeout(options().append_stall_timeout * 2, answers.next()).await;
    assert!(idle.is_err(), "nothing was asked, so nothing is missing");

    *server.raft.answer.lock() = None;
    requests.send(append(1, 10)).await.unwrap();
    let began = Instant::now();
    assert!(matches!(answers.next().await, Some(Err(RPCError::Timeout(_)))));
    assert!(began.elapsed() >= options().append_stall_timeout);
    assert!(began.elapsed() < options().append_stall_timeout * 3);
}

#[tokio::test]
async fn append_stream_reconnects_to_a_node_that_was_unreachable() {
    let server = TestPeerServer::start(FakeRaft::default()).await;
    let addr = server.addr.clone();
    let mut node = client(&server).await;
    let (requests, input) = tokio::sync::mpsc::channel(1);
    let input = tokio_stream::wrappers::ReceiverStream::new(input);
    // The stream opens with its first request.
    requests.send(append(0, 10)).await.unwrap();
    let mut answers = node.stream_append(input, soft_ttl(100)).await.unwrap();
    assert!(matches!(answers.next().await, Some(Ok(Ok(_)))));

    server.stop.cancel();
    let ended = answers.next().await;
    assert!(matches!(ended, Some(Err(RPCError::Network(_)))), "{ended:?}");
    drop(answers);
    server.served.await.unwrap().unwrap();
    let refused = node.stream_append(stream::iter([append(0, 10)]), soft_ttl(100)).await;
    assert!(matches!(refused.err(), Some(RPCError::Unreachable(_))));

    let again = TestPeerServer::start_at(&addr, server.raft.clone()).await;
    let mut answers =
        node.stream_append(stream::iter([append(1, 10)]), soft_ttl(100)).await.unwrap();
    assert_eq!(answers.next().await.unwrap().unwrap().unwrap(), Some(log_id(1)));
    drop(again);
}

/// Sets a flag when it is dropped.
struct DropFlag<S>(S, Arc<AtomicBool>);

impl<S: Stream<Item = Append> + Unpin> Stream for DropFlag<S> {
    type Item = Append;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Append>> {
        self.0.poll_next_unpin(cx)
    }
}

impl<S> Drop for DropFlag<S> {
    fn drop(&mut self) {
        self.1.store(true, Ordering::SeqCst);
    }
}

#[tokio::test]
async fn append_requests_are_dropped_with_the_answers() {
    let server = TestPeerServer::start(FakeRaft::default()).await;
    let mut node = client(&server).await;
    let dropped = Arc::new(AtomicBool::new(false));
    let input = DropFlag(stream::iter([append(0, 10)]).chain(stream::pending()), dropped.clone());
    let mut answers = node.stream_append(input, soft_ttl(100)).await.unwrap();
    assert!(matches!(answers.next().await, Some(Ok(Ok(_)))));
    assert!(!dropped.load(Ordering::SeqCst));
    drop(answers);
    assert!(dropped.load(Ordering::SeqCst), "openraft's next stream needs what the former holds");
}

#[tokio::test]
async fn heartbeats_go_one_by_one_and_end_with_their_input() {
    let server = TestPeerServer::start(FakeRaft::default()).await;
    let mut node = heartbeat_client(&server).await;
    for _ in 0..3 {
        let mut answers =
            node.stream_append(stream::iter([heartbeat()]), soft_ttl(500)).await.unwrap();
        assert_eq!(answers.next().await.unwrap().unwrap(), Ok(Some(log_id(9))));
        assert!(answers.next().await.is_none());
    }
    assert_eq!(server.raft.heartbeats.load(Ordering::SeqCst), 3);
    assert_eq!(server.raft.appended.lock()[0].leader_commit, Some(log_id(8)));
}

#[tokio::test]
async fn heartbeat_obeys_its_timeout() {
    let server = TestPeerServer::start(FakeRaft::default()).await;
    *server.raft.answer.lock() = None;
    let mut node = heartbeat_client(&server).await;
    let began = Instant::now();
    let mut answers = node.stream_append(stream::iter([heartbeat()]), soft_ttl(50)).await.unwrap();
    assert!(matches!(answers.next().await, Some(Err(RPCError::Timeout(_)))));
    assert!(began.elapsed() < Duration::from_millis(200));
}

#[tokio::test]
async fn heartbeats_do_not_wait_behind_entries_that_do_not_move() {
    let server = TestPeerServer::start(FakeRaft::default()).await;
    // The node accepts no entries, so the replication connection's windows and queues fill up.
    server.raft.answers_after.store(usize::MAX, Ordering::SeqCst);
    let mut factory = network();
    let mut entries = factory.new_client(super::fake::NODE, &server.peer()).await;
    let mut heartbeats = factory.new_heartbeat_client(super::fake::NODE, &server.peer()).await;
    let pushing = async {
        let input = stream::iter((0..64).map(|index| append(index, 4 << 20)));
        let mut answers = entries.stream_append(input, soft_ttl(10_000)).await.unwrap();
        answers.next().await
    };
    let beating = async {
        for _ in 0..10 {
            tokio::time::sleep(Duration::from_millis(20)).await;
            let mut answers =
                heartbeats.stream_append(stream::iter([heartbeat()]), soft_ttl(200)).await.unwrap();
            assert_eq!(answers.next().await.unwrap().unwrap(), Ok(Some(log_id(9))));
        }
    };
    tokio::select! {
        _ = pushing => panic!("the entries were answered"),
        () = beating => {}
    }
}
