//! During a rolling upgrade, rejects filters that older nodes cannot parse or would evaluate
//! differently. `level` is the cluster's feature level, which every node supports.
//!
//! This matters for filters that another node evaluates: those of bulk writes and triggers.
//! Policies and partial indexes need no check, because they cannot contain searches.

use aerodb_proto::{Collection, FEATURE_LEVEL_8, FEATURE_LEVEL_9};
use aerodb_search::text::TokenizerVersion;

use super::{ElemMatch, FieldTest, Filter, FilterCondition, TextTest};
use crate::base::levels;
use crate::document::index::{read_coordinates, read_number};
use crate::document::json::Value;

const TYPED_FILTER: &str = "A filter with `$typed`";

impl Filter {
    /// Checks that every node can parse the filter `written`, which is the JSON that the user sent.
    ///
    /// # Errors
    /// The message for an `upgrade_unfinished` error.
    pub fn check_syntax_level(written: &Value, level: u32) -> Result<(), String> {
        if level < FEATURE_LEVEL_9
            && let Ok(filter) = Self::parse(written)
        {
            filter.check_level_9_syntax(level)?;
        }
        if !has_level_8_syntax(written) {
            return Ok(());
        }
        let what = "A filter with `probes`, a MultiPolygon or a longitude beyond ±180°";
        levels::check(level, FEATURE_LEVEL_8, what)
    }

    /// Checks the filter of a bulk write. This node serializes it for the leader, which may be
    /// older but must match the same documents of `collection`.
    ///
    /// # Errors
    /// The message for an `upgrade_unfinished` error.
    pub fn check_bulk_level(&self, collection: &Collection, level: u32) -> Result<(), String> {
        self.check_level_9_syntax(level)?;
        if level >= FEATURE_LEVEL_8 || !self.has_search() {
            return Ok(());
        }
        // Without a text index, a search uses the node's latest tokenizer, which older nodes lack.
        let is_newer = |version: TokenizerVersion| version != TokenizerVersion::V1;
        if has_tokenizer(&self.clone().bind_searches(collection), is_newer, false) {
            let what = "A bulk write with `$text` on a field without a text index";
            return levels::check(level, FEATURE_LEVEL_8, what);
        }
        Self::check_syntax_level(&self.to_value(), level)
    }

    fn check_level_9_syntax(&self, level: u32) -> Result<(), String> {
        if self.has_typed_test() {
            levels::check(level, FEATURE_LEVEL_9, TYPED_FILTER)
        } else if has_tokenizer(self, TokenizerVersion::is_postgres, true) {
            levels::check(level, FEATURE_LEVEL_9, "A text search with PostgreSQL's rules")
        } else {
            Ok(())
        }
    }
}

/// Whether a filter uses syntax that feature level 8 added. This inspects the JSON rather than the
/// parsed filter, because parsing normalizes longitudes.
fn has_level_8_syntax(value: &Value) -> bool {
    value.as_object().into_iter().flatten().any(|(name, operand)| match name.as_str() {
        "$and" | "$or" | "$nor" => operand.as_array().into_iter().flatten().any(has_level_8_syntax),
        "$not" | "$elemMatch" => has_level_8_syntax(operand),
        "$near" => has_wrapped_center(operand) || operand.get("probes").is_some(),
        "$within" => is_level_8_area(operand),
        // The operands of other operators are data.
        name => !name.starts_with('$') && has_level_8_syntax(operand),
    })
}

fn is_level_8_area(area: &Value) -> bool {
    let edges = area.get("box").and_then(Value::as_array).into_iter().flatten();
    area.get("type").and_then(Value::as_str) == Some("MultiPolygon")
        || area.get("circle").is_some_and(has_wrapped_center)
        || edges.filter_map(read_number).any(|degrees| degrees.abs() > 180.0)
}

