//! This node's write session, which numbers its commands so that the leader can detect resends. The
//! leader stores each outcome until this node acknowledges its number (rule 5 in
//! `docs/design/replication.md`).

use aerodb_engine::RangeSet;
use aerodb_proto::NumberRange;

/// The number of responses after which they are acknowledged to the leader.
const ACKNOWLEDGE_EVERY: u32 = 64;

/// Numbers of one session.
#[derive(Debug, Default)]
pub(super) struct SessionNumbers {
    /// 0 while there is none.
    pub(super) id: u64,
    next: u64,
    answered: RangeSet,
    /// The number of responses since the last acknowledgement.
    unreported: u32,
}

impl SessionNumbers {
    /// A newly opened session.
    pub(super) fn new(id: u64) -> Self {
        Self { id, ..Self::default() }
    }

    /// The next number, never used before.
    pub(super) fn take_number(&mut self) -> u64 {
        self.next += 1;
        self.next
    }

    /// Records that `number` is answered or abandoned, and so will never be sent again.
    pub(super) fn mark_answered(&mut self, number: u64) {
        self.answered.insert(number, number);
        self.unreported += 1;
    }

    /// Periodically returns all answered numbers for acknowledgement, and otherwise nothing.
    /// Sending all of them makes a lost message harmless, and takes only a few ranges.
    pub(super) fn take_unreported(&mut self) -> Vec<NumberRange> {
        if self.unreported < ACKNOWLEDGE_EVERY {
            return Vec::new();
        }
        self.unreported = 0;
        self.answered.to_proto()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn session_reports_all_answered_numbers_now_and_then() {
        let mut session = SessionNumbers::new(7);
        let numbers: Vec<u64> =
            (0..2 * u64::from(ACKNOWLEDGE_EVERY)).map(|_| session.take_number()).collect();
        let (first, second) = numbers.split_at(ACKNOWLEDGE_EVERY as usize);
        first.iter().for_each(|&number| session.mark_answered(number));
        assert_eq!(
            session.take_unreported(),
            [NumberRange { first: 1, last: u64::from(ACKNOWLEDGE_EVERY) }]
        );
        assert_eq!(session.take_unreported(), []);
        second.iter().for_each(|&number| session.mark_answered(number));
        assert_eq!(
            session.take_unreported(),
            [NumberRange { first: 1, last: 2 * u64::from(ACKNOWLEDGE_EVERY) }]
        );
    }
}
