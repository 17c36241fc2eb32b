//! Loads and converts the *shared* tables of feature level 11 and below, which store the rows of
//! their partitions themselves.
//!
//! The leader converts each in one transaction with [`CONVERT`]. If the table has rows, the
//! migration planner replaces that by [`BEGIN_CONVERSION`], an update that moves each row to its
//! partition, and [`END_CONVERSION`].

use aerodb_proto::SqlPartitionStorage;
use aerodb_sql::{FullName, SqlResult};

use super::foreign_tables::render_refusal;
use super::partitions::report_unconverted;
use super::reader::DefinitionReader;
use super::tables::USE_COLLECTION_API;
use crate::derivation::records::describe_column;
use crate::model::partitions::{BOUNDS_CHECK, PartitionBound, PartitionLink};
use crate::model::table_parts::{ForeignKey, IntegerForm};
use crate::model::{
    AnnotationKind, ModelCheck, ModelIndex, ObjectName, ObjectPart, PartKind, describe_key,
    list_keys,
};
use crate::rendering::partitions::render_tests;
use crate::rendering::quote_key;
use crate::syntax::cursor::StatementCursor;

pub(crate) const CONVERT: &str = "aerodb convert partitions";
pub(crate) const BEGIN_CONVERSION: &str = "aerodb begin conversion";
pub(crate) const END_CONVERSION: &str = "aerodb end conversion";

/// The statement that converts the shared table `key`.
pub fn render_partition_conversion(key: &FullName) -> String {
    format!("alter table {} {CONVERT}", quote_key(key))
}

/// Renders the SQL condition that one of `bounds` accepts the partition key `key`. Returns `None`
/// if they accept every row.
fn render_condition<'b>(
    key: &str,
    bounds: impl Iterator<Item = &'b PartitionBound>,
) -> Option<String> {
    let mut tests = Vec::new();
    let mut moduli = Vec::new();
    for bound in bounds {
        match bound {
            PartitionBound::Default => return None,
            PartitionBound::Hash { modulus, .. } => moduli.push(*modulus),
            _ => tests.extend(render_tests(bound, key)),
        }
    }
    if let Some(&largest) = moduli.iter().max() {
        // If the partitions do not cover all remainders, every write is refused.
        let covered: i64 = moduli.iter().map(|modulus| largest / modulus).sum();
        return (covered < largest)
            .then(|| render_refusal("a write to a table with a missing hash partition"));
    }
    let arms: Vec<_> = tests.iter().map(|test| format!("when {test} then true")).collect();
    Some(if arms.is_empty() {
        "false".to_owned()
    } else {
        format!("case {} else false end", arms.join(" "))
    })
}

impl DefinitionReader {
    /// Adds a partition that the stored source of the shared table `parent` lists.
    pub(super) fn add_shared_partition(
        &mut self,
        parent: &FullName,
        key: FullName,
        bound: PartitionBound,
    ) -> SqlResult<()> {
        let table = &mut **self.edit_table(parent, USE_COLLECTION_API)?;
        let Some(partitioning) = &mut table.partitioning else { return Ok(()) };
        partitioning.shared_bounds.insert(key, bound);
        // The check keeps its position, so that rendering and reloading gives the same order.
        let expression = render_condition(&partitioning.key, partitioning.shared_bounds.values());
        match (expression, table.checks.iter_mut().find(|check| check.name == BOUNDS_CHECK)) {
            (None, _) => table.checks.retain(|check| check.name != BOUNDS_CHECK),
            (Some(expression), Some(known)) => known.expression = expression,
            (Some(expression), None) => {
                table.checks.push(ModelCheck {
                    name: BOUNDS_CHECK.to_owned(),
                    expression,
                    is_unvalidated: true,
                });
            }
        }
        self.is_stale = true;
        Ok(())
    }

