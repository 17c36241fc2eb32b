//! What the names in a definition refer to.
//!
//! Definitions are stored as SQL, but must keep the meaning that they had when they were created.
//! The binder records each name that it resolves in [`BoundNames`]. From that follow a definition's
//! dependencies, its source after a rename, and whether a change of the catalog has altered it.
//!
//! A new column or overload *captures* a name if the name would now resolve to it. A *pin* is a
//! more explicit spelling that prevents this, such as `t.id` for `id`.

mod edits;
mod objects;
mod qualifiers;
mod row_expressions;

use std::collections::BTreeSet;

pub use crate::base::quoting::{quote_always, quote_name, quote_printed, quote_string};
pub use crate::catalog::long_names::{
    choose_name, find_quoted_body, has_long_identifier, truncate_identifier,
};
pub use crate::syntax::source_tokens::{SourceEdit, apply_edits};
pub use objects::{CatalogObject, InputType, ObjectRename};
pub use qualifiers::remove_column_schemas;
pub(crate) use row_expressions::list_subexpressions;
pub use row_expressions::{RowReference, list_row_references};

use crate::base::{FullName, SourcePosition};
use crate::builtins::BuiltInFunction;
use crate::value::SqlValue;

/// The resolved names of one definition.
#[derive(Clone, Debug, Default)]
pub struct BoundNames {
    /// In the order in which the binder resolved them.
    pub(crate) uses: Vec<NameUse>,
    /// The relations and composite types whose columns are in scope, even if none is read.
    pub(crate) row_sources: BTreeSet<FullName>,
    /// The names that a later object could capture, and how to prevent that.
    pub(crate) pins: Vec<(SourcePosition, NamePin)>,
    /// The positions of the names from which an item of a select list takes its own name.
    pub(crate) implicit_aliases: BTreeSet<SourcePosition>,
    /// The names of the result columns, for the query of a view.
    pub(crate) outputs: Vec<String>,
    /// The built-in and unknown functions that it calls, as they are written.
    pub(crate) other_calls: BTreeSet<FullName>,
    /// Whether it uses more of the system catalog than `regclass` and `to_regclass`.
    pub(crate) needs_system_catalog: bool,
    /// The tables whose ungrouped columns it can read because it groups by their primary keys.
    pub grouped_by_key: BTreeSet<FullName>,
    /// The string literals whose type is or contains `timestamptz`, `timetz` or `tstzrange`.
    pub instant_literals: Vec<(String, crate::value::SqlType)>,
}

/// One resolved name or literal.
#[derive(Clone, Debug)]
pub(crate) struct NameUse {
    pub(crate) object: Option<CatalogObject>,
    pub(crate) target: NameTarget,
    pub(crate) form: NameForm,
    pub(crate) position: SourcePosition,
}

/// The part of a name's meaning that no catalog object describes. The items of all `FROM` clauses
/// are numbered in the order in which they are bound.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum NameTarget {
    /// Nothing beyond [`NameUse::object`].
    Catalog,
    /// The row of this item, or the column of it that [`NameUse::object`] names.
    Item(usize),
    /// A column of a subquery, a CTE or a function.
    DerivedColumn {
        item: usize,
        column: usize,
    },
    /// The row of such an item, whose column names appear in its JSON.
    DerivedRow {
        item: usize,
        columns: Vec<String>,
    },
    Variable(usize),
    /// An item of the select list, in `GROUP BY`.
    Output(usize),
    BuiltIn(&'static BuiltInFunction),
    /// A name or an operator that the catalog lacks.
    Unresolved(String),
}

/// How a use is written, which determines how it follows a rename.
#[derive(Clone, Debug)]
pub(crate) enum NameForm {
    /// It is implied, as by `*` or `USING`, and cannot be edited.
    Implied,
    /// One word.
    Word,
    /// A part of a dotted name.
    PathPart { parts_after: usize },
    /// The table, with any schema, at the start of a dotted name.
    Qualifier { parts_after: usize, is_own_table: bool },
    /// A name that can have a schema.
    Qualified,
    /// A type in a cast or a signature.
    TypeName,
    /// A column that PostgreSQL does not track: before `%TYPE`, or as a trigger's argument.
    Untracked,
    /// A relation in a query that has no alias.
    Unaliased,
    /// A string with the name of a relation.
    RelationLiteral,
    /// A string literal with this value, which is an enum label or an array of them.
    ValueLiteral(SqlValue),
}

