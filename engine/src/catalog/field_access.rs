//! Field-level permissions: which top-level fields of a document a caller can read and write.
//!
//! A *field policy* is a policy with a list of `fields`. It is stored as a restrictive policy that
//! matches every document, so it has no effect on rows. Once a collection has an enabled field
//! policy for an operation, a caller gets the union of the lists of its roles, and a caller without
//! any list gets no field. The result never depends on a document, so a query can be refused before
//! it reads one.
//!
//! Column privileges can also hide a table's primary key. Document IDs, cursors and events contain
//! the key, so such a caller has no access to the documents, and reaches the rows only through SQL.

use std::collections::BTreeSet;
use std::sync::Arc;

use aerodb_proto::refusal_reason::Kind as ReasonKind;
use aerodb_proto::{Collection, Policy, PolicyOperation, SqlColumn, SqlOwnerGrant};
use bytes::Bytes;

use crate::catalog::credential::{AccessOperation, Principal};
use crate::catalog::policy::{NO_DOCUMENTS, has_role};
use crate::document::date_time::InCollection;
use crate::document::filter::Filter;
use crate::document::input::SYSTEM_FIELDS;
use crate::document::json::{self, FieldPath, Value};
use crate::storage::state::body::{BodyView, PackedView};
use crate::storage::state::returned_body::ReturnedBody;
use crate::storage::state::row_cell::RowCell;

/// The wildcard in a policy's field list.
pub const ALL_FIELDS: &str = "*";
/// The name of the policy that marks a table whose primary key is readable only if a field policy
/// lists it. It is restrictive and matches no document, so a node that cannot hide keys shows no
/// rows to its roles.
pub const HIDDEN_KEY_POLICY: &str = "primary key is hidden";
/// The maximum number of fields in one list. PostgreSQL allows a table this many columns.
pub const POLICY_FIELDS_MAX: usize = 1_600;
/// The system fields that say when a document was written.
const STAMP_FIELDS: [&str; 3] = ["_revision", "_created_at", "_updated_at"];
/// The characters of a field name that an error quotes.
const QUOTED_CHARS_MAX: usize = 64;

/// A request uses a field in a way that no field policy allows.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("permission denied for field {field:?} of {collection:?}: this caller cannot {verb} it")]
pub struct FieldDenied {
    field: String,
    collection: String,
    verb: &'static str,
}

impl FieldDenied {
    /// The reason of the refusal.
    pub fn into_reason(self) -> ReasonKind {
        ReasonKind::DeniedField(self.field)
    }
}

/// The fields to which a caller can apply one operation. The default is all fields.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FieldAccess(Option<Arc<FieldList>>);

#[derive(Debug, PartialEq, Eq)]
struct FieldList {
    collection: String,
    operation: AccessOperation,
    names: BTreeSet<String>,
    /// Whether the [`STAMP_FIELDS`] are hidden. `names` can contain [`ALL_FIELDS`] only in that
    /// case, because unrestricted access has no `FieldList`.
    hides_stamps: bool,
    /// Whether the ID is readable only if `names` has it.
    hides_key: bool,
}

/// Whether `collection` has an enabled field policy.
pub fn has_field_policies(collection: &Collection) -> bool {
    collection.policies.iter().any(is_field_policy)
}

/// Whether this is the generated [`HIDDEN_KEY_POLICY`].
pub(crate) fn is_hidden_key_policy(policy: &Policy) -> bool {
    policy.restrictive && policy.name == HIDDEN_KEY_POLICY && policy.using[..] == *NO_DOCUMENTS
}

/// Whether `principal` can read some columns of `collection`, but not all of its primary key.
pub fn is_key_hidden(collection: &Collection, principal: &Principal) -> bool {
    collection.policies.iter().any(is_hidden_key_policy)
        && FieldAccess::of(collection, principal, AccessOperation::Select).hides_key()
}

/// Whether `principal`, whose field policies list `names`, must not see the IDs of `collection`.
fn lacks_key(collection: &Collection, principal: &Principal, names: &BTreeSet<String>) -> bool {
    let markers = collection.policies.iter().filter(|policy| is_hidden_key_policy(policy));
    let is_marked = markers.flat_map(|policy| &policy.roles).any(|role| has_role(principal, role));
    // Another role of the caller can have the privilege.
    is_marked
        && collection.sql_table.as_ref().is_none_or(|table| {
            let mut key = table.columns.iter().filter(|it| table.primary_key.contains(&it.name));
            key.any(|column| !names.contains(name_field(column)))
        })
}

