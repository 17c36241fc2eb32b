//! Passwords: what they must be like, and their hashes.
//!
//! Hashes are Argon2id. Each takes about 20 MiB and some 30 ms of a processor, so only a few are
//! computed at once; more wait, and beyond a bound the node says that it is overloaded.

use std::collections::HashSet;
use std::ops::RangeInclusive;
use std::sync::{Arc, LazyLock};

use argon2::{Argon2, Params, PasswordHash, PasswordHasher, PasswordVerifier};
use tokio::sync::Semaphore;

use super::error::AuthError;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::panics;

/// Bytes of a password: more is a mistake, or an attempt to keep a processor busy.
const PASSWORD_BYTES_MAX: usize = 1_024;
/// KiB of memory that a hash from elsewhere may ask for.
const IMPORTED_MEMORY_KIB_MAX: u32 = 256 << 10;
const IMPORTED_PASSES_MAX: u32 = 16;
/// The cost of a bcrypt hash from elsewhere: 2 to this power.
const IMPORTED_BCRYPT_COST_MAX: u32 = 15;

/// Common passwords, in lower case.
static COMMON: LazyLock<HashSet<&'static str>> =
    LazyLock::new(|| include_str!("common_passwords.txt").lines().collect());

/// Stands for them in the setting.
const BUILT_IN: &str = "*";
/// Passwords that the setting lists, and bytes of each: settings are read with every request.
const REFUSED_MAX: usize = 1_000;
const REFUSED_BYTES_MAX: usize = 100;

/// The password policy. Clients can read it.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize, utoipa::ToSchema)]
#[serde(default, deny_unknown_fields)]
#[schema(as = PasswordPolicy)]
pub(crate) struct PasswordPolicy {
    /// The minimum length in characters.
    pub(crate) min_length: usize,
    /// Character sets. A password must contain at least one character from each.
    required_characters: Vec<String>,
    /// Common passwords to reject, compared case-insensitively. `*` means the built-in list, which
    /// is the default.
    #[serde(skip_serializing_if = "Option::is_none")]
    refused: Option<Vec<String>>,
}

impl Default for PasswordPolicy {
    fn default() -> Self {
        Self { min_length: 8, required_characters: Vec::new(), refused: None }
    }
}

impl PasswordPolicy {
    /// The policy as clients may know it.
    pub(crate) fn shown(&self) -> Self {
        Self { refused: None, ..self.clone() }
    }

    pub(crate) fn is_sound(&self) -> bool {
        let refused = self.refused.as_deref().unwrap_or_default();
        (1..=128).contains(&self.min_length)
            && refused.len() <= REFUSED_MAX
            && refused.iter().all(|password| password.len() <= REFUSED_BYTES_MAX)
    }

    /// Whether `password`, in lower case, is a common one.
    fn is_common(&self, password: &str) -> bool {
        match &self.refused {
            None => COMMON.contains(password),
            Some(refused) => refused.iter().any(|refused| match refused.as_str() {
                BUILT_IN => COMMON.contains(password),
                refused => refused.to_lowercase() == password,
            }),
        }
    }

    /// The policy in words, for those who choose a password.
    pub(crate) fn in_words(&self) -> String {
        let needs = self.required_characters.iter().map(|group| {
            let has = |mut range: RangeInclusive<char>| range.all(|one| group.contains(one));
            match (has('a'..='z'), has('A'..='Z'), has('0'..='9')) {
                (true, true, _) => "a letter".to_owned(),
                (true, ..) => "a lowercase letter".to_owned(),
                (_, true, _) => "an uppercase letter".to_owned(),
                (.., true) => "a digit".to_owned(),
                _ => format!("one of {group}"),
            }
        });
        let needs: Vec<String> = needs.collect();
        match needs.is_empty() {
            true => format!("At least {} characters", self.min_length),
            false => format!("At least {} characters, with {}", self.min_length, needs.join(", ")),
        }
    }

    /// Refuses a password that is too easy to guess. `email` is the user's.
    pub(crate) fn check(&self, password: &str, email: Option<&str>) -> Result<(), AuthError> {
        if password.len() > PASSWORD_BYTES_MAX {
            let message = format!("Password cannot be longer than {PASSWORD_BYTES_MAX} bytes");
            return Err(AuthError::new(422, "validation_failed", message));
        }
        let (mut reasons, mut message) = (Vec::new(), Vec::new());
        if password.chars().count() < self.min_length {
            reasons.push("length");
            message.push(format!("Password should be at least {} characters", self.min_length));
        }
        if self
            .required_characters
            .iter()
            .any(|group| !password.contains(|one| group.contains(one)))
        {
            reasons.push("characters");
            let groups = self.required_characters.join(", ");
            message
                .push(format!("Password should contain at least one character of each: {groups}"));
        }
        let small = password.to_lowercase();
        let is_email =
            email.is_some_and(|email| email == small || email.split('@').next() == Some(&small));
        if self.is_common(&small) || is_email {
            reasons.push("pwned");
            message.push(
                "Password is known to be weak and easy to guess, please choose a different one"
                    .to_owned(),
            );
        }
        if reasons.is_empty() {
            Ok(())
        } else {
            Err(AuthError::weak_password(message.join(". "), &reasons))
        }
    }
}

