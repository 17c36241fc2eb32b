//! The parts of PostgreSQL's catalog that migrations read, as tables and functions that exist only
//! while a block is planned. An OID is the object's name, as a cast to `regclass` prints it.

mod approximate_text;
mod exact_text;
mod expressions;
mod rows;

use std::sync::{Arc, LazyLock};

use aerodb_sql::{
    ColumnDefinition, ColumnSource, IndexDefinition, IndexKind, SqlCatalog, SqlResult,
    SqlStatement, SqlTable, SqlType, TableDefinition, TableField, split_script,
};

pub(super) use approximate_text::{ApproximateText, ApproximateTexts, TextPattern};

use crate::definitions::tokens::{SqlToken, TokenCursor, tokenize};

/// The table that stands for `storage.buckets`.
pub(super) const BUCKETS: &str = "buckets";
/// The schema of [`BUCKETS`] and of the tables behind the functions.
const PLANNER_SCHEMA: &str = "aerodb_planner";
/// The ID of the first view. Those of collections are far smaller.
const FIRST_VIEW_ID: u32 = 1 << 31;

/// Each view with its columns. A column without a type is `text`.
const VIEWS: [(&str, &str); 43] = [
    ("pg_namespace", "oid nspname"),
    ("pg_roles", "oid rolname"),
    ("pg_extension", "oid extname extnamespace"),
    ("pg_available_extensions", "name"),
    // Only for owned sequences and the functions of extensions.
    ("pg_depend", "classid objid objsubid:int refclassid refobjid refobjsubid:int deptype"),
    ("pg_publication", "oid pubname puballtables:bool"),
    ("pg_publication_tables", "pubname schemaname tablename"),
    ("pg_publication_rel", "prpubid prrelid"),
    ("pg_type", "oid typname typnamespace typtype"),
    ("pg_enum", "enumtypid enumlabel enumsortorder:int"),
    ("pg_class", "oid relname relnamespace relkind relrowsecurity:bool reloptions:array"),
    ("pg_tables", "schemaname tablename tableowner rowsecurity:bool"),
    ("pg_views", "schemaname viewname definition"),
    ("pg_matviews", "schemaname matviewname"),
    ("pg_sequences", "schemaname sequencename"),
    (
        "pg_attribute",
        "attrelid attname attnum:int atttypid atttypmod:int attnotnull:bool atthasdef:bool \
         attisdropped:bool attidentity attgenerated",
    ),
    ("pg_attrdef", "adrelid adnum:int adbin"),
    ("pg_indexes", "schemaname tablename indexname indexdef"),
    (
        "pg_index",
        "indexrelid indrelid indisunique:bool indisprimary:bool indisvalid:bool indkey:ints \
         indpred",
    ),
    ("pg_policies", "schemaname tablename policyname permissive roles:array cmd qual with_check"),
    ("pg_policy", "oid polname polrelid polcmd polpermissive:bool polqual polwithcheck"),
    (
        "pg_constraint",
        "oid conname conrelid connamespace contype convalidated:bool conkey:ints confrelid \
         confdeltype confupdtype",
    ),
    (
        "pg_proc",
        "oid proname pronamespace prokind prosecdef:bool pronargs:int prorettype proretset:bool \
         proargtypes proargnames:array proconfig:array prosrc",
    ),
    ("pg_trigger", "oid tgname tgrelid tgfoid tgisinternal:bool tgenabled"),
    // These have no rows, because foreign servers and their wrappers are not stored.
    ("pg_foreign_data_wrapper", "oid fdwname"),
    ("pg_foreign_server", "oid srvname srvfdw"),
    ("foreign_data_wrappers", "foreign_data_wrapper_name"),
    ("foreign_servers", "foreign_server_name foreign_data_wrapper_name"),
    ("schemata", "schema_name"),
    ("tables", "table_schema table_name table_type"),
    ("views", "table_schema table_name view_definition"),
    ("sequences", "sequence_schema sequence_name"),
    (
        "columns",
        "table_schema table_name column_name ordinal_position:int is_nullable column_default \
         data_type udt_name character_maximum_length:int numeric_precision:int numeric_scale:int \
         is_identity is_generated",
    ),
    (
        "table_constraints",
        "table_schema constraint_schema table_name constraint_name constraint_type",
    ),
    ("key_column_usage", USAGE_COLUMNS),
    ("constraint_column_usage", USAGE_COLUMNS),
    ("check_constraints", "constraint_schema constraint_name check_clause"),
    ("referential_constraints", "constraint_schema constraint_name delete_rule update_rule"),
    ("routines", "routine_schema routine_name routine_type security_type"),
    (
        "triggers",
        "trigger_schema trigger_name event_object_schema event_object_table event_manipulation",
    ),
    ("role_table_grants", GRANT_COLUMNS),
    ("table_privileges", GRANT_COLUMNS),
    ("column_privileges", "table_schema table_name grantee privilege_type column_name"),
];
const USAGE_COLUMNS: &str =
    "table_schema constraint_schema table_name constraint_name column_name ordinal_position:int";
