//! User management by operators.

use aerodb_engine::credential::{ADMIN, OperatorRole, SESSIONS, USERS};
use aerodb_engine::filter::Filter;
use aerodb_engine::order::SortOrder;
use aerodb_engine::prepare::SystemWrite;
use aerodb_engine::view::{CountMode, ListQuery};
use aerodb_engine::{StateView, json};
use aerodb_proto::precondition::Kind as Condition;
use axum::response::Response;
use http::{HeaderValue, StatusCode, header};
use serde::Deserialize;
use serde_json::{Map, Value};
use uuid::Uuid;

use super::notices::with_welcome;
use super::operator_grants::OperatorGrant;
use super::profiles::{adopt_stored_metadata, import_user, insert_user};
use super::service::{
    ATTEMPTS, AuthService, RACE_CODES, contended, find_account, find_by_phone, read, secrets_of,
};
use super::session::revoke_impersonated_sessions;
use super::user::sessions_of;
use crate::model::account::{
    AUTHENTICATED, SECRETS, UserAccount, UserSecrets, invalid_email, normal_email, takes_mails,
};
use crate::model::error::{AuthError, AuthFailure};
use crate::model::hooks::HookKind;
use crate::model::password::check_imported;
use crate::model::phone::{parse_phone, phone_exists};
use crate::model::settings::AuthSettings;
use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_core::caller::AUDIENCE;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::serialized;

/// The longest ban: a hundred years.
const BAN_SECONDS_MAX: f64 = 100.0 * 366.0 * 86_400.0;

/// User attributes that an operator can set. Omitted attributes are unchanged.
#[derive(Clone, Default, Deserialize, utoipa::ToSchema)]
#[schema(as = Attributes)]
pub(crate) struct UserAttributes {
    /// The ID of a new user, for migrating existing accounts: a UUID, or up to 64 letters, digits
    /// and `-`.
    id: Option<String>,
    email: Option<String>,
    password: Option<String>,
    /// A bcrypt or Argon2 hash to use instead of `password`.
    password_hash: Option<String>,
    /// Whether to mark the email address as confirmed.
    email_confirm: Option<bool>,
    /// A phone number in E.164 format. An empty string removes it.
    phone: Option<String>,
    /// Whether to mark the phone number as confirmed.
    phone_confirm: Option<bool>,
    #[schema(value_type = Option<Object>)]
    user_metadata: Option<Map<String, Value>>,
    #[schema(value_type = Option<Object>)]
    app_metadata: Option<Map<String, Value>>,
    /// `authenticated`, `admin` or a custom role.
    role: Option<String>,
    /// Required to give a user the role `admin`: `owner`, `developer`, `support` or `viewer`.
    operator_role: Option<String>,
    /// How long to ban the user, such as `24h`. `none` lifts the ban.
    ban_duration: Option<String>,
}

pub(crate) fn unknown() -> AuthError {
    AuthError::new(404, "user_not_found", "User not found")
}

fn taken() -> AuthError {
    AuthError::new(
        422,
        "email_exists",
        "A user with this email address has already been registered",
    )
}

impl AuthService {
    pub(crate) async fn create_user(&self, wanted: UserAttributes) -> Result<Value, AuthFailure> {
        let now_ms = self.state.now_ms();
        let id = match &wanted.id {
            Some(id) => id_from_elsewhere(id)?,
            None => UserAccount::generate_id(),
        };
        let mut account = UserAccount::new(id, None, now_ms);
        account.is_anonymous = false;
        let view = self.fresh().await?;
        let settings = AuthSettings::of(&view)?;
        if wanted.id.is_some() {
            self.check_may_choose_ids(&settings)?;
        }
        self.apply(&mut account, &wanted, &view)?;
        let secrets = UserSecrets {
            password_hash: self.new_hash(&wanted, &account, &settings).await?,
            ..UserSecrets::default()
        };
        let write = SystemWrite::new().put(&SECRETS, &account.id, &secrets)?;
        let write = match wanted.password_hash.is_some() {
            true => import_user(write, &account, &settings)?,
            false => insert_user(write, &account, (&view, &settings, now_ms))?,
        };
        let detail = serde_json::json!({ "email": account.email, "role": account.role });
        let write = with_audit_entry(write, &self.caller, "user_created", &account.id, detail)?;
        let grant = OperatorGrant::between(None, &account);
        let write = grant.audit(write, &self.caller)?;
        match self.state.write_as_service(write, Some(&self.caller)).await {
            Ok(outcome) => {
                adopt_stored_metadata(&mut account, &self.state, outcome).await?;
                Ok(grant.add_warning(account.user_json_at(now_ms)))
            }
            Err(problem) if problem.code() == Code::UniqueViolation => Err(taken().into()),
            Err(problem) if problem.code() == Code::AlreadyExists => Err(AuthError::new(
                422,
                "user_already_exists",
                "A user with this ID already exists",
            )
            .into()),
            Err(problem) => Err(problem.into()),
        }
    }

