//! `$text`: full-text search conditions.
//!
//! On a field, it searches that field's strings. At the top level, it searches all fields of the
//! collection's text index. Both use the index's analyzer. A field without an index is analyzed in
//! the language that the search specifies, by default English.

use std::convert::Infallible;
use std::sync::Arc;

use aerodb_proto::{Collection, Index, IndexState, TextIndex, VectorIndex};
use aerodb_search::text::{SearchSyntax, TextAnalysis, TextLanguage, TextSearch, TokenizerVersion};
use aerodb_search::vectors::VectorDistance;

use super::{ElemMatch, FieldTest, Filter, FilterCondition, NearTest, find_interim_language};
use crate::document::index::{analysis, name_analysis};
use crate::document::json::{FieldPath, Value};
use crate::document::order::list_sql_columns;

/// The default analyzer.
fn load_english() -> Arc<TextAnalysis> {
    TextAnalysis::load(TextLanguage::English, false)
}

/// A full-text search of one field.
#[derive(Clone, Debug, PartialEq)]
pub struct TextTest {
    /// The search query.
    pub(crate) search: TextSearch,
    /// The requested language.
    language: Option<String>,
    /// Enables fuzzy matching: a word without an exact match can match with one typo.
    pub(crate) is_forgiving: bool,
    /// Whether it must scan, because an upgrade has not yet built the index for `search`.
    pub(super) is_interim: bool,
}

/// A search in all fields of a text index.
#[derive(Clone, Debug, PartialEq)]
pub struct TextCondition {
    pub(crate) test: TextTest,
    /// The indexed fields. Empty until the filter is bound to a collection with a text index.
    pub(crate) fields: Vec<FieldPath>,
}

impl TextTest {
    /// Parses the operand of `$text`: a query string, or an object that contains one.
    pub(super) fn parse(value: &Value) -> Result<Self, String> {
        const SHAPE: &str = "$text expects a search query such as \"raft -paxos\", or \
             {\"search\":\"raft\",\"syntax\":\"web\",\"language\":\"english\",\"fuzzy\":true}; \
             the syntax must be web, plain, phrase or expression";
        let (mut text, mut syntax, mut language) = (None, SearchSyntax::Web, None);
        let mut is_forgiving = false;
        match value {
            Value::String(search) => text = Some(search),
            Value::Object(members) => {
                for (name, value) in members {
                    match (name.as_str(), value) {
                        ("search", Value::String(search)) => text = Some(search),
                        ("syntax", Value::String(name)) => {
                            syntax = SearchSyntax::from_name(name).ok_or(SHAPE)?;
                        }
                        ("language", Value::String(name)) => {
                            language = Some(read_language(name)?);
                        }
                        // Stored filters can have the former name.
                        ("fuzzy" | "forgiving", Value::Bool(fuzzy)) => is_forgiving = *fuzzy,
                        _ => return Err(SHAPE.to_owned()),
                    }
                }
            }
            _ => {}
        }
        let analysis = language.clone().unwrap_or_else(load_english);
        let language = language.map(|analysis| analysis.name());
        let search = TextSearch::new(text.ok_or(SHAPE)?, syntax, analysis);
        let search = search.map_err(|error| error.to_string())?;
        Ok(Self { search, language, is_forgiving, is_interim: false })
    }

    /// The inverse of [`TextTest::parse`].
    pub(super) fn to_value(&self) -> Value {
        let text = Value::from(self.search.text());
        if self.search.syntax() == SearchSyntax::Web
            && self.language.is_none()
            && !self.is_forgiving
        {
            return text;
        }
        let mut members = vec![("search".to_owned(), text)];
        members.push(("syntax".to_owned(), Value::from(self.search.syntax().name())));
        let language = self.language.as_deref().map(Value::from);
        members.extend(language.map(|language| ("language".to_owned(), language)));
        if self.is_forgiving {
            members.push(("fuzzy".to_owned(), Value::Bool(true)));
        }
        Value::Object(members)
    }

    /// Whether `texts` match the query.
    pub(super) fn holds(&self, texts: Vec<&str>) -> bool {
        !texts.is_empty() && self.search.matches(texts)
    }

    /// Whether the language of `index` is compatible with this search.
    fn can_use_index(&self, index: &TextIndex) -> bool {
        self.language.as_ref().is_none_or(|language| *language == name_analysis(index))
    }

