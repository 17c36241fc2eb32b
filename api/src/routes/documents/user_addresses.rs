//! Addresses of users in files and streams of documents: people have those, and fields that refer
//! to users hold ids.

use aerodb_engine::StateView;
use aerodb_engine::credential::USERS;
use aerodb_engine::json::{self, Value};
use aerodb_proto::Collection;

use aerodb_api_core::access::user_with_address;
use aerodb_api_core::caller::Caller;
use aerodb_api_http::error::Problem;

/// A document whose fields had addresses of users.
pub(super) struct AddressedDocument {
    /// The document with the ids of these users.
    pub(super) json: Vec<u8>,
    /// Faults of addresses that no user has. They stay as they are.
    pub(super) unknown: Vec<String>,
}

/// The fields of a collection that refer to users, if this caller may learn who has an address.
pub(super) fn user_fields(caller: &Caller, collection: &Collection) -> Vec<String> {
    if !caller.is_developer() {
        return Vec::new();
    }
    let references = collection.indexes.iter().filter(|index| {
        index.reference.as_ref().is_some_and(|reference| reference.collection == USERS.name)
    });
    references.flat_map(|index| &index.fields).map(|field| field.path.clone()).collect()
}

/// Whether `document` may have an address. Most have none, and need not be parsed.
pub(super) fn may_have_address(user_fields: &[String], document: &[u8]) -> bool {
    !user_fields.is_empty() && document.contains(&b'@')
}

/// The user whose address stands for the id of a document, where ids refer to users.
pub(super) fn user_of_id(
    view: &StateView,
    user_fields: &[String],
    id: &str,
) -> Result<Option<String>, Problem> {
    match id.contains('@') && user_fields.iter().any(|field| field == "id") {
        true => user_with_address(view, id),
        false => Ok(None),
    }
}

/// Takes ids for the addresses in `user_fields` of a document; `None` if it has none there.
pub(super) fn with_user_ids(
    view: &StateView,
    user_fields: &[String],
    document: &[u8],
    limits: &json::Limits,
) -> Result<Option<AddressedDocument>, Problem> {
    // What is no object is refused where documents are read.
    let Ok(mut document @ Value::Object(_)) = json::parse(document, limits) else {
        return Ok(None);
    };
    let mut search = AddressSearch { view, has_address: false, unknown: Vec::new() };
    for field in user_fields {
        search.replace(&mut document, &field.split('.').collect::<Vec<_>>(), field)?;
    }
    let AddressSearch { has_address, unknown, .. } = search;
    Ok(has_address.then(|| AddressedDocument { json: document.to_bytes(), unknown }))
}

/// A search for the users whose addresses a document has.
struct AddressSearch<'v> {
    view: &'v StateView,
    has_address: bool,
    /// Faults of addresses that no user has.
    unknown: Vec<String>,
}

impl AddressSearch<'_> {
    /// Takes ids for the addresses at `path` below `value`, which is all or the end of `field`.
    fn replace(&mut self, value: &mut Value, path: &[&str], field: &str) -> Result<(), Problem> {
        match (value, path.split_first()) {
            (Value::Array(items), _) => {
                items.iter_mut().try_for_each(|item| self.replace(item, path, field))
            }
            (Value::Object(members), Some((first, rest))) => {
                match members.iter_mut().find(|member| member.0 == *first) {
                    Some((_, member)) => self.replace(member, rest, field),
                    None => Ok(()),
                }
            }
            (Value::String(text), None) if text.contains('@') => {
                self.has_address = true;
                match user_with_address(self.view, text)? {
                    Some(id) => *text = id,
                    None => {
                        let (place, users) = (field.replace('.', "/"), USERS.name);
                        let fault = format!(
                            "/{place} document {text:?} does not exist in collection {users:?}"
                        );
                        self.unknown.push(fault);
                    }
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }
}