    pub(crate) async fn list_users(
        &self,
        page: u64,
        size: u64,
        wanted: Option<String>,
        role: Option<String>,
    ) -> Result<Response, AuthFailure> {
        let view = self.fresh().await?;
        let (mut users, mut total) = (Vec::new(), 0);
        if let Some(collection) = view.system_collection(USERS.name) {
            let text = |value: &str| json::Value::from(value);
            let by_name = wanted.map(|wanted| match Uuid::parse_str(&wanted) {
                Ok(id) => ("id".to_owned(), text(&id.to_string())),
                Err(_) => {
                    let contains =
                        vec![("$contains".to_owned(), text(&wanted.trim().to_lowercase()))];
                    ("email".to_owned(), json::Value::Object(contains))
                }
            });
            let by_role = role.map(|role| ("role".to_owned(), text(&role)));
            let conditions: Vec<_> = by_name.into_iter().chain(by_role).collect();
            let filter =
                (!conditions.is_empty()).then(|| Filter::parse(&json::Value::Object(conditions)));
            let query = ListQuery {
                filter: filter.transpose().map_err(Problem::internal)?,
                order: SortOrder::parse("_created_at.desc,id.desc").map_err(Problem::internal)?,
                offset: usize::try_from((page - 1) * size).unwrap_or(usize::MAX),
                count: CountMode::Exact,
                ..ListQuery::of(usize::try_from(size).unwrap_or(1))
            };
            let found =
                self.state.blocking(move |expired| view.list(&collection, &query, expired)).await?;
            total = found.count.unwrap_or_default();
            users = found
                .items
                .iter()
                .map(|document| Ok(read::<UserAccount>(document)?.user_json()))
                .collect::<Result<_, AuthFailure>>()?;
        }
        let body = serde_json::json!({ "users": users, "aud": AUDIENCE });
        let mut answer = serialized(StatusCode::OK, &body)?;
        let last = total.div_ceil(size).max(1);
        let link = |page: u64, rel: &str| {
            format!("</auth/v1/admin/users?page={page}&per_page={size}>; rel=\"{rel}\"")
        };
        let next = (page < last).then(|| link(page + 1, "next"));
        let links: Vec<String> = next.into_iter().chain([link(last, "last")]).collect();
        let headers = answer.headers_mut();
        headers.insert("x-total-count", HeaderValue::from(total));
        headers.insert(
            header::LINK,
            HeaderValue::from_str(&links.join(", ")).map_err(Problem::internal)?,
        );
        Ok(answer)
    }

