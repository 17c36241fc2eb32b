//! Unique constraints and indexes.

use serde_json::{Map, Value, json};
use sqlparser::ast::{
    BinaryOperator, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, TrimWhereField,
};

use super::policies::{DatabaseFacts, translate_index_condition};
use super::references::lacks_reference;
use super::sql::{bare, name_of, parse_expression, readable, text_of, uncast};
use crate::model::columns::{CollectionColumn, ColumnKind};
use crate::model::names::{RowKey, base_type, free_name};
use crate::model::plan::{NoteCause, NoteKind, NoteSubject, PlanNote};
use crate::model::source_schema::{ForeignKey, TableIndex, TableSchema};

/// Fields of an index at most.
const FIELDS_MAX: usize = 8;
/// The functions of one field.
const KEY_FUNCTIONS_MAX: usize = 4;
/// Indexes of a collection at most, references among them.
const INDEXES_MAX: usize = 64;

/// What an index becomes.
enum IndexOutcome {
    /// This body, without its name.
    Body(Map<String, Value>),
    /// Nothing: what it does is done anyway.
    Needless,
    /// Nothing: the reason, and what to do.
    Lost(String, &'static str),
}

/// Bodies of indexes, and notes about those that have no counterpart.
pub(super) fn indexes(
    facts: &DatabaseFacts<'_>,
    table: &TableSchema,
    columns: &[CollectionColumn],
) -> (Vec<Value>, Vec<PlanNote>) {
    let (mut bodies, mut notes): (Vec<Value>, Vec<PlanNote>) = (Vec::new(), Vec::new());
    let references: Vec<_> = facts
        .references
        .iter()
        .filter(|reference| std::ptr::eq(reference.table, table))
        .filter_map(|reference| reference.definition["field"].as_str())
        .collect();
    let key = (RowKey::of(table) == RowKey::Several).then(|| TableIndex {
        name: format!("{}_pkey", table.name),
        columns: table.primary_key.clone(),
        unique: true,
        method: "btree".to_owned(),
        condition: None,
        nulls_equal: false,
        place: table.place.clone(),
    });
    // Unique ones first: they bind, and the others only make queries quick.
    let lookups =
        if facts.schema.runs_in_server { list_key_indexes(facts, table) } else { Vec::new() };
    let (unique, others): (Vec<_>, Vec<_>) =
        key.iter().chain(&table.indexes).chain(&lookups).partition(|index| index.unique);
    for index in unique.into_iter().chain(others) {
        let outcome = match outcome(facts, table, index, columns, &references) {
            IndexOutcome::Body(_) if bodies.len() + references.len() >= INDEXES_MAX => {
                IndexOutcome::Lost(
                    format!("a collection can have at most {INDEXES_MAX} indexes and references"),
                    "remove an index that no query uses",
                )
            }
            outcome => outcome,
        };
        match outcome {
            IndexOutcome::Body(mut body) => {
                if bodies.iter().any(|known| {
                    known.get("fields") == body.get("fields")
                        && known.get("filter") == body.get("filter")
                }) {
                    continue;
                }
                let name = if index.name.is_empty() { "by_fields" } else { &index.name };
                let name = free_name(name, |name| bodies.iter().any(|body| body["name"] == name));
                body.insert("name".to_owned(), name.into());
                bodies.push(Value::Object(body));
            }
            IndexOutcome::Needless => {}
            IndexOutcome::Lost(text, advice) => {
                notes.push(note(index, NoteKind::Missing, &text, advice))
            }
        }
        if index.unique && index.nulls_equal {
            notes.push(note(
                index,
                NoteKind::Differs,
                "multiple documents can have null in the indexed fields",
                "require a value in the schema",
            ));
        }
    }
    (bodies, notes)
}

/// Indexes that find the referencing rows of the foreign keys that SQL enforces.
fn list_key_indexes(facts: &DatabaseFacts<'_>, table: &TableSchema) -> Vec<TableIndex> {
    let is_indexed = |columns: &[String]| {
        let mut whole = table.indexes.iter().filter(|index| index.condition.is_none());
        table.primary_key.starts_with(columns)
            || whole.any(|index| index.columns.starts_with(columns))
    };
    let keys = table.foreign_keys.iter().filter(|key| lacks_reference(facts.schema, table, key));
    let index = |key: &ForeignKey| TableIndex {
        name: format!("{}_rows", key.name),
        columns: key.columns.clone(),
        method: "btree".to_owned(),
        place: table.place.clone(),
        ..TableIndex::default()
    };
    keys.filter(|key| !is_indexed(&key.columns)).map(index).collect()
}

fn outcome(
    facts: &DatabaseFacts<'_>,
    table: &TableSchema,
    index: &TableIndex,
    columns: &[CollectionColumn],
    references: &[&str],
) -> IndexOutcome {
    let mut fields: Vec<Value> = Vec::new();
    let mut paths: Vec<String> = Vec::new();
    for column in &index.columns {
        let (name, order) = match column.strip_suffix(" desc") {
            Some(name) if !column.starts_with('(') => (name, "desc"),
            _ => (column.as_str(), "asc"),
        };
        // The server appends the functions of a native path to a column.
        let start =
            name.find(".$").filter(|_| facts.schema.runs_in_server && !name.starts_with('('));
        let (name, functions) = name.split_at(start.unwrap_or(name.len()));
        let computed = || find_computed_path(name, table, columns).filter(|_| index.unique);
        let Some(path) = path_of(name, table, columns).or_else(computed) else {
            return lost_expression(index, column);
        };
        let mut declared = table.columns.iter().filter(|column| column.name == name);
        let ignores_case = declared
            .any(|it| base_type(&it.sql_type, facts.schema).rsplit('.').next() == Some("citext"));
        let path = if index.unique && ignores_case && path != "id" {
            path + ".$lower"
        } else {
            path + functions
        };
        if !paths.contains(&path) {
            fields.push(json!({ "path": path, "order": order }));
            paths.push(path);
        }
    }
    if paths.first().is_none_or(|path| path == "id")
        || (index.unique && paths.iter().any(|path| path == "id"))
    {
        // Documents are found by their ids, of which no two are equal.
        return IndexOutcome::Needless;
    }
    let kind =
        |path: &str| columns.iter().find(|column| column.name == path).map(|column| &column.kind);
    let is_whole = |path: &String| {
        matches!(kind(path), Some(ColumnKind::Json)) || is_special(path, table, columns)
    };
    if let Some(path) = paths.iter().find(|path| is_special(path, table, columns))
        && let Some(advice) = search_index(&index.method)
    {
        let text = format!("`{path}` requires a different kind of index");
        return IndexOutcome::Lost(text, advice);
    }
    if let Some(path) = paths.iter().find(|path| is_whole(path)) {
        return IndexOutcome::Lost(
            format!("`{path}` is not indexed: {} has no equivalent", index.method),
            "create an index on the nested fields that queries use, such as `data.city`",
        );
    }
    if !index.unique
        && index.condition.is_none()
        && paths.len() == 1
        && references.contains(&&*paths[0])
    {
        // A reference is an index, too.
        return IndexOutcome::Needless;
    }
    if fields.len() > FIELDS_MAX {
        if index.unique {
            return IndexOutcome::Lost(
                format!("the index has {} fields, but the maximum is {FIELDS_MAX}", fields.len()),
                "concatenate the values into one field, and create a unique index on it",
            );
        }
        fields.truncate(FIELDS_MAX);
    }
    let mut body = Map::new();
    body.insert("fields".to_owned(), fields.into());
    if index.unique {
        body.insert("unique".to_owned(), true.into());
    }
    if let Some(condition) = &index.condition {
        match translate_index_condition(facts, table, condition) {
            Some(filter) => drop(body.insert("filter".to_owned(), filter)),
            None if index.unique => {
                return IndexOutcome::Lost(
                    format!(
                        "the index condition has no equivalent filter: {}",
                        readable(condition)
                    ),
                    "create the index with an equivalent `filter`",
                );
            }
            // Without it the index has more entries, and serves the same queries.
            None => {}
        }
    }
    IndexOutcome::Body(body)
}

/// The path of `lower`, `upper` or `trim` of a string, such as `email.$lower`.
fn find_computed_path(
    text: &str,
    table: &TableSchema,
    columns: &[CollectionColumn],
) -> Option<String> {
    let expression = parse_expression(text).ok()?;
    let (operand, functions) = split_key_functions(&expression);
    let path = path_of(&format!("({operand})"), table, columns)?;
    // The string functions would not apply to the stored value of another type.
    let is_string =
        |column: &CollectionColumn| column.name != path || column.kind == ColumnKind::Text;
    let is_supported =
        (1..=KEY_FUNCTIONS_MAX).contains(&functions.len()) && columns.iter().all(is_string);
    is_supported.then(|| format!("{path}.{}", functions.join(".")))
}

/// The column inside `lower`, `upper` and `trim`, and their native names, innermost first.
pub(crate) fn split_computed_column(text: &str) -> Option<(String, Vec<&'static str>)> {
    let expression = parse_expression(text).ok()?;
    let (Expr::Identifier(column), functions) = split_key_functions(&expression) else {
        return None;
    };
    (functions.len() <= KEY_FUNCTIONS_MAX).then(|| (name_of(column), functions))
}

fn split_key_functions(expression: &Expr) -> (&Expr, Vec<&'static str>) {
    let (mut operand, mut functions) = (uncast(expression), Vec::new());
    while let Some((function, argument)) = split_key_function(operand) {
        functions.insert(0, function);
        operand = uncast(argument);
    }
    (operand, functions)
}

/// The native name of a call's function, and its argument.
fn split_key_function(call: &Expr) -> Option<(&'static str, &Expr)> {
    match call {
        Expr::Trim {
            expr,
            trim_where: None | Some(TrimWhereField::Both),
            trim_what: None,
            trim_characters: None,
        } => Some(("$trim", &**expr)),
        Expr::Function(function) => {
            let FunctionArguments::List(list) = &function.args else { return None };
            let [FunctionArg::Unnamed(FunctionArgExpr::Expr(argument))] = &list.args[..] else {
                return None;
            };
            let name = function.name.to_string().replace('"', "").to_ascii_lowercase();
            match name.trim_start_matches("pg_catalog.") {
                "lower" => Some(("$lower", argument)),
                "upper" => Some(("$upper", argument)),
                "btrim" => Some(("$trim", argument)),
                _ => None,
            }
        }
        _ => None,
    }
}

/// The path of an indexed column, or of `(data ->> 'city')`.
fn path_of(text: &str, table: &TableSchema, columns: &[CollectionColumn]) -> Option<String> {
    if !text.starts_with('(') {
        let at = table.columns.iter().position(|column| column.name == text)?;
        return Some(columns[at].name.clone());
    }
    let expression = parse_expression(text).ok()?;
    let mut names = Vec::new();
    let mut rest = bare(&expression);
    while let Expr::BinaryOp {
        left,
        op: BinaryOperator::Arrow | BinaryOperator::LongArrow,
        right,
    } = rest
    {
        let Expr::Value(name) = uncast(right) else { return None };
        names.push(text_of(&name.value).filter(|name| !name.contains('.'))?.to_owned());
        rest = bare(left);
    }
    let Expr::Identifier(column) = rest else { return None };
    names.push(path_of(&name_of(column), table, columns)?);
    names.reverse();
    Some(names.join("."))
}

/// How to create the index that searches vectors or words, in the place of one by this method.
fn search_index(method: &str) -> Option<&'static str> {
    match method {
        "hnsw" | "ivfflat" => Some(
            "create a vector index with `aerodb index create COLLECTION --vector \
                 FIELD:DIMENSIONS`",
        ),
        "gin" => Some("create a text index with `aerodb index create COLLECTION --text FIELDS`"),
        _ => None,
    }
}

