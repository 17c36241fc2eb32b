//! Lists the temporary tables and views of a session. They are added to a private copy of the
//! definitions, so every system relation and function describes them like other relations.
//!
//! Those of a migration are ordinary tables with a mark, and are only listed under another schema.

use std::collections::BTreeSet;
use std::sync::Arc;

use aerodb_sql::catalog::system::{LISTED_TEMPORARY_SCHEMA, SerialKind, TemporaryRelation};
use aerodb_sql::{
    ColumnSource, FullName, IndexKind, SqlResult, SqlStatement, SystemCatalog, SystemContext,
    TemporaryView,
};

use super::indexes::describe_compiled_index;
use super::namespaces::{SearchPath, list_search_schemas};
use super::relations::RelationEntry;
use crate::model::grants::GrantSet;
use crate::model::{
    AnnotationKind, ColumnType, ElementType, ModelCheck, ModelColumn, ModelSequence, ModelView,
    ObjectName, ObjectPart, PartKind, TableDeclaration, ValueSource, choose_name,
};
use crate::rendering::settings::TEMPORARY_MARK;
use crate::syntax::signatures::TEMPORARY_SCHEMA;
use crate::system_catalog::snapshot::CatalogSnapshot;

fn qualify(name: &str) -> FullName {
    FullName::new(LISTED_TEMPORARY_SCHEMA, name)
}

/// Converts a table to the form of the model, without its sequences. `base` names the types.
fn declare_table(base: &CatalogSnapshot, relation: &TemporaryRelation) -> TableDeclaration {
    let definition = &relation.table.definition;
    let mut table = TableDeclaration::default();
    let fields = base.number_fields(&relation.table.row_type);
    for (column, field) in definition.columns.iter().zip(fields) {
        // The catalog only resolves this name again, so it can stand for any type.
        let element = ElementType::BuiltIn(base.format_type(field.column_type, None));
        table.columns.push(ModelColumn {
            name: field.name,
            column_type: ColumnType { element, is_array: false },
            collation: field.collation,
            is_not_null: column.is_not_null,
            source: match &column.source {
                ColumnSource::Default(sql) => ValueSource::Default(sql.clone()),
                ColumnSource::Generated(sql) => ValueSource::Generated(sql.clone()),
                ColumnSource::Plain | ColumnSource::Identity(_) => ValueSource::Plain,
            },
            stored_form: None,
        });
    }
    for compiled in &definition.indexes {
        let mut index = describe_compiled_index(definition, compiled);
        if compiled.kind == IndexKind::Primary {
            table.primary_key = index.list_columns().map(str::to_owned).collect();
            table.primary_key_name = index.name;
        } else {
            if let Some(options) = relation.standalone_indexes.get(&index.name) {
                if options.is_hash {
                    "hash".clone_into(&mut index.method);
                }
                for (key, is_descending) in index.keys.iter_mut().zip(&options.descending) {
                    key.is_descending = *is_descending;
                }
            } else {
                index.is_constraint = true;
            }
            table.indexes.push(index);
        }
    }
    for (name, expression) in &definition.checks {
        table.checks.push(ModelCheck {
            name: name.clone(),
            expression: expression.clone(),
            is_unvalidated: false,
        });
    }
    table
}

impl CatalogSnapshot {
    /// Returns the catalog to use instead of this one, if this lacks the session's tables.
    pub(crate) fn find_session_catalog(
        &self,
        context: &mut dyn SystemContext,
    ) -> SqlResult<Option<Arc<dyn SystemCatalog>>> {
        if self.has_temporary_tables() {
            return Ok(None);
        }
        context.load_extended_catalog(&self.version, &|relations| self.copy_with_tables(relations))
    }

    fn copy_with_tables(&self, relations: &[TemporaryRelation]) -> Arc<dyn SystemCatalog> {
        let mut copy = Self {
            model: self.model.clone(),
            compiled: self.compiled.clone(),
            identities: self.identities.clone(),
            service_tables: self.service_tables.clone(),
            is_in_planner: self.is_in_planner,
            ..Self::default()
        };
        for relation in relations {
            match &relation.view {
                Some(view) => copy.add_temporary_view(relation, view),
                None => copy.add_temporary_table(relation, declare_table(self, relation)),
            }
        }
        if relations.iter().any(|relation| relation.view.is_some()) {
            copy.compile_temporary(relations);
        }
        Arc::new(copy)
    }

    fn add_temporary_view(&mut self, relation: &TemporaryRelation, view: &TemporaryView) {
        let declared = view.declare(&relation.table.definition, &relation.owner);
        let key = qualify(&declared.name);
        let listed = ModelView {
            query: view.query.clone(),
            columns: declared.columns,
            has_check_option: declared.has_check_option,
            is_check_local: declared.is_check_local,
            ..ModelView::default()
        };
        let object = ObjectName::Relation(key.clone());
        self.identities.update(&object, |identity| identity.set_id(relation.oid));
        self.temporary_owners.insert(key.clone(), relation.owner.clone());
        self.model.objects.views_mut().insert(key, listed);
    }

