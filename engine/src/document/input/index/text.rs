//! Parses the member `text` of an index: its fields and language.

use aerodb_proto as proto;
use aerodb_search::text::{TextLanguage, TokenizerVersion};

use super::{INDEX_FIELDS_MAX, invalid};
use crate::document::filter::read_language;
use crate::document::input::Error;
use crate::document::json::{FieldPath, Value};

/// The maximum weight of a field.
const WEIGHT_MAX: u64 = 100;
/// The maximum number of stop words in an index, and the maximum length of each.
const STOP_WORDS_MAX: usize = 1_000;
const STOP_WORD_BYTES_MAX: usize = 64;

/// `["title","body"]`, or with weights, a language and other stop words:
///
/// ```json
/// {"fields":[{"path":"title","weight":3},"body"],"language":"english","stop_words":["the","a"]}
/// ```
pub(super) fn text_index(value: &Value) -> Result<proto::TextIndex, Error> {
    let (mut language, mut stop_words) = (TextLanguage::English, None::<Vec<String>>);
    let (mut fields, mut version) = (Vec::new(), TokenizerVersion::LATEST);
    match value {
        Value::Array(items) => fields = parse_text_fields(items)?,
        Value::Object(members) => {
            for (name, value) in members {
                match (name.as_str(), value) {
                    ("fields", Value::Array(items)) => fields = parse_text_fields(items)?,
                    ("language", Value::String(name)) => {
                        let analysis = read_language(name)
                            .map_err(|problem| invalid("/text/language", problem))?;
                        (language, version) = (analysis.language(), analysis.version());
                    }
                    ("stop_words", Value::Null) => {}
                    ("stop_words", Value::Array(items)) => {
                        stop_words = Some(parse_stop_words(items)?)
                    }
                    _ => return Err(shape_error()),
                }
            }
        }
        _ => return Err(shape_error()),
    }
    if fields.is_empty() {
        return Err(invalid("/text/fields", "a text index must have at least one field"));
    }
    if version.is_postgres() && !stop_words.get_or_insert_default().is_empty() {
        let problem = "PostgreSQL's configurations have fixed stop words: omit `stop_words`";
        return Err(invalid("/text/stop_words", problem));
    }
    let index = define_text_index(language, version, fields);
    Ok(proto::TextIndex { stop_words: stop_words.unwrap_or(index.stop_words), ..index })
}

/// A text index with the default stop words.
pub fn define_text_index(
    language: TextLanguage,
    version: TokenizerVersion,
    fields: Vec<proto::TextField>,
) -> proto::TextIndex {
    let mut index = proto::TextIndex {
        analysis_version: version.number(),
        language: language.name().to_owned(),
        fields,
        stop_words: Vec::new(),
    };
    if !version.is_postgres() {
        // The leader substitutes the latest version.
        index.analysis_version = TokenizerVersion::V1.number();
        // The index stores its own list, so that a change of the default does not affect it.
        index.stop_words = language.stop_words().map(str::to_owned).collect();
    }
    index
}

fn parse_text_fields(items: &[Value]) -> Result<Vec<proto::TextField>, Error> {
    if items.len() > INDEX_FIELDS_MAX {
        let problem = format!("an index can have at most {INDEX_FIELDS_MAX} fields");
        return Err(invalid("/text/fields", problem));
    }
    let mut fields: Vec<proto::TextField> = Vec::new();
    for (at, item) in items.iter().enumerate() {
        let pointer = format!("/text/fields/{at}");
        let path = item.as_str().or_else(|| item.get("path")?.as_str());
        let weight = match item.get("weight") {
            None => Some(1),
            Some(weight) => weight.as_u64().filter(|weight| (1..=WEIGHT_MAX).contains(weight)),
        };
        let (Some(path), Some(weight)) = (path, weight) else {
            let problem = format!(
                "a text index field must be a path, or {{\"path\":\"title\",\"weight\":3}} with a \
                 weight from 1 to {WEIGHT_MAX}"
            );
            return Err(invalid(pointer, problem));
        };
        FieldPath::parse(path).map_err(|error| invalid(&pointer, error.to_string()))?;
        if fields.iter().any(|other| other.path == path) {
            return Err(invalid(pointer, format!("duplicate field `{path}`")));
        }
        fields.push(proto::TextField { path: path.to_owned(), weight: weight as u32 });
    }
    Ok(fields)
}

fn parse_stop_words(items: &[Value]) -> Result<Vec<String>, Error> {
    let word = |item: &Value| {
        item.as_str().filter(|word| word.len() <= STOP_WORD_BYTES_MAX).map(str::to_owned)
    };
    let words: Option<Vec<String>> = items.iter().map(word).collect();
    words.filter(|words| words.len() <= STOP_WORDS_MAX).ok_or_else(|| {
        let problem = format!(
            "`stop_words` must be an array of up to {STOP_WORDS_MAX} words of at most \
             {STOP_WORD_BYTES_MAX} bytes each"
        );
        invalid("/text/stop_words", problem)
    })
}

fn shape_error() -> Error {
    let problem = "`text` must be an array of fields, or an object with `fields` and optional `language` \
         and `stop_words`";
    invalid("/text", problem)
}
