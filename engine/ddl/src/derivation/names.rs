//! Finds the names on which a table's translation can depend, to know when to translate it again.
//! The *translation* is the schema, indexes and policies of the collection that stores the table.
//!
//! A policy with `USING (is_member(team))` depends on `is_member`, on the tables that this function
//! reads, and on their policies. Names in function bodies are resolved late and may not exist yet,
//! so the names come from the syntax trees, without their schemas. A false match or a hash
//! collision is harmless: it only repeats a translation.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use aerodb_engine::sql::{SqlSchema, StoredTrigger};
use aerodb_sql::base::SharedMap;
use aerodb_sql::{CodeFacts, FullName, SqlFunction};
use sqlparser::keywords::ALL_KEYWORDS;

use crate::model::DefinitionModel;
use crate::model::table_parts::PolicyStatement;

/// The name of `storage.objects` without its schema.
pub(super) const FILES_TABLE: &str = "objects";
/// Only this many leading bytes of a name are hashed, so that a long name and its truncated form
/// have the same hash.
const NAME_BYTES_MAX: usize = 32;

/// The hash of a name. It ignores the schema and letter case.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct NameHash(u32);

impl NameHash {
    /// Stands for all type names that are also keywords, which a syntax tree can omit. Every table
    /// is assumed to depend on it.
    const KEYWORD: Self = Self(0);

    pub(super) fn of(name: &str) -> Self {
        Self(hash_bytes(name.bytes().take(NAME_BYTES_MAX).map(|byte| byte.to_ascii_lowercase())))
    }

    /// Hashes the name of a type. Returns `KEYWORD` if the parser can take that name for a keyword,
    /// as in `x::datetime`.
    pub(super) fn of_type(name: &str) -> Self {
        if ALL_KEYWORDS.binary_search(&name.to_ascii_uppercase().as_str()).is_ok() {
            Self::KEYWORD
        } else {
            Self::of(name)
        }
    }
}

/// FNV-1a, which is the same in every process.
pub(super) fn hash_bytes(bytes: impl Iterator<Item = u8>) -> u32 {
    bytes.fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193))
}

fn list_names(facts: &CodeFacts) -> Vec<NameHash> {
    let objects = facts.relations().chain(&facts.calls).chain(&facts.types).chain(&facts.sequences);
    // A plain identifier can name an object too, as the type in a list of columns does.
    let names =
        objects.map(|object| &object.name).chain(&facts.identifiers).chain(&facts.implied_calls);
    names.map(|name| NameHash::of(name)).collect()
}

enum SqlCode {
    Condition(String),
    Query(String),
    Function(Arc<SqlFunction>),
}

/// A piece of SQL, and the names that it uses.
struct CodeNames {
    code: SqlCode,
    /// Computed on first use, because most views and functions are never reached from a policy.
    names: OnceLock<Vec<NameHash>>,
}

impl CodeNames {
    fn share(code: SqlCode) -> Arc<Self> {
        Arc::new(Self { code, names: OnceLock::new() })
    }

    fn list(&self) -> &[NameHash] {
        self.names.get_or_init(|| match &self.code {
            SqlCode::Condition(source) => {
                list_names(&CodeFacts::of_script(&format!("select {source}")))
            }
            SqlCode::Query(source) => list_names(&CodeFacts::of_script(source)),
            SqlCode::Function(function) => list_names(function.facts()),
        })
    }

    fn is_condition(&self, source: &str) -> bool {
        matches!(&self.code, SqlCode::Condition(own) if own == source)
    }

    fn is_volatile(&self) -> bool {
        matches!(&self.code, SqlCode::Function(function) if !function.is_stable())
    }
}

/// The SQL of all objects whose names have one hash.
#[derive(Clone, Default)]
struct NamedSql {
    /// The conditions of each table's policies and indexes.
    conditions: SharedMap<FullName, Vec<Arc<CodeNames>>>,
    /// The queries of views, the bodies of functions, the checks of domains, and file policies.
    code: Vec<Arc<CodeNames>>,
}

/// Maps the name of each table, view, function and domain to its SQL, which uses further names.
#[derive(Clone, Default)]
pub(super) struct NameGraph {
    sources: SharedMap<NameHash, Arc<NamedSql>>,
}

impl NameGraph {
    fn edit(&mut self, name: NameHash) -> &mut NamedSql {
        Arc::make_mut(self.sources.get_or_default(name))
    }

