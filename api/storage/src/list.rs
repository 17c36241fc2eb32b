//! Lists of objects. A folder is what stands before a `/` in names; it is there as long as an
//! object is in it.

use std::cmp::Ordering;

use aerodb_engine::StateView;
use aerodb_engine::filter::Filter;
use aerodb_engine::json::Value;
use aerodb_engine::order::SortOrder;
use aerodb_engine::view::{ListQuery, QueryError};
use aerodb_proto::Collection;
use bytes::Bytes;

use super::error::{StorageFailure, StorageResult};
use super::files::{FileAccess, bucket_in, object_in};
use super::object::{OBJECTS, StoredObject};
use super::rights::ReadableObjects;

/// Objects that are read together, at first and at most: of a folder that is left out one is
/// enough.
const PAGE_ITEMS_MIN: usize = 16;
const PAGE_ITEMS_MAX: usize = 512;
/// Entries that are gathered, at least, before those that do not count are given up.
const SORTED_MIN: usize = 10_000;
/// Letters of a search that are looked up in the index, in small and in capital form.
const SEARCHED_LETTERS_MAX: usize = 4;

/// A list that is asked for.
#[derive(Clone, Debug, Default)]
pub(crate) struct ObjectQuery {
    /// Prefix of the names.
    pub prefix: String,
    /// What follows the prefix, in small letters. Names may have capital ones.
    pub search: String,
    /// Only names, and folders, behind this one.
    pub after: Option<String>,
    /// Shows a folder once, not what is in it.
    pub delimiter: bool,
    /// The last one comes first.
    pub descending: bool,
    /// Entries that are skipped.
    pub offset: usize,
    /// Objects and folders together.
    pub limit: usize,
}

impl ObjectQuery {
    /// The folder behind the prefix that `name` is in, if it is to be shown in place of `name`.
    fn folder<'a>(&self, name: &'a str) -> Option<&'a str> {
        self.delimiter.then(|| folder(name, &self.prefix)).flatten()
    }

    fn includes(&self, entry: &ListingEntry) -> bool {
        self.search.is_empty()
            || entry.name()[self.prefix.len()..].to_lowercase().starts_with(&self.search)
    }

    /// Where the names begin that are behind [`ObjectQuery::after`].
    fn start(&self) -> NameBound {
        let Some(after) = &self.after else { return NameBound::From(String::new()) };
        // What is in a folder was shown with it.
        match self.folder(after).filter(|_| after.starts_with(&self.prefix)) {
            Some(folder) => self.behind_folder(folder),
            None => self.behind(after),
        }
    }

    fn behind(&self, name: &str) -> NameBound {
        match self.descending {
            true => NameBound::Below(name.to_owned()),
            false => NameBound::Above(name.to_owned()),
        }
    }

    /// Skips all that is in a folder, whose name ends in `/`.
    fn behind_folder(&self, folder: &str) -> NameBound {
        match self.descending {
            true => NameBound::Below(folder.to_owned()),
            false => NameBound::From(behind_folder(folder)),
        }
    }
}

/// A list, in the order of the bytes of the names.
#[derive(Clone, Debug, Default)]
pub(crate) struct ObjectListing {
    pub objects: Vec<StoredObject>,
    /// Whole names that end in `/`.
    pub folders: Vec<String>,
    /// There are more: [`ObjectQuery::after`] of the next page.
    pub next: Option<String>,
}

impl ObjectListing {
    /// The objects and the folders among `entries`.
    pub(super) fn of(entries: Vec<ListingEntry>, next: Option<String>) -> Self {
        let mut listed = Self { next, ..Self::default() };
        for entry in entries {
            match entry {
                ListingEntry::Object(object) => listed.objects.push(*object),
                ListingEntry::Folder(folder) => listed.folders.push(folder),
            }
        }
        listed
    }
}

/// By what entries are sorted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum SortColumn {
    #[default]
    Name,
    Created,
    Updated,
}

/// An object or a folder.
#[derive(Clone, Debug)]
pub(super) enum ListingEntry {
    Object(Box<StoredObject>),
    Folder(String),
}

impl FileAccess {
    /// Lists objects of a bucket.
    pub(crate) async fn list(
        &self,
        bucket: &str,
        list: ObjectQuery,
    ) -> StorageResult<ObjectListing> {
        let (entries, next) = self.entries(bucket, list).await?;
        Ok(ObjectListing::of(entries, next))
    }

