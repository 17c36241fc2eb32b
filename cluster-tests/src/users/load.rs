//! Users who repeat all their actions in the background, while a test disturbs the cluster.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tokio::task::JoinSet;

use super::{AppUser, UserAction, UserFailure};
use crate::{Cluster, NodeId, TestClient, wait_until};

/// The pause after each request.
const PAUSE: Duration = Duration::from_millis(10);
const ROUND_TIME_MAX: Duration = Duration::from_secs(60);

/// A request of the load that failed.
#[derive(Clone, Debug)]
pub struct FailedUserAction {
    /// What the user did.
    pub action: UserAction,
    /// The node that got the request.
    pub node: NodeId,
    /// When the request was sent.
    pub begun: Instant,
    /// How it failed.
    pub failure: UserFailure,
}

/// Running users. No request is retried, and every failure is recorded.
pub struct UserLoad {
    shared: Arc<SharedUserLoad>,
    tasks: JoinSet<()>,
}

struct SharedUserLoad {
    nodes: Vec<(NodeId, TestClient)>,
    is_stopping: AtomicBool,
    progress: Mutex<UserProgress>,
}

struct UserProgress {
    /// For each user, the number of successful actions since its last failure or the last wait.
    streaks: Vec<usize>,
    failures: Vec<FailedUserAction>,
}

impl UserLoad {
    /// Starts a task for each user.
    pub fn start(cluster: &Cluster, users: Vec<AppUser>) -> Self {
        let progress = UserProgress { streaks: vec![0; users.len()], failures: Vec::new() };
        let shared = Arc::new(SharedUserLoad {
            nodes: cluster.ids().map(|id| (id, cluster.client(id))).collect(),
            is_stopping: AtomicBool::new(false),
            progress: Mutex::new(progress),
        });
        let users = users.into_iter().enumerate();
        let tasks = users.map(|(number, user)| shared.clone().run_user(number, user)).collect();
        Self { shared, tasks }
    }

    /// Waits until every user has performed all actions in a row without a failure.
    pub async fn wait_for_round(&self) -> Result<()> {
        self.shared.lock_progress().streaks.fill(0);
        wait_until(ROUND_TIME_MAX, "a round of every user", || async {
            let progress = self.shared.lock_progress();
            let is_done = progress.streaks.iter().all(|streak| *streak >= UserAction::ALL.len());
            ensure!(is_done, "the last failure is {:?}", progress.failures.last());
            Ok(())
        })
        .await
    }

    /// Stops after one more round. Fails if a request has failed, unless that `is_expected`.
    pub async fn finish(self, is_expected: impl Fn(&FailedUserAction) -> bool) -> Result<()> {
        self.wait_for_round().await?;
        self.shared.is_stopping.store(true, Ordering::Relaxed);
        self.tasks.join_all().await;
        let progress = self.shared.lock_progress();
        let unexpected = progress.failures.iter().filter(|failed| !is_expected(failed));
        let lines: Vec<String> = unexpected.map(|failed| format!("{failed:?}")).collect();
        ensure!(lines.is_empty(), "{} requests failed:\n{}", lines.len(), lines.join("\n"));
        Ok(())
    }
}

impl SharedUserLoad {
    fn lock_progress(&self) -> MutexGuard<'_, UserProgress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn run_user(self: Arc<Self>, number: usize, mut user: AppUser) {
        for action in UserAction::ALL.into_iter().cycle().skip(number) {
            if self.is_stopping.load(Ordering::Relaxed) {
                return;
            }
            // A subscription stays on one node, so that it is open when that node changes its role.
            let position = if action == UserAction::Receive {
                number % self.nodes.len()
            } else {
                rand::random_range(0..self.nodes.len())
            };
            let (node, client) = &self.nodes[position];
            let begun = Instant::now();
            match user.perform(action, client).await {
                Ok(()) => self.lock_progress().streaks[number] += 1,
                Err(failure) => {
                    let mut progress = self.lock_progress();
                    progress.streaks[number] = 0;
                    progress.failures.push(FailedUserAction {
                        action,
                        node: *node,
                        begun,
                        failure,
                    });
                }
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}
