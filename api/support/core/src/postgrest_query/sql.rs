//! Translates columns, conditions and sort orders into SQL. Every name from a request is quoted,
//! and every value is quoted or becomes a parameter.

use std::collections::BTreeMap;
use std::sync::Arc;

use aerodb_engine::search::text::TextLanguage;
use aerodb_engine::sql::interpreter::{RowType, SqlFunction, SqlType};
pub use aerodb_engine::sql::quote_always as quote_name;
use aerodb_engine::sql::{ColumnComparison, quote_string};

use super::condition::typed::format_array;
use super::condition::{ColumnCondition, ColumnOperator};
use super::{QueryParameters, QuerySyntaxError, RowCondition, path, scan};

fn is_number(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit() || b"+-.eE".contains(&byte))
        && text.parse::<serde_json::Number>().is_ok()
}

/// One key of a sort order.
#[derive(Debug, PartialEq, Eq)]
pub struct SortKey {
    /// The embedded resource that has the column, if there is one.
    pub resource: Option<String>,
    /// The column, with its path.
    pub path: String,
    /// Whether the last step of the path is `->>`.
    pub as_text: bool,
    /// The SQL that follows the key, such as ` desc nulls last`.
    pub direction: String,
}

/// Parses a sort order such as `due.desc.nullslast,owner(name)`.
pub fn split_order(text: &str) -> Result<Vec<SortKey>, QuerySyntaxError> {
    let parse = |key: &str| {
        let (mut column, mut direction) = (key.trim(), String::new());
        let nulls = [(".nullsfirst", " nulls first"), (".nullslast", " nulls last")];
        for suffixes in [nulls, [(".asc", ""), (".desc", " desc")]] {
            if let Some((suffix, sql)) = suffixes.into_iter().find(|it| column.ends_with(it.0)) {
                column = &column[..column.len() - suffix.len()];
                direction.insert_str(0, sql);
            }
        }
        if column.contains('.') {
            let expected = "a column, then `asc` or `desc`, then `nullsfirst` or `nullslast`";
            return Err(QuerySyntaxError::new(key, expected));
        }
        let embedded = column.strip_suffix(')').and_then(|call| call.split_once('('));
        let column = embedded.map_or(column, |(_, inner)| inner);
        Ok(SortKey {
            resource: embedded.map(|(resource, _)| scan::unquoted(resource).into_owned()),
            path: path(column)?,
            as_text: column.contains("->>"),
            direction,
        })
    };
    scan::names(text)?.into_iter().map(parse).collect()
}

/// A table, a view or the rows of a function in a `FROM` clause.
#[derive(Clone, Copy, Debug)]
pub struct SqlRelation<'r> {
    /// Its alias, without quotes.
    pub alias: &'r str,
    /// Its columns.
    pub row_type: &'r RowType,
    /// The SQL name of its row type, if it has `functions`.
    pub type_name: &'r str,
    /// The functions of its row, which requests can use as computed columns.
    pub functions: &'r [Arc<SqlFunction>],
    /// The value of `now` in a filter.
    pub now_ms: u64,
    /// The UTC offset of the request's time zone at `now_ms`.
    pub zone_offset_ms: i64,
}