    /// Replaces the policy and index conditions of the table `key` with those in `model`, or
    /// removes them if the table was dropped.
    pub(super) fn update_table(&mut self, model: &DefinitionModel, key: &FullName) {
        let name = NameHash::of(&key.name);
        let earlier = self.list_own_conditions(key);
        let table = model.tables().get(key);
        let policies = table.into_iter().flat_map(|table| list_conditions(&table.policies));
        let indexes = table.into_iter().flat_map(|table| &table.indexes);
        let sources = policies.chain(indexes.filter_map(|index| index.condition.as_deref()));
        let conditions = sources.map(|source| {
            let known = earlier.iter().find(|it| it.is_condition(source)).cloned();
            known.unwrap_or_else(|| CodeNames::share(SqlCode::Condition(source.to_owned())))
        });
        let conditions: Vec<_> = conditions.collect();
        if conditions.is_empty() && earlier.is_empty() {
            return;
        }
        let sql = self.edit(name);
        sql.conditions.set(key.clone(), (!conditions.is_empty()).then_some(conditions));
        if sql.conditions.is_empty() && sql.code.is_empty() {
            self.sources.remove(&name);
        }
    }

    fn list_own_conditions(&self, key: &FullName) -> &[Arc<CodeNames>] {
        let sql = self.sources.get(&NameHash::of(&key.name));
        sql.and_then(|sql| sql.conditions.get(key)).map_or(&[], Vec::as_slice)
    }

    /// Reloads from `model` the views, functions, domains and file policies that have the `changed`
    /// names. `None` loads all of them, and requires a new graph.
    pub(super) fn update_code(
        &mut self,
        model: &DefinitionModel,
        compiled: &SqlSchema,
        changed: Option<&BTreeSet<NameHash>>,
    ) {
        for &name in changed.into_iter().flatten() {
            let sql = self.edit(name);
            sql.code.clear();
            if sql.conditions.is_empty() {
                self.sources.remove(&name);
            }
        }
        let mut add = |name: NameHash, build: &dyn Fn() -> SqlCode| {
            if changed.is_none_or(|changed| changed.contains(&name)) {
                self.edit(name).code.push(CodeNames::share(build()));
            }
        };
        for condition in list_conditions(&model.file_policies) {
            add(NameHash::of(FILES_TABLE), &|| SqlCode::Condition(condition.to_owned()));
        }
        for (key, view) in model.views() {
            add(NameHash::of(&key.name), &|| SqlCode::Query(view.query.clone()));
        }
        for function in compiled.catalog().functions() {
            add(NameHash::of(function.name().1), &|| SqlCode::Function(Arc::clone(function)));
        }
        for (key, domain) in model.domains() {
            for check in &domain.checks {
                add(NameHash::of_type(&key.name), &|| SqlCode::Condition(check.expression.clone()));
            }
        }
    }

    /// The names on which the translation of the table `key` can depend: all that its SQL uses
    /// directly or indirectly. That excludes its own name, which tables in other schemas can share.
    pub(super) fn list_table_inputs(
        &self,
        key: &FullName,
        triggers: &[StoredTrigger],
    ) -> BTreeSet<NameHash> {
        let used = self.list_own_conditions(key).iter().flat_map(|code| code.list());
        self.list_inputs(used.copied().collect(), triggers)
    }

    /// The same for the policies of `storage.objects`.
    pub(super) fn list_file_inputs(&self, triggers: &[StoredTrigger]) -> BTreeSet<NameHash> {
        self.list_inputs(vec![NameHash::of(FILES_TABLE)], triggers)
    }

    fn list_inputs(
        &self,
        mut used: Vec<NameHash>,
        triggers: &[StoredTrigger],
    ) -> BTreeSet<NameHash> {
        let mut inputs = BTreeSet::new();
        used.push(NameHash::KEYWORD);
        self.follow(used, &mut inputs);
        // If a volatile function was reached, follow the table's triggers too, because that
        // function can read what they write.
        let mut reached = inputs.iter().filter_map(|name| self.sources.get(name));
        if !triggers.is_empty() && reached.any(|sql| sql.code.iter().any(|it| it.is_volatile())) {
            let names =
                triggers.iter().flat_map(|it| list_names(&CodeFacts::of_script(&it.source)));
            self.follow(names.collect(), &mut inputs);
        }
        inputs
    }

    /// Adds the `pending` names, and transitively those that their SQL uses, to `inputs`.
    fn follow(&self, mut pending: Vec<NameHash>, inputs: &mut BTreeSet<NameHash>) {
        while let Some(name) = pending.pop() {
            if inputs.insert(name)
                && let Some(sql) = self.sources.get(&name)
            {
                for code in sql.conditions.values().flatten().chain(&sql.code) {
                    pending.extend(code.list());
                }
            }
        }
    }
}

fn list_conditions(policies: &[PolicyStatement]) -> impl Iterator<Item = &str> {
    policies.iter().flat_map(|policy| policy.using.iter().chain(&policy.check)).map(String::as_str)
}
