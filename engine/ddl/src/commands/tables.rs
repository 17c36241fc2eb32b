//! `CREATE TABLE` and `ALTER TABLE`.

use aerodb_engine::COLLECTIONS_MAX;
use aerodb_sql::base::sqlstate;
use aerodb_sql::catalog::names::{CatalogObject, list_row_references};
use aerodb_sql::{CodeFacts, CodeFeature, FullName, SqlError, SqlResult};

use super::annotations::OptionChange;
use super::collations::report_missing_collation;
use super::dependencies::DefinitionKind;
use super::postgres_rules::{read_client_history, read_storage_parameters};
use super::reader::DefinitionReader;
use super::type_changes::read_new_key;
use crate::derivation::records::describe_column;
use crate::model::collations::ColumnCollation;
use crate::model::column_edits::ColumnEdit;
use crate::model::names::is_app_schema;
use crate::model::{
    AnnotationKind, ColumnType, ElementType, ModelColumn, ModelTable, ObjectName, ObjectPart,
    PartKind, TableDeclaration, ValueSource, describe_key, imply_collection,
    report_duplicate_relation, report_missing_relation,
};
use crate::rendering::settings::COLLECTION;
use crate::syntax::cursor::{StatementCursor, advise, exceed, refuse};
use crate::syntax::tokens::tokenize;
use crate::syntax::triggers::eat_switch;

/// The maximum number of columns in a table, as in PostgreSQL.
const COLUMNS_MAX: usize = 1_600;
/// The maximum number of `NULL` keywords that a default can have outside parentheses.
const DEFAULT_NULLS_MAX: usize = 8;
/// What ends a column's type or default.
pub(crate) const COLUMN_OPTIONS: [&str; 14] = [
    ",",
    "not null",
    "null",
    "default",
    "primary",
    "unique",
    "check",
    "references",
    "constraint",
    "generated",
    "collate",
    "using",
    "storage",
    "compression",
];
pub(crate) const TABLE_CONSTRAINTS: [&str; 8] = [
    "constraint",
    "not null",
    "primary key",
    "unique",
    "check",
    "foreign key",
    "exclude using",
    "exclude (",
];
const TRIGGER_SWITCHES: [&str; 4] =
    ["enable trigger", "enable replica trigger", "enable always trigger", "disable trigger"];
pub(super) const USE_COLLECTION_API: &str =
    "Change the collection with `aerodb collection` or /admin/collections.";

impl DefinitionReader {
    pub(super) fn create_unlogged_table(
        &mut self,
        cursor: &mut StatementCursor<'_>,
    ) -> SqlResult<()> {
        let mut head = *cursor;
        head.eat("if not exists");
        let key = head.read_key()?;
        let is_new = !self.model.has_relation(&key);
        self.create_table(cursor)?;
        if is_new {
            self.annotate(&key, ObjectPart::WHOLE, AnnotationKind::Unlogged, Vec::new());
        }
        Ok(())
    }

