//! Holds clients back while the SQL definitions of an earlier release are converted to PostgreSQL's
//! access rules. Until then, those rules would refuse requests that the conversion allows.

use super::ApiState;
use aerodb_api_http::error::{Code, Problem};

impl ApiState {
    /// Waits until this node has applied the conversion, for as long as a read can wait.
    pub(crate) async fn wait_for_access_conversion(&self) -> Result<(), Problem> {
        let mut changed = self.changed();
        let converted = changed.wait_for(|_| !self.catalog().awaits_access_conversion());
        let waited = tokio::time::timeout(self.options().read_timeout, converted).await;
        if waited.is_ok_and(|result| result.is_ok()) {
            return Ok(());
        }
        Err(Problem::new(
            Code::UpgradeUnfinished,
            "the cluster is converting the access rules of an earlier release; retry later, and \
             search the logs for sql_upgrade_failed if this continues",
        ))
    }
}
