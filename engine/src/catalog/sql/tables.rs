//! Collections as tables: their columns, the fields that store them, and their indexes. *Native*
//! indexes and references are those of the document engine, as opposed to their SQL definitions.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use aerodb_proto::sql_column_declaration::Source;
use aerodb_proto::{
    Collection, Index, IndexState, SqlCollation, SqlColumn, SqlColumnSource, SqlDeferral,
    SqlForeignKey, SqlIndexKey, SqlTableDeclaration, SqlTableSchema,
};
use aerodb_sql::base::sqlstate;
use aerodb_sql::catalog::names::quote_always;
use aerodb_sql::{
    ColumnDefinition, ColumnSource, DomainColumn, ErrorKind, ExpressionKey, FullName,
    IndexDefinition, IndexKind, SqlCatalog, SqlError, SqlResult, SqlTable, SqlType,
    TableDefinition, TableField, TextOrder,
};

use super::errors::with_hint;
use super::{CONVERTED_COLUMN, FORMER_COLUMN};
use crate::base::limits::Limits;
use crate::catalog::partitions::{decode_link, decode_scheme};
use crate::document::index::has_key_function;
use crate::document::json::{self, Value};
use crate::document::sql_values::StoredForm;

/// The field of a document's ID.
pub(crate) const ID_FIELD: &str = "id";

/// The data behind a table: a user collection, or a view of a system collection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TableKind {
    /// A user collection.
    #[default]
    Collection,
    /// `auth.users`, a view of `_users`.
    AuthUsers,
    /// `storage.objects`, a view of `_objects`.
    StorageObjects,
    /// `auth.identities`, a view of the identities inside the documents of `_users`.
    AuthIdentities,
    /// `auth.mfa_factors`, a view of the public part of the factors in the documents of `_users`.
    AuthFactors,
    /// `auth.sessions`, a view of `_sessions`.
    AuthSessions,
    /// `storage.buckets`, a view of `_buckets`.
    StorageBuckets,
    /// `cron.job`, a view of `_cron_jobs`.
    CronJobs,
    /// `cron.job_run_details`, a view of `_cron_runs`.
    CronRuns,
    /// `supabase_migrations.schema_migrations`, a view of the ledger in `_sql_migrations`.
    MigrationHistory,
    /// `vault.secrets`, a view of `_vault_secrets`.
    VaultSecrets,
    /// `vault.decrypted_secrets`, which adds the plaintext.
    DecryptedSecrets,
}

impl TableKind {
    /// Whether every write to such a table fires its triggers.
    pub(crate) fn can_have_triggers(self) -> bool {
        matches!(
            self,
            Self::Collection | Self::AuthUsers | Self::AuthSessions | Self::StorageObjects
        ) || self.is_part_of_user()
    }

    /// Whether its rows are stored inside the documents of users.
    pub(crate) fn is_part_of_user(self) -> bool {
        matches!(self, Self::AuthIdentities | Self::AuthFactors)
    }
}

/// Where and how a column is stored.
#[derive(Clone, Debug)]
pub(crate) struct ColumnStorage {
    pub(crate) field: String,
    pub(crate) form: StoredForm,
    /// Whether numbers that exceed 64 bits are stored exactly instead of rounded.
    pub(crate) is_exact: bool,
}

