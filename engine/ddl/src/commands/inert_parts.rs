//! DDL for extended statistics, and for the indexes and policies of single partitions. Only the
//! system catalog reports them.
//!
//! A duplicate replaces the known object, and a missing policy or statistics object is not an
//! error: earlier releases did not store them, and reverting a migration does not remove them.

use aerodb_sql::catalog::names::quote_key;
use aerodb_sql::{FullName, SqlResult};

use super::index_clauses::IndexClauses;
use super::policies::{read_new_policy, read_policy_clauses, read_policy_name};
use super::reader::DefinitionReader;
use crate::model::inert_parts::{ExtendedStatistics, InertPart, decode_key, identify_statistics};
use crate::model::{
    AnnotationKind, ModelIndex, ModelTable, ObjectName, ObjectPart, PartKind, choose_name,
    report_duplicate_relation, report_missing_relation,
};
use crate::syntax::cursor::StatementCursor;

/// The kinds of statistics on several columns, with their letters in `stxkind`.
const STATISTICS_KINDS: [(&str, &str); 3] =
    [("ndistinct", "d"), ("dependencies", "f"), ("mcv", "m")];
/// The letter of statistics on expressions.
const EXPRESSION_KIND: &str = "e";

impl DefinitionReader {
    fn add_inert_part(&mut self, relation: &FullName, inert: InertPart) {
        self.model.store_inert_part(relation, inert);
        self.touch_record(&ObjectName::Relation(relation.clone()));
    }

    pub(super) fn drop_inert_part(&mut self, relation: &FullName, part: &ObjectPart) {
        let object = ObjectName::Relation(relation.clone());
        self.model.objects.edit(&object).parts.remove(part);
        self.touch_record(&object);
    }

    pub(super) fn rename_inert_part(&mut self, relation: FullName, part: &ObjectPart, to: &str) {
        let object = ObjectName::Relation(relation);
        self.model.objects.rename_part(&object, part.kind, &part.name, to);
        self.touch_record(&object);
    }

    /// Reads what follows `CREATE STATISTICS`.
    pub(super) fn create_statistics(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        let is_optional = cursor.eat("if not exists");
        let is_named = !cursor.is_at("on") && !cursor.is_at("(");
        let key = if is_named { Some(cursor.read_key()?) } else { None };
        let wanted = if cursor.is_at("(") {
            cursor.read_group(StatementCursor::read_name)?
        } else {
            Vec::new()
        };
        cursor.expect("on")?;
        let targets = cursor.read_list(|cursor| {
            let source = if cursor.is_at("(") {
                cursor.take_group()?
            } else {
                cursor.take_until(&[",", "from"])
            };
            Ok(decode_key(source))
        })?;
        cursor.expect("from")?;
        let table = cursor.read_table()?;
        if self.is_strict() && !self.model.has_object(&ObjectName::Relation(table.clone()), None) {
            return Err(report_missing_relation(&table));
        }

        let mut kinds = Vec::new();
        for (name, letter) in STATISTICS_KINDS {
            if targets.len() > 1 && (wanted.is_empty() || wanted.iter().any(|it| it == name)) {
                kinds.push(letter.to_owned());
            }
        }
        if targets.iter().any(|target| target.is_expression) {
            kinds.push(EXPRESSION_KIND.to_owned());
        }
        let exists =
            |key: &FullName| !self.model.list_holders(&identify_statistics(key)).is_empty();
        let key = key.unwrap_or_else(|| {
            let names: Vec<_> = targets
                .iter()
                .map(|it| if it.is_expression { "expr" } else { it.source.as_str() })
                .collect();
            let is_taken = |name: &str| exists(&FullName::new(table.schema.clone(), name));
            FullName::new(
                table.schema.clone(),
                choose_name(&table.name, &names.join("_"), "stat", is_taken),
            )
        });
        if is_optional && exists(&key) {
            return Ok(());
        }
        self.forget_statistics(&key);
        self.add_inert_part(
            &table,
            InertPart::from_statistics(&ExtendedStatistics { key, kinds, targets }),
        );
        Ok(())
    }

    /// Reads what follows `DROP STATISTICS`.
    pub(super) fn drop_statistics(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        cursor.eat("if exists");
        for key in cursor.read_list(StatementCursor::read_key)? {
            self.forget_statistics(&key);
        }
        cursor.read_cascade();
        Ok(())
    }

    fn forget_statistics(&mut self, key: &FullName) {
        let part = identify_statistics(key);
        for table in self.model.list_holders(&part) {
            self.drop_inert_part(&table, &part);
        }
    }