    /// Whether `index` is on a `tsvector` and can serve this search, which names another analyzer.
    fn can_use_vector_index(&self, index: &TextIndex) -> bool {
        if index.analysis_version != TokenizerVersion::PostgresVector.number() {
            return false;
        }
        if self.search.analysis().is_for_vectors() {
            // Lexemes match a query in any language. But an index is also English if its column's
            // language is unknown, and may then have wrong terms for values that hold source text.
            index.language != TextLanguage::English.name()
        } else {
            self.language.as_ref() == Some(&index.language)
        }
    }

    /// The one of `indexes` whose analyzer this search adopts.
    fn choose_index<'i>(&self, indexes: &[&'i TextIndex]) -> Option<&'i TextIndex> {
        let same_language = indexes.iter().find(|index| self.can_use_index(index));
        same_language.or_else(|| indexes.iter().find(|it| self.can_use_vector_index(it))).copied()
    }

    /// Adopts the analyzer of `index`.
    fn bind_to_index(&mut self, index: &TextIndex) {
        // The catalog was checked when it was read.
        if let Ok(analysis) = analysis(index) {
            self.search = self.search.clone().with_analysis(&Arc::new(analysis));
        }
    }
}

/// The analysis for the language with this name.
pub(crate) fn read_language(name: &str) -> Result<Arc<TextAnalysis>, String> {
    TextAnalysis::from_name(name).ok_or_else(|| {
        let known = TextLanguage::ALL.map(TextLanguage::name).join(", ");
        let name: String = name.chars().take(32).collect();
        format!("unsupported text search language `{name}`; expected one of {known}")
    })
}

impl TextCondition {
    /// Searches the fields of `index`.
    fn bind_to_index(&mut self, index: &TextIndex) {
        self.test.bind_to_index(index);
        let paths = index.fields.iter().map(|field| FieldPath::parse(&field.path));
        self.fields = paths.filter_map(Result::ok).collect();
    }
}

/// Visits a search with its fields, and can modify it.
type SearchVisitor<'v, E> = dyn FnMut(&[FieldPath], &mut TextTest) -> Result<(), E> + 'v;

impl Filter {
    /// A filter that searches for `words`, used to describe an index lookup.
    pub(crate) fn of_words(words: &str) -> Self {
        let search = TextSearch::new(words, SearchSyntax::Web, load_english());
        let condition = |search| {
            let test = TextTest { search, language: None, is_forgiving: false, is_interim: false };
            FilterCondition::Text(TextCondition { test, fields: Vec::new() })
        };
        Self { conditions: search.ok().map(condition).into_iter().collect() }
    }

    /// A filter that applies `search`, with its own analyzer, to the field at `path`.
    pub(crate) fn of_search(path: FieldPath, search: TextSearch) -> Self {
        let language = Some(search.analysis().name());
        let test = TextTest { search, language, is_forgiving: false, is_interim: false };
        let tests = vec![FieldTest::Text(test)];
        Self { conditions: vec![FilterCondition::Field { path, tests }] }
    }

    /// Whether the filter contains `$text`, `$near` or `$within`. Their results do not depend on
    /// the document alone: text and vector searches use index settings, and the rounding of a
    /// great-circle distance depends on the machine.
    pub fn has_search(&self) -> bool {
        self.conditions.iter().any(|condition| match condition {
            FilterCondition::And(filters)
            | FilterCondition::Or(filters)
            | FilterCondition::Nor(filters) => filters.iter().any(Filter::has_search),
            FilterCondition::Not(filter) => filter.has_search(),
            FilterCondition::Field { tests, .. } => tests.iter().any(FieldTest::has_search),
            FilterCondition::Text(_) => true,
            FilterCondition::Predicate(_) => false,
        })
    }

    /// Whether it has a fuzzy search.
    pub(crate) fn has_fuzzy_search(&self) -> bool {
        self.conditions.iter().any(|condition| match condition {
            FilterCondition::And(filters)
            | FilterCondition::Or(filters)
            | FilterCondition::Nor(filters) => filters.iter().any(Filter::has_fuzzy_search),
            FilterCondition::Not(filter) => filter.has_fuzzy_search(),
            FilterCondition::Field { tests, .. } => {
                tests.iter().any(|test| matches!(test, FieldTest::Text(test) if test.is_forgiving))
            }
            FilterCondition::Text(condition) => condition.test.is_forgiving,
            FilterCondition::Predicate(_) => false,
        })
    }

