//! How collections are related: by the references that they declare, which are foreign keys here,
//! or through a third collection that refers to both.
//!
//! A selection names the other collection, the column that refers, or the constraint. Behind `!` it
//! can say which one it means: `users!author_id(name)`.

use aerodb_engine::Catalog;
use aerodb_engine::order::list_sql_columns;
use aerodb_proto::{self as proto, IndexState};
use serde_json::{Value, json};

use super::error::RestError;
use super::profiles::split_name;
use aerodb_api_core::postgrest_query::{EmbeddedResource, find_similar_name};

/// How two collections are related.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum CollectionRelation {
    /// A column of the row holds the id of the other one.
    One { column: String },
    /// A column of the others holds the id of the row; of one row at most if it is unique.
    Many { column: String, is_unique: bool },
    /// A third collection refers to both.
    Through { junction: String, near: String, far: String },
}

impl CollectionRelation {
    /// Whether a row has one other row at most.
    pub(super) fn is_to_one(&self) -> bool {
        matches!(self, Self::One { .. } | Self::Many { is_unique: true, .. })
    }
}

/// A reference, as PostgreSQL knows it.
#[derive(Clone, Debug)]
pub(super) struct ForeignKey {
    /// The collection that refers.
    pub(super) table: String,
    /// Its column that holds the other id.
    pub(super) column: String,
    /// What rows call this column.
    pub(super) name: String,
    /// The collection that it refers to.
    pub(super) target: String,
    /// No two rows refer to the same one.
    pub(super) is_unique: bool,
    /// The name that SQL gave to the constraint.
    declared_name: Option<String>,
}

/// A relation that a selection may mean.
struct RelationCandidate {
    /// The collection to embed.
    target: String,
    relation: CollectionRelation,
    /// The references that make it: two, where a third collection lies between.
    keys: Vec<ForeignKey>,
}

/// The collection that `wanted` names, and how it is related to `collection`. With `may_suggest` a
/// refusal names related collections.
pub(super) fn find_relation(
    catalog: &Catalog,
    collection: &str,
    wanted: &EmbeddedResource,
    may_suggest: bool,
) -> Result<(String, CollectionRelation), RestError> {
    let target = wanted.target.as_str();
    // A hint that repeats the collection says nothing.
    let hint = wanted.hint.as_deref().filter(|hint| *hint != target);
    let keys = |name: &str| catalog.get(name).map(|found| ForeignKey::all(found));
    let own = keys(collection).unwrap_or_default();
    let mut found = Vec::new();
    for key in &own {
        // Within one collection its name leads to the rows that refer to this one, and the column
        // to the row that this one refers to.
        let is_named = key.target == target && target != collection && key.is_hinted(hint);
        if is_named || key.name == target {
            found.push(RelationCandidate::to_one(key.clone()));
        }
    }
    let referring = keys(target).unwrap_or_default().into_iter();
    let referring = referring.filter(|key| key.target == collection && key.is_hinted(hint));
    found.extend(referring.map(RelationCandidate::to_many));
    if found.is_empty() {
        found = by_constraint(catalog, collection, own, target);
    }
    if found.is_empty() && target != collection {
        found = through_others(catalog, collection, target, hint);
    }
    match found.len() {
        1 => {
            let RelationCandidate { target, relation, .. } = found.remove(0);
            Ok((target, relation))
        }
        0 => Err(not_related(catalog, collection, wanted, may_suggest)),
        _ => Err(ambiguous(collection, target, &found)),
    }
}

/// The relation whose constraint is called `name`, such as `orders_seller_id_fkey`.
fn by_constraint(
    catalog: &Catalog,
    collection: &str,
    own: Vec<ForeignKey>,
    name: &str,
) -> Vec<RelationCandidate> {
    let is_it = |key: &ForeignKey| key.constraint() == name;
    if let Some(key) = own.into_iter().find(is_it) {
        return vec![RelationCandidate::to_one(key)];
    }
    let others = tables(catalog).flat_map(ForeignKey::all);
    let referring = others.filter(|key| key.target == collection && is_it(key));
    referring.map(RelationCandidate::to_many).collect()
}

/// Relations through a third collection, which `hint` names if it is given.
fn through_others(
    catalog: &Catalog,
    collection: &str,
    target: &str,
    hint: Option<&str>,
) -> Vec<RelationCandidate> {
    let mut found = Vec::new();
    let is_named = |name: &str| hint.is_none_or(|hint| hint == split_name(catalog, name).1);
    for junction in tables(catalog).filter(|table| is_named(&table.name)) {
        let keys = ForeignKey::all(junction);
        for near in keys.iter().filter(|key| key.target == collection) {
            for far in keys.iter().filter(|key| key.target == target) {
                let is_keyed = has_key_over(junction, &[near.column.clone(), far.column.clone()]);
                found.push((is_keyed, RelationCandidate::through(near.clone(), far.clone())));
            }
        }
    }
    // In PostgreSQL the two columns are a key of a table that stands for the relation. Where one is
    // declared so, others that happen to refer to both are not meant.
    let needs_key = found.iter().any(|(is_keyed, _)| *is_keyed);
    let meant = found.into_iter().filter(|(is_keyed, _)| *is_keyed || !needs_key);
    meant.map(|(_, candidate)| candidate).collect()
}

