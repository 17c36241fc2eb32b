//! Authorizes private channels with the policies on `_messages`, which can test `topic`, `event`
//! and `extension` (`broadcast` or `presence`). Joining requires `select`. Sending and tracking
//! presence require `insert`. SQL policies on `realtime.messages` apply in the same way. If both
//! kinds exist, both must allow a message.

use aerodb_engine::credential::AccessOperation;
use aerodb_engine::filter::{Filter, FilterCondition};
use aerodb_engine::json::Value;
use aerodb_engine::policy::DocumentAccess;

use super::hub::ChannelId;
use aerodb_api_core::access::{system_access, system_access_may_change};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::channel_policies::{ChannelVerdict, evaluate_channel_policies};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};

/// The collection whose policies apply.
const MESSAGES: &str = "_messages";

/// The values of `extension` in policies, in the order of a [`ChannelVerdict`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MessageKind {
    Broadcast,
    Presence,
}

impl MessageKind {
    fn name(self) -> &'static str {
        match self {
            Self::Broadcast => "broadcast",
            Self::Presence => "presence",
        }
    }
}

/// A caller's permissions in one channel.
#[derive(Clone, Debug)]
pub(super) struct ChannelRights {
    hears: DocumentAccess,
    sends: DocumentAccess,
    /// What the SQL policies allow, if any apply.
    verdict: Option<ChannelVerdict>,
    /// Whether the permissions depend on other documents, such as a membership list, or on the
    /// time.
    pub(super) may_change: bool,
}

impl ChannelRights {
    /// Evaluates the permissions of `caller` in `channel`.
    pub(super) async fn of(
        state: &ApiState,
        caller: &Caller,
        channel: &ChannelId,
    ) -> Result<Self, Problem> {
        if !channel.private {
            return Ok(Self {
                hears: DocumentAccess::Open,
                sends: DocumentAccess::Open,
                verdict: None,
                may_change: false,
            });
        }
        let verdict = evaluate_channel_policies(state, caller, &channel.topic).await?;
        if verdict.is_some_and(|it| !it.has_native_policies) {
            let (hears, sends) = (DocumentAccess::Open, DocumentAccess::Open);
            return Ok(Self { hears, sends, verdict, may_change: false });
        }
        let may_change = system_access_may_change(state, caller, MESSAGES)?;
        let hears = system_access(state, caller, MESSAGES, AccessOperation::Select).await?;
        let sends = system_access(state, caller, MESSAGES, AccessOperation::Insert).await?;
        Ok(Self { hears, sends, verdict, may_change })
    }

    /// Evaluates the permissions for a join. Fails if the caller could not receive any messages.
    pub(super) async fn to_join(
        state: &ApiState,
        caller: &Caller,
        channel: &ChannelId,
    ) -> Result<Self, Problem> {
        let rights = Self::of(state, caller, channel).await?;
        if [MessageKind::Broadcast, MessageKind::Presence]
            .into_iter()
            .any(|extension| rights.can_receive(channel, None, extension))
        {
            return Ok(rights);
        }
        let detail = format!(
            "no policy of {MESSAGES:?} allows this caller to join the private channel {:?}",
            channel.topic
        );
        Err(Problem::new(Code::Forbidden, detail))
    }

    /// Whether the caller can receive this event.
    pub(super) fn can_receive(
        &self,
        channel: &ChannelId,
        event: Option<&str>,
        extension: MessageKind,
    ) -> bool {
        self.verdict.is_none_or(|it| it.receives[extension as usize])
            && admits(&self.hears, channel, event, extension)
    }

    /// Checks that the caller can send this message.
    pub(super) fn check(
        &self,
        channel: &ChannelId,
        event: Option<&str>,
        extension: MessageKind,
    ) -> Result<(), Problem> {
        if self.verdict.is_none_or(|it| it.sends[extension as usize])
            && admits(&self.sends, channel, event, extension)
        {
            return Ok(());
        }
        let detail = format!(
            "no policy of {MESSAGES:?} allows this caller to send this message to the private \
             channel {:?}",
            channel.topic
        );
        Err(Problem::new(Code::Forbidden, detail))
    }
}

/// Whether `access` allows a message. Without an event, conditions on the event are ignored.
fn admits(
    access: &DocumentAccess,
    channel: &ChannelId,
    event: Option<&str>,
    extension: MessageKind,
) -> bool {
    let filter = match access {
        DocumentAccess::Open => return true,
        DocumentAccess::Closed => return false,
        DocumentAccess::Where(filter) => filter,
    };
    let member = |name: &str, value: &str| (name.to_owned(), Value::String(value.to_owned()));
    let mut message = vec![member("topic", &channel.topic), member("extension", extension.name())];
    match event {
        Some(event) => {
            message.push(member("event", event));
            filter.matches(&Value::Object(message))
        }
        None => without_event(filter).matches(&Value::Object(message)),
    }
}

fn without_event(filter: &Filter) -> Filter {
    let all = |filters: &[Filter]| filters.iter().map(without_event).collect();
    let kept = filter.conditions.iter().filter_map(|condition| match condition {
        FilterCondition::Field { path, .. } if path.to_string() == "event" => None,
        FilterCondition::And(filters) => Some(FilterCondition::And(all(filters))),
        FilterCondition::Or(filters) => Some(FilterCondition::Or(all(filters))),
        other => Some(other.clone()),
    });
    Filter { conditions: kept.collect() }
}

#[cfg(test)]
mod tests {
    use aerodb_engine::json;

    use super::*;

    #[test]
    fn channel_policies_match_topic_event_and_extension() {
        let text = r#"{"$or":[{"topic":"room","event":"cursor"},{"topic":"lobby","extension":"presence"}]}"#;
        let filter = Filter::parse(&json::parse(text.as_bytes(), &json::STORED).unwrap()).unwrap();
        let access = DocumentAccess::Where(filter);
        for (topic, event, extension, expected) in [
            ("room", None, MessageKind::Broadcast, true),
            ("room", Some("cursor"), MessageKind::Broadcast, true),
            ("room", Some("other"), MessageKind::Broadcast, false),
            ("lobby", None, MessageKind::Presence, true),
            ("lobby", Some("cursor"), MessageKind::Broadcast, false),
            ("else", None, MessageKind::Presence, false),
        ] {
            let channel = ChannelId { topic: topic.to_owned(), private: true };
            assert_eq!(
                admits(&access, &channel, event, extension),
                expected,
                "{topic} {event:?} {extension:?}"
            );
        }
    }
}