fn is_field_policy(policy: &Policy) -> bool {
    !policy.fields.is_empty() && !policy.disabled
}

fn covers_operation(policy: &Policy, operation: AccessOperation) -> bool {
    match policy.operation() {
        PolicyOperation::Select => operation == AccessOperation::Select,
        PolicyOperation::Insert => operation == AccessOperation::Insert,
        PolicyOperation::Update => operation == AccessOperation::Update,
        PolicyOperation::Delete => false,
        PolicyOperation::All | PolicyOperation::Unknown => true,
    }
}

/// The field that stores `column`.
pub(crate) fn name_field(column: &SqlColumn) -> &String {
    if column.field.is_empty() { &column.name } else { &column.field }
}

/// The top-level field that `path` begins with.
pub(crate) fn top_field(path: &FieldPath) -> &str {
    path.segments().first().map_or("", |segment| segment.name())
}

impl FieldAccess {
    /// The fields of `collection` to which `principal` can apply `operation`.
    pub fn of(collection: &Collection, principal: &Principal, operation: AccessOperation) -> Self {
        if let Some(owner) = principal.function_owner() {
            let grant = owner.role.find_grant(&collection.name, operation);
            return Self::of_grant(collection, grant, operation);
        }
        let applies =
            |policy: &&Policy| is_field_policy(policy) && covers_operation(policy, operation);
        let mut policies = collection.policies.iter().filter(applies).peekable();
        if policies.peek().is_none() || !principal.is_bound_by_policies() {
            return Self::default();
        }
        // Fail closed on an unknown operation from a newer version: its policy restricts every
        // operation, but grants no fields.
        let caller_policies = policies.filter(|policy| {
            policy.operation() != PolicyOperation::Unknown
                && policy.roles.iter().any(|role| has_role(principal, role))
        });
        let names: BTreeSet<String> =
            caller_policies.flat_map(|policy| &policy.fields).cloned().collect();
        if names.contains(ALL_FIELDS) {
            return Self::default();
        }
        Self(Some(Arc::new(FieldList {
            collection: collection.name.clone(),
            operation,
            hides_key: lacks_key(collection, principal, &names),
            names,
            hides_stamps: false,
        })))
    }

    /// The fields that the privilege of a function's owner covers.
    fn of_grant(
        collection: &Collection,
        grant: Option<&SqlOwnerGrant>,
        operation: AccessOperation,
    ) -> Self {
        if grant.is_some_and(|grant| grant.columns.is_empty()) {
            return Self::default();
        }
        let columns = crate::document::order::list_sql_columns(collection).iter();
        let granted =
            columns.filter(|it| grant.is_some_and(|grant| grant.columns.contains(&it.name)));
        Self(Some(Arc::new(FieldList {
            collection: collection.name.clone(),
            operation,
            names: granted.map(name_field).cloned().collect(),
            hides_stamps: false,
            hides_key: true,
        })))
    }

    /// Restricts read access to the current columns if `collection` is a SQL table, because older
    /// row versions can still have the fields of dropped columns.
    #[must_use]
    pub fn limit_to_columns(self, collection: &Collection) -> Self {
        let columns = crate::document::order::list_sql_columns(collection);
        if columns.is_empty() {
            return self;
        }
        let fields = columns.iter().map(name_field).filter(|name| self.allows(name));
        let (names, collection) = (fields.cloned().collect(), collection.name.clone());
        let hides_stamps = self.0.as_ref().is_some_and(|list| list.hides_stamps);
        let operation = AccessOperation::Select;
        Self(Some(Arc::new(FieldList {
            collection,
            operation,
            names,
            hides_stamps,
            hides_key: self.hides_key(),
        })))
    }

    /// Also hides the revision and timestamp fields, which rows in PostgreSQL do not have.
    #[must_use]
    pub fn hide_stamps(self, collection: &Collection) -> Self {
        let names =
            self.names().cloned().unwrap_or_else(|| BTreeSet::from([ALL_FIELDS.to_owned()]));
        let (collection, operation) = (collection.name.clone(), AccessOperation::Select);
        Self(Some(Arc::new(FieldList {
            collection,
            operation,
            names,
            hides_stamps: true,
            hides_key: self.hides_key(),
        })))
    }

