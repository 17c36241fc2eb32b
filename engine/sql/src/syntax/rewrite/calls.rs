//! Rewrites the syntax of window frames and string functions that `sqlparser` lacks.
//!
//! `EXCLUDE` becomes a part of the frame's last offset: `1 FOLLOWING EXCLUDE TIES` is read as
//! `1 OR "exclude ties" FOLLOWING`. `SUBSTRING(a SIMILAR b ESCAPE c)` becomes its older spelling,
//! `SUBSTRING(a FROM b FOR c)`, and so does `SUBSTRING(a FOR c FROM b)`.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::syntax::MARKER_PREFIX;
use crate::syntax::tokens::{TokenCursor, is_token};
use crate::syntax::window_frame::FrameExclusion;

/// The `EXCLUDE` clauses. Each is replaced by a marker with the same words.
pub(in crate::syntax) const EXCLUSIONS: [(&str, FrameExclusion); 4] = [
    (marker!("exclude current row"), FrameExclusion::CurrentRow),
    (marker!("exclude group"), FrameExclusion::Group),
    (marker!("exclude ties"), FrameExclusion::Ties),
    (marker!("exclude no others"), FrameExclusion::NoOthers),
];
/// The offsets that stand for `CURRENT ROW` and `UNBOUNDED` before `EXCLUDE`.
pub(in crate::syntax) const CURRENT_ROW: &str = marker!("current row");
pub(in crate::syntax) const UNBOUNDED_OFFSET: &str = marker!("unbounded offset");

/// The `FOR length` clause of an unfinished `SUBSTRING` call.
struct LengthClause {
    /// The number of open parentheses around the clause.
    depth: usize,
    /// Its positions in the output. The range stays empty unless `FROM` follows the clause.
    tokens: std::ops::Range<usize>,
}

fn quote(name: &str) -> Token {
    Token::make_word(name, Some('"'))
}

fn find_keyword(token: Option<&TokenWithSpan>) -> Keyword {
    match token.map(|it| &it.token) {
        Some(Token::Word(word)) => word.keyword,
        _ => Keyword::NoKeyword,
    }
}

/// If the end of a frame and `EXCLUDE` are next, consumes them and returns their replacement.
fn read_exclusion(cursor: &mut TokenCursor<'_>) -> Option<Vec<Token>> {
    let mut ahead = cursor.clone();
    let mut tokens = Vec::new();
    // `CURRENT ROW` and `UNBOUNDED` have no offset to carry the clause, so they get a placeholder:
    // `CURRENT ROW EXCLUDE TIES` becomes `"current row" OR "exclude ties" FOLLOWING`.
    let mut side = "following";
    if ahead.eat("current row") {
        tokens.push(quote(CURRENT_ROW));
    } else {
        tokens.extend(ahead.eat("unbounded").then(|| quote(UNBOUNDED_OFFSET)));
        side = ahead.eat_any(&["preceding", "following"])?;
    }
    let (clause, _) = EXCLUSIONS.into_iter().find(|it| ahead.eat(&it.0[MARKER_PREFIX.len()..]))?;
    if !ahead.is_at(")") {
        return None;
    }
    *cursor = ahead;
    tokens.extend([Token::make_keyword("OR"), quote(clause), Token::make_keyword(side)]);
    Some(tokens)
}

/// Rewrites one statement whose nesting has been checked.
pub(in crate::syntax) fn rewrite_calls(tokens: &[TokenWithSpan]) -> Vec<TokenWithSpan> {
    use Keyword::*;
    let mut cursor = TokenCursor::new(tokens);
    let mut output: Vec<TokenWithSpan> = Vec::with_capacity(tokens.len());
    // The keyword before each open parenthesis. `SUBSTRING` changes to `SIMILAR` at that word.
    let mut groups = Vec::new();
    let mut lengths: Vec<LengthClause> = Vec::new();
    while let Some(next) = cursor.rest.first() {
        let keyword = find_keyword(Some(next));
        if matches!(keyword, CURRENT | UNBOUNDED | PRECEDING | FOLLOWING)
            && let Some(replacement) = read_exclusion(&mut cursor)
        {
            output.extend(replacement.into_iter().map(|it| TokenWithSpan::new(it, next.span)));
            continue;
        }
        cursor.advance();
        let previous = find_keyword(output.last());
        let group = groups.last().copied();
        // A frame is inside `OVER (...)` or `WINDOW w AS (...)`.
        let can_be_offset = matches!(group, Some(OVER | AS))
            && matches!(previous, ROWS | RANGE | GROUPS | BETWEEN | AND);
        let mut token = next.token.clone();
        match (&next.token, keyword) {
            (Token::LParen, _) => groups.push(previous),
            (Token::RParen, _) => {
                // Move a `FOR` clause behind the `FROM` clause that follows it.
                while let Some(clause) = lengths.pop_if(|it| it.depth == groups.len()) {
                    output[clause.tokens.start..].rotate_left(clause.tokens.len());
                }
                groups.pop();
            }
            (_, FOR) if group == Some(SUBSTRING) => {
                let tokens = output.len()..output.len();
                lengths.push(LengthClause { depth: groups.len(), tokens });
            }
            // `FROM` ends a `FOR` clause, unless it belongs to `IS DISTINCT FROM`.
            (_, FROM) if previous != DISTINCT => {
                if let Some(clause) = lengths.last_mut().filter(|it| it.depth == groups.len()) {
                    clause.tokens.end = output.len();
                }
            }
            // `sqlparser` would take a plain string for an interval, and allow no cast after it.
            (Token::SingleQuotedString(text), _) if can_be_offset => {
                token = Token::EscapedStringLiteral(text.clone());
            }
            // Unless it starts a frame bound, `unbounded` is an ordinary name.
            (_, UNBOUNDED) if !["preceding", "following"].iter().any(|it| cursor.is_at(it)) => {
                token = quote("unbounded");
            }
            (_, SIMILAR) if group == Some(SUBSTRING) && !is_token(cursor.peek(), "to") => {
                groups.pop();
                groups.push(SIMILAR);
                token = Token::make_keyword("FROM");
            }
            (_, ESCAPE) if group == Some(SIMILAR) => token = Token::make_keyword("FOR"),
            _ => {}
        }
        output.push(TokenWithSpan::new(token, next.span));
    }
    output
}
