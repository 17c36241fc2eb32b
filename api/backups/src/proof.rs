//! Proves a backup in a process of its own: it is restored, and its digest compared with that of
//! the cluster at the same entry of the log.

use std::path::PathBuf;
use std::process::Stdio;

use aerodb_backup_target::{BackupName, ProofRequest};
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

use super::plan::BackupPlan;
use aerodb_api_core::state::ApiState;

/// Characters of the process's own words that are kept.
const REASON_CHARS_MAX: usize = 500;

/// The exit code by which the process says that the backup is at fault. With another one, or when
/// it was killed, it could not try.
const DAMAGED: i32 = 1;

/// Why a backup was not proven.
pub(super) struct ProofFailure {
    pub(super) reason: String,
    /// Whether the backup is at fault, and not the way to it or this node.
    pub(super) is_damage: bool,
}

impl From<String> for ProofFailure {
    fn from(reason: String) -> Self {
        Self { reason, is_damage: false }
    }
}

/// Removes the folder also when the proof is given up, because another node has the job.
struct ScratchFolder(PathBuf);

impl Drop for ScratchFolder {
    fn drop(&mut self) {
        // Under another name, as the next proof may begin meanwhile. What cannot be removed now is
        // removed by the next start of the node.
        let gone = self.0.with_extension(format!("{:016x}", rand::random::<u64>()));
        if std::fs::rename(&self.0, &gone).is_ok() {
            // It may be large, and this thread serves requests.
            let remove = move || drop(std::fs::remove_dir_all(gone));
            let _ = std::thread::Builder::new().name("proof-removal".to_owned()).spawn(remove);
        }
    }
}

/// Proves `backup`.
pub(super) async fn prove(
    state: &ApiState,
    plan: &BackupPlan,
    backup: BackupName,
) -> Result<(), ProofFailure> {
    let Some((program, arguments)) = &state.options().backup_prover else {
        return Err("backup verification is not configured on this node".to_owned().into());
    };
    // The next start of the node removes whatever is left there, too.
    let scratch = state.handle().data_dir().join("backups").join("proof");
    // There may be nothing to remove.
    let _ = tokio::fs::remove_dir_all(&scratch).await;
    let failed = |error: std::io::Error| error.to_string();
    tokio::fs::create_dir_all(&scratch).await.map_err(failed)?;
    let _removed = ScratchFolder(scratch.clone());
    let request = ProofRequest {
        target: plan.target.clone(),
        cluster_id: state.handle().cluster_id().to_string(),
        backup,
        scratch: scratch.clone(),
    };
    let request = serde_json::to_vec(&request).map_err(|error| error.to_string())?;
    let mut command = Command::new(program);
    command.args(arguments).kill_on_drop(true);
    command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut process = command.spawn().map_err(failed)?;
    // The request has secrets: arguments and environment are for all to see.
    if let Some(mut input) = process.stdin.take() {
        // A process that has ended before says why.
        let _ = input.write_all(&request).await;
    }
    let ended = process.wait_with_output().await.map_err(failed)?;
    if ended.status.success() {
        return Ok(());
    }
    let said = String::from_utf8_lossy(&ended.stderr);
    let said = said.split_whitespace().collect::<Vec<_>>().join(" ");
    let reason = said.strip_prefix("error: ").unwrap_or(&said);
    let reason = match reason.is_empty() {
        true => format!("the backup verification process ended with {}", ended.status),
        false => reason.chars().take(REASON_CHARS_MAX).collect(),
    };
    let is_damage =
        ended.status.code() == Some(DAMAGED) && plan.finds_mark(&state.handle().cluster_id()).await;
    Err(ProofFailure { reason, is_damage })
}