/// Computes hashes, a few at a time. Cheap to clone.
#[derive(Clone)]
pub(crate) struct HashWorker {
    running: Arc<Semaphore>,
    waiting: Arc<Semaphore>,
}

/// Result of checking a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PasswordCheck {
    Wrong,
    Right,
    /// Correct, but its hash must be computed again with the current parameters.
    Outdated,
}

impl HashWorker {
    pub(crate) fn new(running_max: usize, waiting_max: usize) -> Self {
        Self {
            running: Arc::new(Semaphore::new(running_max)),
            waiting: Arc::new(Semaphore::new(waiting_max)),
        }
    }

    /// The hash of a new password.
    pub(crate) async fn hash(&self, password: &str) -> Result<String, Problem> {
        let password = password.to_owned();
        self.run(move || hashed(&password)).await?.map_err(Problem::internal)
    }

    /// Whether `password` is the one behind `hash`. Without a hash it takes as long, and is wrong.
    pub(crate) async fn verify(
        &self,
        password: &str,
        hash: Option<&str>,
    ) -> Result<PasswordCheck, Problem> {
        let (password, hash) = (password.to_owned(), hash.map(str::to_owned));
        self.run(move || match hash {
            Some(hash) => verified(&password, &hash),
            None => {
                // An unknown account takes as long as an existing one.
                let _ = hashed(&password);
                PasswordCheck::Wrong
            }
        })
        .await
    }

    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Problem> {
        let busy = || {
            Problem::new(
                Code::Overloaded,
                "too many password checks are in progress on this node: retry shortly",
            )
        };
        let _waiting = self.waiting.try_acquire().map_err(|_| busy())?;
        let turn = self.running.clone().acquire_owned().await.map_err(Problem::internal)?;
        let work = move || {
            // It goes on when its client has gone: the turn ends with the work.
            let _turn = turn;
            work()
        };
        panics::spawn_blocking(work).await.map_err(Problem::from_join_error)
    }
}

fn hashed(password: &str) -> Result<String, argon2::password_hash::Error> {
    let hash: PasswordHash = Argon2::default().hash_password(password.as_bytes())?;
    Ok(hash.to_string())
}

fn verified(password: &str, hash: &str) -> PasswordCheck {
    if is_bcrypt(hash) {
        return if bcrypt::verify(password, hash).unwrap_or(false) {
            PasswordCheck::Outdated
        } else {
            PasswordCheck::Wrong
        };
    }
    let Ok(parsed) = PasswordHash::new(hash) else { return PasswordCheck::Wrong };
    if Argon2::default().verify_password(password.as_bytes(), &parsed).is_err() {
        return PasswordCheck::Wrong;
    }
    let is_today = parsed.algorithm.as_str() == "argon2id"
        && Params::try_from(&parsed)
            .is_ok_and(|params| costs(&params) == costs(&Params::default()));
    if is_today { PasswordCheck::Right } else { PasswordCheck::Outdated }
}

fn costs(params: &Params) -> (u32, u32, u32) {
    (params.m_cost(), params.t_cost(), params.p_cost())
}

fn is_bcrypt(hash: &str) -> bool {
    ["$2a$", "$2b$", "$2x$", "$2y$"].iter().any(|prefix| hash.starts_with(prefix))
}

