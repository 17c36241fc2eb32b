//! Bulk import of users from another system.
//!
//! A repeated import changes nothing twice: the account remembers what it was made of, and what it
//! was like then. So a later import tells a change there from a change here.

use std::collections::HashSet;

use aerodb_engine::StateView;
use aerodb_engine::credential::{ADMIN, USERS};
use aerodb_engine::prepare::SystemWrite;
use aerodb_proto::precondition::Kind as Condition;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::admin::checked_role;
use super::service::{
    ATTEMPTS, AuthService, contended, find_account, find_by_email, find_by_identity, secrets_of,
};
use crate::model::account::{
    AUTHENTICATED, SECRETS, UserAccount, fill, identity_key, invalid_email, normal_email,
    takes_mails,
};
use crate::model::error::{AuthError, AuthFailure};
use crate::model::import_marks::{ImportMark, account_digest, digest};
use crate::model::password::check_imported;
use crate::model::phone::parse_phone;
use crate::model::settings::AuthSettings;
use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_http::error::{Code, Problem};

/// Bytes of an id, which documents refer to.
const ID_BYTES_MAX: usize = 64;
/// Statuses that say that something is wrong with what is written: no attempt mends that.
const REFUSALS_OF_CONTENT: [u16; 4] = [400, 409, 413, 422];

/// A batch of users to import.
#[derive(Deserialize, utoipa::ToSchema)]
#[schema(as = UserImport)]
pub(crate) struct UserImport {
    /// The users, at most 250.
    #[serde(default)]
    pub(crate) users: Vec<ImportedUser>,
    /// Whether to overwrite users who were modified in this cluster since an earlier import.
    #[serde(default)]
    replace: bool,
}

/// A user to import. Timestamps use RFC 3339.
#[derive(Clone, Debug, Default, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(default)]
pub(crate) struct ImportedUser {
    /// 1 to 64 letters, digits, `-` and `_`.
    id: String,
    pub(crate) email: Option<String>,
    email_confirmed_at: Option<String>,
    /// Stored in `app_metadata`. With `phone_confirmed_at`, the user can also sign in with it.
    phone: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    phone_confirmed_at: Option<String>,
    /// A bcrypt or Argon2 hash.
    pub(crate) password_hash: Option<String>,
    pub(crate) role: Option<String>,
    #[schema(value_type = Object)]
    pub(crate) app_metadata: Map<String, Value>,
    #[schema(value_type = Object)]
    pub(crate) user_metadata: Map<String, Value>,
    identities: Vec<ImportedIdentity>,
    created_at: Option<String>,
    banned_until: Option<String>,
    pub(crate) is_anonymous: bool,
    /// Whether an earlier import included this user. If so, a user who has since been deleted is
    /// not recreated.
    #[serde(skip_serializing)]
    imported_before: bool,
}

/// A user's identity at an OAuth or OIDC provider.
#[derive(Clone, Debug, Default, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(default)]
pub(crate) struct ImportedIdentity {
    /// The provider name, such as `github`.
    provider: String,
    /// The user's ID at the provider.
    subject: String,
    #[schema(value_type = Object)]
    data: Map<String, Value>,
}

/// What became of a user.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum ImportOutcome {
    /// It is new here.
    Created,
    /// It was here, and has changed elsewhere.
    Updated,
    /// Nothing has changed elsewhere since the last import.
    Unchanged,
    /// It has changed on both sides, or was not imported; it stays as it is here.
    Kept,
    /// It was imported before, and deleted here since.
    Deleted,
    /// It cannot be a user here.
    Refused,
}

#[derive(Serialize)]
pub(crate) struct ImportResult {
    id: String,
    result: ImportOutcome,
    /// What differs, or why it is so.
    notes: Vec<String>,
}

/// An account that is made of a user from elsewhere.
struct ImportedAccount {
    pub(crate) account: UserAccount,
    pub(crate) password_hash: Option<String>,
    notes: Vec<String>,
}

impl AuthService {
    /// Imports users in one write. If one of them cannot be written, each comes by itself, and only
    /// that one is refused.
    pub(crate) async fn import_users(
        &self,
        wanted: &UserImport,
    ) -> Result<Vec<ImportResult>, AuthFailure> {
        let settings = AuthSettings::of(&*self.fresh().await?)?;
        self.check_may_choose_ids(&settings)?;
        if let Ok(results) = self.import_together(&wanted.users, wanted.replace).await? {
            return Ok(results);
        }
        let mut results = Vec::new();
        for user in &wanted.users {
            let alone = std::slice::from_ref(user);
            match self.import_together(alone, wanted.replace).await? {
                Ok(done) => results.extend(done),
                Err(problem) => results.push(ImportResult {
                    id: user.id.clone(),
                    result: ImportOutcome::Refused,
                    notes: vec![problem.detail().to_owned()],
                }),
            }
        }
        Ok(results)
    }

