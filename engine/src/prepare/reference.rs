//! Parses and validates the references (foreign keys) in `POST` and `PATCH /admin/collections`.

use aerodb_proto as proto;

use super::{Error, InputErrorKind, body, check_collection_name};
use crate::base::limits::Limits;
use crate::catalog::credential::USERS;
use crate::document::json::{FieldPath, Value};

/// The references that a body asks for:
/// `[{"field":"author_id","collection":"users","on_delete":"restrict"}]`.
///
/// # Errors
/// When it is not acceptable.
pub fn references(bytes: &[u8], limits: &Limits) -> Result<Vec<proto::NewReference>, Error> {
    let list = body(bytes, limits)?;
    let items =
        list.as_array().ok_or_else(|| invalid("/references", "`references` must be an array"))?;
    check_count(items.len(), limits)?;
    let mut references: Vec<proto::NewReference> = Vec::with_capacity(items.len());
    for (at, item) in items.iter().enumerate() {
        let prefix_path =
            |error: Error| Error { path: format!("/references/{at}{}", error.path), ..error };
        let reference = parse_reference(item).map_err(prefix_path)?;
        let is_same = |other: &proto::NewReference| {
            other.field == reference.field && other.collection == reference.collection
        };
        if references.iter().any(is_same) {
            return Err(prefix_path(invalid(
                "/field",
                format!("duplicate field `{}`", reference.field),
            )));
        }
        // Refuse nested paths, because `set_null` on one could clear a field that the other
        // protects.
        if let Some(other) = references.iter().find(|other| overlap(&other.field, &reference.field))
        {
            let message =
                format!("reference fields `{}` and `{}` overlap", other.field, reference.field);
            return Err(prefix_path(invalid("/field", message)));
        }
        references.push(reference);
    }
    Ok(references)
}

/// Validates the references of a SQL table, which were not parsed from a request.
///
/// # Errors
/// If there are too many, or if a field is not a valid path.
pub fn check_references(references: &[proto::NewReference], limits: &Limits) -> Result<(), Error> {
    for reference in references {
        FieldPath::parse(&reference.field)
            .map_err(|error| invalid("/references", error.to_string()))?;
    }
    check_count(references.len(), limits)
}

fn check_count(count: usize, limits: &Limits) -> Result<(), Error> {
    if count > limits.references_max {
        let message = format!(
            "{} references exceed the limit of {} per collection",
            count, limits.references_max
        );
        return Err(Error::new(
            InputErrorKind::Malformed,
            "too_many_references",
            "/references",
            message,
        ));
    }
    Ok(())
}

/// Whether one path is nested in the other.
fn overlap(a: &str, b: &str) -> bool {
    let within = |outer: &str, inner: &str| {
        inner.strip_prefix(outer).is_some_and(|rest| rest.starts_with('.'))
    };
    within(a, b) || within(b, a)
}

fn parse_reference(value: &Value) -> Result<proto::NewReference, Error> {
    let shape = r#"a reference must have the form `{"field":"author_id","collection":"users","on_delete":"restrict"}`"#;
    let mut reference = proto::NewReference::default();
    for (name, value) in value.as_object().ok_or_else(|| invalid("", shape))? {
        match (name.as_str(), value.as_str()) {
            ("field", Some(path)) => {
                let parsed = FieldPath::parse(path).map_err(|error| {
                    Error::new(InputErrorKind::Malformed, error.code(), "/field", error.to_string())
                })?;
                let top = parsed.segments().first().map_or("", |segment| segment.name());
                // The ID can itself be a reference, as when a profile has the ID of its user.
                if (top == "id" && path != "id") || top.starts_with('_') {
                    return Err(invalid(
                        "/field",
                        format!("{top:?} is a system field and cannot hold this reference"),
                    ));
                }
                path.clone_into(&mut reference.field);
            }
            ("collection", Some(name)) => {
                // This is the only system collection that can be referenced, so that a user's
                // documents can be deleted with the user.
                if name != USERS.name {
                    check_collection_name(name)
                        .map_err(|error| invalid("/collection", error.message))?;
                }
                name.clone_into(&mut reference.collection);
            }
            ("on_delete", Some(text)) => {
                let on_delete = match text {
                    "restrict" => proto::OnDelete::Restrict,
                    "cascade" => proto::OnDelete::Cascade,
                    "set_null" => proto::OnDelete::SetNull,
                    _ => {
                        return Err(invalid(
                            "/on_delete",
                            "`on_delete` must be `restrict`, `cascade` or `set_null`",
                        ));
                    }
                };
                reference.set_on_delete(on_delete);
            }
            ("field" | "collection" | "on_delete", None) => {
                return Err(invalid(format!("/{name}"), format!("`{name}` must be a string")));
            }
            _ => {
                let message = "unknown field: a reference requires `field` and `collection`, and accepts \
                     `on_delete`";
                let path = format!("/{}", super::escape(name));
                return Err(Error::new(
                    InputErrorKind::Malformed,
                    "unknown_parameter",
                    path,
                    message,
                ));
            }
        }
    }
    if reference.field == "id" && reference.on_delete() == proto::OnDelete::SetNull {
        let message = "`id` cannot be set to null: `on_delete` must be `restrict` or `cascade`";
        return Err(invalid("/on_delete", message));
    }
    match (reference.field.is_empty(), reference.collection.is_empty()) {
        (true, _) => Err(invalid("/field", format!("`field` is required: {shape}"))),
        (_, true) => Err(invalid("/collection", format!("`collection` is required: {shape}"))),
        _ => Ok(reference),
    }
}