/// A table and the collection that stores it. Until it is added to a catalog, `Table` is the
/// [`TableDefinition`].
#[derive(Clone, Debug, Default)]
pub struct MappedTable<Table = Arc<SqlTable>> {
    /// The table as the interpreter sees it.
    pub table: Table,
    /// The name of the collection.
    pub collection: String,
    /// Whether this is a user collection or a view of a system collection.
    pub kind: TableKind,
    /// Whether SQL skips the policy that hides tables of unexposed schemas from the API.
    pub is_internal: bool,
    /// How each column is stored.
    pub(crate) columns: Vec<ColumnStorage>,
    /// The column whose field [`FORMER_COLUMN`] reads. It reads as `NULL` meanwhile.
    pub(super) retyped_column: Option<usize>,
    /// The result of [`MappedTable::map_for_writes`].
    written_table: OnceLock<Box<MappedTable>>,
    /// Whether JSON `null` and the text of `json` have their own stored form.
    pub(crate) keeps_json_verbatim: bool,
    /// The columns that a document's ID is derived from.
    pub(crate) primary_key: Vec<usize>,
    primary_key_name: String,
    /// For each of `TableDefinition::indexes`, the ID of the native index that implements it, or
    /// `None` if the document ID does.
    native_indexes: Vec<Option<u32>>,
    /// Unique constraints that include the ID column. They always hold, so they need no native
    /// index.
    implied_keys: Vec<IndexDefinition>,
    constraint_names: BTreeMap<String, String>,
    foreign_keys: Vec<SqlForeignKey>,
    pub(super) referenced_by: Vec<String>,
    pub(crate) deferrable: BTreeMap<String, SqlDeferral>,
    is_materialized: bool,
    /// The column compilation error, if any. If set, the table cannot be read or written.
    pub(crate) column_failure: Option<SqlError>,
    /// The trigger compilation error, if any. If set, the table cannot be written.
    pub(crate) trigger_failure: Option<SqlError>,
    /// Whether its definition can read a request setting. It is computed at its first use, and
    /// later catalogs that share the table keep it.
    pub(super) reads_request: OnceLock<bool>,
}

impl MappedTable {
    /// The ID of the collection. It can be a placeholder for a view of a system collection.
    pub fn id(&self) -> u32 {
        self.table.definition.id
    }

    /// Rejects writes to a table whose columns, checks or triggers do not all compile.
    ///
    /// # Errors
    /// `55000` if one of the table's stored definitions does not compile.
    pub fn check_writable(&self) -> SqlResult<()> {
        self.check_readable()?;
        self.trigger_failure.as_ref().map_or(Ok(()), |cause| Err(self.refuse("a trigger", cause)))
    }

    pub(crate) fn check_readable(&self) -> SqlResult<()> {
        self.column_failure
            .as_ref()
            .map_or(Ok(()), |cause| Err(self.refuse("a column or check", cause)))
    }

    fn refuse(&self, what: &str, cause: &SqlError) -> SqlError {
        let message = format!(
            "table \"{}\" is unavailable because {what} does not compile: {}",
            self.table.definition.name, cause.message
        );
        let error = SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .with_kind(ErrorKind::Unsupported);
        with_hint(error, "Create the missing object, or replace or drop the definition.")
    }

    /// The column that is stored as the document's ID.
    pub fn id_column(&self) -> Option<usize> {
        self.columns.iter().position(|column| column.field == ID_FIELD)
    }

    /// The ID column, if it is a `numeric` without a scale, whose equal values can have different
    /// IDs.
    pub fn decimal_id_column(&self) -> Option<usize> {
        let columns = &self.table.definition.columns;
        self.id_column().filter(|at| columns[*at].column_type == SqlType::Numeric(None))
    }

    /// The schema and name under which SQL sees the collection's ID counter as a sequence.
    pub fn id_sequence(&self) -> Option<(&str, &str)> {
        Some((self.table.definition.schema.as_str(), self.table.definition.id_sequence.as_deref()?))
    }

    /// The document field that stores `field`.
    pub fn field_name<'a>(&'a self, field: &'a TableField) -> &'a str {
        match field {
            TableField::Column(at) => &self.columns[*at].field,
            TableField::Undeclared(name) => name,
        }
    }

    /// The column or undeclared field that a top-level document field stores.
    pub fn find_column(&self, document_field: &str) -> Option<TableField> {
        self.resolve_field(&self.table.definition, document_field)
    }

    /// The ID of the native index behind `definition.indexes[position]`. `None` stands for the
    /// document ID.
    pub fn native_index(&self, position: usize) -> Option<u32> {
        self.native_indexes.get(position).copied().flatten()
    }

    /// Whether the native index `index_id` is that of a composite primary key whose equal values
    /// always derive the same document ID.
    pub(crate) fn is_index_of_derived_ids(&self, index_id: u32) -> bool {
        use SqlType::*;
        let definition = &self.table.definition;
        let has_one_spelling = |at: &usize| {
            let column_type = &definition.columns[*at].column_type;
            matches!(column_type, Int2 | Int4 | Int8 | Uuid | Text | Varchar(_))
        };
        let mut indexes = definition.indexes.iter().zip(&self.native_indexes);
        self.primary_key.len() > 1
            && self.primary_key.iter().all(has_one_spelling)
            && indexes.any(|(index, id)| index.kind == IndexKind::Primary && *id == Some(index_id))
    }

