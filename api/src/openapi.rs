//! `/openapi.json`, generated from the handlers.

use std::sync::{Arc, OnceLock};

use axum::Extension;
use axum::response::Response;
use bytes::Bytes;
use http::StatusCode;
use utoipa::ToSchema;
use utoipa::openapi::path::Operation;
use utoipa::openapi::schema::{ObjectBuilder, Schema, SchemaType, Type};
use utoipa::openapi::security::{ApiKey, ApiKeyValue, HttpAuthScheme, HttpBuilder, SecurityScheme};
use utoipa::openapi::{
    InfoBuilder, LicenseBuilder, OpenApi, OpenApiBuilder, RefOr, SecurityRequirement,
};

use aerodb_api_http::response::json;
use aerodb_api_http::response::shapes::{
    DocumentShape, ErrorCode, InputErrorShape, ListPage, ProblemShape, header,
};

/// Adds to every answer the headers that every answer has.
fn mark_answers(document: &mut OpenApi) {
    const ALWAYS: [(&str, &str); 3] = [
        ("X-Request-Id", "The request ID supplied by the client, or a generated ID"),
        ("Aerodb-Node", "The ID of the node that handled the request"),
        ("Aerodb-Revision", "The revision that the request wrote or read"),
    ];
    for item in document.paths.paths.values_mut() {
        if let Some(head) = &mut item.head {
            // It has the name of its `get`, and names are unique.
            head.operation_id = head.operation_id.take().map(|name| format!("{name}Head"));
        }
        let operations = [
            &mut item.get,
            &mut item.head,
            &mut item.post,
            &mut item.put,
            &mut item.patch,
            &mut item.delete,
        ];
        for operation in operations.into_iter().flatten() {
            describe_as_of(operation);
            for (status, response) in &mut operation.responses.responses {
                let RefOr::T(response) = response else { continue };
                for (name, description) in ALWAYS {
                    response
                        .headers
                        .entry(name.to_owned())
                        .or_insert_with(|| RefOr::T(header(description)));
                }
                if status.starts_with('5') {
                    let when =
                        header("Seconds to wait before retrying. Sent with every 503 response");
                    response.headers.insert("Retry-After".to_owned(), RefOr::T(when));
                }
            }
        }
    }
}

/// Says of former revisions that they are numbers, or names of snapshots.
fn describe_as_of(operation: &mut Operation) {
    const REVISIONS: [&str; 2] = ["as_of", "Aerodb-As-Of"];
    let types = SchemaType::Array(vec![Type::Integer, Type::String, Type::Null]);
    let schema = Schema::Object(ObjectBuilder::new().schema_type(types).build());
    for parameter in operation.parameters.iter_mut().flatten() {
        if let RefOr::T(parameter) = parameter
            && REVISIONS.contains(&parameter.name.as_str())
        {
            parameter.schema = Some(RefOr::T(schema.clone()));
        }
    }
}

/// The description of the API, before the routes.
pub(crate) fn base(version: &str) -> OpenApi {
    let description = "Any node can handle any request. Errors are returned as \
                       `application/problem+json`, with a `code` from the `ErrorCode` schema. \
                       Every response includes the headers `X-Request-Id`, `Aerodb-Node` and \
                       `Aerodb-Revision` (the revision that the request wrote or read).";
    let license = LicenseBuilder::new().name("Apache-2.0").identifier(Some("Apache-2.0")).build();
    let info = InfoBuilder::new()
        .title("AeroDB")
        .version(version)
        .description(Some(description))
        .license(Some(license))
        .build();
    let bearer = SecurityScheme::Http(HttpBuilder::new().scheme(HttpAuthScheme::Bearer).build());
    let apikey = SecurityScheme::ApiKey(ApiKey::Header(ApiKeyValue::new("apikey")));
    let mut schemas = Vec::new();
    for add in [ProblemShape::schemas, InputErrorShape::schemas, ListPage::schemas] {
        add(&mut schemas);
    }
    let components = utoipa::openapi::ComponentsBuilder::new()
        .security_scheme("bearer", bearer)
        .security_scheme("apikey", apikey)
        .schema("Problem", <ProblemShape as utoipa::PartialSchema>::schema())
        .schema("ListPage", <ListPage as utoipa::PartialSchema>::schema())
        .schema("Document", <DocumentShape as utoipa::PartialSchema>::schema())
        .schema("Mistake", <InputErrorShape as utoipa::PartialSchema>::schema())
        .schema("ErrorCode", <ErrorCode as utoipa::PartialSchema>::schema())
        .schemas_from_iter(schemas)
        .build();
    let needs = |name: &str| SecurityRequirement::new(name, Vec::<String>::new());
    OpenApiBuilder::new()
        .info(info)
        .components(Some(components))
        .security(Some([needs("bearer"), needs("apikey")]))
        .build()
}

