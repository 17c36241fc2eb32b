//! Prevents stack overflows by bounding, before parsing, the depth of the syntax tree that tokens
//! can form. `sqlparser` builds a *chain* of operators, such as `1 + 1 + ...`, in a loop that its
//! own recursion limit does not cover, but it copies and drops the tree recursively.
//!
//! The length of a chain in tokens is an upper bound of its depth. `sqlparser` reads most keywords
//! as names where it expects an operand, so a keyword is certain to end an expression only if it
//! follows an operand.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::tokens::locate;
use crate::base::SqlResult;
use crate::base::limits::{CHAIN_TOKENS_MAX, check_syntax_depth, too_complex};

/// Token counts since the last comma or set operator.
#[derive(Default)]
struct ExpressionChain {
    /// The number of completed operands of `AND` and `OR`.
    operands: usize,
    /// The length of the longest of those operands.
    longest_operand: usize,
    /// The tokens of the current operand.
    tokens: usize,
    /// The longest chain inside the brackets of the current operand.
    deepest_child: usize,
    /// `tokens` at the last `CASE`, unless an `END` has followed.
    case_start: Option<usize>,
    /// The longest arm of a `CASE` that `tokens` no longer counts.
    longest_arm: usize,
    /// An upper bound of the unfinished `CASE` expressions. Inside one, `AND` and `OR` do not end
    /// the operand.
    open_cases: usize,
    /// An upper bound of the `BETWEEN` operators that still expect their `AND`.
    open_betweens: usize,
}

impl ExpressionChain {
    /// The length of the longest operand, including the one that is being read.
    fn measure_operands(&self) -> usize {
        self.longest_operand.max(self.tokens + self.deepest_child + self.longest_arm)
    }
}

/// Token counts inside one pair of brackets.
#[derive(Default)]
struct BracketLevel {
    chain: ExpressionChain,
    set_operations: usize,
    /// The longest chain at this level so far, including those in nested brackets.
    longest: usize,
    /// Whether these are the parentheses of `OPERATOR(...)`.
    is_operator: bool,
}

fn find_keyword(token: &Token) -> Keyword {
    match token {
        Token::Word(word) => word.keyword,
        _ => Keyword::NoKeyword,
    }
}

/// Whether `token` is certain to complete an operand. The caller handles brackets.
fn ends_operand(previous: &Token, token: &Token) -> bool {
    use Keyword::{FALSE, NULL, NoKeyword, TRUE};
    match token {
        Token::Number(..) | Token::SingleQuotedString(_) | Token::Placeholder(_) => true,
        Token::Word(word) => {
            matches!(word.keyword, NoKeyword | NULL | TRUE | FALSE)
                || matches!(previous, Token::Period | Token::DoubleColon)
                || find_keyword(previous) == Keyword::AS
        }
        _ => false,
    }
}

/// Fails if `tokens` could form a tree that is too deep.
pub(super) fn check_chain_length(tokens: &[TokenWithSpan]) -> SqlResult<()> {
    let mut levels = vec![BracketLevel::default()];
    let mut previous = &Token::EOF;
    let mut follows_operand = false;
    for TokenWithSpan { token, span } in tokens {
        let is_closing = matches!(token, Token::RParen | Token::RBracket) && levels.len() > 1;
        let closed = levels.pop_if(|_| is_closing);
        let Some(level) = levels.last_mut() else { break };
        let chain = &mut level.chain;
        match find_keyword(token) {
            _ if *token == Token::Comma => *chain = ExpressionChain::default(),
            Keyword::CASE => {
                chain.case_start = Some(chain.tokens);
                chain.open_cases += 1;
            }
            // Unless it follows an operand, `END` can be a name, so the `CASE` counts as still
            // open.
            Keyword::END => {
                chain.case_start = None;
                chain.open_cases = chain.open_cases.saturating_sub(usize::from(follows_operand));
            }
            // The arms of a `CASE` are siblings in the tree, so only the longest one counts.
            Keyword::WHEN
                if matches!(previous, Token::Number(..) | Token::SingleQuotedString(_)) =>
            {
                if let Some(start) = chain.case_start {
                    chain.longest_arm = chain.longest_arm.max(chain.tokens - start);
                    chain.tokens = start;
                }
            }
            Keyword::BETWEEN => chain.open_betweens += 1,
            Keyword::AND | Keyword::OR if follows_operand && chain.open_cases == 0 => {
                if chain.open_betweens > 0 {
                    chain.open_betweens -= 1;
                } else {
                    *chain = ExpressionChain {
                        operands: chain.operands + 1,
                        longest_operand: chain.measure_operands(),
                        ..ExpressionChain::default()
                    };
                }
            }
            Keyword::UNION | Keyword::INTERSECT | Keyword::EXCEPT | Keyword::MINUS => {
                level.set_operations += 1;
                if follows_operand {
                    *chain = ExpressionChain::default();
                }
            }
            _ => {}
        }
        chain.tokens += 1;
        if let Some(child) = &closed {
            chain.deepest_child = chain.deepest_child.max(child.longest + child.set_operations);
        }
        level.longest = level.longest.max(chain.operands + chain.measure_operands());
        if level.longest + level.set_operations > CHAIN_TOKENS_MAX {
            return Err(too_complex("chain_tokens_max", CHAIN_TOKENS_MAX).at(locate(*span)));
        }
        if matches!(token, Token::LParen | Token::LBracket) {
            let is_operator = find_keyword(previous) == Keyword::OPERATOR;
            levels.push(BracketLevel { is_operator, ..BracketLevel::default() });
            check_syntax_depth(levels.len()).map_err(|error| error.at(locate(*span)))?;
        }
        // A closing bracket completes an operand, unless it ends `OPERATOR(...)`.
        follows_operand =
            closed.map_or_else(|| ends_operand(previous, token), |it| !it.is_operator);
        previous = token;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::check_chain_length;
    use crate::syntax::tokens::tokenize;

    #[test]
    fn long_lists_are_accepted_but_deep_operator_chains_are_refused() {
        for (item, is_list) in [
            (" or t.id = $1", true),
            (" and n between 1 and 2", true),
            (" union all select 1 as id", true),
            (" + 1 + or", false),
            (" operator(+) or", false),
            (" between 1 and 2", false),
            (" + case when true or true then 1 end", false),
        ] {
            let tokens = tokenize(&format!("select 1{}", item.repeat(1_500))).unwrap();
            assert_eq!(check_chain_length(&tokens).is_ok(), is_list, "{item}");
        }
    }
}
