//! Rewrites the clauses of PostgreSQL's query grammar that `sqlparser` lacks into forms that it
//! reads, and refuses those that the interpreter does not support, so that they are not reported
//! as syntax errors. As in `rewrite`, some become reserved quoted names that lowering recognizes.
//!
//! | Written | Passed to `sqlparser` |
//! |---|---|
//! | `TABLE t` | `SELECT * FROM t` |
//! | `FETCH FIRST 2 ROWS WITH TIES` | `LIMIT "with ties"(2)` |
//! | `GROUPING SETS (a, b)` | `"grouping sets"(a, b)` |
//! | `f() AS (a int)` | `f() AS "omitted alias" (a int)` |
//! | `a LIKE ALL (b)` | `a LIKE "all elements"(b)` |
//! | `(VALUES (1))` | `(WITH "query marker" AS (SELECT NULL) VALUES (1))` |

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Span, Token, TokenWithSpan};

use crate::base::SqlResult;
use crate::syntax::tokens::{TokenCursor, is_token};

/// The function that stands for `GROUPING SETS`.
pub(crate) const GROUPING_SETS: &str = marker!("grouping sets");
/// The first key of `GROUP BY DISTINCT`.
pub(crate) const DISTINCT_SETS: &str = marker!("distinct sets");
/// The function that marks the count of `FETCH ... WITH TIES`.
pub(crate) const WITH_TIES: &str = marker!("with ties");
/// The function that stands for `ROWS FROM`.
pub(in crate::syntax) const ROWS_FROM: &str = marker!("rows from");
/// The alias before a column definition list that has none.
pub(crate) const OMITTED_ALIAS: &str = marker!("omitted alias");
/// A CTE whose `WITH` tells `sqlparser` that parentheses contain a query.
pub(crate) const QUERY_MARKER: &str = marker!("query marker");
/// The prefixes that stand for `ANY` and `ALL` after an operator that is not a comparison.
pub(in crate::syntax) const ANY_ELEMENT: &str = marker!("any element");
pub(crate) const ALL_ELEMENTS: &str = marker!("all elements");
/// The columns that stand for these clauses in the `INSERT` of `MERGE`.
pub(in crate::syntax) const DEFAULT_VALUES: &str = marker!("default values");
pub(in crate::syntax) const OVERRIDING_SYSTEM: &str = marker!("overriding system value");

const QUERY_STARTS: [&str; 9] =
    ["select", "with", "values", "table", "insert", "update", "delete", "merge", "("];
const FETCH_ENDS: [&str; 4] = ["row only", "rows only", "row with ties", "rows with ties"];
const XML_FUNCTIONS: [&str; 7] =
    ["xmlelement", "xmlexists", "xmlforest", "xmlpi", "xmlroot", "xmlserialize", "xmltable"];

fn quote(name: &str) -> Token {
    Token::make_word(name, Some('"'))
}

fn keyword(word: &str) -> Token {
    Token::make_keyword(word)
}

/// Whether `token` is an operator after which `sqlparser` does not read all forms of `ANY`.
fn lacks_quantifiers(token: &Token) -> bool {
    use Token::*;
    match token {
        Word(word) => matches!(word.keyword, Keyword::LIKE | Keyword::ILIKE),
        Eq | Neq | Lt | LtEq | Gt | GtEq | LParen | Comma | EOF => false,
        _ => true,
    }
}

/// Whether `token` can continue an expression that starts with `row.*`.
fn continues_row(token: &Token) -> bool {
    use Token::*;
    match token {
        Word(word) => matches!(word.keyword, Keyword::IS | Keyword::IN | Keyword::NOT),
        other => matches!(other, DoubleColon | Eq | Neq | Lt | LtEq | Gt | GtEq),
    }
}

/// Normalizes one statement whose nesting has been checked.
pub(in crate::syntax) fn normalize_clauses(
    tokens: &[TokenWithSpan],
) -> SqlResult<Vec<TokenWithSpan>> {
    let mut normalizer = ClauseNormalizer {
        cursor: TokenCursor::new(tokens),
        output: Vec::with_capacity(tokens.len()),
        span: Span::empty(),
        open_groups: Vec::new(),
        closed_group: 0,
        fetch_depths: Vec::new(),
        merge_source: None,
    };
    while let Some(next) = normalizer.cursor.rest.first() {
        normalizer.span = next.span;
        let remaining = normalizer.cursor.rest.len();
        normalizer.rewrite_next(&next.token)?;
        if normalizer.cursor.rest.len() == remaining {
            normalizer.emit([next.token.clone()]);
            normalizer.cursor.advance();
        }
    }
    Ok(normalizer.output)
}

