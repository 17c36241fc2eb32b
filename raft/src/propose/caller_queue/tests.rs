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
        deadline: now,
        lock_wait: None,
        acknowledged: Vec::new(),
        reply: ReplySender::local().0,
    }
}

fn cost(ms: u64) -> CommandCost {
    CommandCost { time: Duration::from_millis(ms), effect_bytes: 0 }
}

fn defer(queue: &mut CallerQueue, caller: &str, number: u64) {
    queue.defer(QueuedCommand::new(task(number, 1), caller.to_owned(), CallerKind::User));
}

async fn next_turn(queue: &mut CallerQueue) -> CallerTurn {
    loop {
        queue.wait_for_turn(0).await;
        if let Some(turn) = queue.take_turn(0, 0).unwrap() {
            return turn;
        }
    }
}

async fn next_decision(queue: &mut CallerQueue) -> (QueuedCommand, WorkGrant) {
    match next_turn(queue).await {
        CallerTurn::Decide(held, grant) => (*held, grant),
        CallerTurn::BeginJournal(..) | CallerTurn::Run(_) => panic!("a run began"),
    }
}

/// Starts the next run, and returns it with its hold.
async fn start_run(queue: &mut CallerQueue) -> (RunOrder, WriteHold) {
    let CallerTurn::BeginJournal(_, hold) = next_turn(queue).await else { panic!("no journal") };
    let CallerTurn::Run(order) = next_turn(queue).await else { panic!("no run began") };
    (order, hold)
}

/// Lets the next run end without a result, and returns its command and its hold.
async fn abandon_run(queue: &mut CallerQueue) -> (QueuedCommand, WriteHold) {
    let (order, hold) = start_run(queue).await;
    assert!(queue.take_turn(0, 0).unwrap().is_none(), "one command runs at a time");
    drop(order);
    let (mut held, grant) = next_decision(queue).await;
    assert!(matches!(grant, WorkGrant::Denied(DenialReason::Busy { .. })));
    assert!(queue.end_run(&mut held).is_some());
    (held, hold)
}

#[tokio::test(start_paused = true)]
async fn a_burst_is_paced_only_while_others_write() {
    for (is_contended, wait_ms) in [(true, 784), (false, 0)] {
        let (mut queue, began) = (CallerQueue::default(), Instant::now());
        if is_contended {
            queue.charge(Some("bob"), cost(0));
        }
        (0..2).for_each(|_| queue.charge(Some("ann"), cost(51)));
        queue.charge(Some("ann"), cost(51));
        assert!((0..4).all(|number| queue.admit(task(number, 1), "ann".into()).is_none()));
        assert!(queue.admit(task(4, 1), "bob".into()).is_some());
        for number in 0..4 {
            assert_eq!(next_decision(&mut queue).await.0.task.attempt_id.number, number);
            queue.charge(Some("ann"), cost(51));
        }
        assert_eq!(began.elapsed(), Duration::from_millis(wait_ms));
    }
}

#[tokio::test(start_paused = true)]
async fn a_caller_that_has_paid_its_debt_signals_contention_again() {
    let mut queue = CallerQueue::default();
    defer(&mut queue, "ann", 0);
    queue.charge(Some("bob"), cost(2));
    tokio::time::advance(CONTENTION_DURATION).await;
    queue.charge(Some("ann"), cost(0));
    assert!(matches!(queue.choose_grant(None), WorkGrant::Large));
    queue.charge(Some("bob"), cost(0));
    assert!(matches!(queue.choose_grant(None), WorkGrant::Small));
}

#[tokio::test(start_paused = true)]
async fn large_effects_are_charged() {
    let mut queue = CallerQueue::default();
    queue.charge(Some("ann"), CommandCost { effect_bytes: 8 << 20, ..cost(0) });
    assert!(queue.has_debts() && queue.admit(task(0, 1), "ann".into()).is_none());
    assert_eq!(queue.take_all().count(), 1);
}

#[tokio::test(start_paused = true)]
async fn callers_take_turns_on_the_worker() {
    let mut queue = CallerQueue::default();
    for (number, caller) in (0..).zip(["ann", "ann", "ann", "bob"]) {
        defer(&mut queue, caller, number);
    }
    // Cheap writes of the same caller do not wait.
    assert!(matches!(queue.admit(task(9, 1), "ann".into()), Some((_, WorkGrant::Minimal))));
    for number in [0, 3, 1, 2] {
        assert_eq!(abandon_run(&mut queue).await.0.task.attempt_id.number, number);
    }
    assert!(!queue.has_debts());
}

