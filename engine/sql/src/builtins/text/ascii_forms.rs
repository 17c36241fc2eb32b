//! Under the collation `C`, only ASCII characters have a case or belong to a character class. Each
//! function that depends on this has an *ASCII form*, which the binder selects. It has the same
//! body, which reads `CallContext::has_ascii_rules`.

use crate::builtins::{BuiltInFunction, FunctionRegistry, TypePattern};
use crate::value::{SqlType, TextOrder};

/// The functions and operators that have an ASCII form, besides `regexp_*`.
const NAMES: [&str; 11] =
    ["casefold", "initcap", "lower", "upper", "substring", "~~*", "!~~*", "~", "~*", "!~", "!~*"];

impl FunctionRegistry {
    pub(in crate::builtins) fn add_ascii_forms(&mut self) {
        for (name, overloads) in &mut self.functions {
            if !NAMES.contains(&name.as_str()) && !name.starts_with("regexp_") {
                continue;
            }
            for function in overloads {
                let first = function.parameters.first().map(|it| &it.pattern);
                if matches!(first, Some(TypePattern::Exact(SqlType::Text))) {
                    let form = BuiltInFunction { has_ascii_rules: true, ..function.clone() };
                    function.ascii_form = Some(Box::new(form));
                }
            }
        }
    }
}

impl BuiltInFunction {
    /// The form to call for arguments with these collations.
    pub(crate) fn choose_form(&self, collations: impl Iterator<Item = TextOrder>) -> &Self {
        let Some(ascii_form) = self.ascii_form.as_deref() else { return self };
        let common = collations.max().unwrap_or_default();
        if common.to_implicit() == TextOrder::Bytes { ascii_form } else { self }
    }

    /// Whether `called` is this function or its ASCII form.
    pub(crate) fn has_form(&self, called: &Self) -> bool {
        self == called || self.ascii_form.as_deref() == Some(called)
    }
}
