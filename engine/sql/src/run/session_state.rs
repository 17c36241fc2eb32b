//! Carries a transaction's settings and deferred triggers from one [`SqlSession`] to the next. A
//! session borrows its catalog, so a transaction needs a new session after each schema change.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::base::{SqlResult, sqlstate};
use crate::builtins::SeededGenerator;
use crate::catalog::{SqlCatalog, SqlTable};
use crate::run::SqlSession;
use crate::run::session_functions::{SequenceValues, SessionSettings, is_identity_setting};
use crate::run::write::{PendingTrigger, RowChange};
use crate::value::{SessionZone, SpoolTarget, SpooledList, SqlType, SqlValue};

const PENDING_TRIGGERS_HINT: &str = "Run SET CONSTRAINTS ALL IMMEDIATE first.";

/// The settings, the time zone, the effect of `setseed` and the values of `currval`.
#[derive(Clone, Default)]
pub struct SessionState {
    settings: SessionSettings,
    /// `None` until a statement has run, which then keeps the zone of its request.
    zone: Option<SessionZone>,
    seeded_generator: Option<SeededGenerator>,
    sequence_values: SequenceValues,
    request_locks: crate::run::session_functions::locks::RequestLocks,
    /// The triggers that earlier statements have deferred until the commit.
    /// They are kept in lists that clones share.
    deferred_triggers: Vec<Arc<SpooledList<PendingTrigger>>>,
    /// The chunks of the next statement's parameters that have arrived so far. Large parameters
    /// are sent in several requests. So is the result of `COPY ... TO`, which also waits here.
    pub parameter_parts: crate::value::ParameterSpool,
    /// The start of the next statement's source, if that is too large for one request.
    pub source_parts: crate::value::ParameterSpool,
    /// The rows of the next statement, if it is a `COPY ... FROM` whose request does not have them.
    pub copy_stream: Option<Arc<dyn crate::value::CopyStream>>,
    /// The segments of temporary tables that the next statement needs, or the last one has written.
    pub segments: Vec<crate::run::temporary_tables::segments::SegmentTransfer>,
    /// The queries that compute their rows when the connection fetches them.
    pub portals: crate::run::portal::SuspendedPortals,
    /// The settings that the latest statement of a connection has left.
    pub connection_settings: Option<crate::run::connection::ConnectionSettings>,
}

impl SessionState {
    /// Sets the time zone to a connection's value of `TimeZone`.
    pub fn set_zone(&mut self, name: &str) {
        self.zone = Some(SessionZone::of_connection(name));
    }

    /// Gives the next statements the parameters of a connection.
    pub fn set_settings(&mut self, settings: &crate::run::connection::ConnectionSettings) {
        self.settings = settings.0.clone();
    }

    /// Whether [`SqlSession::fire_postponed_triggers`] has anything to do.
    pub fn has_deferred_triggers(&self) -> bool {
        !self.deferred_triggers.is_empty()
    }

    /// Replaces the deferred triggers by those of `source`, which is left without any.
    pub fn take_triggers_from(&mut self, source: &mut Self) {
        self.deferred_triggers = std::mem::take(&mut source.deferred_triggers);
    }

    /// Keeps the deferred triggers pending after DDL has changed the catalog from `former` to
    /// `current`. Fails if one of them could no longer fire.
    pub fn rebind_triggers(
        &mut self,
        former: &SqlCatalog,
        current: &SqlCatalog,
        spool: Option<SpoolTarget<'_>>,
    ) -> SqlResult<()> {
        if self.deferred_triggers.iter().all(|list| list.is_empty()) {
            return Ok(());
        }
        let tables: BTreeMap<_, _> =
            current.all_tables().map(|it| (it.definition.id, it)).collect();
        for list in &mut self.deferred_triggers {
            let mut source = SpooledList::clone(list);
            let mut converted = SpooledList::default();
            for index in 0..source.len() {
                let PendingTrigger { change, trigger: at } = source.read(index)?;
                let name = former.triggers(&change.table).get(*at).map_or("", |it| it.name());
                let table = tables.get(&change.table.definition.id);
                let Some(rebound) = table.and_then(|table| convert_change(change, table)) else {
                    let mut error = error!(
                        sqlstate::OBJECT_IN_USE,
                        "cannot alter or drop table \"{}\" because it has pending trigger events",
                        change.table.definition.name
                    );
                    error.hint = Some(PENDING_TRIGGERS_HINT.to_owned());
                    return Err(error);
                };
                let triggers = current.triggers(&rebound.table);
                let Some(position) = triggers.iter().position(|it| it.name() == name) else {
                    refuse!(
                        format!("changing the trigger \"{name}\" while it has pending events"),
                        PENDING_TRIGGERS_HINT
                    );
                };
                converted.push(PendingTrigger { change: rebound, trigger: position });
                converted.overflow(spool)?;
            }
            *list = Arc::new(converted);
        }
        Ok(())
    }

    /// Returns a copy without any role or JWT claims that SQL has set, so the caller's own apply.
    #[must_use]
    pub fn without_identity(&self) -> Self {
        let mut state = self.clone();
        Arc::make_mut(&mut state.settings).retain(|name, _| !is_identity_setting(name));
        state
    }
}

