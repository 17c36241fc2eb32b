//! Renders the deferred statements of a `DO` block so that they can run on their own.
//!
//! They run after the block has ended, so they carry the values of its variables. If `n` is 3,
//! `update t set a = n;` becomes a new block that declares `n integer := 3` and runs the update.

use std::collections::BTreeSet;

use aerodb_sql::catalog::names::quote_string;
use aerodb_sql::{
    ScanCondition, ScanOperator, ScanRequest, ScanTest, SqlType, SqlValue, StatementOutline,
    TableField,
};

use crate::rendering::quote_always;
use crate::syntax::tokens::{TokenCursor, tokenize};

/// The name, value and type of each variable, innermost first. Parameters of `EXECUTE` have empty
/// names.
pub(super) type BlockVariables<'v> = [(&'v str, &'v SqlValue, &'v SqlType)];

fn render_type(value_type: &SqlType) -> String {
    if *value_type == SqlType::Unknown { "text".to_owned() } else { value_type.to_string() }
}

fn render_value(value: &SqlValue, value_type: &SqlType) -> String {
    let literal =
        if value.is_null() { "null".to_owned() } else { quote_string(&value.to_string()) };
    format!("({literal}::{})", render_type(value_type))
}

/// Replaces `$1`, `$2` and so on by the values of the parameters.
pub(super) fn insert_parameters(source: &str, variables: &BlockVariables<'_>) -> String {
    let mut replaced = String::new();
    let mut copied = 0;
    for token in tokenize(source) {
        let number = source[token.offset..token.end].strip_prefix('$');
        let index = number.and_then(|it| it.parse::<usize>().ok()?.checked_sub(1));
        if let Some(("", value, value_type)) = index.and_then(|at| variables.get(at)) {
            replaced.extend([&source[copied..token.offset], &render_value(value, value_type)]);
            copied = token.end;
        }
    }
    replaced + &source[copied..]
}

/// Renders a table scan as a `SELECT`. Only equality tests on strings become part of its `WHERE`
/// clause, so it can return more rows than `conditions` allow.
pub(super) fn render_scan(request: &ScanRequest<'_>, conditions: &[ScanCondition<'_>]) -> String {
    let table = &request.table.definition;
    let name_column = |at: usize| format!("aerodb_scan.{}", quote_always(&table.columns[at].name));

    // The constant keeps the select list from being empty if the scan reads no column.
    let mut columns = vec!["1 as aerodb_present".to_owned()];
    let is_read = |at: &usize| request.columns.is_none_or(|read| read[*at]);
    columns.extend((0..table.columns.len()).filter(is_read).map(name_column));
    let mut tests = vec!["true".to_owned()];
    for condition in conditions {
        if let ScanCondition::Test(ScanTest {
            field: TableField::Column(at),
            functions: [],
            operator: ScanOperator::Equal,
            value: SqlValue::Text(value),
        }) = condition
            && *at < table.columns.len()
        {
            tests.push(format!("{} = {}", name_column(*at), quote_string(value)));
        }
    }
    format!(
        "select {} from {}.{} aerodb_scan where {}",
        columns.join(", "),
        quote_always(&table.schema),
        quote_always(&table.name),
        tests.join(" and ")
    )
}

/// Wraps `body` in a `DO` statement, with a dollar-quote tag that does not occur in it.
pub(super) fn quote_block(body: &str) -> String {
    let mut tags = (0_u32..).map(|number| format!("$block{number}$"));
    let tag = tags.find(|tag| !body.contains(tag)).unwrap_or_default();
    format!("do {tag} {body}\n{tag}")
}

/// The variables that `body` reads or assigns, or all of them if that is unknown.
fn list_used_variables<'v>(body: &str, variables: &BlockVariables<'v>) -> BTreeSet<&'v str> {
    // The body parses only if its variables are declared. Their types do not matter here.
    let parse = |names: &BTreeSet<&str>| {
        let declarations: Vec<_> = names.iter().map(|it| quote_always(it) + " record;").collect();
        StatementOutline::parse_block(&format!(
            "declare {} begin {body}\nend",
            declarations.concat()
        ))
    };
    let all: BTreeSet<&'v str> =
        variables.iter().map(|it| it.0).filter(|it| !it.is_empty()).collect();
    let Ok(block) = parse(&all) else { return all };

    // Walk the statement tree. `lists` has the nested statements, such as the branches of an `IF`.
    let mut used = BTreeSet::new();
    let mut pending: Vec<&StatementOutline> = block.lists.iter().flatten().collect();
    while let Some(statement) = pending.pop() {
        let names = statement.facts.identifiers.iter().chain(&statement.targets);
        used.extend(names.filter_map(|name| all.get(name.as_str()).copied()));
        pending.extend(statement.lists.iter().flatten());
    }
    // The outline does not list cursors, but a statement that lacks its cursor does not parse.
    if parse(&used).is_ok() { used } else { all }
}

/// Renders `statements`, which end with semicolons, as top-level SQL. Plain writes that use no
/// variables stay separate statements; otherwise all become one `DO` block.
pub(super) fn render_statements(
    statements: &[String],
    variables: &BlockVariables<'_>,
) -> Vec<String> {
    let body = statements.join("\n");
    let mut names = list_used_variables(&body, variables);
    let mut declarations = String::new();
    let mut assignments = String::new();
    for (name, value, value_type) in variables {
        // An inner variable hides outer ones of the same name.
        if !names.remove(*name) {
            continue;
        }
        let quoted = quote_always(name);
        match value_type {
            // PL/pgSQL declares `FOUND` itself, so it is only assigned.
            SqlType::Bool if *name == "found" => {
                assignments += &format!("found := {};", render_value(value, value_type));
            }
            SqlType::Record => declarations += &format!("{quoted} record;"),
            // A row type may have no name, so rebuild the value by selecting its fields.
            SqlType::Row(row_type) => {
                let values = if let SqlValue::Row(_, values) = value { &values[..] } else { &[] };
                let fields =
                    row_type.fields().iter().enumerate().map(|(at, (field, field_type))| {
                        let value =
                            render_value(values.get(at).unwrap_or(&SqlValue::Null), field_type);
                        format!("{value} as {}", quote_always(field))
                    });
                let fields = fields.collect::<Vec<_>>().join(", ");
                declarations += &format!("{quoted} record;");
                // `SELECT INTO` changes `FOUND`, so it must run before `FOUND` is restored.
                assignments.insert_str(0, &format!("select {fields} into {quoted};"));
            }
            _ => {
                let declared = render_type(value_type);
                let value = render_value(value, value_type);
                declarations += &format!("{quoted} {declared} := {value};");
            }
        }
    }
    // Outside a block, updates and deletions can run in batches.
    let is_plain = |it: &String| {
        TokenCursor(&tokenize(it)).eat_any(&["insert", "update", "delete", "truncate"])
    };
    if declarations.is_empty() && assignments.is_empty() && statements.iter().all(is_plain) {
        return statements.iter().map(|it| it.trim_end_matches(';').to_owned()).collect();
    }
    vec![quote_block(&format!("declare {declarations} begin {assignments} {body}\nend"))]
}
