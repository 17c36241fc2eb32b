//! The *identity* of each SQL object: its OID, its comment, and its annotations, which are clauses
//! that have no effect but that the system catalog reports. Columns, constraints, indexes, policies
//! and triggers are *parts* of an object, and have identities too.
//!
//! A new OID is a hash of the object's name, or the next free one after that. So creating an object
//! changes no shared counter, and all nodes compute the same OIDs for a catalog that stores none.
//! From feature level 10, OIDs are stored, and survive renames.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use aerodb_sql::catalog::names::{CatalogObject, InputType};
use aerodb_sql::{SqlCatalog, SqlFunction};

pub(crate) use aerodb_proto::{SqlAnnotationKind as AnnotationKind, SqlPartKind as PartKind};

use crate::syntax::names::ObjectKey;

/// PostgreSQL's first OID for user-defined objects.
const ID_MIN: u32 = 16_384;
/// The exclusive upper bound of IDs.
const ID_END: u32 = 1 << 30;
/// IDs are multiples of this. The numbers in between are for what an object implies, such as its
/// row type and its array type.
const ID_STEP: u32 = 4;

/// An object that is not a part of another one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ObjectName {
    Schema(String),
    Role(String),
    Extension(String),
    /// A server or a wrapper exists as long as it has an identity.
    ForeignServer(String),
    ForeignWrapper(String),
    Publication(String),
    EventTrigger(String),
    /// The qualified name and the input types, as SQL.
    BuiltInFunction(String),
    /// A table, partition, view or sequence.
    Relation(ObjectKey),
    /// An enum, a domain or a composite type.
    Type(ObjectKey),
    Function {
        key: ObjectKey,
        inputs: Vec<InputType>,
    },
}

impl ObjectName {
    /// The object that holds the annotations of the database, which has no identity itself.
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
        let mut overloads = catalog.list_overloads(&key.0, &key.1).iter();
        overloads.find(|overload| Self::from(catalog.identify_function(overload)) == *self)
    }
}

/// A column or a label stands for the object that contains it.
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

/// An object itself, or something in it. A key has both a constraint and an index.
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
    /// The numbers of dropped columns are not used again.
    pub(crate) last_column_number: u32,
}

impl ObjectIdentity {
    /// Whether it has a comment or an annotation.
    pub(crate) fn is_described(&self) -> bool {
        self.parts.values().any(|part| !part.comment.is_empty() || !part.annotations.is_empty())
    }

    pub(crate) fn list_comments(&self) -> impl Iterator<Item = (&ObjectPart, &str)> {
        let comments = self.parts.iter().map(|(part, identity)| (part, identity.comment.as_str()));
        comments.filter(|(_, comment)| !comment.is_empty())
    }
}

/// The identities of all objects. Copies of a model share those that do not change.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct CatalogIdentities {
    pub(crate) objects: BTreeMap<ObjectName, Arc<ObjectIdentity>>,
}

impl CatalogIdentities {
    fn find(&self, object: &ObjectName, part: &ObjectPart) -> Option<&PartIdentity> {
        self.objects.get(object)?.parts.get(part)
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

    pub(crate) fn edit(&mut self, object: &ObjectName) -> &mut ObjectIdentity {
        Arc::make_mut(self.objects.entry(object.clone()).or_default())
    }

    /// Gives an ID to each of these parts that has none. Columns are numbered in their order.
    pub(crate) fn assign_ids(&mut self, wanted: &[(ObjectName, Vec<ObjectPart>)]) {
        let mut taken = None;
        for (object, parts) in wanted {
            for part in parts {
                if self.find_id(object, part).is_some() {
                    continue;
                }
                let id = if part.kind == PartKind::Column {
                    let identity = self.edit(object);
                    identity.last_column_number += 1;
                    identity.last_column_number
                } else {
                    let taken = taken.get_or_insert_with(|| self.list_ids());
                    take_free_id(hash_name(object, part), taken)
                };
                self.edit(object).parts.entry(part.clone()).or_default().id = id;
            }
        }
    }

    fn list_ids(&self) -> HashSet<u32> {
        let parts = self.objects.values().flat_map(|object| object.parts.values());
        parts.map(|part| part.id).filter(|id| *id >= ID_MIN).collect()
    }
}

/// FNV-1a, which unlike the standard hasher is the same in every release.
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
        ObjectName::Relation(key) => vec!["relation", &key.0, &key.1],
        ObjectName::Type(key) => vec!["type", &key.0, &key.1],
        ObjectName::Function { key, .. } => vec!["function", &key.0, &key.1],
    };
    if let ObjectName::Function { inputs, .. } = object {
        for InputType { element, is_array } in inputs {
            words.extend([
                element.0.as_str(),
                element.1.as_str(),
                if *is_array { "[]" } else { "" },
            ]);
        }
    }
    words.extend([part.kind.as_str_name(), part.name.as_str()]);
    let bytes = words.into_iter().flat_map(|word| word.bytes().chain([0]));
    bytes.fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193))
}

fn take_free_id(mut hash: u32, taken: &mut HashSet<u32>) -> u32 {
    loop {
        let id = ID_MIN + hash % ((ID_END - ID_MIN) / ID_STEP) * ID_STEP;
        if taken.insert(id) {
            return id;
        }
        hash = hash.wrapping_add(1);
    }
}
