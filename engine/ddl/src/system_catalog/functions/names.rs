//! Converts between names and OIDs: casts to types such as `regclass`, and `to_regclass`.

use aerodb_sql::base::sqlstate;
use aerodb_sql::catalog::system::{LISTED_TEMPORARY_SCHEMA, RELATION_OID_FUNCTION};
use aerodb_sql::{ObjectClass, SqlError, SqlResult, SqlType, SqlValue, StructuredType};

use super::{FunctionCall, FunctionTable};
use crate::syntax::cursor::{StatementCursor, refuse};
use crate::syntax::signatures::TEMPORARY_SCHEMA;
use crate::syntax::tokens::tokenize;
use crate::system_catalog::declarations::{DATABASE_NAME, DATABASE_OID, Oid};
use crate::system_catalog::objects::{
    TypeUse, derive_collation_oid, list_search_schemas, print_name,
};
use crate::system_catalog::quoting::quote_name;
use crate::system_catalog::row_set::CatalogCell;

/// The cast function and the lookup function of each type, with their signatures.
const LOOKUPS: [[(&str, &str); 2]; 6] = [
    [("regclass", "text -> regclass"), ("to_regclass", "text -> regclass")],
    [("regtype", "unprinted text -> regtype"), ("to_regtype", "text -> regtype")],
    [("regproc", "unprinted text -> regproc"), ("to_regproc", "text -> regproc")],
    [
        ("regprocedure", "unprinted text -> regprocedure"),
        ("to_regprocedure", "text -> regprocedure"),
    ],
    [
        ("regnamespace", "unprinted text -> regnamespace"),
        ("to_regnamespace", "text -> regnamespace"),
    ],
    [("regrole", "unprinted text -> regrole"), ("to_regrole", "text -> regrole")],
];

pub(super) fn report_missing(class: ObjectClass, written: &str) -> SqlError {
    let (code, kind) = match class {
        ObjectClass::Relation => (sqlstate::UNDEFINED_TABLE, "relation"),
        ObjectClass::Type => (sqlstate::UNDEFINED_OBJECT, "type"),
        ObjectClass::Function | ObjectClass::Signature => {
            (sqlstate::UNDEFINED_FUNCTION, "function")
        }
        ObjectClass::Schema => (sqlstate::INVALID_SCHEMA_NAME, "schema"),
        ObjectClass::Role => (sqlstate::UNDEFINED_OBJECT, "role"),
    };
    SqlError::new(code, format!("{kind} \"{written}\" does not exist"))
}

