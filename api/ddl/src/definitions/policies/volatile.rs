//! Finds the policies whose result can change while a statement writes rows. In PostgreSQL, a
//! volatile function sees the rows that its own statement has already written.

use std::collections::BTreeSet;

use aerodb_sql::{SqlCatalog, SqlFunction};

use crate::{DatabaseSchema, PolicyStatement, TableSchema};

fn list_words(source: &str) -> BTreeSet<String> {
    let words = source.split(|it: char| !it.is_alphanumeric() && it != '_');
    words.filter(|word| !word.is_empty()).map(str::to_lowercase).collect()
}

/// The functions that `sources` can call, directly or through others, and the words of them all.
fn follow_calls<'c, 's>(
    catalog: &'c SqlCatalog,
    sources: impl Iterator<Item = &'s str>,
) -> (Vec<&'c SqlFunction>, BTreeSet<String>) {
    let mut words: BTreeSet<String> = sources.flat_map(list_words).collect();
    let mut others: Vec<_> = catalog.functions().map(|it| (list_words(it.name().1), it)).collect();
    let mut called: Vec<&SqlFunction> = Vec::new();
    while let Some(at) = others.iter().position(|(name, _)| name.is_subset(&words)) {
        let (_, function) = others.swap_remove(at);
        words.extend(list_words(function.source()));
        called.push(function);
    }
    (called, words)
}

/// Whether a write policy calls a volatile function that can read `table`, or a table that its
/// BEFORE triggers write. Names are compared as words, which errs towards true.
pub(super) fn sees_own_statement(
    schema: &DatabaseSchema,
    table: &TableSchema,
    policy: &PolicyStatement,
) -> bool {
    let applies = schema.has_postgres_rules && policy.operation != "select";
    let Some(catalog) = schema.interpreter.as_ref().filter(|_| applies) else { return false };
    let conditions = policy.using.iter().chain(&policy.check).map(String::as_str);
    let mut volatile = follow_calls(catalog, conditions).0;
    volatile.retain(|function| !function.is_stable());
    if volatile.is_empty() {
        return false;
    }
    let read = follow_calls(catalog, volatile.into_iter().map(SqlFunction::source)).1;
    let own = catalog.table(&table.schema, &table.name).into_iter();
    let triggers = own.flat_map(|it| catalog.triggers(it)).map(|trigger| trigger.source());
    let before = triggers.filter(|source| list_words(source).contains("before"));
    let mut written = list_words(&table.name);
    for function in follow_calls(catalog, before).0 {
        if catalog.can_call_write(function) {
            written.extend(list_words(function.source()));
        }
    }
    let mut names = schema.tables.iter().map(|table| list_words(&table.name));
    names.any(|name| name.is_subset(&read) && name.is_subset(&written))
}
