//! Extractors for path parameters.

use axum::extract::{FromRequestParts, RawPathParams};
use http::request::Parts;

use aerodb_api_http::error::{Code, Problem};

/// `{collection}` of a path.
#[derive(Clone, Debug)]
pub struct CollectionPath(pub String);

/// `{collection}` and `{id}` of a path.
#[derive(Clone, Debug)]
pub struct DocumentPath {
    /// The collection's name.
    pub collection: String,
    /// The document's id.
    pub id: String,
}

/// `{collection}` and `{index}` of a path.
#[derive(Clone, Debug)]
pub struct IndexPath {
    /// The collection's name.
    pub collection: String,
    /// The index's name.
    pub index: String,
}

/// `{collection}` of a path as the name of a SQL relation, which can be any string. It must be
/// resolved before it is used as the name of a collection.
#[derive(Clone, Debug)]
pub struct RelationPath(pub String);

impl<S: Send + Sync> FromRequestParts<S> for RelationPath {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        Ok(Self(segment(&params(parts, state).await?, "collection").unwrap_or_default().to_owned()))
    }
}

/// `{node}` of a path.
#[derive(Clone, Copy, Debug)]
pub struct NodePath(pub u64);

impl CollectionPath {
    /// Checks the decoded name.
    pub fn of(name: &str) -> Result<Self, Problem> {
        collection_name(name).map(Self)
    }
}

impl DocumentPath {
    /// Checks the two decoded names.
    pub fn of(collection: &str, id: &str) -> Result<Self, Problem> {
        let collection = collection_name(collection)?;
        aerodb_engine::prepare::check_id(id)?;
        Ok(Self { collection, id: id.to_owned() })
    }
}

impl<S: Send + Sync> FromRequestParts<S> for CollectionPath {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        collection(&params(parts, state).await?).map(Self)
    }
}

impl<S: Send + Sync> FromRequestParts<S> for DocumentPath {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        let params = params(parts, state).await?;
        // A path such as `/api/{collection}/query` also addresses the document with that ID.
        let id = segment(&params, "id").unwrap_or_else(|| last_segment(parts.uri.path()));
        Self::of(segment(&params, "collection").unwrap_or_default(), id)
    }
}

impl<S: Send + Sync> FromRequestParts<S> for IndexPath {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        let params = params(parts, state).await?;
        let (collection, index) =
            (collection(&params)?, segment(&params, "index").unwrap_or_default().to_owned());
        Ok(Self { collection, index })
    }
}

impl<S: Send + Sync> FromRequestParts<S> for NodePath {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        let params = params(parts, state).await?;
        let number = crate::request::params::number(
            segment(&params, "node").unwrap_or_default(),
            1,
            u64::MAX,
        );
        number.map(Self).map_err(|message| Problem::parameter("node", message))
    }
}

async fn params<S: Send + Sync>(parts: &mut Parts, state: &S) -> Result<RawPathParams, Problem> {
    let params = RawPathParams::from_request_parts(parts, state).await;
    params.map_err(|_| {
        Problem::new(Code::InvalidUtf8, "the URL path is not valid percent-encoded UTF-8")
    })
}

fn collection(params: &RawPathParams) -> Result<String, Problem> {
    collection_name(segment(params, "collection").unwrap_or_default())
}

/// Reports an invalid name, including that of a system collection, as not found.
fn collection_name(name: &str) -> Result<String, Problem> {
    match aerodb_engine::prepare::check_collection_name(name) {
        Ok(()) => Ok(name.to_owned()),
        Err(_) => Err(Problem::collection_not_found(name)),
    }
}

fn segment<'a>(params: &'a RawPathParams, name: &str) -> Option<&'a str> {
    params.iter().find(|(given, _)| *given == name).map(|(_, value)| value)
}

fn last_segment(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or_default()
}
