//! The parts of a declared type that do not affect how its values are represented.

use std::cmp::Ordering;
use std::sync::Arc;

use crate::base::FullName;
use crate::value::{IcuCollation, JsonOrder, RowType, SqlType, SqlValue};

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

/// How strings are ordered. Where several meet in an expression, the last variant among them wins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum TextOrder {
    /// By the database's collation, which is linguistic.
    #[default]
    Database,
    /// The database's collation, which a `name` has from an operand instead of its own. Only a
    /// [`DeclaredType`] has this.
    Inherited,
    /// By the byte that a `"char"` stands for. That type has no collation to pass on.
    Char,
    /// By bytes. This is the collation `C` of a `name`, and of the strings computed from one.
    Bytes,
    /// By the ICU collation of a column.
    Icu(IcuCollation),
    /// By the database's collation, which a `COLLATE` clause names.
    Explicit,
    /// By an ICU collation that a `COLLATE` clause names.
    ExplicitIcu(IcuCollation),
    /// By bytes, because of `COLLATE "C"`.
    ExplicitBytes,
    /// By the order of each field. Only a sort key has this: a row with a field such as a `name`.
    Fields,
}

impl TextOrder {
    pub(crate) fn is_linguistic(self) -> bool {
        matches!(self, Self::Database | Self::Explicit)
    }

    /// The same order as that of a `COLLATE` clause, which prevails over those of columns.
    pub(crate) fn to_explicit(self) -> Self {
        match self {
            Self::Database => Self::Explicit,
            Self::Bytes => Self::ExplicitBytes,
            Self::Icu(collation) => Self::ExplicitIcu(collation),
            other => other,
        }
    }

    /// The inverse of [`Self::to_explicit`]. Strings are compared only in such an order.
    pub(crate) fn to_implicit(self) -> Self {
        match self {
            Self::Explicit => Self::Database,
            Self::ExplicitBytes => Self::Bytes,
            Self::ExplicitIcu(collation) => Self::Icu(collation),
            other => other,
        }
    }

    pub(crate) fn as_icu(self) -> Option<IcuCollation> {
        match self {
            Self::Icu(collation) | Self::ExplicitIcu(collation) => Some(collation),
            _ => None,
        }
    }

    /// Whether different strings can be equal.
    pub fn is_nondeterministic(self) -> bool {
        self.as_icu().is_some_and(|it| !it.is_deterministic())
    }

    /// Bytes that are the same for all strings that equal `text`, if there are several.
    pub fn build_equality_key(self, text: &str) -> Option<Vec<u8>> {
        self.as_icu().filter(|it| !it.is_deterministic()).map(|it| it.build_key(text))
    }

    /// Whether two values are equal if their strings have this order.
    pub fn are_equal(self, a: &SqlValue, b: &SqlValue) -> bool {
        a == b || (self.is_nondeterministic() && self.compare(a, b, JsonOrder::Linguistic).is_eq())
    }

    /// Whether `value_type` is a row, or an array of rows, whose fields can have their own order.
    pub(crate) fn varies_by_field(value_type: &SqlType) -> bool {
        let element = value_type.element().unwrap_or(value_type);
        let SqlType::Row(row) = element else { return *element == SqlType::Record };
        row.declared.iter().any(|declared| Self::of_field(declared) != Self::Fields)
            || row.fields.iter().any(|(_, field)| Self::varies_by_field(field))
    }

    /// The order within a field. It stays [`Self::Fields`] unless the field has its own order.
    pub(super) fn of_field(declared: &DeclaredType) -> Self {
        if declared.string_type() == Some(StringType::Char) {
            return Self::Char;
        }
        match declared.effective_collation().to_implicit() {
            own @ (Self::Bytes | Self::Icu(_)) => own,
            _ => Self::Fields,
        }
    }

