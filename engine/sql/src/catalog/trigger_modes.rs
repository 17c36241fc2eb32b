//! Which triggers fire, by `session_replication_role` and `ALTER TABLE ... ENABLE TRIGGER`.

use std::collections::BTreeMap;

const REPLICATION_ROLE: &str = "session_replication_role";

/// Which triggers the writes of a session fire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TriggerMode {
    /// The default.
    Origin,
    /// `session_replication_role = replica`.
    Replica,
    /// A load under `DISABLE TRIGGER ALL`. Only rules and constraints apply.
    Disabled,
    /// None fires, as in `TRUNCATE` or when a migration rewrites a table.
    Off,
}

impl TriggerMode {
    /// The settings of a request in this mode. They distinguish the modes that skip triggers.
    pub fn list_settings(self) -> BTreeMap<String, String> {
        let role = match self {
            Self::Replica => "replica",
            Self::Disabled => "origin",
            Self::Origin | Self::Off => return BTreeMap::new(),
        };
        BTreeMap::from([(REPLICATION_ROLE.to_owned(), role.to_owned())])
    }

    /// The mode of a request that skips triggers and has these `settings`.
    pub fn of_skipping_request(settings: &BTreeMap<String, String>) -> Self {
        match settings.get(REPLICATION_ROLE).map(String::as_str) {
            Some("replica") => Self::Replica,
            Some("origin") => Self::Disabled,
            _ => Self::Off,
        }
    }

    /// Whether it skips ordinary triggers, but checks the constraints that are not deferrable.
    pub fn is_load(self) -> bool {
        matches!(self, Self::Replica | Self::Disabled)
    }

    /// The mode that selects the rules, which `DISABLE TRIGGER` does not affect.
    pub(crate) fn for_rules(self) -> Self {
        if self == Self::Disabled { Self::Origin } else { self }
    }
}

/// The modes in which a trigger fires.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum TriggerState {
    /// `ENABLE TRIGGER`.
    #[default]
    Origin,
    /// `ENABLE REPLICA TRIGGER`.
    Replica,
    /// `ENABLE ALWAYS TRIGGER`.
    Always,
    /// `DISABLE TRIGGER`. It is stored as a condition that is never true.
    Disabled,
}

impl TriggerState {
    pub(crate) fn fires_in(self, mode: TriggerMode) -> bool {
        match mode {
            TriggerMode::Origin => matches!(self, Self::Origin | Self::Always),
            TriggerMode::Replica => matches!(self, Self::Replica | Self::Always),
            TriggerMode::Disabled | TriggerMode::Off => false,
        }
    }
}
