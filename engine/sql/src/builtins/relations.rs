//! The built-in functions behind the system columns `xmin` and `ctid`. SQL cannot call them by
//! name.
//!
//! `xmin` is the revision that wrote the row, in 31 bits. An open transaction does not know its
//! revision yet, so its rows have a *provisional* `xmin`: the expected revision with the top bit
//! set.
//!
//! `ctid` is `KEY XMIN`, or `KEY XMIN.N` for the running transaction's `N`th write of the row.
//!
//! Both can therefore change at the commit. A comparison with a value from before the commit fails
//! if it cannot tell whether the version is the same. Clients can compare values too, so reading a
//! provisional `xmin` also warns.

use super::{CallContext, FunctionRegistry};
use crate::{RowVersion, SqlResult, SqlSession, SqlValue, WriteRevision, sqlstate};

/// `(schema, table, key)`: the `xmin` of a scanned row.
pub(crate) const XMIN_FUNCTION: &str = "pg_catalog.xmin";
/// The `xmin` of the rows that the transaction writes.
pub(crate) const WRITTEN_XMIN_FUNCTION: &str = "pg_catalog.written_xmin";
/// `(schema, table, key, value)`: the value or array to compare with the `xmin` of a row.
pub(crate) const RESOLVE_XMIN_FUNCTION: &str = "pg_catalog.resolve_xmin";
/// `(value, field)`: the value or array to compare with the `xmin` of rows that are not known. Of a
/// record, only the field at that position is compared with it.
pub(crate) const CHECK_XMIN_FUNCTION: &str = "pg_catalog.check_xmin";
/// `(schema, table, key)`: the `ctid` of a scanned row.
pub(crate) const CTID_FUNCTION: &str = "pg_catalog.ctid";
/// `(schema, table, value)`: the row key for a `ctid`, or for each in an array.
pub(crate) const RESOLVE_CTID_FUNCTION: &str = "pg_catalog.resolve_ctid";

/// Marks a provisional `xmin`.
const PROVISIONAL_BIT: u64 = 1 << 31;

/// Looks up the version of the row `key`, in the table that the first two `arguments` name.
fn read_version(
    session: &mut SqlSession<'_>,
    arguments: &[SqlValue],
    key: &str,
) -> SqlResult<Option<RowVersion>> {
    let Some(table) = session.catalog.table(arguments[0].str(), arguments[1].str()) else {
        return Ok(None);
    };
    session.late_reads.record_row(table, key);
    session.host.read_scanned_version(table, key, &mut session.meter)
}

fn find_written_xmin(session: &mut SqlSession<'_>) -> Option<u64> {
    session.host.predict_revision().map(|revision| match revision {
        WriteRevision::Final(revision) => revision % PROVISIONAL_BIT,
        WriteRevision::Expected(revision) => PROVISIONAL_BIT + revision % PROVISIONAL_BIT,
    })
}

fn read_xmin(session: &mut SqlSession<'_>, arguments: &[SqlValue]) -> SqlResult<Option<u64>> {
    Ok(match read_version(session, arguments, arguments[2].str())? {
        Some(RowVersion::Committed { revision, .. }) => Some(revision % PROVISIONAL_BIT),
        Some(RowVersion::Uncommitted { .. }) => find_written_xmin(session),
        None => None,
    })
}

/// Returns `xmin` to SQL, with one warning per session if it is provisional.
fn expose_xmin(session: &mut SqlSession<'_>, xmin: Option<u64>) -> SqlResult<SqlValue> {
    let Some(xmin) = xmin else { refuse!("xmin in this context", "Keep a version in a column.") };
    if xmin >= PROVISIONAL_BIT && !session.has_warned_of_xmin {
        session.has_warned_of_xmin = true;
        let message = "the xmin of an uncommitted row changes at the commit; read it again then";
        session.host.report_notice("warning", message);
    }
    Ok(SqlValue::Int(xmin as i64))
}

/// The number in `value`, if it is the provisional `xmin` of another transaction.
fn find_stale_xmin(context: &mut CallContext<'_, '_>, value: &SqlValue) -> SqlResult<Option<u64>> {
    if value.is_null() {
        return Ok(None);
    }
    let number: u64 = context.format(value)?.parse().unwrap_or(0);
    let is_provisional = number > PROVISIONAL_BIT && number < u64::from(u32::MAX);
    Ok((is_provisional && find_written_xmin(context.session) != Some(number)).then_some(number))
}