/// The description of every route, as `/openapi.json` shows it.
pub fn openapi(version: &str) -> OpenApi {
    let mut document = crate::router::describe(version);
    mark_answers(&mut document);
    // `{*path}` is how the router names the rest of a path.
    let paths = std::mem::take(&mut document.paths.paths);
    document.paths.paths =
        paths.into_iter().map(|(path, item)| (path.replace("{*", "{"), item)).collect();
    document
}

/// The description as text, rendered when it is first asked for: most nodes are never asked.
#[derive(Clone)]
pub(crate) struct OpenApiDocument {
    version: Arc<str>,
    text: Arc<OnceLock<Bytes>>,
}

impl OpenApiDocument {
    /// The description of this version.
    pub(crate) fn of(version: &str) -> Self {
        Self { version: version.into(), text: Arc::default() }
    }

    fn text(&self) -> Bytes {
        let render = || openapi(&self.version).to_json().unwrap_or_default().into();
        self.text.get_or_init(render).clone()
    }
}

/// Returns the OpenAPI 3.1 description of this API.
#[utoipa::path(
    get, path = "/openapi.json", tag = "operations", operation_id = "readDescription", security(()),
    responses((status = 200, description = "The OpenAPI document", body = Object))
)]
pub(crate) async fn show(Extension(document): Extension<OpenApiDocument>) -> Response {
    json(StatusCode::OK, document.text())
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use aerodb_api_http::error::Code;

    fn document() -> Value {
        serde_json::from_str(&openapi("1.2.3").to_json().unwrap()).unwrap()
    }

    #[test]
    fn openapi_describes_every_route_of_the_contract() {
        let document = document();
        assert_eq!(document["info"]["version"], "1.2.3");
        for (path, methods) in [
            ("/api/{collection}", &["get", "post"][..]),
            ("/api/{collection}/{id}", &["get", "head", "put", "patch", "delete"]),
            ("/api/{collection}/{id}/_history", &["get"]),
            ("/api/{collection}/_changes", &["get"]),
            ("/api/{collection}/query", &["post"]),
            ("/admin/collections", &["get", "post"]),
            ("/admin/collections/{collection}", &["get", "delete"]),
            ("/admin/collections/{collection}/stats", &["get"]),
            ("/admin/digest", &["get"]),
            ("/cluster", &["get"]),
            ("/cluster/lag", &["get"]),
            ("/cluster/events", &["get"]),
            ("/cluster/nodes/{node}", &["get", "delete"]),
            ("/cluster/nodes/{node}/make-voter", &["post"]),
            ("/cluster/nodes/{node}/drain", &["post"]),
            ("/cluster/nodes/{node}/restart", &["post"]),
            ("/cluster/nodes/{node}/pause", &["post"]),
            ("/cluster/nodes/{node}/resume", &["post"]),
            ("/cluster/nodes/{node}/scrub", &["post"]),
            ("/cluster/nodes/{node}/promotion", &["get"]),
            ("/cluster/nodes/{node}/promote", &["post"]),
            ("/health/live", &["get"]),
            ("/health/ready", &["get"]),
            ("/health/startup", &["get"]),
            ("/metrics", &["get"]),
            ("/openapi.json", &["get"]),
        ] {
            for method in methods {
                assert!(document["paths"][path][method].is_object(), "{method} {path}");
            }
        }
    }

    /// Client generators need a name for each operation, and the headers of every answer.
    #[test]
    fn openapi_operations_have_names_and_response_headers() {
        let document = document();
        let mut names = std::collections::BTreeSet::new();
        for (path, operations) in document["paths"].as_object().unwrap() {
            for (method, operation) in operations.as_object().unwrap() {
                let name = operation["operationId"].as_str().unwrap_or_default();
                assert!(!name.is_empty(), "{method} {path}");
                assert!(names.insert(name.to_owned()), "{method} {path}: {name} comes twice");
                for (status, response) in operation["responses"].as_object().unwrap() {
                    let has = |name: &str| response["headers"][name].is_object();
                    assert!(
                        has("X-Request-Id") && has("Aerodb-Node") && has("Aerodb-Revision"),
                        "{method} {path}"
                    );
                    assert_eq!(
                        has("Retry-After"),
                        status.starts_with('5'),
                        "{method} {path} {status}"
                    );
                }
            }
        }
    }

    #[test]
    fn openapi_references_resolve_and_error_codes_are_listed() {
        let document = document();
        let text = document.to_string();
        for reference in text.split(r##""$ref":"#/components/schemas/"##).skip(1) {
            let name = reference.split('"').next().unwrap();
            assert!(document["components"]["schemas"][name].is_object(), "{name}");
        }
        let listed = document["components"]["schemas"]["ErrorCode"]["enum"].as_array().unwrap();
        assert_eq!(listed.len(), Code::ALL.len());
    }
}