    /// The name by which SQL knows a native index or reference.
    pub fn constraint_name<'a>(&'a self, native_index_name: &'a str) -> &'a str {
        self.constraint_names.get(native_index_name).map_or(native_index_name, String::as_str)
    }

    /// The foreign keys that a native reference does not enforce, or not completely.
    pub(crate) fn foreign_keys(&self) -> &[SqlForeignKey] {
        &self.foreign_keys
    }

    /// The collections whose [`Self::foreign_keys`] point to this table.
    pub fn referenced_by(&self) -> &[String] {
        &self.referenced_by
    }

    /// Adapts `limits` to this table's documents, whose JSON columns can contain any key.
    pub(crate) fn adjust_limits(&self, limits: &Limits) -> Limits {
        let allows_any_nested_names = !self.table.definition.is_schemaless;
        // Never round here: new values were already rounded for their columns, and stored values
        // must not change.
        Limits { allows_any_nested_names, keeps_digits: true, ..limits.clone() }
    }

    /// If a column is being retyped, returns the table as rows are written to it: that column has
    /// its field, and [`FORMER_COLUMN`] has none.
    #[inline]
    pub(crate) fn map_for_writes(&self) -> Option<&Self> {
        let retyped = self.retyped_column?;
        Some(self.written_table.get_or_init(|| {
            let mut columns = self.columns.clone();
            let former = columns.len() - 1;
            columns[retyped].field.clone_from(&self.columns[former].field);
            CONVERTED_COLUMN.clone_into(&mut columns[former].field);
            Box::new(Self { columns, ..self.clone() })
        }))
    }

    /// Whether a column has a composite type, or is an array of one.
    pub fn has_composite_columns(&self) -> bool {
        self.table.definition.columns.iter().any(|column| is_composite(&column.column_type))
    }

    /// Whether its rows are in the collections of its partitions.
    #[inline]
    pub fn is_partitioned(&self) -> bool {
        self.table.definition.partitioning.is_some()
    }

    /// Whether it is partitioned, or a partition.
    #[inline]
    pub fn is_in_partition_tree(&self) -> bool {
        self.is_partitioned() || self.table.definition.partition_of.is_some()
    }

    /// Whether this table stores a materialized view.
    pub fn is_materialized(&self) -> bool {
        self.is_materialized
    }

    /// The name of the primary key constraint.
    pub fn primary_key_name(&self) -> &str {
        &self.primary_key_name
    }
}

impl<Table> MappedTable<Table> {
    fn resolve_field(&self, definition: &TableDefinition, field: &str) -> Option<TableField> {
        let is_stored = |column: &ColumnStorage| column.form != StoredForm::Computed;
        let declared = self.columns.iter().position(|it| it.field == field && is_stored(it));
        if let Some(at) = declared {
            return Some(TableField::Column(at));
        }
        let is_undeclared = definition.is_schemaless
            && !field.starts_with('_')
            && !field.contains('.')
            && definition.columns.iter().all(|column| column.name != field);
        is_undeclared.then(|| TableField::Undeclared(field.to_owned()))
    }
}

/// A table before it is added to a catalog.
pub(crate) type TableDraft = MappedTable<TableDefinition>;

impl TableDraft {
    pub(crate) fn new(id: u32, schema: &str, name: &str) -> Self {
        let schema = schema.to_owned();
        Self {
            table: TableDefinition { id, schema, name: name.to_owned(), ..Default::default() },
            primary_key_name: format!("{name}_pkey"),
            ..Self::default()
        }
    }

    /// Replaces the definition with the table that `register` compiles from it.
    pub(super) fn compile(
        self,
        register: impl FnOnce(TableDefinition) -> SqlResult<Arc<SqlTable>>,
    ) -> SqlResult<MappedTable> {
        Ok(MappedTable {
            table: register(self.table)?,
            collection: self.collection,
            kind: self.kind,
            is_internal: self.is_internal,
            columns: self.columns,
            retyped_column: self.retyped_column,
            written_table: OnceLock::new(),
            keeps_json_verbatim: self.keeps_json_verbatim,
            primary_key: self.primary_key,
            primary_key_name: self.primary_key_name,
            native_indexes: self.native_indexes,
            implied_keys: self.implied_keys,
            constraint_names: self.constraint_names,
            foreign_keys: self.foreign_keys,
            referenced_by: self.referenced_by,
            deferrable: self.deferrable,
            is_materialized: self.is_materialized,
            column_failure: self.column_failure,
            trigger_failure: self.trigger_failure,
            reads_request: OnceLock::new(),
        })
    }