    /// Compares two values whose strings have this order.
    pub(crate) fn compare(self, a: &SqlValue, b: &SqlValue, json_order: JsonOrder) -> Ordering {
        match (self, a, b) {
            (Self::Bytes, SqlValue::Text(_), SqlValue::Text(_)) => a.cmp(b),
            (Self::Icu(collation), SqlValue::Text(a), SqlValue::Text(b)) => collation.compare(a, b),
            (Self::Char, SqlValue::Text(a), SqlValue::Text(b)) => {
                read_char_byte(a).cmp(&read_char_byte(b))
            }
            (Self::Fields, SqlValue::Row(a_type, _), SqlValue::Row(b_type, _)) => {
                let a_fields = a.items().iter().zip(a_type.declared.iter().map(Self::of_field));
                let b_fields = b.items().iter().zip(b_type.declared.iter().map(Self::of_field));
                for ((a, a_order), (b, b_order)) in a_fields.zip(b_fields) {
                    // PostgreSQL rejects fields of different collations. Sorting them apart keeps
                    // the order total.
                    let ordering = if a_order == b_order || a.is_null() || b.is_null() {
                        a_order.compare(a, b, json_order)
                    } else {
                        a_order.cmp(&b_order)
                    };
                    if ordering.is_ne() {
                        return ordering;
                    }
                }
                a.items().len().cmp(&b.items().len())
            }
            (_, SqlValue::Array(_), SqlValue::Array(_)) => {
                a.compare_arrays(b, &|a, b| self.compare(a, b, json_order))
            }
            _ => a.collate_with(b, json_order),
        }
    }
}

/// The byte that `text` stands for as a `"char"`: that of an octal escape, or else its first.
pub(crate) fn read_char_byte(text: &str) -> u8 {
    match *text.as_bytes() {
        [b'\\', high @ b'0'..=b'7', middle @ b'0'..=b'7', low @ b'0'..=b'7'] => {
            ((high - b'0') << 6) | ((middle - b'0') << 3) | (low - b'0')
        }
        [first, ..] => first,
        [] => 0,
    }
}

impl StringType {
    /// Converts a string, or each string of an array, to this type.
    pub fn truncate(self, value: &SqlValue) -> SqlValue {
        match (self, value) {
            (Self::Name, SqlValue::Text(text)) if text.len() > NAME_BYTES_MAX => {
                SqlValue::text(&text[..text.floor_char_boundary(NAME_BYTES_MAX)])
            }
            (Self::Char, SqlValue::Text(text)) if text.len() > 1 => match read_char_byte(text) {
                0 => SqlValue::text(""),
                byte if byte.is_ascii() => SqlValue::text(char::from(byte).to_string()),
                byte => SqlValue::text(format!("\\{byte:o}")),
            },
            (Self::Name | Self::Char, SqlValue::Array(items)) => {
                value.with_items(items.iter().map(|item| self.truncate(item)).collect())
            }
            _ => value.clone(),
        }
    }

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

/// Which of the built-in types that share a [`SqlType`] a value, or an array's element, has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BaseType {
    /// The [`SqlType`] itself.
    #[default]
    Resolved,
    /// A string type that is represented as `text`.
    String(StringType),
    /// `aclitem`, represented as `text`.
    AclItem,
    /// `int2vector` or `oidvector`, represented as an array.
    CatalogVector,
    /// `xid`, the type of `xmin`, represented as `bigint`.
    TransactionId,
    /// `xid8`, represented as `bigint`.
    FullTransactionId,
    /// The ID of a schemaless collection: a dynamic value that is always a string.
    DocumentId,
}

/// A domain, or an array of one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeclaredDomain {
    /// The schema and name of the domain.
    pub key: Arc<FullName>,
    /// Whether the type is an array of the domain.
    pub is_array: bool,
}

/// The details that the [`SqlType`] of a column or expression omits. For example, a `name` column
/// has the type `Text` and the string type [`StringType::Name`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeclaredType {
    /// The built-in type. For a domain, this is its base type.
    pub base: BaseType,
    /// The domain over that type.
    pub domain: Option<DeclaredDomain>,
    /// The collation that a string has from its operands or from a `COLLATE` clause.
    pub collation: TextOrder,
}

impl From<BaseType> for DeclaredType {
    fn from(base: BaseType) -> Self {
        Self { base, ..Self::default() }
    }
}

impl From<StringType> for DeclaredType {
    fn from(string_type: StringType) -> Self {
        BaseType::String(string_type).into()
    }
}

