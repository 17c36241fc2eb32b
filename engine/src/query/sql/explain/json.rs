//! Renders the report of `EXPLAIN` in the shape of PostgreSQL's `FORMAT JSON`. The report is a
//! list, so its rows become the children of one root.

use aerodb_sql::base::sqlstate;
use aerodb_sql::{JsonText, SqlError, SqlResult, SqlValue};
use serde::Serialize;

use super::ReportRow;

/// The report of one statement.
#[derive(Serialize)]
struct JsonReport<'r> {
    #[serde(rename = "Plan")]
    plan: JsonNode<'r>,
}

/// A row of the report.
#[derive(Serialize)]
struct JsonNode<'r> {
    #[serde(rename = "Node Type")]
    node_type: &'static str,
    #[serde(rename = "Operation", skip_serializing_if = "Option::is_none")]
    operation: Option<&'static str>,
    /// The method as the text form names it, which is more precise than `node_type`.
    #[serde(rename = "Access")]
    access: &'static str,
    #[serde(rename = "Relation Name", skip_serializing_if = "Option::is_none")]
    relation: Option<&'r str>,
    #[serde(rename = "Schema", skip_serializing_if = "Option::is_none")]
    schema: Option<&'r str>,
    #[serde(rename = "Index Name", skip_serializing_if = "Option::is_none")]
    index: Option<&'r str>,
    /// The work units.
    #[serde(rename = "Total Cost")]
    cost: u64,
    /// The returned rows. As in PostgreSQL, this is the average of the node's runs.
    #[serde(rename = "Plan Rows")]
    rows: u64,
    #[serde(rename = "Actual Rows", skip_serializing_if = "Option::is_none")]
    actual_rows: Option<u64>,
    #[serde(rename = "Actual Loops", skip_serializing_if = "Option::is_none")]
    loops: Option<u64>,
    /// The examined rows of all runs.
    #[serde(rename = "Rows Read", skip_serializing_if = "Option::is_none")]
    rows_read: Option<u64>,
    #[serde(rename = "Plans", skip_serializing_if = "Vec::is_empty")]
    children: Vec<JsonNode<'r>>,
}

/// PostgreSQL's name of the write that the report calls `access`, if it is one.
fn name_write(access: &str) -> Option<&'static str> {
    ["Insert", "Update", "Delete", "Merge"].into_iter().find(|it| it.eq_ignore_ascii_case(access))
}

/// The node of PostgreSQL that is closest to the method `access`.
fn name_node_type(access: &str) -> &'static str {
    match access {
        "total" | "not read" => "Result",
        "full scan" | "column cache scan" | "catalog scan" | "temporary table" => "Seq Scan",
        "ID lookup" | "ID range scan" | "index scan" | "full index scan" => "Index Scan",
        "index-only scan" => "Index Only Scan",
        "index union" | "index intersection" => "Bitmap Heap Scan",
        "sample" => "Sample Scan",
        "hash join" => "Hash Join",
        "lookup join" => "Nested Loop",
        _ if name_write(access).is_some() => "ModifyTable",
        _ if access.contains("sort") => "Sort",
        _ => "Custom Scan",
    }
}

fn build_node(row: &ReportRow, runs: u64, is_analyzed: bool) -> JsonNode<'_> {
    let rows = row.work.rows_returned.div_ceil(runs.max(1));
    JsonNode {
        node_type: name_node_type(row.access),
        operation: name_write(row.access),
        access: row.access,
        relation: row.relation.as_ref().map(|it| it.name.as_str()).or(row.table.as_deref()),
        schema: row.relation.as_ref().map(|it| it.schema.as_str()),
        index: row.index.as_deref(),
        cost: row.work.units,
        rows,
        actual_rows: is_analyzed.then_some(rows),
        loops: is_analyzed.then_some(runs),
        rows_read: is_analyzed.then_some(row.work.rows_read),
        children: Vec::new(),
    }
}

/// The `json` value for the `rows` of a report and their `total`.
pub(super) fn render_plan(
    rows: &[ReportRow],
    total: &ReportRow,
    is_analyzed: bool,
) -> SqlResult<SqlValue> {
    let mut plan = build_node(total, 1, is_analyzed);
    let mut nodes: Vec<_> =
        rows.iter().map(|row| build_node(row, row.work.runs, is_analyzed)).collect();
    // The root is the only write, or the only scan if that yields the whole result.
    let is_one_write = nodes.iter().filter(|node| node.operation.is_some()).count() == 1;
    let is_one_scan = nodes.len() == 1;
    if (is_one_write || is_one_scan) && nodes[0].rows == plan.rows {
        // Writes come first in the report.
        plan = JsonNode { cost: plan.cost, ..nodes.remove(0) };
    }
    plan.children = nodes;
    let json = serde_json::to_string(&[JsonReport { plan }])
        .map_err(|error| SqlError::new(sqlstate::INTERNAL_ERROR, error.to_string()))?;
    JsonText::parse(&json).map(SqlValue::JsonText)
}
