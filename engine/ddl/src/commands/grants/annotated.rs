//! Privileges on types and on the database. They are enforced only for login roles, and not for
//! temporary objects.

use std::collections::BTreeSet;

use aerodb_sql::base::sqlstate;
use aerodb_sql::{FullName, SqlError, SqlResult};

use super::change::PrivilegeChange;
use crate::commands::reader::DefinitionReader;
use crate::model::names::{EXTENSIONS_SCHEMA, is_app_schema};
use crate::model::{AnnotationKind, ObjectName, ObjectPart};

/// A kind of object whose privileges are recorded as an annotation.
struct AnnotatedPrivileges {
    kind: AnnotationKind,
    /// All privileges, which the owner starts with.
    all: &'static [&'static str],
    /// The privileges that `public` starts with.
    public: &'static [&'static str],
    /// The warning for revoking one of those.
    warning: &'static str,
}

const DATABASE_PRIVILEGES: AnnotatedPrivileges = AnnotatedPrivileges {
    kind: AnnotationKind::DatabasePrivileges,
    all: &["connect", "create", "temporary"],
    public: &["connect", "temporary"],
    warning: "REVOKE on the database is not enforced; keys can still connect, and functions can \
              still create temporary tables",
};
const TYPE_PRIVILEGES: AnnotatedPrivileges = AnnotatedPrivileges {
    kind: AnnotationKind::TypePrivileges,
    all: &["usage"],
    public: &["usage"],
    warning: "REVOKE on types is not enforced for temporary tables",
};

impl AnnotatedPrivileges {
    /// The entries of an object whose privileges no statement has changed.
    fn list_initial(&self) -> BTreeSet<String> {
        let owned = self.all.iter().map(|privilege| format!("{privilege} postgres"));
        owned.chain(self.public.iter().map(|privilege| format!("{privilege} public"))).collect()
    }
}

impl DefinitionReader {
    pub(super) fn change_database_privileges(
        &mut self,
        databases: &[FullName],
        change: &PrivilegeChange,
    ) -> SqlResult<()> {
        if databases.iter().all(|FullName { name, .. }| name != "postgres") {
            if !change.is_granted {
                let alternative = "The only database of a cluster is postgres.";
                self.reject_restriction("REVOKE on another database", alternative)?;
            }
            return Ok(());
        }
        // `REVOKE ALL` takes `TEMPORARY` away only from `PUBLIC`, through which other roles have
        // it.
        let revokes_temporary = change.privileges.contains(&"temporary")
            || (change.includes("temporary") && change.names("public"));
        if !change.is_granted && revokes_temporary {
            let alternative =
                "Revoke only CONNECT and CREATE. Every role can create temporary tables.";
            self.reject_restriction("revoking TEMPORARY on the database", alternative)?;
        }
        self.warn_of_annotated(&DATABASE_PRIVILEGES, change);
        let initial = DATABASE_PRIVILEGES.list_initial();
        self.annotate_privileges(&ObjectName::of_database(), &DATABASE_PRIVILEGES, initial, change)
    }

    /// Removes the privileges of a role that is dropped.
    pub(in crate::commands) fn forget_database_privileges(&mut self, role: &str) {
        let database = ObjectName::of_database();
        let kind = DATABASE_PRIVILEGES.kind;
        let Some(mut entries) = self.find_annotated(&database, kind) else { return };
        entries.retain(|entry| entry.split_once(' ').is_none_or(|(_, holder)| holder != role));
        self.annotate_object(&database, ObjectPart::WHOLE, kind, Some(Vec::from_iter(entries)));
    }

