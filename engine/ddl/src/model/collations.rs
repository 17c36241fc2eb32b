//! Collations, and those of columns. A column records one only if it differs from that of its type.

use aerodb_proto::{SqlCollation, SqlNamedCollation};
use aerodb_sql::catalog::names::list_row_references;
use aerodb_sql::{DeclaredType, FullName, SqlResult, TextOrder};

use super::{
    ColumnType, DefinitionModel, ElementType, IndexKey, ModelColumn, ModelIndex, TableDeclaration,
};

/// The schema of the built-in collations.
pub(crate) const BUILT_IN_SCHEMA: &str = "pg_catalog";

/// A collation from `CREATE COLLATION`, or a built-in ICU collation such as `sv-x-icu`. It cannot
/// be altered, so each column and index key that has it holds a copy.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct NamedCollation {
    pub(crate) key: FullName,
    /// As it was written.
    pub(crate) locale: String,
    pub(crate) order: TextOrder,
}

/// The collation of a column.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum ColumnCollation {
    OfType,
    /// `default`, or another name for the root order.
    Linguistic,
    /// `C`.
    Bytes,
    Named(NamedCollation),
}

impl NamedCollation {
    pub(crate) fn new(key: FullName, locale: String, is_deterministic: bool) -> SqlResult<Self> {
        let order = TextOrder::from_locale(&locale, is_deterministic)?;
        Ok(Self { key, locale, order })
    }

    pub(crate) fn is_deterministic(&self) -> bool {
        !matches!(self.order, TextOrder::Icu(rules) if !rules.is_deterministic())
    }

    pub(crate) fn encode(&self) -> SqlNamedCollation {
        SqlNamedCollation {
            schema: self.key.schema.clone(),
            name: self.key.name.clone(),
            locale: self.locale.clone(),
            is_nondeterministic: !self.is_deterministic(),
        }
    }

    pub(crate) fn decode(record: &SqlNamedCollation) -> SqlResult<Self> {
        let SqlNamedCollation { schema, name, locale, is_nondeterministic } = record.clone();
        Self::new(FullName::new(schema, name), locale, !is_nondeterministic)
    }
}

impl ColumnCollation {
    pub(crate) fn as_named(&self) -> Option<&NamedCollation> {
        if let Self::Named(named) = self { Some(named) } else { None }
    }

    pub(crate) fn is_deterministic(&self) -> bool {
        self.as_named().is_none_or(NamedCollation::is_deterministic)
    }

    /// The value of the field `collation` in records, which ICU collations leave at its default.
    pub(crate) fn encode(&self) -> SqlCollation {
        match self {
            Self::Named(named) if named.order == TextOrder::Bytes => SqlCollation::Bytes,
            Self::OfType | Self::Named(_) => SqlCollation::OfType,
            Self::Linguistic => SqlCollation::Linguistic,
            Self::Bytes => SqlCollation::Bytes,
        }
    }

    pub(crate) fn decode(
        plain: SqlCollation,
        named: Option<&SqlNamedCollation>,
    ) -> SqlResult<Self> {
        Ok(match (named, plain) {
            (Some(named), _) => Self::Named(NamedCollation::decode(named)?),
            (None, SqlCollation::OfType) => Self::OfType,
            (None, SqlCollation::Linguistic) => Self::Linguistic,
            (None, SqlCollation::Bytes) => Self::Bytes,
        })
    }

    /// The built-in collation `name`.
    pub(crate) fn find_built_in(name: &str) -> Option<Self> {
        Some(match TextOrder::find_built_in(name)? {
            TextOrder::Bytes => Self::Bytes,
            order @ TextOrder::Icu(_) => Self::Named(NamedCollation {
                key: FullName::new(BUILT_IN_SCHEMA, name),
                locale: name.trim_end_matches("-x-icu").to_owned(),
                order,
            }),
            _ => Self::Linguistic,
        })
    }
}

