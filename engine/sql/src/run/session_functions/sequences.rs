//! The sequence functions, and the values that a session remembers for `currval` and `lastval`.

use std::collections::BTreeMap;

use super::SessionCall;
use super::context::charge_name;
use crate::base::{SqlResult, sqlstate};
use crate::builtins::session::sequences::{SequenceFunction, build_sequence_row_type};
use crate::catalog::SqlTable;
use crate::run::SqlSession;
use crate::syntax::keywords::RowOperation;
use crate::value::SqlValue::{self, Int};

/// The sequence values that one session has seen.
#[derive(Clone, Debug, Default)]
pub(crate) struct SequenceValues {
    /// The last value of each sequence, by `schema.name`.
    pub(crate) values: BTreeMap<String, i64>,
    /// The sequence that was advanced last.
    pub(crate) latest: Option<String>,
}

impl SequenceValues {
    pub(crate) fn record(&mut self, name: String, value: i64) {
        if self.latest.as_ref() != Some(&name) {
            self.latest = Some(name.clone());
        }
        self.values.insert(name, value);
    }
}

impl SqlSession<'_> {
    /// Lets the host (the storage layer) fill in a new row. If it assigns an integer ID to a null
    /// column, `currval` and `lastval` then return that ID.
    pub(crate) fn prepare_insert(
        &mut self,
        table: &SqlTable,
        row: &mut [SqlValue],
    ) -> SqlResult<()> {
        let definition = &table.definition;
        let is_null_integer =
            |at: &usize| row[*at].is_null() && definition.columns[*at].column_type.is_integer();
        let unassigned_columns: Vec<usize> =
            (0..definition.columns.len()).filter(is_null_integer).collect();
        self.host.prepare_insert(table, Some(&mut *row), &mut self.meter)?;
        for at in unassigned_columns {
            if let Int(id) = row[at] {
                self.record_generated_id(table, id);
            }
        }
        Ok(())
    }

    /// The value of `pg_sequences.last_value`. It is null if the sequence is unused, or if the
    /// caller has neither `SELECT` nor `USAGE` on it.
    pub(crate) fn read_last_sequence_value(&mut self, name: &str) -> SqlResult<SqlValue> {
        let usage = (name.to_owned(), "currval".to_owned());
        let can_use =
            self.catalog.sequence_grantees.get(&usage).is_some_and(|it| self.is_granted(it))
                && !is_denied_to_service(self, &usage)
                && !is_denied_to_login(self, &usage);
        let is_visible = can_use || can_select(self, name);
        if !is_visible || self.host.ignores_last_values() {
            return Ok(SqlValue::Null);
        }
        self.meter.count_read(name.len())?;
        let row = self.host.read_sequence(name)?;
        Ok(if row.is_called { Int(row.last_value) } else { SqlValue::Null })
    }

    /// The value of `DEFAULT` in an update of the table's serial key.
    pub(crate) fn draw_serial_key(&mut self, table: &SqlTable) -> SqlResult<SqlValue> {
        let definition = &table.definition;
        let Some(name) = &definition.id_sequence else { return Ok(SqlValue::Null) };
        self.effect_count += 1;
        let id = self.host.advance_sequence(&format!("{}.{name}", definition.schema), None)?;
        self.record_generated_id(table, id);
        Ok(Int(id))
    }

    /// Makes `id` the current value of the sequence of the table's serial key, if it has one.
    pub(crate) fn record_generated_id(&mut self, table: &SqlTable, id: i64) {
        let definition = &table.definition;
        if let Some(name) = &definition.id_sequence {
            self.sequence_values.record([definition.schema.as_str(), ".", name].concat(), id);
        }
    }
}

/// Whether the current role is `service_role`, and cannot use this sequence and function.
fn is_denied_to_service(session: &SqlSession<'_>, key: &(String, String)) -> bool {
    session.catalog.service_sequence_denials.contains_key(key)
        && !session.is_in_definer()
        && session.host.is_service_request()
}

/// Whether a login role lacks the grant for this sequence and function. No sequence is open to it.
fn is_denied_to_login(session: &SqlSession<'_>, key: &(String, String)) -> bool {
    session.is_confined()
        && !session
            .catalog
            .logins
            .sequence_grantees
            .get(key)
            .is_some_and(|it| session.is_granted(it))
}

/// The sequence `schema.name` as the object of a `GRANT`.
fn name_sequence(name: &str) -> String {
    let parts: Vec<_> = name.splitn(2, '.').map(crate::catalog::names::quote_name).collect();
    format!("SEQUENCE {}", parts.join("."))
}

