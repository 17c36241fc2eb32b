//! Full-text indexes: one entry for each word of a document, with its weight for ranking.

use std::collections::HashMap;
use std::sync::Arc;

use aerodb_proto as proto;
use aerodb_search::text::{
    TermRange, TextAnalysis, TextLanguage, TextSearch, TokenizerVersion, WordWeight,
};

use super::{EntryRange, EntryRole, IndexEntries, TEXT_WORDS_MAX, encode};
use crate::document::filter::{FieldTest, FilterCondition, TextCondition};
use crate::document::json::{FieldPath, Value};
use crate::storage::error::Error;
use crate::storage::kv::prefix_end;

/// The fields of a text index and its text analysis.
#[derive(Clone, Debug)]
pub(crate) struct TextFields {
    pub(crate) analysis: Arc<TextAnalysis>,
    /// The path and weight of each field.
    fields: Vec<(FieldPath, u32)>,
}

impl TextFields {
    /// Compiles a definition from the catalog.
    pub(crate) fn compile(definition: &proto::TextIndex) -> Result<Self, Error> {
        let analysis = Arc::new(analysis(definition)?);
        let field = |field: &proto::TextField| {
            let path = FieldPath::parse(&field.path);
            let path = path.map_err(|error| Error::malformed("a text index", error))?;
            Ok::<_, Error>((path, field.weight.max(1)))
        };
        let fields = definition.fields.iter().map(field).collect::<Result<_, _>>()?;
        Ok(Self { analysis, fields })
    }

    /// The fields that it reads.
    pub(crate) fn paths(&self) -> impl Iterator<Item = &FieldPath> {
        self.fields.iter().map(|(path, _)| path)
    }

    /// Lists the text searches that `conditions` require and that this index can serve. Each comes
    /// with a flag that says whether it searches exactly the indexed fields, so that an index entry
    /// proves a match.
    pub(crate) fn searches<'f>(
        &self,
        conditions: &'f [FilterCondition],
    ) -> Vec<(&'f TextSearch, bool)> {
        let mut found = Vec::new();
        let reads = |path: &FieldPath| self.paths().any(|indexed| indexed == path);
        for condition in conditions {
            match condition {
                FilterCondition::And(filters) => {
                    // Clear the flag, because a search inside `$and` may not be the only condition.
                    let searches =
                        filters.iter().flat_map(|filter| self.searches(&filter.conditions));
                    found.extend(searches.map(|(search, _)| (search, false)));
                }
                FilterCondition::Field { path, tests } if reads(path) => {
                    let is_whole = self.fields.len() == 1 && tests.len() == 1;
                    for test in tests {
                        let FieldTest::Text(test) = test else { continue };
                        found.push((&test.search, is_whole));
                    }
                }
                FilterCondition::Text(TextCondition { test, fields })
                    if !fields.is_empty() && fields.iter().all(reads) =>
                {
                    found.push((&test.search, fields.len() == self.fields.len()));
                }
                _ => {}
            }
        }
        found.retain(|(search, _)| **search.analysis() == *self.analysis);
        found
    }

    /// The entries that `document` has; `None` if it has too many different words.
    pub(crate) fn entries(&self, document: &Value) -> Option<IndexEntries> {
        let mut found: HashMap<String, u32> = HashMap::new();
        for (path, weight) in &self.fields {
            for text in collect_strings_at(path, document) {
                self.analysis.each_word(text, &mut |word| {
                    // Stop collecting words beyond the limit, to bound memory.
                    if found.len() > TEXT_WORDS_MAX {
                        return;
                    }
                    self.analysis.each_term(&word, &mut |term| match found.get_mut(term) {
                        Some(count) => *count = count.saturating_add(*weight),
                        None => drop(found.insert(term.to_owned(), *weight)),
                    });
                });
                if found.len() > TEXT_WORDS_MAX {
                    return None;
                }
            }
        }
        let words = found.len() as u32;
        let entry = |(term, count): (String, u32)| {
            (encode_term(term), EntryRole::Word(WordWeight::new(count, words)))
        };
        Some(found.into_iter().map(entry).collect())
    }
}

