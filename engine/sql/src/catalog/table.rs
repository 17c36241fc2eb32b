//! Tables as the interpreter sees them, with their checks, defaults and generated columns.

use std::sync::{Arc, OnceLock};

use crate::base::{FullName, ProfiledTable, SqlResult, sqlstate};
use crate::catalog::expression_keys::{ExpressionKey, KeySearch};
use crate::catalog::partitions::{PartitionLink, PartitionScheme, SharedPartition};
use crate::syntax::commands::definitions::parse_standalone;
use crate::syntax::keywords::{ColumnSource, IndexKind};
use crate::syntax::program::ProgramSyntax;
use crate::syntax::tokens::tokenize;
use crate::value::{DeclaredDomain, DeclaredType, RowType, SqlType, UNDECLARED_FIELDS};

/// The system column with a row's key. Unlike `ctid`, it needs privileges only on the primary key.
pub const DOCUMENT_ID_COLUMN: &str = "aerodb document id";

/// What the host declares about a collection.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TableDefinition {
    /// The host's id of the collection.
    pub id: u32,
    /// The schema, such as `public` or `auth`.
    pub schema: String,
    /// The name.
    pub name: String,
    /// The typed columns.
    pub columns: Vec<ColumnDefinition>,
    /// The declared types of the leading columns. `domain_columns` adds to them.
    pub declared_types: Vec<DeclaredType>,
    /// Whether documents can have other fields, which are dynamically typed.
    pub is_schemaless: bool,
    /// The name and the SQL expression of each check constraint.
    pub checks: Vec<(String, String)>,
    /// The primary key, unique constraints and other indexes.
    pub indexes: Vec<IndexDefinition>,
    /// The columns of a primary key that `indexes` lists as a unique index, because the host does
    /// not store rows under it. Empty if that key is deferrable, and so can hold duplicates.
    pub indexed_key: Vec<TableField>,
    /// The columns whose domain is checked before triggers run. `checks` applies it again later.
    pub domain_columns: Vec<DomainColumn>,
    /// The unique and exclusion constraints that `indexes` lacks, or does not describe fully.
    pub expression_keys: Vec<ExpressionKey>,
    /// Whether its rows belong to partitions.
    pub is_partitioned: bool,
    /// How its rows are assigned to partitions, if those are tables.
    pub partitioning: Option<PartitionScheme>,
    /// Set if it is a partition.
    pub partition_of: Option<PartitionLink>,
    /// The partitions whose rows it stores itself, until the leader converts it.
    pub shared_partitions: Vec<SharedPartition>,
    /// The name of the sequence that stands for the counter from which the host assigns IDs.
    pub id_sequence: Option<String>,
}

impl TableDefinition {
    /// The columns of the primary key, however it is stored. Empty if no such key identifies rows.
    pub(crate) fn list_key_fields(&self) -> &[TableField] {
        match self.indexes.iter().find(|index| index.kind == IndexKind::Primary) {
            Some(index) => &index.fields,
            None => &self.indexed_key,
        }
    }

    /// The position of the key column whose default is the host's counter. That column is declared
    /// nullable, because it has no default expression.
    pub(crate) fn find_serial_key(&self) -> Option<usize> {
        self.id_sequence.as_ref()?;
        let key = self.indexes.iter().find(|index| index.kind == IndexKind::Primary)?;
        let [TableField::Column(at)] = key.fields[..] else { return None };
        Some(at)
    }

    fn parse_expression(&self, source: &str, columns: &[&str]) -> SqlResult<ProgramSyntax> {
        let mut program = parse_standalone(&tokenize(source)?, columns)?;
        // Columns are the expression's variables. The label lets it write `table.column`.
        program.variables.iter_mut().for_each(|it| it.label = Some(self.name.clone()));
        program.column_types = self.list_declared_types();
        Ok(program)
    }

    fn list_declared_types(&self) -> Vec<DeclaredType> {
        let mut declared = self.declared_types.clone();
        declared.resize(self.columns.len(), DeclaredType::default());
        for column in &self.domain_columns {
            declared[column.position].domain = Some(DeclaredDomain {
                key: Arc::new(column.domain.clone()),
                is_array: column.is_array,
            });
        }
        declared
    }

    /// Whether an index enforces the constraint `name`.
    pub fn has_unique_index(&self, name: &str) -> bool {
        self.indexes.iter().any(|index| index.name == name && index.kind != IndexKind::Plain)
    }
}

/// A column whose type is a domain, or an array of one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DomainColumn {
    /// The position of the column.
    pub position: usize,
    /// The schema and name of the domain.
    pub domain: FullName,
    /// Whether the column is an array of the domain.
    pub is_array: bool,
}

