//! A function or procedure, and its conversion to and from the record that the engine compiles.

use aerodb_proto::SqlFunctionSource;

use super::grants::{GrantObject, GrantSet};

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ModelFunction {
    /// The `CREATE` statement.
    pub(crate) source: String,
    /// The custom role that owns it, or `None` if `postgres` does.
    pub(crate) owner: Option<String>,
    pub(crate) grants: GrantSet,
}

impl ModelFunction {
    pub(crate) fn decode(record: SqlFunctionSource) -> Self {
        let SqlFunctionSource { source, grantees, owner } = record;
        let mut grants = GrantSet::EMPTY;
        grants.grant(GrantObject::Itself, grantees.into_iter().map(|role| (role, "execute")));
        Self { source, owner, grants }
    }

    pub(crate) fn encode(&self) -> SqlFunctionSource {
        SqlFunctionSource {
            source: self.source.clone(),
            grantees: self.grants.list_roles().map(str::to_owned).collect(),
            owner: self.owner.clone(),
        }
    }
}