    /// A page of objects and folders by name, and [`ObjectQuery::after`] of the next one. It costs
    /// what it skips and shows, however much there is in the bucket.
    pub(super) async fn entries(
        &self,
        bucket: &str,
        list: ObjectQuery,
    ) -> StorageResult<(Vec<ListingEntry>, Option<String>)> {
        let (view, rights) = self.read().await?;
        let (bucket, readable) = (bucket_in(&view, bucket)?.id, rights.readable()?);
        let listing = self.state.blocking_of(self.caller.as_ref(), move |expired| {
            let scan = ObjectScan { view: &view, readable: &readable, bucket: &bucket, expired };
            let mut entries: Vec<ListingEntry> = Vec::new();
            let (mut skipped, mut is_cut) = (0, false);
            scan.each(&list, &mut |entry| {
                if skipped < list.offset {
                    skipped += 1;
                    return true;
                }
                is_cut = entries.len() == list.limit;
                if !is_cut {
                    entries.push(entry);
                }
                !is_cut
            })?;
            let next = entries.last().filter(|_| is_cut).map(|last| last.name().to_owned());
            Ok((entries, next))
        });
        Ok(listing.await?)
    }

    /// A page of a list by time: folders first, then objects. All that the list has are read.
    pub(super) async fn sorted(
        &self,
        bucket: &str,
        list: ObjectQuery,
        column: SortColumn,
    ) -> StorageResult<Vec<ListingEntry>> {
        let (view, rights) = self.read().await?;
        let (bucket, readable) = (bucket_in(&view, bucket)?.id, rights.readable()?);
        let wanted = list.offset.saturating_add(list.limit);
        let sorting = self.state.blocking_of(self.caller.as_ref(), move |expired| {
            let scan = ObjectScan { view: &view, readable: &readable, bucket: &bucket, expired };
            let mut entries = Vec::new();
            let order = |a: &SortedName, b: &SortedName| a.compare(b, list.descending);
            scan.each(&list, &mut |entry| {
                entries.push(SortedName::of(entry, column));
                // Only the first of them count, however many there are.
                if entries.len() >= wanted.saturating_mul(2).max(SORTED_MIN) {
                    entries.sort_by(order);
                    entries.truncate(wanted);
                }
                true
            })?;
            entries.sort_by(order);
            entries.truncate(wanted);
            let page = entries.split_off(list.offset.min(entries.len())).into_iter();
            let page = page.filter_map(|entry| entry.read(&view, &bucket).transpose());
            page.collect::<StorageResult<Vec<_>, QueryError>>()
        });
        Ok(sorting.await?)
    }
}

impl ListingEntry {
    /// Its whole name.
    pub(super) fn name(&self) -> &str {
        match self {
            Self::Object(object) => &object.name,
            Self::Folder(folder) => folder,
        }
    }

    /// An object without what no list shows: its metadata may be large.
    fn object(object: StoredObject) -> Self {
        let (metadata, stored) = (serde_json::Value::Null, Bytes::new());
        Self::Object(Box::new(StoredObject { metadata, stored, ..object }))
    }
}

/// What an entry of a list by time is sorted by. All entries of a list are in memory as this.
struct SortedName {
    /// The time of an object; a folder has none.
    time: Option<String>,
    name: String,
}

impl SortedName {
    fn of(entry: ListingEntry, column: SortColumn) -> Self {
        match entry {
            ListingEntry::Folder(name) => Self { time: None, name },
            ListingEntry::Object(object) => {
                let StoredObject { name, created_at, updated_at, .. } = *object;
                let time = match column {
                    SortColumn::Name => String::new(),
                    SortColumn::Created => created_at,
                    SortColumn::Updated => updated_at,
                };
                Self { time: Some(time), name }
            }
        }
    }

    /// Folders come first, also where the last entry does.
    fn compare(&self, other: &Self, descending: bool) -> Ordering {
        let kind = self.time.is_some().cmp(&other.time.is_some());
        let by = self.time.cmp(&other.time).then_with(|| self.name.cmp(&other.name));
        kind.then(if descending { by.reverse() } else { by })
    }

