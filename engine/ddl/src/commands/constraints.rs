//! Parses constraints and `CREATE INDEX`, and adds them to the model or drops them. Unique and
//! exclusion constraints are represented as indexes. The parameter `key` is always a table's or
//! index's schema and name.

use aerodb_sql::base::sqlstate;
use aerodb_sql::catalog::names::list_row_references;
use aerodb_sql::{FullName, IndexKind, SqlError, SqlResult};

use super::index_clauses::{IndexClauses, read_null_treatment};
use super::reader::DefinitionReader;
use super::tables::{USE_COLLECTION_API, read_row_expression};
use crate::model::implied_indexes::describe_index;
use crate::model::names::is_id_name;
use crate::model::table_parts::{ConstraintTiming, ForeignKey};
use crate::model::{
    AnnotationKind, IndexKey, ModelCheck, ModelIndex, ObjectName, ObjectPart, PartKind,
    choose_name, describe_key, report_duplicate_relation, report_missing_relation,
};
use crate::rendering::render_type;
use crate::syntax::cursor::{StatementCursor, exceed, refuse};

/// The maximum number of constraints and indexes on one table or domain.
pub(super) const CONSTRAINTS_MAX: usize = 256;
/// The maximum number of columns in a key or index, as in PostgreSQL.
const KEY_COLUMNS_MAX: usize = 32;
const USE_INDEX_API: &str = "Use `aerodb index create`, or POST /admin/collections/NAME/indexes.";

