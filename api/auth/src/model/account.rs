//! Stored data of a user, and its form for clients.

use aerodb_engine::credential::{
    ADMIN, OperatorRole, UNCONFIRMED_EMAIL_MS, find_email_confirmation_ms,
};
use aerodb_engine::prepare::SystemCollection;
use aerodb_engine::rfc3339;
use aerodb_proto::precondition::Kind as Condition;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::error::AuthError;
use super::factors::{KeyFactor, StoredPasskey, TotpFactor};
use super::import_marks::{ImportMark, UpgradedHash};
use super::one_time_tokens::OneTimeToken;
use super::settings::AuthSettings;
use aerodb_api_core::caller::AUDIENCE;

/// Hashes and factors, by the id of the user: in a collection of their own, so that no answer can
/// have them.
pub(crate) const SECRETS: SystemCollection = aerodb_engine::credential::USER_SECRETS;

/// Bytes of each sort of metadata. Headers that carry tokens have bounds everywhere.
const METADATA_BYTES_MAX: usize = 4 << 10;

/// Default role of users.
pub(crate) const AUTHENTICATED: &str = "authenticated";

/// A user's document. Times are milliseconds since the epoch.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct UserAccount {
    #[serde(default, skip_serializing)]
    pub(crate) id: String,
    #[serde(rename = "_revision", default, skip_serializing)]
    pub(crate) revision: u64,
    #[serde(rename = "_created_at", default, skip_serializing)]
    created_at: String,
    #[serde(rename = "_updated_at", default, skip_serializing)]
    updated_at: String,
    /// In small letters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) email: Option<String>,
    /// The address that it is to be, once that is confirmed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) new_email: Option<String>,
    /// The digits of an E.164 number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) phone: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) phone_confirmed_ms: Option<u64>,
    /// The number that replaces `phone` once it is confirmed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) new_phone: Option<String>,
    #[serde(default)]
    pub(crate) role: String,
    /// Sessions with a lower one are over.
    #[serde(default)]
    pub(crate) session_epoch: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) banned_until_ms: Option<u64>,
    /// Present if the user can sign in with the email address. Apps see
    /// [`Self::find_email_confirmation_ms`] instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) email_confirmed_ms: Option<u64>,
    /// The address was accepted without proof that the user reads its mails. Whoever proves that
    /// takes the account over.
    #[serde(default, skip_serializing_if = "is_false")]
    pub(crate) email_unproven: bool,
    /// Of an admin: `developer`, `support` or `viewer`. Others are owners.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) operator_role: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) invited_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) last_sign_in_ms: Option<u64>,
    /// Only an empty account is left.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) deleted_ms: Option<u64>,
    /// Metadata that only admins write.
    #[serde(default)]
    pub(crate) app_metadata: Map<String, Value>,
    /// Metadata that the user writes.
    #[serde(default)]
    pub(crate) user_metadata: Map<String, Value>,
    #[serde(default)]
    pub(crate) identities: Vec<LinkedIdentity>,
    /// `provider:subject` of each identity: unique among all users.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) identity_keys: Vec<String>,
    #[serde(default)]
    pub(crate) is_anonymous: bool,
    /// Public part of the second factors; the rest is secret.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) factors: Vec<Value>,
    /// When the account was made elsewhere, if it was imported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) created_ms: Option<u64>,
    /// What it was imported from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) import: Option<ImportMark>,
    /// It has just been taken over.
    #[serde(skip)]
    pub(crate) has_new_owner: bool,
}

fn is_false(value: &bool) -> bool {
    !value
}

/// A way in which a user signs in.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct LinkedIdentity {
    pub(crate) identity_id: String,
    /// The provider's id of the user.
    pub(crate) id: String,
    pub(crate) provider: String,
    pub(crate) identity_data: Map<String, Value>,
    pub(crate) created_ms: u64,
    pub(crate) updated_ms: u64,
    pub(crate) last_sign_in_ms: u64,
}

