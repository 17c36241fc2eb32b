//! A small app whose signed-in users call every service under policies, and verify the responses.
//! The service key bypasses sessions, policies and staleness checks, so it cannot replace them.

mod failure;
mod load;
mod subscription;
mod user;

use anyhow::Result;
use reqwest::Method;
use serde_json::json;

use crate::{Cluster, TestClient};
pub use failure::{UserFailure, UserFailureKind, send_user_request};
pub use load::{FailedUserAction, UserLoad};
pub use user::{AppUser, UserAction};

/// The app's table. Each user owns one counter, whose ID is the user's.
pub const USER_APP_SCHEMA: &str = "
    create table counters (id uuid primary key, value bigint not null);
    alter table counters enable row level security;
    create policy own on counters to authenticated using (id = auth.uid());
    alter table counters set (aerodb.client_history = on);
    grant all on counters to authenticated";

/// A function that requests the path after `/fetch` from its node, as its caller.
const RELAY: &[u8] = include_bytes!("../../../api/support/wasm/tests/guest.wasm");

/// Creates the app's bucket, with its policy, and deploys its function.
pub async fn install_user_services(admin: &TestClient) -> Result<()> {
    admin.post("/storage/v1/bucket", &json!({ "id": "avatars" })).await?.ok()?;
    let policy = json!({
        "name": "own", "operation": "all", "roles": ["authenticated"],
        "using": { "bucket_id": "avatars", "folders.0": "$auth.uid" },
    });
    admin.post("/admin/collections/_objects/policies", &policy).await?.ok()?;
    let deployment = admin.request(Method::PUT, "/admin/functions/relay");
    deployment.bytes("application/wasm", RELAY).send().await?.ok()?;
    Ok(())
}

impl Cluster {
    /// Installs the app, and signs up `count` users.
    pub async fn install_user_app(&self, count: usize) -> Result<Vec<AppUser>> {
        self.define_sql(USER_APP_SCHEMA).await?;
        let admin = self.client(1);
        install_user_services(&admin).await?;
        let mut users = Vec::new();
        for number in 0..count {
            users.push(AppUser::sign_up(&admin, number).await?);
        }
        Ok(users)
    }
}
