//! The addresses of the model's objects, and their comments.

use std::collections::BTreeMap;

use super::{ObjectAddress, find_extension_oid};
use crate::model::{ObjectName, ObjectPart, PartKind};
use crate::syntax::triggers::RULE_PREFIX;
use crate::system_catalog::snapshot::CatalogSnapshot;

impl CatalogSnapshot {
    pub(crate) fn comments(&self) -> &BTreeMap<ObjectAddress, String> {
        self.comments.get_or_init(|| {
            let mut comments = BTreeMap::new();
            for (object, identity) in &self.identities.objects {
                for (part, found) in identity.parts.iter().filter(|it| !it.1.comment.is_empty()) {
                    if let Some(address) = self.find_address(object, part) {
                        comments.insert(address, found.comment.clone());
                    }
                }
            }
            comments
        })
    }

    pub(crate) fn find_address(
        &self,
        object: &ObjectName,
        part: &ObjectPart,
    ) -> Option<ObjectAddress> {
        let stored =
            |class| Some(ObjectAddress::new(class, self.identities.find_id(object, part)?));
        match (object, part.kind) {
            (ObjectName::Relation(key) | ObjectName::Type(key), PartKind::Column) => {
                let relation = self.find_relation(key)?;
                let column = self.find_column(relation, &part.name)?;
                Some(ObjectAddress::column(relation.oid, column.number))
            }
            (_, PartKind::Index) => stored("pg_class"),
            (_, PartKind::Constraint) => stored("pg_constraint"),
            (_, PartKind::Policy) => stored("pg_policy"),
            (_, PartKind::Trigger) if part.name.starts_with(RULE_PREFIX) => stored("pg_rewrite"),
            (_, PartKind::Trigger) => stored("pg_trigger"),
            (ObjectName::Type(_), _) => stored("pg_type"),
            (ObjectName::Function { .. }, _) => stored("pg_proc"),
            (ObjectName::Role(_), _) => stored("pg_authid"),
            (ObjectName::ForeignServer(_), _) => stored("pg_foreign_server"),
            (ObjectName::ForeignWrapper(_), _) => stored("pg_foreign_data_wrapper"),
            (ObjectName::Extension(name), _) => {
                Some(ObjectAddress::new("pg_extension", find_extension_oid(name)))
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