impl DefinitionReader {
    /// Reads a constraint of the table, or of one `column`.
    pub(crate) fn add_constraint(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        key: &FullName,
        column: Option<&str>,
    ) -> SqlResult<()> {
        self.check_constraint_count(key)?;
        let name = cursor.eat("constraint").then(|| cursor.read_name()).transpose()?;
        let table = self.edit_table(key, USE_COLLECTION_API)?;
        // A dump repeats the keys that a partition has inherited.
        let may_repeat = table.partition_of.is_some()
            && (cursor.is_at("primary key") || cursor.is_at("unique") || cursor.is_at("exclude"));
        if let Some(name) = name.as_ref().filter(|name| table.has_constraint(name) && !may_repeat) {
            let message =
                format!("constraint \"{name}\" for relation \"{}\" already exists", key.name);
            return Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, message));
        }
        let index_count = table.indexes.len();
        let reference = if column.is_some() { "references" } else { "foreign key" };
        let kind = cursor.eat_any(&["primary key", "unique", "check", "exclude", reference]);
        match kind {
            Some("check") => self.add_check(cursor, key, name)?,
            Some(kind @ ("primary key" | "unique")) => {
                self.add_key(cursor, key, (name, column), kind == "primary key")?;
            }
            Some("exclude") => self.add_exclusion(cursor, key, name)?,
            Some(_) => self.add_foreign_key(cursor, key, (name, column))?,
            None => return Err(cursor.refuse_next("Remove this clause.")),
        }
        let timing = read_timing(cursor)?;
        let table = self.edit_table(key, USE_COLLECTION_API)?;
        let is_repeated = may_repeat && table.indexes.len() == index_count;
        let table = &mut **table;
        match (kind, table.indexes.last_mut(), table.foreign_keys.last_mut()) {
            _ if timing == ConstraintTiming::Immediate => {}
            (Some("primary key" | "unique" | "exclude"), Some(index), _) if !is_repeated => {
                index.timing = timing;
            }
            _ if is_repeated => {}
            (Some("references" | "foreign key"), _, Some(added)) => added.timing = timing,
            _ => self.notify("warning", "a check constraint cannot be deferred".to_owned()),
        }
        // `NOT VALID` on a foreign key is only recorded. Existing rows are checked anyway.
        if cursor.eat("not valid")
            && kind == Some(reference)
            && let Some(added) = self.edit_table(key, USE_COLLECTION_API)?.foreign_keys.last()
        {
            let part = ObjectPart::new(PartKind::Constraint, &added.name);
            self.annotate(key, part, AnnotationKind::NotValid, Vec::new());
        }
        Ok(())
    }

    /// Reads what follows `ALTER` in `ALTER CONSTRAINT`.
    pub(super) fn alter_constraint(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        key: &FullName,
    ) -> SqlResult<()> {
        cursor.expect("constraint")?;
        let name = cursor.read_name()?;
        let table = self.edit_table(key, USE_COLLECTION_API)?;
        if !table.has_constraint(&name) {
            return Err(report_missing_constraint(&name, key));
        }
        let Some(altered) = table.foreign_keys.iter_mut().find(|it| it.name == name) else {
            return Err(SqlError::new(
                sqlstate::WRONG_OBJECT_TYPE,
                format!("constraint \"{name}\" is not a foreign key"),
            ));
        };
        cursor.eat("enforced");
        if !cursor.is_done() && !cursor.is_at(",") {
            altered.timing = read_timing(cursor)?;
        }
        Ok(())
    }

    fn add_exclusion(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        key: &FullName,
        name: Option<String>,
    ) -> SqlResult<()> {
        let method = cursor.eat("using").then(|| cursor.read_name()).transpose()?;
        let mut clauses = IndexClauses::default();
        let elements = cursor.read_group(|cursor| {
            let key = clauses.read_key(&self.model, cursor)?;
            cursor.expect("with")?;
            let operator = cursor.eat_any(&["=", "& &"]);
            let operator = operator.ok_or_else(|| {
                cursor.locate(refuse("this operator in an exclusion constraint", "Use = or &&."))
            })?;
            Ok((key, operator.replace(' ', "")))
        })?;
        clauses.read_options(cursor)?;
        let condition = cursor.eat("where").then(|| cursor.read_enclosed()).transpose()?;
        let (keys, operators) = elements.into_iter().unzip();
        let method = method.unwrap_or_else(|| "btree".to_owned());
        let index = ModelIndex { keys, operators, method, condition, ..Default::default() };
        self.add_index(key, name, ModelIndex { is_constraint: true, ..index }, clauses)
    }

    /// Adds an index, under a generated name if it has none.
    fn add_index(
        &mut self,
        key: &FullName,
        name: Option<String>,
        mut index: ModelIndex,
        clauses: IndexClauses<'_>,
    ) -> SqlResult<()> {
        let included = if index.is_constraint { &clauses.included } else { &index.included };
        if index.keys.len().max(included.len()) > KEY_COLUMNS_MAX {
            return Err(exceed("key_columns_max", KEY_COLUMNS_MAX));
        }
        if self.reuse_inherited_index(key, name.as_deref(), &index)? {
            return Ok(());
        }
        index.name = match name {
            Some(name) => self.claim_index_name(key, name)?,
            None => self.name_index(key, &index, included),
        };
        let table = self.edit_table(key, USE_INDEX_API)?;
        index.list_columns().try_for_each(|column| table.require_column(column).map(drop))?;
        index.included.iter().try_for_each(|column| table.require_column(column).map(drop))?;
        let origin = table.origin;
        let name = index.name.clone();
        self.edit_table(key, USE_INDEX_API)?.indexes.push(ModelIndex { origin, ..index });
        self.annotate_index(key, &name, clauses)
    }

    /// The name that PostgreSQL generates for an index.
    pub(super) fn name_index(
        &self,
        key: &FullName,
        index: &ModelIndex,
        included: &[String],
    ) -> String {
        let choose = |included: &[String]| {
            let (columns, label) = index.list_name_parts(included);
            self.choose_relation_name(key, &columns, label)
        };
        let name = choose(included);
        let Some(stored) = self.stored_indexes.get(key) else { return name };
        let is_stored = |name: &str| {
            stored.iter().any(|it| it.name == name && it.list_columns().eq(index.list_columns()))
        };
        let former_name = choose(&[]);
        if is_stored(&former_name) && !is_stored(&name) { former_name } else { name }
    }

    fn check_constraint_count(&mut self, key: &FullName) -> SqlResult<()> {
        self.spend(1)?;
        let table = self.edit_table(key, USE_INDEX_API)?;
        if table.indexes.len() + table.checks.len() + table.foreign_keys.len() >= CONSTRAINTS_MAX {
            return Err(exceed("constraints_max", CONSTRAINTS_MAX));
        }
        Ok(())
    }

    fn add_check(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        key: &FullName,
        name: Option<String>,
    ) -> SqlResult<()> {
        let expression = read_row_expression(cursor)?;
        let is_local = cursor.eat("no inherit");
        let table = self.edit_table(key, USE_COLLECTION_API)?;
        // As in PostgreSQL, the generated name includes the column if the check reads only one.
        let name = name.unwrap_or_else(|| {
            let references = list_row_references(&expression).into_iter().flatten();
            let names: std::collections::BTreeSet<_> = references.map(|it| it.name).collect();
            let mut used = table.columns.iter().filter(|it| names.contains(it.name.as_str()));
            let column = match (used.next(), used.next()) {
                (Some(only), None) => only.name.as_str(),
                _ => "",
            };
            choose_name(&key.name, column, "check", |name| table.has_constraint(name))
        });
        let part = ObjectPart::new(PartKind::Constraint, &name);
        table.checks.push(ModelCheck { name, expression, is_unvalidated: cursor.eat("not valid") });
        if is_local {
            self.annotate(key, part, AnnotationKind::NoInherit, Vec::new());
        }
        Ok(())
    }

    /// Reads the column list of a table constraint, or takes the column of a column constraint.
    fn read_columns(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        key: &FullName,
        column: Option<&str>,
    ) -> SqlResult<Vec<String>> {
        let names = match column {
            Some(column) => vec![column.to_owned()],
            None => cursor.read_group(read_key_column)?,
        };
        if names.len() > KEY_COLUMNS_MAX {
            return Err(exceed("key_columns_max", KEY_COLUMNS_MAX));
        }
        let table = self.edit_table(key, USE_COLLECTION_API)?;
        names.iter().try_for_each(|name| table.require_column(name).map(drop))?;
        Ok(names)
    }

    /// Reads what follows `PRIMARY KEY` or `UNIQUE`.
    fn add_key(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        key: &FullName,
        (mut name, column): (Option<String>, Option<&str>),
        is_primary: bool,
    ) -> SqlResult<()> {
        let mut has_equal_nulls = read_null_treatment(cursor);
        let columns = if cursor.eat("using index") {
            let index = cursor.read_name()?;
            let taken = self.take_unique_index(key, &index)?;
            name.get_or_insert(index);
            has_equal_nulls = taken.has_equal_nulls;
            taken.keys.into_iter().map(|key| key.source).collect()
        } else {
            self.read_columns(cursor, key, column)?
        };
        let mut clauses = IndexClauses::default();
        clauses.read_options(cursor)?;
        let known = self.model.tables().get(key).into_iter().flat_map(|table| &table.columns);
        let ignores_case = known
            .filter(|it| columns.contains(&it.name))
            .any(|it| render_type(self.model.resolve_type(&it.column_type)) == "citext");
        if is_primary {
            let index = describe_index("", &columns, IndexKind::Primary);
            if self.reuse_inherited_index(key, name.as_deref(), &index)? {
                // It has the timing of the original.
                return read_timing(cursor).map(drop);
            }
            name.get_or_insert_with(|| self.choose_relation_name(key, "", "pkey"));
            self.prepare_primary_key(key, &columns)?;
        }
        // A primary key normally becomes the document ID. If it ignores case, has an unsuitable
        // name or can hold duplicates until the commit, a unique index enforces it instead.
        let is_deferrable = is_primary && self.accept_key_deferral(cursor, key, &columns)?;
        let lacks_id_name = matches!(&columns[..], [only] if !is_id_name(only));
        if !is_primary || ignores_case || lacks_id_name || is_deferrable || self.keeps_row_ids(key)
        {
            let keys = columns.into_iter().map(|source| IndexKey { source, ..Default::default() });
            let index = ModelIndex {
                keys: keys.collect(),
                is_unique: true,
                has_equal_nulls,
                is_constraint: true,
                is_primary,
                method: "btree".to_owned(),
                ..ModelIndex::default()
            };
            return self.add_index(key, name, index, clauses);
        }
        let name = self.claim_index_name(key, name.unwrap_or_default())?;
        let table = self.edit_table(key, USE_COLLECTION_API)?;
        table.primary_key = columns;
        table.primary_key_name.clone_from(&name);
        self.annotate_index(key, &name, clauses)
    }

    /// Whether a new primary key of the table `key` must not determine the IDs of its rows. A
    /// partition has those of its parent, and the rows of partitions are not copied for a new key.
    fn keeps_row_ids(&self, key: &FullName) -> bool {
        self.model.tables().get(key).is_some_and(|it| it.partition_of.is_some())
            || !self.model.list_partitions(key).is_empty()
    }

    /// As in PostgreSQL, a new table's unique constraint that repeats the primary key is omitted.
    pub(super) fn remove_repeated_keys(&mut self, key: &FullName) -> SqlResult<()> {
        let Some(table) = self.model.tables().get(key) else { return Ok(()) };
        let object = ObjectName::Relation(key.clone());
        let find_included = |index: &str| {
            let part = ObjectPart::new(PartKind::Index, index);
            self.model.objects.find_annotation(&object, &part, AnnotationKind::IncludedColumns)
        };
        let mut repeated = Vec::new();
        for index in table.indexes.iter().filter(|it| it.is_unique && it.is_constraint) {
            if index.list_columns().eq(table.primary_key.iter())
                && index.timing == ConstraintTiming::Immediate
                && !index.has_equal_nulls
                && find_included(&index.name) == find_included(&table.primary_key_name)
            {
                repeated.push(index.name.clone());
            }
        }
        self.edit_table(key, USE_COLLECTION_API)?.indexes.retain(|it| !repeated.contains(&it.name));
        Ok(())
    }

    /// Returns whether the next clauses make a primary key deferrable. If the key must stay
    /// immediate, skips them with a warning.
    fn accept_key_deferral(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        key: &FullName,
        columns: &[String],
    ) -> SqlResult<bool> {
        let mut ahead = *cursor;
        if read_timing(&mut ahead)? == ConstraintTiming::Immediate {
            return Ok(false);
        }
        if self.kept_keys.get(key).is_none_or(|kept| kept.as_slice() != columns) {
            return Ok(true);
        }
        *cursor = ahead;
        let table = describe_key(key);
        let message = format!(
            "the primary key of table {table} cannot be deferred while it is the document ID; drop \
             and add it in a migration"
        );
        self.notify("warning", message);
        Ok(false)
    }

    /// Makes the columns of a new primary key `NOT NULL`. Fails if the table already has one.
    fn prepare_primary_key(&mut self, key: &FullName, columns: &[String]) -> SqlResult<()> {
        let table = self.edit_table(key, USE_COLLECTION_API)?;
        if !table.primary_key.is_empty() || table.indexes.iter().any(|it| it.is_primary) {
            let message =
                format!("multiple primary keys for table \"{}\" are not allowed", key.name);
            return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message));
        }
        for column in &mut table.columns {
            column.is_not_null |= columns.contains(&column.name);
        }
        self.is_stale = true;
        Ok(())
    }

    /// Removes the index of `USING INDEX`, and returns it.
    fn take_unique_index(&mut self, key: &FullName, name: &str) -> SqlResult<ModelIndex> {
        let table = self.edit_table(key, USE_COLLECTION_API)?;
        let Some(at) = table.indexes.iter().position(|index| index.name == name) else {
            return Err(SqlError::new(
                sqlstate::UNDEFINED_OBJECT,
                format!("index \"{name}\" does not exist"),
            ));
        };
        let index = table.indexes.remove(at);
        let is_plain = index.keys.iter().all(|it| !it.is_expression && !it.is_descending);
        if !index.is_unique || index.is_constraint || index.condition.is_some() || !is_plain {
            let message =
                format!("index \"{name}\" cannot back a primary key or unique constraint");
            return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message));
        }
        Ok(index)
    }

    pub(super) fn claim_index_name(&self, table: &FullName, name: String) -> SqlResult<String> {
        let key = FullName::new(table.schema.clone(), name);
        if !self.is_loading() && self.model.has_relation(&key) {
            Err(report_duplicate_relation(&key))
        } else {
            Ok(key.name)
        }
    }

    pub(super) fn choose_relation_name(
        &self,
        table: &FullName,
        columns: &str,
        label: &str,
    ) -> String {
        choose_name(&table.name, columns, label, |name| {
            self.model.has_relation(&FullName::new(table.schema.clone(), name))
                || self.model.tables().get(table).is_some_and(|it| it.has_constraint(name))
        })
    }

    /// The target is checked after the last statement, so that files can be in any order.
    fn add_foreign_key(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        key: &FullName,
        (name, column): (Option<String>, Option<&str>),
    ) -> SqlResult<()> {
        let columns = self.read_columns(cursor, key, column)?;
        if column.is_none() {
            cursor.expect("references")?;
        }
        let target = cursor.read_key()?;
        let referred = cursor.is_at("(").then(|| cursor.read_group(read_key_column));
        // No columns stand for the primary key. If an index implements that, they must be named.
        let referred = referred.transpose()?.unwrap_or_else(|| {
            let indexes = self.model.tables().get(&target).into_iter().flat_map(|it| &it.indexes);
            let keys = indexes.filter(|it| it.is_primary).flat_map(|it| &it.keys);
            keys.map(|it| it.source.clone()).collect()
        });
        if columns.len() > 1 && cursor.is_at("match full") {
            return Err(cursor.refuse_next("Check that all of the columns or none are null."));
        }
        let is_full = cursor.eat_any(&["match simple", "match full"]) == Some("match full");
        let mut on_delete = "no action";
        let mut on_update = "no action";
        let mut assigned_on_delete = Vec::new();
        while let Some(event) = cursor.eat_any(&["on delete", "on update"]) {
            let action =
                cursor.eat_any(&["no action", "restrict", "cascade", "set null", "set default"]);
            let action = action.ok_or_else(|| cursor.reject("a referential action"))?;
            if event == "on delete" {
                if action.starts_with("set") && cursor.is_at("(") {
                    assigned_on_delete = read_assigned_columns(cursor, &columns)?;
                }
                on_delete = action;
            } else {
                if cursor.is_at("(") {
                    return Err(refuse("a list of columns in ON UPDATE", "Remove it."));
                }
                on_update = action;
            }
        }
        let creation_order = self.model.rank_new_foreign_key();
        let table = self.edit_table(key, USE_COLLECTION_API)?;
        let stem = columns.join("_");
        let name = name.unwrap_or_else(|| {
            choose_name(&key.name, &stem, "fkey", |it| table.has_constraint(it))
        });
        let on_delete = on_delete.to_owned();
        let on_update = on_update.to_owned();
        let part = ObjectPart::new(PartKind::Constraint, &name);
        table.foreign_keys.push(ForeignKey {
            name,
            columns,
            table: target,
            referred,
            on_delete,
            on_update,
            assigned_on_delete,
            creation_order,
            partition: None,
            timing: ConstraintTiming::Immediate,
        });
        if is_full {
            self.annotate(key, part, AnnotationKind::MatchFull, Vec::new());
        }
        Ok(())
    }

    pub(super) fn validate_constraint(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        key: &FullName,
    ) -> SqlResult<()> {
        let name = cursor.read_name()?;
        let table = self.edit_table(key, USE_COLLECTION_API)?;
        for check in table.checks.iter_mut().filter(|check| check.name == name) {
            check.is_unvalidated = false;
        }
        if table.has_constraint(&name) {
            let part = ObjectPart::new(PartKind::Constraint, &name);
            self.remove_annotation(key, part, AnnotationKind::NotValid);
            Ok(())
        } else {
            Err(report_missing_constraint(&name, key))
        }
    }

    pub(super) fn drop_constraint(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        key: &FullName,
    ) -> SqlResult<()> {
        let is_optional = cursor.eat("if exists");
        let name = cursor.read_name()?;
        let cascades = cursor.read_cascade();
        let table = self.edit_table(key, USE_COLLECTION_API)?;
        if !table.has_constraint(&name) {
            return self.fail_unless(is_optional, report_missing_constraint(&name, key));
        }
        table.checks.retain(|check| check.name != name);
        table.foreign_keys.retain(|foreign_key| foreign_key.name != name);
        let indexes =
            table.indexes.extract_if(.., |it| it.is_constraint && it.name == name).count();
        if table.primary_key_name == name {
            self.drop_primary_key(key, cascades)?;
        } else if indexes > 0 {
            self.drop_unique_users(key, &format!("constraint {name}"), cascades)?;
        }
        Ok(())
    }

    pub(super) fn create_index(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        is_unique: bool,
    ) -> SqlResult<()> {
        cursor.eat("concurrently");
        let is_optional = cursor.eat("if not exists");
        let name = (!cursor.is_at("on")).then(|| cursor.read_name()).transpose()?;
        cursor.expect("on")?;
        let key = cursor.read_table()?;
        self.check_constraint_count(&key)?;
        let method = cursor.eat("using").then(|| cursor.read_name()).transpose()?;
        let mut clauses = IndexClauses::default();
        let keys = cursor.read_group(|cursor| clauses.read_key(&self.model, cursor))?;
        clauses.read_options(cursor)?;
        let included = std::mem::take(&mut clauses.included);
        let has_equal_nulls = clauses.has_equal_nulls;
        let condition = cursor.eat("where").then(|| cursor.read_expression(&[])).transpose()?;
        let method = method.unwrap_or_else(|| "btree".to_owned());
        let index = ModelIndex { keys, is_unique, method, condition, ..Default::default() };
        match self.add_index(&key, name, ModelIndex { has_equal_nulls, included, ..index }, clauses)
        {
            Err(error) if error.code == sqlstate::DUPLICATE_TABLE => {
                self.fail_unless(is_optional, error)
            }
            result => result,
        }
    }

    pub(super) fn drop_index(
        &mut self,
        key: &FullName,
        is_optional: bool,
        cascades: bool,
    ) -> SqlResult<()> {
        let owner = self.model.find_indexed_table(key).cloned();
        let table = owner.as_ref().and_then(|owner| self.model.objects.tables_mut().get_mut(owner));
        let Some((owner, table)) = owner.zip(table) else {
            let mut error = report_missing_relation(key);
            error.code = sqlstate::UNDEFINED_OBJECT;
            return self.fail_unless(is_optional, error);
        };
        if table.has_constraint(&key.name) {
            let message =
                format!("cannot drop index {} because a constraint requires it", key.name);
            return Err(SqlError::new(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, message));
        }
        table.indexes.retain(|index| index.name != key.name);
        table.origin = self.origin;
        self.drop_unique_users(&owner, &format!("index {}", key.name), cascades)
    }
}

