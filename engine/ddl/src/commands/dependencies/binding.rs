//! Finds the stored SQL that depends on an object, such as the views and policies that use a
//! column.
//!
//! Dependencies are not stored. They are found by *binding* a definition, which resolves each of
//! its names. That is slow, so a quick search of the source first rules out most definitions.

use std::borrow::Cow;
use std::collections::BTreeSet;

use aerodb_sql::base::lexer::{LexemeKind, take_lexeme};
use aerodb_sql::base::sqlstate;
use aerodb_sql::catalog::names::{BoundNames, CatalogObject};
use aerodb_sql::{ExpressionContext, SqlCatalog, SqlError, SqlFunction, SqlResult};

use super::definitions::{Definition, DefinitionKind};
use crate::commands::reader::DefinitionReader;
use crate::model::DefinitionModel;
use crate::rendering::render_type;
use crate::syntax::cursor::advise;
use crate::syntax::tokens::{SqlToken, TokenKind, tokenize};

/// How many bytes of source cost one step of the planner's budget, when searched and when bound.
const SEARCHED_BYTES_PER_STEP: usize = 1024;
const BOUND_BYTES_PER_STEP: usize = 16;

/// A definition, and what its names refer to.
pub(super) struct BoundDefinition {
    pub(super) definition: Definition,
    pub(super) names: SqlResult<BoundNames>,
}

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
        let column = model.tables.get(&self.parent).and_then(|it| it.find_column(&self.name));
        let column_type = || column.map(|column| render_type(&column.column_type));
        let base_type = || model.domains.get(&self.parent).map(|domain| render_type(&domain.base));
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
        let partitions = model.tables.get(&self.parent)?.list_partitions();
        partitions.map(|(_, name)| name).find(|name| qualifiers.contains(name.as_str())).cloned()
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
                self.parent == *relation || may_mention(&self.source, &relation.1)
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

/// Empties the dollar-quoted body of a `CREATE FUNCTION`. Such bodies have no dependencies, but
/// they are most of a project's SQL.
fn omit_function_body(source: &str) -> Cow<'_, str> {
    let mut rest = source;
    let mut follows_as = false;
    while let Some(lexeme) = take_lexeme(&mut rest) {
        match lexeme.kind {
            LexemeKind::Space | LexemeKind::LineComment | LexemeKind::BlockComment => {}
            LexemeKind::DollarString if follows_as => {
                let header = &source[..source.len() - rest.len() - lexeme.text.len()];
                return Cow::Owned(format!("{header}''{rest}"));
            }
            _ => follows_as = lexeme.text.eq_ignore_ascii_case("as"),
        }
    }
    Cow::Borrowed(source)
}

/// Whether `source` can contain the name or label `name`. This only saves the work of binding
/// everything: it must never miss a use, and the binder discards the false matches.
fn may_mention(source: &str, name: &str) -> bool {
    if has_composed_string(source) {
        return true;
    }
    // Quotes and backslashes may be escaped in the source, so search for the longest piece of the
    // name without them.
    let plain = name.split(['"', '\'', '\\']).max_by_key(|part| part.len()).unwrap_or_default();
    if !contains_ignoring_case(source.as_bytes(), plain.as_bytes()) && !has_code_escape(source) {
        return false;
    }
    let tokens = tokenize(source);
    let lowercase = plain.to_lowercase();
    tokens.iter().enumerate().any(|(index, token)| match token.kind {
        TokenKind::Quoted => token.text == name || has_code_escape(&token.text),
        // The tokenizer keeps `a%b` together, for the placeholders of `format`.
        TokenKind::Word => token.text.split('%').any(|word| word == lowercase),
        // A string after `AS` is the body of a function, which has no dependencies.
        TokenKind::Literal if index > 0 && tokens[index - 1].is("as") => false,
        TokenKind::Literal => {
            contains_word(&token.text.to_lowercase(), &lowercase)
                || has_code_escape(&source[token.offset..token.end])
        }
        TokenKind::Symbol => false,
    })
}

/// Whether a string literal continues on another line or has `UESCAPE`, which can hide a name.
fn has_composed_string(source: &str) -> bool {
    let mut quotes = memchr::memchr2_iter(b'\'', b'"', source.as_bytes());
    // Avoid tokenizing unless a quote follows `&`, as in `U&'...'`, or may continue a string.
    let is_possible = quotes.any(|position| {
        let after = &source[position + 1..];
        source[..position].ends_with('&') || is_string_after_line_break(after)
    });
    let is_composed = |pair: &[SqlToken]| {
        pair[1].kind == TokenKind::Literal
            && (pair[0].kind == TokenKind::Literal || pair[0].is("uescape"))
    };
    is_possible && tokenize(source).windows(2).any(is_composed)
}

/// Whether `sql` starts with a line break and a string, or with a comment that may precede one.
fn is_string_after_line_break(sql: &str) -> bool {
    let next = sql.trim_start();
    next.starts_with("--") || next.starts_with('\'') && sql[..sql.len() - next.len()].contains('\n')
}

fn contains_ignoring_case(text: &[u8], part: &[u8]) -> bool {
    let Some(first) = part.first() else { return true };
    let mut starts =
        memchr::memchr2_iter(first.to_ascii_lowercase(), first.to_ascii_uppercase(), text);
    starts.any(|at| text.get(at..at + part.len()).is_some_and(|it| it.eq_ignore_ascii_case(part)))
}

