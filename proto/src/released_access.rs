//! Converts between the two stored forms of roles and grants. The *current form* is one
//! [`SqlAccess`] field. The *released form* is the older one of feature level 10, which spreads
//! them over many fields of the declarations. No other code reads or writes those fields.
//!
//! A declaration and its sequences always use the same form. Readers accept both forms, so
//! permissions never depend on how far the conversion of a catalog has progressed.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use crate::SqlGrantObject::{
    Channels, Column, Files, FutureFunctions, FutureSequences, FutureTables, Relation, Schema,
};
use crate::SqlGrantState::{Granted, Revoked};
use crate::{
    SqlAccess, SqlColumnGrant, SqlDefaultPrivilege, SqlGrant, SqlGrantEntry, SqlGrantObject,
    SqlGrantState, SqlRoleDeclaration, SqlRoleGrant, SqlSequenceDeclaration, SqlSharedDeclaration,
    SqlTableDeclaration,
};

const SERVICE_ROLE: &str = "service_role";
const AUTHENTICATOR: &str = "authenticator";
const CLIENT_ROLES: [&str; 2] = ["anon", "authenticated"];

/// How a declaration stores roles and grants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccessForm {
    /// In the fields of feature level 10, which cannot express logins or `CREATE` on schemas.
    Released,
    /// In the field `access`, which needs feature level 11.
    Current,
}

impl AccessForm {
    fn of(access: Option<&SqlAccess>) -> Self {
        if access.is_some() { Self::Current } else { Self::Released }
    }

    /// Stores `access` in `field` for the current form, or clears `field` for the released form.
    /// Returns what the caller must write to the released fields, which is empty for the current
    /// form.
    fn store(self, access: SqlAccess, field: &mut Option<SqlAccess>) -> SqlAccess {
        match self {
            Self::Released => {
                *field = None;
                access
            }
            Self::Current => {
                *field = Some(access);
                SqlAccess::default()
            }
        }
    }
}

/// Collects the grants that are read from the fields of the released form.
///
/// An entry's name identifies a column or a schema. It is empty if the grant is on the declared
/// table or sequence itself, or on all files or channels.
#[derive(Default)]
struct GrantCollector(Vec<SqlGrantEntry>);

impl GrantCollector {
    fn add(
        &mut self,
        object: SqlGrantObject,
        name: &str,
        role: &str,
        privilege: &str,
        state: SqlGrantState,
    ) {
        self.0.push(SqlGrantEntry {
            object: object.into(),
            name: name.to_owned(),
            role: role.to_owned(),
            privilege: privilege.to_owned(),
            state: state.into(),
        });
    }

    /// Adds each privilege in `records` as granted.
    fn add_grants(&mut self, object: SqlGrantObject, records: &[SqlGrant]) {
        for SqlGrant { role, privileges } in records {
            for privilege in privileges {
                self.add(object, "", role, privilege, Granted);
            }
        }
    }

    /// Adds each of `privileges` as revoked from `service_role`.
    fn add_service_revocations(
        &mut self,
        object: SqlGrantObject,
        name: &str,
        privileges: &[String],
    ) {
        for privilege in privileges {
            self.add(object, name, SERVICE_ROLE, privilege, Revoked);
        }
    }
}

fn group_by_role<'a>(grants: impl Iterator<Item = &'a SqlGrantEntry>) -> Vec<SqlGrant> {
    let mut groups = BTreeMap::<String, BTreeSet<String>>::new();
    for grant in grants {
        groups.entry(grant.role.clone()).or_default().insert(grant.privilege.clone());
    }
    groups
        .into_iter()
        .map(|(role, held)| SqlGrant { role, privileges: held.into_iter().collect() })
        .collect()
}

fn list_service_revocations(access: &SqlAccess, object: SqlGrantObject) -> Vec<String> {
    access.list_revoked(object).map(|grant| grant.privilege.clone()).collect()
}

/// Converts grants on future objects to sorted default privileges of the released form.
fn list_defaults<'a>(grants: impl Iterator<Item = &'a SqlGrantEntry>) -> Vec<SqlDefaultPrivilege> {
    let sorted: BTreeSet<_> = grants.map(|it| (&it.name, &it.role, &it.privilege)).collect();
    let defaults = sorted.into_iter().map(|(schema, role, privilege)| SqlDefaultPrivilege {
        schema: schema.clone(),
        role: role.clone(),
        privilege: privilege.clone(),
    });
    defaults.collect()
}

/// The default grants, which apply in the released form if a sequence's `has_own_grants` is false.
fn list_open_sequence_grants() -> [SqlGrant; 2] {
    CLIENT_ROLES.map(|role| SqlGrant {
        role: role.to_owned(),
        privileges: Vec::from(["select", "update", "usage"].map(str::to_owned)),
    })
}

