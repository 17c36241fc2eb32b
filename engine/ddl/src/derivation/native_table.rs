//! Translates one SQL table into its *native* form: the JSON Schema, references, indexes and
//! policies of its collection. Defaults, checks and triggers are left to the SQL interpreter.
//!
//! A table's *layout* maps its columns to document fields. A *reference* is the document store's
//! own kind of foreign key, which can point only to a document ID.

use std::sync::Arc;

use aerodb_engine::sql::{BUCKETS_COLLECTION, OBJECTS_COLLECTION};
use aerodb_proto::{NativeTable, SqlClosedAccess};
use aerodb_sql::FullName;
use aerodb_sql::base::sqlstate;
use serde_json::{Map, json};

use super::foreign_keys::{compares_columns, is_service_key, stores_numbers};
use super::index_forms::{note_unused, request_forms};
use super::role_access::{add_grants, exclude_custom_roles};
use super::row_constraints::{adapt_constraints, lacks_native_form};
use super::search_indexes::add_search_indexes;
use crate::model::grants::{GrantObject, GrantSet};
use crate::model::plan::PlanNote;
use crate::model::table_parts::{ForeignKey, ROW_OPERATIONS};
use crate::model::{DefinitionModel, ModelColumn, ModelTable, TableDeclaration, is_key};
use crate::translation::indexes::{IndexRequest, translate_indexes};
use crate::translation::layout::TableLayout;
use crate::translation::policies::{
    DatabaseFacts, list_closed_access, restrict_access, translate_access,
};
use crate::translation::references::{has_integer_ids, is_sql_key, list_distinct_keys};

/// The native form of a table.
#[derive(Clone, Debug, Default)]
pub(crate) struct TableTranslation {
    pub(crate) native: NativeTable,
    /// What differs from PostgreSQL, or has no native form.
    pub(crate) notes: Vec<PlanNote>,
    /// The constraints that a generated trigger enforces.
    pub(crate) row_constraints: Vec<String>,
    /// How PostgreSQL responds to the operations that no native policy allows.
    pub(crate) closed_access: Vec<SqlClosedAccess>,
}

pub(super) fn translate_table(facts: &DatabaseFacts<'_>, table: &TableLayout) -> TableTranslation {
    let model = facts.model;
    let mut notes = Vec::new();
    let mut native = table.describe_collection();
    native.schema = describe_documents(table).into();
    native.indexes = translate_indexes(facts, table, request_indexes(model, table), &mut notes);
    let mut translation = TableTranslation { native, notes, ..TableTranslation::default() };
    add_policies(facts, table, &mut translation);
    translation.notes.extend_from_slice(&table.key_notes);
    add_search_indexes(&table.declaration, &mut translation);
    adapt_constraints(model, &table.declaration, &mut translation);
    note_unused(model, facts.catalog, &table.declaration, &mut translation);
    translation
}

/// The policies of `storage.objects`, and the closed operations on files and buckets.
pub(super) fn translate_files(facts: &DatabaseFacts<'_>) -> TableTranslation {
    let mut translation = TableTranslation::default();
    OBJECTS_COLLECTION.clone_into(&mut translation.native.name);
    if !facts.model.file_policies.is_empty()
        && let Some(files) = facts.find_table(&FullName::new("storage", "objects"))
    {
        add_policies(facts, &files, &mut translation);
    } else {
        translation.closed_access = list_storage_denials(facts, OBJECTS_COLLECTION);
    }
    translation.closed_access.extend(list_storage_denials(facts, BUCKETS_COLLECTION));
    translation
}

/// The errors on `collection` for the roles that lack `USAGE` on the schema `storage`.
fn list_storage_denials(facts: &DatabaseFacts<'_>, collection: &str) -> Vec<SqlClosedAccess> {
    let roles = facts.user_roles.iter().map(String::as_str).chain(["anon", "authenticated"]);
    let denied = roles.filter(|role| !facts.model.can_use_storage(role));
    let denials = denied.map(|role| SqlClosedAccess {
        collection: collection.to_owned(),
        role: role.to_owned(),
        operations: ROW_OPERATIONS.map(str::to_owned).into(),
        sqlstate: sqlstate::INSUFFICIENT_PRIVILEGE.to_string(),
        message: "permission denied for schema storage".to_owned(),
        is_function_denial: false,
    });
    denials.collect()
}