/// A user's secrets.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct UserSecrets {
    #[serde(rename = "_revision", default, skip_serializing)]
    pub(crate) revision: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) password_hash: Option<String>,
    /// What `password_hash` was before it was computed again for the same password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) upgraded: Option<UpgradedHash>,
    /// Mailed one-time tokens. A new password, address or factor ends all of them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) one_time: Vec<OneTimeToken>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) factors: Vec<TotpFactor>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) key_factors: Vec<KeyFactor>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) passkeys: Vec<StoredPasskey>,
}

impl UserSecrets {
    /// Condition that no other write has changed the secrets.
    pub(crate) fn unchanged(&self) -> Condition {
        match self.revision {
            0 => Condition::IfAbsent(true),
            revision => Condition::IfRevision(revision),
        }
    }

    /// The hash of the password, or of the one that will count once the address is confirmed.
    pub(crate) fn password_hash(&self) -> Option<&str> {
        let awaited = || self.one_time.iter().find_map(|one| one.password_hash.as_ref());
        self.password_hash.as_ref().or_else(awaited).map(String::as_str)
    }
}

impl UserAccount {
    /// A random (version 4) UUID, because apps derive unique handles from its first characters.
    pub(crate) fn generate_id() -> String {
        uuid::Builder::from_random_bytes(rand::random()).into_uuid().to_string()
    }

    /// A new one, with an address if there is one.
    pub(crate) fn new(id: String, email: Option<String>, now_ms: u64) -> Self {
        let mut account = Self {
            id,
            role: AUTHENTICATED.to_owned(),
            is_anonymous: email.is_none(),
            ..Self::default()
        };
        if let Some(email) = email {
            account.set_email(email, now_ms);
        }
        account
    }

    /// Gives the account this address, and the identity that goes with it.
    pub(crate) fn set_email(&mut self, email: String, now_ms: u64) {
        let verified = self.has_proved_email();
        let data = json!({ "sub": self.id, "email": email, "email_verified": verified, "phone_verified": false });
        let data = data.as_object().cloned().unwrap_or_default();
        match self.identities.iter_mut().find(|identity| identity.provider == "email") {
            Some(identity) => (identity.identity_data, identity.updated_ms) = (data, now_ms),
            None => {
                let id = self.id.clone();
                self.link("email", id, data, now_ms);
            }
        }
        (self.email, self.is_anonymous) = (Some(email), false);
    }

    /// Lets the user sign in with an email address that nobody has verified. Apps trust
    /// `email_confirmed_at`, so only `autoconfirm` sets it.
    pub(crate) fn accept_email(&mut self, settings: &AuthSettings, now_ms: u64) {
        let confirmed_ms = if settings.autoconfirm { now_ms } else { UNCONFIRMED_EMAIL_MS };
        self.email_confirmed_ms = Some(confirmed_ms);
        self.email_unproven = true;
    }

    /// The user's `email_confirmed_at`.
    fn find_email_confirmation_ms(&self) -> Option<u64> {
        find_email_confirmation_ms(self.email_confirmed_ms, self.email_unproven)
    }

    /// Whether the user has shown to read mails to the address, or an operator vouches for that.
    pub(crate) fn has_proved_email(&self) -> bool {
        self.email_confirmed_ms.is_some() && !self.email_unproven
    }

    /// Has the one who reads mails to the address take the account over from one who may not:
    /// every other way to sign in ends, with all sessions.
    pub(crate) fn take_over(&mut self, secrets: &mut UserSecrets) {
        *secrets = UserSecrets { revision: secrets.revision, ..UserSecrets::default() };
        self.identities.retain(|identity| identity.provider == "email");
        // This also rebuilds the identity keys and the list of providers.
        self.remove_phone();
        self.factors.clear();
        self.new_email = None;
        self.session_epoch += 1;
        self.has_new_owner = true;
    }

    /// Notes that the user has shown to read mails to the address.
    pub(crate) fn confirm_email(&mut self, now_ms: u64) {
        self.email_confirmed_ms = self.find_email_confirmation_ms().or(Some(now_ms));
        self.email_unproven = false;
        for identity in self.identities.iter_mut().filter(|identity| identity.provider == "email") {
            identity.identity_data.insert("email_verified".to_owned(), true.into());
        }
    }

