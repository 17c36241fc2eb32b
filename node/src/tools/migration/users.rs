//! Imports users in batches, with their IDs, password hashes and identities.

use aerodb_migration::{SourceError, SourceProject, SourceUser};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use super::documents::BatchOutcome;
use super::ledger::EarlierMoves;
use super::result::{RefusedRecord, one_line};
use crate::shared::client::{ApiRequest, ClusterClient, Problem};
use crate::shared::keys::random_key;

/// Maximum users and bytes per request. User metadata can be large, since apps store images in it.
const BATCH_USERS_MAX: usize = 250;
const BATCH_BYTES_MAX: usize = 4 << 20;

/// The import result for one user.
#[derive(Deserialize)]
struct ImportedUser {
    id: String,
    result: String,
    notes: Vec<String>,
}

#[derive(Deserialize)]
struct ImportAnswer {
    results: Vec<ImportedUser>,
}

/// Reads the users into batches on the reader thread, until the receiver is dropped.
pub(super) fn read_users(
    project: &mut dyn SourceProject,
    batches: &mpsc::Sender<Result<Vec<SourceUser>, RefusedRecord>>,
) -> Result<(), SourceError> {
    let (mut batch, mut bytes) = (Vec::new(), 0);
    for user in project.users()? {
        let refused = match user.map(|user| (json_bytes(&user), user)) {
            Ok((more, user)) if more <= BATCH_BYTES_MAX => {
                let is_full = batch.len() >= BATCH_USERS_MAX || bytes + more > BATCH_BYTES_MAX;
                if is_full && batches.blocking_send(Ok(std::mem::take(&mut batch))).is_err() {
                    return Ok(());
                }
                bytes = if is_full { more } else { bytes + more };
                batch.push(user);
                continue;
            }
            Ok((_, user)) => {
                let why = "the user's metadata is too large".to_owned();
                RefusedRecord { place: format!("user {}", user.id), why }
            }
            Err(error) if error.ends_reading => return Err(error),
            Err(SourceError { place, problem, .. }) => RefusedRecord { place, why: problem },
        };
        if batches.blocking_send(Err(refused)).is_err() {
            return Ok(());
        }
    }
    if !batch.is_empty() {
        drop(batches.blocking_send(Ok(batch)));
    }
    Ok(())
}

fn json_bytes(user: &SourceUser) -> usize {
    serde_json::to_vec(user).map_or(usize::MAX, |json| json.len())
}

/// Imports a batch of users. Also returns the server's notes on created and updated users.
pub(super) async fn send_users(
    client: &ClusterClient,
    batch: &[SourceUser],
    earlier: &EarlierMoves,
    replaces: bool,
) -> anyhow::Result<(BatchOutcome, Vec<String>)> {
    let body = |user: &SourceUser| {
        let mut body = serde_json::to_value(user)?;
        body["imported_before"] = earlier.have_moved(&user.id).into();
        Ok::<Value, serde_json::Error>(body)
    };
    let users = batch.iter().map(body).collect::<Result<Vec<_>, _>>()?;
    // The import recognizes existing users, so a retry is safe.
    let call = ApiRequest::post("/auth/v1/admin/users/import")
        .header("aerodb-skip-triggers", "true")
        .json(&json!({ "users": users, "replace": replaces }))?
        .idempotency_key(random_key());
    let answer: ImportAnswer = client.send(&call).await?.json()?;
    let (mut outcome, mut remarks) = (BatchOutcome::default(), Vec::new());
    for (user, ImportedUser { id, result, notes }) in batch.iter().zip(answer.results) {
        let name = user.email.as_deref().unwrap_or(&id);
        let why = one_line(&notes.join("; "));
        match result.as_str() {
            "created" => outcome.created += 1,
            "updated" => outcome.updated += 1,
            "unchanged" => outcome.unchanged += 1,
            "deleted" => outcome.deleted += 1,
            "kept" => outcome.kept.push(name.to_owned()),
            _ => {
                outcome.refused.push(RefusedRecord { place: format!("user {name}"), why });
                continue;
            }
        }
        if ["created", "updated"].contains(&result.as_str()) && !why.is_empty() {
            remarks.push(format!("user {name}: {why}"));
        }
        if ["created", "unchanged"].contains(&result.as_str()) && !earlier.have_moved(&id) {
            outcome.moved.push(id);
        }
    }
    Ok((outcome, remarks))
}

/// Extracts the message from an error in Supabase's format.
pub(super) fn reason_of(problem: &Problem) -> String {
    let said = ["message", "msg"].iter().find_map(|name| problem.body[*name].as_str());
    said.map_or_else(|| problem.reason(), str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::super::test_project::TestProject;
    use super::*;

    #[test]
    fn users_are_sent_in_bounded_requests() {
        let check = |users: Vec<usize>, expected: &[Option<usize>]| {
            let (batches, mut read) = mpsc::channel(10);
            let mut project = TestProject { users, ..TestProject::default() };
            read_users(&mut project, &batches).unwrap();
            let found: Vec<Option<usize>> = std::iter::from_fn(|| read.try_recv().ok())
                .map(|batch| batch.ok().map(|batch| batch.len()))
                .collect();
            assert_eq!(found, expected);
        };
        check(vec![1; 251], &[Some(250), Some(1)]);
        check(vec![3 << 20, 3 << 20, 5 << 20, 1], &[Some(1), None, Some(2)]);
    }
}
