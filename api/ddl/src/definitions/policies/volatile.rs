//! Finds the policies whose result can change while a statement writes rows. In PostgreSQL, a
//! volatile function sees the rows that its own statement has already written.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aerodb_sql::{SqlCatalog, SqlFunction};

use super::scope::DatabaseFacts;
use crate::{PolicyStatement, TableSchema};

fn list_words(source: &str) -> BTreeSet<String> {
    let words = source.split(|it: char| !it.is_alphanumeric() && it != '_');
    words.filter(|word| !word.is_empty()).map(str::to_lowercase).collect()
}

/// The names that a source can mean, as positions in a [`CallGraph`] and in the list of tables.
struct MentionedNames {
    functions: Vec<usize>,
    tables: Vec<usize>,
}

/// The words of each name, with its position, by the first of these words.
#[derive(Default)]
struct NameIndex(BTreeMap<String, Vec<(BTreeSet<String>, usize)>>);

impl NameIndex {
    fn new<'n>(names: impl Iterator<Item = &'n str>) -> Self {
        let mut index = Self::default();
        for (at, words) in names.map(list_words).enumerate() {
            index
                .0
                .entry(words.first().cloned().unwrap_or_default())
                .or_default()
                .push((words, at));
        }
        index
    }

    fn find_all(&self, words: &BTreeSet<String>) -> Vec<usize> {
        let keys = words.iter().map(String::as_str).chain([""]);
        let candidates = keys.filter_map(|word| self.0.get(word)).flatten();
        candidates.filter(|it| it.0.is_subset(words)).map(|it| it.1).collect()
    }
}

struct GraphFunction {
    function: Arc<SqlFunction>,
    mentioned: OnceCell<MentionedNames>,
    can_write: OnceCell<bool>,
}

/// What each function mentions. A body is read once, when a policy first reaches it.
pub(super) struct CallGraph {
    functions: Vec<GraphFunction>,
    function_names: NameIndex,
    table_names: NameIndex,
}

impl CallGraph {
    fn new(catalog: &SqlCatalog, tables: &[TableSchema]) -> Self {
        let functions = catalog.functions().map(|it| GraphFunction {
            function: it.clone(),
            mentioned: OnceCell::new(),
            can_write: OnceCell::new(),
        });
        Self {
            functions: functions.collect(),
            function_names: NameIndex::new(catalog.functions().map(|it| it.name().1)),
            table_names: NameIndex::new(tables.iter().map(|it| it.name.as_str())),
        }
    }

    fn read_source(&self, source: &str) -> MentionedNames {
        let words = list_words(source);
        MentionedNames {
            functions: self.function_names.find_all(&words),
            tables: self.table_names.find_all(&words),
        }
    }

    fn read_function(&self, at: usize) -> &MentionedNames {
        let known = &self.functions[at];
        known.mentioned.get_or_init(|| self.read_source(known.function.source()))
    }

    /// These functions, and those that they can call directly or through others.
    fn follow_calls(&self, first: impl Iterator<Item = usize>) -> BTreeSet<usize> {
        let (mut unread, mut called) = (first.collect::<Vec<_>>(), BTreeSet::new());
        while let Some(at) = unread.pop() {
            if called.insert(at) {
                unread.extend(&self.read_function(at).functions);
            }
        }
        called
    }
}

/// Whether a write policy calls a volatile function that can read `table`, or a table that its
/// BEFORE triggers write. Names are compared as words, which errs towards true.
pub(super) fn sees_own_statement(
    facts: &DatabaseFacts<'_>,
    table: &TableSchema,
    policy: &PolicyStatement,
) -> bool {
    let schema = facts.schema;
    let applies = schema.has_postgres_rules && policy.operation != "select";
    let Some(catalog) = schema.interpreter.as_ref().filter(|_| applies) else { return false };
    let graph = facts.cache.calls.get_or_init(|| CallGraph::new(catalog, &schema.tables));
    let conditions = policy.using.iter().chain(&policy.check);
    let mut volatile =
        graph.follow_calls(conditions.flat_map(|it| graph.read_source(it).functions));
    volatile.retain(|at| !graph.functions[*at].function.is_stable());
    if volatile.is_empty() {
        return false;
    }
    let readers = graph.follow_calls(volatile.into_iter());
    let own = catalog.table(&table.schema, &table.name).into_iter();
    let triggers = own.flat_map(|it| catalog.triggers(it)).map(|trigger| trigger.source());
    let before = triggers.filter(|source| list_words(source).contains("before"));
    let mut written = BTreeSet::from_iter(graph.read_source(&table.name).tables);
    for at in graph.follow_calls(before.flat_map(|it| graph.read_source(it).functions)) {
        let known = &graph.functions[at];
        if *known.can_write.get_or_init(|| catalog.can_call_write(&known.function)) {
            written.extend(&graph.read_function(at).tables);
        }
    }
    readers
        .into_iter()
        .flat_map(|at| &graph.read_function(at).tables)
        .any(|it| written.contains(it))
}
