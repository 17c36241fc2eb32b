//! Restricts history for clients (anonymous callers and users).
//!
//! Clients cannot read earlier versions of documents unless the collection allows it. A pagination
//! cursor names an earlier revision too, so their lists continue at the current revision.

use std::borrow::Cow;

use aerodb_proto::{ClientHistory, Collection, SqlClientRules};

use crate::catalog::Catalog;
use crate::query::view::{CursorRevision, ListQuery, StateView, cursor};

impl ListQuery {
    /// The revision that its cursor or `as_of` names. The cursor is verified when the query runs.
    pub fn find_revision(&self) -> Option<u64> {
        if self.cursor_revision == CursorRevision::Current {
            return self.as_of;
        }
        self.cursor.as_deref().and_then(|it| cursor::peek_revision(it).ok()).or(self.as_of)
    }
}

impl Catalog {
    /// Returns the table's rules for clients if they are restricted to its current rows and its
    /// published changes. Returns `None` if it has `client_history` or is not a SQL table.
    pub fn find_client_rules(&self, collection: &Collection) -> Option<Cow<'_, SqlClientRules>> {
        if !collection.is_sql_table() {
            return None;
        }
        let table_rules = self.find_stored_client_rules(&collection.name);
        let table_rules = table_rules.filter(|_| collection.dropped().is_none());
        Some(table_rules.map(Cow::Borrowed).unwrap_or_default()).filter(|rules| !rules.has_history)
    }
}

impl StateView {
    /// See [`Catalog::find_client_rules`].
    pub fn find_client_rules(&self, collection: &Collection) -> Option<Cow<'_, SqlClientRules>> {
        self.catalog.find_client_rules(collection)
    }

    /// Whether clients are kept from the overwritten and deleted documents of `collection`.
    pub fn has_private_history(&self, collection: &Collection) -> bool {
        if collection.is_sql_table() {
            self.find_client_rules(collection).is_some()
        } else {
            collection.client_history() == ClientHistory::Off
        }
    }
}
