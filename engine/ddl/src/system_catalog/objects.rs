//! The objects of a snapshot as PostgreSQL sees them, with their OIDs.
//!
//! An app's objects have their stored IDs, and PostgreSQL's types and system tables have their
//! usual OIDs. Anything else gets a hash of its name.

mod annotations;
mod columns;
mod comments;
mod constraints;
mod extensions;
mod indexes;
mod namespaces;
mod privileges;
mod relations;
mod routine_headers;
mod routines;
mod statistics;
mod temporary_tables;
mod triggers;
mod type_names;
mod types;

use std::collections::BTreeMap;

use aerodb_sql::{FullName, QualifiedName};
use sha2::{Digest, Sha256};

pub(super) use columns::ColumnEntry;
pub(super) use constraints::{ConstraintEntry, ConstraintKind};
pub(super) use extensions::{CORE_EXTENSION, find_extension_oid, find_provider};
pub(super) use indexes::{KeyOptions, OperatorClass};
pub(super) use namespaces::{
    OWNER, SearchPath, derive_collation_oid, find_bundled_version, find_event_trigger_oid,
    find_extension_version, find_publication_oid, list_search_schemas, print_name,
};
pub(super) use privileges::{Grant, PRIVILEGE_LETTERS, is_superuser, print_acl, print_owned_acl};
pub(super) use relations::{RelationEntry, RelationKind};
pub(super) use routine_headers::{ParameterMode, RoutineHeader};
pub(super) use routines::{RoutineEntry, name_internal_function};
pub(super) use statistics::StatisticsEntry;
pub(super) use triggers::TriggerEntry;
pub(super) use types::{TypeEntry, TypeUse};

use super::declarations::{Oid, find_class_oid};
use super::snapshot::CatalogSnapshot;
use crate::model::{ObjectName, ObjectPart, PartKind};

/// The first OID that comes from a hash. All stored IDs are lower.
const FIRST_DERIVED_OID: Oid = 1 << 30;

/// Hashes `names` into the OID of an object without a stored ID. Like a stored ID, it is a multiple
/// of 4, which reserves three OIDs for related objects such as its row type and array type.
pub(super) fn derive_oid(names: &[&str]) -> Oid {
    let digest = Sha256::digest(names.join("\0").as_bytes());
    let hash = u32::from_le_bytes([digest[0], digest[1], digest[2], digest[3]]);
    FIRST_DERIVED_OID + hash % (FIRST_DERIVED_OID / 4) * 4
}

/// An object or a column, as `pg_depend` and `pg_description` identify it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ObjectAddress {
    pub(super) oid: Oid,
    /// 0 for the whole object.
    pub(super) column: i32,
    /// The system table that lists the object.
    pub(super) class: Oid,
}

impl ObjectAddress {
    pub(super) fn new(class: &str, oid: Oid) -> Self {
        Self { oid, column: 0, class: find_class_oid(class) }
    }

    pub(super) fn column(relation: Oid, column: i32) -> Self {
        Self { column, ..Self::new("pg_class", relation) }
    }
}

/// The objects of one class, by OID and by name.
pub(crate) struct ObjectDirectory<T> {
    entries: Vec<T>,
    by_oid: BTreeMap<Oid, usize>,
    /// The schema and the position of each object with a name.
    by_name: BTreeMap<String, Vec<(String, usize)>>,
}

impl<T> ObjectDirectory<T> {
    fn new(entries: Vec<T>, identify: fn(&T) -> (Oid, &FullName)) -> Self {
        let mut by_oid = BTreeMap::new();
        let mut by_name: BTreeMap<String, Vec<_>> = BTreeMap::new();
        for (position, entry) in entries.iter().enumerate() {
            let (oid, FullName { schema, name }) = identify(entry);
            by_oid.insert(oid, position);
            by_name.entry(name.clone()).or_default().push((schema.clone(), position));
        }
        Self { entries, by_oid, by_name }
    }

    pub(crate) fn iter(&self) -> std::slice::Iter<'_, T> {
        self.entries.iter()
    }

    pub(crate) fn get(&self, oid: Oid) -> Option<&T> {
        self.by_oid.get(&oid).map(|position| &self.entries[*position])
    }

    pub(super) fn find(&self, schema: &str, name: &str) -> Option<&T> {
        let (_, position) = self.by_name.get(name)?.iter().find(|(own, _)| own == schema)?;
        Some(&self.entries[*position])
    }

    /// The first object with this name on the search path.
    pub(super) fn search(&self, name: &str, path: SearchPath<'_>) -> Option<&T> {
        list_search_schemas(path).into_iter().find_map(|schema| self.find(schema, name))
    }

    /// The object that a name in a definition refers to.
    pub(super) fn resolve(&self, name: &QualifiedName) -> Option<&T> {
        match &name.schema {
            Some(schema) => self.find(schema, &name.name),
            None => {
                let default_path = None;
                self.search(&name.name, default_path)
            }
        }
    }

    /// The objects with this name in all schemas.
    pub(super) fn list_named(&self, name: &str) -> Vec<&T> {
        let named = self.by_name.get(name).into_iter().flatten();
        named.map(|(_, position)| &self.entries[*position]).collect()
    }
}

impl CatalogSnapshot {
    /// The OID of an index, constraint, policy or trigger of the relation `key`.
    pub(super) fn find_part_oid(&self, key: &FullName, kind: PartKind, name: &str) -> Oid {
        let relation = ObjectName::Relation(key.clone());
        let stored = self.identities.find_id(&relation, &ObjectPart::new(kind, name));
        stored.unwrap_or_else(|| derive_oid(&[kind.as_str_name(), &key.schema, &key.name, name]))
    }

    fn find_stored_oid(&self, object: &ObjectName) -> Oid {
        self.identities.find_id(object, &ObjectPart::WHOLE).expect("an ID for each object")
    }
}
