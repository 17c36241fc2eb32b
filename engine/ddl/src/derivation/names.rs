//! Finds the names on which a table's translation can depend, to know when to translate it again.
//!
//! A policy with `USING (is_member(team))` depends on `is_member`, on the tables that this function
//! reads, and on their policies. Names in function bodies are resolved late and may not exist yet,
//! so every word in the reachable SQL counts as a name. A false match or a hash collision is
//! harmless: it only repeats a translation.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use aerodb_engine::sql::{SqlSchema, StoredTrigger};
use aerodb_sql::FullName;
use aerodb_sql::base::SharedMap;

use crate::model::DefinitionModel;
use crate::model::table_parts::PolicyStatement;

/// The name of `storage.objects` without its schema.
pub(super) const FILES_TABLE: &str = "objects";
/// Only this prefix of a word counts, because long names are truncated.
const WORD_BYTES_MAX: usize = 32;

/// Identifies a name by its first ASCII word, whatever its schema, case and quoting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct NameHash(u32);

impl NameHash {
    pub(super) fn of(name: &str) -> Self {
        Self::of_word(split_words(name).next().unwrap_or_default())
    }

    fn of_word(word: &[u8]) -> Self {
        Self(hash_bytes(word.iter().take(WORD_BYTES_MAX).map(u8::to_ascii_lowercase)))
    }
}

/// FNV-1a, which is the same in every process.
pub(super) fn hash_bytes(bytes: impl Iterator<Item = u8>) -> u32 {
    bytes.fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193))
}

fn split_words(source: &str) -> impl Iterator<Item = &[u8]> {
    let is_separator = |byte: &u8| !byte.is_ascii_alphanumeric() && *byte != b'_';
    source.as_bytes().split(is_separator).filter(|word| !word.is_empty())
}

/// The SQL behind one name.
#[derive(Clone, Default)]
struct NamedSql {
    /// The conditions of each table's policies and indexes.
    conditions: BTreeMap<FullName, Vec<String>>,
    /// The sources of everything else.
    code: Vec<String>,
    has_volatile_function: bool,
    /// Computed at the first use, because policies reach few of the functions.
    words: OnceLock<BTreeSet<NameHash>>,
}

impl NamedSql {
    fn list_words(&self) -> &BTreeSet<NameHash> {
        self.words.get_or_init(|| {
            let mut words = BTreeSet::new();
            for source in self.conditions.values().flatten().chain(&self.code) {
                words.extend(split_words(source).map(NameHash::of_word));
                // In an escaped body, a name can follow `\n` directly.
                let escaped = source.split('\\').skip(1).filter_map(|rest| rest.get(1..));
                words.extend(escaped.map(NameHash::of));
            }
            words
        })
    }
}

/// The SQL behind each name of a table, view or function.
#[derive(Clone, Default)]
pub(super) struct NameGraph {
    sources: SharedMap<NameHash, Arc<NamedSql>>,
}

impl NameGraph {
    fn edit(&mut self, name: NameHash) -> &mut NamedSql {
        let sql = Arc::make_mut(self.sources.get_or_default(name));
        sql.words = OnceLock::new();
        sql
    }

    /// Takes the conditions of the table `key` from `model`, which may have dropped it.
    pub(super) fn update_table(&mut self, model: &DefinitionModel, key: &FullName) {
        let name = NameHash::of(&key.name);
        let sql = self.edit(name);
        sql.conditions.remove(key);
        if let Some(table) = model.tables.get(key) {
            let indexes = table.indexes.iter().filter_map(|index| index.condition.as_deref());
            let conditions = list_conditions(&table.policies).chain(indexes);
            sql.conditions.insert(key.clone(), conditions.map(str::to_owned).collect());
        } else if sql.conditions.is_empty() && sql.code.is_empty() {
            self.sources.remove(&name);
        }
    }

    /// Takes the views, functions, domains and file policies with the `changed` names from `model`.
    /// `None` stands for all of them, in a new graph.
    pub(super) fn update_code(
        &mut self,
        model: &DefinitionModel,
        compiled: &SqlSchema,
        changed: Option<&BTreeSet<NameHash>>,
    ) {
        for &name in changed.into_iter().flatten() {
            let sql = self.edit(name);
            sql.code.clear();
            sql.has_volatile_function = false;
            if sql.conditions.is_empty() {
                self.sources.remove(&name);
            }
        }
        let mut add = |name: &str, source: &str, is_volatile: bool| {
            let name = NameHash::of(name);
            if changed.is_none_or(|changed| changed.contains(&name)) {
                let sql = self.edit(name);
                sql.code.push(source.to_owned());
                sql.has_volatile_function |= is_volatile;
            }
        };
        for condition in list_conditions(&model.file_policies) {
            add(FILES_TABLE, condition, false);
        }
        for view in model.views.values() {
            add(&view.name, &view.query, false);
        }
        for function in compiled.catalog().functions() {
            add(function.name().1, function.source(), !function.is_stable());
        }
        for (key, domain) in &model.domains {
            for check in &domain.checks {
                add(&key.name, &check.expression, false);
            }
        }
    }

    /// The name `table`, and all that can be reached from it.
    pub(super) fn list_inputs(
        &self,
        table: &str,
        triggers: &[StoredTrigger],
    ) -> BTreeSet<NameHash> {
        let mut inputs = BTreeSet::new();
        // All names without an ASCII word have the hash of `""`. They cannot be found in a source,
        // so every table is assumed to depend on them.
        self.follow(vec![NameHash::of(table), NameHash::of("")], &mut inputs);
        // A volatile function can read what the table's triggers write.
        let mut reached = inputs.iter().filter_map(|name| self.sources.get(name));
        if !triggers.is_empty() && reached.any(|sql| sql.has_volatile_function) {
            let words = triggers.iter().flat_map(|trigger| split_words(&trigger.source));
            self.follow(words.map(NameHash::of_word).collect(), &mut inputs);
        }
        inputs
    }

    /// Adds the `pending` names, and transitively the words of their sources, to `inputs`.
    fn follow(&self, mut pending: Vec<NameHash>, inputs: &mut BTreeSet<NameHash>) {
        while let Some(name) = pending.pop() {
            if inputs.insert(name)
                && let Some(sql) = self.sources.get(&name)
            {
                pending.extend(sql.list_words());
            }
        }
    }
}

fn list_conditions(policies: &[PolicyStatement]) -> impl Iterator<Item = &str> {
    policies.iter().flat_map(|policy| policy.using.iter().chain(&policy.check)).map(String::as_str)
}
