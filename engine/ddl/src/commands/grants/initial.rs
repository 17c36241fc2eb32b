//! The grants that new objects start with.

use std::collections::BTreeSet;

use aerodb_engine::view::InitialGrants;
use aerodb_sql::BACKEND_ROLE;

use crate::commands::reader::DefinitionReader;
use crate::model::roles::is_built_in_default;
use crate::model::sequence_grants::{SequenceGrants, list_default_grants};
use crate::model::{API_ROLES, DefaultPrivilege};

impl DefinitionReader {
    /// The roles and privileges that a table, view or function in `schema` starts with.
    pub(in crate::commands) fn list_initial_grants(
        &self,
        schema: &str,
    ) -> Vec<(String, &'static str)> {
        self.select_defaults(schema, &self.model.default_privileges, &self.model.declared_defaults)
    }

    /// The roles and privileges that a sequence in `schema` starts with.
    pub(in crate::commands) fn list_initial_sequence_grants(&self, schema: &str) -> SequenceGrants {
        let model = &self.model;
        if !model.postgres_rules && self.initial_grants == InitialGrants::All {
            return list_default_grants();
        }
        let declared = &model.declared_sequence_defaults;
        let mut grants = self.select_defaults(schema, &model.sequence_defaults, declared);
        grants.retain(|(role, _)| role != "service_role");
        // Without the setting, every role could otherwise use the sequence.
        if !model.postgres_rules {
            grants.extend(["update", "usage"].map(|it| (BACKEND_ROLE.to_owned(), it)));
        }
        grants.into_iter().collect()
    }

    /// The entries of `defaults` that apply to a new object in `schema`.
    fn select_defaults(
        &self,
        schema: &str,
        defaults: &BTreeSet<DefaultPrivilege>,
        declared: &BTreeSet<DefaultPrivilege>,
    ) -> Vec<(String, &'static str)> {
        let mut grants = Vec::new();
        for default in defaults {
            let (scope, role, privilege) = default;
            if !scope.is_empty() && scope != schema {
                continue;
            }
            let applies = match self.initial_grants {
                // Project files and stored definitions also create the objects that are older than
                // the defaults, and reset only the API's roles on them.
                InitialGrants::All => self.is_strict() || API_ROLES.contains(&role.as_str()),
                InitialGrants::Declared => {
                    !is_built_in_default(default) || declared.contains(default)
                }
                InitialGrants::Private => {
                    !["public", "anon", "authenticated"].contains(&role.as_str())
                }
            };
            if applies {
                grants.push((role.clone(), *privilege));
            } else if role == "public" && *privilege == "execute" {
                // Read-only logins and an application's own roles rely on PostgreSQL's default.
                grants.push((BACKEND_ROLE.to_owned(), *privilege));
            }
        }
        grants
    }
}