impl ModelColumn {
    pub(crate) fn has_type_and_collation_of(&self, other: &Self) -> bool {
        self.column_type == other.column_type && self.collation == other.collation
    }
}

impl TableDeclaration {
    /// The named collation of `key`: its own, or else that of its column.
    pub(crate) fn find_key_collation<'t>(
        &'t self,
        key: &'t IndexKey,
    ) -> Option<&'t NamedCollation> {
        if key.collation.is_some() || key.is_expression {
            return key.collation.as_ref();
        }
        self.find_column(&key.source)?.collation.as_named()
    }

    /// The named collations of the columns that `expression` reads.
    pub(crate) fn list_read_collations(&self, expression: &str) -> Vec<&NamedCollation> {
        let references = list_row_references(expression).into_iter().flatten();
        references.filter_map(|it| self.find_column(&it.name)?.collation.as_named()).collect()
    }

    /// Whether different strings can be equal in `key`.
    pub(crate) fn is_nondeterministic(&self, key: &IndexKey) -> bool {
        match self.find_key_collation(key) {
            Some(collation) => !collation.is_deterministic(),
            // Most tables have no such column, which saves parsing the expression.
            None => {
                key.is_expression
                    && self.columns.iter().any(|it| !it.collation.is_deterministic())
                    && self
                        .list_read_collations(&key.source)
                        .iter()
                        .any(|it| !it.is_deterministic())
            }
        }
    }

    pub(crate) fn has_nondeterministic_key(&self, index: &ModelIndex) -> bool {
        index.keys.iter().any(|key| self.is_nondeterministic(key))
    }
}

impl DefinitionModel {
    /// The collation that a `COLLATE` clause names. A name without a schema has `public` in `key`.
    pub(crate) fn find_collation(&self, key: &FullName) -> Option<ColumnCollation> {
        if matches!(key.schema.as_str(), "public" | BUILT_IN_SCHEMA)
            && let Some(built_in) = ColumnCollation::find_built_in(&key.name)
        {
            return Some(built_in);
        }
        self.collations().get(key).cloned().map(ColumnCollation::Named)
    }

    /// The collation of a column in the result of a query. Expressions know only the rules of an
    /// ICU collation, so this is the first collation with those rules.
    pub(crate) fn derive_collation(&self, declared: &DeclaredType) -> ColumnCollation {
        if declared.has_byte_order() {
            return ColumnCollation::Bytes;
        }
        let Some(rules) = declared.icu_collation() else { return ColumnCollation::Linguistic };
        match self.collations().values().find(|it| it.order == TextOrder::Icu(rules)) {
            Some(named) => ColumnCollation::Named(named.clone()),
            None => ColumnCollation::find_built_in(&format!("{}-x-icu", rules.name_locale()))
                .unwrap_or(ColumnCollation::Linguistic),
        }
    }

    /// The collation of a type, or `None` if its columns cannot have another one.
    pub(crate) fn find_type_collation(&self, column_type: &ColumnType) -> Option<ColumnCollation> {
        let ElementType::BuiltIn(name) = &self.resolve_type(column_type).element else {
            return None;
        };
        match name.split('(').next()? {
            "text" | "character varying" => Some(ColumnCollation::Linguistic),
            "name" => Some(ColumnCollation::Bytes),
            _ => None,
        }
    }

    /// Whether `column` has the collation `C`, as its own or from its type.
    pub(crate) fn has_c_collation(&self, column: &ModelColumn) -> bool {
        match &column.collation {
            ColumnCollation::OfType => {
                self.find_type_collation(&column.column_type) == Some(ColumnCollation::Bytes)
            }
            own => own.encode() == SqlCollation::Bytes,
        }
    }

    /// What a column of this type records in order to have the collation `wanted`.
    pub(crate) fn normalize_collation(
        &self,
        column_type: &ColumnType,
        wanted: ColumnCollation,
    ) -> ColumnCollation {
        match self.find_type_collation(column_type) {
            Some(implied) if implied != wanted => wanted,
            _ => ColumnCollation::OfType,
        }
    }
}
