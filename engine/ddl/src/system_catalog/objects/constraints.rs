//! The constraints of tables and domains.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_sql::FullName;
use aerodb_sql::catalog::names::list_row_references;

use super::relations::RelationEntry;
use crate::model::partitions::BOUNDS_CHECK;
use crate::model::table_parts::{ConstraintTiming, ForeignKey};
use crate::model::{AnnotationKind, ModelCheck, ModelIndex, ObjectName, ObjectPart, PartKind};
use crate::system_catalog::declarations::Oid;
use crate::system_catalog::snapshot::CatalogSnapshot;

pub(crate) enum ConstraintKind {
    /// A primary key, a unique constraint or an exclusion constraint.
    Key {
        index_oid: Oid,
        index: ModelIndex,
    },
    /// A foreign key. `referred` lists the referenced columns, even if the SQL omitted them.
    Foreign(ForeignKey),
    Check(ModelCheck),
}

pub(crate) struct ConstraintEntry {
    pub(crate) oid: Oid,
    pub(crate) name: String,
    /// Its table or domain.
    pub(crate) parent: FullName,
    pub(crate) kind: ConstraintKind,
}

impl ConstraintEntry {
    /// The value of `contype`, and the keywords that define such a constraint.
    pub(crate) fn name_kind(&self) -> (&'static str, &'static str) {
        match &self.kind {
            ConstraintKind::Key { index, .. } if index.is_primary => ("p", "PRIMARY KEY"),
            ConstraintKind::Key { .. } if self.is_exclusion() => ("x", "EXCLUDE"),
            ConstraintKind::Key { .. } => ("u", "UNIQUE"),
            ConstraintKind::Foreign(_) => ("f", "FOREIGN KEY"),
            ConstraintKind::Check(_) => ("c", "CHECK"),
        }
    }

    pub(crate) fn is_exclusion(&self) -> bool {
        matches!(&self.kind, ConstraintKind::Key { index, .. } if !index.operators.is_empty())
    }

    pub(crate) fn timing(&self) -> ConstraintTiming {
        match &self.kind {
            ConstraintKind::Key { index, .. } => index.timing,
            ConstraintKind::Foreign(key) => key.timing,
            ConstraintKind::Check(_) => ConstraintTiming::Immediate,
        }
    }
}

impl CatalogSnapshot {
    pub(crate) fn constraints(&self) -> &BTreeMap<Oid, ConstraintEntry> {
        self.constraints.get_or_init(|| {
            let mut entries: Vec<_> =
                self.relations().iter().flat_map(|it| self.list_constraints(it)).collect();
            entries.extend(self.list_domain_constraints());
            entries.into_iter().map(|entry| (entry.oid, entry)).collect()
        })
    }

    pub(crate) fn list_domain_constraints(&self) -> Vec<ConstraintEntry> {
        let mut entries = Vec::new();
        for (key, domain) in self.model.domains() {
            for check in &domain.checks {
                let part = ObjectPart::new(PartKind::Constraint, &check.name);
                let object = ObjectName::Type(key.clone());
                let oid = self.identities.find_id(&object, &part);
                let is_unvalidated = self
                    .identities
                    .find_annotation(&object, &part, AnnotationKind::NotValid)
                    .is_some();
                entries.extend(oid.map(|oid| ConstraintEntry {
                    oid,
                    name: check.name.clone(),
                    parent: key.clone(),
                    kind: ConstraintKind::Check(ModelCheck { is_unvalidated, ..check.clone() }),
                }));
            }
        }
        entries
    }

    /// The tables on either side of a foreign key.
    pub(crate) fn list_linked_tables(&self) -> &BTreeSet<FullName> {
        self.linked_tables.get_or_init(|| {
            let mut linked = BTreeSet::new();
            for (key, table) in self.model.tables() {
                linked
                    .extend(table.list_whole_keys().flat_map(|it| [key.clone(), it.table.clone()]));
            }
            linked
        })
    }

    pub(crate) fn list_constraints(&self, relation: &RelationEntry) -> Vec<ConstraintEntry> {
        let mut entries = Vec::new();
        let mut add = |name: &str, kind| {
            let oid = self.find_part_oid(&relation.key, PartKind::Constraint, name);
            entries.push(ConstraintEntry {
                oid,
                name: name.to_owned(),
                parent: relation.key.clone(),
                kind,
            });
        };
        for (index_oid, index) in self.list_indexes(relation) {
            if index.is_constraint {
                add(&index.name, ConstraintKind::Key { index_oid, index: index.clone() });
            }
        }
        if let Some(table) = self.find_table(relation) {
            let describe = |declared: &ForeignKey| {
                let mut key = declared.clone();
                if key.referred.is_empty()
                    && let Some((_, primary)) = self.find_referred_index(declared)
                {
                    key.referred = primary.list_columns().map(str::to_owned).collect();
                }
                ConstraintKind::Foreign(key)
            };
            for key in table.list_whole_keys() {
                add(&key.name, describe(key));
            }
            // The check of a shared table has no counterpart in PostgreSQL.
            for check in table.checks.iter().filter(|check| check.name != BOUNDS_CHECK) {
                add(&check.name, ConstraintKind::Check(check.clone()));
            }
        }
        entries
    }

    /// The unique index to which a foreign key refers.
    pub(crate) fn find_referred_index(&self, key: &ForeignKey) -> Option<(Oid, &ModelIndex)> {
        self.list_indexes(self.find_relation(&key.table)?).into_iter().find(|(_, index)| {
            // `REFERENCES t` without a column list means the primary key.
            if key.referred.is_empty() {
                return index.is_primary;
            }
            index.is_unique
                && index.condition.is_none()
                && index.keys.len() == key.referred.len()
                && index.keys.iter().all(|part| key.referred.contains(&part.source))
        })
    }

    /// The constrained columns. Those of a check are in the order of their first use.
    pub(crate) fn list_constrained(&self, constraint: &ConstraintEntry) -> Vec<String> {
        match &constraint.kind {
            ConstraintKind::Key { index, .. } => {
                index.keys.iter().map(|key| key.source.clone()).collect()
            }
            ConstraintKind::Foreign(key) => key.columns.clone(),
            ConstraintKind::Check(check) => {
                let mut names = Vec::new();
                let relation = self.find_relation(&constraint.parent);
                let Some(table) = relation.and_then(|it| self.find_table(it)) else { return names };
                let mut references = list_row_references(&check.expression).unwrap_or_default();
                references.sort_by_key(|used| used.bytes.start);
                for used in references {
                    if table.find_column(&used.name).is_some() && !names.contains(&used.name) {
                        names.push(used.name);
                    }
                }
                names
            }
        }
    }
}
