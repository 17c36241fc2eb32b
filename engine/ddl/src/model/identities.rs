//! The *identity* of each SQL object: its OID, its comment, and its annotations. An *annotation* is
//! a further attribute, usually a clause that has no effect but that the system catalog reports.
//! Columns, constraints, indexes, policies and triggers are *parts* of an object, and have
//! identities too.

use std::collections::BTreeMap;
use std::sync::Arc;

use aerodb_sql::catalog::names::{CatalogObject, InputType};
use aerodb_sql::{FullName, SqlCatalog, SqlFunction};

pub(crate) use aerodb_proto::{SqlAnnotationKind as AnnotationKind, SqlPartKind as PartKind};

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
    /// Its identity is not stored.
    Collation(FullName),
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
    /// Sets the OID of the object itself. Use it through [`ModelObjects::update`].
    pub(crate) fn set_id(&mut self, id: u32) {
        self.parts.entry(ObjectPart::WHOLE).or_default().id = id;
    }

    pub(super) fn find_own_annotation(&self, kind: AnnotationKind) -> Option<&Vec<String>> {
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
