//! `Accept-Profile` and `Content-Profile`, with which a request selects an exposed schema.
//!
//! The names in such a request are replaced by those that are unique across schemas: the
//! collection of a table, and `schema.view` for a view. Grants and policies then apply as usual.

use std::borrow::Cow;

use aerodb_api_core::request::path::CollectionPath;
use aerodb_api_core::request::sql_settings::describe_request;
use aerodb_engine::Catalog;
use aerodb_engine::credential::AccessOperation;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_engine::sql::{TableKind, has_service_columns};
use aerodb_proto as proto;
use http::Method;
use http::request::Parts;

use crate::error::{RestError, RestFailure};
use crate::request::find_time_zone;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::postgrest_query::SelectItem;
use aerodb_api_core::request::idempotency;
use aerodb_api_core::sql::{EXPOSED_SCHEMA, wait_for_definitions};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;

const READ_HEADER: &str = "accept-profile";
const WRITE_HEADER: &str = "content-profile";

/// The request extension for a schema other than `public`.
#[derive(Clone)]
struct SelectedSchema(String);

/// The exposed schemas besides `public`.
fn list_exposed(catalog: &Catalog) -> impl Iterator<Item = &str> {
    catalog.sql_definitions().into_iter().flat_map(|all| &all.exposed_schemas).map(String::as_str)
}

/// Whether the API serves `schema`.
pub(super) fn is_exposed(catalog: &Catalog, schema: &str) -> bool {
    if schema == EXPOSED_SCHEMA {
        !catalog.sql().api_settings().hides_public
    } else {
        list_exposed(catalog).any(|name| name == schema)
    }
}

/// Refuses a schema that the API does not serve.
pub(super) fn check_exposed(catalog: &Catalog, schema: &str) -> Result<(), RestError> {
    if is_exposed(catalog, schema) {
        return Ok(());
    }
    let others = catalog.sql_definitions().into_iter().flat_map(|all| &all.exposed_schemas);
    let exposed = catalog.sql().api_settings().list_schemas(others);
    Err(RestError::new(406, "PGRST106", format!("Invalid schema: {schema}"))
        .hint(format!("Only the following schemas are exposed: {}", exposed.join(", "))))
}

/// Moves the schema that a request selects from its headers to its extensions. Routes that do not
/// call this refuse those headers.
pub(super) async fn select_schema(state: &ApiState, parts: &mut Parts) -> Result<(), RestFailure> {
    let is_read = parts.method == Method::GET || parts.method == Method::HEAD;
    let value = parts.headers.get(if is_read { READ_HEADER } else { WRITE_HEADER });
    let schema = match value.filter(|it| !it.is_empty()) {
        Some(value) => String::from_utf8_lossy(value.as_bytes()),
        None => {
            let configured = state.catalog().sql().api_settings().default_schema.clone();
            configured.map_or(Cow::Borrowed(EXPOSED_SCHEMA), Cow::Owned)
        }
    };
    let is_known = is_exposed(&state.catalog(), &schema);
    if !is_known {
        wait_for_definitions(state).await?;
        check_exposed(&state.catalog(), &schema)?;
    }
    if schema == EXPOSED_SCHEMA {
        return Ok(());
    }
    let schema = schema.into_owned();
    // Some clients send both headers.
    parts.headers.remove(READ_HEADER);
    parts.headers.remove(WRITE_HEADER);
    parts.extensions.insert(SelectedSchema(schema));
    Ok(())
}

/// The schema of a request that has passed [`select_schema`].
pub(super) fn get_schema(parts: &Parts) -> &str {
    parts.extensions.get::<SelectedSchema>().map_or(EXPOSED_SCHEMA, |it| it.0.as_str())
}

/// The idempotency key of a request. The same key in another schema is another request.
pub(super) fn build_idempotency_key(
    parts: &Parts,
    body: &[u8],
) -> Result<Option<proto::IdempotencyKey>, Problem> {
    let mut key = idempotency::with_query(parts, body)?;
    if let (Some(key), Some(SelectedSchema(schema))) = (&mut key, parts.extensions.get()) {
        key.scope = format!("{} in {schema}", key.scope);
    }
    Ok(key)
}

/// The unique name of the table or view `name` in `schema`.
fn find_unique_name(catalog: &Catalog, schema: &str, name: &str) -> Option<String> {
    let sql = catalog.sql();
    if sql.catalog().view(schema, name).is_some() || sql.find_view_problem(schema, name).is_some() {
        return (schema != EXPOSED_SCHEMA).then(|| format!("{schema}.{name}"));
    }
    let mapped = sql.mapped(sql.catalog().table(schema, name)?).ok()?;
    (mapped.kind == TableKind::Collection).then(|| mapped.collection.clone())
}

/// The unique name of a relation in `public` that no collection is named after, as `Order Items`.
fn find_renamed(catalog: &Catalog, name: &str) -> Option<String> {
    let is_collection = !name.starts_with('_') && catalog.get(name).is_some();
    let is_view = || crate::sql_queries::is_view(catalog, name) && !name.contains('.');
    if is_collection {
        // A table of another schema can have taken that collection name first.
        let is_other = catalog.get(name)?.sql_table.as_ref().is_some_and(|it| !it.name.is_empty());
        if is_other { find_unique_name(catalog, EXPOSED_SCHEMA, name) } else { None }
    } else if is_view() {
        Some(name.to_owned())
    } else {
        find_unique_name(catalog, EXPOSED_SCHEMA, name)
    }
}