    /// An empty table with the name that `collection` has in SQL.
    fn named_after(collection: &Collection) -> Self {
        let stored = collection.sql_table.as_deref();
        let schema = stored.map(|table| &*table.schema).filter(|schema| !schema.is_empty());
        let name = stored.map(|table| &*table.name).filter(|name| !name.is_empty());
        Self::new(collection.id, schema.unwrap_or("public"), name.unwrap_or(&collection.name))
    }

    /// The table of a user collection. `catalog` resolves types.
    pub(crate) fn describe(collection: &Collection, catalog: &SqlCatalog) -> SqlResult<Self> {
        let stored = collection.sql_table.as_deref();
        let mut draft = match stored.filter(|table| table.defines_table()) {
            Some(table) => Self::describe_columns(collection, table, catalog)?,
            None => Self::describe_schemaless(collection),
        };
        if let Some(table) = stored {
            let checks = table.checks.iter().map(|it| (it.name.clone(), it.expression.clone()));
            draft.table.checks = checks.collect();
            let domains = table.domain_columns.iter().filter_map(|it| {
                let position =
                    draft.table.columns.iter().position(|column| column.name == it.column)?;
                let domain = FullName::new(&it.domain_schema, &it.domain_name);
                Some(DomainColumn { position, domain, is_array: it.is_array })
            });
            draft.table.domain_columns = domains.collect();
            draft.constraint_names.clone_from(&table.constraint_names);
            draft.foreign_keys.clone_from(&table.foreign_keys);
            draft.referenced_by.clone_from(&table.referenced_by);
            draft.deferrable.clone_from(&table.deferrable);
            draft.table.is_partitioned = table.partitioning.is_some();
            draft.table.partitioning = table.partitioning.as_ref().map(decode_scheme);
            draft.table.partition_of = table.partition_of.as_ref().map(decode_link);
            // A materialized view is stored as a table, and is recognized by its generated guard
            // trigger.
            let mut functions = table.triggers.iter().filter_map(|source| {
                aerodb_sql::SqlStatement::parse(source).ok()?.trigger_function()
            });
            draft.is_materialized =
                functions.any(|it| it.schema == "aerodb_guards" && it.name == "materialized_view");
            if !table.primary_key_name.is_empty() {
                draft.primary_key_name.clone_from(&table.primary_key_name);
            }
        }
        draft.add_indexes(&collection.indexes);
        if let Some(declaration) = stored.and_then(|table| table.declaration.as_ref()) {
            draft.add_declaration(declaration);
        }
        Ok(draft)
    }

    /// Adds what only the declaration records, from feature level 10.
    fn add_declaration(&mut self, declaration: &SqlTableDeclaration) {
        let definition = &mut self.table;
        definition.is_partitioned |= declaration.partitioning.is_some();
        for partition in declaration.partitioning.iter().flat_map(|it| &it.partitions) {
            let name = partition.name.clone().unwrap_or_default();
            if partition.bound.is_none() || !partition.condition.is_empty() {
                definition.shared_partitions.push(aerodb_sql::SharedPartition {
                    name: FullName::new(name.schema, name.name),
                    condition: partition.bound.is_some().then(|| partition.condition.clone()),
                });
            }
        }
        if let Some(index) = declaration.indexes.iter().find(|it| it.is_primary)
            && !self.deferrable.contains_key(&index.name)
        {
            let fields = index.keys.iter().map(|key| {
                let at = definition.columns.iter().position(|it| it.name == key.source);
                at.map(TableField::Column)
            });
            let fields: Option<Vec<_>> = fields.collect();
            definition.indexed_key = fields.unwrap_or_default();
        }
        let render = |key: &SqlIndexKey| {
            let source =
                if key.is_expression { key.source.clone() } else { quote_always(&key.source) };
            match &key.named_collation {
                Some(it) => format!(
                    "({source}) collate {}.{}",
                    quote_always(&it.schema),
                    quote_always(&it.name)
                ),
                None => source,
            }
        };
        for index in
            declaration.indexes.iter().filter(|it| it.is_unique || !it.operators.is_empty())
        {
            if index.keys.iter().any(|key| key.is_expression)
                || index.condition.is_some()
                || !definition.has_unique_index(&index.name)
            {
                definition.expression_keys.push(ExpressionKey {
                    name: index.name.clone(),
                    expressions: index.keys.iter().map(render).collect(),
                    operators: index.operators.clone(),
                    predicate: index.condition.clone(),
                    has_equal_nulls: index.has_equal_nulls,
                });
            }
        }
    }