    /// Calls `visit` with each search and its fields.
    pub(crate) fn each_search<E>(&mut self, visit: &mut SearchVisitor<'_, E>) -> Result<(), E> {
        self.conditions.iter_mut().try_for_each(|condition| match condition {
            FilterCondition::And(filters)
            | FilterCondition::Or(filters)
            | FilterCondition::Nor(filters) => {
                filters.iter_mut().try_for_each(|filter| filter.each_search(visit))
            }
            FilterCondition::Not(filter) => filter.each_search(visit),
            FilterCondition::Field { path, tests } => {
                tests.iter_mut().try_for_each(|test| match test {
                    FieldTest::Text(test) => visit(std::slice::from_ref(path), test),
                    _ => Ok(()),
                })
            }
            FilterCondition::Text(condition) => visit(&condition.fields, &mut condition.test),
            FilterCondition::Predicate(_) => Ok(()),
        })
    }

    /// The distinct fields of `collection` that its text searches read.
    pub fn searched_fields(&self, collection: &Collection) -> Vec<FieldPath> {
        let mut found: Vec<FieldPath> = Vec::new();
        let mut add = |paths: &[FieldPath], _: &mut TextTest| -> Result<(), Infallible> {
            for path in paths {
                if !found.contains(path) {
                    found.push(path.clone());
                }
            }
            Ok(())
        };
        let Ok(()) = self.clone().bind_searches(collection).each_search(&mut add);
        found
    }

    /// Whether it needs a text index that does not exist.
    pub fn lacks_text_index(&self) -> bool {
        self.conditions.iter().any(|condition| match condition {
            FilterCondition::And(filters)
            | FilterCondition::Or(filters)
            | FilterCondition::Nor(filters) => filters.iter().any(Filter::lacks_text_index),
            FilterCondition::Not(filter) => filter.lacks_text_index(),
            FilterCondition::Field { .. } | FilterCondition::Predicate(_) => false,
            FilterCondition::Text(condition) => condition.fields.is_empty(),
        })
    }

    /// Binds this filter's searches to the settings of `collection`'s indexes.
    #[must_use]
    pub(crate) fn bind_searches(mut self, collection: &Collection) -> Self {
        if self.has_search() {
            let list_indexes = || list_search_indexes(collection);
            // A filter can name a text index as if it were a field, unless a SQL column has that
            // name. Such an index gets the empty name, which no path matches.
            let texts = list_indexes().filter_map(|index| {
                let is_hidden = list_sql_columns(collection).iter().any(|it| it.name == index.name);
                Some((if is_hidden { "" } else { index.name.as_str() }, index.text.as_ref()?))
            });
            bind_text_searches(&mut self, &texts.collect::<Vec<_>>());
            self.bind_interim_searches(collection);
            let vectors: Vec<&VectorIndex> =
                list_indexes().filter_map(|index| index.vector.as_ref()).collect();
            bind_vector_searches(&mut self, &vectors);
        }
        self
    }

    fn bind_interim_searches(&mut self, collection: &Collection) {
        let mut bind = |paths: &[FieldPath], test: &mut TextTest| -> Result<(), Infallible> {
            if let [path] = paths
                && !test.is_forgiving
            {
                let interim = find_interim_language(collection, &path.to_string(), &test.search);
                // The source text in a `tsvector` has the language of its index.
                if let Some(language) = interim
                    && test.search.analysis().is_for_vectors()
                {
                    let stored = TextAnalysis::load_for_vectors(language);
                    test.search = test.search.clone().with_analysis(&stored);
                }
                test.is_interim = interim.is_some();
            }
            Ok(())
        };
        let Ok(()) = self.each_search(&mut bind);
    }

    /// The IDs of the indexes that determine how its searches compare strings and vectors. A search
    /// keeps its meaning while they are unchanged. Empty if there is no search.
    pub fn search_indexes(&self, collection: &Collection) -> Vec<u32> {
        match self.has_search() {
            true => list_search_indexes(collection).map(|index| index.id).collect(),
            false => Vec::new(),
        }
    }
}

