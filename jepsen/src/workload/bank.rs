//! Money that moves and never comes or goes. Accounts of a branch lie in one document and move by
//! conditional writes; every transfer between branches is a double entry in the ledger, two
//! documents that are inserted together or not at all. [`accounts`] adds large transactions.

use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Result, ensure};
use async_trait::async_trait;
use rand::RngExt;
use serde_json::json;

use super::{Workload, WorkloadClient, accounts};
use crate::checker::Checker;
use crate::checker::accounts::AccountChecker;
use crate::checker::bank::{ACCOUNTS, BankChecker, TOTAL};
use crate::client::{JepsenOperation, OperationCondition, OperationFreshness, OperationQuery};

const BRANCHES: &str = "branches";
const LEDGER: &str = "ledger";
/// Documents with accounts: few, so that transfers race.
const BRANCHES_MAX: u64 = 3;
/// Entries of one book: a book is read as one page.
const BOOK_MAX: u64 = 200;
/// How often one of the clients runs a large transaction, whatever the rate of operations.
const LARGE_INTERVAL_NS: u64 = 3_000_000_000;

/// Branches, a ledger and SQL accounts.
#[derive(Debug, Default)]
pub(super) struct BankWorkload {
    /// The number of the last interval that has had its large transaction, from 1.
    large_interval: AtomicU64,
}

#[async_trait]
impl Workload for BankWorkload {
    fn collections(&self) -> Vec<String> {
        vec![BRANCHES.into(), LEDGER.into()]
    }

    async fn setup(&self, worker: &mut WorkloadClient) -> Result<()> {
        for branch in 0..BRANCHES_MAX {
            let each = TOTAL / ACCOUNTS as i64;
            let document = json!({ "w": worker.tag(), "accounts": vec![each; ACCOUNTS] });
            let (collection, id) = (BRANCHES.to_owned(), format!("b{branch}"));
            let op = JepsenOperation::Put {
                collection,
                id,
                document,
                condition: OperationCondition::None,
                key: None,
            };
            let answer = worker.run_until_known(op).await;
            ensure!(answer.is_ok(), "no branch: {:?}", answer.error);
        }
        accounts::open_accounts(worker).await
    }

    async fn step(&self, worker: &mut WorkloadClient) {
        let interval = worker.recorder().now_ns() / LARGE_INTERVAL_NS + 1;
        if self.large_interval.fetch_max(interval, Ordering::Relaxed) < interval {
            return accounts::collect_fees(worker).await;
        }
        match worker.rng.random_range(0..100) {
            0..40 => transfer(worker).await,
            40..53 => accounts::move_money(worker).await,
            53..55 => accounts::audit(worker).await,
            55..75 => {
                // A book gets entries of about as many seconds as it has pages' worth, then the
                // next one is opened.
                let book = worker.recorder().now_ns() / 4_000_000_000;
                let amount = worker.rng.random_range(1..100);
                let entry = |amount: i64, tag| json!({ "book": book, "amount": amount, "w": tag });
                let documents = vec![entry(amount, worker.tag()), entry(-amount, worker.tag())];
                worker
                    .run(JepsenOperation::Insert {
                        collection: LEDGER.into(),
                        documents,
                        many: true,
                        key: None,
                    })
                    .await;
            }
            75..90 => {
                let newest = worker.recorder().now_ns() / 4_000_000_000;
                let book = newest.saturating_sub(worker.rng.random_range(0..3));
                let filter = Some(json!({ "book": book }));
                let select = Some("amount".to_owned());
                worker
                    .walk(
                        LEDGER,
                        OperationQuery {
                            filter,
                            select,
                            limit: Some(BOOK_MAX),
                            ..OperationQuery::default()
                        },
                    )
                    .await;
            }
            _ => {
                let query = OperationQuery::default();
                worker
                    .run(JepsenOperation::List {
                        collection: BRANCHES.into(),
                        query,
                        read: OperationFreshness::default(),
                    })
                    .await;
            }
        }
    }

    async fn finish(&self, worker: &mut WorkloadClient) {
        accounts::read_final_state(worker).await;
    }

    fn checkers(&self) -> Vec<Box<dyn Checker>> {
        vec![Box::new(BankChecker), Box::new(AccountChecker)]
    }
}

/// Reads a branch and writes it back with money moved, if no other client was faster.
async fn transfer(worker: &mut WorkloadClient) {
    let (collection, id) =
        (BRANCHES.to_owned(), format!("b{}", worker.rng.random_range(0..BRANCHES_MAX)));
    let read = worker.get_document(&collection, &id).await;
    let accounts = read.document().and_then(|document| document["accounts"].as_array());
    let (Some(revision), Some(accounts)) = (read.document_revision(), accounts) else { return };
    let mut accounts: Vec<i64> = accounts.iter().filter_map(|balance| balance.as_i64()).collect();
    if accounts.len() != ACCOUNTS {
        return;
    }
    let (from, to) = (worker.rng.random_range(0..ACCOUNTS), worker.rng.random_range(0..ACCOUNTS));
    let amount = worker.rng.random_range(0..=accounts[from].max(0));
    accounts[from] -= amount;
    accounts[to] += amount;
    let patch = json!({ "w": worker.tag(), "accounts": accounts });
    worker
        .run(JepsenOperation::Patch {
            collection,
            id,
            patch,
            condition: OperationCondition::Revision(revision),
            key: None,
        })
        .await;
}