/// Fails for the provisional `xmin` of an earlier transaction, which only a row can resolve.
fn check_xmin(context: &mut CallContext<'_, '_>, arguments: &[SqlValue]) -> SqlResult<SqlValue> {
    let field = usize::try_from(arguments[1].int()).unwrap_or(usize::MAX);
    let mut pending = vec![&arguments[0]];
    while let Some(value) = pending.pop() {
        if matches!(value, SqlValue::Array(_)) {
            pending.extend(value.items());
        } else if matches!(value, SqlValue::Row(..)) {
            pending.extend(value.items().get(field));
        } else if let Some(number) = find_stale_xmin(context, value)? {
            bail!(
                sqlstate::SERIALIZATION_FAILURE,
                "xmin {number} was read before its transaction committed: read the row again"
            );
        }
    }
    Ok(arguments[0].clone())
}

/// Applies [`resolve_xmin`] to the last argument, or to each of its elements.
fn resolve_xmins(context: &mut CallContext<'_, '_>, arguments: &[SqlValue]) -> SqlResult<SqlValue> {
    let compared = &arguments[3];
    if context.result.element().is_none() {
        return resolve_xmin(context, arguments, compared);
    }
    let array = compared.clone().flatten();
    let resolved = array.items().iter().map(|item| resolve_xmin(context, arguments, item));
    Ok(SqlValue::array(resolved.collect::<SqlResult<Vec<_>>>()?))
}

/// Replaces the provisional `xmin` of an earlier transaction by its final one.
fn resolve_xmin(
    context: &mut CallContext<'_, '_>,
    arguments: &[SqlValue],
    compared: &SqlValue,
) -> SqlResult<SqlValue> {
    let Some(number) = find_stale_xmin(context, compared)? else { return Ok(compared.clone()) };
    let expected = number - PROVISIONAL_BIT;
    // Only a version that was committed later than expected may or may not be that transaction's.
    let actual = read_xmin(context.session, arguments)?;
    if actual.is_some_and(|xmin| xmin > expected && xmin < PROVISIONAL_BIT) {
        bail!(
            sqlstate::SERIALIZATION_FAILURE,
            "xmin {number} was read before its transaction committed, and other writes have \
             followed: read the row again"
        );
    }
    SqlValue::parse(&expected.to_string(), context.result.element().unwrap_or(context.result))
}

fn read_ctid(session: &mut SqlSession<'_>, arguments: &[SqlValue], key: &str) -> SqlResult<String> {
    Ok(match read_version(session, arguments, key)? {
        Some(RowVersion::Committed { revision, .. }) => {
            format!("{key} {}", revision % PROVISIONAL_BIT)
        }
        Some(RowVersion::Uncommitted { write_count }) => {
            format!("{key} {}.{write_count}", find_written_xmin(session).unwrap_or(0))
        }
        None => format!("{key} 0"),
    })
}

/// Returns the key of the row whose visible version is `ctid`, or else an empty string.
fn resolve_ctid(
    session: &mut SqlSession<'_>,
    arguments: &[SqlValue],
    ctid: &SqlValue,
) -> SqlResult<SqlValue> {
    if ctid.is_null() {
        return Ok(SqlValue::Null);
    }
    let Some((key, version)) = ctid.str().rsplit_once(' ') else {
        if ctid.str().starts_with('(') {
            refuse!("comparing ctid with a physical location", "Use the primary key.");
        }
        return Ok(SqlValue::text(""));
    };
    if let Some((xmin, _)) = version.split_once('.')
        && xmin.parse::<u64>().ok() != find_written_xmin(session)
    {
        refuse!("a ctid that was read before its row was committed", "Read the row again.");
    }
    let is_visible = read_ctid(session, arguments, key)? == ctid.str();
    Ok(SqlValue::text(if is_visible { key } else { "" }))
}

pub(super) fn register(r: &mut FunctionRegistry) {
    r.add(XMIN_FUNCTION, "text, text, text -> int8", |c, a| {
        let xmin = read_xmin(c.session, a)?;
        expose_xmin(c.session, xmin)
    });
    r.add(WRITTEN_XMIN_FUNCTION, "-> int8", |c, _| {
        let xmin = find_written_xmin(c.session);
        expose_xmin(c.session, xmin)
    });
    r.add(RESOLVE_XMIN_FUNCTION, "text, text, text, T -> T", resolve_xmins);
    r.add(CHECK_XMIN_FUNCTION, "T, int4 -> T", check_xmin);
    r.add(CTID_FUNCTION, "text, text, text -> text", |c, a| {
        Ok(SqlValue::text(read_ctid(c.session, a, a[2].str())?))
    });
    r.add(RESOLVE_CTID_FUNCTION, "text, text, text -> text", |c, a| {
        resolve_ctid(c.session, a, &a[2])
    });
    r.add(RESOLVE_CTID_FUNCTION, "text, text, text[] -> text[]", |c, a| {
        let ctids = a[2].clone().flatten();
        let keys = ctids.items().iter().map(|ctid| resolve_ctid(c.session, a, ctid));
        Ok(SqlValue::array(keys.collect::<SqlResult<Vec<_>>>()?))
    });
}