/// The indexes whose settings searches use.
fn list_search_indexes(collection: &Collection) -> impl Iterator<Item = &Index> {
    let indexes = collection.indexes.iter();
    indexes.filter(|index| {
        (index.text.is_some() || index.vector.is_some()) && index.state() != IndexState::Failed
    })
}

/// Binds each text search in `filter` to the analyzer of its index. `indexes` are the text indexes
/// of the collection, with their names.
fn bind_text_searches(filter: &mut Filter, indexes: &[(&str, &TextIndex)]) {
    for condition in &mut filter.conditions {
        // An index name used as a field refers to the indexed fields, like a `tsvector` column in
        // PostgreSQL.
        if let FilterCondition::Field { path, tests } = condition
            && let [FieldTest::Text(test)] = &tests[..]
            && let Some(index) = find_named_index(indexes, path)
        {
            let mut condition_of_index = TextCondition { test: test.clone(), fields: Vec::new() };
            condition_of_index.bind_to_index(index);
            *condition = FilterCondition::Text(condition_of_index);
            continue;
        }
        match condition {
            FilterCondition::And(filters)
            | FilterCondition::Or(filters)
            | FilterCondition::Nor(filters) => {
                filters.iter_mut().for_each(|filter| bind_text_searches(filter, indexes));
            }
            FilterCondition::Not(filter) => bind_text_searches(filter, indexes),
            FilterCondition::Field { path, tests } => {
                let path = path.to_string();
                let all = indexes.iter().map(|(_, index)| *index);
                let all =
                    all.filter(|index| index.fields.iter().any(|indexed| indexed.path == path));
                let indexes: Vec<&TextIndex> = all.collect();
                tests.iter_mut().for_each(|test| bind_text_test(test, &indexes));
            }
            FilterCondition::Text(condition) if condition.fields.is_empty() => {
                let all: Vec<&TextIndex> = indexes.iter().map(|(_, index)| *index).collect();
                if let Some(index) = condition.test.choose_index(&all) {
                    condition.bind_to_index(index);
                }
            }
            FilterCondition::Text(_) | FilterCondition::Predicate(_) => {}
        }
    }
}

/// Defaults the distance metric of each vector search to that of its field's index.
fn bind_vector_searches(filter: &mut Filter, indexes: &[&VectorIndex]) {
    for condition in &mut filter.conditions {
        match condition {
            FilterCondition::And(filters)
            | FilterCondition::Or(filters)
            | FilterCondition::Nor(filters) => {
                filters.iter_mut().for_each(|filter| bind_vector_searches(filter, indexes));
            }
            FilterCondition::Not(filter) => bind_vector_searches(filter, indexes),
            FilterCondition::Field { path, tests } => {
                let path = path.to_string();
                let index = indexes.iter().find(|index| index.path == path);
                let distance = index.and_then(|index| VectorDistance::from_name(&index.distance));
                bind_vector_tests(tests, distance);
            }
            FilterCondition::Text(_) | FilterCondition::Predicate(_) => {}
        }
    }
}

fn bind_vector_tests(tests: &mut [FieldTest], distance: Option<VectorDistance>) {
    for test in tests {
        match test {
            FieldTest::Near(NearTest::Vector(near)) => near.distance = near.distance.or(distance),
            FieldTest::Not(tests) => bind_vector_tests(tests, distance),
            _ => {}
        }
    }
}

/// The index called `path`, unless an index reads a field of that name.
fn find_named_index<'i>(
    indexes: &[(&str, &'i TextIndex)],
    path: &FieldPath,
) -> Option<&'i TextIndex> {
    let path = path.to_string();
    let is_read =
        |(_, index): &(&str, &TextIndex)| index.fields.iter().any(|indexed| indexed.path == path);
    let found = indexes.iter().find(|(name, _)| *name == path)?;
    (!indexes.iter().any(is_read)).then_some(found.1)
}

fn bind_text_test(test: &mut FieldTest, indexes: &[&TextIndex]) {
    match test {
        FieldTest::Text(test) => {
            if let Some(index) = test.choose_index(indexes) {
                test.bind_to_index(index);
            }
        }
        FieldTest::Not(tests) | FieldTest::ElemMatch(ElemMatch::Value(tests)) => {
            tests.iter_mut().for_each(|test| bind_text_test(test, indexes));
        }
        _ => {}
    }
}
