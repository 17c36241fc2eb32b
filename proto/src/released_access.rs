//! Reads the two stored forms of roles and grants. The *current form* is one
//! [`SqlAccess`] field. The *released form* is the older one of feature level 10, which spreads
//! them over many fields of the declarations. No other code reads those fields.
//!
//! A declaration and its sequences always use the same form. Readers accept both forms, so
//! permissions never depend on how far the conversion of a catalog has progressed.

use std::borrow::Cow;
use std::collections::BTreeMap;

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
    /// In the field `access`.
    Current,
}

impl AccessForm {
    fn of(access: Option<&SqlAccess>) -> Self {
        if access.is_some() { Self::Current } else { Self::Released }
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

    fn convert_access(&mut self) {
        self.access = Some(self.read_access().into_owned());
        self.has_own_grants = false;
        self.grants.clear();
        self.service_revocations.clear();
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

    /// Stores its grants and those of its sequences in the current form.
    pub fn convert_access(&mut self) {
        self.sequences.iter_mut().for_each(SqlSequenceDeclaration::convert_access);
        self.access = Some(self.read_access().into_owned());
        self.grants.clear();
        self.service_revocations.clear();
        self.column_grants.clear();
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

    /// Stores its roles, its grants and those of its sequences in the current form.
    pub fn convert_access(&mut self) {
        self.sequences.iter_mut().for_each(SqlSequenceDeclaration::convert_access);
        self.access = Some(self.read_access().into_owned());
        self.is_public_revoked_from_service = false;
        self.schema_usage.clear();
        self.channel_grants.clear();
        self.file_grants.clear();
        self.file_revocations.clear();
        self.default_service_revocations.clear();
        self.default_privileges.clear();
        self.revoked_sequence_defaults.clear();
        self.sequence_defaults.clear();
        self.roles.clear();
        self.non_inheriting_roles.clear();
        self.bypassing_roles.clear();
        self.memberships.clear();
        self.assumable_roles.clear();
        self.revoked_roles.clear();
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
}
