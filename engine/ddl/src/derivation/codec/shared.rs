//! Converts the definitions that belong to no table, such as roles, types and default privileges,
//! between the model and protobuf.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_proto::sql_composite_declaration::Field;
use aerodb_proto::{
    SqlCompositeDeclaration, SqlDefaultPrivilege, SqlDefinitions, SqlDomainDeclaration,
    SqlPublication, SqlRoleGrant, SqlServicePolicies, SqlSharedDeclaration,
};
use aerodb_sql::SqlResult;

use super::elements::{
    decode_check, decode_grants, decode_name, decode_policy, decode_privilege, decode_sequences,
    decode_type, encode_check, encode_grants, encode_name, encode_policy, encode_sequences,
    encode_type,
};
use crate::model::publications::RealtimePublication;
use crate::model::table_parts::PolicyStatement;
use crate::model::{CatalogIdentities, ColumnType, DefaultPrivilege, DefinitionModel, ModelDomain};
use crate::syntax::names::ObjectKey;

pub(crate) fn encode_shared(model: &DefinitionModel) -> SqlSharedDeclaration {
    let DefinitionModel {
        schemas,
        extensions,
        roles,
        non_inheriting_roles,
        bypassing_roles,
        lenient_helpers,
        assumable_roles,
        revoked_roles,
        memberships,
        schema_usage,
        is_public_revoked_from_service,
        default_privileges,
        declared_defaults,
        declared_sequence_defaults,
        default_service_revocations,
        sequence_defaults,
        revoked_sequence_defaults,
        file_grants,
        channel_grants,
        file_revocations,
        publication,
        domains,
        composite_types,
        sequences,
        file_policies,
        service_policies,
        // `SqlDefinitions` has these in full.
        exposed_schemas: _,
        api_settings: _,
        database_settings: _,
        postgres_rules: _,
        statement_timeouts_ms: _,
        default_timeouts: _,
        enums: _,
        views: _,
        functions: _,
        service_triggers: _,
        event_triggers: _,
        // These have their own records.
        tables: _,
        native_collections: _,
        triggers: _,
        identities: _,
    } = model;
    let service_policies = service_policies.iter().filter(|(_, policies)| !policies.is_empty());
    let service_policies = service_policies.map(|(table, policies)| SqlServicePolicies {
        table: Some(encode_name(table)),
        policies: policies.iter().map(encode_policy).collect(),
    });
    SqlSharedDeclaration {
        schemas: schemas.iter().cloned().collect(),
        extensions: extensions.iter().cloned().collect(),
        roles: roles.iter().cloned().collect(),
        non_inheriting_roles: non_inheriting_roles.iter().cloned().collect(),
        bypassing_roles: bypassing_roles.iter().cloned().collect(),
        lenient_helpers: lenient_helpers.iter().cloned().collect(),
        assumable_roles: assumable_roles.iter().cloned().collect(),
        revoked_roles: revoked_roles.iter().cloned().collect(),
        memberships: memberships.iter().map(encode_role_grant).collect(),
        schema_usage: schema_usage.iter().map(encode_role_grant).collect(),
        is_public_revoked_from_service: *is_public_revoked_from_service,
        declared_defaults: declared_defaults.iter().map(encode_default).collect(),
        declared_sequence_defaults: declared_sequence_defaults.iter().map(encode_default).collect(),
        default_privileges: default_privileges.iter().map(encode_default).collect(),
        default_service_revocations: default_service_revocations.clone(),
        sequence_defaults: sequence_defaults.iter().map(encode_default).collect(),
        revoked_sequence_defaults: revoked_sequence_defaults.iter().map(encode_default).collect(),
        file_grants: encode_grants(file_grants),
        file_revocations: encode_grants(file_revocations),
        channel_grants: encode_grants(channel_grants),
        publication: Some(encode_publication(publication)),
        domains: domains.iter().map(|(key, domain)| encode_domain(key, domain)).collect(),
        composite_types: composite_types
            .iter()
            .map(|(key, it)| encode_composite(key, it))
            .collect(),
        sequences: encode_sequences(sequences, None),
        file_policies: file_policies.iter().map(encode_policy).collect(),
        service_policies: service_policies.collect(),
    }
}