    /// Reads the action of `ALTER TABLE key`, if it converts a shared table or concerns one of its
    /// partitions.
    pub(super) fn alter_shared_table(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        key: &FullName,
    ) -> SqlResult<bool> {
        if let Some((parent, _)) = self.model.find_shared_table(key) {
            let parent = parent.clone();
            // The stored source of a table has only the foreign keys of its partitions.
            if self.is_strict() || !cursor.eat("add") {
                return Err(report_unconverted(&parent));
            }
            self.add_constraint(cursor, &parent, None)?;
            if let Some(added) =
                self.edit_table(&parent, USE_COLLECTION_API)?.foreign_keys.last_mut()
            {
                added.partition = Some(key.clone());
            }
            return Ok(true);
        }
        let (from, to) = match cursor.eat_any(&[CONVERT, BEGIN_CONVERSION, END_CONVERSION]) {
            Some(CONVERT) => (SqlPartitionStorage::Shared, SqlPartitionStorage::Separate),
            Some(BEGIN_CONVERSION) => {
                (SqlPartitionStorage::Shared, SqlPartitionStorage::Converting)
            }
            Some(_) => (SqlPartitionStorage::Converting, SqlPartitionStorage::Separate),
            None => return Ok(false),
        };
        let partitioning = self.edit_table(key, USE_COLLECTION_API)?.partitioning.as_ref();
        if partitioning.is_none_or(|it| it.storage != from) {
            return Ok(true);
        }
        if from == SqlPartitionStorage::Shared {
            self.keep_referring_forms(key)?;
        }
        let table = &mut **self.edit_table(key, USE_COLLECTION_API)?;
        let Some(partitioning) = &mut table.partitioning else { return Ok(true) };
        partitioning.storage = to;
        let bounds = std::mem::take(&mut partitioning.shared_bounds);
        table.checks.retain(|check| check.name != BOUNDS_CHECK);
        let own_keys: Vec<_> =
            table.foreign_keys.extract_if(.., |it| it.partition.is_some()).collect();
        self.is_stale = true;
        for (partition, bound) in bounds {
            self.convert_partition(
                &partition,
                PartitionLink { parent: key.clone(), bound },
                &own_keys,
            )?;
        }
        Ok(true)
    }

    /// The foreign keys to `target` stop being native references, which must not change how their
    /// integers are stored.
    fn keep_referring_forms(&mut self, target: &FullName) -> SqlResult<()> {
        for key in list_keys(self.model.list_referencing(target)) {
            let table = self.model.tables().expect(&key).clone();
            for (at, column) in table.columns.iter().enumerate() {
                let mut keys = table.foreign_keys.iter();
                if keys.any(|it| it.table == *target && it.columns.contains(&column.name))
                    && describe_column(&self.model, &table, column).stores_integer_id
                {
                    self.edit_table(&key, USE_COLLECTION_API)?.columns[at].stored_form =
                        Some(IntegerForm::Id);
                }
            }
        }
        Ok(())
    }

    /// Creates the table `key` for a shared partition. Only the owner of its parent could name it,
    /// so it gets that owner and no privileges.
    fn convert_partition(
        &mut self,
        key: &FullName,
        link: PartitionLink,
        own_keys: &[ForeignKey],
    ) -> SqlResult<()> {
        let object = ObjectName::Relation(key.clone());
        let parent = link.parent.clone();
        let indexes = self.model.list_inert_indexes(key);
        let mut ignored = Vec::new();
        for inert in self.model.list_inert_parts(key) {
            if inert.part.kind == PartKind::Policy {
                ignored.push(format!("policy \"{}\"", inert.part.name));
            }
            if inert.part.kind != PartKind::Statistics {
                self.drop_inert_part(key, &inert.part);
            }
        }
        if self
            .model
            .objects
            .find_annotation(&object, &ObjectPart::WHOLE, AnnotationKind::RowSecurity)
            .is_some()
        {
            ignored.push("row-level security".to_owned());
            self.remove_annotation(key, ObjectPart::WHOLE, AnnotationKind::RowSecurity);
        }
        if !ignored.is_empty() {
            let message = format!(
                "partition {} no longer has what had no effect on it: {}",
                describe_key(key),
                ignored.join(", ")
            );
            self.notify("warning", message);
        }

        self.insert_table(key)?;
        let origin = self.origin;
        let original = self.model.tables().expect(&parent).clone();
        let table = self.edit_table(key, USE_COLLECTION_API)?;
        table.grants = original.grants.clone();
        table.grants.remove_if(|grant| original.grants.iter_recorded().any(|it| it == grant));
        // Without policies, this keeps out the roles that can read all tables.
        table.has_row_security = original.has_row_security;
        table.partition_of = Some(link);
        // The parent's keys were the only ones that were enforced.
        table.indexes = indexes
            .into_iter()
            .filter(|it| !it.is_unique)
            .map(|it| ModelIndex { origin, ..it })
            .collect();
        let own_keys = own_keys.iter().filter(|it| it.partition.as_ref() == Some(key));
        table.foreign_keys =
            own_keys.map(|it| ForeignKey { partition: None, ..it.clone() }).collect();
        self.inherit_parts(key, None)?;
        let owner = self.model.find_relation_owner(&parent).map(str::to_owned);
        self.set_owner(&object, owner.as_deref());
        if self.model.is_row_security_forced(&parent) {
            self.annotate(key, ObjectPart::WHOLE, AnnotationKind::ForcedRowSecurity, Vec::new());
        }
        Ok(())
    }
}
