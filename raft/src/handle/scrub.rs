//! Scrubs on demand, and scrubbing data that this crate does not store.

use std::time::Duration;

use bytes::Bytes;

use super::Handle;
use crate::integrity::{SCRUB_TOPIC, ScrubExtension};
use crate::messages::MessageError;

/// How long a node may take to confirm a request for a scrub.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

impl Handle {
    /// Starts a scrub on a member. If one is running there, another follows it.
    ///
    /// # Errors
    /// If there is no such member, or it does not respond.
    pub async fn start_scrub(&self, node: u64) -> Result<(), MessageError> {
        self.messages().ask(node, SCRUB_TOPIC, Bytes::new(), REQUEST_TIMEOUT).await.map(drop)
    }

    /// Adds a last step to every scrub of this node.
    pub fn extend_scrub(&self, extension: ScrubExtension) {
        if !self.node.upkeep.stop.is_cancelled() {
            self.node.storage.integrity.set_extension(Some(extension));
        }
    }
}