/// The schema and the SQL name for a unique name. It never leads to a schema that is not exposed.
pub(super) fn split_name<'a>(catalog: &'a Catalog, name: &'a str) -> (&'a str, &'a str) {
    let found = match catalog.get(name) {
        Some(found) => found.sql_table.as_ref().map(|it| (it.schema.as_str(), it.name.as_str())),
        None => name.split_once('.'),
    };
    let is_table = catalog.get(name).is_some();
    let exposed = found.filter(|(schema, _)| {
        (is_table && *schema == EXPOSED_SCHEMA) || list_exposed(catalog).any(|it| it == *schema)
    });
    exposed.unwrap_or((EXPOSED_SCHEMA, name))
}

/// Selects the schema of a request, and returns the unique name of the relation in its path.
/// Policies do not bind the service key, so its privilege on the table is checked here.
pub(super) async fn resolve_relation(
    state: &ApiState,
    caller: &Caller,
    parts: &mut Parts,
    name: String,
) -> Result<String, RestFailure> {
    let name = find_relation(state, parts, name).await?;
    if caller.is_service() {
        check_service_privilege(&state.catalog(), &name, parts)?;
    }
    Ok(name)
}

fn check_service_privilege(catalog: &Catalog, name: &str, parts: &Parts) -> Result<(), RestError> {
    let operation = match parts.method.as_str() {
        "POST" | "PUT" => AccessOperation::Insert,
        "PATCH" => AccessOperation::Update,
        "DELETE" => AccessOperation::Delete,
        _ => AccessOperation::Select,
    };
    // Such a request runs as SQL, which checks each column.
    if has_service_columns(catalog, name, operation) {
        return Ok(());
    }
    let operation = operation.name();
    if let Some(found) = catalog.get(name)
        && let Some(table) = &found.sql_table
        && (table.schema.is_empty() || table.schema == get_schema(parts))
        && table.service_denials.iter().any(|denied| denied == operation)
    {
        let name = if table.name.is_empty() { name } else { &table.name };
        let message = format!("permission denied for table {name}");
        let hint =
            format!("grant {operation} on the table, and usage on its schema, to service_role");
        return Err(
            RestError::new(403, sqlstate::INSUFFICIENT_PRIVILEGE.as_str(), message).hint(hint)
        );
    }
    Ok(())
}

async fn find_relation(
    state: &ApiState,
    parts: &mut Parts,
    name: String,
) -> Result<String, RestFailure> {
    select_schema(state, parts).await?;
    let schema = get_schema(parts);
    if schema == EXPOSED_SCHEMA {
        let renamed = find_renamed(&state.catalog(), &name);
        return Ok(renamed.map_or_else(|| CollectionPath::of(&name).map(|it| it.0), Ok)?);
    }
    let known = find_unique_name(&state.catalog(), schema, &name);
    if let Some(known) = known {
        return Ok(known);
    }
    wait_for_definitions(state).await?;
    let found = find_unique_name(&state.catalog(), schema, &name);
    found.ok_or_else(|| {
        let message = format!("Could not find the table '{schema}.{name}' in the schema cache");
        RestError::new(404, "PGRST205", message).into()
    })
}

/// Gives the embedded tables and views of `schema` their unique names. Other targets are the
/// columns or constraints of foreign keys.
pub(super) fn resolve_embedded(
    catalog: &Catalog,
    schema: &str,
    items: &mut [SelectItem],
) -> Result<(), RestError> {
    for item in items {
        let SelectItem::Embedded(wanted) = item else { continue };
        let target = wanted.target.as_str();
        if schema == EXPOSED_SCHEMA {
            if let Some(name) = find_renamed(catalog, target) {
                wanted.target = name;
            }
        } else if let Some(name) = find_unique_name(catalog, schema, target) {
            wanted.target = name;
        } else if catalog.get(target).is_some() || crate::sql_queries::is_view(catalog, target) {
            let message =
                format!("Could not find a relationship with '{target}' in the schema '{schema}'");
            return Err(RestError::new(400, "PGRST200", message)
                .hint(format!("create a view of it in the schema {schema}, and embed that view")));
        }
        resolve_embedded(catalog, schema, &mut wanted.items)?;
    }
    Ok(())
}

/// Describes a request for `collection` to its policies, triggers and defaults.
pub(super) fn attach_request(
    catalog: &Catalog,
    caller: Caller,
    parts: &Parts,
    collection: &str,
) -> Caller {
    let time_zone = find_time_zone(&parts.headers);
    if catalog.sql_definitions().is_none() && time_zone.is_none() {
        return caller;
    }
    let path = format!("/{}", split_name(catalog, collection).1);
    let settings = describe_request(&caller, parts, &path, time_zone);
    caller.with_request_settings(settings.into_iter().collect())
}
