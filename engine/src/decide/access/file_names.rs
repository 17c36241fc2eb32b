//! Authorizes the references to stored files that callers write into documents.
//!
//! A schema can declare that a field holds file names, and that those files are deleted together
//! with the document. Without a check, a user could delete any file by writing its name into a
//! document and deleting that document. A user may therefore reference a file only if they uploaded
//! it, may delete it, or can read a document that already references it.
//!
//! A missing file gets the same refusal, so that the response reveals nothing about hidden files.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, HashSet};

use super::guard::PolicyGuard;
use super::index_search::sample_by_index;
use super::policy_lookups::{SCANNED_MAX, candidate_ids, scan_ids};
use crate::catalog::credential::{AccessOperation, Principal};
use crate::catalog::file_fields::FileField;
use crate::catalog::policy::{PolicyOutcome, PolicySide};
use crate::decide::base::error::DecideError;
use crate::decide::base::refusal;
use crate::decide::overlay::Overlay;
use crate::decide::write::target::TargetCollection;
use crate::document::body;
use crate::document::filter::{FieldTest, Filter, FilterCondition};
use crate::document::json::{FieldPath, MemberNames, Value};
use crate::document::matcher::FilterMatcher;
use crate::storage::error::Error;
use crate::storage::state::body::BodyView;
use crate::storage::state::record::DocumentRecord;

/// The system collection with one document per stored file. It is indexed by bucket and name.
pub(in crate::decide) const OBJECTS: &str = "_objects";
const BUCKET: &str = "bucket_id";
const NAME: &str = "name";
/// The member with the id of the user who uploaded a file.
const OWNER: &str = "owner";
/// The maximum length of a file name. Longer strings are not treated as names.
const NAME_BYTES_MAX: usize = 900;
/// The maximum number of files that one write adds to a document. Each is looked up while other
/// writes wait.
const ADDED_MAX: usize = 1_000;
/// The maximum number of documents that one command examines for files that its caller does not
/// own.
const EXAMINED_DOCUMENTS_MAX: usize = 20_000;

/// A command's cached lookups for files that its caller does not own.
#[derive(Default)]
pub(in crate::decide) struct FileNameLookups {
    /// File names that were found in a readable document, as (collection ID, field, file name).
    readable: RefCell<HashSet<(u32, String, String)>>,
    /// The number of documents examined.
    examined: Cell<usize>,
}