/// Whether values of a column mean more than their text: full texts, vectors, places.
fn is_special(path: &str, table: &TableSchema, columns: &[CollectionColumn]) -> bool {
    let at = columns.iter().position(|column| column.name == path);
    let sql_type = at.map_or("", |at| &table.columns[at].sql_type);
    let name = sql_type.rsplit('.').next().unwrap_or_default();
    let name = name.split('(').next().unwrap_or_default();
    matches!(
        name,
        "tsvector"
            | "vector"
            | "halfvec"
            | "sparsevec"
            | "geometry"
            | "geography"
            | "point"
            | "box"
            | "polygon"
    ) || name.ends_with("range")
}

fn lost_expression(index: &TableIndex, column: &str) -> IndexOutcome {
    let advice = match index.unique {
        true => {
            "store the result of the expression in a separate field, and create a unique index on \
             it"
        }
        false => {
            "store the result of the expression in a separate field, and create an index on it"
        }
    };
    let column = readable(column);
    IndexOutcome::Lost(format!("expression indexes are not supported: {column}"), advice)
}

fn note(index: &TableIndex, kind: NoteKind, text: &str, advice: &str) -> PlanNote {
    let name = index.name.clone();
    PlanNote {
        kind,
        cause: NoteCause::Other,
        subject: if index.unique {
            NoteSubject::UniqueIndex(name)
        } else {
            NoteSubject::Index(name)
        },
        place: index.place.clone(),
        text: text.to_owned(),
        advice: advice.to_owned(),
    }
}
