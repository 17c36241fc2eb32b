//! Binds a definition, which resolves each of its names, and finds the definitions that depend on
//! an object, such as the views and policies that use a column.

use std::collections::BTreeSet;

use aerodb_sql::base::sqlstate;
use aerodb_sql::catalog::names::{BoundNames, CatalogObject};
use aerodb_sql::{ExpressionContext, FullName, SqlCatalog, SqlError, SqlFunction, SqlResult};

use super::definitions::{Definition, DefinitionKind};
use super::graph::{BoundDefinition, DependencyGraph};
use crate::commands::reader::DefinitionReader;
use crate::model::DefinitionModel;
use crate::rendering::render_type;
use crate::syntax::cursor::advise;
use crate::syntax::tokens::{TokenKind, tokenize};

/// How many bytes of a dependent's source cost one unit of the planner's budget.
const BOUND_BYTES_PER_UNIT: usize = 64;

impl Definition {
    pub(crate) fn find_function<'c>(&self, catalog: &'c SqlCatalog) -> Option<&'c SqlFunction> {
        catalog.functions().find(|function| function.source() == self.source).map(|it| &**it)
    }

    /// Resolves the names in this definition. `catalog` is the compiled form of `model`.
    pub(crate) fn bind(
        &self,
        model: &DefinitionModel,
        catalog: &SqlCatalog,
    ) -> SqlResult<BoundNames> {
        let report_invalid =
            || SqlError::new(sqlstate::UNDEFINED_OBJECT, "it needs an object that does not exist");
        let column = model.tables().get(&self.parent).and_then(|it| it.find_column(&self.name));
        let column_type = || column.map(|column| render_type(&column.column_type));
        let base_type =
            || model.domains().get(&self.parent).map(|domain| render_type(&domain.base));
        let mut context = ExpressionContext::default();
        match self.kind {
            DefinitionKind::View => return catalog.bind_query_names(&self.source),
            DefinitionKind::Function => {
                let function = self.find_function(catalog).ok_or_else(report_invalid)?;
                return catalog.bind_function_names(function);
            }
            DefinitionKind::Trigger => {
                let trigger = catalog.all_triggers().find(|it| it.source() == self.source);
                return catalog.bind_trigger_names(trigger.ok_or_else(report_invalid)?);
            }
            DefinitionKind::Default => context.result_type = column_type(),
            DefinitionKind::DomainDefault => context.result_type = base_type(),
            DefinitionKind::DomainCheck => context.value_type = base_type(),
            DefinitionKind::Generated => {
                context.table = Some(self.parent.clone());
                context.result_type = column_type();
            }
            DefinitionKind::Inert(_) => {
                context.table = Some(self.parent.clone());
                context.table_alias = self.find_partition_qualifier(model);
            }
            DefinitionKind::Policy
            | DefinitionKind::Check
            | DefinitionKind::Index
            | DefinitionKind::PartitionKey => context.table = Some(self.parent.clone()),
        }
        catalog.bind_expression_names(&self.source, &context)
    }

    /// The name of the parent's partition with which the source qualifies a column, if any.
    fn find_partition_qualifier(&self, model: &DefinitionModel) -> Option<String> {
        let tokens = tokenize(&self.source);
        let qualifiers: BTreeSet<&str> = tokens
            .windows(2)
            .filter(|pair| pair[1].is("."))
            .filter_map(|pair| pair[0].name())
            .collect();
        let partitions = model.tables().get(&self.parent)?.list_shared_partitions();
        partitions
            .map(|FullName { name, .. }| name)
            .find(|name| qualifiers.contains(name.as_str()))
            .cloned()
    }

    /// Handles a definition that failed to bind with `cause`, so that its dependencies are unknown.
    /// Fails if it has an effect and its source may mention `object`.
    pub(super) fn require_unrelated(
        &self,
        object: &CatalogObject,
        cause: &SqlError,
    ) -> SqlResult<()> {
        if matches!(self.kind, DefinitionKind::Inert(_)) {
            return Ok(());
        }
        let is_in_scope = match object {
            CatalogObject::Column { relation, .. } => {
                self.parent == *relation || may_mention(&self.source, &relation.name)
            }
            _ => true,
        };
        if !is_in_scope || !may_mention(&self.source, object.name()) {
            return Ok(());
        }
        let message = format!(
            "cannot change {object} because {} may depend on it, but is invalid: {}",
            self.describe(),
            cause.message
        );
        let error = SqlError::new(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, message);
        Err(advise(error, "Correct or drop that definition first."))
    }
}