/// Refuses a hash from elsewhere that cannot be checked here, or costs too much.
pub(crate) fn check_imported(hash: &str) -> Result<(), AuthError> {
    let refused = |message: &str| AuthError::new(422, "validation_failed", message);
    if is_bcrypt(hash) {
        let cost = hash.get(4..6).and_then(|cost| cost.parse::<u32>().ok());
        let is_sound = hash.len() == 60
            && cost.is_some_and(|cost| (4..=IMPORTED_BCRYPT_COST_MAX).contains(&cost));
        return if is_sound {
            Ok(())
        } else {
            Err(refused("password_hash: the bcrypt hash is malformed or its cost is too high"))
        };
    }
    let parsed = PasswordHash::new(hash)
        .ok()
        .filter(|parsed| parsed.hash.is_some() && parsed.salt.is_some());
    let params = parsed
        .filter(|parsed| parsed.algorithm.as_str().starts_with("argon2"))
        .map(|one| Params::try_from(&one));
    match params {
        Some(Ok(params))
            if params.m_cost() <= IMPORTED_MEMORY_KIB_MAX
                && params.t_cost() <= IMPORTED_PASSES_MAX =>
        {
            Ok(())
        }
        Some(Ok(_)) => {
            Err(refused("password_hash: the Argon2 memory or iteration cost is too high"))
        }
        _ => Err(refused(
            "password_hash: expected a bcrypt hash (`$2b$…`) or an Argon2 hash \
                (`$argon2id$…`)",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn password_hashes_are_verified() {
        let hasher = HashWorker::new(1, 4);
        let hash = hasher.hash("correct horse").await.unwrap();
        assert!(hash.starts_with("$argon2id$v=19$m=19456,t=2,p=1$"), "{hash}");
        assert_ne!(hash, hasher.hash("correct horse").await.unwrap());
        let elsewhere = bcrypt::hash("correct horse", 4).unwrap();
        let cheaper =
            "$argon2id$v=19$m=64,t=1,p=1$c29tZXNhbHQ$AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";
        for (password, hash, expected) in [
            ("correct horse", Some(&*hash), PasswordCheck::Right),
            ("Correct horse", Some(&*hash), PasswordCheck::Wrong),
            ("correct horse", Some(&*elsewhere), PasswordCheck::Outdated),
            ("battery staple", Some(&*elsewhere), PasswordCheck::Wrong),
            ("correct horse", Some(cheaper), PasswordCheck::Wrong),
            ("correct horse", Some("of another kind"), PasswordCheck::Wrong),
            ("correct horse", None, PasswordCheck::Wrong),
        ] {
            assert_eq!(
                hasher.verify(password, hash).await.unwrap(),
                expected,
                "{password} {hash:?}"
            );
        }
        assert!(
            check_imported(&elsewhere).is_ok()
                && check_imported(&hash).is_ok()
                && check_imported(cheaper).is_ok()
        );
        for bad in [
            "",
            "secret",
            "$2b$31$abc",
            "$argon2id$v=19$m=4000000,t=1,p=1$c29tZXNhbHQ$AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA",
        ] {
            assert!(check_imported(bad).is_err(), "{bad}");
        }
    }

    /// Those of Go, Node.js, PHP and older programs, with costs of their own.
    #[tokio::test]
    async fn password_hashes_of_other_programs_are_verified() {
        let hasher = HashWorker::new(1, 4);
        let bcrypt = bcrypt::hash("correct horse", 4).unwrap();
        let of_bcrypt = |name: &str| format!("{name}{}", &bcrypt[4..]);
        let argon2 = [
            "$argon2id$v=19$m=64,t=3,p=2$c29tZXNhbHQxMjM0NTY3OA$Vlxvk6LisRTeEkqz3usAf+0WuwOlz9tGndSk8rW+RBU",
            "$argon2i$v=19$m=64,t=3,p=2$c29tZXNhbHQxMjM0NTY3OA$ouqnWZrgXg/E1mtPZnlK5AdzMPkMi5EvxzHlieIChR4",
        ];
        let hashes = ["$2a$", "$2b$", "$2y$"].map(of_bcrypt);
        for hash in hashes.iter().map(String::as_str).chain(argon2) {
            assert!(check_imported(hash).is_ok(), "{hash}");
            for (password, expected) in [
                ("correct horse", PasswordCheck::Outdated),
                ("battery staple", PasswordCheck::Wrong),
            ] {
                assert_eq!(hasher.verify(password, Some(hash)).await.unwrap(), expected, "{hash}");
            }
        }
    }

    #[test]
    fn weak_passwords_are_refused_with_reasons() {
        let strict = PasswordPolicy {
            min_length: 10,
            required_characters: vec!["0123456789".into(), "!?-".into()],
            refused: None,
        };
        assert_eq!(strict.in_words(), "At least 10 characters, with a digit, one of !?-");
        let refusing = |refused: &[&str]| PasswordPolicy {
            refused: Some(refused.iter().map(|one| (*one).to_owned()).collect()),
            ..PasswordPolicy::default()
        };
        let (none, own, more) =
            (refusing(&[]), refusing(&["Acme Corp"]), refusing(&["*", "Acme Corp"]));
        for (policy, password, reasons) in [
            (&PasswordPolicy::default(), "pw123456", &[][..]),
            (&PasswordPolicy::default(), "short", &["length"]),
            (&PasswordPolicy::default(), "PassWord1", &["pwned"]),
            (&PasswordPolicy::default(), "ada.love", &["pwned"]),
            (&strict, "longer-than-10", &[]),
            (&strict, "password", &["length", "characters", "pwned"]),
            (&none, "PassWord1", &[]),
            (&own, "PassWord1", &[]),
            (&own, "ACME corp", &["pwned"]),
            (&more, "PassWord1", &["pwned"]),
            (&more, "ACME corp", &["pwned"]),
        ] {
            let refused = policy.check(password, Some("ada.love@example.com")).err();
            assert_eq!(
                refused.map(|error| error.reasons).unwrap_or_default(),
                reasons,
                "{password}"
            );
        }
    }
}
