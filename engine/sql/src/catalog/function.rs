//! The signatures of user-defined functions, and the choice of the overload that `rpc()` calls.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{SqlCatalog, TypeVariant};
use crate::base::{FullName, SqlResult, sqlstate};
use crate::syntax::commands::aggregates::AggregateSyntax;
use crate::syntax::commands::definitions::FunctionSyntax;
use crate::syntax::tree::{QueryBody, TypeSyntax};
use crate::value::{DeclaredType, RowType, SqlType, SqlValue, TextOrder};

/// A user-defined function or procedure, with the types of its signature resolved.
#[derive(Clone, Debug)]
pub struct SqlFunction {
    pub(crate) syntax: Arc<FunctionSyntax>,
    /// The types of all parameters, including outputs.
    pub(crate) parameter_types: Vec<SqlType>,
    /// The positions of the input parameters.
    pub(crate) inputs: Vec<usize>,
    /// The variant of each input's type.
    pub(crate) input_variants: Vec<TypeVariant>,
    pub(crate) outputs: Vec<usize>,
    pub(crate) result: SqlType,
    /// Whether an input is declared as `anyelement` or `anyarray`.
    pub(crate) is_polymorphic: bool,
    /// What `anyelement` stands for, in the copy for one call.
    pub(crate) declared_element: DeclaredType,
    pub(crate) grantees: BTreeSet<String>,
    /// The custom role that owns it.
    pub(crate) owner: Option<String>,
}

impl SqlFunction {
    /// The schema and the name.
    pub fn name(&self) -> (&str, &str) {
        (self.syntax.name.schema.as_deref().unwrap_or("public"), &self.syntax.name.name)
    }

    /// The statement that defined it.
    pub fn source(&self) -> &str {
        &self.syntax.source
    }

    /// Whether its signature takes a type from a column, with `%TYPE`.
    pub(super) fn has_column_types(&self) -> bool {
        let is_column_type = |mut declared: &TypeSyntax| {
            while let TypeSyntax::Array(element) = declared {
                declared = &**element;
            }
            matches!(declared, TypeSyntax::TypeOf(..))
        };
        self.syntax.parameters.iter().any(|it| is_column_type(&it.declared))
            || self.syntax.returns.as_ref().is_some_and(is_column_type)
    }

    /// The name and type of each input, and whether it has a default.
    pub fn inputs(&self) -> impl Iterator<Item = (&str, &SqlType, bool)> {
        self.inputs.iter().map(|&slot| {
            let parameter = &self.syntax.parameters[slot];
            (parameter.name.as_str(), &self.parameter_types[slot], parameter.default.is_some())
        })
    }

    /// The name of each input's declared type, such as `character varying` or a domain.
    pub fn name_input_types(&self) -> Vec<String> {
        let inputs = self.inputs().zip(&self.input_variants);
        inputs
            .map(|((_, input, _), variant)| {
                variant.write(input).unwrap_or_else(|| input.to_string())
            })
            .collect()
    }

    /// For each input whose type is not built in, the schema and name that it is declared with,
    /// and whether it is an array of that type. Resolved row types and domains have no name.
    pub fn list_named_types(&self) -> impl Iterator<Item = Option<(FullName, bool)>> {
        self.inputs.iter().map(|&slot| {
            let (mut declared, mut is_array) = (&self.syntax.parameters[slot].declared, false);
            while let TypeSyntax::Array(element) = declared {
                (declared, is_array) = (&**element, true);
            }
            let TypeSyntax::Named(name, _) = declared else { return None };
            let schema = name.schema.as_deref().unwrap_or("public");
            Some((FullName::new(schema, name.name.clone()), is_array))
        })
    }

    /// The type of the result, or of each of its rows.
    pub fn result_type(&self) -> &SqlType {
        &self.result
    }