#[tokio::test(start_paused = true)]
async fn a_run_waits_until_all_commands_before_its_journal_are_applied() {
    let mut queue = CallerQueue::default();
    defer(&mut queue, "ann", 0);
    assert!(matches!(queue.take_turn(3, 5), Ok(Some(CallerTurn::BeginJournal(..)))));
    assert!(matches!(queue.take_turn(4, 6), Ok(None)));
    assert!(matches!(queue.take_turn(5, 7), Ok(Some(CallerTurn::Run(_)))));
}

#[tokio::test(start_paused = true)]
async fn waiting_is_bounded() {
    let (mut queue, began) = (CallerQueue::default(), Instant::now());
    let last = (HELD_MAX / CALLER_FRACTION) as u64;
    (0..=last).for_each(|number| defer(&mut queue, "ann", number));
    let (held, grant) = next_decision(&mut queue).await;
    assert!(held.task.attempt_id.number == last && matches!(grant, WorkGrant::Denied(_)));

    let _endless = start_run(&mut queue).await;
    assert!(matches!(next_decision(&mut queue).await.1, WorkGrant::Denied(_)));
    assert_eq!(began.elapsed(), HOLD_MAX);
}

#[tokio::test(start_paused = true)]
async fn users_cannot_keep_a_trusted_caller_from_the_worker() {
    let (mut queue, began) = (CallerQueue::default(), Instant::now());
    for number in 0..HELD_MAX {
        defer(&mut queue, &format!("user {}", number % CALLER_FRACTION), number as u64);
    }
    let (endless, _) = start_run(&mut queue).await;
    queue.defer(QueuedCommand::new(task(9_999, 1), "key".to_owned(), CallerKind::Trusted));
    let (mut held, grant) = next_decision(&mut queue).await;
    assert!(held.task.attempt_id.number == 0 && matches!(grant, WorkGrant::Denied(_)));
    assert_eq!(began.elapsed(), PREEMPTION_AFTER);
    queue.end_run(&mut held);
    drop(endless);
    let _running = start_run(&mut queue).await;
    let running = queue.held.iter().find(|it| matches!(it.1, QueuedStage::Running)).unwrap();
    assert_eq!(running.0.task.attempt_id.number, 9_999);
}

#[tokio::test(start_paused = true)]
async fn conflicts_widen_the_hold_and_then_deny_the_command() {
    let (mut queue, some) = (CallerQueue::default(), WriteHold::Collections([7].into()));
    defer(&mut queue, "ann", 0);
    // A retry goes ahead of it.
    defer(&mut queue, "bob", 1);
    for expected in [WriteHold::Nothing, some.clone(), WriteHold::All] {
        let (held, hold) = abandon_run(&mut queue).await;
        assert_eq!((held.task.attempt_id.number, hold), (0, expected));
        queue.retry(held, some.clone(), Duration::ZERO);
    }
    let (_, grant) = next_decision(&mut queue).await;
    assert!(matches!(grant, WorkGrant::Denied(DenialReason::Conflicts)));
}

#[tokio::test(start_paused = true)]
async fn a_hold_that_lasts_too_long_cancels_its_run() {
    let (mut queue, began) = (CallerQueue::default(), Instant::now());
    defer(&mut queue, "ann", 0);
    let (held, _) = abandon_run(&mut queue).await;
    queue.retry(held, WriteHold::All, Duration::ZERO);
    let (order, _) = start_run(&mut queue).await;
    let (_, grant) = next_decision(&mut queue).await;
    assert!(matches!(grant, WorkGrant::Denied(DenialReason::Conflicts)));
    assert_eq!(began.elapsed(), Duration::from_secs(1));
    assert!(order.is_cancelled.load(std::sync::atomic::Ordering::Relaxed));
    // The error with which it stops must not fence the node.
    assert!(order.result.send(Err(Error::Inconsistent("cancelled".into()))).is_ok());
    assert!(matches!(queue.take_turn(0, 0), Ok(None)));
}

#[tokio::test(start_paused = true)]
async fn a_storage_error_of_a_run_reaches_the_epoch() {
    let mut queue = CallerQueue::default();
    defer(&mut queue, "ann", 0);
    let (order, _) = start_run(&mut queue).await;
    assert!(order.result.send(Err(Error::Inconsistent("damaged".into()))).is_ok());
    queue.wait_for_turn(0).await;
    assert!(queue.take_turn(0, 0).is_err());
}

#[tokio::test(start_paused = true)]
async fn a_later_attempt_takes_the_place_of_a_held_one() {
    let mut queue = CallerQueue::default();
    defer(&mut queue, "ann", 0);
    assert!(queue.replace_attempt(task(0, 2)).is_none());
    assert!(queue.replace_attempt(task(1, 2)).is_some());
    assert_eq!(abandon_run(&mut queue).await.0.task.attempt_id.attempt, 2);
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
