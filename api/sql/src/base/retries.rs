//! Plans definitions again if another request changes the catalog before their commit.

use std::time::Duration;

use aerodb_api_http::error::{Code, Problem};

/// The maximum number of attempts to plan and commit while other requests change the catalog.
pub(crate) const ATTEMPTS_MAX: u32 = 20;
/// The pause before the next attempt grows by this much, so that index builds can finish.
pub(crate) const RETRY_STEP: Duration = Duration::from_millis(20);

/// Repeats `attempt` while it fails with `Code::Conflict`, up to `ATTEMPTS_MAX` times.
pub(crate) async fn retry_conflicts<T, F>(attempt: impl Fn() -> F) -> Result<T, Problem>
where
    F: Future<Output = Result<T, Problem>>,
{
    let mut attempts = 0;
    loop {
        attempts += 1;
        match attempt().await {
            Err(problem) if problem.code() == Code::Conflict && attempts < ATTEMPTS_MAX => {}
            result => return result,
        }
        tokio::time::sleep(RETRY_STEP * (attempts - 1)).await;
    }
}
