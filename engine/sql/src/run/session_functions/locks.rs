//! The advisory lock functions, and the internal functions that implement `FOR UPDATE` and `LOCK`.
//!
//! The internal functions receive their [`LockMode`] and [`LockPolicy`] as integer arguments. The
//! host, which is the storage layer that runs the SQL, keeps the locks.

use std::collections::BTreeMap;

use super::SessionCall;
use crate::base::{SqlResult, sqlstate};
use crate::builtins::session::locks::LockFunction;
use crate::plan::host::LockScope::{Session, Transaction};
use crate::plan::host::{AdvisoryKey, LockCall, LockScope};
use crate::syntax::keywords::LockMode::{Exclusive, Share};
use crate::syntax::keywords::{LockMode, LockPolicy};
use crate::syntax::tree::QualifiedName;
use crate::value::SqlValue;

/// The work units that one call of the host costs.
const LOCK_UNITS: usize = 4;
/// The memory that is counted for an entry of [`RequestLocks`].
const REQUEST_LOCK_BYTES: usize = 64;

/// How often an HTTP request holds each session-level advisory lock.
pub(crate) type RequestLocks = BTreeMap<(AdvisoryKey, LockMode), u64>;

fn call_host(context: &mut SessionCall<'_, '_>, call: LockCall<'_>) -> SqlResult<bool> {
    context.narrow().spend(LOCK_UNITS)?;
    if matches!(call, LockCall::Advisory(..) | LockCall::Unlock(..)) {
        context.session.effect_count += 1;
    }
    if matches!(call, LockCall::Advisory(..) | LockCall::Row(..)) {
        context.session.lock_count += 1;
    }
    let is_granted = context.session.host.lock(call)?;
    // The host counts only the locks of connections.
    if !is_granted || context.session.host.is_interactive() {
        return Ok(is_granted);
    }
    let held = &mut context.session.request_locks;
    match call {
        LockCall::Advisory(key, mode, Session, _) => {
            if !held.contains_key(&(key, mode)) {
                context.session.meter.hold_for_call(REQUEST_LOCK_BYTES)?;
            }
            *held.entry((key, mode)).or_default() += 1;
        }
        LockCall::Unlock(key, mode) => match held.get_mut(&(key, mode)) {
            Some(count) if *count > 0 => *count -= 1,
            _ => return Ok(false),
        },
        LockCall::UnlockAll => held.clear(),
        _ => {}
    }
    Ok(true)
}

/// Decodes an enum argument, which is passed as its index in `options`.
fn read_option<T: Copy>(options: &[T], position: &SqlValue) -> SqlResult<T> {
    let found = usize::try_from(position.int()).ok().and_then(|at| options.get(at));
    found.copied().ok_or_else(|| error!(sqlstate::INVALID_PARAMETER_VALUE, "invalid lock option"))
}

/// Reads the key of an advisory lock: one `bigint`, or two `integer`s packed into 64 bits.
fn read_key(arguments: &[SqlValue]) -> AdvisoryKey {
    let first = arguments[0].int();
    match arguments.get(1) {
        Some(second) => {
            AdvisoryKey { value: (first << 32) | (second.int() & 0xffff_ffff), is_pair: true }
        }
        None => AdvisoryKey { value: first, is_pair: false },
    }
}

fn lock_key(
    context: &mut SessionCall<'_, '_>,
    arguments: &[SqlValue],
    mode: LockMode,
    scope: LockScope,
) -> SqlResult<SqlValue> {
    call_host(context, LockCall::Advisory(read_key(arguments), mode, scope, LockPolicy::Wait))?;
    Ok(SqlValue::Null)
}

fn try_key(
    context: &mut SessionCall<'_, '_>,
    arguments: &[SqlValue],
    mode: LockMode,
    scope: LockScope,
) -> SqlResult<SqlValue> {
    let call = LockCall::Advisory(read_key(arguments), mode, scope, LockPolicy::NoWait);
    call_host(context, call).map(SqlValue::Bool)
}

fn unlock_key(
    context: &mut SessionCall<'_, '_>,
    arguments: &[SqlValue],
    mode: LockMode,
) -> SqlResult<SqlValue> {
    let was_held = call_host(context, LockCall::Unlock(read_key(arguments), mode))?;
    if !was_held {
        let message = format!("you don't own a lock of type {mode:?}Lock");
        context.session.host.report_notice("warning", &message);
    }
    Ok(SqlValue::Bool(was_held))
}