fn report_missing_constraint(name: &str, table: &FullName) -> SqlError {
    let table = describe_key(table);
    SqlError::new(
        sqlstate::UNDEFINED_OBJECT,
        format!("constraint \"{name}\" of relation \"{table}\" does not exist"),
    )
}

fn read_key_column(cursor: &mut StatementCursor<'_>) -> SqlResult<String> {
    let name = cursor.read_name()?;
    if cursor.is_at("without overlaps") || (name == "period" && cursor.tokens.name().is_some()) {
        return Err(cursor.locate(refuse("a temporal key", "Use an exclusion constraint.")));
    }
    Ok(name)
}

fn read_timing(cursor: &mut StatementCursor<'_>) -> SqlResult<ConstraintTiming> {
    let clauses =
        ["not deferrable", "deferrable", "initially immediate", "initially deferred", "enforced"];
    let clauses: Vec<_> = std::iter::from_fn(|| cursor.eat_any(&clauses)).collect();
    if clauses.contains(&"initially deferred") && clauses.contains(&"not deferrable") {
        let message = "constraint declared INITIALLY DEFERRED must be DEFERRABLE";
        return Err(SqlError::new(sqlstate::SYNTAX_ERROR, message));
    }
    Ok(if clauses.contains(&"initially deferred") {
        ConstraintTiming::Deferred
    } else if clauses.contains(&"deferrable") {
        ConstraintTiming::Deferrable
    } else {
        ConstraintTiming::Immediate
    })
}

