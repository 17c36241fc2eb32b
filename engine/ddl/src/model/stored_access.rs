//! Converts roles and grants to and from the fields of catalog records.
//!
//! Released versions spread them over many fields. The conversion is lossless, so nodes of all
//! versions read and write the same records.

use aerodb_proto::{
    SqlColumnGrant, SqlDefaultPrivilege, SqlGrant, SqlRoleDetails, SqlRoleGrant,
    SqlSequenceDeclaration, SqlSharedDeclaration, SqlTableDeclaration, SqlViewSource,
};
use aerodb_sql::base::sqlstate;
use aerodb_sql::{SqlError, SqlResult};

use super::DefinitionModel;
use super::grants::{FutureKind, GrantObject, GrantSet, GrantState, Privilege};
use super::roles::{AUTHENTICATOR, Role, RoleSet, SERVICE_ROLE};
use super::table_parts::ROW_OPERATIONS;

const PRIVILEGES: [Privilege; 6] = ["select", "insert", "update", "delete", "execute", "usage"];

pub(crate) fn decode_privilege(keyword: &str) -> SqlResult<Privilege> {
    PRIVILEGES.into_iter().find(|known| *known == keyword).ok_or_else(|| {
        let message =
            format!("a stored SQL definition has an invalid keyword {keyword:?}; restore a backup");
        SqlError::new(sqlstate::DATA_CORRUPTED, message)
    })
}

fn encode_strings<'s>(strings: impl IntoIterator<Item = &'s str>) -> Vec<String> {
    strings.into_iter().map(str::to_owned).collect()
}

/// Groups sorted pairs of a role and a privilege by role.
fn encode_grants<'s>(grants: impl IntoIterator<Item = (&'s str, Privilege)>) -> Vec<SqlGrant> {
    let mut records: Vec<SqlGrant> = Vec::new();
    for (role, privilege) in grants {
        let privilege = privilege.to_owned();
        match records.last_mut() {
            Some(last) if last.role == role => last.privileges.push(privilege),
            _ => records.push(SqlGrant { role: role.to_owned(), privileges: vec![privilege] }),
        }
    }
    records
}

fn decode_grants(records: &[SqlGrant]) -> SqlResult<Vec<(&str, Privilege)>> {
    let mut grants = Vec::new();
    for SqlGrant { role, privileges } in records {
        for privilege in privileges {
            grants.push((role.as_str(), decode_privilege(privilege)?));
        }
    }
    Ok(grants)
}

fn encode_role_grant((object, grantee): (&str, &str)) -> SqlRoleGrant {
    SqlRoleGrant { object: object.to_owned(), grantee: grantee.to_owned() }
}

impl GrantSet {
    fn decode_revocations(&mut self, object: GrantObject, revoked: &[String]) -> SqlResult<()> {
        for privilege in revoked {
            self.set(
                object.clone(),
                SERVICE_ROLE,
                decode_privilege(privilege)?,
                GrantState::Revoked,
            );
        }
        Ok(())
    }

    pub(crate) fn of_table(record: &SqlTableDeclaration) -> SqlResult<Self> {
        let mut grants = Self::EMPTY;
        grants.grant(GrantObject::Relation, decode_grants(&record.grants)?);
        grants.decode_revocations(GrantObject::Relation, &record.service_revocations)?;
        for SqlColumnGrant { role, privilege, columns } in &record.column_grants {
            for column in columns {
                grants.grant(
                    GrantObject::Column(column.clone()),
                    [(role, decode_privilege(privilege)?)],
                );
            }
        }
        Ok(grants)
    }

    /// A record that has only these grants.
    pub(crate) fn encode_table(&self) -> SqlTableDeclaration {
        let columns = self.group_columns().into_iter().map(|((role, privilege), columns)| {
            SqlColumnGrant { role: role.to_owned(), privilege: privilege.to_owned(), columns }
        });
        SqlTableDeclaration {
            grants: encode_grants(self.list(GrantObject::Relation)),
            column_grants: columns.collect(),
            service_revocations: encode_strings(self.list_service_revocations()),
            ..SqlTableDeclaration::default()
        }
    }

    pub(crate) fn of_sequence(record: &SqlSequenceDeclaration) -> SqlResult<Self> {
        let mut grants = if record.has_own_grants { Self::EMPTY } else { Self::of_open_sequence() };
        grants.grant(GrantObject::Relation, decode_grants(&record.grants)?);
        grants.decode_revocations(GrantObject::Relation, &record.service_revocations)?;
        Ok(grants)
    }

