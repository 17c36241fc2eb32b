//! The functions that print definitions and comments. They return null for an unknown OID.

use aerodb_sql::{ObjectClass, SqlResult, SqlValue};

use super::{FunctionBody, FunctionCall, FunctionTable};
use crate::syntax::triggers::RULE_PREFIX;
use crate::system_catalog::approximate_text::DEFINITION_COLUMN;
use crate::system_catalog::objects::{ArgumentList, ObjectAddress, RelationKind};
use crate::system_catalog::quoting::{quote_key, quote_name};
use crate::system_catalog::row_set::CatalogCell;
use crate::system_catalog::source_access::COMMENT_COLUMN;
use crate::system_catalog::texts::{PrintedText, TextStyle};

const BY_OID: &str = "oid -> text";
const WITH_STYLE: &str = "oid -> text; oid, bool -> text";

/// The catalog stores expressions as their text, so only the style can change.
fn print_expression(call: &FunctionCall<'_>) -> SqlResult<CatalogCell> {
    let source = call.text(0);
    if call.style() == TextStyle::Plain {
        return Ok(source.into());
    }
    Ok(call.catalog.recall_text(source).restyle(TextStyle::Pretty).into())
}

fn print_index(call: &FunctionCall<'_>) -> Option<PrintedText> {
    let catalog = call.catalog;
    let entry = catalog.relations().get(call.oid(0))?;
    let index = entry.index.as_ref()?;
    let table = catalog.find_root(entry);
    let Some(position) = usize::try_from(call.integer(1).unwrap_or(0)).ok()?.checked_sub(1) else {
        return Some(catalog.print_index(table, index, call.style(), call.path));
    };
    if let Some(key) = index.keys.get(position) {
        return Some(catalog.print_index_key(table, key));
    }
    let included = index.included.get(position - index.keys.len());
    Some(PrintedText::exact(included.map(|name| quote_name(name)).unwrap_or_default()))
}

fn print_rule(call: &FunctionCall<'_>) -> Option<String> {
    let rule = call.catalog.triggers().get(&call.oid(0)).filter(|it| it.is_rule())?;
    let name = quote_name(rule.name.trim_start_matches(RULE_PREFIX));
    let event = rule.list_events().concat();
    let table = match call.style() {
        TextStyle::Plain => quote_key(&rule.table),
        TextStyle::Pretty => call.catalog.print_relation(&rule.table, call.path),
    };
    Some(format!("CREATE RULE {name} AS\n    ON {event} TO {table} DO INSTEAD NOTHING;"))
}

fn print_view_rule(call: &FunctionCall<'_>) -> Option<PrintedText> {
    let view =
        call.catalog.relations().iter().find(|it| !it.is_system && it.rule_oid() == call.oid(0))?;
    let name = call.catalog.print_relation(&view.key, call.path);
    let head = format!("CREATE RULE \"_RETURN\" AS\n    ON SELECT TO {name} DO INSTEAD ");
    Some(call.catalog.print_view(view)?.enclose(&head, ""))
}

fn print_partition_key(call: &FunctionCall<'_>) -> Option<PrintedText> {
    let relation = call.catalog.relations().get(call.oid(0))?;
    let partitioning = call.catalog.find_table(relation)?.partitioning.as_ref()?;
    let text = format!("{} ({})", partitioning.method.to_uppercase(), partitioning.key);
    Some(call.catalog.mark_approximate(&relation.key, text))
}

fn print_arguments(call: &FunctionCall<'_>, list: ArgumentList) -> SqlResult<CatalogCell> {
    let routine = call.catalog.routines().get(call.oid(0));
    Ok(routine.map(|it| call.catalog.print_arguments(it, list, call.path)).into())
}

fn print_standard_body(call: &FunctionCall<'_>) -> Option<PrintedText> {
    let routine = call.catalog.routines().get(call.oid(0))?;
    let body = call.catalog.read_header(routine).standard_body.clone()?;
    Some(call.catalog.mark_approximate(&routine.key, body))
}