/// A typed column.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ColumnDefinition {
    /// The name.
    pub name: String,
    /// The type.
    pub column_type: SqlType,
    /// Whether `NULL` is refused.
    pub is_not_null: bool,
    /// Where values come from that a statement does not give.
    pub source: ColumnSource,
}

/// An index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IndexDefinition {
    /// The name of the index or its constraint.
    pub name: String,
    /// The indexed fields.
    pub fields: Vec<TableField>,
    /// What it guarantees.
    pub kind: IndexKind,
    /// Whether it has only the rows that meet a condition.
    pub is_partial: bool,
}

/// A table in a catalog.
#[derive(Debug)]
pub struct SqlTable {
    /// What the host declared.
    pub definition: TableDefinition,
    /// The columns, followed by [`UNDECLARED_FIELDS`] if the table is schemaless.
    pub row_type: Arc<RowType>,
    pub(crate) field_types: Vec<SqlType>,
    /// The [`TableField`] of each column, for lists that borrow their fields.
    pub(crate) column_fields: Vec<TableField>,
    /// For each column, its parsed default or generation expression.
    pub(crate) sources: Vec<Option<ProgramSyntax>>,
    /// The check constraints, sorted by name, which is the order in which PostgreSQL tests them.
    pub(crate) checks: Vec<(String, ProgramSyntax)>,
    /// One for each of the `expression_keys` without an index.
    pub(crate) key_searches: Vec<KeySearch>,
    /// The partitioned table that it is, or is a partition of.
    pub(crate) partition_root: Option<FullName>,
    /// The condition of each shared partition, which is parsed when it is first needed.
    partition_conditions: Vec<OnceLock<SqlResult<ProgramSyntax>>>,
    /// Whether its rows come from the system catalog instead of the host.
    pub(crate) is_system: bool,
    /// The positions of the columns that [`crate::catalog::system::PRINT_FUNCTION`] computes.
    pub(crate) printed_columns: Vec<usize>,
    /// Whether its rows are kept by the session instead of the host.
    pub(crate) is_temporary: bool,
    /// Set if it has no rows, and stands for this temporary view.
    pub(crate) view: Option<Arc<super::SqlView>>,
}

impl SqlTable {
    /// Its schema and name.
    pub fn full_name(&self) -> FullName {
        FullName::new(&self.definition.schema, &self.definition.name)
    }

    pub(crate) fn new(definition: TableDefinition) -> SqlResult<Self> {
        let columns = definition.columns.iter().map(|it| (it.name.clone(), it.column_type.clone()));
        let rest = definition.is_schemaless.then(|| (UNDECLARED_FIELDS.to_owned(), SqlType::Jsonb));
        let row_type = RowType::with_declared(
            columns.chain(rest).collect(),
            &definition.list_declared_types(),
        )?;
        let names: Vec<_> = row_type.fields.iter().map(|(name, _)| name.as_str()).collect();
        let parse = |source: &str, names: &[&str]| definition.parse_expression(source, names);
        let sources = definition.columns.iter().map(|column| match &column.source {
            ColumnSource::Plain => Ok(None),
            ColumnSource::Identity(source) if source.is_empty() => Ok(None),
            ColumnSource::Default(source) | ColumnSource::Identity(source) => {
                parse(source, &[]).map(Some)
            }
            ColumnSource::Generated(source) => parse(source, &names).map(Some),
        });
        let sources = sources.collect::<SqlResult<_>>()?;
        let checks = definition
            .checks
            .iter()
            .map(|(name, source)| Ok((name.clone(), parse(source, &names)?)));
        let mut checks = checks.collect::<SqlResult<Vec<_>>>()?;
        checks.sort_by(|a, b| a.0.cmp(&b.0));
        let field_types =
            row_type.fields.iter().map(|(_, field_type)| field_type.clone()).collect();
        let keys = definition.expression_keys.iter();
        let key_searches = keys
            .filter(|key| !definition.has_unique_index(&key.name))
            .map(|key| KeySearch::new(&definition, key, |source| parse(source, &names)))
            .collect::<SqlResult<_>>()?;
        let partition_root = match (&definition.partition_of, &definition.partitioning) {
            (Some(link), _) => Some(link.parent.clone()),
            (None, Some(_)) => Some(FullName::new(&definition.schema, &definition.name)),
            (None, None) => None,
        };
        let column_fields = (0..definition.columns.len()).map(TableField::Column).collect();
        Ok(Self {
            partition_root,
            partition_conditions: definition
                .shared_partitions
                .iter()
                .map(|_| OnceLock::new())
                .collect(),
            definition,
            row_type,
            field_types,
            column_fields,
            key_searches,
            sources,
            checks,
            is_system: false,
            printed_columns: Vec::new(),
            is_temporary: false,
            view: None,
        })
    }