const GRANT_COLUMNS: &str = "table_schema table_name grantee privilege_type";

/// The tables of [`PLANNER_SCHEMA`].
const PLANNER_TABLES: [(&str, &str); 3] = [
    ("objects", "kind spelling oid definition arguments is_outside_public:bool"),
    ("grants", "kind oid grantee privilege column_name"),
    (
        BUCKETS,
        "id name public:bool file_size_limit:long allowed_mime_types:array owner:uuid owner_id \
         created_at:time updated_at:time avif_autodetection:bool type",
    ),
];

/// The types whose casts look up a name, with the kind of object.
const OID_TYPES: [(&str, &str); 6] = [
    ("regclass", "relation"),
    ("regtype", "type"),
    ("regnamespace", "schema"),
    ("regrole", "role"),
    ("regproc", "routine"),
    ("regprocedure", "function"),
];

/// The views and functions, parsed once.
struct CatalogObjects {
    tables: Vec<Arc<SqlTable>>,
    functions: Vec<SqlStatement>,
    /// A catalog that has nothing else.
    catalog: SqlCatalog,
}

static OBJECTS: LazyLock<SqlResult<CatalogObjects>> = LazyLock::new(|| {
    let views = VIEWS.iter().flat_map(|view| {
        let schemas: &[&str] = if view.0.starts_with("pg_") {
            &["pg_catalog", "public"]
        } else {
            &["information_schema"]
        };
        schemas.iter().map(move |schema| (*schema, view))
    });
    let all = views.chain(PLANNER_TABLES.iter().map(|table| (PLANNER_SCHEMA, table)));
    let (mut catalog, mut tables, mut functions) = (SqlCatalog::default(), Vec::new(), Vec::new());
    for ((schema, (name, columns)), id) in all.zip(FIRST_VIEW_ID..) {
        tables.push(catalog.add_table(describe_view(id, schema, name, columns))?);
    }
    for source in split_script(include_str!("catalog_views/functions.sql"))? {
        let statement = SqlStatement::parse(source)?;
        catalog.define(&statement)?;
        functions.push(statement);
    }
    Ok(CatalogObjects { tables, functions, catalog })
});

