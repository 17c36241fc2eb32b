//! Seats that SQL functions and triggers sell: each seat is sold once, each request takes effect at
//! most once and together with its triggers, and reading functions see a linearizable snapshot.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::{Checker, Finding, RecordedRun};
use crate::client::JepsenOperation;
use crate::history::{JepsenEventKind, RecordedCall};

/// The collection whose trigger takes a seat.
pub const ORDERS: &str = "orders";
/// The table with one row for each seat that was sold.
pub const BOOKINGS: &str = "bookings";
/// The seats of each concert. They are numbered from 0 and sold in descending order.
pub const SEATS: u64 = 20;

/// Checks responses against the bookings at the end of the run.
#[derive(Debug)]
pub struct SeatChecker;

/// The bookings at the end of the run.
#[derive(Default)]
struct SoldSeats<'r> {
    by_token: BTreeMap<&'r str, u64>,
    by_concert: BTreeMap<&'r str, Vec<u64>>,
}

/// For each concert, the end of each acknowledged booking and the seats that were sold by then.
type AcknowledgedSales = BTreeMap<String, Vec<(u64, u64)>>;

fn read_string(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

impl Checker for SeatChecker {
    fn name(&self) -> &'static str {
        "seats"
    }

    fn check(&self, run: &RecordedRun) -> Finding {
        let mut finding = Finding::new(self.name());
        let (Some(mut sold), Some(orders)) =
            (SoldSeats::read(run, &mut finding), run.last.documents(ORDERS))
        else {
            finding.unknown("the bookings or orders could not be read at the end");
            return finding;
        };
        let orders: BTreeSet<&str> = orders.iter().map(|order| read_string(&order["w"])).collect();
        // Operations are sorted by their start, so a read comes after the writes that it must see.
        let mut acknowledged = AcknowledgedSales::new();
        for call in &run.history.operations {
            let is_ok = call.kind == JepsenEventKind::Ok;
            let (concert, seat, is_consistent) = match serde_json::from_value(call.asked.clone()) {
                Ok(JepsenOperation::Rpc { arguments, writes: false, .. }) if is_ok => {
                    let sales = acknowledged.get(read_string(&arguments["wanted"]));
                    check_count(call, sales.map_or(&[][..], Vec::as_slice), &mut finding);
                    continue;
                }
                Ok(JepsenOperation::Rpc { arguments, writes: true, .. }) => {
                    let concert = read_string(&arguments["wanted"]).to_owned();
                    let seat = sold.by_token.remove(read_string(&arguments["ticket"]));
                    finding.add("seats sold by calls", u64::from(seat.is_some()));
                    let is_consistent = match call.kind {
                        JepsenEventKind::Ok => {
                            call.answer["result"].as_u64() == seat && sold.explains(&concert, seat)
                        }
                        JepsenEventKind::Fail => seat.is_none(),
                        JepsenEventKind::Info | JepsenEventKind::Invoke => true,
                    };
                    (concert, seat, is_consistent)
                }
                Ok(JepsenOperation::Insert { documents, .. }) => {
                    let Some(order) = documents.first() else { continue };
                    let concert = read_string(&order["wanted"]).to_owned();
                    let seat = sold.by_token.remove(read_string(&order["w"]));
                    finding.add("seats sold by triggers", u64::from(seat.is_some()));
                    // `replay` compares the response with the stored orders.
                    let is_consistent = if orders.contains(read_string(&order["w"])) {
                        sold.explains(&concert, seat)
                    } else {
                        seat.is_none()
                    };
                    (concert, seat, is_consistent)
                }
                _ => continue,
            };
            if !is_consistent {
                let text = format!("{} got {}, but has the seat {seat:?}", call.asked, call.answer);
                finding.wrong("request and booking disagree", text, vec![call.begin]);
            } else if is_ok {
                let count = SEATS.saturating_sub(seat.unwrap_or(0));
                acknowledged.entry(concert).or_default().push((call.end, count));
            }
        }
        for token in sold.by_token.keys() {
            finding.wrong("booking of no request", format!("token {token}"), Vec::new());
        }
        for what in ["seats sold by calls", "seats sold by triggers", "counts read"] {
            finding.require_checked(what);
        }
        finding
    }
}

