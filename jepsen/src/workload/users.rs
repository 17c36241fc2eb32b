//! Signed-in users under policies. Each worker is a user who runs the set workload with its access
//! token, and in between uses REST, token refresh, signed URLs, a function and realtime.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::time::Duration;

use anyhow::{Result, anyhow};
use async_trait::async_trait;
use cluster_tests::TestClient;
use cluster_tests::users::{
    AppUser, USER_APP_SCHEMA, UserAction, UserFailureKind, install_user_services,
};
use rand::RngExt;
use serde_json::json;
use tokio::sync::Mutex;

use super::set::SetWorkload;
use super::{Workload, WorkloadClient};
use crate::checker::Checker;
use crate::checker::users::{USER_ACTION, UserActionNote, UserActionOutcome, UserChecker};

/// The attempts of each action after the cluster has healed. The first may find a dead connection.
const FINAL_ATTEMPTS_MAX: u32 = 5;
const FAILURE_PAUSE: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(super) struct UserWorkload {
    set: SetWorkload,
    app: OnceLock<InstalledApp>,
}

struct InstalledApp {
    nodes: BTreeMap<u64, TestClient>,
    /// One for each worker.
    users: Vec<Mutex<AppUser>>,
}

impl InstalledApp {
    async fn perform(&self, user: &mut AppUser, action: UserAction, node: u64) -> UserActionNote {
        let outcome = match user.perform(action, &self.nodes[&node]).await {
            Ok(()) => UserActionOutcome::Succeeded,
            Err(failure) if failure.kind == UserFailureKind::Incorrect => {
                UserActionOutcome::Incorrect(failure.detail)
            }
            Err(failure) => {
                tokio::time::sleep(FAILURE_PAUSE).await;
                UserActionOutcome::Failed(failure.detail)
            }
        };
        UserActionNote { action: format!("{action:?}"), node, outcome, is_final: false }
    }
}

#[async_trait]
impl Workload for UserWorkload {
    fn collections(&self) -> Vec<String> {
        self.set.collections()
    }

    async fn setup(&self, worker: &mut WorkloadClient) -> Result<()> {
        worker.define_sql(USER_APP_SCHEMA).await?;
        let nodes = worker.client().build_test_clients()?;
        let admin = &nodes[&worker.any_node()];
        install_user_services(admin).await?;
        let policy = json!({
            "name": "users", "operation": "all", "roles": ["authenticated"],
            "using": { "n": { "$gte": 0 } },
        });
        for collection in self.collections() {
            // The checkers expect all pages of a list to be from one revision.
            let settings = json!({ "client_history": true });
            admin.patch(&format!("/admin/collections/{collection}"), &settings).await?.ok()?;
            admin
                .post(&format!("/admin/collections/{collection}/policies"), &policy)
                .await?
                .ok()?;
        }
        let mut users = Vec::new();
        // The worker of the setup has the number after the last one.
        for number in 0..worker.number as usize {
            users.push(Mutex::new(AppUser::sign_up(admin, number).await?));
        }
        self.app.set(InstalledApp { nodes, users }).map_err(|_| anyhow!("the setup ran twice"))
    }

    async fn step(&self, worker: &mut WorkloadClient) {
        let app = self.app.get().expect("the setup has run");
        let mut user = app.users[worker.number as usize].lock().await;
        if worker.chance(50) {
            worker.set_token(user.access_token());
            self.set.step(worker).await;
        } else {
            let action = UserAction::ALL[worker.rng.random_range(0..UserAction::ALL.len())];
            let note = app.perform(&mut user, action, worker.node()).await;
            worker.recorder().note(USER_ACTION, json!(note));
        }
    }

    /// Only reads, because the nodes' final states are compared next.
    async fn finish(&self, worker: &mut WorkloadClient) {
        let app = self.app.get().expect("the setup has run");
        for user in &app.users {
            let mut user = user.lock().await;
            for action in
                [UserAction::Read, UserAction::Invoke, UserAction::Download, UserAction::Receive]
            {
                for attempt in 1..=FINAL_ATTEMPTS_MAX {
                    let mut note = app.perform(&mut user, action, worker.any_node()).await;
                    note.is_final = attempt == FINAL_ATTEMPTS_MAX;
                    worker.recorder().note(USER_ACTION, json!(note));
                    if note.outcome == UserActionOutcome::Succeeded {
                        break;
                    }
                }
            }
        }
    }

    fn checkers(&self) -> Vec<Box<dyn Checker>> {
        let mut checkers = self.set.checkers();
        checkers.push(Box::new(UserChecker));
        checkers
    }
}
