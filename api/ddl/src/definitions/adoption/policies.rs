//! Decides which policies can have SQL predicates. One is left out if anything that it reads or
//! calls is missing, or shows its callers less than in the source.

use std::collections::BTreeMap;

use super::routines::{describe_hidden_table, is_named, list_relations, name_function};
use super::{PartSelection, SourcePart, find_collection, is_objects, key_of, name_part};
use crate::definitions::names::is_app_schema;
use crate::definitions::routines::{find_routines, may_execute};
use crate::definitions::tokens::{TokenCursor, tokenize};
use crate::{NoteKind, PlanNote, PolicyStatement, Routine, TableSchema};

pub(super) fn name_policy(table: &TableSchema, policy: &PolicyStatement) -> SourcePart {
    name_part(table, format!("policy {:?}", policy.name))
}

fn join_conditions(policy: &PolicyStatement) -> String {
    let conditions: Vec<&str> = policy.using.iter().chain(&policy.check).map(|it| &**it).collect();
    conditions.join("\n;\n")
}

impl PartSelection<'_> {
    /// Leaves out the policies that have no filter and cannot run as SQL either.
    pub(super) fn reject_unsupported_policies(&mut self) {
        let tables = self.tables.iter().filter_map(|(table, name)| {
            Some((*table, &find_collection(&self.native, name)?.notes))
        });
        let objects = self.schema.tables.iter().filter(|table| is_objects(table));
        let mut unsupported = Vec::new();
        for (table, notes) in tables.chain(objects.map(|it| (it, &self.native.file_notes))) {
            for policy in &table.policies {
                let part = name_policy(table, policy);
                let lacks_filter = |note: &PlanNote| {
                    note.kind == NoteKind::Missing
                        && note.subject == part.1
                        && !super::report::closes_access(note)
                };
                if self.has(&part) && notes.iter().any(lacks_filter) {
                    unsupported
                        .extend(self.find_policy_problem(table, policy).map(|it| (part, it)));
                }
            }
        }
        for (part, problem) in unsupported {
            self.reject(part, problem);
        }
    }

    /// Why each policy that cannot have predicates cannot, by its schema, table and name.
    pub(super) fn list_policy_problems(&self) -> BTreeMap<(String, String, String), String> {
        let mut problems = BTreeMap::new();
        for table in &self.schema.tables {
            for policy in &table.policies {
                let problem = self.rejected.get(&name_policy(table, policy)).cloned();
                let key = (table.schema.clone(), table.name.clone(), policy.name.clone());
                let problem = problem.or_else(|| self.find_missing_part(table, policy));
                problems.extend(problem.map(|problem| (key, problem)));
            }
        }
        problems
    }

    fn find_policy_problem(&self, table: &TableSchema, policy: &PolicyStatement) -> Option<String> {
        self.find_missing_part(table, policy).or_else(|| {
            let reader = Routine { body: join_conditions(policy), ..Routine::default() };
            self.find_hidden_table(&reader).as_deref().map(describe_hidden_table)
        })
    }

    fn find_missing_part(&self, table: &TableSchema, policy: &PolicyStatement) -> Option<String> {
        if policy.unknown.is_some() {
            return policy.unknown.clone();
        }
        if !self.has_table(&key_of(table)) {
            return Some("its table is not a SQL table".to_owned());
        }
        let code = tokenize(&join_conditions(policy));
        let called = TokenCursor(&code).calls().flat_map(|it| find_routines(self.schema, &it));
        for function in called.filter(|function| is_app_schema(&function.name.0)) {
            let name = &function.name.1;
            if let Some(reason) = self.rejected.get(&name_function(function)) {
                return Some(format!("function {name} is not migrated: {reason}"));
            }
            if self.has_uncertain_grants() && may_execute(self.schema, function, "authenticated") {
                return Some(format!("it is unknown who can execute function {name}"));
            }
        }
        let read = list_relations(&code);
        if read.is_empty() {
            return None;
        }
        let mut missing = self.list_missing_relations().into_iter();
        let (schema, name) = missing.find(|key| read.iter().any(|it| is_named(it, key)))?;
        Some(format!("it uses {schema}.{name}, which is not available to SQL"))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use crate::definitions::statements::read_schema;
    use crate::{PlanNote, SqlStatement, plan_adoption, plan_project};

    /// The policies and notes of `cards` after a migration, if `condition` is its only policy.
    fn migrate(condition: &str) -> (Vec<Value>, Vec<PlanNote>) {
        let policy =
            format!("create policy p on cards for select to authenticated using ({condition})");
        let statements = [
            "create type grade as enum ('lead', 'guest')",
            "create table cards (id text primary key, holder uuid)",
            "alter table cards enable row level security",
            "create function is_lead(r grade) returns boolean language sql as $$ select r = 'lead' $$",
            "create function is_lead(r text) returns boolean language sql as 'select false'",
            "create function native_code() returns boolean language c as 'native_code'",
            &policy,
        ];
        let statements = statements
            .map(|text| SqlStatement { text: text.to_owned(), place: "schema.sql:1".to_owned() });
        let schema = read_schema(&statements);
        let adoption =
            plan_adoption(&statements, &schema, &plan_project(&schema, String::new()), &[])
                .unwrap();
        let cards = adoption.plan.collections.into_iter().next().unwrap();
        (cards.policies, cards.notes)
    }

    #[test]
    fn a_policy_keeps_its_filter_and_calls_an_overloaded_helper() {
        let (policies, notes) = migrate("holder = auth.uid() and is_lead('lead'::grade)");
        let using = json!({ "holder": "$auth.uid", "$sql": "is_lead('lead'::grade)" });
        assert_eq!(policies[0]["using"], using);
        assert!(notes.iter().all(|note| !note.subject.starts_with("polic")), "{notes:?}");
    }

    #[test]
    fn a_policy_that_calls_a_missing_function_is_reported() {
        let (policies, notes) = migrate("native_code()");
        assert!(policies.is_empty(), "{policies:?}");
        assert!(notes.iter().any(|it| it.text.contains("function native_code is not migrated")));
    }
}