    /// Makes a guest a full user who signs in by a provider. `email` is an address that the
    /// provider has verified, `data` what it tells of the user. Sessions, the password, factors and
    /// an address that is not confirmed yet end: someone else may have set them, and sent the user
    /// to the provider.
    pub(crate) fn become_permanent(
        &mut self,
        secrets: &mut UserSecrets,
        email: Option<String>,
        data: &Map<String, Value>,
        now_ms: u64,
    ) {
        *secrets = UserSecrets { revision: secrets.revision, ..UserSecrets::default() };
        self.factors.clear();
        (self.new_email, self.new_phone) = (None, None);
        self.has_new_owner = true;
        if let Some(email) = email {
            (self.email, self.email_confirmed_ms) = (Some(email), Some(now_ms));
            self.email_unproven = false;
        }
        // What the guest has said itself stays.
        fill(&mut self.user_metadata, data);
        self.is_anonymous = false;
        self.session_epoch += 1;
    }

    /// Adds a way to sign in.
    pub(crate) fn link(
        &mut self,
        provider: &str,
        subject: String,
        data: Map<String, Value>,
        now_ms: u64,
    ) {
        self.identity_keys.push(identity_key(provider, &subject));
        self.identities.push(LinkedIdentity {
            identity_id: uuid::Uuid::now_v7().to_string(),
            id: subject,
            provider: provider.to_owned(),
            identity_data: data,
            created_ms: now_ms,
            updated_ms: now_ms,
            last_sign_in_ms: now_ms,
        });
        self.note_providers();
    }

    /// `app_metadata` names the ways to sign in, the first of which made the account.
    pub(crate) fn note_providers(&mut self) {
        let mut providers: Vec<&str> =
            self.identities.iter().map(|identity| identity.provider.as_str()).collect();
        providers.dedup();
        if let Some(first) = providers.first() {
            self.app_metadata.insert("provider".to_owned(), (*first).into());
        }
        self.app_metadata.insert("providers".to_owned(), providers.into());
    }

    /// Changes members of the metadata that users write: null takes one away.
    pub(crate) fn merge_user_metadata(
        &mut self,
        changes: &Map<String, Value>,
    ) -> Result<(), AuthError> {
        merge(&mut self.user_metadata, changes)
    }

    /// Changes members of the metadata that only admins write: null takes one away.
    pub(crate) fn merge_app_metadata(
        &mut self,
        changes: &Map<String, Value>,
    ) -> Result<(), AuthError> {
        merge(&mut self.app_metadata, changes)
    }

    /// The rest of a deleted account that documents may still refer to.
    pub(crate) fn tombstone(&self, now_ms: u64) -> Self {
        Self {
            id: self.id.clone(),
            role: self.role.clone(),
            session_epoch: self.session_epoch + 1,
            deleted_ms: Some(now_ms),
            ..Self::default()
        }
    }

    /// The operator role of an admin; `None` for other users.
    pub(crate) fn operator_role_name(&self) -> Option<&str> {
        (self.role == ADMIN)
            .then(|| self.operator_role.as_deref().unwrap_or(OperatorRole::Owner.name()))
    }

    pub(crate) fn is_banned(&self, now_ms: u64) -> bool {
        self.banned_until_ms.is_some_and(|until| until > now_ms)
    }

    /// The user as clients know one.
    pub(crate) fn user_json(&self) -> Value {
        let time = |ms: Option<u64>| ms.map(rfc3339);
        let identity = |identity: &LinkedIdentity| {
            json!({
                "identity_id": identity.identity_id,
                "id": identity.id,
                "user_id": self.id,
                "identity_data": identity.identity_data,
                "provider": identity.provider,
                "last_sign_in_at": rfc3339(identity.last_sign_in_ms),
                "created_at": rfc3339(identity.created_ms),
                "updated_at": rfc3339(identity.updated_ms),
                "email": identity.identity_data.get("email"),
            })
        };
        let mut user = json!({
            "id": self.id,
            "aud": AUDIENCE,
            "role": self.role,
            "email": self.email.as_deref().unwrap_or_default(),
            "phone": self.phone.as_deref().unwrap_or_default(),
            "app_metadata": self.app_metadata,
            "user_metadata": self.user_metadata,
            "identities": self.identities.iter().map(identity).collect::<Vec<_>>(),
            "created_at": self.created_ms.map_or_else(|| self.created_at.clone(), rfc3339),
            "updated_at": self.updated_at,
            "is_anonymous": self.is_anonymous,
        });
        let mut add = |name: &str, value: Option<String>| {
            if let Some(value) = value {
                user[name] = value.into();
            }
        };
        add("email_confirmed_at", time(self.find_email_confirmation_ms()));
        add("phone_confirmed_at", time(self.phone_confirmed_ms));
        add("confirmed_at", time(self.find_email_confirmation_ms().or(self.phone_confirmed_ms)));
        add("new_phone", self.new_phone.clone());
        add("last_sign_in_at", time(self.last_sign_in_ms));
        add("invited_at", time(self.invited_ms));
        add("banned_until", time(self.banned_until_ms));
        add("deleted_at", time(self.deleted_ms));
        add("new_email", self.new_email.clone());
        add("operator_role", self.operator_role.clone());
        if !self.factors.is_empty() {
            user["factors"] = self.factors.clone().into();
        }
        user
    }