    pub(super) fn change_type_privileges(
        &mut self,
        types: Vec<FullName>,
        change: &PrivilegeChange,
    ) -> SqlResult<()> {
        self.warn_of_annotated(&TYPE_PRIVILEGES, change);
        for key in types {
            if let Some(object) = self.model.find_type_object(&key) {
                self.authorize_type(&key)?;
                let initial = TYPE_PRIVILEGES.list_initial();
                self.annotate_privileges(&object, &TYPE_PRIVILEGES, initial, change)?;
            } else if self.is_array_type(&key) && self.concerns_login(change) {
                let message = format!(
                    "the array type {} has no privileges of its own; name its element type",
                    key.name
                );
                return Err(SqlError::new(sqlstate::INVALID_GRANT_OPERATION, message));
            } else if is_app_schema(&key.schema) || key.schema == EXTENSIONS_SCHEMA {
                if !change.is_granted {
                    let what = format!("REVOKE on the type {}", key.name);
                    self.reject_restriction(&what, "Name a type that a statement has created.")?;
                    continue;
                }
                self.notify(
                    "warning",
                    format!("privileges on the type {} have no effect", key.name),
                );
            }
        }
        Ok(())
    }

    fn is_array_type(&self, key: &FullName) -> bool {
        let element = key.name.strip_prefix('_').map(|name| FullName::new(&key.schema, name));
        element.is_some_and(|element| self.model.find_type_object(&element).is_some())
    }

    /// Whether a login role is the author or a grantee, which it never was in 0.3.0.
    fn concerns_login(&self, change: &PrivilegeChange) -> bool {
        self.author.login().is_some() || change.roles.iter().any(|it| self.model.is_confined(it))
    }

    /// Changes the privileges of future types in `schema`, or in all schemas if it is empty.
    pub(super) fn change_type_defaults(
        &mut self,
        schema: &str,
        change: &PrivilegeChange,
    ) -> SqlResult<()> {
        self.warn_of_annotated(&TYPE_PRIVILEGES, change);
        // The defaults of a schema only add to the global ones.
        let (holder, initial) = if schema.is_empty() {
            (ObjectName::of_global_defaults(), TYPE_PRIVILEGES.list_initial())
        } else {
            (ObjectName::Schema(schema.to_owned()), BTreeSet::new())
        };
        self.annotate_privileges(&holder, &TYPE_PRIVILEGES, initial, change)
    }

    /// Gives the default privileges to a new enum, domain or composite type. As in PostgreSQL, the
    /// row type of a relation gets none.
    pub(in crate::commands) fn apply_type_defaults(&mut self, key: &FullName) {
        let kind = TYPE_PRIVILEGES.kind;
        let initial = TYPE_PRIVILEGES.list_initial();
        let global = self.find_annotated(&ObjectName::of_global_defaults(), kind);
        let local = self.find_annotated(&ObjectName::Schema(key.schema.clone()), kind);
        let mut entries = global.unwrap_or_else(|| initial.clone());
        entries.extend(local.unwrap_or_default());
        if entries != initial {
            let object = ObjectName::Type(key.clone());
            let values = entries.into_iter().collect();
            self.annotate_object(&object, ObjectPart::WHOLE, kind, Some(values));
        }
    }

    fn find_annotated(
        &self,
        object: &ObjectName,
        kind: AnnotationKind,
    ) -> Option<BTreeSet<String>> {
        let entries = self.model.objects.find_annotation(object, &ObjectPart::WHOLE, kind)?;
        Some(entries.iter().cloned().collect())
    }

    /// Records the privileges on `object`, as strings such as `usage anon`. The first change starts
    /// from `initial`.
    fn annotate_privileges(
        &mut self,
        object: &ObjectName,
        class: &AnnotatedPrivileges,
        initial: BTreeSet<String>,
        change: &PrivilegeChange,
    ) -> SqlResult<()> {
        let mut entries = self.find_annotated(object, class.kind).unwrap_or(initial);
        let postgres = change.names_postgres.then_some("postgres");
        for role in change.roles.iter().map(String::as_str).chain(postgres) {
            let privileges = class.all.iter().filter(|privilege| change.includes(privilege));
            change.apply(&mut entries, privileges.map(|privilege| format!("{privilege} {role}")));
        }
        self.spend(entries.len())?;
        let values = entries.into_iter().collect();
        self.annotate_object(object, ObjectPart::WHOLE, class.kind, Some(values));
        Ok(())
    }

    fn warn_of_annotated(&mut self, class: &AnnotatedPrivileges, change: &PrivilegeChange) {
        if !change.is_granted && class.public.iter().any(|privilege| change.includes(privilege)) {
            self.notify("warning", class.warning.to_owned());
        }
    }
}
