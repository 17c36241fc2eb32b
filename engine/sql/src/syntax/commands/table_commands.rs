//! Parses the statements about whole tables that a function can run: `TRUNCATE`, and those that
//! create, extend, index and drop temporary tables and views.

use sqlparser::tokenizer::TokenWithSpan;

use crate::base::SqlResult;
use crate::syntax::keywords::{
    CheckOption, ColumnSource, CommitAction, IndexKind, IndexOptions, SerialKind,
};
use crate::syntax::program::QueryId;
use crate::syntax::rewrite::write_tokens;
use crate::syntax::tokens::TokenCursor;
use crate::syntax::tree::{QualifiedName, TypeSyntax};
use crate::value::SqlType;

/// The words that end the expression of `DEFAULT`.
const DEFAULT_ENDS: [&str; 8] =
    [",", ")", "not null", "primary", "unique", "check", "constraint", "references"];
/// The clauses that can follow the query of a view.
pub(crate) const CHECK_OPTIONS: [&str; 3] =
    ["with check option", "with cascaded check option", "with local check option"];

#[derive(Debug)]
pub(crate) enum TableCommand {
    Create(TemporaryTableSyntax),
    CreateView(TemporaryViewSyntax),
    /// `ALTER TABLE ... ADD`, with the column or constraint of each `ADD`.
    Extend {
        table: QualifiedName,
        added: Vec<TemporaryTableSyntax>,
    },
    Index {
        table: QualifiedName,
        key: KeySyntax,
        options: IndexOptions,
    },
    Drop(DropSyntax),
    Truncate(TruncateSyntax),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RelationKind {
    Table,
    View,
}

#[derive(Debug)]
pub(crate) struct DropSyntax {
    pub(crate) kind: RelationKind,
    pub(crate) relations: Vec<QualifiedName>,
    /// `IF EXISTS`.
    pub(crate) is_optional: bool,
    pub(crate) cascades: bool,
}

#[derive(Debug)]
pub(crate) struct TruncateSyntax {
    pub(crate) tables: Vec<QualifiedName>,
    /// `RESTART IDENTITY`.
    pub(crate) restarts: bool,
    pub(crate) cascades: bool,
}

#[derive(Debug, Default)]
pub(crate) struct TemporaryTableSyntax {
    pub(crate) name: String,
    /// `IF NOT EXISTS`.
    pub(crate) is_optional: bool,
    pub(crate) on_commit: CommitAction,
    pub(crate) elements: Vec<TableElement>,
    pub(crate) keys: Vec<KeySyntax>,
    /// The name and the source of each check.
    pub(crate) checks: Vec<(String, String)>,
    /// The query of `AS`, and the names that replace those of its first columns.
    pub(crate) query: Option<QueryId>,
    pub(crate) column_names: Vec<String>,
}

#[derive(Debug)]
pub(crate) struct TemporaryViewSyntax {
    pub(crate) name: QualifiedName,
    /// `OR REPLACE`.
    pub(crate) replaces: bool,
    /// The names that replace those of the query's first columns.
    pub(crate) column_names: Vec<String>,
    /// The source of the query.
    pub(crate) query: String,
    pub(crate) check_option: CheckOption,
}

#[derive(Debug)]
pub(crate) enum TableElement {
    Column(ColumnSyntax),
    Like { model: QualifiedName, parts: Vec<LikePart> },
}

/// What `LIKE ... INCLUDING` copies besides the columns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LikePart {
    Defaults,
    Generated,
    Constraints,
    Indexes,
}

#[derive(Debug)]
pub(crate) struct ColumnSyntax {
    pub(crate) name: String,
    pub(crate) declared: TypeSyntax,
    pub(crate) is_not_null: bool,
    /// Set if a counter fills it, as for `serial` and identity columns.
    pub(crate) serial: Option<SerialKind>,
    pub(crate) source: ColumnSource,
}

#[derive(Debug)]
pub(crate) struct KeySyntax {
    pub(crate) name: Option<String>,
    pub(crate) columns: Vec<String>,
    pub(crate) kind: IndexKind,
}

/// Parses the query of `CREATE TABLE AS` or `CREATE VIEW`, and adds it to the enclosing block.
type QueryReader<'r> = &'r mut dyn FnMut(Vec<TokenWithSpan>) -> SqlResult<QueryId>;

