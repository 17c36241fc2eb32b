//! Parses PostgREST conditions, such as `gte.21` and `(a.eq.1,and(b.gt.2,c.is.null))`.

use std::borrow::Cow;

use aerodb_engine::filter::FILTER_NODES_MAX;
use aerodb_engine::search::text::TextLanguage;

use super::{ColumnCondition, ColumnOperator, RowCondition};
use crate::postgrest_query::{QuerySyntaxError, path, scan};

/// Maximum nesting depth of `and` and `or`.
const DEPTH_MAX: usize = 16;

impl RowCondition {
    /// Parses a query parameter.
    pub fn parameter(name: &str, value: &str) -> Result<Self, QuerySyntaxError> {
        match name {
            "and" | "or" | "not.and" | "not.or" => {
                ConditionReader::read(value, |reader| reader.parse_tree(name, 0))
            }
            _ => Self::parse_comparison(name, value, false),
        }
    }

    /// Whether a parameter value starts with a PostgREST operator.
    pub fn begins_with_operator(value: &str) -> bool {
        let value = value.trim_start_matches("not.");
        let Some((operator, _)) = value.split_once('.') else { return false };
        let name = operator.strip_suffix("(any)").or_else(|| operator.strip_suffix("(all)"));
        let name = name.unwrap_or(operator);
        // Full-text search may name its language.
        let name = name.split_once('(').map_or(name, |(name, _)| name);
        ColumnOperator::from_name(name).is_some() || name == "neq"
    }

    /// Parses a conjunction such as `id=gt.5,status=eq.open`. Quoted values can contain commas.
    pub fn list(text: &str) -> Result<Self, QuerySyntaxError> {
        let mut condition = ConditionReader::read(text, ConditionReader::list)?;
        condition.trim_in_lists();
        Ok(condition)
    }

    /// Supabase Realtime reads `in.(a, b)` as an array literal, which ignores whitespace around
    /// elements. PostgREST keeps it.
    fn trim_in_lists(&mut self) {
        match self {
            Self::All(items) | Self::Any(items) => items.iter_mut().for_each(Self::trim_in_lists),
            Self::Not(condition) => condition.trim_in_lists(),
            Self::Compare(ColumnCondition { operator: ColumnOperator::In, operand, .. }) => {
                if let Ok(list) = scan::within(operand, '(', ')') {
                    let elements: Vec<_> =
                        scan::elements(list).into_iter().map(str::trim).collect();
                    *operand = format!("({})", elements.join(","));
                }
            }
            Self::Compare(_) | Self::Selected(_) | Self::Unknown => {}
        }
    }

    /// Parses `gte.21` or `not.eq.5`. In a list, quoted values can contain commas and parentheses.
    fn parse_comparison(column: &str, text: &str, in_list: bool) -> Result<Self, QuerySyntaxError> {
        // Cancel pairs of negations here, because recursing on each could overflow the stack.
        let positive = text.trim_start_matches("not.");
        let negations = (text.len() - positive.len()) / "not.".len();
        if negations % 2 == 1 {
            return Ok(Self::Not(Box::new(Self::parse_comparison(column, positive, in_list)?)));
        }
        let text = positive;
        let (operator, operand) = text.split_once('.').ok_or_else(|| {
            let value = text.trim_start_matches(['=', ' ']);
            QuerySyntaxError::new(
                text,
                format!("an operator before the value, such as `eq.{value}` for equality"),
            )
        })?;
        if operator == "neq" {
            return Ok(Self::Not(Box::new(Self::parse_comparison(
                column,
                &format!("eq.{operand}"),
                in_list,
            )?)));
        }
        let (name, quantifier) = match operator.split_once('(') {
            Some((name, "any)")) => (name, Some(false)),
            Some((name, "all)")) => (name, Some(true)),
            _ => (operator, None),
        };
        let operator = match name.split_once('(') {
            Some((name, rules)) => search_by(name, rules.trim_end_matches(')'))?,
            None => ColumnOperator::from_name(name),
        };
        let Some(operator) = operator else {
            let known = "eq neq gt gte lt lte like ilike match imatch in is isdistinct cs cd ov \
                         sl sr nxl nxr adj fts plfts phfts wfts";
            return Err(QuerySyntaxError::new(
                text,
                format!("one of the operators {known}, not `{name}`"),
            ));
        };
        let (path, as_text) =
            (path(column)?, column.rsplit_once("->").map(|it| it.1.starts_with('>')));
        let (operand, padding) =
            operand.split_at(if in_list { operand.trim_end().len() } else { operand.len() });
        let is_delimited = operand.starts_with(['"', '{']) && operand.ends_with(['"', '}']);
        let compare = |operand: String| {
            Self::Compare(ColumnCondition {
                path: path.clone(),
                as_text,
                operator,
                operand,
                padding: if is_delimited { String::new() } else { padding.to_owned() },
                json_array: None,
            })
        };
        match quantifier {
            None if in_list => Ok(compare(scan::unquoted(operand).into_owned())),
            None => Ok(compare(operand.to_owned())),
            Some(all) => {
                let items = array_elements(operand)?.map(|item| match item {
                    // Only unquoted elements are borrowed.
                    Cow::Borrowed(word) if word.eq_ignore_ascii_case("null") => Self::Unknown,
                    item => compare(item.into_owned()),
                });
                let items = items.collect();
                Ok(if all { Self::All(items) } else { Self::Any(items) })
            }
        }
    }
}

