//! A printed expression, and the rules for parentheses around it.
//!
//! In the plain style, every operator prints its own parentheses: `((a + b) * c)`. In the pretty
//! style, an operator adds them only around the operands that need them: `(a + b) * c`.

use super::layout::{TextLayout, join_list};
use super::printer::DefinitionPrinter;
use super::scopes::ScopeColumn;
use super::types::ResolvedType;

/// The outermost syntax of an expression.
#[derive(Clone)]
pub(super) enum ExprForm {
    /// A string or `NULL` that has no type yet.
    Literal(Option<String>),
    /// A constant, with its text before any `::type`.
    Constant(String),
    Column(ScopeColumn),
    /// `relation.*`.
    WholeRow,
    /// `ROW(fields)`.
    Row(Vec<PrintedExpr>),
    /// `(row).field`.
    Field,
    Subscript,
    /// A call of a function.
    Call,
    /// Syntax that resembles a call, such as `COALESCE` and `CURRENT_DATE`.
    Construct,
    /// A cast that calls a function.
    Conversion,
    /// Anything else that never needs parentheses, such as `CASE`.
    Closed,
    /// `+` and `-` have the precedence 0, and `*`, `/` and `%` have 1.
    Arithmetic(u8),
    /// Another operator, or a test such as `IS NULL`.
    Operator,
    ScalarSubquery,
    /// `AND` or `NOT`.
    Conjunction,
    Disjunction,
    /// `value COLLATE name`.
    Collated,
    /// Anything that needs parentheses wherever it is an operand.
    Open,
}

/// The expression of which another one is an operand.
#[derive(Clone, Copy)]
pub(super) enum OperandOf {
    /// An arithmetic operator, whose operands need parentheses below this precedence.
    Arithmetic(u8),
    And,
    Or,
    Not,
    Other,
}

/// The text of an expression, with what an enclosing expression needs to know about it.
#[derive(Clone)]
pub(super) struct PrintedExpr {
    pub(super) text: TextLayout,
    /// The text without the outermost implicit casts, if there are any.
    pub(super) uncast_text: Option<TextLayout>,
    pub(super) form: ExprForm,
    /// The type that PostgreSQL gives the expression.
    pub(super) result: ResolvedType,
}

impl ExprForm {
    /// Whether the pretty style needs parentheses around it.
    pub(super) fn needs_parentheses(&self, parent: OperandOf) -> bool {
        use OperandOf::{And, Not, Or};
        match (self, parent) {
            (Self::Arithmetic(own), OperandOf::Arithmetic(needed)) => *own < needed,
            (Self::Arithmetic(_) | Self::Operator | Self::ScalarSubquery, _) => {
                !matches!(parent, And | Or | Not)
            }
            (Self::Conjunction, _) => !matches!(parent, And | Or),
            (Self::Disjunction, _) => !matches!(parent, Or),
            (Self::Open | Self::Collated, _) => true,
            _ => false,
        }
    }
}

impl PrintedExpr {
    pub(super) fn new(text: TextLayout, form: ExprForm, result: ResolvedType) -> Self {
        Self { text, uncast_text: None, form, result }
    }

    /// The text without implicit casts. PostgreSQL hides them where the context implies the type,
    /// as in a `WHERE` clause or a column default.
    pub(super) fn uncast(&self) -> &TextLayout {
        self.uncast_text.as_ref().unwrap_or(&self.text)
    }
}

pub(super) fn join_exprs(items: &[PrintedExpr]) -> TextLayout {
    join_list(items.iter().map(|item| &item.text))
}

pub(super) fn list_types(items: &[PrintedExpr]) -> Vec<ResolvedType> {
    items.iter().map(|item| item.result.clone()).collect()
}

impl DefinitionPrinter<'_> {
    /// The text of an operand, in parentheses if the pretty style needs them inside `parent`.
    pub(super) fn enclose(&self, operand: &PrintedExpr, parent: OperandOf) -> TextLayout {
        operand.text.parenthesize_if(self.is_pretty && operand.form.needs_parentheses(parent))
    }

    /// Like [`Self::enclose`], without the operand's implicit casts.
    pub(super) fn enclose_uncast(&self, operand: &PrintedExpr, parent: OperandOf) -> TextLayout {
        operand.uncast().parenthesize_if(self.is_pretty && operand.form.needs_parentheses(parent))
    }

    /// Builds a boolean expression from `text`, which the plain style puts in parentheses.
    pub(super) fn finish_test(&self, text: &TextLayout, form: ExprForm) -> PrintedExpr {
        PrintedExpr::new(text.parenthesize_if(!self.is_pretty), form, ResolvedType::named("bool"))
    }

    /// Adds a cast to `relation.*` in a list, where it would otherwise stand for all columns.
    pub(super) fn protect_row(&self, item: &PrintedExpr, text: &TextLayout) -> TextLayout {
        match item.form {
            ExprForm::WholeRow => layout![text, "::", self.print_type(&item.result)],
            _ => text.clone(),
        }
    }
}
