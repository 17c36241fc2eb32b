//! Documents as AeroDB stores them. Names of fields, numbers and depths that it refuses become
//! others, and a log tells which and how often.

mod json;
mod log;
mod names;

use std::fmt::Display;

pub(crate) use json::{column_json, is_kept, members_of, plain_json, quoted};
pub(crate) use log::ConversionLog;
pub(crate) use names::{collection_name, field_name, field_path, new_name, object_name};

use names::MemberNames;

/// Levels of arrays and objects that a document has at most: AeroDB takes 64, and requests with
/// several documents have some around them.
pub(crate) const DEPTH_MAX: usize = 60;
/// Bytes of a document that nodes take unless they are told otherwise.
const DOCUMENT_BYTES_MAX: usize = 1 << 20;

/// The conversion of one document.
pub(crate) struct DocumentConversion<'a> {
    /// What was changed in all documents.
    pub(crate) log: &'a mut ConversionLog,
    /// Where this document stands.
    pub(crate) place: &'a dyn Display,
}

impl DocumentConversion<'_> {
    /// Notes a change: what it is about, what is different, and what to do.
    pub(crate) fn changed(&mut self, subject: &str, text: &'static str, advice: &'static str) {
        self.log.add(subject, text, advice, self.place);
    }

    /// The text of an object. `depth` is 1 for a document.
    pub(crate) fn object(&mut self, members: Vec<(String, String)>, depth: usize) -> String {
        let mut names = MemberNames::of(members.iter().map(|(name, _)| name.as_str()), depth == 1);
        let mut json = String::from("{");
        for (position, (name, value)) in members.iter().enumerate() {
            let Some(stored) = names.stored(position, name) else {
                let text = "appears twice in one object; the last value is kept";
                self.changed(&format!("field `{name}`"), text, "");
                continue;
            };
            if *stored != **name {
                let text = "has an invalid name and is renamed: `.` becomes `_`, and a leading `$` or \
                     `_` moves to the end";
                self.changed(&format!("field `{name}`"), text, "update the app's queries");
            }
            if json.len() > 1 {
                json.push(',');
            }
            json.push_str(&quoted(&stored));
            json.push(':');
            json.push_str(value);
        }
        json.push('}');
        if depth == 1 && json.len() > DOCUMENT_BYTES_MAX {
            let text = "exceed 1 MiB, which nodes reject by default";
            let advice = "start the nodes with a higher --limit document_bytes_max";
            self.changed("documents", text, advice);
        }
        json
    }

    /// What lies deeper than AeroDB takes, as a text.
    pub(crate) fn too_deep(&mut self, json: &str) -> String {
        let text = "are nested more than 60 levels deep; deeper levels are stored as a JSON string";
        self.changed("values", text, "");
        quoted(json)
    }
}
