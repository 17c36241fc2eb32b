//! The order and the times in which held commands get their turns.

use super::*;
use crate::propose::{AttemptId, ReplySender};

fn task(number: u64, attempt: u32) -> PendingCommand {
    let now = Instant::now();
    PendingCommand {
        attempt_id: AttemptId { session: 1, number, attempt },
        term: 1,
        command: Arc::default(),
        bytes: 1,
        arrived: now,
        taken: now,
        acknowledged: Vec::new(),
        reply: ReplySender::here().0,
    }
}

fn cost(ms: u64) -> CommandCost {
    CommandCost { time: Duration::from_millis(ms), effect_bytes: 0, is_rehearsed: false }
}

fn defer(queue: &mut CallerQueue, caller: &str, number: u64) {
    queue.defer(HeldCommand::new(task(number, 1), caller.to_owned()), 0);
}

async fn next_turn(queue: &mut CallerQueue, applied_seq: u64) -> CallerTurn {
    queue.wait_for_turn(applied_seq).await;
    queue.take_turn(applied_seq).unwrap()
}

async fn next_decision(queue: &mut CallerQueue) -> (HeldCommand, WorkGrant) {
    match next_turn(queue, 0).await {
        CallerTurn::Decide(held, grant) => (*held, grant),
        CallerTurn::Rehearse(..) => panic!("a rehearsal began"),
    }
}

/// Runs the next rehearsal, and returns its command.
async fn rehearse(queue: &mut CallerQueue, applied_seq: u64) -> HeldCommand {
    let CallerTurn::Rehearse(_, result) = next_turn(queue, applied_seq).await else {
        panic!("no rehearsal began");
    };
    assert!(queue.take_turn(applied_seq).is_none(), "one rehearsal runs at a time");
    assert!(result.send(Rehearsal::default()).is_ok());
    let (held, grant) = next_decision(queue).await;
    assert!(matches!(grant, WorkGrant::Rehearsed(_)));
    held
}

#[tokio::test(start_paused = true)]
async fn a_burst_is_paced_only_while_others_write() {
    for (is_contended, wait_ms) in [(true, 800), (false, 0)] {
        let (mut queue, began) = (CallerQueue::default(), Instant::now());
        if is_contended {
            queue.charge(Some("bob"), cost(0), 0);
        }
        (0..2).for_each(|_| queue.charge(Some("ann"), cost(51), 0));
        queue.charge(Some("ann"), CommandCost { is_rehearsed: true, ..cost(51) }, 0);
        assert!((0..4).all(|number| queue.admit(task(number, 1), "ann".into()).is_none()));
        assert!(queue.admit(task(4, 1), "bob".into()).is_some());
        for number in 0..4 {
            assert_eq!(next_decision(&mut queue).await.0.task.attempt_id.number, number);
            queue.charge(Some("ann"), CommandCost { is_rehearsed: true, ..cost(51) }, 0);
        }
        assert_eq!(began.elapsed(), Duration::from_millis(wait_ms));
    }
}

#[tokio::test(start_paused = true)]
async fn large_effects_are_charged() {
    let mut queue = CallerQueue::default();
    queue.charge(Some("ann"), CommandCost { effect_bytes: 8 << 20, ..cost(0) }, 0);
    assert!(queue.has_debts() && queue.admit(task(0, 1), "ann".into()).is_none());
    assert_eq!(queue.take_all().count(), 1);
}

#[tokio::test(start_paused = true)]
async fn callers_take_turns_at_rehearsals() {
    let mut queue = CallerQueue::default();
    for (number, caller) in (0..).zip(["ann", "ann", "ann", "bob"]) {
        defer(&mut queue, caller, number);
    }
    // Cheap writes of the same caller do not wait.
    assert!(matches!(queue.admit(task(9, 1), "ann".into()), Some((_, WorkGrant::Minimal))));
    for (seq, number) in (0..).zip([0, 3, 1, 2]) {
        let held = rehearse(&mut queue, seq).await;
        assert_eq!(held.task.attempt_id.number, number);
        queue.charge(Some(&held.caller), CommandCost { is_rehearsed: true, ..cost(0) }, seq + 1);
        assert!(queue.take_turn(seq).is_none(), "the next rehearsal must see this write");
    }
    assert!(!queue.has_debts());
}

#[tokio::test(start_paused = true)]
async fn waiting_is_bounded() {
    let (mut queue, began) = (CallerQueue::default(), Instant::now());
    let last = (HELD_MAX / CALLER_FRACTION) as u64;
    (0..=last).for_each(|number| defer(&mut queue, "ann", number));
    let (held, grant) = next_decision(&mut queue).await;
    assert!(held.task.attempt_id.number == last && matches!(grant, WorkGrant::Denied));

    let _endless = next_turn(&mut queue, 0).await;
    assert!(matches!(next_decision(&mut queue).await.1, WorkGrant::Denied));
    assert_eq!(began.elapsed(), HOLD_MAX);
}

#[tokio::test(start_paused = true)]
async fn a_command_is_not_rehearsed_forever() {
    let mut queue = CallerQueue::default();
    defer(&mut queue, "ann", 0);
    for _ in 0..REHEARSALS_MAX {
        let held = rehearse(&mut queue, 0).await;
        queue.defer(held, 0);
    }
    assert!(matches!(next_decision(&mut queue).await.1, WorkGrant::Denied));
}

#[tokio::test(start_paused = true)]
async fn a_later_attempt_takes_the_place_of_a_held_one() {
    let mut queue = CallerQueue::default();
    defer(&mut queue, "ann", 0);
    assert!(queue.replace_attempt(task(0, 2)).is_none());
    assert!(queue.replace_attempt(task(1, 2)).is_some());
    assert_eq!(rehearse(&mut queue, 0).await.task.attempt_id.attempt, 2);
    assert_eq!(queue.take_all().count(), 0);
}

#[tokio::test(start_paused = true)]
async fn turns_become_overdue_while_other_commands_keep_arriving() {
    let mut queue = CallerQueue::default();
    defer(&mut queue, "ann", 0);
    for number in 1..3 {
        assert!(!queue.is_overdue());
        tokio::time::advance(OVERDUE_AFTER).await;
        defer(&mut queue, "bob", number);
        assert!(queue.is_overdue(), "a new held command does not postpone the turn");
        queue.end_turn();
    }
    assert_eq!(queue.take_all().count(), 3);
    tokio::time::advance(OVERDUE_AFTER).await;
    assert!(!queue.is_overdue());
}

#[tokio::test(start_paused = true)]
async fn a_rehearsal_that_never_runs_does_not_block_the_queue() {
    let mut queue = CallerQueue::default();
    defer(&mut queue, "ann", 0);
    drop(next_turn(&mut queue, 0).await);
    assert!(matches!(queue.take_turn(0), Some(CallerTurn::Decide(_, WorkGrant::Rehearsed(_)))));
    defer(&mut queue, "ann", 1);
    assert_eq!(rehearse(&mut queue, 0).await.task.attempt_id.number, 1);
}