    /// A record that has only these grants.
    pub(crate) fn encode_sequence(&self) -> SqlSequenceDeclaration {
        let has_own_grants = self.iter().ne(Self::of_open_sequence().iter());
        SqlSequenceDeclaration {
            has_own_grants,
            grants: if has_own_grants {
                encode_grants(self.list(GrantObject::Relation))
            } else {
                Vec::new()
            },
            service_revocations: encode_strings(self.list_service_revocations()),
            ..SqlSequenceDeclaration::default()
        }
    }

    pub(crate) fn of_view(view: &SqlViewSource) -> Self {
        let mut grants = Self::EMPTY;
        grants.grant(GrantObject::Relation, view.grantees.iter().map(|role| (role, "select")));
        for operation in ROW_OPERATIONS {
            let writers = view
                .write_grants
                .iter()
                .filter_map(|entry| entry.strip_prefix(operation)?.strip_prefix(' '));
            grants.grant(GrantObject::Relation, writers.map(|role| (role, operation)));
            if view.service_revocations.iter().any(|revoked| revoked == operation) {
                grants.set(GrantObject::Relation, SERVICE_ROLE, operation, GrantState::Revoked);
            }
        }
        grants
    }

    pub(crate) fn store_in_view(&self, view: &mut SqlViewSource) {
        view.grantees.clear();
        view.write_grants.clear();
        for (role, privilege) in self.list(GrantObject::Relation) {
            if privilege == "select" {
                view.grantees.push(role.to_owned());
            } else {
                view.write_grants.push(format!("{privilege} {role}"));
            }
        }
        view.write_grants.sort();
        view.service_revocations = encode_strings(self.list_service_revocations());
    }

    pub(crate) fn edit_view<T>(view: &mut SqlViewSource, edit: impl FnOnce(&mut Self) -> T) -> T {
        let mut grants = Self::of_view(view);
        let result = edit(&mut grants);
        grants.store_in_view(view);
        result
    }

    pub(crate) fn of_shared(record: &SqlSharedDeclaration) -> SqlResult<Self> {
        let mut grants = Self::EMPTY;
        for SqlRoleGrant { object, grantee } in &record.schema_usage {
            grants.grant(GrantObject::schema(object), [(grantee, "usage")]);
        }
        for SqlRoleGrant { object, grantee } in &record.schema_creators {
            grants.grant(GrantObject::schema(object), [(grantee, "create")]);
        }
        if record.is_public_revoked_from_service {
            grants.set(GrantObject::schema("public"), SERVICE_ROLE, "usage", GrantState::Revoked);
        }
        grants.grant(GrantObject::Channels, decode_grants(&record.channel_grants)?);
        grants.grant(GrantObject::Files, decode_grants(&record.file_grants)?);
        for (role, privilege) in decode_grants(&record.file_revocations)? {
            let object = if privilege == "usage" {
                GrantObject::schema("storage")
            } else {
                GrantObject::Files
            };
            grants.set(object, role, privilege, GrantState::Revoked);
        }
        let new_tables = GrantObject::future(FutureKind::Tables, "public");
        grants.decode_revocations(new_tables, &record.default_service_revocations)?;
        for (defaults, kind, state) in [
            (&record.default_privileges, FutureKind::Tables, GrantState::Granted),
            (&record.declared_defaults, FutureKind::Tables, GrantState::Declared),
            (&record.revoked_sequence_defaults, FutureKind::Sequences, GrantState::Revoked),
            (&record.sequence_defaults, FutureKind::Sequences, GrantState::Granted),
            (&record.declared_sequence_defaults, FutureKind::Sequences, GrantState::Declared),
        ] {
            for SqlDefaultPrivilege { schema, role, privilege } in defaults {
                let kind = if privilege == "execute" { FutureKind::Functions } else { kind };
                grants.set(
                    GrantObject::future(kind, schema),
                    role,
                    decode_privilege(privilege)?,
                    state,
                );
            }
        }
        Ok(grants)
    }