/// Gives `change` the rows of `table`, a later version of its own. Returns `None` if they no longer
/// fit.
fn convert_change(change: &RowChange, table: &Arc<SqlTable>) -> Option<RowChange> {
    let former = SqlType::Row(change.table.row_type.clone());
    let current = SqlType::Row(table.row_type.clone());
    Some(RowChange {
        table: table.clone(),
        operation: change.operation,
        old: convert_value(&change.old, &former, &current)?,
        new: convert_value(&change.new, &former, &current)?,
    })
}

/// Converts `value` to a later version of its type, with other names or further enum labels.
pub(crate) fn convert_value(
    value: &SqlValue,
    former: &SqlType,
    current: &SqlType,
) -> Option<SqlValue> {
    if value.is_null() || former == current {
        return Some(value.clone());
    }
    match (value, former, current) {
        (SqlValue::Enum(known, at), _, SqlType::Enum(changed)) => {
            let position = changed.labels.iter().position(|label| *label == known.labels[*at])?;
            Some(SqlValue::Enum(changed.clone(), position))
        }
        (_, SqlType::Array(former), SqlType::Array(current)) => {
            let items = value.items().iter().map(|item| convert_value(item, former, current));
            Some(value.with_items(items.collect::<Option<_>>()?))
        }
        (_, SqlType::Row(former), SqlType::Row(current))
            if former.fields.len() == current.fields.len() =>
        {
            let fields = value.items().iter().zip(&former.fields).zip(&current.fields);
            let items = fields.map(|((item, (_, from)), (_, to))| convert_value(item, from, to));
            Some(SqlValue::row(current, items.collect::<Option<_>>()?))
        }
        _ => None,
    }
}

impl SqlSession<'_> {
    /// Returns the state for [`Self::restore_state`]. Deferred triggers are not included;
    /// [`Self::postpone_triggers`] adds them.
    pub fn save_state(&self) -> SessionState {
        SessionState {
            settings: self.settings.clone(),
            zone: Some(self.meter.zone.clone()),
            seeded_generator: self.seeded_generator,
            sequence_values: self.sequence_values.clone(),
            request_locks: self.request_locks.clone(),
            deferred_triggers: Vec::new(),
            parameter_parts: crate::value::ParameterSpool::default(),
            source_parts: crate::value::ParameterSpool::default(),
            copy_stream: None,
            portals: crate::run::portal::SuspendedPortals::default(),
            segments: Vec::new(),
            connection_settings: None,
        }
    }

    /// Moves the deferred triggers of the last statement into `state`. If that statement made
    /// constraints immediate, first fires their triggers from earlier statements.
    pub fn postpone_triggers(&mut self, state: &mut SessionState) -> SqlResult<()> {
        // Each `SET CONSTRAINTS ... IMMEDIATE` leaves an entry in `replaced_triggers`.
        let made_constraints_immediate = !self.replaced_triggers.is_empty();
        if made_constraints_immediate && state.has_deferred_triggers() {
            self.prepend_triggers(&state.deferred_triggers)?;
            // As in an ordinary statement, the service key has the owner's rights in the triggers.
            self.is_in_script = true;
            self.enter(Self::fire_immediate_triggers)?;
            state.deferred_triggers.clear();
        }
        let mut count = self.deferred_triggers.len();
        if count == 0 {
            return Ok(());
        }
        // The state is cloned for each statement, so keep the number of lists logarithmic.
        // Merge until each list is at least twice as long as the next.
        let lists = &mut state.deferred_triggers;
        let mut kept_count = lists.len();
        while kept_count > 0 && lists[kept_count - 1].len() < 2 * count {
            kept_count -= 1;
            count += lists[kept_count].len();
        }
        self.prepend_triggers(&lists[kept_count..])?;
        lists.truncate(kept_count);
        lists.push(Arc::new(std::mem::take(&mut self.deferred_triggers)));
        Ok(())
    }

    /// Inserts the triggers of `lists` before those that the session has deferred.
    fn prepend_triggers(&mut self, lists: &[Arc<SpooledList<PendingTrigger>>]) -> SqlResult<()> {
        let mut lists = lists.iter().map(Arc::as_ref).cloned();
        let Some(mut merged) = lists.next() else { return Ok(()) };
        let own = std::mem::take(&mut self.deferred_triggers);
        for mut list in lists.chain([own]) {
            for at in 0..list.len() {
                self.push_event(&mut merged, list.read(at)?.clone())?;
            }
        }
        self.deferred_triggers = merged;
        Ok(())
    }

    /// Takes the deferred triggers out of `state`, for [`Self::postpone_triggers`] to put back.
    pub fn resume_triggers(&mut self, state: &mut SessionState) -> SqlResult<()> {
        self.prepend_triggers(&std::mem::take(&mut state.deferred_triggers))
    }

    /// Fires the deferred triggers in `state`.
    pub fn fire_postponed_triggers(&mut self, state: &mut SessionState) -> SqlResult<()> {
        self.resume_triggers(state)?;
        self.is_in_script = true;
        self.enter(Self::fire_deferred)
    }

    /// Continues an earlier session, with the role that it has set.
    pub fn restore_state(&mut self, state: &SessionState) -> SqlResult<()> {
        if let Some(zone) = &state.zone {
            self.set_zone(zone.clone());
        }
        self.seeded_generator = state.seeded_generator;
        self.request_locks.clone_from(&state.request_locks);
        self.sequence_values.clone_from(&state.sequence_values);
        self.replace_settings(state.settings.clone())
    }
}
