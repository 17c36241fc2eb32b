//! Periodically re-authorizes connected callers against this node's state, to detect expired tokens
//! and changes to keys, sessions, users and policies. One task checks all connections.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use tokio::time::sleep;

use super::connections::{ConnectionCommand, ConnectionEntry, ConnectionRegistry};
use super::limits::GUARD_INTERVAL;
use aerodb_api_core::access::{callers_version, refresh_callers};
use aerodb_api_core::caller::Caller;
use aerodb_api_http::error::{Code, Problem};

/// Identifies a caller: that of the named channel or, without a topic, that of the connection.
type CallerSlot = (Arc<ConnectionEntry>, Option<String>);

/// Checks `connections` until the node shuts down.
pub(super) fn start(connections: ConnectionRegistry) {
    let stopped = connections.state().shutdown().clone();
    tokio::spawn(async move { stopped.run_until_cancelled(run(connections)).await });
}

async fn run(connections: ConnectionRegistry) {
    let (mut callers_at, mut catalog_at, mut revision) = (None, 0, connections.state().changed());
    loop {
        sleep(GUARD_INTERVAL).await;
        let entries = connections.all();
        if entries.is_empty() {
            continue;
        }
        let state = connections.state();
        let catalog = state.catalog().revision;
        let has_changed = std::mem::replace(&mut catalog_at, catalog) != catalog;
        let has_moved = revision.has_changed().unwrap_or(false);
        revision.mark_unchanged();
        let is_old = |entry: &&Arc<ConnectionEntry>| match has_changed {
            true => entry.depends_on_policies(),
            // Documents may have changed while the client was joining.
            false => {
                (entry.has_joined.swap(false, Ordering::Relaxed) || has_moved) && entry.may_change()
            }
        };
        entries
            .iter()
            .filter(is_old)
            .for_each(|entry| entry.send_command(ConnectionCommand::Follow));
        let callers = collect_callers(&entries);
        // A partitioned node cannot know which sessions were revoked.
        let user = callers.iter().map(|(_, caller)| caller).find(|caller| !caller.is_service());
        if let Some(user) = user
            && let Err(problem) = state.check_age(user).await
        {
            callers.into_iter().filter(|(_, caller)| !caller.is_service()).for_each(
                |(whose, _)| {
                    send_renewal(whose, Err(problem.clone()));
                },
            );
            continue;
        }
        let (over, callers): (Vec<_>, Vec<_>) =
            callers.into_iter().partition(|(_, caller)| caller.has_expired());
        over.into_iter().for_each(|(whose, _)| send_renewal(whose, Err(expired_token())));
        let Ok(mark) = callers_version(state) else { continue };
        if callers_at != Some(mark)
            && let Ok(changed) = refresh_callers(state, callers).await
        {
            callers_at = Some(mark);
            changed.into_iter().for_each(|(whose, caller)| send_renewal(whose, caller));
        }
    }
}

/// The error for an expired access token.
pub(super) fn expired_token() -> Problem {
    Problem::new(Code::Unauthorized, "the access token has expired: refresh the session")
}

fn collect_callers(entries: &[Arc<ConnectionEntry>]) -> Vec<(CallerSlot, Caller)> {
    let of = |entry: &Arc<ConnectionEntry>| {
        let entry = entry.clone();
        entry
            .callers()
            .into_iter()
            .map(move |(topic, caller)| ((entry.clone(), topic), caller))
            .collect::<Vec<_>>()
    };
    entries.iter().flat_map(of).collect()
}

fn send_renewal((entry, topic): CallerSlot, caller: Result<Caller, Problem>) {
    entry.send_command(ConnectionCommand::Renew { topic, caller });
}
