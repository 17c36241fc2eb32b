//! Follows the scrubs of one node until one of them finds the node intact.

use anyhow::{Context, Result, ensure};
use serde_json::Value;

/// The next step of a caller that waits for a clean scrub.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScrubStep {
    /// Request a scrub, then call [`ScrubWatch::set_requested`].
    Request,
    /// A requested scrub has finished, and the node reports no damage.
    Clean,
}

/// Tracks a requested scrub. A node that finds damage exits and repairs itself at the next start,
/// so each new process needs a new request.
#[derive(Clone, Copy, Debug, Default)]
pub struct ScrubWatch {
    /// The process that was seen last, and the number of scrubs that it had finished by then.
    seen: Option<(u32, u64)>,
    /// Whether that process has accepted a request.
    is_requested: bool,
}

impl ScrubWatch {
    /// Evaluates the response to `GET /cluster` from node `id`, which runs as process `pid`.
    ///
    /// # Errors
    /// While the node is recovering, scrubbing or damaged. The error says which.
    pub fn observe(&mut self, id: u64, pid: u32, cluster: &Value) -> Result<ScrubStep> {
        let node = find_member(cluster, id)?;
        let integrity = &node["integrity"];
        let scrubs = integrity["scrubs"].as_u64().with_context(|| format!("no scrubs: {node}"))?;
        let is_blank = |value: &Value| value.as_str().is_none_or(str::is_empty);
        ensure!(is_blank(&node["recovery"]), "node {id} is recovering: {}", node["recovery"]);
        ensure!(integrity["is_scrubbing"] == false, "node {id} is scrubbing: {integrity}");
        match self.seen {
            Some((seen_pid, before)) if seen_pid == pid && self.is_requested => {
                ensure!(scrubs > before, "node {id} has not finished its scrub: {integrity}");
                ensure!(is_blank(&integrity["damage"]), "node {id} is damaged: {integrity}");
                Ok(ScrubStep::Clean)
            }
            _ => {
                *self = Self { seen: Some((pid, scrubs)), is_requested: false };
                Ok(ScrubStep::Request)
            }
        }
    }

    /// Records that the node has accepted the request.
    pub fn set_requested(&mut self) {
        self.is_requested = true;
    }
}

/// Returns the entry of node `id` in a response to `GET /cluster`.
pub fn find_member(cluster: &Value, id: u64) -> Result<&Value> {
    let nodes = cluster["nodes"].as_array();
    let node = nodes.and_then(|nodes| nodes.iter().find(|node| node["id"] == id));
    node.with_context(|| format!("node {id} is not in {cluster}"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_scrub_of_the_current_process_counts() {
        let status = |scrubs: u64, damage: &str| {
            let integrity = json!({"scrubs": scrubs, "is_scrubbing": false, "damage": damage});
            json!({"nodes": [{"id": 2, "integrity": integrity}]})
        };
        let mut watch = ScrubWatch::default();
        assert_eq!(watch.observe(2, 10, &status(3, "")).unwrap(), ScrubStep::Request);
        watch.set_requested();
        assert!(watch.observe(2, 10, &status(3, "")).is_err(), "it has not finished");
        assert!(watch.observe(2, 10, &status(4, "checksum mismatch")).is_err());
        assert_eq!(watch.observe(2, 11, &status(4, "")).unwrap(), ScrubStep::Request);
        watch.set_requested();
        assert_eq!(watch.observe(2, 11, &status(5, "")).unwrap(), ScrubStep::Clean);
    }
}
