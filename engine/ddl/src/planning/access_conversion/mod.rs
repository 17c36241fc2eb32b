//! Converts definitions that a release up to 0.4.0 stored with `aerodb.postgres_rules` off.
//!
//! Under those *former rules*, clients had some access without any statement, and some statements
//! were *dormant*: stored, but without effect. The conversion states the former as ordinary grants
//! and settings, and sets the latter aside, so that apps keep their access and nothing opens.
//! Release 0.4.0 understands the result, so both releases can serve it together.
//!
//! The model is converted when it is loaded, and the next plan stores it. Converting a model twice
//! changes nothing, because the upgrade of older records can store some of its tables earlier.

mod auth_triggers;
mod client_roles;

use std::collections::BTreeSet;

use aerodb_sql::{BACKEND_ROLE, FullName, SqlResult};

pub(crate) use client_roles::DORMANT_ROLE_PREFIX;

use super::StoredCatalog;
use super::stored_state::StoredState;
use crate::commands::reader::DefinitionReader;
use crate::model::DefinitionModel;
use crate::model::grants::{GrantObject, GrantSet, SEQUENCE_PRIVILEGES};
use crate::model::roles::SERVICE_ROLE;
use crate::rendering::settings::CONVERTED_MARK;
use crate::syntax::cursor::refuse;
use crate::translation::policies::list_user_roles;

/// A service table whose policies were dormant.
pub(crate) struct DormantPolicies {
    pub(crate) schema: &'static str,
    pub(crate) table: &'static str,
    /// The table that holds those policies after the conversion. No service reads it.
    pub(crate) holder: &'static str,
}

pub(crate) const DORMANT_POLICIES: [DormantPolicies; 2] = [
    DormantPolicies { schema: "realtime", table: "messages", holder: "dormant_messages" },
    DormantPolicies { schema: "storage", table: "buckets", holder: "dormant_buckets" },
];

impl StoredCatalog {
    /// Whether the definitions were stored under the former rules.
    pub fn awaits_access_conversion(&self) -> bool {
        !self.definitions.postgres_rules
            && (self.definitions.has_objects()
                || self.collections.iter().any(|collection| collection.table.is_some()))
    }

    /// Whether the definitions have ever been stored under the former rules.
    pub(super) fn has_had_former_rules(&self) -> bool {
        self.definitions.source.contains(CONVERTED_MARK) || self.awaits_access_conversion()
    }
}

/// Converts stored definitions. `user_roles` are the roles that users and token issuers have.
pub(super) fn convert_stored(model: &mut DefinitionModel, user_roles: &BTreeSet<String>) {
    AccessConversion { model, cluster: None }.run(user_roles);
}

/// Converts the project files that `reader` has read. For a converted cluster, it repeats only what
/// is in force there, so it opens nothing, and leaves alone the objects that were created since.
pub(super) fn convert_files(reader: &mut DefinitionReader, old: &StoredState<'_>) -> SqlResult<()> {
    reader.collect_routines();
    reader.is_stale = true;
    let model = &mut reader.model;
    if old.stored.has_had_former_rules() {
        let user_roles = old.model.roles.list_assumable().map(str::to_owned).collect();
        AccessConversion { model, cluster: Some(&old.model) }.run(&user_roles);
        return Ok(());
    }
    // The conversion would also open the tables that were made for the current rules.
    if !old.model.tables().is_empty() {
        let what = "pushing files that were pulled with aerodb.postgres_rules off to a cluster \
                    that has other tables";
        let alternative = "Push them to a cluster without tables, and pull them from there.";
        return Err(refuse(what, alternative));
    }
    // The users can be imported later, so assume that they have the roles that policies name.
    let policies = model.tables().values().flat_map(|table| &table.policies);
    let mut user_roles = list_user_roles(policies.chain(&model.file_policies));
    user_roles.extend(old.stored.user_roles.iter().cloned());
    convert_stored(model, &user_roles);
    reader.has_converted_files = true;
    Ok(())
}

struct AccessConversion<'m> {
    model: &'m mut DefinitionModel,
    /// The definitions in force, if `model` comes from project files.
    cluster: Option<&'m DefinitionModel>,
}

