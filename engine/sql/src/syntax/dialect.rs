//! `sqlparser`'s PostgreSQL dialect, with a bound on backtracking and corrections for the syntax
//! that it would read differently than PostgreSQL.

use std::any::TypeId;
use std::cell::Cell;

use sqlparser::ast::{Expr, Ident, ObjectNamePart, UnaryOperator};
use sqlparser::dialect::{BindPlaceholderStyle, Dialect, PostgreSqlDialect, Precedence};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::rewrite::normalize::{ALL_ELEMENTS, ANY_ELEMENT};
use super::time_syntax::{is_at_local, parse_at_local, parse_rounded_interval};
use super::tokens::is_token;

/// Uses of `ISNULL` and `AT LOCAL` in one statement.
const POSTFIX_OPERATORS_MAX: usize = 100;

/// The dialect for every parser of expressions. By default, it does not bound backtracking.
#[derive(Debug)]
pub struct MeteredDialect {
    /// How many more expressions the parser may start.
    pub(super) attempts_left: Cell<usize>,
    /// The `ISNULL` and `AT LOCAL` operators so far.
    postfix_operators: Cell<usize>,
    /// Whether the tokenizer decodes `U&` strings itself.
    decodes_unicode: bool,
}

impl Default for MeteredDialect {
    fn default() -> Self {
        Self {
            attempts_left: Cell::new(usize::MAX),
            postfix_operators: Cell::new(0),
            decodes_unicode: true,
        }
    }
}

/// Whether the tokens are `U&"name"`, which `sqlparser` would read as `u & "name"`.
pub(super) fn is_unicode_name([prefix, ampersand, name]: [&TokenWithSpan; 3]) -> bool {
    is_token(&prefix.token, "u")
        && ampersand.token == Token::Ampersand
        && matches!(&name.token, Token::Word(word) if word.quote_style.is_some())
        && (prefix.span.end, ampersand.span.end) == (ampersand.span.start, name.span.start)
}

/// Consumes `OPERATOR(pg_catalog.-)` up to its closing parenthesis, if it names a prefix operator.
fn read_qualified_prefix(parser: &mut Parser) -> Option<UnaryOperator> {
    let peek = |at: usize| &parser.peek_nth_token_ref(at).token;
    if !is_token(peek(0), "operator") || *peek(1) != Token::LParen {
        return None;
    }
    let at = if is_token(peek(2), "pg_catalog") && *peek(3) == Token::Period { 4 } else { 2 };
    let operator = match peek(at) {
        _ if *peek(at + 1) != Token::RParen => return None,
        Token::Minus => UnaryOperator::Minus,
        Token::Plus => UnaryOperator::Plus,
        Token::AtSign => UnaryOperator::PGAbs,
        Token::PGSquareRoot => UnaryOperator::PGSquareRoot,
        Token::PGCubeRoot => UnaryOperator::PGCubeRoot,
        Token::Tilde => UnaryOperator::BitwiseNot,
        Token::DoubleExclamationMark => UnaryOperator::PGPrefixFactorial,
        _ => return None,
    };
    (0..=at).for_each(|_| parser.advance_token());
    Some(operator)
}

impl MeteredDialect {
    /// The dialect that leaves `U&` strings to `unicode_strings`.
    pub(super) fn for_tokenizer() -> Self {
        Self { decodes_unicode: false, ..Self::default() }
    }

    /// Parses the operands that start with a quantifier or with `[A]SYMMETRIC`, and the empty
    /// grouping set.
    fn parse_special_operand(&self, parser: &mut Parser) -> Option<Result<Expr, ParserError>> {
        let next = parser.peek_token_ref();
        let Token::Word(word) = &next.token else {
            let is_empty = parser.consume_tokens(&[Token::LParen, Token::RParen]);
            return is_empty.then(|| Ok(Expr::Tuple(Vec::new())));
        };
        let is_quantifier = [ANY_ELEMENT, ALL_ELEMENTS].contains(&word.value.as_str());
        let is_bound = matches!(word.keyword, Keyword::SYMMETRIC | Keyword::ASYMMETRIC)
            && is_token(&parser.get_current_token().token, "between");
        if !is_quantifier && !is_bound {
            return None;
        }
        let prefix = word.to_ident(next.span);
        parser.advance_token();
        let operand = if is_quantifier {
            parser.parse_prefix()
        } else {
            parser.parse_subexpr(self.prec_value(Precedence::Between))
        };
        Some(operand.map(|operand| Expr::Prefixed { prefix, value: Box::new(operand) }))
    }
}