/// The `USING` clause of a `MERGE`, as positions in the output.
#[derive(Default)]
struct MergeSource {
    /// The number of parentheses around the statement.
    depth: usize,
    start: Option<usize>,
    /// The last `ON` so far.
    end: usize,
    is_join: bool,
}

/// Copies tokens from `cursor` to `output` in one pass, and rewrites them on the way.
struct ClauseNormalizer<'t> {
    cursor: TokenCursor<'t>,
    output: Vec<TokenWithSpan>,
    /// The span that emitted tokens get.
    span: Span,
    /// The positions in `output` of the parentheses that are open.
    open_groups: Vec<usize>,
    /// The position of the opening parenthesis that was closed last.
    closed_group: usize,
    /// The number of open parentheses inside each unfinished `FETCH` clause.
    fetch_depths: Vec<usize>,
    merge_source: Option<MergeSource>,
}

impl ClauseNormalizer<'_> {
    fn emit(&mut self, tokens: impl IntoIterator<Item = Token>) {
        for token in tokens {
            match token {
                Token::LParen => self.open_groups.push(self.output.len()),
                Token::RParen => self.closed_group = self.open_groups.pop().unwrap_or(0),
                _ => {}
            }
            self.output.push(TokenWithSpan::new(token, self.span));
        }
    }

    /// Inserts tokens into the output. `position` must follow all open parentheses, so that the
    /// positions in `open_groups` stay valid.
    fn insert(&mut self, position: usize, tokens: impl IntoIterator<Item = Token>) {
        self.output.splice(position..position, tokens.into_iter().map(TokenWithSpan::wrap));
    }

    fn previous(&self) -> &Token {
        self.output.last().map_or(&Token::EOF, |last| &last.token)
    }

    fn look_ahead(&self, distance: usize) -> &Token {
        self.cursor.rest.get(distance).map_or(&Token::EOF, |next| &next.token)
    }

    /// Handles the syntax that starts with `next`. If this consumes nothing, `next` is copied.
    fn rewrite_next(&mut self, next: &Token) -> SqlResult<()> {
        match next {
            // After `.` or `AS`, a keyword is an ordinary name.
            Token::Word(_)
                if *self.previous() == Token::Period || is_token(self.previous(), "as") => {}
            Token::Word(word) if self.is_plain_name(word.keyword) => {
                self.cursor.advance();
                self.emit([quote(&word.value.to_ascii_lowercase())]);
            }
            Token::CustomBinaryOperator(symbol) => self.split_signs(symbol)?,
            Token::Word(word) if word.quote_style.is_none() => {
                self.refuse_unsupported(word.keyword)?;
                self.rewrite_merge(word.keyword)?;
                self.rewrite_keyword(word.keyword);
            }
            Token::Period
                if *self.look_ahead(1) == Token::Mul && continues_row(self.look_ahead(2)) =>
            {
                // In an expression such as `t.* IS NULL`, `t.*` means the same as `t`.
                self.cursor.eat(". *");
            }
            Token::Ampersand if self.is_in_unicode_name() => {
                return Err(self.cursor.refuse("a U& name", "Write the characters themselves."));
            }
            Token::Mul
                if continues_row(self.look_ahead(1))
                    && !matches!(self.look_ahead(1), Token::Word(_) | Token::DoubleColon) =>
            {
                // Operators such as `*=` compare the binary images of rows.
                let what = format!("the operator *{}", self.look_ahead(1));
                return Err(self.cursor.refuse(&what, "Compare the rows without the asterisk."));
            }
            _ => {}
        }
        Ok(())
    }

    /// Whether the next word is a name here, although `sqlparser` would read it as a keyword.
    fn is_plain_name(&self, word: Keyword) -> bool {
        use Keyword::*;
        let next = self.look_ahead(1);
        match word {
            EXISTS | TRIM | UNNEST | OPERATOR => *next != Token::LParen && !self.is_json_column(),
            PARTITION => !is_token(next, "by"),
            LOCAL => is_token(self.previous(), "into"),
            RECURSIVE => *next == Token::LParen || is_token(next, "as"),
            INTERVAL => {
                let mut ahead = self.cursor.clone();
                ahead.advance();
                let fields = ["(", "year", "month", "day", "hour", "minute", "second"];
                *self.previous() != Token::DoubleColon
                    && ahead.eat_string().is_none()
                    && ahead.eat_any(&fields).is_none()
            }
            // Without an operand, these are column labels.
            AND | OR | BETWEEN | COLLATE | LIKE | ILIKE | IN | IS | SIMILAR | IGNORE | RESPECT => {
                matches!(next, Token::Comma | Token::EOF) || is_token(next, "from")
            }
            _ => false,
        }
    }

    /// Whether the innermost parentheses are a `COLUMNS` clause of `JSON_TABLE`.
    fn is_json_column(&self) -> bool {
        is_token(self.before_group(), "columns")
    }

    /// The token before the innermost open parenthesis.
    fn before_group(&self) -> &Token {
        let position = self.open_groups.last().and_then(|open| open.checked_sub(1));
        position.map_or(&Token::EOF, |position| &self.output[position].token)
    }

    /// Splits an operator such as `>=-`. Unless it has an unusual character, an operator of
    /// PostgreSQL cannot end with a sign.
    fn split_signs(&mut self, symbol: &str) -> SqlResult<()> {
        let operator = symbol.trim_end_matches(['+', '-']);
        if (1..=2).contains(&(symbol.len() - operator.len()))
            && symbol.chars().all(|it| "+-*/<>=".contains(it))
        {
            self.cursor.advance();
            self.emit(crate::syntax::tokens::tokenize(operator)?.into_iter().map(|it| it.token));
            let signs = symbol[operator.len()..].chars();
            self.emit(signs.map(|sign| if sign == '+' { Token::Plus } else { Token::Minus }));
        }
        Ok(())
    }

    /// Fails with `0A000` if `word`, the next token, starts a valid clause that is not implemented.
    fn refuse_unsupported(&self, word: Keyword) -> SqlResult<()> {
        let cursor = &self.cursor;
        let (what, alternative) = match word {
            Keyword::SEARCH
                if cursor.is_at("search depth first") || cursor.is_at("search breadth first") =>
            {
                ("SEARCH in a recursive query", "Compute a depth or a path, and sort by it.")
            }
            Keyword::CYCLE if self.is_at_cycle_clause() => {
                ("CYCLE in a recursive query", "Keep the visited keys in an array.")
            }
            Keyword::WHERE if cursor.is_at("where current of") => {
                ("WHERE CURRENT OF", "Compare the primary key.")
            }
            Keyword::AS
                if *self.look_ahead(1) == Token::LParen
                    && *self.before_group() == quote(ROWS_FROM) =>
            {
                ("a column definition list inside ROWS FROM", "Join the functions WITH ORDINALITY.")
            }
            Keyword::NATIONAL
                if cursor.is_at("national character") || cursor.is_at("national char") =>
            {
                ("NATIONAL", "Omit it.")
            }
            Keyword::NCHAR if matches!(self.look_ahead(1), Token::SingleQuotedString(_)) => {
                ("NCHAR", "Use char.")
            }
            Keyword::COLLATION if cursor.is_at("collation for (") => ("COLLATION FOR", "Omit it."),
            Keyword::RETURNING if cursor.is_at("returning with (") => {
                ("RETURNING WITH", "Use the names old and new.")
            }
            Keyword::IS if cursor.is_at("is document") || cursor.is_at("is not document") => {
                ("XML", "Use jsonb.")
            }
            _ if *self.look_ahead(1) == Token::LParen
                && XML_FUNCTIONS.iter().any(|name| is_token(cursor.peek(), name)) =>
            {
                ("XML", "Use jsonb.")
            }
            _ => return Ok(()),
        };
        Err(cursor.refuse(what, alternative))
    }

    /// Whether the next token is the `&` of `U&"name"`.
    fn is_in_unicode_name(&self) -> bool {
        let (Some(prefix), [_, name, ..]) = (self.output.last(), self.cursor.rest) else {
            return false;
        };
        crate::syntax::dialect::is_unicode_name([prefix, &self.cursor.rest[0], name])
    }

    fn is_at_cycle_clause(&self) -> bool {
        let mut ahead = self.cursor.clone();
        ahead.advance();
        *self.previous() == Token::RParen
            && ahead.read_list(",", TokenCursor::read_name).is_ok()
            && ahead.is_at("set")
    }

    /// Applies the rewrite that starts at `word`, the next token, if there is one. The module's
    /// documentation has examples.
    fn rewrite_keyword(&mut self, word: Keyword) {
        match word {
            Keyword::TABLE
                if matches!(self.look_ahead(1), Token::Word(_)) && self.can_start_query() =>
            {
                self.cursor.advance();
                self.emit([keyword("SELECT")]);
                // This `*` is not in the source, so it has no position.
                self.insert(self.output.len(), [Token::Mul, keyword("FROM")]);
            }
            Keyword::GROUPING if self.cursor.eat("grouping sets (") => {
                self.emit([quote(GROUPING_SETS), Token::LParen])
            }
            Keyword::GROUP if self.cursor.eat("group by") => {
                self.emit([keyword("GROUP"), keyword("BY")]);
                if self.cursor.eat_any(&["all", "distinct"]) == Some("distinct") {
                    self.emit([quote(DISTINCT_SETS), Token::Comma]);
                }
            }
            Keyword::FETCH if self.cursor.eat_any(&["fetch first", "fetch next"]).is_some() => {
                self.emit([keyword("LIMIT"), Token::LParen]);
                self.fetch_depths.push(self.open_groups.len());
            }
            Keyword::ROW | Keyword::ROWS
                if self.fetch_depths.last() == Some(&self.open_groups.len()) =>
            {
                self.finish_fetch()
            }
            Keyword::ROWS if self.is_at_rows_from() => {
                self.cursor.eat("rows from");
                self.emit([quote(ROWS_FROM)]);
            }
            Keyword::AS if self.is_at_unnamed_columns() => {
                self.cursor.advance();
                self.emit([keyword("AS"), quote(OMITTED_ALIAS)]);
            }
            Keyword::ANY | Keyword::SOME | Keyword::ALL
                if *self.look_ahead(1) == Token::LParen && lacks_quantifiers(self.previous()) =>
            {
                self.cursor.advance();
                self.emit([quote(if word == Keyword::ALL { ALL_ELEMENTS } else { ANY_ELEMENT })]);
            }
            Keyword::VALUES if *self.look_ahead(1) == Token::LParen => {
                self.mark_query(self.output.len())
            }
            // A subquery can start with another parenthesis: `((SELECT 1) UNION SELECT 2)`.
            Keyword::UNION
            | Keyword::INTERSECT
            | Keyword::EXCEPT
            | Keyword::LIMIT
            | Keyword::OFFSET
                if *self.previous() == Token::RParen =>
            {
                self.mark_query(self.closed_group)
            }
            // After a function's name, the clause sorts the input of an aggregate.
            Keyword::ORDER
                if *self.previous() == Token::RParen
                    && (!matches!(self.before_group(), Token::Word(_))
                        || is_token(self.before_group(), "select")) =>
            {
                self.mark_query(self.closed_group)
            }
            Keyword::INSERT => self.mark_inserted_query(),
            Keyword::FOR => {
                // This clause has no effect, so it is dropped.
                self.cursor.eat("for read only");
            }
            _ => {}
        }
    }

    /// Whether the next token, `TABLE`, starts a query. It does not in `SELECT .. INTO TABLE name`,
    /// or as the column label in `SELECT 1 table FROM t`.
    fn can_start_query(&self) -> bool {
        let mut words = ["into", "temp", "temporary", "unlogged"].into_iter();
        !words.any(|word| is_token(self.previous(), word)) && !is_token(self.look_ahead(1), "from")
    }

    /// Whether `ROWS FROM (call)` is next, and not a column named `rows` before `FROM (subquery)`.
    fn is_at_rows_from(&self) -> bool {
        let mut ahead = self.cursor.clone();
        ahead.eat("rows from (")
            && ahead.eat_any(&QUERY_STARTS).is_none()
            && ahead.read_qualified().is_ok()
            && ahead.is_at("(")
            && ["from", "join", "lateral", ","].iter().any(|word| is_token(self.previous(), word))
    }

    /// Whether `AS (name type)` follows a call.
    fn is_at_unnamed_columns(&self) -> bool {
        let mut ahead = self.cursor.clone();
        *self.previous() == Token::RParen
            && ahead.eat("as (")
            && ahead.eat_any(&QUERY_STARTS).is_none()
    }

    /// Ends `FETCH FIRST count ROWS`, which becomes `LIMIT (count)`.
    fn finish_fetch(&mut self) {
        let Some(end) = self.cursor.eat_any(&FETCH_ENDS) else { return };
        self.fetch_depths.pop();
        if *self.previous() == Token::LParen {
            // The count is omitted, as in `FETCH FIRST ROW ONLY`.
            self.emit([Token::Number("1".to_owned(), false)]);
        }
        self.emit([Token::RParen]);
        if end.ends_with("ties") {
            self.insert(self.closed_group, [quote(WITH_TIES)]);
        }
    }

    /// Marks the query at `start` if it directly follows an open parenthesis. In an expression,
    /// `sqlparser` recognizes a subquery only by `SELECT` or `WITH`.
    fn mark_query(&mut self, start: usize) {
        if self.open_groups.last().is_some_and(|open| open + 1 == start) {
            self.insert_query_marker(start);
        }
    }

    fn insert_query_marker(&mut self, position: usize) {
        let name = [keyword("WITH"), quote(QUERY_MARKER), keyword("AS")];
        let body = [Token::LParen, keyword("SELECT"), keyword("NULL"), Token::RParen];
        self.insert(position, name.into_iter().chain(body));
    }

    /// Marks the query of `INSERT INTO name (query)`, which `sqlparser` would read as columns.
    fn mark_inserted_query(&mut self) {
        let mut ahead = self.cursor.clone();
        if !ahead.eat("insert into") || ahead.read_qualified().is_err() {
            return;
        }
        if ahead.eat("as") {
            ahead.advance();
        }
        if ["( with", "( values (", "( ("].iter().any(|start| ahead.is_at(start)) {
            let length = self.cursor.rest.len() - ahead.rest.len();
            self.output.extend_from_slice(&self.cursor.rest[..length]);
            self.cursor = ahead;
            self.insert_query_marker(self.output.len());
        }
    }

    /// Puts parentheses around a join in the source of `MERGE`, and rewrites its `INSERT`.
    fn rewrite_merge(&mut self, word: Keyword) -> SqlResult<()> {
        let depth = self.open_groups.len();
        if word == Keyword::MERGE && self.cursor.is_at("merge into") {
            self.merge_source = Some(MergeSource { depth, ..MergeSource::default() });
        }
        let Some(source) = self.merge_source.as_mut().filter(|it| it.depth == depth) else {
            return Ok(());
        };
        match (word, source.start) {
            (Keyword::USING, None) => source.start = Some(self.output.len() + 1),
            (Keyword::JOIN, _) => source.is_join = true,
            (Keyword::ON, _) => source.end = self.output.len(),
            // The last `ON` before the first `WHEN` belongs to `MERGE` itself, so `USING a JOIN b
            // ON x ON y` becomes `USING (a JOIN b ON x) ON y`.
            (Keyword::MATCHED, Some(start)) if source.is_join && start < source.end => {
                source.is_join = false;
                let end = source.end;
                self.insert(end, [Token::RParen]);
                self.insert(start, [Token::LParen]);
            }
            (Keyword::THEN, _) if self.cursor.eat("then insert default values") => {
                self.emit([keyword("THEN"), keyword("INSERT")]);
                self.emit([Token::LParen, quote(DEFAULT_VALUES), Token::RParen]);
                self.emit([keyword("VALUES"), Token::LParen, keyword("NULL"), Token::RParen]);
            }
            (Keyword::OVERRIDING, _) if self.cursor.is_at("overriding user value") => {
                return Err(self.cursor.refuse("OVERRIDING USER VALUE", "Omit the column."));
            }
            // The clause becomes a marker at the end of the column list, which is added if absent.
            (Keyword::OVERRIDING, _) if self.cursor.eat("overriding system value") => {
                if *self.previous() == Token::RParen {
                    self.insert(self.output.len() - 1, [Token::Comma, quote(OVERRIDING_SYSTEM)]);
                } else {
                    self.emit([Token::LParen, quote(OVERRIDING_SYSTEM), Token::RParen]);
                }
            }
            _ => {}
        }
        Ok(())
    }
}
