//! Parses the statements that act on a connection's protocol state: prepared statements, cursors
//! and `COPY`. The queries inside them are returned as source text.

use sqlparser::tokenizer::{Location, Token, TokenWithSpan};

use crate::base::{SqlError, SqlResult, sqlstate};
use crate::syntax::tokens::{TokenCursor, starts_query, tokenize_statement};
use crate::syntax::tree::QualifiedName;
use crate::value::wire::copy::CopyOption;

/// A statement that only a connection can run.
#[derive(Clone, Debug)]
pub enum ProtocolCommand {
    /// `PREPARE`.
    Prepare {
        /// The name of the prepared statement.
        name: String,
        /// The types of its first parameters.
        types: Vec<String>,
        /// Its source.
        query: String,
    },
    /// `EXECUTE`.
    Execute {
        /// The name of the prepared statement.
        name: String,
        /// An expression for each parameter.
        arguments: Vec<String>,
    },
    /// `DEALLOCATE` of one statement, or of all.
    Deallocate(Option<String>),
    /// `DECLARE`.
    Declare(CursorDeclaration),
    /// `FETCH` or `MOVE`.
    Fetch(CursorFetch),
    /// `CLOSE` of one cursor, or of all.
    Close(Option<String>),
    /// `COPY ... FROM STDIN`.
    CopyFrom {
        /// The table that receives the rows.
        table: CopiedTable,
        /// The format of the rows.
        options: Vec<CopyOption>,
        /// The `WHERE` clause.
        condition: Option<String>,
    },
    /// `COPY ... TO STDOUT`.
    CopyTo {
        /// Where the rows come from.
        source: CopySource,
        /// The format of the rows.
        options: Vec<CopyOption>,
    },
}

/// The parts of `DECLARE`.
#[derive(Clone, Debug)]
pub struct CursorDeclaration {
    /// The name of the cursor.
    pub name: String,
    /// Whether simple queries fetch its rows in the binary format.
    pub is_binary: bool,
    /// Whether it outlives its transaction.
    pub is_holdable: bool,
    /// Its query.
    pub query: String,
}

/// The parts of `FETCH` or `MOVE`.
#[derive(Clone, Debug)]
pub struct CursorFetch {
    /// The name of the cursor.
    pub name: String,
    /// The rows to read.
    pub direction: FetchDirection,
    /// Whether the rows are only counted.
    pub is_move: bool,
}

/// The rows that `FETCH` reads.
#[derive(Clone, Copy, Debug)]
pub enum FetchDirection {
    /// Up to this many following rows.
    Forward(u64),
    /// The row with this number.
    Absolute(u64),
    /// The row at this distance after the current one.
    Relative(u64),
    /// Any direction that needs a scrollable cursor.
    Backward,
}

/// The rows that a fetch reads.
pub struct FetchedRange {
    /// The rows that it passes over.
    pub skipped: u64,
    /// The most rows that it returns after those.
    pub rows_max: u64,
}

impl FetchedRange {
    /// Translates the direction of `fetch` for a cursor that has read `position` rows. Fails if the
    /// cursor would have to move backward.
    pub fn new(fetch: &CursorFetch, position: u64) -> SqlResult<Self> {
        use FetchDirection::{Absolute, Forward, Relative};
        Ok(match fetch.direction {
            // A count of 0 means the current row, which is no longer stored. That works only if no
            // row is returned: before the first row, or for `MOVE`.
            Forward(0) | Relative(0) if position == 0 || fetch.is_move => {
                Self { skipped: 0, rows_max: 0 }
            }
            Absolute(0) if position == 0 => Self { skipped: 0, rows_max: 0 },
            Forward(rows_max @ 1..) => Self { skipped: 0, rows_max },
            Relative(distance @ 1..) => Self { skipped: distance - 1, rows_max: 1 },
            Absolute(number) if number > position => {
                Self { skipped: number - position - 1, rows_max: 1 }
            }
            _ => {
                let message = "cursor can only scan forward";
                return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
            }
        })
    }
}

/// A table in `COPY`.
#[derive(Clone, Debug)]
pub struct CopiedTable {
    /// Its name.
    pub name: QualifiedName,
    /// The listed columns, if any.
    pub columns: Vec<String>,
}

/// What `COPY TO` reads.
#[derive(Clone, Debug)]
pub enum CopySource {
    /// A table.
    Table(CopiedTable),
    /// A query.
    Query(String),
}