fn describe_view(id: u32, schema: &str, name: &str, columns: &str) -> TableDefinition {
    let describe_column = |column: &str| {
        let (column, type_name) = column.split_once(':').unwrap_or((column, ""));
        let column_type = match type_name {
            "bool" => SqlType::Bool,
            "int" => SqlType::Int4,
            "long" => SqlType::Int8,
            "uuid" => SqlType::Uuid,
            "time" => SqlType::TimestampTz,
            "array" => SqlType::Text.to_array(),
            "ints" => SqlType::Int4.to_array(),
            _ => SqlType::Text,
        };
        let source = match (name, column) {
            (BUCKETS, "public") => ColumnSource::Default("false".to_owned()),
            _ => ColumnSource::Plain,
        };
        let is_not_null = name == BUCKETS && column == "id";
        ColumnDefinition { name: column.to_owned(), column_type, is_not_null, source }
    };
    let keys = [("buckets_pkey", IndexKind::Primary), ("bname", IndexKind::Unique)];
    let keys = keys.into_iter().enumerate().filter(|_| name == BUCKETS);
    let indexes = keys.map(|(at, (name, kind))| IndexDefinition {
        name: name.to_owned(),
        fields: vec![TableField::Column(at)],
        kind,
        is_partial: false,
    });
    TableDefinition {
        id,
        schema: schema.to_owned(),
        name: name.to_owned(),
        columns: columns.split(' ').map(describe_column).collect(),
        indexes: indexes.collect(),
        ..TableDefinition::default()
    }
}

fn load_objects() -> SqlResult<&'static CatalogObjects> {
    OBJECTS.as_ref().map_err(Clone::clone)
}

/// A catalog that has only the views and their functions.
pub(super) fn load_bare_catalog() -> SqlResult<&'static SqlCatalog> {
    Ok(&load_objects()?.catalog)
}

/// Adds the views and their functions. The app's own objects keep their names.
pub(super) fn add_catalog_objects(mut catalog: SqlCatalog) -> SqlResult<SqlCatalog> {
    let objects = load_objects()?;
    for table in &objects.tables {
        catalog.share_table(table.clone()).ok();
    }
    for function in &objects.functions {
        catalog.define(function).ok();
    }
    Ok(catalog)
}

/// Whether the planner has the rows of this table.
pub(super) fn is_catalog_table(table: &SqlTable) -> bool {
    load_objects().is_ok_and(|all| all.tables.iter().any(|it| std::ptr::eq(&**it, table)))
}

/// Whether a column of a view has the text of a definition or an expression.
pub(super) fn is_definition_column(name: &str) -> bool {
    const NAMES: &str = "adbin check_clause column_default definition indexdef indpred polqual \
                         polwithcheck qual view_definition with_check";
    NAMES.split(' ').any(|it| it == name)
}

fn is_catalog_call(at: TokenCursor<'_>) -> bool {
    let [name, open, ..] = at.0 else { return false };
    open.is("(") && load_bare_catalog().is_ok_and(|it| it.has_function("public", &name.text))
}

/// Whether SQL names a relation of PostgreSQL's catalog that the planner lacks.
pub(super) fn names_missing_view(tokens: TokenCursor<'_>) -> bool {
    let is_missing = |mut at: TokenCursor<'_>| {
        let Some(written) = at.qualified_name().filter(|_| !at.starts_with("(")) else {
            return false;
        };
        let is_system = written.name.starts_with("pg_")
            || written.schema.is_some_and(|schema| schema == "information_schema");
        is_system && VIEWS.iter().all(|view| view.0 != written.name)
    };
    tokens.positions().any(|at| {
        let is_cast = TokenCursor(&at.0[1..]).starts_with(": :");
        let literal = TokenCursor(&at.0[..1]).literals().next().filter(|_| is_cast);
        literal.map_or_else(|| is_missing(at), |name| is_missing(TokenCursor(&tokenize(name))))
    })
}

fn is_at_buckets(mut at: TokenCursor<'_>) -> bool {
    at.name() == Some("storage") && at.eat(".") && at.name() == Some(BUCKETS)
}

/// Whether SQL reads the catalog, or names `storage.buckets`.
pub(super) fn uses_catalog(tokens: TokenCursor<'_>) -> bool {
    tokens.positions().any(|at| {
        let Some(name) = at.0[0].name() else { return false };
        name == "information_schema"
            || (name.starts_with("pg_") && VIEWS.iter().any(|view| view.0 == name))
            || is_at_buckets(at)
            || is_catalog_call(at)
    })
}

