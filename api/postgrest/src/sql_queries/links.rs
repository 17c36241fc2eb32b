//! Infers relationships as PostgREST does. A view takes part in a foreign key if it has an
//! unchanged copy of the key's columns, and a function of a row can be embedded.

use std::sync::Arc;

use aerodb_engine::Catalog;
use aerodb_engine::sql::interpreter::{IndexKind, SqlFunction};
use aerodb_proto::{Collection, SqlForeignKey};
use serde_json::json;

use super::source::RowSource;
use crate::error::RestError;
use crate::profiles::{is_exposed, split_name};
use crate::relations::{ForeignKey, has_key_over, not_related, tables};
use aerodb_api_core::postgrest_query::{EmbeddedResource, SelectItem};

/// How the rows of `target` belong to a parent row.
pub(super) struct SourceLink {
    pub(super) target: RowSource,
    /// Pairs of a column of the parent and the column of the target, or of the junction table, that
    /// equals it.
    pub(super) columns: Vec<(String, String)>,
    /// A table between the two, with pairs of a column of the target and its own that equals it.
    pub(super) junction: Option<(String, Vec<(String, String)>)>,
    /// The function of a computed relationship, which has no `columns`.
    pub(super) function: Option<Arc<SqlFunction>>,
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

/// The foreign keys of `collection` that have no native reference.
fn list_sql_keys(collection: &Collection) -> impl Iterator<Item = &SqlForeignKey> {
    let keys = collection.sql_table.iter().flat_map(|table| &table.foreign_keys);
    let keys = keys.filter(|key| key.partition.is_none());
    keys.filter(|key| !key.has_reference)
}

/// Whether the primary key or a unique index of `collection` has exactly these columns.
fn is_unique_key(catalog: &Catalog, collection: &Collection, columns: &[String]) -> bool {
    let Some(table) = catalog.sql().table(collection.id) else { return false };
    let fields: Vec<_> = columns.iter().filter_map(|it| table.table.find_field(it).ok()).collect();
    table.table.definition.indexes.iter().any(|index| {
        index.kind != IndexKind::Plain
            && crate::relations::is_constraint(collection, &index.name)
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
            function: None,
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
    hint: Option<&String>,
) -> Vec<SourceLink> {
    let (mut keyed, mut unkeyed) = (Vec::new(), Vec::new());
    let pair_columns = |source: &RowSource, key: &TableKey| -> Option<Vec<(String, String)>> {
        let pairs =
            key.to.iter().zip(&key.from).map(|(to, from)| {
                Some((source.list_copies(to).into_iter().next()?, from.1.clone()))
            });
        pairs.collect()
    };
    let list_fields = |key: &TableKey| match &key.field {
        Some(field) => vec![field.clone()],
        None => key.from.iter().map(|(_, name)| name.clone()).collect(),
    };
    let are_tables = [parent, target].iter().all(|source| catalog.get(&source.name).is_some());
    for near in keys {
        let Some(columns) = pair_columns(parent, near) else { continue };
        let Some(junction) = catalog.get(&near.table) else { continue };
        let (schema, name) = split_name(catalog, &junction.name);
        if !is_exposed(catalog, schema) || hint.is_some_and(|hint| hint != name) {
            continue;
        }
        for far in keys.iter().filter(|far| far.table == near.table && far.from != near.from) {
            let Some(to_target) = pair_columns(target, far) else { continue };
            let link = SourceLink {
                target: target.clone(),
                columns: columns.clone(),
                junction: Some((junction.name.clone(), to_target)),
                function: None,
                is_to_one: false,
                hints: vec![name.to_owned()],
                needs_sql: near.field.is_none() || far.field.is_none(),
            };
            if has_key_over(junction, &[list_fields(near), list_fields(far)].concat()) {
                keyed.push(link);
            } else if are_tables && !link.needs_sql && parent.name != target.name {
                // Reading documents accepts such a table, and the route must not change that.
                unkeyed.push(link);
            }
        }
    }
    if keyed.is_empty() { unkeyed } else { keyed }
}

/// The computed relationship that `wanted` names. It overrides a foreign key.
pub(super) fn find_computed_link(
    catalog: &Catalog,
    parent: &RowSource,
    wanted: &EmbeddedResource,
) -> Option<SourceLink> {
    let name = split_name(catalog, &wanted.target).1;
    let function = parent.functions.iter().find(|it| it.name().1 == name)?;
    Some(SourceLink {
        target: RowSource::find_by_type(catalog, function.result_type())?,
        columns: Vec::new(),
        junction: None,
        function: Some(function.clone()),
        is_to_one: function.returns_one_row(),
        hints: vec![name.to_owned()],
        needs_sql: true,
    })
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
    if let Some(link) = find_computed_link(catalog, parent, wanted) {
        return vec![link];
    }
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
            links = list_junctions(catalog, &keys, parent, &target, hint);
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