    pub(super) fn create_table(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        let is_optional = cursor.eat("if not exists");
        let key = cursor.read_key()?;
        self.require_table_schema(&key.schema)?;
        if self.model.has_relation(&key) {
            cursor.take_until(&[]);
            return self.fail_unless(is_optional, report_duplicate_relation(&key));
        }
        let copied = self.read_copied_columns(cursor)?;
        self.insert_table(&key)?;
        if let Some(columns) = copied {
            for column in columns {
                self.require_new_column(&key, &column.name)?;
                self.edit_table(&key, USE_COLLECTION_API)?.columns.push(column);
            }
            // `expand_script` appends this clause to every form of a temporary table.
            if cursor.is_at("with ( aerodb . temporary )") {
                cursor.expect("with")?;
                self.apply_storage_parameters(cursor, &key, OptionChange::Set)?;
            }
            return Ok(());
        }
        if !cursor.eat("(") {
            return Err(cursor.refuse_next("List the columns."));
        }
        // A constraint can precede the columns that it names.
        let mut constraints = Vec::new();
        if !cursor.is_at(")") {
            cursor.read_list(|cursor| {
                if cursor.eat("like") {
                    return self.copy_columns(cursor, &key);
                }
                if !TABLE_CONSTRAINTS.iter().any(|word| cursor.is_at(word)) {
                    return self.add_column(cursor, &key);
                }
                constraints.push(*cursor);
                cursor.take_until(&[","]);
                Ok(())
            })?;
        }
        cursor.expect(")")?;
        // The constraints can name inherited columns, which would be reported as missing.
        if cursor.is_at("inherits") {
            return Err(cursor.refuse_next("List all columns, or copy them with LIKE."));
        }
        for mut constraint in constraints {
            self.add_constraint(&mut constraint, &key, None)?;
            if !constraint.is_at(",") && !constraint.is_at(")") {
                return Err(constraint.refuse_next("Remove this clause."));
            }
        }
        if self.is_strict() {
            self.check_generated_columns(&key)?;
            self.remove_repeated_keys(&key)?;
        }
        if cursor.eat("partition by") {
            self.read_partitioning(cursor, &key)?;
        }
        self.read_table_options(cursor, &key)
    }

    /// Adds the table `key`, without columns.
    pub(super) fn insert_table(&mut self, key: &FullName) -> SqlResult<()> {
        self.check_table_name(key)?;
        let table = ModelTable::from(TableDeclaration {
            collection: self.model.choose_collection(key),
            grants: self.list_initial_table_grants(&key.schema),
            has_row_security: self.model.api_settings.secures_new_tables,
            origin: self.origin,
            is_new: true,
            ..Default::default()
        });
        self.model.objects.tables_mut().insert(key.clone(), table);
        self.is_stale = true;
        Ok(())
    }

    /// Reads the last clauses of `CREATE TABLE`.
    pub(super) fn read_table_options(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        key: &FullName,
    ) -> SqlResult<()> {
        cursor.eat("using heap");
        cursor.eat("without oids");
        let mut collection = None;
        if cursor.eat("with") {
            collection = self.apply_storage_parameters(cursor, key, OptionChange::Set)?;
        }
        cursor.eat_default_tablespace("tablespace");
        // Project files have no order that could decide which of two tables gets a collection name,
        // so a collision is an error there.
        match collection.or_else(|| self.is_reading_files.then(|| imply_collection(key))) {
            Some(collection) => self.assign_collection(key, collection),
            None => Ok(()),
        }
    }

    /// Applies a list such as `(fillfactor = 70)`, and returns its `aerodb.collection`, if any.
    fn apply_storage_parameters(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        key: &FullName,
        change: OptionChange,
    ) -> SqlResult<Option<String>> {
        self.annotate_options(*cursor, key, ObjectPart::WHOLE, change)?;
        let table = self.edit_table(key, USE_COLLECTION_API)?;
        let parameters = read_storage_parameters(cursor, table, change)?;
        for name in parameters.inert {
            self.notify("notice", format!("the storage parameter {name} has no effect"));
        }
        Ok(parameters.collection)
    }

    pub(super) fn check_table_name(&self, key: &FullName) -> SqlResult<()> {
        let model = &self.model;
        if model.tables().len() + model.native_collections.len() >= COLLECTIONS_MAX {
            return Err(exceed("collections_max", COLLECTIONS_MAX));
        }
        if model.has_type(key) {
            return Err(SqlError::new(
                sqlstate::DUPLICATE_OBJECT,
                format!("type \"{}\" already exists", key.name),
            ));
        }
        if key.schema == "public" && self.is_strict() {
            self.check_served_name(key)?;
        }
        Ok(())
    }