    /// Whether every field is allowed, except perhaps the revision and the timestamps.
    pub fn has_all_content(&self) -> bool {
        self.names().is_none_or(|names| names.contains(ALL_FIELDS))
    }

    fn hides_key(&self) -> bool {
        self.0.as_ref().is_some_and(|list| list.hides_key)
    }

    /// Whether no field is excluded.
    pub fn is_all(&self) -> bool {
        self.0.is_none()
    }

    /// The listed fields, or `None` if no field is excluded.
    pub fn names(&self) -> Option<&BTreeSet<String>> {
        self.0.as_ref().map(|list| &list.names)
    }

    /// Whether the top-level field `name` is allowed. The ID and the system fields need not
    /// be listed to be readable, unless the key is hidden.
    pub fn allows(&self, name: &str) -> bool {
        self.0.as_ref().is_none_or(|list| {
            if list.hides_stamps && STAMP_FIELDS.contains(&name) {
                return false;
            }
            list.names.contains(name)
                || list.names.contains(ALL_FIELDS)
                || (list.operation == AccessOperation::Select
                    && if name == "id" { !list.hides_key } else { SYSTEM_FIELDS.contains(&name) })
        })
    }

    /// Checks the top-level field `name`.
    ///
    /// # Errors
    /// If it is not allowed.
    pub fn check(&self, name: &str) -> Result<(), FieldDenied> {
        let Some(list) = self.0.as_ref().filter(|_| !self.allows(name)) else { return Ok(()) };
        let verb =
            if list.operation == AccessOperation::Select { "read" } else { list.operation.name() };
        let field = name.chars().take(QUOTED_CHARS_MAX).collect();
        Err(FieldDenied { field, collection: list.collection.clone(), verb })
    }

    /// Checks the fields that a caller's own filter reads.
    ///
    /// # Errors
    /// If one of them is hidden, or shares a text index with a hidden field that is searched.
    pub fn check_filter(
        &self,
        collection: &Collection,
        filter: &Filter,
    ) -> Result<(), FieldDenied> {
        if self.is_all() {
            return Ok(());
        }
        // This resolves a search of a whole text index to the index's fields.
        let filter = filter.clone().in_collection(collection);
        let mut result = Ok(());
        filter.each_path(&mut |path| {
            if result.is_ok() {
                result = self.check(top_field(path));
            }
        });
        result?;
        // Every field of a searched text index must be readable, because relevance and spelling
        // corrections come from the statistics of the whole index.
        let searched: Vec<String> =
            filter.searched_fields(collection).iter().map(ToString::to_string).collect();
        for index in collection.indexes.iter().filter_map(|index| index.text.as_ref()) {
            if index.fields.iter().any(|field| searched.contains(&field.path)) {
                for field in &index.fields {
                    self.check(field.path.split('.').next().unwrap_or_default())?;
                }
            }
        }
        Ok(())
    }

    /// Removes the hidden fields from a stored document. Input that is not a JSON object is
    /// cleared.
    pub fn mask<Body: ReturnedBody>(&self, document: &mut Body) {
        if self.is_all() || document.measure_json() == 0 {
            return;
        }
        let masked = match document.as_view() {
            BodyView::Packed(packed) if !STAMP_FIELDS.iter().any(|name| self.allows(name)) => {
                self.render_cells(&packed)
            }
            body => {
                let json = body.to_json();
                self.copy_members(&json).or_else(|| self.parse_members(&json))
            }
        };
        *document = Body::from(Bytes::from(masked.unwrap_or_default()));
    }

    /// Renders the readable cells, without the revision and the timestamps.
    fn render_cells(&self, packed: &PackedView<'_>) -> Option<Vec<u8>> {
        let mut masked = vec![b'{'];
        let fields = packed.row.names().enumerate().map(|(slot, name)| (name, Some(slot)));
        for (name, slot) in std::iter::once((b"id".as_slice(), None)).chain(fields) {
            let name = std::str::from_utf8(name).ok()?;
            if self.allows(name) {
                if masked.len() > 1 {
                    masked.push(b',');
                }
                json::write_string(name, &mut masked);
                masked.push(b':');
                let cell = slot.map_or(RowCell::Text(packed.id), |slot| packed.row.read_cell(slot));
                cell.write_json(&mut masked);
            }
        }
        masked.push(b'}');
        Some(masked)
    }