    /// The user as clients see it, for an account that is about to be stored, or never is.
    pub(crate) fn user_json_at(mut self, now_ms: u64) -> Value {
        (self.created_at, self.updated_at) = (rfc3339(now_ms), rfc3339(now_ms));
        self.user_json()
    }

    /// The user in the payload of a hook, whether or not it is stored yet.
    pub(crate) fn to_hook_json(&self, now_ms: u64) -> Value {
        if self.revision == 0 { self.clone().user_json_at(now_ms) } else { self.user_json() }
    }
}

/// Unique key of an identity.
pub(crate) fn identity_key(provider: &str, subject: &str) -> String {
    format!("{provider}:{subject}")
}

fn merge(into: &mut Map<String, Value>, changes: &Map<String, Value>) -> Result<(), AuthError> {
    for (name, value) in changes {
        match value.is_null() {
            true => drop(into.remove(name)),
            false => drop(into.insert(name.clone(), value.clone())),
        }
    }
    let bytes = json_bytes(into);
    if bytes > METADATA_BYTES_MAX {
        let message = format!(
            "Metadata is {bytes} bytes, but the limit is {METADATA_BYTES_MAX} because \
             it is included in access tokens"
        );
        return Err(AuthError::invalid(message));
    }
    Ok(())
}

/// Adds the members of `given` that `into` lacks, the smallest first, as long as there is room.
pub(crate) fn fill(into: &mut Map<String, Value>, given: &Map<String, Value>) {
    let mut missing: Vec<(&String, &Value, usize)> = given
        .iter()
        .filter(|(name, _)| !into.contains_key(*name))
        // As a pair in brackets it takes one byte more.
        .map(|(name, value)| (name, value, json_bytes(&(name, value)) - 1))
        .collect();
    missing.sort_by_key(|(.., bytes)| *bytes);
    let mut left = METADATA_BYTES_MAX.saturating_sub(json_bytes(into));
    for (name, value, bytes) in missing {
        if bytes > left {
            break;
        }
        left -= bytes;
        into.insert(name.clone(), value.clone());
    }
}

fn json_bytes(value: &impl Serialize) -> usize {
    serde_json::to_vec(value).map_or(usize::MAX, |text| text.len())
}

/// An address in the form in which it is compared: without blanks around it, in small letters.
pub(crate) fn normal_email(text: &str) -> Option<String> {
    let email = text.trim().to_lowercase();
    let (name, domain) = email.rsplit_once('@')?;
    let is_plain = |part: &str| {
        !part.is_empty() && !part.chars().any(|one| one.is_whitespace() || one.is_control())
    };
    let is_domain = is_plain(domain)
        && !domain.starts_with('.')
        && !domain.ends_with('.')
        && !domain.contains("..");
    (is_plain(name) && is_domain && !name.contains(['@', '<', '>', ',']) && email.len() <= 254)
        .then_some(email)
}

/// Whether mails can go to this normal address. An older account may have one to which none can.
pub(crate) fn takes_mails(email: &str) -> bool {
    email.parse::<lettre::Address>().is_ok()
}

