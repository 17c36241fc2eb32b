//! Parses `COPY ... FROM` as a write.
//!
//! `FROM STDIN` reads the rows that a connection has sent. In a script, the data follows the
//! statement instead. The migration planner stores and sends each statement as one string, so it
//! embeds that data with the internal syntax `FROM ROWS 'lines'`.

use std::sync::Arc;

use super::protocol_commands::{CopiedTable, read_copied_table, read_copy_options};
use crate::base::SqlResult;
use crate::syntax::facts::CodeFeature;
use crate::syntax::tokens::{TokenCursor, parse_expression};
use crate::syntax::tree::{
    ModifyAction, ModifySyntax, QueryBody, QuerySyntax, SelectItem, SyntaxExpr, SyntaxSummary,
};
use crate::value::wire::copy::CopyOption;

#[derive(Debug)]
pub(crate) struct CopyFromSyntax {
    /// The listed columns, if any.
    pub(crate) columns: Vec<String>,
    pub(crate) origin: CopyOrigin,
    pub(crate) filter: Option<SyntaxExpr>,
}

/// Where `COPY ... FROM` finds its rows.
#[derive(Clone, Debug)]
pub(crate) enum CopyOrigin {
    /// In the batches that the client's node has decoded.
    Connection,
    Script(Arc<ScriptRows>),
}

/// The lines that follow a `COPY` in a script.
#[derive(Debug)]
pub(crate) struct ScriptRows {
    pub(crate) data: String,
    pub(crate) options: Vec<CopyOption>,
    /// The line of the statement on which `data` starts.
    pub(crate) first_line: u64,
}

/// Whether the statement is a `COPY` whose table is followed by `phrase`.
pub(in crate::syntax) fn starts_copy(cursor: &TokenCursor<'_>, phrase: &str) -> bool {
    let mut ahead = cursor.clone();
    ahead.eat("copy") && read_copied_table(&mut ahead).is_ok() && ahead.is_at(phrase)
}

pub(in crate::syntax) fn parse_copy(
    mut cursor: TokenCursor<'_>,
    summary: &mut SyntaxSummary,
) -> SqlResult<QuerySyntax> {
    cursor.expect("copy")?;
    let position = cursor.position();
    let CopiedTable { name: table, columns } = read_copied_table(&mut cursor)?;
    let origin = if cursor.eat("from rows") {
        let first_line = cursor.position().line;
        let data = cursor.read_string()?;
        let options = read_copy_options(&mut cursor)?;
        CopyOrigin::Script(Arc::new(ScriptRows { data, options, first_line }))
    } else {
        cursor.expect("from stdin")?;
        read_copy_options(&mut cursor)?;
        CopyOrigin::Connection
    };
    let filter = if cursor.eat("where") { Some(read_filter(&mut cursor, summary)?) } else { None };
    cursor.expect_end()?;

    summary.has_writes = true;
    summary.relations.insert(table.clone());
    if let Some(facts) = &mut summary.facts {
        facts.writes.insert(table.clone());
        facts.identifiers.extend(columns.iter().cloned());
        if filter.is_some() {
            facts.features.insert(CodeFeature::InsertedQuery);
        }
    }
    let action = ModifyAction::Copy(Box::new(CopyFromSyntax { columns, origin, filter }));
    let modify = ModifySyntax { table, alias: None, action, returning: None, position };
    Ok(QueryBody::Modify(Box::new(modify)).into())
}

fn read_filter(cursor: &mut TokenCursor<'_>, summary: &mut SyntaxSummary) -> SqlResult<SyntaxExpr> {
    let start = cursor.clone();
    let query = parse_expression(cursor.take_until(&[]), summary)?;
    if let QueryBody::Select(mut select) = query.body
        && let Some(SelectItem::Expr(condition, _)) = select.items.pop()
        && select.items.is_empty()
        && select.from.is_none()
    {
        return Ok(condition);
    }
    Err(start.reject("a condition"))
}
