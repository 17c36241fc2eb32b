//! Infers the relationships of views as PostgREST does: a view takes part in a foreign key if it
//! has an unchanged copy of the key's column.

use std::sync::Arc;

use aerodb_engine::Catalog;
use aerodb_engine::sql::TableKind;
use aerodb_engine::sql::interpreter::{RowType, UNDECLARED_FIELDS};
use serde_json::json;

use crate::error::RestError;
use crate::relations::{ForeignKey, has_key_over, no_table, not_related, tables};
use aerodb_api_core::postgrest_query::EmbeddedResource;
use aerodb_api_core::sql::EXPOSED_SCHEMA;

/// A table or a view in the exposed schema.
#[derive(Clone)]
pub(super) struct RowSource {
    pub(super) name: String,
    pub(super) row_type: Arc<RowType>,
    /// For each column that copies one of a table, the collection's ID and that column's name.
    pub(super) origins: Vec<Option<(u32, String)>>,
}

/// How the rows of `target` belong to a parent row.
pub(super) struct SourceLink {
    pub(super) target: RowSource,
    pub(super) parent_column: String,
    pub(super) target_column: String,
    /// A table between the two, with its columns for the parent and for the target.
    pub(super) junction: Option<(String, [String; 2])>,
    pub(super) is_to_one: bool,
    /// The names by which a hint can choose it. Errors suggest the first one.
    hints: Vec<String>,
}

/// A foreign key between two tables.
struct TableKey {
    native: ForeignKey,
    constraint: String,
    /// The collection and the column that refer.
    from: (u32, String),
    /// The collection and the column that are referred to.
    to: (u32, String),
}

impl RowSource {
    pub(super) fn find(catalog: &Catalog, name: &str) -> Option<Self> {
        let schema = catalog.sql();
        if let Some(view) = schema.catalog().view(EXPOSED_SCHEMA, name) {
            let (row_type, origins) = (view.row_type.clone(), view.origins.clone());
            return Some(Self { name: name.to_owned(), row_type, origins });
        }
        let table = schema.catalog().table(EXPOSED_SCHEMA, name)?;
        let mapped = schema.mapped(table).ok().filter(|it| it.kind == TableKind::Collection)?;
        let fields = table.row_type.fields().iter();
        let origins = fields.map(|(column, _)| Some((mapped.id(), column.clone()))).collect();
        Some(Self { name: name.to_owned(), row_type: table.row_type.clone(), origins })
    }

    /// The names under which it shows a column of a table.
    fn list_copies(&self, column: &(u32, String)) -> Vec<String> {
        let fields = || self.row_type.fields().iter().zip(&self.origins);
        let copies = fields().filter(|(_, origin)| origin.as_ref() == Some(column));
        let mut names: Vec<_> = copies.map(|((name, _), _)| name.clone()).collect();
        let has_undeclared = fields().any(|((name, _), origin)| {
            name == UNDECLARED_FIELDS && origin.as_ref().is_some_and(|it| it.0 == column.0)
        });
        if names.is_empty() && has_undeclared {
            names.push(column.1.clone());
        }
        names
    }
}

fn list_keys(catalog: &Catalog) -> Vec<TableKey> {
    let mut keys = Vec::new();
    for collection in tables(catalog) {
        for native in ForeignKey::all(collection) {
            let Some(target) = catalog.get(&native.target) else { continue };
            let id_name = if target.id_name.is_empty() { "id" } else { target.id_name.as_str() };
            let index = collection.indexes.iter().find(|index| {
                index.reference.is_some()
                    && index.fields.first().is_some_and(|field| field.path == native.column)
            });
            let names = collection.sql_table.as_ref().map(|table| &table.constraint_names);
            let declared = names.zip(index).and_then(|(names, index)| names.get(&index.name));
            keys.push(TableKey {
                constraint: declared.cloned().unwrap_or_else(|| native.constraint()),
                from: (collection.id, native.name.clone()),
                to: (target.id, id_name.to_owned()),
                native,
            });
        }
    }
    keys
}

/// The links along `key`, from the referring side if it `is_forward`.
fn follow_key(
    key: &TableKey,
    is_forward: bool,
    parent: &RowSource,
    target: &RowSource,
) -> Vec<SourceLink> {
    let (near, far) = if is_forward { (&key.from, &key.to) } else { (&key.to, &key.from) };
    let mut links = Vec::new();
    for parent_column in parent.list_copies(near) {
        for target_column in target.list_copies(far) {
            links.push(SourceLink {
                target: target.clone(),
                hints: vec![key.constraint.clone(), parent_column.clone(), target_column.clone()],
                parent_column: parent_column.clone(),
                target_column,
                junction: None,
                is_to_one: is_forward || key.native.is_unique,
            });
        }
    }
    links
}

