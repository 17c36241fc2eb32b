//! Translates SQL indexes and unique constraints into the indexes of a collection.
//!
//! Each key becomes a field path: `(data ->> 'city')` becomes `data.city`, and a unique index on
//! `lower(email)` uses `email.$lower`. An index without an equivalent produces a note.
//!
//! Values that are equal in SQL can be stored differently, such as the intervals `1 day` and
//! `24 hours`. If a table has *normalized keys*, its unique indexes compare them as SQL does, by
//! adding `$interval`, `$text` or `$verbatim` (for `->>`), or `$json` (for `->`) to the path.
//! `lower` and `upper` of a column with the collation `C` get `$ascii`.

use aerodb_proto::{Index, IndexField};
use sqlparser::ast::{
    BinaryOperator, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, TrimWhereField,
};

use super::columns::{ColumnField, describe_type};
use super::layout::{RowKey, TableLayout};
use super::policies::{DatabaseFacts, translate_index_condition};
use super::sql::{bare, name_of, parse_expression, readable, text_of, uncast};
use crate::model::columns::ColumnKind;
use crate::model::names::free_name;
use crate::model::plan::{NoteKind, NoteSubject, PlanNote};
use crate::model::{IndexKey, ModelIndex, TableDeclaration, format_origin};
use crate::rendering::quote_name;

/// The maximum number of fields in an index.
const FIELDS_MAX: usize = 8;
/// The maximum number of functions, such as `$lower`, around one field.
const KEY_FUNCTIONS_MAX: usize = 4;
/// The maximum number of indexes on a collection. Each reference counts as one.
pub(crate) const INDEXES_MAX: usize = 64;

/// The result of translating one index.
enum IndexOutcome {
    /// The equivalent native index, which has no name yet.
    Built(Box<Index>),
    /// No index is needed, because the document ID or a reference does the same job.
    Redundant,
    /// There is no equivalent. The values are the reason and advice for the user.
    Unsupported(String, &'static str),
}

/// An index to create on the collection, still in terms of SQL columns and expressions. One SQL
/// index can need several requests.
#[derive(Clone, Default)]
pub(crate) struct IndexRequest {
    pub(crate) name: String,
    pub(crate) keys: Vec<RequestedKey>,
    pub(crate) is_unique: bool,
    pub(crate) method: String,
    pub(crate) condition: Option<String>,
    /// Where the index is defined, for notes to the user.
    pub(crate) place: String,
}

#[derive(Clone, PartialEq)]
pub(crate) enum RequestedKey {
    /// A column, with the functions to apply to its value, such as `$lower`.
    Column {
        name: String,
        functions: Vec<&'static str>,
        is_descending: bool,
    },
    Expression(String),
}

impl IndexRequest {
    pub(crate) fn new(table: &TableDeclaration, index: &ModelIndex) -> Self {
        let request = |key: &IndexKey| {
            let column = table.find_column(&key.source);
            let is_text = column.is_some_and(|it| describe_type(&it.column_type) == "text");
            if key.is_expression {
                RequestedKey::Expression(key.source.clone())
            } else if is_text && matches!(index.method.as_str(), "gin" | "gist" | "spgist") {
                // An ordered index would refuse long strings, and serve none of the same queries.
                // This expression has no field path, so the index is reported as unsupported.
                RequestedKey::Expression(format!("show_trgm({})", quote_name(&key.source)))
            } else {
                RequestedKey::Column {
                    name: key.source.clone(),
                    functions: Vec::new(),
                    is_descending: key.is_descending,
                }
            }
        };
        Self {
            name: index.name.clone(),
            keys: index.keys.iter().map(request).collect(),
            is_unique: index.is_unique,
            method: index.method.clone(),
            condition: index.condition.clone(),
            place: format_origin(index.origin),
        }
    }

    /// An ascending index that no statement declares.
    pub(crate) fn on_columns(table: &TableLayout, name: String, columns: &[String]) -> Self {
        let keys = columns.iter().map(|name| RequestedKey::Column {
            name: name.clone(),
            functions: Vec::new(),
            is_descending: false,
        });
        Self {
            name,
            keys: keys.collect(),
            method: "btree".to_owned(),
            place: table.place.clone(),
            ..Self::default()
        }
    }

