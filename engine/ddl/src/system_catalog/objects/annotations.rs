//! Reads annotations: clauses such as `UNLOGGED` and `WITH (fillfactor = 70)`, which have no effect
//! in AeroDB, but are recorded so that the catalog reports them as PostgreSQL does.

use aerodb_sql::FullName;

use super::constraints::ConstraintEntry;
use super::relations::RelationEntry;
use crate::model::{AnnotationKind, ObjectName, ObjectPart, PartKind};
use crate::rendering::settings::TEMPORARY_MARK;
use crate::syntax::options::parse_switch;
use crate::system_catalog::snapshot::CatalogSnapshot;

impl CatalogSnapshot {
    /// Returns the values that were recorded for the clause `kind`, or `None` if it was not
    /// written. `part` selects the relation `key` itself, or one of its columns, indexes or other
    /// parts.
    pub(super) fn find_annotation(
        &self,
        key: &FullName,
        part: &ObjectPart,
        kind: AnnotationKind,
    ) -> Option<&[String]> {
        self.identities.find_annotation(&ObjectName::Relation(key.clone()), part, kind)
    }

    pub(crate) fn has_annotation(
        &self,
        key: &FullName,
        part: &ObjectPart,
        kind: AnnotationKind,
    ) -> bool {
        self.find_annotation(key, part, kind).is_some()
    }

    /// Returns the value of a single-valued clause, such as `main` for `SET STORAGE MAIN`.
    pub(crate) fn read_annotation(
        &self,
        key: &FullName,
        part: &ObjectPart,
        kind: AnnotationKind,
    ) -> Option<&str> {
        self.find_annotation(key, part, kind)?.first().map(String::as_str)
    }

    /// Whether `constraint` was declared with a clause such as `NOT VALID`. For a partition, the
    /// clause is also looked up on the partitioned table.
    pub(crate) fn has_clause(&self, constraint: &ConstraintEntry, kind: AnnotationKind) -> bool {
        let part = ObjectPart::new(PartKind::Constraint, &constraint.name);
        self.find_relation(&constraint.parent).is_some_and(|table| {
            [table, self.find_root(table)]
                .iter()
                .any(|it| self.has_annotation(&it.key, &part, kind))
        })
    }

    /// Whether `relation` is `UNLOGGED`. Indexes and owned sequences follow their table.
    pub(crate) fn is_unlogged(&self, relation: &RelationEntry) -> bool {
        let owner = self.model.sequences().get(&relation.key).and_then(|it| it.owner.as_ref());
        let table = if relation.index.is_some() { self.find_root(relation) } else { relation };
        let key = owner.map_or(&table.key, |(table, _)| table);
        self.has_annotation(key, &ObjectPart::WHOLE, AnnotationKind::Unlogged)
    }

    /// Returns `pg_class.reloptions`: the `WITH (...)` options as `name=value` strings.
    pub(crate) fn list_options(&self, relation: &RelationEntry) -> Vec<&str> {
        let (key, part) = match &relation.index {
            Some(index) => {
                (&self.find_root(relation).key, ObjectPart::new(PartKind::Index, &index.name))
            }
            None => (&relation.key, ObjectPart::WHOLE),
        };
        let recorded =
            self.find_annotation(key, &part, AnnotationKind::Options).unwrap_or_default();
        let mut options: Vec<_> = recorded.iter().map(String::as_str).collect();
        options.retain(|option| *option != TEMPORARY_MARK);
        let Some(view) = self.model.views().get(&relation.key) else { return options };

        // For a view, the definition is authoritative, and the annotation only preserves the user's
        // spelling. Drop the options that contradict the definition, then add the missing ones.
        options.retain(|option| match option.split_once('=') {
            Some(("security_invoker", value)) => parse_switch(value) == Some(view.is_invoker),
            Some(("check_option", _)) => view.has_check_option,
            _ => true,
        });
        for (is_set, option) in [
            (view.is_invoker, "security_invoker=true"),
            (view.is_check_local, "check_option=local"),
            (view.has_check_option, "check_option=cascaded"),
        ] {
            let name = option.split('=').next();
            let is_listed = options.iter().any(|listed| listed.split('=').next() == name);
            if is_set && !is_listed {
                options.push(option);
            }
        }
        options
    }
}