    /// Declares a relation of a [`crate::catalog::system::SystemLibrary`].
    pub fn new_system(definition: TableDefinition, printed_columns: Vec<usize>) -> SqlResult<Self> {
        Ok(Self { is_system: true, printed_columns, ..Self::new(definition)? })
    }

    pub(crate) fn new_temporary(definition: TableDefinition) -> SqlResult<Self> {
        let mut table = Self { is_temporary: true, ..Self::new(definition)? };
        let checks = table.checks.iter_mut().map(|(_, check)| check);
        table.sources.iter_mut().flatten().chain(checks).for_each(|it| it.is_transient = true);
        Ok(table)
    }

    /// Parses an expression of the table's columns.
    pub(crate) fn parse_row_expression(&self, source: &str) -> SqlResult<ProgramSyntax> {
        let names: Vec<_> = self.row_type.fields.iter().map(|(name, _)| &**name).collect();
        self.definition.parse_expression(source, &names)
    }

    /// The condition for the rows of the shared partition at position `at`.
    pub(crate) fn load_partition_condition(&self, at: usize) -> SqlResult<&ProgramSyntax> {
        let parsed = self.partition_conditions[at].get_or_init(|| {
            let partitions = &self.definition.shared_partitions;
            let source = partitions[at].condition.clone().unwrap_or_else(|| {
                SharedPartition::render_default_condition(
                    partitions.iter().filter_map(|it| it.condition.clone()),
                )
            });
            self.parse_row_expression(&source)
        });
        parsed.as_ref().map_err(Clone::clone)
    }

    /// The column or undeclared field `name`.
    pub fn find_field(&self, name: &str) -> SqlResult<TableField> {
        match self.definition.columns.iter().position(|column| column.name == name) {
            Some(column) => Ok(TableField::Column(column)),
            None if self.definition.is_schemaless => Ok(TableField::Undeclared(name.to_owned())),
            None => bail!(
                sqlstate::UNDEFINED_COLUMN,
                "column \"{name}\" of relation \"{}\" does not exist",
                self.definition.name
            ),
        }
    }

    /// `schema.name`.
    pub fn qualified_name(&self) -> String {
        format!("{}.{}", self.definition.schema, self.definition.name)
    }

    pub(crate) fn name_field<'t>(&'t self, field: &'t TableField) -> &'t str {
        match field {
            TableField::Column(at) => &self.definition.columns[*at].name,
            TableField::Undeclared(name) => name,
        }
    }

    /// The field under which an [`IndexDefinition`] lists the result of `functions` on `field`,
    /// such as `email.$lower` for `lower(email)`.
    pub(crate) fn find_index_field(
        &self,
        field: &TableField,
        functions: &[ScanFunction],
    ) -> TableField {
        functions.iter().fold(field.clone(), |key, function| {
            TableField::Undeclared(format!("{}.${}", self.name_field(&key), function.name()))
        })
    }

    /// Fails if a statement cannot give a value for `field`.
    pub(crate) fn check_assignable(
        &self,
        field: &TableField,
        overrides_identity: bool,
    ) -> SqlResult<()> {
        let TableField::Column(at) = field else { return Ok(()) };
        let column = &self.definition.columns[*at];
        match column.source {
            ColumnSource::Plain | ColumnSource::Default(_) => Ok(()),
            ColumnSource::Identity(_) if overrides_identity => Ok(()),
            ColumnSource::Identity(_) | ColumnSource::Generated(_) => {
                bail!(
                    sqlstate::GENERATED_ALWAYS,
                    "column \"{}\" can only be set to DEFAULT",
                    column.name
                )
            }
        }
    }

    /// The number of values in a row.
    pub fn width(&self) -> usize {
        self.field_types.len()
    }
}

/// A column, or a field of a schemaless collection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TableField {
    /// A declared column, by position.
    Column(usize),
    /// A top-level field that is not declared. Its values are [`crate::SqlValue::Json`].
    Undeclared(String),
}

/// A function of a text column that an index can have as its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScanFunction {
    /// `lower`.
    Lower,
    /// `upper`.
    Upper,
    /// `btrim` with one argument.
    Trim,
}

impl ScanFunction {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Lower => "lower",
            Self::Upper => "upper",
            Self::Trim => "trim",
        }
    }
}

impl ProfiledTable for SqlTable {
    fn qualified_name(&self) -> String {
        SqlTable::qualified_name(self)
    }

    fn name_parts(&self) -> (&str, &str) {
        (self.definition.schema.as_str(), self.definition.name.as_str())
    }
}
