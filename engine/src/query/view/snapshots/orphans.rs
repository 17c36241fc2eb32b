//! Finds the rows that a restore would orphan under a foreign key that is no native reference, such
//! as a composite one. No index links the two tables, so both are scanned.

use std::collections::HashSet;

use aerodb_proto::{Collection, SqlColumn};
use aerodb_search::unicode17;
use aerodb_sql::TextOrder;
use xxhash_rust::xxh3::xxh3_128;

use super::past_rows::{PastRows, RowWalk};
use crate::catalog::field_access::name_field;
use crate::document::body;
use crate::document::ids::parse_integer_id;
use crate::document::index::encode;
use crate::document::json::{MemberNames, Value};
use crate::document::order::list_sql_columns;
use crate::document::query_error::QueryError;
use crate::query::view::StateView;
use crate::storage::error::Error;

/// The maximum number of keys of one table that are compared. Each takes 16 bytes.
const KEYS_MAX: usize = 4_000_000;

/// One of the two tables of a foreign key.
pub(super) struct KeySide<'a> {
    pub(super) table: &'a Collection,
    pub(super) columns: &'a [String],
    /// Its rows before the restore, in one part for each partition.
    pub(super) now: Vec<PastRows>,
    /// Its rows after the restore.
    pub(super) after: Vec<PastRows>,
}

/// What a restore does to one foreign key.
pub(super) enum OrphanSearch {
    /// The IDs of the referencing rows that lose their target, up to the requested number.
    Found(Vec<String>),
    /// A table has too many keys to compare.
    TooLarge,
}

impl KeySide<'_> {
    /// Calls `visit` with the ID and the hashed key of each row of `rows` whose key has no null,
    /// until it returns false. Returns whether it has visited all of them.
    fn visit_keys(
        &self,
        view: &StateView,
        rows: PastRows,
        visit: &mut dyn FnMut(&[u8], u128) -> bool,
    ) -> Result<bool, QueryError> {
        let declared = list_sql_columns(self.table);
        let find = |name: &String| declared.iter().find(|column| column.name == *name);
        let columns: Vec<_> = self.columns.iter().filter_map(find).collect();
        let mut members = MemberNames::default();
        for column in &columns {
            members.add_name(name_field(column));
        }
        let find_order = |column: &&SqlColumn| {
            let named = column.named_collation.as_ref()?;
            TextOrder::from_locale(&named.locale, !named.is_nondeterministic).ok()
        };
        let orders: Vec<_> = columns.iter().map(|it| find_order(it).unwrap_or_default()).collect();
        let mut documents = RowWalk::new(view, rows, None, &|| false);
        let mut key = Vec::new();
        'rows: while let Some(document) = documents.next()? {
            let fields = body::read(document.body, &members)
                .map_err(|error| Error::malformed("a document", error))?;
            key.clear();
            for (column, order) in columns.iter().zip(&orders) {
                // The two tables can store equal values differently.
                let value = match fields.get(name_field(column)) {
                    None | Some(Value::Null) => continue 'rows,
                    Some(Value::String(id)) if column.stores_integer_id => {
                        parse_integer_id(id).map_or(Value::Null, Value::Int)
                    }
                    Some(Value::String(text)) if column.sql_type.ends_with("citext") => {
                        Value::String(unicode17::lowercase_text(text))
                    }
                    Some(Value::String(text))
                        if let Some(equal) = order.build_equality_key(text) =>
                    {
                        Value::String(hex::encode(equal))
                    }
                    Some(other) => other.clone(),
                };
                encode::encode(&value, &mut key);
            }
            if !visit(document.id, xxh3_128(&key)) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Adds the keys of `parts` that `is_wanted` accepts to a set, unless there are too many.
    fn collect_keys(
        &self,
        view: &StateView,
        parts: &[PastRows],
        is_wanted: impl Fn(u128) -> bool,
    ) -> Result<Option<HashSet<u128>>, QueryError> {
        let mut found = HashSet::new();
        for rows in parts {
            let is_complete = self.visit_keys(view, *rows, &mut |_, key| {
                if is_wanted(key) {
                    found.insert(key);
                }
                found.len() <= KEYS_MAX
            })?;
            if !is_complete {
                return Ok(None);
            }
        }
        Ok(Some(found))
    }
}

/// Finds up to `count_max` rows of `child` that will lack their row in `parent`. Keys that lack it
/// already are ignored, because a `NOT VALID` constraint allows them.
pub(super) fn find_orphans(
    view: &StateView,
    child: &KeySide<'_>,
    parent: &KeySide<'_>,
    count_max: usize,
) -> Result<OrphanSearch, QueryError> {
    let Some(targets) = parent.collect_keys(view, &parent.now, |_| true)? else {
        return Ok(OrphanSearch::TooLarge);
    };
    // A dropped table has no rows that could have been allowed.
    let is_allowed = |key| child.table.dropped().is_none() && !targets.contains(&key);
    let allowed = child.collect_keys(view, &child.now, is_allowed)?;
    drop(targets);
    let targets = parent.collect_keys(view, &parent.after, |_| true)?;
    let Some((allowed, targets)) = allowed.zip(targets) else { return Ok(OrphanSearch::TooLarge) };
    let mut orphans = Vec::new();
    for rows in &child.after {
        child.visit_keys(view, *rows, &mut |id, key| {
            if !targets.contains(&key) && !allowed.contains(&key) {
                orphans.push(String::from_utf8_lossy(id).into_owned());
            }
            orphans.len() < count_max
        })?;
    }
    Ok(OrphanSearch::Found(orphans))
}
