//! Converts names, types, checks, policies, grants and sequences between the model and protobuf.
//! Both the records of tables and the shared record contain these.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_proto::{
    SqlCheckDeclaration, SqlGrant, SqlName, SqlPolicyDeclaration, SqlSequenceDeclaration,
    SqlTypeName,
};
use aerodb_sql::base::sqlstate;
use aerodb_sql::{SqlError, SqlResult};

use crate::model::table_parts::PolicyStatement;
use crate::model::{ColumnType, ElementType, ModelCheck, ModelSequence};
use crate::syntax::names::ObjectKey;

const PRIVILEGES: [&str; 6] = ["select", "insert", "update", "delete", "execute", "usage"];

pub(super) fn report_invalid(what: &str) -> SqlError {
    let message = format!("a stored SQL definition has an invalid {what}; restore a backup");
    SqlError::new(sqlstate::DATA_CORRUPTED, message)
}

pub(super) fn decode_keyword(word: &str, known: &[&'static str]) -> SqlResult<&'static str> {
    let found = known.iter().copied().find(|it| *it == word);
    found.ok_or_else(|| report_invalid(&format!("keyword {word:?}")))
}

pub(super) fn decode_privilege(privilege: &str) -> SqlResult<&'static str> {
    decode_keyword(privilege, &PRIVILEGES)
}

pub(super) fn encode_name((schema, name): &ObjectKey) -> SqlName {
    SqlName { schema: schema.clone(), name: name.clone() }
}

pub(super) fn decode_name(record: Option<&SqlName>) -> SqlResult<ObjectKey> {
    let SqlName { schema, name } = record.ok_or_else(|| report_invalid("name"))?;
    Ok((schema.clone(), name.clone()))
}

pub(super) fn encode_type(ColumnType { element, is_array }: &ColumnType) -> SqlTypeName {
    let (schema, name) = match element {
        ElementType::BuiltIn(name) => (String::new(), name.clone()),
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
        ElementType::Named((schema, name))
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

pub(super) fn encode_grants(grants: &BTreeSet<(String, &'static str)>) -> Vec<SqlGrant> {
    let mut records: Vec<SqlGrant> = Vec::new();
    for (role, privilege) in grants {
        let privilege = (*privilege).to_owned();
        match records.last_mut() {
            Some(last) if last.role == *role => last.privileges.push(privilege),
            _ => records.push(SqlGrant { role: role.clone(), privileges: vec![privilege] }),
        }
    }
    records
}

pub(super) fn decode_grants(records: &[SqlGrant]) -> SqlResult<BTreeSet<(String, &'static str)>> {
    let mut grants = BTreeSet::new();
    for SqlGrant { role, privileges } in records {
        for privilege in privileges {
            grants.insert((role.clone(), decode_privilege(privilege)?));
        }
    }
    Ok(grants)
}

/// The sequences that `table` owns, or those without an owner.
pub(super) fn encode_sequences(
    sequences: &BTreeMap<ObjectKey, ModelSequence>,
    table: Option<&ObjectKey>,
) -> Vec<SqlSequenceDeclaration> {
    let mut records = Vec::new();
    for (key, sequence) in sequences {
        let ModelSequence { start, increment, bounds, owner, grants, service_revocations } =
            sequence;
        if owner.as_ref().map(|(owner, _)| owner) == table {
            records.push(SqlSequenceDeclaration {
                name: Some(encode_name(key)),
                start: *start,
                increment: *increment,
                bounds: *bounds,
                owner_column: owner.as_ref().map(|(_, column)| column.clone()).unwrap_or_default(),
                has_own_grants: grants.is_some(),
                grants: grants.as_ref().map(encode_grants).unwrap_or_default(),
                service_revocations: service_revocations.clone(),
            });
        }
    }
    records
}

pub(super) fn decode_sequences(
    records: &[SqlSequenceDeclaration],
    table: Option<&ObjectKey>,
) -> SqlResult<BTreeMap<ObjectKey, ModelSequence>> {
    let mut sequences = BTreeMap::new();
    for record in records {
        let SqlSequenceDeclaration {
            name,
            start,
            increment,
            bounds,
            owner_column,
            has_own_grants,
            grants,
            service_revocations,
        } = record;
        let sequence = ModelSequence {
            start: *start,
            increment: *increment,
            bounds: *bounds,
            owner: table.map(|table| (table.clone(), owner_column.clone())),
            grants: if *has_own_grants { Some(decode_grants(grants)?) } else { None },
            service_revocations: service_revocations.clone(),
        };
        sequences.insert(decode_name(name.as_ref())?, sequence);
    }
    Ok(sequences)
}