/// Parses the option of a full-text operator: a language, as in `fts(english)`, or fuzzy matching,
/// as in `wfts(fuzzy)`. Stored queries can have its former name, `forgiving`.
fn search_by(name: &str, rules: &str) -> Result<Option<ColumnOperator>, QuerySyntaxError> {
    let Some(ColumnOperator::Text { syntax, .. }) = ColumnOperator::from_name(name) else {
        return Ok(None);
    };
    if matches!(rules, "fuzzy" | "forgiving") {
        return Ok(Some(ColumnOperator::Text { syntax, language: None, is_forgiving: true }));
    }
    let language = TextLanguage::from_name(rules).ok_or_else(|| {
        let known = TextLanguage::ALL.map(TextLanguage::name).join(" ");
        QuerySyntaxError::new(rules, format!("`fuzzy`, or one of the languages {known}"))
    })?;
    Ok(Some(ColumnOperator::Text { syntax, language: Some(language), is_forgiving: false }))
}

/// A left-to-right parser for condition lists.
struct ConditionReader<'t> {
    /// The remaining input.
    rest: &'t str,
    /// Whether values can contain balanced parentheses, and commas between them.
    nested: bool,
    /// The number of comparisons still allowed. This bounds parsing time, because each comparison
    /// may scan the whole input.
    left: usize,
}

impl<'t> ConditionReader<'t> {
    /// Parses all of `text` with `read`. As in PostgREST, a value ends at the next comma or
    /// parenthesis. If that fails, parsing is retried with parentheses as part of values.
    fn read(
        text: &'t str,
        read: impl Fn(&mut Self) -> Result<RowCondition, QuerySyntaxError>,
    ) -> Result<RowCondition, QuerySyntaxError> {
        let attempt = |nested| {
            let mut reader = Self { rest: text, nested, left: FILTER_NODES_MAX };
            let condition = read(&mut reader)?;
            match reader.rest.trim().is_empty() {
                true => Ok(condition),
                false => Err(QuerySyntaxError::new(
                    reader.rest,
                    "no text after the list; enclose values that contain commas or parentheses \
                     in double quotes",
                )),
            }
        };
        attempt(false).or_else(|malformed| attempt(true).map_err(|_| malformed))
    }

    /// Consumes `wanted` if it is the next character.
    fn consume(&mut self, wanted: char) -> bool {
        let rest = self.rest.trim_start().strip_prefix(wanted);
        rest.map(|rest| self.rest = rest).is_some()
    }

    /// Parses `id=gt.5,or=(a.eq.1,b.eq.2)`.
    fn list(&mut self) -> Result<RowCondition, QuerySyntaxError> {
        let mut items = Vec::new();
        while !(items.is_empty() && self.rest.trim().is_empty()) {
            let text = self.rest.trim_start();
            let (name, value) = scan::split_name(text, '=', &[','])
                .ok_or_else(|| QuerySyntaxError::new(text, LIST_FORM))?;
            self.rest = value.trim_start();
            items.push(match name.trim_end() {
                name @ ("and" | "or" | "not.and" | "not.or") => self.parse_tree(name, 0)?,
                column => self.parse_comparison(column, &[','])?,
            });
            if !self.consume(',') {
                break;
            }
        }
        Ok(RowCondition::All(items))
    }