/// Whether the center of a geospatial search has a longitude beyond ±180°.
fn has_wrapped_center(operand: &Value) -> bool {
    let center = operand.get("place").and_then(read_coordinates);
    center.is_some_and(|(longitude, _)| longitude.abs() > 180.0)
}

type VersionTest = fn(TokenizerVersion) -> bool;

/// Whether `filter` has a text search whose tokenizer version passes `version_test`. A top-level
/// `$text` takes its version from the index, and counts only if `includes_indexes` is set.
fn has_tokenizer(filter: &Filter, version_test: VersionTest, includes_indexes: bool) -> bool {
    let check = |filter: &Filter| has_tokenizer(filter, version_test, includes_indexes);
    filter.conditions.iter().any(|condition| match condition {
        FilterCondition::And(filters)
        | FilterCondition::Or(filters)
        | FilterCondition::Nor(filters) => filters.iter().any(check),
        FilterCondition::Not(filter) => check(filter),
        FilterCondition::Field { tests, .. } => {
            tests.iter().any(|it| uses_tokenizer(it, version_test))
        }
        FilterCondition::Text(condition) => {
            includes_indexes && version_test(condition.test.search.analysis().version())
        }
        FilterCondition::Predicate(_) => false,
    })
}

fn uses_tokenizer(test: &FieldTest, version_test: VersionTest) -> bool {
    match test {
        FieldTest::Text(TextTest { search, .. }) => version_test(search.analysis().version()),
        FieldTest::Not(tests) | FieldTest::ElemMatch(ElemMatch::Value(tests)) => {
            tests.iter().any(|it| uses_tokenizer(it, version_test))
        }
        FieldTest::ElemMatch(ElemMatch::Object(filter)) => {
            has_tokenizer(filter, version_test, false)
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use aerodb_proto::{FEATURE_LEVEL_7, Index, TextField, TextIndex};

    use super::*;
    use crate::document::json;

    #[test]
    fn level_7_refuses_filters_that_older_nodes_read_differently() {
        let text = TextIndex {
            fields: vec![TextField { path: "body".to_owned(), ..TextField::default() }],
            language: "english".to_owned(),
            analysis_version: 1,
            ..TextIndex::default()
        };
        let index = Index { name: "words".to_owned(), text: Some(text), ..Index::default() };
        let collection = Collection { indexes: vec![index], ..Collection::default() };
        let polygons = r#"{"$or":[{"at":{"$within":
            {"type":"MultiPolygon","coordinates":[[[[0,0],[1,0],[1,1]]]]}}}]}"#;
        for (text, can_store, can_forward) in [
            (r#"{"body":{"$text":"C++"}}"#, true, true),
            (r#"{"title":{"$text":"C++"}}"#, true, false),
            (r#"{"title":{"$not":{"$text":"C++"}}}"#, true, false),
            (r#"{"at":{"$within":{"box":[-180,0,180,1]}}}"#, true, true),
            (r#"{"at":{"$within":{"box":[170,0,190,1]}}}"#, false, true),
            (r#"{"at":{"$within":{"circle":{"place":[190,0],"distance":1}}}}"#, false, true),
            (r#"{"$not":{"at":{"$near":{"place":[-190,0]}}}}"#, false, true),
            (r#"{"v":{"$near":{"vector":[1]}}}"#, true, true),
            (r#"{"v":{"$near":{"vector":[1],"probes":2}}}"#, false, false),
            (polygons, false, false),
        ] {
            let written = json::parse(text.as_bytes(), &json::STORED).unwrap();
            let filter = Filter::parse(&written).unwrap();
            let check = |level| {
                let stored = Filter::check_syntax_level(&written, level);
                (stored.is_ok(), filter.check_bulk_level(&collection, level).is_ok())
            };
            assert_eq!(check(FEATURE_LEVEL_7), (can_store, can_forward), "{text}");
            assert_eq!(check(FEATURE_LEVEL_8), (true, true), "{text}");
        }
    }
}
