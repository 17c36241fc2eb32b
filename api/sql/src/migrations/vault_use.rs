//! Finds the migrations that can handle Vault secrets, before their text is stored.
//!
//! A literal can reach Vault through functions, views and triggers. These are followed by the words
//! in their definitions, which can only overestimate, except for names that dynamic SQL assembles.
//! A syntax tree would miss the secrets in comments and in misspelled statements, which must be
//! hidden too. Only the refusal of a file follows its syntax.

use std::collections::BTreeSet;

use aerodb_api_core::redaction::contains_word;
use aerodb_engine::StateView;
use aerodb_engine::sql::interpreter::CodeFacts;

const STORING_FUNCTIONS: [&str; 2] = ["create_secret", "update_secret"];

/// Whether the literals of `sql` can become secrets.
pub(super) fn may_store_secrets(view: &StateView, sql: &str) -> bool {
    reaches_vault(view, sql, mentions_storing)
}

/// Like [`may_store_secrets`], but certain enough to refuse a file that cannot be encrypted.
pub(super) fn calls_vault(view: &StateView, sql: &str) -> bool {
    let mut facts = CodeFacts::of_script(sql);
    view.sql_schema().catalog().add_reachable_code(&mut facts);
    has_storing_call(&facts)
}

fn mentions_storing(text: &str) -> bool {
    STORING_FUNCTIONS.iter().any(|name| contains_word(text, name))
        || (contains_word(text, "vault") && contains_word(text, "secrets"))
}

fn has_storing_call(facts: &CodeFacts) -> bool {
    let mut calls = facts.calls.iter().filter(|call| call.schema.as_deref() == Some("vault"));
    calls.any(|call| STORING_FUNCTIONS.contains(&call.name.as_str()))
}

/// Whether the errors of `sql` can quote existing secrets.
pub(super) fn may_read_secrets(view: &StateView, sql: &str) -> bool {
    reaches_vault(view, sql, |text| contains_word(text, "decrypted_secrets"))
}

fn list_words(text: &str) -> BTreeSet<String> {
    let words = text.split(|it: char| !it.is_alphanumeric() && it != '_');
    words.filter(|word| !word.is_empty()).map(str::to_lowercase).collect()
}

/// Whether `names_object` holds for `sql`, or for a definition that it leads to.
fn reaches_vault(view: &StateView, sql: &str, names_object: fn(&str) -> bool) -> bool {
    if names_object(sql) {
        return true;
    }
    let schema = view.sql_schema();
    let stored = view.sql_definitions();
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mentions_are_hidden_but_only_calls_need_the_key() {
        for (sql, expected) in [
            ("select 'a' from secrets", (false, false)),
            ("select 1 -- use vault.create_secret", (true, false)),
            ("create table t (id uuid references vault.secrets)", (true, false)),
            ("select valut.create_secret('hush')", (true, false)),
            (r#"do $$ begin perform "vault".UPDATE_SECRET(a, b); end $$"#, (true, true)),
        ] {
            let has_call = has_storing_call(&CodeFacts::of_script(sql));
            assert_eq!((mentions_storing(sql), has_call), expected, "{sql}");
        }
    }
}
