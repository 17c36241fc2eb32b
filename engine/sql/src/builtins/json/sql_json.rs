//! Runs the SQL/JSON forms: `JSON_VALUE`, `JSON_QUERY`, `JSON_EXISTS`, `JSON_TABLE`, the
//! constructors and `IS JSON`. The binder turns their clauses into arguments, and sets the result
//! type. SQL cannot call these functions by name.

use super::build::{BuildOptions, build_array, build_object};
use super::path::{PathItem, PathQuery, suppress};
use super::read::check_populated_fields;
use crate::base::{ErrorKind, SqlResult, sqlstate};
use crate::builtins::{CallContext, FunctionRegistry};
use crate::value::SqlValue::{self, Bool, Int, Json, Null};
use crate::value::{JsonText, JsonValue, SqlType};

/// The leading arguments of `JSON_VALUE`, `JSON_QUERY` and `JSON_EXISTS`. `ON ERROR` and `ON EMPTY`
/// each take two arguments: whether to raise an error, and otherwise the result.
struct QueryArguments<'v> {
    document: &'v SqlValue,
    path: &'v SqlValue,
    variables: &'v SqlValue,
    /// The result after an error. `None` raises it.
    on_error: Option<&'v SqlValue>,
    /// The result if nothing matches. `None` raises an error.
    on_empty: Option<&'v SqlValue>,
}

impl<'v> QueryArguments<'v> {
    fn new(a: &'v [SqlValue]) -> Self {
        let read_behavior = |at: usize| (!a[at].is_true()).then_some(&a[at + 1]);
        Self {
            document: &a[0],
            path: &a[1],
            variables: &a[2],
            on_error: read_behavior(3),
            on_empty: read_behavior(5),
        }
    }

    /// Evaluates the path, passes its items to `convert`, and applies `ON EMPTY` and `ON ERROR`.
    /// `tests_existence` is set for `JSON_EXISTS`, which also converts an empty list.
    fn run(
        &self,
        context: &mut CallContext<'_, '_>,
        tests_existence: bool,
        convert: impl FnOnce(&mut CallContext<'_, '_>, &[PathItem]) -> SqlResult<SqlValue>,
    ) -> SqlResult<SqlValue> {
        if self.document.is_null() || self.path.is_null() {
            return Ok(Null);
        }
        let query = PathQuery {
            path: self.path,
            variables: self.variables,
            uses_zone: true,
            tests_existence,
        };
        // `ON ERROR` covers only data errors of the path, which `suppress` turns into `None`.
        let items = match (query.list_items(context, self.document.json()), self.on_error) {
            (found, None) => found?,
            (found, Some(fallback)) => match suppress(found)? {
                Some(items) => items,
                None => return Ok(fallback.clone()),
            },
        };
        if items.is_empty() && !tests_existence {
            return self.on_empty.cloned().ok_or_else(|| {
                error!(sqlstate::NO_SQL_JSON_ITEM, "no SQL/JSON item found for specified path")
            });
        }
        match (convert(context, &items), self.on_error) {
            (Err(error), Some(fallback)) if error.kind == ErrorKind::Ordinary => {
                Ok(fallback.clone())
            }
            (converted, _) => converted,
        }
    }
}

/// Reads the text of `value` as the result type.
fn convert_text(context: &mut CallContext<'_, '_>, value: &SqlValue) -> SqlResult<SqlValue> {
    let text = SqlValue::text(context.format(value)?);
    text.cast(&SqlType::Text, context.result, context.meter())
}

fn require_single(items: &[PathItem]) -> SqlResult<&PathItem> {
    let [item] = items else {
        bail!(sqlstate::MORE_THAN_ONE_SQL_JSON_ITEM, "the JSON path must return a single item")
    };
    Ok(item)
}