    pub(crate) async fn change_user(
        &self,
        id: &str,
        wanted: UserAttributes,
    ) -> Result<Value, AuthFailure> {
        let mut hash = None;
        for _ in 0..ATTEMPTS {
            let view = self.fresh().await?;
            let mut account = find_account(&view, id)?.ok_or_else(unknown)?;
            self.check_may_manage(&account)?;
            let (former, former_role) =
                (account.email.clone(), account.operator_role_name().map(str::to_owned));
            let (is_new, former_phone) =
                (account.email_confirmed_ms.is_none(), account.phone.clone());
            self.apply(&mut account, &wanted, &view)?;
            let moves = account.email != former || account.phone != former_phone;
            let mut write = SystemWrite::new();
            if is_new && wanted.password_hash.is_none() {
                let settings = AuthSettings::of(&view)?;
                let now_ms = self.state.now_ms();
                write = with_welcome(write, &account, (&view, &settings, now_ms))?;
            }
            let mut secrets = secrets_of(&view, id)?;
            let sets_password = wanted.password.is_some() || wanted.password_hash.is_some();
            if moves || sets_password {
                // What was mailed before is worth nothing now.
                secrets.one_time.clear();
                account.new_email = None;
            }
            if sets_password {
                if hash.is_none() {
                    hash = self.new_hash(&wanted, &account, &AuthSettings::of(&view)?).await?;
                }
                secrets.password_hash.clone_from(&hash);
                // Sessions that used the old password end.
                account.session_epoch += 1;
            }
            // Who could not confirm a sign-up by mail signs in with its password from now on.
            let awaited = secrets.one_time.iter().find_map(|one| one.password_hash.clone());
            let is_vouched = wanted.email_confirm == Some(true)
                && secrets.password_hash.is_none()
                && awaited.is_some();
            if is_vouched {
                secrets.password_hash = awaited;
                secrets.one_time.clear();
            }
            // A developer can read what the email hook was given, and must not sign in as an admin.
            let has_exposed_links = account.role == ADMIN
                && former_role.is_none()
                && AuthSettings::of(&view)?.hooks.has(HookKind::SendEmail);
            if has_exposed_links {
                secrets.one_time.clear();
            }
            if moves || sets_password || is_vouched || has_exposed_links {
                write = write.put(&SECRETS, id, &secrets)?.when(secrets.unchanged());
            }
            let is_promoted = account.role == ADMIN
                && account.operator_role_name() != former_role.as_deref()
                && former_role.as_deref() != Some(OperatorRole::Owner.name());
            if is_promoted {
                write = revoke_impersonated_sessions(write, &view, &mut account)?;
            }
            let write =
                write.put(&USERS, id, &account)?.when(Condition::IfRevision(account.revision));
            let detail = serde_json::json!({
                "email": wanted.email, "role": wanted.role, "operator_role": wanted.operator_role,
                "ban_duration": wanted.ban_duration, "password": sets_password,
                "phone": wanted.phone,
            });
            let write = with_audit_entry(write, &self.caller, "user_changed", id, detail)?;
            let grant = OperatorGrant::between(former_role.as_deref(), &account);
            let write = grant.audit(write, &self.caller)?;
            match self.state.write_as_service(write, Some(&self.caller)).await {
                Ok(_) => {
                    let stored = find_account(&*self.fresh().await?, id)?.unwrap_or(account);
                    return Ok(grant.add_warning(stored.user_json()));
                }
                // The account has changed, or one of its sessions ended.
                Err(problem) if matches!(problem.code(), Code::Conflict | Code::NotFound) => {}
                Err(problem) if problem.code() == Code::UniqueViolation => {
                    return Err(taken().into());
                }
                Err(problem) => return Err(problem.into()),
            }
        }
        Err(contended().into())
    }

    pub(crate) async fn delete_user(&self, id: &str, is_soft: bool) -> Result<Value, AuthFailure> {
        let build = |view: &StateView| -> Result<_, AuthFailure> {
            let account = find_account(view, id)?.ok_or_else(unknown)?;
            self.check_may_manage(&account)?;
            let unchanged = Condition::IfRevision(account.revision);
            let write = match is_soft {
                true => {
                    SystemWrite::new().put(&USERS, id, &account.tombstone(self.state.now_ms()))?
                }
                false => SystemWrite::new().delete(&USERS, id)?,
            };
            let mut write = write.when(unchanged).put(&SECRETS, id, &UserSecrets::default())?;
            if !is_soft {
                write = write.delete(&SECRETS, id)?;
            }
            for session in sessions_of(view, id)? {
                write = write.delete(&SESSIONS, &session)?;
            }
            let write = self.forget_networks(id, write)?;
            let write = with_audit_entry(
                write,
                &self.caller,
                "user_deleted",
                id,
                serde_json::json!({ "email": account.email }),
            )?;
            Ok((write, account.user_json()))
        };
        // Retry if the account has changed or one of its sessions has ended.
        self.write_with_retry(RACE_CODES, build).await
    }

    /// Refuses operators that manage users, but not other operators: they could sign in as these.
    pub(crate) fn check_may_manage(&self, account: &UserAccount) -> Result<(), AuthError> {
        match account.role != ADMIN || self.caller.is_owner() {
            true => Ok(()),
            false => Err(AuthError::new(403, "not_admin", "Only owners can manage admins")),
        }
    }