    /// The entry itself, from the view in which it was found.
    fn read(
        self,
        view: &StateView,
        bucket: &str,
    ) -> StorageResult<Option<ListingEntry>, QueryError> {
        if self.time.is_none() {
            return Ok(Some(ListingEntry::Folder(self.name)));
        }
        let object = object_in(view, bucket, &self.name).map_err(damaged)?;
        Ok(object.map(ListingEntry::object))
    }
}

/// A document that cannot be read is a fault of this node.
fn damaged(failure: StorageFailure) -> aerodb_engine::Error {
    aerodb_engine::Error::Inconsistent(failure.message().to_owned())
}

/// Objects of a bucket as a caller may see them.
pub(super) struct ObjectScan<'a> {
    pub(super) view: &'a StateView,
    pub(super) readable: &'a ReadableObjects,
    pub(super) bucket: &'a str,
    pub(super) expired: &'a (dyn Fn() -> bool + Sync),
}

impl ObjectScan<'_> {
    /// Hands over the entries of `list` in the order of their names until `take` has enough.
    /// Objects inside a folder are skipped.
    pub(super) fn each(
        &self,
        list: &ObjectQuery,
        take: &mut dyn FnMut(ListingEntry) -> bool,
    ) -> StorageResult<(), QueryError> {
        let Some(objects) = self.view.system_collection(OBJECTS.name) else { return Ok(()) };
        let order = SortOrder::parse(if list.descending { "name.desc" } else { "name" })
            .map_err(|error| QueryError::InvalidOrder(error.to_string()))?;
        for searched in spellings(&list.search, list.descending) {
            let beginning = [&*list.prefix, &searched].concat();
            if !self.each_of(&objects, (list, &beginning), &order, take)? {
                break;
            }
        }
        Ok(())
    }

    /// [`ObjectScan::each`] of the names with a beginning. False: `take` has enough.
    fn each_of(
        &self,
        objects: &Collection,
        (list, beginning): (&ObjectQuery, &str),
        order: &SortOrder,
        take: &mut dyn FnMut(ListingEntry) -> bool,
    ) -> StorageResult<bool, QueryError> {
        let mut from = list.start();
        let mut items = PAGE_ITEMS_MIN;
        loop {
            let filter = self.filter(beginning, &from)?;
            let query =
                ListQuery { filter: Some(filter), order: order.clone(), ..ListQuery::of(items) };
            let page = self.view.list(objects, &query, self.expired)?;
            let mut jumped = false;
            for document in &page.items {
                let object = StoredObject::parse(document.clone()).map_err(damaged)?;
                if !self.readable.has(document)? {
                    from = list.behind(&object.name);
                    continue;
                }
                let entry = match list.folder(&object.name) {
                    Some(folder) => {
                        from = list.behind_folder(folder);
                        jumped = true;
                        ListingEntry::Folder(folder.to_owned())
                    }
                    None => {
                        from = list.behind(&object.name);
                        ListingEntry::object(object)
                    }
                };
                if list.includes(&entry) && !take(entry) {
                    return Ok(false);
                }
                if jumped {
                    break;
                }
            }
            if !jumped && page.next_cursor.is_none() {
                return Ok(true);
            }
            items = if jumped { PAGE_ITEMS_MIN } else { (2 * items).min(PAGE_ITEMS_MAX) };
        }
    }

    fn filter(&self, beginning: &str, from: &NameBound) -> StorageResult<Filter, QueryError> {
        let (operator, name) = match from {
            NameBound::From(name) => ("$gte", name),
            NameBound::Above(name) => ("$gt", name),
            NameBound::Below(name) => ("$lt", name),
        };
        let mut tests = vec![(operator.to_owned(), name.as_str().into())];
        if !beginning.is_empty() {
            tests.push(("$startsWith".to_owned(), beginning.into()));
        }
        let fields = vec![
            ("bucket_id".to_owned(), self.bucket.into()),
            ("name".to_owned(), Value::Object(tests)),
        ];
        Filter::parse(&Value::Object(fields))
            .map_err(|error| QueryError::TooExpensive(error.to_string()))
    }
}

/// Where a scan goes on.
#[derive(Debug, PartialEq, Eq)]
enum NameBound {
    From(String),
    Above(String),
    Below(String),
}