impl FunctionCall<'_> {
    /// Whether an argument identifies this database. Another name, unlike another OID, is an error.
    pub(super) fn find_database(&self, position: usize) -> SqlResult<bool> {
        match (self.arguments[position].as_oid(), self.text(position)) {
            (Some(oid), _) => Ok(oid == DATABASE_OID),
            (None, DATABASE_NAME) => Ok(true),
            (None, name) => {
                let message = format!("database \"{name}\" does not exist");
                Err(SqlError::new(sqlstate::INVALID_CATALOG_NAME, message))
            }
        }
    }

    /// The objects that `written` can mean. Only a function's name can be ambiguous.
    fn look_up(&self, class: ObjectClass, written: &str) -> SqlResult<Vec<Oid>> {
        let catalog = self.catalog;
        let tokens = tokenize(written);
        let mut cursor = StatementCursor::new(written, &tokens);
        cursor.skip_database();
        let written = &written[cursor.offset()..];
        let Ok(mut name) = cursor.read_name() else { return Ok(Vec::new()) };
        let mut schema = None;
        if cursor.eat(".") {
            (self.authorize_schema)(&name)?;
            schema = Some(std::mem::replace(&mut name, cursor.read_name().unwrap_or_default()));
        }
        if cursor.is_at(".") {
            return Err(refuse("a name in another database", "Write schema.name."));
        }
        let found = match (class, schema.as_deref()) {
            (ObjectClass::Type, _) => catalog.parse_type(written, self.path).map(|it| it.oid),
            (ObjectClass::Signature, schema) => {
                let inputs = self.read_input_types(&mut cursor)?;
                let mut overloads = catalog.search_routines(schema, &name, self.path).into_iter();
                let routine =
                    overloads.find(|it| Some(catalog.read_header(it).list_input_types()) == inputs);
                routine.map(|routine| routine.oid)
            }
            // Only types and signatures can continue after the name, as in `int[]` or `f(int)`.
            _ if !cursor.is_done() => None,
            (ObjectClass::Function, schema) => {
                let overloads = catalog.search_routines(schema, &name, self.path);
                return Ok(overloads.iter().map(|routine| routine.oid).collect());
            }
            (ObjectClass::Relation, Some(schema)) => {
                let schema =
                    if schema == TEMPORARY_SCHEMA { LISTED_TEMPORARY_SCHEMA } else { schema };
                let relations = catalog.relations();
                let find_listed =
                    || relations.list_named(&name).into_iter().find(|it| it.schema() == schema);
                relations.find(schema, &name).or_else(find_listed).map(|it| it.oid)
            }
            (ObjectClass::Relation, None) => {
                catalog.search_relation(&name, self.path).map(|it| it.oid)
            }
            (ObjectClass::Schema, None) => catalog.schemas().get(&name).copied(),
            (ObjectClass::Role, None) => catalog.roles().get(&name).copied(),
            (ObjectClass::Schema | ObjectClass::Role, Some(_)) => None,
        };
        Ok(Vec::from_iter(found))
    }

    /// Reads the types of a signature. Returns `None` if one does not exist.
    fn read_input_types(&self, cursor: &mut StatementCursor<'_>) -> SqlResult<Option<Vec<Oid>>> {
        if cursor.eat("( )") {
            return Ok(Some(Vec::new()));
        }
        let types = cursor.read_group(|cursor| Ok(cursor.take_until(&[","]))).map_err(|_| {
            let message = format!("invalid function signature \"{}\"", cursor.text);
            SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, message)
        })?;
        Ok(types.into_iter().map(|it| Some(self.catalog.parse_type(it, self.path)?.oid)).collect())
    }

    /// The OID in an argument, which can also be the name of an existing object.
    pub(super) fn require_object(&self, class: ObjectClass, position: usize) -> SqlResult<Oid> {
        let written = self.text(position);
        if let Some(oid) = self.arguments[position].as_oid().or(written.parse().ok()) {
            return Ok(oid);
        }
        match self.look_up(class, written)?[..] {
            [oid] => Ok(oid),
            // PostgreSQL writes OID 0, which means no object, as `-`.
            [] if written == "-" => Ok(0),
            [] => Err(report_missing(class, written)),
            _ => Err(SqlError::new(
                sqlstate::AMBIGUOUS_FUNCTION,
                format!("more than one function named \"{written}\""),
            )),
        }
    }

    /// A value of a type such as `regclass`. An unknown OID is printed as a number.
    pub(super) fn name_object(&self, class: ObjectClass, oid: Oid) -> SqlValue {
        let catalog = self.catalog;
        let path = self.path;
        let name = match class {
            _ if oid == 0 => Some("-".to_owned()),
            ObjectClass::Relation => {
                catalog.relations().get(oid).map(|it| catalog.print_relation(&it.key, path))
            }
            ObjectClass::Type => {
                catalog.types().get(oid).map(|it| catalog.print_type(it.oid, path))
            }
            ObjectClass::Signature => {
                catalog.routines().get(oid).map(|it| catalog.print_signature(it, path))
            }
            ObjectClass::Function => catalog.routines().get(oid).map(|routine| {
                let visible = catalog.search_routines(None, &routine.key.name, path);
                let is_unambiguous = matches!(visible[..], [only] if only.oid == oid);
                print_name(&routine.key, is_unambiguous)
            }),
            ObjectClass::Schema => catalog.find_schema_name(oid).map(quote_name),
            ObjectClass::Role => catalog.find_role_name(oid).map(quote_name),
        };
        SqlValue::object_name(class, oid, name.unwrap_or_else(|| oid.to_string()))
    }

    fn result_class(&self) -> ObjectClass {
        let SqlType::Structured(StructuredType::ObjectName(class)) = self.result else {
            unreachable!("the result is the name of an object")
        };
        *class
    }
}

