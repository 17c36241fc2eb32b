//! The *identity* of each SQL object: its OID, its comment, and its annotations. An *annotation* is
//! a further attribute, usually a clause that has no effect but that the system catalog reports.
//! Columns, constraints, indexes, policies and triggers are *parts* of an object, and have
//! identities too.
//!
//! A new OID is a hash of the object's name, or the next free one after that. So creating an object
//! changes no shared counter, and all nodes compute the same OIDs for a catalog that stores none.
//! OIDs are stored, and survive renames.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aerodb_sql::base::SharedMap;
use aerodb_sql::catalog::names::{CatalogObject, InputType};
use aerodb_sql::{FullName, SqlCatalog, SqlFunction};

pub(crate) use aerodb_proto::{SqlAnnotationKind as AnnotationKind, SqlPartKind as PartKind};

use super::names::is_app_schema;

/// PostgreSQL's first OID for user-defined objects.
const ID_MIN: u32 = 16_384;
/// The exclusive upper bound of IDs.
const ID_END: u32 = 1 << 30;
/// OIDs are multiples of this. The numbers in between are reserved for the objects that come with
/// another one, such as its row type and its array type.
const ID_STEP: u32 = 4;

/// An object that is not a part of another one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ObjectName {
    Schema(String),
    Role(String),
    Extension(String),
    /// A foreign server. Like a foreign data wrapper, it is stored only as its identity.
    ForeignServer(String),
    ForeignWrapper(String),
    Publication(String),
    EventTrigger(String),
    /// A built-in function, by its qualified name and input types in SQL syntax.
    BuiltInFunction(String),
    /// A table, partition, view or sequence.
    Relation(FullName),
    /// An enum, a domain or a composite type.
    Type(FullName),
    Function {
        key: FullName,
        inputs: Vec<InputType>,
    },
}

impl ObjectName {
    /// The object that holds the annotations of the database, which has no identity of its own.
    pub(crate) fn of_database() -> Self {
        Self::Schema("public".to_owned())
    }

    /// The object that holds the default privileges on the types of all schemas.
    pub(crate) fn of_global_defaults() -> Self {
        Self::Schema("pg_catalog".to_owned())
    }

    /// Whether project files and diffs lack the statement that creates it.
    pub(crate) fn is_omitted_from_exports(&self) -> bool {
        matches!(self, Self::ForeignServer(_) | Self::ForeignWrapper(_) | Self::Publication(_))
    }

    pub(crate) fn find_function<'c>(
        &self,
        catalog: &'c SqlCatalog,
    ) -> Option<&'c Arc<SqlFunction>> {
        let Self::Function { key, .. } = self else { return None };
        let mut overloads = catalog.list_overloads(&key.schema, &key.name).iter();
        overloads.find(|overload| Self::from(catalog.identify_function(overload)) == *self)
    }
}

/// Converts a column to its relation, and an enum label to its type.
impl From<CatalogObject> for ObjectName {
    fn from(object: CatalogObject) -> Self {
        match object {
            CatalogObject::Relation(key) | CatalogObject::Column { relation: key, .. } => {
                Self::Relation(key)
            }
            CatalogObject::Type(key) | CatalogObject::Label { enum_type: key, .. } => {
                Self::Type(key)
            }
            CatalogObject::Function { key, inputs } => Self::Function { key, inputs },
        }
    }
}

/// Names an object as a whole, or one of its parts. A primary or unique key is two parts: a
/// constraint and an index.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ObjectPart {
    pub(crate) kind: PartKind,
    pub(crate) name: String,
}

impl ObjectPart {
    pub(crate) const WHOLE: Self = Self { kind: PartKind::Whole, name: String::new() };