/// The beginnings that names found by `search` can have, in the order of a list. The index tells
/// small from capital letters.
fn spellings(search: &str, descending: bool) -> Vec<String> {
    let mut spellings = vec![String::new()];
    let mut letters = 0;
    for c in search.chars().take_while(char::is_ascii) {
        letters += usize::from(c.is_ascii_alphabetic());
        if letters > SEARCHED_LETTERS_MAX {
            break;
        }
        let upper = c.to_ascii_uppercase();
        let cases = if upper == c { vec![c] } else { vec![upper, c] };
        let longer =
            |start: &String| cases.iter().map(|c| format!("{start}{c}")).collect::<Vec<_>>();
        spellings = spellings.iter().flat_map(longer).collect();
    }
    if descending {
        spellings.reverse();
    }
    spellings
}

/// The folder behind `prefix` that `name` is in.
pub(crate) fn folder<'a>(name: &'a str, prefix: &str) -> Option<&'a str> {
    let end = name.get(prefix.len()..)?.find('/')?;
    Some(&name[..prefix.len() + end + 1])
}

/// The first name that can follow those in `folder`, which ends in `/`.
fn behind_folder(folder: &str) -> String {
    // `0` is the character behind `/`.
    [&folder[..folder.len() - 1], "0"].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn object_list_groups_names_by_folder() {
        for (name, prefix, expected) in [
            ("a/b/c", "", Some("a/")),
            ("a/b/c", "a/", Some("a/b/")),
            ("a/b/c", "a/b/", None),
            ("a/b/c", "a", Some("a/")),
            ("c", "", None),
        ] {
            assert_eq!(folder(name, prefix), expected, "{name} {prefix}");
        }
        let behind = behind_folder("a/b/");
        assert!(*"a/b/\u{10ffff}" < *behind && *behind <= *"a/b0");
    }

    #[test]
    fn lists_keep_no_metadata_of_objects() {
        let object = StoredObject {
            metadata: serde_json::json!({ "large": "x" }),
            stored: Bytes::from_static(b"{}"),
            ..StoredObject::new("b", "a", None, aerodb_api_blobs::ContentRef::empty())
        };
        let ListingEntry::Object(listed) = ListingEntry::object(object) else { panic!("folder") };
        assert!(listed.metadata.is_null() && listed.stored.is_empty(), "{listed:?}");
    }

    #[test]
    fn lists_by_time_begin_with_folders() {
        let entry = |time: Option<&str>, name: &str| SortedName {
            time: time.map(str::to_owned),
            name: name.to_owned(),
        };
        for (descending, expected) in [(false, "a/ b/ y z x"), (true, "b/ a/ x z y")] {
            let mut entries = [
                entry(Some("2"), "x"),
                entry(None, "b/"),
                entry(Some("1"), "z"),
                entry(None, "a/"),
                entry(Some("1"), "y"),
            ];
            entries.sort_by(|a, b| a.compare(b, descending));
            let names: Vec<&str> = entries.iter().map(|entry| entry.name.as_str()).collect();
            assert_eq!(names.join(" "), expected);
        }
    }

    #[test]
    fn object_list_goes_on_behind_a_name() {
        let start = |prefix: &str, after: &str, descending| {
            let (prefix, after) = (prefix.to_owned(), Some(after.to_owned()));
            ObjectQuery { prefix, after, delimiter: true, descending, ..ObjectQuery::default() }
                .start()
        };
        let (from, above) =
            (|name: &str| NameBound::From(name.into()), |name: &str| NameBound::Above(name.into()));
        for (prefix, after, expected) in [
            ("", "a", above("a")),
            ("", "a/", from("a0")),
            ("", "a/b", from("a0")),
            // Clients leave out the folder itself so.
            ("a/", "a/", above("a/")),
            ("a/", "a/b/", from("a/b0")),
            ("b/", "a/c/d", above("a/c/d")),
        ] {
            assert_eq!(start(prefix, after, false), expected, "{prefix} {after}");
        }
        assert_eq!(start("", "a/b", true), NameBound::Below("a/".into()));
        assert_eq!(start("a/", "a/b", true), NameBound::Below("a/b".into()));
    }

    #[test]
    fn object_search_finds_small_and_capital_letters() {
        assert_eq!(spellings("", false), [""]);
        assert_eq!(spellings("a1", false), ["A1", "a1"]);
        assert_eq!(spellings("ab", true), ["ab", "aB", "Ab", "AB"]);
        assert_eq!(spellings("aüb", false), ["A", "a"]);
        assert_eq!(spellings("2026-image.png", false).len(), 16);
    }
}