    /// Imports users in one write. The inner error says why these users cannot be written, however
    /// often it is tried.
    async fn import_together(
        &self,
        users: &[ImportedUser],
        replace: bool,
    ) -> Result<Result<Vec<ImportResult>, Problem>, AuthFailure> {
        let mut last = None;
        for _ in 0..ATTEMPTS {
            let view = self.fresh().await?;
            let (mut write, mut results) = (SystemWrite::new(), Vec::new());
            // Two users of one request must not have one address, either.
            let mut claimed = HashSet::new();
            for user in users {
                let (next, result) = self.import_user(write, user, &view, &mut claimed, replace)?;
                write = next;
                results.push(result);
            }
            let count = |wanted: ImportOutcome| {
                results.iter().filter(|result| result.result == wanted).count() as u64
            };
            let (created, updated) = (count(ImportOutcome::Created), count(ImportOutcome::Updated));
            if created + updated == 0 {
                return Ok(Ok(results));
            }
            let detail = json!({ "created": created, "updated": updated });
            let write =
                with_audit_entry(write, &self.caller, "users_imported", USERS.name, detail)?;
            match self.state.write_as_service(write, Some(&self.caller)).await {
                Ok(_) => return Ok(Ok(results)),
                // Another write was quicker: what is there now decides.
                Err(problem)
                    if matches!(
                        problem.code(),
                        Code::Conflict | Code::AlreadyExists | Code::UniqueViolation
                    ) =>
                {
                    last = Some(problem);
                }
                Err(problem) if REFUSALS_OF_CONTENT.contains(&problem.code().status()) => {
                    return Ok(Err(problem));
                }
                Err(problem) => return Err(problem.into()),
            }
        }
        match last {
            // Only a conflict of a single user is certainly one with other writes.
            Some(problem) if users.len() > 1 || problem.code() != Code::Conflict => {
                Ok(Err(problem))
            }
            _ => Err(contended().into()),
        }
    }

    /// Adds what a user needs to `write`.
    fn import_user(
        &self,
        write: SystemWrite,
        user: &ImportedUser,
        view: &StateView,
        claimed: &mut HashSet<String>,
        replace: bool,
    ) -> Result<(SystemWrite, ImportResult), AuthFailure> {
        let id = user.id.clone();
        let refused = |why: String| ImportResult {
            id: user.id.clone(),
            result: ImportOutcome::Refused,
            notes: vec![why],
        };
        let made = match user.account(self.state.now_ms()) {
            Ok(made) => made,
            Err(error) => return Ok((write, refused(error.message().to_owned()))),
        };
        let ImportedAccount { mut account, password_hash, notes } = made;
        let given = digest(user)?;
        let former = find_account(view, &id)?;
        let mut secrets = secrets_of(view, &id)?;
        let was_deleted = match &former {
            // Only an empty account is left.
            Some(former) => former.deleted_ms.is_some(),
            None => user.imported_before,
        };
        if was_deleted && !replace {
            let result = ImportOutcome::Deleted;
            return Ok((write, ImportResult { id, result, notes: Vec::new() }));
        }
        if let Some(former) = &former {
            let mark = former.import.as_ref();
            let stays = |result, notes| ImportResult { id: id.clone(), result, notes };
            let is_untouched = match mark {
                Some(mark) => mark.is_of(former, &secrets)?,
                None => false,
            };
            let is_known = mark.is_some_and(|mark| mark.given == given);
            if is_known && (is_untouched || !replace) {
                return Ok((write, stays(ImportOutcome::Unchanged, Vec::new())));
            }
            // An admin of the cluster is nobody's copy.
            if former.role == ADMIN || !(is_untouched || replace) {
                let why =
                    "the user was also modified in this cluster and was not overwritten".to_owned();
                return Ok((write, stays(ImportOutcome::Kept, vec![why])));
            }
        }
        // Two dumps may have the same user.
        if claimed.contains(&given) {
            let result = ImportOutcome::Unchanged;
            return Ok((write, ImportResult { id, result, notes: Vec::new() }));
        }
        if let Some(why) = taken(&account, view, claimed)? {
            return Ok((write, refused(why)));
        }
        claimed.insert(given.clone());
        let password = digest(&password_hash)?;
        let former_mark = former.as_ref().and_then(|former| former.import.clone());
        // Signing in replaces the hash by a better one of the same password.
        let keeps_password = former_mark.is_some_and(|mark| mark.password == password) && !replace;
        if !keeps_password {
            secrets.password_hash = password_hash;
            secrets.one_time.clear();
        }
        if let Some(former) = &former {
            account.revision = former.revision;
            account.session_epoch = former.session_epoch + u64::from(!keeps_password);
            account.last_sign_in_ms = former.last_sign_in_ms;
            account.factors.clone_from(&former.factors);
        }
        let (epoch, known) = (account.session_epoch, account_digest(&account)?);
        account.import = Some(ImportMark { given, account: known, password, epoch });
        let write = write.put(&SECRETS, &id, &secrets)?.when(secrets.unchanged());
        let (write, result) = match former {
            Some(former) => {
                let unchanged = Condition::IfRevision(former.revision);
                (write.put(&USERS, &id, &account)?.when(unchanged), ImportOutcome::Updated)
            }
            None => (write.insert(&USERS, &id, &account)?, ImportOutcome::Created),
        };
        Ok((write, ImportResult { id, result, notes }))
    }
}