/// Reads the column list of `ON DELETE SET`. The result is empty if it has the whole `key`.
fn read_assigned_columns(
    cursor: &mut StatementCursor<'_>,
    key: &[String],
) -> SqlResult<Vec<String>> {
    let mut names = cursor.read_group(StatementCursor::read_name)?;
    names.dedup();
    if let Some(name) = names.iter().find(|name| !key.contains(name)) {
        let message = format!("column \"{name}\" of ON DELETE SET must be part of the foreign key");
        return Err(SqlError::new(sqlstate::INVALID_COLUMN_REFERENCE, message));
    }
    Ok(if key.iter().all(|name| names.contains(name)) { Vec::new() } else { names })
}

impl DefinitionReader {
    /// `REINDEX` marks indexes as new, so that the planner gives them the key forms of this
    /// release, such as trigrams. Indexes that already have those are not rebuilt. `REINDEX TABLE`
    /// also repeats the checks of rows that failed during an upgrade.
    pub(crate) fn reindex(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        cursor.is_at("(").then(|| cursor.take_group()).transpose()?;
        if cursor.eat_any(&["index", "table"]).is_some() {
            cursor.eat("concurrently");
            let target = cursor.read_key()?;
            let key = self.model.find_indexed_table(&target).unwrap_or(&target).clone();
            let name = target.name;
            if let Some(table) = self.model.objects.tables_mut().get_mut(&key) {
                table.is_reindexed |= key.name == name;
                for index in
                    table.indexes.iter_mut().filter(|it| key.name == name || it.name == name)
                {
                    index.origin = self.origin;
                }
            }
        }
        cursor.take_until(&[]);
        Ok(())
    }
}
