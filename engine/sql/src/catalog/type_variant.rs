//! Tells apart the types that share a [`SqlType`], such as `text` and `varchar`, or a domain and
//! its base type. They are different types in the signature of a function.

use super::SqlCatalog;
use crate::base::FullName;
use crate::catalog::names::{InputType, quote_key};
use crate::syntax::commands::definitions::ParameterSyntax;
use crate::value::types::TypeCategory;
use crate::value::{DeclaredDomain, DeclaredType, SqlType, StringType, TextOrder};

/// The types of text search objects. Their values cannot be told from `text`.
const SEARCH_TYPES: [&str; 2] = ["regconfig", "regdictionary"];

/// One of the types that resolve to the same [`SqlType`]. The default is that type itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TypeVariant {
    /// The string type of the value or of its elements. For a domain, that of its base type.
    pub(crate) string_type: Option<StringType>,
    domain: Option<DeclaredDomain>,
    /// One of [`SEARCH_TYPES`].
    pub(super) search_type: Option<&'static str>,
}

impl From<DeclaredType> for TypeVariant {
    fn from(declared: DeclaredType) -> Self {
        Self { string_type: declared.string_type(), domain: declared.domain, search_type: None }
    }
}

impl TypeVariant {
    /// The collation of a literal of this variant of `resolved`, if that type has one.
    pub(crate) fn find_collation(&self, resolved: &SqlType) -> Option<TextOrder> {
        let element = resolved.element().unwrap_or(resolved);
        match self.string_type {
            Some(StringType::Name) => Some(TextOrder::Bytes),
            Some(StringType::Char) => None,
            _ => (element.category().0 == TypeCategory::String).then_some(TextOrder::Database),
        }
    }

    /// Whether this is the resolved type itself.
    pub(crate) fn is_plain(&self) -> bool {
        *self == Self::default()
    }

    /// The base type of a domain. Any other type, even an array of a domain, is its own base.
    pub(crate) fn base(&self) -> Self {
        Self { domain: self.domain.clone().filter(|it| it.is_array), ..*self }
    }

    /// The type of an array's elements.
    pub(crate) fn element(&self) -> Self {
        let domain = self.base().domain.map(|it| DeclaredDomain { is_array: false, ..it });
        Self { domain, ..*self }
    }

    /// The name of this variant of `resolved`, unless it is plain.
    pub(super) fn identify(&self, resolved: &SqlType) -> Option<InputType> {
        if let Some(DeclaredDomain { key, is_array }) = &self.domain {
            return Some(InputType { element: FullName::clone(key), is_array: *is_array });
        }
        let name = self.string_type.map(StringType::sql_name).or(self.search_type)?;
        let element = FullName::new("pg_catalog", name);
        Some(InputType { element, is_array: resolved.element().is_some() })
    }

    /// Like [`Self::identify`], as SQL.
    pub(crate) fn write(&self, resolved: &SqlType) -> Option<String> {
        let InputType { element, is_array } = self.identify(resolved)?;
        let name = if self.domain.is_some() { quote_key(&element) } else { element.name };
        Some(if is_array { name + "[]" } else { name })
    }
}

impl SqlCatalog {
    /// The variant that `parameter` is declared with.
    pub(super) fn resolve_variant(&self, parameter: &ParameterSyntax) -> TypeVariant {
        let written = parameter.type_name.as_ref().map(|it| it.name.as_str());
        let search_type = SEARCH_TYPES.into_iter().find(|name| written == Some(*name));
        let declared = self.resolve_declared(&parameter.declared, None);
        TypeVariant { search_type, ..TypeVariant::from(declared) }
    }
}
