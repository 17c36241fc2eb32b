//! Computes the dependencies (*needs*) of each object in a dump or diff, which decide the order of
//! the statements. They come from resolving (*binding*) the names in its SQL, and from its column
//! types and keys. As in PostgreSQL, a function body in a string has no dependencies.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_sql::catalog::names::{BoundNames, CatalogObject};
use aerodb_sql::{FullName, SqlCatalog, SqlResult};

use super::objects::{ObjectKind, SchemaObject};
use super::routines::describe_function;
use crate::commands::dependencies::{Definition, DefinitionKind};
use crate::model::{DefinitionModel, ModelIndex, ModelTable};
use crate::planning::run_guarded;
use crate::syntax::triggers::TriggerParts;

/// The dependencies of one object in a dump or a diff.
#[derive(Clone, Debug, Default)]
pub(super) struct ObjectNeeds {
    /// Tables, views, sequences and types, which share one namespace.
    pub(super) relations: BTreeSet<FullName>,
    pub(super) columns: BTreeSet<(FullName, String)>,
    /// Overloads of user-defined functions.
    pub(super) functions: BTreeSet<CatalogObject>,
    /// Built-in and unknown functions.
    pub(super) other_calls: BTreeSet<FullName>,
    /// The error, if some of the object's SQL is invalid. The other fields may then be incomplete.
    pub(super) failure: Option<String>,
    /// How other objects refer to this one, if it is a function.
    own_function: Option<CatalogObject>,
}

impl ObjectNeeds {
    /// Whether `other` is one of these dependencies.
    pub(super) fn contains(&self, other: &SchemaObject) -> bool {
        match other.kind {
            ObjectKind::Function => {
                other.needs.own_function.as_ref().is_some_and(|it| self.functions.contains(it))
            }
            ObjectKind::Type | ObjectKind::Sequence | ObjectKind::Table | ObjectKind::View => {
                self.relations.contains(&other.key)
            }
            _ => false,
        }
    }

    fn add_column(&mut self, table: &FullName, name: &str) {
        self.relations.insert(table.clone());
        self.columns.insert((table.clone(), name.to_owned()));
    }

    fn add_names(&mut self, names: &BoundNames) {
        self.other_calls.extend(names.other_calls().iter().cloned());
        for object in names.dependencies() {
            match object {
                CatalogObject::Column { relation, name } => self.add_column(relation, name),
                CatalogObject::Function { .. } => {
                    self.functions.insert(object.clone());
                }
                _ => {
                    self.relations.insert(object.key().clone());
                }
            }
        }
    }
}

/// Binds the definitions of the kinds that pass `is_wanted`.
pub(super) fn bind_definitions(
    model: &DefinitionModel,
    catalog: &SqlCatalog,
    is_wanted: impl Fn(DefinitionKind) -> bool,
) -> SqlResult<Vec<(Definition, SqlResult<BoundNames>)>> {
    let definitions = model.list_definitions(|kind, _| is_wanted(kind));
    let bind = |definition: Definition| {
        let names = definition.bind(model, catalog);
        (definition, names)
    };
    run_guarded(|| Ok(definitions.into_iter().map(bind).collect::<Vec<_>>()))
        .map_err(|failure| failure.error)
}

