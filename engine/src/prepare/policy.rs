//! Parses and validates policies (`POST` and `PUT /admin/collections/{c}/policies`), and a
//! collection's default fields, which use the same variables.

use aerodb_proto as proto;
use proto::PolicyOperation;

use super::{Error, InputErrorKind, NAME_BYTES_MAX, body, check_collection_name, check_fields};
use crate::base::limits::Limits;
use crate::catalog::credential::ADMIN;
use crate::catalog::policy::{
    ANON, AUTHENTICATED, PolicyValidation, check_variable_name, has_implied_check,
};
use crate::document::filter::{DECIDED_TESTS_MAX, Filter, ResolvedFilter};
use crate::document::json::Value;

/// The maximum size of a collection's defaults.
const DEFAULTS_BYTES_MAX: usize = 16 << 10;
/// The maximum number of roles in a policy.
const ROLES_MAX: usize = 32;

/// Parses a policy such as
/// `{"name":"own","operation":"all","roles":["authenticated"],"using":{"owner":"$auth.uid"}}`, with
/// optional `check`, `kind` and `enabled`. Without `roles`, a permissive policy applies to all
/// signed-in users, and a restrictive one to all callers.
///
/// # Errors
/// If the body is invalid, with the location of the error.
pub fn policy(bytes: &[u8], limits: &Limits) -> Result<proto::Policy, Error> {
    let Value::Object(members) = body(bytes, limits)? else {
        return Err(invalid("", "a policy must be a JSON object"));
    };
    let mut policy = proto::Policy::default();
    let (mut using, mut roles) = (None, None);
    for (name, value) in &members {
        let path = format!("/{}", super::escape(name));
        match name.as_str() {
            "name" => {
                let text =
                    value.as_str().ok_or_else(|| invalid(&path, "`name` must be a string"))?;
                check_name(text)?;
                text.clone_into(&mut policy.name);
            }
            "operation" => {
                let shape = "`operation` must be `select`, `insert`, `update`, `delete` or `all`";
                let operation = match value.as_str() {
                    Some("select") => PolicyOperation::Select,
                    Some("insert") => PolicyOperation::Insert,
                    Some("update") => PolicyOperation::Update,
                    Some("delete") => PolicyOperation::Delete,
                    Some("all") => PolicyOperation::All,
                    _ => return Err(invalid(&path, shape)),
                };
                policy.set_operation(operation);
            }
            "roles" => roles = Some(read_roles(value)?),
            "fields" if value.is_null() => {}
            "fields" => policy.fields = super::field_policy::read_fields(value)?,
            "using" if value.is_null() => {}
            "using" => {
                check_filter(&path, value)?;
                using = Some(value.to_bytes());
            }
            "check" if value.is_null() => {}
            "check" => {
                check_filter(&path, value)?;
                policy.check = value.to_bytes().into();
            }
            "kind" => {
                policy.restrictive = match value.as_str() {
                    Some("permissive") => false,
                    Some("restrictive") => true,
                    _ => {
                        return Err(invalid(&path, "`kind` must be `permissive` or `restrictive`"));
                    }
                };
            }
            "enabled" => {
                policy.disabled = match value {
                    Value::Bool(enabled) => !enabled,
                    _ => return Err(invalid(&path, "`enabled` must be true or false")),
                };
            }
            _ => {
                let message = "unknown field: a policy requires `name`, `operation` and `using`, and \
                     accepts `roles`, `check`, `fields`, `kind` and `enabled`";
                return Err(Error::new(
                    InputErrorKind::Malformed,
                    "unknown_parameter",
                    path,
                    message,
                ));
            }
        }
    }
    if policy.name.is_empty() {
        return Err(invalid("/name", "`name` is required"));
    }
    if !policy.fields.is_empty() {
        super::field_policy::complete_policy(&mut policy, &members)?;
        using = Some(b"{}".to_vec());
    }
    let is_for_insert = policy.operation() == PolicyOperation::Insert;
    policy.using = match (using, policy.operation()) {
        (_, PolicyOperation::Unknown) => {
            return Err(invalid(
                "/operation",
                "`operation` is required: expected `select`, `insert`, `update`, `delete` or `all`",
            ));
        }
        (Some(using), _) => using.into(),
        // An insert has no existing document for `using` to apply to.
        (None, _) if is_for_insert && !policy.check.is_empty() => policy.check.clone(),
        (None, _) => {
            let message = "`using` is required: expected a filter such as `{\"owner\":\"$auth.uid\"}`, or \
                 `{}` for all documents";
            return Err(invalid(if is_for_insert { "/check" } else { "/using" }, message));
        }
    };
    policy.roles = roles.unwrap_or_else(|| {
        if policy.restrictive {
            vec![ANON.to_owned(), AUTHENTICATED.to_owned()]
        } else {
            vec![AUTHENTICATED.to_owned()]
        }
    });
    policy.rejects_arrays = has_implied_check(&policy);
    Ok(policy)
}