    /// The type of the result as `rpc()` returns it. A single named output is a column, although
    /// SQL treats it as a scalar.
    pub fn rpc_result_type(&self) -> SqlType {
        let name = match self.outputs[..] {
            [only] if !self.result.is_row() => &*self.syntax.parameters[only].name,
            _ => "",
        };
        match RowType::new(vec![(name.to_owned(), self.result.clone())]) {
            Ok(row) if !name.is_empty() => SqlType::Row(row),
            _ => self.result.clone(),
        }
    }

    /// Whether it returns `void`, and PostgreSQL replaces its calls with the one expression that it
    /// selects. It then returns that value instead of `NULL`.
    pub(crate) fn is_inlined_void(&self) -> bool {
        let FunctionSyntax { options, program, .. } = &*self.syntax;
        let [(query, _)] = &program.queries[..] else { return false };
        let QueryBody::Select(select) = &query.body else { return false };
        let needs_call = options.is_procedure
            || options.returns_set
            || options.is_definer
            || options.is_strict
            || options.is_stable
            || options.search_path.is_some()
            || options.zone.is_some();
        let has_clauses = select.from.is_some() || select.filter.is_some() || query.limit.is_some();
        options.is_sql
            && self.result == SqlType::Void
            && !needs_call
            && !has_clauses
            && program.summary.relations.is_empty()
    }

    /// Whether it is a procedure with `OUT` or `INOUT` parameters.
    pub fn is_procedure_with_outputs(&self) -> bool {
        self.syntax.options.is_procedure && !self.outputs.is_empty()
    }

    /// Whether a call has arguments that only stand for `OUT` parameters, as that of a procedure.
    pub(crate) fn has_placeholders(&self) -> bool {
        self.syntax.options.is_procedure && self.inputs.len() < self.syntax.parameters.len()
    }

    /// Whether it returns a set.
    pub fn returns_set(&self) -> bool {
        self.syntax.options.returns_set
    }

    /// Whether it returns no set, or is declared with `ROWS 1`.
    pub fn returns_one_row(&self) -> bool {
        !self.returns_set() || self.syntax.options.has_one_row
    }

    /// Whether `rpc()` can pass every input: by name, or as the one unnamed string or JSON value.
    pub fn has_rpc_inputs(&self) -> bool {
        use SqlType::{Bytea, Json, Jsonb, Text};
        let mut unnamed = self.inputs().filter(|input| input.0.is_empty()).map(|input| input.1);
        !self.is_polymorphic
            && self.aggregate().is_none()
            && matches!(
                (unnamed.next(), unnamed.next()),
                (None | Some(Bytea | Json | Jsonb | Text), None)
            )
    }

    /// The common collation of the `arguments` that `rpc()` passes. Each has that of its type.
    pub(crate) fn find_rpc_collation(&self, arguments: &[Option<SqlValue>]) -> Option<TextOrder> {
        let inputs = self.inputs().zip(&self.input_variants).zip(arguments);
        let passed = inputs.filter(|(_, argument)| argument.is_some());
        passed.filter_map(|(((_, input, _), variant), _)| variant.find_collation(input)).max()
    }

    /// Its options, if it is an aggregate.
    pub fn aggregate(&self) -> Option<&AggregateSyntax> {
        self.syntax.options.aggregate.as_deref()
    }

    /// The types of an aggregate's state and inputs.
    pub(crate) fn list_transition_types(&self) -> Vec<SqlType> {
        std::iter::once(&self.result).chain(&self.parameter_types).cloned().collect()
    }

    /// Whether it returns `trigger`.
    pub fn is_trigger(&self) -> bool {
        self.syntax.options.is_trigger
    }

    /// Whether it is `SECURITY DEFINER`.
    pub fn is_definer(&self) -> bool {
        self.syntax.options.is_definer
    }

    /// The custom role that owns it, or `None` for the database owner.
    pub fn owner(&self) -> Option<&str> {
        self.owner.as_deref()
    }

    /// The custom role whose privileges and policies apply while it runs.
    pub fn acting_role(&self) -> Option<&str> {
        if self.is_definer() { self.owner() } else { None }
    }

