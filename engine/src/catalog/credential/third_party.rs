//! Identifies the holder of a JWT from a third-party issuer, such as Clerk or Firebase.
//!
//! The node that received the token has verified its signature and expiry. Everything that depends
//! on replicated state is checked here, so removing an issuer takes effect like revoking a key.

use std::sync::LazyLock;

use bytes::Bytes;

use super::{
    ADMIN, CredentialError, Principal, SIGN_IN_SETTINGS, SecondFactor, SessionUser, USERS, members,
    read, read_strings,
};
use crate::catalog::policy::{ANON, AUTHENTICATED};
use crate::document::json::{self, MemberNames, Value};
use crate::storage::error::Error;

/// The maximum length of `sub`, as in OpenID Connect.
const SUBJECT_BYTES_MAX: usize = 255;

static SETTINGS_MEMBERS: LazyLock<MemberNames> = LazyLock::new(|| members(&["third_party"]));

/// Identifies the user that the verified `claims` describe. That user is never an operator.
pub(super) fn identify_third_party<E: From<Error>>(
    claims: &str,
    find: impl Fn(&str, &str) -> Result<Option<Bytes>, E>,
) -> Result<Result<Principal, CredentialError>, E> {
    let claims = json::parse(claims.as_bytes(), &json::STORED).unwrap_or(Value::Null);
    let text = |name: &str| claims.get(name).and_then(Value::as_str);
    let settings = find(SIGN_IN_SETTINGS.0, SIGN_IN_SETTINGS.1)?;
    let settings = settings.map(|settings| read(&settings, &SETTINGS_MEMBERS)).transpose()?;
    let trusted = settings.as_ref().zip(text("iss"));
    let Some(issuer) = trusted.and_then(|(settings, iss)| find_issuer(settings, iss)) else {
        return Ok(Err(CredentialError::Issuer));
    };
    if !has_audience(issuer, &claims) {
        return Ok(Err(CredentialError::Audience));
    }
    let subject = text("sub").filter(|sub| (1..=SUBJECT_BYTES_MAX).contains(&sub.len()));
    let Some(subject) = subject.filter(|_| text("role") != Some(ANON)) else {
        return Ok(Err(CredentialError::Subject));
    };
    // Refuse a subject that would act as a local user, under any spelling of that user's UUID.
    let alias = normalize_uuid(subject).filter(|uuid| uuid != subject);
    for id in std::iter::once(subject).chain(alias.as_deref()) {
        if find(USERS.name, id)?.is_some() {
            return Ok(Err(CredentialError::LocalSubject));
        }
    }
    let roles = read_strings(issuer, "roles").unwrap_or_default();
    // The token's role counts only if the issuer may assign it. A token without a role is
    // anonymous, and any other unlisted role besides `authenticated` is refused.
    let role = text("role").filter(|role| *role != ADMIN && roles.iter().any(|it| it == role));
    if role.is_none() {
        match text("role") {
            None => return Ok(Ok(Principal::Anonymous)),
            Some(AUTHENTICATED) => {}
            Some(_) => return Ok(Err(CredentialError::Role)),
        }
    }
    let role = role.unwrap_or(AUTHENTICATED);
    Ok(Ok(build_claims_user(subject, role, &claims, ClaimSource::Issuer)))
}

/// Who vouches for a caller's claims.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum ClaimSource {
    /// A third-party issuer. Its email addresses count only with `email_verified`.
    Issuer,
    /// An owner's SQL. Its email addresses count unless `email_verified` denies them, as it does
    /// if a server passes on the claims of such an issuer.
    Owner,
}

/// A user who has only claims, and neither an account nor a session.
pub(super) fn build_claims_user(
    subject: &str,
    role: &str,
    claims: &Value,
    source: ClaimSource,
) -> Principal {
    Principal::User(SessionUser {
        id: subject.to_owned(),
        session_id: String::new(),
        role: role.to_owned(),
        operator: None,
        factor: SecondFactor::Absent,
        user: build_user(claims, source),
        session: build_session(claims),
        function_owner: None,
        assumed: None,
    })
}

fn find_issuer<'a>(settings: &'a Value, iss: &str) -> Option<&'a Value> {
    let mut issuers = settings.get("third_party")?.as_object()?.iter().map(|(_, issuer)| issuer);
    issuers.find(|issuer| issuer.get("issuer").and_then(Value::as_str) == Some(iss))
}

fn has_audience(issuer: &Value, claims: &Value) -> bool {
    let name = issuer.get("audience_claim").and_then(Value::as_str).unwrap_or("aud");
    let Some(claim) = claims.get(name) else { return false };
    let accepted = read_strings(issuer, "audiences").unwrap_or_default();
    let named = claim.as_array().unwrap_or(std::slice::from_ref(claim));
    named.iter().filter_map(Value::as_str).any(|audience| accepted.iter().any(|it| it == audience))
}

