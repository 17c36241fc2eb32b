//! The SQL accounts of the bank workload: their total never changes, and each large transaction
//! takes effect once if it was acknowledged, and never if it was rejected.

use serde_json::Value;

use super::{Checker, Finding, RecordedRun};
use crate::history::{JepsenEventKind, RecordedCall};

/// The accounts that a large transaction changes: more than the 2,000 of an ordinary write.
pub const FEE_PAYERS: u64 = 2_100;
/// All accounts. They are numbered from 1.
pub const ACCOUNTS: u64 = FEE_PAYERS + 5;
/// The balance that each account starts with.
pub const OPENING_BALANCE: u64 = 1_000;
/// The function that is a large transaction.
pub const COLLECT_FEES: &str = "collect_fees";
/// The name under which the transfer of a PostgreSQL connection is recorded. It leaves a token too.
pub const CONNECTION_TRANSFER: &str = "connection_transfer";
/// The function that counts the accounts and adds up their balances.
pub const AUDIT: &str = "audit_accounts";
/// The function that lists the tokens of the large transactions that have taken effect.
pub const LIST_FEE_RUNS: &str = "list_fee_runs";

/// Checks the totals, and the responses against the large transactions at the end of the run.
#[derive(Debug)]
pub struct AccountChecker;

fn find_calls<'r>(run: &'r RecordedRun, function: &str) -> Vec<&'r RecordedCall> {
    run.history.operations.iter().filter(|call| call.asked["function"] == function).collect()
}

impl Checker for AccountChecker {
    fn name(&self) -> &'static str {
        "accounts"
    }

    fn check(&self, run: &RecordedRun) -> Finding {
        let mut finding = Finding::new(self.name());
        let is_ok = |call: &&RecordedCall| call.kind == JepsenEventKind::Ok;
        for call in find_calls(run, AUDIT).into_iter().filter(is_ok) {
            finding.count("totals read");
            let audit = &call.answer["result"];
            if audit["accounts"] != ACCOUNTS || audit["total"] != ACCOUNTS * OPENING_BALANCE {
                finding.wrong("money made or lost", audit.to_string(), vec![call.begin]);
            }
        }
        let Some(list) = find_calls(run, LIST_FEE_RUNS).into_iter().rfind(is_ok) else {
            finding.unknown("the large transactions could not be listed at the end");
            return finding;
        };
        let tokens = list.answer["result"]["tokens"].as_array().map_or(&[][..], Vec::as_slice);
        for call in find_calls(run, COLLECT_FEES) {
            check_effect(call, tokens, "large transactions", &mut finding);
        }
        let transfers = find_calls(run, CONNECTION_TRANSFER);
        for call in &transfers {
            check_effect(call, tokens, "transfers over connections", &mut finding);
        }
        if !transfers.is_empty() {
            finding.require_checked("transfers over connections");
        }
        finding.require_checked("totals read");
        finding.require_checked("large transactions");
        finding
    }
}

fn check_effect(
    call: &RecordedCall,
    tokens: &[Value],
    counter: &'static str,
    finding: &mut Finding,
) {
    let token = &call.asked["arguments"]["ticket"];
    let count = tokens.iter().filter(|it| *it == token).count();
    finding.add(counter, count as u64);
    if call.error.as_deref() == Some("rate_limited") {
        finding.count("large transactions that got 429");
    }
    let is_consistent = match call.kind {
        JepsenEventKind::Ok => count == 1,
        JepsenEventKind::Fail => count == 0,
        JepsenEventKind::Info | JepsenEventKind::Invoke => count <= 1,
    };
    if !is_consistent {
        let text = format!("{token} ended as {:?}, and took effect {count} times", call.kind);
        finding.wrong("response and effect disagree", text, vec![call.begin]);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::checker::CheckerVerdict;
    use crate::checker::testing::{Script, rules};
    use crate::client::JepsenOperation;

    /// Checks a run in which `a` was acknowledged, `b` got 429 and the outcome of `c` is unknown.
    fn check(total: u64, tokens: &[&str]) -> Finding {
        let call = |function: &str, token: &str| JepsenOperation::Rpc {
            function: function.to_owned(),
            arguments: json!({ "ticket": token }),
            writes: function == COLLECT_FEES,
            key: None,
        };
        let script = Script::default();
        script.run_ok(0, &call(COLLECT_FEES, "a"), 1, json!({}));
        script.begin(0, &call(COLLECT_FEES, "b")).fail(0, "rpc", None, "rate_limited");
        script.begin(1, &call(COLLECT_FEES, "c")).info(1, "rpc");
        let audit = json!({ "result": { "accounts": ACCOUNTS, "total": total } });
        script.run_ok(0, &call(AUDIT, ""), 2, audit);
        script.run_ok(0, &call(LIST_FEE_RUNS, ""), 2, json!({ "result": { "tokens": tokens } }));
        AccountChecker.check(&script.run(&[]))
    }

    #[test]
    fn large_transactions_keep_the_total_and_match_their_responses() {
        let total = ACCOUNTS * OPENING_BALANCE;
        assert_eq!(check(total, &["a"]).verdict, CheckerVerdict::Valid);
        assert_eq!(check(total, &["a", "c"]).verdict, CheckerVerdict::Valid);
        assert_eq!(rules(&check(total - 1, &["a"])), ["money made or lost"]);
        for tokens in [&["c"][..], &["a", "b"], &["a", "a"], &["a", "c", "c"]] {
            assert_eq!(rules(&check(total, tokens)), ["response and effect disagree"]);
        }
    }
}
