//! Converts the OIDs, comments and annotations of objects between the model and protobuf.

use std::collections::BTreeMap;

use aerodb_proto::{SqlAnnotation, SqlObjectIdentity, SqlObjectKind, SqlPartIdentity, SqlTypeName};
use aerodb_sql::catalog::names::InputType;
use aerodb_sql::{FullName, SqlResult};

use super::elements::{decode_name, encode_name, report_invalid};
use crate::model::{
    AnnotationKind, ModelObjects, ObjectIdentity, ObjectName, ObjectPart, PartIdentity, PartKind,
};

/// Encodes the identities of the `existing` parts of an object, such as its columns.
/// `render_target` returns how `COMMENT ON` names a part.
pub(crate) fn encode_identity(
    object: &ObjectName,
    identity: &ObjectIdentity,
    existing: &[ObjectPart],
    render_target: impl Fn(&ObjectPart) -> SqlResult<String>,
) -> SqlResult<SqlObjectIdentity> {
    let ObjectIdentity { parts, last_column_number } = identity;
    let mut records = Vec::new();
    for (part, PartIdentity { id, comment, annotations }) in parts {
        if existing.contains(part) {
            records.push(SqlPartIdentity {
                kind: part.kind.into(),
                name: part.name.clone(),
                id: *id,
                annotations: annotations.iter().map(encode_annotation).collect(),
                comment: comment.clone(),
                comment_target: if comment.is_empty() {
                    String::new()
                } else {
                    render_target(part)?
                },
            });
        }
    }
    let (kind, key, inputs) = match object.clone() {
        ObjectName::Schema(name) => {
            (SqlObjectKind::Schema, FullName::new(String::new(), name), Vec::new())
        }
        ObjectName::Role(name) => {
            (SqlObjectKind::Role, FullName::new(String::new(), name), Vec::new())
        }
        ObjectName::Extension(name) => {
            (SqlObjectKind::Extension, FullName::new(String::new(), name), Vec::new())
        }
        ObjectName::ForeignServer(name) => {
            (SqlObjectKind::ForeignServer, FullName::new(String::new(), name), Vec::new())
        }
        ObjectName::ForeignWrapper(name) => {
            (SqlObjectKind::ForeignWrapper, FullName::new(String::new(), name), Vec::new())
        }
        ObjectName::Publication(name) => {
            (SqlObjectKind::Publication, FullName::new(String::new(), name), Vec::new())
        }
        ObjectName::EventTrigger(name) => {
            (SqlObjectKind::EventTrigger, FullName::new(String::new(), name), Vec::new())
        }
        ObjectName::BuiltInFunction(name) => {
            (SqlObjectKind::BuiltInFunction, FullName::new(String::new(), name), Vec::new())
        }
        ObjectName::Relation(key) => (SqlObjectKind::Relation, key, Vec::new()),
        ObjectName::Type(key) => (SqlObjectKind::Type, key, Vec::new()),
        ObjectName::Collation(_) => return Err(report_invalid("kind")),
        ObjectName::Function { key, inputs } => (SqlObjectKind::Function, key, inputs),
    };
    Ok(SqlObjectIdentity {
        kind: kind.into(),
        name: Some(encode_name(&key)),
        inputs: inputs.into_iter().map(encode_input).collect(),
        parts: records,
        last_column_number: *last_column_number,
    })
}

pub(crate) fn decode_identities(
    identities: &mut ModelObjects,
    records: &[SqlObjectIdentity],
) -> SqlResult<()> {
    for record in records {
        let SqlObjectIdentity { parts, last_column_number, .. } = record;
        let mut decoded = BTreeMap::new();
        for SqlPartIdentity { kind, name, id, comment, annotations, comment_target: _ } in parts {
            let kind = PartKind::try_from(*kind).map_err(|_| report_invalid("kind"))?;
            decoded.insert(
                ObjectPart::new(kind, name),
                PartIdentity {
                    id: *id,
                    comment: comment.clone(),
                    annotations: annotations
                        .iter()
                        .map(decode_annotation)
                        .collect::<SqlResult<_>>()?,
                },
            );
        }
        let identity = ObjectIdentity { parts: decoded, last_column_number: *last_column_number };
        identities.insert(decode_object(record)?, identity);
    }
    Ok(())
}

pub(crate) fn decode_object(record: &SqlObjectIdentity) -> SqlResult<ObjectName> {
    let SqlObjectIdentity { kind, name, inputs, parts: _, last_column_number: _ } = record;
    let key = decode_name(name.as_ref())?;
    let object = match SqlObjectKind::try_from(*kind).map_err(|_| report_invalid("kind"))? {
        SqlObjectKind::Schema => ObjectName::Schema(key.name),
        SqlObjectKind::Role => ObjectName::Role(key.name),
        SqlObjectKind::Extension => ObjectName::Extension(key.name),
        SqlObjectKind::ForeignServer => ObjectName::ForeignServer(key.name),
        SqlObjectKind::ForeignWrapper => ObjectName::ForeignWrapper(key.name),
        SqlObjectKind::Publication => ObjectName::Publication(key.name),
        SqlObjectKind::EventTrigger => ObjectName::EventTrigger(key.name),
        SqlObjectKind::BuiltInFunction => ObjectName::BuiltInFunction(key.name),
        SqlObjectKind::Relation => ObjectName::Relation(key),
        SqlObjectKind::Type => ObjectName::Type(key),
        SqlObjectKind::Function => {
            ObjectName::Function { key, inputs: inputs.iter().map(decode_input).collect() }
        }
    };
    Ok(object)
}

fn encode_input(
    InputType { element: FullName { schema, name }, is_array }: InputType,
) -> SqlTypeName {
    SqlTypeName { schema, name, is_array }
}

fn decode_input(record: &SqlTypeName) -> InputType {
    let SqlTypeName { schema, name, is_array } = record.clone();
    InputType { element: FullName { schema, name }, is_array }
}

fn encode_annotation((kind, values): (&AnnotationKind, &Vec<String>)) -> SqlAnnotation {
    SqlAnnotation { kind: (*kind).into(), values: values.clone() }
}

fn decode_annotation(record: &SqlAnnotation) -> SqlResult<(AnnotationKind, Vec<String>)> {
    let kind = AnnotationKind::try_from(record.kind).map_err(|_| report_invalid("kind"))?;
    Ok((kind, record.values.clone()))
}