    /// Whether it has `SET row_security = off`.
    pub fn disables_row_security(&self) -> bool {
        self.syntax.options.disables_row_security
    }

    /// The schemas of its `SET search_path`.
    pub fn search_path(&self) -> Option<&[String]> {
        self.syntax.options.search_path.as_deref()
    }

    /// Its PL/pgSQL source, if it returns `event_trigger`.
    pub fn event_trigger_body(&self) -> Option<&str> {
        self.syntax.options.event_trigger_body.as_deref()
    }

    /// The language of its body.
    pub fn language(&self) -> &'static str {
        if self.syntax.options.is_sql { "sql" } else { "plpgsql" }
    }

    /// Whether it is `STRICT`.
    pub fn is_strict(&self) -> bool {
        self.syntax.options.is_strict
    }

    /// Whether it is `STABLE` or `IMMUTABLE`.
    pub fn is_stable(&self) -> bool {
        self.syntax.options.is_stable
    }

    /// The roles that can execute it. `public` is every role.
    pub fn grantees(&self) -> &BTreeSet<String> {
        &self.grantees
    }

    /// Whether the inputs of `other` differ from its own only in types that have the same
    /// representation, such as `text` and `varchar`.
    pub(super) fn is_variant_of(&self, other: &Self) -> bool {
        let types: Vec<_> = other.inputs().map(|(_, input, _)| input.clone()).collect();
        self.input_variants != other.input_variants && self.has_input_types(&types)
    }

    pub(super) fn has_signature(&self, types: &[SqlType], variants: &[TypeVariant]) -> bool {
        self.input_variants == variants && self.has_input_types(types)
    }

    fn has_input_types(&self, types: &[SqlType]) -> bool {
        self.inputs.len() == types.len()
            && self.inputs().zip(types).all(|((_, input, _), given)| match (input, given) {
                // Two relations with the same columns are different types.
                (SqlType::Row(input), SqlType::Row(given)) => Arc::ptr_eq(input, given),
                _ => input == given,
            })
    }
}

impl SqlCatalog {
    /// The overloads that an RPC with these argument names can mean.
    pub fn match_rpc(
        &self,
        schema: &str,
        name: &str,
        arguments: &[&str],
    ) -> Vec<&Arc<SqlFunction>> {
        let matching = self.list_overloads(schema, name).iter().filter(|function| {
            !function.syntax.options.is_trigger
                && !function.syntax.options.is_procedure
                && function.aggregate().is_none()
                && function
                    .inputs()
                    .all(|(name, _, has_default)| has_default || arguments.contains(&name))
                && arguments
                    .iter()
                    .all(|argument| function.inputs().any(|(name, _, _)| name == *argument))
        });
        let mut matching: Vec<_> = matching.collect();
        // Drop the overloads whose inputs `rpc()` cannot pass, if the call has an unnamed argument
        // (the empty name) or another overload is callable.
        if arguments.contains(&"") || matching.iter().any(|function| function.has_rpc_inputs()) {
            // PostgREST cannot call a polymorphic overload, but counts it as a candidate.
            let is_named = |it: &SqlFunction| it.inputs().all(|input| !input.0.is_empty());
            matching.retain(|it| it.has_rpc_inputs() || (it.is_polymorphic && is_named(it)));
        }
        matching
    }

    /// The overload that an RPC with these argument names calls.
    pub fn find_rpc(
        &self,
        schema: &str,
        name: &str,
        arguments: &[&str],
    ) -> SqlResult<&Arc<SqlFunction>> {
        let mut matching = self.match_rpc(schema, name, arguments).into_iter();
        match (matching.next(), matching.next()) {
            (Some(function), None) => Ok(function),
            (None, _) => {
                bail!(
                    sqlstate::UNDEFINED_FUNCTION,
                    "function {schema}.{name}({}) does not exist",
                    arguments.join(", ")
                )
            }
            _ => bail!(
                sqlstate::AMBIGUOUS_FUNCTION,
                "function {schema}.{name}({}) is not unique",
                arguments.join(", ")
            ),
        }
    }
}