/// The text analysis that a definition specifies.
pub(crate) fn analysis(definition: &proto::TextIndex) -> Result<TextAnalysis, Error> {
    let version = TokenizerVersion::from_number(definition.analysis_version).ok_or_else(|| {
        Error::UnknownOperation(format!("text index version {}", definition.analysis_version))
    })?;
    let language = TextLanguage::from_name(&definition.language);
    let language = language.ok_or_else(|| {
        Error::UnknownOperation(format!("text search language {:?}", definition.language))
    })?;
    Ok(TextAnalysis::new(version, language, definition.stop_words.iter().cloned()))
}

/// The language of a text index as requests name it, such as `postgresql:english`.
pub fn name_analysis(definition: &proto::TextIndex) -> String {
    let version = TokenizerVersion::from_number(definition.analysis_version);
    [version.map_or("", TokenizerVersion::name_prefix), &definition.language].concat()
}

/// The strings that `path` reaches, including array elements.
pub(crate) fn collect_strings_at<'v>(path: &FieldPath, document: &'v Value) -> Vec<&'v str> {
    let mut texts = Vec::new();
    path.any(document, &mut |value| {
        texts.extend(value.as_str());
        texts.extend(value.as_array().into_iter().flatten().filter_map(Value::as_str));
        false
    });
    texts
}

/// The sorted, disjoint key ranges of `terms`.
pub(crate) fn list_term_ranges(terms: &[TermRange]) -> Vec<EntryRange> {
    let range = |term: &TermRange| {
        let from = match term {
            TermRange::Exact(term) => encode_term(term.clone()),
            TermRange::Beginning(start) => {
                let mut from = Vec::new();
                encode::string_start(start, &mut from);
                from
            }
        };
        let to = prefix_end(&from).unwrap_or_else(|| vec![u8::MAX]);
        (from, to)
    };
    let mut ranges: Vec<EntryRange> = terms.iter().map(range).collect();
    ranges.sort();
    let mut disjoint: Vec<EntryRange> = Vec::with_capacity(ranges.len());
    for (from, to) in ranges {
        match disjoint.last_mut() {
            Some((_, end)) if from < *end => *end = to.max(std::mem::take(end)),
            _ => disjoint.push((from, to)),
        }
    }
    disjoint
}

fn encode_term(term: String) -> Vec<u8> {
    let mut values = Vec::with_capacity(term.len() + 3);
    encode::encode(&Value::String(term), &mut values);
    values
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::document::json::tests::value;

    #[test]
    fn text_index_has_an_entry_for_every_word() {
        let field = |path: &str, weight| proto::TextField { path: path.to_owned(), weight };
        let definition = proto::TextIndex {
            analysis_version: TokenizerVersion::LATEST.number(),
            language: "english".to_owned(),
            fields: vec![field("title", 3), field("tags", 1)],
            stop_words: vec!["the".to_owned()],
        };
        let text = TextFields::compile(&definition).unwrap();
        let document = value(r#"{"title":"The Rafts","tags":["raft","log",7],"body":"unread"}"#);
        let entries = text.entries(&document).unwrap();
        let expected = [("raft", 4), ("log", 1)].map(|(term, count)| {
            (encode_term(term.into()), EntryRole::Word(WordWeight::new(count, 2)))
        });
        assert_eq!(entries, IndexEntries::from(expected));
        let ranges = list_term_ranges(&[
            TermRange::Beginning("ra".into()),
            TermRange::Exact("raft".into()),
            TermRange::Exact("log".into()),
        ]);
        let is_in = |term: &str| {
            let key = [encode_term(term.into()), b"id".to_vec()].concat();
            ranges.iter().filter(|(from, to)| (from..to).contains(&&key)).count()
        };
        assert_eq!(
            (ranges.len(), is_in("raft"), is_in("log"), is_in("logs"), is_in("r")),
            (2, 1, 1, 0, 0)
        );
    }
}
