//! Lets an owner suspend a login role that holds the lock on the catalog. Otherwise a client with
//! a leaked password could prevent the password from being changed.
//!
//! Connections belong to `api/postgres`, which this crate cannot import, so that service installs
//! the function that closes them.

use std::sync::OnceLock;
use std::time::Duration;

use aerodb_engine::credential::list_login_roles;
use futures::future::BoxFuture;
use tokio_util::task::AbortOnDropHandle;

use crate::caller::Caller;
use crate::state::ApiState;

/// How long a statement waits before it closes connections, and then between the attempts.
const DISCONNECT_INTERVAL: Duration = Duration::from_millis(250);

/// The slot in `ApiState` for the function that closes the blocking connections of some roles.
pub type RoleDisconnectorCell = OnceLock<fn(ApiState, Vec<String>) -> BoxFuture<'static, ()>>;

/// Keeps closing the blocking connections of some roles until it is dropped.
pub struct RoleSuspension {
    _task: AbortOnDropHandle<()>,
}

impl RoleSuspension {
    /// Accompanies a statement of `caller` that ends the logins of `roles`. Returns `None` if none
    /// of them can log in, or the caller may not close connections.
    pub fn begin(state: &ApiState, caller: &Caller, mut roles: Vec<String>) -> Option<Self> {
        if roles.is_empty() || !caller.is_owner() {
            return None;
        }
        let catalog = state.catalog();
        roles.retain(|role| list_login_roles(catalog.sql_definitions()).any(|it| it.name == *role));
        if roles.is_empty() {
            return None;
        }
        let disconnect = *state.service::<RoleDisconnectorCell>().get()?;
        let state = state.clone();
        let task = tokio::spawn(async move {
            loop {
                tokio::time::sleep(DISCONNECT_INTERVAL).await;
                disconnect(state.clone(), roles.clone()).await;
            }
        });
        Some(Self { _task: AbortOnDropHandle::new(task) })
    }
}