impl ProtocolCommand {
    /// Parses one statement.
    pub fn parse(source: &str) -> SqlResult<Self> {
        let tokens = tokenize_statement(source)?;
        let mut slicer = SourceSlicer { rest: source, location: Location::new(1, 1) };
        let cursor = &mut TokenCursor::new(&tokens);
        let command = match cursor.read_name()?.as_str() {
            "prepare" => read_prepare(cursor, &mut slicer)?,
            "execute" => {
                Self::Execute { name: cursor.read_name()?, arguments: slicer.read_group(cursor)? }
            }
            "deallocate" => {
                cursor.eat("prepare");
                Self::Deallocate(read_name_or_all(cursor)?)
            }
            "declare" => Self::Declare(read_declaration(cursor, &mut slicer)?),
            verb @ ("fetch" | "move") => {
                let direction = read_direction(cursor);
                cursor.eat_any(&["from", "in"]);
                let name = cursor.read_name()?;
                Self::Fetch(CursorFetch { name, direction, is_move: verb == "move" })
            }
            "close" => Self::Close(read_name_or_all(cursor)?),
            "copy" => read_copy(cursor, &mut slicer)?,
            _ => return Err(cursor.reject("a statement")),
        };
        cursor.expect_end().map(|()| command)
    }
}

/// Finds the source text of tokens, from left to right.
struct SourceSlicer<'s> {
    rest: &'s str,
    /// Where `rest` starts.
    location: Location,
}

impl<'s> SourceSlicer<'s> {
    /// Returns the text that it skips.
    fn advance_to(&mut self, target: Location) -> &'s str {
        let mut characters = self.rest.chars();
        while self.location < target
            && let Some(character) = characters.next()
        {
            self.location.column += 1;
            if character == '\n' {
                self.location = Location::new(self.location.line + 1, 1);
            }
        }
        let skipped = &self.rest[..self.rest.len() - characters.as_str().len()];
        self.rest = characters.as_str();
        skipped
    }

    fn read_until(&mut self, cursor: &mut TokenCursor<'_>, stops: &[&str]) -> SqlResult<String> {
        let tokens: &[TokenWithSpan] = cursor.take_until(stops);
        let Some((first, last)) = tokens.first().zip(tokens.last()) else {
            return Err(cursor.reject("an expression"));
        };
        self.advance_to(first.span.start);
        Ok(self.advance_to(last.span.end).to_owned())
    }

    fn read_query(&mut self, cursor: &mut TokenCursor<'_>) -> SqlResult<String> {
        if starts_query(cursor) {
            self.read_until(cursor, &[")"])
        } else {
            Err(cursor.reject("a query"))
        }
    }

    /// Reads the items of an optional list in parentheses.
    fn read_group(&mut self, cursor: &mut TokenCursor<'_>) -> SqlResult<Vec<String>> {
        if !cursor.is_at("(") {
            return Ok(Vec::new());
        }
        cursor.read_group(|cursor| self.read_until(cursor, &[",", ")"]))
    }
}

fn read_name_or_all(cursor: &mut TokenCursor<'_>) -> SqlResult<Option<String>> {
    if cursor.eat("all") { Ok(None) } else { cursor.read_name().map(Some) }
}

fn read_prepare(
    cursor: &mut TokenCursor<'_>,
    slicer: &mut SourceSlicer<'_>,
) -> SqlResult<ProtocolCommand> {
    let name = cursor.read_name()?;
    if name == "transaction" && cursor.eat_string().is_some() {
        refuse!("two-phase commit", "Use COMMIT.");
    }
    let types = slicer.read_group(cursor)?;
    cursor.expect("as")?;
    Ok(ProtocolCommand::Prepare { name, types, query: slicer.read_query(cursor)? })
}

fn read_declaration(
    cursor: &mut TokenCursor<'_>,
    slicer: &mut SourceSlicer<'_>,
) -> SqlResult<CursorDeclaration> {
    let name = cursor.read_name()?;
    let mut is_binary = false;
    while let Some(option) = cursor.eat_any(&["binary", "asensitive", "insensitive", "no scroll"]) {
        is_binary |= option == "binary";
    }
    if cursor.is_at("scroll") {
        return Err(cursor.refuse("a scrollable cursor", "Remove SCROLL, and fetch forward."));
    }
    cursor.expect("cursor")?;
    let is_holdable = cursor.eat_any(&["with hold", "without hold"]) == Some("with hold");
    cursor.expect("for")?;
    if !["select", "with", "values", "table", "("].iter().any(|start| cursor.is_at(start)) {
        return Err(cursor.reject("a query"));
    }
    Ok(CursorDeclaration { name, is_binary, is_holdable, query: slicer.read_query(cursor)? })
}

