//! Channels of one node, over a real log.

use std::sync::Arc;

use futures::StreamExt;

use super::*;
use aerodb_api_http::budget::BudgetCaller;
use aerodb_api_realtime::hub::{
    ChannelEvent, ChannelEventKind, ChannelHub, ChannelId, EventQueue, JoinOptions, MessagePayload,
    QueueSender, ReplayRange, queue,
};

fn id(topic: &str) -> ChannelId {
    ChannelId { topic: topic.into(), private: false }
}

fn open_queue(api: &TestApi) -> (QueueSender, EventQueue) {
    queue(api.state.front().budgets().sockets.open(BudgetCaller::Network(None)))
}

fn number(n: u64) -> MessagePayload {
    MessagePayload::Json(n.to_string().into())
}

async fn next(queue: &mut EventQueue) -> Arc<ChannelEvent> {
    timeout(PATIENCE, queue.next()).await.expect("something is heard").unwrap()
}

/// The number that a message carries, and its revision where the topic is persistent.
fn read(heard: &ChannelEvent) -> Option<(u64, u64)> {
    let ChannelEventKind::Broadcast(broadcast) = &heard.event else { return None };
    let number = std::str::from_utf8(broadcast.payload.bytes()).unwrap().parse().unwrap();
    Some((number, broadcast.log_position.as_ref().map_or(0, |kept| kept.revision)))
}

/// A member that reads nothing delays no other member, and is told that it missed messages.
#[tokio::test(flavor = "multi_thread")]
async fn channel_members_that_are_slow_learn_of_missed_messages() {
    let api = TestApi::start().await;
    let hub = ChannelHub::start(api.state.clone());
    let ((to_slow, mut slow), (to_fast, mut fast)) = (open_queue(&api), open_queue(&api));
    let options = JoinOptions { presence: true, ..JoinOptions::default() };
    let silent = hub.join(id("room"), &options, &to_slow).unwrap();
    let member = hub.join(id("room"), &options, &to_fast).unwrap();
    assert_eq!(next(&mut fast).await.event, ChannelEventKind::PresenceState("{}".into()));
    let elsewhere = ChannelId { private: true, ..id("room") };
    hub.broadcast(&elsewhere, "n", number(0)).await.unwrap();
    const SENT: u64 = 3_000;
    for n in 0..SENT {
        hub.broadcast(&id("room"), "n", number(n)).await.unwrap();
        assert_eq!(read(&*next(&mut fast).await), Some((n, 0)));
    }
    member.broadcast("n", number(SENT)).await.unwrap();
    member.track("ann", serde_json::Map::new()).unwrap();
    assert!(
        matches!(next(&mut fast).await.event, ChannelEventKind::PresenceDiff(_)),
        "it does not hear itself"
    );
    let mut heard = 0;
    let missed = loop {
        match &next(&mut slow).await.event {
            ChannelEventKind::Broadcast(_) => heard += 1,
            ChannelEventKind::Missed(missed) => break *missed,
            ChannelEventKind::PresenceState(state) => assert_eq!(state, "{}"),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(heard + missed, SENT + 1);
    let ChannelEventKind::PresenceState(state) = &next(&mut slow).await.event else {
        panic!("it has missed that ann came")
    };
    assert!(state.starts_with(br#"{"ann":{"metas":[{"phx_ref":"#), "{state:?}");
    drop((silent, member, hub));
    api.end().await;
}

/// A member that counts messages and gaps knows the place of each message.
#[tokio::test(flavor = "multi_thread")]
async fn channel_members_learn_of_a_gap_before_later_messages() {
    let api = TestApi::start().await;
    let hub = ChannelHub::start(api.state.clone());
    let (to_slow, mut slow) = open_queue(&api);
    let member = hub.join(id("room"), &JoinOptions::default(), &to_slow).unwrap();
    const SENT: u64 = 3_000;
    for n in 0..SENT {
        hub.broadcast(&id("room"), "n", number(n)).await.unwrap();
    }
    // The number of the next message, as far as the member knows.
    let after = |place: u64, heard: &ChannelEvent| match &heard.event {
        ChannelEventKind::Missed(missed) => place + missed,
        _ => {
            assert_eq!(read(heard), Some((place, 0)));
            place + 1
        }
    };
    let mut place = 0;
    while let Some(heard) = slow.try_next() {
        place = after(place, &heard);
    }
    hub.broadcast(&id("room"), "n", number(SENT)).await.unwrap();
    while place <= SENT {
        place = after(place, &*next(&mut slow).await);
    }
    drop((member, hub));
    api.end().await;
}

/// Messages of a persistent topic come in one order, without a gap, to fast and slow members and to
/// members that join later.
#[tokio::test(flavor = "multi_thread")]
async fn persistent_topics_lose_no_messages() {
    let api = TestApi::start().await;
    let revision =
        api.write(Method::PUT, "/admin/realtime/topics/log*", r#"{"keep_seconds":60}"#).await;
    let hub = ChannelHub::start(api.state.clone());
    hub.know_topics(revision).await;
    assert!(hub.is_persistent(&id("log 1")));
    let (to_slow, mut slow) = open_queue(&api);
    let slow_member = hub.join(id("log 1"), &JoinOptions::default(), &to_slow).unwrap();
    // More than a queue takes.
    const SENT: u64 = 1_500;
    let sending = futures::stream::iter(0..SENT).map(|n| {
        let hub = hub.clone();
        async move { hub.broadcast(&id("log 1"), "n", number(n)).await.unwrap() }
    });
    sending.buffer_unordered(64).collect::<Vec<()>>().await;
    let mut order = Vec::new();
    while order.len() < SENT as usize {
        order.extend(read(&*next(&mut slow).await));
    }
    assert!(order.is_sorted_by_key(|(_, revision)| *revision), "in the order of the log");
    let mut numbers: Vec<u64> = order.iter().map(|(number, _)| *number).collect();
    numbers.sort_unstable();
    assert!(numbers.into_iter().eq(0..SENT), "each of them once");

    let (middle, end) = (order[700].1, order[order.len() - 1].1);
    for (replay, expected) in [
        (ReplayRange::After(middle), &order[701..]),
        (ReplayRange::After(end), &order[order.len()..]),
        (ReplayRange::Latest { since_ms: 0, limit: 10 }, &order[order.len() - 10..]),
        (ReplayRange::Latest { since_ms: u64::MAX / 2_000_000, limit: 10 }, &order[order.len()..]),
    ] {
        let (sender, mut heard) = open_queue(&api);
        let member = hub.join(
            id("log 1"),
            &JoinOptions { replay: Some(replay), ..Default::default() },
            &sender,
        );
        let member = member.unwrap();
        let mut replayed = Vec::new();
        // It has everything once it can be told so.
        let reached = async {
            loop {
                while let Some(heard) = heard.try_next() {
                    if let ChannelEventKind::CaughtUp(revision) = heard.event {
                        return revision;
                    }
                    replayed.extend(read(&heard));
                }
                member.mark();
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
        };
        let reached = timeout(PATIENCE, reached).await.expect("it catches up");
        assert!(reached >= end, "{replay:?}");
        assert_eq!(replayed, expected, "{replay:?}");
    }
    assert!(slow.try_next().is_none());
    let page = api.get("/admin/realtime/events?topic=log%201&limit=1").await.json();
    assert_eq!(page["items"][0]["event"], "n", "{page}");
    drop((slow_member, hub));
    api.end().await;
}
