//! Implements the catalog functions that return an object's SQL definition or comment, such as
//! `pg_get_indexdef` and `obj_description`. They return null for an unknown OID.

use aerodb_sql::catalog::system::PRINT_FUNCTION;
use aerodb_sql::print::TextStyle;
use aerodb_sql::{ObjectClass, SqlResult, SqlValue};

use super::{FunctionBody, FunctionCall, FunctionTable};
use crate::system_catalog::objects::{ObjectAddress, RelationKind, StatisticsEntry};
use crate::system_catalog::printing::{
    ArgumentList, CatalogPrinter, REDACTED_MARK, TextKind, TextReference,
};
use crate::system_catalog::quoting::{quote_key, quote_name};
use crate::system_catalog::row_set::CatalogCell;
use crate::system_catalog::source_access::{COMMENT_COLUMN, redact_value};

/// The `source_column` of functions whose result is SQL, in which literals may need redaction.
pub(super) const DEFINITION_COLUMN: &str = "definition";
const BY_OID: &str = "oid -> text";
/// The signatures of a function that takes an OID and an optional `pretty` flag.
const WITH_STYLE: &str = "oid -> text; oid, bool -> text";

fn print_reference(call: &FunctionCall<'_>, reference: &str) -> SqlResult<CatalogCell> {
    call.print(|printer| printer.print_reference(TextReference::parse(reference)?))
}

/// Expands the [`TextReference`] in a column such as `pg_policies.qual` into SQL.
///
/// The scan has already authorized the reader, and appended `REDACTED_MARK` if literals must be
/// hidden. This call cannot decide that, because a view may have scanned with its owner's rights.
fn print_column(call: &FunctionCall<'_>) -> SqlResult<CatalogCell> {
    match call.text(0).strip_suffix(REDACTED_MARK) {
        Some(reference) => {
            Ok(redact_value(DEFINITION_COLUMN, &print_reference(call, reference)?.value).into())
        }
        None => print_reference(call, call.text(0)),
    }
}

/// Implements `pg_get_indexdef(oid, column_number, pretty)`. Columns are numbered from 1, with the
/// keys before the `INCLUDE` columns. The number 0 selects the whole `CREATE INDEX` statement.
fn print_index(call: &FunctionCall<'_>, printer: &mut CatalogPrinter<'_>) -> Option<String> {
    let entry = call.catalog.relations().get(call.oid(0))?;
    let index = entry.index.as_ref()?;
    let column_number = usize::try_from(call.integer(1).unwrap_or(0)).ok()?;
    if column_number == 0 {
        return Some(printer.print_index(entry, index));
    }
    let position = column_number - 1;
    if let Some(key) = index.keys.get(position) {
        return Some(printer.print_index_key(call.catalog.find_root(entry), key));
    }
    let included = index.included.get(position - index.keys.len());
    Some(included.map(|name| quote_name(name)).unwrap_or_default())
}

/// Prints the columns of extended statistics, followed by their expressions.
fn print_statistics_targets(
    printer: &mut CatalogPrinter<'_>,
    entry: &StatisticsEntry<'_>,
) -> String {
    let mut targets: Vec<_> = entry.columns.iter().map(|it| quote_name(&it.name)).collect();
    for target in entry.definition.targets.iter().filter(|it| it.is_expression) {
        targets.push(printer.print_index_key(entry.table, target));
    }
    targets.join(", ")
}

/// Prints `CREATE STATISTICS`. It lists the kinds only if some are missing.
fn print_statistics_statement(
    printer: &mut CatalogPrinter<'_>,
    entry: &StatisticsEntry<'_>,
) -> String {
    const KINDS: [(&str, &str); 3] = [("d", "ndistinct"), ("f", "dependencies"), ("m", "mcv")];
    let definition = &entry.definition;
    let kinds =
        KINDS.into_iter().filter(|(letter, _)| definition.kinds.iter().any(|it| it == letter));
    let names: Vec<_> = kinds.map(|(_, name)| name).collect();
    let mut text = format!("CREATE STATISTICS {}", quote_key(&definition.key));
    if names.len() < KINDS.len() && definition.targets.len() > 1 {
        text += &format!(" ({})", names.join(", "));
    }
    let table = printer.catalog.print_relation(&entry.table.key, printer.path);
    format!("{text} ON {} FROM {table}", print_statistics_targets(printer, entry))
}

fn print_statistics(
    call: &FunctionCall<'_>,
    print: fn(&mut CatalogPrinter<'_>, &StatisticsEntry<'_>) -> String,
) -> SqlResult<CatalogCell> {
    let printed = call.print_in_style(TextStyle::Pretty, |printer| {
        let entry = call.catalog.list_statistics().into_iter().find(|it| it.oid == call.oid(0))?;
        Some(print(printer, &entry))
    });
    // The search has visited every relation.
    call.printer_units.set(call.printer_units.get() + call.catalog.relations().iter().len());
    printed
}

fn print_view(call: &FunctionCall<'_>) -> SqlResult<CatalogCell> {
    let view = call.catalog.relations().get(call.require_object(ObjectClass::Relation, 0)?);
    call.print(|printer| printer.print_view(view?))
}