/// Forwards the methods that `PostgreSqlDialect` overrides.
macro_rules! forward {
    ($($name:ident($($argument:ident: $type:ty),*) -> $result:ty;)*) => {$(
        fn $name(&self, $($argument: $type),*) -> $result {
            PostgreSqlDialect {}.$name($($argument),*)
        }
    )*};
}

impl Dialect for MeteredDialect {
    fn parse_prefix(&self, parser: &mut Parser) -> Option<Result<Expr, ParserError>> {
        let Some(left) = self.attempts_left.get().checked_sub(1) else {
            return Some(Err(ParserError::RecursionLimitExceeded));
        };
        self.attempts_left.set(left);
        if let Some(interval) = parse_rounded_interval(parser) {
            return Some(interval);
        }
        if is_unicode_name([0, 1, 2].map(|at| parser.peek_nth_token_ref(at))) {
            let message = "U& names are not supported: write the characters themselves";
            return Some(Err(ParserError::ParserError(message.to_owned())));
        }
        if let Some(operand) = self.parse_special_operand(parser) {
            return Some(operand);
        }
        if let Some(call) = super::sql_json::parse_sql_json(parser) {
            return Some(call);
        }
        let qualified = read_qualified_prefix(parser);
        let (op, precedence) = match &parser.peek_token_ref().token {
            // Parse `NOT EXISTS (...) op x` as `NOT (EXISTS (...) op x)`. `sqlparser` would apply
            // `NOT` first.
            not if is_token(not, "not")
                && is_token(&parser.peek_nth_token_ref(1).token, "exists") =>
            {
                (UnaryOperator::Not, Precedence::UnaryNot)
            }
            // Give these prefix operators the precedence that they have in PostgreSQL.
            Token::Minus => (UnaryOperator::Minus, Precedence::AtTz),
            Token::AtSign => (UnaryOperator::PGAbs, Precedence::PgOther),
            Token::PGSquareRoot => (UnaryOperator::PGSquareRoot, Precedence::PgOther),
            Token::PGCubeRoot => (UnaryOperator::PGCubeRoot, Precedence::PgOther),
            Token::Tilde => (UnaryOperator::BitwiseNot, Precedence::PgOther),
            _ => (qualified?, Precedence::PgOther),
        };
        parser.advance_token();
        let operand = parser.parse_subexpr(self.prec_value(precedence));
        Some(operand.map(|mut operand| {
            if let (UnaryOperator::Not, Expr::Exists { negated, .. }) = (&op, &mut operand) {
                *negated = true;
                return operand;
            }
            Expr::UnaryOp { op, expr: Box::new(operand) }
        }))
    }

    fn parse_infix(
        &self,
        parser: &mut Parser,
        operand: &Expr,
        _: u8,
    ) -> Option<Result<Expr, ParserError>> {
        if !is_token(&parser.peek_token_ref().token, "isnull") && !is_at_local(parser) {
            return None;
        }
        // Each of these operators copies its operand, so a chain takes quadratic time.
        self.postfix_operators.set(self.postfix_operators.get() + 1);
        if self.postfix_operators.get() > POSTFIX_OPERATORS_MAX {
            let message = format!(
                "more than {POSTFIX_OPERATORS_MAX} uses of ISNULL or AT LOCAL: write IS NULL or \
                 AT TIME ZONE"
            );
            return Some(Err(ParserError::ParserError(message)));
        }
        if is_at_local(parser) {
            return Some(Ok(parse_at_local(parser, operand.clone())));
        }
        parser.advance_token();
        Some(Ok(Expr::IsNull(Box::new(operand.clone()))))
    }

    fn get_next_precedence(&self, parser: &Parser) -> Option<Result<u8, ParserError>> {
        match &parser.peek_token_ref().token {
            word if is_token(word, "isnull") => Some(Ok(self.prec_value(Precedence::Is))),
            _ if is_at_local(parser) => Some(Ok(self.prec_value(Precedence::AtTz))),
            word if is_token(word, "operator") => Some(Ok(self.prec_value(Precedence::PgOther))),
            Token::Tilde
            | Token::TildeAsterisk
            | Token::ExclamationMarkTilde
            | Token::ExclamationMarkTildeAsterisk
            | Token::DoubleTilde
            | Token::DoubleTildeAsterisk
            | Token::ExclamationMarkDoubleTilde
            | Token::ExclamationMarkDoubleTildeAsterisk
            | Token::Spaceship
            | Token::TwoWayArrow => Some(Ok(self.prec_value(Precedence::PgOther))),
            _ => PostgreSqlDialect {}.get_next_precedence(parser),
        }
    }