fn read_direction(cursor: &mut TokenCursor<'_>) -> FetchDirection {
    // The last token is the name of the cursor, even if it is a keyword.
    if cursor.rest.len() == 1 {
        return FetchDirection::Forward(1);
    }
    let keywords =
        ["next", "prior", "first", "last", "absolute", "relative", "forward", "backward"];
    let keyword = cursor.eat_any(&keywords);
    let is_negative = cursor.eat_any(&["-", "+"]) == Some("-");
    let count =
        if cursor.eat("all") { u64::MAX } else { cursor.read_number().map_or(1, u64::from) };
    match keyword {
        _ if is_negative => FetchDirection::Backward,
        Some("prior" | "last" | "backward") => FetchDirection::Backward,
        Some("first" | "absolute") => FetchDirection::Absolute(count),
        Some("relative") => FetchDirection::Relative(count),
        _ => FetchDirection::Forward(count),
    }
}

fn refuse_file(cursor: &TokenCursor<'_>) -> SqlError {
    cursor
        .refuse("COPY with a file or program on the server", "Use STDIN, STDOUT or psql's \\copy.")
}

fn read_copy(
    cursor: &mut TokenCursor<'_>,
    slicer: &mut SourceSlicer<'_>,
) -> SqlResult<ProtocolCommand> {
    let source = if cursor.eat("(") {
        let query = slicer.read_query(cursor)?;
        cursor.expect(")")?;
        CopySource::Query(query)
    } else {
        CopySource::Table(read_copied_table(cursor)?)
    };
    let is_input = matches!(source, CopySource::Table(_)) && cursor.eat("from");
    if !is_input {
        cursor.expect("to")?;
    }
    cursor.eat_any(&["stdin", "stdout"]).ok_or_else(|| refuse_file(cursor))?;
    let options = read_copy_options(cursor)?;
    match source {
        CopySource::Table(table) if is_input => {
            let condition =
                if cursor.eat("where") { Some(slicer.read_until(cursor, &[")"])?) } else { None };
            Ok(ProtocolCommand::CopyFrom { table, options, condition })
        }
        source => Ok(ProtocolCommand::CopyTo { source, options }),
    }
}

pub(super) fn read_copied_table(cursor: &mut TokenCursor<'_>) -> SqlResult<CopiedTable> {
    let name = cursor.read_qualified()?;
    let columns =
        if cursor.is_at("(") { cursor.read_group(TokenCursor::read_name)? } else { Vec::new() };
    Ok(CopiedTable { name, columns })
}

pub(super) fn read_copy_options(cursor: &mut TokenCursor<'_>) -> SqlResult<Vec<CopyOption>> {
    cursor.eat("with");
    let mut options = Vec::new();
    if cursor.is_at("(") {
        options = cursor.read_group(read_copy_option)?;
    } else {
        while !cursor.is_done() && !cursor.is_at("where") {
            options.push(read_older_copy_option(cursor)?);
        }
    }
    Ok(options)
}

fn read_copy_option(cursor: &mut TokenCursor<'_>) -> SqlResult<CopyOption> {
    let name = cursor.read_name()?;
    cursor.eat("*");
    let values = match cursor.peek() {
        Token::Comma | Token::RParen => Vec::new(),
        Token::LParen => cursor.read_group(TokenCursor::read_name)?,
        Token::Word(_) => vec![cursor.read_name()?],
        Token::Number(..) => vec![cursor.read_number()?.to_string()],
        _ => vec![cursor.read_string()?],
    };
    Ok(CopyOption { name, values })
}

/// Reads an option in the syntax without parentheses.
fn read_older_copy_option(cursor: &mut TokenCursor<'_>) -> SqlResult<CopyOption> {
    if let Some(format) = cursor.eat_any(&["binary", "csv"]) {
        return Ok(CopyOption { name: "format".to_owned(), values: vec![format.to_owned()] });
    }
    if let Some(name) = cursor.eat_any(&["header", "freeze"]) {
        return Ok(CopyOption { name: name.to_owned(), values: Vec::new() });
    }
    if let Some(name) = cursor.eat_any(&["force quote", "force not null", "force null"]) {
        let values = if cursor.eat("*") {
            Vec::new()
        } else {
            cursor.read_list(",", TokenCursor::read_name)?
        };
        return Ok(CopyOption { name: name.replace(' ', "_"), values });
    }
    let name = cursor.read_name()?;
    cursor.eat("as");
    Ok(CopyOption { name, values: vec![cursor.read_string()?] })
}
