//! Workloads of clients, one file each.
//!
//! A workload draws operations from the worker's seeded generator and names the checkers that know
//! what must come out. The operations go through [`WorkloadClient`], which records them; whatever a
//! workload does, the replay by revision checks all of it, so a workload adds only what is
//! particular to it. `README.md` walks through one.
//!
//! Places that are ready for what the product does not have yet: transactions over several
//! documents come into `append.rs` (its checker, `checker/cycles`, already knows them); unique and
//! index workloads need only a file here and a model in `checker/query.rs`; membership is a
//! nemesis.

mod accounts;
mod append;
mod bank;
mod connections;
mod counter;
mod feed;
mod files;
mod keys;
mod model;
mod paging;
mod register;
mod seats;
mod session;
mod set;
mod users;
mod worker;

use std::sync::Arc;

use anyhow::{Context, Result};
use async_trait::async_trait;

pub use worker::WorkloadClient;

use crate::checker::Checker;
use crate::client::JepsenTransport;

/// Something that clients do over and over.
#[async_trait]
pub trait Workload: Send + Sync {
    /// The collections that it works in; the runner makes them first.
    fn collections(&self) -> Vec<String>;

    /// Whether the nodes must accept PostgreSQL connections.
    fn uses_connections(&self) -> bool {
        false
    }

    /// The flags that it needs for `aerodb server`.
    fn server_args(&self) -> Vec<String> {
        Vec::new()
    }

    /// Preparation before the first step, by one worker.
    async fn setup(&self, _worker: &mut WorkloadClient) -> Result<()> {
        Ok(())
    }

    /// One thing that a client does; called over and over by many workers at once.
    async fn step(&self, worker: &mut WorkloadClient);

    /// Final requests after the load, with all nodes healthy, by one worker.
    async fn finish(&self, _worker: &mut WorkloadClient) {}

    /// Its checkers, beside those of every run.
    fn checkers(&self) -> Vec<Box<dyn Checker>>;
}

/// A workload that can be named.
pub struct NamedWorkload {
    /// Its name.
    pub name: &'static str,
    /// Description.
    pub about: &'static str,
    /// Makes one.
    pub make: fn() -> Arc<dyn Workload>,
}

/// All of them.
pub const ALL: &[NamedWorkload] = &[
    NamedWorkload {
        name: "register",
        about: "read, write, compare-and-set and delete of single documents; linearizable document by document",
        make: || Arc::new(register::RegisterWorkload::default()),
    },
    NamedWorkload {
        name: "set",
        about: "inserts, single and in batches; scanned by filter and by walking the list",
        make: || Arc::new(set::SetWorkload::default()),
    },
    NamedWorkload {
        name: "counter",
        about: "increments and inserts that are retried under one idempotency key until they are known",
        make: || Arc::new(counter::CounterWorkload),
    },
    NamedWorkload {
        name: "bank",
        about: "conditional writes, batches, and large transactions among small ones; totals never change",
        make: || Arc::new(bank::BankWorkload::default()),
    },
    NamedWorkload {
        name: "bank-postgres",
        about: "the same, while PostgreSQL connections transfer money between the same rows",
        make: || Arc::new(connections::ConnectionBankWorkload::default()),
    },
    NamedWorkload {
        name: "bank-spilled",
        about: "the same, and some transfers spill their rows to the log before they commit",
        make: || Arc::new(connections::ConnectionBankWorkload::with_spills()),
    },
    NamedWorkload {
        name: "seats",
        about: "SQL functions and triggers sell seats; each seat is sold once, and no call takes effect twice",
        make: || Arc::new(seats::SeatWorkload),
    },
    NamedWorkload {
        name: "session",
        about: "session and stale reads on any node: monotonic, read-your-writes, an honest age",
        make: || Arc::new(session::SessionWorkload),
    },
    NamedWorkload {
        name: "paging",
        about: "cursors that wander over nodes while documents change: all pages are of one revision",
        make: || Arc::new(paging::PagingWorkload),
    },
    NamedWorkload {
        name: "feed",
        about: "subscribers of the change feed that resume on other nodes: the nine properties",
        make: || Arc::new(feed::FeedWorkload::new(JepsenTransport::Http)),
    },
    NamedWorkload {
        name: "feed-socket",
        about: "the same over WebSockets: channels that resume on other nodes",
        make: || Arc::new(feed::FeedWorkload::new(JepsenTransport::Socket)),
    },
    NamedWorkload {
        name: "files",
        about: "uploads at any node; whatever was acknowledged is read back, from every node at the end",
        make: || Arc::new(files::FilesWorkload::default()),
    },
    NamedWorkload {
        name: "users",
        about: "signed-in users under policies: the set, REST, token refresh, signed URLs, functions and realtime",
        make: || Arc::new(users::UserWorkload::default()),
    },
    NamedWorkload {
        name: "append",
        about: "appends to lists, several lists read at one revision; cycles as in Elle",
        make: || Arc::new(append::AppendWorkload::default()),
    },
    NamedWorkload {
        name: "model",
        about: "random operations of the whole data API, each answer compared with a naive model",
        make: || Arc::new(model::RandomWorkload::default()),
    },
];

/// The workload of this name.
///
/// # Errors
/// When there is none.
pub fn named(name: &str) -> Result<Arc<dyn Workload>> {
    let entry = ALL.iter().find(|entry| entry.name == name);
    Ok((entry.with_context(|| format!("there is no workload {name:?}: see `jepsen list`"))?.make)())
}
