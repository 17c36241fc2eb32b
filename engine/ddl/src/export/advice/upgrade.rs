//! Finds the definitions that the upgrade steps of version 0.3.0 in `CHANGELOG.md` can affect.
//!
//! This advisor reads project files instead of the catalog, so that the CLI can examine a cluster
//! before its upgrade. It matches tokens, because the current binder can refuse what 0.2.0 stored.

mod changes;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use aerodb_sql::{SqlResult, split_script};

use crate::model::describe_key;
use crate::rendering::RoutineHead;
use crate::rendering::settings::POSTGRES_RULES_ON;
use crate::syntax::tokens::{SqlToken, TokenCursor, flatten_tokens, tokenize};
use changes::BEHAVIOR_CHANGES;

/// A definition to review before an upgrade.
#[derive(Debug)]
pub struct UpgradeAdvice {
    /// The name by which the changelog refers to the change.
    pub kind: &'static str,
    /// The definition, such as `policy own on notes`.
    pub object: String,
    /// What changes, and what to do about it.
    pub detail: &'static str,
}

/// Examines the `sql/` files of a cluster. The result is in the order of the upgrade steps.
pub fn list_upgrade_advice(scripts: &[&str]) -> SqlResult<Vec<UpgradeAdvice>> {
    let mut context = UpgradeContext::default();
    let mut definitions = Vec::new();
    for script in scripts {
        for statement in split_script(script)? {
            context.has_postgres_rules |= statement.trim() == POSTGRES_RULES_ON;
            if let Some(definition) = ScannedDefinition::read(statement) {
                context.add_definition(&definition);
                definitions.push(definition);
            }
        }
    }
    let mut advice = Vec::new();
    for change in BEHAVIOR_CHANGES {
        for definition in &definitions {
            if (change.can_affect)(definition, &context) {
                let object = definition.description.clone();
                advice.push(UpgradeAdvice { kind: change.kind, object, detail: change.detail });
            }
        }
    }
    Ok(advice)
}

#[derive(Clone, Copy, PartialEq)]
enum ScannedKind {
    Table,
    Routine,
    Policy,
    Trigger,
    Index,
    Domain,
    Other,
}

/// A `CREATE` statement.
struct ScannedDefinition {
    kind: ScannedKind,
    /// The object's name, without its schema.
    name: String,
    /// The object as a finding names it.
    description: String,
    source: String,
    /// Includes the tokens inside strings, which can be function bodies or dynamic SQL.
    tokens: Vec<SqlToken>,
}

impl ScannedDefinition {
    /// Returns `None` for other statements, such as grants and comments.
    fn read(statement: &str) -> Option<Self> {
        let tokens = flatten_tokens(statement);
        let mut cursor = TokenCursor(&tokens);
        if !cursor.eat_any(&["create or replace", "create"]) {
            return None;
        }
        cursor.eat_any(&["unique", "constraint", "event"]);
        let keyword = cursor.name()?;
        let kind = match keyword {
            "table" => ScannedKind::Table,
            "function" | "procedure" => ScannedKind::Routine,
            "policy" => ScannedKind::Policy,
            "trigger" => ScannedKind::Trigger,
            "index" => ScannedKind::Index,
            "domain" => ScannedKind::Domain,
            _ => ScannedKind::Other,
        };
        let key = cursor.qualified_name()?.resolve();
        let name = describe_key(&key);
        let subject = match kind {
            ScannedKind::Routine => RoutineHead::read(statement).map_or(name, |it| it.signature),
            ScannedKind::Policy | ScannedKind::Trigger | ScannedKind::Index => {
                let table = cursor.after_each("on").next()?.qualified_name()?.resolve();
                format!("{name} on {}", describe_key(&table))
            }
            _ => name,
        };
        let description = format!("{keyword} {subject}");
        Some(Self { kind, name: key.name, description, source: statement.to_owned(), tokens })
    }

    fn cursor(&self) -> TokenCursor<'_> {
        TokenCursor(&self.tokens)
    }

    fn contains(&self, phrase: &str) -> bool {
        self.cursor().contains(phrase)
    }

    fn contains_any(&self, phrases: &[&str]) -> bool {
        phrases.iter().any(|phrase| self.contains(phrase))
    }

    fn has_column_of_type(&self, type_name: &str) -> bool {
        if self.kind != ScannedKind::Table {
            return false;
        }
        // Keep strings whole here: a default can contain an unbalanced parenthesis.
        let tokens = tokenize(&self.source);
        let mut cursor = TokenCursor(&tokens);
        cursor.take_until(&["("]);
        let columns = cursor.parenthesized().unwrap_or_default();
        columns.into_iter().any(|mut column| column.name().is_some() && column.eat(type_name))
    }
}

/// Facts about all definitions, which are needed to examine a single one. Names are stored without
/// their schema, because an unqualified reference depends on the search path.
#[derive(Default)]
struct UpgradeContext {
    has_postgres_rules: bool,
    partitioned_tables: BTreeSet<String>,
    void_functions: BTreeSet<String>,
    volatile_functions: BTreeSet<String>,
}

impl UpgradeContext {
    fn add_definition(&mut self, definition: &ScannedDefinition) {
        // Only the statement's own clauses count, not the words in its strings.
        let tokens = tokenize(&definition.source);
        let clauses = TokenCursor(&tokens);
        if definition.kind == ScannedKind::Table && clauses.contains("partition by") {
            self.partitioned_tables.insert(definition.name.clone());
        }
        if definition.kind != ScannedKind::Routine {
            return;
        }
        if clauses.contains("returns void") {
            self.void_functions.insert(definition.name.clone());
        }
        if !clauses.contains("stable") && !clauses.contains("immutable") {
            self.volatile_functions.insert(definition.name.clone());
        }
    }
}
