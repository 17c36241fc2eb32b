//! The built-in functions behind the system columns `xmin` and `ctid`. SQL cannot call them by
//! name.
//!
//! `xmin` is the revision that identifies the row's transaction, in 32 bits.
//!
//! `ctid` is `KEY XMIN`, or `KEY TAG.N` for the running transaction's `N`th write of the row. It
//! therefore changes at the commit, and a comparison with a value from before the commit fails. If
//! a large transaction has spilled the row, the revision of that batch follows.

use super::SessionCall;
use crate::base::SqlResult;
use crate::builtins::session::relations::RelationFunction;
use crate::plan::host::{RowVersion, WriteRevision};
use crate::run::SqlSession;
use crate::value::SqlValue;

/// An `xid` wraps around at this value.
const XID_MODULUS: u64 = 1 << 32;

/// Looks up the version of the row `key`, in the table that the first two `arguments` name.
fn read_version(
    session: &mut SqlSession<'_>,
    arguments: &[SqlValue],
    key: &str,
) -> SqlResult<Option<RowVersion>> {
    let Some(table) = session.catalog.table(arguments[0].str(), arguments[1].str()) else {
        return Ok(None);
    };
    session.host.read_scanned_version(table, key, &mut session.meter)
}

fn to_xmin(revision: Option<u64>) -> SqlResult<SqlValue> {
    let Some(revision) = revision else {
        refuse!("xmin in this context", "Keep a version in a column.")
    };
    Ok(SqlValue::Int((revision % XID_MODULUS).cast_signed()))
}

/// Identifies the transaction in the `ctid` of its rows. Unlike `xmin`, it costs no reservation.
fn find_ctid_tag(session: &mut SqlSession<'_>) -> Option<u64> {
    session.host.predict_revision().map(|revision| match revision {
        WriteRevision::Final(revision) => revision % XID_MODULUS,
        WriteRevision::Expected(revision) => XID_MODULUS + revision % XID_MODULUS,
    })
}

fn read_ctid(session: &mut SqlSession<'_>, arguments: &[SqlValue], key: &str) -> SqlResult<String> {
    Ok(match read_version(session, arguments, key)? {
        Some(RowVersion::Committed { revision, .. }) => {
            format!("{key} {}", revision % XID_MODULUS)
        }
        Some(RowVersion::Uncommitted { write_count, spill_revision }) => {
            let spill = spill_revision.map(|it| format!(".{it}")).unwrap_or_default();
            format!("{key} {}.{write_count}{spill}", find_ctid_tag(session).unwrap_or(0))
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
    if let Some((tag, _)) = version.split_once('.')
        && tag.parse::<u64>().ok() != find_ctid_tag(session)
    {
        refuse!("a ctid that was read before its row was committed", "Read the row again.");
    }
    let current = read_ctid(session, arguments, key)?;
    // Writes are counted anew after a spill, so a count from before it cannot be compared.
    let mut given = version.split('.').skip(1);
    let current_spill = current[key.len()..].split('.').nth(2);
    if given.next().is_some_and(|count| count != "0")
        && current_spill.is_some()
        && given.next() != current_spill
    {
        refuse!("a ctid that was read before its row left memory", "Read the row again.");
    }
    let is_visible = current == ctid.str();
    Ok(SqlValue::text(if is_visible { key } else { "" }))
}

pub(super) fn call(
    function: RelationFunction,
    c: &mut SessionCall<'_, '_>,
    a: &[SqlValue],
) -> SqlResult<SqlValue> {
    match function {
        RelationFunction::Xmin => to_xmin(match read_version(c.session, a, a[2].str())? {
            Some(RowVersion::Committed { revision, .. }) => Some(revision),
            Some(RowVersion::Uncommitted { .. }) => c.session.host.assign_xmin()?,
            None => None,
        }),
        RelationFunction::WrittenXmin => to_xmin(c.session.host.assign_xmin()?),
        RelationFunction::Ctid => Ok(SqlValue::text(read_ctid(c.session, a, a[2].str())?)),
        RelationFunction::ResolveCtid => resolve_ctid(c.session, a, &a[2]),
        RelationFunction::ResolveCtids => {
            let ctids = a[2].clone().flatten();
            let keys = ctids.items().iter().map(|ctid| resolve_ctid(c.session, a, ctid));
            Ok(SqlValue::array(keys.collect::<SqlResult<Vec<_>>>()?))
        }
    }
}
