//! Evaluates read access as another caller, so that admins can test policies.

use aerodb_engine::credential::{Principal, SessionUser, USERS};
use aerodb_engine::filter::Filter;
use aerodb_engine::json::Value;
use aerodb_engine::policy::{CollectionPolicies, DocumentAccess, assumed_caller};
use aerodb_engine::view::{ListQuery, QueryError};
use aerodb_engine::{InCollection, StateView};
use aerodb_proto as proto;
use bytes::Bytes;

use super::DocumentReader;
use aerodb_api_http::error::Problem;

/// Resolves the caller that a policy test impersonates: `"anon"`, a user ID, an email address, or
/// access token claims.
pub fn assumed_identity(view: &StateView, caller: &Value) -> Result<Principal, Problem> {
    let wrong = |message: String| Problem::parameter("/caller", message);
    match caller {
        Value::String(name) if name != "anon" => find_user(view, name)?.ok_or_else(|| {
            wrong(format!(
                "user {name:?} not found: expected a user ID, an email address, or \
                 `\"anon\"` for an anonymous caller"
            ))
        }),
        claims => assumed_caller(claims).map_err(wrong),
    }
}

/// Finds a user by ID or email address and gives them a synthetic session.
fn find_user(view: &StateView, name: &str) -> Result<Option<Principal>, Problem> {
    let Some(users) = view.system_collection(USERS.name) else { return Ok(None) };
    let document = match view.get(&users, name)? {
        Some(found) => Some(found.body),
        None => find_by_address(view, &users, name)?,
    };
    let Some(document) = document else { return Ok(None) };
    let account: serde_json::Value =
        serde_json::from_slice(&document).map_err(Problem::internal)?;
    let id = account["id"].as_str().unwrap_or_default();
    Ok(Some(Principal::User(SessionUser::assumed(id, document).map_err(QueryError::from)?)))
}

/// Finds a user document by email address.
fn find_by_address(
    view: &StateView,
    users: &proto::Collection,
    address: &str,
) -> Result<Option<Bytes>, Problem> {
    let address = Value::from(address.trim().to_lowercase());
    let filter = Value::Object(vec![("email".to_owned(), address)]);
    let filter = Some(Filter::parse(&filter).map_err(Problem::internal)?);
    let page = view.list(users, &ListQuery { filter, ..ListQuery::of(1) }, &|| false)?;
    Ok(page.items.into_iter().next())
}

/// Finds a user ID by email address.
pub fn user_with_address(view: &StateView, address: &str) -> Result<Option<String>, Problem> {
    let Some(users) = view.system_collection(USERS.name) else { return Ok(None) };
    let Some(document) = find_by_address(view, &users, address)? else { return Ok(None) };
    let account: serde_json::Value =
        serde_json::from_slice(&document).map_err(Problem::internal)?;
    Ok(account["id"].as_str().map(str::to_owned))
}

impl DocumentReader<'_> {
    /// Evaluates an impersonated caller's read access under `policies`, or under the stored
    /// policies.
    pub async fn readable_by(
        &self,
        caller: Value,
        policies: Option<Vec<proto::Policy>>,
        now_ms: u64,
    ) -> Result<DocumentAccess, Problem> {
        let view = self.reading.view.clone();
        let collection = self.reading.collection.clone();
        let policies = policies.unwrap_or_else(|| collection.policies.clone());
        // This may read memberships from disk.
        let looking = self.state.blocking(move |_| {
            let who = match assumed_identity(&view, &caller) {
                Ok(who) => who,
                Err(problem) => return Ok(Err(problem)),
            };
            let policies = CollectionPolicies::of(&policies).map_err(QueryError::from)?;
            let policies = policies.in_collection(&collection);
            Ok(Ok(view.readable_by(&policies, &who, now_ms)?))
        });
        looking.await?
    }
}