    /// Fails if the HTTP API would send the requests for the new table `key` to a table that a
    /// login role has in another schema.
    fn check_served_name(&self, key: &FullName) -> SqlResult<()> {
        let model = &self.model;
        if let Some((other, _)) = model.find_stored_in(&imply_collection(key))
            && other.schema != "public"
            && let Some(owner) = model.find_relation_owner(other)
            && model.is_confined(owner)
        {
            let other = describe_key(other);
            let message = format!(
                "the HTTP API already serves table {other} of role {owner} as {}",
                key.name
            );
            let error = SqlError::new(sqlstate::DUPLICATE_TABLE, message);
            return Err(advise(error, &format!("Choose another name, or rename {other}.")));
        }
        Ok(())
    }

    pub(super) fn check_collection_name(&self, collection: &str) -> SqlResult<()> {
        if !self.model.has_collection(collection) {
            return Ok(());
        }
        let error = SqlError::new(
            sqlstate::DUPLICATE_TABLE,
            format!("collection {collection} already exists"),
        );
        Err(advise(error, &format!("Create the table WITH ({COLLECTION} = 'another_name').")))
    }

    fn assign_collection(&mut self, key: &FullName, collection: String) -> SqlResult<()> {
        if self.model.name_collection(key) != collection {
            self.check_collection_name(&collection)?;
            self.edit_table(key, USE_COLLECTION_API)?.collection =
                (collection != imply_collection(key)).then_some(collection);
        }
        Ok(())
    }

    /// Fails unless a column of this name can be added.
    pub(super) fn require_new_column(&mut self, key: &FullName, name: &str) -> SqlResult<()> {
        let table = self.edit_table(key, USE_COLLECTION_API)?;
        if table.find_column(name).is_some() {
            return Err(report_duplicate_column(name, key));
        }
        if table.columns.len() >= COLUMNS_MAX {
            return Err(exceed("columns_max", COLUMNS_MAX));
        }
        Ok(())
    }

    fn add_column(&mut self, cursor: &mut StatementCursor<'_>, key: &FullName) -> SqlResult<()> {
        let start = *cursor;
        let name = cursor.read_name()?;
        self.require_new_column(key, &name).map_err(|error| start.locate(error))?;
        let (column_type, source) = match read_serial_type(cursor) {
            Some(integer) => (integer, ValueSource::Sequence(self.add_owned_sequence(key, &name)?)),
            None => (self.read_type(cursor)?, ValueSource::Plain),
        };
        let is_not_null = source != ValueSource::Plain;
        let column = ModelColumn {
            name: name.clone(),
            column_type,
            collation: ColumnCollation::OfType,
            is_not_null,
            source,
            stored_form: None,
        };
        self.edit_table(key, USE_COLLECTION_API)?.columns.push(column);
        self.is_stale = true;
        self.read_column_options(cursor, key, &name)
    }

    /// Reads the default and the constraints of the column `name`.
    pub(super) fn read_column_options(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        key: &FullName,
        name: &str,
    ) -> SqlResult<()> {
        while !cursor.is_done() && !cursor.is_at(",") && !cursor.is_at(")") {
            if self.apply_collation(cursor, key, name)? {
                continue;
            }
            if cursor.eat("storage") {
                self.annotate_column(cursor, key, name, AnnotationKind::Storage)?;
                continue;
            }
            if cursor.eat("compression") {
                cursor.read_name()?;
                continue;
            }
            let mut unnamed = *cursor;
            if unnamed.eat("constraint") {
                unnamed.read_name()?;
            }
            let Some(option) = unnamed.eat_any(&["not null", "null", "default", "generated"])
            else {
                self.add_constraint(cursor, key, Some(name))?;
                continue;
            };
            let start = std::mem::replace(cursor, unnamed);
            let source = match option {
                "default" => self.read_column_default(cursor, key, name)?,
                "generated" => self.read_generated(cursor, key, name)?,
                _ => {
                    self.edit_column(key, name)?.is_not_null |= option == "not null";
                    continue;
                }
            };
            // A partition's default replaces the inherited one.
            let is_partition = self.edit_table(key, USE_COLLECTION_API)?.partition_of.is_some();
            let column = self.edit_column(key, name)?;
            if std::mem::replace(&mut column.source, source) != ValueSource::Plain && !is_partition
            {
                let message = format!("multiple default values specified for column \"{name}\"");
                return Err(start.locate(SqlError::new(sqlstate::SYNTAX_ERROR, message)));
            }
        }
        Ok(())
    }

