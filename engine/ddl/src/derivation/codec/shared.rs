//! Converts the definitions that belong to no table, such as roles, types and default privileges,
//! between the model and protobuf.

use std::collections::BTreeMap;

use aerodb_proto::sql_composite_declaration::Field;
use aerodb_proto::{
    SqlCompositeDeclaration, SqlDefinitions, SqlDomainDeclaration, SqlPublication,
    SqlServicePolicies, SqlSharedDeclaration,
};
use aerodb_sql::base::SharedMap;
use aerodb_sql::{FullName, SqlResult};

use super::access::{decode_grants, decode_privilege, decode_roles, encode_shared_access};
use super::elements::{
    decode_check, decode_name, decode_policy, decode_sequences, decode_type, encode_check,
    encode_name, encode_policy, encode_sequences, encode_type,
};
use crate::model::collations::NamedCollation;
use crate::model::publications::RealtimePublication;
use crate::model::table_parts::PolicyStatement;
use crate::model::{ColumnType, DefinitionModel, ModelDomain, ModelObjects, NameIndex};

pub(crate) fn encode_shared(model: &DefinitionModel) -> SqlSharedDeclaration {
    let DefinitionModel {
        schemas,
        extensions,
        lenient_helpers,
        publication,
        file_policies,
        service_policies,
        roles,
        grants,
        // `SqlDefinitions` has these in full.
        exposed_schemas: _,
        api_settings: _,
        database_settings: _,
        statement_timeouts_ms: _,
        parameter_defaults: _,
        functions: _,
        service_triggers: _,
        event_triggers: _,
        // The domains, the composite types and the sequences without an owner are listed below.
        objects: _,
        // These have their own records.
        native_collections: _,
        triggers: _,
        index: _,
    } = model;
    let service_policies = service_policies.iter().filter(|(_, policies)| !policies.is_empty());
    let service_policies = service_policies.map(|(table, policies)| SqlServicePolicies {
        table: Some(encode_name(table)),
        policies: policies.iter().map(encode_policy).collect(),
    });
    SqlSharedDeclaration {
        schemas: schemas.iter().cloned().collect(),
        extensions: extensions.iter().cloned().collect(),
        lenient_helpers: lenient_helpers.iter().cloned().collect(),
        publication: Some(encode_publication(publication)),
        domains: model.domains().iter().map(|(key, domain)| encode_domain(key, domain)).collect(),
        composite_types: model
            .composite_types()
            .iter()
            .map(|(key, it)| encode_composite(key, it))
            .collect(),
        sequences: encode_sequences(model, None),
        file_policies: file_policies.iter().map(encode_policy).collect(),
        service_policies: service_policies.collect(),
        access: Some(encode_shared_access(grants, roles)),
        ..SqlSharedDeclaration::default()
    }
}

/// A model without collections, routines and identities, apart from those among `objects`.
pub(crate) fn decode_shared(
    definitions: &SqlDefinitions,
    record: &SqlSharedDeclaration,
    mut objects: ModelObjects,
) -> SqlResult<DefinitionModel> {
    let SqlSharedDeclaration {
        schemas,
        extensions,
        lenient_helpers,
        publication,
        domains,
        composite_types,
        sequences,
        file_policies,
        service_policies,
        // `read_access` reads the rest.
        ..
    } = record;
    let access = record.read_access();
    let enums =
        definitions.enums.iter().cloned().map(|it| (FullName::new(it.schema, it.name), it.labels));
    objects.enums_mut().extend(enums);
    for collation in &definitions.collations {
        let collation = NamedCollation::decode(collation)?;
        objects.collations_mut().insert(collation.key.clone(), collation);
    }
    for domain in domains {
        objects.domains_mut().extend([decode_domain(domain)?]);
    }
    for composite in composite_types {
        objects.composite_types_mut().extend([decode_composite(composite)?]);
    }
    objects.sequences_mut().extend(decode_sequences(sequences, None)?);
    Ok(DefinitionModel {
        schemas: schemas.iter().cloned().collect(),
        extensions: extensions.iter().cloned().collect(),
        roles: decode_roles(&access.roles)?,
        grants: decode_grants(&access.grants)?,
        lenient_helpers: lenient_helpers.iter().cloned().collect(),
        publication: decode_publication(publication.clone().unwrap_or_default())?,
        file_policies: file_policies.iter().map(decode_policy).collect(),
        service_policies: service_policies.iter().map(decode_policies).collect::<SqlResult<_>>()?,
        exposed_schemas: definitions.exposed_schemas.iter().cloned().collect(),
        api_settings: definitions.api_settings.clone().unwrap_or_default(),
        database_settings: definitions.database_settings.iter().cloned().collect(),
        statement_timeouts_ms: definitions.statement_timeouts_ms.clone(),
        parameter_defaults: definitions.parameter_defaults.clone(),
        functions: Vec::new().into(),
        service_triggers: Vec::new(),
        event_triggers: Vec::new(),
        native_collections: BTreeMap::new(),
        triggers: SharedMap::default(),
        objects,
        index: NameIndex::default(),
    })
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

fn encode_domain(key: &FullName, domain: &ModelDomain) -> SqlDomainDeclaration {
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

fn decode_domain(record: &SqlDomainDeclaration) -> SqlResult<(FullName, ModelDomain)> {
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

fn encode_composite(key: &FullName, fields: &[(String, ColumnType)]) -> SqlCompositeDeclaration {
    let fields = fields.iter().map(|(name, field_type)| Field {
        name: name.clone(),
        field_type: Some(encode_type(field_type)),
    });
    SqlCompositeDeclaration { name: Some(encode_name(key)), fields: fields.collect() }
}

fn decode_composite(
    record: &SqlCompositeDeclaration,
) -> SqlResult<(FullName, Vec<(String, ColumnType)>)> {
    let SqlCompositeDeclaration { name, fields } = record;
    let mut decoded = Vec::new();
    for Field { name, field_type } in fields {
        decoded.push((name.clone(), decode_type(field_type.as_ref())?));
    }
    Ok((decode_name(name.as_ref())?, decoded))
}

fn decode_policies(record: &SqlServicePolicies) -> SqlResult<(FullName, Vec<PolicyStatement>)> {
    let SqlServicePolicies { table, policies } = record;
    Ok((decode_name(table.as_ref())?, policies.iter().map(decode_policy).collect()))
}
