//! The part of the bank workload that has large transactions. Accounts are rows of a SQL table.
//! Small transfers move money between two of them, while a large transaction collects a fee from
//! almost all of them.

use std::time::Duration;

use anyhow::{Result, ensure};
use rand::RngExt;
use serde_json::{Value, json};

use super::WorkloadClient;
use crate::checker::accounts::{
    ACCOUNTS, AUDIT, COLLECT_FEES, FEE_PAYERS, LIST_FEE_RUNS, OPENING_BALANCE,
};
use crate::client::JepsenOperation;
use crate::history::JepsenEventKind;

/// Transfers use only the last accounts, half of which pay fees. A large transaction that overwrote
/// a transfer between the two halves would change the total.
const FIRST_BUSY_ACCOUNT: u64 = FEE_PAYERS - (ACCOUNTS - FEE_PAYERS) + 1;
/// The accounts that one write of the setup opens.
const OPENED_ACCOUNTS_MAX: u64 = 500;
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The attempts of each call of the setup, and of each final read.
const ATTEMPTS_MAX: u32 = 20;

/// `token` has no unique index, so a request that takes effect twice leaves two rows.
const SCHEMA: &str = "
    create table accounts (id int primary key, balance int not null);
    create table fee_runs (id uuid primary key default gen_random_uuid(), token text not null);
    create function open_accounts(first_id int, last_id int, amount int) returns int
    language plpgsql as $$
    begin
      insert into accounts (id, balance) select g, amount from generate_series(first_id, last_id) g;
      return last_id;
    end $$;
    create function move_money(from_id int, to_id int, amount int) returns int
    language plpgsql as $$
    begin
      update accounts set balance = balance - amount where id = from_id;
      update accounts set balance = balance + amount where id = to_id;
      return amount;
    end $$;
    create function collect_fees(payers int, to_id int, ticket text) returns int
    language plpgsql as $$
    begin
      update accounts set balance = balance - 1 where id <= payers;
      update accounts set balance = balance + payers where id = to_id;
      insert into fee_runs (token) values (ticket);
      return payers;
    end $$;
    create function audit_accounts() returns jsonb language sql as $$
      select jsonb_build_object('total', sum(balance), 'accounts', count(*)) from accounts
    $$;
    create function list_fee_runs() returns jsonb language sql as $$
      select jsonb_build_object('tokens', jsonb_agg(token)) from fee_runs
    $$;";

pub(super) fn build_call(function: &str, arguments: Value, writes: bool) -> JepsenOperation {
    JepsenOperation::Rpc { function: function.to_owned(), arguments, writes, key: None }
}

pub(super) fn draw_busy_account(worker: &mut WorkloadClient) -> u64 {
    worker.rng.random_range(FIRST_BUSY_ACCOUNT..=ACCOUNTS)
}

/// Defines the functions, and opens the accounts.
pub(super) async fn open_accounts(worker: &mut WorkloadClient) -> Result<()> {
    worker.define_sql(SCHEMA).await?;
    for first in (1..=ACCOUNTS).step_by(OPENED_ACCOUNTS_MAX as usize) {
        let last = ACCOUNTS.min(first + OPENED_ACCOUNTS_MAX - 1);
        let arguments = json!({ "first_id": first, "last_id": last, "amount": OPENING_BALANCE });
        let call = build_call("open_accounts", arguments, true);
        for attempt in 1.. {
            let response = worker.run_until_known(call.clone()).await;
            if response.is_ok() {
                break;
            }
            // The node may not have applied the definitions yet.
            let may_retry = response.kind == JepsenEventKind::Fail && attempt < ATTEMPTS_MAX;
            ensure!(may_retry, "cannot open accounts: {:?}", response.error);
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
    Ok(())
}

/// A small transaction. Balances can become negative.
pub(super) async fn move_money(worker: &mut WorkloadClient) {
    let (from, to) = (draw_busy_account(worker), draw_busy_account(worker));
    let amount: u64 = worker.rng.random_range(1..100);
    let arguments = json!({ "from_id": from, "to_id": to, "amount": amount });
    worker.run(build_call("move_money", arguments, true)).await;
}

/// A large transaction.
pub(super) async fn collect_fees(worker: &mut WorkloadClient) {
    let (to, token) = (draw_busy_account(worker), worker.tag());
    let arguments = json!({ "payers": FEE_PAYERS, "to_id": to, "ticket": token });
    let call = build_call(COLLECT_FEES, arguments, true);
    if worker.chance(50) {
        worker.run_until_known(call).await;
    } else {
        worker.run(call).await;
    }
}

/// Reads the total of all accounts.
pub(super) async fn audit(worker: &mut WorkloadClient) {
    worker.run(build_call(AUDIT, json!({}), false)).await;
}

/// Reads the final total, and the large transactions that have taken effect.
pub(super) async fn read_final_state(worker: &mut WorkloadClient) {
    for function in [AUDIT, LIST_FEE_RUNS] {
        for _ in 0..ATTEMPTS_MAX {
            if worker.run(build_call(function, json!({}), false)).await.is_ok() {
                break;
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}