/// Implements casts such as `'notes'::regclass`, which fail for a missing or ambiguous name.
fn cast_to_name(call: &FunctionCall<'_>) -> SqlResult<CatalogCell> {
    let class = call.result_class();
    Ok(call.name_object(class, call.require_object(class, 0)?).into())
}

/// Implements `to_regclass` and its relatives, which return null for a missing or ambiguous name.
fn find_by_name(call: &FunctionCall<'_>) -> SqlResult<CatalogCell> {
    let class = call.result_class();
    Ok(match call.look_up(class, call.text(0))?[..] {
        [oid] => call.name_object(class, oid).into(),
        _ => CatalogCell::default(),
    })
}

/// Implements `format_type(oid, modifier)`. A null modifier, like -1, means no length or precision.
fn format_type(call: &FunctionCall<'_>) -> SqlResult<CatalogCell> {
    let modifier = call.integer(1).unwrap_or(-1);
    let used = call.arguments[0].as_oid().map(|oid| TypeUse { oid, modifier });
    let name = used.map(|used| call.catalog.format_type(used, call.path));
    // Without a length, `character` would be read back as `character(1)`.
    if !call.arguments[1].is_null()
        && let Some(name @ ("character" | "character[]")) = name.as_deref()
    {
        return Ok(call.apply_quoting(name.replace("character", "bpchar")).into());
    }
    Ok(name.map(|name| call.apply_quoting(name)).into())
}

pub(super) fn register(table: &mut FunctionTable) {
    for [(cast, cast_signature), (lookup, lookup_signature)] in LOOKUPS {
        table.add(cast, cast_signature, cast_to_name);
        table.add(lookup, lookup_signature, find_by_name);
    }
    table.add(RELATION_OID_FUNCTION, "text, text -> oid", |call| {
        Ok(call.catalog.relations().find(call.text(0), call.text(1)).map(|it| it.oid).into())
    });
    table.add("format_type", "oid, int4 -> text", format_type).declaration.is_strict = false;
    table.add("oidvectortypes", "unprinted oid[] -> text", |call| {
        let oids = call.items(0).iter().filter_map(SqlValue::as_oid);
        let names: Vec<_> = oids.map(|oid| call.catalog.print_type(oid, call.path)).collect();
        Ok(names.join(", ").into())
    });
    table.add("pg_get_userbyid", "oid -> name", |call| {
        let name = call.catalog.find_role_name(call.oid(0)).map(str::to_owned);
        Ok(name.unwrap_or_else(|| format!("unknown (OID={})", call.oid(0))).into())
    });
    table.add("pg_table_is_visible", "oid -> bool", |call| {
        let relation = call.catalog.relations().get(call.oid(0));
        Ok(relation.map(|it| call.catalog.is_relation_visible(it, call.path)).into())
    });
    table.add("pg_collation_is_visible", "oid -> bool", |call| {
        let oid = call.oid(0);
        let mut defined = call.catalog.model.collations().keys();
        let is_visible = defined
            .find(|key| derive_collation_oid(key) == oid)
            .is_none_or(|key| list_search_schemas(call.path).contains(&key.schema.as_str()));
        Ok((oid != 0).then_some(is_visible).into())
    });
    table.add("pg_type_is_visible", "oid -> bool", |call| {
        let entry = call.catalog.types().get(call.oid(0));
        Ok(entry.map(|it| call.catalog.is_type_visible(it, call.path)).into())
    });
    table.add("pg_function_is_visible", "oid -> bool", |call| {
        let routine = call.catalog.routines().get(call.oid(0));
        Ok(routine.map(|it| call.catalog.is_routine_visible(it, call.path)).into())
    });
}