    fn supports_unicode_string_literal(&self) -> bool {
        self.decodes_unicode
    }

    /// In `a >/* comment */ b`, the operator ends before the comment.
    fn is_custom_operator_part(&self, character: char) -> bool {
        character != '/' && PostgreSqlDialect {}.is_custom_operator_part(character)
    }

    /// A keyword is a column label without `AS`, unless it can end a select list.
    fn is_column_alias(&self, keyword: &Keyword, _: &mut Parser) -> bool {
        use Keyword::*;
        let ends = [
            FROM, INTO, WHERE, GROUP, HAVING, WINDOW, ORDER, LIMIT, OFFSET, FETCH, FOR, UNION,
            INTERSECT, EXCEPT, ON, RETURNING, WITH,
        ];
        !ends.contains(keyword)
    }

    fn is_identifier_generating_function_name(&self, name: &Ident, _: &[ObjectNamePart]) -> bool {
        name.value == super::rewrite::enclose::ASSIGNED_PART
    }

    forward! {
        dialect() -> TypeId;
        identifier_quote_style(identifier: &str) -> Option<char>;
        ordered_bind_placeholder_style() -> Option<BindPlaceholderStyle>;
        is_delimited_identifier_start(character: char) -> bool;
        is_identifier_start(character: char) -> bool;
        is_identifier_part(character: char) -> bool;
        is_reserved_for_identifier(keyword: Keyword) -> bool;
        is_table_alias(keyword: &Keyword, parser: &mut Parser) -> bool;
        supports_string_literal_column_alias(is_explicit: bool) -> bool;
        supports_string_literal_table_alias(is_explicit: bool) -> bool;
        prec_value(precedence: Precedence) -> u8;
        is_interval_qualifier(keyword: Keyword) -> bool;
        is_custom_type_typed_string(keyword: Keyword, is_qualified: bool) -> bool;
        supports_cte_materialization() -> bool;
        supports_filter_during_aggregation() -> bool;
        supports_group_by_expr() -> bool;
        supports_drop_group() -> bool;
        supports_alter_user_as_alter_role() -> bool;
        supports_create_group() -> bool;
        supports_create_role_if_not_exists() -> bool;
        allow_extract_custom() -> bool;
        allow_extract_single_quotes() -> bool;
        supports_create_index_with_clause() -> bool;
        supports_sql_option_without_value() -> bool;
        supports_explain_with_utility_options() -> bool;
        supports_listen_notify() -> bool;
        supports_exclude_constraint() -> bool;
        supports_factorial_operator() -> bool;
        supports_bitwise_shift_operators() -> bool;
        supports_tilde_like_match_operator() -> bool;
        supports_comparison_in_between_low_bound() -> bool;
        supports_comment_on() -> bool;
        supports_load_extension() -> bool;
        supports_named_fn_args_with_colon_operator() -> bool;
        supports_named_fn_args_with_expr_name() -> bool;
        supports_named_fn_args_with_assignment_operator() -> bool;
        supports_empty_projections() -> bool;
        supports_nested_comments() -> bool;
        supports_copy_from_stdin_data() -> bool;
        supports_string_escape_constant() -> bool;
        supports_numeric_literal_underscores() -> bool;
        supports_non_decimal_integer_literals() -> bool;
        supports_array_typedef_with_brackets() -> bool;
        supports_geometric_types() -> bool;
        supports_order_by_using_operator() -> bool;
        supports_set_names() -> bool;
        supports_alter_column_type_using() -> bool;
        supports_left_associative_joins_without_parens() -> bool;
        supports_notnull_operator() -> bool;
        supports_interval_options() -> bool;
        supports_insert_table_alias() -> bool;
        supports_create_table_like_parenthesized() -> bool;
        supports_select_wildcard_with_alias() -> bool;
        supports_comma_separated_trim() -> bool;
        supports_xml_expressions() -> bool;
        supports_aliased_function_args() -> bool;
        supports_comment_optimizer_hint() -> bool;
        supports_add_column_if_not_exists() -> bool;
        supports_attach_partition_of() -> bool;
        supports_detach_partition_of() -> bool;
        supports_table_inheritance_markers() -> bool;
        supports_column_generic_options() -> bool;
    }
}