    /// A user whose ID is a third-party `sub` would get that person's data and lock them out.
    pub(crate) fn check_may_choose_ids(&self, settings: &AuthSettings) -> Result<(), AuthError> {
        if settings.third_party.is_empty() || self.caller.is_owner() {
            Ok(())
        } else {
            let message = "Only owners can choose user IDs or import users while a third-party \
                 issuer is trusted";
            Err(AuthError::new(403, "not_admin", message))
        }
    }

    /// The role to store for an admin; none for an owner.
    fn checked_operator_role(
        &self,
        role: &str,
        account: &UserAccount,
    ) -> Result<Option<String>, AuthFailure> {
        self.check_may_manage(account)?;
        if account.role != ADMIN {
            let message = "operator_role: can be set only for users with the role `admin`";
            return Err(AuthError::invalid(message).into());
        }
        let Some(known) = OperatorRole::ALL.into_iter().find(|known| known.name() == role) else {
            let message = "operator_role: expected `owner`, `developer`, `support` or `viewer`";
            return Err(AuthError::invalid(message).into());
        };
        if known == OperatorRole::Owner {
            return Ok(None);
        }
        Ok(Some(known.name().to_owned()))
    }

    /// The hash that the password is to have from now on, if one was given.
    async fn new_hash(
        &self,
        wanted: &UserAttributes,
        account: &UserAccount,
        settings: &AuthSettings,
    ) -> Result<Option<String>, AuthFailure> {
        match (&wanted.password, &wanted.password_hash) {
            (Some(_), Some(_)) => {
                Err(AuthError::invalid("Specify either password or password_hash, not both").into())
            }
            (Some(password), None) => {
                settings.password.check(password, account.email.as_deref())?;
                Ok(Some(self.hasher.hash(password).await?))
            }
            (None, Some(hash)) => {
                check_imported(hash)?;
                Ok(Some(hash.clone()))
            }
            (None, None) => Ok(None),
        }
    }

    /// Makes `account` what is wanted, but for the password.
    fn apply(
        &self,
        account: &mut UserAccount,
        wanted: &UserAttributes,
        view: &StateView,
    ) -> Result<(), AuthFailure> {
        let now_ms = self.state.now_ms();
        if let Some(email) = &wanted.email {
            let usable = normal_email(email)
                .filter(|email| account.email.as_ref() == Some(email) || takes_mails(email));
            let email = usable.ok_or_else(|| invalid_email(email))?;
            if account.email.as_ref() != Some(&email) {
                account.set_email(email, now_ms);
            }
        }
        match wanted.email_confirm {
            Some(true) => account.confirm_email(now_ms),
            Some(false) => account.email_confirmed_ms = None,
            None => {}
        }
        apply_phone(account, wanted, view, now_ms)?;
        if let Some(changes) = &wanted.user_metadata {
            account.merge_user_metadata(changes)?;
        }
        if let Some(changes) = &wanted.app_metadata {
            account.merge_app_metadata(changes)?;
        }
        if let Some(role) = wanted.role.as_deref() {
            let becomes_admin = role == ADMIN && account.role != ADMIN;
            account.role = checked_role(role)?;
            self.check_may_manage(account)?;
            // In Supabase, `admin` is only the name of a database role.
            if becomes_admin && wanted.operator_role.is_none() {
                let message = "role: `admin` makes the user a cluster operator, and requires \
                    operator_role (`owner`, `developer`, `support` or `viewer`). For an \
                    administrator of your app, use another role, such as `app-admin`";
                return Err(AuthError::invalid(message).into());
            }
        }
        if let Some(role) = wanted.operator_role.as_deref() {
            account.operator_role = self.checked_operator_role(role, account)?;
        }
        if account.role != ADMIN {
            account.operator_role = None;
        }
        if let Some(duration) = &wanted.ban_duration {
            account.banned_until_ms = match duration.as_str() {
                "none" => None,
                text => Some(now_ms + duration_ms(text).ok_or_else(bad_duration)?),
            };
        }
        Ok(())
    }
}

