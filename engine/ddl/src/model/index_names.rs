//! The names that PostgreSQL generates for indexes.

use super::{IndexKey, ModelIndex};
use crate::syntax::tokens::{TokenKind, tokenize};

impl ModelIndex {
    /// The keys and the label that follow the table in a generated name.
    pub(crate) fn list_name_parts(&self) -> (String, &'static str) {
        let name_key = |key: &IndexKey| match &tokenize(&key.source)[..] {
            _ if !key.is_expression => key.source.clone(),
            [function, open, .., close]
                if function.kind == TokenKind::Word && open.is("(") && close.is(")") =>
            {
                function.text.clone()
            }
            _ => "expr".to_owned(),
        };
        let parts: Vec<_> = self.keys.iter().map(name_key).collect();
        let label = match (self.is_constraint, self.is_unique) {
            (false, _) => "idx",
            (true, true) => "key",
            (true, false) => "excl",
        };
        (parts.join("_"), label)
    }
}