impl RelationKind {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Table => "table",
            Self::View => "view",
        }
    }
}

impl TableCommand {
    /// Reads such a statement. Consumes nothing if there is none, or if it has unsupported clauses.
    pub(crate) fn read(cursor: &mut TokenCursor<'_>, add_query: QueryReader<'_>) -> Option<Self> {
        let mut ahead = cursor.clone();
        let verbs = ["create", "alter table", "drop table", "drop view", "truncate"];
        let command = match ahead.eat_any(&verbs)? {
            "create" if is_at_view(ahead.clone()) => {
                read_view(&mut ahead, add_query).map(Self::CreateView)
            }
            "create" if ahead.is_at("index") || ahead.is_at("unique") => read_index(&mut ahead),
            "create" => read_creation(&mut ahead, add_query).map(Self::Create),
            "alter table" => read_extension(&mut ahead),
            "truncate" => read_truncation(&mut ahead).map(Self::Truncate),
            "drop view" => read_drop(&mut ahead, RelationKind::View),
            _ => read_drop(&mut ahead, RelationKind::Table),
        };
        let command = command.ok()?;
        if !ahead.is_done() && !ahead.is_at(";") {
            return None;
        }
        *cursor = ahead;
        Some(command)
    }

    pub(crate) fn verb(&self) -> &'static str {
        match self {
            Self::Create(_) | Self::CreateView(_) | Self::Index { .. } => "create",
            Self::Extend { .. } => "alter",
            Self::Drop(_) => "drop",
            Self::Truncate(_) => "truncate",
        }
    }

    /// The name of the temporary relation that it creates.
    pub(crate) fn created_name(&self) -> Option<&str> {
        match self {
            Self::Create(table) => Some(&table.name),
            Self::CreateView(view) => Some(&view.name.name),
            _ => None,
        }
    }

    /// The relations that must be temporary for it to run.
    pub(crate) fn list_temporary_targets(&self) -> &[QualifiedName] {
        match self {
            Self::Create(_) | Self::CreateView(_) | Self::Truncate(_) => &[],
            Self::Index { table, .. } | Self::Extend { table, .. } => std::slice::from_ref(table),
            Self::Drop(syntax) => &syntax.relations,
        }
    }
}

fn read_extension(cursor: &mut TokenCursor<'_>) -> SqlResult<TableCommand> {
    let table = cursor.read_qualified()?;
    let added = cursor.read_list(",", |cursor| {
        let mut clause = TemporaryTableSyntax { name: table.name.clone(), ..Default::default() };
        cursor.expect("add")?;
        if cursor.eat("column") || !clause.read_constraint(cursor, None)? {
            clause.is_optional = cursor.eat("if not exists");
            let column = clause.read_column(cursor)?;
            clause.elements.push(TableElement::Column(column));
        }
        Ok(clause)
    })?;
    Ok(TableCommand::Extend { table, added })
}

fn read_drop(cursor: &mut TokenCursor<'_>, kind: RelationKind) -> SqlResult<TableCommand> {
    let is_optional = cursor.eat("if exists");
    let relations = cursor.read_list(",", TokenCursor::read_qualified)?;
    let cascades = cursor.eat_any(&["cascade", "restrict"]) == Some("cascade");
    Ok(TableCommand::Drop(DropSyntax { kind, relations, is_optional, cascades }))
}

fn read_truncation(cursor: &mut TokenCursor<'_>) -> SqlResult<TruncateSyntax> {
    cursor.eat("table");
    let tables = cursor.read_list(",", TokenCursor::read_qualified)?;
    cursor.eat("continue identity");
    let restarts = cursor.eat("restart identity");
    let cascades = cursor.eat_any(&["cascade", "restrict"]) == Some("cascade");
    Ok(TruncateSyntax { tables, restarts, cascades })
}