/// Refuses a query of `pg_depend` unless it is about extensions or sequences. It has no other rows.
pub(super) fn check_dependency_query(tokens: TokenCursor<'_>) -> SqlResult<()> {
    let count = |name: &str| tokens.0.iter().filter(|it| it.name() == Some(name)).count();
    let kinds = tokens.after_each("deptype =").filter_map(|rest| rest.0.first());
    let mut relation_kinds = tokens.after_each("relkind =").filter_map(|rest| rest.0.first());
    let is_about_owners = count("deptype") > 0
        && relation_kinds.any(|it| it.text == "S")
        && tokens.literals().any(|it| it == "a" || it == "i")
        && tokens.literals().all(|it| it != "n");
    let known = count("pg_extension") + kinds.filter(|it| it.text == "e").count();
    if count("pg_depend") <= known + usize::from(is_about_owners) {
        return Ok(());
    }
    let alternative = "Test deptype = 'e', or relkind = 'S' and deptype in ('a', 'i').";
    Err(super::cursor::refuse("this query of pg_depend", alternative))
}

/// Whether a variable of this type holds a name here.
pub(super) fn is_name_type(token: &SqlToken) -> bool {
    token.is("oid") || token.is("name") || OID_TYPES.iter().any(|it| token.name() == Some(it.0))
}

/// The index of the first token of the operand that ends before `end`.
fn find_operand(tokens: &[SqlToken], end: usize) -> usize {
    let (mut start, mut depth) = (end, 0_usize);
    while let Some(before) = start.checked_sub(1) {
        start = before;
        let token = &tokens[start];
        depth = (depth + usize::from(token.is(")"))).saturating_sub(usize::from(token.is("(")));
        let Some(previous) = start.checked_sub(1).map(|at| &tokens[at]) else { break };
        let is_call = token.is("(") && previous.name().is_some() && previous.end == token.offset;
        let joins = |it: &SqlToken| it.is(".") || it.is(":");
        if depth == 0 && !is_call && !joins(token) && !joins(previous) {
            break;
        }
    }
    start
}

/// Rewrites a query to the names and types that the planner's catalog has.
pub(super) fn replace_catalog_names(source: &str) -> String {
    let tokens = tokenize(source);
    let mut parts: Vec<String> = Vec::with_capacity(tokens.len());
    for (index, token) in tokens.iter().enumerate() {
        let end = tokens.get(index + 1).map_or(token.end, |next| next.offset);
        parts.push(source[token.offset..end].to_owned());
        let at = TokenCursor(&tokens[index..]);
        let follows = |phrase: &str, count: usize| {
            index
                .checked_sub(count)
                .is_some_and(|it| TokenCursor(&tokens[it..]).starts_with(phrase))
        };
        if is_at_buckets(at) {
            parts[index] = PLANNER_SCHEMA.to_owned();
        } else if is_catalog_call(at)
            && follows(".", 1)
            && index >= 2
            && tokens[index - 2].name() == Some("pg_catalog")
        {
            "public".clone_into(&mut parts[index - 2]);
        } else if is_catalog_call(at) && !follows(".", 1) {
            parts[index].insert_str(0, "public.");
        } else if (follows(": :", 2) || follows(": : pg_catalog .", 4)) && is_name_type(token) {
            let start = if follows(".", 1) { index - 2 } else { index };
            parts[start..index].fill(String::new());
            "text ".clone_into(&mut parts[index]);
            let kind = OID_TYPES.iter().find(|it| token.name() == Some(it.0));
            if let Some((_, kind)) = kind.filter(|_| !TokenCursor(&at.0[1..]).starts_with("[")) {
                let call = format!("public.aerodb_require('{kind}', ");
                parts[find_operand(&tokens, start - 2)].insert_str(0, &call);
                parts[index].push_str(") ");
            }
        }
    }
    parts.concat()
}