impl PolicyGuard<'_> {
    /// Rejects a document that names a file which the caller must not be able to delete. Names that
    /// the document had before the command are always allowed.
    pub(in crate::decide) fn check_file_names(
        &self,
        overlay: &Overlay,
        target: &TargetCollection,
        id: &str,
        body: BodyView<'_>,
    ) -> Result<(), DecideError> {
        let Some(schemas) = overlay.catalog().schemas(target.id) else { return Ok(()) };
        for field in &schemas.file_fields {
            let mut names = list_file_names(&body.to_json(), field)?;
            if names.is_empty() {
                continue;
            }
            if let Some(before) = overlay.base(target.id, id)? {
                let former = list_file_names(&before.body, field)?;
                names.retain(|name| !former.contains(name));
            }
            if names.len() > ADDED_MAX {
                let detail = format!(
                    "field {:?} adds more than {ADDED_MAX} file references in one write",
                    field.name
                );
                return Err(
                    DecideError::from(refusal("query_too_expensive", detail)).with_document_id(id)
                );
            }
            for name in names {
                if !self.may_delete_file(overlay, &field.bucket, &name)?
                    && !self.is_in_readable_document(overlay, target, field, &name)?
                {
                    let detail = format!(
                        "field {:?} references file {name:?}, which does not exist or belongs to \
                         another user: upload the file before you reference it",
                        field.name
                    );
                    return Err(
                        DecideError::from(refusal("forbidden", detail)).with_document_id(id)
                    );
                }
            }
        }
        Ok(())
    }

    /// Whether the file exists, and the caller uploaded it or may delete it.
    fn may_delete_file(
        &self,
        overlay: &Overlay,
        bucket: &str,
        name: &str,
    ) -> Result<bool, DecideError> {
        let Some(objects) = overlay.catalog().get(OBJECTS) else { return Ok(false) };
        let objects = TargetCollection::from(&**objects);
        let members = [(BUCKET, bucket), (NAME, name)];
        let conditions =
            members.into_iter().filter_map(|(member, value)| build_equality(member, value));
        let filter = Filter { conditions: conditions.collect() };
        let mut matcher = FilterMatcher::new(&filter);
        for id in candidate_ids(overlay, &objects, &filter, self.meter)?.unwrap_or_default() {
            let Some(file) = overlay.document(objects.id, &id)? else { continue };
            if !matcher.matches(&file.body)? {
                continue;
            }
            let owner = read_member(&file.body, OWNER)?;
            let is_owner = matches!(self.principal(), Principal::User(user)
                if owner.as_str() == Some(&*user.id));
            return Ok(is_owner || self.admits(overlay, &objects, AccessOperation::Delete, &file)?);
        }
        Ok(false)
    }

    /// Whether a document that the caller can read named the file before the command. The file is
    /// then kept for as long as that document names it.
    fn is_in_readable_document(
        &self,
        overlay: &Overlay,
        target: &TargetCollection,
        field: &FileField,
        name: &str,
    ) -> Result<bool, DecideError> {
        let cache_key = (target.id, field.name.clone(), name.to_owned());
        if self.file_names.readable.borrow().contains(&cache_key) {
            return Ok(true);
        }
        let Some(condition) = build_equality(&field.name, name) else { return Ok(false) };
        let filter = Filter { conditions: vec![condition] };
        let mut matcher = FilterMatcher::new(&filter);
        let ids: Vec<String> =
            match sample_by_index(overlay, target, &filter, SCANNED_MAX, self.meter)? {
                Some(ids) => ids.into_iter().collect(),
                None => scan_ids(overlay, target)?.unwrap_or_default(),
            };
        let examined = self.file_names.examined.get() + ids.len();
        if examined > EXAMINED_DOCUMENTS_MAX {
            let detail = format!(
                "too many references to other users' files in one write: reference fewer files, \
                 or create an index on {:?}",
                field.name
            );
            return Err(refusal("query_too_expensive", detail).into());
        }
        self.file_names.examined.set(examined);
        for id in ids {
            if let Some(document) = overlay.base(target.id, &id)?
                && matcher.matches_view::<DecideError>(document.body.view(), self.meter)?
                && self.admits(overlay, target, AccessOperation::Select, &document)?
            {
                self.file_names.readable.borrow_mut().insert(cache_key);
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn admits(
        &self,
        overlay: &Overlay,
        target: &TargetCollection,
        operation: AccessOperation,
        document: &DocumentRecord,
    ) -> Result<bool, DecideError> {
        let outcome =
            self.check(overlay, target, (operation, PolicySide::Before), document.body.view())?;
        Ok(outcome == PolicyOutcome::Allowed)
    }
}

/// The condition that `member` equals `value`, or `None` if `member` is not a valid path.
fn build_equality(member: &str, value: &str) -> Option<FilterCondition> {
    let path = FieldPath::parse(member).ok()?;
    Some(FilterCondition::Field { path, tests: vec![FieldTest::Eq(Value::from(value))] })
}

/// Lists the file names in `field` that start with its folder. Only those files are deleted
/// together with the document.
fn list_file_names(body: &[u8], field: &FileField) -> Result<BTreeSet<String>, DecideError> {
    let value = read_member(body, &field.name)?;
    let names: Vec<&str> = match &value {
        Value::Array(items) => items.iter().filter_map(Value::as_str).collect(),
        value => value.as_str().into_iter().collect(),
    };
    let names = names
        .into_iter()
        .filter(|name| name.len() <= NAME_BYTES_MAX && name.starts_with(&field.folder));
    Ok(names.map(str::to_owned).collect())
}

fn read_member(body: &[u8], name: &str) -> Result<Value, DecideError> {
    let mut members = MemberNames::default();
    members.add_name(name);
    let found = body::read(body, &members).map_err(|e| Error::malformed("a document", e))?;
    Ok(found.get(name).cloned().unwrap_or(Value::Null))
}
