//! Finds the names on which a table's translation can depend, to know when to translate it again.
//!
//! A policy with `USING (is_member(team))` depends on `is_member`, on the tables that this function
//! reads, and on their policies. Names in function bodies are resolved late and may not exist yet,
//! so every word in the reachable SQL counts as a name. A false match or a hash collision is
//! harmless: it only repeats a translation.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

use aerodb_engine::sql::{SqlSchema, StoredTrigger};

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
#[derive(Default)]
struct NamedSql<'m> {
    sources: Vec<&'m str>,
    /// Computed at the first use, because many tables reach the same few functions.
    words: OnceCell<BTreeSet<NameHash>>,
}

impl NamedSql<'_> {
    fn list_words(&self) -> &BTreeSet<NameHash> {
        self.words.get_or_init(|| {
            let mut words = BTreeSet::new();
            for source in &self.sources {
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
pub(super) struct NameGraph<'m> {
    sources: BTreeMap<NameHash, NamedSql<'m>>,
    volatile_functions: BTreeSet<NameHash>,
}

impl<'m> NameGraph<'m> {
    pub(super) fn new(model: &'m DefinitionModel, compiled: &'m SqlSchema) -> Self {
        let mut graph = Self { sources: BTreeMap::new(), volatile_functions: BTreeSet::new() };
        for ((_, name), table) in &model.tables {
            let conditions = table.indexes.iter().filter_map(|index| index.condition.as_deref());
            graph.add(name, list_conditions(&table.policies).chain(conditions));
        }
        graph.add(FILES_TABLE, list_conditions(&model.file_policies));
        for view in model.views.values() {
            graph.add(&view.name, [view.query.as_str()]);
        }
        for function in compiled.catalog().functions() {
            graph.add(function.name().1, [function.source()]);
            if !function.is_stable() {
                graph.volatile_functions.insert(NameHash::of(function.name().1));
            }
        }
        for ((_, name), domain) in &model.domains {
            graph.add(name, domain.checks.iter().map(|check| check.expression.as_str()));
        }
        graph
    }

    fn add(&mut self, name: &str, sources: impl IntoIterator<Item = &'m str>) {
        self.sources.entry(NameHash::of(name)).or_default().sources.extend(sources);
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
        if !inputs.is_disjoint(&self.volatile_functions) {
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
