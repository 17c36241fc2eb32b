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
    /// None fires, as in `TRUNCATE` or when a migration rewrites a table.
    Off,
}

impl TriggerMode {
    /// The settings of a request in this mode. They tell [`Self::Replica`] from [`Self::Off`].
    pub fn list_settings(self) -> BTreeMap<String, String> {
        let mut settings = BTreeMap::new();
        if self == Self::Replica {
            settings.insert(REPLICATION_ROLE.to_owned(), "replica".to_owned());
        }
        settings
    }

    /// Whether `settings` are those of [`Self::Replica`].
    pub fn is_replica(settings: &BTreeMap<String, String>) -> bool {
        settings.get(REPLICATION_ROLE).is_some_and(|role| role == "replica")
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
            TriggerMode::Off => false,
        }
    }
}