/// Whether the source of an invalid definition can contain the name or label `name`.
fn may_mention(source: &str, name: &str) -> bool {
    let tokens = tokenize(source);
    let name = name.to_lowercase();
    tokens.iter().enumerate().any(|(index, token)| {
        let text = token.text.to_lowercase();
        match token.kind {
            // The tokenizer keeps `a%b` together, for the placeholders of `format`.
            TokenKind::Word => text.split('%').any(|word| word == name || word == "uescape"),
            TokenKind::Quoted => text == name || text.contains('\\'),
            // A string after `AS` is the body of a function, which has no dependencies.
            TokenKind::Literal if index > 0 && tokens[index - 1].is("as") => false,
            TokenKind::Literal => text.match_indices(&name).any(|(start, _)| {
                !text[..start].ends_with(char::is_alphanumeric)
                    && !text[start + name.len()..].starts_with(char::is_alphanumeric)
            }),
            TokenKind::Symbol => false,
        }
    })
}

impl DefinitionReader {
    /// Passes the graph of the current definitions to `inspect`.
    pub(super) fn read_dependencies<T>(
        &mut self,
        inspect: impl FnOnce(&DependencyGraph) -> T,
    ) -> SqlResult<T> {
        self.collect_routines();
        let compiled = self.compile()?.clone();
        Ok(self.dependencies.read(&self.model, compiled.catalog(), inspect))
    }

    /// The definitions that can refer to one of `objects`, or to another object of that name.
    pub(super) fn list_affected(
        &mut self,
        objects: &[CatalogObject],
    ) -> SqlResult<Vec<BoundDefinition>> {
        let affected = self.read_dependencies(|graph| graph.list_affected(objects))?;
        let bytes: usize = affected.iter().map(|it| it.definition.source.len()).sum();
        self.spend(bytes / BOUND_BYTES_PER_UNIT)?;
        Ok(affected)
    }

    /// The definitions that depend on `object`, except those that belong to one of `ignored`.
    pub(crate) fn list_dependents(
        &mut self,
        object: &CatalogObject,
        ignored: &[CatalogObject],
    ) -> SqlResult<Vec<Definition>> {
        let mut dependents = Vec::new();
        for BoundDefinition { definition, names } in
            self.list_affected(std::slice::from_ref(object))?
        {
            if ignored.iter().any(|object| definition.belongs_to(object)) {
                continue;
            }
            if definition.kind == DefinitionKind::Function {
                let catalog = self.compile()?.catalog();
                let identity =
                    definition.find_function(catalog).map(|it| catalog.identify_function(it));
                // A function whose signature is invalid cannot be called, so it needs nothing.
                if identity.is_none_or(|identity| ignored.contains(&identity)) {
                    continue;
                }
            }
            match names {
                Ok(names) if names.depends_on(object) => dependents.push(definition),
                Ok(_) => {}
                Err(cause) => definition.require_unrelated(object, &cause)?,
            }
        }
        Ok(dependents)
    }
}

#[cfg(test)]
mod tests {
    use super::may_mention;

    #[test]
    fn a_definition_that_does_not_bind_can_depend_on_any_name_in_it() {
        for (source, expected) in [
            ("missing(Team) ((", true),
            ("missing('public.team'::regclass)", true),
            ("missing(id%team)", true),
            ("missing(teams) /* team */", false),
        ] {
            assert_eq!(may_mention(source, "team"), expected, "{source}");
        }
    }
}
