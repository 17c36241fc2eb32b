//! A description of a starting node's current step, which explains why it is not serving yet.

use std::sync::Arc;

use tokio::sync::watch;

/// The current step of a starting node. Cheap to clone; all clones share one string.
#[derive(Clone, Debug)]
pub struct StartupStatus {
    text: Arc<watch::Sender<Arc<str>>>,
}

impl Default for StartupStatus {
    fn default() -> Self {
        Self { text: Arc::new(watch::Sender::new("the node is opening its data directory".into())) }
    }
}

impl StartupStatus {
    /// The current step.
    pub fn text(&self) -> Arc<str> {
        self.text.borrow().clone()
    }

    /// Sets the current step, and returns whether it changed.
    pub(crate) fn set_step(&self, text: &str) -> bool {
        self.text.send_if_modified(|current| {
            let has_changed = &**current != text;
            if has_changed {
                *current = text.into();
            }
            has_changed
        })
    }
}