/// Returns `name` if the caller may call `function` on that sequence.
fn authorize(session: &SqlSession<'_>, function: &str, name: String) -> SqlResult<String> {
    let key = (name, function.to_owned());
    if session.catalog.sequence_grantees.get(&key).is_some_and(|it| !session.is_granted(it))
        || is_denied_to_service(session, &key)
        || is_denied_to_login(session, &key)
    {
        let error =
            error!(sqlstate::INSUFFICIENT_PRIVILEGE, "permission denied for sequence {}", key.0);
        let privilege = if function == "setval" { "update" } else { "usage" };
        return Err(session.add_grant_hint(error, privilege, &name_sequence(&key.0)));
    }
    Ok(key.0)
}

/// Checks the scope of the caller's key. A trigger is part of a write that has passed that check.
fn authorize_scope(
    session: &mut SqlSession<'_>,
    name: &str,
    operation: RowOperation,
) -> SqlResult<()> {
    if session.trigger_depth > 0 || session.is_in_definer() {
        return Ok(());
    }
    session.host.authorize_sequence(name, operation)
}

fn find_sequence(
    context: &mut SessionCall<'_, '_>,
    function: &str,
    name: &SqlValue,
) -> SqlResult<String> {
    charge_name(context, name)?;
    let name = context.session.catalog.find_sequence(name.str(), context.path)?;
    authorize(context.session, function, name)
}

fn read_current(session: &SqlSession<'_>, name: &str) -> SqlResult<SqlValue> {
    session.sequence_values.values.get(name).copied().map(Int).ok_or_else(|| {
        error!(
            sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
            "currval of sequence \"{name}\" is not yet defined in this session"
        )
    })
}

/// Whether the caller has `SELECT` on the sequence `name`. Without a list of grantees, as in a
/// record that awaits its upgrade, only the owner has it.
fn can_select(session: &SqlSession<'_>, name: &str) -> bool {
    let key = (name.to_owned(), "select".to_owned());
    if is_denied_to_service(session, &key) {
        return false;
    }
    let grantees = session.catalog.sequence_grantees.get(&key);
    session.has_owner_rights()
        || grantees.is_some_and(|it| session.is_granted(it) || session.reads_all_data())
}

/// Implements `read_sequence(schema, name)`.
fn read_sequence(context: &mut SessionCall<'_, '_>, arguments: &[SqlValue]) -> SqlResult<SqlValue> {
    let schema = arguments[0].str();
    let name = format!("{schema}.{}", arguments[1].str());
    context.session.authorize_schema(schema)?;
    if !can_select(context.session, &name) {
        bail!(sqlstate::INSUFFICIENT_PRIVILEGE, "permission denied for sequence {name}");
    }
    context.session.meter.count_read(name.len())?;
    let row = context.session.host.read_sequence(&name)?;
    // `log_cnt` counts the values that PostgreSQL has logged in advance. There are none here.
    let values = vec![Int(row.last_value), Int(0), SqlValue::Bool(row.is_called)];
    Ok(SqlValue::row(&build_sequence_row_type()?, values))
}

pub(super) fn call(
    function: SequenceFunction,
    c: &mut SessionCall<'_, '_>,
    a: &[SqlValue],
) -> SqlResult<SqlValue> {
    match function {
        SequenceFunction::Current => {
            let name = find_sequence(c, "currval", &a[0])?;
            read_current(c.session, &name)
        }
        SequenceFunction::Last => {
            let Some(name) = c.session.sequence_values.latest.clone() else {
                bail!(
                    sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
                    "lastval is not yet defined in this session"
                )
            };
            read_current(c.session, &authorize(c.session, "currval", name)?)
        }
        SequenceFunction::Next => {
            let name = find_sequence(c, "nextval", &a[0])?;
            authorize_scope(c.session, &name, RowOperation::Insert)?;
            c.session.effect_count += 1;
            let value = c.session.host.advance_sequence(&name, None)?;
            c.session.sequence_values.record(name, value);
            Ok(Int(value))
        }
        SequenceFunction::Set => {
            let name = find_sequence(c, "setval", &a[0])?;
            authorize_scope(c.session, &name, RowOperation::Update)?;
            c.session.effect_count += 1;
            c.session.host.advance_sequence(&name, Some((a[1].int(), a[2].is_true())))?;
            if a[2].is_true() {
                c.session.sequence_values.values.insert(name, a[1].int());
            }
            Ok(a[1].clone())
        }
        SequenceFunction::ReadRow => read_sequence(c, a),
    }
}
