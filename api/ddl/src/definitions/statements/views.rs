//! Follows the views of a source. One whose final definition or privileges are uncertain is marked,
//! so that it is not installed: a view that differs from the source's could expose rows.

use super::SchemaReader;
use crate::SqlStatement;
use crate::definitions::tokens::{SqlToken, TokenCursor, tokenize};
use crate::tables::SourceView;

/// The words of a `DROP` statement that name no object.
const DROP_WORDS: [&str; 12] = [
    "alter", "cascade", "column", "drop", "exists", "function", "if", "only", "public", "table",
    "type", "view",
];

/// Whether a query has `*` in a select list.
fn has_star(tokens: &[SqlToken]) -> bool {
    let precedes =
        |token: &SqlToken| ["select", "distinct", ",", "."].iter().any(|it| token.is(it));
    tokens.windows(2).any(|pair| pair[1].is("*") && precedes(&pair[0]))
}

fn has_name(tokens: &[SqlToken], name: &str) -> bool {
    tokens.iter().any(|token| token.name() == Some(name))
}

impl SchemaReader {
    pub(super) fn read_view(
        &mut self,
        mut statement: TokenCursor<'_>,
        text: &str,
        source: &SqlStatement,
    ) -> Option<()> {
        if statement.eat_any(&["create view", "create or replace view"]) {
            let written = statement.qualified_name()?;
            let is_moved = self.search_path.is_some() && written.schema.is_none();
            let key = written.resolve();
            let known = self.schema.views.iter().position(|view| view.key == key);
            let replaced = known.map(|at| self.schema.views.remove(at));
            if replaced.is_none() {
                self.schema
                    .grants
                    .retain(|it| it.schema != key.0 || it.table.as_ref() != Some(&key.1));
                self.grant_defaults(&key.0, &key.1);
            }
            let moved = is_moved.then_some("the search path decides where it is created");
            self.schema.views.push(SourceView {
                key,
                statements: vec![text.to_owned()],
                place: source.place.clone(),
                doubt: replaced.and_then(|view| view.doubt).or(moved),
            });
        } else if statement.starts_with("drop") {
            self.doubt_cascade(statement);
            statement.eat("drop view").then_some(())?;
            statement.eat("if exists");
            for mut item in statement.split(",") {
                let key = item.qualified_name()?.resolve();
                self.schema.views.retain(|view| view.key != key);
            }
        } else if statement.eat_any(&["alter view", "alter table"]) {
            self.read_alteration(statement, text)?;
        } else if statement.eat_any(&["do", "select", "call"]) {
            self.doubt_skipped(statement);
        }
        Some(())
    }

    fn read_alteration(&mut self, mut statement: TokenCursor<'_>, text: &str) -> Option<()> {
        statement.eat("if exists");
        statement.eat("only");
        let start = statement.0.first()?.offset;
        let key = statement.qualified_name()?.resolve();
        let is_renamed = statement.starts_with("rename") || statement.starts_with("set schema");
        if let Some(view) = self.schema.views.iter_mut().find(|view| view.key == key) {
            // Dumps alter views with `ALTER TABLE`.
            view.statements.push(format!("alter view {}", &text[start..]));
            if is_renamed {
                view.doubt = Some("a later statement renames it");
            }
            return Some(());
        }
        self.doubt_cascade(statement);
        let constraints = ["constraint", "primary", "unique", "foreign", "check", "generated"];
        let adds_column = statement.after_each("add").any(|mut it| !it.eat_any(&constraints));
        for view in &mut self.schema.views {
            let tokens = tokenize(&view.statements[0]);
            if has_name(&tokens, &key.1) && (is_renamed || adds_column && has_star(&tokens)) {
                view.doubt = Some("a table that it reads was changed after it was created");
            }
        }
        Some(())
    }

    /// `DROP … CASCADE` also drops the views that use the object.
    fn doubt_cascade(&mut self, statement: TokenCursor<'_>) {
        let spares_views = ["drop policy", "drop trigger", "drop index", "drop constraint"];
        if !statement.0.last().is_some_and(|last| last.is("cascade"))
            || !statement.contains("drop")
            || spares_views.iter().any(|phrase| statement.starts_with(phrase))
        {
            return;
        }
        let items = statement.split(",").into_iter();
        let names = items.flat_map(|mut item| item.take_until(&["("]).0).filter_map(SqlToken::name);
        let mut names: Vec<String> =
            names.filter(|name| !DROP_WORDS.contains(name)).map(str::to_owned).collect();
        // Dropping the schema `public` drops every view.
        let drops_all = statement.starts_with("drop schema") && has_name(statement.0, "public");
        while let Some(name) = names.pop() {
            for view in self.schema.views.iter_mut().filter(|view| view.doubt.is_none()) {
                if drops_all || has_name(&tokenize(&view.statements[0]), &name) {
                    view.doubt = Some("a later statement with CASCADE may have dropped it");
                    names.push(view.key.1.clone());
                }
            }
        }
    }

    /// A block or a call can change a view or revoke its privileges, also by a computed name.
    fn doubt_skipped(&mut self, statement: TokenCursor<'_>) {
        for code in statement.literals().map(str::to_lowercase) {
            let changes = ["alter view", "drop view", "replace view", "security_invoker", "revoke"];
            if !changes.iter().any(|phrase| code.contains(phrase)) {
                continue;
            }
            let is_computed =
                code.contains("execute") && (code.contains('%') || code.contains("||"));
            for view in &mut self.schema.views {
                if is_computed || code.contains(&view.key.1.to_lowercase()) {
                    view.doubt = Some("a statement that was skipped may change it");
                }
            }
        }
    }
}
