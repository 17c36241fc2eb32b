//! Checks which sequences a *scoped key* may use. That is an API key that is limited to certain
//! collections. It may use the sequences of its own tables, and those that are granted to it.

use aerodb_proto::{SqlGrantObject, SqlSequence, SqlSequenceDeclaration};
use aerodb_sql::base::sqlstate;
use aerodb_sql::{CodeFacts, RowOperation, SqlError, SqlResult};

use super::host::OverlayHost;
use crate::catalog::credential::{AccessOperation, Principal};

/// Whether the grants on `sequence` allow `operation` to every scoped key.
fn is_granted(sequence: &SqlSequenceDeclaration, operation: RowOperation) -> bool {
    let access = sequence.read_access();
    let is_held = |roles: &[&str], privileges: &[&str]| {
        access.list_granted(SqlGrantObject::Relation).any(|grant| {
            roles.contains(&grant.role.as_str()) && privileges.contains(&grant.privilege.as_str())
        })
    };
    if operation == RowOperation::Insert {
        // A key may also call `nextval` wherever anonymous callers may, which is the default.
        is_held(&["public", "scoped_key", "anon"], &["usage", "update"])
    } else {
        is_held(&["public", "scoped_key"], &["update"])
    }
}

impl OverlayHost<'_, '_> {
    /// Fails if the caller is a scoped key that may not use the sequence `name`. `operation` is
    /// `Insert` for `nextval`, and `Update` for `setval`.
    pub(super) fn check_sequence_scope(
        &mut self,
        name: &str,
        operation: RowOperation,
    ) -> SqlResult<()> {
        let Some(key @ Principal::Scoped(_)) = self.principal() else { return Ok(()) };
        // A name that is not a sequence is an ID counter, which no scoped key can change directly.
        let Some(sequence) = self.schema.sequence(name) else { return Ok(()) };
        let usage = (name.to_owned(), operation);
        if self.sequences_in_scope.contains(&usage) {
            return Ok(());
        }
        if !self.is_in_scope(key, sequence, operation) {
            let message = format!("permission denied for sequence {name}");
            let mut error = SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message);
            error.hint = Some("Add its table to the key, or grant it to scoped_key.".to_owned());
            return Err(error);
        }
        self.sequences_in_scope.push(usage);
        Ok(())
    }

    /// Whether `key` may use `sequence`. It may if it can update the table that owns the sequence,
    /// or if a grant allows it. For `nextval`, the right to insert is enough, and so is a call in a
    /// column default of any table that the key can write.
    fn is_in_scope(
        &self,
        key: &Principal,
        sequence: &SqlSequence,
        operation: RowOperation,
    ) -> bool {
        let is_nextval = operation == RowOperation::Insert;
        let is_same = |declared: &&SqlSequenceDeclaration| {
            let name = declared.name.as_ref();
            name.is_some_and(|it| it.schema == sequence.schema && it.name == sequence.name)
        };
        let catalog = self.writer.overlay.catalog();
        // The sequence's declaration has its grants. It is stored with the table that owns the
        // sequence, or else with the shared definitions. The loop that looks for it also collects
        // the tables that the key can write, because their owned sequences are always in scope.
        let shared = catalog.sql_definitions().and_then(|all| all.declaration.as_ref());
        let mut declared = shared.and_then(|it| it.sequences.iter().find(is_same));
        let mut writable_tables = Vec::new();
        for collection in catalog.iter().filter(|it| it.dropped().is_none()) {
            let Some(table) = &collection.sql_table else { continue };
            let owned = table.declaration.iter().flat_map(|it| &it.sequences).find(is_same);
            if key.may(AccessOperation::Update, &collection.name)
                || (is_nextval && key.may(AccessOperation::Insert, &collection.name))
            {
                if owned.is_some() {
                    return true;
                }
                writable_tables.push(table);
            }
            declared = declared.or(owned);
        }
        // An earlier version's sequences have no declarations, and thus no grants, until they are
        // converted. `nextval` is then allowed, and `setval` is not.
        if declared.map_or(is_nextval, |it| is_granted(it, operation)) {
            return true;
        }
        if !is_nextval {
            return false;
        }

        // Allow `nextval` if a column default of a writable table calls it,
        // directly or through a function.
        let mut defaults = CodeFacts::default();
        let columns = writable_tables.iter().flat_map(|table| &table.columns);
        for column in columns.filter(|column| !column.expression.is_empty()) {
            defaults.merge(&CodeFacts::of_expression(&column.expression));
        }
        self.schema.catalog().add_called_code(&mut defaults);
        defaults.can_advance(&sequence.schema, &sequence.name)
    }
}