impl ImportedUser {
    /// The account that the user has here.
    fn account(&self, now_ms: u64) -> Result<ImportedAccount, AuthError> {
        let is_id = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        if !(1..=ID_BYTES_MAX).contains(&self.id.len()) || !self.id.bytes().all(is_id) {
            return Err(AuthError::invalid("id: expected 1 to 64 letters, digits, `-` and `_`"));
        }
        let mut notes = Vec::new();
        let created_ms = time_ms("created_at", self.created_at.as_deref())?;
        let made_ms = created_ms.unwrap_or(now_ms);
        let mut account = UserAccount::new(self.id.clone(), None, made_ms);
        (account.is_anonymous, account.created_ms) = (self.is_anonymous, created_ms);
        if let Some(email) = self.email.as_deref().filter(|email| !email.trim().is_empty()) {
            let usable = normal_email(email).filter(|email| takes_mails(email));
            let email = usable.ok_or_else(|| invalid_email(email))?;
            let by_mail = |identity: &ImportedIdentity| identity.provider == "email";
            match self.password_hash.is_some()
                || self.identities.is_empty()
                || self.identities.iter().any(by_mail)
            {
                true => account.set_email(email, made_ms),
                // The user signs in by another service only.
                false => (account.email, account.is_anonymous) = (Some(email), false),
            }
            if let Some(ms) = time_ms("email_confirmed_at", self.email_confirmed_at.as_deref())? {
                account.confirm_email(ms);
            }
        }
        if let Some(ms) = time_ms("phone_confirmed_at", self.phone_confirmed_at.as_deref())? {
            match parse_phone(self.phone.as_deref().unwrap_or_default()) {
                Ok(phone) => {
                    account.set_phone(&phone, made_ms);
                    account.set_phone_confirmed(Some(ms));
                }
                Err(error) => notes.push(format!("{}; it cannot sign in", error.message())),
            }
        }
        for identity in &self.identities {
            let key = identity_key(&identity.provider, &identity.subject);
            let is_other = !["email", "phone", ""].contains(&identity.provider.as_str());
            if is_other && !account.identity_keys.contains(&key) {
                let (subject, data) = (identity.subject.clone(), identity.data.clone());
                account.link(&identity.provider, subject, data, made_ms);
            }
        }
        match self.role.as_deref().unwrap_or_default() {
            ADMIN => notes.push(
                "role: `admin` is reserved for cluster operators; imported as a regular user"
                    .to_owned(),
            ),
            role => match checked_role(role) {
                Ok(role) => account.role = role,
                Err(error) => {
                    notes.push(format!(
                        "{}; imported with the role `{AUTHENTICATED}`",
                        error.message()
                    ));
                }
            },
        }
        self.fill_metadata(&mut account, &mut notes);
        account.banned_until_ms = time_ms("banned_until", self.banned_until.as_deref())?;
        let mut password_hash = self.password_hash.clone().filter(|hash| !hash.is_empty());
        if let Some(hash) = &password_hash
            && let Err(error) = check_imported(hash)
        {
            let why = error.message();
            notes.push(format!("{why}; the user must reset their password by email"));
            password_hash = None;
        }
        Ok(ImportedAccount { account, password_hash, notes })
    }

    fn fill_metadata(&self, account: &mut UserAccount, notes: &mut Vec<String>) {
        let mut app = self.app_metadata.clone();
        // They follow from the identities.
        for name in ["provider", "providers"] {
            app.remove(name);
        }
        if let Some(phone) = self.phone.as_deref().filter(|phone| !phone.is_empty()) {
            app.entry("phone").or_insert_with(|| phone.into());
        }
        let kinds = [
            ("app_metadata", &app, &mut account.app_metadata),
            ("user_metadata", &self.user_metadata, &mut account.user_metadata),
        ];
        for (kind, given, into) in kinds {
            fill(into, given);
            let missing: Vec<&str> =
                given.keys().filter(|name| !into.contains_key(*name)).map(String::as_str).collect();
            if !missing.is_empty() {
                notes.push(format!("{kind}: size limit exceeded, omitted {}", missing.join(", ")));
            }
        }
    }
}