    /// Applies the `COLLATE` clause of a column, and returns whether there is one.
    fn apply_collation(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        key: &FullName,
        name: &str,
    ) -> SqlResult<bool> {
        let start = *cursor;
        if !cursor.eat("collate") {
            return Ok(false);
        }
        let column_type = self.edit_column(key, name)?.column_type.clone();
        let written = cursor.read_key()?;
        let wanted = match self.model.find_collation(&written) {
            Some(found) => found,
            None if is_linguistic(&written.name) => ColumnCollation::Linguistic,
            None => {
                let hint = "Remove it, or use an ICU collation such as \"de-x-icu\".";
                return Err(start.locate(advise(report_missing_collation(&written), hint)));
            }
        };
        if wanted != ColumnCollation::Linguistic
            && self.model.find_type_collation(&column_type).is_none()
        {
            let what = format!("the collation \"{}\" on a column of this type", written.name);
            return Err(start.locate(refuse(&what, "Use text or varchar.")));
        }
        let collation = self.model.normalize_collation(&column_type, wanted);
        self.edit_column(key, name)?.collation = collation;
        self.is_stale = true;
        Ok(true)
    }

    /// Fails if a generated column reads itself or another one, whose value would be undefined.
    fn check_generated_columns(&self, key: &FullName) -> SqlResult<()> {
        let Some(table) = self.model.tables().get(key) else { return Ok(()) };
        let is_generated =
            |column: &ModelColumn| matches!(column.source, ValueSource::Generated(_));
        for column in &table.columns {
            let ValueSource::Generated(source) = &column.source else { continue };
            let mut names =
                list_row_references(source)?.into_iter().map(|reference| reference.name);
            if let Some(name) = names.find(|name| table.find_column(name).is_some_and(is_generated))
            {
                let message =
                    format!("cannot use generated column \"{name}\" in a generation expression");
                let error = SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message);
                return Err(advise(error, "Repeat its expression."));
            }
        }
        Ok(())
    }

    /// Records the definition with which the table's last column was added.
    fn record_added_column(&mut self, key: &FullName) -> SqlResult<()> {
        let table = self.model.tables().get(key);
        let added = table.and_then(|it| Some(describe_column(&self.model, it, it.columns.last()?)));
        self.edit_table(key, USE_COLLECTION_API)?.column_edits.extend(added.map(ColumnEdit::Add));
        Ok(())
    }

    fn edit_column(&mut self, key: &FullName, name: &str) -> SqlResult<&mut ModelColumn> {
        self.edit_table(key, USE_COLLECTION_API)?.require_column(name)
    }

    /// Reads a default. `DEFAULT NULL` is stored only for a domain, whose default it overrides.
    fn read_column_default(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        key: &FullName,
        name: &str,
    ) -> SqlResult<ValueSource> {
        let column_type = self.edit_column(key, name)?.column_type.clone();
        Ok(match read_default(cursor)? {
            // Earlier versions keep the default only with the parentheses.
            ValueSource::Plain if self.model.find_domain(&column_type).is_some() => {
                ValueSource::Default("(null)".to_owned())
            }
            source => source,
        })
    }

    /// Reads what follows `GENERATED`.
    fn read_generated(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        key: &FullName,
        name: &str,
    ) -> SqlResult<ValueSource> {
        let Some(kind) = cursor.eat_any(&["always as identity", "by default as identity"]) else {
            cursor.expect("always as")?;
            let expression = read_row_expression(cursor)?;
            if !cursor.eat("stored") {
                return Err(cursor.locate(refuse("a virtual generated column", "Write STORED.")));
            }
            return Ok(ValueSource::Generated(expression));
        };
        let column = self.edit_column(key, name)?;
        if !column.column_type.is_integer() {
            let message = "identity column type must be smallint, integer, or bigint";
            return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message));
        }
        column.is_not_null = true;
        let sequence = self.read_identity_sequence(cursor, key, name)?;
        Ok(ValueSource::Identity { sequence, is_always: kind.starts_with("always") })
    }

    pub(super) fn alter_table(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        let is_optional = cursor.eat("if exists");
        let is_only = cursor.is_at("only");
        let key = cursor.read_table()?;
        let excludes_partitions = is_only && !self.model.list_partitions(&key).is_empty();
        if excludes_partitions && TRIGGER_SWITCHES.iter().any(|switch| cursor.is_at(switch)) {
            return Err(refuse("switching a trigger without its partitions", "Remove ONLY."));
        }
        if excludes_partitions && (cursor.is_at("add column") || cursor.is_at("drop column")) {
            let message = "cannot change the columns of only a partitioned table; remove ONLY";
            return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message));
        }
        if self.model.views().contains_key(&key) {
            return self.change_view(cursor, &key);
        }
        if self.model.sequences().contains_key(&key) {
            return self.change_sequence_name(cursor, &key);
        }
        if self.model.has_relation(&key) && !self.has_table(&key) {
            return self.change_index(cursor, &key);
        }
        if !self.has_table(&key) && is_app_schema(&key.schema) {
            cursor.take_until(&[]);
            return self.fail_unless(is_optional, report_missing_relation(&key));
        }
        cursor.read_list(|cursor| self.apply_table_action(cursor, &key)).map(drop)
    }

    fn apply_table_action(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        key: &FullName,
    ) -> SqlResult<()> {
        self.spend(1)?;
        let is_always_secured = self.model.is_native(key) || self.model.is_service_relation(key);
        if self.apply_inert_action(cursor, key)?
            || (is_always_secured && cursor.eat("enable row level security"))
        {
            return Ok(());
        }
        // A project file of the collection has this setting, so its SQL file cannot.
        if self.model.is_native(key)
            && self.is_strict()
            && let Some(is_on) = read_client_history(cursor)?
        {
            self.author.require_owner(&self.model, key)?;
            self.native_histories.insert(key.name.clone(), is_on);
            return Ok(());
        }
        if cursor.eat("replica identity") {
            return self.set_replica_identity(cursor, key);
        }

        if let Some(state) = eat_switch(cursor, "trigger") {
            return self.switch_triggers(cursor, key, state);
        }
        if let Some(state) = eat_switch(cursor, "rule") {
            return self.switch_rule(cursor, key, state);
        }
        if cursor.eat(super::table_renames::SET_ASIDE) {
            return self.set_rows_aside(key);
        }
        if cursor.is_at("owner to") {
            return self.change_owner(cursor, &ObjectName::Relation(key.clone()));
        }
        // Built-in tables cannot change, but adding a column that already exists changes nothing.
        let mut ahead = *cursor;
        if !is_app_schema(&key.schema)
            && ahead.eat_any(&["add column if not exists", "add if not exists"]).is_some()
        {
            let name = ahead.read_name()?;
            let known = self.compile()?.catalog().table(&key.schema, &key.name);
            if known.is_some_and(|it| it.row_type.find(&name).is_some()) {
                cursor.take_until(&[","]);
                return self.fail_unless(true, report_duplicate_column(&name, key));
            }
        }
        let table = self.edit_table(key, USE_COLLECTION_API)?;
        if let Some(switch) =
            cursor.eat_any(&["enable row level security", "disable row level security"])
        {
            table.has_row_security = switch.starts_with("enable");
            return Ok(());
        }
        if let Some(change) = OptionChange::read(cursor) {
            if self.apply_storage_parameters(cursor, key, change)?.is_some() {
                return Err(refuse(&format!("changing {COLLECTION}"), "Rename the table."));
            }
            return Ok(());
        }
        match cursor.eat_any(&["add", "drop constraint", "drop", "alter", "validate constraint"]) {
            Some("add") if TABLE_CONSTRAINTS.iter().any(|word| cursor.is_at(word)) => {
                self.add_constraint(cursor, key, None)
            }
            Some("add") => {
                cursor.eat("column");
                let is_optional = cursor.eat("if not exists");
                let mut ahead = *cursor;
                let name = ahead.read_name()?;
                if table.find_column(&name).is_none() {
                    let added = [CatalogObject::column(key, &name)];
                    self.add_objects(&added, |reader| reader.add_column(cursor, key))?;
                    if self.is_strict()
                        && matches!(self.edit_column(key, &name)?.source, ValueSource::Generated(_))
                    {
                        self.check_generated_columns(key)?;
                    }
                    return self.record_added_column(key);
                }
                cursor.take_until(&[","]);
                self.fail_unless(is_optional, report_duplicate_column(&name, key))
            }
            Some("drop constraint") => self.drop_constraint(cursor, key),
            Some("drop") => self.apply_with_partitions(cursor, key, Self::drop_column),
            Some("alter") if cursor.is_at("constraint") => self.alter_constraint(cursor, key),
            Some("alter") if changes_type(*cursor) => {
                self.apply_with_partitions(cursor, key, Self::alter_column)
            }
            Some("alter") => self.alter_column(cursor, key),
            Some(_) => self.validate_constraint(cursor, key),
            None if cursor.is_at("rename constraint") => {
                cursor.expect("rename constraint")?;
                self.rename_constraint(cursor, key)
            }
            None if cursor.is_at("rename") && !cursor.is_at("rename to") => {
                cursor.expect("rename")?;
                self.apply_with_partitions(cursor, key, Self::rename_column)
            }
            None => match (cursor.is_at("set schema"), read_new_key(cursor, key)?) {
                (true, Some(to)) if to == *key => Ok(()),
                (_, Some(to)) => self.rename_table(key, &to),
                (_, None) => Err(cursor.refuse_next("Remove this action.")),
            },
        }
    }

    /// Fails if a definition was bound to the column's current type. As in PostgreSQL, only checks,
    /// indexes and statistics are bound again for the new one.
    pub(super) fn check_retype(&mut self, key: &FullName, name: &str) -> SqlResult<()> {
        let column = CatalogObject::column(key, name);
        for dependent in self.list_dependents(&column, &[])? {
            let is_rebound = match dependent.kind {
                DefinitionKind::Check | DefinitionKind::Index => true,
                DefinitionKind::Inert(kind) => kind != PartKind::Policy,
                _ => false,
            };
            if !is_rebound {
                let message = format!(
                    "cannot alter the type of {column} because {} uses it",
                    dependent.describe()
                );
                let error = SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message);
                return Err(advise(error, "Drop that first, and create it again afterwards."));
            }
            self.revalidated.insert(dependent.parent);
        }
        Ok(())
    }

    fn alter_column(&mut self, cursor: &mut StatementCursor<'_>, key: &FullName) -> SqlResult<()> {
        cursor.eat("column");
        let name = cursor.read_name()?;
        if self.apply_stored_form(cursor, key, &name)? || self.alter_identity(cursor, key, &name)? {
            return Ok(());
        }
        let is_in_key = self.edit_table(key, USE_COLLECTION_API)?.is_key_column(&name);
        let column = self.edit_column(key, &name)?;
        let is_identity = matches!(column.source, ValueSource::Identity { .. });
        let is_computed = is_identity || matches!(column.source, ValueSource::Generated(_));
        let actions = [
            "set not null",
            "drop not null",
            "set default",
            "drop default",
            "add generated",
            "drop identity",
            "drop expression",
            "set statistics",
            "set storage",
            "set compression",
            "set ( n_distinct",
            "reset ( n_distinct",
            "set data type",
            "type",
        ];
        let fail = |code, problem| Err(SqlError::new(code, format!("column \"{name}\" {problem}")));
        match cursor.eat_any(&actions) {
            Some("drop not null") if is_in_key => {
                return fail(sqlstate::INVALID_TABLE_DEFINITION, "is in a primary key");
            }
            Some("drop not null") if is_identity => {
                return fail(sqlstate::SYNTAX_ERROR, "is an identity column");
            }
            Some("set not null") => column.is_not_null = true,
            Some("drop not null") => column.is_not_null = false,
            Some("set default" | "drop default") if is_computed => {
                return fail(sqlstate::SYNTAX_ERROR, "is an identity or generated column");
            }
            Some("set default") => {
                let source = self.read_column_default(cursor, key, &name)?;
                self.edit_column(key, &name)?.source = source;
            }
            Some("drop default") => column.source = ValueSource::Plain,
            Some("add generated") if column.source != ValueSource::Plain => {
                return fail(
                    sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
                    "already has a default value",
                );
            }
            Some("add generated") => {
                let source = self.read_generated(cursor, key, &name)?;
                self.edit_column(key, &name)?.source = source;
            }
            Some("drop identity") => {
                if !cursor.eat("if exists") && !is_identity {
                    return fail(
                        sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
                        "is not an identity column",
                    );
                }
                if is_identity {
                    column.source = ValueSource::Plain;
                    self.drop_owned_sequences(key, Some(&name));
                }
            }
            Some("drop expression") => {
                let is_generated = is_computed && !is_identity;
                if !cursor.eat("if exists") && !is_generated {
                    return fail(
                        sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
                        "is not a stored generated column",
                    );
                }
                if is_generated {
                    column.source = ValueSource::Plain;
                }
            }
            Some("set statistics") => {
                self.annotate_column(cursor, key, &name, AnnotationKind::Statistics)?
            }
            Some("set storage") => {
                self.annotate_column(cursor, key, &name, AnnotationKind::Storage)?
            }
            // This estimate only guides PostgreSQL's planner.
            Some("set ( n_distinct" | "reset ( n_distinct") => {
                cursor.take_until(&[]);
                cursor.expect(")")?;
            }
            Some("set compression") => {
                cursor.take_until(&[","]);
            }
            Some(_) => {
                let column_type = self.read_type(cursor)?;
                if is_identity && !column_type.is_integer() {
                    return fail(
                        sqlstate::INVALID_PARAMETER_VALUE,
                        "is an identity column, and must be an integer",
                    );
                }
                // Restating the type of an old column that rounds its numbers makes it keep all
                // digits. That affects no dependent object.
                let table = self.edit_table(key, USE_COLLECTION_API)?;
                if !table.inexact_columns.contains(&name)
                    || table.require_column(&name)?.column_type != column_type
                {
                    self.check_retype(key, &name)?;
                }
                self.forget_partition_comments(key, &name);
                self.keep_serial_type(key, &name);
                self.edit_column(key, &name)?.column_type = column_type;
                self.edit_table(key, USE_COLLECTION_API)?.inexact_columns.remove(&name);
                self.is_stale = true;
                self.revalidate_column(key, &name);
                self.edit_column(key, &name)?.collation = ColumnCollation::OfType;
                self.apply_collation(cursor, key, &name)?;
                if cursor.eat("using") {
                    cursor.read_expression(&[","])?;
                    self.edit_table(key, USE_COLLECTION_API)?.rewritten_columns.insert(name);
                }
            }
            None => return Err(cursor.refuse_next("Drop the column and add it again.")),
        }
        self.is_stale = true;
        Ok(())
    }
}