/// Validates a policy that SQL defines, and canonicalizes its filters.
///
/// # Errors
/// If [`policy`] would refuse the same definition.
pub fn derived_policy(mut policy: proto::Policy, limits: &Limits) -> Result<proto::Policy, Error> {
    let list = |names: &[String]| Value::Array(names.iter().cloned().map(Value::String).collect());
    check_name(&policy.name)?;
    policy.roles = read_roles(&list(&policy.roles))?;
    if !policy.fields.is_empty() {
        super::field_policy::read_fields(&list(&policy.fields))?;
    }
    let read_filter = |path: &str, json: &[u8]| {
        let filter = body(json, limits)?;
        check_filter(path, &filter).map(|()| filter.to_bytes())
    };
    if !policy.check.is_empty() {
        policy.check = read_filter("/check", &policy.check)?.into();
    }
    policy.using = read_filter("/using", &policy.using)?.into();
    Ok(policy)
}

/// Parses the default fields of new documents, such as `{"owner":"$auth.uid"}`. `null` or an empty
/// object means none.
///
/// # Errors
/// If they are not valid document fields, or use an unknown variable.
pub fn defaults(bytes: &[u8], limits: &Limits) -> Result<bytes::Bytes, Error> {
    let at = |error: Error| Error { path: format!("/defaults{}", error.path), ..error };
    let defaults = body(bytes, limits)?;
    let fields = match &defaults {
        Value::Null => return Ok(bytes::Bytes::new()),
        Value::Object(fields) if fields.is_empty() => return Ok(bytes::Bytes::new()),
        Value::Object(fields) => fields,
        _ => {
            return Err(at(invalid("", "`defaults` must be an object that maps fields to values")));
        }
    };
    check_fields(fields).map_err(at)?;
    if fields.iter().any(|(name, _)| name == "id") {
        return Err(at(invalid("/id", "`id` cannot have a default: it is generated when omitted")));
    }
    let bytes = defaults.to_bytes();
    if bytes.len() > DEFAULTS_BYTES_MAX {
        return Err(at(invalid(
            "",
            format!("`defaults` can be at most {DEFAULTS_BYTES_MAX} bytes"),
        )));
    }
    check_variables("", &defaults).map_err(at)?;
    Ok(bytes.into())
}

fn check_variables(path: &str, value: &Value) -> Result<(), Error> {
    match value {
        Value::String(name) if name.starts_with('$') && !name.starts_with("$$") => {
            check_variable_name(name).map_err(|message| invalid(path, message))
        }
        Value::Array(items) => items
            .iter()
            .enumerate()
            .try_for_each(|(at, item)| check_variables(&format!("{path}/{at}"), item)),
        Value::Object(entries) => entries.iter().try_for_each(|(name, value)| {
            check_variables(&format!("{path}/{}", super::escape(name)), value)
        }),
        _ => Ok(()),
    }
}

/// Checks that a name is usable in a URL path. Names can be whole sentences.
fn check_name(name: &str) -> Result<(), Error> {
    let is_allowed_char =
        |one: char| !one.is_control() && !matches!(one, '/' | '\\' | '?' | '#' | '%');
    let is_valid_segment =
        !name.trim().is_empty() && name.trim() == name && !matches!(name, "." | "..");
    if is_valid_segment && name.len() <= NAME_BYTES_MAX && name.chars().all(is_allowed_char) {
        return Ok(());
    }
    let message = format!(
        "a policy name must be 1 to {NAME_BYTES_MAX} bytes and must not contain control \
         characters or any of / \\ ? # %"
    );
    Err(invalid("/name", message))
}