fn apply_phone(
    account: &mut UserAccount,
    wanted: &UserAttributes,
    view: &StateView,
    now_ms: u64,
) -> Result<(), AuthFailure> {
    match wanted.phone.as_deref() {
        Some("") if account.phone.is_some() => account.remove_phone(),
        None | Some("") => {}
        Some(phone) => {
            let phone = parse_phone(phone)?;
            if find_by_phone(view, &phone)?.is_some_and(|other| other.id != account.id) {
                return Err(phone_exists().into());
            }
            if account.phone.as_ref() != Some(&phone) {
                account.set_phone(&phone, now_ms);
            }
        }
    }
    if let Some(is_confirmed) = wanted.phone_confirm {
        let confirmed_ms = account.phone_confirmed_ms.unwrap_or(now_ms);
        account.set_phone_confirmed(is_confirmed.then_some(confirmed_ms));
    }
    Ok(())
}

fn bad_duration() -> AuthError {
    AuthError::invalid("ban_duration: expected a duration such as `24h` or `1h30m`, or `none`")
}

/// The id that a user had elsewhere, which documents refer to.
fn id_from_elsewhere(id: &str) -> Result<String, AuthError> {
    if let Ok(uuid) = Uuid::parse_str(id) {
        return Ok(uuid.to_string());
    }
    let is_word = id.starts_with(|one: char| one.is_ascii_alphanumeric())
        && id.len() <= 64
        && id.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    let message = "id: expected a UUID, or up to 64 letters, digits and `-`";
    if is_word { Ok(id.to_owned()) } else { Err(AuthError::invalid(message)) }
}

/// A role that a user may have.
pub(crate) fn checked_role(role: &str) -> Result<String, AuthError> {
    let is_word = role.starts_with(|one: char| one.is_ascii_lowercase())
        && role.len() <= 64
        && role.bytes().all(|byte| {
            byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"_-".contains(&byte)
        });
    match role {
        "" => Ok(AUTHENTICATED.to_owned()),
        // These are no users.
        "anon" | "service_role" | "service" => Err(AuthError::invalid(format!(
            "role: {role:?} is reserved and cannot be assigned to a user"
        ))),
        _ if is_word => Ok(role.to_owned()),
        _ => Err(AuthError::invalid(
            "role: must start with a letter and contain only lowercase letters, digits, \
             `_` and `-`",
        )),
    }
}

/// A time as Go writes it: `1h30m`, `90s`, `1.5h`.
fn duration_ms(text: &str) -> Option<u64> {
    let (mut rest, mut seconds) = (text, 0.0);
    while !rest.is_empty() {
        let end = rest.find(|one: char| !one.is_ascii_digit() && one != '.')?;
        let number: f64 = rest[..end].parse().ok()?;
        let unit_end =
            rest[end..].find(|one: char| one.is_ascii_digit()).map_or(rest.len(), |at| end + at);
        seconds += number
            * match &rest[end..unit_end] {
                "h" => 3_600.0,
                "m" => 60.0,
                "s" => 1.0,
                "ms" => 0.001,
                _ => return None,
            };
        rest = &rest[unit_end..];
    }
    (!text.is_empty() && seconds <= BAN_SECONDS_MAX).then_some((seconds * 1_000.0) as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_from_elsewhere_stay() {
        for (id, expected) in [
            ("v85tkdremt67mk9", Some("v85tkdremt67mk9")),
            ("01234567-89AB-cdef-0123-456789abcdef", Some("01234567-89ab-cdef-0123-456789abcdef")),
            ("_users", None),
            ("a/b", None),
            ("", None),
        ] {
            assert_eq!(id_from_elsewhere(id).ok().as_deref(), expected, "{id}");
        }
    }

    #[test]
    fn ban_duration_is_read_in_the_form_of_go() {
        for (text, expected) in [
            ("24h", Some(86_400_000)),
            ("1h30m", Some(5_400_000)),
            ("1.5h", Some(5_400_000)),
            ("250ms", Some(250)),
            ("876000h", Some(3_153_600_000_000)),
            ("", None),
            ("24", None),
            ("h", None),
            ("2d", None),
            ("-1h", None),
            ("99999999999h", None),
        ] {
            assert_eq!(duration_ms(text), expected, "{text}");
        }
    }

    #[test]
    fn user_role_is_a_word_and_not_that_of_a_key() {
        assert_eq!(checked_role("").unwrap(), "authenticated");
        assert_eq!(checked_role("editor-2").unwrap(), "editor-2");
        for bad in ["anon", "service_role", "Admin", "2nd", "a b", &"a".repeat(65)] {
            assert!(checked_role(bad).is_err(), "{bad}");
        }
    }
}
