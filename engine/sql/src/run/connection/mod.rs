//! The state of a PostgreSQL connection, such as its settings and role. Each statement runs in a
//! new [`SqlSession`], possibly on another node, so the connection passes its state in and out.

pub(crate) mod listed_settings;
mod parameters;
mod quantities;
mod settings;

use std::collections::BTreeMap;

use crate::base::{SqlResult, contain_panics};
use crate::builtins::SeededGenerator;
use crate::catalog::temporary_functions::TemporaryFunctions;
use crate::run::session_functions::SequenceValues;
use crate::run::temporary_tables::saved::SavedTables;
use crate::run::temporary_tables::serials::SerialCounters;
use crate::run::{PathOwner, SqlSession};
use crate::value::{SqlType, SqlValue};
pub use settings::ConnectionSettings;

/// The state that outlasts a statement.
#[derive(Clone, Debug, Default)]
pub struct ConnectionState {
    /// The configuration parameters, including the role.
    pub settings: ConnectionSettings,
    /// The values of `currval`, by `schema.name`.
    pub sequence_values: BTreeMap<String, i64>,
    /// The sequence of `lastval`.
    pub latest_sequence: Option<String>,
    /// The state of `random()` after `setseed`.
    pub random_state: Option<[u64; 2]>,
    /// The temporary tables.
    pub temporary_tables: SavedTables,
    /// The last values of those tables' counters, by ID.
    pub serial_values: BTreeMap<i64, i64>,
    /// The functions in `pg_temp`. Only the node of the connection changes them.
    pub temporary_functions: TemporaryFunctions,
}

/// The connection of the running statement.
#[derive(Clone, Copy, Debug, Default)]
pub struct ConnectionContext {
    /// The value of `pg_backend_pid()`.
    pub process_id: i32,
    /// The time between the start of the transaction and that of the statement.
    pub elapsed_micros: i64,
    /// The total of the statement's `pg_sleep` calls so far.
    pub slept_micros: i64,
    /// Whether no query has taken a snapshot since the last of them.
    pub is_snapshot_outdated: bool,
    /// The most rows that the client can fetch, after which a query stops.
    pub rows_max: Option<usize>,
    /// The last row, counted from 1, for which a function in the query has written something, or 0.
    /// The end of the result counts as one more row.
    pub last_writing_row: usize,
    /// Whether a later fetch can compute further rows of the query.
    pub is_suspended: bool,
    /// Whether the connection can keep temporary tables that have segments.
    pub accepts_segments: bool,
}

impl<'a> SqlSession<'a> {
    /// The catalog in which statements are prepared.
    pub fn catalog(&self) -> &'a crate::catalog::SqlCatalog {
        self.catalog
    }

    /// Makes the next statement run with the settings and the role of a connection.
    pub fn resume_connection(
        &mut self,
        state: ConnectionState,
        context: ConnectionContext,
    ) -> SqlResult<()> {
        self.connection = Some(context);
        self.set_zone(state.settings.zone());
        let path = state.settings.search_path(self.catalog, self.confinement.login.as_deref());
        self.path_owner = path.map(|path| self.catalog.intern_path(path));
        self.seeded_generator = state.random_state.map(SeededGenerator);
        self.sequence_values =
            SequenceValues { values: state.sequence_values, latest: state.latest_sequence };
        self.temporary.counters = SerialCounters::inherit(state.serial_values);
        self.restore_temporary(&state.temporary_tables)?;
        self.replace_settings(state.settings.0)
    }

    /// Lets expressions read the parameters of a connection. The host's caller does not change.
    pub fn show_settings(&mut self, settings: &ConnectionSettings) {
        self.settings = settings.0.clone();
    }

    /// Looks up the names in parameters of types such as `regclass`, which arrive as strings.
    pub fn resolve_parameters(
        &mut self,
        values: &mut [SqlValue],
        types: &[SqlType],
    ) -> SqlResult<()> {
        let path_owner = self.path_owner.clone();
        let path = path_owner.as_ref().and_then(PathOwner::path);
        for (value, target) in values.iter_mut().zip(types) {
            if target.has_object_names() {
                let name = std::mem::take(value);
                *value = contain_panics(|| self.cast_value(name, &SqlType::Unknown, target, path))?;
            }
        }
        Ok(())
    }

    /// The part of the state that a failed statement changes too. It has no settings and no tables.
    pub fn save_lasting_state(&self) -> ConnectionState {
        ConnectionState {
            sequence_values: self.sequence_values.values.clone(),
            latest_sequence: self.sequence_values.latest.clone(),
            random_state: self.seeded_generator.map(|generator| generator.0),
            serial_values: self.temporary.save_counters(),
            ..ConnectionState::default()
        }
    }

    /// The state after a statement.
    pub fn suspend_connection(&self) -> SqlResult<(ConnectionState, ConnectionContext)> {
        let context = self.connection.unwrap_or_default();
        let state = ConnectionState {
            settings: ConnectionSettings(self.settings.clone()),
            temporary_tables: self.temporary.save(&context)?,
            ..self.save_lasting_state()
        };
        Ok((state, context))
    }
}