/// A model without collections, routines and identities.
pub(crate) fn decode_shared(
    definitions: &SqlDefinitions,
    record: &SqlSharedDeclaration,
) -> SqlResult<DefinitionModel> {
    let SqlSharedDeclaration {
        schemas,
        extensions,
        roles,
        non_inheriting_roles,
        bypassing_roles,
        lenient_helpers,
        assumable_roles,
        revoked_roles,
        memberships,
        schema_usage,
        is_public_revoked_from_service,
        default_privileges,
        declared_defaults,
        declared_sequence_defaults,
        default_service_revocations,
        sequence_defaults,
        revoked_sequence_defaults,
        file_grants,
        channel_grants,
        file_revocations,
        publication,
        domains,
        composite_types,
        sequences,
        file_policies,
        service_policies,
    } = record;
    let enums = definitions.enums.iter().cloned().map(|it| ((it.schema, it.name), it.labels));
    Ok(DefinitionModel {
        schemas: schemas.iter().cloned().collect(),
        extensions: extensions.iter().cloned().collect(),
        roles: roles.iter().cloned().collect(),
        non_inheriting_roles: non_inheriting_roles.iter().cloned().collect(),
        bypassing_roles: bypassing_roles.iter().cloned().collect(),
        lenient_helpers: lenient_helpers.iter().cloned().collect(),
        assumable_roles: assumable_roles.iter().cloned().collect(),
        revoked_roles: revoked_roles.iter().cloned().collect(),
        memberships: memberships.iter().map(decode_role_grant).collect(),
        schema_usage: schema_usage.iter().map(decode_role_grant).collect(),
        is_public_revoked_from_service: *is_public_revoked_from_service,
        declared_defaults: decode_defaults(declared_defaults)?,
        declared_sequence_defaults: decode_defaults(declared_sequence_defaults)?,
        default_privileges: decode_defaults(default_privileges)?,
        default_service_revocations: default_service_revocations.clone(),
        sequence_defaults: decode_defaults(sequence_defaults)?,
        revoked_sequence_defaults: decode_defaults(revoked_sequence_defaults)?,
        file_grants: decode_grants(file_grants)?,
        file_revocations: decode_grants(file_revocations)?,
        channel_grants: decode_grants(channel_grants)?,
        publication: decode_publication(publication.clone().unwrap_or_default())?,
        domains: domains.iter().map(decode_domain).collect::<SqlResult<_>>()?,
        composite_types: composite_types.iter().map(decode_composite).collect::<SqlResult<_>>()?,
        sequences: decode_sequences(sequences, None)?,
        file_policies: file_policies.iter().map(decode_policy).collect(),
        service_policies: service_policies.iter().map(decode_policies).collect::<SqlResult<_>>()?,
        exposed_schemas: definitions.exposed_schemas.iter().cloned().collect(),
        api_settings: definitions.api_settings.clone().unwrap_or_default(),
        database_settings: definitions.database_settings.iter().cloned().collect(),
        postgres_rules: definitions.postgres_rules,
        statement_timeouts_ms: definitions.statement_timeouts_ms.clone(),
        default_timeouts: definitions.default_timeouts.clone(),
        enums: enums.collect(),
        views: BTreeMap::new(),
        functions: Vec::new(),
        service_triggers: Vec::new(),
        event_triggers: Vec::new(),
        tables: BTreeMap::new(),
        native_collections: BTreeMap::new(),
        triggers: BTreeMap::new().into(),
        identities: CatalogIdentities::default().into(),
    })
}

fn encode_role_grant((object, grantee): &(String, String)) -> SqlRoleGrant {
    SqlRoleGrant { object: object.clone(), grantee: grantee.clone() }
}

fn decode_role_grant(SqlRoleGrant { object, grantee }: &SqlRoleGrant) -> (String, String) {
    (object.clone(), grantee.clone())
}

fn encode_default(default: &DefaultPrivilege) -> SqlDefaultPrivilege {
    let (schema, role, privilege) = default.clone();
    SqlDefaultPrivilege { schema, role, privilege: privilege.to_owned() }
}

fn decode_defaults(records: &[SqlDefaultPrivilege]) -> SqlResult<BTreeSet<DefaultPrivilege>> {
    let mut defaults = BTreeSet::new();
    for SqlDefaultPrivilege { schema, role, privilege } in records {
        defaults.insert((schema.clone(), role.clone(), decode_privilege(privilege)?));
    }
    Ok(defaults)
}

fn encode_publication(publication: &RealtimePublication) -> SqlPublication {
    let RealtimePublication { has_all_tables, schemas, withheld } = publication.clone();
    SqlPublication {
        has_all_tables,
        schemas: schemas.into_iter().collect(),
        withheld: withheld.into_iter().map(str::to_owned).collect(),
    }
}

fn decode_publication(record: SqlPublication) -> SqlResult<RealtimePublication> {
    let SqlPublication { has_all_tables, schemas, withheld } = record;
    Ok(RealtimePublication {
        has_all_tables,
        schemas: schemas.into_iter().collect(),
        withheld: withheld.iter().map(|it| decode_privilege(it)).collect::<SqlResult<_>>()?,
    })
}

fn encode_domain(key: &ObjectKey, domain: &ModelDomain) -> SqlDomainDeclaration {
    let ModelDomain { base, base_array, is_not_null, default, checks } = domain;
    SqlDomainDeclaration {
        name: Some(encode_name(key)),
        base: Some(encode_type(base)),
        base_array: Some(encode_type(base_array)),
        is_not_null: *is_not_null,
        default_expression: default.clone(),
        checks: checks.iter().map(encode_check).collect(),
    }
}

fn decode_domain(record: &SqlDomainDeclaration) -> SqlResult<(ObjectKey, ModelDomain)> {
    let SqlDomainDeclaration { name, base, base_array, is_not_null, default_expression, checks } =
        record;
    let domain = ModelDomain {
        base: decode_type(base.as_ref())?,
        base_array: decode_type(base_array.as_ref())?,
        is_not_null: *is_not_null,
        default: default_expression.clone(),
        checks: checks.iter().map(decode_check).collect(),
    };
    Ok((decode_name(name.as_ref())?, domain))
}

fn encode_composite(key: &ObjectKey, fields: &[(String, ColumnType)]) -> SqlCompositeDeclaration {
    let fields = fields.iter().map(|(name, field_type)| Field {
        name: name.clone(),
        field_type: Some(encode_type(field_type)),
    });
    SqlCompositeDeclaration { name: Some(encode_name(key)), fields: fields.collect() }
}

fn decode_composite(
    record: &SqlCompositeDeclaration,
) -> SqlResult<(ObjectKey, Vec<(String, ColumnType)>)> {
    let SqlCompositeDeclaration { name, fields } = record;
    let mut decoded = Vec::new();
    for Field { name, field_type } in fields {
        decoded.push((name.clone(), decode_type(field_type.as_ref())?));
    }
    Ok((decode_name(name.as_ref())?, decoded))
}

fn decode_policies(record: &SqlServicePolicies) -> SqlResult<(ObjectKey, Vec<PolicyStatement>)> {
    let SqlServicePolicies { table, policies } = record;
    Ok((decode_name(table.as_ref())?, policies.iter().map(decode_policy).collect()))
}
