//! Processes the requests of `aerodb admin new-service-key`.

use std::path::PathBuf;
use std::time::Duration;

use aerodb_api::{ApiState, Code, add_service_key};

use crate::shared::keys::REQUEST_FILE;

/// How often the node checks for a request.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Adds the keys that the command leaves in `data_dir` to the cluster, until the node stops.
pub(crate) async fn watch(state: ApiState, data_dir: PathBuf) {
    let request = data_dir.join(REQUEST_FILE);
    let mut refused = None;
    loop {
        if let Ok(id) = tokio::fs::read_to_string(&request).await
            && refused.as_ref() != Some(&id)
        {
            match add_service_key(&state, &id).await {
                Ok(()) => {
                    tracing::warn!("a new service key was created from this machine");
                    // It is added once, however often the file is seen.
                    let _ = tokio::fs::remove_file(&request).await;
                }
                // Without a leader it is tried again.
                Err(problem) if problem.code() == Code::InvalidParameter => {
                    tracing::error!(
                        "invalid service key request in {}: {}",
                        request.display(),
                        problem.detail()
                    );
                    refused = Some(id);
                }
                Err(problem) => {
                    tracing::warn!(
                        "the service key request is still pending: {}",
                        problem.detail()
                    );
                }
            }
        }
        tokio::select! {
            () = state.shutdown().cancelled() => return,
            () = tokio::time::sleep(LOOK_EVERY) => {}
        }
    }
}