impl SqlSequenceDeclaration {
    /// Its grants, in whichever form they are stored.
    pub fn read_access(&self) -> Cow<'_, SqlAccess> {
        if let Some(access) = &self.access {
            return Cow::Borrowed(access);
        }
        let mut grants = GrantCollector::default();
        if !self.has_own_grants {
            grants.add_grants(Relation, &list_open_sequence_grants());
        }
        grants.add_grants(Relation, &self.grants);
        grants.add_service_revocations(Relation, "", &self.service_revocations);
        Cow::Owned(SqlAccess::new(grants.0, Vec::new()))
    }

    fn convert_access(&mut self, form: AccessForm) {
        let access = self.read_access().into_owned();
        let released = form.store(access, &mut self.access);
        let grants = group_by_role(released.list_granted(Relation));
        self.has_own_grants = form == AccessForm::Released && grants != list_open_sequence_grants();
        self.grants = if self.has_own_grants { grants } else { Vec::new() };
        self.service_revocations = list_service_revocations(&released, Relation);
    }
}

impl SqlTableDeclaration {
    /// The form in which it stores grants.
    pub fn access_form(&self) -> AccessForm {
        AccessForm::of(self.access.as_ref())
    }

    /// Its grants, in whichever form they are stored.
    pub fn read_access(&self) -> Cow<'_, SqlAccess> {
        if let Some(access) = &self.access {
            return Cow::Borrowed(access);
        }
        let mut grants = GrantCollector::default();
        grants.add_grants(Relation, &self.grants);
        grants.add_service_revocations(Relation, "", &self.service_revocations);
        for SqlColumnGrant { role, privilege, columns } in &self.column_grants {
            for column in columns {
                grants.add(Column, column, role, privilege, Granted);
            }
        }
        Cow::Owned(SqlAccess::new(grants.0, Vec::new()))
    }

    /// Stores its grants and those of its sequences in `form`.
    pub fn convert_access(&mut self, form: AccessForm) {
        if self.access_form() == form {
            return;
        }
        self.sequences.iter_mut().for_each(|sequence| sequence.convert_access(form));
        let access = self.read_access().into_owned();
        let released = form.store(access, &mut self.access);
        self.grants = group_by_role(released.list_granted(Relation));
        self.service_revocations = list_service_revocations(&released, Relation);
        let mut groups = BTreeMap::<(String, String), Vec<String>>::new();
        for grant in released.list_granted(Column).cloned() {
            groups.entry((grant.role, grant.privilege)).or_default().push(grant.name);
        }
        self.column_grants = groups
            .into_iter()
            .map(|((role, privilege), columns)| SqlColumnGrant { role, privilege, columns })
            .collect();
    }
}

impl SqlSharedDeclaration {
    /// The form in which it stores roles and grants.
    pub fn access_form(&self) -> AccessForm {
        AccessForm::of(self.access.as_ref())
    }

