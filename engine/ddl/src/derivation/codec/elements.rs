//! Converts names, types, checks, policies and sequences between the model and protobuf.
//! Both the records of tables and the shared record contain these.

use aerodb_proto::{
    SqlCheckDeclaration, SqlName, SqlPolicyDeclaration, SqlSequenceDeclaration, SqlTypeName,
};
use aerodb_sql::base::sqlstate;
use aerodb_sql::{FullName, SqlError, SqlResult};

use super::access::{decode_grants, encode_relation_access};
use crate::model::DefinitionModel;
use crate::model::table_parts::PolicyStatement;
use crate::model::{ColumnType, ElementType, ModelCheck, ModelSequence};

pub(super) fn report_invalid(what: &str) -> SqlError {
    let message = format!("a stored SQL definition has an invalid {what}; restore a backup");
    SqlError::new(sqlstate::DATA_CORRUPTED, message)
}

pub(super) fn decode_keyword(word: &str, known: &[&'static str]) -> SqlResult<&'static str> {
    let found = known.iter().copied().find(|it| *it == word);
    found.ok_or_else(|| report_invalid(&format!("keyword {word:?}")))
}

pub(super) fn encode_name(FullName { schema, name }: &FullName) -> SqlName {
    SqlName { schema: schema.clone(), name: name.clone() }
}

pub(crate) fn decode_name(record: Option<&SqlName>) -> SqlResult<FullName> {
    let SqlName { schema, name } = record.ok_or_else(|| report_invalid("name"))?;
    Ok(FullName::new(schema.clone(), name.clone()))
}

pub(super) fn encode_type(ColumnType { element, is_array }: &ColumnType) -> SqlTypeName {
    let FullName { schema, name } = match element {
        ElementType::BuiltIn(name) => FullName::new(String::new(), name.clone()),
        ElementType::Named(key) => key.clone(),
    };
    SqlTypeName { schema, name, is_array: *is_array }
}

pub(super) fn decode_type(record: Option<&SqlTypeName>) -> SqlResult<ColumnType> {
    let SqlTypeName { schema, name, is_array } =
        record.cloned().ok_or_else(|| report_invalid("type"))?;
    let element = if schema.is_empty() {
        ElementType::BuiltIn(name)
    } else {
        ElementType::Named(FullName { schema, name })
    };
    Ok(ColumnType { element, is_array })
}

pub(super) fn encode_check(check: &ModelCheck) -> SqlCheckDeclaration {
    let ModelCheck { name, expression, is_unvalidated } = check.clone();
    SqlCheckDeclaration { name, expression, is_unvalidated }
}

pub(super) fn decode_check(record: &SqlCheckDeclaration) -> ModelCheck {
    let SqlCheckDeclaration { name, expression, is_unvalidated } = record.clone();
    ModelCheck { name, expression, is_unvalidated }
}

pub(crate) fn encode_policy(policy: &PolicyStatement) -> SqlPolicyDeclaration {
    let PolicyStatement { name, operation, restrictive, roles, using, check, unknown: _, place: _ } =
        policy.clone();
    SqlPolicyDeclaration { name, operation, is_restrictive: restrictive, roles, using, check }
}

pub(super) fn decode_policy(record: &SqlPolicyDeclaration) -> PolicyStatement {
    let SqlPolicyDeclaration { name, operation, is_restrictive, roles, using, check } =
        record.clone();
    PolicyStatement {
        name,
        operation,
        restrictive: is_restrictive,
        roles,
        using,
        check,
        unknown: None,
        place: String::new(),
    }
}

/// The sequences that `table` owns, or those without an owner.
pub(super) fn encode_sequences(
    model: &DefinitionModel,
    table: Option<&FullName>,
) -> Vec<SqlSequenceDeclaration> {
    let records = model.list_owned_sequences(table).into_iter().map(|(key, sequence)| {
        let ModelSequence { start, increment, bounds, owner, grants } = sequence;
        SqlSequenceDeclaration {
            name: Some(encode_name(key)),
            start: *start,
            increment: *increment,
            bounds: *bounds,
            owner_column: owner.as_ref().map(|(_, column)| column.clone()).unwrap_or_default(),
            access: Some(encode_relation_access(grants)),
            ..SqlSequenceDeclaration::default()
        }
    });
    records.collect()
}

pub(super) fn decode_sequences(
    records: &[SqlSequenceDeclaration],
    table: Option<&FullName>,
) -> SqlResult<Vec<(FullName, ModelSequence)>> {
    let mut sequences = Vec::new();
    for record in records {
        let SqlSequenceDeclaration {
            name,
            start,
            increment,
            bounds,
            owner_column,
            // `read_access` reads these.
            access: _,
            has_own_grants: _,
            grants: _,
            service_revocations: _,
        } = record;
        let sequence = ModelSequence {
            start: *start,
            increment: *increment,
            bounds: *bounds,
            owner: table.map(|table| (table.clone(), owner_column.clone())),
            grants: decode_grants(&record.read_access().grants)?,
        };
        sequences.push((decode_name(name.as_ref())?, sequence));
    }
    Ok(sequences)
}
