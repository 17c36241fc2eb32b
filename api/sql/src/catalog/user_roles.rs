//! Lists the roles that users can have, which a conversion of former access rules must keep open.

use std::collections::BTreeSet;

use aerodb_api_http::error::Problem;
use aerodb_engine::StateView;
use aerodb_engine::credential::{SIGN_IN_SETTINGS, USERS};
use aerodb_engine::projection::Projection;
use aerodb_engine::view::ListQuery;
use serde::Deserialize;
use serde_json::Value;

/// How many users one query reads.
const PAGE_USERS: usize = 1_000;

#[derive(Deserialize)]
struct UserRole {
    #[serde(default)]
    role: Option<String>,
}

/// The roles that users have, and those that the issuers of third-party tokens may assign.
pub fn list_user_roles(view: &StateView) -> Result<BTreeSet<String>, Problem> {
    let mut roles = BTreeSet::new();
    if let Some(users) = view.system_collection(USERS.name) {
        let select = Some(Projection::parse("role").map_err(Problem::internal)?);
        let mut query = ListQuery { select, ..ListQuery::of(PAGE_USERS) };
        loop {
            let page = view.list(&users, &query, &|| false)?;
            for user in &page.items {
                let user: UserRole = serde_json::from_slice(user).map_err(Problem::internal)?;
                roles.extend(user.role);
            }
            query.cursor = page.next_cursor;
            if query.cursor.is_none() {
                break;
            }
        }
    }
    let (collection, id) = SIGN_IN_SETTINGS;
    if let Some(collection) = view.system_collection(collection)
        && let Some(settings) = view.get(&collection, id)?
    {
        let settings: Value = serde_json::from_slice(&settings.body).map_err(Problem::internal)?;
        let issuers = settings["third_party"].as_object().into_iter().flat_map(|it| it.values());
        let assigned = issuers.filter_map(|issuer| issuer["roles"].as_array()).flatten();
        roles.extend(assigned.filter_map(Value::as_str).map(str::to_owned));
    }
    Ok(roles)
}
