//! `/auth/v1/account`: a page for users of apps that have none of their own. Links in mails may end
//! there, and users set and change their password.

use axum::extract::State;
use axum::response::Response;

use crate::flows::pages::sent_page;
use crate::model::error::AuthFailure;
use crate::model::mail_templates::page;
use crate::model::settings::AuthSettings;
use aerodb_api_core::state::ApiState;

/// Serves the account page, where users confirm their email address and set or change their
/// password.
#[utoipa::path(
    get, path = "/auth/v1/account", tag = "auth", operation_id = "showAccountPage", security(()),
    params(("page" = Option<String>, Query, description = "`forgotten` (default) or `change`")),
    responses((status = 200, description = "The HTML page", content_type = "text/html", body = String))
)]
pub(crate) async fn show(State(state): State<ApiState>) -> Result<Response, AuthFailure> {
    let settings = AuthSettings::of(&*state.local()?)?;
    let page_url = settings.account_page().unwrap_or_default();
    let password_rules = settings.password.in_words();
    let values: [(&str, &str); 3] = [
        ("SiteURL", &settings.site_url),
        ("PageURL", &page_url),
        ("PasswordRules", &password_rules),
    ];
    let page = page(include_str!("account.html"), &values);
    Ok(sent_page("text/html; charset=utf-8", page))
}

/// Serves the script for the account page.
#[utoipa::path(
    get, path = "/auth/v1/account.js", tag = "auth", operation_id = "readAccountScript", security(()),
    responses((status = 200, description = "JavaScript", content_type = "text/javascript", body = String))
)]
pub(crate) async fn script() -> Response {
    sent_page("text/javascript; charset=utf-8", include_str!("account.js").to_owned())
}
