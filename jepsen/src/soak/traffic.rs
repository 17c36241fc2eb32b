//! The users of the task tracker. Each repeats a round of requests, and retries every request until
//! it succeeds, so the number of its rounds determines what its rows must contain.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::users::{AppUser, UserAction, UserFailure, UserFailureKind, send_user_request};
use cluster_tests::{Cluster, TestClient};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};

use super::setup::TEAM_TASKS;
use super::{AppSoakArgs, RECOVERY_TIME_MAX};

const REQUESTS: &str = include_str!("requests.txt");
/// The size of each user's range of task numbers. Seeded tasks have the first range.
pub(super) const NEW_TASK_NUMBERS: u64 = 1_000_000_000;
/// The projects that `seed_team` in schema.sql creates. New tasks go into the first one.
const TEAM_PROJECTS: u64 = 3;
/// A new task is deleted this many rounds later.
const TASK_LIFETIME_ROUNDS: u64 = 10;
/// The jobs that `enqueue_jobs` in schema.sql creates.
const BATCH_JOBS: u64 = 15;
/// The run is aborted after this many unexpected failures.
const UNEXPECTED_FAILURES_MAX: usize = 200;

/// What all users share.
pub(super) struct SoakTraffic {
    nodes: Vec<TestClient>,
    begun: Instant,
    duration: Duration,
    users: u32,
    /// The time between two requests of one user.
    request_interval: Duration,
    /// When the last stopped node was ready again; `None` while one is down.
    pub(super) healthy_since: Cell<Option<Instant>>,
    pub(super) tally: RefCell<SoakTally>,
}

#[derive(Default)]
pub(super) struct SoakTally {
    pub(super) requests: u64,
    /// Attempts that failed because a node had been stopped.
    pub(super) retries: u64,
    pub(super) unexpected_failures: Vec<String>,
}

impl SoakTraffic {
    pub(super) fn new(args: &AppSoakArgs, cluster: &Cluster) -> Self {
        let begun = Instant::now();
        Self {
            nodes: cluster.ids().map(|id| cluster.client(id)).collect(),
            begun,
            duration: Duration::from_secs(args.seconds),
            users: args.users,
            request_interval: Duration::from_secs(1) * args.users / args.rate,
            healthy_since: Cell::new(Some(begun)),
            tally: RefCell::default(),
        }
    }

    /// A failure is expected only if a node was down after `exposed_since`. Returns an error if the
    /// run cannot continue.
    fn record_failure(
        &self,
        step: &SoakStep,
        exposed_since: Instant,
        failure: &UserFailure,
    ) -> Result<()> {
        let description = format!("after {:.1?}, {step:?}: {failure}", self.begun.elapsed());
        ensure!(failure.kind != UserFailureKind::Incorrect, description);
        let was_healthy = self.healthy_since.get().is_some_and(|since| since <= exposed_since);
        let mut tally = self.tally.borrow_mut();
        if was_healthy {
            eprintln!("{description}");
            tally.unexpected_failures.push(description);
        } else {
            tally.retries += 1;
        }
        ensure!(tally.unexpected_failures.len() < UNEXPECTED_FAILURES_MAX, "too many failures");
        Ok(())
    }
}

#[derive(Debug)]
enum SoakStep {
    Service(UserAction),
    Rest { method: Method, path: String, body: Option<Value> },
}

impl SoakStep {
    /// Parses `METHOD path [body]`.
    fn parse(line: &str) -> Result<Self> {
        let mut words = line.splitn(3, ' ');
        Ok(Self::Rest {
            method: words.next().unwrap_or_default().parse()?,
            path: format!("/rest/v1/{}", words.next().context("a request has no path")?),
            body: words.next().map(serde_json::from_str).transpose()?,
        })
    }
}

pub(super) struct SoakUser<'a> {
    traffic: &'a SoakTraffic,
    /// The number of its team and its organization.
    team: u64,
    account: AppUser,
    /// The current round, from 1.
    round: u64,
    pace: Interval,
    /// When the user last began to read from its subscription.
    received_at: Instant,
}

impl<'a> SoakUser<'a> {
    pub(super) fn new(traffic: &'a SoakTraffic, team: u32, mut account: AppUser) -> Self {
        account.subscribe_to("tasks");
        // Spread the users over the steps of a round, and over the time between two requests.
        let offset = (traffic.request_interval + traffic.request_interval / traffic.users) * team;
        let first = traffic.begun + offset.min(traffic.duration / super::PERIODS);
        let mut pace = interval_at(first, traffic.request_interval);
        pace.set_missed_tick_behavior(MissedTickBehavior::Skip);
        Self { traffic, team: team.into(), account, round: 0, pace, received_at: traffic.begun }
    }

    /// Runs whole rounds until the time is over.
    pub(super) async fn run(mut self) -> Result<Self> {
        while self.traffic.begun.elapsed() < self.traffic.duration {
            self.round += 1;
            for step in self.plan_round()? {
                self.complete_step(&step).await?;
            }
        }
        Ok(self)
    }