/// The collections of users.
pub(super) fn tables(catalog: &Catalog) -> impl Iterator<Item = &proto::Collection> {
    catalog.iter().map(|table| &**table).filter(|table| !table.name.starts_with('_'))
}

/// Whether a unique index has all of `columns`.
pub(super) fn has_key_over(collection: &proto::Collection, columns: &[String]) -> bool {
    let has =
        |index: &proto::Index, column: &str| index.fields.iter().any(|field| field.path == column);
    let mut keys = collection.indexes.iter().filter(|index| index.unique && is_whole(index));
    keys.any(|index| columns.iter().all(|column| has(index, column)))
}

/// Whether an index has every document.
fn is_whole(index: &proto::Index) -> bool {
    index.filter.is_empty() && index.state() == IndexState::Ready
}

/// The end of the names that PostgreSQL gives to foreign keys.
const CONSTRAINT_END: &str = "_fkey";

impl ForeignKey {
    /// The references of a collection.
    pub(super) fn all(collection: &proto::Collection) -> Vec<Self> {
        let keys = collection.indexes.iter().filter_map(|index| {
            let column = index.fields.first()?.path.clone();
            let target = index.reference.as_ref()?.collection.clone();
            let is_unique = is_unique(collection, &column);
            let is_renamed = column == "id" && !collection.id_name.is_empty();
            let mut columns = collection.sql_table.iter().flat_map(|table| &table.columns);
            let declared = columns.find(|it| it.field == column).map_or(&column, |it| &it.name);
            let name = if is_renamed { &collection.id_name } else { declared }.clone();
            let names = collection.sql_table.as_ref().map(|table| &table.constraint_names);
            let declared_name = names.and_then(|names| names.get(&index.name)).cloned();
            // Keys that repeat this one are listed as the name of its index, a space and their own.
            let repeated = names
                .into_iter()
                .flatten()
                .filter(|(native, _)| native.split_once(' ').is_some_and(|it| it.0 == index.name));
            let all = std::iter::once(declared_name).chain(repeated.map(|it| Some(it.1.clone())));
            let table = collection.name.clone();
            let key = Self { table, column, name, target, is_unique, declared_name: None };
            Some(all.map(move |declared_name| Self { declared_name, ..key.clone() }))
        });
        keys.flatten().collect()
    }

    /// The name that the constraint has in PostgreSQL.
    pub(super) fn constraint(&self) -> String {
        self.declared_name.clone().unwrap_or_else(|| constraint_name(&self.table, &self.name))
    }

    /// Whether the hint behind `!`, if there is one, means this reference.
    fn is_hinted(&self, hint: Option<&str>) -> bool {
        hint.is_none_or(|hint| {
            hint == self.name || hint == "id" || hint.replace('.', "_") == self.constraint()
        })
    }
}

/// The name that PostgreSQL gives to the foreign key of a column.
pub(super) fn constraint_name(table: &str, column: &str) -> String {
    format!("{table}_{}{CONSTRAINT_END}", column.replace('.', "_"))
}

/// There is no collection called `name`. With `may_suggest` the refusal names another one.
pub(super) fn no_table(catalog: &Catalog, name: &str, may_suggest: bool) -> RestError {
    let refused = RestError::new(
        404,
        "PGRST205",
        format!("Could not find the table 'public.{name}' in the schema cache"),
    );
    let names = tables(catalog).map(|table| table.name.as_str()).filter(|_| may_suggest);
    match find_similar_name(name, names) {
        Some(near) => refused.hint(format!("Perhaps you meant the table 'public.{near}'")),
        None => refused,
    }
}

/// Whether no two rows have the same value in `column`.
fn is_unique(collection: &proto::Collection, column: &str) -> bool {
    let is_of_column =
        |index: &proto::Index| matches!(&index.fields[..], [field] if field.path == column);
    let mut unique = collection.indexes.iter().filter(|index| index.unique && is_whole(index));
    column == "id" || unique.any(|it| is_of_column(it) && is_constraint(collection, &it.name))
}

