//! Stores a table's *translation*: the JSON Schema, indexes, references and policies that were
//! generated for its collection.

use aerodb_proto::{NativeTable, SqlTranslation, SqlUpgradeFinding};

/// Increment this when the same SQL gets a different translation. The leader then translates stored
/// tables again. A translation that older nodes cannot enforce also needs a feature level.
pub(crate) const TRANSLATOR_VERSION: u32 = 2;

/// The record of a translation by this release. It omits the collection's name, which can change.
pub fn encode_translation(table: &NativeTable, findings: Vec<SqlUpgradeFinding>) -> SqlTranslation {
    let table = NativeTable { name: String::new(), ..table.clone() };
    SqlTranslation { translator_version: TRANSLATOR_VERSION, findings, table: Some(table) }
}

/// The recorded translation, with `collection` as its name.
pub fn decode_translation(collection: &str, record: &SqlTranslation) -> NativeTable {
    NativeTable { name: collection.to_owned(), ..record.table.clone().unwrap_or_default() }
}