/// The canonical form of a UUID. SQL's `auth.uid()` also reads uppercase digits, braces and missing
/// hyphens, so such a subject would equal a local user's ID there.
fn normalize_uuid(subject: &str) -> Option<String> {
    let is_separator = |c: &char| c.is_whitespace() || matches!(*c, '-' | '{' | '}');
    let hex = subject.chars().filter(|c| !is_separator(c)).collect::<String>().to_ascii_lowercase();
    let is_uuid = hex.len() == 32 && hex.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_uuid.then(|| [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-"))
}

/// The claims in the form of a user's document, from which policies read them.
fn build_user(claims: &Value, source: ClaimSource) -> Bytes {
    let is_true = |name: &str| {
        claims.get(name).is_some_and(|it| *it == Value::Bool(true) || it.as_str() == Some("true"))
    };
    let method = claims.get("firebase").and_then(|it| it.get("sign_in_provider")?.as_str());
    let is_anonymous = is_true("is_anonymous") || method == Some("anonymous");
    let mut user = copy_claims(claims, &["email", "app_metadata", "user_metadata"]);
    user.push(("is_anonymous".to_owned(), Value::from(is_anonymous)));
    let is_vouched_for = |flag: &str| source == ClaimSource::Owner && claims.get(flag).is_none();
    if is_vouched_for("phone_verified") {
        user.extend(copy_claims(claims, &["phone"]));
        user.push(("phone_confirmed_ms".to_owned(), Value::from(1_u64)));
    }
    if is_true("email_verified") || is_vouched_for("email_verified") {
        // The token has no confirmation time, so a placeholder marks the email address as
        // confirmed.
        user.push(("email_confirmed_ms".to_owned(), Value::from(1_u64)));
    }
    Value::Object(user).to_bytes().into()
}

/// The claims in the form of a session's document.
fn build_session(claims: &Value) -> Bytes {
    let mut session = copy_claims(claims, &["amr"]);
    let level = claims.get("aal").and_then(Value::as_str).unwrap_or("aal1");
    session.push(("aal".to_owned(), Value::from(level)));
    session.push(("claims".to_owned(), claims.clone()));
    Value::Object(session).to_bytes().into()
}

fn copy_claims(claims: &Value, names: &[&str]) -> Vec<(String, Value)> {
    let copy = |name: &&str| Some(((*name).to_owned(), claims.get(name)?.clone()));
    names.iter().filter_map(copy).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use CredentialError::{Audience, Issuer, LocalSubject, Role, Subject};

    const SETTINGS: &str = r#"{"third_party":{
        "a":{"issuer":"a","audiences":["app"],"roles":["editor","admin"]},
        "b":{"issuer":"b","audiences":["web"],"audience_claim":"azp"}}}"#;

    /// The role of the caller with these claims.
    fn check(claims: &str) -> Result<String, CredentialError> {
        let find = |collection: &str, id: &str| {
            Ok::<_, Error>(match (collection, id) {
                ("_settings", "auth") => Some(Bytes::from_static(SETTINGS.as_bytes())),
                ("_users", "ann" | "0190aaaa-bbbb-7ccc-8ddd-eeeeffff0000") => Some(Bytes::new()),
                _ => None,
            })
        };
        identify_third_party(&format!("{{{claims}}}"), find).unwrap().map(|who| {
            assert!(who.is_bound_by_policies() && who.operator().is_none());
            match who {
                Principal::User(user) => user.role,
                Principal::Anonymous => ANON.to_owned(),
                _ => panic!("{who:?}"),
            }
        })
    }

    #[test]
    fn third_party_claims_are_checked_against_the_settings() {
        for (claims, expected) in [
            (r#""iss":"a","aud":"app","sub":"u""#, Ok(ANON)),
            (r#""iss":"b","azp":"web","sub":"u","role":"authenticated""#, Ok(AUTHENTICATED)),
            (r#""iss":"a","aud":["x","app"],"sub":"u","role":"editor""#, Ok("editor")),
            (r#""iss":"a","aud":"app","sub":"u","role":"admin""#, Err(Role)),
            (r#""iss":"a","aud":"app","sub":"u","role":"service_role""#, Err(Role)),
            (r#""iss":"b","azp":"web","sub":"u","role":"editor""#, Err(Role)),
            (r#""iss":"c","aud":"app","sub":"u""#, Err(Issuer)),
            (r#""aud":"app","sub":"u""#, Err(Issuer)),
            (r#""iss":"a","aud":"web","sub":"u""#, Err(Audience)),
            (r#""iss":"a","sub":"u""#, Err(Audience)),
            (r#""iss":"b","aud":"web","sub":"u""#, Err(Audience)),
            (r#""iss":"a","aud":"app","sub":"""#, Err(Subject)),
            (r#""iss":"a","aud":"app","sub":7"#, Err(Subject)),
            (r#""iss":"a","aud":"app","sub":"u","role":"anon""#, Err(Subject)),
            (r#""iss":"a","aud":"app","sub":"ann""#, Err(LocalSubject)),
            (
                r#""iss":"a","aud":"app","sub":"{0190AAAABBBB7CCC8DDDEEEEFFFF0000}""#,
                Err(LocalSubject),
            ),
        ] {
            assert_eq!(check(claims), expected.map(str::to_owned), "{claims}");
        }
    }
}
