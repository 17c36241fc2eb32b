//! Prints expressions closely enough to PostgreSQL that the patterns of migrations match them.

use crate::syntax::tokens::{SqlToken, TokenCursor, TokenKind, tokenize};

const KEYWORDS: &str = "all and any array case coalesce distinct else end exists from in is join \
                        not null on or select then when where";
const COMPARISONS: [&str; 4] = ["<", ">", "=", "!"];

/// Keywords are in uppercase, and comparisons have spaces around them. If all operands are text,
/// lists of literals are arrays. The result means the same as `expression`.
pub(super) fn normalize_expression(expression: &str, is_text: bool) -> String {
    let tokens = tokenize(expression);
    let is_comparison = |it: &SqlToken| COMPARISONS.iter().any(|symbol| it.is(symbol));
    let is_operand = |it: &SqlToken| it.kind != TokenKind::Symbol || it.is("(") || it.is(")");
    let (mut printed, mut closers, mut at) = (String::new(), Vec::new(), 0);
    while let Some(token) = tokens.get(at) {
        let (previous, next) = (at.checked_sub(1).map(|it| &tokens[it]), tokens.get(at + 1));
        // The characters of other operators, such as `->>`, are separate tokens too.
        let joins_operator =
            |range: &[SqlToken]| range.iter().any(|it| !is_comparison(it) && !is_operand(it));
        let has_space = previous.is_some_and(|previous| {
            let is_boundary = (is_comparison(token)
                && is_operand(previous)
                && !joins_operator(&tokens[at..tokens.len().min(at + 2)]))
                || (is_comparison(previous)
                    && is_operand(token)
                    && !joins_operator(&tokens[at.saturating_sub(3)..at]));
            (previous.end < token.offset && !previous.is("(") && !token.is(")"))
                || is_boundary
                || previous.is(",")
        });
        printed.extend(has_space.then_some(' '));
        let mut rest = TokenCursor(&tokens[at..]);
        let is_list = is_text
            && rest.eat_any(&["in (", "not in ("])
            && rest.0.first().is_some_and(|it| it.kind == TokenKind::Literal);
        if is_list {
            printed.push_str(if token.is("in") { "= ANY (ARRAY[" } else { "<> ALL (ARRAY[" });
            closers.push("])");
            at = tokens.len() - rest.0.len();
            continue;
        }
        let source = &expression[token.offset..token.end];
        if token.is(")") {
            printed.push_str(closers.pop().unwrap_or(source));
        } else if token.kind == TokenKind::Word && KEYWORDS.split(' ').any(|word| token.is(word)) {
            printed.push_str(&source.to_uppercase());
        } else {
            closers.extend(token.is("(").then_some(")"));
            printed.push_str(source);
        }
        let is_item = closers.last() == Some(&"])") && !next.is_some_and(|it| it.is(":"));
        printed.extend((token.kind == TokenKind::Literal && is_item).then_some("::text"));
        at += 1;
    }
    printed
}

#[cfg(test)]
mod tests {
    use super::normalize_expression;

    #[test]
    fn keywords_comparisons_and_lists_are_normalized() {
        let printed = normalize_expression("( a is\n not null or b>=1) and c->>'d' <> ''", false);
        assert_eq!(printed, "(a IS NOT NULL OR b >= 1) AND c->>'d' <> ''");
        let printed = normalize_expression("kind in ('a','b')", true);
        assert_eq!(printed, "kind = ANY (ARRAY['a'::text, 'b'::text])");
    }
}