/// Whether `source` may spell a character by its code, as in `E'\x61'`.
fn has_code_escape(source: &str) -> bool {
    let starts_code =
        |first: char| first.is_ascii_digit() || matches!(first, 'x' | 'u' | 'U' | '+');
    source.split('\\').skip(1).any(|rest| rest.starts_with(starts_code))
}

fn contains_word(text: &str, word: &str) -> bool {
    text.match_indices(word).any(|(start, _)| {
        !text[..start].ends_with(char::is_alphanumeric)
            && !text[start + word.len()..].starts_with(char::is_alphanumeric)
    })
}

/// Whether `source` can read columns without naming them, through `*` or `NATURAL JOIN`.
fn can_imply_columns(source: &str) -> bool {
    let starts_item = |token: &SqlToken| {
        ["select", "distinct", "all", "returning", ",", ".", ")"].iter().any(|it| token.is(it))
    };
    let has_star = source.contains('*')
        && tokenize(source).windows(2).any(|pair| pair[1].is("*") && starts_item(&pair[0]));
    // `TABLE name` is short for a query with `*`.
    let has_table_query = contains_ignoring_case(source.as_bytes(), b"table")
        && tokenize(source).windows(2).any(|pair| pair[0].is("table") && pair[1].name().is_some());
    has_star
        || has_table_query
        || (contains_ignoring_case(source.as_bytes(), b"natural") && may_mention(source, "natural"))
}

/// Whether `source` can name the columns of a join by position, as in `(a join b) j (x, y)`, so
/// that the new column `object` would shift them.
fn can_alias_join(source: &str, object: &CatalogObject) -> bool {
    let CatalogObject::Column { relation: (_, table), .. } = object else { return false };
    if !contains_ignoring_case(source.as_bytes(), b"join") || !may_mention(source, table) {
        return false;
    }
    let mut tokens = tokenize(source);
    tokens.retain(|token| !token.is("as"));
    tokens.windows(5).any(|window| {
        let [close, alias, open, _, separator] = window else { return false };
        close.is(")")
            && alias.name().is_some()
            && open.is("(")
            && (separator.is(",") || separator.is(")"))
    })
}

impl DefinitionReader {
    /// Binds each definition that can refer to one of `objects`, or to another object of that name.
    pub(super) fn bind_candidates(
        &mut self,
        objects: &[CatalogObject],
    ) -> SqlResult<Vec<BoundDefinition>> {
        self.collect_routines();
        let is_column = |object: &CatalogObject| matches!(object, CatalogObject::Column { .. });
        let has_column = objects.iter().any(is_column);
        // This depends only on a function's source, so a stale catalog will do.
        let mut unrelated_functions = BTreeSet::<&str>::new();
        if let Some(compiled) = &self.compiled
            && objects.iter().all(is_column)
        {
            let functions = compiled.catalog().functions().filter(|it| !it.can_depend_on_columns());
            unrelated_functions.extend(functions.map(|function| function.source()));
        }
        let mut searched_bytes = 0;
        let mut definitions = self.model.list_all_definitions(|kind, source| {
            if kind == DefinitionKind::Function && unrelated_functions.contains(source) {
                return false;
            }
            searched_bytes += source.len() * objects.len();
            let searched = match kind {
                DefinitionKind::Function => omit_function_body(source),
                _ => Cow::Borrowed(source),
            };
            let source: &str = &searched;
            objects
                .iter()
                .any(|object| may_mention(source, object.name()) || can_alias_join(source, object))
                || has_column && can_imply_columns(source)
        });
        self.spend(searched_bytes / SEARCHED_BYTES_PER_STEP)?;
        definitions.sort();
        definitions.dedup();
        let mut bound = Vec::new();
        for definition in definitions {
            let names = self.bind_definition(&definition)?;
            bound.push(BoundDefinition { definition, names });
        }
        Ok(bound)
    }

    /// Binds `definition`. The outer error, such as an exhausted budget, aborts the statement. The
    /// inner error says why the definition is invalid.
    pub(super) fn bind_definition(
        &mut self,
        definition: &Definition,
    ) -> SqlResult<SqlResult<BoundNames>> {
        self.spend(definition.source.len() / BOUND_BYTES_PER_STEP)?;
        let (model, compiled) = self.compile_model()?;
        Ok(definition.bind(model, compiled.catalog()))
    }

    /// The definitions that depend on `object`, except those that belong to one of `ignored`.
    pub(crate) fn list_dependents(
        &mut self,
        object: &CatalogObject,
        ignored: &[CatalogObject],
    ) -> SqlResult<Vec<Definition>> {
        let mut named = vec![object.clone()];
        // An alias or an `INSERT` can use the columns of a table by position.
        if let CatalogObject::Column { relation, .. } = object {
            named.push(CatalogObject::Relation(relation.clone()));
        }
        let mut dependents = Vec::new();
        for BoundDefinition { definition, names } in self.bind_candidates(&named)? {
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
    use super::omit_function_body;

    #[test]
    fn only_the_quoted_body_is_omitted() {
        let header = "create function f(m mood default $$sad$$) returns int AS /* body */ ";
        let function = format!("{header}$body$ select $$é$$ $body$ language sql");
        assert_eq!(omit_function_body(&function), format!("{header}'' language sql"));

        let standard = "create function f() returns mood return cast($$sad$$ as mood)";
        assert_eq!(omit_function_body(standard), standard);
    }
}