    pub(crate) fn new(kind: PartKind, name: &str) -> Self {
        Self { kind, name: name.to_owned() }
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct PartIdentity {
    /// The OID, or the number of a table's column. 0 until it is assigned.
    pub(crate) id: u32,
    /// Empty if there is none.
    pub(crate) comment: String,
    /// The clauses that have no effect, but that the system catalog reports.
    pub(crate) annotations: BTreeMap<AnnotationKind, Vec<String>>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ObjectIdentity {
    pub(crate) parts: BTreeMap<ObjectPart, PartIdentity>,
    /// The highest column number so far. It is kept so that the numbers of dropped columns are not
    /// reused.
    pub(crate) last_column_number: u32,
}

impl ObjectIdentity {
    /// Sets the OID of the object itself. Use it through [`CatalogIdentities::update`].
    pub(crate) fn set_id(&mut self, id: u32) {
        self.parts.entry(ObjectPart::WHOLE).or_default().id = id;
    }

    fn find_own_annotation(&self, kind: AnnotationKind) -> Option<&Vec<String>> {
        self.parts.get(&ObjectPart::WHOLE)?.annotations.get(&kind)
    }

    /// Whether it has a comment or an annotation.
    pub(crate) fn is_described(&self) -> bool {
        self.parts.values().any(|part| !part.comment.is_empty() || !part.annotations.is_empty())
    }

    pub(crate) fn list_comments(&self) -> impl Iterator<Item = (&ObjectPart, &str)> {
        let comments = self.parts.iter().map(|(part, identity)| (part, identity.comment.as_str()));
        comments.filter(|(_, comment)| !comment.is_empty())
    }
}

#[derive(Clone, Debug, PartialEq)]
struct ObjectRecord {
    name: ObjectName,
    identity: ObjectIdentity,
}

/// The identities of all objects, with one record for each under its OID. Clones of a model share
/// the records that neither has changed.
#[derive(Clone, Debug, Default)]
pub(crate) struct CatalogIdentities {
    records: SharedMap<u32, Arc<ObjectRecord>>,
    /// The index of `records` by name.
    ids: SharedMap<ObjectName, u32>,
    /// Maps the OID of a part to that of its object. The entry can remain after the part is
    /// dropped.
    parents: SharedMap<u32, u32>,
}

impl PartialEq for CatalogIdentities {
    fn eq(&self, other: &Self) -> bool {
        self.records == other.records
    }
}

impl CatalogIdentities {
    pub(crate) fn len(&self) -> usize {
        self.records.len()
    }

    pub(crate) fn contains(&self, object: &ObjectName) -> bool {
        self.ids.contains_key(object)
    }

    pub(crate) fn get(&self, object: &ObjectName) -> Option<&ObjectIdentity> {
        Some(&self.records[self.ids.get(object)?].identity)
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &ObjectName> {
        self.ids.keys()
    }

    /// All objects, ordered by name.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&ObjectName, &ObjectIdentity)> {
        self.ids.iter().map(|(name, id)| (name, &self.records[id].identity))
    }

    /// The objects that have the annotation `kind` themselves, ordered by name.
    pub(crate) fn list_annotated(&self, kind: AnnotationKind) -> BTreeSet<&ObjectName> {
        let records =
            self.records.values().filter(|it| it.identity.find_own_annotation(kind).is_some());
        records.map(|record| &record.name).collect()
    }

    /// The names of the objects whose records differ in `other`, or that only one of the two has.
    pub(crate) fn list_differences<'i>(&'i self, other: &'i Self) -> BTreeSet<&'i ObjectName> {
        let ids = self.records.list_differences(&other.records, |left, right| {
            Arc::ptr_eq(left, right) || left == right
        });
        let records = ids.into_iter().flat_map(|id| [self.records.get(id), other.records.get(id)]);
        records.flatten().map(|record| &record.name).collect()
    }

    /// All objects except the relations in the app's schemas. Those can be many, so each schema's
    /// range of them is skipped without iterating over it.
    pub(crate) fn list_global(&self) -> Vec<&ObjectName> {
        let mut objects = Vec::new();
        let mut rest = self.ids.iter();
        while let Some((object, _)) = rest.next() {
            match object {
                ObjectName::Relation(key) if is_app_schema(&key.schema) => {
                    // Appending a zero byte gives the first name that sorts after this schema.
                    let next_schema = FullName::new(format!("{}\0", key.schema), String::new());
                    rest = self.ids.iter_from(&ObjectName::Relation(next_schema));
                }
                _ => objects.push(object),
            }
        }
        objects
    }

    /// Adds or replaces the record of `name`, and returns its OID. If another record has the same
    /// OID, that other record gets a new one. This happens when a table is restored after it was
    /// renamed.
    pub(crate) fn insert(&mut self, name: ObjectName, mut identity: ObjectIdentity) -> u32 {
        self.remove(&name);
        let id = match identity.parts.get(&ObjectPart::WHOLE) {
            Some(whole) if whole.id != 0 => whole.id,
            _ => self.find_free_id(&name, &ObjectPart::WHOLE),
        };
        identity.set_id(id);
        for part in identity.parts.values().filter(|part| part.id >= ID_MIN && part.id != id) {
            self.parents.insert(part.id, id);
        }
        self.ids.insert(name.clone(), id);
        if let Some(displaced) = self.records.insert(id, Arc::new(ObjectRecord { name, identity }))
        {
            let ObjectRecord { name, mut identity } = Arc::unwrap_or_clone(displaced);
            self.ids.remove(&name);
            identity.set_id(0);
            self.insert(name, identity);
        }
        id
    }

    pub(crate) fn remove(&mut self, object: &ObjectName) {
        let Some(id) = self.ids.remove(object) else { return };
        let Some(record) = self.records.remove(&id) else { return };
        for part in record.identity.parts.values().filter(|part| part.id >= ID_MIN) {
            if self.parents.get(&part.id) == Some(&id) {
                self.parents.remove(&part.id);
            }
        }
    }

    /// Renames an object. For a relation or type, this also updates the functions that take it as
    /// an input, because their names include their input types.
    pub(crate) fn rename(&mut self, from: &ObjectName, to: &ObjectName) {
        self.set_name(from, to.clone());
        let (ObjectName::Relation(old) | ObjectName::Type(old)) = from else { return };
        let (ObjectName::Relation(new) | ObjectName::Type(new)) = to else { return };
        let index = self.ids.clone();
        let first = ObjectName::Function { key: FullName::default(), inputs: Vec::new() };
        for (function, _) in index.iter_from(&first) {
            if let ObjectName::Function { key, inputs } = function
                && inputs.iter().any(|input| input.element == *old)
            {
                let mut inputs = inputs.clone();
                for input in inputs.iter_mut().filter(|input| input.element == *old) {
                    input.element.clone_from(new);
                }
                self.set_name(function, ObjectName::Function { key: key.clone(), inputs });
            }
        }
    }

    /// Changes the name of a part of `object`.
    pub(crate) fn rename_part(
        &mut self,
        object: &ObjectName,
        kind: PartKind,
        from: &str,
        to: &str,
    ) {
        let parts = &mut self.edit(object).parts;
        let part = parts.remove(&ObjectPart::new(kind, from)).unwrap_or_default();
        parts.insert(ObjectPart::new(kind, to), part);
    }

    fn set_name(&mut self, from: &ObjectName, to: ObjectName) {
        let Some(id) = self.ids.remove(from) else { return };
        self.remove(&to);
        self.edit_record(id).name.clone_from(&to);
        self.ids.insert(to, id);
    }

    fn find(&self, object: &ObjectName, part: &ObjectPart) -> Option<&PartIdentity> {
        self.get(object)?.parts.get(part)
    }

    /// The OID, or the number of a table's column.
    pub(crate) fn find_id(&self, object: &ObjectName, part: &ObjectPart) -> Option<u32> {
        self.find(object, part).map(|found| found.id).filter(|id| *id != 0)
    }

    pub(crate) fn find_comment(&self, object: &ObjectName, part: &ObjectPart) -> Option<&str> {
        self.find(object, part).map(|found| found.comment.as_str()).filter(|it| !it.is_empty())
    }

    /// The values of a recorded clause that has no effect.
    pub(crate) fn find_annotation(
        &self,
        object: &ObjectName,
        part: &ObjectPart,
        kind: AnnotationKind,
    ) -> Option<&[String]> {
        self.find(object, part)?.annotations.get(&kind).map(Vec::as_slice)
    }

    /// Sets an annotation of `object` itself.
    pub(crate) fn annotate(
        &mut self,
        object: &ObjectName,
        kind: AnnotationKind,
        values: Vec<String>,
    ) {
        let whole = self.edit(object).parts.entry(ObjectPart::WHOLE).or_default();
        whole.annotations.insert(kind, values);
    }

    /// The values of an annotation of `object` itself. Empty if it lacks the annotation.
    pub(crate) fn list_values(&self, object: &ObjectName, kind: AnnotationKind) -> &[String] {
        self.find_annotation(object, &ObjectPart::WHOLE, kind).unwrap_or_default()
    }

    /// Returns the OID of `object`, after creating its record if it has none.
    fn register(&mut self, object: &ObjectName) -> u32 {
        let known = self.ids.get(object).copied();
        known.unwrap_or_else(|| self.insert(object.clone(), ObjectIdentity::default()))
    }

    fn edit_record(&mut self, id: u32) -> &mut ObjectRecord {
        Arc::make_mut(self.records.get_mut(&id).expect("each name has a record"))
    }

    /// Returns the identity of `object` for editing, and creates it if necessary. The caller must
    /// not change OIDs, because the indexes would not be updated.
    pub(crate) fn edit(&mut self, object: &ObjectName) -> &mut ObjectIdentity {
        let id = self.register(object);
        &mut self.edit_record(id).identity
    }

    /// Like [`Self::edit`], for those of `objects` that have a record.
    pub(crate) fn edit_each(&mut self, objects: &[ObjectName]) -> Vec<&mut ObjectIdentity> {
        let records = self.records.values_mut().filter(|record| objects.contains(&record.name));
        records.map(|record| &mut Arc::make_mut(record).identity).collect()
    }

    /// Like [`Self::edit`], but `change` can set OIDs.
    pub(crate) fn update(&mut self, object: &ObjectName, change: impl FnOnce(&mut ObjectIdentity)) {
        let mut identity = self.get(object).cloned().unwrap_or_default();
        change(&mut identity);
        self.insert(object.clone(), identity);
    }

    /// Gives an ID to `object` and to each of `parts` that has none. Columns are numbered in order.
    pub(crate) fn assign_ids(&mut self, object: &ObjectName, parts: &[ObjectPart]) {
        let parent = self.register(object);
        for part in parts {
            if self.records[&parent].identity.parts.get(part).is_some_and(|it| it.id != 0) {
                continue;
            }
            let id = if part.kind == PartKind::Column {
                let identity = self.edit(object);
                identity.last_column_number += 1;
                identity.last_column_number
            } else {
                let id = self.find_free_id(object, part);
                self.parents.insert(id, parent);
                id
            };
            self.edit(object).parts.entry(part.clone()).or_default().id = id;
        }
    }

    /// Returns the first unused OID, starting at the one to which the name of `part` hashes.
    fn find_free_id(&self, object: &ObjectName, part: &ObjectPart) -> u32 {
        let mut hash = hash_name(object, part);
        loop {
            let id = ID_MIN + hash % ((ID_END - ID_MIN) / ID_STEP) * ID_STEP;
            let parent = self.parents.get(&id).and_then(|parent| self.records.get(parent));
            let mut siblings = parent.iter().flat_map(|record| record.identity.parts.values());
            if !self.records.contains_key(&id) && siblings.all(|sibling| sibling.id != id) {
                return id;
            }
            hash = hash.wrapping_add(1);
        }
    }
}

/// Hashes the name of a part with FNV-1a, which unlike the standard hasher is the same in every
/// release.
fn hash_name(object: &ObjectName, part: &ObjectPart) -> u32 {
    let mut words: Vec<&str> = match object {
        ObjectName::Schema(name) => vec!["schema", name],
        ObjectName::Role(name) => vec!["role", name],
        ObjectName::Extension(name) => vec!["extension", name],
        ObjectName::ForeignServer(name) => vec!["server", name],
        ObjectName::ForeignWrapper(name) => vec!["wrapper", name],
        ObjectName::Publication(name) => vec!["publication", name],
        ObjectName::EventTrigger(name) => vec!["event trigger", name],
        ObjectName::BuiltInFunction(name) => vec!["built-in function", name],
        ObjectName::Relation(key) => vec!["relation", &key.schema, &key.name],
        ObjectName::Type(key) => vec!["type", &key.schema, &key.name],
        ObjectName::Function { key, .. } => vec!["function", &key.schema, &key.name],
    };
    if let ObjectName::Function { inputs, .. } = object {
        for InputType { element, is_array } in inputs {
            words.extend([
                element.schema.as_str(),
                element.name.as_str(),
                if *is_array { "[]" } else { "" },
            ]);
        }
    }
    words.extend([part.kind.as_str_name(), part.name.as_str()]);
    let bytes = words.into_iter().flat_map(|word| word.bytes().chain([0]));
    bytes.fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193))
}