/// Whether what follows `ALTER` changes the type of a column.
fn changes_type(mut cursor: StatementCursor<'_>) -> bool {
    cursor.eat("column");
    cursor.read_name().is_ok() && (cursor.is_at("type") || cursor.is_at("set data type"))
}

fn report_duplicate_column(name: &str, table: &FullName) -> SqlError {
    let table = describe_key(table);
    SqlError::new(
        sqlstate::DUPLICATE_COLUMN,
        format!("column \"{name}\" of relation \"{table}\" already exists"),
    )
}

/// Whether `name` is a collation with the Unicode root order, which is the default.
pub(super) fn is_linguistic(name: &str) -> bool {
    matches!(name.split(['-', '_', '.']).next(), Some("default" | "en" | "und" | "unicode"))
}

/// Reads the `COLLATE` clause of an attribute, if there is one. It must name the default order.
pub(super) fn read_collation(cursor: &mut StatementCursor<'_>) -> SqlResult<bool> {
    let start = *cursor;
    if !cursor.eat("collate") {
        return Ok(false);
    }
    let name = cursor.read_key()?.name;
    if is_linguistic(&name) {
        return Ok(true);
    }
    let alternative = "Remove it: text sorts by the Unicode root collation, as English does.";
    Err(start.locate(refuse(&format!("the collation \"{name}\""), alternative)))
}

