//! The privileges that AeroDB records, as lists of grants.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_sql::FullName;
use aerodb_sql::catalog::system::LISTED_TEMPORARY_SCHEMA;

use super::namespaces::{CLOSED_SCHEMAS, OPEN_SCHEMAS, OWNER};
use super::relations::{RelationEntry, RelationKind};
use super::routines::RoutineEntry;
use crate::model::grants::{
    FutureKind, GrantObject, GrantSet, INERT_PRIVILEGES, SEQUENCE_PRIVILEGES, TABLE_PRIVILEGES,
    is_inert,
};
use crate::model::names::is_app_schema;
use crate::model::roles::{AUTHENTICATOR, CLIENT_ROLES, SERVICE_ROLE};
use crate::model::table_parts::ROW_OPERATIONS;
use crate::model::{AnnotationKind, ObjectName, ObjectPart, is_key};
use crate::system_catalog::declarations::Oid;
use crate::system_catalog::quoting::quote_name;
use crate::system_catalog::row_set::RowSubject;
use crate::system_catalog::snapshot::CatalogSnapshot;

/// A role and a privilege, in lowercase.
pub(crate) type Grant = (String, &'static str);

/// The privileges with their letters, in the order of an `aclitem`.
pub(crate) const PRIVILEGE_LETTERS: [(&str, char); 13] = [
    ("insert", 'a'),
    ("select", 'r'),
    ("update", 'w'),
    ("delete", 'd'),
    ("truncate", 'D'),
    ("references", 'x'),
    ("trigger", 't'),
    ("execute", 'X'),
    ("usage", 'U'),
    ("create", 'C'),
    ("temporary", 'T'),
    ("connect", 'c'),
    // From version 17, `pg_dump` writes `ALL` only with this letter. Earlier versions ignore it.
    ("maintain", 'm'),
];

pub(crate) fn is_superuser(role: &str) -> bool {
    role == OWNER || role == "supabase_admin"
}

fn grant_all(roles: &[&str], privileges: &[&'static str]) -> BTreeSet<Grant> {
    let grants = roles
        .iter()
        .flat_map(|role| privileges.iter().map(move |privilege| ((*role).to_owned(), *privilege)));
    grants.collect()
}

/// An access control list, with items such as `anon=r/postgres`.
pub(crate) fn print_acl(grants: &BTreeSet<Grant>) -> Vec<String> {
    print_owned_acl(OWNER, grants)
}

/// Like [`print_acl`], for an object of `owner`, who is the grantor of all its privileges.
pub(crate) fn print_owned_acl(owner: &str, grants: &BTreeSet<Grant>) -> Vec<String> {
    let mut letters: BTreeMap<&str, String> = BTreeMap::new();
    for (privilege, letter) in PRIVILEGE_LETTERS {
        let holders = grants.iter().filter(|(_, granted)| *granted == privilege);
        for (role, _) in holders {
            letters.entry(role).or_default().push(letter);
        }
    }
    let mut items: Vec<_> = letters.into_iter().collect();
    // `PUBLIC` comes first, then the owner, then the other roles by name.
    items.sort_by_key(|(role, _)| (*role != "public", *role != owner));
    let print = |(role, letters): (&str, String)| {
        let grantee = if role == "public" { String::new() } else { quote_name(role) };
        format!("{grantee}={letters}/{}", quote_name(owner))
    };
    items.into_iter().map(print).collect()
}

/// Applies the grants and revocations on `object` to the implied privileges in `grants`.
fn apply_recorded(grants: &mut BTreeSet<Grant>, recorded: &GrantSet, object: GrantObject) {
    for (role, privilege) in recorded.list_revoked(object.clone()) {
        // Inert privileges are implied only together with all others.
        grants.retain(|(holder, held)| holder != role || (*held != privilege && !is_inert(held)));
    }
    grants.extend(
        recorded.list_recorded(object).map(|(role, privilege)| (role.to_owned(), privilege)),
    );
}

impl CatalogSnapshot {
    /// Adds the privileges of `PUBLIC` to each client role by name, for the ACL of an app's object.
    /// Otherwise clients would lose them in a restore: `pg_dump` omits `EXECUTE` for `PUBLIC`, and
    /// a connection's grant to `PUBLIC` does not reach them.
    pub(crate) fn name_clients(&self, mut grants: BTreeSet<Grant>) -> BTreeSet<Grant> {
        let public = grants.iter().filter(|(role, _)| role == "public");
        let privileges: Vec<_> = public.map(|(_, privilege)| *privilege).collect();
        let clients: Vec<_> =
            CLIENT_ROLES.into_iter().chain(self.model.roles.list_assumable()).collect();
        grants.extend(grant_all(&clients, &privileges));
        grants
    }

    pub(crate) fn find_schema_owner(&self, schema: &str) -> &str {
        self.model.find_owner(&ObjectName::Schema(schema.to_owned())).unwrap_or(OWNER)
    }

    /// The owner of the relation or type `key`.
    pub(crate) fn find_named_owner(&self, key: &FullName) -> &str {
        let is_type = self.model.has_type(key) && !self.model.has_relation(key);
        let object =
            if is_type { ObjectName::Type(key.clone()) } else { ObjectName::Relation(key.clone()) };
        self.model.find_owner(&object).unwrap_or(OWNER)
    }

    /// Whether `role` owns the object with this OID. If several objects share it, it must own all.
    pub(crate) fn is_owned_by(&self, role: &str, oid: Oid) -> bool {
        let owners = [
            self.relations().get(oid).map(|it| self.find_relation_owner(it)),
            self.routines().get(oid).map(|it| it.owner()),
            self.types().get(oid).map(|it| self.find_named_owner(&it.key)),
            self.constraints().get(&oid).map(|it| self.find_named_owner(&it.parent)),
            self.triggers().get(&oid).map(|it| self.find_named_owner(&it.table)),
            self.find_schema_name(oid).map(|it| self.find_schema_owner(it)),
        ];
        let owners: BTreeSet<&str> = owners.into_iter().flatten().collect();
        !owners.is_empty() && owners.is_subset(&self.model.list_grantees(role))
    }

    /// Returns the grants on a whole relation, including implicit ones such as those of the owner.
    pub(crate) fn list_relation_grants(&self, relation: &RelationEntry) -> BTreeSet<Grant> {
        let key = &relation.key;
        if matches!(relation.kind, RelationKind::Index | RelationKind::CompositeType) {
            return BTreeSet::new();
        }
        if relation.is_system {
            return grant_all(&["public"], &["select"]);
        }
        if let Some(owner) = self.temporary_owners.get(key) {
            let privileges: &[&str] = if relation.kind.is_table_or_view() {
                &TABLE_PRIVILEGES
            } else {
                &SEQUENCE_PRIVILEGES
            };
            return grant_all(&[owner.as_str()], privileges);
        }
        // The model records those privileges of a custom owner that can be revoked.
        let owner = self.find_relation_owner(relation);
        let implied: &[&str] =
            if owner == OWNER { &[OWNER, SERVICE_ROLE] } else { &[SERVICE_ROLE] };
        if let Some(sequence) = self.model.sequences().get(key) {
            let mut grants = grant_all(implied, &SEQUENCE_PRIVILEGES);
            apply_recorded(
                &mut grants,
                &sequence.grants.without_closure_mark(),
                GrantObject::Itself,
            );
            return grants;
        }
        let mut grants = grant_all(implied, &TABLE_PRIVILEGES);
        grants.extend(grant_all(&[owner], &INERT_PRIVILEGES));
        if let Some(table) = self.find_table(relation) {
            // Outside `public`, the service key needs a grant.
            if relation.schema() != "public" {
                grants.retain(|(role, _)| role != SERVICE_ROLE);
            }
            apply_recorded(&mut grants, &table.grants, GrantObject::Itself);
        } else if let Some(view) = self.find_view(relation) {
            apply_recorded(&mut grants, &view.grants, GrantObject::Itself);
        } else if is_key(key, "realtime", "messages") {
            apply_recorded(&mut grants, &self.model.grants, GrantObject::Channels);
        } else if is_key(key, "storage", "objects") {
            grants.extend(grant_all(&CLIENT_ROLES, &ROW_OPERATIONS));
            apply_recorded(&mut grants, &self.model.grants, GrantObject::Files);
        } else if is_key(key, "storage", "buckets") || self.model.is_native(key) {
            // Only policies restrict these.
            grants.extend(grant_all(&CLIENT_ROLES, &ROW_OPERATIONS));
        } else {
            // A partition has no recorded grants, but has the owner of its table.
            grants.extend(grant_all(&[owner], &ROW_OPERATIONS));
        }
        grants
    }

    /// The grants on one column, or on any, without those on the whole table.
    pub(crate) fn list_column_grants(
        &self,
        relation: &RelationEntry,
        column: Option<&str>,
    ) -> BTreeSet<Grant> {
        let all = self
            .find_table(relation)
            .into_iter()
            .flat_map(|table| table.grants.list_recorded_columns());
        let wanted = all.filter(|(_, _, name)| column.is_none_or(|column| column == *name));
        wanted.map(|(role, privilege, _)| (role.to_owned(), privilege)).collect()
    }

    /// The grants on the whole table, and those on one column or on any.
    pub(crate) fn list_covering_grants(
        &self,
        relation: &RelationEntry,
        column: Option<&str>,
    ) -> BTreeSet<Grant> {
        let mut grants = self.list_relation_grants(relation);
        grants.extend(self.list_column_grants(relation, column));
        grants
    }

    pub(crate) fn list_routine_grants(&self, routine: &RoutineEntry) -> BTreeSet<Grant> {
        let mut roles = vec![routine.owner()];
        match routine.function() {
            Some(function) => roles.extend(function.grantees().iter().map(String::as_str)),
            // A built-in function has no recorded grants, so its schema decides who can call it.
            None if CLOSED_SCHEMAS.contains(&routine.key.schema.as_str()) => {
                roles.push(SERVICE_ROLE)
            }
            None => roles.push("public"),
        }
        grant_all(&roles, &["execute"])
    }

    pub(crate) fn list_schema_grants(&self, schema: &str) -> BTreeSet<Grant> {
        let mut roles = Vec::new();
        if OPEN_SCHEMAS.contains(&schema) || schema == LISTED_TEMPORARY_SCHEMA {
            roles.extend(CLIENT_ROLES);
        }
        if !self.model.schemas.contains(schema) || self.model.can_service_use(schema) {
            roles.push(SERVICE_ROLE);
        }
        let mut grants = grant_all(&roles, &["usage"]);
        apply_recorded(&mut grants, &self.model.grants, GrantObject::schema(schema));
        if self.find_schema_owner(schema) == OWNER {
            grants.extend(grant_all(&[OWNER], &["usage", "create"]));
        }
        grants
    }

    /// The recorded grants on a type or on the database. Empty if no statement has changed them.
    pub(crate) fn list_annotated_grants(
        &self,
        object: &ObjectName,
        kind: AnnotationKind,
    ) -> BTreeSet<Grant> {
        let entries = self.identities.find_annotation(object, &ObjectPart::WHOLE, kind);
        let mut grants = BTreeSet::new();
        for (name, role) in entries.unwrap_or_default().iter().filter_map(|it| it.split_once(' ')) {
            let known = PRIVILEGE_LETTERS.into_iter().find(|(privilege, _)| *privilege == name);
            grants.extend(known.map(|(privilege, _)| (role.to_owned(), privilege)));
        }
        grants
    }

    /// The default privileges of `creator` in `schema`, or the global ones if that is empty.
    /// Supabase's initial grants to clients are omitted: a restored dump would declare them.
    pub(crate) fn list_future_grants(
        &self,
        creator: &str,
        kind: FutureKind,
        schema: &str,
    ) -> BTreeSet<Grant> {
        let privileges: &[&str] = match kind {
            FutureKind::Tables => &TABLE_PRIVILEGES,
            FutureKind::Functions => &["execute"],
            FutureKind::Sequences => &SEQUENCE_PRIVILEGES,
            FutureKind::Types if creator != OWNER => return BTreeSet::new(),
            FutureKind::Types => {
                let holder = match schema {
                    "" => ObjectName::of_global_defaults(),
                    name => ObjectName::Schema(name.to_owned()),
                };
                return self.list_annotated_grants(&holder, AnnotationKind::TypePrivileges);
            }
        };
        let mut grants = BTreeSet::new();
        let is_custom = creator != OWNER;
        let recorded =
            if is_custom { &self.model.roles.get(creator).grants } else { &self.model.grants };
        for default in recorded.list_recorded_defaults() {
            let is_listed = is_custom || schema.is_empty() || !default.is_built_in();
            if default.kind == kind && default.schema == schema && is_listed {
                grants.insert((default.role.to_owned(), default.privilege));
            }
        }
        if schema.is_empty() {
            // A global list replaces PostgreSQL's initial one, and exists only if it differs.
            let initial: &[&str] = if kind == FutureKind::Functions { &["public"] } else { &[] };
            if is_custom && !recorded.has_private_functions() {
                grants.extend(grant_all(initial, privileges));
            }
            if grants == grant_all(initial, privileges) {
                return BTreeSet::new();
            }
            grants.extend(grant_all(&[creator], privileges));
        }
        grants
    }

    /// Pairs of a role and one of its members.
    pub(crate) fn list_memberships(&self) -> BTreeSet<(&str, &str)> {
        let roles = &self.model.roles;
        let mut memberships = roles.list_memberships();
        // As in Supabase, `authenticator` is a member of each role that an API request can assume.
        let assumable = roles.get(AUTHENTICATOR).groups.iter().map(String::as_str);
        memberships.extend(assumable.chain([SERVICE_ROLE]).map(|role| (role, AUTHENTICATOR)));
        let backend = self.model.list_backend_roles().into_iter();
        memberships.extend(backend.map(|member| (aerodb_sql::BACKEND_ROLE, member)));
        memberships
    }

    /// The privileges among `grants` that `role` has or inherits.
    pub(crate) fn list_held(&self, role: &str, grants: &BTreeSet<Grant>) -> Vec<&'static str> {
        let mut grantees = self.model.list_grantees(role);
        if role != "public" && !self.model.list_client_roles().contains(role) {
            grantees.insert(aerodb_sql::BACKEND_ROLE);
        }
        let held = grants.iter().filter(|(grantee, _)| grantees.contains(grantee.as_str()));
        held.map(|(_, privilege)| *privilege).collect()
    }

    /// Whether `information_schema` shows a row to a role, which needs a privilege in force.
    pub(crate) fn can_see(&self, role: &str, subject: RowSubject) -> bool {
        if self.model.reads_all_data(role) {
            let schema = match &subject {
                RowSubject::Relation(oid) | RowSubject::Column { relation: oid, .. } => {
                    self.relations().get(*oid).map(|it| it.schema())
                }
                RowSubject::Schema(oid) => self.find_schema_name(*oid),
                _ => None,
            };
            if schema.is_some_and(is_app_schema) {
                return true;
            }
        }
        let grants = match subject {
            RowSubject::Unrestricted => return true,
            RowSubject::Grantee(oid) => {
                return self
                    .model
                    .list_grantees(role)
                    .iter()
                    .any(|it| self.find_role_oid(it) == oid);
            }
            RowSubject::OwnerOnly => None,
            RowSubject::Owned(oid) => return self.is_owned_by(role, oid),
            RowSubject::Relation(oid) => {
                self.relations().get(oid).map(|it| self.list_covering_grants(it, None))
            }
            RowSubject::Column { relation, number } => {
                self.relations().get(relation).map(|relation| {
                    let column = self.list_columns(relation).iter().find(|it| it.number == number);
                    self.list_covering_grants(relation, column.map(|it| it.name.as_str()))
                })
            }
            RowSubject::Routine(oid) => {
                self.routines().get(oid).map(|it| self.list_routine_grants(it))
            }
            RowSubject::Schema(oid) => {
                self.find_schema_name(oid).map(|it| self.list_schema_grants(it))
            }
        };
        grants.is_some_and(|grants| !self.list_held(role, &grants).into_iter().all(is_inert))
    }
}
