//! The names that PostgreSQL generates for indexes.

use super::{IndexKey, ModelIndex};
use crate::syntax::tokens::{TokenKind, tokenize};

impl ModelIndex {
    /// The middle and the suffix of a generated name, such as `a_b` and `idx` in `t_a_b_idx`. An
    /// expression contributes the name of its function, or `expr`. The `included` columns follow.
    pub(crate) fn list_name_parts(&self, included: &[String]) -> (String, &'static str) {
        let name_key = |key: &IndexKey| match &tokenize(&key.source)[..] {
            _ if !key.is_expression => key.source.clone(),
            [function, open, .., close]
                if function.kind == TokenKind::Word && open.is("(") && close.is(")") =>
            {
                function.text.clone()
            }
            _ => "expr".to_owned(),
        };
        let mut parts: Vec<_> = self.keys.iter().map(name_key).collect();
        for column in included {
            let mut part = column.clone();
            let mut number = 0;
            while parts.contains(&part) {
                number += 1;
                part = format!("{column}{number}");
            }
            parts.push(part);
        }
        let label = if !self.is_constraint {
            "idx"
        } else if self.is_unique {
            "key"
        } else {
            "excl"
        };
        (parts.join("_"), label)
    }
}
