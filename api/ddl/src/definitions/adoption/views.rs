//! Decides which views are installed, in which order, and who can read them.

use std::collections::BTreeSet;

use super::routines::describe_hidden_table;
use super::{ObjectKey, PartSelection, SourcePart};
use crate::definitions::names::is_app_schema;
use crate::definitions::routines::may_use_schema;
use crate::definitions::tokens::{TokenCursor, tokenize};
use crate::tables::SourceView;
use crate::{NoteKind, PlanNote, Routine, SqlStatement};

/// The roles of the app's callers.
const CLIENT_ROLES: [&str; 2] = ["anon", "authenticated"];

pub(super) fn name_view(key: &ObjectKey) -> SourcePart {
    (key.clone(), "view".to_owned())
}

impl<'s> PartSelection<'s> {
    /// The app's views that are installed, each after those that it reads.
    pub(super) fn list_views(&self) -> Vec<&'s SourceView> {
        let own = self.schema.views.iter().filter(|view| self.has_view(&view.key));
        let mut pending: Vec<_> = own.map(|view| (view, tokenize(&view.statements[0]))).collect();
        let mut ordered = Vec::new();
        while !pending.is_empty() {
            let names: BTreeSet<&str> = pending.iter().map(|it| it.0.key.1.as_str()).collect();
            let ready = pending.iter().position(|(view, tokens)| {
                let mut read = TokenCursor(tokens).read_tables();
                !read.any(|it| it.name != view.key.1 && names.contains(it.name.as_str()))
            });
            ordered.push(pending.remove(ready.unwrap_or(0)).0);
        }
        ordered
    }

    pub(super) fn has_view(&self, key: &ObjectKey) -> bool {
        is_app_schema(&key.0)
            && self.has(&name_view(key))
            && self.schema.views.iter().any(|view| view.key == *key)
    }

    /// Whether `statement` creates a view that is installed.
    pub(super) fn creates_installed_view(&self, statement: &SqlStatement) -> bool {
        let tokens = tokenize(&statement.text);
        let mut statement = TokenCursor(&tokens);
        statement.eat_any(&["create view", "create or replace view"])
            && statement.qualified_name().is_some_and(|name| self.has_view(&name.resolve()))
    }

    /// Whether a `CREATE FUNCTION` statement returns the rows of a view, and so has to follow it.
    pub(super) fn returns_view(&self, source: &str) -> bool {
        let tokens = tokenize(source);
        TokenCursor(&tokens).after_each("returns").any(|mut result| {
            result.eat("setof");
            result.qualified_name().is_some_and(|name| self.has_view(&name.resolve()))
        })
    }

    /// Leaves out the views whose definition is uncertain, and those that read a table which is not
    /// a SQL table. Its collection would be read without the types and names of its columns.
    pub(super) fn reject_incomplete_views(&mut self) {
        for view in self.list_views() {
            let missing = self.find_missing_table(&view.statements[0]);
            let missing = missing.map(|name| format!("it reads {name}, which is not a SQL table"));
            if let Some(reason) = view.doubt.map(str::to_owned).or(missing) {
                self.reject(name_view(&view.key), reason);
            }
        }
    }

    /// Leaves out the views that could show more rows than in the source because of their calls.
    /// Functions run as the caller, even in a view that reads with its owner's rights.
    pub(super) fn reject_unguarded_views(&mut self) {
        for view in self.list_views() {
            let reader = Routine { body: view.statements[0].clone(), ..Routine::default() };
            let problem = self.find_call_problem(&reader.body).or_else(|| {
                // A view that authorizes a call of a definer is a guard too.
                self.calls_definer(&reader).then_some(())?;
                self.find_hidden_table(&reader).as_deref().map(describe_hidden_table)
            });
            if let Some(problem) = problem {
                self.reject(name_view(&view.key), problem);
            }
        }
    }

    /// The roles that can read a view in the source.
    pub(super) fn list_readers(&self, (schema, name): &ObjectKey) -> BTreeSet<String> {
        let (source, mut roles) = (self.schema, BTreeSet::<&str>::new());
        // Migration files leave out the grants that Supabase makes by itself.
        if !source.has_all_grants && !source.has_no_default_grants && schema == "public" {
            roles.extend(CLIENT_ROLES);
        }
        let own = source.grants.iter().filter(|it| it.schema == *schema);
        let own = own.filter(|it| it.table.as_ref() == Some(name));
        for grant in own.filter(|it| it.operations.contains(&"select")) {
            if grant.revoked {
                roles.retain(|role| grant.roles.iter().all(|revoked| revoked != role));
            } else {
                roles.extend(grant.roles.iter().map(String::as_str));
            }
        }
        if roles.remove("public") {
            roles.extend(CLIENT_ROLES);
        }
        roles.retain(|role| !self.has_uncertain_grants() && may_use_schema(source, schema, role));
        roles.into_iter().map(str::to_owned).collect()
    }

    /// Adds to the note of each view that is left out why it is.
    pub(super) fn describe_views(&self, notes: &mut Vec<PlanNote>) {
        for view in self.schema.views.iter().filter(|view| is_app_schema(&view.key.0)) {
            let subject = format!("view {}", view.key.1);
            let problem = match self.rejected.get(&name_view(&view.key)) {
                Some(reason) => reason.as_str(),
                None if self.has_uncertain_grants() => {
                    "clients cannot read it, because the dump has no grants or PostgREST's \
                     settings restrict requests"
                }
                None => continue,
            };
            notes.retain(|note| note.subject != subject);
            let note = PlanNote::new(NoteKind::Missing, subject, problem).at(&view.place);
            notes.push(note.advise("create the view, or grant SELECT on it, with `aerodb sql`"));
        }
    }
}