/// Why an account cannot have its id, address or identities: another user has them.
fn taken(
    account: &UserAccount,
    view: &StateView,
    claimed: &mut HashSet<String>,
) -> Result<Option<String>, AuthFailure> {
    let is_other = |found: Option<UserAccount>| found.filter(|found| found.id != account.id);
    let mut names = vec![format!("id {}", account.id)];
    if let Some(email) = &account.email {
        if let Some(other) = is_other(find_by_email(view, email)?) {
            return Ok(Some(format!(
                "existing user {} already has the email address {email}",
                other.id
            )));
        }
        names.push(format!("email address {email}"));
    }
    for identity in &account.identities {
        let (provider, subject) = (&identity.provider, &identity.id);
        if let Some(other) = is_other(find_by_identity(view, provider, subject)?) {
            return Ok(Some(format!(
                "this {provider} account is already linked to user {}",
                other.id
            )));
        }
        names.push(format!("{provider} account {subject}"));
    }
    if let Some(name) = names.iter().find(|name| claimed.contains(*name)) {
        return Ok(Some(format!("another user in this import has the {name}")));
    }
    claimed.extend(names);
    Ok(None)
}

fn time_ms(name: &str, text: Option<&str>) -> Result<Option<u64>, AuthError> {
    let Some(text) = text.filter(|text| !text.is_empty()) else { return Ok(None) };
    let time: jiff::Timestamp = text.parse().map_err(|_| {
        AuthError::invalid(format!(
            "{name}: expected an RFC 3339 timestamp such as 2026-01-02T03:04:05Z"
        ))
    })?;
    // What was before 1970 was at its beginning.
    Ok(Some(u64::try_from(time.as_millisecond()).unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::account::UserSecrets;

    fn user(json: Value) -> ImportedUser {
        serde_json::from_value(json).unwrap()
    }

    #[test]
    fn imported_user_keeps_what_it_had() {
        let github = json!({ "provider": "github", "subject": "7", "data": { "name": "Ada" } });
        let given = user(json!({
            "id": "4kbm6ud3nrvyjx1", "email": "Ada@x.example", "created_at": "2024-01-02T03:04:05Z",
            "email_confirmed_at": "2024-01-03T00:00:00+00:00", "identities": [github], "phone": "47",
            "app_metadata": { "provider": "twitter", "plan": "pro" }, "role": "editor",
        }));
        let made = given.account(5).unwrap();
        let shown = made.account.user_json_at(5);
        assert_eq!(shown["created_at"], "2024-01-02T03:04:05.000Z");
        assert_eq!(shown["email_confirmed_at"], "2024-01-03T00:00:00.000Z");
        assert_eq!((&shown["email"], &shown["role"]), (&"ada@x.example".into(), &"editor".into()));
        let app =
            json!({ "provider": "github", "providers": ["github"], "plan": "pro", "phone": "47" });
        assert_eq!(shown["app_metadata"], app);
        assert!(made.notes.is_empty(), "{:?}", made.notes);
    }

    #[test]
    fn imported_user_never_operates_the_cluster() {
        let made = user(json!({ "id": "u", "role": "admin", "password_hash": "scrypt" }));
        let made = made.account(5).unwrap();
        assert_eq!((made.account.role.as_str(), made.password_hash), (AUTHENTICATED, None));
        assert_eq!(made.notes.len(), 2);
        for bad in [json!({}), json!({ "id": "a/b" }), json!({ "id": "u", "email": "nobody" })] {
            assert!(user(bad).account(5).is_err());
        }
    }

    #[test]
    fn import_mark_tells_changes_from_sign_ins() {
        let mut account = UserAccount::new("u".into(), Some("a@x.example".into()), 1);
        let mut secrets =
            UserSecrets { password_hash: Some("bcrypt".into()), ..UserSecrets::default() };
        let mark = ImportMark {
            given: String::new(),
            account: account_digest(&account).unwrap(),
            password: digest(&secrets.password_hash).unwrap(),
            epoch: 0,
        };
        account.last_sign_in_ms = Some(7);
        for hash in ["argon2", "argon2 with other parameters"] {
            secrets.upgrade_password_hash(hash.into()).unwrap();
            assert!(mark.is_of(&account, &secrets).unwrap());
        }
        account.session_epoch = 1;
        assert!(mark.is_of(&account, &secrets).unwrap(), "signed out everywhere");
        secrets.password_hash = Some("of another password".into());
        assert!(!mark.is_of(&account, &secrets).unwrap(), "a new password");
        secrets.password_hash = Some("bcrypt".into());
        (account.session_epoch, account.role) = (0, "editor".into());
        assert!(!mark.is_of(&account, &secrets).unwrap());
    }
}
