//! A conservative search for the JWT claims that a SQL condition can read by name.

use aerodb_sql::CodeFacts;

use crate::catalog::sql::SqlSchema;

/// A condition and the functions that it can call.
pub(super) struct ReachableCode {
    facts: CodeFacts,
    /// Their SQL, in lowercase.
    text: String,
}

impl ReachableCode {
    pub(super) fn of(schema: &SqlSchema, condition: &str) -> Self {
        let mut facts = CodeFacts::of_expression(condition);
        schema.catalog().add_reachable_code(&mut facts);
        let mut code = Self { facts, text: condition.to_owned() };
        for function in schema.catalog().functions() {
            if code.calls(function.name().1) {
                code.text.push('\n');
                code.text.push_str(function.source());
            }
        }
        code.text.make_ascii_lowercase();
        code
    }

    fn calls(&self, name: &str) -> bool {
        self.facts.calls.iter().any(|call| call.name == name)
    }

    /// Whether it can read a claim as it was sent, as `auth.role()` and `auth.jwt()` do.
    pub(super) fn reads_token(&self) -> bool {
        ["jwt", "role", "email"].into_iter().any(|name| self.calls(name))
            || !self.facts.read_settings.is_empty()
    }

    pub(super) fn reads_claim(&self, name: &str) -> bool {
        let mut words = self.text.split(|it: char| !it.is_alphanumeric() && it != '_');
        self.reads_token() && words.any(|word| word == name)
    }

    /// Whether it can read `sub` as a UUID, with `auth.uid()` or a cast.
    pub(super) fn reads_user_id(&self) -> bool {
        let compact = self.text.replace(|it: char| it.is_whitespace() || it == '"', "");
        let casts = ["::uuid", "asuuid", "pg_catalog.uuid", "uuid("];
        self.calls("uid")
            || (self.reads_claim("sub") && casts.into_iter().any(|cast| compact.contains(cast)))
    }
}