/// Runs `JSON_VALUE`, which returns one scalar.
fn find_value(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    let tests_existence = false;
    QueryArguments::new(a).run(context, tests_existence, |context, items| {
        let item = require_single(items)?;
        match &item.json {
            JsonValue::Null => Ok(Null),
            json if !json.is_scalar() => {
                bail!(sqlstate::SQL_JSON_SCALAR_REQUIRED, "the JSON path must return a scalar")
            }
            json if context.result.is_json() => convert_text(context, &Json(json.clone())),
            _ => convert_text(context, &item.to_sql()?),
        }
    })
}

/// Runs `JSON_QUERY`.
fn find_json(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    // The number of items from which `WITH WRAPPER` puts them into an array.
    let wrapper_threshold = &a[7];
    let omits_quotes = a[8].is_true();
    let tests_existence = false;
    QueryArguments::new(a).run(context, tests_existence, |context, items| {
        let is_wrapped = matches!(wrapper_threshold, Int(count) if items.len() as i64 >= *count);
        let json = Json(if is_wrapped {
            JsonValue::array(items.iter().map(|item| item.json.clone()).collect())
        } else {
            require_single(items)?.json.clone()
        });
        let result = context.result;
        match (json.json_type_name(), result) {
            ("string", _) if omits_quotes => convert_text(context, &json.unquote_json()?),
            (_, SqlType::Jsonb) => Ok(json),
            _ if omits_quotes => convert_text(context, &json),
            // `RETURNING` an array or a row type converts as `jsonb_populate_record` does.
            ("array" | "object", SqlType::Array(_) | SqlType::Row(_)) => {
                context.meter().reserve(json.measure().0)?;
                let json = Json(context.zone().resolve_json(json.json(), result)?);
                let value =
                    context.meter().convert(0, |charge| json.populate(result, &Null, charge))?;
                check_populated_fields(context, &value, &Null, &json)?;
                Ok(value)
            }
            _ => convert_text(context, &json),
        }
    })
}

/// Evaluates the row path and the `NESTED` paths of a `JSON_TABLE`, in which each path follows its
/// parent. A resulting row has an item and its ordinal for every path, or nulls for the paths in
/// other branches. The binder computes the declared columns from these rows.
struct TablePaths<'v> {
    paths: &'v [SqlValue],
    /// The position of each path's parent.
    parents: &'v [SqlValue],
    variables: &'v SqlValue,
    raises_errors: bool,
    /// The row being built. Path `n` has its current item at `2 * n`, followed by its ordinal.
    row: Vec<SqlValue>,
    rows: Vec<SqlValue>,
}

impl TablePaths<'_> {
    /// Adds the rows of the path `at` in `document`. An item without nested rows has one row.
    fn add_rows(
        &mut self,
        context: &mut CallContext<'_, '_>,
        at: usize,
        document: &JsonValue,
    ) -> SqlResult<()> {
        let query = PathQuery {
            path: &self.paths[at],
            variables: self.variables,
            uses_zone: true,
            tests_existence: false,
        };
        let found = query.list_items(context, document);
        let items = if self.raises_errors { found? } else { suppress(found)?.unwrap_or_default() };
        for (number, item) in (1..).zip(items) {
            context.meter().spend(self.paths.len())?;
            self.row[2 * at] = Json(item.json.clone());
            self.row[2 * at + 1] = Int(number);
            let rows_before = self.rows.len();
            for child in at + 1..self.paths.len() {
                if self.parents.get(child) == Some(&Int(at as i64)) {
                    self.add_rows(context, child, &item.json)?;
                }
            }
            if self.rows.len() == rows_before {
                context.meter().retain(size_of_val(&self.row[..]))?;
                self.rows.push(SqlValue::array_of_shared(self.row.clone()));
            }
        }
        self.row[2 * at..2 * at + 2].fill(Null);
        Ok(())
    }
}

/// Runs `json_table(document, variables, raises_errors, parents, paths...)`.
fn list_table_rows(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    let paths = &a[4..];
    let mut table = TablePaths {
        paths,
        parents: a[3].items(),
        variables: &a[1],
        raises_errors: a[2].is_true(),
        row: vec![Null; 2 * paths.len()],
        rows: Vec::new(),
    };
    table.add_rows(context, 0, a[0].json())?;
    Ok(SqlValue::array(table.rows))
}