/// A more explicit way to write a name.
#[derive(Clone, Debug)]
pub(crate) enum NamePin {
    /// Replaces the next `*` with this column list.
    Expand(String),
    /// Prefixes a column with its relation. `has_rivals` says that other relations are in scope.
    Qualify { relation: String, has_rivals: bool },
    /// Adds an alias to the item with this number in the list of a `SELECT`.
    Alias { item: usize, name: String },
    /// Replaces a dotted name.
    Replace(String),
    /// Qualifies a call, and casts its arguments to the types of the chosen overload.
    Call { schema: Option<&'static str>, casts: Vec<Option<String>> },
}

impl BoundNames {
    /// The objects on which the definition depends. One can be repeated.
    pub fn dependencies(&self) -> impl Iterator<Item = &CatalogObject> {
        self.uses.iter().filter_map(|used| used.object.as_ref())
    }

    /// The names of the relations, types and functions that determine its meaning. They have no
    /// schemas, because a function in another schema can capture a call.
    pub fn list_object_names(&self) -> BTreeSet<&str> {
        let keys = self.dependencies().map(CatalogObject::key);
        keys.chain(&self.row_sources)
            .chain(&self.other_calls)
            .map(|key| key.name.as_str())
            .collect()
    }

    /// Whether every name was resolved.
    pub fn is_complete(&self) -> bool {
        !self.uses.iter().any(|used| matches!(used.target, NameTarget::Unresolved(_)))
    }

    /// Whether the definition needs `object`, or one of its columns or labels.
    pub fn depends_on(&self, object: &CatalogObject) -> bool {
        // An untracked use, such as `t.a%TYPE`, depends on the table but not on the column.
        let is_column = matches!(object, CatalogObject::Column { .. });
        self.uses
            .iter()
            .filter(|used| !(is_column && matches!(used.form, NameForm::Untracked)))
            .filter_map(|used| used.object.as_ref())
            .any(|used| object.contains(used))
    }

    /// The names of the result columns, if the definition is a query.
    pub fn outputs(&self) -> &[String] {
        &self.outputs
    }

    /// The built-in and unknown functions that it calls. An unqualified one has the empty schema.
    pub fn other_calls(&self) -> &BTreeSet<FullName> {
        &self.other_calls
    }

    /// Whether the definition has a name `name` that could not be resolved.
    pub fn lacks(&self, name: &str) -> bool {
        self.uses
            .iter()
            .any(|used| matches!(&used.target, NameTarget::Unresolved(it) if it == name))
    }

    /// Whether each name of `later` refers to the same thing as here, apart from `rename`.
    pub fn has_same_meaning(&self, later: &Self, rename: Option<&ObjectRename>) -> bool {
        self.outputs == later.outputs && self.list_meanings(rename).eq(later.list_meanings(None))
    }

    /// Lists what each name refers to after `rename`. Qualifiers and type names are omitted,
    /// because pinning adds them without changing the meaning.
    fn list_meanings<'n>(
        &'n self,
        rename: Option<&'n ObjectRename>,
    ) -> impl Iterator<Item = (Option<CatalogObject>, &'n NameTarget)> {
        let follow = move |object: &CatalogObject| match rename {
            Some(rename) => rename.follow(object),
            None => object.clone(),
        };
        self.uses
            .iter()
            .filter(|used| !matches!(used.form, NameForm::Qualifier { .. } | NameForm::TypeName))
            .map(move |used| (used.object.as_ref().map(follow), &used.target))
    }
}

/// A name with its schema.
pub fn quote_key(FullName { schema, name }: &FullName) -> String {
    format!("{}.{}", quote_name(schema), quote_name(name))
}
