//! A view, and its conversion to and from the record that the engine compiles.

use aerodb_proto::SqlViewSource;
use aerodb_sql::FullName;

use super::grants::{GrantObject, GrantSet, GrantState, TABLE_PRIVILEGES};
use super::roles::SERVICE_ROLE;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ModelView {
    /// The query, in which each `*` has been expanded.
    pub(crate) query: String,
    /// Names that replace those of the query's first columns.
    pub(crate) columns: Vec<String>,
    /// `security_invoker`: the caller's policies apply to the tables.
    pub(crate) is_invoker: bool,
    /// `WITH CHECK OPTION`: the view must show the rows that are written through it.
    pub(crate) has_check_option: bool,
    /// `LOCAL`: the check option does not cover the views below it.
    pub(crate) is_check_local: bool,
    pub(crate) grants: GrantSet,
}

impl ModelView {
    pub(crate) fn decode(record: &SqlViewSource) -> (FullName, Self) {
        let SqlViewSource {
            schema,
            name,
            query,
            columns,
            is_invoker,
            grantees,
            write_grants,
            has_check_option,
            is_check_local,
            service_revocations,
        } = record.clone();
        let mut grants = GrantSet::EMPTY;
        grants.grant(GrantObject::Itself, grantees.into_iter().map(|role| (role, "select")));
        for operation in TABLE_PRIVILEGES {
            let writers = write_grants
                .iter()
                .filter_map(|entry| entry.strip_prefix(operation)?.strip_prefix(' '));
            grants.grant(GrantObject::Itself, writers.map(|role| (role, operation)));
            if service_revocations.iter().any(|revoked| revoked == operation) {
                grants.set(GrantObject::Itself, SERVICE_ROLE, operation, GrantState::Revoked);
            }
        }
        let view = Self { query, columns, is_invoker, has_check_option, is_check_local, grants };
        (FullName { schema, name }, view)
    }

    pub(crate) fn encode(&self, key: &FullName) -> SqlViewSource {
        let mut grantees = Vec::new();
        let mut write_grants = Vec::new();
        for (role, privilege) in self.grants.list_recorded(GrantObject::Itself) {
            if privilege == "select" {
                grantees.push(role.to_owned());
            } else {
                write_grants.push(format!("{privilege} {role}"));
            }
        }
        write_grants.sort();
        let revoked = self.grants.list_service_revocations();
        SqlViewSource {
            schema: key.schema.clone(),
            name: key.name.clone(),
            query: self.query.clone(),
            columns: self.columns.clone(),
            is_invoker: self.is_invoker,
            grantees,
            write_grants,
            has_check_option: self.has_check_option,
            is_check_local: self.is_check_local,
            service_revocations: revoked.into_iter().map(str::to_owned).collect(),
        }
    }
}
