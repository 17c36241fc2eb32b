//! Caches the plans of the queries in one *program*: a function body, `DO` block or statement.

use std::sync::OnceLock;

use super::BoundQuery;
use crate::base::SqlResult;
use crate::catalog::{SearchPath, SqlCatalog};
use crate::syntax::program::ProgramSyntax;
use crate::syntax::tree::TypeSyntax;
use crate::value::{DeclaredType, SqlType, TextOrder};

/// The maximum number of cached plans for one query. It can need several, because its `record`
/// variables can change type.
const PLAN_VARIANTS_MAX: usize = 4;

/// The context in which a function is called, if that needs its own plans for the function's body.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ProgramUse {
    /// A trigger on the table with this ID.
    Trigger(u32),
    /// A call whose arguments have this collation.
    Collated(TextOrder),
}

/// The resolved types and plans of one program: a function body, `DO` block or single statement.
#[derive(Debug, Default)]
pub(crate) struct ProgramCache {
    pub(crate) variable_types: Vec<SqlType>,
    /// What `anyelement` stands for, in one call of a polymorphic function.
    pub(crate) declared_element: DeclaredType,
    /// The collation that the string variables of a function take from its arguments.
    pub(crate) collation: Option<TextOrder>,
    /// For each query, its plan variants. Each is bound on first use.
    pub(crate) plans: Vec<[OnceLock<Box<BoundQuery>>; PLAN_VARIANTS_MAX]>,
}

impl ProgramCache {
    /// Adapts a cache that has no plans yet to `usage`.
    pub(crate) fn with_use(mut self, usage: Option<ProgramUse>) -> Self {
        if let Some(ProgramUse::Collated(collation)) = usage {
            self.collation = Some(collation);
        }
        self
    }
}

impl SqlCatalog {
    /// Creates an empty plan cache for `program` and resolves the types of its variables.
    /// `parameters` are the types of the leading variables.
    pub(crate) fn prepare_program(
        &self,
        program: &ProgramSyntax,
        parameters: &[SqlType],
        path: SearchPath<'_>,
    ) -> SqlResult<ProgramCache> {
        let mut types: Vec<SqlType> = Vec::with_capacity(program.variables.len());
        for (slot, variable) in program.variables.iter().enumerate() {
            types.push(match &variable.declared {
                None => parameters.get(slot).cloned().unwrap_or(SqlType::Unknown),
                Some(TypeSyntax::TypeOf(name, _))
                    if let Some((other, [])) = program.resolve_path(variable.previous, name) =>
                {
                    types[other].clone()
                }
                Some(declared) if let Some(domain) = self.find_domain(declared, path) => {
                    match declared {
                        TypeSyntax::Array(_) => domain.field_types[0].to_array(),
                        _ => domain.field_types[0].clone(),
                    }
                }
                Some(declared) => self.resolve_type(declared, path)?,
            });
        }
        Ok(ProgramCache {
            variable_types: types,
            declared_element: DeclaredType::default(),
            collation: None,
            plans: program.queries.iter().map(|_| Default::default()).collect(),
        })
    }
}
