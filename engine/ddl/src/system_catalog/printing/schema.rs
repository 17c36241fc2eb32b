//! Implements [`DefinitionSchema`] for a catalog snapshot. The expression printer in
//! `aerodb_sql::print` uses it to look up relations, types and functions, and to decide which
//! names need a schema prefix.

use aerodb_sql::catalog::system::LISTED_TEMPORARY_SCHEMA;
use aerodb_sql::print::{
    DeclaredField, DefinitionSchema, FunctionSignature, RelationShape, UserTypeShape,
};
use aerodb_sql::{FullName, ObjectClass, QualifiedName};

use super::EMPTY_PATH;
use crate::model::names::EXTENSIONS_SCHEMA;
use crate::rendering::render_type;
use crate::system_catalog::declarations::PG_CATALOG;
use crate::system_catalog::objects::{
    ParameterMode, RoutineEntry, SearchPath, list_search_schemas,
};
use crate::system_catalog::snapshot::CatalogSnapshot;

/// A snapshot, as a reader with this search path sees it.
pub(crate) struct VisibleSchema<'s> {
    pub(crate) catalog: &'s CatalogSnapshot,
    pub(crate) path: SearchPath<'s>,
}

/// Whether `schema` is on the search path. As in Supabase, the default path includes `extensions`.
pub(super) fn is_on_path(schema: &str, path: SearchPath<'_>) -> bool {
    (path.is_none() && schema == EXTENSIONS_SCHEMA) || list_search_schemas(path).contains(&schema)
}

/// Returns the inputs and outputs of `routine`. Without output parameters, the return type is the
/// only output.
pub(super) fn describe_signature(
    catalog: &CatalogSnapshot,
    routine: &RoutineEntry,
) -> FunctionSignature {
    let header = catalog.read_header(routine);
    let mut signature =
        FunctionSignature { key: routine.key.clone(), ..FunctionSignature::default() };
    for parameter in &header.parameters {
        let type_name = catalog.print_type(parameter.type_oid, EMPTY_PATH);
        let field = DeclaredField { name: parameter.name.clone(), type_name };
        if parameter.mode.is_input() {
            signature.inputs.push(field.clone());
        }
        if !matches!(parameter.mode, ParameterMode::In | ParameterMode::Variadic) {
            signature.outputs.push(field);
        }
        signature.is_variadic |= parameter.mode == ParameterMode::Variadic;
        // The defaults of built-in functions are unknown here, so all their parameters count as
        // optional. This is safe because the binder has already checked the call.
        signature.default_count +=
            usize::from(parameter.default.is_some() || routine.function().is_none());
    }
    if signature.outputs.is_empty() {
        let type_name = catalog.print_type(header.result, EMPTY_PATH);
        signature.outputs.push(DeclaredField { name: String::new(), type_name });
    }
    signature
}

impl DefinitionSchema for VisibleSchema<'_> {
    fn find_relation(&self, name: &QualifiedName) -> Option<FullName> {
        Some(self.catalog.relations().resolve(name)?.key.clone())
    }

    fn find_type(&self, name: &QualifiedName) -> Option<(FullName, UserTypeShape)> {
        let entry = self.catalog.types().resolve(name)?;
        let shape = match entry.kind {
            "e" => UserTypeShape::Enum,
            "c" => UserTypeShape::Composite,
            _ => UserTypeShape::Domain(render_type(
                &self.catalog.model.domains().get(&entry.key)?.base,
            )),
        };
        Some((entry.key.clone(), shape))
    }

    fn find_functions(&self, name: &QualifiedName) -> Vec<FunctionSignature> {
        let routines = self.catalog.search_routines(name.schema.as_deref(), &name.name, None);
        let non_system = routines.into_iter().filter(|routine| routine.key.schema != PG_CATALOG);
        non_system.map(|routine| describe_signature(self.catalog, routine)).collect()
    }

    fn describe_relation(&self, key: &FullName) -> Option<RelationShape<'_>> {
        let catalog = self.catalog;
        let columns = catalog.list_columns(catalog.find_relation(key)?).iter();
        if let Some(view) = catalog.model.views().get(key) {
            let columns = columns.map(|column| column.name.clone()).collect();
            return Some(RelationShape::View { query: &view.query, columns });
        }
        let fields = columns.map(|column| DeclaredField {
            name: column.name.clone(),
            type_name: catalog.format_type(column.column_type, EMPTY_PATH),
        });
        Some(RelationShape::Table(fields.collect()))
    }

    fn locate(&self, key: &FullName, operand: Option<&FullName>) -> FullName {
        self.catalog.locate(key, operand)
    }

    fn is_visible(&self, class: ObjectClass, key: &FullName) -> bool {
        let catalog = self.catalog;
        let FullName { schema, name } = key;
        let visible_keys: Vec<&FullName> = match class {
            ObjectClass::Relation => {
                Vec::from_iter(catalog.search_relation(name, self.path).map(|it| &it.key))
            }
            ObjectClass::Type => {
                Vec::from_iter(catalog.types().search(name, self.path).map(|it| &it.key))
            }
            _ => catalog
                .search_routines(None, name, self.path)
                .into_iter()
                .map(|it| &it.key)
                .collect(),
        };
        // If nothing matches, the schema alone decides, because the catalog does not list the
        // operators and some of the types of extensions.
        let is_searched = schema == LISTED_TEMPORARY_SCHEMA || is_on_path(schema, self.path);
        is_searched && (visible_keys.is_empty() || visible_keys.contains(&key))
    }
}
