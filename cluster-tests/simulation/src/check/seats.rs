//! Checks the `sql` workload against the committed log. Each booking is one revision that takes one
//! seat and writes one receipt, no request takes effect twice, and every response matches the log.

use std::collections::BTreeMap;

use aerodb_proto as proto;
use proto::outcome::Result as OutcomeResult;
use serde_json::Value;

use super::canon::CommittedHistory;
use super::observed_history::ObservedWriteEnd;

/// The collection that has the triggers.
pub const BOOKINGS: &str = "bookings";
/// The workload's collections, sorted by name. The reference model ignores them.
pub const COLLECTIONS: [&str; 3] = [BOOKINGS, "concerts", "receipts"];
/// The seats of each concert. They are numbered from 0 and sold in descending order.
pub const SEATS: u64 = 5;

/// One request for a seat, with all its retries.
#[derive(Clone, Debug)]
pub struct ObservedBooking {
    /// Identifies the request.
    pub token: String,
    /// The ID of the concert.
    pub concert: String,
    /// The highest revision that any client had seen before the request.
    pub floor: u64,
    /// How it ended.
    pub end: ObservedWriteEnd,
}

/// Whether the trigger raised its exception.
pub fn is_sold_out(outcome: &proto::Outcome) -> bool {
    let Some(OutcomeResult::Refusal(refusal)) = &outcome.result else { return false };
    refusal.sql.as_ref().is_some_and(|failure| failure.sqlstate == "P0001")
}

/// Returns the first violation.
pub fn find_violation(canon: &CommittedHistory, requests: &[ObservedBooking]) -> Option<String> {
    let mut ledger = SeatLedger::default();
    for (revision, written) in canon.list_documents(&COLLECTIONS) {
        if let Err(problem) = ledger.add_revision(revision, written) {
            return Some(format!("revision {revision}: {problem}"));
        }
    }
    ledger.check_requests(requests).err()
}

/// The committed bookings.
#[derive(Default)]
struct SeatLedger {
    /// The revision and seat of each token.
    bookings: BTreeMap<String, (u64, u64)>,
    /// The free seats of each concert, and the revision that last changed them.
    concerts: BTreeMap<String, (u64, u64)>,
}

impl SeatLedger {
    fn add_revision(
        &mut self,
        revision: u64,
        mut written: Vec<(&str, Value)>,
    ) -> Result<(), String> {
        written.sort_by_key(|(collection, _)| *collection);
        let [(BOOKINGS, booking), ("concerts", concert), ("receipts", receipt)] = &written[..]
        else {
            return Err(format!("expected a booking, a concert and a receipt, got {written:?}"));
        };
        let (Some(token), Some(id)) = (booking["token"].as_str(), concert["id"].as_str()) else {
            return Err(format!("malformed documents: {written:?}"));
        };
        let free = self.concerts.get(id).map_or(SEATS, |(free, _)| *free);
        let seat = free.checked_sub(1).ok_or_else(|| format!("{id} is oversold"))?;
        let is_consistent = concert["seats"] == seat
            && booking["seat"] == seat
            && booking["concert"] == id
            && receipt["token"] == token;
        if !is_consistent {
            return Err(format!("expected seat {seat} of {id}, got {written:?}"));
        }
        self.concerts.insert(id.to_owned(), (seat, revision));
        match self.bookings.insert(token.to_owned(), (revision, seat)) {
            Some((first, _)) => Err(format!("request {token} already took effect at {first}")),
            None => Ok(()),
        }
    }

    fn check_requests(mut self, requests: &[ObservedBooking]) -> Result<(), String> {
        for request in requests {
            let booking = self.bookings.remove(&request.token);
            if !self.matches_response(request, booking) {
                return Err(format!("{request:?} has the (revision, seat) {booking:?} in the log"));
            }
        }
        match self.bookings.first_key_value() {
            Some((token, _)) => Err(format!("nobody asked for the booking {token}")),
            None => Ok(()),
        }
    }

    fn matches_response(&self, request: &ObservedBooking, booking: Option<(u64, u64)>) -> bool {
        let outcome = match &request.end {
            ObservedWriteEnd::Answered(outcome) => outcome,
            ObservedWriteEnd::Nothing => return booking.is_none(),
            ObservedWriteEnd::Unknown => return true,
        };
        let seat = booking
            .filter(|(revision, _)| *revision == outcome.revision && *revision > request.floor)
            .map(|(_, seat)| seat);
        match &outcome.result {
            Some(OutcomeResult::Refusal(_)) if is_sold_out(outcome) => {
                let was_sold_out = self
                    .concerts
                    .get(&request.concert)
                    .is_some_and(|(free, since)| *free == 0 && *since <= outcome.revision);
                was_sold_out && booking.is_none()
            }
            Some(OutcomeResult::Refusal(refusal)) => {
                ["idempotency_full", "rate_limited"].contains(&&*refusal.code) && booking.is_none()
            }
            Some(OutcomeResult::Sql(sql)) => {
                let returned = sql.results.first().map(|result| &result.json[..]);
                seat.is_some()
                    && returned.and_then(|json| serde_json::from_slice(json).ok()) == seat
            }
            _ => seat.is_some(),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn book(token: &str, seat: u64) -> Vec<(&'static str, Value)> {
        vec![
            ("concerts", json!({ "id": "c", "seats": seat })),
            (BOOKINGS, json!({ "token": token, "concert": "c", "seat": seat })),
            ("receipts", json!({ "token": token })),
        ]
    }

    fn book_first_seat() -> SeatLedger {
        let mut ledger = SeatLedger::default();
        ledger.add_revision(7, book("a", SEATS - 1)).unwrap();
        ledger
    }

    #[test]
    fn each_revision_takes_one_seat_for_a_new_token() {
        let add = |written| book_first_seat().add_revision(8, written);
        assert_eq!(add(book("b", SEATS - 2)), Ok(()));
        assert!(add(book("a", SEATS - 2)).is_err(), "a request took effect twice");
        assert!(add(book("b", SEATS - 1)).is_err(), "a seat was sold twice");
        assert!(add(book("b", SEATS - 2)[..2].to_vec()).is_err(), "the receipt is missing");
    }

    #[test]
    fn responses_must_match_the_log() {
        let respond = |revision, seat: u64| {
            let json = seat.to_string().into_bytes().into();
            let results = vec![proto::SqlResultSet { json, ..Default::default() }];
            let result = OutcomeResult::Sql(proto::SqlResults { results, ..Default::default() });
            let outcome = proto::Outcome { revision, result: Some(result), ..Default::default() };
            ObservedWriteEnd::Answered(outcome)
        };
        let accepts = |token: &str, end| {
            let request =
                ObservedBooking { token: token.into(), concert: "c".into(), floor: 0, end };
            book_first_seat().check_requests(&[request]).is_ok()
        };
        assert!(accepts("a", respond(7, SEATS - 1)) && accepts("a", ObservedWriteEnd::Unknown));
        assert!(!accepts("a", respond(7, 0)) && !accepts("a", respond(8, SEATS - 1)));
        assert!(!accepts("a", ObservedWriteEnd::Nothing));
        assert!(!accepts("b", ObservedWriteEnd::Unknown), "nobody asked for the booking");
    }
}
