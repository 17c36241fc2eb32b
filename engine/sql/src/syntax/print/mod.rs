//! Prints definitions as PostgreSQL 18 does in `pg_get_expr` and `pg_get_viewdef`. What it cannot
//! print is returned as written, and reported by [`DefinitionPrinter::take_deviation`].
//!
//! PostgreSQL shows the overloads and implicit casts that it has chosen, and syntax that a plan
//! no longer has. So the printer starts from the parser's tree, and types it by PostgreSQL's rules,
//! with the signatures in `builtins`. The binder's types would give other casts: it has no
//! `regconfig`, widens the operands of `int4 + int8`, and compares values without an operator. The
//! input has been validated by the binder, and the output never decides what a definition means.
//!
//! For example, with a `varchar` column, `kind != 'a'` is printed as `((kind)::text <> 'a'::text)`.
//! Start reading at `definitions`. Each `print_*` method turns a node of the syntax tree into a
//! `PrintedExpr`, which has the node's text and type.

#[macro_use]
mod layout;

mod calls;
mod casts;
mod column_names;
mod definitions;
mod expr;
mod from;
mod keyword_calls;
mod operators;
mod overloads;
mod printed;
mod printer;
mod query;
mod schema;
mod scopes;
mod select;
mod signatures;
mod types;
mod windows;

pub use definitions::{PrintedKey, RowContext};
pub use printer::{DefinitionPrinter, TextStyle};
pub use schema::{
    DeclaredField, DefinitionSchema, FunctionSignature, RelationShape, UserTypeShape,
};

pub use types::STANDARD_TYPE_NAMES;