fn print_arguments(call: &FunctionCall<'_>, list: ArgumentList) -> SqlResult<CatalogCell> {
    let routine = call.catalog.routines().get(call.oid(0));
    call.print(|printer| Some(printer.print_arguments(routine?, list)))
}

/// Implements `obj_description(oid, catalog_name)`. Without the second argument, it returns the
/// comment on an object of any class with that OID.
fn find_comment(call: &FunctionCall<'_>) -> SqlResult<CatalogCell> {
    let comments = call.catalog.comments();
    let oid = call.oid(0);
    if call.arguments.len() > 1 {
        return Ok(comments.get(&ObjectAddress::new(call.text(1), oid)).into());
    }
    // Addresses sort by OID, then column, then class, and column 0 is the whole object. So this
    // range has the comments on whole objects with this OID, in every class.
    let first = ObjectAddress { oid, column: 0, class: 0 };
    let mut any_class = comments.range(first..ObjectAddress { column: 1, ..first });
    Ok(any_class.next().map(|(_, comment)| comment).into())
}

/// Implements `pg_partition_ancestors`: returns the relation itself and then its parent, or no rows
/// unless it is a partition or a partitioned table.
fn list_partition_ancestors(call: &FunctionCall<'_>) -> SqlResult<CatalogCell> {
    let relation = call.catalog.relations().get(call.oid(0));
    let member =
        relation.filter(|it| it.is_partition() || it.kind == RelationKind::PartitionedTable);
    let oids = member.into_iter().flat_map(|it| [it.oid].into_iter().chain(it.parent));
    let names = oids.map(|oid| call.name_object(ObjectClass::Relation, oid));
    Ok(SqlValue::array(names.collect()).into())
}

/// Registers the functions whose results are authorized and redacted as SQL source.
fn register_sources(table: &mut FunctionTable) {
    let mut add = |name, signatures, body: FunctionBody| {
        table.add(name, signatures, body).source_column = Some(DEFINITION_COLUMN);
    };
    add("pg_get_expr", "text, oid -> text; text, oid, bool -> text", |call| {
        print_reference(call, call.text(0))
    });
    add("pg_get_indexdef", "oid -> text; oid, int4, bool -> text", |call| {
        call.print(|printer| print_index(call, printer))
    });
    add("pg_get_ruledef", WITH_STYLE, |call| call.print(|printer| printer.print_rule(call.oid(0))));
    add("pg_get_partkeydef", BY_OID, |call| {
        let table = call.catalog.relations().get(call.oid(0));
        call.print(|printer| printer.print_partition_key(table?))
    });
    add("pg_get_function_arguments", BY_OID, |call| {
        print_arguments(call, ArgumentList::WithDefaults)
    });
    add("pg_get_constraintdef", WITH_STYLE, |call| {
        let constraint = call.catalog.constraints().get(&call.oid(0));
        call.print(|printer| Some(printer.print_constraint(constraint?)))
    });
    add("pg_get_triggerdef", WITH_STYLE, |call| {
        let trigger = call.catalog.triggers().get(&call.oid(0));
        call.print(|printer| Some(printer.print_trigger(trigger?)))
    });
    add(
        "pg_get_viewdef",
        "oid -> text; oid, bool -> text; text -> text; text, bool -> text",
        print_view,
    );
    add("pg_get_statisticsobjdef_columns", BY_OID, |call| {
        print_statistics(call, print_statistics_targets)
    });
    add("pg_get_statisticsobjdef", "unprinted oid -> text", |call| {
        print_statistics(call, print_statistics_statement)
    });
    add("pg_get_function_sqlbody", BY_OID, |call| {
        call.print(|printer| printer.print_reference(TextKind::StandardBody.of(call.oid(0))))
    });
    add("pg_get_functiondef", BY_OID, |call| {
        let routine = call.catalog.routines().get(call.oid(0));
        call.print(|printer| Some(printer.print_routine(routine?)))
    });
}

pub(super) fn register(table: &mut FunctionTable) {
    register_sources(table);
    table.add(PRINT_FUNCTION, "text -> text", print_column);
    let mut add_comment = |name, signatures, body: FunctionBody| {
        table.add(name, signatures, body).source_column = Some(COMMENT_COLUMN);
    };
    add_comment("obj_description", "oid -> text; oid, name -> text", find_comment);
    add_comment("shobj_description", "oid, name -> text", find_comment);
    add_comment("col_description", "oid, int4 -> text", |call| {
        let column = ObjectAddress::column(call.oid(0), call.integer(1).unwrap_or(0));
        Ok(call.catalog.comments().get(&column).into())
    });
    table.add("pg_get_function_identity_arguments", BY_OID, |call| {
        print_arguments(call, ArgumentList::Identity)
    });
    table.add("pg_get_function_result", BY_OID, |call| {
        let routine = call.catalog.routines().get(call.oid(0));
        call.print(|printer| printer.print_result(routine?))
    });
    table.add(
        "pg_partition_ancestors",
        "partitionid: regclass as regclass -> setof relid: regclass",
        list_partition_ancestors,
    );
    table.add("pg_relation_is_publishable", "regclass -> bool", |call| {
        let relation = call.catalog.relations().get(call.oid(0));
        Ok(relation.map(|it| it.kind.is_table() && !it.is_system).into())
    });
}
