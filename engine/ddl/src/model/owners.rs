//! The custom roles that own schemas, relations and types. Everything else belongs to `postgres`,
//! except functions, whose records name their owner.

use std::collections::BTreeMap;

use aerodb_sql::FullName;

use super::roles::RoleSet;
use super::{AnnotationKind, DefinitionModel, ObjectName, ObjectPart};

impl DefinitionModel {
    /// The custom role that owns `object`. The sequence of a column has the owner of its table.
    pub(crate) fn find_owner(&self, object: &ObjectName) -> Option<&str> {
        if let ObjectName::Relation(key) = object
            && let Some((table, _)) = self.sequences().get(key).and_then(|it| it.owner.as_ref())
        {
            return self.find_relation_owner(table);
        }
        self.objects.list_values(object, AnnotationKind::Owner).first().map(String::as_str)
    }

    pub(crate) fn find_relation_owner(&self, key: &FullName) -> Option<&str> {
        self.find_owner(&ObjectName::Relation(key.clone()))
    }

    /// Each schema, relation and type that a custom role owns, with that role.
    pub(crate) fn list_owners(&self) -> Vec<(&ObjectName, &str)> {
        if self.roles.names().next().is_none() {
            return Vec::new();
        }
        let described = self.objects.list_annotated(AnnotationKind::Owner).into_iter();
        let existing = described.filter(|object| self.has_object(object, None));
        existing.filter_map(|object| Some((object, self.find_owner(object)?))).collect()
    }

    /// Like [`Self::list_owners`], without the tables and the sequences that they own.
    pub(crate) fn list_shared_owners(&self) -> BTreeMap<ObjectName, &str> {
        if self.roles.names().next().is_none() {
            return BTreeMap::new();
        }
        let sequences = self.list_owned_sequences(None).into_iter().map(|(key, _)| key);
        let relations = sequences.chain(self.views().keys()).cloned();
        let mut objects: Vec<_> = self.objects.list_global().into_iter().cloned().collect();
        objects.retain(
            |it| !matches!(it, ObjectName::Relation(key) if self.tables().contains_key(key)),
        );
        objects.extend(relations.map(ObjectName::Relation).chain(self.list_native_objects()));
        let owned = objects.into_iter().filter_map(|object| {
            let owner = self.objects.list_values(&object, AnnotationKind::Owner).first()?;
            self.has_object(&object, None).then_some((object, owner.as_str()))
        });
        owned.collect()
    }

    /// Whether the role `name` is *confined*: its code must never run with more rights than the
    /// role has. That is so if a login has run DDL with its privileges, or if it has `LOGIN` and
    /// either a password or a schema, relation or type of its own.
    ///
    /// `LOGIN` alone is not enough, because migrations written for 0.3.0 can give functions to such
    /// a role, though no other objects. An owner of other objects is confined even without a
    /// password, because dumps omit passwords.
    pub(crate) fn is_confined(&self, name: &str) -> bool {
        let role = self.roles.get(name);
        let is_owner = || {
            self.list_shared_owners().values().any(|owner| *owner == name)
                || self.tables().keys().any(|key| self.find_relation_owner(key) == Some(name))
        };
        role.has_login_code || (role.can_log_in && (role.password.is_some() || is_owner()))
    }

    /// Whether the table has `FORCE ROW LEVEL SECURITY`.
    pub(crate) fn is_row_security_forced(&self, key: &FullName) -> bool {
        let table = ObjectName::Relation(key.clone());
        self.objects
            .find_annotation(&table, &ObjectPart::WHOLE, AnnotationKind::ForcedRowSecurity)
            .is_some()
    }

    /// Whether `grantee` itself has `privilege` on the database.
    pub(crate) fn has_database_privilege(&self, grantee: &str, privilege: &str) -> bool {
        let kind = AnnotationKind::DatabasePrivileges;
        match self.objects.find_annotation(&ObjectName::of_database(), &ObjectPart::WHOLE, kind) {
            Some(entries) => entries.contains(&format!("{privilege} {grantee}")),
            // The privileges were never changed, so PostgreSQL's defaults apply.
            None => grantee == "public" && privilege != "create",
        }
    }

    /// Whether `grantee` itself has `USAGE` on the type `object`.
    pub(crate) fn has_type_usage(&self, grantee: &str, object: &ObjectName) -> bool {
        let kind = AnnotationKind::TypePrivileges;
        match self.objects.find_annotation(object, &ObjectPart::WHOLE, kind) {
            Some(entries) => entries.contains(&format!("usage {grantee}")),
            None => grantee == "public",
        }
    }

    /// Recreates each role that still owns an object, even if the project files omit that role. It
    /// gets no login. Without the role, its code would belong to `postgres`.
    pub(crate) fn inherit_owners(&mut self, stored: &Self) {
        for (object, owner) in stored.list_owners() {
            if self.has_object(object, None) && self.find_owner(object) == Some(owner) {
                self.roles.edit(owner, |role| role.is_created = true);
            }
        }
    }

    /// Copies from `stored` the attributes of roles that project files omit: the password, its
    /// expiry, and `has_login_code`.
    pub(crate) fn inherit_logins(&mut self, stored: &RoleSet) {
        for name in stored.names() {
            let known = stored.get(name);
            if self.roles.contains(name) {
                self.roles.edit(name, |role| {
                    role.password.clone_from(&known.password);
                    role.valid_until_micros = role.valid_until_micros.or(known.valid_until_micros);
                    role.has_login_code = known.has_login_code;
                });
            }
        }
    }
}