/// Implements `lock_row(schema, table, key, mode, policy)`. Without the policy it is `probe_row`,
/// which only tests whether the row can be locked.
fn lock_row(context: &mut SessionCall<'_, '_>, arguments: &[SqlValue]) -> SqlResult<SqlValue> {
    // The key is null if an outer join has found no row.
    if arguments.iter().any(SqlValue::is_null) {
        return Ok(SqlValue::Bool(true));
    }
    let catalog = context.session.catalog;
    let name = arguments[1].str();
    // A temporary table is not in the catalog, and no other transaction can see it.
    let Some(table) = catalog.table(arguments[0].str(), name) else {
        return Ok(SqlValue::Bool(true));
    };
    let key = arguments[2].str();
    let mode = read_option(&LockMode::ALL, &arguments[3])?;
    let Some(policy) = arguments.get(4) else {
        return call_host(context, LockCall::ProbeRow(table, key, mode)).map(SqlValue::Bool);
    };
    let policy = read_option(&LockPolicy::ALL, policy)?;
    if !call_host(context, LockCall::Row(table, key, mode, policy))? {
        bail!(sqlstate::LOCK_NOT_AVAILABLE, "could not obtain lock on row in relation \"{name}\"");
    }
    Ok(SqlValue::Bool(true))
}

/// Implements `lock_table(schema, table, mode, policy)`. An empty schema uses the search path.
fn lock_table(context: &mut SessionCall<'_, '_>, arguments: &[SqlValue]) -> SqlResult<SqlValue> {
    let schema = Some(arguments[0].str().to_owned()).filter(|schema| !schema.is_empty());
    let name = QualifiedName { schema, name: arguments[1].str().to_owned() };
    let mode = read_option(&LockMode::ALL, &arguments[2])?;
    let policy = read_option(&[LockPolicy::Wait, LockPolicy::NoWait], &arguments[3])?;
    let catalog = context.session.catalog;
    let temporary = context.session.temporary.list();
    if let Some(table) = catalog.find_temporary(&temporary, &name, context.path) {
        if table.view.is_some() {
            refuse!("locking a view", "Lock its tables.");
        }
        return Ok(SqlValue::Null);
    }
    let table = match catalog.find_table(&name, context.path) {
        Ok(table) => table,
        // Outside an interactive transaction, the whole request is serializable without the lock,
        // so a name that is not a table is ignored.
        Err(_) if !context.session.host.is_interactive() => return Ok(SqlValue::Null),
        Err(_) if catalog.find_view(&name, context.path).is_some() => {
            refuse!("locking a view", "Lock its tables.")
        }
        Err(error) => return Err(error),
    };
    if !call_host(context, LockCall::Table(table, mode, policy))? {
        bail!(sqlstate::LOCK_NOT_AVAILABLE, "could not obtain lock on relation \"{name}\"");
    }
    Ok(SqlValue::Null)
}

pub(super) fn call(
    function: LockFunction,
    c: &mut SessionCall<'_, '_>,
    a: &[SqlValue],
) -> SqlResult<SqlValue> {
    match function {
        LockFunction::Session => lock_key(c, a, Exclusive, Session),
        LockFunction::SessionShared => lock_key(c, a, Share, Session),
        LockFunction::Transaction => lock_key(c, a, Exclusive, Transaction),
        LockFunction::TransactionShared => lock_key(c, a, Share, Transaction),
        LockFunction::TrySession => try_key(c, a, Exclusive, Session),
        LockFunction::TrySessionShared => try_key(c, a, Share, Session),
        LockFunction::TryTransaction => try_key(c, a, Exclusive, Transaction),
        LockFunction::TryTransactionShared => try_key(c, a, Share, Transaction),
        LockFunction::Release => unlock_key(c, a, Exclusive),
        LockFunction::ReleaseShared => unlock_key(c, a, Share),
        LockFunction::ReleaseAll => call_host(c, LockCall::UnlockAll).map(|_| SqlValue::Null),
        LockFunction::Table => lock_table(c, a),
        LockFunction::Row => lock_row(c, a),
    }
}
