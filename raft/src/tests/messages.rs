//! Messages over three nodes.

use std::time::Duration;

use super::PATIENCE;
use super::group::{RaftGroup, until};
use crate::{MESSAGE_BYTES_MAX, Message, MessageError};

async fn next(inbox: &mut crate::Inbox) -> Message {
    tokio::time::timeout(PATIENCE, inbox.next())
        .await
        .expect("a message comes")
        .expect("the inbox is open")
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_reach_one_node_or_all_and_questions_are_answered() {
    let group = RaftGroup::start(3, |_| {}).await;
    let of = |id: u64| group.node(id).handle.messages();
    let (one, mut second, mut third) = (of(1), of(2).inbox("chat"), of(3).inbox("chat"));
    assert_eq!(one.others(), [2, 3]);

    // Order is preserved regardless of batching.
    for number in 0..500_u32 {
        one.send(2, "chat", number.to_le_bytes().to_vec()).unwrap();
    }
    for number in 0..500_u32 {
        let message = next(&mut second).await;
        assert_eq!((message.from, &message.body[..]), (1, &number.to_le_bytes()[..]));
        assert!(!message.expects_response());
    }
    one.send_to_others("chat", "all").unwrap();
    assert_eq!(
        (&next(&mut second).await.body[..], &next(&mut third).await.body[..]),
        (&b"all"[..], &b"all"[..])
    );

    let answering = tokio::spawn(async move {
        for _ in 0..2 {
            let question = next(&mut second).await;
            let answer = [&question.body[..], b"!"].concat();
            question.answer(answer);
        }
        // Dropped without a response.
        drop(next(&mut second).await);
        second
    });
    assert_eq!(one.ask(2, "chat", "who", PATIENCE).await.unwrap(), "who!");
    assert_eq!(of(2).ask(2, "chat", "me", PATIENCE).await.unwrap(), "me!", "a node may ask itself");
    assert!(matches!(
        one.ask(2, "chat", "?", PATIENCE).await,
        Err(MessageError::Failed { node: 2, .. })
    ));
    let short = Duration::from_millis(50);
    assert_eq!(one.ask(3, "chat", "nobody looks", short).await, Err(MessageError::TimedOut(3)));
    assert_eq!(one.ask(3, "other", "", PATIENCE).await, Err(MessageError::NotServed(3)));
    assert_eq!(one.ask(9, "chat", "", PATIENCE).await, Err(MessageError::UnknownNode(9)));
    assert_eq!(one.send(2, "chat", vec![0; MESSAGE_BYTES_MAX + 1]), Err(MessageError::TooLarge));

    // Messages to an unreachable node are lost; later ones arrive.
    let mut second = answering.await.unwrap();
    group.net.cut(1, 2);
    one.send(2, "chat", "lost").unwrap();
    let dropped = || (group.node(1).node.upkeep.metrics.messages_dropped.get() > 0).then_some(());
    until("the message is given up", dropped).await;
    group.net.heal();
    let sent = until("a message arrives", || {
        one.send(2, "chat", "here again").unwrap();
        second.try_next()
    });
    assert_eq!(sent.await.body, "here again");

    // The queue of an inbox that is not read is bounded.
    let sent = (0..100_000).take_while(|_| of(3).send(3, "chat", vec![0; 1 << 10]).is_ok()).count();
    assert!((1_000..10_000).contains(&sent), "{sent}");
}