/// `value IS JSON`, with the kind of value that it must be and whether its keys must be unique.
fn test_json(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    let text = match &a[0] {
        SqlValue::Bytes(bytes) => String::from_utf8(bytes.to_vec()).unwrap_or_default(),
        other => context.format(other)?,
    };
    let json = match context.meter().convert(0, |charge| JsonText::parse_within(&text, charge)) {
        Err(error) if error.kind == ErrorKind::Ordinary => return Ok(Bool(false)),
        parsed => parsed?,
    };
    let has_kind = match a[1].str() {
        "value" => true,
        "scalar" => !matches!(json.type_name(), "array" | "object"),
        kind => json.type_name() == kind,
    };
    let requires_unique_keys = a[2].is_true();
    Ok(Bool(has_kind && (!requires_unique_keys || json.list_overridden()?.is_empty())))
}

/// The options of a constructor: `ABSENT ON NULL` and `WITH UNIQUE KEYS`.
fn read_options(a: &[SqlValue]) -> BuildOptions {
    BuildOptions {
        is_aggregate: false,
        skips_nulls: a[0].is_true(),
        has_unique_keys: a[1].is_true(),
    }
}

pub(in crate::builtins) fn register(r: &mut FunctionRegistry) {
    const QUERY: &str = "jsonb, jsonpath, any, bool, T, bool, T, int4, bool -> T";
    const CONSTRUCTOR: &str = "bool, bool, any... -> json";
    r.add_non_strict("pg_catalog.json_value", QUERY, find_value);
    r.add_non_strict("pg_catalog.json_query", QUERY, find_json);
    r.add_non_strict("pg_catalog.json_exists", QUERY, |c, a| {
        let tests_existence = true;
        QueryArguments::new(a).run(c, tests_existence, |c, items| match c.result {
            SqlType::Int4 => Ok(Int((!items.is_empty()).into())),
            _ => convert_text(c, &Json(JsonValue::Bool(!items.is_empty()))),
        })
    });
    // Do not charge for the whole document on each call. `JSON_TABLE` passes a parent's item again
    // for every nested row, and each column reads only a part of it.
    for name in ["pg_catalog.json_value", "pg_catalog.json_query", "pg_catalog.json_exists"] {
        r.functions.get_mut(name).into_iter().flatten().for_each(|it| it.reads_arguments = false);
    }
    r.add(
        "pg_catalog.json_table",
        "jsonb, any, bool, int4[], jsonpath... -> setof record",
        list_table_rows,
    );
    r.add_non_strict("pg_catalog.json_array", CONSTRUCTOR, |c, a| {
        build_array(c, &a[2..], read_options(a))
    });
    r.add_non_strict("pg_catalog.json_object", CONSTRUCTOR, |c, a| {
        build_object(c, &a[2..], read_options(a))
    });
    // `JSON_ARRAY(SELECT ...)`, which receives the rows as an array.
    r.add("pg_catalog.json_array_query", "T[] -> json", |c, a| {
        let options =
            BuildOptions { is_aggregate: true, skips_nulls: true, has_unique_keys: false };
        if a[0].items().is_empty() { Ok(Null) } else { build_array(c, a[0].items(), options) }
    });
    r.add("pg_catalog.json_serialize", "json, bool -> text", |c, a| {
        let requires_unique_keys = a[1].is_true();
        if requires_unique_keys
            && let SqlValue::JsonText(json) = &a[0]
            && !json.list_overridden()?.is_empty()
        {
            bail!(sqlstate::DUPLICATE_JSON_OBJECT_KEY_VALUE, "duplicate JSON object key value");
        }
        c.return_json_text(&a[0].to_string())
    });
    r.add(
        "is_json",
        "text, text, bool -> bool; json, text, bool -> bool; jsonb, text, bool -> bool; \
         bytea, text, bool -> bool",
        test_json,
    );
}