    /// Parses `(a.eq.1,or(..))` after `and`, `or`, `not.and` or `not.or`.
    fn parse_tree(
        &mut self,
        operator: &str,
        depth: usize,
    ) -> Result<RowCondition, QuerySyntaxError> {
        let list = self.rest;
        if depth == DEPTH_MAX {
            return Err(QuerySyntaxError::new(list, format!("at most {DEPTH_MAX} nested lists")));
        }
        if !self.consume('(') {
            return Err(QuerySyntaxError::new(list, "a list, such as `(a.eq.1,b.eq.2)`"));
        }
        let mut items = Vec::new();
        while !(items.is_empty() && self.consume(')')) {
            items.push(self.parse_item(depth)?);
            if self.consume(')') {
                break;
            }
            if !self.consume(',') {
                return Err(QuerySyntaxError::new(list, "a closing parenthesis"));
            }
        }
        let (negated, operator) =
            operator.strip_prefix("not.").map_or((false, operator), |operator| (true, operator));
        let tree =
            if operator == "and" { RowCondition::All(items) } else { RowCondition::Any(items) };
        Ok(if negated { RowCondition::Not(Box::new(tree)) } else { tree })
    }

    fn parse_item(&mut self, depth: usize) -> Result<RowCondition, QuerySyntaxError> {
        let text = self.rest.trim_start();
        for operator in ["and", "or", "not.and", "not.or"] {
            if let Some(list) = text.strip_prefix(operator).filter(|list| list.starts_with('(')) {
                self.rest = list;
                return self.parse_tree(operator, depth + 1);
            }
        }
        let (column, comparison) = scan::split_name(text, '.', &[',', ')'])
            .ok_or_else(|| QuerySyntaxError::new(text, FORM))?;
        self.rest = comparison;
        self.parse_comparison(column, &[',', ')'])
    }

    /// Parses a comparison such as `not.eq.5`. Its value extends to one of `ends`.
    fn parse_comparison(
        &mut self,
        column: &str,
        ends: &[char],
    ) -> Result<RowCondition, QuerySyntaxError> {
        let text = self.rest;
        self.left = self.left.checked_sub(1).ok_or_else(|| {
            QuerySyntaxError::new(column, format!("at most {FILTER_NODES_MAX} conditions"))
        })?;
        let negations = text.len() - text.trim_start_matches("not.").len();
        let operator = text[negations..].find('.').map_or(0, |dot| dot + 1);
        let value = negations + operator;
        let (comparison, rest) =
            text.split_at(value + scan::value_len(&text[value..], ends, self.nested));
        self.rest = rest;
        let is_in_tree = ends.contains(&')');
        let comparison = if is_in_tree { comparison } else { comparison.trim_end() };
        RowCondition::parse_comparison(column, comparison, true)
    }
}

const FORM: &str = "a column, an operator and a value, such as `age.gte.21`";
const LIST_FORM: &str = "a column, an operator and a value, such as `age=gte.21`; enclose values \
                         that contain commas in double quotes";

/// Splits `{a,"b,c"}` into elements. As in PostgreSQL, surrounding whitespace is ignored.
pub(super) fn array_elements(
    operand: &str,
) -> Result<impl Iterator<Item = Cow<'_, str>>, QuerySyntaxError> {
    let items = scan::elements(scan::within(operand, '{', '}')?.trim());
    Ok(items.into_iter().map(|item| scan::unquoted(item.trim())))
}

#[cfg(test)]
mod tests {
    use super::super::tests::{ROWS, matching, selected};
    use super::*;
    use crate::postgrest_query::TableSchema;