impl RowType {
    /// Truncates the `name` and `"char"` fields among the new `values` of a row.
    pub(crate) fn truncate_fields(&self, mut values: Vec<SqlValue>) -> Vec<SqlValue> {
        for (declared, value) in self.declared.iter().zip(&mut values) {
            declared.truncate(value);
        }
        values
    }

    /// Whether it has a field with its own order, and `other` orders all fields alike.
    pub(crate) fn shares_byte_order(&self, other: &Self) -> bool {
        let orders = self.declared.iter().map(TextOrder::of_field);
        orders.clone().any(|order| order != TextOrder::Fields)
            && orders.eq(other.declared.iter().map(TextOrder::of_field))
    }

    /// Whether it truncates a field of `source`, or orders one differently.
    pub(crate) fn changes_strings_of(&self, source: &Self) -> bool {
        let mut pairs = self.declared.iter().zip(&source.declared);
        pairs.any(|(own, other)| {
            (own.truncating_type().is_some() && own.string_type() != other.string_type())
                || TextOrder::of_field(own) != TextOrder::of_field(other)
        })
    }
}

impl DeclaredType {
    /// The string type of the value or of its elements, unless it is `text`.
    pub fn string_type(&self) -> Option<StringType> {
        match self.base {
            BaseType::String(string_type) => Some(string_type),
            _ => None,
        }
    }

    /// The string type, if it is `name` or `"char"`.
    pub fn truncating_type(&self) -> Option<StringType> {
        self.string_type().filter(|it| it.bytes_max().is_some())
    }

    /// Truncates a new value of this type, if the type requires that.
    pub fn truncate(&self, value: &mut SqlValue) {
        if let Some(string_type) = self.truncating_type() {
            *value = string_type.truncate(value);
        }
    }

    /// Drops the details that do not apply to `resolved`.
    pub(crate) fn fit(mut self, resolved: &SqlType) -> Self {
        self.base = match (self.base, resolved, resolved.element().unwrap_or(resolved)) {
            (_, _, SqlType::Varchar(_)) => BaseType::String(StringType::Varchar),
            (BaseType::String(_) | BaseType::AclItem, _, SqlType::Text)
            | (BaseType::TransactionId | BaseType::FullTransactionId, SqlType::Int8, _)
            | (BaseType::DocumentId, SqlType::Dynamic, _)
            | (BaseType::CatalogVector, _, _) => self.base,
            _ => BaseType::Resolved,
        };
        self
    }

    pub(crate) fn without_domain(&self) -> Self {
        let base = match self.base {
            BaseType::String(_) | BaseType::AclItem => self.base,
            _ => BaseType::Resolved,
        };
        Self { base, domain: None, collation: self.collation }
    }

    /// The collation that a string passes on to the strings that are computed from it.
    pub(crate) fn effective_collation(&self) -> TextOrder {
        if self.collation == TextOrder::Inherited {
            TextOrder::Database
        } else if self.string_type() == Some(StringType::Name) {
            self.collation.max(TextOrder::Bytes)
        } else {
            self.collation
        }
    }

    /// Makes `collation` the effective one.
    pub(crate) fn with_collation(self, collation: TextOrder) -> Self {
        if self.string_type() == Some(StringType::Name) && collation == TextOrder::Database {
            Self { collation: TextOrder::Inherited, ..self }
        } else {
            Self { collation, ..self }
        }
    }

    /// The type of a query's column, whose named collation then yields to any `COLLATE` clause.
    pub(crate) fn with_implicit_collation(self) -> Self {
        match self.collation {
            TextOrder::ExplicitIcu(_) | TextOrder::ExplicitBytes => {
                Self { collation: self.collation.to_implicit(), ..self }
            }
            _ => self,
        }
    }

    /// The type of an array of this type.
    #[must_use]
    pub fn to_array(&self) -> Self {
        let domain = self.domain.clone().map(|it| DeclaredDomain { is_array: true, ..it });
        Self { domain, ..*self }
    }

    pub(crate) fn to_element(&self) -> Self {
        match &self.domain {
            Some(domain) if domain.is_array => {
                Self { domain: Some(DeclaredDomain { is_array: false, ..domain.clone() }), ..*self }
            }
            _ => self.without_domain(),
        }
    }
}
