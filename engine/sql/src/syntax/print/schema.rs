//! What the printer needs to know about the objects that a definition names. Types are written as
//! in SQL, such as `character varying(20)[]`.

use crate::base::FullName;
use crate::syntax::tree::QualifiedName;
use crate::value::ObjectClass;

/// The user-defined objects. The `find_` methods use the default search path, as definitions do.
pub trait DefinitionSchema {
    /// The table, view or sequence with this name.
    fn find_relation(&self, name: &QualifiedName) -> Option<FullName>;

    /// The type with this name, unless it is built in.
    fn find_type(&self, name: &QualifiedName) -> Option<(FullName, UserTypeShape)>;

    /// The overloads with this name, except those in `pg_catalog`.
    fn find_functions(&self, name: &QualifiedName) -> Vec<FunctionSignature>;

    /// The columns of a relation or a composite type.
    fn describe_relation(&self, key: &FullName) -> Option<RelationShape<'_>>;

    /// The qualified name of a type, function or operator. For a member of an extension, it has the
    /// schema in which that is installed. `operand` is the type of the first input.
    fn locate(&self, key: &FullName, operand: Option<&FullName>) -> FullName;

    /// Whether the reader's search path finds an object without its schema.
    fn is_visible(&self, class: ObjectClass, key: &FullName) -> bool;
}

/// A column or a parameter.
#[derive(Clone, Debug)]
pub struct DeclaredField {
    /// Empty for a parameter that has none.
    pub name: String,
    /// Its type.
    pub type_name: String,
}

/// Where the columns of a relation come from.
#[derive(Debug)]
pub enum RelationShape<'s> {
    /// They are declared.
    Table(Vec<DeclaredField>),
    /// Their types follow from a query.
    View {
        /// The query.
        query: &'s str,
        /// The names of all columns.
        columns: Vec<String>,
    },
}

/// The kind of a user-defined type.
#[derive(Debug)]
pub enum UserTypeShape {
    /// An enum.
    Enum,
    /// A composite type, or the row type of a relation.
    Composite,
    /// A domain over this type.
    Domain(String),
}

/// One overload of a function.
#[derive(Clone, Debug, Default)]
pub struct FunctionSignature {
    /// Its schema and name.
    pub key: FullName,
    /// Its input parameters.
    pub inputs: Vec<DeclaredField>,
    /// How many of the last inputs have defaults.
    pub default_count: usize,
    /// Whether the last input is `VARIADIC`.
    pub is_variadic: bool,
    /// Its output parameters, or else the result without a name.
    pub outputs: Vec<DeclaredField>,
}