fn read_roles(value: &Value) -> Result<Vec<String>, Error> {
    let items = value.as_array().filter(|items| !items.is_empty() && items.len() <= ROLES_MAX);
    let items = items.ok_or_else(|| {
        invalid(
            "/roles",
            format!(
                "`roles` must be an array of 1 to {ROLES_MAX} roles, such as `[\"authenticated\"]`"
            ),
        )
    })?;
    let mut roles: Vec<String> = Vec::with_capacity(items.len());
    for (at, item) in items.iter().enumerate() {
        let path = format!("/roles/{at}");
        let role = item.as_str().ok_or_else(|| invalid(&path, "a role must be a string"))?;
        let is_word = role.len() <= NAME_BYTES_MAX
            && role.starts_with(|one: char| one.is_ascii_lowercase())
            && role.bytes().all(|byte| {
                byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"_-".contains(&byte)
            });
        let problem = match role {
            ADMIN | "service_role" | "service" => {
                "policies do not apply to admins and secret keys, which bypass row-level security"
            }
            "public" | "anonymous" | "users" | "everyone" | "all" | "authenticated_user" => {
                "unknown role: use `anon` for unauthenticated callers or `authenticated` for all \
                 signed-in users"
            }
            _ if !is_word => {
                "invalid role: expected `anon`, `authenticated`, or a user role made of lowercase \
                 letters, digits, `_` and `-`"
            }
            _ => "",
        };
        if !problem.is_empty() {
            return Err(invalid(path, problem));
        }
        if !roles.iter().any(|known| known == role) {
            roles.push(role.to_owned());
        }
    }
    Ok(roles)
}

/// Parses the filter as every request will, but with variables that have no value.
fn check_filter(path: &str, value: &Value) -> Result<(), Error> {
    let checked = PolicyValidation::default();
    let filter = Filter::parse_in(value, &checked).map_err(|error| {
        Error::new(
            InputErrorKind::Malformed,
            error.code(),
            format!("{path}{}", error.path),
            error.message,
        )
    })?;
    let (ResolvedFilter::Filter(filter) | ResolvedFilter::Unset { filter, .. }) = filter;
    if filter.tests() > DECIDED_TESTS_MAX {
        let message =
            format!("a policy can have at most {DECIDED_TESTS_MAX} comparisons and list values");
        return Err(Error::new(InputErrorKind::Malformed, "filter_too_large", path, message));
    }
    for source in crate::catalog::policy::list_predicates(value) {
        aerodb_sql::RowCondition::check_syntax(source)
            .map_err(|error| invalid(path, format!("`$sql`: {}", error.message)))?;
    }
    for membership in checked.memberships.into_inner() {
        // Lookups can read any user collection, but no system collection.
        check_collection_name(&membership.collection)
            .map_err(|error| invalid(path, format!("`$from`: {}", error.message)))?;
    }
    Ok(())
}