pub(crate) fn invalid_email(email: &str) -> AuthError {
    let shown: String = email.chars().take(100).collect();
    AuthError::new(400, "email_address_invalid", format!("Email address {shown:?} is invalid"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn email_addresses_are_normalized() {
        for (text, expected) in [
            (" Ada.Love@Example.COM\n", Some("ada.love@example.com")),
            ("ada+app@localhost", Some("ada+app@localhost")),
            ("jörg@müller.example", Some("jörg@müller.example")),
            ("ada", None),
            ("@example.com", None),
            ("ada@", None),
            ("a da@example.com", None),
            ("a@b@example.com", None),
            ("Ada <ada@example.com>", None),
            ("ada@example..com", None),
        ] {
            assert_eq!(normal_email(text).as_deref(), expected, "{text}");
            assert!(expected.is_none_or(takes_mails), "{text}");
        }
        let long = format!("{}@example.com", "a".repeat(65));
        for bad in ["a..b@x.example", ".a@x.example", "a@x_.example", "a@-x.example", &long] {
            assert!(normal_email(bad).is_some() && !takes_mails(bad), "{bad}");
        }
    }

    #[test]
    fn proof_of_the_address_ends_every_other_way_to_sign_in() {
        let mut account = UserAccount::new("u1".into(), Some("a@x".into()), 0);
        account.accept_email(&AuthSettings::default(), 1);
        account.link("github", "7".into(), Map::new(), 1);
        account.factors.push(json!({ "status": "verified" }));
        assert!(!account.has_proved_email());
        let mut secrets = UserSecrets {
            revision: 5,
            password_hash: Some("of a stranger".into()),
            ..UserSecrets::default()
        };
        account.take_over(&mut secrets);
        account.confirm_email(2);
        assert!(account.has_proved_email() && account.factors.is_empty());
        assert_eq!((account.session_epoch, &*account.identity_keys), (1, &["email:u1".into()][..]));
        assert_eq!(account.app_metadata["providers"], json!(["email"]));
        assert_eq!((secrets.revision, secrets.password_hash), (5, None));
    }

    #[test]
    fn metadata_is_filled_as_long_as_there_is_room() {
        let mut metadata = json!({ "name": "Ada" }).as_object().cloned().unwrap();
        let groups = "x".repeat(METADATA_BYTES_MAX);
        let given = json!({ "groups": groups, "name": "Countess", "picture": "p", "zone": "z" });
        fill(&mut metadata, given.as_object().unwrap());
        assert_eq!(Value::from(metadata), json!({ "name": "Ada", "picture": "p", "zone": "z" }));
        let (mut full, many) = (Map::new(), (0..1_000).map(|n| (n.to_string(), json!("12345"))));
        fill(&mut full, &many.collect());
        let bytes = json_bytes(&full);
        assert!((METADATA_BYTES_MAX - 16..=METADATA_BYTES_MAX).contains(&bytes), "{bytes}");
    }

    #[test]
    fn user_json_has_the_form_that_clients_expect() {
        let mut account = UserAccount::new("u1".into(), Some("a@x".into()), 1_000);
        account.confirm_email(2_000);
        account.merge_user_metadata(json!({ "name": "Ada", "n": 1 }).as_object().unwrap()).unwrap();
        account.merge_user_metadata(json!({ "n": null, "a.b": 2 }).as_object().unwrap()).unwrap();
        assert!(
            account
                .merge_app_metadata(json!({ "n": "x".repeat(5_000) }).as_object().unwrap())
                .is_err()
        );
        account.app_metadata.remove("n");
        let stored = serde_json::to_vec(&account).unwrap();
        let read: UserAccount = serde_json::from_slice(&stored).unwrap();
        let user = UserAccount { id: "u1".into(), ..read }.user_json_at(3_000);
        assert_eq!(user["user_metadata"], json!({ "name": "Ada", "a.b": 2 }));
        assert_eq!(user["app_metadata"], json!({ "provider": "email", "providers": ["email"] }));
        assert_eq!(user["email_confirmed_at"], "1970-01-01T00:00:02.000Z");
        assert_eq!(user["identities"][0]["identity_data"]["email_verified"], true);
        assert_eq!(
            (&user["role"], &user["aud"]),
            (&"authenticated".into(), &"authenticated".into())
        );
        assert!(user.get("banned_until").is_none() && user.get("factors").is_none());
    }
}