    /// Adds a nullable column without a default.
    pub(crate) fn add_column(
        &mut self,
        name: &str,
        column_type: SqlType,
        field: &str,
        form: StoredForm,
    ) {
        self.table.columns.push(ColumnDefinition {
            name: name.to_owned(),
            column_type,
            is_not_null: false,
            source: ColumnSource::Plain,
        });
        self.columns.push(ColumnStorage { field: field.to_owned(), form, is_exact: false });
    }

    /// The table of a collection without SQL columns. It declares only the fields whose SQL type
    /// differs from their stored JSON: the ID, references to integer IDs, and date-times.
    pub(crate) fn describe_schemaless(collection: &Collection) -> Self {
        let mut draft = Self::named_after(collection);
        draft.table.is_schemaless = true;
        let id_name = if collection.id_name.is_empty() { ID_FIELD } else { &collection.id_name };
        if collection.integer_ids {
            draft.add_column(id_name, SqlType::Int8, ID_FIELD, StoredForm::IntegerId);
        } else {
            // Dynamic, so that it compares with both `text` and `uuid`.
            draft.add_column(id_name, SqlType::Dynamic, ID_FIELD, StoredForm::TextId);
            draft.table.declared_types = vec![aerodb_sql::BaseType::DocumentId.into()];
        }
        draft.primary_key = vec![0];
        let references = list_references(collection).filter(|(_, is_integer)| *is_integer);
        let references =
            references.map(|(field, _)| (field, SqlType::Dynamic, StoredForm::IntegerId));
        let date_times = list_date_times(collection).into_iter();
        let date_times = date_times.map(|field| (field, SqlType::TimestampTz, StoredForm::Plain));
        for (field, column_type, form) in references.chain(date_times) {
            if let Some(TableField::Undeclared(_)) = draft.resolve_field(&draft.table, field) {
                draft.add_column(field, column_type, field, form);
            }
        }
        draft
    }

