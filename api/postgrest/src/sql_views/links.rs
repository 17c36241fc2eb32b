//! Infers the relationships of views as PostgREST does: a view takes part in a foreign key if it
//! has an unchanged copy of the key's columns.

use std::sync::Arc;

use aerodb_engine::Catalog;
use aerodb_engine::sql::TableKind;
use aerodb_engine::sql::interpreter::{IndexKind, RowType, UNDECLARED_FIELDS};
use aerodb_proto::{Collection, SqlForeignKey};
use serde_json::json;

use crate::error::RestError;
use crate::profiles::{is_exposed, split_name};
use crate::relations::{ForeignKey, has_key_over, no_table, not_related, tables};
use aerodb_api_core::postgrest_query::{EmbeddedResource, SelectItem};

/// A table or a view in an exposed schema.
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
    /// Pairs of a column of the parent and the column of the target that equals it.
    pub(super) columns: Vec<(String, String)>,
    /// A table between the two, with its columns for the parent and for the target.
    pub(super) junction: Option<(String, [String; 2])>,
    pub(super) is_to_one: bool,
    /// The names by which a hint can choose it. Errors suggest the first one.
    hints: Vec<String>,
    /// No native reference stands for its key.
    needs_sql: bool,
}

/// A foreign key between two tables.
struct TableKey {
    constraint: String,
    /// The collection that refers.
    table: String,
    /// The collection that is referred to.
    target: String,
    /// The collection's ID and the name of each column that refers.
    from: Vec<(u32, String)>,
    /// The same for the columns that are referred to.
    to: Vec<(u32, String)>,
    /// No two rows refer to the same one.
    is_unique: bool,
    /// The field of its native reference, if it has one.
    field: Option<String>,
}