fn read_serial_type(cursor: &mut StatementCursor<'_>) -> Option<ColumnType> {
    let mut ahead = *cursor;
    let integer = match ahead.tokens.name()? {
        "smallserial" | "serial2" => "smallint",
        "serial" | "serial4" => "integer",
        "bigserial" | "serial8" => "bigint",
        _ => return None,
    };
    *cursor = ahead;
    Some(ColumnType { element: ElementType::BuiltIn(integer.to_owned()), is_array: false })
}

fn read_default(cursor: &mut StatementCursor<'_>) -> SqlResult<ValueSource> {
    let mut ahead = *cursor;
    if let Some(sequence) = find_sequence(ahead.take_until(&COLUMN_OPTIONS)) {
        *cursor = ahead;
        return Ok(ValueSource::Sequence(sequence));
    }
    let expression = read_default_expression(cursor)?;
    reject_subquery(&expression)?;
    if expression.eq_ignore_ascii_case("null") {
        return Ok(ValueSource::Plain);
    }
    Ok(ValueSource::Default(expression))
}

/// Reads a default up to the next column option. `NULL` can be such an option, or a part of the
/// expression as in `DEFAULT 1 + NULL`. So an expression that does not parse is extended past it.
pub(super) fn read_default_expression(cursor: &mut StatementCursor<'_>) -> SqlResult<String> {
    let mut end = *cursor;
    let first_error = match cursor.read_expression(&COLUMN_OPTIONS) {
        Ok(expression) => return Ok(expression),
        Err(error) => error,
    };
    let tokens = end.tokens.0;
    end.take_until(&COLUMN_OPTIONS);
    for _ in 0..DEFAULT_NULLS_MAX {
        if !end.is_at("null") && !end.is_at("not null") {
            break;
        }
        end.eat("not");
        end.take_until(&COLUMN_OPTIONS);
        let read = &tokens[..tokens.len() - end.tokens.0.len()];
        if let Ok(expression) = StatementCursor::new(end.text, read).read_expression(&[]) {
            *cursor = end;
            return Ok(format!("({expression})"));
        }
    }
    Err(first_error)
}

/// The sequence of an expression that is just a call of `nextval`.
fn find_sequence(expression: &str) -> Option<FullName> {
    let tokens = tokenize(expression);
    let mut call = StatementCursor::new(expression, &tokens);
    if call.read_name().ok()? != "nextval" || !call.eat("(") {
        return None;
    }
    let name = call.read_string().ok()?;
    if call.eat(": :") {
        call.read_name().ok()?;
    }
    if !call.eat(")") || !call.is_done() {
        return None;
    }
    let tokens = tokenize(&name);
    let mut name = StatementCursor::new(&name, &tokens);
    let key = name.read_key().ok()?;
    name.is_done().then_some(key)
}

/// Reads the expression of a check or a generated column.
pub(super) fn read_row_expression(cursor: &mut StatementCursor<'_>) -> SqlResult<String> {
    let start = *cursor;
    let expression = cursor.read_enclosed()?;
    reject_subquery(&expression).map_err(|error| start.locate(error))?;
    Ok(expression)
}

fn reject_subquery(expression: &str) -> SqlResult<()> {
    if CodeFacts::of_expression(expression).has(CodeFeature::Subquery) {
        return Err(refuse("a subquery in a default, check or generated column", "Use a trigger."));
    }
    Ok(())
}