impl SqlRelation<'_> {
    /// The function for the computed column `name`. A stored column takes precedence.
    fn find_computed(&self, name: &str) -> Option<&Arc<SqlFunction>> {
        self.functions.iter().find(|it| it.name().1 == name && self.row_type.find(name).is_none())
    }

    /// A call of `function` with the current row.
    pub fn render_call(&self, function: &SqlFunction) -> String {
        let ((schema, name), alias) = (function.name(), quote_name(self.alias));
        // The alias alone could mean a column of the same name.
        format!("{}.{}(row({alias}.*)::{})", quote_name(schema), quote_name(name), self.type_name)
    }

    /// The column or JSON value at `path`.
    pub fn render_column(&self, path: &str, as_text: bool) -> String {
        let (name, steps) = path.split_once('.').unwrap_or((path, ""));
        let column = match self.find_computed(name) {
            Some(function) => self.render_call(function),
            None => format!("{}.{}", quote_name(self.alias), quote_name(name)),
        };
        if steps.is_empty() {
            return if as_text { column + "::text" } else { column };
        }
        let steps = steps.split('.').map(|step| step.trim_matches('"'));
        let operator = if as_text { "#>>" } else { "#>" };
        format!("(to_jsonb({column}) {operator} {})", quote_string(&format_array(steps)))
    }

    /// Renders `condition` as SQL. `embedded` holds the existence test for each embedded resource.
    pub fn render_condition(
        &self,
        condition: &RowCondition,
        embedded: &BTreeMap<&str, String>,
        parameters: &mut QueryParameters,
    ) -> Result<String, QuerySyntaxError> {
        if let Some((name, is_null)) = condition.null_test()
            && let Some(exists) = embedded.get(name)
        {
            return Ok(if is_null { format!("(not {exists})") } else { exists.clone() });
        }
        let mut join = |items: &[RowCondition], separator: &str| {
            let items = items.iter().map(|item| self.render_condition(item, embedded, parameters));
            items.collect::<Result<Vec<_>, _>>().map(|items| items.join(separator))
        };
        let sql = match condition {
            RowCondition::All(items) if items.is_empty() => "true".to_owned(),
            RowCondition::Any(items) if items.is_empty() => "false".to_owned(),
            RowCondition::All(items) => join(items, " and ")?,
            RowCondition::Any(items) => join(items, " or ")?,
            RowCondition::Not(inner) => {
                format!("not {}", self.render_condition(inner, embedded, parameters)?)
            }
            RowCondition::Compare(compared) => self.render_comparison(compared, parameters)?,
            RowCondition::Unknown => "null::boolean".to_owned(),
            RowCondition::Selected(_) => return Err(refuse("a document filter")),
        };
        Ok(format!("({sql})"))
    }

    fn render_comparison(
        &self,
        compared: &ColumnCondition,
        parameters: &mut QueryParameters,
    ) -> Result<String, QuerySyntaxError> {
        let declared =
            self.row_type.find(compared.column()).map(|at| &self.row_type.fields()[at].1);
        let computed = self.find_computed(compared.column()).map(|it| it.result_type());
        let column_type = declared.or(computed).unwrap_or(&SqlType::Dynamic);
        // `today` is a local date, and `now` is a local time unless the type has a zone.
        let is_instant =
            column_type.has_time_zone() && compared.operand.to_lowercase().contains("now");
        let now_ms =
            self.now_ms.saturating_add_signed(if is_instant { 0 } else { self.zone_offset_ms });
        let Some(comparison) = compared.to_comparison(column_type, Some(now_ms))? else {
            return self.render_search(compared, column_type, parameters);
        };
        if *column_type == SqlType::Dynamic {
            return self.render_dynamic_comparison(compared, comparison, parameters);
        }
        let column = self.render_column(compared.column(), false);
        let sql = match compared.find_name_bytes_max(self.row_type) {
            // Earlier versions stored names without truncating them. SQL finds those only by a
            // literal, not by a parameter or an untyped array.
            Some(bytes_max) if comparison.literal.len() > bytes_max => {
                if compared.operator == ColumnOperator::In {
                    let names = parameters.add(&compared.format_name_list(bytes_max)?);
                    return Ok(format!("{column} = any({names}::text[])"));
                }
                comparison.render(&column, column_type)
            }
            _ => comparison.render_with(&column, column_type, |value| parameters.add(value)),
        };
        sql.map_err(|error| QuerySyntaxError::from_sql(&compared.path, &error))
    }

    /// A comparison of a schemaless collection's field, which can hold any type.
    fn render_dynamic_comparison(
        &self,
        ColumnCondition { path, operand, .. }: &ColumnCondition,
        ColumnComparison { operator, literal, steps, .. }: ColumnComparison,
        parameters: &mut QueryParameters,
    ) -> Result<String, QuerySyntaxError> {
        let is_nested = !steps.is_empty();
        let column = self.render_column(path, is_nested);
        let value = parameters.add(&literal);
        let json = format!("to_jsonb({})", self.render_column(path, false));
        Ok(match (&*operator, &*literal) {
            ("=", _) if !is_nested => render_dynamic_list(&column, &[operand], parameters),
            ("is distinct from", _) if !is_nested => {
                format!("({}) is not true", render_dynamic_list(&column, &[operand], parameters))
            }
            ("<" | "<=" | ">" | ">=", _) if is_number(operand) => {
                format!("jsonb_typeof({json}) = 'number' and {json} {operator} {value}")
            }
            ("in", _) if is_nested => format!("{column} = any({value})"),
            ("in", _) => {
                let items = scan::elements(scan::within(operand, '(', ')')?);
                let items: Vec<_> = items.into_iter().map(scan::unquoted).collect();
                render_dynamic_list(&column, &items, parameters)
            }
            ("is", "null" | "unknown") => format!("{column} is null"),
            ("is", "not null") => format!("{column} is not null"),
            ("is", _) if is_nested => format!("{column} is not distinct from {value}"),
            ("is", _) => format!("{column} is not distinct from {literal}"),
            ("@>" | "<@" | "&&", _) if literal.parse::<serde_json::Value>().is_err() => format!(
                "(case when jsonb_typeof({json}) = 'array' \
                 then array(select jsonb_array_elements_text({json})) end) {operator} {value}"
            ),
            ("@>" | "<@" | "&&", _) => format!("{json} {operator} {value}"),
            _ => format!("{column} {operator} {value}"),
        })
    }

    fn render_search(
        &self,
        compared: &ColumnCondition,
        column_type: &SqlType,
        parameters: &mut QueryParameters,
    ) -> Result<String, QuerySyntaxError> {
        let (syntax, language) = match compared.operator {
            ColumnOperator::Text { is_forgiving: true, .. } => return Err(refuse("fuzzy search")),
            ColumnOperator::Text { syntax, language, .. } => (syntax, language.unwrap_or_default()),
            _ => return Err(refuse("`near` or `within`")),
        };
        let (path, configuration) = (&compared.path, quote_string(language.name()));
        let is_json = compared.searches_json(column_type) || compared.as_text == Some(false);
        let column = self.render_column(path, !is_json && path.contains('.'));
        let vector = if is_json {
            format!("to_tsvector({configuration}, to_jsonb({column}))")
        } else if language == TextLanguage::default() || compared.searches_vector(column_type) {
            column
        } else {
            let cast = if *column_type == SqlType::Dynamic { "::text" } else { "" };
            // `@@` alone would convert the column with the default configuration.
            format!("to_tsvector({configuration}, {column}{cast})")
        };
        let function = syntax.sql_function();
        let query = parameters.add(&compared.operand);
        Ok(format!("{vector} @@ {function}({configuration}, {query})"))
    }
}