impl RowSource {
    pub(super) fn find(catalog: &Catalog, name: &str) -> Option<Self> {
        let (schema, (schema_name, own_name)) = (catalog.sql(), split_name(catalog, name));
        if !is_exposed(catalog, schema_name) {
            return None;
        }
        if let Some(view) = schema.catalog().view(schema_name, own_name) {
            let (row_type, origins) = (view.row_type.clone(), view.origins.clone());
            return Some(Self { name: name.to_owned(), row_type, origins });
        }
        let table = schema.catalog().table(schema_name, own_name)?;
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

/// The foreign keys of `collection` that have several columns, or refer to another unique key than
/// the primary one.
fn list_sql_keys(collection: &Collection) -> impl Iterator<Item = &SqlForeignKey> {
    let keys = collection.sql_table.iter().flat_map(|table| &table.foreign_keys);
    keys.filter(|key| !key.has_reference)
}

/// Whether the primary key or a unique index of `collection` has exactly these columns.
fn is_unique_key(catalog: &Catalog, collection: &Collection, columns: &[String]) -> bool {
    let Some(table) = catalog.sql().table(collection.id) else { return false };
    let fields: Vec<_> = columns.iter().filter_map(|it| table.table.find_field(it).ok()).collect();
    table.table.definition.indexes.iter().any(|index| {
        index.kind != IndexKind::Plain
            && index.fields.len() == fields.len()
            && index.fields.iter().all(|field| fields.contains(field))
    })
}

fn list_keys(catalog: &Catalog) -> Vec<TableKey> {
    let mut keys = Vec::new();
    for collection in tables(catalog) {
        for native in ForeignKey::all(collection) {
            let Some(target) = catalog.get(&native.target) else { continue };
            let id_name = if target.id_name.is_empty() { "id" } else { target.id_name.as_str() };
            keys.push(TableKey {
                constraint: native.constraint(),
                table: native.table,
                target: native.target,
                from: vec![(collection.id, native.name)],
                to: vec![(target.id, id_name.to_owned())],
                is_unique: native.is_unique,
                field: Some(native.column),
            });
        }
        for key in list_sql_keys(collection) {
            let Some(target) = catalog.get(&key.collection) else { continue };
            keys.push(TableKey {
                constraint: key.name.clone(),
                table: collection.name.clone(),
                target: target.name.clone(),
                from: key.columns.iter().map(|name| (collection.id, name.clone())).collect(),
                to: key.referenced.iter().map(|name| (target.id, name.clone())).collect(),
                is_unique: is_unique_key(catalog, collection, &key.columns),
                field: None,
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
    let link = |columns: Vec<(String, String)>| {
        let mut hints = vec![key.constraint.clone()];
        if let [(parent_column, target_column)] = &columns[..] {
            hints.extend([parent_column.clone(), target_column.clone()]);
        }
        SourceLink {
            target: target.clone(),
            columns,
            junction: None,
            is_to_one: is_forward || key.is_unique,
            hints,
            needs_sql: key.field.is_none(),
        }
    };
    let ([near], [far]) = (&near[..], &far[..]) else {
        // Of several columns, only the first copy of each counts.
        let pairs = near.iter().zip(far).map(|(near, far)| {
            parent.list_copies(near).into_iter().zip(target.list_copies(far)).next()
        });
        return pairs.collect::<Option<Vec<_>>>().map(link).into_iter().collect();
    };
    let mut links = Vec::new();
    for parent_column in parent.list_copies(near) {
        for target_column in target.list_copies(far) {
            links.push(link(vec![(parent_column.clone(), target_column)]));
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
    let keys = keys.iter().filter(|key| key.from.len() == 1 && key.to.len() == 1);
    let find_copy =
        |source: &RowSource, key: &TableKey| source.list_copies(&key.to[0]).into_iter().next();
    let name_field = |key: &TableKey| key.field.clone().unwrap_or_else(|| key.from[0].1.clone());
    for near in keys.clone() {
        let Some(parent_column) = find_copy(parent, near) else { continue };
        let Some(junction) = catalog.get(&near.table) else { continue };
        if !is_exposed(catalog, split_name(catalog, &junction.name).0) {
            continue;
        }
        for far in keys.clone().filter(|far| far.table == near.table && far.from != near.from) {
            if let Some(target_column) = find_copy(target, far)
                && has_key_over(junction, &name_field(near), &name_field(far))
            {
                let columns = [near.from[0].1.clone(), far.from[0].1.clone()];
                links.push(SourceLink {
                    target: target.clone(),
                    columns: vec![(parent_column.clone(), target_column)],
                    junction: Some((junction.name.clone(), columns)),
                    is_to_one: false,
                    hints: vec![split_name(catalog, &junction.name).1.to_owned()],
                    needs_sql: near.field.is_none() || far.field.is_none(),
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
        let is_column =
            matches!(&key.from[..], [only] if parent.list_copies(only).iter().any(|it| it == name));
        if (is_constraint || is_column)
            && let Some(target) = RowSource::find(catalog, &key.target)
        {
            let found = follow_key(key, true, parent, &target).into_iter();
            let is_named = |link: &SourceLink| link.columns.iter().any(|(own, _)| own == name);
            links.extend(found.filter(|link| is_constraint || is_named(link)));
        }
        if is_constraint
            && links.is_empty()
            && let Some(target) = RowSource::find(catalog, &key.table)
        {
            links.extend(follow_key(key, false, parent, &target));
        }
    }
    links
}

/// Whether `items` embed a table along a foreign key that only SQL knows.
pub(super) fn embeds_by_sql_key(catalog: &Catalog, name: &str, items: &[SelectItem]) -> bool {
    let embedded = items.iter().filter_map(|item| match item {
        SelectItem::Embedded(wanted) => Some(wanted),
        _ => None,
    });
    let mut embedded = embedded.peekable();
    if embedded.peek().is_none() || tables(catalog).flat_map(list_sql_keys).next().is_none() {
        return false;
    }
    let Some(parent) = RowSource::find(catalog, name) else { return false };
    embedded.any(|wanted| match &list_links(catalog, &parent, wanted)[..] {
        [link] => link.needs_sql || embeds_by_sql_key(catalog, &link.target.name, &wanted.items),
        links => links.iter().any(|link| link.needs_sql),
    })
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
    let (schema, own_name) = split_name(catalog, name);
    let Some(problem) = catalog.sql().find_view_problem(schema, own_name) else {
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
    let mut links = list_links(catalog, parent, wanted);
    if links.len() > 1 {
        return Err(report_ambiguous(&parent.name, &wanted.target, &links));
    }
    links.pop().ok_or_else(|| not_related(catalog, &parent.name, wanted, may_suggest))
}

/// The links from `parent` that `wanted` can mean.
fn list_links(catalog: &Catalog, parent: &RowSource, wanted: &EmbeddedResource) -> Vec<SourceLink> {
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
    links
}

fn report_ambiguous(parent: &str, target: &str, links: &[SourceLink]) -> RestError {
    let describe = |link: &SourceLink| {
        let SourceLink { columns, hints, .. } = link;
        let (near, far): (Vec<String>, Vec<String>) = columns.iter().cloned().unzip();
        let columns = format!("{parent}({}) and {target}({})", near.join(", "), far.join(", "));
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