    /// Reads what follows `verb`, which creates, alters or drops a policy of a partition.
    pub(super) fn change_partition_policy(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        verb: &str,
    ) -> SqlResult<()> {
        cursor.eat("if exists");
        let (name, partition) = read_policy_name(cursor)?;
        let part = ObjectPart::new(PartKind::Policy, &name);
        let known = self
            .model
            .list_reported_policies(&partition)
            .iter()
            .find(|it| it.name == name)
            .cloned();
        if verb == "create policy" {
            let policy = read_new_policy(cursor, name, &self.author)?;
            self.add_inert_part(&partition, InertPart::from_policy(&policy));
        } else if verb == "drop policy" {
            cursor.read_cascade();
            self.drop_inert_part(&partition, &part);
        } else if cursor.eat("rename to") {
            self.rename_inert_part(partition, &part, &cursor.read_label()?);
        } else if let Some(mut policy) = known {
            read_policy_clauses(cursor, &mut policy, &self.author)?;
            self.add_inert_part(&partition, InertPart::from_policy(&policy));
        } else {
            cursor.take_until(&[]);
        }
        Ok(())
    }

    /// Records an index of one partition, under a generated name if it has none.
    pub(super) fn add_partition_index(
        &mut self,
        partition: &FullName,
        name: Option<String>,
        mut index: ModelIndex,
        clauses: IndexClauses<'_>,
    ) -> SqlResult<()> {
        let inherited = self.model.list_inherited_indexes(partition);
        let is_inherited = |name: &str| inherited.iter().any(|it| it.name == name);
        index.name = name.unwrap_or_else(|| {
            let (columns, label) = index.list_name_parts(&index.included);
            choose_name(&partition.name, &columns, label, |name| {
                is_inherited(name)
                    || self.model.has_relation(&FullName::new(partition.schema.clone(), name))
            })
        });
        // Dumps repeat the table's indexes on each partition.
        if is_inherited(&index.name) {
            return Ok(());
        }
        let key = FullName::new(partition.schema.clone(), index.name.clone());
        if let Some((holder, part)) = self.model.find_inert_index(&key) {
            self.drop_inert_part(&holder, &part);
        } else if self.model.has_relation(&key) {
            return Err(report_duplicate_relation(&key));
        }
        self.add_inert_part(partition, InertPart::from_index(&index));
        self.annotate_index(partition, &index.name, clauses)
    }

    /// Makes the inert index `child` its partition's copy of the table's index `parent_index`.
    pub(super) fn attach_index(&mut self, parent_index: &str, child: &FullName) {
        let Some((partition, child_part)) = self.model.find_inert_index(child) else { return };
        let Some(table) = self.model.find_parent(&partition) else { return };
        self.drop_inert_part(&partition, &child_part);
        let identity = self.model.objects.edit(&ObjectName::Relation(table));
        let index =
            identity.parts.entry(ObjectPart::new(PartKind::Index, parent_index)).or_default();
        let attached = index.annotations.entry(AnnotationKind::AttachedIndexes).or_default();
        attached.extend([quote_key(&partition), child_part.name]);
    }

    /// As in PostgreSQL, a partition that has an equivalent of its table's `index` gets no copy.
    pub(super) fn attach_equivalent_index(&mut self, partition: &FullName, index: &ModelIndex) {
        let wanted = InertPart::from_index(index);
        let own =
            self.model.list_inert_parts(partition).into_iter().find(|it| it.is_equivalent(&wanted));
        if let Some(own) = own
            && !index.is_constraint
        {
            self.attach_index(&index.name, &FullName::new(partition.schema.clone(), own.part.name));
        }
    }

    /// Records what the `former` table had before it became a `partition` of `parent`.
    pub(super) fn keep_attached_parts(
        &mut self,
        parent: &FullName,
        partition: &FullName,
        former: &ModelTable,
    ) {
        if former.has_row_security {
            self.annotate(partition, ObjectPart::WHOLE, AnnotationKind::RowSecurity, Vec::new());
        }
        for policy in &former.policies {
            self.add_inert_part(partition, InertPart::from_policy(policy));
        }
        for index in former.indexes.iter().filter(|index| !index.is_constraint) {
            self.add_inert_part(partition, InertPart::from_index(index));
        }
        let indexes = self.model.tables().get(parent).map(ModelTable::list_declared_indexes);
        for index in indexes.unwrap_or_default() {
            self.attach_equivalent_index(partition, &index);
        }
    }
}
