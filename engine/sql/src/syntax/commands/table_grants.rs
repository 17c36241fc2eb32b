//! Parses the forms of `GRANT` and `REVOKE` that apply to temporary tables.

use crate::base::SqlResult;
use crate::syntax::keywords::RowOperation;
use crate::syntax::tokens::TokenCursor;
use crate::syntax::tree::QualifiedName;

/// What a role may do with the rows of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RowPrivilege {
    Select,
    Insert,
    Update,
    Delete,
}

impl RowPrivilege {
    pub(crate) const ALL: [Self; 4] = [Self::Select, Self::Insert, Self::Update, Self::Delete];

    pub(crate) fn of_write(operation: RowOperation) -> Self {
        match operation {
            RowOperation::Insert => Self::Insert,
            RowOperation::Update => Self::Update,
            RowOperation::Delete => Self::Delete,
        }
    }
}

/// A `GRANT` or `REVOKE` of privileges on whole tables.
#[derive(Debug)]
pub(crate) struct TableGrant {
    pub(crate) is_revocation: bool,
    pub(crate) privileges: Vec<RowPrivilege>,
    pub(crate) tables: Vec<QualifiedName>,
    pub(crate) roles: Vec<String>,
}

impl TableGrant {
    /// Returns `None` if the statement at `cursor` is another one, or has further clauses.
    pub(crate) fn read(mut cursor: TokenCursor<'_>) -> Option<Self> {
        let is_revocation = cursor.eat_any(&["grant", "revoke"])? == "revoke";
        let privileges = if cursor.eat_any(&["all privileges", "all"]).is_some() {
            RowPrivilege::ALL.to_vec()
        } else {
            cursor.read_list(",", read_privilege).ok()?
        };
        cursor.eat_any(&["on table", "on"])?;
        let tables = cursor.read_list(",", TokenCursor::read_qualified).ok()?;
        cursor.expect(if is_revocation { "from" } else { "to" }).ok()?;
        let roles = cursor.read_list(",", TokenCursor::read_name).ok()?;
        let is_complete = cursor.is_done() || cursor.is_at(";");
        is_complete.then_some(Self { is_revocation, privileges, tables, roles })
    }
}

fn read_privilege(cursor: &mut TokenCursor<'_>) -> SqlResult<RowPrivilege> {
    match cursor.eat_any(&["select", "insert", "update", "delete"]) {
        Some("select") => Ok(RowPrivilege::Select),
        Some("insert") => Ok(RowPrivilege::Insert),
        Some("update") => Ok(RowPrivilege::Update),
        Some(_) => Ok(RowPrivilege::Delete),
        None => Err(cursor.reject("a privilege")),
    }
}
