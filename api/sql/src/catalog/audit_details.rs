//! Describes statements for the audit log. Admins who cannot read documents or secrets can read
//! that log, so it gets no literals.

use aerodb_api_core::redaction::{RedactedValues, redact_literals};
use aerodb_ddl::{ScriptStatement, StatementKind};
use serde_json::{Value, json};

/// Statements that one audit entry lists.
const AUDITED_STATEMENTS_MAX: usize = 200;
/// Characters of a statement in an audit entry.
const AUDITED_CHARACTERS_MAX: usize = 500;

/// The statements of one transaction.
#[derive(Clone, Default)]
pub(crate) struct AuditedStatements {
    listed: Vec<std::sync::Arc<str>>,
    count: usize,
    has_definitions: bool,
}

impl AuditedStatements {
    pub(crate) fn push(&mut self, statement: &ScriptStatement<'_>) {
        let is_definition = statement.kind == StatementKind::Definition;
        self.has_definitions |= is_definition;
        self.count += 1;
        if self.listed.len() < AUDITED_STATEMENTS_MAX {
            let values = if is_definition { RedactedValues::Strings } else { RedactedValues::All };
            let redacted = redact_literals(statement.text, values);
            let words: Vec<&str> = redacted.split_whitespace().collect();
            let shortened: String = words.join(" ").chars().take(AUDITED_CHARACTERS_MAX).collect();
            self.listed.push(shortened.into());
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.count
    }

    pub(crate) fn has_definitions(&self) -> bool {
        self.has_definitions
    }

    /// The `detail` of the entry.
    pub(crate) fn describe(&self) -> Value {
        let listed: Vec<&str> = self.listed.iter().map(|it| &**it).collect();
        json!({ "statements": listed, "count": self.count })
    }
}
