//! The parts of a declared type that do not affect how its values are represented.

use std::sync::Arc;

use crate::SqlType;

/// The length of the type `name`.
const NAME_BYTES_MAX: usize = 63;

/// A string type whose values are those of `text`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StringType {
    /// `varchar`. If it has a length, the type is [`SqlType::Varchar`].
    Varchar,
    /// `name`.
    Name,
    /// `"char"`.
    Char,
}

impl StringType {
    /// The length to which its values are truncated.
    pub fn bytes_max(self) -> Option<usize> {
        match self {
            Self::Varchar => None,
            Self::Name => Some(NAME_BYTES_MAX),
            Self::Char => Some(1),
        }
    }

    /// Its name in `pg_type`.
    pub fn catalog_name(self) -> &'static str {
        match self {
            Self::Varchar => "varchar",
            Self::Name => "name",
            Self::Char => "char",
        }
    }

    /// Its name as `format_type` prints it.
    pub fn sql_name(self) -> &'static str {
        match self {
            Self::Varchar => "character varying",
            Self::Name => "name",
            Self::Char => "\"char\"",
        }
    }
}

/// The details that the [`SqlType`] of a column or expression omits. For example, a `name` column
/// has the type `Text` and the string type [`StringType::Name`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeclaredType {
    /// The declared string type of a value, or of array elements, represented as `text`. For a
    /// domain, this describes the base type.
    pub string_type: Option<StringType>,
    /// The schema and name of the domain.
    pub domain: Option<Arc<(String, String)>>,
    /// Whether the type is an array of `domain`, and not the domain itself.
    pub is_domain_array: bool,
    /// Whether the array type is `int2vector` or `oidvector`.
    pub is_catalog_vector: bool,
}

impl From<StringType> for DeclaredType {
    fn from(string_type: StringType) -> Self {
        Self { string_type: Some(string_type), ..Self::default() }
    }
}

impl DeclaredType {
    /// Makes `string_type` agree with `resolved`.
    pub(crate) fn fit(mut self, resolved: &SqlType) -> Self {
        match resolved.element().unwrap_or(resolved) {
            SqlType::Text => {}
            SqlType::Varchar(_) => self.string_type = Some(StringType::Varchar),
            _ => self.string_type = None,
        }
        self
    }

    pub(crate) fn without_domain(&self) -> Self {
        Self { string_type: self.string_type, ..Self::default() }
    }

    pub(crate) fn to_array(&self) -> Self {
        Self { is_domain_array: self.domain.is_some(), ..self.clone() }
    }

    pub(crate) fn to_element(&self) -> Self {
        if self.is_domain_array {
            Self { is_domain_array: false, ..self.clone() }
        } else {
            self.without_domain()
        }
    }
}
