//! How a collection stores the rows of a table: each row is a document, each column a field, and
//! the primary key determines the document ID.

use std::ops::Deref;

use aerodb_proto::{NativeTable, NewReference};
use aerodb_sql::FullName;

use super::columns::ColumnField;
use super::policies::TableAccess;
use crate::model::columns::ColumnKind;
use crate::model::names::is_id_name;
use crate::model::plan::PlanNote;
use crate::model::table_parts::IntegerForm;
use crate::model::{DefinitionModel, ModelTable, TableDeclaration, format_origin};

/// What identifies the rows of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowKey {
    /// One column of integers.
    Integer,
    /// One other column.
    Text,
    /// Several columns.
    Several,
    /// The table has no primary key.
    Absent,
}

/// A table with the fields and references that store it, and the access that roles have to it.
#[derive(Clone)]
pub struct TableLayout {
    /// Its schema and name.
    pub key: FullName,
    /// The name of its collection. It is empty for a built-in table such as `storage.objects`.
    pub collection: String,
    /// What its document IDs are made of.
    pub row_key: RowKey,
    /// One for each column.
    pub fields: Vec<ColumnField>,
    /// Where the table is defined, for notes to the user.
    pub place: String,
    pub(crate) declaration: ModelTable,
    pub(crate) references: Vec<NewReference>,
    /// Notes about the foreign keys that no native reference enforces.
    pub(crate) key_notes: Vec<PlanNote>,
    pub(crate) access: TableAccess,
}

impl Deref for TableLayout {
    type Target = TableDeclaration;

    fn deref(&self) -> &TableDeclaration {
        &self.declaration
    }
}

impl TableLayout {
    /// The layout without references and grants.
    pub(crate) fn new(model: &DefinitionModel, key: &FullName, declaration: ModelTable) -> Self {
        let row_key = match &declaration.primary_key[..] {
            [_] if model.find_integer_id(&declaration).is_some() => RowKey::Integer,
            [name] if declaration.find_column(name).is_some() => RowKey::Text,
            [] | [_] => RowKey::Absent,
            _ => RowKey::Several,
        };
        let is_stored = model.tables().contains_key(key) || model.is_native(key);
        Self {
            key: key.clone(),
            collection: if is_stored { model.name_collection(key) } else { String::new() },
            row_key,
            fields: list_fields(model, &declaration),
            place: format_origin(declaration.origin),
            references: Vec::new(),
            key_notes: Vec::new(),
            access: TableAccess::new(&declaration),
            declaration,
        }
    }

    /// The name of the primary key column that is stored as the document ID, unless it is `id`.
    pub fn id_name(&self) -> Option<&str> {
        find_id_name(&self.declaration)
    }

    /// The position of a column, and of its field.
    pub fn find_position(&self, column: &str) -> Option<usize> {
        self.columns.iter().position(|it| it.name == column)
    }

    pub(crate) fn find_field(&self, column: &str) -> Option<&ColumnField> {
        self.fields.get(self.find_position(column)?)
    }

    /// Its collection without a JSON Schema, indexes and policies.
    pub(crate) fn describe_collection(&self) -> NativeTable {
        NativeTable {
            name: self.collection.clone(),
            integer_ids: self.row_key == RowKey::Integer,
            id_name: self.id_name().unwrap_or_default().to_owned(),
            references: self.references.clone(),
            ..NativeTable::default()
        }
    }
}

/// Returns the name of a single-column primary key, if rows can show the document ID under that
/// name instead of `id`.
fn find_id_name(table: &ModelTable) -> Option<&str> {
    match &table.primary_key[..] {
        [name] if name != "id" && is_id_name(name) => Some(name),
        _ => None,
    }
}

/// Chooses the name and JSON kind of the field that stores each column.
fn list_fields(model: &DefinitionModel, table: &ModelTable) -> Vec<ColumnField> {
    let mut fields: Vec<ColumnField> = Vec::with_capacity(table.columns.len());
    for (column, name) in table.columns.iter().zip(table.list_field_names()) {
        let mut field = ColumnField::new(model, name, column);
        // A single-column primary key is stored as the document ID. The option `aerodb.stored_as`
        // gives another integer column the same form, which a reference requires.
        if table.primary_key == [column.name.as_str()] {
            field.kind = if field.kind == ColumnKind::Integer {
                ColumnKind::IntegerId
            } else {
                ColumnKind::Text
            };
        } else if model.find_stored_form(table, column) == Some(IntegerForm::Id) {
            field.kind = ColumnKind::IntegerId;
        }
        fields.push(field);
    }
    fields
}
