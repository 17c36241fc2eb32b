//! Converts roles and grants between the model and protobuf.

use aerodb_proto::{SqlAccess, SqlGrantEntry, SqlGrantObject, SqlGrantState, SqlRoleDeclaration};
use aerodb_sql::SqlResult;

use super::elements::{decode_keyword, report_invalid};
use crate::model::grants::{
    FutureKind, Grant, GrantObject, GrantSet, GrantState, Privilege, TABLE_PRIVILEGES,
};
use crate::model::roles::{Role, RoleSet};

pub(super) fn decode_privilege(keyword: &str) -> SqlResult<Privilege> {
    match TABLE_PRIVILEGES.into_iter().find(|privilege| *privilege == keyword) {
        Some(privilege) => Ok(privilege),
        None => decode_keyword(keyword, &["execute", "usage", "create"]),
    }
}

/// Encodes the grants that one relation holds.
pub(super) fn encode_relation_access(grants: &GrantSet) -> SqlAccess {
    SqlAccess::new(encode_grants(grants), Vec::new())
}

/// Encodes the roles, and the grants that belong to no relation, such as those on schemas.
pub(super) fn encode_shared_access(grants: &GrantSet, roles: &RoleSet) -> SqlAccess {
    let roles = roles.entries().map(|(name, role)| encode_role(name, role));
    SqlAccess::new(encode_grants(grants), roles.collect())
}

fn encode_grants(grants: &GrantSet) -> Vec<SqlGrantEntry> {
    grants.entries().map(|(grant, state)| encode_grant(grant, state)).collect()
}

fn encode_grant(grant: &Grant, state: GrantState) -> SqlGrantEntry {
    let Grant { object, role, privilege } = grant.clone();
    let (object, name) = match object {
        GrantObject::Itself => (SqlGrantObject::Relation, String::new()),
        GrantObject::Column(name) => (SqlGrantObject::Column, name),
        GrantObject::Schema(name) => (SqlGrantObject::Schema, name),
        GrantObject::Language(name) => (SqlGrantObject::Language, name),
        GrantObject::Files => (SqlGrantObject::Files, String::new()),
        GrantObject::Channels => (SqlGrantObject::Channels, String::new()),
        GrantObject::Future { kind, schema } => match kind {
            FutureKind::Tables => (SqlGrantObject::FutureTables, schema),
            FutureKind::Functions => (SqlGrantObject::FutureFunctions, schema),
            FutureKind::Sequences => (SqlGrantObject::FutureSequences, schema),
            FutureKind::Types => (SqlGrantObject::FutureTypes, schema),
        },
    };
    let state = match state {
        GrantState::Granted => SqlGrantState::Granted,
        GrantState::Declared => SqlGrantState::Declared,
        GrantState::Revoked => SqlGrantState::Revoked,
    };
    SqlGrantEntry {
        object: object.into(),
        name,
        role,
        privilege: privilege.to_owned(),
        state: state.into(),
    }
}

pub(super) fn decode_grants(records: &[SqlGrantEntry]) -> SqlResult<GrantSet> {
    let mut grants = GrantSet::EMPTY;
    for SqlGrantEntry { object, name, role, privilege, state } in records {
        let object = match SqlGrantObject::try_from(*object).map_err(|_| report_invalid("grant"))? {
            SqlGrantObject::Relation => GrantObject::Itself,
            SqlGrantObject::Column => GrantObject::Column(name.clone()),
            SqlGrantObject::Schema => GrantObject::schema(name),
            SqlGrantObject::Language => GrantObject::Language(name.clone()),
            SqlGrantObject::Files => GrantObject::Files,
            SqlGrantObject::Channels => GrantObject::Channels,
            SqlGrantObject::FutureTables => GrantObject::future(FutureKind::Tables, name),
            SqlGrantObject::FutureFunctions => GrantObject::future(FutureKind::Functions, name),
            SqlGrantObject::FutureSequences => GrantObject::future(FutureKind::Sequences, name),
            SqlGrantObject::FutureTypes => GrantObject::future(FutureKind::Types, name),
        };
        let state = match SqlGrantState::try_from(*state).map_err(|_| report_invalid("grant"))? {
            SqlGrantState::Granted => GrantState::Granted,
            SqlGrantState::Declared => GrantState::Declared,
            SqlGrantState::Revoked => GrantState::Revoked,
        };
        grants.set(object, role, decode_privilege(privilege)?, state);
    }
    Ok(grants)
}

fn encode_role(name: &str, role: &Role) -> SqlRoleDeclaration {
    let Role {
        is_created,
        inherits,
        bypasses_policies,
        groups,
        can_log_in,
        password,
        valid_until_micros,
        connection_limit,
        has_login_code,
        grants,
    } = role.clone();
    SqlRoleDeclaration {
        name: name.to_owned(),
        is_created,
        is_non_inheriting: !inherits,
        bypasses_policies,
        groups: groups.into_iter().collect(),
        can_log_in,
        password,
        valid_until_micros,
        connection_limit,
        has_login_code,
        grants: encode_grants(&grants),
    }
}

pub(crate) fn decode_roles(records: &[SqlRoleDeclaration]) -> SqlResult<RoleSet> {
    let mut roles = RoleSet::default();
    for record in records {
        let SqlRoleDeclaration {
            name,
            is_created,
            is_non_inheriting,
            bypasses_policies,
            groups,
            can_log_in,
            password,
            valid_until_micros,
            connection_limit,
            has_login_code,
            grants,
        } = record.clone();
        let decoded = Role {
            is_created,
            inherits: !is_non_inheriting,
            bypasses_policies,
            groups: groups.into_iter().collect(),
            can_log_in,
            password,
            valid_until_micros,
            connection_limit,
            has_login_code,
            grants: decode_grants(&grants)?,
        };
        roles.edit(&name, |role| *role = decoded);
    }
    Ok(roles)
}