    /// Copies the readable members without parsing them. `None` if a name contains an escape.
    fn copy_members(&self, document: &[u8]) -> Option<Vec<u8>> {
        let mut masked = vec![b'{'];
        for (name, value) in json::members_as_text(document)? {
            if self.allows(name) {
                if masked.len() > 1 {
                    masked.push(b',');
                }
                json::write_string(name, &mut masked);
                masked.push(b':');
                masked.extend_from_slice(value);
            }
        }
        masked.push(b'}');
        Some(masked)
    }

    fn parse_members(&self, document: &[u8]) -> Option<Vec<u8>> {
        let Ok(Value::Object(mut members)) = json::parse(document, &json::STORED) else {
            return None;
        };
        members.retain(|(name, _)| self.allows(name));
        Some(Value::Object(members).to_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::limits::Limits;
    use crate::document::json::tests::value;
    use crate::document::order::SortOrder;
    use crate::document::projection::Projection;
    use crate::prepare;
    use crate::query::view::ListQuery;

    fn build_collection(lists: &[(&str, &str, &str)]) -> Collection {
        let policies = lists.iter().map(|(operation, role, fields)| {
            let body = format!(
                r#"{{"name":"p","operation":"{operation}","roles":["{role}"],"fields":{fields}}}"#
            );
            prepare::policy(body.as_bytes(), &Limits::default()).unwrap()
        });
        Collection { name: "c".into(), policies: policies.collect(), ..Collection::default() }
    }

    fn find_readable(collection: &Collection) -> FieldAccess {
        FieldAccess::of(collection, &Principal::Anonymous, AccessOperation::Select)
    }

    #[test]
    fn callers_get_the_union_of_their_lists_and_nothing_without_one() {
        for (lists, expected) in [
            (&[][..], [true, true]),
            (&[("update", "anon", r#"["a"]"#)][..], [true, true]),
            (&[("select", "anon", r#"["a"]"#)][..], [true, false]),
            (&[("select", "anon", r#"["a"]"#), ("all", "anon", r#"["b"]"#)][..], [true, true]),
            (&[("select", "anon", r#"["a"]"#), ("select", "anon", r#"["*"]"#)][..], [true, true]),
            (&[("select", "authenticated", r#"["*"]"#)][..], [false, false]),
        ] {
            let collection = build_collection(lists);
            let readable = find_readable(&collection);
            assert_eq!(["a", "b"].map(|name| readable.allows(name)), expected, "{lists:?}");
            assert!(readable.allows("id") && readable.allows("_revision"));
            assert!(
                FieldAccess::of(&collection, &Principal::Service, AccessOperation::Select).is_all()
            );
        }
    }

    #[test]
    fn masks_keep_readable_members_in_order() {
        let readable = find_readable(&build_collection(&[("select", "anon", r#"["b","a"]"#)]));
        for (stored, expected) in [
            (r#"{"id":"1","a":{"s":1},"s":[2],"b":"}"}"#, r#"{"id":"1","a":{"s":1},"b":"}"}"#),
            (r#"{"id":"1","s\"":2,"a":1}"#, r#"{"id":"1","a":1}"#),
            ("[1]", ""),
        ] {
            let mut document = Bytes::from_static(stored.as_bytes());
            readable.mask(&mut document);
            assert_eq!(document, expected.as_bytes());
        }
    }

    #[test]
    fn queries_cannot_use_hidden_fields() {
        let collection = build_collection(&[("select", "anon", r#"["a"]"#)]);
        let readable = find_readable(&collection);
        for (name, is_allowed) in [("a", true), ("s", false)] {
            let filter = value(&format!(r#"{{"$or":[{{"id":"1"}},{{"$not":{{"{name}.x":1}}}}]}}"#));
            for query in [
                ListQuery { filter: Some(Filter::parse(&filter).unwrap()), ..ListQuery::of(1) },
                ListQuery { order: SortOrder::parse(name).unwrap(), ..ListQuery::of(1) },
                ListQuery { select: Some(Projection::parse(name).unwrap()), ..ListQuery::of(1) },
                ListQuery { excerpts: vec![FieldPath::parse(name).unwrap()], ..ListQuery::of(1) },
            ] {
                assert_eq!(
                    readable.check_query(&collection, &query).is_ok(),
                    is_allowed,
                    "{query:?}"
                );
            }
        }
    }
}