/// Translates the table's grants and row-level security into native policies, and records the
/// operations that they leave closed.
fn add_policies(
    facts: &DatabaseFacts<'_>,
    table: &TableLayout,
    translation: &mut TableTranslation,
) {
    let TableTranslation { native, notes, closed_access, .. } = translation;

    // An empty list of served schemas says that the API hides `public`, and `None` is the default.
    // The list only selects the wording of a note.
    let served = facts.model.api_settings.hides_public.then(Vec::new);
    let extra_restrictions = Vec::new();
    let (access, restriction_notes) =
        restrict_access(facts, table, served.as_deref(), extra_restrictions);
    notes.extend(restriction_notes);
    native.policies = translate_access(facts, table, &access, notes);

    // A write that a role has the privilege for, but that no policy opens, is recorded as
    // admitting no rows. For `storage.objects`, that entry does not depend on the policies.
    let is_storage_objects = table.collection.is_empty();
    let granting_policies: &[_] = if is_storage_objects { &[] } else { &native.policies };
    *closed_access = list_closed_access(facts, table, &native.name, &access, granting_policies);
    // In PostgreSQL, `authenticated` does not include the users with custom roles.
    exclude_custom_roles(&mut native.policies);
}

/// The layout of a table, of a native collection or of `storage.objects`.
pub(super) fn find_layout(model: &DefinitionModel, key: &FullName) -> Option<Arc<TableLayout>> {
    let mut table = model.tables().get(key).cloned().or_else(|| declare_implicit(model, key))?;
    // A partition lacks its parent's policies, so clients must reach it through the parent.
    if table.partition_of.is_some() {
        table.grants = GrantSet::default();
        table.policies.clear();
        table.has_row_security = true;
    }
    let mut layout = TableLayout::new(model, key, table.clone());
    for foreign_key in list_distinct_keys(model, &table) {
        if !is_service_key(foreign_key) && !needs_lookup(model, &table, foreign_key) {
            layout.add_reference(model, foreign_key);
        }
    }
    add_grants(model, &mut layout);
    Some(Arc::new(layout))
}

/// A stand-in declaration for `storage.objects` or for a collection that SQL did not create, so
/// that policies can refer to it.
fn declare_implicit(model: &DefinitionModel, key: &FullName) -> Option<ModelTable> {
    let mut table = TableDeclaration { has_row_security: true, ..TableDeclaration::default() };
    if is_key(key, "storage", "objects") {
        table.policies.clone_from(&model.file_policies);
        table.grants.grant(GrantObject::Itself, model.list_file_grants());
    } else if model.is_native(key) {
        let id_type = if has_integer_ids(model, key) { "bigint" } else { "text" };
        table.columns =
            vec![ModelColumn { is_not_null: true, ..ModelColumn::of_type("id", id_type) }];
        table.primary_key = vec!["id".to_owned()];
    } else {
        return None;
    }
    Some(table.into())
}

/// The JSON Schema. It allows null, because the interpreter checks `NOT NULL` after triggers.
fn describe_documents(table: &TableLayout) -> String {
    let fields = table.fields.iter().filter(|field| field.name != "id");
    let properties: Map<_, _> =
        fields.map(|field| (field.name.clone(), field.describe_values())).collect();
    if properties.is_empty() {
        return String::new();
    }
    json!({ "type": "object", "properties": properties }).to_string()
}

/// Whether `key` cannot be a native reference, because it does not point to a document ID or is
/// stored as a number. SQL then enforces it by searching for the referencing rows.
fn needs_lookup(model: &DefinitionModel, table: &ModelTable, key: &ForeignKey) -> bool {
    key.partition.is_some()
        || is_sql_key(model, key)
        || stores_numbers(model, table, key)
        || compares_columns(model, table, key)
}

/// The declared indexes, followed by those that foreign keys need.
fn request_indexes(model: &DefinitionModel, layout: &TableLayout) -> Vec<IndexRequest> {
    let table = &layout.declaration;
    let declared = table.indexes.iter().filter(|index| !lacks_native_form(model, table, index));
    let mut requests: Vec<_> =
        declared.flat_map(|index| request_forms(model, table, index)).collect();
    let declared_count = requests.len();
    for key in table.foreign_keys.iter().filter(|key| needs_lookup(model, table, key)) {
        let lookup = IndexRequest::on_columns(layout, format!("{}_rows", key.name), &key.columns);
        let serves = |index: &IndexRequest| {
            index.condition.is_none() && index.keys.starts_with(&lookup.keys)
        };

        // The keys of several partitions share one index.
        if key.partition.is_some() && requests.iter().any(serves) {
            continue;
        }
        // No extra index is needed if the primary key or a declared index starts with the columns.
        if !table.primary_key.starts_with(&key.columns)
            && !requests[..declared_count].iter().any(serves)
        {
            requests.push(lookup);
        }
    }
    requests
}
