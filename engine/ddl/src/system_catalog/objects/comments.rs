//! Collects the `COMMENT ON` strings for `pg_description`, and maps object names to the
//! [`ObjectAddress`] (system table, OID and column number) by which PostgreSQL identifies them.

use std::collections::BTreeMap;

use super::{ObjectAddress, find_event_trigger_oid, find_extension_oid, find_publication_oid};
use crate::model::{ObjectName, ObjectPart, PartKind};
use crate::syntax::triggers::RULE_PREFIX;
use crate::system_catalog::snapshot::CatalogSnapshot;

impl CatalogSnapshot {
    /// Returns all comments by the address of their object. The map is built on first use.
    pub(crate) fn comments(&self) -> &BTreeMap<ObjectAddress, String> {
        self.comments.get_or_init(|| {
            let public = ObjectAddress::new("pg_namespace", self.find_schema_oid("public"));
            let mut comments = BTreeMap::from([(public, "standard public schema".to_owned())]);
            for (object, identity) in self.identities.iter() {
                for (part, part_identity) in
                    identity.parts.iter().filter(|it| !it.1.comment.is_empty())
                {
                    if let Some(address) = self.find_address(object, part) {
                        comments.insert(address, part_identity.comment.clone());
                    }
                }
            }
            comments
        })
    }

    /// Returns the address of `object`, or of a `part` of it such as a column or an index.
    pub(crate) fn find_address(
        &self,
        object: &ObjectName,
        part: &ObjectPart,
    ) -> Option<ObjectAddress> {
        let address_in =
            |class| Some(ObjectAddress::new(class, self.identities.find_id(object, part)?));
        match (object, part.kind) {
            (ObjectName::Relation(key) | ObjectName::Type(key), PartKind::Column) => {
                let relation = self.find_relation(key)?;
                let column = self.find_column(relation, &part.name)?;
                Some(ObjectAddress::column(relation.oid, column.number))
            }
            (_, PartKind::Index) => address_in("pg_class"),
            (_, PartKind::Constraint) => address_in("pg_constraint"),
            (_, PartKind::Policy) => address_in("pg_policy"),
            (_, PartKind::Trigger) if part.name.starts_with(RULE_PREFIX) => {
                address_in("pg_rewrite")
            }
            (_, PartKind::Trigger) => address_in("pg_trigger"),
            (ObjectName::Collation(_), _) => None,
            (ObjectName::Type(_), _) => address_in("pg_type"),
            (ObjectName::Function { .. }, _) => address_in("pg_proc"),
            (ObjectName::Role(_), _) => address_in("pg_authid"),
            (ObjectName::ForeignServer(_), _) => address_in("pg_foreign_server"),
            (ObjectName::ForeignWrapper(_), _) => address_in("pg_foreign_data_wrapper"),
            (ObjectName::Extension(name), _) => {
                Some(ObjectAddress::new("pg_extension", find_extension_oid(name)))
            }
            (ObjectName::Publication(name), _) => {
                Some(ObjectAddress::new("pg_publication", find_publication_oid(name)))
            }
            (ObjectName::EventTrigger(name), _) => {
                Some(ObjectAddress::new("pg_event_trigger", find_event_trigger_oid(name)))
            }
            (ObjectName::BuiltInFunction(signature), _) => {
                Some(ObjectAddress::new("pg_proc", self.find_built_in(signature)?.oid))
            }
            (ObjectName::Schema(name), _) => {
                Some(ObjectAddress::new("pg_namespace", self.find_schema_oid(name)))
            }
            (ObjectName::Relation(key), _) => {
                Some(ObjectAddress::new("pg_class", self.find_relation(key)?.oid))
            }
        }
    }
}