    /// Adds `relations` to the compiled catalog, from which the columns and dependencies of views
    /// come. A view whose permanent table is gone fails to compile, and is listed without them.
    fn compile_temporary(&mut self, relations: &[TemporaryRelation]) {
        // A relation's position says nothing about what it reads, so repeat until none is added.
        let mut pending: Vec<_> = relations.iter().collect();
        loop {
            let count = pending.len();
            pending.retain(|relation| self.compile_relation(relation).is_err());
            if pending.len() == count {
                return;
            }
        }
    }

    fn compile_relation(&mut self, relation: &TemporaryRelation) -> SqlResult<()> {
        let mut table = relation.table.definition.clone();
        LISTED_TEMPORARY_SCHEMA.clone_into(&mut table.schema);
        let Some(view) = &relation.view else { return self.compiled.add_table(table).map(drop) };
        let query = Arc::new(SqlStatement::parse(&view.query)?);
        self.compiled.add_view(view.declare(&table, &relation.owner), query)
    }

    fn add_temporary_table(&mut self, relation: &TemporaryRelation, mut table: TableDeclaration) {
        let name = &relation.table.definition.name;
        let key = qualify(name);
        for (position, kind) in &relation.serials {
            let column = &mut table.columns[*position];
            let is_taken = |chosen: &str| self.model.sequences().contains_key(&qualify(chosen));
            let sequence = qualify(&choose_name(name, &column.name, "seq", is_taken));
            let owner = Some((key.clone(), column.name.clone()));
            let options = ModelSequence {
                start: 1,
                increment: 1,
                bounds: None,
                owner,
                grants: GrantSet::EMPTY,
            };
            self.model.objects.sequences_mut().insert(sequence.clone(), options);
            self.temporary_owners.insert(sequence.clone(), relation.owner.clone());
            column.source = match kind {
                SerialKind::Serial => ValueSource::Sequence(sequence),
                SerialKind::IdentityByDefault => {
                    ValueSource::Identity { sequence, is_always: false }
                }
                SerialKind::IdentityAlways => ValueSource::Identity { sequence, is_always: true },
            };
        }
        let object = ObjectName::Relation(key.clone());
        self.identities.update(&object, |identity| identity.set_id(relation.oid));
        let parts = &mut self.identities.edit(&object).parts;
        for (column, number) in table.columns.iter().zip(1..) {
            parts.entry(ObjectPart::new(PartKind::Column, &column.name)).or_default().id = number;
        }
        self.temporary_owners.insert(key.clone(), relation.owner.clone());
        self.model.objects.tables_mut().insert(key, table.into());
    }

    pub(crate) fn has_temporary_tables(&self) -> bool {
        !self.temporary_owners.is_empty()
    }

    /// The temporary tables of a running migration.
    pub(super) fn migration_tables(&self) -> &BTreeSet<FullName> {
        self.migration_tables.get_or_init(|| {
            let marked = self.model.tables().keys().filter(|key| {
                let options =
                    self.find_annotation(key, &ObjectPart::WHOLE, AnnotationKind::Options);
                options.unwrap_or_default().iter().any(|option| option == TEMPORARY_MARK)
            });
            marked.cloned().collect()
        })
    }

    /// The schema under which the table or type `key` is listed.
    pub(crate) fn find_listed_schema<'k>(&self, key: &'k FullName) -> &'k str {
        if self.migration_tables().contains(key) { LISTED_TEMPORARY_SCHEMA } else { &key.schema }
    }

    /// The role that owns `relation`. An index or partition has the owner of its table.
    pub(crate) fn find_relation_owner(&self, relation: &RelationEntry) -> &str {
        let key = &self.find_root(self.find_root(relation)).key;
        let temporary = self.temporary_owners.get(key).map(String::as_str);
        temporary.unwrap_or_else(|| self.find_named_owner(key))
    }

    /// The schemas in which a relation is looked up. `pg_temp` is first unless `path` names it.
    pub(crate) fn list_relation_schemas<'p>(&self, path: SearchPath<'p>) -> Vec<&'p str> {
        let mut schemas = list_search_schemas(path);
        if self.has_temporary_tables() {
            match schemas.iter().position(|schema| *schema == TEMPORARY_SCHEMA) {
                Some(position) => schemas[position] = LISTED_TEMPORARY_SCHEMA,
                None => schemas.insert(0, LISTED_TEMPORARY_SCHEMA),
            }
        }
        schemas
    }

    /// The relation that an unqualified `name` means in the session.
    pub(crate) fn search_relation(
        &self,
        name: &str,
        path: SearchPath<'_>,
    ) -> Option<&RelationEntry> {
        let mut schemas = self.list_relation_schemas(path).into_iter();
        schemas.find_map(|schema| self.relations().find(schema, name))
    }
}