impl<'r> SoldSeats<'r> {
    /// Collects the pages of the final scan. Returns `None` if the scan did not finish.
    fn read(run: &'r RecordedRun, finding: &mut Finding) -> Option<Self> {
        let is_page = |call: &&RecordedCall| call.asked["collection"] == BOOKINGS;
        let pages: Vec<&RecordedCall> = run.history.operations.iter().filter(is_page).collect();
        if pages.last()?.answer["more"] != false {
            return None;
        }
        let mut sold = Self::default();
        for booking in
            pages.into_iter().filter_map(|page| page.answer["items"].as_array()).flatten()
        {
            let (token, seat) = (read_string(&booking["token"]), booking["seat"].as_u64()?);
            sold.by_concert.entry(read_string(&booking["concert"])).or_default().push(seat);
            if sold.by_token.insert(token, seat).is_some() {
                finding.wrong("request took effect twice", format!("token {token}"), Vec::new());
            }
        }
        for (concert, seats) in &mut sold.by_concert {
            seats.sort_unstable();
            if !seats.iter().copied().eq(SEATS.saturating_sub(seats.len() as u64)..SEATS) {
                let text = format!("{concert} has sold the seats {seats:?}");
                finding.wrong("seat skipped or sold twice", text, Vec::new());
            }
        }
        Some(sold)
    }

    /// A request that took effect has a seat unless the concert is sold out.
    fn explains(&self, concert: &str, seat: Option<u64>) -> bool {
        seat.is_some() || self.by_concert.get(concert).is_some_and(|seats| seats.contains(&0))
    }
}

fn check_count(call: &RecordedCall, sales: &[(u64, u64)], finding: &mut Finding) {
    finding.count("counts read");
    let result = &call.answer["result"];
    // A concert has no row before its first booking.
    let (free, booked) = (result["free"].as_u64().unwrap_or(SEATS), result["booked"].as_u64());
    if booked.map(|booked| booked + free) != Some(SEATS) {
        finding.wrong("count of no snapshot", format!("{result} of {SEATS}"), vec![call.begin]);
    }
    let known = sales.iter().filter(|(end, _)| *end < call.begin).map(|(_, sold)| *sold).max();
    if booked < known {
        let text = format!("{result}, after {known:?} sales were acknowledged");
        finding.wrong("stale count", text, vec![call.begin]);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::checker::testing::{Script, rules};
    use crate::checker::{CheckerVerdict, FinalClusterState, FinalNodeState};

    /// The call `a` gets seat 19, the order `b` is stored, and then the seats are counted.
    fn check(bookings: &[(&str, u64)], (free, booked): (u64, u64)) -> Finding {
        let script = Script::default();
        let rpc = |writes| JepsenOperation::Rpc {
            function: "f".into(),
            arguments: json!({ "wanted": "c", "ticket": "a" }),
            writes,
            key: None,
        };
        let documents = vec![json!({ "wanted": "c", "w": "b" })];
        let order = JepsenOperation::Insert {
            collection: ORDERS.into(),
            documents: documents.clone(),
            many: false,
            key: None,
        };
        let scan = JepsenOperation::List {
            collection: BOOKINGS.into(),
            query: Default::default(),
            read: Default::default(),
        };
        let items: Vec<Value> = bookings
            .iter()
            .map(|(token, seat)| json!({ "token": token, "concert": "c", "seat": seat }))
            .collect();
        script.run_ok(0, &rpc(true), 1, json!({ "result": 19 }));
        script.run_ok(0, &order, 2, json!({}));
        script.run_ok(0, &rpc(false), 2, json!({ "result": { "free": free, "booked": booked } }));
        script.run_ok(0, &scan, 2, json!({ "items": items, "more": false }));
        let nodes = vec![FinalNodeState { node: 1, documents, ..FinalNodeState::default() }];
        let last = FinalClusterState { collections: BTreeMap::from([(ORDERS.to_owned(), nodes)]) };
        SeatChecker.check(&RecordedRun {
            history: script.history(),
            last,
            ..RecordedRun::default()
        })
    }

    #[test]
    fn each_seat_is_sold_once_to_a_request() {
        let both = [("a", 19), ("b", 18)];
        assert_eq!(check(&both, (18, 2)).verdict, CheckerVerdict::Valid);
        for (bookings, count, rule) in [
            (&both[..], (19, 1), "stale count"),
            (&both[..], (17, 2), "count of no snapshot"),
            (&both[..1], (19, 1), "request and booking disagree"),
            (&[("a", 18), ("b", 19)][..], (18, 2), "request and booking disagree"),
            (&[("a", 19), ("b", 19)][..], (18, 2), "seat skipped or sold twice"),
            (&[("a", 19), ("b", 18), ("b", 17)][..], (17, 3), "request took effect twice"),
            (&[("a", 19), ("b", 18), ("x", 17)][..], (17, 3), "booking of no request"),
        ] {
            assert_eq!(rules(&check(bookings, count)), [rule], "{bookings:?}");
        }
    }
}
