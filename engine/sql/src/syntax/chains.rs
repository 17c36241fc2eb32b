//! Bounds the depth of any tree that tokens can form. `sqlparser` builds chains of operators in a
//! loop, but copies and drops them recursively.
//!
//! It also reads most keywords as names where an operand is expected, so a word is certain to end
//! an expression only if it follows an operand.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::tokens::locate;
use crate::base::SqlResult;
use crate::base::limits::{CHAIN_TOKENS_MAX, check_syntax_depth, too_complex};

/// What counts in a list that `AND`, `OR` or set operators join.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ListWeight {
    /// Its items, and the tokens of the longest one.
    Items,
    /// All its tokens, as on nodes below feature level 11.
    Tokens,
}

/// Token counts since the last comma or set operator.
#[derive(Default)]
struct ExpressionChain {
    /// The operands of `AND` and `OR` that have ended, and the length of the longest.
    operands: usize,
    longest_operand: usize,
    /// The tokens of the current operand.
    tokens: usize,
    /// The longest chain in its brackets.
    deepest_child: usize,
    /// `tokens` at the last `CASE`, unless an `END` has followed.
    case_start: Option<usize>,
    /// The longest arm of a `CASE` that `tokens` no longer counts.
    longest_arm: usize,
    /// Upper bounds of the constructs within which `AND` or `OR` does not end the operand.
    open_cases: usize,
    open_betweens: usize,
}

impl ExpressionChain {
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

/// Whether `token`, which is no bracket, is certain to complete an operand.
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
pub(super) fn check_chain_length(tokens: &[TokenWithSpan], weight: ListWeight) -> SqlResult<()> {
    let mut levels = vec![BracketLevel::default()];
    let mut previous = &Token::EOF;
    let mut follows_operand = false;
    for TokenWithSpan { token, span } in tokens {
        let is_closing = matches!(token, Token::RParen | Token::RBracket) && levels.len() > 1;
        let closed = levels.pop_if(|_| is_closing);
        let Some(level) = levels.last_mut() else { break };
        let chain = &mut level.chain;
        let can_end_item = follows_operand && weight == ListWeight::Items;
        match find_keyword(token) {
            _ if *token == Token::Comma => *chain = ExpressionChain::default(),
            Keyword::CASE => {
                chain.case_start = Some(chain.tokens);
                chain.open_cases += 1;
            }
            Keyword::END => {
                chain.case_start = None;
                chain.open_cases = chain.open_cases.saturating_sub(usize::from(follows_operand));
            }
            // The arms are siblings.
            Keyword::WHEN
                if matches!(previous, Token::Number(..) | Token::SingleQuotedString(_)) =>
            {
                if let Some(start) = chain.case_start {
                    chain.longest_arm = chain.longest_arm.max(chain.tokens - start);
                    chain.tokens = start;
                }
            }
            Keyword::BETWEEN => chain.open_betweens += 1,
            Keyword::AND | Keyword::OR if can_end_item && chain.open_cases == 0 => {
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
                if can_end_item {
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
        follows_operand =
            closed.map_or_else(|| ends_operand(previous, token), |it| !it.is_operator);
        previous = token;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::{ListWeight, check_chain_length};
    use crate::syntax::tokens::tokenize;

    #[test]
    fn only_the_items_of_a_list_are_measured_separately() {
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
            assert_eq!(check_chain_length(&tokens, ListWeight::Items).is_ok(), is_list, "{item}");
            assert!(check_chain_length(&tokens, ListWeight::Tokens).is_err(), "{item}");
        }
    }
}