/// Whether the unique index with this native or SQL name makes a relationship one-to-one.
pub(super) fn is_constraint(collection: &proto::Collection, index: &str) -> bool {
    collection.sql_table.as_ref().is_none_or(|table| {
        let name = table.constraint_names.get(index).map_or(index, String::as_str);
        table.standalone_unique_indexes.iter().all(|it| it != name)
    })
}

impl RelationCandidate {
    fn to_one(key: ForeignKey) -> Self {
        let relation = CollectionRelation::One { column: key.column.clone() };
        Self { target: key.target.clone(), relation, keys: vec![key] }
    }

    fn to_many(key: ForeignKey) -> Self {
        let relation =
            CollectionRelation::Many { column: key.column.clone(), is_unique: key.is_unique };
        Self { target: key.table.clone(), relation, keys: vec![key] }
    }

    fn through(near: ForeignKey, far: ForeignKey) -> Self {
        let relation = CollectionRelation::Through {
            junction: near.table.clone(),
            near: near.column.clone(),
            far: far.column.clone(),
        };
        Self { target: far.target.clone(), relation, keys: vec![near, far] }
    }

    /// The hint that tells it from others.
    fn hint(&self) -> String {
        match (&self.relation, self.keys.first()) {
            (CollectionRelation::Through { junction, .. }, _) => junction.clone(),
            (_, Some(key)) => key.constraint(),
            (_, None) => String::new(),
        }
    }

    /// The relation in the words of PostgREST.
    fn describe(&self, collection: &str) -> Value {
        let of = |key: &ForeignKey| format!("{}({})", key.table, key.name);
        let (cardinality, relationship) = match (&self.relation, &self.keys[..]) {
            (CollectionRelation::One { .. }, [key, ..]) => (
                if key.is_unique { "one-to-one" } else { "many-to-one" },
                format!("{} using {} and {}(id)", key.constraint(), of(key), key.target),
            ),
            (CollectionRelation::Many { is_unique, .. }, [key, ..]) => (
                if *is_unique { "one-to-one" } else { "one-to-many" },
                format!("{} using {}(id) and {}", key.constraint(), key.target, of(key)),
            ),
            (CollectionRelation::Through { junction, near, far }, [first, second, ..]) => (
                "many-to-many",
                format!(
                    "{junction} using {}({near}) and {}({far})",
                    first.constraint(),
                    second.constraint()
                ),
            ),
            _ => ("", String::new()),
        };
        json!({
            "cardinality": cardinality,
            "embedding": format!("{collection} with {}", self.target),
            "relationship": relationship,
        })
    }
}

pub(super) fn not_related(
    catalog: &Catalog,
    collection: &str,
    wanted: &EmbeddedResource,
    may_suggest: bool,
) -> RestError {
    let EmbeddedResource { target, hint, .. } = wanted;
    let using = hint.as_ref().map(|hint| format!(" using the hint '{hint}'")).unwrap_or_default();
    let refused = RestError::new(
        400,
        "PGRST200",
        format!(
            "Could not find a relationship between '{collection}' and '{target}' in the schema cache"
        ),
    )
    .details(format!(
        "Searched for a foreign key relationship between '{collection}' and '{target}'{using} in \
         the schema 'public', but no matches were found."
    ));
    let related = match may_suggest {
        true => related(catalog, collection),
        false => Vec::new(),
    };
    match find_similar_name(target, related.iter().map(String::as_str)) {
        Some(near) if near != target => {
            refused.hint(format!("Perhaps you meant '{near}' instead of '{target}'."))
        }
        _ if catalog.get(collection).is_some_and(|it| !list_sql_columns(it).is_empty()) => refused,
        _ => refused.hint("declare a reference between the two collections"),
    }
}

/// The collections that refer to this one, or that it refers to.
fn related(catalog: &Catalog, collection: &str) -> Vec<String> {
    let keys = tables(catalog).flat_map(ForeignKey::all);
    let (own, referring): (Vec<_>, Vec<_>) = keys.partition(|key| key.table == collection);
    let referring = referring.into_iter().filter(|key| key.target == collection);
    own.into_iter().map(|key| key.target).chain(referring.map(|key| key.table)).collect()
}

fn ambiguous(collection: &str, target: &str, found: &[RelationCandidate]) -> RestError {
    let hints: Vec<String> =
        found.iter().map(|candidate| format!("'{target}!{}'", candidate.hint())).collect();
    let described: Vec<Value> =
        found.iter().map(|candidate| candidate.describe(collection)).collect();
    RestError::new(
        300,
        "PGRST201",
        format!(
            "Could not embed because more than one relationship was found for '{collection}' and \
             '{target}'"
        ),
    )
    .details(described)
    .hint(format!(
        "Try changing '{target}' to one of the following: {}. Find the desired relationship in the \
         'details' key.",
        hints.join(", ")
    ))
}
