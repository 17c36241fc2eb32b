//! Edits the stored source of the definitions that name a renamed object.

use aerodb_sql::SqlResult;

use super::cursor::StatementCursor;
use super::model::{DefinitionModel, ElementType, ObjectKey, ValueSource, describe_key};
use super::query_names::{QueryNames, SourceEdit, apply_edits};
use super::reader::DefinitionReader;
use super::render::{quote_key, quote_name};
use crate::definitions::tokens::{SqlToken, tokenize};

/// A policy's condition or a view's query.
pub(super) struct StoredQuery<'m> {
    /// Such as `view totals`.
    pub(super) subject: String,
    /// The table of a policy.
    pub(super) own: Option<ObjectKey>,
    pub(super) source: &'m mut String,
}

impl DefinitionModel {
    pub(super) fn list_queries(&mut self) -> Vec<StoredQuery<'_>> {
        let objects = ("storage".to_owned(), "objects".to_owned());
        let tables = self.tables.iter_mut().map(|(key, table)| (key.clone(), &mut table.policies));
        let services = self.service_policies.iter_mut().map(|(key, all)| (key.clone(), all));
        let mut queries = Vec::new();
        for (key, policies) in tables.chain(services).chain([(objects, &mut self.file_policies)]) {
            for policy in policies {
                let subject = format!("policy \"{}\" on table {}", policy.name, describe_key(&key));
                queries.extend(policy.using.iter_mut().chain(&mut policy.check).map(|source| {
                    StoredQuery { subject: subject.clone(), own: Some(key.clone()), source }
                }));
            }
        }
        queries.extend(self.views.iter_mut().map(|(key, view)| StoredQuery {
            subject: format!("view {}", describe_key(key)),
            own: None,
            source: &mut view.query,
        }));
        queries
    }

    /// The defaults, generated columns, checks and index expressions of all tables and domains.
    pub(super) fn list_row_expressions(&mut self) -> Vec<(Option<ObjectKey>, &mut String)> {
        let mut all = Vec::new();
        for (key, table) in &mut self.tables {
            let columns = table.columns.iter_mut().filter_map(|column| match &mut column.source {
                ValueSource::Default(source) | ValueSource::Generated(source) => Some(source),
                _ => None,
            });
            let checks = table.checks.iter_mut().map(|check| &mut check.expression);
            let indexes = table.indexes.iter_mut().flat_map(|index| {
                let keys = index.keys.iter_mut().filter(|key| key.is_expression);
                keys.map(|key| &mut key.source).chain(&mut index.condition)
            });
            all.extend(columns.chain(checks).chain(indexes).map(|it| (Some(key.clone()), it)));
        }
        for domain in self.domains.values_mut() {
            let checks = domain.checks.iter_mut().map(|check| &mut check.expression);
            all.extend(checks.chain(&mut domain.default).map(|it| (None, it)));
        }
        all
    }

    /// Calls `edit` with every stored expression, query and trigger.
    pub(super) fn edit_sources(&mut self, mut edit: impl FnMut(&mut String)) {
        self.list_queries().into_iter().for_each(|query| edit(query.source));
        self.list_row_expressions().into_iter().for_each(|(_, source)| edit(source));
        self.triggers.values_mut().flatten().chain(&mut self.service_triggers).for_each(edit);
    }
}

impl DefinitionReader {
    /// Prepares the model for edits of stored source, and counts a pass over it.
    pub(super) fn begin_source_edits(&mut self) -> SqlResult<()> {
        self.collect_routines();
        (self.is_stale, self.revalidates_all) = (true, true);
        self.spend(self.measure_model())
    }

    /// Applies `list_edits` to the policies and views that contain `name`.
    pub(super) fn edit_queries(
        &mut self,
        name: &str,
        list_edits: impl Fn(&QueryNames<'_>, &StoredQuery<'_>) -> SqlResult<Vec<SourceEdit>>,
    ) -> SqlResult<()> {
        let mut steps = 0;
        for query in self.model.list_queries() {
            let tokens = tokenize(query.source);
            steps += 1 + tokens.len() / 256;
            if tokens.iter().any(|token| token.name() == Some(name)) {
                let names = QueryNames::read(&tokens, query.own.as_ref());
                let mut edits = list_edits(&names, &query)?;
                edits.sort_by_key(|(range, _)| range.start);
                *query.source = apply_edits(query.source, edits);
                steps += tokens.len() / 4;
            }
        }
        self.spend(steps)
    }

    /// Makes policies, views and signatures follow a table or view that is about to be renamed.
    pub(super) fn follow_relation(&mut self, from: &ObjectKey, to: &ObjectKey) -> SqlResult<()> {
        self.edit_queries(&from.1, |names, query| {
            let reads = names.relations.iter().filter(|it| it.key.as_ref() == Some(from));
            // The old name stays as an alias, so that it still qualifies the columns.
            let mut edits: Vec<_> = reads
                .filter_map(|relation| {
                    let mut name = quote_key(to);
                    if !relation.has_alias {
                        name = format!("{name} {}", quote_name(&from.1));
                    }
                    Some((relation.written.clone()?, name))
                })
                .collect();
            if query.own.as_ref() == Some(from) {
                let qualifiers = names.list_own_qualifiers().into_iter();
                edits.extend(qualifiers.map(|range| (range, quote_name(&to.1))));
            }
            Ok(edits)
        })?;
        let fields = self.model.composite_types.values_mut().flatten();
        for (_, field_type) in fields.filter(|field| field.1.named() == Some(from)) {
            field_type.element = ElementType::Named(to.clone());
        }
        self.follow_type(from, to);
        Ok(())
    }

    /// Makes casts and signatures follow a renamed type.
    pub(super) fn follow_type(&mut self, from: &ObjectKey, to: &ObjectKey) {
        let is_cast = |before: &[SqlToken], after: &[SqlToken]| {
            let closes = after.first().is_some_and(|it| it.is(")") || it.is("["));
            let has_cast = before.iter().any(|it| it.is("cast"));
            before.last().is_some_and(|it| it.is(":") || it.is("as") && closes && has_cast)
        };
        self.model.edit_sources(|source| *source = replace_key(source, from, to, is_cast));
        // A body is one token, so it stays as it is, as in PostgreSQL.
        let is_type = |before: &[SqlToken], after: &[SqlToken]| {
            before.last().is_some_and(|it| it.is("returns") || it.is("setof"))
                || after.first().is_some_and(|next| {
                    [",", ")", "[", "default", "="].iter().any(|word| next.is(word))
                })
        };
        for function in &mut self.model.functions {
            function.source = replace_key(&function.source, from, to, is_type);
        }
    }
}

/// Replaces the name `from`, with or without its schema, wherever `is_meant` accepts the tokens
/// before and after it.
pub(super) fn replace_key(
    source: &str,
    from: &ObjectKey,
    to: &ObjectKey,
    is_meant: impl Fn(&[SqlToken], &[SqlToken]) -> bool,
) -> String {
    let (tokens, mut edits) = (tokenize(source), Vec::new());
    for (at, token) in tokens.iter().enumerate().filter(|it| it.1.name() == Some(&from.1)) {
        let start = if at >= 2 && tokens[at - 1].is(".") { at - 2 } else { at };
        let is_same = StatementCursor::new(source, &tokens[start..=at]).read_key().ok();
        if is_same.as_ref() == Some(from) && is_meant(&tokens[..start], &tokens[at + 1..]) {
            edits.push((tokens[start].offset..token.end, quote_key(to)));
        }
    }
    apply_edits(source, edits)
}