/// The links through a table whose key consists of references to both.
fn list_junctions(
    catalog: &Catalog,
    keys: &[TableKey],
    parent: &RowSource,
    target: &RowSource,
) -> Vec<SourceLink> {
    let mut links = Vec::new();
    for near in keys {
        let Some(parent_column) = parent.list_copies(&near.to).into_iter().next() else { continue };
        let Some(junction) = catalog.get(&near.native.table) else { continue };
        for far in keys.iter().filter(|far| far.from.0 == near.from.0 && far.from != near.from) {
            if let Some(target_column) = target.list_copies(&far.to).into_iter().next()
                && has_key_over(junction, &near.native.column, &far.native.column)
            {
                let columns = [near.from.1.clone(), far.from.1.clone()];
                links.push(SourceLink {
                    target: target.clone(),
                    parent_column: parent_column.clone(),
                    target_column,
                    junction: Some((junction.name.clone(), columns)),
                    is_to_one: false,
                    hints: vec![junction.name.clone()],
                });
            }
        }
    }
    links
}

/// The links to tables that `name` selects as a foreign key's column or constraint.
fn list_named(
    catalog: &Catalog,
    keys: &[TableKey],
    parent: &RowSource,
    name: &str,
) -> Vec<SourceLink> {
    let mut links = Vec::new();
    for key in keys {
        let is_constraint = key.constraint == name;
        if (is_constraint || parent.list_copies(&key.from).iter().any(|column| column == name))
            && let Some(target) = RowSource::find(catalog, &key.native.target)
        {
            let found = follow_key(key, true, parent, &target).into_iter();
            links.extend(found.filter(|link| is_constraint || link.parent_column == name));
        }
        if is_constraint
            && links.is_empty()
            && let Some(target) = RowSource::find(catalog, &key.native.table)
        {
            links.extend(follow_key(key, false, parent, &target));
        }
    }
    links
}

/// The source `name`. With `may_suggest`, a refusal names a similar table.
pub(super) fn find_source(
    catalog: &Catalog,
    name: &str,
    may_suggest: bool,
) -> Result<RowSource, RestError> {
    if let Some(source) = RowSource::find(catalog, name) {
        return Ok(source);
    }
    let Some(problem) = catalog.sql().find_view_problem(EXPOSED_SCHEMA, name) else {
        return Err(no_table(catalog, name, may_suggest));
    };
    let error = RestError::new(500, "55000", format!("view \"{name}\" does not compile"))
        .hint("create the object that it needs, or replace or drop the view");
    Err(if may_suggest { error.details(problem.message.as_str()) } else { error })
}

/// The one link from `parent` that `wanted` means.
pub(super) fn find_link(
    catalog: &Catalog,
    parent: &RowSource,
    wanted: &EmbeddedResource,
    may_suggest: bool,
) -> Result<SourceLink, RestError> {
    let (keys, name) = (list_keys(catalog), wanted.target.as_str());
    let hint = wanted.hint.as_ref().filter(|hint| *hint != name);
    let is_hinted = |link: &SourceLink| hint.is_none_or(|hint| link.hints.contains(hint));
    let mut links = Vec::new();
    if let Some(target) = RowSource::find(catalog, name) {
        for key in &keys {
            // A relation's own name leads to the rows that refer to the parent.
            if target.name != parent.name {
                links.extend(follow_key(key, true, parent, &target));
            }
            links.extend(follow_key(key, false, parent, &target));
        }
        links.retain(is_hinted);
        if links.is_empty() {
            links = list_junctions(catalog, &keys, parent, &target);
            links.retain(is_hinted);
        }
    }
    if links.is_empty() {
        links = list_named(catalog, &keys, parent, name);
    }
    if links.len() > 1 {
        return Err(report_ambiguous(&parent.name, name, &links));
    }
    links.pop().ok_or_else(|| not_related(catalog, &parent.name, wanted, may_suggest))
}

fn report_ambiguous(parent: &str, target: &str, links: &[SourceLink]) -> RestError {
    let describe = |link: &SourceLink| {
        let SourceLink { parent_column, target_column, hints, .. } = link;
        let columns = format!("{parent}({parent_column}) and {target}({target_column})");
        json!({
            "embedding": format!("{parent} with {target}"),
            "relationship": format!("{} using {columns}", hints[0]),
        })
    };
    let hints: Vec<_> = links.iter().map(|link| format!("'{target}!{}'", link.hints[0])).collect();
    let message = format!(
        "Could not embed because more than one relationship was found for '{parent}' and '{target}'"
    );
    RestError::new(300, "PGRST201", message)
        .details(links.iter().map(describe).collect::<Vec<_>>())
        .hint(format!("Try changing '{target}' to one of the following: {}.", hints.join(", ")))
}