fn invalid(path: impl Into<String>, message: impl Into<String>) -> Error {
    Error::new(InputErrorKind::Malformed, "invalid_policy", path, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(body: &str) -> Result<proto::Policy, Error> {
        policy(body.as_bytes(), &Limits::default())
    }

    #[test]
    fn policy_definition_is_parsed() {
        let policy = read(
            r#"{"name":"Own notes","operation":"all","roles":["authenticated","editor"],"using":{"owner":"$auth.uid"},
                "check":{"owner":"$auth.uid","price":"$$5"},"kind":"restrictive","enabled":false}"#,
        );
        let policy = policy.unwrap();
        assert_eq!((&*policy.name, policy.operation()), ("Own notes", PolicyOperation::All));
        assert_eq!(policy.roles, ["authenticated", "editor"]);
        assert_eq!(policy.using, r#"{"owner":"$auth.uid"}"#);
        assert_eq!(policy.check, r#"{"owner":"$auth.uid","price":"$$5"}"#);
        assert!(policy.restrictive && policy.disabled);
    }

    #[test]
    fn policy_default_roles_are_the_stricter_choice() {
        let roles = |kind: &str| {
            read(&format!(r#"{{"name":"p","operation":"select","using":{{}},"kind":"{kind}"}}"#))
                .unwrap()
                .roles
        };
        assert_eq!(roles("permissive"), ["authenticated"]);
        assert_eq!(roles("restrictive"), ["anon", "authenticated"]);
    }

    #[test]
    fn policy_definition_errors_name_their_path() {
        let using = |filter: &str| format!(r#"{{"name":"p","operation":"all","using":{filter}}}"#);
        let role = |role: &str| {
            format!(r#"{{"name":"p","operation":"all","using":{{}},"roles":["{role}"]}}"#)
        };
        let many = format!(r#"{{"a":{{"$in":{:?}}}}}"#, (0..65).collect::<Vec<_>>());
        let nested = |innermost: &str, lists: usize| {
            let list = |filter: String, number: usize| {
                let from = if number == 0 { innermost } else { "members" };
                format!(r#"{{"t":{{"$in":{{"$from":"{from}","field":"t","where":{filter}}}}}}}"#)
            };
            (0..lists).fold("{}".to_owned(), list)
        };
        assert!(read(&using(&nested("members", 3))).is_ok());
        let too_deep = format!("/using{}/t/$in", "/t/$in/where".repeat(3));
        let membership =
            |rest: &str| using(&format!(r#"{{"t":{{"$in":{{"$from":"members",{rest}}}}}}}"#));
        for (body, code, path) in [
            ("[]", "invalid_policy", ""),
            (r#"{"operation":"all","using":{}}"#, "invalid_policy", "/name"),
            (r#"{"name":"a/b","operation":"all","using":{}}"#, "invalid_policy", "/name"),
            (r#"{"name":"p","using":{}}"#, "invalid_policy", "/operation"),
            (r#"{"name":"p","operation":"read","using":{}}"#, "invalid_policy", "/operation"),
            (r#"{"name":"p","operation":"all"}"#, "invalid_policy", "/using"),
            (r#"{"name":"p","operation":"insert"}"#, "invalid_policy", "/check"),
            (r#"{"name":"p","operation":"all","using":{},"on":1}"#, "unknown_parameter", "/on"),
            (&role("admin"), "invalid_policy", "/roles/0"),
            (&role("Editor"), "invalid_policy", "/roles/0"),
            (&role("public"), "invalid_policy", "/roles/0"),
            (&using("true"), "invalid_filter", "/using"),
            (&using(r#"{"owner":"$auth.id"}"#), "invalid_filter", "/using/owner"),
            (&using(r#"{"owner":"$auth.claims.sub.team"}"#), "invalid_filter", "/using/owner"),
            (
                &using(r#"{"$or":[{"a":1},{"b":{"$in":["$uid"]}}]}"#),
                "invalid_filter",
                "/using/$or/1/b/$in/0",
            ),
            (&using(r#"{"a":{"$regex":"x"}}"#), "invalid_filter", "/using/a/$regex"),
            (&using(r#"{"a":{"$not":"$auth.uid"}}"#), "invalid_filter", "/using/a/$not"),
            (&using(&many), "filter_too_large", "/using"),
            (&membership(r#""field":"t""#), "invalid_filter", "/using/t/$in"),
            (&using(r#"{"t":{"$eq":{"$from":"members"}}}"#), "invalid_filter", "/using/t/$eq"),
            (&using(r#"{"t":{"$from":"members"}}"#), "invalid_filter", "/using/t/$from"),
            (
                &membership(r#""field":"t","where":{"u":"$x"}"#),
                "invalid_filter",
                "/using/t/$in/where/u",
            ),
            (&using(&nested("members", 4)), "filter_too_deep", &too_deep),
            (&using(&nested("_users", 3)), "invalid_policy", "/using"),
        ] {
            let error = read(body).expect_err(body);
            assert_eq!((error.code, error.path.as_str()), (code, path), "{body}: {error}");
        }
    }
}
