//! The progress of vacuums on the members.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;

use super::Handle;
use crate::upkeep::vacuum::PROGRESS_TOPIC;

/// How long a node may take to report its progress.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

impl Handle {
    /// The latest vacuum request that each member has completed, or `None` if it does not respond.
    pub async fn list_completed_vacuums(&self) -> BTreeMap<u64, Option<u64>> {
        let messages = &self.messages();
        let mut members = messages.others();
        members.push(self.node_id());
        let requests = members.into_iter().map(|node| async move {
            let response = messages.ask(node, PROGRESS_TOPIC, Bytes::new(), RESPONSE_TIMEOUT).await;
            let number = response.ok().and_then(|body| body.first_chunk().copied());
            (node, number.map(u64::from_be_bytes))
        });
        join_all(requests).await.into_iter().collect()
    }
}