/// Sets the `needs` of `objects`, which are those of `model`.
pub(super) fn add_needs(
    model: &DefinitionModel,
    catalog: &SqlCatalog,
    objects: &mut [SchemaObject],
) -> SqlResult<()> {
    // Collect the names that SQL uses. One object can contain several definitions: a table, for
    // example, has one for each column default.
    let mut bound = BTreeMap::<_, ObjectNeeds>::new();
    for (definition, names) in bind_definitions(model, catalog, |_| true)? {
        let needs = bound.entry(identify_owner(model, &definition)?).or_default();
        if definition.kind == DefinitionKind::Function {
            needs.own_function =
                definition.find_function(catalog).map(|it| catalog.identify_function(it));
        }
        match names {
            Ok(names) => needs.add_names(&names),
            Err(error) => needs.failure = Some(error.message.clone()),
        }
    }
    // Add the dependencies that appear in no expression, such as the base type of a domain.
    for object in objects {
        let identity = (object.kind, object.key.clone(), object.detail.clone());
        object.needs = bound.remove(&identity).unwrap_or_default();
        if object.kind == ObjectKind::Type {
            let base = model.domains().get(&object.key).map(|domain| &domain.base);
            let fields = model.composite_types().get(&object.key).into_iter().flatten();
            let types = fields.map(|(_, field)| field).chain(base);
            object.needs.relations.extend(types.filter_map(|it| it.named()).cloned());
        } else if object.kind == ObjectKind::Trigger {
            object.needs.relations.insert(object.key.clone());
        } else if let Some(table) = model.tables().get(&object.key) {
            add_table_needs(table, object);
        }
    }
    Ok(())
}

/// The kind, key and detail of the object whose statement contains `definition`.
/// The detail distinguishes objects with the same key, such as the policies of one table.
fn identify_owner(
    model: &DefinitionModel,
    definition: &Definition,
) -> SqlResult<(ObjectKind, FullName, String)> {
    let parent = definition.parent.clone();
    let name = definition.name.clone();
    Ok(match definition.kind {
        DefinitionKind::Policy => (ObjectKind::Policy, parent, name),
        DefinitionKind::Check => (ObjectKind::Constraint, parent, name),
        DefinitionKind::Index => {
            let table = model.tables().get(&parent);
            let index = table.and_then(|table| table.indexes.iter().find(|it| it.name == name));
            (index.map_or(ObjectKind::Index, classify_index), parent, name)
        }
        DefinitionKind::Default
        | DefinitionKind::Generated
        | DefinitionKind::PartitionKey
        | DefinitionKind::Inert(_) => (ObjectKind::Table, parent, String::new()),
        DefinitionKind::DomainDefault | DefinitionKind::DomainCheck => {
            (ObjectKind::Type, parent, String::new())
        }
        DefinitionKind::View => (ObjectKind::View, parent, String::new()),
        DefinitionKind::Function => {
            let (_, function) = describe_function(&definition.source)?;
            (ObjectKind::Function, function.key, function.detail)
        }
        DefinitionKind::Trigger => {
            let trigger = TriggerParts::read(&definition.source)?;
            (ObjectKind::Trigger, trigger.table, trigger.name)
        }
    })
}

fn classify_index(index: &ModelIndex) -> ObjectKind {
    if index.is_constraint { ObjectKind::Constraint } else { ObjectKind::Index }
}

/// Adds the dependencies of `table`, or of a part of it, that are not in an expression.
fn add_table_needs(table: &ModelTable, object: &mut SchemaObject) {
    let key = &object.key;
    let name = &object.detail;
    let needs = &mut object.needs;
    match object.kind {
        ObjectKind::Table => {
            // Its defaults can use the sequence of its parent's identity column.
            needs.relations.extend(table.partition_of.iter().map(|link| link.parent.clone()));
            for column in &table.columns {
                needs.relations.extend(column.column_type.named().cloned());
                needs.relations.extend(column.source.sequence().cloned());
            }
        }
        ObjectKind::Constraint | ObjectKind::Index => {
            needs.relations.insert(key.clone());
            for index in table.indexes.iter().filter(|it| it.name == *name) {
                for column in index.list_columns().chain(index.included.iter().map(String::as_str))
                {
                    needs.add_column(key, column);
                }
            }
        }
        ObjectKind::ForeignKey => {
            for foreign_key in table.foreign_keys.iter().filter(|it| it.name == *name) {
                needs.relations.insert(foreign_key.table.clone());
                for column in &foreign_key.columns {
                    needs.add_column(key, column);
                }
                for column in &foreign_key.referred {
                    needs.add_column(&foreign_key.table, column);
                }
            }
        }
        ObjectKind::Privileges => {
            for (_, _, column) in table.grants.list_columns() {
                needs.add_column(key, column);
            }
        }
        _ => {}
    }
}