fn read_index(cursor: &mut TokenCursor<'_>) -> SqlResult<TableCommand> {
    let kind = if cursor.eat("unique") { IndexKind::Unique } else { IndexKind::Plain };
    cursor.expect("index")?;
    cursor.eat("if not exists");
    let name = if cursor.is_at("on") { None } else { Some(cursor.read_name()?) };
    cursor.expect("on")?;
    let table = cursor.read_qualified()?;
    let is_hash = cursor.eat_any(&["using btree", "using hash"]) == Some("using hash");
    let mut options = IndexOptions { is_hash, descending: Vec::new() };
    let columns = cursor.read_group(|cursor| {
        let column = cursor.read_name();
        options.descending.push(cursor.eat_any(&["asc", "desc"]) == Some("desc"));
        column
    })?;
    Ok(TableCommand::Index { table, key: KeySyntax { name, columns, kind }, options })
}

fn read_creation(
    cursor: &mut TokenCursor<'_>,
    add_query: QueryReader<'_>,
) -> SqlResult<TemporaryTableSyntax> {
    cursor.eat_any(&["local", "global"]);
    let is_temporary = cursor.eat_any(&["temp", "temporary"]).is_some();
    cursor.expect("table")?;
    let is_optional = cursor.eat("if not exists");
    if !cursor.eat("pg_temp .") && !is_temporary {
        return Err(cursor.reject("TEMPORARY"));
    }
    let mut table =
        TemporaryTableSyntax { name: cursor.read_name()?, is_optional, ..Default::default() };
    // Names without types belong to `CREATE TABLE t (a, b) AS query`.
    if cursor.clone().read_group(TokenCursor::read_name).is_ok() {
        table.column_names = cursor.read_group(TokenCursor::read_name)?;
    } else if cursor.is_at("(") {
        cursor.read_group(|cursor| table.read_element(cursor))?;
    }
    if cursor.eat("on commit drop") {
        table.on_commit = CommitAction::Drop;
    } else if cursor.eat("on commit delete rows") {
        table.on_commit = CommitAction::DeleteRows;
    } else {
        cursor.eat("on commit preserve rows");
    }
    if table.elements.is_empty() {
        cursor.expect("as")?;
        let mut query = cursor.take_until(&["with no data"]).to_vec();
        // Elsewhere than at the end, these words start a CTE.
        let end = query.len().saturating_sub(2);
        if TokenCursor::new(&query[end..]).is_at("with data") {
            query.truncate(end);
        }
        if cursor.eat("with no data") {
            query = [
                crate::syntax::tokens::tokenize("(")?,
                query,
                crate::syntax::tokens::tokenize(") limit 0")?,
            ]
            .concat();
        }
        table.query = Some(add_query(query)?);
    }
    Ok(table)
}

/// Whether the words after `CREATE` start a temporary view.
fn is_at_view(mut cursor: TokenCursor<'_>) -> bool {
    cursor.eat("or replace");
    cursor.eat_any(&["local", "global"]);
    cursor.eat_any(&["temp view", "temporary view", "view pg_temp ."]).is_some()
}

fn read_view(
    cursor: &mut TokenCursor<'_>,
    add_query: QueryReader<'_>,
) -> SqlResult<TemporaryViewSyntax> {
    let replaces = cursor.eat("or replace");
    cursor.take_until(&["view"]);
    cursor.expect("view")?;
    let name = cursor.read_qualified()?;
    let mut column_names = Vec::new();
    if cursor.is_at("(") {
        column_names = cursor.read_group(TokenCursor::read_name)?;
    }
    // A temporary view always reads with the rights of its caller, so it has nothing to hide.
    if cursor.eat("with") {
        cursor.read_group(|cursor| {
            if !cursor.eat("security_invoker") {
                cursor.expect("security_barrier")?;
            }
            cursor.take_until(&[",", ")"]);
            Ok(())
        })?;
    }
    cursor.expect("as")?;
    let tokens = cursor.take_until(&CHECK_OPTIONS);
    // The block's summary must include what the view reads and calls.
    add_query(tokens.to_vec())?;
    let check_option = match cursor.eat_any(&CHECK_OPTIONS) {
        None => CheckOption::Absent,
        Some("with local check option") => CheckOption::Local,
        Some(_) => CheckOption::Cascaded,
    };
    let query = write_tokens(tokens);
    Ok(TemporaryViewSyntax { name, replaces, column_names, query, check_option })
}

