//! Events of nodes, and their history.

use std::time::Duration;

use serde_json::json;

use crate::shared::output::CommandOutput;
use crate::shared::units;

/// Something that happened to a node.
#[derive(Debug)]
pub(super) enum NodeEvent {
    /// It was started.
    Started { id: u16, pid: u32, again: bool },
    /// It ended by itself. `code` is missing if a signal ended it; `restart_in` if it stays as it
    /// is.
    Died {
        id: u16,
        pid: u32,
        how: String,
        code: Option<i32>,
        tail: Vec<String>,
        restart_in: Option<Duration>,
    },
    /// It could not even be started.
    NotStarted { id: u16, why: String, restart_in: Option<Duration> },
    /// It did not stop when asked and was killed.
    Killed { id: u16, after: Duration },
}

impl NodeEvent {
    /// Says it: to programs all, to people what is not as it should be.
    pub(super) fn print(&self, output: CommandOutput) -> std::io::Result<()> {
        if output.is_json() {
            return output.json(&self.value());
        }
        match self {
            Self::Started { again: false, .. } => {}
            Self::Started { id, pid, again: true } => {
                output.note(format!("node {id} restarted (pid {pid})"))
            }
            Self::Died { id, pid, how, tail, restart_in, .. } => {
                output.note(format!("node {id} (pid {pid}) {how}; {}", next(*restart_in)));
                for line in tail {
                    output.note(format!("    {line}"));
                }
            }
            Self::NotStarted { id, why, restart_in } => {
                output
                    .note(format!("node {id} could not be started: {why}; {}", next(*restart_in)));
            }
            Self::Killed { id, after } => {
                output.note(format!(
                    "node {id} did not stop within {} and was killed",
                    millis(*after)
                ));
            }
        }
        Ok(())
    }

    fn value(&self) -> serde_json::Value {
        let ms = |time: &Option<Duration>| time.map(|time| time.as_millis() as u64);
        match self {
            Self::Started { id, pid, again } => {
                json!({"event": "started", "id": id, "pid": pid, "again": again})
            }
            Self::Died { id, pid, how, code, tail, restart_in } => json!({
                "event": "died", "id": id, "pid": pid, "how": how, "code": code, "log": tail, "restart_in_ms": ms(restart_in)
            }),
            Self::NotStarted { id, why, restart_in } => {
                json!({"event": "not_started", "id": id, "why": why, "restart_in_ms": ms(restart_in)})
            }
            Self::Killed { id, after } => {
                json!({"event": "killed", "id": id, "after_ms": after.as_millis() as u64})
            }
        }
    }
}

fn next(restart_in: Option<Duration>) -> String {
    match restart_in {
        Some(wait) => format!("the other nodes keep running; restarting it in {}", millis(wait)),
        None => "it will not be restarted; the other nodes keep running".to_owned(),
    }
}

fn millis(time: Duration) -> String {
    units::millis(time.as_secs_f64() * 1e3)
}

/// History of a node.
#[derive(Clone, Copy, Debug)]
pub(super) struct NodeHistory {
    /// Which node.
    pub(super) id: u16,
    /// Its process now, if it has one.
    pub(super) pid: Option<u32>,
    /// How often it ended by itself.
    pub(super) deaths: u32,
}

impl NodeHistory {
    /// A node that was not started yet.
    pub(super) fn new(id: u16) -> Self {
        Self { id, pid: None, deaths: 0 }
    }
}

/// Remembers what happened.
pub(super) fn record_event(fates: &mut [NodeHistory], event: &NodeEvent) {
    let (id, pid, death) = match event {
        NodeEvent::Started { id, pid, .. } => (*id, Some(*pid), 0),
        NodeEvent::Died { id, .. } | NodeEvent::NotStarted { id, .. } => (*id, None, 1),
        NodeEvent::Killed { id, .. } => (*id, None, 0),
    };
    if let Some(fate) = fates.iter_mut().find(|fate| fate.id == id) {
        fate.pid = pid;
        fate.deaths += death;
    }
}