    fn describe_columns(
        collection: &Collection,
        table: &SqlTableSchema,
        catalog: &SqlCatalog,
    ) -> SqlResult<Self> {
        let mut draft = Self::named_after(collection);
        // The form needs feature level 10, at which the leader gives every table a declaration.
        draft.keeps_json_verbatim = table.declaration.is_some();
        for column in &table.columns {
            let column_type = catalog.parse_type(&column.sql_type)?;
            let mut declared = catalog.parse_declared_type(&column.sql_type)?;
            match column.collation() {
                SqlCollation::OfType => {}
                SqlCollation::Linguistic => declared.collation = TextOrder::Inherited,
                SqlCollation::Bytes => declared.collation = TextOrder::Bytes,
            }
            if let Some(named) = &column.named_collation {
                declared.collation =
                    TextOrder::from_locale(&named.locale, !named.is_nondeterministic)?;
            }
            draft.table.declared_types.push(declared);
            let is_id = matches!(&table.primary_key[..], [only] if *only == column.name);
            let field = match column.field.as_str() {
                _ if is_id => ID_FIELD,
                "" => &column.name,
                field => field,
            };
            if column.name == FORMER_COLUMN
                && let Some(at) = draft.columns.iter().position(|other| other.field == field)
            {
                CONVERTED_COLUMN.clone_into(&mut draft.columns[at].field);
                draft.retyped_column = Some(at);
            }
            let is_taken = draft.columns.iter().any(|other| other.field == field);
            if is_taken || !is_id && (field == ID_FIELD || field.starts_with('_')) {
                let message = format!("column \"{}\" cannot be stored as {field:?}", column.name);
                return Err(SqlError::new(sqlstate::DUPLICATE_COLUMN, message));
            }
            let reference = list_references(collection).find(|(path, _)| *path == field);
            let is_integer = matches!(column_type, SqlType::Int2 | SqlType::Int4 | SqlType::Int8);
            // IDs, and references to them, are stored as strings. The boolean in `reference` says
            // whether the referenced collection has integer IDs.
            let form = match reference {
                _ if column.stores_integer_id || is_id && is_integer => StoredForm::IntegerId,
                _ if is_id => StoredForm::TextId,
                Some((_, true)) => StoredForm::IntegerId,
                Some(_) if !matches!(column_type, SqlType::Array(_)) => StoredForm::TextId,
                _ => StoredForm::Plain,
            };
            // An ID from the collection's counter is assigned after `NOT NULL` is checked, so such
            // a column must be declared nullable.
            let uses_id_counter = is_id
                && collection.integer_ids
                && column.expression.is_empty()
                && column.source() != SqlColumnSource::Plain;
            let is_key = table.primary_key.contains(&column.name);
            if uses_id_counter {
                let usual = || format!("{}_{}_seq", draft.table.name, column.name);
                let name = find_column_sequence(table, &column.name).unwrap_or_else(usual);
                draft.table.id_sequence = Some(name);
            }
            let is_exact = column.is_exact;
            draft.columns.push(ColumnStorage { field: field.to_owned(), form, is_exact });
            draft.table.columns.push(ColumnDefinition {
                name: column.name.clone(),
                column_type,
                is_not_null: (column.not_null || is_key) && !uses_id_counter,
                source: read_source(column)?,
            });
        }
        for name in &table.primary_key {
            let at = table.columns.iter().position(|column| column.name == *name);
            draft.primary_key.push(at.ok_or_else(|| {
                SqlError::new(
                    sqlstate::UNDEFINED_COLUMN,
                    format!("column \"{name}\" named in key does not exist"),
                )
            })?);
        }
        for key in &table.implied_keys {
            // List the ID column first, because only it can be used to look up rows.
            let names = table.primary_key.iter().chain(&key.other_columns);
            let positions = names.map(|name| table.columns.iter().position(|it| it.name == *name));
            let fields: Option<Vec<_>> = positions.map(|at| at.map(TableField::Column)).collect();
            draft.implied_keys.extend(fields.map(|fields| IndexDefinition {
                name: key.name.clone(),
                fields,
                kind: IndexKind::Unique,
                is_partial: false,
            }));
        }
        Ok(draft)
    }

    /// Declares the primary key, and the native indexes whose fields are all columns.
    pub(crate) fn add_indexes(&mut self, indexes: &[Index]) {
        let key: Vec<_> = self.primary_key.iter().copied().map(TableField::Column).collect();
        if !key.is_empty() {
            let (name, fields) = (self.primary_key_name.clone(), key.clone());
            let kind = IndexKind::Primary;
            self.table.indexes.push(IndexDefinition { name, fields, kind, is_partial: false });
            self.native_indexes.push(None);
        }
        for index in indexes {
            let is_partial = !index.filter.is_empty();
            if index.state() == IndexState::Failed
                || index.replaces != 0
                || is_partial && !index.unique
            {
                continue;
            }
            // Map each indexed path to a column. An indexed expression is represented as an
            // undeclared field, because `ON CONFLICT` without a target must still see its index.
            let fields = index.fields.iter().map(|it| {
                let path = it.path.trim_end_matches(".$nulls").trim_end_matches(".$interval");
                let path = path.trim_end_matches(".$ascii");
                // The index of a `citext` column holds its values in lowercase.
                if let Some(field) = path.strip_suffix(".$lower")
                    && let Some(TableField::Column(at)) = self.resolve_field(&self.table, field)
                    && self.table.columns[at].column_type == SqlType::Citext
                {
                    return Some(TableField::Column(at));
                }
                let is_unique_path = index.unique && path.contains('.');
                let expression =
                    (has_key_function(path) || is_unique_path).then(|| path.to_owned());
                expression
                    .map(TableField::Undeclared)
                    .or_else(|| self.resolve_field(&self.table, path))
            });
            let Some(fields) = fields.collect::<Option<Vec<_>>>().filter(|all| !all.is_empty())
            else {
                continue;
            };
            // A unique index on exactly the composite primary key is treated as that key's index.
            // It detects duplicates among documents whose IDs were supplied rather than derived
            // from the key. A key of one interval has such an index too.
            let is_interval_id = index.fields.iter().all(|it| it.path == "id.$interval");
            if (key.len() > 1 || is_interval_id) && fields == key && index.unique && !is_partial {
                self.native_indexes[0] = Some(index.id);
                self.constraint_names.insert(index.name.clone(), self.primary_key_name.clone());
                continue;
            }
            let name = self.constraint_names.get(&index.name).unwrap_or(&index.name).clone();
            let kind = if index.unique { IndexKind::Unique } else { IndexKind::Plain };
            self.table.indexes.push(IndexDefinition { name, fields, kind, is_partial });
            self.native_indexes.push(Some(index.id));
        }
        self.native_indexes.extend(self.implied_keys.iter().map(|_| None));
        self.table.indexes.append(&mut self.implied_keys);
    }
}

