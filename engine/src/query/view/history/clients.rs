//! Restricts history for clients (anonymous callers and users).
//!
//! Clients cannot read earlier versions of documents unless the collection allows it. A pagination
//! cursor names an earlier revision too, so this module can move one to the current revision.

use std::borrow::Cow;

use aerodb_proto::{ClientHistory, Collection, SqlClientRules};

use crate::catalog::Catalog;
use crate::query::view::cursor::{self, CursorPosition, PagePosition};
use crate::query::view::list::fingerprint;
use crate::query::view::{ListQuery, StateView};

impl ListQuery {
    /// The revision that its cursor or `as_of` names. The cursor is verified when the query runs.
    pub fn find_revision(&self) -> Option<u64> {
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
        let mut all_rules = self.sql_definitions().into_iter().flat_map(|it| &it.client_rules);
        let table_rules = all_rules.find(|it| it.collection == collection.name);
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

    /// Reissues the cursor of `query` with the same position, at the current revision. `None` if
    /// the cursor is invalid, or its position has a meaning only at its own revision.
    pub fn renew_cursor(&self, collection: &Collection, query: &ListQuery) -> Option<String> {
        let fingerprint = fingerprint(collection, &query.bind_to_collection(collection));
        let (_, position) = self.open_cursor(query.cursor.as_deref()?, &fingerprint).ok()?;
        let CursorPosition::Key(key, id) = position else { return None };
        let revision = self.settled_revision(collection);
        self.seal_cursor(PagePosition { revision, key, id }, 0, &fingerprint).ok()
    }
}
