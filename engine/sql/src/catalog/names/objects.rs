//! The objects on which a definition can depend, and their renaming.

use std::fmt;

use crate::base::FullName;

/// An object that a name or a literal refers to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CatalogObject {
    /// A table or a view, or its row type.
    Relation(FullName),
    /// An enum, a domain or a composite type.
    Type(FullName),
    /// One overload of a user-defined function.
    Function {
        /// Its schema and name.
        key: FullName,
        /// The types of its inputs.
        inputs: Vec<InputType>,
    },
    /// A column, or a field of a composite type.
    Column {
        /// The table, view or composite type.
        relation: FullName,
        /// The name of the column.
        name: String,
    },
    /// A value of an enum.
    Label {
        /// The enum.
        enum_type: FullName,
        /// The value.
        label: String,
    },
}

/// A type in the signature of a function.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct InputType {
    /// The type, or that of its elements. A built-in one is in `pg_catalog`.
    pub element: FullName,
    /// Whether it is an array.
    pub is_array: bool,
}

impl CatalogObject {
    /// The column `name` of `relation`.
    pub fn column(relation: &FullName, name: &str) -> Self {
        Self::Column { relation: relation.clone(), name: name.to_owned() }
    }

    /// Its schema and name. For a column or a label, those of the object that contains it.
    pub fn key(&self) -> &FullName {
        match self {
            Self::Relation(key)
            | Self::Type(key)
            | Self::Function { key, .. }
            | Self::Column { relation: key, .. }
            | Self::Label { enum_type: key, .. } => key,
        }
    }

    /// Its unqualified name.
    pub fn name(&self) -> &str {
        match self {
            Self::Column { name, .. } | Self::Label { label: name, .. } => name,
            _ => &self.key().name,
        }
    }

    /// Whether `other` is this object, or one of its columns or labels.
    pub fn contains(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Relation(key) | Self::Type(key), Self::Column { .. } | Self::Label { .. }) => {
                key == other.key()
            }
            _ => self == other,
        }
    }
}

impl fmt::Display for CatalogObject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Relation(_) => write!(f, "relation ")?,
            Self::Type(_) => write!(f, "type ")?,
            Self::Function { .. } => write!(f, "function ")?,
            Self::Column { name, .. } => write!(f, "column {name} of ")?,
            Self::Label { label, .. } => write!(f, "label \"{label}\" of type ")?,
        }
        let FullName { schema, name } = self.key();
        if schema == "public" { f.write_str(name) } else { write!(f, "{schema}.{name}") }
    }
}

/// A new name or schema for an object.
#[derive(Clone, Debug)]
pub struct ObjectRename {
    /// The object before the change.
    pub from: CatalogObject,
    /// The same object afterwards.
    pub to: CatalogObject,
}

impl ObjectRename {
    /// Updates the key of a relation or a type.
    pub fn follow_key(&self, key: &mut FullName) {
        if let CatalogObject::Relation(from) | CatalogObject::Type(from) = &self.from
            && key == from
        {
            key.clone_from(self.to.key());
        }
    }

    /// What `object` is called after the change.
    pub fn follow(&self, object: &CatalogObject) -> CatalogObject {
        if *object == self.from {
            return self.to.clone();
        }
        let mut followed = object.clone();
        match &mut followed {
            CatalogObject::Column { relation: key, .. }
            | CatalogObject::Label { enum_type: key, .. } => self.follow_key(key),
            CatalogObject::Function { inputs, .. } => {
                for input in inputs {
                    self.follow_key(&mut input.element);
                }
            }
            CatalogObject::Relation(_) | CatalogObject::Type(_) => {}
        }
        followed
    }
}
