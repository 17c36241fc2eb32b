//! Finds the migrations that can handle Vault secrets, before their text is stored.
//!
//! A literal can reach Vault through functions, views and triggers. These are followed by the words
//! in their definitions, which can only overestimate, except for names that dynamic SQL assembles.

use std::collections::BTreeSet;

use aerodb_engine::StateView;

use super::super::redaction::contains_word;

/// Whether the literals of `sql` can become secrets.
pub(super) fn may_store_secrets(view: &StateView, sql: &str) -> bool {
    reaches_vault(view, sql, &["create_secret", "update_secret", "secrets"])
}

/// Whether the errors of `sql` can quote existing secrets.
pub(super) fn may_read_secrets(view: &StateView, sql: &str) -> bool {
    reaches_vault(view, sql, &["decrypted_secrets"])
}

fn list_words(text: &str) -> BTreeSet<String> {
    let words = text.split(|it: char| !it.is_alphanumeric() && it != '_');
    words.filter(|word| !word.is_empty()).map(str::to_lowercase).collect()
}

/// Whether `sql` names one of Vault's `objects`, or a definition that leads to one.
fn reaches_vault(view: &StateView, sql: &str, objects: &[&str]) -> bool {
    let names_object = |text: &str| {
        contains_word(text, "vault") && objects.iter().any(|name| contains_word(text, name))
    };
    if names_object(sql) {
        return true;
    }
    let (schema, stored) = (view.sql_schema(), view.sql_definitions());
    let functions = schema.catalog().functions().map(|it| (it.name().1, it.source()));
    let triggers = schema.tables().flat_map(|mapped| {
        let triggers = schema.catalog().triggers(&mapped.table).iter();
        triggers.map(|it| (&*mapped.table.definition.name, it.source()))
    });
    let queries = stored.views.iter().flat_map(|view| {
        let triggers = stored.service_triggers.iter().filter(|it| contains_word(it, &view.name));
        triggers.chain([&view.query]).map(|source| (&*view.name, source.as_str()))
    });
    let definitions = functions.chain(triggers).chain(queries);
    let mut unreached: Vec<_> = definitions.map(|(name, text)| (list_words(name), text)).collect();
    let mut pending = vec![sql];
    while let Some(text) = pending.pop() {
        let words = list_words(text);
        for (_, source) in unreached.extract_if(.., |(name, _)| name.is_subset(&words)) {
            if names_object(source) {
                return true;
            }
            pending.push(source);
        }
    }
    false
}