    /// Clients quote only values that contain commas or parentheses, and escape nothing.
    #[test]
    fn quotes_and_brackets_in_values_are_text() {
        const TEXTS: [&str; 9] = [
            r#"{"s":"5\"","tags":["5\"","{"]}"#,
            r#"{"s":"6\"","tags":["[x","a,b"]}"#,
            r#"{"s":"[x","tags":["6\""]}"#,
            r#"{"s":"a}b"}"#,
            r#"{"s":":("}"#,
            r#"{"s":" a"}"#,
            r#"{"s":"f(x,y)"}"#,
            r#"{"s":"\"a\"b"}"#,
            r#"{"s":"24\" (wide)"}"#,
        ];
        for (name, text, expected) in [
            ("s", r#"in.(5",6")"#, &[0, 1][..]),
            ("s", r#"not.in.(5",6")"#, &[2, 3, 4, 5, 6, 7, 8]),
            ("s", r#"in.("24" (wide)",x)"#, &[8]),
            ("or", r#"(s.in.("24" (wide)",5"),s.eq."24" (wide)")"#, &[0, 8]),
            ("s", r#"in.([x,a}b,":(","f(x,y)")"#, &[2, 3, 4, 6]),
            ("s", r#"in.("a"b, a)"#, &[5, 7]),
            ("s", r#"eq(any).{5",[x}"#, &[0, 2]),
            ("tags", r#"cs.{5",{}"#, &[0]),
            ("tags", r#"ov.{6",[x}"#, &[1, 2]),
            ("tags", r#"cs.{"a,b"}"#, &[1]),
            ("or", r#"(s.eq.5",s.eq.[x,s.in.(6",a}b))"#, &[0, 1, 2, 3]),
            ("or", r#"(s.eq.:(,and(s.like.*5",s.neq.x))"#, &[0, 4]),
            ("or", r#"(s.eq.f(x,y),s.eq."a"b)"#, &[6, 7]),
            ("or", r#"(tags.cs.{5"},s.eq.a}b)"#, &[0, 3]),
        ] {
            assert_eq!(selected(name, text, &TEXTS), expected, "{name}={text}");
        }
        for (text, expected) in [
            (r#"s=in.(5",6")"#, &[0, 1][..]),
            (r#"s=eq.5",tags=cs.{5"}"#, &[0]),
            ("s=eq.:(", &[4]),
            ("s=eq.[x,tags=not.is.null", &[2]),
            ("s=eq.f(x,y)", &[6]),
            (r#"or=(s.eq.5",s.eq.6"),tags=cs.{"a,b"}"#, &[1]),
        ] {
            assert_eq!(matching(&RowCondition::list(text).unwrap(), &TEXTS), expected, "{text}");
        }
    }

    #[test]
    fn conditions_are_told_from_other_parameters() {
        for value in ["eq.1", "not.in.(1,2)", "like(any).{a,b}", "fts(english).cat", "is.null"] {
            assert!(RowCondition::begins_with_operator(value), "{value}");
        }
        for value in ["1", "eq", "report.pdf", "", ".eq.1"] {
            assert!(!RowCondition::begins_with_operator(value), "{value}");
        }
    }

    #[test]
    fn any_number_of_negations_is_one_or_none() {
        for (negations, expected) in [(100_000, "eq.5"), (100_001, "not.eq.5")] {
            let text = format!("{}eq.5", "not.".repeat(negations));
            let expected = RowCondition::parameter("n", expected);
            assert_eq!(RowCondition::parameter("n", &text), expected);
            let list = RowCondition::parameter("or", &format!("(n.{text})"));
            assert_eq!(list, expected.map(|condition| RowCondition::Any(vec![condition])));
        }
    }

    #[test]
    fn condition_lists_are_combined_with_and() {
        for (text, expected) in [
            ("n=eq.5", Ok(&[0, 1][..])),
            ("n=gte.5,s=eq.Oslo", Ok(&[0])),
            (r#"s=eq."50% (a,b)",n=eq.7"#, Ok(&[2])),
            ("n=in.(5,7),s=not.in.(Oslo,oslo)", Ok(&[2])),
            ("s=in.( Oslo ,x)", Ok(&[0])),
            (r#"s=in.(" Oslo", "50% (a,b)" )"#, Ok(&[2])),
            ("s=eq.a,b", Err(())),
            ("n.eq.5", Err(())),
        ] {
            let condition = RowCondition::list(text).map_err(drop);
            let found = condition.map(|condition| matching(&condition, &ROWS));
            assert_eq!(found.as_deref(), expected.as_ref().map(|rows| &rows[..]), "{text}");
        }
    }

    #[test]
    fn condition_errors_name_the_parameter() {
        for (name, text) in [
            ("n", "5"),
            ("n", "equals.5"),
            ("or", "n.eq.5"),
            ("or", "(n.eq.5"),
            ("n", "in.5"),
            ("n", "is.7"),
            ("a->->b", "eq.1"),
        ] {
            let refused = RowCondition::parameter(name, text)
                .and_then(|condition| condition.filter(&TableSchema::default(), false));
            assert!(refused.is_err(), "{name}={text}");
        }
    }
}