fn find_comment(call: &FunctionCall<'_>) -> SqlResult<CatalogCell> {
    let comments = call.catalog.comments();
    let oid = call.oid(0);
    if call.arguments.len() > 1 {
        return Ok(comments.get(&ObjectAddress::new(call.text(1), oid)).into());
    }
    let first = ObjectAddress { oid, column: 0, class: 0 };
    let mut any_class = comments.range(first..ObjectAddress { column: 1, ..first });
    Ok(any_class.next().map(|(_, comment)| comment).into())
}

fn list_partition_ancestors(call: &FunctionCall<'_>) -> SqlResult<CatalogCell> {
    let relation = call.catalog.relations().get(call.oid(0));
    let member =
        relation.filter(|it| it.is_partition() || it.kind == RelationKind::PartitionedTable);
    let oids = member.into_iter().flat_map(|it| [it.oid].into_iter().chain(it.parent));
    let names = oids.map(|oid| call.name_object(ObjectClass::Relation, oid));
    Ok(SqlValue::array(names.collect()).into())
}

fn register_sources(table: &mut FunctionTable) {
    let mut add = |name, signatures, body: FunctionBody| {
        table.add(name, signatures, body).source_column = Some(DEFINITION_COLUMN);
    };
    add("pg_get_expr", "text, oid -> text; text, oid, bool -> text", print_expression);
    add("pg_get_indexdef", "oid -> text; oid, int4, bool -> text", |call| {
        Ok(print_index(call).into())
    });
    add("pg_get_ruledef", WITH_STYLE, |call| {
        Ok(print_rule(call).map(PrintedText::exact).or_else(|| print_view_rule(call)).into())
    });
    add("pg_get_partkeydef", BY_OID, |call| Ok(print_partition_key(call).into()));
    add("pg_get_function_arguments", BY_OID, |call| {
        print_arguments(call, ArgumentList::WithDefaults)
    });
    add("pg_get_constraintdef", WITH_STYLE, |call| {
        let constraint = call.catalog.constraints().get(&call.oid(0));
        Ok(constraint.map(|it| call.catalog.print_constraint(it, call.style(), call.path)).into())
    });
    add("pg_get_triggerdef", WITH_STYLE, |call| {
        let trigger = call.catalog.triggers().get(&call.oid(0));
        Ok(trigger.map(|it| call.catalog.print_trigger(it, call.style(), call.path)).into())
    });
    add(
        "pg_get_viewdef",
        "oid -> text; oid, bool -> text; text -> text; text, bool -> text",
        |call| {
            let view = call.catalog.relations().get(call.require_object(ObjectClass::Relation, 0)?);
            Ok(view.and_then(|view| call.catalog.print_view(view)).into())
        },
    );
    add("pg_get_function_sqlbody", BY_OID, |call| Ok(print_standard_body(call).into()));
    add("pg_get_functiondef", BY_OID, |call| {
        let routine = call.catalog.routines().get(call.oid(0));
        Ok(routine.map(|it| call.catalog.print_routine(it, call.path)).into())
    });
}

pub(super) fn register(table: &mut FunctionTable) {
    register_sources(table);
    let mut add_comment = |name, signatures, body: FunctionBody| {
        table.add(name, signatures, body).source_column = Some(COMMENT_COLUMN);
    };
    add_comment("obj_description", "oid -> text; oid, text -> text", find_comment);
    add_comment("shobj_description", "oid, text -> text", find_comment);
    add_comment("col_description", "oid, int4 -> text", |call| {
        let column = ObjectAddress::column(call.oid(0), call.integer(1).unwrap_or(0));
        Ok(call.catalog.comments().get(&column).into())
    });
    table.add("pg_get_function_identity_arguments", BY_OID, |call| {
        print_arguments(call, ArgumentList::Identity)
    });
    table.add("pg_get_function_result", BY_OID, |call| {
        let routine = call.catalog.routines().get(call.oid(0));
        Ok(routine.and_then(|it| call.catalog.print_result(it, call.path)).into())
    });
    // No OID belongs to a statistics object.
    table.add("pg_get_statisticsobjdef_columns", BY_OID, |_| Ok(CatalogCell::default()));
    table.add("pg_partition_ancestors", "regclass -> setof regclass", list_partition_ancestors);
    table.add("pg_relation_is_publishable", "regclass -> bool", |call| {
        let relation = call.catalog.relations().get(call.oid(0));
        Ok(relation.map(|it| it.kind.is_table() && !it.is_system).into())
    });
}