impl AccessConversion<'_> {
    fn run(&mut self, user_roles: &BTreeSet<String>) {
        self.publish_tables();
        self.open_schemas_to_service();
        self.open_sequences();
        self.allow_aggregates();
        self.set_service_policies_aside();
        self.convert_auth_triggers();
        // This comes last, because it copies the privileges of `authenticated`.
        self.convert_client_roles(user_roles);
    }

    /// Realtime served every operation on every table, with the whole old row.
    fn publish_tables(&mut self) {
        let is_complete = |model: &DefinitionModel, key: &FullName| {
            model.tables().get(key).is_some_and(|it| it.is_published && it.has_full_identity)
        };
        let mut keys: Vec<_> = self.model.tables().keys().cloned().collect();
        keys.retain(|key| {
            self.model.is_exposed(&key.schema)
                && !is_complete(self.model, key)
                && self.cluster.is_none_or(|cluster| is_complete(cluster, key))
        });
        for key in keys {
            if let Some(table) = self.model.objects.tables_mut().get_mut(&key) {
                table.is_published = true;
                table.has_full_identity = true;
            }
        }
        if self.cluster.is_none_or(|cluster| cluster.publication.withheld.is_empty()) {
            self.model.publication.withheld.clear();
        }
    }

    /// The service key needed no `USAGE` on any schema.
    fn open_schemas_to_service(&mut self) {
        for schema in self.model.schemas.clone() {
            if !self.model.can_service_use(&schema)
                && self.cluster.is_none_or(|it| it.grants.has_usage(&schema, SERVICE_ROLE))
            {
                self.model.grants.grant(GrantObject::Schema(schema), [(SERVICE_ROLE, "usage")]);
            }
        }
    }

    /// Clients and the owners of functions could use every sequence, unless a connection had
    /// created it closed or a custom role owned it.
    fn open_sequences(&mut self) {
        let model = &*self.model;
        let mut implied = GrantSet::of_open_sequence();
        let owners = model.functions.iter().filter_map(|function| function.owner.as_deref());
        for owner in owners.filter(|owner| !model.is_confined(owner)) {
            implied.grant(GrantObject::Itself, SEQUENCE_PRIVILEGES.map(|it| (owner, it)));
        }
        let open = model.sequences().iter().filter(|(key, sequence)| {
            sequence.grants.list_roles().all(|role| role != BACKEND_ROLE)
                && model.find_relation_owner(key).is_none()
        });
        let open: Vec<_> = open.map(|(key, _)| key.clone()).collect();
        for key in open {
            let entries = implied.list(GrantObject::Itself).filter(|&(role, privilege)| {
                self.cluster.is_none_or(|cluster| {
                    let sequence = cluster.sequences().get(&key);
                    sequence.is_some_and(|it| it.grants.has(GrantObject::Itself, role, privilege))
                })
            });
            let entries: Vec<_> = entries.collect();
            if let Some(sequence) = self.model.objects.sequences_mut().get_mut(&key) {
                sequence.grants.grant(GrantObject::Itself, entries);
            }
        }
    }

    /// `/rest/v1` allowed aggregates unless a setting disabled them.
    fn allow_aggregates(&mut self) {
        if self.cluster.is_none_or(|it| it.api_settings.allows_aggregates == Some(true)) {
            self.model.api_settings.allows_aggregates.get_or_insert(true);
        }
    }

    /// The policies on these tables would open private channels and lists of buckets. A restrictive
    /// policy could not close them again, because it would also override the native policies.
    fn set_service_policies_aside(&mut self) {
        for DormantPolicies { schema, table, holder } in DORMANT_POLICIES {
            let table = FullName::new(schema, table);
            let holder = FullName::new(schema, holder);
            let Some(policies) = self.model.service_policies.get_mut(&table) else { continue };
            let dormant = policies.extract_if(.., |policy| {
                self.cluster.is_none_or(|cluster| {
                    cluster.list_policies_on(&table).iter().all(|it| it.name != policy.name)
                        && cluster.list_policies_on(&holder).iter().any(|it| it.name == policy.name)
                })
            });
            let dormant: Vec<_> = dormant.collect();
            if policies.is_empty() {
                self.model.service_policies.remove(&table);
            }
            if !dormant.is_empty() {
                self.model.service_policies.entry(holder).or_default().extend(dormant);
            }
        }
    }
}