fn read_like_parts(cursor: &mut TokenCursor<'_>) -> SqlResult<Vec<LikePart>> {
    use LikePart::{Constraints, Defaults, Generated, Indexes};
    let mut parts: Vec<LikePart> = Vec::new();
    while let Some(verb) = cursor.eat_any(&["including", "excluding"]) {
        let words =
            ["all", "defaults", "generated", "constraints", "indexes", "comments", "storage"];
        let named: &[LikePart] = match cursor.eat_any(&words) {
            Some("all") => &[Defaults, Generated, Constraints, Indexes],
            Some("defaults") => &[Defaults],
            Some("generated") => &[Generated],
            Some("constraints") => &[Constraints],
            Some("indexes") => &[Indexes],
            Some(_) => &[],
            None => return Err(cursor.reject("an option of LIKE")),
        };
        parts.retain(|part| !named.contains(part));
        if verb == "including" {
            parts.extend_from_slice(named);
        }
    }
    Ok(parts)
}

fn read_parenthesized(cursor: &mut TokenCursor<'_>) -> SqlResult<String> {
    cursor.expect("(")?;
    let source = write_tokens(cursor.take_until(&[")"]));
    cursor.expect(")").map(|()| source)
}

impl TemporaryTableSyntax {
    fn read_element(&mut self, cursor: &mut TokenCursor<'_>) -> SqlResult<()> {
        if cursor.eat("like") {
            let model = cursor.read_qualified()?;
            self.elements.push(TableElement::Like { model, parts: read_like_parts(cursor)? });
        } else if !self.read_constraint(cursor, None)? {
            let column = self.read_column(cursor)?;
            self.elements.push(TableElement::Column(column));
        }
        Ok(())
    }

    fn read_column(&mut self, cursor: &mut TokenCursor<'_>) -> SqlResult<ColumnSyntax> {
        let name = cursor.read_name()?;
        let serial = cursor.eat_any(&["smallserial", "serial", "bigserial"]);
        let declared = match serial {
            Some("smallserial") => TypeSyntax::BuiltIn(SqlType::Int2),
            Some("serial") => TypeSyntax::BuiltIn(SqlType::Int4),
            Some(_) => TypeSyntax::BuiltIn(SqlType::Int8),
            None => cursor.read_type()?,
        };
        let mut column = ColumnSyntax {
            name,
            declared,
            is_not_null: false,
            serial: serial.map(|_| SerialKind::Serial),
            source: ColumnSource::Plain,
        };
        loop {
            if cursor.eat("generated always as identity") {
                column.serial = Some(SerialKind::IdentityAlways);
            } else if cursor.eat("generated by default as identity") {
                column.serial = Some(SerialKind::IdentityByDefault);
            } else if cursor.eat("generated always as") {
                column.source = ColumnSource::Generated(read_parenthesized(cursor)?);
                cursor.eat("stored");
            } else if cursor.eat("default") {
                column.source =
                    ColumnSource::Default(write_tokens(cursor.take_until(&DEFAULT_ENDS)));
            } else if cursor.eat("not null") {
                column.is_not_null = true;
            } else if !cursor.eat("null") && !self.read_constraint(cursor, Some(&column.name))? {
                return Ok(column);
            }
        }
    }

    /// Reads a key or a check of `column`, or of the table. Returns false if there is none.
    fn read_constraint(
        &mut self,
        cursor: &mut TokenCursor<'_>,
        column: Option<&str>,
    ) -> SqlResult<bool> {
        let name = if cursor.eat("constraint") { Some(cursor.read_name()?) } else { None };
        let kind = match cursor.eat_any(&["primary key", "unique", "check"]) {
            None => return Ok(false),
            Some("check") => {
                // The default name is `table_column_check` or `table_check`.
                let parts = [Some(self.name.as_str()), column, Some("check")];
                let name = name
                    .unwrap_or_else(|| parts.into_iter().flatten().collect::<Vec<_>>().join("_"));
                self.checks.push((name, read_parenthesized(cursor)?));
                return Ok(true);
            }
            Some("unique") => IndexKind::Unique,
            Some(_) => IndexKind::Primary,
        };
        let columns = match column {
            Some(column) => vec![column.to_owned()],
            None => cursor.read_group(TokenCursor::read_name)?,
        };
        self.keys.push(KeySyntax { name, columns, kind });
        Ok(true)
    }
}
