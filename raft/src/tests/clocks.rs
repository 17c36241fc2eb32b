//! Skewed wall clocks in a multi-node cluster.

use std::sync::atomic::Ordering;

use aerodb_engine::{Limits, prepare};
use aerodb_proto as proto;
use jiff::Timestamp;
use proto::command::Op;

use super::group::{GroupMember, RaftGroup, until};
use super::{Outcome, create};
use crate::base::time::clock::{Clock, SystemClock};
use crate::base::time::cluster_clock::ClockAgreement;

const HOUR_MS: i64 = 3_600_000;
const SOON_MS: i64 = 30_000;

/// Puts a document with a timestamp in `at`, and returns the error of its `_created_at`.
async fn put(member: &GroupMember, id: &str, at: &str) -> i64 {
    let document = Some(proto::NewDocument {
        id: id.to_owned(),
        fields: format!(r#"{{"at":"{at}"}}"#).into(),
    });
    let put = proto::PutDocument { collection: "notes".to_owned(), document, ..Default::default() };
    let Some(Outcome::Documents(written)) = member.write(Op::Put(put)).await.result else {
        panic!("no document")
    };
    let body = String::from_utf8(written.documents[0].body.to_vec()).unwrap();
    let (_, created) = body.split_once(r#""_created_at":""#).unwrap();
    let created: Timestamp = created.split_once('"').unwrap().0.parse().unwrap();
    created.as_millisecond() - SystemClock::new().now_ms() as i64
}

/// The leader's clock jumps an hour ahead: timestamps and expiry follow the majority's time. Then
/// all clocks are wrong for a while. Once they are corrected, new writes get the correct time.
#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_clock_harms_nothing_and_all_recovers() {
    let group = RaftGroup::start(3, |_| {}).await;
    let leader = group.node(group.leader().await.leader.unwrap());
    let is_there = |id: &str| {
        let view = leader.handle.local_view().unwrap();
        view.get(&view.collection("notes").unwrap(), id).unwrap().is_some()
    };
    let agrees = || matches!(leader.node.upkeep.time.verdict(), ClockAgreement::Right(_));
    leader.write(create()).await;
    let index =
        prepare::index(br#"{"name":"end","fields":["at"],"ttl_seconds":1800}"#, &Limits::default())
            .unwrap();
    leader
        .write(Op::CreateIndex(proto::CreateIndex {
            collection: "notes".to_owned(),
            index: Some(index),
        }))
        .await;
    until("an agreement", || agrees().then_some(())).await;
    let now = Timestamp::from_millisecond(SystemClock::new().now_ms() as i64).unwrap();
    put(leader, "stays", &format!("{now:.3}")).await;

    leader.ahead_ms.store(HOUR_MS, Ordering::Relaxed);
    assert!(put(leader, "at once", "").await.abs() < SOON_MS);
    until("a warning", || {
        (leader.node.upkeep.time.verdict().ahead_ms()? > HOUR_MS - SOON_MS).then_some(())
    })
    .await;
    assert!(put(leader, "ended", "2020-01-01T00:00:00.000Z").await.abs() < SOON_MS);
    until("the end of a document", || (!is_there("ended")).then_some(())).await;
    assert!(is_there("stays"));
    let shown = leader
        .handle
        .topology()
        .await
        .nodes
        .into_iter()
        .find(|node| node.id == leader.handle.node_id());
    assert!(shown.unwrap().clock_ahead_ms.unwrap() > HOUR_MS - SOON_MS);

    let turn_all = |ahead_ms| {
        (1..=3).for_each(|id| group.node(id).ahead_ms.store(ahead_ms, Ordering::Relaxed))
    };
    turn_all(HOUR_MS);
    until("agreement on a wrong time", || agrees().then_some(())).await;
    assert!(put(leader, "wrong", "").await > HOUR_MS - SOON_MS);
    turn_all(0);
    let mut attempts = 0;
    while put(leader, &format!("right {attempts}"), "").await.abs() > SOON_MS {
        attempts += 1;
        assert!(attempts < 1_000, "the time is still wrong");
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
}
