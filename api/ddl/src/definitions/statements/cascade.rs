//! Policies that are dropped implicitly.

use super::SchemaReader;
use super::routines::altered_table;
use crate::SqlStatement;
use crate::definitions::tokens::{TokenCursor, tokenize};

/// Kinds of objects that a policy can depend on.
const OBJECT_KINDS: [&str; 7] =
    ["function", "table", "view", "materialized view", "type", "domain", "schema"];

impl SchemaReader {
    /// `DROP … CASCADE` also drops the policies that use the object.
    pub(super) fn drop_dependent_policies(
        &mut self,
        mut statement: TokenCursor<'_>,
        source: &SqlStatement,
    ) {
        let altered = statement.eat("alter table").then(|| altered_table(&mut statement)).flatten();
        if !statement.contains("cascade") || (altered.is_none() && !statement.starts_with("drop")) {
            return;
        }
        let is_function = statement.starts_with("drop function");
        let mut names = Vec::new();
        for mut item in statement.split(",") {
            let is_drop = item.eat("drop");
            if item.eat_any(&["policy", "trigger", "rule", "index", "constraint"]) {
                if altered.is_none() {
                    return;
                }
            } else if is_drop || altered.is_none() {
                item.eat_any(if altered.is_some() { &["column"] } else { &OBJECT_KINDS });
                item.eat("if exists");
                names.extend(item.qualified_name().map(|written| written.name));
            }
        }
        for table in &mut self.schema.tables {
            for policy in table.policies.iter_mut().filter(|policy| policy.unknown.is_none()) {
                let conditions = policy.using.iter().chain(&policy.check);
                let tokens: Vec<_> = conditions.flat_map(|sql| tokenize(sql)).collect();
                let mentions =
                    |name: &String| tokens.iter().any(|it| it.name() == Some(name.as_str()));
                let is_dependent = if is_function {
                    TokenCursor(&tokens).calls().any(|called| names.contains(&called.name))
                } else {
                    names.iter().any(mentions)
                        && altered
                            .as_ref()
                            .is_none_or(|of| of.name == table.name || mentions(&of.name))
                };
                policy.may_be_dropped |= is_dependent;
                if is_dependent && !policy.restrictive {
                    policy.unknown = Some(
                        "`CASCADE` drops the policy together with an object that it depends on"
                            .into(),
                    );
                    policy.place.clone_from(&source.place);
                }
            }
        }
    }
}