fn invalid(path: impl Into<String>, message: impl Into<String>) -> Error {
    Error::new(InputErrorKind::Malformed, "invalid_reference", path, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reference_paths_must_not_overlap() {
        let both = |a: &str, b: &str| {
            read(&format!(
                r#"[{{"field":"{a}","collection":"c"}},{{"field":"{b}","collection":"c"}}]"#
            ))
            .is_ok()
        };
        assert!(both("a", "ab") && both("a.b", "a.c") && both("a.b", "ab"));
        assert!(!both("a", "a.0") && !both("a.b.c", "a.b") && !both("a", "a"));
    }

    fn read(body: &str) -> Result<Vec<proto::NewReference>, Error> {
        references(body.as_bytes(), &Limits::default())
    }

    #[test]
    fn reference_definitions_are_parsed() {
        let body = r#"[{"field":"a.b","collection":"u"},{"field":"c","collection":"u","on_delete":"set_null"},
            {"field":"id","collection":"v","on_delete":"cascade"}]"#;
        let read = read(body).unwrap();
        let read: Vec<_> = read
            .iter()
            .map(|one| (one.field.as_str(), &*one.collection, one.on_delete()))
            .collect();
        assert_eq!(
            read,
            [
                ("a.b", "u", proto::OnDelete::Restrict),
                ("c", "u", proto::OnDelete::SetNull),
                ("id", "v", proto::OnDelete::Cascade)
            ]
        );
    }

    #[test]
    fn reference_definition_errors_name_their_path() {
        let many = format!("[{}]", vec![r#"{"field":"a","collection":"u"}"#; 33].join(","));
        for (body, code, path) in [
            ("{}", "invalid_reference", "/references"),
            ("[7]", "invalid_reference", "/references/0"),
            (r#"[{"collection":"u"}]"#, "invalid_reference", "/references/0/field"),
            (r#"[{"field":"a"}]"#, "invalid_reference", "/references/0/collection"),
            (r#"[{"field":7,"collection":"u"}]"#, "invalid_reference", "/references/0/field"),
            (r#"[{"field":"a..b","collection":"u"}]"#, "invalid_path", "/references/0/field"),
            (r#"[{"field":"id.a","collection":"u"}]"#, "invalid_reference", "/references/0/field"),
            (
                r#"[{"field":"id","collection":"u","on_delete":"set_null"}]"#,
                "invalid_reference",
                "/references/0/on_delete",
            ),
            (
                r#"[{"field":"_revision","collection":"u"}]"#,
                "invalid_reference",
                "/references/0/field",
            ),
            (
                r#"[{"field":"a","collection":"_u"}]"#,
                "invalid_reference",
                "/references/0/collection",
            ),
            (
                r#"[{"field":"a","collection":"u","on_delete":"x"}]"#,
                "invalid_reference",
                "/references/0/on_delete",
            ),
            (
                r#"[{"field":"a","collection":"u","on":"x"}]"#,
                "unknown_parameter",
                "/references/0/on",
            ),
            (
                r#"[{"field":"a","collection":"u"},{"field":"a","collection":"u"}]"#,
                "invalid_reference",
                "/references/1/field",
            ),
            (&many, "too_many_references", "/references"),
        ] {
            let error = read(body).expect_err(body);
            assert_eq!((error.code, error.path.as_str()), (code, path), "{body}: {error}");
        }
    }
}
