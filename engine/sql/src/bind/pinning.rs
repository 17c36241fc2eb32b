//! Rewrites the source of a view so that it names each column exactly. Views are stored as source,
//! and a column that is added to a table later must neither appear in one nor capture a name.
//!
//! For example, `select * from t` becomes `select "t"."a", "t"."b" from t`. The binder records a
//! [`SourceEdit`] for each such name, and [`pin_names`] applies the edits to the source.

use std::collections::BTreeMap;

use sqlparser::tokenizer::{Location, Token};

use super::QueryBinder;
use crate::plan::BoundExpr;
use crate::syntax::program::ProgramSyntax;
use crate::syntax::tokens::tokenize;
use crate::syntax::tree::SyntaxExpr;
use crate::{SourcePosition, SqlCatalog, SqlResult};

/// A change to the source.
pub(super) enum SourceEdit {
    /// Replaces the next `*` with this column list.
    Expand(String),
    /// Prefixes the column name with this relation name.
    Qualify(String),
}

/// The edits, keyed by their line and column in the source.
pub(super) type SourceEdits = BTreeMap<(u64, u64), SourceEdit>;

fn quote_name(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// Returns `source` with each `*` expanded and its column names qualified. `program` is the parsed
/// form of `source`.
pub(crate) fn pin_names(
    catalog: &SqlCatalog,
    program: &ProgramSyntax,
    source: &str,
) -> SqlResult<String> {
    let mut binder = QueryBinder::new(catalog, None, program, &[]);
    binder.edits = Some(SourceEdits::new());
    binder.bind_statement(&program.queries[0].0, false)?;
    let (mut edits, mut pinned) = (binder.edits.unwrap_or_default(), String::new());
    let (mut rest, mut at, mut columns) = (source.chars(), Location::new(1, 1), None);
    // Copy the source up to each token, and apply the edit at that position. `columns` holds the
    // list of an `Expand` edit until its `*` is reached.
    for token in tokenize(source)? {
        let start = token.span.start;
        while (at.line, at.column) < (start.line, start.column) {
            let Some(next) = rest.next() else { break };
            pinned.push(next);
            at = if next == '\n' {
                Location::new(at.line + 1, 1)
            } else {
                Location::new(at.line, at.column + 1)
            };
        }
        match edits.remove(&(start.line, start.column)) {
            Some(SourceEdit::Qualify(relation)) => pinned.extend([relation.as_str(), "."]),
            Some(SourceEdit::Expand(list)) => columns = Some(list),
            None => {}
        }
        if token.token == Token::Mul
            && let Some(list) = columns.take()
        {
            pinned.push_str(&list);
            rest.next();
            at.column += 1;
        }
    }
    if !edits.is_empty() || columns.is_some() {
        refuse!("this form of * in a view", "List the columns.");
    }
    Ok(pinned + rest.as_str())
}

impl QueryBinder<'_> {
    /// Finds the relation for which `relation.name` resolves to `column`, and returns its quoted
    /// name.
    fn find_qualifier(&self, name: &str, column: &BoundExpr) -> Option<String> {
        let mut relations = self.scopes.iter().flat_map(|scope| &scope.relations);
        let relation = relations.find(|relation| {
            let found = self.find_in_scopes(&[relation.name.clone(), name.to_owned()]);
            !relation.name.is_empty() && found.is_ok_and(|found| found.as_ref() == Some(column))
        })?;
        Some(quote_name(&relation.name))
    }

    fn add_edit(&mut self, position: SourcePosition, edit: SourceEdit) {
        if let Some(edits) = &mut self.edits {
            edits.insert((position.line, position.column), edit);
        }
    }

    /// Qualifies a column name if several relations are in scope, since another could gain that
    /// column.
    pub(super) fn pin_name(&mut self, path: &[String], bound: &BoundExpr, at: SourcePosition) {
        if self.edits.is_some()
            && let [name] = path
            && self.scopes.iter().map(|scope| scope.relations.len()).sum::<usize>() > 1
            && let Some(relation) = self.find_qualifier(name, bound)
        {
            self.add_edit(at, SourceEdit::Qualify(relation));
        }
    }

    /// Replaces `*` or `row.*` by `columns`.
    pub(super) fn pin_star(
        &mut self,
        row: Option<&SyntaxExpr>,
        columns: &[(String, BoundExpr)],
        at: SourcePosition,
    ) -> SqlResult<()> {
        if self.edits.is_none() {
            return Ok(());
        }
        let names = columns.iter().map(|(name, _)| quote_name(name));
        let list = match row {
            Some(SyntaxExpr::Name(path, _)) => {
                let row: Vec<_> = path.iter().map(|part| quote_name(part)).collect();
                // The source already has `row.` before the first name.
                names.collect::<Vec<_>>().join(&format!(", {}.", row.join(".")))
            }
            Some(_) => refuse!("* after an expression in a view", "List the fields."),
            None => {
                let qualified = names.zip(columns).map(|(quoted, (name, column))| {
                    let relation = self.find_qualifier(name, column);
                    relation.map(|relation| relation + ".").unwrap_or_default() + &quoted
                });
                qualified.collect::<Vec<_>>().join(", ")
            }
        };
        self.add_edit(at, SourceEdit::Expand(list));
        Ok(())
    }
}
