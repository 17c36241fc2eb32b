//! Object identifiers (OIDs), the types such as `regclass` that print one as a name, and the
//! zero-based vectors of the system catalog.

use super::dimensions::ArrayForm;
use crate::value::{SqlType, SqlValue, StructuredType};

/// The kind of object that a type such as `regclass` names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ObjectClass {
    /// `regclass`.
    Relation,
    /// `regtype`.
    Type,
    /// `regproc`: a function, by its name alone.
    Function,
    /// `regprocedure`: a function, with the types of its inputs.
    Signature,
    /// `regnamespace`.
    Schema,
    /// `regrole`.
    Role,
}

impl ObjectClass {
    /// The name of the SQL type.
    pub fn type_name(self) -> &'static str {
        StructuredType::ObjectName(self).name()
    }
}

impl SqlType {
    /// `oid`.
    pub const OID: Self = Self::Structured(StructuredType::ObjectId);

    /// Whether it is a type such as `regclass`.
    pub fn is_object_name(&self) -> bool {
        matches!(self, Self::Structured(StructuredType::ObjectName(_)))
    }

    /// Whether it is a type such as `regclass`, or an array of one.
    #[inline]
    pub fn has_object_names(&self) -> bool {
        self.element().unwrap_or(self).is_object_name()
    }
}

impl SqlValue {
    /// An `oid`.
    pub fn oid(oid: u32) -> Self {
        StructuredType::ObjectId.build(oid.to_string(), vec![Self::Int(oid.into())])
    }

    /// A value of a type such as `regclass`. `name` must be quoted for use in SQL.
    pub fn object_name(class: ObjectClass, oid: u32, name: String) -> Self {
        StructuredType::ObjectName(class).build(name, vec![Self::Int(oid.into())])
    }

    /// The number in an `oid`, or in a value of a type such as `regclass`.
    pub fn as_oid(&self) -> Option<u32> {
        let Self::Structured(value) = self else { return None };
        match value.kind {
            StructuredType::ObjectId | StructuredType::ObjectName(_) => {
                u32::try_from(value.parts[0].int()).ok()
            }
            _ => None,
        }
    }

    pub(crate) fn is_catalog_vector(&self) -> bool {
        matches!(self, Self::Array(list) if list.0.form == ArrayForm::Vector)
    }

    /// An `int2vector` or an `oidvector`. Its SQL type is that of an array.
    pub fn catalog_vector(items: Vec<Self>) -> Self {
        Self::build_array(items, ArrayForm::Vector)
    }
}