    /// Its roles and grants, in whichever form they are stored.
    pub fn read_access(&self) -> Cow<'_, SqlAccess> {
        match &self.access {
            Some(access) => Cow::Borrowed(access),
            None => {
                Cow::Owned(SqlAccess::new(self.read_released_grants(), self.read_released_roles()))
            }
        }
    }

    /// Stores its roles, its grants and those of its sequences in `form`.
    pub fn convert_access(&mut self, form: AccessForm) {
        if self.access_form() == form {
            return;
        }
        self.sequences.iter_mut().for_each(|sequence| sequence.convert_access(form));
        let access = self.read_access().into_owned();
        let released = form.store(access, &mut self.access);
        self.write_released_grants(&released);
        self.write_released_roles(&released.roles);
    }

    /// Collects the grants and revocations from the fields of the released form.
    fn read_released_grants(&self) -> Vec<SqlGrantEntry> {
        let mut grants = GrantCollector::default();
        for SqlRoleGrant { object, grantee } in &self.schema_usage {
            grants.add(Schema, object, grantee, "usage", Granted);
        }
        if self.is_public_revoked_from_service {
            grants.add(Schema, "public", SERVICE_ROLE, "usage", Revoked);
        }
        grants.add_grants(Channels, &self.channel_grants);
        grants.add_grants(Files, &self.file_grants);
        for SqlGrant { role, privileges } in &self.file_revocations {
            for privilege in privileges {
                // The released form keeps `USAGE` on the schema `storage` among the file
                // privileges.
                if privilege == "usage" {
                    grants.add(Schema, "storage", role, privilege, Revoked);
                } else {
                    grants.add(Files, "", role, privilege, Revoked);
                }
            }
        }
        grants.add_service_revocations(FutureTables, "public", &self.default_service_revocations);
        for (defaults, object, state) in [
            (&self.default_privileges, FutureTables, Granted),
            (&self.revoked_sequence_defaults, FutureSequences, Revoked),
            (&self.sequence_defaults, FutureSequences, Granted),
        ] {
            for SqlDefaultPrivilege { schema, role, privilege } in defaults {
                // The released form keeps the defaults for functions in the list for tables.
                let object = if privilege == "execute" { FutureFunctions } else { object };
                grants.add(object, schema, role, privilege, state);
            }
        }
        grants.0
    }

    /// The inverse of `read_released_grants`. An empty `access` clears those fields.
    fn write_released_grants(&mut self, access: &SqlAccess) {
        let usage = access.list_granted(Schema).filter(|grant| grant.privilege == "usage");
        self.schema_usage = usage
            .map(|it| SqlRoleGrant { object: it.name.clone(), grantee: it.role.clone() })
            .collect();
        self.is_public_revoked_from_service =
            access.list_revoked(Schema).any(|it| it.name == "public" && it.role == SERVICE_ROLE);
        self.channel_grants = group_by_role(access.list_granted(Channels));
        self.file_grants = group_by_role(access.list_granted(Files));
        let storage = access.list_revoked(Schema).filter(|grant| grant.name == "storage");
        self.file_revocations = group_by_role(access.list_revoked(Files).chain(storage));
        self.default_service_revocations = list_service_revocations(access, FutureTables);
        let functions = access.list_granted(FutureFunctions);
        self.default_privileges = list_defaults(access.list_granted(FutureTables).chain(functions));
        self.revoked_sequence_defaults = list_defaults(access.list_revoked(FutureSequences));
        self.sequence_defaults = list_defaults(access.list_granted(FutureSequences));
    }

    /// Collects the roles and their memberships from the fields of the released form.
    fn read_released_roles(&self) -> Vec<SqlRoleDeclaration> {
        let mut roles = BTreeMap::<&str, SqlRoleDeclaration>::new();
        for name in &self.roles {
            roles.entry(name).or_default().is_created = true;
        }
        for name in &self.non_inheriting_roles {
            roles.entry(name).or_default().is_non_inheriting = true;
        }
        for name in &self.bypassing_roles {
            roles.entry(name).or_default().bypasses_policies = true;
        }
        for SqlRoleGrant { object, grantee } in &self.memberships {
            roles.entry(grantee).or_default().groups.push(object.clone());
        }
        // The released form does not list `authenticator`. It is implicitly a member of the client
        // roles, and only the differences from that are stored.
        let authenticator = roles.entry(AUTHENTICATOR).or_default();
        authenticator.is_non_inheriting = true;
        authenticator.groups.extend(CLIENT_ROLES.map(str::to_owned));
        authenticator.groups.extend_from_slice(&self.assumable_roles);
        authenticator.groups.retain(|group| !self.revoked_roles.contains(group));
        let named = roles.into_iter().map(|(name, mut role)| {
            role.groups.sort();
            role.groups.dedup();
            SqlRoleDeclaration { name: name.to_owned(), ..role }
        });
        named.collect()
    }

    /// The inverse of `read_released_roles`. An empty `roles` clears those fields.
    fn write_released_roles(&mut self, roles: &[SqlRoleDeclaration]) {
        let others: Vec<_> = roles.iter().filter(|role| role.name != AUTHENTICATOR).collect();
        let select = |test: fn(&SqlRoleDeclaration) -> bool| -> Vec<String> {
            others.iter().filter(|role| test(role)).map(|role| role.name.clone()).collect()
        };
        self.roles = select(|role| role.is_created);
        self.non_inheriting_roles = select(|role| role.is_non_inheriting);
        self.bypassing_roles = select(|role| role.bypasses_policies);
        let mut memberships = BTreeSet::<(String, String)>::new();
        for role in others {
            memberships.extend(role.groups.iter().map(|group| (group.clone(), role.name.clone())));
        }
        self.memberships = memberships
            .into_iter()
            .map(|(object, grantee)| SqlRoleGrant { object, grantee })
            .collect();

        let clients = Vec::from(CLIENT_ROLES.map(str::to_owned));
        let authenticator = roles.iter().find(|role| role.name == AUTHENTICATOR);
        let groups = authenticator.map_or(&clients, |role| &role.groups);
        self.assumable_roles = groups.iter().filter(|it| !clients.contains(it)).cloned().collect();
        self.revoked_roles = clients.iter().filter(|it| !groups.contains(it)).cloned().collect();
    }
}
