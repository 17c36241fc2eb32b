//! The stored form of an event trigger's tags and state.

use aerodb_proto::SqlEventTrigger;

/// The entry of a trigger's stored tags that records `ENABLE ALWAYS`. No command has this tag.
pub(crate) const ALWAYS_TAG: &str = "ENABLE ALWAYS";

/// Whether `trigger` also fires in replica mode.
pub(crate) fn fires_always(trigger: &SqlEventTrigger) -> bool {
    trigger.tags.iter().any(|tag| tag == ALWAYS_TAG)
}

/// The tags of `WHEN TAG IN`.
pub(crate) fn list_command_tags(trigger: &SqlEventTrigger) -> Vec<String> {
    trigger.tags.iter().filter(|tag| *tag != ALWAYS_TAG).cloned().collect()
}