    pub(crate) fn note(&self, kind: NoteKind, text: &str) -> PlanNote {
        let subject = if self.is_unique { NoteSubject::UniqueIndex } else { NoteSubject::Index };
        PlanNote::new(kind, subject(self.name.clone()), text).at(&self.place)
    }
}

/// Adds `index` under `name`, or under a similar name if that one is taken.
pub(crate) fn add_index(indexes: &mut Vec<Index>, name: &str, index: Index) {
    let name = free_name(name, |name| indexes.iter().any(|known| known.name == name));
    indexes.push(Index { name, ..index });
}

/// The indexes for the primary key and `requests`. Those without a native form get `notes`.
pub(crate) fn translate_indexes(
    facts: &DatabaseFacts<'_>,
    table: &TableLayout,
    mut requests: Vec<IndexRequest>,
    notes: &mut Vec<PlanNote>,
) -> Vec<Index> {
    // A composite primary key needs a unique index. A single key column is the document ID, so its
    // request turns out redundant, unless it is an interval: equal ones can have different IDs.
    if table.row_key == RowKey::Several || table.has_normalized_keys {
        let key =
            IndexRequest::on_columns(table, format!("{}_pkey", table.key.name), &table.primary_key);
        requests.insert(0, IndexRequest { is_unique: true, ..key });
    }
    // Constraints come first, because the other indexes only speed up queries.
    requests.sort_by_key(|request| !request.is_unique);
    let mut indexes: Vec<Index> = Vec::new();
    for request in &requests {
        let mut report_unsupported = |text: &str, advice: &str| {
            notes.push(request.note(NoteKind::Missing, text).advise(advice))
        };
        match translate_index(facts, table, request) {
            IndexOutcome::Built(_) if indexes.len() + table.references.len() >= INDEXES_MAX => {
                report_unsupported(
                    &format!("a collection can have at most {INDEXES_MAX} indexes and references"),
                    "remove an index that no query uses",
                )
            }
            IndexOutcome::Built(index) => {
                let is_equal =
                    |known: &Index| known.fields == index.fields && known.filter == index.filter;
                if !indexes.iter().any(is_equal) {
                    add_index(&mut indexes, &request.name, *index);
                }
            }
            IndexOutcome::Redundant => {}
            IndexOutcome::Unsupported(text, advice) => report_unsupported(&text, advice),
        }
    }
    if table.has_normalized_keys {
        add_path_lookups(&mut indexes, INDEXES_MAX.saturating_sub(table.references.len()));
    }
    indexes
}

/// Adds a plain index for each unique one with `$text`, `$json` or `$ascii`. Queries filter on
/// `data.city`, and cannot use an index on `data.city.$text`.
fn add_path_lookups(indexes: &mut Vec<Index>, indexes_max: usize) {
    let to_plain = |field: &IndexField| IndexField {
        path: field
            .path
            .replace(".$text", "")
            .replace(".$verbatim", "")
            .replace(".$json", "")
            .replace(".$ascii", ""),
        descending: field.descending,
    };
    for unique in indexes.clone() {
        let fields = unique.fields.iter().map(to_plain);
        let fields: Vec<_> = fields.take_while(|it| !it.path.ends_with(".$interval")).collect();
        let is_served =
            indexes.iter().any(|it| it.fields.starts_with(&fields) && it.filter == unique.filter);
        if !is_served && indexes.len() < indexes_max {
            let name = format!("{}_lookup", unique.name);
            add_index(indexes, &name, Index { fields, unique: false, ..unique });
        }
    }
}

/// The indexed field for `key`, or `None` if no path expresses it.
fn translate_key(
    table: &TableLayout,
    index: &IndexRequest,
    key: &RequestedKey,
) -> Option<IndexField> {
    let is_normalized = index.is_unique && table.has_normalized_keys;
    match key {
        RequestedKey::Column { name, functions, is_descending } => {
            let field = table.find_field(name)?;
            let mut path = vec![field.name.as_str()];
            // Uniqueness must follow the equality of the type: `citext` ignores case, and an
            // interval ignores its units.
            if index.is_unique && field.name_plain_type() == "citext" && field.name != "id" {
                path.push("$lower");
            } else if is_normalized
                && field.type_name == "interval"
                && (field.name != "id" || index.keys.len() == 1)
            {
                path.push("$interval");
            } else {
                path.extend(functions.iter().copied());
            }
            Some(IndexField { path: path.join("."), descending: *is_descending })
        }
        RequestedKey::Expression(source) => {
            let expression = parse_expression(source).ok()?;
            if index.is_unique && !is_path_exact(&expression, table) {
                return None;
            }
            // Only unique indexes support functions such as `lower` around the path.
            let path = match find_path(&expression, table) {
                None if index.is_unique => find_computed_path(&expression, table),
                Some(path) if is_normalized => match find_json_function(&expression) {
                    Some("$text") => Some(format!("{path}.{}", choose_text_function(&path, table))),
                    Some(function) => Some(format!("{path}.{function}")),
                    None => Some(path),
                },
                path => path,
            };
            Some(IndexField { path: path?, descending: false })
        }
    }
}

/// Whether a field path can have the same duplicates as `expression`. Paths drop casts, reach only
/// into JSON objects, and compare stored values. A trigger enforces every other unique key.
fn is_path_exact(expression: &Expr, table: &TableLayout) -> bool {
    let find_field = |column: &Ident| table.find_field(&name_of(column));
    let mut rest = bare(expression);
    if let Expr::Identifier(column) = rest {
        return find_field(column).is_some_and(|field| {
            !matches!(field.kind, ColumnKind::Array(_) | ColumnKind::Row(_))
                && !matches!(field.name_plain_type(), "citext" | "interval")
        });
    }
    loop {
        rest = strip_text_casts(rest);
        match split_key_function(rest) {
            Some((_, argument)) => rest = argument,
            None => break,
        }
    }
    if let Expr::Identifier(column) = rest {
        // `lower` and `upper` of a range are its bounds.
        return find_field(column).is_some_and(|it| !it.name_plain_type().ends_with("range"));
    }
    while let Expr::BinaryOp { left, right, .. } = rest {
        let Expr::Value(key) = strip_text_casts(right) else { return false };
        if text_of(&key.value).is_none_or(|name| name.is_empty() || name.starts_with('$')) {
            return false;
        }
        rest = bare(left);
    }
    let Expr::Identifier(column) = rest else { return false };
    find_field(column).is_some_and(|field| field.kind == ColumnKind::Json)
}

/// An expression without parentheses, and without the casts around it that keep a whole string.
fn strip_text_casts(expression: &Expr) -> &Expr {
    const TEXT_TYPES: [&str; 3] = ["text", "varchar", "character varying"];
    let is_text = |name: String| {
        let name = name.replace('"', "").to_ascii_lowercase();
        TEXT_TYPES.contains(&name.trim_start_matches("pg_catalog."))
    };
    match bare(expression) {
        Expr::Cast { expr, data_type, .. } if is_text(data_type.to_string()) => {
            strip_text_casts(expr)
        }
        other => other,
    }
}

/// Returns `Unsupported` if a field has a type for which an ordered index is useless, such as
/// `jsonb` or `vector`.
fn reject_unordered_fields(
    table: &TableLayout,
    index: &IndexRequest,
    fields: &[IndexField],
) -> Option<IndexOutcome> {
    let mut columns =
        fields.iter().filter_map(|key| table.fields.iter().find(|it| it.name == key.path));
    if let Some(field) = columns.clone().find(|field| has_unordered_type(field))
        && let Some(advice) = suggest_search_index(&index.method)
    {
        let text = format!("`{}` requires a different kind of index", field.name);
        return Some(IndexOutcome::Unsupported(text, advice));
    }
    if index.method == "gist"
        && let Some(field) = columns.clone().find(|field| field.name_plain_type() == "ltree")
    {
        let text = format!("`{}` is not indexed: gist has no equivalent", field.name);
        return Some(IndexOutcome::Unsupported(text, "create a B-tree index to find equal paths"));
    }
    let field =
        columns.find(|field| field.kind == ColumnKind::Json || has_unordered_type(field))?;
    Some(IndexOutcome::Unsupported(
        format!("`{}` is not indexed: {} has no equivalent", field.name, index.method),
        "create an index on the nested fields that queries use, such as `data.city`",
    ))
}

fn translate_index(
    facts: &DatabaseFacts<'_>,
    table: &TableLayout,
    index: &IndexRequest,
) -> IndexOutcome {
    let mut fields: Vec<IndexField> = Vec::new();
    for key in &index.keys {
        let Some(field) = translate_key(table, index, key) else {
            return reject_expression(index, key);
        };
        if fields.iter().all(|known| known.path != field.path) {
            fields.push(field);
        }
    }
    let is_id = |field: &IndexField| field.path == "id";
    if fields.first().is_none_or(is_id) || (index.is_unique && fields.iter().any(is_id)) {
        // Documents are stored by their IDs, which are unique.
        return IndexOutcome::Redundant;
    }
    if let Some(unsupported) = reject_unordered_fields(table, index, &fields) {
        return unsupported;
    }
    if !index.is_unique
        && index.condition.is_none()
        && fields.len() == 1
        && table.references.iter().any(|reference| reference.field == fields[0].path)
    {
        // A reference is an index, too.
        return IndexOutcome::Redundant;
    }
    if index.is_unique && fields.len() > FIELDS_MAX {
        return IndexOutcome::Unsupported(
            format!("the index has {} fields, but the maximum is {FIELDS_MAX}", fields.len()),
            "concatenate the values into one field, and create a unique index on it",
        );
    }
    fields.truncate(FIELDS_MAX);
    let mut built = Index { fields, unique: index.is_unique, ..Index::default() };
    if let Some(condition) = &index.condition {
        match translate_index_condition(facts, table, index, condition) {
            Some(filter) => built.filter = filter.to_string().into(),
            None if index.is_unique => {
                return IndexOutcome::Unsupported(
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
    IndexOutcome::Built(Box::new(built))
}

/// The path of `lower`, `upper` or `trim` of a string, such as `email.$lower`.
fn find_computed_path(expression: &Expr, table: &TableLayout) -> Option<String> {
    let (operand, mut functions) = split_key_functions(expression);
    let path = find_path(operand, table)?;
    if table.has_normalized_keys && !functions.is_empty() {
        match find_json_function(operand) {
            Some("$text") => functions.insert(0, choose_text_function(&path, table)),
            // No function of a path casts `jsonb` to text.
            Some(_) => return None,
            None => {}
        }
        if changes_case(&functions)
            && table.fields.iter().any(|it| it.name == path && it.has_c_collation)
        {
            functions.push("$ascii");
        }
    }
    // The string functions would not apply to the stored value of another type.
    let is_string = |column: &ColumnField| column.name != path || column.kind == ColumnKind::Text;
    let is_supported =
        (1..=KEY_FUNCTIONS_MAX).contains(&functions.len()) && table.fields.iter().all(is_string);
    is_supported.then(|| format!("{path}.{}", functions.join(".")))
}

/// Whether the native `functions` of a key depend on the collation.
pub(crate) fn changes_case(functions: &[&str]) -> bool {
    functions.iter().any(|it| matches!(*it, "$lower" | "$upper"))
}

/// The native function for `->>` at `path`. Unlike `jsonb`, `json` returns values as written.
fn choose_text_function(path: &str, table: &TableLayout) -> &'static str {
    let column = path.split('.').next().unwrap_or_default();
    let is_json = table.fields.iter().any(|it| it.name == column && it.type_name == "json");
    if is_json { "$verbatim" } else { "$text" }
}

/// The native function that has the result of `expression`, if that ends in `->>` or `->`.
fn find_json_function(expression: &Expr) -> Option<&'static str> {
    match bare(expression) {
        Expr::BinaryOp { op: BinaryOperator::LongArrow, .. } => Some("$text"),
        Expr::BinaryOp { op: BinaryOperator::Arrow, .. } => Some("$json"),
        _ => None,
    }
}

/// Whether an index expression is a JSON path, possibly inside `lower`, `upper` and `trim`.
pub(crate) fn is_json_key(source: &str) -> bool {
    parse_expression(source)
        .is_ok_and(|it| find_json_function(split_key_functions(&it).0).is_some())
}

/// The column inside `lower`, `upper` and `trim`, and their native names, innermost first.
pub(crate) fn split_computed_column(text: &str) -> Option<(String, Vec<&'static str>)> {
    let expression = parse_expression(text).ok()?;
    let (Expr::Identifier(column), functions) = split_key_functions(&expression) else {
        return None;
    };
    (functions.len() <= KEY_FUNCTIONS_MAX).then(|| (name_of(column), functions))
}

/// Splits `lower(trim(email))` into `email` and `["$trim", "$lower"]`.
fn split_key_functions(expression: &Expr) -> (&Expr, Vec<&'static str>) {
    let mut operand = uncast(expression);
    let mut functions = Vec::new();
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
fn find_path(expression: &Expr, table: &TableLayout) -> Option<String> {
    let mut names = Vec::new();
    let mut rest = bare(expression);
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
    names.push(table.find_field(&name_of(column))?.name.clone());
    names.reverse();
    Some(names.join("."))
}

/// Advice on creating the vector or text index that replaces an index with this method.
fn suggest_search_index(method: &str) -> Option<&'static str> {
    match method {
        "hnsw" | "ivfflat" => Some(
            "create a vector index with `aerodb index create COLLECTION --vector \
                 FIELD:DIMENSIONS`",
        ),
        "gin" => Some("create a text index with `aerodb index create COLLECTION --text FIELDS`"),
        _ => None,
    }
}

/// Whether the column holds search documents, vectors, geometry or ranges. These are stored as
/// strings whose order is useless for queries.
fn has_unordered_type(field: &ColumnField) -> bool {
    let name = field.name_plain_type();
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

fn reject_expression(index: &IndexRequest, key: &RequestedKey) -> IndexOutcome {
    let advice = if index.is_unique {
        "store the result of the expression in a separate field, and create a unique index on it"
    } else {
        "store the result of the expression in a separate field, and create an index on it"
    };
    let (RequestedKey::Column { name: source, .. } | RequestedKey::Expression(source)) = key;
    let text = format!("expression indexes are not supported: ({})", readable(source));
    IndexOutcome::Unsupported(text, advice)
}