/// A field of a schemaless collection matches a value both as a string and as the number or boolean
/// that it parses as.
fn render_dynamic_list(
    column: &str,
    values: &[impl AsRef<str>],
    parameters: &mut QueryParameters,
) -> String {
    let mut items = Vec::new();
    for value in values.iter().map(|value| value.as_ref()) {
        items.push(parameters.add(value));
        if is_number(value) || matches!(value, "true" | "false") {
            items.push(value.to_owned());
        }
    }
    if items.is_empty() {
        "false".to_owned()
    } else {
        format!("{column} in ({})", items.join(", "))
    }
}

fn refuse(what: &str) -> QuerySyntaxError {
    QuerySyntaxError {
        code: "0A000",
        at: what.to_owned(),
        message: format!("{what} is not supported in a request that runs as SQL"),
        hint: Some("query the table directly".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_on_json_spacing_and_array_bounds_need_sql() {
        let list = SqlType::Array(SqlType::Int4.into());
        let fields = vec![("data".to_owned(), SqlType::Json), ("list".to_owned(), list)];
        let row_type = RowType::new(fields).unwrap();
        let is_inexact = |name: &str, text: &str| {
            RowCondition::parameter(name, text).unwrap().has_inexact_filter(&row_type)
        };
        assert!(is_inexact("data->>a", "eq.[1,  2]"));
        assert!(!is_inexact("data->>a", "eq.word"));
        assert!(is_inexact("list", "eq.[0:1]={1,2}"));
        assert!(!is_inexact("list", "eq.{1,2}"));
    }

    #[test]
    fn names_and_values_cannot_leave_their_quotes() {
        let row_type = RowType::new(vec![("name".to_owned(), SqlType::Text)]).unwrap();
        let relation = SqlRelation {
            alias: "v",
            row_type: &row_type,
            type_name: "",
            functions: &[],
            now_ms: 0,
            zone_offset_ms: 0,
        };
        for (name, value, expected) in [
            ("name", "eq.o'clock", r#"("v"."name" = 'o''clock')"#),
            ("name", "in.(a',b\\)", r#"("v"."name" = any('{"a''","b\\"}'))"#),
            ("name", "not.ilike.*a*", r#"(not ("v"."name" ilike '%a%'))"#),
            ("a\"b", "eq.5", r#"("v"."a""b" in ('5', 5))"#),
        ] {
            let condition = RowCondition::parameter(name, value).unwrap();
            let literals = &mut QueryParameters::default();
            let sql = relation.render_condition(&condition, &BTreeMap::new(), literals);
            assert_eq!(sql.unwrap(), expected);
        }
        let condition = RowCondition::parameter("name", "eq.o'clock").unwrap();
        let mut parameters = QueryParameters::starting_at(2);
        let sql = relation.render_condition(&condition, &BTreeMap::new(), &mut parameters);
        assert_eq!(sql.unwrap(), r#"("v"."name" = $2)"#);
        assert_eq!(parameters.into_values()[0].text.as_deref(), Some("o'clock"));
    }

    #[test]
    fn orders_are_split_into_keys() {
        let keys = split_order("due.desc.nullslast,owner(name)").unwrap();
        assert_eq!((&*keys[0].path, &*keys[0].direction), ("due", " desc nulls last"));
        assert_eq!((keys[1].resource.as_deref(), &*keys[1].path), (Some("owner"), "name"));
        assert!(split_order("due.up").is_err());
    }
}
