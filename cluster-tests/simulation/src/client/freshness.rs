//! The `deposed` workload, which looks for stale results from a former leader. It opens
//! transactions called [probes](crate::freshness), asks for their leader to be partitioned away,
//! and then replaces their rows through another node.

use std::time::Duration;

use aerodb_proto as proto;
use aerodb_raft::ReadConsistency;
use futures::future::join_all;
use proto::catalog_change::Change;
use proto::command::Op;
use rand::RngExt;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{sleep, timeout};

use super::SimClient;
use super::command::wrap_operation;
use super::locks::build_table;
use crate::call::{SimReadSubject, SimReply, SimRequest};
use crate::check::observed_history::ObservedWriteEnd;
use crate::freshness::{FreshnessProbe, PROBES, ProbeOpening, ProbeStatement};

/// How long to wait for the probes to open. Together with `REPLACEMENT_TIMEOUT`, it is shorter than
/// a connection's lease, which an isolated leader cannot renew.
const OPENING_TIMEOUT: Duration = Duration::from_secs(1);
/// How long to wait for the replacement rows to become visible.
const REPLACEMENT_TIMEOUT: Duration = Duration::from_secs(3);
/// Short enough to see a commit on a follower before a slow leader has applied it.
const POLL_INTERVAL: Duration = Duration::from_millis(2);
const BATCH_PAUSE: Duration = Duration::from_millis(300);
/// How long the last requests may take after all faults have ended.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(30);
/// A batch has one probe for each combination of an opening and a statement.
const BATCH_PROBES: usize = ProbeOpening::ALL.len() * ProbeStatement::ALL.len();

pub(super) fn build_definitions(catalog_revision: u64) -> Op {
    let collection = proto::CreateCollection { name: PROBES.to_owned(), ..Default::default() };
    let sql = proto::ChangeSql {
        catalog_revision,
        definitions: Some(proto::SqlDefinitions::default()),
        tables: vec![build_table(PROBES)],
        ..Default::default()
    };
    let changes = [Change::CreateCollection(collection), Change::ChangeSql(sql)];
    let changes = changes.map(|change| proto::CatalogChange { change: Some(change) }).to_vec();
    Op::ChangeCatalog(proto::ChangeCatalog { changes, ..Default::default() })
}

fn build_command(statements: Vec<String>) -> proto::Command {
    wrap_operation(Op::RunSql(proto::RunSql { statements, ..Default::default() }), None)
}

fn build_insert(names: &[String], suffix: &str) -> String {
    let rows: Vec<_> = names.iter().map(|name| format!("('{name}-{suffix}', 0)")).collect();
    format!("insert into {PROBES} values {}", rows.join(", "))
}

fn build_replacement(names: &[String]) -> proto::Command {
    let ids: Vec<_> = names.iter().map(|name| format!("'{name}-old'")).collect();
    let delete = format!("delete from {PROBES} where id in ({})", ids.join(", "));
    build_command(vec![delete, build_insert(names, "new")])
}

impl SimClient {
    /// Runs batches of probes until the simulation stops injecting faults.
    pub(super) async fn probe_freshness(mut self) {
        self.define_sql(PROBES, build_definitions).await;
        let mut pending = Vec::new();
        while !self.is_over() {
            self.start_probes(&mut pending).await;
            sleep(BATCH_PAUSE).await;
        }
        if timeout(DRAIN_TIMEOUT, join_all(pending)).await.is_err() {
            self.world.checker.lock().violate("a probe has never ended".to_owned());
        }
    }

    /// Starts one batch, and adds its requests to `pending`.
    async fn start_probes(&mut self, pending: &mut Vec<oneshot::Receiver<SimReply>>) {
        self.count += 1;
        let names: Vec<_> =
            (0..BATCH_PROBES).map(|n| format!("{}-{}-{n}", self.number, self.count)).collect();
        let insert = build_command(vec![build_insert(&names, "old")]);
        let (end, _) = self.send_command(&insert, 1).await;
        if !matches!(end, ObservedWriteEnd::Answered(outcome) if outcome.changed) {
            return;
        }
        let Some(leader) = self.world.checker.lock().leader() else { return };

        let (opening_guard, mut openings) = mpsc::channel(1);
        let (replacement, replaced) = watch::channel(());
        let combinations = ProbeOpening::ALL
            .into_iter()
            .flat_map(|opening| ProbeStatement::ALL.map(|statement| (opening, statement)));
        for (name, (opening, statement)) in names.iter().zip(combinations) {
            let probe = FreshnessProbe {
                caller: insert.caller.clone(),
                name: name.clone(),
                opening,
                statement,
                opening_guard: Some(opening_guard.clone()),
                replaced: replaced.clone(),
            };
            let node = if self.rng.random_bool(0.7) { leader } else { self.draw_node() };
            pending.extend(self.world.send(node, SimRequest::Probe(Box::new(probe))));
        }
        drop(opening_guard);
        // Wait until every probe has dropped its guard. A timeout is harmless, because a probe that
        // opens later is still a valid test.
        let _ = timeout(OPENING_TIMEOUT, openings.recv()).await;

        let has_faults = !self.world.plan.kinds.is_empty();
        if has_faults && self.rng.random_bool(0.5) {
            *self.world.isolation_request.lock() = Some(leader);
            sleep(POLL_INTERVAL).await;
        }
        // Node IDs start at 1, so this is the node after the leader, wrapping around.
        let other_node = leader % self.world.plan.nodes + 1;
        let write = SimRequest::Write(Box::new(build_replacement(&names)), REPLACEMENT_TIMEOUT);
        pending.extend(self.world.send(other_node, write));
        let id = format!("{}-new", names[0]);
        if timeout(REPLACEMENT_TIMEOUT, self.wait_for_probe_row(id)).await.is_ok() {
            replacement.send_replace(());
        }
    }

    /// Waits until any node returns the row, which can be before its write is acknowledged.
    async fn wait_for_probe_row(&self, id: String) {
        let subject = SimReadSubject::Get { collection: PROBES.to_owned(), id, as_of: None };
        let consistency = ReadConsistency::Stale { max_staleness: None };
        let read = SimRequest::Read(subject, consistency, POLL_INTERVAL);
        loop {
            let nodes = self.world.places.keys();
            let reads = nodes.filter_map(|node| self.world.send(*node, read.clone()));
            for reply in join_all(reads).await {
                if matches!(reply, Ok(SimReply::Seen(seen)) if !seen.bodies.is_empty()) {
                    return;
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}