    /// Lists the steps of this round: every user action, then the requests in requests.txt.
    fn plan_round(&self) -> Result<Vec<SoakStep>> {
        let Self { team, round, .. } = *self;
        let new_task = (team + 1) * NEW_TASK_NUMBERS + round;
        let values = [
            ("<user>", self.account.id().to_owned()),
            ("<org>", team.to_string()),
            ("<project>", (team * TEAM_PROJECTS).to_string()),
            ("<round>", round.to_string()),
            ("<new_task>", format_task_id(new_task)),
            ("<old_task>", format_task_id(new_task - TASK_LIFETIME_ROUNDS)),
            ("<edited_task>", format_task_id(team * TEAM_TASKS + round % TEAM_TASKS)),
            // An edit sets the position to its round, and recurs every `TEAM_TASKS` rounds.
            ("<old_position>", round.saturating_sub(TEAM_TASKS).to_string()),
        ];
        let mut steps = Vec::from(UserAction::ALL.map(SoakStep::Service));
        for template in REQUESTS.lines().filter(|line| !line.starts_with('#')) {
            // The first rounds have no old task to read or delete yet.
            if round > TASK_LIFETIME_ROUNDS || !template.contains("<old_task>") {
                let mut line = template.to_owned();
                for (placeholder, value) in &values {
                    line = line.replace(placeholder, value);
                }
                steps.push(SoakStep::parse(&line)?);
            }
        }
        Ok(steps)
    }

    /// Tries the user's own node first, and then the others in turn.
    async fn complete_step(&mut self, step: &SoakStep) -> Result<()> {
        let traffic = self.traffic;
        let begun = Instant::now();
        let nodes = traffic.nodes.iter().cycle().skip(self.team as usize);
        for (attempt, node) in nodes.enumerate() {
            self.pace.tick().await;
            let sent = Instant::now();
            let exposed_since = match step {
                // A WebSocket may have broken at any time since its last use.
                SoakStep::Service(UserAction::Receive) => {
                    std::mem::replace(&mut self.received_at, sent)
                }
                _ => sent,
            };
            let Err(failure) = self.attempt_request(step, node, attempt).await else { break };
            traffic.record_failure(step, exposed_since, &failure)?;
            ensure!(begun.elapsed() < RECOVERY_TIME_MAX, "{step:?} keeps failing: {failure}");
        }
        traffic.tally.borrow_mut().requests += 1;
        Ok(())
    }

    async fn attempt_request(
        &mut self,
        step: &SoakStep,
        node: &TestClient,
        attempt: usize,
    ) -> Result<(), UserFailure> {
        let (method, path, body) = match step {
            SoakStep::Service(action) => return self.account.perform(*action, node).await,
            SoakStep::Rest { method, path, body } => (method, path, body),
        };
        let mut request = self.account.authorize(node).request(method.clone(), path);
        request = request.header("prefer", "return=representation,resolution=merge-duplicates");
        if let Some(body) = body {
            request = request.json(body);
        }
        let rows = send_user_request(request).await?.body;
        // An earlier attempt may have deleted the row, although its response was lost.
        let may_be_deleted = method == Method::DELETE && attempt > 0;
        if rows.as_array().is_some_and(Vec::is_empty) && !may_be_deleted {
            return Err(UserFailureKind::Incorrect.because("a row is missing"));
        }
        Ok(())
    }

    /// Checks on every node that each of the user's writes has taken effect exactly once.
    pub(super) async fn verify_rows(&self) -> Result<()> {
        let Self { team, round, .. } = *self;
        let user = self.account.id();
        let new_tasks = round.min(TASK_LIFETIME_ROUNDS);
        // Each round sets the position of one seeded task to the round's number, in rotation.
        let positions: u64 = (1..=round).rev().take(TEAM_TASKS as usize).sum();
        let pending = format!("(select count(*) from jobs where user_id = '{user}')");
        // `seed_team` spreads the tasks over three projects. Every tenth task has a notification,
        // and every second one a comment. Each new task adds one to all of these counts.
        let checks = [
            (format!("count(*) from tasks where created_by = '{user}'"), TEAM_TASKS + new_tasks),
            (format!("sum(position) from tasks where created_by = '{user}'"), positions),
            (
                format!("task_count from projects where id = {team} * {TEAM_PROJECTS}"),
                TEAM_TASKS / TEAM_PROJECTS + new_tasks,
            ),
            (
                format!("count(*) from notifications where user_id = '{user}'"),
                TEAM_TASKS / 10 + new_tasks,
            ),
            (
                format!(
                    "count(*) from tasks t join comments c on c.task_id = t.id \
                     where t.created_by = '{user}'"
                ),
                TEAM_TASKS / 2 + new_tasks,
            ),
            (
                format!("completed + {pending} from job_totals where user_id = '{user}'"),
                round * BATCH_JOBS,
            ),
        ];
        for (query, expected) in checks {
            for node in &self.traffic.nodes {
                let rows = node.query_rows(&format!("select {query}")).await?;
                ensure!(rows == json!([[expected]]), "{query}: expected {expected}, found {rows}");
            }
        }
        Ok(())
    }
}

/// The UUID that `make_id` in schema.sql returns, without hyphens. Its first five digits are a
/// multiplicative hash, which scatters consecutive numbers over the key space.
fn format_task_id(number: u64) -> String {
    format!("{:05}{number:027}", number * 48_271 % 99_991)
}