    fn encode_defaults(&self, record: &mut SqlSharedDeclaration) {
        for default in self.list_default_entries() {
            let entry = SqlDefaultPrivilege {
                schema: default.schema.to_owned(),
                role: default.role.to_owned(),
                privilege: default.privilege.to_owned(),
            };
            let is_for_sequences = default.kind == FutureKind::Sequences;
            let (granted, declared) = if is_for_sequences {
                (&mut record.sequence_defaults, &mut record.declared_sequence_defaults)
            } else {
                (&mut record.default_privileges, &mut record.declared_defaults)
            };
            match default.state {
                GrantState::Granted => granted.push(entry),
                GrantState::Declared => {
                    granted.push(entry.clone());
                    declared.push(entry);
                }
                GrantState::Revoked if is_for_sequences => {
                    record.revoked_sequence_defaults.push(entry)
                }
                GrantState::Revoked => record.default_service_revocations.push(entry.privilege),
            }
        }
    }
}

/// The attributes of `role` that need feature level 11, unless it has none.
fn encode_details(name: &str, role: &Role) -> Option<SqlRoleDetails> {
    let mut defaults = SqlSharedDeclaration::default();
    role.grants.encode_defaults(&mut defaults);
    let details = SqlRoleDetails {
        name: String::new(),
        can_log_in: role.can_log_in,
        password: role.password.clone(),
        valid_until_micros: role.valid_until_micros,
        has_login_code: role.has_login_code,
        default_privileges: defaults.default_privileges,
        sequence_defaults: defaults.sequence_defaults,
        has_private_functions: role.grants.has_private_functions(),
    };
    (details != SqlRoleDetails::default())
        .then(|| SqlRoleDetails { name: name.to_owned(), ..details })
}

impl RoleSet {
    fn decode_details(&mut self, details: &SqlRoleDetails) -> SqlResult<()> {
        let mut grants = GrantSet::of_shared(&SqlSharedDeclaration {
            default_privileges: details.default_privileges.clone(),
            sequence_defaults: details.sequence_defaults.clone(),
            ..SqlSharedDeclaration::default()
        })?;
        if details.has_private_functions {
            grants.set(
                GrantObject::future(FutureKind::Functions, ""),
                "public",
                "execute",
                GrantState::Revoked,
            );
        }
        self.edit(&details.name, |role| {
            role.can_log_in = details.can_log_in;
            role.password.clone_from(&details.password);
            role.valid_until_micros = details.valid_until_micros;
            role.has_login_code = details.has_login_code;
            role.grants = grants;
        });
        Ok(())
    }

    pub(crate) fn of_shared(record: &SqlSharedDeclaration) -> SqlResult<Self> {
        let mut roles = Self::default();
        for name in &record.roles {
            roles.edit(name, |role| role.is_created = true);
        }
        for name in &record.non_inheriting_roles {
            roles.edit(name, |role| role.inherits = false);
        }
        for name in &record.bypassing_roles {
            roles.edit(name, |role| role.bypasses_policies = true);
        }
        for SqlRoleGrant { object, grantee } in &record.memberships {
            roles.change_membership(object, grantee, true);
        }
        for name in &record.assumable_roles {
            roles.change_membership(name, AUTHENTICATOR, true);
        }
        for name in &record.revoked_roles {
            roles.change_membership(name, AUTHENTICATOR, false);
        }
        record.role_details.iter().try_for_each(|details| roles.decode_details(details))?;
        Ok(roles)
    }
}

impl DefinitionModel {
    /// A record that has only the roles, and the grants that belong to no relation.
    pub(crate) fn encode_shared_access(&self) -> SqlSharedDeclaration {
        let Self { roles, grants, .. } = self;
        let select = |test: fn(&Role) -> bool| roles.select(test).cloned().collect::<Vec<_>>();
        let mut record = SqlSharedDeclaration {
            roles: roles.names().cloned().collect(),
            non_inheriting_roles: select(|role| !role.inherits),
            bypassing_roles: select(|role| role.bypasses_policies),
            memberships: roles.list_memberships().into_iter().map(encode_role_grant).collect(),
            assumable_roles: encode_strings(roles.list_assumable()),
            revoked_roles: encode_strings(roles.list_revoked()),
            role_details: roles
                .names()
                .filter_map(|it| encode_details(it, roles.get(it)))
                .collect(),
            schema_creators: grants.list_on_schemas("create").map(encode_role_grant).collect(),
            schema_usage: grants.list_usage().map(encode_role_grant).collect(),
            is_public_revoked_from_service: self.is_usage_revoked("public", SERVICE_ROLE),
            file_grants: encode_grants(grants.list(GrantObject::Files)),
            file_revocations: encode_grants(self.list_file_revocations()),
            channel_grants: encode_grants(grants.list(GrantObject::Channels)),
            ..SqlSharedDeclaration::default()
        };
        grants.encode_defaults(&mut record);
        record
    }
}