/// The columns of the primary key that `table` declares. Unlike its `primary_key`, which determines
/// the document ID, this includes a key that is stored as a unique index.
pub fn list_key_columns(table: &SqlTableSchema) -> Vec<String> {
    let mut indexes = table.declaration.iter().flat_map(|declaration| &declaration.indexes);
    match indexes.find(|index| index.is_primary) {
        Some(index) => index.keys.iter().map(|key| key.source.clone()).collect(),
        None => table.primary_key.clone(),
    }
}

fn read_source(column: &SqlColumn) -> SqlResult<ColumnSource> {
    let expression = column.expression.clone();
    Ok(match SqlColumnSource::try_from(column.source) {
        Err(_) => {
            let message = format!("column \"{}\" was defined by a newer version", column.name);
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
        Ok(SqlColumnSource::Identity) => ColumnSource::Identity(expression),
        Ok(_) if expression.is_empty() => ColumnSource::Plain,
        Ok(SqlColumnSource::Plain) => ColumnSource::Plain,
        Ok(SqlColumnSource::Default) => ColumnSource::Default(expression),
        Ok(SqlColumnSource::Generated) => ColumnSource::Generated(expression),
    })
}

/// The declared name of the sequence that fills `column`. Renaming the table keeps that name.
fn find_column_sequence(table: &SqlTableSchema, column: &str) -> Option<String> {
    let declared = table.declaration.as_ref()?.columns.iter().find(|it| it.name == column)?;
    match declared.source.as_ref()? {
        Source::NextValue(key) | Source::IdentityByDefault(key) | Source::IdentityAlways(key) => {
            Some(key.name.clone())
        }
        Source::DefaultExpression(_) | Source::GeneratedExpression(_) => None,
    }
}

/// The field of each reference, and whether its target has integer IDs.
fn list_references(collection: &Collection) -> impl Iterator<Item = (&str, bool)> {
    collection.indexes.iter().filter_map(|index| {
        Some((index.fields.first()?.path.as_str(), index.reference.as_ref()?.integer_ids))
    })
}

/// The top-level fields that an enforced JSON Schema restricts to one date-time or null.
fn list_date_times(collection: &Collection) -> Vec<&str> {
    let fields = collection.date_time_fields();
    let schema = collection.schema.as_deref().filter(|schema| {
        !fields.is_empty() && schema.validation() == aerodb_proto::Validation::Strict
    });
    let Some(schema) = schema.and_then(|it| json::parse(&it.json, &json::STORED).ok()) else {
        return Vec::new();
    };
    let is_scalar = |name: &Value| matches!(name.as_str(), Some("string" | "null"));
    let is_date_time = |field: &&str| {
        let property = schema.get("properties").and_then(|properties| properties.get(field));
        property.and_then(|property| property.get("type")).is_some_and(|types| {
            types.as_array().map_or_else(|| is_scalar(types), |all| all.iter().all(is_scalar))
        })
    };
    fields.iter().map(String::as_str).filter(is_date_time).collect()
}

pub(super) fn is_composite(column_type: &SqlType) -> bool {
    match column_type {
        SqlType::Array(element) => is_composite(element),
        other => matches!(other, SqlType::Row(_)),
    }
}
