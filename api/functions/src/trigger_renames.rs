//! Makes the triggers of functions and webhooks follow a table that is renamed.
//!
//! A trigger names its collection, and its position records the collection's ID. Once that ID has
//! another name, the leader rewrites the trigger and moves its position in one write, so no change
//! is skipped. The rename itself writes neither: positions change every second, and would make
//! long transactions conflict.

use aerodb_engine::StateView;
use aerodb_engine::prepare::SystemWrite;
use aerodb_proto::precondition::Kind as Condition;

use super::triggers::{Trigger, TriggerPosition, TriggerPositions, replace_triggers};
use super::{record, webhooks};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;

impl TriggerPosition {
    /// The new name of its collection, if that has been renamed.
    pub(super) fn find_new_name(&self, view: &StateView) -> Option<String> {
        let current = view.collection_by_id(self.collection_id?)?;
        let is_renamed = Some(&current.name) != self.collection.as_ref()
            && current.dropped().is_none()
            && !current.holds_former_rows();
        is_renamed.then(|| current.name.clone())
    }
}

impl Trigger {
    /// This trigger on the collection `name`.
    pub(super) fn with_collection(&self, name: &str) -> Self {
        let mut trigger = self.clone();
        if let Self::Database { collection, .. } = &mut trigger {
            name.clone_into(collection);
        }
        trigger
    }
}

/// The `triggers` of `owner` with the current names of their collections, if any has changed.
fn rename_triggers(
    view: &StateView,
    positions: &TriggerPositions,
    owner: &str,
    triggers: &[Trigger],
) -> Option<Vec<Trigger>> {
    let mut renamed = Vec::new();
    let mut has_changed = false;
    for trigger in triggers {
        let position = positions.0.get(&trigger.place_id(owner));
        let name = position.and_then(|position| position.find_new_name(view));
        has_changed |= name.is_some();
        let trigger = name.map_or_else(|| trigger.clone(), |name| trigger.with_collection(&name));
        // Another trigger can still have the name of a table that was dropped.
        if !renamed.contains(&trigger) {
            renamed.push(trigger);
        }
    }
    has_changed.then_some(renamed)
}

/// Rewrites the triggers on renamed tables. They must not be running.
pub(super) async fn follow_renames(
    state: &ApiState,
    view: &StateView,
    positions: &TriggerPositions,
) -> Result<(), Problem> {
    let now_ms = state.now_ms();
    for mut function in record::all(view)? {
        let name = &function.name;
        if let Some(triggers) = rename_triggers(view, positions, name, &function.settings.triggers)
        {
            let write = replace_triggers(SystemWrite::new(), view, name, &triggers, now_ms)?;
            function.settings.triggers = triggers;
            state.write_as_service(function.put_if_unchanged(write)?, None).await?;
        }
    }
    for mut webhook in webhooks::stored(view)? {
        let owner = webhooks::owner(&webhook.id);
        if let Some(triggers) = rename_triggers(view, positions, &owner, &webhook.triggers) {
            let write = replace_triggers(SystemWrite::new(), view, &owner, &triggers, now_ms)?;
            webhook.triggers = triggers;
            let write = write.put(&webhooks::WEBHOOKS, &webhook.id, &webhook)?;
            state
                .write_as_service(write.when(Condition::IfRevision(webhook.revision)), None)
                .await?;
        }
    }
    Ok(())
}
